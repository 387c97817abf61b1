"""Address conflict detection (RFC 5227) for failover IPs: probes before a takeover, the defence of a held address, announcements.

One judgement (`Asking`) tells whether another living host has the address: before a takeover, on a node that is cut off, and when
a held address is claimed (`judge_rival`). Eight unanswered probes mean no. An answer need not come from a holder: a switch with
ARP suppression (EVPN, OVN) keeps answering for a dead host, and a gateway with proxy ARP answers for every address. So a host
that answers is asked further questions, alone:

| who answered | is asked | and is no holder if |
|---|---|---|
| anybody | the same, by unicast, which reaches the host itself | eight in a row stay unanswered |
| anybody | for this node's own address | it answers: so it does for everybody |
| another node | for an echo from the address (ICMP): some switches answer unicast, too | none comes until every lease is over |

Replies of such a host are ignored from then on, until it speaks by itself. If a holder's kernel is alive, its manager may still
be dead or frozen. Its lease will end, so probing continues, slowly, until eight probes in a row stay unanswered again. If answers
outlive every lease, another host renews the address: then it is never taken.

A living node that sends no echo has a firewall that drops the heartbeats and ping, and most likely its clients' packets, too. It
hears the probes all the same (`Probed`), and gives way to the node that sent them. It does not turn the same evidence against
that node, which may have the same firewall: the two would take the address from each other every few seconds.

Eight, because networks lose frames and probing goes on for seconds: where every tenth is lost, one probe in five has no answer.
Two in a row come within a second or two then (the simulator's seed 413), four within a minute, eight within hours.

RFC 5227 waits seconds because it looks for hosts that boot; we look for one that holds the address now, and kernels answer
within a millisecond or not at all.

Silence proves nothing to a process that stood still meanwhile: others may have probed, got no answer and taken it, and what they
sent waits unread behind the timer. A late process probes again; at the most AGAIN_MAX times, or a host that is always late, and
gets no answer, would never serve.
"""

from __future__ import annotations

from dataclasses import replace
from enum import Enum, auto

from standfast.base.dataclass import dataclass
from standfast.base.ids import US_PER_MS, US_PER_S

REPLY = "reply"
CLAIMS = (REPLY, "request", "announcement", "advertisement")
"""Kinds of NeighbourHeard that mean: another host has the address."""

ANNOUNCEMENTS = ("announcement", "advertisement")
"""Of these, the kinds that a program sends. A kernel that merely has an IPv4 address sends none."""

QUESTIONS = ("probe", "solicitation")
"""Kinds that a host sends before it takes the address."""

ANSWERS = ("echo", "proxy")
"""Kinds that answer what one host alone was asked."""

DEFEND_INTERVAL_US = 10 * US_PER_S
"""RFC 5227 2.4: at most one defence in this time, or two defenders answer each other forever."""

QUIET_US = 60 * US_PER_S
"""After this long without another host's claim, the next is a new conflict; one that goes on is reported once in this time."""


@dataclass(frozen=True, slots=True)
class Claim:
    """One claim of another host: is it the first for a while, is it to be answered, and is it time to report that it goes on?"""

    is_first: bool
    defend: bool
    report: bool


@dataclass(frozen=True, slots=True)
class Conflicts:
    """The claims to one held address: defend it once, then report an error (RFC 5227 2.4 (c)). `mac` claimed it last, at
    `heard_us`.

    An ARP frame never makes this node give the address up. Otherwise any host could cause an outage with one forged frame.
    """

    defended_us: int | None = None
    reported_us: int | None = None
    heard_us: int | None = None
    mac: bytes = b""

    def heard(self, now_us: int, mac: bytes) -> tuple[Conflicts, Claim]:
        """Another host claims the address: the record after it, and what to do about it."""
        is_first = self.heard_us is None or now_us - self.heard_us >= QUIET_US
        defend = is_first or self.defended_us is None or now_us - self.defended_us >= DEFEND_INTERVAL_US
        report = not is_first and (self.reported_us is None or now_us - self.reported_us >= QUIET_US)
        after = replace(
            self,
            defended_us=now_us if defend else self.defended_us,
            reported_us=now_us if report else self.reported_us,
            heard_us=now_us,
            mac=mac,
        )
        return after, Claim(is_first, defend, report)

    def rival(self, now_us: int) -> bytes:
        """The MAC that claimed the address within the last minute; b"" for none."""
        recent = self.heard_us is not None and now_us - self.heard_us < QUIET_US
        return self.mac if recent else b""


@dataclass(frozen=True, slots=True)
class Dispute:
    """Another host has claimed the held address since `since_us`, last with `mac`. If that is a node of this cluster, it is asked
    at `ask_us` whether it still has the address. `announcer` has announced it meanwhile."""

    since_us: int
    mac: bytes
    ask_us: int | None = None
    announcer: bytes = b""


PROBED_US = US_PER_S
"""A node that hears no answer to its probes takes the address after a tenth of this, unless it has let go of it before."""
PROBED_GAP_US = 500 * US_PER_MS


@dataclass(frozen=True, slots=True)
class Probed:
    """Another node has probed the held address without a pause from `since_us` to `last_us`."""

    since_us: int = 0
    last_us: int = -PROBED_GAP_US

    def again(self, now_us: int) -> Probed:
        return Probed(self.since_us if now_us - self.last_us < PROBED_GAP_US else now_us, now_us)

    def is_thorough(self, now_us: int) -> bool:
        """Whether a node that announces the address now has tried this one at length, and has found that it does not serve."""
        return self.last_us - self.since_us >= PROBED_US and now_us - self.last_us < PROBED_GAP_US


def mac_text(mac: bytes) -> str:
    return mac.hex(":")


PROBES = 8
INTERVAL_US = 10 * US_PER_MS
PATIENT_INTERVAL_US = 200 * US_PER_MS
"""The interval on a node that has let go for another one. That node is known to be alive, and a virtual machine that is short of
processor time leaves eight quick probes unanswered again and again."""
ANSWERED_INTERVAL_US = 50 * US_PER_MS
"""The interval after a probe while the last one was answered."""
LATE_US = 100 * US_PER_MS
"""A timer is hardly ever so late through load alone."""
AGAIN_MAX = 5
VOID_MAX = 4
"""So many that answer for others are remembered, of which a network has one or two."""
KERNEL_LATE_US = 1_500 * US_PER_MS
"""A kernel ends a lease up to 1.25 s late."""


class Verdict(Enum):
    """What to do when a probe is due."""

    ASK = auto()
    CLEAR = auto()
    TAKEN = auto()


@dataclass(frozen=True, slots=True)
class Asking:
    """One round of probes. `unanswered` probes were sent since the last answer; `mac` answered last, first at `answered_us`.
    `to` is the one host that is asked alone since `alone_us`, b"" while all are; it has replied to that `replies` times;
    `is_served`: and has sent an echo from the address. `void` are those whose replies prove nothing. `again` counts the rounds
    that a late timer made void.
    Invariant: CLEAR only after PROBES probes to all in a row, in time, without an answer that counts."""

    due_us: int
    lease_us: int
    interval_us: int = INTERVAL_US
    unanswered: int = 0
    again: int = 0
    answered_us: int | None = None
    mac: bytes = b""
    to: bytes = b""
    alone_us: int = 0
    replies: int = 0
    is_served: bool = False
    void: tuple[bytes, ...] = ()

    @classmethod
    def begin(cls, now_us: int, lease_s: int, *, is_patient: bool = False) -> Asking:
        return cls(now_us, lease_s * US_PER_S, PATIENT_INTERVAL_US if is_patient else INTERVAL_US)

    @property
    def bound_us(self) -> int:
        """How long answers are tolerated: two leases and the kernel's delay. One lease is how long a dead manager's address
        stays; the second is for a manager that died while it renewed."""
        return 2 * self.lease_us + KERNEL_LATE_US

    def verdict(self, now_us: int) -> Verdict | None:
        """What to do now; None while the next probe is not due."""
        if now_us < self.due_us:
            return None
        if self._is_late(now_us):
            return Verdict.ASK
        if self.unanswered >= PROBES and not self.to:
            return Verdict.CLEAR
        if self.answered_us is not None and now_us - self.answered_us > self.bound_us:
            return Verdict.TAKEN
        return Verdict.ASK

    def asked(self, now_us: int, *, is_node: bool = False) -> Asking:
        """The next probe, which is to be sent now; the interval counts from it, so that a late timer gives no answer less time.
        `is_node`: the host that is asked alone is another node of this cluster."""
        is_late = self._is_late(now_us)
        if self.to and not is_late and (self.unanswered >= PROBES or (is_node and self._is_unserved(now_us))):
            return replace(self._without(now_us, self.to), interval_us=INTERVAL_US)  # it has had its time
        unanswered = 1 if is_late else self.unanswered + 1
        interval = ANSWERED_INTERVAL_US if self.answered_us is not None and unanswered == 1 else self.interval_us
        return replace(self, unanswered=unanswered, again=self.again + is_late, due_us=now_us + interval)

    def answered(self, now_us: int, mac: bytes, kind: str = REPLY) -> Asking:
        """Another host has the address, or is about to take it. Only a reply may be a switch's; `echo` and `proxy` are answers to
        the further questions."""
        if kind == "echo":
            return replace(self, is_served=True) if mac == self.to else self
        if kind == "proxy":
            return self._without(now_us, mac) if mac == self.to else self
        if kind == REPLY and mac in self.void:
            return self
        heard = replace(self, unanswered=0, mac=mac, void=tuple(each for each in self.void if each != mac))
        if mac != self.to:
            heard = replace(heard, to=mac if kind == REPLY else b"", alone_us=now_us, replies=0, is_served=False)
        elif kind == REPLY:
            heard = replace(heard, replies=self.replies + 1)
        if self.answered_us is None:  # else the next probe keeps its time, or constant answers would delay it for ever
            heard = replace(heard, answered_us=now_us, due_us=now_us + ANSWERED_INTERVAL_US)
        return heard

    @property
    def is_confirmed(self) -> bool:
        """Whether a host that was asked alone has the address, and does not answer for everybody: it has replied twice, and a
        gateway's answer to the other question comes with the first."""
        return self.replies > 1

    def _is_unserved(self, now_us: int) -> bool:
        """Whether a host has let every lease pass without one packet from the address. Only the time counts in which it was asked
        for one: another node's probe makes this one ask all again."""
        return not self.is_served and now_us - self.alone_us > self.lease_us + KERNEL_LATE_US

    def _without(self, now_us: int, mac: bytes) -> Asking:
        """Ask all again, and don't listen to that one."""
        void = (*self.void, mac)[-VOID_MAX:]
        due_us = now_us + INTERVAL_US
        return replace(self, due_us=due_us, unanswered=1, answered_us=None, to=b"", replies=0, is_served=False, void=void)

    def _is_late(self, now_us: int) -> bool:
        return now_us - self.due_us > LATE_US and self.unanswered > 0 and self.again < AGAIN_MAX


def speaks_against_taking(kind: str, mac: bytes, own: bytes) -> bool:
    """Whether what was heard keeps this node, whose MAC is `own`, from taking the address: a host has it, or the two probe at the
    same time. Then the lower MAC goes first, and the other hears its answers from then on."""
    return kind in (*CLAIMS, *ANSWERS) or mac < own


def judge_rival(doubted: Asking | None, now_us: int, mac: bytes, kind: str, *, is_node: bool) -> tuple[Asking | None, Verdict]:
    """The same questions while this node has the address: does another living host have it, too? TAKEN: it does. ASK: its reply
    may be a switch's, so that host alone is to be asked. CLEAR: nothing speaks for it. `doubted` is what was heard of it so far;
    `is_node`: another node of this cluster, of which only an echo counts, or what it says unasked."""
    if kind not in (REPLY, *ANSWERS):
        return doubted, Verdict.TAKEN if kind in CLAIMS else Verdict.CLEAR
    asking = doubted or Asking.begin(now_us, 0)
    if now_us > asking.due_us:  # an answer to a question to all, and not to the last one
        asking = replace(Asking.begin(now_us, 0), void=asking.void)
    elif asking.to and asking.to != mac and kind == REPLY:
        return doubted, Verdict.CLEAR  # one at a time: two that answer would have each other asked anew without end
    heard = asking.answered(now_us, mac, kind)
    if heard.is_served or (heard.is_confirmed and not is_node):
        return heard, Verdict.TAKEN  # remembered, or the reply that is still on its way would begin the questions anew
    return heard, Verdict.ASK if kind == REPLY and heard.to and not heard.is_confirmed else Verdict.CLEAR


OFFSETS_US = tuple(ms * US_PER_MS for ms in (0, 50, 150, 400, 1_100, 2_500, 5_000, 11_000))
PERIOD_US = 15 * US_PER_S
ALIVE_US = 2 * PERIOD_US + US_PER_S
"""A living holder announces its address twice within this time, and one announcement may be lost."""
SPACING_US = 20 * US_PER_MS  # after a late timer, the burst must still be spaced


@dataclass(frozen=True, slots=True)
class Announcements:
    """When an address is announced: often at first, because a lost frame costs a client its ARP timeout, then rarely, forever.

    The first burst ends at 11 s, after OVN's back-off for claims (at most 10 s). The refresh repairs caches after an undetected
    partition. `arp_count` and `arp_count_refresh` are lower bounds: `burst` announcements are due after `begun_us`, and
    `refresh_left` more since the last monitor. Invariant: `due_us` is at least SPACING_US after the last announcement.
    """

    begun_us: int
    burst: int
    interval_us: int
    sent: int = 0
    last_us: int | None = None
    refresh_left: int = 0

    @classmethod
    def begin(cls, now_us: int, count: int, interval_ms: int) -> Announcements:
        """From the start of the schedule, at least `count` of them in the burst."""
        return cls(now_us, max(count, len(OFFSETS_US)), interval_ms * US_PER_MS)

    @property
    def due_us(self) -> int:
        if self.last_us is None:
            return self.begun_us
        if self.sent < len(OFFSETS_US):
            due = self.begun_us + OFFSETS_US[self.sent]
        elif self.sent < self.burst:
            due = self.last_us + self.interval_us
        else:
            due = self.last_us + PERIOD_US
        if self.refresh_left:
            due = min(due, self.last_us + self.interval_us)
        return max(due, self.last_us + SPACING_US)

    def announced(self, now_us: int) -> Announcements:
        return replace(self, sent=self.sent + 1, last_us=now_us, refresh_left=max(0, self.refresh_left - 1))

    def refreshed(self, count: int) -> Announcements:
        """A monitor succeeded: send `count` more in the near future (arp_count_refresh)."""
        return replace(self, refresh_left=max(self.refresh_left, count))
