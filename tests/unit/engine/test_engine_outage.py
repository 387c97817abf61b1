"""Tests of Corosync or etcd outages: brief ones, lasting ones, and those that end in a single-node ring."""

from __future__ import annotations

from standfast.base.effects import SetTimer, TimerFired
from standfast.base.ids import NodeId
from standfast.engine.engine_contract import (
    Broadcast,
    BroadcastDelivered,
    ClientEvent,
    LeaveCluster,
    MembershipConfirmed,
    MessagesBecameStable,
    Quorum,
    QuorumChanged,
    View,
    ViewId,
    ViewInstalled,
)
from standfast.engine.engine_effects import Requested, ToClient
from standfast.engine.layer_outage import (
    NO_CLUSTER_LAYER_FLAG,
    ClusterLayerEventReceived,
    ClusterLayerLost,
    ClusterLayerOutageHandler,
    ForwardToClusterLayer,
    OutageInput,
    SingleNodeView,
    ViewLost,
)

A, B = NodeId(1), NodeId(2)
SECOND = 1_000_000


def view(seq: int, *members: NodeId, quorate: bool = True) -> ViewInstalled:
    return ViewInstalled(View(ViewId(seq, A), members, members, (), (A,)), Quorum(quorate, len(members), 2, 2, ""))


class Layer:
    """A ClusterLayerOutageHandler on node A. `told` records the events that it sends to the manager."""

    def __init__(self) -> None:
        self.now_us, self.timer_us, self.is_connected = 0, 0, True
        self.told: list[ClientEvent | str] = []
        self.asked: list[object] = []
        self.outage = ClusterLayerOutageHandler(
            "etcd", lambda: SingleNodeView(A, {A: 1, B: 1}, {A: "n1"}, None, tells_along=True)
        )
        self.step(ClusterLayerEventReceived(view(1, A, B)))

    def step(self, event: OutageInput) -> None:
        for effect in self.outage.step(self.now_us, event, is_connected=self.is_connected):
            match effect:
                case ToClient(said):
                    self.told.append(said)
                case ViewLost(reason):
                    self.told.append(reason)
                case SetTimer(at_us):
                    self.timer_us = at_us
                case ForwardToClusterLayer(request):
                    self.asked.append(request)
                case _:
                    pass
        self.outage.check()

    def lose(self, kept_us: int, back_us: int = 0) -> None:
        self.told.clear()
        self.is_connected = False
        self.step(ClusterLayerLost("it went", kept_us, back_us))

    def run(self, until_us: int) -> None:
        while self.timer_us and self.timer_us <= until_us:
            self.now_us, self.timer_us = self.timer_us, 0
            self.step(TimerFired())
        self.now_us = until_us


def test_brief_daemon_outage_keeps_the_membership_valid_until_a_new_one_forms() -> None:
    layer = Layer()
    layer.lose(4 * SECOND)
    layer.run(2 * SECOND)
    reaches = [event.until_us for event in layer.told if isinstance(event, MembershipConfirmed)]
    assert reaches == sorted(reaches)
    assert len(reaches) == len(layer.told) > 4
    layer.is_connected = True
    layer.step(ClusterLayerEventReceived(view(2, A, quorate=False)))  # Every daemon starts in a single-node ring.
    assert len(reaches) == len(layer.told)
    layer.step(ClusterLayerEventReceived(view(3, A, B)))
    assert layer.told[-2:] == ["etcd is back", view(3, A, B)]


def test_long_daemon_outage_yields_a_single_node_membership_without_quorum() -> None:
    layer = Layer()
    layer.lose(4 * SECOND)
    layer.run(3_999_999)
    assert not layer.outage.has_single_node_view
    layer.run(4 * SECOND)
    assert all(event.until_us <= 4 * SECOND for event in layer.told if isinstance(event, MembershipConfirmed))
    *_, reason, alone = layer.told
    assert reason == "it went"
    assert isinstance(alone, ViewInstalled)
    assert (alone.view.members, alone.quorum.quorate, alone.quorum.flags) == ((A,), False, (NO_CLUSTER_LAYER_FLAG,))
    layer.told.clear()
    layer.step(Requested(Broadcast(b"stop it")))
    assert layer.told == [BroadcastDelivered(alone.view.id, 1, A, b"stop it"), MessagesBecameStable(alone.view.id, 1)]
    layer.is_connected = True
    layer.step(ClusterLayerEventReceived(view(200, A, B)))
    assert layer.told[-2:] == ["etcd is back", view(200, A, B)]


def test_single_node_view_after_an_outage_is_withheld_until_the_old_view_expires() -> None:
    layer = Layer()
    layer.lose(4 * SECOND)
    layer.is_connected = True
    layer.step(ClusterLayerEventReceived(view(2, A, quorate=False)))
    layer.step(ClusterLayerEventReceived(QuorumChanged(Quorum(False, 1, 2, 2, "still"))))
    layer.run(5 * SECOND)
    assert layer.told[-3:-1] == ["it went", view(2, A, quorate=False)]


def test_evicted_node_forms_a_single_node_view_at_once_unless_it_is_leaving() -> None:
    layer = Layer()
    layer.lose(0)
    assert layer.outage.has_single_node_view
    layer = Layer()
    layer.step(Requested(LeaveCluster()))
    layer.lose(4 * SECOND)
    assert (layer.told, layer.asked) == (["it went"], [LeaveCluster()])


def test_membership_is_extended_if_the_cluster_layer_reconnects_before_it_expires() -> None:
    layer = Layer()
    layer.lose(4 * SECOND, 7 * SECOND)
    layer.run(3 * SECOND)
    layer.is_connected = True
    layer.run(6 * SECOND)
    assert all(isinstance(event, MembershipConfirmed) for event in layer.told)
    layer = Layer()
    layer.lose(4 * SECOND, 7 * SECOND)
    layer.run(5 * SECOND)
    assert layer.outage.has_single_node_view


def test_single_node_membership_forms_at_once_if_corosync_or_etcd_was_stopped_on_purpose() -> None:
    layer = Layer()
    layer.lose(30 * SECOND)
    layer.run(SECOND)
    layer.step(ClusterLayerLost("it failed again", 0))
    assert not layer.outage.has_single_node_view
    layer.step(ClusterLayerLost("it was stopped", 30 * SECOND, was_stopped=True))
    assert layer.outage.has_single_node_view
