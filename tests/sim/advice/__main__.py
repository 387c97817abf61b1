"""Plays seeded days with the owner of owner.py: `python -m tests.sim.advice 1-300`. A single seed also prints its transcript.

Each set-up is built once. Its days are played in forked copies of the process, one after another.
"""

from __future__ import annotations

import os
import sys
import traceback

from tests.sim.advice.days import Day, draw_day
from tests.sim.advice.simulated_day import DoctoredCluster, SimulatedDay
from tests.sim.guides.choices import Case


def keeps_the_rules(seed: int, day: Day, cluster: DoctoredCluster, *, is_verbose: bool) -> bool:
    if child := os.fork():
        return os.waitpid(child, 0)[1] == 0
    code = 1
    try:
        SimulatedDay(day, cluster).play()
        print(f"ok     {seed} {day.name}", *cluster.transcript * is_verbose, sep="\n")
        code = 0
    except AssertionError as broken:
        print(f"FAILED {seed} {day.name}: {broken}")
    except Exception:  # noqa: BLE001
        print(f"FAILED {seed} {day.name}: {traceback.format_exc()}")
    finally:
        sys.stdout.flush()
        os._exit(code)


def main(words: list[str]) -> int:
    seeds = [seed for word in words for seed in range(int(word.split("-")[0]), int(word.split("-")[-1]) + 1)]
    clusters: dict[Case, DoctoredCluster] = {}
    kept = 0
    for seed in seeds:
        day = draw_day(seed)
        if day.case not in clusters:
            clusters[day.case] = DoctoredCluster(day.case)
            clusters[day.case].ask_doctor()  # Loads doctor's modules once.
            clusters[day.case].transcript.clear()
        kept += keeps_the_rules(seed, day, clusters[day.case], is_verbose=len(seeds) == 1)
    print(f"{kept} of {len(seeds)} days keep the rules")
    return int(kept < len(seeds))


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
