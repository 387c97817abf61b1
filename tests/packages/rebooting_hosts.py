"""Reboots a lab host that has its own systemd. Its network card ends with its namespaces, so a new one is wired at the boot."""

from __future__ import annotations

import contextlib
import subprocess
from pathlib import Path

from standfast.lab.lab_network import switch_port_name, wait_until
from tests.packages.systemd_hosts import UP_S, SystemdHost, SystemdLab
from tests.packages.systems import PACKAGING

WAIT_FOR_CARD_UNIT = b"""\
[Unit]
DefaultDependencies=no
Before=sysinit.target network.target
[Service]
Type=oneshot
ExecStart=/bin/sh -c 'until [ -e /run/wired ]; do sleep 0.1; done'
[Install]
WantedBy=sysinit.target
"""


def wait_for_card_at_boot(host: SystemdHost) -> None:
    """Prepare the host for `boot`. Call this before its power is cut."""
    host.write("/etc/systemd/system/wait-for-card.service", WAIT_FOR_CARD_UNIT)
    host.must("systemctl enable wait-for-card")


def shut_down(host: SystemdHost) -> None:
    wait_for_card_at_boot(host)
    host.type("systemctl poweroff", check=False)
    wait_until_off(host)


def wait_until_off(host: SystemdHost) -> None:
    """Wait for the end of a shutdown or a reboot that has begun. In a container, a reboot ends like a shutdown."""
    wait_until(f"{host.name} is off", lambda: not Path(f"/proc/{host.pid}/ns/net").exists(), UP_S, 0.2)
    host.do("stop")


def boot(lab: SystemdLab, host: SystemdHost) -> None:
    """Boot a host that is off. Its services start once its card has its address."""

    def has_systemd() -> bool:
        with contextlib.suppress(RuntimeError):
            host.pid = int(host.do("pid"))
            return True
        return False

    lab.switch.run(["ip", "link", "del", switch_port_name(host.name, 0)], check=False)
    with subprocess.Popen([PACKAGING / "host_with_systemd", "boot", host.root]):
        wait_until(f"{host.name} boots", has_systemd, UP_S, 0.2)
        host.run(["ip", "link", "set", "lo", "up"])
        lab._wire(host, 0, host.address)
        host.must("touch /run/wired")
