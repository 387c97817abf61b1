"""Tests of `crm_resource --restart` against a fake manager that executes its transitions on `wait`."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import pytest
from lxml import etree

from standfast.cib.cib_document import Cib
from standfast.scheduler.plan import schedule
from standfast.scheduler.simulate import simulate_graph_execution
from standfast.tools.pacemaker.crm_resource import main

if TYPE_CHECKING:
    from tests.unit.tools.conftest import CibManager

NOW_S = 1_787_479_200


def test_crm_resource_restart_stops_and_starts_the_resource(cluster: CibManager, capsys: pytest.CaptureFixture[str]) -> None:
    stopped: list[bool] = []

    def settle(_: Any) -> dict[str, Any]:
        root = simulate_graph_execution(cluster.cib.root, schedule(cluster.cib.root, NOW_S).graph, NOW_S).cib
        cluster.cib = Cib.parse(etree.tostring(root), "test")
        stopped.append("target-role" in etree.tostring(root, encoding="unicode"))
        return {"stable": True}

    cluster.answers["wait"] = settle
    assert main(["--restart", "-r", "vip", "-T", "5s"]) == 0, capsys.readouterr().err
    assert capsys.readouterr().out == "Stopped:\n * vip\nAll of them are running again.\n"
    assert stopped == [True, False]


def test_crm_resource_restart_exits_with_124_if_the_resource_does_not_stop(
    cluster: CibManager, capsys: pytest.CaptureFixture[str]
) -> None:
    cluster.reply("wait", stable=True)
    assert main(["--restart", "-r", "vip", "-T", "5s"]) == 124
    assert "Could not complete shutdown of vip: active on node1" in capsys.readouterr().err
