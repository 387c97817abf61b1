"""Creates the Linux namespaces that act as the hosts and networks of the test lab.

Each set of namespaces is kept alive by one idle process, its holder. When the holder of a lab host dies, the kernel kills all
processes inside and removes the host's network.
"""

from __future__ import annotations

import contextlib
import os
import select
import signal
import subprocess
import sys
import time
from collections.abc import Collection, Iterator, Mapping, Sequence
from pathlib import Path

from standfast.host import system_calls
from standfast.host.process_status import read_process

START_S = 10.0
END_S = 5.0
AS_ROOT_OF_USER_NAMESPACE = ("unshare", "--user", "--map-root-user", "--mount", "--pid", "--fork", "--mount-proc", "--kill-child")
# The program of the process that keeps the namespaces alive.
# As pid 1 of a lab host, that process also reaps orphans, like any init.
_NAMESPACE_INIT_SCRIPT = """
import os, signal
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGCHLD])
while True:
    try: os.wait()
    except ChildProcessError: signal.sigwait([signal.SIGCHLD])
"""


def _count_ancestors_among(pid: int, pids: Collection[int]) -> int:
    """Return how many ancestors of a process are in `pids`, from its parent up to the first one that is not."""
    count = 0
    with contextlib.suppress(OSError):
        while (pid := read_process(pid).parent_pid) in pids:
            count += 1
    return count


def _send_signal(pids: Sequence[int], sign: int) -> None:
    with _without_preemption():
        for pid in pids:
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, sign)


def _kill_and_wait(pids: Collection[int]) -> None:
    """Kill the processes, and wait up to END_S until they have released their ports and files.

    kill(2) returns before that, so a daemon that is started at once may fail with "address already in use". The state in /proc
    is no guide either: it shows a zombie as soon as the main thread has exited. A pidfd becomes readable after the last thread.
    """
    with contextlib.ExitStack() as opened:
        pidfds = []
        for pid in pids:
            with contextlib.suppress(OSError):
                pidfds.append(system_calls.pidfd_open(pid))
                opened.callback(os.close, pidfds[-1])
        # Kill children before their parents. The kernel resumes a stopped process group that loses its parent (setpgid(2)),
        # and a daemon would use that moment to announce a clean shutdown.
        _send_signal(sorted(pids, key=lambda pid: _count_ancestors_among(pid, pids), reverse=True), signal.SIGKILL)
        end_s = time.monotonic() + END_S
        for pidfd in pidfds:
            exits = select.poll()
            exits.register(pidfd, select.POLLIN)
            exits.poll(max(0.0, end_s - time.monotonic()) * 1000)


@contextlib.contextmanager
def _without_preemption() -> Iterator[None]:
    """Run this thread above the daemons' real-time priority, if that is permitted (sched(7)).

    A daemon that wakes up at its parent's death would otherwise take the processor, and shut down cleanly before it is killed.
    """
    policy, parameters = os.sched_getscheduler(0), os.sched_getparam(0)
    with contextlib.suppress(PermissionError):
        os.sched_setscheduler(0, os.SCHED_FIFO, os.sched_param(os.sched_get_priority_max(os.SCHED_FIFO)))
    try:
        yield
    finally:
        if os.sched_getscheduler(0) != policy:
            os.sched_setscheduler(0, policy, parameters)


class Space:
    """A network namespace for the test lab. With `host`, it also has its own mount, UTS and pid namespaces.

    Creating one requires root, but root of a user namespace is enough.
    """

    def __init__(self, name: str, *, host: bool) -> None:
        self.name = name
        own = ["--net", *(["--mount", "--uts", "--pid", "--fork", "--mount-proc"] if host else [])]
        # setpriv and --kill-child make each process die with its parent, so that nothing inside outlives this process.
        command = ending_with_parent(["unshare", *own, *(["--kill-child=KILL"] if host else [])])
        self._process = subprocess.Popen([*command, sys.executable, "-Sc", _NAMESPACE_INIT_SCRIPT], stdin=subprocess.DEVNULL)
        self.pid = self._wait_for_namespace_holder_pid(host)
        self._flags = ["-n", *(["-m", "-u", "-p"] if host else [])]
        self._own = "pid" if host else "net"
        """The type of namespace that `processes` compares to find the processes that run inside.

        A lab host uses "pid", not "net", because its web server runs in the real machine's network namespace.
        """
        self.run(["ip", "link", "set", "lo", "up"])
        if host:
            self.run(["hostname", name])

    def command(self, argv: Sequence[str]) -> list[str]:
        """Return the command line that runs `argv` inside these namespaces."""
        return ["nsenter", "-t", str(self.pid), *self._flags, "--", *argv]

    def run(
        self, argv: Sequence[str], *, check: bool = True, stdin: str | None = None, env: Mapping[str, str] | None = None
    ) -> subprocess.CompletedProcess[str]:
        """Run a command inside the namespaces and wait for it. With `check`, raise RuntimeError with its output if it fails."""
        done = subprocess.run(
            self.command(argv),
            check=False,
            capture_output=True,
            text=True,
            errors="replace",
            input=stdin,
            env=env and dict(env),
            timeout=120,
            start_new_session=True,
        )
        if check and done.returncode:
            raise RuntimeError(f"{self.name}: {' '.join(argv)}: exit {done.returncode}: {done.stdout}{done.stderr}")
        return done

    def processes(self) -> list[int]:
        """Return the pids of all processes in these namespaces, except the one that keeps the namespaces alive.

        The pids are numbered as the caller sees them, not as they appear inside.
        """
        mine = os.readlink(f"/proc/{self.pid}/ns/{self._own}")
        found = []
        for entry in Path("/proc").iterdir():
            if entry.name.isdigit() and int(entry.name) != self.pid:
                with contextlib.suppress(OSError):
                    if os.readlink(entry / "ns" / self._own) == mine:
                        found.append(int(entry.name))
        return sorted(found)

    def named(self, comm: str) -> list[int]:
        """Return the pids of the live processes in these namespaces that have the name `comm`.

        Zombies are skipped, because they linger while their parent is frozen.
        """
        found = []
        for pid in self.processes():
            with contextlib.suppress(OSError):
                status = read_process(pid)
                if status.name == comm[:15] and status.state != "Z":
                    found.append(pid)
        return found

    def signal_all(self, sign: int, comm: str = "") -> None:
        """Send a signal to every process inside or, if `comm` is given, to those with that name.

        SIGKILL returns when the processes have exited. Without `comm`, it is the same as `kill_all`.
        """
        if sign != signal.SIGKILL:
            _send_signal(self.named(comm) if comm else self.processes(), sign)
        elif comm:
            _kill_and_wait(self.named(comm))
        else:
            self.kill_all()

    def freeze_all(self) -> set[int]:
        """Stop every process inside, including those that are forked meanwhile. Return their pids."""
        frozen: set[int] = set()
        end_s = time.monotonic() + END_S
        while (running := sorted(set(self.processes()) - frozen)) and time.monotonic() < end_s:
            _send_signal(running, signal.SIGSTOP)
            frozen.update(running)
        return frozen

    def kill_all(self) -> None:
        """Kill every process inside, so that none of them notices the end of another. Return when they have exited."""
        pids = self.freeze_all()
        _kill_and_wait(pids)
        end_s = time.monotonic() + END_S
        for pid in pids:
            self._wait_until_reaped(pid, end_s)

    def close(self) -> None:
        """Kill all processes inside, which destroys the namespaces."""
        if self._own == "net" and self._process.poll() is None:  # Without a pid namespace, kill the processes one by one.
            self.kill_all()
        self._process.send_signal(signal.SIGKILL)
        self._process.wait()

    def _wait_until_reaped(self, killed_pid: int, end_s: float) -> None:
        """Wait until the host's init, or the nsenter that started it, has reaped a killed process."""
        with contextlib.suppress(OSError):
            while time.monotonic() < end_s:
                parent_pid = read_process(killed_pid).parent_pid
                if read_process(parent_pid).name == "nsenter":
                    os.kill(parent_pid, signal.SIGCONT)  # nsenter stops whenever its child does.
                elif parent_pid != self.pid:
                    return
                time.sleep(0.002)

    def _wait_for_namespace_holder_pid(self, host: bool) -> int:
        end_s = time.monotonic() + START_S
        own_net = os.readlink("/proc/self/ns/net")
        while time.monotonic() < end_s:
            pid = self._process.pid
            with contextlib.suppress(OSError, IndexError):
                if host:
                    pid = int(Path(f"/proc/{pid}/task/{pid}/children").read_text().split()[0])
                # The namespaces are ready once the child process runs Python, because unshare has finished by then.
                words = Path(f"/proc/{pid}/cmdline").read_bytes()
                if (
                    os.readlink(f"/proc/{pid}/ns/net") != own_net
                    and _NAMESPACE_INIT_SCRIPT.encode() in words
                    and b"unshare" not in words
                ):
                    return pid
            time.sleep(0.005)
        self._process.kill()
        raise RuntimeError(f"{self.name}: the namespaces did not come up within {START_S:g} s (are user namespaces allowed?)")


def ending_with_parent(argv: Sequence[str]) -> list[str]:
    """Wrap `argv` so that the kernel kills the process when the thread that started it exits."""
    return ["setpriv", "--pdeathsig", "KILL", *argv]


def enter_user_namespace(argv: Sequence[str]) -> None:
    """Replace this process with the command `argv`, run as root of a new user namespace. Do nothing if already root."""
    if os.geteuid() == 0:
        return
    os.execvp("unshare", [*AS_ROOT_OF_USER_NAMESPACE, *argv])
