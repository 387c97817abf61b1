"""The replicated CIB: every member applies the same changes in the same order to the same document.

After each membership change, the members synchronize their CIBs. Every member broadcasts a Hello message that describes its
CIB. Once all Hellos are delivered, each member computes the same result (document_choice.py) without further messages.

If all members have the same CIB, the synchronization is complete. Otherwise the owner of the winning CIB sends it, and the
other members adopt it and rewrite their own status. Diverged CIBs are all sent, and every member merges them
(merge_documents.py). A CIB whose changes are not in the result is saved to a file.

A synchronization raises the CIB version if one version could otherwise refer to two documents. The epoch rises by one if a
losing CIB that was in use had the same or a higher version. A CIB loaded from disk lacks its last status updates, so
num_updates then moves on to its next reserved block (journal.py). This gives three guarantees:

- The version of an acknowledged change never refers to another document.
- The version never decreases on any node.
- Repeated restarts do not make a node's configuration look newer than one that was really changed.

Up to QUEUED_CHANGES_MAX changes that arrive during a synchronization are queued and applied afterwards. A manager that
starts on a node that is already a member has missed Hellos and perhaps queued changes. Its Hello starts a new
synchronization, and every node rejects its own queue of changes with exit code 75. A membership change does the same,
because the members may have different queues.

The engine may deliver a change twice if its sender was cut off and sent it again. Duplicates are detected by
their sequence number.

The record of who has missed nothing (base/data_record.py) travels and is saved beside the CIB. Whichever CIB wins, every member
keeps the newest entry of each resource.
"""

from __future__ import annotations

from collections.abc import Iterable
from enum import Enum, auto

from msgspec import structs

from standfast.base.bounded_queue import BoundedQueue
from standfast.base.byte_reader import Malformed
from standfast.base.data_record import DataRecord
from standfast.base.ids import NodeId
from standfast.base.report import InvariantBroken, LogReport, Refused, Report, Severity, error, notice, warning
from standfast.cib import document_choice
from standfast.cib.apply_change import ChangeOutcome, apply, write_version
from standfast.cib.change_format import decode_change
from standfast.cib.cib_document import Cib, CibTransaction, Version, compact_xml
from standfast.cib.cib_effects import (
    EMPTY_STATE,
    SNAPSHOT_PART_BYTES_MAX,
    AppendToJournal,
    BackUpDroppedCib,
    Broadcast,
    ChangeDelivered,
    CibChangeProcessed,
    ConfigurationAncestry,
    ConfigurationStateId,
    DataRecordDelivered,
    DoubtChanged,
    Hello,
    LastProcessedChange,
    MemberAbsent,
    MessageDelivered,
    OverwrittenCibHandled,
    QuorumChanged,
    ReplicaEffect,
    ReplicaInput,
    ResentChange,
    Rewrite,
    Snapshot,
    SnapshotPart,
    Synced,
    Unsynced,
    ViewInstalled,
    ViewLost,
    WriteJournal,
    decode_snapshot,
    encode_snapshot,
    includes_state,
    initial_history_for_legacy_config,
)
from standfast.cib.document_choice import configuration_epochs
from standfast.cib.element_lookup import nodes
from standfast.cib.journal import (
    JournalPayload,
    JournalWritePlanner,
    LastSharedConfigurations,
    OverwrittenDocument,
    RecoveredRecord,
    num_updates_block_index,
)
from standfast.cib.merge_configurations import MERGE_RULES_VERSION, MERGE_RULES_WITH_RESENT_CHANGES
from standfast.cib.merge_conflicts import KEEP_WINNING_VALUE_COMMAND, ConflictRecord
from standfast.cib.merge_documents import MergedCib, MergeSource, merge_source_cibs
from standfast.cib.refusal import CibExitCode

QUEUED_CHANGES_MAX = 1024
QUEUED_CHANGE_BYTES_MAX = 16 * 1024 * 1024

JournalRecordId = tuple[int, Version]
"""Identifies a CIB that is saved in the journal on disk, as (membership sequence number, CIB version).

The sequence number, also called the lineage, is that of the last quorate membership in which the nodes synchronized their
CIBs. The two values are compared separately.
"""
NO_RECORD: JournalRecordId = (0, Version())

SyncRoundId = tuple[int, int, int]
VIEW_ROUND: SyncRoundId = (0, 0, 0)
"""The id of the first round of CIB synchronization after a membership change.

A manager that joins later starts another round by broadcasting a Hello message. The id of such a round is the (sender,
session, serial) of that message.
"""


class CibSyncPhase(Enum):
    """How far this node's replica has got in synchronizing its CIB with the other members."""

    APART = auto()  # This node is in no cluster membership, for example because the engine is unreachable.
    GATHERING = auto()  # The replica waits for every member's Hello message, which describes that member's CIB.
    FETCHING = auto()  # The replica waits for the CIBs that were chosen to win or be merged.
    READY = auto()  # The members' CIBs are synchronized, and changes are applied as they arrive.


Effects = tuple[ReplicaEffect, ...]


class ReplicatedCib:
    """One node's replica of the CIB, as a state machine without I/O. `step` takes an event and returns the effects.

    `check` asserts these invariants:

    - The CIB version never decreases, and is never below the last version that enough manager daemons confirmed.
    - Changes are queued only while the CIB is not synchronized with the other members.
    - A member's description of its CIB (its Hello message) is kept only while that member's manager is present.
    - The current configuration has been passed to the journal for saving.
    """

    def __init__(self, local: NodeId, session: int, recovered: RecoveredRecord | None) -> None:
        """Create this node's replica of the CIB.

        `session` is a random 64-bit id that differs for each start of the daemon. `recovered` is the record read from the
        journal on disk, if any.
        """
        self.cib = recovered.cib if recovered else Cib.empty()
        self.phase = CibSyncPhase.APART
        self.quorate = False
        self.is_in_doubt = False
        self.data_record = (recovered.data_record if recovered else None) or DataRecord()
        self.members_without_data_record: tuple[NodeId, ...] = ()
        """The members that came to the last synchronization without any record. The next record empties this list."""
        self._saved_data_record = self.data_record

        self._local = local
        self._session = session
        self._lineage = 0
        self._agreed = configuration_epochs(self.cib.version)
        self._past = ConfigurationAncestry()
        # A freshly installed host starts with no record of a configuration that it has shared with other nodes.
        # A merge needs such a record as its base, so the host never merges its initial CIB into a cluster that it joins.
        self._in_common = LastSharedConfigurations((), self._agreed, self._past.current_state, b"")
        if recovered is not None:
            numbers = self._agreed
            text = compact_xml(self.cib.configuration)
            self._lineage = recovered.lineage
            self._past = recovered.past or initial_history_for_legacy_config(text)
            self._agreed = min(recovered.agreed or numbers, numbers)
            self._in_common = LastSharedConfigurations(
                recovered.shared, numbers, self._past.current_state, text, recovered.overwritten
            )
        self._recorded = self._agreed
        self._agreement = 0

        self._is_live = False
        self._journal = JournalWritePlanner(recovered)
        self._saved = _journal_change_detection_key(self.cib) if recovered else None
        self._saved_status = self._lasting_status_xml()
        self._record: JournalRecordId = (self._lineage, self.cib.version) if recovered else NO_RECORD
        self._highest = self.cib.version

        self._view = 0
        self._members: tuple[NodeId, ...] = ()
        self._enough = 0
        self._present: dict[NodeId, None] = {}
        self._hellos: dict[NodeId, Hello] = {}
        self._unfit: dict[NodeId, None] = {}
        self._is_newcomer = True

        self._round = VIEW_ROUND
        self._serial = 0
        self._is_entering = False
        self._sources: tuple[NodeId, ...] = ()
        self._parts: dict[NodeId, list[bytes]] = {}
        self._documents: dict[NodeId, MergeSource] = {}
        self._taken: dict[NodeId, LastProcessedChange] = {}

        self._queue: BoundedQueue[ChangeDelivered] = BoundedQueue(QUEUED_CHANGES_MAX)
        self._queue_bytes = 0
        self._reports = recovered.reports if recovered else ()

    # ---- queries ----------------------------------------------------------------------------------------------------

    @property
    def is_synced(self) -> bool:
        """Return True if this node's CIB has been synchronized with the other members' since the last membership change."""
        return self.phase is CibSyncPhase.READY

    @property
    def has_peer_with_cib_in_use(self) -> bool:
        """Return True if another member already had its CIB in use when the members last synchronized their CIBs.

        A CIB that a manager has only just loaded from disk is not yet in use.
        """
        return any(hello.is_live for node, hello in self._hellos.items() if node != self._local)

    @property
    def has_enough_running_managers(self) -> bool:
        """Return True if enough nodes run a manager daemon to keep the remaining nodes from agreeing on another CIB.

        With fewer managers, a change made here may later be overwritten by the CIB of other nodes.
        """
        return len(self._present) >= self._enough > 0

    @property
    def required_manager_count(self) -> int:
        """Return how many nodes need a running manager daemon, so that the remaining nodes cannot agree on another CIB.

        Return 0 while this node is in no cluster membership.
        """
        return self._enough

    @property
    def newest_journal_record_version(self) -> JournalRecordId:
        """Return (membership sequence number, CIB version) of the last record that was passed to the journal on disk.

        The record may not be written yet. The sequence number is that of the last quorate membership that synchronized the CIB.
        """
        return self._record

    @property
    def durable_journal_version(self) -> JournalRecordId:
        """Return (membership sequence number, CIB version) of the newest configuration that the journal has saved.

        The sequence number is that of the last quorate membership that synchronized the CIB.

        A journal record also stores the last CIB epoch that a quorum confirmed. If that epoch is outdated, the saved CIB would
        rank too low against other nodes' CIBs after a restart. The sequence number is then returned as 0.
        """
        lineage = self._record[0] if self._recorded == self._agreed else 0
        if self.is_synced:
            return lineage, self.cib.version
        return lineage, self._record[1]

    @property
    def members_without_manager(self) -> tuple[NodeId, ...]:
        """Return the current cluster members whose manager daemons are known to be down."""
        return tuple(node for node in self._members if node not in self._present)

    @property
    def last_quorate_sync_view_seq(self) -> int:
        """Return the sequence number of the last quorate membership in which enough managers synchronized the CIB, or 0."""
        return self._lineage

    @property
    def last_processed_own_change_number(self) -> int:
        """Return the sequence number of this manager's own last CIB change that the replica has processed, or 0 if none."""
        taken = self._taken.get(self._local)
        if taken is None or taken.session != self._session:
            return 0
        return taken.number

    @property
    def overwritten_cibs_to_reapply(self) -> tuple[OverwrittenDocument, ...]:
        """Return the former local CIBs whose changes must still be reapplied, oldest first.

        Each of them was overwritten by another node's CIB.
        """
        return self._in_common.overwritten

    def step(self, event: ReplicaInput) -> Effects:
        effects: list[ReplicaEffect] = [LogReport(report) for report in self._reports]
        self._reports = ()
        match event:
            case ViewInstalled():
                effects += self._on_view_installed(event)
            case ViewLost():
                effects += self._begin_sync_round(VIEW_ROUND)
                self.phase = CibSyncPhase.APART
                self._members = ()
                self._present = {}
                self._enough = 0
                self.quorate = False
                self._is_newcomer = True
            case QuorumChanged():
                self._update_quorum_from_event(event)
                self._record_sync_if_quorate()
            case MemberAbsent():
                effects += self._on_member_manager_down(event)
            case MessageDelivered():
                effects += self._on_message(event)
            case ChangeDelivered():
                effects += self._on_change_delivered(event)
            case WriteJournal():
                effects += self._on_write_journal(event)
            case OverwrittenCibHandled():
                self._in_common.overwritten = self.overwritten_cibs_to_reapply[1:]
                effects += self._save_to_journal(again=True)
            case DataRecordDelivered(record):
                self.members_without_data_record = ()
                self._merge_data_record(record)
            case DoubtChanged():
                self.is_in_doubt = event.is_in_doubt
                self._record_sync_if_quorate()
        if self.data_record is not self._saved_data_record and self._saved is not None:
            effects.append(self._save_data_record())
        self._highest = max(self._highest, self.cib.version)
        return tuple(effects)

    def check(self) -> None:
        self.cib.check()
        assert self.cib.version >= self._highest, f"the version went back from {self._highest} to {self.cib.version}"
        assert self.phase is not CibSyncPhase.READY or not len(self._queue), "ready, and changes wait"
        assert all(node in self._present for node in self._hellos)
        assert all(node in self._members for node in self._present)
        assert bool(self._sources) == (self.phase is CibSyncPhase.FETCHING)
        assert self._enough <= len(self._members)
        assert self._agreed <= configuration_epochs(self.cib.version)
        self._past.check()
        self._in_common.check()
        if self.is_synced:
            assert self._is_live
            assert self._saved == _journal_change_detection_key(self.cib), "a configuration that is not in the journal"

    # ---- views ------------------------------------------------------------------------------------------------------

    def _on_view_installed(self, event: ViewInstalled) -> Effects:
        assert self._local in event.members, "a view without us"
        self._view = event.seq
        self._members = tuple(sorted(event.members))
        self._present = dict.fromkeys(self._members)
        self._update_quorum_from_event(event)
        newcomer = self._is_newcomer
        self._is_newcomer = False
        effects = self._begin_sync_round(VIEW_ROUND)
        if newcomer:
            return (*effects, self._request_resynchronization())
        return (*effects, self._broadcast_hello(self._round))

    def _update_quorum_from_event(self, event: ViewInstalled | QuorumChanged) -> None:
        self.quorate = event.quorate
        self._enough = min(event.enough or len(self._members), len(self._members))

    def _on_member_manager_down(self, event: MemberAbsent) -> Effects:
        # The other members have declared this node's manager down, and have forgotten which CIB it has.
        # This manager must therefore start a new CIB synchronization to rejoin them.
        if event.node == self._local:
            if self.phase is CibSyncPhase.APART:
                return ()
            return (*self._begin_sync_round(VIEW_ROUND), self._request_resynchronization())
        self._remember_config_shared_with_peers([event.node])
        self._present.pop(event.node, None)
        self._hellos.pop(event.node, None)
        if self.phase is CibSyncPhase.GATHERING or event.node in self._sources:
            return self._choose_winning_cibs()
        return ()

    def _remember_config_shared_with_peers(self, departed_peers: Iterable[NodeId]) -> None:
        """Remember the current configuration as the last one that this node shared with `departed_peers`.

        If both sides change their CIBs while they are apart, that configuration is the base for merging the changes.
        """
        if self.phase is CibSyncPhase.READY and self._saved is not None:
            self._in_common.on_peers_left(
                departed_peers, configuration_epochs(self.cib.version), self._past.current_state, self._saved[3]
            )

    def _begin_sync_round(self, sync_round: SyncRoundId) -> Effects:
        """Start a new synchronization of the members' CIBs, with the id `sync_round`.

        Discard the Hello messages in which members have described their CIBs so far. Reject the queued CIB changes, so that
        each sender submits its change again.
        """
        effects: list[ReplicaEffect] = [Unsynced()] if self.phase is CibSyncPhase.READY else []
        self._remember_config_shared_with_peers(node for node in self._hellos if node != self._local)
        self.phase = CibSyncPhase.GATHERING
        self._round = sync_round
        self._is_entering = False
        self._hellos = {}
        self._unfit = {}
        self._sources = ()
        self._parts = {}
        self._documents = {}
        effects.extend(_try_again_result(change, "a new round of agreement began before its turn") for change in self._queue)
        self._queue.clear()
        self._queue_bytes = 0
        return tuple(effects)

    def _request_resynchronization(self) -> Broadcast:
        """Ask all members to synchronize their CIBs again, by broadcasting a description of the local CIB (a Hello message).

        A joining manager must ask, because the other members may be synchronized already. Every member starts the new
        synchronization when the Hello is delivered. Until then, this replica ignores all messages.
        """
        self._is_entering = True
        return self._broadcast_hello((int(self._local), self._session, self._serial + 1))

    def _broadcast_hello(self, sync_round: SyncRoundId) -> Broadcast:
        self._serial += 1
        version = self.cib.version
        lineage = self._lineage
        agreed = self._agreed
        if self._is_fresh_install():
            lineage = 0
            agreed = (0, 0)
        return Broadcast(
            Hello(
                view=self._view,
                round=sync_round,
                session=self._session,
                serial=self._serial,
                lineage=lineage,
                version=(version.admin_epoch, version.epoch, version.num_updates),
                digest=self.cib.digest(),
                is_live=self._is_live,
                # `absent` tells the other members on which nodes the manager daemon is down.
                # A joining manager sends an empty list, because its list could be stale when the message is delivered.
                absent=() if self._is_entering else self.members_without_manager,
                taken=tuple(self._taken[node] for node in sorted(self._taken)),
                agreed=agreed,
                past=self._past.states,
                merge_rules=MERGE_RULES_VERSION,
                data_record=self._data_record_if_any,
            )
        )

    def _is_fresh_install(self) -> bool:
        """Return True if this node has an empty configuration that lists only itself, but now sees other cluster members.

        When members' CIBs differ, they are ranked by the sequence number of the last quorate membership that synchronized
        them. A freshly installed node could have the higher number merely because it has booted more often. Its empty CIB
        would then replace that of a real cluster. Such a node therefore reports 0 as its number.
        """
        return len(self._members) > 1 and not _has_resources(self.cib) and list(nodes(self.cib.root)) == [str(int(self._local))]

    # ---- agreement --------------------------------------------------------------------------------------------------

    def _on_message(self, event: MessageDelivered) -> Effects:
        message = event.message
        if message.view != self._view or self.phase is CibSyncPhase.APART or event.sender not in self._members:
            return ()  # Ignore a message that was not sent in the current membership.
        if isinstance(message, Hello):
            return self._on_hello(event.sender, message)
        if self._is_entering:
            return ()
        return self._on_cib_chunk_received(event.sender, message)

    def _on_hello(self, sender: NodeId, hello: Hello) -> Effects:
        effects: list[ReplicaEffect] = []
        is_ours = sender == self._local and hello.serial == self._serial
        comes_in = hello.round == (int(sender), hello.session, hello.serial)
        if comes_in:
            self._present = {node: None for node in self._members if node in self._present or node == sender}
        if self._is_entering and not is_ours:
            return ()
        if comes_in:
            effects.extend(self._begin_sync_round(hello.round))
            if not is_ours:
                effects.append(self._broadcast_hello(self._round))
        if hello.round != self._round or self.phase is not CibSyncPhase.GATHERING or sender not in self._present:
            return tuple(effects)
        self._hellos[sender] = hello
        if hello.data_record is not None:
            self._merge_data_record(hello.data_record)
        # Each Hello message lists the nodes whose manager daemon is down, which a newly started manager cannot know.
        for node in hello.absent:
            self._present.pop(NodeId(node), None)
            self._hellos.pop(NodeId(node), None)
        return (*effects, *self._choose_winning_cibs())

    def _choose_winning_cibs(self) -> Effects:
        """Decide whose CIBs win or must be merged, once every member has described its CIB in a Hello message.

        If the members' CIBs differ, start the transfer of the chosen ones.
        """
        if self._is_entering or any(node not in self._hellos for node in self._present):
            return ()
        sources = document_choice.nodes_whose_cibs_to_merge(self._hellos, self._unfit)
        if not sources:
            raise InvariantBroken("no member could send its document")
        if len({hello.digest: None for hello in self._hellos.values()}) == 1:
            return self._complete_sync_round(sources[0], None)
        self.phase = CibSyncPhase.FETCHING
        self._sources = sources
        is_new = self._local in sources and self._local not in self._parts
        self._parts |= {node: [] for node in sources if node not in self._parts}
        if is_new:
            return self._broadcast_local_cib()
        return self._merge_if_all_cibs_arrived()

    def _broadcast_local_cib(self) -> Effects:
        is_whole = document_choice.all_members_sent_cib_ancestry(self._hellos)
        rules = min(hello.merge_rules for hello in self._hellos.values())
        resent = self._past.resent if rules >= MERGE_RULES_WITH_RESENT_CHANGES else ()
        packed = encode_snapshot(Snapshot(self.cib.to_compact_xml(), self._past.forks, resent), is_whole=is_whole)
        pieces = [packed[at : at + SNAPSHOT_PART_BYTES_MAX] for at in range(0, len(packed), SNAPSHOT_PART_BYTES_MAX)]
        digest = self._hellos[self._local].digest
        return tuple(Broadcast(SnapshotPart(self._view, digest, i, len(pieces), piece)) for i, piece in enumerate(pieces))

    def _on_cib_chunk_received(self, sender: NodeId, part: SnapshotPart) -> Effects:
        if self.phase is not CibSyncPhase.FETCHING or sender not in self._parts or sender not in self._hellos:
            return ()  # This chunk of a CIB is left over from an earlier synchronization, so ignore it.
        parts = self._parts[sender]
        if part.digest != self._hellos[sender].digest or sender in self._documents or sender in self._unfit:
            return ()
        if part.index != len(parts):
            return self._exclude_corrupt_cib(sender, f"part {part.index} of its document came instead of {len(parts)}")

        parts.append(part.data)
        if len(parts) < part.count:
            return ()

        try:
            snapshot = decode_snapshot(b"".join(parts))
            document = Cib.parse_trusted(snapshot.xml)
        except Malformed as bad:
            return self._exclude_corrupt_cib(sender, f"its document cannot be read: {bad}")

        if document.digest() != part.digest:
            return self._exclude_corrupt_cib(sender, "its document does not match its digest")
        states = self._hellos[sender].past
        names = nodes(document.root)
        past = (
            ConfigurationAncestry(states, snapshot.forks, snapshot.resent)
            if states
            else initial_history_for_legacy_config(compact_xml(document.configuration))
        )
        self._documents[sender] = MergeSource(document, past, names.get(str(int(sender)), f"node {sender}"))
        return self._merge_if_all_cibs_arrived()

    def _exclude_corrupt_cib(self, owner: NodeId, reason: str) -> Effects:
        """Exclude the corrupt CIB that node `owner` sent, and choose again which nodes' CIBs to merge.

        All members received the same bytes, so they all exclude the same CIB.
        """
        remedy = f"restart the manager on node {owner}"
        report = error("cib.bad-snapshot", f"the document of node {owner} is left out", reason, remedy)
        self._unfit[owner] = None
        return (LogReport(report), *self._choose_winning_cibs())

    def _merge_if_all_cibs_arrived(self) -> Effects:
        """Merge the diverged CIBs and finish the synchronization, if all the CIBs chosen for the merge have arrived."""
        if any(node not in self._documents for node in self._sources):
            return ()
        names = nodes(self._documents[self._sources[0]].cib.root)
        sources = []
        for node in self._sources:
            majority = frozenset(
                names.get(str(int(each)), "") for each in document_choice.nodes_that_kept_quorum(node, self._hellos)
            )
            sources.append(self._documents[node]._replace(majority=majority))
        return self._complete_sync_round(self._sources[0], merge_source_cibs(sources))

    def _complete_sync_round(self, owner: NodeId, combined: MergedCib | None) -> Effects:
        """Finish the synchronization of the members' CIBs, and apply the changes that were queued meanwhile.

        `owner` is the node whose CIB ranked highest. `combined` is the resulting CIB, or None if all members had the same one.
        """
        hellos = self._hellos
        sources = self._sources
        best = hellos[owner]
        is_merged = combined is not None and combined.is_merged
        is_first = hellos[self._local].digest == best.digest
        is_ours = is_first and not is_merged
        effects: list[ReplicaEffect] = []
        if combined is not None and not is_ours:
            effects.extend(self._back_up_cib_before_overwrite(combined, owner))
            self.cib = combined.cib
            self._past = combined.past
        elif combined is None and best.past:
            self._past = self._past.with_states_known_to_peers((hello.past or () for hello in hellos.values()), best.past[-1])

        if combined is None:
            states = best.past or ()
            conflicts: tuple[ConflictRecord, ...] = ()
        else:
            states = combined.past.states
            conflicts = combined.conflicts
        included = document_choice.hellos_of_members_whose_changes_were_kept(hellos, owner, states)
        number = document_choice.version_after_sync(best, hellos, included, is_merged=is_merged)
        if number != self.cib.version:
            write_version(self.cib.root, CibTransaction(self.cib.root), number)
            self.cib.invalidate_caches(configuration=False)

        self._lineage, self._agreed = document_choice.conflict_priority_of_merged_cib(included)
        previous_agreement = self._agreement
        self._record_sync_in_config_history(included, is_merged=is_merged)
        self._is_live = True
        self.members_without_data_record = tuple(node for node, hello in hellos.items() if hello.data_record is None)
        self._taken = {NodeId(taken.node): taken for taken in best.taken}
        self.phase = CibSyncPhase.READY
        self._sources = ()
        self._parts = {}
        self._documents = {}
        self._record_sync_if_quorate()
        effects.extend(self._save_to_journal())
        effects.append(LogReport(self._sync_completed_report(owner, sources if is_merged else (), replaced=not is_ours)))
        for conflict in conflicts:
            what = f"changed on both sides while the nodes were apart: {conflict.one_line_description()}"
            effects.append(
                LogReport(
                    warning(
                        "cib.conflict", what, "", f"{conflict.remedy()}; {KEEP_WINNING_VALUE_COMMAND} {conflict.id} leaves it so"
                    )
                )
            )
        effects.append(Synced(self.cib.version, replaced=not is_ours, gave_way=not is_first))
        waiting = list(self._queue)
        self._queue.clear()
        self._queue_bytes = 0
        for change in waiting:
            effects.extend(self._apply_change(change, sent_in_agreement=previous_agreement))
        return tuple(effects)

    def _record_sync_in_config_history(self, included_hellos: tuple[Hello, ...], *, is_merged: bool) -> None:
        """Record a finished CIB synchronization in the history of configurations that later merges use to find their base.

        A merged CIB becomes a new entry in that history. Also record which members now share this node's configuration.
        """
        self._agreement = document_choice.cib_sync_round_id(self._hellos)
        if is_merged:
            self._past = self._past.with_current_state(ConfigurationStateId(self._agreement, _version_numbers(self.cib.version)))
        everybody = [NodeId(int(node)) for node in nodes(self.cib.root) if node.isdecimal()]
        is_everybody = bool(everybody) and all(node in self._hellos for node in everybody)
        if len(included_hellos) == len(self._hellos) and is_everybody:
            self._past = self._past.without_saved_configurations(hello.past[-1] for hello in included_hellos if hello.past)
        others = [node for node in self._hellos if node != self._local]
        self._in_common.on_synced_with_peers(others, is_everybody=is_everybody)

    def _back_up_cib_before_overwrite(self, merged_cib: MergedCib, owner: NodeId) -> Effects:
        """Return a request to back up this node's CIB to a file before the members' common CIB replaces it.

        Return no request if the common CIB includes all changes of the local one.
        """
        if compact_xml(self.cib.configuration) == compact_xml(merged_cib.cib.configuration) or self.cib.version == Version():
            return ()
        if includes_state(merged_cib.past.states, self._past.current_state) and all(
            conflict.patch for conflict in merged_cib.conflicts
        ):
            return ()
        common = self._merge_base_for_overwritten_changes(owner, merged_cib)
        numbers = configuration_epochs(self.cib.version)
        is_unchanged = common == compact_xml(self.cib.configuration) and self._agreed == numbers
        is_behind = is_unchanged and numbers < configuration_epochs(merged_cib.cib.version)
        if common and common != compact_xml(self.cib.configuration):
            self._in_common.remember_overwritten_cib(OverwrittenDocument(int(owner), common, self.cib.xml()))
        reason = f"node {owner} had version {merged_cib.cib.version}, which wins"
        return (BackUpDroppedCib(self.cib.xml(), self.cib.version, reason, is_behind),)

    def _merge_base_for_overwritten_changes(self, owner: NodeId, combined: MergedCib) -> bytes:
        """Return the last configuration that this node shared with node `owner`, whose CIB is about to replace the local one.

        That configuration is the base for reapplying this node's own changes to the new CIB. Return b"" if the new CIB already
        includes those changes, or if the two nodes have no shared configuration.

        New hosts that have not met yet share only the empty configuration. It serves as the base if only this node has
        resources, so that an administrator's first configuration is not lost to hosts that were never configured.
        """
        if includes_state(combined.past.states, self._past.current_state):
            return b""  # The members' common CIB already includes this node's changes, so none need reapplying.
        theirs = self._hellos[owner].past or ()
        if self._in_common.may_share_ancestor(owner, theirs, self._past.states):
            return self._in_common.merge_base(owner, theirs, self._past)
        # An ancestry that began before release 0.3.0 is incomplete. The other side may have had these resources and deleted them.
        were_founded_separately = EMPTY_STATE in theirs and EMPTY_STATE in self._past.states
        if were_founded_separately and _has_resources(self.cib) and not _has_resources(combined.cib):
            return compact_xml(Cib.empty().configuration)
        return b""

    def _sync_completed_report(self, owner: NodeId, merged: tuple[NodeId, ...], *, replaced: bool) -> Report:
        if merged:
            names = " and ".join(f"node {node}" for node in merged)
            return notice(
                "cib.merged", f"the configurations of {names} were changed separately and merged, as CIB {self.cib.version}"
            )
        nodes = ", ".join(f"node {node}" for node in self._present)
        if replaced:
            return notice("cib.agreed", f"CIB {self.cib.version} taken from node {owner}, agreed with {nodes}")
        return Report("cib.agreed", Severity.INFO, f"CIB {self.cib.version} agreed with {nodes}")

    def _record_sync_if_quorate(self) -> None:
        if self.phase is CibSyncPhase.READY and self.quorate and self.has_enough_running_managers and not self.is_in_doubt:
            self._lineage = max(self._lineage, self._view)
            self._agreed = configuration_epochs(self.cib.version)

    # ---- changes ----------------------------------------------------------------------------------------------------

    def _on_change_delivered(self, event: ChangeDelivered) -> Effects:
        if self.phase is CibSyncPhase.READY:
            return self._apply_change(event)
        if self.phase is CibSyncPhase.APART:
            return ()  # This node has lost its connection to the membership engine, so ignore changes that arrive late.
        if self._is_entering:
            return (_try_again_result(event, "this node was not part of the agreement yet"),)
        if self._queue.is_full or self._queue_bytes + len(event.data) > QUEUED_CHANGE_BYTES_MAX:
            return (_try_again_result(event, "too many changes wait for the agreement of a new view"),)
        self._queue.push(event)
        self._queue_bytes += len(event.data)
        return ()

    def _apply_change(self, change: ChangeDelivered, sent_in_agreement: int | None = None) -> Effects:
        """Apply the next change in the total order, unless it is a duplicate.

        For a change that has waited for a synchronization, `sent_in_agreement` is the id of the synchronization before that.
        """
        before = self._taken.get(change.sender)
        session = self._hellos[change.sender].session if change.sender in self._hellos else 0
        if before is not None and before.session == session and change.number <= before.number:
            return (CibChangeProcessed(change.sender, change.number, None, duplicate=True),)

        self._taken[change.sender] = LastProcessedChange(int(change.sender), session, change.number)
        text = self._saved[3] if self._saved else b""  # the configuration XML before the change
        if not change.data:
            return (CibChangeProcessed(change.sender, change.number, ChangeOutcome(self.cib.version, self.cib.version)),)

        try:
            made = decode_change(change.data)
            outcome = apply(self.cib, made)
        except Malformed as bad:
            report = error("cib.bad-change", f"a change of node {change.sender} cannot be read", str(bad))
            return (CibChangeProcessed(change.sender, change.number, None, (report,), int(CibExitCode.DATA)),)
        except Refused as no:
            return (CibChangeProcessed(change.sender, change.number, None, no.reports, no.exit_code),)

        self._record_sync_if_quorate()
        if outcome.has_configuration_changes:
            self._past = self._past.extended_with_change(
                ConfigurationStateId(self._agreement, _version_numbers(outcome.after)), text
            )
            if sent_in_agreement is not None:
                resent = ResentChange.producing(sent_in_agreement, compact_xml(self.cib.configuration))
                self._past = self._past.with_resent_change(resent)
        is_due = (
            outcome.has_configuration_changes
            or num_updates_block_index(outcome.before) != num_updates_block_index(outcome.after)
            or self._lasting_status_xml() != self._saved_status
        )
        saved = self._save_to_journal() if is_due else ()
        return (*saved, CibChangeProcessed(change.sender, change.number, outcome, sent_s=made.origin.now_s))

    def _on_write_journal(self, event: WriteJournal) -> Effects:
        """Handle a request to write a journal record although the configuration has not changed.

        Such a record saves the sequence number of the last quorate membership that synchronized the CIB. After a restart, that
        number helps to decide whose CIB wins.
        """
        if event.anew:
            self._journal.force_rewrite_on_next_record()
        elif self.phase is not CibSyncPhase.READY or (self._record[0] >= self._lineage and self._recorded == self._agreed):
            return ()
        return self._save_to_journal(again=True)

    def _save_to_journal(self, *, again: bool = False) -> Effects:
        """Write the configuration and the lasting status to the journal if they have changed, or if `again` is True."""
        key, status_xml = _journal_change_detection_key(self.cib), self._lasting_status_xml()
        if (key, status_xml) == (self._saved, self._saved_status) and not again:
            return ()
        self._saved, self._saved_status = key, status_xml
        self._record = (self._lineage, self.cib.version)
        self._recorded = self._agreed
        return (self._write_journal_record(),)

    def _save_data_record(self) -> AppendToJournal | Rewrite:
        """Write a journal record for the sake of the data record. No takeover waits for that, so it confirms no change."""
        return structs.replace(self._write_journal_record(), is_awaited=False)

    def _write_journal_record(self) -> AppendToJournal | Rewrite:
        self._saved_data_record = self.data_record
        shared, overwritten = self._in_common.merge_data_to_save()
        xml = self.cib.xml_with_status(self.cib.lasting_status(self._local))
        payload = JournalPayload(self._lineage, xml, self._agreed, self._past, shared, overwritten, self._data_record_if_any)
        return self._journal.write(payload)

    @property
    def _data_record_if_any(self) -> DataRecord | None:
        return None if self.data_record == DataRecord() else self.data_record

    def _merge_data_record(self, record: DataRecord) -> None:
        self.data_record = self.data_record.merged_with(record)

    def _lasting_status_xml(self) -> bytes:
        return compact_xml(self.cib.lasting_status(self._local))


def _has_resources(cib: Cib) -> bool:
    return cib.configuration.find("resources/*") is not None


def _version_numbers(version: Version) -> tuple[int, int, int]:
    return version.admin_epoch, version.epoch, version.num_updates


def _journal_change_detection_key(cib: Cib) -> tuple[int, int, int, bytes]:
    """Return the parts of the CIB whose change requires a new record in the journal on disk.

    They are admin_epoch, epoch, the reserved block of numbers that num_updates is in, and the configuration XML.
    """
    version = cib.version
    return (version.admin_epoch, version.epoch, num_updates_block_index(version), compact_xml(cib.configuration))


def _try_again_result(change: ChangeDelivered, reason: str) -> CibChangeProcessed:
    report = error("cib.try-again", "the change was not accepted", reason, "send it again")
    return CibChangeProcessed(change.sender, change.number, None, (report,), int(CibExitCode.TEMPORARY))
