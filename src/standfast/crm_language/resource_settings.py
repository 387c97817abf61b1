"""The settings of a resource that the web page offers for editing: its agent's parameters, and the times of its operations.

The agent's metadata decides which settings exist. Their secrets are masked.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING, NamedTuple

from standfast.base.nvpair_sets import possible_values
from standfast.base.primitive_settings import parameters_of
from standfast.base.secret_values import SECRET_FILE_PLACEHOLDER, SECRET_MASK, is_secret_name, masked_value
from standfast.executor.agent_metadata import Action, AgentMetadata, Parameter

if TYPE_CHECKING:
    from lxml.etree import _Element as Element


_OFFERED_OPERATIONS = ("start", "stop", "monitor")
"""These operations are offered even if they are not configured, provided that the agent advertises them."""

MEMBERS_KEY, META_KEY_PREFIX = "members", "meta:"
_CLONE_SETTINGS = {
    "clone-max": ("How many instances run in the cluster", "one for each node", ()),
    "clone-node-max": ("How many instances run on one node", "1", ()),
    "interleave": ("Whether an instance waits only for the other clones' instances on its own node", "false", ("true", "false")),
}
"""The description, the default and the choices of each meta attribute that a clone's form offers."""


class Setting(NamedTuple):
    """One field of the form.

    - `key` is the field's name. `shown` is its value, with secrets masked, or "" if it is not set.
    - `hint` says what applies while the field is empty.
    - `operation` is the title of the operation that the setting belongs to, or "" for a parameter.
    - `locked` says why the form cannot change the setting, if it cannot.
    """

    key: str
    name: str
    shown: str
    about: str = ""
    hint: str = ""
    choices: tuple[str, ...] = ()
    is_required: bool = False
    is_secret: bool = False
    operation: str = ""
    locked: str = ""


class ResourceSettings(NamedTuple):
    """The form's content for `resource`. `about` is its agent's description."""

    resource: str
    agent: str
    about: str
    settings: tuple[Setting, ...]


def settings_of_container(container: Element) -> ResourceSettings:
    """Return the settings of a group, which are its members, or those of a clone, which say how many instances it has."""
    name = container.get("id", "")
    if container.tag == "group":
        members = " ".join(each.get("id", "") for each in container.iterchildren("primitive"))
        about = "They start in this order, on one node, and stop in the reverse order. A removed member stays configured."
        return ResourceSettings(name, "group", "", (Setting(MEMBERS_KEY, "members", members, about, is_required=True),))
    values = possible_values(container.iterchildren("meta_attributes"))
    settings = (
        Setting(META_KEY_PREFIX + key, key, values.get(key, ""), about, f"default: {default}", choices)
        for key, (about, default, choices) in _CLONE_SETTINGS.items()
    )
    return ResourceSettings(name, "clone", "", tuple(settings))


def settings_of(primitive: Element, merged: Element, agent: str, metadata: AgentMetadata) -> ResourceSettings:
    """Return the settings of `primitive`. `merged` is the same primitive with what it inherits from its template."""
    declared = {each.name: each for each in metadata.parameters}
    inherited = parameters_of(merged)
    parameters = [
        _parameter_setting(primitive, parameter, inherited.get(parameter.name))
        for parameter in (declared | {name: Parameter(name) for name in inherited if name not in declared}).values()
        if not parameter.deprecated or parameter.name in inherited
    ]
    settings = (*parameters, *_operation_settings(primitive, merged, metadata))
    return ResourceSettings(primitive.get("id", ""), agent, metadata.shortdesc, settings)


def _parameter_setting(primitive: Element, parameter: Parameter, inherited: str | None) -> Setting:
    name = parameter.name
    value = possible_values(primitive.iterchildren("instance_attributes")).get(name, "")
    hint = f"default: {parameter.default}" if parameter.default else ""
    if inherited and not value:
        hint = f"from the template: {masked_value(name, inherited)}"
    return Setting(
        f"param:{name}",
        name,
        SECRET_MASK if value == SECRET_FILE_PLACEHOLDER else masked_value(name, value),
        parameter.shortdesc or parameter.longdesc,
        hint,
        ("true", "false") if parameter.type == "boolean" else parameter.values,
        parameter.required,
        is_secret_name(name),
        locked=_why_locked(primitive, name, value),
    )


def _why_locked(primitive: Element, name: str, value: str) -> str:
    if value == SECRET_FILE_PLACEHOLDER:
        return "This is a secret. Change it with cibsecret."
    sets = primitive.findall("instance_attributes")
    if any(each.get("id-ref") or each.find("nvpair[@id-ref]") is not None for each in sets):
        return "The resource shares parameters with another one. Change them with crm configure edit."
    if any(pair.get("name") == name for each in sets if each.find("rule") is not None for pair in each.iterfind("nvpair")):
        return "This value depends on a rule. Change it with crm configure edit."
    if value and value.splitlines() != [value]:
        return "This value has several lines. Change it with crm configure edit."
    return ""


def _operation_settings(primitive: Element, merged: Element, metadata: AgentMetadata) -> Iterator[Setting]:
    for op in primitive.iterfind("operations/op"):
        name = op.get("name", "")
        title = f"{name} role={op.get('role')}" if op.get("role") else name
        yield from _times_of_operation(f"op:{op.get('id')}", title, metadata.action(name) or Action(name), dict(op.items()))
    if primitive.find("operations[@id-ref]") is not None:
        return
    configured = {op.get("name") for op in merged.iterfind("operations/op")}
    for name in _OFFERED_OPERATIONS:
        if name not in configured and (advised := metadata.action(name)):
            yield from _times_of_operation(f"new:{name}", name, advised, {})


def _times_of_operation(key: str, title: str, advised: Action, values: Mapping[str, str]) -> Iterator[Setting]:
    for name, advice in (("interval", advised.interval), ("timeout", advised.timeout)):
        if name == "timeout" or advised.name == "monitor":
            yield Setting(f"{key}:{name}", name, values.get(name, ""), hint=advice and f"advised: {advice}", operation=title)
