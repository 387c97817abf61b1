"""Changes the record of a built-in database, whose servers say themselves who is current. Everything here is a pure function.

For other resources, the coordinator guesses from what it sees (current_copies.py). It guesses nothing here. It grants the
requests of the database machines (agents/database/) one at a time, and each only for the very record that its node has seen.
"""

from __future__ import annotations

from collections.abc import Mapping

from msgspec.structs import replace

from standfast.base.data_record import Copies, Stamp, WriterFacts
from standfast.base.database_reports import Request
from standfast.base.ids import NodeId


def serial_of(copies: Copies | None) -> int:
    return 0 if copies is None or copies.writer is None else copies.writer.serial


def with_request_granted(
    known: Copies, node: NodeId, request: Request, node_ids: Mapping[str, NodeId], last: Stamp, *, is_exclusive: bool
) -> Copies | None:
    """Return the entry that `node` asks for, or None if the request is outdated or is not its to make.

    `last` is the stamp of the newest record. `is_exclusive` is False if another partition may be writing records too. Only the
    side of the primary may write then, or the merge could bring a dropped replica back.
    """
    old = known.writer
    if request.base != serial_of(known) or node not in known.current or (request.replica and request.replica not in node_ids):
        return None
    if not is_exclusive and known.primary not in (0, node) and (old is None or old.node != node):
        return None
    serial = _next_serial(known, last)
    if request.withdraws:
        remaining = tuple(each for each in known.current if each != node)
        return None if old is None else replace(known, current=remaining, writer=replace(old, serial=serial))

    current = {node, node_ids[request.replica]} if request.replica else {node}
    superseded = {each: since for each, since in (old.superseded if old else ()) if each not in current}
    if old is not None and old.node != node:
        if not current <= set(known.current):
            return None  # Only a primary that has awaited a replica can vouch for it.
        if old.is_synchronous:
            superseded[old.node] = old.serial
    if old is not None and old.floor is not None and request.floor is not None and not request.floor.tips:
        superseded = superseded if not old.floor.tips else {}  # The copy was restored, so it has superseded nothing.
    writer = WriterFacts(
        node,
        serial,
        request.run,
        request.replica_run,
        request.floor,
        tuple(sorted(superseded.items())),
        request.is_synchronous,
        request.paused_jobs,
    )
    given_up = tuple(each for each in known.given_up if each not in current)
    return Copies(known.resource, tuple(sorted(current)), node, given_up, writer=writer)


def with_writer_appointed(accepted: Copies, before: Copies | None, last: Stamp) -> Copies:
    """Return the entry by which an operator has `accepted` old data. Its one node is the writer, whatever copy it has."""
    if before is None or before.writer is None:
        return accepted
    return replace(
        accepted, writer=WriterFacts(accepted.current[0], _next_serial(before, last), paused_jobs=before.writer.paused_jobs)
    )


def _next_serial(known: Copies, last: Stamp) -> int:
    """Return a number that no earlier entry had, even one that was lost when the record was rebuilt from a witness's note."""
    return max(serial_of(known), last.changes) + 1
