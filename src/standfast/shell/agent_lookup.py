"""Looks up resource agents: those installed on this host, and the native ones that are built into Standfast.

The crm syntax parser needs an agent's providers, and the configuration checks and `ra info` need its metadata. Providers and
metadata are cached until the shell exits.
"""

from __future__ import annotations

import functools
from importlib import resources
from typing import TYPE_CHECKING

from standfast.base.agent_names import NATIVE_AGENTS
from standfast.base.report import Refused
from standfast.base.unknown_names import nearest_word

if TYPE_CHECKING:
    from standfast.executor.agent_metadata import AgentMetadata, Parameter


@functools.cache
def providers(agent_type: str) -> tuple[str, ...]:
    """Return the providers that have an OCF agent of this type on this host."""
    native = {provider for _, provider, name in NATIVE_AGENTS if name == agent_type}
    return tuple(sorted(native | set(installed_providers(agent_type))))


@functools.cache
def cached_metadata(standard: str, provider: str, agent_type: str) -> AgentMetadata | None:
    """Return an agent's metadata, or None if the agent is not installed or prints no metadata.

    An installed agent that does not answer in time gets empty metadata, which is marked as overdue.
    """
    try:
        return require_metadata(standard, provider, agent_type)
    except Refused as refused:
        from standfast.executor import agent_metadata

        return agent_metadata.AgentMetadata(agent_type, is_overdue=True) if refused.reports[0].code == "agents.slow" else None


def require_metadata(standard: str, provider: str, agent_type: str) -> AgentMetadata:
    """Return an agent's metadata. Raise Refused if the agent is not installed or prints no metadata."""
    package = NATIVE_AGENTS.get((standard, provider, agent_type))
    if package is None:
        return installed_metadata(standard, provider, agent_type)
    from standfast.executor.agent_metadata import parse

    return parse(resources.files(package).joinpath("metadata.xml").read_bytes())


def metadata_by_agent_name(name: str) -> AgentMetadata | None:
    """Return the metadata of the agent written as `[CLASS:[PROVIDER:]]TYPE`, or None if it is unavailable."""
    from standfast.crm_language.parse_objects import split_agent_spec

    return cached_metadata(*split_agent_spec(name, providers))


def agent_parameters(name: str) -> tuple[Parameter, ...]:
    metadata = metadata_by_agent_name(name)
    return metadata.parameters if metadata is not None else ()


def format_parameter_help_line(parameter: Parameter) -> str:
    """Format an agent parameter as `NAME* (TYPE, [DEFAULT]): description`. The star marks a required parameter."""
    star = "*" if parameter.required else ""
    default = f", [{parameter.default}]" if parameter.default else ""
    return f"{parameter.name}{star} ({parameter.type or 'string'}{default}): {parameter.shortdesc}".rstrip()


def list_agents(standard: str, provider: str = "") -> tuple[str, ...]:
    """Return the agent names of a class, optionally of one provider only. Raise Refused if the class does not exist."""
    from standfast.host import installed_agents as lookup

    native = {name for own, by, name in NATIVE_AGENTS if own == standard and provider in ("", by)}
    return tuple(sorted(native | set(lookup.list_agents(standard, provider)), key=lambda name: (name.lower(), name)))


def most_similar_agent_type(name: str) -> str:
    """Return the available agent type that is spelled most like the one in `name`, or "" if none is similar."""
    *before, agent_type = name.split(":")
    try:
        return nearest_word(agent_type, list_agents(before[0] if before else "ocf"))
    except Refused:
        return ""


def installed_metadata(standard: str, provider: str, agent_type: str) -> AgentMetadata:
    from standfast.host import installed_agents

    agent = installed_agents.resolve_agent_name(":".join(part for part in (standard, provider, agent_type) if part))
    return installed_agents.read_parsed_metadata(agent)


def installed_providers(agent_type: str) -> tuple[str, ...]:
    from standfast.host import installed_agents

    return installed_agents.providers(agent_type)
