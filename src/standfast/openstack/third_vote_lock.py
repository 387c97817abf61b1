"""The third vote for two nodes in OpenStack: a node that loses its peer tries to create a Neutron port as a lock.

The engine reports the loss of the peer, and counts the lock as the quorum device's vote. While both nodes see each other
nothing depends on Neutron, so an outage cannot stop a healthy pair.

The lock relies on an address being unique in a network: one POST gets 201, and all others 409. Port ids are never reused, so a
takeover is a DELETE by id followed by a POST. Between them nobody holds the lock. The port never expires, so the holder limits
itself: it loses the lock `hold` after *sending* the last PUT that was answered with 200. Revisions are not used, because
If-Match is no compare-and-swap (a database retry ignores it).

A new holder then seizes the note port (third_vote_note.py), and renews the lock. Neutron answers two overlapping DELETEs both
with 204, so only that renewal proves that the seizure was over before anybody else had a lock. The holder may take over when
both of these have expired:

 * the peer's membership lease in the shared view, which expires at `PeerLost.free_us`;
 * a vote that the peer had. Its last renewal preceded the creation of our lock, so it expires at most `hold` plus a margin for
   clock drift after our seizure, however late any message arrives, and even if somebody has deleted the peer's lock.

Only the first matters if the peer cannot have had the vote since the shared view: the seized port stems from that view, no
foreign lock was seen, and ours never vanished. A lock from an earlier partition is never reused, so a late DELETE does no harm.

Not covered: clock rates that differ by more than 1 %.

Liveness: a lock that is not renewed for `hold` is taken over. If its holder died, failover takes `2 x hold`.
"""

from __future__ import annotations

from enum import Enum, auto

from standfast.base.assumptions import with_drift_margin_us
from standfast.base.data_record import WitnessNote
from standfast.base.dataclass import dataclass
from standfast.base.effects import QuorumDeviceAnswer, SetTimer, TimerFired
from standfast.base.ids import US_PER_MS, US_PER_S
from standfast.base.report import LogReport, error, notice, warning
from standfast.openstack import neutron_api
from standfast.openstack.neutron_api import ResponseVerdict, classify_response, error_text
from standfast.openstack.openstack_effects import CallCloudApi, CloudApiReplied, HttpReply, HttpRequest, OpenStackObject
from standfast.openstack.third_vote_note import (
    CALLS_WITHOUT_PAUSE_MAX,
    NOTE_CALL_TIMEOUT_MS,
    NOTE_POLL_INTERVAL_US,
    RETRY_DELAY_US_MIN,
    NotePort,
)

ARBITER_CALL_TAG = "arbiter"
NOTE_CALL_TAG = "note"
IDLE_LOCK_POLL_INTERVAL_US = 45 * US_PER_S
"""How often to look for a leftover lock while both nodes are members."""
LOCK_TAKEOVER_MARGIN_US = 500 * US_PER_MS
RENEWALS_PER_LOCK_LIFETIME = 5
"""How many times the lock is renewed within `hold_ms`, so that the lock survives a few failed calls."""
API_CALL_TIMEOUT_MS_MAX = 3_000


@dataclass(frozen=True, slots=True)
class LockSettings:
    """Where in OpenStack the tie-breaker lock (a Neutron port) is created, and how long it lasts without renewal.

    `cloud` is a name in clouds.yaml, `network` is a network id, and `address` is an unused MAC or IP address in that network.
    """

    cloud: str
    network: str
    address: str
    hold_ms: int = 15_000


@dataclass(frozen=True, slots=True)
class PeerLost:
    """Event: the other node of the two-node cluster has left the membership.

    `free_us` is when that node's membership lease expires, so that it stops counting itself as a member. `free_us` is None if
    that node was not in this node's previous membership. The event is repeated with the `note` of each record that this node
    writes alone.
    """

    free_us: int | None
    note: WitnessNote | None = None


@dataclass(frozen=True, slots=True)
class PeerIsMember:
    """Event: both nodes of the two-node cluster are members, so they have quorum without the tie-breaker lock in Neutron.

    Neutron is not called until the first PeerIsMember or PeerLost event arrives.
    """


@dataclass(frozen=True, slots=True)
class PeerHeard:
    """Event: the peer has acknowledged, in the common view, a heartbeat of `sent_us`. `note` is of the view's last record."""

    sent_us: int
    note: WitnessNote | None = None


ArbiterInput = PeerLost | PeerIsMember | PeerHeard | CloudApiReplied | TimerFired
ArbiterEffect = CallCloudApi | SetTimer | LogReport | QuorumDeviceAnswer


class LockState(Enum):
    """This node's state with respect to the lock."""

    TOGETHER = auto()
    ASKING = auto()
    """The peer is lost, and this node is trying to get the lock: the peer holds it, or Neutron has not answered yet."""
    HELD = auto()
    LAPSED = auto()
    """This node did not renew the lock in time and has lost the tie-breaking vote. Its port may still exist in Neutron."""


class _LockCall(Enum):
    """The kind of the outstanding Neutron call."""

    LOOK = auto()
    MAKE = auto()
    RENEW = auto()
    DROP = auto()


class NeutronLockArbiter:
    """Acquires, renews and releases, for one node, the lock in Neutron that breaks the tie in a two-node cluster.

    Invariants: at most one API call is outstanding. In state HELD, the id of the lock's port is known and the lock has not
    expired. A vote is given only for a renewal that was sent after the note port was seized. The lock expires at most `hold`
    after a confirmed call was sent. After the first event, a call is always outstanding or scheduled.
    """

    def __init__(self, lock: LockSettings, node: str, life: str) -> None:
        """Create the lock's state machine for `node`.

        `life` is a random string that distinguishes this run of the process from earlier ones.
        """
        self._lock = lock
        self._hold_us = lock.hold_ms * US_PER_MS
        self._holder = f"{node}:{life}"
        self._holding_number = 0
        self.state = LockState.TOGETHER
        self._now_us = 0
        self._number = 0
        # The Neutron call that awaits its reply, if any: (kind of call, send time, request, port id).
        self._open: tuple[_LockCall, int, HttpRequest, str] | None = None
        self._due_us: int | None = None
        self._again_us = RETRY_DELAY_US_MIN
        self._hops = 0
        self._id = ""
        self._until_us = 0
        self._free_us: int | None = None
        self._note = NotePort(lock.network, lock.address, node)
        self._note_number = 0
        # A lock that was seen while both nodes were members: (port id, time when it was seen).
        self._leftover: tuple[str, int] | None = None
        self._has_voted = False
        # The lock port that someone else holds, as last read: (port id, description, time when it last changed).
        # Each renewal changes the description, so a port that stays unchanged for too long can be taken over.
        self._watched: tuple[str, str, int] | None = None
        self._logged_outcome = ""
        self._lock_fault = ""
        self._out: list[ArbiterEffect] = []

    def step(self, now_us: int, event: ArbiterInput) -> tuple[ArbiterEffect, ...]:
        self._now_us = now_us
        self._give_up_vote_if_lock_expired()
        match event:
            case PeerLost(free_us, note):
                self._on_peer_lost(free_us)
                if note is not None:
                    self._note.keep(note)
            case PeerHeard() if self.state is LockState.TOGETHER:
                self._on_peer_heard(event)
            case PeerIsMember():
                self._on_peer_present()
            case CloudApiReplied(tag, number, reply) if (tag, number) == (NOTE_CALL_TAG, self._note_number):
                self._on_note_reply(reply)
            case CloudApiReplied(tag, number, reply) if self._open and (tag, number) == (ARBITER_CALL_TAG, self._number):
                self._on_reply(reply)
        self._run_due_call()
        if (request := self._note.next_request(now_us)) is not None:
            self._note_number += 1
            self._out.append(CallCloudApi(NOTE_CALL_TAG, self._note_number, self._lock.cloud, request, NOTE_CALL_TIMEOUT_MS))
        self._arm_timer()
        out, self._out = tuple(self._out), []
        return out

    @property
    def cloud(self) -> str:
        return self._lock.cloud

    @property
    def fault(self) -> str:
        """Return why Neutron could not provide the vote just now, or an empty string."""
        return self._note.fault or self._lock_fault

    @property
    def is_ready(self) -> bool:
        """Return True if this node has the vote, or could get it without waiting for `hold`."""
        return self._note.is_ready if self.state is LockState.TOGETHER else self._has_voted

    def check(self) -> None:
        assert not self._has_voted or (self.state is LockState.HELD and self._note.seizure is not None)
        assert self.state is not LockState.HELD or (self._id and self._until_us > self._now_us)
        assert self.state is LockState.HELD or self._until_us <= self._now_us or self.state is LockState.TOGETHER
        assert self._until_us <= self._now_us + self._hold_us
        assert self._open is not None or self._due_us is not None or not self._number

    # ---- events of the engine ----------------------------------------------------------------------------------------

    def _on_peer_lost(self, membership_lease_end_us: int | None) -> None:
        if self.state is not LockState.TOGETHER:
            return  # The peer's loss was already reported, and this node already holds the lock or is trying to get it.
        self.state = LockState.ASKING
        self._again_us, self._hops = RETRY_DELAY_US_MIN, 0
        self._holding_number += 1
        self._free_us = membership_lease_end_us
        self._watched, self._open, self._logged_outcome = None, None, ""
        self._note.on_alone_without_lock(self._now_us)
        self._send_lock_call(_LockCall.MAKE)

    def _on_peer_present(self) -> None:
        if self.state is not LockState.TOGETHER:
            self._open = None
        self.state = LockState.TOGETHER
        self._id, self._until_us, self._has_voted, self._leftover = "", 0, False, None
        self._note.on_peer_present(self._now_us)
        if self._open is None:
            self._send_lock_call(_LockCall.LOOK)  # Nobody needs the lock now, and a leftover one would delay the next takeover.

    def _on_peer_heard(self, event: PeerHeard) -> None:
        self._note.on_entitled(event.sent_us)
        if event.note is not None:
            self._note.keep(event.note)
        # The peer was still a member after its lock was seen, so it has given that lock up.
        if self._leftover is not None and event.sent_us > self._leftover[1] and self._open is None:
            (port, _), self._leftover = self._leftover, None
            self._send_lock_call(_LockCall.DROP, port)

    # ---- time --------------------------------------------------------------------------------------------------------

    def _give_up_vote_if_lock_expired(self) -> None:
        """Give up the tie-breaking vote if the lock was not renewed in time.

        This runs before each event is handled, so that a late reply from Neutron cannot hide the expiry.
        """
        if self.state is LockState.HELD and self._now_us >= self._until_us:
            self.state = LockState.LAPSED
            self._report_vote_lost(f"Neutron has not confirmed the lock for {self._lock.hold_ms / 1000:g} s")

    def _run_due_call(self) -> None:
        if self._open is not None and self._now_us >= self._open[1] + self._call_timeout_ms * US_PER_MS:
            self._on_call_failed("no answer in time")
        if self._open is not None or self._due_us is None or self._now_us < self._due_us:
            return
        self._hops = 0
        self._send_lock_call(_LockCall.RENEW if self._id else _LockCall.LOOK, self._id)

    @property
    def _call_timeout_ms(self) -> int:
        return min(API_CALL_TIMEOUT_MS_MAX, self._lock.hold_ms // RENEWALS_PER_LOCK_LIFETIME)

    def _arm_timer(self) -> None:
        if not self._number:
            return
        times = [self._due_us] if self._open is None and self._due_us is not None else []
        if self._open is not None:
            times.append(self._open[1] + self._call_timeout_ms * US_PER_MS)
        if self.state is LockState.HELD:
            times.append(self._until_us)
        if (note_us := self._note.next_us) is not None:
            times.append(note_us)
        self._out.append(SetTimer(max(self._now_us, min(times))))

    # ---- calls -------------------------------------------------------------------------------------------------------

    @property
    def _lock_holder_id(self) -> str:
        return f"{self._holder}:{self._holding_number}"

    def _send_lock_call(self, call: _LockCall, port: str = "") -> None:
        self._number += 1
        network, address = self._lock.network, self._lock.address
        text = f"third opinion, renewal {self._number}"
        match call:
            case _LockCall.LOOK:
                request = neutron_api.find_port_request(network, address)
            case _LockCall.MAKE:
                request = neutron_api.create_lock_port_request(network, address, self._lock_holder_id, text)
            case _LockCall.RENEW:  # It is a write, because a read could be answered by a database replica that lags behind.
                request = neutron_api.describe_port_request(port, text)
            case _LockCall.DROP:
                request = neutron_api.delete_port_by_id_request(port)
        self._open, self._due_us = (call, self._now_us, request, port), None
        self._out.append(CallCloudApi(ARBITER_CALL_TAG, self._number, self._lock.cloud, request, self._call_timeout_ms))

    def _send_call_or_back_off(self, call: _LockCall, port: str = "") -> None:
        """Send the next call at once, or back off after CALLS_WITHOUT_PAUSE_MAX consecutive calls."""
        if self._hops >= CALLS_WITHOUT_PAUSE_MAX:
            self._schedule_call(self._next_backoff_us())
            return
        self._hops += 1
        self._send_lock_call(call, port)

    def _next_backoff_us(self) -> int:
        """Return the next retry delay, which doubles up to the renewal interval."""
        wait_us, self._again_us = self._again_us, min(self._again_us * 2, self._hold_us // RENEWALS_PER_LOCK_LIFETIME)
        return wait_us

    def _schedule_call(self, wait_us: int) -> None:
        self._due_us = self._now_us + wait_us

    def _on_reply(self, reply: HttpReply) -> None:
        assert self._open is not None
        step, sent_us, request, port = self._open
        found = classify_response(request, reply)
        if found is ResponseVerdict.DONE and step in (_LockCall.MAKE, _LockCall.RENEW):
            port = _string_field((reply.body or {}).get("port"), "id")
            found = found if port else ResponseVerdict.UNKNOWN

        self._open, self._lock_fault = None, ""
        match step, found:
            case ((_LockCall.MAKE | _LockCall.RENEW), ResponseVerdict.DONE):
                self._on_lock_confirmed(sent_us, port)
            case _LockCall.MAKE, ResponseVerdict.TAKEN:
                self._send_call_or_back_off(_LockCall.LOOK)
            case _LockCall.RENEW, ResponseVerdict.GONE:
                self._on_lock_vanished()
            case _LockCall.DROP, (ResponseVerdict.DONE | ResponseVerdict.GONE):
                self._on_lock_deleted()
            case _LockCall.LOOK, ResponseVerdict.DONE:
                self._on_lock_ports_listed((reply.body or {}).get("ports"))
            case _:
                self._on_call_failed(error_text(reply))

    def _on_call_failed(self, why: str) -> None:
        """Schedule a retry after a Neutron call has timed out or failed.

        A failed write may have taken effect anyway. The reply to the next call shows whether it did.
        """
        self._open, self._lock_fault = None, why
        self._schedule_call(NOTE_POLL_INTERVAL_US if self.state is LockState.TOGETHER else self._next_backoff_us())
        self._report_fault(why)

    def _report_fault(self, why: str) -> None:
        if self._logged_outcome != "fault":
            self._logged_outcome = "fault"
            what = "Neutron cannot provide the third vote"
            self._out.append(LogReport(warning("openstack.lock-unanswered", what, why, "see crm openstack doctor")))
        if self.state in (LockState.ASKING, LockState.HELD) and not self._has_voted:
            self._out.append(QuorumDeviceAnswer(0, 0, f"Neutron does not answer: {why}"))

    def _on_note_reply(self, reply: HttpReply) -> None:
        losses, was_seized = self._note.losses, self._note.seizure is not None
        self._note.on_reply(self._now_us, reply)
        if self._note.losses > losses:
            what, why = "the third vote's port in Neutron was deleted", "it is being created again"
            self._out.append(LogReport(warning("openstack.note-lost", what, why, "leave the port standfast-note alone")))
        if self._note.fault:
            self._report_fault(self._note.fault)
        elif self._note.seizure is not None and not was_seized:
            self._send_lock_call(_LockCall.RENEW, self._id)  # It replaces an earlier renewal, whose reply would prove nothing.

    # ---- what was found ----------------------------------------------------------------------------------------------

    def _on_lock_confirmed(self, sent_us: int, port: str) -> None:
        """Extend this node's hold on the lock, because Neutron has confirmed the create or renew call sent at `sent_us`."""
        if self.state is LockState.TOGETHER:
            self._send_call_or_back_off(_LockCall.DROP, port)
            return

        until_us = sent_us + self._hold_us
        if port != self._id:
            self._id = port
            self._note.on_lock_created(self._now_us)
        self._note.on_entitled(sent_us)

        if until_us <= self._now_us:
            self._schedule_call(0)
            return

        self._again_us = RETRY_DELAY_US_MIN
        self.state, self._until_us = LockState.HELD, until_us
        self._due_us = max(self._now_us, sent_us + self._hold_us // RENEWALS_PER_LOCK_LIFETIME)
        self._vote_if_seized()

    def _vote_if_seized(self) -> None:
        if (seizure := self._note.seizure) is None:
            return
        first_us = self._free_us if seizure.is_first else None
        from_us = seizure.at_us + with_drift_margin_us(self._hold_us) + LOCK_TAKEOVER_MARGIN_US if first_us is None else first_us
        reason = "this node has the lock in Neutron"
        self._out.append(QuorumDeviceAnswer(self._until_us, from_us, reason, first_us is not None, note=seizure.note))
        if not self._has_voted:
            expired = "a vote that the peer may have had" if first_us is None else "the peer's membership lease"
            why = f"takeover may begin in {max(0, from_us - self._now_us) // US_PER_MS} ms, when {expired} has expired"
            self._out.append(LogReport(notice("openstack.lock-won", "Neutron votes for this node", why)))
            self._has_voted, self._logged_outcome = True, "won"

    def _on_lock_vanished(self) -> None:
        """Give up the tie-breaking vote and compete for the lock again, because someone else deleted this node's lock port.

        The peer may have held the lock in the meantime. So if this node wins again, it waits for all of `hold_ms`
        before it takes over services.
        """
        self._id, self._free_us = "", None
        self._note.on_alone_without_lock(self._now_us)
        if self.state is LockState.HELD:
            self.state, self._until_us = LockState.ASKING, 0
            self._report_vote_lost("the lock was taken over")
        elif self.state is LockState.LAPSED:
            self.state = LockState.ASKING
        self._schedule_call(0)

    def _on_lock_deleted(self) -> None:
        if self.state is LockState.TOGETHER:
            self._schedule_call(IDLE_LOCK_POLL_INTERVAL_US)
            return
        self._watched = None
        self._send_call_or_back_off(_LockCall.MAKE)

    def _on_lock_ports_listed(self, ports: object) -> None:
        if not isinstance(ports, list):
            self._on_call_failed("an answer that is not a list of ports")
            return

        port: OpenStackObject = next((p for p in ports if isinstance(p, dict) and _string_field(p, "id")), {})
        if self.state is LockState.TOGETHER:
            self._on_lock_listed_while_together(port)
        elif not port:
            self._watched = None
            self._send_call_or_back_off(_LockCall.MAKE)
        elif _string_field(port, "device_owner") != neutron_api.LOCK_DEVICE_OWNER:
            self._on_address_in_use(port)
        elif _string_field(port, "device_id") == self._lock_holder_id:
            self._send_call_or_back_off(_LockCall.RENEW, port["id"])
        elif self._is_own(port):
            # It is left over from an earlier lone run or boot of this node, so nobody renews it. Locks are never reused.
            self._send_call_or_back_off(_LockCall.DROP, port["id"])
        else:
            self._on_lock_held_by_other(port)

    def _is_own(self, lock: OpenStackObject) -> bool:
        return _string_field(lock, "device_id").startswith(self._holder.rpartition(":")[0] + ":")

    def _on_lock_listed_while_together(self, port: OpenStackObject) -> None:
        is_lock = _string_field(port, "device_owner") == neutron_api.LOCK_DEVICE_OWNER
        if is_lock and self._is_own(port):
            self._send_call_or_back_off(_LockCall.DROP, port["id"])
            return
        if port and not is_lock:
            self._lock_fault = f"the lock's address {self._lock.address} belongs to port {port['id']}"
        self._leftover = (port["id"], self._now_us) if is_lock else None
        self._logged_outcome, self._hops = self._logged_outcome if self._note.fault else "", 0
        self._schedule_call(IDLE_LOCK_POLL_INTERVAL_US)

    def _on_lock_held_by_other(self, port: OpenStackObject) -> None:
        """Take the peer's lock over once it has not been renewed for `hold_ms`."""
        self._free_us = None
        seen = port["id"], _string_field(port, "description")
        if self._watched is None or self._watched[:2] != seen:
            self._watched = (*seen, self._now_us)
        since_us = self._watched[2]
        if self._now_us - since_us > with_drift_margin_us(self._hold_us):
            what = "the lock in Neutron is taken over"
            why = f"{_string_field(port, 'device_id').partition(':')[0]} has not renewed it for {self._lock.hold_ms / 1000:g} s"
            self._out.append(LogReport(warning("openstack.lock-stale", what, why)))
            self._send_call_or_back_off(_LockCall.DROP, port["id"])
            return
        self._report_vote_lost(f"{_string_field(port, 'device_id').partition(':')[0]} has the lock in Neutron")
        self._schedule_call(self._hold_us // RENEWALS_PER_LOCK_LIFETIME)

    def _on_address_in_use(self, port: OpenStackObject) -> None:
        if self._logged_outcome != "used":
            self._logged_outcome = "used"
            what = f"the lock's address {self._lock.address} belongs to something else"
            remedy = "give quorum.device.openstack.address a free address of the network"
            self._out.append(LogReport(error("openstack.lock-used", what, f"port {port['id']}", remedy)))
        self._out.append(QuorumDeviceAnswer(0, 0, "the lock's address belongs to something else", is_lost=True))
        self._schedule_call(self._hold_us // RENEWALS_PER_LOCK_LIFETIME)

    def _report_vote_lost(self, reason: str) -> None:
        self._has_voted = False
        self._out.append(QuorumDeviceAnswer(0, 0, reason, is_lost=True))
        if self._logged_outcome != "lost":
            self._logged_outcome = "lost"
            what = "Neutron votes against this node"
            self._out.append(
                LogReport(warning("openstack.lock-lost", what, reason, "check the network between this node and its peer"))
            )


def _string_field(value: object, name: str) -> str:
    found = value.get(name) if isinstance(value, dict) else None
    return found if isinstance(found, str) else ""
