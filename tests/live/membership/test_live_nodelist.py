"""Grow a running cluster from one host to five and shrink it to two with `crm`, while a client uses the failover IP."""

from __future__ import annotations

import itertools
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from standfast.lab import lab_network
from standfast.lab.cluster_stacks import online, wait_for_cluster
from standfast.lab.engine_clusters import CONF_PATH, LOG_PATH
from standfast.lab.lab_network import VIP, Host, Lab, path_of_commands, wait_until

pytestmark = [pytest.mark.live, pytest.mark.thorough, pytest.mark.timeout(400)]

NAMES = tuple(f"node-{number}" for number in range(1, 6))
BACK_S = 60.0
GAP_S_MAX = 0.5


@pytest.fixture
def lab() -> Iterator[Lab]:
    """Create five unconfigured hosts and a client."""
    if not lab_network.is_possible():
        pytest.skip("hosts are built out of namespaces: that needs root, unshare and setpriv (package util-linux)")
    with Lab(list(NAMES)) as made:
        for host in made.hosts.values():
            host.path = path_of_commands()
        yield made


@contextmanager
def load(host: Host) -> Iterator[list[int]]:
    """Change the configuration continuously in a thread, and yield the list of acknowledged values, in order.

    While the manager of a new node is starting, changes are refused. The thread keeps trying.
    """
    done: list[int] = []
    ended = threading.Event()

    def work() -> None:
        for value in itertools.count(1):
            if ended.is_set():
                return
            if host.type(f"crm_attribute -t crm_config -n load -v {value} && echo good", check=False).endswith("good\n"):
                done.append(value)

    thread = threading.Thread(target=work)
    thread.start()
    try:
        yield done
    finally:
        ended.set()
        thread.join()


def token(said: str) -> str:
    return said.rsplit(maxsplit=1)[-1]


def flags(host: Host) -> str:
    return next(line for line in host.type("corosync-quorumtool -s").splitlines() if line.startswith("Flags:"))


@pytest.mark.long
@pytest.mark.timed
def test_new_cluster_grows_from_two_hosts_to_five_and_shrinks_while_its_failover_ip_stays_up(lab: Lab) -> None:
    one, two, *others = lab.hosts.values()
    probe, watch = lab.probe(), lab.watch()
    start_s = time.monotonic()
    said = one.type(f"crm cluster init --vip {VIP}/24 --yes")
    two.type("crm cluster join", stdin=token(said))
    assert probe.wait_steady(BACK_S) == one.name
    assert online(one) == [one.name, two.name]
    assert time.monotonic() - start_s < 30
    assert "the token has been used: by node-2" in others[0].type("crm cluster join", check=False, stdin=token(said))
    assert "belongs to a cluster" in two.type("crm cluster init --yes", check=False)

    said = others[0].type("hostname node-2; crm cluster join --replace", check=False, stdin=token(two.type("crm cluster invite")))
    assert "node-2 is running" in said
    others[0].type(f"hostname {others[0].name}")

    engine = one.named("sf-engine")
    start_s = time.monotonic()
    with load(two) as done:
        invited = token(two.type("crm cluster invite --count 3"))
        for count, host in enumerate(others, start=3):
            host.type("crm cluster join", stdin=invited)
            wait_until("all online", lambda: online(one) == online(host) == sorted(NAMES[:count]), BACK_S)  # noqa: B023
            assert "2Node" not in flags(one)
        for count, host in enumerate(reversed(others), start=1):
            one.type(f"crm cluster remove {host.name} --yes")
            wait_until("the rest online", lambda: online(two) == sorted(NAMES[: 5 - count]), BACK_S)  # noqa: B023
        assert len(done) > 10
    assert "2Node" in flags(one)
    assert two.type("crm_attribute -t crm_config -n load -G -q").strip() == str(done[-1])
    assert one.named("sf-engine") == engine, "no engine restarts"
    outage_s = probe.outage_s(start_s)
    assert outage_s is not None
    assert outage_s < GAP_S_MAX
    assert probe.served_by(start_s) == [one.name], "the address does not move"
    assert watch.two_holders_s(start_s) == 0

    lab.cut(one.name)
    assert probe.wait_steady(BACK_S, not_from=one.name) == two.name, "either of two may go on alone"
    again = write_token(others[0], two)
    assert "node-1 might keep using the old list: start it, or remove it" in others[0].type(
        f"crm cluster join {again}", check=False
    )
    lab.heal(one.name)
    wait_for_cluster([one, two])
    assert "Online: node-1, node-2, node-3." in others[0].type(f"crm cluster join {again}")
    moves_to_another_address(lab, two, others[0])


@pytest.mark.long
def test_offline_host_receives_the_newer_corosync_conf_and_rejoins(lab: Lab) -> None:
    one, two, three, four, five = lab.hosts.values()
    one.type(f"crm cluster init --vip {VIP}/24 --yes")
    invited = token(one.type("crm cluster invite --count 4"))
    for host in (two, three, four):
        host.type("crm cluster join", stdin=invited)
    four.type("crm cluster stop")
    wait_for_cluster([one, two, three])
    one.type("crm corosync set totem.token 2345")
    five.type("crm cluster join", stdin=invited)
    probe = lab.probe()
    assert probe.wait_steady(BACK_S) == one.name
    start_s = time.monotonic()
    four.type("crm cluster start")
    wait_for_cluster(lab.hosts.values())
    assert four.read(CONF_PATH) == one.read(CONF_PATH)
    assert f"= {2345 + 3 * 650}" in four.type("corosync-cmapctl -g runtime.config.totem.token"), "650 ms for each node beyond two"
    assert four.read(LOG_PATH).count("corosync.conf was changed while this host was offline: now using the file from node-") == 1
    assert "2345" not in four.read(f"{CONF_PATH}.replaced")
    assert probe.served_by(start_s) == [one.name]


def moves_to_another_address(lab: Lab, host: Host, other: Host) -> None:
    """Change the host's ring address, first without and then with confirmation. The membership must not change."""
    views = host.read(LOG_PATH).count("TOTEM ] view")
    where = "crm corosync get nodelist.node[1].ring0_addr"
    change = "crm corosync set nodelist.node[1].ring0_addr 172.16.0.77 --confirm"
    assert "this host does not have the address 172.16.0.77" in other.type(f"{change} 5", check=False)
    host.run(["ip", "addr", "add", "172.16.0.77/24", "dev", "eth0"])
    assert "within 5 s" in other.type(f"{change} 5")
    assert host.type(where) == "172.16.0.77\n"
    wait_until("nobody has confirmed it", lambda: host.type(where) == f"{host.address}\n", 10)
    other.type(f"{change} 60")
    host.type("crm corosync confirm")
    wait_until("the new address is used", lambda: "172.16.0.77" in lab.hosts["node-1"].type("corosync-cfgtool -n"), BACK_S)
    other.type(f"crm corosync set nodelist.node[1].ring0_addr {host.address}")
    wait_until("the old address is used", lambda: "172.16.0.77" not in lab.hosts["node-1"].type("corosync-cfgtool -n"), BACK_S)
    wait_for_cluster([lab.hosts["node-1"], host, other])
    assert host.read(LOG_PATH).count("TOTEM ] view") == views


def write_token(host: Host, member: Host) -> str:
    """Write a new invitation token to a file on `host`, and return the path of the file."""
    host.write("/tmp/token", token(member.type("crm cluster invite")).encode(), 0o600)
    return "/tmp/token"
