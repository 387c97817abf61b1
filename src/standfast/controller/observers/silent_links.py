"""Notices when a link has its carrier back, but no host has answered on it for as long as the keeper waits for that.

The keeper then counts the link as working (agents/ip/link_states.py), although its switch port may still block. The history
must not take that for service.
"""

from __future__ import annotations

from typing import NamedTuple

from standfast.base.assumptions import SWITCH_PORT_SETTLING_US
from standfast.base.dark_links import DarkLink, DarkLinks, LinkFault
from standfast.base.ids import US_PER_S

REPORT_DELAY_US_MAX = 2 * US_PER_S
"""A survey finds a link silent, and that news reaches the CIB, within this time, unless something holds it back."""


class _Silence(NamedTuple):
    since_us: int
    link: DarkLink


class SilentLinks:
    """Follows the dark links of this node. Invariant: `_silences` has only links that were silent at the last look."""

    def __init__(self) -> None:
        self._silences: dict[str, _Silence] = {}
        self._unreported_since_us = self._reported_by_us = 0
        """The CIB can show a silent link late. If it shows one before `_reported_by_us`, date it `_unreported_since_us`."""

    def on_carrier_back(self, now_us: int, timeout_us: int) -> None:
        """Note that a link may be silent from now on. The holder of an address reports that only one timeout later."""
        self._unreported_since_us, self._reported_by_us = now_us, now_us + timeout_us + REPORT_DELAY_US_MAX

    def on_members_lost(self, now_us: int, timeout_us: int) -> None:
        """Note that the silence of a member has held back all changes of the CIB."""
        if now_us >= self._reported_by_us:
            self._unreported_since_us, self._reported_by_us = now_us - timeout_us, now_us + REPORT_DELAY_US_MAX

    def on_dark_links(self, now_us: int, links: DarkLinks) -> list[DarkLink]:
        """Return the links that the keeper now counts as working only because its wait for an answer has run out."""
        since_us = self._unreported_since_us if now_us < self._reported_by_us else now_us
        before, dark = self._silences, {link.interface for link in links}
        self._silences = {
            link.interface: before.get(link.interface, _Silence(since_us, link))
            for link in links
            if link.fault is LinkFault.SILENT
        }
        ended = (silence for name, silence in before.items() if name not in dark)
        return [each.link for each in ended if now_us - each.since_us > SWITCH_PORT_SETTLING_US - REPORT_DELAY_US_MAX]
