"""Decides which alert agents this node calls, and publishes which of them are missing or fail."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from lxml import etree

from standfast.agents.check.health_checks import SetNodeAttribute
from standfast.base.alert_faults import AlertFault, encode_alert_faults
from standfast.base.cluster_events import CibChanged, ClusterEvent, ViewChanged
from standfast.base.effects import TimerFired
from standfast.base.ids import US_PER_MS, US_PER_S
from standfast.base.node_attributes import ALERT_FAULTS_ATTRIBUTE
from standfast.base.report import LogReport, notice, warning
from standfast.base.secret_values import ALERT_RECIPIENT_SETTING_NAME, masked_value
from standfast.compat import alert_calls
from standfast.compat.alert_calls import AlertAgent, AlertEvent
from standfast.controller.controller import Controller
from standfast.controller.node_effects import Now, ReplyToClient
from standfast.controller.observers.observer_effects import (
    AlertAgentsChecked,
    AlertCallEnded,
    AlertTestRequested,
    CallAlertAgent,
    CheckAlertAgents,
    ManagerStarted,
    ObserverEffect,
    ObserverEvent,
    ServiceLapsed,
    ServiceResumed,
)
from standfast.controller.requests.pending_answers import Requester
from standfast.executor.agent_metadata import printable_line
from standfast.history.history_entries import MOVED
from standfast.history.history_text import format_outage_phrase

CHECK_DELAY_US = US_PER_S
"""The delay between a change and the next check of the agents. It keeps the attribute's update out of a running failover."""
CHECK_INTERVAL_US = 60 * US_PER_S
"""How often the agents' files are checked, because a package upgrade can remove one."""
FAULT_CHARS_MAX = 400


class Alerts:
    """Calls alert agents for cluster events and for tests.

    Invariants: a fault is known only for a configured agent. It lasts until a call succeeds or the agent's settings change.
    Each call is answered by one AlertCallEnded, so a test is answered once.
    """

    def __init__(self, controller: Controller) -> None:
        self.due_us: int | None = None
        self._controller = controller
        self._local = controller.identity.name
        self._is_first_member = False
        self._sequence = 0
        self._configuration: tuple[etree._Element, str | None, str | None] | None = None
        self._agents: tuple[AlertAgent, ...] = ()
        self._attributes: dict[tuple[str, str], str] | None = None
        self._missing: dict[str, str] = {}
        self._failed: dict[AlertAgent, str] = {}
        self._published: str | None = None
        self._tests: dict[int, tuple[Requester, int, list[AlertCallEnded]]] = {}
        """The tests under way, by sequence number: the client, the number of calls, and the calls that have ended."""

    def step(self, now: Now, event: ObserverEvent) -> Iterator[ObserverEffect]:
        if isinstance(event, ClusterEvent):
            self._follow_configuration(now.us)
            yield from self._on_cluster_event(event)
        elif isinstance(event, ServiceLapsed | ServiceResumed):
            yield from self._call_agents(self._service_alerts(event))
        elif isinstance(event, ManagerStarted):
            self._check_soon(now.us)  # The CIB may still hold the faults that the previous manager has published.
        elif isinstance(event, AlertTestRequested):
            self._follow_configuration(now.us)
            yield from self._start_test(event)
        elif isinstance(event, AlertCallEnded):
            yield from self._on_call_ended(now.us, event)
        elif isinstance(event, TimerFired) and self.due_us is not None and self.due_us <= now.us:
            self.due_us = now.us + CHECK_INTERVAL_US if self._agents else None
            if self._agents:
                yield CheckAlertAgents(tuple(dict.fromkeys(agent.path for agent in self._agents)))
            else:
                yield from self._on_agents_checked(AlertAgentsChecked({}))
        elif isinstance(event, AlertAgentsChecked):
            yield from self._on_agents_checked(event)

    def _follow_configuration(self, now_us: int) -> None:
        root = self._controller.cib.root
        configuration = (root, root.get("admin_epoch"), root.get("epoch"))
        if configuration == self._configuration:
            return
        self._configuration = configuration
        if (agents := alert_calls.agents(root)) != self._agents:
            self._agents = agents
            self._failed = {agent: fault for agent, fault in self._failed.items() if agent in agents}
            self._check_soon(now_us)

    def _check_soon(self, now_us: int) -> None:
        if self.due_us is None or now_us + CHECK_DELAY_US < self.due_us:
            self.due_us = now_us + CHECK_DELAY_US

    def _on_cluster_event(self, event: ClusterEvent) -> Iterator[CallAlertAgent]:
        if isinstance(event, ViewChanged):
            self._is_first_member = event.members[:1] == (self._local,)
        if isinstance(event, CibChanged):
            found: Iterable[AlertEvent] = self._attribute_changes()
        elif self._agents:
            found = alert_calls.alert_events(_with_node_names(event, self._controller), self._controller.cib.root, self._local)
        else:
            return
        yield from self._call_agents(found)

    def _service_alerts(self, event: ServiceLapsed | ServiceResumed) -> Iterator[AlertEvent]:
        """Yield the alert about an unplanned lapse on this node, or about its end."""
        lapse = event.lapse if isinstance(event, ServiceResumed) else event
        if lapse.node != self._local or lapse.cause == MOVED:
            return
        text = f"{lapse.resource} is not served on {lapse.node}: {lapse.reason}"
        if isinstance(event, ServiceResumed):
            outage = format_outage_phrase(event.unserved_us / US_PER_MS, lapse.unnoticed_us / US_PER_MS)
            text = f"{lapse.resource} is served again on {lapse.node}: {outage}"
        rc = str(int(event is lapse))
        yield AlertEvent("service", {"node": lapse.node, "rsc": lapse.resource, "desc": text, "rc": rc})

    def _call_agents(self, events: Iterable[AlertEvent]) -> Iterator[CallAlertAgent]:
        for item in events:
            self._sequence += 1
            yield from (CallAlertAgent(agent, item, self._sequence) for agent in self._agents if agent.selects_event(item))

    def _attribute_changes(self) -> list[AlertEvent]:
        """Return the alerts about changed node attributes. Only the first member sends them, so that each is sent once."""
        root = self._controller.cib.root
        before = self._attributes
        is_wanted = any("attribute" in agent.kinds for agent in self._agents)
        self._attributes = alert_calls.transient_node_attributes(root) if is_wanted else None
        if before is None or self._attributes is None or not self._is_first_member:
            return []
        return alert_calls.attribute_change_events(before, self._attributes, root)

    def _start_test(self, request: AlertTestRequested) -> Iterator[ObserverEffect]:
        agents = [agent for agent in self._agents if request.alert in ("", agent.id)]
        self._sequence += 1
        self._tests[self._sequence] = (request.asker, len(agents), [])
        event = alert_calls.trial_alert_event(self._controller.cib.root, self._local, request.user)
        yield from (CallAlertAgent(agent, event, self._sequence) for agent in agents)
        yield from self._answer_test_if_done(self._sequence)

    def _answer_test_if_done(self, sequence: int) -> Iterator[ObserverEffect]:
        asker, count, ended = self._tests[sequence]
        if len(ended) == count:
            del self._tests[sequence]
            yield from self._publish_faults()  # The administrator's next command is likely to be crm doctor.
            calls = [
                {"alert": each.call.agent.id, "recipient": _recipient(each.call.agent), "fault": each.fault} for each in ended
            ]
            yield ReplyToClient(*asker.success_reply(node=self._local, calls=calls), at_once=True)

    def _on_call_ended(self, now_us: int, ended: AlertCallEnded) -> Iterator[ObserverEffect]:
        agent = ended.call.agent
        subject = f"{agent.id} for {_recipient(agent)}" if agent.recipient else agent.id
        # Only the first of a series of failures is logged and published, because every event repeats it.
        if ended.fault and agent in self._agents and agent not in self._failed:
            self._failed[agent] = printable_line(ended.fault, FAULT_CHARS_MAX)
            self._check_soon(now_us)
            yield LogReport(warning("alert.failed", f"alert {subject} failed", ended.fault, "crm cluster testalert"))
        elif not ended.fault and agent in self._failed:
            del self._failed[agent]
            self._check_soon(now_us)
            yield LogReport(notice("alert.works", f"alert {subject} is delivered again"))
        if ended.call.sequence in self._tests:
            self._tests[ended.call.sequence][2].append(ended)
            yield from self._answer_test_if_done(ended.call.sequence)

    def _on_agents_checked(self, checked: AlertAgentsChecked) -> Iterator[ObserverEffect]:
        for path, cause in checked.faults.items():
            if path not in self._missing:
                yield LogReport(warning("alert.missing", f"the alert agent {path} cannot be run", cause, "crm doctor"))
        # An agent that has been installed since has not failed yet.
        installed = self._missing.keys() - checked.faults.keys()
        self._failed = {agent: fault for agent, fault in self._failed.items() if agent.path not in installed}
        self._missing = dict(checked.faults)
        yield from self._publish_faults()

    def _publish_faults(self) -> Iterator[SetNodeAttribute]:
        value = encode_alert_faults(list(dict.fromkeys(self._faults())))
        if value != self._published:
            self._published = value
            yield SetNodeAttribute(ALERT_FAULTS_ATTRIBUTE, value)

    def _faults(self) -> Iterator[AlertFault]:
        for agent in self._agents:
            if agent.path in self._missing:
                yield AlertFault(agent.id, agent.path, self._missing[agent.path], is_missing=True)
            elif agent in self._failed:
                yield AlertFault(agent.id, agent.path, self._failed[agent], _recipient(agent))


def _recipient(agent: AlertAgent) -> str:
    return masked_value(ALERT_RECIPIENT_SETTING_NAME, agent.recipient)


def _with_node_names(event: ClusterEvent, controller: Controller) -> ClusterEvent:
    """Return the event with names in place of the ids that a view carries right after the start."""
    if not isinstance(event, ViewChanged):
        return event
    names = controller.node_names_by_id()
    members, joined, left = (tuple(names.get(node, node) for node in each) for each in (event.members, event.joined, event.left))
    return ViewChanged(members, joined, left, event.quorate, event.reason)
