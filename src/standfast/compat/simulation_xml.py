"""Renders a simulation like `crm_simulate --output-as=xml` (schema api-version 2.25).

The outer document and the embedded cluster status come from status_xml.py.
"""

from __future__ import annotations

from standfast.base.cluster_status import ObservedClusterState
from standfast.compat.date_text import DateFormatter, ctime_text
from standfast.compat.result_xml import XmlBuilder, begin_pacemaker_result, end_pacemaker_result
from standfast.compat.simulation_text import SimulateOptions, scores_and_utilization, simulation_errors
from standfast.compat.status_text_parts import StatusDisplayOptions
from standfast.compat.status_xml import add_status_sections
from standfast.scheduler.injected_events import SimulatedEventNote
from standfast.scheduler.placement.score_changes import score_text
from standfast.scheduler.plan_result import Change, UtilizationRecord
from standfast.scheduler.simulate import SimulationResult


def render_simulation(
    simulation: SimulationResult, options: SimulateOptions, request: str, code: int = 0, date: DateFormatter = ctime_text
) -> str:
    """Return the XML document for a simulation. `request` is the command line, and `code` the exit code."""
    tree = begin_pacemaker_result(request)
    view = StatusDisplayOptions(
        headers=False, attributes=options.attributes, fail_counts=options.failures, failures=options.failures
    )
    is_quiet = options.wanted.quiet
    if not is_quiet:
        _add_status_element(tree, "cluster_status", simulation.before, view, date)
        if simulation.notes is not None:
            _add_modifications_element(tree, simulation.notes)

    if simulation.plan is not None:
        _add_allocation_elements(tree, simulation, options)
        if not is_quiet:
            with tree.open("actions"):
                for change in simulation.plan.changes:
                    _add_change_element(tree, change)

    if simulation.outcome is not None and simulation.after is not None and not is_quiet:
        with tree.open("transition"):
            _add_event_elements(tree, simulation.outcome.notes)
        _add_status_element(tree, "revised_cluster_status", simulation.after, view, date)

    return end_pacemaker_result(tree, code, simulation_errors(simulation))


def _add_status_element(
    tree: XmlBuilder, name: str, situation: ObservedClusterState, view: StatusDisplayOptions, date: DateFormatter
) -> None:
    with tree.open(name):
        add_status_sections(tree, situation, view, date)


def _add_modifications_element(tree: XmlBuilder, notes: tuple[SimulatedEventNote, ...]) -> None:
    """Add `<modifications>`. Quorum and watchdog changes become its attributes, and other changes its children."""
    own = {note.element: dict(note.attributes)["value"] for note in notes if note.element in ("quorum", "watchdog")}
    with tree.open("modifications", **own):
        _add_event_elements(tree, tuple(note for note in notes if note.element not in own))


def _add_event_elements(tree: XmlBuilder, notes: tuple[SimulatedEventNote, ...]) -> None:
    for note in notes:
        if note.element:
            tree.add_empty_element(note.element, **dict(note.attributes))


def _add_allocation_elements(tree: XmlBuilder, simulation: SimulationResult, options: SimulateOptions) -> None:
    assert simulation.plan is not None
    wanted = options.wanted
    if not wanted.scores and not wanted.utilization:
        return
    both = wanted.scores and wanted.utilization
    with tree.open("allocations_utilizations" if both else "allocations" if wanted.scores else "utilizations"):
        for item in scores_and_utilization(simulation.plan, wanted):
            if isinstance(item, UtilizationRecord):
                _add_utilization_element(tree, item)
            elif item.function == "promotion":
                tree.add_empty_element("promotion_score", id=item.resource, score=score_text(item.points), node=item.node or None)
            else:
                points = score_text(item.points)
                tree.add_empty_element("node_weight", function=item.function, node=item.node, score=points, id=item.resource)


def _add_utilization_element(tree: XmlBuilder, record: UtilizationRecord) -> None:
    if record.resource:
        tree.open("utilization", resource=record.resource, node=record.node, function=record.step)
    else:
        tree.open("capacity", node=record.node, comment=record.step)
    for name, value in record.values:
        tree.text(name, value)
    tree.close()


def _add_change_element(tree: XmlBuilder, change: Change) -> None:
    if change.detail:
        attributes = {**dict(change.places), "reason": change.cause or None, "blocked": "true" if change.blocked else None}
        tree.add_empty_element("rsc_action", action=change.verb.lower(), resource=change.subject, **attributes)
    elif change.reason:
        tree.add_empty_element("node_action", task=change.verb, node=change.subject, reason=change.reason)
