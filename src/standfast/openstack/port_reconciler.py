"""Keeps the Neutron ports in line with the configured failover IPs. It runs on the coordinator node.

This module schedules the read-and-correct passes (reconcile_round.py), limits their rate and logs their results. With
openstack-mode=pairs, addresses start, stop and move without waiting for a pass. An API error never moves an address.
"""

from __future__ import annotations

from dataclasses import replace
from random import Random

from standfast.base.dataclass import dataclass
from standfast.base.effects import SetTimer, TimerFired
from standfast.base.ids import US_PER_MS, US_PER_S
from standfast.base.report import LogReport, Report, notice
from standfast.openstack import address_moves, cloud_reports
from standfast.openstack.cloud_reports import CloudCache, ReconcileRoundOutcome, api_outage_report
from standfast.openstack.openstack_effects import (
    DEFAULT_API_CALL_TIMEOUT_MS,
    AddressesInUseElsewhere,
    AddressMoved,
    CallCloudApi,
    CloudApiReplied,
    HttpFault,
    HttpReply,
    HttpRequest,
    ReportAddressOwners,
    ReportBlockedPorts,
    RequestBatchGenerator,
)
from standfast.openstack.port_changes import nodes_holding_address_in_cloud
from standfast.openstack.reconcile_round import ReconcileRound
from standfast.openstack.wanted_addresses import AddressAllowMode, DesiredState

RECONCILER_CALL_TAG = "reconciler"
RECONCILE_INTERVAL_US = 10 * US_PER_S
RECONCILE_JITTER_US = 2 * US_PER_S
RECONCILE_DELAY_AFTER_CHANGE_US = 3 * US_PER_S // 2
FIRST_RECONCILE_DELAY_US = 3 * US_PER_S
"""The delay before a new coordinator first checks the Neutron ports, so that a failover in progress can finish.

There is no delay if moving a failover IP needs an API call.
"""
FULL_RECONCILE_INTERVAL_US = 600 * US_PER_S
FIRST_FULL_RECONCILE_DELAY_US = 30 * US_PER_S
"""The delay from a change until the next full check of Neutron, which also searches for ports that are no longer needed.

Neutron may return outdated data just after a change, so one search can miss such ports. The search is therefore repeated, and
the delay doubles each time, up to FULL_RECONCILE_INTERVAL_US.
"""
REFUSED_CHANGE_RETRY_INTERVAL_US = 20 * US_PER_S
OUTAGE_LOG_INTERVAL_US = 600 * US_PER_S
CALL_TIMEOUT_GRACE_MS = 2_000
CONSECUTIVE_WRITE_ROUNDS_MAX = 5
PENDING_API_CALLS_MAX = 512
EXTERNAL_IP_REMOVALS_COUNTED_MAX = 1_000
PERSISTENT_ERROR_CODES = tuple(
    f"openstack.{what}" for what in ("forbidden", "full", "refused", "floating-ip-left", "no-reservation")
)
"""The codes of errors that last until someone reconfigures the cloud.

A port change that failed with such an error is retried only every REFUSED_CHANGE_RETRY_INTERVAL_US.
"""
API_CALL_SPACING_US = US_PER_S
BACKOFF_INITIAL_US = 2 * US_PER_S
BACKOFF_US_MAX = 12 * US_PER_S
"""The longest delay before a failed OpenStack API call is retried.

It equals the normal polling interval. The API's recovery is therefore noticed within a minute, even if one call hangs.
"""
RETRY_AFTER_HEADER_US_MAX = 60 * US_PER_S
BACKOFF_JITTER_DIVISOR = 4
"""Limits the random extra delay before a retry: 4 means at most a quarter of the back-off delay."""


@dataclass(frozen=True, slots=True)
class DesiredStateChanged:
    """Event: the configuration that the Neutron ports should have has changed.

    `desired` is None if this node is not responsible for the ports. `local` is this node's name.
    """

    desired: DesiredState | None
    local: str


@dataclass(frozen=True, slots=True)
class ReconcileNow:
    """Event: check and correct the Neutron ports immediately."""


Event = DesiredStateChanged | ReconcileNow | CloudApiReplied | TimerFired
Effect = CallCloudApi | SetTimer | LogReport | AddressMoved | ReportBlockedPorts | ReportAddressOwners | AddressesInUseElsewhere


class Reconciler:
    """Periodically compares the Neutron ports with the desired state, and corrects them.

    One such pass is called a round. The next round begins RECONCILE_INTERVAL_US after a round without changes, and
    RECONCILE_DELAY_AFTER_CHANGE_US after a change. During an API outage the reconciler backs off. It makes at most one API
    call per second and node, besides the reads of crossed_writes.py.

    Invariants: a round runs only while there is a desired state, calls are made only during a round, and at most
    PENDING_API_CALLS_MAX calls are pending.
    """

    def __init__(self, seed: int) -> None:
        """Create an idle reconciler.

        `seed` randomises the retry delays, so that clusters hit by the same outage do not retry together.
        """
        self.outcome: ReconcileRoundOutcome | None = None
        """The result of the last check of the Neutron ports that OpenStack answered, or else of the first failed check."""

        self._desired: DesiredState | None = None
        self._local = ""
        self._memory = CloudCache()
        self._lanes = CallRateLimiter()
        self._pause = BackOff(seed)

        self._round: ReconcileRound | None = None
        self._steps: RequestBatchGenerator[ReconcileRoundOutcome] | None = None

        self._closed: ReportBlockedPorts | None = None
        self._owned: ReportAddressOwners | None = None
        self._taken = AddressesInUseElsewhere()

        self._waiting: list[tuple[int, HttpRequest]] = []
        self._in_flight: dict[int, tuple[HttpRequest, int]] = {}  # call number -> (request, deadline)
        self._answers: dict[int, HttpReply] = {}
        self._number = 0

        self._next_round_us = 0
        self._thorough_at_us = 0
        self._thorough_gap_us = FIRST_FULL_RECONCILE_DELAY_US
        self._is_stale = False
        self._writing_rounds = 0

        self._refused: dict[tuple[str, str], int] = {}
        self._logged: dict[tuple[str, str], Report] = {}
        self._seen_once: set[tuple[str, str]] = set()
        self._undone: dict[str, int] = {}
        self._outage: tuple[int, int] | None = None

        self._out: list[Effect] = []

    def step(self, now_us: int, event: Event) -> tuple[Effect, ...]:
        match event:
            case DesiredStateChanged(desired, local):
                self._on_desired_state_changed(now_us, desired, local)
            case ReconcileNow():
                self._next_round_us = min(self._next_round_us, now_us)
            case CloudApiReplied(owner, number, reply) if owner == RECONCILER_CALL_TAG:
                self._on_reply(now_us, number, reply)
        if self._desired is not None:
            self._run_due_work(now_us, self._desired)
        out, self._out = tuple(self._out), []
        return out

    def check(self) -> None:
        assert self._desired is not None or self._steps is None, "a round without a desired state"
        assert self._steps is not None or not (self._waiting or self._in_flight), "a call without a round"
        assert len(self._in_flight) + len(self._waiting) <= PENDING_API_CALLS_MAX

    # ---- what is wanted ----------------------------------------------------------------------------------------------

    def _on_desired_state_changed(self, now_us: int, desired: DesiredState | None, local_node: str) -> None:
        if desired == self._desired and local_node == self._local:
            return
        before, self._desired, self._local = self._desired, desired, local_node
        if desired is None or before is None or desired.cloud != before.cloud or desired.cluster != before.cluster:
            lasting = self._outage if desired is not None and before is not None else None
            self._forget_cloud_state()
            # If the OpenStack API was down before the settings changed, keep the time at which that outage began.
            # Backdate the outage's last log message, so that the next failed call is logged at once.
            self._outage = (lasting[0], lasting[0] - OUTAGE_LOG_INTERVAL_US) if lasting else None

        if desired is None:
            # This node no longer manages the Neutron ports, and another node may change them from now on.
            # So withdraw this node's report of which node's port has each failover IP.
            if before is not None and before.mode is AddressAllowMode.EXCLUSIVE:
                self._out.append(ReportAddressOwners((), "the ports have not been read yet"))
            self._abort_round()
            return

        self._out += [LogReport(report) for report in desired.remarks if before is None or report not in before.remarks]
        if before is not None:
            self._remember_removed_nodes(before, desired)
            self._remember_obsolete_vip_ports(desired)
            self._forget_blocked_ports_of_returned_nodes(desired)

        if (
            before is not None
            and _without_address_holders(before) == _without_address_holders(desired)
            and not self._failover_needs_api_call(desired)
        ):
            # With openstack-mode=pairs, a failover needs no API call, because every node's port already allows the addresses.
            return

        self._refused.clear()
        self._lanes.forget_idle_rate_limits((local_node, *(node.name for node in desired.nodes)), now_us)
        self._schedule_round(now_us, before, desired)
        if self._steps is not None:
            # The pending API calls were planned for the old desired state, so abandon this pass.
            # Only writes that were already sent are still awaited.
            self._is_stale = True
            self._waiting.clear()
            if not any(request.is_write for request, _ in self._in_flight.values()):
                self._abort_round()

    def _schedule_round(self, now_us: int, before: DesiredState | None, desired: DesiredState) -> None:
        """Schedule the next pass that reads and corrects the Neutron ports, after the desired state has changed.

        The pass begins at once if a node has just been lost. Otherwise it is delayed in two cases:

        - A new coordinator waits for FIRST_RECONCILE_DELAY_US, unless a failover needs an API call.
        - After failed API calls, the back-off delay stays in force.
        """
        if before is None or _without_address_holders(before) != _without_address_holders(desired):
            self._thorough_at_us, self._thorough_gap_us = now_us, FIRST_FULL_RECONCILE_DELAY_US

        known = {node.name for node in address_moves.lost_nodes(before)} if before is not None else set()
        has_lost = any(node.name not in known for node in address_moves.lost_nodes(desired))
        if before is None:
            self._next_round_us = now_us + (0 if has_lost or self._failover_needs_api_call(desired) else FIRST_RECONCILE_DELAY_US)
        elif self._pause.failures == 0 or has_lost:
            self._next_round_us = now_us

    def _failover_needs_api_call(self, desired: DesiredState) -> bool:
        """Return True if moving a failover IP needs an OpenStack API call.

        That is the case with openstack-mode=exclusive, or with a distributed router (DVR).
        """
        return (
            desired.mode is AddressAllowMode.EXCLUSIVE
            or desired.dvr == "true"
            or (desired.dvr == "auto" and self._memory.is_dvr is True)
        )

    def _forget_cloud_state(self) -> None:
        """Forget all that is cached about the Neutron ports, because the cloud's settings or the responsible node changed."""
        self._memory = CloudCache()
        self._refused.clear()
        self._logged.clear()
        self._seen_once.clear()
        self._undone.clear()
        self._pause.reset()
        self._outage = None
        self._writing_rounds = 0

    def _remember_removed_nodes(self, before: DesiredState, desired: DesiredState) -> None:
        """Remember the Neutron ports of nodes that left the configuration, so that their allowed address pairs get removed."""
        names = {node.name for node in desired.nodes}
        last = self.outcome.seen.of_node if self.outcome is not None else {}
        for node in before.nodes:
            if node.name not in names:
                for port in (*last.get(node.name, ()), *(nic.port for nic in node.nics if nic.port)):
                    self._memory.departed[port] = node.name

    def _forget_blocked_ports_of_returned_nodes(self, desired: DesiredState) -> None:
        """Make the next loss of a node block its ports afresh, even if no round runs while the node is back."""
        if self.outcome is None:
            return
        for node in desired.nodes:
            if not node.is_fenced:
                self._memory.closed.difference_update(self.outcome.seen.of_node.get(node.name, ()))

    def _remember_obsolete_vip_ports(self, desired: DesiredState) -> None:
        """Mark for deletion the Neutron ports that reserve failover IPs which are no longer configured."""
        desired_addresses = {item.address for item in desired.addresses}
        gone = [address for address in self._memory.vips if address not in desired_addresses]
        self._memory.leftovers += tuple(own for address in gone for own in self._memory.vips.pop(address))

    def _abort_round(self) -> None:
        """Abort the running reconciliation pass. Replies to its API calls that arrive later are ignored."""
        if self._steps is not None:
            self._steps.close()
        self._round, self._steps, self._is_stale = None, None, False
        self._waiting.clear()
        self._in_flight.clear()
        self._answers.clear()

    # ---- running a round ---------------------------------------------------------------------------------------------

    def _run_due_work(self, now_us: int, desired: DesiredState) -> None:
        """Do all work that is due, and set the timer for the next.

        Begin a scheduled check of the Neutron ports, time out late API calls, and send those that the rate limit allows.
        """
        if self._steps is None and now_us >= self._next_round_us:
            self._begin_round(now_us, desired)
        for number, (_, until_us) in list(self._in_flight.items()):
            if now_us >= until_us:
                self._on_reply(now_us, number, HttpReply(fault=HttpFault.TIMEOUT, detail="no answer from the worker"))
        for number, request in list(self._waiting):
            lane = request.lane or self._local
            if now_us >= self._lanes.next_call_allowed_us(lane):
                self._lanes.record_call(lane, now_us)
                self._waiting.remove((number, request))
                self._in_flight[number] = (request, now_us + (DEFAULT_API_CALL_TIMEOUT_MS + CALL_TIMEOUT_GRACE_MS) * US_PER_MS)
                self._out.append(CallCloudApi(RECONCILER_CALL_TAG, number, desired.cloud, request))

        times = [self._next_round_us] if self._steps is None else []
        times += [self._lanes.next_call_allowed_us(request.lane or self._local) for _, request in self._waiting]
        times += [until_us for _, until_us in self._in_flight.values()]
        if times:
            self._out.append(SetTimer(max(now_us, min(times))))

    def _begin_round(self, now_us: int, desired: DesiredState) -> None:
        is_thorough = now_us >= self._thorough_at_us
        if is_thorough:
            self._thorough_at_us = now_us + self._thorough_gap_us
            self._thorough_gap_us = min(self._thorough_gap_us * 2, FULL_RECONCILE_INTERVAL_US)
        self._refused = {key: until_us for key, until_us in self._refused.items() if now_us < until_us}
        self._round = ReconcileRound(desired, self._memory, is_thorough=is_thorough, blocked=self._refused, local=self._local)
        self._closed = self._owned = None
        self._steps = self._round.run_as_request_batches()
        self._advance_round(now_us, None)

    def _advance_round(self, now_us: int, answers: tuple[HttpReply, ...] | None) -> None:
        """Pass the API replies to the running reconciliation, then queue its next batch of requests or finish it."""
        assert self._steps is not None
        assert self._round is not None
        outcome, desired = self._round.outcome, self._round.desired
        try:
            batch = next(self._steps) if answers is None else self._steps.send(answers)
        except StopIteration:
            batch = None
        self._report_blocked_ports(outcome, desired)
        self._report_address_owners(outcome, desired)
        if batch is None:
            self._abort_round()
            self._on_round_ended(now_us, outcome)
            return
        self._answers.clear()
        for request in batch:
            self._number += 1
            self._waiting.append((self._number, request))

    def _report_blocked_ports(self, outcome: ReconcileRoundOutcome, desired: DesiredState) -> None:
        """With openstack-mode=fenced, report which ports of lost nodes are blocked, or that OpenStack is unavailable.

        The report is sent as soon as the result is known, because resource starts wait for it.
        """
        said = outcome.closed
        if said is None and outcome.outage is not None and address_moves.lost_nodes(desired):
            said = ReportBlockedPorts((), outcome.detail or "OpenStack gives no usable answer")
        if said is not None and said != self._closed:
            self._closed = said
            self._out.append(said)

    def _report_address_owners(self, outcome: ReconcileRoundOutcome, desired: DesiredState) -> None:
        """With openstack-mode=exclusive, report which node's Neutron port has each failover IP.

        The start of a failover IP waits for this report, so the report is updated after every API read and write.
        """
        if desired.mode is not AddressAllowMode.EXCLUSIVE or (outcome.outage is None and not outcome.seen.vips):
            return
        if outcome.outage is not None:
            said = ReportAddressOwners((), outcome.detail or "OpenStack gives no usable answer")
        else:
            reports = [trouble.report for trouble in outcome.troubles]
            # Also list the changes that Neutron rejected in earlier passes and that have not been retried yet.
            reports += [self._logged[key] for key in self._refused if key in self._logged]
            why = "; ".join(dict.fromkeys(report.as_one_line() for report in reports))
            owners = [
                (item.address, node)
                for item in desired.addresses
                for node in nodes_holding_address_in_cloud(item, desired, outcome.seen)
            ]
            said = ReportAddressOwners(tuple(sorted(owners)), why)
        if said != self._owned:
            self._owned = said
            self._out.append(said)

    def _on_reply(self, now_us: int, call_number: int, reply: HttpReply) -> None:
        if self._in_flight.pop(call_number, None) is None:
            return
        self._answers[call_number] = reply
        if self._in_flight or self._waiting:
            return
        if self._is_stale:
            self._abort_round()
            self._next_round_us = now_us
            return
        in_order = tuple(self._answers[key] for key in sorted(self._answers))
        self._advance_round(now_us, in_order)

    # ---- how a round ended -------------------------------------------------------------------------------------------

    def _on_round_ended(self, now_us: int, outcome: ReconcileRoundOutcome) -> None:
        self.outcome = outcome if outcome.outage is None or self.outcome is None else self.outcome
        self._out += [LogReport(report) for report in outcome.done]
        self._out += [AddressMoved(address, node) for address, node in outcome.moved]
        if outcome.outage is not None:
            self._thorough_at_us, self._thorough_gap_us = now_us, FIRST_FULL_RECONCILE_DELAY_US
            self._next_round_us = now_us + self._pause.next_delay_after_failure(outcome.retry_after_s)
            self._log_outage(now_us, outcome)
            return

        if self._outage is not None:
            lasted_s = (now_us - self._outage[0]) // US_PER_S
            self._out.append(LogReport(notice("openstack.back", f"OpenStack answers again, after {lasted_s} s")))
            self._outage = None

        self._log_externally_removed_addresses(outcome)
        self._report_addresses_used_elsewhere(outcome)
        self._log_address_problems(now_us, outcome)
        self._writing_rounds = self._writing_rounds + 1 if outcome.writes else 0
        if outcome.writes:
            self._thorough_at_us = min(self._thorough_at_us, now_us + FIRST_FULL_RECONCILE_DELAY_US)
            self._thorough_gap_us = FIRST_FULL_RECONCILE_DELAY_US

        if not outcome.writes:
            self._pause.reset()
            self._next_round_us = now_us + RECONCILE_INTERVAL_US + self._pause.jitter(RECONCILE_JITTER_US)
        elif self._writing_rounds <= CONSECUTIVE_WRITE_ROUNDS_MAX:
            self._pause.reset()
            self._next_round_us = now_us + RECONCILE_DELAY_AFTER_CHANGE_US
        else:  # Another client keeps undoing the changes to the ports, or the changes have no effect, so back off.
            self._next_round_us = now_us + self._pause.next_delay_after_failure()

        if self._refused:  # Retry rejected changes when they are due, even if that is before the next regular reconciliation.
            again_us = max(min(self._refused.values()), now_us + RECONCILE_DELAY_AFTER_CHANGE_US)
            self._next_round_us = min(self._next_round_us, again_us)

    def _log_outage(self, now_us: int, outcome: ReconcileRoundOutcome) -> None:
        since_us, told_us = self._outage or (now_us, now_us - OUTAGE_LOG_INTERVAL_US)
        if now_us - told_us >= OUTAGE_LOG_INTERVAL_US:
            told_us = now_us
            self._out.append(LogReport(api_outage_report(outcome, (now_us - since_us) // US_PER_S)))
        self._outage = (since_us, told_us)

    def _report_addresses_used_elsewhere(self, outcome: ReconcileRoundOutcome) -> None:
        """Tell the cluster which failover IPs are already used by something else in OpenStack, if that list has changed.

        An IP is not listed if a cluster node's Neutron port already has it as an allowed address pair.
        """
        used = {trouble.address: trouble.report.why for trouble in outcome.troubles if trouble.report.code == "openstack.used"}
        is_let_through = [ip for ip in used for port in outcome.seen.ports.values() if port.has_address_pair_for(ip)]
        taken = AddressesInUseElsewhere(tuple((ip, why) for ip, why in used.items() if ip not in is_let_through))
        if taken != self._taken:
            self._taken = taken
            self._out.append(taken)

    def _log_externally_removed_addresses(self, outcome: ReconcileRoundOutcome) -> None:
        for node, port, lost in outcome.undone:
            times = self._undone[port.id] = min(self._undone.get(port.id, 0) + 1, EXTERNAL_IP_REMOVALS_COUNTED_MAX)
            self._out.append(LogReport(cloud_reports.externally_removed_ips_warning(node, port, lost, times)))

    def _log_address_problems(self, now_us: int, outcome: ReconcileRoundOutcome) -> None:
        """Log each problem with a failover IP once, and again when it is resolved.

        A node's missing Neutron port is logged only when it is found missing a second time, because nodes need a moment to
        report their ports.
        """
        now: dict[tuple[str, str], Report] = {}
        for trouble in outcome.troubles:
            now.setdefault(trouble.key, trouble.report)
            if trouble.report.code in PERSISTENT_ERROR_CODES:
                self._refused[trouble.key] = now_us + REFUSED_CHANGE_RETRY_INTERVAL_US
        for key, report in now.items():
            if report != self._logged.get(key) and (report.code != "openstack.no-port" or key in self._seen_once):
                self._logged[key] = report
                self._out.append(LogReport(report))
        self._seen_once = set(now)
        for key in [key for key in self._logged if key not in now and key not in self._refused]:
            address, node = key
            what = f"{address} is correct again in OpenStack" + (f" on {node}" if node else "")
            self._out.append(LogReport(notice("openstack.mended", what)))
            del self._logged[key]


def _without_address_holders(desired: DesiredState) -> DesiredState:
    return replace(desired, addresses=tuple(replace(item, holder="") for item in desired.addresses))


class CallRateLimiter:
    """Keeps OpenStack API calls at least API_CALL_SPACING_US apart.

    Each call belongs to a group (`lane`), such as the calls for one node. The groups are limited separately.
    """

    def __init__(self) -> None:
        self._next_us: dict[str, int] = {}

    def next_call_allowed_us(self, lane: str) -> int:
        """Return the earliest time for the next API call in the group `lane`, or 0 if that group has made no call."""
        return self._next_us.get(lane, 0)

    def record_call(self, lane: str, now_us: int) -> None:
        assert now_us >= self.next_call_allowed_us(lane), f"the lane {lane!r} was not free"
        self._next_us[lane] = now_us + API_CALL_SPACING_US

    def forget_idle_rate_limits(self, lanes: tuple[str, ...], now_us: int) -> None:
        """Free the rate-limit entries that no longer delay any API call, except those of the call groups in `lanes`."""
        self._next_us = {lane: at for lane, at in self._next_us.items() if lane in lanes or at > now_us}


class BackOff:
    """Exponential back-off with jitter. A delay is at most BACKOFF_US_MAX plus jitter, unless the cloud asks for more."""

    def __init__(self, seed: int) -> None:
        self._random = Random(seed)
        self.failures = 0

    def next_delay_after_failure(self, retry_after_s: int | None = None) -> int:
        """Record a failure, and return the next delay in microseconds.

        The delay that the cloud asks for (`retry_after_s`) is honoured up to RETRY_AFTER_HEADER_US_MAX.
        """
        pause_us = min(BACKOFF_INITIAL_US << min(self.failures, 16), BACKOFF_US_MAX)
        self.failures += 1
        if retry_after_s is not None:
            pause_us = max(pause_us, min(retry_after_s * US_PER_S, RETRY_AFTER_HEADER_US_MAX))
        return pause_us + self.jitter(pause_us // BACKOFF_JITTER_DIVISOR)

    def reset(self) -> None:
        self.failures = 0

    def jitter(self, below_us: int) -> int:
        return self._random.randrange(max(1, below_us))
