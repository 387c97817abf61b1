"""A command that would be harmful if stale waits until the node has confirmed its membership."""

from __future__ import annotations

import dataclasses
from typing import Any

import pytest

from standfast.base.ids import NodeId
from standfast.base.operations import Agent, AgentClass, OperationRequest
from standfast.cib.replicated_cib import ReplicatedCib
from standfast.controller.node.node_commands import StaleCommandGuard
from standfast.controller.node_effects import ToEngine
from standfast.controller.outgoing_messages import OutgoingMessages
from standfast.controller.present_managers import PresentManagers
from standfast.engine.engine_contract import Quorum, View, ViewId

DUMMY = Agent(AgentClass.OCF, "heartbeat", "Dummy")
START = OperationRequest("db", DUMMY, "start", 0, 20_000, (), (), transition_key="4:1:0:x")


class Node:
    """Node 2 of a three-node cluster in which node `sequencer` orders the messages."""

    def __init__(self, sequencer: int = 1) -> None:
        self.managers = managers = PresentManagers(NodeId(2), names={NodeId(2): "n2"})
        machine = ReplicatedCib(NodeId(2), 7, None)
        self.out = OutgoingMessages("n2", managers, machine)
        view = View(ViewId(5, NodeId(sequencer)), (NodeId(1), NodeId(2), NodeId(3)))
        managers.install(0, view, Quorum(quorate=True, votes=3, votes_needed=2, expected_votes=3, reason=""))
        self.orders = StaleCommandGuard(managers, self.out)

    def order(self, *requests: OperationRequest) -> int:
        """Submit the requests, and return the number of the one message that is sent to confirm the membership."""
        for request in requests:
            self.orders.submit(request)
        assert self.out.take_effects() == ()
        self.orders.request_membership_confirmation()
        self.orders.check()
        sent = [effect for effect in self.out.take_effects() if isinstance(effect, ToEngine)]
        assert len(sent) == 1
        return self.out._number

    def performed(self) -> list[str]:
        return [effect.resource for effect in self.out.take_effects() if isinstance(effect, OperationRequest)]


def test_starts_in_one_batch_share_one_membership_confirmation() -> None:
    node = Node()
    number = node.order(START, dataclasses.replace(START, resource="web"))
    node.orders.on_own_message_delivered(
        11, number - 1
    )  # This message was sent before the command arrived, so it confirms nothing.
    node.orders.on_messages_received_by_all(12)
    assert node.performed() == []
    node.orders.on_own_message_delivered(13, number)
    assert node.performed() == ["db", "web"]


def test_sequencer_node_delays_a_start_until_all_members_received_its_membership_check() -> None:
    node = Node(sequencer=2)
    node.orders.on_own_message_delivered(11, node.order(START))
    node.orders.on_messages_received_by_all(10)
    assert node.performed() == []
    node.orders.on_messages_received_by_all(11)
    assert node.performed() == ["db"]


def test_command_awaiting_confirmation_is_dropped_when_the_membership_changes() -> None:
    node = Node()
    number = node.order(START)
    assert node.orders.drop_waiting_commands() == (START,)
    node.orders.on_own_message_delivered(1, number)
    assert node.performed() == []


def test_stop_queues_behind_a_start_that_awaits_membership_confirmation() -> None:
    node = Node()
    first = node.order(START)
    second = node.order(dataclasses.replace(START, action="stop"))
    node.orders.submit(dataclasses.replace(START, resource="web", action="stop"))
    assert node.performed() == ["web"]
    node.orders.on_own_message_delivered(11, first)
    node.orders.on_own_message_delivered(12, second)
    assert [effect.action for effect in node.out.take_effects() if isinstance(effect, OperationRequest)] == ["start", "stop"]


@pytest.mark.parametrize("is_second_check_sent", [False, True])
def test_queued_stop_runs_as_soon_as_the_start_before_it_has_run(is_second_check_sent: bool) -> None:
    node = Node()
    first = node.order(START)
    stop = dataclasses.replace(START, action="stop")
    for request in (stop, START, stop):
        node.orders.submit(request)
    if is_second_check_sent:
        node.order()

    node.orders.on_own_message_delivered(11, first)

    assert [effect.action for effect in node.out.take_effects() if isinstance(effect, OperationRequest)] == ["start", "stop"]
    node.orders.request_membership_confirmation()
    node.orders.check()
    assert node.orders.drop_waiting_commands() == (START, stop)


ADDRESS = Agent(AgentClass.OCF, "heartbeat", "IPaddr2")


@pytest.mark.parametrize("other", [{"action": "stop"}, {"action": "monitor", "interval_ms": 10_000}])
def test_stop_and_monitor_run_without_waiting_for_membership_confirmation(other: dict[str, Any]) -> None:
    node = Node()
    node.orders.submit(dataclasses.replace(START, **other))
    assert node.performed() == ["db"]
