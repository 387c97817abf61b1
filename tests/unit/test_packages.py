"""Tests of the packaging: the build and install scripts, the systemd units, and the apt repository."""

from __future__ import annotations

import os
import shutil
import socket
import subprocess
import sys
import tomllib
from pathlib import Path

import pytest

from standfast.base.releases import LOWEST_PROTOCOL_LEVEL

PACKAGING = Path(__file__).resolve().parents[2] / "packaging"
PACKAGES = {
    "standfast": (
        "standfast",
        "standfast-keeper",
        "standfast-exporter",
        "standfast-web",
        "standfast-remote",
        "standfast-membership",
    ),
    "standfast-engine": ("standfast-engine",),
}


def removed(package: str, tmp_path: Path) -> list[str]:
    """Run the package's prerm script as on a host with systemd, and return the helper commands that it calls."""
    calls = tmp_path / "calls"
    calls.touch()
    for name in ("deb-systemd-invoke", "deb-systemd-helper", "py3clean"):
        (tmp_path / name).write_text(f'#!/bin/sh\necho {name} "$@" >>{calls}\n')
        (tmp_path / name).chmod(0o755)
    script = (PACKAGING / "debian" / f"{package}.prerm").read_text().replace("/run/systemd/system", str(tmp_path))
    subprocess.run(["sh", "-s", "remove"], input=script, text=True, check=True, env={"PATH": f"{tmp_path}:/usr/bin:/bin"})
    return calls.read_text().splitlines()


def test_every_systemd_unit_belongs_to_a_package() -> None:
    units = {path.stem for path in (PACKAGING / "systemd").glob("*.service")}
    assert units == {unit for units in PACKAGES.values() for unit in units}


@pytest.mark.parametrize("package", PACKAGES)
def test_removing_a_package_stops_and_disables_its_systemd_units(package: str, tmp_path: Path) -> None:
    calls = removed(package, tmp_path)
    for verb, tool in (("stop", "deb-systemd-invoke"), ("disable", "deb-systemd-helper")):
        named = {word for call in calls if call.startswith(f"{tool} {verb} ") for word in call.split()[2:]}
        can_be_enabled = {u for u in PACKAGES[package] if "[Install]" in (PACKAGING / "systemd" / f"{u}.service").read_text()}
        assert named >= {f"{unit}.service" for unit in (PACKAGES[package] if verb == "stop" else can_be_enabled)}, verb


@pytest.mark.parametrize(
    ("is_running", "stored", "managers", "is_refused"),
    [
        (True, LOWEST_PROTOCOL_LEVEL, (), False),
        (True, LOWEST_PROTOCOL_LEVEL - 1, (LOWEST_PROTOCOL_LEVEL,), True),
        (False, LOWEST_PROTOCOL_LEVEL - 1, (), False),
        (True, None, (LOWEST_PROTOCOL_LEVEL, "- (away)", 10), False),
        (True, None, (10, LOWEST_PROTOCOL_LEVEL - 1), True),
        (True, None, (), True),
    ],
)
def test_packages_refuse_only_a_running_cluster_below_the_lowest_level(
    tmp_path_factory: pytest.TempPathFactory, is_running: bool, stored: int | None, managers: tuple[object, ...], is_refused: bool
) -> None:
    folder = tmp_path_factory.mktemp("level")
    script = (PACKAGING / "check_cluster_level").read_text()
    script = script.replace("/run/standfast", str(folder)).replace("/var/lib/standfast/engine", str(folder))
    (folder / "view-seq").write_text(f"128 0badf00d level {stored}\n" if stored else "128 0badf00d\n")
    table = "".join(f"node-{number}   0.9.0  {level}\n" for number, level in enumerate(managers))
    crm = f"crm() {{ echo 'Node  Release  Level\n{table}the cluster speaks level 6'; }}"
    with socket.socket(socket.AF_UNIX) as engine:
        engine.bind(str(folder / "engine.sock"))
        if not is_running:
            engine.close()
        done = subprocess.run(["sh", "-ec", f"{crm}\n{script}"], capture_output=True, text=True, check=False)
    assert (done.returncode, "Standfast was not upgraded" in done.stderr) == (is_refused, is_refused)


@pytest.mark.parametrize(
    ("level", "quorum", "votes", "clone", "is_refused"),
    [
        (7, 0, 3, "(promotable)", True),
        (7, 1, 3, "(promotable)", False),
        (7, 0, 2, "(promotable)", False),
        (7, 0, 3, "", False),
        (8, 0, 3, "(promotable)", False),
    ],
)
def test_packages_refuse_an_upgrade_that_would_stop_a_database_without_quorum(
    tmp_path_factory: pytest.TempPathFactory, level: int, quorum: int, votes: int, clone: str, is_refused: bool
) -> None:
    folder = tmp_path_factory.mktemp("quorum")
    script = (PACKAGING / "check_cluster_level").read_text()
    script = script.replace("/run/standfast", str(folder)).replace("/var/lib/standfast/engine", str(folder))
    (folder / "view-seq").write_text(f"128 0badf00d level {level}\n")
    answers = {
        "crm_node": quorum,
        "corosync-quorumtool": f"Expected votes:   {votes}",
        "crm_mon": f"Clone Set: db-clone [db] {clone}:",
    }
    for tool, answer in answers.items():
        (folder / tool).write_text(f"#!/bin/sh\necho '{answer}'\n")
        (folder / tool).chmod(0o755)
    with socket.socket(socket.AF_UNIX) as engine:
        engine.bind(str(folder / "engine.sock"))
        done = subprocess.run(["sh", "-ec", f"PATH={folder}:$PATH\n{script}"], capture_output=True, text=True, check=False)
    assert (done.returncode, "this release would stop it" in done.stderr) == (is_refused, is_refused)


def test_package_declares_the_systemd_version_that_its_units_need() -> None:
    """StopPropagatedFrom= needs systemd 249. Older versions ignore it and would leave the manager running without its engine."""
    assert "StopPropagatedFrom=" in (PACKAGING / "systemd" / "standfast.service").read_text()
    assert "Breaks: systemd (<< 249~)" in (PACKAGING / "debian" / "control").read_text()
    assert "systemd 249" in (PACKAGING / "README.md").read_text()


def test_wheel_build_succeeds_while_pycache_folders_are_created_and_deleted(tmp_path: Path) -> None:
    """The build runs in a copy of the checkout, with a stub instead of pip."""
    shutil.copytree(PACKAGING, tmp_path / "packaging")
    for name in ("README.md", "CHANGELOG.md", "SECURITY.md", "LICENSE", "pyproject.toml"):
        (tmp_path / name).touch()
    package = tmp_path / "src/standfast"
    for folder in (package, tmp_path / "docs", tmp_path / ".venv/bin"):
        folder.mkdir(parents=True)
    (package / "version.py").write_text('RELEASE = "1"\n')
    (package / "large.py").write_bytes(bytes(20_000_000))
    (tmp_path / ".venv/bin/python").write_text(
        f'#!/bin/sh\n[ "$2" = pip ] || exec "{sys.executable}" "$@"\ntouch dist/standfast.whl\n'
    )
    (tmp_path / ".venv/bin/python").chmod(0o755)
    # With many such folders, one is likely to vanish just after the build has listed it.
    caches = [package / "__pycache__", *(package / f"{number}.egg-info" for number in range(100))]

    with subprocess.Popen([tmp_path / "packaging/build", "--wheel"], env={"PATH": os.environ["PATH"]}) as build:
        while build.poll() is None:
            for cache in caches:
                cache.mkdir()
            for cache in caches:
                cache.rmdir()
    assert build.returncode == 0
    assert sorted(os.listdir(tmp_path / "build/package/standfast/src/standfast")) == ["large.py", "version.py"]


def offer(root: Path, verb: str) -> None:
    subprocess.run([PACKAGING / "offer_sbd", verb], check=True, env={"PATH": "/usr/bin:/bin", "DPKG_ROOT": str(root)})


def test_sbd_command_and_unit_are_linked_only_if_no_other_package_provides_them(tmp_path: Path) -> None:
    command, unit = tmp_path / "usr/sbin/sbd", tmp_path / "usr/lib/systemd/system/sbd.service"
    drop_in = unit.parent / "sbd.service.d"
    command.parent.mkdir(parents=True)
    offer(tmp_path, "offer")
    offer(tmp_path, "offer")
    assert str(command.readlink()) == "../lib/standfast/bin/sbd"
    assert unit.read_text() == (PACKAGING / "sbd.service").read_text()

    command.unlink()  # simulate installing Debian's sbd package over both files
    command.write_text("their program")
    unit.write_text("Description=Shared-storage based fencing daemon")
    for verb in ("offer", "withdraw"):
        offer(tmp_path, verb)
        assert (command.read_text(), unit.read_text()[:24]) == ("their program", "Description=Shared-stora")
        assert drop_in.exists() is (verb == "offer")

    offer(tmp_path, "offer")
    command.unlink()  # simulate removing Debian's sbd package
    unit.unlink()
    offer(tmp_path, "offer")
    assert command.is_symlink()
    assert not drop_in.exists()
    offer(tmp_path, "withdraw")
    assert not command.is_symlink()
    assert not unit.exists()


@pytest.mark.parametrize(
    ("device", "options", "has_task"),
    [
        ("", "-w /dev/watchdog1", False),
        ("/dev/sdb", "", True),
        (" /dev/sdb ;", "", True),
        ("", "-v -d /dev/sdb", True),
    ],
)
def test_sbd_systemd_unit_starts_only_if_a_disk_is_configured(tmp_path: Path, device: str, options: str, has_task: bool) -> None:
    """Installing Debian's sbd package enables its unit, and the cluster's services then require that unit.

    Without a disk, that sbd would wait for Corosync.
    """
    environment = {"PATH": "/usr/bin:/bin", "DPKG_ROOT": str(tmp_path), "SBD_DEVICE": device, "SBD_OPTS": options}
    done = subprocess.run([PACKAGING / "offer_sbd", "has-task"], check=False, env=environment, capture_output=True, text=True)
    assert (done.returncode == 0, "names no disk" in done.stdout) == (has_task, not has_task)


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can install")
def test_reinstalling_replaces_old_files_and_removes_obsolete_ones(tmp_path: Path) -> None:
    """`./run install` is repeated, first with the same file names and then with one command renamed."""
    host = tmp_path / "usr/lib/standfast"
    functions = (PACKAGING / "install").read_text().partition("\nif [ $# -gt 0 ]")[0]
    functions = functions.replace('"$(dirname "$(readlink -f "$0")")/.."', "/").replace("home=/usr/lib/standfast", f"home={host}")
    for version, command in (("1", "old"), ("2", "old"), ("3", "new")):
        tree = tmp_path / f"tree{version}"
        home, commands = tree / host.relative_to("/"), tree / tmp_path.relative_to("/") / "usr/sbin"
        for folder, name in ((home, "version"), (commands, command)):
            folder.mkdir(parents=True)
            (folder / name).write_text(version)
        subprocess.run(["bash", "-c", f"{functions}\ncopy {tree}"], check=True)
        assert (host / "version").read_text() == version
        assert [(path.name, path.read_text()) for path in (tmp_path / "usr/sbin").iterdir()] == [(command, version)]
        assert [path.name for path in host.parent.iterdir()] == ["standfast"]


def test_commands_that_resource_agents_call_are_installed_with_a_faster_python_launcher(tmp_path: Path) -> None:
    """Every such command needs the fast launcher, whichever module implements it. pip's launcher takes 50% longer."""
    scripts = tomllib.loads((PACKAGING.parent / "pyproject.toml").read_text())["project"]["scripts"]
    for name, target in scripts.items():
        module, _, function = target.partition(":")
        (tmp_path / name).write_text(f"#!/usr/bin/python3\nimport re\nfrom {module} import {function}\n")
    subprocess.run([PACKAGING / "fast_start", tmp_path, "/python", "/packages"], check=True)
    fast = {name for name in scripts if (tmp_path / name).read_text().startswith("#!/python -IS\n")}
    assert fast == {"crm", *(name for name, target in scripts.items() if "high_priority_tools:" in target)}
    assert {"crm_attribute", "crm_master", "attrd_updater", "crm_resource"} < fast


@pytest.mark.parametrize("name", ["Ann's projects", "long" * 60], ids=["space", "long"])
def test_fast_launcher_works_in_a_folder_that_a_shebang_line_cannot_name(tmp_path: Path, name: str) -> None:
    folder = tmp_path / name
    (folder / "standfast/shell").mkdir(parents=True)
    (folder / "standfast/shell/main.py").write_text("import sys\ndef main(): print(sys.argv[1:], sys.flags.no_site)")
    (folder / "python").symlink_to(sys.executable)
    (folder / "crm").write_text("from standfast.shell.main import main\n")
    (folder / "crm").chmod(0o755)
    subprocess.run([PACKAGING / "fast_start", folder, folder / "python", folder], check=True)
    assert subprocess.check_output([folder / "crm", "a b"], text=True) == "['a b'] 1\n"


@pytest.mark.slow
@pytest.mark.skipif(not all(map(shutil.which, ("gpg", "dpkg-scanpackages", "apt-get"))), reason="no gpg, dpkg-dev or apt here")
def test_apt_installs_from_the_signed_repository_unless_it_was_tampered_with(tmp_path: Path) -> None:
    tree, repository, host = tmp_path / "tree", tmp_path / "repository", tmp_path / "host"
    (tree / "DEBIAN").mkdir(parents=True)
    for version in ("1.0", "1.1"):
        control = (
            f"Package: standfast\nVersion: {version}\nArchitecture: all\nMaintainer: Nobody <n@example.org>\nDescription: test\n"
        )
        (tree / "DEBIAN/control").write_text(control)
        subprocess.run(["dpkg-deb", "-b", tree, tmp_path / f"{version}.deb"], check=True, capture_output=True)
        said = subprocess.run(
            [PACKAGING / "make_repository", repository, tmp_path / f"{version}.deb"],
            check=True, capture_output=True, text=True, env={**os.environ, "GNUPGHOME": str(tmp_path / "key")},
        ).stdout  # fmt: skip

    source = next(line for line in said.splitlines() if "deb [" in line).split('"')[1]
    source = source.replace("/etc/apt/keyrings", str(repository)).replace("$URL", f"file:{repository}")
    for folder in ("etc/apt/sources.list.d", "var/lib/dpkg", "var/lib/apt/lists/partial", "var/cache/apt/archives/partial"):
        (host / folder).mkdir(parents=True)
    (host / "etc/apt/sources.list").write_text(f"{source}\n")
    (host / "var/lib/dpkg/status").touch()
    settings = {"Dir": host, "Dir::State::status": host / "var/lib/dpkg/status", "APT::Sandbox::User": "root"}

    def apt(*words: str) -> subprocess.CompletedProcess[str]:
        options = [word for name, value in settings.items() for word in ("-o", f"{name}={value}")]
        return subprocess.run(["apt-get", *options, *words], check=False, capture_output=True, text=True)

    assert apt("update").returncode == 0
    assert "Inst standfast (1.1 " in apt("-s", "install", "standfast").stdout

    release = next(repository.glob("*/InRelease"))
    release.write_text(release.read_text().replace("Origin: Standfast", "Origin: Somebody"))
    assert "signature" in apt("update", "-o", "APT::Update::Error-Mode=any").stderr


@pytest.mark.parametrize("unit", ["standfast", "standfast-remote"])
def test_daemon_that_runs_services_stops_before_the_system_bus_and_has_time_for_it(unit: str) -> None:
    lines = (PACKAGING / f"systemd/{unit}.service").read_text().splitlines()
    for key in ("After=", "Wants="):
        assert any(line.startswith(key) and "dbus.service" in line for line in lines)
    assert any(line.startswith("TimeoutStopSec=") and line.endswith("min") for line in lines)
