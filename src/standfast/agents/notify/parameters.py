"""The parameters of ocf:standfast:notify. metadata.xml describes them for users."""

from __future__ import annotations

import re
from collections.abc import Mapping
from enum import StrEnum
from typing import NamedTuple

from standfast.agents.user_commands import parse_user
from standfast.base.cib_values import is_true
from standfast.base.dataclass import dataclass
from standfast.base.durations import parse_ms
from standfast.base.report import Refused, error
from standfast.base.vrrp_timers import master_down_interval_ms

DEFAULT_PRIORITY = 100
OWNER_PRIORITY = 255
"""The priority of the host that owns the addresses (RFC 5798, section 5.2.4). No weight changes it, or reaches it."""
ROUTES_AND_RULES_MAX = 100
TRACK_WEIGHT_MAX = 999
"""The largest weight in the parameter `track`, which has room for three digits."""

GENERIC_SCRIPT = "notify"
SPLIT_HEALED_SCRIPT = "notify_master_rx_lower_pri"
SCRIPT_NAMES = ("notify_master", "notify_backup", "notify_fault", "notify_stop", SPLIT_HEALED_SCRIPT, GENERIC_SCRIPT)
BACKUP_SCRIPT_NAMES = frozenset(("notify_backup", GENERIC_SCRIPT))
CLAIM_ATTRIBUTE_SUFFIX = "-claim"

_TRACK_PATTERN = re.compile(r"([\w.#-]{1,255})=([01]):(fault|[+-]\d{1,3})", re.ASCII)


class State(StrEnum):
    """A host's state, as keepalived names it to notify scripts."""

    MASTER = "MASTER"
    BACKUP = "BACKUP"
    FAULT = "FAULT"
    STOP = "STOP"


class Track(NamedTuple):
    """While the node attribute of a health check has `value`, `weight` is added to the priority. Weight 0 means FAULT."""

    attribute: str
    value: str
    weight: int

    def __str__(self) -> str:
        return f"{self.attribute}={self.value}:{f'{self.weight:+}' if self.weight else 'fault'}"


class Script(NamedTuple):
    """A shell command, and the USER or USER:GROUP that runs it. An empty user means root."""

    command: str
    user: str = ""


@dataclass(frozen=True, slots=True)
class NotifyParameters:
    """The parameters of one notify resource on this host.

    - `attribute` is the node attribute in which the host publishes its state.
    - `name` and `is_group` give the first two arguments of the generic script.
    - `scripts` maps a name from SCRIPT_NAMES to its script.
    - `routes` and `rules` hold the arguments of ip-route(8) and ip-rule(8).
    - `settling_ms` is how long the host waits after its scripts for BACKUP before it may preempt.
    """

    resource: str
    attribute: str
    name: str
    is_group: bool
    scripts: Mapping[str, Script]
    priority: int
    tracks: tuple[Track, ...]
    routes: tuple[str, ...]
    rules: tuple[str, ...]
    is_nopreempt: bool
    preempt_delay_ms: int
    settling_ms: int

    @property
    def has_backup_scripts(self) -> bool:
        return not BACKUP_SCRIPT_NAMES.isdisjoint(self.scripts)

    @property
    def limits_preemption(self) -> bool:
        return self.is_nopreempt or self.preempt_delay_ms > 0


def limit_priority(base: int, weights: int) -> int:
    """Return keepalived's effective priority for the configured priority and the sum of the weights that apply."""
    return base if base == OWNER_PRIORITY else max(1, min(base + weights, OWNER_PRIORITY - 1))


def parse(resource: str, parameters: tuple[tuple[str, str], ...]) -> NotifyParameters:
    """Parse the parameters of the notify resource `resource`. Raise Refused if one is invalid."""
    given = {name: value.strip() for name, value in parameters if value.strip()}
    if "resource" not in given:
        raise Refused(error("notify.resource", "no resource to follow is configured", "", "resource=ha-vip"))
    priority = given.get("priority", str(DEFAULT_PRIORITY))
    if not re.fullmatch(r"\d{1,3}", priority, re.ASCII) or not 1 <= int(priority) <= OWNER_PRIORITY:
        raise Refused(error("notify.priority", f"priority={priority} is not between 1 and {OWNER_PRIORITY}"))

    return NotifyParameters(
        resource=given["resource"],
        attribute=resource.partition(":")[0],
        name=given.get("group") or given.get("instance") or given["resource"],
        is_group="group" in given,
        scripts=_parse_scripts(given),
        priority=int(priority),
        tracks=tuple(_parse_track(word) for word in given.get("track", "").split()),
        routes=_parse_list(given, "routes"),
        rules=_parse_list(given, "rules"),
        is_nopreempt=is_true(given.get("nopreempt", "")),
        preempt_delay_ms=_parse_time_ms(given, "preempt_delay", example="300s"),
        settling_ms=master_down_interval_ms(_parse_time_ms(given, "advert_int", example="1s")),
    )


def _parse_time_ms(given: Mapping[str, str], name: str, *, example: str) -> int:
    time_ms = parse_ms(given.get(name, "0"))
    if time_ms is None:
        raise Refused(error("notify.delay", f"{given[name]!r} is not a time", "", f"{name}={example}"))
    return time_ms


def _parse_scripts(given: Mapping[str, str]) -> dict[str, Script]:
    users: dict[str, str] = {}
    for word in given.get("user", "").split():
        script, _, user = word.rpartition("=")
        if script and script not in SCRIPT_NAMES:
            raise Refused(error("notify.user", f"there is no script {script}", "", 'user="nobody notify_master=postgres"'))
        users[script] = parse_user(user)
    return {name: Script(given[name], users.get(name, users.get("", ""))) for name in SCRIPT_NAMES if name in given}


def _parse_track(word: str) -> Track:
    found = _TRACK_PATTERN.fullmatch(word)
    if found is None:
        raise Refused(error("notify.track", f"{word!r} is not a tracked check", "", 'track="web-ok=0:fault db-ok=1:+20"'))
    return Track(found[1], found[2], 0 if found[3] == "fault" else int(found[3]))


def _parse_list(given: Mapping[str, str], name: str) -> tuple[str, ...]:
    entries = tuple(entry.strip() for entry in given.get(name, "").split(";") if entry.strip())
    if len(entries) > ROUTES_AND_RULES_MAX:
        raise Refused(error("notify.routing", f"there are more {name} than the limit of {ROUTES_AND_RULES_MAX}"))
    return entries
