"""What the database machine learns from its driver and from the cluster, and what it tells the driver to do.

A driver gets one command at a time. It carries the command out, or only begins it if that takes long, and answers with a new
observation. Every command may be repeated. The driver decides nothing.
"""

from __future__ import annotations

from collections.abc import Mapping
from enum import Enum, StrEnum, auto
from typing import NamedTuple

from msgspec import Struct

from standfast.base.database_copy import Copy
from standfast.base.database_reports import ServerReport, Trouble
from standfast.base.ids import US_PER_S
from standfast.base.operations import Rc

ANY_REPLICA = "*"
"""MariaDB awaits whichever replica confirms first."""
SILENT_LOOK_US = 3 * US_PER_S
"""How long a driver waits for the server, before it reports the server as SILENT."""


class Process(StrEnum):
    """How the server has reacted to the driver."""

    DOWN = "down"
    UP = "up"
    BUSY = "busy"  # The server is alive, but runs no query: it starts, stops, or has no free connection.
    SILENT = "silent"  # The server does not react to a new connection.
    UNKNOWN = "unknown"  # The driver itself has failed.


class Observed(Struct, frozen=True):
    """One look at the local server. Unless the server is UP, only `run`, `trouble`, `detail` and `failure` are known.

    - `copy` is what the server has applied, or None while it still replays its own log. A server that is DOWN has a `copy`
      only if it can resume as the primary without any recovery.
    - `received` includes what a replica has yet to apply. `is_durable` is False while a restart could lose some of that.
    - `source` is the address that a replica is set to follow. One that `is_outgrown` has lower limits than its primary, such as
      max_connections. It applies nothing until its next start, which raises them.
    - `awaited` is the replica without which a primary acknowledges nothing, in lower case. `confirming` counts the connected
      replicas whose word would do. `confirmed` grows with each of their confirmations.
    - `paused_jobs` are checksums of the names of a primary's disabled events. MariaDB does not replicate that.
    - `awaits_restart` and `unsafe_settings` are only passed on to the `ServerReport`.
    - `failure` says why the command has failed, or why the server has ended.
    """

    process: Process
    run: str = ""
    is_primary: bool = False
    copy: Copy | None = None
    received: Copy | None = None
    is_durable: bool = True
    source: str = ""
    is_receiving: bool = False
    confirms: bool = False
    is_outgrown: bool = False
    awaited: str = ""
    confirming: int = 0
    confirmed: int = 0
    waiting_commits: int = 0
    paused_jobs: tuple[int, ...] = ()
    trouble: Trouble = Trouble.NONE
    detail: str = ""
    failure: str = ""
    awaits_restart: tuple[str, ...] = ()
    unsafe_settings: tuple[str, ...] = ()

    def awaits(self, node: str) -> bool:
        return self.awaited in (node.lower(), ANY_REPLICA)


class Verb(Enum):
    """What a driver can do. `Command.node` is the other server, where there is one."""

    LOOK = auto()
    START = auto()  # Start as a replica. With `may_discard`, recovery rolls back the commits that were still waiting.
    FOLLOW = auto()  # Replicate from `node`, or from nobody. Only with `may_discard` may unapplied writes be dropped for that.
    DRAIN = auto()  # Stop receiving, and apply everything. This ends the sessions that are in the way.
    PROMOTE = auto()  # Begin a new branch, and accept writes. Await `node` from the first one on. A server that is DOWN resumes.
    BRANCH = auto()  # Begin a new branch on a primary that has had no promotion. With `may_discard`, end the older sessions.
    AWAIT = auto()  # Acknowledge no commit before `node` has it.
    ACKNOWLEDGE_ALONE = auto()
    CHECKPOINT = auto()  # Do now what would otherwise prolong a demotion.
    DEMOTE = auto()  # Refuse writes, and acknowledge no waiting commit. The server may have to stop for that.
    STOP = auto()
    KILL = auto()
    REWIND = auto()  # Take the stopped copy back to where the history of `node` has left it, and keep what that discards.


class Command(Struct, frozen=True):
    """An order for the driver. `address` is where the server on `node` is reached."""

    verb: Verb
    node: str = ""
    address: str = ""
    confirms: bool = False
    may_discard: bool = False
    paused_jobs: tuple[int, ...] = ()


class Traits(Struct, frozen=True):
    """How the kinds of server differ.

    - `keeps_received` is True if a replica still has all that it has confirmed after a restart.
    - `names_replica` is True if a primary can tell its replicas' confirmations apart.
    - `can_branch` is True if a running primary can begin a new branch. PostgreSQL cannot, but its replica stops at a fork anyway.
    - The scores are those of the distribution's agent, which the peer still uses during a rolling upgrade.
    """

    keeps_received: bool
    names_replica: bool
    primary_score: int
    replica_score: int
    can_rewind: bool = False
    can_branch: bool = False
    is_synchronous: bool = True


POSTGRESQL = Traits(keeps_received=True, names_replica=True, primary_score=1000, replica_score=100, can_rewind=True)
MARIADB = Traits(keeps_received=False, names_replica=False, primary_score=2, replica_score=1, can_branch=True)
TRAITS_BY_AGENT = {"pgsql": POSTGRESQL, "mysql": MARIADB}


class Record(Struct, frozen=True):
    """The cluster's record about one database, with the names of the nodes. base/data_record.py explains the fields.

    `writer` is "" for a database that has never had a primary. A record that an earlier release has written is not `is_exact`:
    it knows no runs and no floor. `is_confirmed` is True once no later quorum can miss this very record.
    """

    serial: int
    current: frozenset[str]
    writer: str = ""
    writer_run: str = ""
    replica_run: str = ""
    floor: Copy | None = None
    superseded: frozenset[str] = frozenset()
    paused_jobs: tuple[int, ...] = ()
    is_exact: bool = True
    is_confirmed: bool = False


class Surroundings(Struct, frozen=True):
    """What the cluster knows about one database.

    - `addresses` has every node that may have a server, and `members` are the nodes that are online.
    - `reports` are those of the other members.
    - `can_be_exact` is False during a rolling upgrade.
    - `is_in_doubt` is True if an absent node may have a newer record.
    """

    record: Record
    addresses: Mapping[str, str]
    members: frozenset[str]
    reports: Mapping[str, ServerReport]
    is_managed: bool = True
    can_be_exact: bool = True
    is_in_doubt: bool = False

    def address_of(self, node: str) -> str:
        return self.addresses.get(node, node)


# ---- The machine's other events and effects ----


class Operation(NamedTuple):
    """An operation of the executor. The action "probe" is a monitor that must look first."""

    run: int
    action: str
    began_us: int
    timeout_us: int


class Cancelled(NamedTuple):
    """The executor no longer waits for the operation `run`."""

    run: int


class Tick(NamedTuple):
    """Time has passed, and `DatabaseMachine.due_us` may have come."""


class Failed(NamedTuple):
    """The server has failed between two monitors. `rc` is what a monitor would now return."""

    rc: Rc
    reason: str


# ---- Between the machines of a node and the rest of its manager ----


class DriveServer(Struct, frozen=True):
    """Give `command` to the driver of `resource`, which is started if need be. Exactly one DriverAnswered follows."""

    resource: str
    node: str
    agent_type: str
    parameters: tuple[tuple[str, str], ...]
    command: Command


class DriverAnswered(Struct, frozen=True):
    """The observation with which a driver has answered its command."""

    resource: str
    observed: Observed


class ReleaseDriver(Struct, frozen=True):
    """End the driver of `resource`. Its server is not touched, and no answer follows."""

    resource: str


class Publication(NamedTuple):
    """This node's attributes for one database. Without a `report`, it has none."""

    resource: str
    report: ServerReport | None = None
    score: str = ""
    follows: bool = False
