"""`stonith_admin` queries fence devices, fences nodes on request and shows the fencing history. Its output and exit codes
match Pacemaker 2.1.5.
"""

from __future__ import annotations

import os
import time
from collections.abc import Callable, Mapping, Sequence
from typing import Any

from standfast.base.agent_names import translate_glue_plugin_parameters
from standfast.base.exit_codes import EXIT_NO_SUCH_OBJECT, EXIT_USAGE, refusal
from standfast.base.report import Refused, error
from standfast.cli.manager_client import ManagerClient, report_if_disconnected
from standfast.cli.option_parser import CommandLineDefinition, ParsedOptions, option
from standfast.cli.tool_runner import ToolOutputCollector, tool_entry_point
from standfast.compat.date_text import ctime_text, iso_text
from standfast.compat.status_sections import describe_fencing_record, fence_event_attributes, newest_fencing_records
from standfast.fencing import failure_reasons
from standfast.fencing.fencing_devices import FENCING_ANSWER_TIMEOUT_S, agent_action, parse_host_list
from standfast.host import fence_agents
from standfast.host.secret_files import parameters_for_manual_run

DEFAULT_TIMEOUT_S = 120
_QUERY_OPTIONS = (
    option("list", "l", "list", value="HOST", text="devices that can fence a node"),
    option("registered", "L", "list-registered", text="all devices of the configuration"),
    option("installed", "I", "list-installed", text="the fence agents on this host"),
    option("targets", "s", "list-targets", value="DEVICE", text="nodes that a device says it fences"),
    option("metadata", "M", "metadata", text="the meta-data of the agent given with -a"),
    option("query", "Q", "query", value="DEVICE", text="ask a device whether it works"),
    option("history", "H", "history", value="NODE", text="the last success ('*': of all nodes; -V: everything; -c: forget)"),
    option("last", "h", "last", value="HOST", text="when a node was last fenced"),
    option("validate", "K", "validate", text="have the agent of -a check the parameters of -o and -e"),
)
_FENCING_OPTIONS = (
    option("fence", "F", "fence", value="HOST", text="turn a node off"),
    option("unfence", "U", "unfence", value="HOST", text="unfence a node"),
    option("reboot", "B", "reboot", value="HOST", text="restart a node"),
    option("confirm", "C", "confirm", value="HOST", text="confirm that a node is down"),
)
_ADDITIONAL_OPTIONS = (
    option("cleanup", "c", "cleanup", text="with -H: clear the fencing history"),
    option("broadcast", "b", "broadcast", text="accepted: every node has the whole history"),
    option("agent", "a", "agent", value="AGENT", text="the fence agent (with -M and -K)", if_empty=EXIT_NO_SUCH_OBJECT),
    option("option", "o", "option", value="NAME=VALUE", text="with -K: a parameter (may be repeated)"),
    option("environment", "e", "env-option", value="NAME", text="with -K: the parameter from the variable OCF_RESKEY_NAME"),
    option("tag", "T", "tag", value="TAG", text="the name under which the history has this request"),
    option("device", "v", "device", takes="maybe", value="DEVICE", text="with -K: the device that the parameters are for"),
    option("timeout", "t", "timeout", value="SECONDS", text=f"how long each device may take (default {DEFAULT_TIMEOUT_S})"),
    option("delay", "y", "delay", value="SECONDS", text="wait before fencing"),
    option("as-id", "n", "as-node-id", text="with -h: the node is given by its id"),
    option("tolerance", "tolerance", value="SECONDS", text="do nothing if the same action succeeded within this time"),
    option("quiet", "q", "quiet", text="say less"),
)
_UNSUPPORTED_OPTIONS = (
    option("not-here", "R", "register", takes="value"),
    option("not-here", "D", "deregister", takes="value"),
    option("not-here", "r", "register-level", takes="value"),
    option("not-here", "d", "deregister-level", takes="value"),
    option("index", "i", "index", takes="value"),
)
COMMAND = CommandLineDefinition(
    "stonith_admin",
    "Show fencing devices and what was fenced, and fence nodes by hand.",
    {"Queries": _QUERY_OPTIONS, "Fencing": _FENCING_OPTIONS, "Further options": (*_ADDITIONAL_OPTIONS, *_UNSUPPORTED_OPTIONS)},
    notes="""\
Devices and levels are made in the configuration, and nowhere else:
  crm configure primitive fence-n1 stonith:fence_ipmilan params ...
  crm configure fencing_topology n1: fence-n1""",
)
_ACTIONS = tuple(item.key for item in (*_QUERY_OPTIONS, *_FENCING_OPTIONS, _UNSUPPORTED_OPTIONS[0]))
_FENCE_ACTION_BY_OPTION = {"fence": "off", "reboot": "reboot", "unfence": "on"}
_POWER_STATES = ("on", "off")
"""Some fence agents print one of these words after each target in their list. They are not names of targets."""


@tool_entry_point(COMMAND)
def main(options: ParsedOptions, output: ToolOutputCollector) -> int:
    action = options.last(_ACTIONS)
    if not action:
        raise _usage_error("a command is needed", "--help lists them")
    if action == "not-here":
        raise _usage_error("devices and levels are made in the configuration", "crm configure primitive NAME stonith:AGENT ...")
    if action == "installed":
        return _print_list(output, fence_agents.installed_agent_names(), "installed fence devices")
    if action in {"metadata", "validate"}:
        if not options.value("agent"):
            raise _usage_error("Please specify an agent to query using -a,--agent [value]", "")
        return (_print_agent_metadata if action == "metadata" else _validate_device_parameters)(options, output)
    wait_s = _numeric_option(options, "timeout", DEFAULT_TIMEOUT_S) + 10
    if action in _FENCE_ACTION_BY_OPTION:
        wait_s += _numeric_option(options, "delay", 0) + FENCING_ANSWER_TIMEOUT_S
    manager = ManagerClient("stonith_admin", timeout_s=wait_s)
    try:
        return _HANDLERS[action](manager, options, output, options.value(action))
    except Refused as refused:
        if output.tree is None:
            report_if_disconnected("stonith_admin", refused)
        raise


# ---- Fencing ----


def _fence_node(manager: ManagerClient, options: ParsedOptions, output: ToolOutputCollector, node: str) -> int:  # noqa: ARG001
    action = _FENCE_ACTION_BY_OPTION[options.last(tuple(_FENCE_ACTION_BY_OPTION))]
    if _was_recently_fenced(manager, options, node, action):
        return 0
    delay_s, timeout_s = _numeric_option(options, "delay", 0), _numeric_option(options, "timeout", DEFAULT_TIMEOUT_S)
    try:
        manager.call("fence", node=node, action=action, client=_client_name(options), delay_s=delay_s, timeout_s=timeout_s)
    except Refused as refused:
        if any(failure_reasons.is_lack_of_device(report.why) for report in refused.reports):
            raise Refused(*refused.reports, exit_code=EXIT_NO_SUCH_OBJECT) from None
        raise
    return 0


def _was_recently_fenced(manager: ManagerClient, options: ParsedOptions, target: str, action: str) -> bool:
    """Return True if the same fencing action on the target succeeded within the last --tolerance seconds."""
    tolerance_s = _numeric_option(options, "tolerance", 0)
    if not tolerance_s:
        return False
    records = manager.call("fence.history", node=target)["records"]
    since_s = time.time() - tolerance_s
    return any(r["phase"] == "success" and r["action"] == action and r["completed_s"] >= since_s for r in records)


def _confirm_node_is_down(manager: ManagerClient, options: ParsedOptions, output: ToolOutputCollector, node: str) -> int:  # noqa: ARG001
    manager.call("fence.confirm", node=node, client=_client_name(options))
    return 0


# ---- History ----


def _run_history_command(manager: ManagerClient, options: ParsedOptions, output: ToolOutputCollector, target: str) -> int:
    everything = target in {"", "*"}
    arguments: dict[str, Any] = {} if everything else {"node": target}
    if "cleanup" in options:
        manager.call("fence.history", forget=True, **arguments)
        output.say(f"cleaning up fencing-history{'' if everything else f' for node {target}'}\n")
        return 0

    records = manager.call("fence.history", **arguments)["records"]
    # `-v` is short for --device, but without a value it asks for the full history, like --verbose.
    is_full = output.is_verbose or ("device" in options and not options.value("device"))
    shown = records if is_full else [r for r in newest_fencing_records(records) if r["phase"] == "success"]
    if output.tree is not None:
        with output.tree.open("list", name="fencing history", count=str(len(shown))):
            for record in shown:
                output.tree.element("fence_event", fence_event_attributes(record))
    elif output.is_quiet:
        output.say("".join(f"{r['completed_s']}\n" for r in shown[:1]))
    else:
        output.say("".join(f"{describe_fencing_record(r, records, is_full=is_full)}\n" for r in shown))
        output.say(f"{_count_with_noun(len(shown), 'event')} found\n")

    return 0


def _print_last_fencing(manager: ManagerClient, options: ParsedOptions, output: ToolOutputCollector, target: str) -> int:
    node = target
    if "as-id" in options:
        names = {item.get("id"): item.get("uname", "") for _, item in manager.find_elements("/cib/configuration/nodes/node")}
        node = names.get(target, target)
    records = manager.call("fence.history", node=node)["records"]
    when_s = max((r["completed_s"] for r in records if r["phase"] == "success"), default=0)
    if when_s:
        output.item(f"Node {target} last fenced at: {ctime_text(when_s)}", "last-fenced", target=target, when=iso_text(when_s))
    else:
        output.say(f"Node {target} has never been fenced\n")
    return 0


# ---- Devices and agents ----


def _list_devices(manager: ManagerClient, options: ParsedOptions, output: ToolOutputCollector, node: str) -> int:
    reply = manager.call("fence.devices", **({"node": node} if "list" in options else {}))
    return _print_list(output, [name for name, _, _ in reply["devices"]], "registered fence devices")


def _print_list(
    output: ToolOutputCollector, names: Sequence[str], title: str, noun: str = "fence device", item: str | None = "device"
) -> int:
    if output.tree is not None:
        output.tree.add_list(title, names, item)
    output.say("".join(f"{name}\n" for name in names))
    output.say(f"{_count_with_noun(len(names), noun)} found\n")
    return 0


def _monitor_device(manager: ManagerClient, options: ParsedOptions, output: ToolOutputCollector, name: str) -> int:  # noqa: ARG001
    """Check a fence device by running its agent's monitor action on this host."""
    answer = fence_agents.run_agent_action(*_fence_agent_call_arguments(manager, name, "monitor"))
    if answer.code:
        output.print_error(answer.stderr.rstrip())
    return int(answer.code != 0)


def _list_targets(manager: ManagerClient, options: ParsedOptions, output: ToolOutputCollector, name: str) -> int:  # noqa: ARG001
    answer = fence_agents.run_agent_action(*_fence_agent_call_arguments(manager, name, "list"))
    if answer.code:
        output.print_error(f"stonith_admin: Couldn't list targets: {answer.stderr.strip()}")
        return 1
    targets = [word for word in parse_host_list(answer.stdout) if word.lower() not in _POWER_STATES]
    return _print_list(output, targets, "fence targets", "fence target", None)


def _fence_agent_call_arguments(manager: ManagerClient, name: str, action: str) -> tuple[str, str, Mapping[str, str]]:
    """Return the agent, action and parameters for calling a fence device. Raise Refused (exit code 105) if it does not exist."""
    devices = {device: agent for device, agent, _ in manager.call("fence.devices")["devices"]}
    if name not in devices:
        report = error("fencing.no-such-device", f"there is no device {name}", "", "stonith_admin -L")
        raise Refused(report, exit_code=EXIT_NO_SUCH_OBJECT)
    found = manager.find_elements(f"//primitive[@id='{name}']/instance_attributes/nvpair")
    configured = tuple((pair["name"], pair.get("value", "")) for _, pair in found)
    for_agent = {key: value for key, value in configured if not key.startswith("pcmk_")}
    parameters = tuple(parameters_for_manual_run(name, for_agent, action).items())
    for _, primitive in manager.find_elements(f"//primitive[@id='{name}']"):
        parameters = translate_glue_plugin_parameters(primitive.get("type", ""), parameters)
    return devices[name], agent_action(configured, action), dict(parameters)


def _print_agent_metadata(options: ParsedOptions, output: ToolOutputCollector) -> int:
    try:
        answer = fence_agents.metadata(options.value("agent"))
    except Refused as refused:
        raise Refused(*refused.reports, exit_code=EXIT_NO_SUCH_OBJECT) from None
    if answer.code:
        why = answer.stderr.strip() or f"exit code {answer.code}"
        output.print_error(f"stonith_admin: Can't get fence agent meta-data: {why}")
        return 1
    output.say(answer.stdout)
    if output.tree is not None:
        output.tree.add_cdata_element("metadata", answer.stdout)
    return 0


def _validate_device_parameters(options: ParsedOptions, output: ToolOutputCollector) -> int:
    agent, device = options.value("agent"), options.value("device") or None
    parameters = dict(text.partition("=")[::2] for text in options.values("option"))
    parameters |= {name: os.environ.get(f"OCF_RESKEY_{name}", "") for name in options.values("environment")}
    try:
        answer = fence_agents.check(agent, parameters, _numeric_option(options, "timeout", DEFAULT_TIMEOUT_S))
        code = int(answer.code != 0)
    except Refused as refused:
        answer, code = fence_agents.AgentOutput(EXIT_NO_SUCH_OBJECT, "", refused.reports[0].what), EXIT_NO_SUCH_OBJECT

    if output.tree is None:
        on_device = f" on {device}" if device else ""
        output.say(f"Validation of {agent}{on_device} {'failed' if code else 'succeeded'}\n")
        output.say("".join(f"{text}\n" for text in (answer.stdout, answer.stderr) if text))
        return code

    with output.tree.open("validate", agent=agent, device=device, valid="false" if code else "true"):
        output.tree.command(answer.code, answer.stdout, answer.stderr)
    return code


_HANDLERS: dict[str, Callable[[ManagerClient, ParsedOptions, ToolOutputCollector, str], int]] = {
    **dict.fromkeys(_FENCE_ACTION_BY_OPTION, _fence_node),
    "confirm": _confirm_node_is_down,
    "history": _run_history_command,
    "last": _print_last_fencing,
    "list": _list_devices,
    "registered": _list_devices,
    "query": _monitor_device,
    "targets": _list_targets,
}


def _count_with_noun(count: int, noun: str) -> str:
    return f"{count} {noun}{'' if count == 1 else 's'}"


def _client_name(options: ParsedOptions) -> str:
    return options.value("tag") or f"stonith_admin.{os.getpid()}"


def _numeric_option(options: ParsedOptions, key: str, default: int) -> int:
    text = options.value(key).removesuffix("s")
    if not text:
        return default
    if not text.isdecimal():
        raise _usage_error(f"--{key} {text!r} is not a number of seconds", "see --help")
    return int(text)


def _usage_error(message: str, remedy: str) -> Refused:
    return refusal("stonith_admin.usage", message, "", remedy, exit_code=EXIT_USAGE)
