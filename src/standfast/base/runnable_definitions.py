"""Decides whether Standfast can run a resource's definition: its name, its agent and its parameters.

The schema accepts more than that, and a CIB may come from Pacemaker or from an earlier release. The commit, the scheduler, the
executor and `migrate --check` all ask here. Each function returns the reason as a phrase, or "" if there is no problem.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping

from lxml.etree import _Element as Element

from standfast.base.input_limits import ENVIRONMENT_BYTES_MAX, PARAMETER_VALUE_BYTES_MAX, PARAMETERS_MAX, format_size
from standfast.base.operations import AgentClass
from standfast.base.primitive_settings import agent_of, meta_attributes_of, parameters_of

OWN_VARIABLES_MAX = 64
OWN_VARIABLES_BYTES_MAX = 32 * 1024
"""The room that a resource's parameters must leave for the cluster's own variables.

An operation that fits into an agent's environment with this room also fits into one message between nodes.
"""

_FILE_NAME = re.compile(r"[A-Za-z0-9_][A-Za-z0-9_.@+-]{0,127}", re.ASCII)
_PATH_BELOW_A_FOLDER = re.compile(rf"/?{_FILE_NAME.pattern}(/{_FILE_NAME.pattern}){{0,7}}", re.ASCII)
_FULL_PATH = re.compile(r"/[^\0-\x1f\x7f]{1,1023}")
_UNIT_NAME = re.compile(r"[A-Za-z0-9_][A-Za-z0-9_.:@\\+-]{0,254}", re.ASCII)
_RESOURCE_NAME = re.compile(r"\w[\w.:-]{0,254}")
_VARIABLE_NAME = re.compile(r"[^=\0-\x1f\x7f\ud800-\udfff]{1,255}")
_VARIABLE_OVERHEAD_BYTES = len("OCF_RESKEY_=\0")
_AGENT_CLASSES = frozenset(AgentClass)


def problem_of_primitive(primitive: Element) -> str:
    """Return why the `primitive` element cannot be run."""
    own = ((pair.get("name", ""), pair.get("value", "")) for pair in primitive.iter("nvpair"))
    variables = (*own, *parameters_of(primitive).items(), *meta_attributes_of(primitive).items())
    return problem_of_definition(primitive.get("id") or "", agent_of(primitive), variables)


def problem_of_definition(resource: str, agent: tuple[str, str, str], variables: Iterable[tuple[str, str]]) -> str:
    """Return why a resource cannot be run. `variables` are all parameters and meta attributes that any operation may get."""
    values = largest_values(variables)
    bad_name = next(filter(None, map(problem_of_variable_name, values)), "")
    return problem_of_resource_name(resource) or problem_of_agent(*agent) or bad_name or problem_of_sizes(values)


def problem_of_resource_name(resource: str) -> str:
    return problem_of_name("resource", _RESOURCE_NAME, resource)


def problem_of_agent(standard: str, provider: str, agent_type: str) -> str:
    """Return why no agent can have this class, provider and type. Whether it is installed is each node's own matter.

    An init script may be named by its full path, and an OCF agent by a path below its provider's folder, as in Pacemaker. A
    fence agent's name is checked when the agent is run, because a device's probe and stop need no agent.
    """
    if standard not in _AGENT_CLASSES:
        return f"its class is {standard[:80]!r}, and the supported classes are {', '.join(AgentClass)}"
    if standard == AgentClass.OCF:
        return problem_of_name("agent", _PATH_BELOW_A_FOLDER, agent_type) or problem_of_name("provider", _FILE_NAME, provider)
    if standard == AgentClass.STONITH or (standard != AgentClass.SYSTEMD and is_full_path(agent_type)):
        return ""
    if standard == AgentClass.LSB:
        return problem_of_name("agent", _FILE_NAME, agent_type)
    return problem_of_name("unit", _UNIT_NAME, agent_type)


def is_full_path(agent_type: str) -> bool:
    return _FULL_PATH.fullmatch(agent_type) is not None


def largest_values(variables: Iterable[tuple[str, str]]) -> dict[str, str]:
    """Return the longest value of each name. Rules may choose another value for each node or time."""
    values: dict[str, str] = {}
    for name, value in variables:
        if len(value) >= len(values.get(name, "")):
            values[name] = value
    return values


def problem_of_sizes(values: Mapping[str, str]) -> str:
    """Return which limit of an agent's environment these variables exceed."""
    count, size_bytes = OWN_VARIABLES_MAX + len(values), OWN_VARIABLES_BYTES_MAX
    for name, value in values.items():
        value_bytes = len(value.encode())
        if value_bytes > PARAMETER_VALUE_BYTES_MAX:
            return f"{name} is longer than the limit of {format_size(PARAMETER_VALUE_BYTES_MAX)}"
        size_bytes += len(name.encode()) + value_bytes + _VARIABLE_OVERHEAD_BYTES
    if count > PARAMETERS_MAX:
        return f"with the cluster's own variables, the parameters exceed the limit of {PARAMETERS_MAX:,} parameters"
    if size_bytes > ENVIRONMENT_BYTES_MAX:
        return f"with the cluster's own variables, the parameters exceed the limit of {format_size(ENVIRONMENT_BYTES_MAX)}"
    return ""


def problem_of_variable_name(name: str) -> str:
    return problem_of_name("parameter", _VARIABLE_NAME, name)


def problem_of_name(kind: str, pattern: re.Pattern[str], name: str) -> str:
    return "" if pattern.fullmatch(name) else f"the {kind} name {name[:80]!r} is not allowed"
