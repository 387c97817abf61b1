"""Builds a guide's cluster on the real Pacemaker, and moves it to Standfast as an administrator does."""

from __future__ import annotations

import contextlib
import itertools
import json
import os
import re
import shlex
import subprocess
import sys
import time
import tomllib
from collections.abc import Iterator
from pathlib import Path

from lxml import etree

from standfast.lab.cluster_stacks import Pacemaker
from standfast.lab.engine_clusters import CONF_PATH, KEY_BYTES, KEY_PATH
from standfast.lab.lab_network import CLIENT_IP, VIP, Answered, Host, Lab, Probe, in_order_asked, wait_until
from standfast.lab.namespaces import Space
from tests.live.guides import debian_packages
from tests.live.guides.guide import Guide
from tests.live.guides.hardware import Hardware
from tests.live.guides.stand_in_agents import ON_HOST, SCRIPTS, install_stand_ins
from tests.live.rigs.debian_sbd_hosts import COVER_SYSRQ, SETTINGS, loop_device
from tests.live.rigs.migration_commands import MIGRATE

UNITS = f"{ON_HOST}/cluster_units"
REQUEST_INTERVAL_S = 0.02
GAP_S_MIN = 0.1
"""A shorter time without a reply is no outage."""
LOOKBACK_S = 0.5
"""A node that has replied within this time is serving."""
REPLY_S_MAX = 0.4
"""A later reply does not count. The client's kernel queues requests while a paused host does not answer ARP."""
SETTLE_S_MAX = 400
"""The longest recovery is Pacemaker's on Azure with SBD: token, consensus, the fence delay and msgwait add up to 231 s."""
MOVE_S_MAX = 300
_OVERLAY_USR = (
    "mkdir /run/lab/usr /run/lab/usr-work && "
    "mount -t overlay overlay -o lowerdir=/usr,upperdir=/run/lab/usr,workdir=/run/lab/usr-work,userxattr /usr"
)
_BOOT = (
    "mkdir -p /run/stand-ins /run/lock /run/resource-agents /run/standfast /run/crm /var/log/cluster; chmod 1777 /dev/shm; "
    "chown hacluster:haclient /run/crm"
)
_FENCE_DELAY = re.compile(r"Delaying '\w+' action targeting \S+ using \S+ for (\d+)s|waits (\d+) ms, as pcmk_delay")


class GuideCluster:
    """A guide's hosts, their hardware, and a client that sends a request every 20 ms."""

    def __init__(self, guide: Guide, lab: Lab, hardware: Hardware, probes: list[Probe]) -> None:
        self.guide = guide
        self.lab = lab
        self.hardware = hardware
        self.hosts = list(lab.hosts.values())
        self.is_migrated = False
        self._probes = probes

    def build(self, sbd_disk: str) -> None:
        Pacemaker(self.lab).prepare()
        (self.lab.folder / "nodes").write_text("".join(f"{name}\n" for name in self.lab.hosts))
        (self.lab.folder / "starts").touch()
        (self.lab.folder / "conflicts").touch()
        (self.lab.folder / "claims").mkdir()
        for host in self.hosts:
            host.type(f"{_OVERLAY_USR} && {COVER_SYSRQ}")
            install_stand_ins(host)
            if self.guide.is_routed_by_cloud:  # The client then does not have to find a paused host again by ARP.
                _add_permanent_neighbour(self.lab.client, host, host.address)
                _add_permanent_neighbour(host, self.lab.client, CLIENT_IP)
            host.write(CONF_PATH, _for_corosync_3(self._corosync_conf(host)).encode())
            if not self.guide.has_key:
                host.type(f"rm {KEY_PATH}")
            settings = SETTINGS.format(disk=sbd_disk, watchdog=self.hardware.watchdogs[host.name].path) if sbd_disk else ""
            host.write("/etc/default/sbd", f"{settings}SBD_MOVE_TO_ROOT_CGROUP=no\n".encode())
            self.boot(host)
        wait_until("Pacemaker has all nodes", lambda: self._online() == len(self.hosts), SETTLE_S_MAX, 1)
        token = self.hosts[0].type("corosync-cmapctl -g runtime.config.totem.token").split()[-1]
        assert int(token) == self.guide.token_ms
        log = self.lab.folder / "commands"
        assert self.hosts[0].start(["sh", "-ec", self.guide.commands], log).wait(SETTLE_S_MAX) == 0, log.read_text()
        self.settle()

    def boot(self, host: Host) -> None:
        host.type(_BOOT)
        host.start([sys.executable, "-S", str(SCRIPTS / "server.py"), *self.guide.client_needs], self.lab.folder / "servers")
        self.units(host, "start")

    def units(self, host: Host, verb: str) -> None:
        """Start or stop the cluster's daemons on a host: `start`, `stop` or `stop-engine-alone`."""
        assert host.start([UNITS, verb], self.lab.folder / f"{host.name}.log").wait(SETTLE_S_MAX) == 0

    def migrate(self) -> str:
        """Run the check, follow its advice about the key, and migrate all nodes at once. Return the output."""
        for host in self.hosts:
            host.write(CONF_PATH, self._corosync_conf(host).encode())
        if not self.guide.has_key:
            refusal = self.hosts[0].run([*MIGRATE, "--check"], check=False)
            assert (refusal.returncode, "there is no key file" in refusal.stdout) == (78, True), refusal.stdout
            key = os.urandom(KEY_BYTES)
            for host in self.hosts:
                host.write(KEY_PATH, key, 0o400)
        check = self.hosts[0].run([*MIGRATE, "--check"], check=False)
        assert check.returncode in (0, 2), check.stdout + check.stderr

        installer = self.lab.folder / "install"
        installer.write_text(_installer_text())
        logs = [self.lab.folder / f"{host.name}.migrate" for host in self.hosts]
        command = [*MIGRATE, "--timeout", str(MOVE_S_MAX - 60), "--install", f"sh -e {installer}"]
        running = [host.start(command, log) for host, log in zip(self.hosts, logs, strict=True)]
        codes = [each.wait(MOVE_S_MAX) for each in running]
        said = "".join(f"--- {log.name}\n{log.read_text()}" for log in logs)
        assert codes == [0] * len(codes), said
        self.is_migrated = True
        return f"{check.stdout}{said}"

    def autoremove(self) -> list[str]:
        """Delete the files that `apt-get autoremove` would delete on every host, and return their packages."""
        packages = debian_packages.autoremoved_packages(self.guide.packages, is_migrated=self.is_migrated)
        for host in self.hosts:
            host.type("xargs -r -d '\\n' rm -f", stdin="\n".join(debian_packages.files_of(packages)))
        return packages

    def settle(self) -> None:
        """Wait until all nodes are online, all resources run, nothing is planned, and the client is served."""
        wait_until("the cluster has settled", self._is_settled, SETTLE_S_MAX, 2)
        settled_s = time.monotonic()  # The last action may have been a start, which the client has yet to notice.
        wait_until("the client is served", lambda: self._answers(settled_s), SETTLE_S_MAX, 0.1)

    def status(self) -> str:
        return self._running_host().type("crm_mon -1 -r -f -A", check=False)

    def is_offline(self, host: Host) -> bool:
        """Return True if the other nodes know that the host runs nothing."""
        asked = next(other for other in self.hosts if other is not host and self.hardware.is_on(other))
        node = self._state(asked).find(f"nodes/node[@name='{host.name}']")
        return node is not None and (node.get("online"), node.get("unclean")) == ("false", "false")

    def serving_node(self) -> str:
        """Return the node that serves the client, or ""."""
        recent = self._answers(time.monotonic() - LOOKBACK_S)
        return recent[-1].host if recent else ""

    def served_by(self, since_s: float) -> list[str]:
        """Return the nodes that served, in order. [A, B, A] means a move back, or two servers at once."""
        return [name for name, _ in itertools.groupby(answer.host for answer in self._answers(since_s - LOOKBACK_S))]

    def outage_s(self, since_s: float) -> float:
        """Return for how long the client's requests went unanswered. The client must be served at `since_s`, and now."""
        outage_s = 0.0
        for before, after in itertools.pairwise(self._answers(since_s - LOOKBACK_S)):
            # If no request lies between two replies, the gap is the client's own: this machine did not schedule it.
            is_unanswered = (after.host, after.number) != (before.host, before.number + 1)
            if is_unanswered and after.asked_s - before.asked_s >= GAP_S_MIN:
                outage_s += after.asked_s - before.asked_s
        return outage_s

    def starts(self) -> list[str]:
        """Return every start and promotion of a stand-in so far."""
        return (self.lab.folder / "starts").read_text().splitlines()

    def conflicts(self) -> list[str]:
        """Return the resources, as RESOURCE.NODE, that were still running when another node started or promoted them."""
        return [Path(line).name for line in (self.lab.folder / "conflicts").read_text().splitlines()]

    def fence_delays_s(self) -> float:
        """Return the sum of the delays that either stack has logged before it ran a fence agent."""
        command = f"grep -hi delay /var/log/pacemaker/pacemaker.log {self.lab.folder}/$(uname -n).log"
        text = "".join(host.type(command, check=False) for host in self.hosts)
        return sum(int(seconds) if seconds else int(ms) / 1000 for seconds, ms in _FENCE_DELAY.findall(text))

    def _answers(self, since_s: float) -> list[Answered]:
        answers = (answer for probe in self._probes for answer in probe.answers(since_s))
        return in_order_asked(each for each in answers if since_s <= each.asked_s and each.at_s - each.asked_s < REPLY_S_MAX)

    def _corosync_conf(self, host: Host) -> str:
        return self.guide.corosync_conf.replace("OWN_ADDRESS", host.address)

    def _running_host(self) -> Host:
        return next(host for host in reversed(self.hosts) if self.hardware.is_on(host))

    def _state(self, host: Host) -> etree._Element:
        done = host.run(["/usr/sbin/crm_mon", "-1", "-r", "--output-as=xml"], check=False)
        return etree.fromstring(done.stdout.encode() if done.returncode == 0 else b"<nothing/>")

    def _online(self) -> int:
        return len(self._state(self._running_host()).findall("nodes/node[@online='true'][@pending='false']"))

    def _is_settled(self) -> bool:
        if not self.serving_node():
            return False
        state = self._state(self._running_host())
        if len(state.findall("nodes/node[@online='true'][@pending='false']")) < len(self.hosts):
            return False
        if any(each.get("active") != "true" or each.get("failed") == "true" for each in state.iterfind("resources//resource")):
            return False
        return self._running_host().run(["timeout", "20", "/usr/sbin/crm_resource", "--wait"], check=False).returncode == 0


@contextlib.contextmanager
def guide_cluster(guide: Guide) -> Iterator[GuideCluster]:
    """Yield the guide's cluster, running on Pacemaker and serving the client."""
    with contextlib.ExitStack() as stack:
        sbd_disk = ""
        lab = Lab(guide.node_names, links=guide.networks)
        if guide.sbd:
            sbd_disk = stack.enter_context(loop_device(lab.folder, **guide.sbd))
        stack.enter_context(lab)
        hardware = stack.enter_context(contextlib.closing(Hardware(lab, guide.sbd["watchdog_s"] if guide.sbd else 0)))
        targets = [host.address for host in lab.hosts.values()] if guide.is_routed_by_cloud else [VIP]
        probes = [stack.enter_context(contextlib.closing(Probe(lab.client, each, REQUEST_INTERVAL_S))) for each in targets]
        cluster = GuideCluster(guide, lab, hardware, probes)
        try:
            cluster.build(sbd_disk)
            yield cluster
        except (AssertionError, RuntimeError, TimeoutError, subprocess.TimeoutExpired) as fault:
            lab.keeps_folder = True
            for host in cluster.hosts:
                host.type(f"cat /var/log/pacemaker/*.log /var/log/c*/corosync.log >{lab.folder}/{host.name}.files", check=False)
            fault.add_note(f"{cluster.status()}\nThe logs are in {lab.folder}")
            raise


def _add_permanent_neighbour(space: Space, neighbour: Space, address: str) -> None:
    mac = json.loads(neighbour.run(["ip", "-json", "link", "show", "eth0"]).stdout)[0]["address"]
    space.run(["ip", "neigh", "replace", address, "lladdr", mac, "dev", "eth0", "nud", "permanent"])


def _for_corosync_3(conf: str) -> str:
    """Convert a Corosync 2 configuration from SLES so that Debian's Corosync 3 accepts it. Standfast gets the original."""
    if "ring1_addr" in conf:
        conf = re.sub(r"( +)nodeid: (\d)", r"\g<0>\n\1name: node\2", conf)
    return re.sub(r"  interface \{[^}]*\}\n", "", conf).replace("transport: udpu", "transport: knet")


def _installer_text() -> str:
    """Return a script that does to a host what installing Standfast's packages does."""
    commands = Path(sys.executable).parent
    project = tomllib.loads((debian_packages.CONTROL.parents[2] / "pyproject.toml").read_text())["project"]
    names = [name for name in project["scripts"] if not name.startswith(("pacemaker-", "fence_", "sbd"))]
    clients = {name: commands.parent / "client" / name for name in names}
    programs = [str(client if client.exists() else commands / name) for name, client in clients.items()]
    removed = debian_packages.files_of(debian_packages.replaced_packages())
    return f"{UNITS} stop\nrm -f {shlex.join(removed)}\nln -sf -t /usr/sbin {shlex.join(programs)}\n{UNITS} start\n"
