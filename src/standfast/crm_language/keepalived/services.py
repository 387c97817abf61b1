"""Matches the VRRP instances of all hosts, and finds the services: the sets of addresses that move together."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import combinations

from standfast.agents.notify.parameters import OWNER_PRIORITY
from standfast.base.dataclass import dataclass
from standfast.base.report import Report, error, notice, warning
from standfast.crm_language.keepalived.settings import Host, Instance, SyncGroup
from standfast.crm_language.keepalived.trackers import Tracked, carrier

VirtualRouter = dict[str, Instance]
"""The instances that elect one MASTER among themselves, by the name of their host."""


@dataclass(frozen=True, slots=True)
class Service:
    """One virtual router, or the virtual routers of a sync group.

    `groups` has each host's sync group, and is empty for a single virtual router. `tracked` has, for each host that takes part,
    all the checks that count for the service there.
    """

    name: str
    routers: tuple[VirtualRouter, ...]
    groups: dict[str, SyncGroup]
    tracked: dict[str, tuple[Tracked, ...]]

    @property
    def leaders(self) -> VirtualRouter:
        """Return the virtual router whose priorities stand for the whole service."""
        return self.routers[0]

    @property
    def where(self) -> str:
        return first_of(self.leaders).where


def first_of(router: VirtualRouter) -> Instance:
    return next(iter(router.values()))


def find_services(hosts: Sequence[Host], reports: list[Report]) -> list[Service]:
    routers = _match_instances(hosts)
    for router in routers:
        reports += _report_disagreement(router, len(hosts))
    reports += _report_shared_addresses(routers)

    groups = {(host.name, member): group for host in hosts for group in reversed(host.groups) for member in group.members}
    together: dict[tuple[str, SyncGroup | int], list[VirtualRouter]] = {}
    for number, router in enumerate(routers):
        synced = ((host, groups[host, each.name]) for host, each in router.items() if (host, each.name) in groups)
        together.setdefault(next(synced, ("", number)), []).append(router)
    return [_build_service(members, groups, reports) for members in together.values()]


def _match_instances(hosts: Sequence[Host]) -> list[VirtualRouter]:
    """Return the virtual routers. The hosts may name an instance differently, so its addresses and its number count first."""
    routers: list[VirtualRouter] = []
    for host in hosts:
        unmatched = list(host.instances)
        for is_same in (_share_address, _share_router_id, _share_name):
            for instance in list(unmatched):
                router = next((each for each in routers if host.name not in each and is_same(first_of(each), instance)), None)
                if router is not None:
                    router[host.name] = instance
                    unmatched.remove(instance)
        routers += [{host.name: instance} for instance in unmatched]
    return routers


def _ips(instance: Instance) -> list[str]:
    return sorted(address.ip for address in instance.addresses)


def _share_address(one: Instance, other: Instance) -> bool:
    return not set(_ips(one)).isdisjoint(_ips(other))


def _share_router_id(one: Instance, other: Instance) -> bool:
    return bool(one.router_id) and one.router_id == other.router_id


def _share_name(one: Instance, other: Instance) -> bool:
    return one.name == other.name


def _report_disagreement(router: VirtualRouter, file_count: int) -> Iterator[Report]:
    first = first_of(router)
    for host, other in router.items():
        if _ips(other) != _ips(first):
            why = f"{' '.join(_ips(first)) or 'none'} in {first.where}, but {' '.join(_ips(other)) or 'none'} on {host}"
            what = f"the hosts have different addresses for {first.name}"
            yield error("keepalived.disagreement", what, why, "give it the same addresses on all hosts", other.where)
        elif other.router_id != first.router_id:
            what = f"the hosts have different values of virtual_router_id for {first.name}"
            yield warning("keepalived.disagreement", what, "under keepalived both are MASTER, and here one is", "", other.where)

    most_peers = max(len(set(each.peers) - {each.source_ip}) for each in router.values())
    if file_count > 1 and len(router) < max(2, 1 + most_peers):
        what = f"{first.name} has a peer whose file is not given"
        why = "Standfast does not speak VRRP, so it cannot share an address with a router"
        yield error("keepalived.peer", what, why, "if the peer is a host, add its file: HOST=FILE", first.where)


def _report_shared_addresses(routers: Sequence[VirtualRouter]) -> Iterator[Report]:
    owners: dict[tuple[str, str], Instance] = {}
    for instance in map(first_of, routers):
        for address in instance.addresses:
            owner = owners.setdefault((address.ip, address.interface), instance)
            if owner is not instance:
                what = f"{address.ip} belongs to both {owner.name} and {instance.name}"
                yield error("keepalived.disagreement", what, "an address has one holder here", "", instance.where)


def _build_service(routers: list[VirtualRouter], all_groups: dict[tuple[str, str], SyncGroup], reports: list[Report]) -> Service:
    leaders, first = routers[0], first_of(routers[0])
    groups = {host: all_groups[host, each.name] for host, each in leaders.items() if (host, each.name) in all_groups}
    name = next(iter(groups.values())).name if groups else first.name
    complete = [router for router in routers if router.keys() == leaders.keys()]
    if len(complete) < len(routers) or not all(_agree_on_ranks(leaders, router) for router in complete):
        what = f"the instances of {name} prefer different hosts"
        reports.append(error("keepalived.group", what, "", "rank the hosts alike in all of them", first.where))
    if groups and groups.keys() != leaders.keys():
        reports.append(warning("keepalived.group", f"only some hosts have the group {name}", "here all do", "", first.where))

    has_commands = any(group.scripts for group in groups.values())
    has_commands |= any(instance.has_commands for router in complete for instance in router.values())
    if not has_commands and not any(each.addresses for each in map(first_of, complete)):
        reports.append(error("keepalived.empty", f"{name} has no address, route or notify script", where=first.where))
    tracked = {
        host: _tracked_on_host([router[host] for router in complete], groups.get(host), reports, has_commands=has_commands)
        for host in leaders
    }
    return Service(name, tuple(complete), groups, tracked)


def _agree_on_ranks(one: VirtualRouter, other: VirtualRouter) -> bool:
    pairs = combinations(one, 2)
    return all((one[a].priority - one[b].priority) * (other[a].priority - other[b].priority) >= 0 for a, b in pairs)


def _tracked_on_host(
    instances: Sequence[Instance], group: SyncGroup | None, reports: list[Report], *, has_commands: bool
) -> tuple[Tracked, ...]:
    """Return the checks that count on one host for these instances, which move together."""
    own = [list(_effective_tracks(instance, group, reports)) for instance in instances]
    weighted = [[(each.check, each.weight, each.is_reverse) for each in tracks if each.weight] for tracks in own]
    if any(each != weighted[0] for each in weighted):
        what = "the instances of a sync group track different weights"
        reports.append(error("keepalived.group", what, "", "track them in the group instead", instances[0].where))

    found: dict[tuple[str, bool], Tracked] = {}
    for tracked in (*(each for tracks in own for each in tracks), *(group.tracked if group else ())):
        if tracked.kind == "track_file" and tracked.weight:
            what = f"the file {tracked.check.name} cannot change the priority by its value"
            reports.append(error("keepalived.unsupported", what, "", "give it weight 0, or use a vrrp_script", tracked.where))
        else:
            found.setdefault((f"{tracked.kind} {tracked.check.name}", bool(tracked.weight)), tracked)

    for instance in instances:
        for interface in _fault_interfaces(instance):
            if (f"track_interface {interface}-carrier", True) not in found:
                found.setdefault((f"track_interface {interface}-carrier", False), carrier(interface, instance.where))
    # An address watches its own interface, and needs no check of it. Only scripts, routes and rules must learn of a FAULT.
    watched = [] if has_commands else [carrier(each.interface, "").check for one in instances for each in one.addresses]
    return tuple(tracked for tracked in found.values() if tracked.weight or tracked.check not in watched)


def _fault_interfaces(instance: Instance) -> Iterator[str]:
    """Yield the interfaces whose loss is a FAULT without being listed in `track_interface`."""
    if instance.tracks_interface:
        yield instance.interface
    yield from (
        each.interface for each in instance.addresses if each.is_tracked and each.interface not in ("", instance.interface)
    )
    yield from instance.routing_interfaces


def _effective_tracks(instance: Instance, group: SyncGroup | None, reports: list[Report]) -> Iterator[Tracked]:
    """Yield what an instance tracks, after keepalived has overruled the weights of an owner or of a member of a sync group."""
    is_synced = group is not None and not group.keeps_weights
    for tracked in instance.tracked:
        if not tracked.weight or not (is_synced or instance.priority == OWNER_PRIORITY):
            yield tracked
        elif (is_synced and tracked.kind == "track_interface") or (tracked.kind == "track_file" and tracked.weight == 1):
            yield tracked._replace(weight=0)
        elif is_synced and tracked.kind == "track_process":
            yield tracked
        else:
            what = f"{instance.name} ignores {tracked.check.name}, as it does under keepalived"
            why = f"a weight does not count {'in a member of a sync group' if is_synced else 'with priority 255'}"
            reports.append(notice("keepalived.overruled", what, why, "", instance.where))
