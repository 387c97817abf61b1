"""Test common network problems: a small MTU on one host, a firewall on our port, late name resolution, a cloned VM."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import partial

import pytest

from standfast.lab import lab_network
from standfast.lab.cluster_stacks import wait_for_cluster
from standfast.lab.lab_network import VIP, Host, Lab, wait_until

pytestmark = pytest.mark.live

BOUND_S = 60.0
"""A generous timeout for steps that take a second or two on an idle machine."""


@pytest.fixture
def make() -> Iterator[Callable[..., Lab]]:
    """Yield a function that creates a lab. Each lab is closed when the test ends."""
    if not lab_network.is_possible():
        pytest.skip("hosts are built out of namespaces: that needs root, unshare and setpriv (package util-linux)")
    made: list[Lab] = []

    def lab(*names: str, links: int = 1, others: tuple[str, ...] = ()) -> Lab:
        made.append(Lab(list(names), links=links, others=others))
        return made[-1]

    yield lab
    for each in made:
        each.close()


def says(host: Host, command: str, *words: str) -> bool:
    said = host.type(command, check=False)
    return all(word in said for word in words)


def conf(nodes: dict[str, tuple[str, ...]]) -> bytes:
    """Return a corosync.conf. `nodes` maps each node's name to its address or host name on each link."""
    listed = ""
    for number, (name, places) in enumerate(nodes.items(), 1):
        rings = "".join(f"    ring{link}_addr: {place}\n" for link, place in enumerate(places))
        listed += f"  node {{\n    name: {name}\n    nodeid: {number}\n{rings}  }}\n"
    two_node = "  two_node: 1\n" if len(nodes) == 2 else ""
    logging = "logging {\n  to_logfile: yes\n  logfile: /var/log/corosync/corosync.log\n}\n"
    quorum = f"quorum {{\n  provider: corosync_votequorum\n{two_node}}}\n"
    return f"totem {{\n  version: 2\n  cluster_name: c1\n}}\nnodelist {{\n{listed}}}\n{quorum}{logging}".encode()


def start(lab: Lab, host: Host, text: bytes) -> None:
    host.write("/etc/corosync/corosync.conf", text)
    host.write("/etc/corosync/authkey", bytes(range(256)), 0o400)
    host.start(["standfast", "node"], lab.folder / f"{host.name}.log")


def running(lab: Lab) -> list[Host]:
    """Start the cluster and wait until it is ready and one node holds the address. Return the hosts."""
    hosts = list(lab.hosts.values())
    text = conf({host.name: (host.address, *host.further) for host in hosts})
    for host in hosts:
        start(lab, host, text)
    wait_for_cluster(hosts)
    hosts[0].type(f"crm configure property stonith-enabled=false; crm configure primitive ha-vip IPaddr2 params ip={VIP}")
    wait_for_cluster(hosts)
    assert lab.holders()
    return hosts


@pytest.mark.long
@pytest.mark.thorough
def test_third_node_with_a_smaller_mtu_does_not_block_a_failover(make: Callable[..., Lab]) -> None:
    lab = make("test-node-1", "test-node-2", "test-node-3")
    hosts = running(lab)
    holder = lab.hosts[lab.holders()[0]]
    other, bystander = (host for host in hosts if host is not holder)
    bystander.type("ip link set eth0 mtu 1280")
    other.type("crm configure primitive db ocf:heartbeat:Dummy params fake=" + "x" * 3000)
    lab.cut(holder.name)
    wait_until("another one serves it", lambda: set(lab.holders()) - {holder.name}, BOUND_S)
    log = "cat /var/log/corosync/corosync.log"
    wait_until("the log names it", partial(says, other, log, f"do not reach {bystander.name}", "MTU"), BOUND_S, 0.5)


@pytest.mark.long
@pytest.mark.thorough
def test_link_blocked_by_a_firewall_is_reported_with_its_udp_port(make: Callable[..., Lab]) -> None:
    lab = make("test-node-1", "test-node-2", links=2)
    one, two = running(lab)
    two.type("nft add table inet t; nft 'add chain inet t c { type filter hook input priority 0; }'")
    two.type("nft add rule inet t c udp dport 5406 drop")
    down = "link: host: 1 link: 1 is down"
    wait_until("the link is named", partial(says, two, "crm status", down, "UDP port 5406"), BOUND_S, 0.5)
    assert says(two, "corosync-cfgtool -s", "disconnected")
    assert says(two, "crm cluster health", down)
    two.type("nft add rule inet t c udp dport 5405 drop")
    deaf = "test-node-2 can reach this node, but this node cannot reach it", "UDP port 5405"
    wait_until("who is heard says so", partial(says, one, "crm status", *deaf), BOUND_S, 0.5)
    silent = "test-node-1 answers ping, but no cluster traffic arrives from its UDP port 5405"
    wait_until("who is deaf says so", partial(says, two, "crm status", silent), BOUND_S, 0.5)


LOCALHOST = b"127.0.0.1 localhost\n"
BETA = b"172.16.0.20 beta.example.test beta\n"


@pytest.mark.slow
def test_cluster_forms_even_if_node_names_resolve_late_or_to_a_loopback_address(make: Callable[..., Lab]) -> None:
    """The name server boots later than the hosts, and Debian's installer has mapped the host's name to 127.0.1.1."""
    lab = make("alpha", "beta")
    for host in lab.hosts.values():
        host.write("/etc/resolv.conf", b"")
        host.write("/etc/hosts", LOCALHOST)
        start(lab, host, conf({name: (f"{name}.example.test",) for name in lab.hosts}))
    alpha, beta = lab.hosts.values()
    missing = "the name alpha.example.test", "cannot be resolved", "/etc/hosts"
    wait_until("it says what is missing", partial(says, alpha, "crm status", *missing), BOUND_S, 0.5)
    alpha.write("/etc/hosts", LOCALHOST + b"127.0.1.1 alpha.example.test alpha\n" + BETA)
    beta.write("/etc/hosts", LOCALHOST + BETA)
    alone = "no quorum: 1 of 2"
    wait_until("one starts by itself, and waits for the other", partial(says, beta, "crm status", alone), BOUND_S, 0.5)
    beta.write("/etc/hosts", b"172.16.0.10 alpha.example.test\n" + BETA)
    wait_until("both are online", partial(says, beta, "crm_mon -1", "Online: [ alpha beta ]"), BOUND_S, 0.5)
    assert says(alpha, "cat /var/log/corosync/corosync.log", "172.16.0.10 is taken for alpha.example.test", "127.0.1.1")


@pytest.mark.slow
def test_cloned_vm_with_a_duplicate_address_is_reported_and_kept_out_of_the_cluster(make: Callable[..., Lab]) -> None:
    """A clone of the standby starts beside the original, with the same files and the same address."""
    lab = make("test-node-1", "test-node-2", others=("copy",))
    one, two = running(lab)
    if two.holds():
        one, two = two, one
    copy = lab.others["copy"]
    # The node keeps writing its journal and history, and tar exits with 1 if a file changes while it is read.
    two.type("tar -C / -cf /run/all.tar etc/corosync var/lib/standfast || [ $? = 1 ]")
    copy.write("/run/all.tar", two.read_bytes("/run/all.tar"))
    copy.type(f"tar -C / -xf /run/all.tar; hostname {two.name}; ip addr flush dev eth0; ip addr add {two.address}/24 dev eth0")
    views = one.type("grep -c 'TOTEM.* view ' /var/log/corosync/corosync.log")
    copy.start(["standfast", "node"], lab.folder / "copy.log")
    wait_until(
        "the copy waits", partial(says, copy, "crm status", f"{two.address}, which", "in use by another host"), BOUND_S, 0.5
    )
    copy.type(f"ping -c 3 -i 0.2 {one.address}", check=False)  # The ping makes the peer learn the clone's MAC.
    named = "another host, with the MAC", two.address
    wait_until("the original names it", partial(says, two, "crm status", *named), BOUND_S, 0.5)
    assert lab.holders() == [one.name]
    assert one.type("grep -c 'TOTEM.* view ' /var/log/corosync/corosync.log") == views, "nobody has noticed anything"
