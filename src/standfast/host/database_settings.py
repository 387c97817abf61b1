"""Finds the settings of a running PostgreSQL or MariaDB server with which a pair would not keep its promise.

`crm database init` corrects them, or refuses the server. The readiness tests report those that appear later.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import NamedTuple

from standfast.base.database_records import MYSQL_PARAMETER_DEFAULTS, OWN_BINARY_LOG, PGSQL_PARAMETER_DEFAULTS
from standfast.host.database_sessions import Session, mariadb_session, postgresql_session

WAL_SENDERS_MIN = 10
"""PostgreSQL's default. A copy takes two senders, beside the replicas and the user's own tools."""
_WAITS_FOR_REPLICA = ("on", "true", "yes", "1", "remote_apply")
_SET_BY_THE_CLUSTER = ("primary_conninfo", "primary_slot_name", "synchronous_standby_names", "restore_command")
RECOVERY_TARGETS = tuple(f"recovery_target{kind}" for kind in ("", "_lsn", "_name", "_time", "_xid"))
_MARIADB_FILTERS = (
    *("replicate_do_db", "replicate_do_table", "replicate_wild_do_table", "replicate_rewrite_db"),
    *("replicate_ignore_db", "replicate_ignore_table", "replicate_wild_ignore_table"),
)


class Correction(NamedTuple):
    """A setting that must change, because otherwise `why` holds.

    `value` is the right value, or None if the setting must be removed. `scope` names the role or database that has the setting,
    in the words of ALTER ROLE, and is empty for the whole server. `old_value` is set only with a scope.
    """

    name: str
    value: str | None
    why: str
    loses_writes: bool = False
    scope: str = ""
    old_value: str = ""

    @property
    def action(self) -> str:
        if self.value is None:
            return f"remove {self.name}" + (f" from {self.scope}" if self.scope else "")
        return f"set {self.name} = {self.value}"

    def __str__(self) -> str:
        return f"{self.action}: otherwise {self.why}"


def dangers(agent_type: str, parameters: Mapping[str, str]) -> list[Correction]:
    """Return the corrections without which a failover loses writes. Raise Refused if the resource's server does not answer."""
    if agent_type == "pgsql":
        with postgresql_session(PGSQL_PARAMETER_DEFAULTS | dict(parameters)) as ask:
            found = list(postgresql_corrections(ask, is_synchronous=parameters.get("rep_mode") == "sync"))
    else:
        with mariadb_session(MYSQL_PARAMETER_DEFAULTS | dict(parameters)) as ask:
            found = list(mariadb_corrections(ask, mariadb_settings(ask)))
    return [each for each in found if each.loses_writes]


def postgresql_settings(ask: Session) -> dict[str, str]:
    return {row["name"]: row["reset_val"] for row in ask("SELECT name, reset_val FROM pg_settings")}


def postgresql_corrections(ask: Session, *, is_synchronous: bool) -> Iterator[Correction]:
    now = postgresql_settings(ask)
    if not {"*", "0.0.0.0"} & set(map(str.strip, now["listen_addresses"].split(","))):  # noqa: S104
        yield Correction("listen_addresses", "*", "the failover IP does not answer")
    if now["wal_level"] == "minimal":
        yield Correction("wal_level", "replica", "no replica can follow")
    if int(now["max_wal_senders"]) < WAL_SENDERS_MIN // 2:
        yield Correction("max_wal_senders", str(WAL_SENDERS_MIN), "a replica may find no free connection")
    if now["hot_standby"] == "off":
        yield Correction("hot_standby", "on", "a replica cannot be monitored")
    if now["restart_after_crash"] == "on":
        yield Correction("restart_after_crash", "off", "the cluster does not notice a crash")
    if now["recovery_min_apply_delay"] != "0":
        yield Correction("recovery_min_apply_delay", "0", "the replica stays behind")
    yield from (Correction(name, None, "the replica stops there", loses_writes=True) for name in RECOVERY_TARGETS if now[name])
    if now["fsync"] == "off":
        yield Correction("fsync", "on", "a power cut damages the data", loses_writes=True)
    for row in ask("SELECT DISTINCT name FROM pg_file_settings WHERE sourcefile LIKE '%/postgresql.auto.conf' ORDER BY 1"):
        if row["name"] in (*_SET_BY_THE_CLUSTER, "recovery_target_timeline"):
            yield Correction(row["name"], None, "ALTER SYSTEM overrides the cluster's value", loses_writes=True)
    if is_synchronous:
        yield from _commits_that_do_not_wait(ask)


def _commits_that_do_not_wait(ask: Session) -> Iterator[Correction]:
    why = "commits do not wait for the replica's disk"
    # Both the server's value and the one that its next reload brings count. A role's value may hide the first from this session.
    defaults = ask("""
        SELECT reset_val AS value FROM pg_settings WHERE name = 'synchronous_commit' AND source !~ 'user|database|global'
        UNION ALL (SELECT lower(setting) FROM pg_file_settings WHERE lower(name) = 'synchronous_commit'
          ORDER BY seqno DESC LIMIT 1)
    """)
    if any(row["value"] not in _WAITS_FOR_REPLICA for row in defaults):
        yield Correction("synchronous_commit", "on", why, loses_writes=True)
    for row in ask("""
        SELECT quote_ident(rolname) AS role, quote_ident(datname) AS database, lower(split_part(setting, '=', 2)) AS value
        FROM pg_db_role_setting LEFT JOIN pg_roles r ON r.oid = setrole LEFT JOIN pg_database d ON d.oid = setdatabase,
          unnest(setconfig) AS setting
        WHERE split_part(setting, '=', 1) = 'synchronous_commit' ORDER BY 1, 2"""):
        if row["value"] not in _WAITS_FOR_REPLICA:
            scope = f"ROLE {row['role'] or 'ALL'}" + (f" IN DATABASE {row['database']}" if row["database"] else "")
            yield Correction("synchronous_commit", None, why, loses_writes=True, scope=scope, old_value=row["value"])


def mariadb_settings(ask: Session) -> dict[str, str]:
    return {row["Variable_name"]: row["Value"] or "" for row in ask("SHOW GLOBAL VARIABLES")}


def mariadb_corrections(ask: Session, now: Mapping[str, str]) -> Iterator[Correction]:
    """Yield what must change on a server with the settings `now`. Only an administrator can remove a filter."""
    if now["bind_address"] not in ("", "*", "0.0.0.0", "::"):  # noqa: S104
        yield Correction("bind-address", "*", "the failover IP does not answer")
    if now["skip_networking"] == "ON":
        yield Correction("skip_networking", "OFF", "the failover IP does not answer")
    if now["log_bin"] == "OFF":
        yield Correction("log_bin", OWN_BINARY_LOG, "no replica can follow", loses_writes=True)
        if now["log_bin_trust_function_creators"] == "OFF":
            yield Correction("log_bin_trust_function_creators", "ON", "your users can no longer create functions and triggers")
    if now["log_slave_updates"] == "OFF":
        yield Correction("log_slave_updates", "ON", "a former primary cannot catch up")
    if now["binlog_format"] == "STATEMENT":
        yield Correction("binlog_format", "MIXED", "the replica computes other values", loses_writes=True)
    if now["slave_skip_errors"] not in ("", "OFF"):
        yield Correction("slave_skip_errors", "OFF", "a replica that differs goes on", loses_writes=True)
    if now["slave_exec_mode"] != "STRICT":
        yield Correction("slave_exec_mode", "STRICT", "a replica that differs goes on", loses_writes=True)
    if now["replicate_events_marked_for_skip"] != "REPLICATE":
        yield Correction("replicate_events_marked_for_skip", "REPLICATE", "some rows never reach the replica", loses_writes=True)
    filters = {name.lower(): value for row in ask("SHOW MASTER STATUS") for name, value in row.items()} | dict(now)
    for name in ("binlog_do_db", "binlog_ignore_db", *_MARIADB_FILTERS):
        if filters.get(name):
            yield Correction(name, None, "some rows never reach the replica", loses_writes=True)
