"""Run `crm drill` and `crm history replay` from the command line on live hosts."""

from __future__ import annotations

import json
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from standfast.lab.lab_network import is_possible
from tests.live.rigs.player import Player

pytestmark = [
    pytest.mark.live,
    pytest.mark.thorough,
    pytest.mark.skipif(not is_possible(), reason="network namespaces need root"),
]

SLOW = """crm configure primitive slow ocf:pacemaker:Dummy params op_sleep=1
crm -w configure group shop slow ha-vip"""
"""The address is down while this service stops and starts, which takes a second each."""
WEEKLY_S = 90.0


@pytest.fixture
def player(tmp_path: Path) -> Iterator[Player]:
    made = Player(tmp_path / "play")
    yield made
    made.end()


def typed(player: Player, host: str, line: str) -> Any:
    code, text = player.type("on", host, f"{line} -o json 2>/dev/null")
    return json.loads(text) if text else {"exit_code": code}


@pytest.mark.timed
def test_scheduled_failover_drill_runs_once_and_a_past_failover_can_be_replayed(player: Player) -> None:
    assert player.type("on", "1", f"set -e; {SLOW}")[0] == 0
    minute = time.localtime()
    assert player.type("on", "2", f'crm drill --at "{time.strftime("%a %H:%M", minute)}"')[0] == 0
    now = time.strftime("%Y-%m-%dT%H:%M:00%z", minute)
    assert player.type("on", "2", f"crm_attribute -n drill-next -v {now}")[0] == 0  # Run it now, not in a week.
    player.wait("the drill has ended", lambda: "result" in typed(player, "2", "crm drill --last"), WEEKLY_S)

    report = typed(player, "2", "crm drill --last")
    assert report["result"] == "passed", report
    there, back = report["moves"]
    assert (there["service"], there["from"], there["to"]) == ("shop", back["to"], back["from"])
    assert all(1000 <= move["probes"][0]["silent_ms"] <= move["took_ms"] for move in (there, back)), report
    assert player.type("on", "1", "crm history --since 10m")[1].count("everything is back where it was") == 1
    assert "cli-drill" not in player.type("on", "1", "cibadmin -Q -o constraints")[1]

    lost, other = there["from"], there["to"]
    player.type("cut", lost)
    player.wait("it has failed over", lambda: typed(player, other, "crm history failovers")[-1]["cause"] == "node-lost", WEEKLY_S)
    refused = typed(player, other, "crm -F drill")
    assert (refused["result"], f"node {lost} is offline" in refused["reason"]) == ("refused", True)
    replay = typed(player, other, "crm history replay 1 --with fencing=20s")
    was, fenced = ({each["service"]: each for each in play["services"]}["ha-vip"] for play in replay["plays"])
    assert was["after"] == fenced["after"] == [other]
    assert was["away_us"] < 20e6 < fenced["away_us"]
