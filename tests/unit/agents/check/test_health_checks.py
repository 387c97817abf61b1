"""Tests for the health check agent: how its parameters are parsed, and how check results set the node attribute."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable

import pytest

from standfast.agents.check.health_checks import (
    CheckEffect,
    CheckResult,
    CheckTcpService,
    HealthChecks,
    SetNodeAttribute,
    TcpCheckTarget,
    parse,
    parse_check_target,
)
from standfast.agents.user_commands import COMMAND_VARIABLE
from standfast.base.operations import (
    Agent,
    AgentClass,
    AgentExited,
    CancelNativeOperation,
    NativeOperationDone,
    OperationRequest,
    RunAgent,
    RunNativeOperation,
)
from standfast.base.report import Refused
from standfast.runtime.agents.service_checks import ServiceHealthChecker

COMMAND = (("check", "killall -0 haproxy"),)


class HealthCheckRig:
    """Runs operations on one health check resource, `web`, and feeds it check results."""

    def __init__(self, **parameters: str) -> None:
        self.machine = HealthChecks()
        self.parameters = (*COMMAND, *parameters.items())
        self.run = 0

    def operate(self, action: str, is_probe: bool = False) -> tuple[CheckEffect, ...]:
        self.run += 1
        interval_ms = 2_000 if action == "monitor" and not is_probe else 0
        request = OperationRequest(
            "web:0", Agent(AgentClass.OCF, "standfast", "check"), action, interval_ms, 0, self.parameters, (), ""
        )
        effects = self.machine.step(RunNativeOperation(self.run, request))
        self.machine.check()
        return effects

    def answer(self, action: str, is_good: bool) -> tuple[str, int]:
        """Run the action with a check that passes or fails. Return the node attribute's value and the exit code."""
        (asked,) = self.operate(action)
        assert isinstance(asked, RunAgent)
        attribute, done = self.machine.step(AgentExited(asked.run, 0 if is_good else 1, b"", b""))
        self.machine.check()
        assert isinstance(attribute, SetNodeAttribute)
        assert isinstance(done, NativeOperationDone)
        assert attribute.name == "web"
        assert done.reason == ("the check `killall -0 haproxy` fails: exit code 1" if done.rc else "")
        return attribute.value, done.rc


def test_node_attribute_follows_the_check_results() -> None:
    rig = HealthCheckRig()
    assert rig.operate("monitor", is_probe=True) == (NativeOperationDone(1, 7),)
    assert rig.answer("start", is_good=True) == ("1", 0)
    assert rig.answer("monitor", is_good=False) == ("0", 190)
    assert rig.operate("monitor", is_probe=True) == (NativeOperationDone(4, 0),)
    assert rig.answer("monitor", is_good=True) == ("1", 0)
    assert rig.operate("stop") == (SetNodeAttribute("web", ""), NativeOperationDone(6, 0))
    assert rig.operate("monitor") == (NativeOperationDone(7, 7),)


def test_start_succeeds_even_if_the_first_check_fails() -> None:
    (value, rc) = HealthCheckRig(fall="3").answer("start", is_good=False)
    assert (value, rc) == ("0", 0)


def test_health_state_changes_only_after_the_configured_number_of_consecutive_results() -> None:
    rig = HealthCheckRig(fall="3", rise="2")
    rig.answer("start", is_good=True)
    assert [rig.answer("monitor", is_good=good)[0] for good in (False, False, True, False, False, False)] == list("111110")
    assert [rig.answer("monitor", is_good=good)[0] for good in (True, False, True, True)] == list("0001")


def test_http_status_configured_as_run_elsewhere_marks_the_node_unfit_without_a_failure() -> None:
    rig = HealthCheckRig(elsewhere="503")
    rig.answer("start", is_good=True)
    said = []
    for status, detail in ((503, "HTTP 503 Service Unavailable"), (0, "Connection refused"), (503, "HTTP 503")):
        rig.operate("monitor")
        said.append(rig.machine.step(CheckResult(rig.run, is_good=False, detail=detail, status=status)))
    refused = "the check `killall -0 haproxy` fails: Connection refused"
    verdict = SetNodeAttribute("web", "0")
    assert said == [
        (verdict, NativeOperationDone(2, 0)),
        (verdict, NativeOperationDone(3, 190, refused)),
        (verdict, NativeOperationDone(4, 0)),
    ]


def test_result_of_an_abandoned_check_is_ignored() -> None:
    rig = HealthCheckRig()
    rig.operate("start")
    assert rig.machine.is_run_in_progress(1)
    rig.machine.step(CancelNativeOperation(1))
    assert rig.machine.step(CheckResult(1, is_good=True)) == ()


@pytest.mark.parametrize(
    ("text", "target"),
    [
        ("http://127.0.0.1:8008/primary", TcpCheckTarget("127.0.0.1", 8008, "/primary")),
        ("https://[::1]/x?y=1", TcpCheckTarget("::1", 443, "/x?y=1", is_encrypted=True)),
        ("127.0.0.1:5432", TcpCheckTarget("127.0.0.1", 5432)),
        ("[::1]:80", TcpCheckTarget("::1", 80)),
        ("killall -0 haproxy", "killall -0 haproxy"),
        ("/usr/local/bin/is-leader", "/usr/local/bin/is-leader"),
    ],
)
def test_check_target_is_parsed_as_a_url_a_port_or_a_command(text: str, target: object) -> None:
    assert parse_check_target(text) == target


@pytest.mark.parametrize(
    "given",
    [
        {},
        {"check": " "},
        {"check": "x", "fall": "0"},
        {"check": "http://"},
        {"check": "x", "name": "a']"},
        {"check": "x", "elsewhere": "5O3"},
    ],
)
def test_invalid_check_parameters_are_refused(given: dict[str, str]) -> None:
    with pytest.raises(Refused):
        parse("web", tuple(given.items()))


def ask(handler: Callable[[asyncio.StreamReader, asyncio.StreamWriter], object], path: str = "/") -> CheckResult:
    """Check a loopback server that runs `handler`, and return the result."""

    async def serve() -> CheckResult:
        server = await asyncio.start_server(handler, "127.0.0.1", 0)  # type: ignore[arg-type]
        port = server.sockets[0].getsockname()[1]
        answers: asyncio.Queue[CheckResult] = asyncio.Queue()
        ServiceHealthChecker(answers.put_nowait).start_check(CheckTcpService(5, TcpCheckTarget("127.0.0.1", port, path), 500))
        answer = await answers.get()
        server.close()
        return answer

    return asyncio.run(serve())


def says(line: str) -> Callable[[asyncio.StreamReader, asyncio.StreamWriter], object]:
    async def handle(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.closing(writer), contextlib.suppress(asyncio.IncompleteReadError):  # a TCP port check sends no request
            is_modern = b" HTTP/1.1\r\n" in await reader.readuntil(b"\r\n\r\n")
            writer.write(line.encode() if is_modern else b"HTTP/1.1 426 Upgrade Required\r\n\r\n")

    return handle


def test_service_check_result_follows_the_http_status_or_tcp_connect() -> None:
    assert ask(says("HTTP/1.0 200 OK\r\n\r\n")) == CheckResult(5, is_good=True, status=200)
    assert ask(says("HTTP/1.1 503 Service Unavailable\r\n\r\n")) == CheckResult(5, False, "HTTP 503 Service Unavailable", 503)
    assert ask(says("HTTP/1.1 103 Early Hints\r\nLink: </a>\r\n\r\nHTTP/1.1 200 OK\r\n\r\n")).status == 200
    assert ask(says("HTTP/1.1 200\na script's faulty header\n"), path="/grün und blau").is_good
    assert ask(says("")) == CheckResult(5, False, "the answer is not HTTP")
    assert ask(says("SSH-2.0\r\n")) == CheckResult(5, False, "the answer is not HTTP")
    assert ask(says(""), path="") == CheckResult(5, is_good=True), "a port that accepts a connection"


@pytest.mark.slow
def test_hanging_or_unreachable_service_fails_the_check_in_time() -> None:
    async def hangs(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.read()
        writer.close()

    assert ask(hangs) == CheckResult(5, False, "no answer in time")

    async def nobody() -> CheckResult:
        answers: asyncio.Queue[CheckResult] = asyncio.Queue()
        ServiceHealthChecker(answers.put_nowait).start_check(CheckTcpService(5, TcpCheckTarget("127.0.0.1", 1, "/"), 500))
        return await answers.get()

    assert asyncio.run(nobody()) == CheckResult(5, False, "Connection refused")


@pytest.mark.parametrize(("holds_address", "verdicts"), [(False, ["0", "0", "1"]), (True, ["1", "1", "1"])])
def test_init_fail_holds_back_only_a_host_without_an_address(holds_address: bool, verdicts: list[str]) -> None:
    rig = HealthCheckRig(init_fail="true", rise="3")
    rig.machine = HealthChecks(holds_address=lambda: holds_address)
    assert [rig.answer(action, is_good=True)[0] for action in ("start", "monitor", "monitor")] == verdicts


def test_check_with_a_user_drops_root_before_it_runs_the_command() -> None:
    (asked,) = HealthCheckRig(user="nobody:nogroup").operate("start")
    assert "setpriv" in asked.argv[-5]
    assert asked.argv[-3:-1] == ("nobody", "nogroup")
    assert dict(asked.environment)[COMMAND_VARIABLE] == "killall -0 haproxy"
    assert "haproxy" not in " ".join(asked.argv)
    assert HealthCheckRig(user="no body").operate("start")[0].rc == 6


@pytest.mark.parametrize("text", ["htp://x/", "http//x", "http:/x", "tcp://x:1"])
def test_misspelt_url_is_refused_instead_of_run_as_a_command(text: str) -> None:
    with pytest.raises(Refused, match="not a URL that can be checked"):
        parse_check_target(text)
    assert parse_check_target(f"curl {text}") == f"curl {text}"
