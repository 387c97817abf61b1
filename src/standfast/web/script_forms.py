"""Offers the ready-made cluster scripts as forms. A filled form becomes definitions, which are previewed like typed ones."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence

from standfast.base.report import Refused
from standfast.crm_language.cluster_script import Script, ScriptParameter
from standfast.crm_language.script_addresses import ADDRESS_SCRIPT, FailoverAddress
from standfast.web.detail_html import render_reports
from standfast.web.page_frame import Html, PageVisitor, button_link, button_row, element, form, page_url

FIRST_SCRIPT = "service"
"""The script that most users need, which is listed first."""


def script_list(scripts: Sequence[Script]) -> Html:
    cards = [
        element("li", element("a", each.name, href=page_url("configure", each.name)), element("p", _capitalized(each.shortdesc)))
        for each in sorted(scripts, key=lambda each: (each.name != FIRST_SCRIPT, each.category, each.name))
    ]
    return element("section", element("h1", "Add a service"), element("ul", *cards, class_="scripts"))


def script_form_page(
    visitor: PageVisitor,
    script: Script,
    addresses: Sequence[FailoverAddress],
    values: Mapping[str, str],
    refused: Refused | None = None,
) -> Html:
    """Render the form of a script with the `values` that the user has entered, and the reason why they were `refused`."""
    fields = [_field(each.name, each, values, is_required=each.is_required) for each in script.parameters if not each.is_advanced]
    for part in script.parts:
        if not part.name:
            continue
        legend = _capitalized(part.script.shortdesc) + ("" if part.is_required else " (optional)")
        is_required = part.is_required
        note = None
        if part.script.name == ADDRESS_SCRIPT and addresses:
            note = element("p", _address_note(addresses))
            is_required = len(addresses) > 1
        inner = [
            _field(f"{part.name}:{each.name}", each, values, is_required=is_required and each.is_required)
            for each in part.parameters
            if not each.is_advanced and each.name not in dict(part.defaults)
        ]
        fields.append(element("fieldset", element("legend", legend), note, *inner))
    buttons = button_row(element("button", "Preview …"), button_link("Cancel", "/configure"))
    return element(
        "section",
        element("h1", _capitalized(script.shortdesc)),
        *(element("p", paragraph) for paragraph in script.longdesc.split("\n\n")),
        element("div", render_reports(refused.reports), role="alert") if refused is not None else None,
        form(visitor, page_url("configure", script.name), *fields, buttons, class_="script"),
    )


def _address_note(addresses: Sequence[FailoverAddress]) -> str:
    listed = ", ".join(f"{each.ip} ({each.id})" for each in addresses)
    if len(addresses) == 1:
        return f"Leave these fields empty to use {listed}."
    return f"Enter a new address, or one of these: {listed}."


def _field(name: str, parameter: ScriptParameter, values: Mapping[str, str], *, is_required: bool) -> Html:
    # A default that depends on other parameters is filled in when the form is submitted.
    default = "" if parameter.value is None or "{{" in parameter.value else parameter.value
    value = values.get(name, default)
    common = {"id": f"field-{name}", "name": name, "aria_describedby": f"about-{name}"}
    if choices := ("false", "true") if parameter.type == "boolean" else parameter.values:
        control = element("select", *(element("option", each, selected=each == value) for each in choices), **common)
    else:
        kind = "password" if parameter.name == "password" else "text"
        hint = _derived_default_hint(parameter)
        control = element(
            "input", type=kind, value=value, placeholder=hint, required=is_required, autocapitalize="none", **common
        )
    about = _capitalized(parameter.shortdesc) + (f". Example: {parameter.example}" if parameter.example else "")
    label = element("label", parameter.name + (" (required)" if is_required else ""), for_=common["id"])
    return element("div", label, control, element("p", about, id=common["aria_describedby"], class_="aside"))


def _derived_default_hint(parameter: ScriptParameter) -> str | None:
    """Return a default that depends on other fields, with their names in capitals. Return None for any other default."""
    hint, count = re.subn(r"\{\{([\w-]+)\}\}", lambda match: match[1].upper(), parameter.value or "")
    return hint if count else None


def _capitalized(text: str) -> str:
    return text[:1].upper() + text[1:]
