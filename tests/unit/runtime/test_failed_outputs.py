"""The manager keeps the output of failed operations, within limits and without secrets."""

from __future__ import annotations

import signal

from standfast.base.operations import AgentExited, RunAgent
from standfast.controller.exchange.resource_log import OUTPUT_CHARS_PER_OPERATION_MAX
from standfast.runtime.manager.failed_outputs import FailedOutputs, read_outputs


def kept_after(*runs: tuple[str, int, bytes]) -> dict[str, tuple[str, ...]]:
    outputs = FailedOutputs()
    for number, (action, rc, printed) in enumerate(runs):
        outputs.on_run(0, RunAgent(number, ("/agent", action), (), resource="db:0"))
        outputs.on_exit(1, AgentExited(number, rc, b"", printed))
    return {each.operation: each.lines for each in read_outputs(outputs.last_failures({"db"}), ["hush-hush"])}


def test_output_of_an_agent_that_was_ended_at_its_timeout_outlasts_the_recovery() -> None:
    runs = ("start", -signal.SIGTERM, b"waiting for the lock\n"), ("stop", 0, b"stopped"), ("monitor", 7, b"no pid file")
    assert kept_after(*runs) == {"start": ("waiting for the lock",)}


def test_output_of_a_monitor_that_finds_a_started_resource_dead_is_kept() -> None:
    assert kept_after(("start", 0, b""), ("monitor", 7, b"no pid file")) == {"monitor": ("no pid file",)}


def test_long_output_keeps_its_end_within_the_limit_and_without_secrets() -> None:
    lines = kept_after(("start", 1, b"logging in with hush-hush\n" * 5000 + b"the end"))["start"]
    assert OUTPUT_CHARS_PER_OPERATION_MAX / 2 < sum(map(len, lines)) <= OUTPUT_CHARS_PER_OPERATION_MAX
    assert lines[-1] == "the end"
    assert "hush" not in "".join(lines)
