"""Finds what the servers of a built-in database say about themselves (base/database_reports.py)."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence

from standfast.base.database_records import rebuild_command
from standfast.base.database_reports import ServerReport, State, Trouble
from standfast.base.exit_reasons import is_lack_of_copy
from standfast.base.quoting import quoted
from standfast.diagnosis.explain.explanation import Advice
from standfast.diagnosis.findings.finding import Finding, Impact

_REMEDY_BY_TROUBLE = {
    Trouble.HUNG: "look at the load and the disks of {node}; the cluster restarts a server that stays silent for a minute",
    Trouble.DISK: "free some room on {node}, or repair its disk",
    Trouble.UNREACHABLE: "let the server on {node} listen on all addresses, and restart it",
}


def troubled_servers(name: str, clone_id: str, reports: Mapping[str, ServerReport]) -> Iterator[Finding]:
    """Yield what keeps the primary of the primitive `name` from committing writes, and any trouble of a replica's host."""
    for node, report in sorted(reports.items()):
        impact = Impact.OUTAGE if report.state.is_serving else Impact.FAULT
        if report.are_writes_waiting:
            state, cause = f"all writes to {name} wait", "its replica is gone, and the cluster has not recorded that"
            advice = Advice("bring the replica back, or restore the quorum or the fencing")
            yield Finding("database.writes-wait", state, advice, cause, resource=clone_id, node=node, impact=impact)
        elif report.trouble in _REMEDY_BY_TROUBLE:
            state = f"{name} on {node} {'cannot' if report.state.is_serving else 'could not'} commit the clients' writes"
            advice, cause = Advice(_REMEDY_BY_TROUBLE[report.trouble].format(node=node)), report.detail or "it does not answer"
            yield Finding(f"database.{report.trouble}", state, advice, cause, resource=clone_id, node=node, impact=impact)
        elif report.state is State.DEPOSED:
            state, cause = f"{name} on {node} runs as a primary", "the cluster's record names another copy"
            advice = Advice("stop that server, or let the cluster manage it again")
            yield Finding("database.deposed", state, advice, cause, resource=clone_id, node=node)


def needs_new_copy(report: ServerReport) -> bool:
    """Return True if no wait will bring this replica in sync."""
    return report.state is State.DIVERGED or is_lack_of_copy(report.detail)


def reason_of_unusable_replica(
    name: str, replicas: Sequence[str], reports: Mapping[str, ServerReport]
) -> tuple[str, Advice] | None:
    """Return why one of `replicas` is not in sync and what to do, or None if the reports do not say."""
    primary = next((report for report in reports.values() if report.state.is_serving), None)
    if primary is None:
        return None
    for node in replicas:
        report = reports.get(node)
        if report is None:
            return f"{node} runs an earlier release", Advice(f"finish the upgrade on {node}")
        rebuild = Advice(f"log in to {node}", (rebuild_command(name),))
        if report.state is State.DIVERGED:
            return f"{name} on {node} has another history than its primary", rebuild
        if is_lack_of_copy(report.detail):
            return f"{node} has no copy of {name}, or refuses its replication user", rebuild
        if report.state is State.REWINDING:
            return f"{name} on {node} is being rewound", Advice("wait until that has ended")
        if report.trouble is Trouble.STALLED:
            return f"{name} on {node} cannot apply what it has received: {report.detail}", rebuild
        if report.lag_s:
            first = f"end a pause of the replay or a long lock on {node}, or wait until it has caught up. Otherwise log in there"
            return f"{name} on {node} is at least {report.lag_s} s behind in applying", Advice(first, rebuild.commands)
    if primary.detail and not primary.trouble:
        return primary.detail, Advice(f"crm history resource {quoted(name)}")
    return None
