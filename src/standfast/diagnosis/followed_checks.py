"""Finds the nodes on which health checks and ping resources fail.

This matters because a rule with a finite score still lets a resource move to a node whose check fails. The failover then looks
successful, but no client is served.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence

from standfast.base.exit_reasons import ReasonCode
from standfast.scheduler.check_resources import CheckResource, CheckResources
from standfast.scheduler.cluster_model import Cluster, Node, Resource


class ClusterCheckResources(CheckResources):
    """The health checks and ping resources of one cluster, with their failures.

    The scheduler must already have run on `cluster`. `instances` maps each primitive to its instances.
    """

    def __init__(self, cluster: Cluster, instances: Mapping[str, Sequence[Resource]]) -> None:
        super().__init__(cluster, (rsc for rsc, *_ in instances.values()))
        self._cluster = cluster
        self._degraded = {
            (failure.rsc.xml_id, failure.node.name)
            for failure in (cluster.failures if self.checks else ())
            if ReasonCode.CHECK_FAILED in failure.entry.parsed_exit_reason.codes
        }

    def must_follow_elected_leader(self, rsc: Resource) -> bool:
        """Return True if a location rule of the resource refers to a check that succeeds only on an elected leader.

        Such a rule may ban the resource from the other nodes, but only until another leader is elected.
        """
        return any(check.finds_leader for check in self.checks_used_by_location_rules(rsc))

    def does_check_fail_on(self, check: CheckResource, node: Node) -> bool:
        """Return True if the check fails on the node.

        A check for an elected leader, such as Patroni's, does not count as failing merely because another node is the leader.
        """
        if node.attrs.get(check.attribute) != "0":
            return False
        return not check.finds_leader or (check.resource, node.name) in self._degraded

    def elections(self, lost_nodes: Collection[str]) -> Iterator[tuple[CheckResource, str]]:
        """Predict the leader elections that losing `lost_nodes` would cause in other software, such as Patroni.

        Yield (check, successor) for each election. `check` is the health check that shows which node is the leader.
        `successor` is a surviving node that could be elected.
        """
        survivors = [node for node in self._cluster.nodes if node.online and node.name not in lost_nodes]
        for check in self.checks:
            leaders = [node.name for node in self._cluster.nodes if node.online and check.succeeds_on(node)]
            if not (check.finds_leader and leaders and set(leaders) <= set(lost_nodes)):
                continue
            candidates = [
                node.name for node in survivors if check.attribute in node.attrs and not self.does_check_fail_on(check, node)
            ]
            if candidates:
                yield check, candidates[0]
