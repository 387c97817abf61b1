"""Writes this node's history and the log lines about it. The package history/ decides what each entry and line says."""

from __future__ import annotations

import copy
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import replace
from typing import Any, NamedTuple

from lxml import etree
from msgspec.structs import asdict

from standfast import __version__
from standfast.agents.ip.ip_effects import RunIpOperation
from standfast.agents.ip.link_states import FAST_TIMEOUT_US
from standfast.base.cluster_events import CibChanged, ClusterEvent, FencingChanged, OperationEvent, OperationFinished, ViewChanged
from standfast.base.dark_links import DARK_LINKS_ATTRIBUTE, parse_dark_links
from standfast.base.effects import TimerFired
from standfast.base.exit_reasons import NO_EXIT_REASON, ReasonCode
from standfast.base.ids import US_PER_MS
from standfast.base.operations import AgentExited, NativeOperationDone, RunAgent, RunId
from standfast.base.report import LogReport, Report, warning
from standfast.base.secret_values import masked_text
from standfast.cib.cib_document import Cib, Version
from standfast.controller.controller import Controller
from standfast.controller.node_effects import AnswerFromHost, ExitManager, Now, ToKeeper
from standfast.controller.observers import observer_effects as fx
from standfast.controller.observers.service_watch import link_patience_us
from standfast.controller.observers.silent_links import SilentLinks
from standfast.engine.layer_outage import NO_CLUSTER_LAYER_FLAG
from standfast.executor.agent_metadata import printable_line
from standfast.history.history_entries import (
    PAUSE_REPORT_CODE,
    Entry,
    NodeLossTimestamps,
    needs_comparison,
    summarize_cib_change,
    summarize_difference,
    truncate_for_entry,
)
from standfast.history.history_observer import (
    MANAGER_LOST_REPORT_CODES,
    HistoryObserver,
    PendingHistoryEntry,
    ResourceFacts,
    ResourceFactsIndex,
    store_in_bounded_cache,
)
from standfast.history.log_causes import Cause, CauseTracker
from standfast.history.log_lines import HistoryLog
from standfast.history.unseen_losses import UnseenLosses

LOSS_TIMES_DELAY_US = 500 * US_PER_MS
"""How long after a change of the membership the cluster layer is asked about lost nodes. The takeover comes first.

A patient cluster asks at once. Its takeover has waited for seconds anyway, and a crash of the engine would erase them from the
record.
"""
WAITING_ENTRIES_MAX = 10_000
AGENT_OUTPUT_CHARS_MAX = 2000
NON_FAILURE_EXIT_CODES = (3, 7, 8, 190, 191)
"""The exit codes of a monitor that report a state instead of a failure. Most probes return one of these codes.

They mean not running (7, or 3 from an init script), promoted (8) and degraded (190 and 191).
"""
DRILL_RESULT_FIELDS = (
    *("drill", "service", "with", "from", "to", "arrived", "took_ms", "probes"),
    *("result", "reason", "began_s", "ended_s", "seen_from", "moved", "longest_ms", "away", "left_out"),
    *("outage", "unreached", "unmeasured"),
)


class _WaitingEntry(NamedTuple):
    wall_us: int
    draft: PendingHistoryEntry
    cause: Cause
    node: str


class _ConfigurationCopy(NamedTuple):
    """A copy of the configuration from before the change `number`. `configurations` was the CIB's change counter then."""

    number: int
    cib: Cib
    configurations: int
    element: etree._Element


class Recorder:
    """Turns events into history entries and log lines.

    An entry about a lost node needs the time of that node's last heartbeat, which only the cluster layer knows. A view right
    after the start needs the names of its nodes. Such entries wait for LOSS_TIMES_DELAY_US.

    Invariants: entries are stored and logged in the order in which their events arrive. A query of the history waits for the next
    LossTimesRead, and is answered after the entries that this answer covers. The waiting entries are bounded (`check`).
    """

    def __init__(self, controller: Controller) -> None:
        self._controller = controller
        self._observer = HistoryObserver(controller.identity.name)
        self._causes = CauseTracker()
        self._log = HistoryLog()
        self._facts: tuple[etree._Element, Version, ResourceFactsIndex] | None = None
        self._fenced_holders: dict[str, str] = {}
        """For each resource that ran only on the target of a fencing, that node. Fencing erases this from the CIB."""
        self._has_lapsed: dict[str, None] = {}
        self._lost_nodes: set[str] = set()
        self._unseen_losses = UnseenLosses()
        self._held_up_us = 0, -fx.BACKLOG_US_MAX
        """The beginning and the end of the manager's last hang."""
        self._silent_links = SilentLinks()
        self._loss_times: dict[str, NodeLossTimestamps] = {}
        """The first reading after each node's last loss. The engine forgets it if either restarts before the takeover ends."""
        self._runs: dict[RunId, tuple[str, str]] = {}
        self._address_runs: dict[int, RunIpOperation] = {}
        """The starts and first probes that the keeper has yet to answer."""
        self._probed_addresses: dict[str, None] = {}
        self._requested_changes: dict[int, tuple[dict[str, Any], frozenset[str]]] = {}
        """For each change that this node has requested, the facts of its entry, and the ids of the primitives before it."""
        self._primitives: tuple[Cib | None, int, frozenset[str]] = None, 0, frozenset()
        self._before_change: _ConfigurationCopy | None = None
        self._waiting: list[_WaitingEntry] = []
        self._waiting_queries: list[AnswerFromHost] = []
        self._ask_at_us: int | None = None
        self._asked_for_count = 0
        """How many of the waiting entries the running ReadLossTimes covers, or 0 if none is running."""

    @property
    def due_us(self) -> int | None:
        return min((at_us for at_us in (self._ask_at_us, self._log.due_us) if at_us is not None), default=None)

    def check(self) -> None:
        self._observer.check()
        assert len(self._waiting) <= WAITING_ENTRIES_MAX
        assert bool(self._waiting) == (self._ask_at_us is not None or self._asked_for_count > 0), "entries wait for nothing"
        assert self._waiting or not self._waiting_queries, "a query waits for nothing"

    def step(self, now: Now, event: fx.ObserverEvent) -> Iterator[fx.ObserverEffect]:
        match event:
            case AgentExited(run) if run in self._runs:
                yield from self._on_agent_exited(now.us, event)
            case RunAgent() | ToKeeper() | NativeOperationDone():
                yield from self._follow_operations(now, event)
            case AnswerFromHost() if self._waiting:
                self._waiting_queries.append(event)
                yield from self._ask_for_loss_times()
            case AnswerFromHost():
                yield event
            case TimerFired():
                if self._ask_at_us is not None and self._ask_at_us <= now.us:
                    yield from self._ask_for_loss_times()
                yield from map(LogReport, self._log.take_summaries(now.us))
            case fx.LossTimesRead(times):
                times = self._unseen_losses.with_earliest_times(times)
                yield from self._finish_waiting_entries(now.us, self._asked_for_count, times)
            case fx.ManagerEnding():
                for unrouted in self._observer.on_manager_ending(now.us):
                    yield from self._record(now, unrouted)
                yield from self._finish_waiting_entries(now.us, len(self._waiting), {})
                yield from map(LogReport, self._log.take_summaries(now.us, is_last=True))
            case fx.DrillReported(kind, facts):
                known = {name: value for name, value in facts.items() if name in DRILL_RESULT_FIELDS}
                yield from self._record(now, PendingHistoryEntry(kind, known))
                if kind == "drill" and facts.get("result") != "passed":  # The drill may have run unattended.
                    why = printable_line(str(facts.get("reason")), AGENT_OUTPUT_CHARS_MAX)
                    yield LogReport(warning("drill.not-passed", "a drill did not pass", why, "crm drill --last"))
            case ViewChanged():
                yield from self._record(now, self._view_draft(now.us, event))
            case _:
                yield from self._follow_services(now, event)
                yield from self._follow_links(now, event)
                for draft in self._drafts_for(now.us, event):
                    yield from self._record(now, draft)

    # ---- from events to drafts ----

    @property
    def _timeout_us(self) -> int:
        return link_patience_us(self._controller) or FAST_TIMEOUT_US

    def _view_draft(self, now_us: int, view: ViewChanged) -> PendingHistoryEntry:
        quorum, names = self._controller.managers.quorum, self._controller.node_names_by_id()
        silences_ms = {}
        if quorum is None or NO_CLUSTER_LAYER_FLAG not in quorum.flags:  # Without an engine, nothing is known of the peers.
            peers = {names.get(node, node) for node in view.joined} - {self._observer.local}
            silences_ms = self._unseen_losses.longest_silences_ms(now_us, sorted(peers), self._timeout_us)
            view = self._unseen_losses.on_view(view, names)
        if view.lost:
            self._silent_links.on_members_lost(now_us, self._timeout_us)
        self._observer.keep_loss_times(self._loss_times)
        (draft,) = self._drafts_for(now_us, view)
        return replace(draft, known={**draft.known, "silent_ms_max": silences_ms}) if silences_ms else draft

    def _follow_operations(self, now: Now, event: RunAgent | ToKeeper | NativeOperationDone) -> Iterator[fx.ObserverEffect]:
        match event:
            case RunAgent(run, argv, resource=resource) if resource:
                store_in_bounded_cache(self._runs, run, (resource, argv[-1]))
            case ToKeeper(RunIpOperation(number, resource, action) as asked):
                if action == "start" or (asked.probe and resource not in self._probed_addresses):
                    store_in_bounded_cache(self._probed_addresses, resource, None)
                    store_in_bounded_cache(self._address_runs, number, asked)
            case NativeOperationDone(number) if number in self._address_runs:
                asked = self._address_runs.pop(number)
                if event.rc or ReasonCode.SUSPENDED in event.reason_codes:
                    return
                if asked.probe:
                    yield from self._record(now, PendingHistoryEntry("found", {"resource": asked.resource}))
                else:
                    self._observer.on_started_here(now.us - event.ahead_ms * US_PER_MS, asked.resource)

    def _follow_services(self, now: Now, event: fx.ObserverEvent) -> Iterator[fx.ObserverEffect]:
        match event:
            case fx.ManagerWasHeldUp(since_us):
                self._held_up_us = since_us, now.us
            case fx.ServiceLapsed():
                store_in_bounded_cache(self._has_lapsed, event.resource, None)
                yield from self._record(now, _lapse_draft(event), event.node)
            case fx.ServiceResumed(lapse, unserved_us):
                yield from self._record(now, _resumption_draft(lapse, unserved_us), lapse.node)
            case OperationFinished(node, resource, "start", rc=0) if resource in self._has_lapsed:
                if event.member != self._observer.local:  # That start has ended the outage, which the log must not count again.
                    yield from self._record(now, PendingHistoryEntry("taken", {"resource": resource}), node)

    def _follow_links(self, now: Now, event: fx.ObserverEvent) -> Iterator[fx.ObserverEffect]:
        if isinstance(event, LogReport) and event.report.code == "ip.carrier-back":
            self._silent_links.on_carrier_back(now.us, self._timeout_us)
        elif isinstance(event, CibChanged):
            states = (each for each in self._controller.cib.status if each.get("uname") == self._observer.local)
            pairs = (pair for state in states for pair in state.iterfind("transient_attributes/instance_attributes/nvpair"))
            text = next((pair.get("value", "") for pair in pairs if pair.get("name") == DARK_LINKS_ATTRIBUTE), "")
            for link in self._silent_links.on_dark_links(now.us, parse_dark_links(text)):
                facts = {"interface": link.interface, "resources": link.resources}
                yield from self._record(now, PendingHistoryEntry("unanswered", facts))

    def _drafts_for(self, now_us: int, event: fx.ObserverEvent) -> Iterable[PendingHistoryEntry]:
        match event:
            case fx.ManagerStarted(boot_id):
                begun = {"release": __version__, "id": str(self._controller.identity.id), "boot_id": boot_id}
                return (PendingHistoryEntry("begun", begun),)
            case ExitManager(_, report):
                return (PendingHistoryEntry("ended", {"reason": report.as_one_line(), "code": report.code}),)
            case LogReport(report) if report.code == "ip.resumed":
                return self._observer.on_address_resumed(now_us, report.where, self._facts_index().facts_of(report.where))
            case LogReport(report, reason) if report.code == PAUSE_REPORT_CODE and reason:
                return self._observer.on_pause(report, reason.paused_ms, self._timeout_us)
            case LogReport(report):
                if report.code == "controller.engine-lost":
                    self._unseen_losses.on_engine_lost(now_us, self._timeout_us)
                managers, reason = self._controller.managers, event.reason or NO_EXIT_REASON
                absent = self._controller.members_without_manager if report.code in MANAGER_LOST_REPORT_CODES else ()
                named = self._with_names_and_masked_secrets(report)
                return self._observer.on_report(now_us, named, reason, without_manager=tuple(map(managers.name, absent)))
            case fx.ChangeRequested():
                self._on_change_requested(event)
            case fx.ChangeApplied(number, version) if number in self._requested_changes:
                requested, ids_before = self._requested_changes.pop(number)
                facts = {**requested, "version": version}
                if removed := ids_before - self._primitive_ids():
                    facts["removed"] = sorted(removed)
                if difference := self._take_difference(number):
                    facts["changes"] = list(map(truncate_for_entry, difference))
                return (PendingHistoryEntry("configuration", facts),)
            case fx.CommandAccepted(user, _, text, target):
                self._causes.on_command(now_us, user, text)
                return (PendingHistoryEntry("order", {**_author(event), "verb": text, "target": truncate_for_entry(target)}),)
            case CibChanged():
                self._primitive_ids()
                self._causes.on_cib_changed(now_us, self._controller.cib.root)
            case _ if isinstance(event, ClusterEvent):
                self._causes.on_event(now_us, event)
                resource_facts = self._resource_facts(event)
                self._follow_fenced_holders(event)
                return self._observer.on_event(now_us, event, resource_facts)
        return ()

    def _on_change_requested(self, event: fx.ChangeRequested) -> None:
        # The summary compares with the old values, so it cannot wait until the change has been applied.
        cib, operations = self._controller.cib, [asdict(each) for each in event.operations]
        facts = {**_author(event), "changes": list(map(truncate_for_entry, summarize_cib_change(operations, cib.root)))}
        store_in_bounded_cache(self._requested_changes, event.number, (facts, self._primitive_ids()))
        if any(map(needs_comparison, operations)):
            self._before_change = _ConfigurationCopy(event.number, cib, cib.configurations, copy.deepcopy(cib.configuration))

    def _primitive_ids(self) -> frozenset[str]:
        """Return the ids of the configured primitives. Tell the observer of those that are new since the last call."""
        cib, (known_cib, configurations, known) = self._controller.cib, self._primitives
        if cib is known_cib and cib.configurations == configurations:
            return known
        ids = frozenset(each.get("id", "") for each in cib.root.iterfind("configuration/resources//primitive"))
        self._primitives = cib, cib.configurations, ids
        self._observer.on_resources_added(ids - known)
        return ids

    def _take_difference(self, number: int) -> list[str]:
        """Return what the change `number` has altered. Return nothing if another user's change could be mixed into that."""
        before, cib = self._before_change, self._controller.cib
        if before is None or before.number != number:
            return []
        self._before_change = None
        is_only_change = cib is before.cib and cib.configurations == before.configurations + 1
        return summarize_difference(before.element, cib.configuration) if is_only_change else []

    def _with_names_and_masked_secrets(self, report: Report) -> Report:
        named = self._controller.managers.put_node_names_in_report(report)
        return named._replace(what=masked_text(named.what), why=masked_text(named.why), remedy=masked_text(named.remedy))

    def _resource_facts(self, event: ClusterEvent) -> ResourceFacts:
        if not isinstance(event, OperationEvent) or not self._observer.needs_resource_facts(event):
            return ResourceFacts()
        facts, holder = self._facts_index().facts_of(event.resource), self._fenced_holders.get(event.resource, "")
        facts = replace(facts, link_patience_us=link_patience_us(self._controller))
        return replace(facts, active_on=(*facts.active_on, holder)) if holder in self._lost_nodes else facts

    def _follow_fenced_holders(self, event: ClusterEvent) -> None:
        match event:
            case FencingChanged(node) if event.operation != "on":
                # A success arrives with the status already erased, so the earlier events of the fencing supply the holders.
                index = self._facts_index()
                states = (each for each in self._controller.cib.status if each.get("uname") == node)
                known = (record.get("id", "") for state in states for record in state.iter("lrm_resource"))
                self._fenced_holders |= {resource: node for resource in known if index.facts_of(resource).active_on == (node,)}
            case OperationFinished(operation="start" | "stop", rc=0):
                self._fenced_holders.pop(event.resource, None)
            case ViewChanged():
                self._lost_nodes = {*self._lost_nodes, *event.lost}.difference(event.members)
                self._loss_times = {node: times for node, times in self._loss_times.items() if node not in event.lost}
                self._fenced_holders = {
                    resource: node for resource, node in self._fenced_holders.items() if node not in event.joined
                }

    def _facts_index(self) -> ResourceFactsIndex:
        cib = self._controller.cib
        if self._facts is None or self._facts[:2] != (cib.root, cib.version):
            self._facts = cib.root, cib.version, ResourceFactsIndex(cib.root)
        return self._facts[2]

    def _on_agent_exited(self, now_us: int, exited: AgentExited) -> Iterator[LogReport]:
        resource, operation = self._runs.pop(exited.run)
        if exited.rc == 0 and operation == "start":
            self._observer.on_started_here(now_us, resource)
        if not exited.rc:
            return
        output = (exited.stderr or exited.stdout)[-AGENT_OUTPUT_CHARS_MAX:].decode(errors="replace")
        self._observer.on_agent_failed(resource, operation, output)
        lines = [line.strip() for line in output.splitlines() if line.strip()]
        if not lines or (operation in ("monitor", "status") and exited.rc in NON_FAILURE_EXIT_CODES):
            return
        code = f"exit code {exited.rc}" if exited.rc > 0 else f"signal {-exited.rc}"
        said = printable_line(" / ".join(lines), AGENT_OUTPUT_CHARS_MAX)
        report = warning("agent.failed", f"{operation} of {resource} failed ({code})", said)
        if self._log.admits_agent_output(now_us, resource, report):
            yield LogReport(report)

    # ---- from drafts to entries and lines ----

    def _record(self, now: Now, draft: PendingHistoryEntry, node: str = "") -> Iterator[fx.ObserverEffect]:
        """Store and log `draft`. If another `node` stores it, it only tells the log when the outage before a takeover began."""
        node = node or self._observer.local
        since_us, until_us = self._held_up_us
        if draft.kind in ("unserved", "failed") and now.us - until_us < fx.BACKLOG_US_MAX:
            draft = replace(draft, known={**draft.known, "unwatched_ms": (now.us - since_us) // US_PER_MS})
        cause = self._causes.cause_of(now.us, draft.kind, draft.known.get("resource"), draft.known.get("on", node))
        entry = _WaitingEntry(now.wall_us - draft.late_us, draft, cause, node)
        if not self._waiting and not draft.about and draft.kind != "view":
            yield from self._finish_entry(now.us, entry, {})
            return
        if not self._waiting:
            self._ask_at_us = now.us + LOSS_TIMES_DELAY_US
        if draft.about and self._ask_at_us is not None and link_patience_us(self._controller):
            self._ask_at_us = now.us
        if len(self._waiting) < WAITING_ENTRIES_MAX:
            self._waiting.append(entry)

    def _ask_for_loss_times(self) -> Iterator[fx.ReadLossTimes]:
        if not self._asked_for_count:
            self._ask_at_us, self._asked_for_count = None, len(self._waiting)
            yield fx.ReadLossTimes(self._controller.node_names_by_id())

    def _finish_waiting_entries(
        self, now_us: int, count: int, loss_times: Mapping[str, NodeLossTimestamps]
    ) -> Iterator[fx.ObserverEffect]:
        """Finish the first `count` waiting entries. Later ones may concern a node that was lost after `loss_times` were read."""
        ready, self._waiting = self._waiting[:count], self._waiting[count:]
        queries, self._waiting_queries = self._waiting_queries, []
        self._asked_for_count = 0
        self._ask_at_us = now_us + LOSS_TIMES_DELAY_US if self._waiting else None
        known = {**loss_times, **self._loss_times}
        reported = {node for entry in ready for node in entry.draft.about} & self._lost_nodes
        self._loss_times |= {node: known[node] for node in reported if node in known}
        for entry in ready:
            yield from self._finish_entry(now_us, entry, known)
        yield from queries

    def _finish_entry(
        self, now_us: int, waiting: _WaitingEntry, loss_times: Mapping[str, NodeLossTimestamps]
    ) -> Iterator[fx.ObserverEffect]:
        kind, facts = waiting.draft.kind, waiting.draft.facts(loss_times)
        if kind == "view":
            names = self._controller.node_names_by_id()
            # The engine has forgotten the last heartbeat of a node that is back already. It came within one timeout.
            timed = {*facts.get("silent_ms", ()), *facts.get("silent_ms_max", ())}
            unheard = self._lost_nodes - {node for node, times in loss_times.items() if times.is_back}
            if back := {*waiting.draft.about} - unheard - timed:
                facts["silent_ms_max"] = facts.get("silent_ms_max", {}) | dict.fromkeys(
                    sorted(back), self._timeout_us // US_PER_MS
                )
            facts |= {key: [names.get(node, node) for node in facts[key]] for key in ("members", "joined", "left")}
        entry = Entry(waiting.node, 0, waiting.wall_us, kind, facts).attributed_to_remote_node()
        if waiting.node != self._observer.local:
            self._log.on_entry_of_other_node(entry)
            return
        yield fx.StoreEntry(waiting.wall_us, kind, facts)
        if (line := self._log.line_for(now_us, entry, waiting.cause)) is not None:
            yield LogReport(line)


def _lapse_facts(lapse: fx.ServiceLapsed) -> dict[str, Any]:
    known = {"resource": lapse.resource, "address": lapse.address, "cause": lapse.cause, "reason": lapse.reason}
    return known | ({"uncertain_ms": round(lapse.unnoticed_us / US_PER_MS, 1)} if lapse.unnoticed_us else {})


def _lapse_draft(lapse: fx.ServiceLapsed) -> PendingHistoryEntry:
    flags = {"from_start": lapse.is_from_start, "is_relapse": lapse.is_relapse}
    return PendingHistoryEntry("unserved", _lapse_facts(lapse) | {name: True for name, is_set in flags.items() if is_set})


def _resumption_draft(lapse: fx.ServiceLapsed, unserved_us: int) -> PendingHistoryEntry:
    outage = {"from": lapse.node, "unserved_ms": round(unserved_us / US_PER_MS, 1)}
    return PendingHistoryEntry("served", _lapse_facts(lapse) | outage)


def _author(event: fx.ChangeRequested | fx.CommandAccepted) -> dict[str, str]:
    return {"user": truncate_for_entry(event.user), "client": truncate_for_entry(event.client)}
