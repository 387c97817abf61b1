"""`./run sim --guesses`: play the same short days with and without each guess, and compare their costs.

./run sim --guesses                                  300 days, all guesses
./run sim --guesses census --case hypervisor         one guess, on those of the days whose case has this word
./run sim --guesses census --seed 10 --seeds 1 --log    the plan and both logs of one day
./run sim --guesses --tally FILE                     keep each day's costs in the file, and play only the days that it lacks
./run sim --guesses --totals                         play each day only once, with all guesses, to compare two commits
"""

from __future__ import annotations

import argparse
import gc
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

import msgspec

from standfast.base.ids import US_PER_S
from tests.sim.guesses.branches import Branches
from tests.sim.guesses.costs import Costs, DayRun
from tests.sim.guesses.short_days import Day, choose_short_day
from tests.sim.guesses.switches import GUESSES, switchable
from tests.sim.runs.__main__ import say, settle

HEADINGS = ("days", "unserved s", "two holders s", "two copies s", "stops", "fencings")
NOTICEABLE = 0.005
"""A smaller difference would not show in the table."""


class PlayedDay(NamedTuple):
    """The costs of one day with all guesses, and without each guess that has acted on it."""

    seed: int
    case: str
    with_all: Costs
    without: dict[str, Costs]


def compare(day: Day, guesses: Iterable[str], *, is_logged: bool = False) -> PlayedDay:
    run, branches = DayRun(day), Branches()
    if is_logged:
        say(day.plan.text())
        run.world.heard.append(lambda us, node, text: say(f"{branches.title} {us / US_PER_S:10.3f} s  n{node}  {text}"))
    with switchable(guesses, branches.is_on):
        with_all = branches.play(run.costs)
    return PlayedDay(day.plan.seed, day.case, with_all, branches.without)


def differs(day: PlayedDay, guess: str) -> bool:
    without = day.without.get(guess, day.with_all)
    return any(abs(one - other) >= NOTICEABLE for one, other in zip(day.with_all, without, strict=True))


def row(title: str, days: Sequence[PlayedDay], guess: str = "") -> str:
    """Return a row of a Markdown table. With a guess, each total reads "with / without"."""
    cells = []
    for name in Costs._fields:
        totals = [sum(getattr(day.with_all, name) for day in days)]
        if guess:
            totals.append(sum(getattr(day.without[guess], name) for day in days))
        cells.append(" / ".join(f"{total:.2f}" if name.endswith("_s") else str(total) for total in totals))
    return f"| {' | '.join((title, str(len(days)), *cells))} |"


def table(days: Sequence[PlayedDay], guesses: Iterable[str]) -> Iterator[str]:
    """Yield a row for each guess, below it one for each of its cases, and the totals of all days."""
    yield f"| with / without | {' | '.join(HEADINGS)} |"
    yield "|---" * (1 + len(HEADINGS)) + "|"
    for guess in guesses:
        own = [day for day in days if differs(day, guess)]
        yield row(f"**{guess}**", own, guess)
        for case in dict.fromkeys(day.case for day in own):
            yield row(case, [day for day in own if day.case == case], guess)
    yield row("**all days, with all guesses**", days)


def read_tally(tally: Path | None) -> dict[int, PlayedDay]:
    """Return the days that an earlier run has played, by seed."""
    lines = tally.read_bytes().splitlines() if tally and tally.exists() else []
    return {day.seed: day for day in (msgspec.json.decode(line, type=PlayedDay) for line in lines)}


def main(argv: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(
        prog="./run sim --guesses", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("guesses", nargs="*", metavar="GUESS", help=f"any of {', '.join(GUESSES)} (default: all)")
    parser.add_argument("--seeds", type=int, default=300, help="how many days to draw (default 300)")
    parser.add_argument("--seed", type=int, default=1, help="the first seed (default 1)")
    parser.add_argument("--case", default="", metavar="WORD", help="play only the days whose case has this word")
    parser.add_argument("--verbose", action="store_true", help="a row for each day and guess, as soon as it is played")
    parser.add_argument("--tally", type=Path, metavar="FILE", help="the costs of each day, to resume a run with the same guesses")
    parser.add_argument("--totals", action="store_true", help="switch no guess off, and print only the totals")
    parser.add_argument("--log", action="store_true", help="print the plan and the log of each play")
    options = parser.parse_args(argv)
    if unknown := [guess for guess in options.guesses if guess not in GUESSES]:
        parser.error(f"{unknown[0]} is none of {', '.join(GUESSES)}")
    if options.totals and options.guesses:
        parser.error("--totals switches no guess off, so name none")
    guesses = [] if options.totals else options.guesses or list(GUESSES)
    days = [day for day in map(choose_short_day, range(options.seed, options.seed + options.seeds)) if options.case in day.case]
    if not days:
        parser.error("none of these seeds draws such a day")

    settle()
    played = read_tally(options.tally)
    for day in (day for day in days if day.plan.seed not in played):
        played[day.plan.seed] = result = compare(day, guesses, is_logged=options.log)
        if options.tally:
            with options.tally.open("ab") as tally:
                tally.write(msgspec.json.encode(result) + b"\n")
        for guess in result.without if options.verbose else ():
            say(row(f"seed {result.seed}, {result.case}: {guess}", [result], guess))
        gc.collect()  # Free the day's worlds.
    say("\n".join(table([played[day.plan.seed] for day in days], guesses)))
    say(f"{len(days)} days were played. The row of a guess counts only those on which it has made a difference.")
    return 0


if __name__ == "__main__":
    raise SystemExit(main())
