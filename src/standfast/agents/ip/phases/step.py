"""What a handler gets beside its phase and its event: the facts about this node, and a place for its effects."""

from __future__ import annotations

from standfast.agents.ip import address_place as places
from standfast.agents.ip.address_inputs import AddressStepContext
from standfast.agents.ip.address_place import AddressPlacement
from standfast.agents.ip.ip_effects import Interface, IpEffect
from standfast.agents.ip.phases.phase_types import Assignment
from standfast.base.exit_reasons import NO_EXIT_REASON, ExitReason
from standfast.base.operations import NativeOperationDone, NativeResourceStateChanged
from standfast.base.report import LogReport, Report


class Step:
    """The handling of one event by the failover IP `resource`."""

    __slots__ = ("context", "effects", "isolation", "network", "now_us", "resource")

    def __init__(self, resource: str, context: AddressStepContext) -> None:
        self.resource = resource
        self.context = context
        self.now_us = context.now_us
        self.network = context.network
        self.isolation = context.isolation
        self.effects: list[IpEffect] = []

    @property
    def is_unmanaged(self) -> bool:
        return self.resource in self.context.unmanaged

    def link(self, place: AddressPlacement) -> Interface | None:
        return places.find_interface(place.interface, self.network)

    def is_link_dark(self, assignment: Assignment) -> bool:
        return places.is_link_dark(assignment.place, assignment.parameters, self.network)

    def is_routed_by_provider(self, assignment: Assignment) -> bool:
        return self.context.is_routed_by_provider(self.resource, assignment.parameters)

    def was_isolated(self, place: AddressPlacement) -> bool:
        return self.isolation.was_recently_isolated(self.now_us, place.interface)

    def emit(self, *effects: IpEffect) -> None:
        self.effects += effects

    def log(self, report: Report, reason: ExitReason | None = None) -> None:
        self.effects.append(LogReport(report, reason))

    def answer(self, run: int, rc: int, reason: ExitReason = NO_EXIT_REASON, *, ahead_ms: int = 0) -> None:
        self.effects.append(NativeOperationDone(run, rc, reason.text, reason_codes=reason.codes, ahead_ms=ahead_ms))

    def report_state(self, rc: int, reason: ExitReason = NO_EXIT_REASON) -> None:
        """Tell the manager what a monitor would find now."""
        self.effects.append(NativeResourceStateChanged(self.resource, rc, reason.text, reason.codes))
