"""The faults that a Patroni pair lives through, and the outage that its client has in each."""

from __future__ import annotations

import signal
import time

from standfast.lab.lab_network import wait_until
from tests.live.rigs import patroni_pair as patroni
from tests.live.rigs.durations import holds_for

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
    """Apply every fault once."""
    for what in ("switchover", "kill -9 of Patroni", "power", "freeze"):
        story.happens(what)
    story.etcd_is_away(HICCUP_S)
    story.etcd_is_away(OUTAGE_S)
