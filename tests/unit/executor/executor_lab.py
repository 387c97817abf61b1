"""Runs text scripts against the executor. Lines with `>` are inputs, and the lines below them are the expected effects."""

from __future__ import annotations

import shlex

from standfast.base.effects import SetTimer, TimerFired
from standfast.base.exit_codes import OP_STATUS_DESCRIPTIONS
from standfast.base.operations import (
    Agent,
    AgentClass,
    AgentExited,
    CancelNativeOperation,
    KillAgent,
    NativeOperationDone,
    NativeResourceStateChanged,
    NoExitCodeReason,
    OperationRequest,
    OpStatus,
    RunAgent,
    RunId,
    RunNativeOperation,
    RunOwner,
)
from standfast.executor.agent_environment import Settings
from standfast.executor.executor import Executor
from standfast.executor.executor_effects import (
    CancelRecurring,
    DelayedStartsDropped,
    ExecutorEffect,
    ExecutorInput,
    InheritedOperation,
    Result,
    RunSystemdJob,
    WatchInheritedProcess,
)
from standfast.executor.exit_status import describe_exit_code

DUMMY = Agent(AgentClass.OCF, "heartbeat", "Dummy")
WALL_S = 1_700_000_000


def run_id(number: int) -> RunId:
    return RunId(RunOwner.EXECUTOR, number)


def request(
    resource: str = "d",
    action: str = "start",
    interval_ms: int = 0,
    timeout_ms: int = 20_000,
    start_delay_ms: int = 0,
    native: bool = False,
    agent: Agent = DUMMY,
    key: str = "1:2:0:uuid",
) -> OperationRequest:
    """Return a request, with defaults for every field that the test does not set."""
    return OperationRequest(resource, agent, action, interval_ms, timeout_ms, (), (), key, start_delay_ms, native=native)


class Lab:
    """An executor with a simulated clock. The executor's `check` runs after every step."""

    def __init__(self, parallel_max: int = 4) -> None:
        self.executor = Executor(Settings("n1"), parallel_max)
        self.now_ms = 0

    def step(self, event: ExecutorInput, at_ms: int | None = None) -> tuple[ExecutorEffect, ...]:
        self.now_ms = self.now_ms if at_ms is None else at_ms
        effects = self.executor.step(self.now_ms * 1000, WALL_S + self.now_ms // 1000, event)
        self.executor.check()
        return effects

    def talk(self, script: str) -> str:
        """Run the lines that begin with `>`, and return each line followed by its effects.

        The result should equal the script.
        """
        written = []
        for line in script.strip().splitlines():
            text = line.strip()
            if text.startswith(">"):
                words = shlex.split(text[1:])
                written.append(text)
                written += [shown for e in self.step(_event(words[1:]), int(words[0])) if (shown := show(e))]
        return "\n".join(written)


def trimmed(script: str) -> str:
    return "\n".join(line.strip() for line in script.strip().splitlines())


def explain(status: OpStatus, rc: int) -> str:
    return describe_exit_code(rc) if status is OpStatus.DONE else OP_STATUS_DESCRIPTIONS[status]


def show(effect: ExecutorEffect) -> str:
    match effect:
        case RunAgent(run, argv):
            return f"agent {run.number}: {' '.join(argv).removeprefix('/usr/lib/ocf/resource.d/heartbeat/')}"
        case RunSystemdJob(run, unit, verb):
            return f"unit {run.number}: {verb} {unit}"
        case RunNativeOperation(run, asked):
            return f"native {run}: {asked.key}"
        case KillAgent(run, force):
            return f"{'kill' if force else 'term'} {run.number}"
        case CancelNativeOperation(run):
            return f"forget {run}"
        case WatchInheritedProcess(run, pid):
            return f"watch {run.number} pid {pid}"
        case Result() as result:
            reason = f" ({result.reason})" if result.reason else ""
            timing = f" {result.exec_ms}+{result.queue_ms}ms" if result.exec_ms or result.queue_ms else ""
            return f"= {result.request.key}: {explain(result.status, result.rc)}{reason} call {result.call_id}{timing}"
        case SetTimer(at_us):
            return f"timer {at_us // 1000}"
        case DelayedStartsDropped(requests):
            return f"waited: {' '.join(each.key for each in requests)}"
        case _:
            return f"! {effect.report.code}"


def _event(words: list[str]) -> ExecutorInput:
    verb, *rest = words
    options = dict(word.split("=", 1) for word in rest if "=" in word)
    plain = [word for word in rest if "=" not in word]
    if verb == "perform":
        action, _, interval = plain[1].partition("/")
        agent = DUMMY
        if "agent" in options:
            standard, kind = options["agent"].split(":")
            agent = Agent(AgentClass(standard), "", kind)
        return request(
            plain[0],
            action,
            int(interval or 0),
            int(options.get("timeout", 20_000)),
            int(options.get("delay", 0)),
            native="native" in plain,
            agent=agent,
        )
    if verb == "cancel":
        action, _, interval = plain[1].partition("/")
        return CancelRecurring(plain[0], action, int(interval), "9:9:0:cancel")
    if verb == "left":
        return InheritedOperation(plain[0], int(options["pid"]), int(options["until"]) * 1000)
    if verb == "exited":
        stderr = f"ocf-exit-reason:{options['reason']}\n" if "reason" in options else ""
        return AgentExited(run_id(int(plain[0])), int(options["rc"]), b"", stderr.encode())
    if verb == "broken":
        return AgentExited(run_id(int(plain[0])), None, b"", b"", options["text"], NoExitCodeReason(options["fault"]))
    if verb == "answered":
        return NativeOperationDone(int(plain[0]), int(options["rc"]), options.get("reason", ""))
    if verb == "changed":
        return NativeResourceStateChanged(plain[0], int(options["rc"]), options.get("reason", ""))
    assert verb == "timer", verb
    return TimerFired()
