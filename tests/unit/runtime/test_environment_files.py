"""Tests that variables in /etc/default and /etc/sysconfig are parsed as systemd parses them, and passed on to agents."""

from __future__ import annotations

from pathlib import Path

from standfast.base.report import Report
from standfast.runtime.local_host import (
    add_missing_environment_variables,
    has_node_started_marker,
    read_environment_files,
    remove_node_started_marker,
    standby_value_at_start,
    variables_for_agents,
)


def test_environment_files_accept_the_quotes_comments_and_exports_of_systemd_and_shells(tmp_path: Path) -> None:
    first, second = tmp_path / "corosync", tmp_path / "pacemaker"
    first.write_text("# OPTIONS=x\nhttp_proxy=http://old:1\n")
    second.write_text(
        'http_proxy="http://proxy.example:3128"\nexport no_proxy=localhost,172.16.0.0/24\n'
        "; PCMK_a=1\nnot an assignment\nPCMK_node_start_state=standby\nWORDS=two words\n"
        "QUOTED='a b' # why\nBAD=\"open\nLONG=one\\\ntwo\n"
    )
    assert read_environment_files((str(first), str(tmp_path / "missing"), str(second))) == {
        "http_proxy": "http://proxy.example:3128",
        "no_proxy": "localhost,172.16.0.0/24",
        "PCMK_node_start_state": "standby",
        "WORDS": "two words",
        "QUOTED": "a b",
        "BAD": '"open',
        "LONG": "onetwo",
    }


def test_agents_inherit_proxy_variables_but_not_reserved_ones() -> None:
    files = {"https_proxy": "http://a", "PATH": "/tmp", "PCMK_logfile": "/x", "HA_debug": "1", "LIBVIRT_DEFAULT_URI": "qemu:///x"}
    environment = {"https_proxy": "http://by-hand"}
    add_missing_environment_variables(environment, files)
    assert dict(variables_for_agents(environment, files)) == {"https_proxy": "http://by-hand", "LIBVIRT_DEFAULT_URI": "qemu:///x"}


def test_pcmk_node_start_state_applies_when_the_node_starts_but_not_after_a_manager_crash(tmp_path: Path) -> None:
    told: list[Report] = []
    wanted = {"PCMK_node_start_state": "standby"}
    assert not has_node_started_marker(tmp_path)
    assert standby_value_at_start(tmp_path, wanted, told.append) == "on"
    assert has_node_started_marker(tmp_path)
    assert standby_value_at_start(tmp_path, wanted, told.append) == ""  # a crashed manager is started again
    remove_node_started_marker(tmp_path)
    assert standby_value_at_start(tmp_path, {"PCMK_node_start_state": "online"}, told.append) == "off"
    remove_node_started_marker(tmp_path)
    assert not told
    assert standby_value_at_start(tmp_path, {"PCMK_node_start_state": "stand-by"}, told.append) == ""
    assert [report.code for report in told] == ["manager.start-state"]
