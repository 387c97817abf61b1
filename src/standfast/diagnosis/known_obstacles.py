"""Completes a forecast for users with what the scheduler cannot see, so that it promises nothing that is known to be false."""

from __future__ import annotations

from collections.abc import Iterator
from copy import deepcopy
from dataclasses import replace

from lxml import etree

from standfast.base.agent_names import HEALTH_CHECK_AGENT
from standfast.base.primitive_settings import agent_of, parameters_of
from standfast.diagnosis.evidence import TakeoverEvidence
from standfast.diagnosis.explain import suggested_changes
from standfast.diagnosis.explain.english_grammar import english_list
from standfast.diagnosis.explain.explain_resource import SchedulerInput
from standfast.diagnosis.explain.what_if import ClusterForecast, HypotheticalEvent, forecast_cluster_reaction, primitives_by_id
from standfast.diagnosis.findings.finding import Impact


def forecast_with_known_obstacles(scheduler_input: SchedulerInput, event: HypotheticalEvent) -> ClusterForecast:
    """Return the forecast, with a line for each start that is known to fail, or that depends on a check that has never run."""
    forecast = forecast_cluster_reaction(scheduler_input, event)
    if not any(step.after for step in forecast.steps):
        return forecast
    lines = (*_failing_starts(scheduler_input, event, forecast), *_untried_checks(scheduler_input, event, forecast))
    return replace(forecast, lost=(*forecast.lost, *lines))


def _failing_starts(scheduler_input: SchedulerInput, event: HypotheticalEvent, forecast: ClusterForecast) -> Iterator[str]:
    before, after = primitives_by_id(scheduler_input.root), primitives_by_id(event.root)
    # The evidence is about the present definitions, and a change may be the repair.
    kept = {name for name in before.keys() & after.keys() if etree.tostring(before[name]) == etree.tostring(after[name])}
    steps = [step for step in forecast.steps if step.resource in kept]
    starts = [(step.resource, node) for step in steps for node in step.after if node not in step.before]
    if not starts:
        return
    evidence = TakeoverEvidence(scheduler_input)
    for resource, node in starts:
        for obstacle in evidence.obstacles_on_node(resource, node)[:1]:
            if obstacle.impact in (Impact.WOULD_FAIL, Impact.WOULD_LOSE_DATA):
                yield f"But {obstacle.sentence()}."


def _untried_checks(scheduler_input: SchedulerInput, event: HypotheticalEvent, forecast: ClusterForecast) -> Iterator[str]:
    known = primitives_by_id(scheduler_input.root)
    added = {name: each for name, each in primitives_by_id(event.root).items() if name not in known}
    checks = {name: each for name, each in added.items() if agent_of(each) == HEALTH_CHECK_AGENT}
    if not checks:
        return
    failing = deepcopy(event.root)
    for name, check in checks.items():
        for node in failing.xpath("configuration/nodes/node/@uname"):
            suggested_changes.set_node_attribute(node, parameters_of(check).get("name") or name, "0")(failing)
    started = {step.resource for step in forecast_cluster_reaction(scheduler_input, replace(event, root=failing)).steps}
    if names := [step.resource for step in forecast.steps if not step.before and step.resource not in started]:
        yield f"But a host can run {english_list(names)} only while its checks pass. Not run yet: {english_list(list(checks))}."
