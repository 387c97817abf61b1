"""Reads from the CIB what a node does with its copy of a replicated resource, and what the agent says about that copy."""

from __future__ import annotations

from collections.abc import Iterable
from enum import Enum, auto

from lxml.etree import _Element as Element

from standfast.base.cib_values import parse_score
from standfast.base.database_records import DATA_STATUS_SUFFIX
from standfast.base.heard_replicas import HEARD_REPLICAS_ATTRIBUTE_SUFFIX, is_unheard
from standfast.base.node_attributes import REPLICA_IN_SYNC_ATTRIBUTE_SUFFIX
from standfast.base.operations import OpStatus, Rc
from standfast.cib.element_lookup import children_with_id, nvpair_value
from standfast.controller import cib_queries
from standfast.scheduler.old_data import ResourceWithData

_PROMOTED_EXIT_CODES = {str(int(Rc.RUNNING_PROMOTED)), str(int(Rc.DEGRADED_PROMOTED))}
_RUNNING_EXIT_CODES = {str(int(Rc.OK)), str(int(Rc.DEGRADED))}
_DONE, _PENDING = str(int(OpStatus.DONE)), str(int(OpStatus.PENDING))


class Instance(Enum):
    """The state of a clone's instance on one node, by its history."""

    UNPROBED = auto()
    DOWN = auto()  # The instance is stopped, has failed, or is starting or stopping.
    UNPROMOTED = auto()
    PROMOTED = auto()


def instance_on(root: Element, node: int | str, resource: ResourceWithData) -> Instance:
    """Return the state of the instance on a node. A cloned group runs only if all its members do."""
    members = {_instance_by_history(cib_queries.history_entries(root, str(node), name)) for name in resource.primitives}
    order = Instance.PROMOTED, Instance.DOWN, Instance.UNPROBED, Instance.UNPROMOTED
    return next(state for state in order if state in members)


def _instance_by_history(history: Iterable[Element]) -> Instance:
    entries = [entry for entry in history if entry.get("operation") != "notify"]
    # A pending operation replaces the last result, so an older one would count again, such as the probe that found a primary.
    if any(entry.get("operation") in ("start", "stop") and entry.get("op-status") == _PENDING for entry in entries):
        return Instance.DOWN
    last = max((entry for entry in entries if entry.get("call-id", "").isdigit()), key=_order_of_results, default=None)
    if last is None:
        return Instance.UNPROBED
    operation, exit_code = last.get("operation"), last.get("rc-code")
    if operation == "stop" or last.get("op-status") != _DONE or exit_code not in _PROMOTED_EXIT_CODES | _RUNNING_EXIT_CODES:
        return Instance.DOWN
    return Instance.PROMOTED if operation == "promote" or exit_code in _PROMOTED_EXIT_CODES else Instance.UNPROMOTED


def _order_of_results(entry: Element) -> tuple[int, int]:
    """Return the sort key of a result. The results of one recurring operation share their call id."""
    changed = entry.get("last-rc-change", "")
    return int(entry.get("call-id", "")), int(changed) if changed.isdigit() else 0


def is_unheard_by_primary(root: Element, node: int, members: Iterable[int], resource: ResourceWithData) -> bool:
    """Return True if a primary among `members` says that it serves without the replica on the node.

    Unlike the replica's own word, that cannot be the effect of a primary that has just died.
    """
    attribute = resource.id + HEARD_REPLICAS_ATTRIBUTE_SUFFIX
    name = next((each.get("uname", "") for each in children_with_id([root], "configuration/nodes/node", str(node))), "")
    return any(
        is_unheard(name, cib_queries.transient_attributes(root, str(member)).get(attribute))
        and instance_on(root, member, resource) is Instance.PROMOTED
        for member in members
    )


def does_replica_follow(root: Element, node: int, resource: ResourceWithData) -> bool:
    """Return False if the agent says that the replica on the node lacks data. An agent that says nothing is not doubted.

    The data status comes first, because `pgsql` gives a negative score even to a replica that streams, if there are several.
    """
    configured = children_with_id([root], "configuration/nodes/node", str(node))
    statuses = (nvpair_value(each, resource.id + DATA_STATUS_SUFFIX) for each in configured)
    if status := next(statuses, None):
        return status.startswith("STREAMING")
    attributes = cib_queries.transient_attributes(root, str(node))
    if attributes.get(resource.id + REPLICA_IN_SYNC_ATTRIBUTE_SUFFIX) == "0":
        return False
    scores = [parse_score(attributes.get(f"master-{name}", "0")) or 0 for name in resource.primitives]
    return scores[0] >= resource.following_score and min(scores) >= 0
