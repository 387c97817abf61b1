"""Loads the bytes of a recorded session with a remote host (recorded_session.txt)."""

from __future__ import annotations

import ast
from pathlib import Path

RECORDED = [
    (line[0], ast.literal_eval(line[2:]))
    for line in Path(__file__).with_name("recorded_session.txt").read_text().splitlines()
    if not line.startswith("#")
]


def said_to(connection: str) -> bytes:
    return b"".join(data for name, data in RECORDED if name == connection)
