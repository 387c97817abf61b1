"""Writes the settings of a Galera server, and lets the agent ocf:heartbeat:galera begin without the hosts that have no data."""

from __future__ import annotations

import os
import re
import subprocess
import sys
from collections.abc import Mapping
from typing import NoReturn

from standfast.base.database_records import awaited_copy_constraint_id
from standfast.host import galera_server
from standfast.runtime.agents.helper_environment import PARAMETER_PREFIX, agent_parameters, resource_id
from standfast.runtime.agents.protected_start import FAILED, prepare_server

COMMAND_TIMEOUT_S = 5.0


def main(agent: str, action: str, environment: Mapping[str, str]) -> NoReturn:
    parameters, name = agent_parameters(environment), resource_id(environment)
    node = parameters.get("CRM_meta_on_node", "")

    def prepare() -> str:
        if not (obstacle := galera_server.obstacle()):
            galera_server.write_settings(name, parameters, node)
        return obstacle

    if action == "start" and not prepare_server(environment, prepare):
        sys.exit(FAILED)
    # The agent waits until every member has said how new its data is. A host that awaits its first copy never does.
    constraints = _constraint_ids(environment)
    members = galera_server.member_names(parameters)
    with_data = [each for each in members if each == node or awaited_copy_constraint_id(name, each) not in constraints]
    address = {PARAMETER_PREFIX + "wsrep_cluster_address": f"gcomm://{','.join(with_data)}"} if with_data != members else {}
    os.execve(agent, [agent, action], {**environment, **address})


def _constraint_ids(environment: Mapping[str, str]) -> list[str]:
    """Return the ids of the constraints, or none if the cluster does not answer. The agent then waits for all members."""
    command = [f"{environment.get('HA_SBIN_DIR', '/usr/sbin')}/cibadmin", "-Q", "-o", "constraints"]
    try:
        xml = subprocess.run(command, capture_output=True, text=True, check=True, timeout=COMMAND_TIMEOUT_S).stdout
    except (OSError, subprocess.SubprocessError):
        return []
    return re.findall(r'<rsc_location\b[^>]*?\sid="([^"]*)"', xml)


if __name__ == "__main__":
    main(sys.argv[1], sys.argv[2], os.environ)
