"""The invariants of the managers' insides, checked after every event.

Owns: the versions of the CIB (S5), a single coordinator (S7), refusals (S12), messages to older releases (S14), timers (S18),
and a host's own attributes and shutdown (S19).
Does not own: message order, views and quorum (engine_invariants.py), or anything that users can see (tests/checker).
"""

from __future__ import annotations

import hashlib
from dataclasses import field
from itertools import combinations
from typing import TYPE_CHECKING

from standfast.base.api_message import ApiMessage
from standfast.base.dataclass import dataclass
from standfast.base.effects import SetTimer
from standfast.base.ids import US_PER_MS, NodeId
from standfast.base.releases import LOWEST_PROTOCOL_LEVEL, NEWEST_PROTOCOL_LEVEL
from standfast.base.report import Refused
from standfast.base.side_messages import MANAGER_MESSAGE_PREFIX
from standfast.cib.cib_document import Cib, Version, compact_xml, parse_xml
from standfast.cib.journal import recover_newest_record
from standfast.controller import cib_queries, manager_messages
from standfast.engine.engine_contract import BroadcastDelivered, ClientAbsent, ClientEvent, ViewId, ViewInstalled
from standfast.sim.cluster.simulated_kernel import ADDRESS
from standfast.sim.simulated_engine import EngineHost
from tests.checker.rules import changes_survive
from tests.checker.trace import Fault
from tests.sim.world.checked_host import CheckedHost
from tests.sim.world.engine_invariants import EngineInvariants, EngineLife, InvariantViolated
from tests.sim.world.simulated_people import SCORE, Mark, SimulatedPeople

if TYPE_CHECKING:
    from tests.sim.world.checked_cluster import CheckedCluster


Place = tuple[ViewId, int]
"""A manager's position in the message stream: a view, and how many messages of that view it has read."""

STOOD_US = 4_150 * US_PER_MS
"""The longest remainder of confirmation and lease on a machine that was frozen together with its clock."""

FOR_EVER_US = 10**15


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
        if self._world.settings.witness:
            # Managers do not see the witness in their views. Two views that each have its vote share that member.
            for node, life in self.lives.items():
                if life.quorum is not None and life.quorum.quorate:
                    self._must(life.quorum.votes > 1, self._world.hosts[node], "quorate with its own vote alone")
        elif not self._world.is_overridden:
            super()._no_two_quorate()

    def _once(self, host: EngineHost, life: EngineLife, sender: NodeId, payload: bytes) -> None:
        """Skip the check for duplicates. Managers number their messages, and one that is applied twice would show in the CIB."""


class ClusterInvariants:
    """Asserts what must hold in a cluster. Raises InvariantViolated at the first event that violates an invariant."""

    def __init__(self, world: CheckedCluster) -> None:
        self._world = world
        self.counts = Counts()
        self._overlap_since_us: dict[tuple[int, NodeId, NodeId], int] = {}
        self._known: dict[NodeId, AgreedDocument] = {}
        self._digests: dict[tuple[ViewId, Version], str] = {}
        self._read: dict[tuple[NodeId, int, int], bytes] = {}
        self._read_without_disk: dict[NodeId, list[tuple[int, int]]] = {}
        self._read_to: dict[NodeId, Place] = {}
        self._acknowledged: dict[str, Place] = {}
        # For each change: the nodes that still had it when a disk was replaced.
        self._remaining_copies: dict[str, set[NodeId]] = {}
        self.by_hand: dict[NodeId, None] = {}
        self.is_forgiving_disks = False
        self._nodes_that_met_peers: set[NodeId] = set()

    def segment_changed(self) -> None:
        """Count the takeovers of the first address, and the periods in which two hosts answer one client for it."""
        world, counts = self._world, self.counts
        world.recorder.observe()
        holders = [node for node, machine in world.machines.items() if ADDRESS in machine.kernel.held]
        if holders != counts.holders:
            counts.takeovers += any(node not in counts.holders for node in holders)
            counts.holders = holders
            world.say(NodeId(0), "address: " + (" ".join(f"n{node}" for node in holders) or "nobody"))

        clients = world.segment.clients if len(holders) > 1 else ()
        found = [
            (client, *pair) for client in clients for pair in combinations(world.segment.answering_nodes(client, ADDRESS), 2)
        ]
        for ended in self._overlap_since_us.keys() - found:
            counts.overlap_us = max(counts.overlap_us, world.now_us - self._overlap_since_us.pop(ended))
        for client, one, other in [each for each in found if each not in self._overlap_since_us]:
            counts.overlaps += 1
            self._overlap_since_us[client, one, other] = world.now_us
            world.say(NodeId(0), f"two answer client {client}: n{one} n{other}")

    # ---- processes ------------------------------------------------------------------------------------------------------

    def began(self, machine: CheckedHost) -> None:
        """Record that a manager process has started."""
        self._known[machine.id] = AgreedDocument()
        assert machine.node is not None
        recovered = machine.node.controller.cib.version
        for numbers in self._read_without_disk.pop(machine.id, ()):  # See the exception in the docstring of can_be_read.
            if numbers > (recovered.admin_epoch, recovered.epoch):
                self._read.pop((machine.id, *numbers), None)
        if not machine.disk.durable:  # A full disk may have saved nothing of an earlier meeting.
            self._nodes_that_met_peers.discard(machine.id)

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

    def promises(self, machine: CheckedHost, answer: ApiMessage) -> bool:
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

        They may later have quorum without the changes of this view. Rule 5 still demands those changes once the node is back.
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
        if len(controller.managers.members) - len(controller._replica.members_without_manager) > 1:
            self._nodes_that_met_peers.add(machine.id)
        quorum = controller.managers.quorum
        if quorum is None or not quorum.quorate or self._world.goes_on_alone:
            return  # Both sides of a partition may continue, and give their changes the same version numbers.
        if not controller._replica.has_enough_running_managers:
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

    def disk_replaced(self, node: NodeId, *, from_backup: bool = False) -> None:
        """Record that the node's journal is gone, or was replaced by an old one.

        The guarantees assume that a synced write survives (protocol.md). A change that was confirmed earlier may now be on
        too few disks, or on none. S5 still demands it of every agreement in which a node with a remaining copy takes part.
        """
        self._world.recorder.event(Fault.LOST_DISK, node, "restored" if from_backup else "")
        if not self._world.machines[node].disk.durable:
            self._nodes_that_met_peers.discard(node)
        saved = {each: _mark_names_on_disk(machine) for each, machine in self._world.machines.items()}
        for name in self._acknowledged:
            self._remaining_copies[name] = {each for each, names in saved.items() if name in names}
        self._read = {known: text for known, text in self._read.items() if known[0] != node}

    def on_cib_dropped(self, machine: CheckedHost, xml: bytes) -> None:
        """Record that a node has saved its CIB to a file, because another one replaces it.

        That counts as a report only if the node has never shared a configuration, and so cannot merge (docs/operations.md).
        """
        if machine.id not in self._nodes_that_met_peers:
            self._world.people.on_configuration_set_aside(parse_xml(xml, "dropped CIB"))

    def all_is_there(self, core: tuple[NodeId, ...], people: SimulatedPeople) -> None:
        """Read the configuration on each node of `core`, and check rule 5. Also check S19: attributes that agents set remain."""
        for node in core:
            people.read_configuration(node)
        self._world.recorder.require(changes_survive)
        if self.is_forgiving_disks:
            return
        machine = self._world.machines[core[0]]
        assert machine.node is not None
        root = machine.node.controller.cib.root
        for node in core:  # Only nodes whose manager has not restarted since it set the attribute are checked.
            if people.scored.get(node, self) is self._world.machines[node].node:
                is_there = SCORE in cib_queries.transient_attributes(root, node)
                self._must(is_there, machine, f"S19: the attributes of n{node}, which its agents set there, are gone")

    def stopped(self, machine: CheckedHost, exit_code: int) -> None:
        """Check S19: a clean shutdown waits until the node's services have stopped, however often it is requested.

        The other nodes assume that those services are stopped.
        """
        assert machine.node is not None
        view = machine.node.controller.managers.view
        if exit_code == 0 and view is not None and len(view.members) > 1:
            stops = [p.resource for p in machine.agents.processes.values() if p.life == machine.life and p.action == "stop"]
            self._must(not stops, machine, f"S19: it leaves, and {', '.join(stops)} still stops")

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
