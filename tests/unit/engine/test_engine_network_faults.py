"""Tests of the network faults that the engine diagnoses and reports, in simulated time."""

from __future__ import annotations

import pytest

from standfast.base.ids import US_PER_MS, US_PER_S, NodeId
from standfast.base.report import LogReport, Report, Severity
from standfast.engine.embedded.links.encryption import AuthKey, KeyRing
from standfast.engine.engine_effects import AddressClaimed, EngineEffect
from standfast.engine.quorum_settings import QuorumSettings
from tests.sim.world.checked_engines import CheckedEngines

A, B, C = NodeId(1), NodeId(2), NodeId(3)


class World(CheckedEngines):
    """A simulated cluster that records the log reports of its engines."""

    def __init__(self, nodes: int, links: int = 1, *, two_node: bool = False) -> None:
        super().__init__(3, nodes, links, quorum=QuorumSettings(two_node=two_node))
        self.said: list[tuple[NodeId, Report]] = []
        self.listeners.append(self._listen)
        for node in self.hosts:
            self.start(node)
        self.run(5 * US_PER_S)

    def _listen(self, now_us: int, node: NodeId, effect: EngineEffect) -> None:
        if isinstance(effect, LogReport):
            self.said.append((node, effect.report))

    def codes(self, node: NodeId) -> list[str]:
        found = [report.code for who, report in self.said if who == node]
        return [code for code in found if code.startswith(("links.", "quorum."))]

    def faults(self, node: NodeId) -> list[tuple[str, int, int]]:
        engine, host = self.hosts[node].engine, self.hosts[node]
        assert engine is not None
        return [(fault.code, fault.node, fault.link) for fault in engine.status(host.to_host_time_us(self.now_us)).faults]

    def notices(self, node: NodeId) -> list[str]:
        engine, host = self.hosts[node].engine, self.hosts[node]
        assert engine is not None
        return [notice.code for notice in engine.status(host.to_host_time_us(self.now_us)).notices]


@pytest.mark.slow
def test_healthy_cluster_logs_no_network_faults() -> None:
    world = World(3, links=2)
    world.run(60 * US_PER_S)
    assert [world.codes(node) for node in world.hosts] == [[], [], []]


@pytest.mark.slow
def test_link_failure_and_recovery_are_each_logged_once() -> None:
    world = World(2, links=2)
    for one, other in ((A, B), (B, A)):
        world.network.cut(one, other, 1)
    world.run(30 * US_PER_S)
    assert world.faults(A) == [("links.link-down", B, 1)]
    world.network.heal()
    world.run(10 * US_PER_S)
    assert (world.codes(A), world.faults(A)) == (["links.link-down", "links.link-up"], [])


@pytest.mark.slow
def test_failed_link_is_not_called_up_when_the_other_link_fails_too() -> None:
    world = World(2, links=2)
    for link in (1, 0):
        for one, other in ((A, B), (B, A)):
            world.network.cut(one, other, link)
        world.run(30 * US_PER_S)
    assert "links.link-down" in world.codes(A)
    assert "links.link-up" not in world.codes(A)


@pytest.mark.slow
def test_flapping_link_is_logged_at_most_once_a_minute() -> None:
    world = World(2, links=2)
    for _ in range(10):
        world.network.cut(B, A, 1)
        world.run(8 * US_PER_S)
        world.network.heal()
        world.run(4 * US_PER_S)
    assert world.codes(A).count("links.link-down") <= 3


def interrupt(world: World, links: tuple[int, ...], outage_ms: int) -> None:
    for link in links:
        world.network.cut(B, A, link)
    world.run(outage_ms * US_PER_MS)
    world.network.heal()
    world.run(2 * US_PER_S)


@pytest.mark.parametrize("link", [0, 1])
@pytest.mark.parametrize("outage_ms", [1000, 2000, 4500])
def test_short_outage_of_one_link_is_logged_but_is_no_fault(link: int, outage_ms: int) -> None:
    world = World(2, links=2)
    interrupt(world, (link,), outage_ms)
    assert (world.codes(A), world.faults(A)) == (["links.link-flapped"], [])


@pytest.mark.parametrize(("links", "outage_ms"), [((1,), 400), ((0, 1), 2000)])
def test_few_lost_heartbeats_or_a_silent_peer_are_no_link_flap(links: tuple[int, ...], outage_ms: int) -> None:
    world = World(2, links=2)
    interrupt(world, links, outage_ms)
    assert "links.link-flapped" not in world.codes(A)


@pytest.mark.slow
def test_further_short_outages_are_counted_in_one_line_a_minute() -> None:
    world = World(2, links=2)
    for _ in range(4):
        interrupt(world, (1,), 1000)
    world.run(60 * US_PER_S)
    said = [report.what for _, report in world.said if report.code == "links.link-flapped"]
    assert said == ["link: host: 2 link: 1 was down briefly", "link: host: 2 link: 1 was down briefly 3 times"]


@pytest.mark.slow
def test_firewall_on_one_node_is_reported_on_both_sides() -> None:
    """B drops incoming cluster traffic.

    The simulator drops pings along with datagrams, so B knows less than a real host would.
    """
    world = World(3)
    world.network.cut(A, B, 0)
    world.network.cut(C, B, 0)
    world.run(20 * US_PER_S)
    assert ("links.deaf-peer", B, 0) in world.faults(A)
    assert "quorum.none" in [code for code, _, _ in world.faults(B)]


@pytest.mark.parametrize("off_s", [0, 60])
def test_silent_host_that_answers_pings_is_reported_as_firewalled_only_after_a_delay(off_s: int) -> None:
    """The wait starts at the first ping reply, because a host may be off for a long time before it is restored."""
    world = World(2)
    world.kill(B, power=True)
    world.run(off_s * US_PER_S)
    world.is_kernel_running = lambda host: True  # type: ignore[method-assign]
    world.run(30 * US_PER_S)
    assert ("links.fell-silent", B, 0) in world.faults(A)
    assert "links.port-silent" not in world.codes(A)
    world.run(20 * US_PER_S)
    assert [code for code, node, _ in world.faults(A) if node == B] == ["links.port-silent"]
    assert [code for code in world.codes(A) if "silent" in code] == ["links.fell-silent", "links.port-silent"]


def test_wait_for_all_report_names_the_missing_node_and_the_remedy() -> None:
    world = World(2, two_node=True)
    world.kill(A, power=True)
    world.kill(B, power=True)
    world.start(A)
    world.run(10 * US_PER_S)
    (report,) = (report for node, report in world.said if node == A and report.code == "quorum.none")
    assert "wait_for_all" in report.why
    assert "not here: node2" in report.why
    assert "corosync-quorumtool -W" in report.remedy
    assert "both sides would serve" in report.remedy


@pytest.mark.parametrize("is_ignored", [True, False])
def test_lack_of_quorum_is_an_alarm_only_if_the_policy_stops_services(is_ignored: bool) -> None:
    world = World(2)
    world.ignores_quorum = is_ignored
    world.kill(B, power=True)
    world.run(10 * US_PER_S)
    world.ignores_quorum = not is_ignored
    world.run(10 * US_PER_S)
    logged = [report for node, report in world.said if node == A and report.code.startswith("quorum.")]
    calm, alarm = logged if is_ignored else reversed(logged)
    assert (alarm.code, alarm.severity, alarm.what) == ("quorum.none", Severity.WARNING, "this node has no quorum")
    assert (calm.code, calm.severity) == ("quorum.ignored", Severity.NOTICE)
    assert calm.as_one_line() == (
        "services keep running without quorum, because no-quorum-policy is ignore: "
        "1 of 2 votes, 2 needed: quorate only with node2"
    )


@pytest.mark.slow
def test_path_mtu_is_reported_as_narrow_at_1200_bytes_and_as_unusable_at_200() -> None:
    world = World(3)
    world.network.limit_mtu(C, (A,), 0, 1200)
    world.network.limit_mtu(C, (B,), 0, 200)
    world.run(60 * US_PER_S)
    assert "links.path-narrow" in world.codes(A)
    assert ("links.path-unusable", C, 0) in world.faults(B)


@pytest.mark.slow
def test_address_conflict_is_reported_until_the_other_host_stops_claiming_it() -> None:
    world = World(2)
    for _ in range(5):
        world.give(A, AddressClaimed("10.0.0.1", "aa:bb:cc:dd:ee:ff"))
        world.run(US_PER_S)
    assert world.faults(A) == [("links.address-taken", A, 0)]
    world.run(70 * US_PER_S)
    assert world.faults(A) == []


@pytest.mark.slow
def test_second_host_running_with_a_peers_identity_is_reported() -> None:
    world = World(2)
    world.start_twin(B)
    world.run(15 * US_PER_S)
    assert ("links.twin", B, 0) in world.faults(A)


def test_freshly_booted_host_does_not_mistake_no_reply_for_a_closed_port() -> None:
    """The host's clock is near zero, so the marker for "no reply yet" must not look like a recent time."""
    world = World(2)
    for node in world.hosts:
        world.kill(node, power=True)
    world.hosts[A].clock_us, world.hosts[A].stepped_us = -world.now_us, 0
    world.start(A)
    world.run(15 * US_PER_S)
    assert "links.never-heard" in world.codes(A)
    assert "links.port-closed" not in world.codes(A)


@pytest.mark.slow
def test_flapping_host_is_not_diagnosed_as_firewalled() -> None:
    world = World(2, two_node=True)
    for _ in range(12):
        world.network.cut(A, B, 0)
        world.network.cut(B, A, 0)
        world.run(6 * US_PER_S)
        world.network.heal()
        world.run(10 * US_PER_S)
    assert {code for node in (A, B) for code in world.codes(node)} <= {"links.port-closed"}


def test_wrong_authkey_is_reported_as_such_and_not_as_a_firewall() -> None:
    world = World(2)
    world.kill(B, power=True)
    ours = world._key
    world._key = KeyRing(AuthKey(bytes(range(128))))
    world.start(B)
    world.run(30 * US_PER_S)
    for node, other in ((A, B), (B, A)):
        assert ("links.other-key", other, 0) in world.faults(node)
        assert world.codes(node).count("links.other-key") == 1, "it is in the log once, with what to do"
        assert not {"links.port-silent", "links.port-closed", "links.deaf-peer"} & {*world.codes(node)}
    world.kill(B, power=True)
    world._key = ours
    world.start(B)
    world.run(10 * US_PER_S)
    assert world.faults(A) == []


@pytest.mark.slow
def test_killed_node_is_diagnosed_as_a_closed_port_even_after_an_earlier_clean_stop() -> None:
    world = World(3)
    world.leave(B)
    world.run(15 * US_PER_S)
    assert (world.notices(A), world.codes(A)) == (["links.left"], []), "a clean stop is nothing for the log"
    world.start(B)
    world.run(10 * US_PER_S)
    world.kill(B)
    world.run(15 * US_PER_S)
    assert world.notices(A) == ["links.port-closed"]


@pytest.mark.parametrize("code", ["links.other-key", "links.deaf-peer"])
def test_earlier_clean_stop_of_a_peer_does_not_hide_a_wrong_key_or_a_cut_link(code: str) -> None:
    world = World(2)
    world.leave(B)
    world.run(5 * US_PER_S)
    if code == "links.other-key":
        world._key = KeyRing(AuthKey(bytes(range(128))))
    else:
        world.network.cut(A, B, 0)
    world.start(B)
    world.run(20 * US_PER_S)
    assert (code, B, 0) in world.faults(A)


@pytest.mark.slow
@pytest.mark.parametrize("deaf_ms", [450, 600, 900, 5000])
def test_temporary_loss_of_all_path_mtu_probes_is_not_reported_as_a_small_mtu(deaf_ms: int) -> None:
    """As after a pause, the peer is heard but misses everything sent to it. Path MTU discovery restarts at 30 s."""
    world = World(2, links=2)
    world.run(24 * US_PER_S + 900 * US_PER_MS)
    world.network.cut(A, B, 1)
    world.run(deaf_ms * US_PER_MS)
    world.network.heal()
    world.run(10 * US_PER_S)
    assert "links.path-narrow" not in world.codes(A)
