"""Recognizes the constraints by which Standfast's own scripts tie a failover IP to the health of a service.

    colocation ADDRESS-with-SERVICE 100000: ADDRESS SERVICE-everywhere
    location ADDRESS-where-NAME-check ADDRESS rule 100000: NAME-check eq 1      (or `ne 0`, or strictly `-inf: NAME-check eq 0`)

Scores alone cannot keep two promises of these scripts: that a move yields to health (scheduler/placement/yielding_moves.py), and
that a check works with a service that runs once (agents/check/asked_checks.py). Both apply only to constraints with exactly these
names and scores, which every release has written. Any other constraint keeps Pacemaker's meaning.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING, NamedTuple

from standfast.base.agent_names import ADDRESS_AGENTS, HEALTH_CHECK_AGENT
from standfast.base.cib_values import INFINITY, parse_score
from standfast.base.primitive_settings import agent_of, meta_attributes_of, parameters_of

if TYPE_CHECKING:
    from lxml.etree import _Element as Element

HEALTHY_HOST_SCORE = 100_000
"""The score that a failover IP has on each host where its service runs, or where its health check passes.

The score outweighs stickiness, so the IP moves to such a host. It is finite, so the IP stays up if there is no such host.
"""

_CLONE_SUFFIX = "-everywhere"
_CHECK_RULES = ((HEALTHY_HOST_SCORE, "eq", "1"), (HEALTHY_HOST_SCORE, "ne", "0"), (-INFINITY, "eq", "0"))


def is_tie_to_clone(colocation_id: str, score: int, clone_id: str) -> bool:
    """Return True for the colocation that a script makes for `runs=everywhere`."""
    service = clone_id.removesuffix(_CLONE_SUFFIX)
    return score == HEALTHY_HOST_SCORE and service != clone_id and colocation_id.endswith(f"-with-{service}")


def check_followed_by(location: Element) -> str:
    """Return the id of the health check for which a script has made this location constraint, or "" for any other."""
    expressions = location.findall("rule/*")
    if len(expressions) != 1:
        return ""
    (expression,) = expressions
    check, rule = expression.get("attribute", ""), location.findall("rule")[0]
    shape = parse_score(rule.get("score")), expression.get("operation"), expression.get("value")
    is_named = check.endswith("-check") and location.get("id", "").endswith(f"-where-{check}")
    return check if is_named and shape in _CHECK_RULES else ""


class CheckedService(NamedTuple):
    """The service behind the address that follows a check, as one node sees it.

    - `resources` run once, and move with the address. `wanted` are those of them that the operator has not stopped.
    - `is_drawn` is True if a move or a preference could bring them back to a node that they have left.
    - `is_checked_through_address` is True if the check asks the failover IP, and so gets the holder's answer on every node.
    - `is_absent` is True if a script's `nodes=` leaves this node out, whether the service runs once or everywhere.
    """

    resources: tuple[str, ...]
    wanted: tuple[str, ...]
    is_drawn: bool
    is_checked_through_address: bool
    is_absent: bool


def checked_services(root: Element, node: str) -> dict[str, CheckedService]:
    """Return the service of each check that a script has made, by the check's id, unless every node can be asked about it."""
    locations = root.findall("configuration/constraints/rsc_location")
    rules = {location: name for location in locations if (name := check_followed_by(location))}
    if not rules:
        return {}
    ties = _Ties(root)
    absent = {each.get("rsc") for each in locations if _leaves_out(each, node)}
    found = {}
    for location, check_id in rules.items():
        check, follower = ties.resources.get(check_id), ties.resources.get(location.get("rsc", ""))
        if check is None or follower is None:
            continue
        tied = ties.moving_with(follower)
        ids = {each.get("id", "") for each in tied}
        addresses = [parameters_of(each) for each in tied if agent_of(each)[2] in ADDRESS_AGENTS]
        services = [each for each in tied if each.tag == "primitive" and agent_of(each)[2] not in ADDRESS_AGENTS]
        target = parameters_of(check).get("check", "")
        service = CheckedService(
            resources=tuple(each.get("id", "") for each in services if _may_ask_a_service(check, addresses)),
            wanted=tuple(each.get("id", "") for each in services if not _is_stopped(each)),
            is_drawn=any(each.get("rsc") in ids and each not in rules and _may_attract(each) for each in locations),
            is_checked_through_address=any(each["ip"] in target for each in addresses if "ip" in each),
            is_absent=not absent.isdisjoint(ids.union(*map(ties.followed_by, ids))),
        )
        if service.resources or service.is_absent:
            found[check_id] = service
    return found


def _leaves_out(location: Element, node: str) -> bool:
    """Return True if a script has made this constraint for its parameter `nodes`, and that does not list `node`."""
    listed = location.xpath("rule/expression[@attribute='#uname' and @operation='ne']/@value")
    return location.get("id", "").endswith("-on-its-nodes") and bool(listed) and node.lower() not in map(str.lower, listed)


def _may_ask_a_service(check: Element, addresses: list[dict[str, str]]) -> bool:
    """Return False for a check that finds an elected leader, or that watches the route of an address on `lo`."""
    parameters = parameters_of(check)
    is_plain = agent_of(check) == HEALTH_CHECK_AGENT and not parameters.get("elsewhere") and not parameters.get("name")
    return is_plain and all(each.get("nic") != "lo" for each in addresses)


def _is_stopped(primitive: Element) -> bool:
    return meta_attributes_of(primitive).get("target-role", "").lower() == "stopped"


def _may_attract(location: Element) -> bool:
    """Return False for a constraint that only bans. A finite negative score elsewhere attracts like a positive one here."""
    scored = location.findall("rule") or [location]
    return any(parse_score(each.get("score")) != -INFINITY for each in scored)


class _Ties:
    """The resources of a configuration, and the groups and colocations that keep them on one node."""

    def __init__(self, root: Element) -> None:
        sections = root.iterfind("configuration/resources")
        self.resources = {each.get("id", ""): each for section in sections for each in section.iter("primitive", "group")}
        self._neighbours: dict[str, list[str]] = {}
        self._followed: dict[str, list[str]] = {}
        for tie in root.iterfind("configuration/constraints/rsc_colocation[@rsc][@with-rsc]"):
            one, other, score = tie.get("rsc", ""), tie.get("with-rsc", ""), parse_score(tie.get("score")) or 0
            if score >= HEALTHY_HOST_SCORE:
                self._followed.setdefault(one, []).append(other)
            if score == INFINITY:
                self._neighbours.setdefault(one, []).append(other)
                self._neighbours.setdefault(other, []).append(one)

    def followed_by(self, resource_id: str) -> list[str]:
        """Return the ids of the resources, such as clones, that the resource is colocated with."""
        return self._followed.get(resource_id, [])

    def moving_with(self, resource: Element) -> list[Element]:
        """Return the primitives and groups that move with `resource`, including itself. No part of a clone moves."""
        found: dict[Element, None] = {}
        pending = [resource]
        while pending:
            part = pending.pop()
            if part not in found and next(part.iterancestors("clone", "master", "bundle"), None) is None:
                found[part] = None
                pending += self._tied_to(part)
        return list(found)

    def _tied_to(self, part: Element) -> Iterator[Element]:
        yield from part.iterancestors("group")
        yield from part.iterchildren("primitive")
        yield from (self.resources[name] for name in self._neighbours.get(part.get("id", ""), ()) if name in self.resources)
