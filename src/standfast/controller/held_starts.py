"""Starts that are held back: until the cloud is ready, or until a lost host has stopped its services.

The start of a failover IP is held back until OpenStack is ready for it: in modes fenced and exclusive, or where it is used.

    fenced           the address is blocked at the ports of all lost nodes
    exclusive        the address is a fixed one of the starting node's port
    any              nobody else in the cloud has the address

Owns: which starts wait, for how long, and what is reported meanwhile. Does not own: what is done in the cloud, the graph.

    a start comes    the cloud is ready: it goes on    else: it is HELD, and counts as under way
    the cloud says   ready: the held starts go on
    the plan changes what is held is given back to the coordinator, which plans again
    HOLD_US passed   given back, with an error that says why and what to do; when the cloud confirms later, a plan is asked for

Nothing else ever lets such a start pass: with the API away the address stays down, which is what these modes are chosen for. A
node that was fenced by a device, that left in order, or of which a person said that it is off (crm node clearstate), is not lost.
Invariants (`check`): at most HELD_MAX starts are held; each belongs to the graph in flight.

The start of a service is held back until a host that was lost has had the time to stop it, and while this host is cut off.

The cluster layer says how long a host that is only cut off may take to notice that, and to stop what it runs
(ViewInstalled.stopping_until_us). Without fencing nobody can know more. An address does not wait: whoever takes it asks first.

Nothing waits so for a host that goes on, with `no-quorum-policy=ignore` or `freeze`, or as one of two with `two_node`.

A host without a carrier reaches no client, and what it starts or promotes the others run already. A replica that promotes itself
there has a history of its own when its cable is in again, and has to be copied anew. So it takes nothing over, with any policy.

Nothing waits for a host that is known to be off: it was fenced, it left in order, or a person said so.

Owns: which starts wait, and their release. Does not own: that time, and who is cut off (engine/lost_nodes.py), the graph.
Invariant (`check`): a start is held only until that instant, or while this host is cut off, and belongs to the graph in flight.
"""

from __future__ import annotations

from lxml.etree import _Element as Element

from standfast.base.agent_names import FAILOVER_IP
from standfast.base.dataclass import dataclass
from standfast.base.effects import SetTimer
from standfast.base.ids import US_PER_S
from standfast.base.report import error, notice
from standfast.controller import cib_queries
from standfast.controller.coordinator import Coordinator, Feedback, PlanAgain, Start, StartReleased, StartWithdrawn
from standfast.controller.outgoing_messages import OutgoingMessages
from standfast.controller.present_managers import PresentManagers
from standfast.openstack.neutron_api import address
from standfast.openstack.openstack_effects import ClosedPorts, Owned, Taken
from standfast.openstack.wanted_addresses import lost
from standfast.scheduler.decision import Action, ActionKind

HOLD_US = 60 * US_PER_S
SLOW_US = 10 * US_PER_S
"""After this long the reason why a start still waits is logged."""
REPEAT_US = 600 * US_PER_S
HELD_MAX = 1_000


@dataclass(frozen=True, slots=True)
class _Held:
    """A start that waits."""

    start: Start
    address: str
    until_us: int


class CloudWait:
    """See the module."""

    def __init__(self, coordinator: Coordinator, out: OutgoingMessages) -> None:
        self._coordinator = coordinator
        self._out = out
        self._closed: frozenset[tuple[str, str]] = frozenset()
        self._owned: frozenset[tuple[str, str]] = frozenset()
        self._taken: dict[str, str] = {}
        self._why = ""
        self._held: dict[int, _Held] = {}
        self._since_us: dict[tuple[str, str], int] = {}
        self._told_us: dict[tuple[str, str], int] = {}
        self._owes_plan = False

    def said(self, event: ClosedPorts | Owned | Taken) -> None:
        """The cloud was asked."""
        if isinstance(event, Taken):
            self._taken = dict(event.addresses)
            return
        self._why = event.why
        if isinstance(event, ClosedPorts):
            self._closed = frozenset(event.done)
        else:
            self._owned = frozenset(event.owners)

    @property
    def starting(self) -> tuple[tuple[str, str], ...]:
        """(address, node) of what waits, also of what was given back: who is to have it."""
        return tuple(sorted(self._since_us))

    def holds(self, root: Element, start: Start) -> bool:
        """Whether a start has to wait; it is kept then, and given back by `look`."""
        action = start.action
        if action.operation != "start" or tuple(action.agent) != FAILOVER_IP or not cib_queries.cloud_mode(root):
            return False

        wanted = _address(action)
        waits_for = self._missing(root, wanted, action.node)
        if not wanted or not waits_for or len(self._held) >= HELD_MAX:
            return waits_for != ""

        now_us = self._out.now.us
        for other in [key for key in self._since_us if key[0] == wanted and key[1] != action.node]:
            del self._since_us[other]
        if (wanted, action.node) not in self._since_us:
            self._since_us[wanted, action.node] = now_us
            what = f"{action.resource} waits until OpenStack {waits_for}"
            self._out.log(notice("openstack.held", what, f"openstack-mode is {cib_queries.cloud_mode(root)}"))

        self._owes_plan = False
        self._held[action.id] = _Held(start, wanted, now_us + HOLD_US)
        self._arm()
        return True

    def look(self, root: Element) -> tuple[Feedback, ...]:
        """What may go on now, and what is given back. Called after whatever happened."""
        if not (self._held or self._since_us or self._closed or self._owned or self._taken):
            return ()
        self._forget(root)
        if self._owes_plan and not self._since_us:
            self._owes_plan = False
            return (PlanAgain("OpenStack is ready for what waited for it"),)

        out: list[Feedback] = []
        for key, held in list(self._held.items()):
            if not self._coordinator.owns(held.start.key):
                del self._held[key]
            elif not self._missing(root, held.address, held.start.action.node):
                del self._held[key]
                out.append(StartReleased(held.start))
            elif self._coordinator.is_ending or self._out.now.us >= held.until_us:
                del self._held[key]
                self._owes_plan = not self._coordinator.is_ending
                reason = f"{held.start.action.resource} cannot be started yet: it waits for OpenStack"
                out.append(StartWithdrawn(key, reason))
            self._tell_slow(root, held)

        self._arm()
        return tuple(out)

    def check(self) -> None:
        """Assert the invariants."""
        assert len(self._held) <= HELD_MAX
        assert all(key == held.start.action.id for key, held in self._held.items())

    def _missing(self, root: Element, wanted: str, node: str) -> str:
        """What the cloud has still to do before the address may start on a node, "" for nothing."""
        mode = cib_queries.cloud_mode(root)
        if mode == "exclusive" and (wanted, node) not in self._owned:
            return f"shows {wanted} as an address of {node}'s port"
        open_nodes = [name for name in sorted(lost(root)) if (name, wanted) not in self._closed] if mode == "fenced" else []
        if open_nodes:
            return f"lets {wanted} through no more on {', '.join(open_nodes)}, which is lost"
        return f"has {wanted} free: {self._taken[wanted]}" if mode and wanted in self._taken else ""

    def _forget(self, root: Element) -> None:
        """A blocked address counts until the node is back; an owned one while the mode is exclusive."""
        mode = cib_queries.cloud_mode(root)
        gone = lost(root) if mode == "fenced" else frozenset()
        self._closed = frozenset(pair for pair in self._closed if pair[0] in gone)
        self._owned = self._owned if mode == "exclusive" else frozenset()
        for wanted, node in [pair for pair in self._since_us if not self._missing(root, *pair)]:
            del self._since_us[wanted, node]
            self._told_us.pop((wanted, node), None)

    def _tell_slow(self, root: Element, held: _Held) -> None:
        key, now_us = (held.address, held.start.action.node), self._out.now.us
        since_us = self._since_us.get(key, now_us)
        if now_us < since_us + SLOW_US or now_us < self._told_us.get(key, now_us - REPEAT_US) + REPEAT_US:
            return
        self._told_us[key] = now_us
        what = f"{held.start.action.resource} is not started: it waits until OpenStack {self._missing(root, *key)}"
        nodes = sorted(lost(root))
        known = f"when you know that {nodes[0]} is off: crm node clearstate {nodes[0]}; or: " if nodes else ""
        remedy = f"{known}crm configure property openstack-mode=pairs"
        if held.address in self._taken:
            remedy = f"crm resource param {held.start.action.resource} set ip ANOTHER, or free the address: crm openstack doctor"
        self._out.log(error("openstack.not-started", what, self._why or "there is no answer yet", remedy))

    def _arm(self) -> None:
        times = [held.until_us for held in self._held.values()]
        keys = [(held.address, held.start.action.node) for held in self._held.values()]
        times += [self._since_us[key] + SLOW_US for key in keys if key in self._since_us and key not in self._told_us]
        if times:
            self._out.add(SetTimer(max(self._out.now.us, min(times)), "cloud-wait"))


def _address(action: Action) -> str:
    try:
        return address(dict(action.attributes).get("ip", "").partition("/")[0])
    except ValueError:
        return ""


# ---- wait for stops --------------------------------------------------------------------------------------------------


HELD = ("start", "promote")
MEETING_US = 5 * US_PER_S
"""So long at most a host that hears others again waits for the view with them, where all is planned anew."""

TWO_NODE = "2Node"


class StopWait:
    """See the module."""

    def __init__(self, coordinator: Coordinator, managers: PresentManagers, out: OutgoingMessages) -> None:
        self._coordinator = coordinator
        self._managers = managers
        self._out = out
        self._held: dict[int, Start] = {}
        self.until_us = 0
        self._is_cut_off = False
        self._meeting_until_us = 0

    def installed(self, until_us: int) -> None:
        """A view begins; until then a lost host may still stop what it ran."""
        self.until_us, self._meeting_until_us = until_us, 0

    def cut_off_is(self, *, is_cut_off: bool) -> None:
        """Whether this host reaches nobody. When that ends, it is mostly about to meet those who run what is held here."""
        if self._is_cut_off and not is_cut_off:
            self._meeting_until_us = self._out.now.us + MEETING_US
            if self._held:
                self._out.add(SetTimer(self._meeting_until_us, "stop-wait"))
        self._is_cut_off = is_cut_off

    @property
    def _is_out(self) -> bool:
        return self._is_cut_off or self._out.now.us < self._meeting_until_us

    def holds(self, root: Element, start: Start) -> bool:
        """Whether a start has to wait; it is kept then, and given back by `look`."""
        is_early = self._out.now.us < self.until_us and not self._goes_on(root)
        if not (is_early or self._is_out) or not _is_service(start.action) or not self._misses_somebody(root):
            return False
        self._held[start.action.id] = start
        if not self._is_cut_off:
            self._out.add(SetTimer(max(self.until_us, self._meeting_until_us), "stop-wait"))
        return True

    def look(self) -> tuple[Feedback, ...]:
        """What may go on now, and what is not wanted any more. Called after whatever happened."""
        out: list[Feedback] = []
        for number, start in list(self._held.items()):
            if not self._coordinator.owns(start.key):
                del self._held[number]
            elif self._coordinator.is_ending:
                del self._held[number]
                out.append(StartWithdrawn(number, f"{start.action.resource} is planned anew before it has started"))
            elif self._out.now.us >= self.until_us and not self._is_out:
                del self._held[number]
                out.append(StartReleased(start))
        return tuple(out)

    def check(self) -> None:
        """Assert the invariant."""
        assert all(number == start.action.id for number, start in self._held.items())
        assert not self._held or self._is_cut_off or max(self.until_us, self._meeting_until_us) > 0

    def _goes_on(self, root: Element) -> bool:
        """Whether a host that is missing, and up, stops nothing."""
        quorum = self._managers.quorum
        return quorum is None or TWO_NODE in quorum.flags or cib_queries.goes_on_without_quorum(root)

    def _misses_somebody(self, root: Element) -> bool:
        """Whether a host that is missing may be up."""
        view = self._managers.view
        missing = [node for node, _ in cib_queries.nodes(root) if view is not None and node not in view.members]
        return any(cib_queries.expected(root, node) == "member" for node in missing)


def _is_service(action: Action) -> bool:
    """A device that fences is needed at once, and may run anywhere."""
    is_start = action.kind is ActionKind.RSC_OP and action.operation in HELD
    return is_start and tuple(action.agent) != FAILOVER_IP and action.agent[0] != "stonith"
