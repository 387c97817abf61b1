"""Simulates the hardware of a guide's cluster: the power switches, the shared disk's reservations and the watchdogs."""

from __future__ import annotations

import shlex
import subprocess
import threading
import time
from pathlib import Path

from standfast.lab.lab_network import Host, Lab
from tests.live.rigs.debian_sbd_hosts import Watchdog

POLL_S = 0.05
NO_DISK = "run/stand-ins/no-disk"
"""While this file exists on a host, the host has lost its reservation and serves no client."""


class Hardware:
    """Carries out the requests of the stand-in fence agent, and resets a host whose watchdog expires.

    A fenced host stays off until `power_on`, so that both stacks meet it again at the same point of their recovery.
    """

    def __init__(self, lab: Lab, watchdog_s: int) -> None:
        self.fenced: list[str] = []
        """The nodes that a fence device or their watchdog has taken down, in order."""
        self.watchdogs = {name: Watchdog(lab.folder / f"watchdog.{name}", watchdog_s) for name in lab.hosts if watchdog_s}
        self._lab = lab
        self._powered_off: set[str] = set()
        self._is_closed = threading.Event()
        self._thread = threading.Thread(target=self._work, daemon=True)
        self._thread.start()

    def close(self) -> None:
        self._is_closed.set()
        self._thread.join()
        for watchdog in self.watchdogs.values():
            watchdog.close()

    def is_on(self, host: Host) -> bool:
        return host.name not in self._powered_off

    def power_off(self, host: Host) -> None:
        self._powered_off.add(host.name)
        self._lab.cut_power(host.name)
        self._delete_claims(host)

    def power_on(self, host: Host) -> None:
        """Give the host what a boot gives it: empty /run and /dev/shm, and only its own addresses."""
        host.type(
            "find /run /dev/shm -mindepth 1 -maxdepth 1 ! -name lab -exec rm -rf {} +; "
            "ip -4 -o addr | awk '$4 ~ /^172.16.0.10[01]\\// { print $4, \"dev\", $2 }' | xargs -rL1 ip addr del"
        )
        (self._lab.folder / f"{host.name}.off").unlink(missing_ok=True)
        self._lab.restore_power(host.name)
        self._powered_off.discard(host.name)

    def pause(self, host: Host, duration_s: float) -> None:
        """Pause the host as a hypervisor does: no process runs, and its kernel does not answer."""
        # One script with real-time priority does it all, because a busy machine would otherwise prolong the pause.
        networks = range(1 + len(host.further))
        pids = [str(pid) for pid in host.processes()]
        steps = [
            *(self._port_command(host, network, is_connected=False) for network in networks),
            ["kill", "-STOP", *pids],
            ["sleep", f"{duration_s:.3f}"],
            *(self._port_command(host, network, is_connected=True) for network in networks),
            ["kill", "-CONT", *pids],
        ]
        subprocess.run(["sh", "-c", f"chrt -r -p 3 $$; {'; '.join(map(shlex.join, steps))}"], check=False, capture_output=True)

    def _delete_claims(self, host: Host) -> None:
        for claim in self._lab.folder.glob(f"claims/*.{host.name}"):
            claim.unlink(missing_ok=True)

    def _port_command(self, host: Host, network: int, *, is_connected: bool) -> list[str]:
        """Return the command that makes a switch forward or drop the host's traffic."""
        port = f"p{network or ''}-{host.name}"
        return self._lab.switch.command(
            ["ip", "link", "set", port, *(("master", f"br{network}") if is_connected else ("nomaster",))]
        )

    def _work(self) -> None:
        while not self._is_closed.wait(POLL_S):
            for request in self._lab.folder.glob("*.request"):
                agent, action, name = request.read_text().split()
                self._carry_out(agent, action, self._lab.hosts[name])
                request.unlink()
            for name, watchdog in self.watchdogs.items():
                host = self._lab.hosts[name]
                if watchdog.is_over(time.monotonic()) and self.is_on(host):
                    self.fenced.append(name)
                    self.power_off(host)
                if not self.is_on(host):
                    watchdog.fed_s = None

    def _carry_out(self, agent: str, action: str, host: Host) -> None:
        no_disk = Path(f"/proc/{host.pid}/root/{NO_DISK}")
        off = self._lab.folder / f"{host.name}.off"
        if action == "on":
            no_disk.unlink(missing_ok=True)
            off.unlink(missing_ok=True)
            return
        self.fenced.append(host.name)
        off.touch()
        if agent == "fence_scsi":
            no_disk.touch()
            self._delete_claims(host)
        else:
            self.power_off(host)
