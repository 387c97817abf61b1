"""The table of checks, and the rules by which a cause hides its symptoms.

A new finding is one function that takes `Facts`, one row in CHECKS, and one test. A check that must look at this host, or ask
a daemon, belongs in the table of shell/health_checks.py instead.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence

from standfast.diagnosis.engine_facts import EngineFacts
from standfast.diagnosis.explain.explanation import NO_FENCING_CODE
from standfast.diagnosis.fault_reports import partition_causes
from standfast.diagnosis.findings import (
    alerts,
    configuration,
    doubts,
    files,
    forecasts,
    given_up_data,
    links,
    network,
    nodes,
    operations,
    outages,
    replicas,
    routes,
    silent_primary,
    under_way,
    witness,
)
from standfast.diagnosis.findings.facts import Facts
from standfast.diagnosis.findings.finding import Finding

CHECKS: tuple[Callable[[Facts], Iterable[Finding]], ...] = (
    under_way.hanging_recoveries,
    outages.service_outages,
    routes.route_outages,
    outages.lapses,
    doubts.doubts,
    nodes.disk_faults,
    network.network_faults,
    network.isolated_host,
    links.dark_links,
    network.silent_links,
    nodes.silent_members,
    nodes.absent_nodes,
    nodes.nodes_that_never_joined,
    witness.lost_witness,
    nodes.skewed_clocks,
    configuration.running_orphans,
    operations.monitor_results,
    nodes.nodes_set_aside,
    configuration.maintenance_mode,
    given_up_data.given_up_data,
    operations.failed_operations,
    replicas.unusable_replicas,
    routes.route_faults,
    configuration.merge_conflicts,
    files.differing_files,
    alerts.undelivered_alerts,
    forecasts.takeover_obstacles,
)
"""Findings are shown in the order of their checks. An absent node comes before one that an administrator has set aside."""

EXPLAINS: Mapping[str, frozenset[str]] = {
    "cib.disk-full": frozenset({"health.disk-full"}),
    "cib.no-journal": frozenset({"health.disk-full", "health.disk-read-only"}),
    "unit.alias": frozenset({"resource.started-at-boot"}),
    "unit.starts-at-boot": frozenset({"resource.started-at-boot"}),
}
"""For the code of a cause, the codes of the symptoms that it hides if they have the same subject.

A cause that names no node hides the symptoms on all nodes.
"""


def find_problems(facts: Facts) -> list[Finding]:
    """Run the checks, and return their findings without mere symptoms."""
    # A clone is probed under several instance names, which gives equal findings.
    found = [*dict.fromkeys(finding for check in CHECKS for finding in check(facts))]
    for cause in partition_causes(facts.status, facts.engine):
        found = network.with_partition_cause_first(facts, cause, found)
    found = without_symptoms(network.with_cut_off_first(facts, found), found)
    found = silent_primary.with_waiting_replicas_first(facts, network.with_way_to_quorum(found))
    found = network.with_lost_engine_first(facts, found)
    lasting = [each for each in found if each.is_outage and not each.under_way]
    return [each if each.is_outage else _as_part_of_an_outage(each, lasting) for each in found]


def _as_part_of_an_outage(finding: Finding, outages: Iterable[Finding]) -> Finding:
    """Attach the finding to the first outage that it is a failure of, or whose commands deal with it too."""
    commands = set(finding.advice.commands)
    for outage in outages:
        is_its_failure = finding.failed_at_s and finding.resource.partition(":")[0] in outage.involves
        if is_its_failure or (commands and commands <= set(outage.advice.commands)):
            return finding._replace(part_of=outage.advice)
    return finding


def find_outages(facts: Facts) -> list[Finding]:
    """Return which services are down and why. `crm status` reports the engine's faults separately."""
    found = [each for each in under_way.hanging_recoveries(facts) if each.is_outage]
    found += [*outages.service_outages(facts), *routes.route_outages(facts), *outages.lapses(facts), *doubts.doubts(facts)]
    for cause in partition_causes(facts.status, EngineFacts()):
        found = network.with_partition_cause_first(facts, cause, found)
    return silent_primary.with_waiting_replicas_first(facts, found)


def without_symptoms(findings: Iterable[Finding], causes: Sequence[Finding]) -> list[Finding]:
    """Return the `findings` that none of `causes` explains.

    Beside the rows of EXPLAINS, a present fault hides every forecast about its subject, and advice that deals with the missing
    fence device hides the warning about that.
    """
    explained = {(code, each.resource, each.node) for each in causes for code in EXPLAINS.get(each.code, ())}
    faulty = {(each.resource.partition(":")[0], each.node) for each in causes if not each.is_forecast}
    is_fencing_advised = any(each.advice.is_about_fencing for each in causes)
    return [
        each
        for each in findings
        if explained.isdisjoint((each.code, each.resource, node) for node in (each.node, ""))
        and not (each.is_forecast and (each.resource, each.node) in faulty)
        and not (each.code == NO_FENCING_CODE and is_fencing_advised)
    ]
