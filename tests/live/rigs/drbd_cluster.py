"""Runs DRBD's real agent and handlers on three hosts, two of which have a disk. A script simulates the kernel module."""

from __future__ import annotations

import json
import shutil
from pathlib import Path
from typing import Any

from standfast.lab.cluster_stacks import Stack
from standfast.lab.lab_network import Host, Lab, wait_until
from tests.live.rigs.live_faults import NAMES, ThreeHosts

ADDRESS = "172.16.0.110"
AGENT = Path("/usr/lib/ocf/resource.d/linbit/drbd")
CONFIGURATION = f"""\
primitive disk ocf:linbit:drbd params drbd_resource=r0 \\
  op monitor interval=3s role=Promoted timeout=20s op monitor interval=4s role=Unpromoted timeout=20s \\
  op start timeout=240s interval=0s op stop timeout=100s interval=0s \\
  op promote timeout=90s interval=0s op demote timeout=90s interval=0s op notify timeout=90s interval=0s
clone disk-clone disk meta promotable=true notify=true clone-max=2 interleave=true old-data=wait
primitive disk-ip IPaddr2 params ip={ADDRESS} cidr_netmask=24 op monitor interval=10s
location disk-not-on-witness disk-clone -inf: {NAMES[2]}
colocation disk-ip-with-primary inf: disk-ip disk-clone:Promoted
order disk-primary-first Mandatory: disk-clone:promote disk-ip:start
"""
WITHIN_S = 120.0


def missing() -> str:
    """Return why DRBD's agent cannot run on this machine, or "" if it can."""
    return "" if AGENT.exists() and shutil.which("ping") else f"{AGENT} is not installed: apt-get install drbd-utils iputils-ping"


class DrbdCluster:
    """A running DRBD cluster on a lab of three hosts. The third host has a vote but no disk."""

    def __init__(self, lab: Lab, kind: type[Stack] = ThreeHosts) -> None:
        self.lab = lab
        self.stack = kind(lab)
        self.stack.prepare()
        kernel = {
            "up": False,
            "role": "Secondary",
            "disk": "UpToDate",
            "connected": False,
            "wrote_alone": False,
            "was_resynced": False,
            "split_brain": False,
        }
        kernels = {name: kernel | {"name": name, "id": number} for number, name in enumerate(NAMES[:2])}
        (lab.folder / "drbd.json").write_text(json.dumps(kernels))
        shutil.copy(Path(__file__).with_name("stand_in_drbd.py"), lab.folder)
        for host in lab.hosts.values():
            self._prepare(host)
        self.stack.boot()
        self.stack.configure()
        self.first.write("/etc/disk.crm", CONFIGURATION.encode())
        self.first.type("crm configure load update /etc/disk.crm")

    @property
    def first(self) -> Host:
        """The host on which commands are run."""
        return self.lab.hosts[NAMES[0]]

    def _prepare(self, host: Host) -> None:
        """Replace drbdadm and drbdsetup with the stand-in, and patch the agent's check of /proc for the kernel module."""
        host.write("/etc/drbd.conf", b"# resource r0\n")
        host.write("/run/agent", AGENT.read_bytes().replace(b"/proc/drbd", b"/etc/drbd.conf"), 0o755)
        host.write("/run/drbd", f'#!/bin/sh\nexec /usr/bin/python3 -SE {self.lab.folder}/stand_in_drbd.py "$@"\n'.encode(), 0o755)
        host.type(f"mount --bind /run/agent {AGENT}")
        for program in ("drbdadm", "drbdsetup"):
            host.type(f"mount --bind /run/drbd $(command -v {program})")

    def kernels(self) -> dict[str, Any]:
        """Return the state of the simulated kernel module of each host with a disk."""
        found: dict[str, Any] = json.loads((self.lab.folder / "drbd.json").read_text())
        return found

    def primaries(self) -> list[str]:
        """Return the names of the hosts in the Primary role."""
        return [name for name, kernel in self.kernels().items() if kernel["role"] == "Primary"]

    def serves(self, *, without: str = "") -> str:
        """Wait until a single host other than `without` is Primary and has the address. Return its name."""
        wait_until(
            "the address is where the Primary is",
            lambda: len(self.primaries()) == 1 and self.primaries() == self.lab.holders(ADDRESS) != [without],
            WITHIN_S,
            0.2,
        )
        return self.primaries()[0]

    def replicates(self) -> bool:
        """Return True if both disks are connected and in sync, and no constraint of the fence handler blocks a promotion."""
        kernels = self.kernels().values()
        together = all(kernel["up"] and kernel["connected"] and not kernel["wrote_alone"] for kernel in kernels)
        return together and "drbd-fence" not in self.first.type("cibadmin -Q -o constraints")
