"""Previews a command for a user from whom access rules may hide a part of the CIB.

The command runs on a copy of the user's view, which only records its changes. The manager then validates and plans those on the
whole CIB (controller/requests/change_preview.py).
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from typing import Any

from standfast.diagnosis.explain.what_if import ClusterForecast, ResourceForecast
from standfast.shell.command_context import CommandContext

_PREDICATE_BY_VERB = {
    "Start": "starts on {node}",
    "Stop": "stops on {node}",
    "Move": "moves from {source} to {dest}",
    "Migrate": "migrates from {source} to {dest}",
    "Restart": "is restarted on {node}",
    "Recover": "is recovered on {node}",
    "Reload": "is reloaded on {node}",
    "Promote": "is promoted on {node}",
    "Re-promote": "is promoted again on {node}",
    "Demote": "is demoted on {node}",
    "Fence": "is fenced",
}


def forecast_from_preview(reply: Mapping[str, Any], deleted: tuple[str, ...]) -> ClusterForecast:
    """Put the manager's reply to `cib.preview` into words. `deleted` names the resources that the command deletes."""
    notes = ["This also affects resources that access rules hide from you."] if reply["hidden"] else []
    return ClusterForecast((), tuple(notes), tuple(map(_step, reply["changes"])), (), 0, complete=True, deleted=deleted)


def noting_hidden_parts(session: CommandContext, forecast: ClusterForecast) -> ClusterForecast:
    """Return a forecast that was made from the user's own view, with a note if that view is incomplete."""
    if not session.cluster.is_cib_partial:
        return forecast
    return replace(forecast, supposed=(*forecast.supposed, "(This leaves out whatever access rules hide from you.)"))


def _step(change: Mapping[str, Any]) -> ResourceForecast:
    places = change["places"]
    node = places.get("dest") or places.get("node") or places.get("source", "")
    wording = _PREDICATE_BY_VERB.get(change["verb"], f"is affected ({change['verb'].lower()})")
    predicate = wording.format(node=node, source=places.get("source", node), dest=node)
    if change["blocked"]:
        predicate = f"is blocked: its {change['verb'].lower()} cannot run"
    name = change["subject"].partition(":")[0]  # Other forecasts name no clone's instances either.
    return ResourceForecast(name, (), (), f"{name} {predicate}", predicate, predicate)
