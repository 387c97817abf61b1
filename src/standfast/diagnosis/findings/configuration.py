"""Finds the states of the configuration that need attention: maintenance, leftovers, and changes lost in a merge."""

from __future__ import annotations

from collections.abc import Iterator

from standfast.base.cib_values import is_true
from standfast.diagnosis.explain.english_grammar import english_list
from standfast.diagnosis.explain.explanation import Advice
from standfast.diagnosis.findings.facts import Facts
from standfast.diagnosis.findings.finding import Finding


def maintenance_mode(facts: Facts) -> Iterator[Finding]:
    if dict(facts.situation.options).get("maintenance-mode") == "true":
        advice = facts.advice_to_leave_state("maintenance-mode", "crm maintenance off")
        detail = "nothing is started, stopped or monitored"
        yield Finding("cluster.maintenance", "the cluster is in maintenance", advice, detail=detail)


def running_orphans(facts: Facts) -> Iterator[Finding]:
    if is_true(dict(facts.situation.options).get("stop-removed-resources", "true")):
        return
    for each in (each for each in facts.situation.resources if each.orphaned and each.nodes):
        advice = Advice("", ("crm configure property stop-orphan-resources=true",), f"{each.id} stops", (each.id,))
        state = f"it still runs on {english_list(each.nodes)} without being configured"
        yield Finding("resource.orphan", state, advice, f"{each.id} was deleted while stop-orphan-resources is false")


def merge_conflicts(facts: Facts) -> Iterator[Finding]:
    for each in facts.status.get("conflicts", ()):
        # This module loads lxml, which `crm status` does not need otherwise.
        from standfast.cib.merge_conflicts import KEEP_WINNING_VALUE_COMMAND

        advice = Advice(f"{each['remedy']}; {KEEP_WINNING_VALUE_COMMAND} {each['id']} keeps it as it is")
        yield Finding("cib.conflict", f"changed on both sides while the nodes were apart: {each['text']}", advice)
