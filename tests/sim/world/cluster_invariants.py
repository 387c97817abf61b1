"""The safety invariants of a cluster of whole nodes, checked after every event.

Owns: which host answers clients for the address (S1), which host must keep the address (S13), acknowledged changes (S5, S15),
a host's own attributes (S19), services (S6, S8, S17), a single coordinator (S7), refusals (S12), messages to older releases
(S14), writers of a shared disk (S16), timers (S18), fencing (S20).
Does not own: message order, views, quorum and the membership confirmation (engine_invariants.py: S2, S3, S4).

S1 is checked on the network segment. Two kernels that answer one client at the same time are an overlap, whatever the nodes
believe. Only the overlaps listed in docs/failover-ip.md are allowed, for the time given there (`_allowed_us`).
"""

from __future__ import annotations

import hashlib
from dataclasses import field
from typing import TYPE_CHECKING, Any

from standfast.base.dataclass import dataclass
from standfast.base.effects import SetTimer
from standfast.base.ids import US_PER_MS, US_PER_S, NodeId
from standfast.base.releases import LOWEST_PROTOCOL_LEVEL, NEWEST_PROTOCOL_LEVEL
from standfast.base.report import Refused
from standfast.base.side_messages import MANAGER_MESSAGE_PREFIX
from standfast.cib.cib_document import Cib, Version, compact_xml, parse_xml
from standfast.cib.journal import recover_newest_record
from standfast.controller import cib_queries, manager_messages
from standfast.controller.node.keeper_policy import address_keeper_settings
from standfast.engine.embedded.engine_settings import FULL_TOKEN_TIMEOUT_PROTOCOL_LEVEL
from standfast.engine.engine_contract import BroadcastDelivered, ClientAbsent, ClientEvent, ViewId, ViewInstalled
from standfast.sim.cluster.simulated_kernel import ADDRESS, DiskFault
from standfast.sim.cluster.simulated_processes import FULL_CPU_PER_MILLE, AgentProcess
from standfast.sim.simulated_engine import EngineHost
from tests.sim.world.checked_host import CheckedHost
from tests.sim.world.engine_invariants import EngineInvariants, EngineLife, InvariantViolated
from tests.sim.world.simulated_people import SCORE, SERVICE, Mark, SimulatedPeople

if TYPE_CHECKING:
    from tests.sim.world.checked_cluster import CheckedCluster

Json = dict[str, Any]

Place = tuple[ViewId, int]
"""A manager's position in the message stream: a view, and how many messages of that view it has read."""

CONFIRMATION_US = 1_850 * US_PER_MS
"""The longest time that a membership confirmation stays valid after the others have left the view, plus time to react."""

VOTED_US = 50 * US_PER_MS
"""Replaces CONFIRMATION_US with a quorum device. The node that wins the vote waits until the other's confirmation has expired."""

LEASE_US = 3_300 * US_PER_MS
"""The longest time that the kernel keeps an address that is not renewed: two seconds plus the kernel's own delay."""

STOOD_US = 4_150 * US_PER_MS
"""The longest remainder of confirmation and lease on a machine that was frozen together with its clock."""

HEAL_US = 6_000 * US_PER_MS
"""The deadline for one of two holders to yield after a partition heals. It usually takes under a second."""

REMEMBERED_US = 60 * US_PER_S
"""How long after its end a partition may still excuse two holders that do not share a view yet."""

RESTORE_US = 10 * US_PER_MS
"""A holder that restores a deleted address within this time continues an overlap, and does not begin a new one."""

FOR_EVER_US = 10**15


@dataclass(slots=True)
class Overlap:
    """A period in which two nodes answer one client. It violates S1 from `until_us` on."""

    since_us: int
    until_us: int
    apart_us: int = 0
    has_missed_end_of_maintenance: bool = False
    was_left_in_node_maintenance: bool = False
    was_made_by_hand: bool = False


@dataclass(slots=True)
class AgreedDocument:
    """The CIB that one incarnation of a manager has agreed to.

    It records whether the manager was last seen in sync, its highest version, and that version's digest. `is_new` means that
    users cannot have read this configuration yet.
    """

    was_synced: bool = False
    version: Version | None = None
    digest: str = ""
    is_new: bool = True


@dataclass(slots=True)
class Counts:
    """Counters of a run, for the reports and for reached_situations.py."""

    overlap_us: int = 0
    overlaps: int = 0
    takeovers: int = 0
    starts: int = 0
    acknowledged: int = 0
    refusals: int = 0
    agreements: int = 0
    looked_for: int = 0
    unconfirmed: int = 0
    holders: list[NodeId] = field(default_factory=list)


class ManagedEngineInvariants(EngineInvariants):
    """The engine invariants for real managers' payloads. Two quorate views are allowed once votes were set by hand."""

    _world: CheckedCluster

    def __init__(self, world: CheckedCluster) -> None:
        super().__init__(world)

    def has_clock_stood_still(self, host: EngineHost) -> bool:
        """Return True if the machine was recently frozen together with its clock."""
        return self._world.now_us - self._world.machines[host.id].thawed_us < STOOD_US + self._world.extra_lease_us

    def _no_two_quorate(self) -> None:
        if self._world.is_overridden:
            return
        try:
            super()._no_two_quorate()
        except InvariantViolated:
            if not self._has_minority_quorum_by_old_rules():
                raise
            self._world.is_overridden = True

    def _has_minority_quorum_by_old_rules(self) -> bool:
        """Return True if a view is quorate without a majority, in a cluster that still has a node of release 0.3.0.

        Such a node keeps no quorum history, so Corosync's flaw remains until it is upgraded (docs/protocol.md, "Limits").
        """
        world = self._world
        if not world.settings.quorum_option or min(map(world.newest_level, world.hosts)) >= FULL_TOKEN_TIMEOUT_PROTOCOL_LEVEL:
            return False
        views = [life.view for life in self.lives.values() if life.view and life.quorum and life.quorum.quorate]
        return any(2 * len(view.members) <= len(world.hosts) for view in views)

    def _once(self, host: EngineHost, life: EngineLife, sender: NodeId, payload: bytes) -> None:
        """Skip the check for duplicates. Managers number their messages, and one that is applied twice would show in the CIB."""


class ClusterInvariants:
    """Asserts what must hold in a cluster. Raises InvariantViolated at the first event that violates an invariant."""

    def __init__(self, world: CheckedCluster) -> None:
        self._world = world
        self.counts = Counts()
        self.overlaps: dict[tuple[int, NodeId, NodeId], Overlap] = {}
        self._hand_made_overlap_ended_us: dict[tuple[int, NodeId, NodeId], int] = {}
        self._deaf_us: dict[tuple[NodeId, NodeId], int] = {}
        self._is_deaf: dict[tuple[NodeId, NodeId], bool] = {}
        self._lossy_us = -FOR_EVER_US
        self._permanent_since_us: dict[NodeId, int] = {}
        self._stopped_in_node_maintenance: set[NodeId] = set()
        self._holders_left_by_maintenance: set[tuple[NodeId, NodeId]] = set()
        self._nodes_with_unmanaged_address: set[NodeId] = set()
        self._maintenance_ended_us: dict[NodeId, int] = {}
        self._known: dict[NodeId, AgreedDocument] = {}
        self._digests: dict[tuple[ViewId, Version], str] = {}
        self._read: dict[tuple[NodeId, int, int], bytes] = {}
        self._read_without_disk: dict[NodeId, list[tuple[int, int]]] = {}
        self._read_to: dict[NodeId, Place] = {}
        self._member_since_us: dict[NodeId, dict[NodeId, int]] = {}  # For each manager: when it read that each member had joined.
        self._acknowledged: dict[str, Place] = {}
        # For each change: the nodes that still had it when a disk was replaced.
        self._remaining_copies: dict[str, set[NodeId]] = {}
        self.by_hand: dict[NodeId, None] = {}
        self.is_forgiving_disks = False
        self._nodes_that_met_peers: set[NodeId] = set()
        self._emptied: dict[NodeId, None] = {}
        self.false_confirmations: dict[NodeId, None] = {}

    @property
    def _pairs(self) -> list[tuple[NodeId, NodeId]]:
        nodes = tuple(self._world.machines)
        return [(a, b) for i, a in enumerate(nodes) for b in nodes[i + 1 :]]

    # ---- S1 ---------------------------------------------------------------------------------------------------------

    def segment_changed(self) -> None:
        """Recheck which host answers which client, after an address or a link has changed."""
        world, segment = self._world, self._world.segment
        now_us = world.now_us
        nodes = tuple(world.machines)
        if segment.loss:
            self._lossy_us = now_us
        for pair in self._pairs:
            self._record_holders_left_by_maintenance(*pair)
            is_deaf = self._is_cut_between(*pair)
            if is_deaf or self._is_deaf.get(pair):
                self._deaf_us[pair] = now_us  # The cut has lasted at least until now.
            self._is_deaf[pair] = is_deaf

        holders = [n for n in nodes if ADDRESS in world.machines[n].kernel.held]
        if holders != self.counts.holders:
            self.counts.takeovers += bool([n for n in holders if n not in self.counts.holders])
            self.counts.holders = holders
            world.say(NodeId(0), "address: " + (" ".join(f"n{n}" for n in holders) or "nobody"))

        found: dict[tuple[int, NodeId, NodeId], None] = {}
        if len(holders) > 1:
            for client in segment.clients:
                there = segment.answering_nodes(client, ADDRESS)
                found.update({(client, a, b): None for i, a in enumerate(there) for b in there[i + 1 :]})

        for key in [key for key in self.overlaps if key not in found]:
            over = self.overlaps.pop(key)
            self.counts.overlap_us = max(self.counts.overlap_us, now_us - over.since_us)
            if over.was_made_by_hand:
                self._hand_made_overlap_ended_us[key] = now_us

        for key in found:
            if key not in self.overlaps:
                self.counts.overlaps += 1
                is_restored = now_us - self._hand_made_overlap_ended_us.get(key, -FOR_EVER_US) <= RESTORE_US
                self.overlaps[key] = Overlap(now_us, 0, was_made_by_hand=is_restored)
                world.say(NodeId(0), f"two answer client {key[0]}: n{key[1]} n{key[2]}")
            self._judge(key)

    def is_overlap_left_from_maintenance(self, client: int) -> bool:
        """Return True if several hosts answer `client`, only because a holder that is cut off missed the end of maintenance."""
        overlaps = [over for key, over in self.overlaps.items() if key[0] == client]
        return bool(overlaps) and all(over.has_missed_end_of_maintenance and over.until_us == FOR_EVER_US for over in overlaps)

    def _judge(self, key: tuple[int, NodeId, NodeId]) -> None:
        over = self.overlaps.get(key)
        if over is None:
            return
        client, a, b = key
        now_us = self._world.now_us
        over.until_us = self._allowed_us(over, a, b)
        if now_us >= over.until_us:
            lasted_ms = (now_us - over.since_us) // US_PER_MS
            raise InvariantViolated(f"S1 at {now_us} us: n{a} and n{b} both answer client {client - 99} for {lasted_ms} ms")
        if over.until_us < FOR_EVER_US:
            self._world.at(over.until_us - now_us, lambda: self._judge(key))

    def _allowed_us(self, over: Overlap, a: NodeId, b: NodeId) -> int:
        """Return the time until which nodes `a` and `b` may overlap, by the table in docs/failover-ip.md.

        If no overlap is allowed, return the time at which it began.
        """
        world, since_us = self._world, over.since_us
        until_us = since_us
        may_be_unfenced = self._may_take_over_unfenced
        alone = world.goes_on_alone and may_be_unfenced
        # A node that may act alone takes over whichever nodes it cannot see, and the last holder may be one of them.
        pairs = [pair for pair in self._pairs if (a in pair or b in pair if alone else pair == (a, b))]
        is_deaf = any(self._is_cut_between(*pair) for pair in pairs)
        deaf_us = world.now_us if is_deaf else max(self._deaf_us.get(pair, -FOR_EVER_US) for pair in pairs)
        for node in (a, b):
            machine = world.machines[node]
            until_us = max(until_us, machine.thawed_us + STOOD_US if machine.thawed_us >= 0 else 0)
            if node in self.by_hand:
                over.was_made_by_hand = True
                return FOR_EVER_US

        # An administrator has added a second copy, and the first has no lease. Nothing can remove that before its node rejoins.
        if over.was_made_by_hand and self._permanent_since_us.keys() & {a, b} and not self._share_a_view(a, b):
            over.apart_us = world.now_us
            return world.now_us + US_PER_S
        if over.was_made_by_hand and over.apart_us:
            until_us = max(until_us, over.apart_us + HEAL_US)

        # A holder whose address has no lease keeps it while it is cut off. Its peers cannot tell it from a dead host.
        was_deaf = deaf_us > since_us - REMEMBERED_US
        over.has_missed_end_of_maintenance |= was_deaf and self._has_missed_end_of_maintenance(a, b)
        # The same holds for a node that was stopped in its own maintenance. It has left cleanly, so nobody fences it.
        over.was_left_in_node_maintenance |= was_deaf and not self._stopped_in_node_maintenance.isdisjoint((a, b))
        may_serve_apart = alone or over.was_left_in_node_maintenance or (over.has_missed_end_of_maintenance and may_be_unfenced)
        may_serve_apart |= (a, b) in self._holders_left_by_maintenance
        if may_serve_apart and is_deaf:
            return FOR_EVER_US
        if may_serve_apart:
            was_apart = was_deaf or self._lossy_us >= since_us - US_PER_S
            if was_apart and not self._share_a_view(a, b):
                over.apart_us = world.now_us  # The view in which one of the two yields is still to come.
                until_us = max(until_us, world.now_us + US_PER_S)
            until_us = max(until_us, deaf_us + HEAL_US, over.apart_us + HEAL_US)
        elif deaf_us >= since_us - US_PER_S:
            keepers = [world.machines[n].keeper for n in (a, b)]
            runs = all(each.keeper is not None and not each.is_paused for each in keepers)
            rest_us = VOTED_US if world.settings.qnetd else CONFIRMATION_US
            until_us = max(until_us, since_us + (rest_us if runs and not self._was_stopped(a, b) else LEASE_US))

        if self._lossy_us >= since_us - US_PER_S:
            until_us = max(until_us, self._lossy_us + HEAL_US if alone else since_us + LEASE_US)
        if until_us > since_us:  # The times above assume the default lease, and a long token lengthens the lease.
            until_us += world.extra_lease_us
        return until_us

    @property
    def _may_take_over_unfenced(self) -> bool:
        """With fencing, no node takes over before the holder is fenced, unless the device has reported a false success."""
        return not self._world.settings.fencing or self._world.switch.has_confirmed_falsely

    def _is_cut_between(self, a: NodeId, b: NodeId) -> bool:
        """Return True if two nodes cannot hear each other, in a way that may leave the address on both.

        A pulled cable normally removes the address, so it counts only for a holder that had no lease.
        """
        if (a, b) in self._holders_left_by_maintenance:
            return not self._world.segment.can_reach_each_other(a, b)
        return self._world.segment.is_cut_between(a, b)

    def _record_holders_left_by_maintenance(self, a: NodeId, b: NodeId) -> None:
        """Record that both nodes have the address because one of them was cut off while it had no lease.

        The cause must be recorded when it happens. That node may have its lease back before any client reaches both.
        """
        if any(ADDRESS not in self._world.machines[node].kernel.held for node in (a, b)):
            self._holders_left_by_maintenance.discard((a, b))
            return
        if self._world.segment.can_reach_each_other(a, b):
            return
        has_missed_end = self._may_take_over_unfenced and self._has_missed_end_of_maintenance(a, b)
        if has_missed_end or not self._stopped_in_node_maintenance.isdisjoint((a, b)):
            self._holders_left_by_maintenance.add((a, b))

    def _has_missed_end_of_maintenance(self, a: NodeId, b: NodeId) -> bool:
        """Return True if one node's address is still permanent, although maintenance has since ended on the other node.

        The first node may have heard of the maintenance up to a second later than the other one ended it.
        """
        for holder, other in ((a, b), (b, a)):
            since_us = self._permanent_since_us.get(holder)
            if since_us is not None and self._maintenance_ended_us.get(other, -FOR_EVER_US) >= since_us - US_PER_S:
                return True
        return False

    def _record_maintenance(self, node: NodeId, cib: Cib) -> None:
        if "vip" in (address_keeper_settings(cib.root).unmanaged or ()):
            self._nodes_with_unmanaged_address.add(node)
        elif node in self._nodes_with_unmanaged_address:
            self._nodes_with_unmanaged_address.remove(node)
            self._maintenance_ended_us[node] = self._world.now_us

    def _share_a_view(self, a: NodeId, b: NodeId) -> bool:
        lives = [self._world.checks.lives.get(node) for node in (a, b)]
        views = [life.view.id for life in lives if life is not None and life.view is not None]
        return len(views) == 2 and views[0] == views[1]

    def _was_stopped(self, a: NodeId, b: NodeId) -> bool:
        return any(self._world.now_us - self._world.machines[node].keeper.slept_us < LEASE_US for node in (a, b))

    def put(self, machine: CheckedHost, address: str) -> None:
        """Record that a node has added or renewed an address. An address that was added by hand now belongs to the node."""
        if address == ADDRESS:
            self.by_hand.pop(machine.id, None)
            held = machine.kernel.held.get(ADDRESS)
            if held is not None and held.ends_us is None:
                self._permanent_since_us[machine.id] = self._world.now_us
                if not machine.is_wanted and machine.id not in self._nodes_with_unmanaged_address:
                    self._stopped_in_node_maintenance.add(machine.id)
            else:
                self._stopped_in_node_maintenance.discard(machine.id)
                self._permanent_since_us.pop(machine.id, None)

    # ---- S13 --------------------------------------------------------------------------------------------------------

    def let_go(self, machine: CheckedHost, address: str, why: str) -> None:
        """Check S13 when an address is removed because a confirmation or renewal came too late.

        This must not happen on a node that was continuously confirmed as a member of a quorate view and whose
        processes run, however slowly.
        """
        life, host, now_us = self._world.checks.lives.get(machine.id), machine.host, self._world.now_us
        if address != ADDRESS or life is None or life.quorum is None or not life.quorum.quorate:
            return
        is_member = life.confirmed_until_us > now_us and now_us - max(life.confirmed_since_us, life.quorate_since_us) >= LEASE_US
        engine_answers = not host.is_paused and now_us - host.resumed_us >= LEASE_US
        answers = engine_answers and machine.has_run(LEASE_US, machine.keeper) and machine.has_run(LEASE_US)
        was_told = machine.is_stopping or machine.id in self.by_hand
        self._must(
            not is_member or not answers or was_told,
            machine,
            f"S13: in the majority and answering, it lets the address go: {why}",
        )

    # ---- processes ------------------------------------------------------------------------------------------------------

    def began(self, machine: CheckedHost) -> None:
        """Record that a manager process has started."""
        self._known[machine.id] = AgreedDocument()
        assert machine.node is not None
        recovered = machine.node.controller.cib.version
        for numbers in self._read_without_disk.pop(machine.id, ()):  # See the exception in the docstring of can_be_read.
            if numbers > (recovered.admin_epoch, recovered.epoch):
                self._read.pop((machine.id, *numbers), None)

    def ended(self, machine: CheckedHost) -> None:
        """Record that a manager process has ended."""
        self._known.pop(machine.id, None)

    def refused(self, machine: CheckedHost) -> None:
        """Check S12: a manager that cannot read its state refuses to start with a reason, and joins and starts nothing."""
        self.counts.refusals += 1
        self._must(bool(machine.refusal), machine, "S12: refused without a reason")

    # ---- S5, S7 -----------------------------------------------------------------------------------------------------

    def configured(self) -> None:
        """Hook that is called when the first configuration has been acknowledged. There is nothing to check."""

    def promises(self, machine: CheckedHost, answer: Json) -> bool:
        """Return True if a change that this manager acknowledges now is guaranteed to last.

        This is decided now, because a slow disk may delay the answer until another view.
        """
        node = machine.node
        if node is None or node.controller.managers.quorum is None or not node.controller.managers.quorum.quorate:
            return False  # without quorum nothing is guaranteed (cib/replicated_cib.py)
        if self._may_later_quorum_lack_all_members(machine):
            return False
        warned = [report["code"] for report in answer.get("reports", ())]
        self.counts.unconfirmed += "cib.unconfirmed" in warned
        return not warned

    def _may_later_quorum_lack_all_members(self, machine: CheckedHost) -> bool:
        """Return True if the nodes outside this node's view have a majority, counting the vote of a quorum device.

        They may later have quorum without the changes of this view. S15 still demands those changes once the node is back.
        """
        life = self._world.checks.lives.get(machine.id)
        if life is None or life.view is None:
            return False
        all_votes = len(self._world.machines) + int(self._world.settings.qnetd)
        return 2 * len(life.view.members) < all_votes

    def acknowledged(self, mark: Mark, version: str) -> None:
        """Record that a change was acknowledged to a user."""
        self.counts.acknowledged += 1
        if version and self._world.machines[mark.node].is_promise:
            self._acknowledged[mark.name] = self._read_to[mark.node]

    def heard(self, machine: CheckedHost, event: ClientEvent) -> None:
        """Record how far the manager has read, and check S14: an older release gets no message that it cannot read."""
        match event:
            case ViewInstalled(view):
                self._read_to[machine.id] = view.id, 0
                known = self._member_since_us.get(machine.id, {})
                self._member_since_us[machine.id] = {node: known.get(node, self._world.now_us) for node in view.members}
            case BroadcastDelivered(view_id, seq) | ClientAbsent(view_id, seq):
                self._read_to[machine.id] = view_id, seq
        level = machine.node.controller.identity.level if machine.node is not None else NEWEST_PROTOCOL_LEVEL
        if (
            level == NEWEST_PROTOCOL_LEVEL
            or not isinstance(event, BroadcastDelivered)
            or event.payload[:1] != MANAGER_MESSAGE_PREFIX
        ):
            return
        message = manager_messages.decode(event.payload[1:])
        parts = [type(each) for entry in message.all_attachments for each in (entry.order, entry.event)]
        is_old = all(manager_messages.MINIMUM_LEVEL.get(part, LOWEST_PROTOCOL_LEVEL) <= level for part in parts)
        self._must(is_old, machine, f"S14: sent to a manager of level {level}: {message}")

    def armed(self, machine: CheckedHost, timer: SetTimer, now_us: int) -> None:
        """Check S18: no timer is set in the past. Such a timer would be set again on every wake-up, in a busy loop."""
        self._must(timer.at_us >= now_us, machine, f"S18: the timer {timer.name} is set {now_us - timer.at_us} us in the past")

    def stepped(self, machine: CheckedHost) -> None:
        """Check S5 and S7 after each event of a Node."""
        node, known = machine.node, self._known.get(machine.id)
        if node is None or known is None:
            return

        controller = node.controller
        is_synced = controller.is_cib_synced
        if is_synced and not known.was_synced:
            if known.digest and controller.cib.version == known.version:
                same = controller.cib.digest() == known.digest
                self._must(same, machine, f"S5: version {known.version} has become another document")
            self._agreed(machine)
        elif known.was_synced and not is_synced and controller.cib.version == known.version:
            known.digest = controller.cib.digest()

        known.was_synced = is_synced
        if is_synced:
            version = controller.cib.version
            if version != known.version:
                self._must(known.version is None or version >= known.version, machine, f"S5: {version} after {known.version}")
                is_new_configuration = known.version is None or version.epoch != known.version.epoch
                if is_new_configuration and self._world.people.maintained:
                    self._record_maintenance(machine.id, controller.cib)
                known.is_new = known.is_new or is_new_configuration
                known.version, known.digest = version, ""
            if known.is_new and not machine.is_storing:
                known.is_new = False
                self.can_be_read(machine, controller.cib)

        if controller.is_coordinator:
            self._one_coordinator(machine)

    def _agreed(self, machine: CheckedHost) -> None:
        """Check S5 after the managers have agreed on the CIB again: it must contain every change acknowledged before it.

        A manager that was paused may finish an agreement long after its engine and the other nodes have left that view. The
        agreement is therefore judged by the view and the quorum that the manager has read.
        """
        assert machine.node is not None
        self.counts.agreements += 1
        controller = machine.node.controller
        if len(controller.managers.members) > 1:
            self._nodes_that_met_peers.add(machine.id)
        quorum = controller.managers.quorum
        if quorum is None or not quorum.quorate or self._world.goes_on_alone:
            return  # Both sides of a partition may continue, and give their changes the same version numbers.
        if not controller.has_enough_managers_for_cib_changes:
            return  # Too few managers to have every change. Their CIB is replaced when the others are back.

        here = self._read_to[machine.id]
        version, digest = controller.cib.version, controller.cib.digest()
        first = self._digests.setdefault((here[0], version), digest)
        self._must(first == digest or self.is_forgiving_disks, machine, f"S5: version {version} is another document here")
        if self._acknowledged and not self.is_forgiving_disks:
            there = _mark_names(controller.cib)
            self.counts.looked_for += 1
            lost = [name for name, place in self._acknowledged.items() if name not in there and not _is_yet_to_come(place, here)]
            managers = {node for node in controller.managers.members if self._world.machines[node].node is not None}
            lost = [name for name in lost if managers & self._remaining_copies.get(name, managers)]
            self._must(not lost, machine, f"S5: acknowledged, and not in {version}: {', '.join(lost)}")

    def can_be_read(self, machine: CheckedHost, cib: Cib) -> None:
        """Check S5: on one host, an epoch always means the same configuration, whatever happens to the host's processes.

        Users' drafts are compared by epoch. Hosts that were partitioned may each have their own epoch with the same
        number (docs/adr/0007). Any two majorities share a host, so the rule holds for the whole cluster once enough
        journals have the epoch.

        There is one exception: an epoch that was first read while the disk had failed. It is forgotten if the manager ends
        before its journal has caught up. The next manager finds no trace of that epoch on disk, so it cannot avoid reusing the
        number. Only refusing all changes without a disk would prevent that, and the node should keep serving (docs/adr/0007).
        """
        version = cib.version
        text = hashlib.sha256(compact_xml(cib.configuration)).digest()
        if machine.disk.has_failed and (machine.id, version.admin_epoch, version.epoch) not in self._read:
            self._read_without_disk.setdefault(machine.id, []).append((version.admin_epoch, version.epoch))
        first = self._read.setdefault((machine.id, version.admin_epoch, version.epoch), text)
        is_free = self.is_forgiving_disks or self._world.settings.mixed
        self._must(first == text or is_free, machine, f"S5: epoch {version.epoch} was another configuration on this host")

    def _one_coordinator(self, machine: CheckedHost) -> None:
        """Check S7: of two nodes that have read the same messages of one view, at most one is the coordinator."""
        lives = self._world.checks.lives
        mine = lives.get(machine.id)
        if mine is None or mine.view is None or mine.seq is None:
            return
        for node, other in self._world.machines.items():
            theirs = lives.get(node)
            if node == machine.id or other.node is None or theirs is None or theirs.view is None:
                continue
            if (
                other.is_paused
                or theirs.view.id != mine.view.id
                or theirs.seq != mine.seq
                or other.is_behind
                or machine.is_behind
            ):
                continue
            self._must(not other.node.controller.is_coordinator, machine, f"S7: it coordinates, and so does n{node}")

    def disk_replaced(self, node: NodeId) -> None:
        """Record that the node's journal is gone, or was replaced by an old one.

        The guarantees assume that a synced write survives (docs/protocol.md). A change that was confirmed earlier may now be on
        too few disks, or on none. S5 still demands it of every agreement in which a node with a remaining copy takes part.
        """
        self._emptied[node] = None
        saved = {each: _mark_names_on_disk(machine) for each, machine in self._world.machines.items()}
        for name in self._acknowledged:
            self._remaining_copies[name] = {each for each, names in saved.items() if name in names}
        self._read = {known: text for known, text in self._read.items() if known[0] != node}

    def on_cib_dropped(self, machine: CheckedHost, xml: bytes) -> None:
        """Record that a node has saved its CIB to a file, because another one replaces it.

        That satisfies S15 only if the node has never shared a configuration, so that no merge is possible (docs/operations.md).
        """
        if machine.id not in self._nodes_that_met_peers:
            self._world.people.on_configuration_set_aside(parse_xml(xml, "dropped CIB"))

    def all_is_there(self, core: tuple[NodeId, ...], people: SimulatedPeople) -> None:
        """Check S15: no acknowledged change is silently lost, whatever was frozen, cut off or killed.

        Each change acknowledged on a node of `core` must be in the final configuration, or be recorded as the loser of a merge
        conflict. The first resource must still exist, too.
        """
        if self.is_forgiving_disks:
            return
        machine = self._world.machines[core[0]]
        assert machine.node is not None
        root, kept = machine.node.controller.cib.root, [node for node in core if node not in self._emptied]
        lost = people.lost(root, kept)
        self._must(not lost, machine, f"S15: answered with success, and lost without a word: {', '.join(lost)}")
        is_there = root.find(f".//primitive[@id='{people.first_resource}']") is not None
        self._must(
            is_there or not kept or not people.is_configured, machine, f"S15: the resource {people.first_resource} is gone"
        )
        for node in core:  # Only nodes whose manager has not restarted since it set the attribute are checked.
            if people.scored.get(node, self) is self._world.machines[node].node:
                is_there = SCORE in cib_queries.transient_attributes(root, node)
                self._must(is_there, machine, f"S19: the attributes of n{node}, which its agents set there, are gone")

    # ---- S6, S8 -----------------------------------------------------------------------------------------------------

    def overlapped(self, machine: CheckedHost, one: AgentProcess, other: AgentProcess) -> None:
        """Report a violation of S8: two agents run for one service at the same time."""
        raise InvariantViolated(f"n{machine.id}: S8: {one.action} of {one.resource} while {other.action} runs")

    def access_given(self, node: NodeId) -> None:
        """Check S16: a node that regains disk access does not run a service that has meanwhile started elsewhere."""
        writers = [
            other
            for other, machine in self._world.machines.items()
            if machine.agents.running.get(SERVICE) and other not in self._world.switch.cut_off
        ]
        if len(writers) > 1 and node in writers and not self._world.switch.has_confirmed_falsely:
            others = " and ".join(f"n{other}" for other in writers if other != node)
            raise InvariantViolated(f"S16: n{node} has its disk back and still writes it, as does {others}")

    def stopped(self, machine: CheckedHost, exit_code: int) -> None:
        """Check S19: a clean shutdown waits until the node's services have stopped, however often it is requested.

        The other nodes assume that those services are stopped.
        """
        assert machine.node is not None
        view = machine.node.controller.managers.view
        if exit_code == 0 and view is not None and len(view.members) > 1:
            stops = [p.resource for p in machine.agents.processes.values() if p.life == machine.life and p.action == "stop"]
            self._must(not stops, machine, f"S19: it leaves, and {', '.join(stops)} still stops")

    def service_started(self, machine: CheckedHost, resource: str) -> None:
        """Check S6 and S17 when a service starts.

        The service must not run on another node of the same view, which could have been told to stop it. With a fence device
        that has never reported a false success, it must not run anywhere else.
        """
        self.counts.starts += 1
        mine = self._world.checks.lives.get(machine.id)
        if resource != SERVICE or mine is None or mine.view is None:
            return

        for node, other in self._world.machines.items():
            theirs = self._world.checks.lives.get(node)
            if (
                node == machine.id
                or node in self._world.switch.cut_off  # That node has lost its disk access.
                or not other.agents.running.get(resource)
                or node in self.false_confirmations
                or machine.id in self.false_confirmations
            ):
                continue
            if self._world.settings.fencing and not self._world.switch.has_confirmed_falsely:
                raise InvariantViolated(f"n{machine.id}: S6: {resource} is started, and runs on n{node}, which was not fenced")
            if other.node is None or theirs is None or theirs.view is None or theirs.view.id != mine.view.id:
                self._must(not self._had_time_to_stop(other), machine, f"S17: {resource} is started, and still runs on n{node}")
                continue
            if other.is_paused and machine.node is not None and node in machine.node.controller.managers.unannounced_members:
                continue  # A paused manager cannot be told to stop, and the coordinator has waited for it.
            met_us = self._member_since_us.get(machine.id, {}).get(node, self._world.now_us)
            if max(theirs.together_us, met_us) > machine.agents.begun_us.get(resource, 0):
                continue  # The start began before both nodes knew that they had met.
            raise InvariantViolated(f"n{machine.id}: S6: {resource} is started, and runs on n{node} of the same view")

    def fences(self, machine: CheckedHost, target: str) -> None:
        """Check S20: a host that has just resumed from a freeze does not fence a member.

        Such a fencing request dates from before the freeze, when the target was lost. A target counts as a member only while
        both its daemons run, whatever its last view says: a manager that hangs or stays down is itself a reason for fencing.
        """
        other = self._world.machines[NodeId(int(target.removeprefix("n")))]
        do_both_daemons_run = other.has_run(0) and not other.host.is_paused
        theirs = self._world.checks.lives.get(other.id) if do_both_daemons_run else None
        is_back = theirs is not None and theirs.view is not None and theirs.quorum is not None and theirs.quorum.quorate
        went_on_us = self._world.now_us - machine.host.resumed_us
        self._must(not is_back or went_on_us > US_PER_S or self._world.goes_on_alone, machine, f"S20: it fences {target}")

    def _had_time_to_stop(self, other: CheckedHost) -> bool:
        """Return True if a host that left the view must have stopped its services by now (S17).

        That is the case if it loses quorum, its processes were not paused, and its services stop quickly.
        """
        settings, now_us = self._world.settings, self._world.now_us
        engine_runs = other.host.is_up and not other.host.is_paused and now_us - other.host.resumed_us >= LEASE_US
        is_quick = (
            not other.agents.behaviours
            and other.disk.disk_fault is DiskFault.NONE
            and other.processor.per_mille == FULL_CPU_PER_MILLE
        )
        may_go_on = self._world.goes_on_alone or self._world.is_overridden or settings.qnetd or settings.fencing
        return engine_runs and other.has_run(LEASE_US) and is_quick and not may_go_on and not self._is_in_maintenance(other)

    def _is_in_maintenance(self, host: CheckedHost) -> bool:
        """Return True if the host's own CIB has the service in maintenance there, so that losing quorum does not stop it."""
        assert host.node is not None
        switches = (
            "crm_config//nvpair[@name='maintenance-mode']",
            f"nodes/node[@id='{host.id}']//nvpair[@name='maintenance']",
            f"resources//primitive[@id='{SERVICE}']//nvpair[@name='maintenance']",
        )
        root = host.node.controller.cib.root
        return any(root.find(f"configuration/{switch}[@value='true']") is not None for switch in switches)

    def _must(self, holds: bool, machine: CheckedHost, text: str) -> None:
        if not holds:
            raise InvariantViolated(f"n{machine.id} at {self._world.now_us} us: {text}")


def _mark_names(cib: Cib) -> set[str]:
    """Return the names of the changes that `SimulatedPeople.mark` has made in `cib`."""
    return {str(pair.get("name")) for pair in cib.root.iterfind(".//cluster_property_set[@id='marks']/nvpair")}


def _mark_names_on_disk(machine: CheckedHost) -> set[str]:
    """Return the names of the changes that the host's manager would find in its journal after a power failure."""
    try:
        record = recover_newest_record(machine.disk.durable)
    except Refused:
        return set()
    return set() if record is None else _mark_names(record.cib)


def _is_yet_to_come(acknowledged: Place, here: Place) -> bool:
    """Return True if a change was acknowledged after the position `here`, in the same view or in a later one.

    A host that reads its messages late first agrees on the CIB with which the view began, and reads the changes afterwards.
    A host that was paused may finish the agreement of a view that the others have left, and cannot know what they did next.
    Every agreement after the change must contain it.
    """
    return acknowledged > here
