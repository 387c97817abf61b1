"""Plans the change that makes a cluster match a declaration, and says which consent that change needs.

`crm configure apply`, the Ansible role, containers and the import of keepalived.conf all use this one plan, which
shell/editing/apply_command.py carries out.

Invariants: a named source deletes only what it declared before, and the constraints that refer to those objects. The plan for
a plan's result is empty. An interrupted change has no influence on the next plan (unfinished_apply.py).
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from enum import Enum, auto

from lxml import etree

from standfast.base.agent_names import ADDRESS_AGENTS, HEALTH_CHECK_AGENT
from standfast.base.dataclass import dataclass
from standfast.base.durations import parse_duration_ms
from standfast.base.primitive_settings import agent_of
from standfast.base.renamed_options import names_of_option
from standfast.base.report import Report, notice
from standfast.cib.change_format import Change, Operation, OpKind, Origin
from standfast.cib.configuration_limits import check_configuration_limits
from standfast.cib.known_agents import meet_needs
from standfast.crm_language.configuration import Configuration, assign_unique_ids, used_ids
from standfast.crm_language.configuration_changes import differences
from standfast.crm_language.configuration_text import DEFAULT_MASK_PATTERNS
from standfast.crm_language.declaration_record import owned_by, owners, record_owners
from standfast.crm_language.declared_configuration import (
    ObjectChange,
    changes_between,
    configuration_declared_by,
    ownership_keys,
)
from standfast.crm_language.grammar_tables import PROPERTY_SET_KEYWORDS, RESOURCE_KEYWORDS
from standfast.crm_language.parse_objects import OcfProviderLookup
from standfast.crm_language.removed_resources import removed_resources
from standfast.crm_language.renamed_resources import find_renames, rename_in
from standfast.crm_language.script_lines import ExpandedLine
from standfast.crm_language.statement_parser import Definition
from standfast.crm_language.unfinished_apply import undo_stop
from standfast.scheduler.cluster_options import DEFAULT_OPERATION_TIMEOUT_MS

INITIAL_STICKINESS = "1000"
"""The resource-stickiness that `crm cluster init` sets."""
_SAFETY_OPTIONS = ("stonith-enabled", "lone-boot")
"""The cluster options that `crm cluster init` sets. Their defaults would keep a pair without fencing from serving."""
_KEYWORDS_DELETED_OTHERWISE = RESOURCE_KEYWORDS | PROPERTY_SET_KEYWORDS | {"node"}
"""Resources have a rule of their own, options only return to their defaults, and the cluster keeps its nodes."""
NAMES_LISTED_MAX = 8


@dataclass(frozen=True, slots=True)
class DeclaredObjects:
    """The statements of one declaration, and how far its authority reaches.

    - `source` names the declaration, so that it deletes only what it declared last time. Without a name, or with
      `is_exclusive`, it deletes everything that it lacks.
    - `also_owned` lists further ids that count as declared last time.
    - `implied` are statements that the user has not written. The source does not come to own them.
    - `vip` is recorded as the source's value of --vip, unless it is None.
    - `builds_on_init` keeps the settings of `crm cluster init` that the statements lack. A named source always does so.
    - `script_lines` are the lines from which some of the definitions were expanded.
    """

    definitions: Sequence[Definition]
    source: str = ""
    also_owned: frozenset[str] = frozenset()
    is_exclusive: bool = False
    implied: Sequence[Definition] = ()
    vip: str | None = None
    builds_on_init: bool = False
    script_lines: Sequence[ExpandedLine] = ()

    def deletable_keys(self, present: Configuration) -> frozenset[str] | None:
        """Return the objects and options that this declaration may delete, or None if it may delete all."""
        if self.is_exclusive or not self.source:
            return None
        by_source = owners(present)
        own = by_source.pop(self.source, frozenset()) | self.also_owned
        return own.difference(*by_source.values())


@dataclass(frozen=True, slots=True)
class Plan:
    """The change from `present` to `wanted`. Without `changes`, the two differ at most in the records of declarations.

    `deleted_resources` are the ids of the primitives and bundles that go. Those in `renames`, which maps old ids to new ones,
    are not among them, because they keep running. `deletions` are the ids of all objects that go, such as constraints, apart
    from nodes and sets of options.
    """

    present: Configuration
    wanted: Configuration
    changes: Sequence[ObjectChange]
    notices: Sequence[Report]
    deleted_resources: frozenset[str]
    renames: Mapping[str, str]
    deletions: Sequence[str]


class Consent(Enum):
    """What a change needs before it may be made."""

    NONE = auto()
    ANSWER = auto()
    """The change deletes something. A user at a terminal is asked first, and a script must pass a flag."""
    FORCE = auto()
    """The change deletes every running resource, as a file does that was cut short."""


def plan_change(
    declared: DeclaredObjects, present: Configuration, providers: OcfProviderLookup, masks: Sequence[str] = DEFAULT_MASK_PATTERNS
) -> Plan:
    """Return the change that makes `present` match the declaration. Raise Refused if the statements contradict each other.

    The plan's `changes` hide the values of names that match `masks`.
    """
    settled = present.copy()
    undo_stop(settled)
    statements = (*declared.implied, *declared.definitions)
    wanted, notices = configuration_declared_by(statements, settled, declared.deletable_keys(settled))
    renamed = settled
    if renames := find_renames(settled, wanted):
        # Stops, moves and bans are carried over by id, so they need the new ones.
        renamed = settled.copy()
        rename_in(renamed.root, renames)
        wanted, notices = configuration_declared_by(statements, renamed, declared.deletable_keys(settled))
    _refuse_past_limits(settled, wanted)
    if declared.source or declared.builds_on_init:
        _keep_initial_settings(settled, wanted)
    _keep_default_timeouts_implicit(settled, wanted)
    meet_needs(wanted.configuration)  # The cluster would add these anyway, and the next plan would then remove them.

    changes = changes_between(present, wanted, providers, masks)
    if not changes:
        wanted = settled
    _record_ownership(declared, wanted)
    removed = removed_resources(present, wanted).values()
    deleted = frozenset(item.ident for item in removed if item.keyword in ("primitive", "bundle")).difference(renames)
    notices = (*notices, *_first_run_notices(declared, present, wanted))
    return Plan(present, wanted, changes, notices, deleted, renames, _deletions(renamed, wanted))


def needed_consent(plan: Plan, running: Collection[str]) -> Consent:
    """Return the consent that the plan needs in a cluster where the resources in `running` are active."""
    if plan.deleted_resources.isdisjoint(running):
        return Consent.ANSWER if plan.deletions else Consent.NONE
    active = [each for each in plan.present.section("resources").iter("primitive", "bundle") if each.get("id") in running]
    services = [each for each in active if not _only_supports_others(each)] or active
    return Consent.FORCE if all(each.get("id") in plan.deleted_resources for each in services) else Consent.ANSWER


def abridged_list(names: Sequence[str]) -> str:
    more = len(names) - NAMES_LISTED_MAX
    return ", ".join(names[:NAMES_LISTED_MAX]) + (f" and {more} more" if more > 0 else "")


def _deletions(before: Configuration, after: Configuration) -> list[str]:
    """Return the ids of the objects that `after` lacks. A constraint that only gets another id is not deleted."""
    ids = {item.ident for item in after.objects()}
    gone = [item for item in before.objects() if item.ident not in ids and item.keyword not in _KEYWORDS_DELETED_OTHERWISE]
    contents = {_content_of(item.element) for item in after.constraints()} if gone else set()
    others = (item.ident for item in gone if _content_of(item.element) not in contents)
    return [*sorted(removed_resources(before, after)), *sorted(others)]


def _content_of(element: etree._Element) -> tuple[object, ...]:
    """Return what an element and its descendants state, without their own ids. The id of a `resource_ref` names a resource."""
    stated = frozenset((name, value) for name, value in element.items() if name != "id" or element.tag == "resource_ref")
    return element.tag, stated, *map(_content_of, element)


def _refuse_past_limits(present: Configuration, wanted: Configuration) -> None:
    """Raise Refused if the cluster would refuse `wanted` for its size, so that nothing is compared or stopped first."""
    changed = "".join(
        etree.tostring(each.after, encoding="unicode") for each in differences(present, wanted) if each.after is not None
    )
    check_configuration_limits(wanted.root, Change((Operation(OpKind.MODIFY, "resources", "", changed),), Origin("", "", "", 0)))


def _only_supports_others(resource: etree._Element) -> bool:
    agent = agent_of(resource)
    return agent[0] == "stonith" or agent == HEALTH_CHECK_AGENT


def _keep_initial_settings(present: Configuration, wanted: Configuration) -> None:
    """Put back the settings of `crm cluster init` that `wanted` has lost. Safety options keep the cluster's values."""
    for option in _SAFETY_OPTIONS:
        _put_back(present, wanted, "crm_config", names_of_option(option))
    _put_back(present, wanted, "rsc_defaults", ("resource-stickiness",), INITIAL_STICKINESS)


def _put_back(present: Configuration, wanted: Configuration, section: str, names: Sequence[str], value: str = "") -> None:
    """Copy an option that `wanted` has under none of its `names`. `value`, if given, replaces the present one."""
    if any(pair.get("name") in names for pair in wanted.configuration.iterfind(f"{section}/*/nvpair")):
        return
    for old_set in present.configuration.xpath(f"{section}/*[not(rule)]"):
        for pair in (each for each in old_set.iterchildren("nvpair") if each.get("name") in names):
            target = next((each for each in wanted.section(section) if each.get("id") == old_set.get("id")), None)
            if target is None:
                target = etree.SubElement(wanted.section(section), old_set.tag, dict(old_set.attrib))
            etree.SubElement(target, "nvpair", name=pair.get("name"), value=value or pair.get("value", ""))
            assign_unique_ids(target, used_ids(wanted.root))


def _keep_default_timeouts_implicit(present: Configuration, wanted: Configuration) -> None:
    """Drop the monitor timeout of an address if it only spells out the default that the address has now.

    `crm cluster init` and the script virtual-ip differ in nothing else, and each must recognise the other's address.
    """
    if wanted.configuration.find("op_defaults/*/nvpair[@name='timeout']") is not None:
        return
    implicit = {key for key, op in _address_monitors(present) if op.get("timeout") is None}
    for key, op in _address_monitors(wanted):
        if key in implicit and parse_duration_ms(op.get("timeout")) == DEFAULT_OPERATION_TIMEOUT_MS:
            del op.attrib["timeout"]


def _address_monitors(configuration: Configuration) -> Iterator[tuple[tuple[str, str], etree._Element]]:
    """Yield each monitor of a failover IP, with the resource's id and the interval as its key."""
    for primitive in configuration.configuration.iterfind("resources//primitive"):
        if primitive.get("type") in ADDRESS_AGENTS:
            for op in primitive.iterfind("operations/op[@name='monitor']"):
                yield (primitive.get("id", ""), op.get("interval", "")), op


def _record_ownership(declared: DeclaredObjects, wanted: Configuration) -> None:
    """Record what the declaration owns. Nobody owns a deleted object, because its id may be used for another one."""
    existing = {item.ident for item in wanted.objects()}
    by_source = {name: {key for key in keys if key.partition("/")[0] in existing} for name, keys in owners(wanted).items()}
    if declared.source:
        by_source[declared.source] = set(ownership_keys(declared.definitions))
    record_owners(wanted, by_source, {} if declared.vip is None else {declared.source: declared.vip})


def _first_run_notices(declared: DeclaredObjects, present: Configuration, wanted: Configuration) -> Iterator[Report]:
    """Name the resources that a source leaves alone at its first run. The Ansible role of release 0.7.0 deleted them."""
    if declared.deletable_keys(present) is None or owned_by(present, declared.source) is not None:
        return
    accounted = ownership_keys(declared.implied).union(*owners(wanted).values())
    primitives = wanted.configuration.iterfind("resources//primitive")
    if others := [name for each in primitives if (name := each.get("id", "")) not in accounted]:
        yield notice("crm.not-declared", f"left alone, because {declared.source} has not declared them: {abridged_list(others)}")
