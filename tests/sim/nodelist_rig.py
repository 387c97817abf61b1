"""Simulated engines whose configuration files a test changes."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace

from standfast.base.ids import US_PER_MS, US_PER_S, NodeId
from standfast.engine.embedded.engine_settings import EngineConfig
from standfast.engine.engine_contract import Quorum, QuorumChanged, ViewInstalled
from standfast.engine.engine_effects import (
    ConfChangeSettled,
    ConfFileReadForPeer,
    ConfFileValidated,
    EngineEffect,
    NodeConfig,
    PeerFileReceived,
    ReadAndValidateConfFile,
    ReadConfFileForPeer,
    ReloadedSettings,
    ReloadEnded,
    ReloadRequested,
    ToClient,
)
from standfast.engine.quorum_settings import QuorumSettings
from standfast.sim.engine_world import ENGINE_UDP_PORT
from standfast.sim.simulated_engine import NetworkConditions
from tests.sim.world.checked_engines import CheckedEngines

HOSTS = 5


def written(listed: Iterable[int], comment: str = "") -> str:
    """Return a stand-in for corosync.conf: the ids in the nodelist, and a comment that represents all other settings."""
    return f"{','.join(map(str, listed))}#{comment}"


def listed_in(text: str) -> tuple[NodeId, ...]:
    return tuple(NodeId(int(each)) for each in text.partition("#")[0].split(","))


class Listing(CheckedEngines):
    """Five hosts with a configuration file each, of which `listed` are in the nodelist. Any node can change all files."""

    def __init__(self, seed: int, *listed: int, conditions: NetworkConditions | None = None) -> None:
        self.files = {NodeId(n): written(listed) for n in range(1, HOSTS + 1)}
        self.moved: dict[NodeId, str] = {}
        """The new node addresses to put into the next version of the file."""
        self.comment = ""
        """The comment to put into the next version of the file."""
        self.shown: dict[NodeId, str] = {}
        self.kept: list[bool] = []
        self.caught: list[NodeId] = []
        """The nodes that have caught up with a version of the file that they had missed."""
        super().__init__(seed, HOSTS, conditions=conditions)
        self.ended: list[tuple[NodeId, ReloadEnded]] = []
        self.views: list[NodeId] = []
        self.quorate: dict[NodeId, list[bool]] = {node: [] for node in self.hosts}
        self._drafts: dict[NodeId, str] = {}
        self._newest = ""
        self.listeners.append(self._listen)
        for node in listed:
            self.start(NodeId(node))
        self.run(US_PER_S)
        self.forget()

    def forget(self) -> None:
        """Clear the recorded reloads, views and quorum changes."""
        self.ended.clear()
        self.views.clear()
        for said in self.quorate.values():
            said.clear()

    def config(self, local: NodeId) -> EngineConfig:
        """Return the engine configuration with the nodelist from this host's own file."""
        whole = super().config(local)
        text = self.files[local]
        return replace(whole, nodes=self.nodes(listed_in(text)), quorum=self.rules(listed_in(text)), text=text)

    def store_file(self, node: NodeId, text: str) -> None:
        self.files[node] = text
        self.caught.append(node)

    def nodes(self, listed: tuple[NodeId, ...]) -> tuple[NodeConfig, ...]:
        return tuple(
            NodeConfig(node, f"node{node}", ((self.moved.get(node, self.address(node, 0)[0]), ENGINE_UDP_PORT),))
            for node in listed
        )

    @staticmethod
    def rules(listed: tuple[NodeId, ...]) -> QuorumSettings:
        return QuorumSettings(two_node=len(listed) == 2)

    def change(self, at: int, *listed: int, is_by_hand: bool = False, confirm_s: int = 0) -> None:
        """Ask node `at` to change the nodelist of all nodes to `listed`."""
        self._newest = written(listed, self.comment)
        self.give(NodeId(at), ReloadRequested(self._draft(self._newest), "" if is_by_hand else self._newest, confirm_s))

    def move(self, node: int, address: str, *, leads_to: int) -> None:
        """Give `node` a new address in the next file. Packets to it reach `leads_to`, which differs if the address is wrong."""
        self.moved[NodeId(node)] = address
        self._targets[0, (address, ENGINE_UDP_PORT)] = self.hosts[NodeId(leads_to)]

    def _draft(self, text: str) -> ReloadedSettings:
        listed = listed_in(text)
        return ReloadedSettings(1000, 375, 0, (), (), self.nodes(listed), self.rules(listed), text=text)

    def _listen(self, _: int, node: NodeId, effect: EngineEffect) -> None:
        match effect:
            case ReadAndValidateConfFile(number, text):
                read = self._drafts[node] = text or self._newest
                self.at(3 * US_PER_MS, lambda: self.give(node, ConfFileValidated(number, self._draft(read))))
            case ReloadEnded():
                self.ended.append((node, effect))
                if effect.is_applied:
                    self.files[node] = self._drafts[node]
                    self._sources[node, 0] = self.moved.get(node, self.address(node, 0)[0]), ENGINE_UDP_PORT
            case ReadConfFileForPeer(number, asker):
                self.give(node, ConfFileReadForPeer(number, asker, self.files[node], ""))
            case PeerFileReceived():
                self.shown[effect.node] = effect.text
            case ConfChangeSettled(is_kept):
                self.kept.append(is_kept)
                if not is_kept:
                    self._sources[node, 0] = self.address(node, 0)
            case ToClient(ViewInstalled(_, quorum)):
                self.views.append(node)
                self.quorate[node].append(quorum.quorate)
            case ToClient(QuorumChanged(quorum)):
                self.quorate[node].append(quorum.quorate)

    def join(self, node: int) -> None:
        """Start a new host with the newest file."""
        self.files[NodeId(node)] = self._newest
        self.start(NodeId(node))

    def quorum(self, node: int) -> Quorum:
        engine = self.hosts[NodeId(node)].engine
        assert engine is not None
        return engine.status(self.now_us).quorum

    def members(self, node: int) -> tuple[int, ...]:
        engine = self.hosts[NodeId(node)].engine
        assert engine is not None
        view = engine.status(self.now_us).view
        return () if view is None else view.members

    def needing_a_reload(self) -> list[NodeId]:
        return [node for node, host in self.hosts.items() if host.engine is not None and host.engine.needs_members_to_reload]

    def load(self, *nodes: int) -> None:
        """Make each of `nodes` broadcast a message every 20 ms for two seconds."""
        for step in range(100):
            for node in nodes:
                payload = f"{node}/0/{self.now_us + step}".encode()
                self.at(step * 20 * US_PER_MS, lambda n=node, p=payload: self.broadcast(NodeId(n), p))  # type: ignore[misc]
