"""Waiting for the cluster to have done what was asked, and telling about it while it does.

The stream of events is read by a thread of its own, opened before the change is made, so that nothing is missed; the main
thread waits for rest. Every wait has a bound.
"""

from __future__ import annotations

import contextlib
import threading
import time
from collections.abc import Callable, Iterator
from typing import Any

from standfast.base.report import Refused
from standfast.shell.running_cluster import WAIT_S_MAX, RunningCluster
from standfast.shell.shell_output import Output

Json = dict[str, Any]
_PROBED = {0: "running", 7: "not running", 8: "promoted"}


REMINDER_S = 10.0
"""So often it is told what takes long."""

LAST_LINES_S = 0.5


class Progress:
    """A line on stderr for each action that starts or ends, between `start` and `stop`, and for what takes long."""

    def __init__(self, cluster: RunningCluster, output: Output, reminder_s: float = REMINDER_S) -> None:
        self._cluster = cluster
        self._output = output
        self._reminder_s = reminder_s
        self._began_s: dict[str, float] = {}  # what is under way
        self._over = threading.Event()
        self._end: Callable[[], None] | None = None
        self._thread: threading.Thread | None = None

    def start(self) -> None:
        """Begin to listen; silently nothing when there is no stream of events."""
        try:
            stream, self._end = self._cluster.events(WAIT_S_MAX)
            next(stream, None)  # the hello: from here on, nothing is missed
        except (Refused, OSError):
            return
        self._thread = threading.Thread(target=self._listen, args=(stream,), daemon=True)
        self._thread.start()
        threading.Thread(target=self._remind, daemon=True).start()

    def stop(self) -> None:
        """Hang up, when the end of what was under way is told: it comes on another way than the answer that the cluster rests."""
        until_s = time.monotonic() + LAST_LINES_S
        while self._began_s and time.monotonic() < until_s:
            time.sleep(0.01)
        self._over.set()
        if self._end is not None:
            self._end()
        if self._thread is not None:
            self._thread.join(1.0)

    def _listen(self, stream: Iterator[Json]) -> None:
        # The main thread hangs up when it has seen enough: then reading fails, and that is the end of it.
        with contextlib.suppress(Refused, OSError, ValueError):
            for event in stream:
                self._note(event)
                if line := line_of(event):
                    self._output.progress(line)

    def _note(self, event: Json) -> None:
        if event.get("kind") == "action" and int(event.get("interval_ms") or 0) == 0:
            what = _action(event)
            if event.get("state") == "started":
                self._began_s[what] = time.monotonic()
            else:
                self._began_s.pop(what, None)

    def _remind(self) -> None:
        while not self._over.wait(self._reminder_s):
            now_s = time.monotonic()
            for what, began_s in self._began_s.copy().items():
                if now_s - began_s >= self._reminder_s / 2:  # what has just begun was just told
                    self._output.progress(f"  {what}: {now_s - began_s:.0f} s so far, until its timeout")


def _action(event: Json) -> str:
    """A monitor without an interval asks whether something runs."""
    operation = "probe" if event.get("operation") == "monitor" else event.get("operation")
    return f"{operation} {event.get('resource')} on {event.get('node')}"


def line_of(event: Json) -> str:
    """What a person wants to know of an event while waiting; empty for the rest."""
    if event.get("kind") == "action" and int(event.get("interval_ms") or 0) == 0:
        is_probe, what = event.get("operation") == "monitor", _action(event)
        if event.get("state") == "started":
            return f"  {what} ..."
        reason = f" ({event['reason']})" if event.get("reason") else ""
        rc = int(event.get("rc") or 0)
        if is_probe and rc in _PROBED:  # that it does not run is an answer, no failure
            return f"  {what}: {_PROBED[rc]}"
        return f"  {what}: {'done' if rc == 0 else f'rc {rc}'}{reason}"
    if event.get("kind") == "transition" and event.get("state") == "aborted":
        return "  the situation has changed: replanning"
    if event.get("kind") == "view":
        members = " ".join(str(member) for member in event.get("members") or ())
        return f"  members: {members}" + ("" if event.get("quorate") else " (no quorum)")
    return ""


def wait_for_rest(cluster: RunningCluster, output: Output, timeout_s: float = WAIT_S_MAX) -> bool:
    """Wait until nothing is under way; says so when that took too long."""
    try:
        if cluster.wait(timeout_s):
            return True
    except KeyboardInterrupt:
        output.progress("")
        output.info("no longer waiting; the cluster keeps working on it. crm status shows it")
        return False
    output.warn(f"the cluster has not settled within {timeout_s:g} s", "crm status shows what is in progress")
    return False
