"""Lists the resource and fence agents on this host and fetches their meta-data, so that `crm ra` works without a cluster.

Native agents are built into Standfast and need no installation. Each has the name of the shell agent that it replaces. The
cluster runs the native agent unless the resource has the meta-attribute native=false, so this module prefers it too.

Owns: searching the fixed directories and running `meta-data` with a deadline. Does not own: how an agent is run otherwise
(executor), what its meta-data means (executor/agent_metadata.py), what is printed (shell).
"""

from __future__ import annotations

import contextlib
import os
import re
import selectors
import signal
import subprocess
import sys
import time
from collections.abc import Iterable
from pathlib import Path
from typing import TYPE_CHECKING

from standfast.base import agent_names
from standfast.base.agent_names import NATIVE_AGENTS
from standfast.base.cib_values import escape_xml
from standfast.base.dataclass import dataclass
from standfast.base.operations import Agent, AgentClass, OperationRequest
from standfast.base.report import Refused, error
from standfast.base.runnable_definitions import is_full_path
from standfast.executor import agent_environment
from standfast.host.script_interpreter import with_default_shell

if TYPE_CHECKING:
    from standfast.executor.agent_metadata import AgentMetadata

AGENT_METADATA_TIMEOUT_S = 30.0
"""The default timeout for an agent's meta-data action, as in Pacemaker. A busy host needs more than the recommended 5 s."""


METADATA_BYTES_MAX = 1024 * 1024
_AGENT_FILE_READ_BYTES_MAX = 64 * 1024

NATIVE_AGENT_PACKAGES = {(provider, name): package for (_, provider, name), package in NATIVE_AGENTS.items()}
"""Maps each native OCF agent's (provider, type) to the package that contains its metadata.xml."""

_IGNORED_INIT_SCRIPTS = ("README", "skeleton", "rc", "rcS", "halt", "reboot", "single", "functions")
_IGNORED_FENCE_PROGRAMS = ("fence_ack_manual", "fence_na", "fence_tool", "fence_node", "fence_legacy", "fence_pcmk")
_PREFERRED_PROVIDERS = ("heartbeat", "pacemaker")
_LSB_HEADER = re.compile(r"^# ?(Provides|Short-Description|Description):\s*(.*)$", re.MULTILINE)
_UNIT_DESCRIPTION = re.compile(r"^Description=(.*)$", re.MULTILINE)


@dataclass(frozen=True, slots=True)
class AgentDirectories:
    """The only directories that are searched for agents."""

    ocf_root: str = "/usr/lib/ocf"
    init_dir: str = "/etc/init.d"
    unit_dirs: tuple[str, ...] = (
        "/etc/systemd/system",
        "/run/systemd/system",
        "/run/systemd/generator",
        "/usr/local/lib/systemd/system",
        "/usr/lib/systemd/system",
        "/lib/systemd/system",
        "/run/systemd/generator.late",
    )
    fence_dirs: tuple[str, ...] = ("/usr/sbin", "/usr/local/sbin")


LOCAL_AGENT_DIRECTORIES = AgentDirectories(fence_dirs=(str(Path(sys.executable).parent), *AgentDirectories().fence_dirs))
"""The agent directories of this host. Standfast's own fence agents, next to its Python interpreter, take precedence."""


def list_agent_classes() -> tuple[str, ...]:
    return tuple(sorted(standard.value for standard in AgentClass))


def providers(agent_type: str = "", places: AgentDirectories = LOCAL_AGENT_DIRECTORIES) -> tuple[str, ...]:
    """Return the sorted OCF providers on this host. With `agent_type`, return only those that provide that agent."""
    root = f"{places.ocf_root}/resource.d"
    found = [name for name in _list_folder(root) if os.path.isdir(f"{root}/{name}")]
    found = sorted({*found, *(provider for provider, _ in NATIVE_AGENT_PACKAGES)})
    return tuple(name for name in found if not agent_type or agent_type in list_agents("ocf", name, places))


def list_agents(standard: str, provider: str = "", places: AgentDirectories = LOCAL_AGENT_DIRECTORIES) -> tuple[str, ...]:
    """Return the sorted names of this host's agents of one standard. For `ocf`, `provider` limits them to one provider.

    Raise Refused if the standard is unknown.
    """
    match _parse_agent_class(standard):
        case AgentClass.OCF:
            chosen = [provider] if provider else list(providers(places=places))
            folders = [f"{places.ocf_root}/resource.d/{name}" for name in chosen]
            native = [name for by, name in NATIVE_AGENT_PACKAGES if by in chosen]
            return _sorted_unique_names((*native, *(name for folder in folders for name in _list_executables(folder))))
        case AgentClass.LSB:
            return _sorted_unique_names(name for name in _list_executables(places.init_dir) if name not in _IGNORED_INIT_SCRIPTS)
        case AgentClass.SYSTEMD:
            units = (
                name for folder in places.unit_dirs for name in _list_folder(folder) if name.endswith(agent_names.UNIT_SUFFIXES)
            )
            return _sorted_unique_names(name.removesuffix(".service") for name in units)
        case AgentClass.SERVICE:
            return _sorted_unique_names((*list_agents("lsb", places=places), *list_agents("systemd", places=places)))
        case AgentClass.STONITH:
            names = [name for folder in places.fence_dirs for name in _list_executables(folder) if name.startswith("fence_")]
            plugins = [*_list_cluster_glue_plugins(places), *([agent_names.SBD_PLUGIN] if agent_names.SBD_AGENT in names else [])]
            return _sorted_unique_names(
                name for name in (*names, *plugins, agent_names.FENCE_WATCHDOG) if name not in _IGNORED_FENCE_PROGRAMS
            )


def resolve_agent_name(text: str, places: AgentDirectories = LOCAL_AGENT_DIRECTORIES) -> Agent:
    """Return the agent that `class:provider:type`, `class:type` or a bare OCF `type` refers to.

    Without a provider, heartbeat is preferred, then pacemaker, then any other. Raise Refused if no agent matches. A fully
    named OCF agent is accepted even if it is not installed here.
    """
    parts = text.split(":")
    if len(parts) == 3 and parts[0] == AgentClass.OCF and parts[1] and parts[2]:
        return Agent(AgentClass.OCF, parts[1], parts[2])
    if len(parts) >= 2 and parts[0] != AgentClass.OCF:
        # A systemd unit's name can contain colons.
        return Agent(_parse_agent_class(parts[0]), "", ":".join(parts[1:]))
    name = parts[-1]
    found = providers(name, places) if name and len(parts) <= 2 else ()
    for provider in (*(p for p in _PREFERRED_PROVIDERS if p in found), *found):
        return Agent(AgentClass.OCF, provider, name)
    what = f"there is no agent {text!r} on this host"
    raise Refused(error("agents.unknown", what, remedy="see `crm ra list ocf`, or name it in full"))


def metadata(
    agent: Agent,
    deadline_s: float = AGENT_METADATA_TIMEOUT_S,
    places: AgentDirectories = LOCAL_AGENT_DIRECTORIES,
    *,
    native: bool = True,
) -> bytes:
    """Return the agent's meta-data as XML.

    OCF and fence agents print their own meta-data. For lsb, systemd and service, it is generated from the script or unit file.
    If Standfast has a built-in agent of the same name as an installed one, `native=False` selects the installed one.

    Raise Refused if the agent is not installed, fails, prints too much, or takes longer than `deadline_s`.
    """
    match agent.standard:
        case AgentClass.OCF if native and (agent.provider, agent.type) in NATIVE_AGENT_PACKAGES:
            return _read_package_file(NATIVE_AGENT_PACKAGES[agent.provider, agent.type], "metadata.xml")
        case AgentClass.OCF:
            settings = agent_environment.Settings(os.uname().nodename, places.ocf_root, places.init_dir)
            request = OperationRequest(agent.type, agent, "meta-data", 0, int(deadline_s * 1000), (), (), "")
            process = agent_environment.build_agent_invocation(request, settings)
            assert isinstance(process, agent_environment.ProcessInvocation)
            return _run_agent_for_output(agent, process.argv, dict(process.environment), deadline_s)
        case AgentClass.STONITH:
            if agent.type == agent_names.FENCE_WATCHDOG:
                return _read_package_file("standfast.fencing", "fence_watchdog.xml")
            program = agent_names.effective_fence_agent(agent.type)
            if program == agent_names.GLUE_AGENT != agent.type:
                return _run_stonith_command(agent, ("-t", agent.type, "-m"), deadline_s, places)
            path = _find_agent_file(agent, places.fence_dirs, program)
            if agent.type == agent_names.SBD_PLUGIN:
                return _read_package_file("standfast.fencing", "external_sbd.xml")
            environment = agent_environment.base_environment(agent_environment.Settings(os.uname().nodename))
            return _run_agent_for_output(agent, (path, "-o", "metadata"), dict(environment), deadline_s)
        case AgentClass.LSB | AgentClass.SERVICE if is_full_path(agent.type):
            folder, _, name = agent.type.rpartition("/")
            return _init_script_metadata(agent, _find_agent_file(agent, (folder,), name))
        case AgentClass.LSB:
            return _init_script_metadata(agent, _find_agent_file(agent, (places.init_dir,), agent.type))
        case AgentClass.SYSTEMD:
            return _systemd_unit_metadata(agent, places)
        case AgentClass.SERVICE:
            is_script = agent.type in list_agents("lsb", places=places)
            return metadata(Agent(AgentClass.LSB if is_script else AgentClass.SYSTEMD, "", agent.type), deadline_s, places)


def _list_cluster_glue_plugins(directories: AgentDirectories) -> list[str]:
    """Return the fence plugins of cluster-glue, or none if it is not installed or does not answer."""
    try:
        listed = _run_stonith_command(
            Agent(AgentClass.STONITH, "", agent_names.GLUE_AGENT), ("-L",), AGENT_METADATA_TIMEOUT_S, directories
        )
    except Refused:
        return []
    return [name for name in listed.decode(errors="replace").split() if agent_names.is_cluster_glue_plugin(name)]


def _run_stonith_command(agent: Agent, options: tuple[str, ...], deadline_s: float, directories: AgentDirectories) -> bytes:
    """Return the output of cluster-glue's `stonith` command. Raise Refused if it is not installed, or fails."""
    environment = agent_environment.base_environment(agent_environment.Settings(os.uname().nodename))
    return _run_agent_for_output(
        agent, (_find_agent_file(agent, directories.fence_dirs, "stonith"), *options), dict(environment), deadline_s
    )


def _read_package_file(package: str, name: str) -> bytes:
    from importlib import resources  # Imported late, because it is slow to load.

    return resources.files(package).joinpath(name).read_bytes()


def read_parsed_metadata(
    agent: Agent,
    deadline_s: float = AGENT_METADATA_TIMEOUT_S,
    places: AgentDirectories = LOCAL_AGENT_DIRECTORIES,
    *,
    native: bool = True,
) -> AgentMetadata:
    """Return the agent's parsed meta-data. Raise Refused in the same cases as `metadata`, and if the XML is invalid."""
    from standfast.base.byte_reader import Malformed  # Import the parser late, because merely listing agents does not need it.
    from standfast.executor.agent_metadata import parse

    try:
        return parse(metadata(agent, deadline_s, places, native=native))
    except Malformed as bad:
        remedy = "report it to the agent's author"
        raise Refused(error("agents.metadata", f"the meta-data of {agent} cannot be read", str(bad), remedy)) from bad


def _parse_agent_class(name: str) -> AgentClass:
    try:
        return AgentClass(name)
    except ValueError:
        what = f"there is no class {name!r} of agents"
        raise Refused(error("agents.class", what, remedy=f"one of {', '.join(list_agent_classes())}")) from None


def _sorted_unique_names(names: Iterable[str]) -> tuple[str, ...]:
    return tuple(sorted(set(names), key=lambda name: (name.lower(), name)))


def _list_folder(folder: str) -> list[str]:
    try:
        return sorted(name for name in os.listdir(folder) if not name.startswith("."))
    except OSError:
        return []


def _list_executables(folder: str) -> list[str]:
    return [name for name in _list_folder(folder) if os.path.isfile(path := f"{folder}/{name}") and os.access(path, os.X_OK)]


def _find_agent_file(agent: Agent, folders: Iterable[str], name: str) -> str:
    """Return the path of `name` in the first folder that has it. Raise Refused if there is none, or if the name is a path."""
    if "/" not in name and name not in ("", ".", ".."):
        for folder in folders:
            if os.path.isfile(path := f"{folder}/{name}"):
                return path
    raise _not_installed_error(agent)


def _read_head_of_agent_file(agent: Agent, path: str) -> str:
    try:
        with open(path, "rb") as file:
            return file.read(_AGENT_FILE_READ_BYTES_MAX).decode(errors="replace")
    except OSError as failed:
        raise Refused(error("agents.unreadable", f"{agent}: {path} cannot be read", str(failed))) from failed


def _init_script_metadata(agent: Agent, path: str) -> bytes:
    header = {name: value.strip() for name, value in _LSB_HEADER.findall(_read_head_of_agent_file(agent, path))}
    short = header.get("Short-Description") or f"init script {agent.type}"
    return _generate_metadata(
        agent, short, header.get("Description") or short, ("start", "stop", "status", "restart", "force-reload"), "15s"
    )


def _systemd_unit_metadata(agent: Agent, directories: AgentDirectories) -> bytes:
    """Return the meta-data of a unit. The usual folders answer without a child process, and also where no systemd runs."""
    name = agent_names.full_unit_name(agent.type)
    for file in (name, re.sub(r"@[^.]*\.", "@.", name)):
        with contextlib.suppress(Refused):
            path = _find_agent_file(agent, directories.unit_dirs, file)
            break
    else:
        path = _unit_file_by_systemd(agent, name)
    described = _UNIT_DESCRIPTION.search(_read_head_of_agent_file(agent, path))
    text = described[1].strip() if described else f"systemd unit {name}"
    return _generate_metadata(agent, f"systemd unit file for {agent.type}", text, ("start", "stop", "status"), "100s")


def _unit_file_by_systemd(agent: Agent, name: str) -> str:
    """Return the file from which systemd loads the unit. Raise Refused if it knows no such unit, or does not answer."""
    command = ("systemctl", "show", "--value", "--property=FragmentPath", "--", name)
    with contextlib.suppress(OSError, subprocess.SubprocessError):
        if path := subprocess.check_output(
            command, text=True, stderr=subprocess.DEVNULL, timeout=AGENT_METADATA_TIMEOUT_S
        ).strip():
            return path
    raise _not_installed_error(agent)


def _generate_metadata(
    agent: Agent, short_description: str, long_description: str, actions: tuple[str, ...], timeout: str
) -> bytes:
    """Generate meta-data for an agent that has none of its own."""
    listed = "".join(f'<action name="{action}" timeout="{timeout}"/>' for action in actions)
    return (
        f'<?xml version="1.0"?>\n<resource-agent name="{escape_xml(agent.type)}" version="0.1"><version>1.1</version>'
        f'<longdesc lang="en">{escape_xml(long_description)}</longdesc>'
        f'<shortdesc lang="en">{escape_xml(short_description)}</shortdesc><parameters/>'
        f'<actions>{listed}<action name="monitor" timeout="{timeout}" interval="60s"/>'
        f'<action name="meta-data" timeout="5s"/></actions></resource-agent>\n'
    ).encode()


def _run_agent_for_output(agent: Agent, argv: tuple[str, ...], environment: dict[str, str], deadline_s: float) -> bytes:
    """Run the agent and return its output. If it takes too long or prints too much, kill its process group. Raises Refused."""
    try:
        pipe, nothing = subprocess.PIPE, subprocess.DEVNULL
        process = subprocess.Popen(
            with_default_shell(argv), stdin=nothing, stdout=pipe, stderr=nothing, env=environment, cwd="/", start_new_session=True
        )
    except (FileNotFoundError, NotADirectoryError):
        raise _not_installed_error(agent) from None
    except OSError as failed:
        raise Refused(error("agents.start", f"{agent} cannot be run", str(failed), f"look at {argv[0]}")) from failed

    try:
        printed = _read_agent_output(agent, process, deadline_s)
    except Refused:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        raise
    finally:
        assert process.stdout is not None
        process.stdout.close()
        code = process.wait()

    if code != 0 or not printed.strip():
        why = f"it ended with {code}" if code else "it printed nothing"
        raise Refused(error("agents.metadata", f"{agent} gives no meta-data", why, f"try: {' '.join(argv)}"))

    return printed


def _read_agent_output(agent: Agent, process: subprocess.Popen[bytes], deadline_s: float) -> bytes:
    """Read the process's stdout until the process exits. Raise Refused on a timeout or if the output is too large."""
    until = time.monotonic() + deadline_s
    assert process.stdout is not None
    os.set_blocking(process.stdout.fileno(), False)
    printed = bytearray()
    with selectors.DefaultSelector() as selector:
        selector.register(process.stdout, selectors.EVENT_READ)
        while True:
            left = until - time.monotonic()
            if left <= 0:
                raise Refused(error("agents.slow", f"{agent} gave no meta-data within {deadline_s:g} s", remedy="run it by hand"))
            if selector.select(min(left, 0.1)):
                data = process.stdout.read(65_536) or b""
                if not data and process.poll() is not None:
                    return bytes(printed)
                if not data:
                    time.sleep(0.01)  # The process closed stdout but is still running.
                printed += data
            elif process.poll() is not None:
                # The agent has exited, so stop reading, although one of its background processes still holds the pipe open.
                return bytes(printed)
            if len(printed) > METADATA_BYTES_MAX:
                raise Refused(error("agents.flood", f"{agent} prints more than {METADATA_BYTES_MAX} bytes of meta-data"))


def _not_installed_error(agent: Agent) -> Refused:
    return Refused(
        error("agents.missing", f"{agent} is not installed here", remedy=agent_environment.package_hint(agent)), exit_code=5
    )
