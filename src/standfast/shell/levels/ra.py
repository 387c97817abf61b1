"""`crm ra` lists and describes the resource agents on this host. It works without a running cluster."""

from __future__ import annotations

import shutil
import textwrap
from collections.abc import Iterator
from dataclasses import asdict
from typing import TYPE_CHECKING

from standfast.shell import agent_lookup
from standfast.shell.agent_lookup import format_parameter_help_line, providers, require_metadata
from standfast.shell.command_table import Arity, CommandCall, Level, command, split_output_option, usage_error

if TYPE_CHECKING:
    from standfast.crm_language.configuration_check import Metadata


class RaLevel(Level):
    """The `ra` level, which queries the resource agents directly instead of through the cluster."""

    name = "ra"

    @command("classes", "list the classes of agents and the providers of ocf")
    def do_classes(self, _call: CommandCall) -> bool:
        """Print the agent classes. The `ocf` line also lists its providers, as in `ocf / heartbeat pacemaker`."""
        from standfast.host import installed_agents

        for name in installed_agents.list_agent_classes():
            found = installed_agents.providers() if name == "ocf" else ()
            self.output.write(f"{name} / {' '.join(found)}" if found else name)
        return True

    @command("list CLASS [PROVIDER]", "list the agents of a class", completes=("agent_class", "provider"))
    def do_list(self, call: CommandCall) -> bool:
        words, form = split_output_option(call.words)
        if not 1 <= len(words) <= 2:
            raise usage_error("list CLASS [PROVIDER]")
        found = agent_lookup.list_agents(words[0], words[1] if len(words) == 2 else "")
        if form == "json" or self.session.options.wants_json:
            self.session.write_json(list(found))
        else:
            self.output.write(_format_in_columns(found) if self.output.is_interactive else "\n".join(found))
        return True

    @command("providers TYPE [CLASS]", "list who provides an agent", completes=("agent",), takes=Arity(1, 2))
    def do_providers(self, call: CommandCall) -> bool:
        """Print the providers of an OCF agent. Other agent classes have no providers."""
        found = providers(call.words[0]) if call.words[1:] in ((), ("ocf",)) else ()
        self.output.write(" ".join(found))
        return True

    @command("info [CLASS:[PROVIDER:]]TYPE", "show an agent's description and parameters", "meta", completes=("agent",))
    def do_info(self, call: CommandCall) -> bool:
        """Print an agent's description, its parameters with their defaults, and its operations with their advised timeouts."""
        from standfast.crm_language.parse_objects import split_agent_spec

        words, form = split_output_option(call.words)
        if len(words) != 1:
            raise usage_error("info [CLASS:[PROVIDER:]]TYPE")
        parts = split_agent_spec(words[0], providers)
        if not any(parts):
            raise usage_error("info [CLASS:[PROVIDER:]]TYPE", f"{words[0]!r} is not the name of an agent")
        metadata = require_metadata(*parts)
        name = ":".join(part for part in parts if part)
        if form == "json" or self.session.options.wants_json:
            self.session.write_json({"agent": name, **asdict(metadata)})
        else:
            self.output.write("\n".join(_agent_description_lines(name, metadata)))
        return True

    @command(
        "validate [CLASS:[PROVIDER:]]TYPE [NAME=VALUE...]",
        "have an agent validate parameters on this host",
        completes=("agent",),
    )
    def do_validate(self, call: CommandCall) -> bool:
        from standfast.crm_language.parse_objects import split_agent_spec
        from standfast.shell.manual_agent_actions import validate

        pairs = [word.partition("=") for word in call.words[1:]]
        parts = split_agent_spec(call.words[0], providers) if call.words else ("", "", "")
        if not any(parts) or not all(equals for _, equals, _ in pairs):
            raise usage_error("validate [CLASS:[PROVIDER:]]TYPE [NAME=VALUE...]")
        agent = ":".join(part for part in parts if part)
        return validate(self.output, parts[-1], agent, {name: value for name, _, value in pairs})


def _agent_description_lines(name: str, metadata: Metadata) -> Iterator[str]:
    yield f"{metadata.shortdesc} ({name})" if metadata.shortdesc else name
    if metadata.longdesc:
        yield from ("", metadata.longdesc.strip())
    if metadata.parameters:
        yield from ("", "Parameters (*: required, []: default):")
    for parameter in metadata.parameters:
        yield from ("", format_parameter_help_line(parameter))
        for paragraph in parameter.longdesc.strip().split("\n\n"):
            yield from (f"    {line}" for line in textwrap.wrap(" ".join(paragraph.split()), 76))

    shown = [action for action in metadata.actions if action.name not in ("meta-data", "validate-all")]
    if shown:
        yield from ("", "Operations' defaults (advisory minimum):", "")
    width = max((len(action.name) for action in shown), default=0)
    for action in shown:
        fields = (("timeout", action.timeout), ("interval", action.interval), ("depth", action.depth), ("role", action.role))
        text = " ".join(f"{key}={value}" for key, value in fields if value and (key, value) != ("interval", "0"))
        yield f"    {action.name:<{width}}  {text}".rstrip()


def _format_in_columns(names: tuple[str, ...]) -> str:
    if not names:
        return ""
    cell = max(len(name) for name in names) + 2
    count = max(shutil.get_terminal_size().columns // cell, 1)
    rows = [names[start : start + count] for start in range(0, len(names), count)]
    return "\n".join("".join(name.ljust(cell) for name in row).rstrip() for row in rows)
