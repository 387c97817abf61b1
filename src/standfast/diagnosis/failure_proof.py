"""Predicts the effect of the next failure: the loss of each host, each link between hosts, and each service.

The prediction has two stages. First, sim/rehearsal_world.py simulates membership and quorum with the real corosync.conf. The
result, a `PartitionsAfterFault`, says which nodes stay together, which partition has quorum, and when that partition may act.
Second, the scheduler plans for each partition on the real CIB, so promotion scores, fail counts and node attributes count.

An outage lasts the simulated time plus the longest chain of planned operations. Each operation counts with the duration that
was measured in this cluster, never with a guess.

A planned operation counts as successful only if its node has evidence for that, such as a passed readiness test (evidence.py).
With evidence against an operation, the fault is called harmful. Without any evidence, the recovery is called unproven.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from copy import deepcopy
from dataclasses import asdict, replace
from functools import partial
from ipaddress import ip_address, ip_network
from typing import Any, NamedTuple

import msgspec
from lxml import etree

from standfast.base.agent_names import ADDRESS_AGENTS, FAILOVER_IP, HEALTH_CHECK_AGENT, NOTIFY_AGENT, REMOTE_CONNECTION_AGENT
from standfast.base.cib_values import parse_int_or_default
from standfast.base.configuration_reader import LocalTime
from standfast.base.dataclass import dataclass
from standfast.base.node_attributes import resource_of_failure_attribute
from standfast.diagnosis.evidence import TakeoverEvidence, doubt_text, no_readiness_results_text
from standfast.diagnosis.explain.english_grammar import LISTED_NAMES_MAX, english_list, names_or_count, plural_predicate, said_of
from standfast.diagnosis.explain.explain_resource import SchedulerInput
from standfast.diagnosis.explain.explanation import OFFLINE_PHRASE, Advice, ExplanationClause, join_clauses
from standfast.diagnosis.explain.old_data_advice import services_with_manual_failover
from standfast.diagnosis.explain.remedies import Advisor
from standfast.diagnosis.explain.what_if import (
    has_watchdog_fencing,
    planned_fencings,
    simulate_monitor_failures,
    simulate_until_settled,
)
from standfast.diagnosis.findings.finding import Finding, Impact
from standfast.diagnosis.findings.forecasts import HOST_LOSS_CODE, forecast_to_json
from standfast.diagnosis.findings.outages import unavailable_services
from standfast.diagnosis.followed_checks import ClusterCheckResources
from standfast.diagnosis.outage_time import FailoverDelays, OutageEstimator, operation_durations, recovery_step_of
from standfast.diagnosis.readiness_plan import (
    ACCEPTED_HOST_LOSS,
    has_recurring_monitor,
    instances_by_id,
    resource_dependencies,
)
from standfast.diagnosis.readiness_report import READINESS_IGNORE_SETTING
from standfast.fencing.fencing_topology import fencing_alternatives
from standfast.scheduler import injected_events
from standfast.scheduler.actions.operation_settings import rsc_params
from standfast.scheduler.cluster_model import Cluster, Resource, self_and_ancestors, walk_resources
from standfast.scheduler.cluster_options import Role, option_value
from standfast.scheduler.plan_result import Plan
from standfast.scheduler.stakes import find_stake
from standfast.scheduler.status_and_transition_summary import observed_cluster_state

HOST, NETWORK, SERVICE = "host", "network", "service"
DOWN, TWICE, LOSES_DATA = "stays down", "runs twice", "loses data"
_TAKEOVER_OPERATIONS = ("start", "promote", "migrate_from")
_SELF_RECOVERING_AGENTS = ("galera", "rabbitmq-cluster")
"""The agents of databases that fail over without the cluster's help. When one server is lost, the remaining servers block
their clients until they have noticed the loss themselves.
"""
WHAT_IF_ALL_COMMAND = "crm what-if all"
DETECTION_TIMEOUT_ROUNDING_MS = 25
"""The step to which the adaptive timeout for declaring a peer down is rounded down, before it enters the simulation.

Without rounding, every small change of that timeout would trigger a new simulation.
"""
REPORTED_FREEZE_TO_CRASH_RATIO_MIN = 1.25
"""How many times longer than after a power cut the outage after a host freezes must be, to be reported separately."""
FAULTS_PER_KIND_IN_SUMMARY_MAX = 32
"""The maximum number of harmful faults of each kind in the summary, which is part of every status reply."""

FaultKindAndTarget = tuple[str, str]
"""A fault's kind, and the host name, link number or resource id that fails."""


@dataclass(frozen=True, slots=True)
class MembershipSimulationInput:
    """The live cluster state that is needed, besides corosync.conf, to simulate membership and quorum after a fault.

    - `nodes`: (id, name) of each node.
    - `pulled`: (node name, link number) of each link that is already down.
    - `has_third_vote`: False if a quorum device or a witness is configured, but out of reach.
    - `bound_ms`: how long a peer may currently be silent before it is declared down.
    - `needs_patience`: the cluster has services or fencing (scheduler/stakes.py).
    """

    nodes: tuple[tuple[str, str], ...]
    members: tuple[str, ...]
    policy: str
    pulled: tuple[tuple[str, int], ...] = ()
    has_third_vote: bool = True
    bound_ms: int = 0
    needs_patience: bool = False


@dataclass(frozen=True, slots=True)
class Partition:
    """A partition: the nodes that stay connected to each other after a fault."""

    nodes: tuple[str, ...]
    is_quorate: bool


@dataclass(frozen=True, slots=True)
class PartitionsAfterFault:
    """The partitions that remain after one host or link fails, and how soon they can take over.

    Three delays are counted from the loss of a host, and are None if they were not simulated:

    - `address_ms`: until a failover IP is up again.
    - `service_ms`: until other services may start, in a cluster without fencing.
    - `fencing_ms`: until the host may be fenced.

    If the host's processes only freeze, its kernel keeps the failover IP until the address expires. `frozen_ms` is that extra
    delay. For a failed link, `addresses` are the members' addresses on that link.

    `promotion_ms` is set if a promotion has the takeover wait, although no-quorum-policy lets other services skip it.
    """

    kind: str
    subject: str
    sides: tuple[Partition, ...]
    address_ms: int | None = None
    service_ms: int | None = None
    fencing_ms: int | None = None
    frozen_ms: int = 0
    addresses: tuple[str, ...] = ()
    promotion_ms: int = 0


@dataclass(frozen=True, slots=True)
class FaultPrediction:
    """What would happen to the services if one host, link or service failed.

    - `effect`: the harm, such as "stays down". Empty if the fault is harmless.
    - `resources`: the harmed services. `why` explains the harm to the first one.
    - `cost_ms`: the longest outage among the services that recover.
    - `unmeasured`: the recovery operations of unknown duration, which make the real outage longer than `cost_ms`.
    - `frozen_cost_ms`: the outage if the host freezes instead of going down.
    - `unproven`: why some steps of the recovery are not known to work, although nothing shows that they would fail.
    - `fencing_risk`: why the host could not be fenced after a power cut.
    - `failing_device`, `lacks_device`: the host cannot be fenced, because this device would fail, or because none may fence it.
    """

    kind: str
    subject: str
    effect: str = ""
    resources: tuple[str, ...] = ()
    why: str = ""
    cost_ms: int | None = None
    unmeasured: tuple[str, ...] = ()
    frozen_cost_ms: int | None = None
    unproven: tuple[str, ...] = ()
    fencing_risk: str = ""
    failing_device: str = ""
    lacks_device: bool = False

    def fault_and_effect_text(self) -> str:
        """Describe the fault and its effect: `if node2 fails, db stays down`."""
        names = "it" if self.kind == SERVICE and self.resources == (self.subject,) else names_or_count(self.resources)
        effect = plural_predicate(self.effect) if len(self.resources) > 1 else self.effect
        return f"{self._fault_condition_text()}, {names} {effect}"

    def sentence(self) -> str:
        if self.effect:
            return _capitalize_first(f"{self.fault_and_effect_text()}: {self.why}" if self.why else self.fault_and_effect_text())
        if self.unproven:
            expected = f" (expected {_outage_text([self])})" if self.cost_ms else ""
            return f"Unproven {self._fault_condition_text()}{expected}: {'; '.join(self.unproven)}"
        if self.cost_ms is None:
            return _capitalize_first(f"{self._fault_condition_text()}, no service stays down")
        missing = f" (not measured yet: {', '.join(self.unmeasured[:LISTED_NAMES_MAX])})" if self.unmeasured else ""
        return f"{self.subject} can fail: {_outage_text([self])}{missing}"

    def _fault_condition_text(self) -> str:
        words = {HOST: "{} fails", NETWORK: "link {} between the hosts fails", SERVICE: "{} fails"}[self.kind]
        return f"if {words.format(self.subject)}"


@dataclass(frozen=True, slots=True)
class SingleFaultAnalysis:
    """The predictions for all single failures: first of each host, then of each link, then of each service.

    - `left_out`: the faults that were not simulated because the time ran out.
    - `down`: the services that are down already.
    - `findings`: the known reasons why a resource might not work on a node.
    - `host_findings`: the other reasons why the loss of a host would do harm.
    """

    losses: tuple[FaultPrediction, ...]
    left_out: tuple[FaultKindAndTarget, ...] = ()
    down: tuple[str, ...] = ()
    findings: tuple[Finding, ...] = ()
    host_findings: tuple[Finding, ...] = ()

    def as_json(self) -> dict[str, Any]:
        """Return the whole analysis, as `crm what-if all -o json` prints it."""
        return {
            "text": self.sentence(),
            "losses": [asdict(loss) for loss in self.losses],
            "left_out": self.left_out,
            "down": self.down,
            "findings": [forecast_to_json(each) for each in self.findings],
            "host_findings": [forecast_to_json(each) for each in self.host_findings],
        }

    def harmful_faults(self, *kinds: str) -> tuple[FaultPrediction, ...]:
        """Return the harmful faults of the given kinds, or of all kinds if none is given."""
        return tuple(loss for loss in self.losses if loss.effect and (not kinds or loss.kind in kinds))

    def sentence(self) -> str:
        """Return one line that says whether the services would survive any single failure, or "" if no service is running."""
        hosts = [loss for loss in self.losses if loss.kind == HOST]
        if harmful := self.harmful_faults(HOST):
            return f"{harmful[0].sentence()} ({WHAT_IF_ALL_COMMAND})"
        if self.down:
            return self._services_down_sentence()
        if any(kind == HOST for kind, _ in self.left_out):
            return "The cluster is too large to rehearse the loss of every host"
        if not hosts:
            return ""
        if doubts := [doubt for loss in hosts for doubt in loss.unproven]:
            said = f"Unproven: {doubts[0]}"
        elif any(loss.cost_ms is None for loss in hosts):
            said = "Any one node can fail"
        else:
            said = f"Any one node can fail: {_outage_text(hosts, 'worst outage')}"
        # Services that stop with the hosts' only network are no news, and nobody could act on that.
        has_one_link = sum(loss.kind == NETWORK for loss in self.losses) == 1
        links = (loss for loss in self.harmful_faults(NETWORK) if not (has_one_link and loss.effect == DOWN))
        others = (*self.harmful_faults(SERVICE), *links)
        return f"{said}; {others[0].fault_and_effect_text()} ({WHAT_IF_ALL_COMMAND})" if others else said

    def _services_down_sentence(self) -> str:
        return f"No verdict while {said_of(self.down, 'is down')} (crm doctor)"

    def lines(self) -> list[str]:
        """Return one line per rehearsed fault. The failures of services that recover without harm are listed in one line."""
        if self.down:
            return [self._services_down_sentence(), *(loss.sentence() for loss in self.harmful_faults())]
        recovering = [loss.subject for loss in self.losses if loss.kind == SERVICE and not loss.effect]
        lines = [loss.sentence() for loss in self.losses if loss.kind != SERVICE or loss.effect]
        lines += [f"Recovered after a failure: {', '.join(recovering)}"] if recovering else []
        lines += [f"Not rehearsed for lack of time: {', '.join(name for _, name in self.left_out)}"] if self.left_out else []
        return lines or ["No service runs, so there is nothing to lose"]

    def summary(self) -> dict[str, Any]:
        """Return the summary that the manager includes in its status reply (api/api_protocol.py)."""
        harmful = [
            loss for kind in (HOST, NETWORK, SERVICE) for loss in self.harmful_faults(kind)[:FAULTS_PER_KIND_IN_SUMMARY_MAX]
        ]
        timed = [loss for loss in self.losses if loss.cost_ms is not None and not loss.effect and not self.down]
        return {
            "text": self.sentence(),
            "harms": [[loss.kind, loss.subject, loss.effect, len(loss.resources)] for loss in harmful],
            "costs_ms": {loss.subject: loss.cost_ms for loss in timed},
            "left_out": len(self.left_out),
            "unproven": [loss.subject for loss in self.losses if loss.unproven],
            "down": len(self.down),
            "findings": [forecast_to_json(each) for each in self.findings[:FAULTS_PER_KIND_IN_SUMMARY_MAX]],
            "host_findings": [forecast_to_json(each) for each in self.host_findings[:FAULTS_PER_KIND_IN_SUMMARY_MAX]],
        }


def _outage_text(predictions: Sequence[FaultPrediction], label: str = "outage") -> str:
    worst_ms = max(loss.cost_ms or 0 for loss in predictions)
    if not worst_ms:
        return "no service is interrupted"
    bound = "at least " if any(loss.unmeasured for loss in predictions) else ""
    text = f"{label} {bound}{_seconds_text(worst_ms)}"
    frozen_ms = max(loss.frozen_cost_ms or 0 for loss in predictions)
    if frozen_ms > worst_ms * REPORTED_FREEZE_TO_CRASH_RATIO_MIN:
        return f"{text}, or {_seconds_text(frozen_ms)} if it freezes"
    return text


def _seconds_text(ms: int) -> str:
    """Format `ms` as seconds. Times below a second get two decimals, because tenths would be off by up to 50 %."""
    return f"{ms / 1000:.1f} s" if ms >= 1000 else f"{max(ms, 10) / 1000:.2f} s"


def _capitalize_first(text: str) -> str:
    return text[:1].upper() + text[1:]


def partitions_from_json(entries: Sequence[Mapping[str, Any]]) -> tuple[PartitionsAfterFault, ...]:
    return msgspec.convert(entries, tuple[PartitionsAfterFault, ...])


def partitions_of_verdict(proof: Mapping[str, Any], engine_status: Mapping[str, Any]) -> tuple[PartitionsAfterFault, ...]:
    """Return the partitions of the manager's last verdict.

    If the third vote has returned since, it replaces the vote of any one lost host. The next verdict may take a while, because
    it gets only idle processor time.
    """
    splits = partitions_from_json(proof.get("splits", ()))
    if proof.get("has_third_vote", True) or not _has_third_vote(engine_status):
        return splits
    losses = (each for each in splits if each.kind == HOST)
    return tuple(replace(each, sides=tuple(replace(side, is_quorate=True) for side in each.sides)) for each in losses)


def _has_third_vote(engine_status: Mapping[str, Any]) -> bool:
    """Return False if a quorum device or a witness is configured, but out of reach."""
    is_connected = bool((engine_status.get("device") or {}).get("state", "Connected") == "Connected")
    return is_connected and all(peer["member"] for peer in engine_status.get("peers", ()) if peer.get("is_witness"))


def membership_simulation_input(scheduler_input: SchedulerInput, engine_status: Mapping[str, Any]) -> MembershipSimulationInput:
    """Collect the cluster state that is needed to simulate membership and quorum after a fault.

    `engine_status` is the membership engine's EngineStatus as JSON, or empty if that is unavailable.
    """
    cluster = scheduler_input.unpack()
    nodes = {node.id: node.name for node in cluster.nodes if node.kind == "member"}
    members = _online_members(cluster)
    peers = [
        peer
        for peer in engine_status.get("peers", ())
        if peer["node"] != engine_status["local"] and nodes.get(str(peer["node"])) in members
    ]
    pulled = [(nodes[str(peer["node"])], link) for peer in peers for link, (_, is_up) in enumerate(peer["links"]) if not is_up]
    return MembershipSimulationInput(
        tuple(nodes.items()),
        members,
        option_value(scheduler_input.root, "no-quorum-policy", LocalTime(scheduler_input.now_s, scheduler_input.utc_offset_s)),
        tuple(sorted(pulled)),
        has_third_vote=_has_third_vote(engine_status),
        bound_ms=max((peer["bound_ms"] for peer in peers), default=0)
        // DETECTION_TIMEOUT_ROUNDING_MS
        * DETECTION_TIMEOUT_ROUNDING_MS,
        needs_patience=(stake := find_stake(scheduler_input.root)) is not None and not stake.timeout_ms,
    )


def _online_members(cluster: Cluster) -> tuple[str, ...]:
    return tuple(node.name for node in cluster.nodes if node.kind == "member" and node.online)


def simulate_single_faults(
    scheduler_input: SchedulerInput,
    partitions_by_fault: Sequence[PartitionsAfterFault],
    fencings: Sequence[Mapping[str, Any]],
    should_continue: Callable[[], bool],
    only: Collection[FaultKindAndTarget] | None = None,
    *,
    uses_evidence: bool = True,
) -> SingleFaultAnalysis:
    """Predict what would happen to the services if any one host, link or service failed.

    The simulation starts from the state after all pending actions, and stops when `should_continue` returns False.

    - `partitions_by_fault`: the partitions after each fault. If they are outdated, quorum is computed with one vote per node.
    - `fencings`: the fencing history, which shows how long fencing takes.
    - `only`: the faults to simulate, or None for all.
    - `uses_evidence`: if False, every operation is assumed to succeed. The result then shows what the configuration alone causes.
    """
    evidence = TakeoverEvidence(scheduler_input) if uses_evidence else None
    start = _FaultSimulator(scheduler_input, fencings, evidence)
    down = _services_down(scheduler_input) if uses_evidence else ()
    findings = () if evidence is None else evidence.forecasts()
    if not start.services:
        return SingleFaultAnalysis((), (), down, findings)
    members = _online_members(start.cluster)
    if {split.subject for split in partitions_by_fault if split.kind == HOST} != set(members):
        partitions_by_fault = [_derive_partitions_by_counting_votes(start.cluster, name) for name in members]
    trials: dict[FaultKindAndTarget, Callable[[], FaultPrediction]] = {
        (split.kind, split.subject): partial(start.predict_host_or_link_failure, split) for split in partitions_by_fault
    }
    trials |= {(SERVICE, name): partial(start.predict_resource_failure, name, rsc) for name, rsc in start.primitives.items()}
    wanted = [fault for fault in trials if only is None or fault in only]
    losses = {fault: trials[fault]() for fault in wanted if should_continue()}
    left_out = tuple(fault for fault in wanted if fault not in losses)
    host_findings = () if evidence is None or len(members) < 2 else tuple(_host_findings(losses.values(), findings, evidence))
    return SingleFaultAnalysis(tuple(losses.values()), left_out, down, findings, host_findings)


def _host_findings(
    losses: Iterable[FaultPrediction], findings: Sequence[Finding], evidence: TakeoverEvidence
) -> Iterator[Finding]:
    """Yield a finding for each host whose loss would do harm, unless `findings` name the cause or the harm is accepted."""
    explained = {each.resource for each in findings if each.is_certain}
    accept = f"add {ACCEPTED_HOST_LOSS} to its meta attribute {READINESS_IGNORE_SETTING}"
    for loss in (each for each in losses if each.kind == HOST):
        node, impact = loss.subject, Impact.WOULD_FAIL if loss.effect else Impact.DOUBT
        if loss.failing_device and loss.failing_device in explained:
            continue
        expected = explained | services_with_manual_failover(evidence.cluster, node)  # The verdict names that wait.
        if any(name not in expected and not evidence.accepts_host_loss(name) for name in loss.resources):
            remedy = f"remove the cause; if a service is meant to depend on one host, {accept}"
            if loss.lacks_device:
                remedy = "check the node names in pcmk_host_list or pcmk_host_map, and the devices' bans (docs/fencing.md)"
            yield Finding(HOST_LOSS_CODE, loss.fault_and_effect_text(), Advice(remedy), detail=loss.why, node=node, impact=impact)
        elif loss.fencing_risk:
            what = f"if {loss.subject} loses power, fencing may fail, and then nothing fails over"
            remedy = f"add SBD or a power switch (docs/fencing.md); if the device has its own power, {accept}"
            yield Finding(HOST_LOSS_CODE, what, Advice(remedy), detail=loss.fencing_risk, node=node, impact=impact)


def _services_down(scheduler_input: SchedulerInput) -> tuple[str, ...]:
    """Return the services that should be running and are not, or that have failed and are waiting for their recovery."""
    cluster = scheduler_input.unpack()
    names = [lack.resource for lack in unavailable_services(observed_cluster_state(cluster))]
    names += [rsc.xml_id for rsc in walk_resources(cluster.resources) if rsc.failed and not (rsc.children or rsc.removed)]
    return tuple(dict.fromkeys(names))


def faults_worsened_by_change(
    scheduler_input: SchedulerInput,
    proposed_cib: etree._Element,
    partitions_by_fault: Sequence[PartitionsAfterFault],
    should_continue: Callable[[], bool],
) -> tuple[tuple[FaultPrediction, ...], int]:
    """Return the single faults that would do more harm with `proposed_cib` than with the current CIB.

    Also return how many faults were skipped because `should_continue` returned False.
    """
    after = simulate_single_faults(
        replace(scheduler_input, root=proposed_cib), partitions_by_fault, (), should_continue, uses_evidence=False
    )
    harmful = {(loss.kind, loss.subject): loss for loss in after.harmful_faults()}
    if not harmful:
        return (), len(after.left_out)
    before = simulate_single_faults(scheduler_input, partitions_by_fault, (), should_continue, harmful, uses_evidence=False)
    known = {(loss.kind, loss.subject, loss.effect, name) for loss in before.harmful_faults() for name in loss.resources}
    worse = tuple(
        loss
        for fault, loss in harmful.items()
        if fault not in before.left_out and any((*fault, loss.effect, name) not in known for name in loss.resources)
    )
    return worse, len(after.left_out) + len(before.left_out)


def _derive_partitions_by_counting_votes(cluster: Cluster, lost_node: str) -> PartitionsAfterFault:
    """Derive the partition that remains after `lost_node` fails, and whether it has quorum, by counting one vote per node.
    Two-node clusters are assumed to keep quorum, through two_node or a third vote.
    """
    rest = tuple(name for name in _online_members(cluster) if name != lost_node)
    configured = sum(node.kind == "member" for node in cluster.nodes)
    return PartitionsAfterFault(
        HOST, lost_node, (Partition(rest, configured <= 2 or 2 * len(rest) > configured),) if rest else ()
    )


ServicePlacements = dict[str, dict[str, bool]]
"""Maps each service to the nodes that run it, and each of these nodes to whether the service is promoted there."""


class _FencingOutlook(NamedTuple):
    """Why a way to fence a node would fail, would fail in a power cut, or is unproven. A better way compares as smaller."""

    obstacle: str = ""
    power_risk: str = ""
    doubt: str = ""
    failing_device: str = ""
    lacks_device: bool = False


class _PartitionOutcome(NamedTuple):
    """The predicted final state of one partition after a simulated fault.

    `obstacle` says why the partition cannot take over although the scheduler plans it, for example because no fence device
    works. `fencings` says why the partition might be unable to fence the lost nodes.
    """

    places: ServicePlacements
    question: SchedulerInput
    plans: Sequence[Plan] = ()
    obstacle: str = ""
    fencings: tuple[_FencingOutlook, ...] = ()


class _FaultSimulator:
    """Predicts the effect of one fault at a time, starting from the cluster's state after all pending actions."""

    def __init__(
        self, scheduler_input: SchedulerInput, fencings: Sequence[Mapping[str, Any]], evidence: TakeoverEvidence | None
    ) -> None:
        self._evidence = evidence
        # On OpenStack no outage duration is estimated, because the time to move a failover IP there is unknown.
        self._is_in_cloud = scheduler_input.root.find("configuration/crm_config//nvpair[@name='openstack-cloud']") is not None
        self._question = replace(scheduler_input, root=simulate_until_settled(scheduler_input, scheduler_input.root)[1])
        self.cluster = self._question.unpack()
        self.services = _nodes_by_service(self.cluster, ())
        self.primitives = {
            rsc.xml_id: rsc for rsc in sorted(running_service_primitives(self.cluster), key=lambda rsc: rsc.role == Role.PROMOTED)
        }
        """Maps the id of each running primitive to one of its instances, which is the promoted one in a promotable clone."""
        clones = {name for name, places in self.services.items() if len(places) > 1}
        self._timer = OutageEstimator(operation_durations(scheduler_input.root, fencings), self._parallel_action_limits(), clones)
        self._recovering: set[str] | None = None
        self._checks = ClusterCheckResources(self.cluster, instances_by_id(self.cluster))

    def _parallel_action_limits(self) -> dict[str, int]:
        """Return how many operations each node runs at once, or 0 if that is unknown."""
        now = LocalTime(self._question.now_s, self._question.utc_offset_s)
        configured = parse_int_or_default(option_value(self._question.root, "node-action-limit", now), 0)
        limits = {}
        for node in self.cluster.nodes:
            report = None if self._evidence is None else self._evidence.readiness_report_of(node.name)
            is_own = report is not None and (report.has_own_limit or not configured)
            limits[node.name] = report.action_limit if report is not None and is_own else configured
        return limits

    def predict_host_or_link_failure(self, partitions: PartitionsAfterFault) -> FaultPrediction:
        fault = FaultPrediction(partitions.kind, partitions.subject)
        if not partitions.sides:
            return replace(fault, effect=DOWN, resources=tuple(self.services), why="no other host is online")
        sides = sorted(partitions.sides, key=lambda side: not side.is_quorate)
        if self.cluster.fencing_enabled and sides[0].is_quorate:
            # A partition with quorum fences all others, so only one partition survives.
            # If two partitions have quorum, the survivor is the one that fences first.
            sides = sides[:1]
        endings = [self._simulate_isolated_partition(side) for side in sides]
        loss = self._add_worst_effect_to_prediction(fault, endings, partitions.addresses)
        if loss.effect or partitions.kind != HOST:
            worst = max(endings[0].fencings, default=_FencingOutlook())
            return replace(loss, failing_device=worst.failing_device, lacks_device=worst.lacks_device)
        loss = self._apply_readiness_evidence(loss, endings[0])
        return loss if loss.effect else self._add_outage_time_to_prediction(loss, partitions, endings[0].plans)

    def predict_resource_failure(self, resource_id: str, rsc: Resource) -> FaultPrediction:
        fault = FaultPrediction(SERVICE, resource_id)
        stays_down = replace(fault, effect=DOWN, resources=(resource_id,))
        if not is_watched(rsc):
            why = "it has no monitor operation, so the failure goes unnoticed"
            return replace(stays_down, why=why) if len(self.services[resource_id]) == 1 else fault
        if self._recovering is None:
            self._recovering = self._primitives_certain_to_recover()
        loss = fault if resource_id in self._recovering else self._predict_failures(fault, [rsc])
        if loss.effect or self._evidence is None or len(self.services.get(resource_id, ())) > 1:
            return loss
        for objection in self._evidence.obstacles_on_node(resource_id, rsc.active_nodes[0].name):
            if objection.impact is Impact.WOULD_FAIL:
                return replace(stays_down, why=objection.detail)
        return loss

    def _predict_failures(self, fault: FaultPrediction, resources: Iterable[Resource]) -> FaultPrediction:
        root = simulate_monitor_failures(self._question, self.cluster, resources)
        return self._add_worst_effect_to_prediction(fault, [self._simulate_partition_outcome(root, ())])

    def _primitives_certain_to_recover(self) -> set[str]:
        """Return the ids of the primitives that would certainly recover from a failure.

        This saves one scheduler run for each of them. Most primitives are simply restarted on their node, and need no
        simulation. Other primitives cannot affect each other if no constraint links them to another resource. Their failures
        are simulated together, in one scheduler run.
        """
        root = self._question.root
        is_calm = root.get("have-quorum") in ("1", "true") or self.cluster.option("no-quorum-policy") == "ignore"
        if not is_calm or root.find("configuration/op_defaults//nvpair[@name='on-fail']") is not None:
            return set()
        ties = root.xpath("configuration/constraints/*[self::rsc_colocation or self::rsc_order]/descendant-or-self::*/@*")
        tied = {str(value) for value in ties} if isinstance(ties, list) else set()
        has_obstacle = any(rsc.blocked or not rsc.managed for rsc in walk_resources(self.cluster.resources))
        is_shared = self.cluster.option("placement-strategy") != "default" or root.find("configuration/tags/*") is not None
        found = set()
        independent = {}
        for name, rsc in self.primitives.items():
            is_tied = is_shared or not tied.isdisjoint(part.xml_id for part in self_and_ancestors(rsc))
            if _restarts_in_place(rsc) and not (has_obstacle and (is_tied or rsc.parent is not None)):
                found.add(name)
            elif not is_tied and rsc.parent is None and rsc.xml.get("template") is None:
                independent[name] = rsc
        if len(independent) > 1:
            together = self._predict_failures(FaultPrediction(SERVICE, ""), independent.values())
            found |= independent.keys() - set(together.resources)
        return found

    def _simulate_isolated_partition(self, partition: Partition) -> _PartitionOutcome:
        root = deepcopy(self._question.root)
        lost = [name for name in _online_members(self.cluster) if name not in partition.nodes]
        for name in lost:
            injected_events.inject_node_loss(root, name, is_fencing_enabled=self.cluster.fencing_enabled)
        for check, successor in self._checks.elections(lost):
            for pair in injected_events.node_state(root, successor).iterfind("transient_attributes//nvpair"):
                if pair.get("name") == check.attribute:
                    pair.set("value", "1")
        root.set("have-quorum", str(int(partition.is_quorate)))
        root.set("dc-uuid", next((node.id for node in self.cluster.nodes if node.name in partition.nodes), ""))
        ending = self._simulate_partition_outcome(root, lost)
        is_anything_managed = any(rsc.managed for rsc in walk_resources(self.cluster.resources) if not rsc.children)
        if self.cluster.fencing_enabled and not is_anything_managed:
            return ending._replace(obstacle=f"no resource is managed, so the cluster does not fence {english_list(lost)}")
        targets = ((plan, each.node) for plan in ending.plans for each in planned_fencings(plan))
        fencings = tuple(
            self._fencing_outlook(plan, node, partition) for plan, node in targets if not has_watchdog_fencing(root, node)
        )
        worst = max(fencings, default=_FencingOutlook())
        if worst.obstacle:
            return _PartitionOutcome(_nodes_by_service(self.cluster, lost), self._question, (), worst.obstacle, (worst,))
        return ending._replace(fencings=fencings)

    def _fencing_outlook(self, plan: Plan, target: str, partition: Partition) -> _FencingOutlook:
        """Rate the best way in which the nodes of `partition` could fence the node `target`."""
        ways = []
        for chain in fencing_alternatives(plan.fencing, target, "reboot"):
            devices = [
                [self._device_outlook(each.id.partition(":")[0], node, target) for node in each.nodes if node in partition.nodes]
                for each, _ in chain
            ]
            if all(devices):
                # A fence device needs to work on only one node, so rate each device by its best node (min).
                # A fencing level needs all of its devices, so rate the level by its worst device (max).
                ways.append(max(map(min, devices)))
        return min(
            ways, default=_FencingOutlook(f"no fencing device that the other hosts may use can fence {target}", lacks_device=True)
        )

    def _device_outlook(self, device: str, node: str, target: str) -> _FencingOutlook:
        if self._evidence is None:
            return _FencingOutlook()
        obstacles = self._evidence.obstacles_on_node(device, node) + self._evidence.obstacles_for_target(device, node, target)
        for obstacle in obstacles:
            if obstacle.impact is Impact.WOULD_FAIL:
                return _FencingOutlook(f"{target} cannot be fenced: {obstacle.detail}", failing_device=device)
        if self._evidence.has_failed(device, node):
            return _FencingOutlook(f"{target} cannot be fenced: the fence device {device} has failed on {node}")
        doubts = (f"{each.detail} ({each.advice.first})" for each in obstacles if doubt_text(each))
        doubt = next(doubts, "") or self._evidence.missing_evidence_message(device, node)
        if self._evidence.loses_power_with_target(device):
            return _FencingOutlook("", f"the fence device {device} loses power together with {target}", doubt)
        return _FencingOutlook(doubt=doubt)

    def _apply_readiness_evidence(self, prediction: FaultPrediction, outcome: _PartitionOutcome) -> FaultPrediction:
        """Check that the starts and promotions after a host's loss would succeed, and return the corrected `prediction`.

        The evidence comes from the nodes that would run these operations. A known obstacle marks the fault as harmful. Missing
        evidence marks the recovery as unproven.
        """
        if self._evidence is None:
            return prediction
        steps = [(recovery_step_of(action), action.node) for plan in outcome.plans for action in plan.graph.actions]
        takeovers = list(dict.fromkeys((step[0], node) for step, node in steps if step and step[1] in _TAKEOVER_OPERATIONS))
        instances = self._clone_instances_needed_for_takeover(self._evidence, takeovers)
        objections: list[Finding] = [
            *self._evidence.database_risks_if_node_is_lost(prediction.subject),
            *(objection for name, node in takeovers for objection in self._evidence.obstacles_on_node(name, node)),
            *(each for name, node in instances for each in self._evidence.obstacles_to_serving_more_clients(name, node)),
        ]
        for impact, effect in ((Impact.WOULD_FAIL, DOWN), (Impact.WOULD_LOSE_DATA, LOSES_DATA)):
            if found := [objection for objection in objections if objection.impact is impact]:
                resources = tuple(dict.fromkeys(objection.resource for objection in found))
                why = found[0].detail if len(resources) == 1 else f"for {resources[0]}, {found[0].detail}"
                return replace(prediction, effect=effect, resources=resources, why=why)
        needed = instances + [(name, prediction.subject) for name in self._self_recovering_databases(prediction.subject)]
        risk = max((each.power_risk for each in outcome.fencings), default="")
        doubts = (
            *(self._evidence.missing_evidence_message(name, node) for name, node in takeovers),
            *map(doubt_text, objections),
            *(
                no_readiness_results_text(name, node)
                for name, node in needed
                if self._evidence.lacks_readiness_results(name, node)
            ),
            risk and f"{risk} (crm doctor)",
            *(each.doubt for each in outcome.fencings),
        )
        return replace(prediction, unproven=tuple(dict.fromkeys(filter(None, doubts)))[:LISTED_NAMES_MAX], fencing_risk=risk)

    def _clone_instances_needed_for_takeover(
        self, evidence: TakeoverEvidence, takeovers: Sequence[tuple[str, str]]
    ) -> list[tuple[str, str]]:
        """Return (primitive id, node) for each running clone instance that a resource needs on its new node after a failover.

        A failover IP often leads clients to a cloned service without any constraint between the two. So a failover IP without
        a colocation constraint is assumed to need every clone without a colocation constraint.
        """
        clones = {
            name
            for name, rsc in self.primitives.items()
            if rsc.outermost_parent().clone is not None and rsc.agent not in (HEALTH_CHECK_AGENT, NOTIFY_AGENT)
        }
        loose_clones = [
            name for name in sorted(clones) if not _has_colocation_constraint(evidence.find_instance_of_primitive(name))
        ]
        found: dict[tuple[str, str], None] = {}
        for moved, node in takeovers if clones else ():
            rsc = evidence.find_instance_of_primitive(moved)
            if rsc is None:
                continue
            needed = [each.xml_id for each in resource_dependencies(rsc) if each.xml_id in clones]
            if rsc.agent[2] in ADDRESS_AGENTS and rsc.parent is None and not _has_colocation_constraint(rsc):
                needed = loose_clones
            found |= {(name, node): None for name in needed if node in self.services.get(name, ())}
        return list(found)

    def _self_recovering_databases(self, node: str) -> list[str]:
        """Return the node's resources that run or monitor a database with its own failover, such as Galera or Patroni."""
        names = [name for name, rsc in self.primitives.items() if rsc.agent[2] in _SELF_RECOVERING_AGENTS]
        return [
            *(name for name in names if node in self.services.get(name, ())),
            *(check.resource for check, _ in self._checks.elections([node])),
        ]

    def _simulate_partition_outcome(self, root: etree._Element, lost_nodes: Collection[str]) -> _PartitionOutcome:
        plans, end, _ = simulate_until_settled(self._question, root)
        question = replace(self._question, root=end)
        return _PartitionOutcome(_nodes_by_service(question.unpack(), lost_nodes), question, plans)

    def _add_worst_effect_to_prediction(
        self, fault: FaultPrediction, outcomes: Sequence[_PartitionOutcome], link_addresses: Sequence[str] = ()
    ) -> FaultPrediction:
        """Return a copy of the prediction `fault` that names the services which would run twice or, if none would, stay down.

        `outcomes` holds the final state of each partition. `link_addresses` are the members' addresses on a failed link.
        """
        found: dict[str, list[str]] = {TWICE: [], DOWN: []}
        whys = {TWICE: "both sides keep running, and neither is fenced"}
        for name, before in self.services.items():
            sides = [places for ending in outcomes if (places := ending.places.get(name))]
            promoted = [node for places in sides for node, is_promoted in places.items() if is_promoted]
            if not sides or (any(before.values()) and not promoted):
                found[DOWN].append(name)
            elif self._would_run_twice(name, len(sides), len(promoted)) and not self._depends_on_ip_unaffected_by_link(
                name, link_addresses
            ):
                found[TWICE].append(name)
        effect, names = next(((effect, names) for effect, names in found.items() if names), ("", []))
        if effect == DOWN and fault.subject:
            whys[DOWN] = outcomes[0].obstacle or _why_resource_is_down(outcomes[0].question, names[0], fault.subject)
        return replace(fault, effect=effect, resources=tuple(names), why=whys.get(effect, ""))

    def _would_run_twice(self, resource_id: str, partition_count: int, promoted_count: int) -> bool:
        """Return True if the service would run, or be promoted, in several partitions at once. A failover IP never would,
        because it checks by ARP that no other host has the address before it starts.
        """
        rsc = self.primitives.get(resource_id)
        if rsc is not None and rsc.outermost_parent().clone is None:
            return partition_count > 1 and not rsc.uses_builtin_ipaddr2
        return partition_count > 1 and promoted_count > sum(self.services[resource_id].values()) > 0

    def _depends_on_ip_unaffected_by_link(self, resource_id: str, link_addresses: Sequence[str]) -> bool:
        """Return True if the service depends on a failover IP whose network is not affected by the failed cluster link.

        Such a service does not run twice in a split brain. The other partition still gets ARP replies for the failover IP, so
        it starts neither the IP nor the service.
        """
        rsc = (
            self.primitives.get(resource_id) if self._evidence is None else self._evidence.find_instance_of_primitive(resource_id)
        )
        if rsc is None or not link_addresses or rsc.outermost_parent().clone is not None:
            return False
        addresses = (each for each in resource_dependencies(rsc, is_mandatory=True) if each.agent == FAILOVER_IP)
        return not all(_could_ip_be_in_same_network(rsc_params(self.cluster, each, None), link_addresses) for each in addresses)

    def _add_outage_time_to_prediction(
        self, prediction: FaultPrediction, partitions: PartitionsAfterFault, plans: Sequence[Plan]
    ) -> FaultPrediction:
        if partitions.address_ms is None or partitions.service_ms is None or partitions.fencing_ms is None or self._is_in_cloud:
            return prediction
        times = FailoverDelays(partitions.address_ms, partitions.service_ms, partitions.fencing_ms, partitions.promotion_ms)
        cost_ms, unmeasured = self._timer.outage(plans, times)
        if databases := self._self_recovering_databases(prediction.subject):
            cost_ms = max(cost_ms, times.address_ms)
            unmeasured = (*(f"the database's own recovery ({name})" for name in databases), *unmeasured)
        frozen = self._timer.outage(plans, times._replace(address_ms=times.address_ms + partitions.frozen_ms))
        return replace(prediction, cost_ms=cost_ms, unmeasured=unmeasured, frozen_cost_ms=frozen.cost_ms)


def _has_colocation_constraint(rsc: Resource | None) -> bool:
    return rsc is not None and bool(rsc.outermost_parent().this_with or rsc.outermost_parent().with_this)


def _could_ip_be_in_same_network(parameters: Mapping[str, str], addresses: Sequence[str]) -> bool:
    """Return True if the failover IP with these parameters shares a network with one of `addresses`.

    Also return True if the network of the failover IP is unknown.
    """
    try:
        network = ip_network(f"{parameters['ip']}/{parameters['cidr_netmask']}", strict=False)
        return network.num_addresses == 1 or any(ip_address(address) in network for address in addresses)
    except (KeyError, ValueError):
        return True


def _restarts_in_place(rsc: Resource) -> bool:
    """Return True if the resource would simply be restarted on its current node after a failed monitor.

    Such a failure cannot leave the resource stopped.
    """
    has_policy = any(op.get("on-fail") or op.find(".//nvpair[@name='on-fail']") is not None for op in rsc.ops_xml)
    if has_policy or rsc.outermost_parent().promotable or rsc.bundle() is not None or rsc.launched or not rsc.managed:
        return False
    has_failed = rsc.xml_id in map(resource_of_failure_attribute, rsc.active_nodes[0].attrs)
    return rsc.ban_after_failures > 1 and not has_failed and rsc.active_nodes[0].is_available()


def is_watched(rsc: Resource) -> bool:
    """Return True if the cluster would notice the death of the primitive."""
    return has_recurring_monitor(rsc) or rsc.uses_builtin_ipaddr2 or rsc.bundle() is not None


def running_service_primitives(cluster: Cluster) -> Iterator[Resource]:
    """Yield the healthy, running primitives that serve clients. Fencing devices and remote connections are excluded."""
    for rsc in walk_resources(cluster.resources):
        is_service = not (rsc.children or rsc.removed or rsc.fence_device or rsc.agent == REMOTE_CONNECTION_AGENT)
        if is_service and rsc.active_nodes and not rsc.failed:
            yield rsc


def _why_resource_is_down(scheduler_input: SchedulerInput, resource: str, failed_node: str) -> str:
    """Return why the resource is down, leaving out the obvious fact that the failed node is offline."""
    obvious = ExplanationClause(OFFLINE_PHRASE, (failed_node,))
    return join_clauses(clause for clause in Advisor(scheduler_input).why_unavailable(resource) if clause != obvious)


def _nodes_by_service(cluster: Cluster, lost_nodes: Collection[str]) -> ServicePlacements:
    """Return where each service runs, ignoring lost nodes. A clone or bundle counts as one service."""
    found: ServicePlacements = {}
    for rsc in running_service_primitives(cluster):
        for node in rsc.active_nodes:
            if node.name not in lost_nodes and not node.unclean:
                places = found.setdefault((rsc.bundle() or rsc).xml_id, {})
                places[node.name] = places.get(node.name, False) or rsc.role == Role.PROMOTED
    return found
