"""Computes the configuration that `crm configure apply` commits for a crm text, and the difference to the present one.

The text replaces the whole configuration, as in `load replace`, or only the objects that its source owns. What it cannot
know is carried over from the running cluster:

- What operators do from day to day: standby, maintenance, stopped and unmanaged resources, moves, bans, drills, rolls
  and secrets.
- What the cluster and its agents write: node attributes, properties that are not options for users, and bans of old data.
- What `crm database init` has learned from a server (adopted_databases.py).

A value that the text states wins over a carried one, with two exceptions. A text never ends standby or maintenance, because
somebody is working on that host or service, and most exported texts contain `maintenance-mode=false` by accident. Nor does it
change which copy of a database is the newest.

Invariant: applying a text to its own result changes nothing.
"""

from __future__ import annotations

import copy
import difflib
from collections.abc import Collection, Iterator, Sequence
from dataclasses import replace

from lxml import etree

from standfast.base.cib_values import is_true
from standfast.base.dataclass import dataclass
from standfast.base.option_table import PROPERTIES
from standfast.base.renamed_options import names_of_option
from standfast.base.report import Report, notice
from standfast.base.roll_record import ROLL_CONSTRAINT_ID_PREFIX
from standfast.base.secret_values import SECRET_FILE_PLACEHOLDER
from standfast.crm_language import configuration_edit, configuration_text, grammar_tables
from standfast.crm_language.adopted_databases import keep_adopted_parameters
from standfast.crm_language.agent_records import is_ban_of_old_data, keep_current_records
from standfast.crm_language.configuration import (
    ConfigObject,
    Configuration,
    WorkingCopy,
    assign_unique_ids,
    referenced_resource_ids,
    remove_from_parent,
    used_ids,
)
from standfast.crm_language.configuration_changes import NVPAIR_NAMES_WRITTEN_BY_CLUSTER
from standfast.crm_language.declaration_record import BOOKKEEPING_SET_IDS, erase_declaration_record
from standfast.crm_language.move_constraints import BAN, PREFER
from standfast.crm_language.parse_objects import OcfProviderLookup
from standfast.crm_language.remove_objects import remove
from standfast.crm_language.statement_parser import Definition
from standfast.history.history_entries import DRILL_CONSTRAINT_ID_PREFIX

_WORK_IN_PROGRESS_NAMES = frozenset(("standby", "maintenance", "maintenance-mode"))
"""The attributes and options that a text may switch on, but never off."""
_OPERATORS_NAMES = _WORK_IN_PROGRESS_NAMES | {"target-role", "is-managed", "stop-all-resources"}
"""The attributes and options that everyday commands set. They stay unless the text states them."""


@dataclass(frozen=True, slots=True)
class ObjectChange:
    """An object's crm statement before and after a change, with secrets masked. It is "" if the object does not exist."""

    name: str
    before: str
    after: str

    def diff_lines(self) -> list[str]:
        """Return the whole statement, with `-` before each removed line and `+` before each added one."""
        if self.before == self.after:
            return [*(f"  {line}" for line in self.after.splitlines()), f"! a hidden value of {self.name} changes"]
        # A line's continuation mark changes whenever the next line comes or goes, which is no change of the line itself.
        old, new = ([line.removesuffix(" \\") for line in text.splitlines()] for text in (self.before, self.after))
        return [line for line in difflib.ndiff(old, new) if not line.startswith("?")]


def configuration_declared_by(
    definitions: Sequence[Definition], present: Configuration, owned: Collection[str] | None = None
) -> tuple[Configuration, tuple[Report, ...]]:
    """Return the configuration that the statements declare for a cluster that has `present`, and notices for the user.

    `owned` lists the objects and options that are deleted if the statements lack them, as `ownership_keys` names them. None
    stands for the whole configuration.
    """
    statements = _with_option_sets_joined([replace(definition, comments=()) for definition in definitions])
    if owned is None:
        wanted, reports = configuration_edit.load(present, statements, configuration_edit.LoadMethod.REPLACE)
    else:
        wanted, reports = _with_owned_part_replaced(present, statements, owned)
        keep_current_records(present.root, wanted.root)
    for pair in wanted.configuration.findall("crm_config/*/nvpair"):
        if pair.get("name") in NVPAIR_NAMES_WRITTEN_BY_CLUSTER:
            remove_from_parent(pair)
    erase_declaration_record(wanted)

    notices = [*reports, *keep_adopted_parameters(present, wanted)]
    ids_in_use = used_ids(wanted.root)
    wanted.build_index()
    for item in present.objects():
        if item.keyword == "location" and _is_temporary(item):
            _carry_move(item, wanted)
        else:
            notices += _carry_values(item, wanted, ids_in_use)
    wanted.drop_index()
    return wanted, tuple(notices)


def ownership_keys(definitions: Sequence[Definition]) -> frozenset[str]:
    """Return the id of each object that the statements define, and SET/NAME for each option, because others share its set."""
    keys = set()
    for definition in definitions:
        if _is_shared_option_set(definition):
            keys |= {f"{definition.ident}/{pair.get('name')}" for pair in definition.element.iterfind("nvpair[@name]")}
        elif definition.keyword not in ("node", "monitor"):
            nested = definition.element.iterdescendants(*grammar_tables.CONTAINER_MEMBER_TAGS)
            keys |= {definition.ident, *(each.get("id", "") for each in nested)}
    return frozenset(keys)


def _is_shared_option_set(definition: Definition) -> bool:
    return definition.keyword in grammar_tables.PROPERTY_SET_KEYWORDS and definition.element.find("rule") is None


def _with_owned_part_replaced(
    present: Configuration, statements: Sequence[Definition], owned: Collection[str]
) -> tuple[Configuration, tuple[Report, ...]]:
    """Replace the `owned` objects and options, and those that the statements name, with the statements."""
    shared = [each for each in statements if each.keyword == "node" or _is_shared_option_set(each)]
    objects = [each for each in statements if each.keyword != "node" and not _is_shared_option_set(each)]
    keyword_by_id = {each.ident: each.keyword for each in objects if each.keyword != "monitor"}
    stated = ownership_keys(statements)
    replaced = stated.union(owned)

    draft = WorkingCopy(present.copy())
    for item in draft.document.objects():
        if item.keyword in grammar_tables.PROPERTY_SET_KEYWORDS:
            for pair in item.element.findall("nvpair"):
                if (key := f"{item.ident}/{pair.get('name')}") in replaced and key not in stated:
                    remove_from_parent(pair)
    # An old constraint would follow its resource into a new group, and an id cannot pass to another kind of object.
    outdated = [
        item
        for item in draft.document.objects()
        if item.keyword != "node" and item.ident in replaced
        if item.keyword in grammar_tables.CONSTRAINT_KEYWORDS or keyword_by_id.get(item.ident, item.keyword) != item.keyword
    ]
    remove(draft, outdated, quietly=True)
    # The constraints that are left belong to others. They pass from a deleted group or clone to its members.
    gone = (item for item in draft.document.objects() if item.ident in replaced and item.ident not in stated)
    remove(draft, [item for item in gone if item.keyword in grammar_tables.CONTAINER_KEYWORDS])
    rest, reports = configuration_edit.load(draft.finish(), shared, configuration_edit.LoadMethod.UPDATE)
    selected = [item for item in rest.objects() if item.keyword != "node" and item.ident in replaced]
    wanted, more = configuration_edit.load(rest, objects, configuration_edit.LoadMethod.EDIT, selected)
    return wanted, (*reports, *more)


def _with_option_sets_joined(definitions: Sequence[Definition]) -> list[Definition]:
    """Return the definitions, with all `property` or defaults statements for one set joined. A later value wins."""
    sets: dict[str, Definition] = {}
    others = []
    for definition in definitions:
        if definition.keyword not in grammar_tables.PROPERTY_SET_KEYWORDS:
            others.append(definition)
        elif definition.ident in sets:
            element = configuration_edit.merge_attributes(sets[definition.ident].element, definition.element)
            sets[definition.ident] = replace(definition, element=element)
        else:
            sets[definition.ident] = definition
    return [*others, *sets.values()]


def _is_temporary(location: ConfigObject) -> bool:
    return location.ident.startswith((PREFER, BAN, DRILL_CONSTRAINT_ID_PREFIX, ROLL_CONSTRAINT_ID_PREFIX)) or is_ban_of_old_data(
        location.element
    )


def _carry_move(constraint: ConfigObject, wanted: Configuration) -> None:
    """Copy the constraint of a move, a ban or a drill into `wanted`, unless its resource is deleted."""
    if any(wanted.find_resource(name) is None for name in referenced_resource_ids(constraint.element)):
        return
    if (stated := wanted.find(constraint.ident)) is not None:
        remove_from_parent(stated.element)
    wanted.section("constraints").append(copy.deepcopy(constraint.element))


def _carry_values(item: ConfigObject, wanted: Configuration, ids_in_use: set[str]) -> Iterator[Report]:
    """Copy into `wanted` those values of an object that a text cannot know. Yield a notice for each that overrides the text."""
    for pair in _carried_pairs(item):
        name, value = pair.get("name", ""), pair.get("value", "")
        target = _set_for(pair, item, wanted)
        if target is None:
            continue
        stated = _stated_pair(target, name)
        if stated is None:
            target.append(etree.Element("nvpair", {key: text for key, text in pair.items() if key != "id"}))
            if pair.get("id") not in ids_in_use:
                target[-1].set("id", pair.get("id", ""))
            assign_unique_ids(target if item.keyword == "property" else _parent(target), ids_in_use)
        elif name in _WORK_IN_PROGRESS_NAMES and is_true(value) and not is_true(stated.get("value", "")):
            stated.set("value", value)
            owner = "the cluster" if item.keyword == "property" else item.name
            yield notice("crm.left-alone", f"{owner} keeps {name}={value}", "apply never ends standby or maintenance")


def _carried_pairs(item: ConfigObject) -> list[etree._Element]:
    """Return the nvpairs of an object that operators, agents or the cluster have set."""
    if item.keyword == "property":
        return [pair for pair in item.element.iterfind("nvpair[@name]") if not _is_declarable_property(pair.get("name", ""))]
    if item.keyword == "node":
        return item.element.findall("*/nvpair[@name]")
    if item.keyword not in grammar_tables.RESOURCE_KEYWORDS:
        return []
    states = [pair for pair in item.element.iterfind("meta_attributes/nvpair") if pair.get("name") in _OPERATORS_NAMES]
    states = [pair for pair in states if _parent(pair).find("rule") is None]  # No everyday command writes a rule.
    return [*states, *item.element.iterfind(f"*/nvpair[@value='{SECRET_FILE_PLACEHOLDER}']")]


def _is_declarable_property(name: str) -> bool:
    is_option = any(each in PROPERTIES for each in names_of_option(name))
    return is_option and name not in _OPERATORS_NAMES and name not in NVPAIR_NAMES_WRITTEN_BY_CLUSTER


def _set_for(pair: etree._Element, item: ConfigObject, wanted: Configuration) -> etree._Element | None:
    """Return the attribute set of `wanted` in which a pair of `item` belongs, or None if the object is deleted.

    A missing set is created.
    """
    old_set = _parent(pair)
    if item.keyword == "property":
        section = wanted.section("crm_config")
        found = next((each for each in section if each.get("id") == item.ident), None)
        return etree.SubElement(section, str(old_set.tag), {"id": item.ident}) if found is None else found

    owner = wanted.find_node(item.ident) if item.keyword == "node" else wanted.find(item.ident)
    if owner is None or owner.keyword != item.keyword:
        return None
    sets = list(owner.element.iterchildren(str(old_set.tag)))
    stating = [each for each in sets if _stated_pair(each, pair.get("name", "")) is not None]
    plain = [each for each in sets if each.find("rule") is None and each.get("id-ref") is None]
    return [*stating, *plain][0] if stating or plain else etree.SubElement(owner.element, str(old_set.tag))


def _stated_pair(attribute_set: etree._Element, name: str) -> etree._Element | None:
    return next((pair for pair in attribute_set.iterchildren("nvpair") if pair.get("name") == name), None)


def _parent(element: etree._Element) -> etree._Element:
    parent = element.getparent()
    assert parent is not None
    return parent


def changes_between(
    present: Configuration,
    wanted: Configuration,
    providers: OcfProviderLookup,
    masks: Sequence[str] = configuration_text.DEFAULT_MASK_PATTERNS,
) -> list[ObjectChange]:
    """Return the objects whose statements differ. Generated ids and the order of the values in a set do not count.

    The values of names that match `masks` are hidden.
    """
    old, new = _Statements(present, providers), _Statements(wanted, providers)
    keys = [*(key for key in old.objects if key not in new.objects), *new.objects]
    changed = [key for key in keys if not old.is_identical(key, new) and old.text(key) != new.text(key)]
    return [ObjectChange(key[1], old.text(key, masks), new.text(key, masks)) for key in changed]


class _Statements:
    """The objects of a configuration by keyword and name, with the values of each set in alphabetical order."""

    def __init__(self, configuration: Configuration, providers: OcfProviderLookup) -> None:
        self._configuration = configuration.copy()
        for attribute_set in dict.fromkeys(map(_parent, self._configuration.configuration.iter("nvpair"))):
            attribute_set.extend(sorted(attribute_set.findall("nvpair"), key=lambda pair: pair.get("name", "")))
        for empty in self._configuration.configuration.xpath(_EMPTY_SETS_XPATH):
            remove_from_parent(empty)
        shown = (item for item in self._configuration.objects() if item.ident not in BOOKKEEPING_SET_IDS)
        self.objects = {(item.keyword, item.name): item for item in shown}
        self._formatter = configuration_text.StatementFormatter(self._configuration, providers)

    def is_identical(self, key: tuple[str, str], other: _Statements) -> bool:
        """Return True if the object has the same XML in both configurations, which is much cheaper to test than its text."""
        if key not in self.objects or key not in other.objects:
            return False
        return configuration_text.is_same_configuration(self.objects[key].element, other.objects[key].element)

    def text(self, key: tuple[str, str], masked_patterns: Sequence[str] = ()) -> str:
        if key not in self.objects:
            return ""
        return self._formatter.statement(self.objects[key], masked_patterns)


_EMPTY_SETS_XPATH = "(.//meta_attributes | .//instance_attributes | .//cluster_property_set | .//operations)[not(* or @id-ref)]"
"""Matches the sets that commands leave behind when they delete a last value."""
