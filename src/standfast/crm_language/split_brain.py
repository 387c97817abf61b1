"""Warns if both sides of a split would serve, because neither a vote nor fencing stops one of them. No I/O."""

from __future__ import annotations

from lxml.etree import _Element as Element

from standfast.base.configuration_reader import LocalTime
from standfast.base.report import Report, warning
from standfast.scheduler.cluster_options import QUORUM_POLICIES_THAT_KEEP_RESOURCES, option_value
from standfast.scheduler.old_data import resources_with_primary

SPLIT_BRAIN_CODE = "cluster.split-brain"
OBEY_VOTE_COMMAND = "crm configure property no-quorum-policy=stop"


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
    vote = "a third vote with no-quorum-policy=stop" if ignores_quorum else "a third vote"
    fencing = "crm cluster init sbd -s DISK, with a disk that both reach (docs/sbd.md)"
    return warning(SPLIT_BRAIN_CODE, what, why, f"add {vote}: crm cluster invite --witness; or {fencing}")


def two_primaries_warning(root: Element) -> Report | None:
    """Return a warning if no-quorum-policy keeps a cut-off primary running, and no fencing stops it.

    Call this only for a cluster with three or more voters. In a plain pair, the advised policy would not help.
    """
    policy = option_value(root, "no-quorum-policy")
    if policy not in QUORUM_POLICIES_THAT_KEEP_RESOURCES or option_value(root, "fencing-enabled") == "true":
        return None
    names = [each.id for each in resources_with_primary(root, LocalTime(0))]
    if not names:
        return None
    what = f"a split would leave two primaries of {', '.join(names)}, and what one of them acknowledges is lost"
    return warning(SPLIT_BRAIN_CODE, what, f"fencing is off, and no-quorum-policy is {policy}", OBEY_VOTE_COMMAND)
