"""Holds the first problem that `crm doctor` names to the fault that the trace has at that moment."""

from __future__ import annotations

import re
from itertools import product
from typing import NamedTuple

from tests.checker.configuration import Role
from tests.checker.facts import REJOIN_S, Facts
from tests.checker.times import Times
from tests.checker.trace import Entry, Fault, Seen, times_of

NOTICED_S = 8
"""A fault that has lasted this long is known to every node, even in a patient cluster with a third vote."""
SAME_MOMENT_S = 0.1
SETTLING_S = 35
"""A switch port may take this long to forward again, and a lone host says so meanwhile."""
CALM_S = 30
"""A fault is an incident by itself if no other fault or command was in force for this long before it."""

_ABSENCE = ("node.offline", "node.unfenced", "node.rejoining", "quorum.", "links.", "service.down", "route.elsewhere")
CODES_BY_FAULT = {
    Fault.POWER_OFF: (*_ABSENCE, "address.dark-link"),
    Fault.FROZEN: _ABSENCE,
    Fault.HUNG: (*_ABSENCE, "node.silent-manager"),
    Fault.DEAD: (*_ABSENCE, "node.silent-manager"),
    Fault.CUT: _ABSENCE,
    Fault.NO_CARRIER: (*_ABSENCE, "node.", "address.dark-link", "address.suspended"),
    Fault.SICK: ("check.failed", "service.unserved", "service.down"),
}
"""For each fault that the nodes must notice, how the codes of the findings begin that it can truly cause."""
FAULTS_BY_CLAIM = {
    "the cluster was stopped on {}": (Fault.SHUTDOWN,),
    "the manager of {} has stopped or hangs": (Fault.HUNG, Fault.DEAD),
    "the manager of {} does not answer": (Fault.HUNG, Fault.FROZEN, Fault.DEAD),
    "the cluster is not running on {}": (Fault.DEAD,),
    "the witness {} is offline": (Fault.POWER_OFF, Fault.FROZEN, Fault.HUNG, Fault.DEAD, Fault.CUT),
}
"""The sentences that state a cause, and the faults of which the named node must have had one since it was last a member."""


class Diagnosis(NamedTuple):
    """What `crm doctor` on `node` has said: the code and the sentence of each present problem, in its order."""

    at_s: float
    node: str
    problems: tuple[tuple[str, str], ...]


def wrong_cause(facts: Facts, diagnosis: Diagnosis) -> str:
    """Return what is wrong with a diagnosis, or "" if it is true. Its first cause is judged only during a single incident."""
    said = f"at {diagnosis.at_s:.1f} s, crm doctor on {diagnosis.node}"
    for (_, sentence), claim, node in product(diagnosis.problems, FAULTS_BY_CLAIM, facts.nodes):
        if claim.format(node) in sentence and not _has_had(facts, diagnosis, node, FAULTS_BY_CLAIM[claim]):
            return f"{said} invents a cause: {sentence}"
    injected = _single_incident(facts, diagnosis)
    if not injected:
        return ""
    truth = f"{injected[0].node} has the fault {injected[0].kind}"
    if not diagnosis.problems:
        return f"{said} finds nothing, although {truth}"
    code, sentence = diagnosis.problems[0]
    if code != "links.cut-off" and any(each == "links.cut-off" for each, _ in diagnosis.problems):
        return f"{said} begins with {code} ({sentence}), although it knows that its own cable is out"
    unplugged = facts.times(Seen.LINK_DOWN, node=diagnosis.node).extended(SETTLING_S if "its carrier is back" in sentence else 0)
    if code == "links.cut-off" and diagnosis.at_s in unplugged:
        return ""
    # A finding about a route names the other node as its provider does, and the lack of quorum may name no node.
    needs_name = not code.startswith(("route.", "quorum.none"))
    named = [fault for fault in injected if not needs_name or re.search(rf"\b{fault.node}\b", sentence)]
    if code == "service.unknown" and any(_is_in_maintenance(facts, diagnosis, fault) for fault in named):
        code = "node.offline"  # The sentence says that, and adds why nothing is taken over.
    if not any(code.startswith(CODES_BY_FAULT[fault.kind]) for fault in named):
        return f"{said} begins with {code} ({sentence}), although {truth}"
    return ""


def _is_in_maintenance(facts: Facts, diagnosis: Diagnosis, fault: Entry) -> bool:
    return any(diagnosis.at_s in facts.maybe(f"maintenance {owner}", diagnosis.node) for owner in ("cluster", fault.node))


def _has_had(facts: Facts, diagnosis: Diagnosis, node: str, faults: tuple[Fault, ...]) -> bool:
    past = Times([(0, diagnosis.at_s)])
    left_s = max((facts.together(node, diagnosis.node).after(REJOIN_S) & past).ends, default=0)
    own = [each for each in facts.trace.entries(*faults, node=node) if _concerns(each, diagnosis.node)]
    return bool((times_of(own) - facts.before_boot) & Times([(left_s - 1, diagnosis.at_s)]))


def _concerns(fault: Entry, observer: str) -> bool:
    return fault.kind is not Fault.CUT or fault.subject == observer


def _single_incident(facts: Facts, diagnosis: Diagnosis) -> list[Entry]:
    """Return the faults that the diagnosing node must have noticed, if they began at one moment in a calm cluster."""
    now_s, noticed_s = diagnosis.at_s, diagnosis.at_s - NOTICED_S
    lasting = [each for each in facts.trace.entries(*CODES_BY_FAULT) if each.begin_s <= noticed_s and now_s < each.end_s]
    began_s = min((each.begin_s for each in lasting), default=now_s)
    recent = Times([(began_s - CALM_S, now_s)]) - facts.before_boot
    settings = [each for each in facts.trace.entries(Seen.COMMAND) if not each.subject.startswith("create ")]
    disturbances = [each for each in (*facts.trace.entries(*Fault), *settings) if times_of([each]) & recent]
    # A shutdown takes time, and fencing switches a lost node off later.
    first_hit = {each.node for each in lasting if each.begin_s - began_s <= SAME_MOMENT_S}
    later = [each for each in disturbances if abs(each.begin_s - began_s) > SAME_MOMENT_S]
    others = [each for each in later if not _may_be_consequence(facts, each, first_hit)]
    if any(each.kind is not Fault.SHUTDOWN or each.node not in {fault.node for fault in lasting} for each in others):
        return []
    if recent & facts.unwell(diagnosis.node):
        return []
    # A node that is cut off cannot know on which side the fault is, so it may name its peers.
    own = [each for each in lasting if _concerns(each, diagnosis.node) and each.subject != "keeper"]
    if not any(each.kind is not Fault.SICK or _is_check_asked(facts, each) for each in own):
        return []
    return own + [each for each in _unnoticed_cures(facts, now_s) if abs(each.begin_s - began_s) <= SAME_MOMENT_S]


def _may_be_consequence(facts: Facts, fault: Entry, first_hit: set[str]) -> bool:
    """With fencing, return True for a loss of power, and for a daemon that ends with it or on a node in `first_hit`."""
    is_off = fault.begin_s in facts.times(Fault.POWER_OFF, node=fault.node).extended(SAME_MOMENT_S)
    return facts.configuration.has_fencing and fault.kind in (Fault.POWER_OFF, Fault.DEAD) and (is_off or fault.node in first_hit)


def _is_check_asked(facts: Facts, sickness: Entry) -> bool:
    """Return False if the check is about a service that runs once, and that has not run on the sick node (failover-ip.md)."""
    configuration = facts.configuration
    addresses = [Role(name) for name in configuration.checked_addresses if name not in configuration.announced_addresses]
    services = [
        role for each in addresses for role in facts.related(each) if configuration.roles[role] and not facts.is_address(role)
    ]
    if not services or configuration.has_check_for_standbys:
        return True
    return any(facts.ready(role, sickness.node) & times_of([sickness]) for role in services)


def _unnoticed_cures(facts: Facts, now_s: float) -> list[Entry]:
    """Return the sicknesses that have ended since the last run of the slowest health check can have begun."""
    configuration = facts.configuration
    interval_s = max((configuration.monitor_intervals_s.get(name, 0) for name in configuration.checks), default=0)
    return [each for each in facts.trace.entries(Fault.SICK) if now_s - interval_s < each.end_s <= now_s]
