"""The helpers in front of the distribution's agents for databases."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

from standfast.base.operations import RunAgent
from standfast.runtime.agents import redis_link
from standfast.runtime.agents.database_agents import with_database_workarounds
from standfast.runtime.agents.redis_link import is_up_to_date

PROMOTABLE = {"CRM_meta_promoted_max": "1"}


@pytest.mark.parametrize(
    ("agent_type", "parameters", "helper"),
    [
        ("mysql", PROMOTABLE, ("/bin/bash",)),
        ("mysql", {}, ()),
        ("redis", PROMOTABLE, ("standfast.runtime.agents.redis_link",)),
        ("redis", {}, ("standfast.runtime.agents.server_start",)),
    ],
)
def test_each_server_gets_the_helper_that_it_needs(
    tmp_path: Path, agent_type: str, parameters: dict[str, str], helper: tuple[str, ...]
) -> None:
    agent = tmp_path / "resource.d/heartbeat" / agent_type
    agent.parent.mkdir(parents=True)
    agent.touch(0o755)
    environment = (("OCF_RESOURCE_INSTANCE", "db"), *((f"OCF_RESKEY_{name}", value) for name, value in parameters.items()))
    assert with_database_workarounds(RunAgent(1, (str(agent), "start"), environment)).argv[-3:] == (*helper, str(agent), "start")


@pytest.mark.parametrize(("link", "silence_s", "follows"), [("up", 9, True), ("up", 21, False), ("down", -1, False)])
def test_redis_replica_follows_only_while_it_hears_its_primary(link: str, silence_s: int, *, follows: bool) -> None:
    assert is_up_to_date(f"role:slave\r\nmaster_link_status:{link}\r\nmaster_last_io_seconds_ago:{silence_s}\r\n") is follows


@pytest.mark.parametrize(("primaries", "demoted", "is_recorded"), [("n2", " ", True), (" ", " ", False), ("n2", "n2", False)])
def test_redis_replica_starts_with_the_primary_that_the_cluster_knows(
    tmp_path: Path, primaries: str, demoted: str, *, is_recorded: bool
) -> None:
    calls, tool = tmp_path / "calls", tmp_path / "crm_attribute"
    calls.touch()
    tool.write_text(f'#!/bin/sh\nprintf "%s\\n" "$*" >> {calls}\n')
    tool.chmod(0o755)
    parameters = {"CRM_meta_on_node": "n1", "CRM_meta_notify_master_uname": primaries, "CRM_meta_notify_demote_uname": demoted}
    parameters["config"] = str(tmp_path / "missing")
    environment = {f"OCF_RESKEY_{name}": value for name, value in parameters.items()}
    redis_link.main(str(tool), "start", environment | {"OCF_RESOURCE_INSTANCE": "db", "HA_SBIN_DIR": str(tmp_path)})
    recorded = ["-n db_REPL_INFO --type crm_config -s redis_replication -v n2"] if is_recorded else []
    assert calls.read_text().splitlines() == [
        "-n db-hears -l reboot -v (unknown)",
        "-n db-follows -l reboot -v 0",
        *recorded,
        "start",
    ]


@pytest.mark.parametrize(
    ("source", "recorded", "its_role", "is_connected"),
    [
        ("no-such-master", "n2", "master", True),
        ("no-such-master", "n2", "slave", False),
        ("no-such-master", "n1", "master", False),
        ("n2", "n2", "master", False),
    ],
)
def test_redis_replica_that_has_missed_a_promotion_follows_only_a_running_primary(
    tmp_path: Path, source: str, recorded: str, its_role: str, *, is_connected: bool
) -> None:
    local = f"printf 'role:slave\\nmaster_host:{source}\\nmaster_link_status:down\\n'"
    client = f'case "$*" in -h*) echo role:{its_role} ;; *info*) {local} ;; *"replicaof n2 6379") touch {tmp_path}/done ;; esac'
    for name, text in (("crm_attribute", f"echo {recorded}"), ("redis-cli", client)):
        (tmp_path / name).write_text(f"#!/bin/sh\n{text}\n")
        (tmp_path / name).chmod(0o755)
    parameters = {"CRM_meta_on_node": "n1", "CRM_meta_interval": "10000", "config": "/dev/null"}
    parameters["client_bin"] = str(tmp_path / "redis-cli")
    environment = {f"OCF_RESKEY_{name}": value for name, value in parameters.items()}
    redis_link.main("/bin/true", "monitor", environment | {"HA_SBIN_DIR": str(tmp_path)})
    assert (tmp_path / "done").exists() == is_connected


@pytest.mark.slow
@pytest.mark.parametrize(
    ("status", "score", "said"),
    [
        ("STREAMING|SYNC", "100", "promote"),
        ("DISCONNECT", "100", "it may lack rows that the last primary has acknowledged"),
        ("DISCONNECT", "1000", "promote"),
    ],
)
def test_outdated_pgsql_replica_is_promoted_only_if_an_administrator_has_set_its_score(
    tmp_path: Path, status: str, score: str, said: str
) -> None:
    agent = tmp_path / "resource.d/heartbeat/pgsql"
    agent.parent.mkdir(parents=True)
    for path, text in ((agent, "echo $1"), (tmp_path / "crm_attribute", f"test $2 = forever && echo '{status}' || echo {score}")):
        path.write_text(f"#!/bin/sh\n{text}\n")
        path.chmod(0o755)
    environment = {"HA_SBIN_DIR": str(tmp_path), "OCF_RESKEY_rep_mode": "sync", "OCF_RESKEY_CRM_meta_on_node": "n1"}
    effect = with_database_workarounds(RunAgent(1, (str(agent), "promote"), tuple(environment.items())))
    done = subprocess.run(effect.argv, env=environment, capture_output=True, text=True, check=False)
    assert (done.stderr if done.returncode else done.stdout).strip() == said


@pytest.mark.slow
@pytest.mark.parametrize(
    ("helper", "action", "role", "code"),
    [
        ("former_primary", "monitor", "", 0),
        ("mariadb_roles", "monitor", "Promoted", 8),
        ("mariadb_roles", "monitor", "", 0),
        ("mariadb_roles", "promote", "", 1),
    ],
)
def test_manager_of_level_7_finds_its_servers_healthy_while_the_upgrade_is_unpacked(
    helper: str, action: str, role: str, code: int
) -> None:
    environment = {"OCF_RESKEY_CRM_meta_interval": "5000", "OCF_RESKEY_CRM_meta_role": role}
    command = [sys.executable, "-m", f"standfast.runtime.agents.{helper}", "/bin/true", action]
    assert subprocess.run(command, env=environment, capture_output=True, check=False).returncode == code
