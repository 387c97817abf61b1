"""Liveness L15: after the faults have ended, every configured service runs as often as it should."""

from __future__ import annotations

from standfast.base.ids import NodeId
from standfast.controller.node.keeper_policy import address_keeper_settings
from standfast.sim.cluster.simulated_kernel import ADDRESS
from tests.sim.world.checked_cluster import CheckedCluster
from tests.sim.world.faulty_agents import DATABASE
from tests.sim.world.simulated_people import CLONED, GROUP_ADDRESSES, GROUP_SERVICE, SERVICE

Members = tuple[NodeId, ...]


def misplaced_service(world: CheckedCluster, members: Members) -> str:
    """Return a description of the first service that does not run as configured among `members`, or "" if all do."""
    return _misplaced_primitive(world, members) or _misplaced_clone(world, members) or _misplaced_group(world, members)


def _misplaced_primitive(world: CheckedCluster, members: Members) -> str:
    if not world.settings.has(SERVICE):
        return ""
    is_tied_to_address = world.settings.resources.startswith("vip+svc")
    if is_tied_to_address and _is_kept_by_outsider_in_maintenance(world, members, ADDRESS):
        return _running_without_address(world, members, SERVICE)
    outsiders = _holders_outside_view(world, members, ADDRESS) if is_tied_to_address else ()
    hosts = _hosts_of(world, SERVICE, (*members, *outsiders))
    if len(hosts) != 1 or (outsiders and hosts[0] in members):
        return f"L15: {SERVICE} runs on {hosts}"
    return ""


def _misplaced_clone(world: CheckedCluster, members: Members) -> str:
    for name, resource in (("clone", CLONED), (DATABASE, DATABASE)):
        hosts = _hosts_of(world, resource, members)
        if world.settings.has(name) and hosts != list(members):
            return f"L15: the clone of {resource} runs on {hosts}, not on {list(members)}"
    primaries = [node for node in members if DATABASE in world.machines[node].agents.promoted]
    if world.settings.has(DATABASE) and len(primaries) != 1:
        return f"L15: {DATABASE} is promoted on {primaries}"
    return ""


def _misplaced_group(world: CheckedCluster, members: Members) -> str:
    if not world.settings.has("group"):
        return ""
    if _is_kept_by_outsider_in_maintenance(world, members, GROUP_ADDRESSES[0]):
        return _running_without_address(world, members, GROUP_SERVICE)
    serving = (*members, *_holders_outside_view(world, members, GROUP_ADDRESSES[0]))
    hosts = _hosts_of(world, GROUP_SERVICE, serving)
    for address in GROUP_ADDRESSES:
        holders = [node for node in serving if address in world.machines[node].kernel.held]
        if len(hosts) != 1 or holders != hosts:
            return f"L15: {GROUP_SERVICE} runs on {hosts}, and its address {address} is on {holders}"
    return ""


def _running_without_address(world: CheckedCluster, members: Members, service: str) -> str:
    hosts = _hosts_of(world, service, members)
    return f"L15: {service} runs on {hosts} without its address" if hosts else ""


def _hosts_of(world: CheckedCluster, resource: str, among: Members) -> list[NodeId]:
    return [node for node in among if resource in world.machines[node].agents.running]


def _holders_outside_view(world: CheckedCluster, members: Members, address: str) -> Members:
    """Return the hosts outside `members` that hold `address` because both sides of a cut may act.

    The services that depend on the address must then run on such a host.
    """
    return _audible_outside_holders(world, members, address) if world.goes_on_alone else ()


def _is_kept_by_outsider_in_maintenance(world: CheckedCluster, members: Members, address: str) -> bool:
    """Return True if a host outside `members` keeps `address` without a lease, because it has missed the end of maintenance.

    The members can then start neither the address nor what depends on it (docs/failover-ip.md, "Maintenance").
    """
    for holder in _audible_outside_holders(world, members, address):
        machine = world.machines[holder]
        is_in_maintenance = machine.node is not None and address_keeper_settings(machine.node.controller.cib.root).unmanaged
        if is_in_maintenance and machine.kernel.held[address].ends_us is None:
            return True
    return False


def _audible_outside_holders(world: CheckedCluster, members: Members, address: str) -> Members:
    """Return the hosts that keep `members` from taking `address`, because they hold it and a member hears them.

    One direction is enough, because a holder announces its address unasked.
    """
    holders = [node for node, machine in world.machines.items() if address in machine.kernel.held]
    if not set(holders).isdisjoint(members):
        return ()
    running = [holder for holder in holders if world.machines[holder].kernel.is_running]
    return tuple(holder for holder in running if any((holder, member) not in world.segment.cuts for member in members))
