"""standfast-alert-notify: an alert agent that calls keepalived's notify scripts, with keepalived's arguments.

    crm configure alert web-notify /usr/sbin/standfast-alert-notify \\
        attributes resource=web instance=WEB notify=/usr/local/bin/tell notify_master="/usr/local/bin/tell-dns up"

The state is MASTER when the resource starts on this host. When the resource stops, the state is BACKUP, or STOP if the host is
leaving the cluster. It is FAULT if the start or the stop fails. With `failed_check=FAULT`, it is also FAULT when the resource
moves away because a health check fails on this host. A host that boots begins with BACKUP, unless the resource starts there.

`notify` is called with the word INSTANCE, the instance's name, the state and the host's priority. With `group=NAME` in place of
`instance`, the first two arguments are the word GROUP and that name. The priority is 100 unless it is given, as in
`priority="lb1=150 lb2=50"`. In `priority="lb1=150 50"`, the last number applies to all other hosts. `notify_master`,
`notify_backup`, `notify_fault` and `notify_stop` are called without added arguments.
"""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Iterator, Mapping, Sequence
from typing import TYPE_CHECKING

from standfast.base import node_attributes
from standfast.base.report import Refused, error
from standfast.cli.tool_runner import run_alert_agent

if TYPE_CHECKING:
    from lxml import etree

    from standfast.base.cluster_status import ObservedClusterState


DEFAULT_VRRP_PRIORITY = "100"
MANAGER_REPLY_TIMEOUT_S = 2.0
BOOT_SETTLE_TIMEOUT_S = 20.0
"""How long to wait for the cluster to settle after this host boots. It must stay below an alert agent's timeout of 30 s."""


def main(argv: Sequence[str] | None = None) -> int:
    return run_alert_agent("standfast-alert-notify", __doc__, _run_notify_commands, argv)


def _run_notify_commands(environment: Mapping[str, str]) -> None:
    state = keepalived_state_for_alert(environment)
    if state == "BACKUP":
        state = _query_keepalived_state_after_stop(environment)
    elif environment["CRM_alert_kind"] == "node" and environment.get("CRM_alert_desc") == "member":
        state = _query_keepalived_state_after_boot(environment)
    failed = []
    for command, arguments in notify_commands_for_state(environment, state):  # like keepalived, run all even if one fails
        code = subprocess.call(["/bin/sh", "-c", f'{command} "$@"', "notify", *arguments])
        failed += [error("alert.notify", f"{command} ended with {code}", "", "try it by hand")] if code else []
    if failed:
        raise Refused(*failed)


def notify_commands_for_state(environment: Mapping[str, str], state: str) -> Iterator[tuple[str, tuple[str, ...]]]:
    """Yield each keepalived notify command to run for this state, with its arguments."""
    if environment.get("notify") and state:
        group = environment.get("group", "")
        whose = ("GROUP", group) if group else ("INSTANCE", environment.get("instance", ""))
        words = environment.get("priority", "").split()
        others = next((word for word in words if word.isdigit()), DEFAULT_VRRP_PRIORITY)
        priorities = dict(word.partition("=")[::2] for word in words)
        yield environment["notify"], (*whose, state, priorities.get(environment.get("CRM_alert_node", ""), others))
    if command := environment.get(f"notify_{state.lower()}"):
        yield command, ()


def keepalived_state_for_alert(environment: Mapping[str, str]) -> str:
    """Translate an alert into a keepalived state (MASTER, BACKUP or FAULT), or "" if the alert is irrelevant."""
    task = environment.get("CRM_alert_task", "")
    if environment.get("CRM_alert_rsc") != environment.get("resource") or task not in ("start", "stop"):
        return ""
    if environment.get("CRM_alert_rc") != environment.get("CRM_alert_target_rc", "0"):
        return "FAULT"
    return "MASTER" if task == "start" else "BACKUP"


def _query_keepalived_state_after_boot(environment: Mapping[str, str]) -> str:
    """Return the keepalived state to report when a node joins the cluster, or "" if there is nothing to report.

    The state is BACKUP if the node is this host, and the resource does not run here once the cluster has settled.
    If the resource does start here, nothing is reported, because the start triggers its own alert.
    """
    from standfast.api.status_json import cluster_state_from_json
    from standfast.client.daemon_connection import Connection

    try:
        with Connection("manager", timeout_s=BOOT_SETTLE_TIMEOUT_S + MANAGER_REPLY_TIMEOUT_S) as manager:
            if manager.status()["local_node"] != environment.get("CRM_alert_node"):
                return ""
            manager.call("wait", timeout_s=BOOT_SETTLE_TIMEOUT_S)
            status = manager.status()
    except (Refused, OSError):
        return ""
    return initial_keepalived_state(cluster_state_from_json(status["situation"]), environment)


def initial_keepalived_state(situation: ObservedClusterState, environment: Mapping[str, str]) -> str:
    """Return the keepalived state to report for a node that has just joined the cluster.

    The state is BACKUP, or "" (nothing to report) if the resource already runs on that node.
    """
    found = list(situation.resources)
    for resource in found:  # The loop appends each resource's children to `found`, so it visits nested resources too.
        found += resource.children
    here = [each for each in found if each.id == environment.get("resource") and environment.get("CRM_alert_node") in each.nodes]
    return "" if here else "BACKUP"


def _query_keepalived_state_after_stop(environment: Mapping[str, str]) -> str:
    """Return the keepalived state for a stopped resource, based on the CIB. Return BACKUP if the manager does not answer."""
    from lxml import etree

    from standfast.client.daemon_connection import Connection

    try:
        with Connection("manager", timeout_s=MANAGER_REPLY_TIMEOUT_S) as manager:
            root = etree.fromstring(manager.call("cib.query")["xml"].encode())
    except (Refused, OSError):
        return "BACKUP"
    return keepalived_state_after_stop(root, environment)


def keepalived_state_after_stop(root: etree._Element, environment: Mapping[str, str]) -> str:
    """Return the keepalived state to report after the resource has stopped.

    The state is STOP if the node is shutting down. If a health check of the resource is failing on the node, the state is the
    value of the alert's `failed_check` attribute, if set. In all other cases the state is BACKUP.
    """
    node = environment.get("CRM_alert_node", "")
    leaving = root.xpath("status/node_state[@uname=$node]/transient_attributes//nvpair[@name='shutdown']/@value", node=node)
    if any(value != "0" for value in leaving):
        return "STOP"
    if environment.get("failed_check") and node in node_attributes.failing_checks_by_node(root, environment.get("resource", "")):
        return environment["failed_check"]
    return "BACKUP"


if __name__ == "__main__":
    sys.exit(main())
