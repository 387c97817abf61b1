"""Lets each earlier release store its data, and starts this release on it. A single host has no peer to repair anything from."""

from __future__ import annotations

import bz2
import json
import sqlite3
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest
from lxml import etree

from standfast.lab import lab_network
from standfast.lab.engine_clusters import CONF_PATH
from standfast.lab.lab_network import Host, Lab, wait_until
from standfast.lab.play_cluster import PlayStack
from tests.live.rigs.clean_stop import stop_nodes
from tests.live.rigs.earlier_release import (
    EIGHTH,
    FIFTH,
    FIFTH_REVISED,
    FIRST,
    FOURTH,
    NINTH,
    SECOND,
    SEVENTH,
    SIXTH,
    THIRD,
    install,
)
from tests.repeats import long_repeats

pytestmark = [
    pytest.mark.live,
    pytest.mark.thorough,
    pytest.mark.timeout(400),
    pytest.mark.skipif(not lab_network.is_possible(), reason="network namespaces need root"),
]

STATE = "/var/lib/standfast"
CONFIGURATION = """
primitive db ocf:pacemaker:Dummy params fake="it's größer" op monitor interval=10s
primitive app ocf:pacemaker:Dummy params passwd=plain
clone apps app meta interleave=true
location near db rule 50: #uname eq one
colocation together inf: db ha-vip
order address-first Mandatory: ha-vip db
"""


def configuration(host: Host) -> list[tuple[str, dict[str, str]]]:
    """Return the elements of the configuration, except the property that names the running release."""
    root = etree.fromstring(host.type("cibadmin --query --scope configuration").encode())
    return [(each.tag, dict(each.attrib)) for each in root.iter() if each.get("name") != "dc-version"]


def stored_history(host: Host, folder: Path) -> list[tuple[Any, ...]]:
    """Return (number, time, kind, facts) of each entry in the host's history file, without using the product's reader."""
    for path in host.type(f"ls {STATE}/history.sqlite*").split():
        (folder / Path(path).name).write_bytes(host.read_bytes(path))
    with closing(sqlite3.connect(folder / "history.sqlite")) as store:
        return [(*row, json.loads(facts)) for *row, facts in store.execute("SELECT number, at_us, kind, facts FROM entry")]


def scheduler_inputs_with_db(host: Host) -> list[str]:
    """Return the paths of the saved scheduler inputs that contain the resource `db`, without using the product's reader."""
    paths = host.type(f"ls {STATE}/pengine/pe-*.bz2 2>/dev/null", check=False).split()
    return [path for path in paths if b'id="db"' in bz2.decompress(host.read_bytes(path))]


@pytest.mark.parametrize(
    "commit", [*long_repeats([FIRST, SECOND, THIRD, FOURTH, FIFTH, FIFTH_REVISED], kept=2), SIXTH, SEVENTH, EIGHTH, NINTH]
)
def test_data_stored_by_an_earlier_release_opens_whole(commit: str, tmp_path: Path) -> None:
    has_history_and_secrets = commit != FIRST
    release = install(commit, tmp_path)
    with Lab(["one"]) as lab:
        stack, host = PlayStack(lab), lab.hosts["one"]
        host.path = release
        stack.prepare()
        host.type(f"sed -i 's/^quorum {{/&\\n  expected_votes_tracking: 1\\n  expected_votes: 3/' {CONF_PATH}")
        stack.boot()
        stack.configure()
        host.type("corosync-quorumtool -e 5")  # Only the stored quorum state keeps this number.
        host.type("cat >/tmp/more.crm; crm configure load update /tmp/more.crm", stdin=CONFIGURATION)
        if has_history_and_secrets:
            host.type("cibsecret set db passwd 'two words'")
        wait_until("the earlier release serves", host.holds, 60, 0.2)
        wait_until("it has saved a plan for the new resources", lambda: scheduler_inputs_with_db(host), 60, 0.2)
        host.type("crm configure save /tmp/backup.crm; cibadmin --query >/tmp/backup.xml")
        configured = configuration(host)
        stop_nodes(host)
        history = stored_history(host, tmp_path) if has_history_and_secrets else []
        scheduler_input = scheduler_inputs_with_db(host)[0]

        host.path = lab_network.path_of_commands()
        stack.boot()
        wait_until("this release serves", host.holds, 60, 0.2)
        assert configuration(host) == configured
        assert "Expected votes:   5" in host.type("corosync-quorumtool -s", check=False)
        assert "it's größer" in host.type(f"CIB_file={scheduler_input} crm configure show db")
        if has_history_and_secrets:
            assert host.type("cibsecret get db passwd") == "two words\n"
            events = json.loads(host.type("crm history events --since yesterday -o json"))
            shown = [(each["number"], each["at_us"], each["kind"], each["facts"]) for each in events]
            assert {"begun", "view", "configuration"} <= {kind for _, _, kind, _ in history}
            assert [entry for entry in history if entry not in shown] == []

        for restore in ("crm configure load replace /tmp/backup.crm", "cibadmin --replace -o configuration -x /tmp/backup.xml"):
            host.type("crm resource param app set passwd changed; crm configure delete address-first")
            host.type(restore)
            assert configuration(host) == configured, restore
