"""Tests for exit codes and their descriptions, which are taken from the output of crm_mon 2.1.5."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from standfast.base.agent_output import output_in_reason
from standfast.base.exit_codes import OP_STATUS_DESCRIPTIONS
from standfast.base.operations import AgentClass, AgentExited, NoExitCodeReason, OpStatus, Rc
from standfast.executor import agent_timeouts, exit_status, lrm_rsc_op
from standfast.executor.agent_metadata import EXIT_REASON_CHARS_MAX
from standfast.executor.exit_status import Outcome


@pytest.mark.parametrize(
    ("rc", "words"),
    [
        (0, "ok"),
        (1, "error"),
        (2, "invalid parameter"),
        (3, "unimplemented feature"),
        (4, "insufficient privileges"),
        (5, "not installed"),
        (6, "not configured"),
        (7, "not running"),
        (8, "promoted"),
        (9, "promoted (failed)"),
        (77, "unknown"),
        (190, "OCF_DEGRADED"),
        (191, "promoted (degraded)"),
    ],
)
def test_exit_code_description_matches_crm_mon(rc: int, words: str) -> None:
    assert exit_status.describe_exit_code(rc) == words


@pytest.mark.parametrize(
    ("status", "words"),
    [
        (OpStatus.CANCELLED, "Cancelled"),
        (OpStatus.TIMEOUT, "Timed Out"),
        (OpStatus.NOT_SUPPORTED, "NOT SUPPORTED"),
        (OpStatus.ERROR, "Error"),
        (OpStatus.NOT_INSTALLED, "Not installed"),
    ],
)
def test_operation_status_description_matches_crm_mon(status: OpStatus, words: str) -> None:
    assert OP_STATUS_DESCRIPTIONS[status] == words


def test_every_exit_code_and_status_has_a_description() -> None:
    assert all(exit_status.describe_exit_code(rc) != "unknown" for rc in Rc)
    assert all(status in OP_STATUS_DESCRIPTIONS for status in OpStatus)


@pytest.mark.parametrize(
    ("status", "rc", "expected", "failed"),
    [
        (OpStatus.DONE, 0, 0, False),
        (OpStatus.DONE, 7, 7, False),  # a probe finds the resource stopped, as expected
        (OpStatus.DONE, 0, 7, True),  # a probe finds the resource running unexpectedly
        (OpStatus.DONE, 7, 0, True),
        (OpStatus.TIMEOUT, 0, 0, True),
        (OpStatus.ERROR, 0, 0, True),
        (OpStatus.NOT_INSTALLED, 5, 0, True),
        (OpStatus.CANCELLED, 0, 7, False),
        (OpStatus.PENDING, 193, 0, False),
    ],
)
def test_operation_failure_is_decided_by_status_and_expected_exit_code(
    status: OpStatus, rc: int, expected: int, failed: bool
) -> None:
    assert lrm_rsc_op.is_failure(status, rc, expected) is failed


def test_only_ok_promoted_and_degraded_exit_codes_mean_running() -> None:
    assert [rc for rc in range(256) if exit_status.is_running_exit_code(rc)] == [0, 8, 190, 191]


@pytest.mark.parametrize(
    ("action", "table"),
    [
        ("status", {0: 0, 1: 7, 2: 7, 3: 7, 4: 1, 5: 1, 150: 5, 151: 4, 255: 1}),
        ("start", {0: 0, 1: 1, 5: 5, 6: 6, 7: 7, 8: 1, 150: 1}),
    ],
)
def test_init_script_exit_codes_are_mapped_to_ocf_codes(action: str, table: dict[int, int]) -> None:
    assert {rc: exit_status.lsb_to_ocf_exit_code(action, rc) for rc in table} == table


def exited(
    rc: int | None, stderr: bytes = b"", failure: str = "", fault: NoExitCodeReason = NoExitCodeReason.NONE
) -> AgentExited:
    return AgentExited(1, rc, b"", stderr, failure, fault)


@pytest.mark.parametrize(
    ("standard", "ended", "outcome"),
    [
        (AgentClass.OCF, exited(0), Outcome(OpStatus.DONE, 0)),
        (AgentClass.OCF, exited(5, b"x\nocf-exit-reason:no tool\n"), Outcome(OpStatus.DONE, 5, "no tool")),
        (AgentClass.LSB, exited(3, b"ocf-exit-reason:no\n"), Outcome(OpStatus.DONE, 7)),
        (
            AgentClass.OCF,
            exited(1, b"x\numount: target is busy\n"),
            Outcome(OpStatus.DONE, 1, "the agent's output: x | umount: target is busy"),
        ),
        (
            AgentClass.LSB,
            exited(4, b"umount: target is busy\n"),
            Outcome(OpStatus.DONE, 1, "the agent's output: umount: target is busy"),
        ),
        (AgentClass.OCF, exited(7, b"no pid file\n"), Outcome(OpStatus.DONE, 7)),
        (AgentClass.SYSTEMD, exited(7, failure="failed"), Outcome(OpStatus.DONE, 7, "failed")),
        (AgentClass.OCF, exited(-9), Outcome(OpStatus.ERROR, 1, "Resource agent interrupted by Killed signal")),
        (AgentClass.OCF, exited(-200), Outcome(OpStatus.ERROR, 1, "Resource agent interrupted by Unknown signal 200 signal")),
        (
            AgentClass.OCF,
            exited(None, failure="gone", fault=NoExitCodeReason.MISSING),
            Outcome(OpStatus.NOT_INSTALLED, 5, "gone", was_launched=False),
        ),
        (
            AgentClass.OCF,
            exited(None, failure="no", fault=NoExitCodeReason.DENIED),
            Outcome(OpStatus.ERROR, 4, "no", was_launched=False),
        ),
        (AgentClass.SYSTEMD, exited(None, failure="t", fault=NoExitCodeReason.TIMED_OUT), Outcome(OpStatus.TIMEOUT, 1, "t")),
        (AgentClass.SYSTEMD, exited(None, failure="u", fault=NoExitCodeReason.UNSUPPORTED), Outcome(OpStatus.ERROR, 3, "u")),
        (AgentClass.OCF, exited(None, failure="o", fault=NoExitCodeReason.OTHER), Outcome(OpStatus.ERROR, 1, "o")),
    ],
)
def test_agent_exit_status_is_interpreted_according_to_the_agent_class(
    standard: AgentClass, ended: AgentExited, outcome: Outcome
) -> None:
    assert exit_status.outcome_of_exit(standard, "monitor", ended) == outcome


@pytest.mark.parametrize(
    ("stderr", "reason"),
    [
        (b"", ""),
        (b"ocf-exit-reason:\n", ""),
        (b"ocf-exit-reason:a\nnoise\nocf-exit-reason:b\nnoise", "b"),
        (b"ocf-exit-reason:no end of line", "no end of line"),
        (b"ERROR: ocf-exit-reason:in the middle\n", "in the middle"),
        (b"ocf-exit-reason:bad \xff\xfe bytes\n", "bad \ufffd\ufffd bytes"),
        (b"ocf-exit-reason:\x1b[31mred\x07\n", "\\x1b[31mred\\x07"),
        ("ocf-exit-reason:café \u202e\n".encode(), "café \\u202e"),
        (b"ocf-exit-reason:tab\there\r\n", "tab here"),
    ],
)
def test_exit_reason_is_extracted_from_agent_stderr(stderr: bytes, reason: str) -> None:
    assert exit_status.exit_reason(stderr) == reason


def test_long_exit_reason_is_truncated_with_an_ellipsis() -> None:
    reason = exit_status.exit_reason(b"ocf-exit-reason:" + b"x" * 5_000)
    assert len(reason) == EXIT_REASON_CHARS_MAX
    assert reason.endswith("…")


@given(st.binary(max_size=3_000))
def test_exit_reason_from_arbitrary_bytes_is_one_printable_line_of_limited_length(noise: bytes) -> None:
    reason = exit_status.exit_reason(b"ocf-exit-reason:" + noise)
    assert len(reason) <= EXIT_REASON_CHARS_MAX
    assert reason.isprintable()


@pytest.mark.parametrize(
    ("ms", "words"), [(250, "250ms"), (1_000, "1s"), (1_500, "1.5s"), (20_000, "20s"), (90_000, "1m30s"), (3_600_000, "1h")]
)
def test_interval_is_formatted_like_pacemaker_does(ms: int, words: str) -> None:
    assert agent_timeouts.format_interval(ms) == words


def test_long_output_of_an_agent_keeps_its_first_and_last_lines_within_the_limit() -> None:
    printed = "\n".join(f"line {number} \x1b" + "x" * 90 for number in range(50)).encode()
    reason = exit_status.outcome_of_exit(AgentClass.OCF, "start", exited(1, printed)).reason
    assert len(reason) <= 1024
    assert reason.isprintable()
    starts = [line[:7].strip() for line in output_in_reason(reason)]
    assert starts == ["line 0", "line 1", "line 2", "line 3", "[...]", "line 46", "line 47", "line 48", "line 49"]


@pytest.mark.parametrize("place", [0, 20, 49])
def test_error_line_of_a_long_output_is_kept_whole_wherever_it_stands(place: int) -> None:
    lines = [f"INFO step {number} " + "x" * 140 for number in range(50)]
    lines[place] = "FATAL " + "y" * 200 + ": No space left on device"
    reason = exit_status.outcome_of_exit(AgentClass.OCF, "start", exited(1, "\n".join(lines).encode())).reason
    assert len(reason) <= 1024
    assert set(output_in_reason(reason)) - set(lines) == {"[...]"}
    assert lines[place] in output_in_reason(reason)
