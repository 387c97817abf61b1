"""Tests that a node's fencings take turns with its starts and monitors of a fence device, as pcmk_action_limit demands."""

from __future__ import annotations

from typing import Any

import pytest

from standfast.base.ids import NodeId
from standfast.base.operations import AgentExited, RunAgent, RunId
from standfast.engine.engine_contract import NodesDeclaredLost
from tests.unit.controller.fencing_rig import FencedRig, device
from tests.unit.controller.node_rig import DUMMY, SECOND, Host, options

pytestmark = pytest.mark.slow


class SessionRig(FencedRig):
    """A pair with a service on n1. It counts n2's simultaneous sessions on the fence device, whose monitor takes 2 s."""

    def __init__(self, device_node: str, **parameters: str) -> None:
        self.sessions: set[RunId] = set()
        self.sessions_max = 0
        super().__init__()
        self.replies["monitor"] = None
        self.configure_all(
            "n1",
            ("crm_config", options(stonith_enabled="true", no_quorum_policy="ignore"), "modify"),
            ("resources", device(pcmk_host_list="n1 n2", **parameters), "create"),
            ("resources", DUMMY, "create"),
            ("constraints", '<rsc_location id="l" rsc="dummy" node="n1" score="100"/>', "create"),
            ("constraints", f'<rsc_location id="f" rsc="fence" node="{device_node}" score="100"/>', "create"),
        )
        self.run(5)
        self.asked.clear()

    def touch(self, host: Host, effect: Any) -> None:
        super().touch(host, effect)
        if not isinstance(effect, RunAgent) or not effect.stdin.startswith((b"action=monitor", b"action=reboot")):
            return
        if self.asked[-1].endswith("monitor"):
            self.at(2 * SECOND, ("fence", host.id, effect.run, 0, b""))
        if host.name == "n2":
            self.sessions.add(effect.run)
            self.sessions_max = max(self.sessions_max, len(self.sessions))

    def step(self, host: Host, event: Any) -> None:
        if host.name == "n2" and isinstance(event, AgentExited):
            self.sessions.discard(event.run)
        super().step(host, event)


@pytest.mark.parametrize(("parameters", "limit"), [({}, 1), ({"pcmk_action_limit": "2"}, 2), ({"pcmk_action_limit": "-1"}, 2)])
def test_fencing_follows_the_start_of_its_device_unless_the_limit_allows_both(parameters: dict[str, str], limit: int) -> None:
    rig = SessionRig("n1", **parameters)
    rig.say(rig.host("n2"), NodesDeclaredLost(()))
    rig.install(2)
    assert rig.asked == ["n2 monitor"]
    rig.say(rig.host("n2"), NodesDeclaredLost((NodeId(1),)))
    rig.run(2)
    assert "n2 Dummy start" in rig.ran
    assert rig.sessions_max == limit


@pytest.mark.parametrize("device_node", ["n1", "n2"], ids=["start", "monitor"])
@pytest.mark.parametrize("fencing_s", [70, 199])
def test_operations_of_a_device_wait_for_a_slow_fencing_and_do_not_fail(device_node: str, fencing_s: int) -> None:
    rig = SessionRig(device_node, pcmk_reboot_timeout="200s")
    rig.works_us = fencing_s * SECOND
    rig.install(2)
    rig.run(fencing_s + 15)
    assert rig.sessions_max == 1
    assert rig.asked[-1] == "n2 monitor"
    assert rig.fencings("n2") == [("n1", "reboot", "success", "n2")]
    assert rig.where("n2") == {"dummy": "n2", "fence": "n2"}
    assert "fail-count" not in rig.ask("n2", "cib.query")["xml"]
