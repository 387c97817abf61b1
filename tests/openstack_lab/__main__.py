"""Run a command with a small real OpenStack: `python -m tests.openstack_lab COMMAND...`, from the checkout's root.

Keystone, Neutron, Nova and Placement 2026.2 run on 127.0.0.1 and keep their data in MariaDB. They need neither root nor a message
broker or agents. Nova uses its fake hypervisor, and the image service is a stub, so there are APIs but no data plane. Two servers
exist, `node-a` and `node-b`. The services end with the command, and each run begins with the same resources.
With `--install` in place of a command, the services are only installed.

The command gets these environment variables:
OS_CLIENT_CONFIG_FILE  the credentials, of the clouds lab-owner, lab-admin, lab-reader and lab-other
OS_CLOUD               lab-owner
OPENSTACK              the `openstack` command
OPENSTACK_PYTHON       the services' Python
OPENSTACK_BASE_PORT    the first of five ports: Keystone, Neutron, Nova, Placement, images
OPENSTACK_OVN          the folder with the sockets of OVN's databases; empty without OVN

These optional variables configure the lab:
OPENSTACK_LAB          the folder that is kept between runs (~/.cache/standfast/openstack): 460 MB of packages, databases, and the
                       last run's logs. Several runs may share it
OPENSTACK_BASE_PORT    the first port to use (default: the first free range from 25000 on)
OPENSTACK_PROJECTS     how many projects get the two servers (default: 1), for parallel tests (clouds-1.yaml, ...)
OPENSTACK_DRIVER       ovn: Neutron runs ML2/OVN, with Debian's northd (ovn.py)

The exit code is the command's. It is 77 if the packages could not be installed, and 1 if the services do not start.
"""

from __future__ import annotations

import contextlib
import fcntl
import hashlib
import os
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Iterator, Sequence
from pathlib import Path

from tests.openstack_lab import service_ports
from tests.openstack_lab.service_processes import Services

HERE = Path(__file__).parent
REQUIREMENTS = HERE / "requirements.txt"
SYSTEM_PYTHON = "/usr/bin/python3"
"""OpenStack's servers run on the distribution's Python, because their libraries have no builds for the newest one."""
EXIT_FAILED, EXIT_USAGE, EXIT_SKIPPED = 1, 64, 77
KEPT_S = 30 * 24 * 3600
"""How long unused folders in the cache are kept. They belong to older versions of the lab."""


def main(command: Sequence[str]) -> int:
    if not command:
        say("usage: python -m tests.openstack_lab COMMAND...")
        return EXIT_USAGE
    cache = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache")
    folder = Path(os.environ.get("OPENSTACK_LAB") or cache / "standfast" / "openstack").resolve()
    folder.mkdir(parents=True, exist_ok=True)
    venv = folder / f"venv-{hashlib.sha256(REQUIREMENTS.read_bytes()).hexdigest()[:12]}"
    with one_at_a_time(folder):
        remove_unused(folder)
        if fault := install(venv):
            say(f"skipped: OpenStack could not be installed; is the package index within reach? pip said: {fault}")
            return EXIT_SKIPPED
    if list(command) == ["--install"]:
        return 0
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(EXIT_FAILED))
    try:
        with service_ports.claimed(int(os.environ.get("OPENSTACK_BASE_PORT") or 0)) as ports:
            projects, is_ovn = int(os.environ.get("OPENSTACK_PROJECTS") or 1), os.environ.get("OPENSTACK_DRIVER") == "ovn"
            services = Services(folder, venv, ports, projects, is_ovn=is_ovn)
            try:
                with one_at_a_time(folder):
                    say(f"bringing up OpenStack in {folder}")
                    services.start()
                return run(command, services.environment())
            finally:
                services.stop()
    except (RuntimeError, TimeoutError) as fault:
        say(str(fault))
        return EXIT_FAILED


def install(venv: Path) -> str:
    """Install OpenStack into `venv` if necessary. Return "" on success, otherwise the last line of pip's error output."""
    stamp = venv / "installed"
    if stamp.exists() and (venv / "bin" / "python").exists():  # the venv's base Python may have been removed
        os.utime(venv)
        return ""
    say(f"installing OpenStack into {venv} (once: 130 MB)")
    shutil.rmtree(venv, ignore_errors=True)
    subprocess.run([SYSTEM_PYTHON, "-m", "venv", str(venv)], check=True)
    pip = [str(venv / "bin" / "python"), "-m", "pip", "install", "--quiet", "--disable-pip-version-check"]
    done = subprocess.run(
        [*pip, "--no-compile", "--no-deps", "--require-hashes", "-r", str(REQUIREMENTS)],
        check=False,
        stdin=subprocess.DEVNULL,
        stderr=subprocess.PIPE,
        text=True,
    )
    if done.returncode != 0:
        return (done.stderr.strip().splitlines() or ["nothing"])[-1]
    stamp.touch()
    return ""


def remove_unused(folder: Path) -> None:
    """Remove the installations, databases and logs that no run has used for KEPT_S."""
    for path in folder.glob("*-*"):
        if time.time() - path.stat().st_mtime > KEPT_S:
            shutil.rmtree(path)


def run(command: Sequence[str], environment: dict[str, str]) -> int:
    """Run the command and return its exit code. After SIGINT or SIGTERM, keep waiting until the command exits."""
    child = subprocess.Popen(command, env=os.environ | environment)
    signal.signal(signal.SIGINT, lambda *_: None)  # the terminal sends SIGINT to the child too
    signal.signal(signal.SIGTERM, lambda *_: child.terminate())
    return child.wait()


@contextlib.contextmanager
def one_at_a_time(folder: Path) -> Iterator[None]:
    with (folder / "lock").open("w") as lock:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            say(f"waiting until another run has installed or started OpenStack in {folder}")
            fcntl.flock(lock, fcntl.LOCK_EX)
        yield


def say(text: str) -> None:
    sys.stderr.write(f"openstack lab: {text}\n")


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
