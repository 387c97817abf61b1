"""Plays a day of the simulator (choose_day.py) on live hosts, under either stack, and records the checker's trace."""

from __future__ import annotations

import os
import shlex
import signal
import threading
import time
from collections.abc import Callable, Iterable
from concurrent.futures import Future, ThreadPoolExecutor
from dataclasses import replace
from itertools import pairwise
from math import inf
from pathlib import Path
from xml.etree import ElementTree

from standfast.lab.lab_network import VIP, Answered, HolderWatch, Host, Lab, Probe, wait_until
from tests.agent_calls.histories import Order, pairs
from tests.agent_calls.live_player import NOTES, ONLINE_S, STACKS, install_agent
from tests.agent_calls.live_world import LiveWorld
from tests.checker.configuration import Setting
from tests.checker.facts import Facts
from tests.checker.rules import wanted_services
from tests.checker.trace import Entry, Fault, Seen, Trace
from tests.live.rigs import power_switch
from tests.sim.runs.choose_day import FIRST_INCIDENT_MS
from tests.sim.runs.fault_commands import cast_of, with_nodes
from tests.sim.runs.run_plan import RunPlan
from tests.sim.world.day_resources import ban, day_resources
from tests.sim.world.trace_recorder import promises_of

DAEMONS = {
    "standfast": {"engine": "sf-engine", "manager": "sf-manager", "keeper": "sf-keeper"},
    "pacemaker": {"engine": "corosync", "manager": "pacemaker-controld", "keeper": "pacemaker-execd"},
}
COROSYNC_TIMEOUT_S = 8.1
"""The defaults of token and consensus for three nodes, added up (corosync.conf(5))."""
HUNG_CONTROLLER_S = 10
"""Pacemaker replaces a controller that has hung for about this long."""
MARK = "mark-1"
LAG_S = 3
REBOOT_S = 5
CLIENT_INTERVAL_S = 0.05
LATE_ANSWER_S = 1
"""An answer that takes this long counts as lost."""
QUIET_S, AFTERMATH_S_MAX = 12, 75
"""A day ends once everything runs and nothing has happened for the first time, or else after the second."""


class LiveDay:
    """One cluster that plays one day. A fault's entry begins before the fault is injected, and ends after its repair."""

    def __init__(self, lab: Lab, stack: str, plan: RunPlan) -> None:
        self._lab, self._plan, self._stack, self._daemons = lab, plan, STACKS[stack](lab), DAEMONS[stack]
        promises = replace(promises_of(plan.settings), lag_s=LAG_S)
        if stack == "pacemaker":
            promises = replace(promises, timeout_s=COROSYNC_TIMEOUT_S, hung_manager_s=HUNG_CONTROLLER_S)
        self._done = Trace(promises)
        self._zero_s, self._zero_wall_s = time.monotonic(), time.time()
        self._world = LiveWorld(lab, plan, self._done, lambda: self.now_s)
        self._needs_qdevice = plan.settings.qnetd and stack == "pacemaker"
        self._watches: dict[str, HolderWatch] = {}
        self._cast: list[int] = []
        self._pool = ThreadPoolExecutor(16)
        self._jobs: list[Future] = []
        self._service_locks = {name: threading.Lock() for name in lab.hosts}
        self._is_over = threading.Event()
        self.incident_s = self.end_s = 0.0

    @property
    def now_s(self) -> float:
        return time.monotonic() - self._zero_s

    def play(self) -> Trace:
        """Set the cluster up, play the day, and return its trace. Raise if the rig itself has failed."""
        self._lab.probe().close()  # This starts the responders. Its own client asks more often than is needed here.
        self._client = Probe(self._lab.client, VIP, CLIENT_INTERVAL_S)
        try:
            self._set_up()
            self._play_incident()
            self._read_marks()
            self.end_s = self.now_s
            for job in filter(Future.done, self._jobs):
                job.result()
            return self._trace()
        finally:
            self._is_over.set()
            self._client.close()
            for host in self._lab.hosts.values():
                host.signal_all(signal.SIGKILL)
            self._pool.shutdown()

    def _set_up(self) -> None:
        lab = self._lab
        self._stack.prepare()
        self._world.set_up()
        (lab.folder / "timeline").touch()
        for host in lab.hosts.values():
            install_agent(host)
            host.type(f"{power_switch.MOUNT} && ln -s {lab.folder}/timeline {NOTES}/timeline")
            host.write("/usr/sbin/fence_lab", power_switch.AGENT.encode(), 0o755)
            self._start_qdevice(host)
        self._stack.boot()
        wait_until("all hosts are online", self._stack.is_settled, ONLINE_S, 2)

        self._zero_s, self._zero_wall_s = time.monotonic(), time.time()
        xml = self._configuration_xml()
        self._done.configuration.apply(ElementTree.fromstring(xml))
        self._watches = {name: lab.watch(address) for name, address in self._done.configuration.addresses.items()}
        if self._change("n1", "", xml):
            raise RuntimeError("the configuration was refused")
        self._in_background(self._serve_fence_requests)
        wait_until("everything runs", lambda: self._is_calm(3), ONLINE_S, 1)

    def _configuration_xml(self) -> str:
        settings = self._plan.settings
        # Pacemaker would otherwise run one operation at a time on a busy machine.
        options = {"stonith-enabled": str(settings.fencing).lower(), "load-threshold": "100000%"}
        sections = {
            "crm_config": pairs("cluster_property_set", "day", options),
            "resources": "",
            "constraints": "",
            "rsc_defaults": pairs("meta_attributes", "day", {"resource-stickiness": "1000"}),
        }
        for section, xml in day_resources(settings.resources.split("+"), settings.addresses, settings.nodes):
            sections[section] += xml
        if settings.fencing:
            values = {"folder": str(self._lab.folder), "pcmk_host_list": " ".join(self._lab.hosts)}
            values |= {"pcmk_delay_base": "n1:3s;n2:0s"} if settings.delay else {}
            parameters = pairs("instance_attributes", "switch", values)
            sections["resources"] += f'<primitive id="switch" class="stonith" type="fence_lab">{parameters}</primitive>'
        return f"<configuration>{''.join(f'<{name}>{xml}</{name}>' for name, xml in sections.items())}</configuration>"

    def _play_incident(self) -> None:
        self.incident_s = self.now_s
        steps = [(fault.at_ms, fault.verb) for fault in self._plan.faults]
        steps += [(fault.until_ms, fault.undo) for fault in self._plan.faults if fault.undo]
        for at_ms, command in sorted(steps, key=lambda step: step[0]):
            time.sleep(max(0, self.incident_s + (at_ms - FIRST_INCIDENT_MS) / 1000 - self.now_s))
            self._do(with_nodes(command, self._cast))
        deadline_s = self.now_s + AFTERMATH_S_MAX
        while self.now_s < deadline_s and not self._is_calm(QUIET_S):
            time.sleep(2)

    def _is_calm(self, for_s: float) -> bool:
        trace = self._trace()
        events = [entry for entry in trace.entries(*Fault, Seen.COMMAND, Seen.CALL) if entry.action != "monitor"]
        is_down = any(inf in claim.seen.ends and inf in claim.applies.ends for claim in wanted_services(Facts(trace)))
        return not is_down and all(entry.end_s < self.now_s - for_s for entry in events)

    # ---- faults and commands ----

    def _do(self, command: str) -> None:
        verb, first, *words = command.split()
        node = f"n{first}"
        match verb, *words:
            case ["cast"]:
                self._cast = cast_of(self._trace(), first, self.now_s)
            case ["slow", action, ms]:
                order = Order(first, action, seconds=int(ms) / 1000, times=100)
                for host in self._lab.hosts.values():
                    host.write(f"{NOTES}/orders.{first}.{action}", f"{order.line}\n".encode())
            case ["port", state]:
                self._world.change(node, "blocked", is_true=state == "blocks")
            case ["isolate"] | ["rejoin"]:
                self._world.change(node, "isolated", is_true=verb == "isolate")
            case ["carrier", state]:
                self._world.change(node, "unplugged", is_true=state == "off")
            case ["second-cable", state]:
                self._world.change(node, "second unplugged", is_true=state == "off")
            case ["disk", "stalls", ms]:
                self._world.stall_disk(node, ms)
            case ["disk", "none"]:
                self._world.repair_disk(node)
            case ["freeze"]:
                self._done.begin(Fault.FROZEN, self.now_s, node)
                self._world.change(node, "frozen", is_true=True)
                self._lab.hosts[node].signal_all(signal.SIGSTOP)
            case ["pause", daemon]:
                self._done.begin(Fault.HUNG, self.now_s, node, daemon)
                self._lab.hosts[node].signal_all(signal.SIGSTOP, self._daemons[daemon])
            case ["thaw"] | ["resume"]:
                self._lab.hosts[node].signal_all(signal.SIGCONT)
                self._repair(node, Fault.FROZEN, Fault.HUNG)
            case ["kill-manager"]:
                if self._lasting(node, Fault.SHUTDOWN):
                    self._done.event(Seen.KILLED_IN_SHUTDOWN, self.now_s, node)
                self._done.begin(Fault.DEAD, self.now_s, node, "manager").end_s = self.now_s + LAG_S
                self._lab.hosts[node].signal_all(signal.SIGKILL, self._daemons["manager"])
            case ["crash-service", resource]:
                self._lab.hosts[node].type(f"rm -f {NOTES}/state.{resource}")
                self._done.event(Fault.CRASH, self.now_s, node, resource)
            case ["power"]:
                self._power_off(node)
            case ["stop"]:
                self._in_background(self._shut_down, node)
            case ["start"]:
                self._in_background(self._boot, node)
            case ["cleanup"] | ["refresh"]:
                self._in_background(self._type, node, f"crm_resource --{verb}", [Setting("", "cleanup")])
            case ["mark"]:
                self._in_background(self._mark, node)
            case ["ban", resource, target, switch]:
                self._in_background(self._change, node, "-o constraints", ban(resource, f"n{target}", switch))
            case ["standby" | "maintenance", target, value]:
                number = target.removeprefix("n")
                xml = f'<node id="{number}" uname="n{number}">{pairs("instance_attributes", f"n{number}", {verb: value})}</node>'
                self._in_background(self._change, node, "-o nodes", xml)
            case _:
                raise ValueError(f"live hosts cannot play this: {command}")

    def _in_background(self, work: Callable, *arguments: object) -> None:
        self._jobs.append(self._pool.submit(work, *arguments))

    def _change(self, node: str, scope: str, xml: str) -> int:
        settings = self._done.configuration.apply(ElementTree.fromstring(xml))
        return self._type(node, f"cibadmin -M -c {scope} -X {shlex.quote(xml)}", settings)

    def _mark(self, node: str) -> None:
        if self._type(node, f"crm_attribute -t crm_config -n {MARK} -v 1", []) == 0:
            self._done.event(Seen.CONFIRMED, self.now_s, node, MARK)

    def _read_marks(self) -> None:
        for node, host in self._lab.hosts.items():
            if "<crm_config" in (text := host.type("timeout 30 cibadmin -Q -o crm_config", check=False)):
                self._done.event(Seen.READ, self.now_s, node, MARK if MARK in text else "")

    def _type(self, node: str, line: str, settings: list[Setting]) -> int:
        commands = [self._done.begin(Seen.COMMAND, self.now_s, node, *setting) for setting in settings]
        host = self._lab.hosts[node]
        exit_code = host.run(["timeout", "30", "sh", "-c", line], check=False, env={"PATH": host.path}).returncode
        for command in commands:
            command.end_s, command.exit_code = self.now_s, exit_code
        return exit_code

    def _lasting(self, node: str, *kinds: Fault) -> list[Entry]:
        return [entry for entry in self._done.entries(*kinds, node=node) if entry.end_s == inf]

    def _repair(self, node: str, *kinds: Fault) -> None:
        for kind, condition in ((Fault.FROZEN, "frozen"), (Fault.POWER_OFF, "off")):
            if kind in kinds:
                self._world.change(node, condition, is_true=False)
        for entry in self._lasting(node, *kinds):
            entry.end_s = self.now_s

    def _power_off(self, node: str) -> None:
        host = self._lab.hosts[node]
        self._done.begin(Fault.POWER_OFF, self.now_s, node)
        self._world.change(node, "off", is_true=True)
        self._lab.cut_power(node)
        self._record_dead_daemons(node)
        configuration = self._done.configuration
        deletions = "".join(
            f"ip address del {address}/24 dev eth{int(resource in configuration.second_addresses)}; "
            for resource, address in configuration.addresses.items()
        )
        host.type(f"{deletions}rm -rf /run/crm/* /run/*.pid {NOTES}/state.*")

    def _record_dead_daemons(self, node: str) -> None:
        for daemon in self._daemons:
            self._done.begin(Fault.DEAD, self.now_s, node, daemon)
        self._repair(node, Fault.FROZEN, Fault.HUNG, Fault.SHUTDOWN)

    def _shut_down(self, node: str) -> None:
        host = self._lab.hosts[node]
        with self._service_locks[node]:
            self._done.begin(Fault.SHUTDOWN, self.now_s, node)
            outer = host.daemons[-1]
            for pid in Path(f"/proc/{outer.pid}/task/{outer.pid}/children").read_text().split():
                os.kill(int(pid), signal.SIGTERM)
            outer.wait()
            host.signal_all(signal.SIGTERM, "corosync")
            wait_until("corosync has stopped", lambda: not host.named("corosync"), ONLINE_S, 0.3)
            self._record_dead_daemons(node)

    def _boot(self, node: str, after_s: float = 0) -> None:
        self._is_over.wait(after_s)
        with self._service_locks[node]:
            if self._is_over.is_set() or not self._lasting(node, Fault.DEAD):
                return
            (self._lab.folder / f"{node}.off").unlink(missing_ok=True)
            self._repair(node, Fault.POWER_OFF)
            self._start_qdevice(self._lab.hosts[node])
            self._stack.boot_host(self._lab.hosts[node])
            for entry in self._lasting(node, Fault.DEAD):
                entry.end_s = self.now_s + LAG_S

    def _start_qdevice(self, host: Host) -> None:
        """Start the daemon through which Corosync gets the third vote. It waits for Corosync, and ends with it."""
        if self._needs_qdevice:
            script = "until corosync-cmapctl >/dev/null 2>&1; do sleep 0.3; done; mkdir -p /run/corosync-qdevice"
            host.start(["sh", "-c", f"{script}; exec corosync-qdevice -f"], self._stack.log(host))

    def _serve_fence_requests(self) -> None:
        while not self._is_over.wait(0.1):
            for request in self._lab.folder.glob("*.asked"):
                fencing = self._done.begin(Seen.FENCING, self.now_s, request.stem)
                self._power_off(request.stem)
                request.rename(request.with_suffix(".off"))
                fencing.end_s = self.now_s
                self._in_background(self._boot, request.stem, REBOOT_S)

    # ---- observations ----

    def _trace(self) -> Trace:
        """Return what was done to the cluster so far, together with what agents, kernels and the client have seen."""
        trace = Trace(self._done.configuration, map(replace, self._done.entries(*Fault, *Seen)))
        calls: dict[tuple[str, str], Entry] = {}
        for line in (self._lab.folder / "timeline").read_text().splitlines():
            wall_s, node, pid, resource, action, exit_code = line.split()
            at_s = float(wall_s) - self._zero_wall_s
            if exit_code == "-":
                calls[node, pid] = trace.begin(Seen.CALL, at_s, node, resource, action)
            else:
                calls[node, pid].end_s, calls[node, pid].exit_code = at_s, int(exit_code)
        for resource, watch in self._watches.items():
            for change in list(watch._changes):
                if change.holds:
                    trace.begin(Seen.ADDRESS, change.at_s - self._zero_s, change.host, resource)
                else:
                    trace.entries(Seen.ADDRESS, node=change.host, subject=resource)[-1].end_s = change.at_s - self._zero_s
        # A real power cut ends calls and addresses at once, but the rig needs a moment for it. What begins meanwhile is dropped.
        for cut in trace.entries(Fault.POWER_OFF):
            for entry in trace.entries(Seen.CALL, Seen.ADDRESS, node=cut.node):
                if entry.begin_s < cut.end_s and entry.end_s > cut.begin_s:
                    entry.end_s, entry.exit_code = cut.begin_s, None
        entries = [entry for entry in trace.entries(*Fault, *Seen) if entry.begin_s <= entry.end_s]
        entries += client_entries(self._client.answers(self._zero_s), self._zero_s, self.now_s)
        return Trace(trace.configuration, entries)


def client_entries(answers: Iterable[Answered], zero_s: float, now_s: float) -> list[Entry]:
    """Return when each host has answered the client, and when none has. The entries and `now_s` count from `zero_s`."""
    timely = (each for each in answers if each.at_s - each.asked_s < LATE_ANSWER_S)
    answered = sorted((each.number, each.asked_s - zero_s, each.host) for each in timely)
    entries: list[Entry] = []
    for (last, last_s, last_host), (following, next_s, next_host) in pairwise([(-inf, 0, ""), *answered, (inf, inf, "")]):
        # Only the requests' numbers tell a lost answer from a client that asked late on a busy machine.
        has_gap = following > last + 1 and min(next_s, now_s - LATE_ANSWER_S) - last_s > 1.5 * CLIENT_INTERVAL_S
        if next_host == last_host and not has_gap:
            continue
        if last_host:
            entries[-1].end_s = last_s + CLIENT_INTERVAL_S if has_gap else next_s
        if has_gap:
            entries.append(Entry(Seen.UNANSWERED, last_s + CLIENT_INTERVAL_S, next_s, subject="vip"))
        if next_host:
            entries.append(Entry(Seen.REACHED, next_s, node=next_host, subject="vip"))
    return entries
