"""Sends an errand to other nodes over the cluster's own channel (host/node_channel.py), for the commands whose ssh has failed."""

from __future__ import annotations

import asyncio
import contextlib
import os
import secrets
import time
from collections.abc import Callable, Mapping, Sequence

from standfast.base.declared_files import CHANNEL_REQUEST_ATTRIBUTE
from standfast.base.ids import NodeId
from standfast.base.report import Refused
from standfast.client.local_files import CONFIG_FILE
from standfast.config.parse_corosync_conf import parse_config
from standfast.files.messages import ANSWERS, COPIED_BYTES_MAX, Answer, Errand, WriteFile
from standfast.host.file_tree import account_names
from standfast.host.host_interfaces import local_source_address, resolve_host_name
from standfast.host.node_channel import Channel, ChannelEndpoint
from standfast.shell.running_cluster import RunningCluster

LISTEN_WAIT_S = 8.0
"""A node without declared files has to start a process before it listens."""
ERRAND_TIMEOUT_S = 600.0


def errand_to_copy(path: str) -> WriteFile:
    with open(path, "rb") as file:
        status, content = os.fstat(file.fileno()), file.read(COPIED_BYTES_MAX + 1)
    if len(content) > COPIED_BYTES_MAX:
        raise OSError(f"the limit is {COPIED_BYTES_MAX >> 20} MiB")
    return WriteFile(path, content, status.st_mode, *account_names(status))


def send_errand(
    cluster: RunningCluster, nodes: Sequence[str], make_errand: Callable[[], Errand], timeout_s: float = ERRAND_TIMEOUT_S
) -> dict[str, Answer]:
    """Return each node's whole answer. If it was not reached, the answer has no exit code, and its error says why."""
    if os.geteuid() != 0:
        return dict.fromkeys(nodes, Answer(b"", error="only root may use it"))
    try:
        errand, status = make_errand(), cluster.status()
        online = {
            node["name"]: NodeId(int(node["id"]))
            for node in status["situation"]["nodes"]
            if node["kind"] == "member" and node["online"]
        }
        wanted = {name: online[name] for name in nodes if name in online}
        answers = dict.fromkeys(nodes, Answer(b"", error="it is offline"))
        if wanted:
            with open(CONFIG_FILE, "rb") as file:
                config = parse_config(file.read(), CONFIG_FILE, resolve_host_name, local_source_address, awaits_names=True)
            endpoint = ChannelEndpoint(config, NodeId(int(cluster.call("node.local")["node"])))
            cluster.call("attribute.update", name=CHANNEL_REQUEST_ATTRIBUTE, value=secrets.token_hex(8), private=True)
            answers |= asyncio.run(_ask_all(endpoint, wanted, errand, timeout_s))
    except (Refused, OSError) as fault:
        return dict.fromkeys(nodes, Answer(b"", error=str(fault)))
    return answers


async def _ask_all(endpoint: ChannelEndpoint, nodes: Mapping[str, NodeId], errand: Errand, timeout_s: float) -> dict[str, Answer]:
    answers = await asyncio.gather(*(_ask(endpoint, node, errand, timeout_s) for node in nodes.values()))
    return dict(zip(nodes, answers, strict=True))


async def _ask(endpoint: ChannelEndpoint, node: NodeId, errand: Errand, timeout_s: float) -> Answer:
    parts = []
    try:
        async with asyncio.timeout(timeout_s):
            with contextlib.closing(await _connect(endpoint, node)) as channel:
                await channel.send(errand)
                while (answer := await channel.receive(ANSWERS)).exit_code is None:
                    parts.append(answer.output)
    except OSError as fault:
        return Answer(b"", error=str(fault) or "it took too long")
    return Answer(b"".join((*parts, answer.output)), answer.exit_code, answer.error)


async def _connect(endpoint: ChannelEndpoint, node: NodeId) -> Channel:
    deadline_s = time.monotonic() + LISTEN_WAIT_S
    while True:
        try:
            return await endpoint.connect(node)
        except OSError as fault:
            if time.monotonic() >= deadline_s:
                raise ConnectionError(f"{fault}; open that port between the nodes") from None
        await asyncio.sleep(0.1)
