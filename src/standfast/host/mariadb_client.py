"""MariaDB's GTIDs, string literals and TLS parameters, for `crm database` and the server's driver.

A GTID is DOMAIN-SERVER-SEQUENCE. See "Global Transaction ID" in MariaDB's manual.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

_TLS_FILES = ("ca", "cert", "key")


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
