"""A database whose server dies during its start fails at once, with the server's own reason."""

from __future__ import annotations

import getpass
import subprocess
from pathlib import Path

import pytest

from standfast.base.agent_output import output_in_reason, reason_without_output
from standfast.base.operations import AgentClass, AgentExited, RunAgent
from standfast.executor.exit_status import EXIT_REASON_PREFIX, exit_reason, outcome_of_exit
from standfast.runtime.agents import server_start
from standfast.runtime.agents.database_agents import with_database_workarounds


def program(path: Path, text: str) -> str:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(f"#!/bin/bash\n{text}\n")
    path.chmod(0o755)
    return str(path)


def environment_of(**parameters: object) -> dict[str, str]:
    given = {f"OCF_RESKEY_{name}": str(value) for name, value in parameters.items()}
    return given | {"OCF_EXIT_REASON_PREFIX": EXIT_REASON_PREFIX, "PATH": "/usr/bin:/bin"}


@pytest.mark.slow
@pytest.mark.parametrize("mode", ["none", "sync"])
def test_postgresql_with_a_typo_fails_with_the_new_lines_of_its_log(tmp_path: Path, mode: str) -> None:
    (log := tmp_path / "log").write_text("2027-01-01 03:00:00.001 UTC [7] FATAL:  of last week\n")
    complaint = "2027-01-04 03:00:00.001 UTC [9] FATAL:  the file contains errors"
    pg_ctl = program(tmp_path / "pg_ctl", f'echo "{complaint}" >> {log}; case "$*" in *" -w "*) exit 1 ;; esac')
    agent = program(tmp_path / "resource.d/heartbeat/pgsql", 'sh -c "$OCF_RESKEY_pgctl -W start" || exit 1')
    environment = environment_of(pgctl=pg_ctl, logfile=log, rep_mode=mode, tmpdir=tmp_path) | {"HA_RSCTMP": str(tmp_path)}
    effect = with_database_workarounds(RunAgent(1, (agent, "start"), tuple(environment.items())))
    done = subprocess.run(effect.argv, env=dict(effect.environment), capture_output=True, check=False)
    reason = exit_reason(done.stderr)
    assert (done.returncode, reason_without_output(reason)) == (1, "PostgreSQL did not start")
    assert output_in_reason(reason) == ("FATAL: the file contains errors",)


def test_postgresql_without_a_log_says_how_to_get_one(tmp_path: Path, capfd: pytest.CaptureFixture[str]) -> None:
    environment = environment_of() | {"OCF_RESOURCE_INSTANCE": "db:0"}
    assert server_start.start_postgresql(program(tmp_path / "pgsql", "exit 1"), environment) == 1
    outcome = outcome_of_exit(AgentClass.OCF, "start", AgentExited(1, 1, b"", capfd.readouterr().err.encode()))
    (line,) = output_in_reason(outcome.reason)
    assert "crm resource param db set logfile /" in line


def test_postgresql_without_a_log_keeps_the_reason_of_its_agent(tmp_path: Path, capfd: pytest.CaptureFixture[str]) -> None:
    agent = program(tmp_path / "pgsql", f'echo "{EXIT_REASON_PREFIX}cannot create recovery.conf" >&2; exit 1')
    assert server_start.start_postgresql(agent, environment_of()) == 1
    assert exit_reason(capfd.readouterr().err.encode()) == "cannot create recovery.conf"


def test_agent_of_postgresql_sees_that_pg_ctl_is_missing(tmp_path: Path) -> None:
    agent = program(tmp_path / "pgsql", 'command -v "${OCF_RESKEY_pgctl%% -*}" || exit 5')
    assert server_start.start_postgresql(agent, environment_of(pgctl=tmp_path / "missing")) == 5


@pytest.mark.parametrize(("servers", "code"), [((), 1), (("redis-server",), 0)])
def test_redis_agent_is_ended_only_if_it_waits_for_a_dead_server(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture[str], servers: tuple[str, ...], code: int
) -> None:
    real = server_start._process_names_and_parents
    processes = lambda: [*(each for each in real() if each[0] == "sleep"), *((name, 1) for name in servers)]  # noqa: E731
    monkeypatch.setattr(server_start, "_process_names_and_parents", processes)
    monkeypatch.setattr(server_start, "LOOK_INTERVAL_S", 0.02)
    server = program(tmp_path / "server", "echo \">>> 'masterauht hush-hush'\nBad directive\" >&2; exit 1")
    agent = program(tmp_path / "redis", f'output="$({server} 2>&1)"; sleep {5 if code else 0.2} >/dev/null 2>&1; exit 0')
    assert server_start.start_redis(agent, environment_of(bin=server, config="/r.conf", user=getpass.getuser())) == code
    assert output_in_reason(exit_reason(capfd.readouterr().err.encode())) == ("/r.conf: masterauht", "Bad directive") * code


@pytest.mark.parametrize(("action", "lines"), [("start", ("no such volume",)), ("monitor", ())])
def test_not_running_is_a_failure_with_output_only_for_a_start(action: str, lines: tuple[str, ...]) -> None:
    outcome = outcome_of_exit(AgentClass.OCF, action, AgentExited(1, 7, b"", b"no such volume\n"))
    assert output_in_reason(outcome.reason) == lines
