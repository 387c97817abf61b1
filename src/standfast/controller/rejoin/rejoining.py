"""Decides whether this node was away from the cluster, and what follows from that when it returns (docs/adr/0009).

Three things follow:

- If a resource runs twice after the merge, the nodes' standings decide which copy stops.
- The node forgets the failures that its absence explains, and no others.
- Services move back to the node only after it has been stable for a while (docs/adr/0017).
"""

from __future__ import annotations

from enum import Enum, auto
from typing import NamedTuple

from standfast.base.agent_names import ADDRESS_AGENTS
from standfast.base.exit_reasons import ReasonCode
from standfast.base.ids import US_PER_S, NodeId
from standfast.base.operations import Rc
from standfast.controller.rejoin.merge import Merge, merges_partitions
from standfast.controller.status_records import HOLD_DOWN_S, HOLD_DOWN_S_MAX
from standfast.engine.engine_contract import View
from standfast.executor import lrm_rsc_op
from standfast.executor.executor_effects import Result


class Standing(NamedTuple):
    """A node's claim to keep its copy of a resource that runs twice (scheduler/duplicates_after_split_brain.py)."""

    partition_size: int = 1
    """The number of nodes in this node's partition before the merge."""
    is_outdated: bool = False
    """True if the node has just started, or if other nodes may have taken over from it."""
    was_cut_off: bool = False
    """True if no client could reach the node before the merge."""

    @property
    def rank(self) -> int:
        """Return the size and the age as the one integer that all releases compare (`ManagerPresent.came_with`).

        An outdated node does not count itself. It therefore ranks below the node that took over from it, even if both have
        shared a partition since.
        """
        return self.partition_size - 1 if self.is_outdated else self.partition_size


class Arrival(NamedTuple):
    """What a node does as it announces itself to the members of a view."""

    standing: Standing
    excused_resources: frozenset[str]
    """The resources whose failures on this node are forgotten."""
    failback_delay_s: int
    """How long services wait before they move back to this node. It is 0 unless the others had continued without the node."""


class _Contact(Enum):
    ORDINARY = auto()
    ALONE_AFTER_FREEZE = auto()  # This node was excluded while it was frozen, and has been the only member since.
    RETURNING = auto()  # The other members may have acted without this node, which has not announced itself to them yet.


class _UnseenFailure(NamedTuple):
    is_address: bool
    report_seq: int | None = None
    """The position in the current view's total order of this node's first message after the failure."""


class Rejoining:
    """Follows this node's views and operation results, and concludes from them whether it was away.

    Invariants (`check`): no failover IP is both working and cut off. A standing counts at least the node itself.
    """

    def __init__(self, local: NodeId, merge: Merge) -> None:
        self._local = local
        self._merge = merge
        self._has_announced = False
        self._contact = _Contact.ORDINARY
        self._standing = Standing()
        self._may_run_outdated_copies = False
        self._view: View | None = None
        self._last_active_view: View | None = None
        """The last view in which this node was allowed to start services. Later views do not make its data current."""
        self._needs_failback_delay = False
        self._returned_us: int | None = None
        self._had_no_carrier = False
        self.is_network_empty = False
        self._working_addresses: set[str] = set()
        self._cut_off_addresses: set[str] = set()
        self._unseen_failures: dict[str, _UnseenFailure] = {}
        """The resources with a failure that has reached no other node, so it happened while this node was out of contact."""

    @property
    def has_announced(self) -> bool:
        """Return True if this manager has joined the cluster at least once."""
        return self._has_announced

    @property
    def is_returning(self) -> bool:
        return self._contact is _Contact.RETURNING

    @property
    def is_alone_after_freeze(self) -> bool:
        return self._contact is _Contact.ALONE_AFTER_FREEZE

    @property
    def is_cut_off(self) -> bool:
        """Return True if no client could reach this node at some time since it lost its peers, and no failover IP works now."""
        return (self._had_no_carrier or bool(self._cut_off_addresses)) and not self._working_addresses

    def check(self) -> None:
        assert self._working_addresses.isdisjoint(self._cut_off_addresses), "an address both works and is cut off"
        assert self._standing.partition_size >= 1

    # ---- Views ----

    def on_view_installed(self, view: View) -> None:
        previous = self._view
        self._view = view
        self._unseen_failures = {name: _UnseenFailure(failure.is_address) for name, failure in self._unseen_failures.items()}

        was_frozen = False
        has_missed_view = False
        if previous is not None:
            was_frozen = self.is_alone_after_freeze or _was_excluded_while_frozen(previous, view)
            has_missed_view = was_frozen or self._was_excluded_while_inactive(previous, view)
            self._needs_failback_delay |= _returns_as_minority(previous, view)

        if self._arrives_alone(previous, view):
            self._contact = _Contact.RETURNING
        elif was_frozen and len(view.members) == 1:
            self._contact = _Contact.ALONE_AFTER_FREEZE
        else:
            self._contact = _Contact.ORDINARY
        self._update_standing(view, has_missed_view=has_missed_view)
        self._merge.on_view_installed(view)

    def _arrives_alone(self, previous: View | None, view: View) -> bool:
        """Return True if none of the other members of `view` shared this node's `previous` view.

        A restart of the cluster engine is an exception: no view was skipped, and no resource has moved.
        """
        if len(view.members) == 1 or view.transitional != (self._local,):
            return False
        return previous is None or view.came_from != (previous.id,) or not set(view.members) <= set(previous.members)

    def _was_excluded_while_inactive(self, previous_view: View, view: View) -> bool:
        """Return True if `view` reunites this node with a peer that has had another view since this node was last active."""
        active_view = self._last_active_view
        if active_view is None:
            return False
        lost_peers = set(active_view.members) - set(previous_view.members)
        if lost_peers.isdisjoint(view.members):
            return False
        if view.came_from is None:
            return True  # Corosync and etcd do not say which views the peers come from.
        return any(former > active_view.id and former != previous_view.id for former in view.came_from)

    def _update_standing(self, view: View, *, has_missed_view: bool) -> None:
        partition_size = len(view.transitional or view.members)
        is_still_outdated = self._may_run_outdated_copies and self._merge.is_under_way and partition_size > 1
        self._may_run_outdated_copies = has_missed_view or is_still_outdated
        # If a node leaves before the duplicates of a merge are stopped, the standings before that merge still choose among them.
        if merges_partitions(view) or not self._merge.is_under_way:
            self._standing = Standing(partition_size, is_still_outdated)
        if has_missed_view or not self._has_announced:
            self._standing = self._standing._replace(partition_size=1, is_outdated=True)

    def on_allowed_to_start_services(self) -> None:
        """Record that this node has quorum in its current view, or needs none."""
        view = self._view
        # While its engine is down or has just restarted, a node is alone in its view, although its peers may have taken over.
        # Such a view must not count as active, even with no-quorum-policy=ignore.
        if view is not None and (len(view.members) > 1 or view.joined != view.members):
            self._last_active_view = view

    def on_manager_absent(self, node: NodeId) -> None:
        """Record that the cluster continues without the manager of `node`, which from now on ranks below every other."""
        if node == self._local:
            self._standing = self._standing._replace(partition_size=1, is_outdated=True)
            self._may_run_outdated_copies = True
            if not self.is_alone_after_freeze:
                self._contact = _Contact.RETURNING
        elif self._standing.partition_size == 1:
            self._standing = self._standing._replace(is_outdated=False)

    # ---- What happened on this node meanwhile ----

    def on_carrier_lost(self) -> None:
        """Record that this host has lost its peers, and that none of its links has a carrier.

        Earlier results prove nothing now. A routed address stays up without a carrier, and never reports a fault.
        """
        if not self._had_no_carrier:
            self._working_addresses.clear()
        self._had_no_carrier = True

    def on_network_surveyed(self, *, is_empty: bool) -> None:
        """Record whether no host at all answers this node while it is alone.

        An empty network proves no fault, so it excuses no failure. It only makes a copy that clients could reach preferable.
        """
        if self._view is not None and len(self._view.members) == 1:
            self.is_network_empty = is_empty

    def on_result(self, result: Result, *, has_peers: bool) -> None:
        """Record the result of an operation on this node. `has_peers` is True if the current view has other members."""
        resource = result.request.resource
        is_address = result.request.agent.type in ADDRESS_AGENTS
        if lrm_rsc_op.has_failed(result):
            self._unseen_failures[resource] = _UnseenFailure(is_address)
        if not is_address:
            return
        self._working_addresses.discard(resource)
        if ReasonCode.CUT_OFF in result.reason_codes:
            self._cut_off_addresses.add(resource)
        elif result.rc == Rc.OK and result.request.action in ("start", "monitor"):
            self._cut_off_addresses.discard(resource)
            self._working_addresses.add(resource)
        elif has_peers and not self.is_returning:
            self._cut_off_addresses.discard(resource)

    def on_own_message_delivered(self, seq: int) -> None:
        """Record that a message of this manager has taken the position `seq` in the total order."""
        if self.is_returning or self._view is None or len(self._view.members) == 1:
            return
        for resource, failure in self._unseen_failures.items():
            if failure.report_seq is None:
                self._unseen_failures[resource] = failure._replace(report_seq=seq)

    def on_messages_stable(self, seq: int) -> None:
        """Record that all members have the messages up to `seq`. No later absence excuses the failures before them."""
        self._unseen_failures = {
            resource: failure
            for resource, failure in self._unseen_failures.items()
            if failure.report_seq is None or failure.report_seq > seq
        }

    # ---- Returning ----

    def announce(self, now_us: int, *, have_peers_kept_running: bool) -> Arrival:
        """Record that this node announces itself to the members of its view, and return what follows from its absence.

        `have_peers_kept_running` is False if all peers have only just started, so that none can have taken anything over.
        """
        excused: frozenset[str] = frozenset()
        if self.is_returning:
            if have_peers_kept_running:
                self._standing = self._standing._replace(was_cut_off=self.is_cut_off or self.is_network_empty)
                excused = self._failures_explained_by_absence()
            self._contact = _Contact.ORDINARY
            self._had_no_carrier = False
            self.is_network_empty = False
            self._cut_off_addresses.clear()
        self._has_announced = True
        standing = self._standing._replace(was_cut_off=self._standing.was_cut_off and self._merge.is_under_way)
        return Arrival(standing, excused, self._take_failback_delay_s(now_us))

    def _failures_explained_by_absence(self) -> frozenset[str]:
        """Return the resources whose failures say nothing about the present.

        In a pair, both nodes return after a split. A service's failure is excused only on a node that has evidence of being the
        one that was away. A failover IP can fail on either side, because each side finds the address in use by the other.
        """
        was_away = self._may_run_outdated_copies or self.is_cut_off
        return frozenset(resource for resource, failure in self._unseen_failures.items() if was_away or failure.is_address)

    def _take_failback_delay_s(self, now_us: int) -> int:
        if not self._needs_failback_delay:
            return 0
        stayed_us = 0 if self._returned_us is None else now_us - self._returned_us
        self._needs_failback_delay = False
        self._returned_us = now_us
        return failback_delay_s(stayed_us // US_PER_S)


def failback_delay_s(since_last_rejoin_s: int) -> int:
    """Return how many seconds a node must stay up after rejoining before services move back to it.

    `since_last_rejoin_s` is the time since the node's previous rejoin. The delay is twice that time, within fixed limits. A
    link that keeps failing at the same rate therefore moves each service only once.

    Only the services wait: the node becomes a member without this delay (engine/embedded/failure_detector.py).
    """
    if since_last_rejoin_s >= HOLD_DOWN_S_MAX:
        return HOLD_DOWN_S
    return min(max(HOLD_DOWN_S, 2 * since_last_rejoin_s), HOLD_DOWN_S_MAX)


def _returns_as_minority(previous_view: View, view: View) -> bool:
    """Return True if other members of `view` had a view without this node, and this node's side is no majority now."""
    if view.transitional is None or view.came_from is None:
        return False
    is_minority = 2 * len(view.transitional) <= len(view.members)
    return is_minority and any(former != previous_view.id for former in view.came_from)


def _was_excluded_while_frozen(previous_view: View, view: View) -> bool:
    """Return True if the new membership `view` shows that this node was frozen while the other nodes went on without it.

    Its services may then be running elsewhere. `previous_view` is the last membership that this node saw.

    The local clock cannot reveal the freeze, because a hypervisor pauses the clock too. The list of departed nodes
    (`view.left`) may not reveal it either, because the cluster engine may have restarted.
    """
    parted = set(view.left)
    if view.came_from:
        parted |= set(previous_view.members) - set(view.transitional or previous_view.members)
    had_later_view = view.came_from is None or any(former > previous_view.id for former in view.came_from)
    return had_later_view and not parted.isdisjoint(view.joined)
