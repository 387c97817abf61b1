"""The interface through which the manager uses a cluster layer: the embedded engine, Corosync or etcd.

engine/engine_contract.py defines the events. For Corosync and etcd, this module also builds the status that tools
such as corosync-quorumtool show.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import field
from types import MappingProxyType
from typing import Protocol

from standfast.base.dataclass import dataclass
from standfast.base.ids import NodeId
from standfast.engine.engine_contract import ClientEvent, ClientRequest, EngineStatus, NetworkFault, PeerStatus, Quorum, View

EventCallback = Callable[[ClientEvent], None]
DisconnectCallback = Callable[[str], None]


class ClusterLayerConnection(Protocol):
    """The manager's connection to a cluster layer. It reconnects automatically until it is closed."""

    async def serve(self, said: EventCallback, lost: DisconnectCallback) -> None:
        """Pass the events of the cluster layer (embedded engine, Corosync or etcd) to `said`, in order, until cancelled.

        When the connection ends, `lost` is called with the reason, and all earlier events are outdated. After a reconnect, the
        current membership is reported again. Both callbacks run on the event loop.
        """

    def say(self, request: ClientRequest) -> None:
        """Send a request to the cluster layer. Drop it if there is no connection."""

    async def close(self) -> None:
        """Close the connection once the final request to leave the cluster has been delivered, or after a short deadline."""


@dataclass(frozen=True, slots=True)
class ConfiguredNodes:
    """The configured name, votes and addresses of each node."""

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
        lost_node_times_ms: Mapping[NodeId, tuple[int, int]] = MappingProxyType({}),
        faults: Sequence[NetworkFault] = (),
    ) -> EngineStatus:
        """Build the membership and quorum status that tools such as corosync-quorumtool print, for Corosync or etcd.

        - `reachable` says which nodes Corosync or etcd counts as members, even if Standfast's manager is not running there.
        - `lost_node_times_ms` gives, for each lost node, the time since it was last heard and since it was declared lost.
        """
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
                silent_ms=lost_node_times_ms.get(node, (0, 0))[0],
                lost_ms=lost_node_times_ms.get(node, (0, 0))[1],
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
