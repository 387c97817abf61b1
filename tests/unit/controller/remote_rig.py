"""A rig with an additional host outside the cluster that runs pacemaker-remoted."""

from __future__ import annotations

from typing import Any

from standfast.controller import node_effects as fx
from standfast.controller.node.node_commands import remote_tool_request_to_api_request
from standfast.remote.remote_effects import (
    CloseConnection,
    ConnectionClosed,
    ConnectionDataReceived,
    ConnectionOpened,
    ManagerRepliedToTool,
    OpenConnection,
    WriteToConnection,
)
from standfast.remote.tool_sessions import ForwardToolRequestToManager
from tests.sim.world.simulated_remote_host import SimulatedRemoteHost
from tests.unit.controller.node_rig import SECOND, Host, Rig, options

FAR = (
    '<primitive id="far" class="ocf" provider="pacemaker" type="remote"><instance_attributes id="far-i">'
    '<nvpair id="far-s" name="server" value="172.16.0.150"/></instance_attributes>{operations}</primitive>'
)
WEB = (
    '<primitive id="web" class="ocf" provider="pacemaker" type="Dummy"><operations>'
    '<op id="web-m" name="monitor" interval="5s" timeout="20s"/></operations></primitive>'
)
WEB_ON_FAR = '<rsc_location id="l" rsc="web" node="far" score="1000"/>'


class RemoteRig(Rig):
    """A rig with one remote host, `far`. Each node numbers its own connections, so `lines` is keyed by (host, number)."""

    def __init__(self, count: int = 2) -> None:
        self.far = SimulatedRemoteHost(self.at)
        self.is_reachable = True
        self.blind: set[str] = set()  # members that cannot reach the remote host
        self.takes_key = True
        self.lines: dict[tuple[str, int], int] = {}
        super().__init__(count)

    def touch(self, host: Host, effect: Any) -> None:
        """Perform an effect of the manager, including connections to the remote host and answers to commands run there."""
        match effect:
            case fx.ReplyToClient(fx.RemoteTool(number), message):
                reply = ManagerRepliedToTool(number, message)
                self.at(10, lambda: self.step(host, reply))
            case ForwardToolRequestToManager():
                question = remote_tool_request_to_api_request(effect, 990)
                self.at(10, lambda: self.step(host, question))
            case OpenConnection(line, _, _, only_looks):
                self.at(500, lambda: self.open(host, line, only_looks=only_looks))
            case WriteToConnection(line, records) if (host.name, line) in self.lines:
                wire = self.lines[host.name, line]
                for record in records:
                    self.at(200, lambda record=record: self.far.heard(wire, record))
            case CloseConnection(line):
                wire = self.lines.pop((host.name, line), 0)
                self.at(200, lambda: self.far.disconnect(wire))
            case _:
                super().touch(host, effect)

    def open(self, host: Host, line: int, *, only_looks: bool) -> None:
        if not self.is_reachable or host.name in self.blind:
            return  # The connection attempt hangs.
        if not self.far.is_up:
            self.step(host, ConnectionClosed(line, "Connection refused"))
            return
        if not only_looks and not self.takes_key:
            self.step(host, ConnectionClosed(line, "it refuses the key", is_final=True))
            return
        if not only_looks:
            self.tie += 1
            wire = self.lines[host.name, line] = self.tie
            self.far.connect(wire, lambda data: self.at(200, lambda: self.hear(host, line, data)))
        self.step(host, ConnectionOpened(line))

    def hear(self, host: Host, line: int, data: bytes) -> None:
        if (host.name, line) in self.lines and self.is_reachable:
            self.step(host, ConnectionDataReceived(line, data))

    def hang_up(self, reason: str) -> None:
        """Report to the cluster nodes that all their connections to the remote host have closed."""
        lines, self.lines = self.lines, {}
        for name, line in lines:
            self.step(self.host(name), ConnectionClosed(line, reason))

    def restart_daemon(self) -> None:
        self.far.restart()
        self.hang_up("it has closed the connection")

    def cut_far(self) -> None:
        self.is_reachable = False
        self.hang_up("its host is silent")

    def die(self, name: str) -> None:
        """Kill a host, and install a view without it on the others."""
        gone = self.host(name)
        gone.is_up = False
        del self.view[gone.id]
        for key in [key for key in self.lines if key[0] == name]:
            self.far.disconnect(self.lines.pop(key))
        self.install(*(node for node in self.hosts if node != gone.id and self.hosts[node].is_up))


def with_far(count: int = 2, monitor: bool = True, start_s: int = 20) -> RemoteRig:
    """Return a cluster that runs `web` on the remote node."""
    rig = RemoteRig(count)
    rig.configure("n1", "crm_config", options(stonith_enabled="false", no_quorum_policy="ignore"))
    repeated = '<op id="far-m" name="monitor" interval="30s" timeout="30s"/>' if monitor else ""
    operations = f'<operations><op id="far-o" name="start" interval="0" timeout="{start_s}s"/>{repeated}</operations>'
    for scope, xml in (("resources", FAR.format(operations=operations)), ("resources", WEB), ("constraints", WEB_ON_FAR)):
        assert rig.configure("n1", scope, xml, "create")["ok"]
    rig.run(2)
    assert rig.where() == {"far": "n1", "web": "far"}, (rig.where(), rig.far.ran)
    rig.far.ran.clear()
    return rig


__all__ = ["SECOND", "RemoteRig", "with_far"]
