"""Keeps a service from starting while a node that no manager controls is known to have left it running.

Pacemaker takes an offline node for empty unless fencing is on. That stays true of a cluster node that is merely lost, because
it stops its services when it loses quorum. These nodes stop nothing, and the cluster knows it:

- A cluster node that has left on purpose, and has marked what still ran there (controller/node/left_running.py).
- A remote node whose connection was lost. It has no vote to lose. This concerns only resources with old-data=wait, so that a
  cluster from Pacemaker keeps its behaviour.
- A remote node whose connection ended during its maintenance, when nothing may be stopped. Its resources wait while the
  maintenance lasts, and also afterwards if the administrator keeps the connection stopped.
"""

from __future__ import annotations

from collections.abc import Iterator

from standfast.base.agent_names import HEALTH_CHECK_AGENT, NOTIFY_AGENT
from standfast.cib.address_lookup import resources_promoted_on, resources_running_on
from standfast.scheduler.cluster_model import Cluster, Node, Resource, Variant, primitives
from standfast.scheduler.cluster_options import IN_MAINTENANCE_FLAG, Role
from standfast.scheduler.old_data import ban_from_nodes, is_guarded
from standfast.scheduler.unpack.unpack_resources import is_disabled_by_target_role

LEFT_RUNNING_ATTRIBUTE = "left-running"
"""The XML attribute of an `lrm_resource` element, and the source of the bans in the scheduler's reasons."""

UNPROMOTED_ROLE, ANY_ROLE = "unpromoted", "any"
"""The values of that attribute. A resource with `ANY_ROLE` may be promoted there."""


def hold_resources_left_running(cluster: Cluster) -> None:
    """Ban each such service from all nodes, and keep each such clone from promoting another instance."""
    if cluster.fencing_enabled:
        return
    left = {name: (node, role) for node in cluster.nodes if not node.online for name, role in _left_on(cluster, node)}
    for top in cluster.resources_to_plan() if left else ():
        for rsc in primitives(top):
            node, role = left.get(rsc.xml_id, (None, ""))
            if node is None or (node.is_remote and not is_guarded(cluster, rsc) and not _is_left_in_maintenance(cluster, node)):
                continue
            if _is_service(rsc) and not rsc.active_nodes:
                rsc.left_running_on = node
                ban_from_nodes(cluster, rsc, cluster.nodes, LEFT_RUNNING_ATTRIBUTE, f"it may still run on {node.name}")
            elif role == ANY_ROLE and _lacks_its_only_primary(top):
                top.left_running_on = node


def _left_on(cluster: Cluster, node: Node) -> Iterator[tuple[str, str]]:
    """Yield the id and the role of each primitive that may still run on an offline node."""
    if node.kind == "member":
        path = f"status/node_state[@id=$id]/lrm/lrm_resources/lrm_resource[@{LEFT_RUNNING_ATTRIBUTE}]"
        yield from ((each.get("id"), each.get(LEFT_RUNNING_ATTRIBUTE)) for each in cluster.root.xpath(path, id=node.id))
    elif node.remote is not None and node.remote.launcher is None:  # A guest ends with its VM or container.
        yield from ((name, UNPROMOTED_ROLE) for name in resources_running_on(cluster.root, node.id))
        yield from ((name, ANY_ROLE) for name in resources_promoted_on(cluster.root, node.id))


def _is_left_in_maintenance(cluster: Cluster, node: Node) -> bool:
    """Return True if a remote node was in maintenance when it went offline, and its services may therefore still run.

    That holds while the node stays in maintenance, and while its connection resource is stopped or unmanaged.
    """
    is_kept_off = node.remote is not None and (not node.remote.managed or is_disabled_by_target_role(node.remote))
    was_in_maintenance = cluster.root.xpath(f"status/node_state[@id=$id][@{IN_MAINTENANCE_FLAG}='1']", id=node.id)
    return bool(was_in_maintenance) and (node.maintenance or is_kept_off)


def _is_service(rsc: Resource) -> bool:
    """Return True for a primitive that runs once, and outlives the manager of its node."""
    is_built_in = rsc.fence_device or rsc.connection or rsc.agent in (HEALTH_CHECK_AGENT, NOTIFY_AGENT)
    return rsc.outermost_parent().variant in (Variant.PRIMITIVE, Variant.GROUP) and not is_built_in


def _lacks_its_only_primary(top: Resource) -> bool:
    has_one_primary = top.variant is Variant.CLONE and top.promotable and top.clone_data().promoted_max == 1
    return has_one_primary and not any(leaf.role == Role.PROMOTED for leaf in primitives(top))
