"""The crm_resource commands that get, set and delete a resource's parameters, meta attributes and utilization.

crm_language/resource_attributes.py decides which resource in a group or clone gets the attribute.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from lxml import etree
from lxml.etree import _Element as Element

from standfast.base.exit_codes import EXIT_USAGE, refusal
from standfast.cli.manager_client import make_delete_operation, make_modify_operation, nested_xml
from standfast.compat.xml_text import xpath_literal
from standfast.crm_language import resource_attributes as attributes
from standfast.crm_language.resource_attributes import AttributeSelector, ChangedNvpair, MessagePrinter
from standfast.scheduler.cluster_model import Resource, walk_resources
from standfast.tools.pacemaker.crm_resource_request import CrmResourceInvocation, strip_clone_suffix

if TYPE_CHECKING:
    from standfast.cli.manager_client import Operation

_LEGACY_PROPERTY_COMMANDS = ("get-property", "set-property")
"""Old command-line options that mean `--element -g` and `--element -p`. Pacemaker had them until 2.1."""
_RESOURCES_XPATH = "/cib/configuration/resources"


def _attribute_set_tag(invocation: CrmResourceInvocation) -> str:
    """Return the XML tag of the attribute set that the command-line options select, such as `meta_attributes` for --meta.

    Return "" if the options select the XML attributes of the resource's own element.
    """
    chosen = invocation.options.last(("meta", "utilization", "attribute", *_LEGACY_PROPERTY_COMMANDS))
    return {"meta": "meta_attributes", "utilization": "utilization", "": "instance_attributes"}.get(chosen, "")


def _attribute_name(invocation: CrmResourceInvocation, command: str) -> str:
    """Return the attribute name given to --get-parameter or --set-parameter, or to its legacy --*-property form."""
    return invocation.options.value(invocation.options.last((command, f"{command}-property")))


# ---- Reading ----


def list_all(invocation: CrmResourceInvocation) -> int:
    """Print all known meta attributes or fencing parameters, with their defaults."""
    from standfast.tools.pacemaker.daemon_metadata import list_options

    wanted, allowed = invocation.options.value("options"), ("primitive", "fencing")
    return list_options(invocation.output, wanted, allowed, everything="all" in invocation.options)


def get(asked: CrmResourceInvocation) -> int:
    """Print the effective value of a resource's attribute, after applying templates, rules and defaults."""
    from standfast.base.configuration_reader import RuleContext
    from standfast.base.nvpair_sets import collect_nvpairs
    from standfast.scheduler.actions.operation_settings import rsc_params

    resource, kind, name = asked.scheduler_resource(), _attribute_set_tag(asked), _attribute_name(asked, "get")
    node = resource.active_nodes[0] if len(resource.active_nodes) == 1 else None
    if kind == "instance_attributes":
        values = rsc_params(asked.cluster, resource, node)
    elif kind == "meta_attributes":
        values = resource.meta
    elif kind == "utilization":
        values = {}
        collect_nvpairs(asked.cluster, resource.xml, kind, RuleContext(), values)
    else:
        values = {str(key): str(value) for key, value in resource.xml.attrib.items()}
    tree = asked.output.tree
    if name not in values:
        asked.output.print_error(f"Attribute '{name}' not found for '{resource.id}'")
    elif tree is not None:
        tree.add_list("attributes", [values[name]], name)
    asked.output.say(f"{values[name]}\n" if name in values else "")
    return 0


# ---- Changing ----


def set_value(invocation: CrmResourceInvocation) -> int:
    """Set a resource's attribute. Raise Refused with exit code 64 if -v is missing, and with 109 if several attributes match."""
    name, value = _attribute_name(invocation, "set"), invocation.options.value("value")
    if not value:
        raise refusal("crm_resource.usage", "You need to supply a value with the -v option", exit_code=EXIT_USAGE)
    resource, kind = invocation.scheduler_resource(), _attribute_set_tag(invocation)
    if not kind:
        element = ((str(resource.xml.tag), {"id": resource.xml_id, name: value}),)
        invocation.manager.apply(make_modify_operation("resources", nested_xml(*element)))
        invocation.output.say_unless_quiet(f"Set attribute: name={name} value={value}\n")
        return 0
    written: list[ChangedNvpair] = []
    if "recursive" in invocation.options:
        from standfast.tools.pacemaker.crm_resource_constraints import load_constraints

        load_constraints(invocation.cluster)
    _set_resource_attribute(invocation, resource, _build_attribute_selector(invocation, kind, name), value, written, set())
    invocation.manager.apply(*map(_cib_operation_for_nvpair, written))
    _print_written_attributes(invocation, kind, written)
    return 0


def _set_resource_attribute(
    invocation: CrmResourceInvocation,
    resource: Resource,
    selector: AttributeSelector,
    value: str,
    written: list[ChangedNvpair],
    visited: set[Resource],
) -> None:
    """Set an attribute on a resource. With --recursive, also set a meta attribute on the resources colocated with it."""
    for pair in attributes.set_resource_attribute(
        _resource_element(invocation, resource), selector, value, _message_printer(invocation)
    ):
        written.append(pair)
        if "recursive" in invocation.options and selector.kind == "meta_attributes":
            owner = next(
                item
                for item in walk_resources(invocation.cluster.resources)
                if strip_clone_suffix(item.id) == pair.owner.get("id")
            )
            visited.add(owner)
            for colocation in owner.with_this:
                if colocation.score > 0 and colocation.dependent not in visited:
                    _set_resource_attribute(invocation, colocation.dependent, selector, value, written, visited)


def _cib_operation_for_nvpair(pair: ChangedNvpair) -> Operation:
    holder = pair.element.getparent()
    assert holder is not None
    levels = [(str(level.tag), {"id": str(level.get("id"))}) for level in (pair.owner, holder)]
    return make_modify_operation(
        "resources", nested_xml(*levels, ("nvpair", {str(key): str(text) for key, text in pair.element.attrib.items()}))
    )


def _print_written_attributes(invocation: CrmResourceInvocation, set_tag: str, written: list[ChangedNvpair]) -> None:
    tree = invocation.output.tree
    if tree is not None and written:
        with tree.open("resource-settings"):
            for pair in written:
                with tree.open(str(pair.owner.tag), id=pair.owner.get("id")), tree.open(set_tag, id=pair.set_id or None):
                    tree.add_empty_element(
                        "nvpair", id=pair.element.get("id"), value=pair.element.get("value"), name=pair.element.get("name")
                    )
    for pair in written:
        invocation.output.say_unless_quiet(pair.line("Set") + "\n")


def delete_value(invocation: CrmResourceInvocation) -> int:
    """Delete a resource's attribute. Raise Refused (exit code 109) if several attributes match."""
    name, kind = invocation.options.value("delete-parameter"), _attribute_set_tag(invocation)
    resource = invocation.scheduler_resource()
    element = _resource_element(invocation, resource)
    if not kind:
        element.attrib.pop(name, None)
        text = etree.tostring(element, encoding="unicode", with_tail=False)
        place = f"{_RESOURCES_XPATH}//*[@id={xpath_literal(resource.xml_id)}]"
        invocation.manager.apply({"kind": "replace", "xpath": place, "xml": text})
        invocation.output.say_unless_quiet(f"Deleted attribute: {name}\n")
        return 0
    deleted = attributes.delete_resource_attribute(
        element, _build_attribute_selector(invocation, kind, name), _message_printer(invocation)
    )
    if deleted:
        ids = [xpath_literal(str(pair.element.get("id"))) for pair in deleted]
        invocation.manager.apply(*(make_delete_operation(f"{_RESOURCES_XPATH}//nvpair[@id={ident}]") for ident in ids))
    invocation.output.say_unless_quiet("".join(pair.line("Deleted") + "\n" for pair in deleted))
    return 0


def _build_attribute_selector(invocation: CrmResourceInvocation, set_tag: str, name: str) -> AttributeSelector:
    return AttributeSelector(
        set_tag, name, invocation.options.value("set-name"), invocation.options.value("nvpair"), is_forced=invocation.is_forced
    )


def _resource_element(invocation: CrmResourceInvocation, resource: Resource) -> Element:
    """Return the resource's element in the CIB, not the scheduler's template-expanded copy."""
    found = invocation.cluster.root.find("configuration/resources")
    assert found is not None
    return next(element for element in found.iter() if element.get("id") == strip_clone_suffix(resource.id))


def _message_printer(invocation: CrmResourceInvocation) -> MessagePrinter:
    return lambda line: invocation.output.say_unless_quiet(f"{line}\n")
