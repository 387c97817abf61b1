"""`crm database init` makes the local server the primary of a new replicated database.

The server is asked first, and nothing changes before the user has seen the plan. Its own unit restarts it if a setting needs
that, and the cluster then takes it over while it runs. Each step has a way back, so a failure leaves the server as it was.

The other nodes are banned until `crm database rebuild` has copied the data to them. Otherwise the cluster could promote the
empty server that their package has installed.
"""

from __future__ import annotations

import re
import secrets
import shutil
from collections.abc import Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

from standfast.base.database_records import (
    DATA_STATUS_SUFFIX,
    DISCONNECTED,
    LAST_PRIMARY_SUFFIX,
    LATEST,
    awaited_copy_constraint_id,
    rebuild_command,
)
from standfast.base.exit_codes import EXIT_USAGE
from standfast.base.report import Refused, Report, Severity, error
from standfast.base.secret_uses import REPLICATION_KEY
from standfast.base.secret_values import SECRET_FILE_PLACEHOLDER
from standfast.crm_language.adopted_databases import REPLICATION_USER, drop_check_as_root
from standfast.crm_language.configuration import Configuration, remove_from_parent
from standfast.crm_language.resource_attributes import AttributeSelector, matching_nvpairs, set_or_add_nvpair
from standfast.crm_language.split_brain import split_brain_warning
from standfast.crm_language.statement_parser import parse_text
from standfast.diagnosis.explain.english_grammar import english_list
from standfast.shell.agent_lookup import providers
from standfast.shell.databases import credentials, mariadb_server, postgresql_server
from standfast.shell.databases.application import APPLICATION_PARAMETERS, wanted_application
from standfast.shell.databases.data_folders import RESERVE_BYTES, megabytes
from standfast.shell.databases.database_status import (
    Database,
    add_copy_ban,
    configured_databases,
    require_active_node,
    require_database,
    wait_for_status,
)
from standfast.shell.databases.host_names import addresses_of
from standfast.shell.databases.host_preparation import own_addresses, require_root
from standfast.shell.databases.programs import COMMAND_TIMEOUT_S
from standfast.shell.databases.rebuild import rebuild_others
from standfast.shell.databases.replica_check import obstacles_on_other_hosts
from standfast.shell.databases.server_host import LocalServer, Login, Survey
from standfast.shell.databases.undo import Undo, all_or_nothing, uninterrupted
from standfast.shell.editing import configuration_attributes as attributes
from standfast.shell.editing import run_script
from standfast.shell.editing.node_attributes import NodeAttributes
from standfast.shell.levels.configure import ConfigureLevel
from standfast.shell.levels.corosync import has_third_vote, is_two_node

if TYPE_CHECKING:
    from standfast.shell.command_context import CommandContext

KINDS = ("postgresql", "mariadb")
"""The names of the scripts that `crm database init` can prepare a host for."""
VOLATILE_CONSENT = "volatile-tables"
"""With the value `lose`, this parameter agrees in advance that a change of the primary empties UNLOGGED or MEMORY tables."""
TABLES_LISTED_MAX = 20
TAKEOVER_TIMEOUT_S = 120.0
"""The cluster only has to find the running server. If a rule makes it stop the server instead, this limits the outage."""
SELECTORS = ("port", "data", "config", "version", "bin")
"""These parameters only choose among the host's servers. The chosen server then says where its files are."""
_LOGIN_PATTERN = re.compile(r"[\w.+/@:,%-]+", re.ASCII)
"""The characters of a user or a password that both agents pass through a shell unharmed."""


def set_up_first_primary(session: CommandContext, kind: str, given: Mapping[str, str], *, is_agreed: bool, copies: bool) -> bool:
    """Prepare this host's server, run the script `kind` with the parameters `given`, and wait until the cluster has it.

    If it `copies`, the other hosts must be fit to follow, and are rebuilt afterwards. The primary stays even if that fails.
    Otherwise an unfit host only causes a warning, because there is time to mend it before its `crm database rebuild`.
    """
    require_root()
    application = wanted_application(given)
    local, configuration = session.cluster.status()["local_node"], session.cluster.configuration()
    name, nodes = given.get("id", kind), _nodes(configuration, given, local)
    if configuration.find(name) is not None:
        remedy = f"to make this host a replica: {rebuild_command(name)}"
        raise Refused(error("database.exists", f"{name} is configured already", "", remedy))

    require_active_node(session)
    level = ConfigureLevel(session)
    with all_or_nothing(session.output.say) as undo:
        undo.add(level.discard_pending_state)
        listed = given.get("nodes") or " ".join(sorted(nodes, key=configuration.node_names().index))
        _add_script(level, kind, {**given, "id": name, "nodes": listed}, nodes[1:])
        database = require_database(level.edit.now, name)
        server = local_server(database, given, configuration, local)
        login = new_login(database, given, nodes)
        adoption = Adoption(session, database, server, login, nodes)
        survey = adoption.survey(undo)
        adoption.configure(level.edit.now, survey)
        errors = [report for report in level.problems_in_pending_edit() if report.severity is Severity.ERROR]
        if errors and not session.options.is_forced:
            raise Refused(*errors)
        warnings = _examine_hosts(session, require_database(level.edit.now, name), survey, nodes, copies=copies)
        risk = split_brain_warning(level.edit.now.root, is_two_node=is_two_node(), has_third_vote=has_third_vote())
        more = [f"copy the data and the settings to {english_list(nodes[1:])}, and set the old ones there aside"] * copies
        if application:
            server.check_application(application)
            more.insert(0, f"create the database and the user {application.name}, who connects from {application.clients}")
        heading = f"To make {local} the primary of {name}: {survey.title}"
        session.output.progress("\n".join([heading, *adoption.plan(survey, more)]))
        for report in filter(None, (*warnings, risk)):
            session.output.say(report)
        if not adoption.is_agreed(survey, given, is_agreed=is_agreed):
            return False
        credentials.create_credentials(session, name, server.secret_parameter, server.secret(login))
        adoption.prepare(survey, undo)
        if application:
            server.create_application(application, undo)
        adoption.record_as_last_primary(undo)
        undo.add(partial(_remove_new_objects, session, configuration, list(level.edit.changed_ids)))
        if not level.leave() or session.cluster.configuration().find(name) is None:
            return False
        adoption.await_takeover(TAKEOVER_TIMEOUT_S)
        undo.keep_changes()

    session.output.write(f"{local} is the primary of {name}.")
    if application:
        session.output.write(f"The password of {application.name}, which is shown only now: {application.password}")
    session.cluster.wait(COMMAND_TIMEOUT_S)
    if copies:
        return rebuild_others(session, require_database(session.cluster.configuration(), name), nodes[1:])
    session.output.write(f"Next, on {english_list(nodes[1:])}: {rebuild_command(name)}")
    return True


class Adoption:
    """The steps that make `server`, which runs on the first of `nodes` outside the cluster, the primary of `database`."""

    def __init__(
        self, session: CommandContext, database: Database, server: LocalServer, login: Login, nodes: Sequence[str]
    ) -> None:
        self._session, self._database, self._server, self._login = session, database, server, login
        self._local, *self._others = nodes

    def survey(self, undo: Undo) -> Survey:
        if not self._server.is_running():
            self._session.output.progress("Starting the server, to ask it about itself")
            undo.add(self._server.stop)
            with uninterrupted():
                self._server.start()
        return self._server.survey(self._login)

    def changes(self, survey: Survey) -> list[str]:
        user = f"create the database user {self._login.user}, who replicates over TLS from {english_list(self._login.addresses)}"
        return [*map(str, survey.corrections), user]

    def plan(self, survey: Survey, more: Sequence[str] = ()) -> list[str]:
        steps = [*self.changes(survey), *["restart the server"] * survey.needs_restart]
        steps.append("put the server under the cluster's control; it no longer starts at boot")
        return [*(f"  {step}" for step in (*steps, *more)), *survey.notes]

    def is_agreed(self, survey: Survey, given: Mapping[str, str], *, is_agreed: bool) -> bool:
        """Ask the user. `--yes` does not cover the tables whose rows would be lost, because a script may never show them."""
        output = self._session.output
        if tables := survey.volatile_tables:
            more = [f"and {len(tables) - TABLES_LISTED_MAX} more"] * (len(tables) > TABLES_LISTED_MAX)
            risk = f"The rows of these {survey.volatile_kind} tables are not replicated. Each switchover or failover empties them"
            at_once = ", and so does the restart" if survey.needs_restart and survey.volatile_kind == "MEMORY" else ""
            output.progress("\n  ".join([f"{risk}{at_once}:", *tables[:TABLES_LISTED_MAX], *more]))
            remedy = f"make them ordinary tables, or add {VOLATILE_CONSENT}=lose"
            what = f"the rows of {survey.volatile_kind} tables would be lost"
            if given.get(VOLATILE_CONSENT) != "lose" and not output.require_confirmation("Accept that", "database", remedy, what):
                return False
        return is_agreed or output.require_confirmation("Continue", "database", "add --yes")

    def configure(self, configuration: Configuration, survey: Survey) -> None:
        """Give the resource the server's parameters, and keep it off the other nodes."""
        self.set_parameters(configuration, survey.parameters)
        for node in self._others:
            add_copy_ban(configuration, self._database, node)

    def record_as_last_primary(self, undo: Undo) -> None:
        """Write what a promotion would have written. The cluster finds the server running as a primary, and promotes nothing."""
        statuses, name = NodeAttributes(self._session.cluster, "nodes"), self._database.id + DATA_STATUS_SUFFIX
        for node in (*self._others, self._local):
            old = statuses.get(node, name)
            undo.add(partial(statuses.remove, [node], name) if old is None else partial(statuses.put, [node], name, old))
            statuses.put([node], name, LATEST if node == self._local else DISCONNECTED)
        if self._database.agent_type == "mysql":
            selector = AttributeSelector("cluster_property_set", self._database.id + LAST_PRIMARY_SUFFIX, "mysql_replication")
            before = [
                pair.get("value")
                for pair in matching_nvpairs(self._session.cluster.configuration().section("crm_config"), selector)
            ]
            undo.add(partial(self._session.change, partial(_set_property, selector, next(iter(before), None))))
            self._session.change(partial(_set_property, selector, f"{self._local}||"))

    def set_parameters(self, configuration: Configuration, parameters: Mapping[str, str]) -> None:
        primitive = attributes.require_resource(configuration, self._database.id)
        for parameter, value in {**parameters, self._server.secret_parameter: SECRET_FILE_PLACEHOLDER}.items():
            attributes.set_attribute(configuration, primitive, attributes.INSTANCE_ATTRIBUTES_TAG, parameter, value)
        attributes.set_attribute(
            configuration, primitive, attributes.META_ATTRIBUTES_TAG, REPLICATION_KEY, SECRET_FILE_PLACEHOLDER
        )
        drop_check_as_root(primitive)

    def prepare(self, survey: Survey, undo: Undo) -> None:
        """Change the server, and leave it running for the cluster."""
        server, has_restarted = self._server, False
        undo.add(server.await_unit)
        undo.add(lambda: self._restart() if has_restarted else None)
        server.correct_settings(survey, self._login, undo)
        if survey.needs_restart:
            self._session.output.progress("Restarting the server")
            has_restarted = True
            self._restart()
        server.create_login(self._login, undo)
        server.check_result(self._login)
        server.hand_over(undo)

    def _restart(self) -> None:
        with uninterrupted():
            self._server.stop()
            self._server.start()

    def await_takeover(self, timeout_s: float) -> None:
        status = wait_for_status(self._session, self._database, lambda now: now.primary == self._local, timeout_s)
        if status.primary != self._local:
            raise Refused(error("database.no-primary", f"the cluster has not taken over the server of {self._database.id}"))


def local_server(
    database: Database, given: Mapping[str, str], configuration: Configuration, node: str, *, is_in_cluster: bool = False
) -> LocalServer:
    """Return the server on this host that `given` chooses for `database`, among those that no other resource runs."""
    in_use = [each.parameters for each in configured_databases(configuration) if each.id != database.id]
    taken = [Path(each[name]).resolve() for each in in_use for name in ("pgdata", "datadir") if name in each]
    if database.agent_type == "pgsql":
        instance = postgresql_server.find_instance(given, taken)
        return postgresql_server.PostgresqlServer(instance, database.parameters, in_use, is_in_cluster=is_in_cluster)
    return mariadb_server.MariadbServer(mariadb_server.find_instance(given, taken), node, in_use, is_in_cluster=is_in_cluster)


def new_login(database: Database, given: Mapping[str, str], nodes: Sequence[str]) -> Login:
    """Return the replication user for the servers on `nodes`, of which the first is this host."""
    user, password = given.get("user", REPLICATION_USER), given.get("password") or secrets.token_hex(credentials.PASSWORD_BYTES)
    for name, value in (("user", user), ("password", password)):
        if not _LOGIN_PATTERN.fullmatch(value):
            what = f"the {name} may only have letters, digits and . + / @ : , % - _"
            raise Refused(error("database.login", what), exit_code=EXIT_USAGE)
    local, *others = nodes
    if unknown := [node for node in others if not addresses_of([node])]:
        raise Refused(error("database.nodes", f"the name {unknown[0]} is not known on this host", "", "add it to /etc/hosts"))
    own = own_addresses(database, local, nodes)
    addresses = tuple(dict.fromkeys([*own, *addresses_of(others)]))
    return Login(database.id, user, password, addresses, (local, *own), len(nodes), user.startswith(REPLICATION_USER))


def _nodes(configuration: Configuration, given: Mapping[str, str], local: str) -> list[str]:
    """Return the nodes that get a server, with `local` first."""
    named = given.get("nodes", "").replace(",", " ").split() or configuration.node_names()
    nodes = list(dict.fromkeys(attributes.require_node_name(configuration, name) for name in named))
    if local not in nodes:
        raise Refused(error("database.nodes", f"{local} is not in nodes=", "", "run this on the host that has the data"))
    if len(nodes) < 2:
        raise Refused(error("database.nodes", "a replica needs a second node", "", "crm cluster invite"))
    return [local, *(node for node in nodes if node != local)]


def _examine_hosts(
    session: CommandContext, database: Database, survey: Survey, nodes: Sequence[str], *, copies: bool
) -> list[Report]:
    """Return warnings about the other hosts. Raise Refused if one is unfit for a copy that is due, or if this disk is full."""
    for folder in (survey.parameters[name] for name in ("pgdata", "datadir") if name in survey.parameters):
        # A server can keep running on a full disk, but would not start again.
        if (free_bytes := shutil.disk_usage(folder).free) < RESERVE_BYTES:
            why, remedy = f"only {megabytes(free_bytes)} are free", f"free {megabytes(RESERVE_BYTES)} or more"
            raise Refused(error("database.no-room", f"the disk of {folder} is too full", why, remedy))
    obstacles = obstacles_on_other_hosts(session, database, nodes)
    if copies and any(each.severity is Severity.ERROR for each in obstacles):
        raise Refused(*obstacles)
    return [each._replace(severity=Severity.WARNING) for each in obstacles]


def _set_property(selector: AttributeSelector, value: str | None, configuration: Configuration) -> None:
    section = configuration.section("crm_config")
    found = matching_nvpairs(section, selector)
    if value is not None:
        set_or_add_nvpair(section, found, selector, value, partial(attributes.unused_xml_id, configuration))
    elif found:
        remove_from_parent(found[0])


def _add_script(level: ConfigureLevel, kind: str, given: Mapping[str, str], others: Sequence[str]) -> None:
    """Add the script's objects to the pending edit. They have the script's defaults until the server has been asked."""
    if given.get(VOLATILE_CONSENT, "lose") != "lose":
        raise Refused(error("database.usage", f"{VOLATILE_CONSENT} can only be lose"), exit_code=EXIT_USAGE)
    own = (*SELECTORS, *APPLICATION_PARAMETERS, VOLATILE_CONSENT, "password")
    values = {name: value for name, value in given.items() if name not in own}
    values |= {"password": SECRET_FILE_PLACEHOLDER} if kind == "mariadb" else {}
    steps = run_script.steps_for_cluster(level.session, run_script.ScriptFiles("").load(kind), values)
    bans = (f"location {awaited_copy_constraint_id(given['id'], node)} {given['id']}-clone -inf: {node}" for node in others)
    definitions = parse_text("\n".join([*(step.text for step in steps if step.kind == "cib"), *bans]), kind, providers)
    run_script.add_definitions_to_pending_edit(level, definitions, is_forced=False, remedy="choose another id=")


def _remove_new_objects(session: CommandContext, before: Configuration, changed_ids: Sequence[str]) -> None:
    """Delete the objects that a failed command has added to `before`, and wait until the cluster has let go of the server."""

    def remove(configuration: Configuration) -> None:
        for name in changed_ids:
            if before.find(name) is None and (found := configuration.find(name)) is not None:
                remove_from_parent(found.element)

    session.change(remove)
    session.cluster.wait(COMMAND_TIMEOUT_S)
