"""Secrets stored by cibsecret replace their placeholders in the input of resource agents and fence agents."""

from __future__ import annotations

import hashlib
from pathlib import Path

import pytest

from standfast.base.operations import RunAgent
from standfast.host.secret_files import SecretMissing
from standfast.runtime.agents.agent_processes import with_secrets_resolved

AGENT = RunAgent(1, ("/a",), (("OCF_RESKEY_ip", "1"), ("OCF_RESKEY_password", "lrm://")), resource="db")
FENCE = RunAgent(-1, ("/f",), (), b"action=off\npassword=lrm://\n", secrets_of="ipmi")


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    """Return a folder with two secrets. The first ends in a newline, as if written with an editor."""
    for owner, value in (("db", "hush=1\n"), ("ipmi", "off!")):
        (tmp_path / owner).mkdir()
        (tmp_path / owner / "password").write_text(value)
        (tmp_path / owner / "password.sign").write_text(hashlib.md5(value.strip().encode()).hexdigest() + "\n")
    return tmp_path


def test_agent_receives_the_values_of_its_secret_parameters(folder: Path) -> None:
    assert dict(with_secrets_resolved(AGENT, folder).environment) == {"OCF_RESKEY_ip": "1", "OCF_RESKEY_password": "hush=1"}
    assert with_secrets_resolved(FENCE, folder).stdin == b"action=off\npassword=off!\n"


def test_agent_without_secret_parameters_is_passed_through_unchanged() -> None:
    plain = RunAgent(1, ("/a",), (("OCF_RESKEY_ip", "1"),), b"x=1\n")
    assert with_secrets_resolved(plain, Path("/nonexistent")) is plain


@pytest.mark.parametrize("fault", ["missing", "changed", "unsigned", "outside"])
def test_missing_or_tampered_secret_keeps_the_agent_from_running(folder: Path, fault: str) -> None:
    path, owner = folder / "db" / "password", "db"
    if fault == "missing":
        path.unlink()
    elif fault == "changed":
        path.write_text("other")
    elif fault == "unsigned":
        path.with_name("password.sign").unlink()
    else:
        owner = "../ipmi"
    with pytest.raises(SecretMissing, match="the secret password of"):
        with_secrets_resolved(RunAgent(1, ("/a",), AGENT.environment, resource=owner), folder)


def test_stop_runs_despite_a_missing_secret_and_still_gets_the_other_secrets(folder: Path) -> None:
    values = (*AGENT.environment, ("OCF_RESKEY_token", "lrm://"))
    stop = with_secrets_resolved(RunAgent(1, ("/a", "stop"), values, resource="db"), folder)
    assert dict(stop.environment) == {"OCF_RESKEY_ip": "1", "OCF_RESKEY_password": "hush=1", "OCF_RESKEY_token": "lrm://"}
    with pytest.raises(SecretMissing, match="the secret token of db"):
        with_secrets_resolved(RunAgent(1, ("/a", "monitor"), values, resource="db"), folder)
