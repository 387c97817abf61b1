"""Implements lone-boot=serve: a host of a pair that has not seen its peer since it booted runs what has no data.

Such a host has no quorum (wait_for_all), and cannot know whether its peer is off or merely unheard. Checks and plain clones
without data run on every node anyway, so they count as `requires=nothing`. Other services, and fencing, wait for quorum
(engine/embedded/lone_run.py).

A failover IP may draw the clients from an unheard peer: no probe finds a holder behind a provider's route, BGP or a broken
switch. An address therefore starts only once this host can serve those clients too.
"""

from __future__ import annotations

import re
from collections.abc import Iterable

from lxml import etree

from standfast.base.agent_names import HEALTH_CHECK_AGENT, NOTIFY_AGENT
from standfast.base.node_attributes import BOOTED_ALONE_ATTRIBUTE
from standfast.scheduler.check_resources import CheckResources
from standfast.scheduler.cluster_model import Cluster, Resource, Variant, primitives, self_and_ancestors, walk_resources
from standfast.scheduler.unpack.unpack_resources import is_disabled_by_target_role

_BOOTED_ALONE_PATH = f"status/node_state/transient_attributes/instance_attributes/nvpair[@name='{BOOTED_ALONE_ATTRIBUTE}']"

_DATA_STORES = re.compile(
    "filesystem|lvm|drbd|raid|zfs|gluster|ceph|ctdb|minio|[.](auto)?mount$"
    "|mysql(?!-proxy|router)|mariadb|galera|pgsql|postgres|patroni|oracle|db2|mssql|hana|mongod|couchdb|cassandra|clickhouse"
    "|redis|valkey|etcd|zookeeper|elasticsearch|opensearch|slapd|dirsrv|rabbitmq|activemq|kafka",
    re.IGNORECASE,
)
"""Matches the agents and units of storage, databases and brokers, whose data the peer may have changed even if they are cloned.

Any other plain clone starts, because its user has declared that it runs on every node at once. `requires` overrides both.
"""


def has_booted_alone(root: etree._Element) -> bool:
    """Return True if the CIB records that a host of a pair has not seen its peer since it booted."""
    return root.find(_BOOTED_ALONE_PATH) is not None


def is_serving_alone(cluster: Cluster) -> bool:
    return cluster.option("lone-boot") == "serve" and has_booted_alone(cluster.root)


def exempt_resources_without_data(cluster: Cluster) -> None:
    """Let the resources without data start without quorum and fencing, unless the user has said what they require."""
    if not is_serving_alone(cluster):
        return
    resources = list(walk_resources(cluster.resources))
    exempt = {rsc for rsc in resources if _has_no_data(cluster, rsc) and "requires" not in rsc.meta and not rsc.needs_unfencing}
    wanted = [rsc for rsc in resources if not rsc.children and not is_disabled_by_target_role(rsc)]
    services = (rsc for rsc in wanted if not rsc.fence_device and rsc not in exempt)
    for address in exempt & _addresses_placed_with(rsc for rsc in services if rsc.needs_quorum or rsc.needs_fencing):
        address.waits_with_service = True
    for rsc in exempt - _addresses_that_would_not_serve(cluster, wanted):
        if not rsc.waits_with_service:
            rsc.needs_quorum = rsc.needs_fencing = False


def _addresses_that_would_not_serve(cluster: Cluster, wanted: list[Resource]) -> set[Resource]:
    """Return the stopped failover IPs that follow a clone or a check that does not work on this host yet.

    An address that is up stays if a check fails later. Its clients have come here, and no node is known to do better.
    """
    checks = CheckResources(cluster, wanted)
    movable = (rsc for rsc in wanted if rsc.outermost_parent().variant != Variant.CLONE)
    unready = (rsc for rsc in movable if not _follows_only_healthy_resources(cluster, rsc, checks))
    return {address for address in _addresses_placed_with(unready) if not address.active_nodes}


def _follows_only_healthy_resources(cluster: Cluster, rsc: Resource, checks: CheckResources) -> bool:
    """Return True if the clones that `rsc` is colocated with run on this host, and the checks in its rules pass here."""
    ties = (tie for part in self_and_ancestors(rsc) for tie in part.this_with if tie.score > 0)
    followed = (tie.primary.outermost_parent() for tie in ties)
    if not all(_has_healthy_instance(top) for top in followed if top.variant == Variant.CLONE):
        return False
    hosts = [node for node in cluster.nodes if node.online]
    return all(any(map(check.succeeds_on, hosts)) for check in checks.checks_used_by_location_rules(rsc))


def _has_healthy_instance(clone: Resource) -> bool:
    """Return True if one instance runs without a failure. Members that the operator has stopped do not count."""
    return any(
        all(is_disabled_by_target_role(leaf) or (leaf.active_nodes and not leaf.failed) for leaf in primitives(instance))
        for instance in clone.children
    )


def _addresses_placed_with(services: Iterable[Resource]) -> set[Resource]:
    """Return the failover IPs that groups and positive colocations tie to the services, directly or through others."""
    found: set[Resource] = set()
    pending = list(services)
    while pending:
        top = pending.pop().outermost_parent()
        if top in found:
            continue
        for rsc in walk_resources([top]):
            found.add(rsc)
            pending += (each.dependent for each in rsc.with_this if each.score > 0)
            # Unrelated services may follow the same clone, so a clone does not tie its dependents together.
            primaries = (each.primary for each in rsc.this_with if each.score > 0)
            pending += (each for each in primaries if each.outermost_parent().variant != Variant.CLONE)
    return {rsc for rsc in found if rsc.uses_builtin_ipaddr2}


def _has_no_data(cluster: Cluster, rsc: Resource) -> bool:
    if rsc.uses_builtin_ipaddr2 or rsc.agent in (HEALTH_CHECK_AGENT, NOTIFY_AGENT):
        return True
    # A clone or group has no data of its own. Each of its members is judged separately.
    return is_plain_clone(cluster, rsc) and (bool(rsc.children) or not _DATA_STORES.search(rsc.agent[2]))


def is_plain_clone(cluster: Cluster, rsc: Resource) -> bool:
    """Return True if the resource belongs to a clone with one equal instance on every node."""
    top = rsc.outermost_parent()
    if top.variant != Variant.CLONE or top.promotable or top.unique:
        return False
    return top.clone_data().max >= sum(node.kind == "member" for node in cluster.nodes)
