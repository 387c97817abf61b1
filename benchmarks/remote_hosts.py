"""`./run bench remote`: what remote hosts cost the members of a cluster, and how soon the loss of one is noticed.

Two clusters of three members run side by side, one of them with remote hosts: many stand-ins in one process that speaks the
protocol (stand_in_remote_hosts.py), or (--real) Debian's pacemaker-remoted, each in a namespace. A service runs on each.

Owns: that configuration, the goals, the table, the JSON. Does not own: the clusters (lab/cluster_stacks.py).
"""

from __future__ import annotations

import argparse
import contextlib
import json
import os
import platform
import statistics
import sys
import time
from collections.abc import Iterator, Sequence
from functools import partial
from pathlib import Path

from rich.console import Console
from rich.table import Table
from tests.live.rigs import remote_hosts

from benchmarks import stand_in_remote_hosts
from standfast import __version__
from standfast.base.dataclass import dataclass
from standfast.client.daemon_connection import Connection
from standfast.lab import engine_clusters
from standfast.lab.cluster_stacks import Standfast
from standfast.lab.lab_network import Host, Lab, wait_until
from standfast.lab.namespaces import enter_user_namespace
from standfast.lab.outage_measurements import cpu_s, pss_mib, wait_until_idle

COUNT, LOSSES = 200, 5
NAMES = ("test-node-1", "test-node-2", "test-node-3")
FARM = "farm"
NETWORK = "172.16.1.{}"
GOAL_NOTICED_S = 3.0
GOAL_TIMES = 2.0
"""With remote hosts, a member must use less than this multiple of the CPU time and memory that it uses without them."""
START_S = 600.0
WATCHED_S = 60.0
KEY_PATH = "/etc/pacemaker/authkey"

CONNECTION = "primitive far{} ocf:pacemaker:remote params server={} op start timeout=60s op monitor interval=30s timeout=30s\n"
OPTIONS = "property stonith-enabled=false\nrsc_defaults resource-stickiness=1000\n"
SERVICE = """\
primitive service ocf:pacemaker:Dummy op monitor interval=30s
clone services service meta clone-max={count} interleave=true
location services-there services rule -inf: #kind ne remote
"""


@dataclass(frozen=True, slots=True)
class Member:
    """The resource usage of one idle cluster member: `cpu` in per cent of one core, `memory` in MiB (PSS)."""

    cpu: float
    memory: float


def main(argv: Sequence[str] | None = None) -> int:
    """Run the benchmark and print the results. Return 1 if a goal is missed."""
    words = list(sys.argv[1:] if argv is None else argv)
    options = _options(words)
    enter_user_namespace([sys.executable, "-m", "benchmarks.remote_hosts", *words])
    without, with_hosts, noticed_s = measure(options.hosts, options.losses, is_real=options.real)
    goals = {
        "processor": _mean(with_hosts, "cpu") < GOAL_TIMES * _mean(without, "cpu"),
        "memory": _mean(with_hosts, "memory") < GOAL_TIMES * _mean(without, "memory"),
        "noticed": max(noticed_s) < GOAL_NOTICED_S,
    }
    if options.json:
        document = {
            "bench": "remote",
            "version": __version__,
            "machine": {"kernel": platform.release(), "python": platform.python_version(), "cores": os.cpu_count()},
            "hosts": options.hosts,
            "real": options.real,
            "without": [[member.cpu, member.memory] for member in without],
            "with": [[member.cpu, member.memory] for member in with_hosts],
            "noticed_s": noticed_s,
            "goals": goals,
        }
        sys.stdout.write(json.dumps(document, indent=1) + "\n")
    else:
        _print(options.hosts, without, with_hosts, noticed_s)

    return int(not all(goals.values()))


def measure(count: int, losses: int, *, is_real: bool) -> tuple[list[Member], list[Member], list[float]]:
    """Return the members' resource usage without and with remote hosts, and the seconds needed to detect each lost host."""
    with contextlib.ExitStack() as ends:
        plain = ends.enter_context(_started(()))
        rich = ends.enter_context(_started(tuple(f"far{place}" for place in range(count)) if is_real else (FARM,)))
        _configure(rich, _start_real(rich) if is_real else _start_stand_ins(rich, count))
        _settle(plain, rich)
        _tell(f"{WATCHED_S:g} s watched")
        clusters = (plain, rich)
        before = [[cpu_s(host) for host in lab.hosts.values()] for lab in clusters]
        start_s = time.monotonic()
        time.sleep(WATCHED_S)
        spent_s = time.monotonic() - start_s
        members = [
            [
                Member(100 * (cpu_s(host) - cpu_before) / spent_s, pss_mib(host))
                for host, cpu_before in zip(lab.hosts.values(), row, strict=True)
            ]
            for lab, row in zip(clusters, before, strict=True)
        ]
        noticed_s = [_lose(rich, place) for place in range(losses)]
        return members[0], members[1], noticed_s


def _settle(plain: Lab, rich: Lab) -> None:
    """Wait for the verdict and the readiness tests that follow the configuration, and log what they cost a member of `rich`."""
    start_s = time.monotonic()
    cpu_before_s = cpu_s(_first(rich))
    wait_until_idle([*plain.hosts.values(), *rich.hosts.values()])
    used_s = cpu_s(_first(rich)) - cpu_before_s
    _tell(f"idle after {time.monotonic() - start_s:.0f} s, in which a member with remote hosts used {used_s:.0f} s of CPU time")


@contextlib.contextmanager
def _started(others: tuple[str, ...]) -> Iterator[Lab]:
    with Lab(list(NAMES), others=others) as lab:
        stack = Standfast(lab)
        stack.extra_sections = "standfast {\n  silence_floor_ms: 375\n}\n"  # The goal is that of a fast cluster.
        stack.prepare()
        third = engine_clusters.COROSYNC_CONF.replace("nodelist {", "nodelist {\n  node {\n    ring0_addr: 172.16.0.30\n  }")
        key = os.urandom(4096)
        for host in (*lab.hosts.values(), *lab.others.values()):
            host.write(engine_clusters.CONF_PATH, third.encode())
            host.write(KEY_PATH, key, 0o600)
        stack.boot()
        wait_until("all members online", stack.is_settled, START_S, 0.5)
        _first(lab).type(f"crm configure load update - <<'X'\n{OPTIONS}X")
        yield lab


def _start_stand_ins(lab: Lab, count: int) -> list[str]:
    """Start one process that simulates all remote hosts, and return their addresses."""
    farm, addresses = lab.others[FARM], [NETWORK.format(place + 1) for place in range(count)]
    farm.run(["ip", "-batch", "-"], stdin="".join(f"addr add {address}/32 dev eth0\n" for address in addresses))
    for host in lab.hosts.values():
        host.run(["ip", "route", "add", NETWORK.format(0) + "/24", "dev", "eth0"])
    farm.start(
        ["env", f"PYTHONPATH={Path(__file__).parents[1]}", sys.executable, "-m", stand_in_remote_hosts.__name__, *addresses],
        lab.folder / f"{FARM}.out",
    )
    wait_until("they listen", lambda: farm.type("ss -Hltn").count(":3121") == count, START_S, 0.5)
    return addresses


def _start_real(lab: Lab) -> list[str]:
    """Start pacemaker-remoted on each remote host, and return their addresses. Raise RuntimeError if it is unavailable."""
    daemon = remote_hosts.unpacked(lab.folder)
    if daemon is None:
        raise RuntimeError("there is no pacemaker-remoted: apt-get download pacemaker-remote gives none")
    for name in lab.others:
        far = remote_hosts.start_daemon(lab, daemon, name)
        wait_until("it listens", partial(_listens, far), START_S, 0.2)
    return [far.address for far in lab.others.values()]


def _listens(host: Host) -> bool:
    return ":3121" in host.type("ss -Hltn")


def _configure(lab: Lab, addresses: list[str]) -> None:
    count = len(addresses)
    nodes = "".join(CONNECTION.format(place, address) for place, address in enumerate(addresses))
    _tell(f"configuring {count} remote hosts")
    start_s = time.monotonic()
    _first(lab).type(f"crm configure load update - >/dev/null <<'X'\n{nodes}{SERVICE.format(count=count)}X")
    wait_until("a service runs on each", lambda: _running(lab) == count, START_S, 2)
    _tell(f"a service runs on each after {time.monotonic() - start_s:.0f} s")


def _running(lab: Lab) -> int:
    return _first(lab).type("crm_resource -W -r service", check=False).count("is running on")


def _lose(lab: Lab, place: int) -> float:
    """Cut off a remote host, and return the seconds until the cluster reports that its connection has failed."""
    with Connection("manager", run_dir=f"/proc/{_first(lab).pid}/root/run/standfast") as manager:
        events = manager.stream("events")
        next(events)
        start_s = time.monotonic()
        _cut(lab, place)
        for event in (said.get("event", {}) for said in events):
            if event.get("kind") == "action" and event.get("resource") == f"far{place}" and event.get("rc"):
                break
        return time.monotonic() - start_s


def _cut(lab: Lab, place: int) -> None:
    if FARM not in lab.others:
        lab.cut(f"far{place}")
        return
    address = NETWORK.format(place + 1)
    rules = f"add rule inet lost in ip daddr {address} drop\nadd rule inet lost out ip saddr {address} drop\n"
    hooks = "".join(f"add chain inet lost {way} {{ type filter hook {way}put priority 0; }}\n" for way in ("in", "out"))
    lab.others[FARM].run(["nft", "-f", "-"], stdin=f"add table inet lost\n{hooks}{rules}")


def _first(lab: Lab) -> Host:
    return next(iter(lab.hosts.values()))


def _mean(members: Sequence[Member], what: str) -> float:
    return float(statistics.mean(getattr(member, what) for member in members))


def _print(count: int, without: Sequence[Member], with_hosts: Sequence[Member], noticed_s: Sequence[float]) -> None:
    table = Table("a member, nothing happens", "no remote host", f"{count} of them", title="The mean of three members")
    table.add_row("processor time, of one core", f"{_mean(without, 'cpu'):.2f} %", f"{_mean(with_hosts, 'cpu'):.2f} %")
    table.add_row("memory (PSS)", f"{_mean(without, 'memory'):.0f} MiB", f"{_mean(with_hosts, 'memory'):.0f} MiB")
    table.add_row("the loss of a host is noticed after", "", ", ".join(f"{one_s:.1f} s" for one_s in noticed_s))
    console = Console()
    (console if console.is_terminal else Console(width=120)).print(table)


def _options(words: Sequence[str]) -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="bench remote", description=__doc__.partition("\n")[0] if __doc__ else "")
    parser.add_argument("--json", action="store_true", help="one JSON document instead of a table")
    parser.add_argument("--hosts", type=int, default=COUNT, metavar="N", help=f"remote hosts (default {COUNT})")
    parser.add_argument("--losses", type=int, default=LOSSES, metavar="N", help=f"how many are lost (default {LOSSES})")
    parser.add_argument("--real", action="store_true", help="Debian's pacemaker-remoted, each in a namespace: 20 hosts at most")
    return parser.parse_args(words)


def _tell(text: str) -> None:
    sys.stderr.write(f"bench: {text}\n")
    sys.stderr.flush()


if __name__ == "__main__":
    sys.exit(main())
