"""What the cluster records about the servers of a replicated database, and which databases Standfast knows how to look after.

The node attribute ID-data-status is that of the agent ocf:heartbeat:pgsql. For a built-in database (agents/database/), it is
only derived from the cluster's record.
"""

from __future__ import annotations

from collections.abc import Mapping

from standfast.base.quoting import quoted

REPLICATION, BUILT_IN = "replication", "built-in"
"""The meta attribute that marks the resources of the scripts `postgresql` and `mariadb`, whatever their parameters become."""

DATA_STATUS_SUFFIX = "-data-status"
LATEST = "LATEST"
"""The data status of the last primary."""
IN_SYNC = "STREAMING|SYNC"
"""The data status of the replica that has received every acknowledged write."""
FOLLOWS = "STREAMING|ASYNC"
"""The data status of a replica that its primary does not await."""
DISCONNECTED = "DISCONNECT"
"""The data status of a server that may lack acknowledged writes."""

LAST_PRIMARY_SUFFIX = "_REPL_INFO"
"""Ends the name of the property in which the agents mysql and redis record the node that was promoted last."""

UNVERIFIED_SUFFIX = "-unverified"
"""Ends the name of a permanent node attribute, which says that MariaDB's servers may differ although their GTIDs agree.

Up to release 0.8.0 the agent controlled the replication, and could skip rows. It does not matter which node has the attribute.
"""

PGSQL_PARAMETER_DEFAULTS = {
    "tmpdir": "/var/lib/pgsql/tmp",
    "pgdata": "/var/lib/pgsql/data",
    "pgctl": "/usr/bin/pg_ctl",
    "psql": "/usr/bin/psql",
    "pgdba": "postgres",
    "pgport": "5432",
    "repuser": "postgres",
}
"""The parameter defaults of the pgsql agent."""
PGSQL_LOCK_FILE = "PGSQL.lock"
"""The file in `tmpdir` that keeps the pgsql agent from starting a former primary."""
KEPT_WAL_FILE = "kept_wal.conf"
"""The file in `tmpdir` that says how much WAL the server keeps (runtime/databases/kept_logs.py)."""
KEPT_WAL_INCLUDE = f"include_if_exists '{KEPT_WAL_FILE}'\n".encode()
"""The line by which recovery.conf in `tmpdir` makes the server read that one."""
REPLICA_LIMITS = {
    "max_connections": "max_connections setting",
    "max_locks_per_transaction": "max_locks_per_xact setting",
    "max_prepared_transactions": "max_prepared_xacts setting",
    "max_wal_senders": "max_wal_senders setting",
    "max_worker_processes": "max_worker_processes setting",
}
"""A PostgreSQL replica replays nothing while one of these is lower than its primary's. The values are pg_controldata's labels."""
OWN_BINARY_LOG = "standfast-bin"
"""The name of MariaDB's binary log if `crm database init` has turned it on. Only such a log is ever purged."""

MYSQL_PARAMETER_DEFAULTS = {
    "config": "/etc/mysql/my.cnf",
    "datadir": "/var/lib/mysql",
    "user": "mysql",
    "log": "/var/log/mysql/error.log",
    "pid": "/var/run/mysqld/mysqld.pid",
    "socket": "/var/run/mysqld/mysqld.sock",
    "replication_user": "root",
    "replication_passwd": "",
    "replication_port": "3306",
}
"""The parameter defaults of the mysql agent on Linux."""

REDIS_PARAMETER_DEFAULTS = {
    "bin": "/usr/bin/redis-server",
    "client_bin": "redis-cli",
    "config": "/etc/redis/redis.conf",
    "user": "redis",
    "rundir": "/var/run/redis",
    "socket_name": "redis.sock",
    "port": "6379",
}
"""The parameter defaults of the redis agent."""


def is_replicated_postgresql(agent_type: str, parameters: Mapping[str, str]) -> bool:
    return agent_type == "pgsql" and parameters.get("rep_mode") in ("sync", "async")


def promotable_pgsql_statuses(parameters: Mapping[str, str]) -> tuple[str, ...]:
    """Return the data statuses with which the pgsql agent lets a server become the primary. A new server has none."""
    return ("", LATEST, IN_SYNC, *([FOLLOWS] if parameters.get("rep_mode") == "async" else []))


def is_scripted_mariadb(agent_type: str, resource_id: str, parameters: Mapping[str, str]) -> bool:
    """Return True for a server that `crm script run mariadb` has configured, in any release.

    Other resources of the mysql agent may run MySQL, or lack the settings that replication by GTID needs.
    """
    marks = {"binary": "/usr/sbin/mariadbd", "reader_attribute": f"{resource_id}-follows"}
    return agent_type == "mysql" and marks.items() <= parameters.items()


def is_scripted_postgresql(agent_type: str, parameters: Mapping[str, str]) -> bool:
    """Return True for a server that `crm script run postgresql` has configured before that script set the mark."""
    marks = {"tmpdir": "/var/lib/postgresql/tmp", "logfile": "/var/log/postgresql/cluster.log", "restart_on_promote": "false"}
    return is_replicated_postgresql(agent_type, parameters) and marks.items() <= parameters.items()


def has_built_in_replication(agent_type: str, resource_id: str, parameters: Mapping[str, str], meta: Mapping[str, str]) -> bool:
    """Return True if Standfast runs the servers itself, in place of the agent.

    The parameters decide while the mark is missing, because the coordinator of an earlier release does not write it.
    """
    if REPLICATION in meta:
        return meta[REPLICATION] == BUILT_IN and (agent_type == "mysql" or is_replicated_postgresql(agent_type, parameters))
    return is_scripted_postgresql(agent_type, parameters) or is_scripted_mariadb(agent_type, resource_id, parameters)


def rebuild_command(resource_id: str) -> str:
    return f"crm database rebuild {quoted(resource_id)}"


def awaited_copy_constraint_id(resource_id: str, node: str) -> str:
    """Return the id of the constraint that keeps a database off a node until `crm database rebuild` has copied its data."""
    return f"{resource_id}-awaits-copy-on-{node}"
