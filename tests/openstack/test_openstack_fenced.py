"""Test mode `fenced` on a real Neutron. A lost node's port is blocked, read back to verify that, and later restored."""

from __future__ import annotations

import time
from dataclasses import replace

import pytest

from standfast.openstack.cloud_reports import CloudCache, ReconcileRoundOutcome
from standfast.openstack.neutron_api import Port
from standfast.openstack.port_changes import fencing_mark_of
from standfast.openstack.reconcile_round import ReconcileRound
from standfast.openstack.wanted_addresses import AddressAllowMode, DesiredAddress, DesiredState
from standfast.shell.hosts.openstack_commands import run_request_generator
from tests.openstack.os_lab import VIP, OpenStackLab, Session

pytestmark = [pytest.mark.live, pytest.mark.timeout(900), pytest.mark.filterwarnings("ignore")]
HA = DesiredAddress(VIP, "ha-vip")
LOST = (("node-b", VIP),)


def wanted(cloud: OpenStackLab, *lost: str, is_sure: bool = True) -> DesiredState:
    desired = cloud.desired(HA, mode=AddressAllowMode.FENCED, is_sure=is_sure)
    return replace(desired, nodes=tuple(replace(node, is_fenced=node.name in lost) for node in desired.nodes))


def go(session: Session, desired: DesiredState, memory: CloudCache) -> ReconcileRoundOutcome:
    return run_request_generator(
        session, ReconcileRound(desired, memory, is_thorough=False, local="node-a").run_as_request_batches()
    )


def node_b(cloud: OpenStackLab) -> Port:
    return cloud.ports()["node-b"]


def test_allowed_address_pair_is_removed_from_a_lost_nodes_port_and_restored_when_it_returns(cloud: OpenStackLab) -> None:
    memory = CloudCache()
    go(cloud.owner, wanted(cloud), memory)
    before = node_b(cloud).description
    assert node_b(cloud).has_address_pair_for(VIP)
    sent, start_s = len(cloud.owner.wire), time.monotonic()
    outcome = go(cloud.owner, wanted(cloud, "node-b"), memory)
    print(f"\nsevered: {len(cloud.owner.wire) - sent} requests, {time.monotonic() - start_s:.2f} s")
    assert outcome.closed is not None
    assert outcome.closed.done == LOST
    port = node_b(cloud)
    assert not port.has_address_pair_for(VIP)
    assert port.is_up
    assert cloud.ports()["node-a"].has_address_pair_for(VIP)
    assert [line.partition("?")[0] for line in cloud.owner.wire[sent:][:3]] == [
        "GET /v2.0/ports",
        f"PUT /v2.0/ports/{port.id}",
        "GET /v2.0/ports",
    ]
    go(cloud.owner, wanted(cloud), memory)
    assert node_b(cloud).has_address_pair_for(VIP)
    assert node_b(cloud).description == before


def test_fencing_disables_the_whole_port_if_an_allowed_address_pair_covers_the_subnet(cloud: OpenStackLab) -> None:
    memory = CloudCache()
    cloud.set_pairs(node_b(cloud), "172.16.0.0/24")
    go(cloud.owner, wanted(cloud), memory)
    outcome = go(cloud.owner, wanted(cloud, "node-b"), memory)
    assert outcome.closed is not None
    assert outcome.closed.done == LOST
    port = node_b(cloud)
    assert not port.is_up
    assert [pair.ip for pair in port.pairs] == ["172.16.0.0/24"]
    go(cloud.owner, wanted(cloud), memory)
    port = node_b(cloud)
    assert port.is_up
    assert port.has_address_pair_for(VIP)
    assert fencing_mark_of(port) is None


def test_fencing_a_lost_nodes_port_fails_and_is_reported_with_read_only_credentials(cloud: OpenStackLab) -> None:
    memory = CloudCache()
    go(cloud.owner, wanted(cloud), memory)
    outcome = go(Session("lab-reader"), wanted(cloud, "node-b"), CloudCache())
    assert outcome.closed is not None
    assert outcome.closed.done == ()
    assert "openstack.not-severed" in [trouble.report.code for trouble in outcome.troubles]
    stranger = go(Session("lab-other"), wanted(cloud, "node-b"), CloudCache())
    assert stranger.closed is not None
    assert stranger.closed.done == ()


def test_node_whose_port_was_fenced_first_does_not_fence_the_other_nodes_port_in_return(cloud: OpenStackLab) -> None:
    go(cloud.owner, wanted(cloud), CloudCache())
    first = run_request_generator(
        cloud.owner, ReconcileRound(wanted(cloud, "node-b", is_sure=False), CloudCache(), local="node-a").run_as_request_batches()
    )
    second = run_request_generator(
        cloud.owner, ReconcileRound(wanted(cloud, "node-a", is_sure=False), CloudCache(), local="node-b").run_as_request_batches()
    )
    assert first.closed is not None
    assert second.closed is not None
    assert first.closed.done == LOST
    assert second.closed.done == (), "it sees that it came second"
    assert cloud.ports()["node-a"].has_address_pair_for(VIP)
    assert not cloud.ports()["node-b"].has_address_pair_for(VIP)
    go(cloud.owner, wanted(cloud), CloudCache())
    assert all(port.has_address_pair_for(VIP) for port in cloud.ports().values())
