"""Links the scheduler's saved inputs into Pacemaker's folder, where guides and collectors of reports look for them.

They are symbolic links, so the passwords in those inputs stay in the state directory alone. Pacemaker's own files are kept.
"""

from __future__ import annotations

import contextlib
from pathlib import Path

PACEMAKER_INPUT_FOLDER = Path("/var/lib/pacemaker/pengine")


def link_scheduler_input(saved: Path, folder: Path) -> None:
    """Link a saved input into `folder`, unless the name is taken or the folder is missing."""
    with contextlib.suppress(OSError):
        (folder / saved.name).symlink_to(saved)


def remove_scheduler_input_links(folder: Path) -> None:
    """Delete the links that `link_scheduler_input` has made. May raise OSError."""
    for path in folder.glob("pe-*.bz2"):
        if path.is_symlink():
            path.unlink()
