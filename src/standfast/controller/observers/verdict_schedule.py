"""Keeps the verdict current: what each possible failure would do to the cluster (diagnosis/failure_proof.py).

`standfast rehearse --proof` computes it in the background, after changes and once a day. Each node computes its own verdict and
does not share it, so nodes of older releases are unaffected.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from hashlib import sha256
from typing import Any

import msgspec
from lxml import etree

from standfast.base.cluster_events import CibChanged
from standfast.base.decoding import DECODE_ERRORS
from standfast.base.effects import TimerFired
from standfast.base.ids import US_PER_S
from standfast.base.node_attributes import READINESS_ATTRIBUTE, READINESS_REQUEST_ATTRIBUTE
from standfast.base.report import LogReport, notice
from standfast.compat.status_text import VERDICT_PENDING_TEXT, mark_prediction_if_outdated
from standfast.controller.node_effects import FailureProofUpdated, Now
from standfast.controller.observers.job_schedule import JobSchedule
from standfast.controller.observers.observer_effects import (
    CancelJob,
    ComputeVerdict,
    Job,
    JobEnded,
    ManagerStarted,
    ObserverEffect,
    ObserverEvent,
)
from standfast.diagnosis.readiness_report import decode_report

FIRST_VERDICT_DELAY_US = 10 * US_PER_S
"""The delay from the manager's start to the first verdict. A host that has just started has more urgent work."""
VERDICT_INTERVAL_US_MAX = 86_400 * US_PER_S
NETWORK_REPORT_CODE_PREFIXES = ("links.link-", "quorum.device-", "config.changed")
"""The code prefixes of the engine's reports about a change of the links, the quorum device or corosync.conf."""


class VerdictSchedule:
    """Decides when the verdict is computed, and which result is news for the log and the alerts.

    Invariants: at most one computation runs, and it is cancelled as soon as the cluster is busy. A verdict is never shown as
    current after the cluster has changed.
    """

    def __init__(self, cib: Callable[[], etree._Element | None] = lambda: None) -> None:
        """`cib` returns the current CIB, or None while the node is not in sync."""
        self._cib = cib
        self._basis: bytes | None = None
        self._schedule = JobSchedule(VERDICT_INTERVAL_US_MAX)
        self._proof: dict[str, Any] = {
            "text": VERDICT_PENDING_TEXT,
            "harms": [],
            "costs_ms": {},
            "left_out": 0,
            "is_current": False,
        }
        self._alerted: list[list[str]] = []

    @property
    def due_us(self) -> int | None:
        return None if self._schedule.is_running else self._schedule.next_run_at_us

    def step(self, now: Now, event: ObserverEvent) -> Iterator[ObserverEffect]:
        match event:
            case ManagerStarted():
                self._schedule.begin(now.us + FIRST_VERDICT_DELAY_US)
                self._proof["at_s"] = now.wall_s
                yield FailureProofUpdated(self._proof)
            case TimerFired() if self.due_us is not None and self.due_us <= now.us:
                self._schedule.on_job_started(now.us)
                self._basis = _digest_of_basis(self._cib())
                yield ComputeVerdict(msgspec.json.encode(self._proof))
            case JobEnded(Job.VERDICT):
                self._schedule.on_job_ended(now.us, event.used_s)
                if not event.is_cancelled:
                    yield from self._publish_result(now, event)
            case CibChanged():
                if self._schedule.is_current and (self._basis is None or self._basis != _digest_of_basis(self._cib())):
                    self._schedule.on_cluster_changed(now.us)
            case LogReport(report) if report.code.startswith(NETWORK_REPORT_CODE_PREFIXES):
                self._schedule.on_cluster_changed(now.us)
            case _:
                if self._schedule.on_event(now.us, event) and self._schedule.is_running:
                    yield CancelJob(Job.VERDICT)
        if self._proof["is_current"] and not self._schedule.is_current:
            self._proof = mark_prediction_if_outdated({**self._proof, "is_current": False})
            yield FailureProofUpdated(self._proof)

    def _publish_result(self, now: Now, result: JobEnded) -> Iterator[ObserverEffect]:
        is_current = self._schedule.is_current
        try:
            found = msgspec.json.decode(result.line, type=dict)
        except DECODE_ERRORS:
            text = f"The next failure could not be rehearsed: {result.failure}"
            found = {**self._proof, "costs_ms": {}, "text": text, "has_failed": True}
        self._proof = {**found, "at_s": now.wall_s, "is_current": is_current}
        # Alert only if the findings differ from those of the last alert. If the cluster has changed during the simulation,
        # wait for the next result. A warning about a host cannot wait, because some clusters never stop changing.
        is_urgent = any(kind == "host" for kind, *_ in found["harms"])
        is_news = _findings_for_alerts(found) != self._alerted and (is_current or is_urgent)
        if is_news:
            self._alerted = _findings_for_alerts(found)
        if is_news or found.get("has_failed"):
            yield LogReport(notice("proof.verdict", found["text"] or "No service runs"))
        if is_news or is_current:
            yield FailureProofUpdated(self._proof, is_news)
        if not is_current:
            self._proof = mark_prediction_if_outdated(self._proof)
            yield FailureProofUpdated(self._proof)


def _digest_of_basis(root: etree._Element | None) -> bytes | None:
    """Return a digest of the CIB that stays the same if readiness tests are requested, and find nothing new.

    `crm doctor` requests them, and a monitoring system may run it every minute.
    """
    if root is None:
        return None
    digest = sha256(repr([each for each in root.items() if each[0] != "num_updates"]).encode())
    for part in root.iterfind("status/*"):
        digest.update(repr(part.items()).encode())
        digest.update(b"".join(etree.tostring(each) for each in part if each.tag != "transient_attributes"))
        for pair in part.iterfind("transient_attributes/*/nvpair"):
            name, value = pair.get("name"), pair.get("value", "")
            if name == READINESS_ATTRIBUTE and (report := decode_report(value)):
                digest.update(msgspec.json.encode(msgspec.structs.replace(report, answered=())))
            elif name != READINESS_REQUEST_ATTRIBUTE:
                digest.update(repr((name, value)).encode())
    return digest.digest()


def _findings_for_alerts(proof: Mapping[str, Any]) -> list[list[str]]:
    """Return the harmful failures and the readiness findings of a verdict. The alert agents are called when they change."""
    findings = [[each["code"], each["resource"], each["node"]] for each in proof.get("findings", ())]
    return [harm[:3] for harm in proof.get("harms", ())] + findings
