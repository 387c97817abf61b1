"""Lets this node answer the requests of `crm database` on other nodes (shell/databases/peer_requests.py)."""

from __future__ import annotations

from collections.abc import Callable, Iterator

from lxml import etree

from standfast.agents.check.health_checks import SetNodeAttribute
from standfast.base.cluster_events import CibChanged
from standfast.base.effects import TimerFired
from standfast.base.ids import US_PER_MS
from standfast.base.node_attributes import DATABASE_ANSWERS_ATTRIBUTE, DATABASE_REQUEST_ATTRIBUTE
from standfast.base.report import LogReport, warning
from standfast.controller.node_effects import Now
from standfast.controller.observers.observer_effects import AnswerDatabaseRequest, Job, JobEnded, ObserverEffect, ObserverEvent
from standfast.diagnosis.readiness_report import attribute_of_online_nodes

REVIEW_DELAY_US = 100 * US_PER_MS
"""The delay between a change of the CIB and the look for requests. A burst of changes causes only one look."""


class DatabaseRequests:
    """Starts a job for each new request that names the node `local`, and publishes the answers while the requests last.

    A request is a node attribute of the asking node: the names of the asked nodes, and then one word that only the job can read.
    The callback `cib` returns the current CIB, or None while the node is not in sync.

    Invariants: one job runs at a time. No request is carried out twice, not even after a restart of the manager.
    """

    def __init__(self, local: str, cib: Callable[[], etree._Element | None]) -> None:
        self._local, self._cib = local, cib
        self._answers: dict[str, str] | None = None
        self._running = ""
        self._published = ""
        self.due_us: int | None = None

    def step(self, now: Now, event: ObserverEvent) -> Iterator[ObserverEffect]:
        if isinstance(event, CibChanged) and self.due_us is None:
            self.due_us = now.us + REVIEW_DELAY_US
        elif isinstance(event, TimerFired) and self.due_us is not None and self.due_us <= now.us:
            self.due_us = None
            yield from self._review()
        elif isinstance(event, JobEnded) and event.job is Job.DATABASE_REQUEST and self._answers is not None:
            self._answers[self._running] = "" if event.exit_code else event.line.decode(errors="replace")
            self._running = ""
            if event.exit_code:
                yield LogReport(warning("database.request", "a request of crm database was not answered", event.failure))
            yield from self._review()

    def _review(self) -> Iterator[ObserverEffect]:
        if (root := self._cib()) is None:
            return
        texts = attribute_of_online_nodes(root, DATABASE_REQUEST_ATTRIBUTE).values()
        requests = sorted(text for text in texts if self._local in text.split()[:-1])
        known = dict.fromkeys(requests, "") if self._answers is None else self._answers
        self._answers = {request: known[request] for request in requests if request in known}
        if (value := " ".join(filter(None, self._answers.values()))) != self._published:
            self._published = value
            yield SetNodeAttribute(DATABASE_ANSWERS_ATTRIBUTE, value)
        if not self._running and (waiting := [request for request in requests if request not in self._answers]):
            self._running = waiting[0]
            yield AnswerDatabaseRequest(self._running)
