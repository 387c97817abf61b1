"""Finds the database servers that run on this host, and controls one that the cluster does not run."""

from __future__ import annotations

import contextlib
import os
import re
import subprocess
import time
from collections.abc import Callable, Collection, Iterator, Mapping
from pathlib import Path
from typing import NamedTuple

from standfast.base.report import Refused, error
from standfast.host.process_status import living_processes
from standfast.host.unit_overrides import RUNTIME_DROP_IN_DIR
from standfast.shell.databases.programs import COMMAND_TIMEOUT_S, run
from standfast.shell.databases.settings_files import replace_file
from standfast.shell.databases.undo import Undo
from standfast.shell.hosts.node_services import has_systemd, run_systemctl

POLL_INTERVAL_S = 0.05
_IS_LISTENING = "00010000"
_DROP_IN = """\
# The cluster has taken this server over while it ran, and stops it before the host shuts down.
[Unit]
Before=standfast.service
IgnoreOnIsolate=yes

[Service]
Restart=no
RuntimeDirectoryPreserve=yes
# systemd would run ExecStop after the cluster has stopped the server, and might hit the next one.
ExecStop=
KillMode=mixed
KillSignal={stop_signal}
"""


class ServerProcess(NamedTuple):
    """A running server. Both PostgreSQL and MariaDB work in their data directory."""

    pid: int
    program: Path
    arguments: tuple[str, ...]
    data: Path
    user: str

    def may_be_chosen(self, usual_user: str, given: Mapping[str, str]) -> bool:
        """Return True if an administrator runs this server, or names its data in `given`. Every user can start a server."""
        is_named = "data" in given and Path(given["data"]).resolve() == self.data
        return is_named or self.user in (usual_user, "root") or bool(self.unit())

    def has_ended(self) -> bool:
        return not Path(f"/proc/{self.pid}/exe").exists()

    def log(self) -> Path | None:
        """Return the file to which the server's messages are redirected, if there is one."""
        with contextlib.suppress(OSError):
            if (path := Path(f"/proc/{self.pid}/fd/2").readlink()).is_file():
                return path
        return None

    def unit(self) -> str:
        """Return the systemd unit that has this server as its main process, or ""."""
        names = []
        with contextlib.suppress(OSError):  # The process has ended meanwhile.
            names = re.findall(r"/([^/\n]+\.service)\b", Path(f"/proc/{self.pid}/cgroup").read_text()) if has_systemd() else []
        return names[-1] if names and _unit_property(names[-1], "MainPID") == str(self.pid) else ""


def running_servers(program_names: Collection[str]) -> Iterator[ServerProcess]:
    """Yield the processes with one of these names, except those of containers."""
    for process in living_processes():
        folder = Path(f"/proc/{process.pid}")
        with contextlib.suppress(OSError, KeyError):  # The process has ended meanwhile.
            if process.name in program_names and (folder / "root").samefile("/"):
                # Inside a chroot, the links of a unit with its own mount namespace begin with the path of that root.
                root = os.readlink(folder / "root").rstrip("/")
                program, data = (os.readlink(folder / name).removeprefix(root) for name in ("exe", "cwd"))
                arguments = tuple(os.fsdecode((folder / "cmdline").read_bytes()).rstrip("\0").split("\0")[1:])
                path = Path(program.removesuffix(" (deleted)"))
                yield ServerProcess(process.pid, path, arguments, Path(data), (folder / "task").owner())


def control_unit(verb: str, unit: str) -> None:
    """Start or stop a unit. Ctrl-C at the terminal does not reach systemctl, which would end before systemd's job."""
    run(["systemctl", verb, "--", unit], start_new_session=True)


def begin_start(unit: str) -> subprocess.Popen[bytes]:
    """Return the process that waits for the start of a unit."""
    command, quiet = ["systemctl", "start", "--", unit], subprocess.DEVNULL
    return subprocess.Popen(command, stdin=quiet, stdout=quiet, stderr=quiet, start_new_session=True)


def existing_unit(name: str) -> str:
    """Return `name` if systemd could start that unit, and otherwise ""."""
    return name if name and has_systemd() and _unit_property(name, "LoadState") == "loaded" else ""


def _unit_property(unit: str, name: str) -> str:
    return run(["systemctl", "show", "--value", f"--property={name}", "--", unit]).strip()


def disable_unit(unit: str, undo: Undo) -> None:
    if unit and run_systemctl("is-enabled", unit, is_quiet=True)[1].strip() == "enabled":
        undo.add(lambda: run(["systemctl", "enable", "--", unit]))
        run(["systemctl", "disable", "--no-reload", "--", unit])


def leave_to_cluster(unit: str, stop_signal: str, undo: Undo) -> None:
    """Keep systemd from restarting the server of `unit`, and from stopping it before the cluster has handed its role over."""
    undo.add(reload_systemd)
    if unit:
        folder = Path(RUNTIME_DROP_IN_DIR, f"{unit}.d")
        folder.mkdir(mode=0o755, exist_ok=True)
        replace_file(folder / "50-standfast-database.conf", _DROP_IN.format(stop_signal=stop_signal).encode(), undo)
    reload_systemd()


def reload_systemd() -> None:
    if has_systemd():
        run(["systemctl", "daemon-reload"])


def wait_until(what: str, condition: Callable[[], object], timeout_s: float = COMMAND_TIMEOUT_S) -> None:
    """Wait until `condition` holds. After `timeout_s`, raise Refused with `what`, which says what has not happened."""
    until_s = time.monotonic() + timeout_s
    while not condition():
        if time.monotonic() > until_s:
            raise Refused(error("database.timeout", f"{what} within {timeout_s:g} s"))
        time.sleep(POLL_INTERVAL_S)


def listening_sockets(pid: int) -> list[str]:
    """Return the paths of the Unix sockets on which a process listens. See /proc/net/unix in proc(5)."""
    own = set()
    for handle in Path(f"/proc/{pid}/fd").glob("*"):
        with contextlib.suppress(OSError):
            own.add(os.readlink(handle))
    with contextlib.suppress(OSError):
        rows = (line.split(maxsplit=7) for line in Path(f"/proc/{pid}/net/unix").read_text(errors="replace").splitlines())
        return [
            row[7]
            for row in rows
            if len(row) == 8 and row[3] == _IS_LISTENING and f"socket:[{row[6]}]" in own and row[7][0] == "/"
        ]
    return []
