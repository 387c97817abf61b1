"""Lab hosts that boot a Debian system with its own systemd, and the function that runs a test's steps."""

from __future__ import annotations

import os
import shutil
import signal
import subprocess
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from standfast.lab.lab_network import VIP, Host, Lab, Probe
from tests.packages.systems import BUILD, PACKAGING, say

UP_S = 90.0
PROBE_INTERVAL_S = 0.005
COMMAND_S_MAX = 900
"""The timeout of one command. It must exceed the 600 s that a migration waits for the other nodes."""

PATH = "/usr/sbin:/usr/bin:/sbin:/bin"
NOT_COMPARED = (
    "dev",
    "proc",
    "run",
    "sys",
    "tmp",
    "root/packages",
    "var/cache",
    "var/lib/apt",
    "var/lib/dpkg",
    "var/log",
    "var/tmp",
)


def documented(page: str, command: str) -> str:
    """Return a command, after checking that the page of the manual has it word for word."""
    assert command in (PACKAGING.parent / page).read_text(), f"{page} does not have: {command}"
    return command


class SystemdHost(Host):
    """A host that packaging/host_with_systemd has booted."""

    # no super().__init__(): the booted systemd has the namespaces
    def __init__(self, name: str, address: str, system: Path) -> None:
        self.name, self.address, self.path = name, address, PATH
        self.further, self.daemons, self.responder = [], [], None
        self.root = BUILD / "hosts" / f"{name}-{os.getpid()}"  # Several parts can run at the same time.
        self._changes = Path(f"{self.root}.changes")
        for folder in (self.root, self._changes / "upper", self._changes / "work"):
            folder.mkdir(parents=True)
        layers = f"lowerdir={system},upperdir={self._changes}/upper,workdir={self._changes}/work,redirect_dir=on,volatile"
        if subprocess.run(["mount", "-t", "overlay", "-o", layers, "overlay", self.root], check=False).returncode:
            subprocess.run(["cp", "-aT", "--one-file-system", "--reflink=auto", system, self.root], check=True)
        (self.root / "etc/hostname").write_text(f"{name}\n")
        (self.root / "etc/machine-id").write_text("")
        self.do("boot")
        self.pid = int(self.do("pid"))
        self._flags = ["-m", "-u", "-i", "-n", "-p", "-C", "-r", "-w"]
        self.run(["ip", "link", "set", "lo", "up"])

    def do(self, verb: str, *words: str) -> str:
        """Run a subcommand of host_with_systemd, and return its output. Raise RuntimeError with the output if it fails."""
        done = subprocess.run(
            [PACKAGING / "host_with_systemd", verb, self.root, *words], check=False, capture_output=True, text=True
        )
        if done.returncode:
            raise RuntimeError(f"{self.name}: {verb} {' '.join(words)}: exit {done.returncode}\n{done.stdout}{done.stderr}")
        return done.stdout

    def must(self, line: str, exit_code: int = 0) -> str:
        """Run a shell command line in /root, and return its output. Raise RuntimeError, with the log, on another exit code."""
        variables = {"PATH": PATH, "HOME": "/root", "LANG": "C.UTF-8", "TERM": "dumb", "DEBIAN_FRONTEND": "noninteractive"}
        command = self.command(["sh", "-c", f"exec 2>&1; cd; {line}"])
        done = subprocess.run(
            command,
            check=False,
            stdout=subprocess.PIPE,
            input="",
            text=True,
            env=variables,
            timeout=COMMAND_S_MAX,
            start_new_session=True,
        )
        with open(f"{self.root}.commands", "a") as log:
            log.write(f"{time.strftime('%T')} {self.name}# {line}\n{done.stdout}")
        if done.returncode != exit_code:
            journal = self.type("journalctl -n 20 --no-pager -u 'standfast*' -u 'corosync*' -u pacemaker", check=False)
            raise RuntimeError(f"{self.name}: {line}: exit {done.returncode}\n{done.stdout[-4000:]}\n{journal}")
        return done.stdout

    def install(self, folder: Path) -> None:
        """Install or upgrade to the packages in `folder` with apt-get."""
        shutil.rmtree(self.root / "root/packages", ignore_errors=True)
        (self.root / "root/packages").mkdir()
        for deb in folder.glob("*.deb"):
            shutil.copy(deb, self.root / "root/packages")
        debs = [f"/root/packages/{deb.name}" for deb in sorted(folder.glob("*.deb"))]
        self.do("apt", "install", "-y", "--no-install-recommends", *debs)

    def files(self) -> set[str]:
        """Return all paths on the host's disk, except those in NOT_COMPARED, such as logs and the state of apt and dpkg."""
        found = set()
        for folder, folders, files in os.walk(self.root):
            inside = Path(folder).relative_to(self.root)
            folders[:] = [name for name in folders if str(inside / name) not in NOT_COMPARED]
            found |= {f"/{inside / name}" for name in (*folders, *files)}
        return found

    def silence_systemd(self, for_s: float) -> None:
        """Freeze the host's systemd for `for_s` seconds, as happens on a slow machine that installs packages."""
        os.kill(self.pid, signal.SIGSTOP)
        try:
            time.sleep(for_s)
        finally:
            os.kill(self.pid, signal.SIGCONT)

    def folders_without_source(self) -> list[str]:
        """Return the folders of an earlier version in which only `__pycache__` is left."""
        walk = os.walk(self.root / "usr/lib/standfast")
        return [folder for folder, folders, files in walk if folders == ["__pycache__"] and not files]

    def close(self) -> None:
        """Power the host off and delete its disk."""
        if self.responder is not None:
            self.responder.kill()
            self.responder.wait()
        self.do("stop")
        if self.root.is_mount():
            subprocess.run(["umount", "--lazy", self.root], check=True)
        for folder in (self.root, self._changes):
            shutil.rmtree(folder, ignore_errors=True)
        for suffix in ("console", "commands"):
            Path(f"{self.root}.{suffix}").unlink(missing_ok=True)


def install_on_all(hosts: Sequence[SystemdHost], folder: Path) -> None:
    """Install the packages of a folder on all hosts at the same time."""
    with ThreadPoolExecutor() as pool:
        list(pool.map(lambda host: host.install(folder), hosts))


class SystemdLab(Lab):
    """A lab of systemd hosts and a client on one switch."""

    def __init__(self, names: list[str], system: Path, others: tuple[str, ...] = ()) -> None:
        """Each host boots a copy of `system`."""
        self._system = system
        super().__init__(names, others=others)
        self.nodes = [host for host in self.hosts.values() if isinstance(host, SystemdHost)]

    def probe(self, vip: str = VIP) -> Probe:
        """Return a probe that polls only every PROBE_INTERVAL_S, because these labs run for minutes and several run at once."""
        super().probe(vip).close()
        self._watchers[-1] = slower = Probe(self.client, vip, PROBE_INTERVAL_S)
        return slower

    def _create_host(self, name: str, address: str) -> Host:
        host = SystemdHost(name, address, self._system)
        self._open.append(host)
        self._wire(host, 0, address)
        return host


def play(steps: tuple[Callable[[], str], ...]) -> int:
    """Run the steps, print a line for each, and return how many failed. A step that raises an error ends the run."""
    failed = 0
    for step in steps:
        begun_s, is_done = time.monotonic(), False
        try:
            wrong = step()
            is_done = True
        except (RuntimeError, TimeoutError, subprocess.SubprocessError) as fault:
            wrong = str(fault)
        say(f"{'FAIL' if wrong else 'ok  '} {step.__doc__} ({time.monotonic() - begun_s:.0f} s)")
        if wrong:
            failed += 1
            say(wrong)
        if wrong and os.environ.get("PAUSE_ON_FAILURE"):
            say(f"The hosts are in {BUILD}/hosts. To continue: kill -CONT {os.getpid()}")
            os.kill(os.getpid(), signal.SIGSTOP)
        if not is_done:
            break
    return failed
