"""Recognises the objects of an import that has left no record: one by release 0.6.0 or 0.7.0, or one loaded in an edit.

The earlier files are unknown, so only the ids and shapes that those releases generated can tell. An object that may as well be
the user's counts as the user's.
"""

from __future__ import annotations

import re
from collections.abc import Iterator

from lxml.etree import _Element as Element

from standfast.base.agent_names import FAILOVER_IP, HEALTH_CHECK_AGENT, NOTIFY_AGENT
from standfast.base.primitive_settings import agent_of, parameters_of
from standfast.crm_language.configuration import Configuration, outermost_container, referenced_resource_ids
from standfast.crm_language.keepalived import scores

PLACEHOLDER_AGENT = ("ocf", "heartbeat", "Dummy")
STICKINESS_PATH = "meta_attributes/nvpair[@name='resource-stickiness']"
_OLD_NOTIFY_ALERT = "standfast-alert-notify"
_OLD_HOME_SCORES = ("2000", "100")
"""The scores that release 0.6.0 gave to the preferred host, without and with `nopreempt`."""


def id_of(element: Element) -> str:
    return element.get("id", "")


def addresses_in(resource: Element) -> list[Element]:
    """Return the failover IPs in a resource. A placeholder for an instance without addresses stands for its own address."""
    if resource.tag == "primitive" and agent_of(resource) == PLACEHOLDER_AGENT:
        return [resource]
    return [each for each in resource.iter("primitive") if agent_of(each) == FAILOVER_IP]


def identity_of(address: Element) -> str:
    """Return what two versions of an address have in common: the IP, or the id of a placeholder."""
    return parameters_of(address).get("ip") or id_of(address)


def stickiness_of(resource: Element) -> str:
    return next((pair.get("value", "") for pair in resource.iterfind(STICKINESS_PATH)), "")


def recognise_earlier_import(present: Configuration, declared: Configuration) -> frozenset[str]:
    """Return the ids of the objects in `present` that an import has made. `declared` holds the objects of the new import."""
    return frozenset(_Recogniser(present, declared).ids())


class _Recogniser:
    def __init__(self, present: Configuration, declared: Configuration) -> None:
        self._resources = {id_of(each): each for each in present.section("resources").iter("primitive", "group", "clone")}
        self._constraints = {item.ident: item.element for item in present.constraints()}
        self._constraints_on: dict[str, list[Element]] = {}
        for constraint in self._constraints.values():
            for name in referenced_resource_ids(constraint):
                self._constraints_on.setdefault(name, []).append(constraint)
        alerts = present.configuration.iterfind("alerts/alert")
        self._alerts = [each for each in alerts if each.get("path", "").endswith(_OLD_NOTIFY_ALERT)]
        self._declared = {id_of(top): addresses_in(top) for top in declared.section("resources") if addresses_in(top)}
        self._declared_ids_by_ip = {identity_of(each): id_of(each) for found in self._declared.values() for each in found}
        ranked = [*self._constraints, *(item.ident for item in declared.constraints())]
        self._hosts = {name.partition("-priority-on-")[2] for name in ranked}

    def ids(self) -> Iterator[str]:
        for name, resource in self._resources.items():
            # The user may have put an imported address into a group, and other resources into an imported group.
            addresses = [each for each in addresses_in(resource) if each is resource or re.search(r"-\d+$", id_of(each))]
            if addresses and resource.tag != "clone" and self._is_service(resource, addresses):
                yield name
                yield from map(id_of, addresses)
                yield from self._alerts_of(addresses)
                yield from self._constraints_and_helpers(resource)

    def _is_service(self, resource: Element, addresses: list[Element]) -> bool:
        """Return True if an import has made the resource for a vrrp_instance or a vrrp_sync_group."""
        name = id_of(resource)
        if name in self._declared or any(self._alerts_of(addresses)):
            return True
        if any(
            re.fullmatch(rf"{re.escape(name)}-\d+", self._declared_ids_by_ip.get(identity_of(each), "")) for each in addresses
        ):
            return outermost_container(resource) is resource
        has_same_ip = any(identity_of(each) in self._declared_ids_by_ip for each in addresses)
        stickiness = stickiness_of(resource)
        is_sticky = stickiness in [str(total // len(addresses)) for total in (scores.TIE_STICKINESS, scores.NOPREEMPT_STICKINESS)]
        for constraint in self._own_constraints(resource):
            suffix = id_of(constraint).removeprefix(name)
            if re.fullmatch(r"-priority(-on-.+)?", suffix) and (is_sticky or has_same_ip):
                return True
            if suffix == "-at-home" and constraint.get("score") in _OLD_HOME_SCORES:
                return True
        return False

    def _own_constraints(self, resource: Element) -> list[Element]:
        """Return the constraints on the resource. Those on a new member of a group pass to the group."""
        names = dict.fromkeys(map(id_of, (resource, outermost_container(resource))))
        return [constraint for name in names for constraint in self._constraints_on.get(name, ())]

    def _alerts_of(self, addresses: list[Element]) -> Iterator[str]:
        """Yield the alerts with which release 0.6.0 ran the notify scripts of these addresses."""
        for alert in self._alerts:
            values = {pair.get("name", ""): pair.get("value", "") for pair in alert.iterfind("instance_attributes/nvpair")}
            has_owner = "instance" in values or "group" in values
            if has_owner and id_of(alert).endswith("-notify") and values.get("resource", "") in map(id_of, addresses):
                yield id_of(alert)

    def _constraints_and_helpers(self, service: Element) -> Iterator[str]:
        """Yield the constraints of a service, and the checks and notify resources that they name."""
        for constraint in self._own_constraints(service):
            name = id_of(constraint)
            suffix = name.removeprefix(id_of(service))
            if self._is_placement(suffix) or self._is_old_sync_group(constraint):
                yield name
            found = re.fullmatch(r"-(?:starts-after|stops-after|where)-(.+)", suffix)
            # `crm cluster init --check` and the script followed-ip use `where` too, but add an order.
            if found and f"{id_of(service)}-after-{found[1]}" not in self._constraints:
                helper = list(self._helper(found[1]))
                yield from (name, *helper) if helper else ()

    def _is_placement(self, suffix: str) -> bool:
        is_ban = suffix.startswith("-not-on-") and suffix.removeprefix("-not-on-") in self._hosts
        return is_ban or bool(re.fullmatch(r"-(priority(-on-.+)?|by-.+|preemption|at-home)", suffix))

    def _is_old_sync_group(self, constraint: Element) -> bool:
        """Return True if the constraint is the colocation that release 0.6.0 made of a vrrp_sync_group."""
        if constraint.tag != "rsc_colocation" or not id_of(constraint).endswith("-together"):
            return False
        members = map(self._resources.get, referenced_resource_ids(constraint))
        return all(each is not None and addresses_in(each) for each in members)

    def _helper(self, name: str) -> Iterator[str]:
        """Yield a check or a notify resource with its clone and their constraints, or nothing if `name` is something else."""
        primitive = self._resources.get(name)
        if primitive is None or primitive.tag != "primitive" or agent_of(primitive) not in (HEALTH_CHECK_AGENT, NOTIFY_AGENT):
            return
        clone = id_of(outermost_container(primitive))
        yield from (name, clone)
        for each in map(id_of, self._constraints_on.get(clone, ())):
            if each == f"{name}-stops-first" or each.startswith(f"{name}-clone-not-on-"):
                yield each
