"""Negotiates the version of the cluster protocol (the "level") among nodes that may run different releases.

base/releases.py defines the levels. A view with every configured node uses the highest level that all of them support. Any
other view uses the highest level that one of its members has used before, because an absent node may return with its old
release. The level therefore changes only at the start of a view, which is the same point in the total order for all members.
Each node stores the level on disk, and from then on refuses peers that do not support it.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable

from standfast.base.ids import NodeId
from standfast.base.releases import LOWEST_PROTOCOL_LEVEL
from standfast.base.report import Refused, error, notice
from standfast.engine.embedded.links.links import Links
from standfast.engine.embedded.links.sessions import ProtocolLevels
from standfast.engine.engine_effects import StepOutput

PROTOCOL_LEVEL_FILE = "level"


class ClusterProtocolLevel:
    """Tracks and stores the protocol level that this node's cluster uses.

    Invariant: the level in use (`in_use`) never decreases. It lies between LOWEST_PROTOCOL_LEVEL and `newest`, the highest
    level of this release.
    """

    def __init__(self, newest: int, links: Links, output: StepOutput, stored_file: bytes | None) -> None:
        """Restore the protocol level from `stored_file`, the content of PROTOCOL_LEVEL_FILE.

        `newest` is the highest level that this release supports. Raise Refused if the stored level is higher.
        """
        self.newest = newest
        self._links = links
        self._output = output
        # A damaged protocol level file is ignored, because the other members store the level too.
        text = (stored_file or b"").strip()
        self.in_use = LOWEST_PROTOCOL_LEVEL
        if text.isdigit() and len(text) <= 3:
            self.in_use = max(LOWEST_PROTOCOL_LEVEL, int(text))
        if self.in_use > newest:
            what = f"this release knows levels up to {newest}, and this node's cluster speaks {self.in_use}"
            raise Refused(
                error("engine.old-release", what, "the level never decreases", "install the release of the other nodes")
            )
        self._apply_level()

    def level_for_view(self, used_levels: Iterable[int], peers: Collection[NodeId], *, is_complete: bool) -> int:
        """Return the version of the cluster protocol (the level) that a new view will use.

        `used_levels` holds the levels that the view's members have used so far. `peers` are the members other than this
        node. The level is raised only if the view has every configured node (`is_complete`), because an absent node may
        run an older release.
        """
        before = min(max(used_levels), self.newest)
        if not is_complete:
            return before
        supported_by_all = min((self.newest, *map(self._links.peer_protocol_level, peers)))
        return max(before, supported_by_all)

    def install(self, level: int) -> None:
        """Adopt and store the protocol level of a new view, if it is higher than the current level."""
        if level > self.in_use:
            self.in_use = level
            self._output.persist_file(PROTOCOL_LEVEL_FILE, b"%d\n" % level)
            self._output.log(
                notice("engine.level-raised", f"the cluster speaks level {level} from now on", "all nodes support it")
            )
            self._apply_level()

    def _apply_level(self) -> None:
        self._links.levels = ProtocolLevels(self.newest, self.in_use)
        self._output.level = self.in_use

    def may_form_view_alone(self, now_us: int) -> bool:
        """Return True if this node may start a cluster in which it is the only member.

        It may not while it hears a peer whose release is too old to join it, because that peer may already run every resource.
        """
        return not self._links.has_heard_peer_with_too_old_release(now_us)

    def check(self) -> None:
        assert LOWEST_PROTOCOL_LEVEL <= self.in_use <= self.newest
