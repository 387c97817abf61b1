"""The daemons import only what they need, because each import costs memory and startup time."""

from __future__ import annotations

import ast
import json
import subprocess
import sys
from functools import cache
from pathlib import Path

import pytest

UNUSED = ("http.client", "email", "urllib.request", "tempfile", "lzma", "xml.sax", "rich", "prompt_toolkit", "yaml")
UNUSED += ("argparse", "shutil", "typing_extensions")
"""Modules that no daemon may import. Each of them is large, or pulls in many more."""

PACKAGES_OF_ALL = {"api", "base", "cli", "client", "compat", "config", "host", "runtime", "startup", "tools", "version"}
PACKAGES_OF_MANAGER = {"agents", "cib", "clouds", "controller", "diagnosis", "engine", "executor", "fencing", "history"}
PACKAGES_OF_MANAGER |= {"openstack", "processes", "remote", "scheduler", "sharing"}

LAST_IMPORTS = {
    "engine": "startup.engine",
    "keeper": "startup.keeper",
    "manager": "startup.manager",
    "agents": "startup.manager_helpers",
    "planner": "startup.manager_helpers, standfast.runtime.manager.scheduler_process",
}
"""What each process has imported when it begins to work, or when it is forked from the manager."""

pytestmark = pytest.mark.slow


@cache
def loaded_modules(process: str) -> dict[str, str]:
    """Return the file of each module that the process imports, even if its start has to probe for an address conflict."""
    script = f"""import json, sys
from standfast.tools.standfast import import_daemon_main
import_daemon_main("{process}")
from standfast.startup import main
main.parse_daemon_arguments("{process}", [])
import standfast.runtime.engine.own_address_conflicts, standfast.{LAST_IMPORTS[process]}
print(json.dumps({{name: getattr(module, "__file__", "") for name, module in sys.modules.items()}}))"""
    return json.loads(subprocess.run([sys.executable, "-c", script], check=True, capture_output=True, text=True).stdout)


def own_modules(process: str) -> dict[str, str]:
    return {name: file for name, file in loaded_modules(process).items() if name.startswith("standfast.")}


@pytest.mark.parametrize(
    ("process", "unused"),
    [
        ("engine", ("lxml", "sqlite3")),
        ("keeper", ("cryptography", "lxml", "sqlite3", "ssl")),
        ("manager", ("cryptography",)),
        ("agents", ("cryptography", "asyncio", "lxml", "sqlite3", "ssl")),
        ("planner", ("cryptography", "asyncio", "sqlite3", "ssl")),
    ],
)
def test_daemons_do_not_import_modules_they_do_not_need(process: str, unused: tuple[str, ...]) -> None:
    assert [name for name in (*UNUSED, *unused) if name in loaded_modules(process)] == []


@pytest.mark.parametrize(
    ("process", "packages", "recorded_kib", "recorded_library_modules"),
    [
        ("engine", {"agents", "cib", "clouds", "engine", "joining", "openstack"}, 1544, 37),
        ("keeper", {"agents", "engine", "processes"}, 920, 12),
        ("manager", PACKAGES_OF_MANAGER, 4127, 22),
        ("agents", {"agents", "executor"}, 605, 12),
        ("planner", PACKAGES_OF_MANAGER, 1591, 15),
    ],
)
def test_imports_of_a_process_grow_by_at_most_a_tenth(
    process: str, packages: set[str], recorded_kib: int, recorded_library_modules: int
) -> None:
    """Every node keeps this code in memory. Before you raise a figure, see whether the process needs the new imports.

    The standard library is not counted, because its modules differ between Python's versions.
    """
    own = own_modules(process)
    libraries = [name for name, file in loaded_modules(process).items() if "-packages/" in (file or "") and name not in own]
    libraries = [name for name in libraries if not name.startswith("_")]  # pip and setuptools add such hooks to a virtualenv.
    assert {name.split(".")[1] for name in own} <= PACKAGES_OF_ALL | packages
    assert sum(Path(file).stat().st_size for file in own.values()) / 1024 <= 1.1 * recorded_kib
    assert len(libraries) <= 1.1 * recorded_library_modules


def imports_inside_functions(file: str) -> set[tuple[str, str]]:
    """Return each function's name with each of our modules that the function imports."""
    tree = ast.parse(Path(file).read_text())
    functions = (node for node in ast.walk(tree) if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef))
    imports = ((function.name, node) for function in functions for node in ast.walk(function) if isinstance(node, ast.ImportFrom))
    return {(name, node.module) for name, node in imports if (node.module or "").startswith("standfast.")}


HARMLESS_LATE_IMPORTERS = {
    "connect_to_cluster_layer": "it runs once at the start, and a supervisor has imported its modules",
    "_new_database_machine": "a host without a database must not load it, and any other does at its first probe",
    "collect_from_sets": "neither the engine nor the keeper evaluates rules",
    "interval_ms": "neither the engine nor the keeper reads the intervals of operations",
}
"""The functions that import a module which their daemon has not loaded, each with the reason why it gets no newer code."""


@pytest.mark.parametrize("daemon", ["engine", "keeper", "manager"])
def test_running_daemon_imports_no_code_that_an_upgrade_could_have_replaced(daemon: str) -> None:
    loaded = own_modules(daemon)
    files = (file for name, file in loaded.items() if name not in ("standfast.startup.main", "standfast.tools.standfast"))
    late = {function for file in files for function, module in imports_inside_functions(file) if module not in loaded}
    assert late <= HARMLESS_LATE_IMPORTERS.keys()


def test_verdict_simulates_a_cluster_without_the_daemons_runtime() -> None:
    script = """import sys
import standfast.tools.rehearse, standfast.sim.rehearsal_world, standfast.startup.quorum_section, standfast.runtime.local_host
print("asyncio" in sys.modules)"""
    assert subprocess.run([sys.executable, "-c", script], check=True, capture_output=True, text=True).stdout == "False\n"
