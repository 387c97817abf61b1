"""Tests of the Corosync engine against a simulated Corosync, with crashes, freezes, partitions and merges at every step."""

from __future__ import annotations

from random import Random

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from standfast.base.byte_reader import Malformed
from standfast.base.report import LogReport, Refused
from standfast.engine.corosync import corosync_effects
from standfast.engine.corosync.corosync_effects import (
    CpgChangeReason,
    MessageReceived,
    QuorumReported,
    SendFrameToGroup,
    derive_corosync_engine_timeouts,
)
from standfast.engine.corosync.corosync_engine import PEER_SHUTDOWN_GRACE_US, CorosyncEngine
from standfast.engine.engine_contract import (
    Alive,
    Broadcast,
    ClientAbsent,
    CongestionChanged,
    LeaveCluster,
    MembershipConfirmed,
    MembershipWithdrawn,
    MessagesBecameStable,
    QuorumChanged,
    ViewInstalled,
)
from standfast.engine.engine_effects import Requested, ToClient
from tests.repeats import examples
from tests.unit.engine.corosync_world import TIMES, CorosyncHost, CorosyncWorld, cluster
from tests.unit.engine.engine_world import MS, A, B, C, told

# ---- the engine's guarantees ------------------------------------------------------------------------------------------


def test_three_managers_form_one_quorate_view_and_deliver_in_the_same_order() -> None:
    world = cluster()
    payloads = [host.say() for host in world.hosts.values() for _ in range(5)]
    world.run(100 * MS)
    orders = [host.life.delivered() for host in world.hosts.values() if host.life]
    assert orders[0] == orders[1] == orders[2]
    assert sorted(orders[0]) == sorted(payloads)
    assert all(host.life is not None and host.life.is_quorate for host in world.hosts.values())
    assert all(told(host, MessagesBecameStable)[-1].seq == 15 for host in world.hosts.values())
    world.history.check()


def test_message_larger_than_a_frame_is_delivered_intact() -> None:
    world = cluster()
    payload = world.hosts[A].say("x" * 300_000)
    world.run(100 * MS)
    assert world.hosts[C].told.delivered() == [payload]


def test_message_in_flight_during_a_group_change_is_delivered_once_in_the_next_view() -> None:
    world = cluster()
    world.hosts[C].stop(CpgChangeReason.LEAVE)
    payload = world.hosts[A].say()  # A does not know of the change yet.
    world.run(100 * MS)
    assert world.views() == {A: (A, B), B: (A, B)}
    for node in (A, B):
        life = world.hosts[node].life
        assert life is not None
        assert life.delivered() == [payload]
    world.history.check()


def test_membership_is_confirmed_only_while_peers_answer() -> None:
    world = cluster()
    world.run(3000 * MS)
    assert world.hosts[A].told.confirmed_until_us > world.now_us + 500 * MS
    world.hosts[B].is_frozen = world.hosts[C].is_frozen = True
    frozen_us = world.now_us
    world.run(2500 * MS)
    assert world.hosts[A].told.confirmed_until_us <= frozen_us + TIMES.lease_ms * MS


def lapses(world: CorosyncWorld, host: CorosyncHost, span_ms: int) -> bool:
    """Run for `span_ms`, and return True if the host's membership lease was expired at any point."""
    is_confirmed = True
    for _ in range(span_ms // 50):
        world.run(50 * MS)
        is_confirmed = is_confirmed and host.told.confirmed_until_us > world.now_us
    return not is_confirmed


def test_membership_lease_of_a_healthy_host_does_not_lapse_when_another_host_dies() -> None:
    world = cluster()
    world.run(3000 * MS)
    world.hosts[C].is_frozen = True
    world.stands_still = True
    assert not lapses(world, world.hosts[A], 8000)
    world.stands_still = False
    world.part((A, B), (C,))
    assert not lapses(world, world.hosts[A], 3000)
    assert world.views()[A] == (A, B)


def test_membership_is_not_confirmed_while_the_local_corosync_is_frozen() -> None:
    world = cluster()
    world.run(3000 * MS)
    world.hosts[A].is_daemon_frozen = world.stands_still = True
    since_us = world.now_us
    world.run(8000 * MS)
    assert world.hosts[A].told.confirmed_until_us <= since_us + TIMES.lease_ms * MS


def test_membership_of_a_host_that_stalled_is_not_confirmed_until_the_new_ring_forms() -> None:
    world = cluster()
    world.run(3000 * MS)
    world.stands_still = world.hosts[A].is_frozen = True
    world.run(2 * TIMES.lease_ms * MS)
    until_us = world.hosts[A].told.confirmed_until_us
    world.hosts[A].is_frozen = False
    world.run(2000 * MS)
    assert world.hosts[A].told.confirmed_until_us == until_us < world.now_us


def test_membership_confirmation_is_withdrawn_when_the_new_ring_lacks_quorum() -> None:
    world = cluster()
    world.run(3000 * MS)
    world.stands_still = True
    world.run(5000 * MS)
    world.stands_still = False
    world.part((A,), (B, C))
    world.run(500 * MS)
    assert told(world.hosts[A], MembershipWithdrawn)
    assert not told(world.hosts[B], MembershipWithdrawn)


def test_membership_of_a_lone_manager_is_confirmed_by_its_own_heartbeats() -> None:
    world = cluster()
    world.part((A,), (B, C))
    world.run(1000 * MS)
    assert world.views() == {A: (A,), B: (B, C), C: (B, C)}
    assert not world.hosts[A].told.is_quorate
    assert world.hosts[A].told.confirmed_until_us > world.now_us
    world.history.check()


def test_manager_restart_within_the_grace_period_causes_no_membership_change() -> None:
    world = cluster()
    views = len(told(world.hosts[A], ViewInstalled))
    world.hosts[A].say()
    world.run(50 * MS)
    world.hosts[B].stop(CpgChangeReason.PROCESS_DOWN)
    world.run(200 * MS)
    world.hosts[B].start()
    world.run(500 * MS)
    assert len(told(world.hosts[A], ViewInstalled)) == views
    assert world.views() == dict.fromkeys((A, B, C), (A, B, C))
    payload = world.hosts[B].say()
    world.run(100 * MS)
    assert told(world.hosts[A], ClientAbsent) == []
    assert world.hosts[A].told.delivered()[-1] == payload
    world.history.check()


def test_manager_that_stays_down_is_announced_absent_and_rejoins_the_same_view() -> None:
    world = cluster()
    views = len(told(world.hosts[A], ViewInstalled))
    world.hosts[B].stop(CpgChangeReason.PROCESS_DOWN)
    world.run(3000 * MS)
    absent = told(world.hosts[A], ClientAbsent)
    assert [event.node for event in absent] == [B]
    assert told(world.hosts[C], ClientAbsent) == absent
    payload = world.hosts[A].say()
    world.run(100 * MS)
    assert told(world.hosts[A], MessagesBecameStable)[-1].seq == 2  # Messages become stable without B.
    world.hosts[B].start()
    world.run(500 * MS)
    assert len(told(world.hosts[A], ViewInstalled)) == views
    assert world.hosts[B].told.delivered() == []
    assert payload
    world.history.check()


def test_restarted_manager_does_not_join_an_outdated_membership() -> None:
    """A's manager is frozen while the ring splits and merges.

    Then B's manager exits, on a host that has changed rings meanwhile.
    """
    world = cluster()
    world.hosts[A].is_frozen = True
    world.part((A,), (B,), (C,))
    world.run(1000 * MS)
    world.part((A, B, C))
    world.hosts[B].stop(CpgChangeReason.PROCESS_DOWN)
    world.hosts[C].stop(CpgChangeReason.PROCESS_DOWN)
    world.hosts[A].is_frozen = False
    world.run(10 * MS)
    world.hosts[B].start()
    world.run(1000 * MS)
    assert world.views() == {A: (A, B), B: (A, B)}
    world.history.check()


def test_joining_manager_is_told_which_other_managers_are_already_absent() -> None:
    world = cluster()
    world.hosts[B].stop(CpgChangeReason.PROCESS_DOWN)
    world.run(3000 * MS)
    world.hosts[C].stop(CpgChangeReason.PROCESS_DOWN)
    world.run(100 * MS)
    world.hosts[C].start()
    world.run(500 * MS)
    told_at_once = told(world.hosts[C], ClientAbsent)
    assert [(event.seq, event.node) for event in told_at_once] == [(0, B)]


def test_frozen_manager_is_declared_absent_and_is_told_so_when_it_resumes() -> None:
    world = cluster()
    world.hosts[B].is_frozen = True
    world.run(5000 * MS)
    assert [event.node for event in told(world.hosts[A], ClientAbsent)] == [B]
    world.hosts[B].is_frozen = False
    world.run(1000 * MS)
    assert [event.node for event in told(world.hosts[B], ClientAbsent)] == [B]
    world.hosts[A].say()
    world.run(100 * MS)
    assert told(world.hosts[A], MessagesBecameStable)[-1].seq == 2  # B takes part in acknowledging again.
    world.history.check()


def test_manager_frozen_during_a_group_change_is_excluded_and_then_rejoins() -> None:
    world = cluster()
    world.hosts[B].is_frozen = True
    world.hosts[C].stop(CpgChangeReason.LEAVE)
    world.run(5000 * MS)
    assert world.views()[A] == (A,)
    world.hosts[B].is_frozen = False
    world.run(2000 * MS)
    assert world.views() == {A: (A, B), B: (A, B)}
    world.history.check()


def test_membership_is_not_installed_until_votequorum_reports_on_the_ring() -> None:
    world = cluster(A, B)
    world.part((A,), (B,))
    world.hosts[A].quorum.clear()
    world.run(1000 * MS)
    assert world.views()[A] == (A, B)
    world.say_quorum(world.hosts[A])
    world.run(100 * MS)
    assert world.views()[A] == (A,)


def test_quorum_loss_applies_immediately_but_quorum_gain_waits_for_the_new_membership() -> None:
    world = cluster()
    host = world.hosts[A]
    host.step(QuorumReported((9, 9), False, 1, 2, 3))
    assert not host.told.is_quorate
    host.step(QuorumReported((9, 13), True, 2, 2, 3))
    assert not host.told.is_quorate
    assert len(told(host, QuorumChanged)) == 1


def test_view_change_after_quorum_loss_waits_until_votequorum_reports_the_vote_counts() -> None:
    world = cluster()
    host = world.hosts[A]
    world.part((A,), (B, C))
    (numbers,) = host.quorum
    host.quorum.clear()
    assert isinstance(numbers, QuorumReported)
    host.step(QuorumReported(numbers.ring, False, 0, 0, 0))
    assert not host.told.is_quorate
    world.run(100 * MS)
    assert world.views()[A] == (A, B, C)
    host.step(numbers)
    world.run(100 * MS)
    assert "1 of 3 votes are here, 2 are needed" in told(host, ViewInstalled)[-1].quorum.reason


def test_quorum_report_for_a_later_ring_does_not_make_an_earlier_view_quorate() -> None:
    """A was isolated and stalled. It reads the healed ring's quorum before it installs the view in which it was alone."""
    world = cluster()
    host = world.hosts[A]
    world.part((A,), (B, C))
    for queue in (host.quorum, host.inbox):
        while queue:
            host.step(queue.popleft())
    host.inbox.extend(MessageReceived(host.process, data) for data in host.casts)
    host.casts.clear()
    world.part((A, B, C))
    host.step(host.quorum.popleft())
    while host.told.view is None or host.told.view.members != (A,):
        host.step(host.inbox.popleft())
    assert not host.told.is_quorate
    world.run(1000 * MS)
    assert world.views()[A] == (A, B, C)
    assert host.told.is_quorate


def test_lasting_lack_of_quorum_is_reported_with_a_remedy() -> None:
    world = cluster()
    group = world.hosts[A].group
    assert group is not None
    world.part((A,), (B, C))
    world.run(2000 * MS)
    assert group.lack.log_at_us is not None, "it may be over at once"
    world.run(2000 * MS)
    assert group.lack.log_at_us is None, "it was told"
    assert group.lack.report is not None
    assert "start node 2 and node 3: crm cluster start there" in group.lack.report.remedy
    world.part((A, B, C))
    world.run(2000 * MS)
    assert group.lack.report is None


def test_lack_of_quorum_is_an_alarm_only_if_the_policy_stops_services() -> None:
    world = cluster()
    host = world.hosts[A]
    host.step(Requested(Alive(ignores_quorum=True)))
    world.part((A,), (B, C))
    world.run(4000 * MS)
    host.step(Requested(Alive(ignores_quorum=False)))
    assert [code for code in host.logged if code.startswith("quorum.")] == ["quorum.ignored", "quorum.none"]


def test_node_is_not_quorate_without_a_quorum_provider() -> None:
    world = cluster()
    host = world.hosts[A]
    host.step(QuorumReported((host.ring[0], host.ring_seq), True, 0, 0, 0, has_provider=False))
    assert not host.told.is_quorate


def test_graceful_leave_removes_the_node_from_the_view() -> None:
    world = cluster()
    world.hosts[C].step(Requested(LeaveCluster()))
    world.run(200 * MS)
    assert world.views() == {A: (A, B), B: (A, B)}


def test_host_whose_corosync_is_shut_down_gets_time_to_stop_its_services() -> None:
    world = cluster()
    world.stands_still = True
    world.run(2200 * MS)
    world.stands_still = False
    world.part((A, B), (C,))
    world.run(600 * MS)
    assert told(world.hosts[A], ViewInstalled)[-1].stopping_until_us == 0, "a host that is cut off knows it first"
    world.part((A, B, C))
    world.run(600 * MS)
    world.hosts[C].stop(CpgChangeReason.PROCESS_DOWN)
    world.run(10 * MS)
    begun_us = world.now_us
    world.part((A, B), (C,))
    world.run(100 * MS)
    installed = told(world.hosts[A], ViewInstalled)[-1]
    assert installed.view.members == (A, B), "the address does not wait"
    assert begun_us < installed.stopping_until_us - PEER_SHUTDOWN_GRACE_US < begun_us + 100 * MS


def test_view_numbers_grow_across_a_full_cluster_restart() -> None:
    world = cluster()
    before = max(host.life.view.id.seq for host in world.hosts.values() if host.life and host.life.view)
    for host in world.hosts.values():
        host.stop(CpgChangeReason.PROCESS_DOWN)
    for host in world.hosts.values():
        host.start()
    world.run(1000 * MS)
    assert min(host.life.view.id.seq for host in world.hosts.values() if host.life and host.life.view) > before
    world.history.check()


def test_damaged_view_number_file_is_refused() -> None:
    with pytest.raises(Refused, match="view-seq"):
        CorosyncEngine((A, 1), {A: 1}, TIMES, b"17 00000000\n")


def test_broadcast_overload_signals_congestion_and_then_refuses_messages() -> None:
    world = cluster()
    for host in world.hosts.values():
        host.is_frozen = True
    host = world.hosts[A]
    assert host.group is not None
    said = [e for _ in range(5000) for e in host.group.step(world.now_us, Requested(Broadcast(b"x" * 100)))]
    assert ToClient(CongestionChanged(True)) in said
    assert any(isinstance(e, LogReport) and e.report.code == "engine.congested" for e in said)
    assert len([e for e in said if isinstance(e, SendFrameToGroup)]) <= 64
    too_large = host.group.step(world.now_us, Requested(Broadcast(b"x" * ((1 << 20) + 1))))
    assert [e.report.code for e in too_large if isinstance(e, LogReport)] == ["engine.too-large"]


def test_malformed_cpg_messages_are_rate_limited_in_the_log_and_do_not_change_the_membership() -> None:
    world = cluster()
    host = world.hosts[A]
    assert host.group is not None
    before = host.group.view
    told_of = [host.group.step(world.now_us, MessageReceived((B, world.hosts[B].incarnation), b"\x07nonsense")) for _ in range(5)]
    assert [len([e for e in effects if isinstance(e, LogReport)]) for effects in told_of] == [1, 1, 0, 1, 0]
    host.group.check()
    assert host.group.view == before


@pytest.mark.thorough
@pytest.mark.parametrize("seed", range(60))
def test_nodes_on_the_corosync_engine_agree_again_after_random_faults(seed: int) -> None:
    """Kills, leaves, freezes, partitions and merges occur between any two events. After healing, all nodes must agree."""
    world = CorosyncWorld((A, B, C), seed)
    chance = Random(f"{seed}/faults")
    for host in world.hosts.values():
        host.start()
    rings = [((A, B, C),), ((A,), (B, C)), ((A, B), (C,)), ((B,), (A, C)), ((A,), (B,), (C,))]
    for _ in range(40):
        for _ in range(chance.randrange(30)):
            world.move()
        host = world.hosts[chance.choice((A, B, C))]
        fault = chance.randrange(9)
        if fault == 0 and host.group is not None:
            host.stop(CpgChangeReason.PROCESS_DOWN)
        elif fault == 1 and host.group is not None and not host.is_frozen:
            host.step(Requested(LeaveCluster()))
        elif fault == 2:
            world.part(*chance.choice(rings))
        elif fault == 3 and host.group is not None:
            host.is_frozen = not host.is_frozen
        elif fault == 4 and host.group is None:
            host.start()
        elif fault == 5:
            world.run(chance.randrange(4000) * MS)
        elif host.group is not None and not host.is_frozen:
            host.say()
    world.part((A, B, C))
    for host in world.hosts.values():
        host.is_frozen = False
        if host.group is None:
            host.start()
    world.run(12_000 * MS)
    assert world.views() == dict.fromkeys((A, B, C), (A, B, C))
    final = [host.say() for host in world.hosts.values()]
    world.run(200 * MS)
    for host in world.hosts.values():
        assert host.life is not None
        assert set(final) <= set(host.life.delivered())
        assert host.life.is_quorate
        assert host.life.confirmed_until_us > world.now_us
    world.history.check()


# ---- frames and numbers -------------------------------------------------------------------------------------------------


@settings(max_examples=examples(300))
@given(st.binary(max_size=200))
def test_arbitrary_bytes_decode_to_a_frame_or_raise_malformed(data: bytes) -> None:
    for head in (b"", b"\x00", b"\x01"):
        try:
            frame = corosync_effects.decode_cpg_frame(head + data)
        except Malformed:
            continue
        assert corosync_effects.decode_cpg_frame(corosync_effects.encode(frame)) == frame


def test_corosync_frames_survive_an_encoding_round_trip() -> None:
    state = corosync_effects.ViewAgreementState(b"g" * 16, 7, (5, 1), (1, 2), 3, b"t", (2,), (), ((2, 77),))
    for frame in (
        state,
        corosync_effects.Heartbeat((5, 1), 9, 3, ((2, 8),)),
        corosync_effects.ManagerMissing((5, 1), 2),
        corosync_effects.ExcludeProcesses(b"g", ((2, 77),)),
    ):
        assert corosync_effects.decode_cpg_frame(corosync_effects.encode(frame)) == frame
    with pytest.raises(Malformed):
        corosync_effects.decode_cpg_frame(corosync_effects.encode(state)[:-1])


def test_lease_is_derived_from_corosync_consensus_unless_configured() -> None:
    assert derive_corosync_engine_timeouts(1000, 3600, None, 1500).lease_ms == 3240
    assert derive_corosync_engine_timeouts(1000, 1200, None, 1500).lease_ms == 1500
    assert derive_corosync_engine_timeouts(1000, 60_000, None, 1500).lease_ms == 10_000
    assert derive_corosync_engine_timeouts(1000, 3600, 700, 1500).lease_ms == 700


def test_membership_is_never_confirmed_further_ahead_than_the_lease_duration() -> None:
    world = cluster()
    world.run(3000 * MS)
    for host in world.hosts.values():
        assert host.life is not None
        assert all(
            e.until_us <= at_us + TIMES.lease_ms * MS for at_us, e in host.life.events if isinstance(e, MembershipConfirmed)
        )


@pytest.mark.parametrize(("token_ms", "consensus_ms"), [(5000, 6000), (20_000, 24_000), (30_000, 36_000)])
def test_membership_lease_and_address_lifetime_outlast_a_long_token_timeout(token_ms: int, consensus_ms: int) -> None:
    times = derive_corosync_engine_timeouts(token_ms, consensus_ms, None, 1500)
    assert token_ms < times.lease_ms < consensus_ms
    assert times.silence_ms == token_ms
    assert token_ms < 2000 + times.address_grace_ms < token_ms + consensus_ms


def test_stalled_corosync_ring_does_not_make_managers_count_as_absent() -> None:
    world = cluster()
    world.run(3000 * MS)
    world.stands_still = True
    world.run(3 * TIMES.silence_ms * MS)
    world.stands_still = False
    world.run(3000 * MS)
    assert [told(host, ClientAbsent) for host in world.hosts.values()] == [[], [], []]


def test_node_that_drops_out_of_the_ring_abruptly_is_given_time_to_stop_its_services() -> None:
    world = cluster()
    world.run(600 * MS)
    world.part((A, B), (C,))
    world.run(600 * MS)
    assert told(world.hosts[A], ViewInstalled)[-1].stopping_until_us > world.now_us
