"""Renders the output of `crm_simulate`: its text, the transition graph, the graph for dot(1), and the CIB. No I/O.

Titles, order and blank lines match Pacemaker (lib/pacemaker/pcmk_simulate.c, pcmk_output.c). The status sections are shared
with crm_mon. The simulation itself is in scheduler/simulate.py.
"""

from __future__ import annotations

from copy import deepcopy

from lxml import etree

from standfast.base.cluster_status import ObservedClusterState
from standfast.base.dataclass import dataclass
from standfast.base.exit_codes import EXIT_USAGE
from standfast.base.iso8601_dates import parse_date
from standfast.base.report import Refused, Report, Severity, error
from standfast.compat.status_text_parts import CRM_STATUS_DISPLAY_OPTIONS as FULL_VIEW
from standfast.compat.status_text_parts import cluster_option, maintenance_notice
from standfast.compat.status_text_resources import nodes_section, resources_section
from standfast.scheduler.injected_events import EventsToInject as EventsToInject  # noqa: PLC0414 - for callers of SimulateOptions
from standfast.scheduler.injected_events import SimulatedEventNote
from standfast.scheduler.placement.score_changes import score_text
from standfast.scheduler.plan_result import AllocationScore, Plan, UtilizationRecord
from standfast.scheduler.simulate import Scenario, SimulationResult, simulate


@dataclass(frozen=True, slots=True)
class OptionalOutputFlags:
    """The optional parts of crm_simulate's output. With `quiet`, only scores and utilization are printed, as plain lines."""

    scores: bool = False
    utilization: bool = False
    quiet: bool = False


@dataclass(frozen=True, slots=True)
class SimulateOptions:
    """The command-line options of crm_simulate.

    `plan` is -R, `run` is -S, `failing` is -F, `date` is -t, `attributes` is -A and `failures` is -c. `is_saved` means that
    the CIB is not the live one, so private parameters may have been blanked.
    """

    injections: EventsToInject
    failing: tuple[str, ...] = ()
    plan: bool = True
    run: bool = True
    date: str = ""
    is_saved: bool = True
    wanted: OptionalOutputFlags = OptionalOutputFlags()
    attributes: bool = False
    failures: bool = False
    as_xml: bool = False


def cib_warning_lines(cib: etree._Element) -> list[str]:
    """Return the warnings about the CIB that crm_simulate prints on stderr before it simulates."""
    if cib.get("validate-with") != "none":
        return []
    why = 'support for validate-with set to "none" is deprecated and will be removed in a future release'
    return [f"Schema validation of configuration is disabled ({why})"]


def simulation_lines(simulation: SimulationResult, options: SimulateOptions = SimulateOptions(EventsToInject())) -> list[str]:  # noqa: B008 - frozen
    """Return all lines of crm_simulate's text output."""
    wanted, clock = options.wanted, [simulation.clock] if simulation.clock else []
    lines = list(clock)
    if wanted.quiet:
        if simulation.plan is not None:
            lines = ([""] if simulation.notes is not None else []) + _score_section(simulation, wanted)
        return lines

    warnings = _status_warning_lines(simulation.before)
    if warnings:
        lines += [*warnings, ""]
    lines += ["Current cluster status:", *_status_lines(simulation.before, options)]
    if simulation.notes is not None:
        lines += ["", "Performing Requested Modifications:", *_simulated_event_lines(simulation.notes), *clock]
    if simulation.plan is not None:
        lines += _score_section(simulation, wanted)
        lines += ["", "Transition Summary:", *_plan_summary_lines(simulation.plan)]

    if simulation.outcome is not None and simulation.after is not None:
        lines += ["", "Executing Cluster Transition:", *_simulated_event_lines(simulation.outcome.notes), *clock]
        lines += ["", "Revised Cluster Status:", *_status_lines(simulation.after, options)]

    return lines


def _status_lines(cluster_state: ObservedClusterState, options: SimulateOptions) -> list[str]:
    """Return crm_mon's status sections, indented by one more level."""
    sections = [nodes_section(cluster_state, FULL_VIEW), resources_section(cluster_state, FULL_VIEW)]
    sections += _optional_status_sections(cluster_state, options)
    lines: list[str] = []
    for title, *items in filter(None, sections):
        lines += ["", f"  * {title}", *(f"  {item}" for item in items)]
    return lines[1:]


def _status_warning_lines(cluster_state: ObservedClusterState) -> list[str]:
    """Return the notices that crm_simulate prints above the status for maintenance mode and disabled or blocked resources."""
    lines = maintenance_notice(cluster_state) if cluster_option(cluster_state, "maintenance-mode") == "true" else []
    if cluster_state.disabled or cluster_state.blocked:
        of_all = f"{cluster_state.disabled} of {cluster_state.instances} resource instances DISABLED"
        lines += [""] if lines else []
        lines.append(f"{of_all} and {cluster_state.blocked} BLOCKED from further action due to failure")
    return lines


def _simulated_event_lines(notes: tuple[SimulatedEventNote, ...]) -> list[str]:
    """Format the messages about simulated events as crm_simulate's bullet list, omitting errors.

    Messages that appear only in the text output, and not in the XML output, get no bullet.
    """
    return [f"  * {note.text}" if note.element else note.text for note in notes if not note.is_error]


def simulation_errors(simulation: SimulationResult) -> list[str]:
    """Return the error messages of the simulation, for stderr."""
    notes = [*(simulation.notes or ()), *(() if simulation.outcome is None else simulation.outcome.notes)]
    lines = [note.text for note in notes if note.is_error]
    if simulation.outcome is not None and not simulation.outcome.complete:
        lines += ["Transition failed: terminated", "An invalid transition was produced"]
    return lines


def _score_section(simulation: SimulationResult, output_parts: OptionalOutputFlags) -> list[str]:
    assert simulation.plan is not None
    parts = (["Assignment Scores"] if output_parts.scores else []) + (
        ["Utilization Information"] if output_parts.utilization else []
    )
    if not parts:
        return []
    # Print the scores without bullets, as Pacemaker 2.1.5 does, because scripts pick fields by their position in the line.
    lines = [_score_or_utilization_line(item) for item in scores_and_utilization(simulation.plan, output_parts)]
    if output_parts.quiet and output_parts.scores:
        return lines
    return [*([] if output_parts.quiet else [""]), f"{' and '.join(parts)}:", *lines]


def _plan_summary_lines(plan: Plan) -> list[str]:
    """Return the lines of crm_simulate's "Transition Summary" section.

    Two quirks of Pacemaker are reproduced. An action on a node, such as fencing, is omitted if it has no reason. A resource
    name that is too long for its column widens the column to the name's length plus two.
    """
    lines = []
    name_width = detail_width = 5
    for change in plan.changes:
        if change.detail:
            name_width = len(change.subject) + 2 if len(change.subject) > name_width else name_width
            detail_width = max(detail_width, len(change.detail))
    for change in plan.changes:
        if change.detail:
            reason = f"  {change.reason}" if change.reason else ""
            detail = f"( {change.detail:>{detail_width}} )"
            lines.append(f"  * {change.verb:<8}   {change.subject:<{name_width}}   {detail}{reason}")
        elif change.reason:
            lines.append(f"  * {change.verb} {change.subject} '{change.reason}'")
    return lines


def scores_and_utilization(plan: Plan, output_parts: OptionalOutputFlags) -> list[AllocationScore | UtilizationRecord]:
    """Return the requested scores and utilization records, in the order in which the scheduler computed them."""
    found: list[AllocationScore | UtilizationRecord] = []
    at = 0
    for load in plan.loads if output_parts.utilization else ():
        if output_parts.scores:
            found += plan.scores[at : load.after]
            at = load.after
        found.append(load)
    return [*found, *(plan.scores[at:] if output_parts.scores else ())]


def _score_or_utilization_line(item: AllocationScore | UtilizationRecord) -> str:
    if isinstance(item, UtilizationRecord):
        values = "".join(f" {name}={value}" for name, value in item.values)
        if item.resource:
            return f"{item.step}: {item.resource} utilization on {item.node}:{values}"
        return f"{item.step}: {item.node} capacity:{values}"
    points = score_text(item.points)
    if item.function == "promotion":
        where = f"on {item.node}" if item.node else "(inactive)"
        return f"{item.resource} promotion score {where}: {points}"
    return f"{item.function}: {item.resource} allocation score on {item.node}: {points}"


def run(cib: etree._Element, asked: SimulateOptions, now_s: int, utc_offset_s: int = 0) -> SimulationResult:
    """Simulate the cluster's reaction to `cib` with the crm_simulate options in `asked`, and return the result.

    `utc_offset_s` applies to dates without a time zone. Raise Refused with exit code 64 for an invalid date, or 105
    for an unknown node.
    """
    date_s = parse_date(asked.date, utc_offset_s) if asked.date else None
    if asked.date and date_s is None:
        what = f"{asked.date!r} is not a date"
        raise Refused(error("simulate.date", what, "ISO 8601 is understood", "2026-11-22 17:30:00"), exit_code=EXIT_USAGE)

    request = Scenario(
        asked.injections,
        asked.failing,
        plan=asked.plan or asked.run,
        run=asked.run,
        date=asked.date,
        date_s=date_s or 0,
        sanitized=asked.is_saved,
        utc_offset_s=utc_offset_s,
    )
    return simulate(cib, request, now_s)


def configuration_problems(simulation: SimulationResult) -> list[Report]:
    """Return the scheduler's errors and warnings about the configuration, but not those about runtime state."""
    from standfast.scheduler.verify_configuration import is_configuration_problem

    return [] if simulation.plan is None else [report for report in simulation.plan.notices if is_configuration_problem(report)]


def errors_from_unpacking_cib(cib: etree._Element, now_s: int) -> list[Report]:
    """Return the errors about configuration items that the scheduler discards while it reads the CIB."""
    from standfast.scheduler.plan import configuration_errors_and_warnings

    return [report for report in configuration_errors_and_warnings(cib, now_s) if report.severity is Severity.ERROR]


def simulation_output_text(simulation: SimulationResult, options: SimulateOptions) -> str:
    return "".join(f"{line}\n" for line in simulation_lines(simulation, options))


def summary(simulation: SimulationResult) -> list[str]:
    """Return only the lines of the transition summary."""
    return [] if simulation.plan is None else _plan_summary_lines(simulation.plan)


def _optional_status_sections(cluster_state: ObservedClusterState, options: SimulateOptions) -> list[list[str]]:
    """Return the requested status sections for node attributes, fail counts and failures."""
    if not options.attributes and not options.failures:
        return []
    from standfast.compat.date_text import ctime_text
    from standfast.compat.status_text import attributes_section, failures_section, history_section
    from standfast.compat.status_text_parts import StatusDisplayOptions

    found = [attributes_section(cluster_state, StatusDisplayOptions())] if options.attributes else []
    if options.failures:
        found += [
            history_section(cluster_state, StatusDisplayOptions(), ctime_text),
            failures_section(cluster_state, StatusDisplayOptions(detail=True), ctime_text),
        ]
    return found


def transition_graph_xml_text(simulation: SimulationResult) -> str:
    """Return the transition graph as `crm_simulate -G` writes it."""
    from standfast.scheduler.graph_xml_and_dot import transition_graph_xml

    assert simulation.plan is not None
    assert simulation.cluster is not None
    return _indented_xml(transition_graph_xml(simulation.plan.graph, simulation.cluster))


def transition_graph_dot_text(simulation: SimulationResult, *, all_actions: bool = False, ids: bool = False) -> str:
    """Return the action graph for dot(1), as `crm_simulate -D` writes it."""
    from standfast.scheduler.graph_xml_and_dot import transition_graph_dot

    assert simulation.cluster is not None
    return transition_graph_dot(simulation.cluster, all_actions=all_actions, ids=ids)


def cib_text(cib: etree._Element) -> str:
    """Serialise a CIB with fresh indentation, as in a CIB file."""
    copy = deepcopy(cib)
    for element in copy.iter():
        if element.text is not None and not element.text.strip():
            element.text = None
        if element.tail is not None and not element.tail.strip():
            element.tail = None
    return _indented_xml(copy)


def _indented_xml(element: etree._Element) -> str:
    etree.indent(element)
    return etree.tostring(element, encoding="unicode", with_tail=False) + "\n"
