"""After hosts were apart: what runs on several of them is stopped on all but one, and there it goes on untouched.

Pacemaker's default (multiple-active=stop_start) stops a resource that is active twice everywhere and starts it once. That is
right for a service that somebody started by hand, and wrong for one that both sides of a cut ran in good faith: who is healthy,
and serves clients, would be interrupted because another host came back.

So while hosts meet, the copies that are too many get a plan of their own, before any other: that of a cluster which consists
of the one host that has them, and may not run them. It stops them there in the right order, with what depends on them. Then
comes the ordinary plan. Where multiple-active is set, the ordinary plan decides alone. Of two promoted instances of a clone
that has one, one is demoted and stopped in the same way, and then started as a replica: the others were told of the new
primary while its host was away, and MariaDB's agent looks for one only when it is told or when it starts. Demoted alone, it
followed nobody, and counted as fit to take over.

Who keeps its copy is decided for everything at once that is colocated: who came with more members; then who runs more of it (an
address that a host has lost does not run there); then who has run it for longer.

Owns: which copies are too many, and the plan for them. Does not own: when hosts have met (controller/), what ordinary plans say.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from copy import deepcopy
from dataclasses import replace

from lxml import etree

from standfast.base.dataclass import dataclass
from standfast.base.report import notice
from standfast.scheduler.build_graph import reached_from
from standfast.scheduler.cluster_options import Role
from standfast.scheduler.constraints import unpack_constraints
from standfast.scheduler.decision import Action, ActionKind, Graph, Plan, followers_of
from standfast.scheduler.memory import Cluster, Node, Resource, Variant
from standfast.scheduler.plan import schedule, set_methods, unpack
from standfast.scheduler.unpack.history_entries import HistoryEntry

FENCES = ("stonith-enabled", "fencing-enabled")

SINGLE = (Variant.PRIMITIVE, Variant.GROUP)

LETS_GO = frozenset({"stop", "demote", "notify"})
"""The operations of such a plan, and probes."""


@dataclass(frozen=True, slots=True)
class Surplus:
    """Resources (groups, primitives outside of one, clones that are promoted there) that are to stop on the node `too_many` and
    go on on `kept`."""

    resources: tuple[str, ...]
    too_many: str
    kept: str
    copies: frozenset[str]
    """The primitives among and in them."""
    elsewhere: tuple[str, ...]
    """What does not run on the node `too_many`, and is not to be started there."""


def plan_for_surplus(
    cib: etree._Element, now_s: int, utc_offset_s: int, came_with: Mapping[str, int], *, connects: bool = True
) -> Plan | None:
    """The plan that stops one node's copies; None when nothing runs twice. `came_with` says for each node with how many members
    it came, itself included: 0 for one that stood still, or has just started."""
    surplus = find_surplus(unpack(cib, now_s, connects=connects, utc_offset_s=utc_offset_s, tells=False), came_with)
    if surplus is None:
        return None
    plan = schedule(_alone(cib, surplus), now_s, utc_offset_s, connects=connects)
    graph = _letting_go(plan.graph, surplus.copies)
    if not any(action.operation in ("stop", "demote") and action.kind is ActionKind.RSC_OP for action in graph.actions):
        return None
    names = ", ".join(surplus.resources)
    what = f"{names}: active on {surplus.kept} and {surplus.too_many}, which were apart"
    said = notice("scheduler.surplus", what, "", f"it ends on {surplus.too_many}, and keeps running on {surplus.kept}")
    return replace(plan.decision(), graph=graph, notices=(said,), changes=(), is_first_part=True)


def find_surplus(cluster: Cluster, came_with: Mapping[str, int]) -> Surplus | None:
    """The copies that are too many on one node; there may be more on others."""
    set_methods(cluster)
    unpack_constraints(cluster)
    for together in _colocated(cluster):
        twice = [rsc for rsc in together if any(len(_runs_on(one)) > 1 for one in _primitives(rsc))]
        if not twice or any(not one.managed or "multiple-active" in one.meta for rsc in twice for one in _primitives(rsc)):
            continue
        nodes = {node: None for rsc in twice for one in _primitives(rsc) for node in _runs_on(one)}
        kept, *others = sorted(nodes, key=lambda node: _rank(cluster, together, node, came_with))
        too_many = others[-1]
        surplus = [rsc for rsc in twice if too_many in {node for one in _primitives(rsc) for node in _runs_on(one)}]
        return _surplus(cluster, surplus, too_many, kept)
    return _demoted_alone(cluster)


def _surplus(cluster: Cluster, resources: list[Resource], too_many: Node, kept: Node) -> Surplus:
    copies = frozenset(one.id for rsc in resources for one in _primitives(rsc)) | {
        one.history_id or one.id
        for rsc in resources
        if rsc.promotable
        for child in rsc.children
        if too_many in child.active_nodes
        for one in child.children or (child,)
    }
    elsewhere = tuple(rsc.id for rsc in cluster.resources if not (rsc.removed or _is_on(rsc, too_many)))
    return Surplus(tuple(rsc.id for rsc in resources), too_many.name, kept.name, copies, elsewhere)


def _demoted_alone(cluster: Cluster) -> Surplus | None:
    """An old primary that was demoted after another one had been promoted, and is still to be stopped: agents write a new score
    when they demote, and with that all is planned anew."""
    for rsc in cluster.resources:
        if rsc.removed or not _has_one_promoted(rsc) or not rsc.managed or "multiple-active" in rsc.meta:
            continue
        for kept in _runs_on(rsc):
            since_s = max((last.last_change_s for last in _last(cluster, rsc, kept)), default=0)
            for node in (node for child in rsc.children for node in child.active_nodes if node.online and node is not kept):
                if any(last.task == "demote" and last.last_change_s > since_s for last in _last(cluster, rsc, node)):
                    return _surplus(cluster, [rsc], node, kept)
    return None


def _last(cluster: Cluster, clone: Resource, node: Node) -> list[HistoryEntry]:
    """The last single operation of each primitive of an instance."""
    names = {one.history_id or one.id for child in clone.children for one in child.children or (child,)}
    return [entry for name in names for entry in cluster.history.get((node.name, name), ()) if entry.id == f"{name}_last_0"]


def _rank(cluster: Cluster, together: list[Resource], node: Node, came_with: Mapping[str, int]) -> tuple[int, int, int, str]:
    """The lowest keeps its copy."""
    running = [one for rsc in together for one in _primitives(rsc) if node in _runs_on(one)]
    since_s = [
        entry.last_change_s
        for one in running
        for entry in cluster.history.get((node.name, one.history_id or one.id), ())
        if not entry.interval_ms
    ]
    return -came_with.get(node.name, 1), -len(running), min(since_s, default=0), node.id


def _colocated(cluster: Cluster) -> list[list[Resource]]:
    """The groups, primitives outside of one, and clones with one promoted instance, parted by what has to be on the same node."""
    units = [rsc for rsc in cluster.resources if not rsc.removed and (rsc.variant in SINGLE or _has_one_promoted(rsc))]
    parts = {unit: [unit] for unit in units}
    for unit in units:
        for one in (unit, *unit.children):
            for colocation in one.this_with:
                other = colocation.primary.top()
                if colocation.score > 0 and other in parts and parts[other] is not parts[unit]:
                    parts[unit] += parts[other]
                    parts.update(dict.fromkeys(parts[other], parts[unit]))
    return list({id(part): part for part in parts.values()}.values())


def _has_one_promoted(rsc: Resource) -> bool:
    return rsc.variant is Variant.CLONE and rsc.promotable and rsc.clone_data().promoted_max == 1


def _primitives(rsc: Resource) -> Iterable[Resource]:
    """What may be active once. A clone stands for its promoted instance."""
    return (rsc,) if rsc.promotable else rsc.children or (rsc,)


def _runs_on(rsc: Resource) -> list[Node]:
    """The nodes where a copy runs that could be stopped alone."""
    if rsc.promotable and rsc.children:
        return [node for child in rsc.children if child.role is Role.PROMOTED for node in _runs_on(child)]
    return [] if rsc.blocked else [node for node in rsc.active_nodes if node.online and not node.unclean]


def _is_on(rsc: Resource, node: Node) -> bool:
    return node in rsc.active_nodes or any(_is_on(child, node) for child in rsc.children)


def _alone(cib: etree._Element, surplus: Surplus) -> etree._Element:
    """A cluster of the one node that has too many copies, which may run neither these nor what is elsewhere."""
    root = deepcopy(cib)
    for state in root.iterfind("status/node_state"):
        if state.get("uname") != surplus.too_many:
            state.attrib.update({"in_ccm": "false", "crmd": "offline", "join": "down", "expected": "down"})
            for part in list(state):
                state.remove(part)

    options = _section(root, "crm_config")
    for pairs in options:
        for pair in [pair for pair in pairs if pair.get("name") in FENCES]:
            pairs.remove(pair)

    if not len(options):
        etree.SubElement(options, "cluster_property_set", id="surplus-options")
    etree.SubElement(options[0], "nvpair", id="surplus-fencing", name=FENCES[0], value="false")
    constraints = _section(root, "constraints")
    for number, rsc in enumerate((*surplus.resources, *surplus.elsewhere)):
        ban = {"id": f"surplus-{number}", "rsc": rsc, "node": surplus.too_many, "score": "-INFINITY"}
        etree.SubElement(constraints, "rsc_location", ban)

    return root


def _section(root: etree._Element, name: str) -> etree._Element:
    found = root.find(f"configuration/{name}")
    return etree.SubElement(root[0], name) if found is None else found


def _lets_go(action: Action) -> bool:
    is_probe = action.operation == "monitor" and not action.interval_ms
    return is_probe or action.operation in LETS_GO or action.kind is ActionKind.PSEUDO


def _letting_go(graph: Graph, copies: frozenset[str]) -> Graph:
    """The stops of the copies and what has to come before them, as far as all of it only lets go. Of two connections to a remote
    node the other one goes on with what runs there: nothing is asked through this one."""
    there = {action.id for action in graph.actions if action.node in copies}
    rest = (action for action in graph.actions if action.id not in there)
    graph = replace(graph, actions=tuple(replace(one, inputs=tuple(i for i in one.inputs if i not in there)) for one in rest))
    ends = [action for action in graph.actions if action.operation in ("stop", "demote") and action.resource in copies]
    needed = {action.id for action in ends}
    needed |= reached_from(needed, {action.id: action.inputs for action in graph.actions})
    dropped = {action.id for action in graph.actions if not _lets_go(action)}
    dropped |= reached_from(dropped, followers_of(graph.actions))
    return replace(graph, actions=tuple(action for action in graph.actions if action.id in needed - dropped))
