"""Says what to repair if a location rule bans a resource because of a node attribute that no health check sets."""

from __future__ import annotations

from collections.abc import Sequence

from standfast.base.quoting import quoted
from standfast.diagnosis.explain.english_grammar import english_list
from standfast.scheduler.actions.operation_settings import rsc_params
from standfast.scheduler.cluster_model import Cluster, Resource, walk_resources


def repair_of_attributes(cluster: Cluster, attributes: Sequence[str]) -> str:
    """Return the repair of whatever the resource that sets one of `attributes` watches, or say that no resource sets them."""
    setters: dict[str, tuple[Resource, str]] = {}
    for rsc in sorted(walk_resources(cluster.resources), key=lambda each: not each.active_nodes):
        if not rsc.children and (found := _attribute_and_repair(cluster, rsc)):
            setters.setdefault(found[0], (rsc, found[1]))
    for name in (each for each in attributes if each in setters):
        rsc, repair = setters[name]
        if rsc.active_nodes:
            return repair
        return f"get {rsc.xml_id} to run, which sets {name}: crm resource why {quoted(rsc.xml_id)} says why it does not"
    names = english_list(attributes)
    if any(name in node.attrs for name in attributes for node in cluster.nodes):
        return f"repair what sets the node attribute {names}"
    others = "".join(f" ({rsc.xml_id} sets {name})" for name, (rsc, _) in [*setters.items()][:1])
    return f"no node has the attribute {names}{others}: correct its name in the rule, or add what sets it"


def _attribute_and_repair(cluster: Cluster, rsc: Resource) -> tuple[str, str] | None:
    """Return the attribute that a known agent sets, and what to do if its value is bad."""
    parameters, name = rsc_params(cluster, rsc, None), rsc.xml_id
    if rsc.agent[2] in ("ping", "pingd"):
        hosts = english_list(parameters.get("host_list", "").split() or ["its hosts"], "or")
        return parameters.get("name") or "pingd", f"let the nodes' pings reach {hosts}, or correct the host_list of {name}"
    if rsc.agent[2] == "ethmonitor":
        interface = parameters.get("interface", "")
        return parameters.get("name") or f"ethmonitor-{interface}", f"repair the link of {interface}, which {name} watches"
    return None
