"""Tests of `crm sbd` and `crm cluster init sbd`: their changes to disks, hosts and the CIB, and the order of those changes."""

from __future__ import annotations

import signal
import subprocess
from collections.abc import Callable, Sequence
from pathlib import Path

import pytest
from lxml import etree

from standfast.base.report import Refused, error
from standfast.compat.sbd_times import SbdDiskTimeouts, UnsafeSbdSetting, check_sbd_timeouts
from standfast.config.service_defaults import parse_environment_file, parse_sbd_settings
from standfast.crm_language.configuration import Configuration
from standfast.executor.agent_metadata import AgentMetadata, Parameter
from standfast.host import sbd_command
from standfast.host.sbd_host import read_settings
from standfast.runtime.local_host import NODE_STARTED_FILE
from standfast.shell.editing.configuration_attributes import set_cluster_property
from standfast.shell.hosts import sbd_setup
from standfast.shell.hosts.other_nodes import NodeResult
from tests.unit.shell.shell_rig import INSTALLED, Shell

A, B, C = "/dev/a", "/dev/b", "/dev/c"
SBD = ("stonith", "", "fence_sbd")


class World:
    """Fakes the SBD disks with their timeouts and the settings files of two hosts. `done` logs the operations in order."""

    def __init__(self, folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        self.file = folder / "sbd"
        self.file.write_text("# sbd\nSBD_DEVICE=\n")
        self.disks: dict[str, dict[str, int]] = {}
        self.done: list[str] = []
        self.unreachable = ""
        self.unstoppable = self.lacking = self.broken = self.stranger = ""
        self.starts_again = True
        self.is_interrupted = False
        self.shell = Shell()
        self.other_file = folder / "sbd-on-test-node-2"
        self.other_file.write_text("SBD_WATCHDOG_DEV=/dev/watchdog1\n")
        monkeypatch.setattr("standfast.host.sbd_host.SBD_SETTINGS_FILES", (str(self.file),))
        monkeypatch.setattr(sbd_command, "read_header", self.read_header)
        monkeypatch.setattr(sbd_command, "initialize_sbd_disk", self.create)
        self.mailboxes: set[str] = set()
        monkeypatch.setattr(sbd_command, "nodes_with_sbd_slot", lambda _path: self.mailboxes)
        monkeypatch.setattr(sbd_setup, "STATE_DIR", str(folder))
        monkeypatch.setattr(sbd_setup, "require_valid_sbd_disks", lambda _disks: None)
        monkeypatch.setattr(sbd_setup, "run_command_on_nodes", self.run)
        monkeypatch.setitem(INSTALLED, SBD, AgentMetadata("fence_sbd", parameters=(Parameter("pcmk_delay_base"),)))

    def read_header(self, path: str) -> tuple[dict[str, int], str]:
        if path not in self.disks:
            raise Refused(error("sbd.failed", f"sbd -d {path} dump failed", "there is no header of SBD on it"))
        return self.disks[path], "uuid"

    def create(self, path: str, times: dict[str, int]) -> None:
        self.done.append(f"create {path}")
        self.disks[path] = dict(times)

    def run(self, nodes: Sequence[str], _local: str, script: str) -> list[NodeResult]:
        if script == sbd_setup.READ_SETTINGS_SCRIPT:
            files = [(node, self.other_file if node == "test-node-2" else self.file) for node in nodes]
            return [NodeResult(node, 0, f"{file}\n{file.read_text()}".encode(), "") for node, file in files]
        if script.endswith(" dump"):
            return [NodeResult(node, 0, f"UUID : {'other' if node == self.stranger else 'ours'}".encode(), "") for node in nodes]
        if script.startswith("printf"):
            self.done.append(f"write on {' '.join(nodes)}")
            return [NodeResult(node, subprocess.call(["sh", "-c", script]), b"", "") for node in nodes]
        self.survives_hangup = signal.getsignal(signal.SIGHUP) is signal.SIG_IGN
        if script == sbd_setup.STOP_WATCHER_SCRIPT and self.is_interrupted:
            raise KeyboardInterrupt
        names = {"true": "reach", sbd_setup.STOP_WATCHER_SCRIPT: "stop", sbd_setup.SBD_STATUS_SCRIPT: "look"}
        word = names.get(script, "start" if script == sbd_setup.watcher_start_script() else "other")
        self.done.append(f"{word}{' in maintenance' if self.option('maintenance-mode') == 'true' else ''}")
        lost = {self.unreachable: "no route", self.unstoppable if word == "stop" else "": "sbd has not ended"}
        if word == "start" and self.broken:
            lost[self.broken] = "sbd does not run: journalctl -u sbd may say why"
            self.broken = "" if self.starts_again else self.broken
        lost |= {self.lacking: "it is not there"} if script.startswith("[ -e /dev/watchdog7") else {}
        return [NodeResult(n, 255, b"", lost[n]) if n in lost else NodeResult(n, 0, b"/dev/watchdog\nMon\n", "") for n in nodes]

    def option(self, name: str) -> str | None:
        return next((pair.get("value") for pair in self.root.iterfind(f".//crm_config//nvpair[@name='{name}']")), None)

    @property
    def root(self) -> etree._Element:
        return self.shell.manager.cib.root


@pytest.fixture
def world(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> World:
    return World(tmp_path, monkeypatch)


@pytest.fixture
def guarded(world: World) -> World:
    """Return a fake cluster in which SBD is already set up with one disk."""
    good, _, err = world.shell.run("cluster", "init", "sbd", "-s", A, "-y")
    assert good, err
    world.done.clear()
    return world


def test_init_sbd_formats_blank_disks_and_configures_fencing(world: World) -> None:
    good, out, err = world.shell.run("cluster", "init", "sbd", "-s", A, "-s", B, "-y")
    assert good, err
    assert "The cluster fences by /dev/a, /dev/b" in out
    assert world.done == [f"create {A}", f"create {B}", "reach", *(f"write on test-node-{n}" for n in (1, 2)), "start"]
    assert world.file.read_text() == f'# sbd\nSBD_DEVICE="{A};{B}"\n'
    assert world.other_file.read_text() == f'SBD_WATCHDOG_DEV=/dev/watchdog1\nSBD_DEVICE="{A};{B}"\n'
    (device,) = world.root.iterfind(".//primitive[@class='stonith']")
    assert (device.get("id"), device.get("type")) == ("stonith-sbd", "fence_sbd")
    assert [pair.get("value") for pair in device.iterfind("instance_attributes/nvpair")] == ["test-node-1:2s"]
    assert world.option("stonith-enabled") == "true"
    assert world.option("stonith-timeout") is None


def test_init_sbd_refuses_a_path_that_is_another_disk_on_another_host(world: World) -> None:
    world.stranger = "test-node-2"
    good, _, err = world.shell.run("cluster", "init", "sbd", "-s", A, "-y")
    assert not good
    assert "/dev/a is not the same disk on all hosts: test-node-1 sees ours, test-node-2 sees other" in err
    assert (world.done, world.option("stonith-enabled")) == ([f"create {A}", "reach"], None)


def test_init_sbd_keeps_an_existing_sbd_disk_and_fence_device(guarded: World) -> None:
    guarded.disks[A] = {"watchdog": 60, "allocate": 2, "loop": 1, "msgwait": 120}
    good, _, err = guarded.shell.run("cluster", "init", "sbd", "-s", A)
    assert good, err
    assert "/dev/a is already an SBD disk and is left unchanged" in err
    assert not [line for line in guarded.done if line.startswith("create")]
    assert len(list(guarded.root.iterfind(".//primitive"))) == 1
    assert guarded.option("stonith-timeout") == "144"


@pytest.mark.parametrize("is_set_up", [False, True])
def test_init_sbd_warns_about_an_unreachable_host_unless_it_already_has_sbd(world: World, *, is_set_up: bool) -> None:
    world.unreachable, world.mailboxes = "test-node-2", {"test-node-2"} if is_set_up else set()
    good, _, err = world.shell.run("cluster", "init", "sbd", "-s", A, "-y")
    assert good, err
    assert ("WARNING: test-node-2 cannot be reached by ssh, so sbd is not set up" in err) is not is_set_up
    assert ("sbd is already set up there" in err) is is_set_up


def test_host_joining_a_cluster_with_sbd_is_told_which_command_sets_up_sbd(world: World) -> None:
    assert sbd_setup.missing_sbd_warning(world.root, "three") is None
    assert world.shell.run("cluster", "init", "sbd", "-s", A, "-y")[0]
    told = sbd_setup.missing_sbd_warning(world.root, "three")
    assert told is not None
    assert told.remedy == f"type on three: crm cluster init sbd -s {A}"
    world.file.write_text("")  # the new host has no SBD settings yet
    told = sbd_setup.missing_sbd_warning(world.root, "three")
    assert told is not None
    assert "init sbd -s DISK (SBD_DEVICE in /etc/default/sbd of another node" in told.remedy


def test_init_sbd_formats_no_disk_without_confirmation(world: World) -> None:
    good, _, err = world.shell.run("cluster", "init", "sbd", "-s", A)
    assert not good
    assert "all data on /dev/a would be lost (add --yes)" in err
    assert world.done == []


def test_init_sbd_does_not_format_a_mounted_or_unresponsive_disk(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sbd_setup, "is_disk_in_use", lambda path: path == A)
    good, _, err = world.shell.run("cluster", "init", "sbd", "-s", A, "-y")
    assert (good, "/dev/a is in use" in err) == (False, True)

    def silent(path: str) -> tuple[dict[str, int], str]:
        raise Refused(error("sbd.no-answer", f"sbd -d {path} dump failed", "no answer within 10 s"))

    monkeypatch.setattr(sbd_command, "read_header", silent)
    good, _, err = world.shell.run("cluster", "init", "sbd", "-s", B, "-y")
    assert (good, "no answer within 10 s" in err) == (False, True)
    assert world.done == []


def test_changing_sbd_disks_removes_the_devices_parameter_of_the_fence_resource(guarded: World) -> None:
    """A fencing message on a disk that no host reads would still count as successful fencing."""
    assert guarded.shell.run("resource", "param", "stonith-sbd", "set", "devices", A)[0]
    good, _, err = guarded.shell.run("cluster", "init", "sbd", "-s", B, "-y")
    assert good, err
    assert guarded.root.find(".//nvpair[@name='devices']") is None


def test_sbd_watchers_are_restarted_if_one_of_them_fails_to_stop(guarded: World) -> None:
    guarded.unstoppable = "test-node-2"
    good, _, err = guarded.shell.run("sbd", "configure", "watchdog-timeout=60")
    assert (good, "sbd has not ended" in err) == (False, True)
    assert guarded.done == ["reach", "stop in maintenance", "start in maintenance"]
    assert guarded.option("maintenance-mode") == "false"


def test_sbd_watchers_are_restarted_if_a_change_is_interrupted(guarded: World) -> None:
    guarded.is_interrupted = True
    before = signal.getsignal(signal.SIGHUP)
    with pytest.raises(KeyboardInterrupt):
        guarded.shell.session.run_command_line(["sbd", "configure", "watchdog-timeout=60"])
    assert guarded.done == ["reach", "start in maintenance"]
    assert guarded.survives_hangup
    assert guarded.option("maintenance-mode") == "false"
    assert signal.getsignal(signal.SIGHUP) == before


@pytest.mark.parametrize("starts_again", [True, False])
def test_sbd_change_is_rolled_back_if_a_watcher_fails_to_start(guarded: World, *, starts_again: bool) -> None:
    assert guarded.shell.run("resource", "param", "stonith-sbd", "set", "devices", A)[0]
    guarded.shell.session.options.is_forced = True
    before = guarded.file.read_text(), guarded.other_file.read_text(), dict(guarded.disks[A])
    for words in ("configure watchdog-timeout=60 watchdog-device=/dev/watchdog0", f"device add {B} {C}"):
        guarded.broken, guarded.starts_again = "test-node-2", starts_again
        guarded.done.clear()
        good, out, err = guarded.shell.run("sbd", *words.split())
        assert (good, "sbd runs again" in out) == (False, False)
        assert "sbd does not start with the new settings: test-node-2: sbd does not run" in err
        assert ("nothing is changed: sbd runs everywhere again" in err) == starts_again
        assert ("test-node-2 is not guarded" in err) != starts_again
        assert [line for line in guarded.done if line.startswith("st")] == [
            f"{word} in maintenance" for word in ("stop", "start", "stop", "start")
        ]
        assert (guarded.file.read_text(), guarded.other_file.read_text(), guarded.disks[A]) == before
        assert guarded.option("maintenance-mode") == "false"
        assert [pair.get("value") for pair in guarded.root.iterfind(".//primitive//nvpair[@name='devices']")] == [A]


def test_script_that_starts_the_sbd_watcher_exits_early_if_the_node_is_not_started() -> None:
    assert f"[ -e /run/standfast/{NODE_STARTED_FILE} ] || exit 0" in sbd_setup.watcher_start_script()


def test_sbd_timeouts_are_changed_while_all_watchers_are_stopped(guarded: World) -> None:
    good, _, err = guarded.shell.run("sbd", "configure", "watchdog-timeout=60")
    assert good, err
    assert guarded.disks[A] == {"watchdog": 60, "allocate": 2, "loop": 1, "msgwait": 120}
    assert guarded.done == ["reach", "stop in maintenance", f"create {A}", "start in maintenance"]
    assert guarded.option("maintenance-mode") == "false"
    assert guarded.option("stonith-timeout") == "144"


@pytest.mark.parametrize(
    ("words", "said"),
    [
        ("configure watchdog-timeout=20 msgwait-timeout=30", "msgwait-timeout=30 is too short for watchdog-timeout=20"),
        ("configure watchdog-timeout=3", "watchdog-timeout cannot be 3: it is in seconds, at least 4"),
        ("configure patience=4", "usage: configure show"),
        ("configure watchdog-device=softdog", "softdog is not a device"),
        ("device remove /dev/a", "at least one disk must remain"),
        ("device remove /dev/x", "/dev/x is not one of SBD's disks"),
    ],
)
def test_sbd_command_with_invalid_arguments_is_refused_before_any_change(guarded: World, words: str, said: str) -> None:
    good, _, err = guarded.shell.run("sbd", *words.split())
    assert not good
    assert said in err
    assert guarded.done == []


def test_sbd_crashdump_timeout_can_be_configured_and_purged(guarded: World) -> None:
    """msgwait must grow to cover the dump, and each host must keep its own options."""
    guarded.other_file.write_text(guarded.other_file.read_text() + 'SBD_OPTS="-R -C 9"\nSBD_TIMEOUT_ACTION=noflush,reboot\n')
    good, _, err = guarded.shell.run("sbd", "purge", "crashdump")
    assert (good, "no host makes a dump" in err) == (False, True)
    good, _, err = guarded.shell.run("sbd", "configure", "crashdump-watchdog-timeout=120")
    assert good, err
    assert guarded.disks[A] == {"watchdog": 4, "allocate": 2, "loop": 1, "msgwait": 128}
    assert guarded.option("stonith-timeout") == "154"
    own, other = (parse_environment_file(file.read_text()) for file in (guarded.file, guarded.other_file))
    assert (own["SBD_OPTS"], own["SBD_TIMEOUT_ACTION"]) == ("-C 120", "flush,crashdump")
    assert (other["SBD_OPTS"], other["SBD_TIMEOUT_ACTION"]) == ("-R -C 120", "flush,crashdump")
    assert parse_sbd_settings(guarded.other_file.read_text()).crashdump_timeout_s == 120

    good, _, err = guarded.shell.run("sbd", "configure", "msgwait-timeout=100")
    assert (good, "too short for watchdog-timeout=4 and a dump of 120 s" in err) == (False, True), err
    assert guarded.shell.run("sbd", "configure", "watchdog-timeout=15")[0]
    assert guarded.disks[A]["msgwait"] == 150
    good, _, err = guarded.shell.run("sbd", "purge", "crashdump")
    assert good, err
    assert guarded.disks[A]["msgwait"] == 30
    assert parse_sbd_settings(guarded.other_file.read_text()).action == "reboot"
    assert parse_environment_file(guarded.other_file.read_text())["SBD_OPTS"] == "-R"


def test_health_sbd_fix_repairs_inconsistent_timeouts(guarded: World, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("standfast.host.sbd_command.sbd_faults_with_fixes", faults_of(guarded))
    guarded.disks[A] = {"watchdog": 60, "allocate": 2, "loop": 1, "msgwait": 60}
    good, out, _ = guarded.shell.run("cluster", "health", "sbd")
    assert (good, guarded.disks[A]["msgwait"]) == (False, 60)
    good, out, err = guarded.shell.run("cluster", "health", "sbd", "--fix")
    assert good, err
    assert "crm sbd configure msgwait-timeout=120" in out
    assert "OK: sbd runs on all hosts, and the timeouts are consistent" in out
    assert (guarded.disks[A]["watchdog"], guarded.disks[A]["msgwait"], guarded.option("stonith-timeout")) == (60, 120, "144")


def faults_of(world: World) -> Callable[..., tuple[UnsafeSbdSetting, ...]]:
    """Return a replacement for `sbd_faults_with_fixes` that checks the timeouts of the fake disks."""

    def found(root: etree._Element, *, has_third_vote: bool) -> tuple[UnsafeSbdSetting, ...]:
        disks = [SbdDiskTimeouts(path, times["watchdog"], times["msgwait"]) for path, times in world.disks.items()]
        return check_sbd_timeouts(root, read_settings(), disks, has_third_vote=has_third_vote)

    return found


def test_sbd_configure_changes_nothing_if_a_host_is_unreachable(guarded: World) -> None:
    guarded.unreachable = "test-node-2"
    good, _, err = guarded.shell.run("sbd", "configure", "watchdog-timeout=60")
    assert not good
    assert "not all hosts can be reached: test-node-2: no route" in err
    assert guarded.done == ["reach"]
    assert guarded.option("maintenance-mode") is None


@pytest.mark.parametrize("words", [("cluster", "init", "sbd", "-s", A, "-y"), ("sbd", "configure", "watchdog-timeout=60")])
def test_sbd_command_ends_maintenance_mode_left_over_from_an_interrupted_change(guarded: World, words: tuple[str, ...]) -> None:
    """The killed change left the cluster in maintenance mode with all watchers stopped."""
    with pytest.MonkeyPatch.context() as patched:
        patched.setattr(guarded.shell.session, "change", killed_after(guarded.shell.session.change))
        with pytest.raises(SystemExit), sbd_setup.stop_watchers_temporarily(guarded.shell.session):
            pass
    assert guarded.option("maintenance-mode") == "true"
    guarded.done.clear()
    good, _, err = guarded.shell.run(*words)
    assert good, err
    assert [word.split()[0] for word in guarded.done if word.startswith(("stop", "start"))] == ["stop", "start"], guarded.done
    assert guarded.option("maintenance-mode") == "false"
    guarded.shell.run("maintenance", "on")
    assert guarded.shell.run("sbd", "configure", "watchdog-timeout=30")[0]
    assert guarded.option("maintenance-mode") == "true", "it is somebody's own"


def killed_after(change: Callable[..., bool]) -> Callable[..., bool]:
    """Wrap `change` so that it applies only the first CIB change and then exits, as if the process were killed."""
    made: list[bool] = []

    def killed(edit: Callable[..., object]) -> bool:
        if not made:
            made.append(change(edit))
        raise SystemExit(9)

    return killed


def test_sbd_stop_script_spares_an_unrelated_process_with_the_stored_pid(tmp_path: Path) -> None:
    """The pid in a killed watcher's pid file may have been reused by another process."""
    pid_file = tmp_path / "sbd.pid"
    with subprocess.Popen(["sleep", "60"]) as innocent:
        pid_file.write_text(f"{innocent.pid:>10}\n")
        assert subprocess.call(["sh", "-c", sbd_setup.STOP_WATCHER_SCRIPT.replace("/run/sbd.pid", str(pid_file))]) == 0
        assert innocent.poll() is None
        innocent.kill()


def test_watchdog_device_is_refused_if_any_host_lacks_it(guarded: World) -> None:
    """Neither the host's watcher nor its manager could start with a missing watchdog device."""
    for words in ("sbd configure watchdog-device=/dev/watchdog7", f"cluster init sbd -s {A} -w /dev/watchdog7"):
        guarded.lacking = "test-node-2"
        good, _, err = guarded.shell.run(*words.split())
        assert (good, "/dev/watchdog7 cannot be the watchdog of all hosts: test-node-2" in err) == (False, True), err
        assert "/dev/watchdog7" not in guarded.file.read_text()


def test_sbd_device_add_is_refused_if_sbd_has_no_disk_yet(world: World) -> None:
    good, _, err = world.shell.run("sbd", "device", "add", A)
    assert (good, "crm cluster init sbd -s DISK" in err) == (False, True)


def test_sbd_disks_can_be_added_and_removed(guarded: World) -> None:
    guarded.shell.session.options.is_forced = True
    good, _, err = guarded.shell.run("sbd", "device", "add", B, C)
    assert good, err
    assert f'SBD_DEVICE="{A};{B};{C}"' in guarded.file.read_text()
    assert guarded.disks[C] == guarded.disks[A]
    good, _, err = guarded.shell.run("sbd", "device", "remove", A)
    assert good
    assert "with two disks, fencing fails if either is lost" in err
    assert f'SBD_DEVICE="{B};{C}"' in guarded.file.read_text()


def test_lost_sbd_disk_can_be_replaced_with_the_suggested_commands(guarded: World) -> None:
    """The replacement disk is lost too, so the procedure runs twice."""
    guarded.shell.session.options.is_forced = True
    for lost, new in ((A, B), (B, C)):
        del guarded.disks[lost]
        for words in (f"add {new}", f"remove {lost}"):
            good, _, err = guarded.shell.run("sbd", "device", *words.split())
            assert (good, f"crm cluster init sbd -s {new if 'add' in words else 'DISK'}" in err) == (False, True), err
        good, _, err = guarded.shell.run("cluster", "init", "sbd", "-s", new, "-y")
        assert good, err
        assert read_settings().devices == (new,)

    assert guarded.shell.run("sbd", "device", "add", A, B)[0]
    del guarded.disks[B]
    good, _, err = guarded.shell.run("sbd", "device", "add", "/dev/d")
    assert (good, "crm sbd device remove /dev/b" in err) == (False, True), err
    for words in (f"remove {B}", "add /dev/d"):
        good, _, err = guarded.shell.run("sbd", "device", *words.split())
        assert good, err
    assert f'SBD_DEVICE="{C};{A};/dev/d"' in guarded.file.read_text()


def test_sbd_purge_disables_fencing_if_no_other_device_exists(guarded: World) -> None:
    good, _, err = guarded.shell.run("sbd", "purge")
    assert good, err
    assert "no node is fenced any more" in err
    assert guarded.root.find(".//primitive") is None
    assert (guarded.option("stonith-enabled"), guarded.option("maintenance-mode")) == ("false", "false")
    assert guarded.done == ["reach", "stop in maintenance", "other in maintenance"]


def test_sbd_purge_keeps_fencing_enabled_if_another_fence_device_exists(guarded: World) -> None:
    def add(configuration: Configuration) -> None:
        resources = configuration.section("resources")
        etree.SubElement(resources, "template", {"id": "switches", "class": "stonith", "type": "fence_ipmilan"})
        etree.SubElement(resources, "primitive", {"id": "switch", "template": "switches"})

    guarded.shell.session.change(add)
    good, _, err = guarded.shell.run("sbd", "purge")
    assert good, err
    assert "no node is fenced any more" not in err
    assert guarded.option("stonith-enabled") == "true"


def test_sbd_purge_changes_nothing_if_a_host_is_unreachable(guarded: World) -> None:
    guarded.unreachable = "test-node-2"
    assert not guarded.shell.run("sbd", "purge")[0]
    assert guarded.root.find(".//primitive") is not None


def test_sbd_purge_also_disables_watchdog_only_fencing(guarded: World) -> None:
    guarded.shell.session.change(lambda configuration: set_cluster_property(configuration, "stonith-watchdog-timeout", "10"))
    good, _, err = guarded.shell.run("sbd", "purge")
    assert good, err
    assert guarded.option("stonith-watchdog-timeout") == "0"


def test_sbd_status_fails_if_sbd_is_not_running_on_a_host(guarded: World) -> None:
    good, out, _ = guarded.shell.run("sbd", "status")
    assert good
    assert out.splitlines()[0] == f"Disks: {A}"
    guarded.unreachable = "test-node-2"
    good, out, _ = guarded.shell.run("sbd", "status")
    assert not good
    assert "test-node-2  cannot be reached (no route)" in out


def test_diskless_sbd_is_refused_for_two_nodes(world: World) -> None:
    good, _, err = world.shell.run("cluster", "init", "sbd", "-S")
    assert not good
    assert "two nodes that lose each other would both be reset, since neither has a majority" in err
    assert world.done == []


def test_diskless_sbd_is_enabled_only_when_all_nodes_report_a_watchdog(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sbd_setup, "has_tie_breaking_quorum_device", lambda: True)
    monkeypatch.setattr(sbd_setup, "WATCHDOG_ACTIVATION_TIMEOUT_S", 0.0)
    good, _, err = world.shell.run("cluster", "init", "sbd", "-S")
    assert not good
    assert "stonith-watchdog-timeout does not fence test-node-1, test-node-2" in err
    assert world.option("stonith-watchdog-timeout") is None
    for node in world.root.iterfind("configuration/nodes/node"):
        own = etree.SubElement(node, "instance_attributes", id=f"nodes-{node.get('id')}")
        etree.SubElement(own, "nvpair", id=f"w-{node.get('id')}", name="watchdog-reset-s", value="10")
    good, _, err = world.shell.run("cluster", "init", "sbd", "-S")
    assert good, err
    assert (world.option("stonith-watchdog-timeout"), world.option("stonith-enabled")) == ("-1", "true")
    assert "SBD_DEVICE=\n" in world.file.read_text()


def test_switching_to_diskless_sbd_deletes_the_disk_fence_device(guarded: World, monkeypatch: pytest.MonkeyPatch) -> None:
    """A leftover fence device without a disk would be tried first, and fail, at every fencing."""
    monkeypatch.setattr(sbd_setup, "has_tie_breaking_quorum_device", lambda: True)
    monkeypatch.setattr(sbd_setup, "watchdog_fencing_errors", lambda *_, **__: ())
    good, _, err = guarded.shell.run("cluster", "init", "sbd", "-S")
    assert good, err
    assert guarded.root.find(".//primitive") is None
    assert (guarded.option("stonith-watchdog-timeout"), guarded.option("stonith-enabled")) == ("-1", "true")


@pytest.mark.parametrize("driver", ["", "softdog"])
def test_host_without_a_watchdog_gets_softdog_only_if_the_user_names_it(tmp_path: Path, driver: str) -> None:
    script = sbd_setup.watcher_start_script(driver).replace("/etc/", f"{tmp_path}/")
    stand_ins = f'modprobe() {{ echo "loading $1"; return 1; }}; sleep() {{ :; }}; SBD_WATCHDOG_DEV={tmp_path}/none; '
    done = subprocess.run(["sh", "-c", stand_ins + script], capture_output=True, text=True, check=False)
    assert (done.returncode, done.stdout) == (1, "loading softdog\n" if driver else "")
    assert ("-w softdog" in done.stderr) == (not driver)
