"""`./run bench patroni`: a client's outages behind an address that follows Patroni's leader, with Standfast and vip-manager."""

from __future__ import annotations

import argparse
import sys

from tests.live.rigs import patroni_pair
from tests.live.rigs.patroni_story import Story, live_through

from standfast.lab import lab_network

PAIRS = {"standfast": patroni_pair.PatroniPair, "vip-manager": patroni_pair.VipManagerPair}


def main() -> int:
    parser = argparse.ArgumentParser(prog="./run bench patroni", description=__doc__)
    parser.add_argument("--stack", choices=list(PAIRS), help="only this one")
    stack = parser.parse_args().stack
    stacks = [stack] if stack else list(PAIRS)
    if obstacle := lab_network.try_building_a_host() or patroni_pair.missing():
        parser.error(obstacle)
    if "vip-manager" in stacks and not patroni_pair.VIP_MANAGER:
        parser.error("vip-manager is not installed: apt-get install vip-manager")

    for name in stacks:
        print(f"with {name}", flush=True)
        with PAIRS[name]() as pair:
            live_through(Story(pair))
    return 0


if __name__ == "__main__":
    sys.exit(main())
