"""Tests that a development version of Standfast includes its commit hash, regardless of how it was installed."""

import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from standfast.version import RELEASE, full_package_version

ROOT = Path(__file__).parents[2]
DEVELOPMENT = "9.0.0.dev0"


def git(folder: Path, *words: str) -> str:
    command = ["git", "-C", folder, "-c", "user.name=test", "-c", "user.email=test@example.com", *words]
    return subprocess.run(command, check=True, capture_output=True, text=True).stdout.strip()


def commit_all(folder: Path) -> str:
    git(folder, "init", "-q")
    git(folder, "add", ".")
    git(folder, "commit", "-q", "--allow-empty", "-m", "First")
    return git(folder, "rev-parse", "HEAD")[:8]


@pytest.mark.parametrize("command", ["status", "pack-refs --all", "checkout --detach"])
def test_development_version_in_a_git_checkout_includes_the_commit_hash(tmp_path: Path, command: str) -> None:
    commit = commit_all(tmp_path)
    git(tmp_path, *command.split())

    assert full_package_version(DEVELOPMENT, f"{tmp_path}/src/standfast") == f"{DEVELOPMENT}+g{commit}"
    assert full_package_version("9.0.0", f"{tmp_path}/src/standfast") == "9.0.0"


def test_version_in_a_git_worktree_includes_that_worktrees_commit_hash(tmp_path: Path) -> None:
    commit_all(tmp_path)
    git(tmp_path, "worktree", "add", "-q", "other")
    git(tmp_path / "other", "commit", "-q", "--allow-empty", "-m", "Second")
    commit = git(tmp_path / "other", "rev-parse", "HEAD")[:8]

    assert full_package_version(DEVELOPMENT, f"{tmp_path}/other/src/standfast") == f"{DEVELOPMENT}+g{commit}"


def test_version_of_a_source_tree_without_git_is_marked_unknown(tmp_path: Path) -> None:
    (tmp_path / "src").mkdir()

    assert full_package_version(DEVELOPMENT, f"{tmp_path}/src/standfast") == f"{DEVELOPMENT}+unknown"


@pytest.mark.slow
def test_package_installed_by_pip_from_git_names_its_commit(tmp_path: Path) -> None:
    repository = tmp_path / "repository"
    package = repository / "src/standfast"
    package.mkdir(parents=True)
    for name in ("pyproject.toml", "README.md", "src/standfast/__init__.py"):
        shutil.copy(ROOT / name, repository / name)
    (package / "version.py").write_text((ROOT / "src/standfast/version.py").read_text().replace(RELEASE, DEVELOPMENT))
    commit = commit_all(repository)
    pip = [sys.executable, "-m", "pip", "install", "-q", "--no-index", "--no-deps", "--no-build-isolation"]

    subprocess.run([*pip, "--target", tmp_path / "site", f"git+file://{repository}"], check=True, capture_output=True)

    ask = [sys.executable, "-S", "-c", "import standfast; print(standfast.__version__)"]
    assert subprocess.check_output(ask, cwd=tmp_path / "site", text=True) == f"{DEVELOPMENT}+g{commit}\n"


def test_version_without_a_dev_suffix_is_allowed_only_in_the_release_commit() -> None:
    if not RELEASE.endswith(".dev0"):
        assert f'+RELEASE = "{RELEASE}"' in git(ROOT, "show", "HEAD", "--", "src/standfast/version.py")
    assert f"\n## {RELEASE.removesuffix('.dev0')} " in (ROOT / "CHANGELOG.md").read_text()
