"""Only fence_sbd gets the disks from this host's SBD settings file."""

from __future__ import annotations

from pathlib import Path

import pytest

from standfast.base.operations import RunAgent
from standfast.runtime.agents.agent_processes import with_default_sbd_disks

FENCE = RunAgent(-1, ("/usr/sbin/fence_sbd",), (), b"action=reboot\nplug=n1\n")


@pytest.fixture
def file(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    path = tmp_path / "sbd"
    path.write_text('SBD_DEVICE="/dev/a; /dev/b"\n')
    monkeypatch.setattr("standfast.host.sbd_host.SBD_SETTINGS_FILES", (str(tmp_path / "none"), str(path)))
    return path


def test_fence_sbd_gets_the_disks_from_the_sbd_settings_file(file: Path) -> None:
    assert with_default_sbd_disks(FENCE).stdin == b"action=reboot\nplug=n1\ndevices=/dev/a,/dev/b\n"


def test_explicit_devices_parameter_of_fence_sbd_is_not_overridden(file: Path) -> None:
    own = RunAgent(-1, FENCE.argv, (), b"devices=/dev/c\naction=off\n")
    assert with_default_sbd_disks(own) is own


@pytest.mark.parametrize("text", ["", "SBD_DEVICE=\n", "SBD_DEVICE=sdb\n"])
def test_fence_sbd_input_is_unchanged_if_the_settings_list_no_disks(file: Path, text: str) -> None:
    file.write_text(text)
    assert with_default_sbd_disks(FENCE) is FENCE


def test_other_fence_agents_get_no_sbd_disks(file: Path) -> None:
    other = RunAgent(-1, ("/usr/sbin/fence_scsi",), (), b"action=off\n")
    assert with_default_sbd_disks(other) is other
