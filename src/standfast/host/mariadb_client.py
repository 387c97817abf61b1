"""Runs SQL on a MariaDB server with the server's own command-line client, and compares the histories of two servers.

A GTID is DOMAIN-SERVER-SEQUENCE. See "Global Transaction ID" in MariaDB's manual.
"""

from __future__ import annotations

import os
import subprocess
from collections.abc import Mapping, Sequence

from standfast.base.cib_values import is_true

CONNECT_TIMEOUT_S = 2
QUERY_TIMEOUT_S = 5.0
_TLS_FILES = ("ca", "cert", "key")


class QueryFailed(Exception):
    """The server has refused a statement, or has not answered in time."""


class MariadbClient:
    """A client that logs in as the replication user of a mysql resource: on `host`, or by the local socket if that is empty."""

    def __init__(self, parameters: Mapping[str, str], host: str = "", timeout_s: float = QUERY_TIMEOUT_S) -> None:
        self._timeout_s = timeout_s
        self.environment = {"PATH": os.environ.get("PATH", os.defpath), "MYSQL_PWD": parameters["replication_passwd"]}
        self.options = ["--no-defaults", f"--user={parameters['replication_user']}"]
        if host:
            self.options += ["--protocol=tcp", f"--host={host}", f"--port={parameters['replication_port']}"]
            self.options += [f"--ssl-{kind}={path}" for kind, path in tls_files(parameters).items()]
            self.options += ["--ssl"] * is_true(parameters.get("replication_require_ssl", ""))
        else:
            self.options.append(f"--socket={parameters['socket']}")

    def query(self, sql: str, timeout_s: float | None = None) -> dict[str, str]:
        """Run the statements, and return the columns of all their results by name. Raise QueryFailed if one fails."""
        command = ["mariadb", *self.options, f"--connect-timeout={CONNECT_TIMEOUT_S}", "--vertical"]
        try:
            done = subprocess.run(
                command,
                check=False,
                input=sql,
                capture_output=True,
                text=True,
                errors="replace",
                env=self.environment,
                timeout=timeout_s or self._timeout_s,
            )
        except subprocess.TimeoutExpired as fault:
            raise QueryFailed(f"the server has not answered within {fault.timeout:g} s") from fault
        except OSError as fault:
            raise QueryFailed(str(fault)) from fault
        if done.returncode:
            # The lines before the last repeat the statement, which may contain the password.
            raise QueryFailed(done.stderr.strip().rpartition("\n")[2])
        columns = (line.partition(":") for line in done.stdout.splitlines())
        return {name.strip(): value.strip() for name, colon, value in columns if colon}


def tls_files(parameters: Mapping[str, str]) -> dict[str, str]:
    """Return the TLS files for replication by kind. As in the agent, they count only if all three are given."""
    files = {kind: parameters.get(f"replication_master_ssl_{kind}", "") for kind in _TLS_FILES}
    return files if all(files.values()) else {}


def sql_string(text: str) -> str:
    return "'" + text.replace("\\", "\\\\").replace("'", "''") + "'"


def parse_gtids(text: str) -> list[tuple[int, int, int]]:
    """Parse a list of GTIDs into (domain, server, sequence)."""
    words = (word.split("-") for word in text.split(",") if word.strip())
    return [(int(domain), int(server), int(sequence)) for domain, server, sequence in words]


def format_gtids(gtids: Sequence[tuple[int, int, int]]) -> str:
    return ",".join("-".join(map(str, gtid)) for gtid in gtids)


def has_reached(position: str, goal: str) -> bool:
    """Return True if a position is at or after `goal` in every domain."""
    reached = {domain: sequence for domain, _, sequence in parse_gtids(position)}
    return all(reached.get(domain, 0) >= sequence for domain, _, sequence in parse_gtids(goal))


def contains_history(binlog_state: str, other_binlog_state: str) -> bool:
    """Return True if a server has every transaction of another. Each argument is a server's gtid_binlog_state."""
    newest = {(domain, server): sequence for domain, server, sequence in parse_gtids(binlog_state)}
    return all(newest.get((domain, server), 0) >= sequence for domain, server, sequence in parse_gtids(other_binlog_state))
