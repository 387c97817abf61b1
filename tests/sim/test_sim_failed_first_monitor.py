"""Tests the history of a resource whose monitor fails on its first run, so that no success replaces its pending entry."""

from __future__ import annotations

import pytest

from standfast.base.ids import NodeId
from tests.sim.service_rig import QUIET, Cluster
from tests.sim.world.checked_cluster import ClusterSettings


def entry_ids(cluster: Cluster, condition: str) -> list[str]:
    root = cluster.world.machines[NodeId(1)].node.controller.cib.root
    return root.xpath(f"status/node_state[@id='1']//lrm_rsc_op[{condition}]/@id")


@pytest.mark.slow
def test_monitor_that_never_succeeded_is_not_pending_after_its_resource_has_stopped() -> None:
    cluster = Cluster(1, QUIET, ClusterSettings(nodes=3, resources="svc"))
    cluster.play("maintenance 1 svc true", 1000, "crash 1")
    threshold = '<meta_attributes id="once"><nvpair id="once-1" name="migration-threshold" value="1"/></meta_attributes>'
    operation = {"kind": "modify", "scope": "resources", "xml": f'<primitive id="svc">{threshold}</primitive>'}
    cluster.world.people.apply(NodeId(1), [operation], lambda _answer: None)
    cluster.play(1000, "maintenance 1 svc false", 3000)

    assert entry_ids(cluster, "@interval!='0' and @rc-code='7'") == ["svc_last_failure_0"]
    assert entry_ids(cluster, "@operation='stop'") == ["svc_last_0"]
    assert entry_ids(cluster, "@op-status='-1'") == []

    cluster.play("isolate 1", 3000, "rejoin 1", 3000)  # The node rewrites its history from its own copy.

    assert entry_ids(cluster, "@op-status='-1'") == []
