"""Shares secret resource parameters between nodes: reads and writes their files, and sends the messages.

controller/exchange/secret_exchange.py decides what to send and store. One asyncio task does all the work in order, and its file
access runs in a thread. The secret values exist only in that task and in the broadcast message.
"""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections import deque
from collections.abc import Callable, Sequence
from pathlib import Path

from standfast.base.byte_reader import Malformed
from standfast.base.ids import US_PER_S, NodeId
from standfast.base.operations import KillAgent, RunAgent
from standfast.base.report import Report, notice, warning
from standfast.base.secret_versions import SecretParameterId
from standfast.controller.exchange import secret_exchange
from standfast.controller.exchange.secret_exchange import SecretBatch, SecretExchange, SecretInTransit
from standfast.engine.engine_contract import Broadcast, BroadcastDelivered, ClientEvent, ViewInstalled
from standfast.host import secret_files
from standfast.host.secret_files import CIB_PLACEHOLDER, FOLDER, SecretMissing
from standfast.runtime.api_server import Json
from standfast.runtime.dedicated_thread import DedicatedThread

SECRET_SCAN_INTERVAL_S = 10.0
"""How often the secret files are read, so that a deleted or damaged one is fetched again from another node."""
DEADLINE_CHECK_INTERVAL_S = 0.1
"""How often the deadlines of waiting agents and clients are checked."""
AGENT_WAIT_FOR_SECRET_US_MAX = 4 * US_PER_S
"""The longest time that a resource agent's run is postponed while a secret that it needs may still arrive from another node.

The delay is also limited to half of the agent's timeout.
"""
CLIENT_WAIT_FOR_SYNC_US_MAX = 4 * US_PER_S
QUEUE_LENGTH_MAX = 256
"""The limit for each queue: received messages, waiting agents and waiting clients."""


class SecretSynchronizer:
    """Keeps this node's secrets equal to those of the other members, and delays agents whose secrets are still in transit."""

    def __init__(
        self,
        exchange: SecretExchange,
        local: NodeId,
        broadcast: Callable[[Broadcast], None],
        name_of: Callable[[NodeId], str],
        on_report: Callable[[Report], None],
        folder: Path = FOLDER,
    ) -> None:
        self._exchange = exchange
        self._local = local
        self._broadcast = broadcast
        self._name_of = name_of
        self._tell = on_report
        self._folder = folder
        self._view = 0
        self._received: deque[tuple[NodeId, secret_exchange.Message]] = deque(maxlen=QUEUE_LENGTH_MAX)
        self._agents: dict[int, tuple[int, Callable[[], None]]] = {}
        self._clients: list[tuple[int, Callable[[Json], None]]] = []
        self._must_ask = False
        self._wake = asyncio.Event()
        self._thread = DedicatedThread("secrets")

    def on_engine_event(self, event: ClientEvent) -> None:
        match event:
            case ViewInstalled(view=view):
                self._view = view.id.seq
                self._exchange.on_view(_now_us(), view.members, view.joined)
                if view.joined:
                    self._wake.set()
            case BroadcastDelivered(sender=sender, payload=payload) if payload.startswith(secret_exchange.SECRET_MESSAGE_PREFIX):
                with contextlib.suppress(Malformed):
                    self._received.append((sender, secret_exchange.decode(payload)))
                self._wake.set()

    def run_agent_when_secrets_ready(self, effect: RunAgent, run: Callable[[], None]) -> None:
        """Call `run` to start a resource agent, but first wait if the agent needs a secret that another node may still send.

        A node that rejoins the cluster probes its resources immediately, before it has received the secrets that it missed.
        Without the wait, such a probe would fail.
        """
        now_us = _now_us()
        needs_secret = CIB_PLACEHOLDER.encode() in effect.stdin or any(
            value == CIB_PLACEHOLDER for _, value in effect.environment
        )
        if not needs_secret or self._exchange.has_newest_secrets(now_us) or len(self._agents) >= QUEUE_LENGTH_MAX:
            run()
            return
        wait_us = AGENT_WAIT_FOR_SECRET_US_MAX
        if effect.deadline_us:
            wait_us = min(wait_us, (effect.deadline_us - now_us) // 2)
        self._agents[effect.run] = (now_us + wait_us, run)
        self._wake.set()

    def start_delayed_agent_before_kill(self, effect: KillAgent) -> None:
        """Start a resource agent that is still waiting for a secret, because the caller is about to kill that agent.

        Whoever asked for the kill expects a report that the agent has exited. Only an agent that was started can produce one.
        """
        if waiting := self._agents.pop(effect.run, None):
            waiting[1]()

    def reply_when_synced(self, send_reply: Callable[[Json], None]) -> None:
        """Answer a client's `secrets` request through `send_reply`, once all members have exchanged their secrets.

        The reply is sent after CLIENT_WAIT_FOR_SYNC_US_MAX at the latest.
        """
        if len(self._clients) >= QUEUE_LENGTH_MAX:
            send_reply(self._secrets_reply_fields())
            return
        self._clients.append((_now_us() + CLIENT_WAIT_FOR_SYNC_US_MAX, send_reply))
        self._must_ask = True
        self._wake.set()

    async def sync_secrets_forever(self) -> None:
        """Exchange secrets until cancelled."""
        while True:
            self._wake.clear()
            try:
                await self._sync_secrets_once()
            # Catch any error, so that agents that wait for a secret are still started.
            # Log only the error's type, because its text could quote a secret.
            except Exception as bug:
                self._tell(warning("secret.bug", "the exchange of secrets failed", type(bug).__name__, "report it, with the log"))
            self._resume_waiting_agents_and_clients()
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(
                    DEADLINE_CHECK_INTERVAL_S if self._agents or self._clients else SECRET_SCAN_INTERVAL_S
                ):
                    await self._wake.wait()

    def close(self) -> None:
        """Wait until a secret that is being written is on disk. Call this after `sync_secrets_forever` was cancelled."""
        self._thread.close(wait=True)

    async def _sync_secrets_once(self) -> None:
        if self._must_ask:
            self._must_ask = False
            self._exchange.request_version_announcements(_now_us())
        await self._scan_secret_files()
        for _ in range(len(self._received)):
            sender, message = self._received.popleft()
            if not isinstance(message, SecretBatch):
                self._exchange.on_announcement(_now_us(), sender, message)
            elif values := self._exchange.values_to_store(message):
                for report in await self._thread.call(self._store_received_secrets, self._name_of(sender), values):
                    self._tell(report)
                await self._scan_secret_files()
        if announcement := self._exchange.take_due_version_announcement(_now_us()):
            self._send(announcement)
        if keys := self._exchange.secrets_to_broadcast(_now_us()):
            self._send(SecretBatch(await self._thread.call(self._read_secret_values, keys)))

    async def _scan_secret_files(self) -> None:
        versions = await self._thread.call(secret_files.stored_secret_versions, self._folder)
        self._exchange.on_secret_files_read(_now_us(), versions)

    def _send(self, message: secret_exchange.Message) -> None:
        self._broadcast(Broadcast(secret_exchange.encode(message, self._local, self._view)))

    def _resume_waiting_agents_and_clients(self) -> None:
        now_us = _now_us()
        if self._agents:
            is_up_to_date = self._exchange.has_newest_secrets(now_us)
            for run in [run for run, (until_us, _) in self._agents.items() if is_up_to_date or until_us <= now_us]:
                self._agents.pop(run)[1]()
        if self._clients:
            is_settled = not self._must_ask and self._exchange.is_replication_complete(now_us)
            while self._clients and (is_settled or self._clients[0][0] <= now_us):
                self._clients.pop(0)[1](self._secrets_reply_fields())

    def _secrets_reply_fields(self) -> Json:
        return {
            "is_shared": self._exchange.is_encrypted,
            "held": {self._name_of(node): keys for node, keys in self._exchange.current_secrets_by_member().items()},
            "conflicts": self._exchange.conflicts(),
        }

    # ---- in the thread ----

    def _read_secret_values(self, keys: Sequence[SecretParameterId]) -> tuple[SecretInTransit, ...]:
        found = ((key, secret_files.read_secret_with_version(self._folder, key)) for key in keys)
        return tuple(SecretInTransit(key, *stored) for key, stored in found if stored is not None)

    def _store_received_secrets(self, sender: str, values: Sequence[SecretInTransit]) -> list[Report]:
        reports = []
        for value in values:
            secret = f"the secret {value.key.name} of {value.key.owner}"
            try:
                secret_files.store_secret_version(self._folder, value.key, value.version, value.data)
            except (OSError, SecretMissing) as fault:
                remedy = f"free space or repair the disk under {self._folder}"
                reports.append(warning("secret.not-stored", f"{secret} cannot be stored", str(fault), remedy))
            else:
                received = f"the deletion of {secret}" if value.version.is_deleted else secret
                reports.append(notice("secret.received", f"received {received} from {sender}"))
        return reports


def _now_us() -> int:
    return time.monotonic_ns() // 1000
