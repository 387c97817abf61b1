"""Keeps the password of a PostgreSQL connection string off the command line, where every user of the host could read it."""

from __future__ import annotations

import re

_PASSWORD_PATTERN = re.compile(r"(?<!\S)password=([^\s'\\]+)(?!\S)")


def split_password(conninfo: str) -> tuple[str, dict[str, str]]:
    """Return `conninfo` without its unquoted password, and the environment that passes this password to a client instead."""
    found = _PASSWORD_PATTERN.search(conninfo)
    return (_PASSWORD_PATTERN.sub("", conninfo), {"PGPASSWORD": found[1]}) if found else (conninfo, {})
