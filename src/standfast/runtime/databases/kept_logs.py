"""Keeps the logs from which an absent replica can catch up, within a limit that follows from the free space.

A replica keeps them too, because it may be the next primary. Beyond the limit the disk wins, and the replica needs a new copy.
"""

from __future__ import annotations

import contextlib
import itertools
import shutil
from pathlib import Path

from standfast.base.database_records import KEPT_WAL_FILE, OWN_BINARY_LOG
from standfast.host.atomic_file import write_file
from standfast.host.database_sessions import Session

ROOM_SHARE = 0.1
KEPT_BYTES_MIN = 256 << 20
WAL_BYTES_MAX = 8 << 30
"""PostgreSQL keeps its amount at all times, also while no replica is absent."""
WAL_TOLERANCE = 0.25
"""A new limit takes a reload, so the old one stays until it is off by this share."""

_WAL_OF_THE_ADMINISTRATOR = """
SELECT coalesce(max(pg_size_bytes(setting || CASE WHEN setting ~ '^[0-9]+$' THEN 'MB' ELSE '' END)), 0) AS size
FROM pg_file_settings WHERE lower(name) = 'wal_keep_size' AND error IS NULL AND sourcefile <> %s"""


def limit_bytes(folder: Path, kept_bytes: int) -> int:
    """Return how much log to keep in `folder`, which has `kept_bytes` of it now."""
    return max(round((shutil.disk_usage(folder).free + kept_bytes) * ROOM_SHARE), KEPT_BYTES_MIN)


def limit_wal(ask: Session, data: Path, folder: Path) -> None:
    """Set wal_keep_size in a file in `folder`. A larger value of the administrator's stays, and so does any of ALTER SYSTEM."""
    path, present_mb = folder / KEPT_WAL_FILE, 0
    with contextlib.suppress(FileNotFoundError, ValueError):
        present_mb = int(path.read_text().partition("=")[2])
    kept_bytes = int(ask("SELECT coalesce(sum(size), 0) AS size FROM pg_ls_waldir()")[0]["size"])
    least_mb = ask(_WAL_OF_THE_ADMINISTRATOR, str(path))[0]["size"] >> 20
    wanted_mb = max(min(limit_bytes(data / "pg_wal", kept_bytes), WAL_BYTES_MAX) >> 20, least_mb)
    if present_mb < least_mb or abs(wanted_mb - present_mb) > WAL_TOLERANCE * present_mb:
        write_file(path, f"wal_keep_size = {wanted_mb}\n".encode())
        ask("SELECT pg_reload_conf()")


def limit_binary_logs(ask: Session) -> None:
    """Delete the oldest binary logs, if they exist only for the replica. An administrator's may be part of a backup."""
    base = Path(ask("SELECT @@log_bin_basename AS base")[0]["base"] or "")
    if base.name != OWN_BINARY_LOG:
        return
    newest_first = ask("SHOW BINARY LOGS")[::-1]
    totals = list(itertools.accumulate(row["File_size"] for row in newest_first))
    limit = limit_bytes(base.parent, totals[-1])
    if enough := [row for row, total in zip(newest_first[:-1], totals, strict=False) if total >= limit]:
        ask("PURGE BINARY LOGS TO %s", enough[0]["Log_name"])  # The server spares what a connected replica reads.
