"""A migration makes `crm` complete typed statements as the host's crmsh did."""

from __future__ import annotations

import configparser
from pathlib import Path

import pytest

from standfast.shell import preferences
from standfast.tools.migrate import crmsh_habits

ALL = {"has_ra_advised_op": "yes", "has_fa_advised_op": "yes", "complete_clones": "yes"}
NEWEST = {"complete_clones": "yes", "read_stopped_node": "yes"}


@pytest.mark.parametrize(
    ("version", "before", "core"),
    [
        ((), "[core]\n", {}),
        ((4, 4, 1), "[core]\n", {}),
        ((4, 6, 0), "; [core]\n[path]\nocf_root = /usr/lib/ocf", ALL),
        ((5, 0, 0), "[core]\n; has_ra_advised_op = no\n[path]\n", {"has_ra_advised_op": "no", **NEWEST}),
        ((5, 0, 0), "[core]\nhas_ra_advised_op = yes\n", {"has_ra_advised_op": "yes", **NEWEST}),
    ],
)
def test_crm_conf_gets_the_habits_of_the_installed_crmsh_once(
    version: tuple[int, ...], before: str, core: dict[str, str]
) -> None:
    after = crmsh_habits.with_habits_of(version, before)
    parser = configparser.ConfigParser()
    parser.read_string(after)
    assert dict(parser["core"]) == core
    assert set(before.splitlines()) <= set(after.splitlines())
    assert crmsh_habits.with_habits_of(version, after) == after


def test_crm_conf_is_restored_if_it_is_removed_with_crmsh(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(crmsh_habits, "installed_crmsh_version", lambda: (5, 0, 0))
    path = tmp_path / "crm.conf"
    path.write_text("[core]\nobscure_pattern = ip\n")
    with crmsh_habits.keeping_crmsh_habits(path):
        path.unlink()
    habits = "has_ra_advised_op = no\ncomplete_clones = yes\nread_stopped_node = yes\n"
    assert path.read_text() == f"[core]\n{habits}obscure_pattern = ip\n"


def test_habits_and_hidden_values_outlive_a_purge_of_crmsh(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    path = tmp_path / "crm.conf"
    monkeypatch.setattr(crmsh_habits, "installed_crmsh_version", lambda: (5, 0, 0))
    monkeypatch.setattr(preferences, "SYSTEM_PREFERENCES_PATH", str(path))
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    path.write_text("[core]\nobscure_pattern = ip\n")
    with crmsh_habits.keeping_crmsh_habits(path):
        pass

    path.unlink()
    assert [preferences.Preferences().get(name) for name in ("complete-clones", "obscure-pattern")] == ["yes", "ip"]
    path.write_text("[core]\n")
    assert preferences.Preferences().choice("complete-clones") is None
