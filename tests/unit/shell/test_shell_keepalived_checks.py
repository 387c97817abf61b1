"""`crm doctor` tells a migrated pair if its remaining keepalived would not survive a reboot."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

from standfast.crm_language.configuration import Configuration
from standfast.shell.hosts import keepalived_checks
from tests.unit.crm_language.keepalived.imports import imported, instance

BALANCER = "virtual_server 192.0.2.100 80 {\n}\n"
NEEDS_KEEPALIVED = Configuration(imported(instance() + BALANCER).cib())


@pytest.fixture
def conf(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setattr(keepalived_checks, "has_systemd", lambda: True)
    monkeypatch.setattr(keepalived_checks, "run_systemctl", lambda *_, **__: (0, "enabled"))
    return tmp_path / "keepalived.conf"


def codes(conf: Path, configuration: Configuration = NEEDS_KEEPALIVED) -> list[str]:
    return [each.code for each in keepalived_checks.keepalived_findings(configuration, "lily", str(conf))]


@pytest.mark.parametrize("text", ["", "global_defs {\n    router_id web\n}", "# vrrp_instance web {\n"])
def test_file_with_nothing_to_run_is_a_problem_until_the_advice_is_followed(text: str, conf: Path) -> None:
    conf.write_text(text)
    assert codes(conf, Configuration(imported(instance()).cib())) == []
    (finding,) = keepalived_checks.keepalived_findings(NEEDS_KEEPALIVED, "lily", str(conf))
    subprocess.run(["sh", "-c", finding.advice.commands[0]], check=True)
    assert codes(conf) == []


def test_load_balancer_is_a_problem_only_if_it_does_not_start_at_boot(conf: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    conf.write_text(BALANCER)
    assert codes(conf) == []
    monkeypatch.setattr(keepalived_checks, "run_systemctl", lambda *_, **__: (1, "disabled"))
    assert codes(conf) == ["keepalived.disabled"]
