"""Says how each database stands, for `crm database status`, the exporter and the web page. It needs only the status."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from enum import StrEnum
from typing import TYPE_CHECKING, NamedTuple

from standfast.base.cib_values import INFINITY
from standfast.base.database_records import awaited_copy_constraint_id, rebuild_command
from standfast.compat.status_text_resources import all_primitives
from standfast.diagnosis.findings.replicas import can_take_over
from standfast.diagnosis.findings.under_way import PROMOTED_ROLE_NAMES

if TYPE_CHECKING:
    from standfast.base.cluster_status import ObservedClusterState
    from standfast.base.status_reply import DatabaseJson, StatusReply

HEADINGS = ("Node", "Role", "Lag", "Version", "A restart would apply")


class Role(StrEnum):
    """What a node has of a database. The values are the exporter's."""

    PRIMARY = "primary"
    IN_SYNC = "in-sync"
    BEHIND = "behind"
    FAILED = "failed"
    STOPPED = "stopped"
    NO_COPY = "no-copy"
    OFFLINE = "offline"


class Outlook(StrEnum):
    """What the loss of the primary would mean now. The values are the exporter's."""

    SAFE = "safe"
    UNSAFE_SETTING = "unsafe-setting"
    ASYNCHRONOUS = "asynchronous"
    UNMANAGED = "unmanaged"
    NO_REPLICA = "no-replica"
    NO_PRIMARY = "no-primary"


_ROLE_TEXTS = {Role.IN_SYNC: "replica, in sync", Role.BEHIND: "replica, not in sync"}
_OUTLOOK_TEXTS = {
    Outlook.SAFE: "a failover now would lose no acknowledged write",
    Outlook.UNSAFE_SETTING: "a failover now could lose acknowledged writes, because of a setting",
    Outlook.ASYNCHRONOUS: "a failover now would lose the last writes, because the primary does not wait for its replica",
    Outlook.UNMANAGED: "no failover happens now, because the database is blocked, unmanaged or in maintenance",
    Outlook.NO_REPLICA: "no failover is possible now, because no replica is in sync",
    Outlook.NO_PRIMARY: "there is no primary; crm doctor says why",
}


class Server(NamedTuple):
    """One node's server. If it `has_reported`, a replica's `lag_s` is None only while it receives nothing."""

    node: str
    role: Role
    has_reported: bool = False
    lag_s: int | None = None
    awaits_restart: Sequence[str] = ()
    unsafe_settings: Sequence[str] = ()
    version: str = ""


class Overview(NamedTuple):
    """A clone with one primary, whose primitive is `id`. `servers` has each node that has a server, or is meant to."""

    id: str
    servers: tuple[Server, ...]
    is_managed: bool
    is_synchronous: bool
    is_failover_manual: bool

    def nodes_with(self, role: Role) -> tuple[str, ...]:
        return tuple(sorted(each.node for each in self.servers if each.role is role))

    @property
    def primary(self) -> str:
        """The node of the primary, or "" unless there is exactly one."""
        promoted = self.nodes_with(Role.PRIMARY)
        return promoted[0] if len(promoted) == 1 else ""

    @property
    def outlook(self) -> Outlook:
        obstacles = {
            Outlook.NO_PRIMARY: not self.primary,
            Outlook.NO_REPLICA: not self.nodes_with(Role.IN_SYNC),
            Outlook.UNMANAGED: not self.is_managed,
            Outlook.UNSAFE_SETTING: any(each.unsafe_settings for each in self.servers),
            Outlook.ASYNCHRONOUS: not self.is_synchronous,
        }
        return next((outlook for outlook, holds in obstacles.items() if holds), Outlook.SAFE)

    def sentence(self) -> str:
        is_by_hand = self.is_failover_manual and self.outlook in (Outlook.SAFE, Outlook.UNSAFE_SETTING, Outlook.ASYNCHRONOUS)
        return _OUTLOOK_TEXTS[self.outlook] + "; if the primary's host falls silent, it is by hand" * is_by_hand

    def table(self) -> list[tuple[str, ...]]:
        """Return the headings, and a row for each server. Empty columns are left out."""
        columns = zip(HEADINGS, *map(self._row, self.servers), strict=True)
        return list(zip(*(column for column in columns if any(column[1:])), strict=True))

    def _row(self, server: Server) -> tuple[str, ...]:
        role, lag = _ROLE_TEXTS.get(server.role, str(server.role)), ""
        if server.role is Role.NO_COPY:
            role = f"no copy yet; there, run: {rebuild_command(self.id)}"
        if server.has_reported and server.role in (Role.IN_SYNC, Role.BEHIND):
            lag = "no link" if server.lag_s is None else f"{server.lag_s} s"
        return server.node, role, lag, server.version, ", ".join(server.awaits_restart)


def server_overviews(status: StatusReply, situation: ObservedClusterState) -> list[Overview]:
    """Return the overviews of PostgreSQL, MariaDB and Redis."""
    return [overview_of(facts, situation) for facts in status.get("databases", ())]


def overview_of(facts: DatabaseJson, situation: ObservedClusterState) -> Overview:
    instances = list(all_primitives(top for top in situation.resources if top.id == facts["clone"]))
    servers = []
    for node, role in _roles(facts, situation):
        report = facts["servers"].get(node) if role is not Role.OFFLINE else None
        servers.append(Server(node, role) if report is None else Server(node, role, has_reported=True, **report))
    return Overview(
        facts["resource"],
        tuple(servers),
        all(each.managed for each in instances),
        facts["is_synchronous"],
        facts["is_failover_manual"],
    )


def nodes_for_servers(resource: str, clone: str, situation: ObservedClusterState) -> list[str]:
    """Return the nodes that are meant to have a server, with or without a copy of the data."""
    barred = {
        ban.node
        for ban in situation.bans
        if ban.resource in (resource, clone) and not ban.promoted_only and ban.score <= -INFINITY
        if ban.id != awaited_copy_constraint_id(resource, ban.node)
    }
    return [node.name for node in situation.nodes if node.kind == "member" and node.name not in barred]


def _roles(facts: DatabaseJson, situation: ObservedClusterState) -> Iterator[tuple[str, Role]]:
    name, meant = facts["resource"], nodes_for_servers(facts["resource"], facts["clone"], situation)
    clones = (top for top in situation.resources if top.id == facts["clone"])
    running = {node: each for each in all_primitives(clones) for node in each.nodes}
    promoted = [node for node, each in running.items() if each.role in PROMOTED_ROLE_NAMES]
    for node in (each for each in situation.nodes if each.name in meant or each.name in running):
        instance = running.get(node.name)
        if not node.online or node.unclean:
            role = Role.OFFLINE
        elif instance is None:
            awaits_copy = any(ban.id == awaited_copy_constraint_id(name, node.name) for ban in situation.bans)
            role = Role.NO_COPY if awaits_copy else Role.STOPPED
        elif instance.failed or (node.name in promoted and len(promoted) > 1):
            role = Role.FAILED
        elif node.name in promoted:
            role = Role.PRIMARY
        else:
            is_ready = instance.role == "Unpromoted" and not instance.pending and can_take_over(instance, dict(node.attributes))
            role = Role.IN_SYNC if is_ready and node.name not in facts["outdated"] else Role.BEHIND
        yield node.name, role
