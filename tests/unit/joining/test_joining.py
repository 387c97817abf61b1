"""Tests the token join protocol over a network that loses and duplicates datagrams, and with unauthorized hosts."""

from __future__ import annotations

from collections.abc import Callable

import pytest
from hypothesis import given
from hypothesis import strategies as st

from standfast.base.byte_reader import Malformed
from standfast.base.ids import US_PER_MS, US_PER_S
from standfast.base.report import Refused, error
from standfast.joining.join_exchange import (
    JOIN_CONVERSATIONS_MAX,
    AdmissionFinished,
    AdmitHost,
    JoinClient,
    JoinDatagramReceived,
    JoinServer,
    SaveJoinTokens,
    SendJoinDatagram,
)
from standfast.joining.join_messages import Handshake, JoinPackage, JoinRequest
from standfast.joining.join_token import INVITATIONS_MAX, TOKEN_USES_MAX, Invitations, JoinToken, parse_token
from standfast.sim.seeded_random import SeededRandom

MEMBER = ("172.16.0.10", 5405)
NEW = ("172.16.0.20", 5405)
PACKAGE = JoinPackage("node-2", "totem {\n}\n" * 400, bytes(range(256)))
NOW_S = 1_800_000_000


class Join:
    """A join server on one cluster member, and the hosts that join through it, in virtual time."""

    def __init__(self, seed: int = 1, loss: int = 0) -> None:
        self.chance = SeededRandom(seed, "join")
        self.loss = loss
        self.now_us = 0
        self.now_s = NOW_S
        self.server = JoinServer(Invitations(None), self.chance.bytes)
        self.admitted: list[AdmitHost] = []
        self.saved = b""
        self.recorded: list[bytes] = []
        self.answer: Callable[[AdmitHost], AdmissionFinished] = lambda admit: AdmissionFinished(admit.number, PACKAGE)

    def invite(self, count: int = 1, ttl_s: int = 1800, addresses: tuple[tuple[str, int], ...] = (MEMBER,)) -> JoinToken:
        token, _ = self.server.invite(self.now_s, addresses, ttl_s, count)
        return parse_token(token.text())

    def to_server(self, source: tuple[str, int], data: bytes) -> list[bytes]:
        """Deliver a datagram to the join server, and return its replies."""
        out: list[bytes] = []
        for effect in self.server.step(self.now_us, self.now_s, JoinDatagramReceived(source, data)):
            if isinstance(effect, SendJoinDatagram):
                assert effect.address == source
                out.append(effect.data)
            elif isinstance(effect, AdmitHost):
                self.admitted.append(effect)
                for more in self.server.step(self.now_us, self.now_s, self.answer(effect)):
                    self.saved = more.data if isinstance(more, SaveJoinTokens) else self.saved
        self.server.check()
        return out

    def run(self, token: JoinToken, host: bytes = b"a" * 16, source: tuple[str, int] = NEW) -> JoinPackage:
        """Run the whole join of one host, and return the package that it receives. Raise Refused if the join fails."""
        request = JoinRequest(host, "node-2", ("172.16.0.20/24",), is_replacing=False, part=0)
        client = JoinClient(self.now_us, token, request, self.chance.bytes)
        arrived: list[bytes] = []
        while client.package is None:
            sent = client.step(self.now_us, MEMBER, arrived.pop(0)) if arrived else client.step(self.now_us)
            for target, data in sent:
                self.recorded.append(data)
                if target == MEMBER and not self.chance.happens(self.loss):
                    copies = 2 if self.chance.happens(self.loss) else 1
                    arrived += [each for _ in range(copies) for each in self.to_server(source, data)]
            arrived = [each for each in arrived if not self.chance.happens(self.loss)]
            self.recorded += arrived
            if not arrived:
                self.now_us = max(self.now_us + US_PER_MS, client.next_us)
        return client.package


@pytest.mark.parametrize("loss", [0, 200, 400])
def test_joining_host_receives_authkey_and_configuration_despite_packet_loss(loss: int) -> None:
    for seed in range(5):
        world = Join(seed, loss)
        assert world.run(world.invite()) == PACKAGE
        assert [(admit.request.name, admit.address) for admit in world.admitted] == [("node-2", "172.16.0.20")]
        assert not any(PACKAGE.authkey[:32] in each for each in world.recorded)


def test_handshake_matches_the_noise_protocol_test_vector() -> None:
    """The Noise_NNpsk0_25519_AESGCM_SHA256 vector comes from the test suite of cacophony (public domain)."""
    psk = b"This is my Austrian perspective!"
    keys = (
        "893e28b9dc6ca8d611ab664754b8ceb7bac5117349a4439a6b0569da977c464a",
        "bbdb4cdbd309f1a1f2e1456967fe288cadd6f712d65dc7b7793d5e63da6b375b",
    )
    host, member = (Handshake(psk, b"John Galt", bytes.fromhex(key)) for key in keys)
    first = host.begin(b"Ludwig von Mises")
    assert first.hex() == (
        "ca35def5ae56cec33dc2036731ab14896bc4c75dbb07a61f879f8e3afa4c7944"
        "7c37a89fc17813788d30df2d59501d6066f5f8aecc3406bbd9829f2d24a531b1"
    )
    said, second, member_sends, _ = member.answer(first, b"Murray Rothbard")
    assert said == b"Ludwig von Mises"
    assert second.hex() == (
        "95ebc60d2b1fa672c1f46a8aa265ef51bfe38e7ccb39ec5be34069f1448088432f29d79368ef9de4e1ae7a362fb05bf0ad668e026bf5714554497b3a720461"
    )
    with pytest.raises(Malformed):
        host.finish(second[:-1] + b"?")
    said, host_sends, _ = host.finish(second)
    assert said == b"Murray Rothbard"
    assert host_sends.encrypt(0, b"F. A. Hayek").hex() == "7c01e898a6201f36aecee532e29cd0b7f8ffa29d3366ad0dce39a6"
    assert member_sends.encrypt(0, b"Carl Menger").hex() == "a9ff535aace3db6a1da1a7fb00fe2de2622bb373abad9fb42c00e0"


def test_single_use_token_allows_a_retry_by_the_same_host_but_not_another_host() -> None:
    world = Join()
    token = world.invite()
    world.run(token)
    world.now_s += 1200
    assert world.run(token) == PACKAGE
    assert [admit.node for admit in world.admitted] == ["", "node-2"]
    world.now_s += 6000
    with pytest.raises(Refused, match=r"the token has been used: by node-2 \(172.16.0.20\) 2 hours ago \(`crm cluster invite`"):
        world.run(token, b"b" * 16, ("172.16.0.30", 5405))


def test_joined_host_cannot_fetch_the_authkey_again_after_its_token_expires() -> None:
    world = Join()
    token = world.invite(ttl_s=60)
    world.run(token)
    world.now_s += 61
    with pytest.raises(Refused, match="the token expired"):
        world.run(token)


def test_token_for_two_hosts_rejects_a_third_even_after_a_server_restart() -> None:
    world = Join()
    token = world.invite(count=2)
    world.run(token)
    world.server = JoinServer(Invitations(world.saved), world.chance.bytes)
    world.run(token, b"b" * 16, ("172.16.0.30", 5405))
    with pytest.raises(Refused, match="has been used"):
        world.run(token, b"c" * 16, ("172.16.0.40", 5405))
    assert token.secret not in world.saved


def test_expired_token_is_rejected_with_the_time_since_expiry() -> None:
    world = Join()
    token = world.invite(ttl_s=60)
    world.now_s += 60 + 180
    with pytest.raises(Refused, match="the token expired 3 minutes ago"):
        world.run(token)
    assert world.admitted == []


def test_token_of_another_cluster_is_rejected_as_unknown() -> None:
    world = Join()
    foreign = Join(2).invite()
    with pytest.raises(Refused, match=r"172.16.0.10 answers, but does not know this token: it belongs to another"):
        world.run(foreign)


def test_join_timeout_lists_the_addresses_that_were_tried() -> None:
    world = Join()
    token = world.invite(addresses=(("172.16.0.98", 5405), ("172.16.0.99", 5407)))
    with pytest.raises(Refused, match=r"no answer within 10 s: asked: 172.16.0.98 port 5405/udp, 172.16.0.99 port"):
        world.run(token)
    assert world.now_us < 12 * US_PER_S


def test_failed_admission_is_reported_and_does_not_use_up_the_token() -> None:
    world = Join()
    token = world.invite()
    world.answer = lambda admit: AdmissionFinished(
        admit.number, None, (error("config.name-taken", "the cluster has a node-2 already"),)
    )
    with pytest.raises(Refused, match="the cluster has a node-2 already"):
        world.run(token)
    world.answer = lambda admit: AdmissionFinished(admit.number, PACKAGE)
    assert world.run(token, b"b" * 16) == PACKAGE


def test_replaying_a_recorded_join_reveals_nothing_and_admits_no_host() -> None:
    """A replayed handshake is answered with a new ephemeral key, so the recorded requests are useless."""
    world = Join()
    world.run(world.invite())
    before = len(world.admitted)
    for data in world.recorded:
        for answer in world.to_server(("172.16.0.66", 5405), data):
            assert PACKAGE.corosync_conf[:64].encode() not in answer
    assert len(world.admitted) == before


def test_join_server_limits_the_number_of_concurrent_join_attempts() -> None:
    world = Join()
    token = world.invite(count=TOKEN_USES_MAX)
    for host in range(3 * JOIN_CONVERSATIONS_MAX):
        world.run(token, bytes([host]) * 16, (f"172.16.1.{host}", 5405))
        world.now_us += US_PER_S


def test_outstanding_tokens_are_limited_and_expired_ones_are_evicted() -> None:
    world = Join()
    for _ in range(INVITATIONS_MAX):
        world.invite(ttl_s=60)
    with pytest.raises(Refused, match="64 tokens are outstanding"):
        world.invite()
    world.now_s += 61
    world.invite()
    world.server.check()


@given(st.binary(max_size=200))
def test_join_server_does_not_answer_random_datagrams(data: bytes) -> None:
    assert Join().to_server(NEW, data) == []
    assert Join().to_server(NEW, b"Sj\x01\x03" + data) == []


@given(st.text(max_size=80))
def test_arbitrary_text_is_rejected_as_a_token(text: str) -> None:
    with pytest.raises(Refused):
        parse_token(text)


def test_token_parsing_ignores_case_and_spaces_but_detects_any_typo() -> None:
    token = Join().invite()
    text = token.text()
    assert parse_token(" ".join((text[:9], text[9:].upper(), "\n"))) == token
    for at in range(2, len(text)):
        with pytest.raises(Refused, match="a part is missing or mistyped"):
            parse_token(text[:at] + ("a" if text[at] != "a" else "b") + text[at + 1 :])
