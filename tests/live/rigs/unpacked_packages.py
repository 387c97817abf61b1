"""Downloads and unpacks Debian packages for the lab hosts. Installing them on this machine would conflict with other packages."""

from __future__ import annotations

import subprocess
from collections.abc import Iterable
from pathlib import Path


def unpack(root: Path, packages: Iterable[str]) -> bool:
    """Unpack the packages into the new folder `root`. Return False if apt cannot download them."""
    root.mkdir()
    done = subprocess.run(["apt-get", "download", *packages], cwd=root, check=False, capture_output=True, timeout=120)
    if done.returncode:
        return False
    for package in root.glob("*.deb"):
        subprocess.run(["dpkg", "-x", package.name, "."], cwd=root, check=True, capture_output=True, timeout=60)
        package.unlink()
    return True
