"""Keeps the last run of a systemd timer with `Persistent=true` in the cluster, so that each due time runs once.

systemd keeps that time as the modification time of a stamp file, on each host separately. It reads the stamp when the timer
starts, and touches it just before it starts the job (src/core/timer.c). Here the node that runs a job also records the time in
its attribute `RESOURCE-last-run`. The latest of these attributes is the cluster's record, so the two sides of a split merge
without a conflict.

The unit runner (runtime/agents/systemd_units.py) calls `share` before it starts a timer, and when it finds one running. systemd
calls `claim` before each start of the job.

Invariants:
- The record and each stamp name only a due time whose job was allowed to begin, or the first start of the timer.
- While the manager runs, a job begins only after the cluster has confirmed its record. The change counts as an agent's, so it
  fails if another partition may take the timer over (controller/requests/agent_changes.py).
"""

from __future__ import annotations

import contextlib
import os
import sys
import time
from collections.abc import Sequence
from pathlib import Path

from standfast.base.exit_codes import EXIT_DISCONNECTED
from standfast.base.report import Refused
from standfast.cli import attribute_sets
from standfast.cli.manager_client import ManagerClient
from standfast.cli.tool_runner import AGENT_RESOURCE_ID_ENV_VAR
from standfast.compat.xml_text import xpath_literal
from standfast.host.unit_overrides import RUNTIME_DROP_IN_DIR, SKIP_JOB_EXIT_CODE, is_cluster_controlled

STAMP_DIR = "/var/lib/systemd/timers"
LAST_RUN_SUFFIX = "-last-run"
CLAIM_TIMEOUT_S = 60.0
"""How long a job waits for the cluster's confirmation. By default, systemd gives a service 90 s to start."""
MANAGER_RESTART_TIMEOUT_S = 15.0
"""How long a job waits for a manager that is not running. After that the cluster counts as stopped, and the job runs."""
RETRY_S = 0.5
NEVER_NS = 1_000_000_000
"""A stamp that is older than any record. systemd would ignore a stamp of zero."""


class TimerRuns:
    """The last run of one timer, as this host's stamp and the cluster's record have it. Times are Unix times in nanoseconds."""

    def __init__(self, manager: ManagerClient, resource: str, unit: str, stamp_dir: Path, drop_in_dir: Path) -> None:
        self._manager = manager
        self._resource, self._unit = resource, unit
        self._attribute = resource + LAST_RUN_SUFFIX
        self._stamp = stamp_dir / f"stamp-{unit}"
        self._drop_in_dir = drop_in_dir

    def share(self) -> None:
        """Bring the stamp and the record to the later of the two. Raise Refused if the record cannot be read.

        If there is neither, both begin now, so that another host can make up a first due time that falls into an outage.
        """
        if self._runs_on_every_host():
            return
        stamp_ns, recorded_ns = self._read_stamp_ns(), self._read_record_ns()
        last_ns = max(stamp_ns, recorded_ns) or time.time_ns()
        if last_ns > stamp_ns:
            self._write_stamp(last_ns)
        if last_ns > recorded_ns:
            with contextlib.suppress(Refused):  # The next job records a later time.
                self._write_record(last_ns)

    def claim(self) -> bool:
        """Record the due time for which systemd is starting the job, and return True if the job may begin.

        A start by hand has no new due time, and may always begin.
        """
        due_ns = self._read_stamp_ns()
        if due_ns <= NEVER_NS:
            return True
        # If this process is killed or refused, the next start of the timer must not take the due time for done.
        self._write_stamp(NEVER_NS)
        may_begin = self._wait_until_recorded(due_ns)
        if may_begin:
            self._write_stamp(due_ns)
        return may_begin

    def _wait_until_recorded(self, due_ns: int) -> bool:
        began_s = time.monotonic()
        while (waited_s := time.monotonic() - began_s) < CLAIM_TIMEOUT_S:
            try:
                if self._runs_on_every_host() or self._read_record_ns() >= due_ns:
                    return True
                # While the timer stops, the manager admits its changes even without quorum.
                if not is_cluster_controlled(self._drop_in_dir, self._unit):
                    return False
                self._write_record(due_ns)
            except Refused as refused:
                if refused.exit_code == EXIT_DISCONNECTED and waited_s >= MANAGER_RESTART_TIMEOUT_S:
                    return True  # The next manager finds the timer running, and records the stamp.
                time.sleep(RETRY_S)
            else:
                return True
        return False

    def _runs_on_every_host(self) -> bool:
        path = f"/cib/configuration/resources/*[self::clone or self::master]//primitive[@id={xpath_literal(self._resource)}]"
        return bool(self._manager.find_elements(path))

    def _read_record_ns(self) -> int:
        path = f"/cib/configuration/nodes/node/instance_attributes/nvpair[@name={xpath_literal(self._attribute)}]"
        values = (pair.get("value", "") for _, pair in self._manager.find_elements(path))
        return max((int(value) for value in values if value.isdecimal()), default=0)

    def _write_record(self, time_ns: int) -> None:
        place = attribute_sets.attribute_location(self._manager, "nodes", "", is_utilization=False)
        found = attribute_sets.find(self._manager, place, attribute_sets.AttributeFilter(self._attribute))
        attribute_sets.update(self._manager, place, self._attribute, str(time_ns), found)

    def _read_stamp_ns(self) -> int:
        try:
            return self._stamp.stat().st_mtime_ns
        except FileNotFoundError:
            return 0

    def _write_stamp(self, time_ns: int) -> None:
        self._stamp.parent.mkdir(parents=True, exist_ok=True)
        self._stamp.touch()
        os.utime(self._stamp, ns=(time_ns, time_ns))


def main(arguments: Sequence[str]) -> int:
    """Run `share RESOURCE TIMER` or `claim RESOURCE TIMER`, and return the exit code."""
    verb, resource, unit = arguments
    os.environ[AGENT_RESOURCE_ID_ENV_VAR] = resource
    runs = TimerRuns(ManagerClient("timer"), resource, unit, Path(STAMP_DIR), Path(RUNTIME_DROP_IN_DIR))
    if verb == "claim":
        if runs.claim():
            return 0
        sys.stderr.write(f"The cluster has not confirmed this run. The host that starts {unit} next makes it up.\n")
        return SKIP_JOB_EXIT_CODE
    try:
        runs.share()
    except Refused as refused:
        sys.stderr.write(f"{refused.reports[0].as_one_line()}\n")
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
