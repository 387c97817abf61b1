"""Plans and controls a failover drill, which moves each service to another host and back.

A drill moves a service with a location constraint that prefers the target node. It never bans a node, so the cluster can still
use every node if something fails meanwhile. Each of these constraints expires by itself.

If an operation fails on the target node, the drill cleans up the failure and moves the service back. shell/drill_command.py
does the I/O.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from copy import deepcopy
from enum import Enum, auto
from typing import TYPE_CHECKING, Any, NamedTuple

from lxml import etree
from lxml.etree import _Element as Element

from standfast.base.cluster_status import ObservedClusterState, ResourceStatus
from standfast.base.durations import format_duration
from standfast.base.iso8601_dates import format_time
from standfast.cib.address_lookup import canonical_ip
from standfast.clouds.routed_addresses import routed_addresses
from standfast.compat.status_text_resources import all_primitives, is_disabled, is_promotable
from standfast.crm_language.move_constraints import PREFER, MoveOrBanRequest, move_and_ban_constraints
from standfast.diagnosis.drill_schedule import drill_constraint_expiries
from standfast.diagnosis.findings.finding import Finding
from standfast.diagnosis.findings.outages import UnavailableService, unavailable_services
from standfast.diagnosis.findings.under_way import PROMOTED_ROLE_NAMES
from standfast.history.history_entries import DRILL_CONSTRAINT_ID_PREFIX
from standfast.history.history_observer import failover_ips_by_resource

if TYPE_CHECKING:
    from standfast.diagnosis.explain.explain_resource import SchedulerInput

PASSED, ENDED, REFUSED = "passed", "ended", "refused"
"""The possible results of a drill.

PASSED: all services moved and returned. ENDED: the drill was aborted after it had begun to move a service. REFUSED: the drill
was aborted before it moved anything.
"""

STABLE_TIME_BEFORE_NEXT_MOVE_S = 2.0
"""The cluster must be healthy and idle for this long before the next move."""
SERVICE_RECOVERY_TIMEOUT_S = 10.0
"""How long the drill waits, once the cluster is idle, for a service to run again and to answer pings or TCP connections."""
LOAD_BALANCER_TIMEOUT_S = 30.0
"""The same for an address behind a load balancer, which follows a move only after several of its health probes."""
MOVE_TIMEOUT_MARGIN_S = 60
"""A drill's move times out after the sum of its operations' timeouts plus this margin.

The location constraint that causes the move expires later still, by the same margin.
"""
MANAGER_SILENCE_TIMEOUT_S = 30.0
PINGED_ADDRESSES_MAX = 8
CLEANUPS_ON_TARGET_NODE_MAX = 3
"""How many times a drill runs a resource cleanup on the node that it moved a service to.

A failure that keeps returning needs an administrator.
"""
PING_PROBE_NAME_PREFIX = "ping "
"""The prefix in the name of a check that pings a service, as in "ping 192.0.2.10". A TCP check is named ADDRESS:PORT."""


# ---- the plan -----------------------------------------------------------------------------------------------------------


class ServiceRoundTrip(NamedTuple):
    """The plan to move one service to the node `target` and back. Each direction may take `within_s` seconds.

    Other services may have to move along with it. `homes` maps every service that moves to its original node. `interrupted`
    lists those services, and also the services that restart without moving.
    """

    service: str
    target: str
    homes: Mapping[str, str]
    interrupted: tuple[str, ...]
    addresses: tuple[str, ...]
    within_s: int


class _SimulatedMoveResult(NamedTuple):
    """The simulated result of a move: the cluster's final state, and the primitives that are stopped or demoted on the way."""

    root: Element
    situation: ObservedClusterState
    stopped: frozenset[str]
    timeouts_s: int


def plan_service_round_trips(
    scheduler_input: SchedulerInput, situation: ObservedClusterState, chosen: Collection[str] = ()
) -> tuple[list[ServiceRoundTrip], dict[str, str]]:
    """Plan a round trip for each service: a move to another host and back.

    Return the trips, and a dict that says why each remaining service is skipped.

    A service that moves along with another service gets no trip of its own, so that it is not interrupted twice. The least
    disruptive trips come first, so that a problem aborts the drill before the costly ones.
    """
    trips: list[ServiceRoundTrip] = []
    left_out: dict[str, str] = {}
    for top in situation.resources:
        if top.agent.startswith("stonith:") or top.orphaned or (chosen and top.id not in chosen):
            continue
        found = _plan_round_trip(scheduler_input, situation, top)
        if isinstance(found, str):
            left_out[top.id] = found
        else:
            trips.append(found)

    kept: list[ServiceRoundTrip] = []
    covered: set[str] = set()
    for trip in sorted(trips, key=lambda trip: (-len(trip.homes), len(trip.interrupted))):
        if trip.service not in covered:
            kept.append(trip)
            covered.update(trip.homes)
    kept.sort(key=lambda trip: (len(trip.interrupted), trip.within_s))
    return kept, {name: why for name, why in left_out.items() if name not in covered}


def _plan_round_trip(
    scheduler_input: SchedulerInput, situation: ObservedClusterState, resource: ResourceStatus
) -> ServiceRoundTrip | str:
    """Plan the move of the service `resource` to the node that it would fail over to, and back. Each step is simulated.

    If the move is impossible, return the reason as a string.
    """
    before = host_by_service(situation)
    home, parts = before[resource.id], all_primitives([resource])
    if not any(part.nodes for part in parts):
        return "it is stopped"
    if not all(part.managed for part in parts):
        return "it is not managed"
    if not home:
        return "it does not run on one host alone"

    target = host_by_service(
        _simulate_with_constraints(
            scheduler_input, scheduler_input.root, MoveOrBanRequest(resource.id, off=home).constraints()
        ).situation
    )[resource.id]
    if target in ("", home):
        return "no other node may run it"
    there = _simulate_with_constraints(scheduler_input, scheduler_input.root, _drill_move_constraints("", {resource.id: target}))
    after = host_by_service(there.situation)
    if after[resource.id] != target:
        return f"its constraints or its stickiness keep it on {home}"
    if lost := unavailable_services(there.situation):
        return f"with it on {target}, {lost[0].resource} {lost[0].what}"

    homes = {name: node for name, node in before.items() if node and after[name] != node}
    back = _simulate_with_constraints(scheduler_input, there.root, _drill_move_constraints("", homes))
    if any(
        host_by_service(end.situation) != before for end in (back, _simulate_with_constraints(scheduler_input, back.root, ()))
    ):
        return f"not everything would come back from {target}"

    stopped = there.stopped | back.stopped
    touched = [
        each
        for each in situation.resources
        if each.id in homes or not stopped.isdisjoint(_primitive_ids_without_clone_suffix([each]))
    ]
    addresses = [
        address
        for name, address in failover_ips_by_resource(scheduler_input.root).items()
        if address and name in _primitive_ids_without_clone_suffix(touched)
    ]
    within_s = max(there.timeouts_s, back.timeouts_s) + MOVE_TIMEOUT_MARGIN_S
    return ServiceRoundTrip(
        resource.id, target, homes, tuple(each.id for each in touched), tuple(addresses[:PINGED_ADDRESSES_MAX]), within_s
    )


def obstacle_to_lasting_move(scheduler_input: SchedulerInput, service: str, target: str) -> str:
    """Return why a constraint would not move `service` to `target`, or why it would not stay there. Otherwise return ""."""
    before = _simulate_with_constraints(scheduler_input, scheduler_input.root, ())
    there = _simulate_with_constraints(scheduler_input, scheduler_input.root, _drill_move_constraints("", {service: target}))
    if host_by_service(there.situation)[service] != target:
        return "its constraints or its stickiness keep it where it is"
    if lost := [each for each in unavailable_services(there.situation) if each not in unavailable_services(before.situation)]:
        return f"with it on {target}, {lost[0].resource} {lost[0].what}"
    _swap_promotion_scores(there, service, host_by_service(before.situation)[service], target)
    if host_by_service(_simulate_with_constraints(scheduler_input, there.root, ()).situation)[service] != target:
        return "its constraints would move it back at once"
    return ""


def services_lost_in_standby(scheduler_input: SchedulerInput, node: str) -> list[UnavailableService]:
    """Return the services that are available now, but would not be with `node` in standby."""
    from standfast.diagnosis.explain import suggested_changes

    root = deepcopy(scheduler_input.root)
    before = unavailable_services(_simulate_with_constraints(scheduler_input, root, ()).situation)
    suggested_changes.set_node_attribute(node, "standby", "on")(root)
    after = unavailable_services(_simulate_with_constraints(scheduler_input, root, ()).situation)
    return [each for each in after if each not in before]


def _swap_promotion_scores(result: _SimulatedMoveResult, service: str, one: str, other: str) -> None:
    """Do in `result.root` what the agents do after a switchover, which the scheduler's simulation leaves out."""
    from standfast.diagnosis.explain import suggested_changes

    attributes = {node.name: dict(node.attributes) for node in result.situation.nodes}
    for name in _primitive_ids_without_clone_suffix(top for top in result.situation.resources if top.id == service):
        for source, target in ((one, other), (other, one)):
            if score := attributes.get(source, {}).get(f"master-{name}"):
                suggested_changes.set_node_attribute(target, f"master-{name}", score)(result.root)


def host_by_service(cluster_state: ObservedClusterState) -> dict[str, str]:
    """Map each service to the one host that runs all its primitives, or its promoted instance if it is a clone.

    A service for which there is no such single host maps to "".
    """
    hosts = {node.name for node in cluster_state.nodes if not node.launcher}
    found = {}
    for top in cluster_state.resources:
        parts = [part for part in all_primitives([top]) if not is_disabled(part)]
        if top.kind == "clone":
            parts = [part for part in parts if is_promotable(top) and part.role in PROMOTED_ROLE_NAMES]
        nodes = hosts & {node for part in parts for node in part.nodes}
        found[top.id] = min(nodes) if len(nodes) == 1 and all(part.nodes for part in parts) else ""
    return found


def _primitive_ids_without_clone_suffix(resources: Iterable[ResourceStatus]) -> set[str]:
    return {part.id.partition(":")[0] for part in all_primitives(resources)}


def _simulate_with_constraints(
    scheduler_input: SchedulerInput, root: Element, constraints: Iterable[Element]
) -> _SimulatedMoveResult:
    """Predict the cluster's state after replacing any drill constraints with `constraints`."""
    # These imports are deferred, because the manager daemon loads this module only to check whether a drill is due.
    from standfast.diagnosis.explain.what_if import simulate_until_settled
    from standfast.scheduler.status_and_transition_summary import observed_cluster_state

    copy = deepcopy(root)
    section = copy.find("configuration/constraints")
    assert section is not None
    section[:] = [*(each for each in section if not each.get("id", "").startswith(DRILL_CONSTRAINT_ID_PREFIX)), *constraints]
    plans, end, _ = simulate_until_settled(scheduler_input, copy)
    actions = [action for each in plans for action in each.graph.actions if action.agent[2]]
    stopped = frozenset(action.resource.partition(":")[0] for action in actions if action.operation in ("stop", "demote"))
    return _SimulatedMoveResult(
        end, observed_cluster_state(scheduler_input.unpack(end)), stopped, sum(action.timeout_ms for action in actions) // 1000
    )


def _drill_move_constraints(drill_id: str, node_by_service: Mapping[str, str], until: str = "") -> list[Element]:
    """Return location constraints that move each service in `node_by_service` to its node, as `crm resource move` would.

    `drill_id` identifies this drill and becomes part of the constraint ids. The constraints therefore do not replace those of an
    administrator's own move.
    """
    made = [
        each for service, node in node_by_service.items() for each in MoveOrBanRequest(service, node, until=until).constraints()
    ]
    for part in (part for each in made for part in each.iter()):
        part.set("id", DRILL_CONSTRAINT_ID_PREFIX + drill_id + part.get("id", "").removeprefix(PREFER))
    return made


# ---- the drill ----------------------------------------------------------------------------------------------------------


class NetworkProbeTimes(NamedTuple):
    """When one ping or TCP check of a service was sent, and when it was answered.

    `answered_s` is None if there was no answer before the next check was sent. `is_local` is True if this host had the
    address, so that the check has not crossed the network.
    """

    probe: str
    asked_s: float
    answered_s: float | None
    is_local: bool = False


class ClusterSnapshot(NamedTuple):
    """The cluster's current state, and the pings and TCP checks of services that were sent since the previous snapshot."""

    question: SchedulerInput
    situation: ObservedClusterState
    findings: Sequence[Finding]
    is_at_rest: bool
    asked: Sequence[NetworkProbeTimes] = ()


class ManagerRequestFailed(NamedTuple):
    """The manager did not answer, or rejected a change."""

    reason: str


class DrillInterrupted(NamedTuple):
    """The drill received Ctrl-C or another signal. A second signal ends it without moving the services back."""

    reason: str


class ReplaceDrillConstraints(NamedTuple):
    """Asks the caller to replace the drill's location constraints in one CIB change.

    The change is not applied if the configuration has changed meanwhile. The drill repeats this request until it takes effect.
    """

    removed: tuple[str, ...]
    added: tuple[Element, ...]


class ResourceCleanupRequest(NamedTuple):
    """Asks the caller to clean up the resource failures that the drill has caused on a node.

    Without the cleanup, the failures would ban the resources from that node, or even from all nodes.
    """

    resources: tuple[str, ...]
    node: str


class MoveFinished(NamedTuple):
    """Reports that one move of a service has finished.

    `facts` holds the fields of the `drill-move` entry for the cluster's history (history/history_entries.py).
    """

    facts: dict[str, Any]


class DrillFinished(NamedTuple):
    """Reports that the drill has ended.

    `away` maps each service that is not back on its original node to its current node, or to "" if the service is down.
    """

    result: str
    reason: str
    away: Mapping[str, str]


class _DrillPhase(Enum):
    BEFORE = auto()  # Before a move, the drill starts pinging the services and checks the cluster's health once more.
    THERE = auto()
    TURN = auto()  # The service is on the target node, and the drill waits until it is safe to move it back.
    BACK = auto()
    END = auto()  # The drill is over, and waits until its location constraints have been removed from the CIB.


class Drill:
    """The state machine of a failover drill, which moves each service to another node and back, one after the other.

    `mark` is part of this drill's constraint ids, and tells them from those of other drills. `verdicts` maps (primitive,
    target node) to the reason why the primitive failed on that node, or to "" if it worked. `unanswered_pings` lists each
    (address, node) that only this host has ever answered for, and that was silent on that node.

    Invariants (`check`): after the first sign of trouble, no service is moved away from its original node. From the first move
    to the last, the configuration contains a constraint of this drill, which prevents a second drill from starting.
    """

    def __init__(self, trips: Sequence[ServiceRoundTrip], root: Element, mark: str, probes: Sequence[str] = ()) -> None:
        self.verdicts: dict[tuple[str, str], str] = {}
        self.unanswered_pings: list[tuple[str, str]] = []
        self._trips = list(trips)
        self._balanced_ips = {address.ip for address in routed_addresses(root) if address.routed_by.probe_port}
        self._cleanups = 0
        self._mark, self._given = f"{mark}-", tuple(probes)
        self._configuration = self._configuration_fingerprint(root)
        self._phase, self._abort_reason = _DrillPhase.BEFORE, ""
        self._wanted: tuple[Element, ...] = ()
        self._moves = self._interruptions = 0
        self._is_written = self._has_moved = False
        self._began_s: float | None = None
        self._seen_s = 0.0
        self._rests_since_s: float | None = None
        self._well_since_s: float | None = None
        self._places: dict[str, str] = dict(trips[0].homes)
        self._heard: set[str] = set()
        self._heard_from_other_hosts: set[str] = set()
        self._silent_since_s: dict[str, float] = {}
        self._silent_s: dict[str, float] = {}
        self._asked_s: dict[str, float] = {}
        self._pause_s: dict[str, float] = {}

    @property
    def probes(self) -> tuple[str, ...]:
        """Return the names of the ping and TCP probes that watch the services during the current move."""
        return (*(PING_PROBE_NAME_PREFIX + address for address in self._trips[0].addresses), *self._given)

    @property
    def _recovery_timeout_s(self) -> float:
        is_balanced = not self._balanced_ips.isdisjoint(map(canonical_ip, self._trips[0].addresses))
        return LOAD_BALANCER_TIMEOUT_S if is_balanced else SERVICE_RECOVERY_TIMEOUT_S

    @property
    def is_turning_back(self) -> bool:
        """True if the drill was aborted, and still has to move a service home."""
        return bool(self._abort_reason) and self._phase is not _DrillPhase.END

    def check(self) -> None:
        assert self._trips, "the last trip stays, for what is said at the end"
        assert self._wanted or not self._moves or self._phase is _DrillPhase.END
        assert self._heard >= self._silent_since_s.keys()

    def step(
        self, now_s: float, event: ClusterSnapshot | ManagerRequestFailed | DrillInterrupted
    ) -> tuple[ReplaceDrillConstraints | ResourceCleanupRequest | MoveFinished | DrillFinished, ...]:
        if self._began_s is None:
            self._began_s = self._seen_s = now_s
        if isinstance(event, ClusterSnapshot):
            self._seen_s = now_s
            return tuple(self._on_cluster_snapshot(now_s, event))
        self._abort_reason = self._abort_reason or event.reason
        self._interruptions += isinstance(event, DrillInterrupted)
        if self._interruptions > 1 and self._phase is not _DrillPhase.END:
            self._enter_phase(now_s, _DrillPhase.END)
        return (self._drill_finished_event(),) if now_s - self._seen_s > MANAGER_SILENCE_TIMEOUT_S else ()

    def _on_cluster_snapshot(
        self, now_s: float, snapshot: ClusterSnapshot
    ) -> Iterator[ReplaceDrillConstraints | ResourceCleanupRequest | MoveFinished | DrillFinished]:
        own = {
            name
            for name in drill_constraint_expiries(snapshot.question.root)
            if name.startswith(DRILL_CONSTRAINT_ID_PREFIX + self._mark)
        }
        was_written, self._is_written = self._is_written, own == {each.get("id") for each in self._wanted}
        self._has_moved |= bool(own)
        self._places = host_by_service(snapshot.situation)
        self._accumulate_downtime_from_probes(snapshot.asked)
        is_at_rest = snapshot.is_at_rest and self._is_written
        self._rests_since_s = _update_condition_start_time_s(self._rests_since_s, now_s, holds=is_at_rest)
        self._give_up_pings_without_baseline(now_s)
        self._well_since_s = _update_condition_start_time_s(
            self._well_since_s, now_s, holds=is_at_rest and not self._reason_to_keep_waiting(snapshot)
        )
        if self._phase is not _DrillPhase.END:
            is_removed = was_written and not self._is_written
            self._abort_reason = self._abort_reason or (
                "its constraint was removed" if is_removed else self._find_abort_reason(now_s, snapshot)
            )
            yield from self._advance_phase(now_s, snapshot)

        failed = self._failures_on_target_node(snapshot) if self._has_moved else {}
        for resource, reason in failed.items():
            self.verdicts[resource, self._trips[0].target] = self.verdicts.get((resource, self._trips[0].target)) or reason
        if (
            failed
            and self._phase is _DrillPhase.BACK
            and self._is_written
            and is_at_rest
            and self._cleanups < CLEANUPS_ON_TARGET_NODE_MAX
        ):
            self._cleanups += 1
            self._rests_since_s = self._well_since_s = None
            yield ResourceCleanupRequest(tuple(failed), self._trips[0].target)

        if self._phase is _DrillPhase.END and (not own or self._is_phase_overdue(now_s)):
            yield self._drill_finished_event()
        elif not self._is_written and self._phase is not _DrillPhase.TURN:
            yield ReplaceDrillConstraints(tuple(sorted(own)), self._wanted)

    def _advance_phase(self, now_s: float, snapshot: ClusterSnapshot) -> Iterator[MoveFinished]:
        trip, is_steady = self._trips[0], _has_condition_lasted(self._well_since_s, now_s, STABLE_TIME_BEFORE_NEXT_MOVE_S)
        is_over = bool(self._abort_reason) and (
            self._is_phase_overdue(now_s) or _has_condition_lasted(self._rests_since_s, now_s, self._recovery_timeout_s)
        )
        if self._abort_reason and (self._phase is _DrillPhase.BEFORE or not self._has_moved):
            self._enter_phase(now_s, _DrillPhase.END)
        elif self._phase is _DrillPhase.BEFORE and is_steady:
            self._enter_phase(now_s, _DrillPhase.THERE, {trip.service: trip.target}, snapshot.question.now_s)
        elif self._phase is _DrillPhase.THERE and (is_steady or self._abort_reason):
            self._record_verdict_for_target_node(snapshot, has_worked=is_steady and not self._abort_reason)
            yield self._move_finished_event(now_s, trip.homes[trip.service], trip.target)
            self._phase, self._began_s = _DrillPhase.TURN, now_s
            self._rests_since_s = self._well_since_s = None
            yield from self._advance_phase(now_s, snapshot)
        elif self._phase is _DrillPhase.TURN and self._is_safe_to_move_back(snapshot):
            self._enter_phase(now_s, _DrillPhase.BACK, trip.homes, snapshot.question.now_s)
        elif self._phase is _DrillPhase.TURN and (is_over or self._is_phase_overdue(now_s)):
            self._enter_phase(now_s, _DrillPhase.END)
        elif self._phase is _DrillPhase.BACK and (is_steady or is_over):
            yield self._move_finished_event(now_s, trip.target, trip.homes[trip.service])
            is_last = bool(self._abort_reason) or len(self._trips) == 1
            if not is_last:
                del self._trips[0]
            self._enter_phase(now_s, _DrillPhase.END if is_last else _DrillPhase.BEFORE)

    def _interrupted_primitives(self, snapshot: ClusterSnapshot) -> list[str]:
        """Return the primitives that are stopped or restarted by the move that is in progress."""
        touched = (top for top in snapshot.situation.resources if top.id in self._trips[0].interrupted)
        return list(dict.fromkeys(part.id.partition(":")[0] for part in all_primitives(touched)))

    def _failures_on_target_node(self, snapshot: ClusterSnapshot) -> dict[str, str]:
        """Return the reason for the first failure of each moved primitive on the node that it was moved to."""
        found: dict[str, str] = {}
        for failure in snapshot.situation.failures:
            name = failure.resource.partition(":")[0]
            if failure.node == self._trips[0].target and name in self._interrupted_primitives(snapshot):
                found.setdefault(name, failure.exit_reason or f"its {failure.task} ended with exit code {failure.rc}")
        return found

    def _record_verdict_for_target_node(self, snapshot: ClusterSnapshot, *, has_worked: bool) -> None:
        """Record in `verdicts` whether the moved service worked on the target node.

        An aborted drill does not always mean that the target node is at fault. So a failure is recorded only if the service
        started there but did not answer a ping or TCP check.
        """
        trip = self._trips[0]
        names = self._interrupted_primitives(snapshot)
        if has_worked:
            self.verdicts |= {(name, trip.target): "" for name in names}
        elif self._abort_reason == self._unanswered_probe_message() and not self._misplaced_service_message():
            moved = _primitive_ids_without_clone_suffix(top for top in snapshot.situation.resources if top.id == trip.service)
            self.verdicts[[name for name in names if name in moved][-1], trip.target] = self._abort_reason

    def _enter_phase(self, now_s: float, phase: _DrillPhase, nodes: Mapping[str, str] | None = None, wall_s: int = 0) -> None:
        if nodes is not None:
            self._moves += 1
            until = format_time(wall_s + self._trips[0].within_s + MOVE_TIMEOUT_MARGIN_S)
            self._wanted = tuple(_drill_move_constraints(f"{self._mark}{self._moves}-", nodes, until))
        elif phase is _DrillPhase.END:
            self._wanted = ()
        if phase is _DrillPhase.THERE:
            self._silent_s.clear()
            self._pause_s.clear()
        self._is_written &= phase is _DrillPhase.BEFORE
        self._phase, self._began_s = phase, now_s
        self._rests_since_s = self._well_since_s = None

    def _is_phase_overdue(self, now_s: float) -> bool:
        return _has_condition_lasted(
            self._began_s, now_s, MANAGER_SILENCE_TIMEOUT_S if self._phase is _DrillPhase.END else self._trips[0].within_s
        )

    def _find_abort_reason(self, now_s: float, snapshot: ClusterSnapshot) -> str:
        """Return the reason why the drill must be aborted, or "" if it can continue.

        A stopped service or a lagging replica is normal during a move, and is then no reason to abort.
        """
        is_moving = self._phase is not _DrillPhase.BEFORE and not snapshot.situation.failures
        grave = [each for each in snapshot.findings if not (is_moving and each.resource and not each.node)]
        if grave:
            return next((each for each in grave if each.node), grave[0]).sentence()
        if self._configuration_fingerprint(snapshot.question.root) != self._configuration:
            return "someone else changed resources or constraints"
        if (
            self._unanswered_probe_message()
            and _has_condition_lasted(self._rests_since_s, now_s, self._recovery_timeout_s)
            and not self._misplaced_service_message()
        ):
            return self._unanswered_probe_message()
        if self._is_phase_overdue(now_s):
            what = (
                "there is no safe way back"
                if self._phase is _DrillPhase.TURN
                else self._reason_to_keep_waiting(snapshot) or "the cluster is busy"
            )
            return f"{what} after {format_duration(1000 * self._trips[0].within_s)}"
        return ""

    def _reason_to_keep_waiting(self, snapshot: ClusterSnapshot) -> str:
        """Describe what the drill is still waiting for before its next step, or return "" if it can continue.

        Once the drill is aborted, general cluster problems are ignored, so that the services can move back.
        """
        wrong = "" if self._abort_reason or not snapshot.findings else snapshot.findings[0].sentence()
        return self._misplaced_service_message() or self._unanswered_probe_message() or wrong

    def _misplaced_service_message(self) -> str:
        trip = self._trips[0]
        wanted = {trip.service: trip.target} if self._phase in (_DrillPhase.THERE, _DrillPhase.TURN) else trip.homes
        return next((f"{name} is not on {node}" for name, node in wanted.items() if self._places.get(name) != node), "")

    def _give_up_pings_without_baseline(self, now_s: float) -> None:
        """Stop waiting for the pings that no other host has ever answered, because the network may not forward pings at all.

        They get as long as any probe. If the user's own probes show that clients reach the service, they get no more time.
        """
        are_clients_served = bool(self._given) and self._silent_since_s.keys().isdisjoint(self._given)
        timeout_s = STABLE_TIME_BEFORE_NEXT_MOVE_S if are_clients_served else self._recovery_timeout_s
        if self._misplaced_service_message() or not _has_condition_lasted(self._rests_since_s, now_s, timeout_s):
            return
        for address in self._trips[0].addresses:
            probe = PING_PROBE_NAME_PREFIX + address
            if probe in self._silent_since_s and probe not in self._heard_from_other_hosts:
                self._heard.remove(probe)
                del self._silent_since_s[probe]
                self.unanswered_pings.append((address, self._places[self._trips[0].service]))
                if not self._given:
                    self._well_since_s = self._rests_since_s  # The wait for the ping is not part of the move's duration.

    def _unanswered_probe_message(self) -> str:
        """Return a message that names a ping or TCP probe that gets no answer, or "" if there is none.

        A ping that has never been answered is ignored, because a firewall may drop it. A probe that the user asked for counts
        even if it has never been answered.
        """
        found = [probe for probe in self.probes if probe in self._silent_since_s]
        found += [probe for probe in self._given if probe not in self._heard]
        return f"{found[0]} gets no answer" if found else ""

    def _is_safe_to_move_back(self, snapshot: ClusterSnapshot) -> bool:
        """Return True unless moving back would override an administrator's move, promote a lagging replica or stop a service."""
        from standfast.diagnosis.explain import suggested_changes

        homes, root = self._trips[0].homes, snapshot.question.root
        moves = [each for each in move_and_ban_constraints(root.find("configuration/constraints")) if each.is_move]
        if any(homes.get(each.resource, each.node) != each.node for each in moves):
            return False
        away = {
            top.id for top in snapshot.situation.resources if is_promotable(top) and self._places[top.id] != homes.get(top.id)
        }
        lagging = (each for each in snapshot.findings if not each.is_outage)
        if any(each.resource in away and each.resource in homes for each in lagging):
            return False
        cleaned = deepcopy(root)
        for resource in self._failures_on_target_node(snapshot):
            suggested_changes.clean_up_resource(resource, self._trips[0].target)(cleaned)
        end = _simulate_with_constraints(snapshot.question, cleaned, _drill_move_constraints("", homes)).situation
        return homes.items() <= host_by_service(end).items() and {*unavailable_services(end)} <= {
            *unavailable_services(snapshot.situation)
        }

    def _configuration_fingerprint(self, root: Element) -> list[bytes]:
        """Serialise the resources and constraints, so that the drill can notice when an administrator changes them.

        The drill's own constraints are left out. So are the other configuration sections, because agents write to those.
        """
        found = (*root.iterfind("configuration/resources/*"), *root.iterfind("configuration/constraints/*"))
        return [
            etree.tostring(each) for each in found if not each.get("id", "").startswith(DRILL_CONSTRAINT_ID_PREFIX + self._mark)
        ]

    def _accumulate_downtime_from_probes(self, probe_times: Iterable[NetworkProbeTimes]) -> None:
        """Add up how long each service address did not answer its pings or TCP checks.

        An outage lasts from the first unanswered request to the next answer. An outage that is shorter than the longest pause
        between requests can be missed. The pauses grow when this host is busy.
        """
        for probe, asked_s, answered_s, is_local in probe_times:
            self._pause_s[probe] = max(self._pause_s.get(probe, 0.0), asked_s - self._asked_s.get(probe, asked_s))
            self._asked_s[probe] = asked_s
            if is_local and probe not in self._heard and self._phase is not _DrillPhase.BEFORE:
                continue  # This host's own answer must not revive a ping that the network drops.
            if answered_s is not None:
                self._heard.add(probe)
                if not is_local:
                    self._heard_from_other_hosts.add(probe)
                silent_s = answered_s - self._silent_since_s.pop(probe, answered_s)
                self._silent_s[probe] = self._silent_s.get(probe, 0.0) + max(0.0, silent_s)
            elif probe in self._heard and probe in self.probes:
                self._silent_since_s.setdefault(probe, asked_s)

    def _move_finished_event(self, now_s: float, source: str, target: str) -> MoveFinished:
        trip, probes = self._trips[0], []
        for probe in self.probes:
            is_silent = probe in self._silent_since_s
            silent_s = self._silent_s.pop(probe, 0.0) + now_s - self._silent_since_s.get(probe, now_s)
            if is_silent:
                self._silent_since_s[probe] = now_s
            silent_ms = round(1000 * silent_s) if probe in self._heard else None
            pause_ms, answers = round(1000 * self._pause_s.pop(probe, 0.0)), probe in self._heard and not is_silent
            probes.append({"probe": probe, "silent_ms": silent_ms, "answers": answers, "pause_ms": pause_ms})
        assert self._began_s is not None
        took_ms = round(1000 * ((now_s if self._well_since_s is None else self._well_since_s) - self._began_s))
        others = [name for name in trip.interrupted if name != trip.service]
        facts = {"service": trip.service, "with": others, "from": source, "to": target, "took_ms": took_ms, "probes": probes}
        return MoveFinished({**facts, "arrived": self._places.get(trip.service) == target})

    def _drill_finished_event(self) -> DrillFinished:
        homes = self._trips[0].homes if self._has_moved else {}
        away = {name: self._places.get(name, "") for name, node in homes.items() if self._places.get(name) != node}
        reason = self._abort_reason or ("" if self._is_written else "its constraints could not be removed")
        return DrillFinished(PASSED if not reason else ENDED if self._has_moved else REFUSED, reason, away)


def _update_condition_start_time_s(since_s: float | None, now_s: float, *, holds: bool) -> float | None:
    return None if not holds else now_s if since_s is None else since_s


def _has_condition_lasted(since_s: float | None, now_s: float, duration_s: float) -> bool:
    return since_s is not None and now_s - since_s >= duration_s
