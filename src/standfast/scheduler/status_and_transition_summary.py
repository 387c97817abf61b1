"""Builds the scheduler's output for users: the current cluster status and the summary of planned changes.

Each change is one line of the "Transition Summary" of `crm_simulate`, with the same text.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace

from standfast.base.cib_values import parse_int
from standfast.base.cluster_status import (
    FILES_ATTRIBUTE,
    Ban,
    FailCount,
    NodeStatus,
    ObservedClusterState,
    OperationStatus,
    ResourceStatus,
)
from standfast.base.dark_links import DARK_LINKS_ATTRIBUTE
from standfast.base.node_attributes import ALERT_FAULTS_ATTRIBUTE, DISK_FULL_ATTRIBUTE
from standfast.base.secret_values import SECRET_MASK, masked_node_attribute
from standfast.scheduler.actions.action_table import find_actions
from standfast.scheduler.actions.current_locations import current_node, is_active
from standfast.scheduler.actions.operation_settings import rsc_params
from standfast.scheduler.cluster_model import BundleData, Cluster, LocationScores, Node, Op, Resource, Variant, primitives
from standfast.scheduler.cluster_options import ROLE_TEXT, Role
from standfast.scheduler.flags_and_policies import OPTIONAL, RUNNABLE
from standfast.scheduler.node_health import node_health_colour
from standfast.scheduler.plan_result import Change
from standfast.scheduler.unpack.fail_count_and_failure_timeout import fail_count
from standfast.scheduler.unpack.history_entries import HistoryEntry
from standfast.scheduler.unpack.unpack_resources import is_disabled_by_target_role

PENDING_STATE_BY_TASK = {
    "start": "Starting",
    "stop": "Stopping",
    "migrate_to": "Migrating",
    "migrate_from": "Migrating",
    "promote": "Promoting",
    "demote": "Demoting",
}

_PING_AGENTS = ("ping", "pingd")
"""The resource agents that store the number of reachable hosts in a node attribute."""


def observed_cluster_state(cluster: Cluster, *, shows_pending: bool = True) -> ObservedClusterState:
    """Return the status of the nodes and resources, as commands such as `crm status` show it.

    The status is empty if the caller of the scheduler asked only for actions. If `shows_pending` is false, resource roles
    reflect completed operations only.
    """
    leaves = [leaf for rsc in cluster.resources_to_plan() for leaf in primitives(rsc)]
    # Compute the fail counts even if the caller wants no status, because the computation also reports configuration errors.
    fail_counts = tuple(_fail_counts(cluster, leaves))
    if not cluster.tells:
        return ObservedClusterState()

    counted = [leaf for leaf in leaves if not leaf.removed or leaf.role > Role.STOPPED]
    operations = [
        _operation_status(entry, rsc_id, node_name)
        for (node_name, rsc_id), entries in cluster.history.items()
        for entry in entries
    ]
    return ObservedClusterState(
        nodes=tuple(_node_status(cluster, node) for node in cluster.nodes),
        resources=tuple(
            _resource_status(cluster, rsc, shows_pending)
            for rsc in cluster.resources
            if not rsc.removed or is_active(rsc, everywhere=True)
        ),
        failures=tuple(_operation_status(f.entry, f.rsc.id, f.node.name) for f in cluster.failures),
        operations=tuple(operations),
        fail_counts=fail_counts,
        options=tuple(sorted((name, value) for name, value in cluster.options.items() if value)),
        instances=len(counted),
        disabled=sum(1 for leaf in counted if is_disabled_by_target_role(leaf)),
        blocked=sum(1 for leaf in counted if leaf.blocked),
        tags=tuple((name, tuple(ids)) for name, ids in sorted(cluster.tags.items())),
    )


def with_bans_and_tickets(
    cluster: Cluster, status: ObservedClusterState, locations: Sequence[LocationScores]
) -> ObservedClusterState:
    """Return a copy of the cluster status with the bans and tickets added.

    They are added separately, because they are known only after the constraints have been unpacked.
    """
    bans = tuple(
        Ban(location.id, location.rsc.id, node.name, points, promoted_only=location.role == Role.PROMOTED)
        for location in locations
        for node, points in location.scores
        if points < 0
    )
    states = {str(state.get("id")): dict(state.attrib) for state in cluster.root.iterfind("status/tickets/ticket_state")}
    tickets = tuple(
        (name, tuple((key, value) for key, value in states.get(name, {}).items() if key != "id"))
        for name in sorted(cluster.tickets)
    )
    return replace(status, bans=bans, tickets=tickets)


def _node_status(cluster: Cluster, node: Node) -> NodeStatus:
    """Return a node's state in the form that status commands show."""
    host = None if node.launcher is None else current_node(node.launcher)
    return NodeStatus(
        name=node.name,
        id=node.id,
        kind=node.kind,
        online=node.online,
        standby=node.standby,
        standby_onfail=node.standby_onfail,
        maintenance=node.maintenance,
        pending=node.pending,
        unclean=node.unclean,
        shutdown=node.shutdown,
        expected_up=node.expected_up,
        is_dc=node is cluster.dc,
        resources_running=len(node.running),
        health=node_health_colour(cluster, node),
        launcher="" if node.launcher is None else node.launcher.id,
        host="" if host is None else host.name,
        attributes=tuple(
            sorted((name, _shown_value(name, value)) for name, value in node.attrs.items() if _is_attribute_shown(name))
        ),
        expected=_expected_ping_values(cluster, node),
        calm_from_s=node.calm_from_s,
    )


def _expected_ping_values(cluster: Cluster, node: Node) -> tuple[tuple[str, str], ...]:
    """Return, for each attribute set by a ping resource on this node, its value when all pinged hosts answer."""
    found: dict[str, str] = {}
    for rsc in node.running:
        if (rsc.agent[-1] or "").lower() not in _PING_AGENTS:
            continue
        params = rsc_params(cluster, rsc, node)
        sets = params.get("name", "pingd").lower()
        for name in node.attrs:
            if name.lower() == sets:
                multiplier = parse_int(params.get("multiplier"))
                hosts = params["host_list"].split(" ") if params.get("host_list") else []
                found.setdefault(name, str(len(hosts) * (1 if multiplier is None else multiplier)))
    return tuple(sorted(found.items()))


def _is_attribute_shown(attribute: str) -> bool:
    """Return True if status commands show this node attribute. Most names that start with "#" are internal."""
    return not attribute.startswith("#") or attribute.startswith(
        ("#health", "#feature-set", DISK_FULL_ATTRIBUTE, ALERT_FAULTS_ATTRIBUTE, DARK_LINKS_ATTRIBUTE, FILES_ATTRIBUTE)
    )


def _shown_value(attribute: str, value: str) -> str:
    """Return the value for the status, which monitoring clients read too. An alert agent's output may hold any secret."""
    if attribute == FILES_ATTRIBUTE:
        return value  # A file name such as token=1 is no secret, and masking would break the JSON.
    return SECRET_MASK if attribute == ALERT_FAULTS_ATTRIBUTE else masked_node_attribute(attribute, value)


def _bundle_status(cluster: Cluster, bundle: Resource, data: BundleData, shows_pending: bool) -> ResourceStatus:
    """Return a bundle's status, listing each replica's IP address, inner resource, container and connection."""
    replicas = []
    for replica in data.all:
        parts = (replica.ip, replica.child, replica.container, replica.remote)
        children = tuple(_resource_status(cluster, part, shows_pending) for part in parts if part is not None)
        active = all(child.active for child in children)
        replicas.append(
            ResourceStatus(str(replica.offset), "replica", label=replica.address or "", active=active, children=children)
        )

    return ResourceStatus(
        id=bundle.id,
        kind="bundle",
        agent=data.agent,
        label=data.image,
        target_role=bundle.meta.get("target-role", ""),
        active=is_active(bundle, everywhere=True),
        orphaned=bundle.removed,
        blocked=bundle.blocked,
        maintenance=bundle.maintenance,
        managed=bundle.managed,
        failed=bundle.failed,
        children=tuple(replicas),
        meta=(("globally-unique", "true" if bundle.unique else "false"),),
    )


def _resource_status(cluster: Cluster, rsc: Resource, shows_pending: bool) -> ResourceStatus:
    if rsc.replicas is not None:
        return _bundle_status(cluster, rsc, rsc.replicas, shows_pending)
    is_leaf = not rsc.children
    role = rsc.role if is_leaf else Role.STOPPED
    if role == Role.STARTED and rsc.outermost_parent().promotable:
        role = Role.UNPROMOTED

    node = current_node(rsc) or rsc.pending_node if is_leaf else None
    shown = [n.name for n in rsc.active_nodes] if is_leaf else []
    if not shown and node is not None:
        shown = [node.name]

    pending = rsc.pending_action if shows_pending else ""
    if pending == "monitor" and rsc.pending_node not in rsc.active_nodes:
        pending = ""  # Do not show the monitor as pending: the resource is no longer active on the monitor's node.

    return ResourceStatus(
        id=rsc.id,
        kind={Variant.PRIMITIVE: "primitive", Variant.GROUP: "group", Variant.CLONE: "clone"}[rsc.variant],
        agent=":".join(part for part in rsc.agent if part) if is_leaf else "",
        role=PENDING_STATE_BY_TASK.get(pending, ROLE_TEXT[role]),
        target_role=rsc.meta.get("target-role", ""),
        nodes=tuple(shown),
        active=is_active(rsc, everywhere=True),
        orphaned=rsc.removed,
        blocked=rsc.blocked,
        maintenance=rsc.maintenance,
        managed=rsc.managed,
        failed=rsc.failed,
        failure_ignored=rsc.ignore_failure,
        pending="Monitoring" if pending == "monitor" else "",
        unclean=node is not None and not node.online and node.unclean,
        children=tuple(_resource_status(cluster, child, shows_pending) for child in rsc.children),
        meta=tuple(sorted((k, v) for k, v in rsc.meta.items() if k not in ("id", "class", "provider", "type"))),
        description=rsc.xml.get("description", ""),
        lock="" if rsc.lock_node is None else rsc.lock_node.name,
        candidates=_nodes_allowed_for_clone(cluster, rsc) if rsc.variant == Variant.CLONE else None,
        instances_max=rsc.clone_data().max if rsc.variant == Variant.CLONE else None,
    )


def _nodes_allowed_for_clone(cluster: Cluster, clone: Resource) -> tuple[str, ...]:
    """Return the names of the nodes on which a clone may run.

    With symmetric-cluster=false, no node may be allowed yet. In that case, return the nodes on which the clone was probed.
    """
    nodes = [entry.node for entry in clone.allowed.values()]
    return tuple(node.name for node in nodes or cluster.nodes if nodes or node.id in clone.probed)


def _operation_status(entry: HistoryEntry, rsc_id: str, node: str) -> OperationStatus:
    return OperationStatus(
        resource=rsc_id,
        node=node,
        task=entry.task,
        interval_ms=entry.interval_ms,
        call=entry.call,
        rc=-1 if entry.rc is None else entry.rc,
        status=-2 if entry.status is None else entry.status,
        key=entry.key,
        last_rc_change_s=max(entry.last_change_s, 0),
        exec_ms=entry.exec_ms,
        queue_ms=entry.queue_ms,
        exit_reason=entry.exit_reason,
        has_key=entry.has_key,
    )


def _fail_counts(cluster: Cluster, primitive_resources: list[Resource]) -> list[FailCount]:
    found = []
    for node in cluster.nodes:
        for leaf in primitive_resources if node.has_failures else ():
            cluster.notes.current_subject = leaf.outermost_parent()
            fails = fail_count(cluster, node, leaf)
            if fails.count:
                found.append(FailCount(leaf.id, node.name, fails.count, leaf.ban_after_failures, fails.last_s))
    cluster.notes.current_subject = None
    return found


def summarize_transition(cluster: Cluster) -> tuple[Change, ...]:
    """Return the transition summary: fencing and shutdowns first, then the changes of each resource."""
    changes: list[Change] = []
    for op in reversed(cluster.actions):
        if op.rsc is not None or op.flags & OPTIONAL or op.node is None:
            continue
        if op.task == "do_shutdown":
            changes.append(Change("Shutdown", _node_name_with_vm_or_container(op.node), "", op.reason))
        elif op.task == "stonith":
            changes.append(
                Change.for_node_fencing(op.meta["stonith_action"], _node_name_with_vm_or_container(op.node), op.reason)
            )
    for rsc in cluster.resources:
        for leaf in _iter_primitives(rsc):
            _append_resource_changes(leaf, changes)
    return tuple(changes)


def _node_name_with_vm_or_container(node: Node) -> str:
    return node.name if node.launcher is None else f"{node.name} (resource: {node.launcher.id})"


def _iter_primitives(rsc: Resource) -> Iterator[Resource]:
    """Yield the primitives of a resource. A bundle's primitives are yielded replica by replica."""
    if rsc.replicas is None:
        yield from primitives(rsc)
        return
    for replica in rsc.replicas.all:
        yield from replica.implicit_resources if replica.child is None else (*replica.implicit_resources, replica.child)


def _append_resource_changes(rsc: Resource, changes: list[Change]) -> None:
    current = None
    if rsc.active_nodes:
        current = current_node(rsc)
        if rsc.role == Role.STOPPED:
            # The resource is still active although its history gives the role Stopped, so show it as Started.
            rsc.role = Role.STARTED
    if (current is None and rsc.removed) or not rsc.managed or (current is None and rsc.assigned is None):
        return
    _ResourceChangeSummarizer(rsc, current, rsc.assigned, changes).write()


def _format_nodes_and_roles(nodes_and_roles: tuple[tuple[str, str], ...]) -> str:
    """Format the nodes and roles of a change, for example as `a`, `a -> b`, `Role -> Role a` or `Role a -> Role b`."""
    words = [word for _, word in nodes_and_roles]
    if len(words) == 4:
        return f"{words[0]} {words[1]} -> {words[2]} {words[3]}"
    if len(words) == 3:
        return f"{words[0]} -> {words[1]} {words[2]}"
    return (" -> " if nodes_and_roles[-1][0] == "dest" else " ").join(words)


class _ResourceChangeSummarizer:
    """Writes the "Transition Summary" entry for one primitive, like `rsc-action` in Pacemaker's lib/pacemaker/pcmk_output.c."""

    def __init__(self, rsc: Resource, current: Node | None, target: Node | None, changes: list[Change]) -> None:
        self.rsc, self.current, self.target, self.changes = rsc, current, target, changes
        self.start = self._find_action("start", target)
        runnable = self.start is not None and self.start.flags & RUNNABLE
        self.stop = self._find_action("stop", current if runnable else None)
        if self.stop is None and rsc.stop_unexpected:
            self.stop = self._find_action("stop", None)
        self.promote = self._find_action("promote", target)
        self.demote = self._find_action("demote", target)
        self.moving = current is not None and target is not None and current is not target

    def _find_action(self, task: str, node: Node | None) -> Op | None:
        found = find_actions(self.rsc, task, node)
        return found[0] if found else None

    def _add_change(self, verb: str, origin: Node | None, target: Node | None, op: Op | None, source: Op | None = None) -> None:
        if op is None:
            return
        source = source or op
        runnable = bool(op.flags & RUNNABLE)
        if source.reason:
            reason = f"due to {source.reason}" + ("" if runnable else " (blocked)")
        else:
            reason = "" if runnable else "blocked"
        places = self._nodes_and_roles(origin, target)
        self.changes.append(
            Change(verb, self.rsc.id, _format_nodes_and_roles(places), reason, places, source.reason, not runnable)
        )

    def _nodes_and_roles(self, origin: Node | None, target: Node | None) -> tuple[tuple[str, str], ...]:
        """Return the nodes and roles to show in a resource's "Transition Summary" line.

        Each is a pair of Pacemaker's XML attribute name and its value, for example ("dest", "node2").
        """
        rsc = self.rsc
        needs_role = rsc.role > Role.STARTED or rsc.next_role > Role.UNPROMOTED
        now, then = ("role", ROLE_TEXT[rsc.role]), ("next-role", ROLE_TEXT[rsc.next_role])
        if origin is None or target is None:
            node = origin or target
            assert node is not None
            if not needs_role:
                return (("node", node.name),)
            return (now, then, ("dest", node.name)) if origin is None else (now, ("node", node.name))
        source, dest = ("source", origin.name), ("dest", target.name)
        if rsc.role == rsc.next_role:
            moved = (source,) if origin is target else (source, dest)
            if not needs_role:
                return moved
            return (now, *moved) if origin is target else (*moved, now)
        return (now, then, source) if origin is target else (now, source, then, dest)

    def write(self) -> None:
        """Append the summary line for this resource, if anything about it changes."""
        if self.rsc.role == self.rsc.next_role:
            if self.target is not None:
                self._summarize_unchanged_role()
            return

        rsc, start, stop = self.rsc, self.start, self.stop
        unstartable = start is not None and not start.flags & RUNNABLE
        if stop is not None and (rsc.next_role == Role.STOPPED or unstartable):
            self._add_stop_changes()
        elif stop is not None and rsc.failed and rsc.stop_if_failed:
            self._add_change("Recover", self.current, self.target, stop, start)
        elif self.moving:
            self._add_change("Move", self.current, self.target, stop)
        elif rsc.reload:
            self._add_change("Reload", self.current, self.target, start)
        elif stop is not None and not stop.flags & OPTIONAL:
            self._add_change("Restart", self.current, self.target, start)
        elif rsc.role == Role.PROMOTED:
            self._add_change("Demote", self.current, self.target, self.demote)
        elif rsc.next_role == Role.PROMOTED:
            self._add_change("Promote", self.current, self.target, self.promote)
        elif rsc.role == Role.STOPPED and rsc.next_role > Role.STOPPED:
            self._add_change("Start", self.current, self.target, start)

    def _add_stop_changes(self) -> None:
        for node in self.rsc.active_nodes:
            op = self._find_action("stop", node)
            reason = op if op is not None and op.reason else self.start
            self._add_change("Stop", node, None, op, reason)

    def _summarize_unchanged_role(self) -> None:
        rsc, start, stop = self.rsc, self.start, self.stop
        migrate = self._find_action("migrate_from", self.target)
        if migrate is not None and self.current is not None and migrate.flags & RUNNABLE:
            self._add_change("Migrate", self.current, self.target, start)
        elif rsc.reload:
            self._add_change("Reload", self.current, self.target, start)
        elif start is None or start.flags & OPTIONAL:
            demote, promote = self.demote, self.promote
            if demote is not None and promote is not None and not (demote.flags | promote.flags) & OPTIONAL:
                self._add_change("Re-promote", self.current, self.target, promote, demote)
        elif not start.flags & RUNNABLE:
            self._add_change("Stop", self.current, None, stop, start if stop is None or not stop.reason else stop)
        elif self.moving:
            self._add_change("Recover" if rsc.failed else "Move", self.current, self.target, stop)
        elif rsc.failed:
            self._add_change("Recover", self.current, None, stop)
        else:
            self._add_change("Restart", self.current, self.target, start)
