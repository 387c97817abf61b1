"""Builds the CIB of a settled cluster, and adds readiness reports to it as the nodes would."""

from __future__ import annotations

from copy import deepcopy
from dataclasses import replace

import msgspec
from lxml import etree

from standfast.base.node_attributes import READINESS_ATTRIBUTE
from standfast.diagnosis.explain.explain_resource import SchedulerInput, run_scheduler
from standfast.diagnosis.explain.what_if import simulate_until_settled
from standfast.diagnosis.readiness_plan import resources_to_test
from standfast.diagnosis.readiness_report import ReadinessReport, ResourceResult, encode_report
from standfast.scheduler.injected_events import get_or_create_child, node_state
from standfast.sim.cluster.cluster_world import WALL_CLOCK_START_S
from standfast.tools.rehearse import _parse_crm_text

UNFENCED = "property stonith-enabled=false\n"
NAMES = ("alpha", "beta", "gamma")
NOW_S = WALL_CLOCK_START_S


def cluster(text: str, nodes: int = 2, **attributes: dict[str, str]) -> SchedulerInput:
    """Return the scheduler's input for a settled cluster with the crm configuration `text` and all nodes online.

    `attributes` maps a node's name to the transient attributes that agents have set on it.
    """
    root = _parse_crm_text(("".join(f"node {n}: {name}\n" for n, name in enumerate(NAMES[:nodes], 1)) + text).encode(), "text")
    root.attrib.update({"have-quorum": "1", "dc-uuid": "1"})
    for number, name in enumerate(NAMES[:nodes], 1):
        pairs = "".join(f'<nvpair id="{name}-{key}" name="{key}" value="{v}"/>' for key, v in attributes.get(name, {}).items())
        state = f"""<node_state id="{number}" uname="{name}" in_ccm="true" crmd="online" join="member" expected="member">
            <transient_attributes id="{number}"><instance_attributes id="s{number}">{pairs}</instance_attributes>
            </transient_attributes></node_state>"""
        next(root.iter("status")).append(etree.fromstring(state))
    return SchedulerInput(simulate_until_settled(SchedulerInput(root, NOW_S), root)[1], NOW_S)


def with_attribute(question: SchedulerInput, node: str, name: str, value: str) -> SchedulerInput:
    root = deepcopy(question.root)
    attributes = get_or_create_child(node_state(root, node), "transient_attributes", node)
    pairs = get_or_create_child(attributes, "instance_attributes", f"status-{node}")
    pairs[:] = [pair for pair in pairs if pair.get("name") != name]
    etree.SubElement(pairs, "nvpair", id=f"{node}-{name.strip('#')}", name=name, value=value)
    return replace(question, root=root)


def with_reports(question: SchedulerInput, **changes: dict[str, dict[str, object]]) -> SchedulerInput:
    """Add reports that every resource has run and passes its readiness test on every node.

    `changes` overrides fields of these results, by node and resource.
    """
    cluster = run_scheduler(question).cluster
    for node in cluster.nodes:
        results = {}
        for subject in resources_to_test(cluster, node):
            passed = ResourceResult(subject.tested, has_run=True)
            results[subject.id] = msgspec.structs.replace(passed, **changes.get(node.name, {}).get(subject.id, {}))
        question = with_attribute(question, node.name, READINESS_ATTRIBUTE, encode_report(ReadinessReport(results)))
    return question
