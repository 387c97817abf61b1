"""Lists the fence agents on this host, and runs them for the command-line tools to get meta-data or validate parameters.

The fencing of nodes, and the choice of a fence device, are in fencing/.
"""

from __future__ import annotations

import os
import subprocess
import sys
from collections.abc import Mapping
from pathlib import Path
from typing import NamedTuple

from standfast.base.agent_names import OWN_FENCE_AGENTS, is_cluster_glue_plugin
from standfast.base.exit_codes import EXIT_NOT_INSTALLED, EXIT_TIMEOUT
from standfast.base.operations import Agent, AgentClass
from standfast.base.report import Refused, error
from standfast.host import installed_agents

FENCE_AGENT_DIR = "/usr/sbin"
AGENT_TIMEOUT_S = 20.0
DUMMY_FENCE_TARGET = "node1"
"""The made-up node name that is passed to a fence agent as its target when its parameters are validated.

Some agents validate only if a target is given. Pacemaker's fencing library does the same.
"""


class AgentOutput(NamedTuple):
    """A fence agent's exit code and output."""

    code: int
    stdout: str
    stderr: str


def installed_agent_names() -> list[str]:
    """Return the names of this host's cluster-glue plugins and then of its fence agents, in the order of Pacemaker's list."""
    try:
        agents = {name for name in os.listdir(FENCE_AGENT_DIR) if name.startswith("fence_")}
    except OSError:
        agents = set()
    agents |= {name for name in OWN_FENCE_AGENTS if os.access(_agent_path(name), os.X_OK)}
    plugins = filter(is_cluster_glue_plugin, installed_agents.list_agents(AgentClass.STONITH))
    return [*sorted(plugins), *sorted(agents)]


def metadata(agent: str) -> AgentOutput:
    """Return the meta-data of a fence agent or of a plugin of cluster-glue. Raise Refused if it is not installed."""
    if is_cluster_glue_plugin(agent):
        return AgentOutput(0, installed_agents.metadata(Agent(AgentClass.STONITH, "", agent)).decode(errors="replace"), "")
    return run_agent_action(agent, "metadata", {})


def run_agent_action(agent: str, action: str, parameters: Mapping[str, str], timeout_s: float = AGENT_TIMEOUT_S) -> AgentOutput:
    """Run one action of a fence agent. Raise Refused (exit code 5) if the agent is not installed.

    A parameter named `action` is ignored. Old configurations have `action=reboot`, which must not turn a query into a fencing.
    """
    path = _agent_path(agent)
    if "/" in agent or not os.access(path, os.X_OK):
        raise Refused(error("fencing.agent", f"Agent {agent} not found", "", "stonith_admin -I"), exit_code=EXIT_NOT_INSTALLED)
    lines = f"action={action}\n" + "".join(f"{name}={value}\n" for name, value in parameters.items() if name != "action")
    try:
        done = subprocess.run([path], input=lines, capture_output=True, text=True, timeout=timeout_s, check=False)
    except subprocess.TimeoutExpired:
        return AgentOutput(EXIT_TIMEOUT, "", f"{agent} did not answer within {timeout_s:g} s\n")
    return AgentOutput(done.returncode, done.stdout, done.stderr)


def check(agent: str, parameters: Mapping[str, str], timeout_s: float = AGENT_TIMEOUT_S) -> AgentOutput:
    """Validate a fence device's parameters by running the `validate-all` action of its agent.

    The parameters that are meant for the cluster (pcmk_*, provides) are not passed to the agent.
    """
    if is_cluster_glue_plugin(agent):
        metadata(agent)
        return AgentOutput(0, "", "")  # A cluster-glue plugin cannot validate its parameters, so it passes if it is installed.
    own = {name: value for name, value in parameters.items() if not name.startswith("pcmk_") and name != "provides"}
    if not (target := parameters.get("pcmk_host_argument")):
        described = run_agent_action(agent, "metadata", {}, timeout_s).stdout
        target = next((name for name in ("port", "plug") if f'<parameter name="{name}"' in described), "")
    if target and target != "none":
        own.setdefault(target, DUMMY_FENCE_TARGET)
    return run_agent_action(agent, "validate-all", own, timeout_s)


def _agent_path(agent: str) -> str:
    """Return the path of a fence agent.

    Standfast's own agents are next to its Python interpreter, and take precedence over those in /usr/sbin.
    """
    own = Path(sys.executable).parent / agent
    return str(own) if agent in OWN_FENCE_AGENTS and own.exists() else f"{FENCE_AGENT_DIR}/{agent}"
