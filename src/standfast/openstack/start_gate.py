"""OpenStack's `AddressGate`: delays the start of a failover IP until the cloud is ready, and says what the cloud must do."""

from __future__ import annotations

from collections.abc import Callable
from enum import Enum, auto

from lxml.etree import _Element as Element

from standfast.base.dataclass import dataclass
from standfast.base.holds import Hold, HoldReason
from standfast.base.ids import US_PER_S
from standfast.base.quoting import quoted
from standfast.base.report import Report, error, notice
from standfast.cib.cib_document import Cib
from standfast.clouds.cloud_contract import AddressStart, ClusterFacts, SetClusterProperty
from standfast.openstack import wanted_addresses
from standfast.openstack.neutron_api import canonical_address
from standfast.openstack.openstack_effects import AddressesInUseElsewhere, ReportAddressOwners, ReportBlockedPorts
from standfast.openstack.openstack_node import CloudConfigChanged
from standfast.openstack.wanted_addresses import lost_node_names

INDEFINITE_WAIT_US = 60 * US_PER_S
"""After a start has waited this long for OpenStack, the cluster counts as idle. The start still waits."""
DELAYED_START_LOG_THRESHOLD_US = 10 * US_PER_S
"""After a start has waited this long for OpenStack, the reason is logged as an error."""
DELAYED_START_LOG_INTERVAL_US = 600 * US_PER_S


@dataclass(slots=True)
class _AddressWait:
    """Since when `node` has waited for OpenStack to let it use an address, and when that is next logged as an error."""

    node: str
    since_us: int
    log_at_us: int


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


class OpenStackGate:
    """Delays the start of a failover IP until OpenStack is ready for it. The condition depends on the mode:

        mode fenced      the address is blocked at the ports of all lost nodes
        mode exclusive   the address is a fixed IP of the starting node's port
        any mode         nothing else in the cloud uses the address

    There is no bypass. While the OpenStack API is unreachable the address stays down, which is the purpose of
    these modes. A node does not count as lost if a device fenced it, if it left cleanly, or after `crm node clearstate`.

    Limits: a wait outlives its transition, but not the coordinator's role. It is kept for only one node per address. The wait
    for an address that is no longer configured is dropped after the next wait has begun.
    """

    def __init__(self, local_name: str, boot: str) -> None:
        self._desired_state = DesiredCloudStateTracker(local_name, boot)
        self._blocked_addresses: frozenset[tuple[str, str]] = frozenset()
        self._owned: frozenset[tuple[str, str]] = frozenset()
        self._used_elsewhere: dict[str, str] = {}
        self._why = ""
        self._waits: dict[str, _AddressWait] = {}
        self._newest_addresses: set[str] = set()
        """The addresses for which a start was held since the last call of `drop_outdated_state`."""
        self._has_new_wait = False
        self._is_coordinator = False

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

        A start whose transition was aborted meanwhile is still included.
        """
        return tuple(sorted((address, wait.node) for address, wait in self._waits.items() if address))

    def may_hold_starts(self, root: Element) -> bool:
        return bool(_openstack_mode(root))

    def cuts_off_lost_nodes(self, root: Element) -> bool:
        return _openstack_mode(root) == "fenced"

    def review(self, now_us: int, cluster: ClusterFacts) -> tuple[CloudConfigChanged | SetClusterProperty, ...]:
        was_coordinator, self._is_coordinator = self._is_coordinator, cluster.is_acting_coordinator
        if was_coordinator and not self._is_coordinator:
            self._waits = {}  # If this node coordinates again, its starts are new ones, and have not waited yet.
        effects = self._desired_state.refresh(now_us, cluster, self.starts_awaiting_openstack)
        self.drop_outdated_state(cluster.cib.root)
        return effects

    def find_hold(self, now_us: int, root: Element, start: AddressStart, log: Callable[[Report], None]) -> Hold | None:
        """Return why the start of a failover IP must wait for OpenStack, or None if it need not. Log the wait."""
        if not _openstack_mode(root):
            return None
        reason = self._reason_start_must_wait(root, _canonical_address_or_empty(start.ip), start.node)
        if reason is None:
            return None

        self._newest_addresses.add(reason.address)
        wait = self._waits.get(reason.address)
        if wait is None or (reason.address and wait.node != start.node):
            wait = self._waits[reason.address] = _AddressWait(start.node, now_us, now_us + DELAYED_START_LOG_THRESHOLD_US)
            self._has_new_wait = True
            log(_new_wait_report(root, start.resource, reason))
        if not reason.address:
            # OpenStack cannot confirm an invalid address. The start still waits, because an agent might accept the value.
            return Hold(HoldReason.CLOUD_NOT_READY, "can confirm its parameter ip, which is no IP address", is_indefinite=True)
        if now_us >= wait.log_at_us:
            wait.log_at_us = now_us + DELAYED_START_LOG_INTERVAL_US
            log(self._long_wait_report(root, start.resource, reason))
        if now_us >= wait.since_us + INDEFINITE_WAIT_US:
            return Hold(HoldReason.CLOUD_NOT_READY, str(reason), wait.log_at_us, is_indefinite=True)
        return Hold(HoldReason.CLOUD_NOT_READY, str(reason), min(wait.log_at_us, wait.since_us + INDEFINITE_WAIT_US))

    def _reason_start_must_wait(self, root: Element, wanted: str, node: str) -> _StartDelayReason | None:
        """Return why the address cannot start on the node yet, or None if OpenStack is ready."""
        mode = _openstack_mode(root)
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

    def drop_outdated_state(self, root: Element) -> None:
        """Forget the stored OpenStack reports and waiting times that no longer apply.

        A blocked port no longer matters once its node has returned. Which port owns an address matters only if openstack-mode
        is exclusive. A start's waiting time is forgotten once OpenStack is ready for that start.
        """
        if not (self._waits or self._blocked_addresses or self._owned):
            return
        mode = _openstack_mode(root)
        gone = lost_node_names(root) if mode == "fenced" else frozenset()
        self._blocked_addresses = frozenset(pair for pair in self._blocked_addresses if pair[0] in gone)
        if mode != "exclusive":
            self._owned = frozenset()
        wanted = set(self._waits)
        if self._has_new_wait:
            wanted = self._newest_addresses | {each.address for each in wanted_addresses.configured_addresses(root, [])}
        self._waits = {
            address: wait
            for address, wait in self._waits.items()
            if address in wanted and self._reason_start_must_wait(root, address, wait.node)
        }
        self._newest_addresses = set()
        self._has_new_wait = False

    def _long_wait_report(self, root: Element, resource: str, reason: _StartDelayReason) -> Report:
        what = f"{resource} is not started: it waits until OpenStack {reason}"
        nodes = sorted(lost_node_names(root))
        remedy = "crm configure property openstack-mode=pairs"
        if nodes:
            remedy = f"if you know that {nodes[0]} is off: crm node clearstate {quoted(nodes[0])}; or: {remedy}"
        if reason.address in self._used_elsewhere:
            remedy = f"crm resource param {quoted(resource)} set ip ANOTHER, or free the address: crm openstack doctor"
        return error("openstack.not-started", what, self._why or "there is no answer yet", remedy)


def _new_wait_report(root: Element, resource: str, reason: _StartDelayReason) -> Report:
    if reason.address:
        what = f"{resource} waits until OpenStack {reason}"
        return notice("openstack.held", what, f"openstack-mode is {_openstack_mode(root)}")
    what = f"{resource} is not started: its parameter ip is not an IP address"
    remedy = f"crm resource param {quoted(resource)} set ip ADDRESS"
    return error("openstack.not-started", what, "OpenStack must confirm the address first", remedy)


def _openstack_mode(root: Element) -> str:
    """Return the OpenStack mode ("pairs", "exclusive" or "fenced"), or "" if no cloud is configured."""
    if not wanted_addresses.cluster_property(root, wanted_addresses.CLOUD):
        return ""
    return wanted_addresses.configured_openstack_mode(root, []).value


def _canonical_address_or_empty(ip: str) -> str:
    try:
        return canonical_address(ip.partition("/")[0])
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

    def __init__(self, local_name: str, boot: str) -> None:
        self._local_name = local_name
        self._boot = boot
        self._last: CloudConfigChanged | None = None
        self._id_retry_at_us = 0
        self._config_without_cloud: tuple[Cib, int] | None = None
        self._last_inputs: tuple[object, ...] | None = None
        """The inputs of the last `refresh` call. Most events change none of them, and `refresh` then returns at once."""

    def refresh(
        self, now_us: int, cluster: ClusterFacts, starting: WaitingAddressStarts = ()
    ) -> tuple[CloudConfigChanged | SetClusterProperty, ...]:
        """Return an event if what the cluster needs from OpenStack has changed since the last call.

        `starting` lists (failover IP, node) for each start that waits for OpenStack. If the CIB has no id for this cluster in
        OpenStack yet, the coordinator also writes one.
        """
        cib = cluster.cib
        if (
            self._config_without_cloud is not None
            and self._config_without_cloud[0] is cib
            and self._config_without_cloud[1] == cib.configurations
        ):
            return ()
        root = cib.root
        is_sure, coordinates = cluster.has_sole_quorum, cluster.is_acting_coordinator
        asked = (cib, cib.changes, is_sure, coordinates, starting)
        if asked == self._last_inputs:
            return ()

        self._last_inputs = asked
        desired = wanted_addresses.read_desired_state(root, is_sure=is_sure, starting=starting)
        if desired is None and self._last is None:
            self._config_without_cloud = (cib, cib.configurations)
            return ()
        self._config_without_cloud = None

        writes: list[SetClusterProperty] = []
        if desired is not None and not wanted_addresses.cluster_property(root, wanted_addresses.ID):
            if coordinates:
                # Clear the cached inputs, so that the next `refresh` runs in full and can retry writing the cluster's id.
                self._last_inputs = None
            if coordinates and now_us >= self._id_retry_at_us:
                # Give the cluster a random id, because another cluster in the same cloud may have the same name.
                # The id marks the Neutron ports that belong to this cluster.
                self._id_retry_at_us = now_us + CLUSTER_ID_WRITE_RETRY_INTERVAL_US
                writes.append(SetClusterProperty(wanted_addresses.ID, self._boot.replace("-", "")[:OPENSTACK_CLUSTER_ID_CHARS]))
            coordinates = False

        now = CloudConfigChanged(desired, self._local_name, coordinates)
        if now == self._last:
            return tuple(writes)

        self._last = now if desired is not None else None
        return (*writes, now)
