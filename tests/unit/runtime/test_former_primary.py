"""A former PostgreSQL primary starts automatically only if another server has all of its WAL."""

from __future__ import annotations

import getpass
import subprocess
from pathlib import Path

import pytest

from standfast.base.database_records import PGSQL_LOCK_FILE
from standfast.base.operations import RunAgent
from standfast.runtime.agents.database_agents import with_database_workarounds

CONTROL = """pg_control version number:            1300
Database system identifier:           7390000000000000001
Database cluster state:               {state}
Latest checkpoint location:           {checkpoint}
Latest checkpoint's REDO location:    {checkpoint}
Latest checkpoint's TimeLineID:       {timeline}
"""
PSQL = """
for word in $*; do case $word in host=*) cd {folder}/${{word#host=}} || exit 2 ;; esac; done
case "$*" in *IDENTIFY_SYSTEM*) cat system ;; *TIMELINE_HISTORY*) cat history ;; *in_hot_standby*) cat is_replica ;; esac
"""
SAME = "7390000000000000001"
FIRST = "1\t0/30000A0\tno recovery target specified\n"
SECOND = FIRST + "\n2\t1/20\tno recovery target specified\n"
ADDRESS = "192.0.2.9"


class Host:
    """A host that ran the PostgreSQL primary. Its fake PostgreSQL programs print the contents of files."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.agent = self.program(
            "resource.d/heartbeat/pgsql", f'test $1 = start -a -e {folder}/{PGSQL_LOCK_FILE} && echo refused || echo "$1"'
        )
        self.program("pg_controldata", f"cat {folder}/control")
        self.program("psql", PSQL.format(folder=folder))
        (folder / "pg_wal").mkdir()
        self.lock = folder / PGSQL_LOCK_FILE
        self.lock.touch()

    def program(self, name: str, text: str) -> str:
        path = self.folder / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(f"#!/bin/sh\n{text}\n")
        path.chmod(0o755)
        return str(path)

    def ended(self, state: str, checkpoint: str, timeline: int = 1) -> None:
        (self.folder / "control").write_text(CONTROL.format(state=state, checkpoint=checkpoint, timeline=timeline))

    def server(self, host: str, system: str, history: str = "", *, is_replica: bool = False) -> None:
        """Set the replies of the PostgreSQL server at `host`, which is a node name or the failover IP."""
        (self.folder / host).mkdir(exist_ok=True)
        for name, text in (("system", system), ("history", history), ("is_replica", "on" if is_replica else "off")):
            (self.folder / host / name).write_text(text)

    def start(self, action: str = "start", interval_ms: int = 0, **more: str) -> str:
        files = {"tmpdir": "", "pgdata": "", "pgctl": "pg_ctl", "psql": "psql"}
        parameters = {name: str(self.folder / file) for name, file in files.items()}
        parameters |= {"pgdba": getpass.getuser(), "master_ip": ADDRESS, "node_list": "n1 n2", "CRM_meta_on_node": "N1"}
        parameters |= {"rep_mode": "sync", "CRM_meta_interval": str(interval_ms)} | more
        folders = ("HA_RSCTMP", str(self.folder)), ("HA_SBIN_DIR", str(self.folder))
        environment = (*folders, *((f"OCF_RESKEY_{name}", value) for name, value in parameters.items()))
        effect = with_database_workarounds(RunAgent(1, (self.agent, action), environment))
        done = subprocess.run(effect.argv, env=dict(effect.environment), capture_output=True, text=True, check=False)
        return done.stderr.strip() if done.returncode else done.stdout.strip()


@pytest.fixture
def host(tmp_path: Path) -> Host:
    """Return the former primary's host after a planned switchover."""
    made = Host(tmp_path)
    made.ended("shut down", "0/3000028")
    made.server(ADDRESS, f"{SAME}|2|0/30001C8|\n", f"00000002.history|{FIRST}")
    return made


def test_former_primary_starts_if_the_new_primary_has_its_shutdown_checkpoint(host: Host) -> None:
    assert host.start() == "start"
    assert not host.lock.exists()
    assert host.start() == "start", "without the file the agent is started as ever"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("state", "checkpoint", "timeline"),
    [
        ("in production", "0/3000028", 1),  # the server was killed
        ("shut down in recovery", "0/3000028", 1),
        ("shut down", "0/30000A0", 1),  # the server ran again on its own
        ("shut down", "0/3000028", 2),  # on the same timeline as the new primary
        ("shut down", "nowhere", 1),
    ],
)
def test_former_primary_keeps_its_lock_file_unless_it_was_shut_down_safely(
    host: Host, state: str, checkpoint: str, timeline: int
) -> None:
    host.ended(state, checkpoint, timeline)
    assert host.start() == "refused"
    assert host.lock.exists()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("system", "history"),
    [
        ("7390000000000000002|2|0/30001C8|\n", FIRST),  # a different database system
        (f"{SAME}|1|0/30001C8|\n", ""),  # no promotion happened: two primaries
        ("", ""),  # no server answers
        (f"{SAME}|2|0/30001C8|\n", "1\t0/3000028\tthe end did not arrive\n"),
        (f"{SAME}|2|0/30001C8|\n", "what is this\n"),
    ],
)
def test_former_primary_refuses_to_start_if_the_new_primary_may_lack_its_wal(host: Host, system: str, history: str) -> None:
    host.server(ADDRESS, system, f"00000002.history|{history}")
    assert host.start() == "refused"


@pytest.mark.parametrize(("position", "said"), [("0/30000A0", "start"), ("0/3000028", "refused")])
def test_former_primary_checks_the_wal_position_of_a_replica_if_no_primary_is_running(
    host: Host, position: str, said: str
) -> None:
    """Without a primary, no server answers on the failover IP."""
    host.server(ADDRESS, "")
    host.server("n2", f"{SAME}|1|{position}|\n", is_replica=True)
    assert host.start() == said


@pytest.mark.parametrize(("own", "said"), [(FIRST, "start"), (FIRST.replace("A0", "B0"), "refused"), (None, "refused")])
def test_former_primary_starts_only_if_the_timeline_histories_match(host: Host, own: str | None, said: str) -> None:
    """Two hosts may each have created a different timeline with the same number."""
    host.ended("shut down", "0/FFFFFF98", 2)
    host.server(ADDRESS, f"{SAME}|3|1/90|\n", f"00000003.history|{SECOND}")
    if own is not None:
        (host.folder / "pg_wal/00000002.history").write_text(own)
    assert host.start() == said


@pytest.mark.slow
@pytest.mark.parametrize(
    ("mode", "replica", "said"),
    [
        ("sync", "DISCONNECT", "start"),
        ("sync", "STREAMING|ASYNC", "start"),
        ("sync", "CATCHUP|ASYNC", "start"),
        ("sync", "STREAMING|SYNC", "refused"),
        ("sync", "", "refused"),
        ("async", "STREAMING|ASYNC", "refused"),
    ],
)
def test_killed_primary_starts_if_the_agent_would_promote_no_other(host: Host, mode: str, replica: str, said: str) -> None:
    host.ended("in production", "0/3000028")
    host.program("crm_attribute", f"case $4 in n1) echo LATEST ;; *) echo '{replica}' ;; esac")
    assert host.start(rep_mode=mode) == said


@pytest.mark.slow
@pytest.mark.parametrize(
    ("primary", "current", "successor", "said"),
    [("N1", "N1 n2", "", "start"), ("N1", "N1 n2", "n2", "refused"), ("n2", "N1 n2", "", "refused"), ("N1", "n2", "", "refused")],
)
def test_crashed_primary_starts_if_the_cluster_knows_of_no_successor(
    host: Host, primary: str, current: str, successor: str, said: str
) -> None:
    host.ended("in production", "0/3000028")
    host.program("cibadmin", f"""echo '<copies id="pg" primary="{primary}" current="{current}"/>'""")
    assert host.start(CRM_meta_notify_promote_uname=successor) == said


def test_pgsql_lock_file_check_is_skipped_for_monitors_and_for_other_agents(host: Host) -> None:
    assert host.start("monitor") == "monitor"
    assert host.lock.exists()
    other = RunAgent(1, ("/usr/lib/ocf/resource.d/heartbeat/mysql", "start"), ())
    assert with_database_workarounds(other) == other


@pytest.mark.slow
@pytest.mark.parametrize(
    ("action", "interval_ms", "calls"),
    [("monitor", 4000, "start\nmonitor"), ("promote", 0, "start\npromote"), ("monitor", 0, "monitor"), ("stop", 0, "stop")],
)
def test_server_that_a_demotion_has_stopped_is_started_once_if_the_cluster_expects_it_to_run(
    host: Host, action: str, interval_ms: int, calls: str
) -> None:
    assert host.start("demote") == "demote"
    assert host.start("notify") == "notify"
    assert host.start(action, interval_ms) == calls
    assert host.start("monitor", 4000) == "monitor", "a server that dies later has failed"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("status", "score", "said", "written"),
    [
        ("STREAMING|SYNC", "100", "promote", ["n2 -data-status DISCONNECT", "n1 -data-status LATEST"]),
        ("DISCONNECT", "100", "it may lack rows that the last primary has acknowledged", ["n1 master- -INFINITY"]),
        ("DISCONNECT", "1000", "promote", ["n2 -data-status DISCONNECT", "n1 -data-status LATEST"]),
    ],
)
def test_outdated_replica_is_promoted_only_if_an_administrator_has_set_its_score(
    host: Host, status: str, score: str, said: str, written: list[str]
) -> None:
    writes = host.folder / "writes"
    host.program("psql", "echo t")
    cases = f"*-v) echo $4 $6 $8 >> {writes} ;; forever*) echo '{status}' ;; *) echo {score}"
    host.program("crm_attribute", f"case $2$7 in {cases}; esac")
    assert host.start("promote") == said
    assert writes.read_text().splitlines() == written


@pytest.mark.parametrize(
    ("other", "is_electing", "deleted"), [("DISCONNECT", True, ["n2"]), ("STREAMING|SYNC", True, []), ("DISCONNECT", False, [])]
)
def test_outdated_server_takes_no_part_in_the_comparison_of_positions(
    host: Host, other: str, is_electing: bool, deleted: list[str]
) -> None:
    (deletions := host.folder / "deletions").touch()
    cases = f"*-xlog-loc-D) echo $4 >> {deletions} ;; n1*) echo LATEST ;; *) echo '{other}'"
    host.program("crm_attribute", f"case $4$6$7 in {cases}; esac")
    if is_electing:
        (host.folder / "xlog_note.0").touch()
    assert host.start("monitor", 4000) == "monitor"
    assert deletions.read_text().split() == deleted


@pytest.mark.parametrize(("position", "is_kept"), [("0000000003000028", True), ("", False)])
def test_replica_needs_no_helper_for_its_monitors_once_the_comparison_is_over(host: Host, position: str, is_kept: bool) -> None:
    host.program("crm_attribute", f"test $2 = reboot && echo {position}")
    (note := host.folder / "xlog_note.0").touch()
    assert (host.start("monitor", 4000), note.exists()) == ("monitor", is_kept)


@pytest.mark.parametrize(
    ("awaited", "answer", "kept"),
    [('"n2"', "true", '"n2"'), ('"n2"', "echo ERROR: the replica is behind >&2", ""), ("", "echo the replica is behind", "")],
)
def test_primary_keeps_waiting_only_for_a_replica_that_has_caught_up(host: Host, awaited: str, answer: str, kept: str) -> None:
    mode_file, reloaded = host.folder / "rep_mode.conf", host.folder / "reloaded"
    mode_file.write_text(f"synchronous_standby_names = '{awaited}'\n")
    host.program("psql", answer)
    host.program("pg_ctl", f"cat {mode_file} > {reloaded}")
    host.program("resource.d/heartbeat/pgsql", 'sh -c "$OCF_RESKEY_pgctl -D data reload"')
    host.start("monitor", 3000)
    assert reloaded.read_text() == f"synchronous_standby_names = '{kept}'\n"


@pytest.mark.parametrize(
    ("kind", "promoted", "nodes", "said"),
    [
        ("demote", "N1", "n1 n2", ""),
        ("demote", "", "n1 n2", "notify"),
        ("demote", "N1", "n1 n2 n3", "notify"),
        ("promote", "N1", "n1 n2", "-xlog-loc"),
        ("promote", "n2", "n1 n2", "-xlog-loc\n-master-baseline"),
    ],
)
def test_switchover_of_two_servers_does_not_wait_for_the_agents_notifications(
    host: Host, kind: str, promoted: str, nodes: str, said: str
) -> None:
    host.program("crm_attribute", 'test $3 = -D && echo "$5"')
    lists = {"CRM_meta_notify_type": "post", "CRM_meta_notify_operation": kind, "CRM_meta_notify_promote_uname": promoted}
    assert host.start("notify", 0, node_list=nodes, **lists) == said
