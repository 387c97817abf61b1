"""The part of the manager that keeps this node's secrets in step with the members and the configuration (docs/adr/0033)."""

from __future__ import annotations

import contextlib
from collections.abc import Callable
from dataclasses import replace

from standfast.base.byte_reader import Malformed
from standfast.base.effects import SetTimer, Timer, TimerFired
from standfast.base.ids import US_PER_S, NodeId
from standfast.base.operations import SecretsAwaited
from standfast.base.report import LogReport
from standfast.base.secret_uses import SecretUses, secret_uses
from standfast.cib.cib_document import Cib
from standfast.engine.engine_contract import Broadcast, BroadcastDelivered, ViewInstalled
from standfast.sharing import secret_exchange
from standfast.sharing.secret_exchange import SecretExchange, SecretVersionList
from standfast.sharing.sharing_effects import AccessSecrets, ListSecrets, SecretsAccessed

SECRET_SCAN_INTERVAL_US = 10 * US_PER_S
"""How often the secret files are read, so that a deleted, damaged or overwritten one is fetched again from another node."""
WAIT_FOR_SECRETS_US_MAX = 4 * US_PER_S
"""How long agents and clients wait for secrets in transit. A member with a full disk never gets them."""
QUEUE_LENGTH_MAX = 256
"""The limit for waiting clients, and for requests to a disk that hangs."""

Input = ViewInstalled | BroadcastDelivered | SecretsAccessed | ListSecrets | TimerFired


class SharedSecrets:
    """Connects `SecretExchange` to the disk, the cluster and clients, and says how long agents must wait for secrets.

    Invariants: no value is kept between two steps. Nothing is announced while the disk is being accessed, because the list
    could be outdated.
    """

    def __init__(
        self, local: NodeId, name_of: Callable[[NodeId], str], random_bytes: Callable[[int], bytes], *, is_encrypted: bool
    ) -> None:
        self._exchange = SecretExchange(local, random_bytes, is_encrypted=is_encrypted)
        self._local = local
        self._name_of = name_of
        self._view_seq = 0
        self._open_accesses = 0
        self._clients: list[tuple[int, ListSecrets]] = []
        self._awaited = SecretsAwaited()
        self._wait_until_us = 0
        self._next_scan_us = 0
        self._configuration: tuple[Cib, int] | None = None
        """The agreed CIB and its count of configuration changes at the last review, or None until the members agree."""
        self._uses: SecretUses = {}
        self._is_following = False
        """True while the files may lag behind a change of `_uses`."""
        self._out: list[object] = []

    def check(self) -> None:
        self._exchange.check()
        assert 0 <= self._open_accesses <= QUEUE_LENGTH_MAX
        assert len(self._clients) <= QUEUE_LENGTH_MAX

    def review(self, now_us: int, agreed_cib: Cib | None) -> tuple[object, ...]:
        """Catch up with the configuration. This runs after each step of the controller, and most steps change nothing."""
        before = self._configuration
        self._configuration = None if agreed_cib is None else (agreed_cib, agreed_cib.configurations)
        if agreed_cib is None or self._configuration == before:
            return ()
        uses = secret_uses(agreed_cib.root)
        if uses == self._uses:
            return ()
        self._uses = uses
        self._is_following = True
        self._wait_until_us = 0
        self._scan(now_us)
        return self._finish_step(now_us)

    def step(self, now_us: int, event: Input) -> tuple[object, ...]:
        match event:
            case ViewInstalled(view=view):
                self._view_seq = view.id.seq
                self._exchange.on_view(now_us, view.members, view.joined)
                if view.joined:
                    self._next_scan_us = now_us
                    self._wait_until_us = 0
            case BroadcastDelivered(sender=sender, payload=payload):
                with contextlib.suppress(Malformed):
                    self._on_message(now_us, sender, secret_exchange.decode(payload))
            case SecretsAccessed():
                self._on_accessed(now_us, event)
            case ListSecrets():
                self._clients.append((now_us + WAIT_FOR_SECRETS_US_MAX, event))
                self._exchange.request_version_announcements(now_us)
                self._next_scan_us = now_us
        if now_us >= self._next_scan_us:
            self._scan(now_us)
        # After a batch of values, wait for its delivery, so that many large secrets do not flood the links.
        if not (isinstance(event, SecretsAccessed) and any(isinstance(effect, Broadcast) for effect in self._out)):
            self._send_due_messages(now_us)
        return self._finish_step(now_us)

    def _finish_step(self, now_us: int) -> tuple[object, ...]:
        self._answer_clients(now_us)
        self._update_wait(now_us)
        effects, self._out = self._out, []
        return (*effects, self._next_timer(now_us))

    def _on_message(self, now_us: int, sender: NodeId, message: secret_exchange.Message) -> None:
        if not isinstance(message, SecretVersionList):
            if values := self._exchange.values_to_store(message):
                self._access(AccessSecrets(self._name_of(sender), values))
            return
        self._exchange.on_announcement(now_us, sender, message)
        if message.asks and sender != self._local:
            self._next_scan_us = now_us

    def _scan(self, now_us: int) -> None:
        self._next_scan_us = now_us + SECRET_SCAN_INTERVAL_US
        self._access(AccessSecrets())

    def _access(self, request: AccessSecrets) -> None:
        if self._open_accesses < QUEUE_LENGTH_MAX:
            self._open_accesses += 1
            self._out.append(replace(request, uses=self._uses) if self._configuration else request)

    def _on_accessed(self, now_us: int, event: SecretsAccessed) -> None:
        self._open_accesses -= 1
        self._is_following = self._is_following and self._open_accesses > 0
        self._out += map(LogReport, event.reports)
        if event.inventory is not None:
            self._exchange.on_secret_files_read(now_us, event.inventory)
        for message in self._exchange.messages_with(event.values):
            self._broadcast(message)

    def _send_due_messages(self, now_us: int) -> None:
        if self._open_accesses:
            return
        if announcement := self._exchange.take_due_version_announcement(now_us):
            self._broadcast(announcement)
        if keys := self._exchange.secrets_to_broadcast(now_us):
            self._access(AccessSecrets(to_send=keys))

    def _broadcast(self, message: secret_exchange.Message) -> None:
        self._out.append(Broadcast(secret_exchange.encode(message, self._local, self._view_seq)))

    def _answer_clients(self, now_us: int) -> None:
        exchange = self._exchange
        while self._clients:
            until_us, client = self._clients[0]
            is_settled = not self._open_accesses and exchange.is_replication_complete(now_us)
            if not is_settled and now_us < until_us and len(self._clients) <= QUEUE_LENGTH_MAX:
                return
            del self._clients[0]
            fields = {
                "is_shared": exchange.is_encrypted,
                "held": {self._name_of(node): keys for node, keys in exchange.current_secrets_by_member().items()},
                "conflicts": exchange.conflicts(),
                "unexplained": {self._name_of(node): keys for node, keys in exchange.unexplained_by_member().items()},
            }
            self._out.append(client.reply(fields))

    def _update_wait(self, now_us: int) -> None:
        if self._exchange.has_newest_secrets(now_us) and not self._is_following:
            self._wait_until_us = 0
        elif not self._wait_until_us:
            self._wait_until_us = now_us + WAIT_FOR_SECRETS_US_MAX
        awaited = SecretsAwaited(now_us < self._wait_until_us)
        if awaited != self._awaited:
            self._awaited = awaited
            self._out.append(awaited)

    def _next_timer(self, now_us: int) -> SetTimer:
        times = [self._next_scan_us, self._wait_until_us, self._exchange.announcement_deadline_us]
        times += [until_us for until_us, _ in self._clients[:1]]
        return SetTimer(min(at_us for at_us in times if at_us > now_us), Timer.SECRETS)
