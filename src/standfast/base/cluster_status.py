"""The cluster as its status section shows it: what `crm status` renders, what the scheduler unpacks.

Plain values, so that a tool can read them from a JSON reply without knowing the scheduler.
"""

from __future__ import annotations

from standfast.base.dataclass import dataclass

RESTARTED_MANAGER = "restarted-manager"
"""The `crm-debug-origin` of a node's history if its manager was started again while the node's services ran."""


@dataclass(frozen=True, slots=True)
class NodeStatus:
    """A node as `crm_mon` shows it. `expected_up` None: not given; then it is whether the node is up for good. A guest node is a
    remote one with a `launcher`, the resource inside which it runs, now on `host`. `expected` is what an attribute is while all
    hosts of the ping resource that sets it answer. `calm_from_s`: it came back, and gets no service that has another place before
    that second (0: it may)."""

    name: str
    id: str
    kind: str = "member"  # member | remote
    online: bool = False
    standby: bool = False
    standby_onfail: bool = False
    maintenance: bool = False
    pending: bool = False
    unclean: bool = False
    shutdown: bool = False
    expected_up: bool | None = None
    is_dc: bool = False
    resources_running: int = 0
    health: str = "green"
    attributes: tuple[tuple[str, str], ...] = ()
    expected: tuple[tuple[str, str], ...] = ()
    launcher: str = ""
    host: str = ""
    calm_from_s: int = 0


@dataclass(frozen=True, slots=True)
class OperationStatus:
    """One history entry, as `crm_mon -o -f` and `crm_resource -O` show it: None is what the entry does not have, and without
    `has_key` its `key` is its id."""

    resource: str
    node: str
    task: str
    interval_ms: int
    call: int
    rc: int
    status: int
    key: str
    last_rc_change_s: int
    exec_ms: int | None
    queue_ms: int | None
    exit_reason: str | None = ""
    has_key: bool = True


@dataclass(frozen=True, slots=True)
class ResourceStatus:
    """A resource, or a group or clone with `children`, as `crm_mon` shows it. `role` is the current one (Started, Stopped,
    Starting, ...); `nodes` where it is active, `lock` the node that it is kept for while that is shut down. A bundle's children
    are its replicas, whose children are its resources; `label` is its image or a replica's address, `agent` the container's
    kind. A clone has at most `instances_max` instances, on the nodes `candidates` (None from a daemon that does not say so)."""

    id: str
    kind: str  # primitive | group | clone | bundle | replica
    agent: str = ""
    role: str = "Stopped"
    target_role: str = ""
    nodes: tuple[str, ...] = ()
    active: bool = False
    orphaned: bool = False
    blocked: bool = False
    maintenance: bool = False
    managed: bool = True
    failed: bool = False
    failure_ignored: bool = False
    pending: str = ""
    unclean: bool = False
    children: tuple[ResourceStatus, ...] = ()
    meta: tuple[tuple[str, str], ...] = ()
    label: str = ""
    description: str = ""
    lock: str = ""
    candidates: tuple[str, ...] | None = None
    instances_max: int | None = None


@dataclass(frozen=True, slots=True)
class FailCount:
    """A resource's failures on a node."""

    resource: str
    node: str
    count: int
    threshold: int
    last_failure_s: int


@dataclass(frozen=True, slots=True)
class Ban:
    """A location constraint (or one of its rules) that lowers a resource's score on a node."""

    id: str
    resource: str
    node: str
    score: int
    promoted_only: bool = False


@dataclass(frozen=True, slots=True)
class Situation:
    """The cluster as the CIB's status section shows it, before any decision."""

    nodes: tuple[NodeStatus, ...] = ()
    resources: tuple[ResourceStatus, ...] = ()
    failures: tuple[OperationStatus, ...] = ()
    operations: tuple[OperationStatus, ...] = ()
    fail_counts: tuple[FailCount, ...] = ()
    options: tuple[tuple[str, str], ...] = ()
    instances: int = 0
    disabled: int = 0
    blocked: int = 0
    bans: tuple[Ban, ...] = ()
    tags: tuple[tuple[str, tuple[str, ...]], ...] = ()  # name, ids of what has it
    tickets: tuple[tuple[str, tuple[tuple[str, str], ...]], ...] = ()  # id, attributes of its state


def node_state(node: NodeStatus) -> str:
    """The text after a node's name, in `crm_mon` and `crm_simulate`."""
    if node.unclean:
        return "UNCLEAN (online)" if node.online else "UNCLEAN (pending)" if node.pending else "UNCLEAN (offline)"
    if node.pending:
        return "pending"
    if node.standby_onfail and node.online:
        return "standby (on-fail)"
    if node.standby:
        if not node.online:
            return "OFFLINE (standby)"
        return "standby (with active resources)" if node.resources_running else "standby"
    if node.maintenance:
        return "maintenance" if node.online else "OFFLINE (maintenance)"
    return "online" if node.online else "OFFLINE"
