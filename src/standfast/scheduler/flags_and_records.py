"""The parts of the working memory that refer to no node, resource or action: flags, policies and small records."""

from __future__ import annotations

from dataclasses import field
from enum import IntEnum
from typing import Final, NamedTuple

from lxml import etree

from standfast.base.dataclass import dataclass
from standfast.scheduler.cluster_options import Role


@dataclass(eq=False, slots=True)
class Digest:
    """Digests of an operation's parameters as configured now, and the result of the last comparison with history."""

    result: str  # match | unknown | mismatch | restart
    all: str
    restart: str | None
    secure: str | None = None


class Pull(NamedTuple):
    """What several steps add to one score, one after the other: the total, the lowest and highest sum on the
    way, and whether one of them is -INFINITY or INFINITY (which are not in the sums)."""

    total: int
    low: int
    high: int
    bans: bool
    binds: bool


@dataclass(eq=False, slots=True)
class CloneData:
    """What only clones have: how many instances, where, in which roles. `child` is the configuration of one instance."""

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
class RscTicket:
    """A resource's need of a ticket; `policy` is stop, demote, fence or freeze."""

    ticket: Ticket
    policy: str
    role: Role


# Flags of an action (Pacemaker: enum pcmk__action_flags).
OPTIONAL: Final = 1  # need not run
RUNNABLE: Final = 2  # may run
PSEUDO: Final = 4  # a pseudo-action, nothing is executed
MIGRATABLE: Final = 8  # part of a live migration
RESCHEDULE: Final = 16  # recurring operation with a changed definition
ON_DC: Final = 32  # executed by the coordinator, whatever its node is
ALWAYS: Final = 64  # goes into the graph even if optional
DEDUPLICATED: Final = 128
GRAPHED: Final = 256
ON_PATH: Final = 512  # visited by a walk in progress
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
    """resource-discovery of a location constraint; a greater one wins."""

    ALWAYS = 0
    NEVER = 1
    EXCLUSIVE = 2


class Needs(IntEnum):
    """What an action needs before it may run."""

    NOTHING = 0
    QUORUM = 1
    FENCING = 2


class OnFail(IntEnum):
    """What a failure means, in rising severity."""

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
    """no-quorum-policy."""

    FREEZE = 0
    STOP = 1
    IGNORE = 2
    FENCE = 3
    DEMOTE = 4


class MultipleActive(IntEnum):
    """multiple-active."""

    STOP_START = 0
    STOP_ONLY = 1
    BLOCK = 2
    STOP_UNEXPECTED = 3


@dataclass(frozen=True, slots=True)
class Settled:
    """What a skipped resource does to others in a run: `placed` is how many of its members each node (by its index among the
    nodes) gets in its turn, `counts` what all nodes had before, if the choice used that; `actions` is how many numbers its
    optional actions take, `names` are the ids that it uses."""

    placed: tuple[tuple[int, int], ...]
    counts: tuple[int, ...] | None
    actions: int
    names: tuple[str, ...]


@dataclass(slots=True)
class RunNotes:
    """What a run records about itself, so that the next one can skip what would have the same result (unchanged.py).

    Each report, and each use of the time, is recorded for `about`, the resource or constraint being processed. `unsettled` are
    those that have one; `general` counts those that belong to none. `asked` are the node attributes that rules and constraints
    used. `turns` holds what each resource did in its turn of assignment, as in `Settled`, and `windows` the range of its action
    numbers. `numbers` counts the actions made for a history, by its element, and `early` for all histories of a resource.
    """

    about: object = None
    unsettled: set[object] = field(default_factory=set)
    general: int = 0
    asked: set[str] = field(default_factory=set)
    tied: bool = False
    turns: dict[object, tuple[tuple[tuple[int, int], ...], tuple[int, ...] | None]] = field(default_factory=dict)
    windows: dict[object, tuple[int, int]] = field(default_factory=dict)
    numbers: dict[etree._Element, int] = field(default_factory=dict)
    early: dict[object, int] = field(default_factory=dict)

    def mark(self) -> None:
        """Record a report, or a use of the time."""
        if self.about is None:
            self.general += 1
        else:
            self.unsettled.add(self.about)

    def used(self, history: etree._Element, numbers: int) -> None:
        """Record how many action numbers a history of the one being processed used."""
        self.numbers[history] = numbers
        if numbers:
            self.early[self.about] = self.early.get(self.about, 0) + numbers
