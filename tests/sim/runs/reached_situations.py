"""Situations that the simulator must reach, because an invariant is only tested by runs that could violate it.

Owns: the list of situations, and how each is recognised. Does not own: the invariants (cluster_invariants.py).

Every situation must occur within 1,000 seeds (`./run sim --situations`). If the fault generator stops reaching
one, that check fails.
"""

from __future__ import annotations

import re
from collections.abc import Mapping

from standfast.base.ids import NodeId
from tests.sim.runs.run_plan import RunPlan
from tests.sim.world.checked_cluster import CheckedCluster

LOG_PATTERNS = {
    "an address moves to another node": r"^address: n\d$",
    "two nodes have the address, for clients that one of them cannot hear": r"^address: n\d n\d",
    "two answer one client, as the docs allow": r"^two answer client",
    "a frozen node finds its lease over": r"lease ran out",
    "a node loses its address for want of evidence": r"has not confirmed this node's membership",
    "an address is kept by a keeper that was started again": r"was still up and is kept",
    "an address that somebody deleted is put back": r"deleted from eth0 by another program",
    "a foreign claim is noticed": r"is also claimed by",
    "a node that is cut off suspends its address": r"is suspended on this node: this node is cut off",
    "a suspended address comes back": r"is back on eth0",
    "a lost carrier takes the address": r"has no carrier",
    "a document gives way to another": r"was replaced by the cluster's|was out of date, and has caught up",
    "both sides of a cut were changed": r"changed separately and merged",
    "they contradict each other": r"changed on both sides while the nodes were apart",
    "a document is taken from another node": r"CIB .* taken from ",
    "a torn write is found": r"a write was interrupted",
    "a rotten record is found": r"is damaged",
    "a journal cannot be written": r"journal cannot be written",
    "a view without quorum": r"^notice: view .*quorate only with",
    "a node alone has the vote of the third": r"^notice: view .*qnetd votes for this node",
    "a node alone is refused it": r"its vote is for the peer",
    "a node waits for all": r"waiting for all nodes",
    "a member's manager does not take part": r"does not answer: nothing can be started",
    "an engine writes no state and leaves": r"cannot write its state",
    "a transition is cut short": r"was aborted",
    "a node stops in order": r"resources leave this node first",
    "an agent fails": r"ended with rc 1 instead of 0",
    "a fenced node learns that it was not": r"this node is still alive although its device reported it fenced",
}
COMMANDS = (
    "power", "kill", "kill-engine", "kill-manager", "kill-keeper", "pause", "freeze", "thaw", "stall", "busy", "resources",
    "cpu-bursts", "pause-after", "power-after", "wall", "cut", "isolate", "lan-cut", "carrier", "network", "disk", "flip-byte",
    "agent", "crash", "stranger", "add-address", "delete-address", "mark", "contest", "move", "standby", "role", "votes",
    "replay", "stop", "fence-device", "cloud", "foreign-write", "port-security", "port-quota", "reserve-address", "openstack",
    "qnetd", "maintenance", "kill-after-write",
)  # fmt: skip
COUNTS = (
    "a node is fenced",
    "an acknowledged change is looked for",
    "a change is told not to be confirmed",
    "a write to the cloud whose answer is lost",
    "a reading of the cloud that lags",
    "a pair that somebody wrote away is put back",
    "the address passes from one port to another",
    "a lost node's port is closed",
    "a typed command for another address has ended",
    "a journal is refused",
    "a network that corrupts",
    "a core without all nodes",
)

REQUIRED = (*LOG_PATTERNS, *(f"fault: {verb}" for verb in COMMANDS), *COUNTS)

_PATTERNS = {name: re.compile(pattern) for name, pattern in LOG_PATTERNS.items()}


class ReachedSituations:
    """Counts how often one run has reached each situation."""

    def __init__(self) -> None:
        self.reached: dict[str, int] = {}

    def heard(self, _now_us: int, _node: NodeId, text: str) -> None:
        """Count the situations that a line of a node's log shows."""
        if text.startswith("!"):
            return
        for name, pattern in _PATTERNS.items():
            if pattern.search(text):
                self._count(name)

    def ended(self, plan: RunPlan, world: CheckedCluster, done: Mapping[str, int]) -> None:
        """Add the counters of a finished run. `done` says how often each fault command was executed."""
        for verb, times in done.items():
            if verb in COMMANDS:
                self._count(f"fault: {verb}", times)
        counts = world.invariants.counts
        self._count("an acknowledged change is looked for", counts.looked_for)
        self._count("a change is told not to be confirmed", counts.unconfirmed)
        if (neutron := world.neutron) is not None:
            self._count("a write to the cloud whose answer is lost", neutron.lost)
            self._count("a reading of the cloud that lags", neutron.lagged)
            self._count("a pair that somebody wrote away is put back", neutron.put_back)
            self._count("the address passes from one port to another", neutron.passed_on)
            self._count("a lost node's port is closed", neutron.closed)
        if world.cloud_users is not None:
            self._count("a typed command for another address has ended", world.cloud_users.commands)
        self._count("a journal is refused", counts.refusals)
        self._count("a node is fenced", sum(world.switch.fenced.values()))
        self._count("a network that corrupts", int(plan.conditions.corruption > 0))
        self._count("a core without all nodes", int(bool(plan.broken)))

    def _count(self, name: str, times: int = 1) -> None:
        if times:
            self.reached[name] = self.reached.get(name, 0) + times


def missing(reached: dict[str, int]) -> list[str]:
    """Return the required situations that were not reached."""
    return [name for name in REQUIRED if not reached.get(name)]
