"""Many failover IPs on one node: the work for one address does not grow with the others, and they move together."""

from __future__ import annotations

from itertools import count

import pytest

from standfast.agents.ip import ip_effects as ip
from standfast.agents.ip.address_lease import RENEWALS_PER_STEP_MAX, Lease
from standfast.agents.ip.direct_handover import CONCURRENT_HANDOVERS_MAX, derive_handover_signal
from standfast.agents.ip.early_probes import IPV6_ADDED_PER_STEP_MAX
from standfast.agents.ip.failover_ip import FailoverIp
from standfast.agents.ip.failover_ips import FailoverIps
from standfast.base.effects import SetTimer, TimerFired
from standfast.base.input_limits import FAILOVER_IPS_MAX
from tests.unit.agents.ip.ip_rig import CLIENT, MS, OWN, PEER, PEERS, ROUTES, STATICS, FailoverIpRig, S


def address(number):
    return f"172.17.{number // 250}.{number % 250 + 1}"


def parameters(number):
    return (("ip", address(number)), ("nic", "eth0"), ("cidr_netmask", "16"))


class Node:
    """A keeper on a kernel that reports all changes of one step together. `up` are the addresses that are there already."""

    def __init__(self, up=()):
        self.ips = FailoverIps(PEERS)
        self.now_us, self.timer_us, self.runs = S, None, count(1)
        self.added_us = dict.fromkeys(up, 0)
        self.signals = set()
        self.renewals = []

    def join(self):
        self.report_network()
        self.confirm()
        return self

    def confirm(self):
        return self.give(ip.MayHoldAddressesUntil(self.now_us + 1_750 * MS))

    def report_network(self):
        up = (ip.InterfaceAddress("eth0", each, 16, "", 2, frozenset({"leased"})) for each in self.added_us)
        self.give(ip.NetworkChanged(ip.NetworkState((ip.Interface("eth0", 2, OWN, True, True),), (*STATICS, *up), ROUTES)))

    def give(self, event):
        effects, before = self.ips.step(self.now_us, event), len(self.added_us)
        for effect in effects:
            match effect:
                case SetTimer():
                    self.timer_us = effect.at_us
                case ip.PutAddress():
                    self.added_us.setdefault(effect.ip, self.now_us)
                case ip.RenewAddresses():
                    self.renewals.append((self.now_us, len(effect.puts)))
                case ip.DropAddress():
                    del self.added_us[effect.ip]
                case ip.SendHandoverSignal():
                    self.signals.add(effect.signal)
        if len(self.added_us) != before:
            self.report_network()
        return effects

    def operate(self, action, number, **more):
        self.give(ip.RunIpOperation(next(self.runs), f"ip{number}", action, parameters(number), 20_000, **more))

    def run(self, duration_us):
        end_us = self.now_us + duration_us
        while self.timer_us is not None and self.timer_us <= end_us:
            self.now_us, self.timer_us = max(self.now_us, self.timer_us), None
            self.give(TimerFired())
        self.now_us = end_us
        self.ips.check(end_us)


def restarted_holder(size, lease=()):
    node = Node(map(address, range(size)))
    for number in range(size):
        node.give(ip.AdoptAddress(f"ip{number}", (*parameters(number), *lease)))
    node.join().report_network()
    return node


def standby_whose_peer_is_declared_down(size, lease=()):
    node = Node().join()
    for number in range(size):
        node.operate("monitor", number, probe=True)
    node.give(ip.MajorityChanged(is_alone=True))
    node.give(ip.PeerDeclaredDown(tuple(ip.AddressReadyForTakeover(f"ip{n}", (*parameters(n), *lease)) for n in range(size))))
    node.give(ip.PeerSuspected(is_suspect=False))
    return node


@pytest.mark.slow
def test_restarted_keeper_adopts_the_largest_number_of_addresses_and_renews_them_in_short_steps():
    node = restarted_holder(FAILOVER_IPS_MAX, lease=(("lease", "2"),))
    node.run(400 * MS)
    node.confirm()
    node.run(MS)
    assert [size for _, size in node.renewals] == [RENEWALS_PER_STEP_MAX] * (FAILOVER_IPS_MAX // RENEWALS_PER_STEP_MAX)


def test_first_renewal_after_a_takeover_is_one_batch():
    node = standby_whose_peer_is_declared_down(20, lease=(("lease", "2"),))
    node.run(400 * MS)
    assert [len(effect.puts) for effect in node.confirm() if isinstance(effect, ip.RenewAddresses)] == [20]


@pytest.mark.parametrize(("lease", "period_us"), [((), 3 * S), ((("lease", "10"),), 4 * S)])
def test_addresses_that_came_at_different_times_are_renewed_together(lease, period_us):
    node = Node(map(address, range(4)))
    node.join()
    for number in range(30):
        if number < 4:
            node.give(ip.AdoptAddress(f"ip{number}", (*parameters(number), *lease)))
            node.report_network()
        node.run(500 * MS)
        node.confirm()
    assert node.renewals[:3] == [(S + n * period_us, 4) for n in (1, 2, 3)]
    assert (len(node.ips.held()), node.ips.renewals.late_count) == (4, 0)


@pytest.mark.parametrize("lease", [(), (("lease", "2"),)])
@pytest.mark.parametrize("grace_us", [0, S])
def test_slow_kernel_renews_every_address_although_confirmations_arrive_during_the_round(lease, grace_us):
    size = 3 * RENEWALS_PER_STEP_MAX
    node = restarted_holder(size, lease=lease)
    for _ in range(20):
        node.give(ip.MayHoldAddressesUntil(node.now_us + 1_750 * MS, grace_us))
        node.now_us += 375 * MS  # One batch takes until the next confirmation.
    assert len(node.ips.held()) == size
    assert lease or len(node.renewals) <= 6, "an address was renewed twice in one round"


def test_confirmation_between_two_renewals_looks_at_no_address(monkeypatch):
    node = restarted_holder(20)
    node.run(400 * MS)
    monkeypatch.delattr(FailoverIp, "is_simply_held")
    monkeypatch.delattr(Lease, "period_us")
    assert not [effect for effect in node.confirm() if not isinstance(effect, SetTimer)]


def test_events_about_one_address_and_renewals_reach_no_other_state_machine(monkeypatch):
    node, visited, handle = restarted_holder(100), set(), FailoverIp.handle_event
    monkeypatch.setattr(
        FailoverIp, "handle_event", lambda machine, *rest: visited.add(machine.resource) or handle(machine, *rest)
    )
    node.confirm()
    node.give(TimerFired())
    node.give(ip.ArpOrNdpFrameReceived("eth0", address(7), PEER, "probe"))
    node.operate("monitor", 7)
    node.operate("stop", 7)
    assert (visited, len(node.ips.held())) == ({"ip7"}, 99)


def test_prepared_addresses_are_added_together_after_one_round_of_probes_unless_a_host_answers():
    node = standby_whose_peer_is_declared_down(200)
    node.run(75 * MS)
    node.give(ip.ArpOrNdpFrameReceived("eth0", address(0), PEER, "reply"))
    node.run(100 * MS)
    assert node.added_us == dict.fromkeys(map(address, range(1, 200)), S + 80 * MS)


@pytest.mark.parametrize(
    "doubt", [ip.NodeJoined(), ip.FramesMissed("eth0"), ip.AddressesRevoked("stalled"), ip.OneWayCutChanged(True)]
)
def test_prepared_addresses_are_left_to_their_starts_if_a_doubt_arises(doubt):
    node = standby_whose_peer_is_declared_down(3)
    node.run(40 * MS)
    node.give(doubt)
    node.run(S)
    assert node.added_us == {}


def standby_that_has_probed_in_advance(size):
    node = Node().join()
    for number in range(size):
        node.operate("monitor", number, probe=True)
    node.give(ip.PeerSuspected(is_suspect=True, suspicion_us=187 * MS))
    node.run(187 * MS)
    node.give(ip.MajorityChanged(is_alone=True))
    node.give(ip.PeerSuspected(is_suspect=False))
    node.give(ip.PeerDeclaredDown(tuple(ip.AddressReadyForTakeover(f"ip{n}", parameters(n)) for n in range(size))))
    return node


@pytest.mark.slow
def test_early_takeover_of_a_thousand_addresses_needs_no_second_round_of_probes():
    node = standby_that_has_probed_in_advance(1000)
    node.run(60 * MS)
    assert len(node.added_us) == 1000


def test_address_that_was_probed_in_advance_is_not_added_if_a_host_claims_it_while_others_are_added():
    node = standby_that_has_probed_in_advance(IPV6_ADDED_PER_STEP_MAX + 2)
    node.give(ip.ArpOrNdpFrameReceived("eth0", address(IPV6_ADDED_PER_STEP_MAX), PEER, "reply"))
    node.run(200 * MS)
    assert list(node.added_us) == [*map(address, range(IPV6_ADDED_PER_STEP_MAX)), address(IPV6_ADDED_PER_STEP_MAX + 1)]


@pytest.mark.parametrize("doubt", [ip.NodeJoined(), ip.FramesMissed("eth0"), ip.AddressesRevoked("stalled")])
def test_doubt_ends_an_early_takeover_between_two_steps(doubt):
    node = standby_that_has_probed_in_advance(IPV6_ADDED_PER_STEP_MAX + 1)
    node.give(doubt)
    node.run(200 * MS)
    assert address(IPV6_ADDED_PER_STEP_MAX) not in node.added_us


def test_planned_move_takes_only_a_few_addresses_down_at_a_time_even_if_one_manager_is_late():
    holder, successor = restarted_holder(100), Node().join()
    for node, action in ((successor, "expect-handover"), (holder, "stop")):
        for number in range(100):
            node.operate(action, number, handover_key=str(number))
        node.run(500 * MS)
    successor.signals.clear()
    for _ in range(20):
        successor.run(5 * MS)
        for sender, receiver in ((successor, holder), (holder, successor)):
            while sender.signals:
                receiver.give(ip.HandoverSignalHeard(sender.signals.pop()))
                assert 100 - CONCURRENT_HANDOVERS_MAX <= len(holder.added_us) + len(successor.added_us) <= 100
    assert len(successor.added_us) == 100


def test_successor_that_has_stalled_probes_before_it_adds_a_released_address():
    node = Node().join()
    node.operate("expect-handover", 0, handover_key="key")
    node.now_us += 30 * MS
    node.give(ip.HandoverSignalHeard(derive_handover_signal("released", "key")))
    node.run(200 * MS)
    assert node.added_us == {address(0): S + 110 * MS}


def test_successor_asks_for_no_further_address_until_a_released_one_is_up():
    node, next_signal = Node().join(), derive_handover_signal("ready", str(CONCURRENT_HANDOVERS_MAX))
    for number in range(20):
        node.operate("expect-handover", number, handover_key=str(number))
    node.now_us += 30 * MS
    node.give(ip.HandoverSignalHeard(derive_handover_signal("released", "0")))
    node.run(79 * MS)
    assert next_signal not in node.signals
    node.run(MS)
    assert next_signal in node.signals


def test_addresses_that_are_released_together_after_a_stall_share_one_whole_round_of_probes():
    node = Node().join()
    for number in range(3):
        node.operate("expect-handover", number, handover_key=str(number))
    node.now_us += 30 * MS
    for number in range(3):
        node.give(ip.HandoverSignalHeard(derive_handover_signal("released", str(number))))
        node.run(MS)
    node.run(200 * MS)
    assert node.added_us == dict.fromkeys(map(address, range(3)), S + 112 * MS)


def test_prepared_takeover_surveys_the_network_again_if_a_stall_restarts_its_probes():
    rig = FailoverIpRig()
    rig.living, rig.known = {"172.16.0.200": CLIENT}, (ip.Neighbour("172.16.0.200", CLIENT, 0),)
    rig.run(10 * MS)
    for number in range(2):
        rig.give(ip.RunIpOperation(number + 1, f"ip{number}", "monitor", parameters(number), 20_000, probe=True))
    rig.give(ip.MajorityChanged(is_alone=True))
    rig.give(ip.PeerDeclaredDown(tuple(ip.AddressReadyForTakeover(f"ip{n}", parameters(n)) for n in range(2))))
    rig.run(50 * MS)
    rig.now += 150 * MS
    rig.run(79 * MS)
    assert not rig.up
    rig.run(MS)
    assert len(rig.up) == 2


def test_no_probe_counts_as_unanswered_while_the_answers_are_still_being_read():
    node = standby_whose_peer_is_declared_down(100)
    for number in range(100):
        node.now_us += 2 * MS  # No timer fires while one batch of frames is handled.
        node.give(ip.ArpOrNdpFrameReceived("eth0", address(number), PEER, "reply"))
        assert node.added_us == {}
