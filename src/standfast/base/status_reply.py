"""The reply to the `status` verb, as types that mypy checks in the manager and in every reader. It needs no decoding.

A field is `NotRequired` if an older release or a CIB file does not supply it. The parts of `Situation` mirror the classes in
base/cluster_status.py, which explain them.
"""

from collections.abc import Sequence
from typing import Any, NotRequired, TypedDict

Pairs = Sequence[tuple[str, str]]


class NodeJson(TypedDict):
    """`NodeStatus` as JSON."""

    name: str
    id: str
    kind: str
    online: bool
    standby: bool
    standby_onfail: bool
    maintenance: bool
    pending: bool
    unclean: bool
    shutdown: bool
    expected_up: bool | None
    is_dc: bool
    resources_running: int
    health: str
    attributes: Pairs
    expected: Pairs
    launcher: NotRequired[str]
    host: NotRequired[str]
    calm_from_s: NotRequired[int]


class ResourceJson(TypedDict):
    """`ResourceStatus` as JSON."""

    id: str
    kind: str
    agent: str
    role: str
    target_role: str
    nodes: Sequence[str]
    active: bool
    orphaned: bool
    blocked: bool
    maintenance: bool
    managed: bool
    failed: bool
    failure_ignored: bool
    pending: str
    unclean: bool
    children: Sequence["ResourceJson"]
    meta: Pairs
    label: NotRequired[str]
    description: NotRequired[str]
    lock: NotRequired[str]
    candidates: NotRequired[Sequence[str] | None]
    instances_max: NotRequired[int | None]


class OperationJson(TypedDict):
    """`OperationStatus` as JSON."""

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
    exit_reason: str | None
    has_key: NotRequired[bool]


class Situation(TypedDict):
    """`ObservedClusterState` as JSON. Read the fields of type `object` through `cluster_state_from_json`."""

    nodes: Sequence[NodeJson]
    resources: Sequence[ResourceJson]
    failures: Sequence[OperationJson]
    operations: Sequence[OperationJson]
    fail_counts: object
    options: Pairs
    instances: int
    disabled: int
    blocked: int
    bans: NotRequired[object]
    tags: NotRequired[object]
    tickets: NotRequired[object]


class ConflictJson(TypedDict):
    """A change of the configuration that was discarded when partitions merged."""

    id: str
    text: str
    remedy: str


class RouteJson(TypedDict):
    """Where a provider routes a failover IP. `RouteStatus` in clouds/routed_addresses.py explains the fields."""

    resource: str
    ip: str
    routed_by: str
    provider: str
    is_managed: bool
    holder: str
    state: str  # One of stopped, at-holder, elsewhere and unknown.
    target: str | None
    text: str
    faults: dict[str, str]  # Why the calls fail, by node name.
    stray_ports: Sequence[str]  # The nodes whose probe port is open although they do not hold the address.


class LapseJson(TypedDict):
    """Why `node`, which has the failover IP `resource`, does not serve. diagnosis/served_services.py explains the fields."""

    resource: str
    node: str
    kind: str
    subject: str
    text: str


class ServerJson(TypedDict):
    """What a server of a built-in database says about itself. `ServerReport` in base/database_reports.py explains the fields."""

    lag_s: int | None  # None unless the server is a replica that receives from its primary.
    awaits_restart: Sequence[str]
    unsafe_settings: Sequence[str]


class DatabaseJson(TypedDict):
    """What only the CIB says about a database with one primary. diagnosis/database_overview.py adds the roles."""

    resource: str
    clone: str
    is_synchronous: bool
    is_failover_manual: bool
    outdated: Sequence[str]  # The nodes that may lack acknowledged writes.
    servers: dict[str, ServerJson]


class StatusReply(TypedDict):
    """The whole reply. The fields up to `situation` can be derived from a CIB alone."""

    stack: str  # Always "corosync" in a running cluster, because existing tools expect that value.
    dc: str  # The coordinator's node name, or "" if there is no coordinator.
    dc_version: str
    quorate: bool
    quorum_reason: str
    now_s: int
    last_change: str  # The CIB's cib-last-written attribute, such as "Sun Aug 23 10:00:00 2026".
    last_change_user: str
    last_change_client: str
    last_change_node: str
    version: str
    local_node: str
    local_state: str  # One of starting, joining, active, stopping, disconnected and remote.
    conflicts: NotRequired[Sequence[ConflictJson]]
    databases: NotRequired[Sequence[DatabaseJson]]
    situation: Situation
    dc_id: NotRequired[str]
    clocks_ahead_s: NotRequired[dict[str, int]]  # How far each member's wall clock is ahead of the replying node's.
    fencing: NotRequired[Sequence[dict[str, Any]]]  # Each item has the fields of `FencingRecord`.
    held: NotRequired[Sequence[dict[str, Any]]]  # Each item has the fields of `HeldAction`.
    without_journal: NotRequired[dict[str, str]]  # The nodes that cannot write to their disks. Only the own reason is known.
    without_engine: NotRequired[bool]  # The replying node has stopped waiting for its engine, and acts as a lone node.
    without_manager: NotRequired[Sequence[str]]  # The members whose manager is hung or not running.
    fenced: NotRequired[Sequence[str]]  # The nodes that have not rejoined since they were fenced.
    in_grace_period: NotRequired[Sequence[str]]  # The missing nodes that may still return without being fenced.
    routes: NotRequired[Sequence[RouteJson]]
    unserved: NotRequired[Sequence[LapseJson]]
    proof: NotRequired[dict[str, Any] | None]
    """What the next failure would do. It is None until it is first computed, and for users restricted by ACLs.

    Its public fields are text, at_s, is_current, has_failed (optional), harms, costs_ms (by host) and left_out. Each item of
    harms is [kind, subject, effect, resource count].
    """

    # `crm status` adds these texts before it renders the reply. The manager never sends them.
    remarks: NotRequired[Sequence[str]]
    outages: NotRequired[Sequence[str]]
    device: NotRequired[str]
