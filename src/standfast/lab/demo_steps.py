"""The steps of `standfast demo`, which sets up a cluster as an administrator would, and then injects one fault after another.

The OpenStack demo starts with a failover IP that Neutron blocks, until `crm openstack allow` is run.
"""

from __future__ import annotations

import json
import signal
import time
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable
from dataclasses import field

from standfast.base.dataclass import dataclass
from standfast.lab import engine_clusters
from standfast.lab.cluster_stacks import FromBareHosts
from standfast.lab.lab_network import VIP, Host, wait_until
from standfast.lab.openstack_servers import CLOUD, Project, dropped
from standfast.lab.outage_measurements import BACK_S, WINDOW_S, Rig, delete_address

PAUSE_S = 1.0
FROZEN_S = 3.0
SEEN_S = 1.0
"""How long the demo watches the client's traffic after a fault that should cause no outage."""


@dataclass(slots=True)
class DemoStep:
    """One step of the demo: the commands that were typed, as (host, line), and the outcome.

    `outage_s` is the longest gap in the replies that the client got. It is None if no service was running yet, or if the
    service never came back. In the latter case `is_ok` is False.
    """

    title: str
    typed: list[tuple[str, str]] = field(default_factory=list)
    outage_s: float | None = None
    holder: str = ""
    detail: str = ""
    is_ok: bool = True
    is_done: bool = False


Chapter = tuple[str, Callable[[DemoStep], None]]


class Listener:
    """Receives progress callbacks from the demo. This base class ignores them."""

    def began(self, step: DemoStep) -> None: ...
    def typed(self, host: str, line: str) -> None: ...
    def ended(self, step: DemoStep) -> None: ...


class DemoRun(ABC):
    """One run of a demo, on live or simulated hosts. `pause_s` is the time that the viewer gets to read each step."""

    name = "failover"

    def __init__(self, hosts: Iterable[str], listener: Listener, pause_s: float) -> None:
        self.steps: list[DemoStep] = []
        self.saw_two_holders = False
        """True if two hosts served the failover IP at once: within one step, replies came from host A, then B, then A again."""
        self.states = dict.fromkeys(hosts, "off")
        self._listener = listener
        self._pause_s = pause_s

    def play(self) -> bool:
        """Run the steps until one fails. Return True if all of them succeeded."""
        for title, tell in self._demo_steps():
            step = DemoStep(title)
            self.steps.append(step)
            self._listener.began(step)
            try:
                tell(step)
            except (TimeoutError, RuntimeError) as fault:
                step.is_ok, step.detail = False, str(fault)
            step.holder = self._serving_host()
            step.is_done = True
            self._listener.ended(step)
            if not step.is_ok:
                break
            time.sleep(self._pause_s)
        return all(step.is_ok for step in self.steps)

    @abstractmethod
    def _demo_steps(self) -> list[Chapter]: ...

    @abstractmethod
    def _serving_host(self) -> str:
        """Return the name of the host that answers the client, or "" if none does."""

    def _show_line(self, step: DemoStep, host: str, line: str) -> None:
        step.typed.append((host, line))
        self._listener.typed(host, line)


class Demonstration(DemoRun):
    """One run of the failover demo on live hosts. `rig` is a newly created test cluster that runs Standfast."""

    def __init__(self, rig: Rig, listener: Listener, pause_s: float = PAUSE_S) -> None:
        super().__init__(rig.lab.hosts, listener, pause_s)
        self.rig = rig
        self._is_bare = isinstance(rig.stack, FromBareHosts)
        self._token = ""

    def _serving_host(self) -> str:
        return self.rig.probe.holder()

    def _demo_steps(self) -> list[Chapter]:
        by_token = [
            ("Create a cluster with a failover IP", self._run_cluster_init),
            ("Join a second host", self._run_cluster_join),
        ]
        by_hand = [
            ("Install the key and start both hosts", self._install_key_and_start_nodes),
            ("Configure the failover IP", self._configure),
        ]
        return [
            *(by_token if self._is_bare else by_hand),
            ("Pull the active host's cable", self._pull_cable),
            ("Plug the cable back in", self._reconnect_cable),
            ("Move the address (planned move)", self._move_address),
            ("Freeze the active host", self._freeze_active_host),
            ("Unfreeze it", self._thaw_frozen_host),
            ("Delete the address by hand", self._delete_address),
            ("Kill the resource manager (kill -9)", self._kill_resource_manager),
        ]

    def _run_cluster_init(self, step: DemoStep) -> None:
        start_s = time.monotonic()
        host = self._hosts()[0]
        said = self._show_and_run_command(step, host, f"crm cluster init --vip {VIP}/24 --yes")
        self.states[host.name] = "up"
        self._token = said.split()[-1]
        self._wait_until_client_gets_replies("")
        first_s = self.rig.probe.first_answer_s(start_s)
        step.detail = f"the first answer came {first_s or 0:.1f} s after the command was typed"

    def _run_cluster_join(self, step: DemoStep) -> None:
        start_s = time.monotonic()
        host = self._hosts()[1]
        self._show_command(step, host, f"crm cluster join <<< {self._token}")
        host.type("crm cluster join", stdin=self._token)
        self.states[host.name] = "up"
        wait_until("both nodes online", self.rig.stack.is_settled, BACK_S)
        step.detail = f"joining took {time.monotonic() - start_s:.1f} s; the first host kept serving"
        self._measure_outage(step, start_s)

    def _install_key_and_start_nodes(self, step: DemoStep) -> None:
        first, second = self._hosts()
        self._show_and_run_command(step, first, "corosync-keygen")
        self._show_command(step, first, f"scp {engine_clusters.KEY_PATH} {second.name}:{engine_clusters.KEY_PATH}")
        second.write(engine_clusters.KEY_PATH, first.read_bytes(engine_clusters.KEY_PATH), 0o400)
        start_s = time.monotonic()
        for host in (first, second):
            self._show_command(step, host, "standfast node")
            self.states[host.name] = "up"
        self.rig.stack.boot()
        wait_until("both nodes online", self.rig.stack.is_settled, BACK_S)
        step.detail = f"both online after {time.monotonic() - start_s:.1f} s"
        self._show_and_run_command(step, first, "crm status")

    def _configure(self, step: DemoStep) -> None:
        start_s = time.monotonic()
        self._show_and_run_command(step, self._hosts()[0], f"crm configure load update {engine_clusters.CRM_PATH}")
        self._wait_until_client_gets_replies("")
        first_s = self.rig.probe.first_answer_s(start_s)
        step.detail = f"the first answer came {first_s:.1f} s after the command was typed" if first_s is not None else ""

    def _pull_cable(self, step: DemoStep) -> None:
        host = self._active_host()
        start_s = time.monotonic()
        self._show_command(step, host, "(its cable is pulled)")
        self.rig.lab.cut(host.name)
        self.states[host.name] = "cut off"
        self._wait_until_client_gets_replies(host.name)
        self._measure_outage(step, start_s)
        wait_until("the lost host's kernel drops the address", lambda: host.name not in self.rig.watch.holders(), BACK_S)
        lost_s = self.rig.watch.lost_s(host.name, start_s)
        lost_ms = ((lost_s or start_s) - start_s) * 1000
        step.detail = f"that host dropped the address in {lost_ms:.0f} ms; the gap is mostly detection time{step.detail}"

    def _reconnect_cable(self, step: DemoStep) -> None:
        host = next(host for host in self._hosts() if self.states[host.name] == "cut off")
        start_s = time.monotonic()
        self._show_command(step, host, "(its cable is plugged in)")
        self.rig.lab.heal(host.name)
        self._wait_for_host_to_rejoin(step, host, start_s)

    def _move_address(self, step: DemoStep) -> None:
        source = self._active_host()
        target = next(host for host in self._hosts() if host is not source)
        start_s = time.monotonic()
        self._show_and_run_command(step, source, f"crm resource migrate ha-vip {target.name}")
        self._wait_until_client_gets_replies(source.name)
        self._measure_outage(step, start_s)
        self._show_and_run_command(step, source, "crm resource unmigrate ha-vip")

    def _freeze_active_host(self, step: DemoStep) -> None:
        host = self._active_host()
        start_s = time.monotonic()
        self._show_command(step, host, "kill -STOP -1")
        host.signal_all(signal.SIGSTOP)
        self.states[host.name] = "frozen"
        self._wait_until_client_gets_replies(host.name)
        time.sleep(max(0.0, start_s + FROZEN_S - time.monotonic()))
        back_s = self.rig.probe.first_answer_s(start_s, not_from=host.name)
        self._measure_outage(step, start_s)
        two_s = self.rig.watch.two_holders_s(start_s)
        step.detail += f"; both hosts held the address for {two_s:g} s" if two_s else ""
        answered_s = max(0.0, (back_s or 0) - (step.outage_s or 0))
        step.detail = f"its kernel kept answering for {answered_s:.1f} s, then dropped the address{step.detail}"
        step.is_ok = step.is_ok and not two_s

    def _thaw_frozen_host(self, step: DemoStep) -> None:
        host = next(host for host in self._hosts() if self.states[host.name] == "frozen")
        start_s = time.monotonic()
        self._show_command(step, host, "kill -CONT -1")
        host.signal_all(signal.SIGCONT)
        self._wait_for_host_to_rejoin(step, host, start_s)

    def _delete_address(self, step: DemoStep) -> None:
        host = self._active_host()
        start_s = time.monotonic()
        self._show_command(step, host, f"ip addr del {VIP} dev eth0")
        delete_address(host)
        time.sleep(SEEN_S)
        self._wait_until_client_gets_replies("")
        self._measure_outage(step, start_s)

    def _kill_resource_manager(self, step: DemoStep) -> None:
        host = self._active_host()
        start_s = time.monotonic()
        self._show_command(step, host, "pkill -9 sf-manager")
        host.signal_all(signal.SIGKILL, "sf-manager")
        time.sleep(SEEN_S)
        self._wait_until_client_gets_replies("")
        wait_until("the manager is back", self.rig.stack.is_settled, BACK_S)
        self._measure_outage(step, start_s)
        self._show_and_run_command(step, host, "crm status")

    def _wait_for_host_to_rejoin(self, step: DemoStep, host: Host, start_s: float) -> None:
        wait_until("both nodes online", self.rig.stack.is_settled, BACK_S)
        self.states[host.name] = "up"
        time.sleep(SEEN_S)
        self._measure_outage(step, start_s)

    def _hosts(self) -> tuple[Host, Host]:
        first, second = self.rig.lab.hosts.values()
        return first, second

    def _active_host(self) -> Host:
        return self.rig.lab.hosts[self._wait_until_client_gets_replies("")]

    def _wait_until_client_gets_replies(self, not_from: str) -> str:
        host = self.rig.probe.wait_steady(BACK_S, not_from=not_from, span_s=WINDOW_S / 2)
        if not host:
            raise TimeoutError(f"the client got no answers within {BACK_S:g} s")
        return host

    def _measure_outage(self, step: DemoStep, start_s: float) -> None:
        step.outage_s = self.rig.probe.outage_s(start_s)
        order = self.rig.probe.served_by(start_s)
        if len(order) != len(set(order)):
            step.is_ok, self.saw_two_holders = False, True
            step.detail += f"; the client saw two hosts: {', '.join(order)}"

    def _show_command(self, step: DemoStep, host: Host, line: str) -> None:
        self._show_line(step, host.name, line)

    def _show_and_run_command(self, step: DemoStep, host: Host, line: str) -> str:
        self._show_command(step, host, line)
        return host.type(line)


DEAD_S = 3.0
"""How long the demo waits while Neutron blocks the failover IP, to show that the client gets no replies."""
AFTER_S = 5.0
"""How long the demo watches for OpenStack API calls after a failover.

A new coordinator node first checks the Neutron ports after three seconds, and this time is long enough to include that check.
"""
REPAIR_S = 30.0
FOREIGN = "10.9.0.0/16"


class OpenStackDemonstration(Demonstration):
    """One run of the OpenStack demo, on a test cluster whose hosts are registered as servers in an OpenStack project."""

    name = "openstack"

    def __init__(self, rig: Rig, project: Project, listener: Listener, pause_s: float = PAUSE_S) -> None:
        super().__init__(rig, listener, pause_s)
        self._project = project

    def _demo_steps(self) -> list[Chapter]:
        return [
            ("Nova boots two servers; the switch lets through what their ports say", self._boot_servers),
            ("Install the key and start both hosts", self._install_key_and_start_nodes),
            ("Configure the failover IP: the cluster has it, Neutron does not know it", self._configure),
            ("Allow it in OpenStack", self._allow_address_on_ports),
            ("Have it kept so", self._enable_reconciliation),
            ("Cut the active host off from the network", self._pull_cable),
            ("Plug the cable back in", self._reconnect_cable),
            ("Terraform writes its own list over the active host's pairs", self._overwrite_address_pairs),
            ("Move the address (planned move)", self._move_address),
            ("Delete the resource", self._delete_ip_resource),
        ]

    def _boot_servers(self, step: DemoStep) -> None:
        start_s = time.monotonic()
        self._project.boot()
        self._project.plug()
        ports = self._project.ports()
        took_s = time.monotonic() - start_s
        step.detail = f"ACTIVE after {took_s:.1f} s; " + "; ".join(
            f"{name} may send from {', '.join(port.addresses)}" for name, port in ports.items()
        )

    def _configure(self, step: DemoStep) -> None:
        before = dropped(self.rig.lab.switch) or 0
        self._show_and_run_command(step, self._hosts()[0], f"crm configure load update {engine_clusters.CRM_PATH}")
        wait_until("a host has the address", self.rig.watch.holders, BACK_S)
        start_s = time.monotonic()
        time.sleep(DEAD_S)
        answers = len(self.rig.probe.answers(start_s))
        packets = (dropped(self.rig.lab.switch) or 0) - before
        step.detail = (
            f"{self.rig.watch.holders()[0]} has {VIP}; {answers} answers in {DEAD_S:g} s, "
            f"the switch has dropped {packets} packets: the address is dead"
        )
        step.is_ok = answers == 0

    def _allow_address_on_ports(self, step: DemoStep) -> None:
        called, start_s = len(self._project.relay.requests), time.monotonic()
        self._show_and_run_command(step, self._hosts()[0], f"crm openstack allow ha-vip --cloud {CLOUD}")
        took_s = time.monotonic() - start_s
        self._wait_until_client_gets_replies("")
        first_s = self.rig.probe.first_answer_s(start_s)
        calls = len(self._project.relay.requests) - called
        step.detail = f"{took_s:.1f} s, {calls} requests; the client's first answer after {first_s or 0:.1f} s"
        step.is_ok = all(port.has_address_pair_for(VIP) for port in self._project.ports().values())

    def _enable_reconciliation(self, step: DemoStep) -> None:
        first, second = self._hosts()
        start_s = time.monotonic()
        self._show_and_run_command(step, first, f"crm configure property openstack-cloud={CLOUD}")
        wait_until("nothing is left to do", lambda: self._openstack_port_drift(second) == [], REPAIR_S, 0.5)
        step.outage_s = self.rig.probe.outage_s(start_s)
        self._show_command(step, second, "crm openstack status")
        vip = self._project.vips()[0]
        step.detail = f"no drift; {VIP} has a port of its own, {vip.id[:8]}, owner {vip.owner}"

    def _pull_cable(self, step: DemoStep) -> None:
        before = self._port_revisions()
        called = len(self._project.relay.requests)
        super()._pull_cable(step)
        calls = len(self._project.relay.requests) - called
        time.sleep(AFTER_S)
        writes = [line for _, line in self._project.relay.requests[called:] if line.startswith(("PUT", "DELETE"))]
        is_same = self._port_revisions() == before
        step.detail += (
            f"; {calls} API calls until then; the ports in Neutron are {'as before' if is_same else 'changed'}: "
            + ", ".join(f"{name} revision {revision}" for name, revision in self._port_revisions().items())
        )
        step.is_ok = step.is_ok and is_same and not writes

    def _overwrite_address_pairs(self, step: DemoStep) -> None:
        name, start_s = self._active_host().name, time.monotonic()
        self._show_command(step, self.rig.lab.hosts[name], "(terraform apply, elsewhere)")
        self._project.overwrite_pairs(name, FOREIGN)
        wait_until("the pair is back", lambda: self._project.ports()[name].has_address_pair_for(VIP), REPAIR_S, 0.1)
        took_s = time.monotonic() - start_s
        self._wait_until_client_gets_replies("")
        self._measure_outage(step, start_s)
        has_both = {FOREIGN, VIP} <= {pair.ip for pair in self._project.ports()[name].pairs}
        step.detail = f"back after {took_s:.1f} s; Terraform's {FOREIGN} {'stays' if has_both else 'is LOST'}" + step.detail
        step.is_ok = step.is_ok and has_both

    def _delete_ip_resource(self, step: DemoStep) -> None:
        first = self._hosts()[0]
        self._show_and_run_command(step, first, "crm resource stop ha-vip")
        self._show_and_run_command(step, first, "crm -w configure delete ha-vip")
        wait_until(
            "the ports allow it no more", lambda: not self._is_address_allowed() and not self._project.vips(), REPAIR_S, 0.2
        )
        left = {name: [pair.ip for pair in port.pairs] for name, port in self._project.ports().items()}
        step.detail = "its port and pairs are gone; left: " + "; ".join(
            f"{name} {', '.join(pairs) or 'none'}" for name, pairs in left.items()
        )

    def _is_address_allowed(self) -> bool:
        return any(port.has_address_pair_for(VIP) for port in self._project.ports().values())

    def _openstack_port_drift(self, host: Host) -> list[str] | None:
        """Return how Neutron's ports differ from what the failover IP needs, according to `crm openstack status`.

        Return None if that command lists no address yet.
        """
        shown = json.loads(host.type("crm openstack status -o json 2>/dev/null", check=False) or "{}")
        addresses = shown.get("addresses", ())
        return list(addresses[0]["drift"]) if addresses else None

    def _port_revisions(self) -> dict[str, int | None]:
        return {name: port.revision for name, port in self._project.ports().items()}
