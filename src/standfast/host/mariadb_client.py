"""MariaDB's GTIDs, string literals, TLS parameters and settings files, for `crm database` and the server's driver.

A GTID is DOMAIN-SERVER-SEQUENCE. See "Global Transaction ID" in MariaDB's manual.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from pathlib import Path

_TLS_FILES = ("ca", "cert", "key")

OWN_FILE_NAME = "zz-standfast.cnf"
"""The file in which each host has its own server-id. The server reads the files of a folder in sorted order."""
_INCLUDE_PATTERN = re.compile(r"(?m)^\s*!include(dir)?\s+(.*\S)")


def tls_files(parameters: Mapping[str, str]) -> dict[str, str]:
    """Return the TLS files for replication by kind. As in the agent, they count only if all three are given."""
    files = {kind: parameters.get(f"replication_master_ssl_{kind}", "") for kind in _TLS_FILES}
    return files if all(files.values()) else {}


def sql_string(text: str) -> str:
    return "'" + text.replace("\\", "\\\\").replace("'", "''") + "'"


def parse_gtids(text: str) -> list[tuple[int, int, int]]:
    """Parse a list of GTIDs into (domain, server, sequence)."""
    words = (word.split("-") for word in text.split(",") if word.strip())
    return [(int(domain), int(server), int(sequence)) for domain, server, sequence in words]


def format_gtids(gtids: Sequence[tuple[int, int, int]]) -> str:
    return ",".join("-".join(map(str, gtid)) for gtid in gtids)


def settings_files(config: Path) -> tuple[list[Path], list[Path]]:
    """Return the files in the order in which a server reads them from `config` on, and the folders that it includes."""
    files, folders = list[Path](), list[Path]()

    def visit(path: Path) -> None:
        if path not in files and path.is_file():
            files.append(path)
            for is_folder, name in _INCLUDE_PATTERN.findall(path.read_text(errors="replace")):
                folders.extend([Path(name)] if is_folder else [])
                for included in sorted(Path(name).glob("*.cnf")) if is_folder else [Path(name)]:
                    visit(included)

    visit(config)
    return files, folders
