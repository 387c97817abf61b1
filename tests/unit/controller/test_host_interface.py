"""A node that lacks the interface of an address with `host-interface` takes nothing from the holder."""

from __future__ import annotations

import pytest

from standfast.sim.cluster.simulated_kernel import SimulatedInterface
from tests.support.cluster import SimulatedCluster, simulated_cluster

pytestmark = pytest.mark.slow

SECOND_NETWORK = "IPaddr2 params ip=172.16.1.100 nic=eth1 cidr_netmask=24"
ALONE = f"primitive web {SECOND_NETWORK} meta host-interface=true"
GROUPED = f"""\
primitive one {SECOND_NETWORK}
primitive two IPaddr2 params ip=172.16.0.100 nic=eth0 cidr_netmask=24
group web one two meta host-interface=true"""


def add_second_interface(cluster: SimulatedCluster, name: str) -> None:
    cluster.host(name).kernel.interfaces.append(SimulatedInterface(1))
    cluster.host(name).kernel.changed()


@pytest.mark.parametrize("resources", [ALONE, GROUPED], ids=["alone", "grouped"])
def test_preferred_node_that_boots_without_the_interface_takes_the_address_only_once_it_has_it(resources: str) -> None:
    cluster = simulated_cluster(crm="property stonith-enabled=false no-quorum-policy=ignore")
    cluster.further_segments = {"eth1": cluster.segment}
    add_second_interface(cluster, "n2")
    cluster.shut_down("n1")
    cluster.shell.define(resources, "location home web 100: n1")
    cluster.run(5)
    cluster.ran.clear()

    cluster.power_on("n1")
    cluster.run(10)
    assert (cluster.members, cluster.holders(), cluster.ran) == (["n1", "n2"], ["n2"], [])

    add_second_interface(cluster, "n1")
    cluster.until(60, "n1")
