"""Makes a Redis replica follow its primary, and publishes whether it does. The agent ocf:heartbeat:redis does not check that.

Without this, a replica whose connection broke long ago would look healthy, and would be promoted. A replica cannot tell a
broken link from a dead primary, so the primary also publishes whom it hears.
"""

from __future__ import annotations

import contextlib
import os
import re
import subprocess
import sys
import syslog
from collections.abc import Mapping

from standfast.base.database_records import REDIS_PARAMETER_DEFAULTS
from standfast.base.heard_replicas import HEARD_REPLICAS_ATTRIBUTE_SUFFIX, HEARD_REPLICAS_UNKNOWN, NO_REPLICA_IS_HEARD
from standfast.base.node_attributes import REPLICA_IN_SYNC_ATTRIBUTE_SUFFIX
from standfast.host.redis_server import RedisServer
from standfast.runtime.agents.helper_environment import (
    PARAMETER_PREFIX,
    agent_parameters,
    has_replication_key,
    other_notified_nodes,
    resource_id,
)
from standfast.runtime.agents.protected_start import FAILED, prepare_server
from standfast.runtime.agents.server_start import start_redis

SILENCE_S_MAX = 20
"""A primary pings its replicas every 10 s. Redis itself gives up a silent connection only after a minute (repl-timeout)."""
LAG_S_MAX = 9
"""A replica confirms every second. With the primary's monitor of 5 s, this bounds the writes that a promoted replica can lack.

It exceeds the cluster's timeout, so that a primary whose cable was pulled has handed over before it would drop its replica.
"""
COMMAND_TIMEOUT_S = 5.0
_LAST_PRIMARY = ("_REPL_INFO", "--type", "crm_config", "-s", "redis_replication")
"""Where the agent records the node that it has promoted last."""


def is_up_to_date(replication_info: str) -> bool:
    """Return True if the output of `INFO replication` is that of a primary, or of a replica that hears its primary."""
    said = _fields(replication_info)
    silence = said.get("master_last_io_seconds_ago", "")
    is_heard = said.get("master_link_status") == "up" and silence.isdecimal() and int(silence) <= SILENCE_S_MAX
    return said.get("role") == "master" or is_heard


def heard_replicas(replication_info: str) -> str:
    """Return the value of the node attribute ID-hears for this output of a primary's `INFO replication`.

    A replica is heard if it has loaded the data, and has lately confirmed how far it has come.
    """
    rows = (value for name, value in _fields(replication_info).items() if re.fullmatch(r"slave\d+", name))
    replicas = [dict(pair.partition("=")[::2] for pair in row.split(",")) for row in rows]
    heard = sorted(each["ip"] for each in replicas if each["state"] == "online" and int(each["lag"]) <= LAG_S_MAX)
    # Without `replica-announce-ip`, the primary has only addresses.
    is_named = not any(re.fullmatch(r"[\d.]+|.*:.*", name) for name in heard)
    return (",".join(heard) or NO_REPLICA_IS_HEARD) if is_named else HEARD_REPLICAS_UNKNOWN


def main(agent: str, action: str, environment: Mapping[str, str]) -> int:
    """Run an action of the agent, and then set the node attributes ID-follows and ID-hears. Return the agent's exit code."""
    parameters = agent_parameters(environment)
    if action == "start" and has_replication_key(parameters) and not prepare_server(environment, lambda: _protect(environment)):
        return FAILED
    with contextlib.suppress(OSError):
        if port := RedisServer(parameters).tls_port:
            environment = {**environment, PARAMETER_PREFIX + "port": port}  # The agent uses its port only for replication.
    if action in ("start", "demote"):
        with contextlib.suppress(OSError, subprocess.SubprocessError):
            _publish(environment, HEARD_REPLICAS_ATTRIBUTE_SUFFIX, HEARD_REPLICAS_UNKNOWN)
    if action == "start":
        with contextlib.suppress(OSError, subprocess.SubprocessError):
            _publish(environment, REPLICA_IN_SYNC_ATTRIBUTE_SUFFIX, "0")
            _record_running_primary(environment)
    code = start_redis(agent, environment) if action == "start" else subprocess.call([agent, action], env=environment)
    if action != "demote":
        with contextlib.suppress(OSError, subprocess.SubprocessError):
            _publish_replication(environment, is_monitor=action == "monitor")
    return code


def _protect(environment: Mapping[str, str]) -> str:
    parameters = agent_parameters(environment)
    server = RedisServer(parameters)
    if obstacle := server.obstacle():
        return obstacle
    # A host that has joined the cluster may have data of its own, which the copy from the primary would replace.
    if not server.tls_port and other_notified_nodes(parameters, "master") and server.has_data():
        syslog.syslog(f"{resource_id(environment)}: this host's earlier data is in {server.set_data_aside()}")
    server.protect(resource_id(environment), parameters["CRM_meta_on_node"])
    return ""


def _publish_replication(environment: Mapping[str, str], *, is_monitor: bool) -> None:
    try:
        server = RedisServer(agent_parameters(environment))
    except FileNotFoundError:
        if is_monitor:  # The agent has found its settings elsewhere. Without them, nothing is known against the replica.
            _crm_attribute(environment, REPLICA_IN_SYNC_ATTRIBUTE_SUFFIX, "-l", "reboot", "-D")
        return
    info = server.ask("info", "replication")
    if "role:" not in info:
        return
    _publish(environment, REPLICA_IN_SYNC_ATTRIBUTE_SUFFIX, str(int(is_up_to_date(info))))
    if is_monitor and _fields(info)["role"] == "master":
        _publish(environment, HEARD_REPLICAS_ATTRIBUTE_SUFFIX, heard_replicas(info))
    elif is_monitor:
        _follow_missed_promotion(environment, _fields(info))


def _record_running_primary(environment: Mapping[str, str]) -> None:
    """Correct the property from which the agent learns whom to follow.

    A former primary that returns after `crm node accept-old-data` brings its own name along, and would follow nobody.
    """
    parameters = agent_parameters(environment)
    primaries = other_notified_nodes(parameters, "master")
    if len(primaries) == 1 and not parameters.get("CRM_meta_notify_demote_uname", "").strip():
        _crm_attribute(environment, *_LAST_PRIMARY, "-v", primaries[0])


def _follow_missed_promotion(environment: Mapping[str, str], replication: Mapping[str, str]) -> None:
    """Connect a replica to the last primary, if it was away during that promotion. The agent only reacts to the notification.

    The replica discards its data, so the cluster's record and the server itself must both say that it is the primary.
    """
    parameters = REDIS_PARAMETER_DEFAULTS | agent_parameters(environment)
    is_probe = parameters.get("CRM_meta_interval", "0") == "0"
    if replication.get("master_link_status") != "down" or is_probe or "tunnel_port_map" in parameters:
        return
    primary = _crm_attribute(environment, *_LAST_PRIMARY, "--query", "-q").strip()
    if primary in ("", replication.get("master_host"), parameters.get("CRM_meta_on_node")):
        return
    server = RedisServer(parameters)
    if _fields(server.ask("info", "replication", host=primary)).get("role") == "master":
        syslog.syslog(f"{resource_id(environment)}: Redis has missed the promotion of {primary}, and now follows it")
        server.ask("replicaof", primary, parameters["port"])


def _fields(replication_info: str) -> dict[str, str]:
    return {name: value for name, _, value in (line.partition(":") for line in replication_info.splitlines())}


def _crm_attribute(environment: Mapping[str, str], name_suffix: str, *arguments: str) -> str:
    tool = f"{environment.get('HA_SBIN_DIR', '/usr/sbin')}/crm_attribute"
    command = [tool, "-n", resource_id(environment) + name_suffix, *arguments]
    return subprocess.run(command, capture_output=True, text=True, check=True, timeout=COMMAND_TIMEOUT_S).stdout


def _publish(environment: Mapping[str, str], name_suffix: str, value: str) -> None:
    _crm_attribute(environment, name_suffix, "-l", "reboot", "-v", value)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1], sys.argv[2], os.environ))
