"""Handlers for the verbs that concern this host's history, log, network and alert agents.

They check the request, and leave the answer to the observers or the runtime.
"""

from __future__ import annotations

from standfast.base.ids import NODES_MAX, NodeId
from standfast.base.report import Refused, error
from standfast.base.unknown_names import did_you_mean, no_such_resource
from standfast.compat import alert_calls
from standfast.controller import cib_queries
from standfast.controller.exchange import resource_log
from standfast.controller.node_effects import FiguresQuery, HistoryQuery, LogQuery, TrafficQuery
from standfast.controller.observers.observer_effects import AlertTestRequested, DrillReported
from standfast.controller.requests.tool_requests import ApiRequest, usage_error
from standfast.history.history_entries import ENTRIES_MAX

DEFAULT_HISTORY_LIMIT = 1000
_END_OF_TIME_US = 2**62


def read_history(request: ApiRequest) -> None:
    request.require_admin("read the history")
    limit = min(request.fields.get("limit", DEFAULT_HISTORY_LIMIT), ENTRIES_MAX)
    request.answer_from_host(
        HistoryQuery(request.fields.get("since_us", 0), request.fields.get("until_us", _END_OF_TIME_US), limit)
    )


def add_to_history(request: ApiRequest) -> None:
    request.require_admin("add to the history")
    kind = request.text_argument("kind")
    if kind not in ("drill", "drill-move") or "facts" not in request.fields:
        raise usage_error("kind", "drill or drill-move is needed, with facts")
    request.out.add(DrillReported(kind, request.fields["facts"]))
    request.answer()


def look_at_network(request: ApiRequest) -> None:
    hosts = tuple(request.fields.get("hosts", ())[:NODES_MAX])
    request.answer_from_host(TrafficQuery(hosts, request.fields.get("port", 0), waits=bool(request.fields.get("wait"))))


def read_figures(request: ApiRequest) -> None:
    request.answer_from_host(FiguresQuery())


def read_resource_log(request: ApiRequest) -> None:
    request.require_admin("read the log")
    resource = request.text_argument("resource")
    if not resource_log.log_search_terms_for_resource(request.cib.root, resource):
        raise no_such_resource("cib.no-such-resource", resource, sorted(cib_queries.resource_ids(request.cib.root)))
    request.answer_from_host(LogQuery(resource, _member_with_readable_log(request), request.flag_argument("output")))


def ping_manager(request: ApiRequest) -> None:
    """Ask a member for the log lines about no resource. Every release answers that at once, without reading its disk."""
    request.answer_from_host(LogQuery("", _named_member(request)))


def read_networks(request: ApiRequest) -> None:
    request.answer_from_host(LogQuery("", _named_member(request), wants_networks=True))


def _named_member(request: ApiRequest) -> NodeId:
    managers, name = request.managers, request.text_argument("node")
    node = next((member for member in managers.members if managers.name(member) == name), None)
    if node is None:
        raise usage_error("node", "the name of a member is needed")
    return node


def _member_with_readable_log(request: ApiRequest) -> NodeId:
    managers = request.managers
    name = request.text_argument("node")
    if name in ("", managers.name(managers.local)):
        return managers.local
    node = next((member for member in managers.members if managers.name(member) == name), None)
    if node is None:
        raise resource_log.unreadable_log_error(name, "it is not a member of the cluster")
    if node not in managers.present_node_ids:
        raise resource_log.unreadable_log_error(name, "its manager is down")
    return node


def send_test_alert(request: ApiRequest) -> None:
    request.require_admin("send alerts")
    alert = request.text_argument("alert")
    known = list(dict.fromkeys(agent.id for agent in alert_calls.agents(request.cib.root)))
    if not known:
        raise Refused(error("alert.none", "no alert is configured and enabled", "", "crm configure help alert"))
    if alert and alert not in known:
        remedy = did_you_mean(alert, known, "crm configure show type:alert")
        raise Refused(error("alert.unknown", f"there is no enabled alert {alert}", "", remedy))
    request.out.add(AlertTestRequested(request.asker, alert, request.user))
