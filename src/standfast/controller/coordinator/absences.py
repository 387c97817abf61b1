"""Answers one question for the whole controller: what do we know about that node?

`absences` is the only reader of the evidence, which is the view, the managers' announcements, the CIB's status and the engine's
report. waits.py says what each kind of work makes of the answer. docs/development/protocol.md shows both.
"""

from __future__ import annotations

from collections.abc import Collection
from enum import Enum, auto
from typing import NamedTuple

from lxml.etree import _Element as Element

from standfast.agents.ip.link_states import FAST_TIMEOUT_US
from standfast.base.ids import US_PER_MS, NodeId
from standfast.cib.address_lookup import resources_running_on
from standfast.cib.booted_alone import has_booted_alone
from standfast.cib.replicated_cib import ReplicatedCib
from standfast.controller import cib_queries
from standfast.controller.present_managers import PresentManagers
from standfast.engine.layer_outage import NO_CLUSTER_LAYER_FLAG

NEVER_US = 1 << 62
"""The time of something that only an event can bring about."""


class Standing(Enum):
    """Why the cluster cannot count on a node. A node that is present and fit to serve has no standing."""

    LATE = auto()
    """A member whose manager still has time to announce itself. It has quorum, so it stops nothing."""
    UNSEEN = auto()
    """A node of which nothing is known. It may be off, booting, or serving behind a blip."""
    STOPPING = auto()
    """A lost node that needs quorum, and therefore stops its services by itself."""
    MAY_SERVE = auto()
    """A lost node that needs no quorum, or a member without a manager. No wait makes sure that its services have stopped."""
    DOWN = auto()
    """A node that has shut down or was fenced, and cannot have served since."""
    BEING_FENCED = auto()
    """A node that has come back too late to cancel its fencing."""
    BEHIND = auto()
    """A node that has come back, and has missed what another node has served (current_copies.py)."""


class Absence(NamedTuple):
    """All that is known about one node that has a standing. A time of 0 has passed, and `NEVER_US` never comes."""

    name: str
    standing: Standing
    since_us: int = 0
    """Since when this manager has known the standing. It is 0 for a node that has come back."""
    heard_us: int = 0
    """By when the node is heard, if only a blip or a restart of its engine hides it."""
    is_left_to_probes: bool = False
    """True if only routed addresses wait for that. The others start as soon as the node leaves their probes unanswered."""
    reported_us: int = 0
    """By when the node has reported what it runs, if it is up."""
    stop_due_us: int = 0
    """The deadline for the node's own stop of its services. A node that needs no quorum stops them only if its engine fails."""
    services_gone_us: int = 0
    """By when the node has surely stopped its services."""
    address_gone_us: int = 0
    """By when its host has removed its addresses. It is 0 for a host that has stopped answering pings."""
    fenceable_us: int = 0
    """From when the node may be fenced."""
    was_last_down: bool = False
    """True if its last record is a shutdown or a fencing, so that nobody will fence it. Unlike DOWN, that may be outdated."""

    def check(self) -> None:
        assert self.heard_us <= self.reported_us, "a node reports before it is heard"
        assert self.address_gone_us <= self.services_gone_us, "an address outlasts the services"
        assert self.stop_due_us <= self.services_gone_us, "the services are gone before their stop"
        assert self.standing is not Standing.DOWN or not self.services_gone_us, "a node that is down has services"
        assert self.standing is not Standing.MAY_SERVE or self.services_gone_us == NEVER_US, "a node that may serve stops"


def absences(
    managers: PresentManagers,
    replica: ReplicatedCib,
    now_us: int,
    being_fenced: Collection[str] = (),
    current: Collection[NodeId] | None = None,
    *,
    is_for_primary: bool = False,
) -> tuple[Absence, ...]:
    """Return one value for each node that has a standing. In a healthy cluster, there is none.

    `being_fenced` names the targets of the pending fencings. `current` lists the nodes that have missed nothing of the resource
    in question, or is None if no data is at stake. `is_for_primary` is True if that resource is a guarded primary, which a node
    without quorum stops under every no-quorum-policy.
    """
    root, present = replica.cib.root, managers.present_node_ids
    late = managers.members_still_awaited(now_us, replica.members_without_manager)
    found = {name: Absence(name, Standing.BEING_FENCED) for name in being_fenced}
    for node, name in cib_queries.configured_nodes(root):
        if node in late:
            until_us = managers.join_announcement_deadline_us
            found[name] = Absence(
                name, Standing.LATE, managers.since_us, reported_us=until_us, services_gone_us=NEVER_US, fenceable_us=until_us
            )
        elif node not in present:
            found[name] = _absence_of_silent_node(root, managers, node, name, is_for_primary=is_for_primary)
        elif current is not None and node not in current:
            found[name] = Absence(name, Standing.BEHIND)
    return tuple(found.values())


def _absence_of_silent_node(
    root: Element, managers: PresentManagers, node: NodeId, name: str, *, is_for_primary: bool
) -> Absence:
    report, is_member = managers.engine_report, node in managers.members
    was_last_down = cib_queries.expected_node_state(root, node) == "down"
    fenceable_us = 0 if is_member or report.allows_fencing(node) else NEVER_US
    lost = Absence(
        name,
        Standing.MAY_SERVE,
        report.view_us,
        services_gone_us=NEVER_US,
        fenceable_us=fenceable_us,
        was_last_down=was_last_down,
    )

    # A CIB from before a boot, a restart or a split may show a node as down that has served since.
    if was_last_down and managers.is_node_state_current(node):
        return lost._replace(standing=Standing.DOWN, services_gone_us=0)
    until_us = report.stopping_until_us
    if not is_member and _does_lost_node_stop(managers, is_for_primary=is_for_primary):
        lost = lost._replace(
            standing=Standing.STOPPING, stop_due_us=until_us, services_gone_us=until_us, address_gone_us=report.lease_end_us
        )
    elif not is_member and report.is_lost_host_up:
        # Either a firewall hides the node, which then serves on, or its engine has failed, and its manager stops the services.
        lost = lost._replace(stop_due_us=until_us)
    return _as_unseen(root, managers, lost) if _is_unseen(root, managers, node) else lost


def _is_unseen(root: Element, managers: PresentManagers, node: NodeId) -> bool:
    """Return True if neither this manager, its engine nor the CIB knows the node. No status is kept on disk."""
    return not (managers.has_met(node) or cib_queries.expected_node_state(root, node))


def _does_lost_node_stop(managers: PresentManagers, *, is_for_primary: bool) -> bool:
    """Return True if a node that is cut off stops its services by itself."""
    if is_for_primary and managers.has_arbiter:
        return True
    return not (managers.quorum is None or managers.has_two_node_quorum or managers.settings.keeps_resources_without_quorum)


def _as_unseen(root: Element, managers: PresentManagers, lost: Absence) -> Absence:
    """Return `lost` with the time that an unseen node gets to appear, which is `dc-deadtime` as in Pacemaker.

    Only a partition without a majority has to wait for a report, because only then can the unseen node have quorum too.
    """
    since_us = managers.engine_report.first_view_us or 0
    until_us = since_us + managers.settings.duration_ms("dc-deadtime") * US_PER_MS
    unseen = lost._replace(standing=Standing.UNSEEN, since_us=since_us, fenceable_us=max(lost.fenceable_us, until_us))
    has_majority = managers.quorum is not None and managers.quorum.quorate and not managers.has_two_node_quorum
    # A long `token` asks for patience too. In a fast cluster, the engine has waited one timeout before its first view.
    is_patient = managers.settings.stake is not None or managers.timeout_us > FAST_TIMEOUT_US
    if has_majority or not (is_patient or managers.settings.has_routed_address):
        return unseen
    heard_us = min(until_us, since_us + managers.timeout_us)
    return unseen._replace(
        heard_us=heard_us,
        is_left_to_probes=not is_patient or serves_without_peer(root, managers),
        reported_us=heard_us if managers.settings.stake is None else until_us,
    )


def is_alone_since_boot(root: Element, managers: PresentManagers) -> bool:
    """Return True if this host is one of a pair, and its peer has been unseen since the boot or was fenced as such."""
    quorum = managers.quorum
    if quorum is None or len(managers.members) != 1 or not managers.has_two_node_quorum or NO_CLUSTER_LAYER_FLAG in quorum.flags:
        return False
    peers = [node for node, _ in cib_queries.configured_nodes(root) if node not in managers.members]
    # A CIB may never have met the peer, as on a container's empty volume. During a join, this host has quorum.
    is_peer_unseen = any(_is_unseen(root, managers, peer) for peer in peers) if peers else not quorum.quorate
    # An engine that was away for long waits for all nodes as after a boot, although its manager has met the peer. That peer has
    # probably taken over meanwhile. ARP probes would find it, unless an address is routed, in which case nothing may start.
    is_routed = managers.settings.has_routed_address or managers.settings.addresses_moved_by_agents
    return is_peer_unseen or has_booted_alone(root) or not (quorum.quorate or is_routed)


def serves_without_peer(root: Element, managers: PresentManagers) -> bool:
    """Return True if this host may hold failover IPs without quorum, because it has booted alone."""
    return managers.settings.option("lone-boot") == "serve" and is_alone_since_boot(root, managers)


def nodes_found_down(managers: PresentManagers, replica: ReplicatedCib, now_us: int) -> tuple[NodeId, ...]:
    """Return the missing nodes that have shut down or were fenced, and have left nothing running.

    The CIB's status ends with the last manager of a partition. The engine keeps these nodes for the next manager, which would
    otherwise fence them as unseen. Until a coordinator has recorded the view, the CIB may be about an earlier one.
    """
    known, root = managers.engine_report.down_members, replica.cib.root
    down = {each.name for each in absences(managers, replica, now_us) if each.was_last_down and managers.coordinator is not None}
    new = (node for node, name in cib_queries.configured_nodes(root) if name in down and node not in (*managers.members, *known))
    return (*known, *(node for node in new if not any(resources_running_on(root, node))))
