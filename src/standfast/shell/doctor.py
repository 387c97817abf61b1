"""`crm doctor`: what should run and does not, why, what to type and what to expect; for people, programs and monitoring.

The judgement is that of status, health and page (compat/cluster_findings.py). This file adds what only this host can see: its
key, its firewall, and the port that the others send to.
"""

from __future__ import annotations

import os
import textwrap
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any, NamedTuple

from standfast.api.status_json import situation_from_json
from standfast.base.cluster_status import Situation
from standfast.base.node_attributes import DISK_FULL
from standfast.base.report import Refused, Report, Severity
from standfast.client.daemon_connection import engine_status
from standfast.client.host_interfaces import firewall_openings, own_link_faults, ports_sent_to
from standfast.client.local_files import CONFIG_FILE, chosen_file
from standfast.client.own_links import NOT_RUNNING, explained
from standfast.client.secret_files import load_key
from standfast.compat.cluster_findings import Finding, held_back
from standfast.compat.fault_reports import absences_of
from standfast.scheduler.explain.explanation import Advice, listed
from standfast.shell.command_context import CommandContext
from standfast.shell.hosts.all_nodes import health_faults, state_disk_faults
from standfast.shell.levels.corosync import configured_cluster

OK, WARNING, CRITICAL, UNKNOWN = range(4)
"""The exit codes of a monitoring plugin (Nagios, Icinga, Checkmk)."""
_STATES = ("OK", "WARNING", "CRITICAL", "UNKNOWN")
WIDTH = 110
_TYPED = ("authkey.mode", "authkey.owner")
"""Reports whose remedy is a command."""


class Diagnosis(NamedTuple):
    """`stopped` is what an administrator has stopped; `notes` are warnings about the configuration. Neither changes `code`."""

    code: int
    summary: str
    findings: Sequence[Finding] = ()
    stopped: Sequence[str] = ()
    notes: Sequence[Report] = ()


def doctor(session: CommandContext, *, is_json: bool) -> int:
    """Print the diagnosis; returns the exit code."""
    diagnosis = _diagnose(session)
    if is_json:
        session.write_json(_as_json(diagnosis))
    else:
        session.output.write("\n".join(_lines(diagnosis)))
    return diagnosis.code


def _diagnose(session: CommandContext) -> Diagnosis:
    try:
        status = session.cluster.status()
        found, reports = health_faults(session)
    except Refused as refused:
        report = refused.reports[0]
        if report.code != NOT_RUNNING:
            return Diagnosis(UNKNOWN, "the cluster can't be asked", [_of_report(each) for each in refused.reports])
        return Diagnosis(CRITICAL, "the cluster is not running on this node", _why_not_running(report))

    situation = situation_from_json(status["situation"])
    is_told = any(DISK_FULL in dict(node.attributes) for node in situation.nodes if node.name == status["local_node"])
    errors = [each for each in reports if each.severity is Severity.ERROR or each.code == "crm.no-fencing"]
    errors = [each for each in errors if not (is_told and each.code == "health.disk-full")]
    found += map(_of_report, errors)
    if not chosen_file():
        found = _with_own_view(found, status, situation)
    notes = [report for report in reports if report.severity is Severity.WARNING and report not in errors]
    outages = [finding for finding in found if finding.is_outage]
    if outages:
        code, summary = CRITICAL, "; ".join(finding.headline for finding in outages)
    elif found:
        count = len(_cases(found))
        code, summary = (
            WARNING,
            f"no service is known to be down, but {count} {'problem needs' if count == 1 else 'problems need'} attention",
        )
    else:
        code, summary = OK, f"everything runs that should, and {sum(node.online for node in situation.nodes)} nodes are online"
    stopped = [each.id for each in held_back(situation)]
    return Diagnosis(code, summary, found, stopped, notes)


def _of_report(report: Report) -> Finding:
    advice = Advice(commands=(report.remedy,)) if report.code in _TYPED else Advice(report.remedy)
    return Finding.of(f"{report.where}: {report.what}" if report.where else report.what, report.why, advice)


def _why_not_running(report: Report) -> list[Finding]:
    """What would keep the daemons from starting, and then the start."""
    if not os.path.exists(CONFIG_FILE) or explained(report) != report:
        return [_of_report(explained(report))._replace(is_outage=True)]
    faults = [*state_disk_faults(), *own_link_faults()]
    try:
        config = configured_cluster()
        if config.own.engine == "embedded" and not config.totem.key and os.geteuid() == 0:
            load_key(Path(config.totem.keyfile))
    except Refused as refused:
        faults += refused.reports
    except OSError:
        pass  # this user may not read the file
    why = "it can't start until the problems above are solved" if faults else "journalctl -u standfast-engine shows why it ended"
    start = Finding.of("the cluster is not running on this node", why, Advice(commands=("crm cluster start",)))
    return [finding._replace(is_outage=True) for finding in (*map(_of_report, faults), start)]


def _with_own_view(found: list[Finding], status: dict[str, Any], situation: Situation) -> list[Finding]:
    """If nodes are missing, this host's kernel may know which of the possible causes it is. That
    cause then comes first, and its advice replaces the guesses about those nodes."""
    engine = engine_status()
    codes = ("links.port-closed", "links.port-silent", "links.other-key")
    silent = {node: fault["code"] for node, fault in absences_of(engine).items() if fault["code"] in codes}
    names = {node.id: node.name for node in situation.nodes}
    peers = [peer for peer in engine.get("peers", ()) if not peer["member"] and peer["node"] != engine["local"] and peer["links"]]
    hosts = {peer["links"][0][0]: names.get(str(peer["node"])) or peer["links"][0][0] for peer in peers}
    try:
        config = configured_cluster() if hosts else None
    except (Refused, OSError):
        config = None
    if config is None:
        return found

    port, who = config.totem.links[0].port, listed(sorted(hosts.values()))
    if keyed := [peer["links"][0][0] for peer in peers if silent.get(str(peer["node"])) == "links.other-key"]:
        hosts = {host: hosts[host] for host in keyed}
        why, advice = "", _copy(config.totem.keyfile, hosts, is_quorate=status["quorate"])
        what = f"the authkey of {listed(sorted(hosts.values()))} differs from this node's"
    elif others := {host: other for host, other in ports_sent_to(hosts).items() if other != port}:
        hosts = {host: hosts[host] for host in others}
        what = f"corosync.conf of {listed(sorted(hosts.values()))} has another port (mcastport) than this node's"
        why = f"it is {listed([str(each) for each in sorted(set(others.values()))])} there and {port} here"
        advice = _copy(CONFIG_FILE, hosts, is_quorate=status["quorate"])
    elif "links.port-silent" in silent.values() and (commands := firewall_openings(port)):
        what, why = f"the firewall of this host drops UDP port {port}", f"nothing from {who} gets through"
        advice = Advice(commands=commands, outcome="the nodes meet again; save the rule, so that it survives a reboot")
    else:
        return found

    def follows(each: Finding) -> bool:
        is_absence = each.node in hosts.values() and not each.resource
        return is_absence or each.code in codes or (not status["quorate"] and (each.is_outage or each.code == "quorum.none"))

    effects = [
        Finding.of(each.headline, "", advice)._replace(is_outage=each.is_outage)
        for each in found
        if follows(each) and each.code not in codes
    ]
    return [Finding.of(what, why, advice), *effects, *(each for each in found if not follows(each))]


def _copy(file: str, hosts: dict[str, str], *, is_quorate: bool) -> Advice:
    """The file of the side with quorum counts. `hosts` are those that have another one, by address."""
    outcome = "the nodes meet again; services that run on a restarted node stop there"
    if not is_quorate:
        fetch = f"scp -p {_for_scp(next(iter(hosts)))}:{file} {file}"
        return Advice(commands=(fetch, "crm cluster restart"), outcome=outcome)
    commands = [each for host in hosts for each in (f"scp -p {file} {_for_scp(host)}:{file}", f"ssh {host} crm cluster restart")]
    return Advice(commands=tuple(commands), outcome=outcome)


def _for_scp(address: str) -> str:
    return f"'[{address}]'" if ":" in address else address


def _cases(found: Sequence[Finding]) -> list[list[Finding]]:
    """Findings that have the same remedy are one problem. Outages come first."""
    cases: dict[object, list[Finding]] = {}
    for finding in found:
        cases.setdefault(finding.steps[:2], []).append(finding)
    return sorted(cases.values(), key=lambda case: not any(finding.is_outage for finding in case))


def _lines(diagnosis: Diagnosis) -> Iterator[str]:
    yield f"{_STATES[diagnosis.code]}: {diagnosis.summary}"
    for number, case in enumerate(_cases(diagnosis.findings), 1):
        advice = case[0].steps
        yield ""
        for finding in case:
            yield from _field(f"{number}." if finding is case[0] else "", finding.headline, 3)
            yield from _field("   Why:", finding.why)
        yield from _field("   First:" if advice.commands else "   Do:", advice.first)
        yield from (f"   Type:    {command}" for command in advice.commands)  # never folded: they are pasted
        yield from _field("   Expect:", advice.outcome)
        yield from _field("   Outage:", advice.warning)
        yield from _field("   Details:", _details(case))
    if diagnosis.stopped:
        yield from ("", "Stopped by an administrator:")
        yield from (f"   {name}: crm resource start {name}" for name in diagnosis.stopped)
    if diagnosis.notes:
        yield from ("", f"The configuration has {len(diagnosis.notes)} warning{'s' * (len(diagnosis.notes) > 1)}: crm verify")
    if diagnosis.findings:
        yield from ("", "Watch the result with crm status --watch, then type crm doctor again.")


def _details(case: Sequence[Finding]) -> str:
    """The second command, for whom the first was not enough."""
    if resource := next((each.resource.partition(":")[0] for each in case if each.resource), ""):
        return f"crm resource why {resource}"
    nodes = [each.node for each in case if each.node]
    is_guess = any(each.code.startswith("links.") for each in case)
    return f"crm doctor on {listed(nodes)}, which sees its own firewall and files" if nodes and is_guess else ""


def _field(label: str, text: str, indent: int = 12) -> list[str]:
    first, rest = label.ljust(indent), " " * indent
    return textwrap.wrap(
        text, WIDTH, initial_indent=first, subsequent_indent=rest, break_long_words=False, break_on_hyphens=False
    )


def _as_json(diagnosis: Diagnosis) -> dict[str, Any]:
    problems = [
        {
            "findings": [
                {"what": each.headline, "why": each.why, "resource": each.resource, "node": each.node, "outage": each.is_outage}
                for each in case
            ],
            **case[0].steps._asdict(),
        }
        for case in _cases(diagnosis.findings)
    ]
    return {
        "state": _STATES[diagnosis.code].lower(),
        "exit_code": diagnosis.code,
        "summary": diagnosis.summary,
        "problems": problems,
        "stopped": list(diagnosis.stopped),
        "warnings": [report.sentence() for report in diagnosis.notes],
    }
