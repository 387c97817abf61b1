"""Publishes whether a Redis replica follows its primary, which the agent ocf:heartbeat:redis does not check.

Without this, a replica whose connection broke long ago would look healthy, and would be promoted.
"""

from __future__ import annotations

import contextlib
import os
import re
import subprocess
import sys
from collections.abc import Mapping
from pathlib import Path

from standfast.runtime.agents.helper_environment import agent_parameters, notification, other_notified_nodes, resource_id

SILENCE_S_MAX = 20
"""A primary pings its replicas every 10 s. Redis itself gives up a silent connection only after a minute (repl-timeout)."""
COMMAND_TIMEOUT_S = 5.0


def is_needed(action: str, parameters: Mapping[str, str]) -> bool:
    return action in ("start", "monitor", "promote") or (action == "notify" and notification(parameters) == "post-promote")


def is_up_to_date(replication_info: str) -> bool:
    """Return True if the output of `INFO replication` is that of a primary, or of a replica that hears its primary."""
    said = {name: value for name, _, value in (line.partition(":") for line in replication_info.splitlines())}
    silence = said.get("master_last_io_seconds_ago", "")
    is_heard = said.get("master_link_status") == "up" and silence.isdecimal() and int(silence) <= SILENCE_S_MAX
    return said.get("role") == "master" or is_heard


def main(agent: str, action: str, environment: Mapping[str, str]) -> int:
    """Run an action of the agent, and then set the node attribute ID-follows. Return the agent's exit code."""
    if action == "start":
        _record_running_primary(environment)
    code = subprocess.call([agent, action], env=environment)
    with contextlib.suppress(OSError, subprocess.SubprocessError):
        if "role:" in (info := _replication_info(agent_parameters(environment))):
            _set_attribute(environment, "-follows", str(int(is_up_to_date(info))), "-l", "reboot")
    return code


def _record_running_primary(environment: Mapping[str, str]) -> None:
    """Correct the property from which the agent learns whom to follow.

    A former primary that returns after `crm node accept-old-data` brings its own name along, and would follow nobody.
    """
    parameters = agent_parameters(environment)
    primaries = other_notified_nodes(parameters, "master")
    if len(primaries) == 1 and not parameters.get("CRM_meta_notify_demote_uname", "").strip():
        with contextlib.suppress(OSError, subprocess.SubprocessError):
            _set_attribute(environment, "_REPL_INFO", primaries[0], "--type", "crm_config", "-s", "redis_replication")


def _set_attribute(environment: Mapping[str, str], suffix: str, value: str, *place: str) -> None:
    tool = f"{environment.get('HA_SBIN_DIR', '/usr/sbin')}/crm_attribute"
    _run([tool, *place, "-n", resource_id(environment) + suffix, "-v", value], {})


def _replication_info(parameters: Mapping[str, str]) -> str:
    socket = f"{parameters.get('rundir', '/var/run/redis')}/{parameters.get('socket_name', 'redis.sock')}"
    settings = Path(parameters.get("config", "/etc/redis/redis.conf")).read_text(errors="replace")
    passwords = re.findall(r"(?m)^\s*requirepass\s+(.*\S)", settings)
    login = {"REDISCLI_AUTH": passwords[-1].strip("\"'")} if passwords else {}
    return _run([parameters.get("client_bin", "redis-cli"), "-s", socket, "info", "replication"], login)


def _run(command: list[str], variables: Mapping[str, str]) -> str:
    environment = {**os.environ, **variables}
    return subprocess.run(command, env=environment, capture_output=True, text=True, check=True, timeout=COMMAND_TIMEOUT_S).stdout


if __name__ == "__main__":
    sys.exit(main(sys.argv[1], sys.argv[2], os.environ))
