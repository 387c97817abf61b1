"""Archives the WAL that a lost primary had streamed to this server, but may not have archived any more.

With archive_mode = on, a replica takes all that it receives for archived. After its promotion the archive could thus have a gap,
which no recovery from an earlier backup would get across. See "Continuous Archiving in Standby" in PostgreSQL's manual.
"""

from __future__ import annotations

import contextlib
import re
import subprocess
import time
from pathlib import Path
from typing import NamedTuple

from standfast.host.atomic_file import write_file
from standfast.host.database_sessions import Session

COMMAND_TIMEOUT_S = 300.0
_PROGRESS_FILE = "archived-after-promotion"
_ARCHIVER = """
SELECT current_setting('archive_command') AS command, (SELECT system_identifier FROM pg_control_system()) AS system,
  left(pg_walfile_name(pg_current_wal_flush_lsn()), 8) AS timeline
FROM pg_stat_archiver
WHERE current_setting('archive_mode') = 'on' AND coalesce(current_setting('archive_library', true), '') = ''
  AND (last_failed_time IS NULL OR last_failed_time < last_archived_time)"""


class Archive(NamedTuple):
    """The `command` with which the primary in `data` archives, on the `timeline` of the database `system`."""

    data: Path
    command: str
    system: int
    timeline: str


def working_archive(ask: Session, data: Path) -> Archive | None:
    """Return the archive of a promoted server, once that server has shown that its command works."""
    rows = [] if ask("SELECT pg_is_in_recovery() AS is_replica")[0]["is_replica"] else ask(_ARCHIVER)
    found = (Archive(data, **row) for row in rows)
    return next((each for each in found if (data / f"pg_wal/archive_status/{each.timeline}.history.done").exists()), None)


def complete_archive(archive: Archive, folder: Path, until_s: float) -> bool:
    """Offer each whole segment of the earlier timelines once. Return False if some are left at the monotonic time `until_s`.

    Nothing shows how far the lost primary has got. A failure is ignored, because many commands refuse a file that they have.
    """
    progress, promotion, last = folder / _PROGRESS_FILE, f"{archive.system} {archive.timeline} ", ""
    with contextlib.suppress(FileNotFoundError):
        last = progress.read_text().partition(promotion)[2]
    whole = (path.stem for path in (archive.data / "pg_wal/archive_status").glob("?" * 24 + ".done"))
    for name in sorted(each for each in whole if each > last and each[:8] < archive.timeline):
        if time.monotonic() >= until_s:
            return False
        _offer(archive, name)
        write_file(progress, (promotion + name).encode(), is_durable=False)
    return True


def _offer(archive: Archive, name: str) -> None:
    values, quiet = {"%p": f"pg_wal/{name}", "%f": name, "%%": "%"}, subprocess.DEVNULL
    command = ["nice", "sh", "-c", re.sub("%[pf%]", lambda found: values[found[0]], archive.command)]
    with contextlib.suppress(subprocess.TimeoutExpired):
        subprocess.run(command, cwd=archive.data, stdin=quiet, stdout=quiet, stderr=quiet, timeout=COMMAND_TIMEOUT_S, check=False)
