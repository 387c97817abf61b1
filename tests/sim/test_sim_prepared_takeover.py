"""In a takeover or a planned move, an address is added ahead of its start only if the cluster will start it there at once."""

from __future__ import annotations

import pytest

from standfast.agents.ip.ip_effects import PutAddress, RunIpOperation
from standfast.base.ids import US_PER_S
from standfast.controller.node_effects import ToKeeper
from standfast.processes.keeper import AddressKeeper
from standfast.sim.cluster.simulated_kernel import ADDRESS
from tests.sim.runs.fault_commands import FaultCommands
from tests.sim.world.checked_cluster import CheckedCluster, ClusterSettings

pytestmark = pytest.mark.slow


class Cluster:
    """A settled cluster. `steps` records "start" when a keeper gets a start request, and "add" when a standby adds the IP."""

    def __init__(self, monkeypatch, *, has_early_takeover=True, **settings):
        self.world = world = CheckedCluster(
            1, ClusterSettings(has_early_takeover=has_early_takeover, has_silence_floor=True, **settings)
        )
        self.do = FaultCommands(world).do
        for node in world.hosts:
            world.boot(node)
        world.at(US_PER_S, world.people.configure)
        self.run(8)
        (self.holder,) = self.holders()
        self.standby = next(node for node in world.machines if node != self.holder)
        self.steps = []
        self.starts = []
        holding_keeper = world.machines[self.holder].keeper.keeper
        step = AddressKeeper.step

        def record(keeper, now_us, event):
            effects = step(keeper, now_us, event)
            if isinstance(event, RunIpOperation) and event.action == "start":
                self.steps.append("start")
                self.starts.append(event)
            if keeper is not holding_keeper and any(isinstance(effect, PutAddress) for effect in effects):
                self.steps.append("add")
            return effects

        monkeypatch.setattr(AddressKeeper, "step", record)

    def run(self, seconds):
        self.world.run(int(seconds * US_PER_S))

    def holders(self):
        return [node for node, machine in self.world.machines.items() if ADDRESS in machine.kernel.held]

    def ban_holder(self):
        xml = f'<rsc_location id="ban" rsc="vip" node="n{self.holder}" score="-INFINITY"/>'
        self.world.people.apply(self.holder, [{"kind": "create", "scope": "constraints", "xml": xml}], lambda _: None)

    def stop_address(self):
        attribute = '<nvpair id="vip-role" name="target-role" value="Stopped"/>'
        xml = f'<primitive id="vip"><meta_attributes id="vip-stop">{attribute}</meta_attributes></primitive>'
        self.world.people.apply(self.holder, [{"kind": "modify", "scope": "resources", "xml": xml}], lambda _: None)


@pytest.mark.parametrize("quorum", [{"two_node": True}, {"policy": "ignore"}])
def test_survivor_of_two_nodes_adds_the_address_ahead_of_its_start_operation(monkeypatch, quorum):
    cluster = Cluster(monkeypatch, nodes=2, **quorum)
    cluster.do(f"power {cluster.holder}")
    cluster.run(3)
    assert cluster.steps[0] == "add"
    assert cluster.steps.count("start") == 1
    assert cluster.holders() == [cluster.standby]


@pytest.mark.parametrize(("has_early_takeover", "standby_adds"), [(False, False), (True, True)])
def test_standby_takes_the_ip_during_a_short_isolation_only_if_early_takeover_is_enabled(
    monkeypatch, has_early_takeover, standby_adds
):
    cluster = Cluster(monkeypatch, nodes=2, two_node=True, has_early_takeover=has_early_takeover)
    standby = cluster.world.hosts[cluster.standby].engine
    cluster.do(f"isolate {cluster.holder}")
    shared_view = standby._membership.view
    while standby._membership.view == shared_view:
        cluster.run(0.001)
    cluster.run(0.05)
    cluster.do(f"rejoin {cluster.holder}")
    cluster.run(0.1)
    assert ("add" in cluster.steps) == standby_adds


@pytest.mark.parametrize("settings", [{"nodes": 2, "two_node": True, "fencing": True}, {"nodes": 3}])
def test_cluster_with_fencing_or_three_nodes_does_not_add_the_ip_ahead_of_its_start(monkeypatch, settings):
    cluster = Cluster(monkeypatch, **settings)
    cluster.do(f"power {cluster.holder}")
    cluster.run(12)
    assert cluster.steps[:2] == ["start", "add"]


@pytest.mark.parametrize("stopped_s", [0.1, 2])
def test_standby_does_not_take_over_an_ip_that_was_stopped_before_its_holder_died(monkeypatch, stopped_s):
    cluster = Cluster(monkeypatch, nodes=2, two_node=True)
    cluster.stop_address()
    cluster.run(stopped_s)
    assert cluster.holders() == []
    cluster.do(f"power {cluster.holder}")
    cluster.run(3)
    assert cluster.steps == []


def test_standby_with_a_hung_manager_does_not_take_over_the_ip_of_a_dead_holder(monkeypatch):
    cluster = Cluster(monkeypatch, nodes=2, two_node=True)
    cluster.do(f"pause {cluster.standby} manager")
    cluster.do(f"power {cluster.holder}")
    cluster.run(2)
    assert cluster.steps == []


@pytest.mark.parametrize("nodes", [2, 3])
def test_target_of_a_planned_move_adds_the_address_ahead_of_its_start_operation(monkeypatch, nodes):
    cluster = Cluster(monkeypatch, nodes=nodes, two_node=nodes == 2)
    cluster.ban_holder()
    cluster.run(3)
    assert cluster.steps[:2] == ["add", "start"]
    assert len(cluster.holders()) == 1
    assert cluster.holders() != [cluster.holder]


@pytest.mark.parametrize(("lost_since_s", "may_still_hold_address"), [(0.5, True), (10, False)])
def test_planned_move_probes_first_while_a_lost_node_may_still_hold_the_address(
    monkeypatch, lost_since_s, may_still_hold_address
):
    cluster = Cluster(monkeypatch, nodes=3)
    cluster.do(f"isolate {cluster.standby}")
    cluster.run(lost_since_s)

    cluster.ban_holder()
    cluster.run(3)

    (start,) = cluster.starts
    assert start.handover is not may_still_hold_address
    assert cluster.steps[:2] == (["start", "add"] if may_still_hold_address else ["add", "start"])


def test_target_that_stalls_during_a_move_does_not_add_the_address_beside_the_next_holder(monkeypatch):
    cluster = Cluster(monkeypatch, nodes=3)
    target = cluster.standby
    machine = cluster.world.machines[target]
    perform = machine.perform

    def stall_before_passing_on_the_start(effects):
        requests = [effect.request for effect in effects if isinstance(effect, ToKeeper)]
        if any(isinstance(request, RunIpOperation) and request.action == "start" for request in requests):
            monkeypatch.setattr(machine, "perform", perform)
            cluster.do(f"pause {target}")
        perform(effects)

    monkeypatch.setattr(machine, "perform", stall_before_passing_on_the_start)
    monkeypatch.setattr(cluster.world.segment, "broadcast_handover_signal", lambda *_: None)
    cluster.do(f"move {cluster.holder} {target}")
    cluster.run(4)
    assert cluster.holders() not in ([], [target])

    cluster.do(f"pause {cluster.holder} manager")  # The cluster is slow to stop the old start.
    cluster.world.resume(target)  # The engine and the keeper resume before the manager.
    machine.keeper.resume()
    cluster.run(0.01)
    cluster.do(f"resume {target}")
    cluster.run(1)
    cluster.do(f"resume {cluster.holder}")
    cluster.run(15)

    assert cluster.world.invariants.counts.overlaps == 0
    assert len(cluster.holders()) == 1


def test_planned_move_falls_back_to_a_normal_start_if_the_handover_broadcasts_are_lost(monkeypatch):
    cluster = Cluster(monkeypatch, nodes=2, two_node=True)
    monkeypatch.setattr(cluster.world.segment, "broadcast_handover_signal", lambda *_: None)
    cluster.ban_holder()
    cluster.run(0.3)
    assert cluster.steps[:2] == ["start", "add"]
    assert cluster.holders() == [cluster.standby]
