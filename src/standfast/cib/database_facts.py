"""Puts what the CIB knows about each database into the status, for the readers that may not query the CIB."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from typing import TYPE_CHECKING

from standfast.base.cib_values import is_true
from standfast.base.database_records import has_built_in_replication
from standfast.base.primitive_settings import meta_attributes_of, parameters_of
from standfast.base.status_reply import DatabaseJson, ServerJson
from standfast.cib import element_lookup
from standfast.cib.data_copies import read_data_copies

if TYPE_CHECKING:
    from lxml.etree import _Element as Element

SERVER_AGENTS = ("pgsql", "mysql", "redis")


def primitives_with_one_primary(root: Element, agent_types: Collection[str] = ()) -> Iterator[Element]:
    """Yield the primitive of each clone that has a single primary. If there are `agent_types`, only those count."""
    for primitive in root.xpath("configuration/resources/*[self::clone or self::master]/primitive"):
        if not agent_types or primitive.get("type") in agent_types:
            meta = meta_attributes_of(primitive)
            has_one_primary = (meta.get("promoted-max") or meta.get("master-max") or "1") == "1"
            if has_one_primary and (primitive.getparent().tag == "master" or is_true(meta.get("promotable", ""))):
                yield primitive


def clone_id_of(primitive: Element) -> str:
    return str(primitive.xpath("string(../@id)"))


def database_facts(root: Element) -> list[DatabaseJson]:
    """Return the facts of each clone that has one of the SERVER_AGENTS and a single primary."""
    return [facts_of_database(root, primitive) for primitive in primitives_with_one_primary(root, SERVER_AGENTS)]


def facts_of_database(root: Element, primitive: Element) -> DatabaseJson:
    """Return the facts of the clone around `primitive`, whatever its agent is, and however many primaries it has."""
    name, agent_type, parameters = primitive.get("id", ""), primitive.get("type", ""), parameters_of(primitive)
    is_built_in = has_built_in_replication(agent_type, name, parameters, meta_attributes_of(primitive))
    copies = read_data_copies(root)
    return {
        "resource": name,
        "clone": clone_id_of(primitive),
        "is_synchronous": is_built_in if agent_type == "mysql" else parameters.get("rep_mode") == "sync",
        "is_failover_manual": name in copies.by_resource and copies.by_resource[name].is_failover_manual,
        "outdated": [node for node in element_lookup.nodes(root).values() if not copies.is_current(name, node)],
        "servers": _servers_of(root, name) if is_built_in else {},
    }


def _servers_of(root: Element, name: str) -> dict[str, ServerJson]:
    from standfast.base.database_reports import read_reports  # It loads msgspec, which most clusters' status can do without.

    return {
        node: ServerJson(
            lag_s=each.lag_s if each.source else None, awaits_restart=each.awaits_restart, unsafe_settings=each.unsafe_settings
        )
        for node, each in read_reports(root, name).items()
    }
