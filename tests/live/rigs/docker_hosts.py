"""Runs the real Docker daemon on the hosts of the lab. Its packages are fetched by apt and unpacked, but not installed."""

from __future__ import annotations

from pathlib import Path

from standfast.lab.lab_network import Host
from tests.live.rigs.unpacked_packages import unpack

PACKAGES = ("docker.io", "containerd", "runc", "libnftables1")
IMAGE = "standfast-test:1"
CLIENT = '#!/bin/sh\nexec {root}/usr/bin/docker "$@"\n'
DAEMON = """export PATH={root}/usr/sbin:{root}/usr/bin:$PATH LD_LIBRARY_PATH={root}/usr/lib/x86_64-linux-gnu
setsid dockerd --data-root /run/docker-data --exec-root /run/docker -p /run/docker.pid --storage-driver vfs \\
  --bridge=none --iptables=false --ip6tables=false >/run/dockerd.log 2>&1 </dev/null &
for _ in $(seq 300); do docker version >/dev/null 2>&1 && break; sleep 0.1; done
docker import {image} {name}"""


def unpack_docker(folder: Path) -> Path | None:
    """Unpack Docker's packages below `folder`, and return their root. Return None if apt cannot fetch them."""
    root = folder / "docker"
    return root if unpack(root, PACKAGES) else None


def start(host: Host, root: Path, image: Path) -> None:
    """Replace the host's `docker` command with the real one, start the daemon, and import the image."""
    host.write("/usr/local/bin/docker", CLIENT.format(root=root).encode(), 0o755)
    host.type(DAEMON.format(root=root, image=image, name=IMAGE))


def stop(host: Host) -> None:
    """Stop the host's Docker daemon."""
    host.type("kill $(cat /run/docker.pid)")
