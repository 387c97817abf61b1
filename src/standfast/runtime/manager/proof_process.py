"""Simulates in the background what each possible failure would do to the cluster, after changes and once a day.

The result is called the failure proof (diagnosis/failure_proof.py), and `standfast rehearse --proof` computes it.
Each node computes its own result and does not share it, so nodes of older releases are unaffected. The command runs in a
separate process that prefers idle CPU time and frees its memory when it exits (background_job.py).

An error here loses the result but never stops the manager.
"""

from __future__ import annotations

import asyncio
import signal
import time
from collections.abc import Callable, Iterable, Sequence

import msgspec

from standfast.base.decoding import DECODE_ERRORS
from standfast.base.report import Report, notice
from standfast.compat.status_text import VERDICT_PENDING_TEXT, mark_prediction_if_outdated
from standfast.controller.node_effects import FailureProofUpdated, NodeEffect, ReplyToClient
from standfast.runtime.api_server import Json
from standfast.runtime.manager.background_job import BackgroundJob, JobResult
from standfast.runtime.manager.record_history import RECORDER_API_CONNECTION_ID

FIRST_SIMULATION_DELAY_S = 10.0
"""The delay between the manager's start and the first background simulation of possible failures.

The simulation waits because a host that has just started has more urgent work.
"""
JOB_DELAY_AFTER_CLUSTER_ACTIVITY_S = 5.0
DAY_S = 86_400.0
SIMULATION_CPU_FRACTION_MAX = 0.005
"""The fraction of one CPU that the background simulation of failures (the failure proof) may use in the long run."""
ACCUMULATED_CPU_BUDGET_S_MAX = 30.0
"""The maximum CPU time that the background simulation of failures can save up while it is idle.

The saved time lets several simulations run without delay after a burst of configuration changes.
"""
NETWORK_REPORT_CODE_PREFIXES = ("links.link-", "quorum.device-", "config.changed")
"""The code prefixes of the engine's reports about a change of the links, the quorum device or corosync.conf."""


class BackgroundJobSchedule:
    """Decides when to run a periodic background job: the simulation of possible failures, or the readiness tests. No I/O.

    Invariants:

    - No run is due during a transition, or within `JOB_DELAY_AFTER_CLUSTER_ACTIVITY_S` of other cluster activity.
    - On average, the runs use at most `SIMULATION_CPU_FRACTION_MAX` of one CPU. They can exceed that budget only by
      `ACCUMULATED_CPU_BUDGET_S_MAX` plus the CPU time of one run.
    - Changes that cause no actions, such as attribute updates, never postpone a run.
    """

    def __init__(self, now_s: float, first_s: float = FIRST_SIMULATION_DELAY_S, period_s: float = DAY_S) -> None:
        self._period_s = period_s
        self.is_current = False
        """True if the cluster has not changed since the last simulation of failures started."""
        self._is_in_transition = False
        self._quiet_at_s = self._wanted_s = now_s + first_s
        self._budget_ready_s = now_s - ACCUMULATED_CPU_BUDGET_S_MAX / SIMULATION_CPU_FRACTION_MAX

    @property
    def next_run_at_s(self) -> float | None:
        return None if self._is_in_transition else max(self._wanted_s, self._quiet_at_s, self._budget_ready_s)

    def on_cluster_event(self, now_s: float, event: Json) -> bool:
        """Update when the next failure simulation is due, given a cluster event. Return True if the cluster is busy.

        api/api_protocol.py describes the events.
        """
        kind = event.get("kind")
        is_busy = kind in ("view", "action", "fencing") or (kind == "transition" and bool(event["actions"]))
        # A membership change ("view") also ends a running transition, because its coordinator (DC) may be gone.
        if kind in ("view", "transition"):
            self._is_in_transition = is_busy and event.get("state") == "running"
        if is_busy:
            self._quiet_at_s = max(self._quiet_at_s, now_s + JOB_DELAY_AFTER_CLUSTER_ACTIVITY_S)
        if is_busy or kind == "cib":
            self.on_cluster_changed(now_s)
        return is_busy

    def on_cluster_changed(self, now_s: float) -> None:
        if self.is_current:
            self.is_current, self._wanted_s = False, now_s + JOB_DELAY_AFTER_CLUSTER_ACTIVITY_S

    def on_job_started(self, now_s: float) -> None:
        self.is_current, self._wanted_s = True, now_s + self._period_s
        self._quiet_at_s = now_s  # A requested run also ends the delay after the manager's start.

    def on_job_ended(self, now_s: float, used_s: float) -> None:
        """Charge `used_s` seconds of CPU time to the background job's budget, which may delay the next run.

        The time counts even if the run produced no result.
        """
        self._budget_ready_s = (
            max(self._budget_ready_s, now_s - ACCUMULATED_CPU_BUDGET_S_MAX / SIMULATION_CPU_FRACTION_MAX)
            + used_s / SIMULATION_CPU_FRACTION_MAX
        )


class FailureSimulationJob:
    """Simulates in a child process what each possible failure would do to the cluster. Only one simulation runs at a time."""

    def __init__(
        self, command: Sequence[str], on_result: Callable[[FailureProofUpdated], None], on_report: Callable[[Report], None]
    ) -> None:
        """Set up the schedule of failure simulations. `command` reads the previous result on stdin and prints the new one."""
        self._job = BackgroundJob(command, self._on_process_exit, signal.SIGKILL)
        self._proved = on_result
        self._tell = on_report
        self._schedule = BackgroundJobSchedule(time.monotonic(), FIRST_SIMULATION_DELAY_S, DAY_S)
        self._proof: Json = {}
        self._alerted: list[list[str]] = []
        self._timer: asyncio.TimerHandle | None = None

    def on_step(self, effects: Iterable[NodeEffect]) -> None:
        """Use the cluster events among `effects` to decide when the next failure simulation is due.

        Cancel a running simulation if the cluster has become busy.
        """
        for effect in effects:
            if isinstance(effect, ReplyToClient) and effect.connection == RECORDER_API_CONNECTION_ID:
                if self._schedule.on_cluster_event(time.monotonic(), effect.message.get("event", {})):
                    self._job.cancel()
                self._start_simulation_when_due()

    def on_engine_report(self, report: Report) -> None:
        """Mark the last simulation of failures as outdated if the engine reports a change of the network or the configuration."""
        if report.code.startswith(NETWORK_REPORT_CODE_PREFIXES):
            self._schedule.on_cluster_changed(time.monotonic())
            self._start_simulation_when_due()

    def stop(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
        self._job.close()

    def _start_simulation_when_due(self) -> None:
        loop, due_s = asyncio.get_running_loop(), self._schedule.next_run_at_s
        if not self._proof:
            self._proof = {"text": VERDICT_PENDING_TEXT, "harms": [], "costs_ms": {}, "left_out": 0, "is_current": False}
            self._proof["at_s"] = int(time.time())
            loop.call_soon(self._proved, FailureProofUpdated(self._proof))
        elif self._proof["is_current"] and not self._schedule.is_current:
            self._proof = mark_prediction_if_outdated({**self._proof, "is_current": False})
            loop.call_soon(self._proved, FailureProofUpdated(self._proof))
        if due_s is not None and not self._job.is_running and (self._timer is None or due_s < self._timer.when()):
            if self._timer is not None:
                self._timer.cancel()
            self._timer = loop.call_at(due_s, self._start_failure_simulation)

    def _start_failure_simulation(self) -> None:
        self._timer = None
        now_s, due_s = time.monotonic(), self._schedule.next_run_at_s
        if due_s is None or now_s < due_s:  # The simulation was postponed after the timer was set.
            self._start_simulation_when_due()
            return
        self._schedule.on_job_started(now_s)
        self._job.start(msgspec.json.encode(self._proof))

    def _on_process_exit(self, result: JobResult) -> None:
        self._schedule.on_job_ended(time.monotonic(), result.used_s)
        if not result.is_cancelled:
            self._publish_result(result.line, result.exit_code)
        self._start_simulation_when_due()

    def _publish_result(self, line: bytes, exit_code: int) -> None:
        before = self._proof
        try:
            found = msgspec.json.decode(line, type=dict)
        except DECODE_ERRORS:
            why = line.decode(errors="replace")[-300:] or f"exit code {exit_code}"
            text = f"The next failure could not be rehearsed: {why}"
            found = {"harms": [], **before, "costs_ms": {}, "text": text, "has_failed": True}
        self._proof = {**found, "at_s": int(time.time()), "is_current": self._schedule.is_current}
        # Alert only if the findings differ from those of the last alert. If the cluster has changed during the simulation,
        # wait for the next result. A warning about a host cannot wait, because some clusters never stop changing.
        is_urgent = any(kind == "host" for kind, *_ in found["harms"])
        is_news = _findings_for_alerts(found) != self._alerted and (self._schedule.is_current or is_urgent)
        if is_news:
            self._alerted = _findings_for_alerts(found)
        if is_news or found.get("has_failed"):
            self._tell(notice("proof.verdict", found["text"] or "No service runs"))
        if is_news or self._schedule.is_current:
            self._proved(FailureProofUpdated(self._proof, is_news))
        if not self._schedule.is_current:
            self._proof = mark_prediction_if_outdated(self._proof)
            self._proved(FailureProofUpdated(self._proof))


def _findings_for_alerts(simulation_result: Json) -> list[list[str]]:
    """Return the problems that a failure simulation has found, in a form that can be compared with the previous run's.

    The list has the simulated failures that would cause harm, and the findings of the readiness tests. The alert agents are
    called when this list changes.
    """
    findings = [[each["code"], each["resource"], each["node"]] for each in simulation_result.get("findings", ())]
    return [harm[:3] for harm in simulation_result.get("harms", ())] + findings
