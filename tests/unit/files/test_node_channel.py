"""The channel between nodes admits only nodes, each from its own address, and its keys are fresh."""

from __future__ import annotations

import asyncio
import contextlib
import socket

import pytest

from standfast.config.parse_corosync_conf import parse_config
from standfast.files import messages
from standfast.host.node_channel import ChannelEndpoint


def endpoint(tmp_path, port, node, key=b"k", hosts=(1, 2, 3), witness=3):
    file = tmp_path / key.decode()
    file.touch(0o600)
    file.write_bytes(key + bytes(range(255)))
    nodes = "".join(
        f"node {{\nnodeid: {n}\nname: n{n}\nring0_addr: 127.0.0.{host}\n{'witness: yes' * (n == witness)}\n}}\n"
        for n, host in enumerate(hosts, 1)
    )
    totem = f"version: 2\ncluster_name: c\nkeyfile: {file}\ninterface {{\nlinknumber: 0\nmcastport: {port}\n}}"
    config = parse_config(f"totem {{\n{totem}\n}}\nnodelist {{\n{nodes}}}\n".encode(), "conf", lambda *_: None)
    return ChannelEndpoint(config, node)


def deliver(tmp_path, node, **options):
    """Let a client send a message to node 1, and return what that accepts, with the name of the cipher's protocol."""
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    server, client = endpoint(tmp_path, port, 1), endpoint(tmp_path, port, node, **options)

    async def accept(listener):
        connection, address = await asyncio.get_running_loop().sock_accept(listener)
        with contextlib.closing(await server.accept(connection, address[0])) as channel:
            tls = channel._writer.get_extra_info("ssl_object")
            return channel.peer, tls.version(), tls.session_reused, await channel.receive(messages.REQUESTS)

    async def both():
        with server.listen()[0] as listener:
            accepted = asyncio.create_task(accept(listener))
            with contextlib.suppress(OSError), contextlib.closing(await client.connect(1)) as channel:
                await channel.send(messages.ReadLog(7))
                await channel.wait_for_end()
            await asyncio.wait([accepted])
            await asyncio.sleep(0)
            return accepted.result()

    return asyncio.run(both())


def test_a_node_connects_with_a_full_handshake_of_tls_1_3(tmp_path):
    """Every full handshake of that version has an ephemeral key exchange (RFC 8446, section 1.2)."""
    assert deliver(tmp_path, 2) == (2, "TLSv1.3", False, messages.ReadLog(7))


@pytest.mark.parametrize(
    ("node", "options"),
    [(2, {"key": b"x"}), (3, {"witness": 0}), (2, {"hosts": (1, 3, 2)}), (3, {"hosts": (1, 3, 2), "witness": 0})],
    ids=["another key", "the witness", "a node from the witness's address", "a node's address under another name"],
)
def test_others_are_refused(tmp_path, node, options):
    with pytest.raises(OSError):  # noqa: PT011
        deliver(tmp_path, node, **options)
