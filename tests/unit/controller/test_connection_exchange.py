"""How the holder of a failover IP shares its TCP connections, and how the manager learns which addresses are up."""

from __future__ import annotations

import contextlib

import pytest
from hypothesis import given
from hypothesis import strategies as st

from standfast.agents.ip.ip_effects import RunIpOperation
from standfast.base.byte_reader import Malformed
from standfast.base.ids import US_PER_MS, US_PER_S, NodeId
from standfast.base.operations import NativeOperationDone, NativeResourceStateChanged, Rc
from standfast.controller import manager_messages
from standfast.engine.engine_contract import View, ViewId
from standfast.sharing import connection_exchange
from standfast.sharing.connection_exchange import (
    CONNECTIONS_SENT_TO_PEERS_MAX,
    STORED_CONNECTIONS_MAX,
    ListsRequest,
    ListUpdate,
    TcpConnectionListExchange,
)
from standfast.sharing.served_addresses import ServedAddress, ServedAddressTracker

IP, IP6 = "172.16.0.100", "fd00::100"
HOLDER, STANDBY = NodeId(1), NodeId(2)


def connections(numbers, ip=IP):
    return {number.to_bytes(connection_exchange.encoded_connection_size_bytes(ip)) for number in numbers}


class Pair:
    """The connection exchanges of a holder and a standby. Each broadcast reaches both, except the nodes in `lost_for`."""

    def __init__(self, ip=IP, level=5):
        self.ip, self.level = ip, level
        self.now_us = 0
        self.nodes = {}
        self.payloads = []
        for node in (HOLDER, STANDBY):
            self.start_manager(node)
        self.nodes[HOLDER].on_address_up(ip)
        self.run(6)
        self.payloads.clear()

    def start_manager(self, node):
        self.nodes[node] = TcpConnectionListExchange(node)
        self.nodes[node].on_view(View(ViewId(1, HOLDER), (HOLDER, STANDBY), joined=(HOLDER, STANDBY), level=self.level))

    def scan(self, numbers, times=2):
        for _ in range(times):
            self.nodes[HOLDER].on_connections_scanned({self.ip: connections(numbers, self.ip)})

    def run(self, seconds, lost_for=()):
        for _ in range(int(seconds * 40)):
            self.now_us += 25 * US_PER_MS
            for sender, exchange in self.nodes.items():
                if (message := exchange.take_due_message(self.now_us)) is not None:
                    self.payloads.append(connection_exchange.encode(message, sender, 1))
                    for receiver in self.nodes.keys() - set(lost_for):
                        self.nodes[receiver].on_message(sender, connection_exchange.decode(self.payloads[-1]))
                exchange.check()

    def take_over(self):
        return self.nodes[STANDBY].on_address_up(self.ip)


@pytest.mark.parametrize("ip", [IP, IP6])
def test_standby_learns_which_tcp_connections_opened_and_closed_on_the_active_node(ip):
    pair = Pair(ip)
    pair.scan(range(3000))
    pair.run(0.5)
    pair.scan(range(2000, 4000))
    pair.run(0.5)
    assert pair.take_over() == connections(range(2000, 4000), ip)
    assert not pair.take_over(), "the connections are ended only once"


def test_unchanged_and_short_lived_tcp_connections_cause_no_updates_to_the_standby():
    pair = Pair()
    pair.scan([0])
    pair.run(1)
    for short in range(1, 20):
        pair.scan([0, short], times=1)
        pair.run(1.5)
    assert len(pair.payloads) == 1


@pytest.mark.slow
def test_tcp_connections_shared_with_the_standby_are_limited_in_number_and_send_rate():
    pair = Pair(IP6)
    pair.scan(range(CONNECTIONS_SENT_TO_PEERS_MAX + 500))
    pair.run(1)
    assert 300_000 < sum(map(len, pair.payloads)) < 325_000
    pair.run(0.5)
    assert len(pair.take_over()) == CONNECTIONS_SENT_TO_PEERS_MAX


def test_active_node_sends_no_second_connection_list_update_until_the_first_is_delivered():
    pair = Pair()
    pair.scan(range(2500))
    pair.run(14, lost_for=(HOLDER, STANDBY))
    assert len(pair.payloads) == 1
    pair.run(2)
    assert pair.take_over() == connections(range(2500))


def test_standby_that_missed_an_update_gets_the_whole_connection_list():
    pair = Pair()
    for count, lost_for in ((1, ()), (2, (STANDBY,)), (3, ())):
        pair.scan(range(count))
        pair.run(1, lost_for)
    assert pair.take_over() == connections(range(3))


def test_restarted_standby_gets_the_whole_connection_list():
    pair = Pair()
    pair.scan(range(3))
    pair.run(1)
    pair.start_manager(STANDBY)
    pair.run(1)
    assert pair.take_over() == connections(range(3))


def test_connection_list_request_decodes_as_a_manager_message_without_change_or_event():
    message = manager_messages.decode(connection_exchange.encode(ListsRequest(), HOLDER, 1)[1:])
    assert (message.change, message.event) == (b"", None)


def test_least_recently_changed_connection_list_is_dropped_when_the_store_is_full():
    exchange = TcpConnectionListExchange(STANDBY)
    update = b"".join(connections(range(2000)))
    ips = [f"10.0.0.{number}" for number in range(STORED_CONNECTIONS_MAX // 2000 + 1)]
    for ip in ips:
        exchange.on_message(HOLDER, ListUpdate(ip, 0, update, b""))
    assert list(exchange.stored_connection_counts()) == ips[1:]


def test_requests_for_the_connection_list_are_rate_limited():
    pair = Pair()
    standby = pair.nodes[STANDBY]
    sent = []
    for second in range(10, 20):
        standby.on_message(HOLDER, ListUpdate(IP, 7, b"", b""))
        sent.append(standby.take_due_message(second * US_PER_S))
    assert sent.count(ListsRequest()) == 2


@pytest.mark.parametrize("update", [ListUpdate(IP6, 0, bytes(8), b""), ListUpdate(IP, 0, bytes(16_000), bytes(8))])
def test_decoding_a_truncated_or_oversized_connection_list_update_raises_malformed(update):
    with pytest.raises(Malformed):
        connection_exchange.decode(connection_exchange.encode(update, HOLDER, 1))


@given(st.binary(max_size=80))
def test_arbitrary_connection_list_message_is_decoded_or_raises_malformed(tail):
    with contextlib.suppress(Malformed):
        TcpConnectionListExchange(STANDBY).on_message(
            HOLDER, connection_exchange.decode(connection_exchange.MESSAGE_PREFIX + tail)
        )


VIP = ServedAddress("vip", IP, "")


def operate(served, action, rc=Rc.OK, resource="vip", **parameters):
    asked = served.on_ip_operation_request(RunIpOperation(1, resource, action, (("ip", IP), *parameters.items()), 20_000))
    return (*asked, *served.on_ip_result_or_state_change(NativeOperationDone(1, rc, "")))


@pytest.mark.parametrize("action", ["start", "monitor"])
def test_tcp_connections_are_tracked_from_when_the_ip_is_known_to_be_up_until_it_stops(action):
    served = ServedAddressTracker(lambda parameters: parameters.tickles_connections)
    assert operate(served, action) == ((VIP, True),)
    assert operate(served, "monitor") == ()
    assert operate(served, "stop") == ((VIP, False),)


def test_tcp_connections_are_tracked_only_while_the_failover_ip_is_not_suspended():
    served = ServedAddressTracker(lambda parameters: parameters.tickles_connections)
    assert operate(served, "start", Rc.DEGRADED) == ()
    assert served.on_ip_result_or_state_change(NativeResourceStateChanged("vip", Rc.OK, "")) == ((VIP, True),)
    assert served.on_ip_result_or_state_change(NativeResourceStateChanged("vip", Rc.DEGRADED, "")) == ((VIP, False),)


def test_tcp_connections_are_not_tracked_unless_the_ip_started_with_tickling_enabled():
    served = ServedAddressTracker(lambda parameters: parameters.tickles_connections)
    assert operate(served, "start", Rc.UNKNOWN_ERROR) == ()
    assert operate(served, "validate-all") == ()
    assert operate(served, "start", tickle_connections="false") == ()


def test_connections_of_a_renamed_ip_resource_stay_tracked_when_the_old_resource_stops():
    served = ServedAddressTracker(lambda parameters: parameters.tickles_connections)
    operate(served, "start")
    operate(served, "monitor", resource="renamed")
    assert operate(served, "stop") == ()
