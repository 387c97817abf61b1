"""Follows the manual's steps for a new port, key and network, on a pair with a service. Nothing may stop, move or be fenced."""

from __future__ import annotations

import os
import re
import signal
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from standfast.lab import lab_network
from standfast.lab.cluster_stacks import Standfast
from standfast.lab.engine_clusters import CONF_PATH, COROSYNC_CONF, CRM, CRM_PATH
from standfast.lab.lab_network import Host, wait_until
from standfast.lab.outage_measurements import Rig
from standfast.runtime.engine.corosync_conf_reload import RESTART_ALL_NODES_REMEDY
from tests.live.rigs.counted_service import CONFIGURE, SERVICE, is_told_running, starts
from tests.live.rigs.durations import holds_for
from tests.live.rigs.power_switch import CONFIGURATION, Switch
from tests.live.rigs.separate_daemons import Units

pytestmark = [pytest.mark.live, pytest.mark.thorough, pytest.mark.timeout(300)]

MANUAL = (Path(__file__).parents[3] / "docs/operations.md").read_text()
SECTION = MANUAL.partition("## Change the port, key or network")[2].partition("\n## ")[0]
STEPS = re.findall(r"^\d\. On (one|every) node, (?:run `(.*?)`|change the files)", SECTION, re.MULTILINE)
"""Each step as (on which nodes, command). The step without a command changes the files."""

FENCING_S = 8
"""By this time, a node that was lost without a word would have been fenced."""
NEW_KEY = os.urandom(256)


class Pair(Standfast):
    """A pair with two_node, whose nodes keep their ids in another network."""

    def boot_host(self, host: Host) -> None:
        host.type("crm cluster start")

    def prepare(self) -> None:
        super().prepare()
        conf = COROSYNC_CONF.replace("corosync_votequorum", "corosync_votequorum\n  two_node: 1")
        conf = re.sub(r"ring0_addr: 172.16.0.(\d)0", r"\g<0>\n    nodeid: \1", conf)
        for host in self.lab.hosts.values():
            host.write(CONF_PATH, conf.encode())
            host.write(CRM_PATH, CRM.replace("policy=ignore", "policy=stop").encode())


class PairOfUnits(Units, Pair):
    def restart_engine_unit(self, host: Host) -> None:
        host.signal_all(signal.SIGUSR1, "sf-engine-start")
        wait_until("the supervisor has ended", lambda: not host.named("sf-engine-start"), 10)
        self.start(host, "engine", -15)


def change_port(host: Host) -> None:
    host.type(f"sed -i s/5407/5415/ {CONF_PATH}")


def change_key(host: Host) -> None:
    host.write("/etc/corosync/authkey", NEW_KEY, 0o400)


def change_network(host: Host) -> None:
    host.type(f"ip address add {host.address.replace('172.16.', '172.17.')}/24 dev eth0; sed -i s/172.16./172.17./ {CONF_PATH}")


@pytest.fixture
def rig(request: pytest.FixtureRequest) -> Iterator[Rig]:
    if not lab_network.is_possible():
        pytest.skip("hosts are built out of namespaces: that needs root, unshare and setpriv (package util-linux)")
    with Rig(getattr(request, "param", Pair)) as made:
        yield made


def follow_the_manual(hosts: list[Host], change: Callable[[Host], None]) -> None:
    for which, command in STEPS:
        for host in hosts if which == "every" else hosts[:1]:
            if command:
                host.type(command)
            else:
                change(host)
        if command == "crm cluster start":
            wait_until("all nodes are online", lambda: "Online: [ test-node-1 test-node-2 ]" in hosts[0].type("crm_mon -1"), 30)


def test_reload_advises_the_commands_of_the_manual() -> None:
    assert re.findall("`(.*?)`", RESTART_ALL_NODES_REMEDY) == [command for _, command in STEPS if command]
    assert len(STEPS) == 5


def start_service(rig: Rig, switch: Switch | None) -> list[Host]:
    """Start the pair with a service, and with fencing if there is a `switch`. Return the standby and the holder."""
    hosts = list(rig.lab.hosts.values())
    for host in hosts:
        host.write("/etc/init.d/counted", SERVICE, 0o755)
    assert rig.cold() is not None
    hosts[0].type(f"{CONFIGURE}; crm configure colocation together inf: counted ha-vip")
    if switch:
        hosts[0].type("crm configure load update -", stdin=CONFIGURATION.format(folder=switch.folder))
    hosts[0].type("crm_resource --wait --timeout 30s")
    holder = rig.settle()
    return sorted(hosts, key=lambda host: host.name == holder)


@pytest.mark.parametrize("rig", [PairOfUnits], indirect=True)
def test_restart_of_one_engine_at_a_time_gets_nobody_fenced_either(rig: Rig, switch: Switch) -> None:
    standby, holder = hosts = start_service(rig, switch)
    before, manager = [starts(host) for host in hosts], standby.daemons[-1]
    for host in hosts:
        change_port(host)

    rig.stack.restart_engine_unit(standby)
    assert manager.wait(30) == 75, "the unit starts the manager again after this exit code"
    rig.stack.start(standby, "manager", -15)
    holds_for("the standby runs alone", FENCING_S)
    assert "WITHOUT quorum" in standby.type("crm_mon -1")

    rig.stack.restart_engine_unit(holder)
    wait_until("all nodes are online", lambda: "Online: [ test-node-1 test-node-2 ]" in holder.type("crm_mon -1"), 30)
    holder.type("crm_resource --wait --timeout 30s")
    assert (switch.thrown_s, [starts(host) for host in hosts], holder.holds()) == ({}, before, True)


@pytest.mark.parametrize("has_fencing", [False, True])
def test_new_port_key_and_network_stop_nothing(rig: Rig, switch: Switch, has_fencing: bool) -> None:
    _, holder = hosts = start_service(rig, switch if has_fencing else None)
    before, watch = [starts(host) for host in hosts], rig.lab.watch()
    since_s = time.monotonic()

    for change in (change_port, change_key, change_network):
        follow_the_manual(hosts, change)
        holder.type("crm_resource --wait --timeout 30s")
        assert is_told_running(holder), change.__name__
        assert [starts(host) for host in hosts] == before, change.__name__
        assert switch.thrown_s == {}, change.__name__
        assert (watch.holders(), watch.lost_s(holder.name, since_s)) == ([holder.name], None), change.__name__

    assert "172.17.0." in holder.type("corosync-cfgtool -s")
    assert ":5415" in holder.type("ss -uln")
