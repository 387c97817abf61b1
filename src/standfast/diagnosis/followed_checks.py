"""Finds the health checks and ping resources that location rules refer to, and the nodes on which they fail.

This matters because a rule with a finite score still lets a resource move to a node whose check fails. The failover then looks
successful, but no client is served.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import NamedTuple

from standfast.base.agent_names import HEALTH_CHECK_AGENT
from standfast.base.exit_reasons import ReasonCode
from standfast.scheduler.actions.operation_settings import rsc_params
from standfast.scheduler.cluster_model import Cluster, Node, Resource, self_and_ancestors

_PING_AGENT = ("ocf", "pacemaker", "ping")


class CheckResource(NamedTuple):
    """A health check or ping resource, whose result location rules can use.

    The check stores its result in a node attribute, where 0 means failure.

    `finds_leader` is True if the check has the parameter `elsewhere`. Such a check succeeds on only one node: the leader that
    other software, such as Patroni, has elected.
    """

    resource: str
    attribute: str
    is_ping: bool
    finds_leader: bool

    def succeeds_on(self, node: Node) -> bool:
        return node.attrs.get(self.attribute, "0") != "0"


class ClusterCheckResources:
    """The health checks and ping resources of one cluster.

    The scheduler must already have run on `cluster`. `instances` maps each primitive to its instances.
    """

    def __init__(self, cluster: Cluster, instances: Mapping[str, Sequence[Resource]]) -> None:
        self._cluster = cluster
        self.checks = [
            _build_check_resource(cluster, rsc)
            for rsc, *_ in instances.values()
            if rsc.agent in (HEALTH_CHECK_AGENT, _PING_AGENT)
        ]
        self._attributes_by_rule: dict[str, set[str]] = {}
        for location in cluster.root.iterfind("configuration/constraints/rsc_location[rule]") if self.checks else ():
            attributes = {each.get("attribute", "") for each in location.iter("expression")}
            attributes |= {each.get("score-attribute", "") for each in location.iter("rule")}
            self._attributes_by_rule |= {each.get("id", ""): attributes for each in location.iter("rsc_location", "rule")}
        self._degraded = {
            (failure.rsc.xml_id, failure.node.name)
            for failure in (cluster.failures if self.checks else ())
            if ReasonCode.CHECK_FAILED in failure.entry.parsed_exit_reason.codes
        }

    def checks_used_by_location_rules(self, rsc: Resource) -> list[CheckResource]:
        """Return the checks that the location rules of the resource, its group or its clone refer to."""
        locations = [location.id for part in self_and_ancestors(rsc) for location in part.locations] if self.checks else []
        return [each for each in self.checks if any(each.attribute in self._attributes_by_rule.get(id_, ()) for id_ in locations)]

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


def _build_check_resource(cluster: Cluster, rsc: Resource) -> CheckResource:
    parameters = rsc_params(cluster, rsc, None)
    is_ping = rsc.agent == _PING_AGENT
    attribute = parameters.get("name") or ("pingd" if is_ping else rsc.xml_id)
    return CheckResource(rsc.xml_id, attribute, is_ping, finds_leader=bool(parameters.get("elsewhere")))
