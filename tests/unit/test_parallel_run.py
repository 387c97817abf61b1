"""Tests that `./run test` groups the tests, repeats none, and reports every skip."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests import skips
from tests.parallel_run import FOLDERS, LOGIC_FOLDERS, Group, groups_for, is_path, usable_cores

ROOT = Path(__file__).parents[2]
FAILS_ONCE = """
import pathlib, pytest

def test_it():
    first_run = pathlib.Path(__file__).with_name("ran")
    if not first_run.exists():
        first_run.touch()
        {failure}
"""


def run_tests(folder: Path, source: str, machine: str = "") -> subprocess.CompletedProcess[str]:
    """Run one test file through the real runner and the real hooks."""
    shutil.copy(ROOT / "tests" / "conftest.py", folder)
    (folder / "test_sample.py").write_text(source)
    environment = {name: value for name, value in os.environ.items() if name != "FAILURES" and not name.startswith("PYTEST")}
    environment |= {"PYTHONPATH": str(ROOT), "TEST_MACHINE": machine}
    command = [sys.executable, "-m", "tests.parallel_run", "test_sample.py"]
    return subprocess.run(command, cwd=folder, env=environment, capture_output=True, text=True, check=False)


@pytest.mark.slow
@pytest.mark.parametrize("failure", ["assert False", "raise TimeoutError"])
def test_failure_or_timeout_fails_the_run_even_if_a_second_try_would_pass(tmp_path: Path, failure: str) -> None:
    done = run_tests(tmp_path, FAILS_ONCE.format(failure=failure))

    assert done.returncode == 1
    assert done.stdout.splitlines()[-1].startswith("1 failed in ")


@pytest.mark.slow
def test_progress_says_how_many_tests_a_group_has(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    shutil.copy(ROOT / "tests" / "conftest.py", tmp_path)
    (tmp_path / "test_sample.py").write_text("def test_it(): pass")
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PYTHONPATH", str(ROOT))
    group = Group("sample", ["test_sample.py"], "not slow", workers=1)

    group.run([])

    assert group.progress() == "sample: 1 of 1"


@pytest.mark.slow
def test_file_that_cannot_be_collected_fails_the_run(tmp_path: Path) -> None:
    assert run_tests(tmp_path, "import missing_module").returncode == 1


@pytest.mark.slow
@pytest.mark.parametrize(
    ("reason", "machine", "status", "line"),
    [
        ("groff is not installed", "bare", 0, "1 skipped: groff is not installed. To run them: apt-get install groff-base"),
        ("groff is not installed", "complete", 1, "FAILED test_sample.py::test_it"),
        ("a whim", "", 0, "1 skipped: a whim (not listed in tests/skips.py)"),
        ("a whim", "bare", 1, "FAILED test_sample.py::test_it"),
    ],
)
def test_skipped_test_is_reported_and_fails_ci_unless_its_reason_is_allowed(
    tmp_path: Path, reason: str, machine: str, status: int, line: str
) -> None:
    done = run_tests(tmp_path, FAILS_ONCE.format(failure=f"pytest.skip({reason!r})"), machine)

    assert done.returncode == status
    assert line in done.stdout


def test_skipped_tests_that_need_the_same_package_are_summarized_in_one_line() -> None:
    assert skips.summary(["crm_simulate is not installed", "Pacemaker's tools are not installed"]) == [
        "   2 skipped: Pacemaker is not installed. To run them: apt-get install pacemaker corosync crmsh pcs"
    ]


def test_timed_tests_run_one_at_a_time_with_only_the_logic_beside_them() -> None:
    faults = "tests/live/faults/test_live_faults.py"

    system, live, logic, timed = groups_for(["tests/sim", "tests/unit/web", faults], "thorough")

    assert (system.paths, live.paths, logic.paths) == (["tests/unit/web"], [faults], ["tests/sim"])
    assert {system.marks, live.marks, logic.marks} == {"not timed and (thorough)"}
    assert (faults in timed.paths, timed.marks, timed.workers) == (True, "timed and (thorough)", 1)
    assert timed.after == (system, live)


def test_live_hosts_never_take_the_processor_from_the_system_tests() -> None:
    system, live, logic, _ = groups_for(list(FOLDERS), "")

    assert (system.after, live.after, logic.after) == ((), (system,), (system,))


def test_each_folder_of_tests_is_in_exactly_one_group() -> None:
    system, live, logic, _ = groups_for(list(FOLDERS), "")

    assert (system.paths, live.paths, sorted(logic.paths)) == (["tests/unit"], ["tests/live"], sorted(LOGIC_FOLDERS))
    ignored = {option.removeprefix("--ignore=") for option in system.options if option.startswith("--ignore=")}
    assert ignored == {folder for folder in LOGIC_FOLDERS if folder.startswith("tests/unit/")}
    assert all((ROOT / folder).is_dir() for folder in LOGIC_FOLDERS)


@pytest.mark.parametrize(("quota", "cores"), [("max 100000", 64), ("200000 100000", 2), ("50000 100000", 1)])
def test_number_of_workers_follows_the_quota_of_a_container(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, quota: str, cores: int
) -> None:
    monkeypatch.setattr(os, "sched_getaffinity", lambda _pid: set(range(64)))
    (tmp_path / "cpu.max").write_text(f"{quota}\n")

    assert usable_cores(tmp_path / "cpu.max") == cores


def test_test_runner_does_not_treat_options_or_marker_expressions_as_paths() -> None:
    assert is_path(f"{__file__}::test_test_runner_does_not_treat_options_or_marker_expressions_as_paths")
    assert not is_path("not thorough")
    assert not is_path("--ignore=tests/sim")


@pytest.mark.parametrize(
    ("distribution", "package", "names"),
    [
        ("debian", "resource-agents", "resource-agents"),
        ("ubuntu", "resource-agents", "resource-agents-base resource-agents-extra"),
    ],
)
def test_run_script_lists_missing_packages_under_the_distributions_package_names(
    tmp_path: Path, distribution: str, package: str, names: str
) -> None:
    (tmp_path / "os-release").write_text(f"ID={distribution}\n")
    functions = (ROOT / "run").read_text().partition("\nverb=")[0]
    script = f"{functions}\nid() {{ echo 1000; }}\nneed sh:dash no-such-command:iproute2 /no/such/file:{package}"
    environment = {**os.environ, "OS_RELEASE": str(tmp_path / "os-release")}

    done = subprocess.run(["bash", "-c", script, ROOT / "run"], env=environment, capture_output=True, text=True, check=False)

    assert done.returncode == 1
    assert done.stderr == f"run: some packages are missing. As root, run: apt-get install iproute2 {names}\n"


def test_ignore_option_also_excludes_a_file_of_timing_sensitive_tests() -> None:
    faults = "tests/live/faults/test_live_faults.py"

    *_, timed = groups_for(["tests/live"], "", [faults])

    assert faults not in timed.paths
