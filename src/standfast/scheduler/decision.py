"""The scheduler's result as values: the transition graph that the controller runs, scores, reasons and the summary."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from enum import StrEnum

from standfast.base.cluster_status import Situation
from standfast.base.dataclass import dataclass
from standfast.base.fencing_configuration import FencingConfiguration
from standfast.base.report import Report


@dataclass(frozen=True, slots=True)
class Reason:
    """One entry in the list of a score's parts: what added `points` to `resource` on `node`, named by the id of its source
    (constraint, attribute, default) and a sentence."""

    resource: str
    node: str
    points: int
    source: str
    sentence: str


@dataclass(frozen=True, slots=True)
class Score:
    """`pcmk__primitive_assign: RSC allocation score on NODE: N` as values."""

    function: str
    resource: str
    node: str
    points: int


@dataclass(frozen=True, slots=True)
class Load:
    """What a node can carry (`step` is Original or Remaining, `resource` is ""), or what a resource takes from it. `after` is how
    many scores had been found by then: Pacemaker prints both as they come."""

    step: str
    resource: str
    node: str
    values: tuple[tuple[str, str], ...]
    after: int


@dataclass(frozen=True, slots=True)
class Change:
    """One line of the transition summary: verb (Start, Stop, Move, Recover, Restart, Fence, ...), resource or node, the detail
    in brackets and the reason, as Pacemaker words them. `places` are the detail's parts by name (role, next-role, source, dest
    or node), `cause` the reason alone; `blocked`: it can't be done."""

    verb: str
    subject: str
    detail: str
    reason: str = ""
    places: tuple[tuple[str, str], ...] = ()
    cause: str = ""
    blocked: bool = False


@dataclass(frozen=True, slots=True)
class Plan:
    """Everything one run of the scheduler found. `recheck_s` is the wall-clock second by which to decide again. To carry
    it out, the `decision` is enough: no scores, reasons, loads, situation, which are the largest part by far. After one that
    `is_first_part` another is due at once (surplus_copies.py)."""

    graph: Graph
    scores: tuple[Score, ...]
    reasons: tuple[Reason, ...]
    changes: tuple[Change, ...]
    notices: tuple[Report, ...]
    situation: Situation
    recheck_s: int | None = None
    loads: tuple[Load, ...] = ()
    fencing: FencingConfiguration = FencingConfiguration()
    is_first_part: bool = False

    def decision(self) -> Plan:
        """What is to be done, without the reasons."""
        return replace(self, scores=(), reasons=(), situation=Situation(), loads=())


class ActionKind(StrEnum):
    """Pacemaker's element names: an operation of a resource, a pseudo-action, a cluster action on a node."""

    RSC_OP = "rsc_op"
    PSEUDO = "pseudo_event"
    CRM = "crm_event"


@dataclass(frozen=True, slots=True)
class Action:
    """One action. `inputs` are ids of actions that must be confirmed first. `attributes` is what the XML's <attributes> holds:
    instance parameters plus CRM_meta_* (timeout in ms among them), sorted by name.

    `shutdown_lock_s`, if not 0, is since when the resource is locked to the node: to be kept in its history.
    For CRM events `operation` is clear_failcount, do_shutdown, stonith, lrm_delete, ...; `why` is a sentence for people.
    """

    id: int
    kind: ActionKind
    operation: str
    operation_key: str
    node: str
    node_id: str
    resource: str
    agent: tuple[str, str, str]  # class, provider, type; ("", "", "") for actions without a resource
    interval_ms: int
    attributes: tuple[tuple[str, str], ...]
    inputs: tuple[int, ...]
    priority: int = 0
    timeout_ms: int = 0
    long_id: str = ""
    router_node: str = ""
    internal_key: str = ""
    downed: tuple[str, ...] = ()
    maintenance: tuple[tuple[str, str], ...] = ()  # (id of a remote node, "1" or "0": to be written to its state)
    why: str = ""
    shutdown_lock_s: int = 0


@dataclass(frozen=True, slots=True)
class Graph:
    """A plan to carry out. Invariant: ids are unique, every input exists, and there is no cycle (`check`)."""

    actions: tuple[Action, ...]
    cluster_delay_ms: int = 60_000
    stonith_timeout_ms: int = 60_000
    failed_start_offset: str = "INFINITY"
    failed_stop_offset: str = "INFINITY"
    batch_limit: int = 0
    migration_limit: int = -1
    recheck_by_s: int | None = None

    def check(self) -> None:
        """Assert the invariant; cost is linear in actions and inputs."""
        ids = {action.id for action in self.actions}
        assert len(ids) == len(self.actions), "two actions share an id"
        for action in self.actions:
            for needed in action.inputs:
                assert needed in ids, f"action {action.id} waits for {needed}, which is not in the graph"
        assert reachable(self.actions) == ids, "the graph has a cycle"


def followers_of(actions: Sequence[Action]) -> dict[int, list[int]]:
    """The actions that wait for each action, by id."""
    followers: dict[int, list[int]] = {}
    for action in actions:
        for needed in action.inputs:
            followers.setdefault(needed, []).append(action.id)
    return followers


def reachable(actions: Sequence[Action], known: set[int] | None = None) -> set[int]:
    """The ids of the actions whose turn comes. With `known`, inputs that are not among these are not waited for."""
    waiting = {action.id: sum(known is None or needed in known for needed in action.inputs) for action in actions}
    followers = followers_of(actions)
    ready = [action_id for action_id, count in waiting.items() if count == 0]
    for done in ready:  # the list grows on the way
        for follower in followers.get(done, ()):
            waiting[follower] -= 1
            if waiting[follower] == 0:
                ready.append(follower)
    return set(ready)
