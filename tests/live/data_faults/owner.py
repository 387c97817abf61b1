"""The cluster's owner after a fault: waits while the cluster works, asks `crm doctor`, and follows the manual."""

from __future__ import annotations

import math
import time
from collections.abc import Callable
from xml.etree import ElementTree

from standfast.diagnosis.findings.under_way import QUIET_S_MAX
from tests.live.data_faults.cluster import Cluster
from tests.live.data_faults.guide import REBUILD

PATIENCE_S = 15.0
"""How long the owner watches a problem before asking doctor. By then, each of the scripts' monitors has run."""
WHOLE_S = 420.0
"""When the owner gives up. It covers an agent's start that times out, and then a new copy of the data."""
MOST_REPAIRS = 4
UNDER_WAY = "UNDER WAY:"
"""Begins doctor's output if the only problem is one that the cluster is about to end. The exit code is 0 then."""
UNDER_WAY_S = QUIET_S_MAX + PATIENCE_S
"""How long doctor may say that of an idle cluster. Its own bound counts from the last operation, and in whole seconds."""


class Owner:
    """Makes the cluster whole once all hosts are back. The owner never overrides a wait, because no host is missing then."""

    def __init__(self, cluster: Cluster, log: Callable[[str], None]) -> None:
        self.false_oks: list[str] = []
        """What was wrong each time that doctor said OK, or "under way" for too long."""
        self.rebuilds = 0
        self.owed: list[str] = []
        """Commands that lift a standby or a pin. They may have been typed without quorum, so the owner repeats them."""
        self._cluster, self._log = cluster, log

    def make_whole(self) -> str:
        """Return "" once the cluster is whole, or doctor wrongly says so. Otherwise return the problem that remains."""
        begun_s = watched_since_s = time.monotonic()
        under_way_until_s = math.inf
        repairs = 0
        while problem := self._cluster.problem(begun_s) or self._cluster_problem():
            if time.monotonic() - begun_s > WHOLE_S:
                return problem
            self._cluster.waits.sleep(1)
            if time.monotonic() - watched_since_s < PATIENCE_S:
                continue
            if not self._is_idle():
                under_way_until_s = math.inf
                continue
            problem_before = self._cluster.problem(begun_s)
            doctor = self._cluster.console(self._cluster.primary()).type("crm doctor")
            if not (problem := self._cluster.problem(begun_s)):
                watched_since_s, under_way_until_s = time.monotonic(), math.inf
                continue
            if doctor.output.startswith(UNDER_WAY):
                under_way_until_s = min(under_way_until_s, time.monotonic() + UNDER_WAY_S)
                if time.monotonic() < under_way_until_s:
                    watched_since_s = time.monotonic()
                    continue
                problem += f", after {UNDER_WAY_S:.0f} s in which a change was said to be under way"
            if problem_before and doctor.exit_code == 0:
                self.false_oks.append(problem)
                self._log(f"doctor says OK, but {problem}")
                return ""
            if repairs == MOST_REPAIRS:
                return problem
            self._log(f"the owner repairs the cluster, because {problem}")
            self._repair(doctor.output, is_first_try=repairs == 0)
            repairs += 1
            watched_since_s, under_way_until_s = time.monotonic(), math.inf
        self._tidy_up()
        return ""

    def _cluster_problem(self) -> str:
        """Return "" if every host runs, every node is online and may be promoted, and the cluster is idle."""
        if off := [host.name for host in self._cluster.site.machines if not host.is_on]:
            return f"{off[0]} is off"
        status = self._status()
        if sum(node.get("online") == "true" for node in status.iterfind("nodes/node")) < len(self._cluster.nodes):
            return "a node is offline"
        scores = status.iterfind(f"node_attributes/node/attribute[@name='master-{self._cluster.guide.resource}']")
        if any(score.get("value", "").startswith("-") for score in scores):
            return "the agent would not promote the replica"
        return "" if self._is_idle() else "the cluster is busy"

    def _is_idle(self) -> bool:
        return not self._cluster.console().type("crm_resource --wait -T 5", is_logged=False).exit_code

    def _status(self) -> ElementTree.Element:
        status = self._cluster.console().type("crm_mon --output-as xml", is_logged=False)
        return ElementTree.Element("nothing") if status.exit_code else ElementTree.fromstring(status.output)

    def _tidy_up(self) -> None:
        """Repeat the owed commands, and clear old failures. Otherwise doctor would never say OK again, and could not be wrong."""
        commands, self.owed = self.owed, []
        if self._status().find("failures/failure") is not None:
            commands.append("crm --wait resource cleanup")
        if commands:
            self._cluster.console().type("\n".join(commands))

    def _repair(self, advice: str, *, is_first_try: bool) -> None:
        """Do what the guide says for a host that does not rejoin. A cleanup comes first, unless doctor advises a new copy."""
        cluster, primary = self._cluster, self._cluster.primary()
        cluster.console().type("crm_mon -1rfA")
        replica = next(host for host in cluster.servers if host is not primary)
        rebuild = cluster.guide.rebuild(replica.name, primary.name) if primary else ""
        if rebuild and not self.owed and (REBUILD in advice or not is_first_try):
            replica.type(rebuild)
            self.rebuilds += 1
        else:
            cluster.console().type("\n".join([*self.owed, "crm resource cleanup"]))
            self.owed = []
