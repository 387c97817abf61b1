"""Types docs/tutorial.md on hosts like a cloud's Ubuntu guests: netplan, systemd-networkd, and addresses from DHCP."""

from __future__ import annotations

import re
import sys
import time
from pathlib import Path

from standfast.lab import engine_clusters
from standfast.lab.lab_network import CLIENT_IP, VIP, wait_until
from tests.packages import systems
from tests.packages.systemd_hosts import UP_S, SystemdHost, SystemdLab, documented, install_on_all, play

PAGE = "docs/tutorial.md"
NETPLAN = "network: {version: 2, ethernets: {eth0: {dhcp4: true}}}\n"
RENEWAL_S = 6
DNSMASQ = (
    "dnsmasq --port=0 --no-ping --log-facility=/root/dhcp.log --dhcp-range=172.16.0.0,static,2m"
    f" --dhcp-option=option:T1,{RENEWAL_S} --dhcp-option=option:mtu,1450 --dhcp-option=option:router,{CLIENT_IP}"
    f" --dhcp-option=option:classless-static-route,10.9.0.0/16,{CLIENT_IP},0.0.0.0/0,{CLIENT_IP}"
)
"""Like Neutron's DHCP agent, but the guests renew every few seconds."""

RECONFIGURATIONS = ("networkctl renew eth0", "networkctl reconfigure eth0", "netplan apply", "systemctl restart systemd-networkd")
NTP_CONF = "disable ntp\ndisable kernel\ntos orphan 5 orphanwait 0\nrestrict default\n"
NTPD = "systemd-run setpriv --bounding-set=-sys_time ntpd -n -c /root/ntp.conf"  # It must not set this machine's clock.
ASK_FOR_THE_TIME = """
import socket, sys
line = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
line.settimeout(0.3)
line.connect((sys.argv[1], 123))
line.send(b"\\x23" + bytes(39) + b"12345678")
line.recv(99)
"""


def typed(command: str) -> str:
    return documented(PAGE, command)


class Guests:
    """The steps of the test. Each returns a description of what went wrong, or "" on success."""

    def __init__(self, lab: SystemdLab, packages: Path) -> None:
        self.lab = lab
        self.first, self.second = lab.nodes
        self.server = lab.others["dhcp"]
        self.packages = packages
        self.routes: dict[str, list[str]] = {}

    def lease_addresses(self) -> str:
        """the guests get their addresses and routes from DHCP"""
        hosts = [f"--dhcp-host={host.must('cat /sys/class/net/eth0/address').strip()},{host.address}" for host in self.lab.nodes]
        self.server.type(" ".join((DNSMASQ, *hosts)))
        for host in self.lab.nodes:
            host.write("/etc/netplan/50-cloud-init.yaml", NETPLAN.encode(), 0o600)
            host.must("ln -sf /bin/true /usr/bin/udevadm")  # netplan calls it, but no udev runs in a namespace.
            host.must("ip -4 address flush eth0; netplan generate; systemctl start systemd-networkd")
            wait_until("DHCP has answered", lambda host=host: "default via" in host.must("ip route"), UP_S, 0.5)
            self.routes[host.name] = self._routes(host)
        return ""

    def create_cluster(self) -> str:
        """the tutorial's files and commands make a cluster with a failover IP"""
        install_on_all(self.lab.nodes, self.packages)
        self.first.must(typed("corosync-keygen"))
        self.second.write("/etc/corosync/authkey", self.first.read_bytes("/etc/corosync/authkey"), 0o400)
        files = re.findall(r"```text file=(\S+)\n(.*?)```", (systems.PACKAGING.parent / PAGE).read_text(), re.DOTALL)
        for host in self.lab.nodes:
            for path, text in files:
                host.write(path, text.encode())
            host.must(typed("systemctl enable --now standfast-engine standfast"))
        self._wait_until_settled()
        self.first.must(typed("crm configure load update /etc/corosync/ha-vip.crm"))
        self.lab.probe().wait_steady(UP_S)
        return ""

    def renew(self) -> str:
        """three renewals of each guest's DHCP lease leave the address alone"""
        watch, begun_s, before = self.lab.watch(), time.monotonic(), self._acknowledgements()
        wait_until("the guests renew", lambda: self._acknowledgements() >= before + 6, UP_S, 1)
        return f"the address was added {count} times" if (count := watch.additions(begun_s + 1)) else self._damage()

    def reconfigure(self) -> str:
        """each way to reconfigure the network leaves one holder, and the guests' routes as they were"""
        probe = self.lab.probe()
        for prefix in (32, 24):
            self.first.must(f"crm -w resource param ha-vip set cidr_netmask {prefix}")
            for command in RECONFIGURATIONS:
                for host in sorted(self.lab.nodes, key=SystemdHost.holds):
                    holder, begun_s = probe.wait_steady(UP_S), time.monotonic()
                    host.must(command)
                    time.sleep(3)
                    self._wait_until_settled()
                    what = f"/{prefix}, {command} on the {'holder' if host.name == holder else 'standby'}"
                    systems.say(f"     {what}: outage {probe.outage_s(begun_s):.2f} s, served by {probe.served_by(begun_s)}")
                    if damage := self._damage():
                        return f"{what}: {damage}"
        return ""

    def serve_time(self) -> str:
        """ntpd answers on the address within 5 s of a move"""
        standby = min(self.lab.nodes, key=SystemdHost.holds)
        standby.write("/root/ntp.conf", NTP_CONF.encode())
        standby.must(NTPD)
        wait_until("ntpd runs", lambda: self._tells_time(standby.address), UP_S, 0.5)
        standby.must(f"crm resource migrate ha-vip {standby.name}")
        wait_until("the address has moved", standby.holds, UP_S)
        systems.say(f"     it answers after {wait_until('ntpd answers', lambda: self._tells_time(VIP), 5):.1f} s")
        standby.must(typed("crm resource unmigrate ha-vip"))
        return ""

    def start_before_dhcp(self) -> str:
        """a node that starts before DHCP has answered joins afterwards"""
        standby = min(self.lab.nodes, key=SystemdHost.holds)
        standby.must("systemctl stop standfast standfast-engine systemd-networkd.socket systemd-networkd; ip -4 addr flush eth0")
        standby.must("systemctl start --no-block standfast-engine standfast; sleep 5; systemctl start systemd-networkd")
        self._wait_until_settled()
        return self._damage()

    def cut_cable(self) -> str:
        """the address leaves a guest that is unplugged, and stays away when that guest has its lease again"""
        probe = self.lab.probe()
        lost = probe.wait_steady(UP_S)
        self.lab.cut(lost)
        successor = probe.wait_steady(UP_S, not_from=lost)
        time.sleep(3)
        self.lab.heal(lost)
        self._wait_until_settled()
        return self._damage() or ("" if self.lab.holders() == [successor] else "the address has moved back")

    def _acknowledgements(self) -> int:
        return self.server.read("/root/dhcp.log").count("DHCPACK")

    def _routes(self, host: SystemdHost) -> list[str]:
        """Return the routes without their metrics, one of which networkd itself drops when it is restarted."""
        return sorted(re.sub(r" metric \d+", "", host.must("ip -4 route")).splitlines())

    def _tells_time(self, address: str) -> bool:
        return self.lab.client.run([sys.executable, "-Sc", ASK_FOR_THE_TIME, address], check=False).returncode == 0

    def _wait_until_settled(self) -> None:
        online = f"Online: [ {self.first.name} {self.second.name} ]"
        try:
            for host in self.lab.nodes:
                wait_until("both are online", lambda host=host: online in host.type("crm_mon -1", check=False), UP_S, 0.5)
        except TimeoutError:
            for host in self.lab.nodes:
                systems.say(host.type("ip -4 -brief address; journalctl --no-pager -n 60", check=False))
            raise
        self.first.must("crm wait 60")

    def _damage(self) -> str:
        if len(holders := self.lab.holders()) != 1:
            return f"the holders are {holders}"
        for host in self.lab.nodes:
            if (routes := self._routes(host)) != self.routes[host.name]:
                return f"{host.name} had the routes {self.routes[host.name]}, and now has {routes}"
            if f"src {host.address} " not in (route := host.must(f"ip route get {CLIENT_IP}")):
                return f"{host.name} does not send from its own address: {route}"
        status = self.first.must("crm_mon -1f")
        return status if "Failed" in status or "fail-count" in status else ""


def try_guest(release: str) -> int:
    with SystemdLab(list(engine_clusters.NAMES), systems.system(release, "guest"), others=("dhcp",)) as lab:
        steps = Guests(lab, systems.packages_for(release))
        return play(
            (
                steps.lease_addresses,
                steps.create_cluster,
                steps.renew,
                steps.reconfigure,
                steps.serve_time,
                steps.start_before_dhcp,
                steps.cut_cable,
            )
        )
