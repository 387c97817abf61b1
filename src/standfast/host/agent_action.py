"""Runs one action of an agent by hand, with the same names, paths and environment that the cluster would use.

Does not own: whether that is safe while the cluster manages the resource (the shell asks first).
"""

from __future__ import annotations

import contextlib
import os
import signal
import subprocess
from collections.abc import Mapping
from typing import NamedTuple

from standfast.base.exit_codes import EXIT_NOT_INSTALLED, EXIT_TIMEOUT
from standfast.base.operations import AgentClass, OperationRequest
from standfast.base.report import Refused, error
from standfast.base.secret_values import masked_text
from standfast.executor import agent_environment
from standfast.executor.exit_status import lsb_to_ocf_exit_code
from standfast.host.installed_agents import NATIVE_AGENT_PACKAGES, resolve_agent_name
from standfast.host.script_interpreter import with_default_shell
from standfast.host.secret_files import parameters_for_manual_run


class ActionResult(NamedTuple):
    """An agent's result as an OCF exit code and, if it was captured, its output."""

    code: int
    stdout: str = ""
    stderr: str = ""


def run_action(resource: str, agent: str, action: str, parameters: Mapping[str, str], timeout_s: float) -> int:
    """Run the action and return its exit code. The agent prints to this process's stdout and stderr.

    `agent` is `class:provider:type`. Raise Refused if the agent is not installed, exists only as a native
    agent, or exceeds `timeout_s`.
    """
    return _run_agent_process(resource, agent, action, parameters, timeout_s, stream=None).code


def run_action_capturing_output(
    resource: str, agent: str, action: str, parameters: Mapping[str, str], timeout_s: float, verbosity: int = 0
) -> ActionResult:
    """Run the agent action like `run_action`, but capture its output.

    A `verbosity` of 1 enables debug messages, and 2 also traces the script.
    """
    # Without these settings, ocf-shellfuncs sends messages to the log instead of stderr when there is no terminal.
    more = {
        "HA_LOGFACILITY": "none",
        "HA_LOGFILE": "",
        "HA_DEBUGLOG": "",
        "OCF_TRACE_FILE": os.environ.get("OCF_TRACE_FILE", "/dev/stderr"),
    }
    more["HA_debug"] = "1" if verbosity else "0"
    if verbosity > 1:
        more["OCF_TRACE_RA"] = "1"
    return _run_agent_process(resource, agent, action, parameters, timeout_s, stream=subprocess.PIPE, more=more)


def _run_agent_process(
    resource: str,
    agent: str,
    action: str,
    parameters: Mapping[str, str],
    timeout_s: float,
    stream: int | None,
    more: Mapping[str, str] | None = None,
) -> ActionResult:
    found = resolve_agent_name(agent)
    resolved = parameters_for_manual_run(resource, parameters, action)
    given = tuple(sorted(resolved.items()))
    request = OperationRequest(resource, found, action, 0, int(timeout_s * 1000), given, (), "")
    how = agent_environment.build_agent_invocation(request, agent_environment.Settings(os.uname().nodename))
    argv: tuple[str, ...]
    if isinstance(how, agent_environment.SystemdUnitInvocation):
        argv, environment, text = ("systemctl", how.verb, how.name), None, b""
    else:
        argv, environment, text = how.argv, {**dict(how.environment), **(more or {})}, how.stdin

    if found.standard is AgentClass.OCF and not os.path.exists(argv[0]):
        is_native = (found.provider, found.type) in NATIVE_AGENT_PACKAGES
        why = "it works inside the manager, and the shell agent of that name is not installed" if is_native else ""
        report = error("agents.missing", f"{found} cannot be run by hand", why, agent_environment.package_hint(found))
        raise Refused(report, exit_code=EXIT_NOT_INSTALLED)

    try:
        process = subprocess.Popen(with_default_shell(argv), stdin=subprocess.PIPE, stdout=stream, stderr=stream,
                                   env=environment, cwd="/", start_new_session=True)  # fmt: skip
    except OSError as failed:
        report = error("agents.start", f"{found} cannot be run", str(failed), f"look at {argv[0]}")
        raise Refused(report, exit_code=EXIT_NOT_INSTALLED) from failed

    try:
        printed = process.communicate(text, timeout=timeout_s)
    except subprocess.TimeoutExpired:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        process.wait()
        what = f"{action} of {resource} took longer than {timeout_s:g} s and was killed"
        raise Refused(error("agents.slow", what), exit_code=EXIT_TIMEOUT) from None

    secrets = [value for name, value in resolved.items() if value != parameters[name]]
    texts = [(data or b"").decode(errors="replace") for data in printed]
    # systemctl has the exit codes of an init script.
    has_lsb_codes = found.standard in (AgentClass.LSB, AgentClass.SERVICE, AgentClass.SYSTEMD)
    code = int(lsb_to_ocf_exit_code(action, process.returncode)) if has_lsb_codes else process.returncode
    return ActionResult(code, *(masked_text(text, secrets) if secrets else text for text in texts))
