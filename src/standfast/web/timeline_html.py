"""Renders the web page's timeline of failovers.

Each failover IP has a horizontal bar, coloured by the node that held the IP and marked at each failover. All other resources
share one more bar, which shows when any of them was down.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import NamedTuple

from standfast.base.dataclass import dataclass
from standfast.base.ids import US_PER_MS, US_PER_S
from standfast.history.failover_list import Failover, count_incidents
from standfast.history.history_entries import MOVED
from standfast.history.history_text import CAUSE_LABELS, format_failover_phrase, format_outage_phrase
from standfast.web.cluster_view import ClusterView, FailoverIpView
from standfast.web.page_frame import Html, element, join_html, page_url, side_note

SHOWN_ADDRESSES_MAX = 3
"""The most failover IPs shown in the header and on the timeline. The service list shows all of them."""
SHARED_LANE_NAME = "other services"
FAILOVER_MARKERS_MAX = 200
NODE_COLOUR_COUNT = 6
"""page.css defines this many colours for nodes."""
LABELLED_SEGMENT_WIDTH_PERCENT_MIN = 5
"""A timeline segment gets its node's name as a label only if it is at least this many percent of the timeline's width."""


class TimelineRange(NamedTuple):
    """A period that the timeline can show, which ends now. `midpoint_label` is the text at the middle of the time axis."""

    length_s: int
    label: str
    midpoint_label: str


TIMELINE_RANGES = {
    "2m": TimelineRange(120, "2 minutes", "1 minute"),
    "10m": TimelineRange(600, "10 minutes", "5 minutes"),
    "2h": TimelineRange(7200, "2 hours", "1 hour"),
    "24h": TimelineRange(86_400, "24 hours", "12 hours"),
    "7d": TimelineRange(7 * 86_400, "7 days", "3½ days"),
    "30d": TimelineRange(30 * 86_400, "30 days", "15 days"),
}
"""The ranges that a user can choose, by their value in the URL's `range` field."""
AUTOMATIC_RANGE_NAMES = ("10m", "2h", "24h")
"""The time ranges that the timeline chooses from if the user has selected none.

The first one that covers the whole history is used. Short ranges come first, so that the failover markers of a new
cluster do not overlap.
"""


@dataclass(frozen=True, slots=True)
class TimeAxis:
    """The period that the timeline shows."""

    from_us: int
    until_us: int

    def position_percent(self, at_us: int) -> float:
        return min(100.0, max(0.0, 100 * (at_us - self.from_us) / (self.until_us - self.from_us)))


def render_timeline(view: ClusterView, range_name: str = "") -> Html:
    """Render the timeline for a key of TIMELINE_RANGES. Any other `range_name` selects the range automatically."""
    if not view.has_record or not (view.addresses or view.failovers or view.down_since_us):
        return element("section", id="timeline", hidden=True)
    if range_name not in TIMELINE_RANGES:
        range_name = _automatic_range_name(view)
    chosen = TIMELINE_RANGES[range_name]
    axis = TimeAxis(view.now_us - chosen.length_s * US_PER_S, view.now_us)
    failovers = [(when, each) for when, each in view.failovers if each.entry.at_us >= axis.from_us]
    addresses = view.addresses[:SHOWN_ADDRESSES_MAX]
    colours = {node.name: f"node{number % NODE_COLOUR_COUNT}" for number, node in enumerate(view.nodes)}

    lanes = {ip.address: list(_render_ip_location_segments(ip, axis, colours)) for ip in addresses}
    lane_names = {ip.id: ip.address for ip in addresses}
    outages = [(each.resource, each.began_us, each.entry.at_us) for _, each in failovers[:FAILOVER_MARKERS_MAX]]
    outages += [(name, since_us, view.now_us) for name, since_us in view.down_since_us[:FAILOVER_MARKERS_MAX]]
    if shared := [_render_outage(*each, axis) for each in outages if each[0] not in lane_names]:
        lanes[SHARED_LANE_NAME] = [_render_bar(view.recorded_from_us, view.now_us, axis, "up", "no outage"), *shared]
    unplanned_on_top = sorted(failovers[:FAILOVER_MARKERS_MAX], key=lambda each: each[1].cause != MOVED)
    for when, failover in unplanned_on_top:
        lane = lanes[lane_names.get(failover.resource, SHARED_LANE_NAME)]
        lane.append(_render_failover_marker(when, failover, axis))

    moves = count_incidents(each for _, each in failovers if not each.is_restart)
    restarts = count_incidents(each for _, each in failovers) - moves
    more = f", {restarts} restart{'s' * (restarts != 1)}" if restarts > 0 else ""
    heading = element("h2", f"Last {chosen.label}: {moves or 'no'} failover{'s' * (moves != 1)}{more}")
    rows = [join_html([element("span", name), element("svg", *parts, class_="lane")]) for name, parts in lanes.items()]
    ticks = (element("span", text) for text in (f"{chosen.label} ago", f"{chosen.midpoint_label} ago", "now"))
    holders = {span.node for ip in addresses for span in ip.spans if span.until_us > axis.from_us}
    return element(
        "section",
        element("div", heading, _render_range_links(range_name), class_="timeline-head"),
        element("div", *rows, element("div", *ticks, class_="axis"), class_="lanes"),
        _render_legend({node: colour for node, colour in colours.items() if node in holders}, has_shared_lane=bool(shared)),
        _render_missing_failovers_note(view, axis),
        id="timeline",
    )


def _automatic_range_name(view: ClusterView) -> str:
    recorded_s = (view.now_us - view.recorded_from_us) / US_PER_S
    covering = (name for name in AUTOMATIC_RANGE_NAMES if recorded_s <= TIMELINE_RANGES[name].length_s)
    return next(covering, AUTOMATIC_RANGE_NAMES[-1])


def _render_range_links(current_name: str) -> Html:
    links = (
        element("a", each.label, href=page_url("", range=name), aria_current="true" if name == current_name else None)
        for name, each in TIMELINE_RANGES.items()
    )
    return element("nav", *links, aria_label="Range of the timeline", class_="ranges")


def _render_ip_location_segments(ip: FailoverIpView, axis: TimeAxis, colours: Mapping[str, str]) -> Iterator[Html]:
    if ip.spans:  # Draw a "down" bar under the nodes' segments, so that it shows only where no node had the IP.
        left = axis.position_percent(ip.spans[0].from_us)
        yield element("rect", x=f"{left:.2f}%", width=f"{100 - left:.2f}%", y="30%", height="70%", class_="down")
    for span in ip.spans:
        if span.until_us <= axis.from_us:
            continue
        left = axis.position_percent(span.from_us)
        width = max(0.0, axis.position_percent(span.until_us) - left)
        place = {"x": f"{left:.2f}%", "width": f"{width:.2f}%", "y": "30%", "height": "70%"}
        yield element("rect", element("title", span.node), class_=colours.get(span.node), **place)
        if width >= LABELLED_SEGMENT_WIDTH_PERCENT_MIN:
            yield element("foreignObject", element("div", element("span", span.node)), **place)


def _render_outage(resource: str, from_us: int, until_us: int, axis: TimeAxis) -> Html:
    return _render_bar(from_us, until_us, axis, "down", f"{resource}: {format_outage_phrase((until_us - from_us) / US_PER_MS)}")


def _render_bar(from_us: int, until_us: int, axis: TimeAxis, style: str, tooltip: str) -> Html:
    left = axis.position_percent(from_us)
    width = max(0.0, axis.position_percent(until_us) - left)
    return element(
        "rect", element("title", tooltip), x=f"{left:.2f}%", width=f"{width:.2f}%", y="30%", height="70%", class_=style
    )


def _render_failover_marker(when: str, failover: Failover, axis: TimeAxis) -> Html:
    """Render the timeline's marker for one failover, as a link to its details.

    The Tab key skips the marker, because the failover table has the same link.
    """
    cause = CAUSE_LABELS.get(failover.cause, failover.cause)
    x = f"{axis.position_percent(failover.entry.at_us):.2f}%"
    outage = format_failover_phrase(failover)
    tooltip = f"{when} {failover.resource}: {failover.source} → {failover.target} ({cause}), {outage}"
    line = element("line", x1=x, x2=x, y1="30%", y2="100%")
    sign = element("text", "▽" if failover.cause == MOVED else "▼", x=x, y="28%")
    kind = "planned" if failover.cause == MOVED else "unplanned"
    return element("a", element("title", tooltip), line, sign, href=page_url("failover", failover.id), class_=kind, tabindex="-1")


def _render_legend(colours: Mapping[str, str], *, has_shared_lane: bool) -> Html:
    nodes = (element("span", name, class_=f"key {colour}") for name, colour in colours.items())
    running = element("span", "running", class_="key up") if has_shared_lane else None
    gaps = element("span", "down", class_="key down"), element("span", "no record", class_="key")
    markers = element("span", element("span", "▼", class_="unplanned"), " unplanned"), element("span", "▽ planned")
    return element("p", *nodes, running, *gaps, *markers, class_="legend")


def _render_missing_failovers_note(view: ClusterView, axis: TimeAxis) -> Html | None:
    """Render a note that the timeline may lack failovers, if its time range begins before the oldest event that was loaded."""
    if not view.omits_older_events or view.recorded_from_us <= axis.from_us:
        return None
    return side_note("The page reads only the newest events. For earlier failovers in this range, run: crm history failovers")
