"""How a client stores and reads values in each database.

The clients speak the wire protocols themselves. A command-line client for each write would cost more processor time than the
cluster under test, and it could not keep a connection to a primary that has been demoted.
"""

from __future__ import annotations

import asyncio
import base64
import json
import struct
from typing import Any
from urllib.parse import quote

from tests.live.rigs.databases import ADDRESS


class Refused(Exception):
    """The server has answered with an error."""


ERRORS = (Refused, OSError, asyncio.IncompleteReadError)
"""What a request raises if the server refuses it or does not answer."""


class Connection:
    """A client's connection to a server. Each subclass also says how its database is prepared for the clients."""

    port = 0
    process = ""
    """The name of the server's processes."""
    before_set_up = ""
    """The shell commands that let the clients in. They are typed on each server before the guide's steps."""
    after_set_up = ""
    """The shell commands that create the clients' user and table. They are typed on the primary."""
    write_interval_s = 0.1

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._reader, self._writer = reader, writer

    async def log_in(self) -> None:
        """Do the protocol's handshake, if it has one."""

    async def store(self, value: int) -> None:
        """Return once the server has acknowledged the value."""
        raise NotImplementedError

    async def values(self) -> set[int]:
        raise NotImplementedError

    async def has_current_replicas(self) -> bool:
        """Return False if this primary reports that a replica cannot take over yet, even though it may have all values."""
        return True

    def close(self) -> None:
        self._writer.transport.abort()


class PostgreSQL(Connection):
    """See "Frontend/Backend Protocol" in PostgreSQL's manual."""

    port = 5432
    process = "postgres"
    before_set_up = "echo 'host postgres app 172.16.0.0/24 trust' | tee -a /etc/postgresql/*/main/pg_hba.conf"
    after_set_up = (
        "runuser -u postgres -- psql -c"
        " 'create user app in role pg_monitor; create table written (value int); grant all on written to app'"
    )

    async def log_in(self) -> None:
        await self._exchange(b"", b"\0\3\0\0user\0app\0database\0postgres\0\0")

    async def store(self, value: int) -> None:
        await self._query(f"insert into written values ({value})")

    async def values(self) -> set[int]:
        return set(map(int, await self._query("select value from written")))

    async def has_current_replicas(self) -> bool:
        return b"sync" in await self._query("select sync_state from pg_stat_replication")

    async def _query(self, sql: str) -> list[bytes]:
        return await self._exchange(b"Q", f"{sql}\0".encode())

    async def _exchange(self, kind: bytes, body: bytes) -> list[bytes]:
        """Send a message, and return the only column of each row that arrives before the server is ready again.

        A commit whose wait for the replica is cancelled ends with a warning and a success. Applications take that as an
        acknowledgement, so this client does too.
        """
        self._writer.write(kind + struct.pack(">I", len(body) + 4) + body)
        rows = []
        while kind != b"Z":
            kind, size = struct.unpack(">cI", await self._reader.readexactly(5))
            body = await self._reader.readexactly(size - 4)
            if kind == b"E":
                raise Refused(body)
            if kind == b"D":
                rows.append(body[6:])
        return rows


class AsynchronousPostgreSQL(PostgreSQL):
    async def has_current_replicas(self) -> bool:
        return b"streaming" in await self._query("select state from pg_stat_replication")


class MariaDB(Connection):
    """See "Client/Server Protocol" in MariaDB's manual. The user has no privilege that overrides `read_only`."""

    port = 3306
    process = "mariadbd"
    after_set_up = (
        'mysql -e "create database app; create table app.written (value int primary key);'
        " create user app@'%'; grant all on app.* to app@'%'\""
    )
    _PROTOCOL_41_AND_SECURE_CONNECTION = 0x8201
    _END, _ERROR = 0xFE, 0xFF

    async def log_in(self) -> None:
        await self._receive()
        self._send(1, struct.pack("<IIB23x", self._PROTOCOL_41_AND_SECURE_CONNECTION, 1 << 20, 33) + b"app\0\0")
        if (await self._receive())[0] == self._END:  # The server asks again for the password, which is empty.
            self._send(3, b"")
            await self._receive()

    async def store(self, value: int) -> None:
        self._send(0, f"\3insert into app.written values ({value})".encode())
        await self._receive()

    async def values(self) -> set[int]:
        self._send(0, b"\3select value from app.written")
        while (await self._receive())[0] != self._END:  # The description of the column comes first.
            pass
        values = set()
        while (row := await self._receive())[0] != self._END:
            values.add(int(row[1:]))
        return values

    def _send(self, sequence: int, body: bytes) -> None:
        self._writer.write(struct.pack("<I", len(body) | sequence << 24) + body)

    async def _receive(self) -> bytes:
        size = int.from_bytes((await self._reader.readexactly(4))[:3], "little")
        body = await self._reader.readexactly(size)
        if body[0] == self._ERROR:
            raise Refused(body)
        return body


class Redis(Connection):
    """See the specification of RESP in Redis' manual."""

    port = 6379
    process = "redis-server"
    before_set_up = r"printf 'requirepass secret\nmasterauth secret\n' >> /etc/redis/redis.conf"

    async def log_in(self) -> None:
        self._writer.write(b"AUTH secret\r\n")
        if (answer := await self._reader.readuntil()).startswith(b"-"):
            raise Refused(answer)

    async def store(self, value: int) -> None:
        await self._command(f"RPUSH written {value}")

    async def values(self) -> set[int]:
        count = await self._command("LRANGE written 0 -1")
        lines = [await self._reader.readuntil() for _ in range(2 * count)]
        return set(map(int, lines[1::2]))

    async def _command(self, command: str) -> int:
        """Send a command whose answer begins with a number, and return that number."""
        self._writer.write(f"{command}\r\n".encode())
        answer = await self._reader.readuntil()
        if answer.startswith(b"-"):
            raise Refused(answer)
        return int(answer[1:])


class RabbitMQ(Connection):
    """Uses the HTTP API, which answers a publication once the queue has confirmed it."""

    port = 15672
    process = "beam.smp"
    # Erlang's schedulers spin while they wait. With all hosts on one processor, that makes the agent's rabbitmqctl time out.
    before_set_up = (
        "echo '[rabbitmq_management].' > /etc/rabbitmq/enabled_plugins\n"
        "echo 'CTL_ERL_ARGS=\"+sbwt none +sbwtdcpu none +sbwtdio none\"' >> /etc/rabbitmq/rabbitmq-env.conf"
    )
    # The queue's type is left to the guide. Its virtual host sorts after "/", the only one in the guide of release 0.8.0.
    after_set_up = (
        "rabbitmqctl set_user_tags client management\n"
        f"rabbitmqadmin -H {ADDRESS} -u client -p secret -V $(rabbitmqctl -s list_vhosts | sort | tail -1)"
        " declare queue name=written durable=true"
    )
    write_interval_s = 0.5

    async def log_in(self) -> None:
        self._vhost = quote(min(vhost["name"] for vhost in await self._request("GET", "vhosts", {})), safe="")

    async def store(self, value: int) -> None:
        message = {"properties": {"delivery_mode": 2}, "routing_key": "written", "payload_encoding": "string"}
        path = f"exchanges/{self._vhost}/amq.default/publish"
        if not (await self._request("POST", path, message | {"payload": str(value)}))["routed"]:
            raise Refused("the message reached no queue")

    async def values(self) -> set[int]:
        if not any(queue["name"] == "written" for queue in await self._request("GET", f"queues/{self._vhost}", {})):
            return set()  # The server answers, so the messages are gone with their queue.
        everything = {"count": 1_000_000, "ackmode": "ack_requeue_true", "encoding": "auto"}
        messages = await self._request("POST", f"queues/{self._vhost}/written/get", everything)
        return {int(message["payload"]) for message in messages}

    async def has_current_replicas(self) -> bool:
        queue = await self._request("GET", f"queues/{self._vhost}/written", {})
        return len(queue.get("online", ())) == 3 or len(queue.get("synchronised_slave_nodes", ())) == 2

    async def _request(self, method: str, path: str, content: dict[str, object]) -> Any:
        body, login = json.dumps(content), base64.b64encode(b"client:secret").decode()
        head = f"{method} /api/{path} HTTP/1.1\r\nHost: rabbitmq\r\nAuthorization: Basic {login}\r\nContent-Length: {len(body)}"
        self._writer.write(f"{head}\r\n\r\n{body}".encode())
        answer = (await self._reader.readuntil(b"\r\n\r\n")).lower()
        if not answer.startswith(b"http/1.1 200"):
            raise Refused(answer)
        return json.loads(await self._reader.readexactly(int(answer.partition(b"content-length:")[2].split()[0])))


SERVERS: dict[str, type[Connection]] = {
    "postgresql": PostgreSQL,
    "postgresql-async": AsynchronousPostgreSQL,
    "mariadb": MariaDB,
    "redis": Redis,
    "galera": MariaDB,
    "rabbitmq": RabbitMQ,
}
