"""Queries the replication status of the database servers on this host. diagnosis/replication_state.py evaluates it."""

from __future__ import annotations

import contextlib
import http.client
import re
import ssl
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import TypeVar

import msgspec

from standfast.agents.check.health_checks import TcpCheckTarget, parse_check_target
from standfast.base.agent_names import HEALTH_CHECK_AGENT
from standfast.base.cib_values import is_true
from standfast.base.decoding import DECODE_ERRORS
from standfast.base.report import Refused
from standfast.base.secret_uses import REPLICATION_KEY
from standfast.diagnosis import replication_state
from standfast.diagnosis.readiness_plan import ResourceUnderTest
from standfast.diagnosis.readiness_report import Problem, ProblemCode
from standfast.diagnosis.replication_state import PatroniCluster, PatroniMember, PatroniSettings, PatroniStatus
from standfast.host.database_settings import dangers

REPLY_BYTES_MAX = 1024 * 1024
HTTP_TIMEOUT_S = 5.0
PATRONI_REPLICAS_QUERIED_MAX = 4
"""How many lagging Patroni replicas one check may ask for their WAL position. Each request may take HTTP_TIMEOUT_S."""
_PATRONI_LEADER_PATHS = ("/primary", "/master", "/leader", "/read-write")
_RABBITMQ_CHECK_URL = "http://127.0.0.1:15672/"
"""The health check that docs/databases.md gives for a RabbitMQ that systemd runs."""
_GALERA_LOGIN_FILES = ("/etc/sysconfig/clustercheck", "/etc/default/clustercheck")
"""The files from which the galera agent reads its database login, unless the resource's parameters specify one."""

RunCommand = Callable[[Sequence[str], Mapping[str, str]], str]
"""Runs a program with additional environment variables, and returns its output."""
_Answer = TypeVar("_Answer")


def replication_problems(
    resource: ResourceUnderTest, parameters: Mapping[str, str], node: str, run: RunCommand
) -> Iterable[Problem]:
    """Return the replication problems of the database server that the resource runs on this node. There are none if the
    resource is not a database or does not run here.
    """
    if resource.agent[2] == "redis" and resource.is_replica:
        return replication_state.redis_problems(_query_redis_replication(parameters, run), node)
    if resource.agent[2] in ("pgsql", "mysql") and resource.is_promoted and REPLICATION_KEY in resource.meta:
        return _settings_that_lose_writes(resource.agent[2], parameters, node)
    if resource.agent[2] == "galera" and resource.is_promoted:
        has_two_node_mode = is_true(parameters.get("two_node_mode", ""))
        return replication_state.galera_problems(_query_galera_status(parameters, run), node, has_two_node_mode=has_two_node_mode)
    if resource.agent[2] == "rabbitmq-cluster" and resource.started_s is not None:
        return _rabbitmq_problems(node, run)
    if resource.agent == HEALTH_CHECK_AGENT and resource.started_s is not None:
        check_url = parameters.get("check", "").strip()
        if check_url.startswith(_RABBITMQ_CHECK_URL):
            # The check itself reports a server that is down, and one in a container has no rabbitmqctl on the host.
            return [each for each in _rabbitmq_problems(node, run) if each.code != ProblemCode.REPLICATION_UNKNOWN]
        return _patroni_problems(check_url, node)
    return ()


def _settings_that_lose_writes(agent_type: str, parameters: Mapping[str, str], node: str) -> Iterable[Problem]:
    """Return a problem for each such setting that has appeared since `crm database init`. The monitors report a dead server."""
    try:
        found = dangers(agent_type, parameters)
    except Refused:
        return ()
    return [Problem(ProblemCode.LOSS_LOSES_DATA, f"{each.name} on {node} means that {each.why}", each.action) for each in found]


def _rabbitmq_problems(node: str, run: RunCommand) -> Iterable[Problem]:
    return replication_state.rabbitmq_problems(run(("rabbitmqctl", "eval", replication_state.RABBITMQ_QUERY), {}), node)


def _query_redis_replication(parameters: Mapping[str, str], run: RunCommand) -> str:
    path = f"{parameters.get('rundir', '/var/run/redis')}/{parameters.get('socket_name', 'redis.sock')}"
    password = _read_setting_from_file(parameters.get("config", "/etc/redis/redis.conf"), r"requirepass\s+")
    login = {"REDISCLI_AUTH": password} if password else {}
    return run((parameters.get("client_bin", "redis-cli"), "-s", path, "info", "replication"), login)


def _query_galera_status(parameters: Mapping[str, str], run: RunCommand) -> str:
    user = parameters.get("check_user", "")
    password = parameters.get("check_passwd", "")
    for path in _GALERA_LOGIN_FILES:
        user = user or _read_setting_from_file(path, "MYSQL_USERNAME=")
        password = password or _read_setting_from_file(path, "MYSQL_PASSWORD=")
    argv = [parameters.get("client_binary", "mysql"), f"--user={user or 'root'}", "-NBe", replication_state.GALERA_QUERY]
    if parameters.get("socket"):
        argv.append(f"--socket={parameters['socket']}")
    return run(argv, {"MYSQL_PWD": password} if password else {})


def _read_setting_from_file(path: str, name_pattern: str) -> str:
    """Return the last value of a setting in a file, without quotes. Return "" if the file or the setting is missing."""
    values = [""]
    with contextlib.suppress(OSError), open(path, errors="replace") as file:
        values += re.findall(rf"(?m)^\s*{name_pattern}(.*\S)", file.read(REPLY_BYTES_MAX))
    return values[-1].strip("\"'")


def _patroni_problems(check_url: str, node: str) -> Iterable[Problem]:
    """Return the replication problems of a Patroni cluster, if this node is its leader.

    `check_url` is the URL of a health-check resource. Nothing is checked unless it is one of Patroni's leader
    endpoints, such as `/primary`.
    """
    api = _http_target(check_url)
    if api is None or api.path.partition("?")[0] not in _PATRONI_LEADER_PATHS:
        return ()
    leader = _get_json(api, "/patroni", PatroniStatus)
    if leader is None or not leader.is_leader:
        return ()
    cluster = _get_json(api, "/cluster", PatroniCluster)
    settings = _get_json(api, "/config", PatroniSettings)
    if cluster is None or settings is None:
        return (replication_state.replication_state_unknown_problem(node, "patronictl list"),)
    lagging = [each.name for each in cluster.members if settings.is_too_far_behind(each.lag)][:PATRONI_REPLICAS_QUERIED_MAX]
    members = tuple(_member_with_current_lag(each, leader) if each.name in lagging else each for each in cluster.members)
    return replication_state.patroni_problems(leader, PatroniCluster(members, cluster.pause), settings, node)


def _member_with_current_lag(member: PatroniMember, leader: PatroniStatus) -> PatroniMember:
    """Return `member` with its lag recomputed from the WAL position that the replica itself reports now.

    The lag in Patroni's `/cluster` reply is too high, because it includes everything that the leader wrote since the replica
    last published its position.
    """
    api = _http_target(member.api_url)
    status = None if api is None else _get_json(api, "/patroni", PatroniStatus)
    if status is None or leader.xlog.location is None:
        return member
    position = max(status.xlog.received_location or 0, status.xlog.replayed_location or 0)
    return msgspec.structs.replace(member, lag=leader.xlog.location - position)


def _http_target(url: str) -> TcpCheckTarget | None:
    try:
        target = parse_check_target(url)
    except Refused:
        return None
    return target if isinstance(target, TcpCheckTarget) and target.path else None


def _get_json(api: TcpCheckTarget, path: str, reply_type: type[_Answer]) -> _Answer | None:
    """Request `path` over HTTP and decode the JSON reply into the type `reply_type`. Return None if no such reply arrives.

    The server's TLS certificate is not verified, because the request contains no secret.
    """
    if api.is_encrypted:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
        connection: http.client.HTTPConnection = http.client.HTTPSConnection(
            api.host, api.port, timeout=HTTP_TIMEOUT_S, context=context
        )
    else:
        connection = http.client.HTTPConnection(api.host, api.port, timeout=HTTP_TIMEOUT_S)
    try:
        connection.request("GET", path)
        return msgspec.json.decode(connection.getresponse().read(REPLY_BYTES_MAX), type=reply_type)
    except (*DECODE_ERRORS, OSError, http.client.HTTPException):
        return None
    finally:
        connection.close()
