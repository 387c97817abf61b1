"""Data classes that describe the cluster's state according to the CIB status section.

The scheduler fills these classes, and `crm status` renders them. They hold plain values, so that a tool can read them from a
JSON reply without importing the scheduler.
"""

from __future__ import annotations

from standfast.base import exit_reasons
from standfast.base.dataclass import dataclass

FILES_ATTRIBUTE = "#files"
"""The node attribute with the problems of each declared path (base/declared_files.py)."""

RESTARTED_MANAGER_ORIGIN = "restarted-manager"
"""Marks a node whose cluster manager has restarted while the node's services kept running.

The mark is stored as the `crm-debug-origin` attribute in the CIB's status section.
"""


@dataclass(frozen=True, slots=True)
class NodeStatus:
    """The status of a node, as `crm_mon` shows it.

    - `expected_up` says whether the node should be running. If it is None, it is derived from the node's state.
    - `launcher` is the resource in which a guest node runs, and `host` is the node that runs this resource.
    - `expected` holds, for each ping attribute, the value that means that all ping targets answer.
    - `calm_from_s` is the wall-clock second at which the failback delay of a rejoined node ends, or 0 for no delay. Until
      then, services that can run elsewhere do not move back to the node.
    """

    name: str
    id: str
    kind: str = "member"  # Either "member" (a cluster node) or "remote".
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
    """One entry of the operation history, as `crm_mon -o -f` and `crm_resource -O` show it.

    A field is None if the CIB entry lacks that attribute. `key` is the operation key, such as `web_monitor_10000`. If the
    entry has no such key, `has_key` is False and `key` holds the entry's XML id.
    """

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

    @property
    def parsed_exit_reason(self) -> exit_reasons.ExitReason:
        """Return the codes and fields of `exit_reason`, which the CIB stores only as a sentence."""
        return exit_reasons.parse(self.exit_reason)


@dataclass(frozen=True, slots=True)
class ResourceStatus:
    """The status of a primitive, group, clone or bundle, as `crm_mon` shows it.

    - `role` is the current role, and `nodes` are the nodes where the resource is active.
    - `lock` is the shut-down node to which the resource is locked.
    - A bundle's children are its replicas, whose children are the resources. For a bundle and a replica, `label` is the image
      or the replica's address, and `agent` is the container type.
    - A clone has at most `instances_max` instances on the nodes `candidates`. Both are None if the daemon does not report them.
    """

    id: str
    kind: str  # One of "primitive", "group", "clone", "bundle" and "replica".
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
    """How often a resource has failed on a node, and its migration threshold."""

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
class ObservedClusterState:
    """The state of the nodes and resources according to the CIB's status section, before any action is planned."""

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
    tags: tuple[tuple[str, tuple[str, ...]], ...] = ()  # Pairs of a tag's name and the ids of the tagged objects.
    tickets: tuple[tuple[str, tuple[tuple[str, str], ...]], ...] = ()  # Pairs of a ticket's id and its state attributes.


def node_state(node: NodeStatus) -> str:
    """Return the state that `crm_mon` and `crm_simulate` print after the node's name."""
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
