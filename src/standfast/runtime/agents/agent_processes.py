"""Runs resource agents as child processes: performs RunAgent and KillAgent, and reports AgentExited.

Each agent runs in its own session with exactly the given environment. Its output is captured without blocking and in bounded
memory. The executor enforces the timeouts.

If the main process exits by itself, the exit is reported at once, even if a background process still holds the pipes. After
KillAgent, the exit is reported when only zombies are left in the session. Until then the main process is not reaped, so that
its pid, which is also the process group's id, cannot be reused.
"""

from __future__ import annotations

import contextlib
import errno
import os
import re
import signal
import subprocess
from collections.abc import Callable, Mapping
from dataclasses import replace
from pathlib import Path

from standfast.base.agent_names import SBD_AGENT, SBD_DISKS_PARAMETER
from standfast.base.dataclass import dataclass
from standfast.base.operations import AgentExited, KillAgent, NoExitCodeReason, Rc, RunAgent, RunId
from standfast.base.quoting import quoted
from standfast.base.report import Refused
from standfast.base.secret_values import masked_text, secret_values_in
from standfast.executor.agent_metadata import XML_BYTES_MAX
from standfast.executor.executor_effects import AGENT_OUTPUT_BYTES_MAX
from standfast.host import system_calls
from standfast.host.process_status import living_processes
from standfast.host.sbd_host import read_settings
from standfast.host.script_interpreter import with_default_shell
from standfast.host.secret_files import CIB_PLACEHOLDER, FOLDER, SecretMissing, parameters_with_secrets
from standfast.runtime.agents.database_agents import with_database_workarounds
from standfast.runtime.agents.poll_loop import CallbackLoop

CONCURRENT_AGENTS_MAX = 256
"""The maximum number of agents that run at once. Starting one more fails immediately.

This is only a safeguard: the executor, which queues the operations, runs far fewer at a time.
"""

UMASK = 0o026
"""The same umask as Pacemaker's executor uses, so that agents create files with the same permissions under both."""

_PIPE_READ_CHUNK_BYTES = 64 * 1024
_PIPE_DRAIN_READS_MAX = 16
"""The maximum number of reads that drain a pipe after the main process has exited. A pipe holds 64 KiB."""

_NON_FAILURE_EXIT_CODES = (Rc.OK, Rc.NOT_RUNNING, Rc.RUNNING_PROMOTED)
_LOG_TIMESTAMP_AND_PID_PATTERN = re.compile(rb"^\d{4}[/-]\d\d[/-]\d\d[ T][\d:.]+|(?<=\]) \d+#\d+:")
"""Matches the timestamp and pid in a service's log line.

Both are removed from error messages, so that the same error reads the same on all nodes.
"""

_POLL_S_MIN, _POLL_S_MAX = 0.005, 0.5
_TRUNCATION_MARKER = b"\n[... output left out ...]\n"


class CapturedOutput:
    """Keeps the head and the tail of an output stream, at most `bytes_max` in total.

    Both ends matter: meta-data starts at the head, and an exit reason is the last line. Invariant: memory use is bounded,
    however much the agent writes.
    """

    __slots__ = ("_half_bytes", "_head", "_left_out", "_tail")

    def __init__(self, bytes_max: int = AGENT_OUTPUT_BYTES_MAX) -> None:
        self._half_bytes = (bytes_max - len(_TRUNCATION_MARKER)) // 2
        self._head = bytearray()
        self._tail = bytearray()
        self._left_out = 0

    def add(self, data: bytes) -> None:
        """Append `data`, and discard the middle of the stream if it exceeds the limit."""
        half = self._half_bytes
        room = half - len(self._head)
        if room > 0:
            self._head += data[:room]
            data = data[room:]
        self._tail += data
        surplus = len(self._tail) - half
        if surplus > 0:
            del self._tail[:surplus]
            self._left_out += surplus

    def value(self) -> bytes:
        """Return the captured output, with a marker between head and tail if it was truncated."""
        between = _TRUNCATION_MARKER if self._left_out else b""
        return bytes(self._head) + between + bytes(self._tail)


@dataclass(slots=True, eq=False)
class _AgentProcess:
    """A running agent: its process, its stdout and stderr pipes, and the progress of its termination."""

    effect: RunAgent
    process: subprocess.Popen[bytes]
    pidfd: int
    pipes: list[int | None]
    captured: tuple[CapturedOutput, CapturedOutput]
    resolved_secrets: tuple[str, ...] = ()
    is_ending: bool = False
    spares_children: bool = False
    has_exited: bool = False
    poll_s: float = _POLL_S_MIN


class AgentProcesses:
    """Starts and terminates resource and fence agent processes, on one event loop.

    Invariant: every RunAgent request leads to exactly one call of the `on_exit` callback. That call never comes from inside
    `run` or `end`.
    """

    def __init__(self, loop: CallbackLoop, on_exit: Callable[[AgentExited], None]) -> None:
        self._loop = loop
        self._exited = on_exit
        self._children: dict[RunId, _AgentProcess] = {}

    @property
    def running(self) -> tuple[tuple[RunAgent, int], ...]:
        """Return each running operation with the pid of its main process, which is also its session id."""
        return tuple((child.effect, child.process.pid) for child in self._children.values())

    def run(self, effect: RunAgent) -> None:
        """Start the agent. Its result goes to the `on_exit` callback, even if the agent cannot be started."""
        if len(self._children) >= CONCURRENT_AGENTS_MAX:
            self._report_start_failure(effect.run, f"{CONCURRENT_AGENTS_MAX} agents are already running", NoExitCodeReason.OTHER)
            return
        try:
            resolved = with_secrets_resolved(effect)
            child = self._spawn_agent(with_database_workarounds(with_default_sbd_disks(resolved)))
            child.resolved_secrets = _secrets_behind_placeholders(effect, resolved)
            self._children[effect.run] = child
        except SecretMissing as missing:
            self._report_start_failure(effect.run, str(missing), NoExitCodeReason.OTHER)
        except OSError as failed:
            self._report_start_failure(effect.run, *_explain_exec_error(effect.argv[0], failed))

    def end(self, effect: KillAgent) -> bool:
        """Send SIGTERM or SIGKILL to the agent's session. Return False if the run is unknown or has finished."""
        child = self._children.get(effect.run)
        if child is None:
            return False
        child.is_ending = True
        child.spares_children = effect.spares_children
        signal_number = signal.SIGKILL if effect.force else signal.SIGTERM
        if effect.spares_children:
            os.kill(child.process.pid, signal_number)  # The pid is still the agent's, because it has not been reaped.
        else:
            signal_session(child.process.pid, signal_number)
        if child.has_exited:
            child.poll_s = _POLL_S_MIN
        return True

    def close(self) -> None:
        """Kill all running agents without reporting their exits. Call this when the event loop is about to stop."""
        for child in tuple(self._children.values()):
            signal_session(child.process.pid, signal.SIGKILL)
            self._close_descriptors_and_reap(child)
        self._children.clear()

    # ---- start ------------------------------------------------------------------------------------------------------

    def _spawn_agent(self, effect: RunAgent) -> _AgentProcess:
        """Spawn the agent's process. If that fails, close all new descriptors and raise OSError."""
        opened: list[int] = []
        try:
            out_read, out_write = _create_output_pipe(opened)
            err_read, err_write = _create_output_pipe(opened)
            stdin = os.open(os.devnull, os.O_RDONLY | os.O_CLOEXEC) if not effect.stdin else _create_memfd(effect.stdin)
            opened.append(stdin)
            process = subprocess.Popen(
                with_default_shell(effect.argv),
                stdin=stdin,
                stdout=out_write,
                stderr=err_write,
                env={name.encode(): value.encode() for name, value in effect.environment},
                cwd="/",
                umask=UMASK,
                start_new_session=True,
                close_fds=True,  # Do not add a preexec_fn: it would make Python use fork instead of the faster vfork.
            )
        except OSError:
            _close_all(opened)
            raise

        _close_all([out_write, err_write, stdin])
        try:
            pidfd = system_calls.pidfd_open(process.pid)
        except OSError:  # Out of file descriptors. An agent that cannot be watched must not run.
            signal_session(process.pid, signal.SIGKILL)
            process.wait()
            _close_all([out_read, err_read])
            raise

        printed = CapturedOutput(XML_BYTES_MAX + 2 * len(_TRUNCATION_MARKER)) if effect.prints_metadata else CapturedOutput()
        child = _AgentProcess(effect, process, pidfd, [out_read, err_read], (printed, CapturedOutput()))
        self._loop.add_reader(child.pidfd, self._on_main_process_exit, child)
        for which in (0, 1):
            self._loop.add_reader((out_read, err_read)[which], self._read_pipe, child, which)
        return child

    def _report_start_failure(self, run: RunId, text: str, fault: NoExitCodeReason) -> None:
        self._loop.call_later(0, self._exited, AgentExited(run, None, b"", b"", text, fault))

    # ---- output -----------------------------------------------------------------------------------------------------

    def _read_pipe(self, child: _AgentProcess, pipe_index: int) -> bool:
        """Read once from the child's pipe. Return True if there may be more data."""
        descriptor = child.pipes[pipe_index]
        if descriptor is None:
            return False
        try:
            data = os.read(descriptor, _PIPE_READ_CHUNK_BYTES)
        except (BlockingIOError, InterruptedError):
            return False
        except OSError:
            data = b""
        if data:
            child.captured[pipe_index].add(data)
            return True
        self._close_pipe(child, pipe_index)
        return False

    def _close_pipe(self, child: _AgentProcess, pipe_index: int) -> None:
        descriptor = child.pipes[pipe_index]
        if descriptor is not None:
            child.pipes[pipe_index] = None
            self._loop.remove_reader(descriptor)
            os.close(descriptor)

    # ---- end --------------------------------------------------------------------------------------------------------

    def _on_main_process_exit(self, child: _AgentProcess) -> None:
        """Drain the pipes after the main process has exited. All of that process's own output is in them already."""
        self._loop.remove_reader(child.pidfd)
        child.has_exited = True
        for which in (0, 1):
            for _ in range(_PIPE_DRAIN_READS_MAX):
                if not self._read_pipe(child, which):
                    break
            self._close_pipe(child, which)
        self._report_exit_once_processes_are_gone(child)

    def _report_exit_once_processes_are_gone(self, child: _AgentProcess) -> None:
        """Report that the agent has exited, with its exit code and output.

        If the agent is being killed, first poll until all processes in its session have exited too.
        """
        if self._children.get(child.effect.run) is not child:
            return  # close() has already removed this child.
        if child.is_ending and not child.spares_children and is_session_alive(child.process.pid):
            self._loop.call_later(child.poll_s, self._report_exit_once_processes_are_gone, child)
            child.poll_s = min(child.poll_s * 2, _POLL_S_MAX)
            return
        del self._children[child.effect.run]
        code = child.process.wait()
        self._close_descriptors_and_reap(child)
        out, err = child.captured
        said = err.value()
        has_failed = code != Rc.OK if child.effect.argv[-1] == "start" else code not in _NON_FAILURE_EXIT_CODES
        if has_failed:
            logged = errors_in_agent_log(dict(child.effect.environment), child.process.pid)
            said = b"\n".join([*said.splitlines(), *logged]) if logged else said
        # Secrets in the agent's stdout need masking only if the agent failed.
        # The stdout of a successful agent is data, such as its meta-data, and is never shown to users.
        printed = out.value()
        if said or code:
            secrets = _secrets_in_parameters_and_argv(child.effect) + list(child.resolved_secrets)
            said = _without_secrets(said, secrets)
            printed = _without_secrets(printed, secrets) if code else printed
        self._exited(AgentExited(child.effect.run, code, printed, said, load=os.getloadavg()[0]))

    def _close_descriptors_and_reap(self, child: _AgentProcess) -> None:
        for which in (0, 1):
            self._close_pipe(child, which)
        self._loop.remove_reader(child.pidfd)
        os.close(child.pidfd)
        if child.process.returncode is None:
            # The process is still unreaped only if close() has just killed it.
            # Reap it, so that Python does not report the Popen object as a leak.
            try:
                child.process.wait(timeout=1)
            except subprocess.TimeoutExpired:
                child.process.returncode = -signal.SIGKILL


def errors_in_agent_log(environment: Mapping[str, str], pid: int) -> list[bytes]:
    """Return the errors that the agent wrote to its log file.

    Many agents report why they failed only through `ocf_log`. The nginx agent does so for errors in nginx.conf, for example.
    ocf-shellfuncs appends such errors to HA_LOGFILE as `DATE AGENT(RESOURCE)[PID]:    ERROR: TEXT`.
    """
    tag = f"({environment.get('OCF_RESOURCE_INSTANCE')})[{pid}]:    ERROR: ".encode()
    try:
        with open(os.open(environment.get("HA_LOGFILE", ""), os.O_RDONLY | os.O_NONBLOCK), "rb") as log:
            log.seek(max(0, log.seek(0, os.SEEK_END) - _PIPE_READ_CHUNK_BYTES))
            _, *errors = (log.read(_PIPE_READ_CHUNK_BYTES) or b"").split(tag)
    except OSError:
        return []
    return [without_time_and_pid(each.partition(b"\n")[0]) for each in errors]


def without_time_and_pid(line: bytes) -> bytes:
    return _LOG_TIMESTAMP_AND_PID_PATTERN.sub(b"", line).strip()


def _session_pids(session: int) -> list[int]:
    """Return the pids of all live (non-zombie) processes whose session or process group is `session`."""
    return [process.pid for process in living_processes() if session in (process.group, process.session)]


def is_session_alive(session: int) -> bool:
    """Return True if the session, or the process group with the same id, has a live (non-zombie) process."""
    return bool(_session_pids(session))


def signal_session(session: int, signal_number: signal.Signals) -> None:
    """Send the signal to every process in the session, including those in other process groups.

    SIGCONT follows, so that stopped processes handle the signal too.
    """
    # killpg fails if only zombies or other users' processes are left in the group, which is harmless.
    with contextlib.suppress(ProcessLookupError, PermissionError):
        os.killpg(session, signal_number)
        os.killpg(session, signal.SIGCONT)
    for pid in _session_pids(session):
        with contextlib.suppress(ProcessLookupError, PermissionError):
            if os.getpgid(pid) != session:
                os.kill(pid, signal_number)
                os.kill(pid, signal.SIGCONT)


def _create_output_pipe(opened_fds: list[int]) -> tuple[int, int]:
    """Create a pipe with a non-blocking read end, and append both descriptors to `opened_fds`."""
    read_end, write_end = os.pipe2(os.O_CLOEXEC)
    opened_fds += [read_end, write_end]
    os.set_blocking(read_end, False)
    return read_end, write_end


def _create_memfd(data: bytes) -> int:
    """Return the descriptor of an in-memory file that contains `data`. Unlike a pipe, it cannot block the writer."""
    descriptor = system_calls.memfd_create("stdin")
    with os.fdopen(os.dup(descriptor), "wb") as file:
        file.write(data)
    os.lseek(descriptor, 0, os.SEEK_SET)
    return descriptor


def _close_all(descriptors: list[int]) -> None:
    for descriptor in descriptors:
        os.close(descriptor)


SHEBANG_BYTES_MAX = 256
"""The kernel reads this much of a script's first line (BINPRM_BUF_SIZE)."""

_EXEC_FAULT_BY_ERRNO = {
    errno.ENOENT: NoExitCodeReason.MISSING,
    errno.ENOTDIR: NoExitCodeReason.MISSING,
    errno.EISDIR: NoExitCodeReason.MISSING,
    errno.ENOEXEC: NoExitCodeReason.NO_INTERPRETER,
    errno.EINVAL: NoExitCodeReason.MISSING,
    errno.EACCES: NoExitCodeReason.DENIED,
    errno.EPERM: NoExitCodeReason.DENIED,
}
"""Classifies the errors of exec as "agent missing" or "permission denied", like Pacemaker's services__handle_exec_error.

Any other errno counts as a problem of this host, not of the agent.
"""


def _explain_exec_error(path: str, exception: OSError) -> tuple[str, NoExitCodeReason]:
    """Return a message that says why `path` could not be executed and how to fix it, and the kind of fault."""
    number = exception.errno or 0
    fault = _EXEC_FAULT_BY_ERRNO.get(number, NoExitCodeReason.OTHER)
    text = f"{path}: {os.strerror(number)}"
    if number == errno.ENOENT and os.path.exists(path):
        return f"{path}: {_missing_interpreter(path)}", NoExitCodeReason.NO_INTERPRETER
    if number == errno.EACCES and os.path.isfile(path):
        text += f" (make it executable: chmod 755 {quoted(path)})"
    elif number == errno.ENOEXEC:
        text += " (its first line must name an interpreter: #!/bin/sh)"
    return text, fault


def _missing_interpreter(path: str) -> str:
    """Return which interpreter the script at `path` asks for in vain, and what to do about it."""
    line = b""
    with contextlib.suppress(OSError), open(path, "rb") as script:
        line = script.readline(SHEBANG_BYTES_MAX)
    if not line.startswith(b"#!") or not (words := line[2:].decode(errors="replace").split()):
        return "its interpreter or loader is not installed here"
    if line.endswith(b"\r\n") and len(words) == 1:
        return f"its first line ends with a carriage return (remove them: sed -i 's/\\r$//' {quoted(path)})"
    return f"its interpreter {words[0]} is not installed here (install that, or correct the first line)"


_OCF_PARAMETER_PREFIX = "OCF_RESKEY_"


def with_secrets_resolved(effect: RunAgent, folder: Path = FOLDER) -> RunAgent:
    """Return `effect` with each `lrm://` placeholder replaced by its secret (see host/secret_files.py).

    Resource agents get secrets in the environment, and fence agents on standard input. Raise SecretMissing if one is missing.
    """
    configured = {name: value for name, value in _agent_parameters(effect) if value == CIB_PLACEHOLDER}
    if not configured:
        return effect
    secrets = parameters_with_secrets(effect.secrets_of or effect.resource, configured, " ".join(effect.argv[1:]), folder)
    variables = {_OCF_PARAMETER_PREFIX + name: value for name, value in secrets.items()}
    environment = tuple((name, variables.get(name, value)) for name, value in effect.environment)
    pairs = (line.partition("=") for line in effect.stdin.decode().splitlines())
    lines = (f"{name}={secrets[name] if value == CIB_PLACEHOLDER else value}\n" for name, _, value in pairs)
    return replace(effect, environment=environment, stdin="".join(lines).encode())


def _agent_parameters(effect: RunAgent) -> list[tuple[str, str]]:
    """Return the agent's parameters from its environment and its standard input, as (name, value) pairs."""
    pairs = [
        (name.removeprefix(_OCF_PARAMETER_PREFIX), value)
        for name, value in effect.environment
        if name.startswith(_OCF_PARAMETER_PREFIX)
    ]
    lines = (line.partition("=") for line in effect.stdin.decode(errors="replace").splitlines())
    return pairs + [(name, value) for name, _, value in lines]


def _secrets_behind_placeholders(effect: RunAgent, resolved: RunAgent) -> tuple[str, ...]:
    """Return the secrets that `resolved` has in place of the `lrm://` placeholders in the agent's parameters.

    These values must be masked in the agent's output, even if their parameter names do not look secret.
    """
    if resolved is effect:
        return ()
    configured = set(_agent_parameters(effect))
    return tuple(value for name, value in _agent_parameters(resolved) if (name, value) not in configured)


def _secrets_in_parameters_and_argv(effect: RunAgent) -> list[str]:
    return secret_values_in([*_agent_parameters(effect), *(("", word) for word in effect.argv)])


def _without_secrets(output: bytes, secrets: list[str]) -> bytes:
    """Mask the secrets in an agent's output, which is copied into exit reasons, the CIB, the log and the history."""
    return masked_text(output.decode(errors="surrogateescape"), secrets).encode(errors="surrogateescape")


def with_default_sbd_disks(effect: RunAgent) -> RunAgent:
    """Pass the disks from /etc/default/sbd to fence_sbd, if the fence device's own parameters list no disks.

    Pacemaker behaves the same way with fence agents 4.17 and later. The file is read for every run, so a new disk is used at
    once. `crm verify` reports errors in the file.
    """
    if (
        Path(effect.argv[0]).name != SBD_AGENT
        or not effect.stdin
        or b"\n%s=" % SBD_DISKS_PARAMETER.encode() in b"\n" + effect.stdin
    ):
        return effect
    try:
        disks = read_settings().devices
    except Refused:
        return effect
    return replace(effect, stdin=effect.stdin + f"{SBD_DISKS_PARAMETER}={','.join(disks)}\n".encode()) if disks else effect
