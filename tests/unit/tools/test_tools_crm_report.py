"""Tests of crm_report: masking secrets, parsing options, and running without a cluster."""

from __future__ import annotations

import bz2
import gzip
import os
import re
import tarfile
import time
from pathlib import Path
from types import SimpleNamespace

import pytest

from standfast.host import sbd_host
from standfast.shell.crmsh_options import translate_report_arguments
from standfast.shell.hosts import other_nodes
from standfast.shell.hosts.other_nodes import NodeResult
from standfast.shell.levels import corosync as level_corosync
from standfast.tools.pacemaker import crm_report
from standfast.tools.pacemaker.crm_report import _extract_archive_safely
from standfast.tools.pacemaker.report_masking import ReportSecretMasker

PATTERN = re.compile("pin", re.IGNORECASE)
MINIMAL_CONF = "totem {\nversion: 2\n}\nnodelist {\nnode {\nnodeid: 1\nring0_addr: 192.0.2.1\n}\n}\n"


@pytest.fixture(autouse=True)
def system_log(tmp_path_factory: pytest.TempPathFactory, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Replace this host's journal by one of two lines, and return the path that stands for its syslog file."""
    folder = tmp_path_factory.mktemp("system")
    (folder / "journalctl").write_text(
        "#!/bin/sh\necho 'multipathd: last path failed, password=hush'\necho 'kernel: I/O error'\n"
    )
    (folder / "journalctl").chmod(0o755)
    monkeypatch.setenv("PATH", str(folder), prepend=":")
    monkeypatch.setattr(crm_report, "SYSLOG_FILES", (str(folder / "syslog"),))
    return folder / "syslog"


@pytest.mark.parametrize(
    ("text", "left"),
    [
        ('<nvpair id="a" name="password" value="s3cret &quot;x"/>', '<nvpair id="a" name="password" value="******"/>'),
        ('<nvpair value="s3cret" name="api_token" id="a"/>', '<nvpair value="******" name="api_token" id="a"/>'),
        ('<nvpair id="password" name="ip" value="10.0.0.1"/>', '<nvpair id="password" name="ip" value="10.0.0.1"/>'),
        (
            '<nvpair name="conflict-3fa9c1" value="&lt;nvpair name=&quot;passwd&quot; value=&quot;s3cret&quot;/&gt;"/>',
            '<nvpair name="conflict-3fa9c1" value="******"/>',
        ),
        ('params login=admin passwd="two words" ip=10.0.0.1', "params login=admin passwd=****** ip=10.0.0.1"),
        ("  key: 0123456789abcdef\n  keyfile: /etc/corosync/authkey", "  key: ******\n  keyfile: /etc/corosync/authkey"),
        ("  token: 3000\n  password: hush", "  token: 3000\n  password: ******"),
        ("""params passwd="a'b\\"c" ip=1""", "params passwd=****** ip=1"),
        ("fence: started with pin=1234, port=7", "fence: started with pin=****** port=7"),
    ],
)
def test_report_masks_the_values_of_secrets(text: str, left: str) -> None:
    assert ReportSecretMasker(PATTERN, ()).mask(text) == left


@pytest.mark.slow
def test_crm_report_creates_an_archive_without_a_cluster_but_never_overwrites_one(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(crm_report, "COMMANDS_BY_FILE", {"members.txt": ("echo", "password=x")})
    monkeypatch.setattr(crm_report, "read_cluster_log", lambda _span, _now_s: "03:12 error everywhere \n")
    target = tmp_path / "night"
    assert crm_report.main(["-S", "-f", "2h", str(target)]) == 0
    with tarfile.open(f"{target}.tar.bz2") as archive:
        files = {Path(member.name).name: member for member in archive}
        text = archive.extractfile(files["members.txt"])
        assert text is not None
        assert text.read() == b"password=******\n"
        assert {"analysis.txt", "description.txt", "ha-log.txt", "history.txt", "sysinfo.txt", "pengine"} <= set(files)
        assert files["pacemaker.log"].size == files["ha-log.txt"].size > 0
    assert crm_report.main(["-S", str(target)]) == 64
    assert "already exists" in capsys.readouterr().err


@pytest.fixture
def quick(monkeypatch: pytest.MonkeyPatch) -> None:
    """Make reports fast by collecting only one command's output and a three-line log."""
    monkeypatch.setattr(crm_report, "COMMANDS_BY_FILE", {"members.txt": ("echo", "user=x pin=1 ip=2")})
    monkeypatch.setattr(
        crm_report, "read_cluster_log", lambda _span, _now_s: "03:12 error everywhere\n03:13 disk full\n03:14 fine\n"
    )


@pytest.mark.usefixtures("quick")
def test_report_honours_every_value_of_repeated_options(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    for name in ("web.log", "two words.log", "db.log"):
        (tmp_path / name).write_text("pin=1\n")
    words = ["-p", "user", "-p", "pin", "-L", "disk full", "-l", str(tmp_path / "web.log"), "-E", str(tmp_path / "two words.log")]
    words += ["-E", f"{tmp_path}/db.log {tmp_path}/nosuch", "-d", "-S", str(tmp_path / "report")]
    assert crm_report.main(words) == 0
    assert "nosuch is missing from the report: No such file or directory" in capsys.readouterr().err
    (node,) = (path for path in (tmp_path / "report").iterdir() if path.is_dir())
    assert (node / "members.txt").read_text() == "user=****** pin=****** ip=2\n"
    assert [(node / name).read_text() for name in ("web.log", "two words.log", "db.log")] == ["pin=******\n"] * 3
    assert (tmp_path / "report" / "analysis.txt").read_text().endswith("03:12 error everywhere\n03:13 disk full\n")


@pytest.mark.usefixtures("quick")
def test_report_passes_its_options_on_to_the_other_nodes(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    asked = []

    def run(nodes: list[str], _local: str, command: str) -> list[NodeResult]:
        asked.append((nodes, command))
        return [NodeResult(node, 255, b"", "no route") for node in nodes]

    monkeypatch.setattr(other_nodes, "run_command_on_nodes", run)
    monkeypatch.setattr(other_nodes, "selected_nodes_and_local_name", lambda _cluster, names: (tuple(names), "a"))
    words = ["-n", "a b", "-n", "c", "-p", "pin[0-9]", "-p", "user", "-E", "/nosuch.log", "-f", "1795000000", "-t", "1795000060"]
    assert crm_report.main([*words, str(tmp_path / "report")]) == 1
    assert asked == [(["b", "c"], "crm_report -S -f 1795000000 -t 1795000060 -p 'pin[0-9]|user' -E /nosuch.log -")]


@pytest.mark.slow
@pytest.mark.usefixtures("quick")
def test_crm_report_with_replace_overwrites_an_earlier_report_but_no_other_folder(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    target = str(tmp_path / "report")
    assert [crm_report.main(["-S", "--replace", target]) for _ in range(2)] == [0, 0]
    assert [crm_report.main(["-S", "-d", "--replace", target]) for _ in range(2)] == [0, 0]
    (tmp_path / "report" / "description.txt").unlink()
    assert crm_report.main(["-S", "-d", "--replace", target]) == 64
    assert "is not an older report" in capsys.readouterr().err
    assert crm_report.main(["-S", "-p", "(", target]) == 64


@pytest.mark.parametrize(
    ("typed", "meant"),
    [
        ("-f 2h -D -v /tmp/night", "--from 2h --replace -- /tmp/night"),
        ("-f 2pm -MSDQsv -d night", "--from 2pm -M --single-node --as-directory -- night"),
        ("-Zd night", "--replace --as-directory -- night"),
        ("-n a -n b -p user -E x -e vim -u root -X -4", "--nodes a --nodes b -p user -E x --replace"),
        ("--from 2h -S --as-directory", "--from 2h --single-node --as-directory"),
        ("-V", "--version --replace"),
    ],
)
def test_crm_report_translates_the_options_of_crmsh(typed: str, meant: str) -> None:
    assert translate_report_arguments(typed.split()) == meant.split()


def test_archive_from_another_node_cannot_write_outside_the_report(tmp_path: Path) -> None:
    (tmp_path / "x").write_text("x")
    with tarfile.open(tmp_path / "sent.tar", "w") as archive:
        for name in ("node/cib.xml", "../outside"):
            archive.add(tmp_path / "x", arcname=name)
    (tmp_path / "top").mkdir()
    with tarfile.open(tmp_path / "sent.tar") as archive:
        _extract_archive_safely(archive, tmp_path / "top")
    assert [str(path.relative_to(tmp_path)) for path in sorted((tmp_path / "top").rglob("*"))] == ["top/node", "top/node/cib.xml"]
    assert not (tmp_path / "outside").exists()


@pytest.mark.usefixtures("quick")
def test_report_includes_the_traces_of_agents_with_secrets_masked(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    trace = Path("trace_ra/Dummy/d.monitor.2027-01-02.03:04:05")
    (tmp_path / trace).parent.mkdir(parents=True)
    (tmp_path / trace).write_text("OCF_RESKEY_password=hush\n")
    monkeypatch.setattr(crm_report, "TRACE_FOLDER", str(tmp_path / "trace_ra"))
    assert crm_report.main(["-S", "-d", str(tmp_path / "report")]) == 0
    assert [copy.read_text() for copy in tmp_path.glob(f"report/*/{trace}")] == ["OCF_RESKEY_password=******\n"]


@pytest.mark.usefixtures("quick")
def test_report_includes_traces_from_a_folder_that_only_an_earlier_configuration_names(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    trace = Path("chosen/Dummy/d.monitor.2027-01-02.03:04:05")
    (tmp_path / trace).parent.mkdir(parents=True)
    (tmp_path / trace).write_text("+ exit 0\n")
    (tmp_path / "cib-7.raw").write_text(f'<nvpair id="t" name="trace_dir" value="{tmp_path}/chosen"/>')
    monkeypatch.setattr(crm_report, "SYSTEM_SHADOW_FOLDER", str(tmp_path))
    assert crm_report.main(["-S", "-d", str(tmp_path / "report")]) == 0
    assert [copy.read_text() for copy in tmp_path.glob(f"report/*/{trace}")] == ["+ exit 0\n"]


@pytest.mark.usefixtures("quick")
@pytest.mark.parametrize("date_format", ["%b %e %H:%M:%S", "%Y-%m-%dT%H:%M:%S.123456%z"])
def test_report_includes_the_system_log_of_its_period_with_secrets_masked(
    date_format: str, system_log: Path, tmp_path: Path
) -> None:
    old, new = (time.strftime(date_format, time.localtime(time.time() - age_s)) for age_s in (7200, 60))
    system_log.write_text(f"{old} lily cron: long ago\n{new} lily postgres: out of memory\n")
    assert crm_report.main(["-S", "-f", "1h", "-d", str(tmp_path / "whole")]) == 0
    (journal,) = tmp_path.glob("whole/*/journal.log")
    assert journal.read_text() == "kernel: I/O error\nmultipathd: last path failed, password=******\n"
    assert journal.with_name("syslog").read_text() == f"{new} lily postgres: out of memory\n"

    assert crm_report.main(["-S", "-M", "-d", str(tmp_path / "less")]) == 0
    assert [*tmp_path.glob("less/*/journal.log"), *tmp_path.glob("less/*/syslog")] == []


@pytest.mark.slow
def test_report_keeps_the_inputs_of_the_scheduler_and_the_errors_of_a_command(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture[str]
) -> None:
    saved = tmp_path / "pe-input-1.bz2"
    saved.write_bytes(bz2.compress(b"<cib/>"))
    monkeypatch.setattr(crm_report, "SavedSchedulerInputs", lambda: SimpleNamespace(files=[saved]))
    monkeypatch.setattr(crm_report, "COMMANDS_BY_FILE", {"quorum.txt": ("sh", "-c", "echo no engine >&2; exit 1")})
    monkeypatch.setattr(crm_report, "read_cluster_log", lambda _span, _now_s: "")
    assert crm_report.main(["-S", "-M", "-d", str(tmp_path / "night")]) == 0
    (node,) = (path for path in (tmp_path / "night").iterdir() if path.is_dir())
    assert ((node / "quorum.txt").read_text(), (node / "pengine" / saved.name).exists()) == ("no engine\n", True)
    assert capfd.readouterr().err == ""


@pytest.fixture
def corosync_conf(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Collect no output of commands, and return the path of a corosync.conf that does not exist yet."""
    monkeypatch.setattr(crm_report, "COMMANDS_BY_FILE", {})
    monkeypatch.setattr(level_corosync, "CONFIG_FILE", str(tmp_path / "corosync.conf"))
    return tmp_path / "corosync.conf"


@pytest.mark.usefixtures("corosync_conf")
def test_report_of_a_remote_node_has_its_log_from_the_journal(tmp_path: Path) -> None:
    assert crm_report.main(["-S", "-d", str(tmp_path / "far")]) == 0
    assert "kernel: I/O error" in next(tmp_path.glob("far/*/ha-log.txt")).read_text()


def test_report_reads_rotated_logs_of_its_period_whatever_bytes_they_hold(
    corosync_conf: Path, system_log: Path, tmp_path: Path
) -> None:
    log = tmp_path / "corosync.log"
    corosync_conf.write_text(f"{MINIMAL_CONF}logging {{\nto_logfile: yes\nlogfile: {log}\n}}\n")
    for suffix, age_s in (("", 10), (".1", 100), (".2.gz", 1000), (".3.gz", 9000)):
        written_s = time.time() - age_s
        line = time.strftime(f"%b %d %H:%M:%S age {age_s} ", time.localtime(written_s)).encode() + b"\xff\n"
        for path in (Path(f"{log}{suffix}"), Path(f"{system_log}{suffix}")):
            path.write_bytes(gzip.compress(line) if suffix.endswith(".gz") else line)
            os.utime(path, (written_s, written_s))
    Path(f"{log}.4.gz").write_bytes(gzip.compress(b"cut short")[:-9])
    assert crm_report.main(["-S", "-f", "1h", "-d", str(tmp_path / "night")]) == 0
    for name in ("ha-log.txt", "syslog"):
        assert re.findall(r"age (\d+)", next(tmp_path.glob(f"night/*/{name}")).read_text()) == ["1000", "100", "10"]


@pytest.mark.usefixtures("corosync_conf")
def test_report_shows_the_settings_and_the_disks_of_sbd(
    system_log: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (settings := system_log.with_name("default-sbd")).write_text('SBD_DEVICE="/dev/a;/dev/b"\n')
    monkeypatch.setattr(sbd_host, "SBD_SETTINGS_FILES", (str(settings),))
    monkeypatch.setattr(crm_report, "_command_output", lambda command: f"{' '.join(command)}\n")
    assert crm_report.main(["-S", "-d", str(tmp_path / "night")]) == 0
    disks = [f"sbd -d /dev/{disk} {verb}" for disk in "ab" for verb in ("dump", "list")]
    assert next(tmp_path.glob("night/*/sbd.txt")).read_text().splitlines() == [f"cat {settings}", *disks]


@pytest.mark.skipif(os.geteuid() != 0, reason="giving a file away needs root")
@pytest.mark.usefixtures("corosync_conf")
@pytest.mark.parametrize("options", [[], ["-d"]])
def test_report_under_sudo_belongs_to_the_user_who_has_asked(
    options: list[str], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("SUDO_UID", "4711")
    monkeypatch.setenv("SUDO_GID", "4712")
    assert crm_report.main(["-S", *options, str(tmp_path / "night")]) == 0
    (report,) = tmp_path.iterdir()
    assert {(path.stat().st_uid, path.stat().st_gid) for path in (report, *report.rglob("*"))} == {(4711, 4712)}
    assert report.stat().st_mode & 0o077 == 0


@pytest.mark.usefixtures("quick")
def test_report_is_saved_and_names_a_node_that_cannot_be_reached(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(other_nodes, "run_command_on_nodes", lambda *_: [NodeResult("lost", 255, b"", "no route to host")])
    assert crm_report.main(["-n", "lost", "-d", str(tmp_path / "night")]) == 1
    assert (tmp_path / "night/analysis.txt").read_text().startswith("missing: lost\n")


def test_secret_with_the_characters_of_a_pattern_is_masked_in_a_log() -> None:
    secrets = ReportSecretMasker(PATTERN, ())
    secrets.remember_secrets('<nvpair id="a" name="password" value="a(b[*+?c"/>')
    assert secrets.mask("log-in with a(b[*+?c failed") == "log-in with ****** failed"
