"""The table of what each kind of work waits for, in each standing of a node (absences.py). docs/development/protocol.md shows it.

These waits prevent second copies and needless fencings. If one is wrong, change its cell. Do not add a rule beside the table.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from enum import Enum, Flag, auto

from standfast.base.agent_names import HEALTH_CHECK_AGENT, NOTIFY_AGENT
from standfast.controller.coordinator.absences import NEVER_US, Absence, Standing
from standfast.scheduler.plan_result import FENCING_OPERATION, Action, ActionKind
from standfast.scheduler.settings import Settings


class Work(Enum):
    """The kinds of work that a missing node can make unsafe. All other work, such as a stop, waits for no node."""

    SERVICE = auto()
    """The start or promotion of a service."""
    HARMLESS_CLONE = auto()
    """The start of a check or a plain clone. It runs on every node anyway, so it need not wait for the stop of another copy."""
    NOTIFY_SCRIPT = auto()
    """The start or promotion of keepalived's notify scripts. They run on every node too, but may start any service."""
    MIGRATION = auto()
    """The arrival of a live migration."""
    PROBED_ADDRESS = auto()
    """The start of a failover IP. Its new holder probes for the old one, so it need not wait for a stop."""
    FOLLOWING_ADDRESS = auto()
    """The start of a failover IP that would only draw the clients from a hidden peer, until its service may start."""
    ROUTED_ADDRESS = auto()
    """What the start of a failover IP also is if a provider routes it. No probe finds the old holder."""
    HANDOVER = auto()
    """The start of a failover IP without probes, after its stop. It never waits, but probes instead."""
    ROUTE_MOVE = auto()
    """The move of a provider's route without a sole quorum, and without waiting for the old holder's lease."""
    FENCING = auto()


class Wait(Flag):
    """What work waits for. If several waits apply, users are shown the first of this list."""

    CATCH_UP = auto()
    """The node on which the work is to run has caught up."""
    STOP = auto()
    """The node has stopped its services, unless it never will."""
    LEASE = auto()
    """The node's membership lease has ended, and with it its addresses."""
    REPORT = auto()
    """The node has reported what it runs, or its time for that is over."""
    HOLDER = auto()
    """The same, but only for a node that last had the address. A late bystander delays no takeover."""
    BLIP = auto()
    """A blip is over, in which the node would miss the probes."""
    TIMEOUT = auto()
    """The same, even after a lone boot. Without probes, nothing else protects a node that is silent for a moment."""
    VERDICT = auto()
    """The fencing of the node on which the work is to run has ended."""
    GRACE = auto()
    """The node that is to be fenced has had its time to return."""
    RELEASE = auto()
    """The node has stopped its services, even if it never will."""
    RETURN = auto()
    """The node has returned, or is known to be down."""


def _table() -> dict[tuple[Standing, Work], Wait]:
    catch_up, stop, lease, report, holder = Wait.CATCH_UP, Wait.STOP, Wait.LEASE, Wait.REPORT, Wait.HOLDER
    blip, verdict, grace, release, back = Wait.BLIP, Wait.VERDICT, Wait.GRACE, Wait.RELEASE, Wait.RETURN
    timeout, no = Wait.TIMEOUT, Wait(0)
    # fmt: off
    rows = {
        #                        LATE     UNSEEN           STOPPING  MAY_SERVE  DOWN   BEING_FENCED  BEHIND
        Work.SERVICE:           (report,  stop | report,   stop,     stop,      no,    verdict,      catch_up),
        Work.HARMLESS_CLONE:    (report,  no,              no,       no,        no,    verdict,      catch_up),
        Work.NOTIFY_SCRIPT:     (report,  stop,            stop,     stop,      no,    verdict,      catch_up),
        Work.MIGRATION:         (no,      no,              no,       no,        no,    verdict,      catch_up),
        Work.PROBED_ADDRESS:    (holder,  blip,            no,       no,        no,    verdict,      catch_up),
        Work.FOLLOWING_ADDRESS: (holder,  report,          no,       no,        no,    verdict,      catch_up),
        Work.ROUTED_ADDRESS:    (no,      lease | timeout, lease,    no,        no,    no,           no),
        Work.HANDOVER:          (release, release,         release,  release,   no,    no,           no),
        Work.ROUTE_MOVE:        (back,    back,            back,     back,      no,    no,           no),
        Work.FENCING:           (grace,   grace,           grace,    grace,     grace, no,           no),
    }
    # fmt: on
    return {(standing, work): wait for work in Work for standing, wait in zip(Standing, rows[work], strict=True)}


WAITS = _table()

WAITS_FOR_OWN_NODE = Wait.CATCH_UP | Wait.VERDICT | Wait.GRACE
"""These waits concern only the node that an action names."""


def open_waits(work: Work, nodes: Iterable[Absence], now_us: int) -> Iterator[tuple[Wait, Absence, int]]:
    """Yield each wait of `work` that is not over yet, with the node that it is for and the time at which it ends."""
    for node in nodes:
        for wait in WAITS[node.standing, work]:
            if now_us < (end_us := _end_us(wait, node)):
                yield wait, node, end_us


def _end_us(wait: Wait, node: Absence) -> int:
    return {
        Wait.STOP: node.stop_due_us,
        Wait.LEASE: node.address_gone_us,
        Wait.REPORT: node.reported_us,
        Wait.HOLDER: node.reported_us,
        Wait.BLIP: 0 if node.is_left_to_probes else node.heard_us,
        Wait.TIMEOUT: node.heard_us,
        Wait.GRACE: node.fenceable_us,
        Wait.RELEASE: node.services_gone_us,
    }.get(wait, NEVER_US)


def works_of(action: Action, settings: Settings, node_count: int) -> tuple[Work, ...]:
    """Return the kinds of work that `action` is. A fence device is none, because it is needed at once and may run anywhere."""
    if action.operation == FENCING_OPERATION:
        return (Work.FENCING,)
    if action.kind is not ActionKind.RSC_OP or action.agent[0] == "stonith":
        return ()
    if action.operation not in ("start", "promote"):
        return (Work.MIGRATION,) if action.operation == "migrate_from" else ()
    attributes = dict(action.attributes)
    if action.uses_builtin_ipaddr2:
        address = Work.FOLLOWING_ADDRESS if action.waits_for_peer else Work.PROBED_ADDRESS
        is_routed = attributes.get("routed_by") or action.resource in settings.addresses_moved_by_agents
        return (address, Work.ROUTED_ADDRESS) if is_routed else (address,)
    if action.agent == NOTIFY_AGENT:
        return (Work.NOTIFY_SCRIPT,)
    is_plain = attributes.get("CRM_meta_globally_unique") == "false" and "CRM_meta_promoted_max" not in attributes
    is_everywhere = is_plain and int(attributes.get("CRM_meta_clone_max", 0)) >= node_count
    return (Work.HARMLESS_CLONE if is_everywhere or action.agent == HEALTH_CHECK_AGENT else Work.SERVICE,)
