"""Replicates resource secrets between members, including a node that joins or returns later (docs/adr/0033).

This module decides which member sends which secret, and when, and seals the values for their recipient. The caller stores and
transports the values, so no value is kept here.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Sequence

import msgspec

from standfast.base.byte_reader import Malformed
from standfast.base.ids import US_PER_S, NodeId
from standfast.base.secret_uses import REPLICATION_KEY
from standfast.base.secret_versions import SECRET_BYTES_MAX, SECRETS_MAX, SecretInventory, SecretParameterId, SecretVersion
from standfast.base.side_messages import PiggybackedMessageCodec
from standfast.sharing.secret_seal import KEY_BYTES, public_key_of, seal, unseal

RESEND_INTERVAL_US = 5 * US_PER_S
"""How long to wait before resending a list of secrets that was not delivered, or a secret that a member still lacks."""
SECRET_SEND_ATTEMPTS_MAX = 5
"""How many times a secret is sent to members that lack it. The count restarts when a member asks for the lists of secrets.

Without a limit, the secret would be sent forever to a member that cannot store it because its disk is full.
"""
SECRETS_PER_BATCH_MAX = 8
"""The most secrets in one batch. This many fit into one message even if all have the maximum size."""
ANNOUNCEMENT_TIMEOUT_US = 3 * US_PER_S
"""How long to wait for the other members to announce which secrets they have. A member whose manager hangs never does."""
SECRET_TIMESTAMP_US_MAX = 2**62
_UNKNOWN_VERSION = SecretVersion(0, "")


class SecretVersionList(msgspec.Struct, frozen=True, tag="announcement"):
    """A message that lists the names and versions of the sender's secrets, without their values.

    If `asks` is True, every other member replies with its own list. `unexplained` is only for `crm doctor`: the sender counts
    as lacking those secrets. Values are sealed for `public_key`, which is empty until the sender has lacked a secret. It is None
    if the sender runs release 0.9.0, which cannot open a SealedBatch.
    """

    versions: tuple[tuple[SecretParameterId, SecretVersion], ...]
    asks: bool = False
    unexplained: tuple[SecretParameterId, ...] = ()
    public_key: bytes | None = None


class SecretInTransit(msgspec.Struct, frozen=True):
    """One secret in transit. `data` is empty for a deletion."""

    key: SecretParameterId
    version: SecretVersion
    data: bytes

    def __repr__(self) -> str:
        return f"Value({self.key})"  # Leave out the secret's data, because an error report may quote this object.


class SecretBatch(msgspec.Struct, frozen=True, tag="batch"):
    """The values of secrets that a member lacks. Only release 0.9.0 sends or gets them as a message, without a seal."""

    values: tuple[SecretInTransit, ...]


class SealedBatch(msgspec.Struct, frozen=True, tag="sealed"):
    """A message that carries an encoded SecretBatch, which only the manager of `recipient` can read."""

    recipient: NodeId
    sealed: bytes


Message = SecretVersionList | SecretBatch | SealedBatch
_CODEC: PiggybackedMessageCodec[Message] = PiggybackedMessageCodec("secrets", Message)
SECRET_MESSAGE_PREFIX = _CODEC.prefix
"""Every encoded message of this module starts with these bytes."""
encode = _CODEC.encode


def decode(payload: bytes) -> Message:
    """Decode a payload that starts with SECRET_MESSAGE_PREFIX. Raise Malformed if it is invalid."""
    message = _CODEC.decode(payload)
    if isinstance(message, SealedBatch):
        return message
    if isinstance(message, SecretBatch):
        if any(len(value.data) > SECRET_BYTES_MAX for value in message.values):
            raise Malformed("secrets", "a value is too long")
        versions = tuple((value.key, value.version) for value in message.values)
    else:
        versions = (*message.versions, *((key, _UNKNOWN_VERSION) for key in message.unexplained))
    if len(versions) > SECRETS_MAX:
        raise Malformed("secrets", "too many secrets")
    if not all(key.is_valid and 0 <= version.stamp_us < SECRET_TIMESTAMP_US_MAX for key, version in versions):
        raise Malformed("secrets", "a name or version is invalid")
    return message


class SecretExchange:
    """The state machine that replicates secrets.

    Each member announces the versions of its secrets. If a member lacks the newest version of a secret, the member with the
    lowest id that has this version sends it. The receiver stores it and announces again. Different values with the same stamp
    are a conflict: neither replaces the other, because only an administrator knows which is right.

    Invariants: announcements are kept only for members of the view. Without encrypted links, no value and no digest is sent.
    A value travels without a seal only if a member of release 0.9.0 lacks it, and a replication key never does.
    """

    def __init__(self, local: NodeId, random_bytes: Callable[[int], bytes], *, is_encrypted: bool) -> None:
        self._local = local
        self._random_bytes = random_bytes
        self._private_key = b""
        self._public_keys: dict[NodeId, bytes | None] = {local: b""}
        self.is_encrypted = is_encrypted
        self._members: tuple[NodeId, ...] = ()
        self._versions: dict[NodeId, dict[SecretParameterId, SecretVersion]] = {local: {}}
        self._unexplained: dict[NodeId, tuple[SecretParameterId, ...]] = {local: ()}
        self._awaited: dict[NodeId, None] = {}
        self._awaited_until_us = 0
        self._announce_us: int | None = None
        self._asks = False
        self._sent: dict[SecretParameterId, tuple[int, int]] = {}
        """The number of attempts to send each secret, and the time of the next attempt."""

    def check(self) -> None:
        assert set(self._versions) | set(self._awaited) <= {*self._members, self._local}
        assert self._public_keys.keys() == self._versions.keys()
        assert self.is_encrypted or not self._sent

    # ---- events ----

    def on_view(self, now_us: int, members: tuple[NodeId, ...], joined: tuple[NodeId, ...]) -> None:
        """Handle a membership change. Forget what is known about the secrets of members that have left or restarted.

        If a node has joined, ask all members for their lists of secrets. Otherwise send nothing, so that the failover that
        follows is not delayed.
        """
        self._members = members
        stayed = [node for node in members if node not in joined]
        self._versions = {node: known for node, known in self._versions.items() if node in stayed or node == self._local}
        self._unexplained = {node: self._unexplained[node] for node in self._versions}
        self._public_keys = {node: self._public_keys[node] for node in self._versions}
        self._awaited = {node: None for node in self._awaited if node in members}
        if joined:
            self.request_version_announcements(now_us)

    def request_version_announcements(self, now_us: int) -> None:
        """Ask all members to read their secret files again and to announce the versions that they have."""
        self._awaited = dict.fromkeys(node for node in self._members if node != self._local)
        self._awaited_until_us = now_us + ANNOUNCEMENT_TIMEOUT_US
        self._announce_us = now_us
        self._asks = True
        self._sent.clear()

    def on_secret_files_read(self, now_us: int, inventory: SecretInventory) -> None:
        """Record the versions of this node's intact secrets, and announce them if they have changed."""
        if not self.is_encrypted:
            # The files then arrive over ssh, without versions. Only their presence counts.
            present = [key for key, version in inventory.versions.items() if not version.is_deleted]
            inventory = SecretInventory(dict.fromkeys((*present, *inventory.unexplained), _UNKNOWN_VERSION))
        if inventory != (self._versions[self._local], self._unexplained[self._local]):
            self._versions[self._local], self._unexplained[self._local] = inventory
            self._announce_us = now_us

    def on_announcement(self, now_us: int, sender: NodeId, message: SecretVersionList) -> None:
        """Record which versions of the secrets the node `sender` has. This node's own announcements arrive here too."""
        if sender == self._local:
            self._asks = self._asks and not message.asks
            is_current = dict(message.versions) == self._versions[sender] and not self._asks
            is_current = is_current and message.public_key == self._public_keys[sender]
            is_sent = self._announce_us is not None and self._announce_us > now_us
            if is_current and is_sent:
                self._announce_us = None
            return
        if sender not in self._members:
            return
        self._versions[sender] = dict(message.versions)
        self._unexplained[sender] = message.unexplained
        if self._public_keys.get(sender) != message.public_key:
            self._sent.clear()  # Earlier attempts could not include this member.
        self._public_keys[sender] = message.public_key
        self._awaited.pop(sender, None)
        self._sent = {key: sent for key, sent in self._sent.items() if self._is_needed_by_another_node(key)}
        if message.asks:
            self._announce_us = now_us
            self._sent.clear()

    def values_to_store(self, batch: SecretBatch | SealedBatch) -> tuple[SecretInTransit, ...]:
        """Return the secrets of a delivered batch that are newer than this node's. Raise Malformed if its seal does not open."""
        if isinstance(batch, SealedBatch):
            if batch.recipient != self._local or not self._private_key:
                return ()
            opened = decode(unseal(batch.sealed, self._private_key))
            return self.values_to_store(opened) if isinstance(opened, SecretBatch) else ()
        own = self._versions[self._local]
        return tuple(value for value in batch.values if self.is_encrypted and _is_older(own.get(value.key), value.version))

    # ---- what to send ----

    def take_due_version_announcement(self, now_us: int) -> SecretVersionList | None:
        """Return the list of this node's secret versions if it is due to be broadcast, or None.

        The list is due again every RESEND_INTERVAL_US until it has been delivered.
        """
        if self.is_encrypted and not self._private_key and self._has_outdated_secrets(self._local):
            self._private_key = self._random_bytes(KEY_BYTES)
            self._public_keys[self._local] = public_key_of(self._private_key)
            self._announce_us = now_us
        if self._announce_us is None or now_us < self._announce_us or len(self._members) < 2:
            return None
        self._announce_us = now_us + RESEND_INTERVAL_US
        versions = tuple(self._versions[self._local].items())
        return SecretVersionList(versions, self._asks, self._unexplained[self._local], self._public_keys[self._local])

    def secrets_to_broadcast(self, now_us: int) -> tuple[SecretParameterId, ...]:
        """Return the secrets whose values this node must broadcast now."""
        due: list[SecretParameterId] = []
        for key in self._versions[self._local] if self.is_encrypted else ():
            attempts, next_us = self._sent.get(key, (0, 0))
            if attempts >= SECRET_SEND_ATTEMPTS_MAX or now_us < next_us or len(due) == SECRETS_PER_BATCH_MAX:
                continue
            if self._is_needed_by_another_node(key) and self._node_that_sends_secret(key) == self._local:
                self._sent[key] = (attempts + 1, now_us + RESEND_INTERVAL_US)
                due.append(key)
        return tuple(due)

    def messages_with(self, values: Sequence[SecretInTransit]) -> list[SecretBatch | SealedBatch]:
        """Return the messages that carry `values` to the members that lack them: one for each such member."""
        messages: list[SecretBatch | SealedBatch] = []
        for node, public_key in self._public_keys.items():
            batch = SecretBatch(tuple(value for value in values if self._can_send(value.key, node)))
            if not batch.values:
                continue
            if public_key is None:
                messages.append(batch)
                continue
            with contextlib.suppress(Malformed):  # A member with an unusable key gets nothing, and `crm doctor` says so.
                sealed = seal(encode(batch, self._local, 0), public_key, self._random_bytes(KEY_BYTES))
                messages.append(SealedBatch(node, sealed))
        return messages

    def _is_needed_by_another_node(self, key: SecretParameterId) -> bool:
        return any(self._can_send(key, node) for node in self._versions)

    def _can_send(self, key: SecretParameterId, node: NodeId) -> bool:
        """Return True if `node` lacks this node's version of the secret `key`, and is ready to receive it."""
        own, public_key = self._versions[self._local].get(key), self._public_keys[node]
        is_ready = key.name != REPLICATION_KEY if public_key is None else bool(public_key)
        return is_ready and own is not None and _is_older(self._versions[node].get(key), own)

    def _node_that_sends_secret(self, key: SecretParameterId) -> NodeId:
        return min((-known[key].stamp_us, node) for node, known in self._versions.items() if key in known)[1]

    # ---- queries ----

    def has_newest_secrets(self, now_us: int) -> bool:
        """Return True if this node has the newest version of every secret, and awaits no member's list of secrets.

        Without encrypted links no secret can arrive, so the result is always True.
        """
        return not self.is_encrypted or not (self._awaits_announcements(now_us) or self._has_outdated_secrets(self._local))

    def is_replication_complete(self, now_us: int) -> bool:
        """Return True if this node is not waiting for any member's list of secrets, and no secret remains to be sent."""
        if self._awaits_announcements(now_us):
            return False
        return not self.is_encrypted or not any(map(self._has_outdated_secrets, self._versions))

    def current_secrets_by_member(self) -> dict[NodeId, tuple[SecretParameterId, ...]]:
        """Map each member to the secrets that it has in their newest version. Members that have sent no list are omitted."""
        newest = self._newest_versions()
        return {
            node: tuple(key for key, version in known.items() if not version.is_deleted and not _is_older(version, newest[key]))
            for node, known in self._versions.items()
        }

    def unexplained_by_member(self) -> dict[NodeId, tuple[SecretParameterId, ...]]:
        """Map members to their secrets that no command in this cluster has set. Members without any are omitted."""
        return {node: keys for node, keys in self._unexplained.items() if keys}

    @property
    def announcement_deadline_us(self) -> int:
        """The time at which this node stops waiting for the other members' lists, or 0 if it has them all."""
        return self._awaited_until_us if self._awaited else 0

    def conflicts(self) -> tuple[SecretParameterId, ...]:
        """Return the secrets whose newest timestamp belongs to different values on different members."""
        return tuple(
            key
            for key, newest in self._newest_versions().items()
            if any(known.get(key, newest) != newest and not _is_older(known[key], newest) for known in self._versions.values())
        )

    def _awaits_announcements(self, now_us: int) -> bool:
        return bool(self._awaited) and now_us < self._awaited_until_us

    def _has_outdated_secrets(self, node: NodeId) -> bool:
        known = self._versions[node]
        return any(_is_older(known.get(key), newest) for key, newest in self._newest_versions().items())

    def _newest_versions(self) -> dict[SecretParameterId, SecretVersion]:
        newest: dict[SecretParameterId, SecretVersion] = {}
        for known in self._versions.values():
            newest |= {key: version for key, version in known.items() if _is_older(newest.get(key), version)}
        return newest


def _is_older(version: SecretVersion | None, other: SecretVersion) -> bool:
    return version is None or version.stamp_us < other.stamp_us
