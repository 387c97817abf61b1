"""Plans how a new import replaces an earlier one, so that an unchanged address does not move, and no script runs for it.

A notify resource takes its state from one address, and a score from the checks. If those came and went in one commit, the gaps
between their operations would look like a failover. So there are up to three commits, and the cluster settles after each:

    1. prepare   Notify resources follow an address that stays. New ones start without scripts, and learn their state.
    2. change    Everything takes its new form. Checks and notify resources that will go still run, but count for nothing.
    3. finish    Those are deleted, and notify resources follow the address that now starts last.

Invariant: each commit leaves a cluster that fails over with its scripts, and from which the next import can go on.
"""

from __future__ import annotations

import copy
from collections.abc import Collection, Iterator, Sequence

from lxml import etree
from lxml.etree import _Element as Element

from standfast.agents.notify.parameters import SCRIPT_NAMES
from standfast.base.agent_names import HEALTH_CHECK_AGENT, NOTIFY_AGENT
from standfast.base.primitive_settings import agent_of
from standfast.base.report import Refused, error
from standfast.crm_language import configuration_edit, configuration_text
from standfast.crm_language.configuration import Configuration, outermost_container, referenced_resource_ids, remove_from_parent
from standfast.crm_language.declaration_plan import DeclaredObjects
from standfast.crm_language.declaration_record import owned_by
from standfast.crm_language.keepalived.earlier_import import STICKINESS_PATH, id_of, recognise_earlier_import
from standfast.crm_language.keepalived.running_ids import followed_pair, notify_resources, take_running_ids
from standfast.crm_language.statement_parser import Definition, parse_text

SOURCE = "keepalived"
"""The name under which the cluster records what the import has declared."""

_COMMAND_PARAMETERS = frozenset((*SCRIPT_NAMES, "routes", "rules"))


class Replacement:
    """The change from the configuration `present` to the statements of an import.

    `owned` has the ids that the earlier import made, and is empty at a first import. Raise Refused if the import would overwrite
    a resource of the user's.
    """

    def __init__(self, definitions: Sequence[Definition], present: Configuration) -> None:
        empty = Configuration(etree.Element("cib"))
        self._present = present
        self._declared = configuration_edit.load(empty, definitions, configuration_edit.LoadMethod.UPDATE)[0]
        recorded = owned_by(present, SOURCE)
        self.owned = recognise_earlier_import(present, self._declared) if recorded is None else recorded
        self._foreign_ids = set(present.resource_names()) - self.owned
        self._services = take_running_ids(self._declared, present, self.owned) if self.owned else []
        self._refuse_foreign_ids()
        stated = set(self._declared.resource_names())
        self._leaving = [each for each in self._owned_helpers() if id_of(each) not in stated]

    @property
    def dropped_scripts(self) -> list[str]:
        """Return the keywords, such as notify_master, of the scripts of which the new import has fewer."""
        earlier = [item.element for item in self._present.objects() if item.ident in self.owned]
        before, after = _script_keywords(earlier), _script_keywords(notify_resources(self._declared))
        return [name for name in SCRIPT_NAMES if before.count(name) > after.count(name)]

    def final(self) -> DeclaredObjects:
        """Return the declaration of the last commit. It keeps a check that the user's own constraints depend on."""
        wanted = self._declared.copy()
        for helper in filter(self._is_used_by_others, self._leaving):
            _copy_clone(helper, self._present, wanted)
        return self._declaration(wanted)

    def earlier_steps(self) -> Iterator[DeclaredObjects]:
        """Yield the declarations to commit before the final one. A step that has nothing to do is like the next one."""
        if self._services:
            yield self._prepare()
            yield self._change()

    def _prepare(self) -> DeclaredObjects:
        prepared = self._present.copy()
        ours = self.owned.union(map(id_of, notify_resources(self._declared)))
        running = {id_of(each): each for each in notify_resources(prepared) if id_of(each) in ours}
        checks = {id_of(each) for each in self._owned_helpers()}
        added: set[str] = set()
        for notify in notify_resources(self._declared):
            anchor = self._anchor(notify, self._declared)
            if anchor and id_of(notify) in running:
                followed_pair(running.pop(id_of(notify))).set("value", anchor)
            elif anchor:
                added |= _copy_clone(notify, self._declared, prepared)
                new = notify_resources(prepared)[-1]
                followed_pair(new).set("value", anchor)
                _mute(new, checks)
        for notify in running.values():
            if anchor := self._anchor(notify, self._present):
                followed_pair(notify).set("value", anchor)
        self._hold_groups(prepared)
        # The cluster's options hold more than the import has set, so they are stated in their new form.
        options = [item for item in self._declared.objects() if item.keyword == "property"]
        stated = ours | added
        objects = [item for item in prepared.objects() if item.ident in stated and item.keyword != "property"]
        texts = (configuration_text.show(prepared, objects), configuration_text.show(self._declared, options))
        return self._declaration_of("\n".join(texts))

    def _change(self) -> DeclaredObjects:
        changed = self._declared.copy()
        for notify in notify_resources(changed):
            if anchor := self._anchor(notify, self._declared):
                followed_pair(notify).set("value", anchor)
        for helper in self._leaving:
            _copy_clone(helper, self._present, changed)
            if agent_of(helper) == NOTIFY_AGENT and (anchor := self._anchor(helper, self._present)):
                leaving = notify_resources(changed)[-1]
                followed_pair(leaving).set("value", anchor)
                _mute(leaving, ())
        self._hold_groups(changed)
        return self._declaration(changed)

    def _hold_groups(self, configuration: Configuration) -> None:
        """Let the addresses that stay have a group's whole stickiness, to which only running members add."""
        for service in self._services:
            anchor = configuration.find_resource(service.anchor)
            assert anchor is not None
            for pair in outermost_container(anchor).findall(STICKINESS_PATH):
                if (value := pair.get("value", "")).isdecimal() and int(value) < service.stickiness_of_kept:
                    pair.set("value", str(service.stickiness_of_kept))

    def _anchor(self, notify: Element, configuration: Configuration) -> str:
        """Return the address that stays in the service which a notify resource of `configuration` follows, or ""."""
        followed = configuration.find_resource(followed_pair(notify).get("value", ""))
        members = () if followed is None else set(map(id_of, outermost_container(followed).iter("primitive")))
        return next((each.anchor for each in self._services if each.anchor in members), "")

    def _owned_helpers(self) -> list[Element]:
        primitives = self._present.configuration.iterfind("resources/clone/primitive")
        return [each for each in primitives if id_of(each) in self.owned and agent_of(each) in (HEALTH_CHECK_AGENT, NOTIFY_AGENT)]

    def _is_used_by_others(self, helper: Element) -> bool:
        if agent_of(helper) != HEALTH_CHECK_AGENT:
            return False
        foreign = (item.element for item in self._present.constraints() if item.ident not in self.owned)
        return any(each.get("attribute") == id_of(helper) for constraint in foreign for each in constraint.iter("expression"))

    def _refuse_foreign_ids(self) -> None:
        for primitive in self._declared.section("resources").iter("primitive"):
            other = self._present.find_resource(id_of(primitive)) if id_of(primitive) in self._foreign_ids else None
            if other is not None and (other.tag != "primitive" or agent_of(other) != agent_of(primitive)):
                what, why = f"the cluster already has a resource {id_of(other)}", "the import would overwrite it"
                raise Refused(error("keepalived.id", what, why, "give the block another name in keepalived.conf"))

    def _declaration(self, configuration: Configuration) -> DeclaredObjects:
        members = (each for service in self._services for each in service.resource.iter("primitive"))
        added_by_user = self._foreign_ids.intersection(map(id_of, members))
        objects = [item for item in configuration.objects() if item.ident not in added_by_user]
        return self._declaration_of(configuration_text.show(configuration, objects))

    def _declaration_of(self, text: str) -> DeclaredObjects:
        return DeclaredObjects(parse_text(text, "the import"), SOURCE, self.owned)


def _script_keywords(objects: Sequence[Element]) -> list[str]:
    """Return the keywords of the scripts of each notify resource and alert."""
    return [
        name
        for each in objects
        for name in {pair.get("name", "") for pair in each.iterfind("instance_attributes/nvpair")}
        if name in SCRIPT_NAMES
    ]


def _copy_clone(primitive: Element, source: Configuration, target: Configuration) -> set[str]:
    """Append the clone of a primitive to `target`, with the locations that limit it to some hosts. Return the copied ids."""
    clone = outermost_container(primitive)
    locations = [
        item.element
        for item in source.constraints()
        if item.ident.startswith(f"{id_of(clone)}-not-on-") and referenced_resource_ids(item.element) == [id_of(clone)]
    ]
    target.section("resources").append(copy.deepcopy(clone))
    target.section("constraints").extend(map(copy.deepcopy, locations))
    return set(map(id_of, (primitive, clone, *locations)))


def _mute(notify: Element, checks: Collection[str]) -> None:
    """Take the scripts, routes and rules from a notify resource, and let it track only these checks."""
    for pair in notify.findall("instance_attributes/nvpair"):
        if pair.get("name") == "track":
            pair.set("value", " ".join(word for word in pair.get("value", "").split() if word.partition("=")[0] in checks))
        if pair.get("name") in _COMMAND_PARAMETERS or not pair.get("value"):
            remove_from_parent(pair)
    for block in notify.xpath("instance_attributes[not(nvpair)]"):
        remove_from_parent(block)
