"""Hosts with a real systemd that serve a page, and the night that every procedure of the manual must survive."""

from __future__ import annotations

import re
import sys
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

from standfast.lab.lab_network import VIP, switch_port_name, wait_until
from tests.packages import rebooting_hosts
from tests.packages.systemd_hosts import UP_S, SystemdHost, SystemdLab, documented
from tests.packages.try_first_service import FETCH

NAMES = ("test-node-1", "test-node-2", "test-node-3", "test-node-4")
KEEPALIVED_ELECTION_S = 5
CONF = "/etc/corosync/corosync.conf"


def on_each(hosts: Sequence[SystemdHost], action: Callable[[SystemdHost], object]) -> None:
    with ThreadPoolExecutor() as pool:
        list(pool.map(action, hosts))


def _end_responder(host: SystemdHost) -> None:
    """End the program that answers a lab's probe. It runs outside the host, and would keep its network alive."""
    if host.responder is not None:
        host.responder.kill()
        host.responder.wait()
        host.responder = None


class Site:
    """`nodes` are the hosts that can serve the page, and `voters` the other hosts that belong to the cluster.

    `install` puts the product on a new host. `has_cluster` is False while keepalived holds the address.
    """

    def __init__(self, lab: SystemdLab, install: Callable[[SystemdHost], None] = lambda _host: None) -> None:
        self.lab = lab
        self.nodes = list(lab.nodes)
        self.voters: list[SystemdHost] = []
        self.has_cluster = True
        self._install = install

    def set_up(self, runs: str = "once") -> None:
        """Follow Getting started on the first two nodes."""
        first, second = self.nodes[:2]
        on_each(self.nodes, self._prepare)
        self.join(second, first.must(documented("docs/getting-started.md", "crm cluster init --vip 172.16.0.100/24") + " --yes"))
        first.must(f"crm script run service unit=nginx runs={runs}")
        first.must("crm -w script run followed-ip id=web check=http://127.0.0.1/")

    def new_host(self, name: str, address: str) -> SystemdHost:
        """Return a freshly installed host, which may take the place of one that is gone."""
        if old := self.lab.hosts.get(name):
            assert isinstance(old, SystemdHost)
            self.lab._open.remove(old)
            old.close()
            self.lab.switch.run(["ip", "link", "del", switch_port_name(name, 0)], check=False)
        host = self.lab.hosts[name] = self.lab._create_host(name, address)
        assert isinstance(host, SystemdHost)
        self._prepare(host)
        return host

    def _prepare(self, host: SystemdHost) -> None:
        self._install(host)
        self.publish_name(host)
        rebooting_hosts.wait_for_card_at_boot(host)

    @staticmethod
    def publish_name(host: SystemdHost) -> None:
        host.write("/var/www/html/index.html", host.name.encode())

    @staticmethod
    def join(host: SystemdHost, invitation: str, options: str = "") -> None:
        token = re.findall(r"crm cluster join <<< (\S+)", invitation)[0]
        host.must(f"echo {token} | crm cluster join --yes {options}")

    def server(self) -> str:
        """Return the name of the host whose page a client gets, or "" if it gets none."""
        page = self.lab.client.run([sys.executable, "-Sc", FETCH, f"{VIP}:80"], check=False).stdout.strip()
        return page if page in self.lab.hosts else ""

    def wait_until_served(self, when: str, but_not_by: str = "") -> SystemdHost:
        servers: list[SystemdHost] = []

        def is_served() -> bool:
            name = self.server()
            servers.extend(host for host in self.nodes if host.name == name != but_not_by)
            return bool(servers)

        try:
            wait_until(f"a client is served {when}", is_served, UP_S, 0.5)
        except TimeoutError as fault:
            running = (host for host in self.nodes if Path(f"/proc/{host.pid}").exists())
            said = (f"{host.name}: {host.type('crm doctor', check=False)}" for host in running)
            raise TimeoutError("\n".join((str(fault), *said))) from None
        return servers[0]

    def wait_until_online(self) -> None:
        if not self.has_cluster:
            time.sleep(KEEPALIVED_ELECTION_S)
            return
        online = f"Online: [ {' '.join(sorted(host.name for host in self.nodes))} ]"
        wait_until("all nodes are online", lambda: online in self.nodes[0].type("crm_mon -1", check=False), UP_S, 2)
        self.nodes[0].must("crm_resource --wait --timeout 60s")

    def wait_until_doctor_is_content(self) -> None:
        doctor = partial(self.nodes[0].type, "crm doctor", check=False)
        try:
            wait_until("doctor says OK", lambda: doctor().startswith("OK"), UP_S, 2)
        except TimeoutError as fault:
            raise TimeoutError(f"{fault}\n{doctor()}") from None

    def wait_for_qnetd(self) -> None:
        def is_connected() -> bool:
            line = documented("docs/third-vote.md", "corosync-qdevice-tool -s")
            return all(re.search(r"State:\s+Connected", host.type(line, check=False)) for host in self.nodes)

        wait_until("all nodes are connected to qnetd", is_connected, UP_S, 1)

    def cut_power(self, host: SystemdHost) -> None:
        self.lab.silence(host.name)  # A host without power sends nothing, not even a TCP reset.
        host.do("stop")

    def boot(self, *hosts: SystemdHost) -> None:
        on_each(hosts, lambda host: rebooting_hosts.boot(self.lab, host))

    @staticmethod
    def shut_down(host: SystemdHost) -> None:
        rebooting_hosts.shut_down(host)

    def reboot(self, host: SystemdHost) -> None:
        self.shut_down(host)
        self.boot(host)

    def night(self) -> str:
        """Reboot all hosts, and then cut the holder's power. Raise TimeoutError unless a client is served after each."""
        self.wait_until_served("after the procedure")
        for host in self.nodes:
            _end_responder(host)
        on_each(self.nodes, rebooting_hosts.shut_down)
        on_each(self.voters, rebooting_hosts.shut_down)
        self.boot(*self.nodes, *self.voters)
        self.wait_until_served("after a reboot of all hosts")
        self.wait_until_online()
        if self.voters and "model: net" in self.nodes[0].read(CONF):
            self.wait_for_qnetd()  # Without the server, the survivor cannot know that it has missed nothing.

        holder = self.wait_until_served("once all nodes are online")
        self.cut_power(holder)
        if len(self.nodes) > 1:
            self.wait_until_served("after a power cut of the holder", but_not_by=holder.name)
        self.boot(holder)
        self.wait_until_served("once the holder is back")
        self.wait_until_online()
        return ""
