"""Tests that caching the absence of a cloud does not change the updates that DesiredCloudStateTracker sends."""

from __future__ import annotations

from standfast.base.ids import NodeId
from standfast.cib.apply_change import apply
from standfast.cib.change_format import Change, Operation, OpKind, Origin
from standfast.cib.cib_document import Cib
from standfast.controller.coordinator.openstack_start_gate import DesiredCloudStateTracker
from standfast.controller.present_managers import LocalNodeIdentity, PresentManagers
from standfast.controller.status_records import set_cluster_properties

ORIGIN = Origin("root", "test", "n1", 0)
STATE = Operation(OpKind.MODIFY, "status", xml='<node_state id="1" uname="n1"/>', allow_create=True)
NODE = Operation(OpKind.MODIFY, "nodes", xml='<node id="1" uname="n1"/>', allow_create=True)


def cloud(name: str) -> Operation:
    return set_cluster_properties([("openstack-cloud", name), ("openstack-cluster-id", "abc")])


def clouds() -> DesiredCloudStateTracker:
    return DesiredCloudStateTracker(LocalNodeIdentity(NodeId(1), "n1", "1-1", "demo"), PresentManagers(NodeId(1)))


def test_cached_openstack_refresh_returns_the_same_updates_as_an_uncached_one() -> None:
    seldom, cib = clouds(), Cib.empty()
    told = []
    for operation in (NODE, STATE, cloud("lab"), STATE, NODE, cloud(""), STATE, cloud("other"), cloud("")):
        apply(cib, Change((operation,), ORIGIN))
        always = clouds()
        always._last = seldom._last  # Give the uncached instance the same history of sent updates.
        given = seldom.refresh(0, cib, lambda _: None)
        assert given == always.refresh(0, cib, lambda _: None)
        told.append(None if not given else given[0].desired and given[0].desired.cloud)
    assert told == [None, None, "lab", None, None, None, None, "other", None]
    assert seldom._last is None


def test_openstack_settings_cache_detects_a_replaced_cib_with_an_equal_change_counter() -> None:
    looks, without, with_one = clouds(), Cib.empty(), Cib.empty()
    apply(without, Change((NODE,), ORIGIN))
    apply(with_one, Change((cloud("lab"),), ORIGIN))
    assert without.configurations == with_one.configurations
    assert not looks.refresh(0, without, lambda _: None)
    assert looks.refresh(0, with_one, lambda _: None)
