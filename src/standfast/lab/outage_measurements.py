"""The measurements of `bench failover` and Standfast's goals for them. Outages are measured from the client's side.

Times are in seconds, memory in MiB, and idle CPU in % of one core. A result that timed out is None and misses its goal.
"""

from __future__ import annotations

import contextlib
import json
import os
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from pathlib import Path

from standfast.base.dataclass import dataclass
from standfast.host.process_status import read_process
from standfast.lab.cluster_stacks import Stack
from standfast.lab.engine_clusters import NAMES
from standfast.lab.lab_network import VIP, HolderWatch, Host, Lab, Probe, wait_until
from standfast.lab.namespaces import ending_with_parent
from standfast.lab.timed_cut import start_timed_cut

ASK_EVERY_S = 0.5


@dataclass(frozen=True, slots=True)
class BusyHost:
    """The load for the "busy host" test: CPU-bound loops, plus many resources that are configured at once.

    All lab hosts share this machine's CPUs, so the loops slow down all of them.
    """

    loops: int = 24
    resources: int = 100

    @contextlib.contextmanager
    def endless_loops(self) -> Iterator[None]:
        """Run `loops` CPU-bound processes until the `with` block ends.

        Each process gets its own session (setsid), as a service would. That matters because the kernel divides CPU time among
        sessions (autogroup in sched(7)).
        """
        work = ending_with_parent([sys.executable, "-Sc", "while True: pass"])
        loops = [subprocess.Popen(work, start_new_session=True) for _ in range(self.loops)]
        try:
            yield
        finally:
            for loop in loops:
                loop.kill()
                loop.wait()

    def configure_resources(self, host: Host) -> None:
        """Add `resources` Dummy resources in a single configuration change."""
        text = "".join(f"primitive {name} ocf:pacemaker:Dummy op monitor interval=30s\n" for name in self._dummy_resource_names())
        host.type("cat >/tmp/busy.crm; crm -F configure load update /tmp/busy.crm", stdin=text)

    def remove_resources(self, host: Host) -> None:
        """Stop and delete the Dummy resources."""
        names = " ".join(self._dummy_resource_names())
        host.type(f"crm -F resource stop {names}; crm_resource --wait; crm -F configure delete {names}", check=False)

    def wait_until_all_run(self, host: Host, until_s: float) -> tuple[float | None, float]:
        """Poll `crm_mon` until all the Dummy resources run, or until the monotonic time `until_s`.

        Return the time at which they all ran (None on timeout), and the duration of the slowest `crm_mon` call.
        """
        longest_s = 0.0
        while (asked_s := time.monotonic()) < until_s:
            text = host.type("crm_mon -1", check=False)
            longest_s = max(longest_s, time.monotonic() - asked_s)
            if sum("busy-" in line and "Started" in line for line in text.splitlines()) == self.resources:
                return asked_s, longest_s
            time.sleep(ASK_EVERY_S)
        return None, longest_s

    def _dummy_resource_names(self) -> list[str]:
        return [f"busy-{number}" for number in range(self.resources)]


BACK_S = 60.0
"""How long to wait for the service to come back before it counts as never restored."""
FROZEN_S = 12.0
"""How long a host stays frozen during the freeze test."""
AFTER_S = 4.0
"""How long to keep watching after a fault, to catch delayed effects."""
CUT_S_MIN = 1.5
"""The shortest time for which a host stays disconnected in the network-cut test.

Standfast mistakes a shorter cut for a stalled host and lengthens its failure timeout. That would distort later results.
"""
WINDOW_S = 0.6
SLOW_START_S = 10.0
"""If a start of both nodes takes longer than this, their logs are kept for diagnosis."""
BUSY_S = 600.0
"""How long to wait until all resources run on a busy host."""
IDLE_SETTLE_S = 70.0
"""How long a new cluster runs before its idle CPU and memory use are measured.

The wait must cover two background jobs of Standfast. The readiness tests of standby nodes begin after 50 s, and the simulation
of failures follows them.
"""
BACKGROUND_JOB_NAMES = ("sf-readiness", "sf-proof")
IDLE_S = 30.0
TOOL_RUNS = 20


@dataclass(frozen=True, slots=True)
class Measure:
    """One quantity that the benchmark measures, shown as a row of the results table.

    `goal` is the highest acceptable median for Standfast, or None if there is no goal.
    """

    key: str
    title: str
    unit: str
    goal: float | None = None


MEASURES = (
    Measure("cold", "cold start of both nodes to address served", "s", 3.0),
    Measure("warm", "the same with the configuration on disk", "s"),
    Measure("ipdel", "address deleted by hand", "s", 0.05),
    Measure("move", "planned move", "s", 0.02),
    Measure("cut", "active host falls silent (cut)", "s", 0.5),
    Measure("kill_manager", "kill -9 of the manager", "s", 0.1),
    Measure("kill_all", "kill -9 of everything", "s"),
    Measure("kill_all_two", f"  two hosts hold the address, to {AFTER_S:g} s after", "s", 0.0),
    Measure("freeze_back", "active host frozen: until another one serves", "s", 3.0),
    Measure("freeze_outage", "  gap in the answers", "s"),
    Measure("freeze_two", f"  two hosts hold the address, of {FROZEN_S:g} s", "s", 0.0),
    Measure("busy_gap", "many resources configured on a busy host: gap in the answers", "s", 0.1),
    Measure("busy_started", "  until all of them run", "s"),
    Measure("busy_status", "  the slowest crm_mon meanwhile", "s", 2.0),
    Measure("memory", "memory of a node (PSS)", "MiB", 85.0),
    Measure("idle", "idle CPU of one core", "%"),
    Measure("tool", "crm_attribute, start to exit", "s", 0.06),
)
FAULTS = ("start", "ipdel", "move", "cut", "busy", "kill", "freeze", "idle")
"""The names of the benchmark's tests.

`start` measures cold and warm starts. `kill` kills the manager, and then all processes. `idle` measures memory, CPU use and
the run time of a tool.
"""

Results = dict[str, float | None]


class Rig:
    """One HA stack on fresh lab hosts, with a client that probes the failover IP every 2 ms. Use it as a context manager."""

    def __init__(self, kind: type[Stack], load: BusyHost = BusyHost()) -> None:  # noqa: B008  # BusyHost is immutable
        self.load = load
        self.lab = Lab(list(NAMES), others=kind.others)
        try:
            self.stack = kind(self.lab)
            self.stack.prepare()
            self.probe: Probe = self.lab.probe()
            self.watch: HolderWatch = self.lab.watch()
        except BaseException:
            self.lab.close()
            raise

    def __enter__(self) -> Rig:
        return self

    def __exit__(self, *_: object) -> None:
        self.lab.close()

    def start(self) -> str:
        """Boot and configure both nodes, and wait until the cluster is ready. Return the host that serves the failover IP."""
        self.stack.boot()
        self.stack.configure()
        self.stack.wait_until_ready()
        return self.wait_until_served()

    def cold(self) -> float | None:
        """Measure a cold start: boot both nodes and configure the cluster. Return the seconds until the failover IP answers."""
        start_s = time.monotonic()
        self.stack.boot()
        self.stack.configure()
        return self._seconds_to_first_reply(start_s)

    def settle(self) -> str:
        """Wait until the failover IP answers, and let the cluster run undisturbed for a while. Return the host that serves it."""
        self.wait_until_served()
        time.sleep(self.stack.settle_s)
        return self.probe.holder() or self.probe.wait_steady(BACK_S)

    def wait_until_served(self) -> str:
        """Wait until all nodes are online and the failover IP answers steadily. Return the host that serves it."""
        wait_until("all nodes online", self.stack.is_settled, BACK_S, 0.1)
        holder = self.probe.wait_steady(BACK_S)
        if not holder:
            raise TimeoutError(f"{self.stack.title}: the address is not served; held by {self.watch.holders()}")
        return holder

    def ipdel(self) -> Results:
        """Delete the failover IP from the active host's kernel, and measure the outage."""
        host = self.lab.hosts[self.settle()]
        start_s = time.monotonic()
        delete_address(host)
        return {"ipdel": self._measure_outage(start_s)}

    def move(self) -> Results:
        """Move the failover IP to the other host, and measure the outage."""
        return {"move": self.move_from(self.settle())}

    def move_from(self, source: str) -> float | None:
        """Move the failover IP from `source` to the other host, and return the outage in seconds."""
        start_s = time.monotonic()
        self.stack.move(source, next(name for name in self.lab.hosts if name != source))
        result = self._measure_outage(start_s, not_from=source)
        self.stack.unmove()
        return result

    def cut(self) -> Results:
        """Take the active host's switch port down, measure the outage, and bring the port up again."""
        source = self.settle()
        start_s = time.monotonic()
        self.lab.cut(source)
        result = self._measure_outage(start_s, not_from=source)
        self.lab.heal(source)
        return {"cut": result}

    def cut_between_heartbeats(self, source: str, fraction: float) -> float | None:
        """Disconnect the host `source`, reconnect it after the failover, and return the outage in seconds.

        `fraction` (0 to 1) says how far into the interval between two of its heartbeats the host is disconnected.
        """
        with start_timed_cut(self.lab, source, self.stack.heartbeat_s, fraction) as cutter:
            assert cutter.stdout is not None
            start_s = float(cutter.stdout.readline())
            result = self._measure_outage(start_s, not_from=source)
        time.sleep(max(0.0, start_s + CUT_S_MIN - time.monotonic()))
        self.lab.heal(source)
        return result

    def busy(self) -> Results:
        """Measure the outage and the response time of `crm_mon` while many resources are added under CPU load.

        The resources are removed afterwards.
        """
        if not self.stack.manager_process:
            return {}
        host = self.lab.hosts[self.settle()]
        start_s = time.monotonic()
        with self.load.endless_loops():
            self.load.configure_resources(host)
            all_run_s, status_s = self.load.wait_until_all_run(host, start_s + BUSY_S)
        gap_s = self._measure_outage(start_s)
        self.load.remove_resources(host)
        return {"busy_gap": gap_s, "busy_started": all_run_s and all_run_s - start_s, "busy_status": status_s}

    def kill_manager(self) -> Results:
        """Kill only the active host's manager with SIGKILL, and measure the outage. Its supervisor may restart it."""
        if not self.stack.manager_process:
            return {}
        host = self.lab.hosts[self.settle()]
        start_s = time.monotonic()
        host.signal_all(signal.SIGKILL, self.stack.manager_process)
        time.sleep(AFTER_S)
        return {"kill_manager": self._measure_outage(start_s)}

    def kill_all(self) -> Results:
        """Kill every process on the active host with SIGKILL. Measure the outage, and how long two hosts hold the failover IP."""
        source = self.settle()
        start_s = time.monotonic()
        self.stack.kill_all(self.lab.hosts[source])
        result = self._measure_outage(start_s, not_from=source)
        time.sleep(AFTER_S)
        return {"kill_all": result, "kill_all_two": self.watch.two_holders_s(start_s)}

    def warm(self) -> Results:
        """Kill both nodes and delete the failover IP, then measure a restart with the configuration already on disk."""
        for host in self.lab.hosts.values():
            self.stack.kill_all(host)
        time.sleep(0.5)
        for host in self.lab.hosts.values():
            delete_address(host)
        start_s = time.monotonic()
        self.stack.boot()
        return {"warm": self._seconds_to_first_reply(start_s)}

    def freeze(self) -> Results:
        """Freeze every process on the active host with SIGSTOP, and measure the takeover.

        The frozen host's kernel keeps replying to the client for as long as it has the failover IP.
        """
        source = self.settle()
        host = self.lab.hosts[source]
        start_s = time.monotonic()
        host.signal_all(signal.SIGSTOP)
        time.sleep(FROZEN_S)
        two_s = self.watch.two_holders_s(start_s)
        outage = self._measure_outage(start_s, patience_s=5.0)
        back = self.probe.first_answer_s(start_s, not_from=source)
        host.signal_all(signal.SIGCONT)
        return {"freeze_back": back, "freeze_outage": outage, "freeze_two": two_s}

    def _seconds_to_first_reply(self, start_s: float) -> float | None:
        with contextlib.suppress(TimeoutError):
            wait_until("the first answer", lambda: self.probe.first_answer_s(start_s) is not None, BACK_S)
        self.probe.wait_steady(BACK_S)
        answer_s = self.probe.first_answer_s(start_s)
        self.lab.keeps_folder |= answer_s is None or answer_s > SLOW_START_S
        return answer_s

    def _measure_outage(self, start_s: float, *, not_from: str = "", patience_s: float = BACK_S) -> float | None:
        # Wait first, so that replies from before the fault cannot be mistaken for a restored service.
        time.sleep(max(0.0, start_s + WINDOW_S - time.monotonic()))
        if not self.probe.wait_steady(patience_s, not_from=not_from):
            return None
        return self.probe.outage_s(start_s)


def one_run(
    kind: type[Stack], faults: frozenset[str], load: BusyHost, tell: Callable[[str], None]
) -> Iterator[tuple[str, float | None]]:
    """Run the selected tests once on fresh hosts, and yield (name of the measurement, value) for each result.

    The tests "move" and "cut" are not run here, but in side_by_side.py.
    """
    with Rig(kind, load) as rig:
        tell("starting")
        cold = rig.cold()
        told = _print_slow_start_log_location(rig, tell, told=False)
        if "start" in faults:
            yield "cold", cold
        if cold is None:
            raise TimeoutError(f"{kind.title}: the address was not served within {BACK_S:g} s")

        steps: list[tuple[str, Callable[[], Results]]] = [
            ("ipdel", rig.ipdel),
            ("busy", rig.busy),
            ("kill", rig.kill_manager),
            ("kill", rig.kill_all),
            ("start", rig.warm),
            ("freeze", rig.freeze),
        ]
        killed = False
        for fault, step in steps:
            if fault not in faults and not (fault == "start" and killed):
                continue
            killed = killed or fault == "kill"
            tell(step.__name__.replace("_", " "))
            for key, value in step().items():
                if key != "warm" or "start" in faults:
                    yield key, value
            told = _print_slow_start_log_location(rig, tell, told=told)


def _print_slow_start_log_location(rig: Rig, log: Callable[[str], None], *, told: bool) -> bool:
    """Print where the logs of a slow cluster start are kept, and return True if there are such logs.

    `told` is the result of the previous call, so that the message is printed only once.
    """
    if rig.lab.keeps_folder and not told:
        log(f"a start took more than {SLOW_START_S:g} s: the nodes' logs stay in {rig.lab.folder}")
    return rig.lab.keeps_folder


def idle_run(kinds: list[type[Stack]], tell: Callable[[str], None]) -> dict[str, Results]:
    """Measure the memory use, idle CPU and `crm_attribute` run time of several HA stacks.

    The stacks run at the same time, each on its own hosts and without client traffic.
    """
    with contextlib.ExitStack() as ends:
        stacks = []
        for kind in kinds:
            lab = ends.enter_context(Lab(list(NAMES), others=kind.others))
            stacks.append(kind(lab))
            stacks[-1].prepare()
            stacks[-1].boot()

        for stack in stacks:
            tell(f"idle: starting {stack.title}")
            stack.configure()
            wait_until(f"{stack.title}: address up", stack.lab.holders, BACK_S, 0.2)

        tell(f"idle: {IDLE_SETTLE_S:g} s to settle")
        hosts = [next(iter(stack.lab.hosts.values())) for stack in stacks]
        wait_until_idle(hosts)
        before = [cpu_s(host) for host in hosts]
        start_s = time.monotonic()
        tell(f"idle: {IDLE_S:g} s watched")
        time.sleep(IDLE_S)
        spent_s = time.monotonic() - start_s
        results: dict[str, Results] = {}
        for stack, host, cpu_before in zip(stacks, hosts, before, strict=True):
            results[stack.name] = {"idle": 100 * (cpu_s(host) - cpu_before) / spent_s, "memory": pss_mib(host)}
        for stack, host in zip(stacks, hosts, strict=True):
            tell(f"tool: {stack.title}")
            if command := stack.one_shot():
                times = sorted(tool_times_s(host, command))
                results[stack.name]["tool"] = times[len(times) // 2]

        return results


def wait_until_idle(hosts: list[Host]) -> None:
    """Wait until the hosts of a newly configured cluster have finished the background jobs that follow every change."""
    time.sleep(IDLE_SETTLE_S)
    wait_until("the background jobs have ended", lambda: not any(map(_runs_background_job, hosts)), BUSY_S, 1)


def _runs_background_job(host: Host) -> bool:
    return any(map(host.named, BACKGROUND_JOB_NAMES))


def delete_address(host: Host, address: str = VIP) -> None:
    """Delete the address from the host with `ip addr del`, whatever its prefix length."""
    for line in host.run(["ip", "-o", "addr"]).stdout.splitlines():
        words = line.split()
        if words[3].split("/")[0] == address:
            host.run(["ip", "addr", "del", words[3], "dev", words[1]], check=False)


def cpu_s(host: Host) -> float:
    """Return the total CPU seconds that the host's processes have used, including their children that have ended."""
    ticks = 0
    for pid in host.processes():
        with contextlib.suppress(OSError):
            process = read_process(pid)
            ticks += process.ticks + process.children_ticks
    return ticks / os.sysconf("SC_CLK_TCK")


def pss_mib(host: Host) -> float:
    """Return the memory use (proportional set size) of all of the host's processes, in MiB.

    Memory pages that both lab hosts share count half for each, whichever HA stack is measured.
    """
    total_kib = 0
    for pid in host.processes():
        with contextlib.suppress(OSError):
            for line in Path(f"/proc/{pid}/smaps_rollup").read_text().splitlines():
                if line.startswith("Pss:"):
                    total_kib += int(line.split()[1])
    return total_kib / 1024


_TIMING_SCRIPT = """
import json, os, subprocess, sys, time
times = []
for number in range(int(sys.argv[1])):
    start = time.monotonic()
    subprocess.run([*sys.argv[2:], str(number)], check=True, stdout=subprocess.DEVNULL)
    times.append(time.monotonic() - start)
print(json.dumps(times))
"""


def tool_times_s(host: Host, command: list[str]) -> list[float]:
    """Run `command` TOOL_RUNS times on the host, and return the duration of each run in seconds.

    The number of the run is appended as the last argument, so that no two runs are the same.
    """
    done = host.run([sys.executable, "-c", _TIMING_SCRIPT, str(TOOL_RUNS), *command], env={"PATH": host.path})
    return [float(value) for value in json.loads(done.stdout)]
