"""Which documents survive when members meet, and under which version. All members get the same answer from the same Hellos.

If every manager reports its ancestry (level 3), a document that has everything of another one wins, whatever their numbers. The
remaining ones were changed apart and are merged; the first wins where they contradict each other. What a minority has changed is
merged even into a document that is only behind, if that is the majority's: the merge decides which of those changes stand.

The ranking below decides among equal documents and among contradicting ones. It decides alone if a manager is older. Documents
that were founded apart, each from nothing, are ranked by 2 and 3 only.

1. The highest `lineage`: the document that was agreed in the latest quorate view. Two quorate views have a member in common, so
   every change acknowledged in the one is in the document of the other (Viewstamped Replication's argument for its last normal
   view). Lineage rises only when enough managers of a quorate view took part: more than half of the cluster, or all members of
   the view. Fewer may not know of a change that others have confirmed (docs/adr/0022).
2. The highest `agreed`: how far (admin_epoch and epoch) enough managers of a quorate view had come with it. Changes made without
   them are not guaranteed, and never outweigh confirmed ones.
3. The higher admin_epoch and epoch; then a live document before one from a disk, which has no status; then num_updates; then the
   lowest node id.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Iterator, Mapping

from standfast.base.ids import NodeId
from standfast.base.report import Report, warning
from standfast.cib.cib_document import Version
from standfast.cib.cib_effects import Hello, State, has, may_be_related
from standfast.cib.journal import after_block
from standfast.cib.merge_configurations import BEHIND_SINCE_RULES, PLACES_SINCE_RULES

Configuration = tuple[int, int]
"""Of a version what counts configurations: admin_epoch and epoch."""

Hellos = Mapping[NodeId, Hello]


def sources(hellos: Hellos, unfit: Iterable[NodeId] = ()) -> tuple[NodeId, ...]:
    """The nodes whose documents are needed, the first one's before the others'; none if all are unfit.

    n1 went through the states a, b, c      n2 through a, b      n3 through a, b, d

    n1 and n3: c and d were made apart. n1 has everything of n2, which is only behind.
    """
    left = {node: hello for node, hello in hellos.items() if node not in unfit}
    ranked = sorted(left, key=lambda node: _rank(node, left[node]), reverse=True)
    pasts = {node: left[node].past or () for node in ranked}
    if not all(pasts.values()):
        return tuple(ranked[:1])
    found: list[NodeId] = []
    different = {pasts[node][-1]: node for node in reversed(ranked)}  # mostly one, however many nodes there are
    for node, past in pasts.items():
        ahead = (other for other in different.values() if has(pasts[other], past[-1]) and not has(past, pasts[other][-1]))
        is_older = any(node not in majority_against(other, hellos) for other in ahead)
        if not is_older and not any(has(pasts[each], past[-1]) for each in found):
            found.append(node)
    return _by_founding(found, left)


def merge_rules(hellos: Hellos) -> int:
    """The newest that all know."""
    return min(hello.merge_rules for hello in hellos.values())


def majority_against(node: NodeId, hellos: Hellos) -> tuple[NodeId, ...]:
    """The nodes that kept running with quorum while this one's document was changed without it."""
    hello, latest = hellos[node], max(each.lineage for each in hellos.values())
    if merge_rules(hellos) < PLACES_SINCE_RULES or hello.lineage == latest or _agreed_in(hello) == hello.version[:2]:
        return ()
    return tuple(other for other, each in hellos.items() if each.is_live and each.lineage == latest)


def _by_founding(ranked: list[NodeId], hellos: Hellos) -> tuple[NodeId, ...]:
    """The same, but what was founded apart goes by how much was agreed: its lineages count the views of clusters that never met.
    Else a host that was installed anew, and has booted a few times by itself, would win over years of changes."""
    foundings: list[list[NodeId]] = []
    for node in ranked:
        past = hellos[node].past or ()
        known = (row for row in foundings if any(may_be_related(past, hellos[other].past or ()) for other in row))
        row = next(known, None)
        if row is None:
            foundings.append([node])
        else:
            row.append(node)

    foundings.sort(key=lambda row: _rank(row[0], hellos[row[0]])[1:], reverse=True)
    return tuple(node for row in foundings for node in row)


def all_know_their_past(hellos: Hellos) -> bool:
    """Whether all managers are of level 3 or higher."""
    return all(hello.past for hello in hellos.values())


def included(hellos: Hellos, owner: NodeId, states: Iterable[State]) -> tuple[Hello, ...]:
    """Those whose documents are in the result, which has these states."""
    found = tuple(hello for hello in hellos.values() if hello.past and has(states, hello.past[-1]))
    return found if found and all_know_their_past(hellos) else (hellos[owner],)


def name_of_agreement(hellos: Hellos) -> int:
    """The same for all who agree by these Hellos, and never used again."""
    text = repr(sorted((int(node), hello.session, hello.serial) for node, hello in hellos.items()))
    return int.from_bytes(hashlib.sha256(text.encode()).digest()[:8], "big")


def agreement_of(hellos: Iterable[Hello]) -> tuple[int, Configuration]:
    """Lineage and `agreed` of a document that has everything of these."""
    return max((hello.lineage, _agreed_in(hello)) for hello in hellos)


def _rank(node: NodeId, hello: Hello) -> tuple[int, Configuration, Configuration, bool, int, int]:
    """The order of documents; see the head of the module."""
    admin_epoch, epoch, num_updates = hello.version
    return (hello.lineage, _agreed_in(hello), (admin_epoch, epoch), hello.is_live, num_updates, -node)


def configuration_of(version: Version) -> Configuration:
    return version.admin_epoch, version.epoch


def _agreed_in(hello: Hello) -> Configuration:
    """How far enough managers had come with a document."""
    return hello.version[:2] if hello.agreed is None else min(hello.agreed, hello.version[:2])


def next_version(best: Hello, members: Hellos, included: tuple[Hello, ...], *, is_merged: bool) -> Version:
    """The winner's version, or one above everybody's when a number could mean two documents: always after a merge.

    A document from the disk may have used any num_updates of its block, in an earlier incarnation: the next block is above
    them. Against a live rival the epoch rises, since its configuration may have been another; and so it does if any other
    configuration of the same epoch is replaced, since people have read that one on its host. Even one that is only behind may
    have the same epoch: an agreement raises it without a change.
    """
    hellos = members.values()
    if best.numbers == Version() or is_merged:  # the owner has never had a document, or nobody has this one
        return max(hello.numbers for hello in hellos).after_configuration()
    floor = best.numbers
    for hello in hellos:
        if not hello.is_live and hello.version[:2] == best.version[:2]:
            floor = max(floor, after_block(hello.numbers))
    rivals = [h.numbers for h in hellos if h.digest != best.digest and (h.is_live or h.version[:2] > best.version[:2])]
    highest = max((numbers for numbers in rivals if numbers >= best.numbers), default=None)
    replaced = [hello for hello in hellos if hello not in included] if all_know_their_past(members) else []
    if merge_rules(members) >= BEHIND_SINCE_RULES:
        replaced += (h for h in hellos if h.digest != best.digest and h.past and best.past and h.past[-1] != best.past[-1])
    if highest is None and all(hello.version[:2] != best.version[:2] for hello in replaced):
        return floor
    return max(floor, highest or floor).after_configuration()


def gave_way(hellos: Mapping[NodeId, Hello], best: Hello, parted: Mapping[NodeId, Configuration]) -> Iterator[Report]:
    """Warnings about managers of level 2, which do not merge: their changes gave way to `best`, and otherwise only their own log
    would say so. `parted`: how far this node and each other one had come when they lost each other."""
    for node, hello in hellos.items():
        is_older = hello.past is None and hello.is_live
        if is_older and hello.digest != best.digest and hello.version[:2] > parted.get(node, hello.version[:2]):
            what = f"the changes made on node {node} during the split were overwritten by the other side's"
            yield warning("cib.older-gave-way", what, "its release does not merge", way_back(hello.numbers))


def way_back(version: Version) -> str:
    """What to type on the host whose configuration has given way as a whole."""
    file = f"/var/lib/standfast/dropped/cib-{version}-*.xml"
    return (
        f"to restore them, run there: CIB_file=$(ls {file}) crm configure save /tmp/apart, review that file, then "
        "crm configure load update /tmp/apart"
    )
