"""What doctor makes of the reports of a built-in database's servers."""

from __future__ import annotations

import pytest

from standfast.base.database_reports import ServerReport, State, Trouble
from standfast.base.exit_reasons import NEEDS_COPY_REASON
from standfast.diagnosis.findings.database_servers import needs_new_copy, reason_of_unusable_replica, troubled_servers


@pytest.mark.parametrize(
    ("report", "cause", "is_hopeless"),
    [
        (ServerReport(State.DIVERGED), "has another history", True),
        (ServerReport(State.STOPPED, detail=f"{NEEDS_COPY_REASON}: Access denied"), "has no copy", True),
        (ServerReport(State.REWINDING), "is being rewound", False),
        (ServerReport(State.IN_SYNC, lag_s=20), "at least 20 s behind", False),
    ],
)
def test_replica_that_cannot_take_over_gets_its_own_cause(report: ServerReport, cause: str, *, is_hopeless: bool) -> None:
    assert cause in reason_of_unusable_replica("db", ["n2"], {"n1": ServerReport(State.ALONE), "n2": report})[0]
    assert needs_new_copy(report) is is_hopeless


def test_trouble_is_an_outage_only_on_the_primary() -> None:
    reports = {
        "n1": ServerReport(State.DROPPING, are_writes_waiting=True),
        "n2": ServerReport(State.IN_SYNC, trouble=Trouble.DISK),
    }
    found = [(each.code, each.is_outage) for each in troubled_servers("db", "db-clone", reports)]
    assert found == [("database.writes-wait", True), ("database.disk", False)]
