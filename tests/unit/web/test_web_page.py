"""Tests the web page over HTTP: its content, its actions, and its access control."""

from __future__ import annotations

import http.client
import json
import os
import pwd
import re
import socket
import ssl
import subprocess
import sys
import time
from datetime import UTC, datetime
from hashlib import sha256
from html import unescape
from pathlib import Path
from typing import Any
from unittest import mock

import pytest
from lxml import etree

from standfast.base import exit_reasons
from standfast.base.report import Refused
from standfast.client import web_page
from standfast.client.cib_file import CibFile
from standfast.client.web_page import make_certificate
from standfast.diagnosis.explain import remedies
from standfast.history.history_entries import Entry
from standfast.web import live_view
from standfast.web.cluster_follower import SETTLE_S, SILENCE_S
from standfast.web.cluster_html import sections
from standfast.web.cluster_view import ViewApiReplies, build_cluster_view
from tests.unit.web.page_rig import PageRig, StoredCluster, entry, events

USER = pwd.getpwuid(os.geteuid()).pw_name

KIB = 1024

PRINT_MODULES_LOADED_BY_A_REFRESH = """
import json, sys
from lxml import etree
from standfast.tools import page_server
from standfast.web import cluster_html, live_view
page_server.import_diagnosis_modules()
status, cib, engine = json.load(sys.stdin)
before = set(sys.modules)
cluster_html.sections(live_view.build_cluster_view(live_view.ViewApiReplies(status, etree.fromstring(cib), engine, ()), str))
print(*sorted(set(sys.modules) - before))
"""


def words(html: str) -> str:
    return re.sub(r"\s+", " ", re.sub(r"<[^>]+>", " ", html))


def field(html: str, name: str) -> str:
    found = re.search(rf'name="{name}" value="([^"]*)"', html)
    assert found, html
    return found[1]


# ---- content ------------------------------------------------------------------------------------------------------------


def test_overview_shows_address_holders_and_node_states(page: PageRig) -> None:
    status, _, html = page.ask("GET", "/")
    text = words(html)
    assert status == 200
    assert "All services are running" in text
    assert "ha-vip 172.16.0.100 ● Started on node-1" in text
    assert "node-2 ● online 2 10.0.0.2 · 0.3 ms" in text


@pytest.mark.parametrize(("is_up", "shown"), [(True, "online only votes 10.9.0.3 · 50 ms"), (False, "offline only votes")])
def test_witness_is_listed_below_the_nodes(is_up: bool, shown: str) -> None:
    example = Path(__file__).parents[3] / "docs/examples/web.xml"
    peer = {"node": 1000, "name": "third", "is_witness": True, "member": is_up, "links": [["10.9.0.3", is_up]], "rtt_us": 50_000}
    engine = {"local": 1, "peers": [peer], "quorum": {"quorate": True, "votes": 2 + is_up, "votes_needed": 2}}
    replies = ViewApiReplies(CibFile(str(example)).call("status"), etree.parse(example).getroot(), engine, ())
    assert shown in words(sections(build_cluster_view(replies, str))["nodes"]).partition("third (witness)")[2]


def test_overview_page_with_its_css_and_javascript_is_smaller_than_100_kib(page: PageRig) -> None:
    assert sum(len(page.ask("GET", path)[2]) for path in ("/", "/page.css", "/page.js")) < 100 * KIB


@pytest.mark.timed
def test_status_change_is_pushed_to_a_connected_browser(page: PageRig) -> None:
    stream = events(page)
    assert "services" in next(news for news in stream if news)
    begun_s = time.monotonic()
    page.call(page.cluster.lose, "node-1")
    news = next(news for news in stream if "node-1 is offline" in news.get("troubles", ""))
    assert "Started on node-2" in words(news["services"])
    assert time.monotonic() - begun_s < 5  # allows for a busy machine; tests/live measures the real delay


@pytest.mark.slow
def test_rendering_an_outage_triggers_no_lazy_imports_in_the_web_server(page: PageRig) -> None:
    """Loading the scheduler takes longer than a failover, and would delay the page when the user needs it most."""
    ban = '<rsc_location id="ban" rsc="ha-vip" node="node-2" score="-INFINITY"/>'
    page.call(page.cluster.change, "/cib/configuration/constraints", ban)
    page.call(page.cluster.lose, "node-1")
    with mock.patch.object(live_view, "build_cluster_view", wraps=live_view.build_cluster_view) as build:
        page.ask("GET", "/")
    replies = build.call_args.args[0]
    stdin = json.dumps([replies.status, etree.tostring(replies.cib, encoding="unicode"), replies.engine])

    command = [sys.executable, "-c", PRINT_MODULES_LOADED_BY_A_REFRESH]
    loaded = subprocess.run(command, input=stdin, stdout=subprocess.PIPE, text=True, check=True).stdout

    assert loaded.split() == []


def test_lost_host_with_many_addresses_is_one_event_and_one_failover_that_can_be_unfolded() -> None:
    facts = {"from": "b", "cause": "node-lost", "unserved_ms": 400}
    entries = [Entry("a", n, n, "taken", {"resource": f"ip{n}", **facts}) for n in range(1, 101)]
    example = Path(__file__).parents[3] / "docs/examples/web.xml"
    status = CibFile(str(example)).call("status")
    shown = sections(build_cluster_view(ViewApiReplies(status, etree.parse(example).getroot(), None, entries), str))
    for name, summary in (("events", "a took over 100 resources"), ("failovers", "100 resources")):
        (fold,) = etree.HTML(shown[name]).iter("details")
        assert fold.findtext("summary").startswith(summary)
        assert len(fold.findall("ul/li")) == 100


@pytest.mark.slow
def test_history_entries_that_arrive_late_update_the_page(page: PageRig) -> None:
    page.cluster.on_their_way = ["node-2"]
    stream = events(page)
    assert "No failover has been recorded" in next(news for news in stream if news)["failovers"]
    time.sleep(2.5 * SETTLE_S)  # let pending refreshes finish
    facts: dict[str, Any] = {"resource": "ha-vip", "from": "node-1", "cause": "node-lost", "unserved_ms": 430.0}
    page.cluster.entries.append(entry("taken", int(time.time() * 1e6), **facts))
    page.cluster.on_their_way = []
    assert "node lost" in words(next(news["failovers"] for news in stream if "failovers" in news)), "no event tells of it"


def test_ip_suspended_on_an_isolated_node_is_shown_as_not_served(page: PageRig) -> None:
    entry_xml = (
        '<lrm_rsc_op id="ha-vip_monitor_10000" operation="monitor" interval="10000" call-id="99" rc-code="190" op-status="0"'
        ' transition-key="3:1:0:x" transition-magic="0:190;3:1:0:x" last-rc-change="1900000000"'
        f' exit-reason="{exit_reasons.describe_suspended_address("172.16.0.100")}: nobody answers any more"/>'
    )
    root = page.cluster.draft.root()
    history = root.find("status/node_state[@uname='node-1']/lrm/lrm_resources/lrm_resource[@id='ha-vip']")
    assert history is not None
    history.append(etree.fromstring(entry_xml))
    page.cluster.draft.replace(etree.tostring(root))
    text = words(page.ask("GET", "/")[2])
    assert "node-1 is cut off, and does not serve ha-vip" in text
    assert "Not served on node-1: suspended" in text
    assert "check cable, switch port, VLAN and firewall of node-1" in text


def test_page_explains_an_outage_from_the_current_status_not_a_cached_one(page: PageRig) -> None:
    """Only the status changes between the two page loads. The configuration stays the same."""
    page.call(page.cluster.change, "//constraints", '<rsc_location id="no-2" rsc="ha-vip" node="node-2" score="-INFINITY"/>')
    assert "All services are running" in words(page.ask("GET", "/")[2])
    page.call(page.cluster.lose, "node-1")
    with mock.patch.object(remedies, "Advisor", wraps=remedies.Advisor) as advisor:
        text = words(page.ask("GET", "/")[2])
    assert advisor.call_count == 1, "no forecast is made with the old status"
    assert "constraint no-2 bans ha-vip from node-2; node-1 is offline" in text
    assert "crm cluster start node-1" in text


def test_status_update_of_a_healthy_cluster_does_not_fetch_the_cib(page: PageRig) -> None:
    page.ask("GET", "/")
    page.call(page.cluster.settle)
    page.cluster.requests.clear()
    assert "All services are running" in words(page.ask("GET", "/")[2])
    assert "cib.query" not in [request["verb"] for request in page.cluster.requests]


def test_isolated_node_warns_that_it_cannot_see_the_others(page: PageRig) -> None:
    page.cluster.status_fields |= {"quorate": False, "quorum_reason": "1 of 2 votes: quorate only with node 2"}
    page.cluster.silent = {2}
    page.call(page.cluster.lose, "node-2")
    text = words(page.ask("GET", "/")[2])
    assert "node-1 hears no other node (1 of 2 votes: quorate only with node-2)" in text
    assert "cannot see what they are doing" in text
    page.cluster.silent = set()
    text = words(page.ask("GET", "/")[2])
    assert "node-1 can reach node-2 again, but does not know yet what runs there" in text
    assert "hears no other" not in text


def test_failover_link_opens_a_page_with_the_outage_timeline(page: PageRig) -> None:
    facts: dict[str, Any] = {
        "resource": "ha-vip",
        "address": "172.16.0.100",
        "from": "node-1",
        "cause": "node-lost",
        "unserved_ms": 430.0,
    }
    facts |= {
        "basis": "from the last heartbeat of node-1 to the service here",
        "phases": [["noticed", 400.0], ["served", 30.0]],
    }
    page.cluster.entries.append(entry("taken", int(time.time() * 1e6), **facts))
    link = re.search(r'href="(/failover/[^"]+)"', page.ask("GET", "/")[2])
    assert link
    status, _, html = page.ask("GET", link[1])
    assert status == 200
    assert "ha-vip 172.16.0.100: not served for 0.43 s" in words(html)
    assert "noticed 0.40 s until the node was declared lost" in words(html)
    assert page.ask("GET", "/failover/node-1:7")[0] == 409


def test_detail_pages_explain_placement_and_forecast_failures(page: PageRig) -> None:
    assert "ha-vip runs on node-1: node-1 has 1000 from stickiness" in words(page.ask("GET", "/resource/ha-vip")[2])
    assert "ha-vip moves from node-1 to node-2" in words(page.ask("GET", "/node/node-1?event=down")[2])
    assert "Suppose the monitor of ha-vip on node-1 finds that it is not running" in words(
        page.ask("GET", "/resource/ha-vip?event=fails")[2]
    )
    status, _, html = page.ask("GET", "/resource/nothing")
    assert (status, "Resource 'nothing' not found" in unescape(words(html))) == (409, True)


def test_agent_messages_are_html_escaped(page: PageRig) -> None:
    evil = '<script>alert("1")</script><img src=x onerror=alert(1)>'
    failed: dict[str, Any] = {
        "resource": "ha-vip",
        "operation": "start",
        "interval_ms": 0,
        "rc": 1,
        "reason": evil,
        "output": evil,
    }
    page.cluster.entries.append(entry("failed", int(time.time() * 1e6), **failed))
    html = page.ask("GET", "/")[2]
    assert "&lt;script&gt;alert(&quot;1&quot;)" in html
    assert "<script>" not in html
    assert "<img" not in html


# ---- actions ------------------------------------------------------------------------------------------------------------


def test_ip_move_is_previewed_then_applied_and_pushed_to_connected_browsers(page: PageRig) -> None:
    stream = events(page)
    next(news for news in stream if news)
    status, _, html = page.ask("GET", "/preview?action=move&resource=ha-vip&node=node-2")
    assert status == 200
    assert "crm resource move ha-vip node-2 + location cli-prefer-ha-vip" in words(html)
    assert "What will happen ha-vip moves from node-1 to node-2" in words(html)
    assert not [request for request in page.cluster.requests if request["verb"] == "cib.apply"]
    assert page.submit(html) == page.submit(html), "a double click commits once"
    status, html = page.submit(html)
    assert status == 200
    assert "Move constraint created for ha-vip to node-2" in words(html)
    (change,) = [request for request in page.cluster.requests if request["verb"] == "cib.apply"]
    assert (change["client"], change["user"]) == ("standfast-web", USER)
    moved = next(
        news["services"] for news in stream if "Started on node-2" in words(news.get("services", "")).partition("shop")[0]
    )
    assert "moved to node-2 by hand" in words(moved)


@pytest.mark.parametrize(
    ("query", "forecast"),
    [
        ("action=standby&node=node-1", "ha-vip moves from node-1 to node-2"),
        ("action=cleanup&resource=ha-vip", "No resource would start, stop or move"),
        ("action=clear&resource=ha-vip", "No resource would start, stop or move"),
        ("action=maintain-node&node=node-1", "crm node maintenance node-1"),
        ("action=maintain&resource=ha-vip", "crm maintenance on ha-vip"),
        ("action=maintain-all", "crm maintenance on"),
    ],
)
def test_preview_page_forecasts_the_effect_of_each_admin_action(page: PageRig, query: str, forecast: str) -> None:
    status, _, html = page.ask("GET", f"/preview?{query}")
    assert (status, forecast in words(html)) == (200, True), words(html)


@pytest.mark.parametrize(
    "query", ["action=nothing", "action=move&resource=--help&node=node-2", "action=move&resource=ha-vip&node=node-1"]
)
def test_preview_of_an_action_that_crm_would_refuse_returns_409(page: PageRig, query: str) -> None:
    assert page.ask("GET", f"/preview?{query}")[0] == 409


# ---- login and access control -------------------------------------------------------------------------------------------


def test_pages_reveal_nothing_without_a_login(rig: PageRig) -> None:
    for path in ("/", "/resource/ha-vip", "/preview?action=standby&node=node-1", "/news"):
        text = rig.ask("GET", path)[2]
        assert "node-1" not in text
        assert "172.16" not in text
    assert rig.ask("POST", "/commit", plan="1")[0] == 403


@pytest.mark.slow
def test_login_ticket_works_only_once(rig: PageRig) -> None:
    ticket = web_page.log_in()["ticket"]
    assert rig.ask("POST", "/login", ticket=ticket.upper())[0] == 303  # a phone's keyboard may capitalize it
    assert rig.ask("POST", "/login", ticket=ticket)[0] == 403


@pytest.mark.slow
def test_incomplete_link_is_named_and_a_pasted_link_logs_in(rig: PageRig) -> None:
    answer = web_page.log_in()
    assert "This link is incomplete" in rig.ask("POST", "/login", ticket=answer["ticket"][:-1])[2]
    assert rig.ask("POST", "/login", ticket=f"{answer['address']}#{answer['ticket']}.")[0] == 303


def test_form_without_a_csrf_token_or_from_another_origin_is_rejected(page: PageRig) -> None:
    token = field(page.ask("GET", "/")[2], "token")
    order = {"plan": field(page.ask("GET", "/preview?action=standby&node=node-1")[2], "plan")}
    assert page.ask("POST", "/commit", **order)[0] == 403
    assert page.ask("POST", "/commit", token="0" * 32, **order)[0] == 403
    assert page.ask("POST", "/commit", origin="http://elsewhere.example", token=token, **order)[0] == 403
    assert page.ask("POST", "/commit", origin="null", token=token, **order)[0] == 403
    assert not [request for request in page.cluster.requests if request["verb"] == "cib.apply"]
    assert page.ask("POST", "/commit", origin=f"http://localhost:{page.port}", token=token, **order)[0] == 200


def test_logout_ends_the_session(page: PageRig) -> None:
    token = field(page.ask("GET", "/")[2], "token")
    assert web_page.query_web_service_status()["users"] == [USER]
    assert page.ask("POST", "/logout", token=token)[0] == 303
    assert page.news()["is_logged_out"]
    assert "You have logged out" in page.ask("GET", "/")[2]
    assert ">primitive x Dummy</textarea>" in page.ask("POST", "/configure", token=token, text="primitive x Dummy")[2]
    assert web_page.query_web_service_status()["users"] == []


@pytest.mark.slow
def test_web_page_enforces_the_acls_of_the_logged_in_user(page: PageRig) -> None:
    page.cluster.denied = {"events", "history", "cib.apply"}
    stream = events(page)
    first = next(news for news in stream if news)
    assert "Started on node-1" in words(first["services"])
    assert "hidden" in first["failovers"]
    page.call(page.cluster.lose, "node-1")
    assert next(news for news in stream if "node-1 is offline" in news.get("troubles", ""))  # the server polls instead
    status, html = page.act(action="standby", node="node-2")
    assert (status, "Permission denied" in words(html)) == (409, True)


def test_manager_exit_ends_the_session(page: PageRig) -> None:
    page.do(page.cluster.stop())
    assert "has stopped or restarted" in page.news()["ended"]
    assert "has stopped or restarted" in page.ask("GET", "/")[2]


@pytest.mark.slow
def test_news_say_that_the_manager_is_silent_while_it_hangs(rig: PageRig) -> None:
    rig.log_in()
    rig.cluster.is_hung = True
    assert not rig.news()["is_manager_silent"]
    time.sleep(SILENCE_S)
    assert rig.news()["is_manager_silent"]


@pytest.mark.slow
def test_page_is_marked_stale_while_the_status_is_unavailable(page: PageRig) -> None:
    stream = events(page)
    next(news for news in stream if news)
    page.cluster.denied = {"status"}
    page.call(page.cluster.tell, "cib")
    assert "The state is unknown" in next(news["state"] for news in stream if "state" in news)
    page.cluster.denied = set()
    assert "All services are running" in next(news["state"] for news in stream if "state" in news)  # the server retries by itself


def test_every_response_has_security_headers(rig: PageRig) -> None:
    for method, path in (("GET", "/"), ("GET", "/page.js"), ("GET", "/nothing"), ("POST", "/commit"), ("DELETE", "/")):
        headers = rig.ask(method, path)[1]
        assert "default-src 'none'" in headers["Content-Security-Policy"]
        assert "frame-ancestors 'none'" in headers["Content-Security-Policy"]
        assert headers["X-Frame-Options"] == "DENY"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("sent", "answer"),
    [
        (b"rubbish\r\n\r\n", b"400"),
        (b"GET / HTTP/1.1\r\nHost: x\r\nA: " + b"a" * 70_000 + b"\r\n\r\n", b"431"),
        (b"POST /login HTTP/1.1\r\nHost: x\r\nContent-Length: 70000\r\n\r\n" + b"a" * 70_000, b"413"),
        (b"GET / HTTP/1.1\r\n\r\n", b"400"),
        (b"GET /%ff?\xff HTTP/1.1\r\nHost: x\r\n\r\n", b"400"),
    ],
)
def test_malformed_http_request_is_rejected(rig: PageRig, sent: bytes, answer: bytes) -> None:
    with socket.create_connection(("localhost", rig.port), timeout=10) as connection:
        connection.sendall(sent)
        assert connection.recv(4096).startswith(b"HTTP/1.1 " + answer)
    assert rig.ask("GET", "/")[0] == 200


def test_login_is_refused_if_the_passed_socket_is_not_connected_to_the_manager(rig: PageRig) -> None:
    ours, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_STREAM)
    with ours, theirs, socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as door:
        door.connect(f"{web_page.login_socket_folder()}/{web_page.LOGIN_SOCKET_NAME}")
        socket.send_fds(door, [b'["ticket", "manager"]'], [ours.fileno()])
        assert "why" in json.loads(door.recv(4096))
    assert rig.ask("GET", "/")[0] == 200


def test_login_suggests_crm_web_enable_if_the_server_is_not_running(run_dir: Path, rig: PageRig) -> None:
    assert rig.address
    (run_dir.parent / f"{run_dir.name}-web" / web_page.LOGIN_SOCKET_NAME).unlink()
    with pytest.raises(Refused) as refused:
        web_page.log_in()
    assert refused.value.reports[0].remedy == "crm web enable"


def test_session_cookie_is_marked_secure_over_tls(run_dir: Path, tmp_path: Path) -> None:
    certificate = tmp_path / "web.pem"
    make_certificate(certificate, ("localhost",), datetime.now(UTC))
    rig = PageRig(run_dir, StoredCluster(), str(certificate))
    try:
        answer = web_page.log_in()
        assert answer["address"].startswith("https://")
        context = ssl.create_default_context(cafile=str(certificate))
        connection = http.client.HTTPSConnection("localhost", rig.port, timeout=20, context=context)
        kind = {"Content-Type": "application/x-www-form-urlencoded"}
        connection.request("POST", "/login", f"ticket={answer['ticket']}", kind)
        cookie = connection.getresponse().getheader("Set-Cookie") or ""
        shown = ssl.PEM_cert_to_DER_cert(ssl.get_server_certificate(("localhost", rig.port)))
        connection.close()
    finally:
        rig.close()
    assert cookie.startswith("__Host-standfast-")
    assert cookie.endswith("; HttpOnly; SameSite=Strict; Secure")
    assert answer["fingerprint"] == sha256(shown).digest().hex(":").upper()


def test_deliberately_stopped_group_is_shown_as_stopped_by_an_administrator(page: PageRig) -> None:
    meta = '<meta_attributes id="m"><nvpair id="m1" name="target-role" value="Stopped"/></meta_attributes>'
    page.call(page.cluster.change, "//group", meta)
    text = words(page.ask("GET", "/")[2])
    assert "shop is stopped by an administrator. To start it: crm resource start shop Start shop …" in text
    assert "All services are running" not in text
    assert "db ocf:heartbeat:Dummy ◯ Stopped by an administrator" in text
    assert "shop group ◯ Stopped by an administrator Start … ha-vip" not in text
