"""Looks at the data that a database server has on this host, before the cluster first starts it."""

from __future__ import annotations

import hashlib
import re
from pathlib import Path

from standfast.diagnosis.readiness_report import DataQuery, StoredData
from standfast.host import galera_server
from standfast.host.redis_server import RedisServer

_FIRST_USER_OID = 16384
"""PostgreSQL numbers all that `initdb` creates below this, and names folders and files by these numbers."""
_SYSTEM_IDENTIFIER_BYTES = 8
"""The control file begins with the identifier that `initdb` has chosen, which every physical copy keeps."""
_SYSTEM_SCHEMAS = ("mysql", "performance_schema", "sys")
_ORIGIN_CHARS = 16


def look_at_data(query: DataQuery) -> StoredData:
    """Return what this host has at the place that `query` names. Raise OSError or SubprocessError if that stays unknown."""
    place = Path(query.place)
    match query.agent_type:
        case "redis" if not place.exists():
            return StoredData(obstacle="the package redis-server is not installed")
        case "redis":
            server = RedisServer({"config": query.place})
            return StoredData(server.has_data(), obstacle=server.obstacle())
        case "pgsql":
            return _postgresql_data(place)
        case "galera":
            return StoredData(bool(mariadb_tables(place)), _galera_cluster_uuid(place), galera_server.obstacle())
        case _:
            # MariaDB has no identifier, and a copy may have been made by a dump. Only the names of the tables can be compared.
            names = "\n".join(str(table.relative_to(place)) for table in mariadb_tables(place))
            return StoredData(bool(names), hashlib.sha256(names.encode(errors="surrogateescape")).hexdigest()[:_ORIGIN_CHARS])


def mariadb_tables(data: Path) -> list[Path]:
    """Return the definition files of the tables and views that no fresh installation has."""
    return sorted(file for file in data.glob("*/*.frm") if file.parent.name not in _SYSTEM_SCHEMAS)


def _postgresql_data(data: Path) -> StoredData:
    if not (data / "global/pg_control").exists():
        return StoredData()
    numbered = (path for pattern in ("base/*", "base/*/*", "pg_tblspc/*") for path in data.glob(pattern))
    has_data = any(path.name.isdecimal() and int(path.name) >= _FIRST_USER_OID for path in numbered)
    with (data / "global/pg_control").open("rb") as control:
        return StoredData(has_data, control.read(_SYSTEM_IDENTIFIER_BYTES).hex())


def _galera_cluster_uuid(data: Path) -> str:
    state = data / "grastate.dat"
    found = re.search(r"(?m)^uuid:\s*([0-9a-f-]{36})", state.read_text(errors="replace")) if state.exists() else None
    return found[1] if found and found[1].strip("0-") else ""
