"""Looks at the data that a database server has on this host, before the cluster first starts it."""

from __future__ import annotations

import hashlib
import re
import struct
import sys
from pathlib import Path

from standfast.diagnosis.readiness_report import DataQuery, StoredData
from standfast.host import galera_server
from standfast.host.redis_server import RedisServer

_FIRST_USER_OID = 16384
"""PostgreSQL numbers all that `initdb` creates below this, and names folders and files by these numbers."""
_SYSTEM_IDENTIFIER_BYTES = 8
"""The control file begins with the identifier that `initdb` has chosen, which every physical copy keeps."""
_CONTROL_STATE_BYTES = slice(16, 20)
_CONTROL_STATES_OF_A_REPLICA = (2, 5)
"""DB_SHUTDOWNED_IN_RECOVERY and DB_IN_ARCHIVE_RECOVERY, from PostgreSQL's pg_control.h."""
_SYSTEM_SCHEMAS = ("mysql", "performance_schema", "sys")
_DIGEST_CHARS = 16

_VIEW_PREFIX = b"TYPE=VIEW"
_INNODB_PAGE_BYTES, _INNODB_ROOT_PAGE, _INNODB_INDEX_PAGE_TYPE = 16384, 3, 17855
_INNODB_PAGE_HEADER = struct.Struct(">4xI16xH16xH10xH")
"""FIL_PAGE_OFFSET, FIL_PAGE_TYPE, PAGE_N_HEAP and PAGE_N_RECS, from InnoDB's fil0fil.h and page0page.h."""
_INNODB_EMPTY_HEAP = 0x8002
"""A page in a compact row format that has only its two boundary records. An encrypted page does not look like this."""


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
            return _mariadb_data(place)


def mariadb_tables(data: Path) -> list[Path]:
    """Return the definition files of the tables and views that no fresh installation has."""
    return sorted(file for file in data.glob("*/*.frm") if file.parent.name not in _SYSTEM_SCHEMAS)


def _mariadb_data(data: Path) -> StoredData:
    """Nothing in MariaDB's files shows that two servers have the same rows. So only tables without rows have an origin."""
    tables = mariadb_tables(data)
    if not tables:
        return StoredData()
    # InnoDB deletes this file at a clean shutdown. Until then, rows may be only in its log.
    if (data / "ibtmp1").exists() or not all(map(_is_without_rows, tables)):
        return StoredData(has_data=True)
    return StoredData(has_data=True, origin=_digest(b"\n".join(bytes(table.relative_to(data)) for table in tables)))


def _is_without_rows(definition: Path) -> bool:
    """Return True only for a view, or for an InnoDB table with the default page size whose primary index is empty."""
    if not (tablespace := definition.with_suffix(".ibd")).exists():
        with definition.open("rb") as file:
            return file.read(len(_VIEW_PREFIX)) == _VIEW_PREFIX
    with tablespace.open("rb") as file:
        file.seek(_INNODB_ROOT_PAGE * _INNODB_PAGE_BYTES)
        header = file.read(_INNODB_PAGE_HEADER.size).ljust(_INNODB_PAGE_HEADER.size, b"\0")
    return _INNODB_PAGE_HEADER.unpack(header) == (_INNODB_ROOT_PAGE, _INNODB_INDEX_PAGE_TYPE, _INNODB_EMPTY_HEAP, 0)


def _digest(content: bytes) -> str:
    return hashlib.sha256(content).hexdigest()[:_DIGEST_CHARS]


def _postgresql_data(data: Path) -> StoredData:
    if not (data / "global/pg_control").exists():
        return StoredData()
    numbered = (path for pattern in ("base/*", "base/*/*", "pg_tblspc/*") for path in data.glob(pattern))
    has_data = any(path.name.isdecimal() and int(path.name) >= _FIRST_USER_OID for path in numbered)
    control = (data / "global/pg_control").read_bytes()
    is_replica = any((data / name).exists() for name in ("standby.signal", "backup_label"))
    is_replica |= int.from_bytes(control[_CONTROL_STATE_BYTES], sys.byteorder) in _CONTROL_STATES_OF_A_REPLICA
    return StoredData(has_data, control[:_SYSTEM_IDENTIFIER_BYTES].hex(), own_writes="" if is_replica else _digest(control))


def _galera_cluster_uuid(data: Path) -> str:
    state = data / "grastate.dat"
    found = re.search(r"(?m)^uuid:\s*([0-9a-f-]{36})", state.read_text(errors="replace")) if state.exists() else None
    return found[1] if found and found[1].strip("0-") else ""
