"""Runs `standfast migrate` on the hosts of a lab."""

import subprocess
import sys
from pathlib import Path

from standfast.lab.engine_clusters import SYSTEM_PATH
from standfast.lab.lab_network import Host, Lab, path_of_commands

MIGRATE = (str(Path(sys.executable).parent / "standfast"), "migrate")
MOVE_S_MAX = 120


def begin(lab: Lab, host: Host, *options: str) -> subprocess.Popen[bytes]:
    """Start the command. The PATH of the daemons stands in for the packages, which decide whose tools the agents find."""
    host.path = SYSTEM_PATH if "--back" in options else path_of_commands()
    return host.start([*MIGRATE, *options], lab.folder / f"{host.name}.migrate")


def output(lab: Lab, host: Host) -> str:
    return (lab.folder / f"{host.name}.migrate").read_text()


def finish(lab: Lab, *commands: subprocess.Popen[bytes]) -> None:
    try:
        assert [command.wait(MOVE_S_MAX) for command in commands] == [0] * len(commands)
    finally:
        for host in lab.hosts.values():
            print(f"--- {host.name}\n{output(lab, host)}")


def check(host: Host) -> tuple[int, str]:
    done = host.run([*MIGRATE, "--check"], check=False)
    return done.returncode, done.stdout + done.stderr


def is_serving(status: str) -> bool:
    """Return True if crm_mon's text shows the resources of migration/conftest.py as running and managed."""
    return status.count("Started test-node") == 2 and "* Promoted: [" in status and "unmanaged" not in status
