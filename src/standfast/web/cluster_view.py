"""Builds the data that the web interface displays from the daemons' API replies. It reads no clock and does no I/O.

This module decides which states are shown, in which order, in which words and with which severity. The HTML is in
cluster_html.py, the sentences about past events in history/, problem detection in diagnosis/findings/, and the
explanations of placement in diagnosis/explain/.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING, Any

from standfast.base.cluster_status import NodeStatus, ObservedClusterState, ResourceStatus, node_state
from standfast.base.dataclass import dataclass
from standfast.base.ids import US_PER_MS, US_PER_S
from standfast.compat.status_text import failure_prediction_line
from standfast.compat.status_text_parts import cluster_option, sorted_nodes
from standfast.compat.status_text_resources import (
    all_primitives,
    is_disabled,
    is_fully_active,
    is_partly_active,
    nodes_with_suspended_ip,
    resource_state_flags,
)
from standfast.crm_language.move_constraints import move_and_ban_constraints
from standfast.diagnosis.cluster_summary import cluster_status_headline, is_local_node_isolated, is_only_changing, silent_nodes
from standfast.diagnosis.database_overview import Overview, server_overviews
from standfast.diagnosis.engine_facts import EngineFacts
from standfast.diagnosis.explain.english_grammar import english_list
from standfast.diagnosis.fault_reports import seconds_until_rejoin_by_node_id
from standfast.diagnosis.findings.checks import find_problems
from standfast.diagnosis.findings.doubts import UNKNOWN, doubtful_services
from standfast.diagnosis.findings.facts import Facts
from standfast.diagnosis.findings.finding import Finding
from standfast.diagnosis.findings.outages import NOWHERE, unavailable_services, unserved_addresses
from standfast.diagnosis.findings.routes import misrouted_addresses
from standfast.history.failover_list import Failover, failovers
from standfast.history.folded_events import fold_events
from standfast.history.history_entries import resource_with_new_target_role
from standfast.history.history_observer import failover_ips_by_resource
from standfast.history.history_text import TimeFormatter, replace_node_ids_with_names, without_duplicates
from standfast.history.outage_record import OutageRecord
from standfast.web.page_frame import EventLine, event_lines

if TYPE_CHECKING:
    from lxml import etree

    from standfast.base.status_reply import StatusReply
    from standfast.history.history_entries import Entry


FAILOVERS_MAX, EVENTS_MAX = 8, 10
HISTORY_ENTRIES_MAX = 1000
"""How many of the newest event history entries the web interface loads. Each page refresh processes them all, hence the limit."""

GOOD, OFF, NOTE, BAD = "good", "off", "note", "bad"
"""The categories that select the colour and symbol of a displayed state, from best to worst. OFF means stopped on purpose."""
STATUS_SEVERITIES = (GOOD, OFF, NOTE, BAD)
_CONTAINER_KINDS = ("group", "clone", "bundle")
_ACTIVE_ROLES = ("Promoted", "Started", "Unpromoted")


@dataclass(frozen=True, slots=True)
class NodeView:
    """A cluster node as the web interface shows it.

    `links` holds (IP address, is up) for each of its network links, as seen from the node that runs the web server.
    """

    name: str
    state: str
    tone: str
    is_here: bool
    running: int
    links: tuple[tuple[str, bool], ...]
    round_trip_ms: float


@dataclass(frozen=True, slots=True)
class ProblemView:
    """A cluster problem that the web interface shows. `at` is its formatted time, or "" if unknown."""

    finding: Finding
    at: str


@dataclass(frozen=True, slots=True)
class Stopped:
    """A resource that an administrator has stopped or keeps unpromoted. `by` says who and when, if the history shows it."""

    id: str
    state: str
    by: str


@dataclass(frozen=True, slots=True)
class IpHoldingPeriod:
    """A period during which one node held a failover IP."""

    node: str
    from_us: int
    until_us: int


@dataclass(frozen=True, slots=True)
class FailoverIpView:
    """A failover IP as the web interface shows it.

    `since_us` is the time of the IP's last change: when its current nodes took it over, or when it went down if no node holds
    it. `since_us` is 0 if that time is unknown. `route` says where a provider routes the IP, if one does.
    """

    id: str
    address: str
    holders: tuple[str, ...]
    tone: str
    since_us: int
    spans: tuple[IpHoldingPeriod, ...]
    route: str = ""
    is_unknown: bool = False


@dataclass(frozen=True, slots=True)
class ClusterView:
    """The data of the web interface's overview page.

    If this node is cut off from the others, `apart` is a notice that explains why their displayed state may be stale.
    """

    cluster: str
    here: str
    now_us: int
    as_of: str
    addresses: tuple[FailoverIpView, ...]
    headline: str
    tone: str
    apart: str
    stopped: tuple[Stopped, ...]
    troubles: tuple[ProblemView, ...]
    services: tuple[ServiceView, ...]
    nodes: tuple[NodeView, ...]
    failovers: tuple[tuple[str, Failover], ...]
    """The recent failovers as (formatted time, failover) pairs, newest first."""
    recorded_from_us: int
    omits_older_events: bool
    """True if the event history was cut off at HISTORY_ENTRIES_MAX entries, so that older events may exist but are not shown."""
    events: tuple[EventLine, ...]
    """The recent events, newest first."""
    in_maintenance: bool
    has_record: bool
    down_since_us: tuple[tuple[str, int], ...] = ()
    """The resources that should run and are down now, each with the beginning of its outage."""
    proof: str = ""
    is_at_risk: bool = False
    """True if a service is predicted to suffer should a host fail. The field `proof` describes the prediction for the user."""
    witnesses: tuple[NodeView, ...] = ()
    databases: tuple[Overview, ...] = ()
    entries: tuple[Entry, ...] = ()
    """The event history from which the view was built, oldest first."""


@dataclass(frozen=True, slots=True)
class ViewApiReplies:
    """The daemons' API replies from which the web interface builds the cluster state that it displays.

    `engine` is None if the membership engine offers no status. `entries` is None if the user may not read the event history.
    `is_stale` means that the status section of `cib` is outdated, although its configuration is current.
    """

    status: StatusReply
    cib: etree._Element
    engine: Mapping[str, Any] | None
    entries: tuple[Entry, ...] | None
    is_stale: bool = False

    def current_cib(self) -> etree._Element:
        """Return the CIB, or raise StaleCibStatusError if its status section is outdated."""
        if self.is_stale:
            raise StaleCibStatusError
        return self.cib


class StaleCibStatusError(Exception):
    """Raised if the page needs the CIB's status section, but the cached copy is outdated. The caller must fetch the CIB again."""


def build_cluster_view(sources: ViewApiReplies, clock: TimeFormatter, *, is_failing_over: bool = False) -> ClusterView:
    """Build the cluster state that the web interface shows from the daemons' replies.

    During a failover, the lost node's return is not simulated. That would triple the time of a refresh, while the user waits
    for the result and the manager needs the processor.

    Raise Malformed for an invalid status, and StaleCibStatusError if the CIB must be fetched again.
    """
    status = sources.status
    facts = Facts(status, sources.engine, sources.current_cib, skips_failback=is_failing_over)
    situation, found = facts.situation, find_problems(facts)
    silent = silent_nodes(found)
    services = _build_service_views(situation, sources.cib, silent)
    problems = [each for each in found if not each.under_way]
    troubles = tuple(ProblemView(each, clock(each.failed_at_s * US_PER_S) if each.failed_at_s else "") for each in problems)
    lapses = {lapse["resource"]: lapse["text"] for lapse in unserved_addresses(status, situation)}
    entries = sources.entries or ()
    record, now_us = OutageRecord(entries), int(status["now_s"]) * US_PER_S
    # The cluster status gives the time only in whole seconds, so the newest history entry may seem to lie in the future.
    # In that case, use the entry's time as the current time.
    now_us = max(now_us, *(entry.at_us for entry in entries[-1:]), 0)
    view = ClusterView(
        cluster=cluster_option(situation, "cluster-name") or str((sources.engine or {}).get("cluster_name", "")),
        here=str(status["local_node"]),
        now_us=now_us,
        as_of=clock(now_us),
        addresses=tuple(
            _with_lapse(_with_route(each, status), lapses.get(each.id, ""), record)
            for each in _address_views(services, situation, sources.cib, record, now_us)
        ),
        headline=cluster_status_headline(status, situation, found),
        tone=_overall_status_severity(services, found),
        apart=_isolation_notice(status, situation, facts.engine) if is_local_node_isolated(status, situation) else "",
        stopped=_stopped_resources(services, entries, clock),
        troubles=troubles,
        services=services,
        nodes=tuple(_node_view(node, status, sources.engine, silent) for node in sorted_nodes(situation)),
        failovers=tuple((clock(item.entry.at_us), item) for item in reversed(failovers(record))),
        recorded_from_us=entries[0].at_us if entries else now_us,
        omits_older_events=len(entries) >= HISTORY_ENTRIES_MAX,
        events=event_lines(fold_events(without_duplicates(entries))[: -EVENTS_MAX - 1 : -1], clock),
        in_maintenance=cluster_option(situation, "maintenance-mode") == "true",
        has_record=sources.entries is not None,
        down_since_us=tuple(_current_outages(services, situation, record)),
        proof=failure_prediction_line(status),
        is_at_risk=any(kind == "host" for kind, *_ in (status.get("proof") or {}).get("harms", ())),
        witnesses=tuple(_witness_view(peer) for peer in (sources.engine or {}).get("peers", ()) if peer.get("is_witness")),
        databases=tuple(server_overviews(status, situation)),
        entries=entries,
    )
    return _without_alarm(view) if is_only_changing(found) else view


def _without_alarm(view: ClusterView) -> ClusterView:
    """Return the view of a cluster that is ending all its outages by itself. What is down still says so, but is not red."""
    services = tuple(replace(each, tone=NOTE) if each.tone == BAD else each for each in view.services)
    addresses = tuple(replace(each, tone=NOTE) if each.tone == BAD and len(each.holders) < 2 else each for each in view.addresses)
    return replace(view, tone=NOTE, services=services, addresses=addresses)


def _current_outages(
    services: Sequence[ServiceView], situation: ObservedClusterState, record: OutageRecord
) -> Iterator[tuple[str, int]]:
    troubled = {service.id for service in services if service.tone == BAD}
    clones = (top for top in situation.resources if top.kind == "clone" and top.id in troubled)
    for name in sorted(troubled | {part.id.partition(":")[0] for part in all_primitives(clones)}):
        if since_us := record.down_since_us(name):
            yield name, since_us


def _address_views(
    services: Sequence[ServiceView],
    situation: ObservedClusterState,
    root: etree._Element,
    record: OutageRecord,
    now_us: int,
) -> Iterator[FailoverIpView]:
    """Yield the display data of each failover IP, starting with those that have a problem."""
    addresses = failover_ips_by_resource(root)
    starts = {(op.resource, op.node): op.last_rc_change_s for op in situation.operations if op.task == "start" and not op.rc}
    entries_by_resource: dict[str, list[Entry]] = {}
    for entry in record.entries:
        if entry.kind in ("taken", "served", "released"):
            entries_by_resource.setdefault(str(entry.facts.get("resource")), []).append(entry)
    for service in sorted((each for each in services if each.id in addresses), key=lambda each: each.tone != BAD):
        holders = () if service.is_suspended else service.nodes
        spans = _periods_on_each_node(entries_by_resource.get(service.id, ()), now_us)
        if not holders:
            since_us = record.down_since_us(service.id)
            spans = [replace(span, until_us=min(span.until_us, since_us or now_us)) for span in spans]
        elif spans and spans[-1].node in holders and spans[-1].until_us == now_us:
            since_us = spans[-1].from_us
        else:  # The event history does not show when this node took the IP, so use its last start.
            since_us = starts.get((service.id, holders[0]), 0) * US_PER_S
            spans += [IpHoldingPeriod(holders[0], since_us, now_us)] if since_us else []
        tone = service.tone if len(holders) < 2 else BAD
        yield FailoverIpView(service.id, addresses[service.id], holders, tone, since_us, tuple(spans), "", service.is_unknown)


def _with_route(view: FailoverIpView, status: StatusReply) -> FailoverIpView:
    route = next((each for each in status.get("routes", ()) if each["resource"] == view.id), None)
    if route is None:
        return view
    return replace(view, route=route["text"], tone=BAD if route in misrouted_addresses(status) else view.tone)


def _with_lapse(view: FailoverIpView, reason: str, record: OutageRecord) -> FailoverIpView:
    """Mark an address whose holder does not serve for this `reason`, and end its last period where the outage began."""
    if not reason:
        return view
    since_us, _ = record.current_outage(view.id)
    spans = tuple(replace(span, until_us=min(span.until_us, since_us)) for span in view.spans) if since_us else view.spans
    return replace(view, tone=BAD, spans=spans, route=view.route or f"not served: {reason}")


def _periods_on_each_node(entries: Sequence[Entry], now_us: int) -> list[IpHoldingPeriod]:
    """Return the periods during which each node served a resource, oldest first. `entries` are its starts and stops."""
    spans: list[IpHoldingPeriod] = []
    for entry in entries:
        node, gap_ms = str(entry.facts.get("on", entry.node)), entry.facts.get("unserved_ms")
        if spans and (entry.kind != "released" or spans[-1].node == node):
            ended_us = entry.at_us - (int(gap_ms * US_PER_MS) if isinstance(gap_ms, int | float) else 0)
            spans[-1] = replace(spans[-1], until_us=min(spans[-1].until_us, ended_us))
        if entry.kind != "released":
            spans.append(IpHoldingPeriod(node, entry.at_us, now_us))
    return spans


def _overall_status_severity(services: Sequence[ServiceView], findings: Sequence[Finding]) -> str:
    """Return BAD whenever `crm doctor` says CRITICAL."""
    if any(each.is_outage for each in findings):
        return BAD
    if findings or any(service.in_maintenance for service in services):
        return NOTE
    return OFF if any(service.is_held_back for service in services) else GOOD


def _stopped_resources(services: Sequence[ServiceView], entries: Sequence[Entry], clock: TimeFormatter) -> tuple[Stopped, ...]:
    """Return the resources that an administrator has stopped or keeps unpromoted, each with who did so and when."""
    by = {}
    for entry in entries:
        for change in entry.facts.get("changes", ()) if entry.kind == "configuration" else ():
            name = resource_with_new_target_role(str(change))
            if name is not None:
                by[name] = f"{entry.facts.get('user', 'somebody')}, {clock(entry.at_us)}"
    off = [service for service in services if service.is_held_back]
    return tuple(Stopped(each.id, "not promoted" if each.nodes else "stopped", by.get(each.id, "")) for each in off)


def _isolation_notice(status: StatusReply, situation: ObservedClusterState, engine: EngineFacts) -> str:
    """Return the notice that this node is cut off, and that the page may therefore show outdated states of other nodes."""
    here = str(status["local_node"])
    if status["local_state"] != "active":
        return f"{here} is not in the cluster right now. This page shows the last state that it knew."
    others = [node for node in situation.nodes if node.kind == "member" and node.name != here]
    back = [node.name for node in others if node.id in _reachable_node_ids(engine)]
    if back:
        return f"{here} can reach {english_list(back)} again, but does not know yet what runs there."
    reason = str(status["quorum_reason"])
    reason = replace_node_ids_with_names(reason, {node.id: node.name for node in situation.nodes})
    why = f" ({reason})" if reason and not status["quorate"] else ""
    return f"{here} hears no other node{why}. Either they are down, or {here} is cut off and cannot see what they are doing."


def _reachable_node_ids(engine: EngineFacts) -> set[str]:
    """Return the ids of the nodes from which this node receives traffic, whether they are members or not."""
    heard = {str(peer.node) for peer in engine.peers if any(is_up for _, is_up in peer.links)}
    return heard | seconds_until_rejoin_by_node_id(engine).keys()


def _node_view(node: NodeStatus, status: StatusReply, engine: Mapping[str, Any] | None, silent: Collection[str]) -> NodeView:
    peer = next((peer for peer in (engine or {}).get("peers", ()) if str(peer["node"]) == node.id), None)
    state = node_state(node)
    tone = BAD if node.unclean or not node.online else NOTE if state != "online" or node.health != "green" else GOOD
    if node.name in silent:
        state, tone = "does not answer", BAD
    if node.health != "green":
        state += f", health {node.health}"
    return NodeView(
        name=node.name,
        state=state,
        tone=tone,
        is_here=node.name == status["local_node"],
        running=node.resources_running,
        links=_link_states(peer) if peer else (),
        round_trip_ms=_round_trip_ms(peer) if peer else 0.0,
    )


def _witness_view(peer: Mapping[str, Any]) -> NodeView:
    state, tone = ("online", GOOD) if peer["member"] else ("offline", BAD)
    links = _link_states(peer)[:1]  # A witness uses only the first link.
    return NodeView(str(peer["name"]), state, tone, is_here=False, running=0, links=links, round_trip_ms=_round_trip_ms(peer))


def _link_states(peer: Mapping[str, Any]) -> tuple[tuple[str, bool], ...]:
    return tuple((str(address), bool(is_up)) for address, is_up in peer["links"])


def _round_trip_ms(peer: Mapping[str, Any]) -> float:
    return round(int(peer["rtt_us"]) / 1000, 1)


@dataclass(frozen=True, slots=True)
class ServiceView:
    """A row of the service list: a resource, group, clone or bundle. Group members have `depth` 1.

    - `held`: the description of a manual move or ban that has not been cleared.
    - `should_run`: the service is not running, although nobody stopped it.
    - `is_held_back`: the service's own target-role keeps it stopped or unpromoted.
    - `is_disabled`: the target-role of the service or of its group keeps it stopped or unpromoted.
    - `is_suspended`: the cluster records the service as started on an isolated node, but it is not up there.
    - `is_unknown`: the service was last seen on a node that does not answer.
    - `is_serving`: the service is active, and neither failed, blocked, suspended nor unknown.
    - `parts`: the ids of the resources inside a group, clone or bundle.
    """

    id: str
    what: str
    state: str
    tone: str
    nodes: tuple[str, ...]
    depth: int = 0
    held: str = ""
    should_run: bool = False
    in_maintenance: bool = False
    is_suspended: bool = False
    is_disabled: bool = False
    is_held_back: bool = False
    is_unknown: bool = False
    is_serving: bool = False
    parts: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class ServiceListExtras:
    """What the service list shows besides each resource's state. All mappings are keyed by resource id.

    `addresses` holds the failover IPs, `held` describes manual moves and bans, `lacks` says why a service is unavailable,
    and `doubts` says why an active one may be.
    """

    addresses: Mapping[str, str]
    held: Mapping[str, str]
    lacks: Mapping[str, str]
    doubts: Mapping[str, str]


def _build_service_views(
    situation: ObservedClusterState, root: etree._Element, silent: Collection[str]
) -> tuple[ServiceView, ...]:
    """Return all resources in configuration order, each group followed by its members."""
    configured = ServiceListExtras(
        failover_ips_by_resource(root),
        _describe_manual_moves_and_bans(root),
        {lack.resource: lack.what for lack in unavailable_services(situation)},
        {each.resource: each.what for each in doubtful_services(situation, silent)},
    )
    return tuple(service for top in situation.resources for service in _service_view_with_members(top, situation, configured))


def _service_view_with_members(
    resource: ResourceStatus, situation: ObservedClusterState, extras: ServiceListExtras
) -> Iterator[ServiceView]:
    if resource.kind != "group":
        yield _build_service_view(resource, situation, extras)
        return

    members = [_build_service_view(member, situation, extras, resource) for member in resource.children]
    nodes = _active_nodes_of(resource)
    state = f"{'Started' if is_fully_active(resource) else 'Partly started' if nodes else 'Stopped'}{_format_node_list(nodes)}"
    if any(member.is_unknown for member in members):
        state = _describe_unknown_state(nodes)
    is_off = is_disabled(resource)
    yield ServiceView(
        resource.id,
        "group",
        f"{state} by an administrator" if is_off and not nodes else state,
        max((member.tone for member in members), key=STATUS_SEVERITIES.index, default=GOOD),
        nodes,
        held=extras.held.get(resource.id, ""),
        in_maintenance=resource.maintenance,
        is_disabled=is_off,
        is_held_back=is_off,
        parts=_ids_inside(resource),
    )
    yield from members


def _build_service_view(
    resource: ResourceStatus, situation: ObservedClusterState, extras: ServiceListExtras, group: ResourceStatus | None = None
) -> ServiceView:
    nodes, found = _active_nodes_of(resource), all_primitives([resource])
    is_suspended = any(nodes_with_suspended_ip(leaf.id, situation) for leaf in found)
    is_off = any(map(is_disabled, (resource, *found)))
    marks = _state_flags(resource)
    if nodes and resource.children and (left := _nodes_left_after_failure(resource, situation)):
        marks.append(f"failed{_format_node_list(left)}")
    lack, doubt = extras.lacks.get(resource.id, ""), extras.doubts.get(resource.id, "")
    if is_suspended:
        state = f"Not served{_format_node_list(nodes)}: suspended"
    else:
        state = _describe_unknown_state(nodes) if doubt == UNKNOWN else _describe_resource_state(resource, marks, is_off=is_off)
    return ServiceView(
        resource.id,
        extras.addresses.get(resource.id) or (resource.kind if resource.kind in _CONTAINER_KINDS else resource.agent),
        state,
        BAD if is_suspended or lack or doubt else _resource_severity(resource, has_marks=bool(marks), is_off=is_off),
        nodes,
        0 if group is None else 1,
        extras.held.get(resource.id, ""),
        should_run=lack == NOWHERE,
        in_maintenance=resource.maintenance,
        is_suspended=is_suspended,
        is_disabled=is_off,
        is_held_back=is_off and not (group is not None and is_disabled(group)),
        is_unknown=doubt == UNKNOWN,
        is_serving=bool(nodes) and not (is_suspended or lack or doubt),
        parts=_ids_inside(resource),
    )


def _describe_unknown_state(nodes: Sequence[str]) -> str:
    return f"Unknown: last seen{_format_node_list(nodes)}"


def _ids_inside(resource: ResourceStatus) -> tuple[str, ...]:
    inside = (name for child in resource.children for name in (child.id.partition(":")[0], *_ids_inside(child)))
    return tuple(dict.fromkeys(inside))


def _nodes_left_after_failure(clone: ResourceStatus, situation: ObservedClusterState) -> list[str]:
    """Return the nodes on which a member of the clone has failed, and does not run now."""
    running = {(leaf.id.partition(":")[0], node) for leaf in all_primitives([clone]) for node in leaf.nodes}
    failed = {(each.resource.partition(":")[0], each.node) for each in situation.failures}
    members = _ids_inside(clone)
    return sorted({node for name, node in failed - running if name in members})


def _state_flags(resource: ResourceStatus) -> list[str]:
    """Return the flags shown in parentheses after a resource's state, such as FAILED."""
    found = all_primitives([resource])
    marks = [*dict.fromkeys(mark for leaf in found for mark in resource_state_flags(leaf, None, " ".join(leaf.nodes)))]
    marks = [mark for mark in marks if mark != "disabled" or _active_nodes_of(resource)]
    return [*marks, "FAILED"] if any(leaf.failed for leaf in found) else marks


def _describe_resource_state(resource: ResourceStatus, flags: Sequence[str], *, is_off: bool) -> str:
    """Describe a resource's state by listing each role with its nodes."""
    found = all_primitives([resource])
    parts = []
    for role in dict.fromkeys([*_ACTIVE_ROLES, *(leaf.role for leaf in found)]):
        nodes = tuple(dict.fromkeys(node for leaf in found if leaf.role == role for node in leaf.nodes))
        if nodes:
            parts.append(role + _format_node_list(nodes))
    stopped = "Stopped by an administrator" if is_off else "Stopped"
    return ", ".join(parts or [stopped]) + (f" ({', '.join(flags)})" if flags else "")


def _resource_severity(resource: ResourceStatus, *, has_marks: bool, is_off: bool) -> str:
    found = all_primitives([resource])
    if any(leaf.failed or leaf.blocked for leaf in found):
        return BAD
    if not is_partly_active(resource):
        return OFF  # Whether that is an outage is decided in diagnosis/findings/outages.py.
    is_steady = all(leaf.role in (*_ACTIVE_ROLES, "Stopped") for leaf in found)
    return NOTE if has_marks or not is_steady else OFF if is_off else GOOD


def _active_nodes_of(resource: ResourceStatus) -> tuple[str, ...]:
    return tuple(dict.fromkeys(node for leaf in all_primitives([resource]) for node in leaf.nodes))


def _format_node_list(nodes: Sequence[str]) -> str:
    return f" on {', '.join(nodes)}" if nodes else ""


def _describe_manual_moves_and_bans(root: etree._Element) -> dict[str, str]:
    """Return, by resource id, a description of the constraints that `crm resource move` and `ban` have left in the CIB."""
    found: dict[str, str] = {}
    for item in move_and_ban_constraints(root.find("configuration/constraints")):
        resource, text = item.resource, f"{'moved to' if item.is_move else 'banned from'} {item.node} by hand"
        found[resource] = f"{found[resource]}; {text}" if resource in found else text
    return found
