"""Encodes cluster events for the clients of the verb `events`. The format is public, and api_protocol.py lists its fields."""

from __future__ import annotations

from typing import assert_never

from msgspec.structs import asdict

from standfast.base import cluster_events as events
from standfast.base.report import LogReport


def event_to_json(event: events.ClusterEvent) -> dict[str, object]:
    match event:
        case events.ViewChanged():
            return {"kind": "view", **asdict(event)}
        case events.TransitionChanged():
            return {"kind": "transition", **asdict(event)}
        case events.OperationStarted():
            return {**_operation_fields(event), "state": "started"}
        case events.OperationFinished():
            result = {"rc": event.rc, "reason": event.reason.text, "expected_rc": event.expected_rc, "status": event.status}
            return {**_operation_fields(event), "state": "done", **result}
        case events.CibChanged():
            return {"kind": "cib", **asdict(event)}
        case events.FencingChanged():
            return {"kind": "fencing", **asdict(event)}
        case events.VerdictChanged():
            return {"kind": "proof", **asdict(event)}
        case LogReport(report):
            return {"kind": "report", "code": report.code, "severity": report.severity.value, "text": report.as_one_line()}
        case _:
            assert_never(event)


def _operation_fields(event: events.OperationEvent) -> dict[str, object]:
    where = {"node": event.node, "through": event.through} if event.through else {"node": event.node}
    return {"kind": "action", **where, "resource": event.resource, "operation": event.operation, "interval_ms": event.interval_ms}
