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
    devices = [d for top in cluster.resources for rsc in primitives(top) if (d := _fence_device_config(cluster, rsc)) is not None]
    levels = parse_fencing_levels(cluster.root.iterfind("configuration/fencing-topology/fencing-level"))
    wanted = any(level.kind == "target-attribute" for level in levels)
    attributes = tuple((node.name, tuple(sorted(node.attrs.items()))) for node in cluster.nodes) if wanted else ()
    return FencingConfiguration(tuple(devices), levels, attributes, interval_ms(cluster.option("fencing-timeout")) or 60_000)


def _fence_device_config(cluster: Cluster, rsc: Resource) -> FenceDevice | None:
    if not rsc.fence_device or rsc.removed or rsc.meta.get("target-role", "").lower() == "stopped":
        return None
    scores = _device_location_scores(cluster, rsc)
    allowed = [node for node in cluster.nodes if node.kind == "member" and scores.get(node.id, -1) >= 0]
    active = [node for node in rsc.active_nodes if node in allowed]
    nodes = tuple(node.name for node in (*active, *(node for node in allowed if node not in active)))
    common = _parameter_pairs(rsc_params(cluster, rsc, None))
    special = ((node.name, _parameter_pairs(rsc_params(cluster, rsc, node))) for node in allowed)
    differing = tuple((n, p) for n, p in special if p != common)
    return FenceDevice(rsc.id, rsc.agent[2], common, nodes, differing, is_unfencing_device(rsc))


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
    """Return the levels that the <fencing-level> elements define. Invalid ones are skipped."""
    found = []
    for element in list(elements)[:FENCING_LEVELS_MAX]:
        index = parse_int_or_default(element.get("index", ""), 0)
        kind = next((k for k in ("target", "target-pattern", "target-attribute") if element.get(k) is not None), "")
        if not kind or not 1 <= index <= FENCING_LEVEL_INDEX_MAX:
            continue
        devices = tuple(name.strip() for name in element.get("devices", "").split(",") if name.strip())
        found.append(FenceLevel(index, kind, element.get(kind, ""), element.get("target-value", ""), devices))
    return tuple(found)
