"""Tests of service starts that wait until a lost host has had time to stop those services."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

import pytest
from lxml import etree

from standfast.base.agent_names import FAILOVER_IP
from standfast.base.configuration_reader import LocalTime
from standfast.base.holds import Hold, HoldReason
from standfast.controller.coordinator.lost_host_start_delay import StartDelayAfterHostLoss
from standfast.engine.engine_contract import NodesDeclaredLost
from standfast.scheduler.plan_result import Action, ActionKind
from standfast.scheduler.settings import Settings

CIB = """<cib><configuration><crm_config><cluster_property_set id="o"><nvpair id="o-p" name="no-quorum-policy" value="{policy}"/>
</cluster_property_set></crm_config><nodes><node id="1" uname="a"/><node id="2" uname="b"/><node id="3" uname="c"/></nodes>
<resources/></configuration><status><node_state id="1" uname="a" expected="{expected}"/></status></cib>"""
DUMMY = ("ocf", "heartbeat", "Dummy")


def fake(**attributes: Any) -> Any:
    return SimpleNamespace(**attributes)


def start(agent: tuple[str, str, str] = DUMMY, operation: str = "start") -> Any:
    return Action(7, ActionKind.RSC_OP, operation, f"svc_{operation}_0", "b", "2", "svc", agent, 0, (), ())


def cib(policy: str = "stop", expected: str = "member") -> Any:
    return etree.fromstring(CIB.format(policy=policy, expected=expected))


class Setting:
    """A partition of nodes 2 and 3. The lost node 1 may still run services until the clock reads 1000 microseconds."""

    def __init__(self, *flags: str, is_state_current: bool = True) -> None:
        self.out = fake(now=fake(us=10))
        managers = fake(view=fake(members=(2, 3)), quorum=fake(flags=flags), is_node_state_current=lambda _node: is_state_current)
        managers.settings = Settings.defaults()
        self.wait = StartDelayAfterHostLoss(managers, self.out)
        self.wait.until_us = 1000


@pytest.mark.parametrize("operation", ["start", "promote"])
def test_service_start_is_delayed_until_the_lost_host_must_have_stopped_its_services(operation: str) -> None:
    setting, held = Setting(), start(operation=operation)
    assert setting.wait.find_hold(cib(), held) == Hold(HoldReason.LOST_HOST_MAY_RUN_IT, "a", 1000)
    setting.out.now.us = 1000
    assert not setting.wait.find_hold(cib(), held)


def test_stops_failover_ips_and_fence_devices_do_not_wait_for_a_lost_host() -> None:
    wait = Setting().wait
    assert not wait.find_hold(cib(), start(FAILOVER_IP)), "who takes an address asks for it"
    assert not wait.find_hold(cib(), start(("stonith", "", "fence_ipmilan")))
    assert not wait.find_hold(cib(), start(operation="stop"))
    assert not wait.find_hold(cib(expected="down"), start()), "it was fenced, or has left in order"


def test_start_waits_for_a_host_that_only_an_outdated_cib_shows_as_down() -> None:
    assert Setting(is_state_current=False).wait.find_hold(cib(expected="down"), start())


def test_start_is_not_delayed_if_the_quorum_rules_let_the_lost_host_keep_its_services() -> None:
    ignoring = Setting().wait
    ignoring._managers.settings = Settings(cib("ignore"), LocalTime(0))
    assert not ignoring.find_hold(cib("ignore"), start())
    assert not Setting("2Node", "Quorate").wait.find_hold(cib(), start())


@pytest.mark.parametrize("flags", [(), ("2Node", "Quorate")])
def test_isolated_host_takes_over_no_service_even_if_quorum_is_ignored(flags: tuple[str, ...]) -> None:
    """A replica that was promoted on the isolated host would need a full resynchronization afterwards."""
    setting, held = Setting(*flags), start(operation="promote")
    setting.wait.until_us = 0
    setting.wait.on_nodes_lost(NodesDeclaredLost((), "eth0 has no carrier"))
    assert not setting.wait.find_hold(cib("ignore", expected="down"), start()), "nobody else can run it"
    assert not setting.wait.find_hold(cib("ignore"), start(FAILOVER_IP))
    assert setting.wait.find_hold(cib("ignore"), held) == Hold(HoldReason.HOST_IS_ISOLATED, "a")
    setting.wait.on_nodes_lost(NodesDeclaredLost(()))  # The host hears a peer again, but has no common view with it yet.
    hold = setting.wait.find_hold(cib("ignore"), held)
    assert hold is not None
    setting.out.now.us = hold.recheck_us
    assert not setting.wait.find_hold(cib("ignore"), held)
