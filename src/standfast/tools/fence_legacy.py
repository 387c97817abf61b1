"""fence_legacy: fences with a plugin of cluster-glue, such as external/ipmi or external/ec2.

The cluster runs this agent for a device like `stonith:external/ipmi`, and names the plugin in the parameter `plugin`. The
`stonith` command of cluster-glue loads the plugin, which reads the device's parameters from its environment.
"""

from __future__ import annotations

import os
import subprocess
from collections.abc import Sequence

from standfast.base.agent_names import GLUE_AGENT, GLUE_PLUGIN_PARAMETER, is_cluster_glue_plugin
from standfast.base.report import Refused, error
from standfast.cli.tool_runner import run_fence_agent

STONITH_PROGRAM_PATH = "/usr/sbin/stonith"
STONITH_OPTION_BY_QUERY_ACTION = {"list": "-l", "monitor": "-S"}
"""Maps the fence agent actions that only ask for information to options of cluster-glue's `stonith` command.

The action `status` is missing because it asks for a node's power state, which a cluster-glue plugin cannot report.
"""
STONITH_REQUEST_BY_ACTION = {"on": "on", "off": "off", "reboot": "reset", "reset": "reset", "poweron": "on", "poweroff": "off"}
"""Maps each fencing action to the request that is passed to cluster-glue's `stonith` command.

As in Pacemaker's agent, the actions `reset`, `poweron` and `poweroff` are aliases. A user may set one in
`pcmk_reboot_action`, for example.
"""
ACTIONS = ("on", "off", "reboot", *STONITH_OPTION_BY_QUERY_ACTION, "metadata")
USAGE = f"""\
usage: {GLUE_AGENT} -o ACTION --plugin PLUGIN [--nodename NODE] [--NAME VALUE]..., or name=value lines on standard input
ACTIONS are {", ".join(ACTIONS)}. `stonith -L` lists the plugins.
"""


def main(argv: Sequence[str] | None = None) -> int:
    return run_fence_agent(GLUE_AGENT, USAGE, _metadata, _run_plugin, argv)


def _run_plugin(agent_parameters: dict[str, str], _argv: Sequence[str]) -> int:
    parameters = dict(agent_parameters)
    plugin = parameters.pop(GLUE_PLUGIN_PARAMETER, "")
    action = parameters.pop("action", "reboot")
    if not is_cluster_glue_plugin(plugin):
        raise Refused(error("fence.usage", f"{plugin!r} is not a plugin of cluster-glue", "", "stonith -L lists the plugins"))
    command = [STONITH_PROGRAM_PATH, "-t", plugin, "-E", *_stonith_options(action, parameters.get("nodename", ""))]
    try:
        code = subprocess.call(command, env={**os.environ, **parameters}, stdin=subprocess.DEVNULL)
    except (OSError, ValueError) as fault:
        raise Refused(
            error("fence.no-glue", f"{STONITH_PROGRAM_PATH} cannot be run", str(fault), "install cluster-glue")
        ) from None
    return 0 if code == 0 else 1


def _stonith_options(action: str, node: str) -> tuple[str, ...]:
    if action in STONITH_OPTION_BY_QUERY_ACTION:
        return (STONITH_OPTION_BY_QUERY_ACTION[action],)
    # A plugin cannot report a node's power state, so `status` checks the fence device, as `monitor` does.
    # The cluster requests `status` only if `pcmk_monitor_action` or `pcmk_host_check` tells it to.
    if action in ("status", "stat"):
        return (STONITH_OPTION_BY_QUERY_ACTION["monitor"],)
    if action not in STONITH_REQUEST_BY_ACTION:
        raise Refused(error("fence.usage", f"there is no action {action!r}", f"the actions are {', '.join(ACTIONS)}"))
    if not node or node.startswith("-"):
        raise Refused(error("fence.usage", f"{action} needs the name of a node (nodename=)"))
    return ("-T", STONITH_REQUEST_BY_ACTION[action], node)


def _metadata() -> str:
    actions = "".join(f'  <action name="{name}"/>\n' for name in ACTIONS)
    return (
        f'<?xml version="1.0"?>\n<resource-agent name="{GLUE_AGENT}" shortdesc="Fencing by a plugin of cluster-glue">\n'
        "<longdesc>Configure the plugin itself instead of this agent, for example stonith:external/ipmi.</longdesc>\n"
        f'<parameters>\n  <parameter name="{GLUE_PLUGIN_PARAMETER}" unique="0" required="1"><content type="string"/>'
        '<shortdesc lang="en">The plugin</shortdesc></parameter>\n</parameters>\n'
        f"<actions>\n{actions}</actions>\n</resource-agent>\n"
    )
