"""Renders the detail pages: resource, node, failover, log-in and errors."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import TYPE_CHECKING

from standfast.base.dataclass import dataclass
from standfast.base.durations import format_duration
from standfast.base.report import Refused, Report, Severity, error
from standfast.base.secret_values import masked_text
from standfast.history.failover_list import Failover
from standfast.history.folded_events import fold_events
from standfast.history.history_entries import Entry
from standfast.history.history_text import PHASE_DESCRIPTIONS, TimeFormatter, describe_entry, format_failover_phrase
from standfast.web.cluster_html import actions_offered_for_service, resource_link
from standfast.web.cluster_view import BAD, NOTE, ClusterView, ServiceView
from standfast.web.constraint_list import ConstraintView, constraints_section
from standfast.web.page_frame import (
    Action,
    Content,
    EventLine,
    Html,
    action_of_command,
    action_preview_link,
    button_link,
    button_row,
    element,
    event_lines,
    join_html,
    page_url,
    render_command,
    render_event_list,
    render_state_badge,
    section,
    side_note,
    table,
)

if TYPE_CHECKING:
    from standfast.diagnosis.explain.explanation import Explanation, NodeEvaluation, RemedyWithPrediction
    from standfast.diagnosis.explain.what_if import ClusterForecast
    from standfast.web.resource_logs import NodeLog
    from standfast.web.resource_parameters import ParameterView


NODE_WHAT_IF_EVENTS = {"down": "it crashes", "leaves": "it shuts down cleanly"}
"""The "What if ...?" buttons on a node's page: each simulated event with its label.

Standby and the like need no such button, because each action on the page has its own preview.
"""


@dataclass(frozen=True, slots=True)
class ResourceDetails:
    """The extra data for a resource's detail page: placement reasons, parameters, constraints, recent events and log lines.

    `events` are newest first. `logs` is None if the page keeps the lines that it has.
    """

    reasons: Sequence[Explanation]
    parameters: Mapping[str, Sequence[ParameterView]]
    events: Sequence[EventLine]
    logs: Sequence[NodeLog] | None
    constraints: Sequence[ConstraintView] = ()


def resource_page(view: ClusterView, name: str, details: ResourceDetails, forecast: ClusterForecast | None) -> Html:
    """Render a resource's page: state, placement reasons, actions, parameters, constraints, events and log lines."""
    service = next((each for each in view.services if each.id == name), None)
    now: list[Content] = []
    if service is not None:
        now += [element("p", render_state_badge(service.state, service.tone), f" · {service.what}")]
        now += [side_note(service.held) if service.held else None]
    elif clone := next((each for each in view.services if name in each.parts), None):
        now += [element("p", render_state_badge(clone.state, clone.tone), " · part of ", resource_link(clone.id))]
    asked = button_link("What if it fails?", f"{page_url('resource', name, event='fails')}#if")
    is_editable_container = service is not None and service.what in ("group", "clone")
    parts = [
        element("section", element("h1", name), *now, _time_of_reading(view), id="now"),
        section("why", "Why", *map(_render_explanation, details.reasons)),
        section("actions", "Actions", button_row(*map(action_preview_link, _actions_for_resource(view, name, service)))),
        section("if", "What would happen", asked, render_forecast(forecast) if forecast is not None else None),
        _render_parameters(name, details.parameters, is_container=is_editable_container),
        constraints_section(details.constraints),
        section("past", "Recent events", render_event_list(details.events)) if details.events else _hidden_section("past"),
        _render_logs(view, details.logs),
    ]
    return join_html(parts)


def _actions_for_resource(view: ClusterView, name: str, service: ServiceView | None) -> Iterator[Action]:
    """Yield the actions of a resource's page. `service` is None for a part of a clone, which the clone starts and places."""
    if service is not None:
        yield from actions_offered_for_service(service)
        if service.is_held_back and not service.nodes:
            yield Action("delete", name)
        free = (node.name for node in view.nodes if node.name not in service.nodes and node.state == "online")
        yield from (Action("move", name, node) for node in free)
    own = {name, *(service.parts if service is not None else ())}
    if any(each.finding.resource.partition(":")[0] in own and each.finding.failed_at_s for each in view.troubles):
        yield Action("cleanup", name)
    yield Action("release" if service is not None and service.in_maintenance else "maintain", name)


def _time_of_reading(view: ClusterView) -> Html:
    apart = element("p", view.apart, class_="notice") if view.apart else None
    return join_html([apart, side_note(f"As seen by {view.here} at {view.as_of}")])


def _hidden_section(html_id: str) -> Html:
    return element("section", id=html_id, hidden=True)


def _render_logs(view: ClusterView, logs: Sequence[NodeLog] | None) -> Html:
    if logs is None:
        return element("section", id="log", hidden=True, data_keep=True)
    if not logs:
        return _hidden_section("log")
    read = side_note(f"Read at {view.as_of}. Reload the page for newer lines.")
    return section("log", "Last log lines", read, *map(_render_node_log, logs))


def _render_parameters(resource: str, by_primitive: Mapping[str, Sequence[ParameterView]], *, is_container: bool) -> Html:
    parts: list[Content] = []
    for primitive, parameters in by_primitive.items():
        if parameters:
            parts.append(element("h3", primitive) if primitive != resource else None)
            parts.append(table(("Name", "Value"), ((each.name, _render_parameter_value(each)) for each in parameters)))
    editable = [resource, *by_primitive] if is_container else by_primitive
    changes = button_row(*(button_link(f"Change {name} …", page_url("edit", name)) for name in editable))
    return section(
        "parameters", "Parameters", *(parts or [side_note("No parameters are set, or you may not read them.")]), changes
    )


def _render_parameter_value(parameter: ParameterView) -> Html:
    note = element("span", f" ({parameter.note})", class_="aside") if parameter.note else None
    return join_html([element("code", parameter.value), note])


def _render_node_log(log: NodeLog) -> Html:
    if log.lines:
        content = element("ul", *(element("li", line) for line in log.lines), class_="log")
    else:
        content = side_note(log.fault or "No recent line names this resource.")
    outputs = (
        element("details", element("summary", f"All that the failed {title} has printed"), element("pre", "\n".join(lines)))
        for title, lines in log.outputs
    )
    return join_html([element("h3", log.node), *outputs, content])


def _render_explanation(explanation: Explanation) -> Html:
    cures = [element("li", *_render_remedy(cure)) for cure in explanation.cures]
    change = [element("h3", "What would change it"), element("ul", *cures, class_="cures")] if cures else []
    scores = element("details", element("summary", "All scores"), *(_render_node_scores(place) for place in explanation.places))
    return join_html([element("p", explanation.sentence()), *change, scores if explanation.places else None])


def _render_remedy(remedy: RemedyWithPrediction) -> tuple[Content, ...]:
    action = action_of_command(remedy.command)
    result = f" {remedy.result}" if remedy.result else ""
    return (
        render_command(remedy.command),
        result,
        " " if action else None,
        action_preview_link(action, "Preview …") if action else None,
    )


def _render_node_scores(evaluation: NodeEvaluation) -> Html:
    rows = [(_format_score(entry.points), f"{entry.source}: {entry.sentence}") for entry in evaluation.ledger]
    return join_html(
        [
            element("h3", f"{evaluation.node}: {_format_score(evaluation.score)}"),
            table(("Points", "From"), rows) if rows else None,
        ]
    )


def _format_score(points: int) -> str:
    return str(points) if abs(points) < 1_000_000 else "INFINITY" if points > 0 else "-INFINITY"


def node_page(view: ClusterView, name: str, forecast: ClusterForecast | None) -> Html:
    """Render a node's page: its state, resources, actions and forecasts."""
    found = [node for node in view.nodes if node.name == name]
    runs = [service for service in view.services if name in service.nodes and service.what != "group"]
    names = join_html(part for each in runs for part in (resource_link(each.id), " (unknown)" * each.is_unknown, " \u00a0"))
    states = [element("p", render_state_badge(node.state, node.tone)) for node in found]
    is_online = all(node.state == "online" for node in found)
    is_standby = any("standby" in node.state for node in found)
    is_maintained = any("maintenance" in node.state for node in found)
    actions = [Action("online" if is_standby else "standby", node=name)]
    actions += [Action("release-node" if is_maintained else "maintain-node", node=name)] if is_online or is_maintained else []
    asked = [
        button_link(f"What if {words}?", f"{page_url('node', name, event=key)}#if") for key, words in NODE_WHAT_IF_EVENTS.items()
    ]
    parts = [
        element("section", element("h1", name), *states, _time_of_reading(view), id="now"),
        section("runs", "Running on this node", element("p", names if runs else "Nothing.")),
        section("actions", "Actions", button_row(*map(action_preview_link, actions))),
        section("if", "What would happen", button_row(*asked), render_forecast(forecast) if forecast is not None else None),
    ]
    return join_html(parts)


def render_forecast(forecast: ClusterForecast) -> Html:
    """Render the predicted outcome of an action or failure, highlighting the resources that would run nowhere."""
    # An action may change the configuration or forget failures even if every resource stays where it is.
    lines = [line.strip() for line in forecast.lines(no_effect="No resource would start, stop or move.")]
    return element(
        "div",
        *(element("p", render_state_badge(line, BAD) if line in forecast.lost else line) for line in lines),
        class_="forecast",
    )


def failover_page(failover: Failover, entries: Sequence[Entry], clock: TimeFormatter) -> Html:
    phases = [(str(name), float(ms)) for name, ms in failover.entry.facts.get("phases", ())]
    rows = [(name, format_duration(ms), PHASE_DESCRIPTIONS.get(name, "")) for name, ms in phases]
    basis = failover.entry.facts.get("basis")
    measured = side_note(f"Measured by {failover.target}, {basis}.") if basis else None
    outage = format_failover_phrase(failover)
    head = element("h1", f"{f'{failover.resource} {failover.address}'.strip()}: {outage}")
    parts = [
        element("section", head, element("p", f"{clock(failover.entry.at_us)} · {describe_entry(failover.entry)}"), id="about"),
        section(
            "phases",
            "Where the time went",
            _render_failover_phase_bar(phases),
            table(("Phase", "Duration", "Meaning"), rows),
            measured,
        )
        if rows
        else None,
        section("story", "Events on all nodes", render_event_list(event_lines(fold_events(entries), clock))),
    ]
    return join_html(parts)


def _render_failover_phase_bar(phases: Sequence[tuple[str, float]]) -> Html:
    """Render the phases of a failover as a bar drawn to scale.

    The bar is SVG, because the page's Content Security Policy forbids the inline styles that HTML elements would need.
    """
    whole = max(1.0, sum(ms for _, ms in phases))
    at = 0.0
    parts: list[Content] = []
    for number, (_, ms) in enumerate(phases):
        width = 100 * ms / whole
        parts.append(element("rect", x=f"{at:.2f}%", width=f"{width:.2f}%", height="100%", class_=f"phase{number % 2}"))
        at += width
    return element("svg", *parts, class_="bar", role="img", aria_label="The phases, to scale; the table has the figures")


def log_in_page(note: str = "", typed: str = "") -> Html:
    """Render the log-in form, which asks for the one-time ticket that `crm web open` prints.

    If the URL contains the ticket, page.js fills it in. `typed` is the text of a form that came without a log-in.
    """
    field = element(
        "input", id="ticket", name="ticket", autocomplete="off", autocapitalize="none", spellcheck="false", autofocus=True
    )
    return element(
        "section",
        element("h1", "Log in"),
        element("p", render_state_badge(note, BAD), role="alert") if note else None,
        element(
            "p", "On this node, ", render_command("crm web open"), " prints a ticket. It can be used once, within five minutes."
        ),
        element(
            "form",
            element("label", "Ticket", for_="ticket"),
            field,
            element("button", "Log in"),
            method="post",
            action="/login",
            id="login",
        ),
        _render_typed_text(typed),
    )


def outdated_form_page(typed: str) -> Html:
    """Render the answer to a form that was loaded before the user logged in again."""
    report = error("web.token", "nothing was changed", "this form is from an earlier log-in", "load it again")
    return element("section", render_reports([report]), _render_typed_text(typed), button_link("Back to the cluster", "/"))


def _render_typed_text(typed: str) -> Html | None:
    if not typed:
        return None
    label = element("label", "Your definitions were not used. Copy them before you go on:", for_="typed")
    return join_html([label, element("textarea", typed, id="typed", rows="6", readonly=True)])


def error_page(refused: Refused) -> Html:
    return element("section", render_reports(refused.reports), element("p", button_link("Back to the cluster", "/")))


def render_reports(reports: Sequence[Report]) -> Html:
    """Render each report as a block of its own, errors first."""
    return join_html(map(_render_report, sorted(reports, key=lambda each: -list(Severity).index(each.severity))))


def _render_report(report: Report) -> Html:
    text = masked_text(f"{report.where}: {report.what}" if report.where else report.what)
    tone = {Severity.CRITICAL: BAD, Severity.ERROR: BAD, Severity.WARNING: NOTE}.get(report.severity)
    return element(
        "div",
        element("p", render_state_badge(text, tone) if tone else text),
        element("p", report.why) if report.why else None,
        side_note("What to do: ", report.remedy) if report.remedy else None,
        class_="report",
    )
