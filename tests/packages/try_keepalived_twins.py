"""Takes pairs through their whole life under systemd: migrate, reboot both, fail over, roll back, fail over, migrate again.

Each pair has a twin that keeps keepalived and meets the same faults. After each step, both must have the same holders, and their
scripts must have heard the same states last. Together, the pairs type each command of docs/from-keepalived.md.
"""

from __future__ import annotations

import re
import time
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import NamedTuple, TypeVar

from standfast.lab.lab_network import wait_until
from tests.live.rigs.keepalived_twins import block
from tests.packages import rebooting_hosts, systems
from tests.packages.systemd_hosts import SystemdHost, SystemdLab, documented, install_on_all, play
from tests.packages.try_keepalived import CONF_PATH, typed

CALLS = "/var/tmp/calls"
SCRIPTS = {
    "/usr/local/bin/tell": f'echo "$2 $3" >>{CALLS}',
    "/usr/local/bin/alive": "test ! -e /run/dead",
    "/usr/local/bin/give-up": """\
case $(cat /run/dead 2>/dev/null) in
  systemctl) systemctl stop keepalived ;;
  killall) killall keepalived ;;
  init) /etc/init.d/keepalived stop ;;
esac""",
}
QUIET_S = 6.0
"""keepalived has settled if nothing has changed for this long: two runs of a check, and three adverts."""
ALIKE_S_MAX = 90.0
"""How long Standfast may take to match keepalived. After a boot, a host takes nothing back for a minute."""
START_TIMEOUT_S = 10
"""How long systemd waits for keepalived to report that it is ready. The default of 90 s would only make the test longer."""

Item = TypeVar("Item")


def instance(number: int, priority: int, *lines: str, addresses: Iterable[str] = ()) -> str:
    ips = block("virtual_ipaddress", *addresses) if addresses else ""
    own = (
        "state BACKUP",
        "interface eth0",
        f"virtual_router_id {number}",
        f"priority {priority}",
        block("track_script", "check"),
    )
    return block(f"vrrp_instance web{number}", *own, ips, *lines)


def stops_keepalived(is_first: bool, more_addresses: tuple[str, ...]) -> str:
    """The second host has no global_defs, so nothing of its file would remain without VRRP."""
    head = block("global_defs", "router_id web") if is_first else ""
    check = block("vrrp_script check", "script /usr/local/bin/give-up", "interval 1", "timeout 5")
    return head + check + instance(1, 150 if is_first else 100, addresses=("172.16.0.100/24", *more_addresses))


def runs_scripts(is_first: bool, more_addresses: tuple[str, ...]) -> str:
    """The third instance is at home on the second host."""
    tell, (priority, reverse) = "notify /usr/local/bin/tell", (150, 100) if is_first else (100, 150)
    routing = block("virtual_routes", "10.9.0.0/24 via 172.16.0.1") + block("virtual_rules", "from 10.9.1.0/24 table 9")
    return (
        block("global_defs", "script_user root")
        + block("vrrp_script check", "script /usr/local/bin/alive", "interval 1", "timeout 5")
        + instance(1, priority, tell, addresses=("172.16.0.100/24", *more_addresses))
        + instance(2, priority, tell)
        + instance(3, reverse, routing, addresses=("172.16.0.103/24",))
    )


class Site(NamedTuple):
    """The function that returns a host's keepalived.conf, and the words in /run/dead that make its check fail."""

    conf: Callable[[bool, tuple[str, ...]], str]
    failures: tuple[str, ...]
    keeps_keepalived: bool


SITES_BY_PART = {
    "twins-stop": Site(stops_keepalived, ("systemctl", "killall", "init"), keeps_keepalived=True),
    "twins-notify": Site(runs_scripts, ("dead",), keeps_keepalived=False),
}


def at_once(action: Callable[[Item], object], items: Iterable[Item]) -> None:
    with ThreadPoolExecutor() as threads:
        list(threads.map(action, items))


def observe(lab: SystemdLab) -> list[list[str]]:
    """Return each host's virtual addresses, routes and rules, and the last state that each of its scripts has heard."""
    seen = []
    for host in lab.nodes:
        shown = host.type("ip -o addr; ip route; ip rule")
        held = re.findall(r"172\.16\.0\.1\d\d/24|10\.9\.\d\.0/24", shown)
        states = dict(line.split() for line in host.read(CALLS).splitlines())
        seen.append(sorted((*held, *(f"{name} {state}" for name, state in states.items()))))
    return seen


class Twins:
    """The steps for one site. Each returns a description of what went wrong, or "" on success."""

    def __init__(self, site: Site, theirs: SystemdLab, ours: SystemdLab, packages: Path) -> None:
        self.site, self.theirs, self.ours, self.packages = site, theirs, ours, packages
        self.labs = (theirs, ours)
        self.first, self.second = ours.nodes
        self.source = "keepalived.conf.vrrp" if site.keeps_keepalived else "keepalived.conf"

    def start_keepalived(self) -> str:
        """keepalived runs in both pairs"""
        install_on_all(self.ours.nodes, self.packages)
        for lab in self.labs:
            for host in lab.nodes:
                for path, body in SCRIPTS.items():
                    host.write(path, f"#!/bin/sh\n{body}\n".encode(), 0o755)
                host.write(CALLS, b"", 0o666)
                host.write(CONF_PATH, self.site.conf(host is lab.nodes[0], ()).encode())
                sooner = f"[Service]\nTimeoutStartSec={START_TIMEOUT_S}\n"
                host.write("/etc/systemd/system/keepalived.service.d/sooner.conf", sooner.encode())
                host.must("systemctl daemon-reload && systemctl enable --now keepalived")
        return self._differences(self.first)

    def migrate(self) -> str:
        """the migration changes no holder, and runs no script for a MASTER"""
        heard = self.first.read(CALLS)
        self._copy_second_file("keepalived.conf")
        self._in_folder(self.first, typed("standfast import keepalived.conf lb2=OTHER-HOST.conf > web.crm"))
        join = re.findall(r"crm cluster join <<< (\S+)", self.first.must(typed("crm cluster init") + " --yes"))
        self.second.must(f"echo {join[0]} | crm cluster join --yes")
        for command in re.findall(r"that is MASTER .*: (touch .*)", self.first.read("/etc/keepalived/web.crm")):
            self.first.must(command)
        self._in_folder(self.first, typed("crm configure load update web.crm"))
        self.first.must("crm wait")
        has_scripts = "notify" in self.first.read(CONF_PATH)
        for host in self.ours.nodes if has_scripts else ():
            host.must(f"sed -i 's/notify /#notify /' {CONF_PATH} && {typed('systemctl reload keepalived')}")
        for host in (self.second, self.first):
            self._end_vrrp(host)
            self._in_folder(host, f"sed -i 's/#notify /notify /' {self.source}")
        return self._differences(self.first) or self._calls_since(heard)

    def _end_vrrp(self, host: SystemdHost) -> None:
        if not self.site.keeps_keepalived:
            host.must(typed("systemctl disable --now keepalived"))
            return
        self._in_folder(host, typed("mv -n keepalived.conf keepalived.conf.vrrp"))
        self._in_folder(host, typed("standfast import --without-vrrp keepalived.conf.vrrp > keepalived.conf"))
        host.must(typed("systemctl reload keepalived"))

    def follow_doctor(self) -> str:
        """doctor notices the file that release 0.7.0 left, and its commands mend it"""
        for host in self.ours.nodes:
            host.must(f"sed -i '/^#/,$d' {CONF_PATH} && systemctl reload keepalived")
            said = host.type(documented("CHANGELOG.md", "crm doctor"), check=False)
            commands = re.findall(r"(printf .*keepalived.conf|systemctl \S+ keepalived)", said)
            if len(commands) != 2:
                return said
            host.must(" && ".join(commands))
            if "after a reboot" in (said := host.type("crm doctor", check=False)):
                return said
        return self._differences(self.first)

    def import_again(self) -> str:
        """a second import adds an address, and runs no script"""
        heard = self.first.read(CALLS)
        for lab, name in ((self.theirs, "keepalived.conf"), (self.ours, self.source)):
            for host in lab.nodes:
                host.write(f"/etc/keepalived/{name}", self.site.conf(host is lab.nodes[0], ("172.16.0.101/24",)).encode())
        at_once(lambda host: host.must("systemctl reload keepalived"), self.theirs.nodes)
        self._copy_second_file(self.source)
        command = typed("standfast import --apply keepalived.conf lb2=OTHER-HOST.conf")
        self._in_folder(self.first, command.replace("keepalived.conf", self.source))
        return self._differences(self.first) or self._calls_since(heard)

    def reboot(self) -> str:
        """both hosts reboot"""
        hosts = [(lab, host) for lab in self.labs for host in lab.nodes]
        at_once(lambda pair: rebooting_hosts.shut_down(pair[1]), hosts)
        at_once(lambda pair: rebooting_hosts.boot(*pair), hosts)
        time.sleep(START_TIMEOUT_S)
        return self._differences(self.first)

    def fail_over(self) -> str:
        """each way to fail moves the addresses, and the repair brings them back"""
        for failure in self.site.failures:
            for lab in self.labs:
                lab.nodes[0].must(f"echo {failure} >/run/dead")
            if wrong := self._differences(self.second):
                return f"after {failure}: {wrong}"
            for lab in self.labs:
                # A check that is still stopping keepalived would cancel the start.
                lab.nodes[0].must("rm /run/dead" + " && sleep 2 && systemctl start keepalived" * self.site.keeps_keepalived)
            if wrong := self._differences(self.first):
                return f"after the repair of {failure}: {wrong}"
        return ""

    def roll_back(self) -> str:
        """the rollback changes no holder"""
        self.first.must(typed("crm configure property maintenance-mode=true"))
        for host in self.ours.nodes:
            host.must(typed("crm cluster stop"))
        for command in re.findall(r"^# +(ip .*)", self.first.read("/etc/keepalived/web.crm"), re.MULTILINE):
            self.second.must(command)
        for host in self.ours.nodes:
            if self.site.keeps_keepalived:
                self._in_folder(host, typed("mv keepalived.conf.vrrp keepalived.conf"))
            host.must(f"{typed('systemctl enable keepalived')} && {typed('systemctl restart keepalived')}")
        for host in self.ours.nodes:
            host.must(typed("crm --force cluster remove HOST").replace("HOST", host.name))
            host.must(typed("rm -f /run/resource-agents/Dummy-*.state"))
        return self._differences(self.first)

    def find_leftovers(self) -> str:
        """the rollback has left no unit and no state behind"""
        for host in self.ours.nodes:
            # The keeper ends by itself a minute after the manager.
            units = partial(host.type, "systemctl list-units --state=active --plain --no-legend 'standfast*'")
            wait_until(f"no unit of Standfast runs on {host.name}", lambda units=units: not units().strip(), ALIKE_S_MAX, 1)
            if left := host.type("find /etc/systemd/system -name 'standfast*'; ls -A /var/lib/standfast").strip():
                return f"left on {host.name}: {left}"
        return self._differences(self.first)

    def pause_and_resume(self) -> str:
        """a cluster that was only stopped warns of maintenance mode, and serves once that has ended"""
        self.first.must(typed("crm configure property maintenance-mode=true"))
        for verb in ("stop", "start"):
            at_once(lambda host, verb=verb: host.must(f"crm cluster {verb}"), self.ours.nodes)
        wait_until("both hosts are online", lambda: "lb1 lb2" in self.first.type("crm_mon -1", check=False), ALIKE_S_MAX, 1)
        if "maintenance mode" not in (said := self._in_folder(self.first, typed("crm configure load update web.crm"))):
            return said
        self.first.must(typed("crm configure property maintenance-mode=false"))
        return self._differences(self.first)

    def _in_folder(self, host: SystemdHost, command: str) -> str:
        return host.must(f"{typed('cd /etc/keepalived')} && {command}")

    def _copy_second_file(self, name: str) -> None:
        self.first.write("/etc/keepalived/OTHER-HOST.conf", self.second.read_bytes(f"/etc/keepalived/{name}"))

    def _calls_since(self, heard: str) -> str:
        calls = self.first.read(CALLS).removeprefix(heard)
        return calls and f"scripts ran on the MASTER: {calls}"

    def _differences(self, holder: SystemdHost) -> str:
        """Wait until keepalived has settled with the first address on the twin of `holder`, and both pairs are alike."""
        twin = self.theirs.nodes[self.ours.nodes.index(holder)].name
        wait_until(f"keepalived has the address on {twin}", lambda: self.theirs.holders() == [twin], 30, 0.5)
        deadline_s = time.monotonic() + ALIKE_S_MAX
        alike_since_s = time.monotonic()
        while time.monotonic() < alike_since_s + QUIET_S:
            expected, found = observe(self.theirs), observe(self.ours)
            if expected != found:
                alike_since_s = time.monotonic()
                if alike_since_s > deadline_s:
                    return f"keepalived: {expected}\nour pair:   {found}\n{self.first.type('crm status -A', check=False)}"
            time.sleep(1)
        return ""


def try_twins(site: Site, release: str) -> int:
    system = systems.system(release, "keepalived")
    with SystemdLab(["lb1", "lb2"], system) as ours, SystemdLab(["twin1", "twin2"], system) as theirs:
        steps = Twins(site, theirs, ours, systems.packages_for(release))
        forward = (steps.migrate, *([steps.follow_doctor] if site.keeps_keepalived else []), steps.import_again, steps.reboot)
        back = (steps.roll_back, steps.fail_over, steps.find_leftovers)
        again = (steps.migrate, steps.pause_and_resume, steps.fail_over)
        return play((steps.start_keepalived, *forward, steps.fail_over, *back, *again))
