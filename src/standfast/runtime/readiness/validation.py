"""Validates a resource's configuration with its agent or its server.

These programs can have side effects, so they run only if somebody has asked, or if the resource opts in.
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterator, Mapping, Sequence

from standfast.base.agent_names import NATIVE_AGENTS
from standfast.base.agent_output import EXIT_REASON_PREFIX
from standfast.base.exit_codes import EXIT_TIMEOUT, EXIT_UNIMPLEMENTED
from standfast.base.operations import Agent, AgentClass, OperationRequest
from standfast.base.quoting import quoted
from standfast.diagnosis.readiness_plan import ResourceUnderTest
from standfast.diagnosis.readiness_report import Problem, ProblemCode
from standfast.executor.agent_environment import ProcessInvocation, Settings, base_environment, build_agent_invocation
from standfast.runtime.readiness.programs import ProgramResult, failure_reason, run_program, unfinished
from standfast.runtime.readiness.saved_state import Validation
from standfast.runtime.readiness.server_commands import ServerCommand

PROGRAMS_CHECKED_WITH_LDD_MAX = 4
"""The maximum number of a resource's programs that are checked for missing libraries. Each check costs one run of ldd."""
_LOG_TO_STDERR_ENVIRONMENT = {"HA_LOGFACILITY": "none", "HA_LOGFILE": "", "HA_DEBUGLOG": ""}
_EXTRA_VALIDATE_PARAMETERS_BY_AGENT = {"nginx": {"status10url": "http://localhost/"}}
"""Extra parameters for an agent's `validate-all` action.

Without `status10url`, the nginx agent rejects its own default URL before it tests the configuration.
"""
_AGENTS_THAT_ASK_THEIR_SERVER = ("nginx", "haproxy", "named", "dnsmasq")
"""The agents whose validation is the server's own configuration test, which does not depend on where the service runs."""
_ADDRESS_NOT_LOCAL_ERROR = "Cannot assign requested address"


def validate(
    resource: ResourceUnderTest,
    parameters: Mapping[str, str],
    server: ServerCommand | None,
    programs: Sequence[str],
    settings: Settings,
    *,
    has_worked: bool,
) -> Validation:
    """Run the resource's configuration test, and check that its `programs` have their libraries.

    `has_worked` means that the resource has run on this node with the present files.
    """
    if resource.awaited or uses_built_in_agent(resource):
        return Validation()
    node = settings.node
    problems = tuple(_missing_library_problems(programs, resource, settings))
    output = _run_configuration_test(resource, parameters, server, settings)
    if output is None or output.rc == EXIT_UNIMPLEMENTED or _ADDRESS_NOT_LOCAL_ERROR in output.text:
        return Validation(problems=problems)
    if output.rc == EXIT_TIMEOUT:
        return Validation(problems=(*problems, unfinished(f"the validation of {resource.id} on {node} gave {output.text}")))
    if not output.rc:
        return Validation(0, problems=problems)
    is_server_test = server is not None or resource.agent[2] in _AGENTS_THAT_ASK_THEIR_SERVER
    reason = failure_reason(output, resource, parameters)
    if is_server_test and EXIT_REASON_PREFIX not in output.text:
        # Name the command instead of quoting the server, whose complaint may disclose lines of its configuration.
        command = f"crm_resource --validate -r {quoted(resource.id)}" if server is None else shlex.join(server.test_argv)
        reason = f"`{command}` exits with {output.rc}"
    # Some agents validate only where the service or its address is, so their failure elsewhere proves nothing.
    is_doubtful = not is_server_test and resource.started_s is None and (has_worked or bool(resource.addresses))
    return Validation(output.rc, reason, problems, is_doubtful)


def _run_configuration_test(
    resource: ResourceUnderTest, parameters: Mapping[str, str], server: ServerCommand | None, settings: Settings
) -> ProgramResult | None:
    """Run the server's own test or the agent's `validate-all`. Return None if there is none that could succeed here."""
    if server is not None and server.is_repeatable:
        return run_program(server.test_argv, {**dict(base_environment(settings)), **server.environment}, resource.timeout_s)
    names_absent_address = resource.started_s is None and any(
        value and value in resource.cluster_addresses for value in parameters.values()
    )
    if resource.agent[0] != "ocf" or names_absent_address:
        return None
    given = {**_EXTRA_VALIDATE_PARAMETERS_BY_AGENT.get(resource.agent[2], {}), **parameters, "OCF_CHECK_LEVEL": "10"}
    meta = tuple((name.replace("-", "_"), value) for name, value in resource.meta.items())
    timeout_ms = int(resource.timeout_s * 1000)
    request = OperationRequest(
        resource.id, agent_of_resource(resource), "validate-all", 0, timeout_ms, tuple(given.items()), meta, ""
    )
    process = build_agent_invocation(request, settings)
    assert isinstance(process, ProcessInvocation)
    return run_program(process.argv, {**dict(process.environment), **_LOG_TO_STDERR_ENVIRONMENT}, resource.timeout_s)


def _missing_library_problems(programs: Sequence[str], resource: ResourceUnderTest, settings: Settings) -> Iterator[Problem]:
    for path in programs[:PROGRAMS_CHECKED_WITH_LDD_MAX]:
        output = run_program(("ldd", path), dict(base_environment(settings)), resource.timeout_s)
        if found := re.search(r"(\S+) => not found", output.text):
            text = f"{path} lacks the library {found[1]} on {settings.node}"
            yield Problem(ProblemCode.LIBRARY, text, f"install the library on {settings.node}")


def agent_of_resource(resource: ResourceUnderTest) -> Agent:
    standard, provider, name = resource.agent
    if standard not in tuple(AgentClass):
        return Agent(AgentClass.SERVICE, provider, name)
    return Agent(AgentClass(standard), provider, name)


def uses_built_in_agent(resource: ResourceUnderTest) -> bool:
    return resource.agent in NATIVE_AGENTS and resource.meta.get("native", "true").lower() not in ("false", "no", "off", "0")
