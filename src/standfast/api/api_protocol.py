"""The protocol of the local API: one JSON object per line over a Unix stream socket.

    request   {"id": n, "verb": ..., ...}
    success   {"id": n, "ok": true, ...}
    failure   {"id": n, "ok": false, "exit_code": c, "reports": [{code, severity, what, why, remedy, where}]}

Several requests may be open on one connection. A streaming verb replies with several lines of the same id, and the last one
has `"end": true`. A line has at most JSON_LINE_BYTES_MAX bytes.

This module uses only the standard library, so that short-lived tools start quickly.

docs/development/local-api.md describes each verb with an example. api/request_fields.py declares the fields of each request.
"""

from __future__ import annotations

JSON_LINE_BYTES_MAX = 32 * 1024 * 1024

FIELDS_BY_EVENT_KIND = {
    "hello": (),  # "hello" is the first event after a client subscribes; no later event is missed.
    "view": ("members", "joined", "left", "quorate", "reason"),
    "transition": ("number", "state", "actions", "reason"),  # `state` is running, complete or aborted. `actions` is a count.
    # If `node` is a Pacemaker Remote node, `through` is the cluster member that is connected to it.
    # `state` is "started" or "done", and only "done" events have the fields after it.
    "action": ("node", "through", "resource", "operation", "interval_ms", "state", "rc", "reason", "expected_rc", "status"),
    "cib": ("version",),
    "fencing": ("node", "operation", "state", "client", "delegate", "reason"),  # `state` is pending, success or failed.
    # This event reports a new prediction of what the next failure of a host or link would do to the services.
    # `harms` is the number of failures that would do harm, and `is_news` is true if that set of failures has changed.
    "proof": ("text", "harms", "is_news"),
    "report": ("code", "severity", "text"),  # A log line that an administrator should read.
}
"""The fields that each kind of event may have."""
