"""`./run bench databases`: a synchronous PostgreSQL pair under Standfast and under Patroni, as its clients see it.

Both get the same hosts with systemd, and their default timeouts. Standfast has a witness and the set-up of docs/databases.md.
Patroni has etcd on all three hosts, and its clients try both servers. Each run cuts the primary's power, lets that host return,
and then switches over. The products take turns.
The clients write ten times a second, and reconnect four times a second, which limits the precision.
The exit code is 1 if a write is lost or a goal is missed.
"""

from __future__ import annotations

import argparse
import contextlib
import itertools
import os
import signal
import statistics
import sys
import time
from collections.abc import Callable
from dataclasses import field

from tests.live.data_faults import product
from tests.live.data_faults.cluster import NAMES, START_S, Cluster, on_each
from tests.live.data_faults.guide import Guide
from tests.live.data_faults.histories import SetUp
from tests.live.data_faults.machines import Machine, Site
from tests.live.data_faults.owner import Owner
from tests.live.data_faults.player import Log
from tests.live.data_faults.waits import Interrupted, Waits
from tests.packages.systems import BUILD

from standfast.base.dataclass import dataclass
from standfast.base.exit_codes import EXIT_INTERRUPTED

POWER_CUT_GOAL, SWITCHOVER_GOAL = 0.3, 1.5
"""The longest outages, as multiples of Patroni's in the same run."""
RETURN_COMMANDS_GOAL, SET_UP_STEPS_GOAL = 1, 8
CLUSTER_STEPS = 4
"""The commands that form a pair with a witness: init, join, invite and join."""
REST_S = 11.0
"""The time between two events. It exceeds Patroni's `loop_wait`, so that both products have recorded the new replica."""

ETCD = """\
ETCD_NAME={name}
ETCD_LISTEN_PEER_URLS=http://{address}:2380
ETCD_LISTEN_CLIENT_URLS=http://{address}:2379
ETCD_INITIAL_ADVERTISE_PEER_URLS=http://{address}:2380
ETCD_ADVERTISE_CLIENT_URLS=http://{address}:2379
ETCD_INITIAL_CLUSTER={members}
"""
PATRONI = """\
scope: pg
name: {name}
restapi: {{listen: '0.0.0.0:8008', connect_address: '{address}:8008'}}
etcd3: {{hosts: '{endpoints}'}}
bootstrap:
  dcs: {{synchronous_mode: true, postgresql: {{use_pg_rewind: true, parameters: {{wal_log_hints: 'on'}}}}}}
  pg_hba: ['host all,replication all 172.16.0.0/24 trust', 'host all,replication all 127.0.0.1/32 trust', 'local all all trust']
postgresql:
  listen: '0.0.0.0:5432'
  connect_address: '{address}:5432'
  data_dir: /var/lib/postgresql/patroni
  bin_dir: {binaries}
  parameters: {{unix_socket_directories: /var/run/postgresql}}
  authentication: {{superuser: {{username: postgres, password: x}}, replication: {{username: repl, password: x}}}}
watchdog: {{mode: 'off'}}
"""


@dataclass(slots=True)
class Figures:
    """What the runs of one product have measured."""

    power_cuts_s: list[float] = field(default_factory=list)
    switchovers_s: list[float] = field(default_factory=list)
    return_commands: int = 0
    """The most command lines that were typed to make a lost primary a replica."""
    lost: int = 0


class StandfastPair(Cluster):
    """The pair that the histories of `./run faults --data` are played on."""

    def take_back(self, host: Machine, log: Log) -> int:
        """Make a lost primary that has booted a replica, and return the number of command lines that this took."""
        owner = Owner(self, log)
        if problem := owner.make_whole():
            raise RuntimeError(f"{host.name} does not return: {problem}")
        return owner.rebuilds * len(self.guide.rebuild(host.name, host.name).splitlines())

    def switch_over(self, primary: Machine, replica: Machine) -> None:
        primary.type(self.guide.switchover(replica.name))


class PatroniPair(Cluster):
    """The same hosts and clients without Standfast. There is no failover IP."""

    def create(self, silence_ms: int = 0) -> None:  # noqa: ARG002
        machines = self.site.machines
        on_each(machines, Machine.wait_until_up)
        (binaries,) = (path.relative_to(machines[0].root) for path in machines[0].root.glob("usr/lib/postgresql/*/bin"))
        members = ",".join(f"{host.name}=http://{host.address}:2380" for host in machines)
        endpoints = ",".join(f"{host.address}:2379" for host in machines)
        for host in machines:
            names = {"name": host.name, "address": host.address}
            host.write("/etc/default/etcd", ETCD.format(**names, members=members))
            host.write("/etc/patroni/config.yml", PATRONI.format(**names, endpoints=endpoints, binaries=f"/{binaries}"))
        on_each(machines, lambda host: host.must("SYSTEMCTL_SKIP_SYSV=1 systemctl enable --now etcd"))
        on_each(self.servers, lambda host: host.must("SYSTEMCTL_SKIP_SYSV=1 systemctl enable --now patroni"))
        self.start_clients([host.address for host in self.servers])

    def primary(self) -> Machine | None:
        ask = "psql -h /var/run/postgresql -U postgres -Atc 'select pg_is_in_recovery()'"
        return next((host for host in self.servers if host.type(ask, is_logged=False).output == "f\n"), None)

    def address(self) -> str:
        return (self.primary() or self.servers[0]).address

    def take_back(self, host: Machine, log: Log) -> int:  # noqa: ARG002
        self.wait_until_whole()
        return 0

    def switch_over(self, primary: Machine, replica: Machine) -> None:
        control = "patronictl -c /etc/patroni/config.yml"
        primary.must(f"{control} switchover --leader {primary.name} --candidate {replica.name} --force")


def outage_s(pair: Cluster, event: Callable[[], object]) -> float:
    """Cause an event, wait until writes are acknowledged again, and return the longest time without an acknowledgement."""
    begun_s = time.monotonic()
    event()
    ended_s = time.monotonic()
    pair.waits.until("a write is acknowledged", START_S, lambda: pair.has_served(ended_s), 0.2)
    pair.waits.sleep(REST_S)
    times_s = sorted(write.acknowledged_s for write in pair.writes() if write.acknowledged_s > begun_s - 1)
    return max(later_s - earlier_s for earlier_s, later_s in itertools.pairwise([*times_s, time.monotonic()]))


class Trial:
    """One product's pair on a site of its own, and what has been measured on it. `ends` removes the site."""

    def __init__(
        self, kind: type[StandfastPair | PatroniPair], tested: product.Product, waits: Waits, ends: contextlib.ExitStack
    ) -> None:
        self.figures = Figures()
        self._log = Log(BUILD / f"bench-{kind.__name__}.log")
        site = ends.enter_context(Site(NAMES, tested.layers, self._log))
        self._pair = kind(site, Guide(tested.guide, "postgresql"), "postgresql", SetUp.WITNESS, waits)
        ends.callback(self._pair.close)
        self._pair.create()

    def cut_power(self) -> None:
        pair, (primary, _) = self._pair, self._rested_roles()
        self.figures.power_cuts_s.append(outage_s(pair, lambda: pair.site.cut_power(primary)))
        pair.site.boot(primary)
        self.figures.return_commands = max(self.figures.return_commands, pair.take_back(primary, self._log))

    def switch_over(self) -> None:
        pair, (primary, replica) = self._pair, self._rested_roles()
        self.figures.switchovers_s.append(outage_s(pair, lambda: pair.switch_over(primary, replica)))
        pair.take_back(primary, self._log)
        if pair.primary() is not replica:
            raise RuntimeError(f"the switchover has not made {replica.name} the primary")

    def count_lost_writes(self) -> None:
        acknowledged = {write.value for write in self._pair.writes()}
        self.figures.lost = len(acknowledged - (self._pair.served() or set()))

    def _rested_roles(self) -> tuple[Machine, Machine]:
        self._pair.waits.sleep(REST_S)
        primary = self._pair.primary()
        assert primary is not None
        return primary, next(host for host in self._pair.servers if host is not primary)


def measure(tested: product.Product, runs: int, waits: Waits) -> list[Figures]:
    """Return the figures of Standfast and of Patroni. They take turns, so that a change of the machine's load hits both."""
    with contextlib.ExitStack() as ends:
        trials = [Trial(kind, tested, waits, ends) for kind in (StandfastPair, PatroniPair)]
        for event in (Trial.cut_power, Trial.switch_over) * runs + (Trial.count_lost_writes,):
            for trial in trials:
                event(trial)
        return [trial.figures for trial in trials]


def count_set_up_steps(page: str) -> int:
    """Return the commands and edited files from empty hosts to a pair. A step on both hosts counts twice."""
    steps = Guide(page, "postgresql").set_up(dict.fromkeys(NAMES[:2], ""), has_other_nodes=False)
    return CLUSTER_STEPS + sum(len(step.hosts) * (1 if step.is_file else len(step.commands.splitlines())) for step in steps)


def report(ours: Figures, patroni: Figures, steps: int) -> bool:
    """Print the table, and return True if every goal is met."""

    def span(times_s: list[float]) -> str:
        return f"{statistics.median(times_s):.1f} s ({min(times_s):.1f} to {max(times_s):.1f})"

    def outages(name: str, ours_s: list[float], patronis_s: list[float], goal: float) -> tuple[str, str, str, str, bool]:
        ratio = statistics.median(ours_s) / statistics.median(patronis_s)
        return name, span(ours_s), span(patronis_s), f"{goal} times; it is {ratio:.2f}", ratio <= goal

    commands = ours.return_commands
    rows = [
        outages("no writes after a power cut", ours.power_cuts_s, patroni.power_cuts_s, POWER_CUT_GOAL),
        outages("no writes during a switchover", ours.switchovers_s, patroni.switchovers_s, SWITCHOVER_GOAL),
        ("commands until a lost primary returns", commands, 0, RETURN_COMMANDS_GOAL, commands <= RETURN_COMMANDS_GOAL),
        ("steps from empty hosts to a pair", steps, "", SET_UP_STEPS_GOAL, steps <= SET_UP_STEPS_GOAL),
        ("acknowledged writes lost", ours.lost, patroni.lost, 0, not ours.lost),
    ]
    print("| | Standfast | Patroni, synchronous | goal |\n|---|---|---|---|")
    for name, our_figure, their_figure, goal, is_met in rows:
        print(f"| {name} | {our_figure} | {their_figure} | {goal}{'' if is_met else ': MISSED'} |")
    print(f"\nThe load was {os.getloadavg()[1]:.1f} on {os.cpu_count()} processors in the last five minutes.")
    return all(is_met for *_, is_met in rows)


def main() -> int:
    parser = argparse.ArgumentParser(prog="./run bench databases", description=__doc__)
    parser.add_argument("--runs", type=int, default=3, help="for each product (default 3)")
    parser.add_argument("--commit", default="", help="measure this commit's source and guide instead of the working tree's")
    options = parser.parse_args()
    if options.runs < 1:
        parser.error("--runs must be positive")
    if os.geteuid():
        parser.error("hosts with systemd need root")
    try:
        tested, waits = product.prepare(options.commit), Waits()
        for number in (signal.SIGINT, signal.SIGTERM):
            signal.signal(number, lambda *_: waits.interrupt())
        ours, patroni = measure(tested, options.runs, waits)
    except (RuntimeError, TimeoutError) as error:
        parser.error(f"{error} (the logs are {BUILD}/bench-*.log)")
    except Interrupted:
        return EXIT_INTERRUPTED
    return 0 if report(ours, patroni, count_set_up_steps(tested.guide)) else 1


if __name__ == "__main__":
    sys.exit(main())
