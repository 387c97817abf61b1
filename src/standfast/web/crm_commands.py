"""Reads the configuration for the web page, and explains and forecasts, with the user's permissions.

All functions here block, so they must run in a thread.
"""

from __future__ import annotations

from collections.abc import Mapping
from functools import cache
from pathlib import Path

from standfast.base.primitive_settings import agent_of
from standfast.base.report import Report, Severity
from standfast.crm_language.cluster_script import Script
from standfast.crm_language.configuration import Configuration
from standfast.crm_language.resource_settings import ResourceSettings, settings_of, settings_of_container
from standfast.crm_language.script_addresses import FailoverAddress, failover_addresses
from standfast.crm_language.statement_parser import canonical_keyword, parse_text
from standfast.diagnosis.explain.explain_resource import explain
from standfast.diagnosis.explain.explanation import Explanation
from standfast.diagnosis.explain.what_if import ClusterForecast, simulate_operation_failure
from standfast.diagnosis.known_obstacles import forecast_with_known_obstacles
from standfast.shell.agent_lookup import providers, require_metadata
from standfast.shell.editing import run_script, service_steps
from standfast.shell.editing.change_preview import new_session
from standfast.shell.editing.configuration_attributes import require_resource
from standfast.shell.editing.new_databases import refuse_unprotected
from standfast.shell.editing.restricted_preview import noting_hidden_parts
from standfast.shell.levels.configure import ConfigureLevel
from standfast.shell.manual_agent_actions import agent_name, require_primitive
from standfast.shell.running_cluster import ManagerConnection
from standfast.shell.why_and_what_if import current_scheduler_input, suppose_node_event
from standfast.web.constraint_list import ConstraintView, constraints_in

COMPLETIONS_MAX = 24


def completions(connection: ManagerConnection, line: str) -> tuple[list[str], str]:
    """Return the tab completions for a partial `crm configure` line, and help text for its last option."""
    from standfast.shell.completion import Completer
    from standfast.shell.keyword_pages import KEYWORD_PAGES

    first, space, _ = line.lstrip().partition(" ")
    if not space:
        return sorted(
            word for word in KEYWORD_PAGES if word.startswith(first.lower()) and canonical_keyword(word) not in ("", "xml")
        ), ""
    if canonical_keyword(first) in ("", "xml"):
        return [], ""
    completer = Completer(new_session(connection)[0])
    found = [word for word in completer.complete(f"configure {line.lstrip()}") if not line.endswith(f" {word}")]
    return found[:COMPLETIONS_MAX], completer.describe_option(line)


@cache
def built_in_scripts() -> Mapping[str, Script]:
    """Return the ready-made scripts that configure resources, by name. The page offers no others, so no URL can name a file."""
    files = run_script.ScriptFiles(run_script.BUILTIN_SCRIPTS_DIR)
    scripts = {path.stem: files.load(path.stem) for path in Path(run_script.BUILTIN_SCRIPTS_DIR).glob("*.yml")}
    return {name: script for name, script in scripts.items() if name != "health"}


def configured_addresses(connection: ManagerConnection) -> list[FailoverAddress]:
    return failover_addresses(new_session(connection)[0].cluster.configuration())


def script_definitions(connection: ManagerConnection, script: Script, values: Mapping[str, str]) -> tuple[str, list[Report]]:
    """Return the definitions that `crm script run` would commit, and what it would print first. Raise Refused if it would."""
    session, output = new_session(connection)
    steps = run_script.steps_for_cluster(session, script, values)
    text = "\n".join(step.text for step in steps if step.kind == "cib")
    for step in steps:
        if step.kind == "check_unit":
            service_steps.check_unit(session, *step.text.split())
    if script.category == "Database":  # The preview has only a copy of the CIB, so it cannot ask the hosts about their data.
        definitions = parse_text(text, script.name, providers)
        refuse_unprotected(run_script.add_definitions_to_pending_edit(ConfigureLevel(session), definitions, is_forced=True))
    return text, [each._replace(severity=Severity.NOTICE) if each.severity is Severity.INFO else each for each in output.reports]


def constraints(connection: ManagerConnection, resource: str = "") -> list[ConstraintView]:
    return constraints_in(new_session(connection)[0].cluster.configuration(), resource)


def resource_settings(connection: ManagerConnection, resource: str) -> ResourceSettings:
    """Return what the page's form offers for a resource. Raise Refused if there is none, or its agent is not installed."""
    return settings_in(new_session(connection)[0].cluster.configuration(), resource)


def settings_in(configuration: Configuration, resource: str) -> ResourceSettings:
    element = require_resource(configuration, resource)
    if element.tag in ("group", "clone", "master"):
        return settings_of_container(element)
    merged = require_primitive(configuration, resource)
    return settings_of(element, merged, agent_name(merged), require_metadata(*agent_of(merged)))


def explain_placement(connection: ManagerConnection, resource: str) -> tuple[Explanation, ...]:
    """Explain why a resource runs where it does, or why it does not run. May raise Refused."""
    return tuple(explain(current_scheduler_input(new_session(connection)[0]), resource))


def forecast_node_event(connection: ManagerConnection, node: str, event: str) -> ClusterForecast:
    """Forecast the cluster's reaction to `event` on a node. May raise Refused."""
    session, _ = new_session(connection)
    return noting_hidden_parts(session, forecast_with_known_obstacles(*suppose_node_event(session, node, event)))


def forecast_resource_failure(connection: ManagerConnection, resource: str) -> ClusterForecast:
    """Forecast the cluster's reaction to a failed monitor of a resource. May raise Refused."""
    session, _ = new_session(connection)
    question = current_scheduler_input(session)
    failure = simulate_operation_failure(question, resource, "monitor")
    return noting_hidden_parts(session, forecast_with_known_obstacles(question, failure))
