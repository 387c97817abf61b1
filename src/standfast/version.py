"""Determines the version that this copy of Standfast reports. A development version includes its git commit.

`RELEASE` is a plain number only in the commit of a release. The following commit sets it to the next number plus ".dev0". No
git tag is needed.

Every command imports this module, so it reads the files in .git directly instead of starting git. setuptools loads it too,
which is how a wheel and `pip install git+URL` get their version.
"""

import os

RELEASE = "0.10.0.dev0"
"""The release number of this source code. With the suffix ".dev0", it names the next release, which is still in development.
packaging/build appends the time and the commit.
"""

COMMIT_HASH_DIGITS = 8


def full_package_version(release: str, package_folder: str) -> str:
    """Return the full version (PEP 440) of the Standfast package in `package_folder`.

    `release` is the value of `RELEASE` in that package's source.
    """
    if not release.endswith(".dev0"):
        return release
    parent = os.path.dirname(package_folder)
    root = os.path.dirname(parent)
    if os.path.basename(parent) == "src":
        if commit := _checked_out_commit(root):
            return f"{release}+g{commit[:COMMIT_HASH_DIGITS]}"
        for line in _read_text_or_empty(f"{root}/PKG-INFO").splitlines():  # A source distribution records its version there.
            if line.startswith("Version: "):
                return line.removeprefix("Version: ")
    for name in os.listdir(parent):  # pip names the folder of an installed package's metadata after the version.
        if name.startswith(f"standfast-{release}+") and name.endswith(".dist-info"):
            return name.removeprefix("standfast-").removesuffix(".dist-info")
    return f"{release}+unknown"


def _checked_out_commit(root: str) -> str:
    """Return the hash of HEAD, or "" if `root` is not a git checkout. gitrepository-layout(5) describes the files."""
    git = f"{root}/.git"
    if worktree := _read_text_or_empty(git).removeprefix("gitdir: "):
        git = os.path.join(root, worktree)
    head = _read_text_or_empty(f"{git}/HEAD")
    if not head.startswith("ref: "):
        return head
    branch = head.removeprefix("ref: ")
    common = os.path.join(git, _read_text_or_empty(f"{git}/commondir"))
    if commit := _read_text_or_empty(f"{common}/{branch}"):
        return commit
    for line in _read_text_or_empty(f"{common}/packed-refs").splitlines():
        commit, _, name = line.partition(" ")
        if name == branch:
            return commit
    return ""


def _read_text_or_empty(path: str) -> str:
    """Return a file's text without the white space around it, or "" if it cannot be read."""
    try:
        with open(path, encoding="utf-8", errors="replace") as file:
            return file.read().strip()
    except OSError:
        return ""


VERSION = full_package_version(RELEASE, os.path.dirname(os.path.abspath(__file__)))
