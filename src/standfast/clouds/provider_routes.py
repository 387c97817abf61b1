"""The part of the manager that tells the route reconciler what this node holds, and what the cluster looks like."""

from __future__ import annotations

from collections.abc import Iterator

from standfast.agents.check.health_checks import SetNodeAttribute
from standfast.agents.ip.ip_effects import KeeperRequest, RunIpOperation
from standfast.base.effects import SetTimer, Timer, TimerFired
from standfast.base.exit_reasons import ReasonCode
from standfast.base.operations import NativeOperationDone, NativeResourceStateChanged
from standfast.base.report import LogReport
from standfast.cib.address_lookup import nodes_running_resource
from standfast.cib.booted_alone import has_booted_alone
from standfast.cib.cib_document import Cib
from standfast.clouds import route_reconciler
from standfast.clouds.cloud_contract import ClusterFacts, RecordClaim
from standfast.clouds.route_reconciler import (
    AddressFacts,
    CallProvider,
    ClusterChanged,
    HoldingChanged,
    Onset,
    ProviderReplied,
    PublishRouteReport,
    RouteReconciler,
)
from standfast.clouds.routed_addresses import RoutedAddress, reports_of_online_nodes, routed_addresses
from standfast.sharing.served_addresses import AddressStateChanges, ServedAddressTracker

Input = KeeperRequest | NativeOperationDone | NativeResourceStateChanged | ProviderReplied | TimerFired
Effect = CallProvider | RecordClaim | SetNodeAttribute | SetTimer | LogReport


class ProviderRoutes:
    """Runs this node's `RouteReconciler`. It is idle unless a failover IP has the parameter `routed_by`.

    Only the keeper's answers make this node a holder. The CIB may still show an address that ran here before a restart.
    """

    def __init__(self, local_name: str, finished_claims: frozenset[str]) -> None:
        self._local_name = local_name
        self._reconciler = RouteReconciler(finished_claims)
        self._served = ServedAddressTracker(lambda parameters: parameters.routed_by is not None)
        self._paused: set[str] = set()
        """The resources whose address was up here until a pause suspended it, and has not come back or been stopped since."""
        self._stopped_without_engine: set[str] = set()
        """The resources that were stopped here because the engine was away, until this node knows what its peers have done."""
        self._configuration: tuple[Cib, int] | None = None
        self._addresses: tuple[RoutedAddress, ...] = ()
        self._is_acknowledged = True
        self._last_inputs: tuple[object, ...] = ()
        self._last_event = ClusterChanged((), 0, is_sure=False)

    def check(self) -> None:
        self._reconciler.check()

    def step(self, now_us: int, event: Input, *, is_engine_away: bool = False) -> tuple[Effect, ...]:
        """Handle one event. `is_engine_away` is True while the manager stops its resources because it has no engine."""
        match event:
            case ProviderReplied() | TimerFired():
                return tuple(self._reconcile(now_us, event))
            case NativeOperationDone():
                onset = Onset.FOUND if self._served.is_monitor(event.run) else Onset.STARTED
                return self._on_keeper_answer(now_us, event, onset)
            case NativeResourceStateChanged():
                return self._on_keeper_answer(now_us, event, Onset.RECONNECTED)
            case _:
                if isinstance(event, RunIpOperation) and event.action in ("start", "stop"):
                    self._on_start_or_stop(event, is_engine_away=is_engine_away)
                return self._on_addresses_changed(now_us, self._served.on_ip_operation_request(event))

    def _on_start_or_stop(self, operation: RunIpOperation, *, is_engine_away: bool) -> None:
        """End the pause of a resource. For the peers, a stop and a start around an outage of the engine are a pause too."""
        resource = operation.resource
        self._paused.discard(resource)
        if is_engine_away:
            self._stopped_without_engine.add(resource)
        elif operation.action == "start" and resource in self._stopped_without_engine:
            self._stopped_without_engine.remove(resource)
            self._paused.add(resource)

    def set_acknowledged(self, *, is_on_time: bool) -> None:
        """Record whether a quorum acknowledges this node's heartbeats. If not, another node may have taken over already."""
        self._is_acknowledged = is_on_time

    def review(self, now_us: int, cluster: ClusterFacts) -> tuple[Effect, ...]:
        """Catch up with the cluster. This runs after each step of the controller, and most steps change nothing."""
        cib = cluster.cib
        if cluster.is_cib_synced and self._configuration != (cib, cib.configurations):
            self._configuration = (cib, cib.configurations)
            self._addresses = routed_addresses(cib.root)
        if not self._addresses and not self._last_event.addresses:
            return ()
        inputs = (cib, cib.changes, cluster.is_cib_synced, cluster.view_number, cluster.has_sole_quorum, self._is_acknowledged)
        if inputs == self._last_inputs:
            return ()
        self._last_inputs = inputs

        is_sure = cluster.is_cib_synced and self._is_acknowledged and (cluster.has_sole_quorum or cluster.is_no_host_lost)
        if is_sure:
            self._stopped_without_engine.clear()
        event = ClusterChanged(tuple(self._facts(cluster)), cluster.view_number, is_sure, has_booted_alone(cib.root))
        if event == self._last_event:
            return ()
        self._last_event = event
        return tuple(self._reconcile(now_us, event))

    def _facts(self, cluster: ClusterFacts) -> Iterator[AddressFacts]:
        root = cluster.cib.root
        holders_of = {each: nodes_running_resource(root, each.resource) for each in self._addresses}
        for address in self._addresses:
            peers = reports_of_online_nodes(root, address)
            peers.pop(self._local_name, None)
            moving_together = (each for each in self._addresses if each.routed_network == address.routed_network)
            holders = {node for each in moving_together for node in holders_of[each]}
            rivals = {node for each in self._addresses if address.may_share_block_with(each) for node in holders_of[each]}
            yield AddressFacts(
                address,
                is_managed=not cluster.is_unmanaged_here(address.resource),
                is_contested=not cluster.is_cib_synced or not holders.isdisjoint(peers),
                peer_reports=tuple(peers.values()),
                is_unwanted=address.routed_by.is_released_when_stopped and not holders,
                rival_servers=frozenset(report.server for node, report in peers.items() if node in rivals and report.server),
            )

    def _on_keeper_answer(
        self, now_us: int, answer: NativeOperationDone | NativeResourceStateChanged, onset: Onset
    ) -> tuple[Effect, ...]:
        """Follow an address that has come up or gone down. It counts as paused if it was suspended while its network worked."""
        changes = self._served.on_ip_result_or_state_change(answer)
        for address, is_up in changes:
            if is_up and address.resource in self._paused:
                self._paused.remove(address.resource)
                onset = Onset.RESUMED
            elif not is_up and ReasonCode.CUT_OFF not in answer.reason_codes:
                self._paused.add(address.resource)
        return self._on_addresses_changed(now_us, changes, onset)

    def _on_addresses_changed(
        self, now_us: int, changes: AddressStateChanges, onset: Onset = Onset.STARTED
    ) -> tuple[Effect, ...]:
        events = (HoldingChanged(address.ip, is_up, onset) for address, is_up in changes)
        return tuple(effect for event in events for effect in self._reconcile(now_us, event))

    def _reconcile(self, now_us: int, event: route_reconciler.Event) -> Iterator[Effect]:
        for effect in self._reconciler.step(now_us, event):
            if isinstance(effect, PublishRouteReport):
                yield SetNodeAttribute(effect.address.attribute, "" if effect.report is None else effect.report.encode())
            elif isinstance(effect, SetTimer):
                yield SetTimer(effect.at_us, Timer.ROUTES)
            else:
                yield effect
