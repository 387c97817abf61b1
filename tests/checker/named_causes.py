"""Holds the first problem that `crm doctor` names to the fault that the trace has at that moment."""

from __future__ import annotations

import re
from typing import NamedTuple

from tests.checker.facts import Facts
from tests.checker.trace import Fault

NOTICED_S = 7
"""A fault that has lasted this long is known to every node, even in a patient cluster."""

_ABSENCE = ("node.offline", "node.unfenced", "node.rejoining", "quorum.none", "links.", "service.down", "quorum.witness-lost")
CODES_BY_FAULT = {
    Fault.POWER_OFF: _ABSENCE,
    Fault.FROZEN: _ABSENCE,
    Fault.HUNG: _ABSENCE,
    Fault.DEAD: _ABSENCE,
    Fault.CUT: _ABSENCE,
    Fault.NO_CARRIER: ("node.", "links.partition", "quorum.none", "service.down", "address.dark-link", "address.suspended"),
    Fault.SICK: ("check.failed", "service.unserved", "service.down"),
}
"""For each fault that the other nodes must notice, how the codes of the findings begin that it can truly cause."""
FAULTS_BY_CLAIM = {
    "the cluster was stopped on {}": (Fault.SHUTDOWN,),
    "the manager of {} has stopped or hangs": (Fault.HUNG, Fault.DEAD),
    "the cluster is not running on {}": (Fault.DEAD,),
    "the witness {} is offline": (Fault.POWER_OFF, Fault.FROZEN, Fault.HUNG, Fault.DEAD, Fault.NO_CARRIER),
}
"""The sentences that state a cause, and the faults of which the named node must then have had one."""


class Diagnosis(NamedTuple):
    """What `crm doctor` on `node` has said: the code and the sentence of each present problem, in its order."""

    at_s: float
    node: str
    problems: tuple[tuple[str, str], ...]


def wrong_cause(facts: Facts, diagnosis: Diagnosis) -> str:
    """Return what is wrong with a diagnosis of a day with one incident, or "" if it is true."""
    said = f"at {diagnosis.at_s:.1f} s, crm doctor on {diagnosis.node}"
    for _, sentence in diagnosis.problems:
        for claim, faults in FAULTS_BY_CLAIM.items():
            for node in (node for node in facts.nodes if claim.format(node) in sentence):
                if not any(begin_s <= diagnosis.at_s for begin_s in facts.times(*faults, node=node).begins):
                    return f"{said} invents a cause: {sentence}"
    faults_by_node = {
        node: lasting
        for node in facts.nodes
        if (lasting := [fault for fault in CODES_BY_FAULT if diagnosis.at_s in facts.times(fault, node=node).after(NOTICED_S)])
    }
    # A cut is recorded on both sides, and a node that is cut off cannot know on which side the fault is.
    suspects = [node for node, lasting in faults_by_node.items() if lasting != [Fault.CUT]]
    if len(suspects) != 1 or (suspects == [diagnosis.node] and faults_by_node[diagnosis.node] != [Fault.SICK]):
        return ""
    faulty_node, lasting = suspects[0], faults_by_node[suspects[0]]
    if not diagnosis.problems:
        return f"{said} finds nothing, although {faulty_node} has the fault {lasting[0]}"
    code, sentence = diagnosis.problems[0]
    is_possible = any(code.startswith(CODES_BY_FAULT[fault]) for fault in lasting)
    if not (is_possible and re.search(rf"\b{faulty_node}\b", sentence)):
        return f"{said} begins with {code} ({sentence}), although {faulty_node} has the fault {lasting[0]}"
    return ""
