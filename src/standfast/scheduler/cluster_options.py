"""Parses CIB values (roles, booleans, intervals) and defines the cluster options with their legacy names and defaults.

An option is recognized under any of its names. An invalid value is replaced by the default. Code outside the scheduler reads
options with `option_value`, so that it agrees with the scheduler, for example on no-quorum-policy.
"""

from __future__ import annotations

import re
from enum import IntEnum
from functools import lru_cache

from standfast.base.cib_values import FALSE_SPELLINGS, TRUE_SPELLINGS, parse_score
from standfast.base.durations import parse_ms

TYPE_CHECKING = False  # Replaces typing.TYPE_CHECKING, because importing typing slows down the tools' start.
if TYPE_CHECKING:
    from lxml import etree
FEATURE_SET = "3.20.5"
INVALID_SCORE_MESSAGE = "Bad input value provided"
"""Pacemaker's message about an invalid score."""
UINT_MAX = 4_294_967_295
INT_MAX = 2_147_483_647
DEFAULT_OPERATION_TIMEOUT_MS = 20_000
OUT_OF_CLUSTER_ATTRIBUTE = "out-of-cluster"
"""The transient node attribute that is true while a node has lost its connection to Corosync or etcd.

Such a node stops its resources even with no-quorum-policy=ignore.
"""


class Role(IntEnum):
    """A resource's role, ordered from lowest to highest."""

    UNKNOWN = 0
    STOPPED = 1
    STARTED = 2
    UNPROMOTED = 3
    PROMOTED = 4


ROLE_TEXT = {
    Role.UNKNOWN: "Unknown",
    Role.STOPPED: "Stopped",
    Role.STARTED: "Started",
    Role.UNPROMOTED: "Unpromoted",
    Role.PROMOTED: "Promoted",
}

_ROLE_BY_NAME = {
    "stopped": Role.STOPPED,
    "started": Role.STARTED,
    "unpromoted": Role.UNPROMOTED,
    "slave": Role.UNPROMOTED,
    "promoted": Role.PROMOTED,
    "master": Role.PROMOTED,
}

_INT64_DIGITS = 19  # Numbers with fewer digits always fit into a signed 64-bit integer.
_LEADING_INTEGER_PATTERN = re.compile(r"\s*([+-]?\d+)")


def parse_role(text: str | None) -> Role:
    """Return the named role, or UNKNOWN if the name is missing or invalid. The legacy names Master and Slave are accepted."""
    return _ROLE_BY_NAME.get((text or "").lower(), Role.UNKNOWN)


def parse_bool(text: str | None) -> bool | None:
    """Parse true/on/yes/y/1 or false/off/no/n/0, ignoring case. Return None for any other text."""
    lowered = (text or "").lower()
    if lowered in TRUE_SPELLINGS:
        return True
    return False if lowered in FALSE_SPELLINGS else None


def is_true(text: str | None) -> bool:
    """Return True if `text` is a valid boolean with the value true."""
    return parse_bool(text) is True


def parse_int(text: str | None) -> int | None:
    """Parse the leading integer of `text` as C's strtoll does, clamped to 64 bits. Return None if there is none."""
    if not text:
        return None
    if text.isdecimal() and len(text) < _INT64_DIGITS:
        return int(text)
    match = _LEADING_INTEGER_PATTERN.match(text)
    if match is None:
        return None
    return max(-(2**63), min(2**63 - 1, int(match.group(1)[:24])))


def parse_int_or_default(text: str | None, default: int) -> int:
    """Parse the leading integer of `text`, or return `default` if there is none."""
    value = parse_int(text)
    return default if value is None else value


def interval_ms(text: str | None) -> int:
    """Convert a time with units, or an ISO 8601 duration, to milliseconds. Return 0 if it is missing or invalid."""
    if text is None:
        return 0
    if text.startswith("P"):
        from standfast.scheduler.iso8601_dates import Duration, parse_duration

        return max(0, min(UINT_MAX, (parse_duration(text) or Duration()).approximate_s * 1000))
    value = parse_ms(text)
    return 0 if value is None or value < 0 else min(value, UINT_MAX)


def ms_to_s(value_ms: int) -> int:
    """Convert milliseconds to seconds, rounding half up. A nonzero time is at least one second."""
    return 0 if value_ms == 0 else max(1, (value_ms + 500) // 1000)


@lru_cache(maxsize=4096)
def node_name_sort_key(name: str) -> tuple[tuple[int, int, int, str], ...]:
    """Return a case-insensitive natural sort key for a node name, so that node2 sorts before node10."""
    key: list[tuple[int, int, int, str]] = []
    for part in re.findall(r"\d+|\D", name, re.ASCII):
        if part.isdigit() and part.isascii():
            # Compared with a letter or a symbol, any number sorts where the digit '0' would.
            key.append((ord("0"), int(part), len(part), ""))
        else:
            key.append((ord(part.lower()) if len(part.lower()) == 1 else ord(part), 0, 0, ""))
    return tuple(key)


# Maps the name of each cluster option to (legacy names, default, value type).
OPTIONS: dict[str, tuple[tuple[str, ...], str, str]] = {
    "dc-version": ((), "", "text"),
    "cluster-infrastructure": ((), "", "text"),
    "cluster-name": ((), "", "text"),
    "have-watchdog": ((), "false", "bool"),
    "enable-startup-probes": ((), "true", "bool"),
    "fencing-enabled": (("stonith-enabled",), "true", "bool"),
    "fencing-action": (("stonith-action",), "reboot", "fence-action"),
    "fencing-timeout": (("stonith-timeout",), "60s", "interval"),
    "concurrent-fencing": ((), "true", "bool"),
    "startup-fencing": ((), "true", "bool"),
    "priority-fencing-delay": ((), "0", "interval"),
    "no-quorum-policy": ((), "stop", "policy"),
    "symmetric-cluster": ((), "true", "bool"),
    "maintenance-mode": ((), "false", "bool"),
    "stop-all-resources": ((), "false", "bool"),
    "start-failure-is-fatal": ((), "true", "bool"),
    "stop-removed-resources": (("stop-orphan-resources",), "true", "bool"),
    "cancel-removed-actions": (("stop-orphan-actions",), "true", "bool"),
    "placement-strategy": ((), "default", "strategy"),
    "shutdown-lock": ((), "false", "bool"),
    "shutdown-lock-limit": ((), "0", "interval"),
    "node-pending-timeout": ((), "0", "interval"),
    "fence-remote-without-quorum": ((), "false", "bool"),
    "node-health-strategy": ((), "none", "health"),
    "node-health-base": ((), "0", "score"),
    "node-health-green": ((), "0", "score"),
    "node-health-yellow": ((), "0", "score"),
    "node-health-red": ((), "-INFINITY", "score"),
    "cluster-delay": ((), "60s", "interval"),
    "batch-limit": ((), "0", "integer"),
    "migration-limit": ((), "-1", "integer"),
}
NON_SCHEDULING_OPTIONS_BY_TYPE: dict[str, tuple[str, ...]] = {
    "interval": (
        "cluster-recheck-interval",
        "dc-deadtime",
        "election-timeout",
        "join-finalization-timeout",
        "join-integration-timeout",
        "shutdown-escalation",
        "transition-delay",
    ),
    "bool": ("enable-acl",),
    "integer": ("node-action-limit", "pe-error-series-max", "pe-input-series-max", "pe-warn-series-max"),
    "count": ("fencing-max-attempts", "stonith-max-attempts"),
    "percentage": ("load-threshold",),
}
"""The options that do not affect scheduling but are still validated, grouped by value type."""
QUORUM_POLICIES_THAT_KEEP_RESOURCES = ("ignore", "freeze")
"""The values of no-quorum-policy under which active resources keep running without quorum."""
CHOICES_BY_OPTION_TYPE = {
    "policy": ("stop", "freeze", "ignore", "demote", "fence", "suicide"),
    "fence-action": ("reboot", "off", "poweroff"),
    "strategy": ("default", "utilization", "minimal", "balanced"),
    "health": ("none", "migrate-on-red", "only-green", "progressive", "custom"),
}


def option_value(root: etree._Element, name: str) -> str:
    """Return a cluster option, given by its Pacemaker 3 name, from a `cib` or `configuration` element.

    Property sets with a rule are ignored, because only the scheduler evaluates rules.
    """
    from standfast.cib.element_lookup import nvpair_value  # Imported late, because it loads lxml.

    configuration = root if root.tag == "configuration" else root.find("configuration")
    options = configuration.find("crm_config") if configuration is not None else None
    old_names, default, kind = OPTIONS[name]
    found = (nvpair_value(options, each) for each in (name, *old_names)) if options is not None else ()
    value = next((each for each in found if each is not None), None)
    valid = None if value is None else canonical_option_value(value, kind)
    return default if valid is None else valid


def canonical_option_value(value: str, kind: str) -> str | None:
    """Return `value` in canonical spelling if it is valid for the option type `kind`, and otherwise None."""
    if kind in CHOICES_BY_OPTION_TYPE:
        return value.lower() if value.lower() in CHOICES_BY_OPTION_TYPE[kind] else None
    if kind == "bool":
        return None if parse_bool(value) is None else "true" if is_true(value) else "false"

    is_valid = {
        "integer": _is_int_at_least(value, -INT_MAX - 1),
        "count": _is_int_at_least(value, 1),
        "percentage": re.match(r"\s*\d+%$", value, re.ASCII) is not None,
        "score": parse_score(value) is not None,
        "interval": value.startswith("P") or parse_ms(value) is not None,
        "text": True,
    }
    return value if is_valid[kind] else None


def _is_int_at_least(text: str, minimum: int) -> bool:
    number = parse_int(text)
    return number is not None and minimum <= number <= INT_MAX
