"""Check the calls that agents receive on live hosts, including details that only a real process can see.

The scenarios are a subset of those that tests/unit/controller/test_agent_calls.py runs in virtual time.
"""

from __future__ import annotations

import shutil

import pytest

from standfast.lab.lab_network import is_possible
from tests.agent_calls.comparison import differences
from tests.agent_calls.histories import HISTORIES, OPTION_HISTORIES
from tests.agent_calls.live_player import play

pytestmark = [
    pytest.mark.live,
    pytest.mark.thorough,
    pytest.mark.skipif(not is_possible(), reason="network namespaces need root"),
    pytest.mark.skipif(shutil.which("ocf-tester") is None, reason="no resource-agents"),
]

NAMES = (
    "a planned switchover",
    "the plan is void during promote",
    "a clone of a group",
    "a live migration",
    "a reloadable parameter changes",
    "a stop fails",
    "a disabled monitor",
    "unmanaged for a while",
    "a monitor fails, on-fail=standby",
    "two are promoted",
    "fewer clones",
    *(history.name for history in OPTION_HISTORIES),
)


@pytest.mark.timeout(600)
def test_agents_get_the_same_calls_as_under_pacemaker() -> None:
    chosen = [history for history in HISTORIES if history.name in NAMES]
    assert len(chosen) == len(NAMES)
    for history, calls in play("standfast", chosen, clusters=2):
        found = "\n".join(differences(history.name, calls))
        assert not found, found
