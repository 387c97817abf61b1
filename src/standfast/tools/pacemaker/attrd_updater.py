"""`attrd_updater` sets and queries transient node attributes, which last until the node leaves the cluster. Agents set them,
and rules read them.
"""

from __future__ import annotations

from standfast.base.exit_codes import EXIT_CONFIG, EXIT_NO_SUCH_OBJECT, EXIT_USAGE, refusal
from standfast.cli import attribute_sets as sets
from standfast.cli.manager_client import ManagerClient
from standfast.cli.option_parser import CommandLineDefinition, ParsedOptions, option
from standfast.cli.tool_runner import ToolOutputCollector, tool_entry_point
from standfast.compat.xml_text import (
    DELAY_PREFIX,
    PRIVATE_SET_TAG,
    WAITING_PREFIX,
    elements,
    latest_attribute_values,
    xpath_literal,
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
            option("delay-only", "Y", "update-delay", text="change only its delay, to that of -d"),
            option("query", "Q", "query", text="print the value on this node (the default)"),
            option("delete", "D", "delete", text="remove it"),
            option("refresh", "R", "refresh", text="accepted, but has no effect"),
        ),
        "Further options": (
            option("delay", "d", "delay", value="TIME", text="apply changes after this time without a further one"),
            option("node", "N", "node", value="NODE", text="on this node instead of the local one", if_empty=EXIT_NO_SUCH_OBJECT),
            option("all", "A", "all", text="with -Q: the values on all nodes"),
            option("set", "s", "set", value="ID", text="the set of attributes for a new one"),
            option("utilization", "z", "utilization", text="a new one is a utilization attribute"),
            option("private", "p", "private", text="a new one is hidden from rules, and causes no new plan"),
            option("wait", "W", "wait", value="WORD", text="accepted: a change is always waited for"),
            option("lifetime", "l", "lifetime", value="WORD", text="accepted: the original ignores it, too"),
            option("lifetime", "S", "section", takes="value"),
            option("quiet", "q", "quiet"),
        ),
    },
)  # fmt: skip


@tool_entry_point(COMMAND)
def main(options: ParsedOptions, output: ToolOutputCollector) -> int:
    command = options.last((*_WRITE_COMMANDS, "query", "refresh")) or "query"
    name, pattern = options.value("name"), options.value("pattern")
    wrong = ""
    if name and pattern:
        wrong = "--name and --pattern cannot be used at the same time"
    elif pattern and command not in _WRITE_COMMANDS:
        wrong = "pattern can only be used with delete or update"
    elif not name and not pattern and command != "refresh":
        wrong = "Command requires --name or --pattern argument"

    if wrong:
        raise refusal("attrd_updater.usage", wrong, "", "attrd_updater -n NAME -U VALUE", exit_code=EXIT_USAGE)
    manager = ManagerClient("attrd_updater")
    if command == "refresh":
        return 0
    if command == "query":
        return _print_attribute_values(manager, options, output)

    place = sets.attribute_location(manager, "status", options.value("node"), "utilization" in options)
    if name and _update_if_private_or_dampened(manager, options, command, dict(place.levels[0][1])["uname"]):
        return 0

    found = sets.find(manager, place, sets.AttributeFilter(name, pattern=pattern))
    found = [match for match in found if not match.name.startswith((WAITING_PREFIX, DELAY_PREFIX))]
    if command == "delete":
        sets.remove(manager, place, found)
    elif command == "delay-only":
        pass
    elif pattern:
        sets.update_matched_attributes(manager, place, found, options.value(command))
    else:
        value = sets.expand_increment_syntax(found[0].value if found else "", options.value(command))
        if not found or found[0].value != value:
            sets.update(manager, place, name, value, found, options.value("set"))
    return 0


def _update_if_private_or_dampened(manager: ManagerClient, options: ParsedOptions, command: str, node: str) -> bool:
    """Ask the manager to change a private or dampened attribute, and return True. A CIB file has no such attributes."""
    name = options.value("name")
    delay_text = options.value("delay")
    if delay_text == "-d" and options.rest:  # The agent SysInfo of Pacemaker 3.0.0 passes `-d -d 0`.
        delay_text = options.rest[0]
    delay = {"delay_ms": _parse_delay_ms(delay_text)} if delay_text else {}
    if manager.file or "utilization" in options:
        return False
    stored = _transient_attributes_xpath(node)
    special = f"{stored}/{PRIVATE_SET_TAG}/nvpair[@name={xpath_literal(name)}]"
    special += f" | /cib/status/node_state/transient_attributes/*/nvpair[@name={xpath_literal(DELAY_PREFIX + name)}]"
    if not (any(delay.values()) or "private" in options or manager.query_xml_by_xpath(special)):
        return False

    value = None if command == "delete" else next(iter(_attribute_values_on_node(manager, node, name)), None)
    if command in ("update", "update-both"):
        value = sets.expand_increment_syntax(value or "", options.value(command))
    from standfast.base.report import Refused

    try:
        manager.call("attribute.update", node=node, name=name, value=value, private="private" in options, **delay)
    except Refused as refused:
        if refused.reports[0].code != "remote.members-only":
            raise
        return False  # A remote host cannot make that call, so store an ordinary attribute.
    return True


def _parse_delay_ms(text: str) -> int:
    if text.isdecimal():
        return int(text) * 1000
    from standfast.tools.time_text import parse_time_option_s  # Imported late, so that the usual calls start faster.

    return round(parse_time_option_s(text, 0.0) * 1000)


def _transient_attributes_xpath(node: str) -> str:
    return f"/cib/status/node_state[@uname={xpath_literal(node)}]/transient_attributes"


def _attribute_values_by_node(manager: ManagerClient, name: str) -> list[tuple[str, str]]:
    pairs_by_node: dict[str, list[tuple[str, str]]] = {}
    pairs: list[tuple[str, str]] = []
    for tag, attributes in elements(manager.query_xml_by_xpath("/cib/status")):
        if tag == "node_state":
            pairs = pairs_by_node.setdefault(attributes.get("uname", ""), [])
        elif tag == "nvpair":
            pairs.append((attributes.get("name", ""), attributes.get("value", "")))
    return [(node, value) for node, pairs in pairs_by_node.items() for value in latest_attribute_values(pairs, name)]


def _print_attribute_values(manager: ManagerClient, options: ParsedOptions, output: ToolOutputCollector) -> int:
    """Print an attribute's value on this node, the -N node or all nodes. Return exit code 78 if it is not set there."""
    name = options.value("name")
    if "all" in options:
        found = _attribute_values_by_node(manager, name)
    else:
        node = sets.node_meant_by(options.value("node")) or manager.local_node()[0]
        found = [(node, value) for value in _attribute_values_on_node(manager, node, name)]
    if not found:
        output.print_error(f"{output.name}: Could not query value of {name}: attribute does not exist")
        return EXIT_CONFIG
    for where, value in found:
        output.item(f'name="{name}" host="{where}" value="{value}"', "attribute", name=name, value=value, host=where)
    return 0


def _attribute_values_on_node(manager: ManagerClient, node: str, name: str) -> list[str]:
    """Return an attribute's values on one node, using a narrow query that skips the node's resource history."""
    is_named = f"@name={xpath_literal(name)} or @name={xpath_literal(WAITING_PREFIX + name)}"
    xml = manager.query_xml_by_xpath(f"{_transient_attributes_xpath(node)}/*/nvpair[{is_named}]")
    found = latest_attribute_values([(pair.get("name", ""), pair.get("value", "")) for _, pair in elements(xml)], name)
    if found:
        return found
    # The node name may differ in upper or lower case, so retry with the spelling from the configuration.
    names = [attributes.get("uname", "") for _, attributes in manager.find_elements("/cib/configuration/nodes/node")]
    written = next((item for item in names if item.lower() == node.lower() and item != node), "")
    return _attribute_values_on_node(manager, written, name) if written and node not in names else []
