"""Notices operations whose result never arrives. Each node enforces its operations' timeouts, so this is a last resort."""

from __future__ import annotations

from typing import NamedTuple

from standfast.base.ids import US_PER_MS
from standfast.controller.manager_messages import PendingOperation


class _Awaited(NamedTuple):
    operation: PendingOperation
    since_us: int
    allowed_us: int


class ResultDeadlines:
    """The deadlines of the operations that the coordinator awaits, by transition key.

    An operation is overdue after its timeout plus cluster-delay. Each result from its node restarts that time, because the
    operation may have been queued behind the one that ended.

    Invariant: no deadline is earlier than `next_check_us`, which is None only if there is no deadline.
    """

    def __init__(self) -> None:
        self._awaited: dict[str, _Awaited] = {}
        self._last_result_us: dict[str, int] = {}
        self.next_check_us: int | None = None

    def __contains__(self, key: str) -> bool:
        return key in self._awaited

    def watch(self, now_us: int, operation: PendingOperation, cluster_delay_ms: int) -> None:
        """Set the deadline of `operation`, unless it has one."""
        allowed_us = (operation.timeout_ms + cluster_delay_ms) * US_PER_MS
        self._awaited.setdefault(operation.key, _Awaited(operation, now_us, allowed_us))
        if self.next_check_us is None or now_us + allowed_us < self.next_check_us:
            self.next_check_us = now_us + allowed_us

    def on_result(self, now_us: int, key: str) -> None:
        if ended := self._awaited.pop(key, None):
            self._last_result_us[ended.operation.node] = now_us
        if not self._awaited:
            self._last_result_us.clear()
            self.next_check_us = None

    def take_overdue(self, now_us: int) -> list[PendingOperation]:
        keys = [key for key, awaited in self._awaited.items() if now_us >= self._deadline_us(awaited)]
        overdue = [self._awaited.pop(key).operation for key in keys]
        self.next_check_us = min(map(self._deadline_us, self._awaited.values()), default=None)
        return overdue

    def _deadline_us(self, awaited: _Awaited) -> int:
        return max(awaited.since_us, self._last_result_us.get(awaited.operation.node, 0)) + awaited.allowed_us
