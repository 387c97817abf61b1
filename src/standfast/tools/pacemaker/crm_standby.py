"""`crm_standby` queries or changes a node's `standby` attribute, permanently or until the node restarts. A node in standby
runs no resources.
"""

from __future__ import annotations

from standfast.base.exit_codes import EXIT_USAGE
from standfast.base.report import Refused, error
from standfast.cli import attribute_sets as sets
from standfast.cli.manager_client import ManagerClient
from standfast.cli.option_parser import CommandLineDefinition, ParsedOptions, option
from standfast.cli.tool_runner import ToolOutputCollector, tool_entry_point

COMMAND = CommandLineDefinition(
    "crm_standby",
    "Show and change whether a node is in standby: it stays in the cluster and runs no resources.",
    {
        "Commands": (
            option("query", "G", "query", "get-value", text="print the current value, on or off (the default)"),
            option("update", "v", "update", "attr-value", value="on|off", text="set it", if_empty=EXIT_USAGE),
            option("delete", "D", "delete", "delete-attr", text="back to the default, off"),
        ),
        "Further options": (
            option("node", "N", "node", value="NODE", text="this node instead of the local one"),
            option("node", "U", "uname", takes="value"),
            option("lifetime", "l", "lifetime", value="WORD", text="forever, or reboot: until the node leaves the cluster",
                   if_empty=EXIT_USAGE),
            option("id", "i", "id", "attr-id", value="ID", text="the attribute with this XML id"),
            option("quiet", "q", "quiet", text="print only the value"),
            option("quiet", "Q"),
        ),
    },
    forms=(),
)  # fmt: skip
_SECTIONS_BY_LIFETIME = {"forever": ("nodes",), "reboot": ("status",)}


@tool_entry_point(COMMAND)
def main(options: ParsedOptions, output: ToolOutputCollector) -> int:
    action = options.last(("query", "update", "delete")) or "query"
    lifetime = options.value("lifetime")
    if lifetime not in {"", *_SECTIONS_BY_LIFETIME}:
        report = error("crm_standby.lifetime", f"the lifetime {lifetime!r} is not known", "", "forever or reboot")
        raise Refused(report, exit_code=EXIT_USAGE)
    manager = ManagerClient("crm_standby")
    node = options.value("node") or sets.local_node(manager)
    sections = _SECTIONS_BY_LIFETIME.get(lifetime, ("nodes", "status"))
    wanted = sets.AttributeFilter("standby", nvpair_id=options.value("id"))
    if action == "update":
        place = sets.attribute_location(manager, sections[0], node)
        sets.update(manager, place, "standby", options.value("update"), sets.find(manager, place, wanted))
        return 0

    answer = ("status", "off")
    for section in sections:
        place = sets.attribute_location(manager, section, node)
        found = sets.find(manager, place, wanted)
        if action == "delete":
            sets.remove(manager, place, found)
            output.say("".join(f"{sets.deletion_message(place, match)}\n" for match in found))
        elif found:
            answer = (section, found[0].value)
            break

    if action == "query":
        output.say(f"{answer[1]}\n" if output.is_quiet else f"scope={answer[0]}  name=standby value={answer[1]}\n")
    return 0
