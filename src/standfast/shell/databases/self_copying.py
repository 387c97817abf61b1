"""`crm database init`, `rebuild` and `secure` for Redis and Galera.

These servers copy the data by themselves, over whatever the joining host has. So `init` bans every other host, and `rebuild`
lifts a host's ban once its old data is set aside. A host writes its settings at each start (runtime/agents/protected_start.py).
"""

from __future__ import annotations

import contextlib
import os
import subprocess
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Protocol

from lxml import etree

from standfast.base.database_records import awaited_copy_constraint_id, rebuild_command
from standfast.base.quoting import quoted
from standfast.base.report import Refused, Severity, error
from standfast.compat.status_text_resources import all_primitives
from standfast.crm_language.split_brain import split_brain_warning
from standfast.crm_language.statement_parser import parse_text
from standfast.diagnosis.explain.english_grammar import english_list
from standfast.diagnosis.findings.under_way import PROMOTED_ROLE_NAMES
from standfast.shell.agent_lookup import providers
from standfast.shell.databases.database_status import (
    Database,
    DatabaseStatus,
    read_status,
    remove_constraint,
    require_active_node,
    wait_for_status,
)
from standfast.shell.databases.galera_host import GaleraHost
from standfast.shell.databases.programs import COMMAND_TIMEOUT_S, run
from standfast.shell.databases.redis_host import RedisHost
from standfast.shell.editing import configuration_attributes as attributes
from standfast.shell.editing import new_databases, run_script
from standfast.shell.editing.new_databases import ScriptedDatabase
from standfast.shell.hosts.node_services import has_systemd
from standfast.shell.levels.configure import ConfigureLevel
from standfast.shell.levels.corosync import has_third_vote, is_two_node
from standfast.shell.readiness_command import rerun_readiness_tests_if_cheap

if TYPE_CHECKING:
    from standfast.crm_language.configuration import Configuration
    from standfast.shell.command_context import CommandContext


class SelfCopyingHost(Protocol):
    """The local server of one database. The methods raise Refused, OSError or SubprocessError."""

    @property
    def units(self) -> tuple[str, ...]:
        """The names that the server's systemd unit has in the distributions."""

    def check_source(self) -> None:
        """Raise Refused if this host's data cannot become the cluster's without a loss."""

    def check_restart(self) -> None:
        """Raise Refused if the servers would lose their data when the cluster restarts them all."""

    def describe_settings(self) -> list[str]:
        """Return what the first start will change on this host, as phrases for the plan."""

    def is_running(self) -> bool: ...

    def before_stop(self) -> None:
        """Make sure that a server that runs outside the cluster keeps its data when it is stopped."""

    def after_stop(self) -> None:
        """Make sure that the next start finds the data which that server had."""

    def set_data_aside(self) -> Path | None:
        """Empty the stopped server. Return the folder that now has its data, or None if it had no files."""

    def prepare_source(self) -> None:
        """Enable the promoted server to send its data to the others."""

    def hints(self) -> list[str]:
        """Return what the owner of the clients must know."""


def set_up_source(session: CommandContext, kind: str, given: Mapping[str, str], *, is_agreed: bool) -> bool:
    """Run the script `kind` with the parameters `given`, so that this host's data becomes the cluster's."""
    local = session.cluster.status()["local_node"]
    require_active_node(session)
    level = ConfigureLevel(session)
    try:
        database = _add_to_edit(session, level, kind, given, local)
        others = [node for node in database.nodes if node != local]
        _refuse_empty_source(session, database, local)
        with _local_host(database) as host:
            host.check_source()
            steps = [
                *([] if database.protection else host.describe_settings()),
                "restart the server under the cluster's control; it no longer starts at boot",
                f"keep {english_list(others)} waiting for a copy",
            ]
            if risk := split_brain_warning(level.edit.now.root, is_two_node=is_two_node(), has_third_vote=has_third_vote()):
                session.output.say(risk)
            if not _is_confirmed(session, f"To make the data on {local} that of {database.id}:", steps, is_agreed=is_agreed):
                return False
            if not database.protection:
                new_databases.create_secrets(session, database)
                new_databases.refer_to_secrets(level.edit.now, database)
            with _server_released(host):
                if not level.leave():
                    raise Refused(error("database.not-committed", f"{database.id} is not configured"))
    finally:
        level.discard_pending_state()

    session.output.progress("Waiting for the server")
    _wait_until_serving(session, database, {local})
    with _local_host(database) as host:
        host.prepare_source()
        session.output.write(f"{local} serves {database.id}.")
        for hint in [] if database.protection else host.hints():
            session.output.info(hint)
    session.output.write(f"Next, on {english_list(others)}: {rebuild_command(database.id)}")
    return True


def _add_to_edit(
    session: CommandContext, level: ConfigureLevel, kind: str, given: Mapping[str, str], local: str
) -> ScriptedDatabase:
    """Add the script's objects and the bans of the other hosts to the pending edit. Raise Refused if they have errors."""
    configuration, name = session.cluster.configuration(), given.get("id", kind)
    if configuration.find(name) is not None:
        remedy = f"to give this host a copy: {rebuild_command(name)}"
        raise Refused(error("database.exists", f"{name} is configured already", "", remedy))
    named = given.get("nodes", "").replace(",", " ").split() or configuration.node_names()
    nodes = list(dict.fromkeys(attributes.require_node_name(configuration, each) for each in named))
    if local not in nodes:
        raise Refused(error("database.nodes", f"{local} is not in nodes=", "", "run this on the host that has the data"))
    if len(nodes) < 2:
        raise Refused(error("database.nodes", "a copy needs a second node", "", "crm cluster invite"))

    values = {**given, "id": name, "nodes": " ".join(nodes)}
    steps = run_script.steps_for_cluster(session, run_script.ScriptFiles("").load(kind), values)
    others = (node for node in nodes if node != local)
    bans = (
        f"location {awaited_copy_constraint_id(name, node)} {name}-clone resource-discovery=never -inf: {node}" for node in others
    )
    definitions = parse_text("\n".join([*(step.text for step in steps if step.kind == "cib"), *bans]), kind, providers)
    run_script.add_definitions_to_pending_edit(level, definitions, is_forced=False, remedy="choose another id=")
    errors = [report for report in level.problems_in_pending_edit() if report.severity is Severity.ERROR]
    if errors and not session.options.is_forced:
        raise Refused(*errors)
    return next(each for each in new_databases.scripted_databases(level.edit.now) if each.id == name)


def _refuse_empty_source(session: CommandContext, database: ScriptedDatabase, local: str) -> None:
    found = new_databases.look_at_hosts(session, database)
    holders = [node for node, each in found.items() if each.has_data]
    if holders and local not in holders:
        what = f"{local} has no data of {database.kind}, but {english_list(holders)} would lose some"
        raise Refused(error("database.no-source", what, "", "run this on the host that has the data"))


def rebuild_copy(session: CommandContext, database: ScriptedDatabase, *, is_agreed: bool) -> bool:
    """Set this host's data aside, and wait until its server has copied that of the others."""
    status = _read_status(session, database)
    node = status.local_node
    if node not in database.nodes:
        why = f"{database.id}-on-its-nodes forbids it"
        raise Refused(error("database.banned", f"{database.id} may not run on {node}", why))
    source = _require_source(session, database, status)
    with _local_host(database) as host:
        steps = ["stop the server here, and set its data aside; it no longer starts at boot", f"copy the data from {source}"]
        if not _is_confirmed(session, f"To give {node} a new copy of {database.id}:", steps, is_agreed=is_agreed):
            return False
        _ban(session, database, node)
        _require_source(session, database, _read_status(session, database))
        with _server_released(host):
            aside = host.set_data_aside()
    if aside is not None:
        session.output.write(f"The old data is in {aside}. Delete it once you are sure that you need nothing from it.")
    session.cluster.call("resource.cleanup", resource=database.id, node=node)
    session.change(lambda configuration: remove_constraint(configuration, awaited_copy_constraint_id(database.id, node)))
    if any(each.name == node and each.standby for each in status.situation.nodes):
        session.output.write(f"{node} is in standby. Its server starts after: crm node online {quoted(node)}")
        return True
    session.output.progress("Waiting for the copy")
    _wait_until_serving(session, database, {node}, may_follow=True)
    session.output.write(f"{node} has a copy of {database.id}, and could take over.")
    return True


def _require_source(session: CommandContext, database: ScriptedDatabase, status: DatabaseStatus) -> str:
    """Return another node whose server is promoted and healthy. Raise Refused if this host may have the only current data."""
    serving = _serving_nodes(database, status)
    if serving == {status.local_node}:
        remedy = "run this on the host that shall get a copy"
        raise Refused(error("database.is-primary", f"only this host, {status.local_node}, serves {database.id}", "", remedy))
    if not serving:
        raise Refused(error("database.no-primary", f"no healthy server has the data of {database.id}", "", "crm doctor"))
    if not status.overview.is_managed:
        raise Refused(error("database.unmanaged", f"{database.id} is blocked, unmanaged or in maintenance", "", "crm doctor"))
    if not session.cluster.status()["quorate"]:
        raise Refused(error("database.no-quorum", "this node has no quorum", "another host may have newer data", "crm doctor"))
    return min(serving - {status.local_node})


def _ban(session: CommandContext, database: ScriptedDatabase, node: str) -> None:
    ban_id = awaited_copy_constraint_id(database.id, node)

    def ban(configuration: Configuration) -> None:
        remove_constraint(configuration, ban_id)
        values = {"id": ban_id, "rsc": database.clone_id, "node": node, "score": "-INFINITY", "resource-discovery": "never"}
        etree.SubElement(configuration.section("constraints"), "rsc_location", values)

    session.change(ban)
    if not session.cluster.wait(COMMAND_TIMEOUT_S) or node in _read_status(session, database).running:
        raise Refused(error("database.running", f"{database.id} has not stopped on {node}", "", "crm doctor"))


def secure(session: CommandContext, database: ScriptedDatabase, *, is_agreed: bool) -> bool:
    """Give a running database new keys, and Redis a password. All servers stop first, because they must agree on the keys."""
    status = _read_status(session, database)
    if status.local_node not in status.running:
        what = f"{database.id} does not run on {status.local_node}"
        raise Refused(error("database.nodes", what, "", "run this on one of its hosts, while it runs"))
    nodes = {node for node in database.nodes if node in status.running}
    if not status.overview.is_managed or not _has_all_copies(database, status, nodes, may_follow=True):
        raise Refused(error("database.unhealthy", f"not all servers of {database.id} are healthy and in sync", "", "crm doctor"))
    new_databases.look_at_hosts(session, database, will_protect=True)
    with _local_host(database) as host:
        host.check_restart()
        steps = [
            *(f"on each host, {each}" for each in host.describe_settings()),
            "stop all servers, and start them again; clients wait",
        ]
        if not _is_confirmed(session, f"To encrypt the replication of {database.id} with new keys:", steps, is_agreed=is_agreed):
            return False
        host.prepare_source()
        new_databases.create_secrets(session, database)
        with _stopped(session, database):
            session.change(lambda configuration: new_databases.refer_to_secrets(configuration, database))
        session.output.progress("Waiting for the servers")
        _wait_until_serving(session, database, nodes, may_follow=True)
        session.output.write(f"The replication of {database.id} is encrypted and authenticated.")
        for hint in host.hints():
            session.output.info(hint)
    return True


@contextlib.contextmanager
def _stopped(session: CommandContext, database: ScriptedDatabase) -> Iterator[None]:
    """Stop all servers, and let them start again after the block, even if it fails or is interrupted."""

    def release(configuration: Configuration) -> None:
        clone = attributes.require_resource(configuration, database.clone_id)
        attributes.remove_attribute(clone, attributes.META_ATTRIBUTES_TAG, "target-role")

    try:
        session.change(
            lambda configuration: attributes.set_meta_recursively(configuration, database.clone_id, "target-role", "Stopped")
        )
        if not session.cluster.wait(COMMAND_TIMEOUT_S) or _read_status(session, database).running:
            raise Refused(error("database.running", f"{database.id} has not stopped", "", "crm doctor"))
        yield
    finally:
        session.change(release)


# ---- The local server ----


@contextlib.contextmanager
def _local_host(database: ScriptedDatabase) -> Iterator[SelfCopyingHost]:
    if os.geteuid() != 0:
        raise Refused(error("database.not-root", "only root can change a server's files", "", "use sudo"))
    try:
        yield RedisHost(database) if database.agent_type == "redis" else GaleraHost(database)
    except subprocess.SubprocessError as fault:
        raise Refused(error("database.program", "the server here does not answer", str(fault))) from fault


@contextlib.contextmanager
def _server_released(host: SelfCopyingHost) -> Iterator[None]:
    """Take the server away from systemd. Give it back as it was if the block fails or is interrupted."""
    unit = next((each for each in host.units if _asks_systemd("cat", each)), "")
    was_enabled, was_active = (bool(unit) and _asks_systemd(question, unit) for question in ("is-enabled", "is-active"))
    if host.is_running() and not was_active:
        what = "a server that neither the cluster nor its systemd unit has started is running here"
        raise Refused(error("database.running", what, "", "shut it down, so that it saves its data, and run this again"))
    if was_active and not host.is_running():
        what, why = f"the server of the unit {unit} does not answer", "a stop might lose data that it has not saved"
        raise Refused(error("database.running", what, why, f"make it save its data, then run: systemctl stop {quoted(unit)}"))
    try:
        if was_active:
            host.before_stop()
        if unit:
            run(["systemctl", "disable", "--now", unit])
        host.after_stop()
        yield
    except (Refused, OSError, KeyboardInterrupt):
        for verb in ["enable"] * was_enabled + ["start"] * was_active:
            _asks_systemd(verb, unit)
        raise


def _asks_systemd(verb: str, unit: str) -> bool:
    """Run `systemctl VERB UNIT`, and return True if it has succeeded."""
    command = ["systemctl", verb, f"{unit}.service"]
    return has_systemd() and not subprocess.run(command, capture_output=True, check=False, timeout=COMMAND_TIMEOUT_S).returncode


def _is_confirmed(session: CommandContext, aim: str, steps: list[str], *, is_agreed: bool) -> bool:
    session.output.progress("\n".join([aim, *(f"  {step}" for step in steps)]))
    return is_agreed or session.output.require_confirmation("Continue", "database", "add --yes")


# ---- The servers' roles ----


def _as_database(database: ScriptedDatabase) -> Database:
    return Database(database.id, database.clone_id, database.agent_type, database.parameters)


def _read_status(session: CommandContext, database: ScriptedDatabase) -> DatabaseStatus:
    return read_status(session, _as_database(database))


def _serving_nodes(database: ScriptedDatabase, status: DatabaseStatus) -> set[str]:
    online = {node.name for node in status.situation.nodes if node.online and not node.unclean}
    servers = all_primitives(top for top in status.situation.resources if top.id == database.clone_id)
    healthy = (each for each in servers if each.role in PROMOTED_ROLE_NAMES and not each.failed)
    return {node for each in healthy if each.pending not in ("Promoting", "Demoting") for node in each.nodes} & online


def _has_all_copies(database: ScriptedDatabase, status: DatabaseStatus, nodes: set[str], *, may_follow: bool) -> bool:
    """Return True if each of `nodes` serves. With `may_follow`, a Redis replica that could take over counts too."""
    serving = _serving_nodes(database, status)
    following = set(status.ready_replicas) if may_follow and database.agent_type == "redis" else set()
    return bool(serving) and nodes <= serving | following


def _wait_until_serving(
    session: CommandContext, database: ScriptedDatabase, nodes: set[str], *, may_follow: bool = False
) -> None:
    def is_reached(status: DatabaseStatus) -> bool:
        return _has_all_copies(database, status, nodes, may_follow=may_follow)

    if not is_reached(wait_for_status(session, _as_database(database), is_reached, COMMAND_TIMEOUT_S)):
        what = f"{database.id} is not ready yet on {english_list(sorted(nodes))}"
        raise Refused(error("database.behind", what, "", "crm doctor"))
    session.cluster.wait(COMMAND_TIMEOUT_S)
    rerun_readiness_tests_if_cheap(session)  # Doctor would otherwise still count the servers of a minute ago.
