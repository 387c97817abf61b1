"""Which MariaDB server may be promoted, and when the primary may acknowledge alone. The servers and the cluster are models."""

from __future__ import annotations

import contextlib
import random
from pathlib import Path
from typing import cast
from xml.etree import ElementTree

import pytest

from standfast.base.operations import RunAgent
from standfast.host.mariadb_client import QueryFailed, contains_history, format_gtids, has_reached, sql_string
from standfast.runtime.agents import mariadb_roles, redis_link
from standfast.runtime.agents.database_agents import with_database_workarounds
from standfast.runtime.agents.mariadb_roles import MariadbRoles, RecordFailed, Records
from standfast.runtime.agents.mariadb_server import MariadbServer, ServerState
from standfast.runtime.agents.redis_link import is_up_to_date

Row = tuple[int, int, int]
"""A row is known by the GTID of its transaction."""


@pytest.fixture(autouse=True)
def _without_waiting(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(mariadb_roles, "CATCH_UP_TIMEOUT_S", 0)


class Server:
    """A model of MariadbServer. A replica receives at once while its link works, and applies only when it is told to."""

    def __init__(self, pair: Pair, number: int) -> None:
        self.pair, self.number = pair, number
        self.applied: list[Row] = []
        self.relay_log: list[Row] = []
        self.source: Server | None = None
        self.is_up = self.has_link = True
        self.is_writable = self.is_synchronous = self.confirms = False

    def is_receiving(self) -> bool:
        source, own = self.source, self.applied + self.relay_log
        if source is None or not (self.is_up and self.has_link and source.is_up) or source.applied[: len(own)] != own:
            return False
        self.relay_log = source.applied[len(self.applied) :]
        return True

    def confirming_replicas(self) -> int:
        return sum(each.source is self and each.is_receiving() and each.confirms for each in self.pair.servers.values())

    def state(self) -> ServerState:
        if not self.is_up:
            raise QueryFailed("down")
        source_id = str(self.source.number) if self.source is not None and self.is_receiving() else ""
        return ServerState(
            self.is_writable,
            str(self.number),
            history=format_gtids(list({row[1]: row for row in self.applied}.values())),
            position=format_gtids(self.applied[-1:]),
            received=format_gtids((self.applied + self.relay_log)[-1:]),
            source_id=source_id,
            confirms_commits=self.confirms,
            is_synchronous=self.is_synchronous,
            confirming_replicas=self.confirming_replicas(),
        )

    def follow(self, host: str) -> None:
        self.source, self.relay_log, self.confirms, self.is_synchronous = self.pair.servers[host], [], True, False

    def set_confirming(self, *, confirms: bool) -> None:
        self.confirms = confirms

    def apply_relay_log(self, _timeout_s: float) -> None:
        self.applied, self.relay_log, self.source = self.applied + self.relay_log, [], None

    def binlog_position(self) -> tuple[str, str]:
        return "mysql-bin.000001", "4"

    def accept_writes(self) -> None:
        self.is_writable, self.is_synchronous = True, False

    def wait_for_replica(self) -> None:
        self.is_synchronous = True

    def acknowledge_alone(self) -> None:
        self.is_synchronous = False


class Pair:
    """Servers, and the cluster's records about them. Without quorum, a permanent record cannot be written."""

    def __init__(self, names: tuple[str, ...] = ("n1", "n2")) -> None:
        self.servers = {name: Server(self, number) for number, name in enumerate(names, 1)}
        self.attributes: dict[str, dict[str, str]] = {name: {} for name in ("", *names)}
        self.acknowledged: list[Row] = []
        self.current = ""
        """The nodes that the cluster would promote, or "" if it keeps no record of them."""
        self.has_quorum = True
        for name in names:
            self.restart(name)
        self.roles("n1").promote(1)
        self.monitor(*names[1:], "n1")

    def roles(self, node: str) -> MariadbRoles:
        cib = ElementTree.Element("cib")
        configuration = ElementTree.SubElement(cib, "configuration")
        nodes = ElementTree.SubElement(configuration, "nodes")
        for name, values in self.attributes.items():
            owner = (
                ElementTree.SubElement(nodes, "node", uname=name) if name else ElementTree.SubElement(configuration, "crm_config")
            )
            owner.extend([ElementTree.Element("nvpair", name=key, value=value) for key, value in values.items()])
        copies = ElementTree.SubElement(ElementTree.SubElement(cib, "status"), "data_copies")
        ElementTree.SubElement(copies, "copies", id="db", current=self.current)
        records = Records("db", cib, self._write)
        return MariadbRoles(node, records, lambda host: cast("MariadbServer", self.servers[host or node]))

    def _write(self, *words: str) -> None:
        if "reboot" not in words and not self.has_quorum:
            raise RecordFailed("no quorum")
        node = words[1] if words[0] == "-N" else ""
        self.attributes[node][words[words.index("--name") + 1]] = words[-1] if words[-2] == "-v" else ""

    def monitor(self, *nodes: str) -> None:
        for node in nodes:
            with contextlib.suppress(RecordFailed):
                if self.servers[node].is_writable:
                    self.roles(node).check_primary()
                elif self.servers[node].is_up:
                    self.roles(node).check_replica()

    def crash(self, node: str) -> None:
        server = self.servers[node]
        server.is_up = server.is_writable = server.is_synchronous = False
        server.source, server.relay_log = None, []
        self.roles(node).forget_score()

    def restart(self, node: str) -> None:
        for name, server in self.servers.items():
            if server.is_writable and name != node:
                self.roles(name).prepare_for_change([node], are_starting=True)
        self.crash(node)
        self.roles(node).withdraw()
        self.servers[node].is_up = True
        self.monitor(node)

    def insert(self, node: str) -> bool:
        """Return True if the server acknowledges a new row."""
        server = self.servers[node]
        if not server.is_writable or (server.is_synchronous and not server.confirming_replicas()):
            return False
        server.applied.append((0, server.number, len(server.applied) + 1))
        server.confirming_replicas()
        self.acknowledged.append(server.applied[-1])
        return True

    def promotable(self) -> list[str]:
        return [name for name in self.servers if self.attributes[name].get("master-db") in ("1", "2")]


def test_replica_applies_its_relay_log_before_it_accepts_writes() -> None:
    pair = Pair()
    assert pair.insert("n1")
    pair.crash("n1")
    pair.monitor("n2")
    assert pair.promotable() == ["n2"]
    pair.roles("n2").promote(1)
    assert pair.servers["n2"].applied == pair.acknowledged


def test_new_primary_brings_the_old_one_in_sync_before_its_first_monitor() -> None:
    pair = Pair()
    pair.servers["n1"].is_writable = False
    pair.roles("n2").promote(1)
    pair.roles("n1").check_replica(reconnects=True)
    assert pair.promotable() == ["n2"]
    pair.roles("n2").await_replica()
    assert pair.promotable() == ["n1", "n2"]


def test_primary_acknowledges_alone_only_after_the_cluster_has_recorded_that() -> None:
    pair = Pair()
    pair.servers["n2"].has_link = pair.has_quorum = False
    pair.monitor("n1")
    assert not pair.insert("n1")
    pair.has_quorum = True
    pair.monitor("n1")
    assert pair.insert("n1")
    assert pair.promotable() == ["n1"]


def test_primary_does_not_believe_a_record_that_the_cluster_has_not_confirmed() -> None:
    """The write of the previous monitor has timed out, but the local CIB shows it."""
    pair = Pair()
    pair.servers["n2"].has_link = pair.has_quorum = False
    pair.attributes["n2"]["db-data-status"] = "DISCONNECT"
    pair.monitor("n1")
    assert not pair.insert("n1")


def test_outdated_replica_refuses_its_promotion_even_if_its_old_score_returns() -> None:
    pair = Pair()
    pair.servers["n2"].has_link = False
    pair.monitor("n1")
    pair.attributes["n2"]["master-db"] = "1"
    with pytest.raises(QueryFailed, match="may lack rows that n1 has acknowledged"):
        pair.roles("n2").promote(1)
    assert pair.promotable() == ["n1"]


def test_restarted_replica_waits_for_the_last_primary_unless_an_administrator_accepts_its_data() -> None:
    pair = Pair()
    pair.crash("n1")
    pair.restart("n2")
    assert pair.promotable() == []
    pair.attributes["n2"]["db-data-status"] = "LATEST"
    pair.monitor("n2")
    assert pair.promotable() == ["n2"]


@pytest.mark.parametrize(("current", "promotable"), [("n2", ["n1", "n2"]), ("n1 n2", ["n1"])])
def test_replica_whose_promotion_has_failed_can_take_over_once_it_has_copied_the_last_primary(
    current: str, promotable: list[str]
) -> None:
    """The cluster has dropped n1 from its record, although n2 has lost its relay log before it applied that."""
    pair = Pair()
    assert pair.insert("n1")
    pair.crash("n1")
    pair.current = current
    pair.restart("n2")
    assert pair.promotable() == []
    pair.restart("n1")
    pair.monitor("n2")
    assert pair.promotable() == ["n1"], "n2 has only received the row"
    replica = pair.servers["n2"]
    replica.applied, replica.relay_log = replica.applied + replica.relay_log, []
    pair.monitor("n2")
    assert pair.promotable() == promotable


def test_replica_with_a_transaction_of_its_own_is_reported_and_not_promoted() -> None:
    pair = Pair()
    pair.servers["n2"].applied.append((0, 2, 1))
    pair.monitor("n2", "n1")
    assert (pair.promotable(), pair.attributes["n2"]["db-follows"]) == (["n1"], "0")


def test_replica_rates_itself_beside_a_primary_with_an_earlier_release() -> None:
    pair = Pair()
    del pair.attributes["n1"]["db-data-status"]
    pair.restart("n2")
    pair.crash("n1")
    pair.monitor("n2")
    assert pair.promotable() == ["n2"]


@pytest.mark.parametrize("is_promoted", [False, True], ids=["the primary runs on", "the replica is promoted"])
def test_only_servers_that_an_earlier_release_has_replicated_are_marked_as_unverified(*, is_promoted: bool) -> None:
    def is_marked() -> bool:
        return any("db-unverified" in values for values in pair.attributes.values())

    pair = Pair()
    pair.monitor("n1")
    assert not is_marked()
    for node in pair.servers:
        del pair.attributes[node]["db-data-status"]
    if is_promoted:
        pair.crash("n1")
        pair.roles("n2").promote(1)
    else:
        pair.monitor("n1")
    assert is_marked()


@pytest.mark.parametrize("names", [("n1", "n2"), ("n1", "n2", "n3")])
def test_every_promoted_server_has_every_acknowledged_row(names: tuple[str, ...]) -> None:
    promotions = 0
    for seed in range(40):
        draw, pair = random.Random(seed), Pair(names)
        for _ in range(60):
            node, event = draw.choice(names), draw.choice(["insert"] * 3 + ["monitor"] * 4 + ["crash", "start", "start", "link"])
            server = pair.servers[node]
            pair.has_quorum = event != "monitor" or draw.random() < 0.8
            if event == "insert":
                pair.insert(node)
            elif event == "monitor":
                pair.monitor(node)
            elif event == "crash":
                pair.crash(node)
            elif event == "start" and not server.is_up:
                pair.restart(node)
            elif event == "link":
                server.has_link = not server.has_link
            pair.has_quorum = True
            if pair.promotable() and not any(each.is_writable for each in pair.servers.values()):
                chosen = draw.choice(pair.promotable())
                pair.roles(chosen).promote(1)
                assert set(pair.acknowledged) <= set(pair.servers[chosen].applied), f"seed {seed}"
                promotions += 1
    assert promotions > 40


def test_gtids_are_compared_by_domain_and_by_server() -> None:
    assert has_reached("0-2-7,1-1-3", "0-1-7")
    assert has_reached("", "")
    assert not has_reached("0-2-7", "0-2-7,1-1-1")
    assert contains_history("0-1-100,0-2-150", "0-1-100")
    assert not contains_history("0-1-100,0-2-150", "0-1-101")
    assert sql_string("it's \\") == "'it''s \\\\'"


SCRIPTED = {"binary": "/usr/sbin/mariadbd", "max_slave_lag": "1", "reader_attribute": "db-follows"}
PROMOTABLE = {"CRM_meta_promoted_max": "1"}


@pytest.mark.parametrize(
    ("agent_type", "parameters", "helper"),
    [
        ("mysql", SCRIPTED | PROMOTABLE, ("standfast.runtime.agents.mariadb_roles",)),
        ("mysql", SCRIPTED | PROMOTABLE | {"max_slave_lag": "5"}, ("standfast.runtime.agents.mariadb_roles",)),
        ("mysql", PROMOTABLE | {"CRM_meta_replication": "built-in"}, ("standfast.runtime.agents.mariadb_roles",)),
        ("mysql", PROMOTABLE, ("/bin/bash",)),
        ("mysql", SCRIPTED, ()),
        ("redis", PROMOTABLE, ("standfast.runtime.agents.redis_link",)),
        ("redis", {}, ("standfast.runtime.agents.server_start",)),
    ],
)
def test_each_server_gets_the_helper_that_it_needs(
    tmp_path: Path, agent_type: str, parameters: dict[str, str], helper: tuple[str, ...]
) -> None:
    agent = tmp_path / "resource.d/heartbeat" / agent_type
    agent.parent.mkdir(parents=True)
    agent.touch(0o755)
    environment = (("OCF_RESOURCE_INSTANCE", "db"), *((f"OCF_RESKEY_{name}", value) for name, value in parameters.items()))
    assert with_database_workarounds(RunAgent(1, (str(agent), "start"), environment)).argv[-3:] == (*helper, str(agent), "start")


@pytest.mark.parametrize(("link", "silence_s", "follows"), [("up", 9, True), ("up", 21, False), ("down", -1, False)])
def test_redis_replica_follows_only_while_it_hears_its_primary(link: str, silence_s: int, *, follows: bool) -> None:
    assert is_up_to_date(f"role:slave\r\nmaster_link_status:{link}\r\nmaster_last_io_seconds_ago:{silence_s}\r\n") is follows


@pytest.mark.parametrize(("primaries", "demoted", "is_recorded"), [("n2", " ", True), (" ", " ", False), ("n2", "n2", False)])
def test_redis_replica_starts_with_the_primary_that_the_cluster_knows(
    tmp_path: Path, primaries: str, demoted: str, *, is_recorded: bool
) -> None:
    calls, tool = tmp_path / "calls", tmp_path / "crm_attribute"
    calls.touch()
    tool.write_text(f'#!/bin/sh\nprintf "%s\\n" "$*" >> {calls}\n')
    tool.chmod(0o755)
    parameters = {"CRM_meta_on_node": "n1", "CRM_meta_notify_master_uname": primaries, "CRM_meta_notify_demote_uname": demoted}
    parameters["config"] = str(tmp_path / "missing")
    environment = {f"OCF_RESKEY_{name}": value for name, value in parameters.items()}
    redis_link.main(str(tool), "start", environment | {"OCF_RESOURCE_INSTANCE": "db", "HA_SBIN_DIR": str(tmp_path)})
    recorded = ["-n db_REPL_INFO --type crm_config -s redis_replication -v n2"] if is_recorded else []
    assert calls.read_text().splitlines() == [
        "-n db-hears -l reboot -v (unknown)",
        "-n db-follows -l reboot -v 0",
        *recorded,
        "start",
    ]


@pytest.mark.parametrize(
    ("source", "recorded", "its_role", "is_connected"),
    [
        ("no-such-master", "n2", "master", True),
        ("no-such-master", "n2", "slave", False),
        ("no-such-master", "n1", "master", False),
        ("n2", "n2", "master", False),
    ],
)
def test_redis_replica_that_has_missed_a_promotion_follows_only_a_running_primary(
    tmp_path: Path, source: str, recorded: str, its_role: str, *, is_connected: bool
) -> None:
    local = f"printf 'role:slave\\nmaster_host:{source}\\nmaster_link_status:down\\n'"
    client = f'case "$*" in -h*) echo role:{its_role} ;; *info*) {local} ;; *"replicaof n2 6379") touch {tmp_path}/done ;; esac'
    for name, text in (("crm_attribute", f"echo {recorded}"), ("redis-cli", client)):
        (tmp_path / name).write_text(f"#!/bin/sh\n{text}\n")
        (tmp_path / name).chmod(0o755)
    parameters = {"CRM_meta_on_node": "n1", "CRM_meta_interval": "10000", "config": "/dev/null"}
    parameters["client_bin"] = str(tmp_path / "redis-cli")
    environment = {f"OCF_RESKEY_{name}": value for name, value in parameters.items()}
    redis_link.main("/bin/true", "monitor", environment | {"HA_SBIN_DIR": str(tmp_path)})
    assert (tmp_path / "done").exists() == is_connected
