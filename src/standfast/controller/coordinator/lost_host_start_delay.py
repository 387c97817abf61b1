"""Without fencing, delays resource starts until a lost host has had time to stop its services."""

from __future__ import annotations

from lxml.etree import _Element as Element

from standfast.base.holds import Hold, HoldReason
from standfast.base.ids import US_PER_S, NodeId
from standfast.controller import cib_queries
from standfast.controller.outgoing_messages import OutgoingMessages
from standfast.controller.present_managers import PresentManagers
from standfast.engine.engine_contract import NodesDeclaredLost, QuorumChanged, ViewInstalled
from standfast.scheduler.plan_result import Action, ActionKind

DELAYED_OPERATIONS = ("start", "promote")
START_DELAY_AFTER_RECONNECT_US_MAX = 5 * US_PER_S
"""The longest time for which resource starts stay delayed after this host regains network contact.

The host normally rejoins the other nodes within this time, and the scheduler then plans anew.
"""

TWO_NODE_QUORUM_FLAG = "2Node"


class StartDelayAfterHostLoss:
    """Delays the start of a service until a lost host has had time to stop it, and while this host is isolated.

    The cluster layer reports how long an isolated host may take to notice its isolation and stop its services
    (ViewInstalled.stopping_until_us). Without fencing, no better guarantee exists. Starts do not wait for a host that this
    manager saw shut down or get fenced, or for one that keeps its services running anyway (`no-quorum-policy=ignore` or
    `freeze`, `two_node`). A failover IP never waits, because its new holder probes for the address first.

    A host without a network carrier takes over nothing, whatever the policy. It reaches no client, and the other nodes already
    run everything. A replica that was promoted there would diverge, and would need a full resynchronization. The cluster
    layer alone decides whether this host is isolated (engine/embedded/lost_nodes.py).
    """

    def __init__(self, managers: PresentManagers, out: OutgoingMessages) -> None:
        self._managers = managers
        self._out = out
        self.until_us = 0
        self._is_lost_host_up = False
        self._report = NodesDeclaredLost(())
        self._rejoin_until_us = 0

    def on_membership_event(self, event: ViewInstalled | QuorumChanged) -> None:
        """Record until when a lost host may still be stopping its services."""
        if isinstance(event, QuorumChanged):
            self.until_us = max(self.until_us, event.stopping_until_us)
            return
        self.until_us = event.stopping_until_us
        self._is_lost_host_up = event.is_lost_host_up
        self._rejoin_until_us = 0

    def on_nodes_lost(self, event: NodesDeclaredLost) -> None:
        """Record whether this host is isolated from the network. An isolated host starts no services.

        When the isolation ends, starts stay delayed for another START_DELAY_AFTER_RECONNECT_US_MAX. In that time the host
        usually rejoins the other nodes, and finds that the services already run there.
        """
        if self._report.cut_off and not event.cut_off:
            self._rejoin_until_us = self._out.now.us + START_DELAY_AFTER_RECONNECT_US_MAX
        self._report = event

    @property
    def _is_rejoining(self) -> bool:
        return self._out.now.us < self._rejoin_until_us

    def find_hold(self, root: Element, action: Action) -> Hold | None:
        """Return why `action` must wait for a missing host, or None if it need not."""
        if not is_service_start_or_promote(action):
            return None
        if self._may_unreachable_host_be_serving(root):
            return Hold(
                HoldReason.HOST_IS_ISOLATED, self._missing_names(root), self._rejoin_until_us if self._is_rejoining else None
            )
        if self._may_lost_host_be_stopping(root):
            return Hold(HoldReason.LOST_HOST_MAY_RUN_IT, self._missing_names(root), self.until_us)
        return None

    def is_no_host_lost(self, root: Element) -> bool:
        """Return True if each configured node has announced its resources in this view, or is known to be down."""
        present = self._managers.present_node_ids
        return all(node in present or self._is_known_to_be_down(root, node) for node, _ in cib_queries.configured_nodes(root))

    def may_lost_host_hold_addresses(self, root: Element) -> bool:
        """Return True if a missing host may still have a failover IP, because it is stopping or needs no quorum."""
        keeps_addresses = self._managers.settings.keeps_resources_without_quorum and not self.is_no_host_lost(root)
        return keeps_addresses or self._out.now.us < self.until_us

    def _missing_names(self, root: Element) -> str:
        names = dict(cib_queries.configured_nodes(root))
        return ", ".join(names[node] for node in self._missing_nodes(root) if not self._is_known_to_be_down(root, node))

    def _would_lost_hosts_keep_services(self) -> bool:
        """Return True if a missing host would keep its services running without quorum, so that waiting for it is pointless."""
        quorum = self._managers.quorum
        # With two_node, a host that is cut off keeps quorum. A host that answers pings has a hung engine, and stops.
        if quorum is None or (TWO_NODE_QUORUM_FLAG in quorum.flags and not self._is_lost_host_up):
            return True
        return self._managers.settings.keeps_resources_without_quorum

    def _may_lost_host_be_stopping(self, root: Element) -> bool:
        """Return True if a missing host may be about to stop services that it still runs."""
        if self._out.now.us >= self.until_us or self._would_lost_hosts_keep_services():
            return False
        return not all(self._is_known_to_be_down(root, node) for node in self._missing_nodes(root))

    def _may_unreachable_host_be_serving(self, root: Element) -> bool:
        """Return True if this host is isolated or has not rejoined yet, and a missing host was last seen running."""
        is_isolated = bool(self._report.cut_off) and not self._report.is_link_proven
        if not (is_isolated or self._is_rejoining):
            return False
        return any(cib_queries.expected_node_state(root, node) == "member" for node in self._missing_nodes(root))

    def _is_known_to_be_down(self, root: Element, node: NodeId) -> bool:
        return self._managers.is_node_state_current(node) and cib_queries.expected_node_state(root, node) != "member"

    def _missing_nodes(self, root: Element) -> list[NodeId]:
        view = self._managers.view
        if view is None:
            return []
        return [node for node, _ in cib_queries.configured_nodes(root) if node not in view.members]


def is_service_start_or_promote(action: Action) -> bool:
    """Return True if the action starts or promotes an ordinary service, not a failover IP or a fencing device.

    Fencing devices are never delayed, because they are needed at once and may run on any node.
    """
    is_start = action.kind is ActionKind.RSC_OP and action.operation in DELAYED_OPERATIONS
    return is_start and not action.uses_builtin_ipaddr2 and action.agent[0] != "stonith"
