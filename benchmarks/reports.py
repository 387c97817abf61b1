"""`./run bench reports`: whether the commands that report on a cluster take time in proportion to its size.

A pair runs failover IPs, as single resources or in one group. Each report is timed for a small and a large configuration.
On a busy machine, use --cpu-time. It counts the command and the page's server, but not the manager's share of the work.
"""

from __future__ import annotations

import argparse
import resource
import shlex
import sys
import time
from collections.abc import Callable, Sequence
from functools import partial

from rich.console import Console
from rich.table import Table

from benchmarks.addresses import SHAPES, Case, StandfastWithAddresses, prepare_network, process_cpu_s
from standfast.lab.engine_clusters import NAMES
from standfast.lab.lab_network import Host, Lab, try_building_a_host, wait_until

GROWTH_MAX = 1.2
"""How much faster than the number of resources a report's time may grow."""

WEB_PORT = 7630
COOKIES = "/run/bench-cookies"
CURL = f"curl --silent --fail --noproxy '*' --cookie {COOKIES} --cookie-jar {COOKIES}"
REPORTS = {
    "crm status": "crm status",
    "crm history": "crm history log",
    "crm doctor": "crm doctor || [ $? -le 2 ]",  # Its exit codes 1 and 2 are findings.
    "the page": f"{CURL} http://127.0.0.1:{WEB_PORT}/ | grep -c ip0",
    "the exporter": "standfast-exporter --once",
}


def time_reports(case: Case, runs: int, *, is_cpu_time: bool) -> dict[str, float]:
    """Start a pair with the addresses of `case`, and return the shortest time of each report in seconds."""
    with Lab(list(NAMES)) as lab:
        stack = StandfastWithAddresses(lab, case)
        stack.prepare()
        prepare_network(lab, case, routes=0)
        stack.boot()
        stack.configure()
        host = lab.hosts[NAMES[0]]
        _log_in_to_page(lab, host)
        clock_s = partial(_cpu_s_of_commands_and_page, *host.named("standfast-web")) if is_cpu_time else time.monotonic
        return {name: min(_seconds(host, command, clock_s) for _ in range(runs)) for name, command in REPORTS.items()}


def _log_in_to_page(lab: Lab, host: Host) -> None:
    host.start(["standfast-web", "--listen", f"127.0.0.1:{WEB_PORT}"], lab.folder / "web")
    wait_until("the page is on", lambda: "is on" in host.type("crm web status", check=False), 60, 0.2)
    ticket = host.type("crm web open 2>/dev/null").strip().rpartition("#")[2]
    origin = f"http://127.0.0.1:{WEB_PORT}"
    host.type(f"{CURL} --header 'Origin: {origin}' --data ticket={shlex.quote(ticket)} {origin}/login")


def _cpu_s_of_commands_and_page(page_server_pid: int) -> float:
    commands = resource.getrusage(resource.RUSAGE_CHILDREN)
    return commands.ru_utime + commands.ru_stime + process_cpu_s(page_server_pid)


def _seconds(host: Host, command: str, clock_s: Callable[[], float]) -> float:
    began_s = clock_s()
    host.type(f"{{ {command}; }} >/dev/null")
    return clock_s() - began_s


def main() -> int:
    """Run the benchmark and print the results. Return 1 if a report grows too fast."""
    options = _parse_options(sys.argv[1:])
    if reason := try_building_a_host():
        sys.stderr.write(f"bench reports needs root: {reason}\n")
        return 77
    small, large = options.count
    ratio_max = GROWTH_MAX * large / small
    table = Table("report", "as", f"{small} resources", f"{large} resources", "ratio", title=f"Shortest of {options.runs} runs")
    missed = []
    for shape in options.shape:
        cases = (Case(4, size, shape) for size in (small, large))
        small_s, large_s = (time_reports(case, options.runs, is_cpu_time=options.cpu_time) for case in cases)
        sys.stderr.write(f"bench: measured the resources as {shape}\n")
        for name in REPORTS:
            ratio = large_s[name] / small_s[name]
            table.add_row(name, shape, f"{small_s[name]:.2f} s", f"{large_s[name]:.2f} s", f"{ratio:.1f}")
            if ratio > ratio_max:
                missed.append(f"missed: {name} ({shape}) takes {ratio:.1f} times as long, and the goal is {ratio_max:.0f}")
    Console(width=120).print(table, *missed, sep="\n")
    return 1 if missed else 0


def _parse_options(words: Sequence[str]) -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="bench reports", description=__doc__)
    parser.add_argument("--count", type=int, nargs=2, default=[200, 2000], help="the two numbers of resources (200 2000)")
    parser.add_argument("--shape", nargs="+", choices=SHAPES, default=SHAPES, help="how the resources are configured (both)")
    parser.add_argument("--runs", type=int, default=3, help="calls of each report (3)")
    parser.add_argument("--cpu-time", action="store_true", help="measure CPU time instead of the time that passes")
    options = parser.parse_args(words)
    if min(options.runs, *options.count) < 1:
        parser.error("--runs and --count must be at least 1")
    return options


if __name__ == "__main__":
    sys.exit(main())
