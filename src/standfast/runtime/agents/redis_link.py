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

from standfast.runtime.agents.helper_environment import agent_parameters, notification, resource_id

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
    code = subprocess.call([agent, action], env=environment)
    with contextlib.suppress(OSError, subprocess.SubprocessError):
        if "role:" in (info := _replication_info(agent_parameters(environment))):
            tool = f"{environment.get('HA_SBIN_DIR', '/usr/sbin')}/crm_attribute"
            _run([tool, "-l", "reboot", "-n", f"{resource_id(environment)}-follows", "-v", str(int(is_up_to_date(info)))], {})
    return code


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
