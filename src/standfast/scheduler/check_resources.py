"""Finds the health checks and ping resources of a cluster, and the resources whose location rules follow them."""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple

from standfast.base.agent_names import HEALTH_CHECK_AGENT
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


class CheckResources:
    """The health checks and ping resources among `resources`. The location constraints of `cluster` must have been applied."""

    def __init__(self, cluster: Cluster, resources: Iterable[Resource]) -> None:
        self.checks = [_build_check_resource(cluster, rsc) for rsc in resources if is_check(rsc)]
        self._attributes_by_rule: dict[str, set[str]] = {}
        for location in cluster.root.iterfind("configuration/constraints/rsc_location[rule]") if self.checks else ():
            attributes = {each.get("attribute", "") for each in location.iter("expression")}
            attributes |= {each.get("score-attribute", "") for each in location.iter("rule")}
            self._attributes_by_rule |= {each.get("id", ""): attributes for each in location.iter("rsc_location", "rule")}

    def checks_used_by_location_rules(self, rsc: Resource) -> list[CheckResource]:
        """Return the checks that the location rules of the resource, its group or its clone refer to."""
        locations = [location.id for part in self_and_ancestors(rsc) for location in part.locations] if self.checks else []
        return [each for each in self.checks if any(each.attribute in self._attributes_by_rule.get(id_, ()) for id_ in locations)]


def is_check(rsc: Resource) -> bool:
    """Return True if the resource is a health check or a ping resource."""
    return rsc.agent in (HEALTH_CHECK_AGENT, _PING_AGENT)


def _build_check_resource(cluster: Cluster, rsc: Resource) -> CheckResource:
    parameters = rsc_params(cluster, rsc, None)
    is_ping = rsc.agent == _PING_AGENT
    attribute = parameters.get("name") or ("pingd" if is_ping else rsc.xml_id)
    return CheckResource(rsc.xml_id, attribute, is_ping, finds_leader=bool(parameters.get("elsewhere")))
