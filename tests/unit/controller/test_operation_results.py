"""Tests of how inconclusive operation results, such as unanswered probes, are reported."""

from __future__ import annotations

import pytest
from lxml import etree

from standfast.base.ids import NodeId
from standfast.base.operations import OpStatus, Rc
from standfast.controller.node.node_commands import cancel_unanswered_probe_if_runs_elsewhere
from standfast.executor.executor_effects import Result
from tests.unit.executor.executor_lab import request

HERE = NodeId(2)
STARTED = ("start", 0, "0")
RAN = (STARTED, ("monitor", 10_000, "0"))
STOPPED = (*RAN, ("stop", 0, "0"))
FOUND_NOTHING = (("monitor", 0, "7"),)


def cib(history: tuple[tuple[str, int, str], ...], node: str = "1", crmd: str = "online") -> etree._Element:
    """Return a CIB in which the resource `d` has the given operation history on one node."""
    entries = "".join(
        f'<lrm_rsc_op id="{n}" operation="{task}" interval="{interval_ms}" call-id="{n}" rc-code="{rc}" op-status="0"/>'
        for n, (task, interval_ms, rc) in enumerate(history, 1)
    )
    resources = f'<lrm id="{node}"><lrm_resources><lrm_resource id="d">{entries}</lrm_resource></lrm_resources></lrm>'
    return etree.fromstring(f'<cib><status><node_state id="{node}" crmd="{crmd}">{resources}</node_state></status></cib>')


def result(
    status: OpStatus = OpStatus.TIMEOUT, rc: int = Rc.UNKNOWN_ERROR, action: str = "monitor", interval_ms: int = 0
) -> Result:
    return Result(request("d", action, interval_ms, key="1:2:7:uuid"), 1, status, rc, "", 0, 0, 0, 0)


@pytest.mark.parametrize("history", [(STARTED,), RAN, (("monitor", 0, "0"),)])
def test_unanswered_probe_counts_as_cancelled_if_the_resource_runs_elsewhere(history: tuple[tuple[str, int, str], ...]) -> None:
    assert cancel_unanswered_probe_if_runs_elsewhere(cib(history), HERE, result()).status is OpStatus.CANCELLED


@pytest.mark.parametrize("root", [cib(STOPPED), cib(FOUND_NOTHING), cib(()), cib(RAN, node="2"), cib(RAN, crmd="offline")])
def test_unanswered_probe_stays_a_failure_if_the_resource_runs_nowhere_else(root: etree._Element) -> None:
    assert cancel_unanswered_probe_if_runs_elsewhere(root, HERE, result()) == result()


@pytest.mark.parametrize(
    "answered",
    [
        result(OpStatus.DONE, Rc.NOT_RUNNING),
        result(OpStatus.DONE, Rc.UNKNOWN_ERROR),
        result(interval_ms=10_000),
        result(action="stop"),
    ],
)
def test_conclusive_operation_results_are_reported_unchanged(answered: Result) -> None:
    assert cancel_unanswered_probe_if_runs_elsewhere(cib(RAN), HERE, answered) == answered
