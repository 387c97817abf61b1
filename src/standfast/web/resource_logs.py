"""Fetches a resource's last log lines for the web page, from the nodes that are most likely to have some."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

from standfast.base.dataclass import dataclass
from standfast.base.exit_codes import EXIT_INSUFFICIENT_PRIVILEGES
from standfast.base.report import Refused
from standfast.shell.failure_output import log_excerpts

if TYPE_CHECKING:
    from standfast.web.cluster_view import ClusterView
    from standfast.web.live_view import UserConnection

NODES_QUERIED_FOR_LOGS_MAX = 4
"""The maximum number of nodes whose logs one web page shows for a resource. A clone can run on hundreds of nodes."""


@dataclass(frozen=True, slots=True)
class NodeLog:
    """One node's log lines about a resource, oldest first. If they could not be read, `fault` says why."""

    node: str
    lines: tuple[str, ...]
    fault: str = ""
    outputs: tuple[tuple[str, tuple[str, ...]], ...] = ()
    """What the last failed operations there have printed, each with a title such as "start of db"."""


async def fetch_resource_logs(manager: UserConnection, view: ClusterView, resource: str) -> list[NodeLog]:
    """Return the logs of the nodes where the resource has failed or runs, and of this node.

    Return no logs if access rules keep the user from reading them.
    """
    own = {resource, *(part for service in view.services if service.id == resource for part in service.parts)}
    # A failure on several nodes names none of them.
    found = (each.finding for each in view.troubles if each.finding.resource.partition(":")[0] in own)
    failed = [node for each in found for node in ([each.node] if each.node else [node.name for node in view.nodes])]
    running = [node for service in view.services if service.id == resource for node in service.nodes]
    nodes = list(dict.fromkeys(filter(None, (*failed, *running, view.here))))[:NODES_QUERIED_FOR_LOGS_MAX]
    logs = await asyncio.gather(*(_fetch_node_log(manager, resource, node, has_failed=bool(failed)) for node in nodes))
    return [log for log in logs if log is not None]


async def _fetch_node_log(manager: UserConnection, resource: str, node: str, *, has_failed: bool) -> NodeLog | None:
    try:
        reply = await manager.call("resource.log", resource=resource, node=node)
        kept = await manager.call("resource.log", resource=resource, node=node, output=True) if has_failed else {}
    except Refused as refused:
        return None if refused.exit_code == EXIT_INSUFFICIENT_PRIVILEGES else NodeLog(node, (), refused.reports[0].as_one_line())
    failed = kept.get("outputs", ())
    outputs = ((f"{each['operation']} of {each['resource']}", (*each["lines"], *log_excerpts(each))) for each in failed)
    return NodeLog(node, tuple(reply["lines"]), outputs=tuple((title, lines) for title, lines in outputs if lines))
