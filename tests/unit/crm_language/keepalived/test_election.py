"""For drawn priorities, weights and check results, the scheduler chooses the host that VRRP would elect."""

from __future__ import annotations

import random
from typing import NamedTuple

import pytest

from tests.repeats import long_repeats
from tests.unit.crm_language.keepalived.imports import HOSTS, imported, instance, placed

CHECKS = ("a", "b")


class Drawn(NamedTuple):
    priority: int
    weights: dict[str, tuple[int, bool]]
    is_nopreempt: bool

    def conf(self, addresses: str) -> str:
        tracks = "\n".join(
            f"{name} weight {weight} {'reverse' * is_reverse}" for name, (weight, is_reverse) in self.weights.items()
        )
        scripts = "".join(f"vrrp_script {name} {{\nscript /bin/{name}\n}}\n" for name in CHECKS)
        lines = (f"priority {self.priority}", "nopreempt" * self.is_nopreempt, f"track_script {{\n{tracks}\n}}")
        return scripts + instance(*lines, address=addresses)

    def effective_priority(self, results: dict[str, bool]) -> int:
        """Return the priority by keepalived.conf(5), or 0 for a FAULT."""
        total = self.priority
        for name, (weight, is_reverse) in self.weights.items():
            if not weight and results[name] is is_reverse:
                return 0
            if weight and results[name] is (weight > 0):
                total += -weight if is_reverse else weight
        return 255 if self.priority == 255 else max(1, min(total, 254))


@pytest.mark.slow
@pytest.mark.parametrize("seed", long_repeats(range(4), kept=1))
def test_scheduler_places_the_address_where_vrrp_would(seed: int) -> None:
    chance = random.Random(seed)
    for _ in range(15):
        is_nopreempt = chance.random() < 0.25
        hosts = {
            host: Drawn(
                chance.choice((1, 90, 100, 100, 101, 250, *(255,) * (not is_nopreempt))),
                {
                    name: (chance.choice((0, 1, 2, 10, -10, -20, -200, 200, -253, 253)), chance.random() < 0.2)
                    for name in CHECKS[: chance.randrange(3)]
                },
                is_nopreempt,
            )
            for host in HOSTS[: chance.choice((2, 3))]
        }
        addresses = chance.choice(("192.0.2.1", "192.0.2.1\n192.0.2.2\n192.0.2.3"))
        cib = imported(*(each.conf(addresses) for each in hosts.values()), unnamed=chance.choice(("", "rose"))).cib()
        for _ in range(6):
            results = {host: {name: chance.random() < 0.6 for name in CHECKS} for host in hosts}
            holder = chance.choice((None, *hosts))
            ranks = {host: each.effective_priority(results[host]) for host, each in hosts.items()}
            winners = [host for host, rank in ranks.items() if rank and rank == max(ranks.values())] or [None]
            if holder is not None and ranks[holder] and (is_nopreempt or holder in winners):
                winners = [holder]
            assert placed(cib, results, holder) in winners, (hosts, results, holder)
