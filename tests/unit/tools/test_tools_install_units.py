"""Tests that `standfast install-units` installs systemd units that run the commands of a pip installation."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from standfast.base.report import Refused
from standfast.shell.hosts import node_services
from standfast.tools.install_units import SYSUSERS_FILE, UNITS_FOLDER, install

COMMANDS = Path("/opt/standfast/bin")


def test_installed_systemd_units_run_the_executables_of_this_installation(tmp_path: Path) -> None:
    install(tmp_path, COMMANDS)
    install(tmp_path, COMMANDS)
    units = tmp_path / UNITS_FOLDER
    programs = {program for unit in units.iterdir() for program in re.findall(r"^Exec\w+=(\S+)", unit.read_text(), re.MULTILINE)}
    ours = {f"{COMMANDS}/{name}" for name in ("standfast", "standfast-web", "standfast-exporter", "corosync-cfgtool")}
    assert programs == {*ours, "/bin/kill", "/bin/sh"}
    assert (units / "pacemaker.service").resolve() == units / "standfast.service"
    assert "u standfast-web " in (tmp_path / SYSUSERS_FILE).read_text()


def test_install_does_not_shadow_the_unit_of_an_installed_corosync(tmp_path: Path) -> None:
    (tmp_path / "lib/systemd/system").mkdir(parents=True)
    (tmp_path / "lib/systemd/system/corosync.service").touch()
    install(tmp_path, COMMANDS)
    assert not (tmp_path / UNITS_FOLDER / "corosync.service").is_symlink()


@pytest.mark.parametrize("commands", ["/root/venv/bin", "/opt/my venv/bin", "/opt/100%/bin"])
def test_installation_path_that_systemd_units_cannot_use_is_refused(tmp_path: Path, commands: str) -> None:
    with pytest.raises(Refused, match="systemd cannot run the commands"):
        install(tmp_path, Path(commands))
    assert list(tmp_path.iterdir()) == []


def test_missing_unit_is_reported_with_the_command_that_installs_it(monkeypatch: pytest.MonkeyPatch) -> None:
    answer = (1, "Failed to enable unit: Unit file standfast-web.service does not exist.")
    monkeypatch.setattr(node_services, "run_systemctl", lambda *_, **__: answer)
    with pytest.raises(Refused) as refused:
        node_services.control_systemd_unit("enable", "standfast-web.service")
    assert refused.value.reports[0].remedy == "standfast install-units"
