"""Deadlines for blocking calls, and the etcd client's behaviour with a misbehaving server."""

from __future__ import annotations

import asyncio
import contextlib
import json
import threading
from collections.abc import Awaitable, Callable
from pathlib import Path

import pytest

from standfast.base.report import Refused
from standfast.runtime.call_with_deadline import BlockingCallRunner, CallTimedOut, DaemonCallFailed
from standfast.runtime.other_engines.etcd_client import (
    EtcdClient,
    EtcdCredentials,
    EtcdError,
    decode_base64,
    encode_base64,
    prefix_range_end,
)

Serve = Callable[[asyncio.StreamReader, asyncio.StreamWriter], Awaitable[None]]


def test_hung_blocking_call_times_out_and_holds_back_later_calls_until_it_returns() -> None:
    release = threading.Event()

    async def story() -> None:
        apart = BlockingCallRunner("test")
        assert await apart.call(lambda: 7, 5) == 7
        with pytest.raises(ZeroDivisionError):
            await apart.call(lambda: 1 // 0, 5)
        with pytest.raises(CallTimedOut):
            await apart.call(release.wait, 0.05)
        with pytest.raises(CallTimedOut, match="an earlier call"):
            await apart.call(lambda: 8, 0.05)
        release.set()
        assert await apart.call(lambda: 9, 5) == 9

    asyncio.run(story())


def test_cancellation_ends_a_blocking_call_that_returns_at_the_same_moment() -> None:
    """A task that misses its cancellation keeps running, and asyncio.run then never returns."""

    async def story() -> None:
        runner = BlockingCallRunner("test")
        calling = asyncio.create_task(runner.call(lambda: 7, 5))
        await asyncio.sleep(0)
        runner._thread.join()  # The loop is blocked meanwhile, so the result and the cancellation arrive in one iteration.
        calling.cancel()
        with pytest.raises(asyncio.CancelledError):
            await calling

    asyncio.run(story())


def test_blocking_call_that_returned_while_the_process_was_stalled_does_not_time_out() -> None:
    async def story() -> None:
        runner = BlockingCallRunner("test")
        calling = asyncio.create_task(runner.call(lambda: 7, 0))
        await asyncio.sleep(0)
        runner._thread.join()
        assert await calling == 7

    asyncio.run(story())


def talk(serve: Serve, story: Callable[[EtcdClient], Awaitable[None]], access: EtcdCredentials | None = None) -> None:
    """Run the coroutine `story` with an etcd client that talks to a loopback server. `serve` handles the server's connections."""

    async def run() -> None:
        async def guarded(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            with contextlib.suppress(asyncio.IncompleteReadError, ConnectionError, asyncio.CancelledError):
                await serve(reader, writer)
            writer.close()
            with contextlib.suppress(ConnectionError):
                await writer.wait_closed()

        server = await asyncio.start_server(guarded, "127.0.0.1", 0)
        port = server.sockets[0].getsockname()[1]
        endpoint = EtcdClient(f"http://127.0.0.1:{port}", access or EtcdCredentials())
        try:
            await story(endpoint)
        finally:
            endpoint.close()
            server.close()
            connections = asyncio.all_tasks() - {asyncio.current_task()}
            for connection in connections:
                connection.cancel()
            await asyncio.gather(*connections, return_exceptions=True)
            await asyncio.sleep(0)  # A transport closes its socket in the loop's next turn.

    asyncio.run(run())


async def request(reader: asyncio.StreamReader) -> tuple[str, dict[str, str], bytes]:
    head = (await reader.readuntil(b"\r\n\r\n")).decode().split("\r\n")
    headers = {k.lower(): v for k, _, v in (line.partition(": ") for line in head[1:] if line)}
    return head[0].split()[1], headers, await reader.readexactly(int(headers["content-length"]))


def answer(document: object, status: str = "200 OK") -> bytes:
    body = json.dumps(document).encode()
    return f"HTTP/1.1 {status}\r\nContent-Length: {len(body)}\r\n\r\n".encode() + body


def test_etcd_client_reuses_its_connection_and_passes_on_etcd_error_codes() -> None:
    connections = []

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        connections.append(1)
        await request(reader)
        writer.write(answer({"ID": "5"}))
        await request(reader)
        writer.write(answer({"error": "no lease", "message": "no lease", "code": 5}, "404 Not Found"))
        await request(reader)
        writer.write(b"HTTP/1.1 200 OK\r\nContent-Length: 3\r\n\r\nnon")
        await writer.drain()
        writer.close()

    async def story(endpoint: EtcdClient) -> None:
        assert await endpoint.call("/v3/x", {}, 5) == {"ID": "5"}
        with pytest.raises(EtcdError) as refused:
            await endpoint.call("/v3/x", {}, 5)
        assert refused.value.code == 5
        with pytest.raises(DaemonCallFailed):
            await endpoint.call("/v3/x", {}, 5)

    talk(serve, story)
    assert len(connections) == 1


def test_unanswered_etcd_request_times_out_and_its_connection_is_not_reused() -> None:
    seen = []

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        seen.append(1)
        await request(reader)
        if len(seen) > 1:
            writer.write(answer({"n": len(seen)}))
        else:
            await reader.read()
        writer.close()

    async def story(endpoint: EtcdClient) -> None:
        with pytest.raises(CallTimedOut):
            await endpoint.call("/v3/x", {}, 0.1)
        assert await endpoint.call("/v3/x", {}, 5) == {"n": 2}

    talk(serve, story)


def test_etcd_server_that_closes_the_connection_without_a_reply_is_reported_in_plain_words() -> None:
    async def serve(reader: asyncio.StreamReader, _writer: asyncio.StreamWriter) -> None:
        await request(reader)

    async def story(endpoint: EtcdClient) -> None:
        with pytest.raises(DaemonCallFailed, match=r":\d+: it closed the connection before its reply was complete$"):
            await endpoint.call("/v3/x", {}, 5)

    talk(serve, story)


def test_expired_etcd_auth_token_is_renewed_and_the_request_retried_once(tmp_path: Path) -> None:
    password = tmp_path / "password"
    password.write_text("secret\n")
    asked: list[tuple[str, str, bytes]] = []

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        while not reader.at_eof():
            try:
                path, headers, body = await request(reader)
            except asyncio.IncompleteReadError:
                break
            asked.append((path, headers.get("authorization", ""), body))
            tokens = sum(p == "/v3/auth/authenticate" for p, _, _ in asked)
            if path == "/v3/auth/authenticate":
                writer.write(answer({"token": f"t{tokens}"}))
            elif headers.get("authorization") == "t2":
                writer.write(answer({"good": True}))
            else:
                writer.write(answer({"error": "invalid auth token", "code": 16}, "401 Unauthorized"))
        writer.close()

    async def story(endpoint: EtcdClient) -> None:
        assert await endpoint.call("/v3/kv/put", {}, 5) == {"good": True}

    talk(serve, story, EtcdCredentials(user="standfast", password_file=str(password)))
    assert [token for path, token, _ in asked if path == "/v3/kv/put"] == ["t1", "t2"]
    assert json.loads(asked[0][2]) == {"name": "standfast", "password": "secret"}


def test_etcd_watch_yields_each_line_and_ends_when_the_connection_closes() -> None:
    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await request(reader)
        lines = [json.dumps({"result": {"n": n}}).encode() + b"\n" for n in (1, 2)]
        data = b"".join(lines)
        writer.write(b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n")
        for part in (data[:5], data[5:]):
            writer.write(f"{len(part):x}\r\n".encode() + part + b"\r\n")
        writer.write(b"0\r\n\r\n")
        await writer.drain()
        writer.close()

    async def story(endpoint: EtcdClient) -> None:
        assert [document async for document in endpoint.stream("/v3/watch", {})] == [{"n": 1}, {"n": 2}]

    talk(serve, story)


def test_missing_etcd_certificate_or_password_file_is_refused(tmp_path: Path) -> None:
    with pytest.raises(Refused, match="certificates"):
        EtcdCredentials(ca_file=str(tmp_path / "nothing.pem")).tls_context()
    with pytest.raises(Refused, match="cannot be read"):
        EtcdCredentials(password_file=str(tmp_path / "nothing")).password()


def test_etcd_keys_and_prefix_range_ends_are_encoded_correctly() -> None:
    assert decode_base64(encode_base64("/standfast/x")) == b"/standfast/x"
    assert prefix_range_end("/standfast/") == "/standfast0"
