"""Detects that the other nodes continued without this one while it was frozen, had no quorum, or had no cluster engine.

They may have taken over its services meanwhile, so its data may be outdated. If a resource runs twice after the merge, the copy
on this node must therefore be the one that stops (scheduler/duplicates_after_split_brain.py).
"""

from __future__ import annotations

from standfast.engine.engine_contract import View


class MissedViewDetector:
    """Tells from the sequence of this node's membership views whether its peers may have taken over from it.

    A node can pass through several views before it meets its peers again. Those views do not make its data current, so each new
    view is compared with the last one in which this node was active, that is, allowed to start services.
    """

    def __init__(self) -> None:
        self.is_alone_after_freeze = False
        """True if this node was excluded while it was frozen, and has been the only member since."""
        self._last_active_view: View | None = None

    def record_active_view(self, view: View) -> None:
        """Record that this node has quorum in its current `view`, or needs none."""
        # While its engine is down or has just restarted, a node is alone in its view, although its peers may have taken over.
        # Such a view must not count as active, even with no-quorum-policy=ignore.
        is_new_and_alone = len(view.members) == 1 and view.joined == view.members
        if not is_new_and_alone:
            self._last_active_view = view

    def on_view_installed(self, previous_view: View | None, view: View) -> bool:
        """Record a new view. Return True if it shows that the other nodes may have taken over this node's services."""
        if previous_view is None:
            return False
        was_frozen = self.is_alone_after_freeze or _was_excluded_while_frozen(previous_view, view)
        self.is_alone_after_freeze = was_frozen and len(view.members) == 1
        return was_frozen or self._was_excluded_while_inactive(previous_view, view)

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
