"""Tests that a Filesystem resource on a full disk is degraded, while one on a broken disk fails."""

from __future__ import annotations

from dataclasses import replace

import pytest

from standfast.base.operations import Agent, AgentClass, OperationRequest, OpStatus
from standfast.executor import exit_status, lrm_rsc_op
from standfast.executor.agent_environment import ProcessInvocation, Settings, build_agent_invocation
from standfast.executor.executor_effects import Result
from standfast.executor.exit_status import Outcome

MONITOR = OperationRequest(
    "data",
    Agent(AgentClass.OCF, "heartbeat", "Filesystem"),
    "monitor",
    20_000,
    40_000,
    (("OCF_CHECK_LEVEL", "20"), ("directory", "/srv/data")),
    (),
    "7:1:0:uuid",
)
FAILED = Outcome(OpStatus.DONE, 1, "Failed to write status file /srv/data/.Filesystem_status/data_n1")
SAID = (
    b"ocf-exit-reason:Failed to write\n2026/12/22_21:00:00 ERROR: dd said: dd: error writing '/srv/data/x': %s\n0+1 records in\n"
)


@pytest.mark.parametrize(
    ("stderr", "rc"),
    [
        (SAID % b"No space left on device", 190),
        (b"mkdir: cannot create directory '/srv/data/.Filesystem_status': No space left on device\n", 190),
        (SAID % b"Disk quota exceeded", 190),
        (SAID % b"Input/output error", 1),
        (SAID % b"Read-only file system", 1),
        (b"", 1),
    ],
)
def test_filesystem_monitor_on_a_full_disk_is_degraded_instead_of_failed(stderr: bytes, rc: int) -> None:
    outcome = exit_status.degrade_if_disk_is_full(MONITOR, FAILED, stderr)
    assert outcome.rc == rc
    assert ("/srv/data is full" in outcome.reason) == (rc == 190)


def test_full_disk_is_tolerated_only_in_a_filesystem_write_monitor() -> None:
    stderr = SAID % b"No space left on device"
    others = (
        replace(MONITOR, action="start", interval_ms=0),
        replace(MONITOR, parameters=(("OCF_CHECK_LEVEL", "10"),)),
        replace(MONITOR, agent=Agent(AgentClass.OCF, "heartbeat", "pgsql")),
    )
    assert [exit_status.degrade_if_disk_is_full(other, FAILED, stderr) for other in others] == [FAILED] * 3
    late = Outcome(OpStatus.TIMEOUT, 1, "Resource agent did not complete within 40s")
    assert exit_status.degrade_if_disk_is_full(MONITOR, late, stderr) == late


def test_filesystem_write_monitor_sends_its_debug_log_to_stderr() -> None:
    made = build_agent_invocation(MONITOR, Settings("n1"))
    assert isinstance(made, ProcessInvocation)
    assert dict(made.environment)["HA_DEBUGLOG"] == "/dev/stderr"


def test_successful_monitor_overwrites_the_disk_full_result_in_the_operation_history() -> None:
    full = Result(MONITOR, 4, OpStatus.DONE, 190, "/srv/data is full", 1, 1, 0, 0)
    for result in (full, replace(full, rc=0, reason="")):
        (entry,) = lrm_rsc_op.history_entries_for_result(result, "n1")
        assert (entry.id, entry.get("exit-reason")) == ("data_monitor_20000", result.reason)
