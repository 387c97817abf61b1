"""Keeps the record of who has missed nothing up to date, and shows it in the CIB. current_copies.py has the rules."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from functools import cached_property
from typing import NamedTuple

from msgspec.structs import replace

from standfast.base.data_record import DATA_RECORD_CODEC, Copies, DataRecord, Stamp
from standfast.base.database_reports import Request, read_reports
from standfast.base.effects import ControllerTimer, SetTimer
from standfast.base.ids import US_PER_MS, US_PER_S, NodeId
from standfast.base.releases import EXACT_RECORD_LEVEL
from standfast.base.report import notice, warning
from standfast.cib.address_lookup import resources_running_on
from standfast.cib.change_format import Operation, OpKind
from standfast.cib.data_copies import (
    ACCEPT_OLD_DATA_ATTRIBUTE,
    DATA_COPIES_TAG,
    DECLARED_SOURCE_ATTRIBUTE,
    DataCopies,
    Doubt,
    NamedCopies,
    read_data_copies,
)
from standfast.cib.replicated_cib import ReplicatedCib
from standfast.controller import cib_queries, status_records
from standfast.controller.coordinator import current_copies, exact_copies
from standfast.controller.coordinator.absences import Standing, absences
from standfast.controller.coordinator.awaited_results import primitive_id
from standfast.controller.coordinator.copy_evidence import Instance, does_replica_follow, instance_on, is_unheard_by_primary
from standfast.controller.coordinator.current_copies import REMOTE_NODES, CopyState, Knowledge, MissingNodes, Partition, States
from standfast.controller.coordinator.unheard_drops import UnheardDrops
from standfast.controller.node_effects import ToEngine
from standfast.controller.outgoing_messages import OutgoingMessages
from standfast.controller.present_managers import PresentManagers
from standfast.engine.engine_contract import Broadcast, Quorum, View
from standfast.scheduler.old_data import ResourceWithData, guarded_resources
from standfast.scheduler.plan_result import Action, ActionKind
from standfast.scheduler.settings import Settings

QUORUM_DEVICE_FLAG, WAIT_FOR_ALL_FLAG = "Qdevice", "WaitForAll"

LAG_TOLERANCE_US = 20 * US_PER_S
"""How long, beyond the timeout, a replica stays current although its agent says that it does not follow.

A replica also says so when its primary has just died. The cluster must have time to notice that, or no failover would follow.
"""

REVIEW_INTERVAL_US = 250 * US_PER_MS
"""While actions are in progress, the states of all copies are read at most this often. Each result changes the CIB."""

_Copy = tuple[str, NodeId]
"""The id of a guarded resource, and a node."""

_Ordered = dict[_Copy, CopyState]
"""The states that a command is about to bring about."""


class _Outlook(NamedTuple):
    """A partition and what it knows. `inputs` holds all that they were derived from, because every event asks for them."""

    inputs: tuple[object, ...]
    partition: Partition
    knowledge: Knowledge


class DataRecorder:
    """Tells whether this partition has the newest record and, on the coordinator, writes the next one.

    Invariants:

    - A record precedes, in the total order, the command that makes it necessary. A start waits until the members have received
      a later message (node_commands.py), so the witness has its note before anything is served. No wait is added.
    - Nothing is written by a partition that is outvoted. Nothing is written under a doubt, unless an operator accepts old data.
    - No start or promotion is ordered on a node that is not current, even if the plan is older than the record.
    """

    def __init__(
        self,
        managers: PresentManagers,
        replica: ReplicatedCib,
        out: OutgoingMessages,
        unfinished_work: Callable[[], Iterable[tuple[str, str]]],
    ) -> None:
        """`unfinished_work` returns (resource, operation) for the operations that are in progress or planned."""
        self._managers = managers
        self._replica = replica
        self._out = out
        self._unfinished_work = unfinished_work
        self._guarded: _GuardedResources | None = None
        self._last_outlook: _Outlook | None = None
        self._delivered = DataRecord()
        self._newest = DataRecord()
        """`_delivered` and what this node has sent. A record counts once it is sent, although its delivery takes a moment."""
        self._has_kept_quorum = False
        self._exclusive_view_seq = 0
        self._has_told_witness = False
        self._told_quorum: Quorum | None = None
        self._shown: DataCopies | None = None
        """What this node has proposed for the CIB, until the CIB says so."""
        self._reviewed: tuple[object, ...] = ()
        self._review_not_before_us = 0
        self._next_review_us: int | None = None
        self._joined_us: dict[NodeId, int] = {}
        self._started: set[_Copy] = set()
        """The replicas that this coordinator has started since their node joined."""
        self._lagging_since_us: dict[_Copy, int] = {}
        self.drops = UnheardDrops()
        self._replaced_primaries: set[_Copy] = set()
        """The primaries that were reported as running on old data, since the last change of the view."""

    # ---- What this partition knows ----

    def on_view_installed(self, view: View) -> None:
        self._has_kept_quorum &= not view.has_witness_joined
        self._has_told_witness, self._told_quorum = False, None
        self._joined_us = {node: self._joined_us.get(node, 0) for node in view.members}
        self._joined_us |= dict.fromkeys(view.joined, self._out.now.us)
        self._started = {(name, node) for name, node in self._started if node in view.members and node not in view.joined}
        self._lagging_since_us.clear()
        self.drops.on_view_installed(view.members)
        self._replaced_primaries.clear()

    def on_contact_lost(self) -> None:
        """Record that this manager was without quorum, without its engine or stalled. Other nodes may have served meanwhile."""
        self._has_kept_quorum = False

    def review_doubt(self) -> bool:
        """Return True if this partition has quorum, but another one may have served without it."""
        outlook = self._outlook()
        if outlook is None:
            self.on_contact_lost()
            return False
        is_in_doubt = outlook.knowledge.doubt is not Doubt.NONE
        if self._replica.is_synced:
            self._has_kept_quorum = not is_in_doubt and self._managers.local in self._replica.data_record.members
            if outlook.partition.is_exclusive:
                self._exclusive_view_seq = outlook.partition.view_seq
        return is_in_doubt

    def current_nodes(self, action: Action) -> tuple[NodeId, ...] | None:
        """Return the nodes that have missed nothing of what `action` would serve, or None if it serves no guarded data.

        A plan that is older than the record may have put the action on another node. waits.py then holds it.
        """
        resource = self._resource_served_by(action)
        if resource is None:
            return None
        if (outlook := self._outlook()) is None:
            return () if resource.has_primary and self._managers.is_outvoted else None
        copies = outlook.knowledge.copies.get(resource.id)
        return self._silent_nodes(resource, copies, outlook.partition) or (None if copies is None else copies.current)

    def guarded(self) -> tuple[ResourceWithData, ...]:
        return self._resources.listed

    def _silent_nodes(self, resource: ResourceWithData, copies: Copies | None, partition: Partition) -> tuple[NodeId, ...]:
        """Return the missing nodes that may have the primary of `resource`, and that nothing would stop."""
        managers, root, present = self._managers, self._replica.cib.root, self._managers.present_node_ids
        missing = partition.nodes.difference(present)
        if not (missing and resource.has_primary) or partition.has_arbiter:
            return ()
        if any(instance_on(root, node, resource) is Instance.PROMOTED for node in (*map(str, present), *self._remote_members())):
            return ()
        down = {each.name for each in absences(managers, self._replica, self._out.now.us) if each.standing is Standing.DOWN}
        # A node that was only declared to be off has no history. It may have served alone before.
        stopped = frozenset(
            node
            for node, name in cib_queries.configured_nodes(root)
            if name in down and instance_on(root, node, resource) is Instance.DOWN
        )
        has_waited = managers.quorum is not None and managers.quorum.quorate and WAIT_FOR_ALL_FLAG in managers.quorum.flags
        unseen = frozenset(node for node in missing if not (has_waited or managers.has_met(node)))
        return current_copies.silent_nodes(resource, copies, partition, MissingNodes(missing, stopped, unseen))

    def _remote_members(self) -> list[str]:
        states = self._replica.cib.root.iterfind("status/node_state[@remote_node='true'][@in_ccm='true']")
        return [state.get("id", "") for state in states]

    @property
    def _record(self) -> DataRecord:
        if self._delivered is not self._replica.data_record:
            self._delivered = self._replica.data_record
            self._newest = self._delivered.merged_with(self._newest)
        return self._newest

    @property
    def _is_in_use(self) -> bool:
        """Return False for a cluster that has never had a guarded resource, so that it pays nothing."""
        return bool(self._resources.listed) or self._record.stamp != Stamp()

    @property
    def _resources(self) -> _GuardedResources:
        managers = self._managers
        # The quorum rule of a plain pair makes a service wait already, and no-quorum-policy=ignore asks for no wait.
        is_pair = managers.has_two_node_quorum
        key = managers.settings, is_pair
        if self._guarded is None or self._guarded.key != key:
            found = guarded_resources(self._replica.cib.root, self._out.now)
            has_services = not (is_pair or managers.settings.starts_resources_without_quorum)
            self._guarded = _GuardedResources(key, tuple(each for each in found if each.has_primary or has_services))
        return self._guarded

    def _outlook(self) -> _Outlook | None:
        """Return what this partition knows, or None if it guards nothing or may start nothing anyway."""
        view, quorum, replica = self._managers.view, self._managers.quorum, self._replica
        if view is None or quorum is None or not self._is_in_use:
            return None
        if self._managers.is_outvoted or not (quorum.quorate or self._managers.settings.starts_resources_without_quorum):
            return None
        lacking = replica.members_without_manager, replica.members_without_data_record
        inputs = view, quorum, lacking, self._has_kept_quorum, self._record, self._resources
        if self._last_outlook is None or self._last_outlook.inputs != inputs:
            partition = self._partition(view, quorum)
            knowledge = current_copies.knowledge_of(self._record, partition, self._resources.listed)
            self._last_outlook = _Outlook(inputs, partition, knowledge)
        return self._last_outlook

    def _partition(self, view: View, quorum: Quorum) -> Partition:
        members = frozenset(view.members)
        nodes = members.union(node for node, _ in cib_queries.configured_nodes(self._replica.cib.root))
        managers = members.difference(self._replica.members_without_manager)
        has_third_vote = view.has_witness or (QUORUM_DEVICE_FLAG in quorum.flags and quorum.votes_needed > len(members))
        is_majority = 2 * len(managers) > len(nodes)
        # With etcd even a single node can have quorum, so a majority of the nodes proves nothing.
        has_own_quorum = not quorum.is_sole and (is_majority or (managers == members and not has_third_vote))
        is_sole = quorum.is_sole or 2 * quorum.votes > quorum.expected_votes
        newcomers = frozenset(self._replica.members_without_data_record)
        return Partition(
            view.id.seq,
            nodes,
            members,
            managers,
            newcomers=frozenset() if newcomers == nodes else newcomers,
            has_own_quorum=has_own_quorum or not quorum.quorate,
            has_kept_quorum=self._has_kept_quorum,
            is_exclusive=is_sole,
            has_arbiter=self._managers.has_arbiter,
            exclusive_view_seq=self._exclusive_view_seq,
            note=view.witness_note or quorum.note,
        )

    # ---- The coordinator's part ----

    def operations_for_claim(self) -> tuple[Operation, ...]:
        """Update the record for a new view, and return the operations that the first plan must see.

        What concerns only missing nodes follows later, so that a plan that was prepared for their loss stays valid.
        """
        self._shown, self._reviewed = None, ()
        wanted = self._update(is_claim=True)
        return self._operations_to_show(wanted) if self._changes_plan(wanted) else ()

    def before_action(self, action: Action) -> None:
        """Drop the nodes that will miss what is served once `action` has begun. Call this before its command is sent."""
        resource = self._resources.by_primitive.get(primitive_id(action.resource))
        if resource is None or action.kind is not ActionKind.RSC_OP:
            return
        node = NodeId(int(action.node_id)) if action.node_id.isdecimal() else REMOTE_NODES
        if self._resource_served_by(action):
            state = CopyState.SERVING
        elif resource.has_primary and action.operation in ("start", "stop"):
            state = CopyState.LEFT_OUT
            self._started.add((resource.id, node))
        else:
            return
        if resource.has_primary or self._may_service_start_leave_nodes_out(resource):
            self._show(self._update({(resource.id, node): state}), expected=True)

    def review(self) -> None:
        """Bring the record and the CIB up to date, if anything has changed. The controller calls this after each event."""
        if not self._replica.is_synced:
            return
        if not self._managers.is_coordinator:
            return
        now_us, cib = self._out.now.us, self._replica.cib
        inputs = cib, cib.changes, self._record, self._managers.settings, self._managers.quorum
        is_busy = self._is_in_use and any(self._unfinished_work())
        if (*inputs, is_busy) == self._reviewed and (self._next_review_us is None or now_us < self._next_review_us):
            return
        if is_busy and now_us < self._review_not_before_us and not self._is_any_request_open:
            self._review_at(self._review_not_before_us)
            return
        self._reviewed, self._next_review_us = (*inputs, is_busy), None
        self._review_not_before_us = now_us + REVIEW_INTERVAL_US
        if self._is_in_use:
            self._accept_old_data_if_asked()
        wanted = self._update()
        self._show(wanted, expected=not self._changes_plan(wanted))

    def _review_at(self, at_us: int) -> None:
        if self._next_review_us is None or at_us < self._next_review_us or self._next_review_us <= self._out.now.us:
            self._next_review_us = at_us
            self._out.add(SetTimer(at_us, ControllerTimer.DATA_RECORD))

    def _resource_served_by(self, action: Action) -> ResourceWithData | None:
        """Return the guarded resource that `action` makes a node serve, if any."""
        if action.operation not in ("start", "promote", "migrate_from") or action.kind is not ActionKind.RSC_OP:
            return None
        resource = self._resources.by_primitive.get(primitive_id(action.resource))
        return resource if resource is not None and resource.has_primary == (action.operation == "promote") else None

    def _may_service_start_leave_nodes_out(self, service: ResourceWithData) -> bool:
        if (outlook := self._outlook()) is None:
            return False
        copies = outlook.knowledge.copies.get(service.id)
        return not outlook.partition.members.issuperset(service.nodes if copies is None else copies.current)

    def _update(self, ordered: _Ordered | None = None, *, is_claim: bool = False) -> DataCopies:
        """Send the next record if it differs, and return what the CIB must say."""
        if (outlook := self._outlook()) is None:
            return self._named(Knowledge(current_copies.recorded_copies(self._record, self._resources.listed)), None)
        _, partition, knowledge = outlook
        if knowledge.doubt is not Doubt.NONE:
            return self._named(knowledge, partition)
        if not is_claim:
            partition = partition._replace(newcomers=frozenset())
        copies, served = dict(knowledge.copies), set()
        for resource, states in self._states_of_copies(partition, ordered or {}):
            is_promoted = (ordered or {}).items() & {((resource.id, node), CopyState.SERVING) for node in partition.members}
            promoted = next((node for (_, node), _ in is_promoted), None)
            if found := self._next_copies(resource, copies.pop(resource.id, None), states, partition, promoted):
                copies[resource.id] = found
                self._report_replaced_primaries(resource, found, states)
            if CopyState.SERVING in states.values():
                served.add(resource.id)
        self._send(current_copies.next_record(self._record, copies, partition, self._resources.listed, served=served))
        return self._named(Knowledge(copies), partition)

    def _report_replaced_primaries(self, resource: ResourceWithData, copies: Copies, states: States) -> None:
        """Say why a running primary is about to be demoted, if its node is not current. A merge can bring that news."""
        serving = (node for node, state in states.items() if state is CopyState.SERVING and node != REMOTE_NODES)
        for node in (each for each in serving if resource.has_primary and each not in copies.current):
            if (resource.id, node) not in self._replaced_primaries:
                self._replaced_primaries.add((resource.id, node))
                name, newer = self._managers.name(node), ", ".join(map(self._managers.name, copies.current))
                what, why = f"{resource.id} must not stay the primary on {name}", f"{newer} has served without it"
                if node in copies.given_up:
                    why = f"an operator has accepted the data of {newer}, and given up that of {name}"
                self._out.log(warning("controller.primary-replaced", what, why, "crm doctor", resource.id))

    def _guessed_copies(
        self, resource: ResourceWithData, copies: Copies | None, states: States, partition: Partition
    ) -> Copies | None:
        before = self._with_drops_taken_back(resource, copies, partition)
        if found := current_copies.next_copies(resource, before, states, partition):
            self._note_drops(before, found, partition)
        return found

    def _note_drops(self, before: Copies | None, after: Copies, partition: Partition) -> None:
        """Remember the members whose stopped replicas are dropped, in favour of a primary on another node than this one."""
        if before is not None and before.primary == after.primary and after.primary in partition.members - {self._managers.local}:
            for node in partition.members.intersection(before.current).difference(after.current):
                if (after.resource, node) not in self._lagging_since_us:
                    self.drops.on_dropped(after.resource, node, after.primary)

    def _with_drops_taken_back(self, resource: ResourceWithData, copies: Copies | None, partition: Partition) -> Copies | None:
        """Return `copies` with the replicas that were dropped after their lost primary was last heard, once it cannot serve."""
        if copies is None or not copies.primary or copies.primary in partition.members:
            return copies
        absent = absences(self._managers, self._replica, self._out.now.us)
        is_down = any(each.name == self._managers.name(copies.primary) and each.standing is Standing.DOWN for each in absent)
        if not (partition.has_arbiter or (resource.is_fenced_first and is_down)):
            return copies
        return replace(copies, current=tuple(sorted({*copies.current, *self.drops.take_back(resource.id, copies.primary)})))

    def _next_copies(
        self, resource: ResourceWithData, copies: Copies | None, states: States, partition: Partition, promoted: NodeId | None
    ) -> Copies | None:
        """Return the next entry of `resource`. `promoted` is the node whose promotion is just being ordered."""
        if not (resource.is_built_in and self._managers.decodable_protocol_level >= EXACT_RECORD_LEVEL):
            return self._guessed_copies(resource, copies, states, partition)
        if copies is None or copies.writer is None:
            copies = self._guessed_copies(resource, copies, states, partition)
        elif promoted is not None:
            copies = replace(copies, primary=promoted)
        known = copies or Copies(resource.id, tuple(sorted(resource.nodes)))
        ids = {name: node for node, name in cib_queries.configured_nodes(self._replica.cib.root)}
        granted = (
            exact_copies.with_request_granted(known, node, request, ids, self._record.stamp, is_exclusive=partition.is_exclusive)
            for node, request in self._requests(resource)
        )
        return next(filter(None, granted), copies)

    def _requests(self, resource: ResourceWithData) -> Iterator[tuple[NodeId, Request]]:
        reports = read_reports(self._replica.cib.root, resource.id)
        for node in self._managers.present_node_ids:
            if (report := reports.get(self._managers.name(node))) is not None and report.request is not None:
                yield node, report.request

    @property
    def _is_any_request_open(self) -> bool:
        """Return True if a database waits for the record. Its clients may be waiting too."""
        return any(next(self._requests(each), None) for each in self._resources.listed if each.is_built_in)

    def _send(self, record: DataRecord) -> None:
        """Send `record` if it is new, or if the witness or a quorum device that keeps a note may lack it."""
        view, quorum = self._managers.view, self._managers.quorum
        assert view is not None
        is_witness_behind = view.has_witness and (view.witness_note is None or view.witness_note.stamp < record.stamp)
        is_device_behind = quorum is not None and quorum.keeps_note and quorum != self._told_quorum
        if record.stamp > self._record.stamp or (is_witness_behind and not self._has_told_witness) or is_device_behind:
            self._log_changes(self._record, record)
            self._newest, self._has_told_witness, self._told_quorum = record, True, quorum
            self._out.add(ToEngine(Broadcast(DATA_RECORD_CODEC.encode(record, self._managers.local, view.id.seq))))

    def _accept_old_data_if_asked(self) -> None:
        path = "status/node_state[transient_attributes/*/nvpair/@name=$name]/@id"
        for attribute in (ACCEPT_OLD_DATA_ATTRIBUTE, DECLARED_SOURCE_ATTRIBUTE):
            for node in self._replica.cib.root.xpath(path, name=attribute):
                names = set((cib_queries.transient_attribute(self._replica.cib.root, node, attribute) or "").split())
                self._out.propose((status_records.delete_transient_attribute(node, attribute),), expected=True)
                if node.isdecimal() and (outlook := self._outlook()) is not None:
                    self._accept_old_data(outlook, NodeId(int(node)), names, is_source=attribute == DECLARED_SOURCE_ATTRIBUTE)

    def _accept_old_data(self, outlook: _Outlook, node: NodeId, names: set[str], *, is_source: bool) -> None:
        partition, before = outlook.partition, outlook.knowledge.copies
        accepted = {}
        for resource, states in self._states_of_copies(partition, {}):
            known = before.get(resource.id)
            silent = self._silent_nodes(resource, known, partition)
            entry = current_copies.with_old_data_accepted(resource, known, states, node, silent, is_source=is_source)
            if resource.id in names and entry:
                accepted[resource.id] = exact_copies.with_writer_appointed(entry, known, self._record.stamp)
        if accepted:
            copies = {**before, **accepted}
            what = f"{', '.join(accepted)} may use the data on {self._managers.name(node)}, although it may be old"
            self._out.log(warning("controller.old-data-accepted", what, "an operator has accepted that"))
            self._send(current_copies.next_record(self._record, copies, partition, self._resources.listed, accepted=accepted))

    def _log_changes(self, old: DataRecord, new: DataRecord) -> None:
        """Log which replicas have fallen behind or caught up. For a service, that only repeats the change of the view."""
        before = {each.resource: set(each.current) for each in old.copies}
        for copies in (each for each in new.copies if each.primary and each.resource in before):
            for node in sorted(before[copies.resource].symmetric_difference(copies.current)):
                name = self._managers.name(node)
                if node in copies.current:
                    self._out.log(notice("controller.copy-current", f"{name} has caught up with {copies.resource}"))
                else:
                    what = f"{name} cannot take {copies.resource} over until it has caught up"
                    self._out.log(notice("controller.copy-old", what, f"{self._managers.name(copies.primary)} serves without it"))

    # ---- The states of the copies ----

    def _states_of_copies(self, partition: Partition, ordered: _Ordered) -> Iterator[tuple[ResourceWithData, States]]:
        root, work = self._replica.cib.root, tuple(self._unfinished_work())
        busy = {primitive_id(name) for name, _ in work}
        remote = self._remote_members()
        # All starts of a plan are recorded with the first one, so that a takeover of many services needs one record.
        is_service_start = any(not self._resources.by_primitive[name].has_primary for name, _ in ordered)
        serving = {primitive_id(name) for name, operation in work if is_service_start and operation == "start"}
        if partition.members != partition.nodes:
            serving.update(name for node in (*map(str, partition.managers), *remote) for name in resources_running_on(root, node))
        for resource in self._resources.listed:
            if resource.has_primary and ordered and all(name != resource.id for name, _ in ordered):
                continue
            states: dict[NodeId, CopyState] = {}
            if resource.has_primary:
                is_busy = not busy.isdisjoint(resource.primitives)
                states = {node: self._state_of_instance(resource, node, partition, is_busy=is_busy) for node in partition.nodes}
                if any(instance_on(root, name, resource) is Instance.PROMOTED for name in remote):
                    states[REMOTE_NODES] = CopyState.SERVING
            elif resource.id in serving:
                states[self._managers.local] = CopyState.SERVING  # It does not matter which member runs a service.
            states |= {node: state for (name, node), state in ordered.items() if name == resource.id}
            if CopyState.SERVING not in states.values():
                for node in states:  # A replica without a primary misses nothing.
                    self._lagging_since_us.pop((resource.id, node), None)
            yield resource, states

    def _state_of_instance(self, resource: ResourceWithData, node: NodeId, partition: Partition, *, is_busy: bool) -> CopyState:
        root, now_us, copy = self._replica.cib.root, self._out.now.us, (resource.id, node)
        instance = instance_on(root, node, resource) if node in partition.members else Instance.DOWN
        lagging_since_us = self._lagging_since_us.pop(copy, now_us)
        if instance is Instance.DOWN or (instance is Instance.UNPROBED and node not in partition.managers):
            return CopyState.LEFT_OUT
        if instance is Instance.UNPROBED or node not in self._managers.present_node_ids:
            return CopyState.UNDECIDED
        if instance is Instance.PROMOTED:
            return CopyState.SERVING

        if is_unheard_by_primary(root, node, partition.members, resource):
            return CopyState.LEFT_OUT
        if not does_replica_follow(root, node, resource):
            self._lagging_since_us[copy] = lagging_since_us
            return self._state_after(lagging_since_us + self._managers.timeout_us + LAG_TOLERANCE_US, CopyState.LEFT_OUT)
        if is_busy:
            return CopyState.UNDECIDED
        if copy in self._started:
            return CopyState.FOLLOWING
        # A replica that ran on while its node was away still has the attributes of that time, until its next monitor.
        return self._state_after(self._joined_us.get(node, 0) + resource.monitor_ms * US_PER_MS, CopyState.FOLLOWING)

    def _state_after(self, due_us: int, state: CopyState) -> CopyState:
        if self._out.now.us >= due_us:
            return state
        self._review_at(due_us)
        return CopyState.UNDECIDED

    # ---- The CIB ----

    def _named(self, knowledge: Knowledge, partition: Partition | None) -> DataCopies:
        """Return what the CIB must say. `partition` is None if this one may write no record."""
        names = dict(cib_queries.configured_nodes(self._replica.cib.root)) if self._resources.listed else {}
        can_be_outvoted = self._managers.has_arbiter or self._managers.is_outvoted
        needs_quorum = can_be_outvoted and self._managers.settings.keeps_resources_without_quorum

        def named(nodes: Iterable[NodeId]) -> tuple[str, ...]:
            return tuple(names[node] for node in nodes if node in names)

        rows = {}
        for resource in self._resources.listed:
            known = knowledge.copies.get(resource.id)
            entry = known or Copies(resource.id, tuple(sorted(resource.nodes)))
            row = NamedCopies(
                named(entry.current),
                names.get(entry.primary, ""),
                named(entry.given_up),
                is_failover_manual=partition is not None and current_copies.is_failover_manual(resource, partition),
                silent=() if partition is None else named(self._silent_nodes(resource, known, partition)),
                needs_quorum=needs_quorum and resource.has_primary,
            )
            if known or row.silent or row.needs_quorum:
                rows[resource.id] = row
        return DataCopies(rows, knowledge.doubt)

    def _changes_plan(self, wanted: DataCopies) -> bool:
        """Return True if `wanted` bans other members than the CIB does, or names another last primary."""
        shown = self._shown or read_data_copies(self._replica.cib.root)
        members = {self._managers.name(node) for node in self._managers.members}

        def inputs_of_plan(copies: DataCopies) -> dict[str, tuple[object, ...]]:
            rows = {
                name: (members.difference(each.current), each.primary, each.silent, each.needs_quorum)
                for name, each in copies.by_resource.items()
            }
            return {name: row for name, row in rows.items() if any(row)}

        return wanted.doubt != shown.doubt or inputs_of_plan(wanted) != inputs_of_plan(shown)

    def _show(self, wanted: DataCopies, *, expected: bool) -> None:
        if operations := self._operations_to_show(wanted):
            self._out.propose(operations, expected=expected)

    def _operations_to_show(self, wanted: DataCopies) -> tuple[Operation, ...]:
        in_cib = read_data_copies(self._replica.cib.root)
        if self._shown == in_cib:
            self._shown = None
        if wanted == (self._shown or in_cib):
            return ()
        self._shown = wanted
        deletion = Operation(OpKind.DELETE, xpath=f"/cib/status/{DATA_COPIES_TAG}", multiple=True)
        return (deletion,) if wanted == DataCopies() else (deletion, Operation(OpKind.CREATE, "status", xml=wanted.xml()))


class _GuardedResources:
    """The guarded resources of one configuration. `key` holds all that they were derived from."""

    def __init__(self, key: tuple[Settings, bool], listed: tuple[ResourceWithData, ...]) -> None:
        self.key = key
        self.listed = listed

    @cached_property
    def by_primitive(self) -> dict[str, ResourceWithData]:
        return {name: resource for resource in self.listed for name in resource.primitives}
