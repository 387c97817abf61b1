"""`./run faults`: a storm of live faults over three hosts in namespaces, each held to the rules of live_faults.py as it passes.

With --days, it plays ordinary bad days under Standfast and Pacemaker instead (tests/agent_calls/compare_days.py).
Owns: options, the lines that tell it, the history as JSON. Does not own: faults and rules (tests/live/rigs/live_faults.py).
Exit code 1 when a rule was broken; the hosts' logs are kept then.
"""

from __future__ import annotations

import argparse
import dataclasses
import json
import signal
import sys
import time
from collections.abc import Sequence
from pathlib import Path

from standfast.base.exit_codes import EXIT_INTERRUPTED, EXIT_USAGE
from standfast.lab.machine_rights import acquire_lab_rights
from tests.agent_calls.compare_days import compare_days
from tests.agent_calls.live_player import STACKS
from tests.live.rigs import clock_jumps
from tests.live.rigs.live_faults import KINDS, Outcome, Storm

EXIT_BROKEN = 1
MINUTES = 30.0


def main(argv: Sequence[str] | None = None) -> int:
    """Inject the faults and print each outcome. Return EXIT_BROKEN if any fault broke a rule."""
    words = list(sys.argv[1:] if argv is None else argv)
    options = _options(words)
    if obstacle := acquire_lab_rights([sys.executable, "-m", "tests.live.faults_command", *words], "./run faults"):
        sys.stderr.write(f"faults: {obstacle.as_one_line()}\n")
        return EXIT_USAGE
    if options.days:
        return _play_days(options)
    if reason := clock_jumps.missing():
        sys.stderr.write(f"faults: clocks do not jump: {reason}\n")
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(EXIT_INTERRUPTED))
    outcomes: list[Outcome] = []
    begun_s = time.monotonic()
    try:
        with Storm(options.seed) as storm:
            storm.start()
            _tell(f"seed {options.seed}: {', '.join(options.kind or storm.kinds())}")
            for outcome in storm.blow(options.minutes * 60, options.kind):
                outcomes.append(outcome)
                _tell(line(time.monotonic() - begun_s, outcome))
            if any(outcome.broken for outcome in outcomes):
                storm.keep(options.keep)
                _tell(f"the hosts' logs are in {options.keep}")
    except KeyboardInterrupt:
        return EXIT_INTERRUPTED
    if options.json:
        options.json.write_text(json.dumps([dataclasses.asdict(outcome) for outcome in outcomes], indent=1) + "\n")
    _tell(summary(outcomes, time.monotonic() - begun_s))
    return EXIT_BROKEN if any(outcome.broken for outcome in outcomes) else 0


def _play_days(options: argparse.Namespace) -> int:
    stacks = [options.stack] if options.stack else ["standfast", "pacemaker"]
    for stack in stacks:
        if reason := STACKS[stack].missing():
            sys.stderr.write(f"faults: {stack} cannot run: {reason}\n")
            return EXIT_USAGE
    seeds = range(options.seed, options.seed + options.days)
    return 0 if compare_days(seeds, stacks, options.jobs, options.keep) else EXIT_BROKEN


def line(at_s: float, outcome: Outcome) -> str:
    """Format an outcome as one line, plus one line for each broken rule."""
    mark = "*" if outcome.was_holder else " "
    gap = f"gap {outcome.outage_s * 1000:6.0f} ms  two kernels {outcome.two_kernels_s:.2f} s  back after {outcome.back_s:4.1f} s"
    served = " -> ".join(outcome.served_by)
    text = f"{at_s:6.0f} s {mark} {outcome.fault!s:48} {gap}  {served}"
    return "\n".join([text, *(f"         BROKEN: {rule}" for rule in outcome.broken)])


def summary(outcomes: Sequence[Outcome], took_s: float) -> str:
    """Return a one-line summary of the whole run."""
    broken = sum(bool(outcome.broken) for outcome in outcomes)
    holders = [outcome for outcome in outcomes if outcome.was_holder]
    worst_s = max((outcome.outage_s for outcome in outcomes), default=0.0)
    other_s = max((outcome.outage_s for outcome in outcomes if not outcome.was_holder), default=0.0)
    head = f"{len(outcomes)} faults in {took_s / 60:.1f} minutes, {len(holders)} of them on the holder (*): {broken} broke a rule"
    return f"{head}; longest gap {worst_s * 1000:.0f} ms, {other_s * 1000:.0f} ms where the holder was not concerned"


def _options(words: Sequence[str]) -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="./run faults", description=(__doc__ or "").partition("\n\n")[0])
    parser.add_argument("--minutes", type=float, default=MINUTES, help=f"how long (default {MINUTES:g})")
    parser.add_argument("--seed", type=int, default=1, help="which storm, or the first day (default 1)")
    parser.add_argument("--days", type=int, default=0, help="instead of a storm, this many drawn days under both stacks")
    parser.add_argument("--stack", choices=sorted(STACKS), help="with --days: only this one")
    parser.add_argument("--jobs", type=int, default=4, help="with --days: how many clusters run at once (default 4)")
    parser.add_argument("--kind", action="append", choices=sorted(KINDS), help="this kind only; may be repeated")
    parser.add_argument("--json", type=Path, metavar="FILE", help="the whole history")
    parser.add_argument(
        "--keep", type=Path, metavar="DIR", default=Path("storm-logs"), help="where the logs of days and failed storms go"
    )
    options = parser.parse_args(words)
    if options.days < 0 or options.jobs < 1:
        parser.error("--days and --jobs must be positive")
    return options


def _tell(text: str) -> None:
    sys.stdout.write(text + "\n")
    sys.stdout.flush()


if __name__ == "__main__":
    sys.exit(main())
