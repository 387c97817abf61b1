"""`./run faults --data`: plays histories of faults on a real database, and checks that no acknowledged write is lost.

The hosts run Debian with systemd, and are set up by the commands of docs/databases.md. The exit code is 1 if a history
failed, and 2 if none failed but one could not be judged. tests/live/data_faults/README.md explains the results.
"""

from __future__ import annotations

import argparse
import contextlib
import itertools
import os
import shutil
import signal
import sys
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from standfast.base.exit_codes import EXIT_INTERRUPTED
from tests.live.data_faults import histories, product
from tests.live.data_faults.guide import Unreadable
from tests.live.data_faults.histories import History, SetUp
from tests.live.data_faults.player import Stage
from tests.live.data_faults.verdict import Result
from tests.live.data_faults.waits import Interrupted, Waits
from tests.packages import systems

EXIT_FAILED, EXIT_NOT_JUDGED = 1, 2


def main() -> int:
    parser = _parser()
    options = parser.parse_args()
    try:
        chosen = _choose_histories(options)
    except (OSError, ValueError) as error:
        parser.error(str(error))
    if options.show:
        print("\n".join(f"# {name}\n{history}" for name, history in chosen.items()), end="")
        return 0
    if os.geteuid():
        parser.error("hosts with systemd need root")
    if any(history.set_up == SetUp.NEUTRON for history in chosen.values()):
        if options.jobs > 1:
            parser.error(f"the set-up {SetUp.NEUTRON} needs --jobs 1, because the hosts of all jobs have the same addresses")
        if "OPENSTACK_PYTHON" not in os.environ:
            os.execv(sys.executable, [sys.executable, "-m", "tests.openstack_lab", sys.executable, *sys.orig_argv[1:]])
    try:
        results = _play_all(chosen, product.prepare(options.commit, options.release), options)
    except (RuntimeError, Unreadable) as error:
        parser.error(str(error))
    except (Interrupted, KeyboardInterrupt):
        return EXIT_INTERRUPTED
    print(f"{results.total()} played: {', '.join(f'{results[result]} {result}' for result in Result if results[result])}")
    if results.keys() & {Result.LOST, Result.MISLED, Result.STUCK}:
        return EXIT_FAILED
    return EXIT_NOT_JUDGED if results.keys() & {Result.STARVED, Result.NOT_PLAYED} else 0


def _choose_histories(options: argparse.Namespace) -> dict[str, History]:
    """Return the histories to play, by the names of their folders of logs. Raise ValueError if one cannot be played."""
    if min(options.histories, options.jobs, options.in_turn) < 1:
        raise ValueError("--histories, --jobs and --in-turn must be positive")
    chosen = {}
    for file in options.play:
        try:
            chosen[file.stem] = histories.parse(file.read_text())
        except ValueError as error:
            raise ValueError(f"{file}: {error}") from None
    for seed in () if options.play else range(options.seed, options.seed + options.histories):
        for database in options.database or ("postgresql", "mariadb", "redis"):
            history = histories.draw(seed, database, options.set_up)
            chosen[f"{database}-{history.set_up}-{seed}"] = history
    return chosen


def _play_all(chosen: dict[str, History], tested: product.Product, options: argparse.Namespace) -> Counter[Result]:
    """Play the histories, and print a line for each as it ends."""
    waits = Waits()
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, lambda *_: waits.interrupt())

    def play_one(stage: Stage, name: str) -> Result:
        waits.sleep(0)  # After an interruption, no further history begins.
        folder = options.keep / tested.name / name
        shutil.rmtree(folder, ignore_errors=True)
        played = stage.play(chosen[name], folder)
        line = f"{tested.name} {name:32} {played.verdict.result:10} {played.took_s:4.0f} s  {played.verdict.reason}"
        if played.rebuilds:
            line += f"; rebuilt replicas: {played.rebuilds}"
        systems.say(line if played.verdict.has_passed else f"{line}\n     the history and the logs are in {folder}")
        return played.verdict.result

    def play_in_turn(names: list[str]) -> list[Result]:
        with contextlib.closing(Stage(tested, waits)) as stage:
            return [play_one(stage, name) for name in names]

    with ThreadPoolExecutor(options.jobs) as pool:
        return Counter(itertools.chain.from_iterable(pool.map(play_in_turn, _sharing_hosts(chosen, options.in_turn))))


def _sharing_hosts(chosen: dict[str, History], count: int) -> list[list[str]]:
    """Return the names in groups of up to `count`, each of one database and set-up."""
    alike: dict[tuple[str, SetUp], list[str]] = {}
    for name, history in chosen.items():
        alike.setdefault((history.database, history.set_up), []).append(name)
    return [names[start : start + count] for names in alike.values() for start in range(0, len(names), count)]


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="./run faults --data", description=(__doc__ or "").partition(": ")[2])
    add = parser.add_argument
    add("--database", action="append", choices=histories.DATABASES, help="may be repeated (default: postgresql, mariadb, redis)")
    add("--set-up", type=SetUp, choices=list(SetUp), help="default: each in turn")
    add("--seed", type=int, default=1, help="the first seed (default 1)")
    add("--histories", type=int, default=4, metavar="N", help="how many seeds to play for each database (default 4)")
    add("--play", type=Path, nargs="+", default=[], metavar="FILE", help="play these written histories instead")
    add("--show", action="store_true", help="only print the histories")
    add("--commit", default="", help="test this commit's source and guide instead of the working tree's")
    add("--release", default=systems.OWN_RELEASE, help="the hosts' Debian release (default: this machine's)")
    add("--jobs", type=int, default=1, help="how many histories are played at once (default 1)")
    add("--in-turn", type=int, default=1, metavar="N", help="how many histories may use the same hosts (default 1)")
    add("--keep", type=Path, default=Path("build/data-faults"), metavar="DIR", help="where the logs go (default %(default)s)")
    return parser


if __name__ == "__main__":
    sys.exit(main())
