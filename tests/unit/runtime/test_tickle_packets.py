"""Tests TCP tickle packets, which make a client repeat its last acknowledgement."""

from __future__ import annotations

import struct

import pytest
from hypothesis import given
from hypothesis import strategies as st

from standfast.runtime.tickle.client_tickler import split_cpus_among_threads
from standfast.runtime.tickle.tickle_packets import (
    CHALLENGE_ACKS_PER_CLIENT_MAX,
    TickleKind,
    build_tickle_packets,
    build_tickle_packets_for_clients,
)


def word_sum(data):
    """Return the one's complement sum of RFC 1071, which is 0xFFFF if the checksum is right."""
    total = sum(struct.unpack(f"!{len(data) // 2}H", data))
    while total > 0xFFFF:
        total = (total & 0xFFFF) + (total >> 16)
    return total


@pytest.mark.parametrize("size", [4, 16])
@given(noise=st.binary(min_size=36, max_size=36), kind=st.sampled_from(TickleKind))
def test_tickle_packet_has_the_right_addresses_ports_flags_and_checksums(size, noise, kind):
    source, client, ports = noise[:size], noise[16 : 16 + size], noise[32:]
    (packet,) = build_tickle_packets(source, client, [ports], kind)
    header, segment = packet[:-20], packet[-20:]
    assert header.endswith(source + client)
    assert len(header) == 40 or word_sum(header) == 0xFFFF
    assert (segment[:4], segment[13]) == (ports, kind)
    assert word_sum(source + client + struct.pack("!HH", 6, 20) + segment) == 0xFFFF


def test_syn_ack_tickles_are_limited_per_client_and_the_fallback_uses_the_opposite_kind():
    ports = [number.to_bytes(4) for number in range(CHALLENGE_ACKS_PER_CLIENT_MAX + 5)]
    first, fallback = (
        [packet[33] for packet in build_tickle_packets_for_clients(bytes(4), {bytes(4): ports}, is_fallback=b)]
        for b in (False, True)
    )
    assert first == [TickleKind.SYN_ACK] * CHALLENGE_ACKS_PER_CLIENT_MAX + [TickleKind.ACK] * 5
    assert fallback == [TickleKind.ACK] * CHALLENGE_ACKS_PER_CLIENT_MAX + [TickleKind.SYN_ACK] * 5


@pytest.mark.parametrize(
    ("cpus", "connection_count", "cpu_sets"),
    [({0, 1}, 10_000, [[0], [1]]), ({2, 3, 6, 7, 9}, 1000, [[2, 6, 9], [3, 7]]), ({5}, 10_000, [[5]]), ({0, 1}, 1, [[0, 1]])],
)
def test_threads_that_send_tickle_packets_never_share_a_cpu(cpus, connection_count, cpu_sets):
    assert split_cpus_among_threads(cpus, connection_count) == cpu_sets
