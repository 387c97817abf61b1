"""Finds, sets and deletes cluster options, defaults and node attributes in the CIB, for crm_attribute and similar tools.

Resource agents call those tools in every monitor operation. To start quickly, this module works on text and imports no XML
library. The CIB paths and ids are in compat/xml_text.py.
"""

from __future__ import annotations

import os

from standfast.base.exit_codes import (
    EXIT_DISCONNECTED,
    EXIT_MULTIPLE_MATCHES,
    EXIT_NO_SUCH_OBJECT,
    EXIT_USAGE,
    lazy_import_refused_exception,
    refusal,
)
from standfast.cli.manager_client import ManagerClient, make_delete_operation, make_modify_operation
from standfast.cli.tool_runner import AGENT_NODE_NAME_ENV_VAR, AGENT_RESOURCE_ID_ENV_VAR
from standfast.compat.xml_text import (
    NVSET_TAG_AND_ID_BY_CIB_SECTION,
    AttributeSetLocation,
    build_attribute_update_xml,
    elements,
    location_of_option_set,
    permanent_attribute_location,
    transient_attribute_location,
    unclean_node_state_xpath,
    xpath_literal,
)

TYPE_CHECKING = False
if TYPE_CHECKING:
    from re import Pattern

_ATTRIBUTE_TARGET_ENV_VAR = "OCF_RESKEY_CRM_meta_container_attribute_target"
_PHYSICAL_HOST_ENV_VAR = "OCF_RESKEY_CRM_meta_physical_host"


class FoundAttribute:
    """An existing nvpair in the CIB, with the id of the set that contains it."""

    __slots__ = ("id", "name", "set_id", "value")

    def __init__(self, nvpair_id: str, name: str, value: str, set_id: str) -> None:
        self.id = nvpair_id
        self.name = name
        self.value = value
        self.set_id = set_id


class AttributeFilter:
    """A filter that selects attributes. An empty field matches anything.

    `pattern` is a regular expression that may match any part of the attribute's name.
    """

    __slots__ = ("name", "nvpair_id", "pattern", "set_id")

    def __init__(self, name: str = "", set_id: str = "", nvpair_id: str = "", pattern: str = "") -> None:
        self.name = name
        self.set_id = set_id
        self.nvpair_id = nvpair_id
        self.pattern = pattern


def local_node(manager: ManagerClient) -> str:
    """Return the name of the node that a command applies to by default.

    If a resource agent runs the command, that is the node named in the agent's environment. Otherwise it is this host.
    """
    return os.environ.get(AGENT_NODE_NAME_ENV_VAR) or manager.local_node()[0]


def node_for_agents_attributes() -> str:
    """Return the node whose attributes the calling resource agent means, or "" if the caller is no agent.

    An agent in a guest or bundle with container-attribute-target=host means the host (Pacemaker's pcmk__node_attr_target).
    """
    means_host = os.environ.get(_ATTRIBUTE_TARGET_ENV_VAR, "").lower() == "host"
    host = os.environ.get(_PHYSICAL_HOST_ENV_VAR, "") if means_host else ""
    return host or os.environ.get(AGENT_NODE_NAME_ENV_VAR, "")


def node_meant_by(node: str) -> str:
    """Return the node that the value of --node means. An agent may also call its own node `localhost` or `auto`."""
    if node.lower() in {"", "localhost", "auto"}:
        return node_for_agents_attributes() or node
    return node


def attribute_location(manager: ManagerClient, section: str, node: str, is_utilization: bool = False) -> AttributeSetLocation:
    """Return where in the CIB the attributes of `section` are stored. Raise Refused if the section is unknown.

    The sections `nodes` and `status` hold attributes for each node. For those, an empty `node` means the local node.
    """
    if section in NVSET_TAG_AND_ID_BY_CIB_SECTION:
        return location_of_option_set(section)
    if section not in {"nodes", "status"}:
        what, remedy = f"the section {section!r} is not known", "crm_config, nodes, status, ..._defaults"
        # For the section `tickets`, exit with "no such object" instead of a usage error.
        # That section does exist in the CIB, but only crm_ticket handles it.
        exit_code = EXIT_NO_SUCH_OBJECT if section == "tickets" else EXIT_USAGE
        raise refusal("attribute.section", what, "", remedy, exit_code=exit_code)
    name = node_meant_by(node)
    is_unlisted = False
    try:
        name, node_id = manager.resolve_node(name) if name else manager.local_node()
    except lazy_import_refused_exception():
        if not (name and manager.defines_remote_node(name)):
            raise
        node_id, is_unlisted = name, True
    if section == "nodes":
        location = permanent_attribute_location(node_id, is_utilization=is_utilization)
        remote = {"uname": name, "type": "remote"}
    else:
        location = transient_attribute_location(name, node_id, "utilization" if is_utilization else "instance_attributes")
        remote = {"remote_node": "true"}
    if is_unlisted:
        location.levels[0][1].update(remote)
    return location


def find(manager: ManagerClient, location: AttributeSetLocation, attribute_filter: AttributeFilter) -> list[FoundAttribute]:
    """Return the attributes at `location` that match the filter. Raise Refused (exit code 64) if its pattern is invalid."""
    name = attribute_filter.name
    pattern = _compile_pattern(attribute_filter.pattern) if attribute_filter.pattern else None
    xml = manager.query_xml_by_xpath(location.path + (f"[nvpair[@name={xpath_literal(name)}]]" if name else ""))
    found: list[FoundAttribute] = []
    current = ""
    for tag, attributes in elements(xml):
        if tag == location.set_tag:
            current = attributes.get("id", "")
        elif tag == "nvpair" and name in {"", attributes.get("name")}:
            entry = FoundAttribute(attributes.get("id", ""), attributes.get("name", ""), attributes.get("value", ""), current)
            is_meant = attribute_filter.set_id in {"", current} and attribute_filter.nvpair_id in {"", entry.id}
            if is_meant and (pattern is None or pattern.search(entry.name)):
                found.append(entry)
    return found


def _compile_pattern(pattern: str) -> Pattern[str]:
    import re

    from standfast.base.posix_regex import compile_posix_regex

    try:
        return compile_posix_regex(pattern)
    except re.error as bad:
        raise refusal("attribute.pattern", f"{pattern!r} is not a pattern", str(bad), exit_code=EXIT_USAGE) from None


def expand_increment_syntax(current_value: str, value: str) -> str:
    """Return an attribute's new value, expanding Pacemaker's increment syntax.

    The literal text `value++` means `current_value` plus 1, and `value+=N` means `current_value` plus N. Any other
    `value` is returned unchanged.
    """
    step = "1" if value == "value++" else value.removeprefix("value+=") if value.startswith("value+=") else ""
    if not _is_number(step):
        return value
    return str((int(current_value) if _is_number(current_value) else 0) + int(step))


def _is_number(text: str) -> bool:
    return text.removeprefix("-").isdecimal()


def update(
    manager: ManagerClient,
    location: AttributeSetLocation,
    name: str,
    value: str,
    matches: list[FoundAttribute],
    set_id: str = "",
    nvpair_id: str = "",
) -> None:
    """Update the matching attribute, or create one if none matches. Raise Refused (exit code 109) if several match.

    A set with a rule applies only while that passes. So unless an id is given, the value is also written to a set without one.
    """
    is_chosen = bool(set_id or nvpair_id)
    with_rule = [] if is_chosen else ids_of_sets_with_rule(manager, location)
    if len(without_copies_under_rules(matches, with_rule)) > 1:
        lines = "; ".join(f"value {match.value} (id={match.id}, set={match.set_id})" for match in matches)
        what = f"several attributes match name={name}"
        raise refusal("attribute.several", what, lines, "choose one by its id: -i ID", exit_code=EXIT_MULTIPLE_MATCHES)
    if all(match.set_id in with_rule for match in matches):
        value = expand_increment_syntax(matches[0].value if matches else "", value)
        matches = [*matches, FoundAttribute(nvpair_id, name or nvpair_id, "", set_id or _set_without_rule(manager, location))]
    update_matched_attributes(manager, location, matches, value)


def ids_of_sets_with_rule(manager: ManagerClient, location: AttributeSetLocation) -> list[str]:
    if location.scope == "status":
        return []  # Transient attributes have no rules, and agents set them too often to ask.
    return [attributes.get("id", "") for _, attributes in manager.find_elements(f"{location.path}[rule]")]


def without_copies_under_rules(matches: list[FoundAttribute], sets_with_rule: list[str]) -> list[FoundAttribute]:
    """Leave out each attribute under a rule that only repeats what a set without a rule says."""
    plain = {(match.name, match.value) for match in matches if match.set_id not in sets_with_rule}
    return [match for match in matches if match.set_id not in sets_with_rule or (match.name, match.value) not in plain]


def _set_without_rule(manager: ManagerClient, location: AttributeSetLocation) -> str:
    """Return the id of the set for a new attribute: the usual one, the first without a rule, or a new one."""
    with_rule = ids_of_sets_with_rule(manager, location)
    sets = [attributes["id"] for _, attributes in manager.find_elements(location.path) if "id" in attributes]
    usual = [location.set_id] if location.set_id in sets else []
    candidates = (*usual, *sets, location.set_id, *(f"{location.set_id}-{n}" for n in range(len(with_rule))))
    return next(candidate for candidate in candidates if candidate not in with_rule)


def _refuse_if_node_unreachable(manager: ManagerClient, location: AttributeSetLocation) -> None:
    """Raise Refused (exit code 102) for a change to a transient attribute of an unreachable node.

    The change would be lost, because that node restores its own values when it reconnects.
    Resource agents may still make such a change, because they need the value only while that node is unreachable.
    """
    if location.scope != "status" or manager.file or AGENT_RESOURCE_ID_ENV_VAR in os.environ:
        return
    node = dict(location.levels[0][1])
    if manager.query_xml_by_xpath(unclean_node_state_xpath(node["id"])):
        name = node.get("uname") or node["id"]
        what, why = f"{name} cannot be reached", "the change would be lost when it is back"
        raise refusal("attribute.cut-off", what, why, f"run the same command on {name}", exit_code=EXIT_DISCONNECTED)


def cib_operation_to_set_attribute(
    location: AttributeSetLocation, name: str, value: str, matches: list[FoundAttribute]
) -> dict[str, object]:
    """Return the CIB operation that sets an attribute to `value`.

    `matches` holds the existing attributes of that name. The operation updates the first one, or creates the attribute if
    there is none.
    """
    found = matches[0] if matches else FoundAttribute("", name, "", location.set_id)
    return make_modify_operation(
        location.scope, build_attribute_update_xml(location, found.name, value, set_id=found.set_id, own_id=found.id)
    )


def update_matched_attributes(
    manager: ManagerClient, location: AttributeSetLocation, matches: list[FoundAttribute], value: str
) -> None:
    """Set each of the matched attributes to `value`, in separate CIB changes."""
    _refuse_if_node_unreachable(manager, location)
    for match in matches:
        manager.apply(cib_operation_to_set_attribute(location, match.name, value, [match]))


def remove(manager: ManagerClient, place: AttributeSetLocation, matches: list[FoundAttribute]) -> None:
    """Delete each of the matched attributes, in separate CIB changes."""
    if matches:
        _refuse_if_node_unreachable(manager, place)
    for match in matches:
        manager.apply(make_delete_operation(f"{place.path}/nvpair[@id={xpath_literal(match.id)}]"))


def deletion_message(location: AttributeSetLocation, match: FoundAttribute) -> str:
    """Return Pacemaker's message for a deleted attribute."""
    noun = "attribute" if location.levels else "option"
    return f"Deleted {location.scope} {noun}: id={match.id} name={match.name}"
