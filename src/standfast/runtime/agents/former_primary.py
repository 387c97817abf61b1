"""Shortens PostgreSQL's switchover, and lets a former primary become a replica by itself if no data can be lost.

PostgreSQL cannot be demoted while it runs, so the agent ocf:heartbeat:pgsql stops the server. The cluster expects a running
replica afterwards, and would count a failure. A start within the demotion would delay the other server's promotion. So the
demotion leaves a note, and the next monitor or promotion starts the server first.

The agent also leaves the file PGSQL.lock on a primary that had a replica. It refuses to start that server again
until an administrator removes the file, because the server may hold rows that the new primary lacks. After a clean shutdown,
the servers can prove that no such rows exist:

    this server:      shut down cleanly; its last WAL record is the checkpoint at position L on timeline T
    the new primary:  left timeline T at a position after L, so it has received the checkpoint and everything before it
    or a replica:     is on timeline T and has received WAL beyond L

Before a start, this module therefore queries the other servers, and removes the lock file if the proof holds. It also removes
the file if the cluster's records say that no other server has taken over, as after a crash without a replica or of both hosts.
See IDENTIFY_SYSTEM and TIMELINE_HISTORY under "Streaming Replication Protocol" in PostgreSQL's manual.

While there is no primary, the agents compare the servers' WAL positions to choose one. This module keeps a replaced primary out
of that comparison (`_withdraw_outdated_positions`).
"""

from __future__ import annotations

import os
import pwd
import subprocess
import sys
import syslog
import time
from collections.abc import Mapping
from pathlib import Path
from typing import NamedTuple
from xml.etree import ElementTree

from standfast.base.cib_values import is_true
from standfast.base.database_records import (
    DATA_STATUS_SUFFIX,
    DISCONNECTED,
    LATEST,
    PGSQL_LOCK_FILE,
    PGSQL_PARAMETER_DEFAULTS,
    promotable_pgsql_statuses,
)
from standfast.host.postgresql_login import split_password
from standfast.runtime.agents.helper_environment import (
    PARAMETER_PREFIX,
    agent_parameters,
    notification,
    other_notified_nodes,
    resource_id,
)
from standfast.runtime.agents.postgresql_sync import local_psql_arguments
from standfast.runtime.agents.server_start import PG_CTL_PATIENCE_S, start_postgresql, waiting_pg_ctl

COMMAND_TIMEOUT_S = 5.0
PEER_QUERY_RETRY_DURATION_S_MAX = 20.0
"""How long to keep querying the other PostgreSQL servers, if the cluster reports that one is running or starting.

Those servers, or the primary's IP address, may not be reachable at once.
"""

_PG_CTL_WAIT_S = {"demote": 2, "promote": PG_CTL_PATIENCE_S}
"""The agent itself continues to wait for a shutdown, and then escalates. A promotion fails if pg_ctl gives up."""

_REPLICA_SCORE, _NO_PROMOTION = "100", "-INFINITY"
"""The promotion scores that the agent of a primary gives to a replica."""

_POSITION_SUFFIX = "-xlog-loc"
"""The agent publishes its server's WAL position in a transient node attribute, named by the resource's id and this suffix."""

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


def is_needed(action: str, environment: Mapping[str, str]) -> bool:
    """Return True if this module must run in front of the pgsql agent for `action`."""
    if action == "start" and _lock_file_path(_pgsql_parameters(environment)).exists():
        return True
    if action == "monitor" and _position_notes(environment):
        return True
    if action == "notify":
        return _is_about_to_hand_over(agent_parameters(environment))
    return action in ("demote", "promote") or (action in ("start", "stop", "monitor") and _demotion_note(environment).exists())


def _is_about_to_hand_over(parameters: Mapping[str, str]) -> bool:
    is_demoted = parameters.get("CRM_meta_on_node") in parameters.get("CRM_meta_notify_demote_uname", "").split()
    return notification(parameters) == "pre-demote" and is_demoted and bool(other_notified_nodes(parameters, "promote"))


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


def main(agent: str, action: str, environment: Mapping[str, str]) -> None:
    """Prepare an action of the pgsql agent, and then exec the agent."""
    note = _demotion_note(environment)
    is_demoted = note.exists()
    note.unlink(missing_ok=True)
    parameters = _pgsql_parameters(environment)
    is_probe = action == "monitor" and parameters.get("CRM_meta_interval", "0") == "0"
    if action == "demote":
        note.parent.mkdir(exist_ok=True)
        note.touch()
    elif action == "notify":
        _write_checkpoint(parameters)
    elif action == "start" and _is_still_the_primary(environment):
        _unlock(environment, "no other server has been promoted since this one")
    elif action == "start":
        _unlock_if_safe(environment)
    elif is_demoted and action != "stop" and not is_probe:
        _unlock_if_safe(environment)
        if code := start_postgresql(agent, environment):
            sys.exit(code)
    if action == "start":
        sys.exit(start_postgresql(agent, environment))
    if action == "monitor" and _position_notes(environment):
        _withdraw_outdated_positions(environment)
        _delete_spent_position_notes(environment)
    if action == "promote" and _query_own_server(parameters, "SELECT pg_is_in_recovery()") == "t":
        _refuse_outdated_replica(environment)
        _record_promotion(environment)
    os.execve(agent, [agent, action], {**environment, PARAMETER_PREFIX + "pgctl": _waiting_pg_ctl(action, parameters)})


def _write_checkpoint(parameters: Mapping[str, str]) -> None:
    """Write the dirty pages while the clients are still served. Otherwise they would wait for that during the shutdown."""
    _query_own_server(parameters, "CHECKPOINT")


def _query_own_server(parameters: Mapping[str, str], sql: str) -> str:
    return _run_as_database_user(parameters, [parameters["psql"], *local_psql_arguments(parameters, sql)]).strip()


def _refuse_outdated_replica(environment: Mapping[str, str]) -> None:
    """Exit with a failure if the primary has recorded that this replica is out of date, but has left it its promotion score.

    The agent keeps the score of a node that crm_mon does not show as online, as while the primary's manager restarts.
    A score that an administrator has set to another value still forces the promotion.
    """
    parameters = _pgsql_parameters(environment)
    own = parameters.get("CRM_meta_on_node", "").lower()
    if _data_status(environment, own) in promotable_pgsql_statuses(parameters):
        return
    score = ("-l", "reboot", "-N", own, "-n", f"master-{resource_id(environment)}")
    if _ask_cluster(environment, "crm_attribute", *score, "-G", "-q") == _REPLICA_SCORE:
        _ask_cluster(environment, "crm_attribute", *score, "-v", _NO_PROMOTION)
        sys.exit(f"{environment.get('OCF_EXIT_REASON_PREFIX', '')}it may lack rows that the last primary has acknowledged")


def _position_notes(environment: Mapping[str, str]) -> list[Path]:
    """Return the files in which a replica's agent notes the servers' WAL positions while there is no primary."""
    parameters = _pgsql_parameters(environment)
    if parameters.get("CRM_meta_role") in ("Promoted", "Master"):
        return []
    return list(Path(parameters["tmpdir"]).glob("xlog_note.*"))


def _delete_spent_position_notes(environment: Mapping[str, str]) -> None:
    """Delete the agent's notes of WAL positions if this server no longer takes part in the choice of a primary.

    The agent leaves those files on a server that was not promoted. Each later monitor would then run this module for nothing.
    """
    own = _pgsql_parameters(environment).get("CRM_meta_on_node", "").lower()
    name = resource_id(environment) + _POSITION_SUFFIX
    if not _ask_cluster(environment, "crm_attribute", "-l", "reboot", "-N", own, "-n", name, "-G", "-q"):
        for note in _position_notes(environment):
            note.unlink(missing_ok=True)


def _withdraw_outdated_positions(environment: Mapping[str, str]) -> None:
    """Delete the published WAL position of each server that is recorded as outdated.

    A server whose position is not the highest marks itself as outdated. A former primary may have published its position before
    it learned of its successor, and that position may be the higher one, although its timeline was abandoned. Both servers would
    then be outdated, and neither could be promoted.
    """
    name = resource_id(environment) + _POSITION_SUFFIX
    for node in _pgsql_parameters(environment).get("node_list", "").lower().split():
        if _data_status(environment, node) == DISCONNECTED:
            _ask_cluster(environment, "crm_attribute", "-l", "reboot", "-N", node, "-n", name, "-D")


def _record_promotion(environment: Mapping[str, str]) -> None:
    """Write the data statuses that the agent would write during the promotion. If a write fails, the agent does the rest.

    The agent sleeps for a tenth of a second after each write, and for another second if a disk has taken longer than that.
    """
    parameters = _pgsql_parameters(environment)
    own = parameters.get("CRM_meta_on_node", "").lower()
    others = [node for node in parameters.get("node_list", "").lower().split() if node != own]
    name = resource_id(environment) + DATA_STATUS_SUFFIX
    for node, status in (*((other, DISCONNECTED) for other in others), (own, LATEST)):
        if _run_tool(environment, "crm_attribute", "-l", "forever", "-N", node, "-n", name, "-v", status) is None:
            return


def _waiting_pg_ctl(action: str, parameters: Mapping[str, str]) -> str:
    """Return the shell command that the agent shall use as pg_ctl.

    The agent tells pg_ctl not to wait for a shutdown or a promotion, and then sleeps for a whole second. With a last option -w,
    pg_ctl waits after all, and returns within a tenth of a second after the server has finished.
    """
    if action not in _PG_CTL_WAIT_S or is_true(parameters.get("restart_on_promote", "")):
        return parameters["pgctl"]
    return waiting_pg_ctl(parameters["pgctl"], _PG_CTL_WAIT_S[action])


def _unlock_if_safe(environment: Mapping[str, str]) -> None:
    """Remove PGSQL.lock if another server has all of this server's data."""
    parameters = _pgsql_parameters(environment)
    if not _lock_file_path(parameters).exists():
        return
    if _has_only_complete_copy(environment):
        _unlock(environment, "no other server has all of this host's data")
        return
    old = _read_clean_shutdown_state(parameters)
    if old is not None and _does_another_server_have_all_wal(parameters, old):
        _unlock(environment, "another server has all of this host's data")


def _unlock(environment: Mapping[str, str], reason: str) -> None:
    lock = _lock_file_path(_pgsql_parameters(environment))
    if lock.exists():
        lock.unlink(missing_ok=True)
        syslog.syslog(f"{resource_id(environment)}: {lock} is removed: {reason}")


def _is_still_the_primary(environment: Mapping[str, str]) -> bool:
    """Return True if the cluster is sure that this node was promoted last (cib/data_copies.py), and plans no successor.

    The server then has all the WAL that exists. If a replica is promoted after all, this server may be unable to follow it.
    A planned successor must not wait for this server's crash recovery.
    """
    parameters = _pgsql_parameters(environment)
    if other_notified_nodes(parameters, "master", "promote"):
        return False
    path = f"/cib/status/data_copies[not(@doubt)]/copies[@id='{resource_id(environment)}']"
    if not (xml := _ask_cluster(environment, "cibadmin", "--query", "--xpath", path)):
        return False
    copies = ElementTree.fromstring(xml)  # noqa: S314 - our own manager wrote it
    own = parameters.get("CRM_meta_on_node", "")
    return copies.get("primary") == own and own in copies.get("current", "").split()


def _has_only_complete_copy(environment: Mapping[str, str]) -> bool:
    """Return True if this node was the last primary, and the agent would promote no other."""
    parameters = _pgsql_parameters(environment)
    if other_notified_nodes(parameters, "master"):
        return False
    own = parameters.get("CRM_meta_on_node", "").lower()
    nodes = parameters.get("node_list", "").lower().split()
    if own not in nodes or _data_status(environment, own) != LATEST:
        return False
    promotable = promotable_pgsql_statuses(parameters)
    return all(_data_status(environment, node) not in promotable for node in nodes if node != own)


def _data_status(environment: Mapping[str, str], node: str) -> str:
    """Return a node's data status, or "" if the cluster does not say."""
    name = resource_id(environment) + DATA_STATUS_SUFFIX
    return _ask_cluster(environment, "crm_attribute", "-l", "forever", "-N", node, "-n", name, "-G", "-q")


def _ask_cluster(environment: Mapping[str, str], tool: str, *arguments: str) -> str:
    """Return the output of one of the cluster's tools, or "" if it fails."""
    return _run_tool(environment, tool, *arguments) or ""


def _run_tool(environment: Mapping[str, str], tool: str, *arguments: str) -> str | None:
    """Return the output of one of the cluster's tools, or None if it fails."""
    command = [f"{environment.get('HA_SBIN_DIR', '/usr/sbin')}/{tool}", *arguments]
    try:
        return subprocess.run(command, capture_output=True, text=True, check=True, timeout=COMMAND_TIMEOUT_S).stdout.strip()
    except (OSError, subprocess.SubprocessError):
        return None


def _does_another_server_have_all_wal(parameters: Mapping[str, str], old_primary: CleanShutdownState) -> bool:
    """Return True if the server at `master_ip`, or on another node of `node_list`, has all of the old primary's WAL."""
    own = parameters.get("CRM_meta_on_node", "")
    others = [name for name in parameters.get("node_list", "").split() if name.lower() != own.lower()]
    # A monitor is not told where the other servers run.
    may_run = parameters.get("CRM_meta_name") == "monitor" or other_notified_nodes(parameters, "master", "slave", "start")
    until_s = time.monotonic() + (PEER_QUERY_RETRY_DURATION_S_MAX if may_run else 0)
    while True:
        servers = (_query_replication_state(parameters, host) for host in (parameters.get("master_ip", ""), *others))
        if any(server is not None and has_all_wal(server, old_primary) for server in servers):
            return True
        if time.monotonic() >= until_s:
            return False
        time.sleep(1)


def _pgsql_parameters(environment: Mapping[str, str]) -> dict[str, str]:
    return PGSQL_PARAMETER_DEFAULTS | agent_parameters(environment)


def _demotion_note(environment: Mapping[str, str]) -> Path:
    """Return the file that exists while the server is stopped only because it was demoted. A reboot removes the file."""
    return Path(environment.get("HA_RSCTMP", "/run/resource-agents"), f"{resource_id(environment)}.demoted")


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
    options, login = split_password(parameters.get("primary_conninfo_opt", ""))
    arguments = ["-XwqAt", "-F|", "-c", command, f"{options} {server} {as_replica}"]
    return _run_as_database_user(parameters, [parameters["psql"], *arguments], login)


def _run_as_database_user(parameters: Mapping[str, str], command: list[str], login: Mapping[str, str] | None = None) -> str:
    """Run the command as the database user, whose passwords are in ~/.pgpass. Return its output, or "" if it fails."""
    user = pwd.getpwnam(parameters["pgdba"])
    try:
        done = subprocess.run(
            command,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            check=True,
            timeout=COMMAND_TIMEOUT_S,
            env={"LC_ALL": "C", "PATH": os.environ.get("PATH", os.defpath), "HOME": user.pw_dir, **(login or {})},
            cwd="/",
            user=user.pw_uid,
            group=user.pw_gid,
        )
    except (OSError, subprocess.SubprocessError):
        return ""
    return done.stdout.decode(errors="replace")


if __name__ == "__main__":
    main(sys.argv[1], sys.argv[2], os.environ)
