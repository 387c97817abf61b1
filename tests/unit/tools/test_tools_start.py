"""Tests that the tools which agents call in every monitor start quickly, by avoiding large standard library modules."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

from standfast.client.daemon_connection import read_json, write_json
from standfast.compat.xml_text import elements

if TYPE_CHECKING:
    from tests.unit.tools.conftest import CibManager

LARGE = ("asyncio", "collections", "contextlib", "dataclasses", "enum", "json", "lxml", "re", "socket", "typing")
PROGRAM = """
import sys
before = set(sys.modules)
from standfast.tools.pacemaker import high_priority_tools as high_priority_tools
code = getattr(high_priority_tools, sys.argv[1])(sys.argv[2:])
print("code", code, *sorted({name.partition(".")[0] for name in set(sys.modules) - before}))
"""


@pytest.mark.parametrize(
    ("call", "says", "ends"),
    [
        ("crm_attribute -N node1 -l reboot -n load -v 5", "", "0"),
        ("crm_attribute -N node1 -l reboot -n pingd -G -q", "100\n", "0"),
        ("crm_attribute -n no-quorum-policy -G -q -d stop", "stop\n", "0"),
        ("crm_attribute -N node1 -l reboot -n pingd -D", "", "0"),
        ("crm_master -l reboot -v 10", "", "0"),
        ("attrd_updater -n pingd -U 100 -d 0", "", "0"),
        ("attrd_updater -n pingd -U value++", "", "0"),
        ("attrd_updater -n pingd -Q", 'name="pingd" host="node1" value="100"\n', "0"),
        ("attrd_updater -n none -Q", "", "78"),
        ("crm_attribute -N node1 -l reboot -n none -G -q", "", "105"),
        ("attrd_updater -n pingd -D", "", "0"),
        ("crm_node -n", "node1\n", "0"),
        ("crm_resource -r vip -W", "resource vip is running on: node1\n", "0"),
    ],
)
def test_tools_called_by_resource_agents_import_no_large_modules(
    cluster: CibManager, run_dir: Path, call: str, says: str, ends: str
) -> None:
    environment = {"STANDFAST_RUN_DIR": str(run_dir), "OCF_RESOURCE_INSTANCE": "vip", "PATH": os.environ["PATH"]}
    done = subprocess.run(
        [sys.executable, "-c", PROGRAM, *call.split()], capture_output=True, text=True, timeout=60, check=False, env=environment
    )
    said, _, last = done.stdout.rpartition("code ")
    code, *loaded = last.split()
    assert (said, code) == (says, ends), done.stderr
    assert not set(loaded) & set(LARGE)


@pytest.mark.parametrize("value", [{"id": 1, "verb": "a\u00e9\n", "is": True, "x": None, "y": [1.5, {"z": []}]}, [], "text", 7])
def test_fast_json_functions_agree_with_the_standard_library(value: object) -> None:
    text = write_json(value)
    assert text == json.dumps(value, separators=(",", ":"))
    assert read_json(text) == json.loads(text)
    assert read_json(f" {text}\n") == value


@pytest.mark.parametrize("text", ["", "{", '{"a":1} x', "nul"])
def test_read_json_rejects_invalid_json(text: str) -> None:
    with pytest.raises(ValueError, match="line 1"):
        read_json(text)


def test_xml_scanner_yields_start_tags_with_unescaped_attributes() -> None:
    xml = """<a one="1" two="&lt;&#10;&quot;">
      <!-- <b hidden="1"/> -->
      <b/><c  x="a > b" />text "quoted"</a>
    <d y=""></d>"""
    assert list(elements(xml)) == [("a", {"one": "1", "two": '<\n"'}), ("b", {}), ("c", {"x": "a > b"}), ("d", {"y": ""})]
