"""Finds the nodes that still hold data which an operator has given up with `crm node accept-old-data`."""

from __future__ import annotations

from collections.abc import Iterator

from standfast.cib.data_copies import read_data_copies
from standfast.diagnosis.explain.explanation import Advice
from standfast.diagnosis.findings.facts import Facts
from standfast.diagnosis.findings.finding import Finding
from standfast.diagnosis.findings.replicas import unusable_replicas


def given_up_data(facts: Facts) -> Iterator[Finding]:
    """Yield a finding for each such node that is back. It cannot follow the new primary, so only then is the CIB read."""
    if not (facts.situation.failures or any(unusable_replicas(facts))) or facts.cib is None:
        return
    online = {node.name for node in facts.situation.nodes if node.online}
    for resource, copies in read_data_copies(facts.cib).by_resource.items():
        for node in sorted(online.intersection(copies.given_up)):
            state = f"{node} may hold writes of {resource} that no other node has"
            advice = Advice(f"save what you need of the data on {node}, before you copy the primary's data there")
            yield Finding(
                "replica.diverged", state, advice, "old data was accepted while it was away", resource=resource, node=node
            )
