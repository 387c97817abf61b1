"""Tests that a secret stays masked however a program spells it, and that a token is read however an editor saved it."""

from __future__ import annotations

import html
import io
import json
import shlex
from pathlib import Path
from urllib.parse import quote_plus

import pytest

from standfast.base.routed_by import parse_routed_by
from standfast.base.secret_values import masked_text
from standfast.clouds.routed_addresses import RoutedAddress
from standfast.host.secret_files import write_secret
from standfast.runtime.route_drivers.route_calls import RouteCalls
from standfast.tools.pacemaker import cibsecret

TOKEN = "MARK0123456789abcdefMARK"
SAVED_TOKENS = [
    f" {TOKEN}\u00a0\r\n".encode(encoding) if encoding != "utf-16-be" else f"\ufeff{TOKEN}\r\n".encode(encoding)
    for encoding in ("utf-8-sig", "utf-16", "utf-16-le", "utf-16-be")
]
SPELLERS = [repr, ascii, json.dumps, shlex.quote, html.escape, str.strip, lambda text: repr(ValueError(repr(text)))]
SPELLERS += [lambda text: repr(text.encode()), quote_plus]


@pytest.mark.parametrize("spell", SPELLERS)
@pytest.mark.parametrize("secret", [f"\ufeff{TOKEN}\r", "MARK'\\\"&MARK", " MARK \u00e4 MARK\n", "MARK\tMARK"])
def test_secret_is_masked_in_each_spelling(secret: str, spell) -> None:
    shown = masked_text(f"refused {spell(secret)} today", [secret])
    assert "MARK" not in shown
    assert shown.startswith("refused ")


@pytest.mark.parametrize("saved", SAVED_TOKENS)
def test_token_is_read_as_an_editor_saved_it(saved: bytes, tmp_path: Path) -> None:
    script = tmp_path / "route"
    script.write_text(f'#!/bin/sh\n[ "$API_TOKEN" = {TOKEN} ] && echo here\n')
    script.chmod(0o755)
    write_secret(tmp_path, "vip", "api_token", saved.decode(errors="surrogateescape"))
    address = RoutedAddress("vip", "192.0.2.100", parse_routed_by(f"script:{script}"))
    assert RouteCalls(tmp_path).perform(address, takes_route=False).is_routed_here


@pytest.mark.parametrize("saved", SAVED_TOKENS[:3])
def test_cibsecret_reads_a_value_as_an_editor_saved_it(saved: bytes, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO(saved)))
    assert cibsecret._prompt_for_value() == TOKEN
