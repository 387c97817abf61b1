"""Node attributes that Standfast sets itself: health check results, a full disk, and the failback delay of a rejoined node.

A resource depends on a health check (ocf:standfast:check) if it has a location rule on the check's attribute, or if it is
colocated with a resource that has one.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from enum import StrEnum
from typing import TYPE_CHECKING, Any

from standfast.base import exit_reasons
from standfast.base.agent_names import HEALTH_CHECK_AGENT
from standfast.base.exit_reasons import ReasonCode
from standfast.base.primitive_settings import agent_of, parameters_of

if TYPE_CHECKING:
    from lxml.etree import _Element as Element


_FAILURE_ATTRIBUTE_PATTERN = re.compile(r"(?:fail-count|last-failure)-([^#]+?)(?::\d+)?(?:#.*)?")
_MENTIONS_RESOURCE_XPATH = "@rsc=$id or @with-rsc=$id or .//resource_ref/@id=$id"


FailingCheck = tuple[str, str, str]
"""The node attribute of a health check, a node on which the check is failing, and an explanation."""


def failing_checks(root: Element) -> list[FailingCheck]:
    candidates = _xpath(root, "configuration/resources//primitive[@type=$type or @template]", type=HEALTH_CHECK_AGENT[2])
    bad = "status/node_state[transient_attributes//nvpair[@name=$name and @value='0']]"
    found: list[FailingCheck] = []
    for check in candidates:
        if agent_of(check) == HEALTH_CHECK_AGENT:
            attribute = parameters_of(check).get("name") or check.get("id") or ""
            for state in _xpath(root, bad, name=attribute):
                node = state.get("uname") or ""
                found.append((attribute, node, _describe_check_failure(state, check, node)))
    return found


def failing_checks_by_node(root: Element, resource: str, failing: list[FailingCheck] | None = None) -> dict[str, str]:
    """Return an explanation, by node name, for each node on which a health check that the resource depends on is failing.

    A caller that asks about many resources can pass the result of `failing_checks` as `failing`.
    """
    if failing is None:
        failing = failing_checks(root)
    followed = _attributes_in_location_rules(root, resource) if failing else frozenset()
    found: dict[str, str] = {}
    for attribute, node, explanation in failing:
        if attribute in followed:
            found.setdefault(node, explanation)
    return found


def _attributes_in_location_rules(root: Element, resource: str) -> frozenset[str]:
    """Return the node attributes that the location rules for `resource` test.

    The rules of the resource's parents, and of resources in a mandatory colocation with it, count too.
    """
    attributes: set[str] = set()
    names, seen = [resource], set[str]()
    while names:
        name = names.pop()
        if name in seen:
            continue
        seen.add(name)
        rules = _xpath(root, "configuration/constraints/rsc_location[@rsc=$id]//expression", id=name)
        attributes |= {rule.get("attribute") or "" for rule in rules}
        names += [whole.get("id") or "" for whole in _xpath(root, "configuration/resources//*[*[@id=$id]]", id=name)]
        for tie in _xpath(
            root, f"configuration/constraints/rsc_colocation[@score='INFINITY'][{_MENTIONS_RESOURCE_XPATH}]", id=name
        ):
            names += [tie.get("rsc") or "", tie.get("with-rsc") or "", *(ref.get("id") or "" for ref in tie.iter("resource_ref"))]
    return frozenset(attributes)


def _describe_check_failure(state: Element, check: Element, node: str) -> str:
    name = check.get("id") or ""
    entries = "lrm//lrm_resource[@id=$id or starts-with(@id, $instance)]/lrm_rsc_op"
    for entry in _xpath(state, entries, id=name, instance=f"{name}:"):
        reason = exit_reasons.of_history_entry(entry)
        if ReasonCode.CHECK_FAILED in reason.codes:
            return exit_reasons.describe_check_failure(reason, node)
    return (
        f"the check `{exit_reasons.shorten_health_check_text(parameters_of(check).get('check', ''))}` does not succeed on {node}"
    )


def resource_of_failure_attribute(name: str) -> str:
    """Return the resource whose fail count or last failure the attribute `name` holds, or "" for any other attribute.

    The name is `fail-count-RSC[:INSTANCE][#OPERATION_INTERVAL]`. The instance number is left out.
    """
    found = _FAILURE_ATTRIBUTE_PATTERN.fullmatch(name)
    return found[1] if found else ""


def _xpath(element: Element, path: str, **values: Any) -> Sequence[Element]:
    found: Any = element.xpath(path, **values)
    return tuple(found)


CHECK_STAGE_ATTRIBUTE_PREFIX = "#stage-"
"""With a check's id, the node attribute that holds a `CheckStage`. Older releases ignore it."""


class CheckStage(StrEnum):
    """How a check fares on one node with a service that runs once (agents/check/asked_checks.py)."""

    STARTING = "starting"  # The service runs here, and the check has not passed yet.
    PASSING = "passing"
    FALTERING = "faltering"  # The check fails, but not yet for long enough to move the service. Clients already notice.
    FAILING = "failing"
    LEFT = "left"  # The check kept failing here, and the service has gone.
    INDEPENDENT = "independent"  # The check has passed here without the service.


DISK_FULL_ATTRIBUTE = "#disk-full"
"""The node attribute that tells other nodes that this node's disk is full. Its value is the path of the state directory."""

BOOTED_ALONE_ATTRIBUTE = "#booted-alone"
"""The node attribute that a host of a pair has until it first sees its peer (scheduler/lone_boot.py)."""

ALERT_FAULTS_ATTRIBUTE = "#alert-faults"
"""The node attribute that lists the alert agents that fail on this node (base/alert_faults.py). Older releases ignore it."""

FAILBACK_AFTER_ATTRIBUTE = "#calm-from"
"""The node attribute that delays failback to a rejoined node. Its value is SECOND/EPOCH.

SECOND is the Unix time before which no service moves back to the node. EPOCH is the configuration's epoch when the delay
began. Any change of the epoch ends the delay, because a command such as `crm resource move` must take effect at once. Older
releases ignore this attribute.
"""


def format_failback_attribute(failback_at_s: int, epoch: int) -> str:
    """Return the value of the node attribute that says when resources may move back to the node, as `second/epoch`."""
    return f"{failback_at_s}/{epoch}"


READINESS_ATTRIBUTE = "#readiness"
"""This attribute holds the results of the node's readiness tests (diagnosis/readiness_report.py). Older releases ignore it."""

READINESS_REQUEST_ATTRIBUTE = "#readiness-request"
"""The node attribute that requests readiness tests: a new value on any node makes all nodes run their tests at once."""

DATABASE_REQUEST_ATTRIBUTE, DATABASE_ANSWERS_ATTRIBUTE = "#crm-database-request", "#crm-database-answers"
"""These carry a request of `crm database` to other nodes, and their answers, encrypted. Older releases ignore them."""

FAILED_DRILL_ATTRIBUTE_PREFIX = "drill-failed-"
"""The prefix of the permanent node attribute that records a failed failover drill (a planned test move of a resource).

The attribute is set on the node to which the move failed. Its value is the Unix time, followed by the reason.
"""

REPLICA_IN_SYNC_ATTRIBUTE_SUFFIX = "-follows"
"""The suffix of the node attribute in which MariaDB's agent says whether its replica is up to date (1) or not (0)."""
