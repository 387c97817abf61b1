"""Tests the migration and the rollback of docs/from-keepalived.md, while a client polls the failover IP.

The two hosts run Debian's keepalived and a real systemd.
"""

from __future__ import annotations

import re
import shutil
import time
from pathlib import Path

from standfast.lab import engine_clusters
from standfast.lab.lab_network import VIP, wait_until
from tests.packages import systems
from tests.packages.procedure_site import Site
from tests.packages.systemd_hosts import UP_S, SystemdHost, SystemdLab, documented, play
from tests.packages.systems import say

GAP_S_MAX = 0.1
ROLLBACK_GAP_S_MAX = 4.0
"""keepalived becomes MASTER after three advertisements and its skew time, which is below 1 s."""

SECOND_IP = "172.16.0.101"
CONF_PATH = "/etc/keepalived/keepalived.conf"
CONF = """\
global_defs {{
  router_id {name}
  script_user root
}}
vrrp_instance web {{
  state BACKUP
  interface eth0
  virtual_router_id 51
  priority {priority}
  advert_int 1
  virtual_ipaddress {{
    {address}/24
  }}
  notify /usr/local/bin/notify
}}
"""
NOTIFY = b'#!/bin/sh\necho "$3" >> /var/tmp/notified\n'


def typed(command: str) -> str:
    return documented("docs/from-keepalived.md", command)


class Keepalived:
    """The steps of the keepalived test. Each returns a description of what went wrong, or "" on success."""

    def __init__(self, lab: SystemdLab, packages: Path, *, keeps_keepalived: bool = False) -> None:
        self.lab = lab
        self.holder, self.standby = lab.nodes
        self.packages = packages
        self.probe = lab.probe()
        self.keeps_keepalived = keeps_keepalived

    def start_keepalived(self) -> str:
        """keepalived has the address on the first host, and the packages are installed"""
        for host, priority in ((self.holder, 150), (self.standby, 100)):
            host.write("/usr/local/bin/notify", NOTIFY, 0o755)
            host.write("/var/tmp/notified", b"", 0o666)
            host.write(CONF_PATH, CONF.format(name=host.name, priority=priority, address=VIP).encode())
            host.must("systemctl enable --now keepalived")
            shutil.copytree(self.packages, host.root / "root/dist")
            host.must(f"{documented('README.md', 'apt-get install ./dist/*.deb')} -y")
        wait_until("the first host has the address", lambda: self.lab.holders() == [self.holder.name], UP_S, 0.2)
        return ""

    def migrate(self) -> str:
        """the steps of the migration: no gap, and the notify script's last word on the active host is MASTER"""
        self._import(typed("standfast import keepalived.conf lb2=OTHER-HOST.conf > web.crm"), CONF_PATH)
        self.probe.wait_steady(UP_S)
        since_s = time.monotonic()
        join = re.search(r"crm cluster join <<< (\S+)", self.holder.must(typed("crm cluster init") + " --yes"))
        if join is None:
            return "crm cluster init printed no command for the other host"
        self.standby.must(f"echo {join[1]} | crm cluster join --yes")
        self.holder.must(typed("crm configure load update web.crm"))
        for host in self.lab.nodes:
            host.must(f"sed -i 's/notify /#notify /' {CONF_PATH} && {typed('systemctl reload keepalived')}")
        for host in (self.standby, self.holder):
            self._end_vrrp(host)
            host.must(f"sed -i 's/#notify /notify /' {self._source}")
        return self._faults_since(since_s, GAP_S_MAX)

    def import_again(self) -> str:
        """a second import adds an address"""
        for host in self.lab.nodes:
            host.must(f"sed -i 's|{VIP}/24|&\\n    {SECOND_IP}/24|' {self._source}")
        self._import(typed("standfast import --apply keepalived.conf lb2=OTHER-HOST.conf"), self._source)
        wait_until("the first host has the new address", lambda: self.holder.holds(SECOND_IP), UP_S, 0.2)
        return ""

    @property
    def _source(self) -> str:
        """The file that has the VRRP instances after the migration."""
        return f"{CONF_PATH}.vrrp" if self.keeps_keepalived else CONF_PATH

    def _import(self, command: str, path: str) -> None:
        self.holder.write("/root/OTHER-HOST.conf", self.standby.read_bytes(path))
        self.holder.must(command.replace("keepalived.conf", path).replace("lb2", self.standby.name))

    def _end_vrrp(self, host: SystemdHost) -> None:
        if not self.keeps_keepalived:
            host.must(typed("systemctl disable --now keepalived"))
            return
        lines = (
            typed("cd /etc/keepalived"),
            typed("mv -n keepalived.conf keepalived.conf.vrrp"),
            typed("standfast import --without-vrrp keepalived.conf.vrrp > keepalived.conf"),
            typed("systemctl reload keepalived"),
        )
        host.must(" && ".join(lines))

    def roll_back(self) -> str:
        """the steps of the rollback: keepalived has the address on the same host, and Standfast stays off"""
        since_s = time.monotonic()
        self.holder.must(typed("crm configure property maintenance-mode=true"))
        for host in (self.holder, self.standby):
            host.must(typed("crm cluster stop"))
        for host in (self.holder, self.standby):
            if self.keeps_keepalived:
                host.must(f"{typed('cd /etc/keepalived')} && {typed('mv keepalived.conf.vrrp keepalived.conf')}")
            host.must(f"{typed('systemctl enable keepalived')} && {typed('systemctl restart keepalived')}")
        for host in self.lab.nodes:
            host.must(typed("crm --force cluster remove HOST").replace("HOST", host.name))
            host.must("! systemctl is-enabled standfast standfast-engine && ! systemctl is-active standfast standfast-engine")
        if wrong := self._faults_since(since_s, ROLLBACK_GAP_S_MAX):
            return wrong

        self.holder.must("systemctl stop keepalived")
        wait_until("keepalived fails over", lambda: self.lab.holders() == [self.standby.name], 10, 0.2)
        self.holder.must("systemctl start keepalived")
        return ""

    def night(self) -> str:
        """a client is served after a reboot of all hosts, and after a power cut of the holder"""
        site = Site(self.lab)
        site.has_cluster = self.holder.type("systemctl is-active standfast", check=False) == "active\n"
        for host in self.lab.nodes:
            site.publish_name(host)
            host.must("systemctl enable --now nginx")
        wrong = site.night()
        self.probe = self.lab.probe()
        wait_until("the preferred host has the address", lambda: self.lab.holders() == [self.holder.name], UP_S, 0.2)
        self.probe.wait_steady(UP_S)
        return wrong

    def _faults_since(self, since_s: float, gap_s_max: float) -> str:
        time.sleep(8)  # This is longer than an address's lease, and longer than keepalived's election.
        self.probe.wait_steady(UP_S)
        gap_s = self.probe.unanswered_s(since_s) or 9.0
        say(f"     unanswered for {gap_s * 1000:.0f} ms at most")
        served_by, notified = self.probe.served_by(since_s), self.holder.read("/var/tmp/notified").split()
        if gap_s <= gap_s_max and served_by == self.lab.holders() == [self.holder.name] and notified[-1] == "MASTER":
            return ""
        return f"gap {gap_s:.3f} s, served by {served_by}, held by {self.lab.holders()}, notified of {notified}"


def try_keepalived(release: str) -> int:
    with SystemdLab(list(engine_clusters.NAMES), systems.system(release, "procedures")) as lab:
        steps = Keepalived(lab, systems.packages_for(release))
        return play((steps.start_keepalived, steps.migrate, steps.night, steps.roll_back, steps.night))


def try_beside_keepalived(release: str) -> int:
    with SystemdLab(list(engine_clusters.NAMES), systems.system(release, "procedures")) as lab:
        steps = Keepalived(lab, systems.packages_for(release), keeps_keepalived=True)
        forward = (steps.start_keepalived, steps.migrate, steps.night, steps.import_again, steps.night)
        return play((*forward, steps.roll_back, steps.night, steps.migrate, steps.night))
