"""Rigs in which a host can be frozen. When it resumes, it processes the events that it missed."""

from __future__ import annotations

from standfast.base.effects import ControllerTimer, TimerFired
from standfast.base.ids import NodeId
from standfast.base.releases import NEWEST_PROTOCOL_LEVEL
from standfast.base.side_messages import MANAGER_MESSAGE_PREFIX
from standfast.controller import node_effects as fx
from standfast.controller.manager_messages import CancelRecurringOperation, ExecuteOperation, RunFencing, decode
from standfast.engine.engine_contract import ClientAbsent, ClientEvent, MembershipConfirmed
from standfast.processes.keeper import KeeperInput
from standfast.sim.cluster.simulated_host import NetworkChange
from tests.unit.controller.fencing_rig import FencedRig
from tests.unit.controller.node_rig import Host, Rig
from tests.unit.controller.remote_rig import RemoteRig


class FreezingRig(Rig):
    """A rig in which one host can be frozen.

    `frozen` is that host's name. If `freezes_at` is a command type, the target of the next such command freezes just before it
    receives the command.
    """

    frozen = ""
    freezes_at: type[ExecuteOperation | CancelRecurringOperation | RunFencing] | None = None
    missed: tuple[tuple[Host, fx.NodeInput | KeeperInput | NetworkChange], ...] = ()
    unsent: tuple[tuple[NodeId, int, bytes], ...] = ()

    def step(self, host: Host, event: fx.NodeInput) -> None:
        if host.name == self.frozen:
            self.missed += ((host, event),)
        else:
            super().step(host, event)

    def keep(self, host: Host, event: KeeperInput | NetworkChange) -> None:
        if host.name == self.frozen:
            self.missed += ((host, event),)
        else:
            super().keep(host, event)

    def say(self, host: Host, event: ClientEvent) -> None:
        """Deliver an engine event, except that a frozen host gets no membership confirmation."""
        if host.name != self.frozen or not isinstance(event, MembershipConfirmed):
            super().say(host, event)

    def deliver(self, sender: NodeId, view_seq: int, payload: bytes) -> None:
        """Deliver a broadcast. If the sender's coordinator has left the view, nobody orders it, so it waits for the next view."""
        view, _ = self.view[sender]
        if self.view[view.id.coordinator][0].id != view.id:
            self.unsent += ((sender, view_seq, payload),)
            return
        if self.freezes_at is not None and payload[:1] == MANAGER_MESSAGE_PREFIX:
            for entry in decode(payload[1:]).all_attachments:
                if isinstance(entry.order, self.freezes_at):
                    self.frozen, self.freezes_at = self.hosts[entry.order.target].name, None
                    break
        super().deliver(sender, view_seq, payload)

    def install(self, *members: int, level: int = NEWEST_PROTOCOL_LEVEL, wait: bool = True) -> None:
        super().install(*members, level=level, wait=False)
        for sender, view_seq, payload in [each for each in self.unsent if each[0] in members]:
            self.at(0, ("cast", sender, view_seq, payload))
        self.unsent = tuple(each for each in self.unsent if each[0] not in members)
        if wait:
            self.settle()

    def manager_hangs(self, name: str) -> None:
        """Notify all members that this host's manager is absent. The host's engine keeps running."""
        gone = self.host(name).id
        view, _ = self.view[gone]
        for member in view.members:
            self.step(self.hosts[member], fx.EngineEvent(ClientAbsent(view.id, 0, gone)))

    def go_on(self, *, slowly: bool = False) -> None:
        """Resume the frozen host, and replay its missed events. With `slowly`, it flushes its messages after each event."""
        missed, self.missed, self.frozen = self.missed, (), ""
        for host, event in missed:
            if isinstance(event, fx.NodeInput):
                self.step(host, event)
            else:
                self.keep(host, event)
            if slowly and host.timers.pop(ControllerTimer.BROADCAST, None) is not None:
                self.step(host, TimerFired(ControllerTimer.BROADCAST))


class FreezingRemoteRig(FreezingRig, RemoteRig):
    """A FreezingRig with a remote host."""


class FreezingFencedRig(FreezingRig, FencedRig):
    """A FreezingRig with fence devices."""
