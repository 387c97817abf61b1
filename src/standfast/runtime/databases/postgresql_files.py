"""The files of a PostgreSQL server that its driver reads and writes.

The settings go into the two files that the agent ocf:heartbeat:pgsql uses. So a running server passes between that agent and
this driver in both directions, and a backup of the data directory has none of them.
"""

from __future__ import annotations

import contextlib
import os
import re
import subprocess
from collections.abc import Mapping
from pathlib import Path

from standfast.base.database_copy import BRANCHES_MAX, Copy
from standfast.base.database_records import KEPT_WAL_INCLUDE, REPLICA_LIMITS
from standfast.host.atomic_file import write_file

MODE_FILE, RECOVERY_FILE = "rep_mode.conf", "recovery.conf"
NOBODY = "standfast_nobody"
"""A replica awaits this name, so that it acknowledges nothing if it is promoted by hand."""
STANDBY_SIGNAL = "standby.signal"
RECOVERY_TARGETS = tuple(f"recovery_target{kind}" for kind in ("", "_lsn", "_name", "_time", "_xid"))
CONTROL_TIMEOUT_S = 5.0
SYNCFS_VERSION_MIN = 14
SHUTDOWN_RECORD_BYTES_MAX = 256
"""pg_control says where the last record begins. That record takes 114 bytes, and may cross the header of a page."""

_SEGMENT_NAME = re.compile(r"[0-9A-F]{24}")
_ALWAYS_OURS = (
    "synchronous_standby_names",
    "primary_conninfo",
    "primary_slot_name",
    "recovery_target_timeline",
    *RECOVERY_TARGETS,
)


class PostgresqlFiles:
    """The data directory, the main configuration file and the folder `tmpdir` of one server."""

    def __init__(self, parameters: Mapping[str, str]) -> None:
        self.data, self.folder = Path(parameters["pgdata"]), Path(parameters["tmpdir"])
        self.config = Path(parameters.get("config") or self.data / "postgresql.conf")
        self.programs = Path(parameters["pgctl"]).resolve().parent
        self._nodes = parameters.get("node_list", "").lower().split()
        self._control: tuple[tuple[int, int], dict[str, str]] | None = None

    # ---- Settings ----

    def write_settings(self, name: str, settings: Mapping[str, str]) -> None:
        """Replace the file `name`, and see to it that nothing overrides it."""
        if name == RECOVERY_FILE and self._can_sync_new_copy_at_once():
            settings = {**settings, "recovery_init_sync_method": "syncfs"}
        text = "".join(self._setting_line(key, value) for key, value in settings.items()).encode()
        write_file(self.folder / name, text + (KEPT_WAL_INCLUDE if name == RECOVERY_FILE else b""), mode=0o600)
        recovery = self.folder / RECOVERY_FILE
        if KEPT_WAL_INCLUDE not in (present := recovery.read_bytes() if recovery.exists() else b""):
            write_file(recovery, KEPT_WAL_INCLUDE + present, mode=0o600)  # The agent has started this server.
        config = self.config.read_bytes()
        for path in (self.folder / RECOVERY_FILE, self.folder / MODE_FILE):
            if not path.exists():
                path.touch(0o600)
            if not re.search(rb"(?m)^\s*include " + re.escape(f"'{path}'".encode()), config):
                config = (
                    config.rstrip(b"\n") + f"\ninclude '{path}' # added by pgsql RA\n".encode()
                )  # The agent seeks these words.
                write_file(self.config, config, mode=None, follows_link=True)
        altered = self.data / "postgresql.auto.conf"
        lines = altered.read_bytes().splitlines(keepends=True) if altered.exists() else []
        ours = {each.encode() for each in (*_ALWAYS_OURS, *settings.keys() & {"synchronous_commit"})}
        if (kept := [line for line in lines if line.partition(b"=")[0].strip().lower() not in ours]) != lines:
            write_file(altered, b"".join(kept))

    def _can_sync_new_copy_at_once(self) -> bool:
        """Return True for a copy that has not started yet, and whose version knows `recovery_init_sync_method`.

        By default, its first start would flush the disk once for each file.
        """
        with contextlib.suppress(OSError, ValueError):
            return (self.data / "backup_label").exists() and int((self.data / "PG_VERSION").read_text()) >= SYNCFS_VERSION_MIN
        return False

    def _setting_line(self, key: str, value: str) -> str:
        """Return a line that the agent understands too, so that its primary does not wait for ever after a downgrade.

        The agent adds a replica only if the first quoted text of each line in MODE_FILE is empty. It stops waiting only if
        that file names the node that it has lost. A comment will do for both.
        """
        if (key, value) == ("synchronous_standby_names", NOBODY):
            return " ".join([key, "=", value, "# ''", *(f'"{node}"' for node in self._nodes)]) + "\n"
        return f"{key} = {value} # ''\n" if key == "synchronous_commit" else f"{key} = {literal(value)}\n"

    def has_setting(self, name: str, key: str) -> bool:
        path = self.folder / name
        return path.exists() and f"{key} = " in path.read_text()

    def write_password(self, password: str) -> Path:
        path = self.folder / "replication.pgpass"
        escaped = password.replace("\\", "\\\\").replace(":", "\\:")
        write_file(path, f"*:*:*:*:{escaped}\n".encode(), mode=0o600)
        return path

    # ---- The copy ----

    def control_data(self) -> dict[str, str]:
        """Return what pg_controldata says, or nothing if it fails. It runs again only when the control file has changed."""
        try:
            found = os.stat(self.data / "global/pg_control")
            version = found.st_ino, found.st_mtime_ns
            if self._control is None or self._control[0] != version:
                command = [str(self.programs / "pg_controldata"), "-D", str(self.data)]
                said = subprocess.run(command, capture_output=True, text=True, check=True, timeout=CONTROL_TIMEOUT_S).stdout
                self._control = (
                    version,
                    {key: value.strip() for key, _, value in (line.partition(":") for line in said.splitlines())},
                )
        except (OSError, subprocess.SubprocessError):
            return {}
        return self._control[1]

    def limits_of_primary(self) -> dict[str, int]:
        """Return the REPLICA_LIMITS that the primary had when it wrote the last log that this copy has replayed."""
        control = self.control_data()
        return {name: int(control[label]) for name, label in REPLICA_LIMITS.items() if label in control}

    def resumable_copy(self) -> Copy | None:
        """Return the copy of a primary that was shut down cleanly, or None if a start would need any recovery."""
        control = self.control_data()
        signals = (STANDBY_SIGNAL, "recovery.signal", "backup_label")
        if control.get("Database cluster state") != "shut down" or any((self.data / name).exists() for name in signals):
            return None
        end = parse_lsn(control["Latest checkpoint location"]) + SHUTDOWN_RECORD_BYTES_MAX
        return self.copy_at(control["Database system identifier"], int(control["Latest checkpoint's TimeLineID"]), end)

    def segments(self) -> list[str]:
        return [name for name in os.listdir(self.data / "pg_wal") if _SEGMENT_NAME.fullmatch(name)]

    def newest_timeline(self) -> int:
        """Return the last timeline of which a replica has any log. No function tells that, and pg_control lags.

        A promotion writes the first segment of its timeline before the history file. Until then, that timeline does not count.
        """
        timelines = {int(name[:8], 16) for name in self.segments()}
        described = (each for each in timelines if (self.data / f"pg_wal/{each:08X}.history").exists())
        return max(described, default=min(timelines, default=1))

    def copy_at(self, system: str, timeline: int, position: int) -> Copy:
        """Return the copy that has reached `position` in the history of `timeline`.

        Two promotions of different copies can take the same number, so a branch's name includes where its timeline begins.
        """
        try:
            history = (self.data / f"pg_wal/{timeline:08X}.history").read_text(errors="replace") if timeline > 1 else ""
        except FileNotFoundError:
            history = ""
        branches, begin = [], 0
        for words in (line.split() for line in history.splitlines() if line.strip() and not line.lstrip().startswith("#")):
            end = parse_lsn(words[1])
            if position <= end:
                timeline = int(words[0])
                break
            branches.append((f"{words[0]}@{begin:X}", end))
            begin = end
        return Copy(system, ((f"{timeline}@{begin:X}", position),), tuple(branches[-BRANCHES_MAX:]))


def literal(text: str) -> str:
    """Quote a value for a configuration file or a connection string. Both read a backslash as an escape."""
    return "'" + text.replace("\\", "\\\\").replace("'", "\\'").replace("\n", " ") + "'"


def parse_lsn(text: str) -> int:
    """Convert a position in the log, such as `0/3000098`, to a number."""
    high, _, low = text.partition("/")
    return (int(high, 16) << 32) + int(low, 16)
