"""Says whether a host may be taken down now. `crm cluster roll` and `crm cluster restart --all` wait for that between hosts.

The gate is not that the last host is back, but that the cluster would survive the loss of the next one.
"""

from __future__ import annotations

import contextlib
import time
from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING, NamedTuple

from standfast.base.cluster_status import ObservedClusterState
from standfast.base.declared_files import HOLDS_OF_PATCHING, paths_not_current
from standfast.base.report import Refused, Severity
from standfast.client.daemon_connection import engine_status
from standfast.client.readiness_requests import ReadinessRequester
from standfast.compat.status_text_resources import all_primitives
from standfast.diagnosis.engine_facts import EngineFacts
from standfast.diagnosis.failover_drill import services_lost_in_standby
from standfast.diagnosis.findings.facts import Facts
from standfast.diagnosis.findings.finding import Finding
from standfast.diagnosis.findings.nodes import STANDBY_CODE
from standfast.diagnosis.findings.roll import ROLL_STOPPED_CODE
from standfast.diagnosis.findings.witness import stop_warning
from standfast.diagnosis.host_roll import Obstacle, SteadyWait
from standfast.shell import health_checks
from standfast.shell.databases.database_status import configured_databases, read_status
from standfast.shell.hosts.sbd_setup import sbd_self_fencing_warning
from standfast.shell.why_and_what_if import current_scheduler_input

if TYPE_CHECKING:
    from standfast.shell.command_context import CommandContext

POLL_INTERVAL_S = 1.0
_CODES_THAT_ARE_NO_OBSTACLE = (STANDBY_CODE, ROLL_STOPPED_CODE, *(f"files.{hold}" for hold in HOLDS_OF_PATCHING))
"""A host is in standby, and keeps its changed files to itself, on purpose. `handover_obstacles` says if the others can do
without it.
"""


class ClusterCondition(NamedTuple):
    """The state of the cluster, with the reasons why the loss of a host would do harm. `outages` are among the `obstacles`."""

    situation: ObservedClusterState
    is_at_rest: bool
    obstacles: list[Obstacle]
    outages: list[Obstacle]


def read_condition(session: CommandContext) -> ClusterCondition:
    """Return the cluster's condition, after a moment's wait for it to come to rest. Raise Refused if no manager answers."""
    is_at_rest = session.cluster.wait(POLL_INTERVAL_S)
    found, reports = health_checks.run_health_checks(session, is_for_drill=True)
    found += [health_checks.finding_of(each) for each in reports if each.severity is Severity.ERROR]
    found = [each for each in found if each.code not in _CODES_THAT_ARE_NO_OBSTACLE]
    situation = Facts(session.cluster.status()).situation
    obstacles = [*map(_obstacle_of, found), *_replicas_out_of_sync(session), *_outdated_files(session, situation)]
    obstacles += [
        Obstacle(f"node.new/{node.name}", f"{node.name} has only just come back") for node in situation.nodes if node.calm_from_s
    ]
    # An action that began during the checks would explain what they have found.
    is_at_rest = is_at_rest and session.cluster.wait(POLL_INTERVAL_S)
    return ClusterCondition(situation, is_at_rest, obstacles, [_obstacle_of(each) for each in found if each.is_outage])


def _obstacle_of(finding: Finding) -> Obstacle:
    """A service that is down gets no worse if it fails on another host, or for another reason."""
    outage_key = f"down/{finding.resource}" if finding.resource else ""
    is_broken = (finding.is_outage or bool(finding.failed_at_s)) and not finding.under_way
    key = outage_key if outage_key and finding.is_outage and is_broken else f"{finding.code}/{finding.resource}/{finding.node}"
    return Obstacle("".join(key.split()), finding.sentence(), is_broken, part_of=outage_key)


def _replicas_out_of_sync(session: CommandContext) -> Iterator[Obstacle]:
    """Yield an obstacle for each database that has replicas, but none that could take over. Doctor gives a new one some time."""
    for database in configured_databases(session.cluster.configuration()):
        status = read_status(session, database)
        if status.primary and status.running - {status.primary} and not status.ready_replicas:
            yield Obstacle(f"replica.not-ready/{database.id}", f"no replica of {database.id} is in sync")


def _outdated_files(session: CommandContext, situation: ObservedClusterState) -> Iterator[Obstacle]:
    """Yield an obstacle for each declared path that a node has not reported as current. Just after a boot, it reports nothing."""
    root = session.cluster.cib()
    for node in (each.name for each in situation.nodes if each.online and each.kind == "member"):
        for path in paths_not_current(root, node):
            yield Obstacle(f"files.not-current/{node}/{''.join(path.split())}", f"{path} is not current on {node}")


def run_readiness_tests(session: CommandContext) -> None:
    """Make all nodes test now whether they could start the services, so that `read_condition` does not judge by old results."""
    with contextlib.suppress(Refused):  # A user without that right, or an older node, leaves the last results in place.
        ReadinessRequester(session.cluster.call).validate()


def handover_obstacles(session: CommandContext, node: str) -> list[Obstacle]:
    """Return what would be down without `node`: the services that no other node may run, and the quorum."""
    lost = services_lost_in_standby(current_scheduler_input(session), node)
    found = [
        Obstacle(f"handover/{each.resource}/{node}", f"without {node}, {each.resource} {each.what}", is_broken=True)
        for each in lost
    ]
    if risk := sbd_self_fencing_warning((node,)) or stop_warning(EngineFacts.from_json(engine_status())):
        found.append(Obstacle(f"{risk.code}/{node}", f"without {node}, {risk.what}"))
    return found


def services_on(situation: ObservedClusterState, node: str) -> list[str]:
    """Return the ids of the top-level resources that are active on `node`."""
    return [top.id for top in situation.resources if any(node in part.nodes for part in all_primitives([top]))]


def present_obstacle_keys(session: CommandContext) -> list[str] | None:
    """Return the keys of the present obstacles. Return None if there is no service to protect, or no manager to ask."""
    try:
        condition = read_condition(session)
    except Refused:
        return None
    is_serving = any(services_on(condition.situation, node.name) for node in condition.situation.nodes if node.online)
    return [each.key for each in condition.obstacles] if is_serving else None


def wait_until_no_worse(session: CommandContext, node: str, tolerated: Sequence[str], timeout_s: float) -> str:
    """Wait until `node` is back and the cluster is steady, with no obstacles but those with the `tolerated` keys.

    Return "", or why the wait was given up.
    """
    wait, until_s, is_tested = SteadyWait(tolerated), time.monotonic() + timeout_s, False
    while not (wait.is_over or wait.is_hopeless) and time.monotonic() < until_s:
        try:
            condition = read_condition(session)
        except Refused as refused:  # This host's own manager may be the one that restarts.
            wait.observe(time.monotonic(), [Obstacle("manager", refused.reports[0].what)], is_at_rest=False)
        else:
            is_away = any(each.name == node and not each.online for each in condition.situation.nodes)
            is_at_rest = condition.is_at_rest and not is_away
            if is_at_rest and not is_tested:
                run_readiness_tests(session)
                is_tested = True
                continue
            wait.observe(time.monotonic(), condition.obstacles, is_at_rest=is_at_rest)
        time.sleep(POLL_INTERVAL_S)
    return "" if wait.is_over else wait.reason
