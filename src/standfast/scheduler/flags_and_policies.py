"""The scheduler's basic types: action flags, ordering flags, policy enums and small records.

None of them depends on the classes for nodes, resources or actions.
"""

from __future__ import annotations

from dataclasses import field
from enum import IntEnum
from typing import Final, NamedTuple

from lxml import etree

from standfast.base.dataclass import dataclass
from standfast.scheduler.cluster_options import Role


@dataclass(eq=False, slots=True)
class DigestComparison:
    """The digests of an operation's configured parameters, and whether they match the digests in the operation history."""

    result: str  # The result of comparing the digests: "match", "unknown", "mismatch" or "restart".
    all: str
    restart: str | None
    secure: str | None = None


class ScoreAdditionsSummary(NamedTuple):
    """Several additions to a resource's score on one node, condensed so that they can be applied in one step.

    `total` is their sum, and `low` and `high` are the extremes of the running sum. Infinite terms are not summed:
    `has_minus_infinity` records a -INFINITY and `has_infinity` an INFINITY.
    """

    total: int
    low: int
    high: int
    has_minus_infinity: bool
    has_infinity: bool


@dataclass(eq=False, slots=True)
class CloneData:
    """The clone-specific settings of a resource, such as instance limits. `child` is the XML of the cloned resource."""

    child: etree._Element
    max: int
    node_max: int
    promoted_max: int = 1
    promoted_node_max: int = 1
    ordered: bool = False
    total: int = 0
    scores_added: bool = False
    constrained: bool = False


@dataclass(eq=False, slots=True)
class Ticket:
    """A ticket of a multi-site cluster."""

    id: str
    granted: bool = False
    standby: bool = False


@dataclass(frozen=True, slots=True)
class TicketDependency:
    """A resource's dependency on a ticket. `policy` is the loss-policy: stop, demote, fence or freeze."""

    ticket: Ticket
    policy: str
    role: Role


# Flags of an action (Pacemaker: enum pcmk__action_flags).
OPTIONAL: Final = 1  # The action does not have to run.
RUNNABLE: Final = 2  # Nothing prevents the action from running.
PSEUDO: Final = 4  # The action only marks a point in the ordering, and executes nothing.
MIGRATABLE: Final = 8  # The action is part of a live migration.
RESCHEDULE: Final = 16  # The recurring operation must be restarted because its definition changed.
ON_DC: Final = 32  # The action runs on the DC, whichever node it concerns.
ALWAYS_IN_GRAPH: Final = 64  # The action is added to the graph even if it is optional.
DEDUPLICATED: Final = 128
GRAPHED: Final = 256
ON_PATH: Final = 512  # The depth-first search for ordering cycles has entered this action and not yet left it.
MIGRATION_ABORT: Final = 1024
PARAMS_SET: Final = 2048


class Order:
    """Flags of a relation between two actions (Pacemaker: enum pcmk__action_relation_flags, with its names).

    Plain integers, because enum.IntFlag is too slow for the innermost loops.
    """

    NONE: Final = 0
    ORDERED: Final = 1 << 0
    IF_FIRST_UNMIGRATABLE: Final = 1 << 1
    THEN_IMPLIES_FIRST: Final = 1 << 4
    FIRST_IMPLIES_THEN: Final = 1 << 5
    PROMOTED_THEN_IMPLIES_FIRST: Final = 1 << 6
    UNMIGRATABLE_THEN_BLOCKS: Final = 1 << 7
    UNRUNNABLE_FIRST_BLOCKS: Final = 1 << 8
    FIRST_ELSE_THEN: Final = 1 << 9
    FIRST_IMPLIES_SAME_NODE_THEN: Final = 1 << 10
    NESTED_REMOTE_PROBE: Final = 1 << 11
    INTERMEDIATE_STOP: Final = 1 << 12
    SERIALIZE: Final = 1 << 14
    IF_ON_SAME_NODE: Final = 1 << 15
    THEN_IMPLIES_FIRST_GRAPHED: Final = 1 << 16
    FIRST_IMPLIES_THEN_GRAPHED: Final = 1 << 17
    ASYMMETRIC: Final = 1 << 20
    IF_ON_SAME_NODE_OR_TARGET: Final = 1 << 21
    MIN_RUNNABLE: Final = 1 << 22
    IF_REQUIRED_ON_SAME_NODE: Final = 1 << 23
    GUEST_ALLOWED: Final = 1 << 24
    THEN_CANCELS_FIRST: Final = 1 << 25


class ProbeMode(IntEnum):
    """The resource-discovery setting of a location constraint. If constraints disagree, the highest value wins."""

    ALWAYS = 0
    NEVER = 1
    EXCLUSIVE = 2


class ActionRequirement(IntEnum):
    """The precondition that must hold before an action may run."""

    NOTHING = 0
    QUORUM = 1
    FENCING = 2


class OnFail(IntEnum):
    """The on-fail policy of an operation, ordered from least to most severe."""

    IGNORE = 0
    DEMOTE = 1
    RESTART = 2
    RESET_REMOTE = 3
    RESTART_CONTAINER = 4
    BAN = 5
    BLOCK = 6
    STOP = 7
    STANDBY = 8
    FENCE = 9


class QuorumPolicy(IntEnum):
    """The value of the no-quorum-policy cluster option."""

    FREEZE = 0
    STOP = 1
    IGNORE = 2
    FENCE = 3
    DEMOTE = 4


class MultipleActivePolicy(IntEnum):
    """The recovery policy for a resource that is active on several nodes (the multiple-active meta-attribute)."""

    STOP_START = 0
    STOP_ONLY = 1
    BLOCK = 2
    STOP_UNEXPECTED = 3


@dataclass(frozen=True, slots=True)
class SkippedResourceEffects:
    """The side effects of planning one resource, cached so that later runs can skip the resource while it is unchanged.

    - `placed`: pairs of (node index, number of the resource's members assigned to that node).
    - `counts`: the number of resources on each node before the assignment, if those numbers decided a tie between nodes.
    - `actions`: how many action ids the resource's optional actions use up.
    - `names`: the ids of the resource and its members.
    """

    placed: tuple[tuple[int, int], ...]
    counts: tuple[int, ...] | None
    actions: int
    names: tuple[str, ...]


@dataclass(slots=True)
class RecordForIncrementalPlanning:
    """What a scheduler run records about each resource, so that the next run need not plan unchanged resources again.

    - `current_subject`: the resource or constraint that is being processed.
    - `unskippable`: the resources and constraints that caused a report or depend on the time. They are planned in every run.
    - `general`: how many reports and uses of the time occurred outside any resource or constraint.
    - `attributes_read`: the node attributes that rules and constraints read.
    - `assignment_effects`: how each resource's assignment changed the number of resources on each node.
    - `action_id_ranges`: the range of action ids that each resource used.
    - `numbers`: how many actions were created for each operation history element.
    - `history_action_counts`: the sum of `numbers` for each resource.
    """

    current_subject: object = None
    unskippable: set[object] = field(default_factory=set)
    general: int = 0
    attributes_read: set[str] = field(default_factory=set)
    tied: bool = False
    assignment_effects: dict[object, tuple[tuple[tuple[int, int], ...], tuple[int, ...] | None]] = field(default_factory=dict)
    action_id_ranges: dict[object, tuple[int, int]] = field(default_factory=dict)
    numbers: dict[etree._Element, int] = field(default_factory=dict)
    history_action_counts: dict[object, int] = field(default_factory=dict)

    def mark_unskippable(self) -> None:
        """Record that later scheduler runs must plan the current resource or constraint again, even if it is unchanged.

        That is necessary, for example, if it caused an error or warning report, or if it depends on the time.
        """
        if self.current_subject is None:
            self.general += 1
        else:
            self.unskippable.add(self.current_subject)

    def record_action_ids(self, history: etree._Element, id_count: int) -> None:
        """Record how many action ids the scheduler allocated while it read one resource's operation history on one node.

        A later run that skips the resource skips as many ids, so that the other actions keep their ids.
        """
        self.numbers[history] = id_count
        if id_count:
            self.history_action_counts[self.current_subject] = self.history_action_counts.get(self.current_subject, 0) + id_count
