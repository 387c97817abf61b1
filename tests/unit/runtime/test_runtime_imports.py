"""The daemons import only what they need, because each import costs memory and startup time."""

from __future__ import annotations

import subprocess
import sys

import pytest

UNUSED = ("http.client", "email", "urllib.request", "tempfile", "lzma", "xml.sax", "sqlite3", "rich", "prompt_toolkit", "yaml")
"""Modules that no daemon may import. Each of them pulls in many more."""


@pytest.mark.slow
@pytest.mark.parametrize(
    ("loads", "unused"),
    [
        ("_import_engine", UNUSED),
        ("_import_keeper", (*UNUSED, "cryptography", "lxml")),
        ("_import_manager", (*UNUSED, "cryptography")),
    ],
)
def test_daemons_do_not_import_modules_they_do_not_need(loads: str, unused: tuple[str, ...]) -> None:
    script = f"import sys; from standfast.startup import main as daemon; daemon.{loads}(); print(*sys.modules)"
    loaded = subprocess.run([sys.executable, "-c", script], check=True, capture_output=True, text=True).stdout.split()
    assert [name for name in unused if name in loaded] == []
