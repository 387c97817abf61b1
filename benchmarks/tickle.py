"""`./run bench tickle`: how soon the new holder of an address resets 10,000 idle TCP connections.

The time runs from the takeover to the client's last reset. The exit code is 1 if a median misses the goal.
"""

from __future__ import annotations

import argparse
import statistics
import sys
import time

from tests.live.addresses.idle_connections import VIP6, ServingPair, takeover_s

from standfast.lab import lab_network
from standfast.lab.lab_network import VIP, Lab
from standfast.lab.outage_measurements import NAMES

CONNECTIONS = 10_000
RESET_S_GOAL = 0.2


def measure_reset_s(ip: str) -> float:
    """Cut the power of the host that serves the connections, and return the seconds from the takeover to the last reset."""
    with Lab(list(NAMES)) as lab, ServingPair(lab) as pair:
        pair.start((ip,))
        watch = lab.watch(ip)
        clients = pair.connect(ip, CONNECTIONS)
        pair.wait_until_known(pair.second, {ip: CONNECTIONS})
        crashed_s = pair.crash(pair.first)
        time.sleep(1.5)  # Polling would compete with the resets for the processor.
        return clients.wait_for_resets() - takeover_s(watch, pair.second, crashed_s)


def main() -> int:
    parser = argparse.ArgumentParser(prog="./run bench tickle", description=__doc__)
    parser.add_argument("--runs", type=int, default=3, help="for each address family (default 3)")
    runs = parser.parse_args().runs
    if runs < 1:
        parser.error("--runs must be positive")
    if obstacle := lab_network.try_building_a_host():
        parser.error(obstacle)

    medians_s = []
    for family, ip in (("IPv4", VIP), ("IPv6", VIP6)):
        times_s = [measure_reset_s(ip) for _ in range(runs)]
        medians_s.append(statistics.median(times_s))
        print(f"{family}: median {medians_s[-1]:.2f} s, longest {max(times_s):.2f} s; the goal is {RESET_S_GOAL} s", flush=True)
    return 0 if max(medians_s) <= RESET_S_GOAL else 1


if __name__ == "__main__":
    sys.exit(main())
