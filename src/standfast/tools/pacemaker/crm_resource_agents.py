"""The crm_resource commands that list this host's resource agents and print their metadata."""

from __future__ import annotations

from collections.abc import Sequence

from standfast.base.exit_codes import EXIT_NO_SUCH_OBJECT, refusal
from standfast.base.report import Refused, error
from standfast.host import installed_agents
from standfast.tools.pacemaker.crm_resource_request import CrmResourceInvocation

_STANDARDS = ("ocf", "lsb", "service", "systemd", "stonith")
"""The agent standards, in the order in which Pacemaker lists them."""


def print_standards(invocation: CrmResourceInvocation) -> int:
    known = installed_agents.list_agent_classes()
    found = [name for name in _STANDARDS if name in known]
    if invocation.output.tree is not None:
        invocation.output.tree.add_list("standards", found)
    invocation.output.say("".join(f"{name}\n" for name in found))
    return 0


def print_all_providers(invocation: CrmResourceInvocation) -> int:
    return _print_names(invocation, installed_agents.providers(), "provider", standard="ocf")


def print_agent_providers(invocation: CrmResourceInvocation) -> int:
    """Print the providers that have the named OCF agent. Raise Refused (exit code 105) if there are none."""
    agent = invocation.options.value("alternatives")
    found = installed_agents.providers(agent)
    if not found:
        raise refusal("agents.unknown", f"No OCF providers found for {agent}", exit_code=EXIT_NO_SUCH_OBJECT)
    return _print_names(invocation, found, "provider", **{"for": agent})


def print_agents_of_standard(invocation: CrmResourceInvocation) -> int:
    """Print the agents of a standard, or of one provider. Raise Refused (exit code 1) if there are none."""
    standard, _, provider = invocation.options.value("agents").partition(":")
    found: Sequence[str] = ()
    if standard in installed_agents.list_agent_classes():
        found = installed_agents.list_agents(standard, provider)
    if not found:
        what = f"No agents found for standard '{standard}'" + (f" and provider '{provider}'" if provider else "")
        raise Refused(error("agents.class", what, "", f"one of: {', '.join(installed_agents.list_agent_classes())}"))
    return _print_names(invocation, found, "agent", standard=standard, provider=provider or None)


def show_metadata(invocation: CrmResourceInvocation) -> int:
    """Print an agent's metadata unchanged. Raise Refused (exit code 105) if the agent is not installed."""
    spec = invocation.options.value("metadata")
    if ":" not in spec:
        raise refusal("agents.unknown", f"'{spec}' is not a valid agent specification", exit_code=EXIT_NO_SUCH_OBJECT)
    try:
        text = installed_agents.metadata(installed_agents.resolve_agent_name(spec)).decode(errors="replace")
    except Refused as refused:
        why = refused.reports[0].as_one_line()
        report = error("agents.metadata", f"Metadata query for {spec} failed", why, refused.reports[0].remedy)
        raise Refused(report, exit_code=EXIT_NO_SUCH_OBJECT) from None
    if invocation.output.tree is not None:
        invocation.output.tree.add_cdata_element("metadata", text)
    invocation.output.say(text if text.endswith("\n") else f"{text}\n")
    return 0


def _print_names(asked: CrmResourceInvocation, found: Sequence[str], element: str, **about: str | None) -> int:
    tree = asked.output.tree
    if tree is not None:
        with tree.open(f"{element}s", **about):
            for name in found:
                tree.text(element, name)
    asked.output.say("".join(f"{name}\n" for name in found))
    return 0
