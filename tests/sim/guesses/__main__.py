"""`./run sim --guesses`: play the same short days with and without each guess, and compare their costs.

./run sim --guesses                                  300 days, all guesses
./run sim --guesses census --case hypervisor         one guess, on those of the days whose case has this word
./run sim --guesses census --seed 10 --seeds 1 --log    the plan and both logs of one day

The simulator is deterministic, so a day is played again only without the guesses that have acted on it.
"""

from __future__ import annotations

import argparse
import gc
from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

from standfast.base.ids import US_PER_S
from tests.sim.guesses.costs import Costs, DayRun
from tests.sim.guesses.short_days import Day, choose_short_day
from tests.sim.guesses.switches import GUESSES, noting_guesses, without
from tests.sim.runs.__main__ import say, settle

HEADINGS = ("days", "unserved s", "two holders s", "two copies s", "stops", "fencings")
NOTICEABLE = 0.005
"""A smaller difference would not show in the table."""


class Comparison(NamedTuple):
    """The costs of one day on which a guess has acted."""

    guess: str
    day: Day
    with_it: Costs
    without_it: Costs


def play(day: Day, *, is_logged: bool = False) -> Costs:
    run = DayRun(day)
    if is_logged:
        say(day.plan.text())
        run.world.heard.append(lambda us, node, text: say(f"{us / US_PER_S:10.3f} s  n{node}  {text}"))
    return run.costs()


def compare(day: Day, guesses: Iterable[str], *, is_logged: bool = False) -> Iterator[Comparison]:
    with noting_guesses() as acted:
        with_all = play(day, is_logged=is_logged)
    for guess in (guess for guess in guesses if guess in acted):
        with without(guess):
            costs = play(day, is_logged=is_logged)
        yield Comparison(guess, day, with_all, costs)


def differs(comparison: Comparison) -> bool:
    return any(abs(one - other) >= NOTICEABLE for one, other in zip(comparison.with_it, comparison.without_it, strict=True))


def row(title: str, comparisons: Sequence[Comparison]) -> str:
    """Return a row of a Markdown table, with each total as "with / without"."""
    cells = []
    for name in Costs._fields:
        totals = (
            sum(getattr(each.with_it, name) for each in comparisons),
            sum(getattr(each.without_it, name) for each in comparisons),
        )
        cells.append(" / ".join(f"{total:.2f}" if name.endswith("_s") else str(total) for total in totals))
    return f"| {' | '.join((title, str(len(comparisons)), *cells))} |"


def table(comparisons: Sequence[Comparison], guesses: Iterable[str]) -> Iterator[str]:
    """Yield a row for each guess, and below it one for each case in which it has made a difference."""
    yield f"| with / without | {' | '.join(HEADINGS)} |"
    yield "|---" * (1 + len(HEADINGS)) + "|"
    for guess in guesses:
        own = [each for each in comparisons if each.guess == guess]
        yield row(f"**{guess}**", own)
        for case in dict.fromkeys(each.day.case for each in own if differs(each)):
            yield row(case, [each for each in own if each.day.case == case])


def main(argv: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(
        prog="./run sim --guesses", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("guesses", nargs="*", metavar="GUESS", help=f"any of {', '.join(GUESSES)} (default: all)")
    parser.add_argument("--seeds", type=int, default=300, help="how many days to draw (default 300)")
    parser.add_argument("--seed", type=int, default=1, help="the first seed (default 1)")
    parser.add_argument("--case", default="", metavar="WORD", help="play only the days whose case has this word")
    parser.add_argument("--verbose", action="store_true", help="a row for each day and guess, as soon as it is played")
    parser.add_argument("--log", action="store_true", help="print the plan and the log of each play")
    options = parser.parse_args(argv)
    if unknown := [guess for guess in options.guesses if guess not in GUESSES]:
        parser.error(f"{unknown[0]} is none of {', '.join(GUESSES)}")
    guesses = options.guesses or list(GUESSES)
    days = [day for day in map(choose_short_day, range(options.seed, options.seed + options.seeds)) if options.case in day.case]
    if not days:
        parser.error("none of these seeds draws such a day")

    settle()
    comparisons = []
    for day in days:
        for comparison in compare(day, guesses, is_logged=options.log):
            comparisons.append(comparison)
            if options.verbose:
                say(row(f"seed {day.plan.seed}, {day.case}: {comparison.guess}", [comparison]))
        gc.collect()  # Free the day's worlds.
    say("\n".join(table(comparisons, guesses)))
    say(f"{len(days)} days were played. Each row counts only those on which its guess has acted.")
    return 0


if __name__ == "__main__":
    raise SystemExit(main())
