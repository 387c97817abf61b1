"""Reads and writes this node's secrets for the manager, in a thread, because a disk can hang."""

from __future__ import annotations

from collections.abc import Callable

from standfast.base.report import warning
from standfast.runtime.dedicated_thread import DedicatedThread
from standfast.sharing.sharing_effects import AccessSecrets, SecretsAccessed, SecretStore


class SecretAccess:
    """Performs AccessSecrets requests in order. Invariant: each request gets exactly one answer, until `close` is called."""

    def __init__(self, store: SecretStore, on_done: Callable[[SecretsAccessed], None]) -> None:
        self._store = store
        self._on_done = on_done
        self._thread = DedicatedThread("secrets")
        self._is_closed = False

    def perform(self, request: AccessSecrets) -> None:
        if not self._is_closed:
            self._thread.call(self._access, request).add_done_callback(lambda done: self._answer(done.result()))

    def close(self) -> None:
        """Wait until a secret that is being written is on disk."""
        self._is_closed = True
        self._thread.close(wait=True)

    def _answer(self, answer: SecretsAccessed) -> None:
        if not self._is_closed:
            self._on_done(answer)

    def _access(self, request: AccessSecrets) -> SecretsAccessed:
        try:
            return request.perform(self._store)
        except Exception as bug:
            # Log only the error's type, because its text could quote a secret.
            report = warning("secret.bug", "the exchange of secrets failed", type(bug).__name__, "report it, with the log")
            return SecretsAccessed(None, reports=(report,))
