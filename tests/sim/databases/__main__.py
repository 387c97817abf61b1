"""python -m tests.sim.databases FIRST[-LAST] [--planted]: plays drawn days. A single seed also prints its story."""

from __future__ import annotations

import argparse
import gc
import multiprocessing
import sys
from collections.abc import Callable, Iterable, Iterator
from functools import partial
from typing import Any

from tests.sim.databases.database_cluster import WriteLost
from tests.sim.databases.days import draw_day, play_day
from tests.sim.databases.planted import BUGS, planted


def failure_of(seed: int) -> str:
    try:
        play_day(seed)
    except AssertionError as failure:
        return f"seed {seed} {draw_day(seed)[:4]}: {'LOST' if isinstance(failure, WriteLost) else 'FAILED'}: {str(failure)[:400]}"
    return ""


def first_find(bug: str, seeds: range) -> str:
    """Return the first failure that the planted `bug` causes. A seed that also fails without it has found nothing."""
    for seed in seeds:
        with planted(bug):
            failure = failure_of(seed)
        if failure and not failure_of(seed):
            return failure
    return ""


def on_all_cores(work: Callable[[Any], str], inputs: Iterable[Any]) -> Iterator[str]:
    with multiprocessing.get_context("fork").Pool() as pool:
        yield from pool.imap(work, inputs)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("seeds")
    parser.add_argument(
        "--planted", nargs="?", const="", metavar="WORDS", help="say which seed first finds each planted bug whose name has WORDS"
    )
    arguments = parser.parse_args()
    first, _, last = arguments.seeds.partition("-")
    seeds, failures = range(int(first), int(last or first) + 1), 0
    gc.freeze()  # The collector would otherwise search all imported modules again and again.
    if arguments.planted is not None:
        names = [name for name in BUGS if arguments.planted in name]
        for name, found in zip(names, on_all_cores(partial(first_find, seeds=seeds), names), strict=True):
            failures += not found
            print(f"{name}: {found[:120] or 'NOT FOUND'}", flush=True)
    elif not last:
        play_day(seeds[0], tells=True)
    else:
        for failure in filter(None, on_all_cores(failure_of, seeds)):
            failures += 1
            print(failure, flush=True)
        print(f"{len(seeds)} days, {failures} failed")
    return int(bool(failures))


if __name__ == "__main__":
    sys.exit(main())
