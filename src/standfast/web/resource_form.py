"""Renders the form that changes a resource (crm_language/resource_settings.py)."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from itertools import groupby

from standfast.base.report import Refused
from standfast.crm_language.resource_settings import ResourceSettings, Setting
from standfast.web.detail_html import render_reports
from standfast.web.page_frame import Attribute, Html, PageVisitor, button_link, button_row, element, form, page_url, side_note
from standfast.web.resource_changes import SHOWN_FIELD_PREFIX, edited_values

UNFOLDED_PARAMETERS_MAX = 6
"""If an agent has more parameters than this, the form folds away those that are neither set nor required."""


def resource_form_page(
    visitor: PageVisitor, settings: ResourceSettings, submitted: Mapping[str, str], refused: Refused | None = None
) -> Html:
    """Render the form with the values that the user has changed in the `submitted` one, and why they were `refused`."""
    typed = edited_values(submitted, settings)
    parameters = [each for each in settings.settings if not each.operation]
    is_short = len(parameters) <= UNFOLDED_PARAMETERS_MAX
    main = [each for each in parameters if is_short or each.is_required or each.shown or typed.get(each.key)]
    others = [_field(each, typed) for each in parameters if each not in main]
    times = groupby((each for each in settings.settings if each.operation), key=lambda each: each.key.rpartition(":")[0])
    operations = [_operation([*fields], typed) for _, fields in times]
    return element(
        "section",
        element("h1", f"Change {settings.resource}"),
        side_note(f"{settings.agent}: {settings.about}" if settings.about else settings.agent),
        element("div", render_reports(refused.reports), role="alert") if refused is not None else None,
        form(
            visitor,
            page_url("edit", settings.resource),
            *(_field(each, typed) for each in main),
            element("details", element("summary", f"{len(others)} more parameters"), *others) if others else None,
            *operations,
            side_note("An empty field means the default. You get a preview first."),
            button_row(element("button", "Preview …"), button_link("Cancel", page_url("resource", settings.resource))),
            class_="script",
        ),
    )


def _operation(settings: Sequence[Setting], typed: Mapping[str, str]) -> Html:
    legend = element("legend", f"Operation {settings[0].operation}")
    return element("fieldset", legend, *(_field(each, typed) for each in settings), class_="times")


def _field(setting: Setting, typed: Mapping[str, str]) -> Html:
    value = typed.get(setting.key, setting.shown)
    html_id, about = f"field-{setting.key}", setting.locked or setting.about
    about_id = f"about-{setting.key}" if about else ""
    common: dict[str, Attribute] = {
        "id": html_id,
        "name": setting.key,
        "aria_describedby": about_id,
        "disabled": bool(setting.locked),
    }
    if setting.choices:
        # The CIB may spell a value in another way than the metadata, as in `yes` for `true`.
        choices = dict.fromkeys(("", *setting.choices, value))
        options = (element("option", each or setting.hint or "not set", value=each, selected=each == value) for each in choices)
        control = element("select", *options, **common)
    else:
        # A browser must not fill in a stored password, because that would change the resource.
        kind, completion = ("password", "new-password") if setting.is_secret else ("text", "off")
        control = element(
            "input", type=kind, value=value, placeholder=setting.hint, autocomplete=completion, autocapitalize="none", **common
        )
    label = element("label", setting.name + " (required)" * setting.is_required, for_=html_id)
    shown = element("input", type="hidden", name=SHOWN_FIELD_PREFIX + setting.key, value=setting.shown) if setting.shown else None
    return element("div", label, control, shown, element("p", about, id=about_id, class_="aside") if about else None)
