"""Tests for the replicated CIB: startup, merges, interrupted syncs, and random fault sequences.

Every step checks the state machine's invariants, and that no node's version decreases. It also checks that a version agreed in
a quorate view identifies one document. At the end, all nodes must have the same document, with every acknowledged change.
"""

from __future__ import annotations

import random
from collections.abc import Callable

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from standfast.base.ids import NodeId
from standfast.base.report import InvariantBroken
from standfast.cib.change_format import Change, Operation, OpKind, Origin
from standfast.cib.cib_effects import (
    Broadcast,
    ChangeDelivered,
    CibChangeProcessed,
    Hello,
    MessageDelivered,
    Rewrite,
    SnapshotPart,
    Synced,
    ViewInstalled,
)
from standfast.cib.journal import NUM_UPDATES_RESERVED_PER_RECORD, JournalPayload, encode_record, recover_newest_record
from standfast.cib.replicated_cib import QUEUED_CHANGES_MAX, CibSyncPhase, ReplicatedCib
from tests.repeats import examples
from tests.unit.cib.cib_world import World


def started(count: int) -> World:
    """Return a world in which all managers run and have agreed on a document."""
    world = World(count)
    world.run()
    for node in world.hosts:
        world.start(node)
    world.run()
    assert_agreed(world)
    return world


def assert_agreed(world: World) -> None:
    running = [node for node, host in world.hosts.items() if host.machine is not None]
    digests = world.documents(running)
    assert len(digests) == len(running), "somebody is not synced"
    assert len(dict.fromkeys(digests)) == 1, "they differ"
    assert not world.unanswered, "a change was neither applied nor given back"
    held = world.names(running[0]) + world.numbers(running[0])
    lasting = world.answered if world.is_of_one_release else world.acknowledged
    assert all(name in held for name in lasting), (held, list(lasting))


def version(world: World, node: int) -> str:
    machine = world.hosts[node].machine
    assert machine is not None
    return str(machine.cib.version)


def restart(world: World, *nodes: int) -> None:
    for node in nodes:
        world.crash(node)
    for node in nodes:
        world.start(node)


# ---- normal operation -----------------------------------------------------------------------------------------------


def test_first_node_writes_an_empty_cib_to_disk_before_it_reports_being_in_sync() -> None:
    machine = ReplicatedCib(NodeId(1), 7, None)
    (hello,) = machine.step(ViewInstalled(4, (NodeId(1),), True))
    assert isinstance(hello, Broadcast)
    effects = machine.step(MessageDelivered(NodeId(1), hello.message))
    assert [type(effect).__name__ for effect in effects] == ["Rewrite", "LogReport", "Synced"], "durable before visible"
    assert str(machine.cib.version) == "0.1.0"
    assert (machine.last_quorate_sync_view_seq, machine.has_enough_running_managers) == (4, True)


def test_changes_reach_every_node_and_survive_a_power_cut_of_all_nodes() -> None:
    world = started(3)
    world.write(1, "a")
    world.write(2, "b")
    world.run()
    assert world.names(3) == ["a", "b"]
    assert list(world.acknowledged) == ["a", "b"]
    before = version(world, 1)
    for node in world.hosts:
        world.crash(node)
    world.run()
    for node in world.hosts:
        world.start(node)
        world.run()
    assert_agreed(world)
    assert before == "0.3.0"
    assert version(world, 1) == "0.3.65536", "the next block: status updates may have used all of the last one"


def test_status_section_survives_the_restart_of_one_manager() -> None:
    world = started(2)
    world.write(1, "n1-was-here", to_status=True)
    world.run()
    world.crash(1)
    world.run()
    world.start(1)
    world.run()
    assert_agreed(world)
    machine = world.hosts[1].machine
    assert machine is not None
    assert machine.cib.status.find("node_state") is not None
    assert world.hosts[1].synced[-1].replaced, "it has to tell again what it knows about itself"
    assert not world.hosts[2].synced[-1].replaced


def parted() -> World:
    """Return a world after a healed split, during which the quorate side made one change and the other side three."""
    world = started(3)
    world.write(1, "common")
    world.run()
    world.settle_views([[1, 2], [3]])
    world.run()
    world.write(1, "quorate")
    for name in ("alone1", "alone2", "alone3"):
        world.write(3, name)
    world.run()
    assert version(world, 3) > version(world, 1)
    world.settle_views([[1, 2, 3]])
    world.run()
    assert_agreed(world)
    assert version(world, 1) == "0.6.0", "above every number that either side has used"
    return world


def test_changes_from_both_sides_of_a_split_are_merged() -> None:
    world = parted()
    assert world.names(3) == ["common", "quorate", "alone1", "alone2", "alone3"]
    assert [host.kept for host in world.hosts.values()] == [[], [], []]
    assert [host.synced[-1].gave_way for host in world.hosts.values()] == [False, False, True]


def test_merge_undoes_a_standby_from_the_minority() -> None:
    world = started(3)
    world.list_nodes(1)
    world.run()
    world.settle_views([[1, 2], [3]])
    world.run()
    world.write(3, "alone")
    pair = '<instance_attributes id="i"><nvpair id="s" name="standby" value="on"/></instance_attributes>'
    world.send(3, Change((Operation(OpKind.CREATE, xpath="//node[@id='1']", xml=pair),), Origin("u", "alone", "n3", 1)))
    world.run()
    world.settle_views([[1, 2, 3]])
    world.run()
    assert_agreed(world)
    machine = world.hosts[1].machine
    assert machine is not None
    assert machine.cib.root.xpath("//nvpair[@name='standby']/@value") == ["off"]
    assert [host.kept for host in world.hosts.values()] == [[], [], []]


def test_merge_keeps_a_change_even_if_the_unchanged_side_had_quorum_more_recently() -> None:
    """In a `two_node` cluster, the node that was frozen forms the later view, alone and with quorum."""
    world = started(2)
    world.write(1, "common")
    world.run()
    world.settle_views([[2], [1]], quorate=True)
    world.run()
    world.write(2, "kept")
    world.run()
    world.settle_views([[1]], quorate=True)
    world.run()
    first, second = world.hosts[1].machine, world.hosts[2].machine
    assert first is not None
    assert second is not None
    assert first.last_quorate_sync_view_seq > second.last_quorate_sync_view_seq
    world.settle_views([[1, 2]])
    world.run()
    assert_agreed(world)
    assert world.names(1) == ["common", "kept"]


def test_cib_changed_without_quorum_loses_to_a_cib_confirmed_by_a_majority() -> None:
    """Two of three nodes confirm a change, and all lose power. The third had not saved the change, and is then changed alone.

    The journals lose their ancestry, as if release 0.2.0 had written them, so the ranking alone picks the winner.
    """
    world = started(3)
    world.is_of_one_release = False
    world.write(1, "common")
    world.run()
    before = world.hosts[3].disk
    world.write(1, "confirmed")
    world.run()
    for node in world.hosts:
        world.crash(node)
    world.hosts[3].disk = before
    world.highest.pop(3, None)
    world.settle_views([[1], [2], [3]])
    for node in world.hosts:
        world.start(node)
    world.run()
    world.write(2, "elsewhere")
    for name in ("alone1", "alone2", "alone3"):
        world.write(3, name)
    world.run()
    assert version(world, 3) > version(world, 2)
    for node in (2, 3):
        world.crash(node)
        known = recover_newest_record(world.hosts[node].disk)
        assert known is not None
        world.hosts[node].disk = encode_record(
            known.serial, JournalPayload(known.lineage, known.cib.xml_without_status(), known.agreed)
        )
        world.start(node)
    world.run()
    world.settle_views([[1], [2, 3]])
    world.run()
    assert world.names(3) == world.names(2) == ["common", "confirmed", "elsewhere"]
    assert b"alone3" in world.hosts[3].kept[0].xml
    restart(world, 1, 2, 3)
    world.settle_views([[1, 2, 3]])
    world.run()
    assert_agreed(world)
    assert world.names(1) == ["common", "confirmed", "elsewhere"]


def test_epoch_rises_if_a_configuration_is_replaced_by_another_with_the_same_epoch() -> None:
    """Drafts are compared by epoch, so one epoch must never refer to two configurations on the same host.

    Here both journals lack an ancestry, so one document is replaced as a whole by another with the same version.
    """
    world = started(2)
    world.settle_views([[1], [2]])
    world.run()
    world.write(1, "one")
    world.write(2, "two")
    world.run()
    read = version(world, 2)
    assert read == version(world, 1)
    for node, host in world.hosts.items():
        world.crash(node)
        known = recover_newest_record(host.disk)
        assert known is not None
        host.disk = encode_record(known.serial, JournalPayload(known.lineage, known.cib.xml_without_status(), known.agreed))
    world.start(1)
    world.run()
    world.settle_views([[1, 2]])
    world.run()
    world.start(2)
    world.run()
    assert world.names(2) == ["one"]
    assert [dropped.xml.count(b'id="two"') for dropped in world.hosts[2].kept] == [1]
    assert version(world, 2).rpartition(".")[0] != read.rpartition(".")[0]


@pytest.mark.parametrize("restarts", [False, True], ids=["live", "from-its-disk"])
def test_epoch_rises_on_merge_if_a_host_has_an_older_configuration_with_the_same_epoch(*, restarts: bool) -> None:
    """Nodes 1 and 2 raise the epoch without a change, because they had used one version for two different status sections.

    Node 3 reaches the same epoch by a real change.
    """
    world = started(7)
    world.settle_views([[node] for node in world.hosts])
    world.run()
    world.write(3, "three")
    for node in (1, 2, 3):
        world.write(node, "status", to_status=True)
    world.run()
    world.settle_views([[1, 2]])
    world.run()
    assert (version(world, 1), version(world, 3)) == ("0.2.0", "0.2.1")
    if restarts:
        world.crash(1)
        world.start(1)
    world.settle_views([[1, 3], [2]])
    world.run()
    assert world.names(1) == ["three"]
    assert version(world, 1).startswith("0.3.")


def went_on_alone(world: World, node: int, disk: bytes) -> None:
    """Replace the node's journal with `disk`, and let it form several views alone while the other nodes stay together."""
    world.crash(node)
    world.run()
    others = [other for other in world.hosts if other != node]
    world.settle_views([others, [node]], quorate=True)
    world.run()
    for name in others:
        world.write(name, f"since{name}")
    world.run()
    world.hosts[node].disk = disk
    world.highest.pop(node)
    world.read = {known: text for known, text in world.read.items() if known[0] != node}
    world.start(node)
    for _ in range(3):
        world.settle_views([[node]], quorate=True)
        world.run()


MINE = tuple(f"mine{number}" for number in range(6))


def pair_with_a_past() -> tuple[World, bytes]:
    """Return a two-node world with a history of several views and changes, and an early backup of node 1's journal."""
    world = started(2)
    world.list_nodes(1)
    world.run()
    backup = b""
    for number in range(6):
        world.settle_views([[1, 2]])
        world.run()
        world.write(2, f"mine{number}")
        world.run()
        backup = backup or world.hosts[1].disk
    return world, backup


def assert_the_cluster_goes_on(world: World) -> None:
    """Reunite the two nodes, and assert that both have all the changes that the cluster had."""
    world.settle_views([[1, 2]])
    world.run()
    assert world.names(1) == world.names(2)
    assert {"nodes", *MINE, "since2"} <= set(world.names(1))


def test_host_installed_anew_does_not_erase_the_cluster_configuration() -> None:
    world, _ = pair_with_a_past()
    went_on_alone(world, 1, b"")
    world.list_nodes(1)
    world.run()
    world.settle_views([[1]], quorate=True)
    world.run()
    world.write(1, "try")
    world.run()
    assert_the_cluster_goes_on(world)


@pytest.mark.parametrize("is_changed", [False, True])
def test_host_restored_from_a_backup_does_not_revert_the_configuration(*, is_changed: bool) -> None:
    world, backup = pair_with_a_past()
    went_on_alone(world, 1, backup)
    if is_changed:
        world.write(1, "try")
        world.run()
    assert_the_cluster_goes_on(world)


def test_changes_from_three_partitions_are_merged() -> None:
    world = started(5)
    world.settle_views([[1], [2, 3], [4, 5]])
    world.run()
    for node in (1, 2, 4):
        world.write(node, f"from{node}")
    world.write(5, "more")
    world.run()
    world.settle_views([[1, 2, 3, 4, 5]])
    world.run()
    assert_agreed(world)
    assert sorted(world.names(1)) == ["from1", "from2", "from4", "more"]


def test_cib_sync_tells_apart_two_merge_results_that_have_the_same_version() -> None:
    """One node completes a merge, but its partner's manager dies first. The partner then merges with a third node."""
    world = started(3)
    world.settle_views([[1], [2], [3]])
    world.run()
    for node in world.hosts:
        world.write(node, f"at{node}")
    world.run()
    world.settle_views([[1, 2], [3]])
    merging, dying = world.hosts[1].machine, world.hosts[2].machine
    assert merging is not None
    assert dying is not None
    while not merging.is_synced:
        world.order(1)
        world.order(2)
        world.deliver(1)
        if dying.phase is CibSyncPhase.GATHERING:
            world.deliver(2)
    world.crash(2)
    world.settle_views([[1], [2, 3]])
    world.start(2)
    world.run()
    assert world.names(1) == ["at1", "at2"]
    assert sorted(world.names(2)) == ["at2", "at3"]
    assert version(world, 1) == version(world, 2)
    world.settle_views([[1, 2, 3]])
    world.run()
    assert_agreed(world)
    assert sorted(world.names(3)) == ["at1", "at2", "at3"]


def test_cib_sync_completes_without_a_member_whose_manager_is_down() -> None:
    world = started(3)
    world.crash(3)
    world.run()
    world.settle_views([[1, 2, 3]])
    world.run()
    assert_agreed(world)
    lineage = [machine.last_quorate_sync_view_seq for node in (1, 2) if (machine := world.hosts[node].machine)]
    assert lineage == [1, 1], "3 may know more than we do: no new lineage without it"
    world.crash(2)
    world.run()
    world.start(2)  # learns from 1 that 3 is absent
    world.run()
    assert_agreed(world)


def test_manager_catches_up_on_cib_changes_after_reconnecting_to_its_engine() -> None:
    world = started(3)
    world.write(2, "a")
    world.run()
    world.break_line(2)
    world.write(1, "b")
    world.run()
    assert_agreed(world)
    assert world.names(2) == ["a", "b"]


def test_repeated_restarts_do_not_make_a_configuration_look_newer() -> None:
    world = started(2)
    world.settle_views([[1], [2]])
    world.run()
    world.write(2, "real")
    world.run()
    for _ in range(5):
        restart(world, 1)
        world.run()
    world.settle_views([[1, 2]])
    world.run()
    assert_agreed(world)
    assert world.names(1) == ["real"]


def test_num_updates_is_never_reused_after_a_restart() -> None:
    world = started(1)
    host = world.hosts[1]
    assert host.machine is not None
    operations = (Operation(OpKind.MODIFY, xml=f'<cib num_updates="{2 * NUM_UPDATES_RESERVED_PER_RECORD - 2}"/>'),)
    world.send(1, Change(operations, Origin()))
    world.run()
    size = len(host.disk)
    assert version(world, 1) == f"0.1.{2 * NUM_UPDATES_RESERVED_PER_RECORD - 1}"
    world.write(1, "status", to_status=True)
    world.run()
    assert version(world, 1) == f"0.1.{2 * NUM_UPDATES_RESERVED_PER_RECORD}"
    assert len(host.disk) > size
    restart(world, 1)
    world.run()
    assert version(world, 1) == f"0.1.{3 * NUM_UPDATES_RESERVED_PER_RECORD}"


# ---- interrupted merges ---------------------------------------------------------------------------------------------


def merge(world: World) -> None:
    world.settle_views([[1, 2, 3]])


def step_once(world: World) -> bool:
    return any([world.order(n) for n in world.hosts] + [world.deliver(n) for n in world.hosts])


INTERRUPTIONS: dict[str, Callable[[World], None]] = {
    "another view": lambda world: world.settle_views([[1, 3], [2]]),
    "the same members again": lambda world: world.settle_views([[1, 2, 3]]),
    "all apart": lambda world: world.settle_views([[1], [2], [3]]),
    "the owner dies": lambda world: world.crash(1),
    "the owner is cut off": lambda world: world.settle_views([[2, 3], [1]]),
    "a loser dies": lambda world: world.crash(3),
    "a manager starts again at once": lambda world: restart(world, 2),
    "a line breaks": lambda world: world.break_line(3),
    "the power fails": lambda world: restart(world, 1, 2, 3),
}


@pytest.mark.slow
@pytest.mark.parametrize("name", INTERRUPTIONS)
def test_replicas_agree_after_a_merge_is_interrupted_at_any_step(name: str) -> None:
    for steps in range(40):
        world = started(3)
        world.write(1, "common")
        world.run()
        world.settle_views([[1, 2], [3]])
        world.run()
        world.write(1, "quorate")
        world.write(3, "alone")
        world.run()
        world.write(2, "under-way")
        merge(world)
        went_on = True
        for _ in range(steps):
            went_on = step_once(world)
        INTERRUPTIONS[name](world)
        world.run()
        for node, host in world.hosts.items():
            if host.machine is None:
                world.start(node)
        world.run()
        merge(world)
        world.run()
        assert_agreed(world)
        assert "quorate" in world.names(3)
        if not went_on:
            return
    raise AssertionError("a merge takes fewer steps than that")


# ---- misbehaving peers ----------------------------------------------------------------------------------------------


def hello_of(view: int, digest: str, **fields: object) -> Hello:
    known = {"round": (0, 0, 0), "session": 9, "serial": 1, "lineage": 99, "version": (0, 9, 0), "is_live": True}
    return Hello(view=view, digest=digest, **{**known, **fields})  # type: ignore[arg-type]


def in_a_view_of_two() -> ReplicatedCib:
    """Return node 1's replica after it has sent its Hello in view 3, which node 2 has joined. It was alone in view 2."""
    machine = ReplicatedCib(NodeId(1), 7, None)
    machine.step(ViewInstalled(2, (NodeId(1),), True))
    (hello,) = machine.step(ViewInstalled(3, (NodeId(1), NodeId(2)), True))
    assert isinstance(hello, Broadcast)
    machine.step(MessageDelivered(NodeId(1), hello.message))
    assert machine.phase is CibSyncPhase.GATHERING
    return machine


@pytest.mark.parametrize(
    "part",
    [
        SnapshotPart(3, "d" * 64, 1, 2, b"\0<cib/>"),  # a part is missing
        SnapshotPart(3, "d" * 64, 0, 1, b"\0<cib"),
        SnapshotPart(3, "d" * 64, 0, 1, b"\0<cib/>"),
        SnapshotPart(3, "d" * 64, 0, 1, b"\2"),
        SnapshotPart(3, "d" * 64, 0, 1, b"\0" + ReplicatedCib(NodeId(1), 1, None).cib.to_compact_xml()),  # wrong digest
    ],
)
def test_cib_sync_uses_the_next_best_cib_if_the_snapshot_of_the_best_is_corrupt(part: SnapshotPart) -> None:
    machine = in_a_view_of_two()
    machine.step(MessageDelivered(NodeId(2), hello_of(3, "d" * 64)))
    assert machine.phase is CibSyncPhase.FETCHING
    effects = machine.step(MessageDelivered(NodeId(2), part))
    assert "the document of node 2 is left out" in str(effects[0])
    own = [effect.message for effect in effects if isinstance(effect, Broadcast)]
    assert isinstance(own[0], SnapshotPart), "now ours is the best: it is sent"
    effects = machine.step(MessageDelivered(NodeId(1), own[0]))
    assert any(isinstance(effect, Synced) for effect in effects)
    assert str(machine.cib.version) == "0.10.0"


def test_cib_sync_raises_an_error_if_no_member_can_send_a_valid_cib() -> None:
    machine = in_a_view_of_two()
    machine.step(MessageDelivered(NodeId(2), hello_of(3, "d" * 64)))
    machine.step(MessageDelivered(NodeId(2), SnapshotPart(3, "d" * 64, 1, 2, b"")))
    digest = machine.cib.digest()
    with pytest.raises(InvariantBroken):
        machine.step(MessageDelivered(NodeId(1), SnapshotPart(3, digest, 1, 2, b"")))


def test_cib_sync_ignores_messages_from_another_membership_or_sync_attempt() -> None:
    machine = in_a_view_of_two()
    for message in (
        hello_of(2, "d" * 64),
        hello_of(4, "d" * 64),
        hello_of(3, "d" * 64, round=(2, 1, 1)),
        SnapshotPart(3, "d" * 64, 0, 1, b""),
        SnapshotPart(2, "d" * 64, 0, 1, b""),
    ):
        assert machine.step(MessageDelivered(NodeId(2), message)) == ()
    assert machine.step(MessageDelivered(NodeId(5), hello_of(3, "d" * 64))) == (), "not a member"
    newcomer = hello_of(3, "d" * 64, round=(5, 1, 1), session=1, serial=1)
    assert machine.step(MessageDelivered(NodeId(5), newcomer)) == (), "only a member may begin a round"
    assert machine.phase is CibSyncPhase.GATHERING


def test_changes_during_a_cib_sync_are_queued_in_order_until_the_queue_is_full() -> None:
    machine = in_a_view_of_two()
    for number in range(1, QUEUED_CHANGES_MAX + 1):
        assert machine.step(ChangeDelivered(NodeId(2), number, b"")) == ()
    (refused,) = machine.step(ChangeDelivered(NodeId(2), QUEUED_CHANGES_MAX + 1, b""))
    assert isinstance(refused, CibChangeProcessed)
    assert refused.exit_code == 75
    effects = machine.step(MessageDelivered(NodeId(2), hello_of(3, machine.cib.digest(), version=(0, 0, 0), is_live=False)))
    applied = [effect for effect in effects if isinstance(effect, CibChangeProcessed)]
    assert [effect.number for effect in applied] == list(range(1, QUEUED_CHANGES_MAX + 1))
    assert [type(effect) for effect in effects[:3]] != [CibChangeProcessed] * 3
    (copy,) = machine.step(ChangeDelivered(NodeId(2), QUEUED_CHANGES_MAX, b""))
    assert isinstance(copy, CibChangeProcessed)
    assert copy.duplicate
    (bad,) = machine.step(ChangeDelivered(NodeId(2), QUEUED_CHANGES_MAX + 2, b"\0nonsense"))
    assert isinstance(bad, CibChangeProcessed)
    assert (bad.outcome, bad.exit_code) == (None, 65)
    (unsynced, *given_back, _) = [*machine.step(ViewInstalled(5, (NodeId(1),), True)), None]
    assert type(unsynced).__name__ == "Unsynced"
    assert len(given_back) == 1, "nothing was waiting: only the Hello"
    assert not any(isinstance(effect, Rewrite) for effect in effects[3:])


# ---- random fault sequences -----------------------------------------------------------------------------------------


def history(seed: int, count: int, moves: int) -> None:
    chance = random.Random(seed)
    world = World(count)
    nodes = list(world.hosts)
    for node in nodes:
        world.start(node)
    if chance.random() < 0.7:
        world.run()
        world.list_nodes(1)
    for number in range(moves):
        node = chance.choice(nodes)
        host = world.hosts[node]
        kind = chance.random()
        if kind < 0.35:
            world.order(node)
        elif kind < 0.78:
            world.deliver(node)
        elif kind < 0.81:
            world.contest(node, number)
        elif kind < 0.86:
            world.write(node, f"w{number}", to_status=chance.random() < 0.3)
        elif kind < 0.90:
            if host.machine is not None:
                world.crash(node)
            else:
                world.start(node)
        elif kind < 0.92 and host.machine is not None:
            world.break_line(node)
        elif kind < 0.97:
            for _ in range(chance.randrange(30)):
                step_once(world)
        elif kind < 0.985:
            groups: list[list[int]] = [[] for _ in range(chance.randrange(1, 4))]
            for member in nodes:
                chance.choice(groups).append(member)
            world.settle_views([group for group in groups if group])
        elif kind < 0.99:
            world.run()
    for node in nodes:
        if world.hosts[node].machine is None:
            world.start(node)
    world.settle_views([nodes])
    world.run()
    assert_agreed(world)


@pytest.mark.slow
@settings(max_examples=examples(60), deadline=None)
@given(st.integers(0, 2**32), st.integers(1, 5))
def test_replicas_agree_and_lose_no_acknowledged_change_after_random_faults(seed: int, count: int) -> None:
    history(seed, count, 150)
