"""Tests the sbd command on plain files: its exit codes, and the output that fence_sbd, crmsh and users' scripts parse."""

from __future__ import annotations

import os
import re
import subprocess
import sys
import threading
import time
from pathlib import Path
from types import SimpleNamespace

import pytest

from standfast.base.report import Refused
from standfast.config.service_defaults import SbdSettings
from standfast.host.sbd_disk import SbdDisk
from standfast.runtime.sbd_disk_tasks import run_on_disks
from standfast.sbd.disk_format import Mailbox, Message
from standfast.tools import sbd_watch

RUN = "import sys; from standfast.tools.sbd import main; sys.exit(main())"


def sbd(line: str, **variables: str) -> tuple[int, str, str]:
    done = subprocess.run(
        [sys.executable, "-c", RUN, *line.split()],
        check=False,
        capture_output=True,
        text=True,
        timeout=60,
        env={"PATH": os.environ["PATH"], "STANDFAST_CONFIG": "/nonexistent", "SBD_PACEMAKER": "yes", **variables},
    )
    return done.returncode, done.stdout, done.stderr


@pytest.fixture
def disk(tmp_path: Path) -> Path:
    path = tmp_path / "disk"
    path.write_bytes(bytes(1 << 19))
    assert sbd(f"-d {path} -1 2 -2 0 -4 1 create")[0] == 0
    return path


@pytest.mark.slow
def test_dump_shows_the_header_that_create_wrote(disk: Path) -> None:
    code, out, err = sbd(f"-d {disk} -1 15 -4 30 create")
    assert (code, err) == (0, "")
    uuid = re.search(r"uuid: ([0-9a-f-]{36})\)", out)
    assert uuid
    code, out, err = sbd("dump", SBD_DEVICE=str(disk))
    assert (code, err) == (0, "")
    assert (
        out
        == f"""\
==Dumping header on disk {disk}
Header version     : 2.1
UUID               : {uuid[1]}
Number of slots    : 255
Sector size        : 512
Timeout (watchdog) : 15
Timeout (allocate) : 2
Timeout (loop)     : 1
Timeout (msgwait)  : 30
==Header on disk {disk} is dumped
"""
    )


@pytest.mark.slow
def test_sbd_create_warns_if_msgwait_is_too_short_for_the_watchdog_timeout(disk: Path) -> None:
    code, _, err = sbd(f"-d {disk} -1 30 create")
    assert code == 0
    assert "-1 30 -4 60" in err


@pytest.mark.slow
def test_sbd_list_shows_a_newly_allocated_slot(disk: Path) -> None:
    code, out, _ = sbd(f"-d {disk} allocate n1")
    assert code == 0
    assert out.splitlines()[1] == "slot 0 is unused - trying to own"
    assert sbd(f"-d {disk} list") == (0, "0\tn1\tclear\t\n", "")


@pytest.mark.slow
def test_sbd_message_command_returns_only_after_msgwait(disk: Path) -> None:
    sbd(f"-d {disk} allocate n1")
    begun_s = time.monotonic()
    assert sbd(f"-d {disk} -n n2 message n1 reset") == (0, "", "")
    assert time.monotonic() - begun_s >= 1
    assert SbdDisk(str(disk)).read_mailbox(0) == Mailbox(Message.RESET, "n2")
    assert sbd(f"-d {disk} -n N1 message LOCAL clear")[0] == 0
    assert sbd(f"-d {disk} list")[1] == "0\tn1\tclear\tN1\n"


@pytest.mark.slow
def test_of_two_nodes_that_fence_each_other_the_first_one_wins(disk: Path) -> None:
    sbd(f"-d {disk} allocate n1")
    sbd(f"-d {disk} allocate n2")
    assert sbd(f"-d {disk} -n n2 message n1 reset")[0] == 0
    code, _, err = sbd(f"-d {disk} -n n1 message n2 reset")
    assert code == 1
    assert "n2 was first: this node has to go down itself" in err
    assert SbdDisk(str(disk)).read_mailbox(1) == Mailbox()


@pytest.mark.slow
def test_sbd_message_fails_unless_it_is_written_to_a_majority_of_the_disks(disk: Path, tmp_path: Path) -> None:
    second = tmp_path / "second"
    second.write_bytes(disk.read_bytes())
    for path in (disk, second):
        sbd(f"-d {path} allocate n1")
    assert sbd(f"-d {disk} -d {second} -d /nonexistent message n1 off")[0] == 0
    code, _, err = sbd(f"-d {disk} -d /nonexistent message n1 off")
    assert code == 1
    assert "off for n1 is on 1 of 2 disks: more than half are needed" in err
    assert err.endswith("sbd failed; please check the logs.\n")


@pytest.mark.slow
def test_ping_reports_a_node_that_does_not_answer(disk: Path) -> None:
    sbd(f"-d {disk} allocate n1")
    code, _, err = sbd(f"-d {disk} ping n1")
    assert (code, "n1 does not answer" in err) == (0, True)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("line", "code", "said"),
    [
        ("-d /nonexistent dump", 1, "== disk /nonexistent unreadable!\n==Header on disk /nonexistent NOT dumped\n"),
        ("-d /nonexistent list", 1, "== disk /nonexistent unreadable!\n"),
        (f"-d {__file__} dump", 1, "this is not an SBD disk\n==Header on disk"),
        ("dump", 0, "no disk is named"),
        ("create", 1, "no disk is named"),
        ("-d disk dump", 1, "disk in the command line is not a disk"),
        ("-d /a -d /b -d /c -d /d list", 1, "names 4 disks"),
        ("-x list", 1, "option -x not recognized"),
        ("-d /a", 1, "Not enough arguments."),
        ("-d /a frob", 1, "there is no command 'frob'"),
        ("-d /a message n1", 1, "message needs the name of a node, and one of: clear, test"),
        ("-d /a message n1 kill", 1, "message needs the name of a node, and one of: clear, test"),
        ("-d /a allocate", 1, "allocate needs the name of a node"),
    ],
)
def test_invalid_sbd_command_exits_with_an_error_message(line: str, code: int, said: str) -> None:
    done = sbd(line)
    assert done[0] == code
    assert said in done[2]


@pytest.mark.slow
def test_booting_host_waits_for_an_sbd_disk_that_appears_late(
    disk: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    """After a power failure, storage takes minutes to start and hosts only seconds.

    A watcher that is started long after boot gives up instead of waiting.
    """
    late = disk.with_name("late")
    settings = SbdSettings(devices=(str(late),), disk_wait_s=0)
    monkeypatch.setattr(sbd_watch, "BOOT_PHASE_UPTIME_S_MAX", 0)
    with pytest.raises(Refused, match="no disk could be read"):
        sbd_watch._wait_for_first_disk_header(settings)
    monkeypatch.setattr(sbd_watch, "BOOT_PHASE_UPTIME_S_MAX", float("inf"))
    monkeypatch.setattr(time, "sleep", lambda _: disk.rename(late))
    assert sbd_watch._wait_for_first_disk_header(settings).watchdog_s == 2
    assert "the cluster starts on this host when an SBD disk can be read" in capsys.readouterr().err


def test_accessing_sbd_disks_leaves_no_child_processes_behind(disk: Path) -> None:
    """A watcher that waits for its disk retries once a second, so leftover children would pile up."""
    children = Path(f"/proc/self/task/{threading.get_native_id()}/children")
    before = children.read_text()
    assert [outcome.is_done for outcome in run_on_disks((str(disk), "/nonexistent"), lambda _: "", 10)].count(True) == 1
    time.sleep(0.1)
    assert children.read_text() == before


@pytest.mark.slow
def test_sbd_watch_exits_with_an_error_if_the_disk_or_the_watchdog_is_missing(disk: Path, tmp_path: Path) -> None:
    code, _, err = sbd(f"-R -s 0 -d /nonexistent -p {tmp_path}/pid watch")
    assert code == 1
    assert "no disk could be read for 0 s" in err
    code, _, err = sbd(f"-Z -Z -R -d {disk} -n n1 -w /nonexistent -p {tmp_path}/pid watch")
    assert code == 1
    assert "the watchdog /nonexistent cannot be used" in err


def fence(action: str, *disks: Path, **given: str) -> tuple[int, str, str]:
    lines = "".join(
        f"{name}={value}\n" for name, value in {"action": action, "devices": ",".join(map(str, disks)), **given}.items()
    )
    done = subprocess.run(
        [sys.executable, "-m", "standfast.tools.fence_sbd"], input=lines, check=False, capture_output=True, text=True, timeout=60
    )
    return done.returncode, done.stdout, done.stderr


@pytest.mark.slow
@pytest.mark.parametrize(
    ("action", "given", "word", "status"),
    [("reboot", {}, "reset", 2), ("off", {}, "off", 2), ("reboot", {"crashdump": "1"}, "crashdump", 2), ("on", {}, "clear", 0)],
)
def test_fence_sbd_writes_the_fencing_message_and_waits_for_msgwait(
    disk: Path, action: str, given: dict[str, str], word: str, status: int
) -> None:
    sbd(f"-d {disk} allocate n2")
    assert fence("status", disk, plug="n2") == (0, "Status: ON\n", "")
    began_s = time.monotonic()
    assert fence(action, disk, plug="N2", **given) == (0, "", "")
    assert time.monotonic() - began_s >= 1, "msgwait"
    assert sbd(f"-d {disk} list")[1].split()[1:3] == ["n2", word]
    assert fence("status", disk, plug="n2")[0] == status


@pytest.mark.slow
def test_fence_sbd_reboot_needs_a_majority_of_the_disks_but_monitor_needs_all(disk: Path, tmp_path: Path) -> None:
    sbd(f"-d {disk} allocate n2")
    second, gone = tmp_path / "second", tmp_path / "gone"
    second.write_bytes(disk.read_bytes())
    assert fence("monitor", disk, second) == (0, "", "")
    assert fence("monitor", disk, second, gone) == (
        1,
        "",
        f"fence_sbd: 1 of 3 SBD disks cannot be read: {gone}: No such file or directory\n",
    )
    assert fence("list", disk, second, gone) == (0, "n2,n2\n", "")
    assert fence("reboot", disk, second, gone, plug="n2")[0] == 0
    assert fence("reboot", disk, gone, gone, plug="n2")[0] == 1
    code, _, said = fence("reboot", disk, plug="n3")
    assert code == 1
    assert "n3 has no slot there" in said


@pytest.mark.slow
@pytest.mark.skipif(not Path("/usr/sbin/fence_sbd").exists(), reason="the package fence-agents is not installed")
def test_fence_sbd_accepts_the_parameters_and_actions_of_the_upstream_agent() -> None:
    theirs = subprocess.run(["/usr/sbin/fence_sbd", "-o", "metadata"], check=True, capture_output=True, text=True).stdout
    names = re.compile(r'<(?:parameter|action) name="([^"]+)"')
    assert set(names.findall(theirs)) - set(names.findall(fence("metadata")[1])) == {"manpage"}


def test_watchdog_test_needs_force_without_a_terminal(tmp_path: Path) -> None:
    watchdog = tmp_path / "watchdog"
    watchdog.touch()
    code, out, err = sbd(f"-w {watchdog} test-watchdog")
    assert (code, "Initializing" in out, "test-watchdog --force" in err) == (1, False, True)


@pytest.mark.parametrize(("delay_s", "uptime_s", "left_s"), [(60, 15, 45), (60, 3_600, 0), (-1, 4, 6), (0, 1, 0)])
def test_start_delay_counts_from_the_boot_so_that_a_later_start_by_hand_does_not_wait(
    delay_s: int, uptime_s: int, left_s: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    slept_s: list[float] = []
    monkeypatch.setattr(sbd_watch, "time", SimpleNamespace(monotonic=lambda: uptime_s, sleep=slept_s.append))
    monkeypatch.setattr(sbd_watch, "_fork_and_wait_until_ready", lambda _run: True)
    sbd_watch.watch(SbdSettings(start_delay_s=delay_s, pid_file=str(tmp_path / "pid")), "n1", is_trial=True)
    assert sum(slept_s) == left_s
