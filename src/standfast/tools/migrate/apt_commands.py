"""Builds the shell commands that replace Pacemaker's Debian packages with Standfast's, or the reverse.

The commands also work after an earlier dpkg run was interrupted.
"""

from __future__ import annotations

import shlex
import subprocess
from collections.abc import Sequence

APT_LOCK_TIMEOUT_S = 600
"""How long to wait for another apt-get, such as that of an interrupted migration or an unattended upgrade."""
STANDFAST_PACKAGES = ("standfast", "standfast-engine")

_NONINTERACTIVE_ENV_PREFIX = "DEBIAN_FRONTEND=noninteractive"
_APT_OPTIONS = f"-o Dpkg::Options::=--force-confold -o DPkg::Lock::Timeout={APT_LOCK_TIMEOUT_S}"
_APT_INSTALL = f"{_NONINTERACTIVE_ENV_PREFIX} apt-get install -y {_APT_OPTIONS}"
_UNFINISHED_DPKG_STATES = ("H", "U", "F")
"""The status letters of dpkg-query(1) for a package that is half-installed, unpacked or half-configured."""


def package_states() -> str:
    """Return the state of every package that dpkg knows, one per line, such as `ii  pacemaker`.

    The three characters before the name are the desired action, the status and the error flag, as in `dpkg -l`.
    """
    command = ["/usr/bin/dpkg-query", "--show", "--showformat=${db:Status-Abbrev} ${Package}\\n"]
    return subprocess.run(command, check=False, capture_output=True, text=True).stdout


def download_command(packages: Sequence[str]) -> str:
    return f"{_APT_INSTALL} -qq --download-only {shlex.join(packages)}"


def install_command(packages: Sequence[str], states: str) -> str:
    """Return a shell command that installs `packages`, and also repairs what an interrupted dpkg run left behind.

    `states` is the output of `package_states`.

    apt-get regards a half-unpacked package as installed, so the command reinstalls such packages explicitly. Half-unpacked
    Standfast packages are the exception: the command removes them first. Reinstalling them needs their .deb files, which are
    in no repository and are not at hand during a migration back to Pacemaker.
    """
    half_unpacked = [line[4:] for line in states.splitlines() if line[2:3] == "R"]
    is_interrupted = bool(half_unpacked) or any(line[1:2] in _UNFINISHED_DPKG_STATES for line in states.splitlines())
    steps = []
    if own := [name for name in half_unpacked if name in STANDFAST_PACKAGES]:
        steps.append(f"dpkg --remove --force-remove-reinstreq --force-depends {shlex.join(own)}")
    # This step may fail because of a missing dependency, which apt-get then installs.
    steps.append(f"{_NONINTERACTIVE_ENV_PREFIX} dpkg --force-confold --configure -a")
    if others := [name for name in half_unpacked if name not in STANDFAST_PACKAGES]:
        steps.append(f"{_APT_INSTALL} --fix-broken --no-remove --reinstall {shlex.join(others)}")
    steps.append(f"{_APT_INSTALL}{' --fix-broken' if is_interrupted else ''} {shlex.join(packages)}")
    return "; ".join(steps)
