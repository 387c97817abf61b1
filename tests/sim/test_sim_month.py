"""The daemons' memory and the stored state level off during a month of incidents.

The quiet hours between two incidents are left out: only the wall clocks pass through them. State that the daemons forget after
a monotonic delay therefore stays longer than in real life. With `-s` the test prints its measurements.
"""

from __future__ import annotations

import gc
import sys
from pathlib import Path
from types import FunctionType, ModuleType

import pytest
from lxml import etree

from standfast.base.ids import US_PER_S, NodeId
from standfast.cib import cib_effects, journal
from standfast.engine.embedded.links import sessions
from standfast.history.history_entries import entry_to_row
from standfast.runtime.manager import history_store
from standfast.scheduler import incremental_planner
from standfast.sim.cluster.simulated_observers import SimulatedObservers
from tests.sim.service_rig import QUIET, Cluster

pytestmark = [pytest.mark.thorough, pytest.mark.timeout(3600)]

DAYS = 30
INCIDENTS = (
    ("move 1 2", 1000, "clear 1", "power 2", 6000, "start 2"),
    ("isolate 1", 3000, "rejoin 1"),
    ("move 1 1", 1000, "clear 1", "crash 1", 3000, "cleanup 1"),
    ("kill-engine 3", 3000, "kill-manager 2"),
    ("standby 1 1 on", 1000, "standby 1 1 off"),
    ("pause 3", 3000, "resume 3"),
)
"""One day's incidents, as fault commands and milliseconds. They spare the processes of node 1, whose memory is measured."""
RECOVERY_MS = 5000
DAY_S = 86_400

HISTORY_ENTRIES_MAX, PRUNE_EVERY = 200, 100
JOURNAL_BYTES_MAX = 128 * 1024
LIMITS = (
    (journal, "COMPACTION_THRESHOLD_BYTES_MIN", JOURNAL_BYTES_MAX),
    (history_store, "ENTRIES_WRITTEN_BETWEEN_PRUNES", PRUNE_EVERY),
    (cib_effects, "KEPT_CONFIGURATION_STATES_MAX", 32),
    (incremental_planner, "PREPARED_MAX", 8),
    (sessions, "FORMER_SESSIONS_MAX", 8),
)
"""The product's limits are lowered to these, so that they are reached within the first half of the month."""
GROWTH_BYTES_MAX = 8 * 1024
"""How much a daemon's state may grow in the second half of the month. That is less than 100 bytes for each incident."""


def reachable_bytes(root: object) -> int:
    """Return the size of the objects that `root` keeps alive, apart from code and from the simulator around it."""
    seen, waiting = {}, [root]
    while waiting:
        each = waiting.pop()
        is_simulator = type(each).__module__.startswith(("tests.", "standfast.sim."))
        if id(each) not in seen and not is_simulator and not isinstance(each, type | ModuleType | FunctionType):
            seen[id(each)] = each
            waiting += gc.get_referents(each)
    return sum(map(sys.getsizeof, seen.values()))


def test_memory_and_stored_state_level_off_during_a_month_of_incidents(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    for module, name, limit in LIMITS:
        monkeypatch.setattr(module, name, limit)
    cluster = Cluster(1, QUIET)
    world, machine = cluster.world, cluster.world.machines[NodeId(1)]
    observers, history = SimulatedObservers(machine), history_store.HistoryStore(tmp_path, HISTORY_ENTRIES_MAX)
    decide = machine._decide

    def decide_and_observe(event):
        effects = decide(event)
        observers.after_step()
        return effects

    machine._decide = decide_and_observe
    daemons = {"engine": machine.host.engine, "keeper": machine.keeper.keeper, "manager": machine.node}
    days: list[dict[str, int]] = []
    stored_count = 0
    for day in range(1, DAYS + 1):
        for incident in INCIDENTS:
            cluster.play(*incident, RECOVERY_MS, *(f"wall {node} {DAY_S // len(INCIDENTS)}" for node in world.hosts))
        assert len(cluster.running()) == 1
        history.add(map(entry_to_row, list(observers.entries)[stored_count:]), machine.now.wall_s * US_PER_S)
        stored_count = len(observers.entries)
        sizes = {name: reachable_bytes(daemon) for name, daemon in daemons.items()}
        sizes["planner"] = reachable_bytes(machine.scheduler.cib_replica)
        sizes["CIB"] = len(etree.tostring(machine.node.controller.cib.root))
        days.append(sizes)
        kept_count = len(history.rows_between(0, sys.maxsize, sys.maxsize))
        print(f"day {day}: {sizes}; journal {len(machine.disk.durable)}; history {kept_count} of {stored_count}")
        assert kept_count <= HISTORY_ENTRIES_MAX + PRUNE_EVERY
        assert len(machine.disk.durable) <= 2 * JOURNAL_BYTES_MAX
    history.close()

    assert list(daemons.values()) == [machine.host.engine, machine.keeper.keeper, machine.node], "a daemon was started again"
    assert stored_count > HISTORY_ENTRIES_MAX + PRUNE_EVERY
    for name in days[0]:
        early, late = (max(each[name] for each in half) for half in (days[: DAYS // 2], days[DAYS // 2 :]))
        assert late <= early + GROWTH_BYTES_MAX, name
