"""Test the web page in a real browser on a real cluster: a failover, a move by keyboard, and two viewers at once.

Screenshots are saved in build/page/.
"""

from __future__ import annotations

import http.client
import re
import shlex
from collections.abc import Iterator
from pathlib import Path
from urllib.parse import urlencode

import pytest

from standfast.lab.lab_network import is_possible
from tests.live.rigs import chromium
from tests.live.rigs.player import NAMES, Player

pytestmark = [
    pytest.mark.live,
    pytest.mark.thorough,
    pytest.mark.skipif(not is_possible(), reason="network namespaces need root"),
    pytest.mark.skipif(not chromium.is_there(), reason=f"{chromium.PROGRAM} is not installed"),
]

PHONE_WIDTH = 390
PICTURES = Path(__file__).parents[3] / "build" / "page"

ADD_DATABASE = """
crm -F configure primitive db ocf:heartbeat:Dummy params fake=mysql://shop:in-the-cib@db/shop op monitor interval=10s
crm configure location db-on-2 db inf: test-node-2
crm -w resource secret db set password in-a-file
crm wait 60
echo 'Dummy(db)[1]: ERROR: db logs in with in-the-cib and in-a-file' >>/var/log/corosync/corosync.log
"""

# This script logs in as `crm web open` does.
# Python itself may be readable only by root, so the script switches to the user after its imports.
LOG_IN_AS_WATCHER = """
import array, os, pwd  # Sending a descriptor loads array, and the user may be unable to read this Python.
from standfast.client import web_page
watcher = pwd.getpwnam("watcher")
os.initgroups("watcher", watcher.pw_gid)
os.setgid(watcher.pw_gid)
os.setuid(watcher.pw_uid)
answer = web_page.log_in()
print(answer["address"], answer["ticket"])
"""


@pytest.fixture(scope="module")
def player(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Player]:
    made = Player(tmp_path_factory.mktemp("page") / "play")
    made.wait_until_page_is_served()
    yield made
    made.end()


@pytest.fixture
def browser(tmp_path: Path) -> Iterator[chromium.Chromium]:
    made = chromium.Chromium(tmp_path / "profile")
    yield made
    made.close()


@pytest.mark.timed  # The cluster's timeout is 375 ms. `./run bench page` measures how soon a tab shows a change.
def test_two_open_browsers_both_show_a_failover(player: Player, browser: chromium.Chromium) -> None:
    holder, other = player.holder_and_standby()
    here, there = NAMES[holder], NAMES[other]
    first, second = browser.tab(height=640), browser.tab(width=PHONE_WIDTH, height=844)
    address = player.page_link(other)
    first.open(address.partition("#")[0])
    first.wait("crm web open")
    first.open(address)  # This time with the login ticket.
    second.open(player.page_link(holder))
    for tab in (first, second):
        tab.wait("All services are running", f"Started on {here}")

    player.type("cut", holder)
    first.wait(f"Started on {there}", f"node {here} is offline", "node lost")
    second.wait(f"{here} hears no other node")  # The isolated host serves this tab.

    player.type("heal")
    player.type("on", "1", "crm cluster wait-for-startup; crm wait 60")
    holder, _ = player.holder_and_standby()  # Both hosts held the address during the split, and either may have kept it.
    for tab in (first, second):
        tab.wait(f"Started on {NAMES[holder]}", "All services are running")
    assert browser.problems == []


@pytest.mark.timed
def test_move_by_keyboard_is_previewed_and_then_shown(player: Player, browser: chromium.Chromium) -> None:
    holder, other = player.holder_and_standby()
    here, there = NAMES[holder], NAMES[other]
    tab = browser.tab(height=640)
    tab.open(player.page_link(other))
    tab.wait(f"Started on {here}")
    tab.go_to("ha-vip")
    tab.wait("Why", f"Move ha-vip to {there}")
    tab.go_to(f"Move ha-vip to {there}")
    tab.wait(f"crm resource move ha-vip {there}", f"ha-vip moves from {here} to {there}")
    tab.go_to(f"Move ha-vip to {there}")
    tab.wait("Done", "Move constraint created")
    tab.go_to("test-cluster")
    tab.wait(f"Started on {there}", f"moved to {there} by hand", "ha-vip (172.16.0.100) was moved from")
    assert browser.problems == []
    player.type("on", "1", "crm --wait resource clear ha-vip")


@pytest.mark.long
def test_page_of_a_dead_host_says_so(player: Player, browser: chromium.Chromium) -> None:
    PICTURES.mkdir(parents=True, exist_ok=True)
    tab = browser.tab(height=640, dark=True)
    tab.open(player.page_link("1"))
    tab.wait("Recent failovers")
    tab.screenshot(PICTURES / "dark.png")
    player.type("kill", "1")
    tab.wait(f"No connection to {NAMES['1']} since")
    player.type("heal")
    player.type("on", "1", "crm cluster wait-for-startup; crm wait 60")
    player.wait_until_page_is_served()


@pytest.mark.long
@pytest.mark.timed
def test_twenty_tabs_follow_the_cluster_and_name_a_silent_host(player: Player, browser: chromium.Chromium) -> None:
    PICTURES.mkdir(parents=True, exist_ok=True)
    player.wait_until_page_is_served()
    holder, other = player.holder_and_standby()
    link = player.page_link(other)
    paths = ["", "resource/ha-vip", f"node/{NAMES[other]}", "history"] * 5
    tabs = [browser.tab(height=640, own_cookies=False) for _ in paths]
    for tab, path in zip(tabs, paths, strict=True):
        tab.open(link if tab is tabs[0] else link.partition("#")[0] + path)
        tab.wait("Log out")
    overview, resource, node, history = tabs[:4]

    assert player.type("on", holder, f"crm -w resource move ha-vip {NAMES[other]} && crm resource clear ha-vip")[0] == 0
    for tab, text in ((overview, f"is on {NAMES[other]}"), (resource, f"Started on {NAMES[other]}"), (node, "ha-vip")):
        tab.wait(text)
    history.wait(f"{NAMES[holder]} → {NAMES[other]}")

    overview.call("Page.bringToFront")
    player.type("freeze", other)
    assert overview.wait(f"No connection to {NAMES[other]} since") < 5
    assert "All services are running" not in overview.text()
    overview.screenshot(PICTURES / "silent.png")
    player.type("heal")
    overview.wait("All services are running", within_s=60)
    assert "stale" not in overview.text()

    resource.call("Page.bringToFront")
    resource.go_to("Log out")
    overview.call("Page.bringToFront")
    overview.wait("You have logged out")
    player.type("on", "1", "crm cluster wait-for-startup; crm wait 60")


@pytest.mark.long
def test_resource_page_shows_masked_parameters_and_the_log_of_another_node(player: Player, browser: chromium.Chromium) -> None:
    PICTURES.mkdir(parents=True, exist_ok=True)
    player.wait_until_page_is_served()
    code, text = player.type("on", "2", f"bash -ec {shlex.quote(ADD_DATABASE)}")
    assert code == 0, text
    for name, width in (("resource", 1280), ("resource-phone", 390)):
        tab = browser.tab(width=width, height=1500)
        tab.open(player.page_link("1"))
        tab.wait("Started on test-node-2", "Last 10 minutes")
        tab.go_to("db")
        tab.wait("Parameters", "mysql://shop:******@db/shop", "set with cibsecret", "db logs in with ****** and ******")
        assert not re.findall("in-the-cib|in-a-file", tab.run("document.documentElement.outerHTML"))
        assert tab.run("document.documentElement.scrollWidth") <= width
        tab.screenshot(PICTURES / f"{name}.png")

    tab.go_to("test-cluster")
    tab.wait("Last 10 minutes")
    tab.go_to("7 days")
    tab.wait("Last 7 days")
    assert player.type("on", "1", "crm -w resource stop db")[0] == 0
    tab.wait("Stopped by an administrator")
    assert "Last 7 days" in tab.text(), "a live update keeps the range"
    tab.screenshot(PICTURES / "range-phone.png")
    assert player.type("on", "1", "crm configure delete db")[0] == 0
    assert browser.problems == []


def fill_in(tab: chromium.Tab, **values: str) -> None:
    for name, value in values.items():
        tab.run(f"document.getElementById('field-{name}').focus()")
        tab.call("Input.insertText", text=value)


@pytest.mark.long
def test_ready_made_script_is_filled_in_previewed_committed_and_undone(player: Player, browser: chromium.Chromium) -> None:
    PICTURES.mkdir(parents=True, exist_ok=True)
    before = player.type("on", "1", "crm configure show")
    for suffix, width in (("-phone", 390), ("", 1280)):
        tab = browser.tab(width=width, height=1300, dark=bool(suffix))
        tab.open(player.page_link("1"))
        tab.wait("Last 10 minutes")
        tab.go_to("Add a resource or constraint …")
        tab.wait("Add a service", "postgresql", "Definitions")
        tab.screenshot(PICTURES / f"add{suffix}.png")
        tab.go_to("service")
        tab.wait("Leave these fields empty to use 172.16.0.100 (ha-vip)")
        fill_in(tab, unit="nginx")
        tab.press("Enter")
        tab.wait("systemd does not run on test-node-1 and test-node-2")
        assert tab.run("document.getElementById('field-unit').value") == "nginx"
        assert tab.run("document.documentElement.scrollWidth") <= width
        tab.screenshot(PICTURES / f"add-form{suffix}.png")

    tab.go_to("Cancel")
    tab.wait("Add a service")
    tab.go_to("followed-ip")
    tab.wait("check (required)")
    fill_in(tab, id="web", check="test -d /run")
    tab.press("Enter")
    tab.wait("What will happen", "location web-where-web-check ha-vip")
    tab.screenshot(PICTURES / "add-preview.png")
    assert player.type("on", "1", "crm configure show") == before
    tab.go_to("Commit")
    tab.wait("Done")
    assert 'check="test -d /run"' in player.type("on", "2", "crm configure show")[1]
    tab.go_to("Undo …")
    tab.wait("What will happen")
    tab.go_to("Undo")
    tab.wait("Undone")
    assert player.type("on", "1", "crm configure show") == before
    assert ["status of 409" in problem for problem in browser.problems] == [True, True], "only the two refused forms"


def open_page_of_the_address(player: Player, browser: chromium.Chromium, width: int) -> chromium.Tab:
    PICTURES.mkdir(parents=True, exist_ok=True)
    tab = browser.tab(width=width, height=1400, dark=width == PHONE_WIDTH)
    tab.open(player.page_link(player.holder_and_standby()[0]))
    tab.wait("Last 10 minutes")
    tab.go_to("ha-vip")
    tab.wait("Change ha-vip …")
    return tab


@pytest.mark.long
def test_form_of_a_resource_fits_a_phone(player: Player, browser: chromium.Chromium) -> None:
    tab = open_page_of_the_address(player, browser, PHONE_WIDTH)
    tab.go_to("Change ha-vip …")
    tab.wait("ip (required)", "more parameters", "Operation monitor")
    assert tab.run("document.documentElement.scrollWidth") <= PHONE_WIDTH
    tab.screenshot(PICTURES / "change-phone.png")
    assert browser.problems == []


@pytest.mark.long
def test_resource_is_changed_in_its_form(player: Player, browser: chromium.Chromium) -> None:
    before = player.type("on", "1", "crm configure show")
    tab = open_page_of_the_address(player, browser, 1280)
    tab.go_to("Change ha-vip …")
    tab.wait("ip (required)", "more parameters", "Operation monitor")
    assert tab.run("document.documentElement.scrollWidth") <= 1280
    tab.screenshot(PICTURES / "change.png")

    tab.run("document.querySelector('details').open = true")
    fill_in(tab, **{"param:iflabel": "shop"})
    tab.press("Enter")
    tab.wait("What will happen", "iflabel=shop", "ha-vip is restarted")
    tab.screenshot(PICTURES / "change-preview.png")
    assert player.type("on", "1", "crm configure show") == before
    tab.go_to("Commit")
    tab.wait("Done")
    assert "iflabel=shop" in player.type("on", "2", "crm configure show")[1]
    tab.go_to("Undo …")
    tab.wait("What will happen")
    tab.go_to("Undo")
    tab.wait("Undone")
    assert player.type("on", "1", "crm configure show") == before
    assert browser.problems == []


@pytest.mark.long
def test_constraint_is_shown_and_removed_on_a_phone(player: Player, browser: chromium.Chromium) -> None:
    before = player.type("on", "1", "crm configure show")
    _, other = player.holder_and_standby()
    assert player.type("on", "1", f"crm -w configure location not-there ha-vip -inf: {NAMES[other]}")[0] == 0
    tab = open_page_of_the_address(player, browser, PHONE_WIDTH)
    tab.wait("Constraints", "location not-there ha-vip")
    assert tab.run("document.documentElement.scrollWidth") <= PHONE_WIDTH
    tab.screenshot(PICTURES / "constraints-phone.png")

    tab.open(player.page_link(other))
    tab.wait("Last 10 minutes")
    tab.go_to("Constraints")
    tab.wait("location not-there ha-vip")
    tab.go_to("Remove …")
    tab.wait("What will happen", "crm configure delete not-there")
    tab.screenshot(PICTURES / "remove-preview.png")
    tab.go_to("Remove the constraint not-there")
    tab.wait("Done")
    assert player.type("on", "1", "crm configure show") == before
    assert browser.problems == []


def test_web_page_enforces_the_logged_in_users_acls(player: Player) -> None:
    """The web server sends the requests, but the manager knows the logged-in user from credentials that the kernel gave."""
    role = "role reader read xpath:/cib deny ref:ha-vip-instance_attributes-cidr_netmask"
    rules = (role, "acl_target watcher reader", "property enable-acl=true")
    code, text = player.type(
        "on", "1", " && ".join(["useradd -G haclient watcher", *(f"crm configure {rule}" for rule in rules)])
    )
    assert code == 0, text
    code, text = player.type("on", "1", f"python -c {shlex.quote(LOG_IN_AS_WATCHER)}")
    assert code == 0, text
    address, ticket = text.split()

    def ask(path: str, cookie: str, **form: str) -> tuple[int, str, str]:
        server = http.client.HTTPConnection(address.split("/")[2], timeout=30)
        headers = {"Cookie": cookie, "Content-Type": "application/x-www-form-urlencoded"}
        server.request("POST" if form else "GET", path, urlencode(form) or None, headers)
        answer = server.getresponse()
        found = answer.status, (answer.getheader("Set-Cookie") or "").partition(";")[0], answer.read().decode()
        server.close()
        return found

    cookie = ask("/login", "", ticket=ticket)[1]
    status, _, html = ask("/", cookie)
    assert status == 200
    assert "<span>watcher</span>" in html
    assert "172.16.0.100" in html
    assert "Recent failovers" not in html
    resource_html = ask("/resource/ha-vip", cookie)[2]
    assert "<code>172.16.0.100</code>" in resource_html
    assert not re.findall("cidr_netmask|Last log lines", resource_html)
    status, _, html = ask("/preview?action=standby&node=test-node-1", cookie)
    assert (status, "Permission denied" in html) == (409, True), html
    assert "standby" not in player.type("on", "1", "crm_mon -1")[1]
