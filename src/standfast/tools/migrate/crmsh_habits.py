"""Keeps what this host's crmsh did with typed statements and on a stopped node, by writing it into crm.conf.

crm_language/advised_settings.py and shell/stopped_node.py obey those options.
"""

from __future__ import annotations

import contextlib
import re
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

from standfast.host.atomic_file import write_file
from standfast.shell.preferences import MIGRATED_COPY_SUFFIX, SYSTEM_PREFERENCES_PATH

FIRST_COMPLETING_VERSION = (4, 5, 0)
FIRST_VERSION_WITH_OPTIONS = (4, 6, 1)
"""From this version on, crmsh adds operations only if has_ra_advised_op is set. It still completes clones.

It also shows the configuration of a stopped node.
"""
_VERSION_QUERIES = (
    ("dpkg-query", "--show", "--showformat=${db:Status-Status} ${Version}", "crmsh"),
    ("rpm", "--query", "--queryformat=installed %{VERSION}", "crmsh"),
)


def installed_crmsh_version() -> tuple[int, ...]:
    """Return the version of the package crmsh, or () if it is not installed."""
    for command in _VERSION_QUERIES:
        if shutil.which(command[0]):
            answer = subprocess.run(command, check=False, capture_output=True, text=True).stdout
            if found := re.match(r"installed (?:\d+:)?(\d+)\.(\d+)\.(\d+)", answer):
                return tuple(map(int, found.groups()))
    return ()


def with_habits_of(version: tuple[int, ...], crm_conf: str) -> str:
    """Return the text of crm.conf with the options that make `crm` behave as that crmsh did."""
    if version < FIRST_COMPLETING_VERSION:
        return crm_conf
    if version < FIRST_VERSION_WITH_OPTIONS:
        wanted = {"has_ra_advised_op": "yes", "has_fa_advised_op": "yes", "complete_clones": "yes"}
    else:
        wanted = {"has_ra_advised_op": "no", "complete_clones": "yes", "read_stopped_node": "yes"}
    lines = "".join(f"{key} = {value}\n" for key, value in wanted.items() if not re.search(rf"(?m)^{key}\s*[=:]", crm_conf))
    if not lines:
        return crm_conf
    text = crm_conf if crm_conf.endswith("\n") or not crm_conf else crm_conf + "\n"
    heading = re.search(r"(?m)^\[core\].*\n", text)
    if heading is None:
        return f"{text}[core]\n{lines}"
    return text[: heading.end()] + lines + text[heading.end() :]


@contextlib.contextmanager
def keeping_crmsh_habits(path: Path = Path(SYSTEM_PREFERENCES_PATH)) -> Iterator[None]:
    """Write crmsh's habits into crm.conf before the block removes crmsh, and restore that file if rpm has removed it too.

    The file belongs to crmsh's package, so a copy must also outlive a later purge.
    """
    old = path.read_bytes() if path.exists() else b""
    new = with_habits_of(installed_crmsh_version(), old.decode("latin-1")).encode("latin-1")
    if new != old:
        _write_preferences(path, new)
    if new:
        _write_preferences(path.with_name(path.name + MIGRATED_COPY_SUFFIX), new)
    try:
        yield
    finally:
        if new and not path.exists():
            _write_preferences(path, new)


def _write_preferences(path: Path, content: bytes) -> None:
    path.parent.mkdir(exist_ok=True)
    write_file(path, content, None if path.exists() else 0o644, follows_link=True)
