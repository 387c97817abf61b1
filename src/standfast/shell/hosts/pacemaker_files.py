"""Sets aside the cluster's files in Pacemaker's folders when a host leaves for good: the CIB's copies, and the remote key."""

from __future__ import annotations

import os
import time
from pathlib import Path

from standfast.client.local_files import SYSTEM_SHADOW_FOLDER
from standfast.host.scheduler_input_links import PACEMAKER_INPUT_FOLDER, remove_scheduler_input_links
from standfast.shell.shell_output import Output, unwritable_file_error

REMOTE_KEY = Path("/etc/pacemaker/authkey")
"""The key with which a node controls the remote nodes."""
CIB_FOLDER = Path(SYSTEM_SHADOW_FOLDER)


def set_pacemaker_files_aside(output: Output) -> None:
    """Rename the files, so that a Pacemaker on this host would not run the old cluster's resources. Raise Refused on failure."""
    try:
        if copies := list(CIB_FOLDER.glob("cib[.-]*")):
            kept = CIB_FOLDER.with_name(f"{CIB_FOLDER.name}.before-{time.strftime('%Y%m%d-%H%M%S')}")
            kept.mkdir(mode=0o700, exist_ok=True)
            for copy in copies:
                copy.rename(kept / copy.name)
        remove_scheduler_input_links(PACEMAKER_INPUT_FOLDER)
        if REMOTE_KEY.exists():
            REMOTE_KEY.replace(_removed_key())
            output.info(f"the key for remote nodes was moved to {_removed_key()}")
    except OSError as fault:
        raise unwritable_file_error(fault.filename, fault, "this requires root: use sudo") from fault


def restore_remote_key() -> None:
    """Give a host that becomes a node again its key for remote nodes back, unless it has a new one. May raise OSError.

    A join does not bring that key. Without it, the remote nodes would refuse this node at the next failover.
    """
    if os.path.exists(_removed_key()) and not os.path.lexists(REMOTE_KEY):
        _removed_key().replace(REMOTE_KEY)


def _removed_key() -> Path:
    return REMOTE_KEY.with_name(f"{REMOTE_KEY.name}.removed")
