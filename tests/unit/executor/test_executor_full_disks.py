"""A disk that refuses writes: one that is full stays where it is, one that is broken does not."""

from __future__ import annotations

from dataclasses import replace

import pytest

from standfast.base.operations import Agent, AgentClass, OpStatus, Request
from standfast.executor import exit_status, lrm_rsc_op
from standfast.executor.agent_environment import Process, Settings, invocation
from standfast.executor.executor_effects import Result
from standfast.executor.exit_status import Outcome

MONITOR = Request(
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
def test_a_disk_without_room_is_no_failure(stderr: bytes, rc: int) -> None:
    outcome = exit_status.judged(MONITOR, FAILED, stderr)
    assert outcome.rc == rc
    assert ("/srv/data is full" in outcome.reason) == (rc == 190)


def test_of_any_other_operation_no_room_is_a_failure() -> None:
    stderr = SAID % b"No space left on device"
    others = (
        replace(MONITOR, action="start", interval_ms=0),
        replace(MONITOR, parameters=(("OCF_CHECK_LEVEL", "10"),)),
        replace(MONITOR, agent=Agent(AgentClass.OCF, "heartbeat", "pgsql")),
    )
    assert [exit_status.judged(other, FAILED, stderr) for other in others] == [FAILED] * 3
    late = Outcome(OpStatus.TIMEOUT, 1, "Resource agent did not complete within 40s")
    assert exit_status.judged(MONITOR, late, stderr) == late


def test_the_agent_says_why_it_could_not_write() -> None:
    made = invocation(MONITOR, Settings("n1"))
    assert isinstance(made, Process)
    assert dict(made.environment)["HA_DEBUGLOG"] == "/dev/stderr"


def test_the_next_monitor_that_finds_room_replaces_the_record() -> None:
    full = Result(MONITOR, 4, OpStatus.DONE, 190, "/srv/data is full", 1, 1, 0, 0)
    for result in (full, replace(full, rc=0, reason="")):
        (entry,) = lrm_rsc_op.entries(result, "n1")
        assert (entry.id, entry.get("exit-reason")) == ("data_monitor_20000", result.reason)
