"""Makes a MariaDB primary await its replica even if somebody else starts it, as an administrator or a package may.

The driver sets the server's variables only once it has noticed the new server. Until then, that server would acknowledge
writes alone, while the record still lists the replica.
"""

from __future__ import annotations

import contextlib
import os
from pathlib import Path

from standfast.host.atomic_file import SECTOR_BYTES, sync, write_file

NEVER_MS = 2**32 - 1
"""The longest semi-synchronous timeout, 49 days. After its timeout, a server would acknowledge alone, unknown to the cluster."""

_HOST_FILE_NAME = "zz-standfast.cnf"
"""`crm database` neither compares nor copies the files whose names end like this."""
_SHARED_CONFIGS = (Path("/etc/mysql/my.cnf"), Path("/etc/my.cnf"))
_HEAD = "# Standfast fills this file while this host has the primary, and empties it afterwards.\n"
_OF_A_PRIMARY = f"""[mariadbd]
rpl_semi_sync_master_enabled = ON
rpl_semi_sync_master_timeout = {NEVER_MS}
rpl_semi_sync_master_wait_no_slave = ON
rpl_semi_sync_master_wait_point = AFTER_SYNC
sync_binlog = 1
innodb_flush_log_at_trx_commit = 1
"""


class StartSettings:
    """A settings file of the server whose main file is `config`. Create this object as root.

    Root's programs read the file too, so the server's user must not own it. The driver keeps it open instead, and overwrites
    its single sector. That is atomic, and needs no room on the disk.
    """

    def __init__(self, config: Path) -> None:
        self._handle: int | None = None
        self._is_primary: bool | None = None
        with contextlib.suppress(OSError):  # The host has no server, or /etc is read-only.
            path = _included_file(config)
            if not path.exists():
                write_file(path, _sector(_HEAD), mode=0o644)
            handle = os.open(path, os.O_WRONLY | os.O_NOFOLLOW)
            if os.fstat(handle).st_nlink == 1:
                self._handle = handle

    def set_role(self, *, is_primary: bool) -> None:
        """A disk that fails is found by the disk probe, and must not hide the server from a look."""
        if self._handle is not None and is_primary != self._is_primary:
            with contextlib.suppress(OSError):
                os.pwrite(self._handle, _sector(_HEAD + _OF_A_PRIMARY * is_primary), 0)
                sync(self._handle)
                self._is_primary = is_primary


def _included_file(config: Path) -> Path:
    """Return the path of a file that this server reads and no other does. Add an `!include` if there is no such place."""
    text = config.read_bytes()
    last = next((line for line in map(bytes.strip, reversed(text.splitlines())) if line[:1] not in b"#;"), b"")
    if config in _SHARED_CONFIGS and last.startswith(b"!includedir"):
        return Path(os.fsdecode(last.removeprefix(b"!includedir").strip()), f"zz-role.{_HOST_FILE_NAME}")
    path, host_file = (config.with_name(f"{config.stem}.{kind}{_HOST_FILE_NAME}") for kind in ("role.", ""))
    including = host_file if host_file.exists() else config
    text, line = including.read_bytes(), b"!include " + os.fsencode(path)
    if line not in text.splitlines():
        write_file(including, text.removesuffix(b"\n") + b"\n" + line + b"\n", mode=None, follows_link=True)
    return path


def _sector(text: str) -> bytes:
    return text.encode().ljust(SECTOR_BYTES, b"\n")
