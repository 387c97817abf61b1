"""Warns if both sides of a split would serve, because neither a vote nor fencing stops one of them. No I/O."""

from __future__ import annotations

from lxml.etree import _Element as Element

from standfast.base.configuration_reader import LocalTime
from standfast.base.report import Report, warning
from standfast.scheduler.cluster_options import QUORUM_POLICIES_THAT_KEEP_RESOURCES, option_value
from standfast.scheduler.old_data import guarded_resources, resources_with_primary

SPLIT_BRAIN_CODE = "cluster.split-brain"
OBEY_VOTE_COMMAND = "crm configure property no-quorum-policy=stop"


def third_vote_command(root: Element) -> str:
    """Return the command that most easily gives this pair a third vote."""
    is_on_openstack = any(root.xpath("configuration/crm_config//nvpair[@name='openstack-cloud']/@value"))
    return "crm openstack third-vote on" if is_on_openstack else "crm cluster invite --witness"


def split_brain_warning(root: Element, *, is_two_node: bool, has_third_vote: bool = False) -> Report | None:
    """Return a warning if fencing is off, and a split would leave two primaries, or both nodes of a pair serving.

    `is_two_node` is corosync.conf's `two_node`. `has_third_vote` is True if that file has three or more voters.
    """
    if has_third_vote and (risk := two_primaries_warning(root)):
        return risk
    members = [node for node in root.iterfind("configuration/nodes/node") if node.get("type", "member") == "member"]
    ignores_quorum = len(members) == 2 and option_value(root, "no-quorum-policy") == "ignore"
    if not (is_two_node or ignores_quorum) or option_value(root, "fencing-enabled") == "true":
        return None
    what = "split brain: when the two nodes can't see each other, both hold the failover IP and run all services"
    why = f"fencing is off, and {'no-quorum-policy is ignore' if ignores_quorum else 'there is no third vote'}"
    if has_third_vote:
        return warning(SPLIT_BRAIN_CODE, what, why, OBEY_VOTE_COMMAND)
    if manual := manual_failover_warning(root):
        return manual._replace(why=f"{manual.why}; in a split, both nodes run all other services")
    vote = "a third vote with no-quorum-policy=stop" if ignores_quorum else "a third vote"
    fencing = "crm cluster init sbd -s DISK, with a disk that both reach (docs/fencing.md)"
    return warning(SPLIT_BRAIN_CODE, what, why, f"add {vote}: {third_vote_command(root)}; or {fencing}")


def manual_failover_warning(root: Element) -> Report | None:
    """Return a warning if some replica would wait for a silent primary. Call this only for a pair without a third vote."""
    databases = (each for each in guarded_resources(root, LocalTime(0)) if each.has_primary)
    names = [each.id for each in databases if not (each.is_fenced_first or each.accepts_split_brain)]
    if not names:
        return None
    what = f"failover of {', '.join(names)} is by hand: if the primary's host falls silent, the replica waits for you"
    why = "fencing is off, and there is no third vote, so nothing can tell whether that host still takes writes"
    votes = f"{third_vote_command(root)}, a third node, or qnetd (docs/third-vote.md)"
    return warning(SPLIT_BRAIN_CODE, what, why, f"add a third vote: {votes}; or fencing (docs/fencing.md)")


def two_primaries_warning(root: Element) -> Report | None:
    """Return a warning if no-quorum-policy keeps a cut-off primary running, and no fencing stops it.

    That concerns only a primary without old-data=wait, as in a cluster from Pacemaker. The others obey the vote anyway.
    Call this only for a cluster with three or more voters. In a plain pair, the advised policy would not help.
    """
    policy = option_value(root, "no-quorum-policy")
    if policy not in QUORUM_POLICIES_THAT_KEEP_RESOURCES or option_value(root, "fencing-enabled") == "true":
        return None
    guarded = {each.id for each in guarded_resources(root, LocalTime(0))}
    names = [each.id for each in resources_with_primary(root, LocalTime(0)) if each.id not in guarded]
    if not names:
        return None
    what = f"a split would leave two primaries of {', '.join(names)}, and what one of them acknowledges is lost"
    return warning(SPLIT_BRAIN_CODE, what, f"fencing is off, and no-quorum-policy is {policy}", OBEY_VOTE_COMMAND)
