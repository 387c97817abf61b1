"""Tests of the script driver, and of the example script in the docs."""

import asyncio
import json
import shutil
import socket
import time
from contextlib import closing
from pathlib import Path

import pytest

from standfast.base.routed_by import parse_routed_by
from standfast.clouds.route_reconciler import CallProvider, ProviderReplied
from standfast.clouds.routed_addresses import NOWHERE, RoutedAddress, RouteReport
from standfast.host.secret_files import write_secret
from standfast.lab.api_server import ApiServer, HttpRequest
from standfast.runtime.cloud_worker_connection import CloudWorkerConnection
from standfast.runtime.route_drivers.route_calls import RouteCalls

EXAMPLE = Path(__file__).parents[3] / "docs/examples/route-digitalocean"
TOKEN = "dop_v1_0123"


def call(folder: Path, script: Path | str, *, takes_route: bool = False) -> RouteReport:
    if isinstance(script, str):
        text, script = script, folder / "script"
        script.write_text(f"#!/bin/sh\n{text}\n")
        script.chmod(0o755)
    write_secret(folder, "vip", "api_token", TOKEN)
    address = RoutedAddress("vip", "192.0.2.100", parse_routed_by(f"script:{script}"))
    return RouteCalls(folder).perform(address, takes_route=takes_route)


@pytest.mark.parametrize(
    ("script", "fault"),
    [
        ("exit 3", "who-am-i: exit code 3"),
        ("true", "who-am-i prints nothing"),
        ("echo '<html> Bad Gateway'", "who-am-i must print one word"),
        ('echo "refused $API_TOKEN for $2" >&2; exit 1', "who-am-i: refused ****** for 192.0.2.100"),
        ("(echo 401; echo; echo 'jq: no input') >&2; exit 1", "who-am-i: the agent's output: 401 | jq: no input"),
        ("case $1 in who-am-i) echo a;; routed-to) echo b;; esac", "has succeeded, but routed-to does not print this host"),
    ],
)
def test_failing_script_leaves_the_route_unknown(tmp_path: Path, script: str, fault: str) -> None:
    report = call(tmp_path, script, takes_route=True)
    assert report.routed_to is None
    assert report.fault.endswith(fault)


def test_long_output_keeps_both_ends_and_no_part_of_the_token(tmp_path: Path) -> None:
    for padding in range(0, 12, 4):
        tokens = "x" * padding + "$API_TOKEN" * 40
        fault = call(tmp_path, f"(echo first; for n in $(seq 20); do echo $n {tokens}; done; echo last) >&2; exit 1").fault
        assert "output: first | " in fault
        assert fault.endswith(" | last")
        assert TOKEN[:3] not in fault


def test_missing_script_is_named(tmp_path: Path) -> None:
    assert call(tmp_path, Path("/no/such")).fault == "/no/such cannot be run: No such file or directory"


@pytest.mark.slow
def test_script_that_hangs_is_ended_with_its_children(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("standfast.runtime.route_drivers.script.READ_TIMEOUT_S", 0.1)
    assert "has not ended" in call(tmp_path, f"(sleep 1; touch {tmp_path}/late) & wait").fault
    time.sleep(1.2)
    assert not (tmp_path / "late").exists()


@pytest.mark.slow
@pytest.mark.skipif(not (shutil.which("jq") and shutil.which("curl")), reason="the example needs jq and curl")
def test_digitalocean_example_waits_for_its_action_and_reports_errors(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    state = {"droplet": None, "outcome": "errored", "status": 200}

    def answer(request: HttpRequest) -> tuple[int, str]:
        _, method, path, headers, body = request
        if path == "/metadata/v1/id":
            return 200, "7"
        assert headers["authorization"] == f"Bearer {TOKEN}"
        match method, path.removeprefix("/v2/reserved_ips/192.0.2.100"):
            case "POST", "/actions":
                assert json.loads(body) == {"type": "assign", "droplet_id": 7}
                return 201, json.dumps({"action": {"id": 1, "status": "in-progress"}})
            case "GET", "/actions/1":
                state["droplet"] = {"id": 7} if state["outcome"] == "completed" else None
                return 200, json.dumps({"action": {"id": 1, "status": state["outcome"]}})
        return state["status"], json.dumps({"reserved_ip": {"droplet": state["droplet"]}})

    with closing(ApiServer(socket.create_server(("127.0.0.1", 0)), answer)) as server:
        monkeypatch.setenv("STANDFAST_METADATA_URL", server.url)
        monkeypatch.setenv("DIGITALOCEAN_API_URL", server.url)
        assert call(tmp_path, EXAMPLE) == RouteReport("7", NOWHERE)
        assert call(tmp_path, EXAMPLE, takes_route=True).fault.endswith("the action has ended as errored")
        state["outcome"] = "completed"
        assert call(tmp_path, EXAMPLE, takes_route=True) == RouteReport("7", "7")
        state["droplet"] = {"id": 8, "status": "off"}
        assert call(tmp_path, EXAMPLE) == RouteReport("7", NOWHERE)
        state["status"] = 429
        assert "429" in call(tmp_path, EXAMPLE).fault


@pytest.mark.slow
def test_call_travels_through_the_cloud_worker(tmp_path: Path) -> None:
    script = tmp_path / "script"
    script.write_text("#!/bin/sh\ncase $1 in who-am-i) echo a;; routed-to) echo b;; esac\n")
    script.chmod(0o755)

    async def ask() -> ProviderReplied:
        replies: asyncio.Queue = asyncio.Queue()
        worker = CloudWorkerConnection(asyncio.get_running_loop(), replies.put_nowait, print)
        worker.perform(CallProvider(RoutedAddress("vip", "192.0.2.100", parse_routed_by(f"script:{script}")), takes_route=False))
        reply = await replies.get()
        process = worker._process
        await worker.close()
        assert process.returncode is not None, "a worker that outlives its loop fails a later test with a ResourceWarning"
        return reply

    assert asyncio.run(ask()) == ProviderReplied(RouteReport("a", "b"))
