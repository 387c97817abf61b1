"""Checks whether a caller may use an API verb. A verb that is not in the table is refused for everyone.

The caller's identity comes from the kernel (SO_PEERCRED), never from the request. Permission to change the CIB is equivalent
to root on all nodes, because the CIB names programs that run as root (Pacemaker Explained, ACLs). Only root and the group
haclient have that permission, as in Pacemaker.

Monitoring clients, such as the exporter, use a separate socket. It serves only replies that contain no
secrets or resource parameters.
"""

from __future__ import annotations

from collections.abc import Mapping
from enum import Enum

from standfast.base.report import Report, error


class VerbPermission(Enum):
    """The permission that a verb needs. READ only shows state. CHANGE can affect which programs run as root."""

    READ = "read"
    CHANGE = "change"


VERBS: dict[str, VerbPermission] = {
    "alert.test": VerbPermission.CHANGE,
    "attribute.update": VerbPermission.CHANGE,
    "cib.apply": VerbPermission.CHANGE,
    "cib.preview": VerbPermission.CHANGE,
    "cib.query": VerbPermission.READ,
    "events": VerbPermission.READ,
    "fence": VerbPermission.CHANGE,
    "fence.confirm": VerbPermission.CHANGE,
    "fence.devices": VerbPermission.READ,
    "fence.history": VerbPermission.CHANGE,
    "history": VerbPermission.READ,
    "history.add": VerbPermission.CHANGE,
    "network.look": VerbPermission.READ,
    "node.figures": VerbPermission.READ,
    "node.forget": VerbPermission.CHANGE,
    "node.local": VerbPermission.READ,
    "node.networks": VerbPermission.READ,
    "node.ping": VerbPermission.READ,
    "node.shutdown": VerbPermission.CHANGE,
    "plan": VerbPermission.READ,
    "releases": VerbPermission.READ,
    "resource.cleanup": VerbPermission.CHANGE,
    "resource.log": VerbPermission.READ,
    "secrets": VerbPermission.READ,
    "status": VerbPermission.READ,
    "tool.call": VerbPermission.CHANGE,
    "wait": VerbPermission.READ,
}


MONITORING_UNIX_GROUP = "standfast-watch"
"""The Unix group whose members may connect to the read-only monitoring sockets (*-watch.sock)."""

MONITORING_VERBS = frozenset(("engine.status", "history", "node.figures", "node.local", "releases", "status"))


def is_allowed_for_monitoring(request: Mapping[str, object]) -> bool:
    """Return True if a monitoring client may make this request. From the CIB it may query only the constraints."""
    is_of_constraints = request.get("scope") == "constraints" and not request.get("xpath")
    return request.get("verb") in MONITORING_VERBS or (request.get("verb") == "cib.query" and is_of_constraints)


def permission_error_for_verb(verb: str, uid: int, gid: int, admin_gid: int | None) -> Report | None:
    """Return None if the caller may use `verb`, or an error report otherwise. `admin_gid` is the gid of haclient, if any.

    This is a second line of defence: the socket's file mode already admits only root and that group.
    """
    right = VERBS.get(verb)
    if right is None:
        return error("api.unknown-verb", f"unknown verb {verb!r}", "", "this tool and the manager are from different releases")
    if right is VerbPermission.READ or uid == 0 or gid == admin_gid:
        return None
    remedy = "run it as root, or as a member of haclient"
    return error("api.not-permitted", f"user {uid} may not use {verb}", "it changes the cluster", remedy)
