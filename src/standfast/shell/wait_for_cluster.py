"""Waits for the cluster to finish a change, and prints its progress.

A separate thread reads the event stream, which is opened before the change so that no event is missed. The main thread waits
for the cluster to become idle. Every wait has a timeout.
"""

from __future__ import annotations

import contextlib
import threading
import time
from collections.abc import Callable, Iterator

from standfast.base.api_message import ApiMessage
from standfast.base.operations import OpStatus
from standfast.base.report import Refused
from standfast.shell.running_cluster import WAIT_FOR_IDLE_TIMEOUT_S, RunningCluster
from standfast.shell.shell_output import Output

_PROBE_RESULTS = {0: "running", 7: "not running", 8: "promoted"}


SLOW_ACTION_REMINDER_INTERVAL_S = 10.0
"""The interval between reminders about actions that are still running."""

LATE_ACTION_RESULTS_WAIT_S = 0.5


class ActionProgressPrinter:
    """Prints a line on stderr when a cluster action starts or ends, and reminders while an action is slow."""

    def __init__(self, cluster: RunningCluster, output: Output, reminder_s: float = SLOW_ACTION_REMINDER_INTERVAL_S) -> None:
        self._cluster = cluster
        self._output = output
        self._reminder_s = reminder_s
        self._began_s: dict[str, float] = {}  # start time of each running action
        self._stopped = threading.Event()
        self._end: Callable[[], None] | None = None
        self._thread: threading.Thread | None = None

    def start(self) -> None:
        """Subscribe to the cluster's events. Do nothing if the event stream is unavailable."""
        try:
            stream, self._end = self._cluster.events(WAIT_FOR_IDLE_TIMEOUT_S)
            # Wait for the stream's first message, which confirms the subscription, so that no later event is missed.
            next(stream, None)
        except (Refused, OSError):
            return
        self._thread = threading.Thread(target=self._listen, args=(stream,), daemon=True)
        self._thread.start()
        threading.Thread(target=self._print_slow_action_reminders, daemon=True).start()

    def stop(self) -> None:
        """Close the event stream, after waiting briefly for the results of any actions that are still shown as running.

        Those results may arrive shortly after the cluster has reported that it is idle.
        """
        until_s = time.monotonic() + LATE_ACTION_RESULTS_WAIT_S
        while self._began_s and time.monotonic() < until_s:
            time.sleep(0.01)
        self._stopped.set()
        if self._end is not None:
            self._end()
        if self._thread is not None:
            self._thread.join(1.0)

    def _listen(self, stream: Iterator[ApiMessage]) -> None:
        # A read error is the normal end of this thread, because the `stop` method closes the connection.
        with contextlib.suppress(Refused, OSError, ValueError):
            for event in stream:
                self._on_event(event)
                if line := progress_line(event):
                    self._output.progress(line)

    def _on_event(self, event: ApiMessage) -> None:
        if event.get("kind") == "action" and int(event.get("interval_ms") or 0) == 0:
            what = _describe_action(event)
            if event.get("state") == "started":
                self._began_s[what] = time.monotonic()
            else:
                self._began_s.pop(what, None)

    def _print_slow_action_reminders(self) -> None:
        while not self._stopped.wait(self._reminder_s):
            now_s = time.monotonic()
            for what, began_s in self._began_s.copy().items():
                if now_s - began_s >= self._reminder_s / 2:  # skip actions that started only recently
                    self._output.progress(f"  {what}: {now_s - began_s:.0f} s so far, until its timeout")


def _describe_action(event: ApiMessage) -> str:
    """Describe an action as `OPERATION RESOURCE on NODE`. A non-recurring monitor is called a probe."""
    operation = "probe" if event.get("operation") == "monitor" else event.get("operation")
    return f"{operation} {event.get('resource')} on {event.get('node')}"


def progress_line(event: ApiMessage) -> str:
    """Return the progress line for an event, or "" if the event is not worth showing."""
    if event.get("kind") == "action" and int(event.get("interval_ms") or 0) == 0:
        is_probe, what = event.get("operation") == "monitor", _describe_action(event)
        if event.get("state") == "started":
            return f"  {what} ..."
        if event.get("status") == OpStatus.CANCELLED:
            return f"  {what}: cancelled"
        reason = f" ({event['reason']})" if event.get("reason") else ""
        rc = int(event.get("rc") or 0)
        if is_probe and rc in _PROBE_RESULTS:  # for a probe, "not running" is not a failure
            return f"  {what}: {_PROBE_RESULTS[rc]}"
        return f"  {what}: {'done' if rc == 0 else f'rc {rc}'}{reason}"
    if event.get("kind") == "transition" and event.get("state") == "aborted":
        return "  the situation has changed: replanning"
    if event.get("kind") == "view":
        members = " ".join(str(member) for member in event.get("members") or ())
        return f"  members: {members}" + ("" if event.get("quorate") else " (no quorum)")
    return ""


def wait_until_idle(cluster: RunningCluster, output: Output, timeout_s: float = WAIT_FOR_IDLE_TIMEOUT_S) -> bool:
    """Wait until the cluster is idle. Print a message and return False on timeout or Ctrl-C."""
    try:
        if cluster.wait(timeout_s):
            return True
    except KeyboardInterrupt:
        output.progress("")
        output.info("no longer waiting; the cluster keeps working on it. crm status shows it")
        return False
    warn_that_cluster_is_busy(output, timeout_s)
    return False


def warn_that_cluster_is_busy(output: Output, timeout_s: float) -> None:
    output.warn(f"the cluster has not settled within {timeout_s:g} s", "crm status shows what is in progress")
