"""Members converge on the newest version of each secret, with real files and a virtual network."""

from __future__ import annotations

import hashlib
import itertools
import os
import shutil
from pathlib import Path
from random import Random

import pytest

from standfast.base.byte_reader import Malformed
from standfast.base.ids import NodeId
from standfast.base.secret_uses import REPLICATION_KEY
from standfast.base.secret_versions import SECRET_FILE_NAME_BYTES_MAX, SECRETS_MAX, SecretParameterId, SecretVersion
from standfast.controller import manager_messages
from standfast.engine.engine_contract import PAYLOAD_BYTES_MAX
from standfast.host import secret_files, secret_ledger
from standfast.host.secret_files import SecretMissing, read_secret
from standfast.host.secret_ledger import SecretLedger
from standfast.sharing.secret_exchange import (
    SECRET_SEND_ATTEMPTS_MAX,
    SealedBatch,
    SecretBatch,
    SecretExchange,
    SecretInTransit,
    SecretVersionList,
    decode,
    encode,
)
from standfast.sharing.secret_seal import public_key_of

SECOND_US = 1_000_000
KEY = SecretParameterId("db", "password")


@pytest.fixture(autouse=True)
def _without_fsync(monkeypatch):
    monkeypatch.setattr(secret_files.os, "fsync", lambda _handle: None)


class Member:
    """A node with its files, used in the same way as in sharing/shared_secrets.py."""

    def __init__(self, node, top: Path, *, is_encrypted=True):
        self.node = NodeId(node)
        self.folder = top / str(node)
        self.exchange = SecretExchange(self.node, os.urandom, is_encrypted=is_encrypted)
        self.ledger = SecretLedger(top / f"state-{node}", self.folder)
        self.is_disk_full = False
        self.reports = []

    def send(self, now_us):
        self.exchange.on_secret_files_read(now_us, self.ledger.inventory())
        if announcement := self.exchange.take_due_version_announcement(now_us):
            yield encode(announcement, self.node, 1)
        values = [SecretInTransit(key, *self.ledger.read(key)) for key in self.exchange.secrets_to_broadcast(now_us)]
        for message in self.exchange.messages_with(values):
            yield encode(message, self.node, 1)
        self.exchange.check()

    def receive(self, now_us, sender, payload):
        message = decode(payload)
        if isinstance(message, SecretVersionList):
            self.exchange.on_announcement(now_us, sender, message)
        elif not self.is_disk_full:
            for value in self.exchange.values_to_store(message):
                self.reports.append(self.ledger.receive(str(sender), value.key, value.version, value.data))

    def value(self, key=KEY):
        try:
            return read_secret(self.folder, *key)
        except SecretMissing:
            return None


class Network:
    def __init__(self):
        self.now_us = 0

    def join(self, members, seconds=6, is_lost=lambda: False):
        ids = tuple(sorted(member.node for member in members))
        for member in members:
            member.exchange.on_view(self.now_us, ids, ids)
        return self.run(members, seconds, is_lost)

    def run(self, members, seconds=6, is_lost=lambda: False):
        """Deliver all messages to all members, and return their payloads."""
        sent = []
        for _ in range(seconds):
            self.now_us += SECOND_US
            for sender, payload in [(each.node, payload) for each in members for payload in each.send(self.now_us)]:
                sent.append(payload)
                for member in () if is_lost() else members:
                    member.receive(self.now_us, sender, payload)
        return sent


def write_as_pacemaker(member, value):
    (member.folder / "db").mkdir(parents=True, exist_ok=True)
    (member.folder / "db/password").write_text(f"{value}\n")
    (member.folder / "db/password.sign").write_text(hashlib.md5(value.encode()).hexdigest() + "\n")


@pytest.mark.parametrize("seed", range(8))
def test_last_change_of_each_secret_wins_after_random_partitions(seed, tmp_path, monkeypatch):
    random = Random(seed)
    monkeypatch.setattr(secret_ledger.time, "time_ns", itertools.count(10**9, 10**6).__next__)
    members = [Member(node, tmp_path) for node in range(1, random.randint(2, 4) + 1)]
    network, expected = Network(), {}
    for turn in range(8):
        key, ledger = SecretParameterId("db", random.choice("abc")), random.choice(members).ledger
        expected[key] = random.choice((None, f"value {turn}", f"value {turn}"))
        if expected[key] is None:
            ledger.delete(key)
        else:
            ledger.set(key, expected[key])
        network.join(random.sample(members, random.randint(1, len(members))), random.randint(1, 3), lambda: random.random() < 0.3)
    losses = iter([random.random() < 0.5 for _ in range(6)])
    network.join(members, 25, lambda: next(losses, False))
    assert [{key: member.value(key) for key in expected} for member in members] == [expected] * len(members)
    assert all(member.exchange.is_replication_complete(network.now_us) for member in members)
    assert network.run(members) == []


@pytest.mark.parametrize(("own", "winner"), [("rotated", "rotated"), (None, "declared")])
def test_provisional_value_spreads_but_loses_to_an_earlier_ordinary_one(own, winner, tmp_path):
    one, two = members = [Member(1, tmp_path), Member(2, tmp_path)]
    if own:
        one.ledger.set(KEY, own)
    two.ledger.set(KEY, "declared", is_provisional=True)
    Network().join(members)
    assert (one.value(), two.value()) == (winner, winner)


@pytest.mark.parametrize("file", ["db/password", "db/password.sign", "../state-1/secret-ledger/db/password"])
@pytest.mark.parametrize("damage", ["truncate", "garble", "delete"])
def test_damaged_secret_is_fetched_from_a_peer(file, damage, tmp_path):
    one, two = members = [Member(1, tmp_path), Member(2, tmp_path)]
    one.ledger.set(KEY, "hush-hush")
    network = Network()
    network.join(members)
    path = one.folder / file
    intact = path.read_bytes()
    if damage == "delete":
        path.unlink()
    else:
        path.write_bytes(intact[:4] if damage == "truncate" else b"\xff" * len(intact))
    network.run(members)
    assert (one.value(), two.value(), path.read_bytes()) == ("hush-hush", "hush-hush", intact)
    assert path.stat().st_mode & 0o077 == 0


def test_secret_written_by_pacemaker_is_copied_only_to_nodes_that_have_no_value_for_it(tmp_path):
    one, two, three = members = [Member(node, tmp_path) for node in (1, 2, 3)]
    write_as_pacemaker(one, "first")
    write_as_pacemaker(two, "second")
    for member in members:
        member.ledger.adopt_earlier_secrets(was_member=False)
    network = Network()
    network.join(members)
    assert [member.value() for member in members] == ["first", "second", "first"]
    assert three.exchange.conflicts() == (KEY,)
    two.ledger.set(KEY, "second")
    network.run(members)
    assert [member.value() for member in members] == ["second"] * 3
    assert three.exchange.conflicts() == ()


@pytest.mark.parametrize("current", ["current", None])
@pytest.mark.parametrize("has_versions", [False, True])
def test_unpacked_backup_is_set_aside_and_reported(current, has_versions, tmp_path):
    one, two = members = [Member(1, tmp_path), Member(2, tmp_path)]
    one.ledger.set(KEY, current) if current else one.ledger.delete(KEY)
    network = Network()
    network.join(members)
    other_cluster = Member(9, tmp_path)
    other_cluster.ledger.set(KEY, "foreign") if has_versions else write_as_pacemaker(other_cluster, "foreign")
    shutil.copytree(other_cluster.folder, two.folder, dirs_exist_ok=True)
    assert b"foreign" not in b"".join(network.run(members))
    assert (one.value(), two.value()) == (current, current)
    assert read_secret(tmp_path / "set-aside-2/replaced", *KEY) == "foreign"
    assert two.reports[-1].code == "secret.set-aside"


@pytest.mark.parametrize("route", ["removed", "new key", "state deleted"])
def test_host_from_another_cluster_changes_deletes_and_adds_nothing(route, tmp_path):
    one, two = members = [Member(1, tmp_path), Member(2, tmp_path)]
    token, extra = SecretParameterId("db", "token"), SecretParameterId("db", "extra")
    for key in (KEY, token):
        one.ledger.set(key, "production")
    for key in (KEY, extra):
        two.ledger.set(key, "test")
    two.ledger.delete(token)
    if route == "state deleted":
        shutil.rmtree(tmp_path / "state-2")
    else:
        two.ledger.set_all_aside() if route == "removed" else two.ledger.forget_versions()
    two.ledger.adopt_earlier_secrets(was_member=route != "state deleted")
    Network().join(members)
    assert {member.value(key) for member in members for key in (KEY, token)} == {"production"}
    assert one.value(extra) is None
    assert one.exchange.unexplained_by_member() == ({} if route == "removed" else {2: (extra,)})


def test_versions_of_release_0_5_0_are_adopted_once(tmp_path):
    one = Member(1, tmp_path)
    write_as_pacemaker(one, "kept")
    digest = hashlib.md5(b"kept").hexdigest()
    (one.folder / ".versions/db").mkdir(parents=True)
    for stamp in (7, 9):
        (one.folder / ".versions/db/password").write_text(f"{stamp} {digest}\n")
        (one.folder / ".versions/db/gone").write_text(f"{stamp} deleted\n")
        one.ledger.adopt_earlier_secrets(was_member=True)
        assert one.ledger.inventory().versions == {KEY: (7, digest), ("db", "gone"): (7, "deleted")}


def test_value_in_transit_does_not_undo_a_later_command(tmp_path):
    one = Member(1, tmp_path)
    one.ledger.set(KEY, "first")
    in_transit = one.ledger.read(KEY)
    one.ledger.set(KEY, "second")
    one.ledger.receive("2", KEY, *in_transit)
    assert one.value() == "second"


def test_secret_and_its_digest_are_never_sent_if_cluster_traffic_is_unencrypted(tmp_path):
    one, two = members = [Member(node, tmp_path, is_encrypted=False) for node in (1, 2)]
    one.ledger.set(KEY, "hush-hush")
    sent = b"".join(Network().join(members))
    assert b"hush-hush" not in sent
    assert hashlib.md5(b"hush-hush").hexdigest().encode() not in sent
    assert two.exchange.current_secrets_by_member() == {1: (KEY,), 2: ()}


def test_whoever_reads_every_broadcast_cannot_read_a_secret(tmp_path):
    one, two, three = members = [Member(node, tmp_path) for node in (1, 2, 3)]
    one.ledger.set(KEY, "hush-hush")
    recorded = Network().join(members)
    assert (two.value(), three.value()) == ("hush-hush", "hush-hush")
    assert b"hush-hush" not in b"".join(recorded)

    batches = {message.recipient: message for message in map(decode, recorded) if isinstance(message, SealedBatch)}
    with pytest.raises(Malformed, match="another key"):
        three.exchange.values_to_store(SealedBatch(three.node, batches[two.node].sealed))


def test_member_of_the_last_release_gets_passwords_without_a_seal_but_never_a_replication_key(tmp_path):
    one, old = Member(1, tmp_path), NodeId(2)
    one.ledger.set(KEY, "hush-hush")
    one.ledger.set(SecretParameterId("db", REPLICATION_KEY), "the key")
    one.exchange.on_view(0, (one.node, old), (old,))
    one.exchange.on_announcement(0, old, SecretVersionList(()))
    (batch,) = [message for message in map(decode, one.send(0)) if not isinstance(message, SecretVersionList)]
    assert [value.data for value in batch.values] == [b"hush-hush"]


def test_member_with_an_unusable_public_key_gets_nothing_and_delays_nobody(tmp_path):
    one = Member(1, tmp_path)
    one.ledger.set(KEY, "hush-hush")
    one.exchange.on_view(0, (1, 2, 3), (2, 3))
    one.exchange.on_announcement(0, NodeId(2), SecretVersionList((), public_key=bytes(32)))
    one.exchange.on_announcement(0, NodeId(3), SecretVersionList((), public_key=public_key_of(os.urandom(32))))
    assert [message.recipient for message in map(decode, one.send(0)) if isinstance(message, SealedBatch)] == [3]


def test_sending_a_secret_is_given_up_if_the_member_cannot_store_it(tmp_path):
    one, two = members = [Member(1, tmp_path), Member(2, tmp_path)]
    one.ledger.set(KEY, "hush-hush")
    two.is_disk_full = True
    network = Network()
    assert sum(isinstance(decode(payload), SealedBatch) for payload in network.join(members, 60)) == SECRET_SEND_ATTEMPTS_MAX
    assert one.exchange.current_secrets_by_member()[two.node] == ()
    assert not two.exchange.has_newest_secrets(network.now_us)


def test_member_with_an_older_release_delays_secret_synchronization_only_briefly():
    payload = encode(SecretBatch((SecretInTransit(KEY, SecretVersion(1, "x"), b"hush"),)), NodeId(7), 12)
    assert manager_messages.decode(payload[1:]) == manager_messages.ManagerMessage(NodeId(7), 0, 12)
    exchange = SecretExchange(NodeId(1), os.urandom, is_encrypted=True)
    exchange.on_view(0, (NodeId(1), NodeId(2)), (NodeId(2),))
    assert [exchange.has_newest_secrets(seconds * SECOND_US) for seconds in (0, 3)] == [False, True]


@pytest.mark.parametrize("key", [("..", "x"), ("db", "a/b"), ("", "x"), (".versions", "x"), ("db", "x.sign"), ("db", "x\0")])
def test_secret_name_that_is_not_a_plain_file_name_is_rejected(key):
    with pytest.raises(Malformed):
        decode(encode(SecretBatch((SecretInTransit(SecretParameterId(*key), SecretVersion(1, "x"), b""),)), NodeId(1), 1))


def test_announcement_of_the_maximum_number_of_secrets_fits_into_one_message():
    entry = SecretParameterId("r" * SECRET_FILE_NAME_BYTES_MAX, "n" * SECRET_FILE_NAME_BYTES_MAX), SecretVersion(2**61, "f" * 32)
    assert len(encode(SecretVersionList((entry,) * SECRETS_MAX), NodeId(1), 1)) < PAYLOAD_BYTES_MAX
