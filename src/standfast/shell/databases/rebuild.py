"""`crm database rebuild` makes the local host a replica of the primary, whatever data the host has.

The steps come in an order that makes an interruption harmless:

1. The primary's data is copied into a new folder. The local server and its data are not touched yet.
2. A constraint stops the local server, and the cluster records that this node may lack acknowledged writes.
3. The old folder is renamed, and the new one takes its name.
4. The constraint is removed. If it is left behind, `crm doctor` asks for the command again.
"""

from __future__ import annotations

import contextlib
import fcntl
import os
import pwd
import shutil
import time
from collections.abc import Iterator
from pathlib import Path
from typing import TYPE_CHECKING

from lxml import etree

from standfast.base.cib_values import INFINITY
from standfast.base.database_records import (
    DATA_STATUS_SUFFIX,
    DISCONNECTED,
    LATEST,
    UNVERIFIED_SUFFIX,
    awaited_copy_constraint_id,
)
from standfast.base.quoting import quoted
from standfast.base.report import Refused, error
from standfast.crm_language.configuration import Configuration
from standfast.host.atomic_file import sync_folder
from standfast.shell.databases.database_status import (
    POLL_INTERVAL_S,
    Database,
    DatabaseStatus,
    read_status,
    remove_constraint,
    require_primary,
    wait_for_status,
)
from standfast.shell.databases.host_preparation import describe_settings, server_host, write_settings
from standfast.shell.databases.server_host import COMMAND_TIMEOUT_S, ServerHost, run
from standfast.shell.editing.node_attributes import NodeAttributes

if TYPE_CHECKING:
    from standfast.shell.command_context import CommandContext

COPY_SUFFIX = ".incomplete-copy"
RESERVE_BYTES = 256 * 2**20
"""The room that a copy must leave on its disk, for the log that the replica receives while it catches up."""
PROGRESS_INTERVAL_S = 5.0
CATCH_UP_TIMEOUT_S = 600.0


def rebuild_replica(session: CommandContext, database: Database, *, is_agreed: bool) -> bool:
    """Replace the local data with a copy of the primary's, and wait until the replica is in sync."""
    status = read_status(session, database)
    node = status.local_node
    host = server_host(database, node)
    primary = _require_complete_primary(session, database, status)
    _require_server_node(database, status)
    if os.path.ismount(host.data):
        why = "the old data could not be set aside"
        raise Refused(error("database.layout", f"{host.data} is a mount point", why, "keep the data in a directory below it"))
    address = _attributes(status, primary).get(f"{database.id}_mysql_master_IP", primary)
    aside = host.data.with_name(f"{host.data.name}.old-{time.strftime('%Y%m%d-%H%M%S', time.localtime(session.now_s()))}")
    settings = host.missing_settings()
    plan = [
        f"To make {node} a replica of {database.id} on {primary}:",
        *describe_settings(settings),
        f"  copy the data from {primary}",
        f"  stop the server here, and move {host.data} to {aside}",
        *host.copy_warnings(address),
    ]
    session.output.progress("\n".join(plan))
    if not is_agreed and not session.output.require_confirmation("Continue", "database", "add --yes"):
        return False

    with _new_folder_beside(host) as folder:
        write_settings(settings)
        _copy(session, host, address, folder)
        _require_same_primary(session, database, primary)
        _stop_local_server(session, database, node)
        host.release_server()
        _require_same_primary(session, database, primary)
        if host.data.exists():
            run(["mv", "-T", host.data, aside])  # Unlike rename(2), this also works on a container's overlay file system.
            session.output.write(f"The old data is in {aside}. Delete it once you are sure that you need nothing from it.")
        folder.rename(host.data)
        sync_folder(host.data.parent)
        host.forget_old_data()
    _end_doubt_about_copies(session, database)
    return _start_replica(session, database, node)


def _require_complete_primary(session: CommandContext, database: Database, status: DatabaseStatus) -> str:
    """Return the node of the primary. Raise Refused unless that is another node, which has missed nothing acknowledged."""
    primary = require_primary(database, status)
    if primary == status.local_node:
        remedy = "run this on the host that shall become a replica"
        raise Refused(error("database.is-primary", f"this host, {primary}, is the primary of {database.id}", "", remedy))
    if not session.cluster.status()["quorate"]:
        raise Refused(error("database.no-quorum", "this node has no quorum", "another host may be the primary", "crm doctor"))
    if _attributes(status, primary).get(database.id + DATA_STATUS_SUFFIX, LATEST) != LATEST:
        what = f"the primary on {primary} may lack acknowledged writes"
        raise Refused(error("database.stale-primary", what, "this host may have the only copy of them", "crm doctor"))
    return primary


def _require_same_primary(session: CommandContext, database: Database, primary: str) -> None:
    if _require_complete_primary(session, database, read_status(session, database)) != primary:
        raise Refused(error("database.new-primary", "the primary has moved during the copy", "", "run this again"))


def _require_server_node(database: Database, status: DatabaseStatus) -> None:
    own = awaited_copy_constraint_id(database.id, status.local_node)
    for ban in status.situation.bans:
        is_here = ban.resource in (database.id, database.clone_id) and ban.node == status.local_node
        if is_here and ban.id != own and not ban.promoted_only and ban.score <= -INFINITY:
            raise Refused(error("database.banned", f"{database.id} may not run on {ban.node}", f"{ban.id} forbids it"))


def _attributes(status: DatabaseStatus, node: str) -> dict[str, str]:
    return next(dict(each.attributes) for each in status.situation.nodes if each.name == node)


@contextlib.contextmanager
def _new_folder_beside(host: ServerHost) -> Iterator[Path]:
    """Yield an empty folder for the copy, and delete it unless the block has renamed it. Only one rebuild runs at a time."""
    folder = host.data.with_name(host.data.name + COPY_SUFFIX)
    parent = os.open(folder.parent, os.O_RDONLY)
    try:
        try:
            fcntl.flock(parent, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            raise Refused(error("database.busy", "another rebuild is running on this host")) from None
        shutil.rmtree(folder, ignore_errors=True)
        folder.mkdir(mode=0o700)
        try:
            owner = pwd.getpwnam(host.user)
            os.chown(folder, owner.pw_uid, owner.pw_gid)
            yield folder
        finally:
            shutil.rmtree(folder, ignore_errors=True)
    finally:
        os.close(parent)


def _copy(session: CommandContext, host: ServerHost, address: str, folder: Path) -> None:
    """Copy the data, and show the progress. Raise Refused as soon as the rest no longer fits on the disk."""
    shown_s, copied_bytes = time.monotonic(), 0
    with contextlib.closing(host.copy(address, folder)) as steps:
        for copied_bytes, total_bytes in steps:
            needed_bytes, free_bytes = max(0, total_bytes - copied_bytes) + RESERVE_BYTES, shutil.disk_usage(folder).free
            if needed_bytes > free_bytes:
                why = f"it needs {_megabytes(needed_bytes)} more, and {_megabytes(free_bytes)} are free"
                remedy = "free some room, and run this again. The old data is untouched"
                raise Refused(error("database.no-room", f"the copy does not fit into {folder.parent}", why, remedy))
            if time.monotonic() - shown_s >= PROGRESS_INTERVAL_S:
                shown_s = time.monotonic()
                session.output.progress(f"  {_megabytes(copied_bytes)} of about {_megabytes(max(total_bytes, copied_bytes))}")
    session.output.progress(f"Copied {_megabytes(copied_bytes)}.")


def _megabytes(size_bytes: int) -> str:
    return f"{size_bytes / 10**6:,.0f} MB"


def _stop_local_server(session: CommandContext, database: Database, node: str) -> None:
    ban_id = awaited_copy_constraint_id(database.id, node)

    def ban(configuration: Configuration) -> None:
        remove_constraint(configuration, ban_id)
        values = {"id": ban_id, "rsc": database.clone_id, "node": node, "score": "-INFINITY", "resource-discovery": "never"}
        etree.SubElement(configuration.section("constraints"), "rsc_location", values)

    session.change(ban)
    # A start that was under way would still see the folders change.
    if not session.cluster.wait(COMMAND_TIMEOUT_S) or node in read_status(session, database).running:
        raise Refused(error("database.running", f"{database.id} has not stopped on {node}", "", "crm doctor"))
    NodeAttributes(session.cluster, "nodes").put([node], database.id + DATA_STATUS_SUFFIX, DISCONNECTED)


def _end_doubt_about_copies(session: CommandContext, database: Database) -> None:
    mark = database.id + UNVERIFIED_SUFFIX
    marked = [node.name for node in read_status(session, database).situation.nodes if mark in dict(node.attributes)]
    NodeAttributes(session.cluster, "nodes").remove(marked, mark)


def _start_replica(session: CommandContext, database: Database, node: str) -> bool:
    session.cluster.call("resource.cleanup", resource=database.id, node=node)
    session.change(lambda configuration: remove_constraint(configuration, awaited_copy_constraint_id(database.id, node)))
    if any(each.name == node and each.standby for each in read_status(session, database).situation.nodes):
        session.output.write(f"{node} is in standby. Its replica starts after: crm node online {quoted(node)}")
        return True

    def is_done(status: DatabaseStatus) -> bool:
        """With more than two servers, only one replica is in sync."""
        return node in status.running and bool(status.ready_replicas) and session.cluster.wait(POLL_INTERVAL_S)

    session.output.progress("Waiting for the replica to catch up")
    status = wait_for_status(session, database, is_done, CATCH_UP_TIMEOUT_S)
    if node not in status.running or not status.ready_replicas:
        raise Refused(error("database.behind", f"the replica on {node} is not in sync yet", "", "crm doctor"))
    role = ", and could take over" if node in status.ready_replicas else ""
    session.output.write(f"{node} is a replica of {database.id}{role}.")
    return True
