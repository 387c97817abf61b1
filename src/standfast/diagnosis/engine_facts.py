"""What the checks know about the cluster engine, decoded from its status (EngineStatus in engine/engine_contract.py).

The engine's own types are not used, because their library would slow down `crm status`. Each field has a default, because an
older release, Corosync and etcd report fewer fields.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from types import MappingProxyType
from typing import Any, NamedTuple

DEFAULT_KEY_FILE = "/etc/corosync/authkey"


class EnginePeer(NamedTuple):
    """A node of corosync.conf. `links` has the address of each link, and whether it is up.

    `level` is the newest protocol level that the node's release knows, or 0 if that is unknown.
    """

    node: int
    name: str = ""
    member: bool = False
    links: Sequence[tuple[str, bool]] = ()
    probation_ms: int = 0
    is_witness: bool = False
    level: int = 0

    @property
    def first_address(self) -> str:
        return self.links[0][0] if self.links else ""

    @property
    def is_heard(self) -> bool:
        return any(is_up for _, is_up in self.links)


class EngineFault(NamedTuple):
    """A network fault or a notice about the node `node`. The texts are those of a Report."""

    code: str
    node: int = 0
    link: int = 0
    severity: str = ""
    what: str = ""
    why: str = ""
    remedy: str = ""
    lasts_ms: int = 0


class EngineQuorum(NamedTuple):
    """The votes that this partition has, and how many it needs."""

    quorate: bool = False
    votes: int = 0
    votes_needed: int = 0


class ObservedTraffic(NamedTuple):
    """What the manager saw of this host's traffic and firewall (the API verb `network.look`).

    `sent_to` has the port to which each absent host sends. `dropped` names the directions in which the firewall drops `port`,
    and `openings` has the commands that open it. `unrouted` has the hosts of `sent_to` to which this host has no route.
    """

    port: int = 0
    sent_to: Mapping[str, int] = MappingProxyType({})
    dropped: Sequence[str] = ()
    openings: Sequence[str] = ()
    unrouted: Sequence[str] = ()


class EngineFacts(NamedTuple):
    """The engine's view of the cluster. `traffic` is None unless a node is absent and the manager has looked for its traffic.

    `silent_managers` names the members whose managers the caller has pinged in vain.
    """

    local: int = 0
    peers: tuple[EnginePeer, ...] = ()
    quorum: EngineQuorum = EngineQuorum()
    faults: tuple[EngineFault, ...] = ()
    notices: tuple[EngineFault, ...] = ()
    cut_off: str = ""
    key_file: str = DEFAULT_KEY_FILE
    traffic: ObservedTraffic | None = None
    silent_managers: Sequence[str] = ()

    @classmethod
    def from_json(cls, status: Mapping[str, Any] | None) -> EngineFacts:
        """Decode the engine's status, to which the caller may have added `wire` and `silent_managers`."""
        if not status:
            return cls()
        return cls(
            local=status.get("local", 0),
            peers=tuple(EnginePeer(**_only(EnginePeer._fields, peer)) for peer in status.get("peers", ())),
            quorum=EngineQuorum(**_only(EngineQuorum._fields, status.get("quorum", {}))),
            faults=tuple(EngineFault(**_only(EngineFault._fields, fault)) for fault in status.get("faults", ())),
            notices=tuple(EngineFault(**_only(EngineFault._fields, fault)) for fault in status.get("notices", ())),
            cut_off=status.get("cut_off", ""),
            key_file=next((value for key, _, value in status.get("cmap", ()) if key == "totem.keyfile"), DEFAULT_KEY_FILE),
            traffic=ObservedTraffic(**_only(ObservedTraffic._fields, status["wire"])) if status.get("wire") else None,
            silent_managers=status.get("silent_managers", ()),
        )

    @property
    def witnesses(self) -> list[EnginePeer]:
        return [peer for peer in self.peers if peer.is_witness]


def _only(names: Sequence[str], fields: Mapping[str, Any]) -> dict[str, Any]:
    return {name: fields[name] for name in names if name in fields}
