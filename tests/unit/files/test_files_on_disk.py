"""Declared files are read and written faithfully and never through a link, and the store keeps what was replaced."""

from __future__ import annotations

import asyncio
import contextlib
import os
import sqlite3
import subprocess
import time
from pathlib import Path
from types import SimpleNamespace

import pytest

from standfast.base.declared_files import Declaration, Hold, Mode
from standfast.base.report import Refused
from standfast.files.replica import problem_with
from standfast.files.replica_effects import Configured, Offer, OfferReceived, Order, Replacement, Save
from standfast.files.versions import Change, Entry, Kind, Version, successor
from standfast.host import file_tree
from standfast.host.file_tree import Tree, TreeFault
from standfast.runtime.files import store as store_module
from standfast.runtime.files.declared_path import DeclaredPath, Surroundings
from standfast.runtime.files.local_requests import LocalRequest, answer
from standfast.runtime.files.store import Store
from standfast.runtime.files.watcher import Watcher


@pytest.fixture
def store(tmp_path):
    with contextlib.closing(Store(tmp_path / "store")) as opened:
        yield opened


def site(folder: Path, files: dict[str, str], exclude=()) -> Tree:
    for name, text in files.items():
        path = folder / "site" / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.symlink_to(text[2:]) if text.startswith("->") else path.write_text(text)
    return Tree(Declaration(str(folder / "site"), exclude=exclude))


def scan(tree, store=None):
    return tree.read(tree.walk([tree.top], lambda *_: None), lambda _: None, store and store.add)


def timeless(entries):
    return {name: (e.kind, e.mode, e.owner, e.content) for name, e in entries.items()}


def replacements(old, new):
    return {
        name: Replacement(old.get(name), new.get(name))
        for name in old | new
        if timeless(old).get(name) != timeless(new).get(name)
    }


OLD = {"a": "old", "gone/x": "x", "turns-folder": "file", "turns-file/y": "y", "same": "same"}
NEW = {
    "a": "new",
    "new/deep/\udcff b": "",
    "turns-folder/z": "z" * (3 << 20),
    "turns-file": "file",
    "l": "->../x",
    "same": "same",
}


def test_an_installed_tree_has_the_contents_modes_links_and_times_of_its_source(tmp_path, store):
    source, target = site(tmp_path / "1", NEW), site(tmp_path / "2", OLD)
    os.chmod(tmp_path / "1/site/a", 0o4710)
    new = scan(source, store)
    target.install(replacements(scan(target), new), store.pieces)
    assert timeless(scan(target)) == timeless(new)
    assert scan(target)[b"site/a"] == new[b"site/a"]


@pytest.mark.parametrize("call", ["rename", "unlink", "mkdir", "fchmod"])
@pytest.mark.parametrize("survives", range(3))
def test_an_interrupted_installation_is_undone(tmp_path, store, monkeypatch, call, survives):
    source, target = site(tmp_path / "1", NEW), site(tmp_path / "2", OLD)
    old = scan(target, store)
    plan, real, calls = replacements(old, scan(source, store)), getattr(os, call), iter(range(survives))

    def until_the_power_fails(*words, **options):
        if next(calls, None) is None:
            raise KeyboardInterrupt
        return real(*words, **options)

    with monkeypatch.context() as patched:
        patched.setattr(os, call, until_the_power_fails)
        with pytest.raises(KeyboardInterrupt):
            target.install(plan, store.pieces)
    target.undo(plan, store.pieces)
    assert timeless(scan(target)) == timeless(old)
    assert not list((tmp_path / "2").rglob(".standfast-*"))


def test_an_edit_during_an_installation_is_not_overwritten(tmp_path, store):
    source, target = site(tmp_path / "1", {"a": "new", "b": "new"}), site(tmp_path / "2", {"a": "old", "b": "old"})
    plan = replacements(scan(target, store), scan(source, store))

    def contents(digest):
        (tmp_path / "2/site/b").write_text("by hand")
        return store.pieces(digest)

    with pytest.raises(TreeFault, match="edited meanwhile"):
        target.install(plan, contents)
    target.undo(plan, store.pieces)
    assert {each.name: each.read_text() for each in (tmp_path / "2/site").iterdir()} == {"a": "old", "b": "by hand"}


def test_nothing_is_read_or_written_through_a_link(tmp_path, store):
    (outside := tmp_path / "outside").mkdir()
    (outside / "secret").write_text("secret")
    new = scan(site(tmp_path / "1", {"d/x": "x"}), store)
    target = site(tmp_path / "2", {"d": f"->{outside}"})
    assert scan(target).keys() == {b"site", b"site/d"}
    assert not target.read([b"site/d/secret"], lambda _: None)
    with pytest.raises(TreeFault):
        target.install({b"site/d/x": Replacement(None, new[b"site/d/x"])}, store.pieces)
    assert os.listdir(outside) == ["secret"]
    with pytest.raises(TreeFault, match="declare that path instead"):
        scan(Tree(Declaration(str(tmp_path / "2/site/d"))))


@pytest.mark.parametrize("name", [b"site/../x", b"/etc/x", b"other", b"site//x", b"site/x.log", b"site/own/key", b"site/.a.swp"])
def test_a_name_outside_the_path_or_an_excluded_one_is_not_ours(tmp_path, name):
    assert not site(tmp_path, {}, ("*.log", "own")).is_ours(name)


@pytest.mark.parametrize(
    ("files", "said"),
    [
        ({"db/PG_VERSION": "15"}, "database"),
        ({"app.db": "SQLite format 3\0"}, "database"),
        (dict.fromkeys("abcdef", ""), "DRBD or NFS"),
        ({"a/b/c/d": ""}, "levels of folders"),
    ],
)
def test_a_database_or_too_many_files_are_refused(tmp_path, monkeypatch, files, said):
    monkeypatch.setattr(file_tree, "ENTRIES_MAX", 5)
    monkeypatch.setattr(file_tree, "FOLDER_DEPTH_MAX", 3)
    with pytest.raises(TreeFault, match=said):
        scan(site(tmp_path, files))


def test_a_name_is_shown_on_one_line_without_control_characters(tmp_path):
    name, shown = b"site/a b\n\x1b[2J\xff\xc3\xa4", r"site/a b\n\x1b[2J\xffä"
    assert problem_with(Hold.CONFLICT, [name]).files == (shown,)
    assert site(tmp_path, {}).full_path(name) == f"{tmp_path}/{shown}"


@pytest.fixture
def alone(tmp_path):
    """Return a context manager that runs tmp_path/site as the only node does, after its first copy."""

    @contextlib.asynccontextmanager
    async def running(between_starts=contextlib.nullcontext):
        paths = SimpleNamespace(state_dir=tmp_path, run_dir=tmp_path)
        around = Surroundings("n1", paths, {}, lambda _offer: None, lambda _report: None, between_starts)
        declared = DeclaredPath(Declaration(str(tmp_path / "site")), around)
        declared.step(Configured(Mode.ACTIVE, frozenset(), has_other_nodes=False))
        try:
            await declared.obey(Order.RETRY)
            yield declared
        finally:
            declared.close()
            await declared.run()

    (tmp_path / "files").mkdir()
    return running


def texts(folder):
    return {each.name: each.read_text() for each in folder.iterdir() if not each.name.startswith(".")}


def watched(tree, edit):
    """Return the names to scan after `edit`, and whether the wait for its end is longer than the declared one."""

    async def watch():
        with contextlib.closing(Watcher(tree, 1, lambda: None)) as watcher:
            tree.walk([tree.top], watcher.watch)
            watcher.clear()
            edit()
            watcher.read_events()
            return set(watcher.roots()), watcher.settled_at_s > time.monotonic() + 1

    return asyncio.run(watch())


def test_only_a_file_that_is_still_open_prolongs_the_wait_for_the_edits_to_end(tmp_path):
    site(tmp_path / "new", {"folder/a": "new", "link": "->folder/a"})
    tree, untar = site(tmp_path, {"b": "b"}), "tar -C new -c site | tar -x"
    assert watched(tree, lambda: subprocess.check_call(untar, shell=True, cwd=tmp_path)) == (
        {b"site/folder", b"site/link"},
        False,
    )
    with (tmp_path / "site/b").open("ab", buffering=0) as file:
        assert watched(tree, lambda: file.write(b"half")) == ({b"site/b"}, True)


@pytest.mark.parametrize("edit", [lambda path: path.write_text("new"), lambda path: path.chmod(0o600)], ids=["write", "chmod"])
def test_an_edit_of_a_hard_link_is_found_under_its_other_names(tmp_path, edit):
    tree = site(tmp_path, {"a": "old"})
    (tmp_path / "site/b").hardlink_to(tmp_path / "site/a")
    assert watched(tree, lambda: edit(tmp_path / "site/a")) == ({b"site"}, False)


def edit_unnoticed(folder):
    """Write to site/a through a hard link in another folder, of which inotify says nothing."""
    (folder / "files/link").hardlink_to(folder / "site/a")
    (folder / "files/link").write_text("unnoticed")


def test_a_send_takes_what_is_on_the_disk_although_no_event_has_named_it(tmp_path, alone):
    async def send():
        async with alone() as declared:
            edit_unnoticed(tmp_path)
            await declared.obey(Order.SEND)
            return declared.replica.versions[b"site/a"].entry.size

    site(tmp_path, {"a": "a"})
    assert asyncio.run(send()) == len("unnoticed")


def test_an_unnoticed_edit_in_the_way_of_a_peers_change_becomes_a_conflict(tmp_path, alone):
    async def receive():
        async with alone() as declared:
            edit_unnoticed(tmp_path)
            offer = declared.replica.whole_offer()
            versions = offer.versions | {b"site/a": successor(offer.versions[b"site/a"], None, Change(1, 1))}
            declared.step(OfferReceived("n2", Offer(offer.lineage, versions, is_whole=True, is_sending=True, is_receiving=True)))
            await declared._work()
            return [each.hold for each in declared.replica.problems]

    site(tmp_path, {"a": "a"})
    assert asyncio.run(receive()) == [Hold.CONFLICT]


def test_a_comparison_shows_control_characters_as_text(tmp_path, alone):
    async def compare():
        async with alone() as declared:
            site(tmp_path, {"a": "\tone\r\n\x1b[2J\n", "link": "->\x1b[2J"})
            await declared.obey(Order.RETRY)
            return (await answer(LocalRequest("files.versions", declared.tree.path, batch=1), [declared], Mode.ACTIVE))["text"]

    site(tmp_path, {"a": "\tone\n"})
    text = asyncio.run(compare())
    assert "-\tone\n+\tone\\r\n+\\x1b[2J\n" in text
    assert "a link to \\x1b[2J" in text


def test_a_discard_that_can_undo_nothing_says_so_during_a_roll(tmp_path, alone):
    async def discard():
        async with alone() as declared:
            declared.step(Configured(Mode.RECEIVING, frozenset()))
            (tmp_path / "site/a").write_text("upgraded")
            await declared.obey(Order.RETRY)
            await answer(LocalRequest("files.discard", declared.tree.path), [declared], Mode.RECEIVING)

    site(tmp_path, {"a": "a"})
    with pytest.raises(Refused) as refused:
        asyncio.run(discard())
    assert "crm files versions" in refused.value.reports[0].remedy


def test_a_restored_version_undoes_all_of_its_change_and_no_service_starts_in_the_middle(tmp_path, alone):
    @contextlib.asynccontextmanager
    async def between_starts():
        seen.append(texts(tmp_path / "site"))
        yield
        seen.append(texts(tmp_path / "site"))

    async def edit_and_restore():
        async with alone(between_starts) as declared:
            declared.store.keep({b"site/a": declared.replica.entry_on_disk(b"site/a")}, "a failed attempt")
            site(tmp_path, new)
            await declared.obey(Order.RETRY)
            request = LocalRequest("files.restore", declared.tree.path, batch=declared.store.kept()[-1].batch)
            await answer(request, [declared], Mode.ACTIVE)

    old, new, seen = {"a": "old", "b": "old"}, {"a": "new", "b": "new", "added": "new"}, []
    site(tmp_path, old)
    asyncio.run(edit_and_restore())
    assert seen == [new, old]


@pytest.mark.parametrize(("packages_after_s", "is_patch"), [(5, True), (-5, False)])
def test_edits_on_a_stopped_node_are_a_patch_if_the_package_manager_ran(tmp_path, alone, monkeypatch, packages_after_s, is_patch):
    async def last_change():
        async with alone() as declared:
            return declared.replica.versions[b"site/a"].changes[-1]

    monkeypatch.setattr(file_tree, "PACKAGE_DATABASES", (tmp_path / "status",))
    site(tmp_path, {"a": "old"})
    asyncio.run(last_change())
    site(tmp_path, {"a": "new"})
    (tmp_path / "status").touch()
    os.utime(tmp_path / "status", (0, (tmp_path / "site/a").stat().st_ctime + packages_after_s))
    assert asyncio.run(last_change()).is_patch == is_patch


def test_a_new_folder_appears_whole_and_a_link_never_before_its_target(tmp_path, store, monkeypatch):
    source = site(tmp_path / "1", {"a-link": "->z/key", "b": "new", "c": "added", "z/key": "key", "z/cert": "cert"})
    target = site(tmp_path / "2", {"a-link": "->b", "b": "old"})
    real, renamed = os.rename, []
    monkeypatch.setattr(os, "rename", lambda old, new, **folders: (renamed.append(new), real(old, new, **folders)))
    target.install(replacements(scan(target), scan(source, store)), store.pieces)
    assert renamed == [b"c", b"z", b"b", b"a-link"]


def test_a_busy_file_pushes_out_no_part_of_another_version(tmp_path, store, monkeypatch):
    monkeypatch.setattr(store_module, "KEPT_PER_NAME_MAX", 2)
    entries = [scan(site(tmp_path, {"a": str(number)}), store)[b"site/a"] for number in range(5)]
    store.keep({b"site/a": entries[0], b"site/b": entries[0]}, "")
    for entry in entries[1:]:
        store.keep({b"site/a": entry}, "")
    store.tidy(())
    assert [each.batch for each in store.kept()] == [1, 1, 4, 5]


def test_an_owner_that_this_host_lacks_stops_the_installation(tmp_path, store):
    with pytest.raises(TreeFault, match="no user stranger"):
        site(tmp_path, {}).install({b"site": Replacement(None, Entry(Kind.FOLDER, 0o755, "stranger", "root"))}, store.pieces)


def test_the_oldest_replaced_versions_and_their_contents_go_at_the_limit(tmp_path, store, monkeypatch):
    monkeypatch.setattr(store_module, "KEPT_BYTES_MAX", 25)
    entries = [scan(site(tmp_path, {"a": str(number) * 10}), store)[b"site/a"] for number in range(5)]
    for number, entry in enumerate(entries):
        store.save(Save(7, "/", {b"site/a": Version(entry, {1: number})}))
    store.tidy([entries[-1]])
    assert [each.entry for each in store.kept()] == entries[2:4]
    assert [store.lacks(entry) for entry in entries] == [True, True, False, False, False]


def test_a_store_of_format_1_opens_whole_and_a_later_one_is_refused(tmp_path):
    with contextlib.closing(sqlite3.connect(tmp_path / "store")) as database:
        database.executescript(Path(__file__).with_name("format-1.sql").read_text())
    with contextlib.closing(Store(tmp_path / "store")) as store:
        saved, (kept,) = store.load(), store.kept()
        version = saved.versions[b"site/a"]
        assert (saved.lineage, saved.mount, version.seen, version.changes) == (7, "/srv", {5: 2}, (Change(5, 2),))
        assert (version.entry.mode, version.entry.owner, list(store.pieces(version.entry.content))) == (0o640, "root", [b"new"])
        assert list(store.pieces(kept.entry.content)) == [b"old"]
        assert store.unfinished_install() == {b"site/b": Replacement(None, version.entry)}
        store._db.execute("PRAGMA user_version = 2")
    with pytest.raises(TreeFault, match="later release"):
        Store(tmp_path / "store")
