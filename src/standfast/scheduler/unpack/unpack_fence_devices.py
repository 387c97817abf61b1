"""Extracts the fencing devices and levels from the configuration, for the fencing package.

A device can be used from every node that its constraints allow, whether or not it is started.
target-role=Stopped disables the device, and a negative score disables it on that node (Pacemaker:
daemons/fenced/fenced_scheduler.c, register_if_fencing_device).
"""

from __future__ import annotations

from collections.abc import Iterable

from lxml.etree import _Element as Element

from standfast.base.cib_values import parse_int_or_default
from standfast.base.durations import interval_ms
from standfast.base.fencing_configuration import FENCING_LEVEL_INDEX_MAX, FenceDevice, FenceLevel, FencingConfiguration
from standfast.scheduler.actions.action_table import (
    is_unfencing_device,
)
from standfast.scheduler.actions.operation_settings import rsc_params
from standfast.scheduler.cluster_model import Cluster, Resource, primitives, self_and_ancestors
from standfast.scheduler.cluster_options import Role
from standfast.scheduler.placement.score_changes import add_scores

FENCING_LEVELS_MAX = 1024


def fencing_configuration(cluster: Cluster) -> FencingConfiguration:
    """Return the fencing devices and levels. Call this after constraints are unpacked and before resources are assigned."""
    instances_by_id: dict[str, list[Resource]] = {}
    for rsc in (rsc for top in cluster.resources for rsc in primitives(top)):
        if rsc.fence_device and not rsc.removed and rsc.meta.get("target-role", "").lower() != "stopped":
            instances_by_id.setdefault(rsc.xml_id, []).append(rsc)
    devices = [_fence_device_config(cluster, instances) for instances in instances_by_id.values()]
    levels = parse_fencing_levels(cluster.root.iterfind("configuration/fencing-topology/fencing-level"))
    wanted = any(level.kind == "target-attribute" for level in levels)
    attributes = tuple((node.name, tuple(sorted(node.attrs.items()))) for node in cluster.nodes) if wanted else ()
    return FencingConfiguration(tuple(devices), levels, attributes, interval_ms(cluster.option("fencing-timeout")) or 60_000)


def _fence_device_config(cluster: Cluster, instances: list[Resource]) -> FenceDevice:
    """Return the device of a primitive. All instances of a clone are one device, which levels name by the primitive's id."""
    rsc = instances[0]
    scores = _device_location_scores(cluster, rsc)
    allowed = [node for node in cluster.nodes if node.kind == "member" and scores.get(node.id, -1) >= 0]
    active = [node for node in allowed if any(node in instance.active_nodes for instance in instances)]
    nodes = tuple(node.name for node in (*active, *(node for node in allowed if node not in active)))
    common = _parameter_pairs(rsc_params(cluster, rsc, None))
    special = ((node.name, _parameter_pairs(rsc_params(cluster, rsc, node))) for node in allowed)
    differing = tuple((n, p) for n, p in special if p != common)
    return FenceDevice(rsc.xml_id, rsc.agent[2], common, nodes, differing, is_unfencing_device(rsc))


def _device_location_scores(cluster: Cluster, rsc: Resource) -> dict[str, int]:
    """Return a fencing device's node scores from location constraints only. Failures are ignored, because fencing with a
    device that failed to start is better than having no device.
    """
    owners = self_and_ancestors(rsc)
    scores = {} if not cluster.symmetric else {node.id: 0 for node in cluster.nodes}
    for location in cluster.locations:
        if location.rsc in owners and location.role in (Role.UNKNOWN, Role.STARTED):
            for node, points in location.scores:
                scores[node.id] = add_scores(scores.get(node.id, 0), points)
    return scores


def _parameter_pairs(params: dict[str, str]) -> tuple[tuple[str, str], ...]:
    return tuple(sorted(params.items()))


def parse_fencing_levels(elements: Iterable[Element]) -> tuple[FenceLevel, ...]:
    """Return the levels that the <fencing-level> elements define. Invalid ones are skipped.

    Elements with the same target and index are one level, all of whose devices must succeed (fenced_register_level).
    """
    devices_by_level: dict[tuple[int, str, str, str], list[str]] = {}
    for element in list(elements)[:FENCING_LEVELS_MAX]:
        index = parse_int_or_default(element.get("index", ""), 0)
        kind = next((k for k in ("target", "target-pattern", "target-attribute") if element.get(k) is not None), "")
        if not kind or not 1 <= index <= FENCING_LEVEL_INDEX_MAX:
            continue
        devices = devices_by_level.setdefault((index, kind, element.get(kind, ""), element.get("target-value", "")), [])
        devices += (name.strip() for name in element.get("devices", "").split(",") if name.strip())
    return tuple(FenceLevel(*level, tuple(dict.fromkeys(devices))) for level, devices in devices_by_level.items())
