"""Renders the detail pages: resource, node, failover, previews, log-in, errors and the configuration form."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING

from standfast.base.dataclass import dataclass
from standfast.base.durations import format_duration
from standfast.base.quoting import quoted
from standfast.base.report import Refused
from standfast.base.secret_values import masked_text
from standfast.history.failover_list import Failover
from standfast.history.folded_events import fold_events
from standfast.history.history_entries import Entry
from standfast.history.history_text import PHASE_DESCRIPTIONS, TimeFormatter, describe_entry, format_failover_phrase
from standfast.web.cluster_html import actions_offered_for_service, node_link, resource_link
from standfast.web.cluster_view import BAD, GOOD, NOTE, ClusterView
from standfast.web.constraint_list import ConstraintView, constraints_section
from standfast.web.page_frame import (
    Action,
    Content,
    EventLine,
    Html,
    PageVisitor,
    action_of_command,
    action_preview_link,
    button_link,
    button_row,
    element,
    event_lines,
    form,
    join_html,
    page_url,
    render_command,
    render_confirm_form,
    render_event_list,
    render_state_badge,
    section,
    side_note,
    table,
)

if TYPE_CHECKING:
    from standfast.diagnosis.explain.explanation import Explanation, NodeEvaluation, RemedyWithPrediction
    from standfast.diagnosis.explain.what_if import ClusterForecast
    from standfast.web.crm_commands import UndoableCommit
    from standfast.web.resource_logs import NodeLog
    from standfast.web.resource_parameters import ParameterView


NODE_WHAT_IF_EVENTS = {"down": "it crashes", "leaves": "it shuts down cleanly"}
"""The "What if ...?" buttons on a node's page: each simulated event with its label.

Standby and the like need no such button, because each action on the page has its own preview.
"""

MAINTENANCE_WARNING_BY_ACTION = {
    "maintain-all": "There is no failover during maintenance. Services and addresses keep running where they are, but nothing "
    "monitors them. If a node or a service fails, it stays down until you type: crm maintenance off",
    "maintain-node": "The services and addresses on {node} keep running, but nothing monitors them. They can still fail over "
    "if {node} itself is lost. If only a service fails, it stays down until you type: crm node ready {node}",
    "maintain": "There is no failover of {resource} during maintenance. It keeps running where it is, but nothing monitors it. "
    "If it or its node fails, it stays down until you type: crm maintenance off {resource}",
}
"""Maps each action that turns on maintenance mode to the warning on its preview page.

The preview's list of predicted starts and stops would not show that maintenance mode disables failover.
"""

EXAMPLE_DEFINITIONS = (
    "primitive vip2 IPaddr2 ip=192.0.2.10 op monitor interval=10s",
    "group shop vip2 apache",
    "location shop-first shop 100: NODE",
    "colocation web-with-db inf: web db",
    "order db-then-web db web",
)


@dataclass(frozen=True, slots=True)
class ResourceDetails:
    """The extra data for a resource's detail page: placement reasons, parameters, constraints, recent events and log lines.

    `events` are newest first.
    """

    reasons: Sequence[Explanation]
    parameters: Mapping[str, Sequence[ParameterView]]
    events: Sequence[EventLine]
    logs: Sequence[NodeLog]
    constraints: Sequence[ConstraintView] = ()


def resource_page(view: ClusterView, name: str, details: ResourceDetails, forecast: ClusterForecast | None) -> Html:
    """Render a resource's page: state, placement reasons, actions, parameters, constraints, events and log lines."""
    found = [service for service in view.services if service.id == name]
    now = [element("p", render_state_badge(service.state, service.tone), f" · {service.what}") for service in found]
    now += [side_note(service.held) for service in found if service.held]

    nodes = {node for service in found for node in service.nodes}
    moves = [Action("move", name, node.name) for node in view.nodes if node.name not in nodes and node.state == "online"]

    own = [action for service in found for action in actions_offered_for_service(service)]
    own += [Action("delete", name) for service in found if service.is_held_back and not service.nodes]

    has_failed = any(each.finding.resource.partition(":")[0] == name and each.finding.failed_at_s for each in view.troubles)
    others = [Action("cleanup", name)] if has_failed else []
    others.append(Action("release" if any(service.in_maintenance for service in found) else "maintain", name))
    asked = button_link("What if it fails?", f"{page_url('resource', name, event='fails')}#if")
    parts = [
        element("section", element("h1", name), *now),
        section("why", "Why", *map(_render_explanation, details.reasons)),
        section("actions", "Actions", button_row(*map(action_preview_link, (*own, *moves, *others)))),
        section("if", "What would happen", asked, render_forecast(forecast) if forecast is not None else None),
        _render_parameters(name, details.parameters),
        constraints_section(details.constraints),
        section("past", "Recent events", render_event_list(details.events)) if details.events else None,
        section("log", "Last log lines", *map(_render_node_log, details.logs)) if details.logs else None,
    ]
    return join_html(parts)


def _render_parameters(resource: str, by_primitive: Mapping[str, Sequence[ParameterView]]) -> Html:
    parts: list[Content] = []
    for primitive, parameters in by_primitive.items():
        if parameters:
            parts.append(element("h3", primitive) if primitive != resource else None)
            parts.append(table(("Name", "Value"), ((each.name, _render_parameter_value(each)) for each in parameters)))
    changes = button_row(*(button_link(f"Change {primitive} …", page_url("edit", primitive)) for primitive in by_primitive))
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
    return join_html([element("h3", log.node), content])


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
    names = join_html(part for service in runs for part in (resource_link(service.id), " \u00a0"))
    is_online = all(node.state == "online" for node in found)
    is_standby = any("standby" in node.state for node in found)
    is_maintained = any("maintenance" in node.state for node in found)
    actions = [Action("online" if is_standby else "standby", node=name)]
    actions += [Action("release-node" if is_maintained else "maintain-node", node=name)] if is_online or is_maintained else []
    asked = [
        button_link(f"What if {words}?", f"{page_url('node', name, event=key)}#if") for key, words in NODE_WHAT_IF_EVENTS.items()
    ]
    parts = [
        element("section", element("h1", name), *(element("p", render_state_badge(node.state, node.tone)) for node in found)),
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
        element("section", head, element("p", f"{clock(failover.entry.at_us)} · {describe_entry(failover.entry)}")),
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


def action_preview_page(action: Action, visitor: PageVisitor, plan: ClusterForecast, definition: str = "") -> Html:
    """Render the page that shows what an administrative action is predicted to do, with a button to confirm the action.

    `definition` is that of the constraint which the action removes.
    """
    ends = {"move": ("cleared", "clear"), "stop": ("started", "start")}.get(action.name)
    stays = f"This stays until it is {ends[0]}: crm resource {quoted(ends[1])} {quoted(action.resource)}" if ends else ""
    stays = MAINTENANCE_WARNING_BY_ACTION.get(action.name, stays).format(resource=action.resource, node=action.node)
    return element(
        "section",
        element("h1", action.label),
        element("pre", definition) if definition else None,
        element("p", "Equivalent command: ", render_command(action.command)),
        element("h2", "What will happen"),
        render_forecast(plan) if plan.steps or plan.nodes or action.name not in MAINTENANCE_WARNING_BY_ACTION else None,
        element("p", render_state_badge(stays, NOTE)) if stays else None,
        button_row(render_confirm_form(action, visitor), element("a", "Cancel", href="/", class_="button quiet")),
    )


def action_result_page(action: Action, command_output: str, *, is_good: bool) -> Html:
    target = resource_link(action.resource) if action.resource else node_link(action.node) if action.node else None
    if action.name == "remove":
        target = element("a", "All constraints", href="/constraints")
    return element(
        "section",
        element("h1", render_state_badge("Done" if is_good else "That did not work", "good" if is_good else BAD)),
        element("p", render_command(action.command)),
        element("pre", command_output) if command_output else None,
        element("p", button_link("Back to the cluster", "/"), " ", target),
    )


def log_in_page(note: str = "") -> Html:
    """Render the log-in form, which asks for the one-time ticket that `crm web open` prints.

    If the URL contains the ticket, page.js fills it in.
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
    )


def error_page(refused: Refused) -> Html:
    return element("section", render_error_reports(refused), element("p", button_link("Back to the cluster", "/")))


def render_error_reports(refused: Refused) -> Html:
    parts: list[Content] = []
    for report in refused.reports:
        parts.append(element("p", render_state_badge(report.what, BAD)))
        parts.append(element("p", report.why) if report.why else None)
        parts.append(side_note("What to do: ", report.remedy) if report.remedy else None)
    return join_html(parts)


def configure_form_page(
    visitor: PageVisitor, text: str = "", refused: Refused | None = None, last: UndoableCommit | None = None
) -> Html:
    """Render the web form in which a user enters resource and constraint definitions in crm syntax.

    The form shows `text` again for correction if it was rejected. If `last` is given, a button offers to undo that commit.
    """
    examples = [element("li", render_command(line)) for line in EXAMPLE_DEFINITIONS]
    return element(
        "section",
        *(
            (element("h2", "Last commit"), _masked_definitions(last.text), _undo_button(visitor, last))
            if last is not None
            else ()
        ),
        element("h1", "Add a resource or constraint"),
        render_error_reports(refused) if refused is not None else None,
        element(
            "p", "Use the syntax of ", render_command("crm configure"), ", one definition per line. You get a preview first."
        ),
        form(
            visitor,
            "/configure",
            element("label", "Definitions", for_="text"),
            element("textarea", text, id="text", name="text", rows="6", spellcheck="false", autocapitalize="none"),
            element("div", id="words", class_="ways", aria_label="What can follow"),
            button_row(element("button", "Preview …")),
        ),
        element("details", element("summary", "Examples"), element("ul", *examples), open=not text),
    )


def definitions_preview_page(visitor: PageVisitor, text: str, plan: ClusterForecast, command_output: str) -> Html:
    """Render the forecast for the configuration that the user entered, with the Commit and Edit buttons."""
    commit = element("button", "Commit", name="step", value="commit")
    edit = element("button", "Edit", name="step", value="edit", class_="quiet")
    return element(
        "section",
        element("h1", "Add this?"),
        _masked_definitions(text),
        element("pre", command_output, class_="notice") if command_output else None,
        element("h2", "What will happen"),
        render_forecast(plan),
        form(visitor, "/configure", element("input", type="hidden", name="text", value=text), commit, edit, class_="ways"),
    )


def commit_failed_page(text: str, command_output: str) -> Html:
    return element(
        "section",
        element("h1", render_state_badge("That did not work", BAD)),
        _masked_definitions(text),
        element("pre", command_output),
    )


def commit_done_page(visitor: PageVisitor, committed: UndoableCommit, command_output: str) -> Html:
    """Render the confirmation of a commit, with an Undo button."""
    return element(
        "section",
        element("h1", render_state_badge("Done", GOOD)),
        _masked_definitions(committed.text),
        element("pre", command_output) if command_output else None,
        button_row(button_link("Back to the cluster", "/"), _undo_button(visitor, committed)),
    )


def undo_done_page(committed: UndoableCommit) -> Html:
    return element(
        "section",
        element("h1", render_state_badge("Undone", GOOD)),
        _masked_definitions(committed.text),
        element("p", "The configuration is as it was before. Resources that the commit started are being stopped."),
        element("p", button_link("Back to the cluster", "/")),
    )


def _masked_definitions(text: str) -> Html:
    """Render definitions in crm syntax with their secrets masked. Only form fields may hold the real text."""
    return element("pre", masked_text(text))


def _undo_button(visitor: PageVisitor, committed: UndoableCommit) -> Html:
    return form(visitor, "/undo", element("button", "Undo", name="version", value=committed.after.version, class_="quiet"))
