"""Stops running resources in their order before a commit deletes them. crm_language/unfinished_apply.py makes that undoable."""

from __future__ import annotations

import contextlib
from collections.abc import Collection, Iterator, Sequence
from dataclasses import replace

from standfast.base.report import Refused, error
from standfast.crm_language.configuration import Configuration
from standfast.crm_language.configuration_changes import merge
from standfast.crm_language.declaration_plan import abridged_list
from standfast.crm_language.unfinished_apply import begin_stop, undo_stop, unfinished_apply
from standfast.crm_language.untie_resources import stoppable_before_deletion
from standfast.diagnosis.explain.what_if import places_without_stickiness
from standfast.shell.command_context import CommandContext
from standfast.shell.editing.configure_session import EditState
from standfast.shell.why_and_what_if import current_scheduler_input


def resources_to_stop(session: CommandContext, present: Configuration, deleted: Collection[str]) -> list[str]:
    """Return the primitives to stop before those in `deleted` are deleted, or [] if none of them is running."""
    if not deleted or session.options.is_rehearsal:
        return []
    running = session.cluster.running_managed_resources() - session.cluster.running_unmanaged_resources()
    settled, earlier = present.copy(), unfinished_apply(present)
    undo_stop(settled)
    stoppable = stoppable_before_deletion(settled, deleted.__contains__)
    if running.isdisjoint(stoppable):
        return []
    # The new stop replaces that of an interrupted command, whose resources must not start again in between.
    affected = running.union(earlier.resources if earlier else ())
    return [name for name in stoppable if name in affected]


@contextlib.contextmanager
def stopped_in_order(session: CommandContext, stopping: Sequence[str]) -> Iterator[None]:
    """Stop the resources that the `with` block deletes. Start them again if it fails, or if the user presses Ctrl-C.

    The cluster would stop deleted resources by itself, but all at once, because their groups and constraints are gone too.
    A file system could then be unmounted under its database. Raise Refused if a resource does not stop.
    """
    if not stopping:
        yield
        return
    node = session.cluster.status()["local_node"]
    staying = [each for each in places_without_stickiness(current_scheduler_input(session)).items() if each[0] not in stopping]

    def stop(configuration: Configuration) -> None:
        undo_stop(configuration)
        begin_stop(configuration, stopping, node, staying)

    try:
        session.change(stop)
        session.cluster.wait()
        left = sorted(session.cluster.running_resource_ids().intersection(stopping))
        if not left:
            yield
    except (KeyboardInterrupt, Refused):
        with contextlib.suppress(Refused):  # If the cluster cannot be reached, the next apply undoes the stop.
            if unfinished_apply(session.cluster.configuration()) is not None:
                without_waiting = CommandContext(session.output, session.cluster, replace(session.options, waits=False))
                without_waiting.change(undo_stop)
                session.output.info(f"nothing was deleted, and the cluster starts again: {abridged_list(stopping)}")
        raise
    if left:
        why = "resources are stopped before they are deleted, and the rest of the text is not applied yet"
        remedy = "crm doctor; then apply this text to finish, or the earlier one to go back"
        raise Refused(error("crm.running", f"{abridged_list(left)} did not stop", why, remedy))


def commit_after_ordered_stop(
    session: CommandContext, stopping: Sequence[str], base: Configuration, edited: Configuration
) -> None:
    """Stop the resources in `stopping`, and then commit the changes from `base` to `edited`, which delete them."""
    with stopped_in_order(session, stopping):
        stopped = session.cluster.configuration()
        undo_stop(settled := stopped.copy())
        EditState(stopped, merge(base, edited, settled)).commit(session.cluster)
