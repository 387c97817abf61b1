"""Unpacks rsc_ticket constraints, which restrict resources to the site that holds a ticket, and applies their loss-policy."""

from __future__ import annotations

from lxml import etree

from standfast.base.cib_values import INFINITY
from standfast.base.report import error
from standfast.scheduler.actions.action_table import fence_node
from standfast.scheduler.cluster_model import Cluster, Resource, primitives
from standfast.scheduler.cluster_options import Role
from standfast.scheduler.constraints.resource_references import (
    _iter_set_members,
    expand_tags,
    find_constraint_resource,
    parse_constraint_role,
    report_constraint_error,
    report_missing_resource,
)
from standfast.scheduler.flags_and_policies import Ticket, TicketDependency
from standfast.scheduler.placement.score_changes import add_location_score

LOSS_POLICIES = ("stop", "demote", "fence", "freeze")


def unpack_ticket(cluster: Cluster, constraint: etree._Element) -> None:
    """Unpack one rsc_ticket constraint for a resource, a tag or resource sets."""
    ticket_id = constraint.get("ticket")
    if not ticket_id:
        report_constraint_error(cluster, constraint, f"Ignoring constraint '{constraint.get('id')}' without ticket")
        return

    ticket = cluster.tickets.setdefault(ticket_id, Ticket(ticket_id))
    expanded = expand_tags(cluster, constraint, {"rsc": "rsc-role"})
    if expanded is None:
        return

    for resource_set, member in _iter_set_members(cluster, expanded):
        _add_ticket_dependency(cluster, constraint, member, ticket, resource_set.get("role"))
    if expanded.find("resource_set") is not None:
        return

    name = constraint.get("rsc")
    if name is None:
        report_constraint_error(cluster, constraint, f"Ignoring constraint '{constraint.get('id')}' without resource")
    elif (rsc := find_constraint_resource(cluster, name)) is None:
        report_missing_resource(cluster, constraint, name)
    else:
        _add_ticket_dependency(cluster, constraint, rsc, ticket, constraint.get("rsc-role"))


def _add_ticket_dependency(
    cluster: Cluster, constraint: etree._Element, rsc: Resource, ticket: Ticket, role_text: str | None
) -> None:
    role = parse_constraint_role(role_text)
    if role is None:
        report_constraint_error(cluster, constraint, f"Ignoring constraint {constraint.get('id')}: Invalid role '{role_text}'")
        return
    policy = (constraint.get("loss-policy") or "").lower()
    if policy == "fence" and not cluster.fencing_enabled:
        what = f"Resetting 'loss-policy' for ticket '{ticket.id}' to 'stop' because fencing is not configured"
        cluster.add_report(error("scheduler.ticket", what, where=constraint.get("id") or ""))
        policy = "stop"
    if policy not in LOSS_POLICIES:
        policy = "demote" if role == Role.PROMOTED else "stop"
    made = TicketDependency(ticket, policy, role)
    rsc.tickets.append(made)
    if not ticket.granted or ticket.standby:
        for leaf in primitives(rsc):
            _apply_loss_policy(cluster, leaf, made)


def _apply_loss_policy(cluster: Cluster, rsc: Resource, dependency: TicketDependency) -> None:
    """Apply the loss-policy to a primitive whose ticket is revoked or on standby."""
    strict = dependency.role != Role.PROMOTED or dependency.policy == "stop"
    if dependency.ticket.granted:
        if strict:
            add_location_score(cluster, rsc, None, -INFINITY, "__ticket_standby__")
    elif not rsc.active_nodes:
        if strict:
            add_location_score(cluster, rsc, None, -INFINITY, "__no_ticket__")
    elif dependency.policy == "stop" or (dependency.policy == "demote" and dependency.role != Role.PROMOTED):
        add_location_score(cluster, rsc, None, -INFINITY, "__loss_of_ticket__")
    elif dependency.policy in ("fence", "freeze") and dependency.role in (Role.UNKNOWN, rsc.role):
        if dependency.policy == "freeze":
            rsc.managed = False
            rsc.blocked = True
            return
        add_location_score(cluster, rsc, None, -INFINITY, "__loss_of_ticket__")
        for node in rsc.active_nodes:
            fence_node(cluster, node, "deadman ticket was lost")


def ban_clone_without_promotion_ticket(cluster: Cluster, clone: Resource) -> None:
    """Prevent promotion of a clone if a ticket required for its Promoted role is revoked or on standby."""
    for need in clone.tickets:
        if need.role == Role.PROMOTED and (not need.ticket.granted or need.ticket.standby):
            add_location_score(cluster, clone, None, -INFINITY, "__stateful_without_ticket__")
