"""`./run sim`: simulate clusters from random seeds, reduce a failing seed to its cause, or play a plan from a file.

./run sim --seeds 100                     whole nodes; --engine: engines alone, with a heavier load of messages
./run sim --seeds 300 --nodes 2           of these seeds only those with two hosts
./run sim --seeds 20 --having direct-cable  the first 20 seeds whose plan matches a regular expression
./run sim --seed 31 --seeds 1 --log       one history, with its log (--trace: with what the checker sees)
./run sim --seed 31 --shrink              leave out what a failure does not need; prints the plan that is left
./run sim --play FILE [--timeline OUT.html]  a plan from a file (--timeline with --seed works too)
./run sim --seeds 1000 --situations       fails when a situation that must be reached was not
./run sim --seeds 3000 --tally FILE       the same command continues an interrupted run
./run sim --pauses 100 [--tally FILE]     that many hours of pauses of up to a second, in 5 % loss and 50 ms jitter
./run sim --crashes 5 [--nodes 64]        power lost at one of many: until all others have the view (two minutes each)
./run sim --seed 31 --seeds 1 --basic     without the variations of resources, quorum options, token and maintenance
./run sim --exhaustive [--nodes 3]        every schedule of up to three faults (takes hours, so use --tally FILE, or --short)
./run sim --seeds 4 --every-change        after every change of the CIB the scheduler's plan is the one from scratch
./run sim --guesses                       the same short days with and without each guess of the product
"""

from __future__ import annotations

import argparse
import gc
import multiprocessing
import os
import re
import sys
import time
from collections.abc import Iterable, Iterator, Sequence
from concurrent.futures import ProcessPoolExecutor
from dataclasses import replace
from functools import partial
from itertools import islice
from pathlib import Path

from standfast.base.ids import US_PER_S
from standfast.base.report import Refused
from tests.checker.verdict import coverage_text
from tests.sim.runs import engine_run, exhaustive_search
from tests.sim.runs.choose_configuration import choose_varied_plan
from tests.sim.runs.choose_day import choose_day, choose_rented_day
from tests.sim.runs.choose_deadline_faults import with_deadline_fault, with_deadline_incidents
from tests.sim.runs.choose_faults import choose_plan
from tests.sim.runs.choose_owners_day import choose_owners_day
from tests.sim.runs.exhaustive_progress import BadTally, search_cluster
from tests.sim.runs.pause_run import BadCounts, Counts, PauseRun, read_counts
from tests.sim.runs.play_run import ClusterRun
from tests.sim.runs.reached_situations import REQUIRED, missing
from tests.sim.runs.run_plan import RunPlan, read
from tests.sim.runs.run_report import cluster_sentence, engine_sentence
from tests.sim.runs.seed_tally import SeedResult, SeedTally
from tests.sim.runs.shrink_failure import shrink
from tests.sim.runs.timeline_drawing import TimelineDrawing

CRASHES_AMONG = 64
RENTED_EVERY, FIRST_RENTED_SEED = 20, 12
"""These seeds draw a day on rented servers."""
OWNERS_DAYS = (0, 4, 6, 8, 14, 16)
"""Seeds with these remainders by RENTED_EVERY draw a cluster that our own commands have set up. That is six days in ten."""
SEARCHED_SEEDS_MAX = 10_000
"""`--having` looks at the plans of this many seeds."""
SEEDS_PER_PROGRESS_LINE = 250
"""A long run reports its progress after this many seeds, which is every few minutes."""


def run_engine(seed: int) -> SeedResult:
    """Run one seed that simulates only the engines."""
    begun_s = time.process_time()
    gc.collect()  # Free the previous seed's world.
    outcome = engine_run.run(seed)
    cpu_s = time.process_time() - begun_s
    return SeedResult(seed, outcome.failure, engine_sentence(outcome), outcome.simulated_us, outcome.faults, cpu_s)


def settle() -> None:
    """Turn off automatic garbage collection, so that it runs only between two simulated worlds.

    A world produces little garbage while it runs, and becomes garbage as a whole when it ends.
    """
    gc.freeze()
    gc.disable()


def plan_of(seed: int, *, is_basic: bool) -> RunPlan:
    """Return a storm of faults for an odd seed, and an ordinary bad day for an even one. A basic plan is always a storm."""
    if is_basic:
        return choose_plan(seed)
    if seed % 2:
        return with_deadline_fault(choose_varied_plan(seed))
    if seed % RENTED_EVERY == FIRST_RENTED_SEED:
        return with_deadline_incidents(choose_rented_day(seed))
    return with_deadline_incidents(choose_owners_day(seed) if seed % RENTED_EVERY in OWNERS_DAYS else choose_day(seed))


def run_cluster(seed: int, *, is_basic: bool, every_change: bool, is_traced: bool = False) -> SeedResult:
    """Run one seed that simulates whole nodes."""
    begun_s = time.process_time()
    gc.collect()  # Free the previous seed's world.
    run = ClusterRun(plan_of(seed, is_basic=is_basic))
    run.world.plans.after_every_change, run.world.is_traced = every_change, is_traced
    outcome = run.play()
    cpu_s = time.process_time() - begun_s
    return SeedResult(
        seed,
        outcome.failure,
        cluster_sentence(outcome),
        outcome.simulated_us,
        outcome.faults,
        cpu_s,
        outcome.plan.settings.nodes,
        outcome.situations,
        outcome.coverage,
    )


def say(text: str) -> None:
    """Print a line and flush it."""
    sys.stdout.write(text + "\n")
    sys.stdout.flush()


def results(options: argparse.Namespace) -> Iterator[SeedResult]:
    """Yield the result of each selected seed. Seeds that the tally already has come first, and are not played again."""
    seeds: Sequence[int] = range(options.seed, options.seed + options.seeds)
    if options.having and not options.engine:
        plans = (plan_of(options.seed + offset, is_basic=options.basic) for offset in range(SEARCHED_SEEDS_MAX))
        seeds = list(islice((plan.seed for plan in plans if re.search(options.having, plan.text(), re.DOTALL)), options.seeds))
    if options.nodes and not options.engine:
        seeds = [seed for seed in seeds if plan_of(seed, is_basic=options.basic).settings.nodes == options.nodes]
    tally = SeedTally(options.tally, f"engine={options.engine} basic={options.basic} every-change={options.every_change}")
    earlier = [tally.earlier_results[seed] for seed in seeds if seed in tally.earlier_results]
    if earlier:
        say(f"continuing after {len(earlier)} seeds from {options.tally}; the seconds below do not include them")
    yield from earlier
    for result in play_seeds(options, [seed for seed in seeds if seed not in tally.earlier_results]):
        tally.record(result)
        yield result


def play_seeds(options: argparse.Namespace, seeds: Sequence[int]) -> Iterator[SeedResult]:
    """Play the seeds, in parallel if possible, and yield their results in the order of the seeds."""
    work = (
        run_engine
        if options.engine
        else partial(run_cluster, is_basic=options.basic, every_change=options.every_change, is_traced=options.verbose)
    )
    jobs = min(options.jobs or os.cpu_count() or 1, len(seeds))
    if jobs <= 1:
        settle()
        yield from map(work, seeds)
        return
    with ProcessPoolExecutor(jobs, multiprocessing.get_context("fork"), settle) as pool:
        yield from pool.map(work, seeds)


def many(options: argparse.Namespace) -> int:
    """Run all selected seeds, print the failures and a summary, and return the exit code."""
    begun_s, failed, faults, played = time.monotonic(), [], 0, 0
    by_size: dict[int, tuple[int, float]] = {}
    reached: dict[str, int] = {}
    coverages = []
    for result in results(options):
        coverages.append(result.coverage)
        faults += result.faults
        played += 1
        before_us, before_s = by_size.get(result.nodes, (0, 0.0))
        by_size[result.nodes] = before_us + result.simulated_us, before_s + result.cpu_s
        for name, times in result.situations.items():
            reached[name] = reached.get(name, 0) + times
        if result.failure or options.verbose:
            say(result.text)
        if result.failure:
            failed.append(result.seed)
            engine = "--engine " if options.engine else ""
            basic = "--basic " if options.basic else ""
            say(
                f"  replay: ./run sim {engine}{basic}--seed {result.seed} --seeds 1"
                + ("" if engine else " --log   (or --shrink)")
            )
            if options.first:
                break
        if played % SEEDS_PER_PROGRESS_LINE == 0:
            say(f"up to seed {result.seed}: {len(failed)} of {played} failed, {time.monotonic() - begun_s:.0f} s")
    say(
        f"{played - len(failed)} of {played} seeds held: {_hours(by_size)} simulated hours, {faults} faults,"
        f" {_speed(by_size.values())} x real time per core, {time.monotonic() - begun_s:.0f} s"
    )
    if not options.engine:
        say("x real time by nodes: " + ", ".join(f"{n}: {_speed([by_size[n]])}" for n in sorted(by_size)))
        say(coverage_text(coverages))
    untested = missing(reached) if options.situations else []
    if options.situations:
        say(f"{len(REQUIRED) - len(untested)} of {len(REQUIRED)} situations reached")
    for name in untested:
        say(f"  never: {name}")
    return 1 if failed or untested else 0


def _hours(by_size: dict[int, tuple[int, float]]) -> str:
    return f"{sum(us for us, _ in by_size.values()) / US_PER_S / 3600:.2f}"


def _speed(parts: Iterable[tuple[int, float]]) -> str:
    times = list(parts)
    return f"{sum(us for us, _ in times) / US_PER_S / max(sum(cpu_s for _, cpu_s in times), 0.001):.0f}"


def one(options: argparse.Namespace, plan: RunPlan) -> int:
    """Play a single plan, and return the exit code. Print its log, draw its timeline or shrink it, as the options ask."""
    run = ClusterRun(plan)
    run.world.plans.after_every_change = options.every_change
    timeline = TimelineDrawing(tuple(run.world.hosts))
    run.world.heard.append(timeline.heard)
    if options.log:
        say(plan.text())
        run.world.heard.append(lambda us, node, text: say(f"{us / US_PER_S:10.3f} s  {f'n{node}' if node else '--'}  {text}"))
    outcome = run.play()
    if options.trace:
        say(run.world.recorder.trace.text())
    say(coverage_text([outcome.coverage]))
    for finding in outcome.findings:
        say(str(finding))
    say(cluster_sentence(outcome))
    if options.timeline:
        Path(options.timeline).write_text(timeline.page(f"seed {plan.seed}: {outcome.failure or 'held'}", run.world.now_us))
    if outcome.failure and options.shrink:
        smaller, failure = shrink(plan, outcome.failure, say)
        say(f"\n# {failure}\n{smaller.text()}> play\n")
        say("  keep it: write the lines above to tests/sim/scenarios/NAME.cluster; replay: ./run sim --play FILE")
    return 1 if outcome.failure else 0


def play_file(options: argparse.Namespace) -> int:
    """Play the plan in the file that `--play` names, and return the exit code. It is 2 if the file holds no valid plan."""
    try:
        lines = Path(options.play).read_text().splitlines()
        plan = read("\n".join(line for line in lines if line != "> play"))
    except (OSError, Refused) as bad:
        say(str(bad))
        return 2
    if not plan.core:
        say(f"{options.play} has no `core` line. Name the nodes that are healed at the end, as in `> core 1 2`.")
        return 2
    if strangers := [node for node in plan.core if not 1 <= node <= plan.settings.host_count]:
        say(f"The `core` line of {options.play} names node {strangers[0]}, which the cluster does not have.")
        return 2
    return one(options, plan)


def keep(counts: Counts, path: Path) -> None:
    """Write the counts to `path` atomically."""
    draft = path.with_name(path.name + ".new")
    draft.write_text(counts.text())
    draft.replace(path)


def pauses(options: argparse.Namespace) -> int:
    """Simulate two nodes with short pauses until the tally reaches `--pauses` hours. Print the counts after each hour."""
    path: Path | None = options.tally
    counts = Counts(options.seed)
    try:
        if path is not None and path.exists():
            counts = read_counts(path.read_text())
    except (BadCounts, OSError, UnicodeDecodeError) as bad:
        say(f"{path}: {bad}")
        return 2
    settle()
    say(counts.sentence())
    while counts.hours < options.pauses:
        begun_s = time.process_time()
        gc.collect()  # Free the previous hour's world.
        counted = PauseRun(counts.next_seed, 2, 20).run(3600 * US_PER_S)
        counts.count(counted, time.process_time() - begun_s)
        if path is not None:
            keep(counts, path)
        say(counts.sentence())
    return 1 if counts.losses else 0


def crashes(options: argparse.Namespace) -> int:
    """Cut the power of one node in a large cluster, `--crashes` times. Print how long the others need for the new view."""
    from tests.sim.runs.power_failure_run import power_failure

    nodes = options.nodes or CRASHES_AMONG
    for seed in range(options.seed, options.seed + options.crashes):
        done = power_failure(seed, nodes)
        sent = f"{done.datagrams} datagrams, {done.sent_bytes // 1000} kB a node in two seconds"
        say(f"seed {seed}: one of {nodes}: all others have the view after {done.last_us / 1000:.0f} ms; {sent}")
    return 0


def exhaustive(options: argparse.Namespace) -> int:
    """Explore all schedules of each cluster size, and print their number and the failures."""
    scope = exhaustive_search.SHORT if options.short else exhaustive_search.Scope(only_service_host=options.service_host)
    scope = replace(scope, faults=options.faults, is_counting=options.count)
    sizes = (options.nodes,) if options.nodes else exhaustive_search.CLUSTERS
    jobs = options.jobs or os.cpu_count() or 1
    settle()
    try:
        failed = sum(search_cluster(nodes, scope, jobs, options.tally, say).failed for nodes in sizes)
    except BadTally as bad:
        say(str(bad))
        return 2
    return 1 if failed else 0


def main(argv: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(prog="./run sim", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--seeds", type=int, default=100, help="how many seeds to run (default 100)")
    parser.add_argument("--seed", type=int, default=1, help="the first seed (default 1)")
    parser.add_argument("--jobs", type=int, default=0, help="how many at once (default: as many as there are cores)")
    parser.add_argument("--engine", action="store_true", help="engines alone")
    parser.add_argument("--verbose", action="store_true", help="a line for each seed, not only for failures")
    parser.add_argument("--first", action="store_true", help="stop at the first failure")
    parser.add_argument("--situations", "--probes", action="store_true", help="fail when a required situation was not reached")
    help_change = "plan after every change of the CIB, asked for or not, and compare with the plan from scratch (slow)"
    parser.add_argument("--every-change", action="store_true", help=help_change)
    parser.add_argument("--log", action="store_true", help="with one seed or --play: its plan and its log")
    parser.add_argument("--trace", action="store_true", help="with one seed or --play: the trace that the checker judges")
    parser.add_argument("--shrink", action="store_true", help="with one seed or --play: make the failure small")
    parser.add_argument("--timeline", "--lanes", metavar="FILE", help="with one seed or --play: draw it as HTML")
    parser.add_argument("--play", metavar="FILE", help="play the plan in a file")
    parser.add_argument("--pauses", type=int, default=0, metavar="HOURS", help="pauses alone: see above")
    parser.add_argument("--tally", type=Path, metavar="FILE", help="record the progress in this file, and continue from it")
    parser.add_argument("--crashes", type=int, default=0, metavar="RUNS", help="one of many nodes dies, engines alone")
    help_nodes = "of these seeds only those whose cluster has so many; with --crashes: how many (default 64)"
    parser.add_argument("--nodes", type=int, default=0, help=help_nodes)
    parser.add_argument("--having", metavar="PATTERN", help="count only seeds whose plan matches this regular expression")
    parser.add_argument("--basic", action="store_true", help="do not vary resources, quorum options, token and maintenance")
    search = parser.add_argument_group("exhaustive search")
    search.add_argument("--exhaustive", action="store_true", help="play every schedule of a few faults, timed around timeouts")
    search.add_argument("--faults", type=int, default=3, choices=range(1, 6), help="faults and repairs in a schedule (default 3)")
    search.add_argument("--service-host", action="store_true", help="only faults of the host that runs the service at first")
    search.add_argument("--short", action="store_true", help="only a fault of the service's host that comes and goes")
    search.add_argument("--count", action="store_true", help="count the schedules, and play only as many as that takes")
    options = parser.parse_args(argv)
    if options.exhaustive:
        if options.nodes not in (0, *exhaustive_search.CLUSTERS):
            parser.error("--exhaustive explores clusters of 2 or 3 nodes")
        return exhaustive(options)
    if options.crashes:
        return crashes(options)
    if options.pauses:
        return pauses(options)
    if options.play:
        return play_file(options)
    if options.log or options.trace or options.shrink or options.timeline:
        return one(options, plan_of(options.seed, is_basic=options.basic))
    try:
        return many(options)
    except BadTally as bad:
        say(str(bad))
        return 2


if __name__ == "__main__":
    raise SystemExit(main())
