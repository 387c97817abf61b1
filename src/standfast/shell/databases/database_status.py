"""Finds a replicated database in the configuration, and follows the roles of its servers."""

from __future__ import annotations

import time
from collections.abc import Callable, Mapping
from dataclasses import replace
from typing import TYPE_CHECKING, NamedTuple

from lxml import etree

from standfast.api.status_json import cluster_state_from_json
from standfast.base.cluster_status import ObservedClusterState, OperationStatus
from standfast.base.database_records import awaited_copy_constraint_id
from standfast.base.exit_codes import EXIT_NO_SUCH_OBJECT, EXIT_USAGE
from standfast.base.primitive_settings import meta_attributes_of, parameters_of
from standfast.base.quoting import quoted
from standfast.base.report import Refused, error
from standfast.base.secret_uses import REPLICATION_KEY
from standfast.base.status_reply import DatabaseJson
from standfast.cib.database_facts import clone_id_of, facts_of_database, primitives_with_one_primary
from standfast.cib.element_lookup import children_with_id
from standfast.client.local_files import selected_cib_file
from standfast.compat.status_text_resources import all_primitives
from standfast.crm_language.adopted_databases import has_generated_user
from standfast.crm_language.configuration import Configuration
from standfast.diagnosis.database_overview import Overview, Role, nodes_for_servers, overview_of
from standfast.shell.editing import configuration_attributes as attributes

if TYPE_CHECKING:
    from standfast.shell.command_context import CommandContext

POLL_INTERVAL_S = 0.2


class Database(NamedTuple):
    """A promotable clone. `id` is that of its primitive."""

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
    overview: Overview
    running: frozenset[str]
    failures: frozenset[OperationStatus]
    online: frozenset[str]

    @property
    def primary(self) -> str:
        return self.overview.primary

    @property
    def ready_replicas(self) -> tuple[str, ...]:
        return self.overview.nodes_with(Role.IN_SYNC)


def configured_databases(configuration: Configuration) -> list[Database]:
    found = []
    for primitive in primitives_with_one_primary(configuration.root):
        names = primitive.get("id", ""), clone_id_of(primitive), primitive.get("type", "")
        found.append(Database(*names, parameters_of(primitive), REPLICATION_KEY in meta_attributes_of(primitive)))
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


def require_active_node(session: CommandContext) -> None:
    """Raise Refused if the cluster would stop a new primary on this node, or would not take it over."""
    status = session.cluster.status()
    situation, local = cluster_state_from_json(status["situation"]), status["local_node"]
    node, options = next(each for each in situation.nodes if each.name == local), dict(situation.options)
    for is_so, what, remedy in (
        (not status["quorate"], "this node has no quorum", "crm doctor"),
        (node.standby, f"{local} is in standby", f"crm node online {quoted(local)}"),
        (node.maintenance, f"{local} is in maintenance", f"crm node ready {quoted(local)}"),
        (options.get("maintenance-mode") == "true", "the cluster is in maintenance", "crm maintenance off"),
        (options.get("stop-all-resources") == "true", "stop-all-resources is set", "crm doctor"),
    ):
        if is_so:
            raise Refused(error("database.inactive", what, "no primary can run here now", remedy))


def read_status(session: CommandContext, database: Database) -> DatabaseStatus:
    status = session.cluster.status()
    situation = cluster_state_from_json(status["situation"])
    servers = list(all_primitives(top for top in situation.resources if top.id == database.clone_id))
    # The status lacks Galera and the clones of other agents, and has no database from the manager of an earlier release.
    facts = next((each for each in status.get("databases", ()) if each["resource"] == database.id), None)
    overview = overview_of(facts or _facts_in_cib(session.cluster.cib(), database), situation)
    failures = (each for each in situation.failures if each.resource.partition(":")[0] == database.id)
    return DatabaseStatus(
        situation,
        status["local_node"],
        overview,
        running=frozenset(node for each in servers for node in each.nodes),
        # The number of a node's instance can change, which must not make an old failure look new.
        failures=frozenset(replace(each, resource=database.id) for each in failures),
        online=frozenset(node.name for node in situation.nodes if node.online and not node.unclean),
    )


def _facts_in_cib(root: etree._Element, database: Database) -> DatabaseJson:
    primitives = children_with_id([root], "configuration/resources/*/primitive", database.id)
    if not primitives:
        raise Refused(error("database.none", f"{database.id} is no longer configured"), exit_code=EXIT_NO_SUCH_OBJECT)
    return facts_of_database(root, primitives[0])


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
    if not status.overview.is_managed:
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
    return nodes_for_servers(database.id, database.clone_id, status.situation)


def set_running(configuration: Configuration, database: Database, *, is_running: bool) -> None:
    """Stop all servers of the database, or lift every order to stop them."""
    clone = attributes.require_resource(configuration, database.clone_id)
    for element in (clone, *clone.iterchildren("primitive")):
        attributes.remove_attribute(element, attributes.META_ATTRIBUTES_TAG, "target-role")
    if not is_running:
        attributes.set_attribute(configuration, clone, attributes.META_ATTRIBUTES_TAG, "target-role", "Stopped")
