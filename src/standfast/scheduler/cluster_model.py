"""The data model of one scheduler run: nodes, resources, actions, constraints and reports.

These classes share a module because they all refer to each other. Each run builds a new model and never modifies the CIB.
Where Pacemaker prepends to a list, this code appends and iterates in reverse, which gives the same order.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import field
from enum import IntEnum
from typing import Protocol

from lxml import etree

from standfast.base.agent_names import FAILOVER_IP
from standfast.base.cib_values import INFINITY, is_false
from standfast.base.dataclass import dataclass
from standfast.base.report import Report
from standfast.cib.data_copies import DataCopies
from standfast.scheduler.cluster_options import Role
from standfast.scheduler.flags_and_policies import (
    ActionRequirement,
    CloneData,
    DigestComparison,
    MultipleActivePolicy,
    ProbeMode,
    QuorumPolicy,
    RecordForIncrementalPlanning,
    ScoreAdditionsSummary,
    SkippedResourceEffects,
    Ticket,
    TicketDependency,
)
from standfast.scheduler.plan_result import AllocationScore, ScoreReason, UtilizationRecord
from standfast.scheduler.unpack.history_entries import HistoryEntry, ParseCache, ResourceHistory


class Variant(IntEnum):
    """The type of a resource. The members must stay in Pacemaker's order, because the scheduler compares them with < and >."""

    PRIMITIVE = 1
    GROUP = 2
    CLONE = 3
    BUNDLE = 4


@dataclass(eq=False, slots=True)
class Node:
    """A cluster, remote or guest node.

    `score` and `probe_mode` are the initial values for this node in each resource's table of allowed nodes. `remote` is the
    connection resource of a Pacemaker Remote node.
    """

    name: str
    id: str
    kind: str = "member"
    score: int = 0
    online: bool = False
    shutdown: bool = False
    unclean: bool = False
    pending: bool = False
    standby: bool = False
    standby_onfail: bool = False
    maintenance: bool = False
    seen: bool = False
    expected_up: bool = False
    # The Unix time at which a node that has just rejoined stops being the last choice for placing resources.
    calm_from_s: int = 0
    unpacked: bool = False
    probes_allowed: bool = True
    attrs: dict[str, str] = field(default_factory=dict)
    utilization: dict[str, str] = field(default_factory=dict)
    running: list[Resource] = field(default_factory=list)
    assigned_count: int = 0
    priority: int = 0
    digests: dict[str, DigestComparison] = field(default_factory=dict)
    probe_mode: ProbeMode = ProbeMode.ALWAYS
    remote: Resource | None = None
    # True if this remote or guest node is being fenced.
    # Fencing such a node means restarting its connection resource, or the VM or container that it runs in.
    remote_reset: bool = False
    remote_fenced: bool = False
    # True if the CIB's status section says that this remote node is in maintenance mode.
    # The field `maintenance` says whether the node should be.
    remote_maintenance: bool = False

    @property
    def launcher(self) -> Resource | None:
        """The VM or container resource in which this guest or bundle node runs, or None for other nodes."""
        return None if self.remote is None or self.kind != "remote" else self.remote.launcher

    @property
    def is_remote(self) -> bool:
        """True if this is a Pacemaker Remote node on its own host, rather than a guest or bundle node."""
        return self.kind == "remote" and self.launcher is None

    @property
    def is_bundle_node(self) -> bool:
        """True if this node is the container of a bundle replica."""
        return self.launcher is not None and self.launcher.bundle() is not None

    @property
    def has_failures(self) -> bool:
        """True if the node has a fail-count attribute for any resource. If not, no fail count needs to be looked up on it."""
        return any(name.startswith("fail-count-") for name in self.attrs)

    def is_available(self) -> bool:
        """Return True if the node's state allows resources to be placed on it, regardless of scores."""
        return self.online and not (self.shutdown or self.unclean or self.standby or self.maintenance)


@dataclass(eq=False, slots=True)
class AllowedNode:
    """An entry in a resource's table of allowed nodes, with the resource's score on that node."""

    node: Node
    score: int
    probe_mode: ProbeMode = ProbeMode.ALWAYS
    count: int = 0


@dataclass(eq=False, slots=True)
class ColocationScoreTraversal:
    """The working state for adding up the node scores of all resources that are colocated with the resource `target`.

    The scheduler follows the colocation constraints from resource to resource, and accumulates the scores in `table`.
    """

    target: Resource
    table: dict[str, AllowedNode] | None
    nonnegative: bool = False
    active: bool = False
    this_with: bool = False


@dataclass(eq=False, slots=True)
class Resource:
    """A resource: a primitive, group, clone, bundle or clone instance.

    `active_nodes` lists the nodes on which the resource is active, according to the operation history.
    """

    id: str
    variant: Variant
    xml: etree._Element
    parent: Resource | None
    meta: dict[str, str] = field(default_factory=dict)
    children: list[Resource] = field(default_factory=list)
    ops_xml: list[etree._Element] = field(default_factory=list)
    methods: VariantMethods | None = None
    clone: CloneData | None = None
    history_id: str = ""
    # To save time, the scheduler skips a resource that has not changed, and uses a placeholder instead.
    # In a placeholder, this field holds the side effects that planning the resource had in an earlier run.
    # In all other resources, this field is None.
    settled: SkippedResourceEffects | None = None
    replicas: BundleData | None = None
    # The following fields describe remote connections, and resources that run inside other resources.
    connection: bool = False
    launcher: Resource | None = None
    launched: list[Resource] = field(default_factory=list)
    reconnect_ms: int = 0
    nesting_allowed: bool = False
    replica_container: bool = False
    removed_launched: bool = False
    # The following fields are the resource's boolean settings and flags.
    managed: bool = True
    blocked: bool = False
    unrunnable: str = ""  # Why no operation of this definition can be run (unpack/unrunnable_resources.py).
    failed: bool = False
    stop_if_failed: bool = False
    removed: bool = False
    maintenance: bool = False
    ignore_failure: bool = False
    unique: bool = True
    notify: bool = False
    promotable: bool = False
    critical: bool = True
    migratable: bool = False
    fence_device: bool = False
    needs_quorum: bool = False
    needs_fencing: bool = False
    needs_unfencing: bool = False
    waits_for_peer: bool = False
    needed_nodes: tuple[Node, ...] = ()  # Rejoined nodes that are not avoided, because the resource would work only there.
    old_data_nodes: tuple[Node, ...] = ()  # Where a service must not start, or a clone have its primary (old_data.py).
    left_running_on: Node | None = None  # The offline node that may still have this service or primary (left_running.py).
    exclusive_probes: bool = False
    unassigned: bool = True
    assigning: bool = False
    restarting: bool = False
    stop_unexpected: bool = False
    start_pending: bool = False
    reload: bool = False
    updating_nodes: bool = False
    ordered: bool = True
    colocated: bool = True
    # The following fields are the resource's priorities, limits and recovery policies.
    priority: int = 0
    promotion_priority: int = 0
    stickiness: int = 0
    ban_after_failures: int = INFINITY
    failure_timeout_ms: int = 0
    multiple_active: MultipleActivePolicy = MultipleActivePolicy.STOP_START
    # The following fields are the resource's current and planned state.
    role: Role = Role.STOPPED
    next_role: Role = Role.UNKNOWN
    active_nodes: list[Node] = field(default_factory=list)
    probed: set[str] = field(default_factory=set)
    allowed: dict[str, AllowedNode] = field(default_factory=dict)
    assigned: Node | None = None
    assigned_score: int = 0
    pending_action: str = ""
    pending_node: Node | None = None
    lock_node: Node | None = None
    lock_time_s: int = 0
    migration_source: Node | None = None
    migration_target: Node | None = None
    dangling_sources: list[Node] = field(default_factory=list)
    params: dict[str, dict[str, str]] = field(default_factory=dict)
    utilization: dict[str, str] = field(default_factory=dict)
    # The following fields are the resource's constraints and actions.
    tickets: list[TicketDependency] = field(default_factory=list)
    locations: list[LocationScores] = field(default_factory=list)
    with_this: list[Colocation] = field(default_factory=list)
    this_with: list[Colocation] = field(default_factory=list)
    actions: list[Op] = field(default_factory=list)
    actions_by_key: dict[str, list[Op]] = field(default_factory=dict)
    # The mandatory colocations with this resource. They are cached while the orderings are applied, after the placement.
    mandatory_dependents: list[Colocation] | None = None
    # Two caches of the children's newest actions for a task, such as "start": one for groups, and one for clones and bundles.
    # They are cleared when a child gets a new action, or when a child's action gets a node.
    newest: dict[tuple[str, Node | None], tuple[list[Op], int]] = field(default_factory=dict)
    newest_of_instances: dict[tuple[str, Node | None], list[tuple[Resource, Op]]] = field(default_factory=dict)
    notifications: dict[str, CloneNotification] = field(default_factory=dict)
    _sets_by_tag: dict[str, list[etree._Element]] | None = None

    def attribute_sets(self, tag: str) -> Iterable[etree._Element]:
        """Return the resource's own sets with this tag. Each member asks for those of its group, so a group caches them."""
        if self.variant != Variant.GROUP:
            return self.xml.iterchildren(tag)
        if self._sets_by_tag is None:
            self._sets_by_tag = {}
        if tag not in self._sets_by_tag:
            self._sets_by_tag[tag] = [*self.xml.iterchildren(tag)]
        return self._sets_by_tag[tag]

    def variant_methods(self) -> VariantMethods:
        """Return the scheduling methods for this resource's type: primitive, group, clone or bundle.

        The methods are available from the time when the scheduler starts to unpack the constraints.
        """
        assert self.methods is not None
        return self.methods

    @property
    def uses_builtin_ipaddr2(self) -> bool:
        """Return True if Standfast's built-in replacement for the IPaddr2 agent runs this resource.

        The meta-attribute `native=false` selects the shell agent instead.
        """
        return self.agent == FAILOVER_IP and not is_false(self.meta.get("native", ""))

    def outermost_parent(self) -> Resource:
        """Return the outermost group or clone that contains this resource, or the resource itself if there is none.

        The search stops below an enclosing bundle.
        """
        rsc = self
        while rsc.parent is not None and rsc.parent.variant != Variant.BUNDLE:
            rsc = rsc.parent
        return rsc

    def bundle(self) -> Resource | None:
        """Return the bundle that contains this resource, the resource itself if it is a bundle, or None."""
        top = self.outermost_parent()
        owner = top if top.parent is None else top.parent
        return owner if owner.variant == Variant.BUNDLE else None

    def clone_data(self) -> CloneData:
        """Return the settings of this clone, or of the clone that contains this resource."""
        data = self.outermost_parent().clone
        assert data is not None
        return data

    def bundle_data(self) -> BundleData:
        assert self.replicas is not None
        return self.replicas

    def is_descendant_of(self, other: Resource) -> bool:
        """Return True if `other` is an ancestor of this resource."""
        rsc = self.parent
        while rsc is not None:
            if rsc is other:
                return True
            rsc = rsc.parent
        return False

    @property
    def xml_id(self) -> str:
        """The resource's id in the configuration, without a clone instance number."""
        return self.xml.get("id", "")

    @property
    def agent(self) -> tuple[str, str, str]:
        """The resource agent as (class, provider, type)."""
        return self.meta.get("class", ""), self.meta.get("provider", ""), self.meta.get("type", "")


@dataclass(eq=False, slots=True)
class OrderingEdge:
    """An ordering edge as seen from one action: the action at the other end, and the ordering flags."""

    op: Op
    flags: int
    graphed: bool = False


@dataclass(eq=False, slots=True)
class Op:
    """A mutable action during scheduling. `before` and `after` hold its ordering edges, oldest first."""

    id: int
    key: str
    task: str
    rsc: Resource | None
    node: Node | None
    flags: int
    meta: dict[str, str] = field(default_factory=dict)
    extra: dict[str, str] = field(default_factory=dict)
    config: etree._Element | None = None
    needs: ActionRequirement = ActionRequirement.NOTHING
    reason: str = ""
    cancel_task: str = ""
    priority: int = 0
    required_runnable_before: int = 0
    runnable_before: int = 0
    before: list[OrderingEdge] = field(default_factory=list)
    after: list[OrderingEdge] = field(default_factory=list)

    @property
    def is_recurring(self) -> bool:
        return self.meta.get("interval", "0") != "0"


@dataclass(eq=False, slots=True)
class Ordering:
    """A request to order one action before another, which the scheduler applies after it has created all actions.

    Each of the two actions is given either directly, or by its resource and its operation key.
    """

    flags: int
    first_rsc: Resource | None
    first_key: str
    first: Op | None
    then_rsc: Resource | None
    then_key: str
    then: Op | None


@dataclass(eq=False, slots=True)
class Colocation:
    """A colocation constraint: `dependent` prefers the node of `primary` with the weight `score`."""

    id: str
    score: int
    dependent: Resource
    primary: Resource
    dependent_role: Role
    primary_role: Role
    node_attribute: str
    influence: bool
    explicit: bool


ColocationDeltas = dict[Node, ScoreAdditionsSummary]
"""Maps each node to the score that a colocated resource adds there to the resource that it follows (its primary).

The score includes the contributions of all resources that are in turn colocated with the first one, directly or indirectly.
"""


@dataclass(eq=False, slots=True)
class LocationScores:
    """The node scores that one location constraint or rule assigns to one resource."""

    id: str
    rsc: Resource
    probe_mode: ProbeMode
    role: Role
    scores: list[tuple[Node, int]]
    sentence: str


@dataclass(eq=False, slots=True)
class FailedOperation:
    """A failed operation that status commands show."""

    entry: HistoryEntry
    node: Node
    rsc: Resource


NotificationEntry = tuple[Resource, Node | None]
"""An entry in a notification list: a resource, and the node where it runs or will run."""

NOTIFY_VARIABLE_LIST_NAMES = ("stop", "start", "demote", "promote", "active", "unpromoted", "promoted", "inactive")
"""The names of the lists that agents receive as OCF_RESKEY_CRM_meta_notify_* variables."""


@dataclass(eq=False, slots=True)
class CloneNotification:
    """The pre- and post-notification pseudo-actions for one task of a clone, such as "start".

    It also holds the lists of affected instances that are passed to the notified agents.
    """

    task: str
    pre: Op | None = None
    pre_done: Op | None = None
    post: Op | None = None
    post_done: Op | None = None
    lists: dict[str, list[NotificationEntry]] = field(default_factory=lambda: {name: [] for name in NOTIFY_VARIABLE_LIST_NAMES})
    keys: dict[str, str] = field(default_factory=dict)


@dataclass(eq=False, slots=True)
class Replica:
    """One replica of a bundle. `node` is the guest node that its container provides, if a resource runs inside it."""

    offset: int
    container: Resource
    child: Resource | None = None
    ip: Resource | None = None
    remote: Resource | None = None
    node: Node | None = None
    address: str | None = None

    @property
    def implicit_resources(self) -> list[Resource]:
        """The replica's implicit resources: its IP address, container and connection, omitting those it does not have."""
        return [one for one in (self.ip, self.container, self.remote) if one is not None]


@dataclass(eq=False, slots=True)
class BundleData:
    """The bundle-specific data of a resource. `clone` holds the primitives that run inside the replicas, if any."""

    agent: str  # docker or podman
    image: str
    max: int
    per_host: int
    promoted_max: int
    clone: Resource | None = None
    all: list[Replica] = field(default_factory=list)

    @property
    def containers(self) -> list[Resource]:
        """The replicas' containers, in order."""
        return [replica.container for replica in self.all]


class VariantMethods(Protocol):
    """The operations that differ between primitives, groups, clones and bundles. plan.py has one implementation for each."""

    def assign(self, cluster: Cluster, rsc: Resource, prefer: Node | None, stop_if_fail: bool) -> Node | None:
        """Choose a node for `rsc`, or for each of its members or instances."""

    def create_actions(self, cluster: Cluster, rsc: Resource) -> None:
        """Create the actions that bring `rsc` to its assigned node and role."""

    def create_probe(self, cluster: Cluster, rsc: Resource, node: Node) -> bool:
        """Create probes of `rsc` on `node` where its state is unknown."""

    def internal_constraints(self, cluster: Cluster, rsc: Resource) -> None:
        """Create the implicit orderings and colocations of `rsc`, such as those between the members of a group."""

    def colocate_with(self, cluster: Cluster, dependent: Resource, primary: Resource, colocation: Colocation) -> int:
        """Apply a colocation constraint that places `dependent` relative to `primary`.

        Return the change in the dependent's priority. The resource type of `primary` selects the implementation.
        """

    def add_colocated_scores(
        self, cluster: Cluster, walk: ColocationScoreTraversal, source: Resource, colocation: Colocation | None, factor: float
    ) -> None:
        """Add the node scores of the resource `source`, and of all resources colocated with it, to `walk.table`."""

    def apply_location(self, cluster: Cluster, rsc: Resource, location: LocationScores) -> None:
        """Add a location constraint's scores to the resource's allowed nodes."""

    def action_flags(self, op: Op, node: Node | None) -> int:
        """Return the flags (optional, runnable and so on) that count for the action `op` when orderings are evaluated."""

    def update_ordered(
        self, cluster: Cluster, first: Op, then: Op, node: Node | None, flags: int, flag_mask: int, kind: int
    ) -> int:
        """Update the flags of two ordered actions, where the action `first` precedes the action `then`.

        `kind` holds the ordering's flags. Return a mask of CHANGED_FIRST and CHANGED_THEN that says which actions changed.
        """


@dataclass(slots=True)
class SkippedCibParts:
    """The parts of the CIB that a scheduler run skips to save time, because they have not changed since the previous run.

    `resources` maps each skipped resource's XML element to the placeholder that replaces it. `constraints` holds the
    constraints that involve only skipped resources.

    Unpacking an operation history consumes action ids, so skipping one would shift the ids of all later actions. To prevent
    that, two fields count the skipped ids for each `node_state` element:

    - `histories` lists the histories that must still be unpacked, each with the number of ids skipped before it.
    - `after` holds the number of ids skipped after the last of those histories.
    """

    resources: dict[etree._Element, Resource] = field(default_factory=dict)
    histories: dict[etree._Element, list[tuple[ResourceHistory, int]]] = field(default_factory=dict)
    after: dict[etree._Element, int] = field(default_factory=dict)
    constraints: set[etree._Element] = field(default_factory=set)


@dataclass(eq=False, slots=True)
class Cluster:
    """The complete state of one scheduler run.

    `root` is the CIB's XML, which is never modified. `now_s` is the wall-clock time in seconds.
    """

    root: etree._Element
    now_s: int
    utc_offset_s: int = 0  # The UTC offset of the DC's time zone, which applies to dates without a zone.
    options: dict[str, str] = field(default_factory=dict)
    raw_options: dict[str, str] = field(default_factory=dict)
    quorate: bool = False
    policy: QuorumPolicy = QuorumPolicy.STOP
    fencing_enabled: bool = True
    unfencing: bool = False  # True if a resource requires unfencing or a device provides it.
    have_fencing: bool = False
    symmetric: bool = True
    in_maintenance: bool = False
    stop_all: bool = False
    probe_resources: bool = True
    startup_fencing: bool = True
    stop_removed: bool = True
    cancel_removed: bool = True
    start_failure_fatal: bool = True
    concurrent_fencing: bool = True
    connects: bool = True  # True if the nodes that execute the plan support Pacemaker Remote.
    tells: bool = True  # True if this scheduler run must also record the scores, reasons and status that explain its actions.
    # True if the input is a saved CIB from which passwords and other private parameters may have been removed.
    sanitized: bool = False
    shutdown_lock: bool = False
    shutdown_lock_ms: int = 0
    node_pending_ms: int = 0
    fencing_action: str = "reboot"
    fence_remote_without_quorum: bool = False
    health_scores: dict[str, int] = field(default_factory=dict)
    rsc_defaults: list[etree._Element] = field(default_factory=list)
    op_defaults: list[etree._Element] = field(default_factory=list)
    ids: dict[str, etree._Element] = field(default_factory=dict)
    nodes: list[Node] = field(default_factory=list)
    nodes_by_id: dict[str, Node] = field(default_factory=dict)
    nodes_by_name: dict[str, Node] = field(default_factory=dict)
    dc: Node | None = None
    resources: list[Resource] = field(default_factory=list)
    by_id: dict[str, Resource] = field(default_factory=dict)
    stop_needed: list[Resource] = field(default_factory=list)
    deferred_checks: list[tuple[Resource, Node, HistoryEntry, bool]] = field(default_factory=list)
    by_history: dict[str, Resource] = field(default_factory=dict)
    templates: dict[str, list[str]] = field(default_factory=dict)
    tags: dict[str, list[str]] = field(default_factory=dict)
    tickets: dict[str, Ticket] = field(default_factory=dict)
    history: dict[tuple[str, str], list[HistoryEntry]] = field(default_factory=dict)
    node_history: dict[str, list[ResourceHistory]] = field(default_factory=dict)
    # The number of action ids to leave unused in place of each operation history that was skipped as unchanged.
    # Later actions then get the same ids as in a scheduler run that skips nothing.
    numbers_before: dict[object, int] = field(default_factory=dict)
    failures: list[FailedOperation] = field(default_factory=list)
    # The failures of recurring operations whose failure-timeout has passed.
    # The scheduler starts those operations again.
    expired: set[HistoryEntry] = field(default_factory=set)
    actions: list[Op] = field(default_factory=list)
    singletons: dict[str, Op] = field(default_factory=dict)
    orderings: list[Ordering] = field(default_factory=list)
    locations: list[LocationScores] = field(default_factory=list)
    data_copies: DataCopies = field(default_factory=DataCopies)
    values: dict[str, dict[Node, str]] = field(default_factory=dict)  # Cached node attribute values, by attribute name and node.
    colocation_deltas: dict[Resource, dict[tuple[Colocation, float], ColocationDeltas | None]] = field(default_factory=dict)
    # For each resource, the other resources whose cached colocation scores were computed from its scores.
    # Those cache entries must be dropped when its scores change.
    colocation_delta_users: dict[Resource, dict[Resource, None]] = field(default_factory=dict)
    known: ParseCache = field(default_factory=ParseCache)
    notes: RecordForIncrementalPlanning = field(default_factory=RecordForIncrementalPlanning)
    skipped: SkippedCibParts = field(default_factory=SkippedCibParts)
    recheck_by_s: int = 0
    valid_until_s: int | None = None  # The time at which a cached copy of this run's plan expires, or None if it never does.
    next_action_id: int = 1
    scores: list[AllocationScore] = field(default_factory=list)
    loads: list[UtilizationRecord] = field(default_factory=list)
    reasons: list[ScoreReason] = field(default_factory=list)
    notices: dict[str, Report] = field(default_factory=dict)

    def option(self, name: str) -> str:
        return self.options[name]

    def boolean_option(self, name: str) -> bool:
        return self.options[name] == "true"

    def find_node(self, name: str | None) -> Node | None:
        """Return the node with this name, ignoring case."""
        return self.nodes_by_name.get((name or "").lower())

    def find_element_by_id(self, element_id: str) -> etree._Element | None:
        """Return the first element with this id, searching the configuration first and then the status section."""
        found = self.ids.get(element_id)
        if found is None or found.tag != "template":
            # The scheduler normally skips a resource or constraint whose own XML is unchanged since the last run.
            # That would miss a change in an element that it refers to by id, so never skip the referring object.
            self.notes.mark_unskippable()
        if found is not None:
            return found
        for section in self.root.iterchildren("status"):
            found = next((element for element in section.iter() if element.get("id") == element_id), None)
        return found

    def record_attribute_read(self, name: str) -> None:
        """Record that the plan depends on the node attribute `name`."""
        self.notes.attributes_read.add(name)

    def resources_to_plan(self) -> list[Resource]:
        """Return the top-level resources that this scheduler run plans, without those that it skips as unchanged."""
        return [rsc for rsc in self.resources if rsc.settled is None]

    def iter_resources(self, resources: list[Resource] | None = None) -> Iterator[Resource]:
        """Yield each of `resources` (by default all top-level resources), and record it as the resource being planned.

        Later scheduler runs skip unchanged resources. That would be wrong if planning a resource added a report or read the
        current time. Such a resource is identified by this record, and is not skipped.
        """
        for rsc in self.resources if resources is None else resources:
            self.notes.current_subject = rsc
            yield rsc
        self.notes.current_subject = None

    def request_recheck(self, when_s: int) -> None:
        """Request another scheduler run no later than `when_s`, if that time is in the future."""
        if when_s > self.now_s and (self.recheck_by_s == 0 or when_s < self.recheck_by_s):
            self.recheck_by_s = when_s
        self.is_time_reached(when_s)

    def is_time_reached(self, when_s: int) -> bool:
        """Return True if the time `when_s` has been reached. If not, make the plan expire at `when_s` at the latest.

        Plans are cached, so every use of the current time must go through this method or `expire_plan_after_one_second`.
        """
        self.notes.mark_unskippable()
        if when_s <= self.now_s:
            return True
        if self.valid_until_s is None or when_s < self.valid_until_s:
            self.valid_until_s = when_s
        return False

    def expire_plan_after_one_second(self) -> None:
        """Record that the plan depends on the exact time, so it is valid only for the current second."""
        self.is_time_reached(self.now_s + 1)

    def add_report(self, report: Report) -> None:
        """Add a report to the plan, unless one with the same text has been added."""
        self.add_report_once(report.as_one_line(), report)

    def add_report_once(self, report_key: str, report: Report) -> None:
        """Add a report to the plan, unless one with the same `report_key` has been added."""
        self.notes.mark_unskippable()
        self.notices.setdefault(report_key, report)


def has_flag_recursive(rsc: Resource, flag: str) -> bool:
    """Return True if the attribute named `flag` is true for the resource or any of its descendants."""
    return bool(getattr(rsc, flag)) or any(has_flag_recursive(child, flag) for child in rsc.children)


def op_key(rsc_id: str, task: str, interval_ms: int = 0) -> str:
    """Return an operation key in Pacemaker's format, RSC_TASK_INTERVAL."""
    return f"{rsc_id}_{task}_{interval_ms}"


def walk_resources(resources: list[Resource]) -> Iterator[Resource]:
    """Yield the resources and all their descendants, parents before children."""
    for rsc in resources:
        yield rsc
        yield from walk_resources(rsc.children)


def self_and_ancestors(rsc: Resource) -> list[Resource]:
    """Return the resource followed by its ancestors, innermost first."""
    return [rsc] if rsc.parent is None else [rsc, *self_and_ancestors(rsc.parent)]


def primitives(rsc: Resource) -> Iterator[Resource]:
    """Yield the primitives contained in a resource, or the resource itself if it has no children."""
    if not rsc.children:
        yield rsc
    for child in rsc.children:
        yield from primitives(child)
