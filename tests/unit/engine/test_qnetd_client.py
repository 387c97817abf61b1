"""Tests of one corosync-qnetd client against a simulated server: how long votes are valid, and which errors are logged."""

from __future__ import annotations

import pytest

from standfast.base.effects import QuorumDeviceAnswer, TimerFired
from standfast.base.ids import US_PER_MS, US_PER_S, NodeId
from standfast.base.report import LogReport, Report
from standfast.engine.quorum import qnetd_client as qnetd
from standfast.engine.quorum.qnetd_client import QnetdClient
from standfast.engine.quorum.qnetd_messages import HIGHEST_NODE_TIE_BREAKER, HeuristicsResult, QnetdRingId, TieBreaker
from standfast.engine.quorum.qnetd_messages import LOWEST_NODE_TIE_BREAKER as LOWEST_NODE
from standfast.engine.quorum.qnetd_session import ClientIdentity, Membership, TlsMode
from standfast.sim.simulated_device import SimulatedQnetd

A, B = NodeId(1), NodeId(2)
TOGETHER = qnetd.PeerPresent(Membership(QnetdRingId(1, 8), (A, B), (A, B)))
ALONE = Membership(QnetdRingId(1, 9), (A,), (A, B))


class Node:
    """The qnetd client of node A with a simulated server. The server replies immediately while `is_heard` is set."""

    def __init__(self, hold_ms: int = 2_000, tie_breaker: TieBreaker = LOWEST_NODE, tls: TlsMode = "off") -> None:
        self.client = QnetdClient(ClientIdentity("demo", A, tls, tie_breaker), "qnetd", hold_ms)
        self.server = SimulatedQnetd()
        self.is_heard, self.has_certificate = True, False
        self.now_us = 0
        self.votes: list[QuorumDeviceAnswer] = []
        self.reports: list[Report] = []
        self.did: list[str] = []

    def step(self, event: qnetd.ClientInput) -> None:
        for effect in self.client.step(self.now_us, event):
            self.did.append(type(effect).__name__)
            match effect:
                case QuorumDeviceAnswer():
                    self.votes.append(effect)
                case LogReport(report):
                    self.reports.append(report)
                case qnetd.Connect():
                    self.server.on_connection_lost(1)
                    self.server.on_connection_opened(self.now_us, 1)
                    self.step(qnetd.Connected(self.has_certificate))
                case qnetd.SendToQnetd(data) if self.is_heard:
                    said = b"".join(answer for _, answer in self.server.on_data_received(self.now_us, 1, data))
                    if said:
                        self.step(qnetd.BytesReceived(said))
        self.client.check()

    def wait(self, for_ms: int) -> None:
        for _ in range(for_ms // 50):
            self.now_us += 50 * US_PER_MS
            self.step(TimerFired())


def test_qnetd_vote_regained_after_a_reconnection_takes_effect_only_after_a_delay() -> None:
    node = Node()
    node.step(TOGETHER)
    node.step(qnetd.PeerLost(ALONE, US_PER_S))
    assert node.votes[-1].is_first
    node.is_heard = False
    node.wait(3_100)
    assert node.votes[-1].is_lost
    node.is_heard = True
    node.wait(2_000)
    assert node.votes[-1].until_us > node.now_us
    assert not node.votes[-1].is_first
    assert node.votes[-1].from_us > 3_100 * US_PER_MS + 2 * US_PER_S


def test_qnetd_vote_never_takes_effect_if_the_server_falls_silent_during_the_delay() -> None:
    node = Node(hold_ms=10_000)
    node.step(qnetd.PeerLost(ALONE, None))
    node.wait(9_500)
    node.is_heard = False
    node.wait(3_000)
    assert node.votes[-1].from_us > 0
    assert all(vote.until_us <= vote.from_us for vote in node.votes)


def test_confirmed_qnetd_vote_takes_effect_as_soon_as_its_delay_is_over() -> None:
    node = Node(hold_ms=10_000)
    node.step(qnetd.PeerLost(ALONE, None))
    node.wait(10_200)
    assert node.votes[-1].from_us <= node.now_us < node.votes[-1].until_us


def test_lost_connection_restarts_the_delay_before_a_qnetd_vote_takes_effect() -> None:
    node = Node(hold_ms=10_000)
    node.step(qnetd.PeerLost(ALONE, None))
    node.wait(5_000)
    node.step(qnetd.ConnectionLost("it has closed the connection"))
    node.wait(1_000)
    assert node.votes[-1].from_us > 15 * US_PER_S


def test_active_node_reports_passed_heuristics_to_qnetd_only_if_the_tie_breaker_is_lowest() -> None:
    for breaker, said in (
        (LOWEST_NODE, HeuristicsResult.PASSED),
        (HIGHEST_NODE_TIE_BREAKER, HeuristicsResult.UNDEFINED),
        (TieBreaker(3, 2), HeuristicsResult.UNDEFINED),
    ):
        node = Node(tie_breaker=breaker)
        node.step(TOGETHER)
        node.step(qnetd.PeerLost(ALONE, US_PER_S, is_serving=True))
        assert node.server.clients[1].heuristics == said


def test_each_connection_error_is_logged_once_until_the_server_answers() -> None:
    node = Node()
    node.step(TOGETHER)
    for reason in ("it has closed the connection", "Connection refused", "Connection refused", "it has closed the connection"):
        node.step(qnetd.ConnectionLost(reason))
    assert [report.why for report in node.reports] == ["it has closed the connection", "Connection refused"]
    node.wait(5_000)
    assert node.reports[-1].code == "quorum.device-back"


def test_client_that_requires_tls_disconnects_from_a_server_without_it() -> None:
    node = Node(tls="required")
    node.step(TOGETHER)
    assert "it does not encrypt" in node.reports[0].why
    assert "Disconnect" in node.did


@pytest.mark.parametrize(
    ("tls", "has_certificate", "is_refused"), [("on", True, True), ("on", False, False), ("off", True, False)]
)
def test_node_with_a_certificate_takes_no_vote_from_a_server_without_tls(
    tls: TlsMode, has_certificate: bool, is_refused: bool
) -> None:
    node = Node(tls=tls)
    node.has_certificate = has_certificate
    node.step(TOGETHER)
    assert any("it does not encrypt" in each.why for each in node.reports) == is_refused
    assert ("Disconnect" in node.did) == is_refused


def test_client_reports_a_protocol_error_if_the_server_is_not_a_qnetd() -> None:
    node = Node()
    node.step(TOGETHER)
    node.step(qnetd.BytesReceived(b"HTTP/1.1 400 Bad Request\r\n\r\n"))
    assert "the corosync-qnetd protocol" in node.reports[-1].why


def test_client_reports_an_outdated_qnetd_version_only_once() -> None:
    node = Node()
    node.server = SimulatedQnetd(is_old=True)
    node.step(TOGETHER)
    node.step(qnetd.ConnectionLost("it has closed the connection"))
    node.wait(5_000)
    old = [report for report in node.reports if report.code == "quorum.device-old"]
    assert len(old) == 1
    assert "3.0.1 or newer" in old[0].remedy


def test_status_carries_the_remedy_of_the_last_fault_only() -> None:
    node = Node()
    node.step(TOGETHER)
    node.step(qnetd.ConnectionLost("TLS: expired", "renew it"))
    assert node.client.status("qnetd", 5403).remedy == "renew it"
    node.wait(1_000)
    assert node.client.status("qnetd", 5403).remedy == ""
