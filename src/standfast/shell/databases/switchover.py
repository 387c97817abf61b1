"""`crm database switchover` makes a replica the primary, and the primary a replica.

The switchover uses a location constraint, which it removes at once. The constraint also expires, in case this process is killed.
"""

from __future__ import annotations

import contextlib
import signal
from collections.abc import Iterator
from typing import TYPE_CHECKING

from standfast.base.iso8601_dates import format_time
from standfast.base.quoting import quoted
from standfast.base.report import Refused, error
from standfast.crm_language.configuration import Configuration
from standfast.crm_language.move_constraints import PREFER, MoveOrBanRequest
from standfast.diagnosis.drill_schedule import drill_constraint_expiries
from standfast.diagnosis.failover_drill import obstacle_to_lasting_move
from standfast.shell.databases.database_status import (
    Database,
    DatabaseStatus,
    read_status,
    remove_constraint,
    require_primary,
    wait_for_status,
)
from standfast.shell.why_and_what_if import current_scheduler_input

if TYPE_CHECKING:
    from standfast.shell.command_context import CommandContext

CONSTRAINT_ID_PREFIX = "switchover-"
SYNC_WAIT_S = 15.0
"""How long to wait for a replica that is not in sync at the start. The agents look at their replicas every few seconds."""
MOVE_TIMEOUT_S = 600
"""This exceeds the sum of the scripts' timeouts for a demotion, a promotion and their notifications in any ordinary case."""
FOLLOW_TIMEOUT_S = 120.0


def switch_over(session: CommandContext, database: Database, target: str, *, is_agreed: bool) -> bool:
    """Move the primary to `target`, or to any replica that is in sync. Return False if the user declines."""
    old = require_primary(database, read_status(session, database))
    if target == old:
        session.output.write(f"{target} is the primary of {database.id} already.")
        return True
    target = checked_target(session, database, target)
    if not is_agreed:
        question = f"Move the primary of {database.id} from {old} to {target}, and disconnect its clients"
        if not session.output.require_confirmation(question, "database", "add --yes"):
            return False
        checked_target(session, database, target)

    session.output.progress(f"Moving the primary of {database.id} from {old} to {target}")
    with passing_constraint(session, database, target):
        status = wait_for_status(session, database, lambda now: now.primary == target or target not in now.online, MOVE_TIMEOUT_S)
        if target not in status.online:
            what = f"{target} was lost during the switchover"
            why = f"{status.primary} is the primary" if status.primary else f"{database.id} has no primary at the moment"
            raise Refused(error("database.not-moved", what, why, f"crm database status {quoted(database.id)}"))
    if status.primary != target:
        raise Refused(error("database.not-moved", f"{target} has not become the primary", "", "crm doctor"))
    session.output.write(f"{target} is the primary.")

    # With more than two servers, another replica may become the one that is in sync.
    def has_followed(now: DatabaseStatus) -> bool:
        return (old in now.running and bool(now.ready_replicas)) or not {old, target} <= now.online

    status = wait_for_status(session, database, has_followed, FOLLOW_TIMEOUT_S)
    if target not in status.online:
        raise Refused(error("database.no-primary", f"{target} was lost after the switchover", "", "crm doctor"))
    if old not in status.running or not status.ready_replicas:
        raise Refused(error("database.no-replica", f"{old} does not follow {target}", "", "crm doctor"))
    session.output.write(f"{status.ready_replicas[0]} follows it, and could take over.")
    return True


def checked_target(session: CommandContext, database: Database, wanted: str) -> str:
    """Return the node to promote. Raise Refused unless its replica is in sync, and would stay the primary."""

    def candidates(status: DatabaseStatus) -> list[str]:
        return [node for node in status.ready_replicas if wanted in ("", node)]

    def is_decided(status: DatabaseStatus) -> bool:
        return bool(candidates(status)) or not status.running - {status.primary} or wanted not in ("", *status.running)

    status = wait_for_status(session, database, is_decided, SYNC_WAIT_S)
    require_primary(database, status)
    if not candidates(status):
        what = (
            f"{wanted} has no replica of {database.id} that is in sync" if wanted else f"no replica of {database.id} is in sync"
        )
        raise Refused(error("database.behind", what, "nothing was changed", "crm doctor"))
    target, question = candidates(status)[0], current_scheduler_input(session)
    if any(end_s > question.now_s for end_s in drill_constraint_expiries(question.root).values()):
        raise Refused(error("database.busy", "a drill is in progress", "nothing was changed"))
    if obstacle := obstacle_to_lasting_move(question, database.clone_id, target):
        remedy = f"crm resource why {quoted(database.id)}; crm resource clear RSC ends an earlier move"
        raise Refused(error("database.held", f"the primary of {database.id} cannot move to {target}", obstacle, remedy))
    return target


@contextlib.contextmanager
def passing_constraint(session: CommandContext, database: Database, node: str, *, is_ban: bool = False) -> Iterator[None]:
    """Prefer `node` for the primary, or ban its server, until the block ends, even if the move cuts off the terminal."""
    until = format_time(int(session.now_s()) + MOVE_TIMEOUT_S)
    (constraint,) = MoveOrBanRequest(database.clone_id, *(("", node) if is_ban else (node, "")), until=until).constraints()
    for part in constraint.iter():
        part.set("id", CONSTRAINT_ID_PREFIX + part.get("id", "").removeprefix(PREFER).removeprefix("cli-"))

    def add(configuration: Configuration) -> None:
        remove_constraint(configuration, constraint.get("id", ""))
        configuration.section("constraints").append(constraint)

    handlers = {number: signal.signal(number, signal.default_int_handler) for number in (signal.SIGHUP, signal.SIGTERM)}
    try:
        session.change(add)
        yield
        session.cluster.wait(MOVE_TIMEOUT_S)  # A change now would delay the address, which moves last.
    finally:
        session.change(lambda configuration: remove_constraint(configuration, constraint.get("id", "")))
        for number, handler in handlers.items():
            signal.signal(number, handler)
