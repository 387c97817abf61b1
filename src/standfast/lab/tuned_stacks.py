"""Standfast, keepalived and Pacemaker as an administrator would tune them for fast failovers, for `bench failover`.

The benchmark compares them in pairs that have the same failure timeout. A VRRP backup takes over after (3 + (256 - priority) /
256) advertisement intervals (RFC 5798, 6.1), and an interval is a multiple of 10 ms.
"""

from __future__ import annotations

from standfast.base.dataclass import dataclass
from standfast.lab.cluster_stacks import STACKS, Keepalived, Pacemaker, Stack, Standfast


class StandfastAt375(Standfast):
    """Standfast configured to take over as soon as its peer has been silent for 375 ms.

    The option `early_takeover` skips the ARP probes that would otherwise follow.
    """

    name = "standfast-375"
    title = "Standfast, 375 ms"
    extra_sections = "standfast {\n  early_takeover: yes\n}\n"


class StandfastAt36(StandfastAt375):
    """Standfast configured to take over after 36 ms of silence (`token: 36`).

    That equals the timeout of VRRP at its shortest advertisement interval.
    """

    name = "standfast-36"
    title = "Standfast, 36 ms"
    totem_settings = ("token: 36",)
    heartbeat_s = 0.012


class KeepalivedAt375(Keepalived):
    """keepalived configured to take over after 375 ms of silence, which is Standfast's default timeout.

    Several combinations of advertisement interval and priority give that timeout. This one has the longest interval, which
    gives keepalived its shortest outages.
    """

    name = "keepalived-375"
    title = "keepalived, 375 ms"
    settle_s = 2.0
    heartbeat_s = 0.12
    priority = 224
    is_real_time = True


class KeepalivedAt36(KeepalivedAt375):
    """keepalived configured to take over after 36 ms without an advertisement."""

    name = "keepalived-36"
    title = "keepalived, 36 ms"
    heartbeat_s = 0.01
    priority = 102


class TunedPacemaker(Pacemaker):
    """Pacemaker with a Corosync token timeout of 220 ms, which is nearly the shortest possible.

    Corosync derives other timers from the token timeout, and requires them to be at least 30 ms.
    """

    name = "pacemaker-220"
    title = "Pacemaker, 220 ms"
    totem_settings = ("token: 220",)
    heartbeat_s = 0.03


TUNED_STACKS: dict[str, type[Stack]] = {
    stack.name: stack for stack in (StandfastAt375, KeepalivedAt375, StandfastAt36, KeepalivedAt36, TunedPacemaker)
}
ALL_STACKS = STACKS | TUNED_STACKS


@dataclass(frozen=True, slots=True)
class StackPair:
    """The names of two HA stacks that the benchmark compares, because they have the same failure timeout."""

    title: str
    ours: str
    theirs: str


EQUAL_SILENCE_PAIRS = (
    StackPair("375 ms", StandfastAt375.name, KeepalivedAt375.name),
    StackPair("36 ms", StandfastAt36.name, KeepalivedAt36.name),
)
