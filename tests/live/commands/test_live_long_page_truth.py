"""In a real browser, what the web page says is what the cluster does: before a change, during a fault, and after a slip."""

from __future__ import annotations

import contextlib
import re
import shlex
import sys
from collections.abc import Iterator
from itertools import pairwise
from pathlib import Path

import pytest

from standfast.lab.lab_network import VIP, is_possible
from tests.live.rigs import chromium
from tests.live.rigs.chromium import Tab
from tests.live.rigs.durations import holds_for
from tests.live.rigs.player import NAMES, Player

pytestmark = [
    pytest.mark.live,
    pytest.mark.slow,
    pytest.mark.skipif(not is_possible(), reason="network namespaces need root"),
    pytest.mark.skipif(not chromium.is_there(), reason=f"{chromium.PROGRAM} is not installed"),
    pytest.mark.timeout(300),
]

CALM = "All services are running"
PHONE_WIDTH = 390
RESTORE = """
crm cluster wait-for-startup
crm -F maintenance off
crm -F -w configure load replace /root/first.crm
crm -w resource cleanup"""
RECORD_HEADLINES = """
window.headlines = [];
const record = () => headlines.push(document.querySelector("#state h1")?.textContent);
new MutationObserver(record).observe(document, {childList: true, subtree: true, characterData: true})"""
SEND_FORM = """fetch("{path}", {{
  method: "POST", body: new URLSearchParams(new FormData(document.querySelector("form[action='{path}']")))
}})"""
TIMELINE_LABELS = """[...document.querySelectorAll("#timeline *")]
  .filter((each) => !each.children.length && each.textContent.endsWith(" ago"))
  .map((each) => each.getBoundingClientRect()).filter((box) => box.width).map((box) => [box.left, box.right])"""


def dummy(name: str, more: str = "") -> str:
    return f"primitive {name} ocf:heartbeat:Dummy {more} op monitor interval=1s"


class Site:
    """A pair with a failover IP, and a browser that is logged in to both hosts."""

    def __init__(self, player: Player, browser: chromium.Chromium) -> None:
        self.player, self._browser = player, browser
        self.tabs: list[Tab] = []
        self._addresses: dict[str, str] = {}

    def sh(self, host: str, script: str) -> str:
        code, text = self.player.type("on", host, f"bash -ec {shlex.quote(script)}")
        assert code == 0, text
        return text

    def define(self, *lines: str) -> None:
        self.sh("1", "\n".join(["crm -F -w configure <<END", *lines, "commit", "END"]))

    def shown(self) -> str:
        return self.sh("1", "crm configure show")

    def tab(self, path: str = "", *words: str, host: str = "1", width: int = 1280) -> Tab:
        """Open a view in a new tab, and wait for the `words`."""
        self.tabs.append(tab := self._browser.tab(width=width, own_cookies=False))
        if host not in self._addresses:
            tab.open(link := self.player.page_link(host))
            tab.wait("Log out")
            self._addresses[host] = link.partition("#")[0]
        tab.load(self._addresses[host] + path)
        tab.wait(*words)
        return tab

    def preview(self, *lines: str, host: str = "1") -> Tab:
        tab = self.tab("configure", host=host)
        tab.fill("text", "\n".join(lines))
        tab.click("Preview …")
        return tab

    def act(self, path: str, label: str, host: str = "1") -> Tab:
        """Preview the action with this label."""
        tab = self.tab(path, f"{label} …", host=host)
        tab.click(f"{label} …")
        return tab


@pytest.fixture(scope="module")
def shared_site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    folder = tmp_path_factory.mktemp("page")
    with contextlib.ExitStack() as stack:
        stack.callback((browser := chromium.Chromium(folder / "profile")).close)
        stack.callback((player := Player(folder / "play")).end)
        player.wait_until_page_is_served()
        site = Site(player, browser)
        site.sh("1", "crm configure save /root/first.crm")
        yield site


@pytest.fixture
def site(shared_site: Site) -> Iterator[Site]:
    yield shared_site
    while shared_site.tabs:
        shared_site.tabs.pop().close()
    shared_site.player.type("heal")
    shared_site.sh("1", RESTORE)


def test_views_of_a_resource_and_a_node_follow_a_failover(site: Site) -> None:
    holder, other = site.player.holder_and_standby()
    resource = site.tab("resource/ha-vip", f"Started on {NAMES[holder]}", host=other)
    node = site.tab(f"node/{NAMES[holder]}", "online", "ha-vip", host=other)
    site.player.type("cut", holder)
    resource.wait(f"Started on {NAMES[other]}")
    node.wait("OFFLINE", "Nothing.")
    site.player.type("heal")
    overview = site.tab("", CALM, "2 of 2\nnodes online", "node lost", host=other)
    holds_for("the table has a takeover from that host", 3, lambda: f"never run on {NAMES[holder]}" not in overview.text())


def test_standby_that_is_cut_off_claims_no_outage_and_is_quiet_after_its_return(site: Site) -> None:
    _, other = site.player.holder_and_standby()
    tab = site.tab("", CALM, host=other)
    site.player.type("cut", other)
    tab.wait("The holder of 172.16.0.100 is unknown")
    holds_for("the cut", 10, lambda: "has been down" not in tab.text())
    site.player.type("heal")
    tab.wait(CALM, "2 of 2\nnodes online")
    holds_for("the link is up", 12, lambda: "would not work" not in tab.text())
    assert not re.findall(r"ha-vip failed \d+ times", tab.text())


def test_maintenance_of_a_node_promises_no_failover_and_its_loss_is_no_good_news(site: Site) -> None:
    holder, other = site.player.holder_and_standby()
    tab = site.act(f"node/{NAMES[holder]}", f"Put {NAMES[holder]} into maintenance", host=other)
    tab.wait(f"There is no failover from {NAMES[holder]} during maintenance.")
    tab.click(f"Put {NAMES[holder]} into maintenance")
    tab.click("Back to the cluster")
    site.player.type("cut", holder)
    tab.wait("ha-vip may be down", "0 of 1\nresources running", "The holder of 172.16.0.100 is unknown")
    site.player.type("heal")
    site.sh("1", f"crm cluster wait-for-startup; crm -w node ready {NAMES[holder]}")


def test_risk_of_running_twice_is_named_before_a_maintenance_ends(site: Site) -> None:
    site.define(dummy("db"), "location db-on-1 db 100: test-node-1")
    site.sh("1", "crm -w maintenance on")
    site.player.type("cut", "1")
    tab = site.tab("", "test-node-1 is offline", host="2")
    tab.click("Take the cluster out of maintenance …")
    tab.wait("db starts on test-node-2", "run twice")


def test_outdated_preview_is_shown_again_instead_of_being_carried_out(site: Site) -> None:
    site.define(dummy("db"))
    tab = site.act("resource/db", "Stop db")
    assert "ha-vip stops" not in tab.text()
    site.define("colocation vip-with-db inf: ha-vip db")
    tab.click("Stop db")
    tab.wait("Nothing was changed", "ha-vip stops")
    assert "target-role=Stopped" not in site.shown()


def test_undo_refuses_to_remove_the_work_of_others(site: Site) -> None:
    tab = site.preview(dummy("app"))
    tab.click("Commit")
    site.define(dummy("db"), "order app-then-db Mandatory: app db")
    tab.click("Undo …")
    tab.wait("cannot be undone", "app-then-db")
    assert "primitive app" in site.shown()


def test_preview_names_the_hosts_that_lack_an_interface_or_a_network(site: Site) -> None:
    tab = site.tab("edit/ha-vip")
    tab.fill("field-param:nic", "eth9")
    tab.click("Preview …")
    tab.wait("have no interface eth9", *NAMES.values())
    site.preview("primitive far IPaddr2 ip=10.9.9.9").wait("have no address in the network of 10.9.9.9")
    site.sh("2", "ip link add eth7 type bridge")
    site.preview("primitive far IPaddr2 ip=10.9.9.9 nic=eth7", host="2").wait("test-node-1 has no interface eth7", "Commit")
    site.sh("2", "ip link delete eth7")


def test_repair_of_a_failed_address_is_previewed_as_a_start(site: Site) -> None:
    site.define("primitive vip2 IPaddr2 ip=172.16.0.101 cidr_netmask=24 nic=eth9 op monitor interval=10s")
    tab = site.tab("edit/vip2")
    tab.fill("field-param:nic", "eth0")
    tab.click("Preview …")
    (node,) = re.findall(r"vip2 starts on (\S+)", tab.text())
    tab.click("Commit")
    site.tab("resource/vip2", f"Started on {node}")


@pytest.mark.parametrize("container", ["group box one", "clone box one"])
def test_deletion_names_all_that_goes_and_starts_nothing(site: Site, container: str) -> None:
    site.define(dummy("one"), container, "location box-on-2 box 100: test-node-2")
    tab = site.act("resource/box", "Stop box")
    assert tab.text().count("is told to be stopped") <= 1
    assert "node availability" not in tab.text()
    tab.click("Stop box")
    site.sh("1", "crm wait 30")
    tab = site.act("resource/box", "Delete box")
    tab.wait(container, "box-on-2", "No resource would start, stop or move")
    tab.click("Delete box")
    assert not tab.run("document.querySelector('a[href$=\"/resource/box\"]') !== null"), "the link would be dead"
    site.act("resource/one", "Delete one").wait("one is deleted")
    assert "NOT running" in site.sh("1", "crm wait 30; crm resource status one 2>&1")


def test_action_that_can_have_no_effect_says_why(site: Site) -> None:
    site.define(dummy("db"), "colocation tie inf: ha-vip db")
    site.sh("1", "crm -w maintenance on")
    site.act("resource/ha-vip", "Take ha-vip out of maintenance").wait("No resource would start", "maintenance mode")
    site.sh("1", "crm -w maintenance off; crm -w maintenance on db")
    _, other = site.player.holder_and_standby()
    site.act("resource/ha-vip", f"Move ha-vip to {NAMES[other]}").wait("The move stays pending", "db")


def test_failed_first_start_is_no_takeover_and_moves_keep_their_order(site: Site) -> None:
    site.sh("1", "mkdir -p /srv/app")
    site.define(dummy("first", "params state=/srv/app/state"), "location first-on-2 first 100: test-node-2")
    site.define(dummy("app", "meta migration-threshold=1"))
    tab = site.tab("", "start of first failed on test-node-2")
    site.act("resource/first", "Move first to test-node-2").wait("The move stays pending", "failed")
    for _ in range(3):
        host = site.sh("1", "crm resource status app").split()[-1]
        site.sh(host, "rm /run/resource-agents/Dummy-app.state")
        site.player.wait("it has moved", lambda host=host: host not in site.sh("1", "crm resource status app"), 30)
        site.sh("1", "crm wait 30; crm -w resource cleanup app")
    tab.click("All events")
    rows = "[...document.querySelectorAll('#failovers tbody tr')].map((row) => row.cells[1].innerText)"
    site.player.wait("each move has a row", lambda: tab.run(rows).count("app") == 3, 30)
    assert "first" not in tab.run(rows)
    assert tab.run("document.querySelectorAll('#events > ul > li').length") > 10


def test_double_click_and_reload_commit_once(site: Site) -> None:
    tab = site.preview(dummy("app"))
    tab.run("void " + SEND_FORM.format(path="/commit"))  # The browser drops the answer to a double click's first half.
    tab.click("Commit")
    tab.wait("Done")
    tab.reload()
    tab.wait("Done")
    assert site.shown().count("primitive app") == 1


def test_blocked_service_is_in_the_headline_and_does_not_count_as_running(site: Site) -> None:
    site.define("primitive slow Delay startdelay=0 stopdelay=6 mondelay=0 op monitor interval=5s op stop timeout=1s")
    tab = site.tab("", CALM)
    site.sh("1", "crm resource move slow force")
    tab.wait("slow is blocked on", "1 of 2\nresources running")
    site.sh("1", "crm configure set slow.stop.timeout 20s; crm -w resource cleanup slow")


def test_service_that_clients_cannot_reach_is_in_the_headline_until_it_answers_again(site: Site) -> None:
    holder, other = site.player.holder_and_standby()
    tab = site.tab("", CALM, host=other)
    server = f"{sys.executable} -m http.server 8080 --bind {VIP} -d /var/empty"
    site.sh(holder, f"{server} </dev/null &>/dev/null & echo $! >/run/server.pid")
    site.player.wait("it listens", lambda: ":8080 " in site.sh(holder, "ss -ltn"), 30)
    site.sh(holder, "kill -STOP $(cat /run/server.pid); crm cluster readiness || true")
    tab.wait(f"ha-vip is not served on {NAMES[holder]}", "takes no clients on port 8080", "restart that server")
    assert "not served" in tab.run('document.querySelector("#state h1").textContent')
    assert CALM not in tab.text()
    site.sh(holder, "kill -CONT $(cat /run/server.pid)")
    tab.wait(CALM, within_s=90)
    site.sh(holder, "crm -w resource meta ha-vip set readiness-ignore sockets; kill $(cat /run/server.pid)")
    site.sh(holder, "crm cluster readiness || true")


def test_state_of_the_last_visit_never_flashes_up(site: Site) -> None:
    tab = site.tab("", CALM)
    tab.call("Page.addScriptToEvaluateOnNewDocument", source=RECORD_HEADLINES)
    for label in ("ha-vip", "Stop ha-vip …", "Stop ha-vip"):
        tab.click(label)
    site.sh("1", "crm wait 30")
    tab.click("Back to the cluster")
    holds_for("the address is stopped", 2, lambda: CALM not in str(tab.run("headlines")))
    assert "stopped by an administrator" in str(tab.run("headlines"))


def test_damaged_link_is_named_and_the_whole_link_can_be_pasted(site: Site, tmp_path: Path) -> None:
    link = site.player.page_link("1")
    with contextlib.closing(chromium.Chromium(tmp_path / "profile")) as browser:
        tab = browser.tab()
        tab.open(link[:-1])
        tab.wait("This link is incomplete")
        tab.fill("ticket", link)
        tab.click("Log in")
        tab.wait(CALM)
        tab.click("Add a resource or constraint …")
        tab.fill("text", dummy("app"))
        tab.run(SEND_FORM.format(path="/logout") + ".then(() => 0)")  # As in another tab.
        tab.click("Preview …")
        tab.wait("You have logged out")
        assert tab.run("document.getElementById('typed').value") == dummy("app")


def test_errors_stand_apart_and_what_was_typed_stays(site: Site) -> None:
    tab = site.preview("primitive v4 Dummy", "primitive v5 Dumy", "primitive v6 IPaddr2")
    reports = tab.run("[...document.querySelectorAll('.report')].map((each) => each.innerText)")
    assert ("Dumy" in reports[0], len(reports) > 1) == (True, True), reports
    assert not re.findall("typed:|crm --force", tab.text())

    site.define(dummy("app"))
    tab = site.tab("edit/ha-vip")
    tab.fill("field-param:ip", "172.16.0.10")
    tab.click("Preview …")
    assert not re.findall(r"\d{10}", tab.text()), "nodes have names"
    assert tab.run("document.getElementById('field-param:ip').value") == "172.16.0.10"

    tab = site.tab("edit/app")
    tab.fill("field-param:fake", "mine")
    site.sh("2", "crm resource param app set state /run/app.state")
    tab.click("Preview …")
    tab.wait("fake=mine", "/run/app.state")

    tab = site.preview(dummy("x"))
    site.define(dummy("x"))
    tab.click("Commit")
    assert tab.run("document.getElementById('text').value") == dummy("x")


def test_group_and_clone_are_edited_and_cleaned_up_on_their_pages(site: Site) -> None:
    site.sh("1", "mkdir -p /srv/copy")
    site.define(dummy("g1"), dummy("g2"), "group grp g1 g2", dummy("c1", "params state=/srv/copy/state"), "clone cl c1")
    tab = site.tab("edit/grp")
    tab.fill("field-members", "g2 g1")
    tab.click("Preview …")
    tab.wait("group grp g2 g1")
    site.tab("resource/c1", "part of cl", "Clean up failures of c1")
    tab = site.tab("resource/cl", "failed on test-node-2", "Change cl …")
    site.sh("2", "mkdir -p /srv/copy")
    tab.click("Clean up failures of cl …")
    tab.wait("c1 starts on test-node-2")
    tab.click("Clean up failures of cl")
    site.tab("", CALM)


def test_promotable_clone_is_shown_and_its_primary_moves_as_previewed(site: Site) -> None:
    monitors = "op monitor interval=2s role=Promoted op monitor interval=3s role=Unpromoted"
    tab = site.preview(f"primitive db ocf:pacemaker:Stateful {monitors}", "clone dbs db meta promotable=true")
    tab.wait("dbs chooses its primary only after it has started")
    tab.click("Commit")
    view = site.tab("resource/dbs", "Promoted on")
    (primary,) = re.findall(r"Promoted on (test-node-\d)", view.text())[:1]
    (other,) = set(NAMES.values()) - {primary}
    tab = site.act(f"node/{primary}", f"Put {primary} into standby")
    assert re.findall(rf"db .*promoted on {other}", tab.text()), tab.text()
    tab.click(f"Put {primary} into standby")
    view.wait(f"Promoted on {other}")
    site.sh("1", f"crm -w node online {primary}")


def test_service_behind_a_stopped_one_is_brought_back_by_the_button_of_its_problem(site: Site) -> None:
    site.define(dummy("db", "meta target-role=Stopped"), dummy("web"), "group shop db web")
    tab = site.tab("", "web is not running")
    for label in ("Start db …", "Start db", "Back to the cluster"):
        tab.click(label)
    tab.wait(CALM)


def test_labels_of_the_timeline_stay_apart_on_a_phone(site: Site) -> None:
    tab = site.tab("", "minutes ago", width=PHONE_WIDTH)
    boxes = sorted(tab.run(TIMELINE_LABELS))
    assert boxes
    assert all(left[1] < right[0] for left, right in pairwise(boxes)), boxes
