"""`attrd_updater` sets and queries transient node attributes, which last until the node leaves the cluster. Agents set them,
and rules read them.
"""

from __future__ import annotations

from standfast.base.exit_codes import EXIT_CONFIG, EXIT_NO_SUCH_OBJECT, EXIT_USAGE, refusal
from standfast.cli import attribute_sets as sets
from standfast.cli.manager_client import ManagerClient
from standfast.cli.option_parser import CommandLineDefinition, ParsedOptions, option
from standfast.cli.tool_runner import ToolOutputCollector, tool_entry_point
from standfast.compat.xml_text import elements, xpath_literal
from standfast.tools.pacemaker.attribute_dampening import (
    DAMPENED_ATTRIBUTE_PREFIX,
    _set_attribute_after_delay,
    attribute_values_by_node,
    dampening_delay_s,
)

_WRITE_COMMANDS = ("update", "update-both", "delete", "delay-only")

COMMAND = CommandLineDefinition(
    "attrd_updater",
    "Show and change transient node attributes, which last until the node leaves the cluster.",
    {
        "Which attribute": (
            option("name", "n", "name", value="NAME", text="the attribute of this name"),
            option("pattern", "P", "pattern", value="REGEX", text="all matching attributes (with -U, -B, -D)"),
        ),
        "Commands": (
            option("update", "U", "update", value="VALUE", text="set it; value++ and value+=N count up"),
            option("update", "v", takes="value"),
            option("update-both", "B", "update-both", value="VALUE", text="the same, with the delay of -d"),
            option("delay-only", "Y", "update-delay", text="accepted: the delay is that of each call"),
            option("query", "Q", "query", text="print the value on this node"),
            option("delete", "D", "delete", text="remove it"),
            option("refresh", "R", "refresh", text="accepted: values are already in the CIB"),
        ),
        "Further options": (
            option("delay", "d", "delay", value="TIME", text="wait for further changes, then apply them all at once"),
            option("node", "N", "node", value="NODE", text="on this node instead of the local one", if_empty=EXIT_NO_SUCH_OBJECT),
            option("all", "A", "all", text="with -Q: the values on all nodes"),
            option("set", "s", "set", value="ID", text="the set of attributes for a new one"),
            option("utilization", "z", "utilization", text="a new one is a utilization attribute"),
            option("private", "p", "private", text="accepted: private attributes are in the CIB, too"),
            option("wait", "W", "wait", value="WORD", text="accepted: a change is always waited for"),
            option("lifetime", "l", "lifetime", value="WORD", text="accepted: the original ignores it, too"),
            option("lifetime", "S", "section", takes="value"),
            option("quiet", "q", "quiet"),
        ),
    },
)  # fmt: skip


@tool_entry_point(COMMAND)
def main(options: ParsedOptions, output: ToolOutputCollector) -> int:
    command = options.last((*_WRITE_COMMANDS, "query", "refresh"))
    name, pattern = options.value("name"), options.value("pattern")
    wrong = ""
    if not command:
        wrong = "a command is needed"
    elif name and pattern:
        wrong = "--name and --pattern cannot be used at the same time"
    elif pattern and command not in _WRITE_COMMANDS:
        wrong = "pattern can only be used with delete or update"
    elif not name and not pattern and command != "refresh":
        wrong = "Command requires --name or --pattern argument"

    if wrong:
        raise refusal("attrd_updater.usage", wrong, "", "attrd_updater -n NAME -U VALUE", exit_code=EXIT_USAGE)
    manager = ManagerClient("attrd_updater")
    if command in {"refresh", "delay-only"}:
        return 0
    if command == "query":
        return _print_attribute_values(manager, options, output)

    place = sets.attribute_location(manager, "status", options.value("node"), "utilization" in options)
    found = sets.find(manager, place, sets.AttributeFilter(name, pattern=pattern))
    found = [match for match in found if not match.name.startswith(DAMPENED_ATTRIBUTE_PREFIX)]
    if command == "delete":
        sets.remove(manager, place, found)
        return 0

    value = options.value(command)
    if pattern:
        sets.update_matched_attributes(manager, place, found, value)
        return 0

    value = sets.expand_increment_syntax(found[0].value if found else "", value)
    if found and found[0].value == value:
        return 0

    delay_s = dampening_delay_s(options.value("delay"))
    if delay_s:
        _set_attribute_after_delay(manager, place, name, value, delay_s)
    else:
        sets.update(manager, place, name, value, found, options.value("set"))

    return 0


def _print_attribute_values(manager: ManagerClient, options: ParsedOptions, output: ToolOutputCollector) -> int:
    """Print an attribute's value on this node, the -N node or all nodes. Return exit code 78 if it is not set there."""
    name = options.value("name")
    if "all" in options:
        found = [(where, value) for where, value, _ in attribute_values_by_node(manager, name)]
    else:
        node = options.value("node") or sets.local_node(manager)
        found = [(node, value) for value in _attribute_values_on_node(manager, node, name)]
    if not found:
        output.print_error(f"{output.name}: Could not query value of {name}: attribute does not exist")
        return EXIT_CONFIG
    for where, value in found:
        output.item(f'name="{name}" host="{where}" value="{value}"', "attribute", name=name, value=value, host=where)
    return 0


def _attribute_values_on_node(manager: ManagerClient, node: str, name: str) -> list[str]:
    """Return an attribute's values on one node, using a narrow query that skips the node's resource history."""
    place = f"/cib/status/node_state[@uname={xpath_literal(node)}]/transient_attributes/*/nvpair[@name={xpath_literal(name)}]"
    found = [attributes.get("value", "") for tag, attributes in elements(manager.query_xml_by_xpath(place)) if tag == "nvpair"]
    if found:
        return found
    # The node name may differ in upper or lower case, so retry with the spelling from the configuration.
    names = [attributes.get("uname", "") for _, attributes in manager.find_elements("/cib/configuration/nodes/node")]
    written = next((item for item in names if item.lower() == node.lower() and item != node), "")
    return _attribute_values_on_node(manager, written, name) if written and node not in names else []
