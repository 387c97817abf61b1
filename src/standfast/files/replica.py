"""One node's copy of one declared path, as a state machine."""

from __future__ import annotations

import itertools
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from typing import NamedTuple

from standfast.base.declared_files import ENTRIES_MAX, TREE_BYTES_MAX, Hold, Mode, Problem
from standfast.files import replica_effects as fx
from standfast.files.merge import changes_in, plan_merge
from standfast.files.versions import (
    NO_VERSION,
    Change,
    Entry,
    Kind,
    Name,
    Version,
    fingerprint,
    has_seen,
    is_folder,
    is_same,
    joined,
    parent_of,
    printable,
    released,
    successor,
)

VERSIONS_MAX = 50_000
"""Beyond this many names, the oldest deletions are forgotten."""
REFUSALS_MAX = 16
NAMED_FILES_MAX = 5
"""A problem names this many files, because it is published in the CIB."""

_HOLD_OF_OWN_CHANGE = {fx.Stage.FILES: Hold.UNREADABLE, fx.Stage.CHECK: Hold.CHECK_FAILED, fx.Stage.RELOAD: Hold.RELOAD_FAILED}
_HOLD_OF_ARRIVAL = {
    fx.Stage.FILES: Hold.NOT_INSTALLED,
    fx.Stage.CHECK: Hold.ARRIVAL_CHECK_FAILED,
    fx.Stage.RELOAD: Hold.ARRIVAL_RELOAD_FAILED,
}


class _Peer:
    """What a peer has offered. `open_names` are those of which it may have something new."""

    def __init__(self, offer: fx.Offer) -> None:
        self.offer = offer
        self.versions: dict[Name, Version] = {}
        self.open_names: set[Name] = set()
        self.kept_rivals: dict[Name, Entry] = {}

    def tree(self) -> dict[Name, Entry]:
        return _tree_of(self.versions)


class _Verifying(NamedTuple):
    edits: dict[Name, Entry | None]
    overrules_peers: bool


class _Installing(NamedTuple):
    install: fx.Install
    lineage: int
    versions: Mapping[Name, Version]
    changes: frozenset[Change]


class Replica:
    """Decides when this node's edits become versions, and which versions of its peers it installs.

    The disk is the saved versions plus the `edits`. Edits become versions together, as one change, after the check and the reload
    have passed. Only versions are offered.

    Invariants (`check` asserts the first three, and tests/sim/test_sim_files.py the others):

    - The saved versions form a tree: each entry's folder is there.
    - An edit differs from the saved version, and nothing is saved before the first copy.
    - At most one task runs, and every table is within its limit.
    - An entry is replaced only by a version that has seen it, by the first copy, or on a person's order.
    - Nothing is installed while there are edits, except by the first copy or on a person's order.
    - A patch is installed on no other host, except by the first copy or on a person's order.
    """

    def __init__(self, node: str, draw_author: Callable[[], int], saved: fx.Save) -> None:
        """`draw_author` returns a positive number that no node has had before. `saved` is the sum of all earlier Save effects."""
        self._node = node
        self._draw_author, self._author = draw_author, draw_author()
        self._last_change_number = 0
        self._lineage = saved.lineage
        self._saved_mount = self._mount = saved.mount
        self.versions = dict(saved.versions)
        self.edits: dict[Name, Entry | None] = {}
        self.problems: tuple[Problem, ...] = ()
        """What the last Proceed has found."""
        self._settings = fx.Configured(Mode.FROZEN, frozenset())
        self._peers: dict[str, _Peer] = {}
        self._is_scanned = False
        self._scan_fault = ""
        self._doubted: set[Name] = set()
        self._is_patching = False
        """True from the moment when the node is taken out until it is back and has no edits."""
        self._withheld: set[Name] = set()
        """The names that this run has saved since it last sent. They are reported if no peer shows its files."""
        self._own_failure: Problem | None = None
        self._refusals: dict[frozenset[Change], Problem] = {}
        self._declined: frozenset[Change] = frozenset()
        self._is_receiving = True
        self._order: fx.Order | None = None
        self._task: _Verifying | _Installing | None = None
        self._announced: fx.Offer | None = None
        self._unannounced: set[Name] | None = None
        """The names whose versions have changed since the last offer, or None if the next offer must be whole."""
        self._out: list[fx.Effect] = []

    def check(self) -> None:
        tree = _tree_of(self.versions)
        assert all(is_folder(tree.get(parent_of(name))) for name in tree if b"/" in name)
        assert not any(is_same(entry, tree.get(name)) for name, entry in self.edits.items())
        assert self._lineage or not self.versions
        assert self._doubted <= self.edits.keys()
        assert len(self._refusals) <= REFUSALS_MAX
        assert len(self.versions) <= max(VERSIONS_MAX, len(tree))

    def step(self, event: fx.Event) -> tuple[fx.Effect, ...]:
        """Handle one event, and return the effects in the order in which to perform them. Only Proceed begins a task."""
        self._out = []
        match event:
            case fx.Configured():
                if event.mode is not self._settings.mode:
                    self._unannounced = None
                if event.mode is Mode.ACTIVE:
                    self._withheld.clear()
                self._settings = event
                self._is_patching |= event.is_taken_out
            case fx.PackagesChanged():
                self._is_patching = True
            case fx.Scanned():
                self._on_scanned(event)
            case fx.ScanFailed(cause):
                self._set_scan_fault(cause)
            case fx.OfferReceived(name, offer):
                self._on_offer(name, offer)
            case fx.PeerLost(name):
                if self._peers.pop(name, None):  # This host may have been taken back to a snapshot of its memory.
                    self._author = self._draw_author()
            case fx.Proceed(skips_turn):
                assert self._task is None
                self.problems = tuple(self._proceed(skips_turn=skips_turn))
                self._announce()
            case fx.TaskDone():
                self._on_task_done(event)
                self._announce()
            case fx.Order():
                self._on_order(event)
        return tuple(self._out)

    # ---- queries ---------------------------------------------------------------------------------------------------

    def whole_offer(self) -> fx.Offer | None:
        """Return the first offer for a peer that begins to listen, or None if this node does not know yet what it has."""
        if not (self._lineage or self._is_scanned or self._scan_fault):
            return None
        return self._offer(None)

    def entry_on_disk(self, name: Name) -> Entry | None:
        return self.edits[name] if name in self.edits else self.versions.get(name, NO_VERSION).entry

    def tree_on_disk(self) -> dict[Name, Entry]:
        return {name: entry for name, entry in (_tree_of(self.versions) | self.edits).items() if entry}

    def trees_of_peers(self) -> dict[str, dict[Name, Entry]]:
        return {name: peer.tree() for name, peer in self._peers.items() if peer.offer.is_sending}

    def exceeds_limits(self) -> bool:
        """Return True if the edits make the tree too large."""
        saved = [self.versions.get(name, NO_VERSION).entry for name in self.edits]
        count, size = _count_and_size(self.edits.values())
        saved_count, saved_size = _count_and_size(saved)
        if count <= saved_count and size <= saved_size:
            return False
        entries = [version.entry for version in self.versions.values()]
        all_count, all_size = _count_and_size(entries)
        return all_count + count - saved_count > ENTRIES_MAX or all_size + size - saved_size > TREE_BYTES_MAX

    def has_heard(self, peer: str) -> bool:
        return peer in self._peers

    def expects_changes(self) -> bool:
        """Return True if the last Proceed has only had to wait for another node's turn, or for the first copy being made."""
        senders = self.trees_of_peers() if not self._lineage else ()
        is_waiting = (
            each.hold is Hold.BEHIND or (each.hold is Hold.AWAITS_PEERS and each.peer in senders) for each in self.problems
        )
        return self._settings.mode is not Mode.FROZEN and any(is_waiting)

    # ---- events ----------------------------------------------------------------------------------------------------

    def _on_scanned(self, scan: fx.Scanned) -> None:
        names = {*scan.roots, *scan.found}
        if folders := tuple(root + b"/" for root in scan.roots if is_folder(self.entry_on_disk(root))):
            names.update(name for name in itertools.chain(self.versions, self.edits) if name.startswith(folders))
        for name in names:
            entry, version = scan.found.get(name), self.versions.get(name, NO_VERSION)
            if is_same(entry, self.entry_on_disk(name)):
                continue
            self._set_entry_on_disk(name, entry)
            self._own_failure = None
            if not self._is_scanned and (entry is None or (version.earlier and fingerprint(entry) in version.earlier)):
                self._doubted.add(name)  # Nobody watched this edit, and a restore from a backup would look the same.
            if not self._lineage:
                self._unannounced = None
        self._is_scanned, self._mount = True, scan.mount
        self._set_scan_fault("")

    def _set_scan_fault(self, cause: str) -> None:
        if not self._lineage and cause != self._scan_fault:
            self._unannounced = None
        self._scan_fault = cause

    def _set_entry_on_disk(self, name: Name, entry: Entry | None) -> None:
        self._doubted.discard(name)
        if is_same(entry, self.versions.get(name, NO_VERSION).entry):
            self.edits.pop(name, None)
        else:
            self.edits[name] = entry

    def _on_offer(self, name: str, offer: fx.Offer) -> None:
        if offer.is_whole:
            self._peers[name] = _Peer(offer)
        if peer := self._peers.get(name):
            peer.offer = offer
            peer.versions.update(offer.versions)
            peer.open_names.update(offer.versions)

    def _on_order(self, order: fx.Order) -> None:
        is_retry = order is fx.Order.RETRY
        if not is_retry:
            self._order = order
        if not is_retry or (self._own_failure and self._own_failure.hold is not Hold.RELOAD_FAILED):
            self._own_failure = None
        self._refusals = {
            changes: problem
            for changes, problem in self._refusals.items()
            if is_retry and problem.hold is Hold.ARRIVAL_RELOAD_FAILED
        }

    def _on_task_done(self, done: fx.TaskDone) -> None:
        task, self._task = self._task, None
        assert task is not None
        if isinstance(task, _Installing):
            self._on_installed(task, done)
        elif task.edits != self.edits or self._scan_fault:
            pass  # The check may have seen other files than these, so it is repeated.
        elif done.failed_at is not None:
            self._own_failure = problem_with(_HOLD_OF_OWN_CHANGE[done.failed_at], self.edits, cause=done.cause)
        elif self._lineage or not any(peer.offer.lineage for peer in self._peers.values()):
            self._commit_edits(overrules_peers=task.overrules_peers)

    def _on_installed(self, task: _Installing, done: fx.TaskDone) -> None:
        replacements, peer = task.install
        if done.failed_at is None:
            on_disk = {name: self.entry_on_disk(name) for name in task.versions} | {n: r.after for n, r in replacements.items()}
            self._save(task.versions, task.lineage)
            for name, entry in on_disk.items():
                self._set_entry_on_disk(name, entry)
        elif peer:
            self._refusals[task.changes] = problem_with(_HOLD_OF_ARRIVAL[done.failed_at], replacements, peer, done.cause)
            if len(self._refusals) > REFUSALS_MAX:
                del self._refusals[next(iter(self._refusals))]
        else:
            self._own_failure = problem_with(_HOLD_OF_OWN_CHANGE[done.failed_at], self.edits, cause=done.cause)

    # ---- the next task ---------------------------------------------------------------------------------------------

    def _proceed(self, *, skips_turn: bool) -> Iterator[Problem]:
        """Begin the next task, if there is one. Yield what holds the others back."""
        order, self._order = self._order, None
        self._is_receiving = False
        if self._is_scanned and not (self.edits or self._scan_fault or self._settings.is_taken_out):
            self._is_patching = False
        if self._scan_fault or not self._is_scanned:
            yield Problem(Hold.UNREADABLE, cause=self._scan_fault)
        elif self._settings.mode is Mode.FROZEN:
            yield from self._problems_while_frozen()
        elif not self._lineage:
            yield from self._make_first_copy(order)
        elif order is fx.Order.DISCARD and self.edits:
            saved = {name: self.versions.get(name, NO_VERSION).entry for name in self.edits}
            self._begin_install(saved, {}, self._lineage)
        elif order is fx.Order.DISCARD and (peer := self._peer_that_lacks_kept_changes()):
            self._go_back_to(peer)
        elif order is fx.Order.SEND:
            self._begin_verify(overrules_peers=True)
        elif self.edits:
            if problem := self._reason_to_doubt_edits() or self._own_failure:
                yield problem
            else:
                self._is_receiving = True
                self._begin_verify(overrules_peers=False)
        elif self._must_start_over(order):
            self._forget_lineage()
            yield from self._make_first_copy(None)
        else:
            self._is_receiving = True
            if self._mount != self._saved_mount:
                self._save({}, self._lineage)
            yield from self._receive(skips_turn=skips_turn)
            yield from filter(None, [self._own_failure])

    def _problems_while_frozen(self) -> Iterator[Problem]:
        if self.edits and self._lineage:
            yield problem_with(Hold.PAUSED, self.edits)
        for name, peer in self._sending_peers():
            merge = plan_merge(self.versions, peer.versions, peer.open_names)
            if merge.patched:
                yield problem_with(Hold.UNPATCHED, merge.patched, name)
            if names := {*merge.newer, *merge.conflicts}:
                yield problem_with(Hold.BEHIND, names, name)

    def _peer_that_lacks_kept_changes(self) -> str:
        """Return a peer that gets none of this node's changes, or lacks its patch, or "". Those are saved, and so no edits."""
        for name, peer in self._sending_peers():
            unsent = self._unsent_names(peer) if peer.offer.lineage == self._lineage else []
            is_patched = any(change.is_patch for change in changes_in(peer.versions, self.versions, unsent))
            if is_patched or (unsent and self._settings.mode is not Mode.ACTIVE):
                return name
        return ""

    def _go_back_to(self, name: str) -> None:
        """Take the peer's files with its versions, so that its next change is no conflict."""
        peer = self._peers[name]
        tree = peer.tree()
        versions = {each: peer.versions.get(each, NO_VERSION) for each in _differences(self.tree_on_disk(), tree)}
        for other in self._peers.values():  # Another peer may have one of the versions that go.
            other.open_names.update(versions.keys() & other.versions.keys())
        self._begin_install({each: tree.get(each) for each in versions}, versions, self._lineage, name)

    def _reason_to_doubt_edits(self) -> Problem | None:
        """Return why the edits must wait for a person."""
        if self._mount != self._saved_mount:
            return Problem(Hold.OTHER_FILE_SYSTEM, cause=self._saved_mount)
        saved = [self.versions.get(name, NO_VERSION).entry for name in self.edits]
        lost = sum(map(_has_content, saved)) - sum(map(_has_content, self.edits.values()))
        is_top_gone = any(entry is None and b"/" not in name for name, entry in self.edits.items())
        if is_top_gone or (lost > 0 and 2 * lost > sum(_has_content(each.entry) for each in self.versions.values())):
            return problem_with(Hold.MOSTLY_GONE, [name for name, entry in self.edits.items() if not _has_content(entry)])
        return problem_with(Hold.MAYBE_RESTORED, self._doubted) if self._doubted else None

    def _begin_verify(self, *, overrules_peers: bool) -> None:
        self._task = _Verifying(dict(self.edits), overrules_peers)
        self._out.append(fx.Verify(reloads=bool(self.edits and self._lineage)))

    def _commit_edits(self, *, overrules_peers: bool) -> None:
        """Make the edits one change. With `overrules_peers`, it also replaces what else the peers have, and releases patches."""
        bases = {name: self.versions.get(name, NO_VERSION) for name in self.edits}
        for _, peer in self._sending_peers() if overrules_peers else ():
            for name, theirs in peer.versions.items() if peer.offer.lineage == self._lineage != 0 else ():
                if not is_same(theirs.entry, self.entry_on_disk(name)):
                    bases[name] = joined(bases.get(name) or self.versions.get(name, NO_VERSION), theirs)
        if overrules_peers:
            patches = {name: each for name, each in self.versions.items() if any(change.is_patch for change in each.changes)}
            bases = {name: released(base) for name, base in (patches | bases).items()}
        self._last_change_number += 1
        change = Change(self._author, self._last_change_number, self._is_patching and bool(self._lineage) and not overrules_peers)
        versions = {name: successor(base, self.entry_on_disk(name), change) for name, base in bases.items()}
        self._save(versions, self._lineage or self._author + change.number)
        if self._settings.mode is not Mode.ACTIVE:
            self._withheld.update(versions)
        self.edits.clear()
        self._doubted.clear()

    # ---- the first copy --------------------------------------------------------------------------------------------

    def _make_first_copy(self, order: fx.Order | None) -> Iterator[Problem]:
        """Take the files of a peer that has the first copy. If no peer has it, make it, provided that this node is the source."""
        if founded := [name for name, peer in self._peers.items() if peer.offer.lineage]:
            sender = next((name for name, _ in self._sending_peers() if name in founded), "")
            yield from self._join(sender) if sender else [Problem(Hold.AWAITS_PEERS, founded[0])]
            return
        trees = self.trees_of_peers() | {self._node: self.tree_on_disk()}
        candidates = sorted(name for name, tree in trees.items() if not all(map(is_folder, tree.values())))
        source = self._settings.source
        # A node that sends nothing says that it has no first copy, but does not show whether its files differ.
        unheard = sorted(self._settings.peers - (self._peers.keys() if source else trees.keys()))
        if self._settings.mode is not Mode.ACTIVE:
            yield Problem(Hold.AWAITS_PEERS, self._node)
        elif order is fx.Order.SEND:
            self._begin_verify(overrules_peers=False)
        elif unheard or (not self._peers and self._settings.has_other_nodes) or (source and source not in trees):
            # An absent node may have the first copy, and this one may have been reinstalled.
            yield Problem(Hold.AWAITS_PEERS, unheard[0] if unheard else source if source != self._node else "")
        elif source and candidates and source not in candidates:
            yield Problem(Hold.EMPTY_SOURCE, source)
        elif not source and (rivals := [name for name in candidates if _differences(trees[name], trees[candidates[0]])]):
            yield problem_with(Hold.NO_SOURCE, _differences(trees[rivals[0]], trees[candidates[0]]), rivals[0], candidates[0])
        elif candidates and self._node == (source or candidates[0]):
            if self._own_failure:
                yield self._own_failure
            else:
                self._begin_verify(overrules_peers=False)
        elif candidates:
            yield Problem(Hold.AWAITS_PEERS, source or candidates[0])

    def _join(self, name: str) -> Iterator[Problem]:
        peer = self._peers[name]
        changes, tree = changes_in({}, peer.versions, peer.versions), peer.tree()
        if changes in self._refusals:
            yield self._refusals[changes]
            return
        entries = {each: tree.get(each) for each in _differences(self.tree_on_disk(), tree)}
        self._begin_install(entries, dict(peer.versions), peer.offer.lineage, name, changes)
        yield Problem(Hold.BEHIND, name)

    def _must_start_over(self, order: fx.Order | None) -> bool:
        """Return True if this node gives up its lineage for a peer's: on a person's order, or because that changes no file."""
        others = [peer for _, peer in self._sending_peers() if peer.offer.lineage not in (0, self._lineage)]
        if not others or order is fx.Order.DISCARD:
            return bool(others)
        taken = others[0]  # A node without a lineage joins the lowest.
        return taken.offer.lineage < self._lineage and not _differences(taken.tree(), self.tree_on_disk())

    def _forget_lineage(self) -> None:
        self.edits = dict(self.tree_on_disk())
        self._out.append(fx.Save(0, self._mount, {}, tuple(self.versions)))
        self._lineage, self.versions, self._unannounced = 0, {}, None
        for peer in self._peers.values():
            peer.open_names = set(peer.versions)

    # ---- the changes of peers --------------------------------------------------------------------------------------

    def _sending_peers(self) -> list[tuple[str, _Peer]]:
        """Return the peers that offer versions, those of the lowest lineage first."""
        sending = (each for each in self._peers.items() if each[1].offer.is_sending)
        return sorted(sending, key=lambda each: (each[1].offer.lineage, each[0]))

    def _receive(self, *, skips_turn: bool) -> Iterator[Problem]:
        self._declined = frozenset()
        if self._withheld and not self._sending_peers():
            yield problem_with(Hold.PAUSED, self._withheld)
        for name, peer in self._sending_peers():
            if peer.offer.lineage == self._lineage:
                yield from self._receive_from(name, peer, skips_turn=skips_turn)
            elif peer.offer.lineage:
                yield problem_with(Hold.UNRELATED, _differences(peer.tree(), self.tree_on_disk()), name)

    def _receive_from(self, name: str, peer: _Peer, *, skips_turn: bool) -> Iterator[Problem]:
        merge = plan_merge(self.versions, peer.versions, peer.open_names)
        peer.open_names = merge.newer.keys() | merge.held
        is_full = len(self.versions) >= VERSIONS_MAX
        agreed = {each: version for each, version in merge.agreed.items() if each in self.versions or not is_full}
        if agreed and self._task is None:
            self._save(agreed, self._lineage)
        else:
            peer.open_names.update(agreed)
        if self._settings.mode is not Mode.ACTIVE and (kept := self._unsent_names(peer)):
            yield problem_with(Hold.PAUSED, kept, name)
        self._declined |= changes_in(self.versions, peer.versions, merge.held)
        if merge.patched:
            yield problem_with(Hold.UNPATCHED, merge.patched, name)
        if merge.conflicts:
            self._keep_rivals(name, peer, merge.conflicts | merge.tied)
            yield problem_with(Hold.CONFLICT, merge.conflicts, name)
        if not merge.newer:
            return
        changes = changes_in(self.versions, peer.versions, merge.newer)
        if changes in self._refusals:
            self._declined |= changes
            yield self._refusals[changes]
        elif harmed := [other for other, each in self._peers.items() if changes and changes <= each.offer.harmful]:
            self._declined |= changes
            yield problem_with(Hold.ROLL_OUT_STOPPED, merge.newer, harmed[0])
        else:
            if self._task is None and (skips_turn or self._is_turn_for(merge.newer, changes)):
                entries = {each: version.entry for each, version in merge.newer.items()}
                self._begin_install(entries, merge.newer, self._lineage, name, changes)
            yield problem_with(Hold.BEHIND, merge.newer, name)

    def _unsent_names(self, peer: _Peer) -> list[Name]:
        theirs = ((name, mine, peer.versions.get(name, NO_VERSION)) for name, mine in self.versions.items())
        return [name for name, mine, other in theirs if not is_same(mine.entry, other.entry) and not has_seen(other, mine)]

    def _keep_rivals(self, name: str, peer: _Peer, names: Iterable[Name]) -> None:
        entries = ((each, peer.versions[each].entry) for each in names)
        if rivals := {each: entry for each, entry in entries if entry and peer.kept_rivals.get(each) != entry}:
            peer.kept_rivals.update(rivals)
            self._out.append(fx.KeepRivals(name, rivals))

    def _is_turn_for(self, versions: Mapping[Name, Version], changes: frozenset[Change]) -> bool:
        """Return True if every node with an earlier name has taken or declined the changes.

        Hosts thus reload one after the other, and a change that breaks the service on one of them reaches no further.
        """
        return all(
            changes & peer.offer.declined
            or all(has_seen(peer.versions.get(each, NO_VERSION), version) for each, version in versions.items())
            for name, peer in self._sending_peers()
            if name < self._node and peer.offer.is_receiving and peer.offer.lineage == self._lineage
        )

    def _begin_install(
        self,
        entries: Mapping[Name, Entry | None],
        versions: Mapping[Name, Version],
        lineage: int,
        peer: str = "",
        changes: frozenset[Change] = frozenset(),
    ) -> None:
        install = fx.Install({name: fx.Replacement(self.entry_on_disk(name), entry) for name, entry in entries.items()}, peer)
        self._task = _Installing(install, lineage, versions, changes)
        self._out.append(install)

    # ---- the disk and the offers -----------------------------------------------------------------------------------

    def _save(self, versions: Mapping[Name, Version], lineage: int) -> None:
        if lineage != self._lineage:
            self._unannounced = None
        elif self._unannounced is not None:
            self._unannounced.update(versions)
        self._withheld.difference_update(versions)
        for name, version in versions.items():
            self.versions.pop(name, None)  # The table stays in the order of the last changes.
            self.versions[name] = version
        deleted = (name for name, version in self.versions.items() if version.entry is None)
        forgotten = tuple(itertools.islice(deleted, max(0, len(self.versions) - VERSIONS_MAX)))
        for name in forgotten:
            del self.versions[name]
            self._withheld.discard(name)
        self._lineage, self._saved_mount = lineage, self._mount
        self._out.append(fx.Save(lineage, self._mount, versions, forgotten))

    def _offer(self, names: Collection[Name] | None) -> fx.Offer:
        is_listable = bool(self._lineage) or not self._scan_fault  # Before the first copy, an offer lists the disk.
        is_sending = self._settings.mode is Mode.ACTIVE and is_listable
        if not is_sending:
            versions = {}
        elif not self._lineage:
            versions = {name: Version(entry, {}) for name, entry in self.edits.items()} if names is None else {}
        else:
            versions = dict(self.versions) if names is None else {n: self.versions[n] for n in names if n in self.versions}
        harmful = (changes for changes, problem in self._refusals.items() if problem.hold is Hold.ARRIVAL_RELOAD_FAILED)
        flags = (names is None, is_sending, self._is_receiving)
        return fx.Offer(self._lineage, versions, *flags, self._declined, frozenset().union(*harmful))

    def _announce(self) -> None:
        offer = self.whole_offer() if self._unannounced is None else self._offer(self._unannounced)
        if offer is None:
            return
        self._unannounced = set()
        if offer != self._announced:
            self._out.append(fx.Announce(offer))
        self._announced = self._offer(())


def _count_and_size(entries: Iterable[Entry | None]) -> tuple[int, int]:
    sizes = [entry.size for entry in entries if entry is not None]
    return len(sizes), sum(sizes)


def _tree_of(versions: Mapping[Name, Version]) -> dict[Name, Entry]:
    return {name: version.entry for name, version in versions.items() if version.entry}


def _differences(one: Mapping[Name, Entry], other: Mapping[Name, Entry]) -> list[Name]:
    return [name for name in one.keys() | other.keys() if not is_same(one.get(name), other.get(name))]


def _has_content(entry: Entry | None) -> bool:
    return entry is not None and (entry.kind is Kind.LINK or entry.size > 0)


def problem_with(hold: Hold, names: Collection[Name], peer: str = "", cause: str = "") -> Problem:
    """Return a problem that names the first few of the files."""
    shown = tuple(map(printable, sorted(names)[:NAMED_FILES_MAX]))
    return Problem(hold, peer, shown, len(names), cause)
