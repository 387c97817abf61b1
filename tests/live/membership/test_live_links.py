"""Three hosts share eight networks. Each network fails and recovers in turn, and then seven fail at once.

The membership view must not change, `corosync-cfgtool` must show the dead links, and messages must arrive
over the remaining links.
"""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from standfast.engine.engine_contract import ClientAbsent, QuorumChanged, ViewInstalled
from standfast.lab.lab_network import is_possible
from tests.engine_contract_check import RecordedCluster

pytestmark = [pytest.mark.live, pytest.mark.thorough, pytest.mark.timeout(180)]

LINKS = 8
HURT = "n1"


@pytest.fixture
def opened() -> Iterator[RecordedCluster]:
    if not is_possible():
        pytest.skip("hosts are built out of namespaces: that needs root, unshare and setpriv (package util-linux)")
    with RecordedCluster("embedded", 3, links=LINKS) as cluster:
        cluster.agree(*cluster.names)
        yield cluster
        cluster.check()


def links_of(cluster: RecordedCluster, name: str) -> dict[int, dict[str, bool]]:
    """Parse `corosync-cfgtool -s` on the host `name`. Return, for each link, whether each other node is connected."""
    shown: dict[int, dict[str, bool]] = {}
    link = -1
    for line in cluster.lab.hosts[name].type("corosync-cfgtool -s").splitlines():
        if line.startswith("LINK ID"):
            link = int(line.split()[2])
            shown[link] = {}
        elif "nodeid:" in line and "localhost" not in line:
            shown[link][line.split()[1].rstrip(":")] = "disconnected" not in line
    return shown


def are_only_these_links_down(cluster: RecordedCluster, links: list[int]) -> bool:
    """Return True if every host shows `links` as disconnected between n1 and its peers, and all else as connected.

    Each host notices on its own that a link has failed or recovered, so all hosts are asked.
    """
    for name in cluster.names:
        peers = [peer for peer in cluster.names if peer != name]
        expected = {
            link: {peer.removeprefix("n"): link not in links or HURT not in (name, peer) for peer in peers}
            for link in range(LINKS)
        }
        if links_of(cluster, name) != expected:
            return False
    return True


def turns(cluster: RecordedCluster) -> int:
    """Count the events, over all clients, that reported a new view, a quorum change or an absent manager."""
    kinds = (ViewInstalled, QuorumChanged, ClientAbsent)
    return sum(isinstance(event, kinds) for c in cluster.clients.values() for _, event in c.life.events)


def cut(cluster: RecordedCluster, links: list[int]) -> None:
    """Cut `links` on n1. Assert that both ends show them as disconnected, and that a message still reaches every node."""
    for link in links:
        cluster.lab.cut_link(HURT, link)
    cluster.wait(f"links {links} are shown dead", lambda: are_only_these_links_down(cluster, links), 15)
    text = f"without {links}"
    cluster.clients[HURT].say(text)
    cluster.wait(text, lambda: all(text.encode() in c.life.delivered() for c in cluster.clients.values()), 10)


def heal(cluster: RecordedCluster, links: list[int]) -> None:
    for link in links:
        cluster.lab.cut_link(HURT, link, healed=True)
    cluster.wait(f"links {links} are back", lambda: are_only_these_links_down(cluster, []), 20)


@pytest.mark.long
def test_view_stays_the_same_while_redundant_links_fail_and_recover(opened: RecordedCluster) -> None:
    opened.wait("all links are up", lambda: are_only_these_links_down(opened, []), 20)
    before = turns(opened)
    for link in range(LINKS):
        cut(opened, [link])
        heal(opened, [link])
    for last in (0, LINKS - 1):
        lost = [link for link in range(LINKS) if link != last]
        cut(opened, lost)
        heal(opened, lost)
    assert turns(opened) == before
    assert all(client.life.is_quorate for client in opened.clients.values())
