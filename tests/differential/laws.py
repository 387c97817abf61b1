"""Invariants ("laws") that our scheduler must satisfy for every input, regardless of what Pacemaker does."""

from __future__ import annotations

import re
from collections import Counter

from lxml import etree

from standfast.base.cib_values import INFINITY, parse_score
from standfast.scheduler.plan import compute_plan, unpack
from standfast.scheduler.plan_result import Action, ActionKind, Graph
from standfast.scheduler.simulate import simulate_graph_execution
from tests.differential.drawing.settings import NOW_S
from tests.suite.simulation_text import score_lines


class LawBroken(AssertionError):
    """An invariant was violated. The message says which one."""


def check_laws(root: etree._Element) -> str:
    """Compute a plan and check the invariants that apply to a single plan.

    Return the plan as text, so that runs with different hash seeds can be compared.
    """
    before = etree.tostring(root)
    plan = compute_plan(unpack(root, NOW_S))
    if etree.tostring(root) != before:
        raise LawBroken("the CIB was changed")
    try:
        plan.graph.check()
    except AssertionError as broken:
        raise LawBroken(str(broken)) from broken
    _starts_once(plan.graph)
    _no_start_where_banned(plan.graph, score_lines(plan))
    return repr(plan.graph.actions) + "\n".join(score_lines(plan))


def _starts(graph: Graph) -> list[Action]:
    return [a for a in graph.actions if a.kind == ActionKind.RSC_OP and a.operation in ("start", "migrate_from")]


def _starts_once(graph: Graph) -> None:
    """Check that no instance is started twice. An anonymous instance has its number in the long id or the key."""
    doubled = [key for key, count in Counter(a.internal_key or a.operation_key for a in _starts(graph)).items() if count > 1]
    if doubled:
        raise LawBroken(f"started twice: {doubled}")


def _no_start_where_banned(graph: Graph, scores: list[str]) -> None:
    final: dict[tuple[str, str], int] = {}
    for line in scores:
        function, _, rest = line.partition(": ")
        words = rest.split()
        if function == "pcmk__primitive_assign":
            # The last score printed for a resource and node is the final one.
            final[words[0], words[4].rstrip(":")] = parse_score(words[5]) or 0
    for action in _starts(graph):
        name = (action.internal_key or action.operation_key).rsplit("_", 2)[0]
        if final.get((name, action.node), 0) <= -INFINITY:
            raise LawBroken(f"{action.operation_key} on {action.node}, where it is banned")


def settles(root: etree._Element, rounds: int = 3) -> list[str]:
    """Plan and execute up to `rounds` times, and return the actions that are still planned afterwards (normally none).

    Like crm_simulate, `simulate_graph_execution` only records results. So this function also does the controller's part. It
    takes nodes offline after their shutdown, and removes the entries that were deleted, cancelled or cleared.
    """
    for _ in range(rounds):
        graph = compute_plan(unpack(root, NOW_S)).graph
        if not graph.actions:
            return []
        root = simulate_graph_execution(root, graph, NOW_S).cib
        for action in graph.actions:
            _forget(root, action)
    return [f"{a.operation_key} {a.node}".strip() for a in compute_plan(unpack(root, NOW_S)).graph.actions]


def _forget(root: etree._Element, action: Action) -> None:
    state = next((s for s in root.iterfind("status/node_state") if s.get("id") == action.node_id), None)
    if state is None:
        return
    gone: list[etree._Element] = []
    if action.operation == "do_shutdown":
        for name, value in (("in_ccm", "false"), ("crmd", "offline"), ("join", "down"), ("expected", "down")):
            state.set(name, value)
        gone = [child for child in state if child.tag in ("lrm", "transient_attributes")]
    elif action.operation == "clear_failcount":
        names = (f"fail-count-{action.resource}", f"last-failure-{action.resource}")
        gone = [p for p in state.iter("nvpair") if re.split("[#:]", p.get("name", ""))[0] in names]
        gone += [o for o in state.iter("lrm_rsc_op") if o.get("id", "") == f"{action.resource}_last_failure_0"]
    elif action.operation in ("delete", "lrm_delete"):
        gone = [r for r in state.iter("lrm_resource") if r.get("id") in (action.resource, action.long_id)]
    elif action.operation == "cancel":
        gone = [o for o in state.iter("lrm_rsc_op") if o.get("operation_key") == action.operation_key]
    for element in gone:
        parent = element.getparent()
        if parent is not None:
            parent.remove(element)
