"""Run the commands that an experienced Corosync, Pacemaker and crmsh administrator types, and check their output."""

from __future__ import annotations

import time

import pytest

from standfast.lab.engine_clusters import CONF_PATH, COROSYNC_CONF, CRM_PATH, KEY_PATH
from standfast.lab.lab_network import Host, wait_until
from standfast.lab.outage_measurements import Rig

pytestmark = pytest.mark.live

ONE, TWO = "test-node-1", "test-node-2"
STARTED = "  * ha-vip\t(ocf:heartbeat:IPaddr2):\t Started {}\n"
EDITOR = b"""#!/bin/sh
grep -q 'primitive ha-vip IPaddr2' "$1" || exit 1
sed -i 's/interval=10s/interval=15s/' "$1"
"""


def reads(host: Host, line: str, *expected: str, timeout_s: float = 30) -> str:
    """Repeat a command until its output contains all the `expected` texts."""
    seen = [""]

    def prints_it() -> bool:
        seen[0] = host.type(line, check=False)
        return all(text in seen[0] for text in expected)

    try:
        wait_until(line, prints_it, timeout_s)
    except TimeoutError:
        raise AssertionError(f"{host.name}# {line}\nprinted\n{seen[0]}\nand not {expected}") from None
    return seen[0]


def seconds(host: Host, line: str) -> float:
    start_s = time.monotonic()
    host.type(line)
    return time.monotonic() - start_s


def brought_up(rig: Rig) -> tuple[Host, Host]:
    """Run corosync-keygen, copy the key and start both nodes, as an administrator does before the first `crm status`."""
    one, two = rig.lab.hosts[ONE], rig.lab.hosts[TWO]
    one.type(f"rm {KEY_PATH}")
    one.type("corosync-keygen")
    assert one.type(f"stat -c '%a %s' {KEY_PATH}") == "400 256\n"
    two.write(KEY_PATH, one.read_bytes(KEY_PATH), 0o400)
    assert one.read(CONF_PATH) == two.read(CONF_PATH) == COROSYNC_CONF, "unedited, on both"
    rig.stack.boot()
    return one, two


@pytest.mark.timed
def test_corosync_keygen_does_not_wait_for_entropy(rig: Rig) -> None:
    one = rig.lab.hosts[ONE]
    one.type(f"rm {KEY_PATH}")
    assert seconds(one, "corosync-keygen") < 3


def test_typical_crmsh_admin_session_prints_the_expected_output(rig: Rig) -> None:
    start_s = time.monotonic()
    one, two = brought_up(rig)
    for host in (one, two):
        reads(
            host,
            "crm status",
            "  * 2 nodes configured\n",
            "  * 0 resource instances configured\n",
            f"  * Online: [ {ONE} {TWO} ]\n",
            "partition with quorum",
        )
    shown = one.type("crm configure show")
    assert f"node 2886729738: {ONE}\nnode 2886729748: {TWO}\n" in shown

    one.type(f"crm configure load update {CRM_PATH}")
    reads(one, "crm status", "  * 1 resource instance configured\n", STARTED.format(ONE))
    assert rig.probe.wait_steady(5) == ONE
    shown = two.type("crm configure show")
    assert "primitive ha-vip IPaddr2 \\\n\tparams ip=172.16.0.100 cidr_netmask=32 arp_count=10 arp_count_refresh=5" in shown
    assert "\top monitor interval=10s" in shown
    assert "\tno-quorum-policy=ignore" in shown
    assert "rsc_defaults rsc-options: \\\n\tresource-stickiness=1000" in shown

    one.type(f"crm resource migrate ha-vip {TWO}")
    reads(two, "crm status", STARTED.format(TWO))
    assert "cli-prefer-ha-vip" in one.type("crm configure show")
    one.type("crm resource unmigrate ha-vip")
    assert "cli-prefer-ha-vip" not in one.type("crm configure show")
    reads(one, "crm status", STARTED.format(TWO))  # Stickiness keeps the address on this node.

    one.type(f"crm node standby {TWO}")
    reads(one, "crm status", f"  * Node {TWO}: standby\n", STARTED.format(ONE))
    one.type(f"crm node online {TWO}")
    reads(one, "crm status", f"  * Online: [ {ONE} {TWO} ]\n", STARTED.format(ONE))

    assert rig.probe.served_by(start_s) == [ONE, TWO, ONE], "the client never saw two holders"
    assert rig.watch.two_holders_s(start_s) == 0
    assert "corosync" in one.read("/var/log/corosync/corosync.log")


@pytest.mark.thorough
def test_corosync_tools_show_quorum_links_and_members(rig: Rig) -> None:
    one, _ = brought_up(rig)
    reads(one, "corosync-quorumtool", "Quorate:          Yes\n", "Nodes:            2\n", "2886729748          1 ")
    links = one.type("corosync-cfgtool -s")
    assert "addr\t= 172.16.0.10" in links
    assert "nodeid: 2886729748:\tconnected" in links
    members = one.type("corosync-cmapctl | grep members")
    assert "runtime.members.2886729738.status (str) = joined" in members
    assert "runtime.members.2886729748.ip (str) = r(0) ip(172.16.0.20)" in members


@pytest.mark.timed
@pytest.mark.thorough
def test_configuration_can_be_changed_through_an_editor_and_through_stdin(cluster: Rig) -> None:
    one = cluster.lab.hosts[ONE]
    start_s = time.monotonic()
    one.write("/run/editor", EDITOR, 0o755)
    one.type("EDITOR=/run/editor crm configure edit")
    assert "op monitor interval=15s" in one.type("crm configure show ha-vip")
    assert cluster.probe.outage_s(start_s) < 0.5, "a new interval is no reason to touch the address"  # type: ignore[operator]

    one.type("crm resource stop ha-vip")
    wait_until("the address is gone", lambda: not cluster.watch.holders(), 10)
    reads(one, "crm configure delete ha-vip && crm status", "  * 0 resource instances configured\n")
    one.type(f"crm configure < {CRM_PATH}")
    reads(one, "crm status", STARTED.format(ONE).replace(f" {ONE}\n", " "))
    assert "op monitor interval=10s" in one.type("crm configure show ha-vip")


def test_invalid_input_is_reported_with_its_location_and_changes_nothing(patient_cluster: Rig) -> None:
    one = patient_cluster.lab.hosts[ONE]
    shown = "crm configure show | grep -v dc-version="  # The cluster rewrites the loaded dc-version a few seconds later.
    before = one.type(shown)
    one.write("/run/wrong.crm", b"property batch-limit=7\nprmitive other IPaddr2 params ip=172.16.0.101\n")
    said = one.type("crm configure load update /run/wrong.crm; echo exit $?")
    assert "exit 0" not in said
    assert "prmitive" in said
    assert "2" in said, "the line is named"
    said = one.type("crm resource migrate no-such-thing; echo exit $?")
    assert "exit 0" not in said
    assert "no-such-thing" in said
    assert one.type(shown) == before


def test_status_tools_fail_and_suggest_systemctl_start_when_the_cluster_is_not_running(rig: Rig) -> None:
    one = rig.lab.hosts[ONE]
    for line in ("crm status", "corosync-quorumtool"):
        said = one.type(f"{line}; echo exit $?")
        assert "exit 0" not in said
        assert "systemctl start" in said
