"""Measures a pair with many failover IPs, beside a keepalived that tolerates the same 375 ms of silence.

Each trial builds a new pair, watches it idle, moves all addresses to the second host, and then cuts that host's power. The
products take turns. The exit code is 1 if a goal is missed.

keepalived adds the addresses as soon as the timeout ends. By default, Standfast first probes for another holder, for 80 ms. The
rows "early_takeover" show it tuned like keepalived.

keepalived has two ways to move, and both are shown. If the holder is stopped, it resigns first, as Standfast's holder does. The
goal refers to that move. If the standby preempts, it adds the addresses without waiting, so two holders take the place of a gap.

With a thousand addresses, these costs stand between Standfast and the goals:

- IPv4, idle: the hundred monitors a second take more than half of the CPU time.
- IPv6, idle: the kernel takes 6 % of a core, because it visits every multicast group of the interface for each renewal.
- IPv4, power cut: after the timeout, the decisions take 105 ms, and system calls and frames 115 ms.
- IPv6, power cut: each address is announced only when the kernel no longer reports it as tentative.
- IPv6, early_takeover: on a slow machine, a round of probes takes longer than its interval, so the keeper never pauses. No
  address is then added ahead of its start operation, probably because the manager's list of them comes too late.
"""

from __future__ import annotations

import argparse
import contextlib
import json
import math
import signal
import statistics
import subprocess
import sys
import time
from collections.abc import Iterator, Sequence
from ipaddress import ip_network
from itertools import product
from pathlib import Path
from typing import NamedTuple

from rich.console import Console
from rich.table import Table

from benchmarks import address_instruments
from standfast.lab.cluster_stacks import ONLINE_S, REAL_TIME_LAUNCHER, Stack, Standfast
from standfast.lab.lab_network import Host, Lab, command_in_network_namespace, try_building_a_host, wait_until
from standfast.lab.namespaces import Space
from standfast.lab.outage_measurements import BACKGROUND_JOB_NAMES, NAMES
from standfast.lab.timed_cut import evenly_spread_fractions, start_timed_cut
from standfast.lab.tuned_stacks import KeepalivedAt375, StandfastAt375

NETWORKS = {4: ip_network("10.9.0.0/16"), 6: ip_network("fd00:9::/64")}
SHAPES = ("independent", "group")
EARLY = "early_takeover"
"""Independent addresses, with the option of that name."""
PEER = "keepalived, stopped"
PREEMPTING_PEER = "keepalived, preempted"
PATIENCE_S = 60
"""An address that has not answered after this long counts as lost for good."""
IDLE_S = 30
"""How long an idle pair is watched. It spans three rounds of monitors and two of announcements."""
FIRST_ANNOUNCEMENTS_S = 12

CUT_RATIO_MAX = {100: 1.5, 1000: 3.0}
EARLY_CUT_RATIO_MAX = {100: 1.2, 1000: 1.2}
MOVE_RATIO_MAX = {100: 2.0}
"""The goals, by number of addresses, as multiples of keepalived's time."""
IDLE_CPU_RATIO_MAX = {4: {100: 2.0, 1000: 3.0}, 6: {100: 2.0, 1000: 6.0}}
"""The goals, by IP version and number of addresses, as multiples of Standfast's CPU use with one address."""


class Case(NamedTuple):
    """One row of the benchmark: `size` addresses of IP version `family`."""

    family: int
    size: int
    shape: str
    """One of SHAPES, EARLY, PEER or PREEMPTING_PEER."""

    @property
    def addresses(self) -> list[str]:
        return [str(NETWORKS[self.family][256 + number]) for number in range(self.size)]


class Figures(NamedTuple):
    """What a trial measured. A time is infinite if an address never answered."""

    cut_s: float
    """The time from the power cut until the last address answers."""
    move_s: float
    """The longest time for which any address was away during the planned move."""
    two_holders_s: float
    """The longest time for which the old holder kept an address that already answered from the new one."""
    idle_cpu_percent: float | None = None
    lost_while_idle: int = 0


class StandfastWithAddresses(Standfast):
    """Standfast at its default timeouts. One constraint places all addresses, so one change moves them all."""

    def __init__(self, lab: Lab, case: Case) -> None:
        super().__init__(lab)
        self._case = case
        if case.shape == EARLY:
            self.extra_sections = StandfastAt375.extra_sections

    def configure(self) -> None:
        case = self._case
        parameters = f"cidr_netmask={NETWORKS[case.family].prefixlen} nic=eth0 op monitor interval=10s"
        lines = [f"primitive ip{number} IPaddr2 params ip={ip} {parameters}" for number, ip in enumerate(case.addresses)]
        if case.shape == "group":
            lines.append("group ips " + " ".join(f"ip{number}" for number in range(case.size)))
        lines += [f"location home /^ip/ 100: {NAMES[0]}", "property stonith-enabled=false no-quorum-policy=ignore"]
        wait_until("all nodes online", self.is_settled, ONLINE_S)
        self._first_host().type("crm configure load update -", stdin="\n".join(lines))
        self.unmove()

    def move(self, source: str, target: str) -> None:
        self.lab.hosts[source].type(f"""cibadmin --modify --xml-text '<rsc_location id="home" node="{target}"/>'""")

    def unmove(self) -> None:
        """Wait until the cluster is idle. The new preference can stay, because it bans no node."""
        self._first_host().type("crm_resource --wait")


class KeepalivedWithAddresses(KeepalivedAt375):
    """keepalived with all addresses in one VRRP instance."""

    def __init__(self, lab: Lab, case: Case) -> None:
        super().__init__(lab)
        lines = "".join(f"{ip}/{NETWORKS[case.family].prefixlen} dev eth0\n" for ip in case.addresses)
        # An advertisement has no room for this many addresses, so keepalived.conf(5) has a list that is not advertised.
        self.instance_settings = f"garp_master_repeat 1\ngarp_master_delay 0\nvirtual_ipaddress_excluded {{\n{lines}}}"

    def boot_host(self, host: Host) -> None:
        """Start keepalived without its detailed log, which would slow each announcement down. The first host becomes master."""
        host.start([*REAL_TIME_LAUNCHER, "keepalived", "-n", "-l"], self.log(host))
        wait_until("keepalived has a master", self.lab.holders, PATIENCE_S, 0.2)


class ResigningKeepalived(KeepalivedWithAddresses):
    """keepalived that moves its addresses by a clean stop, which sends an advertisement with priority 0 (RFC 5798, 6.4.3)."""

    def move(self, source: str, target: str) -> None:  # noqa: ARG002
        self._stopped = self.lab.hosts[source]
        self._stopped.signal_all(signal.SIGTERM, "keepalived")

    def unmove(self) -> None:
        wait_until("keepalived has stopped", lambda: not self._stopped.named("keepalived"), PATIENCE_S)
        self.boot_host(self._stopped)


PEERS = {PEER: ResigningKeepalived, PREEMPTING_PEER: KeepalivedWithAddresses}


def run_trial(case: Case, cut_fraction: float, routes: int, *, watches_idle: bool) -> Figures:
    """Measure one new pair. The power is cut `cut_fraction` of the way from one heartbeat to the next."""
    with Lab(list(NAMES)) as lab:
        first, second = lab.hosts.values()
        prepare_network(lab, case, routes)
        stack: Stack = PEERS.get(case.shape, StandfastWithAddresses)(lab, case)
        stack.prepare()
        stack.boot()
        stack.configure()
        idle = _watch_idle(first, case) if watches_idle else (None, 0)
        time.sleep(stack.settle_s)

        with _instrument(first, case, "removals", PATIENCE_S) as removed_s, _answers(lab, second, case) as answered_s:
            stack.move(first.name, second.name)
        gaps_s = [answered_s.get(ip, math.inf) - removed_s.get(ip, -math.inf) for ip in case.addresses]
        stack.unmove()
        time.sleep(stack.settle_s)

        with _answers(lab, first, case) as answered_s, start_timed_cut(lab, second.name, stack.heartbeat_s, cut_fraction) as cut:
            assert cut.stdout is not None
            cut_at_s = float(cut.stdout.readline())
            second.signal_all(signal.SIGKILL)
        cut_s = max(answered_s.get(ip, math.inf) for ip in case.addresses) - cut_at_s
        return Figures(cut_s, max(0.0, *gaps_s), max(0.0, -min(gaps_s)), *idle)


def prepare_network(lab: Lab, case: Case, routes: int) -> None:
    network = NETWORKS[case.family]
    client_ip = address_instruments.CLIENT_IPV4 if case.family == 4 else address_instruments.CLIENT_IPV6
    lab.client.run(["ip", "address", "add", f"{client_ip}/{network.prefixlen}", "dev", "eth0"])
    program = Path(address_instruments.__file__).read_text()
    for number, host in enumerate(lab.hosts.values(), 1):
        host.run(["ip", "address", "add", f"{network[number]}/{network.prefixlen}", "dev", "eth0"])
        if routes:
            subprocess.run(host.command([sys.executable, "-Sc", program, "routes", str(case.family), str(routes)]), check=True)


def _watch_idle(holder: Host, case: Case) -> tuple[float, int]:
    """Return the holder's CPU use in per cent of a core, and the number of addresses that it lost meanwhile."""
    time.sleep(FIRST_ANNOUNCEMENTS_S)
    with _instrument(holder, case, "removals", IDLE_S) as removed_s:
        before_s = _daemons_cpu_s(holder)
        time.sleep(IDLE_S)
        used_s = sum(cpu_s - before_s[pid] for pid, cpu_s in _daemons_cpu_s(holder).items() if pid in before_s)
    return 100 * used_s / IDLE_S, len(removed_s)


def _daemons_cpu_s(host: Host) -> dict[int, float]:
    """Return the user and system time of each process, except the jobs that run once after a change of the configuration."""
    used_s = {}
    for pid in set(host.processes()).difference(*map(host.named, BACKGROUND_JOB_NAMES)):
        with contextlib.suppress(OSError):
            used_s[pid] = process_cpu_s(pid)
    return used_s


def process_cpu_s(pid: int) -> float:
    return time.clock_gettime(~pid << 3 | 2)  # This is the id that clock_getcpuclockid(3) returns.


def _answers(lab: Lab, host: Host, case: Case) -> contextlib.AbstractContextManager[dict[str, float]]:
    (link,) = json.loads(host.run(["ip", "-json", "link", "show", "eth0"]).stdout)
    return _instrument(lab.client, case, "answers", link["address"], PATIENCE_S)


@contextlib.contextmanager
def _instrument(space: Space, case: Case, *arguments: object) -> Iterator[dict[str, float]]:
    """Run one of address_instruments.py in `space`. The yielded dictionary holds its times once the block has ended."""
    program = Path(address_instruments.__file__).read_text()
    command = command_in_network_namespace(space, program, *map(str, arguments), *case.addresses)
    times_s: dict[str, float] = {}
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        assert process.stdout is not None
        process.stdout.readline()
        yield times_s
        times_s.update(json.load(process.stdout))


def missed_goals(results: dict[Case, Figures]) -> Iterator[str]:
    """Yield a sentence for each goal that `results` miss."""
    for case, ours in results.items():
        title = f"{case.size} IPv{case.family} addresses, {case.shape}"
        if ours.lost_while_idle or math.inf in (ours.cut_s, ours.move_s):
            yield f"{title}: addresses were lost"
        if case.shape in PEERS:
            continue
        if ours.two_holders_s:
            yield f"{title}: both hosts had an address"
        if case.size == 1:
            continue
        theirs = results[case._replace(shape=PEER)]
        single = results.get(case._replace(size=1))
        for subject, figure, baseline, ratios_max in (
            ("power cut", ours.cut_s, theirs.cut_s, EARLY_CUT_RATIO_MAX if case.shape == EARLY else CUT_RATIO_MAX),
            ("planned move", ours.move_s, theirs.move_s, MOVE_RATIO_MAX),
            ("idle CPU", ours.idle_cpu_percent, single.idle_cpu_percent if single else None, IDLE_CPU_RATIO_MAX[case.family]),
        ):
            ratio_max = ratios_max.get(case.size)
            if figure is None or baseline is None or ratio_max is None:
                continue
            if figure > ratio_max * baseline:
                yield f"{title}: {subject}: {figure:.3f} is more than {ratio_max} times {baseline:.3f}"


def main() -> int:
    options = _parse_options(sys.argv[1:])
    if reason := try_building_a_host() or KeepalivedAt375.missing():
        sys.stderr.write(f"bench addresses needs root and keepalived: {reason}\n")
        return 77
    trials: dict[Case, list[Figures]] = {}
    for family, size in product(options.family, options.count):
        # A single address is only the baseline for idle CPU use. `bench failover` compares it with the peers.
        for shape in options.shape[:1] if size == 1 else (*options.shape, *PEERS):
            trials[Case(family, size, shape)] = []
    for fraction in evenly_spread_fractions(options.runs):
        for case, done in trials.items():
            watches_idle = options.idle and not done and case.shape == options.shape[0]
            began_s = time.monotonic()
            done.append(run_trial(case, fraction, options.routes, watches_idle=watches_idle))
            sys.stderr.write(f"bench: {', '.join(_table_row(case, done[-1]))} (took {time.monotonic() - began_s:.0f} s)\n")
    results = {case: _medians(done) for case, done in trials.items()}
    missed = list(missed_goals(results))

    title = f"Medians of {options.runs}; for two holders, the longest time"
    table = Table("addresses", "as", "power cut", "planned move", "two holders", "idle CPU", title=title)
    for case, figures in results.items():
        table.add_row(*_table_row(case, figures))
    Console(width=120).print(table, *(f"missed: {goal}" for goal in missed), sep="\n")
    return 1 if missed else 0


def _medians(trials: Sequence[Figures]) -> Figures:
    cut_s = statistics.median(trial.cut_s for trial in trials)
    move_s = statistics.median(trial.move_s for trial in trials)
    return trials[0]._replace(cut_s=cut_s, move_s=move_s, two_holders_s=max(trial.two_holders_s for trial in trials))


def _table_row(case: Case, figures: Figures) -> tuple[str, ...]:
    idle = "-" if figures.idle_cpu_percent is None else f"{figures.idle_cpu_percent:.2f} %"
    move = (f"{1000 * span_s:.1f} ms" for span_s in (figures.move_s, figures.two_holders_s))
    return f"{case.size} IPv{case.family}", case.shape, f"{figures.cut_s:.3f} s", *move, idle


def _parse_options(words: Sequence[str]) -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="bench addresses", description=__doc__)
    parser.add_argument("--count", type=int, nargs="+", default=[1, 100, 1000], help="numbers of addresses (1 100 1000)")
    parser.add_argument("--family", type=int, nargs="+", choices=NETWORKS, default=list(NETWORKS), help="IP versions (both)")
    shapes = (*SHAPES, EARLY)
    parser.add_argument("--shape", nargs="+", choices=shapes, default=shapes, help="how Standfast is configured (all)")
    parser.add_argument("--routes", type=int, default=0, help="further routes in each host's table, such as 1000000")
    parser.add_argument("--runs", type=int, default=3, help="trials of each case (3)")
    parser.add_argument("--no-idle", dest="idle", action="store_false", help="do not watch the idle pair")
    options = parser.parse_args(words)
    if min(options.runs, *options.count) < 1:
        parser.error("--runs and --count must be at least 1")
    return options


if __name__ == "__main__":
    sys.exit(main())
