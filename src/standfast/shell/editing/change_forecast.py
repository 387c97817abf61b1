"""Forecasts an edit of the configuration as its commit would make it, and holds the commit to the forecast that was shown."""

from __future__ import annotations

from collections.abc import Mapping
from copy import deepcopy
from dataclasses import replace

from standfast.base.report import Refused, error
from standfast.crm_language.agent_records import rename_reader_attribute
from standfast.crm_language.configuration import Configuration
from standfast.crm_language.configuration_changes import merge
from standfast.crm_language.renamed_resources import rename_in
from standfast.diagnosis.explain.what_if import ClusterForecast, simulate_configuration_change
from standfast.diagnosis.known_obstacles import forecast_with_known_obstacles
from standfast.shell.command_context import CommandContext
from standfast.shell.why_and_what_if import current_scheduler_input


def forecast_of_edit(
    session: CommandContext, base: Configuration, edited: Configuration, renames: Mapping[str, str] | None = None
) -> ClusterForecast:
    """Return what the cluster would do if the changes from `base` to `edited` were committed now.

    Like the commit, this keeps what others have changed since `base`, and raises Refused for a conflict. `renames` maps the old
    ids of the resources that keep running to their new ones.
    """
    now = current_scheduler_input(session)
    wanted = merge(base, edited, Configuration(now.root))
    if renames:
        now = replace(now, root=deepcopy(now.root))
        rename_in(now.root, renames)
        for old, new in renames.items():
            if (renamed := wanted.find_resource(new)) is not None:
                rename_reader_attribute(renamed, new, old)  # The history has the digest of the old value.
    return replace(forecast_with_known_obstacles(now, simulate_configuration_change(now, wanted.configuration, "")), supposed=())


def refuse_if_plan_changed(session: CommandContext, shown: ClusterForecast, present: ClusterForecast) -> None:
    """Print the `present` forecast and raise Refused, unless it has the effects that the user has agreed to."""
    if present.effects != shown.effects:
        session.output.write("\n".join(["If this change is made now:", *(f"  {line}" for line in present.lines())]))
        why = "the cluster has changed since the plan was shown"
        raise Refused(error("crm.plan-changed", "nothing was changed", why, "if you agree to the new plan, repeat the command"))
