"""Records in the CIB what each source of declarations owns, and which declarations the cluster's containers have had.

A source, such as the Ansible role, owns the objects and options that it declared last. It deletes no others.

A container's declaration is its variables and its crm text. It has no version, and hosts get a new one at different times.
So the CIB keeps a digest of the one in force, of the earlier ones, and of the one with which each node last started.

    the node's declaration                                       is applied
    is the one that it had before, or the one in force           no; changes made by hand since then stay
    is unknown to the cluster                                    yes
    is an earlier one, and the node had the one in force         yes; somebody has rolled it back
    is an earlier one, and the node had another one or none      no; the node lags behind

The record is part of the configuration, so it survives an empty volume, and always describes the configuration beside it.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping

from lxml import etree

from standfast.base.dataclass import dataclass
from standfast.crm_language.configuration import Configuration, assign_unique_ids, remove_from_parent, used_ids

RECORD_SET_ID = "declarations"
"""The id of the property set that holds the digests of the cluster's declarations."""
OWNERS_SET_ID = "declared-objects"
"""The id of the property set that lists what each source owns. Release 0.7.0 rewrites RECORD_SET_ID, but keeps this set."""
UNFINISHED_APPLY_SET_ID = "unfinished-apply"
"""The id of the property set that unfinished_apply.py keeps."""
BOOKKEEPING_SET_IDS = (OWNERS_SET_ID, UNFINISHED_APPLY_SET_ID)
"""The sets that diffs and `crm configure show` leave out."""
EARLIER_DECLARATIONS_MAX = 32
"""How many earlier declarations are remembered. A node that keeps its declaration is recognised beyond this limit."""

_IN_FORCE, _EARLIER, _OF_NODE = "declaration-in-force", "earlier-declarations", "declaration"
_OWNED_BY, _VIP_OF = "declared-by-", "vip-of-"


@dataclass(frozen=True, slots=True)
class DeclarationRecord:
    """The digests of a cluster's declarations. `earlier` has the newest last, and `by_node` maps node names to digests."""

    in_force: str
    earlier: tuple[str, ...]
    by_node: Mapping[str, str]

    def is_news(self, node: str, digest: str) -> bool:
        """Return True if the cluster must be changed to match the declaration with which `node` has started."""
        had = self.by_node.get(node)
        if digest in (had, self.in_force):
            return False
        return digest not in self.earlier or had == self.in_force


def read_declaration_record(configuration: Configuration) -> DeclarationRecord:
    values = read_record_set(configuration, RECORD_SET_ID)
    by_node = {node.name: pair.get("value", "") for node in configuration.nodes() for pair in _node_pairs(node.element)}
    return DeclarationRecord(values.get(_IN_FORCE, ""), tuple(values.get(_EARLIER, "").split()), by_node)


def record_declaration(configuration: Configuration, node: str, digest: str, *, is_applied: bool) -> None:
    """Record that the configured `node` has this declaration, and with `is_applied` that it is now in force."""
    entry = configuration.find_node(node)
    assert entry is not None
    attributes = entry.element.find("instance_attributes[@id]")
    if attributes is None or attributes.find("rule") is not None:
        attributes = etree.SubElement(entry.element, "instance_attributes")
    for pair in _node_pairs(entry.element) or [etree.SubElement(attributes, "nvpair", name=_OF_NODE)]:
        pair.set("value", digest)
    assign_unique_ids(entry.element, used_ids(configuration.root))
    if is_applied:
        _record_in_force(configuration, digest)


def erase_declaration_record(configuration: Configuration) -> None:
    """Delete the record from a configuration that a text has made. An exported text contains one, which is out of date."""
    for set_id in (RECORD_SET_ID, *BOOKKEEPING_SET_IDS):
        write_record_set(configuration, set_id, {})
    for pair in [pair for node in configuration.nodes() for pair in _node_pairs(node.element)]:
        remove_from_parent(pair)


def owned_by(configuration: Configuration, source: str) -> frozenset[str] | None:
    """Return the objects and options that `source` declared last, or None if it has never been applied."""
    return owners(configuration).get(source)


def owners(configuration: Configuration) -> dict[str, frozenset[str]]:
    """Return the objects and options that each source declared last."""
    values = read_record_set(configuration, OWNERS_SET_ID).items()
    return {name.removeprefix(_OWNED_BY): frozenset(keys.split()) for name, keys in values if name.startswith(_OWNED_BY)}


def recorded_vip(configuration: Configuration, source: str) -> str | None:
    """Return the value of --vip that `source` gave last, or None if it has never given one."""
    return read_record_set(configuration, OWNERS_SET_ID).get(_VIP_OF + source)


def record_owners(configuration: Configuration, keys_by_source: Mapping[str, Collection[str]], vips: Mapping[str, str]) -> None:
    """Record what the sources in `keys_by_source` own, and the value of --vip for those in `vips`."""
    values = read_record_set(configuration, OWNERS_SET_ID)
    values |= {_OWNED_BY + source: " ".join(sorted(keys)) for source, keys in keys_by_source.items()}
    values |= {_VIP_OF + source: vip for source, vip in vips.items()}
    write_record_set(configuration, OWNERS_SET_ID, values)


def read_record_set(configuration: Configuration, set_id: str) -> dict[str, str]:
    pairs = configuration.configuration.iterfind(f"crm_config/*[@id='{set_id}']/nvpair")
    return {pair.get("name", ""): pair.get("value", "") for pair in pairs}


def write_record_set(configuration: Configuration, set_id: str, values: Mapping[str, str]) -> None:
    """Make a property set hold exactly `values`. Without values, delete the set."""
    if values and values == read_record_set(configuration, set_id):
        return
    for old in configuration.configuration.findall(f"crm_config/*[@id='{set_id}']"):
        remove_from_parent(old)
    if values:
        new = etree.SubElement(configuration.section("crm_config"), "cluster_property_set", id=set_id)
        new.extend(etree.Element("nvpair", name=name, value=value) for name, value in values.items())
        assign_unique_ids(new, used_ids(configuration.root))


def _record_in_force(configuration: Configuration, digest: str) -> None:
    record = read_declaration_record(configuration)
    earlier = [each for each in (*record.earlier, record.in_force) if each not in ("", digest)][-EARLIER_DECLARATIONS_MAX:]
    write_record_set(configuration, RECORD_SET_ID, {_IN_FORCE: digest} | ({_EARLIER: " ".join(earlier)} if earlier else {}))


def _node_pairs(node: etree._Element) -> list[etree._Element]:
    return node.findall(f"instance_attributes/nvpair[@name='{_OF_NODE}']")
