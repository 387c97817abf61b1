"""The steps by which `crm configure apply` gives running resources new ids (crm_language/renamed_resources.py).

1. Maintenance mode ends the monitors, so that no agent writes under an old id any more.
2. The agents' transient attributes are copied to the new ids. The permanent ones are renamed in the commit itself.
3. The nodes find the services under their new ids, and forget the old ones. The cluster would otherwise stop each old id, which
   stops the service itself.
4. Maintenance mode ends.

Invariant: while maintenance mode is on for a rename, the CIB says so, and any later `apply` ends it.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from typing import NamedTuple

from standfast.base.report import Refused, error
from standfast.client.local_files import selected_cib_file
from standfast.crm_language.agent_records import renamed_attributes
from standfast.crm_language.configuration import Configuration
from standfast.crm_language.declaration_plan import Plan, abridged_list
from standfast.crm_language.renamed_resources import needs_maintenance
from standfast.crm_language.unfinished_apply import begin_rename, undo_stop, unfinished_apply
from standfast.shell.command_context import CommandContext

RENAME_WAIT_S = 30.0
"""The longest wait for the operations in progress, and then for the probes of renamed resources. Nothing fails over meanwhile."""


class NodeAttribute(NamedTuple):
    """A transient attribute of the node with the name `node`."""

    node: str
    name: str


@contextlib.contextmanager
def agents_paused(session: CommandContext, plan: Plan) -> Iterator[list[str]]:
    """Switch maintenance mode on if the plan renames running resources, and yield their old ids.

    Switch it off again if the `with` block fails before its commit. Raise Refused if an operation does not end in time.
    """
    former_ids = _running_former_ids(session, plan)
    if not former_ids or not plan.renames:
        yield former_ids
        return
    without_waiting = CommandContext(session.output, session.cluster, replace(session.options, waits=False))
    node = session.cluster.status()["local_node"]

    def pause(configuration: Configuration) -> None:
        undo_stop(configuration)
        begin_rename(configuration, former_ids, node)

    def resume(configuration: Configuration) -> None:
        if all(configuration.find_resource(name) is not None for name in former_ids):
            undo_stop(configuration)

    try:
        without_waiting.change(pause)
        _require_idle_cluster(session, former_ids)
        yield former_ids
    except (KeyboardInterrupt, Refused):
        with contextlib.suppress(Refused):  # If the cluster cannot be reached, the next apply ends the maintenance.
            without_waiting.change(resume)
        raise


def _require_idle_cluster(session: CommandContext, former_ids: Sequence[str]) -> None:
    if not session.cluster.wait(RENAME_WAIT_S):
        what, why = f"{abridged_list(former_ids)} cannot be renamed now", "an operation is still in progress"
        raise Refused(error("crm.running", what, why, "run crm wait, and apply the text again"))


def _running_former_ids(session: CommandContext, plan: Plan) -> list[str]:
    """Return the old ids of the running resources that the plan renames, or that an interrupted command has renamed."""
    earlier = unfinished_apply(plan.present)
    former_ids = [name for name in plan.renames if needs_maintenance(plan.present, name)]
    former_ids += earlier.former_ids if earlier else ()
    if not former_ids or selected_cib_file():
        return []
    return sorted(session.cluster.running_resource_ids().intersection(former_ids))


def prepare_commit(session: CommandContext, plan: Plan, former_ids: Sequence[str]) -> list[NodeAttribute]:
    """Make `plan.wanted` keep maintenance mode on, and copy the transient attributes to the new ids. Return the originals."""
    if former_ids:
        begin_rename(plan.wanted, former_ids, session.cluster.status()["local_node"])
    names = {} if selected_cib_file() else renamed_attributes(plan.present.root, plan.renames)
    values_by_node = _transient_attributes(session) if names else {}
    for node, values in values_by_node.items():
        for old in (old for old, new in names.items() if values.get(old) != values.get(new)):
            given = {"value": values[old]} if old in values else {}
            session.cluster.call("attribute.update", node=node, name=names[old], **given)
    return [NodeAttribute(node, old) for node, values in values_by_node.items() for old in names if old in values]


def _transient_attributes(session: CommandContext) -> Mapping[str, Mapping[str, str]]:
    return {
        state.get("uname", ""): {
            pair.get("name", ""): pair.get("value", "") for pair in state.iterfind("transient_attributes/*/*")
        }
        for state in session.cluster.cib().iterfind("status/node_state")
    }


def finish_rename(session: CommandContext, former_ids: Sequence[str], outdated: Sequence[NodeAttribute]) -> None:
    """Wait for the probes of the new ids, and delete the history and the attributes of the old ones.

    Ctrl-C only cuts the wait short.
    """
    if former_ids:
        with contextlib.suppress(KeyboardInterrupt):
            session.cluster.wait(RENAME_WAIT_S)
    for name in former_ids:
        session.cluster.call("resource.cleanup", resource=name, refresh=True)
    for node, name in outdated:  # A node would restore the promotion score of a resource that is still in its history.
        session.cluster.call("attribute.update", node=node, name=name)
