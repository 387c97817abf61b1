"""`crm database` sets up a database with replicas, copies its data to a host, and moves its primary."""

from __future__ import annotations

from standfast.shell.command_table import CommandCall, Level, command, split_flags, usage_error
from standfast.shell.databases.database_status import require_database, require_running_cluster
from standfast.shell.editing.configuration_attributes import require_node_name

_INIT_USAGE = "init postgresql|mariadb ip=ADDRESS [NAME=VALUE...] [--yes]"
_REBUILD_USAGE = "rebuild [RSC] [--yes]"
_SWITCHOVER_USAGE = "switchover [RSC] [NODE] [--yes]"


class DatabaseLevel(Level):
    """The `database` level. RSC can be left out if the cluster has one database."""

    name = "database"

    @command(_INIT_USAGE, "make this host's server the primary of a new replicated database", destructive=True)
    def do_init(self, call: CommandCall) -> bool:
        """Prepare this host, and configure the cluster. The parameters are those of `crm script show postgresql|mariadb`."""
        from standfast.shell.databases.first_primary import KINDS, set_up_first_primary
        from standfast.shell.databases.host_preparation import reporting_file_errors

        words, is_agreed = self._parse(call, _INIT_USAGE)
        pairs = [word.partition("=") for word in words[1:]]
        if not words or words[0] not in KINDS or not all(name and equals for name, equals, _ in pairs):
            raise usage_error(_INIT_USAGE)
        with reporting_file_errors():
            return set_up_first_primary(self.session, words[0], {name: value for name, _, value in pairs}, is_agreed=is_agreed)

    @command(
        _REBUILD_USAGE,
        "make this host a replica: copy the primary's data, and set the old data aside",
        completes=("resource",),
        destructive=True,
    )
    def do_rebuild(self, call: CommandCall) -> bool:
        """Use this for the first copy, for a lost primary that has returned, and for a broken replica."""
        from standfast.shell.databases.host_preparation import reporting_file_errors
        from standfast.shell.databases.rebuild import rebuild_replica

        words, is_agreed = self._parse(call, _REBUILD_USAGE)
        if len(words) > 1:
            raise usage_error(_REBUILD_USAGE)
        database = require_database(self.cluster.configuration(), "".join(words))
        with reporting_file_errors():
            return rebuild_replica(self.session, database, is_agreed=is_agreed)

    @command(
        _SWITCHOVER_USAGE,
        "make a replica the primary, and wait until the old primary follows it",
        completes=("resource", "node"),
        destructive=True,
    )
    def do_switchover(self, call: CommandCall) -> bool:
        """Unlike `crm resource move`, this first checks that the replica is in sync, and leaves no constraint."""
        from standfast.shell.databases.switchover import switch_over

        words, is_agreed = self._parse(call, _SWITCHOVER_USAGE)
        if len(words) > 2:
            raise usage_error(_SWITCHOVER_USAGE)
        configuration = self.cluster.configuration()
        has_node = len(words) == 2 or (len(words) == 1 and words[0] in configuration.node_names())
        node = require_node_name(configuration, words.pop()) if has_node else ""
        return switch_over(self.session, require_database(configuration, "".join(words)), node, is_agreed=is_agreed)

    def _parse(self, call: CommandCall, usage: str) -> tuple[list[str], bool]:
        """Return the words without `--yes`, and whether the user has agreed in advance."""
        words, is_agreed = split_flags(call.words, "--yes", "-y")
        if any(word.startswith("-") for word in words):
            raise usage_error(usage)
        require_running_cluster()
        return words, is_agreed or self.session.options.is_forced
