"""Finds the sockets of this host that listen, but whose clients get no service.

Nothing is sent to those sockets, because a server may count or log an unexpected client. The evidence is the kernel's, except
that HAProxy is asked at the socket that its configuration provides for that.
"""

from __future__ import annotations

import contextlib
import csv
import re
import socket
import time
from collections.abc import Iterator

from standfast.diagnosis.readiness_report import REPORTED_LISTENERS_MAX, SocketFault, SocketFaultKind
from standfast.runtime.readiness.listening_sockets import ListeningSockets, accept_queues, accepted_connections, read_beginning

QUEUE_SAMPLES, QUEUE_SAMPLE_INTERVAL_S = 15, 0.1
"""A server gets as long to accept a connection as a health check waits by default."""
HAPROXY_CONFIG_FILE = "/etc/haproxy/haproxy.cfg"
HAPROXY_TIMEOUT_S = 0.5
HAPROXY_ANSWER_BYTES_MAX = 4 << 20
_STATS_SOCKET = re.compile(rb"(?m)^\s*stats\s+socket\s+(?:unix@)?(/\S+)")


def socket_faults(sockets: ListeningSockets) -> tuple[SocketFault, ...]:
    stopped = sockets.inodes_of_stopped_processes()
    found = {SocketFault(sockets.by_inode[inode], SocketFaultKind.STOPPED) for inode in stopped}
    stalled = (inode for inode in _inodes_with_stalled_queue(sockets) if inode not in stopped)
    found.update(SocketFault(sockets.by_inode[inode], SocketFaultKind.STALLED) for inode in stalled)
    proxy = sockets.of_program("haproxy")
    if proxy and (server := dead_backend_server(_haproxy_statistics())):
        found.update(SocketFault(each, SocketFaultKind.NO_BACKEND, server) for each in proxy)
    return tuple(sorted(found))[:REPORTED_LISTENERS_MAX]


def _inodes_with_stalled_queue(sockets: ListeningSockets) -> Iterator[str]:
    """Yield the sockets at which connections wait, and whose server accepts none. Usually none waits, and this takes no time.

    A connection stays in the queue after its client has given up, so one client since the server's last accept is enough.
    """
    waiting = accept_queues()
    accepted = accepted_connections() if waiting else set()
    for _ in range(QUEUE_SAMPLES):
        if waiting:
            time.sleep(QUEUE_SAMPLE_INTERVAL_S)
            waiting = {inode: count for inode, count in accept_queues().items() if count >= waiting.get(inode, count + 1)}
    # The queue of a busy server does not shrink either, because new clients fill it up.
    busy_ports = {each.port for each in accepted_connections() - accepted} if waiting else set()
    yield from (inode for inode in waiting if inode in sockets.by_inode and sockets.by_inode[inode].port not in busy_ports)


def _haproxy_statistics() -> str:
    """Return the answer to `show stat` (HAProxy's management guide, 9.1), or "" if there is no whole one."""
    for path in _STATS_SOCKET.findall(read_beginning(HAPROXY_CONFIG_FILE))[:1]:
        with contextlib.suppress(OSError), socket.socket(socket.AF_UNIX) as line:
            line.settimeout(HAPROXY_TIMEOUT_S)
            line.connect(path)
            line.sendall(b"show stat\n")
            with line.makefile("rb") as answer:
                data = answer.read(HAPROXY_ANSWER_BYTES_MAX)
            return data.decode(errors="replace") if len(data) < HAPROXY_ANSWER_BYTES_MAX else ""
    return ""


def dead_backend_server(statistics: str) -> str:
    """Describe one of HAProxy's servers if they are all down, and otherwise return ""."""
    rows = csv.DictReader(statistics.removeprefix("# ").splitlines(), restval="")
    servers = [row for row in rows if row.get("svname") not in ("FRONTEND", "BACKEND") and row.get("type") == "2"]
    down = [row for row in servers if row["status"].startswith("DOWN")]
    if not down or not all(row["status"].startswith(("DOWN", "MAINT")) for row in servers):
        return ""
    reason = ": ".join(filter(None, (down[0].get("check_desc"), down[0].get("last_chk"))))
    return f"{down[0]['pxname']}/{down[0]['svname']}" + (f" ({reason})" if reason else "")
