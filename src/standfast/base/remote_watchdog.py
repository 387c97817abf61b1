"""The question that a remote host's SBD watcher keeps asking the cluster, and the possible answers.

The watcher is *bound* from the first VOUCHED until a RELEASED. A bound watcher resets its host unless answers keep vouching.
The cluster fences a remote node by watchdog only if the CIB records the reset time of a bound watcher:

    watcher (sbd/watcher.py) -> remote daemon (remote/watcher_relay.py) -> member (controller/node/remote_watchdogs.py)
"""

from __future__ import annotations

from enum import Enum

from standfast.base.dataclass import dataclass

WATCHER_VERB = "remote.watchdog"
"""The request in which the watcher asks the remote daemon. It is private to these two programs."""
WATCHER_OPERATION = "standfast_watchdog"
"""The name of the question and the answer in the Pacemaker Remote protocol. They are never sent to Pacemaker's daemons."""


@dataclass(frozen=True, slots=True)
class WatcherQuestion:
    """A watcher asks whether its host may keep running.

    `resets_in_s` is the longest time from a vouched question to the reset, or 0 if the watcher guarantees no reset. `is_leaving`
    is True if the watcher wants to exit.
    """

    resets_in_s: int = 0
    is_leaving: bool = False


class Verdict(Enum):
    """The answer to a watcher."""

    UNKNOWN = "unknown"
    """No member with quorum has answered."""
    VOUCHED = "vouched"
    """The cluster had not begun to fence the host when the watcher asked."""
    FENCED = "fenced"
    """The cluster is fencing the host."""
    RELEASED = "released"
    """The cluster does not count on the watchdog, or no service runs on the host."""


def parse_verdict(text: object) -> Verdict:
    """Return the verdict with this value. A value of a later release counts as UNKNOWN."""
    return next((verdict for verdict in Verdict if verdict.value == text), Verdict.UNKNOWN)
