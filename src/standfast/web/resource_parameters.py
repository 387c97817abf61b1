"""Lists a resource's parameters for the web page, with their secrets masked.

The CIB comes from the user's own connection, so the manager has already removed what the access rules hide from that user.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING

from standfast.base.dataclass import dataclass
from standfast.base.nvpair_sets import possible_values
from standfast.base.primitive_settings import PARENT_RESOURCE_TAGS
from standfast.base.secret_values import SECRET_FILE_PLACEHOLDER, SECRET_MASK, masked_value
from standfast.cib.element_lookup import find_by_id

if TYPE_CHECKING:
    from lxml.etree import _Element as Element


@dataclass(frozen=True, slots=True)
class ParameterView:
    """A resource parameter as the web interface shows it.

    `note` says whether the parameter is inherited, depends on a rule, or is stored outside the CIB.
    """

    name: str
    value: str
    note: str


def parameters_by_primitive(root: Element, resource: str) -> dict[str, list[ParameterView]]:
    """Return the parameters of the resource, or of each of its members if it is a group, a clone or a bundle."""
    found = find_by_id(root, resource)
    primitives = found.iter("primitive") if found is not None else ()
    return {primitive.get("id", ""): list(_parameters_of(root, primitive)) for primitive in primitives}


def _parameters_of(root: Element, primitive: Element) -> Iterator[ParameterView]:
    """Yield the primitive's own parameters, and then the inherited ones that it does not override."""
    template_id = primitive.get("template")
    template = find_by_id(root, template_id) if template_id else None
    owners = [primitive, *([] if template is None else [template]), *primitive.iterancestors(*PARENT_RESOURCE_TAGS)]
    overridden: set[str] = set()
    for owner in owners:
        origin = "" if owner is primitive else f"from {owner.get('id')}"
        sets = [_with_references_resolved(root, each) for each in owner.iterchildren("instance_attributes")]
        unconditional = possible_values(each for each in sets if each.find("rule") is None)
        values = [(name, value, "") for name, value in unconditional.items()]
        for each in sets:
            if (rule := each.find("rule")) is not None:
                condition = f"if the rule {rule.get('id') or rule.get('id-ref')} applies"
                values += [(name, value, condition) for name, value in possible_values([each]).items()]
        yield from (
            _masked_parameter_view(name, value, origin, condition) for name, value, condition in values if name not in overridden
        )
        overridden |= unconditional.keys()


def _with_references_resolved(root: Element, attribute_set: Element) -> Element:
    """Return a copy of the set in which each `id-ref` of the set or of a pair is replaced by what it refers to."""
    source = _referenced_element(root, attribute_set)
    resolved = source.makeelement("instance_attributes", dict(source.attrib))
    for child in source.iterchildren("rule", "nvpair"):
        target = _referenced_element(root, child)
        attributes = dict(target.attrib) | dict(child.attrib)
        # Secrets are recognized by name, but an nvpair with an id-ref can show a secret under another name.
        # So decide whether to mask the value by the name of the referenced nvpair.
        if target is not child and "value" in attributes:
            attributes["value"] = masked_value(target.get("name", ""), target.get("value", ""))
        if child.tag == "nvpair":
            attributes.pop("id-ref", None)
        resolved.append(source.makeelement(str(child.tag), attributes))
    return resolved


def _referenced_element(root: Element, element: Element) -> Element:
    """Return the element that `id-ref` names. Return `element` itself if it has no reference, or if the target is not found,
    as when the access rules hide it from the user.
    """
    reference = element.get("id-ref")
    target = find_by_id(root, reference) if reference else None
    return element if target is None else target


def _masked_parameter_view(name: str, value: str, origin: str, condition: str) -> ParameterView:
    is_stored_in_file = value == SECRET_FILE_PLACEHOLDER
    notes = (origin, condition, "set with cibsecret" if is_stored_in_file else "")
    return ParameterView(name, SECRET_MASK if is_stored_in_file else masked_value(name, value), ", ".join(filter(None, notes)))
