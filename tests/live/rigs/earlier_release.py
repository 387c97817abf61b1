"""Installs an earlier release from this repository's history. It runs its own code with this environment's libraries."""

from __future__ import annotations

import re
import subprocess
import sys
import sysconfig
import tomllib
from pathlib import Path

import pytest

FIRST, SECOND, THIRD, FOURTH, FIFTH, SIXTH = "a252706", "67d3463", "982d6828", "b78e9378", "916e0bc6", "a97a5284"
"""The commits of the releases 0.1.0 to 0.6.0. Release 0.4.0 reports itself as 0.3.0."""
SEVENTH, EIGHTH, NINTH = "83955df5", "824567f5", "0372958a"
"""The commits of the releases 0.7.0 to 0.9.0."""
FIFTH_REVISED = "31fed39c"
"""A build after 0.5.0 that counts as a release too. It reports itself as 0.6.0.dev0."""
SIXTH_REVISED, SEVENTH_REVISED, NINTH_REVISED = "e956a59f", "6bc6a5ce", "4f480d04"
"""Builds after 0.6.0, 0.7.0 and 0.9.0 that count as releases too."""

WITH_ANSIBLE_ROLE = (FOURTH, FIFTH, FIFTH_REVISED, SIXTH, SIXTH_REVISED, SEVENTH, SEVENTH_REVISED, EIGHTH, NINTH)
WITH_CONTAINER = (SEVENTH, SEVENTH_REVISED, EIGHTH, NINTH)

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
    subprocess.run([sys.executable, "-m", "venv", "--without-pip", str(folder / "venv")], check=True)
    commands = folder / "venv" / "bin"
    packages = sysconfig.get_path("purelib", vars={"base": str(folder / "venv")})
    # Put the release's code before this environment's libraries.
    # Python does not read the .pth files among these libraries, so it does not find this checkout's code.
    Path(packages, "release.pth").write_text(f"{folder / 'src'}\n{sysconfig.get_path('purelib')}\n")
    project = tomllib.loads((folder / "pyproject.toml").read_text())["project"]
    for name, place in project["scripts"].items():
        module, function = re.fullmatch(r"(.+):(\w+)", place).groups()  # type: ignore[union-attr]
        script = commands / name
        script.write_text(_COMMAND.format(python=commands / "python", module=module, function=function))
        script.chmod(0o755)
    return f"{commands}:/usr/sbin:/usr/bin:/sbin:/bin"
