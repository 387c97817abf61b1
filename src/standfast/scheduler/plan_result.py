"""The immutable results of a scheduler run: the transition graph, scores, reasons and the transition summary."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from enum import StrEnum
from typing import NamedTuple

from standfast.base.agent_names import FAILOVER_IP
from standfast.base.cib_values import INFINITY
from standfast.base.cluster_status import ObservedClusterState
from standfast.base.dataclass import dataclass
from standfast.base.fencing_configuration import FencingConfiguration
from standfast.base.report import Report

FENCING_OPERATION = "stonith"


@dataclass(frozen=True, slots=True)
class ScoreReason:
    """One contribution of `points` to the score of `resource` on `node`.

    `source` is the id of the constraint, attribute or default that caused it, and `sentence` explains it to the user.
    """

    resource: str
    node: str
    points: int
    source: str
    sentence: str


@dataclass(frozen=True, slots=True)
class AllocationScore:
    """A resource's allocation score on one node, as listed by `crm_simulate --show-scores`."""

    function: str
    resource: str
    node: str
    points: int


@dataclass(frozen=True, slots=True)
class UtilizationRecord:
    """One line of `crm_simulate -U` output: a node's capacity, or the amount that a resource uses on that node.

    In a capacity line, `step` is "Original" or "Remaining" and `resource` is empty. Pacemaker prints utilization lines and
    score lines interleaved, so `after` says how many score lines come before this line.
    """

    step: str
    resource: str
    node: str
    values: tuple[tuple[str, str], ...]
    after: int


@dataclass(frozen=True, slots=True)
class Change:
    """One line of the transition summary that `crm_simulate` prints, in Pacemaker's wording.

    - `verb` is Start, Stop, Move, Fence and so on.
    - `subject` is the resource or node.
    - `places` repeats the roles and nodes in `detail` as (name, value): role, next-role, source, dest or node.
    - `cause` is `reason` without the words "due to" and "blocked".
    - `blocked` is true if the change cannot be executed.
    """

    verb: str
    subject: str
    detail: str
    reason: str = ""
    places: tuple[tuple[str, str], ...] = ()
    cause: str = ""
    blocked: bool = False

    @classmethod
    def for_node_fencing(cls, action: str, node: str, reason: str) -> Change:
        return cls(f"Fence ({action})", node, "", reason)

    @property
    def fencing_action(self) -> str:
        """Return the fencing action (such as "reboot") if this change fences a node, and otherwise "".

        The action is parsed from `verb`, because Pacemaker's summary has no separate field for it.
        """
        return self.verb.removeprefix("Fence (").removesuffix(")") if self.verb.startswith("Fence (") else ""


class Tie(NamedTuple):
    """Top-level resources that an ordering or a mandatory colocation connects, on all nodes or only on each node by itself."""

    resources: tuple[str, ...]
    is_per_node: bool = False


@dataclass(frozen=True, slots=True)
class ResourceTies:
    """How the resources of a plan depend on others (resource_ties.py).

    `top_levels` pairs each primitive in a group, clone or bundle with its top-level resource. The instances of the
    `interleaved_clones` do not depend on each other. `followed_checks` pairs each health check with the top-level resources
    that it can move.
    """

    ties: tuple[Tie, ...] = ()
    top_levels: tuple[tuple[str, str], ...] = ()
    interleaved_clones: tuple[str, ...] = ()
    followed_checks: tuple[tuple[str, str], ...] = ()


@dataclass(frozen=True, slots=True)
class Plan:
    """The complete result of one scheduler run.

    `recheck_s` is the wall-clock time by which the scheduler must run again.

    The scores, reasons, utilization (`loads`) and cluster status (`situation`) are not needed to execute the plan. They
    explain it to users, and are by far its largest part.

    If `is_first_part` is true, the plan only stops resources that run twice after a split brain. Another plan
    must follow immediately.

    `blocking_addresses` are the suspended failover IPs for which other resources wait. Each item of `adjacent_addresses`
    names failover IPs that are started and stopped together (adjacent_addresses.py).
    """

    graph: Graph
    scores: tuple[AllocationScore, ...]
    reasons: tuple[ScoreReason, ...]
    changes: tuple[Change, ...]
    notices: tuple[Report, ...]
    situation: ObservedClusterState
    recheck_s: int | None = None
    loads: tuple[UtilizationRecord, ...] = ()
    fencing: FencingConfiguration = FencingConfiguration()
    is_first_part: bool = False
    blocking_addresses: tuple[str, ...] = ()
    ties: ResourceTies = ResourceTies()
    adjacent_addresses: tuple[tuple[str, ...], ...] = ()

    def without_explanations(self) -> Plan:
        """Return a copy of the plan without the parts that only explain it: scores, reasons, utilization and cluster status."""
        return replace(self, scores=(), reasons=(), situation=ObservedClusterState(), loads=())


class ActionKind(StrEnum):
    """The type of a graph action, by Pacemaker's element name: resource operation, pseudo-action or cluster event."""

    RSC_OP = "rsc_op"
    PSEUDO = "pseudo_event"
    CRM = "crm_event"


@dataclass(frozen=True, slots=True)
class Action:
    """One action in the transition graph.

    - `operation` is, for a cluster event, clear_failcount, do_shutdown, stonith or lrm_delete.
    - `attributes` holds the instance parameters and CRM_meta_* values, sorted by name.
    - `inputs` holds the ids of the actions that must complete first.
    - `shutdown_lock_s` is when `shutdown-lock` locked the resource to the node, or 0. It must be recorded in the history.
    - `waits_for_peer` is True for a failover IP that has to wait like a service after a lone boot (lone_boot.py).
    """

    id: int
    kind: ActionKind
    operation: str
    operation_key: str
    node: str
    node_id: str
    resource: str
    agent: tuple[str, str, str]  # The agent's (class, provider, type). All three are empty for an action without a resource.
    interval_ms: int
    attributes: tuple[tuple[str, str], ...]
    inputs: tuple[int, ...]
    priority: int = 0
    timeout_ms: int = 0
    long_id: str = ""
    router_node: str = ""
    internal_key: str = ""
    downed: tuple[str, ...] = ()
    maintenance: tuple[tuple[str, str], ...] = ()  # The maintenance modes to record for remote nodes, as (node id, "1" or "0").
    shutdown_lock_s: int = 0
    waits_for_peer: bool = False

    @property
    def is_post_notification(self) -> bool:
        """Return True if the action tells a clone instance of a completed operation. No abort cancels such an action."""
        return self.operation == "notify" and self.priority >= INFINITY

    @property
    def uses_builtin_ipaddr2(self) -> bool:
        """Return True if Standfast's built-in IPaddr2 implementation performs this action.

        With `native=false`, the IPaddr2 shell agent runs instead. Unlike the built-in implementation, the shell agent adds an
        IP address that does not expire on its own. Such a resource is therefore treated like any other service.
        """
        return tuple(self.agent) == FAILOVER_IP and dict(self.attributes).get("CRM_meta_native") != "false"


@dataclass(frozen=True, slots=True)
class Graph:
    """A transition graph. Invariants (`check`): action ids are unique, every input exists, and there is no cycle."""

    actions: tuple[Action, ...]
    cluster_delay_ms: int = 60_000
    failed_start_offset: str = "INFINITY"
    failed_stop_offset: str = "INFINITY"
    batch_limit: int = 0
    migration_limit: int = -1
    recheck_by_s: int | None = None

    def check(self) -> None:
        """Assert the graph's invariants, in time linear in the number of actions and inputs."""
        ids = {action.id for action in self.actions}
        assert len(ids) == len(self.actions), "two actions share an id"
        for action in self.actions:
            for needed in action.inputs:
                assert needed in ids, f"action {action.id} waits for {needed}, which is not in the graph"
        assert reachable_action_ids(self.actions) == ids, "the graph has a cycle"


def dependent_action_ids(actions: Sequence[Action]) -> dict[int, list[int]]:
    """Return a map from each action id to the ids of the actions that wait for it."""
    followers: dict[int, list[int]] = {}
    for action in actions:
        for needed in action.inputs:
            followers.setdefault(needed, []).append(action.id)
    return followers


def reachable_action_ids(actions: Sequence[Action], known: set[int] | None = None) -> set[int]:
    """Return the ids of the actions that can eventually run, because everything that they wait for can run too.

    An action that waits for an action missing from `actions` can never run. If `known` is given, prerequisites whose ids are
    not in that set are ignored.
    """
    waiting = {action.id: sum(known is None or needed in known for needed in action.inputs) for action in actions}
    followers = dependent_action_ids(actions)
    ready = [action_id for action_id, count in waiting.items() if count == 0]
    for done in ready:  # `ready` is a work queue that grows during the loop.
        for follower in followers.get(done, ()):
            waiting[follower] -= 1
            if waiting[follower] == 0:
                ready.append(follower)
    return set(ready)
