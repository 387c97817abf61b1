"""Tests the web page's form for a resource, its list of constraints, and previews under access rules."""

from __future__ import annotations

import lxml.html
import pytest
from lxml import etree

from tests.unit.web.page_rig import PageRig

CHECK = """<primitive id="up" class="ocf" provider="standfast" type="check"><instance_attributes id="up-params">
<nvpair id="up-check" name="check" value="http://shop:MARK@127.0.0.1/"/><nvpair id="up-fall" name="fall" value="2"/>
</instance_attributes><operations><op id="up-monitor" name="monitor" interval="2s"/></operations></primitive>"""

pytestmark = pytest.mark.slow


def text_of(html: str) -> str:
    return " ".join(" ".join(lxml.html.fromstring(html).itertext()).split())


def commit(page: PageRig, form: str, **values: str) -> tuple[int, str]:
    """Submit a form, and confirm its preview unless it is refused."""
    status, html = page.submit(form, **values)
    return page.submit(html) if status == 200 else (status, html)


def stored(page: PageRig, resource: str) -> dict[str, str]:
    pairs = page.cluster.draft.root().iterfind(f".//primitive[@id='{resource}']/instance_attributes/nvpair")
    return {pair.get("name"): pair.get("value") for pair in pairs}


def configuration(page: PageRig) -> bytes:
    return etree.tostring(page.cluster.draft.root().find("configuration/resources"))


@pytest.fixture
def form(page: PageRig) -> str:
    """Add the health check `up`, and return the page with its form."""
    page.call(page.cluster.change, "//resources", CHECK)
    assert 'href="/edit/up"' in page.ask("GET", "/resource/up")[2]
    return page.ask("GET", "/edit/up")[2]


def test_resource_is_changed_after_a_preview_and_keeps_the_password_that_the_page_never_showed(page: PageRig, form: str) -> None:
    before = configuration(page)
    assert "check (required)" in text_of(form)
    status, preview = page.submit(form, **{"param:rise": "3", "param:fall": "", "op:up-monitor:timeout": "30s"})
    assert (status, configuration(page)) == (200, before), text_of(preview)
    assert all(change in text_of(preview) for change in ("fall=2", "rise=3", "timeout=30s"))
    assert "up is restarted on" in text_of(preview)
    assert 'value="30s"' in page.submit(preview, step="edit")[1]

    status, done = page.submit(preview, step="commit")
    assert status == 200, text_of(done)
    assert stored(page, "up") == {"check": "http://shop:MARK@127.0.0.1/", "rise": "3"}
    assert page.cluster.draft.root().find(".//op[@id='up-monitor']").get("timeout") == "30s"
    assert "MARK" not in form + preview + done

    assert page.undo(done)[0] == 200
    assert stored(page, "up") == {"check": "http://shop:MARK@127.0.0.1/", "fall": "2"}


@pytest.mark.parametrize(
    ("field", "value", "said"),
    [
        ("param:check", "htp://127.0.0.1/", "is not a URL"),
        ("param:check", "", 'required parameter "check"'),
        ("param:check", "http://shop:******@127.0.0.2/", "still contains"),
        ("op:up-monitor:interval", "soon", "is not a time"),
        ("op:up-monitor:interval", "", "needs an interval"),
        ("param:fall", "2", "nothing was changed"),
    ],
)
def test_unusable_value_changes_nothing_and_stays_in_the_form(rig: PageRig, field: str, value: str, said: str) -> None:
    rig.log_in()
    rig.call(rig.cluster.change, "//resources", CHECK)
    before = configuration(rig)
    status, html = rig.submit(rig.ask("GET", "/edit/up")[2], **{field: value})
    assert (status, configuration(rig)) == (409, before)
    assert said in text_of(html)
    assert lxml.html.fromstring(html).forms[-1].fields[field] == value


def test_outdated_form_does_not_undo_the_change_of_somebody_else(page: PageRig, form: str) -> None:
    page.call(page.cluster.change, "//*[@id='up-params']", '<nvpair id="up-rise" name="rise" value="5"/>')
    status, html = commit(page, form, **{"param:rise": "4", "param:fall": "3"})
    assert (status, "somebody has changed rise of up" in text_of(html)) == (409, True)
    assert [lxml.html.fromstring(html).forms[-1].fields[f"param:{name}"] for name in ("rise", "fall")] == ["4", "3"]
    assert commit(page, form, **{"param:fall": "3"})[0] == 200
    assert (stored(page, "up")["rise"], stored(page, "up")["fall"]) == ("5", "3")


def test_members_of_a_group_and_the_size_of_a_clone_are_changed_in_their_forms(page: PageRig) -> None:
    clone = '<clone id="both"><primitive id="each" class="ocf" provider="heartbeat" type="Dummy"/></clone>'
    page.call(page.cluster.change, "//resources", clone)
    assert 'href="/edit/shop"' in page.ask("GET", "/resource/shop")[2]
    assert commit(page, page.ask("GET", "/edit/shop")[2], members="web nothing")[0] == 409
    assert commit(page, page.ask("GET", "/edit/shop")[2], members="web db")[0] == 200
    assert page.cluster.draft.root().xpath("//group/primitive/@id") == ["web", "db"]
    assert "each stops on" in text_of(page.submit(page.ask("GET", "/edit/both")[2], **{"meta:clone-max": "1"})[1])
    member = text_of(page.ask("GET", "/resource/each")[2])
    assert ("Started on node-1, node-2 · part of both" in member, "Move each" in member) == (True, False)


def test_form_adds_an_operation_and_leaves_a_secret_alone(rig: PageRig) -> None:
    rig.log_in()
    rig.call(rig.cluster.add_secret)
    html = rig.ask("GET", "/edit/db")[2]
    assert "Change it with cibsecret" in html
    assert commit(rig, html, **{"param:fake": "other", "param:state": "/run/my state"})[0] == 200
    assert stored(rig, "db") == {"fake": "lrm://", "state": "/run/my state"}
    assert commit(rig, rig.ask("GET", "/edit/ha-vip")[2], **{"new:monitor:interval": "7s"})[0] == 200
    (op,) = rig.cluster.draft.root().iterfind(".//primitive[@id='ha-vip']/operations/op")
    assert (op.get("name"), op.get("interval")) == ("monitor", "7s")


def test_constraint_is_listed_with_the_resources_that_it_affects_and_removed_after_a_preview(page: PageRig) -> None:
    for node in ("node-1", "node-2"):
        ban = f'<rsc_location id="not-{node}" rsc-pattern="^sho" node="{node}" score="-INFINITY"/>'
        page.call(page.cluster.change, "//constraints", ban)
    definition = "location not-node-1 /^sho/ -inf: node-1"
    assert definition in text_of(page.ask("GET", "/constraints")[2])
    assert definition in text_of(page.ask("GET", "/resource/web")[2])
    assert definition not in text_of(page.ask("GET", "/resource/ha-vip")[2])
    assert page.ask("GET", "/preview?action=remove&resource=web")[0] == 409

    preview = page.ask("GET", "/preview?action=remove&resource=not-node-1")[2]
    assert definition in text_of(preview)
    assert "web starts on node-1" in text_of(preview)
    assert page.submit(preview)[0] == 200
    assert [each.get("id") for each in page.cluster.draft.root().find("configuration/constraints")] == ["not-node-2"]


def test_preview_of_deleting_a_stopped_resource_says_that_it_is_deleted(page: PageRig) -> None:
    stopped = '<meta_attributes id="m"><nvpair id="r" name="target-role" value="Stopped"/></meta_attributes>'
    spare = f'<primitive id="spare" class="ocf" provider="heartbeat" type="Dummy">{stopped}</primitive>'
    page.call(page.cluster.change, "//resources", spare)
    preview = text_of(page.ask("GET", "/preview?action=delete&resource=spare")[2])
    assert "spare is deleted from the configuration" in preview
    assert "Nothing would change" not in preview


def test_preview_for_a_restricted_user_is_planned_with_the_hidden_resources_and_names_none(rig: PageRig) -> None:
    rig.log_in()
    rig.call(rig.cluster.restrict_user)
    rig.call(rig.cluster.change, "//constraints", '<rsc_order id="needs" first="vault" then="ha-vip"/>')
    rig.call(rig.cluster.change, "//acl_role", '<acl_permission id="not-needs" kind="deny" reference="needs"/>')
    status, _, html = rig.ask("GET", "/preview?action=start&resource=ha-vip")
    assert status == 200
    assert "ha-vip starts" not in text_of(html), "it waits for the hidden resource, which is stopped"
    assert "vault" not in html
