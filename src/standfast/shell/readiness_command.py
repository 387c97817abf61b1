"""`crm cluster readiness` asks all nodes to test now whether they could take over the resources, and shows any problems."""

from __future__ import annotations

import contextlib
import os
import time
from collections.abc import Collection, Mapping
from typing import TYPE_CHECKING, Any

from standfast.base.node_attributes import FAILED_DRILL_ATTRIBUTE_PREFIX, READINESS_ATTRIBUTE, READINESS_REQUEST_ATTRIBUTE
from standfast.base.report import Refused, error
from standfast.client.local_files import selected_cib_file
from standfast.compat.xml_text import build_attribute_update_xml, transient_attribute_location
from standfast.diagnosis.explain.explain_resource import SchedulerInput
from standfast.diagnosis.readiness_report import UnitState, decode_report

if TYPE_CHECKING:
    from lxml import etree

    from standfast.shell.command_context import CommandContext

READINESS_TEST_TIMEOUT_S = 60.0
"""How long to wait for a node to finish testing whether it could take over the resources.

The test of an unresponsive fence device alone takes 40 s.
"""
READINESS_RERUN_TIMEOUT_S = 10.0
RESOURCES_FOR_READINESS_RERUN_MAX = 50
"""The largest number of resources for which `crm what-if all` first reruns the nodes' readiness tests.

A readiness test checks whether a node could take over the resources. With more resources the tests would take several seconds,
so the command uses their most recent results.
"""
READINESS_POLL_INTERVAL_S = 0.25


def request_readiness_tests(
    session: CommandContext, nodes: Collection[str], timeout_s: float = READINESS_TEST_TIMEOUT_S, unit: str = ""
) -> list[str]:
    """Make all nodes test whether they could take over the resources, and wait for the results of `nodes`.

    Return the nodes that did not answer within `timeout_s` seconds. With `unit`, the nodes also report on that systemd unit.
    """
    local = session.cluster.call("node.local")
    token = os.urandom(4).hex()
    if unit:
        token += f":{unit}"
    xml = build_attribute_update_xml(
        transient_attribute_location(local["name"], local["node"]), READINESS_REQUEST_ATTRIBUTE, token
    )
    session.cluster.apply([{"kind": "modify", "scope": "status", "xml": xml, "allow_create": True}])
    until_s = time.monotonic() + timeout_s
    while True:
        time.sleep(READINESS_POLL_INTERVAL_S)
        reports = {name: decode_report(text) for name, text in _encoded_readiness_reports(session.cluster.cib()).items()}
        silent = [name for name in nodes if (report := reports.get(name)) is None or token not in report.answered]
        if not silent or time.monotonic() > until_s:
            return silent


def unit_state_by_node(session: CommandContext, unit: str, nodes: Collection[str]) -> dict[str, UnitState]:
    """Ask `nodes` about a systemd unit, which need not be configured yet. Omit the nodes that give no answer."""
    silent = request_readiness_tests(session, nodes, unit=unit)
    states = {}
    for node, text in _encoded_readiness_reports(session.cluster.cib()).items():
        report = decode_report(text)
        if node in nodes and node not in silent and report is not None and unit in report.units:
            states[node] = report.units[unit]
    return states


def rerun_readiness_tests_if_cheap(session: CommandContext) -> None:
    """Make the nodes test again whether they could take over the resources, if the cluster is small and idle.

    Do nothing if the user lacks permission to request these tests.
    """
    if selected_cib_file():
        return
    root = session.cluster.cib()
    nodes = _encoded_readiness_reports(root)
    if nodes and len(root.findall("configuration/resources//primitive")) <= RESOURCES_FOR_READINESS_RERUN_MAX:
        with contextlib.suppress(Refused):
            if session.cluster.wait(READINESS_POLL_INTERVAL_S):
                request_readiness_tests(session, nodes, READINESS_RERUN_TIMEOUT_S)


def _encoded_readiness_reports(root: etree._Element) -> dict[str, str]:
    """Return each online node's encoded report on whether it could take over resources, by node name. Omit nodes without one."""
    path = f"transient_attributes/instance_attributes/nvpair[@name='{READINESS_ATTRIBUTE}']"
    states = root.iterfind("status/node_state[@crmd='online']")
    return {state.get("uname", ""): pair.get("value", "") for state in states for pair in state.iterfind(path)}


def current_readiness_findings(session: CommandContext, status: Mapping[str, Any]) -> tuple[dict[str, Any], ...]:
    """Return the problems that the nodes found when they tested whether they could take over the resources.

    The problems are read directly from the CIB, because they appear in the cluster manager's status reply only
    a few seconds later.
    """
    from standfast.diagnosis.evidence import TakeoverEvidence, takeover_obstacles_to_json

    root = session.cluster.cib()
    if not _encoded_readiness_reports(root) and not root.xpath(
        "configuration/nodes//nvpair[starts-with(@name, $a)]", a=FAILED_DRILL_ATTRIBUTE_PREFIX
    ):
        return ()
    now_s = int(status["now_s"])
    return takeover_obstacles_to_json(TakeoverEvidence(SchedulerInput(root, now_s, utc_offset_s=time.localtime(now_s).tm_gmtoff)))


def online_members(status: Mapping[str, Any]) -> list[str]:
    return [node["name"] for node in status["situation"]["nodes"] if node["online"] and node["kind"] == "member"]


def show_readiness(session: CommandContext) -> bool:
    """Make all nodes test whether they could take over the resources, and print the problems that they find.

    Return True if every node has answered and has found no problem.
    """
    if selected_cib_file():
        raise Refused(error("readiness.no-cluster", "readiness tests need a running cluster, not a file or a draft"))
    nodes = online_members(session.cluster.status())
    silent = request_readiness_tests(session, nodes)
    found = current_readiness_findings(session, session.cluster.status())
    if session.options.wants_json:
        session.write_json({"findings": list(found), "not_answered": silent})
        return not found and not silent
    blocks = [f"{each['what']}\n  cause: {each['why']}\n  fix:   {each['remedy']}" for each in found]
    for name in silent:
        cause = "the cluster is busy, a test hangs, or its release has no readiness tests"
        blocks.append(f"{name} has not answered\n  cause: {cause}\n  fix:   look at its log: journalctl -u standfast")
    session.output.write("\n".join(blocks) or f"The readiness tests pass on {', '.join(nodes)}.")
    return not blocks
