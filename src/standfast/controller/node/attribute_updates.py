"""Private and dampened node attributes, as Pacemaker's attribute manager keeps them (attrd_updater(8)).

A private attribute is a note between agents. Rules do not see it, and changing it causes no new plan.

A dampened value takes effect only after no node has changed that attribute for the length of its delay. A short loss of a
gateway therefore moves nothing, and nodes that lose it together report that together. The delay belongs to the attribute
in the whole cluster. Every node stores it, and a joining node copies it, so it lasts as long as any node runs.

Both are stored with the node's transient attributes (compat/xml_text.py has the names), so they outlive a coordinator.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import NamedTuple

from lxml.etree import _Element as Element

from standfast.base.cib_values import parse_int_or_default
from standfast.base.effects import ControllerTimer, SetTimer
from standfast.base.ids import US_PER_MS, NodeId
from standfast.cib.change_format import Operation
from standfast.cib.replicated_cib import ReplicatedCib
from standfast.compat.xml_text import DELAY_PREFIX, PRIVATE_PREFIX, WAITING_DELETION, WAITING_PREFIX
from standfast.controller import cib_queries, status_records
from standfast.controller.outgoing_messages import OutgoingMessages
from standfast.controller.present_managers import PresentManagers

RETRY_US = 1000 * US_PER_MS
"""A due value is written again after this time, because a view change can discard the write."""


class AttributeUpdate(NamedTuple):
    """A request to set an attribute, or to delete it if `value` is None. If `delay_ms` is None, the previous delay applies."""

    name: str
    value: str | None
    delay_ms: int | None = None
    is_private: bool = False

    def with_known_delay(self, root: Element) -> AttributeUpdate:
        """Return this update with the delay that the cluster knows for the attribute, unless the update names its own."""
        return self if self.delay_ms is not None else self._replace(delay_ms=shared_delays_ms(root).get(self.name, 0))

    def operations_to_share_delay(self, root: Element, node: str, present: Iterable[NodeId]) -> Iterator[Operation]:
        """Yield the operations that give this update's delay to the other nodes that are `present` or have a delay for it."""
        key, wanted = DELAY_PREFIX + self.name, str(self.delay_ms) if self.delay_ms else None
        members = set(map(str, present))
        for state in () if self.is_private else root.iterfind("status/node_state"):
            other = state.get("id", "")
            stored = cib_queries.transient_attribute(root, other, key)
            if other != node and stored != wanted and (other in members or stored is not None):
                yield from status_records.replace_transient_attributes(other, state.get("uname", ""), {key: wanted})

    def changes_to(self, stored: Mapping[str, str]) -> dict[str, str | None]:
        """Return the entries that must change among a node's `stored` attributes. An attribute stays private or public."""
        private, waiting, delay = (prefix + self.name for prefix in (PRIVATE_PREFIX, WAITING_PREFIX, DELAY_PREFIX))
        delay_ms = self.delay_ms
        if private in stored or (self.is_private and self.name not in stored):
            wanted = {private: self.value}
        elif not delay_ms:
            wanted = {self.name: self.value, waiting: None, delay: None}
        elif waiting in stored or self.value != stored.get(self.name):
            wanted = {waiting: WAITING_DELETION if self.value is None else self.value, delay: str(delay_ms)}
        else:
            wanted = {delay: str(delay_ms)}
        return {key: value for key, value in wanted.items() if stored.get(key) != value}


def shared_delays_ms(root: Element) -> dict[str, int]:
    """Return the delay of each dampened attribute, by its name."""
    pairs = root.xpath("status/node_state/transient_attributes/*/nvpair[starts-with(@name, $it)]", it=DELAY_PREFIX)
    return {pair.get("name").removeprefix(DELAY_PREFIX): parse_int_or_default(pair.get("value"), 0) for pair in pairs}


class _WaitingValue(NamedTuple):
    node: str
    node_name: str
    value: str
    delay_ms: int


class Dampener:
    """Puts dampened values into effect when their delay has passed.

    Every node keeps the timers, so that the loss of a node does not prolong a delay. The first present node writes the values.

    Invariant: there is one deadline for each attribute that has a waiting value in the CIB.
    """

    def __init__(self, managers: PresentManagers, replica: ReplicatedCib, out: OutgoingMessages) -> None:
        self._managers = managers
        self._replica = replica
        self._out = out
        self._waiting: dict[str, list[_WaitingValue]] = {}
        self._due_us: dict[str, int] = {}
        self._copied_at_sync_us: int | None = None

    def update(self) -> None:
        """Restart the delay of each attribute that has a new waiting value, and write the values that are due."""
        now_us = self._out.now.us
        if self._replica.is_synced and self._copied_at_sync_us != self._managers.since_us:
            self._copied_at_sync_us = self._managers.since_us
            self._copy_delays()
        before, self._waiting = self._waiting, self._read_waiting_values()
        self._due_us = {name: self._due_us.get(name, now_us) for name in self._waiting}
        for name, values in self._waiting.items():
            if not set(values) <= set(before.get(name, ())):
                self._due_us[name] = now_us + max(each.delay_ms for each in values) * US_PER_MS
            elif self._due_us[name] <= now_us:
                self._due_us[name] = now_us + RETRY_US
                self._write(name, values)
        if self._due_us:
            self._out.add(SetTimer(min(self._due_us.values()), ControllerTimer.DAMPENING))

    def _copy_delays(self) -> None:
        """Store the cluster's delays for this node too, after the members have agreed on a CIB."""
        local = self._managers.local
        delays = {DELAY_PREFIX + name: str(delay_ms) for name, delay_ms in shared_delays_ms(self._replica.cib.root).items()}
        if delays:
            self._out.propose(tuple(status_records.replace_transient_attributes(local, self._managers.name(local), delays)))

    def _read_waiting_values(self) -> dict[str, list[_WaitingValue]]:
        root = self._replica.cib.root
        found: dict[str, list[_WaitingValue]] = {}
        for state in root.xpath("status/node_state[transient_attributes/*/nvpair[starts-with(@name, $it)]]", it=WAITING_PREFIX):
            stored = cib_queries.transient_attributes(root, state.get("id"))
            for name in (key.removeprefix(WAITING_PREFIX) for key in stored if key.startswith(WAITING_PREFIX)):
                # The tool of an older release stores no delay, because it applies the value itself.
                if (delay_ms := parse_int_or_default(stored.get(DELAY_PREFIX + name), 0)) > 0:
                    value = _WaitingValue(state.get("id"), state.get("uname", ""), stored[WAITING_PREFIX + name], delay_ms)
                    found.setdefault(name, []).append(value)
        return found

    def _write(self, name: str, values: list[_WaitingValue]) -> None:
        if self._managers.present_node_ids[:1] != (self._managers.local,):
            return
        changes: list[Operation] = []
        for node, node_name, value, _ in values:
            wanted = None if value == WAITING_DELETION else value
            if wanted != cib_queries.transient_attribute(self._replica.cib.root, node, name):
                changes += status_records.replace_transient_attributes(node, node_name, {name: wanted})
        # A newer value may arrive before this change does, and must keep waiting.
        done = (status_records.delete_transient_attribute(each.node, WAITING_PREFIX + name, each.value) for each in values)
        self._out.propose((*changes, *done), expected=not changes)
