"""Tests of the output of `crm web` and of the files that it writes."""

from __future__ import annotations

from pathlib import Path

import pytest

from standfast.client import web_page
from standfast.shell.levels import web as level_web
from tests.unit.shell.shell_rig import Shell

ANSWER = {"address": "http://localhost:7630/", "fingerprint": "", "ticket": "k7dq-2mfa-9xtu-w3pb", "users": ["root"]}


@pytest.fixture
def files(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> tuple[Path, Path]:
    """Redirect the options file and the certificate to a temporary directory, and return both paths."""
    made = tmp_path / "options", tmp_path / "standfast" / "web.pem"
    monkeypatch.setattr(level_web, "OPTIONS_FILE", made[0])
    monkeypatch.setattr(level_web, "CERTIFICATE_FILE", made[1])
    return made


def test_web_open_prints_a_login_link(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(web_page, "log_in", lambda: ANSWER)
    good, out, err = Shell().run("web", "open")
    assert (good, out) == (True, "http://localhost:7630/#k7dq-2mfa-9xtu-w3pb\n")
    assert "ssh -L 7630:localhost:7630" in err


def test_web_status_lists_the_logged_in_users(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(web_page, "query_web_service_status", lambda: ANSWER)
    assert "Logged in: root" in Shell().run("web", "status")[1]


def test_web_enable_creates_a_certificate_for_a_non_loopback_address(files: tuple[Path, Path], systemctl: Path) -> None:
    options, certificate = files
    assert Shell().run("web", "enable", "127.0.0.1:80")[0]
    assert systemctl.read_text() == "enable standfast-web.service\nrestart standfast-web.service\n"
    assert (options.read_text(), certificate.exists()) == ('OPTIONS="--listen 127.0.0.1:80"\n', False)
    assert Shell().run("web", "enable", "::")[0]
    assert (options.read_text(), certificate.exists()) == ('OPTIONS="--listen [::]:7630"\n', True)
    assert Shell().run("web", "enable", "0.0.0.0")[0]  # succeeds although a certificate already exists
    good, _, err = Shell().run("web", "enable", "here:there")
    assert (good, "is not an address" in err) == (False, True)
