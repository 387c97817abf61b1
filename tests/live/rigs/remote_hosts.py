"""A lab host that runs Debian's pacemaker-remoted, and no part of Standfast.

The package cannot be installed together with pacemaker, which other tests need. It is therefore downloaded and unpacked into
the lab's folder.
"""

from __future__ import annotations

import os
import shutil
import subprocess
from pathlib import Path

from standfast.lab.cluster_stacks import Standfast
from standfast.lab.lab_network import Host, Lab

NAME = "far"
KEY_PATH = "/etc/pacemaker/authkey"
KEY_BYTES = 4096  # the size in Pacemaker's documentation
_PACKAGE = "pacemaker-remote"
_START = """\
mountpoint -q /dev/shm && mount -t tmpfs tmpfs /dev/shm
mkdir -p /run/crm /var/lib/pacemaker/cores /var/log/pacemaker
chown hacluster:haclient /run/crm
export PCMK_logfile=/var/log/pacemaker/pacemaker.log PCMK_logfacility=none PATH=/usr/sbin:/usr/bin:/sbin:/bin
exec "$0"
"""


class WithRemoteHost(Standfast):
    """Two cluster nodes and a remote host, which all have the same authkey."""

    others = (NAME,)

    def prepare(self) -> None:
        """Prepare the nodes, and write the authkey to all hosts."""
        super().prepare()
        share_key(self.lab)


def share_key(lab: Lab, group: str = "root") -> None:
    """Write one new authkey to all hosts. `group` may read it, because Pacemaker's daemons run as their own user."""
    key = os.urandom(KEY_BYTES)
    for host in (*lab.hosts.values(), *lab.others.values()):
        host.write(KEY_PATH, key, 0o640)
        host.type(f"chgrp {group} {KEY_PATH}; chmod 755 $(dirname {KEY_PATH})")


def unpacked(folder: Path) -> Path | None:
    """Return the path of pacemaker-remoted, or None if it is unavailable.

    If the daemon is not installed, download it with apt into `folder`. That requires Debian's `pacemaker`, which provides the
    daemon's libraries and user.
    """
    installed = shutil.which("pacemaker-remoted", path="/usr/sbin:/usr/local/sbin")
    if installed is not None:
        return Path(installed)
    if shutil.which("pacemakerd", path="/usr/sbin") is None:
        return None
    daemon = folder / "usr/sbin/pacemaker-remoted"
    if not daemon.exists() and shutil.which("apt-get") is not None:
        fetched = subprocess.run(["apt-get", "download", _PACKAGE], cwd=folder, check=False, capture_output=True, timeout=60)
        for package in folder.glob(f"{_PACKAGE}_*.deb") if fetched.returncode == 0 else ():
            subprocess.run(["dpkg", "-x", str(package), str(folder)], check=True, capture_output=True, timeout=60)
    return daemon if daemon.exists() else None


def start_daemon(lab: Lab, daemon: Path, name: str = NAME) -> Host:
    """Start pacemaker-remoted on the host `name` as systemd would, and return that host."""
    far = lab.others[name]
    far.start(["sh", "-c", _START, str(daemon)], lab.folder / f"{name}.out")
    return far
