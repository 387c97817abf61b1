"""Advises on a resource that has failed because another resource of the cluster listens on its port.

The usual advice, to stop the program that has the port, would take that other service down.
"""

from __future__ import annotations

import re
from collections.abc import Sequence

from lxml.etree import _Element as Element

from standfast.diagnosis.readiness_report import readiness_reports
from standfast.scheduler.cluster_model import FailedOperation

ADDRESS_IN_USE_ERROR = "address already in use"
"""The text of EADDRINUSE, in lower case."""
_PORT = re.compile(r"(?:\.\d+:|[]*:]:|port )(\d+)\b")
"""Matches a port after an address, or after the word. The end of a time of day does not match."""


def repair_of_port_conflict(root: Element, failures: Sequence[FailedOperation]) -> str:
    """Return advice if one of the `failures` names a port on which another resource listens. Otherwise return ""."""
    reports = readiness_reports(root)
    for failure in failures:
        said, name, node = (failure.entry.exit_reason or "").lower(), failure.rsc.xml_id, failure.node.name
        if ADDRESS_IN_USE_ERROR not in said or node not in reports:
            continue
        ports = set(map(int, _PORT.findall(said)))
        for rival, result in reports[node].results.items():
            for taken in (each for each in result.listeners if rival != name and each.port in ports):
                return (
                    f"do not stop {rival}, which has {taken.address} port {taken.port} on {node}: the cluster runs both."
                    f" Give {name} another port, or let each of the two listen only on an address of its own, and not on all"
                )
    return ""
