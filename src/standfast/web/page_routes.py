"""The routes of the web page: log-in, the views of the cluster, and the news that keep them current.

The routes that change the cluster are in change_routes.py. Permissions are enforced by the manager.
"""

from __future__ import annotations

import asyncio
import json
from collections.abc import Awaitable, Callable
from dataclasses import replace
from hmac import compare_digest
from pathlib import Path

from standfast.base.report import Refused, error
from standfast.history.failover_list import entries_around_failover, failovers, find_by_number_or_id
from standfast.history.folded_events import fold_events
from standfast.history.history_text import without_duplicates
from standfast.web import change_routes, crm_commands, detail_html
from standfast.web.cluster_html import browser_tab_title, history_page, render_overview_columns, render_unknown_state
from standfast.web.cluster_view import ClusterView
from standfast.web.constraint_list import constraints_page
from standfast.web.http_server import PLAIN_TEXT_CONTENT_TYPE, PageRequest, Response
from standfast.web.page_frame import Html, PageVisitor, event_lines, page
from standfast.web.resource_logs import fetch_resource_logs
from standfast.web.user_access import SESSION_S, LoggedInUser, LoginStore, is_whole_ticket

FAILED_LOGIN_DELAY_S = 1.0
"""How long the web server delays its response to a wrong log-in ticket, to slow down guessing."""
RESOURCE_PAGE_EVENTS_MAX = 12
FILES = {"/page.css": "text/css; charset=utf-8", "/page.js": "text/javascript; charset=utf-8"}
_PACKAGE_DIR = Path(__file__).parent

LOGGED_OUT_TEXT = "You have logged out, or your log-in has ended."
MANAGER_GONE_TEXT = "The cluster's manager on this node has stopped or restarted."

_ViewRenderer = Callable[[PageRequest, LoggedInUser, ClusterView, str], Awaitable[tuple[str, Html]]]
"""Returns the title and the content of a view. Its last argument is the name in the view's path, if there is one."""


class PageRoutes:
    """Authenticates each request and routes it to its page."""

    def __init__(self, logins: LoginStore[LoggedInUser], now_s: Callable[[], float], *, is_secure: bool) -> None:
        """Set up the request handlers. `now_s` is a monotonic clock, and `is_secure` is True if the pages are served over TLS."""
        self._logins = logins
        self._now_s = now_s
        self._is_secure = is_secure
        self._files = {path: (_PACKAGE_DIR / path[1:]).read_bytes() for path in FILES}

    async def answer(self, request: PageRequest) -> Response:
        if request.method == "GET" and request.path in FILES:
            return Response(200, self._files[request.path], FILES[request.path], {"Cache-Control": "no-cache"})
        if request.method not in ("GET", "POST"):
            return Response(405, "GET and POST are answered\n", PLAIN_TEXT_CONTENT_TYPE, {"Allow": "GET, POST"})
        if request.path == "/login" and request.method == "POST":
            return await self._log_in(request)

        cookie = request.cookies.get(self._cookie_name(request), "")
        session = self._logins.find(self._now_s(), cookie)
        if session is None or session.access.is_disconnected:
            note = MANAGER_GONE_TEXT if session is not None else LOGGED_OUT_TEXT if cookie else ""
            if request.path == "/news":
                return _json_response({"ended": note or LOGGED_OUT_TEXT, "is_logged_out": session is None})
            content = detail_html.log_in_page(note, request.form.get("text", ""))
            return Response(200 if request.path == "/" else 403, page("Log in", PageVisitor(), content))

        access = session.access
        visitor = PageVisitor(access.user, session.token, access.reader.cluster, access.node)
        if request.method == "POST":
            if not compare_digest(request.form.get("token", "").encode(), session.token.encode()):
                return Response(403, page("Not done", visitor, detail_html.outdated_form_page(request.form.get("text", ""))))
            if request.path == "/logout":
                self._logins.end(cookie)
                return Response(303, headers={"Location": "/"})

        try:
            return await _route(request, access, visitor)
        except Refused as refused:
            return Response(409, page(refused.reports[0].what, visitor, detail_html.error_page(refused)))

    async def _log_in(self, request: PageRequest) -> Response:
        ticket = request.form.get("ticket", "").rpartition("#")[2]  # The user may paste the whole link.
        cookie = self._logins.redeem_ticket(self._now_s(), ticket)
        if cookie is None:
            await asyncio.sleep(FAILED_LOGIN_DELAY_S)
            note = "This ticket is wrong, too old, or has already been used."
            if not is_whole_ticket(ticket):
                note = "This link is incomplete. Copy all of it: it ends in four groups of four characters."
            return Response(403, page("Log in", PageVisitor(), detail_html.log_in_page(note)))
        secure = "; Secure" if self._is_secure else ""
        value = f"{self._cookie_name(request)}={cookie}; Path=/; Max-Age={SESSION_S:.0f}; HttpOnly; SameSite=Strict{secure}"
        return Response(303, headers={"Location": "/", "Set-Cookie": value})

    def _cookie_name(self, request: PageRequest) -> str:
        """Return the name of the session cookie, which includes the port number.

        A user may reach several nodes through SSH tunnels on different ports of localhost. Browsers share cookies across ports
        (RFC 6265, section 8.5), so each port needs its own cookie name.
        """
        port = request.host.rpartition(":")[2]
        name = f"standfast-{port if port.isdecimal() else 'page'}"
        return f"__Host-{name}" if self._is_secure else name


async def _route(request: PageRequest, access: LoggedInUser, visitor: PageVisitor) -> Response:
    first, _, name = request.path.removeprefix("/").partition("/")
    if request.method == "GET" and first in _VIEWS:
        return await _serve_view(request, access, visitor, _VIEWS[first], name)
    match request.method, first:
        case "GET", "news":
            return _json_response((await access.follower.news(request.query.get("seen", "")))._asdict())
        case "GET", "words":
            words, about = await access.command(crm_commands.completions, request.query.get("line", ""))
            return _json_response({"words": words, "about": about})
        case "GET", "preview":
            return await change_routes.preview_action(request, access, visitor)
        case "GET", "undo":
            return await change_routes.preview_undo(access, visitor, name)
        case _, "configure" if name:
            return await change_routes.handle_script_form(request, access, visitor, name)
        case _, "configure":
            return await change_routes.handle_definitions_form(request, access, visitor)
        case _, "edit":
            return await change_routes.handle_resource_form(request, access, visitor, name)
        case "POST", "commit":
            return await change_routes.handle_answer(request, access, visitor)
    return Response(404, page("Not found", visitor, detail_html.error_page(Refused(error("web.page", "there is no such page")))))


def _json_response(value: object) -> Response:
    return Response(200, json.dumps(value), "application/json")


async def _serve_view(
    request: PageRequest, access: LoggedInUser, visitor: PageVisitor, render: _ViewRenderer, name: str
) -> Response:
    """Serve a page that follows the cluster. page.js loads it again with `update` in the query whenever there is news.

    A view that cannot be shown follows the cluster too, so that it comes back by itself.
    """
    follower = access.follower
    try:
        view, version = await (follower.latest_view() if "update" in request.query else follower.current_view())
    except Refused as refused:
        return Response(503, page("The state is unknown", visitor, render_unknown_state(refused), version="unknown"))
    visitor = replace(visitor, cluster=view.cluster)
    try:
        title, content = await render(request, access, view, name)
    except Refused as refused:
        return Response(409, page(refused.reports[0].what, visitor, detail_html.error_page(refused), version=version))
    return Response(200, page(title, visitor, content, version=version))


async def _overview(request: PageRequest, _access: LoggedInUser, view: ClusterView, _name: str) -> tuple[str, Html]:
    return browser_tab_title(view), render_overview_columns(view, request.query.get("find", ""), request.query.get("range", ""))


async def _resource(request: PageRequest, access: LoggedInUser, view: ClusterView, name: str) -> tuple[str, Html]:
    reader = access.reader
    reasons = await access.command(crm_commands.explain_placement, name)
    supposed = None
    if request.query.get("event") == "fails":
        supposed = await access.command(crm_commands.forecast_resource_failure, name)
    about = fold_events([entry for entry in without_duplicates(view.entries) if entry.facts.get("resource") == name])
    past = event_lines(about[: -RESOURCE_PAGE_EVENTS_MAX - 1 : -1], reader.format_timestamp)
    # Reading a log costs its node a process, so an update keeps the lines that the page has.
    logs = None if "update" in request.query else await fetch_resource_logs(reader.manager, view, name)
    constraints = await access.command(crm_commands.constraints, name)
    details = detail_html.ResourceDetails(reasons, reader.resource_parameters(name), past, logs, constraints)
    return name, detail_html.resource_page(view, name, details, supposed)


async def _node(request: PageRequest, access: LoggedInUser, view: ClusterView, name: str) -> tuple[str, Html]:
    if name not in [node.name for node in view.nodes]:
        raise Refused(error("web.node", f"there is no node {name}"))
    supposed, event = None, request.query.get("event", "")
    if event in detail_html.NODE_WHAT_IF_EVENTS:
        supposed = await access.command(crm_commands.forecast_node_event, name, event)
    return name, detail_html.node_page(view, name, supposed)


async def _failover(_request: PageRequest, access: LoggedInUser, view: ClusterView, failover_id: str) -> tuple[str, Html]:
    chosen = find_by_number_or_id(failovers(view.entries), failover_id)
    if chosen is None:
        raise Refused(error("web.failover", "this failover is not in the history", "", "crm history failovers"))
    around = without_duplicates(entries_around_failover(view.entries, chosen))
    return f"Failover of {chosen.resource}", detail_html.failover_page(chosen, around, access.reader.format_timestamp)


async def _history(_request: PageRequest, access: LoggedInUser, view: ClusterView, _name: str) -> tuple[str, Html]:
    return "History", history_page(view, access.reader.format_timestamp)


async def _constraints(_request: PageRequest, access: LoggedInUser, _view: ClusterView, _name: str) -> tuple[str, Html]:
    return "Constraints", constraints_page(await access.command(crm_commands.constraints))


_VIEWS: dict[str, _ViewRenderer] = {
    "": _overview,
    "resource": _resource,
    "node": _node,
    "failover": _failover,
    "history": _history,
    "constraints": _constraints,
}
