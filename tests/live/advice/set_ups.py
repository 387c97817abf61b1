"""Sets up nginx or a database on hosts with systemd, as the guides say, with a client that uses the failover IP."""

from __future__ import annotations

import itertools
import re
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, closing, contextmanager
from dataclasses import dataclass
from functools import partial

from tests.live.data_faults.clients import Client
from tests.live.data_faults.cluster import NAMES, Cluster, on_each
from tests.live.data_faults.guide import Guide
from tests.live.data_faults.histories import SetUp
from tests.live.data_faults.machines import SWITCH_FOLDER, Machine, Site
from tests.live.data_faults.product import Product
from tests.live.data_faults.servers import Connection, Refused
from tests.live.data_faults.waits import Waits
from tests.live.rigs.databases import ADDRESS

LogFunction = Callable[[str], None]
_NGINX_CONF = """\
pid /run/nginx.pid;
error_log /var/log/web/error.log;
events {}
http { access_log off; keepalive_requests 1000000; server { listen 80; root /var/www/html; } }
"""


@dataclass(frozen=True, slots=True)
class Service:
    """A service on two hosts. `address`, `primitive` and `top` are resource ids, and `process` is the server's name."""

    site: Site
    nodes: Sequence[Machine]
    clients: Sequence[Client]
    address: str
    primitive: str
    top: str
    process: str
    runs_once: bool = False
    database: Cluster | None = None


class _WebServer(Connection):
    """Counts each page that arrives as an acknowledged write."""

    port = 80

    async def store(self, value: int) -> None:
        self._writer.write(b"HEAD / HTTP/1.1\r\nHost: web\r\n\r\n")
        if not (answer := await self._reader.readuntil(b"\r\n\r\n")).startswith(b"HTTP/1.1 200"):
            raise Refused(answer)


@contextmanager
def _nginx(product: Product, log: LogFunction, *, runs_once: bool) -> Iterator[Service]:
    """Yield a pair. If nginx runs once, the pair has fencing. Otherwise a health check watches each server."""
    with Site(NAMES[:2], product.layers, log) as site, closing(Client(site.clients[0], _WebServer)) as client:
        first, second = site.machines
        on_each(site.machines, Machine.wait_until_up)
        for host in site.machines:
            host.write("/etc/nginx/nginx.conf", _NGINX_CONF)
            host.write("/var/www/html/index.html", host.name)
            host.write("/var/log/web/error.log", "")
        (token,) = re.findall(r"crm cluster join <<< *(\S+)", first.must("crm cluster init --yes"))
        second.must(f"crm cluster join --yes <<< {token}")
        lines = [f"script run virtual-ip id=vip ip={ADDRESS}/24"]
        if runs_once:
            for name in NAMES[:2]:
                lines.append(f"configure primitive fence-{name} stonith:fence_lab folder={SWITCH_FOLDER} pcmk_host_list={name}")
            lines += ["configure property stonith-enabled=true", "script run service unit=nginx runs=once"]
        else:
            lines += ["script run service unit=nginx runs=everywhere", "script run followed-ip id=web check=http://127.0.0.1/"]
        first.must(" && ".join(f"crm {line}" for line in lines))
        client.start_writing([ADDRESS], itertools.count(1))
        top = "g-nginx" if runs_once else "nginx-everywhere"
        yield Service(site, site.machines, [client], "vip", "nginx", top, "nginx", runs_once)


@contextmanager
def _database(product: Product, log: LogFunction, *, name: str) -> Iterator[Service]:
    """Yield a pair with a witness."""
    with (
        Site(NAMES, product.layers, log) as site,
        closing(Cluster(site, Guide(product.guide, name), name, SetUp.WITNESS, Waits())) as cluster,
    ):
        cluster.create()
        process = cluster.server.process
        yield Service(site, cluster.nodes, cluster.clients, f"{name}-ip", name, f"{name}-clone", process, database=cluster)


SET_UPS: dict[str, Callable[[Product, LogFunction], AbstractContextManager[Service]]] = {
    "nginx-everywhere": partial(_nginx, runs_once=False),
    "nginx-once": partial(_nginx, runs_once=True),
    **{name: partial(_database, name=name) for name in ("postgresql", "mariadb", "redis")},
}
