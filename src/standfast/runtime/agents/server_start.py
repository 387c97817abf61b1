"""Ends the start of a database as soon as its server has died, and gives the server's last lines as the reason.

The agents pgsql and redis wait for a dead server until the operation's timeout. Neither says what the server
has complained about.
"""

from __future__ import annotations

import contextlib
import os
import re
import signal
import subprocess
import sys
from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path

from standfast.base.agent_output import reason_with_server_output
from standfast.base.database_records import PGSQL_PARAMETER_DEFAULTS, REDIS_PARAMETER_DEFAULTS
from standfast.base.quoting import quoted
from standfast.base.secret_values import masked_text
from standfast.host.process_status import living_processes
from standfast.host.system_calls import memfd_create
from standfast.runtime.agents.helper_environment import PARAMETER_PREFIX, agent_parameters, resource_id

FAILED, NOT_RUNNING = 1, 7
LOOK_INTERVAL_S = 0.5
LOOKS_BEFORE_GIVING_UP = 3
"""One reading of /proc can miss a server that is just forking, so the server must be missing from several."""
LOG_BYTES_MAX = 64 * 1024
PG_CTL_PATIENCE_S = 86_400
"""How long pg_ctl waits for the server. It is a day, so that the start's own timeout ends a slow start, and not pg_ctl."""

_TIME_AND_PID = re.compile(r"^.*?\d:\d\d:\d\d[.\d]*(?: [A-Z]+(?= \[))?(?: \[?\d+\]?)? ")
"""Matches the start of a line in the three servers' logs. Without it, the same error reads the same on all nodes."""
_ROUTINE = ("[Note]", "* ")
"""How MariaDB and Redis mark the lines that report no trouble."""
_KEEPING_REDIS_OUTPUT = """trap 'printf "%s\\n" "${output-}" >"$KEPT_REDIS_OUTPUT"' EXIT; . "$0" "$@" """
"""Runs the agent in bash. What Redis prints before it has a log, the agent puts into its variable `output`, and then drops."""


def _waiting_pg_ctl(pg_ctl: str) -> str:
    """Return a command for the agent's parameter `pgctl`. It waits although the agent passes -W, because the last option wins."""
    return f"""sh -c '"$0" "$@" -w -t {PG_CTL_PATIENCE_S}' {pg_ctl}"""


def start_postgresql(agent: str, environment: Mapping[str, str]) -> int:
    """Run the agent's start, and return its exit code. A pg_ctl that waits fails as soon as the server has ended."""
    import shutil  # Imported late, because it loads compression modules that no daemon needs.

    parameters = PGSQL_PARAMETER_DEFAULTS | agent_parameters(environment)
    path = parameters.get("logfile") or os.devnull
    log, pg_ctl = NewLines(path), parameters["pgctl"]
    # Leave a missing pg_ctl unwrapped, so that the agent reports it. The agent checks only the wrapper's first word, which is sh.
    if shutil.which(pg_ctl.partition(" ")[0], path=environment.get("PATH")):
        pg_ctl = _waiting_pg_ctl(pg_ctl)
    code = _run_start([agent], {**environment, PARAMETER_PREFIX + "pgctl": pg_ctl})
    if path == os.devnull and code in (FAILED, NOT_RUNNING):  # With a specific code, the agent has not tried to start the server.
        # A log of our own choice would grow for as long as the server runs, and nothing would rotate it.
        command = f"crm resource param {quoted(resource_id(environment))} set logfile /var/log/postgresql/cluster.log"
        sys.stderr.write(f"The agent discards all that PostgreSQL says. To see that, keep a log and try again: {command}\n")
    return _explained(code, "PostgreSQL", log.read, environment)


def start_redis(agent: str, environment: Mapping[str, str]) -> int:
    """Run the agent's start, and return its exit code."""
    parameters = REDIS_PARAMETER_DEFAULTS | agent_parameters(environment)
    log = NewLines(_redis_log_path(parameters["config"]))
    with open(memfd_create("redis-output"), errors="replace") as printed:
        # The server must not inherit the file, so the agent opens it by its path.
        variables = {**environment, "KEPT_REDIS_OUTPUT": f"/proc/{os.getpid()}/fd/{printed.fileno()}"}
        command = ["/bin/bash", "-c", _KEEPING_REDIS_OUTPUT, agent] if _is_bash_script(agent) else [agent]
        code = _run_start(command, variables, lambda pid: _waits_for_dead_redis(pid, parameters["bin"]))
        # The rest of a line that Redis quotes from its file may be a password.
        said = re.sub(r"(?m)^>>> '([\w-]*).*", lambda quote: f"{parameters['config']}: {quote[1]}", printed.read())
    return _explained(code, "Redis", lambda: [*filter(None, said.splitlines()), *log.read()], environment)


def _run_start(
    agent: Sequence[str], environment: Mapping[str, str], waits_in_vain: Callable[[int], bool] = lambda _pid: False
) -> int:
    """Return the agent's exit code, or FAILED if the agent was ended because `waits_in_vain` held for its process."""
    with subprocess.Popen([*agent, "start"], env=environment) as process, _passing_on_sigterm(process):
        looks = 0
        while looks < LOOKS_BEFORE_GIVING_UP:
            with contextlib.suppress(subprocess.TimeoutExpired):
                return process.wait(LOOK_INTERVAL_S)
            looks = looks + 1 if waits_in_vain(process.pid) else 0
        process.terminate()
    return FAILED


@contextlib.contextmanager
def _passing_on_sigterm(process: subprocess.Popen[bytes]) -> Iterator[None]:
    """End the agent with this process. With on-fail=block, a timeout signals no other."""
    before = signal.signal(signal.SIGTERM, lambda *_: process.terminate())
    try:
        yield
    finally:
        signal.signal(signal.SIGTERM, before)


def _explained(code: int, server: str, complaints: Callable[[], list[str]], environment: Mapping[str, str]) -> int:
    """Print the server's complaints if its start has failed, and return `code`.

    They also become the exit reason, unless the code is a specific one, which comes with the agent's own reason.
    """
    lines = [masked_text(line) for line in complaints()] if code else []
    sys.stderr.writelines(f"{line}\n" for line in lines)
    if code in (FAILED, NOT_RUNNING) and lines:
        reason = reason_with_server_output(f"{server} did not start", lines)
        sys.stderr.write(f"{environment.get('OCF_EXIT_REASON_PREFIX', '')}{reason}\n")
    return code


class NewLines:
    """The lines that a log file gains from now on."""

    def __init__(self, path: str) -> None:
        self._path = path
        self._old_size = 0
        with contextlib.suppress(OSError):
            self._old_size = os.path.getsize(path)

    def read(self) -> list[str]:
        """Return the lines without their times, and without routine messages. The server's user may have replaced the file."""
        try:
            with open(os.open(self._path, os.O_RDONLY | os.O_NONBLOCK | os.O_NOFOLLOW), "rb") as log:
                log.seek(max(self._old_size, log.seek(0, os.SEEK_END) - LOG_BYTES_MAX))
                text = (log.read(LOG_BYTES_MAX) or b"").decode(errors="replace")
        except OSError:
            return []
        lines = (" ".join(_TIME_AND_PID.sub("", line).split()) for line in text.splitlines())
        return [line for line in lines if line and not line.startswith(_ROUTINE)]


def _is_bash_script(path: str) -> bool:
    with open(path, "rb") as file:
        return file.readline(256).rstrip().endswith(b"bash")


def _waits_for_dead_redis(agent_pid: int, program: str) -> bool:
    """Return True if the agent sleeps, which it does only after it has launched the server, and no Redis runs on this host."""
    processes = [*_process_names_and_parents()]
    servers = ("redis-server", "valkey-server", Path(program).name[:15])  # The kernel keeps 15 characters of a name.
    return ("sleep", agent_pid) in processes and not any(name in servers for name, _ in processes)


def _process_names_and_parents() -> Iterator[tuple[str, int]]:
    return ((process.name, process.parent_pid) for process in living_processes())


def _redis_log_path(settings: str) -> str:
    try:
        paths = re.findall(r"(?m)^\s*logfile\s+(.*\S)", Path(settings).read_text(errors="replace"))
    except OSError:
        return ""
    return paths[-1].strip("\"'") if paths else ""


if __name__ == "__main__":
    start = start_postgresql if Path(sys.argv[1]).name == "pgsql" else start_redis
    sys.exit(start(sys.argv[1], os.environ))
