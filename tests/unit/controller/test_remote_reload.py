"""A changed parameter reloads a service on a remote node, if the member's copy of its agent says that a reload can apply it."""

from __future__ import annotations

from typing import Any

import pytest

from standfast.base.operations import AgentExited, KillAgent, RunAgent, RunOwner
from tests.support.cluster import SimulatedCluster, simulated_cluster
from tests.support.hosts import Host
from tests.support.part import Part, Proceed
from tests.support.remote_host import RemoteHost

OCF_1_1 = b"""<resource-agent name="Web"><version>1.1</version>
<parameters><parameter name="colour" reloadable="1"/><parameter name="port"/></parameters>
<actions><action name="reload-agent" timeout="20s"/></actions></resource-agent>"""
OCF_1_0 = b"""<resource-agent name="Web"><version>1.0</version>
<parameters><parameter name="colour"/><parameter name="port" unique="1"/></parameters>
<actions><action name="reload" timeout="20s"/></actions></resource-agent>"""
MISSING, HANGS = b"", None
RESTART = ["web stop", "web start"]


class MembersAgent(Part):
    """The members' copy of the agent, which prints `metadata`."""

    def __init__(self, metadata: bytes | None) -> None:
        self.metadata = metadata
        self.running = 0

    def touch(self, proceed: Proceed, host: Host, effect: Any) -> None:
        if not isinstance(effect, RunAgent | KillAgent) or effect.run.owner is not RunOwner.REMOTE:
            proceed(host, effect)
        elif isinstance(effect, KillAgent):
            self.running -= 1
        elif self.metadata is HANGS:
            self.running += 1
        else:
            self.cluster.step_later(5_000, host.id, AgentExited(effect.run, 0 if self.metadata else 5, self.metadata, b""))


def with_web_on_far(metadata: bytes | None) -> SimulatedCluster:
    cluster = simulated_cluster(2, parts=[RemoteHost(), MembersAgent(metadata)])
    cluster.shell.define(
        "property stonith-enabled=false no-quorum-policy=ignore",
        "primitive far ocf:pacemaker:remote params server=172.16.0.150 op monitor interval=30s",
        "primitive web ocf:acme:Web params colour=red port=80 op monitor interval=5s",
        "location on-far web inf: far",
    )
    cluster.run(2)
    assert cluster.where() == {"far": "n1", "web": "far"}
    return cluster


def actions_after_change(cluster: SimulatedCluster, node: str, parameter: str) -> list[str]:
    ran = cluster.part(RemoteHost).far.ran
    ran.clear()
    assert cluster.shell.crm(node, "resource", "param", "web", "set", parameter, "8")[0]
    cluster.run(2)
    return [action for action in ran if action != "web monitor"]


@pytest.mark.parametrize(
    ("metadata", "parameter", "actions"),
    [
        (OCF_1_1, "colour", ["web reload-agent"]),
        (OCF_1_0, "colour", ["web reload"]),
        (OCF_1_1, "port", RESTART),
        (MISSING, "colour", RESTART),
        (HANGS, "colour", RESTART),
    ],
    ids=["1.1", "1.0", "not reloadable", "missing", "hangs"],
)
def test_changed_parameter_reloads_or_restarts(metadata: bytes | None, parameter: str, actions: list[str]) -> None:
    cluster = with_web_on_far(metadata)
    assert actions_after_change(cluster, "n1", parameter) == actions
    cluster.run(6)
    assert cluster.part(MembersAgent).running == 0


def test_member_that_has_taken_the_connection_over_reloads_by_the_agents_own_action() -> None:
    cluster = with_web_on_far(OCF_1_0)
    cluster.lose("n1")
    cluster.run(10)
    assert actions_after_change(cluster, "n2", "colour") == ["web reload"]
