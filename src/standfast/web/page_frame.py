"""The frame of every page, the elements that pages share, and the actions that they offer.

Text stays text: whatever `element` or `joined` did not make is escaped when it is put into an element.
Each action is a command of `crm`, and nothing else is ever run. A form names only the action, a resource and a node. Names
follow a grammar, so that none can be taken for an option.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping, Sequence
from html import escape
from urllib.parse import quote, urlencode

from standfast.base.dataclass import dataclass
from standfast.base.report import Refused, error

MARKS = {"good": "●", "off": "◯", "note": "▲", "bad": "■"}
"""A shape for each kind of state, beside its words and its colour."""

_NAME = re.compile(r"\w[\w.:@-]{0,254}\Z")

ACTIONS: dict[str, tuple[str, str]] = {
    "start": ("resource start RSC", "Start RSC"),
    "stop": ("resource stop RSC", "Stop RSC"),
    "move": ("resource move RSC NODE", "Move RSC to NODE"),
    "clear": ("resource clear RSC", "Let RSC run anywhere again"),
    "cleanup": ("resource cleanup RSC", "Clean up failures of RSC"),
    "maintain": ("maintenance on RSC", "Put RSC into maintenance"),
    "release": ("maintenance off RSC", "Take RSC out of maintenance"),
    "delete": ("configure delete RSC", "Delete RSC"),
    "standby": ("node standby NODE", "Put NODE into standby"),
    "online": ("node online NODE", "Take NODE out of standby"),
    "maintain-node": ("node maintenance NODE", "Put NODE into maintenance"),
    "release-node": ("node ready NODE", "Take NODE out of maintenance"),
    "maintain-all": ("maintenance on", "Put the cluster into maintenance"),
    "release-all": ("maintenance off", "Take the cluster out of maintenance"),
}
"""By its name in forms: the command, and what the button says. RSC and NODE stand for a resource and a node."""

_VOID = frozenset({"br", "input", "link", "meta"})


@dataclass(frozen=True, slots=True)
class Visitor:
    """Who looks, the token that his forms carry, and the cluster's name. `user` is "" before log-in."""

    user: str = ""
    token: str = ""
    cluster: str = ""


def page(title: str, visitor: Visitor, *content: Content, is_live: bool = False) -> Html:
    head = element(
        "head",
        element("meta", charset="utf-8"),
        element("meta", name="viewport", content="width=device-width, initial-scale=1"),
        element("meta", name="color-scheme", content="light dark"),
        element("title", title),
        element("link", rel="stylesheet", href="/page.css"),
        element("script", src="/page.js", defer=True),
        element("noscript", element("meta", http_equiv="refresh", content="10")) if is_live else None,
    )
    away = form(visitor, "/logout", element("button", "Log out", class_="quiet"))
    who = element("div", element("span", visitor.user), away, class_="who") if visitor.user else None
    name = element("a", visitor.cluster or "Standfast", href="/", class_="name")
    body = element(
        "body",
        element("a", "Skip to content", href="#content", class_="skip"),
        element("header", name, who),
        element("p", id="connection", class_="connection", role="status", hidden=True),
        element("main", *content, id="content", data_live=is_live),
    )
    return joined([Html("<!DOCTYPE html>\n"), element("html", head, body, lang="en")])


def section(ident: str, title: str, *content: Content) -> Html:
    """A part of a page with a heading. The stream of events replaces it by its id."""
    return element("section", element("h2", title), *content, id=ident)


def state(text: str, tone: str) -> Html:
    """A state in words, with its mark."""
    return element("span", element("span", MARKS[tone], class_="mark", aria_hidden="true"), " ", text, class_=f"state {tone}")


def command(text: str) -> Html:
    return element("code", text)


def address(*parts: str, **query: str) -> str:
    """The address of a page of ours: `/resource/ha-vip`."""
    path = "".join(f"/{quote(part, safe=':')}" for part in parts)
    return f"{path}?{urlencode(query)}" if query else path


def table(heads: Sequence[str], rows: Iterable[Sequence[Content]]) -> Html:
    """A table whose cells know their column's name: on a phone they stand below each other, each with its name."""
    top = element("thead", element("tr", *(element("th", head, scope="col") for head in heads)))
    body = [
        element(
            "tr",
            element("th", row[0], scope="row"),
            *(element("td", cell, data_name=head) for head, cell in zip(heads[1:], row[1:], strict=True)),
        )
        for row in rows
    ]
    return element("table", top, element("tbody", *body))


def to_preview(action: Action, label: str = "", described: str = "") -> Html:
    """The way to an action: first its preview. `described` is what a short label means, for those who hear it."""
    fields = {name: value for name, value in action.fields.items() if value}
    return element("a", label or f"{action.label} …", href=address("preview", **fields), class_="button", aria_label=described)


def confirm(action: Action, visitor: Visitor) -> Html:
    """The button that carries an action out."""
    hidden = [element("input", type="hidden", name=name, value=value) for name, value in action.fields.items() if value]
    return form(visitor, "/do", *hidden, element("button", action.label))


def form(visitor: Visitor, path: str, *content: Content, class_: str = "") -> Html:
    """A form to post, with the token that shows it is from our own page."""
    token = element("input", type="hidden", name="token", value=visitor.token)
    return element("form", token, *content, method="post", action=path, class_=class_)


def button_link(label: str, href: str) -> Html:
    return element("a", label, href=href, class_="button")


def ways(*buttons: Content) -> Html:
    return element("div", *buttons, class_="ways")


def aside(*content: Content) -> Html:
    return element("p", *content, class_="aside")


def event_list(events: Iterable[tuple[str, str]]) -> Html:
    """Of (when, sentence)."""
    lines = (element("li", element("span", when, class_="aside"), " ", element("span", text)) for when, text in events)
    return element("ul", *lines, class_="events")


@dataclass(frozen=True, slots=True)
class Action:
    """One action on a resource, a node, both, or the cluster."""

    name: str
    resource: str = ""
    node: str = ""

    @property
    def words(self) -> tuple[str, ...]:
        """The words of the command after `crm`."""
        return self._filled(ACTIONS[self.name][0])

    @property
    def command(self) -> str:
        return f"crm {' '.join(self.words)}"

    @property
    def label(self) -> str:
        return " ".join(self._filled(ACTIONS[self.name][1]))

    @property
    def fields(self) -> dict[str, str]:
        """The fields of its form, as `action_of` reads them."""
        return {"action": self.name, "resource": self.resource, "node": self.node}

    def _filled(self, text: str) -> tuple[str, ...]:
        names = {"RSC": self.resource, "NODE": self.node}
        return tuple(names.get(word, word) for word in text.split())


def action_of(fields: Mapping[str, str]) -> Action:
    """The action that a form names. Raises Refused for another, and for names that no resource or node can have."""
    name = fields.get("action", "")
    if name not in ACTIONS:
        raise Refused(error("web.action", f"the page has no action {name!r}", "", "go back, and choose one of its buttons"))
    needed = ACTIONS[name][0].split()
    resource, node = (fields.get(field, "") if word in needed else "" for field, word in (("resource", "RSC"), ("node", "NODE")))
    for word, given in (("RSC", resource), ("NODE", node)):
        if word in needed and not _NAME.match(given):
            what = f"{given!r} is not a valid resource or node name"
            raise Refused(error("web.name", what, "", "go back and choose one on the page"))
    return Action(name, resource, node)


def action_of_command(command: str) -> Action | None:
    """The action that does what a command line of `crm` does; None where the page has none."""
    words = command.split()[1:]
    for name, (pattern, _) in ACTIONS.items():
        parts = pattern.split()
        if len(parts) == len(words) and all(part in ("RSC", "NODE", word) for part, word in zip(parts, words, strict=True)):
            names = dict(zip(parts, words, strict=True))
            return Action(name, names.get("RSC", ""), names.get("NODE", ""))
    return None


class Html(str):
    """Text that is HTML already. Only this file makes it out of other text."""

    __slots__ = ()


Content = str | Html | None
Attribute = str | bool | None


def element(tag: str, *content: Content, **attributes: Attribute) -> Html:
    """One element. `class_` and `for_` lose their underline, others become dashes: `aria_label="..."`. An attribute that is True
    has no value; one that is False, None or "" is left out, except `value`."""
    names = "".join(_attribute(name.rstrip("_").replace("_", "-"), value) for name, value in attributes.items())
    if tag in _VOID:
        assert not content
        return Html(f"<{tag}{names}>")
    return Html(f"<{tag}{names}>{joined(content)}</{tag}>")


def joined(parts: Iterable[Content]) -> Html:
    return Html("".join(part if isinstance(part, Html) else escape(part) for part in parts if part is not None))


def _attribute(name: str, value: Attribute) -> str:
    if value is True:
        return f" {name}"
    if value is None or value is False or (value == "" and name != "value"):
        return ""
    return f' {name}="{escape(str(value), quote=True)}"'
