"""Chooses the ServerHost for a database, and knows this host's addresses and certificate."""

from __future__ import annotations

import contextlib
import os
import time
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path

from standfast.base.database_records import is_replicated_postgresql, is_scripted_mariadb
from standfast.base.report import Refused, error
from standfast.base.secret_uses import REPLICATION_KEY
from standfast.client.local_files import STATE_DIR
from standfast.crm_language.adopted_databases import REPLICATION_USER
from standfast.host import secret_files
from standfast.host.postgresql_login import split_password
from standfast.host.replication_tls import install_tls_files
from standfast.host.source_address import source_address_for
from standfast.shell.databases.database_status import Database
from standfast.shell.databases.host_names import addresses_of
from standfast.shell.databases.server_host import ServerHost


def require_root() -> None:
    if os.geteuid() != 0:
        raise Refused(error("database.not-root", "only root can change a server's files", "", "use sudo"))


def has_server_host(database: Database) -> bool:
    """Return True for the databases whose files Standfast knows."""
    is_mariadb = is_scripted_mariadb(database.agent_type, database.id, database.parameters)
    return is_mariadb or is_replicated_postgresql(database.agent_type, database.parameters)


def server_host(database: Database, node: str) -> ServerHost:
    """Return the local host of `database`. Raise Refused for a kind of database whose files Standfast does not know."""
    require_root()
    if not has_server_host(database):
        why = "this works for the agent pgsql, and for the script mariadb"
        raise Refused(error("database.kind", f"Standfast does not know the files of {database.id}", why))
    parameters = secret_files.parameters_for_manual_run(database.id, database.parameters, "start")
    return host_with(database.agent_type, parameters, node)


def host_with(agent_type: str, parameters: Mapping[str, str], node: str, *, is_adopted: bool = True) -> ServerHost:
    """Return the local host of a server with these parameters. Only a server that `is_adopted` has the replication user."""
    from standfast.shell.databases.mariadb_host import MariadbHost
    from standfast.shell.databases.postgresql_host import PostgresqlHost

    return PostgresqlHost(parameters) if agent_type == "pgsql" else MariadbHost(parameters, node, is_adopted=is_adopted)


def own_addresses(database: Database, node: str, nodes: Iterable[str]) -> tuple[str, ...]:
    """Return the addresses from which this host, `node`, connects to the servers on the other `nodes`."""
    failover_ip = addresses_of(filter(None, [database.parameters.get("master_ip", "")]))
    targets = [*addresses_of(name for name in nodes if name != node), *failover_ip]
    return tuple(sorted({source_address_for(target) for target in targets} - {"", *failover_ip}))


def install_certificate(database: Database, user: str, own_names: Iterable[str]) -> None:
    """Give this host its certificate, if the database has a replication key. A pair of an earlier release has none."""
    if (secret_files.FOLDER / database.id / REPLICATION_KEY).exists():
        try:
            install_tls_files(database.id, user, own_names)
        except secret_files.SecretMissing as missing:
            raise Refused(error("secret.missing", str(missing), "", "crm doctor")) from missing


def present_login(database: Database) -> dict[str, str]:
    """Return the `user` and the `password` with which the database replicates, or nothing if the cluster has no password."""
    parameters = secret_files.parameters_for_manual_run(database.id, database.parameters, "start")
    password = parameters.get("replication_passwd") or split_password(parameters.get("primary_conninfo_opt", ""))[1].get(
        "PGPASSWORD"
    )
    user = parameters.get("replication_user") or parameters.get("repuser")
    return {"user": user, "password": password} if user and password else {}


def next_user(database: Database) -> str:
    """Return a name for a replication user that differs from the database's present one."""
    return REPLICATION_USER + "2" * (present_login(database).get("user") == REPLICATION_USER)


def old_suffix(now_s: float) -> str:
    return time.strftime(".old-%Y%m%d-%H%M%S", time.localtime(now_s))


def rebuild_log(database: Database) -> Path:
    """Return the file with the output of a rebuild that another node has asked for."""
    return Path(STATE_DIR, f"rebuild-{database.id}.log")


@contextlib.contextmanager
def reporting_file_errors() -> Iterator[None]:
    try:
        yield
    except OSError as fault:
        what = f"{fault.filename or 'a file'} cannot be used"
        raise Refused(error("database.file", what, fault.strerror or str(fault))) from fault
