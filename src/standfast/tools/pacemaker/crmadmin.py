"""`crmadmin` shows the coordinator (DC), the state of a node's controller, or the list of nodes."""

from __future__ import annotations

from typing import TYPE_CHECKING

from standfast.base.exit_codes import EXIT_NO_SUCH_OBJECT, EXIT_USAGE, refusal
from standfast.cli.manager_client import ManagerClient
from standfast.cli.option_parser import CommandLineDefinition, ParsedOptions, option
from standfast.cli.tool_runner import ToolOutputCollector, tool_entry_point

if TYPE_CHECKING:
    from collections.abc import Sequence

    from standfast.base.status_reply import NodeJson, ResourceJson, Situation, StatusReply

COMMAND = CommandLineDefinition(
    "crmadmin",
    "Ask about the cluster's coordinator (DC) and its nodes.",
    {
        "Commands": (
            option("dc", "D", "dc_lookup", text="the name of the coordinator"),
            option("state", "S", "status", value="NODE", text="what the controller of a node does"),
            option("nodes", "N", "nodes", takes="maybe", value="TYPES", text="all nodes; only cluster, guest or remote ones"),
            option("daemon", "P", "pacemakerd", text="what the local manager does"),
            option("health", "H", "health"),
        ),
        "Further options": (
            option("timeout", "t", "timeout", value="TIME", text="how long to wait for an answer (default 30 s)"),
            option("bash", "B", "bash-export", text="with -N: lines for a shell, export NAME=ID"),
            option("ipc", "i", "ipc-name", takes="value"),
            option("quiet", "q", "quiet", text="print only names or states"),
        ),
    },
)
DEFAULT_TIMEOUT_S = 30.0
_TRANSITIONAL_ROLES = ("Starting", "Stopping", "Promoting", "Demoting", "Migrating")
_NODE_TYPES = ("cluster", "guest", "remote")
_PACEMAKERD_STATE_BY_MANAGER_STATE = {
    "starting": ("starting_daemons", "Pacemaker daemons are starting"),
    "joining": ("starting_daemons", "Pacemaker daemons are starting"),
    "stopping": ("shutting_down", "Pacemaker daemons are shutting down"),
}


@tool_entry_point(COMMAND)
def main(options: ParsedOptions, output: ToolOutputCollector) -> int:
    action = options.last(("dc", "state", "nodes", "daemon", "health"))
    if not action:
        raise refusal("crmadmin.usage", "a command is needed", "", "crmadmin -D, -N, -S NODE or -P", exit_code=EXIT_USAGE)
    from standfast.tools.time_text import parse_time_option_s

    status = ManagerClient("crmadmin", timeout_s=parse_time_option_s(options.value("timeout"), DEFAULT_TIMEOUT_S)).status()
    if action == "dc":
        name = status["dc"]
        if not name:
            raise refusal("crmadmin.no-dc", "no coordinator is known", status["quorum_reason"], exit_code=EXIT_NO_SUCH_OBJECT)
        output.item(name if output.is_quiet else f"Designated Controller is: {name}", "dc", node_name=name)
    elif action == "nodes":
        _print_nodes(status["situation"], output)
    elif action == "daemon":
        print_pacemakerd_status(status, output)
    else:
        name = options.value("state") or status["local_node"]
        state = _controller_state(status, name)
        text = state if output.is_quiet else f"Controller on {name} in state {state}: ok"
        output.item(text, "crmd", node_name=name, state=state, result="ok")
    return 0


def _node_type(node: NodeJson) -> str:
    """Return a node's type in Pacemaker's terms: `cluster`, `guest` or `remote`."""
    return "cluster" if node["kind"] == "member" else "guest" if node.get("launcher") else "remote"


def _print_nodes(situation: Situation, output: ToolOutputCollector) -> None:
    """Print the configured nodes of the requested types, excluding the guest nodes inside bundles."""
    inside = {f"{replica['id']}" for resource in situation["resources"] if resource["kind"] == "bundle"
              for replica in _leaf_resources(resource)}  # fmt: skip
    nodes = [node for node in situation["nodes"] if node["name"] not in inside]
    wanted = output.options.value("nodes").split(",")
    is_any = not {"cluster", "guest", "remote"} & set(wanted)
    shown = [node for kind in _NODE_TYPES for node in nodes if _node_type(node) == kind and (is_any or kind in wanted)]
    with output.element("nodes"):
        for node in shown:
            name, number, kind = node["name"], node["id"], _node_type(node)
            text = name if output.is_quiet else f"{kind} node: {name} ({number})"
            output.item(f"export {name}={number}" if "bash" in output.options else text, "node", type=kind, name=name, id=number)


def _leaf_resources(resource: ResourceJson) -> list[ResourceJson]:
    return [leaf for child in resource["children"] for leaf in _leaf_resources(child)] or [resource]


def print_pacemakerd_status(status: StatusReply, output: ToolOutputCollector) -> None:
    """Print the local manager's state in the format of pacemakerd's status, as text or XML."""
    from standfast.compat.date_text import iso_text

    state, words = _PACEMAKERD_STATE_BY_MANAGER_STATE.get(status["local_state"], ("running", "Pacemaker is running"))
    when = iso_text(int(status["now_s"]))
    text = state if output.is_quiet else f"Status of pacemakerd: '{words}' (last updated {when})"
    output.item(text, "pacemakerd", sys_from="pacemakerd", state=state, last_updated=when)


def _controller_state(status: StatusReply, name: str) -> str:
    """Return a node's controller state in Pacemaker's terms, such as S_IDLE.

    Raise Refused (exit code 105) if the node is not online.
    """
    node = next((node for node in status["situation"]["nodes"] if node["name"] == name), None)
    if node is None or not node["online"]:
        what = f"the node {name} does not answer"
        raise refusal("crmadmin.no-such-node", what, "", "crm_node -l", exit_code=EXIT_NO_SUCH_OBJECT)
    if name != status["dc"]:
        return "S_NOT_DC"
    return "S_TRANSITION_ENGINE" if _is_any_resource_changing_role(status["situation"]["resources"]) else "S_IDLE"


def _is_any_resource_changing_role(resources: Sequence[ResourceJson]) -> bool:
    return any(
        resource["role"] in _TRANSITIONAL_ROLES or _is_any_resource_changing_role(resource["children"]) for resource in resources
    )
