"""`corosync-cmapctl` prints the engine's configuration and run-time keys, one per line.

All keys can be read. Only `quorum.cancel_wait_for_all` and `quorum.expected_votes` can be set. Other keys are refused, because
the configuration is changed in corosync.conf.
"""

from __future__ import annotations

import sys
from collections.abc import Sequence

from standfast.base.exit_codes import EXIT_ERROR
from standfast.cli.option_parser import ParsedOptions, option
from standfast.cli.tool_runner import entry_point_with_static_help_text, say
from standfast.compat import corosync_text
from standfast.tools.corosync.engine_client import connect, engine_status

HELP = """\

usage:  corosync-cmapctl [-b] [-q] [-m map] [-g] [key...]
        corosync-cmapctl -s quorum.cancel_wait_for_all u8 1

    -b show binary values
    -q print values only (with -g)
    -m select map to use: icmap (default, configuration and run-time keys) or stats (counters)
    -g get the keys that are named; without it, keys that start with what is given

"""
_OPTIONS = (
    *(option(letter, letter) for letter in "qgsdDtTb"),
    option("help", "h", "help"),
    *(option(letter, letter, takes="value") for letter in "mpC"),
)
_SETTABLE_KEYS = {"quorum.cancel_wait_for_all": "cancel_wait_for_all", "quorum.expected_votes": "expected_votes"}
_UNSUPPORTED_OPTIONS = {"d": "deleting", "D": "deleting", "p": "loading", "C": "clearing", "t": "tracking", "T": "tracking"}


@entry_point_with_static_help_text("corosync-cmapctl", HELP, _OPTIONS, exit_code=EXIT_ERROR)
def main(options: ParsedOptions, _: Sequence[str]) -> int:
    which = options.value("m", "icmap")
    if which not in {"icmap", "default", "stats"}:
        return _print_failure("invalid map name, must be 'default', 'icmap' or 'stats'")

    for letter, what in _UNSUPPORTED_OPTIONS.items():
        if letter in options:
            return _print_failure(f"-{letter}: {what} keys is not supported: change corosync.conf, then corosync-cfgtool -R")

    if "s" in options:
        return _set_key(options.rest)
    if "g" in options and not options.rest:
        return _print_failure("Expected key after options")

    with connect("Failed to initialize the cmap API. Error CS_ERR_LIBRARY") as engine:
        status = engine_status(engine)
    keys = corosync_text.stats_cmap_keys(status) if which == "stats" else corosync_text.cmap_from_status(status)
    if "g" in options:
        for key in options.rest:
            if key not in keys:
                return _print_failure(f"Can't get key {key}. Error CS_ERR_NOT_EXIST")
            say(corosync_text.cmap_lines({key: keys[key]}, quiet="q" in options))
        return 0

    return _list_keys(keys, options.rest)


def _list_keys(keys: dict[str, tuple[str, str]], prefixes: Sequence[str]) -> int:
    found = 0
    for prefix in prefixes or ("",):
        chosen = {key: value for key, value in keys.items() if key.startswith(prefix)}
        say(corosync_text.cmap_lines(chosen))
        found += bool(chosen)
    return 0 if found else EXIT_ERROR


def _set_key(words: Sequence[str]) -> int:
    if len(words) < 3:
        return _print_failure("At least 3 parameters are expected for set")
    key, _, value = words[:3]
    if key not in _SETTABLE_KEYS or not value.isdecimal():
        return _print_failure(f"Can't set key {key}. It is changed in corosync.conf, then corosync-cfgtool -R")
    with connect("Failed to initialize the cmap API. Error CS_ERR_LIBRARY") as engine:
        engine.call("engine.adjust", adjust=_SETTABLE_KEYS[key], node=0, value=int(value))
    return 0


def _print_failure(text: str) -> int:
    sys.stdout.flush()
    sys.stderr.write(text + "\n")
    return EXIT_ERROR
