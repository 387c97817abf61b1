"""Lets the managers of a simulated cluster keep their history, without any effect on what the cluster does."""

from __future__ import annotations

import copy
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING

import msgspec

from standfast.base.ids import US_PER_MS, US_PER_S
from standfast.controller.node_effects import ReplyToClient
from standfast.controller.observers import observer_effects as fx
from standfast.diagnosis.findings.checks import find_problems
from standfast.diagnosis.findings.facts import Facts
from standfast.history.failover_list import PlacementReconstructor, outages
from standfast.history.history_entries import Entry, NodeLossTimestamps
from standfast.sim.cluster.simulated_observers import SimulatedObservers
from tests.checker.named_causes import Diagnosis
from tests.checker.reported_outages import ReportedOutage

if TYPE_CHECKING:
    from tests.sim.world.checked_cluster import CheckedCluster
    from tests.sim.world.checked_host import CheckedHost


class PassiveObservers(SimulatedObservers):
    """Observers that publish nothing, and that ask the host's real engine when it last heard each node."""

    def _perform(self, effect: fx.ObserverEffect) -> None:
        if isinstance(effect, fx.ReadLossTimes):
            self._answer(fx.LossTimesRead(self._loss_times(effect.names)))
        elif not isinstance(effect, fx.ManagerInput | ReplyToClient):
            super()._perform(effect)

    def _loss_times(self, names) -> dict[str, NodeLossTimestamps]:
        host, now_us = self._host.host, self._host.now.us
        if host.engine is None or host.is_paused:
            return {}
        return {
            names.get(str(peer.node), peer.name): NodeLossTimestamps(
                *(now_us - ms * US_PER_MS if ms else 0 for ms in (peer.silent_ms, peer.lost_ms))
            )
            for peer in host.engine.status(now_us).peers
        }


class KeptRecord:
    """The history of all hosts, as each of them has it once they have exchanged their entries."""

    def __init__(self, world: CheckedCluster) -> None:
        self._world = world
        self._observers: dict[object, PassiveObservers] = {}
        for machine in world.machines.values():
            machine._decide = partial(self._decide_and_observe, machine, machine._decide)

    def _decide_and_observe(self, machine: CheckedHost, decide, event):
        if machine.node not in self._observers:
            self._observers[machine.node] = PassiveObservers(machine)
        observers = self._observers[machine.node]
        effects = decide(event)
        observers.after_step()
        return effects

    @property
    def entries(self) -> list[Entry]:
        return sorted((entry for each in self._observers.values() for entry in each.entries), key=lambda entry: entry.at_us)

    def outages_of(self, resource: str) -> list[ReportedOutage]:
        """Return what `crm history` says about the resource, in the trace's seconds. An outage that goes on ends now."""
        record = PlacementReconstructor(self.entries)

        def seconds(at_us: int) -> float:
            return (at_us - self._world.wall_us) / US_PER_S

        own = (each for each in outages(record) if each.resource == resource)
        found = [
            ReportedOutage(seconds(each.began_us), seconds(each.entry.at_us), each.entry.uncertain_ms / 1000) for each in own
        ]
        since_us, _ = record.current_outage(resource)
        return [*found, ReportedOutage(seconds(since_us), self._world.now_us / US_PER_S)] if since_us else found


def run_doctor(machine: CheckedHost, on_diagnosis: Callable[[Diagnosis], None]) -> None:
    """Run the checks of `crm doctor` on the host. Unlike `KeptRecord`, this is a request, which can change the rest of a run."""

    def on_status(reply: dict) -> None:
        engine, manager = machine.host.engine, machine.node
        if not reply.get("ok") or engine is None or manager is None:
            return
        status, engine_status = (
            msgspec.json.decode(msgspec.json.encode(each)) for each in (reply, engine.status(machine.now.us))
        )
        found = find_problems(
            Facts(status, engine_status, lambda: copy.deepcopy(manager.controller.cib.root), skips_failback=True)
        )
        problems = tuple((each.code, each.sentence()) for each in found if not each.is_forecast)
        on_diagnosis(Diagnosis(machine.world.now_us / US_PER_S, machine.name, problems))

    if not machine.is_paused:
        machine.ask(on_status, "status", {})
