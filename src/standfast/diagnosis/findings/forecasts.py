"""The findings that forecast a failed takeover, and their format in the status reply and in `crm cluster readiness`.

diagnosis/evidence.py and diagnosis/failure_proof.py make these findings.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any

from standfast.diagnosis.explain.explanation import Advice
from standfast.diagnosis.findings.facts import Facts
from standfast.diagnosis.findings.finding import Finding, Impact
from standfast.diagnosis.findings.replicas import primitives_with_unusable_replicas
from standfast.diagnosis.findings.under_way import replicas_catching_up

READINESS_TEST_COMMAND = "crm cluster readiness"
DRILL_FAILED_CODE = "readiness.drill"
HEALTH_CHECK_FAILED_CODE = "readiness.check"
HOST_LOSS_CODE = "proof.host-loss"


def takeover_obstacles(facts: Facts) -> Iterator[Finding]:
    """Yield what would keep an online node from taking over a resource, unless another check reports the same fault."""
    forecasts = facts.forecasts
    if forecasts is None:
        forecasts = [forecast_from_json(each) for each in (facts.status.get("proof") or {}).get("findings", ())]
    online = {node.name for node in facts.situation.nodes if node.online}
    replicas = primitives_with_unusable_replicas(facts)
    for each in forecasts:
        is_about_replica = each.code == "readiness.replica"
        if each.node not in online or each.code == HEALTH_CHECK_FAILED_CODE or (is_about_replica and each.resource in replicas):
            continue
        commands = () if each.code == DRILL_FAILED_CODE else (READINESS_TEST_COMMAND,)  # Only a drill clears a failed drill.
        under_way = replicas_catching_up(facts, each.resource) if is_about_replica else ""
        yield each._replace(advice=Advice(each.advice.first, commands), under_way=under_way)


def forecast_to_json(finding: Finding) -> dict[str, Any]:
    subject = {"code": finding.code, "resource": finding.resource, "node": finding.node, "is_certain": finding.is_certain}
    return {**subject, "what": finding.state, "why": finding.detail, "remedy": finding.advice.first}


def forecast_from_json(fields: Mapping[str, Any]) -> Finding:
    impact = Impact.WOULD_FAIL if fields.get("is_certain", True) else Impact.DOUBT
    advice = Advice(fields["remedy"])
    return Finding(fields["code"], fields["what"], advice, "", fields["why"], fields["resource"], fields["node"], impact)
