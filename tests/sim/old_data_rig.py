"""A simulated cluster in which two hosts hold the data of a database and of a service, beside each kind of third vote."""

from __future__ import annotations

from dataclasses import replace

from standfast.base.ids import NodeId
from standfast.cib.data_copies import ACCEPT_OLD_DATA_ATTRIBUTE, DataCopies, read_data_copies
from standfast.compat.xml_text import build_attribute_update_xml, transient_attribute_location
from tests.sim.service_rig import QUIET, Cluster
from tests.sim.world.checked_cluster import ClusterSettings
from tests.sim.world.faulty_agents import DATABASE
from tests.sim.world.simulated_people import SERVICE

A, B, THIRD = NodeId(1), NodeId(2), NodeId(3)
OTHER_DATABASE = "other"
_DATA = ClusterSettings(nodes=2, resources=f"{DATABASE}+{SERVICE}", has_silence_floor=True, clients=0)
SETUPS = {
    "witness": replace(_DATA, witness=True),
    "qnetd": replace(_DATA, qnetd=True),
    "third node": replace(_DATA, nodes=3),
    "fenced pair": replace(_DATA, two_node=True, fencing=True),
}
PLAIN_PAIRS = {
    "two_node": replace(_DATA, two_node=True, wait_for_all=True),
    "two_node, ignore": replace(_DATA, two_node=True, wait_for_all=True, policy="ignore"),
    "wait_for_all: 0": replace(_DATA, two_node=True, boots_alone=True),
    "only ignore": replace(_DATA, policy="ignore"),
}
LAX_POLICIES = {
    f"{vote}, {policy}": replace(SETUPS[vote], policy=policy)
    for vote in ("witness", "qnetd", "third node")
    for policy in ("ignore", "freeze")
}
_ALL_SETUPS = {
    **SETUPS,
    **PLAIN_PAIRS,
    **LAX_POLICIES,
    "neutron": replace(SETUPS["qnetd"], votes_in_neutron=True),
    "fenced pair, wait_for_all: 0": replace(SETUPS["fenced pair"], boots_alone=True),
}
FAILOVER_MS, BOOT_MS = 8000, 16_000
"""Times that are long enough for a takeover, and for a lone host to get the vote of qnetd."""


class DataPair(Cluster):
    """The primary and the service run on A, and a replica on B. Without `is_guarded`, the cluster is one from Pacemaker."""

    def __init__(self, setup: str, *, seed: int = 1, is_guarded: bool = True, old_level: int = 0) -> None:
        super().__init__(seed, QUIET, replace(_ALL_SETUPS[setup], old_level=old_level), ready_ms=3000)
        if is_guarded:
            self.world.people.set_property(A, "lone-boot", "serve", lambda _answer: None)
        for resource in (f"{DATABASE}-clone", SERVICE) if setup.startswith("third node") else ():
            self.change(A, "constraints", f'<rsc_location id="{resource}-voter" rsc="{resource}" node="n3" score="-INFINITY"/>')
        self.play(500, f"standby {A} {B} on", 1500)
        if self.serving() != ([A], [A]):
            self.play(2000)  # The many plans of a first start can make the scheduler pause for this long.
        self.play(f"standby {A} {B} off", 2000)
        assert self.serving() == ([A], [A])

    def change(self, node: NodeId, scope: str, xml: str) -> None:
        self.world.people.apply(
            node, [{"kind": "modify", "scope": scope, "xml": xml, "allow_create": True}], lambda _answer: None
        )

    def set_attribute(self, node: NodeId, name: str, value: str) -> None:
        self.change(node, "status", build_attribute_update_xml(transient_attribute_location(f"n{node}", str(node)), name, value))

    def accept_old_data(self, node: NodeId) -> None:
        self.set_attribute(node, ACCEPT_OLD_DATA_ATTRIBUTE, f"{DATABASE} {SERVICE}")

    def add_database_on_b(self) -> None:
        """Add `OTHER_DATABASE`, with its primary on B and a replica on A."""
        self.world.people.attribute(A, A, f"master-{OTHER_DATABASE}", "5")
        self.world.people.attribute(A, B, f"master-{OTHER_DATABASE}", "10")
        primitive = f'<primitive id="{OTHER_DATABASE}" class="ocf" provider="heartbeat" type="Stateful"/>'
        meta = '<meta_attributes id="other-m"><nvpair id="other-p" name="promotable" value="true"/></meta_attributes>'
        self.change(A, "resources", f'<clone id="other-clone">{meta}{primitive}</clone>')
        self.play(4000)
        assert self.primaries(OTHER_DATABASE) == [B]
        assert self.copies(A).is_current(OTHER_DATABASE, "n1")

    def primaries(self, database: str = DATABASE) -> list[NodeId]:
        return [node for node, machine in self.world.machines.items() if machine.agents.promoted.get(database)]

    def serving(self) -> tuple[list[NodeId], list[NodeId]]:
        """Return the hosts with a primary, and those that run the service."""
        return self.primaries(), self.running()

    def copies(self, node: NodeId) -> DataCopies:
        return read_data_copies(self.world.machines[node].node.controller.cib.root)

    def assert_nothing_serves_for(self, duration_ms: int) -> None:
        for _ in range(duration_ms // 50):
            self.play(50)
            assert self.serving() == ([], [])
