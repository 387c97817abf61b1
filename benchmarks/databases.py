"""`./run bench databases`: Standfast's PostgreSQL and MariaDB pairs beside Patroni's, as a client sees them.

All get the same hosts with systemd, whose disks are in memory. The client writes 40 times a second, and reconnects 20 times a
second, which limits the precision. `--gigabytes` measures large servers under pgbench instead, on this machine's disk.
`--idle` measures the hosts without a client instead, for ten minutes. The exit code is 1 if a write is lost or a goal is missed.
"""

from __future__ import annotations

import argparse
import contextlib
import enum
import itertools
import os
import re
import signal
import statistics
import sys
import threading
import time
from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import NamedTuple

from tests.live.data_faults import product
from tests.live.data_faults.clients import Pace
from tests.live.data_faults.cluster import NAMES
from tests.live.data_faults.guide import Guide
from tests.live.data_faults.histories import SetUp
from tests.live.data_faults.machines import Machine, Site
from tests.live.data_faults.player import DEFAULT_SILENCE_S, Log
from tests.live.data_faults.waits import Interrupted, Waits
from tests.packages.systems import BUILD

from benchmarks.database_pairs import HandMadePair, Pair, PatroniPair
from standfast.base.exit_codes import EXIT_INTERRUPTED
from standfast.base.ids import US_PER_S
from standfast.controller.observers.readiness_schedule import FIRST_TESTS_DELAY_US, TEST_INTERVAL_US_MAX

PACE = Pace(write_interval_s=0.025, connect_interval_s=0.05)
OUTAGE_S_MAX = 50.0
"""An outage that lasts this long is ended by hand."""
REJOIN_S_MAX = 120.0
"""A host that is not in sync this long after its boot gets the manual's commands."""
STEADY_S = 2.0
"""An outage is over once the writes have flowed for this long."""
FULL_DISK_S = 12.0
"""Within this time, the client's table needs another block."""
SETTLING_S = FIRST_TESTS_DELAY_US / US_PER_S + 30
"""A new cluster is idle only once it has tested its readiness and made its first verdict."""
IDLE_S = TEST_INTERVAL_US_MAX / US_PER_S
"""This is the longest period of any recurring work, so each kind is counted at its true rate."""
PGBENCH_S, WARM_UP_S = 8, 20.0
SWITCHOVERS_PER_RUN = PGBENCH_ROUNDS = 3
PGBENCH = "runuser -u postgres -- pgbench -h /var/run/postgresql"
SCALE_PER_GIGABYTE = 68

TAKEOVER_GOAL_S, IDLE_GOAL_PERCENT, COMMITS_GOAL, SET_UP_STEPS_GOAL, REJOIN_GOAL = 0.7, 2.5, 0.95, 6, 0.5


class Event(enum.StrEnum):
    """What happens to the primary. Tuning lasts, so it comes last."""

    SWITCHOVER = "switchover"
    KILL = "killed server"
    FREEZE = "frozen server"
    FULL_DISK = "full disk"
    POWER_CUT = "power cut, defaults"
    TUNED_POWER_CUT = "power cut, tuned"


class Outage(NamedTuple):
    """The longest time without an acknowledged write, or without a replica. Unless it `has_ended`, that is only a lower bound."""

    duration_s: float
    has_ended: bool


class Trial:
    """One pair, and what has been measured on it. Whoever needs the processors holds `turn`, so that no trial slows another."""

    def __init__(self, pair: Pair, log: Log, turn: threading.Lock) -> None:
        self.pair, self._log, self._turn = pair, log, turn
        self.outages: dict[Event, list[Outage]] = defaultdict(list)
        self.rejoins: list[Outage] = []
        self.rebuilds = self.lost_writes = 0

    def suffer(self, event: Event, *, is_under_load: bool = False) -> None:
        """Measure an event, and make the pair whole again."""
        pair = self.pair
        is_long_wait = isinstance(pair, PatroniPair) and event is not Event.SWITCHOVER
        if event is Event.TUNED_POWER_CUT:
            pair.tune()
        primary = self.primary()
        if is_under_load:
            primary.must(f"systemd-run --quiet --collect {PGBENCH} -n -c 8 -T 600")  # It ends with its server.
            pair.waits.sleep(WARM_UP_S)
        pair.site.flush_disks()
        cause, mend = self._steps_of(event, primary)
        with contextlib.nullcontext() if is_long_wait else self._turn:
            self.outages[event].append(self._outage(cause, FULL_DISK_S if event is Event.FULL_DISK else 0))
        with self._turn:
            self._log(f"{event}: {self.outages[event][-1]}")
            if event is Event.POWER_CUT:
                self.rejoins.append(self._rejoin(primary, mend))
            else:
                mend()
            self.rebuilds += pair.take_back(self._log)

    def primary(self) -> Machine:
        if (primary := self.pair.primary()) is None:
            raise RuntimeError("there is no primary")
        return primary

    def count_lost_writes(self) -> None:
        acknowledged = {write.value for write in self.pair.writes()}
        self.lost_writes = len(acknowledged - (self.pair.served() or set()))

    def _steps_of(self, event: Event, primary: Machine) -> tuple[Callable[[], object], Callable[[], object]]:
        """Return what causes the event, and what ends it."""
        pair, site, process = self.pair, self.pair.site, self.pair.server.process
        match event:
            case Event.SWITCHOVER:
                return lambda: pair.switch_over(primary, next(each for each in pair.servers if each is not primary)), lambda: None
            case Event.KILL:
                return lambda: primary.kill(process), lambda: None
            case Event.FREEZE:
                return lambda: primary.kill(process, signal.SIGSTOP), lambda: primary.kill(process, signal.SIGCONT)
            case Event.FULL_DISK:
                return lambda: site.set_disk(primary, is_full=True), lambda: site.set_disk(primary, is_full=False)
            case Event.POWER_CUT | Event.TUNED_POWER_CUT:
                return lambda: site.cut_power(primary), lambda: site.boot(primary)

    def _rejoin(self, lost: Machine, boot: Callable[[], object]) -> Outage:
        """Time a lost primary until it has its successor's writes, and PostgreSQL calls it synchronous. Nobody types anything."""
        client, address, newest = self.pair.clients[0], self.primary().address, self.pair.writes()[-1].value

        def is_in_sync() -> bool:
            return client.has_current_replicas(address) and newest in (client.values(lost.address) or ())

        begun_s = time.monotonic()
        boot()
        has_ended = self.pair.waits.happens_within(REJOIN_S_MAX, is_in_sync)
        return Outage(time.monotonic() - begun_s, has_ended)

    def _outage(self, cause: Callable[[], object], least_s: float) -> Outage:
        def longest_gap_s(since_s: float) -> float:
            times_s = sorted(write.acknowledged_s for write in self.pair.writes() if write.acknowledged_s > since_s)
            return max(later_s - earlier_s for earlier_s, later_s in itertools.pairwise([since_s, *times_s, time.monotonic()]))

        begun_s = time.monotonic()
        cause()
        self.pair.waits.sleep(max(least_s, STEADY_S))
        limit_s = begun_s + OUTAGE_S_MAX - time.monotonic()
        has_ended = self.pair.waits.happens_within(limit_s, lambda: longest_gap_s(time.monotonic() - STEADY_S) < STEADY_S / 4)
        return Outage(longest_gap_s(begun_s), has_ended)


class Bench:
    """Creates the trials. `ends` removes their sites."""

    def __init__(self, tested: product.Product, waits: Waits, *, is_in_memory: bool) -> None:
        self.ends = contextlib.ExitStack()
        self._tested, self._waits, self._is_in_memory = tested, waits, is_in_memory
        self._turn = threading.Lock()

    def trial(self, kind: type[Pair], database: str = "postgresql") -> Trial:
        log, set_up = Log(BUILD / f"bench-{kind.__name__}-{database}.log"), SetUp.WITNESS
        names = NAMES[:2] if kind is HandMadePair else NAMES
        site = Site(names, self._tested.layers, log, drops_page_cache=self._is_in_memory, waits_for_disk=True)
        pair = kind(self.ends.enter_context(site), Guide(self._tested.guide, database), database, set_up, self._waits, PACE)
        self.ends.callback(pair.close)
        pair.create()
        pair.take_back(log)
        return Trial(pair, log, self._turn)


class Row(NamedTuple):
    """A line of the table, with a figure for each product."""

    name: str
    figures: Sequence[object]
    goal: str = ""
    is_met: bool = True


def outage_rows(trials: Sequence[Trial]) -> Iterator[Row]:
    """Compare the first trial with the last, which is Patroni's."""

    def median_s(outages: list[Outage]) -> float:
        return statistics.median(each.duration_s for each in outages)

    def span(outages: list[Outage]) -> str:
        extremes = f" ({min(outages).duration_s:.2f} to {max(outages).duration_s:.2f})" if len(outages) > 1 else ""
        return f"{'' if all(each.has_ended for each in outages) else 'over '}{median_s(outages):.2f} s{extremes}"

    for event, ours in trials[0].outages.items():
        ratio = median_s(ours) / median_s(trials[-1].outages[event])
        most = 0.1 if event is Event.TUNED_POWER_CUT else 0.5
        goal, is_met = f"{most} of Patroni; it is {ratio:.2f}", ratio <= most
        if event is Event.POWER_CUT:
            goal, is_met = f"{DEFAULT_SILENCE_S + TAKEOVER_GOAL_S:.1f} s", median_s(ours) <= DEFAULT_SILENCE_S + TAKEOVER_GOAL_S
        yield Row(f"no writes: {event}", [span(each.outages[event]) for each in trials], goal, is_met)
    if trials[0].rejoins:
        ratio = median_s(trials[0].rejoins) / median_s(trials[-1].rejoins)
        goal, figures = f"{REJOIN_GOAL} of Patroni; it is {ratio:.2f}", [span(each.rejoins) for each in trials]
        yield Row("from the lost primary's boot until it is in sync", figures, goal, ratio <= REJOIN_GOAL)
    lost = [each.lost_writes for each in trials]
    yield Row("acknowledged writes lost", lost, "0", not any(lost[:-1]))
    yield Row("new copies needed", [each.rebuilds for each in trials], "0", not any(each.rebuilds for each in trials[:-1]))


def idle_rows(trials: Sequence[Trial]) -> Iterator[Row]:
    """Measure each primary's whole host without a client. Processes and threads take their ids from one counter."""

    def last_pid(host: Machine) -> int:
        return int(host.must("echo $$"))

    hosts, waits = [each.primary() for each in trials], trials[0].pair.waits
    for each in trials:
        each.pair.clients[0].stop_writing()
    waits.sleep(SETTLING_S)
    before = [(last_pid(host), host.cpu_s()) for host in hosts]
    waits.sleep(IDLE_S)
    percents = [100 * (host.cpu_s() - cpu_s) / IDLE_S for host, (_, cpu_s) in zip(hosts, before, strict=True)]
    own_pids = 2  # The question has started `timeout` and a shell.
    started = [round((last_pid(host) - pid - own_pids) * 60 / IDLE_S) for host, (pid, _) in zip(hosts, before, strict=True)]
    shares = [f"{each:.1f} %" for each in percents]
    yield Row("idle primary's host: share of a core", shares, f"{IDLE_GOAL_PERCENT} %", percents[0] < IDLE_GOAL_PERCENT)
    yield Row("idle primary's host: new processes and threads a minute", started)


def commits_row(ours: Trial, by_hand: Trial) -> Row:
    hosts = [each.primary() for each in (ours, by_hand)]
    by_hand.pair.clients[0].stop_writing()
    for host in hosts:
        host.must(f"{PGBENCH} -i -q -s 10")
    rounds = [[host.must(f"{PGBENCH} -c 8 -T {PGBENCH_S}") for host in hosts] for _ in range(PGBENCH_ROUNDS)]
    own, theirs = (
        statistics.median(float(re.findall(r"tps = ([\d.]+)", said)[0]) for said in outputs)
        for outputs in zip(*rounds, strict=True)
    )
    goal = f"{COMMITS_GOAL} of the {theirs:.0f} of a pair made by hand; it is {own / theirs:.2f}"
    return Row("pgbench: commits a second", [f"{own:.0f}", "", ""], goal, own / theirs >= COMMITS_GOAL)


def set_up_row(page: str) -> Row:
    """Count the installation, and the commands of the manual's first set-up that change something."""
    commands = re.findall(r"(?m)^    test-node-\d# (?!crm database status)", page.split("\n## ")[1])
    count = 1 + len(commands)
    return Row("steps from empty hosts to a pair", [count, "", ""], str(SET_UP_STEPS_GOAL), count <= SET_UP_STEPS_GOAL)


def measure_small_pairs(tested: product.Product, waits: Waits, events: Sequence[Event], runs: int) -> Iterator[Row]:
    """Measure the outages that `events` cause. Without any, measure the idle hosts."""
    bench = Bench(tested, waits, is_in_memory=True)

    def suffer_all(trial: Trial) -> None:
        for event in events:
            for _ in range(runs * (SWITCHOVERS_PER_RUN if event is Event.SWITCHOVER else 1)):
                trial.suffer(event)
        trial.count_lost_writes()

    with bench.ends, ThreadPoolExecutor() as pool:
        trials = list(pool.map(bench.trial, (Pair, Pair, PatroniPair), ("postgresql", "mariadb", "postgresql")))
        if not events:
            yield from idle_rows(trials)
            return
        if len(events) == len(Event):  # This comes first, because tuning makes both products busier.
            for each in trials:
                each.pair.clients[0].stop_writing()
            yield commits_row(trials[0], bench.trial(HandMadePair))
            yield set_up_row(tested.guide)
            for each in trials:
                each.pair.restart_clients()
            trials[0].primary().must(f"{PGBENCH} -i -I d; runuser -u postgres -- psql -c checkpoint")
        list(pool.map(suffer_all, trials))
        yield from outage_rows(trials)


def measure_large_pairs(tested: product.Product, waits: Waits, gigabytes: float, runs: int) -> Iterator[Row]:
    bench, trials = Bench(tested, waits, is_in_memory=False), []
    for kind in (Pair, PatroniPair):
        with bench.ends:  # Only one pair at a time takes room on the disk.
            trials.append(trial := bench.trial(kind))
            fill = f"{PGBENCH} -i -q -I dtGvp -s {max(1, round(gigabytes * SCALE_PER_GIGABYTE))}"
            trial.primary().must(f"systemd-run --quiet --unit=fill --remain-after-exit -p Type=oneshot --no-block {fill}")
            state = "systemctl is-active fill || systemctl is-failed fill"
            waits.until("pgbench has filled its tables", 3600, lambda t=trial, s=state: not t.primary().type(s).exit_code, 2)
            trial.primary().must("systemctl is-active fill")
            trial.pair.wait_until_whole()
            for event in (Event.SWITCHOVER, Event.POWER_CUT) * runs:
                trial.suffer(event, is_under_load=True)
            trial.count_lost_writes()
    yield from outage_rows(trials)


def report(columns: Sequence[str], rows: Iterator[Row]) -> bool:
    """Print the table as it grows, and return True if every goal is met."""
    print(f"| | {' | '.join(columns)} | goal for PostgreSQL |\n{'|---' * (len(columns) + 2)}|", flush=True)
    is_good = True
    for name, figures, goal, is_met in rows:
        print(f"| {name} | {' | '.join(map(str, figures))} | {goal}{'' if is_met else ': MISSED'} |", flush=True)
        is_good &= is_met
    print(f"\nThe load was {os.getloadavg()[1]:.1f} on {os.cpu_count()} processors in the last five minutes.")
    return is_good


def main() -> int:
    parser = argparse.ArgumentParser(prog="./run bench databases", description=__doc__)
    add = parser.add_argument
    add("--runs", type=int, default=1, help="of each event (default 1). A run has three switchovers")
    add("--event", action="append", choices=[each.name.lower() for each in Event], help="measure only this; may be repeated")
    add("--idle", action="store_true", help="measure what the primary's host uses while no client writes")
    add("--gigabytes", type=float, default=0, help="the size of the data. It needs four times as much room in build/")
    add("--commit", default="", help="measure this commit's source and guide instead of the working tree's")
    options = parser.parse_args()
    if options.runs < 1 or options.gigabytes < 0:
        parser.error("--runs and --gigabytes must be positive")
    if os.geteuid():
        parser.error("hosts with systemd need root")
    events = [] if options.idle else [each for each in Event if not options.event or each.name.lower() in options.event]
    try:
        tested, waits = product.prepare(options.commit), Waits()
        for number in (signal.SIGINT, signal.SIGTERM):
            signal.signal(number, lambda *_: waits.interrupt())
        if options.gigabytes:
            is_good = report(("PostgreSQL", "Patroni"), measure_large_pairs(tested, waits, options.gigabytes, options.runs))
        else:
            is_good = report(("PostgreSQL", "MariaDB", "Patroni"), measure_small_pairs(tested, waits, events, options.runs))
    except (RuntimeError, TimeoutError) as error:
        parser.error(f"{error} (the logs are {BUILD}/bench-*.log)")
    except Interrupted:
        return EXIT_INTERRUPTED
    return 0 if is_good else 1


if __name__ == "__main__":
    sys.exit(main())
