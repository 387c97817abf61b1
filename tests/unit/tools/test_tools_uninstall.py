"""Tests that `standfast uninstall` removes exactly the files that `./run install` listed."""

from __future__ import annotations

from pathlib import Path

import pytest

from standfast.base.report import Refused
from standfast.tools import uninstall


def test_uninstall_removes_only_the_installed_files(tmp_path: Path) -> None:
    ours = ("usr/sbin/crm", "usr/share/fish/vendor_completions.d/crm.fish", "etc/logrotate.d/corosync")
    others = ("usr/sbin/ip", "etc/corosync/corosync.conf")
    for name in (*ours, *others, "usr/lib/standfast/bin/crm"):
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text("# Standfast" if name in ours else "")
    (tmp_path / "usr/sbin/crm_mon").symlink_to("../lib/standfast/bin/crm_mon")
    listed = (*ours, "usr/sbin/crm_mon", "usr/share/gone-already", "usr/sbin/ip")  # a package has since replaced usr/sbin/ip
    (tmp_path / uninstall.INSTALLED_FILES_LIST_PATH).write_text("".join(f"/{name}\n" for name in listed))
    uninstall.remove(tmp_path, uninstall.installed_files(tmp_path))
    assert sorted(str(path.relative_to(tmp_path)) for path in tmp_path.rglob("*") if path.is_file()) == sorted(others)
    assert not (tmp_path / "usr/share").exists()
    assert not (tmp_path / "usr/lib").exists() or not list((tmp_path / "usr/lib").iterdir())


@pytest.mark.parametrize(
    ("ours", "others"),
    [
        ("cib.xml cib.xml.standfast cib.last cib-1.raw", "cib-0.raw cib-0.raw.sig shadow.draft"),
        ("cib.xml.standfast", "cib.xml cib.xml.sig cib.last cib-1.raw"),
        ("", "cib.xml cib.last cib-1.raw"),
    ],
)
def test_purge_deletes_only_our_copies_of_the_cib(ours: str, others: str, tmp_path: Path) -> None:
    for name in f"{ours} {others}".split():
        (tmp_path / name).touch()
    uninstall.remove_cib_copies(tmp_path)
    assert {path.name for path in tmp_path.iterdir()} == set(others.split())


def test_uninstall_refuses_if_standfast_was_installed_by_the_package_manager(tmp_path: Path) -> None:
    with pytest.raises(Refused, match="apt-get remove standfast"):
        uninstall.installed_files(tmp_path)


def test_uninstall_refuses_while_a_node_runs_outside_systemd(monkeypatch: pytest.MonkeyPatch) -> None:
    stopped: list[str] = []
    monkeypatch.setattr(uninstall, "has_systemd", lambda: True)
    monkeypatch.setattr(uninstall, "control_systemd_unit", lambda _verb, unit: stopped.append(unit))
    monkeypatch.setattr(uninstall, "is_node_running", lambda _run_dir: True)
    with pytest.raises(Refused, match="a node is running on this host"):
        uninstall.stop_services()
    assert stopped == []
