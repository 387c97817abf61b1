"""Tests `standfast rehearse`, which simulates the user's configuration under every single and double fault."""

from __future__ import annotations

import json
import os
from pathlib import Path
from typing import Any

import pytest

from standfast.lab.engine_clusters import COROSYNC_CONF, CRM, NAMES
from standfast.tools.standfast import main

NODES = "node 2886729748: test-node-2\nnode 2886729738: test-node-1\n"
"""The node ids derive from the addresses, as `crm configure show` prints them if corosync.conf has no ids or names."""

SHOP_CONF = """\
totem {
  version: 2
  cluster_name: shop
}
nodelist {
  node {
    name: alpha
    nodeid: 11
    ring0_addr: 10.0.0.1
    ring1_addr: 10.9.0.1
  }
  node {
    name: beta
    nodeid: 12
    ring0_addr: 10.0.0.2
    ring1_addr: 10.9.0.2
  }
  node {
    name: gamma
    nodeid: 13
    ring0_addr: 10.0.0.3
    ring1_addr: 10.9.0.3
  }
}
quorum {
  provider: corosync_votequorum
}
"""

SHOP_CRM = """\
primitive shop-ip IPaddr2 params ip=10.0.0.100 cidr_netmask=24 nic=bond0 op monitor interval=10s
primitive shop ocf:heartbeat:Dummy op monitor interval=5s
primitive cache ocf:heartbeat:Dummy op monitor interval=10s
primitive db ocf:pacemaker:Stateful op monitor interval=9s role=Promoted op monitor interval=10s role=Unpromoted
primitive mail systemd:postfix op monitor interval=10s
group web shop-ip shop
clone caches cache
clone dbs db meta promotable=true
property stonith-enabled=false
rsc_defaults resource-stickiness=100
"""


@pytest.fixture
def files(tmp_path: Path) -> list[str]:
    """Write the configuration files of the two-node demo cluster, and return their paths."""
    (tmp_path / "corosync.conf").write_text(COROSYNC_CONF)
    (tmp_path / "ha-vip.crm").write_text(CRM)
    return [str(tmp_path / "corosync.conf"), str(tmp_path / "ha-vip.crm")]


@pytest.fixture
def shop(tmp_path: Path) -> list[str]:
    """Write the files of a cluster with three nodes, two links, a group, a clone, a promotable clone and a systemd unit."""
    (tmp_path / "corosync.conf").write_text(SHOP_CONF)
    (tmp_path / "shop.crm").write_text(SHOP_CRM)
    return [str(tmp_path / "corosync.conf"), str(tmp_path / "shop.crm")]


def found(capsys: pytest.CaptureFixture[str], *words: str) -> dict[str, Any]:
    assert main(["rehearse", "-o", "json", *words]) == 0
    report: dict[str, Any] = json.loads(capsys.readouterr().out)
    report["fates"] = {(each["fault"], fate["service"]): fate for each in report["single"] for fate in each["services"]}
    return report


@pytest.mark.thorough
def test_rehearsal_of_two_nodes_reports_the_outcome_of_every_single_fault(
    files: list[str], capsys: pytest.CaptureFixture[str]
) -> None:
    report = found(capsys, "--names", ",".join(NAMES), "--doubles", "none", *files)
    fates = report["fates"]
    assert report["before"][0]["after"] == ["test-node-1"]
    for fault in ("power", "isolate", "freeze"):
        fate = fates[f"{fault}:test-node-1", "ha-vip"]
        assert fate["after"] == ["test-node-2"]
        assert 100_000 < fate["away_us"] < 1_000_000
        assert not fate["twice"]  # A frozen or isolated holder loses the address when its lease expires.
    assert fates["standby:test-node-1", "ha-vip"]["away_us"] < 100_000
    assert ("power:test-node-2", "ha-vip") not in fates  # Losing the standby has no effect.
    assert fates["switch:0", "ha-vip"]["away_us"] is None
    assert fates["switch:0", "ha-vip"]["is_back"]
    assert "no client reaches it" in fates["switch:0", "ha-vip"]["why"]


@pytest.mark.slow
def test_rehearsal_with_a_quorum_device_shows_a_failover_without_split_brain(
    files: list[str], capsys: pytest.CaptureFixture[str]
) -> None:
    device = "  provider: corosync_votequorum\n  device {\n    model: net\n    net {\n      host: 172.16.0.150\n    }\n  }\n"
    Path(files[0]).write_text(COROSYNC_CONF.replace("  provider: corosync_votequorum\n", device))
    Path(files[1]).write_text(CRM.replace("no-quorum-policy=ignore", "no-quorum-policy=stop"))
    words = ("--names", ",".join(NAMES), "--doubles", "none", "--faults", "power,pair,device", *files)
    fates = found(capsys, *words)["fates"]
    taken = fates["power:test-node-1", "ha-vip"]
    assert taken["after"] == ["test-node-2"]
    assert 1_700_000 < taken["away_us"] < 2_500_000
    assert not taken["twice"]
    assert len(fates) == 1, "who holds the address keeps it when the nodes are parted, and nobody notices that the server is away"


@pytest.mark.slow
def test_early_takeover_setting_shortens_the_outage_of_a_pair_by_the_time_of_the_probes(
    files: list[str], capsys: pytest.CaptureFixture[str]
) -> None:
    words = ("--names", ",".join(NAMES), "--doubles", "none", "--faults", "power", *files)
    default_us = found(capsys, *words)["fates"]["power:test-node-1", "ha-vip"]["away_us"]
    Path(files[0]).write_text(COROSYNC_CONF + "standfast {\n  early_takeover: yes\n}\n")

    early_us = found(capsys, *words)["fates"]["power:test-node-1", "ha-vip"]["away_us"]

    assert early_us <= default_us - 80_000


@pytest.mark.slow
def test_rehearsal_takes_node_names_from_the_cib_if_corosync_conf_has_none(
    files: list[str], capsys: pytest.CaptureFixture[str]
) -> None:
    Path(files[1]).write_text(NODES + CRM)
    report = found(capsys, "--doubles", "none", "--faults", "leave", *files)
    assert report["nodes"] == list(NAMES)
    assert not any("does not name" in note for note in report["notes"])


@pytest.mark.slow
def test_rehearsal_reports_how_many_double_faults_were_skipped(files: list[str], capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["rehearse", "--names", ",".join(NAMES), "--faults", "power,isolate,monitor", "--doubles", "3", *files]) == 0
    out = capsys.readouterr().out
    assert "3 played of" in out
    assert "left out (--within, --doubles)" in out
    assert "no node is left, so ha-vip is not running." in out


@pytest.mark.thorough
def test_rehearsal_of_three_nodes_covers_groups_clones_and_systemd_units(
    shop: list[str], capsys: pytest.CaptureFixture[str], tmp_path: Path
) -> None:
    picture = tmp_path / "shop.html"
    report = found(capsys, "--doubles", "none", "--faults", "power,kill,stop", "--picture", str(picture), *shop)
    fates, before = report["fates"], {fate["service"]: fate for fate in report["before"]}
    assert before["db"]["promoted"] == ["alpha"]
    assert len(before["cache"]["after"]) == 3
    home = before["shop"]["after"][0]
    assert before["shop-ip"]["after"] == [home]
    moved = fates[f"power:{home}", "shop"]
    assert moved["after"] == fates[f"power:{home}", "shop-ip"]["after"] != [home]
    assert fates["power:alpha", "db"]["promoted"] != ["alpha"]
    assert fates["power:alpha", "db"]["away_us"] > 1_000_000  # This includes the assumed run time of the agent.
    killed = fates[f"kill:{home}", "shop"]
    assert killed["doubled_us"] is None  # Without fencing, a killed manager's services keep running.
    assert home in killed["twice"]
    assert fates["stop:shop", "shop"]["is_blocked"]
    assert picture.read_text().startswith("<!doctype html>")
    assert "shop-ip" in picture.read_text()


@pytest.mark.thorough
def test_rehearsal_gives_the_same_report_for_the_same_input_files(files: list[str], capsys: pytest.CaptureFixture[str]) -> None:
    words = ["rehearse", "-o", "json", "--names", ",".join(NAMES), "--faults", "power,switch", "--doubles", "2", *files]
    main(words)
    first = capsys.readouterr().out
    main(words)
    assert capsys.readouterr().out == first


@pytest.mark.parametrize(
    ("words", "code", "said"),
    [
        ([], 64, "two files are needed"),
        (["--doubles", "many"], 64, "--doubles 'many' is not 0"),
        (["--faults", "power,flood"], 64, "there is no kind of fault 'flood'"),
        (["--names", "one"], 1, "1 different names for 2 nodes"),
    ],
)
def test_rehearse_rejects_invalid_arguments_with_a_message(
    words: list[str], code: int, said: str, files: list[str], capsys: pytest.CaptureFixture[str]
) -> None:
    assert main(["rehearse", *words, *(files if words else files[:1])]) == code
    assert said in capsys.readouterr().err


@pytest.mark.parametrize("text", [b"\xff\xfe", b"<cib", b"<html/>", b"primitive", b"", b"<cib><configuration/></cib>"])
def test_rehearse_rejects_a_file_that_is_not_a_cib(text: bytes, files: list[str], capsys: pytest.CaptureFixture[str]) -> None:
    Path(files[1]).write_bytes(text)
    assert main(["rehearse", *files]) != 0
    assert "standfast rehearse: " in capsys.readouterr().err


@pytest.mark.thorough
def test_rehearsal_of_a_pair_prints_the_recorded_report(files: list[str], capsys: pytest.CaptureFixture[str]) -> None:
    """SIM_ACCEPT=1 rewrites the record."""
    record = Path(__file__).with_name("rehearsal_report.txt")
    Path(files[1]).write_text(NODES + CRM)
    assert main(["rehearse", "--faults", "power,isolate", "--doubles", "1", *files]) == 0
    played = capsys.readouterr().out.rstrip() + "\n"
    if os.environ.get("SIM_ACCEPT") == "1":
        record.write_text(played)
    assert played == record.read_text()


@pytest.mark.slow
def test_rehearsal_warns_of_a_two_node_fence_race_unless_a_fencing_delay_is_set(
    files: list[str], capsys: pytest.CaptureFixture[str], tmp_path: Path
) -> None:
    shots = "primitive shot stonith:fence_x params pcmk_host_check=none{}\nproperty stonith-enabled=true\n"
    provider = "provider: corosync_votequorum"
    assert provider in COROSYNC_CONF
    (tmp_path / "corosync.conf").write_text(COROSYNC_CONF.replace(provider, f"{provider}\n  two_node: 1"))
    for wait, is_told in (("", True), (" pcmk_delay_max=5s", False)):
        (tmp_path / "ha-vip.crm").write_text(CRM + shots.format(wait))
        notes = found(capsys, "--doubles=none", "--faults=leave", *files)["notes"]
        assert any("each may fence the other" in note for note in notes) == is_told, notes
