"""Builds the command line and the environment of an agent, or the name of its systemd unit.

Agents inherit nothing from the daemon's environment. base/runnable_definitions.py says which names are allowed.
"""

from __future__ import annotations

import re
from dataclasses import replace

from standfast.base import runnable_definitions
from standfast.base.agent_names import (
    DLM_AGENT,
    PACEMAKER_DLM_AGENT,
    effective_fence_agent,
    full_unit_name,
    translate_glue_plugin_parameters,
)
from standfast.base.agent_output import EXIT_REASON_PREFIX
from standfast.base.dataclass import dataclass
from standfast.base.input_limits import ENVIRONMENT_BYTES_MAX, PARAMETER_VALUE_BYTES_MAX, PARAMETERS_MAX
from standfast.base.operations import Agent, AgentClass, OperationRequest, OpStatus
from standfast.base.releases import FEATURE_SET
from standfast.base.report import Refused, error
from standfast.executor.agent_metadata import printable_line
from standfast.executor.exit_status import LOG_TO_STDERR_ENV_VARIABLE, Outcome, is_filesystem_write_test

_FENCE_AGENT_NAME_PATTERN = re.compile(r"fence_[A-Za-z0-9_.+-]{1,121}", re.ASCII)
_PARAMS_HIDDEN_FROM_FENCE_AGENTS = ("action", "priority", "provides", "stonith-timeout")
_ACTION_NAME_PATTERN = re.compile(r"[a-z][a-z_-]{0,63}", re.ASCII)

_SYSTEMD_VERB_BY_ACTION = {"start": "start", "stop": "stop", "monitor": "status", "status": "status", "restart": "restart"}

_AGENT_PACKAGE_HINTS = {
    "heartbeat": "resource-agents",
    "pacemaker": "pacemaker-resource-agents",
    "openstack": "resource-agents",
    "linbit": "drbd-utils",
    "redhat": "resource-agents",
    "ceph": "ceph-resource-agents",
}
"""The package that has most agents of a provider. Any package or administrator may add others to a provider's folder."""
_PACKAGE_BY_AGENT = {("heartbeat", "pgsqlms"): "resource-agents-paf"}
"""The agents of Debian that are not in their provider's package."""


@dataclass(frozen=True, slots=True)
class Settings:
    """Settings that apply to all agents on this node.

    - `rsctmp`: the agents' directory for temporary state. If empty, they use /run/resource-agents.
    - `extra`: additional environment variables, which override the standard ones.
    - `own_fence_agents`: (name, path) of each fence agent that ships with Standfast. These take precedence over `fence_dir`.
    - `patience_ms`: added to every timeout, for operations on a remote node, which enforces the timeout itself.
    """

    node: str
    ocf_root: str = "/usr/lib/ocf"
    init_dir: str = "/etc/init.d"
    path: str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
    sbin_dir: str = "/usr/sbin"
    fence_dir: str = "/usr/sbin"
    own_fence_agents: tuple[tuple[str, str], ...] = ()
    rsctmp: str = ""
    log_facility: str = "daemon"
    log_file: str = ""
    debug: bool = False
    extra: tuple[tuple[str, str], ...] = ()
    patience_ms: int = 0


@dataclass(frozen=True, slots=True)
class ProcessInvocation:
    """How to run an agent that is an executable file."""

    argv: tuple[str, ...]
    environment: tuple[tuple[str, str], ...]
    stdin: bytes = b""


@dataclass(frozen=True, slots=True)
class SystemdUnitInvocation:
    """How to run an operation on a systemd unit."""

    name: str
    verb: str


def build_agent_invocation(request: OperationRequest, settings: Settings) -> ProcessInvocation | SystemdUnitInvocation:
    """Return the process or systemd job that performs the operation. Raise Refused if a name or value is not allowed."""
    _refuse_name(runnable_definitions.problem_of_resource_name(request.resource), request.resource)
    _refuse_name(runnable_definitions.problem_of_name("action", _ACTION_NAME_PATTERN, request.action), request.resource)
    agent = request.agent
    if agent.standard is AgentClass.OCF:
        return ProcessInvocation((agent_path(agent, settings), request.action), ocf_environment(request, settings))
    if agent.standard is AgentClass.SYSTEMD:
        return systemd_unit_invocation(request)
    if agent.standard in (AgentClass.LSB, AgentClass.SERVICE):
        action = "status" if request.action == "monitor" else request.action
        return ProcessInvocation((agent_path(agent, settings), action), base_environment(settings))
    return ProcessInvocation((fence_agent_path(agent, settings),), base_environment(settings), fence_agent_stdin(request))


def agent_path(agent: Agent, settings: Settings) -> str:
    """Return the path of an OCF, LSB or service agent. Raise Refused if its name is not allowed."""
    _refuse_name(runnable_definitions.problem_of_agent(*agent.parts), str(agent))
    if agent.standard is not AgentClass.OCF:
        return agent.type if runnable_definitions.is_full_path(agent.type) else f"{settings.init_dir}/{agent.type}"
    _, provider, agent_type = DLM_AGENT if agent.parts == PACEMAKER_DLM_AGENT else agent.parts
    return f"{settings.ocf_root}/resource.d/{provider}/{agent_type}"


def fence_agent_path(agent: Agent, settings: Settings) -> str:
    """Return the path of a fence agent. Raise Refused if its name is not allowed."""
    name = effective_fence_agent(agent.type)
    _refuse_name(runnable_definitions.problem_of_name("agent", _FENCE_AGENT_NAME_PATTERN, name), str(agent))
    return dict(settings.own_fence_agents).get(name) or f"{settings.fence_dir}/{name}"


def fence_agent_stdin(request: OperationRequest) -> bytes:
    """Return the standard input for a fence agent when its stonith resource is started or monitored.

    Both operations only check that the fence device is reachable. Raise Refused if a parameter contains a line break.
    """
    given = dict(translate_glue_plugin_parameters(request.agent.type, request.parameters))
    lines = {"action": given.get("pcmk_monitor_action", "monitor")}
    for name, value in given.items():
        if name in _PARAMS_HIDDEN_FROM_FENCE_AGENTS or name.startswith("pcmk_"):
            continue
        lines[name] = value
    for name, value in lines.items():
        if any(mark in name + value for mark in "\n\r\0"):
            raise _invalid_parameter_error(request.resource, f"{name!r} has several lines")
    return "".join(f"{name}={value}\n" for name, value in lines.items()).encode()


def systemd_unit_invocation(request: OperationRequest) -> SystemdUnitInvocation:
    """Return the systemd unit and verb for the operation. Raise Refused for an invalid unit name or an unsupported action."""
    name = request.agent.type
    _refuse_name(runnable_definitions.problem_of_agent(AgentClass.SYSTEMD, "", name), str(request.agent))
    verb = _SYSTEMD_VERB_BY_ACTION.get(request.action)
    if verb is None:
        what = f"Action {request.action} not implemented for systemd resources"
        raise Refused(error("executor.action", what, where=request.resource))
    return SystemdUnitInvocation(full_unit_name(name), verb)


def package_hint(agent: Agent) -> str:
    """Return advice on which package to install for a missing agent."""
    if runnable_definitions.is_full_path(agent.type):
        return "copy the script to this node, or correct its path"
    if package := _PACKAGE_BY_AGENT.get((agent.provider or "", agent.type)):
        return f"install the package {package} on this node"
    if agent.standard is AgentClass.OCF and agent.provider in _AGENT_PACKAGE_HINTS:
        return f"install it on this node, perhaps from {_AGENT_PACKAGE_HINTS[agent.provider]}"
    return "install the package that ships it on this node, or correct the agent's name"


def with_install_hint(request: OperationRequest, outcome: Outcome) -> Outcome:
    """Return `outcome` with advice on which package to install, if the operation failed because the agent is missing."""
    if outcome.status is not OpStatus.NOT_INSTALLED:
        return outcome
    return replace(outcome, reason=printable_line(f"{outcome.reason} ({package_hint(request.agent)})"))


def base_environment(settings: Settings) -> tuple[tuple[str, str], ...]:
    """Return the environment variables that agents of every class receive, sorted by name."""
    values = {
        "PATH": settings.path,
        "LC_ALL": "C",  # Agents parse the output of tools, so it must not be translated. pacemakerd sets LC_ALL too.
        "HA_SBIN_DIR": settings.sbin_dir,  # ocf-shellfuncs runs crm_attribute and crm_node from this directory.
        "HA_debug": "1" if settings.debug else "0",
        "PCMK_debug": "1" if settings.debug else "0",
        "HA_cluster_type": "corosync",
        "PCMK_cluster_type": "corosync",
    }
    if settings.rsctmp:
        values["HA_RSCTMP"] = settings.rsctmp
    if settings.log_facility:
        # The agents' ocf_log function reads HA_LOGFACILITY, whereas Pacemaker's tools read the other two spellings.
        values |= dict.fromkeys(("HA_LOGFACILITY", "HA_logfacility", "PCMK_logfacility"), settings.log_facility)

    if settings.log_file:
        values |= dict.fromkeys(("HA_LOGFILE", "HA_logfile", "PCMK_logfile"), settings.log_file)
        if settings.debug:
            values["HA_DEBUGLOG"] = settings.log_file

    values |= dict(settings.extra)
    return tuple(sorted(values.items()))


def ocf_environment(request: OperationRequest, settings: Settings) -> tuple[tuple[str, str], ...]:
    """Return the complete environment of an OCF agent (resource-agent-api 1.1 plus Pacemaker's additions), sorted by name.

    As in Pacemaker, the parameter OCF_CHECK_LEVEL gets no OCF_RESKEY_ prefix. Raise Refused if a name or value is
    invalid or too long.
    """
    values = dict(base_environment(settings))
    values |= {
        "OCF_RA_VERSION_MAJOR": "1",
        "OCF_RA_VERSION_MINOR": "1",
        "OCF_ROOT": settings.ocf_root,
        "OCF_EXIT_REASON_PREFIX": EXIT_REASON_PREFIX,
        "OCF_OUTPUT_FORMAT": "text",
        "OCF_RESOURCE_INSTANCE": request.resource,
        "OCF_RESOURCE_TYPE": request.agent.type,
        "OCF_RESOURCE_PROVIDER": request.agent.provider,
        "OCF_RESKEY_crm_feature_set": FEATURE_SET,
        "OCF_RESKEY_CRM_meta_timeout": str(request.timeout_ms),
        "OCF_RESKEY_CRM_meta_on_node": settings.node,
    }
    if request.interval_ms:
        values["OCF_RESKEY_CRM_meta_interval"] = str(request.interval_ms)
        values["OCF_RESKEY_CRM_meta_name"] = request.action

    if len(request.parameters) + len(request.meta) > PARAMETERS_MAX:
        raise _invalid_parameter_error(request.resource, f"more than {PARAMETERS_MAX} parameters and meta-attributes")
    for name, value in request.parameters:
        _check_parameter(request.resource, name, value)
        values[name if name == "OCF_CHECK_LEVEL" else f"OCF_RESKEY_{name}"] = value

    if is_filesystem_write_test(request):
        values |= [LOG_TO_STDERR_ENV_VARIABLE]
    for name, value in request.meta:
        _check_parameter(request.resource, name, value)
        values[f"OCF_RESKEY_CRM_meta_{name}"] = value

    size = sum(len(name) + len(value.encode()) + 2 for name, value in values.items())
    if size > ENVIRONMENT_BYTES_MAX:
        raise _invalid_parameter_error(request.resource, f"the parameters take {size} bytes, more than {ENVIRONMENT_BYTES_MAX}")

    return tuple(sorted(values.items()))


def _refuse_name(problem: str, where: str) -> None:
    """Raise Refused unless `problem` is empty."""
    if problem:
        raise Refused(error("executor.name", problem, "", "correct the name in the configuration", where[:80]))


def _check_parameter(resource: str, name: str, value: str) -> None:
    _refuse_name(runnable_definitions.problem_of_variable_name(name), resource)
    try:
        length = len(value.encode())
    except UnicodeEncodeError as bad:
        raise _invalid_parameter_error(resource, f"the value of {name} is not valid Unicode") from bad
    if "\0" in value:
        raise _invalid_parameter_error(resource, f"the value of {name} contains a NUL character")
    if length > PARAMETER_VALUE_BYTES_MAX:
        raise _invalid_parameter_error(resource, f"the value of {name} is longer than {PARAMETER_VALUE_BYTES_MAX} bytes")


def _invalid_parameter_error(resource: str, problem: str) -> Refused:
    return Refused(error("executor.parameter", problem, remedy="correct it in the configuration", where=resource))
