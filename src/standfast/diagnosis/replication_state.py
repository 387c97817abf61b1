"""Decides from the replication status of Redis, Galera, RabbitMQ and Patroni whether a failover would work.

This is needed because the resource agents of these databases can report a server as healthy although it could not take over.
runtime/readiness/replication_tests.py queries the servers.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping

from msgspec import Struct

from standfast.base.cib_values import is_true
from standfast.diagnosis.readiness_report import Problem, ProblemCode

GALERA_QUERY = (
    "show global status like 'wsrep_%'; "
    "show global variables where variable_name in ('wsrep_provider_options', 'wsrep_reject_queries')"
)
RABBITMQ_QUERY = """
Own = [Q || Q <- rabbit_amqqueue:list(), amqqueue:get_type(Q) == rabbit_classic_queue, amqqueue:is_durable(Q),
            amqqueue:get_exclusive_owner(Q) == none, node(amqqueue:get_pid(Q)) == node()],
IsMirrored = fun(Q) -> case catch amqqueue:get_sync_slave_pids(Q) of [_|_] -> true; _ -> false end end,
[{unmirrored, length([Q || Q <- Own, not IsMirrored(Q)])},
 {quorum_critical, length(rabbit_quorum_queue:list_with_minimum_quorum())},
 {running, length(mnesia:system_info(running_db_nodes))},
 {members, length(mnesia:system_info(db_nodes))},
 {pauses, application:get_env(rabbit, cluster_partition_handling) == {ok, pause_minority}}].
"""
"""The Erlang expression that queries RabbitMQ's queues and members. It asks for everything at once, because each call of
rabbitmqctl costs about a second of CPU time.
"""
PATRONI_DEFAULT_FAILOVER_LAG_BYTES_MAX = 1024 * 1024
"""Patroni's default of `maximum_lag_on_failover`."""


def replication_state_unknown_problem(node: str, command: str) -> Problem:
    """Return a Problem which says that the database server on `node` did not report a readable replication status.

    `command` is the shell command that the message suggests for querying the server.
    """
    text = f"its server on {node} does not say how it replicates"
    return Problem(ProblemCode.REPLICATION_UNKNOWN, text, f"to see why, run on {node}: {command}")


def redis_problems(output: str, node: str) -> Iterator[Problem]:
    """Yield a problem unless the output of `info replication` shows a replica that follows its primary."""
    if "master_link_status:up" not in output:
        text = f"its replica on {node} does not follow the primary"
        yield Problem(ProblemCode.REPLICA_BEHIND, text, f"to see why, run on {node}: redis-cli info replication")


def galera_problems(output: str, node: str, *, has_two_node_mode: bool = False) -> Iterator[Problem]:
    """Yield the replication problems that one Galera server's answer to GALERA_QUERY shows.

    `has_two_node_mode` is the galera agent's parameter `two_node_mode`. With that parameter, the agent restores a
    lost Galera quorum itself.
    """
    values = dict(line.partition("\t")[::2] for line in output.splitlines())
    command = "mysql -e \"show status like 'wsrep_%'\""
    state = values.get("wsrep_local_state_comment")
    if not state:
        yield replication_state_unknown_problem(node, command)
        return
    remedy = f"to see why, run on {node}: {command}"
    if values.get("wsrep_reject_queries", "NONE") != "NONE":
        remedy = f"run on {node}: mysql -e 'set global wsrep_reject_queries=NONE'"
        yield Problem(ProblemCode.REPLICA_UNUSABLE, f"its server on {node} rejects queries", remedy)
    elif values.get("wsrep_ready") != "ON":
        yield Problem(ProblemCode.REPLICA_UNUSABLE, f"its server on {node} is not ready for queries", remedy)
    elif state != "Synced" and values.get("wsrep_local_recv_queue", "0") != "0":
        yield Problem(ProblemCode.REPLICA_UNUSABLE, f"its server on {node} is {state} and behind", remedy)
    elif state != "Synced":
        yield Problem(ProblemCode.REPLICATION_UNKNOWN, f"its server on {node} is {state}", remedy)
    if not has_two_node_mode and _holds_half_of_galera_weight(values):
        text = f"the other Galera servers have no quorum without {node}"
        yield Problem(ProblemCode.LOSS_ENDS_SERVICE, text, "run three servers, or two and garbd, with the same pc.weight")


def _holds_half_of_galera_weight(values: Mapping[str, str]) -> bool:
    options = dict(re.findall(r"([\w.]+) = ([^;]*)", values.get("wsrep_provider_options", "")))
    if is_true(options.get("pc.ignore_sb", "")) or is_true(options.get("pc.ignore_quorum", "")):
        return False
    own = options.get("pc.weight", "1")
    total = values.get("wsrep_cluster_weight") or values.get("wsrep_cluster_size", "")
    return own.isdecimal() and total.isdecimal() and 2 * int(own) >= int(total)


def rabbitmq_problems(output: str, node: str) -> Iterator[Problem]:
    """Yield what would break if the RabbitMQ server on `node` were lost, judging by its `output` for RABBITMQ_QUERY.

    The problems give only numbers of queues, so that queue names do not leave the host.
    """
    counts = {name: int(number) for name, number in re.findall(r"\{(\w+),(\d{1,9})\}", output)}
    if not counts.keys() >= {"unmirrored", "quorum_critical", "running", "members"}:
        yield replication_state_unknown_problem(node, "rabbitmqctl cluster_status")
        return
    if "{pauses,true}" in output and 2 * (counts["running"] - 1) <= counts["members"]:
        text = f"the other RabbitMQ servers are a minority without {node}, so they pause"
        yield Problem(ProblemCode.LOSS_ENDS_SERVICE, text, "run three servers; to see which run: rabbitmqctl cluster_status")
    if counts["quorum_critical"]:
        text = f"{_queue_count_text(counts['quorum_critical'], 'quorum')} no majority without {node}"
        remedy = f"add members; to see the queues, run on {node}: rabbitmq-queues check_if_node_is_quorum_critical"
        yield Problem(ProblemCode.LOSS_ENDS_SERVICE, text, remedy)
    if counts["unmirrored"]:
        text = f"{_queue_count_text(counts['unmirrored'], 'durable')} no synchronised copy outside {node}"
        remedy = "use quorum queues; to see the queues of a virtual host, run: rabbitmqctl list_queues -p VHOST name type"
        yield Problem(ProblemCode.LOSS_LOSES_DATA, text, remedy)


def _queue_count_text(count: int, kind: str) -> str:
    return f"1 {kind} queue has" if count == 1 else f"{count} {kind} queues have"


class PatroniPosition(Struct, frozen=True):
    """A PostgreSQL server's position in the write-ahead log, in bytes, as Patroni reports it.

    A leader reports `location`. A replica reports `received_location` and `replayed_location`.
    """

    location: int | None = None
    received_location: int | None = None
    replayed_location: int | None = None


class PatroniSender(Struct, frozen=True):
    """One replica's connection to the Patroni leader: a row of PostgreSQL's pg_stat_replication.

    `application_name` is the replica's name in Patroni.
    """

    application_name: str = ""
    state: str = ""


class PatroniStatus(Struct, frozen=True):
    """One Patroni member's role and replication status, from `GET /patroni` of its REST API."""

    role: str = ""
    xlog: PatroniPosition = PatroniPosition()
    replication: tuple[PatroniSender, ...] = ()

    @property
    def is_leader(self) -> bool:
        return self.role in ("master", "primary")


class PatroniMember(Struct, frozen=True):
    """One member of a Patroni cluster, from `GET /cluster` of the REST API. `lag` is in bytes, or "unknown"."""

    name: str
    role: str = ""
    state: str = ""
    api_url: str = ""
    lag: int | str = 0
    tags: Mapping[str, object] = {}


class PatroniCluster(Struct, frozen=True):
    """The members of a Patroni cluster and whether its failover is paused, from `GET /cluster` of the REST API."""

    members: tuple[PatroniMember, ...]
    pause: bool = False


class PatroniSettings(Struct, frozen=True):
    """The Patroni settings that decide which replica may be promoted, from `GET /config` of the REST API."""

    maximum_lag_on_failover: int | str = PATRONI_DEFAULT_FAILOVER_LAG_BYTES_MAX
    synchronous_mode: bool | str = False

    def is_too_far_behind(self, lag: int | str) -> bool:
        limit = str(self.maximum_lag_on_failover)
        return isinstance(lag, str) or lag > (int(limit) if limit.isdecimal() else PATRONI_DEFAULT_FAILOVER_LAG_BYTES_MAX)


def patroni_problems(leader: PatroniStatus, cluster: PatroniCluster, settings: PatroniSettings, node: str) -> Iterator[Problem]:
    """Yield a problem if Patroni could not replace its leader on `node`, or could only promote a replica that lacks data."""
    if cluster.pause:
        yield Problem(ProblemCode.LOSS_ENDS_SERVICE, "Patroni is paused, so it promotes no replica", "run: patronictl resume")
        return
    remedy = "provide a replica that may be promoted; to see the members, run: patronictl list"
    obstacles = {each.name: _why_member_cannot_be_promoted(each, settings) for each in cluster.members if each.role != "leader"}
    candidates = [name for name, obstacle in obstacles.items() if not obstacle]
    streaming = {each.application_name for each in leader.replication if each.state == "streaming"}
    if not obstacles:
        yield Problem(ProblemCode.LOSS_ENDS_SERVICE, f"Patroni's leader on {node} has no replica", remedy)
    elif not candidates:
        name, obstacle = min(obstacles.items())
        yield Problem(ProblemCode.LOSS_ENDS_SERVICE, f"Patroni's replica {name} {obstacle}", remedy)
    elif streaming.isdisjoint(candidates):
        yield Problem(ProblemCode.LOSS_LOSES_DATA, f"Patroni's replica {candidates[0]} does not follow the leader", remedy)


def _why_member_cannot_be_promoted(member: PatroniMember, settings: PatroniSettings) -> str:
    """Return why Patroni would not promote the member, or "" if it would."""
    if is_true(str(member.tags.get("nofailover"))):
        return "has the tag nofailover"
    if str(member.tags.get("failover_priority")) == "0":
        return "has a failover_priority of 0"
    if member.state not in ("running", "streaming", "in archive recovery"):
        return "is not running"
    is_synchronous = is_true(str(settings.synchronous_mode)) or settings.synchronous_mode == "quorum"
    if is_synchronous and member.role not in ("sync_standby", "quorum_standby"):
        return "is not synchronous"
    if settings.is_too_far_behind(member.lag):
        return "lags by more than maximum_lag_on_failover"
    return ""
