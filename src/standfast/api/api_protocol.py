"""The protocol of the local API: one JSON object per line over a Unix stream socket.

    request   {"id": n, "verb": ..., ...}
    success   {"id": n, "ok": true, ...}
    failure   {"id": n, "ok": false, "exit_code": c, "reports": [{code, severity, what, why, remedy, where}]}

Several requests may be open on one connection. A streaming verb replies with several lines of the same id, and the last one
has `"end": true`. A line has at most JSON_LINE_BYTES_MAX bytes.

This module uses only the standard library, so that short-lived tools start quickly.

docs/local-api.md describes each verb with an example. api/request_fields.py declares the fields of each request.
"""

from __future__ import annotations

JSON_LINE_BYTES_MAX = 32 * 1024 * 1024

FIELDS_BY_EVENT_KIND = {
    "hello": (),  # "hello" is the first event after a client subscribes; no later event is missed.
    "view": ("members", "joined", "left", "quorate", "reason"),
    "transition": ("number", "state", "actions", "reason"),  # `state` is running, complete or aborted. `actions` is a count.
    # If `node` is a Pacemaker Remote node, `through` is the cluster member that is connected to it.
    # `state` is "started" or "done", and only "done" events have `rc` and `reason`.
    "action": ("node", "through", "resource", "operation", "interval_ms", "state", "rc", "reason"),
    "cib": ("version",),
    "fencing": ("node", "operation", "state", "client", "delegate", "reason"),  # `state` is pending, success or failed.
    # This event reports a new prediction of what the next failure of a host or link would do to the services.
    # `harms` is the number of failures that would do harm, and `is_news` is true if that set of failures has changed.
    "proof": ("text", "harms", "is_news"),
    "report": ("code", "severity", "text"),  # A log line that an administrator should read.
}
"""The fields that each kind of event may have."""

# The fields of the reply to `status`. The `situation` field is the cluster status (base/cluster_status.py) as JSON.
STATUS_FIELDS = (
    "stack",  # Always "corosync", because existing tools expect that value.
    "dc",  # The coordinator's node name, or "" if there is no coordinator.
    "dc_id",  # The coordinator's node id as a string.
    "dc_version",
    "quorate",
    "quorum_reason",
    "now_s",
    "clocks_ahead_s",  # For each member, how many seconds its wall clock is ahead of the replying node's.
    "last_change",  # The CIB's cib-last-written attribute, such as "Sun Aug 23 10:00:00 2026".
    "last_change_user",
    "last_change_client",
    "last_change_node",
    "version",
    "local_node",
    "local_state",  # The replying node's state: starting, joining, active, stopping or disconnected.
    "situation",
    # Fencing history records, with id, target, action, client, origin, phase, delegate, began_s, completed_s and reason.
    "fencing",
    "without_journal",  # Maps each node that cannot write to its disk to the reason, which is known only for the replying node.
    "without_engine",  # True if the replying node has stopped waiting for its engine, and acts as a lone node without quorum.
    "without_manager",  # The names of the members whose manager is hung or not running.
    "held",  # The actions that the coordinator holds back, each with the fields of HeldAction (base/holds.py).
    # This field lists the configuration changes that were discarded when network partitions merged again.
    # Each item has an id, a text and a remedy.
    "conflicts",
    # The field "proof" predicts what the next failure of a host or link would do to the services.
    # The value is null until it is first computed, and for users restricted by ACLs.
    # Its public fields are text, at_s, is_current, has_failed (optional), harms, costs_ms (by host) and left_out.
    # Each item of harms is [kind, subject, effect, resource count].
    "proof",
)
