"""`crm_resource` locates, moves, bans and cleans up resources, edits their parameters, and lists agents.

Its output and exit codes match Pacemaker 2.1.5.
"""

from __future__ import annotations

from standfast.base.exit_codes import EXIT_CONFIG, EXIT_ERROR, EXIT_NO_SUCH_OBJECT, EXIT_USAGE, refusal
from standfast.cli.option_parser import CommandLineDefinition, ParsedOptions, option
from standfast.cli.tool_runner import ToolOutputCollector, tool_entry_point
from standfast.tools.pacemaker.crm_resource_request import CrmResourceInvocation

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

_QUERY_OPTIONS = (
    option("list", "L", "list", text="all resources with their state (the default)"),
    option("raw", "l", "list-raw", text="the ids of all primitives"),
    option("operations", "O", "list-operations", text="what was done, of active resources; with -r and -N of these"),
    option("all-operations", "o", "list-all-operations", text="the same for all resources"),
    option("standards", "list-standards", text="the standards of agents"),
    option("providers", "list-ocf-providers", text="the providers of OCF agents"),
    option("agents", "list-agents", value="STD[:PROV]", text="the agents on this host of a standard and a provider"),
    option("alternatives", "list-ocf-alternatives", value="AGENT", text="the providers that have an OCF agent of this name"),
    option("metadata", "show-metadata", value="SPEC", text="the meta-data of the agent class:provider:agent"),
    option("xml", "q", "query-xml", text="a resource's definition, its template filled in"),
    option("raw-xml", "w", "query-xml-raw", text="the same without expanding templates"),
    option("options", "list-options", value="LIST", text="what can be set: primitive (meta-attributes) or fencing (parameters)"),
    option("get", "g", "get-parameter", value="NAME", text="a parameter (with -m a meta-attribute, with -z a utilization)"),
    option("locate", "W", "locate", text="the nodes where a resource runs"),
    option("constraints", "a", "constraints", text="its locations and colocations; with --recursive also theirs"),
    option("stack", "A", "stack", text="the same as --constraints --recursive"),
    option("why", "Y", "why", text="what keeps resources from running"),
)
_COMMAND_OPTIONS = (
    option("validate", "validate", takes="maybe", value="LEVEL",
           text="have the agent check its parameters: of -r, or of --class, --provider, --agent and --option"),
    option("cleanup", "C", "cleanup", text="clear failures and probe again"),
    option("refresh", "R", "refresh", text="clear the operation history and probe again"),
    option("refresh", "P", "reprobe"),
    option("set", "p", "set-parameter", value="NAME", text="set a parameter to the value of -v"),
    option("delete-parameter", "d", "delete-parameter", value="NAME", text="remove a parameter"),
    option("get-property", "G", "get-property", takes="value"),
    option("set-property", "S", "set-property", takes="value"),
)  # fmt: skip
_LOCATION_OPTIONS = (
    option("move", "M", "move", "migrate", text="move a resource to the node of -N, or away from where it is"),
    option("ban", "B", "ban", text="keep a resource off the node of -N, or off its current node"),
    option("clear", "U", "clear", "un-move", "un-migrate", text="remove the constraints created by --move and --ban"),
    option("expired", "e", "expired", text="with --clear: only expired constraints"),
    option("lifetime", "u", "lifetime", value="TIME", text="for how long, as ISO 8601 duration (PT1H)", if_empty=EXIT_USAGE),
    option("promoted", "promoted", text="only the promoted role"),
    option("promoted", "master"),
)
_ADVANCED_OPTIONS = (
    option("delete", "D", "delete", text="delete a resource from the configuration; needs -t"),
    option("fail", "F", "fail", text="tell the cluster that a resource has failed on the node of -N"),
    option("restart", "restart", text="stop a resource and what depends on it, start it again, and wait for both"),
    option("wait", "wait", text="wait until the cluster is idle"),
    option("digests", "digests", text="hashes of the parameters, used to detect changes; needs -N"),
    option("force-demote", "force-demote", text="have the agent do it on this host, bypassing the cluster"),
    option("force-stop", "force-stop", text="the same: stop"),
    option("force-start", "force-start", text="the same: start"),
    option("force-promote", "force-promote", text="the same: promote"),
    option("force-check", "force-check", takes="maybe", value="LEVEL", text="the same: monitor, at this level"),
)
_ADDITIONAL_OPTIONS = (
    option("resource", "r", "resource", value="ID", text="the resource", if_empty=EXIT_NO_SUCH_OBJECT),
    option("node", "N", "node", value="NAME", text="the node", if_empty=EXIT_NO_SUCH_OBJECT),
    option("node", "H", "host-uname", takes="value"),
    option("idle", "j", "pending"),
    option("recursive", "recursive", text="with -p and -a: also what is colocated with the resource"),
    option("element", "t", "resource-type", value="ELEMENT", text="with -D: what the resource is (primitive, group, ...)"),
    option("value", "v", "parameter-value", value="VALUE", text="with -p: the value"),
    option("meta", "m", "meta", text="a meta-attribute instead of a parameter"),
    option("utilization", "z", "utilization", text="a utilization attribute instead of a parameter"),
    option("attribute", "element", text="an attribute of the resource's XML element instead of a parameter"),
    option("operation", "n", "operation", value="NAME", text="with -C: only failures of this operation"),
    option("interval", "I", "interval", value="TIME", text="with -n: of this interval (default 0)"),
    option("class", "class", value="CLASS", text="with --validate: the agent's standard"),
    option("agent", "agent", value="AGENT", text="with --validate: the agent"),
    option("provider", "provider", value="PROVIDER", text="with --validate: the agent's provider"),
    option("option", "option", value="NAME=VALUE", text="with --validate: a parameter (may be repeated)"),
    option("set-name", "s", "set-name", value="ID", text="with -p, -d: the set of this XML id", if_empty=EXIT_CONFIG),
    option("nvpair", "i", "nvpair", value="ID", text="with -p, -d: the attribute with this XML id", if_empty=EXIT_CONFIG),
    option("all", "all", text="with --list-options: advanced ones too"),
    option("file", "x", "xml-file", takes="value", if_empty=EXIT_ERROR),
    option("timeout", "T", "timeout", value="TIME", text="give up after this time (--wait, --restart, --force-*)"),
    option("force", "f", "force",
           text="only the resource that is named, not what it belongs to; move even to the node where it runs"),
)  # fmt: skip
COMMAND = CommandLineDefinition(
    "crm_resource",
    "Show resources, move them, change their parameters, clean up after failures.",
    {
        "Queries": _QUERY_OPTIONS,
        "Commands": _COMMAND_OPTIONS,
        "Locations": _LOCATION_OPTIONS,
        "Advanced": _ADVANCED_OPTIONS,
        "Further options": _ADDITIONAL_OPTIONS,
    },
    notes="""\
Examples:
  crm_resource -r web --move -N node2      move web to node2, until --clear
  crm_resource -r web --clear              let it run anywhere again
  crm_resource -r web -m -p target-role -v Stopped
  crm_resource -r web --cleanup            after you have fixed the cause""",
)
_HANDLER_NAME_BY_COMMAND = {
    "list": "show.resources",
    "raw": "show.ids",
    "operations": "show.active_operations",
    "all-operations": "show.all_operations",
    "xml": "show.definition",
    "raw-xml": "show.written_definition",
    "locate": "places.print_resource_locations",
    "standards": "agents.print_standards",
    "providers": "agents.print_all_providers",
    "agents": "agents.print_agents_of_standard",
    "alternatives": "agents.print_agent_providers",
    "metadata": "fence_agents.show_metadata",
    "constraints": "constraints.show",
    "stack": "constraints.show",
    "why": "constraints.why",
    "digests": "constraints.digests",
    "options": "parameters.list_all",
    "get": "parameters.get",
    "get-property": "parameters.get",
    "set-property": "parameters.set_value",
    "set": "parameters.set_value",
    "delete-parameter": "parameters.delete_value",
    "move": "moves.move",
    "ban": "moves.ban",
    "clear": "moves.clear",
    "cleanup": "recovery.cleanup",
    "refresh": "recovery.refresh",
    "fail": "recovery.fail",
    "restart": "recovery.restart",
    "wait": "recovery.wait",
    "delete": "recovery.delete_resource",
    **dict.fromkeys(("validate", "force-check", "force-start", "force-stop", "force-promote", "force-demote"), "by_hand.run"),
}
"""Maps each crm_resource command to the function that implements it, as a string `MODULE.FUNCTION`.

MODULE omits the prefix "crm_resource_". Strings are used so that only the module of the chosen command has to be imported.
"""
_READ_ONLY_COMMANDS = (*(item.key for item in _QUERY_OPTIONS), "get-property")
_COMMANDS_WITHOUT_NODE_CHECK = ("delete", "standards", "providers", "agents", "alternatives", "metadata", "options")
"""The commands for which Pacemaker does not check that the node of -N exists."""
_COMMANDS_WITH_ARGUMENTS = ("digests", "force-check", "force-start", "force-stop", "force-promote", "force-demote", "validate")


@tool_entry_point(COMMAND)
def main(options: ParsedOptions, output: ToolOutputCollector) -> int:
    command = options.last(tuple(_HANDLER_NAME_BY_COMMAND)) or "list"
    _check_option_conflicts(options, command)
    asked = CrmResourceInvocation(options, output, waits=command in {"wait", "restart"})
    module, _, name = _HANDLER_NAME_BY_COMMAND[command].partition(".")
    # __import__ avoids the startup cost of importing importlib.
    functions: Mapping[str, Callable[[CrmResourceInvocation], int]] = vars(
        __import__(f"standfast.tools.pacemaker.crm_resource_{module}", fromlist=[name])
    )
    if command not in _COMMANDS_WITHOUT_NODE_CHECK:
        asked.node()  # reject an unknown -N node, even if the command does not use it
    return functions[name](asked)


def _check_option_conflicts(options: ParsedOptions, command: str) -> None:
    """Raise Refused (exit code 64) if the options conflict with each other or with the command."""
    wrong = ""
    if options.rest and command not in _COMMANDS_WITH_ARGUMENTS:
        words = [f"\n[{number} of {len(options.rest)}] {word}" for number, word in enumerate(options.rest, 1)]
        wrong = "non-option ARGV-elements:" + "".join(words)
    elif "expired" in options and command != "clear":
        wrong = "--expired requires --clear or -U"
    elif {"class", "agent", "provider"} & {key for key, _ in options.given}:
        if "resource" in options:
            wrong = "--class, --agent, and --provider cannot be used with -r/--resource"
        elif _HANDLER_NAME_BY_COMMAND[command] != "by_hand.run":
            wrong = "--class, --agent, and --provider can only be used with --validate and --force-*"
    elif "option" in options:
        wrong = "--option must be used with --validate and without -r"
    elif "file" in options and command not in _READ_ONLY_COMMANDS:
        wrong = "--xml-file is only read"
    if wrong:
        raise refusal("crm_resource.usage", wrong, exit_code=EXIT_USAGE)
