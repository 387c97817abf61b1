"""Types docs/getting-started.md on two hosts with a real systemd and Debian's nginx, while a client fetches pages."""

from __future__ import annotations

import re
import sys
from pathlib import Path

from standfast.lab import engine_clusters
from standfast.lab.lab_network import VIP, wait_until
from tests.packages import systems
from tests.packages.systemd_hosts import UP_S, SystemdHost, SystemdLab, documented, install_on_all, play

PAGE = "docs/getting-started.md"
FETCH = """
import http.client, sys
server = http.client.HTTPConnection(sys.argv[1], timeout=1)
server.request("GET", "/")
print(server.getresponse().read().decode())
"""
SHOP_PORT = 8080
SHOP_UNIT = f"[Service]\nExecStart=/usr/bin/python3 -m http.server --bind {VIP} --directory /var/www/html {SHOP_PORT}\n"
"""A service that can run only where the failover IP is."""


def typed(command: str) -> str:
    return documented(PAGE, command)


def init_and_join(first: SystemdHost, second: SystemdHost) -> None:
    invitation = first.must(typed("crm cluster init --vip 172.16.0.100/24") + " --yes")
    (token,) = re.findall(r"crm cluster join <<< (\S+)", invitation)
    second.must(f"echo {token} | crm cluster join --yes")
    second.must("standfast status | grep 'ha-vip.*Started'")


class FirstService:
    """The steps of the test. Each returns a description of what went wrong, or "" on success."""

    def __init__(self, lab: SystemdLab, packages: Path) -> None:
        self.lab = lab
        self.first, self.second = lab.nodes
        self.packages = packages

    def create_cluster(self) -> str:
        """the packages are installed, and init and join make a cluster"""
        install_on_all(self.lab.nodes, self.packages)
        for host in self.lab.nodes:
            host.write("/var/www/html/index.html", host.name.encode())
        init_and_join(self.first, self.second)
        return ""

    def add_nginx(self) -> str:
        """one command puts nginx behind the address, which stays where it is, and prints what the page shows"""
        watch = self.lab.watch()
        said = self.first.must(typed("crm script run service unit=nginx runs=everywhere"))
        for host in self.lab.nodes:
            host.must(typed("systemctl disable nginx"))
        if self._fetch() != self.first.name or watch.additions(0) != 1:
            return f"the address was added {watch.additions(0)} times, and the page is {self._fetch()!r}"
        is_documented = f"```text\n{said}```" in (systems.PACKAGING.parent / PAGE).read_text()
        return "" if is_documented else f"{PAGE} does not show:\n{said}"

    def break_nginx(self) -> str:
        """the address leaves a node whose nginx cannot be restarted"""
        self.first.must("echo typo > /etc/nginx/conf.d/typo.conf; systemctl kill --signal=KILL nginx")
        self._wait_for_page_from(self.second)
        self.first.must("rm /etc/nginx/conf.d/typo.conf; crm resource cleanup nginx; crm wait 60; systemctl is-active nginx")
        return ""

    def add_health_check(self) -> str:
        """the address leaves a node whose nginx runs but serves errors"""
        self.first.must(typed("crm script run followed-ip id=web check=http://127.0.0.1/") + " && crm wait 60")
        self.second.must(typed("chmod 0 /var/www/html"))
        self._wait_for_page_from(self.first)
        said = self.second.must(typed("crm doctor"), exit_code=1)
        self.second.must(typed("chmod 755 /var/www/html"))
        wait_until("doctor says OK", lambda: self.first.type("crm doctor", check=False).startswith("OK"), UP_S, 2)
        return "" if "web-check" in said else said

    def drill(self) -> str:
        """a drill passes"""
        self.first.must(typed("crm drill --probe 172.16.0.100:80").replace("crm", "crm -F"))
        return ""

    def keep_it_in_a_file(self) -> str:
        """the page's file matches the cluster, and builds it again after nginx and the check were taken out"""
        lines = re.findall(r"(?m)^script .*\n", (systems.PACKAGING.parent / PAGE).read_text())
        self.first.write("/root/cluster.crm", "".join(lines).encode())
        self.first.write("/root/address.crm", lines[0].encode())
        said = self.first.must("cd /root; " + typed("crm configure apply --check cluster.crm"))
        self.first.must("crm -w configure apply --yes /root/address.crm && ! systemctl is-active nginx")
        self.first.must("cd /root; " + typed("crm configure apply cluster.crm") + " && crm wait 60")
        self._wait_for_page_from(self.first)
        return "" if "already matches" in said else said

    def add_service_that_runs_once(self) -> str:
        """a unit is refused until both nodes have it, and then runs only with the address"""
        self.first.write("/etc/systemd/system/shop.service", SHOP_UNIT.encode())
        said = self.first.must("crm script run service unit=shop", exit_code=1)
        self.first.must("! crm configure show | grep shop")
        self.second.write("/etc/systemd/system/shop.service", SHOP_UNIT.encode())
        self.first.must("crm script run service unit=shop", exit_code=1)  # A plain pair cannot keep it to one host.
        self.first.must("crm script run service unit=shop split-brain=run-twice && systemctl is-active shop")
        self.second.must("! systemctl is-active shop")
        self._wait_for_page_from(self.first, SHOP_PORT)
        return "" if f"there is no unit shop on {self.second.name}" in said else said

    def cut_power(self) -> str:
        """after a power cut, the other host serves both pages"""
        self._wait_for_page_from(self.first)
        self.lab.silence(self.first.name)  # A host without power sends nothing, not even a TCP reset.
        self.first.do("stop")
        self._wait_for_page_from(self.second)
        self._wait_for_page_from(self.second, SHOP_PORT)
        return ""

    def _fetch(self, port: int = 80) -> str:
        return self.lab.client.run([sys.executable, "-Sc", FETCH, f"{VIP}:{port}"], check=False).stdout.strip()

    def _wait_for_page_from(self, host: SystemdHost, port: int = 80) -> None:
        wait_until(f"{host.name} serves port {port}", lambda: self._fetch(port) == host.name, UP_S, 0.5)


def try_first_service(release: str) -> int:
    with SystemdLab(list(engine_clusters.NAMES), systems.system(release, "nginx")) as lab:
        steps = FirstService(lab, systems.packages_for(release))
        return play(
            (
                steps.create_cluster,
                steps.add_nginx,
                steps.break_nginx,
                steps.add_health_check,
                steps.drill,
                steps.keep_it_in_a_file,
                steps.add_service_that_runs_once,
                steps.cut_power,
            )
        )
