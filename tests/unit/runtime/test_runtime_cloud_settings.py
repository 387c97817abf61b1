"""Errors about clouds.yaml name the file, the position and the clouds in it, but never quote its values."""

from __future__ import annotations

import os
import random
from pathlib import Path
from typing import Any

import pytest

from standfast.openstack.openstack_effects import HttpFault
from standfast.runtime.cloud_worker import CloudApiClient

pytest.importorskip("openstack.config")
pytestmark = pytest.mark.filterwarnings("ignore")  # the OpenStack libraries emit warnings

SECRET = "hunter2"
GOOD = f"""
clouds:
  lab:
    auth: {{auth_url: "http://127.0.0.1:9/v3", username: owner, password: {SECRET}, project_name: p}}
  bare: {{}}
"""


@pytest.fixture
def file(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    for name in [name for name in os.environ if name.startswith("OS_")]:
        monkeypatch.delenv(name)
    monkeypatch.chdir(tmp_path)
    path = tmp_path / "creds.yaml"
    monkeypatch.setenv("OS_CLIENT_CONFIG_FILE", str(path))
    return path


def ask(cloud: str = "lab") -> dict[str, Any]:
    request = {"service": "network", "method": "GET", "path": "/v2.0/ports", "query": (), "timeout_ms": 1000}
    return CloudApiClient(cloud).call(request)


@pytest.mark.parametrize(
    ("text", "told"),
    [
        (f"clouds:\n  lab: [\n  password: {SECRET}", "is not YAML (line 3, column 20)"),
        (f"clouds:\n  lab:\n    password: *{SECRET}\n", "is not YAML (line 3, column 15)"),
        ("clouds: 7\n", "has no section clouds with names in it"),
        ("", "has no section clouds with names in it"),
        ("- a\n- b\n", "has no section clouds with names in it"),
    ],
)
def test_broken_clouds_yaml_is_reported_by_position_without_quoting_its_contents(file: Path, text: str, told: str) -> None:
    file.write_text(text)
    answer = ask()
    assert (answer["fault"], answer["detail"]) == (HttpFault.SETTINGS, f"{file} {told}")


def test_missing_unreadable_or_binary_clouds_yaml_gets_a_specific_error(file: Path) -> None:
    assert ask()["detail"] == f"there is no clouds.yaml; looked for {file}"
    file.mkdir()
    assert ask()["detail"] == f"{file} cannot be read: Is a directory"
    file.rmdir()
    file.write_bytes(b"clouds: \xff\xfe")
    assert ask()["detail"] == f"{file} is not UTF-8 text"
    assert ask("envvars")["fault"] is HttpFault.SETTINGS


def test_unknown_cloud_name_is_reported_with_the_available_names(file: Path) -> None:
    file.write_text(GOOD)
    assert ask("lba")["detail"] == f"no cloud lba in {file}; it has bare, lab"
    assert ask("bare")["fault"] is HttpFault.SETTINGS
    assert ask()["fault"] is HttpFault.UNREACHABLE, "the file is in order, and nobody answers there"


def test_error_names_the_clouds_file_that_is_actually_read(tmp_path: Path, file: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    from openstack.config import loader

    monkeypatch.delenv("OS_CLIENT_CONFIG_FILE")
    first, second = tmp_path / "clouds.yml", tmp_path / "etc.yaml"
    monkeypatch.setattr(loader, "CONFIG_FILES", [str(tmp_path / "clouds.yaml"), str(first), str(second)])
    second.write_text(GOOD)
    assert ask("lba")["detail"] == f"no cloud lba in {second}; it has bare, lab"
    first.write_text("clouds:\n  other: {}\n")
    assert ask()["detail"] == f"no cloud lab in {first}; it has other"


def test_errors_about_a_corrupted_clouds_yaml_never_contain_the_password(file: Path) -> None:
    draw = random.Random(5)
    for _ in range(60):
        text = list(GOOD)
        for _ in range(draw.randrange(1, 6)):
            text[draw.randrange(len(text))] = draw.choice("[]{}:*&!|>%@`'\"\n\t -#,\0")
        file.write_text("".join(text))
        answer = ask()
        assert answer["status"] == 0
        assert "hunter" not in answer["detail"]
