"""The manager's interface to the address keeper, the process that holds the failover IPs.

This module tracks open requests, removes stray copies of an address, and retries starts that failed for a temporary reason. It
is the only place that converts the executor's RunNativeOperation into RunIpOperation, the format of keeper.sock.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from enum import Enum

from standfast.agents.ip.ip_effects import (
    KeeperClusterSettings,
    KeeperRequest,
    ManagerConnected,
    RestartAddressAnnouncements,
    RunIpOperation,
)
from standfast.agents.ip.ipaddr2_parameters import parse_ip_only
from standfast.base.dataclass import dataclass
from standfast.base.effects import SetTimer, Timer, TimerFired
from standfast.base.exit_reasons import ReasonCode
from standfast.base.ids import US_PER_S
from standfast.base.operations import (
    CancelNativeOperation,
    NativeOperationDone,
    NativeResourceStateChanged,
    OperationRequest,
    Rc,
    RunNativeOperation,
    StartMayBeRetried,
)
from standfast.cib import element_lookup
from standfast.cib.document_choice import Configuration, configuration_epochs
from standfast.controller.controller import Controller
from standfast.controller.node.unwatched_addresses import UnwatchedAddresses
from standfast.controller.node_effects import KeeperConnected, ToKeeper
from standfast.openstack import wanted_addresses
from standfast.openstack.openstack_effects import AddressMoved

Input = NativeOperationDone | NativeResourceStateChanged | KeeperConnected | TimerFired
Effect = ToKeeper | NativeOperationDone | NativeResourceStateChanged | StartMayBeRetried | SetTimer


class KeeperRequestTracker:
    """Tracks the open requests to the address keeper, and resends them if the keeper process is replaced.

    Invariant: a request is stored exactly until it is answered or cancelled. The executor limits the number of requests.
    """

    def __init__(self, controller: Controller) -> None:
        """Keep a reference to `controller`, which this class queries but never modifies."""
        self._controller = controller
        self._was_connected = False
        self._policy = KeeperClusterSettings(is_allowed=False)
        self._waiting: dict[int, RunIpOperation] = {}
        self._rechecks: set[int] = set()  # The open requests that come from `_starts`, not from the executor.
        self._starts = FailedIpStartRechecker()
        self._unwatched = UnwatchedAddresses()
        self._configuration: Configuration | None = None
        self._resources: dict[str, tuple[str, ...]] = {}
        """A cache that maps each IP address to the ids of the failover IP resources that are configured with it.

        The cache is valid for the configuration version in `_configuration`.
        """

    def messages_for_keeper(self, request: RunNativeOperation | KeeperRequest | AddressMoved) -> Iterator[ToKeeper]:
        """Yield the message to send to the address keeper for a request from another part of the manager."""
        match request:
            case RunNativeOperation(run, operation):
                request = self._waiting[run] = self._to_keeper_message(run, operation)
            # Track the request until it is answered, unless its run id is 0, which means that no answer is expected.
            case RunIpOperation(run) if run:
                self._waiting[run] = request
            case CancelNativeOperation(run):
                self._waiting.pop(run, None)
            case KeeperClusterSettings():
                yield from self._unwatch_deleted_addresses(request)
                self._policy = request
            case AddressMoved(_, node):
                if node != self._controller.identity.name:
                    return
                # OpenStack has only just allowed the address on this node. It dropped the earlier gratuitous ARPs,
                # so send them again.
                request = RestartAddressAnnouncements()
        yield ToKeeper(request)
        if isinstance(request, KeeperClusterSettings):
            yield from self._watch_unmanaged_addresses()

    def step(self, now_us: int, event: Input) -> Iterator[Effect]:
        """Handle a message from the keeper or a timer. Operation results are passed on to the executor."""
        match event:
            case NativeOperationDone():
                yield from self._on_result(now_us, event)
            case NativeResourceStateChanged():
                if ReasonCode.COPY_FOUND in event.reason_codes:
                    yield from self._on_address_added_externally(event.resource, event.stray_address)
                else:
                    yield event
            # Tell the address keeper whether this manager has just started, then resend the quorum policy and open requests.
            case KeeperConnected():
                first = ManagerConnected(
                    is_new=not self._was_connected, wants_reports=True, prepares_takeovers=True, wants_link_state=True
                )
                self._was_connected = True
                yield from (ToKeeper(first), ToKeeper(self._policy), *map(ToKeeper, self._waiting.values()))
                self._unwatched.on_keeper_replaced()
                yield from self._watch_unmanaged_addresses()
            case TimerFired():
                yield from self._recheck_failed_starts(now_us)

    def _to_keeper_message(self, run_id: int, request: OperationRequest) -> RunIpOperation:
        """Convert an executor request to a RunIpOperation that also lists other resources with the same address.

        Two resources share an address by mistake or after a rename. agents/ip/failover_ips.py handles both cases.
        """
        resource = request.resource
        action = request.action
        names = self._resources_with_address(str(parse_ip_only(request.parameters) or ""))
        others = tuple(name for name in names if name != resource)
        heir = ""
        if others and action == "stop" and resource not in names:
            # The failover IP's resource was renamed, so stopping the old name may leave the address up for the new name.
            # That is safe only if the new name has no history on this node: the cluster then probes here before any start.
            state = element_lookup.node_state(self._controller.cib.root, str(self._controller.identity.id))
            known: set[str | None] = set()
            if state is not None:
                known = {each.get("id") for each in state.iterfind("lrm/lrm_resources/lrm_resource")}
            heir = next((name for name in others if name not in known), "")
        return RunIpOperation(
            run_id,
            resource,
            action,
            request.parameters,
            request.timeout_ms,
            request.handover,
            request.is_probe,
            others,
            heir,
            request.is_restart,
            request.transition_key if request.successor else "",
            is_no_host_lost=action == "start" and self._controller.is_no_host_lost,
        )

    def _resources_with_address(self, address: str) -> tuple[str, ...]:
        cib = self._controller.cib
        configuration = configuration_epochs(cib.version)
        if configuration != self._configuration:
            self._configuration = configuration
            self._resources = {}
            for found in wanted_addresses.configured_addresses(cib.root, []):
                self._resources[found.address] = (*self._resources.get(found.address, ()), found.resource)
        return self._resources.get(address, ())

    def _on_result(self, now_us: int, result: NativeOperationDone) -> Iterator[Effect]:
        operation = self._waiting.pop(result.run, None)
        if operation is None:
            return
        if operation.run in self._rechecks:
            self._rechecks.remove(operation.run)
            if (obstacle := self._starts.on_check_result(operation, result)) is not None:
                yield StartMayBeRetried(operation.resource, obstacle.cleared_text)
            return
        if operation.action == "start":
            self._starts.on_start_result(now_us, operation, result)
            yield from self._starts.next_check_timer(now_us)
        self._unwatched.on_result(operation, result.rc)
        if operation.probe:
            yield from self._watch_unmanaged_addresses()
        yield result

    def _watch_unmanaged_addresses(self) -> Iterator[ToKeeper]:
        if self._unwatched.is_empty:
            return
        # Use the list that the keeper has, which can lag behind the CIB. The keeper leases every address that is not on it.
        unmanaged = self._policy.unmanaged or ()
        yield from map(ToKeeper, self._unwatched.take_watch_requests(unmanaged))

    def _unwatch_deleted_addresses(self, new_policy: KeeperClusterSettings) -> Iterator[ToKeeper]:
        root = self._controller.cib.root
        no_longer_unmanaged = set(self._policy.unmanaged or ()).difference(new_policy.unmanaged or ())
        if not no_longer_unmanaged:
            return
        deleted = no_longer_unmanaged.difference(each.get("id") for each in root.iterfind("configuration/resources//primitive"))
        yield from map(ToKeeper, self._unwatched.take_unwatch_requests(deleted, self._is_address_configured))

    def _is_address_configured(self, ip: str) -> bool:
        return bool(self._resources_with_address(ip))

    def _on_address_added_externally(self, resource: str, address: str) -> Iterator[Effect]:
        """Handle the address of a failover IP that another program has added to an interface of this host.

        Remove the address from this host only if the cluster manages the resource and runs it on another node.
        """
        controller = self._controller
        root = controller.cib.root
        is_configured = any(
            (each.resource, each.address) == (resource, address) for each in wanted_addresses.configured_addresses(root, [])
        )
        if (
            is_configured
            and controller.is_running_on_another_node(resource)
            and resource not in controller.managers.settings.unmanaged_resources(controller.identity.id)
        ):
            yield ToKeeper(RunIpOperation(0, resource, "remove-copy", (("ip", address),), 0))

    def _recheck_failed_starts(self, now_us: int) -> Iterator[Effect]:
        for resource in self._starts.resources:
            if not self._controller.is_banned_by_failed_start(resource):
                self._starts.stop_rechecking(resource)
            elif self._starts.is_address_in_use_elsewhere(resource) and self._controller.is_running_on_another_node(resource):
                yield StartMayBeRetried(resource, "the cluster now manages its address")
        for question in self._starts.take_due_checks(now_us):
            self._rechecks.add(question.run)
            yield from self.messages_for_keeper(question)
        yield from self._starts.next_check_timer(now_us)


class TransientStartFailure(Enum):
    """A temporary reason why a failover IP failed to start: its network was down, or another host had its address.

    Each value has three parts: the text to log when the problem is gone, the interval between checks, and how many checks in a
    row must succeed.
    """

    NETWORK = ("its network is back", 5 * US_PER_S, 2)
    IN_USE = ("no other host has its address any more", 2 * US_PER_S, 1)

    def __init__(self, cleared_text: str, every_us: int, successes_needed: int) -> None:
        self.cleared_text = cleared_text
        self.every_us = every_us
        self.successes_needed = successes_needed


@dataclass(frozen=True, slots=True)
class _FailedStartRecheck:
    """The state of the periodic check of whether a failover IP can start again after a temporary failure.

    `successes` counts the consecutive successful checks, and the next check is due at `due_us`.
    """

    start: RunIpOperation
    obstacle: TransientStartFailure
    due_us: int
    successes: int = 0


class FailedIpStartRechecker:
    """Checks periodically whether failover IPs that failed to start on this node for a temporary reason could start now.

    A failed start bans a resource from its node until an administrator cleans it up. Suppose that one node's network is
    restarted today and the other's next month. Both nodes would be banned, and the address would stay down. The same happens
    if another host used the address for a while (keepalived, a cloned machine). Neither case is a fault of the node.

    The address keeper performs the checks. After a network failure, two checks in a row must pass, in case the interface is
    flapping. After an address conflict, one round of unanswered probes is enough.

    A check uses the negated run id of the failed start, so each new check replaces the previous one.

    Invariant: there is at most one check per address, and none for an address that has started since.
    """

    def __init__(self) -> None:
        self._waiting: dict[str, _FailedStartRecheck] = {}

    @property
    def next_check_us(self) -> int | None:
        return min((one.due_us for one in self._waiting.values()), default=None)

    def next_check_timer(self, now_us: int) -> tuple[SetTimer, ...]:
        if self.next_check_us is None:
            return ()
        return (SetTimer(max(now_us, self.next_check_us), Timer.ADDRESS_RECHECK),)

    @property
    def resources(self) -> tuple[str, ...]:
        return tuple(self._waiting)

    def is_address_in_use_elsewhere(self, resource: str) -> bool:
        """Return True if the resource failed to start because another host was using its address."""
        one = self._waiting.get(resource)
        return one is not None and one.obstacle is TransientStartFailure.IN_USE

    def on_start_result(self, now_us: int, start: RunIpOperation, result: NativeOperationDone) -> None:
        self._waiting.pop(start.resource, None)
        obstacle = _transient_failure_reason(result)
        if obstacle is not None:
            self._waiting[start.resource] = _FailedStartRecheck(start, obstacle, now_us + obstacle.every_us)

    def stop_rechecking(self, resource: str) -> None:
        """Stop checking whether `resource` could start again. Call this when it is cleaned up or deleted."""
        self._waiting.pop(resource, None)

    def take_due_checks(self, now_us: int) -> tuple[RunIpOperation, ...]:
        due = [one for one in self._waiting.values() if now_us >= one.due_us]
        for one in due:
            self._waiting[one.start.resource] = replace(one, due_us=now_us + one.obstacle.every_us)
        return tuple(replace(one.start, run=-one.start.run, action="validate-all") for one in due)

    def on_check_result(self, check: RunIpOperation, result: NativeOperationDone) -> TransientStartFailure | None:
        """Record the result of a check of whether a failover IP can start again after a temporary failure.

        Return the reason for the failure if the problem is now gone, otherwise None.

        The caller reports the recovery, but that report can get lost while the members resynchronize the CIB. So every later
        successful check returns the reason again, until `stop_rechecking` is called.
        """
        one = self._waiting.get(check.resource)
        if one is None:
            return None
        # After a start that failed because the network was down, "address in use" also counts as a successful check.
        # That result means that another host answered the ARP probe, so the network is back.
        is_whole = not result.rc or (one.obstacle is TransientStartFailure.NETWORK and ReasonCode.IN_USE in result.reason_codes)
        good = one.successes + 1 if is_whole else 0
        self._waiting[check.resource] = replace(one, successes=good)
        if good < one.obstacle.successes_needed:
            return None
        return one.obstacle


def _transient_failure_reason(result: NativeOperationDone) -> TransientStartFailure | None:
    if result.rc == Rc.NOT_INSTALLED:
        return TransientStartFailure.NETWORK
    if result.rc and ReasonCode.IN_USE in result.reason_codes:
        return TransientStartFailure.IN_USE
    return None
