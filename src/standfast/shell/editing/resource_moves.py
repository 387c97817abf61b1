"""Implements `crm resource move`, `ban` and `clear`. Each makes one change to the live configuration and reports the
constraints involved. Does not own: which constraints a move needs (crm_language/move_constraints.py).
"""

from __future__ import annotations

from collections.abc import Sequence
from copy import deepcopy
from typing import TYPE_CHECKING, NamedTuple

from standfast.base.health_ties import HEALTHY_HOST_SCORE
from standfast.base.quoting import quoted
from standfast.base.report import Refused, error
from standfast.crm_language import move_constraints as constraints
from standfast.crm_language.configuration import Configuration, outermost_container
from standfast.crm_language.move_constraints import MoveOrBanRequest, end_of_lifetime, is_lifetime
from standfast.shell.command_table import split_flags, usage_error
from standfast.shell.editing.configuration_attributes import require_node_name
from standfast.shell.editing.configuration_attributes import require_resource as find_resource

if TYPE_CHECKING:
    from standfast.shell.command_context import CommandContext

PROMOTED_ROLE = "promoted"


class _MoveArguments(NamedTuple):
    """The parsed arguments `RSC [NODE] [LIFETIME] [force]` of a move or ban.

    `typed` is the resource name that the user gave. `resource` is the id that the constraint will refer to.
    """

    typed: str
    resource: str
    node: str
    until: str
    is_forced: bool


def move(session: CommandContext, words: Sequence[str], usage: str) -> bool:
    """Move a resource to a node, or away from its current node if none is named. Explain how to remove the constraint."""
    configuration = session.cluster.configuration()
    wish = _parse_arguments(session, configuration, words, usage)
    left = constraints.nodes_to_move_away_from(session.cluster.promotion_by_active_node(wish.resource))
    if not wish.node:
        return _confirm_move_by_ban(session, wish, left) and _ban_from_nodes(session, wish, left)

    if left == [wish.node] and not wish.is_forced and not _replaces_earlier_move(configuration, wish):
        why = f"{wish.resource} is running on {wish.node}"
        raise Refused(
            error("shell.there-already", "Requested item already exists", why, f"crm resource locate {quoted(wish.resource)}")
        )

    placement = constraints.build_move_request(wish.resource, wish.node, left, is_forced=wish.is_forced, until=wish.until)
    _warn_if_target_unavailable(session, wish)
    _warn_if_held_in_place(session, wish)
    done = _write_constraints(session, placement)
    _warn_if_move_yields_to_health(session, configuration)
    return done and _report_move_result(session, wish.resource, wish.node)


def ban(session: CommandContext, words: Sequence[str], usage: str) -> bool:
    wish = _parse_arguments(session, session.cluster.configuration(), words, usage)
    return _ban_from_nodes(
        session,
        wish,
        [wish.node]
        if wish.node
        else constraints.nodes_to_move_away_from(session.cluster.promotion_by_active_node(wish.resource)),
    )


def clear_move_constraints(session: CommandContext, words: Sequence[str], usage: str) -> bool:
    """Remove the constraints that `move` and `ban` created for a resource. It is not an error if there are none."""
    if not 1 <= len(words) <= 2:
        raise usage_error(usage)
    configuration = session.cluster.configuration()
    names = dict.fromkeys((resource_id_to_constrain(configuration, words[0]), words[0]))
    node = require_node_name(configuration, words[1]) if len(words) == 2 else ""
    gone: list[str] = []

    def alter(document: Configuration) -> None:
        found = constraints.move_and_ban_constraints(document.section("constraints"))
        gone[:] = [ident for name in names for ident in constraints.constraint_ids_to_clear(found, name, node)]
        _remove_constraints(document, gone)

    done = session.change(alter, shows_progress=True)
    if gone:
        session.output.info(f"Removed migration constraints for {words[0]}: {', '.join(gone)}")
    else:
        session.output.info(f"there were no migration constraints for {words[0]}")
    return done


def resource_id_to_constrain(configuration: Configuration, name: str) -> str:
    """Return the id that a constraint must name to move the resource `name`.

    That is the id of the enclosing clone or bundle if there is one, and otherwise the resource's own id. Raise Refused (exit
    code 105) if the resource does not exist.
    """
    element = find_resource(configuration, name)
    outer = outermost_container(element)
    return (outer if outer.tag in ("clone", "master", "bundle") else element).get("id") or name


def _parse_arguments(session: CommandContext, configuration: Configuration, words: Sequence[str], usage: str) -> _MoveArguments:
    words, is_forced = split_flags(words, "force", "--force")
    if not 1 <= len(words) <= 3:
        raise usage_error(usage, "Expected a resource" if not words else "")

    typed, *rest = words
    resource = resource_id_to_constrain(configuration, typed)
    lifetime = rest.pop() if rest and is_lifetime(rest[-1]) and rest[-1] not in configuration.node_names() else ""
    if len(rest) > 1:
        raise usage_error(usage, f"{rest[1]!r} is not a lifetime such as PT5M")
    node = require_node_name(configuration, rest[0]) if rest else ""

    until = end_of_lifetime(lifetime, int(session.now_s()), may_be_date=True) if lifetime else ""
    if until:
        session.output.write(f"Migration will take effect until: {until}")
    return _MoveArguments(typed, resource, node, until, is_forced or session.options.is_forced)


def _warn_if_target_unavailable(session: CommandContext, arguments: _MoveArguments) -> None:
    """Warn if the target node of a move is offline or in standby.

    The move's constraint stays in place, so the resource would move unexpectedly when that node returns.
    """
    nodes = session.cluster.status()["situation"]["nodes"]
    node = next((node for node in nodes if node["name"] == arguments.node), None)
    if node is None or (node["online"] and not node["standby"]):
        return
    state = "in standby" if node["online"] else "offline"
    session.output.warn(
        f"{arguments.node} is {state}: {arguments.resource} moves there once it is back. "
        f"crm resource clear {arguments.typed} undoes that"
    )


def _warn_if_held_in_place(session: CommandContext, arguments: _MoveArguments) -> None:
    """Warn if the cluster may not stop a part of the resource, because that part is blocked or unmanaged.

    The constraint stays in place, so the resource would move unexpectedly after the cleanup or the maintenance.
    """
    if held := session.cluster.running_unmanaged_parts(arguments.resource):
        session.output.warn(
            f"{held[0]} is blocked or unmanaged, and moves only once that has ended (crm resource why {quoted(held[0])}). "
            f"crm resource clear {quoted(arguments.typed)} undoes the move"
        )


def _warn_if_move_yields_to_health(session: CommandContext, configuration: Configuration) -> None:
    if configuration.section("constraints").xpath(".//@score=$score", score=str(HEALTHY_HOST_SCORE)):
        # These modules load the scheduler, which is slow.
        from standfast.diagnosis.suspended_moves import suspended_moves
        from standfast.shell.why_and_what_if import current_scheduler_input

        session.output.print_reports(suspended_moves(current_scheduler_input(session)))


def _replaces_earlier_move(configuration: Configuration, arguments: _MoveArguments) -> bool:
    """Return True if this move would change the constraint that an earlier `crm resource move` left behind.

    That is the case if the earlier constraint names another node or has an expiry time. A move to the resource's current node
    is then accepted.
    """
    found = constraints.move_and_ban_constraints(configuration.section("constraints"))
    return any(
        item.is_move and item.is_for_resource(arguments.resource) and (item.node != arguments.node or item.end) for item in found
    )


def _confirm_move_by_ban(session: CommandContext, arguments: _MoveArguments, nodes: Sequence[str]) -> bool:
    """Return True if a move without a target may ban the resource. Only a person at a terminal is asked: crmsh would refuse."""
    if arguments.is_forced or len(nodes) != 1 or not session.output.is_interactive:
        return True
    end = arguments.until or f"crm resource clear {quoted(arguments.typed)}"
    if session.output.ask(f"No node is named. Ban {arguments.resource} from {nodes[0]} until {end}"):
        return True
    session.output.info(f"nothing was changed; to move it to a node: crm resource move {quoted(arguments.typed)} NODE")
    return False


def _ban_from_nodes(session: CommandContext, arguments: _MoveArguments, nodes: Sequence[str]) -> bool:
    if len(nodes) != 1:
        what = f"Resource '{arguments.typed}' not moved: active in {len(nodes)} locations."
        raise Refused(error("shell.no-place", what, "", f"name a node: crm resource ban {quoted(arguments.typed)} NODE"))
    _warn_if_held_in_place(session, arguments)
    done = _write_constraints(session, MoveOrBanRequest(arguments.resource, off=nodes[0], until=arguments.until))
    if done and session.should_wait(shows_progress=True):
        role, found = _current_role_and_nodes(session, arguments.resource)
        if found:  # Print where the resource runs now. If it runs nowhere, an error has already been printed.
            session.output.info(f"{arguments.resource} is {role} on {', '.join(found)}")
    return done


def _write_constraints(session: CommandContext, request: MoveOrBanRequest) -> bool:
    """Write the constraints for a move or ban, and tell the user how long they last and how to remove them."""
    name, off = request.resource, request.off
    if off:
        session.output.warn(
            f"Creating rsc_location constraint '{constraints.ban_constraint_id(name, off)}' with a score of -INFINITY"
            f" for resource {name} on {off}.\n"
            f"\tThis will prevent {name} from running on {off} until the constraint is removed using the clear option"
            " or by editing the CIB with an appropriate tool\n"
            f"\tThis will be the case even if {off} is the last node in the cluster"
        )
    made = request.constraints()

    ran = session.cluster.running_resource_ids() if session.should_wait(shows_progress=True) else frozenset()

    def alter(document: Configuration) -> None:
        section = document.section("constraints")
        found = constraints.move_and_ban_constraints(section)
        _remove_constraints(document, request.superseded_constraint_ids(found))
        section.extend(deepcopy(made))

    done = session.change(alter, shows_progress=True)
    session.output.info(f"{'Move' if request.to else 'Ban'} constraint created for {name} to {request.to or off}")
    stays = f"holds until {request.until}" if request.until else "stays until it is removed"
    for constraint in made:
        session.output.info(
            f"the constraint {constraint.get('id')} {stays}. Use `crm resource clear {quoted(name)}` to remove this constraint"
        )
    return _check_resources_running_again(session, name, ran) and done


def _check_resources_running_again(session: CommandContext, moved_resource: str, previously_running: frozenset[str]) -> bool:
    """Return True if all resources that ran before the move run again. Otherwise, report the stopped ones as an error."""
    lost = sorted(previously_running - session.cluster.running_resource_ids()) if previously_running else []
    if not lost:
        return True
    what = f"{', '.join(lost)} ran before, and {'do' if len(lost) > 1 else 'does'} not run now"
    remedy = f"crm resource clear {quoted(moved_resource)} lets it go back; crm resource why {quoted(lost[0])}"
    session.output.say(error("shell.stopped-by-move", what, "", remedy))
    return False


def _remove_constraints(configuration: Configuration, ids: Sequence[str]) -> None:
    section = configuration.section("constraints")
    for element in [element for element in section if element.get("id") in ids]:
        section.remove(element)


def _report_move_result(session: CommandContext, resource: str, node: str) -> bool:
    """Report where the resource runs (or is promoted) after a move, and return False if that is not the target node.

    Return True without checking if the shell did not wait for the move.
    """
    if not session.should_wait(shows_progress=True):
        return True
    role, nodes = _current_role_and_nodes(session, resource)
    if node in nodes:
        session.output.info(f"{resource} is {role} on {node}")
        return True
    where = f"it is {f'{role} ' if role == PROMOTED_ROLE else ''}on {', '.join(nodes)}" if nodes else "it is not running"
    session.output.say(error("shell.not-moved", f"{resource} did not move to {node}", where, "crm status; crm resource scores"))
    return False


def _current_role_and_nodes(session: CommandContext, resource: str) -> tuple[str, list[str]]:
    """Return the resource's role and nodes: its promoted instances if there are any, otherwise its running instances."""
    places = session.cluster.promotion_by_active_node(resource)
    promoted = [node for node, is_promoted in places.items() if is_promoted]
    return (PROMOTED_ROLE, promoted) if promoted else ("running", list(places))
