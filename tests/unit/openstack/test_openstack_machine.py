"""Tests a node's OpenStack state machine: how it finds and publishes its identity, and which API calls a failover makes."""

from __future__ import annotations

from dataclasses import replace
from itertools import pairwise

from lxml import etree

from standfast.base.effects import TimerFired
from standfast.base.ids import US_PER_S
from standfast.controller.status_records import set_permanent_attributes
from standfast.openstack.openstack_effects import CallCloudApi, CloudIdentity, CloudIdentityReceived, Nic, ReadCloudIdentity
from standfast.openstack.openstack_node import (
    CloudConfigChanged,
    OpenStackNodeMachine,
    PublishCloudIdentity,
)
from standfast.openstack.wanted_addresses import DesiredAddress, DesiredNode, DesiredState
from tests.unit.openstack.cloud_rig import NET, VIP, ReconcilerRig

PORT = "8357b9ec-9e30-4a25-86f7-b80233150b1d"
CARD = Nic("eth0", "fa:16:3e:7d:f5:fe", PORT)
WISH = DesiredState("lab", "demo-1", (DesiredNode("a"), DesiredNode("b")), (DesiredAddress(VIP, "ha-vip"),))


def kinds(effects: tuple[object, ...], kind: type) -> list[object]:
    return [effect for effect in effects if isinstance(effect, kind)]


def test_cloud_module_is_idle_without_the_openstack_cloud_property() -> None:
    room = OpenStackNodeMachine(1)
    assert room.step(0, CloudConfigChanged(None, "a", coordinates=True)) == ()
    assert room.step(10**9, TimerFired()) == ()


def test_node_announces_its_openstack_identity_to_the_cluster_only_once() -> None:
    room = OpenStackNodeMachine(1)
    assert kinds(room.step(0, CloudConfigChanged(WISH, "a", coordinates=False)), ReadCloudIdentity)
    found = CloudIdentity("server", (CARD,))
    assert kinds(room.step(1, CloudIdentityReceived(found)), PublishCloudIdentity) == [PublishCloudIdentity(found)]
    known = replace(WISH, nodes=(DesiredNode("a", "server", (CARD,)), DesiredNode("b")))
    assert not kinds(room.step(2, CloudConfigChanged(known, "a", coordinates=False)), PublishCloudIdentity)
    lost = replace(WISH, cloud="lab")
    assert not kinds(room.step(3, CloudConfigChanged(lost, "a", coordinates=False)), PublishCloudIdentity), (
        "not twice within a moment"
    )
    assert kinds(room.step(20 * US_PER_S, CloudConfigChanged(lost, "a", coordinates=False)), PublishCloudIdentity)


def test_node_keeps_its_known_cloud_identity_while_the_metadata_service_is_down() -> None:
    room = OpenStackNodeMachine(1)
    known = replace(WISH, nodes=(DesiredNode("a", "server", (CARD,)), DesiredNode("b")))
    room.step(0, CloudConfigChanged(known, "a", coordinates=False))
    assert not kinds(room.step(1, CloudIdentityReceived(CloudIdentity("", (replace(CARD, port=""),)))), PublishCloudIdentity)
    assert not kinds(room.step(2, CloudIdentityReceived(CloudIdentity())), PublishCloudIdentity), (
        "a worker that died says nothing"
    )


def test_node_without_a_port_id_retries_the_metadata_service_with_backoff() -> None:
    room = OpenStackNodeMachine(1)
    now_us, asked = 0, []
    effects: tuple[object, ...] = room.step(0, CloudConfigChanged(WISH, "a", coordinates=False))
    while now_us < 3600 * US_PER_S:
        if kinds(effects, ReadCloudIdentity):
            asked.append(now_us)
            room.step(now_us, CloudIdentityReceived(CloudIdentity("", (replace(CARD, port=""),))))
        now_us += US_PER_S
        effects = room.step(now_us, TimerFired())
    gaps = [(b - a) // US_PER_S for a, b in pairwise(asked)]
    assert gaps[:4] == [60, 60, 60, 600]


def test_only_the_coordinator_calls_the_openstack_api() -> None:
    room = OpenStackNodeMachine(1)
    room.step(0, CloudConfigChanged(WISH, "a", coordinates=False))
    assert not kinds(room.step(60 * US_PER_S, TimerFired()), CallCloudApi)
    room.step(61 * US_PER_S, CloudConfigChanged(WISH, "a", coordinates=True))
    assert kinds(room.step(70 * US_PER_S, TimerFired()), CallCloudApi)


def test_node_attributes_are_written_with_the_same_ids_as_crm_attribute_uses() -> None:
    *_, operation = set_permanent_attributes("1", "a", {"openstack-ports": "eth0/x/-"})
    element = etree.fromstring(operation.xml)
    assert element.get("uname") == "a"
    pair = element.find("instance_attributes[@id='nodes-1']/nvpair")
    assert pair is not None
    assert (pair.get("id"), pair.get("value")) == ("nodes-1-openstack-ports", "eth0/x/-")


def test_failover_with_allowed_address_pairs_makes_no_openstack_api_call() -> None:
    rig = ReconcilerRig()
    rig.want(DesiredAddress(VIP, "ha-vip", holder="a"))
    rig.run(20)
    rig.say(TimerFired())
    before, next_us = len(rig.made), rig.timer_us
    rig.want(DesiredAddress(VIP, "ha-vip", holder="b"))
    assert len(rig.made) == before
    assert rig.timer_us == next_us, "the next look comes when it would have come anyway"


def test_new_coordinator_makes_no_openstack_api_call_in_its_first_seconds() -> None:
    rig = ReconcilerRig()
    rig.want(DesiredAddress(VIP, "ha-vip", holder="a"))
    rig.run(2.9)
    assert rig.made == []


def dvr_rig() -> ReconcilerRig:
    rig = ReconcilerRig()
    rig.cloud.add_port(NET, "172.16.0.1", owner="network:router_interface_distributed")
    return rig


def test_failover_updates_the_port_of_the_new_active_node_if_the_router_is_distributed() -> None:
    rig = dvr_rig()
    rig.cloud.ports[rig.nodes["b"]]["description"] = "eth0 of b"
    rig.want(DesiredAddress(VIP, "ha-vip", holder="a"))
    rig.run(20)
    assert rig.codes.count("openstack.nudged") == 1
    moved_us = rig.now_us
    rig.want(DesiredAddress(VIP, "ha-vip", holder="b"))
    rig.run(10)
    touches = [at for at, r in rig.made if r.method == "PUT" and r.path.endswith(rig.nodes["b"]) and at >= moved_us]
    assert len(touches) == 1
    assert touches[0] - moved_us < 2 * US_PER_S
    first = str(rig.cloud.ports[rig.nodes["b"]]["description"])
    assert first.startswith("eth0 of b [standfast ")
    rig.want(DesiredAddress(VIP, "ha-vip", holder="a"))
    rig.run(10)
    rig.want(DesiredAddress(VIP, "ha-vip", holder="b"))
    rig.run(10)
    again = str(rig.cloud.ports[rig.nodes["b"]]["description"])
    assert again.startswith("eth0 of b [standfast ")
    assert again != first, "a text that stays the same would be no update"


def test_new_coordinator_updates_the_port_of_the_active_node_at_once_with_dvr() -> None:
    rig = dvr_rig()
    rig.want(DesiredAddress(VIP, "ha-vip", holder="a"))
    rig.run(20)
    new = ReconcilerRig(rig.cloud, rig.nodes)  # the survivor becomes the coordinator
    new.want(DesiredAddress(VIP, "ha-vip", holder="b"), dvr="true")
    new.run(2.5)
    assert [r.method for _, r in new.made].count("PUT") == 1
