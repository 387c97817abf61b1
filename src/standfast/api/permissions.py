"""The permission check for every verb. Deny by default; a verb that is not in the table is refused to all.

The caller's identity comes from the kernel (SO_PEERCRED), never from the request. The right to change the CIB equals root on all
nodes, because the CIB names programs that run as root (Pacemaker Explained, ACLs): so only root and the cluster
administrators have it (group haclient, as in Pacemaker).

Who only watches the cluster (the exporter) has a socket of his own, and may ask there what no secret and no parameter is part of.
"""

from __future__ import annotations

from collections.abc import Mapping
from enum import Enum

from standfast.base.report import Report, error


class Right(Enum):
    """READ shows the state, CHANGE can change what runs as root."""

    READ = "read"
    CHANGE = "change"


VERBS: dict[str, Right] = {
    "cib.apply": Right.CHANGE,
    "cib.query": Right.READ,
    "events": Right.READ,
    "fence": Right.CHANGE,
    "fence.confirm": Right.CHANGE,
    "fence.devices": Right.READ,
    "fence.history": Right.CHANGE,
    "history": Right.READ,
    "history.add": Right.CHANGE,
    "network.look": Right.READ,
    "node.figures": Right.READ,
    "node.forget": Right.CHANGE,
    "node.local": Right.READ,
    "node.shutdown": Right.CHANGE,
    "plan": Right.READ,
    "releases": Right.READ,
    "resource.cleanup": Right.CHANGE,
    "status": Right.READ,
    "tool.call": Right.CHANGE,
    "wait": Right.READ,
}


WATCH_GROUP = "standfast-watch"
"""Its members may connect to the sockets named *-watch.sock."""

WATCHED = frozenset(("engine.status", "history", "node.figures", "node.local", "releases", "status"))


def may_watch(request: Mapping[str, object]) -> bool:
    """Whether a request may be made by who only watches. Of the configuration he sees the constraints alone."""
    is_of_constraints = request.get("scope") == "constraints" and not request.get("xpath")
    return request.get("verb") in WATCHED or (request.get("verb") == "cib.query" and is_of_constraints)


def refusal(verb: str, uid: int, gid: int, admin_gid: int | None) -> Report | None:
    """None when the caller is permitted; else a report with the reason. `admin_gid` is the group haclient's, if there is one.

    The socket's mode admits only root and that group already; this is a second check.
    """
    right = VERBS.get(verb)
    if right is None:
        return error("api.unknown-verb", f"unknown verb {verb!r}", "", "this tool and the manager are from different releases")
    if right is Right.READ or uid == 0 or gid == admin_gid:
        return None
    remedy = "run it as root, or as a member of haclient"
    return error("api.not-permitted", f"user {uid} may not use {verb}", "it changes the cluster", remedy)
