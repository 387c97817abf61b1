"""The crm_resource commands --move, --ban and --clear, with Pacemaker's messages and exit codes.

Does not own: which constraints a move needs (crm_language/move_constraints.py).
"""

from __future__ import annotations

import time
from typing import TYPE_CHECKING

from lxml import etree

from standfast.base.cluster_status import ResourceStatus
from standfast.base.exit_codes import EXIT_EXISTS, EXIT_MULTIPLE_MATCHES, EXIT_USAGE, refusal
from standfast.base.iso8601_dates import parse_date
from standfast.base.report import Refused, error
from standfast.cli.manager_client import ManagerClient, make_delete_operation, make_modify_operation
from standfast.compat.xml_text import xpath_literal
from standfast.crm_language import move_constraints as constraints
from standfast.crm_language.move_constraints import MoveOrBanConstraint, MoveOrBanRequest, end_of_lifetime
from standfast.tools.pacemaker.crm_resource_request import CrmResourceInvocation, active_node_names, flatten_resources

if TYPE_CHECKING:
    from standfast.cli.manager_client import Operation

_LOCATIONS_XPATH = "/cib/configuration/constraints/rsc_location"


def existing_move_and_ban_constraints(manager: ManagerClient) -> list[MoveOrBanConstraint]:
    """Return all location constraints that earlier moves and bans created."""
    xml = manager.query_xml_by_xpath("/cib/configuration/constraints")
    return constraints.move_and_ban_constraints(etree.fromstring(xml.encode()) if xml else None)


# ---- Commands ----


def move(asked: CrmResourceInvocation) -> int:
    """Move a resource to the -N node, or away from its current node. Raise Refused (exit code 108) if it is already there."""
    node, resource = asked.node(), asked.resource(may_be_instance=False)
    if not node:
        return ban(asked)

    role = "Promoted" if "promoted" in asked.options else "Started"
    if role == "Promoted" and not _is_promotable(asked, resource):
        asked.output.say_unless_quiet(f"Ignoring --promoted option: {asked.name} is not promotable\n")
        role = "Started"

    left = constraints.nodes_to_move_away_from(_promoted_flag_by_active_node(resource), role)
    if len(left) > 1 and resource.kind != "clone":
        what = f"{asked.name} is active on {len(left)} nodes"
        raise refusal("crm_resource.several", what, "", "--ban says where it must not be", exit_code=EXIT_MULTIPLE_MATCHES)
    if left == [node] and not asked.is_forced:
        what, why = "Error performing operation: Requested item already exists", f"{asked.name} is active on {node}"
        report = error("crm_resource.already", what, why, "--force makes it stay there")
        raise Refused(report, exit_code=EXIT_EXISTS)

    until = _lifetime_end(asked)
    return _write_constraints(
        asked, constraints.build_move_request(asked.name, node, left, is_forced=asked.is_forced, until=until, role=role)
    )


def ban(invocation: CrmResourceInvocation) -> int:
    """Ban a resource from the node given with -N, or else from the node where it runs.

    Without -N, raise Refused (exit code 64) unless the resource runs on exactly one node.
    """
    node, resource = invocation.node(), invocation.resource(may_be_instance=False)
    places = _promoted_flag_by_active_node(resource)
    nodes = [node] if node else constraints.nodes_to_move_away_from(places)
    if len(nodes) != 1:
        what = f"Resource '{invocation.name}' not moved: active in {len(places)} locations"
        raise refusal("crm_resource.node", what, "", "specify a node: -N NODE", exit_code=EXIT_USAGE)

    role = "Promoted" if "promoted" in invocation.options else "Started"
    return _write_constraints(
        invocation, MoveOrBanRequest(invocation.name, off=nodes[0], until=_lifetime_end(invocation), role=role)
    )


def clear(asked: CrmResourceInvocation) -> int:
    """Remove a resource's move and ban constraints, optionally for one node. With --expired, remove only the expired ones."""
    is_expired = "expired" in asked.options
    if not is_expired or asked.name:
        asked.resource(may_be_instance=False)
    node = asked.node()

    found = [item for item in existing_move_and_ban_constraints(asked.manager) if not is_expired or _has_expired(item)]
    removed = constraints.constraint_ids_to_clear(found, asked.name, node, is_forced=asked.is_forced)
    if removed:
        asked.manager.apply(*map(_delete_constraint_operation, removed))
    for name in sorted(removed):
        asked.output.say_unless_quiet(f"Removing constraint: {name}\n")
    return 0


# ---- Constraints ----


def _promoted_flag_by_active_node(resource: ResourceStatus) -> dict[str, bool]:
    """Return {node name: is promoted there} for each node on which the resource, or one of its members, is active."""
    places = dict.fromkeys(active_node_names(resource), False)
    for leaf in flatten_resources((resource,)):
        places |= dict.fromkeys(leaf.nodes if leaf.role in {"Promoted", "Master"} else (), True)
    return places


def _is_promotable(invocation: CrmResourceInvocation, resource: ResourceStatus) -> bool:
    from standfast.compat.status_text_resources import is_promotable

    top = next((top for top in invocation.cluster_state.resources if resource in flatten_resources((top,))), resource)
    return is_promotable(top)


def _has_expired(constraint: MoveOrBanConstraint) -> bool:
    end_s = parse_date(constraint.end)  # None if there is no end date, or it cannot be parsed
    return end_s is not None and end_s < time.time()


def _write_constraints(invocation: CrmResourceInvocation, placement: MoveOrBanRequest) -> int:
    """Write the constraints for a move or ban, replacing the earlier ones that they supersede."""
    made = placement.constraints()
    for constraint in made:
        if placement.until:
            invocation.output.say_unless_quiet(f"Migration will take effect until: {placement.until}\n")
        if constraint.get("id") == constraints.ban_constraint_id(placement.resource, placement.off):
            _warn_of_ban(invocation, placement)

    removals = map(
        _delete_constraint_operation, placement.superseded_constraint_ids(existing_move_and_ban_constraints(invocation.manager))
    )
    additions = (make_modify_operation("constraints", etree.tostring(constraint, encoding="unicode")) for constraint in made)
    invocation.manager.apply(*removals, *additions)
    return 0


def _warn_of_ban(invocation: CrmResourceInvocation, placement: MoveOrBanRequest) -> None:
    name, node = placement.resource, placement.off
    what = "being promoted" if placement.role == "Promoted" else "running"
    invocation.output.say_unless_quiet(
        f"WARNING: Creating rsc_location constraint '{constraints.ban_constraint_id(name, node)}' "
        "with a score of -INFINITY for resource "
        f"{name} on {node}.\n\tThis will prevent {name} from {what} on {node} until "
        "the constraint is removed using the clear option or by editing the CIB with an appropriate tool.\n"
        f"\tThis will be the case even if {node} is the last node in the cluster\n"
    )


def _delete_constraint_operation(constraint_id: str) -> Operation:
    return make_delete_operation(f"{_LOCATIONS_XPATH}[@id={xpath_literal(constraint_id)}]")


def _lifetime_end(invocation: CrmResourceInvocation) -> str:
    """Return the date at which --lifetime ends, or "" if it was not given. Raise Refused (exit code 64) if it is invalid."""
    lifetime = invocation.options.value("lifetime")
    return end_of_lifetime(lifetime, int(time.time())) if lifetime else ""
