"""Run the bond, VLAN and VRF scenarios of test_live_long_networks.py in User-mode Linux, if this kernel lacks those features.

User-mode Linux runs Debian's kernel as a process. It sees this machine's files read-only, and has no outside network.
Processes start ten times more slowly there, so one scenario takes about two minutes for Standfast and keepalived together.
"""

from __future__ import annotations

import os
import shlex
import shutil
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from tests.live.addresses.network_plays import NETWORKS, kernel_has

pytestmark = [pytest.mark.live, pytest.mark.thorough, pytest.mark.timeout(900)]

PLAYS = Path(__file__).with_name("test_live_long_networks.py")
INIT = """#!/bin/sh
export PATH=/usr/sbin:/usr/bin:/sbin:/bin HOME=/root TMPDIR=/media HYPOTHESIS_STORAGE_DIRECTORY=/media/hypothesis
mount -t proc proc /proc; mount -t sysfs sysfs /sys; mount -t tmpfs tmpfs /run; mount -t tmpfs tmpfs /media
mkdir -p /dev/shm /run/lib; ln -s /proc/self/fd /dev/fd; ln -s /usr/lib/uml/modules /run/lib/modules
modprobe -d /run -a overlay ipv6 veth bridge bonding 8021q vrf
ip link set lo up
cd {checkout} && {python} -m pytest -p no:cacheprovider --color=no --tb=short -vv -rP {plays} -k {name}
busybox poweroff -f
"""


@pytest.mark.parametrize("name", [name for name, network in NETWORKS.items() if network.needs])
def test_bond_vlan_and_vrf_network_tests_pass_in_a_user_mode_linux_kernel(name: str, tmp_path: Path) -> None:
    if os.geteuid() or not all(map(shutil.which, ("linux.uml", "modprobe", "busybox", "keepalived", "cc"))):
        pytest.skip("needs root, and: apt-get install user-mode-linux kmod busybox keepalived gcc libc6-dev")
    if kernel_has(NETWORKS[name].needs):
        pytest.skip("this kernel runs the play itself")
    words = {"checkout": Path(__file__).parents[3], "python": sys.executable, "plays": PLAYS, "name": name}
    init = tmp_path / "init"
    init.write_text(INIT.format(**{key: shlex.quote(str(word)) for key, word in words.items()}))
    init.chmod(0o755)
    padding = tmp_path / "uml_xsave_padding.so"
    subprocess.run(["cc", "-shared", "-fPIC", "-o", padding, Path(__file__).with_name("uml_xsave_padding.c"), "-ldl"], check=True)

    boot = ["linux.uml", "mem=1G", "rootfstype=hostfs", "ro", "quiet", "con=null", "con0=null,fd:1"]
    with subprocess.Popen(
        [*boot, f"uml_dir={tmp_path}", f"init={init}"],
        env={**os.environ, "LD_PRELOAD": str(padding)},
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        errors="replace",
        start_new_session=True,  # User-mode Linux signals its whole process group when it halts.
    ) as kernel:
        try:
            said, _ = kernel.communicate(timeout=800)
        finally:
            if kernel.poll() is None:
                os.killpg(kernel.pid, signal.SIGKILL)
    print(said)
    assert "= 2 passed, " in said, "one with each product, and none skipped"
