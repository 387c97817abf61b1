"""Logs in to a PostgreSQL or MariaDB server on this host, for the commands and the readiness tests.

A session is a function that runs one statement, and returns its rows. It raises Refused if the server fails the statement.
"""

from __future__ import annotations

import contextlib
import os
import pwd
import re
import socket
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any, Protocol

from standfast.base.report import Refused, error
from standfast.host.other_user import acting_as

TIMEOUT_S = 60.0
"""The limit for a login and for each statement. Listing the tables of a large server can take many seconds."""
_MARIADB_LOGIN_FILES = ("~root/.my.cnf", "/etc/mysql/debian.cnf")

Row = dict[str, Any]


class Session(Protocol):
    """Runs `sql`. Its placeholders are `%s`, and are replaced only if there are `values`."""

    def __call__(self, sql: str, *values: object) -> list[Row]: ...


@contextlib.contextmanager
def postgresql_session(parameters: Mapping[str, str], database: str = "template1") -> Iterator[Session]:
    """Log in as the owner of the server that has these parameters of the pgsql agent, as that agent does."""
    import pg8000.dbapi

    owner, port = parameters["pgdba"], parameters["pgport"]
    with socket.socket(socket.AF_UNIX) as endpoint:
        endpoint.settimeout(TIMEOUT_S)
        try:
            with acting_as(owner):
                endpoint.connect(f"{parameters.get('socketdir') or '/var/run/postgresql'}/.s.PGSQL.{port}")
                password = _password_from_pgpass(owner, port)
            options = {"sock": endpoint, "ssl_context": False, "startup_params": {"client_encoding": "UTF8"}}
            connection = pg8000.dbapi.connect(owner, database=database, password=password, **options)
        except (OSError, pg8000.dbapi.Error) as fault:
            remedy = f"the server must run, and pg_hba.conf must begin with: local all {owner} peer"
            raise Refused(error("database.login", f"{owner} cannot log in to {database}", _reason(fault), remedy)) from fault
        connection.autocommit = True

        def run(sql: str, *values: object) -> list[Row]:
            try:
                cursor = connection.cursor()
                cursor.execute(sql, values)
            except (OSError, pg8000.dbapi.Error) as fault:
                raise Refused(error("database.query", "PostgreSQL has failed a statement", _reason(fault))) from fault
            names = [column[0] for column in cursor.description or ()]
            return [dict(zip(names, row, strict=True)) for row in cursor] if names else []

        try:
            # A database's owner can set defaults for this session, which has all rights.
            run("SET search_path = pg_catalog; SET statement_timeout = 0; SET default_transaction_read_only = off")
            yield run
        finally:
            with contextlib.suppress(OSError, pg8000.dbapi.Error):
                connection.close()


def _password_from_pgpass(user: str, port: str) -> str | None:
    """Return the password of the local login from the user's file. See "The Password File" in PostgreSQL's manual."""
    with contextlib.suppress(OSError):
        text = Path(pwd.getpwnam(user).pw_dir, ".pgpass").read_text(errors="replace")
        if found := re.search(rf"(?m)^(?:localhost|\*):(?:{port}|\*):[^:\n]*:(?:{re.escape(user)}|\*):(.*)", text):
            return re.sub(r"\\(.)", r"\1", found[1])
    return None


def mariadb_session(parameters: Mapping[str, str]) -> contextlib.AbstractContextManager[Session]:
    """Log in as the replication user of the server that has these parameters of the mysql agent."""
    return _mariadb_session(parameters["socket"], user=parameters["replication_user"], password=parameters["replication_passwd"])


@contextlib.contextmanager
def mariadb_administrator(parameters: Mapping[str, str]) -> Iterator[Session]:
    """Log in with the right to create users: as root, by a saved login, or as the Unix user that the server runs as."""
    path, owner = parameters["socket"], parameters["user"]
    logins: list[tuple[str, dict[str, str]]] = [("root", {"user": "root"})]
    logins += [("root", {"read_default_file": file}) for file in _MARIADB_LOGIN_FILES if os.path.isfile(os.path.expanduser(file))]
    reasons = []
    for unix_user, login in [*logins, (owner, {"user": owner})]:
        with contextlib.ExitStack() as stack:
            try:
                with acting_as(unix_user):
                    run = stack.enter_context(_mariadb_session(path, **login))
                run("SELECT COUNT(*) FROM mysql.user")  # An anonymous user gets in, but no further.
            except Refused as refused:
                reasons.append(refused.reports[0].why)
                continue
            yield run
            return
    remedy = "the server must run. Put root's password into /root/.my.cnf, under [client]"
    raise Refused(error("database.login", "root cannot log in to MariaDB", reasons[0], remedy))


@contextlib.contextmanager
def _mariadb_session(path: str, **login: str) -> Iterator[Session]:
    import configparser

    import pymysql

    try:
        connection = pymysql.connect(
            unix_socket=path,
            autocommit=True,
            read_timeout=TIMEOUT_S,
            cursorclass=pymysql.cursors.DictCursor,
            ssl_disabled=True,
            **login,
        )
    except configparser.Error as fault:
        raise Refused(error("database.login", "MariaDB refuses the login", "its file cannot be read")) from fault
    except (OSError, pymysql.MySQLError) as fault:
        raise Refused(error("database.login", "MariaDB refuses the login", _reason(fault))) from fault

    def run(sql: str, *values: object) -> list[Row]:
        try:
            with connection.cursor() as cursor:
                cursor.execute(sql, values or None)
                return list(cursor.fetchall())
        except (OSError, pymysql.MySQLError) as fault:
            raise Refused(error("database.query", "MariaDB has failed a statement", _reason(fault))) from fault

    with connection:
        run("SET SESSION sql_mode = '', max_statement_time = 0")
        yield run


def _reason(fault: Exception) -> str:
    """Return the server's own message. pg8000 has it in the field M of a dictionary, and PyMySQL after the error's number."""
    last = fault.args[-1] if fault.args else fault
    return str(last.get("M") if isinstance(last, dict) else last)
