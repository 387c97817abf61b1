"""Follows the cluster for one user's browser, and tells each of its tabs when to load its page again.

Each tab asks for news about once a second. A stream would be simpler, but a browser opens only six connections to a server, so
the seventh tab would hang.
"""

from __future__ import annotations

import asyncio
import contextlib
import time
from typing import Any, NamedTuple

from standfast.base.ids import US_PER_S
from standfast.base.report import Refused
from standfast.web.cluster_view import ClusterView
from standfast.web.live_view import ClusterReader, engine_state_fingerprint

HOLD_S, HELD_REQUESTS_MAX = 1.0, 2
"""This many requests for news wait this long for a change, so that the tabs that a user is watching show it at once."""
PING_S, SILENCE_S = 1.0, 2.0
"""How often the manager is asked for a sign of life, and how long it may take to give one."""
IDLE_S = 10.0
"""The follower stops querying the daemons when no tab has asked for news for this long."""
GATHER_S, GATHER_S_MAX = 0.03, 2.0
"""The shortest and longest delay between a cluster event and the refresh of the web page, in seconds.

The delay lets one refresh cover a whole burst of events.
"""
SETTLE_S, LINKS_S, POLL_S = 1.0, 2.0, 2.0
"""The web page's refresh intervals, in seconds.

- SETTLE_S: a cluster event appears in the event history with a delay, so the page is refreshed again after this time.
- LINKS_S: the interval for polling the state of the network links.
- POLL_S: the interval for polling the cluster state, for users who may not subscribe to events.
"""
FULL_REFRESH_INTERVAL_S = 60.0
"""Redraw the web page at least this often, because the displayed ages and the timeline change even without cluster events."""
_EVENTS_WITHOUT_REFRESH = ("hello", "report", "action")
"""The kinds of manager event that do not trigger a refresh of the web page.

"action" is among them because every finished action also changes the CIB, and that change triggers the refresh.
"""


class News(NamedTuple):
    """What a tab needs to know. `version` changes with the view, and `at` is this node's time of day."""

    version: str
    at: str
    is_manager_silent: bool


def refresh_delay_s(last_refresh_s: float, previous_refresh_s: float) -> float:
    """Return how long to wait before the web page's next refresh: twice the shorter duration of the last two refreshes.

    Every refresh queries the manager, which must also plan failovers. The wait leaves the manager free for two thirds of the
    time, even in a large cluster.

    A single slow refresh does not lengthen the wait. It usually means that the host is busy with a failover, and the user is
    waiting to see the result.
    """
    return min(GATHER_S_MAX, max(GATHER_S, 2 * min(last_refresh_s, previous_refresh_s)))


class ClusterFollower:
    """Keeps a view of the cluster current while tabs ask for news.

    Between cluster events, it polls the state of the network links, and refreshes everything once a minute. A user restricted
    by ACLs gets no events, so for such a user the cluster state is polled every POLL_S.

    Invariant: a tab never goes back in time. Views are read one at a time, so a view with a later version was read later.
    """

    def __init__(self, reader: ClusterReader) -> None:
        self._reader = reader
        self._reading = asyncio.Lock()
        self._view: ClusterView | None = None
        self._links: tuple[object, ...] = ()
        self._version = 0
        self._published = asyncio.Event()
        self._held_requests = 0
        self._asked_s = 0.0
        self._following: asyncio.Task[None] | None = None
        self._pinging: asyncio.Task[None] | None = None
        self._pinged_s = 0.0
        self._changed = asyncio.Event()
        self._has_events: bool | None = None
        self._is_failing_over = False
        """True from a change of the membership until SETTLE_S has passed without an event."""
        self._last_refresh_s = 0.0
        self._previous_refresh_s = 0.0

    async def current_view(self) -> tuple[ClusterView, str]:
        """Ask the daemons, and return the view with the version that it includes. May raise Refused."""
        async with self._reading:
            return await self._reader.view(), str(self._version)

    async def latest_view(self) -> tuple[ClusterView, str]:
        """Return the view that the last news was about, so that twenty tabs cost the daemons no more than one."""
        return await self.current_view() if self._view is None else (self._view, str(self._version))

    async def news(self, seen_version: str) -> News:
        """Return the news for a tab. If the tab has seen the present version, this may wait HOLD_S for the next."""
        self._asked_s = time.monotonic()
        if self._following is None or self._following.done():
            self._publish(None)  # Nobody has watched the cluster since the last version.
            self._following = asyncio.create_task(self._follow())
        if self._pinging is None or (self._pinging.done() and self._asked_s - self._pinged_s >= PING_S):
            self._pinging, self._pinged_s = asyncio.create_task(self._ping_manager()), self._asked_s
        if seen_version == str(self._version) and self._held_requests < HELD_REQUESTS_MAX:
            self._held_requests += 1
            try:
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout(HOLD_S):
                        await self._published.wait()
            finally:
                self._held_requests -= 1
        is_silent = not self._pinging.done() and time.monotonic() - self._pinged_s >= SILENCE_S
        return News(str(self._version), self._reader.format_timestamp(int(time.time() * US_PER_S)), is_silent)

    def _publish(self, view: ClusterView | None) -> None:
        self._view = view
        self._version += 1
        self._published.set()
        self._published = asyncio.Event()

    async def _ping_manager(self) -> None:
        """Return once the manager has answered, or has closed the connection."""
        while not self._reader.manager.ended.is_set():
            try:
                await self._reader.manager.call("node.local")
            except Refused:
                await asyncio.sleep(PING_S)
            else:
                return

    async def _follow(self) -> None:
        if self._has_events is None:
            try:
                await self._reader.manager.subscribe("events", self._on_event)
                self._has_events = True
            except Refused:
                self._has_events = False
        is_settled, begun_s = False, 0.0
        self._changed.set()
        while time.monotonic() - self._asked_s < IDLE_S and not self._reader.manager.ended.is_set():
            pause_s = POLL_S if not self._has_events else LINKS_S if is_settled else SETTLE_S
            has_changed = await self._wait_for_event(pause_s)
            if is_settled and not has_changed and await self._is_view_current(time.monotonic() - begun_s):
                continue
            self._is_failing_over &= has_changed
            begun_s = time.monotonic()
            await self._refresh()
            is_settled = not has_changed and self._view is not None and self._reader.is_complete
        self._view = None

    async def _refresh(self) -> None:
        async with self._reading:
            begun_s = time.monotonic()
            try:
                self._publish(await self._reader.view(is_failing_over=self._is_failing_over))
            except Refused:
                self._publish(None)  # Each tab then asks the daemons itself, and shows why they refuse.
            else:
                self._links = self._reader.links
                self._previous_refresh_s, self._last_refresh_s = self._last_refresh_s, time.monotonic() - begun_s

    async def _is_view_current(self, age_s: float) -> bool:
        """Return True if nothing has changed that the page shows and that no event reports."""
        if not self._has_events or self._view is None or self._view.down_since_us or age_s >= FULL_REFRESH_INTERVAL_S:
            return False
        return engine_state_fingerprint(await self._reader.engine_status()) == self._links

    async def _wait_for_event(self, pause_s: float) -> bool:
        try:
            async with asyncio.timeout(pause_s):
                await self._changed.wait()
        except TimeoutError:
            return False
        await asyncio.sleep(refresh_delay_s(self._last_refresh_s, self._previous_refresh_s))
        self._changed.clear()
        return True

    def _on_event(self, event: dict[str, Any]) -> None:
        if event.get("kind") == "view":
            self._is_failing_over = True
        if event.get("kind") not in _EVENTS_WITHOUT_REFRESH:
            self._changed.set()
