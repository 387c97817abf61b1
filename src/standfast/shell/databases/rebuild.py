"""`crm database rebuild` makes the local host a replica of the primary, whatever data the host has.

The steps come in an order that makes an interruption harmless:

1. The primary says what its replica needs. If this host lacks any of it, nothing changes.
2. The primary's data is copied into new folders, a constraint stops the local server, and the primary's settings are installed.
   A failure up to here is taken back.
3. The cluster records that this node may lack acknowledged writes. The new folders take the place of the old ones.
4. The constraint is removed. If it is left behind, `crm doctor` asks for the command again.
"""

from __future__ import annotations

import contextlib
import time
from collections.abc import Generator, Sequence
from pathlib import Path
from typing import TYPE_CHECKING

from msgspec.structs import replace

from standfast.base.cib_values import INFINITY
from standfast.base.database_records import (
    DATA_STATUS_SUFFIX,
    DISCONNECTED,
    LATEST,
    UNVERIFIED_SUFFIX,
    awaited_copy_constraint_id,
    rebuild_command,
)
from standfast.base.quoting import quoted
from standfast.base.report import Refused, error
from standfast.diagnosis.explain.english_grammar import english_list
from standfast.shell.databases.data_folders import NewFolders, megabytes
from standfast.shell.databases.database_status import (
    POLL_INTERVAL_S,
    Database,
    DatabaseStatus,
    add_copy_ban,
    read_status,
    remove_constraint,
    require_primary,
    wait_for_status,
)
from standfast.shell.databases.disk_flusher import DiskFlusher
from standfast.shell.databases.host_preparation import install_certificate, old_suffix, own_addresses, server_host
from standfast.shell.databases.peer_requests import Admit, Describe, Peer, Rebuild, RebuildResult, require_answers
from standfast.shell.databases.programs import COMMAND_TIMEOUT_S
from standfast.shell.databases.replica_check import folders_for_copy, refuse_unfit_host
from standfast.shell.databases.server_description import Description
from standfast.shell.databases.server_host import CopyProgress, ServerHost
from standfast.shell.databases.settings_files import Settings
from standfast.shell.databases.undo import Undo, all_or_nothing, uninterrupted
from standfast.shell.editing.node_attributes import NodeAttributes

if TYPE_CHECKING:
    from standfast.shell.command_context import CommandContext

PROGRESS_INTERVAL_S = 5.0
REBUILD_POLL_INTERVAL_S = 2.0
CATCH_UP_TIMEOUT_S = 600.0


def rebuild_replica(session: CommandContext, database: Database, *, is_agreed: bool) -> bool:
    """Replace the local data and settings with a copy of the primary's, and wait until the replica is in sync."""
    status = read_status(session, database)
    node = status.local_node
    host = server_host(database, node)
    name = _require_complete_primary(session, database, status)
    _require_server_node(database, status)
    primary = Peer(session, database, name, _attributes(status, name).get(f"{database.id}_mysql_master_IP", name))
    description = _fitting_description(primary, host)
    suffix = old_suffix(session.now_s())
    folders = folders_for_copy(host, description, suffix)
    plan = [
        *(f"{change}, as on {name}" for change in description.settings.differences()),
        f"copy the data from {name}",
        f"stop the server here, and move {english_list([f'{each} to {folders.old(each)}' for each in folders.places])}",
    ]
    heading = f"To make {node} a replica of {database.id} on {name}:"
    session.output.progress("\n".join([heading, *(f"  {step}" for step in plan), *host.copy_warnings(description)]))
    if not is_agreed and not session.output.require_confirmation("Continue", "database", "add --yes"):
        return False

    with all_or_nothing(session.output.say) as undo, folders.made(host.user):
        description = _let_in(primary, description, status, host)
        if host.receives_on_port:
            _stop_local_server(session, database, host, undo)
            _install_settings(database, host, description, suffix, undo)
        _copy(session, host.copy(primary, description, folders), folders)
        _require_same_primary(session, database, name)
        if not host.receives_on_port:
            _stop_local_server(session, database, host, undo)
            _install_settings(database, host, description, suffix, undo)
        _require_same_primary(session, database, name)
        NodeAttributes(session.cluster, "nodes").put([node], database.id + DATA_STATUS_SUFFIX, DISCONNECTED)
        undo.keep_changes()
        with uninterrupted():
            folders.exchange(host.user)
            host.finish_copy(description, folders.old(host.data))
    if old := folders.move_old_data_out() if database.agent_type == "pgsql" else folders.with_old_data():
        session.output.write(_where_the_old_data_is(database, old, folders))
    _end_doubt_about_copies(session, database)
    return _start_replica(session, database, node)


def rebuild_others(session: CommandContext, database: Database, nodes: Sequence[str]) -> bool:
    """Let each of the `nodes` run `crm database rebuild`, one after the other. Raise Refused unless all have a replica then."""
    for node in sorted(read_status(session, database).online.intersection(nodes)):
        session.output.progress(f"Copying the data to {node}")
        require_answers(session, database, [node], Rebuild())
        while not (lines := require_answers(session, database, [node], RebuildResult())[node].lines):
            time.sleep(REBUILD_POLL_INTERVAL_S)
        session.output.write("\n".join(f"{node}: {line}" for line in lines))
    if failed := sorted(set(nodes) - read_status(session, database).running):
        remedy = f"later, there: {rebuild_command(database.id)}"
        raise Refused(error("database.no-replica", f"{english_list(failed)} has no copy of {database.id} yet", "", remedy))
    return True


def _where_the_old_data_is(database: Database, old: list[Path], folders: NewFolders) -> str:
    """pg_rewind deletes all files that the primary lacks, in the data directory and in the tablespaces."""
    where = f"The old data is in {english_list(list(map(str, old)))}."
    if database.agent_type == "pgsql" and any(place in each.parents for place in folders.places for each in old):
        return f"{where} Move what you need out of the server's folders, where a rewind after a failover would delete it."
    return f"{where} Delete it once you are sure that you need nothing from it."


def _fitting_description(primary: Peer, host: ServerHost) -> Description:
    """Return what the primary needs here, without the files that the copy brings. Raise Refused if no replica could run here."""
    try:
        description = primary.ask(Describe(with_size=True)).description
    except Refused as refused:
        # A primary with an earlier release, or without a key, cannot be asked. PostgreSQL's copy needs no help from it.
        is_optional = not host.receives_on_port and not primary.database.has_replication_key
        if not is_optional or refused.reports[0].code not in ("database.no-answer", "database.no-key"):
            raise
        description = Description()
    refuse_unfit_host(host, description, primary.node)
    files = tuple(file for file in description.settings.files if not Path(file.path).is_relative_to(host.data))
    patterns = tuple(pattern for pattern in description.settings.patterns if not Path(pattern).is_relative_to(host.data))
    return replace(description, settings=Settings(files, patterns) if primary.database.is_adopted else Settings())


def _let_in(primary: Peer, description: Description, status: DatabaseStatus, host: ServerHost) -> Description:
    """Give this host its certificate, and let the other servers admit its addresses. Return the primary's description then."""
    session, database, node = primary.session, primary.database, status.local_node
    others = sorted(status.running - {node})
    addresses = own_addresses(database, node, others)
    install_certificate(database, host.user, (node, *addresses))
    if description.admitted is None or set(addresses) <= set(description.admitted):
        return description
    require_answers(session, database, others, Admit(addresses, len(others) + 1))
    return _fitting_description(primary, host)


def _install_settings(database: Database, host: ServerHost, primary: Description, suffix: str, undo: Undo) -> None:
    """The settings of a database that an administrator has set up by hand stay as they are."""
    if database.is_adopted:
        primary.settings.install(suffix, undo)
        host.write_own_settings(primary, undo)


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


def _copy(session: CommandContext, copy: Generator[CopyProgress], folders: NewFolders) -> None:
    """Copy the data onto the disks, and show the progress. Raise Refused as soon as the rest no longer fits on the disk."""
    shown_s, copied_bytes = time.monotonic(), 0
    flusher = DiskFlusher([folders.new(place) for place in folders.places])
    with contextlib.closing(flusher), contextlib.closing(copy) as steps:
        for copied_bytes, total_bytes in steps:
            folders.require_room_for_rest(max(0, total_bytes - copied_bytes))
            flusher.on_progress(copied_bytes)
            if time.monotonic() - shown_s >= PROGRESS_INTERVAL_S:
                shown_s = time.monotonic()
                session.output.progress(f"  {megabytes(copied_bytes)} of about {megabytes(max(total_bytes, copied_bytes))}")
        flusher.finish()
    session.output.progress(f"Copied {megabytes(copied_bytes)}.")


def _stop_local_server(session: CommandContext, database: Database, host: ServerHost, undo: Undo) -> None:
    status = read_status(session, database)
    node, ban_id = status.local_node, awaited_copy_constraint_id(database.id, status.local_node)
    if all(ban.id != ban_id for ban in status.situation.bans):
        undo.add(lambda: session.change(lambda configuration: remove_constraint(configuration, ban_id)))
        session.change(lambda configuration: add_copy_ban(configuration, database, node))
    # A start that was under way would still see the folders change.
    if not session.cluster.wait(COMMAND_TIMEOUT_S) or node in read_status(session, database).running:
        raise Refused(error("database.running", f"{database.id} has not stopped on {node}", "", "crm doctor"))
    host.release_server(undo)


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
