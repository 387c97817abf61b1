"""What administrators and other programs do to a PostgreSQL or MariaDB server, as shell commands. This module does no I/O."""

from __future__ import annotations

import shlex
import signal
from typing import NamedTuple

_PYTHON = "/usr/lib/standfast/bin/python3"
_TAKE_CONNECTIONS = """
import contextlib, time, {module}
taken = []
while True:
    with contextlib.suppress(Exception):
        while True:
            taken.append({module}.{connect})
    time.sleep(1)
"""
END_SESSIONS = "systemctl stop sessions"
"""Ends what `take_connections` or `hold_replay` has left running."""


class Chores(NamedTuple):
    """The commands for one kind of server, as Debian installs it."""

    back_up: str
    stop: str
    put_back: str
    """Replaces the stopped server's data with the backup."""
    start: str
    take_connections: str
    """Takes every free connection, the reserved ones too, and then each that becomes free."""
    hold_replay: str
    release_replay: str
    settings_folder: str
    """A pattern for the folder whose files the server reads."""
    local_settings: tuple[str, str]
    """The name and the text of a file that makes the server listen only on localhost."""
    stop_signal: signal.Signals


def _in_background(user: str, *command: str) -> str:
    return f"systemd-run --quiet --collect --unit=sessions --uid={user} {shlex.join(command)}"


def _take_connections(user: str, module: str, connect: str) -> str:
    return _in_background(user, _PYTHON, "-c", _TAKE_CONNECTIONS.format(module=module, connect=connect))


_IN_POSTGRESQL = "set -e; cd /var/lib/postgresql/*/main/..; version=${PWD##*/}\n"
_PG_CTL = "runuser -u postgres -- /usr/lib/postgresql/$version/bin/pg_ctl -D $PWD/main"
_PG_SOCKET = "/run/postgresql/.s.PGSQL.5432"

CHORES = {
    "postgresql": Chores(
        back_up=f"{_IN_POSTGRESQL}runuser -u postgres -- pg_basebackup -D backup -c fast",
        stop=f"{_IN_POSTGRESQL}{_PG_CTL} -m fast stop",
        put_back=f"{_IN_POSTGRESQL}rm -r main; mv backup main; sync -f main",
        start=f"{_IN_POSTGRESQL}{_PG_CTL} -l /var/log/postgresql/cluster.log"
        ' -o "-c config_file=/etc/postgresql/$version/main/postgresql.conf" start',
        take_connections=_take_connections("postgres", "pg8000.native", f"Connection('postgres', unix_sock='{_PG_SOCKET}')"),
        hold_replay="runuser -u postgres -- psql -c 'select pg_wal_replay_pause()'",
        release_replay="runuser -u postgres -- psql -c 'select pg_wal_replay_resume()'",
        settings_folder="etc/postgresql/*/main/conf.d",
        local_settings=("zzz-tuning.conf", "listen_addresses = 'localhost'\n"),
        stop_signal=signal.SIGINT,
    ),
    "mariadb": Chores(
        back_up="set -e; mariadb-backup --backup --user=root --target-dir=/var/lib/backup 2>/tmp/backup.log\n"
        "mariadb-backup --prepare --target-dir=/var/lib/backup 2>>/tmp/backup.log",
        stop="mariadb-admin shutdown && while pgrep -x mariadbd >/dev/null; do sleep 0.2; done",
        put_back="set -e; rm -r /var/lib/mysql; mv /var/lib/backup /var/lib/mysql; chown -R mysql: /var/lib/mysql\n"
        "sync -f /var/lib/mysql",
        start="systemctl start mariadb",
        take_connections=_take_connections(
            "root", "pymysql", "connect(unix_socket='/run/mysqld/mysqld.sock', user='root', ssl_disabled=True)"
        ),
        hold_replay=_in_background("root", "mariadb", "-e", "flush local tables with read lock; do sleep(3600)"),
        release_replay=END_SESSIONS,
        settings_folder="etc/mysql/mariadb.conf.d",
        local_settings=("zzz-tuning.cnf", "[mysqld]\nbind-address = 127.0.0.1\n"),
        stop_signal=signal.SIGTERM,
    ),
}
