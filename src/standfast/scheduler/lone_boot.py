"""Implements lone-boot=serve: a host of a pair that has not seen its peer since it booted runs what has no data.

Such a host has no quorum (wait_for_all), and cannot know whether its peer is off or merely unheard. Checks and plain clones
run on every node anyway, so they count as `requires=nothing`. A clone that has data says so with `lone-boot=wait`
(cib/known_agents.py). It waits for quorum, as other services and fencing do (engine/embedded/lone_run.py).

A failover IP may draw the clients from an unheard peer: no probe finds a holder behind a provider's route, BGP or a broken
switch. An address therefore starts only once this host can serve those clients too. With fencing it waits like a service,
because the owner has asked for a single holder, and a host that was fenced boots back into the split that it has lost.
"""

from __future__ import annotations

from collections.abc import Iterable

from standfast.base.agent_names import HEALTH_CHECK_AGENT, NOTIFY_AGENT
from standfast.cib.booted_alone import has_booted_alone
from standfast.scheduler.check_resources import CheckResources
from standfast.scheduler.cluster_model import Cluster, Resource, Variant, walk_resources
from standfast.scheduler.service_health import placed_with, would_work_on
from standfast.scheduler.unpack.unpack_resources import is_disabled_by_target_role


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
    waiting = [rsc for rsc in services if rsc.needs_quorum or rsc.needs_fencing]
    if cluster.fencing_enabled:
        waiting += [rsc for rsc in exempt if rsc.uses_builtin_ipaddr2]
    for address in exempt & _addresses_placed_with(waiting):
        address.waits_for_peer = True
    for rsc in exempt - _addresses_that_would_not_serve(cluster, wanted):
        if not rsc.waits_for_peer:
            rsc.needs_quorum = rsc.needs_fencing = False


def _addresses_that_would_not_serve(cluster: Cluster, wanted: list[Resource]) -> set[Resource]:
    """Return the stopped failover IPs that follow a clone or a check that does not work on this host yet.

    An address that is up stays if a check fails later. Its clients have come here, and no node is known to do better.
    """
    checks = CheckResources(cluster, wanted)
    movable = (rsc for rsc in wanted if rsc.outermost_parent().variant != Variant.CLONE)
    hosts = [node for node in cluster.nodes if node.online]
    unready = (rsc for rsc in movable if not any(would_work_on(rsc, host, checks) for host in hosts))
    return {address for address in _addresses_placed_with(unready) if not address.active_nodes}


def _addresses_placed_with(services: Iterable[Resource]) -> set[Resource]:
    return {rsc for rsc in placed_with(services) if rsc.uses_builtin_ipaddr2}


def _has_no_data(cluster: Cluster, rsc: Resource) -> bool:
    if rsc.uses_builtin_ipaddr2 or rsc.agent in (HEALTH_CHECK_AGENT, NOTIFY_AGENT):
        return True
    # A clone or group has no data of its own. Each of its members is judged separately.
    # Only `serve` starts a member, so that a misspelt `wait` cannot start it on old data.
    return is_plain_clone(cluster, rsc) and (bool(rsc.children) or rsc.meta.get("lone-boot", "serve").lower() == "serve")


def is_plain_clone(cluster: Cluster, rsc: Resource) -> bool:
    """Return True if the resource belongs to a clone with one equal instance on every node."""
    top = rsc.outermost_parent()
    if top.variant != Variant.CLONE or top.promotable or top.unique:
        return False
    return top.clone_data().max >= sum(node.kind == "member" for node in cluster.nodes)
