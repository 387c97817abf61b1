"""Prints the available cluster and resource options with their defaults, as Pacemaker does.

This implements `--list-options` of crm_attribute and crm_resource. It also implements commands such as `pacemaker-controld
metadata`, which other cluster shells call. In Standfast, the programs named after Pacemaker's daemons only print this
information and run no daemon.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Sequence

from standfast.base.exit_codes import EXIT_USAGE, refusal
from standfast.cli.option_parser import CommandLineDefinition, ParsedOptions
from standfast.cli.tool_runner import ToolOutputCollector, run_tool_with_output_collector
from standfast.compat.result_xml import XmlBuilder
from standfast.compat.setting_tables import (
    CLUSTER_OPTIONS_FOR_METADATA,
    FENCING_PARAMETERS,
    SETTINGS_BY_CATEGORY,
    Setting,
    add_settings_metadata,
)

DAEMON_NAMES = ("based", "controld", "fenced", "schedulerd")
"""The values of NAME for which `pacemaker-NAME metadata` works. Each prints the options of that Pacemaker daemon."""
CRM_VERSION = "CRM Version: 2.1.5 (a3f44794f94)"
"""The output of `pacemaker-controld version`, which crmsh reads to learn which features it may use."""


def list_options(output: ToolOutputCollector, list_name: str, allowed: tuple[str, ...], *, everything: bool) -> int:
    """Print the options in the list named `list_name`. Raise Refused (exit code 64) if that name is not in `allowed`.

    Text output includes the advanced options only if `everything` is set.
    XML output always includes them, because pcs rejects any option that is not listed in this XML.
    """
    if list_name not in allowed:
        what = f"there is no list {list_name!r} of options"
        raise refusal("tool.list", what, "", f"one of: {', '.join(allowed)}", exit_code=EXIT_USAGE)
    name, title, settings = SETTINGS_BY_CATEGORY[list_name]
    shown = tuple(item for item in settings if everything or output.tree is not None or item.level != "advanced")
    if output.tree is not None:
        add_settings_metadata(output.tree, name, title, shown)
        return 0
    output.say(f"{title}\n\n" + "".join(_setting_lines(item) for item in shown))
    return 0


def _setting_lines(item: Setting) -> str:
    default = f" (default: {item.default})" if item.default else " (no default)"
    values = ", ".join(item.choices) or item.kind
    who = " (set by the cluster)" if item.level == "generated" else ""
    return f"  * {item.name}: {item.text}\n    * Possible values{who}: {values}{default}\n\n"


def main(argv: Sequence[str] | None = None) -> int:
    """Print the metadata or version of the Pacemaker daemon whose name this program was started under."""
    name = os.path.basename(sys.argv[0])
    summary = "Print the options of this part of the cluster as XML. The cluster itself is run by standfast."
    return run_tool_with_output_collector(
        CommandLineDefinition(name, summary, {}, usage="metadata", forms=()), _run_metadata_command, argv
    )


def _run_metadata_command(options: ParsedOptions, output: ToolOutputCollector) -> int:
    part = output.name.removeprefix("pacemaker-")
    if tuple(options.rest) == ("version",):
        output.say(f"{CRM_VERSION}\n")
        return 0
    if options.rest not in (("metadata",), ["metadata"]) or part not in DAEMON_NAMES:
        what, remedy = f"{output.name} only prints its metadata", "the cluster is run by: systemctl start standfast"
        raise refusal("daemon.usage", what, "", remedy, exit_code=EXIT_USAGE)
    tree = XmlBuilder()
    settings = tuple(item for item in (*CLUSTER_OPTIONS_FOR_METADATA, *FENCING_PARAMETERS) if item.part == part)
    add_settings_metadata(tree, output.name, f"Options of {output.name}", settings, attributes=False)
    output.say('<?xml version="1.0"?>\n' + "".join(f"{line}\n" for line in tree.lines))
    return 0
