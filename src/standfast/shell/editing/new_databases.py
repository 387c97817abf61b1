"""What holds for a replicated database that a script adds, through whichever command.

A first start must not choose whose data survives, so the script is refused unless all hosts are empty or have the same data.
A new Redis or Galera also gets its secrets here, from which each host makes its own settings (runtime/agents/protected_start.py).
"""

from __future__ import annotations

import os
import secrets
from collections.abc import Collection, Iterator, Mapping
from typing import TYPE_CHECKING, NamedTuple

from standfast.base.database_records import (
    MYSQL_PARAMETER_DEFAULTS,
    PGSQL_PARAMETER_DEFAULTS,
    REDIS_PARAMETER_DEFAULTS,
    awaited_copy_constraint_id,
)
from standfast.base.primitive_settings import agent_of, meta_attributes_of, parameters_of
from standfast.base.quoting import quoted
from standfast.base.report import Refused, error
from standfast.base.secret_uses import REDIS_PASSWORD, REPLICATION_KEY
from standfast.base.secret_values import SECRET_FILE_PLACEHOLDER
from standfast.base.secret_versions import SecretParameterId
from standfast.client.local_files import selected_cib_file
from standfast.diagnosis.explain.english_grammar import english_list
from standfast.diagnosis.readiness_report import DataQuery, StoredData
from standfast.shell.editing.configuration_attributes import META_ATTRIBUTES_TAG, require_resource, set_attribute

if TYPE_CHECKING:
    from lxml.etree import _Element as Element

    from standfast.crm_language.configuration import Configuration
    from standfast.shell.command_context import CommandContext


class _Kind(NamedTuple):
    """The script that configures an agent, and the agent's parameter that leads to the data."""

    script: str
    parameter: str
    default: str


_KIND_BY_AGENT = {
    "pgsql": _Kind("postgresql", "pgdata", PGSQL_PARAMETER_DEFAULTS["pgdata"]),
    "mysql": _Kind("mariadb", "datadir", MYSQL_PARAMETER_DEFAULTS["datadir"]),
    "galera": _Kind("galera", "datadir", MYSQL_PARAMETER_DEFAULTS["datadir"]),
    "redis": _Kind("redis", "config", REDIS_PARAMETER_DEFAULTS["config"]),
}
SELF_COPYING_AGENTS = ("redis", "galera")
"""These servers copy the data by themselves, over whatever the joining host has."""


class ScriptedDatabase(NamedTuple):
    """A replicated database that one of the scripts has configured. `protection` is its meta attribute `replication-key`."""

    id: str
    agent_type: str
    parameters: Mapping[str, str]
    nodes: tuple[str, ...]
    protection: str

    @property
    def kind(self) -> str:
        return _KIND_BY_AGENT[self.agent_type].script

    @property
    def clone_id(self) -> str:
        return f"{self.id}-clone"

    @property
    def place(self) -> str:
        """The data directory, or Redis's configuration file."""
        kind = _KIND_BY_AGENT[self.agent_type]
        return self.parameters.get(kind.parameter, kind.default)


def scripted_databases(configuration: Configuration) -> Iterator[ScriptedDatabase]:
    """Yield the databases that have the clone and the colocation that their script makes."""
    constraints = configuration.section("constraints")
    for primitive in configuration.section("resources").iterfind("clone/primitive"):
        name, agent_type = primitive.get("id", ""), agent_of(primitive)[2]
        ties = constraints.xpath(
            "rsc_colocation[@id=$a or @id=$b]/@with-rsc", a=f"{name}-ip-with-primary", b=f"{name}-ip-with-server"
        )
        if agent_type in _KIND_BY_AGENT and ties == [f"{name}-clone"]:
            protection = meta_attributes_of(primitive).get(REPLICATION_KEY, "")
            yield ScriptedDatabase(
                name, agent_type, parameters_of(primitive), _server_nodes(configuration, constraints, name), protection
            )


def _server_nodes(configuration: Configuration, constraints: Element, name: str) -> tuple[str, ...]:
    listed = constraints.xpath("rsc_location[@id=$id]//expression/@value", id=f"{name}-on-its-nodes")
    return tuple(map(str, listed or configuration.root.xpath("configuration/nodes/node[not(@type='remote')]/@uname")))


def new_databases(before: Configuration, after: Configuration, scripted_ids: Collection[str]) -> list[ScriptedDatabase]:
    """Return the databases among `scripted_ids` that a change adds to a running cluster."""
    if selected_cib_file():
        return []
    return [each for each in scripted_databases(after) if each.id in scripted_ids and before.find(each.id) is None]


def refuse_start_over_data(session: CommandContext, after: Configuration, databases: Collection[ScriptedDatabase]) -> None:
    """Raise Refused if the first start of a new database would choose whose data survives. No flag overrides that."""
    for database in databases:
        nodes = [node for node in database.nodes if after.find(awaited_copy_constraint_id(database.id, node)) is None]
        if len(nodes) == 1 < len(database.nodes):
            continue  # `crm database init` has named the source.
        found = look_at_hosts(session, database)
        holders = [node for node in nodes if found[node].has_data]
        origins = {found[node].origin for node in nodes}
        primaries = {found[node].own_writes for node in nodes} - {""}
        is_one_copy = holders == nodes and (len(nodes) == 1 or (len(origins) == 1 and "" not in origins and len(primaries) <= 1))
        if holders and not is_one_copy:
            what = f"{database.id} is not configured, because its first start could replace the data on {english_list(holders)}"
            where = holders[0] if len(holders) == 1 else "the host whose data shall stay"
            remedy = f"on {where}, run: crm database init {quoted(database.kind)} id={quoted(database.id)} ip=ADDRESS"
            raise Refused(
                error("database.no-source", what, "the hosts are not all empty, and nothing shows that they are copies", remedy)
            )


def look_at_hosts(session: CommandContext, database: ScriptedDatabase, *, will_protect: bool = False) -> dict[str, StoredData]:
    """Return what each host of the database has. Raise Refused if one does not say, or could not run the protected server."""
    found = _stored_data_by_node(session, DataQuery(database.agent_type, database.place), database.nodes)
    if unknown := [node for node in database.nodes if node not in found]:
        what = f"nothing was changed, because the data of {database.id} on {english_list(unknown)} is unknown"
        why = "a host that is offline, busy or on an earlier release does not answer"
        raise Refused(error("database.unseen", what, why, "try again once it is online, or leave it out of nodes="))
    if will_protect or _needs_protection(database):
        remedy = "change that there; to run the server with your own settings, add replication=unprotected"
        for node, answer in found.items():
            if answer.obstacle:
                raise Refused(error("database.host", f"{node} cannot run {database.id}", answer.obstacle, remedy))
    return found


def _stored_data_by_node(session: CommandContext, query: DataQuery, nodes: Collection[str]) -> dict[str, StoredData]:
    """Ask `nodes` about their data. Omit those that give no answer."""
    from standfast.client.readiness_requests import ReadinessRequester
    from standfast.shell.readiness_command import online_members

    requester = ReadinessRequester(session.cluster.call)
    online = [node for node in online_members(session.cluster.status()) if node in nodes]
    silent = requester.read(online, data=query)
    reports = {node: requester.reports[node] for node in online if node not in silent}
    return {node: report.data[query.place] for node, report in reports.items() if query.place in report.data}


def _needs_protection(database: ScriptedDatabase) -> bool:
    return database.agent_type in SELF_COPYING_AGENTS and not database.protection


def refuse_unprotected(databases: Collection[ScriptedDatabase]) -> None:
    """Raise Refused if a new database needs secrets. That is for a caller without root's rights, which cannot create them."""
    for database in filter(_needs_protection, databases):
        raise _not_root_error(database)


def _not_root_error(database: ScriptedDatabase) -> Refused:
    remedy = f"on one of its hosts, run: sudo crm database init {quoted(database.kind)} id={quoted(database.id)} ip=ADDRESS"
    return Refused(error("database.not-root", f"only root can create the secrets of {database.id}", "", remedy))


def protect_new_databases(session: CommandContext, after: Configuration, databases: Collection[ScriptedDatabase]) -> None:
    """Give each new Redis or Galera its secrets, and make `after`, which is about to be committed, refer to them."""
    for database in filter(_needs_protection, databases):
        create_secrets(session, database)
        refer_to_secrets(after, database)
        if database.agent_type == "redis":
            session.output.info(password_hint(database))


def create_secrets(session: CommandContext, database: ScriptedDatabase) -> None:
    """Store a new replication key on all nodes. Redis keeps the password that it has on this host, or gets a new one."""
    from standfast.shell.databases.credentials import PASSWORD_BYTES, new_replication_key, store_secrets

    if os.geteuid() != 0:
        raise _not_root_error(database)
    values = {REPLICATION_KEY: new_replication_key()}
    if database.agent_type == "redis":
        values[REDIS_PASSWORD] = present_redis_password(database) or secrets.token_hex(PASSWORD_BYTES)
    store_secrets(session, database.id, values)


def present_redis_password(database: ScriptedDatabase) -> str:
    """Return the password that clients already use, or "" if there is none. Raise Refused if the agent cannot use it."""
    from standfast.host.redis_server import PASSWORD_PATTERN, RedisServer
    from standfast.host.secret_files import FOLDER, intact_secrets

    password = intact_secrets(FOLDER).get(SecretParameterId(database.id, REDIS_PASSWORD), "")
    if not password and os.path.exists(database.place):
        password = RedisServer(database.parameters).setting("requirepass")
    if password and not PASSWORD_PATTERN.fullmatch(password):
        what, why = f"the password of {database.id} has a blank, a quote or a backslash", "the agent could not log in with it"
        raise Refused(error("database.login", what, why, "choose another password"))
    return password


def refer_to_secrets(configuration: Configuration, database: ScriptedDatabase) -> None:
    primitive = require_resource(configuration, database.id)
    set_attribute(configuration, primitive, META_ATTRIBUTES_TAG, REPLICATION_KEY, SECRET_FILE_PLACEHOLDER)


def keep_protection(before: Configuration, after: Configuration) -> None:
    """Give the databases in `after` the replication keys that they had `before`. A script's text cannot know about those."""
    protected = {each.id for each in scripted_databases(before) if each.protection == SECRET_FILE_PLACEHOLDER}
    for database in list(scripted_databases(after)):
        if database.id in protected and not database.protection:
            refer_to_secrets(after, database)


def password_hint(database: ScriptedDatabase) -> str:
    return f"clients of {database.id} need its password; to see it: cibsecret get {quoted(database.id)} {REDIS_PASSWORD}"
