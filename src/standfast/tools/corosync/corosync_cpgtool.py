"""`corosync-cpgtool` lists the cluster's process groups and their members.

In Standfast there is only one group, which consists of the nodes' cluster managers. Options and output match Corosync 3.1.7.
Processes on other nodes are shown with pid 0, because only their own node knows the pid.
"""

from __future__ import annotations

import sys
from collections.abc import Sequence

from standfast.base.exit_codes import EXIT_ERROR
from standfast.cli.option_parser import ParsedOptions, option
from standfast.cli.tool_runner import entry_point_with_static_help_text, say
from standfast.client.daemon_connection import Connection
from standfast.compat.corosync_text import node_link_addresses
from standfast.tools.corosync.engine_client import connect, engine_status

HELP = """\
corosync-cpgtool [-d delimiter] [-e] [-n] [-h]

A tool for displaying process groups and members.
options:
\t-d\tDelimiter between fields.
\t-e\tAccepted: the name of the group has nothing to escape.
\t-n\tDisplay only all existing group names.
\t-h\tDisplay this help.
"""
CPG_GROUP_NAME = "standfast"
_OPTIONS = (option("delimiter", "d", takes="value"), option("raw", "e"), option("names", "n"), option("help", "h", "help"))


@entry_point_with_static_help_text("corosync-cpgtool", HELP, _OPTIONS, exit_code=EXIT_ERROR)
def main(options: ParsedOptions, _: Sequence[str]) -> int:
    with connect("Could not initialize corosync cpg API error 2") as engine:
        status = engine_status(engine)
    members = _manager_pids_by_node(status["local"]) if status["client_attached"] else []
    delimiter = options.value("delimiter")[:1]
    if "names" in options:
        say(f"{CPG_GROUP_NAME}{delimiter}\n" if members else "\n" if delimiter else "")
    elif delimiter:
        say(f"GRP_NAME{delimiter}PID{delimiter}NODEID\n")
        say("".join(f"{CPG_GROUP_NAME}{delimiter}{pid}{delimiter}{node}\n" for node, pid in members))
    else:
        say(f"Group Name\t{'PID':>10}\t{'Node ID':>10}\n" + (f"{CPG_GROUP_NAME}\n" if members else ""))
        say("".join(f"\t\t{pid:>10}\t{node:>10} ({' '.join(node_link_addresses(status, node))})\n" for node, pid in members))
    sys.stdout.flush()
    return 0


def _manager_pids_by_node(local_node_id: int) -> list[tuple[int, int]]:
    """Return (node id, pid) for each online manager. The pid is 0 for managers on other nodes."""
    with Connection("manager") as manager:
        present = [int(node["id"]) for node in manager.call("releases")["nodes"] if node["release"]]
        return [(node, manager.peer_pid() if node == local_node_id else 0) for node in sorted(present)]
