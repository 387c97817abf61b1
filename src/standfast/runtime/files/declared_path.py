"""Performs the effects of one `Replica`, and feeds it with what happens on the disk and on the other nodes."""

from __future__ import annotations

import asyncio
import contextlib
import secrets
import sqlite3
import time
from collections import deque
from collections.abc import AsyncIterator, Callable, Iterable, Mapping
from concurrent.futures import ThreadPoolExecutor
from typing import NamedTuple

import msgspec

from standfast.base.declared_files import TOO_LARGE_CAUSE, Declaration, Hold, Mode, Problem
from standfast.base.report import Report, notice
from standfast.files import replica_effects as fx
from standfast.files.messages import Offered
from standfast.files.replica import Replica, problem_with
from standfast.files.versions import Entry, Name, is_folder, is_same
from standfast.host.file_tree import Tree, TreeFault
from standfast.runtime.files import commands
from standfast.runtime.files.commands import CommandFailed
from standfast.runtime.files.store import Store, store_file
from standfast.runtime.files.subscription import PEER_WAIT_S, Subscription
from standfast.runtime.files.watcher import Watcher
from standfast.runtime.node_start import NodePaths

BUSY_S = 30.0
"""Edits that go on for this long without a pause are reported."""
TURN_WAIT_S_MAX = 15.0
RETRY_DELAYS_S = (1.0, 2.0, 5.0, 10.0, 30.0, 60.0)
"""A failure may have a cause outside the files, such as a missing module or user. It is retried, at last once a minute."""
LONG_INSTALL_ENTRIES = 100
"""A node says that it is behind before it installs this many entries. Saying so for each small change would churn the CIB."""

_RETRIED = (Hold.UNREADABLE, Hold.CHECK_FAILED, Hold.ARRIVAL_CHECK_FAILED, Hold.NOT_INSTALLED)
DISK_FAULTS = (OSError, sqlite3.Error)


class Surroundings(NamedTuple):
    """What the declared paths share. `on_news` is called when a path's problems or `is_caught_up` may have changed.

    The cluster starts no service on this host within `between_starts`.
    """

    node: str
    paths: NodePaths
    subscriptions: Mapping[str, Subscription]
    announce: Callable[[Offered], None]
    on_news: Callable[[Report | None], None]
    between_starts: Callable[[], contextlib.AbstractAsyncContextManager[None]]


class DeclaredPath:
    """Keeps one declared path equal to its peers, one task at a time. While nothing happens, no timer runs."""

    def __init__(self, declaration: Declaration, surroundings: Surroundings) -> None:
        """Open the store, and undo an installation that was interrupted. Raise one of DISK_FAULTS if that fails."""
        self.declaration, self._around = declaration, surroundings
        self.tree = Tree(declaration)
        self._wake = asyncio.Event()
        with contextlib.ExitStack() as opened:
            self.store = opened.enter_context(
                contextlib.closing(Store(store_file(surroundings.paths.state_dir, declaration.path)))
            )
            saved = self.store.load()
            self._undo_install()
            self._watcher = Watcher(self.tree, declaration.settle_ms / 1000, self._wake.set)
            opened.callback(self._watcher.close)
            self._resources = opened.pop_all()
        ours = {name: version for name, version in saved.versions.items() if self.tree.is_ours(name)}
        self.replica = Replica(surroundings.node, lambda: secrets.randbits(62) + 1, saved._replace(versions=ours))
        self.problems: tuple[Problem, ...] | None = None
        """None until the first round has ended."""
        self.failure_output = ""
        self.is_caught_up = self._is_closing = self._needs_whole_scan = False
        self._is_frozen = self._was_frozen = True
        """A stopped cluster counts as frozen too."""
        self._turn = asyncio.Lock()
        self._retries = 0
        self._retry_at_s: float | None = None
        self._turn_ends_s: float | None = None

    def step(self, event: fx.Configured | fx.OfferReceived | fx.PeerLost) -> None:
        if isinstance(event, fx.OfferReceived):
            # This also drops each name that would lead out of the declared path.
            ours = {name: version for name, version in event.offer.versions.items() if self.tree.is_ours(name)}
            event = event._replace(offer=msgspec.structs.replace(event.offer, versions=ours))
        elif isinstance(event, fx.Configured):
            self._is_frozen = event.mode is Mode.FROZEN
            self._was_frozen |= self._is_frozen
        self.replica.step(event)
        self.is_caught_up = False
        self._wake.set()

    def close(self) -> None:
        """Make `run` return after the present task."""
        self._is_closing = True
        self._wake.set()

    async def run(self) -> None:
        """Work until `close`. Raise one of DISK_FAULTS if the store fails. This object must then be replaced."""
        with self._resources:
            while not self._is_closing:
                async with self._turn:
                    self._wake.clear()
                    await self._work()
                    wake_at_s = self._report()
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout_at(wake_at_s):
                        await self._wake.wait()

    @contextlib.asynccontextmanager
    async def between_tasks(self) -> AsyncIterator[None]:
        """Let a person's request work on files that have all just been read, because inotify does not report every edit."""
        async with self._turn:
            self._watcher.read_events()
            self._scan(is_whole=True)
            try:
                yield
            finally:
                self._wake.set()

    async def obey(self, order: fx.Order) -> None:
        async with self.between_tasks():
            self._watcher.clear()
            self.replica.step(order)
            await self._work()
            self._report()

    # ---- rounds ----------------------------------------------------------------------------------------------------

    @property
    def _is_being_edited(self) -> bool:
        return bool(self._watcher.dirty) and time.monotonic() < self._watcher.settled_at_s

    async def _work(self) -> None:
        """Run tasks until none is left, or until somebody edits the files."""
        if self._retry_at_s is not None and time.monotonic() >= self._retry_at_s and not self._is_being_edited:
            self._retry_at_s = None
            self._retries += 1
            self.replica.step(fx.Order.RETRY)
            self._watcher.dirty.update([self.tree.top] if self._needs_whole_scan else [])
        while not self._is_closing and not self._is_being_edited:
            self._scan()
            self._watcher.clear()
            self._notice_new_packages()
            skips_turn = self._turn_ends_s is not None and time.monotonic() >= self._turn_ends_s
            if not await self._perform(self.replica.step(fx.Proceed(skips_turn))):
                if self.store.needs_tidying and not self._needs_whole_scan:
                    self.store.tidy([*(each.entry for each in self.replica.versions.values()), *self.replica.edits.values()])
                return

    def _notice_new_packages(self) -> None:
        """Hosts are also patched while the whole cluster is in maintenance, or is stopped on them."""
        if self._was_frozen and not self._is_frozen and not self._needs_whole_scan:
            self._was_frozen = False
            if self.replica.versions and self.tree.has_change_before_packages(self.replica.edits):
                self.replica.step(fx.PackagesChanged())

    def _report(self) -> float | None:
        """Publish the problems, and return when to look again even if nothing happens."""
        now_s, watcher = time.monotonic(), self._watcher
        problems, timers = list(self.replica.problems), []
        is_waiting = self.replica.expects_changes()
        if self._is_being_edited:
            timers.append(watcher.settled_at_s)
            is_waiting = now_s < watcher.first_edit_s + PEER_WAIT_S
            problems = [each for each in problems if each.hold is not Hold.BEHIND]
            if now_s > watcher.first_edit_s + BUSY_S:
                problems.append(problem_with(Hold.BUSY, sorted(watcher.dirty)[:1]))
        elif watcher.dirty:
            timers.append(now_s)
        for name, subscription in self._around.subscriptions.items():
            if self.replica.has_heard(name) or not self.declaration.is_for(name):
                continue
            problems = [each for each in problems if (each.hold, each.peer) != (Hold.AWAITS_PEERS, name)]
            if now_s < subscription.awaited_until_s:
                is_waiting = True
                timers.append(subscription.awaited_until_s)
                problems.append(Problem(Hold.BEHIND, name))
            else:
                problems.append(Problem(Hold.UNREACHABLE, name, cause=subscription.fault))

        holds = {each.hold for each in self.replica.problems}
        self._turn_ends_s = (self._turn_ends_s or now_s + TURN_WAIT_S_MAX) if Hold.BEHIND in holds and is_waiting else None
        if holds.isdisjoint(_RETRIED):
            self._retries, self._retry_at_s = 0, None
        elif self._retry_at_s is None:
            self._retry_at_s = now_s + RETRY_DELAYS_S[min(self._retries, len(RETRY_DELAYS_S) - 1)]
        if not self._is_being_edited:
            timers += filter(None, (self._turn_ends_s, self._retry_at_s))
        self.is_caught_up = not is_waiting and (self._is_being_edited or not self._wake.is_set())
        self.problems = tuple(problems)
        self._around.on_news(None)
        return min(timers, default=None)

    def _scan(self, *, is_whole: bool = False) -> None:
        """Read the changed entries, or all if `is_whole`. Their content is stored, so that peers get what the check has seen."""
        if not (is_whole or self._watcher.dirty):
            return
        tree, replica = self.tree, self.replica
        roots = (tree.top,) if is_whole or self._needs_whole_scan else self._watcher.roots()
        try:
            names = tree.walk(roots, self._watcher.watch)
            if tree.top in roots:
                self._watch_parent()
            found = tree.read(names, replica.entry_on_disk, self.store.add)
            replica.step(fx.Scanned(roots, found, tree.mount_point()))
            if replica.exceeds_limits():
                raise TreeFault(TOO_LARGE_CAUSE)
            self._needs_whole_scan = False
        except OSError as fault:
            self._needs_whole_scan = True
            replica.step(fx.ScanFailed(describe(fault)))

    def _watch_parent(self) -> None:
        try:
            with self.tree.folder(b"") as parent:
                self._watcher.watch(b"", parent)
        except FileNotFoundError:
            raise TreeFault(f"there is no folder {self.tree.full_path(b'').rstrip('/')}") from None

    # ---- effects ---------------------------------------------------------------------------------------------------

    async def _perform(self, effects: Iterable[fx.Effect]) -> bool:
        """Perform the effects, and those that follow from them. Return True if one of them was a task."""
        waiting, tasks = deque(effects), []
        while waiting:
            match effect := waiting.popleft():
                case fx.Save():
                    self.store.save(effect)
                case fx.Announce(offer):
                    self._around.announce(Offered(self.declaration.path, offer))
                case fx.KeepRivals(peer, entries):
                    with contextlib.suppress(OSError):  # The peer still has them, and offers them again when it is back.
                        await self.fetch(peer, entries.values())
                        self.store.keep(entries, f"{peer}'s side of a conflict")
                case _:
                    tasks.append(effect)
        for task in tasks:
            done = await self._run_task(task)
            await self._perform(self.replica.step(done))
            if isinstance(task, fx.Install):
                # A folder stays if it holds excluded files, and an edit that inotify has missed fails the installation.
                kept = (name for name, each in task.replacements.items() if is_folder(each.before) and not each.after)
                self._watcher.dirty.update(task.replacements if done.failed_at is fx.Stage.FILES else kept)
                self._watcher.read_events()
                self._scan()
            if not self.replica.edits and not self._needs_whole_scan:
                self._watcher.clear()  # The events were our own, so there are no edits whose end to wait for.
        return bool(tasks)

    async def _run_task(self, task: fx.Verify | fx.Install) -> fx.TaskDone:
        try:
            await (self._verify(task) if isinstance(task, fx.Verify) else self._install(task))
        except CommandFailed as failed:
            self.failure_output = failed.output
            return fx.TaskDone(failed.stage, failed.cause)
        except OSError as fault:
            if self.store.unfinished_install():
                raise  # Half a change is on the disk, and must not be taken for an edit.
            return fx.TaskDone(fx.Stage.FILES, describe(fault))
        self.failure_output = ""
        return fx.TaskDone()

    async def _verify(self, task: fx.Verify) -> None:
        """Run the check and the reload. The scan after each lets the replica notice an edit that was made meanwhile."""
        checked = dict(self.replica.edits)
        for run in (self._check, self._reload) if task.reloads else (self._check,):
            try:
                await run()
            finally:
                self._watcher.read_events()
                self._scan()
            if self.replica.edits != checked:
                return

    async def _install(self, task: fx.Install) -> None:
        replacements = task.replacements
        if not replacements:
            return
        if len(replacements) >= LONG_INSTALL_ENTRIES:
            self.problems = (problem_with(Hold.BEHIND, replacements, task.peer),)
            self._around.on_news(None)
        await self.fetch(task.peer, (each.after for each in replacements.values()))
        is_checked = not self.declaration.check or await self._check_preview(replacements)
        reason = f"replaced from {task.peer}" if task.peer else "discarded"
        await self._replace(replacements, reason)
        try:
            if not is_checked:
                await self._check()
            await self._reload()
        except (CommandFailed, OSError) as fault:
            async with self._around.between_starts():
                self._undo_install()
            if isinstance(fault, CommandFailed) and fault.stage is fx.Stage.RELOAD:
                with contextlib.suppress(CommandFailed):
                    await self._reload()
            raise
        changed = problem_with(Hold.BEHIND, replacements)
        what = f"{self.declaration.path}: {changed.total} {'entry' if changed.total == 1 else 'entries'} {reason}"
        self._around.on_news(notice("files.installed", what, ", ".join(changed.files)))

    async def _replace(self, replacements: Mapping[Name, fx.Replacement], reason: str) -> None:
        """Begin an installation, and put its entries in place. After an OSError, it has been undone."""
        self.store.begin_install(replacements, reason)
        async with contextlib.AsyncExitStack() as swapping:
            try:
                staged = self.tree.stage(replacements, self.store.pieces)
                if len(replacements) > 1:  # One rename is atomic.
                    await swapping.enter_async_context(self._around.between_starts())
                self.tree.swap(staged)
                await swapping.aclose()
                self.tree.sync(replacements)
            except OSError:
                self._undo_install()
                raise

    def _undo_install(self) -> None:
        if replacements := self.store.unfinished_install():
            self.tree.undo(replacements, self.store.pieces)
            self.store.end_install()

    async def fetch(self, peer: str, entries: Iterable[Entry | None]) -> None:
        """Get the contents that the store lacks from a peer. Raise OSError if one is still missing."""
        lacking = {entry.content: entry for entry in entries if entry and self.store.lacks(entry)}
        if lacking and peer in self._around.subscriptions:
            await self._around.subscriptions[peer].fetch(self.declaration.path, list(lacking), self.store)
        if any(map(self.store.lacks, lacking.values())):
            raise TreeFault(f"{peer or 'this host'} no longer has the content")

    async def write(self, entries: Mapping[Name, Entry | None], reason: str) -> None:
        """Edit the files for a person, within `between_tasks`. The edit then takes its way like any other."""
        on_disk = {name: self.replica.entry_on_disk(name) for name in entries}
        replacements = {n: fx.Replacement(on_disk[n], entry) for n, entry in entries.items() if not is_same(on_disk[n], entry)}
        await self._replace(replacements, reason)
        self.store.end_install()

    async def _check(self) -> None:
        if self.declaration.check:
            await asyncio.to_thread(commands.check, self.declaration.check)

    async def _reload(self) -> None:
        if self.declaration.reload:
            await asyncio.to_thread(commands.reload, self.declaration.reload)

    async def _check_preview(self, replacements: Mapping[Name, fx.Replacement]) -> bool:
        scratch = self._around.paths.run_dir / "files-preview"
        arguments = (self.declaration.check, self.tree, replacements, self.store.pieces, scratch)
        with ThreadPoolExecutor(1) as thread:
            return await asyncio.wrap_future(thread.submit(commands.check_preview, *arguments))


def describe(fault: Exception) -> str:
    return fault.strerror if isinstance(fault, OSError) and fault.strerror else str(fault)
