"""`crm_node` prints the names, ids and membership of nodes, as short lines for scripts."""

from __future__ import annotations

import os

from standfast.base.exit_codes import EXIT_NO_SUCH_OBJECT, EXIT_USAGE, lazy_import_refused_exception, refusal
from standfast.cli.option_parser import CommandLineDefinition, ParsedOptions, option
from standfast.cli.tool_runner import AGENT_NODE_NAME_ENV_VAR, ToolOutputCollector, tool_entry_point

TYPE_CHECKING = False
if TYPE_CHECKING:
    from standfast.base.status_reply import StatusReply
    from standfast.cli.manager_client import ManagerClient

COMMAND = CommandLineDefinition(
    "crm_node",
    "Show the nodes of the cluster as it sees them.",
    {
        "Commands": (
            option("name", "n", "name", text="this node's name"),
            option("id", "i", "cluster-id", text="this node's id"),
            option("list", "l", "list", text="all known nodes: id, name, member or lost"),
            option("partition", "p", "partition", text="the names of the nodes that are in the cluster now"),
            option("quorum", "q", "quorum", text="1 with quorum, 0 without"),
            option("for", "N", "name-for-id", value="ID", text="the name of the node with this id"),
            option("remove", "R", "remove", value="NODE", text="forget a node that is gone, by its name or id"),
        ),
        "Further options": (
            option("force", "f", "force", text="do not ask"),
            option("idle", "C", "corosync", "A", "openais", "c", "cman", "H", "heartbeat"),
        ),
    },
)
_QUERY_COMMANDS = ("name", "id", "list", "partition", "quorum", "for")


@tool_entry_point(COMMAND)
def main(options: ParsedOptions, output: ToolOutputCollector) -> int:
    action = options.last((*_QUERY_COMMANDS, "remove"))
    if not action:
        raise refusal("crm_node.usage", "a command is needed", "", "crm_node -n, -l, -q, ...", exit_code=EXIT_USAGE)
    here = os.environ.get(AGENT_NODE_NAME_ENV_VAR)
    if action == "name" and here:  # a resource agent has its node's name in the environment
        output.item(here, "node-info", uname=here)
        return 0
    from standfast.cli.manager_client import ManagerClient

    manager = ManagerClient("crm_node")
    if action == "remove":
        _forget_node(manager, _resolve_node_name(manager, options.value("remove")), is_forced="force" in options)
    elif action in {"name", "id"} and not manager.file:
        local = manager.call("node.local")
        output.item(local["name"] if action == "name" else local["node"], "node-info", nodeid=local["node"], uname=local["name"])
    else:
        _print_query_result(action, options, manager.status(), output)
    return 0


def _forget_node(manager: ManagerClient, name: str, *, is_forced: bool) -> None:
    """Make the cluster forget a node. With --force, a node that is already gone is no error, as in Pacemaker.

    pcs needs that tolerance. It first reloads corosync.conf, which already removes the node, and only then runs this command.
    """
    try:
        manager.call("node.forget", node=name)
    except lazy_import_refused_exception() as refused:
        if not is_forced or manager.file or refused.exit_code != EXIT_NO_SUCH_OBJECT:
            raise


def _resolve_node_name(manager: ManagerClient, name_or_id: str) -> str:
    """Return the name of the node that `name_or_id` identifies by name or numeric id."""
    nodes = manager.status()["situation"]["nodes"] if name_or_id.isdecimal() else ()
    return next((str(node["name"]) for node in nodes if str(node["id"]) == name_or_id), name_or_id)


def _print_query_result(action: str, options: ParsedOptions, status: StatusReply, output: ToolOutputCollector) -> None:
    nodes = sorted((node for node in status["situation"]["nodes"] if node["kind"] == "member"), key=lambda node: node["name"])
    if action == "quorum":
        output.item(str(int(status["quorate"])), "cluster-info", quorum="true" if status["quorate"] else "false")
    elif action in {"partition", "list"}:
        with output.element("nodes"):
            for node in nodes:
                name, state = node["name"], "member" if node["online"] else "lost"
                if action == "list" or node["online"]:
                    output.say(f"{node['id']} {name} {state}\n" if action == "list" else f"{name} ")
                    if output.tree is not None:
                        output.tree.add_empty_element("node", id=str(node["id"]), name=name, state=state)
        output.say("\n" if action == "partition" else "")
    else:
        key, wanted = ("id", options.value("for")) if action == "for" else ("name", status["local_node"])
        found = next((node for node in nodes if str(node["id"] if key == "id" else node["name"]) == wanted), None)
        if found is None:
            what = f"there is no node with {key} {wanted}"
            raise refusal("crm_node.no-such-node", what, "", "crm_node -l", exit_code=EXIT_NO_SUCH_OBJECT)
        output.item(str(found["id" if action == "id" else "name"]), "node-info", nodeid=str(found["id"]), uname=found["name"])
