"""Decides which nodes' CIBs win or are merged after a membership change, and which version the result gets.

Each member describes its CIB in a Hello message. All members receive the same messages, and so compute the same answer.

A CIB that includes all changes of another CIB wins over it, regardless of their versions. The CIBs that remain have diverged.
They are merged, and the highest-ranking one wins conflicts. Changes made in a minority partition go through a merge even if
the majority's CIB is merely behind, so that the merge decides which of those changes are kept.

CIBs are ranked by these criteria, in this order:

1. The highest `lineage`, which is the sequence number of the last quorate membership that synchronized the CIB. Two quorate
   memberships share a node, so every change acknowledged in the earlier one is in the later one's CIB (the "last normal view"
   argument of Viewstamped Replication).
2. The highest `agreed`, which is the admin_epoch and epoch that enough managers in a quorate membership had reached. Changes
   made with fewer managers are not guaranteed, and never outweigh confirmed ones.
3. The highest admin_epoch and epoch; then a live CIB before one loaded from disk, which has no status; then the highest
   num_updates; then the lowest node id.

`lineage` too rises only if enough managers took part: more than half of the cluster, or all current members. Fewer managers
may not know of a change that others have confirmed (docs/adr/0022).

The ranking orders equal CIBs as well as conflicting ones. If a Hello message does not list its CIB's earlier states, the
ranking alone decides. CIBs that were created independently of each other are ranked by criteria 2 and 3 only.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Mapping

from standfast.base.ids import NodeId
from standfast.base.quoting import quoted
from standfast.cib.cib_document import Version
from standfast.cib.cib_effects import ConfigurationStateId, Hello, includes_state, may_share_ancestor
from standfast.cib.journal import first_cib_version_after_restart

Configuration = tuple[int, int]
"""The part of a CIB version that counts configuration changes: (admin_epoch, epoch)."""

Hellos = Mapping[NodeId, Hello]


def nodes_whose_cibs_to_merge(hellos: Hellos, excluded_nodes: Iterable[NodeId] = ()) -> tuple[NodeId, ...]:
    """Return the nodes whose CIBs must be merged because they have diverged, highest priority first.

    Nodes in `excluded_nodes` are skipped. For example, suppose that the CIB of n1 went through the states a, b, c, that of n2
    through a, b, and that of n3 through a, b, d. The result is n1 and n3, because c and d have diverged. n2 is only behind.
    """
    left = {node: hello for node, hello in hellos.items() if node not in excluded_nodes}
    ranked = sorted(left, key=lambda node: _cib_ranking_key(node, left[node]), reverse=True)
    pasts = {node: left[node].past or () for node in ranked}
    if not all(pasts.values()):
        return tuple(ranked[:1])
    found: list[NodeId] = []
    # Keep the highest-ranked node for each distinct configuration state. Usually all nodes have the same state.
    different = {pasts[node][-1]: node for node in reversed(ranked)}
    for node, past in pasts.items():
        is_older = False
        for other in different.values():
            is_ahead = includes_state(pasts[other], past[-1]) and not includes_state(past, pasts[other][-1])
            if is_ahead and node not in nodes_that_kept_quorum(other, hellos):
                is_older = True
                break
        if not is_older and not any(includes_state(pasts[each], past[-1]) for each in found):
            found.append(node)
    return _rerank_cibs_of_unrelated_clusters(found, left)


def nodes_that_kept_quorum(node: NodeId, hellos: Hellos) -> tuple[NodeId, ...]:
    hello = hellos[node]
    latest = max(each.lineage for each in hellos.values())
    if hello.lineage == latest or _epochs_confirmed_by_quorum(hello) == hello.version[:2]:
        return ()
    return tuple(other for other, each in hellos.items() if each.is_live and each.lineage == latest)


def _rerank_cibs_of_unrelated_clusters(ranked: list[NodeId], hellos: Hellos) -> tuple[NodeId, ...]:
    """Reorder the nodes in `ranked`, best CIB first, if their CIBs come from separately created clusters.

    CIBs are normally ranked by the sequence number of their last quorate membership (`lineage`). Unrelated clusters count
    these numbers separately. A reinstalled host that had booted alone a few times could thus win over years of changes.
    Unrelated CIBs are therefore ranked by their last confirmed admin_epoch and epoch (`agreed`) instead.
    """
    foundings: list[list[NodeId]] = []
    for node in ranked:
        past = hellos[node].past or ()
        known = (row for row in foundings if any(may_share_ancestor(past, hellos[other].past or ()) for other in row))
        row = next(known, None)
        if row is None:
            foundings.append([node])
        else:
            row.append(node)

    foundings.sort(key=lambda row: _cib_ranking_key(row[0], hellos[row[0]])[1:], reverse=True)
    return tuple(node for row in foundings for node in row)


def all_members_sent_cib_ancestry(hellos: Hellos) -> bool:
    """Return True if every member's Hello message lists the earlier states of its CIB (its ancestry).

    Only managers of unsupported releases send no such list.
    """
    return all(hello.past for hello in hellos.values())


def hellos_of_members_whose_changes_were_kept(
    hellos: Hellos, owner: NodeId, states: Iterable[ConfigurationStateId]
) -> tuple[Hello, ...]:
    """Return the Hello messages of the members whose changes are all contained in the newly synchronized CIB.

    A Hello message describes one member's CIB before the synchronization. `states` lists the past configuration states of the
    new CIB. If those members cannot be determined, return only the message of `owner`, the node whose CIB won.
    """
    found = tuple(hello for hello in hellos.values() if hello.past and includes_state(states, hello.past[-1]))
    if found and all_members_sent_cib_ancestry(hellos):
        return found
    return (hellos[owner],)


def cib_sync_round_id(hellos: Hellos) -> int:
    """Return a unique id for one synchronization of the CIB, computed from the members' Hello messages.

    Every member has the same messages, and so derives the same id.
    """
    text = repr(sorted((int(node), hello.session, hello.serial) for node, hello in hellos.items()))
    return int.from_bytes(hashlib.sha256(text.encode()).digest()[:8], "big")


def conflict_priority_of_merged_cib(hellos: Iterable[Hello]) -> tuple[int, Configuration]:
    """Return the priority that a merged CIB has in later conflicts: the highest priority of the CIBs that went into it.

    `hellos` describes those CIBs. A priority is a pair of two values:

    - `lineage`, the sequence number of the last quorate membership that synchronized the CIB.
    - `agreed`, the last (admin_epoch, epoch) that enough managers confirmed.
    """
    return max((hello.lineage, _epochs_confirmed_by_quorum(hello)) for hello in hellos)


def _cib_ranking_key(node: NodeId, hello: Hello) -> tuple[int, Configuration, Configuration, bool, int, int]:
    """Return the sort key that ranks a node's CIB, as described in its Hello message. The CIB with the highest key wins.

    The module docstring explains the criteria.
    """
    admin_epoch, epoch, num_updates = hello.version
    return (hello.lineage, _epochs_confirmed_by_quorum(hello), (admin_epoch, epoch), hello.is_live, num_updates, -node)


def configuration_epochs(version: Version) -> Configuration:
    return version.admin_epoch, version.epoch


def _epochs_confirmed_by_quorum(hello: Hello) -> Configuration:
    """Return the newest (admin_epoch, epoch) of a member's CIB that enough nodes are known to have reached.

    The nodes must have been in a quorate membership. Enough means more than half of the cluster, or all current members.
    """
    if hello.agreed is None:
        return hello.version[:2]
    return min(hello.agreed, hello.version[:2])


def version_after_sync(best: Hello, members: Hellos, included: tuple[Hello, ...], *, is_merged: bool) -> Version:
    """Return the version number for the CIB that all members hold after a synchronization.

    This is normally the version of the winning CIB (`best`). One version must never refer to two different documents, though,
    so the version is raised in these cases:

    - After a merge, the result is higher than every member's version.
    - A CIB loaded from disk may already have used any num_updates in the block that its journal reserved. Counting therefore
      resumes with the next block.
    - If a losing CIB that is in use has the same or a higher version, the epoch rises. Its configuration may have differed.
    - If a different configuration with the same epoch is replaced, the epoch rises, because users may have read the old one.

    The last case can apply even to a CIB that is merely behind, since a synchronization may raise the epoch without a change.
    """
    hellos = members.values()
    # If the winning CIB is empty or the CIBs were merged, use a version above that of every member.
    if best.cib_version == Version() or is_merged:
        return max(hello.cib_version for hello in hellos).next_after_config_change()
    floor = best.cib_version
    for hello in hellos:
        if not hello.is_live and hello.version[:2] == best.version[:2]:
            floor = max(floor, first_cib_version_after_restart(hello.cib_version))
    different = [hello for hello in hellos if hello.digest != best.digest]
    rivals = [hello.cib_version for hello in different if hello.is_live or hello.version[:2] > best.version[:2]]
    highest = max((numbers for numbers in rivals if numbers >= best.cib_version), default=None)
    replaced: list[Hello] = []
    if all_members_sent_cib_ancestry(members):
        replaced += [hello for hello in hellos if hello not in included]
    replaced += [hello for hello in different if hello.past and best.past and hello.past[-1] != best.past[-1]]
    if highest is None and all(hello.version[:2] != best.version[:2] for hello in replaced):
        return floor
    return max(floor, highest or floor).next_after_config_change()


def advice_to_restore_overwritten_cib(version: Version) -> str:
    """Return the advice for restoring a node's changes after its whole configuration was overwritten."""
    file = f"/var/lib/standfast/dropped/cib-{version}-*.xml"
    return (
        f"to restore them, run there: CIB_file=$(ls {quoted(file)}) crm configure save /tmp/apart, review that file, then "
        "crm configure load update /tmp/apart"
    )
