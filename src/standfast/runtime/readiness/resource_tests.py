"""Tests whether this host could start a given resource, without starting it. These checks are called readiness tests."""

from __future__ import annotations

import glob
import hashlib
import os
import pwd
import re
import threading
import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence

from msgspec.structs import replace

from standfast.base.agent_names import ADDRESS_AGENTS, HEALTH_CHECK_AGENT, full_unit_name
from standfast.base.cib_values import is_true
from standfast.base.exit_codes import EXIT_TIMEOUT
from standfast.base.fencing_configuration import FencingConfiguration
from standfast.base.operations import AgentClass
from standfast.base.quoting import quoted
from standfast.base.report import Refused
from standfast.diagnosis.readiness_plan import (
    READINESS_COMMAND_SETTING,
    ResourceUnderTest,
    fence_targets,
)
from standfast.diagnosis.readiness_report import (
    ADMINISTRATION_PORTS,
    FILE_MISSING,
    NO_SUCH_USER,
    READINESS_IGNORE_SETTING,
    REPORTED_LISTENERS_MAX,
    Listener,
    Problem,
    ReadinessReport,
    RequestedStep,
    ResourceResult,
    SocketFault,
)
from standfast.executor import agent_environment
from standfast.host import secret_files
from standfast.host.installed_agents import LOCAL_AGENT_DIRECTORIES
from standfast.runtime.readiness import server_commands
from standfast.runtime.readiness.checked_programs import checked_listeners
from standfast.runtime.readiness.delivery_test import DeliveryTest
from standfast.runtime.readiness.fence_logins import FenceDeviceLogin
from standfast.runtime.readiness.host_network import FORWARDING_SYSCTL_BY_IP_VERSION, HostNetworkSnapshot, normal_address
from standfast.runtime.readiness.named_files import ResourceFileAndPortTester
from standfast.runtime.readiness.programs import ProgramResult, failure_reason, run_program, unfinished
from standfast.runtime.readiness.readiness_settings import ReadinessSettings
from standfast.runtime.readiness.replication_tests import replication_problems
from standfast.runtime.readiness.saved_state import SavedResourceState
from standfast.runtime.readiness.socket_faults import socket_faults
from standfast.runtime.readiness.unit_states import SYSTEMD_RUNTIME_FOLDER
from standfast.runtime.readiness.validation import agent_of_resource, uses_built_in_agent, validate

COMMAND_TIMEOUT_S = 20.0
"""The time limit for reading a resource's files, for a database's answer and for a custom test. Operations have this default."""
REPORTED_FILES_MAX = 48
"""How many of a resource's files are reported, the suspicious ones first. Every node stores the reports of all nodes."""
CUSTOM_TEST_FOLDER = "/etc/standfast/readiness.d"
SYSTEMD_UNIT_FOLDERS = LOCAL_AGENT_DIRECTORIES.unit_dirs
_USER_PARAMETERS = ("user", "pgdba", "tomcat_user", "named_user", "daemon_user")
_DEFAULT_USER_BY_AGENT = {"mysql": "mysql", "mariadb": "mysql", "galera": "mysql", "pgsql": "postgres", "redis": "redis"}


class ResourceReadinessTests:
    """Tests whether this host could run a resource, using the environment that the manager gives its agents.

    `key` is the secret key with which the checksums of a resource's files are computed. `online` names the online nodes, and
    `reports` has their last reports.
    """

    def __init__(
        self,
        settings: ReadinessSettings,
        key: bytes,
        fencing: FencingConfiguration,
        online: Sequence[str],
        reports: Mapping[str, ReadinessReport],
    ) -> None:
        self._reports = reports
        self._settings = settings
        self._node = settings.agents.node
        self._key = key
        self._fencing = fencing
        self._online = online
        self._network = HostNetworkSnapshot(self._node)
        self._delivery = DeliveryTest(self._network)
        self._now_s = int(time.time())

    def run(self, subject: ResourceUnderTest, memory: SavedResourceState) -> ResourceResult:
        """Run the readiness tests of the resource `subject`, and update `memory`, the state that is kept between test runs."""
        memory.note_start(subject, self._settings.started_s.get(subject.id, 0.0), time.time())
        has_run = memory.ran == subject.definition
        if not subject.is_enabled:
            return ResourceResult(subject.tested, has_run)
        try:
            parameters = secret_files.parameters_with_secrets(subject.id, subject.parameters, "validate-all")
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
        unit_files = _unit_files(resource) if self._is_started_by_systemd(resource) else []
        if problem := self._installation_problem(resource, unit_files):
            return ResourceResult(resource.tested, has_run, (problem,))
        if resource.agent[0] == "stonith":
            result = self._test_fence_device(resource, parameters, saved_state)
        else:
            result = self._test_service(resource, parameters, saved_state, unit_files)
        problems = list(result.problems)
        if resource.is_managed:
            problems += self._run_custom_test(resource)
            problems += replication_problems(
                resource, parameters, self._node, lambda argv, more: self._run_command(argv, more).text
            )
        return replace(result, has_run=has_run, problems=tuple(problems))

    def is_run_as_unit(self, resource: ResourceUnderTest) -> bool:
        """Return True if the cluster has systemd start and monitor the resource. The class `service` prefers an init script."""
        standard = resource.agent[0]
        return standard == "systemd" or (standard == "service" and not self._has_init_script(resource))

    def _is_started_by_systemd(self, resource: ResourceUnderTest) -> bool:
        """Return True if systemd starts the service. On a host with systemd, an init script hands over to the unit too."""
        return self.is_run_as_unit(resource) or (self._has_init_script(resource) and os.path.isdir(SYSTEMD_RUNTIME_FOLDER))

    def _has_init_script(self, resource: ResourceUnderTest) -> bool:
        return resource.agent[0] in ("lsb", "service") and os.path.exists(self._agent_or_init_script_path(resource))

    def _is_asked_for(self, step: RequestedStep, resource: ResourceUnderTest) -> bool:
        return any(request.asks_for(step, resource.id) for request in self._settings.requests)

    def _test_fence_device(
        self, resource: ResourceUnderTest, parameters: Mapping[str, str], saved_state: SavedResourceState
    ) -> ResourceResult:
        digest = _digest(resource.tested, sorted(parameters.items()))
        targets = fence_targets(self._fencing, resource.id, self._node, self._online)
        if targets and resource.is_managed and self._is_asked_for(RequestedStep.LOG_IN, resource):
            login = FenceDeviceLogin(resource, parameters, self._settings.agents, self._fencing.timeout_ms)
            saved_state.remember_validation(login.test(targets), digest, self._now_s)
        validation = saved_state.current_validation(digest, self._node, self._now_s)
        return ResourceResult(resource.tested, problems=validation.problems, has_logged_in=validation.rc == 0)

    def _test_service(
        self, resource: ResourceUnderTest, parameters: Mapping[str, str], saved_state: SavedResourceState, unit_files: list[str]
    ) -> ResourceResult:
        script = self._agent_or_init_script_path(resource)
        server = None
        start_files = unit_files
        if unit_files:
            server = server_commands.command_of_unit(unit_files)
        elif resource.agent[0] != "ocf":
            server = server_commands.command_of_init_script(script)
            start_files = list(filter(os.path.isfile, [f"{server_commands.INIT_DEFAULTS_FOLDER}/{os.path.basename(script)}"]))
        named = ResourceFileAndPortTester(resource, unit_files or [script], self._key, self._now_s)
        if not _finishes_in_time(lambda: named.read(start_files, () if server is None else server.config_files)):
            text = f"{self._node} could not read {named.current_path} within {COMMAND_TIMEOUT_S:g} s"
            return ResourceResult(resource.tested, problems=(unfinished(text),))
        result = self._with_network_results(self._compare_with_last_start(resource, named, saved_state), resource, named)

        digest = _digest(resource.tested, sorted((path, seen.fingerprint) for path, seen in named.seen.items()))
        if resource.is_managed and (resource.opts_in or self._is_asked_for(RequestedStep.VALIDATE, resource)):
            has_worked = saved_state.ran == resource.definition and not result.edited
            fresh = validate(resource, parameters, server, named.programs, self._settings.agents, has_worked=has_worked)
            saved_state.remember_validation(fresh, digest, self._now_s)
        validation = saved_state.current_validation(digest, self._node, self._now_s)
        is_running = resource.started_s is not None
        if is_running and (validation.rc == 0 or (saved_state.baseline_rc is None and result.has_lost_no_file)):
            saved_state.baseline_rc = validation.rc
        return replace(
            result,
            problems=(*result.problems, *validation.problems),
            validation_rc=validation.rc,
            validation_text=validation.text,
            is_validation_doubtful=validation.is_doubtful,
            is_newly_invalid=is_running and validation.rc not in (None, saved_state.baseline_rc),
            user_ids={name: _user_id(name) for name in _service_users(resource, unit_files)},
        )

    def _compare_with_last_start(
        self, resource: ResourceUnderTest, named: ResourceFileAndPortTester, saved_state: SavedResourceState
    ) -> ResourceResult:
        """Return the results of the files, and note in `saved_state` which files the last start on this node has used."""
        worked = saved_state.worked
        stopped_s = max(self._settings.stopped_s.get(name, 0.0) for name in (resource.id, *resource.awaited))
        for path, seen in named.seen.items():
            # A file that a stop has removed or unmounted comes back with the next start.
            was_removed = resource.started_s is None and resource.last_active_s <= seen.changed_s <= stopped_s
            was_unmounted = bool(resource.awaited) and seen.changed_s <= min(saved_state.loaded_s, stopped_s)
            if seen.fingerprint.contents == FILE_MISSING and (was_removed or was_unmounted):
                worked[path] = seen.fingerprint
            elif seen.changed_s <= saved_state.loaded_s:
                worked.setdefault(path, seen.fingerprint)
        changed = {
            path: seen for path, seen in named.seen.items() if path not in worked or not named.has_contents(path, worked[path])
        }
        lost = [path for path, seen in changed.items() if seen.fingerprint.contents == FILE_MISSING]
        edited = [path for path, seen in changed.items() if seen.is_edited_by_hand] + [path for path in lost if path in worked]
        files = [replace(file, has_worked=worked.get(path) == named.seen[path].fingerprint) for path, file in named.files.items()]
        files.sort(key=lambda file: (not (file.expires_s or file.is_unwritable), file.has_worked))
        cut_short = f"{resource.id} names too many files on {self._node}; leave some out with {READINESS_IGNORE_SETTING}"
        return ResourceResult(
            resource.tested,
            problems=(unfinished(cut_short),) if named.is_cut_short else (),
            edited=edited[0] if edited and saved_state.loaded_s else "",
            files=tuple(files[:REPORTED_FILES_MAX]),
            is_truncated=named.is_cut_short or len(files) > REPORTED_FILES_MAX,
            loaded_s=int(saved_state.loaded_s),
            has_lost_no_file=bool(saved_state.loaded_s) and not lost and not edited,
        )

    def _with_network_results(
        self, result: ResourceResult, resource: ResourceUnderTest, named: ResourceFileAndPortTester
    ) -> ResourceResult:
        ports = tuple(self._network.test_tcp_port_usability(number, bound, resource) for number, bound in named.ports.items())
        result = replace(result, ports=ports)
        if resource.agent[2] not in ADDRESS_AGENTS:
            return replace(result, listeners=self._listeners_of(resource), was_running=resource.started_s is not None)
        address = resource.parameters.get("ip") or resource.parameters.get("ipv6addr", "")
        if problem := self._network.failover_ip_interface_problem(address, resource.parameters.get("nic", "")):
            result = replace(result, problems=(*result.problems, problem))
        else:
            result = replace(result, is_off_link=self._network.is_off_link(address))
        result = self._with_delivery(result, resource, address)
        version = 6 if ":" in address else 4
        if not resource.has_managed_routes and not named.is_ignored("/proc/net/route"):
            result = replace(result, has_default_route=self._network.has_default_route(version))
        if not named.is_ignored(FORWARDING_SYSCTL_BY_IP_VERSION[version]):
            result = replace(result, forwards=self._network.forwards(version))
        return result

    def _with_delivery(self, result: ResourceResult, resource: ResourceUnderTest, address: str) -> ResourceResult:
        """Add what the holder of a failover IP, or a standby, can tell about whether clients reach it."""
        own = self._network.own_address_beside(address, resource.cluster_addresses)
        if resource.started_s is not None:
            used = self._network.sockets.client_ports_by_address.get(normal_address(address), set())
            result = replace(result, has_clients=bool(used), client_ports=tuple(sorted(used - ADMINISTRATION_PORTS)))
            return replace(result, was_running=True, closed_ports=self._network.closed_ports_at(address), own_address=own)
        held = self._reports.get(resource.holder, ReadinessReport({})).results.get(resource.id, ResourceResult(""))
        known = (*self._settings.peer_addresses.get(resource.holder, ()), *filter(None, [held.own_address]))
        if resource.holder and (delivery := self._delivery.run(address, resource.parameters.get("nic", ""), own, known)):
            return replace(result, undelivered_to=resource.holder, delivery=delivery)
        return result

    def _listeners_of(self, resource: ResourceUnderTest) -> tuple[Listener, ...]:
        found: list[Listener] = []
        if resource.started_s is not None and not uses_built_in_agent(resource):
            is_unit = self._is_started_by_systemd(resource)
            _finishes_in_time(lambda: found.extend(self._network.sockets.of_resource(resource, is_unit=is_unit)))
        return tuple(found)

    def with_expected_listeners(
        self, result: ResourceResult, resource: ResourceUnderTest, earlier: ResourceResult | None
    ) -> ResourceResult:
        """Add the sockets by which a dead server behind a passing monitor shows. `earlier` is from this node's last report."""
        if earlier is None or earlier.tested != result.tested:
            earlier = ResourceResult(result.tested)
        if resource.agent == HEALTH_CHECK_AGENT and resource.is_enabled:
            check, known = resource.parameters.get("check", ""), earlier.checked_listeners
            found: dict[str, tuple[Listener, ...]] = {}
            _finishes_in_time(lambda: found.update(checked_listeners(check, self._network.sockets, known)))
            return replace(result, checked_listeners=dict(found), was_running=result.was_running and resource.is_passing)
        if resource.agent[2] in ADDRESS_AGENTS:
            has_clients = result.has_clients or (result.was_running and earlier.has_clients)
            reported = (each.results[resource.id] for each in self._reports.values() if resource.id in each.results)
            elsewhere = (each for node, report in self._reports.items() if node != self._node for each in report.listeners)
            present = (*self.listeners_of_host(), *self.listeners_of_systemd(), *elsewhere) if result.client_ports else ()
            ports = remembered_client_ports(result, reported, present) if resource.is_enabled else ()
            return replace(result, has_clients=has_clients, client_ports=ports)
        if result.was_running and not result.listeners and result.loaded_s == earlier.loaded_s:
            return replace(result, former_listeners=earlier.listeners or earlier.former_listeners)
        return result

    def socket_faults(self) -> tuple[SocketFault, ...]:
        found: list[SocketFault] = []
        _finishes_in_time(lambda: found.extend(socket_faults(self._network.sockets)))
        return tuple(found)

    def may_pass_on(self) -> bool:
        return self._network.may_pass_on()

    def listeners_of_host(self) -> tuple[Listener, ...]:
        return self._network.sockets.of_host()

    def listeners_of_systemd(self) -> tuple[Listener, ...]:
        return self._network.sockets.of_systemd()

    def _installation_problem(self, resource: ResourceUnderTest, unit_files: Sequence[str]) -> Problem | None:
        """Return a problem if the agent or the unit is missing, or if the unit is masked."""
        agent = agent_of_resource(resource)
        if unit_files and os.path.getsize(unit_files[0]) == 0:
            unit = os.path.basename(unit_files[0])
            remedy = f"run there: systemctl unmask {quoted(unit)}"
            return Problem("readiness.unit", f"the unit {unit} is masked on {self._node}", remedy)
        script = self._agent_or_init_script_path(resource)
        if unit_files or uses_built_in_agent(resource) or os.access(script, os.X_OK):
            return None
        if resource.awaited and os.path.islink(script):
            return None  # The script is on storage that an earlier resource would provide.
        remedy = agent_environment.package_hint(agent).replace("this node", self._node)
        return Problem("readiness.agent", f"{agent} is not installed on {self._node}", remedy)

    def _agent_or_init_script_path(self, resource: ResourceUnderTest) -> str:
        """Return the path of the resource's agent or init script."""
        agent = agent_of_resource(resource)
        if agent.standard is AgentClass.STONITH:
            return agent_environment.fence_agent_path(agent, self._settings.agents)
        if agent.standard is AgentClass.SYSTEMD:
            # No unit file exists, so look for an init script, from which systemd would generate a unit.
            return f"{self._settings.agents.init_dir}/{agent.type.removesuffix('.service')}"
        return agent_environment.agent_path(agent, self._settings.agents)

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
        if output.rc == EXIT_TIMEOUT:
            yield unfinished(f"the {READINESS_COMMAND_SETTING} of {resource.id} on {self._node} gave {output.text}")
        elif output.rc:
            text = (
                f"its {READINESS_COMMAND_SETTING} fails on {self._node}: {failure_reason(output, resource, resource.parameters)}"
            )
            yield Problem("readiness.command", text, f"correct that on {self._node}")

    def _run_command(self, argv: Sequence[str], extra_environment: Mapping[str, str]) -> ProgramResult:
        environment = {**dict(agent_environment.base_environment(self._settings.agents)), **extra_environment}
        return run_program(argv, environment, COMMAND_TIMEOUT_S)


def remembered_client_ports(
    result: ResourceResult, reported: Iterable[ResourceResult], present: Iterable[Listener]
) -> tuple[int, ...]:
    """Return the `client_ports` of a failover IP's new `result`, with those that its last holder has `reported`.

    Every node keeps them, so they outlast the holder. `present` has the sockets of all nodes. A port without one is forgotten
    once clients use another.
    """
    known = [each for each in reported if each.tested == result.tested]
    ports = {port for each in [each for each in known if each.was_running] or known for port in each.client_ports}
    if result.client_ports:
        ports = {*result.client_ports, *(each.port for each in present if each.port in ports)}
    return tuple(sorted(ports))[:REPORTED_LISTENERS_MAX]


def _finishes_in_time(read: Callable[[], None]) -> bool:
    """Call `read`, and return False if it hangs or fails. It runs in a thread, because no signal interrupts a hung mount."""
    done = threading.Event()

    def run() -> None:
        read()
        done.set()

    threading.Thread(target=run, daemon=True).start()
    return done.wait(COMMAND_TIMEOUT_S)


def _digest(*values: object) -> str:
    return hashlib.sha256(repr(values).encode()).hexdigest()


def _unit_files(resource: ResourceUnderTest) -> list[str]:
    """Return the resource's unit file followed by its drop-ins, or nothing if it has no unit on this host."""
    name = full_unit_name(resource.agent[2])
    if "/" in name:
        return []
    for candidate in (name, re.sub(r"@.*\.", "@.", name)):
        for folder in SYSTEMD_UNIT_FOLDERS:
            if os.path.exists(f"{folder}/{candidate}"):
                patterns = [f"{each}/{glob.escape(name)}.d/*.conf" for each in reversed(SYSTEMD_UNIT_FOLDERS)]
                drop_ins = {os.path.basename(path): path for pattern in patterns for path in glob.glob(pattern)}
                return [f"{folder}/{candidate}", *(drop_ins[each] for each in sorted(drop_ins))]
    return []


def _service_users(resource: ResourceUnderTest, unit_files: Sequence[str]) -> list[str]:
    """Return the user accounts that the resource runs as, according to its parameters or its systemd unit.

    The user of a unit with DynamicUser is left out, because systemd creates that user itself.
    """
    names = [resource.parameters.get(name, "") for name in _USER_PARAMETERS]
    if not any(names) and resource.agent[0] == "ocf":
        names.append(_DEFAULT_USER_BY_AGENT.get(resource.agent[2], ""))
    settings = server_commands.unit_settings(unit_files)
    if not any(map(is_true, settings.get("DynamicUser", ()))):
        names += settings.get("User", [])[-1:]
    return [name for name in names if re.fullmatch(r"[A-Za-z_][\w.-]*", name)]


def _user_id(name: str) -> int:
    try:
        return pwd.getpwnam(name).pw_uid
    except KeyError:
        return NO_SUCH_USER
