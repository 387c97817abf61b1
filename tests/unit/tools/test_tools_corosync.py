"""Tests of the corosync-* tools, with a fake engine and with no engine running."""

from __future__ import annotations

import json
import os
import stat
from pathlib import Path
from typing import Any

import pytest

from standfast.cli.option_parser import option, parse_options
from standfast.host import host_interfaces
from standfast.tools import config_check, standfast
from standfast.tools.corosync import (
    corosync,
    corosync_blackbox,
    corosync_cfgtool,
    corosync_cmapctl,
    corosync_cpgtool,
    corosync_keygen,
    corosync_quorumtool,
)
from tests.unit.tools.engine_status_sample import STATUS


def test_cfgtool_quorumtool_and_cmapctl_print_the_engines_status(engine: Any, capsys: pytest.CaptureFixture[str]) -> None:
    engine.reply("engine.status", status=STATUS)
    assert corosync_cfgtool.main(["-s"]) == 0
    assert "\t\tnodeid:          2:\tconnected\n" in capsys.readouterr().out
    assert corosync_quorumtool.main([]) == 0
    assert "Flags:            2Node Quorate WaitForAll \n" in capsys.readouterr().out
    assert corosync_cmapctl.main(["runtime.members"]) == 0
    assert "runtime.members.2.status (str) = joined\n" in capsys.readouterr().out


def test_cfgtool_says_why_a_reload_has_left_something_out(engine: Any, capsys: pytest.CaptureFixture[str]) -> None:
    engine.reply("engine.reload", reports=[{"what": "not applied yet", "why": "n3 is running", "remedy": "stop it"}])
    assert corosync_cfgtool.main(["-R"]) == 0
    assert capsys.readouterr().err == "corosync.conf: not applied yet: n3 is running (stop it)\n"


def test_corosync_command_prints_its_version_and_validates_a_configuration_file(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    assert corosync.main(["-v"]) == 0
    assert capsys.readouterr().out.startswith("Corosync Cluster Engine, version '3.1.7'\n")
    conf = tmp_path / "corosync.conf"
    conf.write_text("totem {\n  version: 2\n}\nnodelist {\n  node {\n    ring0_addr: 10.0.0.1\n    nodeid: 1\n  }\n}\n")
    assert corosync.main(["-t", "-c", str(conf)]) == 0
    conf.write_text("totem {\n")
    assert corosync.main(["-t", "-c", str(conf)]) == 78
    capsys.readouterr()
    assert corosync.main([]) == 64, "it starts nothing in the background"
    assert "systemctl start standfast-engine" in capsys.readouterr().err


def test_corosync_foreground_option_executes_the_standfast_engine(monkeypatch: pytest.MonkeyPatch) -> None:
    def record(_program: str, words: list[str]) -> None:
        raise SystemExit([os.path.basename(words[1]), *words[2:]])

    monkeypatch.setattr(os, "execv", record)
    with pytest.raises(SystemExit) as replaced:
        corosync.main(["-f", "-c", "other.conf"])
    assert replaced.value.code == ["standfast", "engine", "--supervised", "--config", "other.conf"]


def test_cpgtool_lists_the_online_managers_as_one_group(engine: Any, manager: Any, capsys: pytest.CaptureFixture[str]) -> None:
    engine.reply("engine.status", status=STATUS)
    releases = [{"node": "n1", "id": "1", "release": "0.2.0"}, {"node": "n2", "id": "2", "release": "0.2.0"}]
    manager.reply("releases", level=1, nodes=[*releases, {"node": "n3", "id": "3", "release": ""}])
    assert corosync_cpgtool.main(["-d", ","]) == 0
    assert capsys.readouterr().out == f"GRP_NAME,PID,NODEID\nstandfast,{os.getpid()},1\nstandfast,0,2\n"
    assert corosync_cpgtool.main([]) == 0
    assert "\t\t         0\t         2 (10.0.0.2)\n" in capsys.readouterr().out
    engine.reply("engine.status", status={**STATUS, "client_attached": False})
    assert corosync_cpgtool.main(["-n"]) == 0
    assert capsys.readouterr().out == ""


def test_corosync_blackbox_prints_the_engines_counters_and_log(
    engine: Any, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    engine.reply("engine.status", status=STATUS)
    monkeypatch.setattr(corosync_blackbox, "read_cluster_log", lambda *_: "Dec 21 10:00:00 engine: a view of 2\n")
    assert corosync_blackbox.main([]) == 0
    said = capsys.readouterr().out
    assert "stats.views (u64) = 2\n" in said
    assert said.endswith("engine: a view of 2\n")
    monkeypatch.setattr("standfast.client.daemon_connection.RUN_DIR", "/nowhere")
    assert corosync_blackbox.main([]) == 1
    assert capsys.readouterr().out == "Dec 21 10:00:00 engine: a view of 2\n"


def test_quorumtool_exits_with_2_without_quorum(engine: Any) -> None:
    engine.reply("engine.status", status={**STATUS, "quorum": {**STATUS["quorum"], "quorate": False}})
    assert corosync_quorumtool.main(["-s"]) == 2
    assert corosync_quorumtool.main(["-l"]) == 0


@pytest.mark.parametrize(
    ("tool", "words", "asked"),
    [
        (corosync_quorumtool, ["-e", "3"], {"adjust": "expected_votes", "node": 1, "value": 3}),
        (corosync_quorumtool, ["-v0", "-n", "2"], {"adjust": "votes", "node": 2, "value": 0}),
        (corosync_quorumtool, ["-W"], {"adjust": "cancel_wait_for_all", "node": 1, "value": 0}),
        (corosync_cfgtool, ["-k", "2"], {"adjust": "kill", "node": 2, "value": 0}),
        (corosync_cfgtool, ["-H"], {"adjust": "leave", "node": 0, "value": 0}),
        (
            corosync_cmapctl,
            ["-s", "quorum.cancel_wait_for_all", "u8", "1"],
            {"adjust": "cancel_wait_for_all", "node": 0, "value": 1},
        ),
    ],
)
def test_corosync_tool_commands_are_sent_to_the_engine(engine: Any, tool: Any, words: list[str], asked: dict[str, Any]) -> None:
    engine.reply("engine.status", status=STATUS)
    engine.reply("engine.adjust")
    assert tool.main(words) == 0
    assert engine.asked[-1] == {"verb": "engine.adjust", **asked}


def test_cfgtool_reloads_the_configuration_and_reopens_logs(engine: Any, capsys: pytest.CaptureFixture[str]) -> None:
    engine.reply("engine.reload", reports=[{"what": "totem.tokn: unknown key", "where": "corosync.conf:3:1"}])
    engine.reply("engine.reopen_logs")
    assert corosync_cfgtool.main(["-R"]) == 0
    assert capsys.readouterr() == ("Reloading corosync.conf...\nDone\n", "corosync.conf:3:1: totem.tokn: unknown key\n")
    assert corosync_cfgtool.main(["-L"]) == 0


def test_cmapctl_reads_single_keys(engine: Any, capsys: pytest.CaptureFixture[str]) -> None:
    engine.reply("engine.status", status=STATUS)
    assert corosync_cmapctl.main(["-g", "totem.transport"]) == 0
    assert corosync_cmapctl.main(["-qg", "totem.transport"]) == 0
    assert capsys.readouterr().out == "totem.transport (str) = knet\nknet\n"
    assert corosync_cmapctl.main(["-g", "no.such"]) == 1
    assert capsys.readouterr().err == "Can't get key no.such. Error CS_ERR_NOT_EXIST\n"
    assert corosync_cmapctl.main(["no.such"]) == 1
    assert corosync_cmapctl.main(["-m", "stats"]) == 0
    assert capsys.readouterr().out == "stats.views (u64) = 2\n"
    assert corosync_cmapctl.main(["-d", "totem.token"]) == 1
    assert "-d: deleting keys is not supported" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("tool", "line"),
    [
        (corosync_cfgtool, "Could not initialize corosync configuration API error 2"),
        (corosync_quorumtool, "Cannot initialize CMAP service"),
        (corosync_cmapctl, "Failed to initialize the cmap API. Error CS_ERR_LIBRARY"),
    ],
)
def test_corosync_tools_exit_with_1_if_the_engine_is_not_running(
    run_dir: Path, tool: Any, line: str, capsys: pytest.CaptureFixture[str]
) -> None:
    assert tool.main(["-s"] if tool is not corosync_cmapctl else []) == 1
    said = capsys.readouterr().err
    assert said.startswith(line + "\n")
    assert f"nothing answers at {run_dir}/engine.sock" in said


# ---- keygen --------------------------------------------------------------------------------------------------------------


def test_keygen_writes_a_key_that_only_its_owner_can_read(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    path = tmp_path / "authkey"
    assert corosync_keygen.main(["-l", "-k", str(path)]) == 0
    first = path.read_bytes()
    assert (len(first), stat.S_IMODE(path.stat().st_mode)) == (256, 0o400)
    assert capsys.readouterr().out == (
        "Corosync Cluster Engine Authentication key generator.\n"
        "Gathering 2048 bits for key from /dev/urandom.\n"
        f"Writing corosync key to {path}.\n"
    )
    assert corosync_keygen.main(["--key-file", str(path), "--size=128"]) == 0
    assert len(path.read_bytes()) == 128
    assert os.listdir(tmp_path) == ["authkey"]


@pytest.mark.parametrize(
    ("words", "code", "said"),
    [
        (["-s", "127"], 1, "Unsupported key size"),
        (["-s", "4097"], 1, "Unsupported key size"),
        (["-s", "many"], 1, "Unsupported key size"),
        (["-r", "/no/such"], 1, "Failed to open random source"),
        (["-r", "/dev/null"], 1, "it has only 0 bytes"),
        (["-k", "/no/such/folder/key"], 2, "Could not create /no/such/folder/key: No such file or directory"),
        (["-z"], 1, "unknown option -z"),
    ],
)
def test_keygen_refuses_invalid_arguments_and_writes_no_file(
    words: list[str], code: int, said: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    assert corosync_keygen.main([*(["-k", str(tmp_path / "k")] if "-k" not in words else []), *words]) == code
    assert said in capsys.readouterr().err
    assert os.listdir(tmp_path) == []


def test_keygen_keeps_the_old_key_if_the_disk_is_full(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    path = tmp_path / "authkey"
    assert corosync_keygen.main(["-k", str(path)]) == 0
    before = path.read_bytes()

    def full(fd: int) -> None:
        raise OSError(28, "No space left on device")

    monkeypatch.setattr(os, "fsync", full)
    assert corosync_keygen.main(["-k", str(path)]) == 4
    assert "No space left on device" in capsys.readouterr().err
    assert (path.read_bytes(), os.listdir(tmp_path)) == (before, ["authkey"])


# ---- config check ----------------------------------------------------------------------------------------------------------


def test_config_check_gives_the_deadlines_of_a_pair_with_a_token(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    pair = tmp_path / "pair.conf"
    nodes = "node {\nring0_addr: 10.0.0.1\n}\nnode {\nring0_addr: 10.0.0.2\n}\n"
    quorum = "quorum {\nprovider: corosync_votequorum\ntwo_node: 1\n}\n"
    pair.write_text(f"totem {{\nversion: 2\ncluster_name: c\ntoken: 5000\n}}\n{quorum}nodelist {{\n{nodes}}}\n")
    assert config_check.main([str(pair)]) == 0
    lines = [" ".join(line.split()) for line in capsys.readouterr().out.splitlines()]
    assert "a crashed engine may be away for 5000 ms 6546 ms" in lines
    assert "without fencing, its services move no sooner than - 7875 ms" in lines
    assert "a lost node is fenced no sooner than - 8078 ms" in lines
    assert "a lost node is fenced after 8.1 s of silence, if fencing is enabled" in lines


def test_config_check_reports_warnings_and_errors_with_exit_codes(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    good = tmp_path / "good.conf"
    good.write_text("totem {\nversion: 2\ncluster_name: c\ntokn: 5\n}\nnodelist {\nnode {\nring0_addr: 10.0.0.1\nname: a\n}\n}\n")
    assert standfast.main(["config", "check", str(good)]) == 0
    assert capsys.readouterr().out == (
        f"warning: {good}:4:1: unknown key totem.tokn: kept, but ignored (did you mean token?)\n"
        "cluster c: 1 nodes, 1 votes, quorum not asked for\n"
        "  node 167772161 a: 10.0.0.1 port 5405\n"
        "an unresponsive node is declared down after 375 to 1000 ms\n"
        "an isolated node drops its failover IPs within 1.75 s\n"
        "with services or fencing, a node is declared down after 5375 ms\n"
        "\n"
        "deadlines                                           failover IPs only   services or fencing\n"
        "  a node or its link may be silent for                         375 ms               5375 ms\n"
        "  a crashed engine may be away for                            1000 ms               5375 ms\n"
        "  a crashed manager may be away for                           5000 ms               5375 ms\n"
        "  an isolated node drops its failover IPs within              1750 ms               6750 ms\n"
        "  a lost node is fenced no sooner than                              -               5553 ms\n"
        "  without fencing, its services move no sooner than                 -               6558 ms\n"
    )
    bad = tmp_path / "bad.conf"
    bad.write_text(good.read_text().replace("version: 2", "version: 3"))
    assert config_check.main([str(bad)]) == 78
    assert "bad.conf:2:10: totem.version cannot be '3'" in capsys.readouterr().out
    assert config_check.main(["--json", str(bad)]) == 78
    assert json.loads(capsys.readouterr().out)["reports"][0]["code"] == "config.value"
    assert config_check.main([str(tmp_path / "none")]) == 66


def test_config_check_prints_no_failure_timeouts_for_the_corosync_engine(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    file = tmp_path / "corosync.conf"
    file.write_text("totem {\nversion: 2\n}\nnodelist {\nnode {\nring0_addr: 10.0.0.1\n}\n}\nstandfast {\nengine: corosync\n}\n")
    assert config_check.main([str(file)]) == 0
    printed = capsys.readouterr().out
    assert "corosync decides when an unresponsive node is declared down" in printed
    assert " ms" not in printed


def test_resolving_a_host_name_returns_its_address_or_none_if_unknown() -> None:
    assert host_interfaces.resolve_host_name("localhost", "ipv4") == "127.0.0.1"
    assert host_interfaces.resolve_host_name("no-such-host.invalid", "ipv6-4") is None


def test_standfast_command_prints_version_and_rejects_unknown_subcommands(capsys: pytest.CaptureFixture[str]) -> None:
    assert standfast.main(["version"]) == 0
    assert standfast.main([]) == 0
    assert standfast.main(["frob"]) == 64
    assert standfast.main(["config", "frob"]) == 64
    assert "there is no command 'config frob'" in capsys.readouterr().err


def test_options_are_read_as_gnu_getopt_does() -> None:
    spec = (
        option("name", "n", "name", takes="value"),
        option("quiet", "q", "quiet"),
        option("query", "query"),
        option("d", "d", takes="maybe"),
    )
    options = parse_options(["-qn", "x", "--name=y", "word", "-d", "w", "-d", "-dz", "--", "-q"], spec)
    assert options.values("name") == ["x", "y"]
    assert options.values("d") == ["w", "", "z"]
    assert options.rest == ("word", "-q")
    assert "quiet" in options
    for words, said in (
        [["--qu"], "it is ambiguous"],
        [["-n"], "needs a value"],
        [["--quiet=1"], "takes no value"],
        [["--zoo"], "unknown option"],
    ):
        with pytest.raises(Exception, match=str(said)):
            parse_options(list(words), spec)


@pytest.mark.parametrize(("option_word", "label"), [("-s", "LINK ID"), ("-n", "LINK:")])
def test_cfgtool_shows_links_under_their_own_numbers(
    option_word: str, label: str, engine: Any, capsys: pytest.CaptureFixture[str]
) -> None:
    peers = [peer | {"links": [[f"10.{link}.0.{peer['node']}", True] for link in (1, 5)]} for peer in STATUS["peers"]]
    keys = [["nodelist.node.0.nodeid", "u32", "1"], *([f"nodelist.node.0.ring{n}_addr", "str", f"10.{n}.0.1"] for n in (1, 5))]
    engine.reply("engine.status", status=STATUS | {"peers": peers, "cmap": keys})
    assert corosync_cfgtool.main([option_word]) == 0
    assert [part.split()[0] for part in capsys.readouterr().out.split(label)[1:]] == ["1", "5"]
