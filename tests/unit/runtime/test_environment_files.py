"""Tests that variables in /etc/default and /etc/sysconfig are parsed as systemd parses them, and passed on to agents."""

from __future__ import annotations

import os
import subprocess
from pathlib import Path

import pytest

from standfast.agents.user_commands import shell_call
from standfast.base.report import Report
from standfast.base.secret_values import PRIVATE_NAMES_VARIABLE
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
    passed = dict(variables_for_agents(environment, files, ()))
    assert passed.pop(PRIVATE_NAMES_VARIABLE) == "https_proxy LIBVIRT_DEFAULT_URI"
    assert passed == {"https_proxy": "http://by-hand", "LIBVIRT_DEFAULT_URI": "qemu:///x"}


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


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root")
def test_script_with_a_user_inherits_only_the_variables_that_every_user_may_read(tmp_path: Path) -> None:
    public, private = tmp_path / "corosync", tmp_path / "pacemaker"
    public.write_text("https_proxy=http://proxy\nAWS_PROFILE=public\n")
    private.write_text("AWS_SECRET_ACCESS_KEY=hidden\nAWS_PROFILE=hidden\n")
    public.chmod(0o644)
    private.chmod(0o640)
    files = (str(public), str(private))
    inherited = {"PATH": "/usr/bin:/bin", **dict(variables_for_agents({}, read_environment_files(files), files))}

    def environment_of(user: str) -> str:
        call = shell_call("env", user)
        return subprocess.run(
            call.argv, env=inherited | dict(call.environment), capture_output=True, text=True, check=True
        ).stdout

    assert "AWS_SECRET_ACCESS_KEY=hidden" in environment_of("")
    assert "https_proxy=http://proxy" in environment_of("nobody")
    assert "hidden" not in environment_of("nobody")


def test_agents_do_not_inherit_the_socket_on_which_systemd_is_notified() -> None:
    assert "NOTIFY_SOCKET" not in dict(variables_for_agents({"NOTIFY_SOCKET": "/run/systemd/notify"}, {}, ()))
