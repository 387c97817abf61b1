"""Derives this host's state in keepalived's terms from what the cluster does, and queues the commands for each change.

    FAULT    a tracked check without a weight fails here
    MASTER   otherwise, if the followed resource runs here
    BACKUP   otherwise, and on the way from FAULT to MASTER
    STOP     the notify resource itself stops

Each host publishes its state as a node attribute. From the others' states it learns two things that keepalived learns from
adverts: that another host was MASTER at the same time, and for how long it has outranked the MASTER.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import NamedTuple

from standfast.agents.local_resources import Presence
from standfast.agents.notify import commands
from standfast.agents.notify.command_queue import CommandQueue
from standfast.agents.notify.parameters import CLAIM_ATTRIBUTE_SUFFIX, NotifyParameters, State, limit_priority
from standfast.base.ids import US_PER_MS, US_PER_S

ROUTING_REPAIR_INTERVAL_S = 2
"""How often the MASTER restores routes that have gone unreported, as IPv4 routes do with their link or source address."""

ROUTING_WATCH_INTERVAL_US_MIN = US_PER_S
"""The least time between two waits for a deleted route or rule, because a routing daemon may delete routes all the time."""

_PUBLISHED_STATE_PATTERN = re.compile(r"(MASTER|BACKUP|FAULT|STOP)/(\d{1,3})/(\d{1,20})", re.ASCII)


class PublishedState(NamedTuple):
    """What a host tells the others, as STATE/PRIORITY/TERM.

    The state stays MASTER until the scripts of the next state have run. `term` identifies the last time that the host became
    MASTER, and is 0 if it never did. Terms are only compared for equality.
    """

    state: State
    priority: int
    term: int

    def __str__(self) -> str:
        return f"{self.state}/{self.priority}/{self.term}"

    @staticmethod
    def parse(text: str) -> PublishedState | None:
        found = _PUBLISHED_STATE_PATTERN.fullmatch(text)
        return None if found is None else PublishedState(State(found[1]), int(found[2]), int(found[3]))


class Surroundings(NamedTuple):
    """What a host's state depends on: the followed resource, this host's check results, and the other hosts' states."""

    presence: Presence
    verdicts: Mapping[str, str]
    peers: Mapping[str, PublishedState]


class HostState:
    """The state of this host for one notify resource.

    Invariants: scripts are queued in the order of the states, and STOP is the last state. When one MASTER remains after a
    split, its scripts run after those of every other host that was MASTER.
    """

    def __init__(self, parameters: NotifyParameters) -> None:
        self.parameters = parameters
        self.queue = CommandQueue()
        self.state: State | None = None
        self._priority = parameters.priority
        self._term = 0
        self._is_stepping_down = False
        self._peer_terms: dict[str, int] = {}
        self._superseded_terms: dict[str, int] = {}
        """The terms of the other hosts that were known when the MASTER scripts were last queued here."""
        self._outranks_master_since_us: int | None = None
        self._backup_scripts_ended_us: int | None = None
        self._has_master = False
        self._repair_due_us = 0
        self._has_added_routing = False
        self._watch_run: int | None = None
        self._next_watch_us = 0

    def update(self, now_us: int, seen: Surroundings) -> None:
        """Change the state if necessary, and queue the commands that are due."""
        if self.state is State.STOP:
            return
        tracks = self.parameters.tracks
        weights = sum(track.weight for track in tracks if seen.verdicts.get(track.attribute) == track.value)
        self._priority = limit_priority(self.parameters.priority, weights)
        self._peer_terms |= {node: peer.term for node, peer in seen.peers.items() if peer.term}
        self._observe_masters(now_us, [peer.priority for peer in seen.peers.values() if peer.state is State.MASTER])

        wanted = self._wanted_state(seen)
        if wanted is State.MASTER and self.state is None and seen.presence is Presence.FOUND:
            # keepalived or an earlier manager has already run the scripts, and running them again may restart a service.
            self.state = State.MASTER
            self._begin_term(now_us)
        elif wanted is not None and wanted is not self.state:
            self.queue.failures.clear()
            if self.state is State.FAULT and wanted is State.MASTER:
                self._enter(now_us, State.BACKUP)
            self._enter(now_us, wanted)
        if self.state is State.MASTER:
            self._stay_master(now_us)

    def reload(self, now_us: int, parameters: NotifyParameters) -> None:
        """Take new parameters. A MASTER removes the routes and rules that they lack, and adds the new ones."""
        if self.state is State.MASTER:
            routes = tuple(route for route in self.parameters.routes if route not in parameters.routes)
            rules = tuple(rule for rule in self.parameters.rules if rule not in parameters.rules)
            self.queue.add(commands.remove_routing(routes, rules))
            self._repair_due_us, self._has_added_routing = now_us, False
        self.parameters = parameters

    def begin_routing_watch(self, now_us: int, run: int) -> bool:
        """Return True if a process with the number `run` must now begin to wait for a deleted route or rule."""
        has_routing = self.state is State.MASTER and bool(self.parameters.routes or self.parameters.rules)
        if not has_routing or self._watch_run is not None or now_us < self._next_watch_us:
            return False
        self._watch_run, self._next_watch_us = run, now_us + ROUTING_WATCH_INTERVAL_US_MIN
        return True

    def end_routing_watch(self, now_us: int, run: int) -> None:
        """Have the routes and rules restored at once, if `run` is the process that has waited for a deletion."""
        if run == self._watch_run:
            self._watch_run, self._repair_due_us = None, now_us

    def stop(self, now_us: int) -> None:
        self._enter(now_us, State.STOP)

    def attributes(self, now_us: int) -> dict[str, str]:
        """Return the node attributes to publish, by name."""
        self._is_stepping_down &= not self.queue.is_idle
        state = State.MASTER if self._is_stepping_down else self.state
        name = self.parameters.attribute
        found = {} if state is None else {name: str(PublishedState(state, self._priority, self._term))}
        if self.state is State.BACKUP and self.queue.is_idle and self._backup_scripts_ended_us is None:
            self._backup_scripts_ended_us = now_us
        if self.parameters.limits_preemption or self.parameters.has_backup_scripts:
            found[name + CLAIM_ATTRIBUTE_SUFFIX] = str(int(self._may_claim(now_us)))
        return found

    def _wanted_state(self, seen: Surroundings) -> State | None:
        """Return the state that the host should be in, or None while a probe or the first result of a check is missing."""
        faults = [track for track in self.parameters.tracks if not track.weight]
        if any(seen.verdicts.get(track.attribute) == track.value for track in faults):
            return State.FAULT
        if seen.presence.is_running:
            return State.MASTER
        is_informed = seen.presence is Presence.STOPPED and all(track.attribute in seen.verdicts for track in faults)
        return State.BACKUP if is_informed or self.state is State.MASTER else None

    def _enter(self, now_us: int, state: State) -> None:
        if state is State.MASTER:
            self._begin_term(now_us)
            self._has_added_routing = False
            self._add_routing(now_us)
        elif self.state is State.MASTER:
            self._is_stepping_down = True
            self.queue.add(commands.remove_routing(self.parameters.routes, self.parameters.rules))
        self.state = state
        self._backup_scripts_ended_us = None
        self.queue.add(commands.scripts_for_state(self.parameters, state, self._priority))

    def _begin_term(self, now_us: int) -> None:
        self._term = max(now_us, self._term + 1)
        self._superseded_terms = dict(self._peer_terms)

    def _stay_master(self, now_us: int) -> None:
        if self._peer_terms != self._superseded_terms and not self._has_master:
            # Another host was MASTER after this one, and has finished its scripts. They may have told a provider to route to it.
            self._begin_term(now_us)
            self.queue.add(commands.scripts_after_split(self.parameters, self._priority))
        if now_us >= self._repair_due_us and self.queue.is_idle:
            self._add_routing(now_us)

    def _add_routing(self, now_us: int) -> None:
        self._repair_due_us = now_us + ROUTING_REPAIR_INTERVAL_S * US_PER_S
        self.queue.add(commands.add_routing(self.parameters, is_repair=self._has_added_routing))
        self._has_added_routing = True

    def _observe_masters(self, now_us: int, priorities: list[int]) -> None:
        self._has_master = bool(priorities)
        if self.state is not State.BACKUP or not priorities or self._priority <= max(priorities):
            self._outranks_master_since_us = None
        elif self._outranks_master_since_us is None:
            self._outranks_master_since_us = now_us

    def _is_settling(self, now_us: int) -> bool:
        """Return True if the scripts for BACKUP have not had their time beside a living MASTER yet.

        Such scripts often make a returning host copy the MASTER's data. Preempting at once would promote an empty replica.
        """
        if self.state is State.MASTER or not self._has_master or not self.parameters.has_backup_scripts:
            return False
        ended_us = self._backup_scripts_ended_us
        return ended_us is None or now_us < ended_us + self.parameters.settling_ms * US_PER_MS

    def _may_claim(self, now_us: int) -> bool:
        """Return True if the host's priority counts, and False while its scripts, `nopreempt` or `preempt_delay` hold it back."""
        if self._is_settling(now_us):
            return False
        if not self.parameters.limits_preemption:
            return True
        if self.state is not State.BACKUP:
            return self.state is State.MASTER
        if not self._has_master:
            return True
        if self.parameters.is_nopreempt or self._outranks_master_since_us is None:
            return False
        return now_us - self._outranks_master_since_us >= self.parameters.preempt_delay_ms * US_PER_MS
