"""`crm_attribute` reads or changes one cluster option or node attribute. Its output and exit codes match Pacemaker's."""

from __future__ import annotations

import os

from standfast.base.exit_codes import EXIT_CONFIG, EXIT_NO_SUCH_OBJECT, EXIT_USAGE, refusal
from standfast.cli import attribute_sets as sets
from standfast.cli.manager_client import ManagerClient
from standfast.cli.option_parser import CommandLineDefinition, ParsedOptions, option
from standfast.cli.tool_runner import AGENT_RESOURCE_ID_ENV_VAR, ToolOutputCollector, tool_entry_point
from standfast.compat.xml_text import AttributeSetLocation

TYPE_CHECKING = False
if TYPE_CHECKING:
    from standfast.base.report import Refused

COMMAND = CommandLineDefinition(
    "crm_attribute",
    "Show and change cluster options and attributes of nodes.",
    {
        "Which attribute": (
            option("name", "n", "name", "attr-name", value="NAME", text="the attribute or option of this name",
                   if_empty=EXIT_NO_SUCH_OBJECT),
            option("pattern", "P", "pattern", value="REGEX", text="all matching attributes (with -t nodes or -t status)"),
            option("promotion", "p", "promotion", takes="maybe", value="RSC",
                   text="the promotion score of a resource (default: that of the agent that calls)"),
            option("set", "s", "set-name", value="ID", text="the one in this set, when several match", if_empty=EXIT_CONFIG),
            option("id", "i", "id", "attr-id", value="ID", text="the one with this XML id, when several match",
                   if_empty=EXIT_CONFIG),
        ),
        "Commands": (
            option("query", "G", "query", "get-value", text="print the value (the default)"),
            option("update", "v", "update", "attr-value", value="VALUE", text="set it; value++ and value+=N count up"),
            option("delete", "D", "delete", "delete-attr", text="remove it"),
            option("list-options", "L", "list-options", value="cluster", text="list the cluster options, with defaults"),
            option("all", "a", "all", text="with --list-options: advanced options too"),
        ),
        "Where": (
            option("type", "t", "type", value="SECTION",
                   text="crm_config (default), nodes, status, rsc_defaults or op_defaults", if_empty=EXIT_USAGE),
            option("node", "N", "node", "node-uname", value="NODE", text="an attribute of this node",
                   if_empty=EXIT_NO_SUCH_OBJECT),
            option("node", "U", "uname", takes="value"),
            option("lifetime", "l", "lifetime", value="WORD",
                   text="forever: in the configuration; reboot: until the node leaves the cluster", if_empty=EXIT_USAGE),
            option("utilization", "z", "utilization", text="a utilization attribute of the node"),
            option("default", "d", "default", value="VALUE", text="with -G: print this when nothing is set"),
            option("score", "score", text="the value is a score"),
            option("quiet", "q", "quiet", text="print only the value"),
            option("quiet", "Q"),
            option("wait", "W", "wait", value="WORD", text="accepted: a change is always waited for"),
            option("idle", "!", "inhibit-policy-engine"),
        ),
    },
    notes="""\
Examples:
  crm_attribute -N node1 -n location -v office        set an attribute of a node
  crm_attribute -n maintenance-mode -G -q             print a cluster option""",
)  # fmt: skip


@tool_entry_point(COMMAND)
def main(options: ParsedOptions, output: ToolOutputCollector) -> int:
    if "list-options" in options:
        from standfast.tools.pacemaker.daemon_metadata import list_options

        return list_options(output, options.value("list-options"), ("cluster",), everything="all" in options)
    name = options.value("name")
    if "promotion" in options:
        resource = options.value("promotion") or os.environ.get(AGENT_RESOURCE_ID_ENV_VAR, "")
        if not resource:
            raise _usage_error("-p needs a resource", "name one, or call it from an agent (OCF_RESOURCE_INSTANCE)")
        name = f"master-{resource}"
    action = options.last(("query", "update", "delete")) or "query"
    wanted = sets.AttributeFilter(name, options.value("set"), options.value("id"), options.value("pattern"))
    if action != "query" and not (name or wanted.nvpair_id or wanted.pattern):
        raise _usage_error("an attribute name or pattern is needed", "-n NAME or -P REGEX")
    manager = ManagerClient("crm_attribute")
    section = _selected_cib_section(options)
    if wanted.pattern and action != "query" and section not in {"nodes", "status"}:
        what = "Error: pattern can only be used with query, or with till-reboot update or delete"
        raise _usage_error(what, "add -t nodes or -t status, and -N NODE")
    place = sets.attribute_location(manager, section, options.value("node"), "utilization" in options)
    matches = sets.find(manager, place, wanted)
    if action == "query":
        if len(matches) > 1:
            matches = sets.without_copies_under_rules(matches, sets.ids_of_sets_with_rule(manager, place))
        return _print_attributes(place, matches, name, output)
    if action == "delete":
        sets.remove(manager, place, matches)
        # Pacemaker prints no message when it deletes a transient attribute in a live cluster.
        if manager.file or place.scope != "status":
            output.say("".join(f"{sets.deletion_message(place, match)}\n" for match in matches))
    elif wanted.pattern:
        sets.update_matched_attributes(manager, place, matches, options.value("update"))
    else:
        sets.update(manager, place, name, options.value("update"), matches, wanted.set_id, wanted.nvpair_id)
        if section == "crm_config" and not wanted.nvpair_id:
            _update_option_aliases(manager, place, wanted, options.value("update"))
    return 0


def _update_option_aliases(
    manager: ManagerClient, location: AttributeSetLocation, attribute_filter: sets.AttributeFilter, value: str
) -> None:
    """Set `value` under the other name of a renamed cluster option too, if the CIB contains that name.

    The new name takes precedence over the old one, so changing only the old name could have no effect.
    """
    from standfast.base.renamed_options import names_of_option

    for other in names_of_option(attribute_filter.name):
        if other != attribute_filter.name:
            sets.update_matched_attributes(
                manager, location, sets.find(manager, location, sets.AttributeFilter(other, attribute_filter.set_id)), value
            )


def _selected_cib_section(options: ParsedOptions) -> str:
    """Return the CIB section that --type, --lifetime and the other options select. The default is `crm_config`."""
    section, lifetime = options.value("type"), options.value("lifetime")
    on_node = "node" in options or "promotion" in options or "utilization" in options or bool(lifetime)
    if section in {"", "nodes", "status"} and (section or on_node):
        default = "reboot" if "promotion" in options or section == "status" else "forever"
        section = "status" if (lifetime or default) == "reboot" else "nodes"
    if lifetime not in {"", "reboot", "forever"}:
        what = f"the lifetime {lifetime!r} is not known"
        raise refusal("crm_attribute.lifetime", what, "", "reboot or forever", exit_code=EXIT_USAGE)
    return section or "crm_config"


def _print_attributes(
    location: AttributeSetLocation, matches: list[sets.FoundAttribute], name: str, output: ToolOutputCollector
) -> int:
    if not matches and "default" in output.options and "pattern" not in output.options:
        matches = [sets.FoundAttribute("", name, output.options.value("default"), "")]
    if not matches and "pattern" in output.options and location.scope == "nodes":
        return 0  # A pattern that matches no permanent node attribute is not an error.
    if not matches:
        what = "Error performing operation: No such device or address"
        why = f"{name} is not set" if name else "nothing matches"
        output.print_error(f"{output.name}: {what}: {why}")
        return EXIT_NO_SUCH_OBJECT
    own_id = output.options.value("id")
    by_id = f"id={own_id}" if own_id else ""
    for entry in matches:
        text = entry.value if output.is_quiet else f"scope={location.scope} {by_id} name={entry.name} value={entry.value}"
        output.item(text, "attribute", name=entry.name, value=entry.value, id=own_id or None, scope=location.scope)
    return 0


def _usage_error(message: str, remedy: str) -> Refused:
    return refusal("crm_attribute.usage", message, "", remedy, exit_code=EXIT_USAGE)
