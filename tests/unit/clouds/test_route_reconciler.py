"""Tests of when a node calls its provider. Two reconcilers share one provider, in virtual time."""

import heapq
import itertools
import random

import pytest

from standfast.base.effects import SetTimer, TimerFired
from standfast.base.ids import US_PER_S
from standfast.base.report import LogReport
from standfast.base.routed_by import parse_routed_by
from standfast.clouds.route_reconciler import (
    CORRECTIONS_IN_A_SPLIT,
    AddressFacts,
    CallProvider,
    ClusterChanged,
    HoldingChanged,
    Onset,
    ProviderReplied,
    PublishRouteReport,
    RouteReconciler,
)
from standfast.clouds.routed_addresses import NOWHERE, RoutedAddress, RouteReport

VIP = RoutedAddress("vip", "192.0.2.100", parse_routed_by("hetzner"))


class Pair:
    """The nodes a and b. Node a holds all addresses, and the provider routes them there."""

    def __init__(self, addresses: tuple[RoutedAddress, ...] = (VIP,)) -> None:
        self.now_us = 0
        self.routes = dict.fromkeys(addresses, "a")
        self.moves: list[str] = []
        self.calls: list[tuple[str, bool]] = []
        self.codes: list[str] = []
        self.reports = {"a": {}, "b": {}}
        self.is_api_down = False
        self.is_managed = True
        self.has_room_for_one = False
        """Whether a server loses its address when it gets another."""
        self.moves_all_as_one = False
        """Whether the addresses are one block for the provider."""
        self.rivals: dict[str, frozenset[str]] = {}
        """What each node is told of the servers that hold other addresses of its script."""
        self.take_fault = ""
        """With "refused", each take fails. With "unconfirmed", it is reported as failed, but takes effect."""
        self.move_s = lambda: 0.5
        self._nodes = {"a": RouteReconciler(), "b": RouteReconciler()}
        self._holders: set[str] = set()
        self._busy: set[str] = set()
        self._timers: dict[str, int] = {}
        self._queue: list = []
        self._numbers = itertools.count()
        self._view, self._is_split = 0, False
        self.tell_nodes()
        self.hold("a")
        self.run(100)
        self.calls.clear()
        self.codes.clear()

    def hold(self, node: str, *, is_held: bool = True, onset: Onset = Onset.STARTED) -> None:
        self._holders = self._holders | {node} if is_held else self._holders - {node}
        for address in self.routes:
            self._step(node, HoldingChanged(address.ip, is_held, onset))
        self.tell_nodes()

    def split(self, *, is_split: bool = True) -> None:
        self._view, self._is_split = self._view + 1, is_split
        self.tell_nodes()

    def kill(self, node: str) -> None:
        del self._nodes[node]
        self.split()

    def tell_nodes(self) -> None:
        for node, peer in ("ab", "ba"):
            is_contested = not self._is_split and peer in self._holders and not self.rivals
            facts = tuple(
                AddressFacts(
                    each,
                    self.is_managed,
                    is_contested,
                    () if self._is_split else (self.reports[peer].get(each),),
                    is_unwanted=each.routed_by.is_released_when_stopped and not self._holders,
                    rival_servers=self.rivals.get(node, frozenset()),
                )
                for each in self.routes
            )
            self._step(node, ClusterChanged(facts, self._view, not self._is_split))

    def run(self, seconds: float) -> None:
        end_us = self.now_us + int(seconds * US_PER_S)
        while self._queue and self._queue[0][0] <= end_us:
            self.now_us, _, function, arguments = heapq.heappop(self._queue)
            function(*arguments)
        self.now_us = end_us

    def _later(self, at_us: float, function, *arguments) -> None:
        heapq.heappush(self._queue, (int(at_us), next(self._numbers), function, arguments))

    def _step(self, node: str, event) -> None:
        if node not in self._nodes:
            return
        for effect in self._nodes[node].step(self.now_us, event):
            match effect:
                case CallProvider(_, takes_route):
                    assert node not in self._busy, "a second call in flight"
                    assert node in self._holders or not takes_route, "a standby takes the route"
                    self._busy.add(node)
                    self.calls.append((node, takes_route))
                    self._later(self.now_us + (self.move_s() if takes_route else 0.05) * US_PER_S, self._answer, node, effect)
                case SetTimer(at_us) if self._timers.get(node) != at_us:
                    self._timers[node] = at_us
                    self._later(at_us, self._step, node, TimerFired())
                case PublishRouteReport(address, report):
                    self.reports[node][address] = report
                    self._later(self.now_us, self.tell_nodes)
                case LogReport(report):
                    self.codes.append(report.code)
        self._nodes[node].check()

    def _answer(self, node: str, call: CallProvider) -> None:
        self._busy.remove(node)
        if self.is_api_down:
            self._step(node, ProviderReplied(RouteReport(node, None, "503")))
            return
        if call.releases_route:
            self.moves.append(NOWHERE)
            self.routes[call.address] = node if self.take_fault else NOWHERE
        if call.takes_route and self.take_fault != "refused":
            if self.has_room_for_one:
                self.routes |= {address: NOWHERE for address, server in self.routes.items() if server == node}
            self.routes |= dict.fromkeys(self.routes if self.moves_all_as_one else [call.address], node)
            self.moves.append(node)
        if self.take_fault and (call.takes_route or call.releases_route):
            self._step(node, ProviderReplied(RouteReport(node, None, self.take_fault)))
            return
        self._step(node, ProviderReplied(RouteReport(node, self.routes[call.address])))


def test_new_holder_takes_the_route_with_its_first_call() -> None:
    pair = Pair()
    pair.kill("a")
    pair.hold("b")
    pair.run(0.5)
    assert (pair.calls, pair.routes[VIP], pair.codes) == ([("b", True)], "b", ["route.arrived"])


def test_stop_and_restart_on_the_same_node_write_nothing() -> None:
    pair = Pair()
    pair.hold("a", is_held=False)
    pair.run(60)
    pair.hold("a")
    pair.run(60)
    assert not pair.moves


def test_outage_of_the_api_is_one_warning_for_each_node_and_no_write() -> None:
    pair = Pair()
    pair.is_api_down = True
    pair.run(120)
    assert pair.reports["a"][VIP] == RouteReport("a", "a", "503")
    pair.is_api_down = False
    pair.run(60)
    assert pair.codes == 2 * ["route.calls-fail"] + 2 * ["route.calls-work"]
    assert not any(takes_route for _, takes_route in pair.calls)


def test_takeover_during_an_outage_of_the_api_ends_soon_after_it() -> None:
    pair = Pair()
    pair.is_api_down = True
    pair.kill("a")
    pair.hold("b")
    pair.run(600)
    pair.is_api_down = False
    pair.run(5)
    assert pair.moves == ["b"]


def takeover_without_api(count: int) -> Pair:
    pair = Pair(tuple(VIP._replace(resource=f"vip{n}", ip=f"192.0.2.{n + 1}") for n in range(count)))
    pair.is_api_down, pair.move_s = True, lambda: 0.05
    pair.kill("a")
    pair.hold("b")
    return pair


def test_failing_claim_of_a_single_address_never_waits_for_the_nodes_budget() -> None:
    pair = takeover_without_api(1)
    for pause_s in (0.25, 0.5, 1, 2, *[4] * 50):
        pair.calls.clear()
        pair.run(0.0501 + pause_s)
        assert pair.calls[-1:] == [("b", False)], "a retry begins with a read"


@pytest.mark.parametrize("count", [4, 30])
def test_failing_claims_share_one_budget_and_all_end_soon_after_the_outage(count: int) -> None:
    pair = takeover_without_api(count)
    pair.run(10)
    assert "route.calls-fail" in pair.codes
    pair.calls.clear()
    pair.run(400)
    assert len(pair.calls) <= 400 / 4 + 20
    pair.is_api_down = False
    pair.run(4.1 + 0.1 * count)
    assert set(pair.routes.values()) == {"b"}


@pytest.mark.parametrize("survivor", ["a", "b"])
def test_split_pair_moves_the_route_once_and_it_ends_at_the_survivor(survivor: str) -> None:
    pair = Pair()
    pair.split()
    pair.hold("b")
    pair.run(600)
    pair.split(is_split=False)
    pair.run(10)
    assert pair.moves == ["b"], "nothing moves until one of the two copies has stopped"
    pair.hold("b" if survivor == "a" else "a", is_held=False)
    pair.run(1)
    assert pair.routes[VIP] == survivor


def test_two_nodes_that_both_start_during_a_split_soon_stop_contending() -> None:
    pair = Pair()
    pair.hold("a", is_held=False)
    pair.split()
    pair.hold("a")
    pair.hold("b")
    pair.run(3600)
    assert len(pair.moves) <= 2 * (1 + CORRECTIONS_IN_A_SPLIT)


@pytest.mark.parametrize("late_s", [1, 5, 80])
def test_late_call_of_a_dead_node_is_corrected(late_s: int) -> None:
    pair = Pair()
    pair.kill("a")
    pair.hold("b")
    pair.run(late_s)
    pair.routes[VIP] = "a"
    pair.run(min(late_s + 1, 21))
    assert pair.routes[VIP] == "b"
    assert "route.lost" in pair.codes


def test_late_call_of_a_member_is_corrected_as_soon_as_that_member_reports_it() -> None:
    pair = Pair()
    pair.move_s = lambda: 40
    pair.hold("a", is_held=False)
    pair.hold("b")
    pair.move_s = lambda: 0.5
    pair.hold("b", is_held=False)
    pair.hold("a")
    pair.run(41)
    assert pair.moves == ["b", "a"]


@pytest.mark.parametrize(("does_peer_return", "moves"), [(True, ["b"]), (False, ["b", "a"])])
def test_holder_whose_link_returns_claims_only_if_its_peer_stays_away(does_peer_return: bool, moves: list[str]) -> None:
    pair = Pair()
    pair.split()
    pair.hold("a", is_held=False)
    pair.hold("b")
    pair.run(10)
    pair.hold("a", onset=Onset.RECONNECTED)
    pair.run(1)
    pair.split(is_split=False) if does_peer_return else pair.kill("b")
    pair.run(10)
    assert pair.moves == moves


def test_holder_that_resumes_after_a_pause_leaves_the_route_with_its_successor_until_that_is_routed_nowhere() -> None:
    pair = Pair()
    pair.split()
    pair.hold("a", is_held=False)
    pair.hold("b")
    pair.run(10)
    pair.hold("a", onset=Onset.RESUMED)
    pair.run(100)
    assert pair.moves == ["b"]

    pair.kill("b")
    pair.routes[VIP] = NOWHERE
    pair.run(21)
    assert pair.moves == ["b", "a"]


def test_successor_that_is_paused_before_it_has_the_route_still_claims_it() -> None:
    pair = Pair()
    pair.kill("a")
    pair.is_api_down = True
    pair.hold("b")
    pair.run(1)
    pair.hold("b", is_held=False)
    pair.is_api_down = False
    pair.hold("b", onset=Onset.RESUMED)
    pair.run(10)
    assert pair.moves == ["b"]


def test_lone_old_holder_takes_an_address_that_is_routed_nowhere() -> None:
    pair = Pair()
    pair.kill("b")
    pair.run(100)
    pair.routes[VIP] = NOWHERE
    pair.run(21)
    assert pair.routes[VIP] == "a"


def test_unmanaged_address_keeps_the_route_that_an_administrator_has_set() -> None:
    pair = Pair()
    pair.is_managed = False
    pair.tell_nodes()
    pair.routes[VIP] = "b"
    pair.run(100)
    assert not pair.moves
    pair.is_managed = True
    pair.tell_nodes()
    pair.run(1)
    assert pair.moves == ["a"]


@pytest.mark.slow
@pytest.mark.parametrize("count", [1, 20])
def test_flapping_membership_stays_below_half_of_hetzners_limit_and_delays_no_takeover(count: int) -> None:
    pair = Pair(tuple(VIP._replace(resource=f"vip{n}", ip=f"192.0.2.{n + 1}") for n in range(count)))
    pair.run(1000)
    pair.calls.clear()
    for second in range(0, 3600, 3):
        pair.split(is_split=bool(second % 2))
        pair.run(3)
    assert len(pair.calls) < 3600 / 2
    pair.kill("a")
    pair.hold("b")
    pair.run(0.1 + 0.55 * count)
    assert set(pair.routes.values()) == {"b"}


@pytest.mark.slow
def test_route_ends_at_the_holder_after_any_mix_of_moves_splits_and_slow_calls() -> None:
    for seed in range(300):
        chance, pair = random.Random(seed), Pair()
        pair.move_s = lambda chance=chance: chance.choice((0.1, 0.5, 3, 9))
        for _ in range(12):
            match chance.randrange(4):
                case 0:
                    pair.split(is_split=chance.random() < 0.5)
                case 1:
                    pair.is_api_down = chance.random() < 0.4
                case _:
                    pair.hold(chance.choice("ab"), is_held=chance.random() < 0.5)
            pair.run(chance.choice((0, 0.03, 0.3, 2, 30)))
        holder, standby = chance.sample("ab", 2)
        pair.is_api_down = False
        pair.split(is_split=False)
        pair.hold(standby, is_held=False)
        pair.hold(holder)
        pair.run(35)
        assert pair.routes[VIP] == holder, seed


def addresses(routed_by: str, count: int) -> tuple[RoutedAddress, ...]:
    return tuple(RoutedAddress(f"vip{n}", f"192.0.2.{n}", parse_routed_by(routed_by)) for n in range(1, count + 1))


def test_take_that_was_reported_as_failed_is_not_repeated_if_it_took_effect() -> None:
    pair = Pair()
    pair.take_fault = "unconfirmed"
    pair.kill("a")
    pair.hold("b")
    pair.run(40)
    assert (pair.moves, pair.codes) == (["b"], ["route.arrived"])


def test_takes_that_fail_while_reads_work_back_off_and_are_reported_once() -> None:
    pair = Pair()
    pair.take_fault = "refused"
    pair.kill("a")
    pair.hold("b")
    pair.run(3600)
    assert pair.calls.count(("b", True)) <= 900
    assert (pair.codes, pair.reports["b"][VIP].fault) == (["route.calls-fail"], "refused")
    pair.take_fault = ""
    pair.run(5)
    assert pair.reports["b"][VIP] == RouteReport("b", "b")


@pytest.mark.parametrize(
    ("routed_by", "count", "moves_max"), [("aws-eip", 2, 1), ("aws-eip", 3, 1), ("script:/x", 2, 4), ("script:/x", 3, 6)]
)
def test_addresses_that_displace_each_other_are_not_taken_in_a_loop(routed_by: str, count: int, moves_max: int) -> None:
    pair = Pair(addresses(routed_by, count))
    pair.has_room_for_one = True
    pair.kill("a")
    pair.hold("b")
    pair.run(3600)
    assert len(pair.moves) <= moves_max
    assert list(pair.routes.values()).count("b") == 1
    assert pair.codes.count("route.displaced") == count - 1


def test_displaced_address_is_taken_as_soon_as_its_rival_stops() -> None:
    first, second = addresses("aws-eip", 2)
    pair = Pair((first, second))
    pair.has_room_for_one = True
    pair.kill("a")
    pair.hold("b")
    pair.run(100)
    pair._step("b", HoldingChanged(first.ip, is_held=False))
    pair.run(1)
    assert pair.routes == {first: NOWHERE, second: "b"}


def pair_with_one_address_each() -> tuple[Pair, RoutedAddress, RoutedAddress]:
    on_a, on_b = addresses("script:/x", 2)
    pair = Pair((on_a, on_b))
    pair._step("a", HoldingChanged(on_b.ip, is_held=False))
    pair.rivals = {"a": frozenset("b"), "b": frozenset("a")}
    pair.tell_nodes()
    return pair, on_a, on_b


def start_on_b(pair: Pair, address: RoutedAddress) -> None:
    pair._holders.add("b")
    pair._step("b", HoldingChanged(address.ip, is_held=True))


def test_two_nodes_stop_pulling_at_a_block_and_the_loser_takes_it_when_the_rival_is_gone() -> None:
    pair, on_a, on_b = pair_with_one_address_each()
    pair.moves_all_as_one = True
    start_on_b(pair, on_b)
    pair.run(3600)
    assert len(pair.moves) <= 6
    assert (pair.routes[on_a], pair.codes.count("route.displaced")) == ("b", 1)

    pair._step("b", HoldingChanged(on_b.ip, is_held=False))
    pair._holders.remove("b")
    pair.rivals = {}
    pair.tell_nodes()
    pair.run(1)
    assert pair.routes[on_a] == "a"


def test_route_that_strays_to_a_busy_peer_now_and_then_is_always_taken_back() -> None:
    pair, on_a, on_b = pair_with_one_address_each()
    start_on_b(pair, on_b)
    for _ in range(6):
        pair.routes[on_a] = "b"
        pair.run(700)
        assert pair.routes == {on_a: "a", on_b: "b"}


def test_addresses_that_an_administrator_keeps_unassigning_do_not_count_as_displaced() -> None:
    pair = Pair(addresses("hetzner", 3))
    for _ in range(5):
        pair.routes = dict.fromkeys(pair.routes, NOWHERE)
        pair.run(60)
        assert set(pair.routes.values()) == {"a"}


@pytest.mark.parametrize(
    ("afterwards", "moves"),
    [("nothing", [NOWHERE]), ("restart", []), ("move", ["b"]), ("split", []), ("unmanage", []), ("no right", [NOWHERE] * 3)],
)
def test_stopped_secondary_address_is_released_only_if_it_surely_runs_nowhere(afterwards: str, moves: list[str]) -> None:
    pair = Pair(addresses("aws", 1))
    pair.hold("a", is_held=False)
    pair.run(4)
    if afterwards in ("restart", "move"):
        pair.hold("a" if afterwards == "restart" else "b")
    if afterwards == "split":
        pair.split()
    pair.is_managed, pair.take_fault = afterwards != "unmanage", "refused" if afterwards == "no right" else ""
    pair.tell_nodes()
    pair.run(600)
    assert pair.moves == moves


def test_restarted_manager_does_not_release_an_address_that_it_has_yet_to_find() -> None:
    pair = Pair(addresses("aws", 1))
    pair._nodes["a"], pair._holders = RouteReconciler(), set()
    pair.tell_nodes()
    pair.run(600)
    assert pair.moves == []


def test_host_that_boots_unheard_claims_once_and_leaves_the_route_to_a_peer_that_takes_it_back() -> None:
    pair = Pair()
    pair.tell_nodes = lambda: None  # Node a stays sure, because it has seen node b shut down.
    pair._step("b", ClusterChanged((AddressFacts(VIP),), 9, is_sure=False, has_booted_alone=True))
    pair.hold("b")
    pair.run(300)
    assert pair.moves == ["b", "a"]
