"""Tests the web server's building blocks: logins, HTML escaping, refresh delays, actions, listen addresses and certificates."""

from __future__ import annotations

import ssl
from dataclasses import replace
from datetime import UTC, datetime
from html.parser import HTMLParser
from pathlib import Path
from random import Random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from standfast.base.report import Refused
from standfast.client.web_page import is_loopback, make_certificate, parse_host_and_port
from standfast.web.cluster_follower import refresh_delay_s
from standfast.web.page_frame import ACTIONS, Action, action_from_form, action_of_command, element
from standfast.web.user_access import SESSION_S, SESSIONS_MAX, TICKET_S, TICKETS_MAX, LoginStore


class Reader(HTMLParser):
    def __init__(self, html: str) -> None:
        super().__init__(convert_charrefs=True)
        self.tags: list[tuple[str, list[tuple[str, str | None]]]] = []
        self.text = ""
        self.feed(html)
        self.close()

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        self.tags.append((tag, attrs))

    def handle_data(self, data: str) -> None:
        self.text += data


@given(st.text(st.characters(codec="utf-8", exclude_characters="\r\0")))
def test_html_element_escapes_its_text_and_attributes(text: str) -> None:
    read = Reader(element("p", text, title=text))
    assert read.text == text
    assert read.tags == [("p", [("title", text)] if text else [])]


def logins(dropped: list[str]) -> LoginStore[str]:
    return LoginStore(Random(7).randbytes, dropped.append)


def test_login_ticket_is_redeemed_for_a_session_that_later_expires() -> None:
    dropped: list[str] = []
    held = logins(dropped)
    ticket = held.issue_ticket(0, "root's")
    assert held.redeem_ticket(1, "wrong") is None
    cookie = held.redeem_ticket(2, ticket)
    assert cookie is not None
    assert held.redeem_ticket(2, ticket) is None
    found = held.find(3, cookie)
    assert found is not None
    assert found.access == "root's"
    held.check()
    assert held.find(2 + SESSION_S, cookie) is None
    held.drop_expired(2 + SESSION_S)
    assert dropped == ["root's"]


def test_login_ticket_expires_if_it_is_not_redeemed_in_time() -> None:
    dropped: list[str] = []
    held = logins(dropped)
    ticket = held.issue_ticket(0, "late")
    assert held.redeem_ticket(TICKET_S, ticket) is None
    assert dropped == ["late"]


def test_oldest_login_ticket_and_oldest_session_are_dropped_when_there_are_too_many() -> None:
    dropped: list[str] = []
    held = logins(dropped)
    for number in range(SESSIONS_MAX + 1):
        assert held.redeem_ticket(0, held.issue_ticket(0, f"session {number}"))
    for number in range(TICKETS_MAX + 1):
        held.issue_ticket(0, f"ticket {number}")
    held.check()
    assert dropped == ["session 0", "ticket 0"]
    held.close()
    assert len(dropped) == SESSIONS_MAX + TICKETS_MAX + 2


def test_web_page_refreshes_less_often_when_its_refreshes_take_longer() -> None:
    assert refresh_delay_s(0.005, 0.005) == 0.03
    assert all(refresh_delay_s(took_s, took_s) >= 2 * took_s for took_s in (0.1, 0.5, 1.0))
    assert refresh_delay_s(60, 60) == 2


def test_single_slow_refresh_does_not_delay_the_next_refreshes() -> None:
    assert refresh_delay_s(0.15, 0.005) == 0.03
    assert refresh_delay_s(0.005, 0.15) == 0.03


@pytest.mark.parametrize("name", ACTIONS)
def test_crm_command_shown_for_a_web_action_parses_back_to_the_same_action(name: str) -> None:
    given = action_from_form({"action": name, "resource": "ha-vip", "node": "node-1"})
    # Removing a constraint and deleting a resource are one command under two labels.
    assert action_of_command(given.command) == (replace(given, name="delete") if name == "remove" else given)
    assert "RSC" not in given.label + given.command
    assert "NODE" not in given.label + given.command


@pytest.mark.parametrize("name", ["", "-f", "--all", "a b", "a\nb", "a;b", "x" * 300])
def test_web_action_refuses_a_node_name_that_is_invalid_or_looks_like_an_option(name: str) -> None:
    with pytest.raises(Refused):
        action_from_form({"action": "standby", "node": name})


def test_only_supported_crm_commands_map_to_web_interface_actions() -> None:
    assert action_of_command("crm configure edit") is None
    assert action_of_command("crm node standby node-1") == Action("standby", node="node-1")


@pytest.mark.parametrize(
    ("text", "address", "is_here"),
    [
        ("", ("localhost", 7630), True),
        ("127.0.0.1:80", ("127.0.0.1", 80), True),
        (":8443", ("localhost", 8443), True),
        ("::1", ("::1", 7630), True),
        ("[::1]:80", ("::1", 80), True),
        ("0.0.0.0", ("0.0.0.0", 7630), False),
        ("::", ("::", 7630), False),
        ("node-1:443", ("node-1", 443), False),
    ],
)
def test_listen_address_is_parsed_and_loopback_is_detected(text: str, address: tuple[str, int], is_here: bool) -> None:
    assert parse_host_and_port(text) == address
    assert is_loopback(address[0]) == is_here


def test_generated_certificate_file_is_valid_has_mode_600_and_is_never_overwritten(tmp_path: Path) -> None:
    path = tmp_path / "new" / "web.pem"
    make_certificate(path, ("node-1", "10.0.0.1"), datetime.now(UTC))
    ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER).load_cert_chain(path)
    assert path.stat().st_mode & 0o777 == 0o600
    with pytest.raises(FileExistsError):
        make_certificate(path, ("node-1",), datetime.now(UTC))
