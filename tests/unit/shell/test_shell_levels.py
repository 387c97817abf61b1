"""Tests of the shell's levels, abbreviations, help, completion, options and prompt, and of the `crm` process as a whole."""

from __future__ import annotations

import json
import os
import re
import resource
import subprocess
import sys
from pathlib import Path

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from standfast.base.report import Refused, Report, error
from standfast.crm_language import move_constraints
from standfast.host import installed_agents
from standfast.shell import agent_lookup
from standfast.shell.completion import Completer
from standfast.shell.crm_command import main, parse_global_options
from standfast.shell.shell_output import Output, coloured_configuration, coloured_status
from standfast.shell.shell_session import LEVELS
from tests.unit.shell.shell_rig import SESSION, FakeManager, Shell, serve


def test_cd_and_up_navigate_between_levels() -> None:
    shell = Shell()
    assert shell.type("resource", "cd ../node", "cd", "configure", "ra", "up", "back")[0]
    assert shell.session.current_level.name == ""
    assert shell.type("cd /configure")[0]
    assert shell.type("cd /node", "cd configure")[0]
    assert shell.session.prompt.endswith("configure# ")
    assert shell.session.prompt.endswith(")configure# ")
    assert not shell.type("cd /status")[0]
    assert shell.type("quit")[0]
    assert shell.session.has_ended


def test_abbreviated_commands_are_accepted_with_a_notice() -> None:
    shell = Shell()
    assert shell.run("resource", "stat")[2] == 'INFO: "stat" is accepted as "status"\n'
    assert shell.run("op", "show", "all")[2] == 'INFO: "op" is accepted as "options"\n'
    assert shell.run("res", "status")[2] == 'INFO: "res" is accepted as "resource"\n'
    assert shell.run("rsc", "status")[2] == 'INFO: "rsc" is accepted as "resource"\n'
    assert 'INFO: "primitiv" is accepted as "primitive"' in shell.run("configure", "primitiv", "x", "Dummy")[2]
    assert shell.manager.find("resources/primitive[@id='x']") is not None
    good, _, err = shell.run("configure", "r")
    assert not good
    assert "it is ambiguous" in err


@pytest.mark.parametrize("word", ["--help", "-h", "help", "?"])
@pytest.mark.parametrize("level", ["resource", "configure", "history"])
def test_help_for_a_crm_level_prints_the_page_of_that_level(level: str, word: str) -> None:
    good, out, err = Shell().run(level, word)
    assert (good, err) == (True, "")
    assert out.startswith(f"Level {level}\n")


@pytest.mark.parametrize(
    ("words", "sentence"),
    [
        (("nosuch",), "ERROR: nosuch: No such command (help lists the commands)"),
        (("statsu",), "ERROR: statsu: No such command (did you mean status?)"),
        (("resource", "nosuch"), "ERROR: resource.nosuch: No such command"),
        (
            ("configure", "delet", "x"),
            "ERROR: configure.delet: No such command: commands that stop or remove something must be typed in full",
        ),
        (("status", "nosuch"), "ERROR: status: unknown word 'nosuch'"),
        (("corosync", "status", "nosuch"), "usage: status [ring|quorum|qdevice|qnetd|cpg]"),
        (("wait", "long"), "is not a number of seconds"),
    ],
)
def test_unknown_command_fails_with_a_helpful_error(words: tuple[str, ...], sentence: str) -> None:
    good, out, err = Shell().run(*words)
    assert not good
    assert out == ""
    assert sentence in err


def test_every_command_of_every_level_has_help() -> None:
    shell = Shell()
    for name in LEVELS:
        level = shell.session.level(name)
        for entry in level.table.values():
            words = ("help", *name.split(), entry.name)
            good, out, _ = shell.run(*words)
            assert good, words
            assert entry.summary in out or entry.level
    assert "Levels:" in shell.run("help")[1]
    assert "configure" in shell.run("ls")[1]
    assert "also:  migrate" in shell.run("resource", "help", "move")[1]


def test_completion_offers_commands_resources_and_options() -> None:
    shell = Shell()
    shell.file(SESSION, "configure")
    complete = Completer(shell.session).complete
    assert complete("res") == ["resource"]
    assert "move" in complete("resource ")
    assert complete("resource move ") == ["ha-vip"]
    assert complete("resource move ha-vip ") == ["test-node-1", "test-node-2"]
    assert complete("resource maintenance ha-vip o") == ["off", "on"]
    assert complete("configure show ha") == ["ha-vip"]
    assert complete("configure prim") == ["primitive"]
    assert "IPaddr2" in complete("configure primitive x IPadd")
    assert complete("configure primitive x IPaddr2 pa") == ["params"]
    assert "cidr_netmask=" in complete("configure primitive x IPaddr2 params ip=1 cidr")
    assert complete("configure primitive x IPaddr2 op ") == ["demote", "monitor", "notify", "promote", "start", "stop"]
    assert complete("status by") == ["bynode"]
    assert complete("nosuch ") == []
    assert "totem.token" in complete("corosync get totem.tok")
    assert complete("corosync status q") == ["qdevice", "qnetd", "quorum"]
    assert complete("options set check-mode ") == ["relaxed", "strict"]
    assert complete("options set core.ch") == ["core.check_frequency", "core.check_mode"]
    assert complete("options set core.check_mode ") == ["relaxed", "strict"]
    assert complete("cib use l") == ["live"]
    assert complete("cluster init --int") == ["--interface", "--interval"]
    assert complete("cluster stop -") == ["--all"]
    about = Completer(shell.session).describe_option
    assert about("configure primitive x IPaddr2 params ip=").startswith("ip* (string): ")
    assert about("configure primitive x IPaddr2 op monitor timeout=").startswith("timeout")
    assert about("configure property no-quorum-policy=").startswith("no-quorum-policy [stop]")
    assert about("configure primitive x IPaddr2 params ") == ""
    assert complete("ra list st") == ["stonith"]
    shell.manager.refusals["cib.query"] = Refused(*_down())
    assert Completer(shell.session).complete("resource move ") == []


def _down() -> tuple[Report, ...]:
    return (error("client.not-running", "down"),)


@settings(deadline=None, suppress_health_check=[HealthCheck.function_scoped_fixture])
@given(st.text(alphabet="abcdefgmnoprstuv \t\"'\\=:/-", max_size=40))
def test_random_input_never_crashes_the_prompt_or_completion(text: str) -> None:
    """Random input may produce an error message, but never a traceback."""
    shell = Shell()
    Completer(shell.session).complete(text)
    shell.type(text)


def test_global_options_are_parsed_and_invalid_ones_refused() -> None:
    assert parse_global_options(["-Dplain", "-f-", "-H", "live", "-X", "profile", "node"]) == (
        {"display": "plain", "file": "-", "history": "live", "profile": "profile"},
        ["node"],
    )
    given_, words = parse_global_options(["-F", "-w", "-o", "json", "-D", "plain", "-dR", "--file=x", "resource", "-w"])
    assert given_ == {
        "force": "yes",
        "wait": "yes",
        "output": "json",
        "display": "plain",
        "debug": "yes",
        "regression": "yes",
        "file": "x",
    }
    assert words == ["resource", "-w"]
    for bad in (["-x"], ["-f"], ["-o", "yaml"], ["-D", "pink"], ["-c"], ["--forc"], ["-H", "/tmp/report"]):
        with pytest.raises(Refused):
            parse_global_options(bad)


@pytest.mark.parametrize(
    ("line", "words"),
    [
        ("crm corosync st", ["status"]),
        ("/usr/sbin/crm corosync status qd", ["qdevice"]),
        ("crm -F corosync status qd", ["qdevice"]),
        ("crm configure primitive a ocf:pacemaker:Stat", ["Stateful"]),
        ("crm nosuch ", []),
    ],
)
def test_compgen_option_prints_completions_for_bash(
    line: str, words: list[str], capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(agent_lookup, "list_agents", lambda _standard, provider="": ["Stateful"] if provider else [])
    monkeypatch.setattr(installed_agents, "providers", lambda: ("pacemaker",))
    assert main(["--compgen", str(len(line)), f"{line} what follows the cursor"]) == 0
    assert capsys.readouterr().out.splitlines() == words


def test_crm_prints_help_and_version_and_rejects_unknown_options(capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["--help"]) == 0
    assert capsys.readouterr().out.startswith("usage: crm")
    assert main(["--version"]) == 0
    assert capsys.readouterr().out.startswith("crm 4.4.1 (standfast ")
    assert main(["--nosuch"]) == 64
    assert "unknown option --nosuch" in capsys.readouterr().err


def test_output_is_coloured_only_on_a_terminal_unless_forced() -> None:
    import io

    class Terminal(io.StringIO):
        def isatty(self) -> bool:
            return True

    for environment, display, expected in (({}, "", True), ({"NO_COLOR": "1"}, "", False), ({}, "plain", False)):
        output = Output(io.StringIO(), Terminal(), is_interactive=False, environment=environment, display=display)
        assert output.has_colour is expected
    assert not Output(io.StringIO(), io.StringIO(), is_interactive=False, environment={}).has_colour
    assert Output(io.StringIO(), io.StringIO(), is_interactive=False, environment={}, display="color-always").has_colour


def test_colouring_leaves_the_text_itself_unchanged() -> None:
    text = "primitive vip IPaddr2 \\\n\tparams ip=192.0.2.1 \\\n\top monitor interval=10s\nproperty o: \\\n\ta=b"
    for coloured in (coloured_configuration(text), coloured_status("  * Online: [ a ]\n  * OFFLINE: [ b ]")):
        assert "\x1b[3" in coloured
        assert re.sub(r"\x1b\[\d+m", "", coloured) in (text, "  * Online: [ a ]\n  * OFFLINE: [ b ]")


def test_yes_no_prompt_returns_no_after_invalid_answers_or_end_of_input() -> None:
    answers = iter(["perhaps"] * 9)
    assert not Output(is_interactive=True, read=lambda _: next(answers)).ask("Really")

    def closed(_: str) -> str:
        raise EOFError

    assert not Output(is_interactive=True, read=closed).ask("Really")


@pytest.mark.parametrize(
    ("text", "end"),
    [
        ("PT5M", "2026-11-18 11:11:40Z"),
        ("P1M", "2026-12-18 11:06:40Z"),
        ("P1Y2M3W4DT5H6M7S", "2028-02-12 16:12:47Z"),
        ("2030-01-01", "2030-01-01 00:00:00Z"),
        ("2030-01-01T12:00:00+02:00", "2030-01-01 10:00:00Z"),
    ],
)
def test_valid_move_lifetime_resolves_to_its_end_date(text: str, end: str) -> None:
    assert move_constraints.is_lifetime(text)
    assert move_constraints.end_of_lifetime(text, 1_795_000_000, may_be_date=True) == end


@pytest.mark.parametrize("text", ["P", "PT", "5M", "P5", "", "P99999999Y", "2030-13-01"])
def test_invalid_move_lifetime_is_rejected(text: str) -> None:
    if move_constraints.is_lifetime(text):
        with pytest.raises(Refused):
            move_constraints.end_of_lifetime(text, 1_795_000_000, may_be_date=True)


def test_status_starts_with_a_summary_line_only_on_a_terminal(monkeypatch: pytest.MonkeyPatch) -> None:
    shell = Shell()
    shell.file(SESSION, "configure")
    shell.session.has_ended = False
    piped = shell.run("status")[1]
    assert piped.startswith("Status of pacemakerd")
    monkeypatch.setattr(shell.out, "isatty", lambda: True)
    assert shell.run("status")[1] == f"All services are running\n\n{piped}"
    assert shell.run("status", "simple")[1].startswith("CLUSTER OK")
    shell.run("resource", "stop", "ha-vip")
    assert shell.run("status")[1].startswith("ha-vip is stopped by an administrator\n")
    shell.run("resource", "start", "ha-vip")
    for node in ("test-node-1", "test-node-2"):
        shell.run("node", "standby", node)
    assert shell.run("status")[1].splitlines()[0].endswith("ha-vip is not running (for details: crm doctor)")


def test_status_accepts_each_view_and_output_format() -> None:
    shell = Shell()
    shell.file(SESSION, "configure")
    shell.session.has_ended = False
    assert json.loads(shell.run("status", "-o", "json")[1])["dc"] == "test-node-1"
    assert shell.run("status", "simple")[1] == "CLUSTER OK: 2 nodes online, 1 resource instance configured\n"
    assert shell.run("status", "xml")[1].startswith('<crm_mon version="2.1.5">'), "as crmsh has it: scripts look below /crm_mon"
    assert shell.run("status", "-rfA")[1] == shell.run("status", "-r", "-f", "-A")[1]
    assert "Node test-node-1: online:" in shell.run("status", "full")[1]
    assert "Status of pacemakerd" not in shell.run("status", "noheaders")[1]
    for word in ("bynode", "inactive", "ops", "failcounts", "full", "-r", "-n", "brief", "detail", "tickets"):
        good, out, err = shell.run("status", word)
        assert good, err
        assert "test-node-1" in out


@pytest.mark.slow
def test_status_watch_redraws_after_relevant_events() -> None:
    shell = Shell()
    good, out, _ = shell.run("status", "--watch")
    assert good
    assert out.count("Node List:") == 3, "at first, and after two of the events"


def test_ra_commands_work_without_a_running_cluster() -> None:
    shell = Shell()
    shell.manager.refusals["cib.query"] = Refused(*_down())
    assert "ocf / " in shell.run("ra", "classes")[1]
    assert shell.run("ra", "list", "ocf")[0]
    assert not shell.run("ra", "list", "nosuch")[0]
    assert not shell.run("ra", "info", "nosuch-agent")[0]
    assert [r["verb"] for r in shell.manager.requests] == []


# ---- the program over a socket -------------------------------------------------------------------------------------------


def crm(run_dir: Path, *words: str, stdin: str | None = None) -> subprocess.CompletedProcess[str]:
    environment = {**os.environ, "STANDFAST_RUN_DIR": str(run_dir), "HOME": str(run_dir), "NO_COLOR": "1"}
    return subprocess.run(
        [sys.executable, "-m", "standfast.shell.main", *words],
        input=stdin,
        stdin=subprocess.DEVNULL if stdin is None else None,
        capture_output=True,
        text=True,
        env=environment,
        check=False,
        timeout=60,
    )


@pytest.mark.slow
def test_crm_process_configures_and_queries_a_manager_over_its_socket(tmp_path: Path) -> None:
    manager = FakeManager()
    with serve(manager, tmp_path):
        done = crm(tmp_path, "configure", stdin=SESSION)
        assert (done.returncode, done.stdout, done.stderr) == (0, "", "")
        done = crm(tmp_path, "status")
        assert "  * ha-vip\t(ocf:heartbeat:IPaddr2):\t Started test-node-1\n" in done.stdout
        done = crm(tmp_path, "-w", "resource", "migrate", "ha-vip", "test-node-2")
        assert done.returncode == 0
        assert "INFO: ha-vip is running on test-node-2" in done.stderr
        done = crm(tmp_path, "configure", stdin="primitive x Dummy op monitor interval=10s\nprimitive y\n")
        assert done.returncode == 1
        assert done.stderr == "ERROR: stdin:2:12: primitive: an agent ([CLASS:[PROVIDER:]]TYPE) expected\n"
        assert manager.find("resources/primitive[@id='x']") is not None, "the rest is committed"
        script = tmp_path / "s.crm"
        script.write_text("resource\nstop ha-vip\nend\nnode show\n")
        done = crm(tmp_path, "-f", str(script))
        assert done.returncode == 0
        assert "test-node-1(2886729738): member" in done.stdout
        done = crm(tmp_path, "configure", "load", "update", "-", stdin="primitive z IPaddr2 params ip=172.16.0.101\n")
        assert done.returncode == 0
        assert manager.find("resources/primitive[@id='z']") is not None
        assert crm(tmp_path, "nosuch").returncode == 1
        assert crm(tmp_path, "-f", "/nosuch").returncode == 1


@pytest.mark.slow
def test_crm_process_exits_with_102_if_the_cluster_is_not_running(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("STANDFAST_STATE_DIR", str(tmp_path))
    asked = "status", "configure show", "resource stop x", "node standby", "history", "history failovers"
    for words in map(str.split, asked):
        done = crm(tmp_path, *words)
        assert done.returncode == 102, words
        assert done.stdout == ""
        assert done.stderr.count("\n") == 1
        assert "the cluster is not running on this node" in done.stderr
    assert crm(tmp_path, "ra", "classes").returncode == 0
    assert crm(tmp_path, "help").returncode == 0


@pytest.mark.slow
def test_status_suggests_cluster_init_only_if_corosync_conf_is_missing(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    conf = tmp_path / "corosync.conf"
    monkeypatch.setenv("STANDFAST_CONFIG", str(conf))
    assert "crm cluster init" in crm(tmp_path, "status").stderr
    conf.touch()
    told = crm(tmp_path, "status").stderr
    assert "crm cluster init" not in told
    assert "systemctl start standfast" in told


@pytest.mark.slow
def test_crm_status_imports_no_heavy_modules(tmp_path: Path) -> None:
    """Imports dominate the run time of `crm status`, so it must not load modules that only other commands need."""
    with serve(FakeManager(), tmp_path):
        crm(tmp_path, "status")
        before = resource.getrusage(resource.RUSAGE_CHILDREN)
        crm(tmp_path, "status")
        after = resource.getrusage(resource.RUSAGE_CHILDREN)
    assert after.ru_utime - before.ru_utime < 1.0, "100 ms are usual; a busy machine takes its time, but not of the processor"
    needed = ("shell.status_command", "shell.levels.root", "shell.crm_command")
    needed += ("diagnosis.cluster_summary", "diagnosis.findings.checks", "compat.corosync_text")
    code = f"import {', '.join(f'standfast.{name}' for name in needed)}, sys; print(*sys.modules)"
    loaded = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True).stdout.split()
    for heavy in ("lxml", "prompt_toolkit", "rich", "asyncio", "msgspec", "subprocess", "argparse", "standfast.crm_language"):
        assert heavy not in loaded


def test_interactive_prompt_handles_tab_continuation_ctrl_c_and_history(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Send real keystrokes (Tab, a continuation line, Ctrl-C and an answer), then check the history file."""
    from prompt_toolkit.application import create_app_session
    from prompt_toolkit.input import create_pipe_input
    from prompt_toolkit.output import DummyOutput

    from standfast.shell.prompt import run_interactive_prompt

    monkeypatch.setenv("XDG_DATA_HOME", str(tmp_path))
    shell = Shell(answers=("y",))
    keys = "conf\t\rprim\tx Dummy \\\r meta target-role=Stopped\rgarbage\x03up\rresource\rsta\tx\rstatus\r\x04"
    with create_pipe_input() as pipe, create_app_session(input=pipe, output=DummyOutput()):
        pipe.send_text(keys)
        assert run_interactive_prompt(shell.session) == 0
    assert shell.manager.find("resources/primitive[@id='x']/meta_attributes") is not None
    assert shell.questions == ["There are changes pending. Do you want to commit them (y/n)? "]
    assert "x\t(ocf:heartbeat:Dummy)" in shell.out.getvalue()
    history = tmp_path / "standfast" / "crm_history"
    assert history.stat().st_mode & 0o777 == 0o600
    assert "resource" in history.read_text()
