"""Provides Podman on the lab hosts, and a container image with pacemaker-remoted.

No registry is used and nothing is installed: Debian's packages are only downloaded and unpacked. The image contains this
machine's pacemaker-remoted, its libraries, and busybox.
"""

from __future__ import annotations

import os
import re
import shutil
import subprocess
from pathlib import Path

from standfast.lab.lab_network import Host
from tests.live.rigs.unpacked_packages import unpack

PACKAGES = (
    "podman", "crun", "conmon", "libsubid4", "libgpgme11", "libyajl2", "libassuan0", "golang-github-containers-common",
    "golang-github-containers-image", "busybox-static", "netavark", "iptables", "libip4tc2", "libip6tc2", "libxtables12",
    "libnetfilter-conntrack3", "libnfnetlink0", "libnftnl11",
)  # fmt: skip
IMAGE = "localhost/standfast-test:1"
COMMANDS = ("sh", "ls", "true", "cat", "sleep", "env", "rm", "touch", "mkdir", "test")
AGENT = """#!/bin/sh
case $1 in
start) touch /run/file;; stop) rm -f /run/file;; monitor) test -e /run/file || exit 7;;
meta-data) echo '<resource-agent name="File"><actions><action name="start"/><action name="stop"/></actions></resource-agent>';;
esac
exit 0
"""
PODMAN = """#!/bin/bash
export LD_LIBRARY_PATH={root}/usr/lib/x86_64-linux-gnu:{root}/lib/x86_64-linux-gnu
export PATH={root}/usr/bin:{root}/usr/sbin:/usr/sbin:/usr/bin:/sbin:/bin XTABLES_LIBDIR={root}/usr/lib/x86_64-linux-gnu/xtables
export HOME=/run/podman/home XDG_RUNTIME_DIR=/run/podman/xdg TMPDIR=/run/podman/tmp
export CONTAINERS_CONF=/run/podman/containers.conf CONTAINERS_STORAGE_CONF=/run/podman/storage.conf
mkdir -p $HOME $XDG_RUNTIME_DIR $TMPDIR
exec {root}/usr/bin/podman "$@"
"""
# The docker resource agent expects Docker's capitalization of "No such container", which `podman-docker` lacks.
DOCKER = """#!/bin/sh
[ "$1" = inspect ] || exec /usr/sbin/podman "$@"
said=$(/usr/sbin/podman "$@" 2>&1) && { echo "$said"; exit 0; }
echo "$said" | sed 's/no such container/No such container/' >&2
exit 1
"""
CRUN = """#!/bin/sh
LD_LIBRARY_PATH={root}/usr/lib/x86_64-linux-gnu:{root}/lib/x86_64-linux-gnu exec {root}/usr/bin/crun "$@"
"""
CONTAINERS = """[engine]
conmon_path=["{root}/usr/bin/conmon"]
runtime="crun"
cgroup_manager="cgroupfs"
events_logger="file"
helper_binaries_dir=["{root}/usr/lib/podman"]
[engine.runtimes]
crun=["{root}/crun.sh"]
[containers]
cgroups="disabled"
"""
STORAGE = '[storage]\ndriver="vfs"\ngraphroot="/run/podman/graph"\nrunroot="/run/podman/run"\n'
OWN_FOLDERS = """for own in sbin local/bin; do
mkdir -p /run/lab/usr/$own /run/lab/usr-work/$own
mount -t overlay overlay -o lowerdir=/usr/$own,upperdir=/run/lab/usr/$own,workdir=/run/lab/usr-work/$own,userxattr /usr/$own
done"""


def unpack_podman(folder: Path) -> Path | None:
    """Unpack Podman's packages below `folder` and return their root. Return None if apt cannot download them."""
    root = folder / "podman"
    if not unpack(root, PACKAGES):
        return None
    for name in ("iptables", "ip6tables"):  # normally created by the packages' install scripts
        (root / "usr/sbin" / name).symlink_to("xtables-nft-multi")
    (root / "crun.sh").write_text(CRUN.format(root=root))
    (root / "crun.sh").chmod(0o755)
    return root


def make_image(root: Path, daemon: Path) -> Path:
    """Build the container's root file system, and return the path of its tar archive."""
    image = root / "image"
    for name in (
        "usr/sbin",
        "bin",
        "etc/pacemaker",
        "tmp",
        "run/crm",
        "var/log",
        "var/lib/pacemaker/cores",
        "dev",
        "proc",
        "sys",
    ):
        (image / name).mkdir(parents=True)
    shutil.copy(daemon, image / "usr/sbin/pacemaker-remoted")
    linked = subprocess.run(["ldd", str(daemon)], check=True, capture_output=True, text=True, timeout=30).stdout
    for library in re.findall(r"(/\S+)", linked):
        place = image / library.lstrip("/")
        place.parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(os.path.realpath(library), place)
    shutil.copy(root / "bin/busybox", image / "bin/busybox")
    for name in COMMANDS:
        (image / "bin" / name).symlink_to("busybox")
    agent = image / "usr/lib/ocf/resource.d/test/File"
    agent.parent.mkdir(parents=True)
    agent.write_text(AGENT)
    agent.chmod(0o755)
    for name in ("passwd", "group"):
        shutil.copy(f"/etc/{name}", image / "etc" / name)
    subprocess.run(["tar", "-C", str(image), "-cf", str(root / "image.tar"), "."], check=True, timeout=60)
    shutil.rmtree(image)
    return root / "image.tar"


def set_up(host: Host, root: Path, image: Path) -> None:
    """Provide the commands `podman` and `docker` on the host, and import the image."""
    host.run(["sh", "-c", OWN_FOLDERS])
    host.write("/usr/local/bin/docker", DOCKER.encode(), 0o755)
    host.write("/usr/sbin/podman", PODMAN.format(root=root).encode(), 0o755)
    host.write("/run/podman/containers.conf", CONTAINERS.format(root=root).encode())
    host.write("/run/podman/storage.conf", STORAGE.encode())
    host.write("/etc/containers/policy.json", b'{"default":[{"type":"insecureAcceptAnything"}]}')
    host.type("umount -l /sys/fs/cgroup/unified", check=False)  # crun refuses a mixture of cgroup v1 and v2
    host.type(f"mkdir -p /var/log/pacemaker/bundles; podman import {image} {IMAGE}")
