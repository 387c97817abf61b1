"""Tests the web page's service list: deliberately stopped resources, their dependents, start and stop actions, and long lists."""

from __future__ import annotations

import re
import time
from itertools import islice
from typing import Any

import pytest

from standfast.web import cluster_follower
from tests.unit.web.page_rig import PageRig, entry, events

STOPPED = '<meta_attributes id="{0}-m"><nvpair id="{0}-r" name="target-role" value="Stopped"/></meta_attributes>'


def words(html: str) -> str:
    return re.sub(r"\s+", " ", re.sub(r"<[^>]+>", " ", html))


def stop(page: PageRig, name: str) -> None:
    page.call(page.cluster.change, f"//*[@id='{name}']", STOPPED.format(name))


def services(page: PageRig, query: str = "") -> str:
    html = page.ask("GET", f"/{query}")[2]
    return html[html.index("<h2>Services") : html.index("<h2>Recent failovers")]


def add_groups(page: PageRig, count: int) -> None:
    for number in range(count):
        members = "".join(
            f'<primitive id="{name}-{number}" class="ocf" provider="heartbeat" type="Dummy"/>' for name in ("disk", "mail")
        )
        page.cluster.draft.call(
            "cib.apply",
            operations=[{"kind": "create", "xpath": "//resources", "xml": f'<group id="post-{number}">{members}</group>'}],
        )
    page.call(page.cluster.settle)


def test_page_headline_says_that_an_administrator_stopped_the_failover_ip(page: PageRig) -> None:
    stop(page, "ha-vip")
    facts: dict[str, Any] = {"user": "alice", "client": "crm", "changes": ["primitive ha-vip: target-role=Stopped"]}
    page.cluster.entries.append(entry("configuration", int(time.time() * 1e6), **facts))
    html = page.ask("GET", "/")[2]
    assert re.search(r'<h1><span class="state off">.*ha-vip is stopped by an administrator</span></h1>', html)
    assert re.search(r"ha-vip is stopped by an administrator \(alice, .*\). To start it: crm resource start ha-vip", words(html))
    assert "All services are running" not in html


def test_group_members_after_a_deliberately_stopped_one_are_down_and_say_why(page: PageRig) -> None:
    stop(page, "db")
    html = page.ask("GET", "/")[2]
    assert re.search(r'<h1><span class="state bad">.*web is not running', html)
    assert "crm resource start db" in words(html)


@pytest.mark.parametrize(("action", "forecast"), [("stop", "ha-vip stops on node-1"), ("start", "ha-vip starts on node-1")])
def test_resource_can_be_stopped_and_started_from_the_service_list(page: PageRig, action: str, forecast: str) -> None:
    if action == "start":
        stop(page, "ha-vip")
    assert f'href="/preview?action={action}&amp;resource=ha-vip"' in services(page)
    html = page.ask("GET", f"/preview?action={action}&resource=ha-vip")[2]
    assert f"crm resource {action} ha-vip" in words(html)
    assert forecast in words(html)
    assert "node availability" not in html
    assert ("This stays until it is started: crm resource start ha-vip" in words(html)) == (action == "stop")
    assert page.submit(html)[0] == 200
    assert ("Stopped by an administrator" in services(page)) == (action == "stop")


def test_service_list_offers_to_clear_a_manual_move(page: PageRig) -> None:
    location = '<rsc_location id="cli-prefer-ha-vip" rsc="ha-vip" node="node-2" score="INFINITY"/>'
    page.call(page.cluster.change, "//constraints", location)
    html = services(page)
    assert "moved to node-2 by hand" in html
    assert 'href="/preview?action=clear&amp;resource=ha-vip"' in html


@pytest.mark.parametrize(
    ("role", "headline"),
    [
        ("Started", "■ pgs has no promoted instance"),
        ("Unpromoted", "◯ pgs is held back by an administrator"),
    ],
)
def test_page_headline_reports_a_promotable_clone_that_has_no_promoted_instance(page: PageRig, role: str, headline: str) -> None:
    """The fake cluster runs no agent, so no node gets a promotion score."""
    pairs = {"promotable": "true", "target-role": role}
    meta = "".join(f'<nvpair id="pgs-{name}" name="{name}" value="{value}"/>' for name, value in pairs.items())
    inside = '<primitive id="pg" class="ocf" provider="pacemaker" type="Stateful"/>'
    clone = f'<clone id="pgs"><meta_attributes id="pgs-m">{meta}</meta_attributes>{inside}</clone>'
    page.call(page.cluster.change, "//resources", clone)
    assert headline in words(page.ask("GET", "/")[2])


def test_many_stopped_services_are_summarised_as_one_problem(page: PageRig) -> None:
    add_groups(page, 3)
    for node in ("node-1", "node-2"):
        page.call(page.cluster.lose, node)
    text = words(page.ask("GET", "/")[2])
    assert "9 services are not running" in text
    assert "ha-vip is not running" not in text
    assert "ha-vip 172.16.0.100 ■ Stopped Why?" in text


def test_long_service_list_shows_problems_first_and_folds_healthy_services(page: PageRig) -> None:
    assert 'id="find"' not in services(page), "a short list needs no search"
    add_groups(page, 8)
    stop(page, "mail-5")
    html = services(page)
    first, folded = html.split('<details id="calm"')
    assert "mail-5" in first
    assert "17 running normally" in words(folded), "counted as in the figure at the top: a group by its members"
    assert "2 of 2 nodes online 18 of 19 resources running" in words(page.ask("GET", "/")[2])
    assert folded.startswith(' class="rest"><summary>'), "what is well is folded"
    assert "mail-4" in folded


@pytest.mark.parametrize(
    ("word", "found", "hidden"),
    [
        ("MAIL-3", ("post-3", "mail-3"), ("disk-3", "ha-vip")),
        ("172.16", ("ha-vip",), ("post-3",)),
        ("post-3", ("disk-3", "mail-3"), ("post-4",)),
        ("<b>", ("No service matches &#x27;&lt;b&gt;&#x27;",), ("post-3", "<b>")),
    ],
)
def test_service_search_works_without_javascript(
    page: PageRig, word: str, found: tuple[str, ...], hidden: tuple[str, ...]
) -> None:
    add_groups(page, 8)
    html = services(page, f"?find={word}")
    assert all(name in html for name in found), html
    assert not any(name in html for name in hidden)


def test_failover_without_an_outage_is_displayed_as_having_no_downtime(page: PageRig) -> None:
    facts: dict[str, Any] = {"resource": "ha-vip", "from": "node-1", "cause": "parted", "unserved_ms": 0.0}
    page.cluster.entries.append(entry("taken", int(time.time() * 1e6), **facts))
    html = page.ask("GET", "/")[2]
    assert "cut in two none" in words(html)
    link = re.search(r'href="(/failover/[^"]+)"', html)
    assert link
    assert "ha-vip: served all along" in words(page.ask("GET", link[1])[2])


# ---- which node holds the failover IP, and since when ---------------------------------------------------------------------


def section_of(html: str, ident: str) -> str:
    return html[html.index(f'<section id="{ident}"') :].partition("</section>")[0]


def test_overview_shows_the_active_node_and_a_timeline_of_the_last_day(page: PageRig) -> None:
    hour_us = 3_600_000_000
    now_us = int(time.time()) * 1_000_000
    moves = [(30, "node-1", "node-2", "moved"), (18, "node-2", "node-1", "moved"), (6, "node-1", "node-2", "node-lost")]
    for hours, node, source, cause in moves:
        facts = {"resource": "ha-vip", "address": "172.16.0.100", "from": source, "cause": cause, "unserved_ms": 430.0}
        page.cluster.entries.append(entry("taken", now_us - hours * hour_us, node, **facts))
    html = page.ask("GET", "/")[2]
    assert "172.16.0.100 is on node-1 for 6 h ● All services are running" in words(section_of(html, "state"))
    timeline = section_of(html, "timeline")
    assert "Last 24 hours: 2 failovers" in timeline
    assert "down no record" in words(timeline), "each has a colour of its own"
    spans = re.findall(r'<rect class="(node\w+)" x="([\d.]+)%" width="([\d.]+)%"', timeline)
    assert [(colour, round(float(x)), round(float(width))) for colour, x, width in spans] == [
        ("node0", 0, 25),
        ("node1", 25, 50),
        ("node0", 75, 25),
    ]
    assert re.findall(r"<foreignObject.*?<span>(.*?)<", timeline) == ["node-1", "node-2", "node-1"], "not by colour alone"
    assert re.findall(r'href="/failover/([\w-]+):', timeline) == ["node-2", "node-1"], "the loss is drawn last, on top"


def test_timeline_shows_the_outage_of_a_service_and_does_not_count_its_restart_as_a_failover(page: PageRig) -> None:
    facts = {"resource": "web", "from": "node-1", "cause": "failed", "unserved_ms": 30_000.0}
    page.cluster.entries.append(entry("taken", int(time.time() - 60) * 1_000_000, "node-1", **facts))
    timeline = section_of(page.ask("GET", "/?range=10m")[2], "timeline")
    assert "Last 10 minutes: no failovers, 1 restart" in timeline
    assert re.search(r'width="5.00%"[^>]*class="down"><title>web: not served for 30', timeline)


@pytest.mark.slow
def test_outage_on_the_timeline_grows_without_cluster_events(page: PageRig, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(cluster_follower, "LINKS_S", 0.1)
    now_us = int(time.time()) * 1_000_000
    page.cluster.entries.append(entry("taken", now_us - 9_000_000, "node-1", resource="web"))
    page.cluster.entries.append(entry("released", now_us - 1_000_000, "node-1", resource="web"))
    page.call(page.cluster.change, "//constraints", '<rsc_location id="no-1" rsc="web" node="node-1" score="-INFINITY"/>')
    page.call(page.cluster.change, "//constraints", '<rsc_location id="no-2" rsc="web" node="node-2" score="-INFINITY"/>')
    timelines = (update["timeline"] for update in events(page) if "timeline" in update)
    shown = list(islice(timelines, 4))  # Without an outage, the page would be idle after two refreshes.
    assert all("web: not served for" in timeline for timeline in shown)
    assert "running down no record" in words(shown[-1])


def test_maintenance_mode_preview_warns_that_there_will_be_no_failover(page: PageRig) -> None:
    text = words(page.ask("GET", "/preview?action=maintain-all")[2])
    assert "▲ There is no failover" in text


def test_overview_shows_how_long_a_node_has_held_an_ip_even_without_history_access(page: PageRig) -> None:
    page.cluster.denied.add("history")
    html = page.ask("GET", "/")[2]
    assert "172.16.0.100 is on node-1 for less than a minute" in words(html)
    assert '<section id="timeline" hidden>' in html


def test_web_page_shows_how_long_a_failover_ip_has_been_down(page: PageRig) -> None:
    now_us = int(time.time()) * 1_000_000
    page.cluster.entries.append(entry("taken", now_us - 540_000_000, "node-1", resource="ha-vip", address="172.16.0.100"))
    page.cluster.entries.append(entry("released", now_us - 300_000_000, "node-1", resource="ha-vip"))
    stop(page, "ha-vip")
    html = page.ask("GET", "/")[2]
    assert "172.16.0.100 has been down for 5 min" in words(html)
    (width,) = re.findall(r'<rect class="node[^>]*width="([\d.]+)%"', html)
    assert round(float(width)) == 40, "four of ten minutes"


@pytest.mark.parametrize("query", ["action=maintain-all", "action=maintain-node&node=node-1", "action=maintain&resource=ha-vip"])
def test_maintenance_preview_correctly_predicts_whether_failover_remains_possible(page: PageRig, query: str) -> None:
    html = page.ask("GET", f"/preview?{query}")[2]
    assert "There is no failover" in html
    assert page.submit(html)[0] == 200
    assert "ha-vip moves" not in page.ask("GET", "/node/node-1?event=down")[2]
    assert "All services are running" not in page.ask("GET", "/")[2]
