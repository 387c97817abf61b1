"""What each node tells the others about its server of a built-in database (agents/database/).

A report is a transient node attribute, so it ends with its node's membership. The other servers' machines, the coordinator and
`crm doctor` read it. It changes only when something happens: a pair that is in sync publishes no positions.
"""

from __future__ import annotations

from enum import StrEnum
from typing import TYPE_CHECKING

import msgspec
from msgspec import Struct

from standfast.base.database_copy import Copy
from standfast.base.decoding import DECODE_ERRORS

if TYPE_CHECKING:
    from lxml.etree import _Element as Element

REPORT_PREFIX = "#database-"
"""The name of the attribute is this prefix and the resource's id."""


class State(StrEnum):
    """What a node does with its server."""

    STOPPED = "stopped"  # The server is down, or is being stopped.
    STARTING = "starting"
    RESTING = "resting"  # The server stays down until it is clear which role it gets, or until its disk can be written.
    CATCHING_UP = "catching-up"
    IN_SYNC = "in-sync"
    DIVERGED = "diverged"  # The copy has writes that the primary lacks, or belongs to another database.
    REWINDING = "rewinding"

    PROMOTING = "promoting"
    ALONE = "alone"  # The primary awaits no replica.
    ADDING = "adding"
    GUARDED = "guarded"  # The record lists a replica, and a synchronous primary awaits it.
    DROPPING = "dropping"
    DEMOTING = "demoting"
    DEPOSED = "deposed"  # The server accepts writes, but the record names another primary.

    @property
    def is_serving(self) -> bool:
        return self in (State.ALONE, State.ADDING, State.GUARDED, State.DROPPING)


class Trouble(StrEnum):
    """Why a running server could not commit a client's write. A server that is merely busy has no trouble."""

    NONE = ""
    HUNG = "hung"
    DISK = "disk"  # The disk is full, is read-only or does not answer.
    UNREACHABLE = "unreachable"  # The server does not listen on the failover IP.
    STALLED = "stalled"  # The replica cannot apply what it has received.


class Request(Struct, frozen=True, omit_defaults=True):
    """Asks the coordinator to change the record, if the record still has the serial number `base`.

    Afterwards the asking node is the writer, and it and `replica` are the current nodes. With `withdraws`, the node only leaves
    the current nodes. The other fields are those of `WriterFacts` (base/data_record.py).
    """

    base: int
    replica: str = ""
    run: str = ""
    replica_run: str = ""
    floor: Copy | None = None
    is_synchronous: bool = True
    paused_jobs: tuple[int, ...] = ()
    withdraws: bool = False


class ServerReport(Struct, frozen=True, omit_defaults=True):
    """One node's report.

    - `run` changes whenever the server restarts.
    - `can_take_over` is True if a promotion of this server would lose nothing, and would serve the clients.
    - `applied` and `received` are a replica's positions. They are left out while it is in sync and connected.
    - `source` is the node from which a replica is receiving, and `confirms` says whether it confirms that node's commits.
    - `replica` is the node that a primary awaits, or wants to await.
    - `diverged` lists the node and the run of each replica that a primary has found to have another history.
    - `lag_s` is roughly for how long a replica has had writes that it has not applied.
    - `detail` has the server's own words for the trouble, or for the last command that failed.
    - `awaits_restart` names what a restart would apply, and `unsafe_settings` those with which a failover could lose writes.
    """

    state: State
    run: str = ""
    can_take_over: bool = False
    trouble: Trouble = Trouble.NONE
    applied: Copy | None = None
    received: Copy | None = None
    source: str = ""
    confirms: bool = False
    replica: str = ""
    diverged: tuple[tuple[str, str], ...] = ()
    request: Request | None = None
    are_writes_waiting: bool = False
    lag_s: int = 0
    detail: str = ""
    awaits_restart: tuple[str, ...] = ()
    unsafe_settings: tuple[str, ...] = ()


_DECODER = msgspec.json.Decoder(ServerReport)


def encode_report(report: ServerReport) -> str:
    return msgspec.json.encode(report).decode()


def decode_report(text: str) -> ServerReport | None:
    """Return None for a text that is no report. A missing report permits nothing."""
    try:
        return _DECODER.decode(text)
    except DECODE_ERRORS:
        return None


def read_reports(root: Element, resource: str) -> dict[str, ServerReport]:
    """Return the reports about `resource` in the CIB `root`, by the name of their node."""
    pairs = root.xpath("status/node_state/transient_attributes/*/nvpair[@name=$name]", name=REPORT_PREFIX + resource)
    found = ((next(pair.iterancestors("node_state")).get("uname", ""), decode_report(pair.get("value", ""))) for pair in pairs)
    return {node: report for node, report in found if report is not None}
