"""Writes the checker's trace for a simulated cluster.

It reads only the simulated surroundings: power, processes, cables, kernels, agents and clients. It never asks a daemon what it
believes. Faults are read from their effects, so a test may inject them in any way.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from typing import TYPE_CHECKING, Any
from xml.etree import ElementTree

from standfast.base.ids import US_PER_S, NodeId
from standfast.sim.cluster.network_segment import CLIENT_PING_INTERVAL_US
from standfast.sim.cluster.simulated_kernel import DiskFault
from standfast.sim.cluster.simulated_processes import FULL_CPU_PER_MILLE, AgentProcess
from tests.checker.configuration import Configuration, Setting
from tests.checker.rules import one_copy, orders_hold
from tests.checker.trace import Entry, Fault, Seen, Trace
from tests.checker.verdict import findings
from tests.sim.world.engine_invariants import InvariantViolated
from tests.sim.world.faulty_agents import AgentBehaviour, SwitchBehaviour
from tests.sim.world.faulty_neutron import ApiFault
from tests.sim.world.simulated_people import VIP

if TYPE_CHECKING:
    from tests.sim.world.checked_cluster import CheckedCluster, ClusterSettings
    from tests.sim.world.checked_host import CheckedHost

State = tuple[Fault | Seen, str, str]
"""The kind, node and subject of an entry that has not ended."""

FAST_SILENCE_S, FAST_TIMEOUT_S = 0, 1.5
"""In a cluster of addresses, any blip may move one."""
PATIENT_SILENCE_S, PATIENT_TIMEOUT_S = 5, 5.5
NOTIFY_PATIENCE_MS = 3_000
"""The timeout of a cluster with notify scripts, which is three times keepalived's advert_int."""
TWO_HEARTBEATS_S = 0.25
FENCING_RETRY_S = 1
"""A device that fails is tried once more after this pause, before the next level."""
HARMLESS_LOSS_PER_MILLE = 150
LAN_JITTER_US_MAX = 1_000
TIE_BREAKERS = {"auto_tie_breaker": "lowest", "auto_tie_breaker_highest": "highest"}
CALLS = ("start", "stop", "promote", "demote", "migrate_to", "migrate_from", "monitor", "notify")


def promises_of(settings: ClusterSettings) -> Configuration:
    """Return what the manual promises for a cluster with these settings."""
    token_s = settings.token_ms / 1000
    silence_s, timeout_s = FAST_SILENCE_S, FAST_TIMEOUT_S
    if token_s:
        silence_s, timeout_s = token_s - TWO_HEARTBEATS_S, token_s + 1
    elif settings.has_services_or_fencing and not settings.has_silence_floor:
        silence_s, timeout_s = PATIENT_SILENCE_S, PATIENT_TIMEOUT_S
    elif settings.has("notify"):
        silence_s, timeout_s = NOTIFY_PATIENCE_MS / 1000 - 2 * TWO_HEARTBEATS_S, NOTIFY_PATIENCE_MS / 1000
    is_made_fast = settings.mixed or settings.has_silence_floor
    if is_made_fast:
        silence_s = FAST_SILENCE_S
    return Configuration(
        nodes=tuple(f"n{number + 1}" for number in range(settings.host_count)),
        witness=f"n{settings.host_count}" if settings.witness else "",
        silence_s=silence_s,
        timeout_s=timeout_s,
        service_silence_s=0 if is_made_fast or token_s else PATIENT_SILENCE_S,
        has_fencing=settings.fencing,
        fencing_delay_s=10
        if settings.watchdog
        else 4 * bool(settings.delay) + FENCING_RETRY_S * (settings.first_level == "fails"),
        favoured_node="n1" if settings.delay == "base" else "",
        has_watchdogs=settings.watchdog,
        has_third_vote=settings.qnetd,
        has_cloud=bool(settings.cloud),
        serves_alone=settings.two_node or settings.policy == "ignore",
        ignores_quorum=settings.policy in ("ignore", "freeze"),
        waits_for_all=(settings.wait_for_all or settings.two_node) and not settings.boots_alone,
        may_start_on_old_data=True,
        has_minority_quorum=settings.quorum_option not in ("", "expected_votes_tracking"),
        tie_breaker=TIE_BREAKERS.get(settings.quorum_option, ""),
        watched_address=VIP if settings.clients or settings.has_routed_clients else "",
    )


class TraceRecorder:
    """Invariant: after `observe`, the open entries of `trace` are exactly the states that are true, and the running calls."""

    def __init__(self, world: CheckedCluster) -> None:
        self._world = world
        self.trace = Trace(promises_of(world.settings))
        self._states: dict[State, Entry] = {}
        self._calls: dict[int, Entry] = {}
        self._reached_nodes: set[NodeId] = set()
        self._is_in_step = False
        self._next_check_s = 0.0

    @property
    def now_s(self) -> float:
        return self._world.now_us / US_PER_S

    def require(self, *rules) -> None:
        """Raise InvariantViolated if the trace so far breaks one of these rules."""
        self.observe()
        if found := findings(self.trace, self.now_s, rules):
            raise InvariantViolated(str(found[0]))

    def check_copies_and_orders(self) -> None:
        """Require rules 1 and 2 if something has happened, or if an excuse may have run out since the last check."""
        if self.now_s >= self._next_check_s:
            self.require(one_copy, orders_hold)
            self._next_check_s = self.now_s + 1

    def event(self, kind: Fault | Seen, node: NodeId, subject: str = "") -> None:
        self.trace.event(kind, self.now_s, f"n{node}", subject)

    @contextmanager
    def one_step(self) -> Iterator[None]:
        """Record only the outcome of several changes that take no time."""
        self._is_in_step = True
        try:
            yield
        finally:
            self._is_in_step = False
            self.observe()

    def observe(self) -> None:
        """Begin and end entries for whatever has changed in the surroundings."""
        if self._is_in_step:
            return
        self._reached_nodes = self._world.reached_nodes()
        states = dict.fromkeys(self._current_states())
        for state in self._states.keys() - states.keys():
            self._states.pop(state).end_s = self.now_s
        for kind, node, subject in [state for state in states if state not in self._states]:
            self._states[kind, node, subject] = self.trace.begin(kind, self.now_s, node, subject)
            self._next_check_s = 0

    def watch_clients(self) -> None:
        was_answered = (Seen.UNANSWERED, "", VIP) not in self._states
        if self._is_answered() != was_answered or self._world.reached_nodes() != self._reached_nodes:
            self.observe()
        self._world.at(CLIENT_PING_INTERVAL_US, self.watch_clients)

    def on_call(self, node: NodeId, process: AgentProcess, fencing_target: str = "") -> None:
        if fencing_target:
            self._calls[id(process)] = self.trace.begin(Seen.FENCING, self.now_s, fencing_target)
        elif process.action in CALLS:
            self._calls[id(process)] = self.trace.begin(Seen.CALL, self.now_s, f"n{node}", process.resource, process.action)
        if process.action != "monitor":
            self._next_check_s = 0

    def on_exit(self, process: AgentProcess, exit_code: int | None) -> None:
        if call := self._calls.pop(id(process), None):
            call.end_s, call.exit_code = self.now_s, exit_code

    def on_request(
        self, node: NodeId, verb: str, arguments: dict[str, Any], asker: Callable[[dict[str, Any]], None]
    ) -> Callable[[dict[str, Any]], None]:
        """Record the commands in a request to the local API. Return a replacement for `asker` that records their answer."""
        settings = [Setting("", "cleanup")] if verb == "resource.cleanup" else []
        for operation in arguments.get("operations", ()):
            with suppress(ElementTree.ParseError):
                settings += self.trace.configuration.apply(ElementTree.fromstring(operation.get("xml", "")))
        commands = [self.trace.begin(Seen.COMMAND, self.now_s, f"n{node}", *setting) for setting in settings]

        def on_answer(answer: dict[str, Any]) -> None:
            for command in commands:
                command.end_s, command.exit_code = self.now_s, int(not answer.get("ok"))
            asker(answer)

        return on_answer

    def _is_answered(self) -> bool:
        return all(client.silent_us is None for client in self._world.segment.clients.values())

    def _current_states(self) -> Iterator[State]:
        world = self._world
        conditions = world.network.conditions
        for kind, subject, is_true in (
            (Seen.UNANSWERED, VIP, not self._is_answered()),
            (Fault.FOREIGN_HOLDER, VIP, world.segment.stranger),
            (Fault.PACKET_LOSS, "", world.segment.loss or world.network.lossy),
            (Fault.PACKET_LOSS, "", conditions.loss + conditions.corruption > HARMLESS_LOSS_PER_MILLE),
            (Fault.POOR_NETWORK, "", conditions.loss or conditions.corruption or conditions.jitter_us > LAN_JITTER_US_MAX),
            (Fault.BAD_FENCE_DEVICE, "", world.switch.behaviour is not SwitchBehaviour.WORKS),
            (Fault.BAD_CLOUD, "", world.neutron is not None and world.neutron.api_fault is not ApiFault.WORKS),
            (Fault.FORCED_QUORUM, "", world.has_forced_quorum),
        ):
            if is_true:
                yield kind, "", subject
        cuts = set(world.network.cuts)
        for source, target, _ in sorted(cuts):
            if all((source, target, link) in cuts for link in range(world.links)):
                yield Fault.CUT, f"n{source}", f"n{target}"
        for low, high in map(sorted, world.segment.cuts):
            yield Fault.LAN_CUT, f"n{low}", f"n{high}" if high in world.machines else "client"
        for source, target in sorted({(target, source) for source, target in world.segment.cuts} - set(world.segment.cuts)):
            yield Fault.ONE_WAY, f"n{source}", f"n{target}"
        for machine in world.machines.values():
            yield from ((kind, machine.name, subject) for kind, subject, is_true in self._host_states(machine) if is_true)

    def _host_states(self, machine: CheckedHost) -> Iterator[tuple[Fault | Seen, str, bool]]:
        world, host, device = self._world, machine.host, self._world.device
        yield Fault.POWER_OFF, "", not host.is_powered
        yield Fault.FROZEN, "", machine.is_frozen
        yield Fault.SHUTDOWN, "", machine.is_stopping
        yield Fault.DEAD, "engine", not host.is_up
        yield Fault.HUNG, "engine", host.is_up and host.is_paused and not machine.is_frozen
        yield Seen.REACHED, VIP, machine.id in self._reached_nodes
        yield Fault.SICK, "", machine.id in world.sick_hosts
        for name, process in () if machine.is_witness else (("manager", machine), ("keeper", machine.keeper)):
            yield Fault.DEAD, name, not process.is_running
            yield Fault.HUNG, name, process.is_paused and not machine.is_frozen
        yield Fault.NO_CARRIER, "", not machine.kernel.interfaces[0].is_forwarded
        yield Seen.LINK_DOWN, "", not machine.kernel.interfaces[0].carrier
        yield Fault.NO_SECOND_CARRIER, "", not all(each.is_forwarded for each in machine.kernel.interfaces[1:2])
        for other in ("client", *self.trace.configuration.nodes):
            yield Fault.LAN_CUT, other, machine.id in world.segment.firewalled
        yield Fault.OVERLOAD, "", machine.processor.per_mille < FULL_CPU_PER_MILLE
        yield Fault.BAD_DISK, "" if machine.disk.is_slow else "fails", machine.disk.disk_fault is not DiskFault.NONE
        yield Fault.NO_THIRD_VOTE, "", device is not None and (device.server is None or bool(device.cuts.get(machine.id)))
        yield Seen.NO_DISK_ACCESS, "", machine.id in world.switch.cut_off
        for resource, behaviour in machine.agents.behaviours.items():
            yield Fault.BAD_AGENT, resource, behaviour != AgentBehaviour()
            yield Fault.LYING_AGENT, resource, bool(behaviour.lies)
        for resource, _ in sorted(machine.agents.failing):
            yield Fault.BAD_AGENT, resource, True
        for resource, address in self.trace.configuration.addresses.items():
            yield Seen.ADDRESS, resource, address in machine.kernel.held and host.is_powered
