"""Keeps every operation away from a resource whose definition Standfast cannot run (base/runnable_definitions.py).

Each of its operations would fail, and a failed stop would get the node fenced. Such a resource is therefore neither probed nor
started. Where its history shows it running, it is blocked: it stays, and so do the resources that it needs. It does not hold up
the shutdown of its node, because that wait would end in a fencing.

No probe is recorded, so every node is probed as soon as the definition is corrected.
"""

from __future__ import annotations

from collections.abc import Iterator

from standfast.base.cib_values import INFINITY
from standfast.base.quoting import quoted
from standfast.base.report import error
from standfast.base.runnable_definitions import problem_of_definition
from standfast.scheduler.cluster_model import Cluster, Resource, self_and_ancestors, walk_resources
from standfast.scheduler.placement.score_changes import add_location_score


def set_aside_if_unrunnable(cluster: Cluster, primitive: Resource) -> None:
    """Unmanage a primitive that cannot be run, and report why. Call this before its history is unpacked."""
    primitive.unrunnable = problem_of_definition(primitive.id, primitive.agent, _possible_variables(cluster, primitive))
    if not primitive.unrunnable:
        return
    name = primitive.xml_id
    remedy = f"correct it: crm configure edit {quoted(name)}"
    cluster.add_report(
        error("scheduler.unrunnable", f"{name} is neither started nor stopped", primitive.unrunnable, remedy, name)
    )
    primitive.managed = False
    primitive.probed.update(node.id for node in cluster.nodes)


def block_active_unrunnable_resources(cluster: Cluster) -> None:
    """Block the unrunnable primitives that are active, and ban the others from all nodes."""
    for rsc in walk_resources(cluster.resources_to_plan()):
        if rsc.unrunnable and rsc.active_nodes:
            rsc.blocked = True
        elif rsc.unrunnable:
            rsc.managed = not (rsc.maintenance or rsc.removed)
            add_location_score(cluster, rsc, None, -INFINITY, "unrunnable")


def _possible_variables(cluster: Cluster, primitive: Resource) -> Iterator[tuple[str, str]]:
    """Yield each name and value that an operation of the primitive may get, whatever the rules say."""
    yield from primitive.meta.items()
    inherited = (each for parent in self_and_ancestors(primitive)[1:] for each in parent.attribute_sets("instance_attributes"))
    parts = [primitive.xml, *inherited, *cluster.op_defaults]
    for part in parts:
        for element in part.iter("nvpair", "op", "instance_attributes", "meta_attributes", "operations"):
            if reference := element.get("id-ref"):
                referenced = cluster.find_element_by_id(reference)
                if referenced is not None and referenced not in parts:
                    parts.append(referenced)
            elif element.tag == "nvpair" and (name := element.get("name")):
                yield name, element.get("value", "")
            elif element.tag == "op":
                yield from ((str(name), str(value)) for name, value in element.items())
