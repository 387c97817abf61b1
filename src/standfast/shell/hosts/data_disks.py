"""Finds the full disks under this host's databases.

A database server exits when its disk is full, and its agent reports a misleading cause, such as a timeout or inconsistent data.
"""

from __future__ import annotations

import os
from collections.abc import Iterator, Sequence

from lxml.etree import _Element as Element

from standfast.base.primitive_settings import agent_of, parameters_of
from standfast.base.quoting import quoted
from standfast.diagnosis.explain.explanation import Advice
from standfast.diagnosis.findings.finding import Finding, Impact

DATABASE_FREE_BYTES_MIN = 16 << 20
"""The least free space that a database needs: the size of one segment of PostgreSQL's write-ahead log."""
_DATA_DIR_PARAMETERS = ("datadir", "pgdata")
"""The names that agents give their data directory. If pgsqlms has both, `pgdata` holds only the configuration."""
_DEFAULT_DATA_DIR_BY_AGENT = {
    **dict.fromkeys(("pgsql", "pgsqlms"), "/var/lib/pgsql/data"),
    **dict.fromkeys(("mysql", "mariadb", "galera"), "/var/lib/mysql"),
}


def database_disk_faults(configuration: Element, node: str) -> Iterator[Finding]:
    """Yield one finding for each full disk of this host, which is `node`, that holds the data of a configured resource."""
    users: dict[int, list[tuple[str, str]]] = {}
    for primitive in configuration.iterfind(".//primitive"):
        named = filter(None, map(parameters_of(primitive).get, _DATA_DIR_PARAMETERS))
        folder = next(named, _DEFAULT_DATA_DIR_BY_AGENT.get(agent_of(primitive)[2], ""))
        try:
            device, found = os.stat(folder).st_dev, os.statvfs(folder)
        except OSError:
            continue  # It is no database, or its data directory is not on this host.
        if found.f_bavail * found.f_frsize < DATABASE_FREE_BYTES_MIN:
            users.setdefault(device, []).append((primitive.get("id", ""), folder))
    for some in users.values():
        (name, folder), names = some[0], frozenset(name for name, _ in some)
        state, why = f"the disk under {folder} is full", f"{name} cannot write on {node}, and may not start"
        advice = Advice(f"free space on {node}: df {quoted(folder)}; then run crm doctor again")
        yield Finding("health.data-disk-full", state, advice, detail=why, resource=name, node=node, involves=names)


def with_full_disk_first(disk: Finding, findings: Sequence[Finding]) -> list[Finding]:
    """Return `findings` with `disk`. If a database on it is down or has failed there, the disk is the cause and comes first."""
    failures = [each for each in findings if each.failed_at_s and each.resource.partition(":")[0] in disk.involves]
    # A service that is down names no node, and neither does a failure on several nodes.
    has_failed_here = any(each.node in (disk.node, "") for each in failures)

    def is_symptom(finding: Finding) -> bool:
        if finding.is_outage:
            is_here = finding.node == disk.node if finding.node else has_failed_here
            return is_here and not disk.involves.isdisjoint(finding.involves)
        return finding in failures and finding.node == disk.node

    if not (symptoms := [*filter(is_symptom, findings)]):
        return [*findings, disk]
    impact = Impact.OUTAGE if any(each.is_outage for each in symptoms) else disk.impact
    return [
        disk._replace(impact=impact),
        *(each._replace(part_of=disk.advice) if is_symptom(each) else each for each in findings),
    ]
