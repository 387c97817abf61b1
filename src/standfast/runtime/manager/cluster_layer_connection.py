"""The manager's interface to every cluster layer (engine/engine_contract.py has the events), and a foreign layer's status for
tools such as corosync-quorumtool.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import field
from types import MappingProxyType
from typing import Protocol

from standfast.base.dataclass import dataclass
from standfast.base.ids import NodeId
from standfast.engine.engine_contract import ClientEvent, ClientRequest, EngineStatus, NetworkFault, PeerStatus, Quorum, View

Said = Callable[[ClientEvent], None]
Lost = Callable[[str], None]


class ClusterLayerConnection(Protocol):
    """Serves one client until it ends, and connects again whenever it has to."""

    async def serve(self, said: Said, lost: Lost) -> None:
        """Until cancelled: `said` for each event in order; `lost` with the reason when all events so far are void (the view
        is over for this client; the next one is reported again). Both are called on the loop."""

    def say(self, request: ClientRequest) -> None:
        """Ask something; nothing happens while there is no connection."""

    async def close(self) -> None:
        """The last request (a Leave) gets through, or a short deadline passes; then everything ends."""


@dataclass(frozen=True, slots=True)
class NodeNames:
    """The nodes as configured: names, votes and addresses by node."""

    cluster_name: str
    local: NodeId
    transport: str
    names: Mapping[NodeId, str]
    votes: Mapping[NodeId, int]
    addresses: Mapping[NodeId, tuple[str, ...]] = field(default_factory=dict)

    def status(
        self,
        view: View | None,
        quorum: Quorum | None,
        reachable: Mapping[NodeId, bool],
        cmap: Sequence[tuple[str, str, str]],
        votes: Mapping[NodeId, int],
        signs: Mapping[NodeId, tuple[int, int]] = MappingProxyType({}),
        faults: Sequence[NetworkFault] = (),
    ) -> EngineStatus:
        """The provider's state as the tools print it. `reachable`: its daemon counts the node in, whether its manager is or
        not; `signs`: how many ms ago a node that is lost was last heard, and lost."""
        members = () if view is None else view.members
        up = {node: node in members or reachable.get(node, False) for node in self.names}
        peers = tuple(
            PeerStatus(
                node=node,
                name=name,
                votes=votes.get(node, self.votes[node]),
                member=up[node],
                reachable=up[node],
                links=tuple((address, up[node]) for address in self.addresses.get(node, ())),
                silent_ms=signs.get(node, (0, 0))[0],
                lost_ms=signs.get(node, (0, 0))[1],
                bound_ms=0,
                rtt_us=0,
            )
            for node, name in sorted(self.names.items())
        )
        none = Quorum(quorate=False, votes=0, votes_needed=0, expected_votes=0, reason="there is no view")
        return EngineStatus(
            local=self.local,
            cluster_name=self.cluster_name,
            transport=self.transport,
            view=view,
            quorum=quorum or none,
            peers=peers,
            client_attached=view is not None,
            cmap=tuple(cmap),
            faults=tuple(faults),
        )
