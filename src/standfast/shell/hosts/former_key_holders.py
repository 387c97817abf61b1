"""Remembers the removed hosts that still have the cluster's key, so that `crm doctor` asks for a new one until it is made.

The host on which the removal was typed keeps one empty file for each: FOLDER/DIGEST-OF-THE-KEY/NAME.
"""

from __future__ import annotations

import contextlib
import hashlib
from collections.abc import Iterator
from pathlib import Path
from urllib.parse import quote, unquote

from standfast.base.report import Refused, Report, warning
from standfast.client.local_files import STATE_DIR
from standfast.diagnosis.explain.english_grammar import names_or_count
from standfast.host.secret_files import load_cluster_key
from standfast.shell.levels.corosync import read_cluster_config

FOLDER = Path(STATE_DIR, "former-key-holders")
KEY_NOT_CHANGED_CODE = "authkey.not-changed"


def note_holder_of_key(name: str) -> None:
    """Note that the removed host `name` has the present key. Only root can, and a removal does not fail over it."""
    with contextlib.suppress(OSError, Refused):
        FOLDER.mkdir(mode=0o700, exist_ok=True)
        folder = _folder_of_present_key()
        folder.mkdir(exist_ok=True)
        (folder / quote(name, safe="")).touch()


def unchanged_key_warnings() -> Iterator[Report]:
    """Warn if a removed host has the present key, and has not become a node again."""
    with contextlib.suppress(OSError, Refused):
        nodes = {node.name for node in read_cluster_config().nodelist}
        if names := sorted({unquote(file.name) for file in _folder_of_present_key().iterdir()} - nodes):
            what = f"the cluster's key was not changed after the removal of {names_or_count(names, 'hosts')}"
            why = "whoever has a removed host's disk can read the cluster's traffic"
            yield warning(KEY_NOT_CHANGED_CODE, what, why, "crm cluster rotate-key begin")


def _folder_of_present_key() -> Path:
    totem = read_cluster_config().totem
    key = totem.key.encode() if totem.key else load_cluster_key(Path(totem.keyfile))
    return FOLDER / hashlib.sha256(key).hexdigest()[:16]
