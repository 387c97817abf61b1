"""Derives from the CIB what the address keeper, the process that holds the failover IPs, needs to know.

That is which IPs are unmanaged, which must stay on one node together, and whether a stop is part of a restart.
"""

from __future__ import annotations

from dataclasses import replace

from standfast.agents.ip.ip_effects import KeeperClusterSettings
from standfast.agents.ip.ipaddr2_parameters import parse_ip_only
from standfast.base.configuration_reader import LocalTime
from standfast.cib import element_lookup
from standfast.cib.replicated_cib import ReplicatedCib
from standfast.controller.coordinator.absences import serves_without_peer
from standfast.controller.outgoing_messages import OutgoingMessages
from standfast.controller.present_managers import CLOCK_JUMP_THRESHOLD_S, PresentManagers
from standfast.scheduler.cluster_options import IN_MAINTENANCE_FLAG
from standfast.scheduler.plan_result import Action, Plan
from standfast.scheduler.settings import Settings, SettingsCache


class MaintenanceConfirmation:
    """Tells whether every member has received the change that made a failover IP unmanaged.

    An unmanaged address never expires. A node that has just been cut off can still apply a change that its peers never get.
    Those peers take the address over, so it must keep its lease until they are known to have the change.

    All sequence numbers belong to the current view.
    """

    def __init__(self) -> None:
        self._delivered_seq = 0
        self._stable_seq = 0
        self._awaited_seq = 0
        self._awaited_addresses: tuple[str, ...] = ()

    def on_view_installed(self) -> None:
        self._delivered_seq = self._stable_seq = self._awaited_seq = 0
        self._awaited_addresses = ()

    def on_message_delivered(self, seq: int) -> None:
        self._delivered_seq = seq

    def on_messages_stable(self, seq: int) -> None:
        self._stable_seq = max(self._stable_seq, seq)

    def confirm_unmanaged_addresses(self, unmanaged: tuple[str, ...]) -> bool:
        """Return True if all members have every message that was delivered before `unmanaged` was first passed here."""
        if unmanaged != self._awaited_addresses:
            self._awaited_addresses = unmanaged
            self._awaited_seq = self._delivered_seq
        return self._stable_seq >= self._awaited_seq


class KeeperPolicy:
    """Keeps the address keeper up to date with the settings that concern failover IPs.

    Invariant: an address is without a lease, or is kept without quorum, only while every member's scheduler would agree. Clocks
    differ, so a date rule grants either by the slowest clock, and withdraws it by the fastest.
    """

    def __init__(self, managers: PresentManagers, replica: ReplicatedCib, out: OutgoingMessages) -> None:
        self.confirmation = MaintenanceConfirmation()
        self._managers = managers
        self._replica = replica
        self._out = out
        self._by_slowest_clock = SettingsCache()
        self._by_fastest_clock = SettingsCache()
        self._sent = KeeperClusterSettings(is_allowed=False)

    def send_if_changed(self) -> None:
        """Send the policy to the keeper if it has changed. This runs several times a second."""
        early, late = self._settings_by_slowest_and_fastest_clock()
        is_allowed = early.keeps_resources_without_quorum and late.keeps_resources_without_quorum
        policy = replace(self._sent, is_allowed=is_allowed or serves_without_peer(self._replica.cib.root, self._managers))
        # Until the CIB is synchronized it may be outdated, so keep the previous unmanaged addresses and groups.
        if self._replica.is_synced:
            policy = replace(policy, groups=late.colocated_addresses, routed_by_agents=late.addresses_moved_by_agents)
            policy = replace(policy, on_host_interfaces=late.addresses_on_host_interfaces)
            unmanaged = tuple(sorted(self._unmanaged_addresses(early) & self._unmanaged_addresses(late)))
            if self.confirmation.confirm_unmanaged_addresses(unmanaged) or set(unmanaged) <= set(policy.unmanaged or ()):
                policy = replace(policy, unmanaged=unmanaged)
        if policy != self._sent:
            self._sent = policy
            self._out.add(policy)

    def _settings_by_slowest_and_fastest_clock(self) -> tuple[Settings, Settings]:
        managers, now, cib = self._managers, self._out.now, self._replica.cib
        if not managers.settings.depends_on_time:
            return managers.settings, managers.settings
        offsets_s = [0, *(managers.clocks.wall_clock_offset_s(now, node) for node in managers.members)]
        slowest = LocalTime(now.wall_s + min(offsets_s) - CLOCK_JUMP_THRESHOLD_S, now.utc_offset_s)
        fastest = LocalTime(now.wall_s + max(offsets_s) + CLOCK_JUMP_THRESHOLD_S, now.utc_offset_s)
        return self._by_slowest_clock.at(cib, slowest), self._by_fastest_clock.at(cib, fastest)

    def _unmanaged_addresses(self, settings: Settings) -> set[str]:
        node, view = str(self._managers.local), self._managers.view
        if node not in settings.nodes_in_maintenance or view is None:
            return set(settings.unmanaged_addresses)
        # The other nodes spare a lost node's resources only once its maintenance is recorded in the status. A merge may drop
        # that record for a moment, which is no reason to take an address back under management.
        state = element_lookup.node_state(self._replica.cib.root, node)
        if state is not None and state.get(IN_MAINTENANCE_FLAG) == "1":
            return set(settings.addresses)
        return set(settings.addresses).intersection(self._sent.unmanaged or ()).union(settings.unmanaged_addresses)


def is_stop_part_of_ip_restart(stop: Action, plan: Plan | None) -> bool:
    """Return True if `stop` stops a failover IP that the plan starts again on the same node with the same address."""
    if plan is None or stop.operation != "stop" or not stop.uses_builtin_ipaddr2:
        return False
    starts = (action for action in plan.graph.actions if action.resource == stop.resource and action.operation == "start")
    return any(start.node == stop.node and parse_ip_only(start.attributes) == parse_ip_only(stop.attributes) for start in starts)
