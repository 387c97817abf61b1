"""Rigs whose hosts can stand still, and find what was said to them meanwhile when they go on."""

from __future__ import annotations

from standfast.base.effects import TimerFired
from standfast.base.ids import NodeId
from standfast.base.releases import NEWEST_PROTOCOL_LEVEL
from standfast.base.side_messages import MANAGER_MESSAGE_PREFIX
from standfast.controller import node_effects as fx
from standfast.controller.manager_messages import Cancel, Execute, RunFencing, decode
from standfast.controller.outgoing_messages import FLUSH_TIMER
from standfast.engine.engine_contract import ClientAbsent, ClientEvent, MembershipConfirmed
from standfast.processes.keeper import KeeperInput
from standfast.sim.cluster.simulated_host import NetworkChange
from tests.unit.controller.fencing_rig import FencedRig
from tests.unit.controller.node_rig import Host, Rig
from tests.unit.controller.remote_rig import RemoteRig


class FreezingRig(Rig):
    """`frozen` is the host that stands still; `freezes_at` is a kind of order whose next target will, before it takes it."""

    frozen = ""
    freezes_at: type[Execute | Cancel | RunFencing] | None = None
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
        """Nobody confirms its membership while it stands still."""
        if host.name != self.frozen or not isinstance(event, MembershipConfirmed):
            super().say(host, event)

    def deliver(self, sender: NodeId, view_seq: int, payload: bytes) -> None:
        """A host that was left behind alone has nobody to number its messages: they leave in the next view."""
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
        """The cluster layer tells everybody, and goes on itself."""
        gone = self.host(name).id
        view, _ = self.view[gone]
        for member in view.members:
            self.step(self.hosts[member], fx.EngineEvent(ClientAbsent(view.id, 0, gone)))

    def go_on(self, *, slowly: bool = False) -> None:
        """`slowly`: what is due is sent before the next event is read."""
        missed, self.missed, self.frozen = self.missed, (), ""
        for host, event in missed:
            if isinstance(event, fx.NodeInput):
                self.step(host, event)
            else:
                self.keep(host, event)
            if slowly and host.timers.pop(FLUSH_TIMER, None) is not None:
                self.step(host, TimerFired(FLUSH_TIMER))


class FreezingRemoteRig(FreezingRig, RemoteRig):
    """With a remote host."""


class FreezingFencedRig(FreezingRig, FencedRig):
    """With fencing devices."""
