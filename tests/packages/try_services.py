"""Puts Debian's own services behind the failover IP on hosts with systemd, and asks each with its own client after each fault.

The commands are the README's, followed by whatever their output tells the user to type.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import NamedTuple

from standfast.lab import engine_clusters
from standfast.lab.lab_network import VIP, wait_until
from tests.packages import systems
from tests.packages.systemd_hosts import PATH, UP_S, SystemdHost, SystemdLab, install_on_all, play
from tests.packages.try_first_service import init_and_join


class Service(NamedTuple):
    """A service as a user meets it.

    `name` is what the user calls it, and enables as its package does. `unit` is what the cluster must end up with. `set_up` makes
    it answer on the network, with the host's name if the protocol has a place for one. `client` must print `answer`.
    """

    name: str
    unit: str
    runs: str
    set_up: str
    client: str
    answer: str = "{host}"


NGINX = Service("nginx", "nginx", "everywhere", "hostname >/var/www/html/index.html", f"curl -sm1 http://{VIP}/")
HAPROXY = Service(
    "haproxy",
    "haproxy",
    "everywhere",
    r"printf 'frontend name\n bind :81\n http-request return content-type text/plain string %s\n' $(hostname)"
    " >>/etc/haproxy/haproxy.cfg",
    f"curl -sm1 http://{VIP}:81/",
)
BIND = Service(
    "bind9",
    "named",
    "everywhere",
    "echo 'options { directory \"/var/cache/bind\"; recursion no; dnssec-validation no; };' >/etc/bind/named.conf.options",
    f"dig +short +time=1 +tries=1 @{VIP} chaos txt hostname.bind",
)
CHRONY = Service(
    "chronyd",
    "chrony",
    "everywhere",
    # The hosts share this machine's clock, and -x leaves it alone.
    r"echo DAEMON_OPTS=-x >/etc/default/chrony; printf 'local stratum 8\nallow\n' >/etc/chrony/chrony.conf",
    f"chronyd -Q -t 2 'server {VIP} iburst maxsamples 1'",
    "System clock wrong by",
)
UNBOUND = Service(
    "unbound",
    "unbound",
    "everywhere",
    r"rm /etc/unbound/unbound.conf.d/root-auto-trust-anchor-file.conf;"
    r" printf 'server:\n interface-automatic: yes\n access-control: 172.16.0.0/24 allow\n' >/etc/unbound/unbound.conf.d/lab.conf",
    f"dig +short +time=1 +tries=1 @{VIP} chaos txt hostname.bind",
)
REDIS = Service(
    "redis",
    "redis-server",
    "once",
    r"printf 'bind *\nprotected-mode no\ndbfilename %s.rdb\n' $(hostname) >>/etc/redis/redis.conf",
    f"redis-cli -h {VIP} config get dbfilename",
)
POSTGRESQL = Service(
    "postgresql",
    "postgresql@{version}-main",
    "once",
    "cd /etc/postgresql/*/main; echo host all all samenet trust >>pg_hba.conf;"
    " echo \"listen_addresses = '*'\" >>postgresql.conf; echo \"cluster_name = '$(hostname)'\" >>postgresql.conf",
    f"psql -h {VIP} -U postgres -Atc 'show cluster_name'",
)
POSTFIX = Service(
    "postfix",
    "postfix@-",
    "once",
    "postconf myhostname=$(hostname).example smtpd_peername_lookup=no",
    f"swaks --server {VIP} --helo client --quit-after helo --timeout 2",
)
MOSQUITTO = Service(
    "mosquitto",
    "mosquitto",
    "once",
    r"printf 'listener 1883\nallow_anonymous true\n' >/etc/mosquitto/conf.d/lab.conf",
    f"mosquitto_sub -h {VIP} -t '$SYS/broker/version' -C 1 -W 2",
    "mosquitto version",
)
RPCBIND = Service("rpcbind", "rpcbind", "once", "true", f"rpcinfo -T tcp {VIP} portmapper 4", "ready and waiting")

SERVICES_BY_PART = {
    "web-servers": (NGINX, HAPROXY, BIND, CHRONY),
    "databases": (UNBOUND, REDIS, POSTGRESQL),
    "messaging": (POSTFIX, MOSQUITTO, RPCBIND),
}
"""The services of one part share a cluster and its address."""

CLIENT_S_MAX = 4
ADVICE_ROUNDS_MAX = 3

UNIT_FILES = {
    "shop.service": """[Service]
ExecStart=/bin/sh -c 'if [ -e /broken ]; then sleep 1; exit 1; fi; exec sleep infinity'
Restart=always
RestartSec=3""",
    "edited.service": "[Service]\nExecStart=/bin/sleep infinity",
    "edited.service.d/override.conf": "[Service]\nRestart=always",
    "echo.socket": "[Socket]\nListenStream=7001\n[Install]\nWantedBy=sockets.target",
    "echo.service": """[Service]
ExecStart=/usr/bin/python3 -c "import socket; s = socket.socket(fileno=3); [s.accept()[0].close() for _ in iter(int, 1)]" """,
    "report.timer": "[Timer]\nOnCalendar=daily\n[Install]\nWantedBy=timers.target",
    "report.service": "[Service]\nType=oneshot\nExecStart=/bin/true",
    "stack.target": "[Unit]\nWants=edited.service",
}
"""Units as administrators write them."""


class ClusterWithServices:
    """The steps of the tests. Each returns a description of what went wrong, or "" on success."""

    def __init__(self, lab: SystemdLab, system: Path, packages: Path) -> None:
        self.lab = lab
        self.first = lab.nodes[0]
        self._system = system
        self._packages = packages

    def create_cluster(self) -> str:
        """the packages are installed, and init and join make a cluster"""
        install_on_all(self.lab.nodes, self._packages)
        for host in self.lab.nodes:  # The hosts live in a chroot, where the kernel refuses to make a user namespace.
            host.write("/etc/systemd/system/redis-server.service.d/lab.conf", b"[Service]\nPrivateUsers=no\n")
        init_and_join(*self.lab.nodes)
        return ""

    # ---- Debian's services ----

    def add(self, service: Service) -> str:
        """the README's command and its advice put it behind the address"""
        enabled = service.name if "@" in service.unit else service.unit
        self._on_all(f"{service.set_up}; systemctl enable --now {enabled}")
        unit = self._add_as_advised(service.name, service.runs)
        self._wait_for_answer(service, self._holder())
        restart = self._holder().must(f"systemctl show --value -p Restart {unit}").strip()
        return "" if (unit, restart) == (service.unit, "no") else f"the cluster runs {unit}, with Restart={restart}"

    def add_by_own_script(self, service: Service) -> str:
        """its ready-made script runs it on both hosts, behind the address"""
        self._on_all(service.set_up)
        self.first.must(f"crm script run {service.name} id={service.name} runs=everywhere && crm wait 60")
        self._on_all(f"systemctl is-active {service.unit}")
        self._wait_for_answer(service, self._holder())
        return ""

    def crash(self, service: Service) -> str:
        """it answers again after a crash"""
        holder = self._holder()
        before = _invocation(holder, service.unit)
        holder.must(f"systemctl kill --signal=KILL {service.unit}")
        wait_until("it has restarted", lambda: _invocation(holder, service.unit) not in ("", before), UP_S, 0.5)
        self.first.must("crm wait 60")
        self._wait_for_answer(service, self._holder())
        return ""

    def crash_again_and_again(self, service: Service) -> str:
        """the other host answers during a crash loop"""
        holder, standby = self._holder(), self._standby()
        kill = f"systemctl -q is-active {service.unit} && systemctl kill --signal=KILL {service.unit}"
        holder.must(f"systemd-run -q --unit=killer sh -c 'while sleep 1; do {kill}; done'")
        self._wait_for_answer(service, standby)
        is_twice = service.runs == "once" and holder.type(f"systemctl is-active {service.unit}", check=False) == "active\n"
        holder.must("systemctl stop killer; crm resource cleanup; crm wait 60")
        return f"{service.unit} runs on both hosts" if is_twice else ""

    def ask_doctor(self) -> str:
        """doctor says OK, without a hint"""
        said = self.first.must("crm doctor")
        return said if "Hint" in said else ""

    def cut_power(self, services: Sequence[Service]) -> str:
        """after a power cut, the other host answers for all of them"""
        holder, standby = self._holder(), self._standby()
        self.lab.silence(holder.name)
        holder.do("stop")
        for service in services:
            self._wait_for_answer(service, standby)
        return ""

    # ---- Units as administrators write them ----

    def refuse_wrong_units(self) -> str:
        """the script refuses a job, a target, a socket and an overridden Restart=, and says what to do instead"""
        for host in self.lab.nodes:
            for name, text in UNIT_FILES.items():
                host.write(f"/etc/systemd/system/{name}", f"{text}\n".encode())
        self._on_all("systemctl enable --now echo.socket report.timer; systemctl start shop")
        for unit, advice in {
            "report": "use unit=report.timer",
            "stack.target": "use unit=edited",
            "echo.socket": "use unit=echo",
            "edited": "edited.service.d/override.conf",
        }.items():
            if advice not in (said := self.first.must(f"crm script run service unit={unit}", exit_code=1)):
                return said
        return ""

    def leave_adopted_crash_loop(self) -> str:
        """the address leaves a unit with Restart=always that ran before the cluster had it, and now crashes again and again"""
        self._add_as_advised("shop", "everywhere")
        holder, standby = self._holder(), self._standby()
        holder.must("touch /broken; systemctl kill --signal=KILL shop")
        wait_until("the address has moved", standby.holds, UP_S, 0.5)
        holder.must("rm /broken; crm resource cleanup; crm wait 60")
        return ""

    def believe_no_stop_that_systemd_has_given_up(self) -> str:
        """a stop that systemd has given up fails or waits, but one that a kill has completed succeeds"""
        stubborn = "ExecStart=/bin/sh -c 'trap \"\" TERM; while [ ! -e /run/go ]; do sleep 0.2; done'"
        shapes = {
            "killed": (stubborn, True),
            "spared": (f"{stubborn}\nSendSIGKILL=no", False),
            "mounted": ("ExecStart=/bin/sleep 1d\nExecStopPost=/bin/sleep 1d", False),
            "composed": ("Type=oneshot\nRemainAfterExit=yes\nExecStart=/bin/true\nExecStop=/bin/sleep 1d", False),
        }
        for name, (lines, _) in shapes.items():
            for host in self.lab.nodes:
                host.write(f"/etc/systemd/system/{name}.service", f"[Service]\nTimeoutStopSec=1\n{lines}\n".encode())
            self.first.must(f"crm -w -F configure primitive {name} systemd:{name} op stop timeout=8s on-fail=block")
        self.first.must(f"crm -w resource stop {' '.join(shapes)} || true")
        failed = self.first.must("cibadmin --query -o status | grep -o '[a-z]*_last_failure_0' || true")
        self._on_all("touch /run/go; sleep 1; systemctl reset-failed")
        self.first.must(f"crm -w resource cleanup; crm -w -F configure delete {' '.join(shapes)}")
        wrong = [name for name, (_, has_stopped) in shapes.items() if (f"{name}_last_failure_0" in failed) == has_stopped]
        return f"the stop of {', '.join(wrong)} has the wrong result" if wrong else ""

    def run_each_due_time_once(self) -> str:
        """a persistent timer runs each due time once although it moves, and its job ends before it leaves a host"""
        job = "[Service]\nType=oneshot\nExecStart=/bin/sh -c 'date +%%s >> /root/runs; sleep 3; echo >> /root/ends'\n"
        for host in self.lab.nodes:
            host.write("/etc/systemd/system/bill.service", job.encode())
            host.write("/etc/systemd/system/bill.timer", b"[Timer]\nOnCalendar=*:*:0/20\nAccuracySec=1ms\nPersistent=true\n")
        self._on_all("systemctl daemon-reload; touch /root/runs /root/ends")
        self._add_as_advised("bill.timer", "once")
        for _ in range(3):
            former = self._holder()
            former.must("until systemctl show -p SubState bill | grep -x SubState=start; do sleep 0.2; done")
            former.must(f"crm -w resource move bill.timer {self._standby().name}; crm -w resource clear bill.timer")
            if former.read("/root/runs").count("\n") != former.read("/root/ends").count("\n"):
                return f"the timer has left {former.name} before its job had ended"
        due_times = [int(line) // 20 for host in self.lab.nodes for line in host.read("/root/runs").split()]
        self.first.must("crm -w -F configure delete bill.timer")
        return "" if len(set(due_times)) == len(due_times) >= 3 else f"the due times {due_times} have run"

    def move_socket_with_service(self) -> str:
        """a service that needs its socket moves with it, and a connection to the standby starts no second copy"""
        self._add_as_advised("echo", "once")
        former = self._holder()
        former.must(f"crm resource move echo {self._standby().name}; crm wait 60; crm resource clear echo; crm wait 60")
        connect = "python3 -c \"import socket; socket.create_connection(('127.0.0.1', 7001))\""
        self._holder().must(connect)
        former.must(f"! {connect} && ! systemctl is-active echo")
        return ""

    def leave_crash_loop_behind_socket(self) -> str:
        """a restart by hand is no failure, but the address leaves a service that its socket revives after each crash"""
        holder, standby = self._holder(), self._standby()
        holder.must("sleep 3; systemctl restart echo; sleep 5; ! cibadmin -Q | grep fail-count-echo")
        # A connection is already waiting at each crash, so that systemd restarts the service before a monitor can look.
        crash = "systemctl kill -s STOP echo; (: </dev/tcp/127.0.0.1/7001); systemctl kill -s KILL echo"
        holder.must(f"systemd-run -q --unit=killer bash -c 'while sleep 8; do {crash}; done'")
        wait_until("the address has moved", standby.holds, UP_S, 0.5)
        said = holder.must("systemctl stop killer; crm wait 60; crm status; ! systemctl is-active echo")
        holder.must("crm resource cleanup; crm wait 60")
        return "" if "echo.socket has started it again" in said else said

    def diagnose_units_configured_by_hand(self) -> str:
        """doctor finds the same faults in units that were configured by hand, and an unmanaged unit keeps its restarts"""
        self._on_all("systemctl enable --now postgresql redis-server rpcbind")
        for unit in ("postgresql", "redis", "rpcbind"):
            self.first.must(f"crm configure primitive {unit} systemd:{unit} op monitor interval=10s")
        self._on_all("systemctl start mosquitto")
        self.first.must("crm configure primitive mosquitto systemd:mosquitto op monitor interval=2s meta is-managed=false")
        self.first.must("crm wait 60; systemctl show -p Restart mosquitto | grep on-failure; crm cluster readiness || true")
        said = self.first.must("crm doctor || true")
        wanted = ("make it systemd:postgresql@", "make it systemd:redis-server", "rpcbind.socket can start rpcbind")
        return "" if all(each in said for each in wanted) else said

    def _add_as_advised(self, unit: str, runs: str) -> str:
        """Run the script, and do what it says until it accepts. Return the unit that it has accepted."""
        risks = "split-brain=run-twice old-data=start"  # Each host of this plain pair answers with its own name.
        for _ in range(ADVICE_ROUNDS_MAX):
            said = self.first.must(f"crm script run service unit={unit} runs={runs} {risks} || true")
            if instead := re.search(r"use unit=([\w@.-]+)", said):
                unit = instead[1]
            for command in re.findall(r"(?:run there|also): (systemctl [^;)]+)", said):
                self._on_all(command)
            if "ERROR" not in said:
                return unit
        raise RuntimeError(said)

    def _on_all(self, line: str) -> None:
        with ThreadPoolExecutor() as pool:
            list(pool.map(lambda host: host.must(line), self.lab.nodes))

    def _holder(self) -> SystemdHost:
        (holder,) = (host for host in self.lab.nodes if host.holds())
        return holder

    def _standby(self) -> SystemdHost:
        (standby,) = (host for host in self.lab.nodes if not host.holds())
        return standby

    def _wait_for_answer(self, service: Service, host: SystemdHost) -> None:
        """Wait until `host` has the address, and the service's client gets its answer there."""
        client = ["timeout", str(CLIENT_S_MAX), "chroot", str(self._system), "sh", "-c", f"exec {service.client} 2>&1"]
        answer = service.answer.format(host=host.name)

        def is_answered() -> bool:
            return host.holds() and answer in self.lab.client.run(client, check=False, env={"PATH": PATH}).stdout

        wait_until(f"{service.client} prints {answer!r}", is_answered, UP_S, 0.5)


def _invocation(host: SystemdHost, unit: str) -> str:
    """Return the id of the unit's present run, or "" if it is not active."""
    return host.type(f"systemctl -q is-active {unit} && systemctl show --value -p InvocationID {unit}", check=False)


def _step(method: Callable[..., str], subject: str, argument: object) -> Callable[[], str]:
    step = partial(method, argument)
    step.__doc__ = f"{subject}: {method.__doc__}"
    return step


def _as_packaged(service: Service, system: Path) -> Service:
    """Return the service with the unit that this release of Debian has. Debian 13 runs Postfix without an instance."""
    if service is POSTFIX and "/bin/true" not in (system / "lib/systemd/system/postfix.service").read_text():
        return service._replace(unit="postfix")
    (version,) = (folder.name for folder in (system / "etc/postgresql").iterdir())
    return service._replace(unit=service.unit.format(version=version))


def try_services(services: Sequence[Service], release: str, *, has_own_scripts: bool = False) -> int:
    system = systems.system(release, "services")
    services = [_as_packaged(each, system) for each in services]
    with SystemdLab(list(engine_clusters.NAMES), system) as lab:
        cluster = ClusterWithServices(lab, system, systems.packages_for(release))
        methods = (cluster.add_by_own_script if has_own_scripts else cluster.add, cluster.crash, cluster.crash_again_and_again)
        steps = [_step(method, each.name, each) for each in services for method in methods]
        names = ", ".join(each.name for each in services)
        return play((cluster.create_cluster, *steps, cluster.ask_doctor, _step(cluster.cut_power, names, services)))


def try_unit_shapes(release: str) -> int:
    system = systems.system(release, "services")
    with SystemdLab(list(engine_clusters.NAMES), system) as lab:
        cluster = ClusterWithServices(lab, system, systems.packages_for(release))
        return play(
            (
                cluster.create_cluster,
                cluster.refuse_wrong_units,
                cluster.leave_adopted_crash_loop,
                cluster.believe_no_stop_that_systemd_has_given_up,
                cluster.run_each_due_time_once,
                cluster.move_socket_with_service,
                cluster.leave_crash_loop_behind_socket,
                cluster.diagnose_units_configured_by_hand,
            )
        )
