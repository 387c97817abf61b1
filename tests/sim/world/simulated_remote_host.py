"""A simulated host that runs pacemaker-remoted, with agents whose run time the test chooses.

It answers like Debian's daemon (2.1.5, recorded in tests/unit/remote).

Owns: the resources that run on the host, and its clients. Does not own: time, the connections between host and cluster.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import field
from itertools import count

from lxml import etree
from lxml.etree import _Element as Element

from standfast.base.dataclass import dataclass
from standfast.remote.remote_session import MessageReader, encode_as_tls_records

NO_SUCH = -19  # ENODEV


@dataclass(slots=True)
class RemoteClient:
    """One connection to the daemon, with the reader that reassembles its incoming messages."""

    send: Callable[[bytes], None]
    reader: MessageReader = field(default_factory=MessageReader)


class SimulatedRemoteHost:
    """Simulates pacemaker-remoted on one host. `later` schedules a callback after a delay in microseconds."""

    def __init__(self, later: Callable[[int, Callable[[], None]], None]) -> None:
        self.running: set[str] = set()
        self.ran: list[str] = []
        self.known: set[str] = set()
        self.told: list[Element] = []
        """The cluster's replies to commands that were run on the host."""
        self.clients: dict[int, RemoteClient] = {}
        self.takes_us = 20_000
        self.is_up = True
        self.start_state = ""
        self._later = later
        self._numbers = count(1)
        self._life = 0
        self._waiting: dict[str, list[Callable[[], None]]] = {}

    def connect(self, line: int, send: Callable[[bytes], None]) -> None:
        """Add a client that has finished its handshake, and notify the other clients."""
        for other in self.clients.values():
            self._tell(other, "lrmd_notify", lrmd_op="lrmd_rsc_new_client")
        self.clients[line] = RemoteClient(send)

    def disconnect(self, line: int) -> None:
        self.clients.pop(line, None)

    def restart(self) -> None:
        """Crash and restart the daemon. Services keep running, but the new daemon does not know them."""
        self.known.clear()
        self.clients.clear()
        self._life += 1

    def stop_in_order(self) -> None:
        """Shut the daemon down cleanly. It accepts no more connections, and asks the cluster to move its resources."""
        self.is_up = False
        for client in self.clients.values():
            self._tell(client, "lrmd_ipc_proxy", lrmd_ipc_op="shutdown_req", lrmd_ipc_session="0")

    def types(self, server: str, message: Element, *, wants_reply: bool = True) -> None:
        """Send `message` to one of the cluster's daemons through the IPC proxy, as a command on the host would."""
        for client in list(self.clients.values())[-1:]:  # the client that registered last
            self._tell(client, "lrmd_ipc_proxy", lrmd_ipc_op="new", lrmd_ipc_server=server, lrmd_ipc_session="s1")
            proxy = etree.Element("lrmd_ipc_proxy")
            flags = "768" if wants_reply else "256"
            about = {"lrmd_ipc_op": "request", "lrmd_ipc_session": "s1", "lrmd_ipc_user": "root"}
            proxy.attrib.update({**about, "lrmd_ipc_msg_id": "7", "lrmd_ipc_msg_flags": flags})
            etree.SubElement(proxy, "lrmd_ipc_msg").append(message)
            for record in encode_as_tls_records(0, proxy):
                client.send(record)

    def heard(self, line: int, record: bytes) -> None:
        """Handle a TLS record from a client."""
        client = self.clients.get(line)
        for message in client.reader.feed(record) if client is not None else ():
            self._asked(line, client, message)

    def _asked(self, line: int, client: RemoteClient | None, message: Element) -> None:
        assert client is not None, line
        if message.tag == "lrmd_ipc_proxy":
            self.ran.append(message.get("lrmd_ipc_op", ""))
            self.told += message.iterfind("lrmd_ipc_msg/*")
            return

        number, operation = message.get("lrmd_remote_msg_id", ""), message.get("lrmd_op")
        about = message.find("lrmd_calldata/lrmd_rsc")
        resource = about.get("lrmd_rsc_id", "") if about is not None else ""
        rc = 0
        match operation:
            case "lrmd_rsc_register":
                self.known.add(resource)
            case "lrmd_rsc_unregister":
                self.known.discard(resource)
            case "lrmd_rsc_info":
                rc = 0 if resource in self.known else NO_SUCH
            case "lrmd_rsc_exec" if about is not None:
                rc = next(self._numbers)
                action, run, life = about.get("lrmd_rsc_action", ""), about.get("lrmd_rsc_userdata_str", ""), self._life
                self._queue(resource, lambda: self._ran(life, line, resource, action, run))
        self._tell(client, "lrmd_reply", lrmd_rc=str(rc), lrmd_remote_msg_id=number, node_start_state=self.start_state)

    def _queue(self, resource: str, ends: Callable[[], None]) -> None:
        """Queue an operation, because the daemon runs only one operation per resource at a time."""
        waiting = self._waiting.setdefault(resource, [])
        waiting.append(ends)
        if len(waiting) == 1:
            self._later(self.takes_us, lambda: self._next(resource))

    def _next(self, resource: str) -> None:
        waiting = self._waiting[resource]
        waiting.pop(0)()
        if waiting:
            self._later(self.takes_us, lambda: self._next(resource))

    def _ran(self, life: int, line: int, resource: str, action: str, run: str) -> None:
        """Apply a finished agent action, and report it if the requesting client is still connected."""
        self.ran.append(f"{resource} {action}")
        rc = 0 if action != "monitor" or resource in self.running else 7
        if action == "start":
            self.running.add(resource)
        elif action == "stop":
            self.running.discard(resource)
        client = self.clients.get(line)
        if client is not None and life == self._life:
            said = {"lrmd_exec_rc": str(rc), "lrmd_exec_op_status": "0", "lrmd_rsc_userdata_str": run}
            self._tell(client, "lrmd_notify", lrmd_op="lrmd_rsc_exec", **said)

    @staticmethod
    def _tell(client: RemoteClient, tag: str, **attributes: str) -> None:
        message = etree.Element(tag)
        message.attrib.update(attributes)
        for record in encode_as_tls_records(0, message):
            client.send(record)
