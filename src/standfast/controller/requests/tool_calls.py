"""Answers simple calls of command-line tools, such as crm_attribute, inside the manager (the API verb `tool.call`).

Resource agents run such tools in every monitor, and starting Python for each call would be slow. Instead, a small C program
(packaging/tool_client.c) sends the command line to the manager and prints the reply.

The manager refuses any call that is not simple. After a refusal or any error, the C program runs the tool's full Python
implementation, even if the change was already applied. Only idempotent calls may therefore be handled here.

The Python tools in tools/ define the behaviour, and tests/unit/tools/test_tool_calls.py checks that this
module agrees with them.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from dataclasses import replace
from typing import NamedTuple, cast

import msgspec
from lxml.etree import _Element as Element

from standfast.base.dataclass import dataclass
from standfast.base.durations import parse_ms
from standfast.base.exit_codes import EXIT_CONFIG, EXIT_NO_SUCH_OBJECT
from standfast.base.quoting import has_control_chars
from standfast.base.renamed_options import names_of_option
from standfast.base.report import Refused, error
from standfast.base.unknown_names import no_such_node
from standfast.cib import element_lookup
from standfast.cib.apply_change import query
from standfast.cib.change_format import Operation, OpKind
from standfast.cib.cib_document import Cib
from standfast.cib.merge_conflicts import cluster_status_fields_from_cib
from standfast.compat.status_text_parts import ALL_SECTIONS_DISPLAY_OPTIONS
from standfast.compat.status_xml import render_xml
from standfast.compat.xml_text import (
    PRIVATE_PREFIX,
    AttributeSetLocation,
    latest_attribute_values,
    location_of_option_set,
    new_nvpair_id,
    permanent_attribute_location,
    transient_attribute_location,
    unclean_node_state_xpath,
)
from standfast.controller import cib_queries, status_records
from standfast.controller.node.attribute_updates import AttributeUpdate, shared_delays_ms
from standfast.controller.requests.tool_requests import ApiRequest, usage_error

TOOL_CALL_ARGUMENTS_MAX = 32
RESOURCE_LOCATE_STATUS_BYTES_MAX = 1 << 18
"""The largest cluster status, in bytes, for which the manager itself answers `crm_resource --locate`.

That is about 800 resources, parsed in 2 ms. A larger status would block the manager, so the Python tool handles it.
"""
CRM_MON_STATUS_BYTES_MAX = 1 << 16
"""The largest cluster status that the manager renders as crm_mon XML: about 150 resources, which takes 12 ms."""
TOOL_CALL_CIB_CHARS_MAX = 1 << 19
"""The largest CIB XML that the manager prints or parses for a tool call."""
_PLAIN_XML_ID_PATTERN = re.compile(r"[\w.-]+", re.ASCII)
"""Matches the XML ids that need no escaping. Calls that involve other ids are left to the Python tools."""


def _option_name_by_spelling(**spellings_by_option: str) -> dict[str, str]:
    spellings = {}
    for key, names in spellings_by_option.items():
        for name in names.split():
            spellings[name] = key
    return spellings


_VALUE_TAKING_OPTIONS_BY_TOOL = {
    "crm_attribute": _option_name_by_spelling(
        name="-n --name --attr-name", node="-N --node --node-uname -U --uname", lifetime="-l --lifetime", section="-t --type",
        update="-v --update --attr-value", default="-d --default", promotion="-p --promotion", set="-s --set-name",
    ),
    "crm_master": _option_name_by_spelling(
        promotion="-r --resource", node="-N --node -U --uname", lifetime="-l --lifetime", update="-v --update --attr-value"
    ),
    "attrd_updater": _option_name_by_spelling(
        name="-n --name", node="-N --node", update="-U --update -v -B --update-both", delay="-d --delay",
        lifetime="-l --lifetime -S --section",
    ),
    "crm_mon": _option_name_by_spelling(form="--output-as"),
    "cibadmin": _option_name_by_spelling(scope="-o --scope", xpath="-A --xpath"),
    "crm_node": {},
    "crm_resource": _option_name_by_spelling(resource="-r --resource"),
}  # fmt: skip
"""For each tool, maps every spelling of an option that takes a value to the option's canonical name."""
_OPTIONAL_VALUE_OPTIONS_BY_TOOL = {"crm_attribute": ("-p", "--promotion")}
"""The options of each tool that may be given without a value. The value is then the id of the calling agent's resource."""
_FLAG_OPTIONS_BY_TOOL = {
    "crm_attribute": _option_name_by_spelling(
        query="-G --query --get-value", delete="-D --delete --delete-attr", quiet="-q -Q --quiet"
    ),
    "crm_master": _option_name_by_spelling(
        query="-G --query --get-value", delete="-D --delete --delete-attr", quiet="-q -Q --quiet"
    ),
    "attrd_updater": _option_name_by_spelling(
        query="-Q --query", delete="-D --delete", quiet="-q --quiet", private="-p --private"
    ),
    "crm_mon": _option_name_by_spelling(once="-1 --one-shot"),
    "cibadmin": _option_name_by_spelling(query="-Q --query"),
    "crm_node": _option_name_by_spelling(local="-n --name"),
    "crm_resource": _option_name_by_spelling(locate="-W --locate", quiet="-Q --quiet"),
}


@dataclass(frozen=True, slots=True)
class _ToolCommandLine:
    """The parsed command line of a tool such as crm_attribute.

    If a resource agent called the tool, `node` and `resource` are the agent's node and resource. Otherwise both are empty.
    `cib`, if set, is XML to use instead of the live CIB.
    """

    words: list[str]
    tool: str
    options: Mapping[str, str]
    node: str
    resource: str
    cib: str | None

    def option(self, key: str) -> str:
        return self.options.get(key, "")


def execute_tool_call(request: ApiRequest) -> None:
    """Execute a simple tool call inside the manager. Raise Refused if the call needs the Python tool."""
    words = request.fields.get("words")
    if (
        not isinstance(words, list)
        or not 0 < len(words) <= TOOL_CALL_ARGUMENTS_MAX
        or not all(isinstance(word, str) for word in words)
    ):
        raise _unsupported_call_error()
    tool = words[0]
    if tool not in _HANDLERS:
        raise _unsupported_call_error()
    resource = str(request.fields.get("resource") or "")
    cib = request.fields.get("cib")
    given = None if cib is None else str(cib)
    call = _ToolCommandLine(
        words, tool, _parse_options(tool, words[1:], resource), str(request.fields.get("node") or ""), resource, given
    )
    _HANDLERS[tool](request, call)


def _parse_options(tool: str, words: list[str], resource: str) -> dict[str, str]:
    """Parse a tool's options. Raise Refused if an option is unknown, abbreviated, repeated, or has an empty value."""
    found: dict[str, str] = {}
    rest = words[::-1]
    while rest:
        word = rest.pop()
        if word.startswith("--"):
            name, joined, value = word.partition("=")
        else:
            name = word
            joined = ""
            value = ""
        key = _FLAG_OPTIONS_BY_TOOL[tool].get(name)
        if key is not None and not joined:
            value = "yes"
        else:
            key = _VALUE_TAKING_OPTIONS_BY_TOOL[tool].get(name)
            if not joined:
                is_alone = name in _OPTIONAL_VALUE_OPTIONS_BY_TOOL.get(tool, ()) and (not rest or rest[-1].startswith("-"))
                if is_alone:
                    value = resource
                elif rest:
                    value = rest.pop()
        if key is None or key in found or not value:
            raise _unsupported_call_error()
        found[key] = value
    return found


def _run_crm_attribute(request: ApiRequest, call: _ToolCommandLine) -> None:
    """Handle crm_attribute and its wrapper crm_master: query, set or delete an attribute."""
    promoted = call.option("promotion")
    if call.tool == "crm_master":
        promoted = promoted or call.resource
    name = f"master-{promoted}" if promoted else call.option("name")
    if not name or promoted.startswith("-") or {"promotion", "name"} <= call.options.keys():
        raise _unsupported_call_error()

    section = _attribute_section(call, is_promotion=bool(promoted))
    attribute = _locate_attribute(request, call, section, name)
    if "set" in call.options:
        if section != "crm_config":
            raise _unsupported_call_error()
        attribute = _restrict_attribute_to_property_set(attribute, call.option("set"))

    action = _requested_action(call, "query")
    if action != "query":
        if section != "status" and (action == "delete" or call.tool == "crm_master"):
            # The Python tool must delete permanent attributes, because it prints an extra message then.
            # It must also make the permanent changes of crm_master, whose messages carry another tool's name.
            raise _unsupported_call_error()
        if section == "crm_config" and len(names_of_option(name)) > 1:
            # This cluster option also has a legacy name.
            # Leave the call to the Python tool, which updates the option under both names.
            raise _unsupported_call_error()
        _set_or_delete_attribute(request, call, attribute, call.option("update"))
        return

    if section != "status":
        request.require_confirmed_configuration()
    values = _attribute_values(request, attribute)
    if not values and "default" in call.options:
        values = [call.option("default")]
    if not values:
        what = "Error performing operation: No such device or address"
        request.answer(**_tool_reply(err=f"crm_attribute: {what}: {name} is not set\n", exit_code=EXIT_NO_SUCH_OBJECT))
        return

    before = "" if "quiet" in call.options else f"scope={section}  name={name} value="
    request.answer(**_tool_reply(out="".join(f"{before}{value}\n" for value in values)))


def _attribute_section(call: _ToolCommandLine, *, is_promotion: bool) -> str:
    section = call.option("section")
    lifetime = call.option("lifetime")
    if section not in {"", "crm_config", "nodes", "status"} or lifetime not in {"", "reboot", "forever"}:
        raise _unsupported_call_error()
    if section == "crm_config" or not (section or is_promotion or lifetime or "node" in call.options):
        return "crm_config"
    if lifetime == "reboot":
        return "status"
    if not lifetime and (is_promotion or section == "status"):
        return "status"
    return "nodes"


def _run_attrd_updater(request: ApiRequest, call: _ToolCommandLine) -> None:
    """Handle attrd_updater: query, set or delete a transient node attribute."""
    action = _requested_action(call, "")
    name = call.option("name")
    if not action or not name:
        raise _unsupported_call_error()

    node, node_name = _target_node(request, call)
    if action == "query":
        sets = _attribute_sets(request, transient_attribute_location(node_name, node, "*"))
        values = latest_attribute_values([(pair.get("name", ""), pair.get("value", "")) for each in sets for pair in each], name)
        if values:
            request.answer(**_tool_reply(out="".join(f'name="{name}" host="{node_name}" value="{value}"\n' for value in values)))
        else:
            why = f"attrd_updater: Could not query value of {name}: attribute does not exist\n"
            request.answer(**_tool_reply(err=why, exit_code=EXIT_CONFIG))
        return

    value = call.option("update")
    delay_ms = parse_ms(call.option("delay"))
    if ("delay" in call.options and delay_ms is None) or _is_increment(value):
        raise _unsupported_call_error()
    stored = cib_queries.transient_attributes(request.cib.root, node)
    is_dampened = bool(delay_ms) or name in shared_delays_ms(request.cib.root)
    if is_dampened or "private" in call.options or PRIVATE_PREFIX + name in stored:
        update = AttributeUpdate(name, value or None, delay_ms, "private" in call.options)
        _submit_attribute_update(request, node, node_name, update, _tool_reply())
    elif value and stored.get(name) == value:
        request.answer(**_tool_reply())
    else:
        _set_or_delete_attribute(request, call, _locate_attribute(request, call, "status", name), value)


def update_attribute(request: ApiRequest) -> None:
    """Handle the verb `attribute.update`, which sets or deletes a transient node attribute as attrd_updater does."""
    fields, root = request.fields, request.cib.root
    node_name = request.text_argument("node") or request.managers.name(request.managers.local)
    node = cib_queries.node_id(root, node_name)
    if node is None:
        raise no_such_node("cib.no-such-node", node_name, tuple(element_lookup.nodes(root).values()))
    if not request.text_argument("name"):
        raise usage_error("name", "the name of an attribute is required")
    update = AttributeUpdate(fields["name"], fields.get("value"), fields.get("delay_ms"), request.flag_argument("private"))
    _submit_attribute_update(request, node, element_lookup.nodes(root)[node], update, {})


def _submit_attribute_update(
    request: ApiRequest, node: str, node_name: str, update: AttributeUpdate, answer: dict[str, object]
) -> None:
    request.require_synced_cib()
    root = request.cib.root
    update = update.with_known_delay(root)
    changes = update.changes_to(cib_queries.transient_attributes(root, node))
    shared = update.operations_to_share_delay(root, node, request.managers.present_node_ids)
    if operations := (*status_records.replace_transient_attributes(node, node_name, changes), *shared):
        request.change(operations, "root", "attrd_updater", answer, needs_plan=update.name in changes)
    else:
        request.answer(**answer)


def _is_increment(value: str) -> bool:
    return value.endswith("++") or "+=" in value


def _run_crm_node(request: ApiRequest, call: _ToolCommandLine) -> None:
    """Handle `crm_node -n`, which prints the name of the local node."""
    if "local" not in call.options:
        raise _unsupported_call_error()
    request.answer(**_tool_reply(out=f"{call.node or request.managers.name(request.managers.local)}\n"))


class _ResourceLocation(msgspec.Struct):
    """The fields of a resource's status that are needed to find the nodes it runs on."""

    id: str
    kind: str
    active: bool = False
    nodes: list[str] = []
    children: list[_ResourceLocation] = []


class _ResourceLocations(msgspec.Struct):
    resources: list[_ResourceLocation]


_DECODE_RESOURCE_LOCATIONS = msgspec.json.Decoder(_ResourceLocations).decode


def _run_crm_resource(request: ApiRequest, call: _ToolCommandLine) -> None:
    """Handle `crm_resource --locate` for a primitive resource that is not part of a clone."""
    name = call.option("resource")
    if not name or "locate" not in call.options:
        raise _unsupported_call_error()

    def render(situation: bytes) -> dict[str, object]:
        if len(situation) > RESOURCE_LOCATE_STATUS_BYTES_MAX:
            return {}
        resources = _DECODE_RESOURCE_LOCATIONS(situation).resources
        members: list[_ResourceLocation] = []
        for item in resources:
            if item.kind == "group":
                members += item.children
        found = next((item for item in (*resources, *members) if item.id == name), None)
        if found is None or found.kind != "primitive":
            return {}
        nodes = found.nodes[::-1] if found.active else []
        if "quiet" in call.options:
            return _tool_reply(out="".join(f"{node}\n" for node in nodes))
        if not nodes:
            return _tool_reply(err=f"resource {name} is NOT running\n")
        return _tool_reply(out="".join(f"resource {name} is running on: {node}\n" for node in nodes))

    request.plan(render, only_situation=True)


def _run_crm_mon(request: ApiRequest, call: _ToolCommandLine) -> None:
    """Handle `crm_mon -1 --output-as=xml`, for the live cluster or for a CIB that the agent supplied."""
    if "once" not in call.options or call.option("form") != "xml":
        raise _unsupported_call_error()
    given = None if call.cib is None else _parse_supplied_cib(call.cib)

    def render(situation: bytes) -> dict[str, object]:
        if len(situation) > CRM_MON_STATUS_BYTES_MAX:
            return {}
        if given is None:
            reply = request.status(situation) | {"situation": msgspec.json.decode(situation)}
            view = ALL_SECTIONS_DISPLAY_OPTIONS
        else:
            reply = cluster_status_fields_from_cib(given.root, request.out.now.wall_s, msgspec.json.decode(situation))
            view = replace(ALL_SECTIONS_DISPLAY_OPTIONS, daemon=False)
        return _tool_reply(out=render_xml(reply, " ".join(call.words), view))

    request.plan(render, None if given is None else given.to_compact_xml(), only_situation=True)


def _parse_supplied_cib(xml: str) -> Cib:
    """Parse a CIB that the caller supplied. Raise Refused if it is too large, invalid, or needs a schema upgrade."""
    if len(xml) > TOOL_CALL_CIB_CHARS_MAX:
        raise _unsupported_call_error()
    cib = Cib.parse(xml.encode(), "the given CIB")
    if str(cib.root.get("validate-with")).startswith(("pacemaker-1.", "pacemaker-2.")):
        raise _unsupported_call_error()
    return cib


def _run_cibadmin(request: ApiRequest, call: _ToolCommandLine) -> None:
    """Handle `cibadmin --query`, which prints the CIB or a part of it."""
    # Leave `--scope all` to the Python tool, which reports it as an error.
    if "query" not in call.options or call.option("scope") == "all":
        raise _unsupported_call_error()
    try:
        xml = query(request.cib, call.option("scope"), call.option("xpath"))
    except Refused as refused:
        if refused.exit_code != EXIT_NO_SUCH_OBJECT:
            raise
        why = f"Call failed: No such device or address\ncibadmin: {refused.reports[0].what}\n"
        request.answer(**_tool_reply(err=why, exit_code=EXIT_NO_SUCH_OBJECT))
        return
    if len(xml) > TOOL_CALL_CIB_CHARS_MAX:
        raise _unsupported_call_error()
    request.answer(**_tool_reply(out=xml))


# ---- Attributes in the CIB ----


class _AttributeReference(NamedTuple):
    """The name and CIB location of a node attribute or a cluster option."""

    place: AttributeSetLocation
    name: str
    node_name: str = ""

    @property
    def id(self) -> str:
        """Return the XML id that the Python tools would give this attribute."""
        return new_nvpair_id(self.place.set_id, self.name)


def _locate_attribute(request: ApiRequest, call: _ToolCommandLine, section: str, name: str) -> _AttributeReference:
    if section == "crm_config":
        return _AttributeReference(location_of_option_set(section), name)
    node, node_name = _target_node(request, call)
    if section == "nodes":
        return _AttributeReference(permanent_attribute_location(node), name, node_name)
    return _AttributeReference(transient_attribute_location(node_name, node), name, node_name)


def _restrict_attribute_to_property_set(attribute: _AttributeReference, set_id: str) -> _AttributeReference:
    """Return `attribute` restricted to the property set `set_id`.

    MariaDB's agent needs this, because it stores its binary log position in a set of its own.
    """
    usual = attribute.place
    if not _PLAIN_XML_ID_PATTERN.fullmatch(set_id):
        raise _unsupported_call_error()
    return attribute._replace(
        place=AttributeSetLocation(usual.scope, f"{usual.path}[@id='{set_id}']", usual.levels, usual.set_tag, set_id)
    )


def _requested_action(call: _ToolCommandLine, default: str) -> str:
    """Return the requested action ("query", "update" or "delete"), or `default`. Raise Refused if several are given."""
    found = [key for key in ("query", "update", "delete") if key in call.options]
    if len(found) > 1:
        raise _unsupported_call_error()
    if not found:
        return default
    return found[0]


def _target_node(request: ApiRequest, call: _ToolCommandLine) -> tuple[str, str]:
    """Return (id, name) of the target node: the --node option, otherwise the agent's node, otherwise the local node."""
    name = call.option("node") or call.node
    if not name:
        return str(request.managers.local), request.managers.name(request.managers.local)
    for node, known in element_lookup.nodes(request.cib.root).items():
        if known == name:
            return node, name
    raise _unsupported_call_error()


def _attribute_sets(request: ApiRequest, location: AttributeSetLocation) -> list[Element]:
    """Return the CIB's attribute sets at `location`."""
    found = request.cib.root.xpath(location.path)
    assert isinstance(found, list)
    return cast("list[Element]", found)


def _attribute_values(request: ApiRequest, attribute: _AttributeReference) -> list[str]:
    """Return the attribute's values from all sets that define it."""
    values: list[str] = []
    for block in _attribute_sets(request, attribute.place):
        values += [pair.get("value", "") for pair in block.iterfind("nvpair") if pair.get("name") == attribute.name]
    return values


def _attribute_exists(request: ApiRequest, attribute: _AttributeReference) -> bool:
    """Return True if the attribute exists in the CIB.

    Raise Refused if the attribute or its set has a custom XML id, because only the Python tool handles such ids.
    """
    sets = _attribute_sets(request, attribute.place)
    set_id = attribute.place.set_id
    ids = set()
    for block in sets:
        for pair in block:
            if pair.get("name") == attribute.name:
                ids.add((block.get("id"), pair.get("id")))
    has_usual_set = not sets or set_id in [block.get("id") for block in sets]
    if not has_usual_set or not ids <= {(set_id, attribute.id)} or not _PLAIN_XML_ID_PATTERN.fullmatch(attribute.id):
        raise _unsupported_call_error()
    return bool(ids)


def _set_or_delete_attribute(request: ApiRequest, call: _ToolCommandLine, attribute: _AttributeReference, value: str) -> None:
    """Set the attribute to `value`, or delete it if `value` is empty."""
    place = attribute.place
    client = "attrd_updater" if call.tool == "attrd_updater" else "crm_attribute"
    if (
        place.scope == "status"
        and not call.resource
        and request.cib.root.xpath(unclean_node_state_xpath(dict(place.levels[0][1])["id"]))
    ):
        # The target node is unclean, so a transient attribute set on it would be lost.
        # Leave the call to the Python tool, which explains the problem to the user.
        raise _unsupported_call_error()
    is_set = _attribute_exists(request, attribute)
    if _is_increment(value):
        raise _unsupported_call_error()  # An increment is not idempotent, so leave it to the Python tool.
    if value:
        operation = status_records.set_attribute(attribute.place, attribute.name, value)
    elif is_set:
        operation = Operation(OpKind.DELETE, xpath=f"{attribute.place.path}/nvpair[@id='{attribute.id}']", multiple=True)
    else:
        request.answer(**_tool_reply())
        return
    request.change((operation,), "root", client, _tool_reply())


def _tool_reply(*, out: str = "", err: str = "", exit_code: int = 0) -> dict[str, object]:
    """Build the reply to a tool call. The C client depends on the order of the fields."""
    if has_control_chars(out + err):
        return {}  # An empty reply makes the C client run the Python tool, which escapes control characters on a terminal.
    return {"exit_code": exit_code, "out": out, "err": err}


def _unsupported_call_error() -> Refused:
    return Refused(error("tool.not-plain", "the manager does not answer this call", "", "run the tool itself"))


_HANDLERS: dict[str, Callable[[ApiRequest, _ToolCommandLine], None]] = {
    "crm_attribute": _run_crm_attribute,
    "crm_master": _run_crm_attribute,
    "attrd_updater": _run_attrd_updater,
    "crm_mon": _run_crm_mon,
    "cibadmin": _run_cibadmin,
    "crm_node": _run_crm_node,
    "crm_resource": _run_crm_resource,
}
