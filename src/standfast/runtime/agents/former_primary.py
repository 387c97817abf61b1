"""Lets a former PostgreSQL primary start again automatically if another server provably has all of its data.

The agent ocf:heartbeat:pgsql leaves the file PGSQL.lock on a primary that had a replica. It refuses to start that server again
until an administrator removes the file, because the server may hold rows that the new primary lacks. After a clean shutdown,
the servers can prove that no such rows exist:

    this server:      shut down cleanly; its last WAL record is the checkpoint at position L on timeline T
    the new primary:  left timeline T at a position after L, so it has received the checkpoint and everything before it
    or a replica:     is on timeline T and has received WAL beyond L

If the lock file exists, the agent is therefore started as `python -m standfast.runtime.agents.former_primary AGENT start`.
This module queries the other servers, removes the lock file if the proof holds, and then execs the agent. See IDENTIFY_SYSTEM
and TIMELINE_HISTORY under "Streaming Replication Protocol" in PostgreSQL's manual.
"""

from __future__ import annotations

import os
import pwd
import subprocess
import sys
import syslog
import time
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple

from standfast.base.operations import RunAgent

PGSQL_AGENT_PATH_SUFFIX = "/resource.d/heartbeat/pgsql"
PGSQL_LOCK_FILE = "PGSQL.lock"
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

POSTGRES_COMMAND_TIMEOUT_S = 5.0
PEER_QUERY_RETRY_DURATION_S_MAX = 20.0
"""How long to keep querying the other PostgreSQL servers, if the cluster reports that one is running or starting.

Those servers, or the primary's IP address, may not be reachable at once.
"""

TimelineSwitches = dict[int, int]
"""Maps each earlier PostgreSQL timeline to the WAL position at which the server switched to the next timeline."""


class CleanShutdownState(NamedTuple):
    """The state of the local PostgreSQL server after a clean shutdown.

    `switches` holds the WAL position at which each timeline before the current `timeline` ended.
    """

    system: str
    timeline: int
    checkpoint: int
    switches: TimelineSwitches


class ServerReplicationState(NamedTuple):
    """The replication state that another PostgreSQL server reports. `position` is how far its WAL reaches."""

    system: str
    timeline: int
    position: int
    is_replica: bool
    switches: TimelineSwitches


def with_pgsql_lock_check(effect: RunAgent) -> RunAgent:
    """Return `effect`, the request to run an agent, with a check of PGSQL.lock added if the pgsql agent needs it.

    The pgsql agent refuses to start while PGSQL.lock exists. Such a start is changed to run this module first, which removes
    the file if no data can be lost. Any other request is returned unchanged.
    """
    if not effect.argv[0].endswith(PGSQL_AGENT_PATH_SUFFIX) or effect.argv[1:] != ("start",):
        return effect
    is_locked = os.path.exists(_lock_file_path(_pgsql_parameters(dict(effect.environment))))
    return replace(effect, argv=(sys.executable, "-m", __name__, *effect.argv)) if is_locked else effect


def has_all_wal(other_server: ServerReplicationState, old_primary: CleanShutdownState) -> bool:
    """Return True if the other server has all the WAL that the old primary wrote."""
    shared = {timeline: at for timeline, at in other_server.switches.items() if timeline < old_primary.timeline}
    if other_server.system != old_primary.system or shared != old_primary.switches:
        return False
    if other_server.timeline == old_primary.timeline:
        return other_server.is_replica and other_server.position > old_primary.checkpoint
    return other_server.switches.get(old_primary.timeline, 0) > old_primary.checkpoint


def parse_clean_shutdown(control_data: str, history: str) -> CleanShutdownState | None:
    """Parse the output of pg_controldata and the timeline's history file. Return None unless the server shut down cleanly."""
    found = {name: value.strip() for name, _, value in (line.partition(":") for line in control_data.splitlines())}
    try:
        if found["Database cluster state"] != "shut down":
            return None
        return CleanShutdownState(
            found["Database system identifier"],
            int(found["Latest checkpoint's TimeLineID"]),
            _parse_lsn(found["Latest checkpoint location"]),
            parse_timeline_history(history),
        )
    except (KeyError, ValueError):
        return None


def parse_timeline_history(history: str) -> TimelineSwitches:
    """Parse a timeline history file, whose lines have the form `TIMELINE POSITION REASON`."""
    lines = [line.split(None, 2) for line in history.splitlines() if line.strip() and not line.startswith("#")]
    return {int(words[0]): _parse_lsn(words[1]) for words in lines}


def _parse_lsn(text: str) -> int:
    """Convert a WAL position (LSN) such as `0/3000098` to an integer."""
    high, _, low = text.partition("/")
    return (int(high, 16) << 32) + int(low, 16)


# ---- as a process ---------------------------------------------------------------------------------------------------


def main(agent: list[str], environment: Mapping[str, str]) -> None:
    """Remove PGSQL.lock if another server has all of this server's data, then exec the pgsql agent."""
    parameters = _pgsql_parameters(environment)
    lock = _lock_file_path(parameters)
    old = _read_clean_shutdown_state(parameters)
    if old is not None and _does_another_server_have_all_wal(parameters, old):
        lock.unlink(missing_ok=True)
        resource = environment.get("OCF_RESOURCE_INSTANCE", "")
        syslog.syslog(f"{resource}: {lock} is removed: another server has all of this host's data")
    os.execve(agent[0], agent, dict(environment))


def _does_another_server_have_all_wal(parameters: Mapping[str, str], old_primary: CleanShutdownState) -> bool:
    """Return True if the server at `master_ip`, or on another node of `node_list`, has all of the old primary's WAL."""
    own = parameters.get("CRM_meta_on_node", "")
    others = [name for name in parameters.get("node_list", "").split() if name.lower() != own.lower()]
    notified = (parameters.get(f"CRM_meta_notify_{which}_uname", "") for which in ("master", "slave", "start"))
    run = any(name != own for names in notified for name in names.split())
    until_s = time.monotonic() + (PEER_QUERY_RETRY_DURATION_S_MAX if run else 0)
    while True:
        servers = (_query_replication_state(parameters, host) for host in (parameters.get("master_ip", ""), *others))
        if any(server is not None and has_all_wal(server, old_primary) for server in servers):
            return True
        if time.monotonic() >= until_s:
            return False
        time.sleep(1)


def _pgsql_parameters(environment: Mapping[str, str]) -> dict[str, str]:
    prefix = "OCF_RESKEY_"
    given = {name.removeprefix(prefix): value for name, value in environment.items() if name.startswith(prefix) and value}
    return PGSQL_PARAMETER_DEFAULTS | given


def _lock_file_path(parameters: Mapping[str, str]) -> Path:
    return Path(parameters["tmpdir"], PGSQL_LOCK_FILE)


def _read_clean_shutdown_state(parameters: Mapping[str, str]) -> CleanShutdownState | None:
    data = parameters["pgdata"]
    said = _run_as_database_user(parameters, [str(Path(parameters["pgctl"]).with_name("pg_controldata")), "-D", data])
    old = parse_clean_shutdown(said, "")
    if old is None or old.timeline == 1:
        return old
    try:
        history = Path(data, "pg_wal", f"{old.timeline:08X}.history").read_text()
    except OSError:
        return None
    return parse_clean_shutdown(said, history)


def _query_replication_state(parameters: Mapping[str, str], host: str) -> ServerReplicationState | None:
    """Query the server on `host` over a replication connection. Return None if it does not answer."""
    words = _query_server(parameters, host, "IDENTIFY_SYSTEM").split("|")
    try:
        system, timeline, position = words[0], int(words[1]), _parse_lsn(words[2])
        history = _query_server(parameters, host, f"TIMELINE_HISTORY {timeline}").partition("|")[2] if timeline > 1 else ""
        # The setting in_hot_standby exists only in PostgreSQL 14 and later.
        is_replica = _query_server(parameters, host, "SHOW in_hot_standby").strip() == "on"
        return ServerReplicationState(system, timeline, position, is_replica, parse_timeline_history(history))
    except (IndexError, ValueError):
        return None


def _query_server(parameters: Mapping[str, str], host: str, command: str) -> str:
    server = f"host={host} port={parameters['pgport']} user={parameters['repuser']}"
    as_replica = "dbname=replication replication=true connect_timeout=3"
    conninfo = f"{parameters.get('primary_conninfo_opt', '')} {server} {as_replica}"
    return _run_as_database_user(parameters, [parameters["psql"], "-XwqAt", "-F|", "-c", command, conninfo])


def _run_as_database_user(parameters: Mapping[str, str], command: list[str]) -> str:
    """Run the command as the database user, whose passwords are in ~/.pgpass. Return its output, or "" if it fails."""
    user = pwd.getpwnam(parameters["pgdba"])
    try:
        done = subprocess.run(
            command,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            check=True,
            timeout=POSTGRES_COMMAND_TIMEOUT_S,
            env={"LC_ALL": "C", "PATH": os.environ.get("PATH", os.defpath), "HOME": user.pw_dir},
            cwd="/",
            user=user.pw_uid,
            group=user.pw_gid,
        )
    except (OSError, subprocess.SubprocessError):
        return ""
    return done.stdout.decode(errors="replace")


if __name__ == "__main__":
    main(sys.argv[1:], os.environ)
