"""Tracks the one change of the record that a node is asking for."""

from __future__ import annotations

from standfast.agents.database.contract import Record
from standfast.base.database_reports import Request


class RecordRequests:
    """A node's open request, and whether the record is the answer to its last one.

    The coordinator grants a request only while the record has the serial number that the request names. So any change of the
    record ends all earlier requests, including those of a manager that has died since.
    """

    def __init__(self, node: str) -> None:
        self._node = node
        self.open: Request | None = None
        self._granted: frozenset[str] | None = None
        """The current nodes that the last request has asked for, once the record has said so."""

    def ask(self, request: Request) -> None:
        self.open, self._granted = request, None

    def forget(self) -> None:
        """Stop asking. The coordinator may grant the open request all the same."""
        self.open = self._granted = None

    def on_record(self, record: Record) -> None:
        request = self.open
        if request is not None and record.serial != request.base:
            self.open = None
            self._granted = None if request.withdraws else frozenset({self._node, request.replica} - {""})
        if (record.writer, record.current) != (self._node, self._granted):
            self._granted = None

    @property
    def is_granted(self) -> bool:
        """Return True if the record says what this node has last asked for, so that none of its requests can follow."""
        return self._granted is not None
