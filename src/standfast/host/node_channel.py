"""Connections from node to node for data that must stay out of the total order: declared files, logs and reports.

The channel is TLS 1.3 over TCP, on the addresses and port numbers of the cluster's links. Each node derives the same certificate
authority from the cluster's key, and issues its own certificate, so there is nothing to distribute or to renew. The keys of a
session come from an ephemeral exchange, so the cluster's key does not decrypt a recording.

A witness has the cluster's key too. As on the links, a node is therefore only accepted from its own address.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import socket
import ssl
from datetime import UTC, datetime
from typing import TypeVar

import msgspec
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.kdf.hkdf import HKDF

from standfast.base.decoding import DECODE_ERRORS
from standfast.base.ids import NodeId
from standfast.config.cluster_config import ClusterConfig
from standfast.config.nodelist import is_host_name
from standfast.host.secret_files import configured_cluster_key
from standfast.host.system_calls import memfd_create

FRAME_BYTES_MAX = 64 << 20
"""The largest message. It holds the list of all versions of one declared path."""
READ_AHEAD_BYTES = 2 << 20
"""With asyncio's 64 KiB, the socket would be paused and resumed many times for each message of a large copy."""
CONNECT_TIMEOUT_S = 1.5
HANDSHAKE_TIMEOUT_S = 10.0
_IP_FREEBIND = 15
_TCP_OPTIONS = (
    (socket.TCP_KEEPIDLE, 10),
    (socket.TCP_KEEPINTVL, 2),
    (socket.TCP_USER_TIMEOUT, 20_000),
    (socket.TCP_NODELAY, 1),
)
"""With these, the kernel ends a connection over a dead link, and the next one tries the other links."""

Message = TypeVar("Message")


class Channel:
    """An authenticated connection to the node `peer`, which carries msgspec structs. Every failure is an OSError."""

    def __init__(self, peer: NodeId, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.peer = peer
        self._reader, self._writer = reader, writer

    def post(self, message: msgspec.Struct) -> None:
        """Queue a message without waiting. End the connection if the peer has stopped reading."""
        body = msgspec.msgpack.encode(message)
        if self._writer.transport.is_closing():
            return
        if self._writer.transport.get_write_buffer_size() > 2 * FRAME_BYTES_MAX:
            self.close()
        else:
            self._writer.write(len(body).to_bytes(4, "big") + body)

    async def send(self, message: msgspec.Struct) -> None:
        self.post(message)
        await self._writer.drain()

    async def receive(self, decoder: msgspec.msgpack.Decoder[Message]) -> Message:
        try:
            size = int.from_bytes(await self._reader.readexactly(4), "big")
            if size > FRAME_BYTES_MAX:
                raise ConnectionError("it has sent a message that is too large")
            return decoder.decode(await self._reader.readexactly(size))
        except asyncio.IncompleteReadError:
            raise ConnectionError("it has closed the connection") from None
        except DECODE_ERRORS:
            # The decoder's own text is left out, because it could quote a file.
            raise ConnectionError("it has sent a message that this release does not know") from None

    async def wait_for_end(self) -> None:
        """Wait until the peer has closed the connection, which shows that it has read everything."""
        await self._reader.read(1)

    def close(self) -> None:
        self._writer.transport.abort()


class ChannelEndpoint:
    """This node's end of the channel, for one version of corosync.conf and of the key."""

    def __init__(self, config: ClusterConfig, local: NodeId) -> None:
        """Raise Refused if the cluster's key cannot be read."""
        totem = config.totem
        key = configured_cluster_key(totem)
        self._local = local
        self._ports = {link.number: link.port for link in totem.links}
        self._addresses = {
            node.id: {link: address for link, address in node.addresses if link in self._ports and not is_host_name(address)}
            for node in config.nodelist
            if not node.is_witness
        }
        self._client, self._server = _tls_contexts(key, totem.cluster_name, local)

    @property
    def port(self) -> int:
        """The TCP port on the first link."""
        return self._ports[min(self._ports)]

    def listen(self) -> list[socket.socket]:
        """Return a listening socket for each link. Raise OSError if a port is in use."""
        with contextlib.ExitStack() as opened:
            sockets = []
            for link, address in self._addresses.get(self._local, {}).items():
                listener = opened.enter_context(_socket_at(address, self._ports[link]))
                listener.listen()
                sockets.append(listener)
            opened.pop_all()
        return sockets

    async def accept(self, connection: socket.socket, address: str) -> Channel:
        """Authenticate a connection that has come from `address`. Close it and raise OSError unless it is another node's."""
        peer = next((node for node, own in self._addresses.items() if address.partition("%")[0] in own.values()), None)
        if peer is None or peer == self._local:
            connection.close()
            raise ConnectionError(f"{address} is not another node")
        reader, loop = asyncio.StreamReader(), asyncio.get_running_loop()
        transport, protocol = await loop.connect_accepted_socket(
            lambda: asyncio.StreamReaderProtocol(reader), connection, ssl=self._server, ssl_handshake_timeout=HANDSHAKE_TIMEOUT_S
        )
        channel = Channel(peer, reader, asyncio.StreamWriter(transport, protocol, reader, loop))
        if ("DNS", _certificate_name(peer)) not in transport.get_extra_info("peercert").get("subjectAltName", ()):
            channel.close()
            raise ConnectionError(f"{address} claims to be another node")
        return channel

    async def connect(self, peer: NodeId) -> Channel:
        """Connect to a node over the first link that works. Otherwise raise an OSError that says why the first failed."""
        faults = []
        own = self._addresses.get(self._local, {})
        for link, address in self._addresses.get(peer, {}).items():
            try:
                if link in own:
                    return await self._connect_over(peer, own[link], address, self._ports[link])
            except ssl.SSLError:
                faults.append(f"TCP port {self._ports[link]} of {address} does not have this cluster's key")
            except OSError as fault:
                cause = os.strerror(fault.errno).lower() if fault.errno else "no answer"
                faults.append(f"TCP port {self._ports[link]} of {address}: {cause}")
        raise ConnectionError(faults[0] if faults else "corosync.conf has no address for it")

    async def _connect_over(self, peer: NodeId, own_address: str, address: str, port: int) -> Channel:
        # Without a fixed source, the kernel could choose a failover IP.
        connection = _socket_at(own_address, 0)
        try:
            async with asyncio.timeout(CONNECT_TIMEOUT_S):
                await asyncio.get_running_loop().sock_connect(connection, (address, port))
        except BaseException:
            connection.close()
            raise
        streams = await asyncio.open_connection(
            sock=connection,
            limit=READ_AHEAD_BYTES,
            ssl=self._client,
            server_hostname=_certificate_name(peer),
            ssl_handshake_timeout=HANDSHAKE_TIMEOUT_S,
        )
        return Channel(peer, *streams)


def _socket_at(address: str, port: int) -> socket.socket:
    """Return a bound TCP socket. The address need not exist yet, because its link may be down."""
    made = socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET, socket.SOCK_STREAM | socket.SOCK_NONBLOCK)
    try:
        made.settimeout(0)
        made.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        made.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        made.setsockopt(socket.SOL_IP, _IP_FREEBIND, 1)
        for option, value in _TCP_OPTIONS:
            made.setsockopt(socket.IPPROTO_TCP, option, value)
        made.bind((address, port))
    except OSError:
        made.close()
        raise
    return made


def _certificate_name(node: NodeId) -> str:
    return f"node-{node}.standfast.invalid"


def _tls_contexts(cluster_key: bytes, cluster_name: str, local: NodeId) -> tuple[ssl.SSLContext, ssl.SSLContext]:
    """Return the contexts for connecting and for accepting. Both trust only the authority that follows from the key."""
    # 31 bytes are always below the order of the curve.
    secret = HKDF(hashes.SHA256(), 31, salt=None, info=b"standfast node channel 1 " + cluster_name.encode()).derive(cluster_key)
    authority_key = ec.derive_private_key(int.from_bytes(secret, "big") + 1, ec.SECP256R1())
    own_key = ec.generate_private_key(ec.SECP256R1())
    pem = serialization.Encoding.PEM
    authority = _certificate("", authority_key, authority_key).public_bytes(pem).decode()
    identity = _certificate(_certificate_name(local), own_key, authority_key).public_bytes(pem)
    identity += own_key.private_bytes(pem, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())

    contexts = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    with open(memfd_create("channel"), "wb", buffering=0) as file:  # The ssl module reads a key only from a file.
        file.write(identity)
        for context in contexts:
            context.minimum_version = ssl.TLSVersion.TLSv1_3
            context.verify_mode = ssl.CERT_REQUIRED
            context.load_verify_locations(cadata=authority)
            context.load_cert_chain(f"/proc/self/fd/{file.fileno()}")
    contexts[1].num_tickets = 0
    return contexts


def _certificate(name: str, key: ec.EllipticCurvePrivateKey, authority_key: ec.EllipticCurvePrivateKey) -> x509.Certificate:
    """Return the certificate for a node's `name`, or for "" that of the authority. It is valid whatever the clocks say."""
    issuer, subject = (x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, each or "Standfast")]) for each in ("", name))
    builder = x509.CertificateBuilder(
        issuer,
        subject,
        key.public_key(),
        x509.random_serial_number(),
        datetime(1970, 1, 1, tzinfo=UTC),
        datetime.max.replace(tzinfo=UTC),
    ).add_extension(x509.BasicConstraints(ca=not name, path_length=None), critical=True)
    if name:
        builder = builder.add_extension(x509.SubjectAlternativeName([x509.DNSName(name)]), critical=False)
    return builder.sign(authority_key, hashes.SHA256())
