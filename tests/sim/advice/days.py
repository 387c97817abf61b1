"""Draws a day: a set-up from the guides, something that a person has left behind, and an ordinary event."""

from __future__ import annotations

from typing import NamedTuple

from standfast.sim.seeded_random import SeededRandom
from tests.sim.guides.choices import CLUSTERS, Case

SCRIPTS = ("service unit=app runs=once", "service unit=app runs=everywhere", "redis")
TOP_BY_SCRIPT = dict(zip(SCRIPTS, ("g-app", "app-everywhere", "app-clone"), strict=True))
"""The group or the clone that each script makes."""
_DEVICE = "configure primitive switch stonith:fence_switch params pcmk_host_list="
_FENCING = "configure property stonith-enabled=true stonith-action=off"
LEFTOVERS = {
    "none": (),
    "fencing": (_DEVICE + "n1,n2,n3", _FENCING),
    "pin": ("configure location home vip inf: {holder}",),
    "move": ("resource move vip {holder}",),
    "ban": ("resource ban vip {other}",),
    "own-ban": ("configure location not-{other} vip -inf: {other}",),
    "standby": ("node standby {other}",),
    "node-maintenance": ("node maintenance {holder}",),
    "maintenance": ("maintenance on",),
    "unmanaged": ("resource unmanage app", "resource unmanage vip"),
    "unmanaged-group": ("resource unmanage {top}",),
    "stickiness": ("configure rsc_defaults resource-stickiness=INFINITY",),
    "wrong-host-list": (_DEVICE + "hyper1,hyper2", _FENCING),
    "dead-device": (_DEVICE + "n1,n2,n3", _FENCING),
    "stale-node": ("configure node 9: n9",),
    "stopped-peer": (),
    "broken-peer": (),
    "edited-file": (),
    "started-by-hand": (),
    "started-at-boot": (),
    "full-disk": (),
}
"""The commands that leave each cause behind. A line with `{other}` is typed for each other node. simulated_day.py does the rest.

An edited file was copied to every node and not loaded, so it strikes at the next start.
"""
HARMLESS_LEFTOVERS = ("none", "fencing")
PLANNED_EVENTS = ("start", "move")
FAULTS = ("dies", "cannot-start", "cannot-start-anywhere", "check-fails", "check-fails-everywhere", "host-dies")


class Day(NamedTuple):
    case: Case
    leftover: str
    event: str

    @property
    def name(self) -> str:
        return ",".join((self.case.script.split()[-1], self.case.check, self.case.cluster, self.leftover, self.event))


def draw_day(seed: int) -> Day:
    """Return the seed's day. On one in five, nothing was left behind, and a start or a move may take the place of the fault."""
    chance = SeededRandom(seed, "advice")
    if chance.below(5) == 0:
        leftover, event = chance.choice(HARMLESS_LEFTOVERS), chance.choice((*PLANNED_EVENTS, "host-dies", chance.choice(FAULTS)))
    else:
        leftover = chance.choice([each for each in LEFTOVERS if each not in HARMLESS_LEFTOVERS])
        event = chance.choice(("none", "host-dies", *FAULTS))
    check = "plain" if event.startswith("check") else chance.choice(("none", "plain"))
    script, cluster = chance.choice(SCRIPTS), chance.choice(CLUSTERS)
    if (leftover, event) == ("stopped-peer", "host-dies"):
        cluster = "trio"  # Otherwise no manager is left, and doctor looks at its real host.
    return Day(Case(script, check=check, cluster=cluster), leftover, event)
