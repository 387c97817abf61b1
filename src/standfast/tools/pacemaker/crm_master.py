"""`crm_master` reads, sets or deletes the promotion score of the calling agent's resource.

It is short for `crm_attribute --promotion`.
"""

from __future__ import annotations

from standfast.base.exit_codes import EXIT_USAGE
from standfast.cli.option_parser import CommandLineDefinition, ParsedOptions, option
from standfast.cli.tool_runner import ToolOutputCollector, tool_entry_point
from standfast.tools.pacemaker import crm_attribute

COMMAND = CommandLineDefinition(
    "crm_master",
    "Show and change the promotion score of a resource on this node; the agent of a promotable resource calls it.",
    {
        "Commands": (
            option("query", "G", "query", "get-value", text="print the score"),
            option("update", "v", "update", "attr-value", value="SCORE", text="set it", if_empty=EXIT_USAGE),
            option("delete", "D", "delete", "delete-attr", text="remove it"),
        ),
        "Further options": (
            option("lifetime", "l", "lifetime", value="WORD", text="reboot (default): until the node leaves; or forever"),
            option("resource", "r", "resource", value="ID", text="this resource (default: the agent's own)"),
            option("node", "N", "node", value="NODE", text="on this node instead of the local one"),
            option("node", "U", "uname", takes="value"),
            option("id", "i", "id", "attr-id", value="ID", text="the attribute with this XML id"),
            option("quiet", "q", "quiet", text="print only the score"),
            option("quiet", "Q"),
        ),
    },
    forms=(),
)
_FORWARDED_OPTIONS = {"query": "-G", "delete": "-D", "update": "-v", "lifetime": "-l", "node": "-N", "id": "-i", "quiet": "-q"}
_OPTIONS_WITHOUT_VALUE = ("query", "delete", "quiet")


@tool_entry_point(COMMAND)
def main(options: ParsedOptions, output: ToolOutputCollector) -> int:  # noqa: ARG001
    words = [f"--promotion={options.value('resource')}"]
    for key, value in options.given:
        if key in _FORWARDED_OPTIONS:
            words += [_FORWARDED_OPTIONS[key]] if key in _OPTIONS_WITHOUT_VALUE else [_FORWARDED_OPTIONS[key], value]
    return crm_attribute.main(words)
