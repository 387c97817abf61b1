"""Tests that doctor keeps asking for a new key after a removal, and for a real watchdog."""

from __future__ import annotations

from pathlib import Path

import pytest

from standfast.config.service_defaults import SbdSettings
from standfast.host import sbd_host
from standfast.shell.hosts import former_key_holders
from standfast.shell.levels import corosync


def test_key_must_be_changed_until_it_is_or_the_host_is_a_node_again(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    key, conf = tmp_path / "authkey", tmp_path / "corosync.conf"
    monkeypatch.setattr(corosync, "CONFIG_FILE", str(conf))
    monkeypatch.setattr(former_key_holders, "FOLDER", tmp_path / "holders")
    key.touch(0o600)

    def warnings_with(first_byte: int, *names: str) -> list[str]:
        key.write_bytes(bytes(range(first_byte, first_byte + 128)))
        nodes = "".join(
            f"node {{\nname: {name}\nnodeid: {at}\nring0_addr: 192.0.2.{at}\n}}\n" for at, name in enumerate(names, 1)
        )
        conf.write_text(f"totem {{\nversion: 2\ncluster_name: c\nkeyfile: {key}\n}}\nnodelist {{\n{nodes}}}\n")
        return [each.what for each in former_key_holders.unchanged_key_warnings()]

    assert warnings_with(0, "a", "b") == []
    former_key_holders.note_holder_of_key("old")
    assert warnings_with(0, "a", "b") == ["the cluster's key was not changed after the removal of old"]
    assert warnings_with(0, "a", "b", "old") == []
    assert warnings_with(1, "a", "b") == []


@pytest.mark.parametrize(
    ("device", "watcher", "is_reported"), [("watchdog", "sbd", True), ("watchdog1", "sbd", False), ("watchdog", "", False)]
)
def test_softdog_is_reported_if_the_running_watcher_uses_it(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, device: str, watcher: str, is_reported: bool
) -> None:
    for name, identity in (("watchdog0", "Software Watchdog"), ("watchdog1", "iTCO_wdt")):
        (tmp_path / name).mkdir()
        (tmp_path / name / "identity").write_text(f"{identity}\n")
    monkeypatch.setattr(sbd_host, "read_settings", lambda: SbdSettings(watchdog_device=f"/dev/{device}"))
    monkeypatch.setattr(sbd_host, "running_watcher_name", lambda _pid_file: watcher)
    assert [each.code for each in sbd_host.software_watchdog_warnings(tmp_path)] == [sbd_host.SOFTDOG_CODE] * is_reported
