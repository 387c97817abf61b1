"""Notices when the holder of a failover IP ceases to serve, and when it serves again (diagnosis/served_services.py)."""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from lxml import etree
from msgspec.structs import replace

from standfast.agents.ip.link_states import FAST_TIMEOUT_US
from standfast.base.assumptions import BLIP_US_MAX
from standfast.base.cluster_events import CibChanged, OperationFinished, OperationStarted
from standfast.base.effects import TimerFired
from standfast.base.ids import US_PER_MS, US_PER_S
from standfast.base.operations import Rc
from standfast.base.report import LogReport, Report
from standfast.clouds.route_reconciler import HOLDER_READ_PERIOD_US
from standfast.controller.controller import Controller
from standfast.controller.observers.observer_effects import (
    BACKLOG_US_MAX,
    ManagerWasHeldUp,
    ObserverEvent,
    ServiceLapsed,
    ServiceResumed,
)
from standfast.diagnosis.served_services import Lapse, LapseKind, Service, Serving, configured_services, present_nodes
from standfast.history.history_entries import CHECKED, DARK, FAILED, MOVED, UNROUTED
from standfast.history.history_observer import is_failure, store_in_bounded_cache

PAUSE_PER_RESOURCE_US = 200
"""The pause between two looks at the status, for each configured resource. A large failover changes it thousands of times."""

BLIP_OUTAGE_US_MIN = US_PER_S
"""A shorter loss of the carrier is no outage. TCP's first retransmission covers it (RFC 6298, 2.1)."""

_CAUSE_BY_KIND = {
    LapseKind.DARK_LINK: DARK,
    LapseKind.PART_FAILED: FAILED,
    LapseKind.PART_STOPPED: MOVED,
    LapseKind.CHECK_FAILS: CHECKED,
    LapseKind.PROVIDER_FAILS: UNROUTED,
    LapseKind.ROUTED_ELSEWHERE: UNROUTED,
}

_ROUTE_KINDS = (LapseKind.PROVIDER_FAILS, LapseKind.ROUTED_ELSEWHERE)

Place = tuple[str, str]
"""A resource and a node."""


class _OpenLapse(NamedTuple):
    noticed_us: int
    event: ServiceLapsed
    kind: LapseKind | None = None
    """What kept the node from serving at the last look."""

    def ended_at(self, now_us: int) -> ServiceResumed:
        return ServiceResumed(self.event, now_us - self.noticed_us + self.event.unnoticed_us)


class ServiceWatch:
    """Turns changes of the CIB into ServiceLapsed and ServiceResumed, for the holders on all nodes.

    Invariants: a lapse is announced once, and again if a planned one turns into a fault, if its address returns, or at a
    relapse. ServiceResumed follows a ServiceLapsed of the same place, except after a short loss of the carrier. A lapse that ends
    with its address has no ServiceResumed, because the outage goes on.
    """

    def __init__(self, controller: Controller) -> None:
        self.due_us: int | None = None
        self._controller = controller
        self._configuration: tuple[etree._Element, str | None, str | None] | None = None
        self._services: dict[str, Service] = {}
        self._pause_us = 0
        self._next_look_us = 0
        self._lapses: dict[Place, _OpenLapse] = {}
        self._served_since_us: dict[Place, int] = {}
        self._started_us: dict[Place, int] = {}
        self._local_starts: dict[str, None] = {}
        """The resources whose start on this node has no result yet."""
        self._unpublished_routes: set[Place] = set()
        """The routes that have arrived at this node, and that the CIB does not show yet."""
        self._carrier_loss: tuple[int, str] | None = None
        """When a link of this node last lost its carrier, and the words for that."""
        self._held_up_us = 0, -BACKLOG_US_MAX
        """The beginning and the end of the manager's last hang. The keeper's reports from that time arrive at its end."""
        self._found_stopped: dict[Place, None] = {}
        """The resources that a probe has found stopped since the last look."""
        self._failed: dict[Place, int] = {}
        """The last sign of health of each resource that has failed on a node, and has not started there since."""

    def step(self, now_us: int, event: ObserverEvent) -> list[ServiceLapsed | ServiceResumed]:
        if isinstance(event, OperationFinished):
            self._on_operation_finished(now_us, event)
        elif isinstance(event, OperationStarted) and (event.operation, event.node) == ("start", self._controller.identity.name):
            store_in_bounded_cache(self._local_starts, event.resource.partition(":")[0], None)
        elif isinstance(event, ManagerWasHeldUp):
            self._held_up_us = event.since_us, now_us
        elif isinstance(event, LogReport):
            report = event.report
            return [*self._follow_carrier(now_us, report), *self._follow_route(now_us, report), *self._follow_address(report)]
        is_due = isinstance(event, TimerFired) and self.due_us is not None and self.due_us <= now_us
        if not (is_due or isinstance(event, CibChanged)):
            return []
        if now_us < self._next_look_us:
            self.due_us = self._next_look_us
            return []
        self.due_us = None
        if not self._controller.is_cib_synced:
            return []
        self._follow_configuration()
        self._next_look_us = now_us + self._pause_us
        changes = list(self._look(now_us)) if self._services else []
        self._found_stopped.clear()
        return changes

    def _on_operation_finished(self, now_us: int, event: OperationFinished) -> None:
        place = event.resource.partition(":")[0], event.node
        if event.node == self._controller.identity.name:
            self._local_starts.pop(place[0], None)
        if is_failure(event):
            store_in_bounded_cache(self._failed, place, self._failed.get(place, now_us - event.interval_ms * US_PER_MS))
        elif event.is_probe and event.rc == Rc.NOT_RUNNING:
            store_in_bounded_cache(self._found_stopped, place, None)
        elif event.operation == "monitor" and event.rc != Rc.NOT_RUNNING:
            self._failed.pop(place, None)
        elif event.operation in ("start", "promote"):
            self._failed.pop(place, None)
            store_in_bounded_cache(self._started_us, place, now_us)

    def _follow_carrier(self, now_us: int, report: Report) -> Iterator[ServiceResumed]:
        """Yield the outage of an address that has ridden out a loss of the carrier, which the CIB never shows."""
        if report.code == "ip.blip":
            self._carrier_loss = now_us, report.what
        if report.code != "ip.reachable-again" or self._carrier_loss is None:
            return
        (lost_us, reason), node = self._carrier_loss, self._controller.identity.name
        since_us, until_us = self._held_up_us
        unnoticed_us = lost_us - since_us if 0 <= lost_us - until_us < BACKLOG_US_MAX else 0
        lost_us -= unnoticed_us
        service = self._services.get(report.where)
        if service is not None and now_us - lost_us >= BLIP_OUTAGE_US_MIN and (service.resource, node) not in self._lapses:
            lapse = ServiceLapsed(service.resource, service.address, node, DARK, reason, unnoticed_us, is_from_start=False)
            yield ServiceResumed(lapse, now_us - lost_us)

    def _follow_route(self, now_us: int, report: Report) -> Iterator[ServiceResumed]:
        """End a lapse when its route arrives. A change of the view can keep that news out of the CIB for seconds."""
        place = report.where, self._controller.identity.name
        if report.code == "route.lost":
            self._unpublished_routes.discard(place)
        elif report.code == "route.arrived" and place in self._lapses and self._lapses[place].kind in _ROUTE_KINDS:
            self._unpublished_routes.add(place)
            self._served_since_us[place] = now_us
            yield self._lapses.pop(place).ended_at(now_us)

    def _follow_address(self, report: Report) -> Iterator[ServiceLapsed]:
        """Announce a lapse again when its suspended address returns. The CIB does not show a brief suspension."""
        if report.code == "ip.resumed" and (known := self._lapses.get((report.where, self._controller.identity.name))):
            yield replace(known.event, unnoticed_us=0, is_from_start=True)

    def _follow_configuration(self) -> None:
        root = self._controller.cib.root
        configuration = (root, root.get("admin_epoch"), root.get("epoch"))
        if configuration != self._configuration:
            self._configuration = configuration
            self._services = configured_services(root)
            count = len(root.findall("configuration/resources//primitive"))
            self._pause_us = count * PAUSE_PER_RESOURCE_US

    def _look(self, now_us: int) -> Iterator[ServiceLapsed | ServiceResumed]:
        lapses, self._lapses = self._lapses, {}
        served_since_us, self._served_since_us = self._served_since_us, {}
        unpublished_routes, self._unpublished_routes = self._unpublished_routes, set()
        for node in present_nodes(self._controller.cib.root):
            if node.node == self._controller.identity.name:
                node.starting = self._local_starts
            for service in self._services.values():
                place = service.resource, node.node
                known = lapses.get(place)
                if known is None and not node.may_lapse(service):
                    continue
                answer = node.serving(service)
                lacks_only_route = isinstance(answer, Lapse) and answer.kind in _ROUTE_KINDS
                if lacks_only_route and place in unpublished_routes:
                    self._unpublished_routes.add(place)
                    answer = Serving.YES
                elif isinstance(answer, Lapse) and answer.kind is LapseKind.PROVIDER_FAILS and place in served_since_us:
                    answer = Serving.YES  # A new manager cannot ask for the route that the old one had confirmed.
                if answer is Serving.YES:
                    self._served_since_us[place] = served_since_us.get(place, now_us)
                    if known is not None:
                        yield known.ended_at(now_us)
                elif answer is Serving.UNKNOWN and known is not None:
                    self._lapses[place] = known
                elif answer is Serving.UNKNOWN and place in served_since_us:
                    self._served_since_us[place] = served_since_us[place]
                elif isinstance(answer, Lapse):
                    event = self._lapse_event(now_us, service, node.node, answer, served_since_us.get(place))
                    if known and self._is_relapse(known, event, answer):
                        yield replace(event, is_from_start=False, is_relapse=True)
                    yield from self._on_lapse(now_us, event, known)
                    self._lapses[place] = self._lapses[place]._replace(kind=answer.kind)

    def _is_relapse(self, known: _OpenLapse, event: ServiceLapsed, lapse: Lapse) -> bool:
        """Return True if a restarted service has failed again before its health check passed. It may have served in between."""
        has_restarted = self._started_us.get((lapse.subject, event.node), 0) > known.noticed_us
        return has_restarted and known.kind is LapseKind.CHECK_FAILS and event.cause == FAILED and known.event.cause != MOVED

    def _on_lapse(self, now_us: int, event: ServiceLapsed, known: _OpenLapse | None) -> Iterator[ServiceLapsed]:
        place = event.resource, event.node
        if known is None:
            self._lapses[place] = _OpenLapse(now_us, event)
            yield event
        elif known.event.cause == MOVED and event.cause != MOVED:
            self._lapses[place] = known._replace(event=replace(known.event, cause=event.cause, reason=event.reason))
            yield replace(event, unnoticed_us=0)
        else:
            self._lapses[place] = known

    def _lapse_event(self, now_us: int, service: Service, node: str, lapse: Lapse, served_since_us: int | None) -> ServiceLapsed:
        cause, unnoticed_us = _CAUSE_BY_KIND[lapse.kind], lapse.unnoticed_ms * US_PER_MS
        if lapse.kind is LapseKind.PART_STOPPED and (lapse.subject, node) in self._failed:
            cause, unnoticed_us = FAILED, now_us - self._failed[lapse.subject, node]  # Its stop has begun between two looks.
            lapse = lapse._replace(text=f"{lapse.subject} has failed")
        elif lapse.kind is LapseKind.PART_STOPPED and (lapse.subject, node) in self._found_stopped and served_since_us:
            cause = FAILED  # Nobody has stopped it, so it has ended while no monitor ran.
        elif lapse.kind is LapseKind.ROUTED_ELSEWHERE and served_since_us is None:
            cause = MOVED  # Every new holder reads the route before it takes it.
        elif cause == UNROUTED:
            unnoticed_us = HOLDER_READ_PERIOD_US
        elif cause == DARK:
            unnoticed_us = link_patience_us(self._controller) or FAST_TIMEOUT_US
            # An address that needs nothing else is watched only from now on. It has served since its start.
            if not (service.parts or service.checks or service.route):
                served_since_us = self._started_us.get((service.resource, node), 0)
        unnoticed_us = 0 if served_since_us is None else min(unnoticed_us, now_us - served_since_us)
        return ServiceLapsed(service.resource, service.address, node, cause, lapse.text, unnoticed_us, served_since_us is None)


def link_patience_us(controller: Controller) -> int:
    """Return how long the keeper rides out a dark or silent link before it reports that, or 0 in a fast cluster."""
    settings, timeout_us = controller.managers.settings, controller.managers.timeout_us
    if timeout_us:
        return timeout_us if timeout_us > FAST_TIMEOUT_US else 0
    return BLIP_US_MAX if settings.needs_patience else settings.short_patience_ms * US_PER_MS
