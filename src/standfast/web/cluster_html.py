"""Renders a ClusterView as the overview page, in sections that live updates replace individually.

The service list starts with the services that need attention, and collapses groups and long lists. Searching and collapsing
work without JavaScript.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from standfast.base.dataclass import dataclass
from standfast.base.ids import US_PER_S
from standfast.base.report import Refused
from standfast.diagnosis.explain.english_grammar import english_list
from standfast.diagnosis.findings.finding import Finding
from standfast.history.failover_list import Failover
from standfast.history.folded_events import fold_events, incidents
from standfast.history.history_entries import Entry
from standfast.history.history_text import CAUSE_LABELS, TimeFormatter, format_downtime, without_duplicates
from standfast.web.cluster_view import (
    BAD,
    FAILOVERS_MAX,
    GOOD,
    OFF,
    STATUS_SEVERITIES,
    ClusterView,
    FailoverIpView,
    NodeView,
    ProblemView,
    ServiceView,
    Stopped,
)
from standfast.web.database_html import render_databases
from standfast.web.page_frame import (
    STATUS_SYMBOLS,
    Action,
    Content,
    Html,
    action_of_command,
    action_preview_link,
    button_link,
    button_row,
    element,
    event_lines,
    join_html,
    page_url,
    render_command,
    render_event_list,
    render_state_badge,
    section,
    side_note,
    table,
)
from standfast.web.timeline_html import SHOWN_ADDRESSES_MAX, render_timeline

SECTIONS_BY_COLUMN = ("services", "databases", "failovers"), ("nodes", "events")
START_BUTTONS_MAX, UNCOLLAPSED_PROBLEMS_MAX = 3, 10
"""Limits of the overview page: how many stopped resources get a Start button, and how many problems are shown uncollapsed."""

_FAILOVER_HEADINGS = ("Time", "Resource", "Cause", "Outage", "Moved")

UNCOLLAPSED_SERVICES_MAX = 15
"""A service list longer than this gets a search field, and its healthy services are collapsed."""


def sections(view: ClusterView, range_name: str = "") -> dict[str, Html]:
    """Return the page's sections by id, in order. `range_name` selects the range of the timeline."""
    return {
        "state": _render_cluster_state(view),
        "troubles": _render_problems(view),
        "timeline": render_timeline(view, range_name),
        "services": _render_service_list(view.services),
        "databases": render_databases(view.databases),
        "nodes": _render_nodes(view),
        "failovers": _render_failovers(view),
        "events": _render_events(view),
    }


def browser_tab_title(view: ClusterView) -> str:
    """Return the browser tab's title, which summarises the cluster's state."""
    return f"{STATUS_SYMBOLS[view.tone]} {view.headline} · {view.cluster}"


def render_overview_columns(view: ClusterView, search_text: str = "", range_name: str = "") -> Html:
    """Lay out the overview page. On wide screens, two columns appear below the section that shows the cluster's state."""
    parts = sections(view, range_name) | {"services": _render_services_section(view.services, search_text)}
    left, right = (element("div", *(parts[name] for name in names), class_="column") for names in SECTIONS_BY_COLUMN)
    return join_html([parts["state"], parts["troubles"], parts["timeline"], left, right])


def node_link(name: str) -> Html:
    return element("a", name, href=page_url("node", name))


def _render_cluster_state(view: ClusterView) -> Html:
    apart = element("p", view.apart, class_="notice") if view.apart else None
    told = side_note(f"As seen by {view.here} at {view.as_of}")
    head = element("h1", render_state_badge(view.headline, view.tone))
    # During a cluster problem, only name the resources that an administrator stopped, without Start buttons.
    purpose = _render_stopped_resources_briefly(view.stopped) if view.tone == BAD else _render_stopped_resources(view.stopped)
    more = len(view.addresses) - SHOWN_ADDRESSES_MAX
    holders = [_render_address_holder(each, view) for each in view.addresses[:SHOWN_ADDRESSES_MAX]]
    others = (
        side_note(f"{more} more {'address is' if more == 1 else 'addresses are'} listed under Services.") if more > 0 else None
    )
    proof = element("p", view.proof, class_="notice" if view.is_at_risk else None) if view.proof else None
    summary = element("div", *holders, others, head, apart, proof, purpose)
    return element(
        "section",
        summary,
        element("div", _render_node_and_resource_counts(view), told),
        id="state",
        class_=view.tone,
    )


def _render_node_and_resource_counts(view: ClusterView) -> Html:
    resources = [service for line in _service_list_entries(view.services) for service in line.resources]
    counts = (
        (sum(node.tone != BAD for node in view.nodes), len(view.nodes), "nodes online"),
        (sum(each.is_serving for each in resources), len(resources), "resources running"),
    )
    items = (element("li", element("strong", f"{part} of {whole}"), " ", what) for part, whole, what in counts if whole)
    return element("ul", *items, class_="counts")


def _render_address_holder(ip: FailoverIpView, view: ClusterView) -> Html:
    """Render which node holds a failover IP, and for how long. A node that is alone cannot know that nobody does."""
    name, now_us = element("a", ip.address, href=page_url("resource", ip.id)), view.now_us
    if ip.is_unknown or (view.apart and not ip.holders and ip.tone != OFF):
        known = f"It was last seen on {english_list(ip.holders)}." if ip.holders else f"{view.here} does not serve it."
        unknown = element("strong", "unknown", class_=BAD)
        return element("p", "The holder of ", name, " is ", unknown, element("small", known), class_="holder")
    where = element("strong", english_list(ip.holders) or "down", class_=BAD if ip.tone == BAD else None)
    age = element("span", f"for {_format_age((now_us - ip.since_us) // US_PER_S)}", class_="age") if ip.since_us else None
    verb = " is on " if ip.holders else " has been " if age else " is "
    route = element("small", ip.route) if ip.route else None
    return element("p", name, verb, where, " ", age, route, class_="holder")


def _format_age(seconds: int) -> str:
    """Format an age in days, hours or minutes. No seconds are shown, as ages are updated once a minute (cluster_follower.py)."""
    days, hours, minutes = seconds // 86_400, seconds // 3600, seconds // 60
    if days >= 2:
        return f"{days} days"
    parts = [f"{count} {unit}" for count, unit in ((hours, "h"), (minutes % 60, "min")) if count]
    return " ".join(parts) if minutes > 0 else "less than a minute"


def _render_stopped_resources(stopped_resources: Sequence[Stopped]) -> Html | None:
    """Render the resources that an administrator stopped, with who did it and a button to start each."""
    if not stopped_resources:
        return None
    lines = []
    for each in stopped_resources[:START_BUTTONS_MAX]:
        start = Action("start", each.id)
        by = f" ({each.by})" if each.by else ""
        what = f" is {each.state} by an administrator{by}. To start it: "
        lines.append(
            element(
                "li",
                element("span", resource_link(each.id), what, render_command(start.command)),
                " ",
                action_preview_link(start),
            )
        )
    more = len(stopped_resources) - START_BUTTONS_MAX
    lines += [element("li", f"{more} more are marked below.")] if more > 0 else []
    return element("ul", *lines, class_="purpose")


def _render_stopped_resources_briefly(stopped_resources: Sequence[Stopped]) -> Html | None:
    if not stopped_resources:
        return None
    names = join_html(
        join_html([", " if number else "", resource_link(each.id)])
        for number, each in enumerate(stopped_resources[:START_BUTTONS_MAX])
    )
    more = f" and {len(stopped_resources) - START_BUTTONS_MAX} more" if len(stopped_resources) > START_BUTTONS_MAX else ""
    return side_note("Stopped by an administrator: ", names, more)


def render_unknown_state(refused: Refused) -> Html:
    """Render what replaces a view while the manager gives no status."""
    head = element("h1", render_state_badge("The state is unknown", BAD))
    return element("section", element("div", head, element("p", refused.reports[0].as_one_line())), id="state", class_=BAD)


def _render_problems(view: ClusterView) -> Html:
    if not view.troubles:
        return element("section", id="troubles", hidden=True)
    first, others = view.troubles[:UNCOLLAPSED_PROBLEMS_MAX], view.troubles[UNCOLLAPSED_PROBLEMS_MAX:]
    shown = element("ul", *map(_render_problem, first), class_="troubles")
    rest = element("ul", *map(_render_problem, others), class_="troubles")
    folded = element("details", element("summary", f"{len(others)} more"), rest, id="more-troubles") if others else None
    return section("troubles", "Needs attention", shown, folded)


def _render_problem(problem: ProblemView) -> Html:
    finding = problem.finding
    when = element("span", f" {problem.at}", class_="aside") if problem.at else None
    what = element("div", element("p", finding.sentence(), when), side_note("What to do: ", finding.advice.sentence()))
    buttons = [*_remedy_buttons(finding)]
    return element("li", what, button_row(*buttons) if buttons else None)


def _remedy_buttons(finding: Finding) -> Iterator[Html]:
    """Yield the buttons that carry out the suggested remedy for a problem found in the cluster."""
    if finding.resource:
        name = finding.resource.partition(":")[0]
        yield button_link("Why?", page_url("resource", name))
        if finding.failed_at_s:
            yield action_preview_link(Action("cleanup", name), "Clean up …")
    if (
        not finding.failed_at_s
        and (action := action_of_command(" ".join(finding.advice.commands) or finding.advice.first)) is not None
    ):
        yield action_preview_link(action)


def _render_nodes(view: ClusterView) -> Html:
    rows = table(("Name", "State", "Resources", "Links"), (*map(_render_node, view.nodes), *map(_render_witness, view.witnesses)))
    whole = None if view.in_maintenance else button_row(action_preview_link(Action("maintain-all")))
    return section("nodes", "Nodes", rows, whole)


def _render_node(node: NodeView) -> tuple[Content, ...]:
    links = join_html(_render_link_states(node)) if node.links else "unknown"
    return node_link(node.name), render_state_badge(node.state, node.tone), str(node.running), links


def _render_witness(witness: NodeView) -> tuple[Content, ...]:
    state = render_state_badge(witness.state, witness.tone)
    return f"{witness.name} (witness)", state, "only votes", join_html(_render_link_states(witness))


def _render_link_states(node: NodeView) -> Iterator[Content]:
    for number, (end, is_up) in enumerate(node.links):
        yield element("br") if number else None
        if node.is_here:
            yield f"{end} · this node"
        elif is_up:
            yield f"{end} · {node.round_trip_ms:g} ms"
        else:
            yield render_state_badge(f"{end} · silent", BAD)


def _render_failovers(view: ClusterView) -> Html:
    if not view.has_record:
        return element("section", id="failovers", hidden=True)
    if not view.failovers:
        return section("failovers", "Recent failovers", side_note("No failover has been recorded."))
    by_entry = {id(failover.entry): (when, failover) for when, failover in view.failovers}
    groups = _rows_of_failovers([failover.entry for _, failover in reversed(view.failovers)])
    rows = [_failover_row([by_entry[id(entry)] for entry in entries]) for entries in groups[: -FAILOVERS_MAX - 1 : -1]]
    more = _history_link(f"All {len(view.failovers)} failovers") if len(groups) > FAILOVERS_MAX else None
    return section("failovers", "Recent failovers", table(_FAILOVER_HEADINGS, rows), more)


def _history_link(label: str) -> Html:
    return button_row(button_link(label, "/history"))


def history_page(view: ClusterView, clock: TimeFormatter) -> Html:
    """Render every failover and every event that the view has, newest first."""
    older = "The page reads only the newest events. For earlier ones, run: crm history"
    rows = [_failover_row([each]) for each in view.failovers]
    events = event_lines(reversed(fold_events(without_duplicates(view.entries))), clock)
    parts = [
        element("section", element("h1", "History"), side_note(older) if view.omits_older_events else None, id="about"),
        section("failovers", "Failovers", table(_FAILOVER_HEADINGS, rows) if rows else side_note("None has been recorded.")),
        section("events", "Events", render_event_list(events)),
    ]
    return join_html(parts)


def _rows_of_failovers(entries: Sequence[Entry]) -> list[list[Entry]]:
    """Group the entries of failovers into incidents, oldest first. A resource's repeats stay apart if others lie between them."""
    place = {id(entry): number for number, entry in enumerate(entries)}
    rows: list[list[Entry]] = []
    for group in incidents(entries):
        is_series = len({entry.facts.get("resource") for entry in group}) == 1
        is_interrupted = is_series and place[id(group[-1])] - place[id(group[0])] >= len(group)
        rows += [[entry] for entry in group] if is_interrupted else [group]
    return sorted(rows, key=lambda row: row[-1].at_us)


def _failover_row(failovers: Sequence[tuple[str, Failover]]) -> tuple[Content, ...]:
    """Return the table's row for the failovers of one incident, given with their formatted times. It shows the longest outage."""
    when, last = failovers[-1]
    longest = max((each for _, each in failovers), key=lambda each: each.unserved_ms)
    resources: Content = last.resource
    if len(failovers) > 1:
        is_series = failovers[0][1].resource == last.resource
        links = (
            element("li", element("a", at if is_series else each.resource, href=page_url("failover", each.id)))
            for at, each in failovers
        )
        count = sum(each.entry.repeats for _, each in failovers)
        summary = element("summary", f"{last.resource}, {count} times" if is_series else f"{count} resources")
        resources = element("details", summary, element("ul", *links), id=f"failovers-{failovers[0][1].id}")
    return (
        element("a", when, href=page_url("failover", last.id)),
        resources,
        CAUSE_LABELS.get(longest.cause, longest.cause),
        "up to " * (len(failovers) > 1) + format_downtime(longest) if longest.unserved_ms else "none",
        f"{longest.source} → {', '.join(dict.fromkeys(each.target for _, each in failovers))}",
    )


def _render_events(view: ClusterView) -> Html:
    if not view.events:
        return element("section", id="events", hidden=True)
    return section("events", "Recent events", render_event_list(view.events), _history_link("All events"))


@dataclass(frozen=True, slots=True)
class ServiceListEntry:
    """An entry of the service list: a single resource, or a group with its members."""

    top: ServiceView
    members: tuple[ServiceView, ...]

    @property
    def resources(self) -> tuple[ServiceView, ...]:
        """Return the group's members, or the single resource."""
        return self.members or (self.top,)

    @property
    def worst_status_severity(self) -> str:
        """Return the worst status among this resource and its group members: "good", "off", "note" or "bad"."""
        return max((service.tone for service in (self.top, *self.members)), key=STATUS_SEVERITIES.index)

    def filtered_by_search_word(self, word: str) -> ServiceListEntry | None:
        """Return the part of this entry that matches the search word, or None if nothing matches.

        If a group itself matches, all its members are kept. Otherwise only the matching members are kept.
        """
        if word in _searchable_text(self.top).lower():
            return self
        members = tuple(member for member in self.members if word in _searchable_text(member).lower())
        return ServiceListEntry(self.top, members) if members else None


def resource_link(name: str) -> Html:
    return element("a", name, href=page_url("resource", name))


def actions_offered_for_service(service: ServiceView) -> Iterator[Action]:
    """Yield the actions that the web page offers for a service: clearing a manual move or ban, and start or stop.

    No start is offered for a member of a stopped group.
    """
    if service.held:
        yield Action("clear", service.id)
    if service.is_held_back:
        yield Action("start", service.id)
    elif not service.is_disabled:
        yield Action("stop", service.id)


def _render_services_section(services: Sequence[ServiceView], search_text: str = "") -> Html:
    """Render the Services section: the search field, the service list and a button to add a resource.

    Live updates replace only the list, so that they do not interrupt typing in the search field.
    """
    search = _render_search_field(search_text) if len(services) > UNCOLLAPSED_SERVICES_MAX or search_text else None
    add = button_row(button_link("Add a resource or constraint …", "/configure"), button_link("Constraints", "/constraints"))
    return element(
        "section", element("h2", "Services"), search, _render_service_list(services, search_text), add, class_="services"
    )


def _render_service_list(services: Sequence[ServiceView], search_text: str = "") -> Html:
    """Render the service list, filtered by `search_text` on name, failover IP, agent, state and nodes."""
    if not services:
        return element("div", element("p", "Nothing is configured yet: ", render_command("crm configure")), id="services")
    lines = _service_list_entries(services)
    if word := search_text.strip().lower():
        found = [line for each in lines if (line := each.filtered_by_search_word(word)) is not None]
        none = None if found else element("p", f"No service matches {search_text!r}.")
        return element("div", none, _render_service_list_entries(found, is_open=True), id="services")
    if len(services) <= UNCOLLAPSED_SERVICES_MAX:
        return element("div", _render_service_list_entries(lines, is_open=True), id="services")

    bad = sorted(
        (line for line in lines if line.worst_status_severity != GOOD),
        key=lambda line: -STATUS_SEVERITIES.index(line.worst_status_severity),
    )
    good = [line for line in lines if line.worst_status_severity == GOOD]
    calm = f"{sum(len(line.resources) for line in good)} running normally"
    more = _render_collapsed_list(
        "more", f"{len(bad) - UNCOLLAPSED_SERVICES_MAX} more need attention", bad[UNCOLLAPSED_SERVICES_MAX:]
    )
    return element(
        "div",
        _render_service_list_entries(bad[:UNCOLLAPSED_SERVICES_MAX]),
        more,
        _render_collapsed_list("calm", calm, good),
        id="services",
    )


def _render_collapsed_list(element_id: str, title: str, entries: Sequence[ServiceListEntry]) -> Html | None:
    return (
        element("details", element("summary", title), _render_service_list_entries(entries), id=element_id, class_="rest")
        if entries
        else None
    )


def _service_list_entries(services: Sequence[ServiceView]) -> list[ServiceListEntry]:
    found: list[tuple[ServiceView, list[ServiceView]]] = []
    for service in services:
        if service.depth:
            found[-1][1].append(service)
        else:
            found.append((service, []))
    return [ServiceListEntry(top, tuple(members)) for top, members in found]


def _render_service_list_entries(entries: Sequence[ServiceListEntry], *, is_open: bool = False) -> Html | None:
    return element("ul", *(_render_service_list_entry(line, is_open=is_open) for line in entries)) if entries else None


def _render_service_list_entry(entry: ServiceListEntry, *, is_open: bool) -> Html:
    top = entry.top
    if not entry.members:
        return element("li", _render_service_row(top))
    members = element("ul", *(element("li", _render_service_row(member)) for member in entry.members))
    is_all_stopped = top.is_held_back and entry.worst_status_severity == OFF
    is_open = is_open or not (entry.worst_status_severity == GOOD or is_all_stopped)
    fold = element("details", element("summary", _render_service_row(top)), members, id=f"group-{top.id}", open=is_open)
    return element("li", fold)


def _render_service_row(service: ServiceView) -> Html:
    """Render a service's name and state, next to its action buttons."""
    return element("span", _render_service_details(service), _service_buttons(service), class_="row")


def _render_service_details(service: ServiceView) -> Html:
    held = element("span", service.held, class_="aside held") if service.held else None
    parts: list[Content] = [
        element("span", resource_link(service.id), class_="who"),
        element("span", service.what, class_="aside what"),
        render_state_badge(service.state, service.tone),
        held,
    ]
    return element("span", *(join_html([" ", part]) for part in parts if part is not None), class_="facts")


def _searchable_text(service: ServiceView) -> str:
    """Return the text that a search matches against, which is the text that `_render_service_details` displays."""
    return " ".join((service.id, service.what, service.state, service.held))


def _service_buttons(service: ServiceView) -> Html:
    short = {"clear": "Clear …", "start": "Start …", "stop": "Stop …"}
    offered = [action for action in actions_offered_for_service(service) if not (service.should_run and action.name == "stop")]
    links = [action_preview_link(action, short[action.name], described=action.label) for action in offered]
    if service.should_run:
        why = f"Why is {service.id} not running?"
        links.append(element("a", "Why?", href=page_url("resource", service.id), class_="button", aria_label=why))
    return element("span", *links, class_="ways")


def _render_search_field(search_text: str) -> Html:
    as_typed = {"autocapitalize": "none", "spellcheck": "false", "autocomplete": "off"}
    hint = "name, address, node, stopped …"
    field = element("input", type="search", name="find", id="find", value=search_text, placeholder=hint, **as_typed)
    label = element("label", "Find", for_="find")
    button = element("button", "Find", class_="quiet")
    return element("form", label, field, button, element("output", id="found"), role="search", action="/", class_="find")
