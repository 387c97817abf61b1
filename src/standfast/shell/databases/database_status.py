"""Finds a replicated database in the configuration, and follows the roles of its servers."""

from __future__ import annotations

import time
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, NamedTuple

from lxml import etree

from standfast.api.status_json import cluster_state_from_json
from standfast.base.cib_values import INFINITY, is_true
from standfast.base.cluster_status import ObservedClusterState, OperationStatus
from standfast.base.database_records import awaited_copy_constraint_id
from standfast.base.exit_codes import EXIT_NO_SUCH_OBJECT, EXIT_USAGE
from standfast.base.primitive_settings import meta_attributes_of, parameters_of
from standfast.base.report import Refused, error
from standfast.base.secret_uses import REPLICATION_KEY
from standfast.cib.data_copies import DataCopies, read_data_copies
from standfast.client.local_files import selected_cib_file
from standfast.compat.status_text_resources import all_primitives
from standfast.crm_language.adopted_databases import has_generated_user
from standfast.crm_language.configuration import Configuration
from standfast.diagnosis.findings.replicas import can_take_over
from standfast.diagnosis.findings.under_way import PROMOTED_ROLE_NAMES
from standfast.shell.editing import configuration_attributes as attributes

if TYPE_CHECKING:
    from standfast.shell.command_context import CommandContext

POLL_INTERVAL_S = 0.2


class Database(NamedTuple):
    """A promotable clone with one primary. `id` is that of its primitive."""

    id: str
    clone_id: str
    agent_type: str
    parameters: Mapping[str, str]
    has_replication_key: bool = False

    @property
    def is_adopted(self) -> bool:
        """True if `crm database init` has set it up, in any release. Otherwise the administrator's tools own its settings."""
        return self.has_replication_key or has_generated_user(self.parameters)


class DatabaseStatus(NamedTuple):
    """Where the servers of a database run. `primary` is "" unless exactly one server is promoted, and is healthy."""

    situation: ObservedClusterState
    local_node: str
    primary: str
    running: frozenset[str]
    ready_replicas: tuple[str, ...]
    is_managed: bool
    failures: frozenset[OperationStatus]
    online: frozenset[str]


def configured_databases(configuration: Configuration) -> list[Database]:
    found = []
    for clone in configuration.section("resources").iterchildren("clone", "master"):
        for primitive in clone.iterchildren("primitive"):
            meta = meta_attributes_of(primitive)
            has_one_primary = (meta.get("promoted-max") or meta.get("master-max") or "1") == "1"
            if has_one_primary and (clone.tag == "master" or is_true(meta.get("promotable", ""))):
                names = primitive.get("id", ""), clone.get("id", ""), primitive.get("type", "")
                found.append(Database(*names, parameters_of(primitive), REPLICATION_KEY in meta))
    return found


def require_database(configuration: Configuration, name: str) -> Database:
    """Return the database whose primitive or clone is called `name`, or the only one if `name` is empty."""
    found = configured_databases(configuration)
    if name:
        attributes.require_resource(configuration, name)
        found = [each for each in found if name in (each.id, each.clone_id)]
    if not found:
        what = f"{name} is no database with one primary" if name else "this cluster has no database with replicas"
        raise Refused(error("database.none", what, "", "crm help database init"), exit_code=EXIT_NO_SUCH_OBJECT)
    if len(found) > 1:
        remedy = f"name one: {', '.join(each.id for each in found)}"
        raise Refused(error("database.which", "this cluster has several databases", "", remedy), exit_code=EXIT_USAGE)
    return found[0]


def require_running_cluster() -> None:
    if selected_cib_file():
        raise Refused(error("database.no-cluster", "this needs a running cluster, not a file or a draft"))


def read_status(session: CommandContext, database: Database) -> DatabaseStatus:
    status = session.cluster.status()
    situation = cluster_state_from_json(status["situation"])
    servers = list(all_primitives(top for top in situation.resources if top.id == database.clone_id))
    online = {node.name: dict(node.attributes) for node in situation.nodes if node.online and not node.unclean}
    healthy = [(each, node) for each in servers if not each.failed for node in each.nodes if node in online]
    promoted = [node for each in servers if each.role in PROMOTED_ROLE_NAMES for node in each.nodes]
    replicas = [(each, node) for each, node in healthy if each.role == "Unpromoted" and not each.pending]
    ready = sorted(node for each, node in replicas if can_take_over(each, online[node]))
    copies = read_data_copies(session.cluster.cib()) if ready else DataCopies()
    return DatabaseStatus(
        situation,
        status["local_node"],
        primary=next((node for _, node in healthy if promoted == [node]), ""),
        running=frozenset(node for each in servers for node in each.nodes),
        ready_replicas=tuple(node for node in ready if copies.is_current(database.id, node)),
        is_managed=all(each.managed for each in servers),
        failures=frozenset(each for each in situation.failures if each.resource.partition(":")[0] == database.id),
        online=frozenset(online),
    )


def wait_for_status(
    session: CommandContext, database: Database, is_reached: Callable[[DatabaseStatus], bool], timeout_s: float
) -> DatabaseStatus:
    """Return the status once `is_reached` accepts it, or after `timeout_s`. Raise Refused if an operation fails meanwhile."""
    until_s = time.monotonic() + timeout_s
    status = read_status(session, database)
    earlier_failures = status.failures
    while not is_reached(status) and time.monotonic() < until_s:
        time.sleep(POLL_INTERVAL_S)
        status = read_status(session, database)
        for failure in status.failures - earlier_failures:
            what = f"{failure.task} of {database.id} failed on {failure.node}"
            raise Refused(error("database.failed", what, failure.exit_reason or "", "crm doctor"))
    return status


def require_primary(database: Database, status: DatabaseStatus) -> str:
    """Return the node of the primary. Raise Refused if there is none, or if the cluster may not act on the database."""
    if not status.primary:
        raise Refused(error("database.no-primary", f"{database.id} has no healthy primary", "", "crm doctor"))
    if not status.is_managed:
        raise Refused(error("database.unmanaged", f"{database.id} is blocked, unmanaged or in maintenance", "", "crm doctor"))
    return status.primary


def remove_constraint(configuration: Configuration, constraint_id: str) -> None:
    section = configuration.section("constraints")
    section[:] = [each for each in section if each.get("id") != constraint_id]


def add_copy_ban(configuration: Configuration, database: Database, node: str) -> None:
    """Keep the database off `node`, which is not even probed, until `crm database rebuild` has copied the data there."""
    ban_id = awaited_copy_constraint_id(database.id, node)
    remove_constraint(configuration, ban_id)
    values = {"id": ban_id, "rsc": database.clone_id, "node": node, "score": "-INFINITY", "resource-discovery": "never"}
    etree.SubElement(configuration.section("constraints"), "rsc_location", values)


def server_nodes(database: Database, status: DatabaseStatus) -> list[str]:
    """Return the nodes that are meant to have a server, with or without a copy of the data."""
    barred = {
        ban.node
        for ban in status.situation.bans
        if ban.resource in (database.id, database.clone_id) and not ban.promoted_only and ban.score <= -INFINITY
        if ban.id != awaited_copy_constraint_id(database.id, ban.node)
    }
    return [node.name for node in status.situation.nodes if node.kind == "member" and node.name not in barred]


def set_running(configuration: Configuration, database: Database, *, is_running: bool) -> None:
    """Stop all servers of the database, or lift every order to stop them."""
    clone = attributes.require_resource(configuration, database.clone_id)
    for element in (clone, *clone.iterchildren("primitive")):
        attributes.remove_attribute(element, attributes.META_ATTRIBUTES_TAG, "target-role")
    if not is_running:
        attributes.set_attribute(configuration, clone, attributes.META_ATTRIBUTES_TAG, "target-role", "Stopped")
