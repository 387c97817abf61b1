"""Remembers whether this node's failover IPs were cut off from the network during a split.

A node deletes its failures when it rejoins (docs/adr/0009), so the CIB no longer shows that no client could reach it. The node
reports that fact in ManagerPresent instead, and its duplicate services stop (scheduler/duplicates_after_split_brain.py).
"""

from __future__ import annotations

from standfast.base.agent_names import ADDRESS_AGENTS
from standfast.base.exit_reasons import ReasonCode
from standfast.base.operations import Rc
from standfast.executor.executor_effects import Result


class CutOffAddresses:
    """Sorts this node's failover IPs into those that work and those that are cut off, by the results of their operations.

    Invariant: no address is in both sets. An address leaves both when it stops. Only while the node is alone does a stopped
    address stay cut off, until the node rejoins.
    """

    def __init__(self) -> None:
        self._working: set[str] = set()
        self._cut_off: set[str] = set()

    @property
    def are_all_cut_off(self) -> bool:
        """Return True if some failover IP is cut off on this node, and none works."""
        return bool(self._cut_off) and not self._working

    def on_result(self, result: Result, *, is_alone: bool) -> None:
        """Record the result of an operation. `is_alone` is True from the loss of the last peer until this node has rejoined."""
        request = result.request
        if request.agent.type not in ADDRESS_AGENTS:
            return
        self._working.discard(request.resource)
        if ReasonCode.CUT_OFF in result.reason_codes:
            self._cut_off.add(request.resource)
        elif result.rc == Rc.OK and request.action in ("start", "monitor"):
            self._cut_off.discard(request.resource)
            self._working.add(request.resource)
        elif not is_alone:
            self._cut_off.discard(request.resource)

    def on_rejoined(self) -> None:
        """Forget the cut-off addresses, so that they do not count against this node after a later split."""
        self._cut_off.clear()
