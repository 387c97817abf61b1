"""Finds out whether a host could run a replica, before anything changes there or on the primary."""

from __future__ import annotations

import pwd
from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING

from msgspec.structs import replace

from standfast.base.report import Refused, Report, error, warning
from standfast.shell.databases.data_folders import NewFolders
from standfast.shell.databases.database_status import Database
from standfast.shell.databases.host_preparation import host_with
from standfast.shell.databases.peer_requests import CheckHost, ask_nodes, failure_of
from standfast.shell.databases.server_description import Description
from standfast.shell.databases.server_host import ServerHost
from standfast.shell.databases.settings_files import Settings

if TYPE_CHECKING:
    from standfast.shell.command_context import CommandContext

UNCONFIGURED = Database("", "", "", {})
"""Stands for a database that the cluster does not have yet. It has no password, so only the cluster's key seals its requests."""


def folders_for_copy(host: ServerHost, primary: Description, old_suffix: str) -> NewFolders:
    places = [Path(path) for path in (*primary.tablespaces.values(), primary.log) if path and not host.receives_on_port]
    return NewFolders(host.data, places, host.ignored_prefix, old_suffix)


def refuse_unfit_host(host: ServerHost, primary: Description, primary_node: str) -> None:
    """Raise Refused if the local host could not run a replica of the server on `primary_node`."""
    try:
        pwd.getpwnam(host.user)
    except KeyError:
        what = f"the user {host.user} does not exist here"
        raise Refused(error("database.missing", what, "", f"install the server as on {primary_node}")) from None
    obstacles = list(primary.obstacles(primary_node, host.installed_version()))
    if rival := host.rival():
        what = f"another server here uses port {host.port} or {host.data}"
        obstacles.append(error("database.port", what, f"that is {rival}", "give it a port and a folder of its own"))
    if obstacles:
        raise Refused(*obstacles)
    folders = folders_for_copy(host, primary, "")
    folders.refuse_foreign_places(host.user)
    folders.require_room({Path(place or host.data): size_bytes for place, size_bytes in primary.data_bytes.items()})


def obstacles_on_other_hosts(session: CommandContext, database: Database, nodes: Sequence[str]) -> list[Report]:
    """Return an error for each node that could not follow the server on the first of `nodes`, which is this host.

    The cluster does not have `database` yet. If it has no key either, no node can be asked, and the result is a warning.
    """
    local, *others = nodes
    host = host_with(database.agent_type, database.parameters, local, is_adopted=False)
    description = replace(host.describe(), settings=Settings(), data_bytes=host.data_bytes())
    request = CheckHost(database.agent_type, dict(database.parameters), description, local)
    online = {node["name"] for node in session.cluster.status()["situation"]["nodes"] if node["online"]}
    found = [error("database.offline", f"{node} is offline", "", "start it") for node in others if node not in online]
    asked = [node for node in others if node in online]
    try:
        answers = ask_nodes(session, UNCONFIGURED, asked, request)
    except Refused as refused:
        if refused.reports[0].code != "database.no-key":
            raise
        what = "the other hosts can only be examined just before their copy"
        return [*found, warning("database.no-key", what, "the cluster has no key")]
    return [*found, *filter(None, (failure_of(node, answers) for node in asked))]
