"""Writes the keepalived.conf without VRRP, for a keepalived that runs on beside Standfast, usually as the load balancer."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from itertools import chain

from standfast.crm_language.keepalived.keywords import LOAD_BALANCER_KEYWORDS
from standfast.crm_language.keepalived.syntax import KEEPALIVED_FOLDER, Statement

KEEPALIVED_CONF = f"{KEEPALIVED_FOLDER}/keepalived.conf"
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
_SYNC_DAEMON_OPTIONS = ("inst", "id", "maxlen", "port", "ttl", "group")


def has_load_balancer(file: Statement) -> bool:
    return bool(file.children_named("virtual_server"))


def conf_without_vrrp(file: Statement) -> str:
    """Return the file without its VRRP parts, with its includes and variables expanded."""
    blocks = _with_sync_daemon(file.children_named(*_KEPT_BLOCKS), sync_daemon(file))
    text = "".join(f"{line}\n" for block in blocks for line in _lines(block, 0))
    if has_load_balancer(file):
        return text
    return f"{text}# Without this empty block keepalived has nothing to run, and systemd ends it.\n{IDLE_BLOCK}"


def _lines(statement: Statement, depth: int) -> Iterator[str]:
    indent = "    " * depth
    if statement.block is not None:
        yield f"{indent}{statement.text} {{"
        yield from (line for inner in statement.block for line in _lines(inner, depth + 1))
        yield f"{indent}}}"
    elif not statement.keyword.startswith("vrrp_"):
        yield indent + statement.text


def sync_daemon(file: Statement) -> Statement | None:
    """Return the `lvs_sync_daemon` line that needs no vrrp_instance, or None if the file runs no such daemon.

    Without an instance, the daemon both sends and receives. Its id must then be spelt out, because the default is the
    instance's virtual_router_id. An instance's `lvs_sync_daemon_interface` is the older form, and the first of all lines counts.
    """
    router_ids = {each.value: each.value_of("virtual_router_id") for each in file.children_named("vrrp_instance")}
    for block in file.children_named("global_defs", "vrrp_instance"):
        is_global = block.keyword == "global_defs"
        for line in block.children_named("lvs_sync_daemon" if is_global else "lvs_sync_daemon_interface"):
            options = _sync_daemon_options(line.words[2:]) if is_global else {"inst": block.value}
            if router_id := router_ids.get(options.pop("inst", "")):
                options.setdefault("id", router_id)
            words = ("lvs_sync_daemon", line.value, *chain.from_iterable(options.items()))
            return Statement(line.where, words, " ".join(words))
    return None


def _sync_daemon_options(words: tuple[str, ...]) -> dict[str, str]:
    """Read the `NAME VALUE` pairs after the daemon's interface. The instance may also come first, without `inst`."""
    if words and words[0] not in _SYNC_DAEMON_OPTIONS:
        words = ("inst", *words)
    if len(words) == 3 and words[2].isdecimal():  # keepalived 1 took the id as a bare number.
        words = (*words[:2], "id", words[2])
    return dict(zip(words[::2], words[1::2], strict=False))


def _with_sync_daemon(blocks: list[Statement], daemon: Statement | None) -> Iterator[Statement]:
    """Yield the blocks with `daemon` in the first global_defs, in place of their own lines for the daemon."""
    if daemon is not None and all(block.keyword != "global_defs" for block in blocks):
        blocks = [Statement(daemon.where, ("global_defs",), "global_defs", ()), *blocks]
    for block in blocks:
        if block.keyword == "global_defs":
            others = (each for each in block.block or () if each.keyword != "lvs_sync_daemon")
            yield replace(block, block=(*others, *filter(None, (daemon,))))
            daemon = None
        else:
            yield block
