"""The working memory of one scheduler run: nodes, resources, actions, constraints and reports. The phases act on it.

One file, because these records all refer to each other. A run makes them, throws them away afterwards, and never changes the
CIB's elements. Lists that Pacemaker prepends to are appended to here and read from the end, so the order is the same.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import field
from enum import IntEnum
from typing import Protocol

from lxml import etree

from standfast.base.cib_values import INFINITY
from standfast.base.dataclass import dataclass
from standfast.base.report import Report
from standfast.scheduler.cluster_options import Role
from standfast.scheduler.decision import Load, Reason, Score
from standfast.scheduler.flags_and_records import (
    CloneData,
    Digest,
    MultipleActive,
    Needs,
    ProbeMode,
    Pull,
    QuorumPolicy,
    RscTicket,
    RunNotes,
    Settled,
    Ticket,
)
from standfast.scheduler.unpack.history_entries import History, HistoryEntry, ParseCache


class Variant(IntEnum):
    """Kinds of resources, in Pacemaker's order (compared in places)."""

    PRIMITIVE = 1
    GROUP = 2
    CLONE = 3
    BUNDLE = 4


@dataclass(eq=False, slots=True)
class Node:
    """A node. `score` and `probe_mode` are what new entries in tables of allowed nodes start with; `remote` is the connection
    that makes a Pacemaker Remote node (kind "remote") reachable."""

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
    calm_from_s: int = 0  # it came back, and gets nothing that has another place, until then
    unpacked: bool = False
    probes_allowed: bool = True
    attrs: dict[str, str] = field(default_factory=dict)
    utilization: dict[str, str] = field(default_factory=dict)
    running: list[Resource] = field(default_factory=list)
    assigned_count: int = 0
    priority: int = 0
    digests: dict[str, Digest] = field(default_factory=dict)
    probe_mode: ProbeMode = ProbeMode.ALWAYS
    remote: Resource | None = None
    remote_reset: bool = False  # is, or is to be, "fenced" by recovery of its launcher or connection
    remote_fenced: bool = False
    remote_maintenance: bool = False  # as recorded in the node's state; `maintenance` is what should be

    @property
    def launcher(self) -> Resource | None:
        """The resource (virtual machine, container) inside which this node runs; None for all but guest and bundle nodes."""
        return None if self.remote is None or self.kind != "remote" else self.remote.launcher

    @property
    def is_remote(self) -> bool:
        """Whether this is a remote node: behind a connection, but a host of its own."""
        return self.kind == "remote" and self.launcher is None

    @property
    def is_bundle_node(self) -> bool:
        """Whether this node is a bundle's replica."""
        return self.launcher is not None and self.launcher.bundle() is not None

    @property
    def has_failures(self) -> bool:
        """Whether it has any fail count at all. If not, no resource's count has to be looked up."""
        return any(name.startswith("fail-count-") for name in self.attrs)

    def available(self) -> bool:
        """Whether resources may be placed here, scores apart."""
        return self.online and not (self.shutdown or self.unclean or self.standby or self.maintenance)


@dataclass(eq=False, slots=True)
class Allowed:
    """One node in a resource's table, with the resource's score there."""

    node: Node
    score: int
    probe_mode: ProbeMode = ProbeMode.ALWAYS
    count: int = 0


@dataclass(eq=False, slots=True)
class ScoreWalk:
    """A walk along colocations: the table being added to, whom it is for, and how to walk."""

    target: Resource
    table: dict[str, Allowed] | None
    nonnegative: bool = False
    active: bool = False
    this_with: bool = False


@dataclass(eq=False, slots=True)
class Resource:
    """A primitive, group or clone (or an instance of one). `active_nodes` is where history says it is active."""

    id: str
    variant: Variant
    xml: etree._Element
    parent: Resource | None
    meta: dict[str, str] = field(default_factory=dict)
    children: list[Resource] = field(default_factory=list)
    ops_xml: list[etree._Element] = field(default_factory=list)
    methods: Methods | None = None
    clone: CloneData | None = None
    history_id: str = ""
    settled: Settled | None = None  # this is the placeholder of a skipped resource (unchanged.py)
    replicas: BundleData | None = None
    # remote connections and what runs inside other resources
    connection: bool = False
    launcher: Resource | None = None
    launched: list[Resource] = field(default_factory=list)
    reconnect_ms: int = 0
    nesting_allowed: bool = False
    replica_container: bool = False
    removed_launched: bool = False
    # flags
    managed: bool = True
    blocked: bool = False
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
    # numbers and policies
    priority: int = 0
    promotion_priority: int = 0
    stickiness: int = 0
    ban_after_failures: int = INFINITY
    failure_timeout_ms: int = 0
    multiple_active: MultipleActive = MultipleActive.STOP_START
    # state
    role: Role = Role.STOPPED
    next_role: Role = Role.UNKNOWN
    active_nodes: list[Node] = field(default_factory=list)
    probed: set[str] = field(default_factory=set)
    allowed: dict[str, Allowed] = field(default_factory=dict)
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
    # constraints and actions
    tickets: list[RscTicket] = field(default_factory=list)
    locations: list[Location] = field(default_factory=list)
    with_this: list[Colocation] = field(default_factory=list)
    this_with: list[Colocation] = field(default_factory=list)
    actions: list[Op] = field(default_factory=list)
    actions_by_key: dict[str, list[Op]] = field(default_factory=dict)
    # Of members, by task, until there is a newer one (actions/action_table.py).
    newest: dict[str, list[tuple[Resource, Op | None]]] = field(default_factory=dict)
    notifications: dict[str, Notification] = field(default_factory=dict)

    def act(self) -> Methods:
        """The variant's behaviour (set before constraints are unpacked)."""
        assert self.methods is not None
        return self.methods

    def top(self) -> Resource:
        """The outermost resource below a bundle that contains this one (itself, if none)."""
        rsc = self
        while rsc.parent is not None and rsc.parent.variant != Variant.BUNDLE:
            rsc = rsc.parent
        return rsc

    def bundle(self) -> Resource | None:
        """The bundle that this resource is, or is in."""
        top = self.top()
        owner = top if top.parent is None else top.parent
        return owner if owner.variant == Variant.BUNDLE else None

    def clone_data(self) -> CloneData:
        """The data of the clone that this resource is, or is in."""
        data = self.top().clone
        assert data is not None
        return data

    def bundle_data(self) -> BundleData:
        assert self.replicas is not None
        return self.replicas

    def is_inside(self, other: Resource) -> bool:
        """Whether `other` is an ancestor."""
        rsc = self.parent
        while rsc is not None:
            if rsc is other:
                return True
            rsc = rsc.parent
        return False

    @property
    def xml_id(self) -> str:
        """The id in the configuration, without an instance's number."""
        return self.xml.get("id", "")

    @property
    def agent(self) -> tuple[str, str, str]:
        """Class, provider, type."""
        return self.meta.get("class", ""), self.meta.get("provider", ""), self.meta.get("type", "")


@dataclass(eq=False, slots=True)
class Relation:
    """The other end of an ordering between two actions."""

    op: Op
    flags: int
    graphed: bool = False


@dataclass(eq=False, slots=True)
class Op:
    """An action while it is being decided. `before` and `after` hold relations, oldest first."""

    id: int
    key: str
    task: str
    rsc: Resource | None
    node: Node | None
    flags: int
    meta: dict[str, str] = field(default_factory=dict)
    extra: dict[str, str] = field(default_factory=dict)
    config: etree._Element | None = None
    needs: Needs = Needs.NOTHING
    reason: str = ""
    cancel_task: str = ""
    priority: int = 0
    required_runnable_before: int = 0
    runnable_before: int = 0
    before: list[Relation] = field(default_factory=list)
    after: list[Relation] = field(default_factory=list)

    @property
    def is_recurring(self) -> bool:
        return self.meta.get("interval", "0") != "0"


@dataclass(eq=False, slots=True)
class Ordering:
    """An ordering constraint between (resource, key) or actions, waiting until all actions exist."""

    flags: int
    first_rsc: Resource | None
    first_key: str
    first: Op | None
    then_rsc: Resource | None
    then_key: str
    then: Op | None


@dataclass(eq=False, slots=True)
class Colocation:
    """`dependent` goes where `primary` is, as strongly as `score` says."""

    id: str
    score: int
    dependent: Resource
    primary: Resource
    dependent_role: Role
    primary_role: Role
    node_attribute: str
    influence: bool
    explicit: bool


Draw = dict[Node, Pull]
"""What a resource, and everything colocated with it in turn, adds to the scores of its primary."""


@dataclass(eq=False, slots=True)
class Location:
    """Scores of one resource on some nodes, from one constraint or rule."""

    id: str
    rsc: Resource
    probe_mode: ProbeMode
    role: Role
    scores: list[tuple[Node, int]]
    sentence: str


@dataclass(eq=False, slots=True)
class Failure:
    """A failed operation that status commands show."""

    entry: HistoryEntry
    node: Node
    rsc: Resource


Told = tuple[Resource, Node | None]
"""Who a notification is about: a resource, and the node where it is or will be."""

NOTIFIED_LISTS = ("stop", "start", "demote", "promote", "active", "unpromoted", "promoted", "inactive")
"""The lists that agents are given as OCF_RESKEY_CRM_meta_notify_*."""


@dataclass(eq=False, slots=True)
class Notification:
    """The pseudo-actions around one task of a clone, and the lists for the notifications of its instances."""

    task: str
    pre: Op | None = None
    pre_done: Op | None = None
    post: Op | None = None
    post_done: Op | None = None
    lists: dict[str, list[Told]] = field(default_factory=lambda: {name: [] for name in NOTIFIED_LISTS})
    keys: dict[str, str] = field(default_factory=dict)


@dataclass(eq=False, slots=True)
class Replica:
    """One replica. `node` is the node that it is, if something runs inside."""

    offset: int
    container: Resource
    child: Resource | None = None
    ip: Resource | None = None
    remote: Resource | None = None
    node: Node | None = None
    address: str | None = None

    @property
    def implied(self) -> list[Resource]:
        """Its address, container and connection, as far as it has them."""
        return [one for one in (self.ip, self.container, self.remote) if one is not None]


@dataclass(eq=False, slots=True)
class BundleData:
    """What only bundles have. `clone` holds the primitives inside the replicas, if there are any."""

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


class Methods(Protocol):
    """What differs between primitives, groups, clones and bundles in each phase: one row of plan.py."""

    def assign(self, cluster: Cluster, rsc: Resource, prefer: Node | None, stop_if_fail: bool) -> Node | None:
        """Choose a node for `rsc` (for each member, instance)."""

    def create_actions(self, cluster: Cluster, rsc: Resource) -> None:
        """Create the actions that bring `rsc` to where it was assigned."""

    def create_probe(self, cluster: Cluster, rsc: Resource, node: Node) -> bool:
        """Create probes of `rsc` on `node` where its state is unknown."""

    def internal_constraints(self, cluster: Cluster, rsc: Resource) -> None:
        """Create the orderings and colocations that `rsc` implies."""

    def colocate_with(self, cluster: Cluster, dependent: Resource, primary: Resource, colocation: Colocation) -> int:
        """Apply a colocation with `primary`, which is of this kind, to the dependent; returns the change of its priority."""

    def add_colocated_scores(
        self, cluster: Cluster, walk: ScoreWalk, source: Resource, colocation: Colocation | None, factor: float
    ) -> None:
        """Add the node preferences of `source` and of what is colocated with it to `walk.table`."""

    def apply_location(self, cluster: Cluster, rsc: Resource, location: Location) -> None:
        """Add a location constraint's scores."""

    def action_flags(self, op: Op, node: Node | None) -> int:
        """An action's flags as orderings see them."""

    def update_ordered(self, cluster: Cluster, first: Op, then: Op, node: Node | None, flags: int, wanted: int, kind: int) -> int:
        """Let one ordering change `first` and `then`; returns CHANGED_FIRST | CHANGED_THEN."""


@dataclass(slots=True)
class Skipped:
    """The parts that a run skips: settled resources with their placeholders, by element, and constraints on them alone.
    `histories` are those that are not left out, by node state, each with how many numbers of actions those before it use up that
    are; `after` is how many those behind the last one do."""

    resources: dict[etree._Element, Resource] = field(default_factory=dict)
    histories: dict[etree._Element, list[tuple[History, int]]] = field(default_factory=dict)
    after: dict[etree._Element, int] = field(default_factory=dict)
    constraints: set[etree._Element] = field(default_factory=set)


@dataclass(eq=False, slots=True)
class Cluster:
    """The whole working memory. `now_s` is wall-clock seconds; `root` is read only."""

    root: etree._Element
    now_s: int
    utc_offset_s: int = 0  # of the coordinator's local time, which rules without a zone mean
    options: dict[str, str] = field(default_factory=dict)
    raw_options: dict[str, str] = field(default_factory=dict)
    quorate: bool = False
    policy: QuorumPolicy = QuorumPolicy.STOP
    fencing_enabled: bool = True
    unfencing: bool = False  # some resource needs unfencing, or some device provides it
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
    connects: bool = True  # whether who carries out the plan can reach Pacemaker Remote nodes
    tells: bool = True  # whether scores, their reasons and the situation are wanted, not only what is to be done
    sanitized: bool = False  # a saved CIB, whose private parameters may have been blanked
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
    node_history: dict[str, list[History]] = field(default_factory=dict)
    numbers_before: dict[object, int] = field(default_factory=dict)  # used up by what is left out before a history, or after all
    failures: list[Failure] = field(default_factory=list)
    expired: set[HistoryEntry] = field(default_factory=set)  # failed recurring operations, to be scheduled anew
    actions: list[Op] = field(default_factory=list)
    singletons: dict[str, Op] = field(default_factory=dict)
    orderings: list[Ordering] = field(default_factory=list)
    locations: list[Location] = field(default_factory=list)
    values: dict[str, dict[Node, str]] = field(default_factory=dict)  # of attributes, by node (placement/colocation_scores.py)
    draws: dict[Resource, dict[tuple[Colocation, float], Draw | None]] = field(default_factory=dict)
    draw_users: dict[Resource, dict[Resource, None]] = field(default_factory=dict)  # whose `Draw` contains a resource's
    known: ParseCache = field(default_factory=ParseCache)
    notes: RunNotes = field(default_factory=RunNotes)
    skipped: Skipped = field(default_factory=Skipped)
    recheck_by_s: int = 0
    same_until_s: int | None = None  # every second before it decides the same
    next_action_id: int = 1
    scores: list[Score] = field(default_factory=list)
    loads: list[Load] = field(default_factory=list)
    reasons: list[Reason] = field(default_factory=list)
    notices: dict[str, Report] = field(default_factory=dict)

    def option(self, name: str) -> str:
        return self.options[name]

    def flag(self, name: str) -> bool:
        return self.options[name] == "true"

    def find_node(self, name: str | None) -> Node | None:
        """A node by name, in any case."""
        return self.nodes_by_name.get((name or "").lower())

    def planned(self) -> list[Resource]:
        """The resources that are dealt with, without those that are skipped."""
        return [rsc for rsc in self.resources if rsc.settled is None]

    def each(self, resources: list[Resource] | None = None) -> Iterator[Resource]:
        """One resource after the other (all, in order): what happens in its turn is recorded for it (notes)."""
        for rsc in self.resources if resources is None else resources:
            self.notes.about = rsc
            yield rsc
        self.notes.about = None

    def recheck(self, when_s: int) -> None:
        """Ask to be run again no later than `when_s`, if that is in the future."""
        if when_s > self.now_s and (self.recheck_by_s == 0 or when_s < self.recheck_by_s):
            self.recheck_by_s = when_s
        self.has_come(when_s)

    def has_come(self, when_s: int) -> bool:
        """Whether it is `when_s`, or later. All uses of the time go through this, or call `now_matters`."""
        self.notes.mark()
        if when_s <= self.now_s:
            return True
        if self.same_until_s is None or when_s < self.same_until_s:
            self.same_until_s = when_s
        return False

    def now_matters(self) -> None:
        """The decision may be different in the next second."""
        self.has_come(self.now_s + 1)

    def tell(self, report: Report) -> None:
        """Keep a report, once."""
        self.tell_once(report.sentence(), report)

    def tell_once(self, mark: str, report: Report) -> None:
        """Keep the first report with this mark."""
        self.notes.mark()
        self.notices.setdefault(mark, report)


def any_of(rsc: Resource, flag: str) -> bool:
    """Whether a flag is set on a resource or anything in it."""
    return bool(getattr(rsc, flag)) or any(any_of(child, flag) for child in rsc.children)


def op_key(rsc_id: str, task: str, interval_ms: int = 0) -> str:
    """RSC_TASK_INTERVAL, the key of an operation, as in Pacemaker."""
    return f"{rsc_id}_{task}_{interval_ms}"


def walk(resources: list[Resource]) -> Iterator[Resource]:
    """Every resource, parents before children."""
    for rsc in resources:
        yield rsc
        yield from walk(rsc.children)


def lineage(rsc: Resource) -> list[Resource]:
    """A resource and all that it is in, from the inside out."""
    return [rsc] if rsc.parent is None else [rsc, *lineage(rsc.parent)]


def primitives(rsc: Resource) -> Iterator[Resource]:
    """The leaves of a resource."""
    if not rsc.children:
        yield rsc
    for child in rsc.children:
        yield from primitives(child)
