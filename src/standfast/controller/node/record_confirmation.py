"""Finds out when the data record that this node has seen can no longer be lost, by the rules of ADR 0022."""

from __future__ import annotations

from standfast.base.report import Refused
from standfast.cib.change_format import Change
from standfast.cib.cib_document import Version
from standfast.cib.replicated_cib import ReplicatedCib
from standfast.controller.outgoing_messages import OutgoingMessages
from standfast.controller.requests.pending_answers import JOURNAL_WRITE_REQUEST_DELAY_US, SAVE_CONFIRMATION_TIMEOUT_US


class RecordConfirmation:
    """One attempt, within one view. `key` says what it is about.

    Nobody waits for a disk when a data record is sent. But each journal entry includes the record, so a change of the
    configuration that follows it serves as a barrier:

    1. The change is delivered, and every manager writes its journal.
    2. An empty message follows. It leaves this node only after the local write.
    3. Every member has received that message. So has a witness, which thus has its note.
    4. Enough managers have reported the change as saved.
    """

    def __init__(self, key: object, change: Change, replica: ReplicatedCib, out: OutgoingMessages) -> None:
        self.key = key
        self._replica, self._out = replica, out
        self._awaited_number = out.send(change, expected=True)
        self._delivered_seq: int | None = None
        self._version: Version | None = None
        self._stable_us: int | None = None
        self._has_asked = False

    def on_own_message_delivered(self, seq: int, number: int) -> None:
        if number == self._awaited_number:
            self._delivered_seq = seq

    def on_messages_stable(self, seq: int) -> None:
        if self._version is not None and self._delivered_seq is not None and seq >= self._delivered_seq:
            self._stable_us = self._stable_us or self._out.now.us

    def review(self) -> bool:
        """Take the next step, and return True once the record is confirmed."""
        if self._version is None and self._delivered_seq is not None:
            version = self._replica.cib.version
            self._version, self._delivered_seq = Version(version.admin_epoch, version.epoch, 0), None
            self._awaited_number = self._out.send_membership_check()
        if self._version is None or self._stable_us is None:
            return False
        waited_us = self._out.now.us - self._stable_us
        answer = self._out.journals.decide_reply_for_change(self._version, waited_us >= SAVE_CONFIRMATION_TIMEOUT_US)
        if answer is None and not self._has_asked and waited_us >= JOURNAL_WRITE_REQUEST_DELAY_US:
            self._has_asked = True
            self._out.send(None, asks=True)
        return answer is not None and not isinstance(answer, Refused)
