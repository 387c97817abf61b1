"""Types `crm cluster roll` on simulated clusters. The real workers take their turns, on hosts that reboot in virtual time."""

from __future__ import annotations

from itertools import groupby
from types import SimpleNamespace
from unittest import mock

import pytest

from standfast.base.roll_record import ROLL_CONSTRAINT_ID_PREFIX, RollStep, read_roll
from standfast.shell.hosts import roll_worker
from standfast.sim.cluster.simulated_kernel import ADDRESS
from standfast.sim.seeded_random import SeededRandom
from tests.sim.guides.choices import FIRST_SERVICE, Case
from tests.sim.guides.typed_cluster import TypedCluster

pytestmark = pytest.mark.slow

EVERYWHERE = "service unit=app runs=everywhere"
ONCE = "service unit=app runs=once"
DATABASE = "postgresql version=15 nodes=n1,n2"


class WorkerEnded(Exception):
    """The worker's process has ended, by a reboot or a kill."""


class Patching(TypedCluster):
    """A cluster whose hosts have hooks. It starts the workers as the managers do, whenever the typed command waits.

    `hook` is called with the node, and returns the hook's failure. `worker_kills` holds the numbers of the requests at which
    a worker is killed, just before or just after the manager has carried the request out.
    """

    def __init__(self, script=EVERYWHERE, cluster="pair"):
        super().__init__(Case(script, cluster=cluster))
        self.done, self.holder_history = [], []
        self.hook = lambda _node: ""
        self.stays_off, self.worker_kills = set(), set()
        self._worker_requests, self._is_worker_running = 0, False
        self._boots = dict.fromkeys(self.world.members, 0)
        assert self.crm(f"script run {script} id={FIRST_SERVICE}", is_forced=True)[0]
        self.run(10)
        (self.holder,) = self.holders(ADDRESS)
        self.standby = next(node for node in self.world.members if node != self.holder)

    def run(self, for_s):
        super().run(for_s)
        if hasattr(self, "holder"):
            self.holder_history += self.holders(ADDRESS)

    @property
    def moves(self):
        return len(list(groupby([self.holder, *self.holder_history]))) - 1

    @property
    def serving_nodes(self):
        return [node for node in self.holders(ADDRESS) if self.is_serving(node, FIRST_SERVICE)]

    def cib(self):
        with self._session() as (session, _):
            return session.cluster.cib()

    def standby_nodes(self):
        return self.cib().xpath("configuration/nodes/node[*/nvpair[@name='standby'][@value='on']]/@uname")

    def answer(self, verb, arguments):
        is_worker = getattr(self, "_is_worker_running", False) and verb == "cib.apply"
        self._kill_worker_if_due(is_worker)
        reply = super().answer(verb, arguments)
        self._kill_worker_if_due(is_worker)
        return reply

    def _kill_worker_if_due(self, is_worker):
        if is_worker:
            self._worker_requests += 1
            if self._worker_requests in self.worker_kills:
                raise WorkerEnded

    def roll(self, words, *, is_forced=False):
        clock = SimpleNamespace(sleep=self._work)
        with (
            mock.patch("standfast.shell.hosts.roll_command.time", clock),
            mock.patch("standfast.shell.hosts.roll_command.LocalHost", return_value=self._host(self.holder)),
            mock.patch("standfast.shell.hosts.roll_command.wait_until_joined"),
            mock.patch("standfast.shell.hosts.takeover_gate.engine_status", dict),
            mock.patch("standfast.shell.hosts.takeover_gate.sbd_self_fencing_warning", return_value=None),
        ):
            return self.crm(f"cluster roll {words}", is_forced=is_forced)

    def _work(self, for_s):
        roll = read_roll(self.cib())
        node = roll and next(each for each in self.world.members if roll.node == f"n{each}")
        if not roll or (node in self.stays_off and not self.world.hosts[node].is_up):
            self.run(5)
            return
        with self._session() as (session, _):
            self._is_worker_running = True
            try:
                roll_worker.take_turn(session, roll.node, self._host(node))
            except WorkerEnded:
                pass
            finally:
                self._is_worker_running = False
        self.run(for_s)

    def _host(self, node):
        def run_hook():
            self._record("hook", node)
            self.run(2)
            return self.hook(node)

        return SimpleNamespace(
            boot_id=lambda: f"boot-{self._boots[node]}",
            has_hook=lambda: True,
            faults=lambda _kind: [],
            run_hook=run_hook,
            reboot=lambda: self.reboot(node),
        )

    def _record(self, action, node):
        assert node not in (*self.holders(ADDRESS), *self.nodes_running(FIRST_SERVICE)), f"{action} on a host that serves"
        assert self.serving_nodes, f"{action} while nothing serves"
        self.done.append((action, node))

    def reboot(self, node):
        self._record("reboot", node)
        self.world.stop(node)
        self.run(8)
        self.world.power_off(node)
        self._boots[node] += 1
        if node not in self.stays_off:
            self.world.boot(node)
        self.run(8)
        raise WorkerEnded

    def assert_nothing_remains(self):
        root = self.cib()
        assert read_roll(root) is None
        assert not root.xpath("//*[starts-with(@id, $prefix)]", prefix=ROLL_CONSTRAINT_ID_PREFIX)
        assert self.standby_nodes() == []
        assert self.serving_nodes


def turns(*nodes):
    return [(action, node) for node in nodes for action in ("hook", "reboot")]


@pytest.mark.parametrize(
    ("script", "kind"), [(EVERYWHERE, "pair"), pytest.param(ONCE, "witness", marks=pytest.mark.thorough), (DATABASE, "witness")]
)
def test_roll_patches_the_standby_first_and_moves_the_service_once(script, kind):
    cluster = Patching(script, kind)
    is_good, said = cluster.roll("--reboot --yes")
    assert is_good, said
    assert f"1. n{cluster.standby}: nothing has to move" in said
    assert cluster.done == turns(cluster.standby, cluster.holder)
    assert cluster.moves == 1
    cluster.assert_nothing_remains()


def test_host_of_the_replica_goes_first_even_if_it_has_more_services():
    """A hook may upgrade the server, and an older replica need not understand a newer primary."""
    cluster = Patching(DATABASE, "witness")
    for name in ("one", "two", "three"):
        assert cluster.crm(f"configure primitive {name} ocf:heartbeat:Dummy", is_forced=True)[0]
        assert cluster.crm(f"configure location {name}-home {name} 500000: n{cluster.standby}", is_forced=True)[0]
    cluster.run(10)
    assert f"1. n{cluster.standby}: hands over one, two and three" in cluster.roll("--plan", is_forced=True)[1]


def test_preferred_host_that_comes_back_broken_does_not_get_the_service():
    cluster = Patching()
    assert cluster.crm("configure rsc_defaults resource-stickiness=100")[0]
    assert cluster.crm(f"configure location home vip 500: n{cluster.holder}")[0]
    cluster.hook = lambda node: (node == cluster.holder and cluster.broken.add(node)) or ""
    is_good, said = cluster.roll("--yes")
    assert not is_good
    assert f"the roll has stopped at n{cluster.holder}" in said
    assert (cluster.serving_nodes, cluster.moves) == ([cluster.standby], 1)

    cluster.broken.clear()
    assert cluster.crm("resource cleanup")[0]
    assert cluster.roll("resume")[0]
    assert (cluster.serving_nodes, cluster.moves) == ([cluster.holder], 2)
    cluster.assert_nothing_remains()


def test_service_that_does_not_start_on_the_patched_host_goes_back_to_the_unpatched_one():
    cluster = Patching(ONCE, "witness")
    cluster.hook = lambda node: cluster.broken.add(node) or ""
    is_good, said = cluster.roll("--reboot --yes")
    cluster.run(10)
    assert not is_good
    assert "could not hand its services over" in said
    assert cluster.done == turns(cluster.standby)
    assert cluster.serving_nodes == [cluster.holder]


def test_failed_hook_stops_the_roll_and_does_not_run_again_when_it_is_resumed():
    cluster = Patching()
    cluster.hook = lambda node: "it ended with 100" if node == cluster.standby else ""
    is_good, said = cluster.roll("--reboot --yes")
    assert not is_good
    assert "it ended with 100" in said
    assert (cluster.done, cluster.moves) == ([("hook", cluster.standby)], 0)
    assert not cluster.roll("status")[0]
    assert "another roll has not ended" in cluster.roll("--yes")[1]
    assert cluster.roll("resume")[0]
    assert cluster.done == turns(cluster.standby, cluster.holder)


def test_patched_host_serves_without_its_reboot_if_the_other_is_lost_during_its_hook():
    cluster = Patching()
    cluster.hook = lambda _node: cluster.world.power_off(cluster.holder) or cluster.run(3) or ""
    is_good, said = cluster.roll("--reboot --yes")
    cluster.run(10)
    assert not is_good
    assert "has left standby without its reboot" in said
    assert (cluster.done, cluster.serving_nodes) == ([("hook", cluster.standby)], [cluster.standby])


def test_host_that_never_returns_releases_no_other_and_a_cancel_leaves_it_in_standby():
    cluster = Patching()
    cluster.stays_off.add(cluster.standby)
    is_good, said = cluster.roll("--reboot --timeout 1m --yes")
    assert not is_good
    assert f"n{cluster.standby} reboots" in said
    assert (cluster.done, cluster.moves) == (turns(cluster.standby), 0)
    assert f"crm node online n{cluster.standby}" in cluster.roll("cancel")[1]
    assert (read_roll(cluster.cib()), cluster.standby_nodes()) == (None, [f"n{cluster.standby}"])


def test_roll_refuses_without_a_terminal_and_if_a_service_could_not_be_handed_over():
    cluster = Patching(ONCE, "witness")
    assert "add --yes" in cluster.roll("--reboot")[1]
    assert cluster.crm(f"resource ban vip n{cluster.standby}")[0]
    is_good, said = cluster.roll("--reboot --yes")
    assert not is_good
    assert f"without n{cluster.holder}" in said
    assert cluster.done == []
    cluster.assert_nothing_remains()


def test_drain_and_return_are_the_halves_of_a_turn_and_can_be_repeated():
    cluster = Patching()
    for _ in range(2):
        assert cluster.roll("drain")[0]
        assert (cluster.serving_nodes, read_roll(cluster.cib()).step) == ([2], RollStep.DRAINED)
    for _ in range(2):
        assert cluster.roll("return")[0]
        cluster.assert_nothing_remains()
    assert cluster.done == []


@pytest.mark.parametrize("seed", [1, *(pytest.param(seed, marks=pytest.mark.thorough) for seed in range(2, 21))])
def test_no_hook_or_reboot_is_repeated_wherever_the_workers_are_killed(seed):
    chance = SeededRandom(seed, "roll")
    cluster = Patching(*chance.choice([(EVERYWHERE, "pair"), (ONCE, "witness"), (ONCE, "trio"), (DATABASE, "witness")]))
    cluster.worker_kills = {chance.choice(range(1, 33)) for _ in range(3)}
    is_good, said = cluster.roll("--reboot --timeout 1m --yes")
    for _ in cluster.worker_kills:
        if not is_good:
            assert cluster.serving_nodes, said
            roll = read_roll(cluster.cib())
            if roll.step is RollStep.REBOOT:  # The worker died between the record and the reboot, so a person reboots.
                with pytest.raises(WorkerEnded):
                    cluster.reboot(int(roll.node[1:]))
            is_good, said = cluster.roll("resume")
    assert is_good, said
    assert len(set(cluster.done)) == len(cluster.done)
    assert {node for action, node in cluster.done if action == "reboot"} == set(cluster.world.members)
    assert cluster.moves <= 2
    cluster.assert_nothing_remains()
