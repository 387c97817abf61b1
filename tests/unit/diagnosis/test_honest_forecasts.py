"""`crm what-if` and the plan of a change promise nothing that the cluster knows to be false."""

from __future__ import annotations

import pytest

from standfast.diagnosis.explain.explain_resource import SchedulerInput
from standfast.diagnosis.explain.what_if import simulate_configuration_change, simulate_node_event
from standfast.diagnosis.known_obstacles import forecast_with_known_obstacles
from standfast.diagnosis.readiness_report import Problem
from tests.sim.readiness_rig import UNFENCED, cluster, with_reports

pytestmark = pytest.mark.slow
WEB = UNFENCED + "primitive web ocf:heartbeat:Dummy\n"


def what_if(question: SchedulerInput, node: str, event: str, keeps_quorum: bool | None = None) -> str:
    supposed = simulate_node_event(question, node, event, keeps_quorum=keeps_quorum)
    return "\n".join(forecast_with_known_obstacles(question, supposed).lines())


@pytest.mark.parametrize("event", ["down", "leaves"])
def test_services_leave_a_remote_node_that_is_lost(event: str) -> None:
    remote = "primitive far ocf:pacemaker:remote op monitor interval=30s\nlocation there web 100: far\n"
    said = what_if(cluster(WEB + remote), "far", event)
    assert "web moves from far to " in said
    assert "quorum" not in said


def test_pair_whose_survivor_lacks_the_votes_is_not_promised_a_takeover() -> None:
    question = cluster(WEB + "location home web 100: alpha\n")
    assert "web moves from alpha to beta" in what_if(question, "alpha", "down", keeps_quorum=True)
    assert "web stops on alpha and stays down" in what_if(question, "alpha", "down", keeps_quorum=False)


def test_move_to_a_node_that_has_failed_its_readiness_test_is_not_promised() -> None:
    missing = {"problems": (Problem("readiness.agent", "its agent is missing on beta", "install it"),)}
    question = with_reports(cluster(WEB + "location home web 100: alpha\n"), beta={"web": missing})
    assert "But web would not work on beta: its agent is missing on beta." in what_if(question, "alpha", "standby")


@pytest.mark.parametrize(("rule", "depends"), [("-inf: alive eq 0", True), ("100: alive eq 1", False)])
def test_plan_says_that_a_start_depends_on_a_check_that_has_never_run(rule: str, depends: bool) -> None:
    check = f"primitive alive ocf:standfast:check params check=true\nclone all alive\nlocation healthy web rule {rule}\n"
    question = cluster(UNFENCED)
    change = simulate_configuration_change(question, cluster(WEB + check).root.find("configuration"), "")
    said = "\n".join(forecast_with_known_obstacles(question, change).lines())
    assert ("a host can run web only while its checks pass. Not run yet: alive." in said) is depends
