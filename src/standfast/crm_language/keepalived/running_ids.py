"""Gives the addresses of a new import the ids, groups and order that they have in the cluster, so that none of them restarts.

The import's own ids depend on the number and the order of the addresses in the files. To the cluster, a new id is a new resource.
"""

from __future__ import annotations

import copy
import re
from collections.abc import Collection, Iterator
from itertools import chain, count
from typing import NamedTuple

from lxml import etree
from lxml.etree import _Element as Element

from standfast.base.agent_names import NOTIFY_AGENT
from standfast.base.cib_values import parse_score
from standfast.base.primitive_settings import agent_of
from standfast.crm_language.configuration import Configuration, parent_resource, replace_id_references
from standfast.crm_language.keepalived.earlier_import import addresses_in, id_of, identity_of, stickiness_of


class KeptService(NamedTuple):
    """A service of the new import, of which the cluster already has some addresses.

    `anchor` is the last of those addresses that keeps running during the change. `stickiness_of_kept` is what each
    of them needs, so that together they are as sticky as the whole service.
    """

    resource: Element
    anchor: str
    stickiness_of_kept: int


def notify_resources(configuration: Configuration) -> list[Element]:
    return [each for each in configuration.section("resources").iter("primitive") if agent_of(each) == NOTIFY_AGENT]


def followed_pair(notify: Element) -> Element:
    """Return the nvpair that names the resource which a notify resource follows."""
    return notify.findall("instance_attributes/nvpair[@name='resource']")[0]


def take_running_ids(declared: Configuration, present: Configuration, owned: Collection[str]) -> list[KeptService]:
    """Change `declared` to use the ids of the `owned` addresses in `present`. Return the services that keep an address."""
    return list(_Renaming(declared, present, owned).run())


class _Renaming:
    def __init__(self, declared: Configuration, present: Configuration, owned: Collection[str]) -> None:
        self._declared, self._owned = declared, owned
        self._present = {item.ident: item.element for item in present.objects()}
        self._services = [top for top in declared.section("resources") if addresses_in(top)]
        self._earlier = self._match([each for top in present.section("resources") for each in addresses_in(top)])
        """The present version of each declared address that has one."""
        renamed = {id_of(each) for top in self._services for each in top.iter("primitive", "group")}
        self._taken = {item.ident for item in declared.objects()} - renamed | set(map(id_of, self._earlier.values()))

    def _match(self, present_addresses: list[Element]) -> dict[Element, Element]:
        unmatched: dict[str, list[Element]] = {}
        for address in present_addresses:
            if id_of(address) in self._owned:
                unmatched.setdefault(identity_of(address), []).append(address)
        earlier = {}
        for address in (each for top in self._services for each in addresses_in(top)):
            # The same IP may be on several interfaces.
            if candidates := unmatched.get(identity_of(address)):
                earlier[address] = next((each for each in candidates if _is_unchanged(address, each)), candidates[0])
                candidates.remove(earlier[address])
        return earlier

    def run(self) -> Iterator[KeptService]:
        # Collect all references before any id changes, because one service may get the former id of another.
        constraints = {id_of(top): self._constraints_on(id_of(top)) for top in self._services}
        followers: dict[str, list[Element]] = {}
        for pair in map(followed_pair, notify_resources(self._declared)):
            followers.setdefault(pair.get("value", ""), []).append(pair)

        for service in sorted(self._services, key=lambda top: self._earlier.keys().isdisjoint(addresses_in(top))):
            name, addresses = id_of(service), addresses_in(service)
            pairs = followers.get(id_of(addresses[-1]), [])
            for address in addresses:
                earlier = self._earlier.get(address)
                address.set("id", self._free_id(id_of(address), "primitive") if earlier is None else id_of(earlier))
            resource = self._regroup(service, name, addresses)
            for constraint in constraints[name]:
                replace_id_references(constraint, name, id_of(resource))
            members = [each for each in resource.iter("primitive") if each in addresses]
            for pair in pairs:
                pair.set("value", id_of(members[-1]))
            if kept := [each for each in members if each in self._earlier]:
                unchanged = [each for each in kept if _is_unchanged(each, self._earlier[each])]
                stickiness = (parse_score(stickiness_of(resource)) or 0) * len(addresses) // len(unchanged or kept)
                yield KeptService(resource, id_of((unchanged or kept)[-1]), stickiness)

    def _constraints_on(self, name: str) -> list[Element]:
        return [each for each in self._declared.section("constraints") if name in (each.get("rsc"), each.get("then"))]

    def _regroup(self, service: Element, name: str, addresses: list[Element]) -> Element:
        """Return the resource of a service, which becomes a group if its addresses are in one now.

        A start or a restart of a member restarts all later members. So the unchanged members keep their order, and come first.
        """
        parents = dict.fromkeys(parent_resource(self._earlier[each]) for each in addresses if each in self._earlier)
        groups = [each for each in parents if each is not None and each.tag == "group" and id_of(each) not in self._taken]
        if service.tag == "primitive" and not groups:
            return service
        group = service
        if service.tag == "primitive":
            group = etree.Element("group")
            service.addprevious(group)
            group.extend(service.findall("meta_attributes"))
        group.set("id", id_of(groups[0]) if groups and len(parents) == 1 else self._free_id(name, "group"))
        self._taken.add(id_of(group))

        unchanged = {
            id_of(each): each for each in addresses if each in self._earlier and _is_unchanged(each, self._earlier[each])
        }
        members = []
        for earlier in (member for each in groups for member in each.iterchildren("primitive")):
            if id_of(earlier) in unchanged:
                members.append(unchanged.pop(id_of(earlier)))
            elif id_of(earlier) not in self._owned:
                members.append(copy.deepcopy(earlier))  # The user has added this member.
        members += unchanged.values()
        group.extend([*members, *(each for each in addresses if each not in members)])
        return group

    def _free_id(self, wanted: str, tag: str) -> str:
        """Reserve and return the first id like `wanted` that is unused, or that belongs to an imported resource of this kind."""
        stem = f"{wanted}-group" if tag == "group" else re.sub(r"-\d+$", "", wanted)
        first_choices = (wanted, stem) if tag == "group" else (wanted,)
        names = chain(first_choices, (f"{stem}-{number}" for number in count(2)))
        found = next(name for name in names if name not in self._taken and self._may_define(name, tag))
        self._taken.add(found)
        return found

    def _may_define(self, name: str, tag: str) -> bool:
        holder = self._present.get(name)
        return holder is None or (name in self._owned and holder.tag == tag)


def _is_unchanged(address: Element, earlier: Element) -> bool:
    return _parameters(address) == _parameters(earlier)


def _parameters(primitive: Element) -> set[tuple[str, ...]]:
    """Return each parameter with its value, and with the hosts that its rule names."""
    return {
        (pair.get("name", ""), pair.get("value", ""), *(each.get("value", "") for each in block.iter("expression")))
        for block in primitive.iterchildren("instance_attributes")
        for pair in block.iterchildren("nvpair")
    }
