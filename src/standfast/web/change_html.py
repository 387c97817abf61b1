"""Renders the steps of a change: the form for definitions, the preview, and the result."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from standfast.base.cib_values import is_false
from standfast.base.report import Refused, Severity
from standfast.base.secret_values import masked_text
from standfast.compat.sbd_times import options_by_pacemaker2_name
from standfast.crm_language.declared_configuration import ObjectChange
from standfast.shell.editing.change_preview import Preview
from standfast.web.cluster_html import node_link, resource_link
from standfast.web.cluster_view import GOOD, NOTE
from standfast.web.detail_html import render_forecast, render_reports
from standfast.web.page_frame import (
    Action,
    Html,
    PageVisitor,
    button_link,
    button_row,
    element,
    form,
    page_url,
    render_command,
    render_state_badge,
    section,
)
from standfast.web.proposals import Proposal

EXAMPLE_DEFINITIONS = (
    "primitive vip2 IPaddr2 ip=192.0.2.10 op monitor interval=10s",
    "group shop vip2 apache",
    "location shop-first shop 100: NODE",
    "colocation web-with-db inf: web db",
    "order db-then-web db web",
)

_LASTING_EFFECT_BY_ACTION = {
    "move": "This stays until it is cleared: crm resource clear {resource}",
    "stop": "This stays until it is started: crm resource start {resource}",
    "maintain-all": "There is no failover during maintenance. Services and addresses keep running where they are, but nothing "
    "monitors them. If a node or a service fails, it stays down until you type: crm maintenance off",
    "maintain-node": "There is no failover from {node} during maintenance{unless}. Its services and addresses keep running, but "
    "nothing monitors them. What fails stays down until you type: crm node ready {node}",
    "maintain": "There is no failover of {resource} during maintenance. It keeps running where it is, but nothing monitors it. "
    "If it or its node fails, it stays down until you type: crm maintenance off {resource}",
}
"""What an action means for later, which the list of starts and stops does not show."""
_PENDING_MOVE_TEXT = "The move stays pending, and happens once nothing prevents it. To drop it: crm resource clear {resource}"
_CLASS_BY_DIFF_MARK = {"-": "removed", "+": "added"}


def definitions_form(visitor: PageVisitor, text: str, refused: Refused | None) -> Html:
    """Render the form for definitions in crm syntax, with the `text` that the user has typed and why it was `refused`."""
    examples = [element("li", render_command(line)) for line in EXAMPLE_DEFINITIONS]
    return element(
        "section",
        element("h1", "Add a resource or constraint"),
        element("div", render_reports(refused.reports), role="alert") if refused is not None else None,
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


def undo_list(titles_by_number: Mapping[str, str]) -> Html | None:
    """Render the user's last changes, newest first, each with a way to undo it."""
    items = [element("li", element("span", title), _undo_link(number)) for number, title in reversed([*titles_by_number.items()])]
    return section("undo", "Your last changes", element("ul", *items, class_="constraints")) if items else None


def _undo_link(number: str) -> Html:
    return button_link("Undo …", page_url("undo", number))


def preview_page(visitor: PageVisitor, proposal: Proposal, preview: Preview, number: str, *, is_second: bool) -> Html:
    """Render the plan with the button that agrees to it. `is_second` means that it replaces an outdated plan."""
    action = proposal.action
    changed = "Nothing was changed. The cluster has changed since your preview, and this is the new plan."
    lasting = _lasting_effect(action, preview) if action is not None else ""
    label = action.label if action is not None else "Undo" if proposal.is_undo else "Commit"
    buttons = [
        element("input", type="hidden", name="plan", value=number),
        element("button", label, name="step", value="commit"),
        element("button", "Edit", name="step", value="edit", class_="quiet") if proposal.form is not None else None,
        element("a", "Cancel", href="/", class_="button quiet"),
    ]
    return element(
        "section",
        element("h1", f"{proposal.title}?"),
        element("p", render_state_badge(changed, NOTE), role="alert") if is_second else None,
        element("p", "Equivalent command: ", render_command(action.command)) if action is not None else None,
        _render_objects(preview.objects),
        element("h2", "What will happen"),
        render_forecast(preview.forecast),
        *(element("p", sentence) for sentence in preview.obstacles),
        element("p", render_state_badge(lasting, NOTE)) if lasting else None,
        render_reports([each for each in preview.reports if each.severity is not Severity.INFO]),
        form(visitor, "/commit", *buttons, class_="ways"),
    )


def _lasting_effect(action: Action, preview: Preview) -> str:
    text = _PENDING_MOVE_TEXT if action.name == "move" and preview.obstacles else _LASTING_EFFECT_BY_ACTION.get(action.name, "")
    is_unfenced = is_false(options_by_pacemaker2_name(preview.after.root).get("stonith-enabled", ""))
    return text.format(resource=action.resource, node=action.node, unless="" if is_unfenced else ", unless it is fenced")


def _render_objects(objects: Sequence[ObjectChange]) -> Html | None:
    """Render the statements that come, go or change, as `crm configure apply` prints them."""
    lines = [masked_text(line) for each in objects for line in each.diff_lines()]
    parts = (element("span", f"{line}\n", class_=_CLASS_BY_DIFF_MARK.get(line[:1])) for line in lines)
    return element("pre", *parts, class_="diff") if lines else None


def done_page(proposal: Proposal, done: Preview, undo_number: str) -> Html:
    """Render the result of a commit. `undo_number` is "" if there is nothing to undo."""
    action, target = proposal.action, None
    if action is not None and action.name == "remove":
        target = element("a", "All constraints", href="/constraints")
    elif action is not None and action.name != "delete":
        target = resource_link(action.resource) if action.resource else node_link(action.node) if action.node else None
    return element(
        "section",
        element("h1", render_state_badge("Undone" if proposal.is_undo else "Done", GOOD)),
        element("p", render_command(action.command)) if action is not None else None,
        _render_objects(done.objects),
        render_reports([each for each in done.reports if each.severity is Severity.INFO]),
        button_row(button_link("Back to the cluster", "/"), _undo_link(undo_number) if undo_number else None, target),
    )
