"""Byte-level tests for frames and netlink messages: known encodings, the BPF filters, and malformed input."""

from __future__ import annotations

import contextlib
import socket
import struct

import pytest
from hypothesis import given
from hypothesis import strategies as st

from standfast.agents.ip.ip_effects import DropAddress, Interface, Neighbour, PutAddress
from standfast.base.byte_reader import Malformed
from standfast.runtime.keeper import netlink_messages
from standfast.runtime.keeper.arp_ndp import (
    arp_announcements,
    arp_probe,
    arp_request,
    destination_ip_of_frame,
    echo_request,
    is_arp_reply_made_by_switch,
    nd_advertisement,
    nd_duplicate_address_probe,
    nd_probes,
    nd_solicitation,
    parse_address_claim,
    parse_sender_ip,
    solicited_node_address,
)
from standfast.runtime.keeper.network_cache import KernelNetworkCache
from standfast.runtime.keeper.socket_filters import (
    Program,
    arp_filter,
    attach_filter,
    failover_ip_traffic_filter,
    nd_claim_filter,
    nd_filter,
    netlink_notification_filter,
)

MAC = bytes.fromhex("020000000001")


def test_arp_probe_and_announcements_have_the_expected_bytes() -> None:
    padding = "00" * 18
    assert arp_probe(MAC, "172.16.0.100").hex() == (
        "ffffffffffff0200000000010806000108000604000102000000000100000000000000000000ac100064" + padding
    )
    request, reply = arp_announcements(MAC, "172.16.0.100")
    assert request.hex() == ("ffffffffffff02000000000108060001080006040001020000000001ac100064000000000000ac100064" + padding)
    assert reply.hex() == (
        "ffffffffffff" "020000000001" "0806" "0001080006040002" "020000000001" "ac100064" "020000000001" "ac100064" + padding
    )  # fmt: skip


def test_ipv6_probe_from_a_port_of_openstack_avoids_the_destinations_that_ovn_takes_for_a_claim() -> None:
    assert nd_probes(MAC, "fd00::100") == (nd_duplicate_address_probe(MAC, "fd00::100"),)
    mac = bytes.fromhex("fa163e010203")
    for_keepers, for_kernels = nd_probes(mac, "fd00::100")
    assert (destination_ip_of_frame(for_keepers), destination_ip_of_frame(for_kernels)) == ("ff02::1", "ff02::1")
    assert parse_address_claim(for_keepers) == ("fd00::100", mac, "solicitation")
    assert socket.inet_ntop(socket.AF_INET6, for_kernels[22:38]) == "fe80::f816:3eff:fe01:203"
    assert (parse_address_claim(for_kernels), parse_sender_ip(for_kernels)) == (None, None), "neither a claim nor a client"


def test_neighbour_discovery_frames_have_the_expected_bytes() -> None:
    assert str(solicited_node_address("fd00::1:234:5678")) == "ff02::1:ff34:5678"
    frame = nd_duplicate_address_probe(MAC, "fd00::100")
    assert frame[:14].hex() == "3333ff00010002000000000186dd"
    assert (frame[20], frame[21], frame[54]) == (58, 255, 135)
    told = nd_advertisement(MAC, "fd00::100")
    assert told[:14].hex() == "33330000000102000000000186dd"
    assert told[54:62].hex()[:4] == "8800"
    assert told[58:62].hex() == "20000000", "Override, neither Router nor Solicited"
    assert told[78:].hex() == "0201020000000001"
    router = nd_advertisement(MAC, "fd00::100", is_router=True)
    assert router[58:62].hex() == "a0000000", "Router and Override: without the first, clients drop their default router"
    for one in (frame, told, router):  # the sum including the checksum field is all ones (RFC 1071)
        data = one[22:54] + struct.pack("!II", len(one) - 54, 58) + one[54:]
        total = sum(struct.unpack(f"!{len(data) // 2}H", data))
        assert (total & 0xFFFF) + (total >> 16) == 0xFFFF


@pytest.mark.parametrize(
    ("frame", "said"),
    [
        (arp_probe(MAC, "172.16.0.100"), ("172.16.0.100", MAC, "probe")),
        (arp_announcements(MAC, "172.16.0.100")[0], ("172.16.0.100", MAC, "announcement")),
        (arp_announcements(MAC, "172.16.0.100")[1], ("172.16.0.100", MAC, "announcement")),
        (nd_duplicate_address_probe(MAC, "fd00::100"), ("fd00::100", MAC, "solicitation")),
        (nd_advertisement(MAC, "fd00::100"), ("fd00::100", MAC, "advertisement")),
        (b"", None),
        (bytes(200), None),
        (nd_advertisement(MAC, "fd00::100")[:21] + b"\x40" + nd_advertisement(MAC, "fd00::100")[22:], None),  # was routed
    ],
)
def test_frames_are_parsed_into_address_mac_and_kind(frame: bytes, said: tuple[str, bytes, str] | None) -> None:
    assert parse_address_claim(frame) == said


def test_arp_request_and_reply_are_parsed_as_claims_on_the_senders_address() -> None:
    request = bytearray(arp_announcements(MAC, "172.16.0.100")[0])
    request[38:42] = bytes([172, 16, 0, 1])
    assert parse_address_claim(bytes(request)) == ("172.16.0.100", MAC, "request")
    request[21] = 2
    assert parse_address_claim(bytes(request)) == ("172.16.0.100", MAC, "reply")
    request[21] = 9
    assert parse_address_claim(bytes(request)) is None


@given(st.binary(max_size=120), st.sampled_from([b"\x08\x06", b"\x86\xdd"]))
def test_arbitrary_frame_is_parsed_or_ignored(data: bytes, kind: bytes) -> None:
    parse_address_claim(data[:12].ljust(12, b"\0") + kind + data[12:])


# ---- BPF filters, run by the kernel ---------------------------------------------------------------------------------


def passed(program: Program, frames: list[bytes]) -> list[bytes]:
    wire, receiver = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET | socket.SOCK_NONBLOCK)
    with wire, receiver:
        attach_filter(receiver, program)
        received = []
        for frame in frames:
            wire.send(frame)
            with contextlib.suppress(BlockingIOError):
                received.append(receiver.recv(256))
        return received


def run_filter(program: Program, frame: bytes) -> bool:
    return bool(passed(program, [frame]))


IPS = ("172.16.0.100", "172.16.0.101", "10.0.0.1")


@pytest.mark.parametrize("count", [0, 1, 2, 3])
def test_arp_filter_passes_only_frames_about_watched_addresses(count: int) -> None:
    program = arp_filter(IPS[:count])
    for at, ip in enumerate(IPS):
        for frame in (arp_probe(MAC, ip), *arp_announcements(MAC, ip)):
            assert run_filter(program, frame) is (at < count), (ip, frame.hex())
    asked = bytearray(arp_announcements(MAC, "172.16.0.7")[0])
    asked[38:42] = bytes([172, 16, 0, 100])  # a request for our address is not a claim, and the kernel answers it
    assert not run_filter(program, bytes(asked))


def test_filters_pass_each_of_2000_scattered_addresses_and_drop_other_networks() -> None:
    many = [f"172.16.{n // 50}.{n % 50 * 5 + n % 3}" for n in range(2000)]
    frames = [arp_probe(MAC, ip) for ip in many]
    assert passed(arp_filter(many), [*frames, arp_probe(MAC, "172.16.200.1"), arp_probe(MAC, "1.1.1.1")]) == frames
    many = [f"fd00::{7 * n + 1:x}" for n in range(2000)]
    frames = [build(MAC, ip) for ip in many for build in (nd_advertisement, nd_duplicate_address_probe)]
    others = [nd_advertisement(MAC, "fd00::1:1"), nd_solicitation(MAC, "fe80::1", many[0])]
    assert passed(nd_claim_filter(many), frames + others) == frames


def route_message(protocol: int = 2, *attributes: int, flags: int = 0, network: int = 0) -> bytes:
    """Return a notification of a route to 10.0.0.0/24 or a later `network` through the link 7, with further `attributes`."""
    destination = ((10 << 24) + (network << 8)).to_bytes(4)
    values = [(1, destination), (4, struct.pack("=I", 7)), *((kind, bytes([10, 0, 0, 1])) for kind in attributes)]
    body = bytes([2, 24, 0, 0, 254, protocol, 253, 1]) + bytes(4) + netlink_messages.pack_attributes(values)
    return struct.pack("=IHHII", 16 + len(body), netlink_messages.NEWROUTE, flags, 0, 0) + body


def test_kernel_drops_notifications_of_own_renewals_and_of_routes_that_the_keeper_ignores() -> None:
    gateway, source, bgp, static = netlink_messages.RTA_GATEWAY, netlink_messages.RTA_PREFSRC, 186, 4
    renewal = netlink_messages.build_add_address_request(PUT, 7, netlink_messages.RENEWAL_SEQUENCE)
    wanted = [route_message(), route_message(static, gateway, source), route_message(static, gateway, flags=0x100)]
    wanted.append(netlink_messages.build_add_address_request(PUT, 7, 1))
    unwanted = [route_message(bgp), route_message(bgp, gateway, source), route_message(static, gateway), renewal]
    unwanted.append(route_message()[:23] + b"\x02" + route_message()[24:])  # Its type is RTN_LOCAL.
    assert passed(netlink_notification_filter(0), wanted + unwanted) == wanted
    assert run_filter(netlink_notification_filter(77), renewal), "another program sent it"


@pytest.mark.parametrize("flags", [0x100, 0x2], ids=["replaced", "dumped"])
@pytest.mark.parametrize("protocol", [2, 16, 18], ids=["kernel", "dhcp", "keepalived"])
def test_connected_route_that_ipsrcaddr_has_rewritten_stays_the_hosts_own(protocol: int, flags: int) -> None:
    message = route_message(protocol, netlink_messages.RTA_PREFSRC, flags=flags)
    assert run_filter(netlink_notification_filter(0), message)
    picture = KernelNetworkCache()
    picture.apply(netlink_messages.NEWROUTE, message)
    picture.drop_routes_whose_source_ip_is_gone()
    assert [(route.network, route.is_hosts_own) for route in picture.lost] == [("10.0.0.0/24", True)]


def test_route_dump_removes_only_the_routes_that_it_does_not_list_and_the_cache_is_bounded() -> None:
    picture = KernelNetworkCache()
    for network in range(1100):
        picture.apply(netlink_messages.NEWROUTE, route_message(4, network=network))
    assert picture.apply(netlink_messages.NEWROUTE, route_message(network=2000)), "the kernel's own routes always fit"
    assert len(picture.routes) == 1025
    picture.begin_route_dump()
    picture.apply(netlink_messages.NEWROUTE, route_message(4, network=1))
    picture.end_route_dump()
    assert [route.network for route in picture.routes] == ["10.0.1.0/24"]


def test_neighbour_discovery_filter_passes_only_solicitations_and_advertisements() -> None:
    assert run_filter(nd_filter(), nd_duplicate_address_probe(MAC, "fd00::1"))
    assert run_filter(nd_filter(), nd_advertisement(MAC, "fd00::1"))
    other = bytearray(nd_advertisement(MAC, "fd00::1"))
    other[54] = 128
    assert not run_filter(nd_filter(), bytes(other))
    other[54], other[20] = 136, 17
    assert not run_filter(nd_filter(), bytes(other))


# ---- rtnetlink ------------------------------------------------------------------------------------------------------

PUT = PutAddress("eth0", "172.16.0.100", 24, 2, 2, "172.16.0.255", "eth0:web", noprefixroute=True, nodad=False, before_us=0)


def as_told(message: bytes, kind: int) -> bytes:
    """Turn a netlink request into the notification that the kernel would send to listeners."""
    return message[:4] + struct.pack("=H", kind) + message[6:]


def test_netlink_request_to_add_an_address_parses_back_into_the_same_address() -> None:
    message = netlink_messages.build_add_address_request(PUT, 7, 42)
    ((kind, flags, whole),) = netlink_messages.split_messages(message)
    assert (kind, flags, netlink_messages.sequence_number_of(whole)) == (netlink_messages.NEWADDR, 0x1 | 0x4 | 0x100 | 0x400, 42)
    assert netlink_messages.parse_address_message(message) == netlink_messages.Address(
        7, "172.16.0.100", 24, "eth0:web", 2, frozenset({"noprefixroute"})
    )
    assert b"\x0e\x00\x06\x00" not in message
    v6 = PutAddress("eth0", "fd00::100", 64, None, None, None, None, noprefixroute=False, nodad=True, before_us=0)
    assert netlink_messages.parse_address_message(
        netlink_messages.build_add_address_request(v6, 7, 1)
    ) == netlink_messages.Address(7, "fd00::100", 64, "", None, frozenset())


def test_netlink_request_gives_only_a_loopback_address_the_scope_host() -> None:
    loopback = PutAddress("lo", "127.0.0.3", 8, None, None, None, None, noprefixroute=False, nodad=False, before_us=0)
    scope_offset = 16 + 3  # After the netlink header, and the family, prefix and flags of `ifaddrmsg`.
    assert [netlink_messages.build_add_address_request(put, 1, 1)[scope_offset] for put in (loopback, PUT)] == [254, 0]


def test_netlink_cache_tracks_link_messages_but_ignores_bridge_port_messages() -> None:
    name = struct.pack("=HH", 9, 3) + b"eth0\0\0\0\0"
    mac = struct.pack("=HH", 10, 1) + MAC + b"\0\0"
    state = struct.pack("=HH", 5, 16) + b"\x02\0\0\0"

    def message(family: int, flags: int) -> bytes:
        body = struct.pack("=BxHiII", family, 1, 7, flags, 0) + name + mac + state
        return struct.pack("=IHHII", 16 + len(body), netlink_messages.NEWLINK, 0, 0, 0) + body

    assert netlink_messages.parse_link_message(message(0, 1)) == Interface("eth0", 7, MAC, is_up=True, carrier=False)
    assert netlink_messages.parse_link_message(message(7, 1)) is None
    picture = KernelNetworkCache()
    assert picture.apply(netlink_messages.NEWLINK, message(0, 1))
    assert not picture.apply(netlink_messages.NEWLINK, message(0, 1)), "nothing changed"
    picture.apply(netlink_messages.NEWROUTE, route_message())
    assert not picture.has_stale_routes
    assert picture.apply(netlink_messages.NEWLINK, message(0, 0))
    assert picture.has_stale_routes, "IPv4 routes go without a word"


def test_netlink_cache_counts_a_deleted_address_as_a_change_but_not_a_renewed_one() -> None:
    picture = KernelNetworkCache()
    put = as_told(netlink_messages.build_add_address_request(PUT, 7, 1), netlink_messages.NEWADDR)
    drop = as_told(
        netlink_messages.build_delete_address_request(DropAddress("eth0", "172.16.0.100", 24), 7, 1), netlink_messages.DELADDR
    )
    assert picture.apply(netlink_messages.NEWADDR, put)
    assert not picture.apply(netlink_messages.NEWADDR, put)
    assert picture.apply(netlink_messages.DELADDR, drop)
    assert picture.apply(netlink_messages.DELADDR, drop)
    assert picture.apply(netlink_messages.NEWADDR, put)


@given(st.binary(max_size=400))
def test_arbitrary_netlink_data_is_rejected_or_ignored(data: bytes) -> None:
    picture = KernelNetworkCache()
    try:
        for kind, _flags, message in netlink_messages.split_messages(data):
            picture.apply(kind, message)
    except Malformed:
        pass


def test_netlink_address_with_an_impossible_prefix_length_is_rejected() -> None:
    route = struct.pack("=IHHII", 44, netlink_messages.NEWROUTE, 0, 0, 0) + bytes([2, 99, 0, 0, 254, 2, 253, 1]) + bytes(4)
    route += struct.pack("=HHI", 8, 4, 1) + struct.pack("=HH", 8, 1) + bytes([10, 0, 0, 0])
    with pytest.raises(Malformed):
        netlink_messages.parse_connected_route(route)


@given(st.binary(max_size=120), st.sampled_from([16, 17, 20, 21, 24, 25]))
def test_corrupt_netlink_body_is_rejected_or_ignored(body: bytes, kind: int) -> None:
    message = struct.pack("=IHHII", 16 + len(body), kind, 0, 0, 0) + body
    with contextlib.suppress(Malformed):
        KernelNetworkCache().apply(kind, message)


def test_netlink_requests_have_the_expected_bytes() -> None:
    """The expected bytes are those that pyroute2 0.9.7 writes for the same requests."""
    routes = netlink_messages.build_dump_request(netlink_messages.GETROUTE, netlink_messages.INET6, 7)
    assert routes.hex() == "1c0000001a00010307000000000000000a000000fe00000100000000"
    put = PutAddress("eth0", "10.0.0.1", 24, None, None, "10.0.0.255", "eth0:1", noprefixroute=False, nodad=False, before_us=0)
    assert netlink_messages.build_add_address_request(put, 3, 9).hex() == (
        "580000001400050509000000000000000218000003000000080002000a000001080001000a0000010800080000000000"
        "14000600ffffffffffffffff0000000000000000080004000a0000ff0b000300657468303a310000"
    )
    assert netlink_messages.build_delete_address_request(DropAddress("eth0", "fe80::1", 32), 3, 9).hex() == (
        "400000001500050009000000000000000a2000000300000014000200fe8000000000000000000000000000011400010"
        "0fe800000000000000000000000000001"
    )


# ---- reachability probes --------------------------------------------------------------------------------------------


def test_arp_and_ndp_requests_to_neighbours_have_the_expected_bytes() -> None:
    assert arp_request(MAC, None, "172.16.0.1") == arp_probe(MAC, "172.16.0.1")[:42] + b"standfast question"
    assert arp_request(MAC, "172.16.0.10", "172.16.0.1")[:42].hex() == (
        "ffffffffffff02000000000108060001080006040001020000000001ac10000a000000000000ac100001"
    )
    assert nd_solicitation(MAC, None, "fd00::1") == nd_duplicate_address_probe(MAC, "fd00::1")
    frame = nd_solicitation(MAC, "fe80::1", "fd00::1")
    assert frame[:14].hex() == "3333ff000001" + MAC.hex() + "86dd"
    assert frame[22:38].hex() == "fe80" + "00" * 13 + "01"
    assert frame[54] == 135
    assert frame[78:] == b"\x01\x01" + MAC, "our own link-layer address, for the answer"


def test_arp_reply_made_by_a_switch_is_recognised_by_the_padding_copied_from_the_request() -> None:
    reply = bytearray(arp_request(MAC, "172.16.0.10", "172.16.0.1"))
    reply[21] = 2
    assert is_arp_reply_made_by_switch(bytes(reply))
    assert not is_arp_reply_made_by_switch(bytes(reply[:42]))
    assert not is_arp_reply_made_by_switch(bytes(reply[:42]) + bytes(18))
    assert not is_arp_reply_made_by_switch(echo_request(MAC, MAC, "172.16.0.10", "172.16.0.1")), (
        "every host returns an echo's data"
    )


def test_packet_filter_passes_only_echo_replies_and_packets_to_failover_ips() -> None:
    served = ("172.16.0.100", "fd00::100", "172.16.0.101")
    for ip in ("172.16.0.100", "172.16.0.101", "172.16.0.10"):
        frame = echo_request(MAC, MAC, "172.16.0.200", ip)
        assert destination_ip_of_frame(frame) == ip
        assert run_filter(failover_ip_traffic_filter(served, 4), frame) == (ip in served)
        assert run_filter(failover_ip_traffic_filter(served, 4), frame[:34] + b"\0" + frame[35:])
    for ip in ("fd00::100", "fd00::10"):
        frame = nd_duplicate_address_probe(MAC, ip)
        frame = frame[:38] + frame[62:78] + frame[54:]
        assert destination_ip_of_frame(frame) == ip
        assert run_filter(failover_ip_traffic_filter(served, 6), frame) == (ip in served)


def test_sender_ip_is_parsed_from_arp_and_ndp_frames_and_is_none_for_a_probe() -> None:
    reply = bytearray(arp_request(MAC, "172.16.0.10", "172.16.0.1"))
    reply[21] = 2
    assert parse_sender_ip(bytes(reply)) == ("172.16.0.10", True)
    assert parse_sender_ip(arp_request(MAC, "172.16.0.10", "172.16.0.1")) == ("172.16.0.10", False)
    assert parse_sender_ip(arp_probe(MAC, "172.16.0.1")) is None, "a question without a name"
    assert parse_sender_ip(nd_solicitation(MAC, "fe80::1", "fd00::1")) == ("fe80::1", False)
    assert parse_sender_ip(nd_duplicate_address_probe(MAC, "fd00::1")) is None
    assert parse_sender_ip(nd_advertisement(MAC, "fd00::1")) == ("fd00::1", True)


@given(st.binary(max_size=120))
def test_arbitrary_frame_does_not_crash_the_sender_parser(frame: bytes) -> None:
    for start in (b"", bytes(12) + b"\x08\x06", bytes(12) + b"\x86\xdd\x60" + bytes(5) + b"\x3a\xff"):
        parse_sender_ip(start + frame)
        destination_ip_of_frame(start + frame)


def neighbour_message(family: int, state: int, ip: bytes, mac: bytes, confirmed_s: int, updated_s: int) -> bytes:
    def attribute(kind: int, value: bytes) -> bytes:
        return struct.pack("=HH", 4 + len(value), kind) + value + bytes(-len(value) % 4)

    cache = struct.pack("=IIII", 100 * confirmed_s, 0, 100 * updated_s, 0)
    body = struct.pack("=BxxxiHBB", family, 2, state, 0, 1) + attribute(1, ip) + attribute(2, mac) + attribute(3, cache)
    return struct.pack("=IHHII", 16 + len(body), netlink_messages.NEWNEIGH, 0, 7, 0) + body


def test_neighbour_table_entries_are_parsed() -> None:
    ip = bytes([172, 16, 0, 200])
    assert netlink_messages.parse_neighbour_message(neighbour_message(2, 0x04, ip, MAC, 60, 3)) == Neighbour(
        "172.16.0.200", MAC, 3
    )
    assert netlink_messages.parse_neighbour_message(neighbour_message(10, 0x02, bytes(15) + b"\x01", MAC, 5, 9)) == Neighbour(
        "::1", MAC, 5
    )
    for state in (0x01, 0x20, 0x40):  # NUD_INCOMPLETE, NUD_FAILED, NUD_NOARP
        assert netlink_messages.parse_neighbour_message(neighbour_message(2, state, ip, MAC, 0, 0)) is None
    assert netlink_messages.parse_neighbour_message(neighbour_message(2, 0x02, ip, bytes(6), 0, 0)) is None
    assert netlink_messages.parse_neighbour_message(neighbour_message(7, 0x02, ip, MAC, 0, 0)) is None, (
        "the forwarding table of a bridge"
    )


@given(st.binary(max_size=80))
def test_corrupt_neighbour_message_is_rejected_or_ignored(tail: bytes) -> None:
    with contextlib.suppress(Malformed):
        netlink_messages.parse_neighbour_message(neighbour_message(2, 0x02, bytes(4), MAC, 0, 0)[:28] + tail)
