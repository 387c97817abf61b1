"""Path MTU discovery.

The path MTU of each link is found with probes, which may themselves be lost (RFC 8899, as in knet). A path starts at
GUARANTEED_PAYLOAD_BYTES, which every network carries, and probes the largest allowed size. That probe usually succeeds
within one round trip. If it fails, a binary search follows. A path whose MTU shrinks drops large datagrams silently, so a
size in use is probed again at most every MTU_REVERIFY_AFTER_US. If that probe fails, traffic falls back to
GUARANTEED_PAYLOAD_BYTES. A larger size is tried every MTU_SEARCH_INTERVAL_US.

A path is unusable if probes of TINY_PROBE_BYTES keep succeeding while those of GUARANTEED_PAYLOAD_BYTES always fail.
Heartbeats would pass on it, but the members' messages would not. If no probe is answered, nothing is concluded, because the
peer may be down or unable to receive.
"""

from __future__ import annotations

from standfast.base.ids import US_PER_MS, US_PER_S

GUARANTEED_PAYLOAD_BYTES = 512
"""A UDP payload size that fits into the 576-byte packet that every IPv4 host must accept (RFC 791)."""

TINY_PROBE_BYTES = 64
"""The size of the smallest path MTU probe. It is smaller than a heartbeat, so it passes on any path that works at all."""

MTU_SEARCH_PRECISION_BYTES = 8
"""The path MTU search ends when the result is known to within this many bytes."""

PROBE_ATTEMPTS = 4
"""How many MTU probes of one size must go unanswered before that size counts as too large for the path.

Only probes sent while other traffic arrives from the peer are counted.
"""

TINY_ONLY_REPLIES_BEFORE_PATH_UNUSABLE = 24
"""A path counts as unusable once this many tiny MTU probes were answered while every normal-sized probe was lost.

Reaching this count takes six seconds. A working path that loses a third of all datagrams reaches it by chance only about once
in a million times.
"""

PROBE_INTERVAL_US = 100 * US_PER_MS
"""The minimum interval between two probes of the same size. The heartbeat interval is usually longer."""

MTU_REVERIFY_AFTER_US = 500 * US_PER_MS
MTU_SEARCH_INTERVAL_US = 30 * US_PER_S


class PathMtuDiscovery:
    """Path MTU discovery for one link to one peer. All sizes are UDP payload sizes.

    Invariants: `usable`, the size that traffic may use, lies between `smallest` and the configured limit `allowed`. The binary
    search runs between `_passed`, a size that was answered, and `_lost`, a size that was not.
    """

    def __init__(self, now_us: int, allowed: int) -> None:
        self.allowed = allowed
        self.smallest = min(GUARANTEED_PAYLOAD_BYTES, allowed)
        self.usable = self.smallest
        self.probed_size = allowed
        """The size that is currently being probed, or 0 if no probe is pending."""
        self._passed = 0
        self._lost = allowed + 1
        self._too_large = allowed + 1
        self._searched_us = now_us
        self._asked_us: int | None = None
        self._answered_us = now_us
        self._unanswered = 0
        self._tiny = 0
        self._was_used = False
        # True if the current series of probes only verifies the size in use, and does not search for a larger one.
        self._confirms = False

    @property
    def is_unusable(self) -> bool:
        """Return True if the path carries tiny datagrams but none of a useful size."""
        return self._tiny >= TINY_ONLY_REPLIES_BEFORE_PATH_UNUSABLE

    @property
    def is_mtu_below_configured_limit(self) -> bool:
        """Return True if a completed search has found a path MTU below the allowed size. A search in progress does not count."""
        return self.usable < self._too_large <= min(self.allowed, self.usable + MTU_SEARCH_PRECISION_BYTES)

    def next_probe_size(self, now_us: int, peer_last_heard_us: int) -> int:
        """Return the size of the MTU probe to send with this heartbeat, or 0 for none. Call this for every heartbeat.

        `peer_last_heard_us` is when the peer was last heard on this link. While the peer is silent, an unanswered probe is
        no evidence that the probed size is too large.
        """
        if not self.probed_size:
            is_old = now_us - self._searched_us >= MTU_SEARCH_INTERVAL_US
            if not is_old and not (self._was_used and now_us - self._answered_us >= MTU_REVERIFY_AFTER_US):
                return 0
            self._begin_probe_round(now_us, confirms=not is_old)
        if self._asked_us is not None:
            if now_us - self._asked_us < PROBE_INTERVAL_US:
                return 0
            self._unanswered += peer_last_heard_us > self._asked_us
            if self._unanswered >= PROBE_ATTEMPTS and self.probed_size > self.smallest:
                self._on_probe_failed()
        self._asked_us = now_us
        if self.probed_size == self.smallest and self._unanswered % 2:
            return TINY_PROBE_BYTES
        return self.probed_size

    def on_datagram_sent(self, now_us: int, size: int) -> int:
        """Record that a datagram of `size` bytes is being sent. Return the size of an MTU probe to send along, or 0 for none.

        The probe checks that the path MTU has not shrunk. If that was checked very recently, the probe is left
        to a later heartbeat.
        """
        self._was_used |= size > self.smallest
        if self.probed_size or size <= self.smallest or now_us - self._answered_us < MTU_REVERIFY_AFTER_US:
            return 0
        self._begin_probe_round(now_us, confirms=True)
        self._asked_us = now_us
        return self.probed_size

    def on_probe_reply(self, now_us: int, size: int) -> bool:
        """Record that a probe of `size` bytes has reached the peer. Return True if the next probe should be sent immediately."""
        if size > self.allowed:
            return False  # Ignore the reply, because this node never sent a probe that large.
        if size < self.smallest:
            self._tiny += self.probed_size == self.smallest
            return False
        self._answered_us = now_us
        # Reset `_lost`, the smallest size believed to be too large for the path, if that belief is unfounded.
        # That is so if a probe of that size has now passed, or if the peer had not been answering any probes.
        if size >= self._lost or not self._passed:
            self._lost = self.allowed + 1
        self._passed = max(self._passed, size)
        self.usable = max(self.usable, size)
        if not self.probed_size or size < self.probed_size:
            return False
        if self._confirms:
            self._start_probing(0)
        else:
            self._choose_next_size()
        return self.probed_size > 0

    def on_probe_too_large(self, size: int) -> None:
        """Count a probe as failed without waiting for a reply, because the local kernel has rejected its size."""
        if size == self.probed_size and size > self.smallest:
            self._on_probe_failed()

    def _begin_probe_round(self, now_us: int, *, confirms: bool) -> None:
        """Start probing the path MTU, beginning with the datagram size that is in use.

        If `confirms` is True, that size is only verified. Otherwise further probes search for a larger one.
        """
        self._passed = 0
        self._lost = self.allowed + 1
        self._confirms = confirms
        self._was_used = False
        if not confirms:
            self._searched_us = now_us
        self._start_probing(self.usable)

    def _on_probe_failed(self) -> None:
        self._confirms = False
        self._lost = min(self._lost, self.probed_size)
        if self.usable >= self._lost:
            self.usable = max(self._passed, self.smallest)
        self._choose_next_size()

    def _choose_next_size(self) -> None:
        """Choose the next datagram size to probe, or end the search for the path MTU.

        The result of the previous search is tried first, because the path MTU is usually unchanged.
        """
        if self._passed < self.smallest:
            self._start_probing(self.smallest)
        elif self._passed == self.allowed or (
            self._lost <= self.allowed and self._lost - self._passed <= MTU_SEARCH_PRECISION_BYTES
        ):
            self._too_large = self._lost
            self._start_probing(0)
        elif self._lost <= self.allowed:
            self._start_probing((self._passed + self._lost) // 2)
        elif self._passed < self._too_large < self.allowed:
            self._start_probing(self._too_large)
        else:
            self._start_probing(self.allowed)

    def _start_probing(self, size: int) -> None:
        self.probed_size = size
        self._asked_us = None
        self._unanswered = 0
        self._tiny = 0

    def check(self) -> None:
        assert self.smallest <= self.usable <= self.allowed
        assert self._passed < self._lost <= self.allowed + 1
        assert self.probed_size <= self.allowed
