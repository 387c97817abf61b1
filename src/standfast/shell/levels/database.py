"""`crm database` sets up a database with replicas, copies its data to a host, and moves its primary."""

from __future__ import annotations

from standfast.base.exit_codes import EXIT_USAGE
from standfast.base.report import Refused, error
from standfast.shell.command_table import CommandCall, Level, command, split_flags, usage_error
from standfast.shell.databases.database_status import Database, configured_databases, require_database, require_running_cluster
from standfast.shell.editing.configuration_attributes import require_node_name
from standfast.shell.editing.new_databases import SELF_COPYING_AGENTS, ScriptedDatabase, scripted_databases

_INIT_USAGE = "init postgresql|mariadb|redis|galera ip=ADDRESS [NAME=VALUE...] [--copy] [--yes]"
_REBUILD_USAGE = "rebuild [RSC] [--yes]"
_SECURE_USAGE = "secure [RSC] [--yes]"
_RELOAD_USAGE = "reload [RSC] [--yes]"
_RESTART_USAGE = "restart [RSC] [--yes]"
_SOURCE_USAGE = "source [RSC] [NAME=VALUE...] [--yes]"
_STATUS_USAGE = "status [RSC]"
_STOP_USAGE = "stop [RSC] [--yes]"
_SWITCHOVER_USAGE = "switchover [RSC] [NODE] [--yes]"

_INIT_OPTIONS = {
    "ip=ADDRESS": "the failover IP that follows the primary",
    "nodes=A,B": "the nodes that get a server (default: all)",
    "id=NAME": "the name of the resource (default: postgresql, mariadb, redis or galera)",
    "--yes": "do not ask",
    "--copy": "PostgreSQL, MariaDB: also make the other hosts replicas, and set their old data aside",
    "read-ip=ADDRESS": "PostgreSQL, MariaDB: a second failover IP for reading, which follows a replica that keeps up",
    "app=NAME": "PostgreSQL, MariaDB: create a database and a user of this name, and print the password",
    "clients=NETWORK": "with app=: the network from which that user may connect",
    "user=NAME": "PostgreSQL, MariaDB: the replication user to create (default: standfast_replication)",
    "password=TEXT": "that user's password (default: a random one)",
    "volatile-tables=lose": "PostgreSQL, MariaDB: accept that each switchover empties UNLOGGED or MEMORY tables",
    "mode=async": "PostgreSQL: commits do not wait for the replica, so a failover loses the last writes",
    "replication=unprotected": "Redis, Galera: set up neither TLS nor a password",
}
_SERVER_SELECTORS = {
    "port=PORT": "choose this host's PostgreSQL or MariaDB server by its port",
    "data=FOLDER": "choose it by its data directory",
    "config=FILE": "choose it by its configuration file",
    "version=NUMBER": "choose a PostgreSQL server by its major version",
    "bin=FOLDER": "choose a PostgreSQL server by the directory of its pg_ctl",
}


class DatabaseLevel(Level):
    """The `database` level. RSC can be left out if the cluster has one database."""

    name = "database"

    @command(
        _INIT_USAGE,
        "make this host's server the primary of a new replicated database",
        destructive=True,
        notes=(
            "Run this on the host that has the data. The command lists what it will change, and asks. It may restart the "
            "server. Without --copy, continue with crm database rebuild on each other host."
        ),
        options={**_INIT_OPTIONS, **_SERVER_SELECTORS},
    )
    def do_init(self, call: CommandCall) -> bool:
        """Prepare this host, and configure the cluster with the script that has the database's name."""
        from standfast.shell.databases.first_primary import KINDS, set_up_first_primary
        from standfast.shell.databases.host_preparation import reporting_file_errors
        from standfast.shell.databases.self_copying import set_up_source

        words, is_agreed = self._parse(call, _INIT_USAGE, "--copy")
        words, copies = split_flags(words, "--copy")
        pairs = [word.partition("=") for word in words[1:]]
        kinds = KINDS if copies else (*KINDS, *SELF_COPYING_AGENTS)
        if not words or words[0] not in kinds or not all(name and equals for name, equals, _ in pairs):
            raise usage_error(_INIT_USAGE)
        given = {name: value for name, _, value in pairs}
        with reporting_file_errors():
            if words[0] in SELF_COPYING_AGENTS:
                return set_up_source(self.session, words[0], given, is_agreed=is_agreed)
            return set_up_first_primary(self.session, words[0], given, is_agreed=is_agreed, copies=copies)

    @command(
        _REBUILD_USAGE,
        "make this host a replica: copy the primary's data, and set the old data aside",
        completes=("resource",),
        destructive=True,
        notes=(
            "Run this on the replica's host: for its first copy, or when crm doctor asks for it. The old files get the suffix"
            " .old-DATE-TIME, so the disk needs room for both."
        ),
    )
    def do_rebuild(self, call: CommandCall) -> bool:
        from standfast.shell.databases.host_preparation import reporting_file_errors
        from standfast.shell.databases.rebuild import rebuild_replica
        from standfast.shell.databases.self_copying import rebuild_copy

        words, is_agreed = self._parse(call, _REBUILD_USAGE)
        if len(words) > 1:
            raise usage_error(_REBUILD_USAGE)
        with reporting_file_errors():
            if copying := self._self_copying_database("".join(words)):
                return rebuild_copy(self.session, copying, is_agreed=is_agreed)
            return rebuild_replica(
                self.session, require_database(self.cluster.configuration(), "".join(words)), is_agreed=is_agreed
            )

    @command(
        _SECURE_USAGE,
        "encrypt and authenticate the replication with new keys, and keep its passwords as secrets",
        completes=("resource",),
        destructive=True,
        notes=(
            "Run this on the primary's host: for a database from an earlier release, and after a host was removed. All "
            "servers restart at once, which disconnects the clients. Redis also gets a password."
        ),
    )
    def do_secure(self, call: CommandCall) -> bool:
        from standfast.shell.databases.host_preparation import reporting_file_errors
        from standfast.shell.databases.secure_sql import secure_pair
        from standfast.shell.databases.self_copying import secure

        words, is_agreed = self._parse(call, _SECURE_USAGE)
        if len(words) > 1:
            raise usage_error(_SECURE_USAGE)
        with reporting_file_errors():
            if copying := self._self_copying_database("".join(words)):
                return secure(self.session, copying, is_agreed=is_agreed)
            return secure_pair(self.session, self._database(words, _SECURE_USAGE), is_agreed=is_agreed)

    @command(
        _STATUS_USAGE,
        "show the servers, and whether a failover now would lose anything",
        completes=("resource",),
        notes=(
            "This fails unless each database has a primary, and a replica that could take over. Only root sees lag and settings."
        ),
    )
    def do_status(self, call: CommandCall) -> bool:
        from standfast.shell.databases.status_report import show_status

        words, _ = self._parse(call, _STATUS_USAGE)
        found = [] if words else configured_databases(self.cluster.configuration())
        are_ready = [show_status(self.session, each) for each in found or [self._database(words, _STATUS_USAGE)]]
        return all(are_ready)

    @command(
        _RELOAD_USAGE,
        "check this host's settings, and give them to all servers",
        completes=("resource",),
        destructive=True,
        notes="Use this after you have edited a file, such as pg_hba.conf, or have used ALTER SYSTEM. The old files are kept.",
    )
    def do_reload(self, call: CommandCall) -> bool:
        from standfast.shell.databases.host_preparation import reporting_file_errors
        from standfast.shell.databases.settings_changes import reload_settings

        words, is_agreed = self._parse(call, _RELOAD_USAGE)
        with reporting_file_errors():
            return reload_settings(self.session, self._database(words, _RELOAD_USAGE), is_agreed=is_agreed)

    @command(
        _RESTART_USAGE,
        "restart the servers in turn, with one switchover",
        completes=("resource",),
        destructive=True,
        notes="This applies changed settings and upgraded packages. It stops at the first trouble.",
    )
    def do_restart(self, call: CommandCall) -> bool:
        from standfast.shell.databases.host_preparation import reporting_file_errors
        from standfast.shell.databases.settings_changes import restart_servers

        words, is_agreed = self._parse(call, _RESTART_USAGE)
        with reporting_file_errors():
            return restart_servers(self.session, self._database(words, _RESTART_USAGE), is_agreed=is_agreed)

    @command(
        _STOP_USAGE,
        "stop all servers, for a restore or a major upgrade",
        completes=("resource",),
        destructive=True,
        notes="Your tools can then start this host's server. Continue with crm database source.",
    )
    def do_stop(self, call: CommandCall) -> bool:
        from standfast.shell.databases.host_preparation import reporting_file_errors
        from standfast.shell.databases.new_source import stop_database

        words, is_agreed = self._parse(call, _STOP_USAGE)
        with reporting_file_errors():
            return stop_database(self.session, self._database(words, _STOP_USAGE), is_agreed=is_agreed)

    @command(
        _SOURCE_USAGE,
        "make this host's restored or upgraded data the database's, and copy it to the other hosts",
        completes=("resource",),
        destructive=True,
        notes=(
            "Run crm database stop first. Writes that this host lacks are given up. If the data now belongs to another server"
            " on this host, choose that server."
        ),
        options=_SERVER_SELECTORS,
    )
    def do_source(self, call: CommandCall) -> bool:
        from standfast.shell.databases.host_preparation import reporting_file_errors
        from standfast.shell.databases.new_source import declare_source

        words, is_agreed = self._parse(call, _SOURCE_USAGE)
        given = dict(word.split("=", 1) for word in words if "=" in word)
        database = self._database([word for word in words if "=" not in word], _SOURCE_USAGE)
        with reporting_file_errors():
            return declare_source(self.session, database, given, is_agreed=is_agreed)

    @command(
        _SWITCHOVER_USAGE,
        "make a replica the primary, and wait until the old primary follows it",
        completes=("resource", "node"),
        destructive=True,
        notes="Unlike crm resource move, this first checks that the replica is in sync, and leaves no constraint.",
    )
    def do_switchover(self, call: CommandCall) -> bool:
        from standfast.shell.databases.switchover import switch_over

        words, is_agreed = self._parse(call, _SWITCHOVER_USAGE)
        if len(words) > 2:
            raise usage_error(_SWITCHOVER_USAGE)
        configuration = self.cluster.configuration()
        has_node = len(words) == 2 or (len(words) == 1 and words[0] in configuration.node_names())
        node = require_node_name(configuration, words.pop()) if has_node else ""
        return switch_over(self.session, require_database(configuration, "".join(words)), node, is_agreed=is_agreed)

    def _self_copying_database(self, name: str) -> ScriptedDatabase | None:
        """Return the Redis or Galera that is called `name`, or that is the only database if `name` is empty."""
        configuration = self.cluster.configuration()
        found = [each for each in scripted_databases(configuration) if each.agent_type in SELF_COPYING_AGENTS]
        if name:
            return next((each for each in found if name in (each.id, each.clone_id)), None)
        names = sorted({each.id for each in found} | {each.id for each in configured_databases(configuration)})
        if len(names) > 1:
            remedy = f"name one: {', '.join(names)}"
            raise Refused(error("database.which", "this cluster has several databases", "", remedy), exit_code=EXIT_USAGE)
        return found[0] if found else None

    def _database(self, words: list[str], usage: str) -> Database:
        if len(words) > 1:
            raise usage_error(usage)
        return require_database(self.cluster.configuration(), "".join(words))

    def _parse(self, call: CommandCall, usage: str, *flags: str) -> tuple[list[str], bool]:
        """Return the words without `--yes`, and whether the user has agreed in advance. Other `flags` stay among them."""
        words, is_agreed = split_flags(call.words, "--yes", "-y")
        if any(word.startswith("-") and word not in flags for word in words):
            raise usage_error(usage)
        require_running_cluster()
        return words, is_agreed or self.session.options.is_forced
