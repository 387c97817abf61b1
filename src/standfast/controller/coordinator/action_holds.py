"""The rules that hold back an action whose turn has come, and the list of held actions that every node can show.

A rule is a function from an action to a `Hold` or None. It keeps no queue and sets no timer: the transition asks before it
starts an action, and again after every event (running_transition.py). A held action has not started, so an abort drops it.
Every wait for a missing node comes from the table in waits.py.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable
from itertools import islice

from standfast.base.agent_names import FAILOVER_IP
from standfast.base.assumptions import BLIP_US_MAX
from standfast.base.dark_links import DARK_LINKS_ATTRIBUTE, parse_dark_links
from standfast.base.holds import HeldAction, Hold, HoldReason
from standfast.base.ids import US_PER_S, NodeId
from standfast.base.report import notice
from standfast.cib.address_lookup import nodes_running_resource
from standfast.cib.replicated_cib import ReplicatedCib
from standfast.clouds.cloud_contract import AddressStart
from standfast.controller import cib_queries
from standfast.controller.coordinator.absences import NEVER_US, Absence, Standing, absences
from standfast.controller.coordinator.waits import WAITS_FOR_OWN_NODE, Wait, Work, open_waits, works_of
from standfast.controller.manager_messages import ActionsHeld
from standfast.controller.outgoing_messages import OutgoingMessages
from standfast.controller.present_managers import PresentManagers
from standfast.engine.engine_contract import QuorumChanged, ViewInstalled
from standfast.engine.layer_outage import NO_CLUSTER_LAYER_FLAG
from standfast.scheduler.plan_result import Action

HELD_ACTIONS_SHOWN_MAX = 256
"""The maximum number of held actions in the status. It keeps the message that lists them small."""

CLONE_STOP_DELAY_US = BLIP_US_MAX + 2 * US_PER_S
"""How long plain clones run on after quorum is lost. It covers a blip, and the time that the nodes then need to rejoin."""

_OPERATION_NAMES_FOR_USERS = {"stonith": "fencing", "do_shutdown": "shutdown"}

_REASONS = {
    Wait.CATCH_UP: HoldReason.DATA_IS_OLD,
    Wait.STOP: HoldReason.LOST_HOST_MAY_RUN_IT,
    Wait.LEASE: HoldReason.LOST_HOST_MAY_RUN_IT,
    Wait.REPORT: HoldReason.MEMBER_IS_LATE,
    Wait.HOLDER: HoldReason.MEMBER_IS_LATE,
    Wait.BLIP: HoldReason.MEMBER_IS_LATE,
    Wait.TIMEOUT: HoldReason.MEMBER_IS_LATE,
    Wait.VERDICT: HoldReason.NODE_IS_BEING_FENCED,
    Wait.GRACE: HoldReason.MEMBER_IS_LATE,
}
"""How the status shows each wait that can hold an action."""


class ActionHolds:
    """Asks the rules whether an action must wait. `shown` is the coordinator's latest list of held actions.

    `being_fenced` returns the targets of the pending fencings. `current_nodes` returns the nodes that have missed nothing of what
    an action would serve, or None if it serves no guarded data.
    """

    def __init__(
        self,
        managers: PresentManagers,
        replica: ReplicatedCib,
        out: OutgoingMessages,
        being_fenced: Callable[[], Collection[str]],
        current_nodes: Callable[[Action], Collection[NodeId] | None],
    ) -> None:
        self._being_fenced = being_fenced
        self._current_nodes = current_nodes
        self._is_quorate = True  # A restarted manager cannot know whether quorum was lost only a moment ago.
        self._clones_run_until_us = 0
        self._managers = managers
        self._replica = replica
        self._out = out
        self.shown: tuple[HeldAction, ...] = ()

    def on_membership_event(self, event: ViewInstalled | QuorumChanged) -> None:
        was_quorate, self._is_quorate = self._is_quorate, event.quorum.quorate
        if self._is_quorate:
            self._clones_run_until_us = 0
        elif was_quorate and _may_quorum_return_soon(event):
            self._clones_run_until_us = self._out.now.us + CLONE_STOP_DELAY_US

    def find_hold(self, action: Action) -> Hold | None:
        """Return why `action` must not start now, or None if it may."""
        works = works_of(action, self._managers.settings, len(cib_queries.configured_nodes(self._replica.cib.root)))
        if not works:
            return self._hold_for_returning_quorum(action)
        current, now_us = self._current_nodes(action), self._out.now.us
        is_for_primary = current is not None and action.operation == "promote"
        nodes = absences(self._managers, self._replica, now_us, self._being_fenced(), current, is_for_primary=is_for_primary)
        own_fault = self._hold_for_isolation(works, nodes) or self._hold_for_dark_links(action, works, nodes)
        own_fault = own_fault or self._hold_for_majority(works)
        return self._hold_for_cloud(action) or own_fault or self._hold_for_node(action, works, nodes)

    def must_wait(self, work: Work) -> bool:
        """Return True if a missing node rules out `work`, which is no action of a plan."""
        return any(open_waits(work, absences(self._managers, self._replica, self._out.now.us), self._out.now.us))

    def _hold_for_cloud(self, action: Action) -> Hold | None:
        if action.operation != "start" or tuple(action.agent) != FAILOVER_IP:
            return None
        start = AddressStart(action.resource, dict(action.attributes).get("ip", ""), action.node)
        return self._managers.address_gate.find_hold(self._out.now.us, self._replica.cib.root, start, self._out.log)

    def _hold_for_isolation(self, works: tuple[Work, ...], nodes: tuple[Absence, ...]) -> Hold | None:
        """Hold a service while this host has no network, whatever the quorum policy, unless no other node can be running it.

        This host reaches no client. A replica that was promoted here would diverge, and would need a full resynchronization.
        """
        report, now_us = self._managers.engine_report, self._out.now.us
        if works[0] not in (Work.SERVICE, Work.HARMLESS_CLONE, Work.NOTIFY_SCRIPT) or not report.is_isolated(now_us):
            return None
        lost = ", ".join(node.name for node in nodes if node.standing in (Standing.STOPPING, Standing.MAY_SERVE))
        recheck_us = report.rejoin_until_us if now_us < report.rejoin_until_us else None
        return Hold(HoldReason.HOST_IS_ISOLATED, lost, recheck_us) if lost else None

    def _hold_for_majority(self, works: tuple[Work, ...]) -> Hold | None:
        """Hold starts and fencings while this partition hears a majority that it cannot join.

        no-quorum-policy=ignore assumes that the missing nodes are dead. These are not, and they run the services.
        """
        managers = self._managers
        if works[0] in (Work.HARMLESS_CLONE, Work.NOTIFY_SCRIPT) or not managers.engine_report.hears_majority:
            return None
        missing = (name for node, name in cib_queries.configured_nodes(self._replica.cib.root) if node not in managers.members)
        return Hold(HoldReason.MAJORITY_IS_ELSEWHERE, ", ".join(missing))

    def _hold_for_dark_links(self, action: Action, works: tuple[Work, ...], nodes: tuple[Absence, ...]) -> Hold | None:
        """Hold the fencing of a peer that a lone host has not seen since its boot, while no client can reach that host.

        The peer may be serving, and this host could not replace it.
        """
        managers = self._managers
        is_unseen = any(node.name == action.node and node.standing is Standing.UNSEEN for node in nodes)
        if works[0] is not Work.FENCING or not is_unseen or len(managers.members) > 1:
            return None
        links = parse_dark_links(
            cib_queries.transient_attribute(self._replica.cib.root, managers.local, DARK_LINKS_ATTRIBUTE) or ""
        )
        if not links or not {name for link in links for name in link.resources}.issuperset(managers.settings.addresses):
            return None
        return Hold(HoldReason.FENCER_IS_ISOLATED, ", ".join(link.state for link in links), is_indefinite=True)

    def _hold_for_node(self, action: Action, works: tuple[Work, ...], nodes: tuple[Absence, ...]) -> Hold | None:
        """Return the first of the table's waits that is not over, with all nodes that it is for."""
        ends_us: dict[Wait, dict[str, int]] = {}
        for work in works:
            for wait, node, end_us in open_waits(work, nodes, self._out.now.us):
                if self._does_wait_concern(action, wait, node.name):
                    ends_us.setdefault(wait, {})[node.name] = end_us
        if not ends_us:
            return None
        wait = min(ends_us, key=lambda each: each.value)
        names, end_us = ", ".join(ends_us[wait]), min(ends_us[wait].values())
        if wait is Wait.CATCH_UP:
            current = ", ".join(map(self._managers.name, self._current_nodes(action) or ()))
            return Hold(_REASONS[wait], current, is_indefinite=True)
        if wait is Wait.GRACE and end_us == NEVER_US:
            return self._hold_until_declared_lost(action)
        return Hold(_REASONS[wait], names, None if end_us == NEVER_US else end_us)

    def _does_wait_concern(self, action: Action, wait: Wait, node_name: str) -> bool:
        if wait is Wait.HOLDER:  # Probes would not protect that node, because they miss it in a blip and behind a route.
            return node_name in nodes_running_resource(self._replica.cib.root, action.resource)
        return wait not in WAITS_FOR_OWN_NODE or node_name == action.node

    def _hold_until_declared_lost(self, fencing: Action) -> Hold:
        """Return the hold of a fencing that the engine does not allow yet, and say whether it ever will by itself."""
        if int(fencing.node_id) not in self._managers.engine_names:
            return Hold(HoldReason.NODE_IS_NOT_LISTED, fencing.node, is_indefinite=True)
        if cut_off := self._managers.engine_report.cut_off:
            return Hold(HoldReason.FENCER_IS_ISOLATED, cut_off, is_indefinite=True)
        return Hold(HoldReason.NODE_MAY_RETURN, fencing.node)

    def _hold_for_returning_quorum(self, action: Action) -> Hold | None:
        """Hold the stop of a clone instance just after a fast cluster has lost quorum, because that may be a blip.

        The clones of such a cluster run on every node anyway, so no other node waits for the stop.
        """
        if self._out.now.us >= self._clones_run_until_us or self._managers.settings.stake is not None:
            return None
        if action.operation not in ("stop", "notify") or action.uses_builtin_ipaddr2:
            return None
        if "CRM_meta_clone" not in dict(action.attributes):
            return None
        return Hold(HoldReason.QUORUM_MAY_RETURN, f"{CLONE_STOP_DELAY_US // US_PER_S} s", self._clones_run_until_us)

    def publish(self, held: Iterable[tuple[Action, Hold]]) -> None:
        """Send the coordinator's held actions to the other nodes, if they have changed. Log why a fencing waits."""
        shown = tuple(_describe(action, hold) for action, hold in islice(held, HELD_ACTIONS_SHOWN_MAX))
        if shown != self.shown:
            for fencing in (each for each in shown if each.operation == "fencing" and each not in self.shown):
                self._out.log(notice("controller.fencing-held", fencing.sentence().removesuffix(".").replace("The", "the", 1)))
            self.shown = shown
            self._out.propose(event=ActionsHeld(shown))

    def on_published(self, sender: NodeId, actions: tuple[HeldAction, ...]) -> None:
        if sender == self._managers.coordinator and not self._managers.is_coordinator:
            self.shown = actions


def _may_quorum_return_soon(loss: ViewInstalled | QuorumChanged) -> bool:
    """Return True if quorum has gone with a lost node, the witness or the engine, and not with a node that left gracefully."""
    is_witness_lost = isinstance(loss, ViewInstalled) and not loss.view.left
    return bool(loss.stopping_until_us) or is_witness_lost or NO_CLUSTER_LAYER_FLAG in loss.quorum.flags


def _describe(action: Action, hold: Hold) -> HeldAction:
    operation = _OPERATION_NAMES_FOR_USERS.get(action.operation, action.operation)
    return HeldAction(action.resource, operation, action.node, hold.reason.value, hold.subject)
