"""Chooses the loopback ports of the services. They must be free, and not reserved by another lab that is starting."""

from __future__ import annotations

import contextlib
import re
import socket
from collections.abc import Iterator, Mapping

from tests.openstack_lab.mariadb_server import MariaDB

NAMES = ("keystone", "neutron", "nova", "placement", "image")
FIRST, LAST, STEP = 25000, 32000, 10
"""The port range to search, below Linux's ephemeral ports (32768 and up).

A client that polls a starting service on an ephemeral port could get that same source port, and connect to itself.
"""
BASE_FILE = "base-port"


@contextlib.contextmanager
def claimed(base: int) -> Iterator[dict[str, int]]:
    """Reserve consecutive ports from `base` on, and yield them by service name.

    If `base` is 0, use the first free range. Raise RuntimeError if the ports are in use.
    """
    for first in (base,) if base else range(FIRST, LAST, STEP):
        ports = {name: first + number for number, name in enumerate(NAMES)}
        with socket.socket() as claim:  # never listens: it tells other labs that these ports are taken
            is_claimed = _binds(claim, first + len(NAMES))
            taken = next((name for name, port in ports.items() if not _is_free(port)), "") if is_claimed else "another lab"
            if not taken:
                yield ports
                return
    raise RuntimeError(f"port {first} and those after it are in use ({taken}); OPENSTACK_BASE_PORT chooses others")


def _binds(claim: socket.socket, port: int) -> bool:
    try:
        claim.bind(("127.0.0.1", port))
    except OSError:
        return False
    return True


def _is_free(port: int) -> bool:
    with socket.socket() as probe:
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        return _binds(probe, port)


def lead_catalogue_to(ports: Mapping[str, int], database: MariaDB, saved_base: int) -> None:
    """Rewrite the endpoints in Keystone's catalogue to `ports`. The saved database has the ports from `saved_base` on."""
    now = {str(saved_base + number): str(ports[name]) for number, name in enumerate(NAMES)}
    updates = []
    for row in database.execute("SELECT id, url FROM keystone.endpoint").splitlines():
        own, url = row.split("\t")
        moved = re.sub(r"(?<=:)\d+(?=/|$)", lambda found: now.get(found[0], found[0]), url)
        updates.append(f"UPDATE keystone.endpoint SET url = '{moved}' WHERE id = '{own}';")
    database.execute("".join(updates))
