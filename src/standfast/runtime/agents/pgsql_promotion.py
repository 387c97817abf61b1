"""Keeps the agent ocf:heartbeat:pgsql from promoting a replica that its primary has recorded as out of date.

The primary's agent takes the score away too, but not from a node that crm_mon does not show as online, as while the primary's
manager restarts. A score that an administrator has set to another value still forces the promotion.
"""

from __future__ import annotations

import os
import subprocess
import sys
from collections.abc import Mapping

from standfast.base.database_records import DATA_STATUS_SUFFIX, promotable_pgsql_statuses
from standfast.runtime.agents.helper_environment import agent_parameters, resource_id

COMMAND_TIMEOUT_S = 5.0
_REPLICA_SCORE, _NO_PROMOTION = "100", "-INFINITY"
"""The promotion scores that the agent of a primary gives to a replica."""


def main(agent: str, action: str, environment: Mapping[str, str]) -> None:
    """Exit with a failure, or else become the agent."""
    parameters, resource = agent_parameters(environment), resource_id(environment)

    def attribute(lifetime: str, name: str, *words: str) -> str:
        command = [f"{environment.get('HA_SBIN_DIR', '/usr/sbin')}/crm_attribute", "-l", lifetime]
        command += ["-N", parameters.get("CRM_meta_on_node", "").lower(), "-n", name, *words]
        try:
            return subprocess.run(command, capture_output=True, text=True, check=True, timeout=COMMAND_TIMEOUT_S).stdout.strip()
        except (OSError, subprocess.SubprocessError):
            return ""

    is_outdated = attribute("forever", resource + DATA_STATUS_SUFFIX, "-G", "-q") not in promotable_pgsql_statuses(parameters)
    if is_outdated and attribute("reboot", f"master-{resource}", "-G", "-q") == _REPLICA_SCORE:
        attribute("reboot", f"master-{resource}", "-v", _NO_PROMOTION)
        sys.exit(f"{environment.get('OCF_EXIT_REASON_PREFIX', '')}it may lack rows that the last primary has acknowledged")
    os.execve(agent, [agent, action], environment)


if __name__ == "__main__":
    main(sys.argv[1], sys.argv[2], os.environ)
