"""Reads from /proc on which TCP and UDP ports this host listens, and which of them belong to a resource (proc(5))."""

from __future__ import annotations

import contextlib
import os
import sys
from collections.abc import Iterable, Iterator
from functools import cached_property
from ipaddress import IPv4Address, IPv6Address, ip_address
from itertools import islice, takewhile
from pathlib import Path
from typing import NamedTuple

from standfast.base.agent_names import full_unit_name
from standfast.diagnosis.readiness_plan import ResourceUnderTest
from standfast.diagnosis.readiness_report import REPORTED_LISTENERS_MAX, Listener

EPHEMERAL_PORT_MIN = 32768
"""The kernel's default. Servers listen below it even on a host whose ip_local_port_range begins lower (ip-sysctl.rst)."""
_PROCESS_NAME_CHARS_MAX = 15
"""The kernel cuts the name in /proc/PID/comm to this length."""
_TCP_LISTEN, _UDP_UNCONNECTED = "0A", "07"
_TCP_CLOSED_BY_THIS_END = ("04", "05", "06", "09", "0B")
"""FIN_WAIT1, FIN_WAIT2, TIME_WAIT, LAST_ACK and CLOSING (the kernel's tcp_states.h)."""
READ_CONNECTIONS_MAX = 10_000
"""How many connections of each IP version are read. A busy server has so many that reading them all takes seconds."""
_PID_FILE_PARAMETERS = ("pid", "pidfile", "pid_file")
PID_FILE_FOLDERS = ("/run", "/run/resource-agents")
"""HA_VARRUN and HA_RSCTMP of ocf-directories."""
_OCF_INSTANCE_PREFIX = b"OCF_RESOURCE_INSTANCE="


class Connection(NamedTuple):
    """A TCP connection at this host's `port`. The addresses and the peer's port are hexadecimal, as in /proc/net/tcp.

    `is_accepted` means that a process has it, or has closed it.
    """

    address: str
    port: int
    peer_address: str
    peer_port: str
    is_accepted: bool


class ListeningSockets:
    """A snapshot of the host's listening sockets and of its processes. Each part is read once, when it is first needed."""

    @cached_property
    def by_inode(self) -> dict[str, Listener]:
        tables = (("tcp", "tcp"), ("tcp6", "tcp"), ("udp", "udp"), ("udp6", "udp"))
        return {inode: listener for table, protocol in tables for inode, listener in _read_table(table, protocol)}

    def of_host(self) -> tuple[Listener, ...]:
        """Return the sockets that a starting service would find in its way. systemd hands its own over to their services."""
        return self._reportable(inode for inode in self.by_inode if inode not in self._inodes_of_systemd)

    def of_systemd(self) -> tuple[Listener, ...]:
        return self._reportable(inode for inode in self.by_inode if inode in self._inodes_of_systemd)

    def of_resource(self, resource: ResourceUnderTest, *, is_unit: bool) -> tuple[Listener, ...]:
        """Return the sockets of the resource's processes.

        Those are the processes of its unit. Otherwise they are those that have inherited the agent's environment, and the one
        in its pid file with its children. An agent that uses `su -` passes no environment on.
        """
        if is_unit:
            pids = self._pids_by_cgroup.get(full_unit_name(resource.agent[2]), [])
        else:
            named = [
                word.decode() for path in _pid_files(resource) for word in read_beginning(path).split()[:1] if word.isdigit()
            ]
            children = (word.decode() for pid in named for word in read_beginning(f"/proc/{pid}/task/{pid}/children").split())
            pids = [*self._pids_by_resource.get(resource.id, []), *named, *children]
        return self._of_processes(pids)

    def of_program(self, name: str) -> tuple[Listener, ...]:
        """Return the sockets of the processes that have this name, or belong to the unit of this name."""
        pids = (*self._pids_by_name.get(name[:_PROCESS_NAME_CHARS_MAX], ()), *self._pids_by_cgroup.get(f"{name}.service", ()))
        return self._of_processes(pids) if pids else ()

    def at_port(self, port: int) -> tuple[Listener, ...]:
        return tuple(each for each in self.of_host() if each.port == port)

    def inodes_of_stopped_processes(self) -> set[str]:
        """Return the listening sockets of which every owner has been stopped by a signal."""
        stopped = {pid for pid in self._pids if read_beginning(f"/proc/{pid}/stat").rpartition(b") ")[2].startswith(b"T")}
        inodes = self.by_inode.keys() & _socket_inodes(stopped)
        return inodes.difference(_socket_inodes(pid for pid in self._pids if pid not in stopped)) if inodes else set()

    @cached_property
    def client_ports_by_address(self) -> dict[str, set[int]]:
        """The listening ports at which another host has a TCP connection, or has had one within the last minute."""
        ports = {each.port for each in self.by_inode.values() if each.protocol == "tcp"}
        ends = {(each.address, each.port) for each in _connections() if each.port in ports and each.peer_address != each.address}
        found: dict[str, set[int]] = {}
        for digits, port in ends:
            address = _decode_address(digits)
            found.setdefault(str(getattr(address, "ipv4_mapped", None) or address), set()).add(port)
        return found

    def _of_processes(self, pids: Iterable[str]) -> tuple[Listener, ...]:
        return self._reportable(inode for inode in _socket_inodes(pids) if inode in self.by_inode)

    def _reportable(self, inodes: Iterable[str]) -> tuple[Listener, ...]:
        """Leave out the ports that the kernel has chosen, such as those of a resolver's queries. They change all the time."""
        low, high = map(int, read_beginning("/proc/sys/net/ipv4/ip_local_port_range").split() or (b"32768", b"60999"))
        chosen = range(max(low, EPHEMERAL_PORT_MIN), high + 1)
        found = {self.by_inode[inode] for inode in inodes}
        return tuple(sorted(each for each in found if each.port not in chosen))[:REPORTED_LISTENERS_MAX]

    @cached_property
    def _inodes_of_systemd(self) -> set[str]:
        return set(_socket_inodes(["1"])) if os.path.isdir("/run/systemd/system") else set()

    @cached_property
    def _pids(self) -> list[str]:
        return [name for name in os.listdir("/proc") if name.isdecimal()]

    @cached_property
    def _pids_by_name(self) -> dict[str, list[str]]:
        found: dict[str, list[str]] = {}
        for pid in self._pids:
            found.setdefault(read_beginning(f"/proc/{pid}/comm").decode(errors="replace").strip(), []).append(pid)
        return found

    @cached_property
    def _pids_by_cgroup(self) -> dict[str, list[str]]:
        """The processes by each part of their cgroup's path, one of which is their unit."""
        found: dict[str, list[str]] = {}
        for pid in self._pids:
            for part in set(read_beginning(f"/proc/{pid}/cgroup").decode(errors="replace").replace("\n", "/").split("/")):
                found.setdefault(part, []).append(pid)
        return found

    @cached_property
    def _pids_by_resource(self) -> dict[str, list[str]]:
        found: dict[str, list[str]] = {}
        # Reading the environment of a process blocks while that process hangs, so only those with a socket are asked.
        for pid in (pid for pid in self._pids if not self.by_inode.keys().isdisjoint(_socket_inodes([pid]))):
            for variable in read_beginning(f"/proc/{pid}/environ").split(b"\0"):
                if variable.startswith(_OCF_INSTANCE_PREFIX):
                    instance = variable.removeprefix(_OCF_INSTANCE_PREFIX).decode(errors="replace")
                    found.setdefault(instance.partition(":")[0], []).append(pid)
        return found


def _pid_files(resource: ResourceUnderTest) -> list[str]:
    """Return the pid files that the resource's parameters name, or else the usual defaults of the OCF agents."""
    named = [resource.parameters[name] for name in _PID_FILE_PARAMETERS if name in resource.parameters]
    names = (resource.id, f"{resource.agent[2]}_{resource.id}", f"{resource.agent[2]}-{resource.id}")
    return named or [f"{folder}/{name}.pid" for folder in PID_FILE_FOLDERS for name in names]


def read_beginning(path: str) -> bytes:
    """Return the beginning of a regular file, or nothing if it is gone."""
    if not os.path.isfile(path):
        return b""
    try:
        with Path(path).open("rb") as file:
            return file.read(128 * 1024)
    except OSError:
        return b""


def _socket_inodes(pids: Iterable[str]) -> Iterator[str]:
    for pid in pids:
        with contextlib.suppress(OSError):  # The process has ended.
            for descriptor in os.listdir(f"/proc/{pid}/fd"):
                with contextlib.suppress(OSError):
                    target = os.readlink(f"/proc/{pid}/fd/{descriptor}")
                    if target.startswith("socket:["):
                        yield target.removeprefix("socket:[").removesuffix("]")


def accept_queues() -> dict[str, int]:
    """Return how many connections wait to be accepted, by the inode of each TCP socket at which any does."""
    rows = (fields for table in ("tcp", "tcp6") for fields in _listening_rows(table, "tcp"))
    return {fields[9]: count for fields in rows if (count := int(fields[4].partition(":")[2], 16))}


def accepted_connections() -> set[Connection]:
    return {each for each in _connections() if each.is_accepted}


def _connections() -> Iterator[Connection]:
    for fields in (fields for table in ("tcp", "tcp6") for fields in islice(_rows(table), READ_CONNECTIONS_MAX)):
        if fields[3] != _TCP_LISTEN:
            (address, port), (peer_address, peer_port) = fields[1].split(":"), fields[2].split(":")
            is_accepted = fields[9] != "0" or fields[3] in _TCP_CLOSED_BY_THIS_END
            yield Connection(address, int(port, 16), peer_address, peer_port, is_accepted)


def _read_table(table: str, protocol: str) -> Iterator[tuple[str, Listener]]:
    """Yield the inode of each listening socket in /proc/net/TABLE, and the socket."""
    for fields in _listening_rows(table, protocol):
        digits, _, port = fields[1].partition(":")
        yield fields[9], Listener(int(port, 16), protocol, str(_decode_address(digits)))


def _listening_rows(table: str, protocol: str) -> Iterator[list[str]]:
    """For TCP, stop at the first connection, because the kernel lists the listening sockets first (proc_net_tcp)."""
    if protocol == "tcp":
        return takewhile(lambda fields: fields[3] == _TCP_LISTEN, _rows(table))
    return (fields for fields in _rows(table) if fields[3] == _UDP_UNCONNECTED)


def _rows(table: str) -> Iterator[list[str]]:
    with contextlib.suppress(OSError), open(f"/proc/net/{table}", encoding="ascii") as lines:  # IPv6 may be turned off.
        yield from map(str.split, islice(lines, 1, None))


def _decode_address(digits: str) -> IPv4Address | IPv6Address:
    words = [int(digits[start : start + 8], 16).to_bytes(4, sys.byteorder) for start in range(0, len(digits), 8)]
    return ip_address(b"".join(words))
