"""Liveness L15: after the faults have ended, every configured service runs as often as it should."""

from __future__ import annotations

from standfast.base.ids import NodeId
from standfast.sim.cluster.simulated_kernel import ADDRESS
from tests.sim.world.checked_cluster import CheckedCluster
from tests.sim.world.faulty_agents import DATABASE
from tests.sim.world.simulated_people import CLONED, GROUP_ADDRESSES, GROUP_SERVICE, SERVICE


def misplaced_service(world: CheckedCluster, members: tuple[NodeId, ...]) -> str:
    """Return a description of the first service that does not run as configured among `members`, or "" if all do."""
    settings = world.settings
    machines = [world.machines[node] for node in members]

    def hosts_of(resource: str, among: tuple[NodeId, ...] = members) -> list[NodeId]:
        return [node for node in among if resource in world.machines[node].agents.running]

    is_tied_to_address = settings.resources.startswith("vip+svc")
    outsiders = _holders_outside_view(world, members, ADDRESS) if is_tied_to_address else ()
    hosts = hosts_of(SERVICE, (*members, *outsiders))
    if settings.has(SERVICE) and (len(hosts) != 1 or (outsiders and hosts[0] in members)):
        return f"L15: {SERVICE} runs on {hosts}"
    for name, resource in (("clone", CLONED), (DATABASE, DATABASE)):
        if settings.has(name) and hosts_of(resource) != list(members):
            return f"L15: the clone of {resource} runs on {hosts_of(resource)}, not on {list(members)}"
    primaries = [machine.id for machine in machines if DATABASE in machine.agents.promoted]
    if settings.has(DATABASE) and len(primaries) != 1:
        return f"L15: {DATABASE} is promoted on {primaries}"
    if not settings.has("group"):
        return ""
    serving = (*members, *_holders_outside_view(world, members, GROUP_ADDRESSES[0]))
    hosts = hosts_of(GROUP_SERVICE, serving)
    for address in GROUP_ADDRESSES:
        holders = [node for node in serving if address in world.machines[node].kernel.held]
        if len(hosts) != 1 or holders != hosts:
            return f"L15: {GROUP_SERVICE} runs on {hosts}, and its address {address} is on {holders}"
    return ""


def _holders_outside_view(world: CheckedCluster, members: tuple[NodeId, ...], address: str) -> tuple[NodeId, ...]:
    """Return the hosts outside `members` that hold `address`, and thereby keep the members from taking it.

    If both sides of a cut may act, a host on the other side may hold the address. The members must not take an address for
    which they hear another host answer, so the services that depend on it must run on that host.
    """
    holders = [node for node, machine in world.machines.items() if address in machine.kernel.held]
    if not world.goes_on_alone or not set(holders).isdisjoint(members):
        return ()
    return tuple(holder for holder in holders if not all(world.segment.is_cut_between(holder, member) for member in members))
