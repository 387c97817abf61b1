"""The manager's part in a lone boot of a pair (docs/operations.md, "A host that boots alone").

It records that this host has not seen its peer, for scheduler/lone_boot.py. It also tells the engine whether a host that
runs alone may continue to do so after a reboot (engine/embedded/lone_run.py).
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from lxml.etree import _Element as Element

from standfast.base.cib_values import is_true
from standfast.base.effects import ControllerTimer, SetTimer
from standfast.base.ids import US_PER_S, NodeId
from standfast.base.node_attributes import BOOTED_ALONE_ATTRIBUTE
from standfast.base.operations import Rc
from standfast.cib.address_lookup import configured_addresses, resources_promoted_on, resources_running_on
from standfast.cib.booted_alone import has_booted_alone
from standfast.cib.change_format import Operation
from standfast.cib.element_lookup import nvpair_value
from standfast.cib.replicated_cib import ReplicatedCib
from standfast.clouds.routed_addresses import route_statuses
from standfast.controller import cib_queries, status_records
from standfast.controller.coordinator.absences import absences, is_alone_since_boot
from standfast.controller.outgoing_messages import OutgoingMessages
from standfast.controller.present_managers import PresentManagers
from standfast.engine.engine_contract import LoneRunRule, Quorum
from standfast.engine.layer_outage import NO_CLUSTER_LAYER_FLAG
from standfast.scheduler.cluster_options import Role

LONE_RUN_SETTLING_US = 3 * US_PER_S
"""How long a host that has lost its peer waits before it counts as the last. By then its keeper knows whether it is cut off."""

_Work = frozenset[tuple[str, Role]]
"""The primitives that run, each with its roles."""


def update_booted_alone_attribute(root: Element, managers: PresentManagers) -> Iterator[Operation]:
    """Yield the operations that set BOOTED_ALONE_ATTRIBUTE on this node, or delete it from all nodes once it is outdated."""
    if is_alone_since_boot(root, managers):
        yield status_records.set_transient_attribute(managers.local, managers.name(managers.local), BOOTED_ALONE_ATTRIBUTE, "1")
    elif has_booted_alone(root):
        for node, _ in cib_queries.configured_nodes(root):
            yield status_records.delete_transient_attribute(node, BOOTED_ALONE_ATTRIBUTE)


class LoneRunJudge:
    """Decides when the engine may record that this host of a pair was the last to run the resources.

    A peer that was seen to stop everything, or was fenced, runs nothing. Any other missing peer may be serving. This host then
    counts as the last only while it runs all that the pair was running, and has the clients: no address is suspended, and a
    provider routes to it. A stop that an operator asks for changes nothing.
    """

    def __init__(self, managers: PresentManagers, replica: ReplicatedCib, out: OutgoingMessages) -> None:
        self._replica = replica
        self._managers = managers
        self._out = out
        self._has_peer = False
        self._has_waited_for_peer = False
        self._work_of_pair: _Work | None = None
        """What ran on either host when the peer was lost, or None if this manager has not seen that."""
        self._settled_us = 0
        self._has_run_everything = False

    def on_view_installed(self, root: Element, quorum: Quorum) -> None:
        self._has_waited_for_peer |= not quorum.quorate and NO_CLUSTER_LAYER_FLAG not in quorum.flags
        had_peer, self._has_peer = self._has_peer, len(self._managers.members) > 1
        if not had_peer or self._has_peer or self._managers.settings.option("lone-boot") != "serve":
            return
        self._work_of_pair = _work_on(root, (node for node, _ in cib_queries.configured_nodes(root)))
        self._has_run_everything = False
        self._settled_us = self._out.now.us + LONE_RUN_SETTLING_US
        self._out.add(SetTimer(self._settled_us, ControllerTimer.LONE_RUN))

    def rule(self, root: Element, *, is_stopping: bool, is_network_empty: bool) -> LoneRunRule | None:
        """Return the rule for the engine, or None if the record must stay as it is.

        `is_stopping` is True once this node has been asked to shut down. `is_network_empty` is True if no host answers it.

        With fencing, a host that has the record fences its unseen peer after a boot. Two such hosts would fence each other for
        ever. So a boot uses the record up, and only a clean stop renews it: a host that is fenced comes back without one.
        """
        managers = self._managers
        if self._has_peer or managers.settings.option("lone-boot") != "serve":
            return LoneRunRule.NEVER
        peers = {node: name for node, name in cib_queries.configured_nodes(root) if node not in managers.members}
        missing = absences(managers, self._replica, self._out.now.us)
        are_peers_down = all(each.was_last_down for each in missing if each.name in peers.values())
        if managers.settings.option("fencing-enabled") == "true":
            if not are_peers_down:
                return LoneRunRule.NEVER
            return LoneRunRule.AT_CLEAN_STOP if is_alone_since_boot(root, managers) else LoneRunRule.AT_ONCE
        if are_peers_down and not _work_on(root, peers):
            return LoneRunRule.AT_ONCE
        if self._work_of_pair is None:
            # This manager knows less than the record does. If the host waits for its peer, only an operator can end that.
            return LoneRunRule.AT_ONCE if self._has_waited_for_peer else None
        if not is_stopping and self._out.now.us >= self._settled_us:
            self._compare_work(root, self._work_of_pair)
        return LoneRunRule.AT_ONCE if self._has_run_everything and not is_network_empty else LoneRunRule.NEVER

    def _compare_work(self, root: Element, expected: _Work) -> None:
        local = self._managers.local
        missing = {name for name, _ in expected - _work_on(root, (local,))}
        if missing:
            missing -= _banned_resources(root, self._managers.name(local))
        if _has_suspended_address(root, local) or _lacks_every_route(root, self._managers.name(local)):
            self._has_run_everything = False
        elif not missing:
            self._has_run_everything = True
        elif missing <= self._managers.settings.enabled_resources and not _is_on_standby(root, local):
            self._has_run_everything = False


def _work_on(root: Element, nodes: Iterable[NodeId]) -> _Work:
    work: set[tuple[str, Role]] = set()
    for node in nodes:
        work.update((name.partition(":")[0], Role.STARTED) for name in resources_running_on(root, node))
        work.update((name.partition(":")[0], Role.PROMOTED) for name in resources_promoted_on(root, node))
    return frozenset(work)


def _has_suspended_address(root: Element, node: NodeId) -> bool:
    """Return True if a failover IP counts as started on the node, but is down because the node is cut off or has yielded it."""
    # A suspension is recorded like a failure, and that entry is deleted when the address is back (executor/lrm_rsc_op.py).
    path = "status/node_state[@id=$id]/lrm/*/lrm_resource[lrm_rsc_op[@id=concat(../@id, '_last_failure_0')]/@rc-code=$rc]/@id"
    degraded = set(root.xpath(path, id=str(node), rc=str(int(Rc.DEGRADED))))
    return bool(degraded) and any(address.resource in degraded for address in configured_addresses(root))


def _lacks_every_route(root: Element, node_name: str) -> bool:
    """Return True if the node holds addresses that a provider routes, and the provider confirms none of them there.

    A node whose calls fail may be cut off. Its peer has then taken the route, whatever the last answer said.
    """
    reports = [route.reports[node_name] for route in route_statuses(root) if route.holder == node_name]
    return bool(reports) and not any(report.is_routed_here and not report.fault for report in reports)


def _banned_resources(root: Element, node_name: str) -> set[str]:
    """Return the resources that a location constraint without a rule keeps off the node, also after a lone boot."""
    bans = "configuration/constraints/rsc_location[@node=$name and @score='-INFINITY' and (not(@role) or @role='Started')]"
    banned = root.xpath(f"configuration/resources//*[@id = /cib/{bans}/@rsc]", name=node_name)
    return {primitive.get("id", "") for resource in banned for primitive in resource.iter("primitive")}


def _is_on_standby(root: Element, node: NodeId) -> bool:
    places = f"configuration/nodes/node[@id='{node}'] | status/node_state[@id='{node}']/transient_attributes"
    return any(is_true(nvpair_value(place, "standby") or "") for place in root.xpath(places))
