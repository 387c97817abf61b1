"""Runs the faults of docs/engines.md on three hosts, with either Standfast or Debian's Pacemaker on the same Corosync.

    .venv/bin/python -m tests.live.comparisons.compare_on_corosync standfast|pacemaker [FAULT...]

This is not a test: it prints the outages of both stacks. The address and the service run on one host, and every fault
except the last hits that host. It needs root, and Debian's corosync, pacemaker, crmsh and resource-agents.
"""

from __future__ import annotations

import argparse
import signal
import time
from collections.abc import Callable
from itertools import pairwise

from standfast.lab import engine_clusters
from standfast.lab.engine_clusters import SYSTEM_PATH
from standfast.lab.lab_network import Host, wait_until
from tests.live.rigs.engine_hosts import EngineHosts

TOGETHER = "crm configure colocation together inf: svc ha-vip"
FOLDERS = "/var/lib/corosync /var/log/corosync /var/log/pacemaker /var/log/crmsh /run/crm"
KINDS = " ".join(f"/var/lib/pacemaker/{kind}" for kind in ("cib", "pengine", "blackbox", "cores"))
AFTERMATH_S = 12
"""How long to wait for the reaction to a fault. It exceeds Corosync's token and consensus timeouts."""


class Standfast(EngineHosts):
    """Standfast on Corosync."""

    title = "standfast"

    def __init__(self) -> None:
        super().__init__("corosync")
        self.lab.hosts["n1"].type(TOGETHER)

    def start_corosync(self, host: Host) -> None:
        """Restart Corosync after a kill. A manager that exited with Corosync is restarted too, as under systemd."""
        engine_clusters.start_daemons("corosync", host, self.lab.folder / f"{host.name}-engine.out")

    def no_service_s(self) -> float:
        """Return the longest time since the fault in which no host ran the service."""
        spans = pairwise([*self.service.seen, (time.monotonic(), ())])
        return max((end_s - max(at_s, self.since_s) for (at_s, where), (end_s, _) in spans if not where), default=0.0)

    def tell(self, fault: str) -> None:
        """Print one row with the outage and the overlap of the address and of the service."""
        address = f"address away {self.gap_s():5.2f} s, on two hosts {self.watch.two_holders_s(self.since_s):5.2f} s"
        service = f"service away {max(0.0, self.no_service_s()):5.2f} s, on two hosts {self.service.twice_s(self.since_s):5.2f} s"
        print(f"{self.title:10} {fault:24} {address}; {service}", flush=True)


class Pacemaker(Standfast):
    """Debian's Pacemaker, on the same corosync.conf."""

    title = "pacemaker"

    def _start(self) -> None:
        for host in self.lab.hosts.values():
            host.path = SYSTEM_PATH
            host.type(f"mkdir -p {FOLDERS} {KINDS}; chmod 1777 /dev/shm")
            host.type("chown -R hacluster:haclient /var/lib/pacemaker /run/crm /var/log/pacemaker")
        super()._start()

    def _conf(self) -> str:
        return super()._conf().partition("standfast {")[0]

    def boot(self, host: Host) -> None:
        """Start corosync, then pacemakerd."""
        host.start(["sh", "-c", "corosync; sleep 0.5; exec pacemakerd"], self.lab.folder / f"{host.name}.out")

    def all_online(self, *names: str, timeout_s: float = 90) -> None:
        """Wait until crm_mon on each of the named nodes shows exactly these nodes online."""
        names = names or tuple(self.names)
        wanted, hosts = f"Online: [ {' '.join(sorted(names))} ]", [self.lab.hosts[name] for name in names]
        wait_until(f"{names} are online", lambda: all(wanted in h.type("crm_mon -1", check=False) for h in hosts), timeout_s, 0.2)

    def start_corosync(self, host: Host) -> None:
        """Restart Corosync after a kill, and pacemakerd if it has exited too."""
        super().start_corosync(host)
        time.sleep(1.5)
        if not host.named("pacemakerd"):
            host.start(["pacemakerd"], self.lab.folder / f"{host.name}.out")


def taken_over(hosts: Standfast, lost: str) -> None:
    """Wait until both the address and the service run on another host than `lost`."""
    wait_until("the address is elsewhere", lambda: hosts.watch.holders() not in ([], [lost]), 60, 0.05)
    wait_until("the service is elsewhere", lambda: hosts.service.where() not in ((), (lost,)), 60, 0.05)
    time.sleep(1.5)


def power(hosts: Standfast, struck: str) -> None:
    """Power the host off, and on again after the takeover."""
    hosts.power_off(struck)
    taken_over(hosts, struck)
    hosts.tell("lost")
    hosts.power_on(struck)


def cut(hosts: Standfast, struck: str) -> None:
    """Make the switch drop the host's traffic until the takeover is complete."""
    hosts.lab.silence(struck)
    taken_over(hosts, struck)
    hosts.tell("cut off")
    hosts.lab.hear(struck)


def freeze(hosts: Standfast, struck: str) -> None:
    """Pause all processes of the host, and resume them after the takeover."""
    hosts.service.frozen.add(struck)
    hosts.lab.hosts[struck].signal_all(signal.SIGSTOP)
    taken_over(hosts, struck)
    hosts.tell("frozen")
    hosts.lab.hosts[struck].signal_all(signal.SIGCONT)
    hosts.service.frozen.clear()
    hosts.settle()
    hosts.tell("frozen, and goes on")


def kill(hosts: Standfast, struck: str) -> None:
    """Kill the host's Corosync, and restart it at once."""
    hosts.lab.hosts[struck].signal_all(signal.SIGKILL, "corosync")
    time.sleep(0.3)
    hosts.start_corosync(hosts.lab.hosts[struck])
    time.sleep(AFTERMATH_S)
    hosts.tell("corosync killed")


def down(hosts: Standfast, struck: str) -> None:
    """Kill the host's Corosync, and leave it down until the outage has been measured."""
    hosts.lab.hosts[struck].signal_all(signal.SIGKILL, "corosync")
    time.sleep(2 * AFTERMATH_S)
    hosts.tell("corosync stays down")
    hosts.start_corosync(hosts.lab.hosts[struck])


def others(hosts: Standfast, struck: str) -> None:
    """Power off the two other hosts, one after the other."""
    first, second = [name for name in hosts.names if name != struck]
    hosts.power_off(first)
    time.sleep(AFTERMATH_S)
    hosts.tell("another host lost")
    begun_s = time.monotonic()
    hosts.power_off(second)
    wait_until("all stops", lambda: not hosts.service.where() and not hosts.watch.holders(), 60, 0.05)
    print(f"{hosts.title:10} the last but one lost     all has stopped after {time.monotonic() - begun_s:.2f} s", flush=True)
    hosts.power_on(first)
    hosts.power_on(second)


FAULTS: dict[str, Callable[[Standfast, str], None]] = {each.__name__: each for each in (power, cut, freeze, kill, down, others)}


def main() -> None:
    """Run the requested faults on the requested stack."""
    parser = argparse.ArgumentParser()
    parser.add_argument("stack", choices=["standfast", "pacemaker"])
    parser.add_argument("fault", nargs="*", choices=[[], *FAULTS], default=[])
    options = parser.parse_args()
    with (Standfast if options.stack == "standfast" else Pacemaker)() as hosts:
        for name in options.fault or FAULTS:
            struck, _ = hosts.settle()
            hosts.fault()
            FAULTS[name](hosts, struck)


if __name__ == "__main__":
    main()
