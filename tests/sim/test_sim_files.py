"""The declared files become equal, a mistake stays on its host, and no saved version disappears (rules: files_rig.py)."""

from __future__ import annotations

import copy

import pytest

from standfast.base.declared_files import Hold, Mode
from standfast.files import merge, replica
from standfast.files import replica_effects as fx
from standfast.files.versions import Version
from tests.sim.files_rig import FOLDER, NOTHING_SAVED, TOP, World, file, play, tree

START = tree(a="a", b="b", c="c")


def settled(*disks, source=""):
    world = World(disks or (START, START), source=source)
    world.settle()
    return world, *world.hosts.values()


@pytest.mark.parametrize("first", [0, *(pytest.param(n, marks=pytest.mark.thorough) for n in range(25, 500, 25))])
def test_drawn_histories_lose_no_version_and_end_equal(first):
    for seed in range(first, first + 25):
        play(seed)


def test_the_rules_notice_a_merge_in_which_the_peer_always_wins(monkeypatch):
    def peer_wins(own, theirs, names):
        plan = merge.plan_merge(own, theirs, names)
        files = {name: theirs[name] for name in plan.conflicts if name in (b"site/a", b"site/b", b"site/c") and not plan.tied}
        return plan._replace(newer=plan.newer | files, conflicts=plan.conflicts - files.keys())

    monkeypatch.setattr(replica, "plan_merge", peer_wins)
    with pytest.raises(AssertionError, match="lost"):
        [play(seed) for seed in range(100)]


def test_the_rules_notice_a_stale_version_that_comes_back(monkeypatch):
    world, n1, n2 = settled()
    stale = {b"site/a": n1.saved.versions[b"site/a"]}
    n1.put(a="new")
    world.settle()
    world.order(n1, fx.Order.SEND)
    n1.put(a="newer")
    monkeypatch.setattr(replica, "plan_merge", lambda *_: merge.Merge({}, dict(stale), set(), set(), set()))
    n2.advance(skips_turn=True)
    with pytest.raises(AssertionError, match="lost"):
        n2.advance()


def test_hosts_that_differ_wait_for_a_named_source():
    world, n1, n2 = settled(tree(a="one"), tree(a="two", b="b"))
    assert n1.holds == n2.holds == {Hold.NO_SOURCE}
    assert n1.replica.problems[0].files == ("site/a", "site/b")
    world.order(n1, fx.Order.SEND)
    world.settle()
    assert n2.disk == tree(a="one")
    assert {file("two"), file("b")} <= n2.kept


def test_an_empty_host_gets_the_first_copy_and_never_gives_it():
    _, n1, _ = settled({}, START)
    assert n1.disk == START
    _, n1, n2 = settled({TOP: FOLDER}, START, source="n1")
    assert (n2.disk, n1.holds) == (START, {Hold.EMPTY_SOURCE})


@pytest.mark.parametrize(("source", "disk"), [("n1", START), ("", tree(a="other"))])
def test_a_node_in_standby_gets_the_first_copy_only_from_a_named_source(source, disk):
    world = World((START, tree(a="other")), source=source)
    world.isolate("n2")
    world.hosts["n2"].mode = Mode.RECEIVING
    world.heal()
    world.settle()
    assert world.hosts["n2"].disk == disk


@pytest.mark.parametrize(("source", "has_first_copy"), [("n1", True), ("", False)])
def test_a_new_host_that_cannot_read_its_folder_says_so_and_is_not_taken_for_empty(source, has_first_copy):
    world = World((START, START), source=source)
    n1, n2 = world.hosts.values()
    world.isolate("n2")
    n2.is_unreadable = True
    n2.boot()
    world.heal()
    world.settle()
    assert n1.replica.has_heard("n2"), "the starts on n1 would wait for n2"
    assert (bool(n1.saved.lineage), n2.holds) == (has_first_copy, {Hold.UNREADABLE})
    n2.is_unreadable = False
    world.settle()
    assert n1.saved.lineage == n2.saved.lineage != 0


def test_a_reinstalled_source_only_receives():
    world, n1, n2 = settled(START, {}, source="n1")
    world.isolate("n1")
    n1.disk, n1.saved = tree(a="default", z="default"), NOTHING_SAVED
    n1.boot()
    world.settle()
    world.heal()
    world.settle()
    assert n1.disk == n2.disk == START


@pytest.mark.parametrize("restores_state", [True, False])
def test_a_restored_host_overwrites_nothing(restores_state):
    world, n1, n2 = settled()
    backup = n2.saved
    n1.put(a="new", d="new")
    world.settle()
    world.isolate("n2")
    n2.disk, n2.saved = dict(START), backup if restores_state else n2.saved
    n2.boot()
    world.heal()
    world.settle()
    assert n2.holds == (set() if restores_state else {Hold.MAYBE_RESTORED})
    world.order(n2, fx.Order.DISCARD)
    world.settle()
    assert n1.disk == n2.disk == tree(a="new", b="b", c="c", d="new")


def test_a_conflict_keeps_both_versions_and_holds_the_rest_of_its_change():
    world, n1, n2 = settled()
    world.isolate("n1")
    n1.put(a="one", b="with a")
    n2.put(a="two")
    world.settle()
    n1.put(c="by itself")
    world.settle()
    world.heal()
    world.settle()
    assert n1.holds == n2.holds == {Hold.CONFLICT}
    assert n2.disk == tree(a="two", b="b", c="by itself")
    assert file("one") in n2.kept
    assert file("two") in n1.kept
    world.order(n1, fx.Order.SEND)
    world.settle()
    assert world.is_equal()
    assert not n1.holds | n2.holds


def test_the_same_upgrade_on_both_hosts_is_no_conflict():
    world, n1, n2 = settled()
    n2.mode = Mode.RECEIVING
    n2.configure()
    n2.put(a="upgraded")
    world.settle()
    assert (n1.disk, n2.holds) == (START, {Hold.PAUSED})
    n1.put(a="upgraded")
    n2.mode = Mode.ACTIVE
    n2.configure()
    world.settle()
    assert not n1.holds | n2.holds


def patch(world, host, **texts):
    for mode in (Mode.RECEIVING, Mode.ACTIVE):
        host.mode = mode
        host.configure()
        host.put(**texts)
        world.settle()


def test_a_patch_reaches_no_host_until_that_has_made_it_too():
    world, n1, n2, n3 = settled(START, START, START)
    patch(world, n3, a="upgraded", d="added")
    world.isolate("n3")
    n3.boot()
    world.heal()
    for number in range(20):
        n3.put(a=f"edited {number}", b="renewed" if number == 19 else "b")
        world.settle()
    n3.put(c="by itself")
    world.settle()
    assert (n1.disk, n1.holds) == (tree(a="a", b="b", c="by itself"), {Hold.UNPATCHED})
    patch(world, n2, a="edited 19", d="added")
    assert (n2.disk, n2.holds, n1.disk) == (n3.disk, set(), tree(a="a", b="b", c="by itself"))
    patch(world, n1, a="edited 19", d="added")
    n3.put(a="later")
    world.settle()
    assert (world.is_equal(), n1.disk[b"site/a"], n1.holds | n2.holds | n3.holds) == (True, file("later"), set())


@pytest.mark.parametrize(
    ("node", "order", "is_kept"), [("n2", fx.Order.SEND, True), ("n1", fx.Order.SEND, False), ("n2", fx.Order.DISCARD, False)]
)
def test_a_person_settles_a_patch_that_only_one_host_has(node, order, is_kept):
    world, n1, n2 = settled()
    patch(world, n2, a="upgraded", d="added")
    world.order(world.hosts[node], order)
    world.settle()
    assert n1.disk == n2.disk == (tree(a="upgraded", b="b", c="c", d="added") if is_kept else START)
    assert not n1.holds | n2.holds


def test_an_edit_that_is_only_scanned_after_the_standby_has_ended_is_a_patch():
    world, n1, n2 = settled()
    for n2.mode in (Mode.RECEIVING, Mode.ACTIVE):
        n2.configure()
    n2.put(a="upgraded")
    world.settle()
    assert (n1.disk, n1.holds) == (START, {Hold.UNPATCHED})


def test_the_rules_notice_a_patch_that_spreads(monkeypatch):
    monkeypatch.setattr(merge, "unseen_changes", lambda *_: set())
    world, _, n2 = settled()
    with pytest.raises(AssertionError, match="took the patch"):
        patch(world, n2, a="upgraded")


def test_a_host_that_returns_to_a_snapshot_of_its_memory_overwrites_nothing():
    world, n1, n2 = settled()
    snapshot = copy.deepcopy((n2.replica, n2.saved, n2.disk))
    n2.put(a="after the snapshot")
    world.settle()
    n2.replica, n2.saved, n2.disk = snapshot
    world.isolate("n2")
    for text in ("one", "two"):
        n2.put(a=text)
        world.settle()
    world.heal()
    world.settle()
    assert (n1.disk[b"site/a"], n1.holds) == (file("after the snapshot"), {Hold.CONFLICT})


def test_edits_made_in_standby_can_be_discarded_although_they_have_passed_the_check():
    world, n1, n2 = settled()
    n2.mode = Mode.RECEIVING
    n2.configure()
    n2.put(a="upgraded", b="", d="added")
    world.settle()
    n2.put(c="typo")
    world.settle()
    world.order(n2, fx.Order.DISCARD)
    world.settle()
    assert (n2.disk, n2.holds) == (tree(a="upgraded", c="c", d="added"), {Hold.PAUSED})
    world.order(n2, fx.Order.DISCARD)
    world.settle()
    assert (n2.disk, n2.holds) == (START, set())
    assert {file("upgraded"), file("added"), file("typo")} <= n2.kept
    n1.put(a="later")
    world.settle()
    n2.mode = Mode.ACTIVE
    n2.configure()
    world.settle()
    assert n1.disk == n2.disk == tree(a="later", b="b", c="c")


def test_a_change_is_named_while_no_host_sends():
    world, n1, n2 = settled()
    for host in (n1, n2):
        host.mode = Mode.RECEIVING
        host.configure()
    n1.put(a="renewed")
    world.settle()
    assert ([(each.hold, each.files) for each in n1.replica.problems], n2.holds) == ([(Hold.PAUSED, ("site/a",))], set())


def test_a_host_gives_up_its_first_copy_by_itself_only_for_equal_files():
    world = World((tree(a="other"), START, START))
    for lineage, host in enumerate(world.hosts.values(), 1):
        world.isolate(host.name)
        host.saved = fx.Save(lineage, "/", {name: Version(entry, {lineage: 1}) for name, entry in host.disk.items()})
        host.boot()
    world.heal()
    world.settle()
    assert [host.disk for host in world.hosts.values()] == [tree(a="other"), START, START]


@pytest.mark.parametrize(
    ("disk", "mount", "hold"),
    [
        ({}, "/", Hold.MOSTLY_GONE),
        (tree(a="a"), "/", Hold.MOSTLY_GONE),
        (tree(a="", b="", c="c"), "/", Hold.MOSTLY_GONE),
        (tree(a="old", b="b", c="c"), "/srv", Hold.OTHER_FILE_SYSTEM),
    ],
)
def test_a_suspicious_change_waits_for_a_person(disk, mount, hold):
    world, n1, n2 = settled()
    n1.disk, n1.mount = disk, mount
    world.settle()
    assert (n1.holds, n2.disk) == ({hold}, START)
    world.order(n1, fx.Order.SEND)
    world.settle()
    assert n2.disk == disk


def test_a_failed_reload_stops_the_roll_out_until_the_next_change():
    world, n1, n2, n3 = settled(START, START, START)
    n2.rejects[fx.Stage.RELOAD] = b"new"
    n1.put(a="new")
    world.settle()
    n2.step(fx.Order.RETRY)
    world.settle()
    assert (n2.holds, n2.reloads, n3.holds, n3.disk) == ({Hold.ARRIVAL_RELOAD_FAILED}, 1, {Hold.ROLL_OUT_STOPPED}, START)
    n1.put(a="better")
    world.settle()
    assert world.is_equal()


def test_edits_that_only_together_exceed_the_limit_are_noticed(monkeypatch):
    monkeypatch.setattr(replica, "ENTRIES_MAX", 5)
    _, n1, _ = settled()
    for name, is_too_much in (("d", False), ("e", True)):
        n1.put(**{name: "new"})
        n1.scan()
        assert n1.replica.exceeds_limits() == is_too_much


def test_the_oldest_deletions_are_forgotten(monkeypatch):
    monkeypatch.setattr(replica, "VERSIONS_MAX", 8)
    world, n1, n2 = settled()
    for number in range(20):
        n1.put(**{f"asset{number}": "new", f"asset{number - 1}": ""})
        world.settle()
    assert world.is_equal()
    assert len(n1.saved.versions) == len(n2.saved.versions) == 8
