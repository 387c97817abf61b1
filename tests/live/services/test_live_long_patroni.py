"""A failover IP follows Patroni's leader through database faults."""

from __future__ import annotations

import time

import pytest

from standfast.lab.lab_network import is_possible, path_of_commands
from tests.live.rigs import patroni_pair as patroni
from tests.live.rigs.patroni_story import HICCUP_S, Story, live_through

pytestmark = [
    pytest.mark.live,
    pytest.mark.thorough,
    pytest.mark.timeout(1800),
    pytest.mark.skipif(not is_possible(), reason="network namespaces need root"),
    pytest.mark.skipif(bool(patroni.missing()), reason=patroni.missing()),
]

LOST_SYN_S = 1.0
"""The TCP retransmission delay of a client whose SYN is lost while the address moves."""
BEHIND_S = 0.9 + LOST_SYN_S
"""The longest allowed delay from Patroni's election of a leader to the next successful write.

It covers the leader check, which runs every 0.5 s, the move of the address on a busy host, and one lost SYN.
"""


@pytest.mark.timed
def test_database_accepts_writes_as_soon_as_patroni_has_elected_a_leader() -> None:
    with patroni.PatroniPair() as pair:
        started_s = time.monotonic()
        story = Story(pair)
        live_through(story)
        assert pair.watch.two_holders_s(started_s) == 0
        assert max(story.behind.values()) < BEHIND_S, story.behind
        assert story.gaps["kill -9 of Patroni"] < 1 + LOST_SYN_S
        assert story.gaps["switchover"] < 4
        assert story.gaps[f"etcd away for {HICCUP_S} s"] < 0.5, "the address stays while Patroni bears it"


AGENT = "crm configure alert patroni {path}/standfast-alert-patroni attributes resource=ha-vip config={conf} patroni={patroni}"
SOON_S = 15.0
"""The longest allowed outage, well below Patroni's ttl of 30 s.

It covers the 5 s lease of the address, the startup of Patroni's Python, and a promotion.
"""


@pytest.mark.timed
def test_patroni_elects_a_new_leader_quickly_once_the_old_one_is_known_to_be_down() -> None:
    with patroni.PatroniPair(has_witness=True) as pair:
        folder = path_of_commands().split(":")[1]
        pair.hosts[0].type(AGENT.format(path=folder, conf=patroni.CONF, patroni=patroni.PATRONI))
        story = Story(pair)
        started_s = time.monotonic()
        story.happens("power")
        story.happens("freeze")
        assert story.gaps["power"] < SOON_S
        assert story.gaps["freeze"] < SOON_S
        assert pair.watch.two_holders_s(started_s) == 0
