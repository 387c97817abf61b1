"""Tests of when the engine reports a missing node as lost (ready for fencing), and when it reports its own isolation."""

from __future__ import annotations

from collections.abc import Mapping

from standfast.base.assumptions import SWITCH_PORT_SETTLING_US
from standfast.base.ids import US_PER_S, NodeId
from standfast.base.report import LogReport
from standfast.engine.embedded.engine_settings import EngineTimeouts
from standfast.engine.embedded.failure_detector import Peer, PeerEvent
from standfast.engine.embedded.lost_nodes import LostNodeTracker
from standfast.engine.engine_contract import NodesDeclaredLost
from standfast.engine.engine_effects import CheckLinks, EngineEffect, StepOutput, ToClient

P, Q = NodeId(2), NodeId(3)
SILENT_US = 3_500_000
RETURN_US_MAX = 15 * US_PER_S


class LostNodeRig:
    """A LostNodeTracker with two peers. Its link checks report `fault`, which is empty for healthy links."""

    def __init__(self, *, has_manager: bool = True) -> None:
        self.output = StepOutput()
        self.output.has_client = True
        self.peers: Mapping[NodeId, Peer] = {node: Peer(node, EngineTimeouts()) for node in (P, Q)}
        self.watch = LostNodeTracker(EngineTimeouts())
        self.fault = ""
        self.answered_us = 0
        self.log: list[str] = []
        for node in (P, Q):
            self.hear(node, 1)
        self.watch.update_missing_nodes(0, (P, Q), (P, Q))
        if has_manager:
            self.watch.on_manager_attached(self.output)

    def hear(self, node: NodeId, now_us: int) -> None:
        self.peers[node].on_event(now_us, PeerEvent.HEARD)

    def lose(self, now_us: int, *nodes: NodeId) -> None:
        for node in nodes:
            self.peers[node].on_event(now_us, PeerEvent.LATE)
            self.peers[node].on_event(now_us, PeerEvent.SILENT)
        self.watch.update_missing_nodes(now_us, (P, Q), [node for node in (P, Q) if node not in nodes])

    def told(self, now_us: int) -> list[NodesDeclaredLost]:
        """Run the timers at `now_us`, and return the events that tell the manager which nodes are lost."""
        self.watch.run_timers(now_us, self.peers, self.output)
        out: list[NodesDeclaredLost] = []
        effects: list[EngineEffect] = self.output.drain()[0]
        while effects:
            effect = effects.pop(0)
            if isinstance(effect, CheckLinks):
                self.watch.on_link_check(now_us, self.peers, self.output, self.fault, self.answered_us)
                effects += self.output.drain()[0]
            elif isinstance(effect, LogReport):
                self.log.append(effect.report.as_one_line())
            elif isinstance(effect, ToClient) and isinstance(effect.event, NodesDeclaredLost):
                out.append(effect.event)
        self.watch.check()
        return out


def test_missing_node_is_declared_lost_after_3500_ms_of_silence() -> None:
    rig = LostNodeRig()
    assert rig.told(US_PER_S) == [NodesDeclaredLost(())], "from the beginning it is clear that somebody says so"
    rig.lose(US_PER_S, P)
    assert rig.watch.next_deadline_us(rig.peers) == 1 + SILENT_US
    assert rig.told(SILENT_US) == []
    assert rig.told(1 + SILENT_US) == [NodesDeclaredLost((P,))]
    rig.watch.update_missing_nodes(5 * US_PER_S, (P, Q), (P, Q))
    assert rig.told(5 * US_PER_S) == [NodesDeclaredLost(())]


def test_missing_node_that_is_still_heard_gets_time_to_rejoin_before_fencing() -> None:
    rig = LostNodeRig()
    rig.told(US_PER_S)
    rig.lose(US_PER_S, P)
    for second in range(2, 16):
        rig.hear(P, second * US_PER_S)
        assert rig.told(second * US_PER_S) == []
    assert rig.told(US_PER_S + RETURN_US_MAX) == [NodesDeclaredLost((P,))]


def test_host_that_lost_its_carrier_reports_isolation_until_its_switch_port_has_settled() -> None:
    rig = LostNodeRig()
    rig.told(US_PER_S)
    rig.fault = "eth0 has no carrier"
    rig.lose(US_PER_S, P, Q)
    assert rig.told(4 * US_PER_S) == [NodesDeclaredLost((P, Q), "eth0 has no carrier")]
    (said,) = rig.log
    assert said.startswith("this host is cut off: eth0 has no carrier: it neither fences nor takes over services (check")
    rig.fault = ""
    assert rig.told(6 * US_PER_S) == [NodesDeclaredLost((P, Q), "its carrier is back, and its switch may not forward yet")]
    assert rig.told(5 * US_PER_S + SWITCH_PORT_SETTLING_US) == [NodesDeclaredLost((P, Q))]


def rig_whose_carrier_has_returned() -> LostNodeRig:
    rig = LostNodeRig()
    rig.fault = "eth0 has no carrier"
    rig.lose(US_PER_S, P, Q)
    rig.told(4 * US_PER_S)
    rig.fault = ""
    rig.told(5 * US_PER_S)
    return rig


def test_link_is_proven_two_seconds_after_an_answer_and_until_the_next_fault() -> None:
    rig = rig_whose_carrier_has_returned()
    rig.answered_us = 5_300_000
    assert rig.told(6 * US_PER_S) == rig.told(7 * US_PER_S) == []
    assert rig.watch.next_deadline_us(rig.peers) == 7_300_000
    (news,) = rig.told(7_300_000)
    assert (news.is_link_proven, bool(news.cut_off)) == (True, True), "the host may serve, but still does not fence"
    rig.fault = "eth0 has no carrier"
    assert rig.told(9 * US_PER_S) == [NodesDeclaredLost((P, Q), rig.fault)]


def test_answer_that_a_dead_keeper_reported_before_the_fault_proves_nothing() -> None:
    rig = rig_whose_carrier_has_returned()
    rig.answered_us = 900_000
    assert rig.told(30 * US_PER_S) == []


def test_host_that_regained_its_carrier_stops_reporting_isolation_once_it_hears_a_peer() -> None:
    rig = LostNodeRig()
    rig.told(US_PER_S)
    rig.fault = "eth0 has no carrier"
    rig.lose(US_PER_S, P, Q)
    rig.told(4 * US_PER_S)
    rig.fault = ""
    for tenth in range(50, 90):
        rig.hear(P, tenth * US_PER_S // 10)
        rig.told(tenth * US_PER_S // 10)
    assert rig.peers[P].is_reachable
    rig.watch.update_missing_nodes(9 * US_PER_S, (P, Q), (P,))
    rig.lose(10 * US_PER_S, P, Q)
    assert rig.told(15 * US_PER_S) == [NodesDeclaredLost((P, Q))]


def test_host_that_hears_a_peer_does_not_report_isolation() -> None:
    rig = LostNodeRig()
    rig.told(US_PER_S)
    rig.fault = "eth0 has no carrier"
    rig.lose(US_PER_S, P)
    assert rig.told(4 * US_PER_S) == [NodesDeclaredLost((P,))]


def test_wait_to_declare_a_peer_lost_is_skipped_by_a_clean_leave_and_extended_by_a_stall() -> None:
    rig = LostNodeRig()
    rig.told(US_PER_S)
    rig.watch.on_peer_left(P)
    rig.lose(US_PER_S, P)
    assert rig.told(US_PER_S) == [NodesDeclaredLost((P,))]

    rig = LostNodeRig()
    rig.told(US_PER_S)
    rig.lose(US_PER_S, P)
    rig.watch.compensate_for_local_stall(60 * US_PER_S)
    assert rig.told(61 * US_PER_S - 1) == []


def test_engine_that_never_had_a_manager_declares_no_node_lost() -> None:
    rig = LostNodeRig(has_manager=False)
    rig.lose(US_PER_S, P)
    assert rig.watch.next_deadline_us(rig.peers) is None
    assert rig.told(60 * US_PER_S) == []


def test_host_that_loses_all_peers_checks_its_own_links_first() -> None:
    """The check precedes any takeover, and is repeated because the kernel may report a lost carrier late."""
    rig = LostNodeRig()
    rig.told(US_PER_S)
    rig.fault = "eth0 has no carrier"
    rig.lose(US_PER_S, P, Q)
    assert rig.watch.next_deadline_us(rig.peers) == US_PER_S
    assert rig.told(US_PER_S) == [NodesDeclaredLost((), "eth0 has no carrier")]

    rig = LostNodeRig()
    rig.told(US_PER_S)
    rig.lose(US_PER_S, P, Q)
    assert rig.told(US_PER_S) == []
    rig.fault = "eth0 has no carrier"
    assert rig.watch.next_deadline_us(rig.peers) == 2 * US_PER_S
    assert rig.told(2 * US_PER_S) == [NodesDeclaredLost((), "eth0 has no carrier")]


def test_link_checks_stop_once_all_missing_peers_are_declared_lost() -> None:
    rig = LostNodeRig()
    rig.told(US_PER_S)
    rig.lose(US_PER_S, P, Q)
    assert rig.told(60 * US_PER_S) == [NodesDeclaredLost((P, Q))]
    assert rig.watch.next_deadline_us(rig.peers) is None
