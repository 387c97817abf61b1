"""The native agent ocf:standfast:check, which checks a host's health and publishes the verdict as a node attribute.

    start      checks once and takes that result as the verdict, unless `init_fail` is set; the start always succeeds
    monitor    checks again; `fall` failures in a row make the verdict bad, and `rise` successes make it good
    stop       removes the attribute

A bad verdict is not a failure of this resource, so nothing is restarted. The monitor returns "degraded" with a reason for the
status. If the HTTP status means that the service is on another host (`elsewhere`), only the attribute changes. A probe finds
only the checks that this manager process has started.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from urllib.parse import urlsplit

from standfast.agents.user_commands import describe_exit, limited_shell_call, parse_user
from standfast.base import exit_reasons
from standfast.base.cib_values import is_true
from standfast.base.dataclass import dataclass
from standfast.base.durations import parse_ms
from standfast.base.exit_codes import EXIT_TIMEOUT
from standfast.base.operations import (
    AgentExited,
    CancelNativeOperation,
    NativeOperationDone,
    OperationRequest,
    Rc,
    RunAgent,
    RunId,
    RunNativeOperation,
    RunOwner,
)
from standfast.base.report import Refused, error
from standfast.base.secret_values import masked_text

DEFAULT_CHECK_TIMEOUT_MS = 1_500
FALL_OR_RISE_COUNT_MAX = 1_000
_KILLED_RC = -9  # SIGKILL, with which timeout(1) ends itself together with a command that outlasts its grace.
_ATTRIBUTE_NAME_PATTERN = re.compile(r"[\w.#-]{1,255}", re.ASCII)
_MISSPELT_URL_PATTERN = re.compile(r"[\w+.-]+:?//|https?:", re.IGNORECASE)
_HOST_PORT_PATTERN = re.compile(r"(\[[0-9A-Fa-f:.]+\]|[A-Za-z0-9._-]+):(\d{1,5})")


@dataclass(frozen=True, slots=True)
class TcpCheckTarget:
    """A TCP port to check. If `path` is set, an HTTP GET of that path must return 2xx or 3xx."""

    host: str
    port: int
    path: str = ""
    is_encrypted: bool = False


@dataclass(frozen=True, slots=True)
class CheckParameters:
    """The parameters of a health check.

    `target` is what to check: a shell command or a TCP service. `text` describes the target in messages, with secrets masked.

    `fall` failures in a row mark the host as unhealthy, and `rise` successes in a row mark it as healthy again. The node
    attribute named `attribute` is 1 while the host is healthy, and 0 otherwise.

    `elsewhere` lists the HTTP statuses which mean that the service is on another host, not that this host is faulty.

    `user` runs a command, and is empty for root. With `begins_failed`, the first verdict already needs `rise` successes.

    `grace_ms` is how long a command may still succeed after the SIGTERM at its timeout.
    """

    target: str | TcpCheckTarget
    attribute: str
    text: str
    fall: int = 1
    rise: int = 1
    timeout_ms: int = DEFAULT_CHECK_TIMEOUT_MS
    elsewhere: frozenset[int] = frozenset()
    user: str = ""
    begins_failed: bool = False
    grace_ms: int = 0


def parse(resource: str, parameters: tuple[tuple[str, str], ...]) -> CheckParameters:
    given = dict(parameters)
    text = given.get("check", "").strip()
    if not text:
        remedy = 'check="killall -0 haproxy", check=http://127.0.0.1:8080/ or check=127.0.0.1:5432'
        raise Refused(error("check.nothing", "no check is configured", "", remedy))

    timeout_ms = parse_ms(given.get("timeout") or f"{DEFAULT_CHECK_TIMEOUT_MS}ms")
    if not timeout_ms:
        raise Refused(error("check.timeout", f"{given['timeout']!r} is not a time", "", "timeout=2s"))
    grace_ms = parse_ms(given.get("grace") or "0")
    if grace_ms is None:
        raise Refused(error("check.timeout", f"{given['grace']!r} is not a time", "", "grace=2s"))

    attribute = given.get("name") or resource.partition(":")[0]
    if not _ATTRIBUTE_NAME_PATTERN.fullmatch(attribute):
        raise Refused(error("check.name", f"{attribute!r} cannot be a node attribute", "", "letters, digits, . _ - and #"))

    target, fall, rise = parse_check_target(text), _parse_count_parameter(given, "fall"), _parse_count_parameter(given, "rise")
    elsewhere = _parse_http_statuses(given.get("elsewhere", ""))
    user = parse_user(given.get("user", ""))
    begins_failed = is_true(given.get("init_fail", ""))
    return CheckParameters(target, attribute, masked_text(text), fall, rise, timeout_ms, elsewhere, user, begins_failed, grace_ms)


def parse_check_target(text: str) -> str | TcpCheckTarget:
    """Parse a check's target as a URL, as HOST:PORT, or otherwise as a command. Raise Refused for an invalid URL."""
    if text.lower().startswith(("http://", "https://")):
        try:
            url = urlsplit(text)
            port = url.port
        except ValueError as bad:
            raise Refused(error("check.url", f"{masked_text(text)!r} is not a URL", "its host or port is invalid")) from bad
        if not url.hostname:
            raise Refused(error("check.url", f"{masked_text(text)!r} names no host", "", "http://127.0.0.1:8080/"))
        is_encrypted = url.scheme == "https"
        path = (url.path or "/") + (f"?{url.query}" if url.query else "")
        return TcpCheckTarget(url.hostname, port or (443 if is_encrypted else 80), path, is_encrypted)
    match = _HOST_PORT_PATTERN.fullmatch(text)
    if match is not None and 0 < int(match[2]) < 65536:
        return TcpCheckTarget(match[1].strip("[]"), int(match[2]))
    if _MISSPELT_URL_PATTERN.match(text):
        why = "only http:// and https:// are known, and as a command it would fail on every node"
        what = f"{masked_text(text)!r} is not a URL that can be checked"
        raise Refused(error("check.url", what, why, "http://HOST:PORT/PATH, or HOST:PORT"))
    return text


def _parse_count_parameter(parameters: dict[str, str], name: str) -> int:
    text = parameters.get(name) or "1"
    if not text.isdecimal() or not 1 <= int(text) <= FALL_OR_RISE_COUNT_MAX:
        raise Refused(error("check.count", f"{name}={text} is not a valid count", "", f"{name}=2"))
    return int(text)


def _parse_http_statuses(text: str) -> frozenset[int]:
    words = text.replace(",", " ").split()
    if any(re.fullmatch(r"[1-5]\d\d", word, re.ASCII) is None for word in words):
        raise Refused(error("check.elsewhere", f"elsewhere={text} is not an HTTP status", "", "elsewhere=503"))
    return frozenset(map(int, words))


@dataclass(frozen=True, slots=True)
class CheckResult:
    """The result of one run of a health check.

    `detail` describes the failure, if any. `status` is the HTTP status, or 0 if there is none.
    """

    run: int
    is_good: bool
    detail: str = ""
    status: int = 0


@dataclass(frozen=True, slots=True)
class CheckTcpService:
    """Check the service by connecting to it, with a timeout of `timeout_ms`."""

    run: int
    service: TcpCheckTarget
    timeout_ms: int


@dataclass(frozen=True, slots=True)
class SetNodeAttribute:
    """Set an attribute of this node. An empty value deletes it."""

    name: str
    value: str


@dataclass(frozen=True, slots=True)
class CheckFailureDue:
    """Publish a check's verdict that has turned bad, now that the other members are known to hear this node."""

    attribute: str


CheckInput = RunNativeOperation | CancelNativeOperation | CheckResult | AgentExited
CheckEffect = RunAgent | CheckTcpService | NativeOperationDone | SetNodeAttribute


@dataclass(slots=True)
class _HealthCheckState:
    """The state of one started health check.

    `is_good` says whether the host currently counts as healthy. `contrary_results` counts the consecutive results that
    disagree with `is_good`.

    `detail` is the message of the last failed check. It is "" if the HTTP status said that the service is on another host.
    """

    parameters: CheckParameters
    is_good: bool | None = None
    contrary_results: int = 0
    detail: str = ""


class HealthChecks:
    """The state machine that runs this node's health checks.

    The method `check` asserts two invariants. Every run in progress belongs to a started health check. The count of
    consecutive contrary results stays below the `fall` or `rise` threshold, whichever is larger.
    """

    def __init__(self, environment: tuple[tuple[str, str], ...] = (), holds_address: Callable[[], bool] = lambda: False) -> None:
        self._environment = environment
        self._holds_address = holds_address
        self._checks: dict[str, _HealthCheckState] = {}
        self._runs: dict[int, tuple[str, str]] = {}

    def is_run_in_progress(self, run_id: int) -> bool:
        """Return True if `run_id` is the id of a health check run in progress."""
        return run_id in self._runs

    def step(self, event: CheckInput) -> tuple[CheckEffect, ...]:
        match event:
            case CancelNativeOperation(run):
                self._runs.pop(run, None)
                return ()
            case CheckResult():
                return self._on_result(event)
            case AgentExited():
                return self._on_result(_check_result_from_command_exit(event))
            case RunNativeOperation(run, request):
                if request.action == "stop":
                    return self._stop(run, request.resource)
                if request.is_probe or (request.action == "monitor" and request.resource not in self._checks):
                    return (self._monitor_result(run, request.resource),)
                return self._run_check(run, request)

    def check(self) -> None:
        assert {resource for resource, _ in self._runs.values()} <= set(self._checks)
        for each in self._checks.values():
            assert each.contrary_results < max(each.parameters.fall, each.parameters.rise)

    def _run_check(self, run_id: int, request: OperationRequest) -> tuple[CheckEffect, ...]:
        try:
            asked = parse(request.resource, request.parameters)
        except Refused as refused:
            return (NativeOperationDone(run_id, Rc.NOT_CONFIGURED, refused.reports[0].as_one_line()),)
        if request.action not in ("start", "monitor"):
            # The remaining actions, validate-all and reload, succeed because the parameters are valid.
            return (NativeOperationDone(run_id, Rc.OK),)
        if request.action == "start":
            self._checks[request.resource] = _HealthCheckState(asked)
        else:
            self._checks[request.resource].parameters = asked
        self._runs[run_id] = request.resource, request.action
        if isinstance(asked.target, TcpCheckTarget):
            return (CheckTcpService(run_id, asked.target, asked.timeout_ms),)
        call = limited_shell_call(asked.target, asked.user, asked.timeout_ms, asked.grace_ms)
        return (RunAgent(RunId(RunOwner.HEALTH_CHECKS, run_id), call.argv, (*self._environment, *call.environment)),)

    def _on_result(self, check_result: CheckResult) -> tuple[CheckEffect, ...]:
        resource, action = self._runs.pop(check_result.run, ("", ""))
        found = self._checks.get(resource)
        if found is None:
            return ()
        if found.is_good is None:
            # `init_fail` holds back a host that has just booted. It must not interrupt one that already serves.
            is_held_back = found.parameters.begins_failed and not self._holds_address()
            found.is_good = check_result.is_good and not is_held_back
        found.contrary_results = found.contrary_results + 1 if check_result.is_good is not found.is_good else 0
        if found.contrary_results >= (found.parameters.fall if found.is_good else found.parameters.rise):
            found.is_good, found.contrary_results = check_result.is_good, 0
        if not check_result.is_good:
            found.detail = "" if check_result.status in found.parameters.elsewhere else check_result.detail

        # Set the node attribute even if its value has not changed.
        # A node loses its attributes while it is cut off from the cluster, and this restores the value.
        attribute = SetNodeAttribute(found.parameters.attribute, "1" if found.is_good else "0")
        if found.is_good or action == "start" or not found.detail:
            return (attribute, NativeOperationDone(check_result.run, Rc.OK))
        return (
            attribute,
            NativeOperationDone(
                check_result.run, Rc.DEGRADED, exit_reasons.health_check_failure_reason(found.parameters.text, found.detail)
            ),
        )

    def _stop(self, run: int, resource: str) -> tuple[CheckEffect, ...]:
        found = self._checks.pop(resource, None)
        self._runs = {number: asked for number, asked in self._runs.items() if asked[0] != resource}
        gone = (SetNodeAttribute(found.parameters.attribute, ""),) if found is not None else ()
        return (*gone, NativeOperationDone(run, Rc.OK))

    def _monitor_result(self, run_id: int, resource: str) -> NativeOperationDone:
        # The verdict is left to the recurring monitor. A probe's "degraded" would stay in the history after the check recovers.
        return NativeOperationDone(run_id, Rc.OK if resource in self._checks else Rc.NOT_RUNNING)


def _check_result_from_command_exit(exited: AgentExited) -> CheckResult:
    detail = "no answer in time" if exited.rc in (EXIT_TIMEOUT, _KILLED_RC) else describe_exit(exited)
    return CheckResult(exited.run.number, exited.rc == 0, detail)
