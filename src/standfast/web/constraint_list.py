"""Lists constraints on the web page, each with a way to remove it."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import NamedTuple

from standfast.base.posix_regex import compile_posix_regex
from standfast.base.secret_values import masked_text
from standfast.crm_language import configuration_text
from standfast.crm_language.configuration import ConfigObject, Configuration, outermost_container, referenced_resource_ids
from standfast.crm_language.grammar_tables import CONSTRAINT_KEYWORDS
from standfast.web.page_frame import Action, Html, action_preview_link, button_link, button_row, element, section, side_note


class ConstraintView(NamedTuple):
    """A constraint and its definition in crm syntax."""

    id: str
    text: str


def constraints_in(configuration: Configuration, resource: str = "") -> list[ConstraintView]:
    """Return all constraints, or only those that may affect `resource`."""
    found = [item for item in configuration.objects() if item.keyword in CONSTRAINT_KEYWORDS]
    if resource:
        names = _names_that_stand_for(configuration, resource)
        found = [item for item in found if _may_affect(item, names)]
    statements = configuration_text.show(configuration, found).replace(" \\\n\t", " ").splitlines()
    if len(statements) != len(found):  # A constraint that crm syntax cannot express is shown as several lines of XML.
        statements = [configuration_text.show(configuration, [item]) for item in found]
    return [ConstraintView(item.ident, masked_text(text)) for item, text in zip(found, statements, strict=True)]


def _names_that_stand_for(configuration: Configuration, resource: str) -> set[str]:
    """Return the ids by which a constraint reaches the resource: those in its group or clone, their templates and tags."""
    found = configuration.find_resource(resource)
    if found is None:
        return set()
    family = [*outermost_container(found).iter("primitive", "group", "clone", "master", "bundle")]
    names = {name for each in family for name in (each.get("id"), each.get("template")) if name}
    tags = configuration.root.iterfind("configuration/tags/tag")
    return names | {tag.get("id", "") for tag in tags if any(member.get("id") in names for member in tag)}


def _may_affect(constraint: ConfigObject, names: set[str]) -> bool:
    if pattern := constraint.element.get("rsc-pattern"):
        try:
            regex = compile_posix_regex(pattern.removeprefix("!"))
        except re.error:
            return False
        return any(bool(regex.search(name)) != pattern.startswith("!") for name in names)
    return not names.isdisjoint(referenced_resource_ids(constraint.element))


def constraints_section(constraints: Sequence[ConstraintView]) -> Html:
    """Render the constraints of one resource."""
    buttons = button_row(button_link("Add one …", "/configure"), button_link("All constraints", "/constraints"))
    return section("constraints", "Constraints", _render_list(constraints), buttons)


def constraints_page(constraints: Sequence[ConstraintView]) -> Html:
    buttons = button_row(button_link("Add one …", "/configure"))
    return element("section", element("h1", "Constraints"), _render_list(constraints), buttons, id="constraints")


def _render_list(constraints: Sequence[ConstraintView]) -> Html:
    if not constraints:
        return side_note("There are none, or you may not read them.")
    items = (
        element("li", element("code", each.text), action_preview_link(Action("remove", each.id), "Remove …", f"Remove {each.id}"))
        for each in constraints
    )
    return element("ul", *items, class_="constraints")
