"""Passes the questions of a remote host's SBD watcher to the connected member, and the answers back (base/remote_watchdog.py)."""

from __future__ import annotations

from typing import NamedTuple

from lxml.etree import _Element as Element

from standfast.base.api_message import ApiMessage
from standfast.base.remote_watchdog import WATCHER_OPERATION, Verdict, parse_verdict
from standfast.remote.client_requests import ReplyToLocalCaller, build_notification
from standfast.remote.command_requests import SendToClusterNode
from standfast.remote.remote_session import UNASKED_RELEASE_NUMBER, parse_number_or_zero

_Effects = list[SendToClusterNode | ReplyToLocalCaller]


class _OpenQuestion(NamedTuple):
    caller: int
    request_id: object


class WatcherRelay:
    """The remote daemon's part in watchdog fencing. Only the member that connected last may answer.

    Invariant: at most one question is open, and an answer counts only for the question with its number. The watcher dates a
    verdict by its own question, so a delayed answer can never extend the host's life.
    """

    def __init__(self) -> None:
        self._member: int | None = None
        self._number = UNASKED_RELEASE_NUMBER
        self._open: _OpenQuestion | None = None
        self._watcher: int | None = None
        self._is_released = False

    @property
    def owes_release(self) -> bool:
        """True if the watcher has yet to learn of its release. If the daemon exited now, the host would be reset."""
        return self._is_released and self._watcher is not None

    def on_member_changed(self, member: int | None) -> _Effects:
        """Note which client now speaks for a Standfast cluster, and end the question that the previous one left open."""
        if member == self._member:
            return []
        self._member = member
        self._is_released &= member is None
        return self._answer(self._verdict_without_member())

    def on_question(self, caller: int, request: ApiMessage) -> _Effects:
        self._watcher = caller
        self._open = _OpenQuestion(caller, request.get("id"))
        if self._member is None or self._is_released:
            return self._answer(self._verdict_without_member())
        self._number += 1
        about = {
            "number": str(self._number),
            "resets_in_s": str(parse_number_or_zero(str(request.get("resets_in_s")))),
            "is_leaving": "true" if request.get("is_leaving") else "false",
        }
        return [SendToClusterNode(self._member, build_notification(WATCHER_OPERATION, **about))]

    def on_answer(self, client: int, message: Element) -> _Effects:
        if client != self._member:
            return []
        number = parse_number_or_zero(message.get("number"))
        verdict = parse_verdict(message.get("verdict"))
        if number == UNASKED_RELEASE_NUMBER and verdict is Verdict.RELEASED:
            self._is_released = True
        elif number != self._number:
            return []
        return self._answer(verdict)

    def on_caller_disconnected(self, caller: int) -> None:
        if caller == self._watcher:
            self._watcher = self._open = None

    def _verdict_without_member(self) -> Verdict:
        return Verdict.RELEASED if self._is_released else Verdict.UNKNOWN

    def _answer(self, verdict: Verdict) -> _Effects:
        question, self._open = self._open, None
        if question is None:
            return []
        if verdict is Verdict.RELEASED:
            self._watcher = None
        return [ReplyToLocalCaller(question.caller, {"id": question.request_id, "ok": True, "verdict": verdict.value})]
