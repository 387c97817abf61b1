"""Tests the JSON lines socket server with several clients, several requests, and misbehaving clients."""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import sys
from collections.abc import Awaitable, Callable
from pathlib import Path

import pytest

from standfast.api.permissions import is_allowed_for_monitoring
from standfast.base.api_message import ApiMessage
from standfast.base.report import error
from standfast.runtime import api_server
from standfast.runtime.api_server import Caller, JsonLineServer, failure, success


def run(folder: Path, talk: Callable[[Path], Awaitable[None]]) -> list[str]:
    """Run an echo server while `talk` acts as its client. Return the requests and disconnects that the server saw."""
    seen: list[str] = []

    async def serve() -> None:
        def handle(caller: Caller, request: ApiMessage) -> None:
            seen.append(f"{request['verb']} uid={caller.uid == os.getuid()}")
            if request["verb"] == "refuse":
                server.send(caller.connection, failure(request, error("x.y", "no", "because", "do this"), exit_code=7))
            else:
                server.send(caller.connection, success(request, echo=request.get("text")))

        server = JsonLineServer(folder / "s.sock", 0o600, handle, lambda _: seen.append("closed"))
        await server.start()
        await asyncio.wait_for(talk(folder / "s.sock"), 20)
        if connections := asyncio.all_tasks() - {asyncio.current_task()}:
            await asyncio.wait(connections, timeout=20)
        await server.stop()

    asyncio.run(serve())
    return seen


async def ask(path: Path, *lines: bytes) -> list[bytes]:
    reader, writer = await asyncio.open_unix_connection(path)
    writer.write(b"".join(lines))
    writer.write_eof()
    answer = await reader.read()
    writer.close()
    return answer.splitlines()


def test_each_line_is_answered_on_its_connection(tmp_path: Path) -> None:
    async def talk(path: Path) -> None:
        answers = await ask(path, b'{"id":1,"verb":"a","text":"x"}\n', b'{"id":2,"verb":"refuse"}\n')
        assert [json.loads(a) for a in answers] == [
            {"id": 1, "ok": True, "echo": "x"},
            {
                "id": 2,
                "ok": False,
                "exit_code": 7,
                "reports": [
                    {"code": "x.y", "severity": "error", "what": "no", "why": "because", "remedy": "do this", "where": ""}
                ],
            },
        ]

    assert run(tmp_path, talk) == ["a uid=True", "refuse uid=True", "closed"]


def test_monitoring_socket_accepts_only_read_only_requests(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(api_server, "group_id", lambda name: os.getgid() if name == "standfast-watch" else None)
    seen: list[str] = []

    async def serve() -> None:
        def handle(caller: Caller, request: ApiMessage) -> None:
            seen.append(request["verb"])
            server.send(caller.connection, success(request))

        server = JsonLineServer(tmp_path / "manager.sock", 0o660, handle, may_watch=is_allowed_for_monitoring)
        await server.start()
        watch = tmp_path / "manager-watch.sock"
        assert watch.stat().st_mode & 0o777 == 0o660
        asked = [{"verb": "status"}, {"verb": "cib.query", "scope": "constraints"}]
        asked += [{"verb": "cib.query"}, {"verb": "cib.query", "scope": "constraints", "xpath": "//nvpair"}]
        asked += [{"verb": verb} for verb in ("cib.apply", "tool.call", "fence", "events", "engine.adjust", "engine.invite")]
        answers = await ask(watch, *(json.dumps(request).encode() + b"\n" for request in asked))
        assert [json.loads(answer)["ok"] for answer in answers] == [True] * 2 + [False] * 8
        await server.stop()
        assert not watch.exists()

    asyncio.run(serve())
    assert seen == ["status", "cib.query"]


@pytest.mark.parametrize("line", [b"nonsense\n", b"[1]\n", b"{}\n", b'{"verb":3}\n', b"\xff\xfe\n", b"\n"])
def test_invalid_request_line_closes_only_its_own_connection(tmp_path: Path, line: bytes) -> None:
    async def talk(path: Path) -> None:
        assert await ask(path, line, b'{"id":1,"verb":"a"}\n') == []
        assert len(await ask(path, b'{"id":1,"verb":"a"}\n')) == 1

    assert run(tmp_path, talk) == ["closed", "a uid=True", "closed"]


def test_a_line_over_the_limit_is_refused_and_ends_the_connection(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(api_server, "REQUEST_BYTES_MAX", 1000)

    async def talk(path: Path) -> None:
        (reply,) = await ask(path, b'{"verb":"' + b"x" * 5000)
        assert b"larger than the limit of 1,000 bytes" in reply

    assert run(tmp_path, talk) == ["closed"]


def test_client_that_never_reads_is_disconnected_without_affecting_others(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(api_server, "UNREAD_REPLY_BYTES_MAX", 100_000)

    async def talk(path: Path) -> None:
        reader, writer = await asyncio.open_unix_connection(path, limit=1)
        line = json.dumps({"id": 1, "verb": "a", "text": "y" * 50_000}).encode() + b"\n"
        for _ in range(40):
            writer.write(line)
        with contextlib.suppress(ConnectionError):
            await writer.drain()
        with pytest.raises((ConnectionError, asyncio.IncompleteReadError)):
            await reader.readexactly(100_000_000)
        writer.close()
        assert len(await ask(path, b'{"id":1,"verb":"a"}\n')) == 1

    assert run(tmp_path, talk)[-2:] == ["a uid=True", "closed"]


@pytest.mark.skipif(os.geteuid() != 0, reason="only root may give itself groups")
@pytest.mark.parametrize(("groups", "is_member"), [((), False), ((4711,), False), ((4710, 4711, 4712), True), ((4710,), True)])
def test_client_may_belong_to_the_socket_group_through_a_supplementary_group(
    tmp_path: Path, groups: tuple[int, ...], *, is_member: bool
) -> None:
    gids: list[int] = []

    async def serve() -> None:
        def handle(caller: Caller, request: ApiMessage) -> None:
            gids.append(caller.gid)
            server.send(caller.connection, success(request))

        server = JsonLineServer(tmp_path / "s.sock", 0o666, handle, group=4710)
        await server.start()
        code = """import socket, sys; s = socket.socket(1); s.connect(sys.argv[1]); s.send(b'{"verb": "x"}\\n'); s.recv(99)"""
        client = await asyncio.create_subprocess_exec(
            sys.executable, "-c", code, str(tmp_path / "s.sock"), extra_groups=groups, group=4799
        )
        await asyncio.wait_for(client.wait(), 20)
        await server.stop()

    asyncio.run(serve())
    assert gids == [4710 if is_member else 4799]
