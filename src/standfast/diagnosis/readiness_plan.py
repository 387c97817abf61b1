"""Selects the resources for a node's readiness tests, which check in advance that a resource could start on that node.

This module also collects what the tests need from the CIB. runtime/readiness/ runs the tests.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import field

from standfast.base.agent_names import ADDRESS_AGENTS, FENCE_WATCHDOG, REMOTE_CONNECTION_AGENT
from standfast.base.cib_values import INFINITY, is_true
from standfast.base.dataclass import dataclass
from standfast.base.durations import interval_ms
from standfast.base.fencing_configuration import FencingConfiguration
from standfast.base.primitive_settings import parameters_covered_by_digest, parameters_digest
from standfast.diagnosis.followed_checks import ClusterCheckResources
from standfast.diagnosis.readiness_report import READINESS_IGNORE_SETTING
from standfast.fencing.fencing_topology import fencing_alternatives
from standfast.scheduler.actions.operation_settings import action_meta_attributes, find_op_config, rsc_params
from standfast.scheduler.cluster_model import Cluster, Node, Resource, Variant, primitives, self_and_ancestors, walk_resources
from standfast.scheduler.cluster_options import Role
from standfast.scheduler.unpack.history_entries import DONE, RC_NOT_RUNNING, RC_OK, RC_PROMOTED, HistoryEntry

READINESS_ENABLED_SETTING = "readiness"
READINESS_FILES_SETTING = "readiness-files"
READINESS_COMMAND_SETTING = "readiness-command"
"""The meta attribute that adds a custom command to a resource's readiness tests."""
READINESS_VALIDATE_SETTING = "readiness-validate"
"""The meta attribute with which a resource opts in to validation, or a fence device to log-ins, that nobody has asked for."""
ACCEPTED_HOST_LOSS = "host-loss"
"""The word in `readiness-ignore` that accepts a service's dependence on one host, or a fence device's on its target's power."""

_PATH_PARAMETER_BY_AGENT = {"Filesystem": "directory", "symlink": "link"}
"""The agents that provide exactly one path while they run, and the parameter that names the path."""
_LIFECYCLE_TASKS = ("start", "stop", "promote", "demote", "migrate_to", "migrate_from")
_SHORT_DIGEST_CHARS = 8


@dataclass(frozen=True, slots=True)
class ResourceUnderTest:
    """The facts about one resource that a node needs to test whether the resource could start there.

    - `definition` is a digest of its agent and parameters. `tested` is a digest that also covers the test settings.
    - `started_s` is when it was started on this node, or None if it does not run here.
    - `has_run` is True if the CIB shows that it has run on this node with its current parameters.
    - `is_managed` is False if the resource is unmanaged, or it, the node or the cluster is in maintenance.
    - `provided_paths` exist only where some resource runs. `absent_paths` are those of resources that do not run here.
    - `awaited` are the resources that would start before this one, except for failover IPs, and do not run here.
    - `last_active_s` is the time of the last start or stop on this node that the CIB records, or 0.
    - `timeout_s` is the configured time for a validation, or for the monitor of a fence device.
    - `addresses` are the failover IPs that it runs with, and `cluster_addresses` are all failover IPs.
    - `later_addresses` are the failover IPs that start only after this resource.
    - `has_managed_routes` is True if the cluster adds routes.
    - `is_passing` is True for a health check that succeeds on this node.
    - `holder` is the other node on which the resource runs, if it runs on no other one and has not failed.
    """

    id: str
    agent: tuple[str, str, str]
    parameters: Mapping[str, str]
    definition: str = ""
    tested: str = ""
    meta: Mapping[str, str] = field(default_factory=dict)
    started_s: int | None = None
    has_run: bool = False
    is_enabled: bool = True
    is_replica: bool = False
    is_promoted: bool = False
    is_managed: bool = True
    provided_paths: tuple[str, ...] = ()
    absent_paths: tuple[str, ...] = ()
    awaited: tuple[str, ...] = ()
    last_active_s: int = 0
    timeout_s: float = 20.0
    addresses: tuple[str, ...] = ()
    cluster_addresses: frozenset[str] = frozenset()
    later_addresses: tuple[str, ...] = ()
    has_managed_routes: bool = False
    is_passing: bool = False
    holder: str = ""

    @property
    def opts_in(self) -> bool:
        return is_true(self.meta.get(READINESS_VALIDATE_SETTING, ""))


class StartOrder:
    """Tells which resources start before a given one. The scheduler must have run on `cluster`."""

    def __init__(self, cluster: Cluster, instances: Mapping[str, list[Resource]]) -> None:
        self._instances = instances
        self._ordered_before: dict[Resource, list[Resource]] = {}
        for ordering in cluster.orderings:
            first, then = ordering.first_rsc, ordering.then_rsc
            if first is None or then is None or first.outermost_parent() is then.outermost_parent():
                continue
            if all(key.endswith(("_start_0", "_running_0", "_promote_0")) for key in (ordering.first_key, ordering.then_key)):
                for each in primitives(then):
                    self._ordered_before.setdefault(each, []).extend(primitives(first))

    def ordered_before(self, rsc: Resource) -> list[Resource]:
        """Return the primitives for whose start `rsc` waits, because of groups and orders. A colocation alone is no order."""
        return _reachable(rsc, lambda each: (*_previous_member(each), *self._ordered_before.get(each, ())))

    def awaited(self, rsc: Resource, node: Node) -> list[Resource]:
        """Return the primitives that would start before `rsc` and do not run on `node`, except for failover IPs."""
        if any(node in each.active_nodes for each in self._instances[rsc.xml_id]):
            return []
        earlier = _reachable(rsc, lambda each: (*_direct_dependencies(each, 1), *self._ordered_before.get(each, ())))
        return [
            each
            for each in earlier
            if each.agent[2] not in ADDRESS_AGENTS
            and not _is_started_or_promoted_on_node(self._instances.get(each.xml_id, []), node)
        ]

    def awaits_unknown_effects(self, rsc: Resource, node: Node) -> bool:
        """Return True if an earlier resource could provide anything that `node` lacks now, such as a device or an interface."""
        return any(each.agent[2] not in _PATH_PARAMETER_BY_AGENT for each in self.awaited(rsc, node))


def resources_to_test(cluster: Cluster, node: Node) -> Iterator[ResourceUnderTest]:
    """Yield the resources that may run on the node. The scheduler must have run on `cluster`, so that constraints are known."""
    instances = instances_by_id(cluster)
    checks = ClusterCheckResources(cluster, instances)
    order = StartOrder(cluster, instances)
    provided = {name: path for name, (rsc, *_) in instances.items() if (path := path_provided_by_resource(cluster, rsc, node))}
    absent_paths = tuple(path for name, path in provided.items() if not _is_started_or_promoted_on_node(instances[name], node))
    cluster_addresses = frozenset(ip_managed_by_resource(cluster, rsc) for rsc, *_ in instances.values())
    has_managed_routes = any(rsc.agent[2] == "Route" for rsc, *_ in instances.values())
    passing = {check.resource for check in checks.checks if check.succeeds_on(node)}
    for name, copies in instances.items():
        rsc = next((each for each in copies if node in each.active_nodes), copies[0])
        is_here = node in rsc.active_nodes
        if not is_here and (not could_take_over(rsc, node, checks) or _has_target_role_stopped(rsc)):
            continue
        needed = resource_dependencies(rsc)
        places = [place for each in copies for place in each.active_nodes]
        starts_s = [
            entry.last_change_s for entry in operation_history_on_node(cluster, rsc, node) if entry.task in _LIFECYCLE_TASKS
        ]
        yield ResourceUnderTest(
            name,
            rsc.agent,
            dict(rsc_params(cluster, rsc, node)),
            agent_and_parameters_digest(cluster, rsc, node),
            readiness_test_input_digest(cluster, rsc, node),
            {key: value for key, value in rsc.meta.items() if ":" not in key and "#" not in key},
            started_s=max(starts_s, default=0) if is_here and not rsc.failed else None,
            has_run=has_run_with_current_parameters(cluster, rsc, node),
            is_enabled=are_readiness_tests_enabled(rsc, node),
            is_replica=is_here and rsc.role == Role.UNPROMOTED and any(each.role == Role.PROMOTED for each in copies),
            is_promoted=is_here and rsc.role == Role.PROMOTED,
            is_managed=all(each.managed for each in copies) and not (node.maintenance or cluster.in_maintenance),
            provided_paths=tuple(provided.values()),
            absent_paths=absent_paths,
            awaited=tuple(each.xml_id for each in order.awaited(rsc, node)),
            last_active_s=max(starts_s, default=0),
            timeout_s=_test_timeout_s(cluster, rsc, node),
            addresses=tuple(
                filter(None, (ip_managed_by_resource(cluster, each) for each in (*needed, *primitives(rsc.outermost_parent()))))
            ),
            cluster_addresses=cluster_addresses,
            later_addresses=tuple(filter(None, (ip_managed_by_resource(cluster, each) for each in _later_group_members(rsc)))),
            has_managed_routes=has_managed_routes,
            is_passing=name in passing,
            holder=places[0].name if len(places) == 1 and not (is_here or rsc.failed or rsc.pending_action) else "",
        )


def _test_timeout_s(cluster: Cluster, rsc: Resource, node: Node) -> float:
    """Return the longest timeout of a start, a probe and a validation. The first two usually include the third."""
    tasks = ("start", "monitor", "validate-all")
    settings = [
        action_meta_attributes(cluster, rsc, node, task, 0, find_op_config(rsc, task, 0, include_disabled=False))
        for task in tasks
    ]
    return max(int(each["timeout"]) for each in settings) / 1000


def fence_targets(fencing: FencingConfiguration, device: str, node: str, online: Iterable[str]) -> list[str]:
    """Return the other online nodes that `node` might fence with the device."""

    def uses_device(target: str) -> bool:
        devices = (each for chain in fencing_alternatives(fencing, target, "reboot") for each, _ in chain)
        return any(each.id.partition(":")[0] == device and node in each.nodes for each in devices)

    return [target for target in online if target != node and uses_device(target)]


def has_recurring_monitor(rsc: Resource) -> bool:
    enabled = (op for op in rsc.ops_xml if is_true(op.get("enabled", "true")))
    return any(op.get("name") == "monitor" and interval_ms(op.get("interval")) for op in enabled)


def _later_group_members(rsc: Resource) -> list[Resource]:
    if rsc.parent is None or rsc.parent.variant != Variant.GROUP:
        return []
    return rsc.parent.children[rsc.parent.children.index(rsc) + 1 :]


def instances_by_id(cluster: Cluster) -> dict[str, list[Resource]]:
    """Return the instances of each configured primitive. Connections to remote nodes are left out."""
    found: dict[str, list[Resource]] = {}
    for rsc in walk_resources(cluster.resources):
        if rsc.variant == Variant.PRIMITIVE and not rsc.removed and rsc.agent != REMOTE_CONNECTION_AGENT:
            found.setdefault(rsc.xml_id, []).append(rsc)
    return found


def are_readiness_tests_enabled(rsc: Resource, node: Node) -> bool:
    """Return True if the node runs readiness tests for the resource. Remote nodes and bundles have none."""
    if node.kind != "member" or rsc.bundle() is not None or rsc.agent[2] == FENCE_WATCHDOG:
        return False
    return is_true(rsc.meta.get(READINESS_ENABLED_SETTING, "true"))


def could_take_over(rsc: Resource, node: Node, checks: ClusterCheckResources) -> bool:
    """Return True if location constraints let the resource run on the node, either now or after a leader election.

    A location rule may keep a resource with the current leader of other software, such as Patroni. Such a resource can move to
    any node that may be elected leader.
    """
    return not is_banned(rsc, node) or (node.id in rsc.allowed and checks.must_follow_elected_leader(rsc))


def is_banned(rsc: Resource, node: Node) -> bool:
    """Return True if location constraints keep the resource off the node. The scheduler must have run."""
    if node.id not in rsc.allowed:
        return True
    locations = (each for part in self_and_ancestors(rsc) for each in part.locations if each.role != Role.PROMOTED)
    return sum(points for location in locations for each, points in location.scores if each is node) <= -INFINITY


def _has_target_role_stopped(rsc: Resource) -> bool:
    return rsc.meta.get("target-role", "").lower() == "stopped"


def _is_started_or_promoted_on_node(instances: list[Resource], node: Node) -> bool:
    return any(node in rsc.active_nodes and rsc.role != Role.UNPROMOTED for rsc in instances)


def resource_dependencies(rsc: Resource, *, is_mandatory: bool = False) -> list[Resource]:
    """Return the primitives that the resource depends on, directly or indirectly.

    These are the earlier members of its group, and the resources that it is colocated with. With `is_mandatory`, only
    colocations with the score INFINITY count.
    """
    return _reachable(rsc, lambda each: _direct_dependencies(each, INFINITY if is_mandatory else 1))


def _reachable(rsc: Resource, neighbours: Callable[[Resource], Iterable[Resource]]) -> list[Resource]:
    found: dict[Resource, None] = {}
    waiting = [rsc]
    while waiting:
        for each in neighbours(waiting.pop()):
            if each not in found and each is not rsc:
                found[each] = None
                waiting.append(each)
    return list(found)


def _previous_member(rsc: Resource) -> Iterator[Resource]:
    if rsc.parent is not None and rsc.parent.variant == Variant.GROUP:
        place = rsc.parent.children.index(rsc)
        yield from rsc.parent.children[max(0, place - 1) : place]


def _direct_dependencies(rsc: Resource, score_min: int) -> Iterator[Resource]:
    yield from _previous_member(rsc)
    for part in self_and_ancestors(rsc):
        for colocation in part.this_with:
            if colocation.explicit and colocation.score >= score_min:
                yield from primitives(colocation.primary)


def ip_managed_by_resource(cluster: Cluster, rsc: Resource) -> str:
    """Return the IP address that an address resource, such as IPaddr2, manages. Return "" for any other resource."""
    if rsc.agent[2] not in ADDRESS_AGENTS:
        return ""
    parameters = rsc_params(cluster, rsc, None)
    return parameters.get("ip") or parameters.get("ipv6addr", "")


def path_provided_by_resource(cluster: Cluster, rsc: Resource, node: Node) -> str:
    """Return the path that exists only while the resource runs, such as a mount point. Return "" if it provides none."""
    return rsc_params(cluster, rsc, node).get(_PATH_PARAMETER_BY_AGENT.get(rsc.agent[2], ""), "").rstrip("/")


def _resource_parameters_digest(cluster: Cluster, rsc: Resource, node: Node) -> str:
    return parameters_digest(parameters_covered_by_digest(rsc_params(cluster, rsc, node)))


def agent_and_parameters_digest(cluster: Cluster, rsc: Resource, node: Node) -> str:
    """Return a short digest of the resource's agent and of its parameters on the node."""
    return parameters_digest({"agent": ":".join(rsc.agent), "parameters": _resource_parameters_digest(cluster, rsc, node)})[
        :_SHORT_DIGEST_CHARS
    ]


def readiness_test_input_digest(cluster: Cluster, rsc: Resource, node: Node) -> str:
    """Return a short digest of the resource's agent, parameters and readiness test settings.

    When the digest changes, earlier test results no longer apply.
    """
    settings = {
        name: rsc.meta.get(name, "")
        for name in (READINESS_ENABLED_SETTING, READINESS_FILES_SETTING, READINESS_IGNORE_SETTING, READINESS_COMMAND_SETTING)
    }
    return parameters_digest({**settings, "definition": agent_and_parameters_digest(cluster, rsc, node)})[:_SHORT_DIGEST_CHARS]


def operation_history_on_node(cluster: Cluster, rsc: Resource, node: Node) -> list[HistoryEntry]:
    """Return the recorded operations of the resource on the node."""
    for name in (rsc.history_id, rsc.id, rsc.xml_id):
        if entries := cluster.history.get((node.name, name)):
            return entries
    return []


def has_run_with_current_parameters(cluster: Cluster, rsc: Resource, node: Node) -> bool:
    """Return True if the CIB shows that the resource runs or has run on the node with its present parameters.

    The CIB keeps only the last start or stop. A recorded stop therefore counts as evidence of an earlier run, unless it
    followed a failed start or probe.
    """
    entries = operation_history_on_node(cluster, rsc, node)
    if node in rsc.active_nodes and not rsc.failed and not rsc.pending_action:
        return True
    if any(not entry.interval_ms and entry.rc not in (RC_OK, RC_NOT_RUNNING, RC_PROMOTED) for entry in entries):
        return False
    done = [entry for entry in entries if entry.task in _LIFECYCLE_TASKS]
    if any((entry.rc, entry.status) != (RC_OK, DONE) for entry in done):
        return False
    return any(entry.digest == _resource_parameters_digest(cluster, rsc, node) for entry in done)
