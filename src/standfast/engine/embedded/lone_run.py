"""Remembers across a reboot that a host of a pair was the last to run, so that it need not wait for its peer again.

wait_for_all keeps a host that boots alone from running services, because its peer may have newer data. That cannot be so if
this host was the last to run them: the peer would have waited in turn. The manager judges that (coordinator/lone_boot.py).
"""

from __future__ import annotations

from standfast.base.ids import US_PER_S
from standfast.base.report import warning
from standfast.engine.engine_contract import LoneRunRule
from standfast.engine.engine_effects import ReadBackStateFile, StepOutput

LONE_RUN_FILE = "ran-alone"
_RECORDED, _ERASED = b"1\n", b"0\n"

PEER_JOIN_ALLOWANCE_US = 3 * US_PER_S
"""How long a record that was erased for the peer stays erased, so that the peer has time to join."""

SLOW_ERASURE_US = 5 * US_PER_S
"""If the disk has not erased the record after this long, the log says why the peer cannot join."""


class LoneRunRecord:
    """The stored fact that this host was the last of the two to run. Any other content of the file counts as no record.

    Invariant: the peer is ignored until the disk is known to hold no record. Once the two share a view, the peer has quorum
    and may run on, even if this host dies at that moment.
    """

    def __init__(self, stored: bytes | None, output: StepOutput) -> None:
        self.exists = stored == _RECORDED
        self._may_be_on_disk = self.exists
        self._is_reading_back = False
        self._output = output
        self._rule = LoneRunRule.NEVER
        self._no_record_before_us = 0
        self._warn_us: int | None = None

    def admits_peer(self, now_us: int) -> bool:
        """Return True if a packet that has just arrived from the peer may be handled. If not, begin to erase the record."""
        if not self._may_be_on_disk:
            return True
        self._no_record_before_us = now_us + PEER_JOIN_ALLOWANCE_US
        if self.exists:
            self._warn_us = now_us + SLOW_ERASURE_US
        self._store(exists=False)
        if not self._is_reading_back:
            self._is_reading_back = True
            self._output.add_effect(ReadBackStateFile(LONE_RUN_FILE))
        if self._warn_us is not None and now_us >= self._warn_us:
            self._warn_us = None
            why = "this host's disk still says that it runs alone, and cannot be written"
            self._output.log(warning("quorum.ran-alone", "the peer cannot join", why, "repair the disk: dmesg shows why"))
        return False

    def on_read_back(self, data: bytes | None) -> None:
        self._is_reading_back = False
        if not self.exists and data is not None and data != _RECORDED:
            self._may_be_on_disk = False

    def on_view_installed(self) -> None:
        self._rule = LoneRunRule.NEVER  # The manager's rule was meant for the view that has ended.

    def on_rule(self, rule: LoneRunRule, *, keeps_record: bool = False) -> None:
        self._rule = rule
        if rule is not LoneRunRule.AT_ONCE and not keeps_record:
            self._store(exists=False)

    def on_running_alone(self, now_us: int, *, is_stopping: bool) -> None:
        """Store the record if the manager's rule allows it. This host has quorum, is connected, and has given up its peer."""
        if self._is_reading_back or now_us < self._no_record_before_us:
            return
        if self._rule is LoneRunRule.AT_ONCE or (self._rule is LoneRunRule.AT_CLEAN_STOP and is_stopping):
            self._store(exists=True)

    def _store(self, *, exists: bool) -> None:
        if exists != self.exists:
            self.exists = exists
            self._may_be_on_disk |= exists
            self._output.persist_file(LONE_RUN_FILE, _RECORDED if exists else _ERASED)
