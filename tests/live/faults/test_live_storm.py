"""Inject seeded random faults into three hosts. `./run faults` does the same for any duration."""

from __future__ import annotations

import pytest

from standfast.lab import lab_network
from standfast.lab.lab_network import Answered
from tests.live.faults_command import line, summary
from tests.live.rigs.live_faults import KINDS, Storm, flapped

STORM_S = 180.0


@pytest.mark.timed
@pytest.mark.live
@pytest.mark.timeout(600)
@pytest.mark.thorough
def test_random_fault_storm_violates_no_invariant() -> None:
    """No kind of fault is repeated until every kind has occurred once."""
    if not lab_network.is_possible():
        pytest.skip("hosts are built out of namespaces: that needs root, unshare and setpriv (package util-linux)")
    with Storm(seed=1) as storm:
        storm.start()
        outcomes = list(storm.blow(STORM_S))
        told = "\n".join([*(line(0, outcome) for outcome in outcomes), summary(outcomes, STORM_S)])
        logs = "\n".join(storm.stack.log(host).read_text(errors="replace")[-6000:] for host in storm.lab.hosts.values())
    assert len(outcomes) >= 2, told
    assert not [outcome for outcome in outcomes if outcome.broken], f"{told}\n{logs}"


@pytest.mark.timed
def test_fault_storm_is_reproducible_from_its_seed_and_covers_every_fault_kind() -> None:
    class Nobody:
        def holder(self) -> str:
            return ""

    class Three:
        hosts = dict.fromkeys(("a", "b", "c"))

    def drawn(seed: int) -> list[str]:
        storm = Storm(seed)
        storm.begin_draw()
        storm.lab, storm.probe = Three(), Nobody()  # type: ignore[assignment]
        return [str(storm.draw(list(KINDS))) for _ in range(2 * len(KINDS))]

    assert drawn(4) == drawn(4)
    assert drawn(4) != drawn(5)
    for half in (drawn(4)[: len(KINDS)], drawn(4)[len(KINDS) :]):
        assert sorted(text.split()[0] for text in half) == sorted(KINDS)


@pytest.mark.timed
@pytest.mark.parametrize(
    ("served", "is_flap"),
    [
        ("a" * 500, False),
        ("a" * 50 + "b" * 600, False),
        ("a" * 50 + "b" * 600 + "a" * 50, False),  # Two real moves, 1.2 s apart.
        ("a" * 50 + "b" * 3 + "a" * 50, True),
        ("ababababab", True),
    ],
)
def test_replies_alternating_between_hosts_are_detected_as_a_duplicate_ip(served: str, is_flap: bool) -> None:
    answers = [Answered(n * 0.002, n * 0.002, host) for n, host in enumerate(served)]
    assert bool(flapped(answers)) == is_flap
