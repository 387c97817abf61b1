"""Converts the replies to `status` and `plan` to and from JSON values. Dataclasses become objects, and tuples become lists."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import asdict, fields, is_dataclass
from functools import cache
from typing import TYPE_CHECKING, Any, TypeVar

from standfast.base.byte_reader import Malformed
from standfast.base.cluster_status import Ban, FailCount, NodeStatus, ObservedClusterState, OperationStatus, ResourceStatus

if TYPE_CHECKING:
    from standfast.base.status_reply import Situation
    from standfast.scheduler.plan_result import Plan


T = TypeVar("T")


def cluster_state_to_json(state: ObservedClusterState) -> Situation:
    plain: Situation = _to_json_value(state)
    return plain


def _to_json_value(value: Any) -> Any:
    if is_dataclass(value):
        return {item.name: _to_json_value(getattr(value, item.name)) for item in fields(value)}
    if isinstance(value, tuple):
        return [_to_json_value(item) for item in value]
    return value


def cluster_state_from_json(data: Mapping[str, Any]) -> ObservedClusterState:
    """Rebuild an ObservedClusterState from its JSON form. Raise Malformed if a value has the wrong type. Missing optional
    fields take their defaults. Unknown fields are ignored, because the daemon may be newer than the tool.
    """
    try:
        return ObservedClusterState(
            nodes=tuple(_node_from_json(node) for node in data["nodes"]),
            resources=tuple(_resource_from_json(resource) for resource in data["resources"]),
            failures=tuple(_build_dataclass(OperationStatus, operation) for operation in data["failures"]),
            operations=tuple(_build_dataclass(OperationStatus, operation) for operation in data["operations"]),
            fail_counts=tuple(_build_dataclass(FailCount, count) for count in data["fail_counts"]),
            options=_pairs_from_json(data["options"]),
            instances=int(data["instances"]),
            disabled=int(data["disabled"]),
            blocked=int(data["blocked"]),
            bans=tuple(_build_dataclass(Ban, ban) for ban in data.get("bans", ())),
            tags=tuple((str(name), tuple(map(str, ids))) for name, ids in data.get("tags", ())),
            tickets=tuple((str(name), _pairs_from_json(state)) for name, state in data.get("tickets", ())),
        )
    except (KeyError, TypeError, ValueError, AttributeError) as bad:
        raise Malformed("situation", f"{type(bad).__name__}: {bad}") from bad


def _node_from_json(data: Mapping[str, Any]) -> NodeStatus:
    pairs = {name: _pairs_from_json(data.get(name, ())) for name in ("attributes", "expected")}
    return _build_dataclass(NodeStatus, data, **pairs)


def _resource_from_json(data: Mapping[str, Any]) -> ResourceStatus:
    children = tuple(_resource_from_json(child) for child in data.get("children", ()))
    nodes = tuple(str(node) for node in data.get("nodes", ()))
    candidates = data.get("candidates")
    ready = {"candidates": None if candidates is None else tuple(str(node) for node in candidates)}
    return _build_dataclass(
        ResourceStatus, data, children=children, nodes=nodes, meta=_pairs_from_json(data.get("meta", ())), **ready
    )


def _build_dataclass(kind: type[T], data: Mapping[str, Any], **ready: Any) -> T:
    """Build the dataclass `kind` from `data`, ignoring unknown keys. `ready` holds fields that are already converted."""
    known = _field_names(kind)  # type: ignore[arg-type]  # every class has a hash
    return kind(**{**{name: value for name, value in data.items() if name in known}, **ready})


@cache
def _field_names(kind: type) -> frozenset[str]:
    """Return the field names of the dataclass `kind`. The result is cached, because a large cluster has thousands of records."""
    return frozenset(item.name for item in fields(kind))


def _pairs_from_json(data: Any) -> tuple[tuple[str, str], ...]:
    return tuple((str(name), str(value)) for name, value in data)


def plan_to_json(plan: Plan) -> dict[str, Any]:
    """Convert a scheduler plan to the reply of the `plan` API call. The reply counts the actions but does not list them."""
    return {
        "summary": [asdict(change) for change in plan.changes],
        "scores": [asdict(score) for score in plan.scores],
        "reasons": [asdict(reason) for reason in plan.reasons],
        "notices": [report._asdict() for report in plan.notices],
        "actions": len(plan.graph.actions),
    }
