"""Tests the installation, upgrades, faults and removal of the packages, while a client polls the failover IP.

The two hosts run a real systemd.
"""

from __future__ import annotations

import contextlib
import difflib
import os
import re
import shutil
import subprocess
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from standfast.lab import engine_clusters
from standfast.lab.lab_network import VIP, wait_until
from tests.packages import systems
from tests.packages.systemd_hosts import UP_S, SystemdHost, SystemdLab, documented, install_on_all, play
from tests.packages.systems import DIST, OWN_RELEASE, say

GAP_S_MAX = 0.05

LINKS = "find /etc/systemd -xtype l"
"""Lists dangling symbolic links."""

UNITS = ("standfast", "standfast-keeper", "standfast-engine")
SLOW_S = 15
"""The delay in the slow upgrade. It exceeds both a probe's timeout and the grace period for a crashed manager."""

SERVICE_PATH, UNIT_PATH = "/etc/init.d/counted", "/etc/systemd/system/counted-unit.service"
DAEMON = "'/s?[b]in/standfast[ -]'"
SERVICES = "pgrep -xf 'sleep 36000'"
"""Lists the processes of the two services."""

SERVICE = b"""#!/bin/sh
pid=/run/counted.pid
runs() { [ -s $pid ] && kill -0 "$(cat $pid)" 2>/dev/null; }
case $1 in
start) runs || sh -c 'echo $$ >> /run/counted.starts; echo $$ > /run/counted.pid; exec sleep 36000' >/dev/null 2>&1 & sleep 0.1 ;;
stop) runs && kill "$(cat $pid)"; rm -f $pid ;;
status) runs || exit 3 ;;
esac
"""


UNIT = b"""[Service]
ExecStart=/bin/sh -c 'echo $$$$ >> /run/counted-unit.starts; exec sleep 36000'
"""


class Life:
    """The steps of the package tests. Each returns a description of what went wrong, or "" on success."""

    def __init__(self, lab: SystemdLab, packages: dict[str, Path]) -> None:
        self.hosts = lab.nodes
        self.packages = packages
        self.probe = lab.probe()
        self.watch = lab.watch()
        self.configuration = ""
        self.files = {host.name: host.files() for host in self.hosts}

    def install(self) -> str:
        """apt-get install of the first packages: nothing is started"""
        install_on_all(self.hosts, self.packages["first"])
        return "".join(f"{host.name}: {found}" for host in self.hosts if (found := host.type(f"pgrep -fa {DAEMON}", check=False)))

    def enable(self) -> str:
        """systemctl enable --now, then a failover IP and a service: both run"""
        key = os.urandom(engine_clusters.KEY_BYTES)
        for host in self.hosts:
            host.write(engine_clusters.CONF_PATH, engine_clusters.COROSYNC_CONF.encode())
            host.write(engine_clusters.KEY_PATH, key, 0o400)
            host.write(engine_clusters.CRM_PATH, engine_clusters.CRM.encode())
            host.write(SERVICE_PATH, SERVICE, 0o755)
            host.write(UNIT_PATH, UNIT)
            host.type("systemctl enable --now standfast-engine standfast")
        wait_until("both nodes online", self._online, UP_S, 0.5)
        first = self.hosts[0]
        first.type(f"crm configure load update {engine_clusters.CRM_PATH}")
        first.type("crm configure primitive counted lsb:counted op monitor interval=2s")
        first.type("crm configure primitive counted-unit systemd:counted-unit op monitor interval=2s timeout=10s")
        first.type(f"crm configure group services {engine_clusters.CRM.split()[1]} counted counted-unit")
        self._settled()
        self.configuration = self._configured()
        return ""

    def version(self) -> str:
        """standfast version and crm cluster upgrade name the build, with its commit unless it is a release"""
        built = next(DIST.glob("*.whl")).name.split("-")[1]
        if ".dev0" in built and not re.search(r"\.g[0-9a-f]{8}$", built):
            return f"{built} names no commit"
        outputs = [host.must(line) for host in self.hosts for line in ("standfast version", "crm cluster upgrade")]
        return "".join(output for output in outputs if built not in output)

    def refused_upgrade(self) -> str:
        """apt-get install in a cluster that seems too old: refused, no daemon restarts, and systemctl works afterwards"""
        host, view_numbers = self.hosts[0], "/var/lib/standfast/engine/view-seq"
        daemons = f"systemctl show --value -p InvocationID {' '.join(UNITS)}"
        before = host.must(daemons)
        for deb in self.packages["newer"].glob("*.deb"):
            shutil.copy(deb, host.root / "srv")
        host.must(f"sed -i.real 's/ level .*/ level 6/' {view_numbers}")
        said = host.must("! apt-get install -y --no-install-recommends /srv/*.deb")
        host.must(f"mv {view_numbers}.real {view_numbers}")
        if "Standfast was not upgraded" not in said or host.must(daemons) != before or host.must("dpkg --audit"):
            return f"the refusal has changed something:\n{said}"
        refusals = f"systemctl show --value -p RefuseManualStop {' '.join(UNITS)}"
        wait_until("the daemons may be restarted again", lambda: "yes" not in host.must(refusals), 10, 0.2)
        return ""

    def upgrade_released(self) -> str:
        """apt-get install of what was built, over the first release: refused while the cluster runs; no setting is lost"""
        for host in self.hosts:
            version = host.must("standfast version")
            for deb in self.packages["dist"].glob("*.deb"):
                shutil.copy(deb, host.root / "srv")
            said = host.must("! apt-get install -y --no-install-recommends /srv/*.deb 2>&1")
            if "Standfast was not upgraded" not in said or host.must("standfast version") != version:
                return f"{host.name}: the packages did not refuse a running cluster:\n{said}"
        for host in self.hosts:
            host.type("systemctl stop standfast standfast-engine")
        install_on_all(self.hosts, self.packages["dist"])
        for host in self.hosts:
            if left := host.folders_without_source():
                return f"{host.name}: left behind:\n" + "\n".join(left)
        for host in self.hosts:
            host.type("systemctl start standfast-engine standfast")
        self._settled()
        before, after = self.configuration.splitlines(), self._configured().splitlines()
        return "\n".join(difflib.unified_diff(before, after, lineterm="", n=0))

    def upgrade(self) -> str:
        """apt-get install of newer packages, on each node: no service starts, no address moves"""
        return "".join(
            self._disturbed(f"upgrade on {host.name}", lambda _, host=host: host.install(self.packages["newer"]))  # type: ignore[misc]
            for host in self.hosts
        )

    def downgrade(self) -> str:
        """standfast downgrade to the last release, on all nodes: no service starts, no address moves"""
        line = documented("docs/operations.md", "standfast downgrade ./standfast_*.deb ./standfast-engine_*.deb")
        self.hosts[0].must("crm configure property lone-boot=serve")  # `crm cluster init` sets this.
        for host in self.hosts:
            for deb in self.packages["first"].glob("*.deb"):
                shutil.copy(deb, host.root / "root")
        before = sorted(self._configured().split())
        with ThreadPoolExecutor() as pool:
            wrong = self._disturbed("downgrade", lambda _: list(pool.map(lambda host: host.must(line), self.hosts)))
        version = next(self.packages["first"].glob("*.deb")).name.split("_")[1]
        for host in self.hosts:
            host.must(f"standfast version | grep -F {version} && crm cluster upgrade | grep -F {version}")
            host.must("systemctl is-enabled standfast-engine && systemctl is-enabled standfast")
        return wrong + ("" if sorted(self._configured().split()) == before else self._configured())

    def slow_upgrade(self) -> str:
        """the same where systemd gives no answer and the next manager takes long, on the idle host and on the holder"""
        return "".join(
            self._disturbed(f"slow restart on the {which}", lambda holder, which=which: self._restart_slowly(holder, which))  # type: ignore[misc]
            for which in ("idle host", "holder")
        )

    def _restart_slowly(self, holder: SystemdHost, which: str) -> None:
        host = holder if which == "holder" else next(host for host in self.hosts if host is not holder)
        slow = "/run/systemd/system/standfast.service.d/slow.conf"
        host.write(slow, f"[Service]\nExecStartPre=sleep {SLOW_S}\n".encode())
        host.type("systemctl daemon-reload; systemctl restart standfast")
        host.silence_systemd(SLOW_S)
        host.type(f"rm {slow}; systemctl daemon-reload")

    def systemd_anew(self) -> str:
        """systemctl daemon-reexec, a restart of dbus, systemctl isolate multi-user.target, where the address is: the same"""
        lines = ("for i in 1 2 3 4 5 6 7 8; do systemctl daemon-reexec; sleep 0.7; done", "systemctl restart dbus",
                 "systemctl isolate multi-user.target")  # fmt: skip
        return "".join(self._disturbed(line, lambda holder, line=line: holder.type(line)) for line in lines)  # type: ignore[misc]

    def restart(self) -> str:
        """systemctl restart of each unit, where the address is: the same"""
        lines = [f"systemctl restart {unit}" for unit in UNITS]
        return "".join(self._disturbed(line, lambda holder, line=line: holder.type(line)) for line in lines)  # type: ignore[misc]

    def kill(self) -> str:
        """kill -9 of each process, and of keeper and supervisor together: the same"""
        names = sorted({name for host in self.hosts for name in host.type("ps -eo comm").split() if name.startswith("sf-")})
        names = [name for name in names if name not in ("sf-proof", "sf-readiness")]  # These processes are short-lived.
        lines = [*(f"pkill -KILL -x {name}" for name in names), "systemctl kill -s KILL standfast-keeper"]
        return "".join(self._disturbed(line, lambda holder, line=line: holder.type(line)) for line in lines)  # type: ignore[misc]

    def unit_names(self) -> str:
        """systemctl disable and enable work under the names corosync and pacemaker"""
        for host in self.hosts:
            host.must("systemctl disable corosync pacemaker && ! systemctl is-enabled standfast-engine standfast")
            host.must("systemctl is-active corosync && systemctl is-active pacemaker && systemctl enable corosync pacemaker")
            host.must("systemctl is-enabled standfast-engine && systemctl is-enabled standfast")
        return "".join(host.type(LINKS) for host in self.hosts)

    def stop_engine(self) -> str:
        """systemctl stop corosync where the services are: the manager hands them over first"""
        holder, other = self._holder_and_other()
        holder.must("systemctl stop corosync")
        left = holder.type(f"systemctl is-active standfast | grep -v inactive; {SERVICES}", check=False)
        left += holder.type("journalctl -u standfast-engine -o cat | grep 'manager is still running'", check=False)
        wait_until("the other host runs the services", lambda: other.type(SERVICES, check=False).count("\n") == 2, UP_S, 0.2)
        holder.must("systemctl start pacemaker")
        return left

    def signal_engine(self) -> str:
        """SIGTERM to the engine alone where the services are: the manager hands them over first"""
        holder, other = self._holder_and_other()
        holder.must("systemctl kill --kill-whom=main standfast-engine")
        wait_until("the other host runs a service", lambda: other.type(SERVICES, check=False), UP_S, 0.02)
        twice = holder.type("cat /run/counted.pid 2>/dev/null", check=False)
        wait_until("the services have stopped", lambda: not holder.type(SERVICES, check=False), 10, 0.1)
        holder.must("systemctl start corosync pacemaker")
        self._settled()
        return "a service ran on both hosts" if twice else ""

    def lose_engine(self) -> str:
        """the engine crashes for good where the services are: the manager stops them, and rejoins with the next engine"""
        holder, other = self._holder_and_other()
        setting = "/run/systemd/system/standfast-engine.service.d/for-good.conf"
        holder.write(setting, b"[Service]\nRestart=no\n")
        holder.must("systemctl daemon-reload && systemctl kill --signal=KILL standfast-engine")
        wait_until("the services have stopped", lambda: not holder.type(SERVICES, check=False), 10, 0.1)
        wait_until("the other host runs a service", lambda: other.type(SERVICES, check=False), UP_S, 0.1)
        holder.must(f"rm {setting} && systemctl daemon-reload && systemctl start corosync")
        self._settled()
        return ""

    def autoremove(self) -> str:
        """apt-get autoremove leaves the ocf:pacemaker agents, pcs's schemas and the user hacluster; the alert rules are there"""
        host = self.hosts[0]
        host.must("apt-mark auto pacemaker-common pacemaker-resource-agents resource-agents iputils-ping")
        removed = host.do("apt", "--simulate", "autoremove")
        host.must("id hacluster && test -x /usr/lib/ocf/resource.d/pacemaker/ping && test -d /usr/share/pacemaker/api")
        host.must("cd /usr/share/standfast/monitoring && test -s standfast.rules.yml && test -s standfast-dashboard.json")
        host.must("test -s /usr/share/man/man7/standfast-messages.7.gz")
        return removed if re.search("^Remv (pacemaker|resource-agents|iputils-ping)", removed, re.MULTILINE) else ""

    def _holder_and_other(self) -> tuple[SystemdHost, SystemdHost]:
        name = self._settled()
        holder, other = sorted(self.hosts, key=lambda host: host.name != name)
        return holder, other

    def _disturbed(self, what: str, act: Callable[[SystemdHost], object]) -> str:
        """Call `act` with the host that has the address. Describe any outage, move or service restart, or return "".

        Only unanswered requests count as an outage, because a busy machine sometimes pauses the client along with the hosts.
        """
        name, before, since_s = self._settled(), self._starts(), time.monotonic()
        act(next(host for host in self.hosts if host.name == name))
        time.sleep(3)  # Wait for a membership confirmation and for an address's lifetime.
        self._settled()
        gap_s, served_by, after = self.probe.unanswered_s(since_s) or 9.0, self.probe.served_by(since_s), self._starts()
        say(f"     {what}: unanswered for {gap_s * 1000:.0f} ms at most")
        has_moved = served_by != [name] or self.watch.lost_s(name, since_s) is not None or after != before
        if gap_s <= GAP_S_MAX and not has_moved:
            return ""
        return f"{what}: gap {gap_s:.3f} s, served by {', '.join(served_by)}, the service's starts {before} -> {after}\n"

    def remove(self) -> str:
        """apt-get remove where the address is: the other node takes over, nothing runs, no link leads nowhere"""
        holder, since_s = self._settled(), time.monotonic()
        host = next(host for host in self.hosts if host.name == holder)
        host.type("systemctl enable --now standfast-exporter")
        host.do("apt", "remove", "-y", "standfast", "standfast-engine")
        if not self.probe.wait_steady(UP_S, not_from=holder):
            return "nobody took the address over"
        say(f"     the address moves: gap {(self.probe.outage_s(since_s) or 9.0) * 1000:.0f} ms")
        left = host.type(f"{LINKS}; pgrep -fa {DAEMON}; ls -d /usr/lib/standfast 2>/dev/null", check=False)
        if left:
            return f"left behind:\n{left}"
        host.type(f'test -s {engine_clusters.CONF_PATH} && test -n "$(ls /var/lib/standfast)"')
        return ""

    def purge(self) -> str:
        """apt-get purge: only what the administrator wrote is left"""
        for host in self.hosts:
            host.do("apt", "purge", "-y", "standfast", "standfast-engine")
            written = {
                "/etc/corosync",
                engine_clusters.CONF_PATH,
                engine_clusters.KEY_PATH,
                engine_clusters.CRM_PATH,
                SERVICE_PATH,
                UNIT_PATH,
            }
            if left := host.files() - self.files[host.name] - written:
                return f"{host.name}: left behind:\n" + "\n".join(sorted(left))
            if host.read(engine_clusters.CONF_PATH) != engine_clusters.COROSYNC_CONF:
                return f"{host.name}: {engine_clusters.CONF_PATH} is another one"
        return ""

    def originals(self) -> str:
        """Debian's own corosync and pacemaker in their place: they can be enabled; what their purge leaves"""
        host = self.hosts[0]
        before = host.files()
        host.do("apt", "update")
        host.do("apt", "install", "-y", "--no-install-recommends", "corosync", "pacemaker")
        host.type("systemctl enable corosync pacemaker")
        host.do("apt", "purge", "-y", "--autoremove", "corosync", "pacemaker")
        for path in sorted(host.files() - before):
            if not path.startswith("/usr/"):  # apt keeps some packages because other packages suggest them.
                say(f"     {path}")
        return ""

    # ---- queries ------------------------------------------------------------------------------------------------------

    def _online(self) -> bool:
        return all(host.type("crm_mon -1", check=False).count("Online: [ test-node-1 test-node-2 ]") for host in self.hosts)

    def _settled(self) -> str:
        """Wait until both nodes are online and both services run. Return the name of the host that serves the address."""
        wait_until("both nodes online", self._online, UP_S, 0.5)
        wait_until(
            "both services run",
            lambda: self.hosts[0].type("crm_mon -1 | grep counted", check=False).count("Started") == 2,
            UP_S,
            0.5,
        )
        holder = self.probe.wait_steady(UP_S)
        if not holder:
            raise TimeoutError(f"{VIP} is not served; held by {self.watch.holders()}")
        time.sleep(1)
        return holder

    def _starts(self) -> list[str]:
        return [host.type("cat /run/counted.starts /run/counted-unit.starts", check=False) for host in self.hosts]

    def _configured(self) -> str:
        """Return the configuration without `dc-version`, which the cluster writes itself."""
        return self.hosts[0].type("crm configure show | grep -v dc-version=")


def try_lintian(release: str) -> int:
    def lint() -> str:
        """lintian finds no error in what was built"""
        debs = sorted(systems.packages_for(release).glob("*.deb"))
        command = ["lintian", "--allow-root", "--tag-display-limit", "0", "--fail-on", "none", *debs]
        found = subprocess.run(command, check=True, capture_output=True, text=True).stdout.splitlines()
        say(f"     warnings: {sum(line.startswith('W:') for line in found)}")
        return "\n".join(line for line in found if line.startswith("E:"))

    return play((lint,))


@contextlib.contextmanager
def _two_hosts(release: str, **packages: Path) -> Iterator[Life]:
    with SystemdLab(list(engine_clusters.NAMES), systems.base_system(release)) as lab:
        yield Life(lab, packages)


def try_upgrades(release: str) -> int:
    """Test upgrades and daemon crashes. Start from Standfast's first release only on this machine's Debian release.

    The packages of the first release do not exist for other Debian releases.
    """
    current = systems.packages_for(release)
    first = systems.released_packages(systems.FIRST_COMMIT, release) if release == OWN_RELEASE else current
    with _two_hosts(release, first=first, dist=current, newer=systems.newer_packages(release)) as life:
        from_first = (life.upgrade_released,) if first != current else ()
        return play((life.install, life.enable, *from_first, life.upgrade, life.slow_upgrade, life.systemd_anew, life.kill))


def try_rolling_upgrade(commit: str, release: str) -> int:
    with _two_hosts(release, first=systems.released_packages(commit, release), newer=systems.packages_for(release)) as life:
        back_and_forth = (life.downgrade, life.upgrade) if commit == systems.ROLLING_COMMITS[-1] else ()
        upgrades = (life.refused_upgrade, life.upgrade, *back_and_forth)
        return play((life.install, life.enable, *upgrades, life.version, life.unit_names, life.stop_engine))


def try_engine(release: str) -> int:
    with _two_hosts(release, first=systems.packages_for(release)) as life:
        faults = (life.stop_engine, life.restart, life.unit_names, life.lose_engine, life.signal_engine)
        return play((life.install, life.enable, life.version, *faults))


def try_removal(release: str) -> int:
    with _two_hosts(release, first=systems.packages_for(release)) as life:
        return play((life.install, life.enable, life.autoremove, life.remove, life.purge, life.originals))
