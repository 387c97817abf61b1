"""The executor hands back a start that had to wait in its queue, and runs that start only if it is requested again."""

from __future__ import annotations

from standfast.base.operations import AgentExited, OperationRequest
from standfast.executor.agent_environment import Settings
from standfast.executor.executor import Executor
from tests.unit.executor.executor_lab import Lab, request, run_id, show


def test_start_that_had_to_wait_in_the_queue_runs_only_if_it_is_requested_again() -> None:
    lab = Lab()
    lab.executor = Executor(Settings("n1"), 1, returns_waited_starts=True)

    def said(event: AgentExited | OperationRequest) -> list[str]:
        return [text for effect in lab.step(event) if not (text := show(effect)).startswith(("timer", "="))]

    delayed = request("c", start_delay_ms=1_000)
    assert said(request("a")) == ["agent 1: Dummy start"]
    assert said(request("b")) == said(delayed) == said(request("d", "stop")) == []
    assert said(AgentExited(run_id(1), 0, b"", b"")) == ["agent 2: Dummy stop"]
    lab.now_ms = 2_000
    assert said(AgentExited(run_id(2), 0, b"", b"")) == ["waited: b_start_0 c_start_0"]
    assert said(request("c")) == ["agent 3: Dummy start"]
    assert said(AgentExited(run_id(3), 0, b"", b"")) == []
    assert said(request("b")) == ["agent 4: Dummy start"]
