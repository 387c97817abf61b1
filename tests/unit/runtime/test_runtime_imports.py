"""The daemons import only what they need, because each import costs memory and startup time."""

from __future__ import annotations

import json
import subprocess
import sys
from functools import cache
from pathlib import Path

import pytest

UNUSED = ("http.client", "email", "urllib.request", "tempfile", "lzma", "xml.sax", "sqlite3", "rich", "prompt_toolkit", "yaml")
UNUSED += ("argparse", "shutil", "typing_extensions")
"""Modules that no daemon may import. Each of them is large, or pulls in many more."""

NODE_PACKAGES = {"agents", "api", "base", "cli", "client", "compat", "config", "engine", "host", "runtime", "startup", "tools"}
NODE_PACKAGES |= {"version"}
MANAGER_PACKAGES = {"cib", "clouds", "controller", "crm_language", "diagnosis", "executor", "fencing", "history", "openstack"}
MANAGER_PACKAGES |= {"processes", "remote", "scheduler", "sharing"}

pytestmark = pytest.mark.slow


@cache
def loaded_modules(daemon: str) -> dict[str, str]:
    """Return the file of each module that the daemon imports."""
    script = f"""import json, sys
from standfast.tools.standfast import import_daemon_main
import_daemon_main("{daemon}")
from standfast.startup import main
main.parse_daemon_arguments("{daemon}", [])
main._import_{daemon}()
print(json.dumps({{name: getattr(module, "__file__", "") for name, module in sys.modules.items()}}))"""
    return json.loads(subprocess.run([sys.executable, "-c", script], check=True, capture_output=True, text=True).stdout)


@pytest.mark.parametrize(
    ("daemon", "unused"),
    [("engine", UNUSED), ("keeper", (*UNUSED, "cryptography", "lxml", "ssl")), ("manager", (*UNUSED, "cryptography"))],
)
def test_daemons_do_not_import_modules_they_do_not_need(daemon: str, unused: tuple[str, ...]) -> None:
    assert [name for name in unused if name in loaded_modules(daemon)] == []


@pytest.mark.parametrize(
    ("daemon", "packages", "recorded_kib"),
    [("engine", {"joining"}, 1295), ("keeper", {"processes"}, 966), ("manager", MANAGER_PACKAGES, 4050)],
)
def test_source_that_a_daemon_loads_grows_by_at_most_a_tenth(daemon: str, packages: set[str], recorded_kib: int) -> None:
    """Every node keeps this code in memory. Before you raise a figure, see whether the daemon needs the new imports."""
    own = {name: file for name, file in loaded_modules(daemon).items() if name.startswith("standfast.")}
    assert {name.split(".")[1] for name in own} <= NODE_PACKAGES | packages
    assert sum(Path(file).stat().st_size for file in own.values()) / 1024 <= 1.1 * recorded_kib


def test_verdict_simulates_a_cluster_without_the_daemons_runtime() -> None:
    script = """import sys
import standfast.tools.rehearse, standfast.sim.rehearsal_world, standfast.startup.quorum_section, standfast.runtime.local_host
print("asyncio" in sys.modules)"""
    assert subprocess.run([sys.executable, "-c", script], check=True, capture_output=True, text=True).stdout == "False\n"
