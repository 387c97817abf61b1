"""The cluster key can be rotated while the cluster runs, without an outage or a view change."""

from __future__ import annotations

import time

import pytest

from standfast.lab.engine_clusters import KEY_PATH
from standfast.lab.lab_network import wait_until
from standfast.lab.outage_measurements import Rig
from tests.live.rigs.durations import holds_for

pytestmark = [pytest.mark.live, pytest.mark.thorough]


@pytest.mark.timed
def test_key_rotation_causes_no_outage_and_no_view_change(cluster: Rig) -> None:
    one, two = cluster.lab.hosts.values()
    cluster.probe.wait_steady(10)
    start_s = time.monotonic()
    views = [cluster.stack.log(host).read_text().count(": view ") for host in (one, two)]
    assert "One key is in use" in one.type("crm cluster rotate-key")

    assert "Created " in one.type("crm cluster rotate-key begin")
    new = one.read_bytes(KEY_PATH + ".next")
    assert new != one.read_bytes(KEY_PATH)
    holds_for("only one node has the next key", 2)
    assert "The next key is still missing on: 172.16.0.20" in one.type("crm cluster rotate-key status")
    refused = one.type("crm cluster rotate-key finish", check=False)
    assert "not seen with the next key yet: 172.16.0.20" in refused

    two.write(KEY_PATH + ".next", new, 0o400)
    assert "All nodes have" in two.type("crm cluster rotate-key begin"), "it must not ask for a copy to where the key came from"
    for host in (two, one):
        wait_until("all have it", lambda: "All nodes have" in host.type("crm cluster rotate-key"), 20)  # noqa: B023
    for host in (two, one):
        assert "uses only the new key" in host.type("crm cluster rotate-key finish")
        assert host.read_bytes(KEY_PATH) == new
    holds_for("both nodes use only the new key", 2)
    assert "One key is in use" in two.type("crm cluster rotate-key")
    outage_s = cluster.probe.outage_s(start_s)
    assert outage_s is not None
    assert outage_s < 0.5
    assert [cluster.stack.log(host).read_text().count(": view ") for host in (one, two)] == views
