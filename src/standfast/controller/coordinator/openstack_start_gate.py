"""Delays resource starts until OpenStack is ready, and sends the desired address assignments to the openstack package.

A delayed start belongs to the running transition and counts as in progress. If the plan changes, the start is withdrawn.
"""

from __future__ import annotations

from collections.abc import Callable
from enum import Enum, auto

from lxml.etree import _Element as Element

from standfast.base.agent_names import FAILOVER_IP
from standfast.base.dataclass import dataclass
from standfast.base.effects import SetTimer
from standfast.base.ids import US_PER_S
from standfast.base.quoting import quoted
from standfast.base.report import error, notice
from standfast.cib.change_format import Operation
from standfast.cib.cib_document import Cib
from standfast.controller import cib_queries, status_records
from standfast.controller.coordinator.planning_loop import (
    Coordinator,
    CoordinatorFeedback,
    DelayedStartCancelled,
    DelayedStartReleased,
    ExecuteAction,
    PlanAgain,
)
from standfast.controller.outgoing_messages import OutgoingMessages
from standfast.controller.present_managers import LocalNodeIdentity, PresentManagers
from standfast.openstack import wanted_addresses
from standfast.openstack.neutron_api import canonical_address
from standfast.openstack.openstack_effects import AddressesInUseElsewhere, ReportAddressOwners, ReportBlockedPorts
from standfast.openstack.openstack_node import CloudConfigChanged
from standfast.openstack.wanted_addresses import lost_node_names
from standfast.scheduler.plan_result import Action

START_DELAY_US_MAX = 60 * US_PER_S
DELAYED_START_LOG_THRESHOLD_US = 10 * US_PER_S
"""After a start has waited this long for OpenStack, the reason is logged as an error."""
DELAYED_START_LOG_INTERVAL_US = 600 * US_PER_S


@dataclass(frozen=True, slots=True)
class _DelayedStart:
    start: ExecuteAction
    address: str
    until_us: int


class _OpenstackStartBlocker(Enum):
    """The condition in OpenStack that keeps a failover IP from starting."""

    NOT_ON_PORT = auto()
    NOT_BLOCKED = auto()
    TAKEN = auto()


@dataclass(frozen=True, slots=True)
class _StartDelayReason:
    """The reason why the start of the failover IP `address` must wait for OpenStack.

    Depending on `code`, `subject` names the node that is to start the IP, the lost nodes, or whoever else uses the address.
    """

    code: _OpenstackStartBlocker
    address: str
    subject: str

    def __str__(self) -> str:
        """Return the end of the sentence "It waits until OpenStack ..."."""
        match self.code:
            case _OpenstackStartBlocker.NOT_ON_PORT:
                return f"shows {self.address} as an address of {self.subject}'s port"
            case _OpenstackStartBlocker.NOT_BLOCKED:
                return f"blocks {self.address} on {self.subject}, which is lost"
            case _OpenstackStartBlocker.TAKEN:
                return f"has {self.address} free: {self.subject}"


class CloudStartGate:
    """Delays the start of a failover IP until OpenStack is ready for it. The condition depends on the mode:

        mode fenced      the address is blocked at the ports of all lost nodes
        mode exclusive   the address is a fixed IP of the starting node's port
        any mode         nothing else in the cloud uses the address

    There is no bypass. While the OpenStack API is unreachable the address stays down, which is the purpose of
    these modes. After START_DELAY_US_MAX the start is withdrawn with an error, and a new plan is requested once the cloud
    confirms. A node does not count as lost if a device fenced it, if it left cleanly, or after `crm node clearstate`.

    Limits: a start stays queued only while its action is in progress, so the queue holds at most the failover IP starts of
    one transition. A waiting time outlives its transition, but is kept for only one node per address. The waiting time of an
    address that is no longer configured is dropped when the next transition has to wait.

    Invariants (`check`): each delayed start is stored under its action id. Each address has at most one waiting time, and
    the time of a log message is kept only with a waiting time.
    """

    def __init__(self, coordinator: Coordinator, out: OutgoingMessages) -> None:
        self._coordinator = coordinator
        self._out = out
        self._blocked_addresses: frozenset[tuple[str, str]] = frozenset()
        self._owned: frozenset[tuple[str, str]] = frozenset()
        self._used_elsewhere: dict[str, str] = {}
        self._why = ""
        self._held: dict[int, _DelayedStart] = {}
        self._since_us: dict[tuple[str, str], int] = {}
        self._logged_at_us: dict[tuple[str, str], int] = {}
        self._needs_replan = False

    def on_cloud_report(self, event: ReportBlockedPorts | ReportAddressOwners | AddressesInUseElsewhere) -> None:
        """Store OpenStack's latest report of blocked ports, address owners or addresses that are in use elsewhere."""
        if isinstance(event, AddressesInUseElsewhere):
            self._used_elsewhere = dict(event.addresses)
            return
        self._why = event.why
        if isinstance(event, ReportBlockedPorts):
            self._blocked_addresses = frozenset(event.done)
        else:
            self._owned = frozenset(event.owners)

    @property
    def starts_awaiting_openstack(self) -> tuple[tuple[str, str], ...]:
        """Return (failover IP, node) for each start that is delayed until OpenStack lets that node use the address.

        A start whose action timed out or was aborted meanwhile is still included.
        """
        return tuple(sorted(self._since_us))

    def delay_start_if_needed(self, root: Element, start: ExecuteAction) -> bool:
        """Hold back the start of a failover IP if OpenStack is not ready for it, and return True in that case.

        The start stays queued until `release_due_starts` releases or withdraws it.
        """
        action = start.action
        if action.operation != "start" or tuple(action.agent) != FAILOVER_IP or not cib_queries.openstack_mode(root):
            return False

        wanted = _address_of_action(action)
        waits_for = self._reason_start_must_wait(root, wanted, action.node)
        if waits_for is None:
            return False

        if wanted:
            self._record_waiting_address(root, action, waits_for)
        else:
            # OpenStack cannot confirm an invalid address. The start still waits, because an agent might accept the value.
            what = f"{action.resource} is not started: its parameter ip is not an IP address"
            remedy = f"crm resource param {quoted(action.resource)} set ip ADDRESS"
            self._out.log(error("openstack.not-started", what, "OpenStack must confirm the address first", remedy))

        self._needs_replan = False
        self._held[action.id] = _DelayedStart(start, wanted, self._out.now.us + START_DELAY_US_MAX)
        self._set_timer()
        return True

    def _record_waiting_address(self, root: Element, action: Action, waits_for: _StartDelayReason) -> None:
        """Record since when the action's node has waited for the address, and log the beginning of the wait."""
        wanted = waits_for.address
        if not self._held:  # Read the configuration only for the first of a transition's starts.
            self._forget_deleted_addresses(root, keep=wanted)
        for other_address, other_node in list(self._since_us):
            if other_address == wanted and other_node != action.node:
                self._forget_start_delay_timestamps(other_address, other_node)
        if (wanted, action.node) not in self._since_us:
            self._since_us[wanted, action.node] = self._out.now.us
            what = f"{action.resource} waits until OpenStack {waits_for}"
            self._out.log(notice("openstack.held", what, f"openstack-mode is {cib_queries.openstack_mode(root)}"))

    def _forget_deleted_addresses(self, root: Element, keep: str) -> None:
        """Forget the waiting times of the addresses that no resource has any more, except that of the address `keep`."""
        configured = {each.address for each in wanted_addresses.configured_addresses(root, [])}
        for address, node in list(self._since_us):
            if address != keep and address not in configured:
                self._forget_start_delay_timestamps(address, node)

    def _forget_start_delay_timestamps(self, address: str, node: str) -> None:
        del self._since_us[address, node]
        self._logged_at_us.pop((address, node), None)

    def release_due_starts(self, root: Element) -> tuple[CoordinatorFeedback, ...]:
        """Release the starts that OpenStack is ready for, and withdraw those that timed out or whose transition was aborted."""
        if not (self._held or self._since_us or self._blocked_addresses or self._owned or self._used_elsewhere):
            return ()
        self._drop_outdated_state(root)
        if self._needs_replan and not self._since_us:
            self._needs_replan = False
            return (PlanAgain("OpenStack is ready for the delayed starts"),)

        out: list[CoordinatorFeedback] = []
        for key, held in list(self._held.items()):
            if not self._coordinator.is_action_in_progress(held.start.key):
                del self._held[key]
            elif not self._reason_start_must_wait(root, held.address, held.start.action.node):
                del self._held[key]
                out.append(DelayedStartReleased(held.start))
            elif self._coordinator.is_transition_aborting or self._out.now.us >= held.until_us:
                del self._held[key]
                self._needs_replan = not self._coordinator.is_transition_aborting
                reason = f"{held.start.action.resource} cannot be started yet: it waits for OpenStack"
                out.append(DelayedStartCancelled(key, reason))
            self._log_long_delayed_start(root, held)

        self._set_timer()
        return tuple(out)

    def check(self) -> None:
        assert all(key == held.start.action.id for key, held in self._held.items())
        assert len({address for address, _ in self._since_us}) == len(self._since_us)
        assert self._logged_at_us.keys() <= self._since_us.keys()

    def _reason_start_must_wait(self, root: Element, wanted: str, node: str) -> _StartDelayReason | None:
        """Return why the address cannot start on the node yet, or None if OpenStack is ready."""
        mode = cib_queries.openstack_mode(root)
        if mode == "exclusive" and (wanted, node) not in self._owned:
            return _StartDelayReason(_OpenstackStartBlocker.NOT_ON_PORT, wanted, node)
        open_nodes = []
        if mode == "fenced":
            open_nodes = [name for name in sorted(lost_node_names(root)) if (name, wanted) not in self._blocked_addresses]
        if open_nodes:
            return _StartDelayReason(_OpenstackStartBlocker.NOT_BLOCKED, wanted, ", ".join(open_nodes))
        if mode and wanted in self._used_elsewhere:
            return _StartDelayReason(_OpenstackStartBlocker.TAKEN, wanted, self._used_elsewhere[wanted])
        return None

    def _drop_outdated_state(self, root: Element) -> None:
        """Forget the stored OpenStack reports and waiting times that no longer apply.

        A blocked port no longer matters once its node has returned. Which port owns an address matters only if openstack-mode
        is exclusive. A start's waiting time is forgotten once OpenStack is ready for that start.
        """
        mode = cib_queries.openstack_mode(root)
        gone = lost_node_names(root) if mode == "fenced" else frozenset()
        self._blocked_addresses = frozenset(pair for pair in self._blocked_addresses if pair[0] in gone)
        if mode != "exclusive":
            self._owned = frozenset()
        for wanted, node in [pair for pair in self._since_us if not self._reason_start_must_wait(root, *pair)]:
            self._forget_start_delay_timestamps(wanted, node)

    def _log_long_delayed_start(self, root: Element, delayed_start: _DelayedStart) -> None:
        key = (delayed_start.address, delayed_start.start.action.node)
        now_us = self._out.now.us
        since_us = self._since_us.get(key, now_us)
        if (
            now_us < since_us + DELAYED_START_LOG_THRESHOLD_US
            or now_us < self._logged_at_us.get(key, now_us - DELAYED_START_LOG_INTERVAL_US) + DELAYED_START_LOG_INTERVAL_US
        ):
            return
        self._logged_at_us[key] = now_us
        what = (
            f"{delayed_start.start.action.resource} is not started: "
            f"it waits until OpenStack {self._reason_start_must_wait(root, *key) or ''}"
        )
        nodes = sorted(lost_node_names(root))
        remedy = "crm configure property openstack-mode=pairs"
        if nodes:
            remedy = f"if you know that {nodes[0]} is off: crm node clearstate {quoted(nodes[0])}; or: {remedy}"
        if delayed_start.address in self._used_elsewhere:
            remedy = (
                f"crm resource param {quoted(delayed_start.start.action.resource)} set ip ANOTHER, "
                "or free the address: crm openstack doctor"
            )
        self._out.log(error("openstack.not-started", what, self._why or "there is no answer yet", remedy))

    def _set_timer(self) -> None:
        times = [held.until_us for held in self._held.values()]
        keys = [(held.address, held.start.action.node) for held in self._held.values()]
        for key in keys:
            if key in self._since_us and key not in self._logged_at_us:
                logs_at_us = self._since_us[key] + DELAYED_START_LOG_THRESHOLD_US
                times.append(logs_at_us)
        if times:
            self._out.add(SetTimer(max(self._out.now.us, min(times)), "cloud-wait"))


def _address_of_action(action: Action) -> str:
    try:
        return canonical_address(dict(action.attributes).get("ip", "").partition("/")[0])
    except ValueError:
        return ""


WaitingAddressStarts = tuple[tuple[str, str], ...]

OPENSTACK_CLUSTER_ID_CHARS = 8
CLUSTER_ID_WRITE_RETRY_INTERVAL_US = 5 * US_PER_S
"""How long to wait before writing the cluster's OpenStack id to the CIB again, in case a membership change lost
the first write.
"""


class DesiredCloudStateTracker:
    """Tells the code that updates OpenStack which node should have which failover IP, whenever that changes.

    If the cluster property `openstack-cloud` is not set, this class costs only one property lookup per configuration change.
    """

    def __init__(self, identity: LocalNodeIdentity, managers: PresentManagers) -> None:
        self._identity = identity
        self._managers = managers
        self._last: CloudConfigChanged | None = None
        self._id_retry_at_us = 0
        self._config_without_cloud: tuple[Cib, int] | None = None
        self._last_inputs: tuple[object, ...] | None = None
        """The inputs of the last `refresh` call. Most events change none of them, and `refresh` then returns at once."""

    def refresh(
        self, now_us: int, cib: Cib, propose: Callable[[tuple[Operation, ...]], None], starting: WaitingAddressStarts = ()
    ) -> tuple[CloudConfigChanged, ...]:
        """Return an event if what the cluster needs from OpenStack has changed since the last call.

        `starting` lists (failover IP, node) for each start that waits for OpenStack. If the CIB has no id for this cluster in
        OpenStack yet, the callback `propose` is used to write one.
        """
        if (
            self._config_without_cloud is not None
            and self._config_without_cloud[0] is cib
            and self._config_without_cloud[1] == cib.configurations
        ):
            return ()
        root = cib.root
        quorum = self._managers.quorum
        asked = (cib, cib.changes, quorum, self._managers.coordinator, starting)
        if asked == self._last_inputs:
            return ()

        self._last_inputs = asked
        # `is_sure` means that no other partition can be active.
        # A quorum of only half the votes (two_node or a tie-breaker) does not guarantee that.
        is_sure = quorum is not None and quorum.quorate and (quorum.is_sole or 2 * quorum.votes > quorum.expected_votes)
        desired = wanted_addresses.read_desired_state(root, is_sure=is_sure, starting=starting)
        if desired is None and self._last is None:
            self._config_without_cloud = (cib, cib.configurations)
            return ()
        self._config_without_cloud = None

        # A partition that starts addresses without quorum (no-quorum-policy=ignore) must update the cloud too.
        may_act = quorum is not None and (quorum.quorate or cib_queries.may_start_resources_without_quorum(root))
        coordinates = self._managers.is_coordinator and may_act
        if desired is not None and not wanted_addresses.cluster_property(root, wanted_addresses.ID):
            if coordinates:
                # Clear the cached inputs, so that the next `refresh` runs in full and can retry writing the cluster's id.
                self._last_inputs = None
            if coordinates and now_us >= self._id_retry_at_us:
                # Give the cluster a random id, because another cluster in the same cloud may have the same name.
                # The id marks the Neutron ports that belong to this cluster.
                self._id_retry_at_us = now_us + CLUSTER_ID_WRITE_RETRY_INTERVAL_US
                propose(
                    (
                        status_records.set_cluster_properties(
                            [(wanted_addresses.ID, self._identity.boot.replace("-", "")[:OPENSTACK_CLUSTER_ID_CHARS])]
                        ),
                    )
                )
            coordinates = False

        now = CloudConfigChanged(desired, self._identity.name, coordinates)
        if now == self._last:
            return ()

        self._last = now if desired is not None else None
        return (now,)
