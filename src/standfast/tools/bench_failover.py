"""`./run bench failover`: outages as a client sees them, Standfast beside Pacemaker and keepalived, interleaved in one run.

This module holds four benchmarks, run with `./run bench NAME`. The exit code is 1 if one of Standfast's medians misses its goal.

`failover` measures the outages that a client sees with Standfast, Pacemaker and keepalived, which take turns in one run.
Planned moves and network cuts are measured with each product's defaults and with tuned settings. They are reported as ratios
to keepalived's outages.

`false-failovers` counts how often each stack moves its address under CPU load, although no host has failed.

`engine` measures the rate and latency of ordered messages on each engine. One member sends, always through the same client.
The latency runs from sending a message until it is delivered to its sender, with one message in flight. The rate is measured
with MESSAGES_IN_FLIGHT messages in flight.

`membership` kills one of many hosts, and measures the time until the last survivor's client learns the new membership. The
timeouts are the defaults. All hosts share this machine's cores, so with many hosts the result includes the machine's load.
"""

from __future__ import annotations

import argparse
import json
import math
import os
import platform
import signal
import statistics
import sys
import time
from collections.abc import Sequence
from dataclasses import asdict, replace
from pathlib import Path
from typing import Any

from rich.console import Console
from rich.table import Table

from standfast import __version__
from standfast.base.exit_codes import EXIT_INTERRUPTED, EXIT_USAGE
from standfast.engine.engine_contract import ViewInstalled
from standfast.lab import engine_clusters
from standfast.lab.cluster_stacks import ON_ENGINES, STACKS, Stack, Standfast
from standfast.lab.engine_clusters import Client, EngineCluster
from standfast.lab.machine_rights import acquire_lab_rights
from standfast.lab.outage_measurements import FAULTS, MEASURES, BusyHost, Measure, idle_run, one_run
from standfast.lab.side_by_side import FAULTS_IN_TURNS, count_false_failovers, outages_in_turns, running_rigs
from standfast.lab.tuned_stacks import ALL_STACKS, TUNED_STACKS
from standfast.tools.bench_comparison import MeasuredOutages, false_failover_limits, median, outage_ratios

THROUGHPUT_CASES = ((64, 3000), (1024, 3000), (65_536, 400))
"""The cases of the throughput benchmark, as (message size in bytes, number of messages)."""

BENCHMARK_CLUSTER_SIZES = (2, 3, 8)
MESSAGES_IN_FLIGHT = 64
LATENCY_SAMPLE_COUNT = 200
MESSAGE_BURST_TIMEOUT_S = 120.0
Row = dict[str, Any]


def _bench_engines(runs: int, *, is_json: bool) -> int:
    rows: list[Row] = []
    left_out = {engine: reason for engine in engine_clusters.ENGINES if (reason := engine_clusters.missing(engine))}
    for members in BENCHMARK_CLUSTER_SIZES:
        for run in range(1, runs + 1):
            for engine in engine_clusters.ENGINES:
                if engine not in left_out:
                    _log(f"{members} members, run {run} of {runs}: {engine}")
                    rows += _measure_engine(engine, members)
    if is_json:
        _print_json("engine", runs, results=rows, left_out=left_out)
    else:
        _print_engine_benchmark_table(rows)
        for reason in left_out.values():
            _log(reason)
    return 0


def _print_json(bench: str, runs: int, **more: object) -> None:
    document = {"bench": bench, "version": __version__, "machine": {"kernel": platform.release()}, "runs": runs, **more}
    print(json.dumps(document, indent=1))


def _make_console(width: int) -> Console:
    """Return a console that is as wide as the terminal, or `width` columns wide if the output is a pipe."""
    console = Console()
    return console if console.is_terminal else Console(width=width)


def _measure_engine(engine: str, members: int) -> list[Row]:
    rows: list[Row] = []
    with EngineCluster(engine, members) as cluster:
        cluster.agree(*cluster.names, timeout_s=60)
        sender = cluster.clients[cluster.names[-1]]
        _measure_message_burst(cluster, sender, "64 50 4")  # warm up connections and caches
        for size, count in THROUGHPUT_CASES:
            rate = _measure_message_burst(cluster, sender, f"{size} {count} {MESSAGES_IN_FLIGHT}")
            alone = _measure_message_burst(cluster, sender, f"{size} {LATENCY_SAMPLE_COUNT} 1")
            latency = {"latency_us": alone["latency_us_median"], "latency_us_p99": alone["latency_us_p99"]}
            rows.append({"engine": engine, "members": members, "bytes": size, "per_s": rate["per_s"], **latency})
    return rows


def _measure_message_burst(cluster: EngineCluster, sender: Client, burst_arguments: str) -> dict[str, Any]:
    done = len(sender.filled)
    sender.send(f"fill {burst_arguments}")
    try:
        cluster.wait(f"fill {burst_arguments}", lambda: len(sender.filled) > done, MESSAGE_BURST_TIMEOUT_S)
    except TimeoutError:
        cluster.lab.keeps_folder = True
        _log(f"not all messages were delivered: the nodes' logs stay in {cluster.lab.folder}")
        raise
    return sender.filled[-1]


def _print_engine_benchmark_table(rows: Sequence[Row]) -> None:
    table = Table(title="Ordered messages, one sender: messages/s (latency: median, 99th percentile)")
    table.add_column("members", justify="right")
    table.add_column("bytes", justify="right")
    present = [engine for engine in engine_clusters.ENGINES if any(row["engine"] == engine for row in rows)]
    for engine in present:
        table.add_column(engine, justify="right")
    for members in BENCHMARK_CLUSTER_SIZES:
        for size, _ in THROUGHPUT_CASES:
            cells = [
                _format_median_throughput([r for r in rows if (r["engine"], r["members"], r["bytes"]) == (e, members, size)])
                for e in present
            ]
            table.add_row(str(members), str(size), *cells)
    _make_console(110).print(table)


def _format_median_throughput(rows: Sequence[Row]) -> str:
    if not rows:
        return "-"
    middle = sorted(rows, key=lambda row: row["per_s"])[len(rows) // 2]
    return f"{middle['per_s']:,.0f} ({middle['latency_us'] / 1000:.2f}, {middle['latency_us_p99'] / 1000:.2f} ms)"


NODES_MAX = 16
"""The most nodes that the benchmark starts, limited by the lab network's addresses and a typical machine's memory."""

NODE_LOSS_FAULT_KINDS = ("silent", "killed")
NODE_LOSS_GOALS_S = {"silent": 1.0, "killed": 1.0 + 2 * 0.125}
"""A killed engine has a second to restart (docs/adr/0027), and must be dropped within two more heartbeats."""
START_S, NEW_VIEW_S, BACK_S, SETTLE_S = 120.0, 30.0, 120.0, 3.0
TOKEN_MS, COEFFICIENT_MS, CONSENSUS = 3000, 650, 1.2


def _corosync_detection_s(nodes: int) -> float:
    """Return the seconds that Corosync 3.1 needs by default to drop a dead node.

    That time is the token timeout plus the consensus timeout (corosync.conf(5)).
    """
    return (TOKEN_MS + COEFFICIENT_MS * max(0, nodes - 2)) * (1 + CONSENSUS) / 1000


def _bench_membership(nodes: int, runs: int, *, is_json: bool) -> int:
    """Measure and print how long the survivors take to notice a lost node. Return 1 if a median misses the goal, otherwise 0."""
    rows: list[Row] = []
    with EngineCluster("embedded", nodes, token_ms=None) as cluster:
        started_s = cluster.agree(*cluster.names, timeout_s=START_S)
        _log(f"{nodes} nodes have one view {started_s:.1f} s after the last was started")
        for run in range(runs):
            for number, fault in enumerate(NODE_LOSS_FAULT_KINDS):
                victim = cluster.names[(2 * run + number) % nodes]
                time.sleep(SETTLE_S)
                took_s = _measure_node_loss(cluster, victim, fault)
                _log(f"run {run + 1} of {runs}: {victim} {fault}: {took_s * 1000:.0f} ms")
                rows.append({"nodes": nodes, "fault": fault, "victim": victim, "seconds": round(took_s, 3)})
    if is_json:
        _print_json("membership", runs, corosync_seconds=_corosync_detection_s(nodes), results=rows)
    else:
        _print_node_loss_detection_table(rows, nodes)
    return int(
        any(statistics.median(_node_loss_detection_times_s(rows, fault)) > goal_s for fault, goal_s in NODE_LOSS_GOALS_S.items())
    )


def _measure_node_loss(cluster: EngineCluster, failed_node: str, fault: str) -> float:
    """Make the node `failed_node` fail, then restore it. Return the seconds until all other nodes saw the new membership."""
    others = [name for name in cluster.names if name != failed_node]
    start_us = time.monotonic_ns() // 1000
    if fault == "silent":
        cluster.lab.silence(failed_node)
    else:
        cluster.lab.hosts[failed_node].signal_all(signal.SIGKILL, "sf-engine")

    cluster.agree(*others, timeout_s=NEW_VIEW_S)
    installed_us = [
        max(at_us for at_us, event in cluster.clients[name].life.events if isinstance(event, ViewInstalled)) for name in others
    ]
    if fault == "silent":
        cluster.lab.hear(failed_node)
    else:
        cluster.clients[failed_node].kill()
        cluster.restart_engine(failed_node)
        cluster.attach(failed_node)

    cluster.agree(*cluster.names, timeout_s=BACK_S)
    return (max(installed_us) - start_us) / 1e6


def _node_loss_detection_times_s(rows: list[Row], fault: str) -> list[float]:
    return [row["seconds"] for row in rows if row["fault"] == fault]


def _print_node_loss_detection_table(rows: list[Row], nodes: int) -> None:
    table = Table("one of so many hosts", "is", "median", "worst", "runs", "goal", "Corosync, by its formula")
    for fault, goal_s in NODE_LOSS_GOALS_S.items():
        times = _node_loss_detection_times_s(rows, fault)
        middle, worst = f"{statistics.median(times) * 1000:.0f} ms", f"{max(times) * 1000:.0f} ms"
        table.add_row(str(nodes), fault, middle, worst, str(len(times)), f"{goal_s:g} s", f"{_corosync_detection_s(nodes):.1f} s")
    Console().print(table)


IDLE_CPU_RATIO_MAX = 1.2
"""The goal for idle CPU use, as a multiple of Pacemaker's. An absolute goal would measure the machine."""

EXIT_GOAL_MISSED = 1
DEFAULT_RUN_COUNT = 5
STANDFAST_STACK_NAME = "standfast"

FALSE_FAILOVER_TEST_MINUTES = 10.0


def main(argv: Sequence[str] | None = None) -> int:
    """Run the selected benchmark and print the results. Return a non-zero exit code if a goal is missed."""
    words = list(sys.argv[1:] if argv is None else argv)
    options = _parse_options(words)
    if obstacle := acquire_lab_rights([sys.executable, "-m", "standfast.tools.bench_failover", *words], "./run bench"):
        sys.stderr.write(f"bench: {obstacle.as_one_line()}\n")
        return EXIT_USAGE

    signal.signal(signal.SIGTERM, lambda *_: sys.exit(EXIT_INTERRUPTED))
    if options.subject == "engine":
        return _bench_engines(options.runs or DEFAULT_RUN_COUNT, is_json=options.json)
    if options.subject == "membership":
        return _bench_membership(options.nodes, options.runs or DEFAULT_RUN_COUNT, is_json=options.json)

    kinds = [ON_ENGINES[options.engine] if name == STANDFAST_STACK_NAME else ALL_STACKS[name] for name in options.stack]
    if options.engine != "embedded":
        kinds = [kind for kind in kinds if not (kind.name in TUNED_STACKS and issubclass(kind, Standfast))]
    missing = {kind.name: reason for kind in kinds if (reason := kind.missing())}
    for name, reason in missing.items():
        _log(f"{name} is left out: {reason}")
    kinds = [kind for kind in kinds if kind.name not in missing]
    try:
        if options.subject == "false-failovers":
            return _bench_false_failovers(kinds, BusyHost(options.loops), options.minutes, is_json=options.json)
        values, failures = run_failover_benchmark(
            kinds, frozenset(options.fault), BusyHost(options.loops, options.resources), options.runs
        )
    except KeyboardInterrupt:
        return EXIT_INTERRUPTED

    if options.json:
        sys.stdout.write(
            json.dumps(failover_results_as_json(values, failures, missing, options.runs or DEFAULT_RUN_COUNT), indent=1) + "\n"
        )
    else:
        _print_results(values, kinds, failures)

    misses_goal = any(is_goal_missed(m, values.get((STANDFAST_STACK_NAME, m.key), [])) for m in measures_with_goals(values))
    misses_ratio = not all(each.is_goal_met for each in outage_ratios(values))
    return EXIT_GOAL_MISSED if failures or misses_goal or misses_ratio else 0


def _bench_false_failovers(stack_classes: list[type[Stack]], load: BusyHost, minutes: float, *, is_json: bool) -> int:
    """Count and print the false failovers of all stacks. Return 1 if Standfast has more than its limit, otherwise 0."""
    with running_rigs(stack_classes, _log) as rigs:
        results = count_false_failovers(rigs, load, minutes * 60, _log)
    limits = false_failover_limits(results)
    is_reached = {name: results[name].count <= limit for name, limit in limits.items()}
    if is_json:
        rows = [
            {"stack": name, **asdict(each), "goal": limits.get(name), "reached": is_reached.get(name)}
            for name, each in results.items()
        ]
        _print_json("false-failovers", 1, minutes=minutes, loops=load.loops, results=rows)
    else:
        title = f"{minutes:g} minutes beside {load.loops} busy loops"
        table = Table("stack", "false failovers", "two holders", "no holder", "goal", "", title=title)
        for kind in stack_classes:
            each = results[kind.name]
            goal = (
                (str(limits[kind.name]), _format_goal_result(is_reached=is_reached[kind.name]))
                if kind.name in limits
                else ("", "")
            )
            table.add_row(kind.title, str(each.count), f"{each.two_holders_s:.3f} s", f"{each.no_holder_s:.3f} s", *goal)
        _make_console(120).print(table)
    return 0 if all(is_reached.values()) else EXIT_GOAL_MISSED


def run_failover_benchmark(
    stack_classes: list[type[Stack]], faults: frozenset[str], load: BusyHost, runs: int | None
) -> tuple[MeasuredOutages, list[str]]:
    """Run the failover tests named in `faults`, and return the measured values and a description of each failed run.

    The HA products (stacks) take turns, so that noise affects them equally. If `runs` is None, the tests of a planned move and
    of a network cut are run DEFAULT_RUN_COUNT times. The other tests take much longer and are run once.
    """
    values: MeasuredOutages = {}
    failures: list[str] = []
    if in_turns := [fault for fault in FAULTS_IN_TURNS if fault in faults]:
        try:
            with running_rigs(stack_classes, _log) as rigs:
                for stack, key, outage_s in outages_in_turns(rigs, in_turns, runs or DEFAULT_RUN_COUNT, _log):
                    values.setdefault((stack.name, key), []).append(outage_s)
        except (TimeoutError, RuntimeError) as fault:
            failures.append(f"{' and '.join(in_turns)}: {fault}")
    if faults - {"idle", *FAULTS_IN_TURNS}:
        for run in range(1, (runs or 1) + 1):
            for kind in _stacks_with_default_settings(stack_classes):
                _measure_stack_once(kind, faults, load, f"run {run} of {runs or 1}: {kind.title}", values, failures)
    if "idle" in faults and stack_classes:
        for _ in range(runs or 1):
            _measure_idle_costs_once(stack_classes, values)
    return values, failures


def measures_with_goals(values: MeasuredOutages) -> Sequence[Measure]:
    """Return the benchmark's measures. Idle CPU use has a goal only if Pacemaker's was measured in the same run."""
    peer_percent = median(values.get(("pacemaker", "idle")) or [None])
    if peer_percent is None:
        return MEASURES
    return [replace(each, goal=IDLE_CPU_RATIO_MAX * peer_percent) if each.key == "idle" else each for each in MEASURES]


def is_goal_missed(measure: Measure, values: Sequence[float | None]) -> bool:
    """Return True if the median exceeds the goal, or if the service never recovered. Return False if nothing was measured."""
    if measure.goal is None or not values:
        return False
    middle = median(values)
    return middle is None or middle > measure.goal


def _stacks_with_default_settings(stack_classes: list[type[Stack]]) -> list[type[Stack]]:
    return [kind for kind in stack_classes if kind.name in STACKS]


def failover_results_as_json(values: MeasuredOutages, failures: list[str], missing: dict[str, str], runs: int) -> dict[str, Any]:
    """Return the results as JSON, with one entry for each stack and measure that holds the median and all values."""
    rows = [
        {
            "stack": stack,
            "measure": m.key,
            "title": m.title.strip(),
            "unit": m.unit,
            "median": _round_or_none(median(found)),
            "values": [_round_or_none(value) for value in found],
            "goal": m.goal if stack == STANDFAST_STACK_NAME else None,
            "reached": None if m.goal is None or stack != STANDFAST_STACK_NAME else not is_goal_missed(m, found),
        }
        for m in measures_with_goals(values)
        for stack in ALL_STACKS
        if (found := values.get((stack, m.key)))
    ]
    return {
        "bench": "failover",
        "version": __version__,
        "machine": {
            "kernel": platform.release(),
            "python": platform.python_version(),
            "cores": os.cpu_count(),
            "cpu": _cpu_description(),
        },
        "runs": runs,
        "results": rows,
        "ratios": [
            {**asdict(each), "ratio": _round_or_none(each.ratio), "reached": each.is_goal_met} for each in outage_ratios(values)
        ],
        "failures": failures,
        "left_out": missing,
    }


def _measure_stack_once(
    stack_class: type[Stack], faults: frozenset[str], load: BusyHost, label: str, values: MeasuredOutages, failures: list[str]
) -> None:
    start_s = time.monotonic()
    try:
        for key, value in one_run(stack_class, faults, load, lambda text: _log(f"{label}: {text}")):
            values.setdefault((stack_class.name, key), []).append(value)
    except (TimeoutError, RuntimeError) as fault:
        failures.append(f"{label}: {fault}")
        _log(failures[-1])
    _log(f"{label}: done in {time.monotonic() - start_s:.0f} s")


def _measure_idle_costs_once(stack_classes: list[type[Stack]], values: MeasuredOutages) -> None:
    for name, results in idle_run(stack_classes, _log).items():
        for key, value in results.items():
            values.setdefault((name, key), []).append(value)


def _print_results(values: MeasuredOutages, stack_classes: list[type[Stack]], failures: list[str]) -> None:
    console = _make_console(120)
    tables = [_default_settings_results_table(values, _stacks_with_default_settings(stack_classes))]
    if stack_classes != _stacks_with_default_settings(stack_classes):
        tables += (_all_stacks_table(values, stack_classes), _outage_ratios_table(values))
    for table in tables:
        if table.row_count:
            console.print(table)
    for failure in failures:
        console.print(f"failed: {failure}", style="red", markup=False)


def _all_stacks_table(values: MeasuredOutages, stack_classes: list[type[Stack]]) -> Table:
    measures = [
        m for m in measures_with_goals(values) if m.key in (*FAULTS_IN_TURNS, "idle") and any(key == m.key for _, key in values)
    ]
    table = Table("stack, tolerated silence", *(m.title for m in measures), title="Defaults and tuned: medians (all values)")
    for kind in stack_classes if measures else ():
        table.add_row(kind.title, *(_format_median_and_values(m, values.get((kind.name, m.key), [])) for m in measures))
    return table


def _outage_ratios_table(values: MeasuredOutages) -> Table:
    titles = {m.key: m.title for m in measures_with_goals(values)}
    table = Table("outage", "tolerated silence", "ratio", "goal", "", title="Standfast's median divided by keepalived's")
    for each in outage_ratios(values):
        ratio = "-" if each.ratio is None else f"{each.ratio:.2f}"
        table.add_row(
            titles[each.measure],
            each.tolerated_silence,
            ratio,
            f"{each.goal:.1f}",
            _format_goal_result(is_reached=each.is_goal_met),
        )
    return table


def _format_goal_result(*, is_reached: bool) -> str:
    return "[green]reached[/green]" if is_reached else "[red]missed[/red]"


def _default_settings_results_table(values: MeasuredOutages, stack_classes: list[type[Stack]]) -> Table:
    table = Table(title="What a client sees: medians (all values)", caption="two nodes in network namespaces, no tuning")
    table.add_column("measure", no_wrap=True)
    for kind in stack_classes:
        table.add_column(kind.title)
    table.add_column("goal", justify="right", no_wrap=True)
    table.add_column("", no_wrap=True)
    for m in measures_with_goals(values):
        if not any((kind.name, m.key) in values for kind in stack_classes):
            continue
        ours = values.get((STANDFAST_STACK_NAME, m.key), [])
        verdict = "" if m.goal is None or not ours else _format_goal_result(is_reached=not is_goal_missed(m, ours))
        cells = [_format_median_and_values(m, values.get((kind.name, m.key), [])) for kind in stack_classes]
        table.add_row(m.title, *cells, "" if m.goal is None else format_value(m, m.goal), verdict)
    return table


def format_value(measure: Measure, value: float | None) -> str:
    """Format a measured value with its unit."""
    if value is None:
        return "never"
    if measure.unit != "s":
        return f"{value:.1f} {measure.unit}"
    if value == 0:
        return "0"
    return f"{value * 1000:.0f} ms" if value < 1 else f"{value:.2f} s"


def _format_median_and_values(measure: Measure, values: Sequence[float | None]) -> str:
    if not values:
        return "-"
    every = "" if len(values) == 1 else f" [dim]({', '.join(format_value(measure, value) for value in values)})[/dim]"
    return f"[bold]{format_value(measure, median(values))}[/bold]{every}"


def _round_or_none(value: float | None) -> float | None:
    return None if value is None else round(value, 4)


def _cpu_description() -> str:
    for line in Path("/proc/cpuinfo").read_text().splitlines():
        if line.startswith("model name"):
            return line.partition(":")[2].strip()
    return platform.machine()


def _log(text: str) -> None:
    sys.stderr.write(f"bench: {text}\n")
    sys.stderr.flush()


def _parse_options(words: Sequence[str]) -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="bench", description=__doc__.partition("\n")[0] if __doc__ else "")
    parser.add_argument(
        "subject",
        nargs="?",
        default="failover",
        choices=["failover", "false-failovers", "engine", "membership"],
        help="what to measure",
    )
    parser.add_argument("--engine", choices=list(ON_ENGINES), default="embedded", help="Standfast's cluster layer (failover)")
    parser.add_argument("--json", action="store_true", help="one JSON document instead of a table")
    parser.add_argument(
        "--runs",
        type=_parse_count,
        metavar="N",
        help=f"how often to measure (default: {DEFAULT_RUN_COUNT}, and 1 for start, ipdel, busy, kill, freeze and idle)",
    )
    parser.add_argument(
        "--stack",
        type=_make_choice_list_parser(ALL_STACKS),
        default=list(ALL_STACKS),
        metavar="NAME,...",
        help=", ".join(ALL_STACKS),
    )
    parser.add_argument(
        "--minutes", type=float, default=FALSE_FAILOVER_TEST_MINUTES, metavar="N", help="the duration (false-failovers)"
    )
    parser.add_argument(
        "--fault", type=_make_choice_list_parser(FAULTS), default=list(FAULTS), metavar="NAME,...", help=", ".join(FAULTS)
    )
    load = BusyHost()
    parser.add_argument(
        "--loops",
        type=lambda text: 0 if text == "0" else _parse_count(text),
        default=load.loops,
        metavar="N",
        help="endless loops with busy",
    )
    parser.add_argument("--resources", type=_parse_count, default=load.resources, metavar="N", help="what it configures at once")
    parser.add_argument(
        "--nodes", type=_parse_count, default=NODES_MAX, metavar="N", help=f"how many hosts, 3 to {NODES_MAX} (membership)"
    )
    options = parser.parse_args(words)
    if not 0 < options.minutes < math.inf:
        parser.error(f"--minutes {options.minutes:g}: must be more than 0")
    if not 3 <= options.nodes <= NODES_MAX:
        parser.error(f"--nodes {options.nodes}: 3 to {NODES_MAX}")
    return options


def _parse_count(text: str) -> int:
    if not text.isdigit() or int(text) < 1:
        raise argparse.ArgumentTypeError(f"{text}: must be at least 1")
    return int(text)


def _make_choice_list_parser(allowed: Sequence[str] | dict[str, Any]) -> Any:
    def parse(text: str) -> list[str]:
        words = text.split(",")
        if wrong := [word for word in words if word not in allowed]:
            raise argparse.ArgumentTypeError(f"{', '.join(wrong)}: one of {', '.join(allowed)}")
        return words

    return parse


if __name__ == "__main__":
    sys.exit(main())
