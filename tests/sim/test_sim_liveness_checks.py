"""Tests the simulator's own liveness checks."""

from __future__ import annotations

import pytest

from standfast.base.ids import US_PER_MS
from standfast.cib.replicated_cib import ReplicatedCib
from standfast.controller.coordinator.planning_loop import Coordinator
from standfast.executor.operation_queues import QueuedOperation
from standfast.sim.cluster.simulated_kernel import ADDRESS
from tests.sim.runs.play_run import ClusterRun
from tests.sim.runs.run_plan import read
from tests.sim.world.simulated_people import GROUP_ADDRESSES, GROUP_SERVICE, SERVICE

MAINTENANCE_ENDS_WITHOUT_THE_HOLDER = """\
> cluster seed=1 nodes=3 resources=vip+svc+group
> at 5000ms maintenance 1 cluster true
> core {core}
> broken pause {holder}
> safety 7000ms
"""


@pytest.mark.slow
@pytest.mark.parametrize(("holder", "address", "service"), [(1, ADDRESS, SERVICE), (2, GROUP_ADDRESSES[0], GROUP_SERVICE)])
def test_service_stays_off_the_members_while_a_stalled_host_keeps_its_address_from_maintenance(holder, address, service) -> None:
    members = tuple(node for node in (1, 2, 3) if node != holder)
    run = ClusterRun(read(MAINTENANCE_ENDS_WITHOUT_THE_HOLDER.format(core=" ".join(map(str, members)), holder=holder)))
    hosts = []

    def look() -> None:
        assert address in run.world.machines[holder].kernel.held
        hosts.append([node for node in members if service in run.world.machines[node].agents.running])

    run._stop = look

    assert run.play().failure == ""
    assert hosts == [[]]


FENCED_HOST_RETURNS_WITH_A_STOP = """\
> cluster seed=1 nodes=3 resources=vip+svc fencing=yes cloud=exclusive
> at 500ms cloud away
> at 4000ms role 1 vip Started
> at 5000ms isolate 1
> at 6000ms role 1 vip Stopped
> core 2 3
> broken pause 1
> safety 6500ms
"""


@pytest.mark.slow
def test_administrator_undoes_a_stop_that_a_fenced_host_brings_back_after_the_tidying() -> None:
    """Found by seed 9523470. The merge is right to keep the stop, so the missing address is no fault of the cluster."""
    assert ClusterRun(read(FENCED_HOST_RETURNS_WITH_A_STOP)).play().failure == ""


DEAF_HOLDER_MISSES_THE_END_OF_MAINTENANCE = """\
> cluster seed=1 nodes=3
> at 5000ms maintenance 1 cluster true
> core 2 3
> broken cut 2 -> 1
> broken cut 3 -> 1
> safety 7000ms
"""


@pytest.mark.slow
def test_deaf_holder_that_missed_the_end_of_maintenance_shares_the_address_only_until_it_hears_again() -> None:
    """Without fencing, the others cannot tell such a holder from a dead host (docs/failover-ip.md, "Maintenance")."""
    run = ClusterRun(read(DEAF_HOLDER_MISSES_THE_END_OF_MAINTENANCE))
    holder_counts = []

    def mend_the_cuts() -> None:
        holder_counts.append(len(run.world.invariants.counts.holders))
        run.commands.do("mend 2 1")
        run.commands.do("mend 3 1")
        run.world.run(1_500 * US_PER_MS)
        holder_counts.append(len(run.world.invariants.counts.holders))

    run._stop = mend_the_cuts

    assert run.play().failure == ""
    assert holder_counts == [2, 1]


@pytest.mark.slow
def test_with_fencing_a_deaf_holder_that_missed_the_end_of_maintenance_never_shares_the_address() -> None:
    run = ClusterRun(read(DEAF_HOLDER_MISSES_THE_END_OF_MAINTENANCE.replace("nodes=3", "nodes=3 fencing=yes")))

    assert run.play().failure == ""
    assert 1 in run.world.switch.fenced
    assert run.world.invariants.counts.overlaps == 0


COMMAND_IS_STILL_UNDER_WAY = """\
> cluster seed=1 nodes=3 token_ms=3000
> at 5000ms power 1
> at 5100ms role 3 vip Stopped
> core 2 3
> broken power 1
> safety 5200ms
"""

NEW_HOST_IS_CONFIGURED_ALONE = """\
> cluster seed=1 nodes=3
> at 1ms isolate 3 until 6000ms rejoin 3
> at 2000ms restart-engine 1 300
> at 2000ms restart-engine 3 300
> at 4000ms mark 3
> at 4100ms contest 3
> core 1 2 3
> safety 9000ms
"""
"""At the restarts, each side finds all nodes of its CIB present, and forgets the empty configuration as a base for a merge."""


@pytest.mark.slow
def test_administrator_undoes_a_command_only_after_it_has_been_answered() -> None:
    assert ClusterRun(read(COMMAND_IS_STILL_UNDER_WAY)).play().failure == ""


@pytest.mark.slow
def test_changes_of_a_host_that_has_never_met_the_cluster_may_end_in_its_dropped_folder() -> None:
    assert ClusterRun(read(NEW_HOST_IS_CONFIGURED_ALONE)).play().failure == ""


@pytest.mark.slow
def test_changes_that_are_dropped_without_a_file_count_as_lost(monkeypatch) -> None:
    monkeypatch.setattr(ReplicatedCib, "_back_up_cib_before_overwrite", lambda *_: ())
    assert "R5" in ClusterRun(read(NEW_HOST_IS_CONFIGURED_ALONE)).play().failure


CHANGE_DURING_A_FIRST_MONITOR = """\
> cluster seed=1 nodes=2 resources=vip+vm addresses=1
> at 0ms slow vm monitor 3000
> at 5500ms mark 1
> core 1 2
> safety 6000ms
"""


@pytest.mark.slow
def test_coordinator_comes_to_rest_after_a_change_during_a_first_monitor() -> None:
    assert ClusterRun(read(CHANGE_DURING_A_FIRST_MONITOR)).play().failure == ""


@pytest.mark.slow
def test_run_fails_if_each_plan_cancels_a_monitor_and_so_causes_the_next_plan(monkeypatch) -> None:
    monkeypatch.setattr(QueuedOperation, "will_answer", lambda *_: False)
    monkeypatch.setattr(Coordinator, "_is_replaced_monitor", lambda *_: False)
    assert "L5" in ClusterRun(read(CHANGE_DURING_A_FIRST_MONITOR)).play().failure
