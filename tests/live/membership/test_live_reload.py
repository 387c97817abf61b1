"""Reload a changed corosync.conf on a running cluster. Either both nodes apply it, or neither does."""

from __future__ import annotations

import time

import pytest

from standfast.lab.engine_clusters import CONF_PATH
from standfast.lab.lab_network import wait_until
from standfast.lab.outage_measurements import Rig
from tests.live.rigs.durations import holds_for

pytestmark = [pytest.mark.live, pytest.mark.thorough]

TOKEN = "corosync-cmapctl -g runtime.config.totem.token"


@pytest.mark.timed
def test_new_token_timeout_is_applied_on_both_nodes_or_on_neither(cluster: Rig) -> None:
    one, two = cluster.lab.hosts.values()
    cluster.probe.wait_steady(10)
    start_s = time.monotonic()
    views = [cluster.stack.log(host).read_text().count(": view ") for host in (one, two)]
    old = one.read(CONF_PATH)
    new = (
        old.replace("totem {", "totem {\n  token: 2345", 1) if "token:" not in old else old.replace("token:", "token: 2345 #", 1)
    )
    one.write(CONF_PATH, new.encode())
    said = one.type("corosync-cfgtool -R", check=False)
    assert "refuses: its corosync.conf differs" in said
    assert "totem.token" in said
    assert "2345" not in one.type(TOKEN)

    two.write(CONF_PATH, new.replace("version: 2", "version: zwei", 1).encode())
    said = one.type("corosync-cfgtool -R", check=False)
    assert "refuses: " in said
    assert "corosync.conf:" in said
    assert "2345" not in one.type(TOKEN)

    two.write(CONF_PATH, new.encode())
    said = two.type("corosync-cfgtool -R")
    assert said.startswith("Reloading corosync.conf...\n")
    assert "applied on all members: totem.token\n" in said
    assert said.endswith("Done\n")
    for host in (one, two):
        wait_until("it goes by it", lambda: "= 2345" in host.type(TOKEN), 5)  # noqa: B023
    assert "matches the running configuration" in one.type("corosync-cfgtool -R")
    holds_for(
        "the views are unchanged",
        2,
        lambda: [cluster.stack.log(host).read_text().count(": view ") for host in (one, two)] == views,
    )
    outage_s = cluster.probe.outage_s(start_s)
    assert outage_s is not None
    assert outage_s < 0.5
    assert [cluster.stack.log(host).read_text().count(": view ") for host in (one, two)] == views
