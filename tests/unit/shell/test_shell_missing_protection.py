"""Tests that `crm verify` reports missing data protection, and that the commands it suggests add that protection."""

from __future__ import annotations

import re
import shlex

import pytest
from lxml import etree

from standfast.tools.pacemaker import crm_verify
from standfast.tools.xml_input import CibInput
from tests.unit.shell.shell_rig import SESSION, Shell

DISK = "ocf:heartbeat:Filesystem params device=/dev/sdb1 directory=/srv/data fstype=ext4"
MYSQL = "ocf:heartbeat:mysql params replication_user=repl replication_passwd=x"
CLONE = "meta promotable=true notify=true"
MONITORS = "op monitor interval=10s timeout=30s op monitor interval=5s role=Promoted timeout=30s"
LACKS = {
    "disk": [f"primitive data {DISK} op monitor interval=20s timeout=40s"],
    "disk without a monitor": [f"primitive data {DISK}"],
    "disk of a template": [f"rsc_template disks {DISK} op monitor interval=20s timeout=40s", "primitive data @disks"],
    "disk in a group": [f"primitive data.1 {DISK} op monitor interval=20s timeout=40s", "group g data.1"],
    "disk that stays for ever": [f"primitive data {DISK} op monitor interval=20s timeout=40s OCF_CHECK_LEVEL=20"],
    "mariadb": [f"primitive db {MYSQL} {MONITORS}", f"clone db-clone db {CLONE}"],
    "mariadb that checks": [f"primitive db {MYSQL} {MONITORS} OCF_CHECK_LEVEL=10", f"clone db-clone db {CLONE}"],
    "postgresql": ["primitive db ocf:heartbeat:pgsql params rep_mode=sync", "clone db-clone db meta promotable=true"],
}
HEALTHY = {
    "disk of one's own choice": [f"primitive data {DISK} op monitor interval=20s OCF_CHECK_LEVEL=0"],
    "threshold for all": [
        f"primitive data {DISK} op monitor interval=20s OCF_CHECK_LEVEL=20",
        "rsc_defaults migration-threshold=3",
    ],
    "files of a server": ["primitive data Filesystem params device=nas:/x directory=/srv fstype=nfs op monitor interval=20s"],
    "one mariadb": [f"primitive db {MYSQL} {MONITORS}"],
    "one postgresql": ["primitive db ocf:heartbeat:pgsql op monitor interval=10s"],
}
CODES = ("is not moved to another host", "is considered eligible to take over", "do not learn which")


def configured() -> Shell:
    """Return a configured shell in force mode, so that it also accepts agents that are not installed here."""
    shell = Shell(is_forced=True)
    assert shell.file(SESSION, "configure")[0]
    shell.session.has_ended = False
    return shell


def told(err: str) -> list[str]:
    return [line for line in err.splitlines() if any(words in line for words in CODES)]


@pytest.mark.parametrize("name", LACKS)
def test_commands_suggested_by_verify_add_the_missing_data_protection(name: str) -> None:
    shell = configured()
    for line in LACKS[name]:
        assert shell.run("configure", *shlex.split(line))[0]
    before = shell.run("verify")
    (line,) = told(before[2])
    commands = re.search(r" \((crm .*)\)$", line)
    assert commands is not None, line
    for command in commands.group(1).split("; "):
        good, _, err = shell.run(*shlex.split(command)[1:])
        assert good, err
    after = shell.run("verify")
    assert told(after[2]) == []
    assert before[:2] == after[:2], "neither the exit code nor stdout has changed"


def test_crm_verify_reports_missing_data_protection_only_in_verbose_text_mode(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    shell = configured()
    assert shell.run("configure", *shlex.split(LACKS["disk"][0]))[0]
    cib = etree.tostring(shell.manager.tree())
    monkeypatch.setattr(crm_verify, "read_live_cib", lambda _tool: CibInput(cib))
    capsys.readouterr()
    for words, is_told in ((["-L"], False), (["-LV"], True), (["-LVq"], False), (["-LV", "--output-as=xml"], False)):
        assert crm_verify.main(words) == 0
        out, err = capsys.readouterr()
        assert bool(told(err)) == is_told, words
        assert told(out) == []


@pytest.mark.parametrize("name", HEALTHY)
def test_verify_gives_no_data_protection_warning_for_a_safe_configuration(name: str) -> None:
    shell = configured()
    for line in HEALTHY[name]:
        assert shell.run("configure", *shlex.split(line))[0]
    assert told(shell.run("verify")[2]) == []


@pytest.mark.parametrize("kind", ["filesystem", "mariadb", "postgresql"])
def test_verify_gives_no_data_protection_warning_for_resources_created_by_built_in_scripts(kind: str) -> None:
    given = {
        "filesystem": ["device=/dev/sdb1", "directory=/srv/data", "fstype=xfs", "split-brain=corrupt-data"],
        "mariadb": ["password=x", "virtual-ip:ip=192.0.2.9"],
        "postgresql": ["nodes=test-node-1 test-node-2", "virtual-ip:ip=192.0.2.9"],
    }
    shell = configured()
    assert shell.run("script", "run", kind, "id=svc", *given[kind])[0]
    assert told(shell.run("verify")[2]) == []


@pytest.mark.parametrize(
    ("lines", "said"),
    [
        ([f"primitive db {MYSQL} op start timeout=120s"], "120s"),
        (["primitive db systemd:mariadb"], "20s"),
        (["primitive db ocf:heartbeat:galera", "op_defaults timeout=10min"], "600s"),
        (["primitive db systemd:mariadb.service", "op_defaults timeout=15min"], ""),
        ([f"primitive db {MYSQL} op start timeout=900s"], ""),
        (["primitive db systemd:postgresql"], ""),
    ],
)
def test_verify_warns_if_a_start_timeout_could_interrupt_mariadb_recovery(lines: list[str], said: str) -> None:
    shell = configured()
    for line in lines:
        assert shell.run("configure", *shlex.split(line))[0]
    err = shell.run("verify")[2]
    assert re.findall(r"WARNING: db: a start timeout of (\w+) may interrupt", err) == ([said] if said else [])
    if command := re.search(r"\(crm (configure set db\.start.*)\)", err):
        assert shell.run(*command[1].split())[0]
        assert "may interrupt" not in shell.run("verify")[2]
