"""Builds the location constraints for `move`, `ban` and `clear` in `crm resource` and `crm_resource`, like Pacemaker 2.1.5.

    web runs on n1        must run        must not   constraints
    move web n2           on n2                      cli-prefer-web
    move web n2, forced   on n2           on n1      cli-prefer-web, cli-ban-web-on-n1
    move web                              on n1      cli-ban-web-on-n1
    ban web n3                            on n3      cli-ban-web-on-n3

    <rsc_location id="cli-prefer-web" rsc="web" role="Started" node="n2" score="INFINITY"/>
    <rsc_location id="cli-ban-web-on-n1" rsc="web" role="Started" node="n1" score="-INFINITY"/>

With a lifetime (an ISO 8601 duration, or in the shell also a date), a rule replaces node and score. The constraints stay until
they are cleared. That surprises users, so callers must mention it. Callers also decide which requests to refuse. No I/O.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping, Sequence
from typing import NamedTuple

from lxml import etree
from lxml.etree import _Element as Element

from standfast.base.exit_codes import EXIT_USAGE
from standfast.base.iso8601_dates import Duration, format_time, parse_date, parse_duration
from standfast.base.report import Refused, error

PREFER, BAN = "cli-prefer-", "cli-ban-"
_DATE_PATTERN = re.compile(r"\d{4}-\d{2}-\d{2}(?:[ T]\d{2}:\d{2}(?::\d{2})?(?:Z|[+-]\d{2}:?\d{2})?)?\Z", re.ASCII)


class MoveOrBanConstraint(NamedTuple):
    """A constraint left by a move or a ban. `end` is its expiry date, or "" if it never expires."""

    id: str
    resource: str
    node: str
    end: str

    @property
    def is_move(self) -> bool:
        """Return True for the constraint of a move, and False for that of a ban."""
        return self.id.startswith(PREFER)

    def is_for_resource(self, resource: str) -> bool:
        """Return True if the constraint was created for `resource`."""
        return self.id == f"{PREFER}{resource}" or (
            self.resource == resource and self.id.startswith(ban_constraint_id(resource, ""))
        )


class MoveOrBanRequest(NamedTuple):
    """A request to move a resource to the node `to`, to ban it from the node `off`, or both. An unused field is empty."""

    resource: str
    to: str = ""
    off: str = ""
    until: str = ""
    """The expiry date, or "" if the request never expires."""
    role: str = "Started"

    def constraints(self) -> list[Element]:
        """Return the location constraints that implement this request."""
        made = []
        if self.to:
            name = self.resource
            rule_ids = (f"{PREFER}rule-{name}", f"{PREFER}expr-{name}", f"{PREFER}lifetime-end-{name}")
            made.append(self._build_location_constraint(f"{PREFER}{name}", self.to, "INFINITY", rule_ids))
        if self.off:
            ident = ban_constraint_id(self.resource, self.off)
            made.append(
                self._build_location_constraint(
                    ident, self.off, "-INFINITY", (f"{ident}-rule", f"{ident}-expr", f"{ident}-lifetime")
                )
            )
        return made

    def superseded_constraint_ids(self, existing: Sequence[MoveOrBanConstraint]) -> list[str]:
        """Return the ids of the existing constraints that this request supersedes, such as a previous move."""
        mine = [item for item in existing if item.is_for_resource(self.resource)]
        ended = [item for item in mine if self.to and (item.is_move or item.node == self.to)]
        return [item.id for item in mine if item in ended or item.id == ban_constraint_id(self.resource, self.off)]

    def _build_location_constraint(self, ident: str, node: str, score: str, rule_ids: tuple[str, str, str]) -> Element:
        element = etree.Element("rsc_location", {"id": ident, "rsc": self.resource, "role": self.role})
        if not self.until:
            element.set("node", node)
            element.set("score", score)
            return element

        rule = etree.SubElement(element, "rule", {"id": rule_ids[0], "score": score, "boolean-op": "and"})
        names = {"id": rule_ids[1], "attribute": "#uname", "operation": "eq", "value": node, "type": "string"}
        etree.SubElement(rule, "expression", names)
        etree.SubElement(rule, "date_expression", {"id": rule_ids[2], "operation": "lt", "end": self.until})
        return element


def build_move_request(
    resource: str, node: str, current_nodes: Sequence[str], *, is_forced: bool, until: str = "", role: str = "Started"
) -> MoveOrBanRequest:
    """Return the request to move a resource to `node`, or to any other node if `node` is "".

    `current_nodes` lists the nodes on which the resource runs now.
    A forced move also bans the resource from its current node. That ban overrides any constraint that pins the resource there.
    """
    only = current_nodes[0] if len(current_nodes) == 1 else ""
    is_banned = only != node and (is_forced or not node)
    return MoveOrBanRequest(resource, node, only if is_banned else "", until, role)


def nodes_to_move_away_from(is_promoted_by_node: Mapping[str, bool], role: str = "Started") -> list[str]:
    """Return the nodes that a move takes the resource away from.

    `is_promoted_by_node` has an entry for each node on which the resource runs. Normally all those nodes are returned. If an
    instance is promoted, or `role` is Promoted, only the nodes with a promoted instance are returned.
    """
    promoted = [node for node, is_promoted in is_promoted_by_node.items() if is_promoted]
    return promoted if promoted or role == "Promoted" else list(is_promoted_by_node)


def constraint_ids_to_clear(
    existing: Iterable[MoveOrBanConstraint], resource: str = "", node: str = "", *, is_forced: bool = False
) -> list[str]:
    """Return the ids of the move and ban constraints that `clear` removes for this resource and node.

    With `is_forced`, the constraint of a move is included even if it names another node.
    """
    return [
        item.id
        for item in existing
        if (not resource or item.is_for_resource(resource)) and (node in {"", item.node} or (is_forced and item.is_move))
    ]


def move_and_ban_constraints(constraints: Element | None) -> list[MoveOrBanConstraint]:
    """Return the constraints in this CIB section that were created by moves and bans."""
    found = constraints.iterchildren("rsc_location") if constraints is not None else ()
    return [_parse_cli_constraint(element) for element in found if (element.get("id") or "").startswith((PREFER, BAN))]


def ban_constraint_id(resource: str, node: str) -> str:
    """Return the id of the constraint that bans a resource from a node."""
    return f"{BAN}{resource}-on-{node}"


def _parse_cli_constraint(constraint: Element) -> MoveOrBanConstraint:
    expression = constraint.find("rule/expression[@attribute='#uname']")
    date = constraint.find("rule/date_expression")
    node = constraint.get("node") or ("" if expression is None else expression.get("value"))
    end = "" if date is None else date.get("end", "")
    return MoveOrBanConstraint(constraint.get("id", ""), constraint.get("rsc", ""), node or "", end)


def is_lifetime(text: str) -> bool:
    """Return True if `text` is an ISO 8601 duration or a date."""
    return _parse_strict_duration(text) is not None or _DATE_PATTERN.match(text) is not None


def end_of_lifetime(text: str, now_s: int, *, may_be_date: bool = False) -> str:
    """Return the lifetime's expiry date, such as `2026-11-22 14:52:19Z`. Raise Refused (exit code 64) if it is invalid."""
    length = _parse_strict_duration(text)
    end_s = length.after(now_s) if length is not None else parse_date(text) if may_be_date and _DATE_PATTERN.match(text) else None
    if end_s is None or (length is not None and end_s <= now_s):
        remedy = "for example PT30M, PT12H or P7D" + (", or 2030-01-01" if may_be_date else "")
        raise Refused(error("move.lifetime", f"{text!r} is not a lifetime", "", remedy), exit_code=EXIT_USAGE)
    return format_time(end_s)


def _parse_strict_duration(text: str) -> Duration | None:
    """Parse an ISO 8601 duration strictly. Return None if it is invalid, zero or followed by other text."""
    found = parse_duration(text.upper()) if re.fullmatch(r"P[\dYMWDTHS]+", text, re.ASCII | re.IGNORECASE) else None
    return found if found != Duration() else None
