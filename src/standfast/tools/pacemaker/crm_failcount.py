"""`crm_failcount` shows or clears the number of times that a resource has failed on a node."""

from __future__ import annotations

from standfast.base.cib_values import INFINITY
from standfast.base.exit_codes import EXIT_NO_SUCH_OBJECT, EXIT_USAGE, refusal
from standfast.cli import attribute_sets as sets
from standfast.cli.manager_client import ManagerClient
from standfast.cli.option_parser import CommandLineDefinition, ParsedOptions, option
from standfast.cli.tool_runner import ToolOutputCollector, tool_entry_point
from standfast.compat.cleanup_text import cleanup_text
from standfast.compat.xml_text import xpath_literal

COMMAND = CommandLineDefinition(
    "crm_failcount",
    "Show or clear the fail count of a resource on a node.",
    {
        "Commands": (
            option("query", "G", "query", "get-value", text="print the fail count"),
            option("delete", "D", "delete", "delete-attr", text="clear the failures"),
        ),
        "Further options": (
            option("resource", "r", "resource", "resource-id", value="ID", text="the resource (required)"),
            option("node", "N", "node", value="NODE", text="on this node instead of the local one", if_empty=EXIT_USAGE),
            option("node", "U", "uname", takes="value"),
            option("operation", "n", "operation", value="NAME", text="only failures of this operation"),
            option("interval", "I", "interval", value="TIME", text="with -n: of this interval"),
            option("quiet", "q", "quiet", text="print only the number"),
            option("quiet", "Q"),
            option("value", "v", "attr-value", takes="value"),
            option("idle", "i", "attr-id", takes="value"),
            option("idle", "l", "lifetime", takes="value"),
        ),
    },
    forms=(),
)
_ZERO_INTERVALS = ("", "0", "0s", "0ms")


@tool_entry_point(COMMAND)
def main(options: ParsedOptions, output: ToolOutputCollector) -> int:
    # `-v 0` is the legacy way to delete a fail count.
    action = "delete" if options.value("value") == "0" else options.last(("query", "delete"))
    resource = options.value("resource")
    if not action or not resource:
        what = "a resource is needed" if action else "a command is needed"
        raise refusal("crm_failcount.usage", what, "", "crm_failcount -G -r ID", exit_code=EXIT_USAGE)
    if options.value("interval") not in _ZERO_INTERVALS and not _interval_ms(options):
        output.print_error("warning: Unrecognized interval, using 0")
    manager = ManagerClient("crm_failcount")
    node = options.value("node") or sets.local_node(manager)
    if action == "delete" and not manager.file:
        operation = options.value("operation")
        chosen = {"operation": operation, "interval_ms": str(_interval_ms(options))} if operation else {}
        reply = manager.call("resource.cleanup", resource=resource, node=node, client="crm_failcount", **chosen)
        output.say(cleanup_text(reply["cleaned"], resource, node, is_refresh=False))
        return 0
    place = sets.attribute_location(manager, "status", node)
    found = [
        match
        for match in sets.find(manager, place, sets.AttributeFilter(pattern="^fail-count-"))
        if _is_matching_fail_count(match.name, options)
    ]
    if action == "delete":
        if not manager.find_elements(f"/cib/configuration/resources//*[@id={xpath_literal(resource)}]"):
            what = f"Resource '{resource}' not found"
            raise refusal("crm_failcount.no-such-resource", what, "", "crm_resource --list", exit_code=EXIT_NO_SUCH_OBJECT)
        sets.remove(manager, place, found)
        return 0
    values = [match.value for match in found]
    total = INFINITY if "INFINITY" in values else min(sum(map(int, filter(str.isdecimal, values))), INFINITY)
    value = "INFINITY" if total == INFINITY else str(total)
    name = f"fail-count-{resource}{_operation_suffix(options)}"
    output.say(f"{value}\n" if output.is_quiet else f"scope=status  name={name} value={value}\n")
    return 0


def _is_matching_fail_count(name: str, options: ParsedOptions) -> bool:
    """Return True if the attribute is a fail count for the selected resource and operation.

    Such attributes are named `fail-count-RSC#OPERATION_INTERVALMS`, or `fail-count-RSC` if set by hand or by old versions.
    """
    resource, _, operation = name.removeprefix("fail-count-").partition("#")
    return resource == options.value("resource") and _operation_suffix(options) in {"", f"#{operation}"}


def _operation_suffix(options: ParsedOptions) -> str:
    """Return the attribute name suffix `#OPERATION_INTERVALMS` for -n and -I, or "" if no operation was given."""
    return f"#{options.value('operation')}_{_interval_ms(options)}" if options.value("operation") else ""


def _interval_ms(options: ParsedOptions) -> int:
    """Return the interval given with -I in milliseconds, or 0 if it is absent or invalid."""
    if options.value("interval") in _ZERO_INTERVALS:
        return 0
    from standfast.base.durations import interval_ms

    return interval_ms(options.value("interval"))
