"""Tests whether this host could start a given resource, without starting it. These checks are called readiness tests."""

from __future__ import annotations

import contextlib
import glob
import os
import pwd
import re
import signal
import subprocess
import time
from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

from msgspec import Struct

from standfast.base.agent_names import ADDRESS_AGENTS, NATIVE_AGENTS
from standfast.base.exit_codes import EXIT_NOT_INSTALLED, EXIT_TIMEOUT, EXIT_UNIMPLEMENTED
from standfast.base.operations import Agent, AgentClass, OperationRequest, RunAgent
from standfast.base.quoting import quoted
from standfast.base.report import Refused
from standfast.base.secret_values import masked_text, secret_values_in
from standfast.diagnosis.readiness_plan import READINESS_COMMAND_SETTING, ResourceUnderTest
from standfast.diagnosis.readiness_report import NO_SUCH_USER, Problem, ProblemCode, ResourceResult
from standfast.executor import agent_environment
from standfast.executor.agent_environment import ProcessInvocation, Settings
from standfast.executor.exit_status import EXIT_REASON_PREFIX
from standfast.host import secret_files
from standfast.host.installed_agents import LOCAL_AGENT_DIRECTORIES
from standfast.runtime.agents.agent_processes import with_default_sbd_disks
from standfast.runtime.readiness.host_network import FORWARDING_SYSCTL_BY_IP_VERSION, HostNetworkSnapshot
from standfast.runtime.readiness.named_files import ResourceFileAndPortTester
from standfast.runtime.readiness.replication_tests import replication_problems

COMMAND_TIMEOUT_S = 20.0
"""The time limit of one agent or command. It is the default timeout of an operation."""
OUTPUT_BYTES_MAX = 64 * 1024
FAILURE_REASON_CHARS_MAX = 160
PROGRAMS_CHECKED_WITH_LDD_MAX = 4
"""The maximum number of a resource's programs that are checked for missing libraries. Each check costs one run of ldd."""
CUSTOM_TEST_FOLDER = "/etc/standfast/readiness.d"
SYSTEMD_UNIT_FOLDERS = (
    *LOCAL_AGENT_DIRECTORIES.unit_dirs,
    "/usr/local/lib/systemd/system",
    "/run/systemd/generator",
    "/run/systemd/generator.late",
)
_LOG_TO_STDERR_ENVIRONMENT = {"HA_LOGFACILITY": "none", "HA_LOGFILE": "", "HA_DEBUGLOG": ""}
_EXTRA_VALIDATE_PARAMETERS_BY_AGENT = {"nginx": {"status10url": "http://localhost/"}}
"""Extra parameters for an agent's `validate-all` action.

Without `status10url`, the nginx agent rejects its own default URL before it tests the configuration.
"""
_CONFIG_TEST_COMMAND_BY_UNIT = {
    "nginx": ("nginx", "-t", "-q"),
    "apache2": ("apache2ctl", "-t"),
    "haproxy": ("haproxy", "-c", "-f", "/etc/haproxy/haproxy.cfg"),
    "named": ("named-checkconf",),
    "dnsmasq": ("dnsmasq", "--test"),
}
"""The command that tests a server's configuration, by the name of the server's systemd unit.

Units need such a command because they have no `validate-all` action.
"""
_USER_PARAMETERS = ("user", "pgdba", "tomcat_user", "named_user", "daemon_user")
_DEFAULT_USER_BY_AGENT = {"mysql": "mysql", "mariadb": "mysql", "galera": "mysql", "pgsql": "postgres", "redis": "redis"}
_ADDRESS_NOT_LOCAL_ERROR = "Cannot assign requested address"
_LOG_LINE_PREFIX_PATTERN = re.compile(r"^.*?\b(ERROR|WARNING|INFO): +|\d{4}/\d\d/\d\d \d\d:\d\d:\d\d |\d+#\d+: ")
"""Matches the log level, time stamp and process id in a test's output.

These parts are removed, so that the same failure always yields the same report.
"""


class SavedResourceState(Struct, omit_defaults=True):
    """What this node stores about a resource between readiness tests. The CIB loses these facts when the node restarts.

    - `ran` is the digest of the agent and parameters with which the resource last ran on this node.
    - `started_s` is when the resource started.
    - `baseline_rc` is the exit code of the first configuration test after that start. Later tests are compared with this code.
    """

    ran: str = ""
    started_s: int | None = None
    baseline_rc: int | None = None


class _CommandResult(NamedTuple):
    rc: int
    text: str


class ResourceReadinessTests:
    """Tests whether this host could run a resource, using the environment that the manager gives its agents.

    `key` is the secret key with which the checksums of a resource's files are computed.
    """

    def __init__(self, settings: Settings, key: bytes) -> None:
        self._settings = settings
        self._node = settings.node
        self._key = key
        self._network = HostNetworkSnapshot(settings.node)
        self._missing_libraries: dict[str, list[str]] = {}

    def run(self, subject: ResourceUnderTest, memory: SavedResourceState) -> ResourceResult:
        """Run all readiness tests of the resource `subject`, and update `memory`, the state that is kept between test runs."""
        if subject.has_run:
            memory.ran = subject.definition
        has_run = memory.ran == subject.definition
        if not subject.is_enabled:
            return ResourceResult(subject.tested, has_run)
        try:
            parameters = _parameters_with_secrets(subject)
        except secret_files.SecretMissing:
            text = f"a secret of {subject.id} is missing or damaged on {self._node}"
            problem = Problem("readiness.secret", text, f"set it on {self._node} too, with cibsecret set")
            return ResourceResult(subject.tested, has_run, (problem,))
        try:
            return self._run_tests(subject, parameters, memory, has_run=has_run)
        except Refused as refused:
            text = f"{self._node} cannot run its agent: {refused.reports[0].what}"
            return ResourceResult(subject.tested, has_run, (Problem("readiness.agent", text, "correct the configuration"),))

    def _run_tests(
        self, resource: ResourceUnderTest, parameters: Mapping[str, str], saved_state: SavedResourceState, *, has_run: bool
    ) -> ResourceResult:
        unit_files = _unit_files(resource)
        if problem := self._installation_problem(resource, unit_files):
            return ResourceResult(resource.tested, has_run, (problem,))
        problems = [*self._run_custom_test(resource)]
        if resource.agent[0] == "stonith":
            return ResourceResult(resource.tested, has_run, (*self._test_fence_device_login(resource, parameters), *problems))
        named = ResourceFileAndPortTester(
            resource, unit_files, self._agent_or_init_script_path(resource), self._key, int(time.time())
        )
        has_default_route = forwards = None
        if resource.agent[2] in ADDRESS_AGENTS:
            address = parameters.get("ip") or parameters.get("ipv6addr", "")
            if problem := self._network.failover_ip_interface_problem(address, parameters.get("nic", "")):
                problems.append(problem)
            version = 6 if ":" in address else 4
            if not resource.has_managed_routes and not named.is_ignored("/proc/net/route"):
                has_default_route = self._network.has_default_route(version)
            if not named.is_ignored(FORWARDING_SYSCTL_BY_IP_VERSION[version]):
                forwards = self._network.forwards(version)
        problems += replication_problems(resource, parameters, self._node, lambda argv, more: self._run_command(argv, more).text)
        problems += self._missing_library_problems(named.programs)
        validation = self._run_config_validation(resource, parameters)
        modified_s, newest = named.newest
        # A configuration file counts as edited if it was modified after the resource's start.
        # The CIB rounds the start time to whole seconds, so allow one more second to avoid false reports of an edit.
        # Servers with a reliable configuration test get no margin, because an edit is reported only if the test fails.
        margin_s = 0 if resource.agent[2].removesuffix(".service") in _CONFIG_TEST_COMMAND_BY_UNIT else 1
        is_edited = bool(resource.started_s) and modified_s > (resource.started_s or 0) + margin_s
        is_newly_invalid = _has_config_broken_since_start(resource, validation, saved_state, is_edited=is_edited)
        return ResourceResult(
            resource.tested,
            has_run,
            tuple(problems),
            validation_rc=None if validation is None else validation.rc,
            validation_text=_validation_failure_reason(validation, resource, parameters) if validation and validation.rc else "",
            is_newly_invalid=is_newly_invalid,
            edited=newest if is_edited and (validation is None or validation.rc) else "",
            files=tuple(named.files.values()),
            is_truncated=named.is_truncated,
            ports=tuple(self._network.test_tcp_port_usability(number, bound, resource) for number, bound in named.ports.items()),
            user_ids={name: _user_id(name) for name in _service_users(resource, unit_files)},
            has_default_route=has_default_route,
            forwards=forwards,
        )

    def _installation_problem(self, resource: ResourceUnderTest, unit_files: Sequence[str]) -> Problem | None:
        """Return a problem if the agent or the unit is missing, or if the unit is masked."""
        agent = _agent_of_resource(resource)
        if unit_files and os.path.getsize(unit_files[0]) == 0:
            unit = os.path.basename(unit_files[0])
            remedy = f"run there: systemctl unmask {quoted(unit)}"
            return Problem("readiness.unit", f"the unit {unit} is masked on {self._node}", remedy)
        if unit_files or _uses_built_in_agent(resource) or os.access(self._agent_or_init_script_path(resource), os.X_OK):
            return None
        remedy = agent_environment.package_hint(agent).replace("this node", self._node)
        return Problem("readiness.agent", f"{agent} is not installed on {self._node}", remedy)

    def _agent_or_init_script_path(self, resource: ResourceUnderTest) -> str:
        """Return the path of the resource's agent or init script."""
        agent = _agent_of_resource(resource)
        if agent.standard is AgentClass.STONITH:
            return agent_environment.fence_agent_path(agent, self._settings)
        if agent.standard is AgentClass.SYSTEMD:
            # No unit file exists, so look for an init script, from which systemd would generate a unit.
            return f"{self._settings.init_dir}/{agent.type.removesuffix('.service')}"
        return agent_environment.agent_path(agent, self._settings)

    def _missing_library_problems(self, programs: Sequence[str]) -> Iterator[Problem]:
        """Yield a problem for each program that lacks a shared library according to ldd. The programs are not started."""
        for path in programs[:PROGRAMS_CHECKED_WITH_LDD_MAX]:
            if path not in self._missing_libraries:
                self._missing_libraries[path] = re.findall(r"(\S+) => not found", self._run_command(("ldd", path)).text)
            for library in self._missing_libraries[path][:1]:
                text = f"{path} lacks the library {library} on {self._node}"
                yield Problem(ProblemCode.LIBRARY, text, f"install the library on {self._node}")

    def _run_config_validation(self, resource: ResourceUnderTest, parameters: Mapping[str, str]) -> _CommandResult | None:
        """Run the agent's or the server's own configuration test, and return its exit code and output.

        Return None if there is no such test, or if its result would not show whether this host can run the resource.
        """
        if resource.waits_for_storage or _uses_built_in_agent(resource):
            return None
        if resource.agent[0] == "ocf":
            given = {**_EXTRA_VALIDATE_PARAMETERS_BY_AGENT.get(resource.agent[2], {}), **parameters, "OCF_CHECK_LEVEL": "10"}
            output = self._run_agent(resource, "validate-all", given)
        elif command := _CONFIG_TEST_COMMAND_BY_UNIT.get(resource.agent[2].removesuffix(".service")):
            output = self._run_command(command)
        else:
            return None
        if output.rc in (EXIT_UNIMPLEMENTED, EXIT_TIMEOUT) or (resource.addresses and _ADDRESS_NOT_LOCAL_ERROR in output.text):
            return None
        return output

    def _test_fence_device_login(self, resource: ResourceUnderTest, parameters: Mapping[str, str]) -> Iterator[Problem]:
        """Yield a problem if this host cannot log in to the fence device, which is tested with the agent's monitor action.

        A failed monitor is tried once more, because many devices allow only one session at a time.
        """
        output = self._run_agent(resource, "monitor", parameters)
        if output.rc:
            output = self._run_agent(resource, "monitor", parameters)
        if output.rc:
            text = f"{self._node} cannot use the fence device {resource.id}: {_failure_reason(output, resource, parameters)}"
            yield Problem("readiness.fence-device", text, "check the device's address, user and password")

    def _run_custom_test(self, resource: ResourceUnderTest) -> Iterator[Problem]:
        """Run the test program that the administrator has configured for the resource.

        Users other than root may be allowed to set meta attributes, and must not be able to run arbitrary commands. The meta
        attribute therefore holds only the name of a program in CUSTOM_TEST_FOLDER.
        """
        name = resource.meta.get(READINESS_COMMAND_SETTING)
        if not name:
            return
        path = f"{CUSTOM_TEST_FOLDER}/{name}"
        if "/" in name or not os.path.isfile(path):
            text = f"its {READINESS_COMMAND_SETTING} is not a program in {CUSTOM_TEST_FOLDER} on {self._node}"
            yield Problem(
                "readiness.command", text, f"put the program there, and set {READINESS_COMMAND_SETTING} to its file name"
            )
            return
        output = self._run_command((path,), {"OCF_RESOURCE_INSTANCE": resource.id})
        if output.rc:
            text = (
                f"its {READINESS_COMMAND_SETTING} fails on {self._node}: {_failure_reason(output, resource, resource.parameters)}"
            )
            yield Problem("readiness.command", text, f"correct that on {self._node}")

    def _run_agent(self, resource: ResourceUnderTest, action: str, parameters: Mapping[str, str]) -> _CommandResult:
        meta = tuple((name.replace("-", "_"), value) for name, value in resource.meta.items())
        request = OperationRequest(
            resource.id,
            _agent_of_resource(resource),
            action,
            0,
            int(COMMAND_TIMEOUT_S * 1000),
            tuple(parameters.items()),
            meta,
            "",
        )
        process = agent_environment.build_agent_invocation(request, self._settings)
        assert isinstance(process, ProcessInvocation)
        stdin = with_default_sbd_disks(RunAgent(0, process.argv, process.environment, process.stdin)).stdin
        return _run_program(process.argv, {**dict(process.environment), **_LOG_TO_STDERR_ENVIRONMENT}, stdin)

    def _run_command(self, argv: Sequence[str], extra_environment: Mapping[str, str] | None = None) -> _CommandResult:
        return _run_program(argv, {**dict(agent_environment.base_environment(self._settings)), **(extra_environment or {})}, b"")


def _has_config_broken_since_start(
    resource: ResourceUnderTest, validation: _CommandResult | None, saved_state: SavedResourceState, *, is_edited: bool
) -> bool:
    """Return True if a running resource's configuration has become invalid since the resource started.

    `validation` is the result of the latest configuration test. Its exit code is compared with the earlier one in
    `saved_state`, which this function also updates.
    """
    if saved_state.started_s != resource.started_s:
        saved_state.started_s = resource.started_s
        saved_state.baseline_rc = None
    if validation is None or resource.started_s is None:
        return False
    if not validation.rc or (saved_state.baseline_rc is None and not is_edited):
        saved_state.baseline_rc = validation.rc
    return validation.rc != saved_state.baseline_rc


def _agent_of_resource(resource: ResourceUnderTest) -> Agent:
    standard, provider, name = resource.agent
    if standard not in tuple(AgentClass):
        return Agent(AgentClass.SERVICE, provider, name)
    return Agent(AgentClass(standard), provider, name)


def _uses_built_in_agent(resource: ResourceUnderTest) -> bool:
    return resource.agent in NATIVE_AGENTS and resource.meta.get("native", "true").lower() not in ("false", "no", "off", "0")


def _unit_files(resource: ResourceUnderTest) -> list[str]:
    """Return the resource's unit file followed by the administrator's drop-ins, or nothing if it has no unit on this host."""
    name = resource.agent[2]
    if resource.agent[0] not in ("systemd", "service") or "/" in name:
        return []
    if not name.endswith(agent_environment.UNIT_SUFFIXES):
        name += ".service"
    for candidate in (name, re.sub(r"@.*\.", "@.", name)):
        for folder in SYSTEMD_UNIT_FOLDERS:
            if os.path.exists(f"{folder}/{candidate}"):
                return [f"{folder}/{candidate}", *sorted(glob.glob(f"{SYSTEMD_UNIT_FOLDERS[0]}/{glob.escape(name)}.d/*.conf"))]
    return []


def _service_users(resource: ResourceUnderTest, unit_files: Sequence[str]) -> list[str]:
    """Return the user accounts that the resource runs as, according to its parameters or its systemd unit.

    The user of a unit with DynamicUser is left out, because systemd creates that user itself.
    """
    names = [resource.parameters.get(name, "") for name in _USER_PARAMETERS]
    if not any(names) and resource.agent[0] == "ocf":
        names.append(_DEFAULT_USER_BY_AGENT.get(resource.agent[2], ""))
    text = ""
    for path in unit_files:
        with contextlib.suppress(OSError), open(path, errors="replace") as file:
            text += file.read(OUTPUT_BYTES_MAX) + "\n"
    if not re.search(r"(?m)^DynamicUser=\s*(yes|true|on|1)", text):
        names += re.findall(r"(?m)^User=[ \t]*(\S*)", text)[-1:]
    return [name for name in names if re.fullmatch(r"[A-Za-z_][\w.-]*", name)]


def _user_id(name: str) -> int:
    try:
        return pwd.getpwnam(name).pw_uid
    except KeyError:
        return NO_SUCH_USER


def _parameters_with_secrets(resource: ResourceUnderTest) -> dict[str, str]:
    """Return the resource's parameters with each placeholder for a secret replaced by the secret's value.

    Raise SecretMissing if this host lacks one of the secrets.
    """
    parameters = dict(resource.parameters)
    for name, value in resource.parameters.items():
        if value == secret_files.CIB_PLACEHOLDER:
            parameters[name] = secret_files.read_secret(secret_files.FOLDER, resource.id, name)
    return parameters


def _validation_failure_reason(output: _CommandResult, resource: ResourceUnderTest, parameters: Mapping[str, str]) -> str:
    """Return one line that says why the test of a resource's configuration failed.

    For a server's own test, such as `nginx -t`, only the exit code is given. Its output could disclose lines of
    the server's configuration file.
    """
    is_stated = any(line.strip().startswith(EXIT_REASON_PREFIX) for line in output.text.splitlines())
    if resource.agent[2].removesuffix(".service") in _CONFIG_TEST_COMMAND_BY_UNIT and not is_stated:
        return f"its configuration test exits with {output.rc}"
    return _failure_reason(output, resource, parameters)


def _failure_reason(output: _CommandResult, resource: ResourceUnderTest, parameters: Mapping[str, str]) -> str:
    """Return one line that says why a test failed, without the values of secrets."""
    stored = [value for name, value in parameters.items() if resource.parameters.get(name) == secret_files.CIB_PLACEHOLDER]
    text = masked_text(output.text, [*secret_values_in(parameters.items()), *stored])
    lines = [line.strip() for line in text.splitlines() if line.strip() and "-h' for usage" not in line]
    stated = [line.removeprefix(EXIT_REASON_PREFIX) for line in lines if line.startswith(EXIT_REASON_PREFIX)]
    line = _LOG_LINE_PREFIX_PATTERN.sub("", (stated or lines or [f"exit code {output.rc}"])[-1])
    return "".join(char for char in line if char.isprintable())[:FAILURE_REASON_CHARS_MAX].rstrip(".")


def _run_program(argv: Sequence[str], environment: Mapping[str, str], stdin: bytes) -> _CommandResult:
    """Run a program, and return its exit code and output.

    Any process that the program leaves behind is killed, even if the calling process is terminated.
    """
    with os.fdopen(os.memfd_create("input"), "w+b") as given, os.fdopen(os.memfd_create("output"), "w+b") as output:
        # Write stdin before the program starts, because a fence agent that reads no action defaults to "reboot".
        given.write(stdin)
        given.seek(0)
        try:
            process = subprocess.Popen(
                argv, stdin=given, stdout=output, stderr=output, env=environment, cwd="/", start_new_session=True
            )
        except OSError as fault:
            return _CommandResult(EXIT_NOT_INSTALLED, f"{EXIT_REASON_PREFIX}{argv[0]}: {fault.strerror}")
        try:
            process.wait(COMMAND_TIMEOUT_S)
        except subprocess.TimeoutExpired:
            return _CommandResult(EXIT_TIMEOUT, f"no answer within {COMMAND_TIMEOUT_S:g} s")
        finally:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            process.wait()
        output.seek(max(0, output.seek(0, os.SEEK_END) - OUTPUT_BYTES_MAX))
        return _CommandResult(process.returncode, output.read().decode(errors="replace"))
