"""Puts a replica that waits for its silent primary first. Only an operator can end that outage, and it explains the others."""

from __future__ import annotations

from collections.abc import Sequence

from standfast.cib.data_copies import read_data_copies
from standfast.compat.status_text_resources import all_primitives, is_promotable
from standfast.diagnosis.explain.english_grammar import english_list
from standfast.diagnosis.findings.facts import Facts
from standfast.diagnosis.findings.finding import Finding
from standfast.diagnosis.findings.network import CUT_OFF_CODE


def with_waiting_replicas_first(facts: Facts, findings: Sequence[Finding]) -> list[Finding]:
    """Return `findings`, beginning with the outages of the clones that wait. Their states then name the awaited nodes.

    Only this host's own isolation stays before them, because the awaited nodes may then be serving.
    """
    down = {each.resource for each in findings if each.is_outage}
    clones = [top for top in facts.situation.resources if top.id in down and is_promotable(top)]
    if not clones or facts.cib is None:
        return [*findings]
    rows = read_data_copies(facts.cib).by_resource
    own_rows = {top.id: rows.get(all_primitives([top])[0].id.partition(":")[0]) for top in clones}
    silent = {name: row.silent for name, row in own_rows.items() if row is not None and row.silent}

    def with_wait(finding: Finding) -> Finding:
        if not (finding.is_outage and (nodes := silent.get(finding.resource))):
            return finding
        return finding._replace(state=f"{finding.state}: the replica waits for {english_list(nodes)}", awaits_operator=True)

    return sorted(map(with_wait, findings), key=lambda each: (each.code != CUT_OFF_CODE, not each.awaits_operator))
