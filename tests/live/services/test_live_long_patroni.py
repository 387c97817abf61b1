"""A failover IP follows Patroni's leader through database faults. If vip-manager is installed, it is measured for comparison."""

from __future__ import annotations

import signal
import time

import pytest

from standfast.lab.lab_network import is_possible, path_of_commands, wait_until
from tests.live.rigs import patroni_pair as patroni
from tests.live.rigs.durations import holds_for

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
HICCUP_S, OUTAGE_S = 8, 30
"""The lengths of a short and a long etcd outage. Patroni tolerates 10 s (retry_timeout)."""


class Story:
    """Applies faults to a Patroni pair one after another, and records and prints the outage of each."""

    def __init__(self, pair: patroni.PatroniPair) -> None:
        self.pair = pair
        self.behind: dict[str, float] = {}
        self.gaps: dict[str, float] = {}

    def happens(self, what: str) -> None:
        pair = self.pair
        leader, replica = pair.settle()
        assert pair.writer is not None
        holds_for("the client writes undisturbed", 2)
        since_s = time.monotonic()
        match what:
            case "power":
                pair.lab.cut_power(leader.name)
            case "freeze":
                leader.signal_all(signal.SIGSTOP)
            case "kill -9 of Patroni":
                pair.kill_patroni(leader)
            case "switchover":
                pair.switch_over(leader, replica)
        self.behind[what] = -pair.until_led_by(replica, since_s) + pair.writer.until_written(replica, since_s)
        wait_until("the client writes", lambda: pair.writer is None or pair.writer.is_steady(), 60, 0.1)
        self._told(what, since_s)
        if what == "power":
            pair.power_on(leader)
        elif what == "freeze":
            leader.signal_all(signal.SIGCONT)
        elif what == "kill -9 of Patroni":
            pair.run_patroni(leader)

    def etcd_is_away(self, span_s: int) -> None:
        self.pair.settle()
        etcd, since_s = self.pair.lab.others[patroni.ETCD], time.monotonic()
        etcd.signal_all(signal.SIGSTOP, "etcd")
        holds_for("etcd is frozen", span_s)
        etcd.signal_all(signal.SIGCONT, "etcd")
        holds_for("etcd runs again", 5)
        self.pair.settle()
        self._told(f"etcd away for {span_s} s", since_s)

    def _told(self, what: str, since_s: float) -> None:
        assert self.pair.writer is not None
        self.gaps[what] = self.pair.writer.gap_s(since_s)
        behind = f", {self.behind[what]:.2f} s after Patroni's choice" if what in self.behind else ""
        two_s = self.pair.watch.two_holders_s(since_s)
        print(f"{what}: no write for {self.gaps[what]:.1f} s{behind}; two holders {two_s:.2f} s", flush=True)


def live_through(story: Story) -> None:
    for what in ("switchover", "kill -9 of Patroni", "power", "freeze"):
        story.happens(what)
    story.etcd_is_away(HICCUP_S)
    story.etcd_is_away(OUTAGE_S)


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


@pytest.mark.skipif(not patroni.VIP_MANAGER, reason="vip-manager not found: apt-get install vip-manager")
def test_vip_manager_baseline_yields_an_outage_time_for_each_patroni_fault() -> None:
    """The outages under vip-manager are for comparison with those under Standfast."""
    with patroni.VipManagerPair() as pair:
        story = Story(pair)
        live_through(story)
        assert len(story.gaps) == 6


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
