"""What a node says about its server, and whether this host could run a replica of it."""

from __future__ import annotations

import locale
import os
import platform
from collections.abc import Iterator, Mapping

from msgspec import Struct

from standfast.base.report import Report, error
from standfast.shell.databases.settings_files import Settings


class Description(Struct, frozen=True):
    """What a replica must have in common with its primary.

    - `version` is the part of the server's version that the format of the data depends on.
    - `needed_files` are those of packages, each with what needs it.
    - `admitted` are the addresses from which the replication user may connect, or None if an administrator decides that.
    - `tablespaces` has the folder of each PostgreSQL tablespace by its OID.
    - `log` is PostgreSQL's folder for WAL if that is outside the data directory, or the base name of MariaDB's binary log.
    - `data_bytes` is that of `ServerHost.data_bytes`, and is empty unless a copy is planned.
    """

    version: str = ""
    machine: str = platform.machine()
    settings: Settings = Settings()
    needed_files: Mapping[str, str] = {}
    locales: tuple[str, ...] = ()
    admitted: tuple[str, ...] | None = None
    tablespaces: Mapping[str, str] = {}
    log: str = ""
    server_id: int = 0
    has_backup_tool: bool = False
    own_settings: str = ""
    data_bytes: Mapping[str, int] = {}

    def obstacles(self, primary: str, installed_version: str) -> Iterator[Report]:
        """Yield the reasons why a replica on this host could not follow the server on the node `primary`."""
        if self.version not in ("", installed_version):
            what = f"{primary} runs version {self.version}, but this host has {installed_version}"
            yield error("database.version", what, "a copy works only within one version", "install that version here")
        if self.machine != platform.machine():
            what = f"{primary} has the architecture {self.machine}, but this host has {platform.machine()}"
            yield error("database.machine", what, "the format of the data depends on it")
        for path, user in self.needed_files.items():
            if not os.path.exists(path):
                yield error(
                    "database.missing", f"{user} is not installed here", f"{path} is missing", f"install it as on {primary}"
                )
        for name in self.locales:
            if not _has_locale(name):
                yield error("database.missing", f"the locale {name} is not installed here", "", f"install it as on {primary}")


def _has_locale(name: str) -> bool:
    before = locale.setlocale(locale.LC_COLLATE)
    try:
        locale.setlocale(locale.LC_COLLATE, name)
    except locale.Error:
        return False
    locale.setlocale(locale.LC_COLLATE, before)
    return True
