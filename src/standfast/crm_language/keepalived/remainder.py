"""Writes the keepalived.conf without VRRP, for a keepalived that runs on beside Standfast, usually as the load balancer."""

from __future__ import annotations

from collections.abc import Iterator

from standfast.crm_language.keepalived.keywords import LOAD_BALANCER_KEYWORDS
from standfast.crm_language.keepalived.syntax import Statement

KEEPALIVED_CONF = "/etc/keepalived/keepalived.conf"
SOURCE_BESIDE_REMAINDER = "keepalived.conf.vrrp"
"""The name under which the whole file is kept while keepalived runs on without VRRP."""
KEEPALIVED_CHECK_NAME = "keepalived-runs"
"""The health check that keeps addresses away from a host whose remaining keepalived does not run."""
IDLE_BLOCK = "static_routes {\n}\n"
"""A block that does nothing, but makes keepalived start its VRRP process (`have_vrrp_config` in keepalived's vrrp_parser.c).

Only a child process tells systemd that keepalived is ready. Without one, systemd ends keepalived when its start times out.
"""

_KEPT_BLOCKS = ("global_defs", "instance", "use_pid_dir", "track_file", "net_namespace_ipvs", *LOAD_BALANCER_KEYWORDS)
"""`instance` is among them because keepalived refuses a reload that changes it."""
_SYNC_DAEMON_OPTIONS = ("id", "maxlen", "port", "ttl", "group")


def has_load_balancer(file: Statement) -> bool:
    return bool(file.children_named("virtual_server"))


def conf_without_vrrp(file: Statement) -> str:
    """Return the file without its VRRP parts, with its includes and variables expanded."""
    text = "".join(f"{line}\n" for block in file.children_named(*_KEPT_BLOCKS) for line in _lines(block, 0))
    if has_load_balancer(file):
        return text
    return f"{text}# Without this empty block keepalived has nothing to run, and systemd ends it.\n{IDLE_BLOCK}"


def _lines(statement: Statement, depth: int) -> Iterator[str]:
    indent = "    " * depth
    if statement.keyword == "lvs_sync_daemon":
        yield indent + _sync_daemon_without_instance(statement.words)
    elif statement.block is not None:
        yield f"{indent}{statement.text} {{"
        yield from (line for inner in statement.block for line in _lines(inner, depth + 1))
        yield f"{indent}}}"
    elif not statement.keyword.startswith("vrrp_"):
        yield indent + statement.text


def _sync_daemon_without_instance(words: tuple[str, ...]) -> str:
    """Return `lvs_sync_daemon INTERFACE [[inst] NAME] ...` without the instance. The daemon then both sends and receives."""
    options = next((place for place, word in enumerate(words) if place > 1 and word in _SYNC_DAEMON_OPTIONS), len(words))
    return " ".join((*words[:2], *words[options:]))
