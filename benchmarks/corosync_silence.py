"""`./run bench silence`: how long one node may be silent before Corosync changes its membership.

A patient cluster rides out as much as Corosync would with the same corosync.conf, and `CorosyncTimers` computes how much that is.
This checks the computation against Debian's Corosync. The exit code is 1 if Corosync always rode out more than is computed.
"""

from __future__ import annotations

import argparse
import sys
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from functools import partial
from typing import NamedTuple

from standfast.config.corosync_timers import CorosyncTimers
from standfast.lab import engine_clusters, lab_network
from standfast.lab.lab_network import Host, Lab, wait_until

JOIN_S_MAX = 90


class Cluster(NamedTuple):
    """A row of the table: the keys that are added to the totem section, and what Standfast reads from them."""

    node_count: int
    totem: tuple[str, ...] = ()
    timers: CorosyncTimers = CorosyncTimers()


class Result(NamedTuple):
    """The longest silences that Corosync rode out in every try, and in any try. 0 means none that was tried."""

    always_s: int
    ever_s: int


LONG_TOKEN = ("token: 5000", "consensus: 6000")
CLUSTERS = (
    *(Cluster(node_count) for node_count in (2, 3, 5, 8)),
    Cluster(2, ("token: 1000",), CorosyncTimers(token_ms=1000)),
    Cluster(3, LONG_TOKEN, CorosyncTimers(token_ms=5000, consensus_ms=6000)),
    Cluster(2, (*LONG_TOKEN, "transport: udpu"), CorosyncTimers(token_ms=5000, consensus_ms=6000, uses_knet=False)),
)


def corosync_conf(cluster: Cluster, hosts: list[Host]) -> str:
    totem = "".join(f"  {line}\n" for line in ("version: 2", "cluster_name: silence", *cluster.totem))
    nodes = "".join(
        f"  node {{\n    name: {host.name}\n    nodeid: {number}\n    ring0_addr: {host.address}\n  }}\n"
        for number, host in enumerate(hosts, 1)
    )
    return f"totem {{\n{totem}}}\nnodelist {{\n{nodes}}}\nquorum {{\n  provider: corosync_votequorum\n}}\n"


@contextmanager
def running(cluster: Cluster) -> Iterator[Lab]:
    with Lab([f"node{number}" for number in range(1, cluster.node_count + 1)]) as lab:
        hosts = list(lab.hosts.values())
        for host in hosts:
            host.path = engine_clusters.SYSTEM_PATH
            host.write(engine_clusters.CONF_PATH, corosync_conf(cluster, hosts).encode())
            host.type("mkdir -p /var/lib/corosync")
            host.start(["corosync", "-f"], lab.folder / f"{host.name}.out")
        yield lab


def members(host: Host) -> str:
    """Return the state of each member as `host` sees it, and how often that member has joined."""
    return host.type("corosync-cmapctl runtime.members. | grep -e status -e join_count", check=False)


def rides_out(lab: Lab, cluster: Cluster, silence_s: int) -> bool:
    """Silence the last node of a whole cluster, and return True if the first node has not dropped it."""
    first, *_, last = lab.hosts.values()
    wait_until("all nodes have joined", lambda: members(first).count("= joined") == cluster.node_count, JOIN_S_MAX, 0.5)
    time.sleep(cluster.timers.token_timeout_ms(cluster.node_count) / 1000)  # knet needs a few pings to trust all links again.
    before = members(first)
    lab.silence(last.name)
    time.sleep(silence_s)
    lab.hear(last.name)
    time.sleep(max(0, cluster.timers.detection_ms(cluster.node_count) / 1000 - silence_s) + 2)
    return members(first) == before


def measure(tries: int, cluster: Cluster) -> Result:
    """Lengthen the silence, in steps of a second from the token timeout, until Corosync rides it out in no try."""
    always_s = ever_s = 0
    has_failed = False
    shortest_s = cluster.timers.token_timeout_ms(cluster.node_count) // 1000
    longest_s = 2 * cluster.timers.detection_ms(cluster.node_count) // 1000
    with running(cluster) as lab:
        for silence_s in range(shortest_s, longest_s + 1):
            outcomes = [rides_out(lab, cluster, silence_s) for _ in range(tries)]
            if not any(outcomes):
                break
            has_failed = has_failed or not all(outcomes)
            ever_s = silence_s
            always_s = always_s if has_failed else silence_s
    return Result(always_s, ever_s)


def main() -> int:
    parser = argparse.ArgumentParser(prog="./run bench silence", description=__doc__)
    parser.add_argument("--runs", type=int, choices=range(1, 100), default=3, metavar="N", help="tries for each length")
    options = parser.parse_args()
    for obstacle in filter(None, (lab_network.try_building_a_host(), engine_clusters.missing("corosync"))):
        parser.error(obstacle)

    with ThreadPoolExecutor(len(CLUSTERS)) as pool:
        results = list(pool.map(partial(measure, options.runs), CLUSTERS))

    is_computed_too_short = False
    print(f"{'corosync.conf':48} nodes  always    ever  computed")
    for cluster, result in zip(CLUSTERS, results, strict=True):
        computed_s = cluster.timers.ridden_out_silence_ms(cluster.node_count) / 1000
        keys = ", ".join(cluster.totem) or "defaults"
        print(f"{keys:48} {cluster.node_count:5} {result.always_s:5} s {result.ever_s:5} s {computed_s:7.1f} s")
        is_computed_too_short |= computed_s < result.always_s
    return 1 if is_computed_too_short else 0


if __name__ == "__main__":
    sys.exit(main())
