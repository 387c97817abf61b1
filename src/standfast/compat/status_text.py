"""Renders the `status` reply as the text of Pacemaker 2.1.5's `crm_mon`, and that text as an HTML page. No I/O.

Users and scripts rely on the exact words, order and indentation (lib/pengine/pe_output.c, native.c, group.c, clone.c).
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import TYPE_CHECKING, Any

from standfast.api.status_json import cluster_state_from_json
from standfast.base.cib_values import INFINITY, escape_xml
from standfast.base.cluster_status import Ban, FailCount, NodeStatus, ObservedClusterState, OperationStatus
from standfast.base.exit_reasons import ReasonCode
from standfast.base.node_attributes import resource_of_failure_attribute
from standfast.base.operations import OpStatus
from standfast.compat.date_text import DateFormatter, ctime_text, iso_text
from standfast.compat.exit_codes import exec_status_text, interval_text, is_probe_failure_treated_as_stopped, ocf_exit_code_text
from standfast.compat.status_sections import Ticket, ticket_line
from standfast.compat.status_sections import fencing_history_sections as fencing_sections
from standfast.compat.status_text_parts import (
    CRM_STATUS_DISPLAY_OPTIONS,
    BulletListBuilder,
    StatusDisplayOptions,
    cluster_option,
    expand_node_and_resource_filters,
    is_resource_history_shown,
    maintenance_notice,
    matches_node_filter,
    matches_resource_filter,
    pluralized_count,
    section,
    sorted_nodes,
    strip_instance_number,
)
from standfast.compat.status_text_resources import all_primitives, display_name, nodes_section, resources_section

if TYPE_CHECKING:
    from standfast.base.status_reply import StatusReply

PACEMAKERD_TEXT_BY_LOCAL_STATE = {
    "starting": "Pacemaker daemons are starting",
    "joining": "Pacemaker daemons are starting",
    "stopping": "Pacemaker daemons are shutting down",
}
_NODE_STATE_ATTRIBUTES = ("shutdown", "terminate", "standby")
_STATUSES_WITH_EXIT_CODE = (OpStatus.DONE, OpStatus.ERROR_HARD, OpStatus.ERROR_FATAL)
"""The agent has run in all of these. The two errors only say from which nodes the resource is banned."""


def render_status_text(
    status: StatusReply, view: StatusDisplayOptions = CRM_STATUS_DISPLAY_OPTIONS, date: DateFormatter = ctime_text
) -> str:
    """Return crm_mon's text for a `status` reply (api/api_protocol.py). Raise Malformed if the reply is invalid."""
    situation = cluster_state_from_json(status["situation"])
    view = expand_node_and_resource_filters(view, situation)
    sections = [_cluster_summary_lines(status, situation, view, date)]
    if view.nodes:
        sections.append(nodes_section(situation, view, status.get("remarks", ())))
    if view.resources:
        sections.append(resources_section(situation, view))
    if view.attributes:
        sections.append(attributes_section(situation, view))
    if view.operations or view.fail_counts:
        sections.append(history_section(situation, view, date))
    if view.failures:
        sections.append(failures_section(situation, view, date))
    if view.fencing:
        sections += [section(title, lines) for title, lines in fencing_sections(status.get("fencing", ()), view.fencing)]
    if view.tickets:
        tickets = (ticket_line(Ticket(name, dict(state)), date=date) for name, state in situation.tickets)
        sections.append(section("Tickets", [line.replace("\t", ": ", 1) for line in tickets]))
    if view.bans is not None:
        sections.append(section("Negative Location Constraints", list(_ban_lines(situation, view))))
    # The last two sections (changes that conflicted after a split, services that are down) do not exist in Pacemaker.
    # They come last so that they do not disturb scripts that parse the output.
    if view.failures:
        conflicts = [f"{each['text']}: {each['remedy']}" for each in status.get("conflicts", ())]
        sections.append(section("Conflicting Changes (made during a split)", conflicts))
    sections.append(section("Services That Are Down", [each.replace("\n", "\n    ") for each in status.get("outages", ())]))
    lines = "\n\n".join("\n".join(each) for each in sections if each)
    return lines + "\n" if lines else ""


VERDICT_PENDING_TEXT = "The verdict is being checked (crm what-if all)"


def failure_prediction_line(status: StatusReply) -> str:
    """Return the line of `crm status` that predicts what the next failure would do to the services, or "" if there is none.

    The prediction comes from diagnosis/failure_proof.py. `crm_mon` does not show it.
    """
    return str(mark_prediction_if_outdated(status.get("proof") or {}).get("text", ""))


def mark_prediction_if_outdated(prediction: dict[str, Any]) -> dict[str, Any]:
    """Return `prediction` (what the next failure would do), without its text if the cluster has changed since."""
    return prediction if prediction.get("is_current", True) else {**prediction, "text": VERDICT_PENDING_TEXT}


def render_one_line_status(status: StatusReply) -> tuple[str, bool]:
    """Return the one-line status of `crm_mon -s`, and whether the cluster is healthy."""
    situation = cluster_state_from_json(status["situation"])
    offline = [node.name for node in sorted_nodes(situation) if not node.online]
    online = [node for node in situation.nodes if node.online]
    if offline or not status["dc"]:
        words = [] if status["dc"] else ["No DC"]
        words += [" ".join(f"offline node: {name}" for name in offline)] if offline else []
        return f"CLUSTER WARN: {', '.join(words)}\n", False
    standby = sum(node.standby for node in online)
    maintenance = sum(node.maintenance and not node.standby for node in online)
    text = f"CLUSTER OK: {pluralized_count(len(online) - standby - maintenance, 'node')} online"
    text += f", {pluralized_count(standby, 'standby node')}" if standby else ""
    text += f", {pluralized_count(maintenance, 'maintenance node')}" if maintenance else ""
    return f"{text}, {pluralized_count(situation.instances, 'resource instance')} configured\n", True


# ---- summary ----------------------------------------------------------------------------------------------------------


def _cluster_summary_lines(
    status: StatusReply, situation: ObservedClusterState, view: StatusDisplayOptions, date: DateFormatter
) -> list[str]:
    page = BulletListBuilder()
    if view.daemon and view.headers:
        state = PACEMAKERD_TEXT_BY_LOCAL_STATE.get(status["local_state"], "Pacemaker is running")
        page.item(f"Status of pacemakerd: '{state}' (last updated {iso_text(int(status['now_s']))})")

    title = len(page.lines)
    page.begin("Cluster Summary")
    if view.shows_summary_part("stack"):
        page.item(f"Stack: {status['stack']}")
    # Like crm_mon, show the DC line whenever there is no DC, even if the user has excluded that line.
    if view.shows_summary_part("dc") or not status["dc"]:
        page.item(f"Current DC: {_current_dc_text(status, situation, view)}")
    if view.shows_summary_part("times"):
        page.item(f"Last updated: {date(int(status['now_s']))}")
        page.item(f"Last change:  {last_change_text(status)}")

    if view.shows_summary_part("counts"):
        page.item(f"{pluralized_count(len(situation.nodes), 'node')} configured")
        page.item(
            f"{pluralized_count(situation.instances, 'resource instance')} configured{_disabled_and_blocked_suffix(situation)}"
        )

    if status.get("device"):
        page.item(f"Quorum device: {status['device']}")
    for line in _cluster_option_lines(situation) if view.options else ():
        page.item(line)
    if len(page.lines) == title + 1:
        del page.lines[title]
    return page.lines + (maintenance_notice(situation) if view.shows_summary_part("maint-mode") else [])


def last_change_text(status: StatusReply) -> str:
    """Format the last configuration change as `DATE by USER via CLIENT on NODE`, omitting unknown parts."""
    text = str(status["last_change"])
    for word, value in (
        ("by", status["last_change_user"]),
        ("via", status["last_change_client"]),
        ("on", status["last_change_node"]),
    ):
        text += f" {word} {value}" if value else ""
    return text


def _current_dc_text(status: StatusReply, situation: ObservedClusterState, view: StatusDisplayOptions) -> str:
    node = next((node for node in situation.nodes if node.name == status["dc"]), None)
    if not status["dc"]:
        return "NONE"
    name = display_name(node, view) if node else status["dc"]
    mixed = "MIXED-VERSION " if has_mixed_versions(situation) else ""
    quorum = "with" if status["quorate"] else "WITHOUT"
    return f"{name} (version {status['dc_version'] or 'unknown'}) - {mixed}partition {quorum} quorum"


def has_mixed_versions(situation: ObservedClusterState) -> bool:
    """Return True if the online nodes report different feature sets."""
    found = {dict(node.attributes).get("#feature-set", "") for node in situation.nodes if node.online and node.kind == "member"}
    return len(found - {""}) > 1


def _disabled_and_blocked_suffix(situation: ObservedClusterState) -> str:
    disabled, blocked = situation.disabled, situation.blocked
    if disabled and blocked:
        return f" ({disabled} DISABLED, {blocked} BLOCKED from further action due to failure)"
    if disabled:
        return f" ({disabled} DISABLED)"
    return f" ({blocked} BLOCKED from further action due to failure)" if blocked else ""


def _cluster_option_lines(situation: ObservedClusterState) -> list[str]:
    policy = {
        "freeze": "Freeze resources",
        "demote": "Demote promotable resources and stop all other resources",
        "ignore": "Ignore",
        "suicide": "Suicide",
    }.get(cluster_option(situation, "no-quorum-policy"), "Stop ALL resources")
    return [
        f"STONITH of failed nodes {'enabled' if cluster_option(situation, 'fencing-enabled') == 'true' else 'disabled'}",
        f"Cluster is {'symmetric' if cluster_option(situation, 'symmetric-cluster') == 'true' else 'asymmetric'}",
        f"No quorum policy: {policy}",
    ]


# ---- attributes, history, failures ------------------------------------------------------------------------------------


def shown_attributes(node: NodeStatus) -> list[tuple[str, str]]:
    """Return the node's attributes sorted by name, without the cluster's internal ones."""
    return sorted((name, value) for name, value in node.attributes if not _is_internal_attribute(name))


def _is_internal_attribute(name: str) -> bool:
    """Return True for a node attribute that the cluster itself sets.

    Pacemaker also hides a user's attribute whose name merely starts with an internal name. Standfast shows such an attribute.
    """
    return name in _NODE_STATE_ATTRIBUTES or name.startswith("#") or bool(resource_of_failure_attribute(name))


def _connectivity_warning(value: str, expected: str | None) -> str:
    """Return a connectivity warning if a ping attribute is below its expected value, otherwise ""."""
    if expected is None:
        return ""
    reached, wanted = (int(text) if text.isdecimal() else 0 for text in (value, expected))
    if not reached:
        return "\t: Connectivity is lost"
    return f"\t: Connectivity is degraded (Expected={expected})" if reached < wanted else ""


def attributes_section(situation: ObservedClusterState, view: StatusDisplayOptions) -> list[str]:
    """Return the "Node Attributes" section for the online nodes, or no lines if they have no attributes."""
    page = BulletListBuilder()
    page.begin("Node Attributes")
    for node in sorted_nodes(situation):
        if node.online and matches_node_filter(view, node.name) and shown_attributes(node):
            page.begin(f"Node: {display_name(node, view)}")
            for name, value in shown_attributes(node):
                page.item(f"{name:<32}\t: {value:<10}{_connectivity_warning(value, dict(node.expected).get(name))}")
            page.end()
    return page.lines if len(page.lines) > 1 else []


def history_section(situation: ObservedClusterState, view: StatusDisplayOptions, date: DateFormatter) -> list[str]:
    """Return the section that lists the operation history, or only the fail counts, by node and resource."""
    page = BulletListBuilder()
    online = nodes_in_history_section(situation, view)
    if not online:
        return []

    page.begin("Operations" if view.operations else "Migration Summary")
    for node in online:
        before = len(page.lines)
        page.begin(f"Node: {display_name(node, view)}")
        for resource, operations in node_history(situation, node.name):
            count = fail_count(situation, resource, node.name)
            if not is_resource_history_shown(resource, situation, view) or not (view.operations or count.count):
                continue
            title = f"{resource}: {_fail_count_text(count, date)}"
            if not view.operations:
                page.item(title)
                continue
            page.begin(title)
            for operation in operations:
                page.item(_operation_history_line(operation, view, date))
            page.end()
        page.end()
        if len(page.lines) == before + 1:
            page.lines.pop()

    return page.lines


def nodes_in_history_section(situation: ObservedClusterState, view: StatusDisplayOptions) -> list[NodeStatus]:
    """Return the online nodes that `view` selects, in the order of the CIB's status section."""
    first = {operation.node: at for at, operation in reversed(list(enumerate(situation.operations)))}
    online = [node for node in situation.nodes if node.online and matches_node_filter(view, node.name)]
    return sorted(online, key=lambda node: first.get(node.name, len(first)))


def node_history(situation: ObservedClusterState, node: str) -> list[tuple[str, list[OperationStatus]]]:
    """Return a node's operations grouped by resource, in call order. Omit notifications and probes that found nothing."""
    found: dict[str, list[OperationStatus]] = {}
    for operation in situation.operations:
        is_absent = operation_display_name(operation) == "probe" and operation.rc == 7
        if operation.node == node and operation.task != "notify" and not is_absent:
            found.setdefault(operation.resource, []).append(operation)
    return [(resource, sorted(operations, key=call_id_sort_key)) for resource, operations in found.items()]


def call_id_sort_key(operation: OperationStatus) -> tuple[bool, int]:
    """Return a sort key by call id. A pending operation has no call id yet and sorts last."""
    return operation.call < 0, operation.call


def fail_count(situation: ObservedClusterState, resource: str, node: str) -> FailCount:
    """Return a resource's fail count on a node. If it never failed, return a zero count with its migration threshold."""
    for count in situation.fail_counts:
        if strip_instance_number(count.resource) == strip_instance_number(resource) and count.node == node:
            return count
    meta = next(
        (
            dict(leaf.meta)
            for leaf in all_primitives(situation.resources)
            if strip_instance_number(leaf.id) == strip_instance_number(resource)
        ),
        {},
    )
    text = meta.get("migration-threshold", "")
    return FailCount(resource, node, 0, int(text) if text.isdecimal() else INFINITY, 0)


def _fail_count_text(count: FailCount, format_date: DateFormatter) -> str:
    """Format a fail count as `migration-threshold=N fail-count=N last-failure='DATE'`."""
    text = f"migration-threshold={count.threshold}"
    text += f" fail-count={count.count}" if count.count else ""
    return text + (f" last-failure='{format_date(count.last_failure_s)}'" if count.last_failure_s else "")


def operation_display_name(operation: OperationStatus) -> str:
    """Return the operation's display name: "probe" for a monitor without an interval, otherwise its task."""
    return "probe" if operation.task == "monitor" and not operation.interval_ms else operation.task


def _operation_history_line(operation: OperationStatus, view: StatusDisplayOptions, date: DateFormatter) -> str:
    interval = f' interval="{operation.interval_ms}ms"' if operation.interval_ms else ""
    if not view.timing:
        return f"({operation.call}) {operation_display_name(operation)}" + (f":{interval}" if interval else "")
    changed = f' last-rc-change="{date(operation.last_rc_change_s)}"' if operation.last_rc_change_s else ""
    spent = "" if operation.exec_ms is None else f' exec-time="{operation.exec_ms}ms"'
    spent += "" if operation.queue_ms is None else f' queue-time="{operation.queue_ms}ms"'
    result = f"rc={operation.rc} ({ocf_exit_code_text(operation.rc)})"
    return f"({operation.call}) {operation_display_name(operation)}:{interval}{changed}{spent} {result}"


def shown_failures(situation: ObservedClusterState, view: StatusDisplayOptions) -> list[OperationStatus]:
    """Return the failed operations that `view` selects, except probes that found the software not installed."""
    return [
        operation
        for operation in situation.failures
        if not is_probe_failure_treated_as_stopped(operation.task, operation.interval_ms, operation.rc, operation.status)
        and matches_node_filter(view, operation.node)
        and matches_resource_filter(view, operation.resource)
    ]


def failures_section(situation: ObservedClusterState, view: StatusDisplayOptions, date: DateFormatter) -> list[str]:
    """Return the "Failed Resource Actions" section, or no lines if nothing has failed."""
    line = _detailed_failure_line if view.detail else _plain_language_failure_line
    return section("Failed Resource Actions", [line(operation, date) for operation in shown_failures(situation, view)])


def _plain_language_failure_line(operation: OperationStatus, date: DateFormatter) -> str:
    interval = f"{interval_text(operation.interval_ms)}-interval " if operation.interval_ms else ""
    text = f"{_operation_resource_name(operation)} {interval}{operation_display_name(operation)} on {operation.node}"
    if not {ReasonCode.CHECK_FAILED, ReasonCode.NOTIFY_FAILED}.isdisjoint(operation.parsed_exit_reason.codes):
        text += f" reports that {operation.exit_reason}"  # The exit code "degraded" only carries that reason.
    elif operation.status in _STATUSES_WITH_EXIT_CODE:
        text += f" returned '{ocf_exit_code_text(operation.rc)}'" + (
            f" ({operation.exit_reason})" if operation.exit_reason else ""
        )
    else:
        reason = f": {operation.exit_reason}" if operation.exit_reason else ""
        text += f" could not be executed ({exec_status_text(operation.status)}{reason})"
    text += f" at {date(operation.last_rc_change_s)}" if operation.last_rc_change_s else ""
    return text + (f" after {interval_text(operation.exec_ms)}" if operation.exec_ms and operation.exec_ms > 0 else "")


def _operation_resource_name(operation: OperationStatus) -> str:
    """Return the name of the operation's resource. An instance of a globally unique clone keeps its number, as in `ip:1`."""
    tail = f"_{operation.task}_{operation.interval_ms}"
    return operation.key.removesuffix(tail) if operation.key.endswith(tail) else strip_instance_number(operation.resource)


def _detailed_failure_line(operation: OperationStatus, date: DateFormatter) -> str:
    key = operation.key or f"{operation.resource}_{operation.task}_{operation.interval_ms}"
    text = f"{key} on {operation.node} '{ocf_exit_code_text(operation.rc)}' ({operation.rc}): call={operation.call}"
    text += f", status='{exec_status_text(operation.status)}'"
    text += f", exitreason='{operation.exit_reason}'" if operation.exit_reason else ""
    text += f", last-rc-change='{date(operation.last_rc_change_s)}'" if operation.last_rc_change_s else ""
    text += "" if operation.queue_ms is None else f", queued={operation.queue_ms}ms"
    return text + ("" if operation.exec_ms is None else f", exec={operation.exec_ms}ms")


def _ban_lines(situation: ObservedClusterState, view: StatusDisplayOptions) -> Iterator[str]:
    names = {node.name: display_name(node, view) for node in situation.nodes}
    for ban in shown_bans(situation, view):
        role = "as promoted role " if ban.promoted_only else ""
        yield f"{ban.id}\tprevents {ban.resource} from running {role}on {names.get(ban.node, ban.node)}"


def shown_bans(situation: ObservedClusterState, view: StatusDisplayOptions) -> list[Ban]:
    """Return the bans that match the id prefix and the resource filter in the display options `view`."""
    return [
        ban
        for ban in situation.bans
        if ban.id.startswith(view.bans or "") and is_resource_history_shown(ban.resource, situation, view)
    ]


# ---- HTML ------------------------------------------------------------------------------------------------------------


DEFAULT_HTML_TITLE = "Cluster Status"
_HTML_STYLESHEET = (
    "body{font:15px/1.5 sans-serif;margin:2em auto;max-width:60em;padding:0 1em}h2{font-size:1.1em;margin:1.5em 0 0}"
    "ul{margin:0;padding-left:1.5em}.good{color:#07702c}.bad{color:#b3261e;font-weight:bold}.note{color:#8a5a00}"
)
_HIGHLIGHTED_WORDS = (
    ("bad", "OFFLINE|UNCLEAN|FAILED|ORPHANED|Stopped|blocked|DISABLED|WITHOUT quorum|pending"),
    ("note", "standby|maintenance|unmanaged|disabled|Starting|Stopping|Promoting|Demoting|Migrating"),
    ("good", "GuestOnline|RemoteOnline|Online|online|Started|Promoted|Unpromoted"),
)
_HIGHLIGHT_PATTERN = re.compile("|".join(rf"\b(?P<{name}>{words})\b" for name, words in _HIGHLIGHTED_WORDS))


def render_html(text: str, refresh_s: int = 0, title: str = DEFAULT_HTML_TITLE, stylesheet: str = "") -> str:
    """Convert the text from `render_status_text` to an HTML page. If `refresh_s` is set, the page reloads at that interval."""
    refresh = f'<meta http-equiv="refresh" content="{refresh_s}">' if refresh_s else ""
    head = f'<meta charset="utf-8">{refresh}<title>{escape_xml(title)}</title><style>{_HTML_STYLESHEET}</style>'
    if stylesheet:
        head += f'<link rel="stylesheet" href="{escape_xml(stylesheet)}">'
    return f"<!DOCTYPE html>\n<html>\n<head>{head}</head>\n<body>\n{''.join(_html_body(text))}</body>\n</html>\n"


def _html_body(text: str) -> Iterator[str]:
    level = 0
    for line in text.splitlines():
        start = line.lstrip()
        depth = (len(line) - len(start)) // 2 if start.startswith("* ") else 0
        while level > depth:
            yield "</li></ul>\n"
            level -= 1
        if not start:
            continue
        if not depth:
            yield (
                f"<h2>{_highlight_status_words(start.removesuffix(':'))}</h2>\n"
                if start.endswith(":")
                else f"<p>{_highlight_status_words(start)}</p>\n"
            )
            continue
        yield "</li>\n" if level == depth else ""
        while level < depth:
            yield "<ul>"
            level += 1
        yield f"<li>{_highlight_status_words(start.removeprefix('* '))}"
    yield "</li></ul>\n" * level


def _highlight_status_words(text: str) -> str:
    safe = text.replace("&", "&amp;").replace("<", "&lt;").replace(">", "&gt;")
    return _HIGHLIGHT_PATTERN.sub(lambda found: f'<span class="{found.lastgroup}">{found.group()}</span>', safe)
