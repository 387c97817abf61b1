"""Tests `standfast migrate` from Debian's Pacemaker and back, with real systemd and apt, while a client polls the address.

The commands are those of docs/from-pacemaker.md. Debian 12 has Pacemaker 2.1, and Debian 13 has Pacemaker 3.
"""

from __future__ import annotations

import contextlib
import re
import shutil
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

from standfast.lab import engine_clusters
from standfast.lab.lab_network import CLIENT_IP, VIP, wait_until
from tests.packages import systems
from tests.packages.procedure_site import Site, on_each
from tests.packages.systemd_hosts import UP_S, SystemdHost, SystemdLab, documented, play
from tests.packages.systems import say

GAP_S_MAX = 0.1
MONITOR_ROUND_S = 12
"""Every resource is monitored at least once in this time."""

GUIDE = "docs/from-pacemaker.md"
MAKE_VIRTUALENV = documented(GUIDE, "python3 -m venv /root/standfast && /root/standfast/bin/pip install dist/*.whl")
CHECK = documented(GUIDE, "/root/standfast/bin/standfast migrate --check")
MOVE = documented(GUIDE, "/root/standfast/bin/standfast migrate dist/*.deb")
MOVE_BACK = documented(GUIDE, "standfast migrate --back")
MOVE_WITH_OWN_COMMAND = "/root/standfast/bin/standfast migrate --install 'apt-get install -y /root/dist/*.deb'"

NODELIST = """nodelist {
  node {
    name: test-node-1
    nodeid: 1
    ring0_addr: 172.16.0.10
  }
  node {
    name: test-node-2
    nodeid: 2
    ring0_addr: 172.16.0.20
  }
}
"""
CONFIGURATION = f"""\
property stonith-enabled=false
primitive ha-vip IPaddr2 params ip={VIP} cidr_netmask=24 op monitor interval=10s
primitive web systemd:nginx op monitor interval=10s timeout=100s
primitive gw ocf:pacemaker:ping params host_list={CLIENT_IP} multiplier=100 op monitor interval=10s timeout=60s
primitive db ocf:pacemaker:Stateful op monitor interval=10s role=Promoted op monitor interval=11s role=Unpromoted
clone gw-clone gw
clone db-clone db meta promotable=true
primitive daemon ocf:lab:daemon op monitor interval=10s
group site ha-vip web daemon
location site-needs-gw site rule -inf: not_defined pingd or pingd lte 0
"""
DELAYED_START = b"[Service]\nExecStartPre=/bin/sleep 3\n"
"""Google's guides delay Corosync's start with such a drop-in. It must apply to Standfast's engine too."""

DAEMON_AGENT = b"""#!/bin/sh
case $1 in
  meta-data) echo '<resource-agent name="daemon"><version>1.0</version><parameters/><actions>'
    printf '<action name="%s" timeout="20s"/>' start stop monitor; echo '</actions></resource-agent>' ;;
  start) pgrep -xf 'sleep 36000' || setsid -f sleep 36000 >/dev/null 2>&1 ;;
  stop) pkill -xf 'sleep 36000' || true ;;
  monitor) pgrep -xf 'sleep 36000' || exit 7 ;;
esac
"""
"""An agent whose daemon lives in the control group of the cluster's unit. The daemon must survive that unit's replacement."""

SERVICES = "systemctl show nginx -p MainPID -p InvocationID; pgrep -xf 'sleep 36000'; stat -c '%n %y' /run/Stateful-*.state"
"""A command whose output changes if a service is restarted, or if the database is demoted or promoted."""

DAEMON_SIZES = """for pid in $( (pgrep '^sf-|^pacemaker|^corosync'; pgrep -f '^/usr/lib/standfast/bin/python') | sort -nu); do
    { read -r name </proc/$pid/comm && echo "$name $(grep ^Pss: /proc/$pid/smaps_rollup)"; } 2>/dev/null || true; done"""
"""Prints the name and the memory of each daemon and background job. The line of a process that ends meanwhile is incomplete."""
STANDFAST_DAEMONS = {"sf-engine-start", "sf-engine", "sf-keeper-start", "sf-keeper", "sf-manager", "sf-agents", "sf-planner"}
VERDICT_JOB, READINESS_JOB = "sf-proof", "sf-readiness"
JOBS_DONE_S = 240

HOST_STATE = "dpkg -l; ps -eo pid,comm | grep -E 'pacemaker|corosync'; cibadmin -Q -o configuration; cat /etc/corosync/*.conf"


def _process_sizes(host: SystemdHost) -> list[tuple[str, float]]:
    """Return the name and the PSS in MiB of each daemon and background job."""
    lines = map(str.split, host.must(DAEMON_SIZES).splitlines())
    return [(words[0], int(words[2]) / 1024) for words in lines if len(words) == 4]


def _sizes_without_jobs(host: SystemdHost) -> list[tuple[str, float]]:
    rows: list[tuple[str, float]] = []

    def is_idle() -> bool:
        rows[:] = _process_sizes(host)
        return all(name in STANDFAST_DAEMONS or name.startswith(("pacemaker", "corosync")) for name, _ in rows)

    wait_until("no background job runs", is_idle, JOBS_DONE_S, 1)
    return rows


def _total_mib(rows: list[tuple[str, float]]) -> float:
    return sum(mib for _, mib in rows)


def _describe_sizes(rows: list[tuple[str, float]]) -> str:
    return f"{_total_mib(rows):.0f} MiB ({', '.join(f'{name} {mib:.1f}' for name, mib in rows)})"


class Migration:
    """The steps of the migration test. Each returns a description of what went wrong, or "" on success."""

    def __init__(self, lab: SystemdLab, release: str) -> None:
        self.lab, self.hosts = lab, lab.nodes
        self.probe = lab.probe()
        self.wrong = ""
        for host in self.hosts:
            (host.root / "root/dist").mkdir()
            for file in (*systems.packages_for(release).glob("*.deb"), *systems.DIST.glob("*.whl")):
                shutil.copy(file, host.root / "root/dist")
            host.write("/root/.config/pip/pip.conf", b"[global]\nno-index = true\nfind-links = /var/cache/wheels\n")

    def encrypt(self) -> str:
        """corosync-keygen, and encryption in Debian's own corosync.conf"""
        self._share_new_key()
        for key, value in ("crypto_cipher", "aes256"), ("crypto_hash", "sha256"):
            self._on_all(f"sed -i 's/{key}: none/{key}: {value}/' {engine_clusters.CONF_PATH}")
            self._on_all(f"grep '{key}: {value}' {engine_clusters.CONF_PATH}")
        return ""

    def measure_memory(self) -> str:
        """the memory (PSS) of each node's daemons, after a quiet half minute"""
        time.sleep(30)
        for host in self.hosts:
            rows = _sizes_without_jobs(host)
            if not rows:
                return f"{host.name} runs no daemon"
            say(f"     {host.name}: {_describe_sizes(rows)}")
        return ""

    def measure_peak(self) -> str:
        """a node's memory at its peak, during the first verdict and the first readiness tests of a restarted manager"""
        host = self.hosts[0]
        host.must("systemctl restart standfast")
        peaks: dict[str, list[tuple[str, float]]] = {VERDICT_JOB: [], READINESS_JOB: []}

        def have_both_jobs_ended() -> bool:
            rows = _process_sizes(host)
            running = peaks.keys() & {name for name, _ in rows}
            for job in running:
                peaks[job] = max(peaks[job], rows, key=_total_mib)
            return all(peaks.values()) and not running

        wait_until("both jobs have run", have_both_jobs_ended, JOBS_DONE_S, 0.05)
        for job, rows in peaks.items():
            say(f"     {host.name} with {job}: {_describe_sizes(rows)}")
        return ""

    def start_pacemaker(self) -> str:
        """Pacemaker runs an address, nginx, a ping clone and a promotable clone, with Debian's own corosync.conf"""
        for host in self.hosts:
            text = re.sub(r"(?ms)^nodelist \{.*?^\}\n", NODELIST, host.read(engine_clusters.CONF_PATH))
            text = text.replace("provider: corosync_votequorum", "provider: corosync_votequorum\n\ttwo_node: 1")
            host.write(engine_clusters.CONF_PATH, text.encode())
            host.write("/usr/lib/ocf/resource.d/lab/daemon", DAEMON_AGENT, 0o755)
            host.write("/etc/systemd/system/corosync.service.d/override.conf", DELAYED_START)
            host.write("/root/cluster.crm", CONFIGURATION.encode())
        self._on_all(f"systemctl enable --now corosync pacemaker && {MAKE_VIRTUALENV}")
        wait_until("both nodes are online", lambda: "Online: [ test-node-1 test-node-2 ]" in self._status(), UP_S, 1)
        self.hosts[0].must("crm configure load update /root/cluster.crm")
        self._wait_until_settled()
        say(f"     {self.hosts[0].must('pacemakerd --version').splitlines()[0]}")
        return ""

    def check_without_key(self) -> str:
        """without a key, the check and the move exit with 78, name the remedy, and change nothing"""
        host = self.hosts[0]
        before = host.must(HOST_STATE)
        outputs = [host.must(line, exit_code=78) for line in (CHECK, MOVE)]
        if host.must(HOST_STATE) != before:
            return "the host has changed"
        return "".join(output for output in outputs if "corosync-keygen" not in output)

    def check(self) -> str:
        """with a key, the check exits with 2 because the traffic will be encrypted, and changes nothing"""
        self._share_new_key()
        second = self.hosts[1]
        before = second.must(HOST_STATE)
        output = second.must(CHECK, exit_code=2)
        if second.must(HOST_STATE) != before:
            return "the host has changed"
        return "" if "leaves every resource where it is" in output and "is still ridden out" in output else output

    def move(self) -> str:
        """the move, on both nodes at once: no gap, and no service restarts"""
        with self._undisturbed("Standfast"):
            self._on_all(MOVE)
        return self.wrong

    def clean_up_pacemaker(self) -> str:
        """apt-get autoremove, and a purge of the replaced packages: the same"""
        with self._undisturbed("Standfast"):
            self._on_all("apt-get autoremove -y && apt-get purge -y '~c'")
        return self.wrong

    def stop_engine(self) -> str:
        """systemctl stop corosync on the active node: its services stop, and the other node takes over"""
        holder, other = self._holder_and_other()
        holder.must("timeout 60 systemctl stop corosync")
        left = holder.type("(ps -eo comm; ls /run) | grep -E 'nginx$|sf-manager|pacemakerd|Stateful'", check=False)
        left += holder.type("pgrep -axf 'sleep 36000'", check=False)
        wait_until("nginx runs on the other node", lambda: other.type("pgrep nginx", check=False), UP_S, 0.2)
        holder.must("systemctl start corosync pacemaker")
        self._wait_until_settled()
        return left

    def move_back(self) -> str:
        """--back and apt-get autoremove: no gap, no service restarts, and a change made under Standfast is kept"""
        self.hosts[0].must("crm configure rsc_defaults resource-stickiness=77")
        self._on_all(documented(GUIDE, "standfast migrate --back --check"))
        with self._undisturbed("Pacemaker"):
            self._on_all(f"{MOVE_BACK} && apt-get autoremove -y && apt-get purge -y '~c'")
        self.hosts[1].must("crm configure show | grep resource-stickiness=77")
        return self.wrong

    def night(self) -> str:
        """a client is served after a reboot of all hosts, and after a power cut of the holder"""
        on_each(self.hosts, Site.publish_name)
        wrong = Site(self.lab).night()
        self.probe = self.lab.probe()
        return wrong

    def undo_on_one_node(self) -> str:
        """the active node moves alone, gives up waiting with 124, and returns with --back: no gap, and no service restarts"""
        holder, _ = self._holder_and_other()
        with self._undisturbed("Pacemaker"):
            holder.must(f"{MOVE} --timeout 10", exit_code=124)
            holder.must(MOVE_BACK)
        return self.wrong

    def move_back_to_back(self) -> str:
        """the move with --install, and --back as soon as it has ended: the same"""
        with self._undisturbed("Pacemaker"):
            self._on_all(f"{MOVE_WITH_OWN_COMMAND} && {MOVE_BACK}")
        return self.wrong

    def repeat_killed_move(self) -> str:
        """the move is killed, on one node while dpkg unpacks and on the other while it waits, and is repeated: the same"""
        holder, other = self._holder_and_other()
        with self._undisturbed("Standfast"):
            _kill_when(other, MOVE, "grep -q 'Waiting for .* to join' /root/killed.log")
            _kill_when(holder, MOVE, "test -d /usr/lib/standfast/lib")
            self._on_all(MOVE)
        return self.wrong

    def repeat_killed_move_back(self) -> str:
        """--back is killed while dpkg unpacks Pacemaker, and is repeated from the virtualenv: the same"""
        holder, _ = self._holder_and_other()
        with self._undisturbed("Pacemaker"):
            _kill_when(holder, MOVE_BACK, "grep -q '^Unpacking pacemaker' /root/killed.log")
            self._on_all(f"/root/standfast/bin/{MOVE_BACK}")
        return self.wrong

    @contextlib.contextmanager
    def _undisturbed(self, stack: str) -> Iterator[None]:
        """Watch the client and the services while the block runs. Afterwards `stack` must manage the cluster."""
        holder = self._wait_until_settled()
        before, since_s = self._services(), time.monotonic()
        yield
        time.sleep(MONITOR_ROUND_S)
        self._wait_until_settled()
        gap_s = self.probe.unanswered_s(since_s) or 9.0
        say(f"     unanswered for {gap_s * 1000:.0f} ms at most")
        self.wrong = self._faults_of_stack(stack)
        if gap_s > GAP_S_MAX or self.probe.served_by(since_s) != [holder]:
            self.wrong += f"gap {gap_s:.3f} s, served by {self.probe.served_by(since_s)}\n"
        if self._services() != before:
            self.wrong += f"services before: {before}\nand after: {self._services()}\n"

    def _share_new_key(self) -> None:
        first, second = self.hosts
        first.must("corosync-keygen")
        second.write(engine_clusters.KEY_PATH, first.read_bytes(engine_clusters.KEY_PATH), 0o400)

    def _faults_of_stack(self, stack: str) -> str:
        units = ("standfast-engine", "standfast") if stack == "Standfast" else ("corosync", "pacemaker")
        for unit in units:
            self._on_all(f"systemctl is-active {unit} && systemctl is-enabled {unit} | grep -x enabled")
        self._on_all(f"systemctl show {units[0]} -p ExecStartPre | grep sleep")
        wrong = "".join(host.must("dpkg --audit; find /etc/systemd -xtype l") for host in self.hosts)
        wrong += self.hosts[0].type("cibadmin -Q | grep -E 'standfast-migration|freeze'", check=False)
        holder = next(host for host in self.hosts if host.holds())
        if f"{units[1]}.service" not in (order := holder.must("systemctl show nginx -p Before")):
            wrong += f"a shutdown would stop nginx behind the back of {stack}: {order}"
        status = self._status()
        names_standfast = "standfast" in status.lower().partition("current dc")[2].partition("\n")[0]
        if re.search("DISABLED|FAILED|Failed", status) or names_standfast != (stack == "Standfast"):
            wrong += status
        return wrong

    def _services(self) -> list[str]:
        return [host.type(SERVICES, check=False) for host in self.hosts]

    def _on_all(self, line: str) -> None:
        with ThreadPoolExecutor() as pool:
            list(pool.map(lambda host: host.must(line), self.hosts))

    def _status(self) -> str:
        return self.hosts[0].type("crm_mon -1", check=False)

    def _wait_until_settled(self) -> str:
        """Wait until every resource runs, and return the name of the node that serves the client."""
        expected = (r"daemon\s.*Started", r"Started: \[ test-node-1 test-node-2 \]", r"Promoted: \[", r"Unpromoted: \[")

        def is_settled() -> bool:
            status = self._status()
            return all(re.search(pattern, status) for pattern in expected)

        try:
            wait_until("every resource runs", is_settled, UP_S, 1)
        except TimeoutError as fault:
            raise TimeoutError(f"{fault}\n{self._status()}") from None
        self.hosts[0].must("sleep 6; crm_resource --wait")  # The ping agent publishes its result after 5 s.
        return self.probe.wait_steady(UP_S)

    def _holder_and_other(self) -> list[SystemdHost]:
        name = self._wait_until_settled()
        return sorted(self.hosts, key=lambda host: host.name != name)


def _kill_when(host: SystemdHost, line: str, condition: str) -> None:
    """Start a command. Kill it, with apt-get and dpkg, as soon as the shell condition holds."""
    host.must(f"""setsid {line} >/root/killed.log 2>&1 </dev/null &
        until {condition}; do kill -0 $! || {{ cat /root/killed.log; exit 1; }}; sleep 0.05; done
        kill -KILL -$! $(pgrep -x 'dpkg|dpkg-deb'); wait; while pgrep -x 'apt-get|dpkg' >/dev/null; do sleep 0.1; done""")


def try_migration(release: str) -> int:
    with SystemdLab(list(engine_clusters.NAMES), systems.system(release, "pacemaker")) as lab:
        steps = Migration(lab, release)
        forward = (steps.check, steps.move, steps.clean_up_pacemaker, steps.stop_engine, steps.night)
        back = (steps.move_back, steps.stop_engine, steps.night)
        return play((steps.start_pacemaker, steps.check_without_key, *forward, *back))


def try_memory(release: str) -> int:
    """Migrate an encrypted cluster, and print each stack's memory. Other hosts would share pages, so run it alone."""
    with SystemdLab(list(engine_clusters.NAMES), systems.system(release, "pacemaker")) as lab:
        steps = Migration(lab, release)
        with_standfast = (steps.move, steps.measure_memory, steps.measure_peak)
        return play((steps.encrypt, steps.start_pacemaker, steps.measure_memory, *with_standfast))


def try_interrupted_migration(release: str) -> int:
    with SystemdLab(list(engine_clusters.NAMES), systems.system(release, "pacemaker")) as lab:
        steps = Migration(lab, release)
        moves = (steps.undo_on_one_node, steps.repeat_killed_move, steps.repeat_killed_move_back, steps.move_back_to_back)
        return play((steps.start_pacemaker, steps.check, *moves))
