"""The common page layout, shared HTML elements, and the actions that pages offer.

All text is escaped when it is put into an element, unless `element` or `join_html` produced it.

Each action is a fixed `crm` command. A form names only the action, a resource and a node. The names are validated, so that
none can be mistaken for an option.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping, Sequence
from html import escape
from typing import NamedTuple
from urllib.parse import quote, urlencode

from standfast.base.dataclass import dataclass
from standfast.base.quoting import shell_quote_and_join
from standfast.base.report import Refused, error
from standfast.history.folded_events import HistoryEvent, unfolded_events
from standfast.history.history_text import TimeFormatter

STATUS_SYMBOLS = {"good": "●", "off": "◯", "note": "▲", "bad": "■"}
"""The symbol for each category of state, so that states are not distinguished by colour alone."""

_NODE_OR_RESOURCE_NAME_PATTERN = re.compile(r"\w[\w.:@-]{0,254}\Z")

ACTIONS: dict[str, tuple[str, str]] = {
    "start": ("resource start RSC", "Start RSC"),
    "stop": ("resource stop RSC", "Stop RSC"),
    "move": ("resource move RSC NODE", "Move RSC to NODE"),
    "clear": ("resource clear RSC", "Let RSC run anywhere again"),
    "cleanup": ("resource cleanup RSC", "Clean up failures of RSC"),
    "maintain": ("maintenance on RSC", "Put RSC into maintenance"),
    "release": ("maintenance off RSC", "Take RSC out of maintenance"),
    "delete": ("configure delete RSC", "Delete RSC"),
    "remove": ("configure delete RSC", "Remove the constraint RSC"),
    "standby": ("node standby NODE", "Put NODE into standby"),
    "online": ("node online NODE", "Take NODE out of standby"),
    "maintain-node": ("node maintenance NODE", "Put NODE into maintenance"),
    "release-node": ("node ready NODE", "Take NODE out of maintenance"),
    "maintain-all": ("maintenance on", "Put the cluster into maintenance"),
    "release-all": ("maintenance off", "Take the cluster out of maintenance"),
}
"""Maps each action's name to its crm command and button label. RSC and NODE are placeholders."""

_VOID_ELEMENTS = frozenset({"br", "input", "link", "meta"})


@dataclass(frozen=True, slots=True)
class PageVisitor:
    """The current user ("" before log-in), the CSRF token for their forms, the cluster's name, and this node's."""

    user: str = ""
    token: str = ""
    cluster: str = ""
    node: str = ""


def page(title: str, visitor: PageVisitor, *content: Content, version: str = "") -> Html:
    """Render a whole page. One that has the `version` of its view follows the cluster."""
    head = element(
        "head",
        element("meta", charset="utf-8"),
        element("meta", name="viewport", content="width=device-width, initial-scale=1"),
        element("meta", name="color-scheme", content="light dark"),
        element("title", title),
        element("link", rel="stylesheet", href="/page.css"),
        element("script", src="/page.js", defer=True),
        element("noscript", element("meta", http_equiv="refresh", content="10")) if version else None,
    )
    away = form(visitor, "/logout", element("button", "Log out", class_="quiet"))
    who = element("div", element("span", visitor.user), away, class_="who") if visitor.user else None
    name = element("a", visitor.cluster or "Standfast", href="/", class_="name")
    body = element(
        "body",
        element("a", "Skip to content", href="#content", class_="skip"),
        element("header", name, who),
        element("p", id="connection", class_="connection", role="status", hidden=True),
        element("main", *content, id="content", data_version=version, data_node=visitor.node),
    )
    return join_html([Html("<!DOCTYPE html>\n"), element("html", head, body, lang="en")])


def section(html_id: str, title: str, *content: Content) -> Html:
    """Render a page section with a heading. `html_id` is the HTML id by which the page's script finds and refreshes it."""
    return element("section", element("h2", title), *content, id=html_id)


def render_state_badge(text: str, tone: str) -> Html:
    """Render a state's text with the symbol and colour of its category.

    `tone` is the category: "good", "off", "note" or "bad".
    """
    return element(
        "span", element("span", STATUS_SYMBOLS[tone], class_="mark", aria_hidden="true"), " ", text, class_=f"state {tone}"
    )


def render_command(text: str) -> Html:
    return element("code", text)


def page_url(*parts: str, **query: str) -> str:
    """Build the URL of one of our pages, such as `/resource/ha-vip`."""
    path = "".join(f"/{quote(part, safe=':')}" for part in parts)
    return f"{path}?{urlencode(query)}" if query else path


def table(headings: Sequence[str], rows: Iterable[Sequence[Content]]) -> Html:
    """Render a table. Each cell also carries its column's heading, which labels the cell in the layout for narrow screens."""
    top = element("thead", element("tr", *(element("th", head, scope="col") for head in headings)))
    body = [
        element(
            "tr",
            element("th", row[0], scope="row"),
            *(element("td", cell, data_name=head) for head, cell in zip(headings[1:], row[1:], strict=True)),
        )
        for row in rows
    ]
    return element("table", top, element("tbody", *body))


def action_preview_link(action: Action, label: str = "", described: str = "") -> Html:
    """Render a button that opens the page on which the user reviews `action` before confirming it.

    `described` is the label for screen readers.
    """
    fields = {name: value for name, value in action.fields.items() if value}
    return element("a", label or f"{action.label} …", href=page_url("preview", **fields), class_="button", aria_label=described)


def form(visitor: PageVisitor, path: str, *content: Content, class_: str = "") -> Html:
    """Render a POST form that includes the CSRF token."""
    token = element("input", type="hidden", name="token", value=visitor.token)
    return element("form", token, *content, method="post", action=path, class_=class_)


def button_link(label: str, href: str) -> Html:
    return element("a", label, href=href, class_="button")


def button_row(*buttons: Content) -> Html:
    return element("div", *buttons, class_="ways")


def side_note(*content: Content) -> Html:
    return element("p", *content, class_="aside")


class EventLine(NamedTuple):
    """An event of the history with its formatted time. A folded event has `parts`, and an `id` that keeps it unfolded."""

    when: str
    text: str
    parts: tuple[EventLine, ...] = ()
    id: str = ""


def event_lines(events: Iterable[HistoryEvent], clock: TimeFormatter) -> tuple[EventLine, ...]:
    return tuple(
        EventLine(
            clock(event.at_us),
            event.text,
            event_lines(unfolded_events(event.entries), clock) if event.is_folded else (),
            f"event-{event.entries[0].node}-{event.entries[0].number}",
        )
        for event in events
    )


def render_event_list(events: Iterable[EventLine]) -> Html:
    lines = (element("li", element("span", event.when, class_="aside"), " ", _render_event_text(event)) for event in events)
    return element("ul", *lines, class_="events")


def _render_event_text(event: EventLine) -> Html:
    if not event.parts:
        return element("span", event.text)
    return element("details", element("summary", event.text), render_event_list(event.parts), id=event.id)


@dataclass(frozen=True, slots=True)
class Action:
    """An administrative action that the web interface offers, for a resource, a node, both, or the whole cluster."""

    name: str
    resource: str = ""
    node: str = ""

    @property
    def words(self) -> tuple[str, ...]:
        """Return the words of the command, without the leading `crm`."""
        return self._fill_placeholders(ACTIONS[self.name][0])

    @property
    def command(self) -> str:
        return f"crm {shell_quote_and_join(self.words)}"

    @property
    def label(self) -> str:
        return " ".join(self._fill_placeholders(ACTIONS[self.name][1]))

    @property
    def fields(self) -> dict[str, str]:
        """Return the form fields from which `action_from_form` rebuilds this action."""
        return {"action": self.name, "resource": self.resource, "node": self.node}

    def _fill_placeholders(self, text: str) -> tuple[str, ...]:
        names = {"RSC": self.resource, "NODE": self.node}
        return tuple(names.get(word, word) for word in text.split())


def action_from_form(fields: Mapping[str, str]) -> Action:
    """Parse the action in a form. Raise Refused for an unknown action or an invalid resource or node name."""
    name = fields.get("action", "")
    if name not in ACTIONS:
        raise Refused(error("web.action", f"the page has no action {name!r}", "", "go back, and choose one of its buttons"))
    needed = ACTIONS[name][0].split()
    resource, node = (fields.get(field, "") if word in needed else "" for field, word in (("resource", "RSC"), ("node", "NODE")))
    for word, given in (("RSC", resource), ("NODE", node)):
        if word in needed and not _NODE_OR_RESOURCE_NAME_PATTERN.match(given):
            what = f"{given!r} is not a valid resource or node name"
            raise Refused(error("web.name", what, "", "go back and choose one on the page"))
    return Action(name, resource, node)


def action_of_command(command: str) -> Action | None:
    """Return the web interface's action that is equivalent to a `crm` command line, or None if there is none."""
    words = command.split()[1:]
    for name, (pattern, _) in ACTIONS.items():
        parts = pattern.split()
        if len(parts) == len(words) and all(part in ("RSC", "NODE", word) for part, word in zip(parts, words, strict=True)):
            names = dict(zip(parts, words, strict=True))
            return Action(name, names.get("RSC", ""), names.get("NODE", ""))
    return None


class Html(str):
    """A string that is already safe HTML and is not escaped again. Only this module creates one."""

    __slots__ = ()


Content = str | Html | None
Attribute = str | bool | None


def element(tag: str, *content: Content, **attributes: Attribute) -> Html:
    """Render an HTML element, escaping its content.

    In attribute names a trailing underscore is dropped (`class_`), and other underscores become dashes. True renders a bare
    attribute. False, None and "" omit the attribute, except that `value` may be empty.
    """
    names = "".join(_format_html_attribute(name.rstrip("_").replace("_", "-"), value) for name, value in attributes.items())
    if tag in _VOID_ELEMENTS:
        assert not content
        return Html(f"<{tag}{names}>")
    return Html(f"<{tag}{names}>{join_html(content)}</{tag}>")


def join_html(parts: Iterable[Content]) -> Html:
    return Html("".join(part if isinstance(part, Html) else escape(part) for part in parts if part is not None))


def _format_html_attribute(name: str, value: Attribute) -> str:
    if value is True:
        return f" {name}"
    if value is None or value is False or (value == "" and name != "value"):
        return ""
    return f' {name}="{escape(str(value), quote=True)}"'
