"""A guest node is a resource that names the daemon inside it. A Dummy stands for the machine, and a lab host for the guest."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing

import pytest

from standfast.lab import lab_network
from standfast.lab.lab_network import Host, wait_until
from standfast.lab.outage_measurements import Rig
from tests.live.rigs import remote_hosts
from tests.live.rigs.power_switch import AGENT, MOUNT, Switch

pytestmark = [
    pytest.mark.live,
    pytest.mark.thorough,
    pytest.mark.timeout(400),
    pytest.mark.skipif(not lab_network.is_possible(), reason="hosts are built out of namespaces: that needs root"),
]

PATIENCE_S = 90.0
SERVICE = "primitive web ocf:pacemaker:Dummy op monitor interval=5s\nlocation inside web inf: far\n"
GUEST = """\
primitive machine ocf:pacemaker:Dummy meta allow-migrate=true remote-allow-migrate=true \\
  remote-node=far remote-addr=172.16.0.150 remote-port=3999 remote-connect-timeout=20s
location first machine 100: test-node-1
"""
DATABASE = """\
primitive db ocf:pacemaker:Stateful
clone dbs db meta promotable=true clone-max=1 container-attribute-target=host
location only-inside dbs rule -inf: #uname ne far
"""


@pytest.fixture
def rig() -> Iterator[Rig]:
    with Rig(remote_hosts.WithRemoteHost) as made:
        assert made.cold() is not None
        yield made


def start_daemon(rig: Rig, port: int) -> Host:
    far = rig.lab.others[remote_hosts.NAME]
    far.start(["env", f"PCMK_remote_port={port}", "standfast", "remote"], rig.lab.folder / "far.out")
    wait_until("the daemon listens", lambda: f":{port}" in far.type("ss -Hltn"), PATIENCE_S)
    return far


def test_service_in_a_guest_keeps_running_while_the_guest_migrates(rig: Rig) -> None:
    far, member = start_daemon(rig, 3999), rig.lab.hosts["test-node-1"]
    member.type("crm -w configure load update -", stdin=GUEST + SERVICE)
    assert "running on: far" in member.type("crm_resource -W -r web")
    started = far.type("stat -c %z /run/Dummy-web.state")
    member.type("crm -w resource move machine test-node-2")
    assert "running on: test-node-2" in member.type("crm_resource -W -r far")
    assert far.type("stat -c %z /run/Dummy-web.state") == started

    member.type("crm -w resource stop machine")
    assert "Dummy-web.state" not in far.type("ls /run")


def test_agent_in_a_guest_sets_its_promotion_score_on_the_host(rig: Rig) -> None:
    start_daemon(rig, 3999)
    member = rig.lab.hosts["test-node-1"]
    member.type("crm -w configure load update -", stdin=GUEST + DATABASE)
    wait_until("it is promoted", lambda: "far Promoted" in member.type("crm_resource -W -r dbs", check=False), PATIENCE_S)
    assert 'host="test-node-1"' in member.type("attrd_updater -Q -A -n master-db")


def test_members_without_quorum_fence_a_remote_node_only_if_told_to(rig: Rig) -> None:
    start_daemon(rig, 3121)
    member, peer = rig.lab.hosts.values()
    folder = rig.lab.folder / "switch"
    folder.mkdir()
    for host in (member, peer):
        host.run(["sh", "-c", MOUNT])
        host.write("/usr/sbin/fence_lab", AGENT.encode(), 0o755)
    text = f'primitive switch stonith:fence_lab params folder={folder} pcmk_host_list="test-node-1 test-node-2 far"\n'
    text += "primitive far ocf:pacemaker:remote params server=172.16.0.150 op monitor interval=3s timeout=6s\n"
    text += "property stonith-enabled=true no-quorum-policy=freeze fence-remote-without-quorum=false\n"
    with closing(Switch(rig, folder)) as switch:
        member.type("crm -w configure load update -", stdin=text + SERVICE)
        member.type("crm -w resource move far test-node-1; crm -w resource move switch test-node-1")
        rig.lab.cut_power(peer.name)
        wait_until("the quorum is gone", lambda: "WITHOUT quorum" in member.type("crm_mon -1"), PATIENCE_S)
        rig.lab.cut_power(remote_hosts.NAME)
        wait_until("the loss is noticed", lambda: "UNCLEAN" in member.type("crm_mon -1"), PATIENCE_S)
        assert "Fence" not in member.type("crm_simulate -L -S")
        assert not switch.thrown_s
        member.type("crm configure property fence-remote-without-quorum=true")
        wait_until("it is fenced", lambda: "far" in switch.thrown_s, PATIENCE_S)
