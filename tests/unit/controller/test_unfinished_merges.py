"""After partitions merge, only the surplus copy of a service stops, even if members leave or are late before the first plan."""

from __future__ import annotations

from typing import Any
from unittest import mock

import pytest

from standfast.base.ids import NodeId
from standfast.base.side_messages import MANAGER_MESSAGE_PREFIX
from standfast.controller import manager_messages
from standfast.controller.node_effects import AskPlan
from tests.support.cluster import SimulatedCluster, simulated_cluster
from tests.support.configuration import DUMMY, VIP, options
from tests.support.hosts import Host
from tests.support.steps import apart, cable, install_view_while_disk_stalls, starts_and_stops


def cluster_with_service_on(holder: str, count: int) -> SimulatedCluster:
    rig = simulated_cluster(nodes=count)
    rig.configure_all(
        "n1",
        ("crm_config", options(stonith_enabled="false", no_quorum_policy="ignore"), "modify"),
        ("resources", DUMMY, "create"),
        ("constraints", f'<rsc_location id="l" rsc="dummy" node="{holder}" score="1"/>', "create"),
    )
    rig.run(2)
    assert rig.running == {(holder, "dummy")}
    stickiness = '<meta_attributes id="d"><nvpair id="d-s" name="resource-stickiness" value="100"/></meta_attributes>'
    assert rig.configure("n1", "configuration", f"<rsc_defaults>{stickiness}</rsc_defaults>", "create")["ok"]
    return rig


def merge_and_lose_node_before_first_plan(rig: SimulatedCluster, lost: int) -> None:
    """All nodes merge and announce themselves, but the node `lost` dies before the scheduler has answered."""
    touch = rig.touch

    def drops_plan_requests(host: Host, effect: Any) -> None:
        if not isinstance(effect, AskPlan):
            touch(host, effect)

    rig.ran.clear()
    with mock.patch.object(rig, "touch", drops_plan_requests):
        rig.install(*rig.hosts)
    rig.host(f"n{lost}").is_up = False
    rig.install(*(node for node in rig.hosts if node != lost))
    rig.run(3)


@pytest.mark.slow
@pytest.mark.parametrize(("holder", "other", "lost"), [(1, 2, 3), (2, 3, 1)], ids=["bystander", "coordinator"])
def test_only_one_copy_stops_if_a_node_leaves_between_the_merge_and_its_first_plan(holder: int, other: int, lost: int) -> None:
    rig = cluster_with_service_on(f"n{holder}", 3)
    apart(rig, (holder, lost), (other,), for_s=2)
    assert rig.running == {(f"n{holder}", "dummy"), (f"n{other}", "dummy")}
    merge_and_lose_node_before_first_plan(rig, lost)
    assert starts_and_stops(rig) == [f"n{other} Dummy stop"]


@pytest.mark.slow
def test_copy_of_the_larger_partition_is_kept_if_a_node_leaves_before_the_first_plan() -> None:
    rig = cluster_with_service_on("n1", 3)
    apart(rig, (1,), (2, 3), for_s=2)
    assert rig.running == {("n1", "dummy"), ("n2", "dummy")}
    merge_and_lose_node_before_first_plan(rig, 3)
    assert starts_and_stops(rig) == ["n1 Dummy stop"]


@pytest.mark.slow
def test_copy_of_the_cut_off_node_stops_if_a_node_leaves_before_the_first_plan() -> None:
    rig = cluster_with_service_on("n1", 3)
    rig.configure("n1", "resources", VIP, "create")
    rig.host("n3").is_up = False
    rig.install(1, 2)
    cable(rig, "n1", is_in=False)
    rig.silent = {"n1"}
    apart(rig, (1,), (2,), for_s=3)
    assert rig.running == {("n1", "dummy"), ("n2", "dummy")}
    cable(rig, "n1", is_in=True)
    rig.silent = set()
    rig.host("n3").is_up = True
    merge_and_lose_node_before_first_plan(rig, 3)
    assert starts_and_stops(rig) == ["n1 Dummy stop"]


@pytest.mark.slow
def test_only_one_copy_stops_if_a_merging_node_announces_itself_after_the_first_plan() -> None:
    rig = cluster_with_service_on("n1", 2)
    apart(rig, (1,), (2,), for_s=2)
    rig.ran.clear()
    install_view_while_disk_stalls(rig, "n2", 1, 2)
    rig.run(5)
    rig.disk_done("n2")
    rig.run(2)
    assert starts_and_stops(rig) == ["n2 Dummy stop"]


@pytest.mark.slow
@pytest.mark.parametrize("lost", [1, 3], ids=["coordinator", "bystander"])
def test_failover_after_a_finished_merge_does_not_search_for_duplicates(lost: int) -> None:
    """The search would delay the failover."""
    rig = cluster_with_service_on("n1", 3)
    apart(rig, (1, 3), (2,), for_s=2)
    apart(rig, (1, 2, 3), for_s=2)
    rig.host(f"n{lost}").is_up = False
    with mock.patch.object(rig, "touch", wraps=rig.touch) as touch:
        rig.install(*(node for node in rig.hosts if node != lost))
    requests = [call.args[1] for call in touch.call_args_list if isinstance(call.args[1], AskPlan)]
    assert {request.came_with is None for request in requests} == {True}


def test_end_of_a_merge_is_announced_once() -> None:
    rig = simulated_cluster(nodes=2)
    apart(rig, (1,), (2,), for_s=0.1)
    with mock.patch.object(rig, "broadcast", wraps=rig.broadcast) as broadcast:
        apart(rig, (1, 2), for_s=1)
    payloads = [call.args[1] for call in broadcast.call_args_list]
    messages = [manager_messages.decode(payload[1:]) for payload in payloads if payload[:1] == MANAGER_MESSAGE_PREFIX]
    events = [attachment.event for message in messages for attachment in message.all_attachments]
    assert events.count(manager_messages.MergeFinished((NodeId(1), NodeId(2)))) == 1


@pytest.mark.parametrize(("sender", "present"), [(3, (1, 2, 3)), (1, (1, 2))], ids=["former-coordinator", "before-a-join"])
def test_outdated_notice_does_not_end_a_later_merge(sender: int, present: tuple[int, ...]) -> None:
    rig = simulated_cluster(nodes=3)
    managers = rig.host("n2").node.controller.managers
    managers.merge.on_manager_present(manager_messages.ManagerPresent("n3"), is_late=True)
    out = rig.host(f"n{sender}").node.controller._out
    out.propose(event=manager_messages.MergeFinished(tuple(map(NodeId, present))))
    rig.run(1)
    assert managers.merge.is_under_way
