"""Measures how long a client cannot write to a database, on Standfast and on Pacemaker with the same configuration.

    .venv/bin/python -m tests.live.comparisons.compare_databases [redis|postgresql|mariadb...] [--runs N]

This is not a test: it prints the outages of both stacks. It needs root, and Debian's pacemaker, corosync,
crmsh and database servers.
"""

from __future__ import annotations

import argparse
import statistics
import subprocess
import sys
import time
from collections.abc import Iterable
from pathlib import Path

from standfast.lab import engine_clusters
from standfast.lab.cluster_stacks import Pacemaker, Stack, Standfast
from tests.live.rigs.database_cluster import DatabaseCluster
from tests.live.rigs.databases import DATABASES
from tests.live.rigs.live_faults import write_for_three

STEPS = ("switch_over", "kill_server", "cut")
SHELLFUNCS = "/usr/lib/ocf/lib/heartbeat/ocf-shellfuncs"


class PacemakerOfDebian(Pacemaker):
    """Pacemaker with a workaround: Debian 12's agents call `crm_attribute -p -v VALUE`, which its crm_attribute rejects."""

    def prepare(self) -> None:
        """Prepare two or three hosts, and patch ocf-shellfuncs to pass `-v VALUE` as `--attr-value=VALUE`."""
        super().prepare()
        if len(self.lab.hosts) > len(engine_clusters.NAMES):
            write_for_three(self.lab)
        for host in self.lab.hosts.values():
            value = '$([ "$1" = -v ] && echo "--attr-value=$2" || echo "$@")'
            mended = host.read(SHELLFUNCS).replace("crm_attribute -p $@", f"crm_attribute -p {value}")
            host.write("/run/shellfuncs", mended.encode())
            host.run(["mount", "--bind", "/run/shellfuncs", SHELLFUNCS])


def measure(kind: type[Stack] | None, name: str, wait_s: float) -> list[float]:
    """Run all steps on fresh hosts, and return the longest gap between two acknowledged writes for each step.

    `wait_s` is the delay before the server is killed.
    """
    with DatabaseCluster(DATABASES[name], kind) as cluster:
        cluster.settle()
        gaps_s = []
        for step in STEPS:
            if step == "kill_server":
                time.sleep(wait_s)
            gaps_s.append(getattr(cluster, step)())
        tell(name, kind, gaps_s, f"lost {len(cluster.writer.lost())}")
        return gaps_s


def tell(name: str, kind: type[Stack] | None, gaps_s: Iterable[float], more: str) -> None:
    """Print one row of the table."""
    print(f"{name:17} {(kind or Standfast).title:22}", *map("{} {:4.1f} s ".format, STEPS, gaps_s), more, flush=True)


def main() -> None:
    """Measure the requested databases, alternating between the stacks.

    Each run kills the server later in its monitor interval. Otherwise the result would depend on when a stack's last monitor
    happened to end.
    """
    parser = argparse.ArgumentParser()
    parser.add_argument("database", nargs="*", choices=[[], *DATABASES], default=[])
    parser.add_argument("--runs", type=int, default=1)
    options = parser.parse_args()
    folder = Path(sys.executable).parent
    subprocess.run(["packaging/tool_client", folder.parent / "client", folder], check=True)  # As in the packages.
    for name in options.database or DATABASES:
        found: dict[type[Stack] | None, list[list[float]]] = {None: [], PacemakerOfDebian: []}
        for run in range(options.runs):
            for kind, runs in found.items():
                runs.append(measure(kind, name, DATABASES[name].monitor_s * run / options.runs))
        for kind, runs in found.items():
            tell(name, kind, map(statistics.median, zip(*runs, strict=True)), f"medians of {options.runs}")


if __name__ == "__main__":
    main()
