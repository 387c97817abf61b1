"""Uses the web page of two hosts with a real systemd from a client's browser: over TLS, as root and under access rules."""

from __future__ import annotations

import contextlib
import re
import sys
import tempfile
from pathlib import Path

from standfast.lab import engine_clusters
from standfast.lab.lab_network import VIP, wait_until
from tests.live.rigs import chromium
from tests.packages import systems
from tests.packages.systemd_hosts import UP_S, SystemdLab, documented, install_on_all, play
from tests.packages.try_first_service import FETCH, init_and_join

PAGE = "docs/monitoring.md"
PRINT_FINGERPRINT = """
import hashlib, ssl, sys
print(hashlib.sha256(ssl.PEM_cert_to_DER_cert(ssl.get_server_certificate((sys.argv[1], 7630)))).hexdigest())
"""
ACCESS_RULES = (
    "role operator read xpath:/cib write ref:nginx-everywhere",
    "acl_target alice operator",
    "property enable-acl=true",
)


class WebPage:
    """The steps of the test. Each returns a description of what went wrong, or "" on success."""

    def __init__(self, lab: SystemdLab, packages: Path, browser: chromium.Chromium) -> None:
        self.lab, self.packages, self.browser = lab, packages, browser
        self.first, self.second = lab.nodes

    def enable_on_loopback(self) -> str:
        """the page is off until it is enabled, and then listens only on loopback"""
        install_on_all(self.lab.nodes, self.packages)
        init_and_join(self.first, self.second)
        self.first.must("! systemctl is-active standfast-web")
        self.first.must(documented(PAGE, "crm web enable") + " && systemctl is-enabled standfast-web")
        link = self.first.must(documented(PAGE, "crm web open"))
        listeners = re.findall(r"(\S+):7630 ", self.first.must("ss -ltn"))
        is_local = listeners and {*listeners} <= {"127.0.0.1", "[::1]"}
        return "" if is_local and "http://localhost:7630/#" in link else f"{link}{listeners}"

    def enable_with_tls(self) -> str:
        """with an address, it serves the certificate whose fingerprint crm prints"""
        said = self.first.must(f"crm web enable {self.first.address} && crm web open 2>&1")
        served = self.lab.client.run([sys.executable, "-Sc", PRINT_FINGERPRINT, self.first.address]).stdout.strip()
        return "" if served in said.replace(":", "").lower() else f"{served} is not in:\n{said}"

    def add_nginx_by_its_form(self) -> str:
        """the form of the script refuses a unit that does not exist, and puts nginx behind the address"""
        for host in self.lab.nodes:
            host.write("/var/www/html/index.html", host.name.encode())
        tab = self._log_in("root")
        tab.click("Add a resource or constraint …")
        tab.click("service")
        tab.fill("field-unit", "ngnix")
        tab.fill("field-runs", "everywhere")
        tab.click("Preview …")
        tab.wait(f"there is no unit ngnix on {self.first.name} and {self.second.name}")
        tab.fill("field-unit", "nginx")
        tab.click("Preview …")
        tab.wait("What will happen", f"nginx starts on {self.first.name}")
        tab.click("Commit")
        tab.click("Back to the cluster")
        tab.wait("All services are running", "2 of 2\nresources running")
        wait_until(
            "the client is served", lambda: self.lab.client.run([sys.executable, "-Sc", FETCH, VIP], check=False).stdout, UP_S
        )
        return ""

    def act_under_access_rules(self) -> str:
        """a user changes what the access rules allow, and is refused the rest before anything is committed"""
        self.first.must(" && ".join(["useradd -G haclient alice", *(f"crm configure {rule}" for rule in ACCESS_RULES)]))
        tab = self._log_in("alice")
        for label in ("ha-vip", "Stop ha-vip …"):
            tab.click(label)
        tab.wait("Permission denied")
        for label in ("Back to the cluster", "nginx-everywhere", "Stop nginx-everywhere …"):
            tab.click(label)
        tab.wait("nginx stops on")
        tab.click("Stop nginx-everywhere")
        tab.wait("Done")
        self.second.must("crm wait 60 && ! systemctl is-active nginx")
        return ""

    def disable(self) -> str:
        """an open tab says that it is stale once the page is disabled"""
        tab = self._log_in("root")
        self.first.must("crm web disable && ! systemctl is-enabled standfast-web")
        tab.wait(f"No connection to {self.first.name}", "The state is unknown")
        return ""

    def _log_in(self, user: str) -> chromium.Tab:
        tab = self.browser.tab()
        tab.call("Security.setIgnoreCertificateErrors", ignore=True)
        tab.open(re.findall(r"https://\S+", self.first.must(f"cd /; runuser -u {user} -- crm web open"))[0])
        tab.wait(user, "Log out", VIP)
        return tab


def try_web_page(release: str) -> int:
    with (
        SystemdLab(list(engine_clusters.NAMES), systems.system(release, "nginx")) as lab,
        tempfile.TemporaryDirectory() as folder,
    ):
        at_client = ("nsenter", "-t", str(lab.client.pid), "-n")
        with contextlib.closing(chromium.Chromium(Path(folder) / "profile", at_client)) as browser:
            steps = WebPage(lab, systems.packages_for(release), browser)
            return play(
                (
                    steps.enable_on_loopback,
                    steps.enable_with_tls,
                    steps.add_nginx_by_its_form,
                    steps.act_under_access_rules,
                    steps.disable,
                )
            )
