"""A failed start of a failover IP is recorded with IPaddr2's exit code, and still causes the ban that fits the fault."""

from __future__ import annotations

import pytest

from standfast.agents.ip.ip_effects import NetworkState
from standfast.sim.cluster.simulated_host import NetworkChange
from tests.support.cluster import SimulatedCluster, simulated_cluster

OPTIONS = "property stonith-enabled=false start-failure-is-fatal=false"
PREFERENCE = "location first vip 100: n1"


def failed_starts(cluster: SimulatedCluster) -> list[tuple[str, int, int]]:
    """Return the node, the exit code and the status of each failure."""
    failures = cluster.ask("n1", "status")["situation"]["failures"]
    return [(each["node"], each["rc"], each["status"]) for each in failures]


def test_host_without_the_network_returns_1_and_is_banned_until_it_has_the_network() -> None:
    cluster = simulated_cluster(2)
    host = cluster.host("n1")
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(host.kernel, "state", lambda: NetworkState((), (), ()))
        cluster.keep(host, NetworkChange())
        cluster.shell.define(OPTIONS, "primitive vip IPaddr2 params ip=172.16.0.100", PREFERENCE)
        cluster.run(10)
        assert failed_starts(cluster) == [("n1", 1, 5)]
        status = cluster.shell.crm("n1", "status")[2]
        assert "vip start on n1 returned 'error' (no interface for 172.16.0.100: no connected network contains it" in status
        assert "running on: n2" in cluster.shell.crm("n1", "resource", "status", "vip")[2]
        assert "value=1\n" in cluster.shell.crm("n1", "resource", "failcount", "vip", "show", "n1")[2]

    cluster.keep(host, NetworkChange())
    cluster.run(10)
    assert failed_starts(cluster) == []


@pytest.mark.parametrize(
    ("parameters", "rc", "status"),
    [
        ("ip=nonsense", 5, 6),
        ("ip=172.16.0.100 cidr_netmask=wide", 5, 6),
        ("ip=172.16.0.100 broadcast=all", 5, 6),
        ("cidr_netmask=24", 6, 0),
        ("ip=172.16.0.100 arp_count=many", 6, 0),
    ],
)
@pytest.mark.parametrize("symmetry", ["true", "false"])
def test_invalid_parameter_is_tried_on_one_node_only(parameters: str, rc: int, status: int, symmetry: str) -> None:
    cluster = simulated_cluster(2)
    options = f"{OPTIONS} symmetric-cluster={symmetry}"
    cluster.shell.define(options, f"primitive vip IPaddr2 params {parameters}", PREFERENCE, "location second vip 1: n2")
    cluster.run(10)
    assert failed_starts(cluster) == [("n1", rc, status)]
    assert "could not be executed" not in cluster.shell.crm("n1", "status")[2]
    assert "in a way that no node can cure" in cluster.shell.crm("n1", "resource", "why", "vip")[2]
