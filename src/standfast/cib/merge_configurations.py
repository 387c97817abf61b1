"""Three-way merge: one configuration out of two that were changed apart, and the last one that both come from.

What only one side changed is taken from it. Where both changed the same thing differently, the first side's value stands, and
the other is told as a Conflict. What is "the same thing":

* an element's own attributes together (half of one side's constraint and half of the other's is what nobody wrote), an nvpair;
* a constraint, a rule, a fencing level or an ACL role with all that is in it;
* the order of a group's members, where both sides changed it. Members that both sides added are all there.

    both come from        the first side       the other side        merged
    ip=.10  nic=eth0      ip=.11  nic=eth0     ip=.10  nic=eth1      ip=.11  nic=eth1
    ip=.10                ip=.11               ip=.12                ip=.11, and a Conflict that names .12
    group g a b           group g a b c        group g a b d         group g a b c d

What one side deleted and the other changed, or came to refer to, stays: one command deletes it, while a service that is taken
away is an outage.

While they were apart, each side may have put the other's hosts into standby, or banned a resource from them. Together that leaves
it no host at all, which nobody wanted: the second side's wish gives way, as a Conflict. So does a minority's wish to close a host
of the majority: it was made about a host that looked dead, and that has been serving all the while.

Resources are compared by their ids wherever they stand: for the merge each stands by itself, and a group or clone holds
`member` elements in the places of what is in it (`_flat`, `_nested`). So one side may put a resource into a group while the
other changes its parameters.

Owns: the merge of two. Does not own: which documents are merged, and which one is the first side (document_choice.py).
"""

from __future__ import annotations

import copy
from collections.abc import Callable, Iterable
from enum import Enum, auto
from typing import NamedTuple

from lxml import etree
from lxml.etree import _Element as Element

from standfast.base.cib_values import is_true
from standfast.base.primitive_settings import SECRET
from standfast.cib.element_lookup import name_of
from standfast.cib.merge_conflicts import DELETED

RULES = 2
"""Every member merges by itself, so all use the newest rules that all of them know. 1: those of release 0.3.0. 2: standby and
bans may give way, and the epoch rises for a host that is behind under the same one (document_choice.py). Any change that gives
another result for the same input needs the next number."""
PLACES_SINCE_RULES = BEHIND_SINCE_RULES = 2

RESOURCES = frozenset(("primitive", "group", "clone", "master", "bundle"))
REFERRING = frozenset(("obj_ref", "resource_ref"))
"""Elements whose `id` names another element."""

WHOLE = frozenset(("rule", "acl_role", "select"))
"""These are one thing with all that is in them, and so is each child of LISTS."""
LISTS = ("constraints", "fencing-topology")

SETS = {"crm_config": "property", "rsc_defaults": "rsc_defaults", "op_defaults": "op_defaults"}
MEMBER = "member"
Key = tuple[str, str]
Comparison = Callable[[Element | None, Element | None], bool]
"""Whether two elements say the same; None stands for absent."""


class Conflict(NamedTuple):
    """Both sides changed `thing` (`web ip`): what stands, and what gave way ("" where a few words can't say it), which is the
    second side's, or the first's."""

    thing: str
    kept: str = ""
    lost: str = ""
    is_of_first: bool = False


class Merged(NamedTuple):
    """A configuration, and what gave way in it."""

    configuration: Element
    conflicts: tuple[Conflict, ...]


def merge(base: Element, first: Element, second: Element, turned: frozenset[str], rules: int, majority: frozenset[str]) -> Merged:
    """See the module. All are `configuration` elements, and stay as they are. Of the things in `turned` the other value is taken:
    that is how a conflict is decided the other way. `majority`: the hosts that had quorum while `second` was changed without it.
    The result may still break a rule of the schema (schema_validation.py)."""
    merging = _Merge(turned)
    before, ours, theirs = _flat(base), _flat(first), _flat(second)
    merging.settle_deletions(before, ours, theirs, is_by_first=False)
    merging.settle_deletions(before, theirs, ours, is_by_first=True)
    merging.settle_new_ids(before, ours, theirs)
    result = merging.both(before, ours, theirs, "")
    assert result is not None
    merging.settle_members(before, ours, theirs, result)
    if rules >= PLACES_SINCE_RULES:
        merging.spare_majority(before, ours, result, majority)
        merging.settle_places(ours, theirs, result)
    return Merged(_nested(result), tuple(merging.conflicts.values()))


def merge_object(
    base: Element | None, first: Element | None, second: Element | None, is_same: Comparison
) -> Element | Conflict | None:
    """The merge of one object as a whole, for a commit: `first` has changed it, and comes after `second`. None if it is gone.

    Any other change by `second` that `is_same` sees is a Conflict. What it overlooks is merged attribute by attribute. There the
    first side wins, even by a deletion, and only its comments are kept."""
    changed = _changed_by(base, first, second, is_same)
    if changed is _ChangedBy.BOTH_ALIKE:
        return second
    if changed is not _ChangedBy.FIRST:
        return Conflict(next(_owner(each) for each in (base, first, second) if each is not None))
    if first is None:
        return None
    base, second = copy.deepcopy(base), copy.deepcopy(second)
    for side in (base, second):
        if side is not None:
            etree.strip_tags(side, etree.Comment)
    return _Merge(frozenset(), is_first_final=True).both(base, first, second, "")


class _ChangedBy(Enum):
    FIRST = auto()  # or nobody
    SECOND = auto()
    BOTH_ALIKE = auto()
    BOTH = auto()


def _changed_by(base: Element | None, first: Element | None, second: Element | None, is_same: Comparison) -> _ChangedBy:
    """The rule of every merge, after a cut and at a commit."""
    if is_same(base, second):
        return _ChangedBy.FIRST
    if is_same(first, second):
        return _ChangedBy.BOTH_ALIKE
    return _ChangedBy.SECOND if is_same(base, first) else _ChangedBy.BOTH


class _Merge:
    def __init__(self, turned: frozenset[str], *, is_first_final: bool = False) -> None:
        self.conflicts: dict[str, Conflict] = {}
        self._turned = turned
        self._is_first_final = is_first_final

    def _is_turned(self, thing: str, kept: str = "", lost: str = "", *, is_of_first: bool = False) -> bool:
        """Note a conflict. Whether it is decided the other way."""
        self.conflicts.setdefault(thing, Conflict(thing, kept, lost, is_of_first))
        return thing in self._turned

    # ---- deleted here, changed there --------------------------------------------------------------------------------

    def settle_deletions(self, base: Element, keeper: Element, deleter: Element, *, is_by_first: bool) -> None:
        """Where `deleter` lacks what `keeper` changed or came to refer to, it is put back there; if turned, taken away here."""
        before, there, here = _things(base), _things(deleter), _things(keeper)
        gone = [key for key in before if key not in there and key in here]
        if not gone:
            return
        needed = {name for key, each in here.items() for name in set(_references(each)) - set(_references(before.get(key)))}
        for each in here.values():  # of a group that is needed something has to be left
            inside = [member.get("id", "") for member in each.iterchildren(MEMBER)]
            if each.get("id") in needed and all(("resources", name) in gone for name in inside):
                needed.update(inside)
        for key in gone:
            if not _is_same(here[key], before[key]) or key[1] in needed:
                if self._is_turned(key[1], "", DELETED, is_of_first=is_by_first):
                    _take_away(keeper, key[1])
                else:
                    self._put_back(before, deleter, key)

    def _put_back(self, before: dict[Key, Element], place: Element, key: Key) -> None:
        """The thing as it was, with its place in a group, and what it refers to."""
        there = _things(place)
        if key in there:
            return
        section = place.find(key[0])
        if section is None:
            section = etree.SubElement(place, key[0])
        _insert_like(section, before[key])
        for holder in before.values():
            twin = there.get((key[0], holder.get("id", "")))
            member = next((each for each in holder.iterchildren(MEMBER) if each.get("id") == key[1]), None)
            if twin is not None and member is not None and all(each.get("id") != key[1] for each in twin.iterchildren(MEMBER)):
                _insert_like(twin, member)
        for name in _references(before[key]):
            for other in before:
                if other[1] == name:
                    self._put_back(before, place, other)

    def settle_new_ids(self, base: Element, first: Element, second: Element) -> None:
        """Both sides gave one id to things of different kinds."""
        before, ours, theirs = _things(base), _things(first), _things(second)
        kinds = {name: (section, ours[section, name].tag) for section, name in ours if (section, name) not in before}
        for (section, name), each in theirs.items():
            if (section, name) not in before and kinds.get(name, (section, each.tag)) != (section, each.tag):
                _take_away(first if self._is_turned(name) else second, name)

    # ---- changed on both sides --------------------------------------------------------------------------------------

    def both(self, base: Element | None, first: Element | None, second: Element | None, owner: str) -> Element | None:
        """The merge of one element; None where there is none any more. `owner` names the thing that it stands in."""
        changed = _changed_by(base, first, second, _is_same)
        if changed is not _ChangedBy.BOTH:
            return copy.deepcopy(second if changed is _ChangedBy.SECOND else first)
        if first is None or second is None:
            there, gone = (second, first) if first is None else (first, second)
            assert there is not None
            if self._is_first_final:
                if not len(there):
                    return copy.deepcopy(first)
                empty = etree.Element(name_of(there), dict(there.items()))  # so that what the other side added to a set survives
                rest = self.both(base, empty, there, owner) if first is None else self.both(base, there, empty, owner)
                return rest if rest is not None and len(rest) else None
            is_deleted = self._is_turned(_called(there, owner), _value(there), DELETED, is_of_first=first is None)
            return copy.deepcopy(gone if is_deleted else there)
        if first.tag != second.tag or _is_whole(first):
            thing = _called(first, owner)
            return copy.deepcopy(second if self._is_turned(thing, _value(first), _value(second)) else first)

        result = etree.Element(name_of(first), self._attributes(base, first, second, owner))
        inner = owner or _owner(first)
        before, ours, theirs = _children(base), _children(first), _children(second)
        merged = {key: self.both(before.get(key), ours.get(key), theirs.get(key), inner) for key in {**ours, **theirs}}
        is_turned = False
        if first.find(MEMBER) is not None and _are_both_reordered(list(before), list(ours), list(theirs)):
            is_turned = self._is_turned(f"{inner} order")
        for key in _in_order(list(before), *((theirs, ours) if is_turned else (ours, theirs))):
            child = merged[key]
            if child is not None:
                result.append(child)

        return result

    def _attributes(self, base: Element | None, first: Element, second: Element, owner: str) -> dict[str, str]:
        before, ours, theirs = ({} if each is None else _own(each) for each in (base, first, second))
        if theirs in (ours, before):
            return dict(first.items())
        if ours == before:
            return dict(second.items())
        is_turned = self._is_turned(_called(first, owner), _value(first), _value(second))
        return dict((second if is_turned else first).items())

    # ---- members ----------------------------------------------------------------------------------------------------

    def settle_members(self, base: Element, first: Element, second: Element, result: Element) -> None:
        """A resource that the two sides have put into different groups goes where the first one has it. A group that has lost all
        members, some to each side, goes too."""
        places: dict[str, list[Element]] = {each.get("id", ""): [] for each in result.iterfind("resources/*")}
        for member in list(result.iter(MEMBER)):
            if (own := member.get("id", "")) in places:
                places[own].append(member)
            else:
                member.getparent().remove(member)  # type: ignore[union-attr]

        for name, members in places.items():
            if len(members) < 2:
                continue
            side = second if self._is_turned(f"{name} group") else first
            wanted = _holder(side, name) or _holder(first, name) or _holder(base, name)
            for member in members:
                parent = member.getparent()
                assert parent is not None
                if parent.get("id") != wanted:
                    parent.remove(member)

        for holder in [each for each in result.iterfind("resources/*") if each.tag in RESOURCES - {"primitive", "bundle"}]:
            if holder.getparent() is not None and holder.find(MEMBER) is None:
                _take_away(result, holder.get("id", ""))

    # ---- a host for everything --------------------------------------------------------------------------------------

    def spare_majority(self, base: Element, first: Element, result: Element, majority: frozenset[str]) -> None:
        """Open the hosts of the majority that only the second side has closed."""
        known = {*_closed(base), *_closed(first)}
        for key, closing in _closed(result).items():
            if key[1] in majority and key not in known and not self._is_kept_closed(key, closing):
                _open(closing)

    def _is_kept_closed(self, key: Key, closing: Element) -> bool:
        """Record a standby or ban as a conflict. Returns True if the caller has chosen to keep it."""
        return self._is_turned(_called(closing, key[1] if closing.tag == "nvpair" else ""), "off", "on")

    def settle_places(self, first: Element, second: Element, result: Element) -> None:
        """What has no host left, although each side had left it one."""
        here, there, merged = _closed(first), _closed(second), _closed(result)
        nodes = {node.get("uname", "") for node in result.iterfind("nodes/node")}
        for resource in dict.fromkeys(resource for resource, _ in merged):
            mine, theirs, both = (
                {key: each for key, each in side.items() if key[0] in ("", resource)} for side in (here, there, merged)
            )
            if any({node for _, node in side} >= nodes for side in (mine, theirs)) or not {node for _, node in both} >= nodes:
                continue
            wishes = [key for key in theirs if key not in mine and key in both]
            turned = [self._is_kept_closed(key, theirs[key]) for key in wishes]  # each is noted
            for key in [key for key in mine if key not in theirs and key in both] if any(turned) else wishes:
                _open(merged[key])


def _closed(configuration: Element) -> dict[Key, Element]:
    """What keeps resources off a node, by resource and node; standby keeps all off it, and has no resource."""
    found = {}
    for node in configuration.iterfind("nodes/node"):
        for pair in node.iterfind("instance_attributes/nvpair[@name='standby']"):
            if is_true(pair.get("value", "")):
                found["", node.get("uname", "")] = pair
    for ban in configuration.iterfind("constraints/rsc_location[@rsc][@node][@score='-INFINITY']"):
        found[ban.get("rsc", ""), ban.get("node", "")] = ban
    return found


def _open(closing: Element) -> None:
    parent = closing.getparent()
    if closing.tag == "nvpair":
        closing.set("value", "off")
    elif parent is not None:  # two resources may have lost it
        parent.remove(closing)


# ---- resources by themselves ------------------------------------------------------------------------------------------


def _flat(configuration: Element) -> Element:
    """A copy in which each resource stands in `resources` itself."""
    twin = copy.deepcopy(configuration)
    resources = twin.find("resources")
    for holder in [] if resources is None else list(resources.iter(*RESOURCES)):
        parent = holder.getparent()
        assert parent is not None
        if parent is not resources:
            assert resources is not None
            parent.replace(holder, etree.Element(MEMBER, {"id": holder.get("id", "")}))
            resources.append(holder)
    return twin


def _nested(configuration: Element) -> Element:
    """The reverse, in place."""
    things = {each.get("id", ""): each for each in configuration.iterfind("resources/*")}
    for member in list(configuration.iter(MEMBER)):
        parent, thing = member.getparent(), things.get(member.get("id", ""))
        assert parent is not None
        if thing is None or thing in [parent, *parent.iterancestors()]:
            parent.remove(member)
        else:
            parent.replace(member, thing)
    return configuration


def _holder(configuration: Element, name: str) -> str | None:
    """The group or clone that a resource stands in."""
    for member in configuration.iter(MEMBER):
        parent = member.getparent()
        if member.get("id") == name and parent is not None:
            return parent.get("id")
    return None


# ---- elements ---------------------------------------------------------------------------------------------------------


def _things(configuration: Element) -> dict[Key, Element]:
    """What people name and refer to, by section and id."""
    return {(name_of(section), each.get("id", "")): each for section in configuration for each in section if each.get("id")}


def _children(element: Element | None) -> dict[Key, Element]:
    """The children by what makes one the same on both sides: the id, an nvpair's name, otherwise kind and place."""
    found: dict[Key, Element] = {}
    for child in () if element is None else element:
        kind = str(child.tag)  # the shell's objects may hold comments
        own = child.get("name" if kind == "nvpair" else "id") or child.get("id-ref") or ""
        is_thing = element is not None and element.tag in ("resources", "constraints")
        key = ("" if is_thing else kind, own)
        count = 1
        while key in found:
            count += 1
            key = (kind, f"{own} {count}")
        found[key] = child
    return found


def _is_same(one: Element | None, other: Element | None) -> bool:
    """Whether they say the same; the order of attributes, and the id of an nvpair, say nothing."""
    if one is None or other is None:
        return one is other
    if one.tag != other.tag or len(one) != len(other) or _own(one) != _own(other):
        return False
    return all(map(_is_same, one, other))


def _own(element: Element) -> dict[str, str]:
    own = {str(name): str(value) for name, value in element.items()}
    if element.tag == "nvpair" and "name" in own:
        own.pop("id", None)
    return own


def _is_whole(element: Element) -> bool:
    parent = element.getparent()
    return element.tag in WHOLE or (parent is not None and parent.tag in LISTS)


def _references(thing: Element | None) -> list[str]:
    """The ids that a thing refers to."""
    names: list[str] = []
    for each in () if thing is None else thing.iter():
        if each.tag in REFERRING or each.tag in (MEMBER, "role"):
            names.append(each.get("id", ""))
        for attribute in ("rsc", "with-rsc", "first", "then", "template", "id-ref", "reference"):
            names += [name] if (name := each.get(attribute)) else []
        names += (each.get("devices") or "").split(",") if each.tag == "fencing-level" else []
    return [name for name in names if name]


def _take_away(configuration: Element, name: str) -> None:
    """Delete a thing and what refers to it. A group goes with its last member."""
    going = [name]
    while going:
        name = going.pop()
        for each in [each for (_, own), each in _things(configuration).items() if own == name]:
            each.getparent().remove(each)  # type: ignore[union-attr]
        for each in list(_things(configuration).values()):
            if name not in _references(each):
                continue
            for member in [part for part in each.iter(MEMBER, *REFERRING) if part.get("id") == name and _is_list(part)]:
                member.getparent().remove(member)  # type: ignore[union-attr]
            if name in _references(each) or not any(_is_list(part) for part in each):
                going.append(each.get("id", ""))


def _is_list(part: Element) -> bool:
    """Whether a reference is one of several that are as good without it: of a group or a tag."""
    parent = part.getparent()
    return parent is not None and part.tag in (MEMBER, "obj_ref") and parent.tag in ("group", "tag")


def _insert_like(place: Element, child: Element) -> None:
    """Put a copy of `child` behind the nearest of its former predecessors that is there."""
    there = _children(place)
    former = child.getparent()
    at = 0
    for key, each in _children(former).items():
        if each is child:
            break
        at = place.index(there[key]) + 1 if key in there else at
    place.insert(at, copy.deepcopy(child))


def _owner(element: Element) -> str:
    """What the parts of a thing are said to belong to, as `crm configure` calls it."""
    parent = element.getparent()
    if parent is not None and parent.tag in SETS:
        return SETS[name_of(parent)]
    return element.get("uname") or element.get("id") or ""


def _called(element: Element, owner: str) -> str:
    """How a thing is named to people: `web`, `web ip`, `property stonith-enabled`, `web web-monitor`."""
    attribute = "name" if element.tag == "nvpair" else "uname" if element.get("uname") else "id"
    own = element.get(attribute, "") or name_of(element)
    return own if own == owner else f"{owner} {own}".strip()


def _value(element: Element) -> str:
    """In a word, if that is possible and no secret."""
    is_shown = element.tag == "nvpair" and not SECRET.search(element.get("name", ""))
    return element.get("value", "") if is_shown else ""


# ---- order ------------------------------------------------------------------------------------------------------------


def _common(one: list[Key], other: list[Key]) -> tuple[list[Key], list[Key]]:
    """What is in both lists, in the order of each."""
    first, second = dict.fromkeys(one), dict.fromkeys(other)
    return [key for key in one if key in second], [key for key in other if key in first]


def _is_reordered(before: list[Key], after: list[Key]) -> bool:
    was, is_ = _common(before, after)
    return was != is_


def _are_both_reordered(before: list[Key], ours: list[Key], theirs: list[Key]) -> bool:
    here, there = _common(ours, theirs)
    return here != there and _is_reordered(before, ours) and _is_reordered(before, theirs)


def _in_order(before: list[Key], ours: Iterable[Key], theirs: Iterable[Key]) -> list[Key]:
    """All keys of both: in the order of the side that changed it (the first, if both did). What only the other has comes behind
    what it stands behind there, and behind what was added at the same place."""
    lead, other = list(ours), list(theirs)
    if _is_reordered(before, other) and not _is_reordered(before, lead):
        lead, other = other, lead
    known, there = dict.fromkeys((*before, *other)), dict.fromkeys(lead)
    behind: dict[Key | None, list[Key]] = {None: []}
    last: Key | None = None
    for key in other:
        if key in there:
            last = key
        else:
            behind.setdefault(last, []).append(key)

    out, waiting = [], behind[None]
    for key in lead:
        if key in known:
            out += waiting
            waiting = []
        out.append(key)
        waiting = waiting + behind.get(key, [])

    return out + waiting
