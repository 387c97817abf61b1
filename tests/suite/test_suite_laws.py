"""Checks the plan invariants from scheduler/plan.py on each of Pacemaker's regression cases."""

from __future__ import annotations

import hashlib
import os
import subprocess
import sys
from pathlib import Path

import pytest
from lxml import etree

from standfast.compat.simulation_text import simulation_lines
from standfast.scheduler.graph_xml_and_dot import transition_graph_xml
from standfast.scheduler.plan import compute_plan, unpack
from standfast.scheduler.plan_result import Action, ActionKind, Graph
from standfast.scheduler.simulate import SimulationResult, execution_date
from tests.repeats import repeats
from tests.suite.scheduler_cases import NOW_S, index, needs_suite, simulated
from tests.support.plan_invariants import invariant_violations

# The simulation prints these operations but does not apply them, so they reappear in the next plan.
# Pacemaker's crm_simulate does the same.
NOT_CARRIED_OUT = ("cancel", "delete", "lrm_delete", "clear_failcount", "do_shutdown", "stonith")
OLD_ID = "records with ids of long ago stay beside the simulated ones"
PENDING = "a start that is still recorded as pending counts as the newer one"
UNFENCING = "an unfencing is not recorded, and starts wait for it"
RESTART_DIGEST = "the history keeps the digest of what needs a restart"
GUEST = "a guest node is probed once it is up"
FENCED_REMOTE = "a remote node is probed, and takes resources, once it was fenced and connected"
# Cases that do not converge: planning again on the result of the first plan still gives actions.
# Pacemaker was seen to do the same for each case (crm_simulate -S -O FILE, then -S on that file).
COMES_AGAIN = {
    "novell-251689": OLD_ID,
    "novell-252693": OLD_ID,
    "novell-252693-2": OLD_ID,
    "mon-rsc-3": PENDING,
    "696": PENDING,
    "726": PENDING,
    "735": PENDING,
    "764": PENDING,
    "rec-rsc-7": "was active twice: all is stopped first, and started by the next plan",
    "bug-cl-5212": "notifications about stops that are blocked",
    "inc6": "two histories of one name on one node: neither is touched",
    "clone-interleave-1": "ordered after a clone of which one instance has no node",
    "unfence-startup": UNFENCING,
    "unfence-parameters": UNFENCING,
    "unfence-device": UNFENCING,
    "start-then-stop-with-unfence": UNFENCING,
    "bug-1572-1": RESTART_DIGEST,
    "bug-1572-2": RESTART_DIGEST,
    "bug-pm-12": RESTART_DIGEST,
    "bug-5025-3": RESTART_DIGEST,
    "bug-5025-4": RESTART_DIGEST,
    "partial-live-migration-multiple-active": RESTART_DIGEST,
    "on_fail_demote1": "recurring monitors of what failed",
    "bug-cl-5247": "the guest node's failures count for its machine, and are not cleared",
    "bug-rh-1097457": "what failed on a guest node stays in its history",
    "bundle-order-fencing": "notifications about stops on nodes that are gone",
    "remote-partial-migrate2": "a half done migration stays in the history",
    **dict.fromkeys(
        (
            "guest-node-host-dies",
            "priority-fencing-delay",
            "whitebox-imply-stop-on-fence",
            "whitebox-ms-ordering-move",
            "whitebox-nested-group",
            "whitebox-start",
        ),
        GUEST,
    ),
    **dict.fromkeys(("remote-fence-unclean", "remote-recover-fail"), FENCED_REMOTE),
    "load-stopped-loop-2": "equal nodes exchange their resources for ever",
    "shutdown-lock": "the lock is not recorded",
}


def second_plan(found: SimulationResult) -> Graph:
    """Return the graph that the scheduler plans for the CIB that results from a simulation."""
    date = execution_date(found.result)
    return compute_plan(unpack(found.result, NOW_S if date is None else date, sanitized=True)).graph


def does_something(action: Action) -> bool:
    return action.kind != ActionKind.PSEUDO and action.operation not in NOT_CARRIED_OUT


@pytest.mark.slow
@needs_suite
@pytest.mark.parametrize("name", repeats(sorted(index()), quick=40))
def test_plan_for_each_pacemaker_case_satisfies_the_invariants_and_converges(name: str) -> None:
    _, found = simulated(name, index()[name])
    assert found.cluster is not None
    assert found.plan is not None
    assert found.outcome is not None
    assert invariant_violations(found.cluster, found.plan.graph) == []
    assert found.outcome.complete
    again = [action.operation_key for action in second_plan(found).actions if does_something(action)]
    if name in COMES_AGAIN:
        assert again, f"{name} settles: take it off the list"
    else:
        assert again == []


def digest(names: list[str]) -> str:
    """Return a hash of the plans, graphs and text output of the named cases."""
    text = []
    for name in names:
        _, found = simulated(name, index()[name])
        assert found.plan is not None
        assert found.cluster is not None
        text += [*simulation_lines(found), repr(found.plan)]
        text.append(etree.tostring(transition_graph_xml(found.plan.graph, found.cluster), encoding="unicode"))
    return hashlib.sha256("\n".join(text).encode()).hexdigest()


@needs_suite
@pytest.mark.thorough
def test_plans_for_pacemakers_cases_do_not_depend_on_the_hash_seed() -> None:
    names = sorted(index())[::12]
    found = {digest(names)}
    root = str(Path(__file__).parents[2])  # The subprocess needs this path to import the tests package.
    for seed in ("0", "1", "4242"):
        environment = {**os.environ, "PYTHONHASHSEED": seed, "PYTHONPATH": root}
        command = [sys.executable, __file__, *names]
        found.add(
            subprocess.run(command, env=environment, capture_output=True, text=True, check=True, timeout=100).stdout.strip()
        )
    assert len(found) == 1


if __name__ == "__main__":
    print(digest(sys.argv[1:]))
