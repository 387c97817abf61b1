"""Lets a cluster script use a failover IP that the cluster already has, instead of creating one.

The user names the address with `ip=` or `virtual-ip:id=`. If the cluster has only one, it need not be named. The resource of an
adopted address is never redefined, and never taken out of its group.
"""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Mapping
from dataclasses import replace
from typing import NamedTuple

from standfast.base.agent_names import ADDRESS_AGENTS
from standfast.base.primitive_settings import agent_of, parameters_of
from standfast.base.report import Refused, Report, Severity, error, warning
from standfast.crm_language.cluster_script import IncludedScript, Script, ScriptParameter, expand_placeholders
from standfast.crm_language.configuration import Configuration, outermost_container, referenced_resource_ids
from standfast.crm_language.script_actions import ScriptStep, expand_script_steps, resolve_parameter_names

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
    """The steps of a script, and what the user should know about the address that they use."""

    steps: tuple[ScriptStep, ...]
    reports: tuple[Report, ...] = ()


def failover_addresses(configuration: Configuration) -> list[FailoverAddress]:
    """Return the addresses that run on one node at a time."""
    found = []
    for primitive in configuration.configuration.iterfind("resources//primitive"):
        top = outermost_container(primitive)
        if agent_of(primitive)[2] in ADDRESS_AGENTS and top.tag in ("primitive", "group"):
            parameters = parameters_of(primitive)
            ip = _canonical_ip(parameters.get("ip") or parameters.get("ipv6addr", ""))
            found.append(FailoverAddress(primitive.get("id", ""), ip, parameters, "" if top is primitive else top.get("id", "")))
    return found


def plan_script(script: Script, parameter_values: Mapping[str, str], configuration: Configuration | None) -> ScriptPlan:
    """Expand a script for the cluster with this configuration, which is None if it is unknown. May raise Refused."""
    part = next((each for each in script.parts if each.name and each.script.name == ADDRESS_SCRIPT), None)
    if part is None or configuration is None:
        return ScriptPlan(expand_script_steps(script, parameter_values))
    named = resolve_parameter_names(script, parameter_values, [])
    prefix = f"{part.name}:"
    wanted = {name.removeprefix(prefix): value for name, value in named.items() if name.startswith(prefix)}
    default_id = expand_placeholders(dict(part.defaults).get("id", ""), named)
    address = _address_to_adopt(part, wanted, default_id, failover_addresses(configuration))
    if address is None:
        return ScriptPlan(expand_script_steps(script, parameter_values))

    if address.id != wanted.get("id", default_id) or "ip" not in wanted:  # Otherwise, this very command may have created it.
        script = replace(script, parameters=(*script.parameters, _ADOPTED))
    without_actions = replace(part, script=replace(part.script, actions=()))
    script = replace(script, parts=tuple(without_actions if each is part else each for each in script.parts))
    steps = expand_script_steps(script, {**parameter_values, f"{prefix}id": address.id, f"{prefix}ip": address.ip})
    reports = [Report("script.adopted", Severity.INFO, f"using the failover IP {address.id} ({address.ip})")]
    if prerequisite := _new_prerequisite("\n".join(step.text for step in steps), address, configuration):
        what = f"{address.id} will be down whenever {prerequisite} is, and until that has started"
        if not wanted and _is_in_use(address, configuration):
            remedy = f"give a new address with ip=, or share this one with ip={address.ip}"
            raise Refused(error("script.address-in-use", f"{address.id} already has a service", what, remedy))
        reports.append(warning("script.address-waits", what))
    return ScriptPlan(tuple(_leaving_address_in_its_group(step, address) for step in steps), tuple(reports))


def _address_to_adopt(
    part: IncludedScript, wanted: Mapping[str, str], default_id: str, addresses: list[FailoverAddress]
) -> FailoverAddress | None:
    """Return the address that has all the `wanted` parameters, or None. Raise Refused if several could be meant."""
    if not wanted and not part.is_required:
        return None
    if "ip" in wanted:
        wanted = {**wanted, "ip": _canonical_ip(wanted["ip"])}
    fitting = [each for each in addresses if wanted.items() <= {**each.parameters, "id": each.id, "ip": each.ip}.items()]
    fitting = [each for each in fitting if each.id == default_id] or fitting
    if len(fitting) > 1:
        choices = " or ".join(f"ip={each.ip}" for each in fitting[:3])
        why = f"the cluster has {len(fitting)} failover IPs"
        raise Refused(error("script.missing", f"{part.name}:ip is missing", why, f"a new address, or one of them: {choices}"))
    return fitting[0] if fitting else None


def _new_prerequisite(text: str, address: FailoverAddress, configuration: Configuration) -> str:
    """Return a new resource without which the statements in `text` do not let the address run, or ""."""
    needed: list[str] = re.findall(rf"^colocation \S+ inf: {re.escape(address.id)} ([\w.-]+)", text, re.MULTILINE)
    for members in map(_members, _GROUP_STATEMENT.finditer(text)):
        if address.id in members:
            needed += members[: members.index(address.id)]
    return next((name for name in reversed(needed) if configuration.find(name) is None), "")


def _is_in_use(address: FailoverAddress, configuration: Configuration) -> bool:
    colocations = configuration.configuration.iterfind("constraints/rsc_colocation")
    return bool(address.group) or any(address.id in referenced_resource_ids(each) for each in colocations)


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
