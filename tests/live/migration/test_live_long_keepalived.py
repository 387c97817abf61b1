"""Compare how long a client is unserved after a service dies, under Standfast and under real keepalived."""

from __future__ import annotations

import statistics
import time
from functools import partial

import pytest

from standfast.lab.lab_network import VIP, Host, is_possible, wait_until
from tests.live.rigs import keepalived_pairs as pairs
from tests.live.rigs.durations import holds_for

pytestmark = [
    pytest.mark.live,
    pytest.mark.thorough,
    pytest.mark.timed,
    pytest.mark.timeout(1800),
    pytest.mark.skipif(not is_possible(), reason="network namespaces need root"),
    pytest.mark.skipif(bool(pairs.missing()), reason=pairs.missing()),
]


def start_web(host: Host) -> None:
    host.type("haproxy -D -f /etc/haproxy/haproxy.cfg")


SETTLED_S = 5.0
"""How long a pair must be stable before the next fault. keepalived fails back 2 to 4 s after the check succeeds again."""
ROUNDS = 20
PHASE_STRIDE = 7
CHECK_INTERVAL_S = 2
GOAL_S = 1.3
"""The highest acceptable median outage with default settings.

HAProxy is checked every 2 s, so its death is noticed after 1 s on average.
"""


def test_outage_after_a_service_dies_is_shorter_than_with_keepalived() -> None:
    with pairs.Pair() as ours, pairs.Pair() as fault, pairs.Pair() as weighted:
        for pair, weight in ((fault, ""), (weighted, "weight 2")):
            for host in pair.hosts:
                host.write(pairs.CONF, pairs.usual_file(host, pair.other(host), weight).encode())
                pair.run_keepalived(host)
        said = ours.hosts[0].type(f'crm cluster init --yes --vip {VIP}/24 --check "killall -0 haproxy"')
        ours.hosts[1].type(f"echo {said.split()[-1]} | crm cluster join")
        stacks = {"Standfast": ours, "keepalived without a weight": fault, "keepalived, weight 2": weighted}
        clients = {name: pairs.WebClient(pair.lab) for name, pair in stacks.items()}
        gaps = {name: list[float]() for name in stacks}
        since_s = time.monotonic()
        try:
            for number in range(ROUNDS):
                # The deaths are spread evenly over the check's interval. At random, their median alone would vary by 0.2 s.
                # Each run of the check delays the next by a few milliseconds, so small steps would keep pace with its phase.
                phase_s = CHECK_INTERVAL_S * (PHASE_STRIDE * number % ROUNDS) / ROUNDS
                for name, pair in stacks.items():
                    wait_until(f"{name} serves, and nothing moves", partial(clients[name].served_by, SETTLED_S), 60, 0.1)
                    holds_for("the chosen phase of the check has not come", (phase_s - time.monotonic()) % CHECK_INTERVAL_S)
                    host = pair.lab.hosts[pair.lab.holders()[0]]
                    gaps[name].append(clients[name].back_s(pairs.kill_haproxy(host)))
                    start_web(host)
        finally:
            for client in clients.values():
                client.close()
        for name, pair in stacks.items():
            median, longest = statistics.median(gaps[name]), max(gaps[name])
            print(
                f"{name}: median {median:.2f} s, longest {longest:.2f} s, two holders {pair.watch.two_holders_s(since_s):.2f} s"
            )
        assert statistics.median(gaps["Standfast"]) <= GOAL_S
        assert ours.watch.two_holders_s(since_s) == 0
