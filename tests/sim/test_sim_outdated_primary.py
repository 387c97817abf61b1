"""A primary that returns after its replica was promoted yields to that replica, which has the newer rows.

The old primary's agent is slow, so both are still promoted when they meet. It has the lower node id, which would win a tie.
"""

from __future__ import annotations

from dataclasses import replace

import pytest

from standfast.base.ids import US_PER_S, NodeId
from tests.repeats import long_repeats
from tests.sim.runs.fault_commands import FaultCommands
from tests.sim.world.checked_cluster import CheckedCluster, ClusterSettings
from tests.sim.world.faulty_agents import DATABASE, AgentBehaviour

pytestmark = pytest.mark.slow
OLD, NEW = NodeId(1), NodeId(2)
PAIR = ClusterSettings(nodes=2, two_node=True, has_silence_floor=True)
AGENT_CALL_S = 9


class Database:
    """A simulated cluster whose primary runs on OLD, with one replica on NEW."""

    def __init__(self, settings: ClusterSettings) -> None:
        self.world = CheckedCluster(1, replace(settings, resources=DATABASE))
        self._commands = FaultCommands(self.world)
        for node in self.world.hosts:
            self.world.boot(node)
        self.world.at(US_PER_S, self.world.people.configure)
        self.do(wait_s=6)
        for other in sorted(self.world.hosts.keys() - {OLD}):
            self.do(f"standby {OLD} {other} on", wait_s=2)
        self.do(f"standby {OLD} {NEW} off", wait_s=4)
        assert self.primaries() == [OLD]
        self.world.machines[OLD].agents.behaviours[DATABASE] = AgentBehaviour(slow_ms=AGENT_CALL_S * 1000)

    def primaries(self) -> list[NodeId]:
        return [node for node, machine in self.world.machines.items() if machine.agents.promoted.get(DATABASE)]

    def do(self, *commands: str, wait_s: int = 0) -> None:
        for command in commands:
            self._commands.do(command)
        self.world.run(wait_s * US_PER_S)

    def assert_that_the_new_primary_wins(self) -> None:
        assert self.primaries() == [OLD, NEW]
        self.do(wait_s=2)
        del self.world.machines[OLD].agents.behaviours[DATABASE]
        for _ in range(2 * AGENT_CALL_S * 10):
            assert NEW in self.primaries()
            self.world.run(US_PER_S // 10)
        assert self.primaries() == [NEW]


@pytest.mark.parametrize(
    "settings",
    long_repeats([PAIR, ClusterSettings(nodes=2, policy="ignore", has_silence_floor=True)], kept=1),
    ids=["two_node", "ignore"],
)
@pytest.mark.parametrize("restart_s", [0, 3])
@pytest.mark.parametrize("alone_s", [0, 1])
def test_old_primary_yields_however_its_new_engine_rejoins(settings: ClusterSettings, restart_s: int, alone_s: int) -> None:
    """This happens on a host that was restored from a snapshot, because it starts a new engine."""
    database = Database(settings)
    database.do(f"freeze {OLD}", wait_s=15)
    database.do(f"isolate {OLD}", f"thaw {OLD} stood")
    database.world.kill(OLD)
    database.do(wait_s=restart_s)
    database.world.start(OLD)
    database.do(wait_s=alone_s)
    database.do(f"rejoin {OLD}")
    database.assert_that_the_new_primary_wins()


@pytest.mark.parametrize("policy", ["stop", "freeze"])
def test_old_primary_yields_to_the_peer_that_got_the_third_vote(policy: str) -> None:
    database = Database(ClusterSettings(nodes=2, qnetd=True, policy=policy, has_silence_floor=True))
    database.do(f"qnetd cut {OLD}", wait_s=30)
    database.do(f"isolate {OLD}", wait_s=7)
    database.do(f"rejoin {OLD}")
    database.assert_that_the_new_primary_wins()


@pytest.mark.parametrize(("leave", "come_back"), [("isolate", "rejoin"), ("freeze", "thaw")])
def test_old_primary_yields_even_if_the_new_one_has_lost_quorum_since(leave: str, come_back: str) -> None:
    database = Database(ClusterSettings(nodes=3, policy="freeze", has_silence_floor=True))
    database.do(f"{leave} {OLD}", wait_s=7)
    database.do("power 3", wait_s=3)
    database.do(f"{come_back} {OLD}")
    database.assert_that_the_new_primary_wins()


@pytest.mark.parametrize(
    ("leave", "come_back"),
    [(f"isolate {OLD}", f"mend {OLD} {NEW}"), (f"freeze {OLD}", f"thaw {OLD}"), (f"pause {OLD} manager", f"resume {OLD}")],
)
def test_old_primary_yields_if_another_node_joins_before_its_demotion(leave: str, come_back: str) -> None:
    database = Database(ClusterSettings(nodes=3, policy="freeze", has_silence_floor=True))
    if leave.endswith("manager"):
        database.do(leave, wait_s=55)  # A manager that hangs for the first time is replaced.
    database.do(leave, wait_s=40)
    database.do("isolate 3", wait_s=3)
    database.do(come_back, wait_s=2)
    database.do("rejoin 3")
    database.assert_that_the_new_primary_wins()
