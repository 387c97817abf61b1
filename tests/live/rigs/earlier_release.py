"""Installs an earlier release from this repository's history. It runs its own code with today's libraries."""

from __future__ import annotations

import os
import re
import subprocess
import sys
import tomllib
from pathlib import Path

import pytest

FIRST, SECOND, THIRD, FOURTH, FIFTH, SIXTH = "a252706", "67d3463", "982d6828", "b78e9378", "916e0bc6", "a97a5284"
"""The commits of the releases 0.1.0 to 0.6.0. Release 0.4.0 reports itself as 0.3.0."""
SEVENTH, EIGHTH, NINTH = "83955df5", "824567f5", "0372958a"
"""The commits of the releases 0.7.0 to 0.9.0."""
FIFTH_REVISED = "31fed39c"
"""A build after 0.5.0 that counts as a release too. It reports itself as 0.6.0.dev0."""
NINTH_REVISED = "4f480d04"
"""A build after 0.9.0 that counts as a release too."""

WITH_ANSIBLE_ROLE = (NINTH_REVISED,)
WITH_CONTAINER = (SEVENTH, NINTH_REVISED)
"""One release for each version of the example playbook, and of the containers' example files."""

_NEED_PIDFD_OPEN = (FIRST, SECOND, THIRD, FOURTH, FIFTH, FIFTH_REVISED, SIXTH)
"""These releases refuse a Python that was built without `os.pidfd_open`, such as conda's."""

ROLLING_UPGRADE_LEVELS = {NINTH: 7, NINTH_REVISED: 7}
"""The protocol level of each release from which a rolling upgrade must work."""

ROOT = Path(__file__).parents[3]
_COMMAND = "#!{python}\nimport sys\nfrom {module} import {function}\nsys.exit({function}())\n"


def install(commit: str, folder: Path) -> str:
    """Install the commit into `folder`, and return a PATH on which its commands come first.

    Skip the test if this clone lacks the commit.
    """
    archive = subprocess.run(
        ["git", "-C", str(ROOT), "archive", commit, "src", "pyproject.toml"], capture_output=True, check=False
    )
    if archive.returncode:
        pytest.skip(f"commit {commit} is not in this clone (a shallow one?): git fetch --unshallow")
    folder.mkdir(parents=True, exist_ok=True)
    subprocess.run(["tar", "-x", "-C", folder], input=archive.stdout, check=True)
    environment = _environment_for(commit)
    subprocess.run([environment / "bin" / "python", "-m", "venv", "--without-pip", folder / "venv"], check=True)
    commands = folder / "venv" / "bin"
    # Put the release's code before the environment's libraries.
    # Python does not read the .pth files among these libraries, so it does not find this checkout's code.
    (_libraries_of(folder / "venv") / "release.pth").write_text(f"{folder / 'src'}\n{_libraries_of(environment)}\n")
    project = tomllib.loads((folder / "pyproject.toml").read_text())["project"]
    for name, place in project["scripts"].items():
        module, function = re.fullmatch(r"(.+):(\w+)", place).groups()  # type: ignore[union-attr]
        script = commands / name
        script.write_text(_COMMAND.format(python=commands / "python", module=module, function=function))
        script.chmod(0o755)
    return f"{commands}:/usr/sbin:/usr/bin:/sbin:/bin"


def _environment_for(commit: str) -> Path:
    """Return a virtualenv of this checkout whose Python the release accepts."""
    if commit not in _NEED_PIDFD_OPEN or hasattr(os, "pidfd_open"):
        return Path(sys.prefix)
    chosen = {"STANDFAST_VENV": ".venv-system", "PYTHON": "/usr/bin/python3"}
    subprocess.run([ROOT / "run", "setup"], env=os.environ | chosen, check=True)
    return ROOT / ".venv-system"


def _libraries_of(environment: Path) -> Path:
    return next(environment.glob("lib/python3*/site-packages"))
