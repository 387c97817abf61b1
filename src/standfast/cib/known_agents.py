"""Knows which meta attributes some well-known agents need, and finds the resources that lack them. No I/O.

The scheduler knows no product, and reads only these attributes. They are written into the configuration, where the owner sees
them, can change them, and can give them to an agent of their own. The shell writes them with a commit. The coordinator writes
them for other tools, and for a configuration that an earlier release has stored.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator
from itertools import count
from typing import NamedTuple

from lxml import etree
from lxml.etree import _Element as Element

from standfast.base.cib_values import is_true
from standfast.base.database_records import BUILT_IN, REPLICATION, has_built_in_replication
from standfast.base.primitive_settings import agent_of, meta_attributes_of, parameters_of
from standfast.base.report import Report, notice
from standfast.cib.change_format import Operation, OpKind

_DATA_STORES = re.compile(
    "filesystem|lvm|drbd|raid|zfs|gluster|ceph|ctdb|minio|[.](auto)?mount$"
    "|mysql(?!-proxy|router)|mariadb|galera|pgsql|postgres|patroni|oracle|db2|mssql|hana|mongod|couchdb|cassandra|clickhouse"
    "|redis|valkey|etcd|zookeeper|elasticsearch|opensearch|slapd|dirsrv|rabbitmq|activemq|kafka",
    re.IGNORECASE,
)
"""Matches the agents and units of storage, databases and brokers, whose data a peer may have changed even if they are cloned."""

_PAF_AGENT = "pgsqlms"
"""This agent refuses to promote a replica that has missed the old primary's shutdown. Its replicas usually connect through the
failover IP, so a move off a dark link would demote a healthy primary and promote none."""


class Need(NamedTuple):
    """A meta attribute that a primitive lacks. `reason` completes a sentence that begins with the primitive's id."""

    primitive: Element
    name: str
    value: str
    reason: str

    def report(self) -> Report:
        resource = self.primitive.get("id")
        return notice("cib.known-agent", f"{resource} gets {self.name}={self.value}", f"it {self.reason}")


def unmet_needs(configuration: Element) -> Iterator[Need]:
    """Yield what the cloned resources of a `configuration` element lack. Any value that the owner has stated stands."""
    serves_alone = serves_after_lone_boot(configuration)
    for primitive in configuration.xpath("resources/*[self::clone or self::master]//primitive | resources/bundle/primitive"):
        agent = agent_of(primitive)[2]
        if agent == _PAF_AGENT:
            need = Need(primitive, "demote-on-dark-link", "false", "cannot promote a replica that is cut off")
        elif has_built_in_replication(agent, primitive.get("id", ""), parameters_of(primitive), {}):
            need = Need(primitive, REPLICATION, BUILT_IN, "has the parameters of a script whose replication Standfast controls")
        elif serves_alone and _DATA_STORES.search(agent) and is_in_unpromoted_clone(primitive):
            need = Need(primitive, "lone-boot", "wait", "has data, which the peer of a host that boots alone may have changed")
        else:
            continue
        if not is_stated(primitive, need.name):
            yield need


def is_stated(primitive: Element, name: str) -> bool:
    """Return True if the primitive has or inherits the meta attribute, even if only under a rule."""
    return primitive.find(f"meta_attributes/nvpair[@name='{name}']") is not None or name in meta_attributes_of(primitive)


def serves_after_lone_boot(configuration: Element) -> bool:
    """Return True if the cluster option lone-boot is `serve`, now or under some rule."""
    pairs = configuration.iterfind("crm_config/*/nvpair[@name='lone-boot']")
    return any(pair.get("value", "").lower() == "serve" for pair in pairs)


def is_in_unpromoted_clone(primitive: Element) -> bool:
    """Return True if the primitive belongs to a clone that is not promotable."""
    clone = next(primitive.iterancestors("clone"), None)
    if clone is None:
        return False
    pairs = clone.xpath("meta_attributes[not(rule)]/nvpair[@name='promotable']")
    return not (pairs and all(is_true(pair.get("value", "")) for pair in pairs))


def meet_needs(configuration: Element) -> list[Report]:
    """Add the meta attributes that its resources lack to a `configuration` element, and return a notice for each."""
    needs = list(unmet_needs(configuration))
    for need in needs:
        set_id, pair_id = _ids_for(need, configuration)
        holder = next((each for each in need.primitive.iterchildren("meta_attributes") if each.get("id") == set_id), None)
        if holder is None:
            holder = etree.SubElement(need.primitive, "meta_attributes", id=set_id)
        etree.SubElement(holder, "nvpair", id=pair_id, name=need.name, value=need.value)
    return [need.report() for need in needs]


def operation_that_meets(need: Need, configuration: Element) -> Operation:
    """Return the operation that writes `need` into the CIB that has this `configuration` element."""
    set_id, pair_id = _ids_for(need, configuration)
    primitive = etree.Element("primitive", id=need.primitive.get("id", ""))
    holder = etree.SubElement(primitive, "meta_attributes", id=set_id)
    etree.SubElement(holder, "nvpair", id=pair_id, name=need.name, value=need.value)
    return Operation(OpKind.MODIFY, "resources", xml=etree.tostring(primitive, encoding="unicode"))


def _ids_for(need: Need, configuration: Element) -> tuple[str, str]:
    """Return the ids of the attribute set and of the new nvpair. A set with a rule, or one that others borrow, will not do."""
    used = set(configuration.xpath(".//@id"))
    borrowed = set(configuration.xpath(".//@id-ref"))
    own = (name for name in need.primitive.xpath("meta_attributes[not(rule)]/@id") if name not in borrowed)
    set_id = str(next(own, "")) or _unused_id(f"{need.primitive.get('id')}-meta_attributes", used)
    return set_id, _unused_id(f"{set_id}-{need.name}", used)


def _unused_id(wanted: str, used: Collection[str]) -> str:
    candidates = (f"{wanted}-{number}" if number else wanted for number in count())
    return next(each for each in candidates if each not in used)
