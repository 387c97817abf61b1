"""Finds the resources that a declaration only renames, so that they can keep running under their new ids.

A text does not say that it renames: it lacks one primitive, and has a new one with the same agent and parameters. That is one
service only if the agent finds it by those alone. Many OCF agents keep state under the resource's id, as Dummy's state file
shows, so a new id makes a new service. The agents of the database scripts keep theirs in the CIB, where it is renamed too.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping

from lxml import etree

from standfast.base.agent_names import FAILOVER_IP, HEALTH_CHECK_AGENT
from standfast.base.primitive_settings import ParameterReader, agent_of
from standfast.base.service_identity import attribute_names_of, identity_of
from standfast.cib.data_copies import DATA_COPIES_TAG
from standfast.crm_language.agent_records import rename_records
from standfast.crm_language.configuration import Configuration, replace_id_references
from standfast.crm_language.move_constraints import BAN, PREFER

_UNIT_CLASSES = ("systemd", "service", "lsb")
_AGENTS_WITHOUT_STATE_BY_ID = (
    FAILOVER_IP,
    *(("ocf", "heartbeat", each) for each in ("Filesystem", "apache", "nfsserver", "exportfs")),
)

_Identity = tuple[str, bool]
"""The digest of an agent and its parameters, and whether the resource is cloned."""


def find_renames(before: Configuration, after: Configuration) -> dict[str, str]:
    """Return the new id of each renamed primitive, and of its group and clone if those are renamed with it."""
    old_ids, new_ids = ({item.ident for item in each.objects()} for each in (before, after))
    gone, added = _primitives_by_identity(before, new_ids), _primitives_by_identity(after, old_ids)
    renames: dict[str, str] = {}
    for identity in (each for each in gone if len(gone[each]) == len(added.get(each, ())) == 1):
        (old,), (new,) = gone[identity], added[identity]
        containers = zip(old.iterancestors("group", "clone"), new.iterancestors("group", "clone"), strict=False)
        for one, other in ((old, new), *containers):
            old_id, new_id = one.get("id", ""), other.get("id", "")
            if one.tag == other.tag and old_id not in new_ids and new_id not in old_ids and new_id not in renames.values():
                renames.setdefault(old_id, new_id)
    return renames


def _primitives_by_identity(configuration: Configuration, except_ids: set[str]) -> dict[_Identity, list[etree._Element]]:
    found, reader = defaultdict(list), ParameterReader()
    for primitive in configuration.configuration.iterfind("resources//primitive"):
        if primitive.get("id") in except_ids or next(primitive.iterancestors("bundle"), None) is not None:
            continue
        parameters = reader.parameters_of(primitive)
        if _can_be_renamed(primitive, parameters):
            is_cloned = next(primitive.iterancestors("clone", "master"), None) is not None
            found[identity_of(agent_of(primitive), parameters), is_cloned].append(primitive)
    return found


def _can_be_renamed(primitive: etree._Element, parameters: Mapping[str, str]) -> bool:
    agent, ident = agent_of(primitive), primitive.get("id", "")
    if agent == HEALTH_CHECK_AGENT:
        return ident.endswith("-check") and "name" not in parameters  # This is a check as the scripts make it.
    return agent[0] in _UNIT_CLASSES or agent in _AGENTS_WITHOUT_STATE_BY_ID or bool(attribute_names_of(agent, ident))


def rename_in(root: etree._Element, renames: Mapping[str, str]) -> None:
    """Rename resources in a CIB, with the references to them, their moves, bans and records, and any status that the CIB has."""
    rename_records(root, renames)
    for element in root.xpath("configuration/resources//*[self::primitive or self::group or self::clone]"):
        element.set("id", renames.get(element.get("id"), element.get("id")))
    for pin in root.iterfind("configuration/constraints/rsc_location[@rsc]"):
        old = pin.get("rsc", "")
        if old in renames and pin.get("id", "").startswith((PREFER, BAN)):
            _rename_move_or_ban(pin, old, renames[old])
    for element in root.xpath("configuration/constraints//* | configuration/tags//*"):
        for old in renames.keys() & set(element.attrib.values()):
            replace_id_references(element, old, renames[old])
    for copies in root.iterfind(f"status/{DATA_COPIES_TAG}/copies"):
        copies.set("id", renames.get(copies.get("id", ""), copies.get("id", "")))
    for history in root.iterfind("status//lrm_resource"):
        old = history.get("id", "")
        for entry in (history, *history) if old in renames else ():
            for name in {"id", "operation_key"}.intersection(entry.keys()):
                entry.set(name, entry.get(name, "").replace(old, renames[old], 1))


def _rename_move_or_ban(constraint: etree._Element, old: str, new: str) -> None:
    """Give the constraint the ids that it would have for `new`, by which `crm resource clear` finds it."""
    for part in constraint.iter():
        ident = part.get("id", "")
        if ident.startswith(f"{BAN}{old}-on-"):
            part.set("id", f"{BAN}{new}{ident.removeprefix(BAN + old)}")
        elif ident.startswith(PREFER) and ident.endswith(f"-{old}"):
            part.set("id", ident.removesuffix(old) + new)


def needs_maintenance(configuration: Configuration, former_id: str) -> bool:
    """Return False for a health check, which starts anew, and for a failover IP that nothing waits for.

    The keeper passes such an address to its new id by itself.
    """
    resource = configuration.find_resource(former_id)
    if resource is None or resource.tag != "primitive" or agent_of(resource) == HEALTH_CHECK_AGENT:
        return False
    orders = "constraints/rsc_order[@first=$id or .//resource_ref/@id=$id]"
    is_awaited = resource.xpath("parent::group") or configuration.configuration.xpath(orders, id=former_id)
    return agent_of(resource) != FAILOVER_IP or bool(is_awaited)
