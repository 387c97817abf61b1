"""Implements old-data=wait: a node that has missed what another node served neither becomes the primary nor starts the service.

This module says which resources the rule guards, and bans the nodes that the CIB's status does not list as current
(cib/data_copies.py). The coordinator keeps that list (controller/coordinator/current_copies.py).
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import replace
from typing import NamedTuple

from lxml.etree import _Element as Element

from standfast.base.agent_names import FAILOVER_IP, HEALTH_CHECK_AGENT, NOTIFY_AGENT
from standfast.base.cib_values import INFINITY
from standfast.base.configuration_reader import WallTime
from standfast.base.database_records import REPLICATION, has_built_in_replication
from standfast.base.drbd_scores import DRBD_AGENT, lowest_score_of_mirror
from standfast.base.durations import interval_ms
from standfast.base.ids import NodeId
from standfast.base.primitive_settings import ParameterReader
from standfast.base.service_identity import identity_of
from standfast.cib.data_copies import DataCopies, Doubt, NamedCopies, read_data_copies
from standfast.scheduler.cluster_model import Cluster, LocationScores, Node, Resource, Variant, primitives, walk_resources
from standfast.scheduler.cluster_options import Role
from standfast.scheduler.constraints.location_constraints import unpack_location
from standfast.scheduler.flags_and_policies import ProbeMode
from standfast.scheduler.skip_unchanged_resources import index_elements_by_id
from standfast.scheduler.unpack.unpack_cluster_options import unpack_options_and_defaults
from standfast.scheduler.unpack.unpack_nodes import unpack_nodes, unpack_tags
from standfast.scheduler.unpack.unpack_resources import unpack_resources

OLD_DATA = "old-data"
"""The name of the meta attribute, and the source of the bans in the scheduler's reasons."""

SPLIT_BRAIN, LOSE_WRITES = "split-brain", "lose-writes"
"""The meta attribute, and the value by which the owner of a plain pair prefers a failover to the writes of a cut-off primary."""

_MAY_HAVE_SERVICES_PATH = (
    "boolean(configuration/resources//primitive[not(@type=$address or @provider='standfast' or @class='stonith')]"
    " | configuration//meta_attributes/nvpair[@name='native'])"
)

_LASTING_LOCATIONS_PATH = (
    "configuration/constraints/rsc_location[not(starts-with(@id, 'cli-'))]"
    "[not(.//date_expression | .//*[@id-ref] | .//expression[@attribute != '#uname'])]"
)
"""Selects the location constraints that depend on nothing but a node's name. Those of `move` and `ban` are meant to go again."""


class ResourceWithData(NamedTuple):
    """A service that runs once, or a clone with one primary.

    - `primitives` are the ids of the service, or of the clone's members. The first one is the `id` in the record.
    - `nodes` are the cluster nodes that may have a copy of the data. A node that is banned for good has none.
    - `waits` is the value of `old-data`, or None if that attribute is not set.
    - `monitor_ms` is the longest interval of the resource's monitors.
    - `identity` is the digest of the first primitive's agent and parameters, which outlasts a rename.
    - `following_score` is the lowest promotion score with which the agent marks a replica that follows its primary.
    - `is_fenced_first` is True if the resource is recovered from a lost node only after that node was fenced.
    - `accepts_split_brain` is True with `split-brain=lose-writes`.
    - `is_built_in` is True if Standfast runs the servers itself (agents/database/). `is_synchronous` is their mode.
    """

    primitives: tuple[str, ...]
    has_primary: bool
    nodes: frozenset[NodeId]
    waits: bool | None = True
    agent: str = ""
    is_managed: bool = True
    monitor_ms: int = 0
    identity: str = ""
    following_score: int = 0
    is_fenced_first: bool = False
    accepts_split_brain: bool = False
    is_built_in: bool = False
    is_synchronous: bool = True

    @property
    def id(self) -> str:
        return self.primitives[0]


def guarded_resources(root: Element, now: WallTime) -> tuple[ResourceWithData, ...]:
    """Return the resources of the CIB `root` for which old-data=wait is in force. It is the default with lone-boot=serve."""
    # Most clusters can be answered without unpacking their resources.
    is_chosen = root.xpath("boolean(configuration//nvpair[@name='lone-boot' or @name=$a or @name=$b])", a=OLD_DATA, b=REPLICATION)
    if not is_chosen or not root.xpath(_MAY_HAVE_SERVICES_PATH, address=FAILOVER_IP[2]):
        return ()
    cluster = _unpack_configuration(root, now)
    is_default = cluster.option("lone-boot") == "serve"
    return tuple(each for each in _resources_with_data(cluster) if (is_default if each.waits is None else each.waits))


def resources_without_choice(root: Element, now: WallTime) -> tuple[ResourceWithData, ...]:
    """Return the resources that may start on old data only because nobody has chosen, as in a cluster from Pacemaker."""
    cluster = _unpack_configuration(root, now)
    if cluster.option("lone-boot") == "serve":
        return ()
    return tuple(each for each in _resources_with_data(cluster) if each.waits is None)


def resources_with_primary(root: Element, now: WallTime) -> tuple[ResourceWithData, ...]:
    """Return the clones that have a single primary, whatever their `old-data` says."""
    return tuple(each for each in _resources_with_data(_unpack_configuration(root, now)) if each.has_primary)


def _unpack_configuration(root: Element, now: WallTime) -> Cluster:
    cluster = Cluster(root, now.wall_s, now.utc_offset_s, tells=False)
    cluster.ids = index_elements_by_id(root)
    unpack_options_and_defaults(cluster)
    unpack_nodes(cluster)
    unpack_resources(cluster)
    unpack_tags(cluster)
    for constraint in root.xpath(_LASTING_LOCATIONS_PATH):
        unpack_location(cluster, constraint)
    return cluster


def _resources_with_data(cluster: Cluster) -> Iterator[ResourceWithData]:
    reader = ParameterReader()
    for top in cluster.resources:
        if top.variant in (Variant.PRIMITIVE, Variant.GROUP):
            services = [rsc for rsc in primitives(top) if _may_have_data(rsc)]
            nodes = _nodes_with_a_copy(cluster, top) if services else frozenset()
            yield from (_describe(cluster, [rsc], nodes, reader, has_primary=False) for rsc in services)
        elif _has_one_primary(top):
            members = list(primitives(top.children[0]))
            yield _describe(cluster, members, _nodes_with_a_copy(cluster, top), reader, has_primary=True)


def _may_have_data(rsc: Resource) -> bool:
    """Return True for a primitive that a host of a plain pair would not start before it has seen its peer (lone_boot.py)."""
    if rsc.uses_builtin_ipaddr2 or rsc.agent in (HEALTH_CHECK_AGENT, NOTIFY_AGENT) or rsc.fence_device or rsc.connection:
        return False
    return rsc.needs_quorum or rsc.needs_fencing


def _has_one_primary(top: Resource) -> bool:
    """Return True for a promotable clone with one primary. Servers that are all promoted, as with Galera, guard each other."""
    return top.variant is Variant.CLONE and top.promotable and not top.unique and top.clone_data().promoted_max == 1


def _nodes_with_a_copy(cluster: Cluster, top: Resource) -> frozenset[NodeId]:
    locations = (each for rsc in walk_resources([top]) for each in rsc.locations if each.role == Role.UNKNOWN)
    scores = [score for location in locations for score in location.scores]
    allowed = set(cluster.nodes) if cluster.symmetric or not scores else {node for node, _ in scores}
    allowed -= {node for node, points in scores if points <= -INFINITY}
    return frozenset(NodeId(int(node.id)) for node in allowed if node.kind == "member" and node.id.isdecimal())


def _describe(
    cluster: Cluster, members: list[Resource], nodes: frozenset[NodeId], reader: ParameterReader, *, has_primary: bool
) -> ResourceWithData:
    first = members[0]
    monitors = (op for rsc in members for op in rsc.ops_xml if op.get("name") == "monitor")
    parameters = reader.parameters_of(first.xml)
    is_built_in = has_primary and has_built_in_replication(first.agent[2], first.xml_id, parameters, first.meta)
    return ResourceWithData(
        primitives=tuple(rsc.xml_id for rsc in members),
        has_primary=has_primary,
        nodes=nodes,
        waits=is_built_in or _chosen_wait(first),
        agent=first.agent[2],
        is_managed=first.managed,
        monitor_ms=max((interval_ms(op.get("interval") or "0") for op in monitors), default=0),
        identity=identity_of(first.agent, parameters),
        following_score=lowest_score_of_mirror(parameters, len(nodes)) if first.agent == DRBD_AGENT else 0,
        is_fenced_first=cluster.fencing_enabled and first.needs_fencing,
        accepts_split_brain=first.meta.get(SPLIT_BRAIN, "").lower() == LOSE_WRITES,
        is_built_in=is_built_in,
        is_synchronous=parameters.get("rep_mode") != "async",
    )


def ban_nodes_with_old_data(cluster: Cluster) -> None:
    """Ban each service, and the promotion of each clone, from the nodes that are not current. Stop an outvoted clone."""
    cluster.data_copies = _with_lost_primaries_silent(cluster, read_data_copies(cluster.root))
    if not cluster.data_copies.by_resource:
        return
    for top in cluster.resources_to_plan():
        for rsc in (top,) if top.promotable else primitives(top):
            rsc.old_data_nodes = _nodes_with_old_data(cluster, rsc)
            if rsc.old_data_nodes and not top.promotable:
                ban_from_nodes(cluster, rsc, rsc.old_data_nodes, OLD_DATA, "its data may be old")
        # A demotion would not do: the instance would miss the notification about its successor, and follow nobody.
        if is_outvoted(cluster, top):
            ban_from_nodes(cluster, top, cluster.nodes, OLD_DATA, "the nodes that have quorum may promote another primary")


def ban_built_in_databases_from_remote_nodes(cluster: Cluster) -> None:
    """A remote node has no database machine and no place in the record, so its server could be promoted with old data."""
    remote_nodes = [node for node in cluster.nodes if node.kind != "member"]
    for top in filter(_has_one_primary, cluster.resources_to_plan()) if remote_nodes else ():
        if _describe(cluster, list(primitives(top.children[0])), frozenset(), ParameterReader(), has_primary=True).is_built_in:
            ban_from_nodes(cluster, top, remote_nodes, REPLICATION, "a remote node could lose this database's writes")


def is_outvoted(cluster: Cluster, rsc: Resource) -> bool:
    """Return True if `rsc` is part of a database that stops without quorum, although no-quorum-policy would let it run."""
    if cluster.quorate or not rsc.outermost_parent().promotable:
        return False
    copies = cluster.data_copies.by_resource.get(record_id(rsc))
    return copies is not None and copies.needs_quorum


def is_guarded(cluster: Cluster, rsc: Resource) -> bool:
    """Return True if the primitive `rsc` may have data, and old-data=wait is in force for it."""
    waits = _chosen_wait(rsc)
    return not rsc.uses_builtin_ipaddr2 and (cluster.option("lone-boot") == "serve" if waits is None else waits)


def _chosen_wait(rsc: Resource) -> bool | None:
    choice = rsc.meta.get(OLD_DATA)
    return None if choice is None else choice.lower() != "start"  # A misspelt `wait` must not start on old data.


def ban_from_nodes(cluster: Cluster, rsc: Resource, nodes: Iterable[Node], source: str, reason: str) -> None:
    ban = LocationScores(source, rsc, ProbeMode.ALWAYS, Role.UNKNOWN, [(node, -INFINITY) for node in nodes], reason)
    rsc.variant_methods().apply_location(cluster, rsc, ban)


def _with_lost_primaries_silent(cluster: Cluster, copies: DataCopies) -> DataCopies:
    """Return `copies` as the coordinator will write them, for a plan that only supposes the loss of a primary's node."""
    lost = {node.name for node in cluster.nodes if node.expected_up and not node.online}

    def after_loss(row: NamedCopies) -> NamedCopies:
        is_lost = row.is_failover_manual and row.primary in lost and row.primary in row.current
        return row._replace(silent=row.silent or (row.primary,)) if is_lost else row

    return replace(copies, by_resource={name: after_loss(row) for name, row in copies.by_resource.items()})


def record_id(rsc: Resource) -> str:
    """Return the id under which the record lists a service, or a promotable clone of which `rsc` is any part."""
    top = rsc.outermost_parent()
    return next(iter(primitives(top))).xml_id if top.promotable else rsc.xml_id


def _nodes_with_old_data(cluster: Cluster, rsc: Resource) -> tuple[Node, ...]:
    """Return the cluster nodes on which `rsc` must not serve. What is serving already is not stopped for a mere doubt."""
    copies, name = cluster.data_copies, record_id(rsc)
    old = tuple(node for node in cluster.nodes if node.kind == "member" and not copies.is_current(name, node.name))
    top = rsc.outermost_parent()
    if not top.promotable and any(node.online and node.kind == "member" and node not in old for node in cluster.nodes):
        return ()  # The hosts of a service replicate as soon as they meet.
    if not old or not (copies.doubt is Doubt.UNKNOWN or copies.by_resource[name].silent):
        return old
    serving = [leaf for leaf in primitives(top) if leaf.role == Role.PROMOTED] if top.promotable else [rsc]
    return tuple(node for node in old if not any(node in leaf.active_nodes and not leaf.failed for leaf in serving))
