"""Asks this host's systemd about the units that the cluster shows as running, but does not monitor.

Other agents are not asked. Their monitors may change node attributes and files, and `crm doctor` changes nothing.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping

from standfast.api.status_json import cluster_state_from_json
from standfast.base.agent_names import full_unit_name
from standfast.base.agent_output import errors_or_all, lines_within_limit
from standfast.base.quoting import quoted
from standfast.base.secret_values import masked_text
from standfast.diagnosis.explain.explanation import Advice
from standfast.diagnosis.explain.what_if import HypotheticalEvent, forecast_cluster_reaction, simulate_monitor_failures
from standfast.diagnosis.failure_proof import running_service_primitives
from standfast.diagnosis.fault_reports import running_operations
from standfast.diagnosis.findings.finding import Finding, Impact
from standfast.shell.command_context import CommandContext
from standfast.shell.hosts.node_services import run_systemctl
from standfast.shell.why_and_what_if import current_scheduler_input

_JOURNAL_LINE = re.compile(r"(?m)^\S+ \d+ \d\d:\d\d:\d\d \S+ \S+: (.*)")


def command_to_monitor(resource: str) -> str:
    return f"crm configure monitor {quoted(resource)} 30s"


def dead_unit_findings(session: CommandContext, units: Mapping[str, str], node: str) -> Iterator[Finding]:
    """Yield a finding for each of `units` that has ended on this host, which is `node`. Their keys are ids of resources."""
    dead = {resource for resource, unit in units.items() if _has_ended(unit)}
    if not dead:
        return
    # The cluster itself may be starting or stopping the unit, or may have stopped it meanwhile.
    operations = running_operations(cluster_state_from_json(session.cluster.status()["situation"]))
    busy = {each.resource.partition(":")[0] for each in operations}
    question = current_scheduler_input(session)
    for rsc in running_service_primitives(question.unpack()):
        name, unit = rsc.xml_id, full_unit_name(rsc.agent[2])
        is_here = rsc.managed and any(each.name == node for each in rsc.active_nodes)
        if rsc.id in dead and name not in busy and is_here and _has_ended(unit):
            failure = HypotheticalEvent((), simulate_monitor_failures(question, question.unpack(), [rsc]))
            others = [each.resource for each in forecast_cluster_reaction(question, failure).steps if each.resource != name]
            advice = Advice("", (command_to_monitor(name),), f"the cluster notices it, and tries to start {name}", tuple(others))
            cause = f"{unit} has ended on {node}, and nothing monitors it"
            impact = Impact.OUTAGE if rsc.outermost_parent().clone is None else Impact.FAULT
            found = Finding("unit.dead", f"{name} is not running on {node}", advice, cause, resource=name, node=node)
            yield found._replace(impact=impact, output=_last_words(unit))


def _has_ended(unit: str) -> bool:
    return run_systemctl("is-active", full_unit_name(unit), is_quiet=True)[1] in ("inactive", "failed")


def _last_words(unit: str) -> tuple[str, ...]:
    """Return the telling ones of the journal's lines that systemd shows this user with the unit's status."""
    lines = _JOURNAL_LINE.findall(run_systemctl("status", unit, is_quiet=True)[1])
    return tuple(lines_within_limit([masked_text(line) for line in errors_or_all(lines)]))
