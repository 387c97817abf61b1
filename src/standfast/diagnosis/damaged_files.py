"""Checks whether a daemon's state file is damaged, by parsing it with the same function that the daemon uses."""

from __future__ import annotations

from collections.abc import Callable, Mapping

from standfast.base.report import Refused
from standfast.cib.journal import recover_newest_record
from standfast.engine.quorum_settings import QUORUM_STATE_FILE, load_stored_quorum_file
from standfast.engine.view_numbers import VIEW_NUMBER_FILE, decode_view_number_file

JOURNAL_FILE = "journal"
MEMBERSHIP_NUMBER_FILE = f"engine/{VIEW_NUMBER_FILE}"
READERS: Mapping[str, Callable[[bytes], object]] = {
    JOURNAL_FILE: recover_newest_record,
    MEMBERSHIP_NUMBER_FILE: decode_view_number_file,
    f"engine/{QUORUM_STATE_FILE}": load_stored_quorum_file,
}
"""The parser of each file that a node needs for starting. The paths are relative to the state directory."""


def is_damaged(name: str, data: bytes) -> bool:
    """Return True if `data` is not valid content for the state file `name`, which must be a key of READERS."""
    try:
        READERS[name](data)
    except Refused:
        return True
    return False
