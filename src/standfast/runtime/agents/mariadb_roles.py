"""Stands in for a helper of protocol level 7, which a manager of that level still calls until its upgrade restarts it.

Without this module, the monitor of a healthy MariaDB would fail while the package is unpacked. It leaves the replication as it
is, so a primary keeps waiting for its replica. It goes with level 7.
"""

from __future__ import annotations

import contextlib
import os
import signal
import subprocess
import sys
from collections.abc import Mapping
from pathlib import Path

from standfast.base.database_records import MYSQL_PARAMETER_DEFAULTS
from standfast.base.operations import Rc
from standfast.runtime.agents.helper_environment import PARAMETER_PREFIX, agent_parameters

_CLONE_MARKS = tuple(f"{PARAMETER_PREFIX}CRM_meta_{name}" for name in ("promotable", "promoted_max", "master_max"))
"""Without these, the agent does not touch the replication."""


def main(agent: str, action: str, environment: Mapping[str, str]) -> int:
    parameters = MYSQL_PARAMETER_DEFAULTS | agent_parameters(environment)
    if action == "demote":  # Any other end would commit what waits for a lost replica.
        with contextlib.suppress(OSError, ValueError):
            pid = int(Path(parameters["pid"]).read_text())
            if Path(f"/proc/{pid}/comm").read_text().strip() == "mariadbd":
                os.kill(pid, signal.SIGKILL)
    if action in ("demote", "notify"):
        return Rc.OK
    if action == "stop" or (action == "monitor" and parameters.get("CRM_meta_interval", "0") != "0"):
        code = subprocess.call([agent, action], env={key: value for key, value in environment.items() if key not in _CLONE_MARKS})
        is_primary = action == "monitor" and parameters.get("CRM_meta_role") in ("Promoted", "Master")
        return Rc.RUNNING_PROMOTED if is_primary and code == Rc.OK else code
    sys.stderr.write(f"{environment.get('OCF_EXIT_REASON_PREFIX', '')}Standfast is being upgraded on this host\n")
    return Rc.UNKNOWN_ERROR


if __name__ == "__main__":
    sys.exit(main(sys.argv[1], sys.argv[2], os.environ))
