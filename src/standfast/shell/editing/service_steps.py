"""The two steps of a cluster script that look at the running cluster: `check_unit` before the commit, and `wait_for` after it."""

from __future__ import annotations

import time
from collections.abc import Iterator, Mapping, Sequence

from standfast.api.status_json import cluster_state_from_json
from standfast.base.quoting import quoted
from standfast.base.report import Refused, Report, Severity, error, warning
from standfast.base.unknown_names import no_such_node
from standfast.compat.status_text_resources import all_primitives
from standfast.diagnosis.explain.english_grammar import english_list
from standfast.diagnosis.findings.finding import Impact
from standfast.diagnosis.findings.units import UnitUse, unit_findings
from standfast.diagnosis.readiness_report import UnitState
from standfast.shell.command_context import CommandContext
from standfast.shell.hosts.unit_checks import configured_unit_names
from standfast.shell.readiness_command import online_members, unit_state_by_node
from standfast.shell.wait_for_cluster import wait_until_idle

SERVICE_START_WAIT_S = 600.0
"""The longest wait for a new service. It covers a start and a stop that time out on each of three nodes."""
EARLY_CRASH_WAIT_S = 3.0
"""A unit with a broken configuration often starts and then dies. This wait lets the next monitor notice that."""


def check_unit(session: CommandContext, unit: str, *words: str) -> None:
    """Report on a systemd unit. Unless forced, raise Refused if a node could not start it, or the cluster not control it.

    `words` are the nodes to ask, by default all, and `runs=everywhere` if the unit is to be cloned.
    """
    reports = unit_problems(session, unit, *words)
    errors = [report for report in reports if report.severity is Severity.ERROR]
    if errors and not session.options.is_forced:
        raise Refused(*errors, error("script.unit", "nothing was configured"))
    session.output.print_reports(reports)


def unit_problems(session: CommandContext, unit: str, *words: str) -> list[Report]:
    """Return what `check_unit` reports. Raise Refused if `words` names an unknown node."""
    named_nodes = [word for word in words if not word.startswith("runs=")]
    status = session.cluster.status()
    known = [node["name"] for node in status["situation"]["nodes"]]
    for node in named_nodes:
        if node not in known:
            raise no_such_node("shell.no-node", node, known)
    nodes = named_nodes or known
    try:
        states = unit_state_by_node(session, unit, [node for node in online_members(status) if node in nodes])
    except Refused as refused:  # ACLs may let a user add resources, but not ask the nodes.
        return [warning("script.unit-unchecked", f"{unit} was not checked", refused.reports[0].what)]
    use = UnitUse(unit, "runs=everywhere" in words, configured_units=configured_unit_names(session.cluster.cib()))
    return list(_unit_reports(use, nodes, states))


def _unit_reports(use: UnitUse, nodes: Sequence[str], states: Mapping[str, UnitState]) -> Iterator[Report]:
    unit = use.unit
    for load_state in sorted({state.load_state for state in states.values()}):
        places = english_list(sorted(node for node, state in states.items() if state.load_state == load_state))
        match load_state:
            case "loaded":
                yield Report("script.unit-found", Severity.INFO, f"the unit {unit} exists on {places}")
            case "not-found":
                remedy = "install it there, or list the nodes that have it: nodes=NAME,NAME"
                yield error("script.unit", f"there is no unit {unit} on {places}", "", remedy)
            case "masked":
                yield error("script.unit", f"{unit} is masked on {places}", "", f"run there: systemctl unmask {quoted(unit)}")
            case "no-systemd":
                yield error("script.unit", f"systemd does not run on {places}", "", "use an OCF agent: crm ra list ocf")
            case _:
                remedy = f"run there: systemctl status {quoted(unit)}"
                yield error("script.unit", f"systemd cannot load {unit} on {places}", load_state, remedy)
    for each in unit_findings(use, states):
        report = error if each.impact is Impact.FAULT else warning
        yield report(each.code, each.state, each.detail, each.advice.first)
    if unchecked := [node for node in nodes if node not in states]:
        why = "offline, remote or busy nodes do not answer"
        yield warning("script.unit-unchecked", f"{unit} was not checked on {english_list(unchecked)}", why)


def wait_for(session: CommandContext, service: str, *others: str) -> str:
    """Wait until the cluster is idle, and return where the service and the other resources run.

    Raise Refused if one of them does not run, or if the service has failed on any node.
    """
    if wait_until_idle(session.cluster, session.output, SERVICE_START_WAIT_S):
        time.sleep(EARLY_CRASH_WAIT_S)
        wait_until_idle(session.cluster, session.output, SERVICE_START_WAIT_S)
    situation = cluster_state_from_json(session.cluster.status()["situation"])
    errors = []
    for failure in situation.failures:
        if failure.resource.partition(":")[0] == service:
            what = f"{service} is configured, but its {failure.task} failed on {failure.node}"
            errors.append(error("script.failed", what, failure.exit_reason or "", "crm doctor"))
    sentences = []
    for name in (service, *others):
        copies = [each for each in all_primitives(situation.resources) if each.id.partition(":")[0] == name]
        if nodes := sorted(node for each in copies if each.pending != "Starting" for node in each.nodes):
            sentences.append(f"{name} runs on {english_list(nodes)}.")
        else:
            remedy = f"crm resource why {quoted(name)}"
            errors.append(error("script.not-running", f"{name} is configured, but does not run", "", remedy))
    if errors:
        raise Refused(*errors)
    return " ".join(sentences)
