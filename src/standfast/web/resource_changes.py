"""Turns the submitted form of a resource into changes of its configuration.

A stored secret is never sent to the browser, so a field that still holds what the page has shown means "unchanged".
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, NamedTuple

from standfast.base.durations import parse_duration_ms
from standfast.base.report import Refused, error
from standfast.base.secret_values import SECRET_MASK, masked_value
from standfast.crm_language.format_objects import format_name_value
from standfast.crm_language.resource_settings import ResourceSettings, Setting
from standfast.shell.editing.configuration_attributes import (
    INSTANCE_ATTRIBUTES_TAG,
    remove_attribute,
    set_attribute,
    unused_xml_id,
)

if TYPE_CHECKING:
    from lxml.etree import _Element as Element

    from standfast.crm_language.configuration import Configuration


class SettingChange(NamedTuple):
    """A new value for a setting. An empty value removes the setting."""

    setting: Setting
    value: str

    def line(self) -> str:
        """Describe the change, with the value in crm syntax and its secrets masked."""
        owner = f"op {self.setting.operation}" if self.setting.operation else "params"
        if not self.value:
            return f"{owner} {self.setting.name} is removed"
        return f"{owner} {format_name_value(self.setting.name, masked_value(self.setting.name, self.value))}"


def changes_in_form(settings: ResourceSettings, form: Mapping[str, str]) -> list[SettingChange]:
    """Return what the submitted `form` changes. Raise Refused if it is outdated, changes nothing, or has an unusable value."""
    if form.get("digest") != settings.digest:
        what = f"somebody has changed {settings.resource} since this form was opened"
        raise Refused(error("web.outdated", what, "the form now shows the current values", "make your change again"))
    edited = (each for each in settings.settings if not each.locked and form.get(each.key, each.shown) != each.shown)
    changes = [SettingChange(each, form[each.key].strip()) for each in edited]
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


def apply_changes(configuration: Configuration, primitive: Element, changes: Sequence[SettingChange]) -> None:
    """Make the changes in `primitive`, which is part of `configuration`. Raise Refused if a monitor would lack its interval."""
    operations = {f"op:{op.get('id')}": op for op in primitive.iterfind("operations/op")}
    for setting, value in changes:
        if not setting.operation:
            if value:
                set_attribute(configuration, primitive, INSTANCE_ATTRIBUTES_TAG, setting.name, value)
            else:
                remove_attribute(primitive, INSTANCE_ATTRIBUTES_TAG, setting.name)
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
