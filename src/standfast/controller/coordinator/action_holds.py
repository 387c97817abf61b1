"""The rules that hold back an action whose turn has come, and the list of held actions that every node can show.

A rule is a function from an action to a `Hold` or None. It keeps no queue and sets no timer: the transition asks before it
starts an action, and again after every event (running_transition.py). A held action has not started, so an abort drops it.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from itertools import islice

from standfast.base.agent_names import FAILOVER_IP, HEALTH_CHECK_AGENT, NOTIFY_AGENT
from standfast.base.assumptions import BLIP_US_MAX, with_drift_margin_us
from standfast.base.holds import HeldAction, Hold, HoldReason
from standfast.base.ids import US_PER_MS, US_PER_S, NodeId
from standfast.cib.address_lookup import nodes_running_resource
from standfast.cib.replicated_cib import ReplicatedCib
from standfast.clouds.cloud_contract import AddressStart
from standfast.config.cluster_config import DEFAULT_FAILURE_TIMEOUT_FLOOR_MS, DEFAULT_MEMBERSHIP_LEASE_MS
from standfast.controller import cib_queries
from standfast.controller.coordinator.lone_boot import serves_without_peer
from standfast.controller.coordinator.lost_host_start_delay import (
    DELAYED_OPERATIONS,
    TWO_NODE_QUORUM_FLAG,
    StartDelayAfterHostLoss,
    is_service_start_or_promote,
)
from standfast.controller.manager_messages import ActionsHeld
from standfast.controller.outgoing_messages import OutgoingMessages
from standfast.controller.present_managers import PresentManagers
from standfast.engine.engine_contract import QuorumChanged, ViewInstalled
from standfast.engine.layer_outage import NO_CLUSTER_LAYER_FLAG
from standfast.scheduler.plan_result import FENCING_OPERATION, Action

HELD_ACTIONS_SHOWN_MAX = 256
"""The maximum number of held actions in the status. It keeps the message that lists them small."""

CLONE_STOP_DELAY_US = BLIP_US_MAX + 2 * US_PER_S
"""How long plain clones run on after quorum is lost. It covers a blip, and the time that the nodes then need to rejoin."""

MEMBERSHIP_BEYOND_TIMEOUT_US = with_drift_margin_us((DEFAULT_MEMBERSHIP_LEASE_MS - DEFAULT_FAILURE_TIMEOUT_FLOOR_MS) * US_PER_MS)
"""How long a node's membership lease can last after it was declared down. A longer timeout lengthens it equally."""

_OPERATION_NAMES_FOR_USERS = {"stonith": "fencing", "do_shutdown": "shutdown"}


class ActionHolds:
    """Asks the rules whether an action must wait. `shown` is the coordinator's latest list of held actions."""

    def __init__(
        self, managers: PresentManagers, replica: ReplicatedCib, out: OutgoingMessages, is_being_fenced: Callable[[str], bool]
    ) -> None:
        self._is_being_fenced = is_being_fenced
        self._is_quorate = True  # A restarted manager cannot know whether quorum was lost only a moment ago.
        self._clones_run_until_us = 0
        self._lost_membership_end_us = 0
        self._first_view_us: int | None = None
        self._managers = managers
        self._replica = replica
        self._out = out
        self.lost_hosts = StartDelayAfterHostLoss(managers, out)
        self.shown: tuple[HeldAction, ...] = ()

    def on_membership_event(self, event: ViewInstalled | QuorumChanged) -> None:
        self.lost_hosts.on_membership_event(event)
        if isinstance(event, ViewInstalled):
            end_us = min(self._out.now.us + MEMBERSHIP_BEYOND_TIMEOUT_US, event.stopping_until_us)
            self._lost_membership_end_us = end_us if event.is_lost_host_up else 0
        if self._first_view_us is None:
            self._first_view_us = self._out.now.us
        was_quorate, self._is_quorate = self._is_quorate, event.quorum.quorate
        if self._is_quorate:
            self._clones_run_until_us = 0
        elif was_quorate and _may_quorum_return_soon(event):
            self._clones_run_until_us = self._out.now.us + CLONE_STOP_DELAY_US

    def find_hold(self, action: Action) -> Hold | None:
        """Return why `action` must not start now, or None if it may."""
        root = self._replica.cib.root
        return (
            self._hold_for_cloud(action)
            or self.lost_hosts.find_hold(root, action)
            or self._hold_for_routed_holder(action)
            or self._hold_for_late_member(action)
            or self._hold_for_unseen_node(action)
            or self._hold_for_startup_fencing(action)
            or self._hold_for_fencing(action)
            or self._hold_for_returning_quorum(action)
        )

    def _hold_for_cloud(self, action: Action) -> Hold | None:
        if action.operation != "start" or tuple(action.agent) != FAILOVER_IP:
            return None
        start = AddressStart(action.resource, dict(action.attributes).get("ip", ""), action.node)
        return self._managers.address_gate.find_hold(self._out.now.us, self._replica.cib.root, start, self._out.log)

    def _hold_for_routed_holder(self, action: Action) -> Hold | None:
        """Hold the start of an address that a provider routes, while a lost host that answers pings may still have it.

        No probe would find that holder. Its keeper removes the address when the membership lease ends. The wait is pointless
        if the host can renew its membership lease by itself, as with `two_node`.
        """
        managers, root = self._managers, self._replica.cib.root
        if self._out.now.us >= self._lost_membership_end_us or action.operation != "start" or not action.uses_builtin_ipaddr2:
            return None
        if not dict(action.attributes).get("routed_by") and action.resource not in managers.settings.addresses_moved_by_agents:
            return None
        if managers.quorum is None or TWO_NODE_QUORUM_FLAG in managers.quorum.flags:
            return None
        if managers.settings.keeps_resources_without_quorum or self.lost_hosts.is_no_host_lost(root):
            return None
        lost = [name for node, name in cib_queries.configured_nodes(root) if node not in managers.members]
        return Hold(HoldReason.LOST_HOST_MAY_RUN_IT, ", ".join(lost), self._lost_membership_end_us)

    def _hold_for_late_member(self, action: Action) -> Hold | None:
        """Hold the start or promotion of a service while a member that may be running it has not announced itself.

        The coordinator records such a member as offline. Without fencing, the plan then starts the member's services elsewhere,
        although the member has quorum and stops nothing. A slow disk is enough to make a member late.

        A failover IP waits only for a member that last had it, so that a late bystander delays no takeover. Probes would not
        protect that member, because they miss it during a blip and behind a provider's route.
        """
        managers, root = self._managers, self._replica.cib.root
        late = managers.members_still_awaited(self._out.now.us, self._replica.members_without_manager)
        if action.operation == "start" and action.uses_builtin_ipaddr2:
            late = tuple(node for node in late if managers.name(node) in nodes_running_resource(root, action.resource))
        elif not is_service_start_or_promote(action):
            return None
        if not late:
            return None
        return Hold(HoldReason.MEMBER_IS_LATE, ", ".join(map(managers.name, late)), managers.join_announcement_deadline_us)

    def _hold_for_unseen_node(self, action: Action) -> Hold | None:
        """Hold a start or promotion just after this node has started, because a blip may hide its peers.

        This concerns only a node that serves without a majority. As in Pacemaker, the wait lasts for `dc-deadtime`.
        A failover IP waits with its service, because it would only draw the clients from a hidden peer meanwhile.
        Any other address waits for the tolerated silence, in which its holder may miss the probes too, unless `lone-boot=serve`.
        """
        managers, root = self._managers, self._replica.cib.root
        if self._first_view_us is None or managers.quorum is None:
            return None
        is_address_start = action.operation == "start" and action.uses_builtin_ipaddr2
        if not (is_address_start or is_service_start_or_promote(action)):
            return None
        if managers.quorum.quorate and TWO_NODE_QUORUM_FLAG not in managers.quorum.flags:
            return None
        if managers.settings.stake is None or _runs_on_every_node(action, len(cib_queries.configured_nodes(root))):
            return None
        wait_us = managers.settings.duration_ms("dc-deadtime") * US_PER_MS
        if is_address_start and not action.waits_for_peer:
            wait_us = 0 if serves_without_peer(root, managers) else min(wait_us, managers.timeout_us)
        until_us = self._first_view_us + wait_us
        if self._out.now.us >= until_us:
            return None
        seen = {*managers.members, *managers.lost_members, *managers.incarnations}
        unseen = [name for node, name in cib_queries.configured_nodes(root) if node not in seen]
        return Hold(HoldReason.MEMBER_IS_LATE, ", ".join(unseen), until_us) if unseen else None

    def _hold_for_startup_fencing(self, action: Action) -> Hold | None:
        """Hold the fencing of the peer for `dc-deadtime` after a lone boot.

        A fencing that is refused as too early would abort the transition, and with it the starts that need no fencing.
        """
        if action.operation != FENCING_OPERATION or self._first_view_us is None or self._managers.lost_members:
            return None
        until_us = self._first_view_us + self._managers.settings.duration_ms("dc-deadtime") * US_PER_MS
        if self._out.now.us >= until_us or not serves_without_peer(self._replica.cib.root, self._managers):
            return None
        return Hold(HoldReason.MEMBER_IS_LATE, action.node, until_us)

    def _hold_for_fencing(self, action: Action) -> Hold | None:
        """Hold a start on a node that has come back too late to cancel its fencing. The fencing may need a device to start."""
        if action.operation not in DELAYED_OPERATIONS or action.agent[0] == "stonith" or not self._is_being_fenced(action.node):
            return None
        return Hold(HoldReason.NODE_IS_BEING_FENCED, action.node)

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
        """Send the coordinator's held actions to the other nodes, if they have changed."""
        shown = tuple(_describe(action, hold) for action, hold in islice(held, HELD_ACTIONS_SHOWN_MAX))
        if shown != self.shown:
            self.shown = shown
            self._out.propose(event=ActionsHeld(shown))

    def on_published(self, sender: NodeId, actions: tuple[HeldAction, ...]) -> None:
        if sender == self._managers.coordinator and not self._managers.is_coordinator:
            self.shown = actions


def _may_quorum_return_soon(loss: ViewInstalled | QuorumChanged) -> bool:
    """Return True if quorum has gone with a lost node, the witness or the engine, and not with a node that left gracefully."""
    is_witness_lost = isinstance(loss, ViewInstalled) and not loss.view.left
    return bool(loss.stopping_until_us) or is_witness_lost or NO_CLUSTER_LAYER_FLAG in loss.quorum.flags


def _runs_on_every_node(action: Action, node_count: int) -> bool:
    """Return True if the action is for a check, a notify script or a plain clone, of which a second copy does no harm."""
    meta = dict(action.attributes)
    is_plain = meta.get("CRM_meta_globally_unique") == "false" and "CRM_meta_promoted_max" not in meta
    return action.agent in (HEALTH_CHECK_AGENT, NOTIFY_AGENT) or (
        is_plain and int(meta.get("CRM_meta_clone_max", 0)) >= node_count
    )


def _describe(action: Action, hold: Hold) -> HeldAction:
    operation = _OPERATION_NAMES_FOR_USERS.get(action.operation, action.operation)
    return HeldAction(action.resource, operation, action.node, hold.reason.value, hold.subject)
