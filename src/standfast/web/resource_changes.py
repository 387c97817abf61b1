"""Turns the submitted form of a resource into changes of its configuration.

A stored secret is never sent to the browser, so a field that still holds what the page has shown means "unchanged".
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, NamedTuple

from standfast.base.durations import parse_duration_ms
from standfast.base.report import Refused, error
from standfast.base.secret_values import SECRET_MASK
from standfast.crm_language import configuration_edit
from standfast.crm_language.resource_settings import MEMBERS_KEY, META_KEY_PREFIX, ResourceSettings, Setting
from standfast.shell.editing.configuration_attributes import (
    INSTANCE_ATTRIBUTES_TAG,
    remove_attribute,
    require_resource,
    set_attribute,
    unused_xml_id,
)
from standfast.shell.editing.configure_session import group_definition

if TYPE_CHECKING:
    from lxml.etree import _Element as Element

    from standfast.crm_language.configuration import Configuration


SHOWN_FIELD_PREFIX = "was:"
"""A hidden field with this prefix holds what the form has shown, so that it changes only what the user has changed."""


class SettingChange(NamedTuple):
    """A new value for a setting. An empty value removes the setting."""

    setting: Setting
    value: str


def edited_values(form: Mapping[str, str], settings: ResourceSettings) -> dict[str, str]:
    """Return the values that the user has changed in the submitted `form`, by the key of their setting."""
    keys = (each.key for each in settings.settings if not each.locked and each.key in form)
    return {key: form[key] for key in keys if form[key] != form.get(SHOWN_FIELD_PREFIX + key, "")}


def changes_in_form(settings: ResourceSettings, form: Mapping[str, str]) -> list[SettingChange]:
    """Return what the submitted `form` changes.

    Raise Refused if it changes nothing, has an unusable value, or would overwrite somebody else's newer value.
    """
    edited = edited_values(form, settings)
    changes = [SettingChange(each, edited[each.key].strip()) for each in settings.settings if each.key in edited]
    for setting, _ in changes:
        if setting.shown != form.get(SHOWN_FIELD_PREFIX + setting.key, ""):
            what = f"somebody has changed {setting.name} of {settings.resource} since this form was opened"
            raise Refused(error("web.outdated", what, f"it is now {setting.shown or 'not set'}", "preview again to overwrite it"))
    if not changes:
        raise Refused(error("web.unchanged", "nothing was changed"))
    for setting, value in changes:
        if SECRET_MASK in value:
            what = f"the new value of {setting.name} still contains {SECRET_MASK}"
            raise Refused(error("web.hidden-value", what, "the page never shows a password", "type the whole value"))
        if not value.isprintable():
            raise Refused(error("web.value", f"the new value of {setting.name} contains a control character"))
        if setting.operation and value and parse_duration_ms(value) is None:
            raise Refused(error("web.value", f"{setting.name}={value} of {setting.operation} is not a time", "", "30s, or 2min"))
    return changes


def changed_configuration(before: Configuration, resource: str, changes: Sequence[SettingChange]) -> Configuration:
    """Return a copy of the configuration with the changes made in `resource`. Raise Refused if that is impossible."""
    after = before.copy()
    element = require_resource(after, resource)
    _set_values(after, element, [each for each in changes if each.setting.key != MEMBERS_KEY])
    members = next((each.value for each in changes if each.setting.key == MEMBERS_KEY), None)
    if members is None:
        return after
    definition = group_definition(after, resource, members.split())
    return configuration_edit.load(after, [definition], configuration_edit.LoadMethod.UPDATE)[0]


def _set_values(configuration: Configuration, primitive: Element, changes: Sequence[SettingChange]) -> None:
    operations = {f"op:{op.get('id')}": op for op in primitive.iterfind("operations/op")}
    for setting, value in changes:
        if not setting.operation:
            tag = "meta_attributes" if setting.key.startswith(META_KEY_PREFIX) else INSTANCE_ATTRIBUTES_TAG
            if value:
                set_attribute(configuration, primitive, tag, setting.name, value)
            else:
                remove_attribute(primitive, tag, setting.name)
            continue
        key = setting.key.removesuffix(f":{setting.name}")
        if key not in operations:
            operations[key] = _add_operation(configuration, primitive, setting.operation)
        if value:
            operations[key].set(setting.name, value)
        else:
            operations[key].attrib.pop(setting.name, "")
    if any(op.get("interval") is None for op in operations.values()):
        raise Refused(error("web.value", "a monitor needs an interval", "", "to remove a monitor, use crm configure edit"))


def _add_operation(configuration: Configuration, primitive: Element, name: str) -> Element:
    if (operations := primitive.find("operations")) is None:
        operations = primitive.makeelement("operations")
        primitive.append(operations)
    op = operations.makeelement("op", {"id": unused_xml_id(configuration, f"{primitive.get('id')}-{name}"), "name": name})
    if name != "monitor":
        op.set("interval", "0s")
    operations.append(op)
    return op
