"""Gets the rights that a lab needs, or tells the user how to get them on this machine."""

from __future__ import annotations

import os
from collections.abc import Sequence
from pathlib import Path

from standfast.base.report import Report, error
from standfast.lab.lab_network import is_possible, missing_packages, try_building_a_host
from standfast.lab.namespaces import AS_ROOT_OF_USER_NAMESPACE

CAP_SYS_ADMIN = 1 << 21
CONTAINER_MARKERS = (".dockerenv", "run/.containerenv")
USER_NAMESPACE_SWITCHES = (
    ("kernel.apparmor_restrict_unprivileged_userns", "1", "0"),  # Ubuntu since 24.04
    ("kernel.unprivileged_userns_clone", "0", "1"),  # Debian
    ("user.max_user_namespaces", "0", "1000"),
)
"""The sysctls that deny namespaces to ordinary users, each with the value that denies them and a value that allows them."""


def acquire_lab_rights(argv: Sequence[str], command: str) -> Report | None:
    """Return None if this process can build a lab, and otherwise a report of the cause and the remedy.

    If only root of a user namespace can build one, replace this process with `argv` in such a namespace. `command` is what the
    user has typed.
    """
    if is_possible():
        return None
    obstacle_in_user_namespace = try_building_a_host(AS_ROOT_OF_USER_NAMESPACE)
    if not obstacle_in_user_namespace:
        os.execvp(AS_ROOT_OF_USER_NAMESPACE[0], [*AS_ROOT_OF_USER_NAMESPACE, *argv])
    # An ordinary user never has the rights without a user namespace, so that refusal would explain nothing.
    why = try_building_a_host() if os.geteuid() == 0 else obstacle_in_user_namespace
    return error("lab.namespaces", "hosts cannot be built from namespaces here", why, lab_remedy(command))


def lab_remedy(command: str, root: Path = Path("/")) -> str:
    """Return what the user must do so that `command` can build a lab on the machine whose files are below `root`."""
    if _is_container(root):
        return f"as root, run {command} in a container from docker run --privileged"
    if os.geteuid() == 0:
        if packages := missing_packages():
            return f"apt-get install {' '.join(packages)}"
        return f"run {command} on a kernel with namespaces, overlayfs, bridges and veth"
    for name, denying, allowing in USER_NAMESPACE_SWITCHES:
        if _read(root / "proc/sys" / name.replace(".", "/")) == denying:
            return f"sudo {command}, or allow user namespaces: sudo sysctl {name}={allowing}"
    return f"sudo {command}"


def _is_container(root: Path) -> bool:
    """Return True if not even root can get CAP_SYS_ADMIN (capabilities(7)), or if Docker or Podman has left its marker."""
    for line in _read(root / "proc/self/status").splitlines():
        if line.startswith("CapBnd:") and not int(line.split()[1], 16) & CAP_SYS_ADMIN:
            return True
    return any((root / marker).exists() for marker in CONTAINER_MARKERS)


def _read(path: Path) -> str:
    try:
        return path.read_text().strip()
    except OSError:
        return ""
