"""Keeps what agents have recorded in the configuration about a database's copies, through a rename and against a saved file."""

from __future__ import annotations

from collections.abc import Mapping

from lxml import etree

from standfast.base.database_records import (
    DATA_STATUS_SUFFIX,
    LAST_PRIMARY_SUFFIX,
    awaited_copy_constraint_id,
)
from standfast.base.node_attributes import REPLICA_IN_SYNC_ATTRIBUTE_SUFFIX
from standfast.base.primitive_settings import agent_of
from standfast.base.service_identity import READER_PARAMETER, attribute_names_of
from standfast.crm_language.configuration import remove_from_parent

_STORED_PAIRS_PATH = (
    "configuration/nodes/node/instance_attributes/nvpair | configuration/crm_config/*/nvpair"
    " | status/node_state/transient_attributes/*/nvpair"
)
_DRBD_BAN_PREFIX = "drbd-fence-by-handler-"


def renamed_attributes(root: etree._Element, renames: Mapping[str, str]) -> dict[str, str]:
    """Return the new name of each attribute that an agent keeps for a primitive in `renames`. `root` has the old ids."""
    names: dict[str, str] = {}
    for primitive in root.iterfind("configuration/resources//primitive"):
        if (old := primitive.get("id", "")) in renames:
            agent = agent_of(primitive)
            names.update(zip(attribute_names_of(agent, old), attribute_names_of(agent, renames[old]), strict=True))
    return names


def rename_records(root: etree._Element, renames: Mapping[str, str]) -> None:
    """Move the agents' records, and the rules that read them, to the new ids. Call this before the primitives are renamed."""
    names = renamed_attributes(root, renames)
    new_names = set(names.values())
    for pair in root.xpath(_STORED_PAIRS_PATH):
        old = pair.get("name")
        if old in names:
            # An agent that adds a pair of the old name later would derive the same XML id, and so overwrite this pair.
            pair.attrib.update({"name": names[old], "id": f"{pair.getparent().get('id')}-{names[old]}"})
        elif old in new_names:
            remove_from_parent(pair)  # A deleted resource of that id has left this record, which is about other data.
    for expression in root.xpath("configuration/constraints//expression[@attribute]"):
        expression.set("attribute", names.get(expression.get("attribute"), expression.get("attribute")))
    for ban in root.iterfind("configuration/constraints/rsc_location[@node]"):
        for old, new in renames.items():
            if ban.get("id") == awaited_copy_constraint_id(old, ban.get("node", "")):
                ban.set("id", awaited_copy_constraint_id(new, ban.get("node", "")))


def rename_reader_attribute(primitive: etree._Element, old: str, new: str) -> None:
    """Rename the parameter by which Standfast recognises the servers of the script `mariadb` (base/database_records.py)."""
    for pair in primitive.iterfind(f"instance_attributes/nvpair[@name='{READER_PARAMETER}']"):
        if pair.get("value") == old + REPLICA_IN_SYNC_ATTRIBUTE_SUFFIX:
            pair.set("value", new + REPLICA_IN_SYNC_ATTRIBUTE_SUFFIX)


def is_ban_of_old_data(location: etree._Element) -> bool:
    """Return True for a constraint by which `crm database init` or DRBD's handler bars a node that lacks data."""
    ident = location.get("id", "")
    return ident.startswith(_DRBD_BAN_PREFIX) or ident.endswith(awaited_copy_constraint_id("", location.get("node", "")))


def keep_current_records(present: etree._Element, loaded: etree._Element) -> None:
    """Give `loaded` the records of the CIB `present` that say which copy is the newest.

    A saved text has the records of its day. After a failover, they would name an outdated copy as the primary.
    """
    values = {_place_of(pair): pair.get("value", "") for pair in _records_of_newest_copy(present)}
    for pair in _records_of_newest_copy(loaded):
        pair.set("value", values.get(_place_of(pair), pair.get("value", "")))


def _records_of_newest_copy(root: etree._Element) -> list[etree._Element]:
    pairs = root.xpath(_STORED_PAIRS_PATH)
    return [pair for pair in pairs if pair.get("name", "").endswith((DATA_STATUS_SUFFIX, LAST_PRIMARY_SUFFIX))]


def _place_of(pair: etree._Element) -> tuple[str, str]:
    """Return the name of the pair's node, which is "" for a property, and the pair's own name."""
    return next((node.get("uname", "") for node in pair.iterancestors("node")), ""), pair.get("name", "")
