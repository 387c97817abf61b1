"""Turns a manager's events into history entries.

Each node records its own actions. Events that all members see, such as fencing, are recorded by the first member of the view.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import field, replace
from typing import TYPE_CHECKING, Any

from msgspec.structs import asdict

from standfast.base import node_attributes
from standfast.base.agent_names import ADDRESS_AGENTS
from standfast.base.cib_values import is_true
from standfast.base.cluster_events import (
    ClusterEvent,
    FencingChanged,
    OperationEvent,
    OperationFinished,
    OperationStarted,
    TransitionChanged,
    ViewChanged,
)
from standfast.base.dataclass import dataclass
from standfast.base.exit_reasons import MANAGER_UNRESPONSIVE_REASON, NO_EXIT_REASON, ExitReason, ReasonCode
from standfast.base.ids import US_PER_MS, US_PER_S
from standfast.base.primitive_settings import ParameterReader, agent_of, meta_attributes_of, parameters_of, uses_builtin_ipaddr2
from standfast.base.report import Report, Severity
from standfast.base.routed_by import ROUTED_BY_PARAMETER
from standfast.history.history_entries import (
    ADDRESS_RELEASED_REPORT_CODES,
    CHECKED,
    CONTACT_REPORT_CODES,
    FAILED,
    LOST,
    MOVED,
    PAUSE_REPORT_CODE,
    NodeLossTimestamps,
    OutageOnset,
    TakeoverTimeline,
    rounded_ms,
    truncate_for_entry,
    without_numbers,
)

if TYPE_CHECKING:
    from lxml import etree


MONITOR_OPERATION = "monitor"
OPERATIONS_THAT_SHOW_RESOURCE_STATE = ("start", "stop", "promote", "demote", "migrate_to", "migrate_from", MONITOR_OPERATION)

CACHE_ITEMS_MAX = 1000
"""The maximum number of items in each of the observer's caches, such as those of outages and agent output."""
REPEATED_REPORT_SUPPRESS_US = 60 * US_PER_S
REPEATED_LINK_CHANGE_SUPPRESS_US = 10 * US_PER_S
"""A loss of the carrier and a new contact are recorded more often, because an outage may begin or end with them."""
TAKEOVER_AFTER_NODE_LOSS_US_MAX = 3600 * US_PER_S
"""A resource start counts as a takeover from a lost node only within this time after the loss."""
STOP_BLAMED_ON_FAILURE_WINDOW_US = 5 * US_PER_S
"""How long after a step in the recovery of a failed resource other stops on that node count as part of the recovery.

For example, the stop of a crashed database's failover IP is then recorded as a failure and not as a planned move.
"""
EARLY_ROUTE_US_MAX = 5 * US_PER_S
"""A route can arrive before the cluster has recorded the start of its address, but not by more than this."""
HELD_BACK_RESULT_US_MIN = 100 * US_PER_MS
"""A result that takes this long to come back through the cluster was held back, as by a silent member or a change of the view."""
HEALTHY_EXIT_CODES = {"monitor": (0, 8, 190, 191)}
"""The exit codes of a recurring monitor that are not failures: running, promoted, and their degraded variants."""
RECORDED_SEVERITIES = (Severity.WARNING, Severity.ERROR, Severity.CRITICAL)
RECORDED_NOTICE_CODES = (
    "config.changed",
    "config.confirmed",
    "controller.manager-awaited",
    "controller.stopped",
    "engine.blip",
    "engine.unsteady",
    "ip.adopted",
    "openstack.back",
    "openstack.floating-ip-moved",
    *CONTACT_REPORT_CODES,
)
"""The codes of the notices that are recorded in the history. Warnings and errors are always recorded."""
MANAGER_LOST_REPORT_CODES = ("controller.manager-absent", "controller.manager-awaited")
"""The codes of the log messages which say that a member has lost its manager. Its keeper then removes its addresses."""
UNRECORDED_REPORT_CODES = ("executor.unwatched",)
"""The codes of log messages that are left out of the history, because a more detailed message covers the same event."""
CODES_LOGGED_BY_ALL_MEMBERS = (
    "cib.conflict",
    "cib.older-gave-way",
    "config.confirmed",
    "config.restart-needed",
    "config.taken-back",
)
"""The codes of reports that every member logs at the same time. Only the first member of the view records them, so that the
history has no duplicates.
"""


@dataclass(frozen=True, slots=True)
class ResourceFacts:
    """The facts about a resource that the history needs from the CIB.

    - `address` is the IP address if the resource is a failover IP, and "" otherwise.
    - `active_on` lists the nodes on which the resource was running after its last finished operation.
    - `against` has a (node, reason) pair for each node on which a health check of the resource is failing.
    - `unmanaged_on` lists the members whose manager process is not running or is hung.
    - `is_routed` means that clients reach the failover IP only when its provider routes it to the holder.
    - `failed_run_ms` is how long the last failed operation ran, which is long if the service hung.
    - `link_patience_us` is how long a node may be silent, or its link dark, before the cluster acts on that.
    - `is_promotable` means that the resource starts as a replica, and serves only after a promotion.
    """

    address: str = ""
    active_on: tuple[str, ...] = ()
    against: tuple[tuple[str, str], ...] = ()
    unmanaged_on: tuple[str, ...] = ()
    is_routed: bool = False
    failed_run_ms: int = 0
    link_patience_us: int = 0
    is_promotable: bool = False


class ResourceFactsIndex:
    """Looks up what the history needs to know about resources in one version of the CIB. One change may stop a thousand."""

    def __init__(self, root: etree._Element) -> None:
        self._root = root
        self._primitives = {each.get("id"): each for each in root.iterfind("configuration/resources//primitive")}
        self._records_by_node = {
            state.get("uname", ""): {each.get("id"): each for each in state.iter("lrm_resource")}
            for state in root.iterfind("status/node_state")
        }
        self._failing_checks = node_attributes.failing_checks(root)
        without_manager = root.iterfind("status/node_state[@in_ccm='true'][@crmd='offline']")
        self._unmanaged_on = tuple(state.get("uname", "") for state in without_manager)

    def facts_of(self, resource: str) -> ResourceFacts:
        """Return the facts about `resource`. The CIB keeps the last status of a lost node, so `active_on` can include it."""
        records = self._records_by_node.items()
        active_on = tuple(node for node, by_id in records if resource in by_id and _is_lrm_resource_running(by_id[resource]))
        primitive = self._primitives.get(resource)
        parameters = parameters_of(primitive) if primitive is not None and agent_of(primitive)[2] in ADDRESS_AGENTS else {}
        is_routed = primitive is not None and uses_builtin_ipaddr2(primitive) and bool(parameters.get(ROUTED_BY_PARAMETER))
        checks = node_attributes.failing_checks_by_node(self._root, resource, self._failing_checks)
        entries = (entry for _, by_id in records for entry in by_id.get(resource, ()))
        failures = [entry for entry in entries if entry.get("id") == f"{resource}_last_failure_0"]
        last = max(failures, key=lambda entry: _whole_number(entry, "last-rc-change"), default=None)
        run_ms = 0 if last is None else _whole_number(last, "exec-time")
        facts = ResourceFacts(
            _failover_ip_in(parameters), active_on, tuple(checks.items()), self._unmanaged_on, is_routed, run_ms
        )
        return replace(facts, is_promotable=primitive is not None and _is_promotable(primitive))


def _is_promotable(primitive: etree._Element) -> bool:
    clone = next(primitive.iterancestors("clone", "master"), None)
    return clone is not None and (clone.tag == "master" or is_true(meta_attributes_of(primitive).get("promotable", "")))


def _whole_number(element: etree._Element, name: str) -> int:
    text = element.get(name, "")
    return int(text) if text.isdecimal() else 0


def failover_ips_by_resource(root: etree._Element) -> dict[str, str]:
    """Return the address of each failover IP, by resource id."""
    found = root.iterfind("configuration/resources//primitive")
    reader = ParameterReader()
    addresses = (primitive for primitive in found if agent_of(primitive)[2] in ADDRESS_AGENTS)
    return {primitive.get("id", ""): _failover_ip_in(reader.parameters_of(primitive)) for primitive in addresses}


def _failover_ip_in(parameters: dict[str, str]) -> str:
    return parameters.get("ip") or parameters.get("ipv6addr") or ""


def _is_lrm_resource_running(lrm_resource: etree._Element) -> bool:
    ended = [
        op
        for op in lrm_resource.iterfind("lrm_rsc_op")
        if op.get("operation") in OPERATIONS_THAT_SHOW_RESOURCE_STATE and op.get("op-status") != "-1"
    ]
    last = max(ended, key=lambda op: int(op.get("call-id") or 0), default=None)
    if last is None or last.get("operation") in ("stop", "migrate_to"):
        return False
    return last.get("rc-code") in ("0", "8", "190", "191") or last.get("operation") != MONITOR_OPERATION


@dataclass(frozen=True, slots=True)
class PendingHistoryEntry:
    """A history entry that is about to be stored.

    `known` holds the fields that are already known. `about` names the lost nodes that the entry concerns. The method `facts`
    returns the complete fields, including how long each lost node had been silent. `loss_times` are readings that the entry has
    kept while it was held back. They count before later ones, which may be of another loss. `late_us` is how long
    ago the event happened.
    """

    kind: str
    known: Mapping[str, Any]
    about: tuple[str, ...] = ()
    takeover: TakeoverTimeline | None = None
    seen_us: int = 0
    loss_times: Mapping[str, NodeLossTimestamps] = field(default_factory=dict)
    late_us: int = 0

    def facts(self, loss_times: Mapping[str, NodeLossTimestamps]) -> dict[str, Any]:
        """Return all fields to store for this history entry.

        For an entry about lost nodes, `loss_times` supplies how long each node had been silent.
        """
        if self.takeover is not None:
            return {**self.known, **self.takeover.facts({**loss_times, **self.loss_times})}
        facts = dict(self.known)
        for node in self.about:
            times = loss_times.get(node, NodeLossTimestamps())
            if 0 < times.heard_us <= self.seen_us:
                silences = facts.setdefault("silent_ms_max" if times.is_earliest else "silent_ms", {})
                silences[node] = (self.seen_us - times.heard_us) // US_PER_MS
        return facts


class HistoryObserver:
    """Decides which of a manager's events become history entries. `local` is this node's name.

    Each method takes the monotonic time and returns the entries to store. Invariants: all state is bounded, and a repeated
    report is recorded at most once a minute, except for a change of a link, a loss of a manager, and a pause.
    """

    def __init__(self, local: str) -> None:
        self.local = local
        self._members: tuple[str, ...] = ()
        self._lost: dict[str, int] = {}
        self._unmanaged_us: dict[str, int] = {}
        """When the manager of each node was last declared lost. The node's keeper gave up its addresses then."""
        self._outages: dict[str, OutageOnset] = {}
        self._ended_leases: dict[str, OutageOnset] = {}
        self._suspensions: dict[str, OutageOnset] = {}
        """When this node's keeper last let go of each address, for whatever reason."""
        self._asked: dict[str, int] = {}
        self._up_since_us: dict[str, int] = {}
        """When each resource came up on this node, until the cluster has reported that result."""
        self._suspended: dict[str, str] = {}
        """Maps each suspended failover IP to its node. Only a monitor or a probe will report that it has come up."""
        self._unanswered_starts: dict[str, str] = {}
        """Maps each resource to the node of a start that this member runs. A change of the view can swallow the result."""
        self._succeeded_us: dict[tuple[str, str], int] = {}
        """When an operation of a resource was last reported as a success on a node. A monitor reports only its changes."""
        self._sources: dict[str, str] = {}
        """The node from which each resource is being live-migrated. Stopping the resource there is not an outage."""
        self._failed_starts: dict[str, str] = {}
        self._outputs: dict[tuple[str, str], str] = {}
        self._last_recorded_us: dict[str, int] = {}
        # Maps each node with a recent failure to (time of its last recovery step, failed resource, reason of the failure).
        self._recoveries: dict[str, tuple[int, str, str]] = {}
        self._awaiting_route: dict[str, PendingHistoryEntry] = {}
        """The takeovers of routed addresses that are up on this node, and that the provider does not route here yet."""
        self._routed_us: dict[str, int] = {}
        self._routed_since_stop: dict[str, None] = {}
        """The addresses that the provider has routed to this node since it last let go of them, and has not routed away again.

        A takeover of such an address is not recorded as unrouted, even if the route arrived before the takeover began to wait.
        """
        self._view_us = self._decided_us = 0
        self._manager_lost_us = -TAKEOVER_AFTER_NODE_LOSS_US_MAX

    @property
    def is_first_in_member_list(self) -> bool:
        """Return True if this node is first in the list of cluster members.

        Only that node records the events that all members see, so that the history has no duplicates.
        """
        return self._members[:1] == (self.local,)

    def check(self) -> None:
        assert all(len(cache) <= CACHE_ITEMS_MAX for cache in vars(self).values() if isinstance(cache, dict)), "a cache overflows"

    def needs_resource_facts(self, event: OperationEvent) -> bool:
        """Return True if `on_event` needs the resource's facts from the CIB for this event.

        Most events are successful probes and monitors, for which the lookup would cost more than the operation.
        """
        if not isinstance(event, OperationFinished):
            return event.operation == "stop"
        if is_failure(event):
            return True
        is_start = self._shows_start(event) or self._is_down_after_failure_on(event.resource, event.node)
        return is_start and self._is_local_event(event)

    # The shared default argument is safe, because ResourceFacts is immutable.
    def on_event(
        self,
        now_us: int,
        event: ClusterEvent,
        service: ResourceFacts = ResourceFacts(),  # noqa: B008
    ) -> tuple[PendingHistoryEntry, ...]:
        """Return the history entries for a cluster event.

        `service` describes the event's resource. Pass it if `needs_resource_facts` returned True.
        """
        match event:
            case ViewChanged():
                return self._on_view(now_us, event)
            case TransitionChanged() if event.is_running:
                self._decided_us = now_us
            case OperationStarted():
                self._on_action_started(now_us, event, service)
            case OperationFinished() if not self._tells_of_ended_suspension(event):
                has_ended_here = self._is_local_event(event) and (event.operation == "stop" or is_failure(event))
                unrouted = self._stop_awaiting_route(now_us, event.resource) if has_ended_here else ()
                entries = self._on_action_ended(now_us, event, service)
                return *unrouted, *(self._hold_back_until_routed(now_us, entries) if service.is_routed else entries)
            case FencingChanged() if self.is_first_in_member_list:
                return (PendingHistoryEntry("fencing", asdict(event)),)
        return ()

    def on_report(
        self, now_us: int, report: Report, reason: ExitReason = NO_EXIT_REASON, *, without_manager: tuple[str, ...] = ()
    ) -> tuple[PendingHistoryEntry, ...]:
        """Return the entry, if any, that records a report from this node's log. `reason` is that of its LogReport.

        For the report of a lost manager, `without_manager` names the members that have none.
        """
        if report.code in MANAGER_LOST_REPORT_CODES:
            self._manager_lost_us = now_us
            for node in without_manager:
                store_in_bounded_cache(self._unmanaged_us, node, now_us)
        elif report.code in ADDRESS_RELEASED_REPORT_CODES:
            self._on_address_released(now_us, report, reason)
        elif report.code == "route.arrived":
            return self._on_route_arrived(now_us, report.where)
        elif report.code == "route.lost":
            self._routed_since_stop.pop(report.where, None)
            outage = OutageOnset(now_us, FAILED, self.local, "the provider routed it elsewhere; timed from when that was noticed")
            takeover = TakeoverTimeline(report.where, "", outage, 0, 0, 0, now_us)
            store_in_bounded_cache(self._awaiting_route, report.where, PendingHistoryEntry("taken", {}, (), takeover))
        if (
            report.severity not in RECORDED_SEVERITIES and report.code not in RECORDED_NOTICE_CODES
        ) or report.code in UNRECORDED_REPORT_CODES:
            return ()
        if report.code in CODES_LOGGED_BY_ALL_MEMBERS and not self.is_first_in_member_list:
            return ()
        pattern = f"{report.code} {report.as_one_line()}"
        if report.code not in CODES_LOGGED_BY_ALL_MEMBERS:
            pattern = without_numbers(pattern)
        if report.code in ADDRESS_RELEASED_REPORT_CODES:
            pattern += f" {report.where}"  # An outage counts from this entry, so that of vip2 is no repeat of vip1's.
        last_us = self._last_recorded_us.get(pattern)
        is_link_change = report.code in ("ip.blip", *CONTACT_REPORT_CODES)
        suppress_us = REPEATED_LINK_CHANGE_SUPPRESS_US if is_link_change else REPEATED_REPORT_SUPPRESS_US
        if last_us is not None and now_us - last_us < suppress_us and not (reason.paused_ms or without_manager):
            return ()
        store_in_bounded_cache(self._last_recorded_us, pattern, now_us)
        about = {"resource": report.where} if report.code in ADDRESS_RELEASED_REPORT_CODES else {}
        facts = {
            "code": report.code,
            "severity": report.severity.value,
            "text": truncate_for_entry(report.as_one_line()),
            **about,
            **({"has_lost_carrier": True} if about and reason.has_lost_carrier else {}),
            **({"without_manager": without_manager} if without_manager else {}),
        }
        return (PendingHistoryEntry("report", facts | ({"paused_ms": reason.paused_ms} if reason.has_lease_ended else {})),)

    def on_pause(self, report: Report, paused_ms: int, timeout_us: int) -> tuple[PendingHistoryEntry, ...]:
        """Return the entry for a pause that an address has outlasted, unless the cluster tolerates a silence of that length."""
        if paused_ms * US_PER_MS < timeout_us:
            return ()
        facts = {"code": PAUSE_REPORT_CODE, "severity": Severity.WARNING.value, "text": truncate_for_entry(report.as_one_line())}
        return (PendingHistoryEntry("report", facts | {"resource": report.where, "paused_ms": paused_ms}),)

    def on_started_here(self, up_us: int, resource: str) -> None:
        """Note that the keeper or an agent has brought `resource` up at `up_us`. The cluster may report that much later."""
        store_in_bounded_cache(self._up_since_us, resource, up_us)

    def on_address_resumed(self, now_us: int, resource: str, resource_facts: ResourceFacts) -> tuple[PendingHistoryEntry, ...]:
        """Return the entry for a suspended address that is back, unless a monitor has reported the suspension.

        That monitor reports the return too. None has if the suspension was brief, or if the address is unmanaged.
        """
        self.on_started_here(now_us, resource)
        suspension = self._suspensions.pop(resource, None)
        outage = self._ended_leases.pop(resource, None) or (None if self._suspended.get(resource) == self.local else suspension)
        if outage is None or self._is_down_after_failure_on(resource, self.local):
            return ()
        takeover = TakeoverTimeline(resource, resource_facts.address, outage, 0, 0, 0, now_us)
        entries = (PendingHistoryEntry("taken", {}, (), takeover),)
        return tuple(self._hold_back_until_routed(now_us, entries)) if resource_facts.is_routed else entries

    def _on_address_released(self, now_us: int, report: Report, reason: ExitReason) -> None:
        self._ended_leases.pop(report.where, None)
        self._up_since_us.pop(report.where, None)
        self._routed_since_stop.pop(report.where, None)  # Another node may take the route, and this node would not notice.
        outage = OutageOnset(now_us, FAILED, self.local, report.why, unnoticed_us=reason.paused_ms * US_PER_MS)
        store_in_bounded_cache(self._suspensions, report.where, outage)
        if reason.has_lease_ended:
            store_in_bounded_cache(self._ended_leases, report.where, outage)

    def on_resources_added(self, resources: Collection[str]) -> None:
        """Forget the outages of the deleted resources that had these ids, so that a first start does not count as a move."""
        self._outages = {resource: outage for resource, outage in self._outages.items() if resource not in resources}

    def on_agent_failed(self, resource: str, operation: str, output: str) -> None:
        """Remember a failed agent's output, so that it can be added to the entry for the failure."""
        store_in_bounded_cache(self._outputs, (resource, operation), truncate_for_entry(output.strip()))

    def keep_loss_times(self, loss_times: Mapping[str, NodeLossTimestamps]) -> None:
        """Copy the times of the old holder's loss into each takeover that still waits for its route.

        Call this before each new view. If the old holder is lost again, the engine reports only the times of the later loss.
        """
        for resource, entry in self._awaiting_route.items():
            own = {node: loss_times[node] for node in entry.about if node in loss_times}
            self._awaiting_route[resource] = replace(entry, loss_times={**own, **entry.loss_times})

    def on_manager_ending(self, now_us: int) -> tuple[PendingHistoryEntry, ...]:
        """Return the takeovers that still wait for their routes, because the next manager will not know of them."""
        return tuple(entry for resource in tuple(self._awaiting_route) for entry in self._stop_awaiting_route(now_us, resource))

    def _hold_back_until_routed(self, now_us: int, entries: Iterable[PendingHistoryEntry]) -> Iterator[PendingHistoryEntry]:
        """Yield the entries of a routed address, except a takeover whose route has yet to arrive.

        That takeover is recorded when the route arrives, or when the address or the manager ends without it.
        """
        for entry in entries:
            if entry.takeover is None:
                yield entry
            elif now_us - self._routed_us.pop(entry.takeover.resource, -EARLY_ROUTE_US_MAX) < EARLY_ROUTE_US_MAX:
                yield _with_route(entry)
            else:
                store_in_bounded_cache(self._awaiting_route, entry.takeover.resource, entry)

    def _on_route_arrived(self, now_us: int, resource: str) -> tuple[PendingHistoryEntry, ...]:
        store_in_bounded_cache(self._routed_since_stop, resource, None)
        entry = self._awaiting_route.pop(resource, None)
        if entry is None or entry.takeover is None:
            store_in_bounded_cache(self._routed_us, resource, now_us)
            return ()
        return (_with_route(replace(entry, takeover=replace(entry.takeover, routed_us=now_us))),)

    def _stop_awaiting_route(self, now_us: int, resource: str) -> tuple[PendingHistoryEntry, ...]:
        entry = self._awaiting_route.pop(resource, None)
        if entry is None or entry.takeover is None:
            return ()
        until_us = 0 if resource in self._routed_since_stop else now_us
        return (replace(entry, takeover=replace(entry.takeover, unrouted_until_us=until_us)),)

    def _on_view(self, now_us: int, event: ViewChanged) -> tuple[PendingHistoryEntry, ...]:
        self._members = event.members
        self._view_us = now_us
        for node in event.lost:
            store_in_bounded_cache(self._lost, node, now_us)
        for node in self._members:
            self._lost.pop(node, None)
        if 2 * len([node for node in event.joined if node != self.local]) >= len(self._members):
            # At least half of the members are new to this node, so this node must have been cut off from them.
            # Forget the resource outages seen during that time, because the other members recorded what really happened.
            self._outages.clear()
        return (PendingHistoryEntry("view", asdict(event), event.lost, seen_us=now_us),)

    def _on_action_started(self, now_us: int, event: OperationStarted, resource_facts: ResourceFacts) -> None:
        resource, node = event.resource, event.node
        self._extend_recovery_window(now_us, resource, node)
        if event.operation == "start" and self._is_local_event(event):
            store_in_bounded_cache(self._asked, resource, now_us)
            self._up_since_us.pop(resource, None)
            store_in_bounded_cache(self._unanswered_starts, resource, node)
        elif event.operation == "migrate_to":
            store_in_bounded_cache(self._sources, resource, node)
        elif (
            event.operation == "stop"
            and self._is_down_after_failure_on(resource, node)
            and self._runs_on_other_member(resource_facts, node)
        ):
            # Cancel the outage that this node's failure report began, because the resource runs on another member.
            # A rejoining node reports its resource as failed before it learns that another member has taken over.
            del self._outages[resource]
        elif event.operation != "stop" or resource in self._outages or self._sources.get(resource) == node:
            return
        elif self._failed_starts.pop(resource, None) == node:
            return  # This stop only cleans up. Nothing was served, so no outage begins.
        elif not self._runs_on_other_member(resource_facts, node):
            recovered_us, failed, why = self._recoveries.get(node, (-STOP_BLAMED_ON_FAILURE_WINDOW_US, "", ""))
            if now_us - recovered_us < STOP_BLAMED_ON_FAILURE_WINDOW_US:
                why = why if failed == resource else f"{failed} had failed"
                store_in_bounded_cache(self._outages, resource, OutageOnset(now_us, FAILED, node, why, failed=failed))
            else:
                store_in_bounded_cache(
                    self._outages, resource, OutageOnset(now_us, MOVED, node, check=dict(resource_facts.against).get(node, ""))
                )

    def _on_action_ended(
        self, now_us: int, event: OperationFinished, resource_facts: ResourceFacts
    ) -> tuple[PendingHistoryEntry, ...]:
        resource, operation, node, rc = event.resource, event.operation, event.node, event.rc
        if operation in ("start", "stop") and self._unanswered_starts.get(resource) == node:
            del self._unanswered_starts[resource]
        if is_failure(event):
            self._sources.pop(resource, None)
            store_in_bounded_cache(self._recoveries, node, (now_us, resource, truncate_for_entry(event.reason.text)))
            return self._on_failure(now_us, event, resource_facts)
        store_in_bounded_cache(self._succeeded_us, (resource, node), now_us)
        self._extend_recovery_window(now_us, resource, node)
        if self._shows_start(event):
            return self._on_resource_started(now_us, event, resource_facts)
        if operation in ("promote", "demote") and self._is_local_event(event):
            return (PendingHistoryEntry(f"{operation}d", {"resource": resource, **_remote_node_field(event)}),)
        if operation == "migrate_from":
            return self._on_migrated(now_us, event)
        if event.interval_ms and operation == "monitor" and rc == 0 and self._is_down_after_failure_on(resource, node):
            return self._on_resource_started(now_us, event, ResourceFacts(resource_facts.address))
        if operation == "stop" and self._is_local_event(event):
            self._up_since_us.pop(resource, None)
            self._routed_us.pop(resource, None)
            self._routed_since_stop.pop(resource, None)
        if operation == "stop" and self._sources.get(resource) == node:
            del self._sources[resource]
        elif operation == "stop" and self._is_local_event(event):
            return (
                PendingHistoryEntry("released", {"resource": resource, **_failure_reason(event), **_remote_node_field(event)}),
            )
        return ()

    def _shows_start(self, success: OperationFinished) -> bool:
        """Return True for a start, and for the probe or monitor that finds the outcome of a start.

        That happens if the start's result was lost with a coordinator or a view, or if a failover IP was suspended.
        """
        starting_on = (self._suspended.get(success.resource), self._unanswered_starts.get(success.resource))
        if success.node in starting_on and success.operation == "monitor":
            return success.rc == 0
        outage = self._outages.get(success.resource)
        is_found = success.is_probe and success.rc == 0 and outage is not None and outage.node != success.node
        return success.operation == "start" or is_found

    def _extend_recovery_window(self, now_us: int, resource: str, node: str) -> None:
        """Note that the cluster is still recovering `resource`, if that resource has failed on `node`.

        For the next STOP_BLAMED_ON_FAILURE_WINDOW_US, the history attributes stops of other resources on `node` to that failure.
        """
        if node in self._recoveries and self._is_down_after_failure_on(resource, node):
            self._recoveries[node] = now_us, *self._recoveries[node][1:]

    def _is_down_after_failure_on(self, resource: str, node: str) -> bool:
        """Return True if `resource` is currently down because it failed on `node`."""
        outage = self._outages.get(resource)
        return outage is not None and outage.cause == FAILED and outage.node == node

    def _runs_on_other_member(self, resource_facts: ResourceFacts, node: str) -> bool:
        """Return True if the resource is running on a member other than `node`.

        That happens if `node` was stalled, and has not yet learned that another member has taken the resource over.
        """
        return any(
            other != node and other in self._members for other in {*resource_facts.active_on} - {*resource_facts.unmanaged_on}
        )

    def _tells_of_ended_suspension(self, event: OperationFinished) -> bool:
        """Return True for a late report of a suspension whose end the keeper has told of, and whose outage is on record."""
        resource = event.resource
        is_own_monitor = event.operation == "monitor" and event.node == self.local
        is_back = resource in self._up_since_us and resource not in self._outages and resource not in self._suspended
        return is_own_monitor and ReasonCode.SUSPENDED in event.reason.codes and is_back

    def _is_local_event(self, event: OperationEvent) -> bool:
        """Return True if the event happened on this node, or on a Pacemaker Remote node whose connection runs on this node."""
        return event.member == self.local

    def _on_resource_started(
        self, now_us: int, event: OperationFinished, resource_facts: ResourceFacts
    ) -> tuple[PendingHistoryEntry, ...]:
        resource, node = event.resource, event.node
        outage = self._outages.pop(resource, None)
        asked_us = self._asked.pop(resource, 0)
        self._ended_leases.pop(resource, None)
        self._suspended.pop(resource, None)
        self._failed_starts.pop(resource, None)
        self._unanswered_starts.pop(resource, None)
        if not self._is_local_event(event):
            return ()
        others = [other for other in resource_facts.active_on if other != node]
        gone = [
            other
            for other in others
            if now_us - self._lost.get(other, -TAKEOVER_AFTER_NODE_LOSS_US_MAX) < TAKEOVER_AFTER_NODE_LOSS_US_MAX
        ]
        unmanaged = [other for other in others if other in resource_facts.unmanaged_on]
        beside = [other for other in others if other not in (*gone, *unmanaged) and (outage is None or other != outage.node)]
        if beside or resource_facts.is_promotable:
            outage = None  # Neither one more instance of a clone nor a replica ends an outage.
        elif gone and (outage is None or _is_outdated_by_loss(outage, self._lost[gone[0]], resource_facts)):
            outage = self._onset_of_loss(resource, gone[0], is_address=bool(resource_facts.address))
        elif unmanaged and outage is None and now_us - self._manager_lost_us < TAKEOVER_AFTER_NODE_LOSS_US_MAX:
            outage = OutageOnset(self._manager_lost_us, LOST, unmanaged[0], MANAGER_UNRESPONSIVE_REASON)
        elif outage is not None and outage.cause == MOVED:
            outage = _attribute_outage_to_health_check(outage, node, resource_facts)
        up_us, late_us = self._up_since_us.pop(resource, 0), 0
        if up_us and resource_facts.address and not resource_facts.is_routed:
            late_us = now_us - max(up_us, outage.began_us if outage else 0)
            late_us = late_us if late_us >= HELD_BACK_RESULT_US_MIN else 0
        elif outage is not None and outage.cause != LOST and event.is_probe:
            # The result of the start was lost, so the start may have ended right after its order.
            unsure_us = now_us - max(asked_us, outage.began_us)
            outage = replace(outage, began_us=outage.began_us + unsure_us, unnoticed_us=outage.unnoticed_us + unsure_us)
        steps_us = self._view_us, self._decided_us, asked_us, now_us - late_us
        takeover = TakeoverTimeline(resource, resource_facts.address, outage, *steps_us)
        about = (outage.node,) if outage is not None and outage.cause == LOST and not outage.reason else ()
        known = {**_remote_node_field(event), **({"runs_elsewhere": True} if beside and not resource_facts.address else {})}
        known |= {"as_replica": True} if resource_facts.is_promotable else {}
        known |= {"late_ms": rounded_ms(late_us)} if late_us else {}
        return (PendingHistoryEntry("taken", known, about, takeover, late_us=late_us),)

    def _onset_of_loss(self, resource: str, node: str, *, is_address: bool) -> OutageOnset:
        """Return the onset on a lost node. An address has ended earlier if the node was without its manager before."""
        unmanaged_us = self._unmanaged_us.get(node, 0)
        if is_address and self._succeeded_us.get((resource, node), 0) < unmanaged_us <= self._lost[node]:
            return OutageOnset(unmanaged_us, LOST, node, MANAGER_UNRESPONSIVE_REASON)
        return OutageOnset(self._lost[node], LOST, node)

    def _on_migrated(self, now_us: int, event: OperationFinished) -> tuple[PendingHistoryEntry, ...]:
        """Record a completed live migration, which involves no outage."""
        resource = event.resource
        source = self._sources.get(resource, "")
        if not source or not self._is_local_event(event):
            return ()
        takeover = TakeoverTimeline(resource, "", OutageOnset(now_us, MOVED, source), self._view_us, self._decided_us, 0, now_us)
        return (PendingHistoryEntry("taken", _remote_node_field(event), (), takeover),)

    def _on_failure(
        self, now_us: int, event: OperationFinished, resource_facts: ResourceFacts
    ) -> tuple[PendingHistoryEntry, ...]:
        resource, operation, node = event.resource, event.operation, event.node
        reason, outage = truncate_for_entry(event.reason.text), self._outages.get(resource)
        if operation == "monitor" and outage is None and not self._runs_on_other_member(resource_facts, node):
            unnoticed_us = min(_unnoticed_us(event, resource_facts), now_us - self._succeeded_us.get((resource, node), 0))
            onset = OutageOnset(now_us, FAILED, node, reason, unnoticed_us=unnoticed_us)
            if node == self.local:
                # The result comes through the engine, which may have hung since long before. The keeper's report has not waited.
                onset = self._ended_leases.get(resource, onset)
            store_in_bounded_cache(self._outages, resource, onset)
        # The resource was stopped for a planned move but then failed to start, so the outage now counts as a failure.
        elif operation == "start" and outage is not None and outage.cause == MOVED:
            self._outages[resource] = replace(outage, cause=FAILED, reason=reason)
        elif operation == "start" and outage is None:
            store_in_bounded_cache(self._failed_starts, resource, node)
        if ReasonCode.SUSPENDED in event.reason.codes:
            store_in_bounded_cache(self._suspended, resource, node)
        output = self._outputs.pop((resource, operation), "")
        if not self._is_local_event(event):
            return ()
        facts = {"resource": resource, "operation": operation, "interval_ms": event.interval_ms, "rc": event.rc}
        return (
            PendingHistoryEntry(
                "failed",
                {**facts, **_failure_reason(event), **_remote_node_field(event), **({"output": output} if output else {})},
            ),
        )


def _with_route(takeover: PendingHistoryEntry) -> PendingHistoryEntry:
    return replace(takeover, known={**takeover.known, "has_route": True})


def _is_outdated_by_loss(outage: OutageOnset, lost_us: int, resource_facts: ResourceFacts) -> bool:
    """Return True if `outage` counts from an event after the last heartbeat of the holder, which was lost at `lost_us`.

    An order to stop that was sent during the holder's silence may never have arrived.
    """
    silence_us = resource_facts.link_patience_us if outage.cause == MOVED else 0
    return outage.began_us > lost_us - silence_us


def _unnoticed_us(failure: OperationFinished, resource_facts: ResourceFacts) -> int:
    """Return how long a resource may have been down before its monitor failed.

    The keeper waits for no monitor, and gives a reason. An address that fails without one was unwatched, as with `native=false`.
    """
    if not (resource_facts.address and failure.reason.text):
        return (failure.interval_ms + resource_facts.failed_run_ms) * US_PER_MS
    return resource_facts.link_patience_us if ReasonCode.CUT_OFF in failure.reason.codes else failure.reason.late_ms * US_PER_MS


def _attribute_outage_to_health_check(outage: OutageOnset, node: str, resource_facts: ResourceFacts) -> OutageOnset:
    """Return `outage` with a failed health check as its cause, if such a check explains why the resource now starts on `node`.

    There are two such cases. The check is failing on the resource's old node but not on `node`. Or the resource restarts on
    its old node, where the check had failed and now passes.
    """
    against = dict(resource_facts.against)
    why = against.get(outage.node) or (outage.check if outage.node == node else "")
    return replace(outage, cause=CHECKED, reason=truncate_for_entry(why)) if why and node not in against else outage


def store_in_bounded_cache(cache: dict[Any, Any], key: Any, value: Any) -> None:
    """Store the value, and evict the oldest item if there are more than CACHE_ITEMS_MAX."""
    cache.pop(key, None)
    cache[key] = value
    if len(cache) > CACHE_ITEMS_MAX:
        del cache[next(iter(cache))]


def _remote_node_field(event: OperationEvent) -> dict[str, str]:
    """Return {"on": node name} for the history entry if the event happened on a remote node, and otherwise an empty dict."""
    return {"on": event.node} if event.through else {}


def is_failure(event: OperationFinished) -> bool:
    """Return True if the event reports a failed operation or a suspended failover IP.

    A probe never counts as failed. Nor does a cancellation, whose exit code is the one that its monitor was expected to give.
    """
    if event.is_probe or event.operation == "cancel":
        return False
    return event.rc not in HEALTHY_EXIT_CODES.get(event.operation, (0,)) or ReasonCode.SUSPENDED in event.reason.codes


def _failure_reason(event: OperationFinished) -> dict[str, str]:
    return {"reason": truncate_for_entry(event.reason.text)} if event.reason.text else {}
