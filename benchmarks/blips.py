"""`./run bench blips`: what short network faults and a real power cut cost a database, under Standfast and under Pacemaker.

Each product runs four clusters: two and three nodes, with and without fencing. All eight run at the same time, so other load
affects both products equally. The exit code is 1 if Standfast misses a goal.
"""

from __future__ import annotations

import argparse
import json
import statistics
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import NamedTuple

from benchmarks.blip_cluster import BlipCluster, Cost, running_cluster
from standfast.lab import lab_network
from standfast.lab.cluster_stacks import STACKS

OUTAGE_RATIO_GOAL = 0.9
PRODUCTS = ("standfast", "pacemaker")
SHAPES = {"2 nodes": (2, False), "2 nodes, fencing": (2, True), "3 nodes": (3, False), "3 nodes, fencing": (3, True)}
POWER_CUT = "power cut"


class Blip(NamedTuple):
    """A fault that passes by itself, and the row of the table in which it counts."""

    row: str
    play: Callable[[BlipCluster, float], None]
    seconds: float


BLIPS = (
    *(
        Blip("silence or pause of 0.5 to 2.9 s", play, seconds)
        for play in (BlipCluster.silence_network, BlipCluster.silence_holder, BlipCluster.pause_holder)
        for seconds in (0.5, 1, 2, 2.9)
    ),
    Blip("the holder has no carrier for 0.5 s", BlipCluster.drop_carrier, 0.5),
    Blip("a switch reboots in 4 s, one port 1 s later", BlipCluster.reboot_switch, 4),
    Blip("the network is silent for 5 s", BlipCluster.silence_network, 5),
)


class Result(NamedTuple):
    """What one fault did to one cluster."""

    product: str
    shape: str
    row: str
    fault: str
    cost: Cost


def play_cluster(product: str, shape: str, power_cuts: int) -> Iterator[Result]:
    node_count, has_fencing = SHAPES[shape]
    with running_cluster(STACKS[product], node_count, has_fencing=has_fencing) as cluster:
        for blip in BLIPS:
            since_s = time.time()
            blip.play(cluster, blip.seconds)
            cost = cluster.measure(since_s)
            yield Result(product, shape, blip.row, f"{blip.play.__name__} {blip.seconds:g} s", cost)
            if cost.is_harmful:
                cluster.repair()
        for number in range(power_cuts):
            if number:
                cluster.repair()
            since_s = time.time()
            cluster.cut_power()
            yield Result(product, shape, POWER_CUT, POWER_CUT, cluster.measure(since_s))


def _collect(results: Iterator[Result]) -> list[Result]:
    collected = []
    for result in results:
        outcome = "disturbed" if result.cost.is_harmful else "ridden out"
        print(f"{result.product}, {result.shape}: {result.fault}: {outcome}, {result.cost.outage_s:.1f} s", file=sys.stderr)
        collected.append(result)
    return collected


def _outage_s(results: Sequence[Result], product: str, shape: str) -> float:
    return statistics.median(each.cost.outage_s for each in results if each[:3] == (product, shape, POWER_CUT))


def table_rows(results: Sequence[Result], products: Sequence[str]) -> Iterator[tuple[str, ...]]:
    blips = [[each for each in results if each.product == product and each.row != POWER_CUT] for product in products]
    yield "", *products
    for row in dict.fromkeys(blip.row for blip in BLIPS):
        harm = [[each.cost.is_harmful for each in own if each.row == row] for own in blips]
        yield f"harmful: {row}", *(f"{sum(own)} of {len(own)}" for own in harm)
    yield "the database ran twice", *(str(sum(each.cost.ran_twice for each in own)) for own in blips)
    yield "a healthy host was fenced", *(str(sum(each.cost.has_fenced for each in own)) for own in blips)
    for shape in SHAPES:
        yield f"outage after a power cut: {shape}", *(f"{_outage_s(results, product, shape):.1f} s" for product in products)


def missed_goals(results: Sequence[Result], products: Sequence[str]) -> Iterator[str]:
    for each in results:
        if each.product == "standfast" and each.row != POWER_CUT and each.cost.is_harmful:
            yield f"{each.shape}: {each.fault} did harm"
    for shape in SHAPES if set(products) == set(PRODUCTS) else ():
        ratio = _outage_s(results, "standfast", shape) / _outage_s(results, "pacemaker", shape)
        if ratio > OUTAGE_RATIO_GOAL:
            yield f"{shape}: a power cut costs {ratio:.2f} of Pacemaker's outage, and the goal is {OUTAGE_RATIO_GOAL}"


def main() -> int:
    parser = argparse.ArgumentParser(prog="./run bench blips", description=__doc__)
    parser.add_argument("--stack", choices=PRODUCTS, help="play only this product")
    parser.add_argument("--runs", type=int, choices=range(1, 100), default=1, metavar="N", help="power cuts in each cluster")
    parser.add_argument("--json", action="store_true", help="print every result as JSON")
    options = parser.parse_args()
    products = (options.stack,) if options.stack else PRODUCTS
    for obstacle in filter(None, (lab_network.try_building_a_host(), *(STACKS[product].missing() for product in products))):
        parser.error(obstacle)

    plays = [play_cluster(product, shape, options.runs) for product in products for shape in SHAPES]
    with ThreadPoolExecutor(len(plays)) as pool:
        results = [result for collected in pool.map(_collect, plays) for result in collected]

    if options.json:
        print(json.dumps([each._asdict() | {"cost": each.cost._asdict()} for each in results]))
    else:
        for title, *cells in table_rows(results, products):
            print(title.ljust(56), *(cell.rjust(10) for cell in cells))
    missed = list(missed_goals(results, products))
    for goal in missed:
        print(f"missed: {goal}", file=sys.stderr)
    return 1 if missed else 0


if __name__ == "__main__":
    sys.exit(main())
