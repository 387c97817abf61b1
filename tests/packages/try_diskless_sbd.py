"""Migrates a Pacemaker cluster with diskless SBD and a remote node, and then fences that node by its watchdog.

The commands are those of fencing.md and remote-nodes.md. A plain file stands for each watchdog, so only a watcher can reset
its host. It does so with reboot(2), which ends the systemd of that host's namespaces.
"""

from __future__ import annotations

import re
import shutil
import time
from collections.abc import Callable
from pathlib import Path

from standfast.lab import engine_clusters
from standfast.lab.lab_network import Host, wait_until
from tests.packages import rebooting_hosts, systems
from tests.packages.procedure_site import NAMES, on_each
from tests.packages.systemd_hosts import UP_S, SystemdHost, SystemdLab, documented, play
from tests.packages.try_migration import CHECK, MAKE_VIRTUALENV, MOVE

SBD_PAGE, REMOTE_PAGE = "docs/fencing.md", "docs/remote-nodes.md"
REMOTE = "far"
RESET_S = 10
"""Twice SBD_WATCHDOG_TIMEOUT."""

NODES = "".join(f"node {{\nname: {name}\nnodeid: {n}\nring0_addr: 172.16.0.{10 * n}\n}}\n" for n, name in enumerate(NAMES[:3], 1))
CONFIGURATION = f"""\
property stonith-enabled=true stonith-watchdog-timeout={RESET_S}
primitive {REMOTE} ocf:pacemaker:remote params server=172.16.0.150 op monitor interval=10s
primitive web ocf:heartbeat:Dummy params state=/run/web.state op monitor interval=10s
location web-on-far web inf: {REMOTE}
"""
KEEP_DEVICE_TIMEOUT = b"[Service]\nEnvironment=SBD_OPTS=-T\n"
"""A plain file has no timeout to set."""
REMOTE_KEY_PATH = "/etc/pacemaker/authkey"


class RemoteLab(SystemdLab):
    """Three members and a remote host, which boots another system."""

    def __init__(self, release: str) -> None:
        self._release = release
        super().__init__(list(NAMES[:3]), systems.system(release, "sbd"), others=(REMOTE,))

    def _create_host(self, name: str, address: str) -> Host:
        if name == REMOTE:
            self._system = systems.system(self._release, "remote")
        return super()._create_host(name, address)


def _is_up(host: SystemdHost) -> bool:
    return Path(f"/proc/{host.pid}/ns/net").exists()


def _runs_service(host: SystemdHost) -> bool:
    return _is_up(host) and host.run(["test", "-e", "/run/web.state"], check=False).returncode == 0


class DisklessSbd:
    """The steps of the test. Each returns a description of what went wrong, or "" on success."""

    def __init__(self, lab: RemoteLab, packages: Path) -> None:
        far = lab.others[REMOTE]
        assert isinstance(far, SystemdHost)
        self.lab, self.members, self.first, self.far = lab, lab.nodes, lab.nodes[0], far
        self.hosts = [*self.members, far]
        for host in self.hosts:
            (host.root / "root/dist").mkdir()
            for file in (*packages.glob("*.deb"), *systems.DIST.glob("*.whl")):
                shutil.copy(file, host.root / "root/dist")
            host.write("/root/.config/pip/pip.conf", b"[global]\nno-index = true\nfind-links = /var/cache/wheels\n")
            host.write("/etc/tmpfiles.d/watchdog.conf", b"f /dev/watchdog\n")
            host.write("/etc/systemd/system/sbd.service.d/lab.conf", KEEP_DEVICE_TIMEOUT)
            host.must("touch /dev/watchdog; sed -i 's/^SBD_OPTS=.*/SBD_OPTS=-T/' /etc/default/sbd; systemctl daemon-reload")

    def start_pacemaker(self) -> str:
        """Pacemaker runs a service on a remote node, and Debian's sbd guards all four hosts"""
        on_each(self.members, lambda host: host.must(MAKE_VIRTUALENV))
        self.first.must("corosync-keygen")
        key = self.first.read_bytes(engine_clusters.KEY_PATH)
        for host in self.hosts:
            host.write(REMOTE_KEY_PATH, key, 0o640)
            host.must("chgrp -R haclient /etc/pacemaker")
        for host in self.members:
            text = re.sub(r"(?ms)^nodelist \{.*?^\}\n", f"nodelist {{\n{NODES}}}\n", host.read(engine_clusters.CONF_PATH))
            host.write(engine_clusters.CONF_PATH, text.encode())
            host.write(engine_clusters.KEY_PATH, key, 0o400)
        on_each(self.members, lambda host: host.must("systemctl enable sbd && systemctl enable --now corosync pacemaker"))
        self.far.must("systemctl enable sbd_remote && " + documented(REMOTE_PAGE, "systemctl enable --now pacemaker_remote"))
        self._wait_until_members_are_online()
        self.first.write("/root/cluster.crm", CONFIGURATION.encode())
        self.first.must("crm configure load update /root/cluster.crm")
        on_each(self.hosts, lambda host: host.must("pgrep -x sbd"))
        return self._wait_until_remote_serves()

    def check(self) -> str:
        """the check blocks the move, and names the remote node and both procedures"""
        output = " ".join(self.first.must(CHECK, exit_code=78).split())
        headings = documented(SBD_PAGE, "Migrate a cluster with diskless SBD"), documented(REMOTE_PAGE, "Fence by watchdog")
        return "" if all(words in output for words in (*headings, f"remote node {REMOTE}")) else output

    def turn_sbd_off(self) -> str:
        """sbd is removed from each host, and none is reset"""
        self.first.must(documented(SBD_PAGE, "crm configure property stonith-watchdog-timeout=0 stonith-enabled=false"))
        removal = f"{documented(SBD_PAGE, 'systemctl disable sbd sbd_remote')} && {documented(SBD_PAGE, 'apt-get purge sbd')} -y"
        for host in self.members:
            host.must(documented(SBD_PAGE, "systemctl stop pacemaker corosync"))
            host.must(removal)
            host.must(documented(SBD_PAGE, "systemctl start corosync pacemaker"))
            self._wait_until_members_are_online()
        self.first.must(documented(SBD_PAGE, f"crm --wait resource stop {REMOTE}"))
        self.far.must(f"systemctl stop pacemaker_remote && {removal} && systemctl start pacemaker_remote")
        self.first.must(documented(SBD_PAGE, f"crm resource start {REMOTE}"))
        on_each(self.hosts, lambda host: host.must("! pgrep -x sbd"))
        return self._wait_until_remote_serves()

    def migrate(self) -> str:
        """the members move, and fence by their watchdogs again; verify warns about the remote node"""
        on_each(self.members, lambda host: host.must(MOVE))
        set_up = documented(SBD_PAGE, "crm cluster init sbd -S")
        on_each(self.members[1:], lambda host: host.type(set_up, check=False))  # Without ssh, the last host completes it.
        self.first.must(set_up)
        return self._wait_until_remote_serves() or ("" if self._is_called_unfenced() else "verify does not warn")

    def replace_remote_daemon(self) -> str:
        """the manual's commands give the remote host Standfast's daemon and watcher"""
        self.first.must(documented(REMOTE_PAGE, f"crm --wait resource stop {REMOTE}"))
        for line in (
            "systemctl stop pacemaker_remote",
            "apt-get install ./standfast_*.deb ./standfast-engine_*.deb",
            r"printf 'SBD_WATCHDOG_DEV=/dev/watchdog\nSBD_WATCHDOG_TIMEOUT=5\n' > /etc/default/sbd",
            "systemctl enable sbd standfast-remote",
            "systemctl restart standfast-remote",
        ):
            self.far.must(f"cd dist; {documented(REMOTE_PAGE, line)}" + (" -y" if line.startswith("apt-get") else ""))
        self.first.must(documented(REMOTE_PAGE, f"crm resource start {REMOTE}"))
        return self._wait_until_guarded() or ("verify still warns" if self._is_called_unfenced() else "")

    def restart_units(self) -> str:
        """restarts of the daemon and of the watcher reset nothing"""
        for unit in ("standfast-remote", "sbd"):
            self.far.must(f"timeout {UP_S} systemctl restart {unit}")
            if wrong := self._wait_until_guarded():
                return f"{unit}: {wrong}"
        time.sleep(RESET_S)
        return self._hosts_that_were_reset()

    def reboot(self) -> str:
        """a reboot of the remote host moves its service without a fencing, and the host returns guarded"""
        rebooting_hosts.shut_down(self.far)
        self._wait_until("a member runs the service", lambda: any(map(_runs_service, self.members)))
        fencings = self.first.must(f"stonith_admin --history {REMOTE}")
        rebooting_hosts.boot(self.lab, self.far)
        return self._wait_until_guarded() or (fencings if REMOTE in fencings else "")

    def silence(self) -> str:
        """a silent remote host resets itself before a member starts its service, and returns guarded after its boot"""
        self.lab.silence(REMOTE)
        reset_s = self._wait_until("the host is reset", lambda: not _is_up(self.far))
        if any(map(_runs_service, self.members)):
            return "a member has started the service before the reset"
        recovered_s = reset_s + self._wait_until("a member runs the service", lambda: any(map(_runs_service, self.members)))
        systems.say(f"     reset after {reset_s:.1f} s, recovered after {recovered_s:.1f} s")
        self.far.do("stop")
        rebooting_hosts.boot(self.lab, self.far)
        return self._wait_until_guarded()

    def _is_called_unfenced(self) -> bool:
        return "nothing can fence the remote node" in self.first.type("crm configure verify 2>&1", check=False)

    def _hosts_that_were_reset(self) -> str:
        return "".join(f"{host.name} was reset\n" for host in self.hosts if not _is_up(host))

    def _wait_until(self, what: str, condition: Callable[[], object]) -> float:
        try:
            return wait_until(what, condition, UP_S, 0.5)
        except TimeoutError as fault:
            raise TimeoutError(f"{fault}\n{self._hosts_that_were_reset()}{self.first.type('crm_mon -1f', check=False)}") from None

    def _wait_until_members_are_online(self) -> None:
        online = f"Online: [ {' '.join(NAMES[:3])} ]"
        self._wait_until("all members are online", lambda: online in self.first.type("crm_mon -1", check=False))

    def _wait_until_remote_serves(self) -> str:
        self._wait_until("the remote host runs the service", lambda: _runs_service(self.far))
        self.first.must(f"crm_resource --wait --timeout {UP_S:.0f}s")
        return self._hosts_that_were_reset()

    def _wait_until_guarded(self) -> str:
        wrong = self._wait_until_remote_serves()
        query = f"crm_attribute -N {REMOTE} -n {documented(REMOTE_PAGE, 'watchdog-reset-s')} -G -q"
        self._wait_until("the reset time is recorded", lambda: self.first.type(query, check=False) == f"{RESET_S}\n")
        self.far.must("systemctl is-active sbd && test -s /dev/watchdog")
        return wrong


def try_diskless_sbd(release: str) -> int:
    with RemoteLab(release) as lab:
        steps = DisklessSbd(lab, systems.packages_for(release))
        migration = (steps.start_pacemaker, steps.check, steps.turn_sbd_off, steps.migrate, steps.replace_remote_daemon)
        return play((*migration, steps.restart_units, steps.reboot, steps.silence))
