"""The crm_resource commands --validate and --force-*, which run an agent action on this host, bypassing the cluster."""

from __future__ import annotations

import os

from standfast.base.agent_output import EXIT_REASON_PREFIX
from standfast.base.exit_codes import EXIT_UNIMPLEMENTED, EXIT_UNSAFE, EXIT_USAGE, refusal
from standfast.base.secret_values import SECRET_FILE_PLACEHOLDER
from standfast.compat.exit_codes import exit_code_description, ocf_exit_code_text
from standfast.host.agent_action import ActionResult, run_action_capturing_output
from standfast.scheduler.actions.operation_settings import action_meta_attributes, find_op_config, rsc_params
from standfast.scheduler.cluster_model import Resource, Variant
from standfast.tools.pacemaker.crm_resource_request import CrmResourceInvocation, strip_clone_suffix
from standfast.tools.time_text import parse_time_option_s

DEFAULT_ACTION_TIMEOUT_S = 20.0
_AGENT_ACTION_BY_COMMAND = {"validate": "validate-all", "force-check": "monitor"}


def run(asked: CrmResourceInvocation) -> int:
    """Run the agent action and return its exit code. Raise Refused if the resource cannot be run directly."""
    command = asked.options.last(("validate", "force-check", "force-start", "force-stop", "force-promote", "force-demote"))
    action = _AGENT_ACTION_BY_COMMAND.get(command, command.removeprefix("force-"))
    overrides = dict(word.partition("=")[::2] for word in asked.options.rest)
    timeout_s = parse_time_option_s(asked.options.value("timeout"), 0)
    if "agent" in asked.options or "class" in asked.options:
        name, agent = "", _agent_from_options(asked)
        parameters = dict(item.partition("=")[::2] for item in asked.options.values("option"))
    else:
        resource = _target_primitive(asked, command)
        name, agent = strip_clone_suffix(resource.id), ":".join(part for part in resource.agent if part)
        parameters = dict(rsc_params(asked.cluster, resource, asked.cluster.find_node(os.uname().nodename)))
        config = find_op_config(resource, action, 0, include_disabled=True)
        timeout_s = timeout_s or int(action_meta_attributes(asked.cluster, resource, None, action, 0, config)["timeout"]) / 1000
        parameters |= {f"CRM_meta_{key.replace('-', '_')}": value for key, value in resource.meta.items() if ":" not in key}
        if parameters.get("CRM_meta_replication_key") == SECRET_FILE_PLACEHOLDER:
            parameters["CRM_meta_replication_key"] = "true"  # As in an action of the cluster. The key is no secret of the agent.

    level = asked.options.value(command)
    parameters |= {**overrides, **({"OCF_CHECK_LEVEL": level} if level else {})}
    verbosity = len(asked.options.values("verbose"))
    ended = run_action_capturing_output(
        name or "test", agent, action, parameters, timeout_s or DEFAULT_ACTION_TIMEOUT_S, verbosity
    )
    _print_action_result(asked, command, name, agent, overrides, ended)
    if ended.code:
        asked.output.print_error(f"crm_resource: Error performing operation: {exit_code_description(ended.code)}")
    return ended.code


def _agent_from_options(invocation: CrmResourceInvocation) -> str:
    """Return the agent named by --class, --provider and --agent. Raise Refused (exit code 64) if there is no such agent."""
    standard, provider, agent = (invocation.options.value(key) for key in ("class", "provider", "agent"))
    wrong = ""
    if standard == "ocf":
        wrong = "" if provider and agent else "--provider and --agent are required with --class=ocf"
    elif provider:
        wrong = "--provider is supported only with --class=ocf"
    elif not standard or not agent:
        wrong = "--class is required with --agent" if agent else "--agent is required with --class"
    if not wrong:
        from standfast.host.installed_agents import list_agent_classes, list_agents

        if standard not in list_agent_classes() or agent not in list_agents(standard, provider):
            wrong = f"{':'.join(part for part in (standard, provider, agent) if part)} is not a known resource agent"
    if wrong:
        raise refusal("crm_resource.usage", wrong, exit_code=EXIT_USAGE)
    return ":".join(part for part in (standard, provider, agent) if part)


def _target_primitive(invocation: CrmResourceInvocation, command: str) -> Resource:
    """Return the primitive resource whose agent `command` should run. For a clone, return its first instance.

    Raise Refused with exit code 3 for a group or bundle. Raise Refused with exit code 107 if the command would start, promote
    or demote a clone that is already active, unless --force was given.
    """
    resource = invocation.scheduler_resource()
    if resource.variant == Variant.CLONE:
        is_change = command in {"force-start", "force-promote", "force-demote"}
        if is_change and not invocation.is_forced and any(child.active_nodes for child in resource.children):
            what = f"It is not safe to {command} {resource.id} here: the cluster claims it is already active"
            remedy = "set target-role=Stopped first, or add --force"
            raise refusal("crm_resource.unsafe", what, "", remedy, exit_code=EXIT_UNSAFE)
        resource = resource.children[0]
    if resource.variant != Variant.PRIMITIVE or resource.bundle() is not None:
        kind = "group" if resource.variant == Variant.GROUP else "bundled"
        what = f"Sorry, the {command} option doesn't support {kind} resources"
        raise refusal("crm_resource.by-hand", what, "", "name a primitive", exit_code=EXIT_UNIMPLEMENTED)
    return resource


def _print_action_result(
    invocation: CrmResourceInvocation, command: str, name: str, agent: str, overrides: dict[str, str], result: ActionResult
) -> None:
    reasons = [
        line.removeprefix(EXIT_REASON_PREFIX) for line in result.stderr.splitlines() if line.startswith(EXIT_REASON_PREFIX)
    ]
    for key, value in overrides.items():
        whose = f" for '{name}'" if name else ""
        invocation.output.say(f"Overriding the cluster configuration{whose} with '{key}' = '{value}'\n")

    words = ": ".join([ocf_exit_code_text(result.code), *reasons[-1:]])
    invocation.output.say(f"Operation {command}{f' for {name}' if name else ''} ({agent}) returned {result.code} ({words})\n")
    is_shown = command != "validate" or invocation.output.is_verbose or result.code
    invocation.output.say(result.stdout + result.stderr if is_shown else "")
    tree = invocation.output.tree
    if tree is None:
        return

    standard, *provider, kind = agent.split(":")
    about = {"action": command, "class": standard, "type": kind, "rsc": name or None, "provider": next(iter(provider), None)}
    status = {
        "code": str(result.code),
        "message": ocf_exit_code_text(result.code),
        "execution_code": "0",
        "execution_message": "complete",
    }
    with tree.open("resource-agent-action", **about):
        with tree.open("overrides"):
            for key, value in overrides.items():
                tree.add_empty_element("override", name=key, value=value, rsc=name or None)
        tree.add_empty_element("agent-status", **status, reason=reasons[-1] if reasons else None)
        if result.stdout or result.stderr:
            tree.command(result.code, result.stdout, result.stderr)
