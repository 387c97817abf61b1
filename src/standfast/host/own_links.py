"""Adds findings about this host's own network links to the tools' output when a daemon is down or the cluster is degraded.

This module is cheap to import, and reads corosync.conf and the interfaces only if something is wrong.
"""

from __future__ import annotations

from standfast.client.local_files import RUN_DIR, WAITING_FOR_ADDRESS_FILE, selected_cib_file

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Mapping
    from typing import Any

    from standfast.base.report import Report

NOT_RUNNING_REPORT_CODE = "client.not-running"


def with_missing_address_as_cause(report: Report) -> Report:
    """Extend a "cluster is not running" report with its cause, if this host lacks its address from corosync.conf.

    Return other reports unchanged.
    """
    if report.code != NOT_RUNNING_REPORT_CODE:
        return report
    from standfast.config.nodelist import HOST_LACKS_ADDRESS_REPORT_CODE
    from standfast.host.host_interfaces import local_link_problems

    fault = (
        next((fault for fault in local_link_problems() if fault.code == HOST_LACKS_ADDRESS_REPORT_CODE), None)
        or _read_waiting_for_address_report()
    )
    return report if fault is None else report._replace(why=f"{fault.what}: {fault.why}", remedy=fault.remedy)


def _read_waiting_for_address_report() -> Report | None:
    """Return the report in which a daemon explains why it is waiting for this node's cluster address, or None.

    The daemon saves that report in the run directory. Only the daemon can detect that another host uses the address.
    """
    import json

    from standfast.base.report import error

    try:
        with open(f"{RUN_DIR}/{WAITING_FOR_ADDRESS_FILE}", encoding="utf-8") as file:
            told = json.load(file)
        return error(*(str(told[name]) for name in ("code", "what", "why", "remedy")))
    except (OSError, ValueError, LookupError, TypeError):
        return None


def link_faults_if_cluster_degraded(status: Mapping[str, Any], engine: Mapping[str, Any] | None = None) -> tuple[Report, ...]:
    """Check this host's network links and return their problems, but only if the cluster is degraded.

    The cluster is degraded if `status` or the `engine` status shows, for example, an offline node or a link that is down.
    """
    nodes, known = status["situation"]["nodes"], engine or {}
    links = [
        is_up
        for peer in known.get("peers", ())
        if peer["member"] and peer["node"] != known["local"]
        for _, is_up in peer["links"]
    ]
    is_whole = status["local_state"] == "active" and status["quorate"] and all(node["online"] for node in nodes)
    if selected_cib_file() or (is_whole and all(links)):
        return ()
    from standfast.host.host_interfaces import local_link_problems

    return local_link_problems()
