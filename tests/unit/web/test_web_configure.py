"""Tests the web page's configuration form: it previews, commits and undoes definitions, and refuses all other commands."""

from __future__ import annotations

import json
import re
import socket
from pathlib import Path
from urllib.parse import urlencode

import pytest

from standfast.base.secret_values import masked_text
from standfast.crm_language.cluster_script import expand_placeholders
from standfast.crm_language.statement_parser import parse_text
from standfast.shell.agent_lookup import providers
from standfast.shell.editing.configuration_faults import host_addresses
from standfast.shell.editing.run_script import BUILTIN_SCRIPTS_DIR
from tests.unit.web.page_rig import PageRig

TYPED = "primitive vip2 IPaddr2 ip=172.16.0.101\nlocation vip2-first vip2 100: node-2"


def words(html: str) -> str:
    return re.sub(r"\s+", " ", re.sub(r"<[^>]+>", " ", html))


def send(page: PageRig, text: str, step: str = "") -> tuple[int, str]:
    """Preview the definitions. With a `step`, press that button of the preview."""
    status, html = page.submit(page.ask("GET", "/configure")[2], text=text)
    return page.submit(html, step=step) if step and status == 200 else (status, html)


def changes(page: PageRig) -> int:
    return len([request for request in page.cluster.requests if request["verb"] == "cib.apply"])


def test_typed_definitions_can_be_previewed_committed_and_undone(page: PageRig) -> None:
    status, html = send(page, TYPED.replace("\n", "\r\n"))  # browsers send CRLF line endings
    assert (status, changes(page)) == (200, 0), words(html)
    assert "vip2 starts on node-2" in words(html)
    assert TYPED in send(page, TYPED, "edit")[1]
    status, html = send(page, TYPED, "commit")
    assert (status, changes(page)) == (200, 1), words(html)
    assert "vip2 172.16.0.101 ● Started on node-2" in words(page.ask("GET", "/")[2])
    assert "Undo" in words(page.ask("GET", "/configure")[2])
    assert page.undo(html)[0] == 200
    assert "vip2" not in page.ask("GET", "/")[2]
    assert page.undo(html)[0] == 409


def test_undo_keeps_the_changes_that_came_later(page: PageRig) -> None:
    first, _ = (send(page, f"location l{score} ha-vip {score}: node-1", "commit")[1] for score in (1, 2))
    assert page.undo(first)[0] == 200
    assert page.cluster.draft.root().xpath("//rsc_location/@id") == ["l2"]


def test_outdated_preview_commits_nothing_and_shows_the_new_plan(page: PageRig) -> None:
    preview = page.ask("GET", "/preview?action=standby&node=node-1")[2]
    assert page.act(action="standby", node="node-2")[0] == 200
    for _click in range(2):
        status, html = page.submit(preview)
        assert (status, changes(page)) == (409, 1)
    assert "this is the new plan" in words(html)
    assert "ha-vip stops on node-1" in words(html)
    assert (page.submit(html)[0], changes(page)) == (200, 2)


def test_definitions_that_another_tab_has_committed_come_back_in_the_form(page: PageRig) -> None:
    first, second = (send(page, TYPED)[1] for _ in range(2))
    assert page.submit(first)[0] == 200
    status, html = page.submit(second)
    assert (status, f">{TYPED}</textarea>" in html) == (409, True)


def test_each_fault_of_the_definitions_is_a_message_of_its_own_and_errors_come_first(page: PageRig) -> None:
    _, html = send(page, "primitive v4 Dummy\nprimitive v5 Dumy\nprimitive v6 IPaddr2")
    marks = re.findall(r'class="report"><p><span class="state (\w+)"', html)
    assert (marks[:2], set(marks[2:])) == (["bad", "bad"], {"note"}), words(html)
    assert "--force" not in html
    assert "Line 2: " in send(page, "primitive v4 Dummy\nprimitive")[1]


@pytest.mark.parametrize(
    ("text", "why"),
    [
        ("primitive", "an id"),
        ("primitive x ocf:heartbeat:IPaddr2 ip=1.2.3.4\nlocation l nothing 100: node-1", "nothing"),
        ("", "nothing was typed"),
    ],
)
def test_invalid_definition_shows_the_error_and_keeps_the_text(page: PageRig, text: str, why: str) -> None:
    status, html = send(page, text)
    assert (status, why in words(html)) == (409, True), words(html)
    assert f">{text}</textarea>" in html


@pytest.mark.parametrize(
    "text",
    [
        "save /tmp/x",
        "filter id",
        "load update /etc/passwd",
        "edit",
        "xml <primitive/>",
        "ra info IPaddr2",
        "cd /",
        "commit force",
    ],
)
def test_configure_form_refuses_commands_that_are_not_definitions(page: PageRig, text: str) -> None:
    for step in ("", "commit"):
        status, html = send(page, f"{TYPED}\n{text}", step)
        assert (status, "defines nothing" in words(html)) == (409, True), words(html)
    assert changes(page) == 0


@pytest.mark.parametrize(
    ("line", "word", "about"),
    [
        ("pri", "primitive", ""),
        ("primitive vip2 IPadd", "IPaddr2", ""),
        ("primitive vip2 IPaddr2 i", "ip=", ""),
        ("primitive vip2 IPaddr2 ip=", "", "ip* (string)"),
        ("location first ", "ha-vip", ""),
        ("save /et", "", ""),
        ("sav", "", ""),
    ],
)
def test_completion_offers_the_words_valid_after_a_partial_line(page: PageRig, line: str, word: str, about: str) -> None:
    status, _, text = page.ask("GET", f"/words?{urlencode({'line': line})}")
    answer = json.loads(text)
    assert status == 200
    assert word in answer["words"] if word else answer["words"] == []
    assert answer["about"].startswith(about)


def test_host_addresses_are_found_even_if_netlink_is_forbidden(monkeypatch: pytest.MonkeyPatch) -> None:
    """RestrictAddressFamilies in standfast-web.service forbids netlink sockets."""

    def forbidden() -> None:
        raise OSError(97, "Address family not supported by protocol")

    monkeypatch.setattr(socket, "if_nameindex", forbidden)
    assert "127.0.0.1" in host_addresses(())


def test_form_posted_from_another_site_changes_no_configuration(page: PageRig) -> None:
    assert page.ask("POST", "/configure", text=TYPED, step="commit")[0] == 403
    assert changes(page) == 0


def submit_script(page: PageRig, name: str, **values: str) -> tuple[int, str]:
    token = re.search(r'name="token" value="([^"]*)"', page.ask("GET", f"/configure/{name}")[2])
    assert token
    status, _, html = page.ask("POST", f"/configure/{name}", token=token[1], **values)
    return status, html


def test_script_form_shows_defaults_that_depend_on_other_fields(page: PageRig) -> None:
    assert 'placeholder="/usr/lib/postgresql/VERSION/bin"' in page.ask("GET", "/configure/postgresql")[2]


def test_filled_script_form_shows_the_plan_and_changes_nothing(page: PageRig) -> None:
    status, html = submit_script(page, "virtual-ip", id="vip2", ip="172.16.0.101")
    assert (status, changes(page)) == (200, 0), words(html)
    assert "vip2 starts on node-1" in words(html)
    assert "chooses its primary" not in words(html)


def test_preview_of_a_new_database_explains_why_the_plan_has_no_primary(page: PageRig) -> None:
    _, html = send(page, "primitive pg ocf:standfast:check check=true\nclone pg-clone pg meta promotable=true")
    assert "pg-clone chooses its primary only after it has started" in words(html), words(html)


def test_typed_password_is_committed_but_no_page_displays_it(page: PageRig) -> None:
    text = "primitive vip2 IPaddr2 ip=172.16.0.101 meta password=MARK"
    _, preview = send(page, text)
    _, done = send(page, text, "commit")
    assert "MARK" in json.dumps([request for request in page.cluster.requests if request["verb"] == "cib.apply"])
    for html in (preview, done, page.undo(done)[1]):
        assert "password=******" in words(html)
        assert "MARK" not in words(html)


@pytest.mark.parametrize("password", ["MARK", "two MARK", 'a" MARK', "it's#MARK", "a\\ MARK\\", "$MARK=@1"])
def test_password_from_a_script_form_stays_one_value_and_is_masked_whole(password: str) -> None:
    (template,) = re.findall(r"replication_passwd=.*", Path(BUILTIN_SCRIPTS_DIR, "mariadb.yml").read_text())
    text = expand_placeholders(template, {"password": password}, is_crm_syntax=True)
    (definition,) = parse_text(f"primitive db ocf:heartbeat:mysql {text}", "typed", providers)
    assert [pair.get("value") for pair in definition.element.iter("nvpair")] == [password]
    assert masked_text(text) == "replication_passwd=******"
