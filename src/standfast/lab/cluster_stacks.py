"""Drives Standfast, Corosync with Pacemaker, and keepalived through one interface, each serving a failover IP in the lab.

A stack's commands are found through the host's PATH. Standfast's are next to this Python interpreter, and
Debian's are in /usr/sbin.
"""

from __future__ import annotations

import contextlib
import os
import shutil
import signal
import time
from collections.abc import Collection, Iterable
from pathlib import Path

from standfast.base.report import Refused
from standfast.base.status_reply import StatusReply
from standfast.client.daemon_connection import Connection
from standfast.lab import engine_clusters
from standfast.lab.engine_clusters import SYSTEM_PATH
from standfast.lab.lab_network import VIP, Host, Lab, path_of_commands, wait_until

ONLINE_S = 90.0
PREEMPTING_PRIORITY = 254
"""The VRRP priority that makes a keepalived host take over the failover IP.

It is the highest one available, because VRRP reserves 255 for a host that owns the address permanently.
"""
REAL_TIME_LAUNCHER = ("chrt", "--rr", "2")


class Stack:
    """The HA software that serves the failover IP on a lab's hosts.

    Call `prepare`, `boot` and `configure` in this order, then inject faults. Closing the lab stops the stack.
    """

    name = ""
    title = ""
    manager_process = ""
    """The name of the resource manager's process, which one benchmark kills with SIGKILL. It is "" if the stack has none."""
    settle_s = 2.0
    """How long the cluster runs undisturbed before each fault."""
    heartbeat_s = 0.125
    """The interval at which the active host shows its peer that it is alive."""
    others: tuple[str, ...] = ()
    """The extra hosts that the stack needs in addition to the cluster's nodes."""

    def __init__(self, lab: Lab, path: str = SYSTEM_PATH) -> None:
        self.lab = lab
        for host in lab.hosts.values():
            host.path = path

    @classmethod
    def missing(cls) -> str:
        """Return why this stack cannot run on this machine, or "" if it can."""
        return ""

    def prepare(self) -> None:
        """Write the configuration files on every host."""
        raise NotImplementedError

    def boot(self) -> None:
        """Start the daemons on all hosts at once, as after a power-on. Do not wait for them."""
        for host in self.lab.hosts.values():
            self.boot_host(host)

    def boot_host(self, host: Host) -> None:
        raise NotImplementedError

    def configure(self) -> None:
        """Wait until all nodes are online, then load the cluster configuration."""

    def is_settled(self) -> bool:
        """Return True if every node sees all nodes online."""
        return True

    def wait_until_ready(self) -> None:
        """Wait until all nodes are in the cluster and, as far as the stack shows it, have nothing left to do."""
        wait_until("all nodes online", self.is_settled, ONLINE_S, 0.1)

    def move(self, source: str, target: str) -> None:
        """Move the failover IP from `source` to `target` as an administrator would."""
        raise NotImplementedError

    def unmove(self) -> None:
        """Undo the configuration change that `move` made."""

    def one_shot(self) -> list[str]:
        """Return a command line that sets a node attribute, or [] if this HA software has none.

        The benchmark runs it to measure how fast a command-line tool is. The caller appends the attribute's value.
        """
        return []

    def kill_all(self, host: Host) -> None:
        """Kill every process on the host with SIGKILL, so that nothing is left to restart them."""
        host.kill_all()

    def log(self, host: Host) -> Path:
        """Return the file that receives the output of the host's daemons."""
        return self.lab.folder / f"{host.name}.out"


class _CorosyncConfStack(Stack):
    """The base class for stacks that are configured with corosync.conf, an authkey and crm syntax."""

    totem_settings: tuple[str, ...] = ()
    """The lines that are added to the totem section of the sample corosync.conf."""
    extra_sections = ""
    """The text that is appended to the sample corosync.conf."""

    def prepare(self) -> None:
        key = os.urandom(engine_clusters.KEY_BYTES)
        totem = "totem {\n" + "".join(f"  {line}\n" for line in self.totem_settings)
        text = engine_clusters.COROSYNC_CONF.replace("totem {\n", totem) + self.extra_sections
        for host in self.lab.hosts.values():
            host.write(engine_clusters.CONF_PATH, text.encode())
            host.write(engine_clusters.KEY_PATH, key, 0o400)
            host.write(engine_clusters.CRM_PATH, engine_clusters.CRM.encode())

    def one_shot(self) -> list[str]:
        return ["crm_attribute", "-t", "nodes", "-N", self._first_host().name, "-n", "bench", "-v"]

    def _first_host(self) -> Host:
        return next(iter(self.lab.hosts.values()))


class Standfast(_CorosyncConfStack):
    """Standfast with its embedded engine, configured with the files from lab/engine_clusters.py."""

    name = "standfast"
    title = "Standfast"
    manager_process = "sf-manager"

    def __init__(self, lab: Lab) -> None:
        super().__init__(lab, path_of_commands())

    def boot_host(self, host: Host) -> None:
        host.start(["standfast", "node"], self.log(host))

    def configure(self) -> None:
        # Each look starts a crm_mon. Without a pause, those would take the processor from the daemons that are starting.
        wait_until("all nodes online", self.is_settled, ONLINE_S, 0.25)
        self._first_host().type(f"crm configure load update {engine_clusters.CRM_PATH}")

    def is_settled(self) -> bool:
        """Return True if the manager on every host sees all nodes online.

        If a daemon has exited, raise RuntimeError with the end of its log.
        """
        if all(len(online(host)) == len(self.lab.hosts) for host in self.lab.hosts.values()):
            return True
        for host in self.lab.hosts.values():
            if host.daemons and (code := host.daemons[-1].poll()) is not None:
                words = self.log(host).read_text(errors="replace")[-2000:]
                raise RuntimeError(f"{host.name}: standfast node ended with exit code {code}:\n{words}")
        return False

    def wait_until_ready(self) -> None:
        wait_for_cluster(self.lab.hosts.values())

    def move(self, source: str, target: str) -> None:
        self.lab.hosts[source].type(f"crm resource migrate ha-vip {target}")

    def unmove(self) -> None:
        self._first_host().type("crm resource unmigrate ha-vip")


class Patient(Standfast):
    """Standfast with a timeout that load cannot reach, for tests in which no node has to be declared down."""

    totem_settings = ("token: 10000",)


class FromBareHosts(Standfast):
    """Standfast on hosts without configuration files. `crm cluster init` and `join` create the files and start the daemons."""

    def prepare(self) -> None:
        """Write no files, so that the hosts start unconfigured."""


class OnCorosync(Standfast):
    """Standfast on the real Corosync, with Corosync's default settings."""

    title = "Standfast on Corosync"
    engine = "corosync"

    @classmethod
    def missing(cls) -> str:
        return engine_clusters.missing(cls.engine)

    def prepare(self) -> None:
        """Write the configuration files, adding a `standfast { }` section to corosync.conf that selects the membership engine.

        Start etcd too if that is the engine.
        """
        super().prepare()
        place = self.lab.others[engine_clusters.STORE].address if engine_clusters.STORE in self.lab.others else ""
        text = engine_clusters.COROSYNC_CONF + engine_clusters.own_section(self.engine, place)
        for host in self.lab.hosts.values():
            host.write(engine_clusters.CONF_PATH, text.encode())
        for host in self.lab.others.values():
            engine_clusters.start_store(self.engine, host, self.log(host))

    def boot_host(self, host: Host) -> None:
        """Start Corosync if it is the engine, then start `standfast node`."""
        engine_clusters.start_daemons(self.engine, host, self.log(host))
        super().boot_host(host)


class OnEtcd(OnCorosync):
    """Standfast on etcd, which runs on a third host."""

    title = "Standfast on etcd"
    engine = "etcd"
    others = (engine_clusters.STORE,)


ON_ENGINES: dict[str, type[Standfast]] = {"embedded": Standfast, "corosync": OnCorosync, "etcd": OnEtcd}


class Pacemaker(_CorosyncConfStack):
    """Debian's Corosync and Pacemaker, with the same configuration files as Standfast."""

    name = "pacemaker"
    title = "Pacemaker + Corosync"
    manager_process = "pacemaker-controld"
    heartbeat_s = 0.56  # The time for which an idle Corosync holds its token, which is in effect its heartbeat.

    @classmethod
    def missing(cls) -> str:
        """Return why Pacemaker cannot run on this machine, or "" if it can.

        Pacemaker needs Debian's packages and a separate user id for its daemons.
        """
        lacking = [name for name in ("corosync", "pacemakerd", "crm") if not _is_installed(name)]
        if lacking:
            return f"{', '.join(lacking)} not found: apt-get install corosync pacemaker crmsh resource-agents"
        with contextlib.suppress(OSError):
            # Check that more users than root exist in this user namespace.
            # The columns of uid_map are: first uid inside the namespace, first uid outside it, number of uids.
            mapped = [int(word) for word in Path("/proc/self/uid_map").read_text().split()]
            if len(mapped) == 3 and mapped[0] <= 1 < mapped[0] + mapped[2]:
                return ""
        return "its daemons run as a user of their own, which a user namespace does not have: needs root"

    def prepare(self) -> None:
        """Write the configuration files, and create the folders that Debian's packages would create."""
        super().prepare()
        folders = "/var/lib/corosync /var/log/corosync /var/log/pacemaker /var/log/crmsh /run/crm /var/lib/pacemaker"
        kinds = " ".join(f"/var/lib/pacemaker/{kind}" for kind in ("cib", "pengine", "blackbox", "cores"))
        for host in self.lab.hosts.values():
            host.type(f"mkdir -p {folders} {kinds}; chown -R hacluster:haclient /var/lib/pacemaker /run/crm /var/log/pacemaker")
            host.type("chmod 1777 /dev/shm")

    def boot_host(self, host: Host) -> None:
        host.start(["sh", "-c", "corosync; sleep 0.5; exec pacemakerd"], self.log(host))

    def configure(self) -> None:
        """Wait until all nodes are online, then load the cluster configuration.

        The load is forced, because crmsh warns about options that Pacemaker sets itself.
        """
        wait_until("all nodes online", self.is_settled, ONLINE_S, 0.1)
        self._first_host().type(f"crm -F configure load update {engine_clusters.CRM_PATH}")

    def is_settled(self) -> bool:
        wanted = f"Online: [ {' '.join(sorted(self.lab.hosts))} ]"
        return all(wanted in host.type("crm_mon -1", check=False) for host in self.lab.hosts.values())

    def move(self, source: str, target: str) -> None:
        """Move the failover IP with `crm_resource --move`. crmsh runs the same command, but takes a second to start."""
        self.lab.hosts[source].type(f"crm_resource -r ha-vip -M -N {target}")

    def unmove(self) -> None:
        self._first_host().type("crm_resource -r ha-vip -U")


class Keepalived(Stack):
    """keepalived with unicast VRRP between the two hosts, at its default of one advertisement per second."""

    name = "keepalived"
    title = "keepalived"
    settle_s = 4.0
    heartbeat_s = 1.0
    priority = 100
    """The VRRP priority of both hosts, except during a move.

    The priority affects how long the backup waits for advertisements before it takes over.
    """
    is_real_time = False
    """True to run keepalived with the same real-time priority as Standfast's engine."""
    instance_settings = ""
    """The lines that are added to the VRRP instance."""

    @classmethod
    def missing(cls) -> str:
        return "" if _is_installed("keepalived") else "keepalived not found: apt-get install keepalived"

    def prepare(self) -> None:
        """Write keepalived.conf on each host. Preemption is off."""
        for host in self.lab.hosts.values():
            self._write(host, self.priority, preempt=False)

    def boot_host(self, host: Host) -> None:
        """Start `keepalived` in the foreground, with real-time priority if `is_real_time` is set.

        The priority is set with chrt(1). keepalived's own vrrp_rt_priority comes with a CPU time limit that can kill
        it during a reload.
        """
        has_real_time = self.is_real_time and host.run([*REAL_TIME_LAUNCHER, "true"], check=False).returncode == 0
        host.start([*(REAL_TIME_LAUNCHER if has_real_time else ()), "keepalived", "-n", "-l", "-D"], self.log(host))

    def move(self, source: str, target: str) -> None:
        """Move the failover IP to `target` by raising that host's VRRP priority and reloading its keepalived."""
        for name, priority in ((source, self.priority), (target, PREEMPTING_PRIORITY)):
            self._write(self.lab.hosts[name], priority, preempt=True)
        self._reload_keepalived(target)

    def unmove(self) -> None:
        """Turn VRRP preemption off again after a move, and leave the failover IP where it is."""
        time.sleep(0.5)
        for host in self.lab.hosts.values():
            self._write(host, self.priority, preempt=False)
            self._reload_keepalived(host.name)

    def _reload_keepalived(self, name: str) -> None:
        host = self.lab.hosts[name]
        for pid in host.named("keepalived")[:1]:
            os.kill(pid, signal.SIGHUP)

    def _write(self, host: Host, priority: int, *, preempt: bool) -> None:
        peers = "\n".join(f"    {peer.address}" for peer in self.lab.hosts.values() if peer is not host)
        text = f"""global_defs {{
  router_id {host.name}
  vrrp_version 3
  vrrp_garp_master_repeat 5
}}
vrrp_instance V {{
  state BACKUP
  interface eth0
  virtual_router_id 51
  priority {priority}
  advert_int {self.heartbeat_s:g}
  {"" if preempt else "nopreempt"}
  unicast_src_ip {host.address}
  unicast_peer {{
{peers}
  }}
  virtual_ipaddress {{
    {VIP}/32 dev eth0
  }}
  {self.instance_settings}
}}
"""
        host.write("/etc/keepalived/keepalived.conf", text.encode())


STACKS: dict[str, type[Stack]] = {stack.name: stack for stack in (Standfast, Pacemaker, Keepalived)}


def online(host: Host) -> list[str]:
    """Return the nodes that this host's manager sees online, or [] if it does not answer.

    The manager is asked through its socket, without starting a command-line tool.
    """
    try:
        with _connect_to_manager(host, 2.0) as manager:
            nodes = manager.status()["situation"]["nodes"]
    except (Refused, OSError, ValueError):
        return []
    return sorted(node["name"] for node in nodes if node["online"])


def wait_for_cluster(hosts: Iterable[Host], timeout_s: float = ONLINE_S) -> None:
    """Wait until exactly these hosts form a cluster, and it has nothing left to do. Raise TimeoutError with what is missing.

    All of them then have the same members, coordinator and configuration. Every probe is answered, the plan is carried out,
    and each manager has passed the outcome on to its engine and its address keeper. The hosts are asked as by `crm wait`.
    """
    nodes = list(hosts)
    end_s = time.monotonic() + timeout_s
    while obstacle := _why_cluster_is_not_ready(nodes, max(end_s - time.monotonic(), 1.0)):
        if time.monotonic() > end_s:
            raise TimeoutError(f"the cluster is not ready within {timeout_s:g} s: {obstacle}")
        time.sleep(0.05)


def _why_cluster_is_not_ready(hosts: Collection[Host], idle_within_s: float) -> str:
    """Return why the hosts are not one idle cluster, or "" if they are. Wait up to `idle_within_s` for actions in progress."""
    statuses: list[StatusReply] = []
    for host in hosts:
        try:
            with _connect_to_manager(host, idle_within_s + 5) as manager:
                # Look at the members before and after the wait, because a node that joins meanwhile brings new work.
                statuses.append(manager.status())
                members = _online_members(statuses[-1])
                if len(members) != len(hosts):
                    return f"{host.name} sees these nodes online: {members}"
                if not manager.call("wait", timeout_s=idle_within_s)["stable"]:
                    return f"{host.name} has actions in progress"
                statuses.append(manager.status())
        except (Refused, OSError, ValueError) as fault:
            return f"{host.name} does not answer: {fault}"
    # The version's last number is left out. It counts changes of the status, which may never end.
    opinions = {(_online_members(status), status["dc"], status["version"].rpartition(".")[0]) for status in statuses}
    if len(opinions) > 1:
        return f"the members, the coordinator or the configuration's version differ: {sorted(opinions)}"
    return ""


def _online_members(status: StatusReply) -> tuple[str, ...]:
    return tuple(sorted(node["name"] for node in status["situation"]["nodes"] if node["online"] and node["kind"] == "member"))


def _connect_to_manager(host: Host, timeout_s: float) -> Connection:
    return Connection("manager", run_dir=f"/proc/{host.pid}/root/run/standfast", timeout_s=timeout_s)


def _is_installed(command: str) -> bool:
    return shutil.which(command, path=SYSTEM_PATH) is not None
