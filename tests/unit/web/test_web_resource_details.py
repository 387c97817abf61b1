"""A resource's page shows its parameters and log lines, and the timeline shows the range that the user chose."""

from __future__ import annotations

import re
import time

import pytest
from lxml import etree

from standfast.scheduler.injected_events import inject_operation
from standfast.scheduler.plan import unpack
from standfast.web.cluster_view import HISTORY_ENTRIES_MAX
from tests.unit.web.page_rig import PageRig, entry, events

DAY_US = 86_400_000_000


def section_text(page: PageRig, path: str, ident: str) -> str:
    found = re.search(rf'<section id="{ident}".*?</section>', page.ask("GET", path)[2], re.S)
    return " ".join(re.sub(r"<[^>]+>", " ", found[0]).split()) if found else ""


def parameters_text(page: PageRig, resource: str) -> str:
    """Return the table of parameters, without the buttons below it and without the secret that the fixture may add."""
    text = section_text(page, f"/resource/{resource}", "parameters")
    return text.partition(" Change ")[0].replace(" fake ****** (set with cibsecret)", "")


def add_parameters(page: PageRig, owner: str, set_id: str, rule: str = "", **values: str) -> None:
    pairs = "".join(f'<nvpair id="{set_id}-{name}" name="{name}" value="{value}"/>' for name, value in values.items())
    xml = f'<instance_attributes id="{set_id}">{rule}{pairs}</instance_attributes>'
    page.call(page.cluster.change, f"//resources//*[@id='{owner}']", xml)


def test_parameters_are_shown_with_their_secrets_masked(page: PageRig) -> None:
    add_parameters(page, "db", "p", port="5432", password="MARK", url="db://me:MARK@host", key="lrm://", motd="&lt;b&gt;")
    assert parameters_text(page, "db") == (
        "Parameters Name Value port 5432 password ****** url db://me:******@host key ****** (set with cibsecret) motd &lt;b&gt;"
    )
    assert "MARK" not in page.ask("GET", "/resource/db")[2]


def test_group_page_marks_inherited_and_conditional_member_parameters(page: PageRig) -> None:
    rule = '<rule id="on-2" score="0"><expression id="e" attribute="#uname" operation="eq" value="node-2"/></rule>'
    add_parameters(page, "shop", "g", port="80")
    add_parameters(page, "db", "p", port="5432")
    add_parameters(page, "web", "w", rule, port="81")
    assert parameters_text(page, "shop") == (
        "Parameters db Name Value port 5432 web Name Value port 81 (if the rule on-2 applies) port 80 (from shop)"
    )


def test_resource_page_resolves_templates_and_id_refs_and_masks_their_secrets(page: PageRig) -> None:
    add_parameters(page, "db", "p", password="MARK")
    template = '<template id="base" class="ocf" provider="heartbeat" type="Dummy"><instance_attributes id-ref="p"/></template>'
    own = '<instance_attributes id="c"><nvpair id-ref="p-password" name="login"/><nvpair id-ref="ip1"/></instance_attributes>'
    page.call(page.cluster.change, "//resources", template)
    page.call(page.cluster.change, "//resources", f'<primitive id="copy" template="base">{own}</primitive>')
    assert parameters_text(page, "copy") == ("Parameters Name Value login ****** ip 172.16.0.100 password ****** (from base)")


def test_resource_page_shows_logs_of_the_active_node_and_the_web_server_node(page: PageRig) -> None:
    page.cluster.logs["node-2"] = ["db said <b>", "db stopped"]
    assert section_text(page, "/resource/db", "log").endswith(
        "Reload the page for newer lines. node-2 db said &lt;b&gt; db stopped node-1 No recent line names this resource."
    )


def test_resource_page_reports_a_node_whose_log_cannot_be_read(page: PageRig) -> None:
    del page.cluster.logs["node-2"]
    assert "the log of node-2 cannot be read" in section_text(page, "/resource/db", "log")


def test_resource_page_omits_the_log_for_a_user_who_may_not_read_it(page: PageRig) -> None:
    page.cluster.denied = {"resource.log"}
    assert section_text(page, "/resource/ha-vip", "log") == ""
    assert "172.16.0.100" in section_text(page, "/resource/ha-vip", "parameters")


def record_failovers(page: PageRig, *days_ago: float) -> None:
    facts = {"resource": "ha-vip", "from": "node-2", "cause": "node-lost", "unserved_ms": 430.0}
    page.cluster.entries += [entry("taken", int(time.time() * 1e6 - days * DAY_US), "node-1", **facts) for days in days_ago]


@pytest.mark.parametrize(
    ("query", "heading"),
    [
        ("", "Last 24 hours: 1 failover"),
        ("?range=nonsense", "Last 24 hours: 1 failover"),
        ("?range=2h", "Last 2 hours: no failovers"),
        ("?range=7d", "Last 7 days: 2 failovers"),
        ("?range=30d", "Last 30 days: 12 failovers"),
    ],
)
def test_timeline_counts_the_failovers_within_the_selected_time_range(page: PageRig, query: str, heading: str) -> None:
    record_failovers(page, 40, *range(20, 10, -1), 3, 0.5)
    text = section_text(page, f"/{query}", "timeline")
    assert text.startswith(f"{heading} 2 minutes 10 minutes 2 hours 24 hours 7 days 30 days")
    assert "only the newest events" not in text


def test_each_browser_gets_live_timeline_updates_for_the_time_range_it_selected(page: PageRig) -> None:
    record_failovers(page, 3)
    for query, heading in (("?range=7d", "Last 7 days"), ("", "Last 24 hours")):
        assert heading in next(events(page, f"/{query or '?'}"))["timeline"]


def test_timeline_notes_that_old_events_are_omitted_if_the_range_has_too_many(page: PageRig) -> None:
    record_failovers(page, 5)
    first_us = int(time.time() * 1e6) - 2 * DAY_US
    page.cluster.entries += [entry("begun", first_us + number, release="1") for number in range(HISTORY_ENTRIES_MAX)]
    assert "only the newest events" in section_text(page, "/?range=7d", "timeline")
    assert "only the newest events" not in section_text(page, "/?range=24h", "timeline")


def test_history_page_has_the_failovers_that_the_overview_leaves_out(page: PageRig) -> None:
    record_failovers(page, *range(14, 0, -1))
    assert "All 14 failovers" in section_text(page, "/", "failovers")
    assert section_text(page, "/history", "failovers").count("node-2 → node-1") == 14


def test_failovers_back_and_forth_keep_their_order(page: PageRig) -> None:
    now_us, nodes = int(time.time() * 1e6), ("node-1", "node-2")
    for number in range(6):
        facts = {"resource": "db", "from": nodes[number % 2], "cause": "failed", "unserved_ms": 100.0}
        page.cluster.entries.append(entry("taken", now_us - (60 - 8 * number) * 1_000_000, nodes[1 - number % 2], **facts))
    assert re.findall(r"→ (node-\d)", section_text(page, "/", "failovers")) == [*nodes] * 3


@pytest.mark.parametrize(
    ("path", "shown"), [("/resource/ha-vip?", "Started on node-2"), ("/node/node-1?", "OFFLINE"), ("/node/node-2?", "ha-vip")]
)
def test_pages_of_resources_and_nodes_follow_the_cluster(page: PageRig, path: str, shown: str) -> None:
    updates = events(page, path)
    assert shown not in "".join(next(updates).values())
    page.call(page.cluster.lose, "node-1")
    assert any(shown in "".join(each.values()) for each in updates)


def test_page_of_a_group_with_a_failed_member_offers_a_cleanup_and_shows_the_output(page: PageRig) -> None:
    root = page.cluster.draft.root()
    inject_operation(root, unpack(root, int(time.time())), "db_start_0@node-2=1", int(time.time()))
    page.cluster.draft.replace(etree.tostring(root))
    page.cluster.outputs = [{"resource": "db", "operation": "start", "ended_s": 1, "lines": ["FATAL <disk> is full"]}]
    assert "Clean up failures of shop" in section_text(page, "/resource/shop", "actions")
    assert "failed start of db has printed FATAL &lt;disk&gt; is full" in section_text(page, "/resource/shop", "log")
