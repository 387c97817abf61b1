"""Lets a cluster script use a failover IP that the cluster already has, instead of creating one.

The user names the address with `ip=` or `virtual-ip:id=`. If the cluster has only one, it need not be named. The resource of an
adopted address is never redefined, and never taken out of its group.
"""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from typing import NamedTuple

from lxml import etree

from standfast.base.agent_names import ADDRESS_AGENTS
from standfast.base.primitive_settings import agent_of, parameters_of
from standfast.base.report import Refused, Report, Severity, error, warning
from standfast.crm_language.cluster_script import IncludedScript, Script, ScriptParameter, expand_placeholders
from standfast.crm_language.configuration import Configuration, outermost_container, referenced_resource_ids
from standfast.crm_language.script_actions import ScriptStep, expand_script_steps, resolve_parameter_names
from standfast.crm_language.statement_parser import Definition

ADDRESS_SCRIPT = "virtual-ip"
_ADOPTED = ScriptParameter("adopted-address", value="true")
"""Lets a script test, with {{#adopted-address}}, whether its address may already be serving clients."""
_GROUP_STATEMENT = re.compile(r"^group (\S+)((?:\\\n|[\w. \t-])+)$", re.MULTILINE)
"""Matches a group without attributes, and captures its id and its members."""


class FailoverAddress(NamedTuple):
    """A configured failover IP. `group` is the id of its group, or ""."""

    id: str
    ip: str
    parameters: Mapping[str, str]
    group: str


class ScriptPlan(NamedTuple):
    """The steps of a script, and what the user should know about the script and its address."""

    steps: tuple[ScriptStep, ...]
    reports: tuple[Report, ...] = ()


def failover_addresses(configuration: Configuration) -> list[FailoverAddress]:
    """Return the addresses that run on one node at a time."""
    found = []
    for primitive in configuration.configuration.iterfind("resources//primitive"):
        top = outermost_container(primitive)
        if agent_of(primitive)[2] in ADDRESS_AGENTS and top.tag in ("primitive", "group"):
            found.append(_address_of(primitive, "" if top is primitive else top.get("id", "")))
    return found


def _address_of(primitive: etree._Element, group: str) -> FailoverAddress:
    parameters = parameters_of(primitive)
    ip = _canonical_ip(parameters.get("ip") or parameters.get("ipv6addr", ""))
    return FailoverAddress(primitive.get("id", ""), ip, parameters, group)


class AddressBook:
    """The failover IPs that a script may use: those of a cluster, and those that a declared text has defined so far."""

    def __init__(self) -> None:
        self.object_ids: set[str] = set()
        self._by_id: dict[str, FailoverAddress] = {}
        self._ids_by_ip: dict[str, dict[str, None]] = {}
        self._colocated: set[str] = set()
        self._declared: dict[str, None] = {}
        self._above: dict[str, None] = {}

    @classmethod
    def of(cls, configuration: Configuration) -> AddressBook:
        book = cls()
        book.object_ids |= {item.ident for item in configuration.objects() if item.keyword != "node"}
        for address in failover_addresses(configuration):
            book._put(address)
        for colocation in configuration.configuration.iterfind("constraints/rsc_colocation"):
            book._colocated.update(referenced_resource_ids(colocation))
        return book

    def add(self, definitions: Sequence[Definition]) -> None:
        for each in definitions:
            self.object_ids.add(each.ident)
            if each.keyword == "primitive" and each.element.get("type") in ADDRESS_AGENTS:
                earlier = self._by_id.get(each.ident)
                address = _address_of(each.element, earlier.group if earlier else "")
                if address.ip:  # Otherwise, the statement amends an address that a script line makes.
                    self._put(address)
                    self._declared[each.ident] = None
            elif each.keyword == "colocation":
                self._colocated.update(referenced_resource_ids(each.element))
        for each in definitions:
            for name in (member.get("id", "") for member in each.element.iter("member")):
                if name in self._by_id and each.keyword == "group":
                    self._put(self._by_id[name]._replace(group=each.ident))
                else:
                    self._by_id.pop(name, None)  # A cloned address is no failover IP.

    def mark_as_above(self, definitions: Sequence[Definition]) -> None:
        """Prefer the addresses among these added definitions, if a script names none."""
        self._above |= dict.fromkeys(each.ident for each in definitions if each.ident in self._by_id)

    def candidates(self, wanted: Mapping[str, str]) -> list[FailoverAddress]:
        """Return the addresses that may have the `wanted` parameters."""
        names: Iterable[str]
        if "id" in wanted:
            names = (wanted["id"],)
        elif "ip" in wanted:
            names = self._ids_by_ip.get(wanted["ip"], ())
        else:
            names = self._above or self._declared or self._by_id
        return [self._by_id[name] for name in names if name in self._by_id]

    def is_in_use(self, address: FailoverAddress) -> bool:
        return bool(address.group) or address.id in self._colocated

    def _put(self, address: FailoverAddress) -> None:
        self._by_id[address.id] = address
        self._ids_by_ip.setdefault(address.ip, {})[address.id] = None


def plan_script(script: Script, parameter_values: Mapping[str, str], configuration: Configuration | None) -> ScriptPlan:
    """Expand a script for the cluster with this configuration, which is None if it is unknown. May raise Refused."""
    return plan_script_with(script, parameter_values, AddressBook() if configuration is None else AddressBook.of(configuration))


def plan_script_with(script: Script, parameter_values: Mapping[str, str], book: AddressBook) -> ScriptPlan:
    """Expand a script, and let it use a fitting address of `book`. May raise Refused."""
    part = next((each for each in script.parts if each.name and each.script.name == ADDRESS_SCRIPT), None)
    if part is not None or script.name == ADDRESS_SCRIPT:
        parameter_values = _with_prefix_split_off(parameter_values, f"{part.name}:" if part else "")
    if part is None:
        return ScriptPlan(expand_script_steps(script, parameter_values), script.warnings)
    named = resolve_parameter_names(script, parameter_values, [])
    prefix = f"{part.name}:"
    wanted = {name.removeprefix(prefix): value for name, value in named.items() if name.startswith(prefix)}
    default_id = expand_placeholders(dict(part.defaults).get("id", ""), named)
    address = _address_to_adopt(part, wanted, default_id, book)
    if address is None:
        return ScriptPlan(expand_script_steps(script, parameter_values), script.warnings)

    if address.id != wanted.get("id", default_id) or "ip" not in wanted:  # Otherwise, this very command may have created it.
        script = replace(script, parameters=(*script.parameters, _ADOPTED))
    without_actions = replace(part, script=replace(part.script, actions=()))
    script = replace(script, parts=tuple(without_actions if each is part else each for each in script.parts))
    steps = expand_script_steps(script, {**parameter_values, f"{prefix}id": address.id, f"{prefix}ip": address.ip})
    reports = [*script.warnings, Report("script.adopted", Severity.INFO, f"using the failover IP {address.id} ({address.ip})")]
    if prerequisite := _new_prerequisite("\n".join(step.text for step in steps), address, book):
        what = f"{address.id} will be down whenever {prerequisite} is, and until that has started"
        if not wanted and book.is_in_use(address):
            remedy = f"give a new address with ip=, or share this one with ip={address.ip}"
            raise Refused(error("script.address-in-use", f"{address.id} already has a service", what, remedy))
        reports.append(warning("script.address-waits", what))
    return ScriptPlan(tuple(_leaving_address_in_its_group(step, address) for step in steps), tuple(reports))


def _with_prefix_split_off(parameter_values: Mapping[str, str], include_prefix: str) -> dict[str, str]:
    """Turn `ip=ADDRESS/PREFIX`, as `crm cluster init --vip` takes it, into `ip` and `cidr_netmask`."""
    values = dict(parameter_values)
    for name in {"ip", f"{include_prefix}ip"} & values.keys():
        values[name], has_prefix, length = values[name].partition("/")
        if not has_prefix:
            continue
        if any(values.get(each, length) != length for each in ("cidr_netmask", f"{include_prefix}cidr_netmask")):
            raise Refused(error("script.value", f"ip={parameter_values[name]} contradicts cidr_netmask", "", "give one of them"))
        values[f"{include_prefix}cidr_netmask"] = length
    return values


def _address_to_adopt(
    part: IncludedScript, wanted: Mapping[str, str], default_id: str, book: AddressBook
) -> FailoverAddress | None:
    """Return the address that has all the `wanted` parameters, or None. Raise Refused if several could be meant."""
    if not wanted and not part.is_required:
        return None
    if "ip" in wanted:
        wanted = {**wanted, "ip": _canonical_ip(wanted["ip"])}
    addresses = book.candidates(wanted)
    fitting = [each for each in addresses if wanted.items() <= {**each.parameters, "id": each.id, "ip": each.ip}.items()]
    fitting = [each for each in fitting if each.id == default_id] or fitting
    if len(fitting) > 1:
        choices = " or ".join(f"ip={each.ip}" for each in fitting[:3])
        why = f"the cluster has {len(fitting)} failover IPs"
        raise Refused(error("script.missing", f"{part.name}:ip is missing", why, f"a new address, or one of them: {choices}"))
    return fitting[0] if fitting else None


def _new_prerequisite(text: str, address: FailoverAddress, book: AddressBook) -> str:
    """Return a new resource without which the statements in `text` do not let the address run, or ""."""
    needed: list[str] = re.findall(rf"^colocation \S+ inf: {re.escape(address.id)} ([\w.-]+)", text, re.MULTILINE)
    for members in map(_members, _GROUP_STATEMENT.finditer(text)):
        if address.id in members:
            needed += members[: members.index(address.id)]
    return next((name for name in reversed(needed) if name not in book.object_ids), "")


def _leaving_address_in_its_group(step: ScriptStep, address: FailoverAddress) -> ScriptStep:
    """If the address is in another group than the step's, express its place in the step's group with constraints."""

    def rewrite(group: re.Match[str]) -> str:
        name, members = group[1], _members(group)
        if address.id not in members or address.group in ("", name):
            return group[0]
        place = members.index(address.id)
        earlier, later = members[:place], members[place + 1 :]
        lines = [f"group {name} {' '.join(earlier + later)}", f"colocation {name}-with-{address.id} inf: {name} {address.id}"]
        if earlier:
            lines.append(f"order {earlier[-1]}-before-{address.id} Mandatory: {earlier[-1]} {address.id}")
        if later:
            lines.append(f"order {later[0]}-after-{address.id} Mandatory: {address.id} {later[0]}")
        return "\n".join(lines)

    return replace(step, text=_GROUP_STATEMENT.sub(rewrite, step.text)) if step.kind == "cib" else step


def _members(group: re.Match[str]) -> list[str]:
    return group[2].replace("\\", " ").split()


def _canonical_ip(text: str) -> str:
    try:
        return str(ipaddress.ip_address(text))
    except ValueError:
        return text
