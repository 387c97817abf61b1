"""Parse the calls that noting_agent.sh logged, and convert them to and from a compact text format.

For each call, the format lists only the variables that differ from the previous call.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping

Call = tuple[str, Mapping[str, str]]
"""One call of an agent: the operation and all OCF_* environment variables."""

_META = "OCF_RESKEY_CRM_meta_"
"""The text format abbreviates this prefix to "~"."""

_LISTS = f"{_META}notify_"
"""The prefix of the notification variables. The text format has "-~notify_*" when all of them disappear."""

Calls = dict[str, list[Call]]
"""Calls in chronological order, keyed by "NODE RESOURCE"."""


def noted(text: str) -> Iterator[tuple[str, dict[str, str]]]:
    """Parse the agent's log, and yield the operation and environment of each call.

    The environment also holds properties of the process, under names that start with a dot, such as ".umask".
    """
    operation, values = "", dict[str, str]()
    for line in text.splitlines():
        if line.startswith("= "):
            if operation:
                yield operation, values
            operation, values = line[2:], {}
        elif "=" in line:
            name, _, value = line.partition("=")
            values[name] = value
    if operation:
        yield operation, values


def seen(values: Mapping[str, str]) -> Mapping[str, str]:
    """Return the OCF_* variables, which are compared for every call."""
    return {name: value for name, value in values.items() if name.startswith("OCF_")}


def surroundings(values: Mapping[str, str]) -> Mapping[str, str]:
    """Return the values that are the same in all calls, and are therefore compared only once.

    These are the process properties and the other variables that agents read.
    """
    return {name: value for name, value in values.items() if name.startswith((".", "HA_", "PCMK_")) or name == "LC_ALL"}


def written(calls: Calls) -> Iterator[str]:
    """Yield the lines that represent the calls in the text format."""
    for place in sorted(calls):
        before: Mapping[str, str] = {}
        for operation, values in calls[place]:
            yield f"{place} {operation}"
            gone = sorted(before.keys() - values.keys())
            if any(name.startswith(_LISTS) for name in gone) and not any(name.startswith(_LISTS) for name in values):
                yield f"    -{_short(_LISTS)}*"
                gone = [name for name in gone if not name.startswith(_LISTS)]
            yield from (f"    -{_short(name)}" for name in gone)
            yield from (f"    {_short(name)}={value}" for name, value in sorted(values.items()) if before.get(name) != value)
            before = values


def read(lines: list[str]) -> Calls:
    """Parse the lines that `written` produces."""
    calls: Calls = {}
    values: dict[str, str] = {}
    place = ""
    for line in lines:
        if not line.startswith("    "):
            where, _, operation = line.rpartition(" ")
            values = dict(values) if where == place else {}
            place = where
            calls.setdefault(place, []).append((operation, values))
        elif line == f"    -{_short(_LISTS)}*":
            for name in [name for name in values if name.startswith(_LISTS)]:
                del values[name]
        elif line.startswith("    -"):
            del values[_long(line[5:])]
        else:
            name, _, value = line[4:].partition("=")
            values[_long(name)] = value
    return calls


def _short(name: str) -> str:
    return name.replace(_META, "~", 1)


def _long(name: str) -> str:
    return name.replace("~", _META, 1)
