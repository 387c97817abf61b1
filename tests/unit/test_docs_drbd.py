"""drbdadm accepts the DRBD recipe of docs/file-systems.md for both versions of the module, and the tests use that recipe."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import textwrap
from pathlib import Path

import pytest

from tests.live.rigs import drbd_cluster

SECTION = (Path(__file__).parents[2] / "docs/file-systems.md").read_text().partition("\n## DRBD\n")[2].partition("\n## ")[0]
SETTINGS, CONFIGURATION = map(textwrap.dedent, re.findall(r"(?m)(?:^    .*\n)+", SECTION))


@pytest.mark.skipif(not shutil.which("drbdadm"), reason="drbdadm is not installed: apt-get install drbd-utils")
@pytest.mark.parametrize(
    ("module", "settings"),
    [("8.4.11", SETTINGS), ("9.1.4", SETTINGS.replace("disk {", "net {").replace(".sh", ".9.sh"))],
    ids=["8.4", "9"],
)
def test_drbdadm_accepts_the_settings_and_their_handlers_exist(module: str, settings: str, tmp_path: Path) -> None:
    hosts = f"on {os.uname().nodename} {{ address 192.0.2.1:7788; }}\non other {{ address 192.0.2.2:7788; }}"
    resource = f"resource r0 {{ device /dev/drbd0; disk /dev/vdb; meta-disk internal;\n{hosts}\n{settings}}}"
    (tmp_path / "drbd.conf").write_text(f"global {{ usage-count no; }}\n{resource}\n")
    command = ["drbdadm", "-c", str(tmp_path / "drbd.conf"), "sh-resources"]
    environment = os.environ | {"DRBD_DRIVER_VERSION_OVERRIDE": module}
    parsed = subprocess.run(command, env=environment, capture_output=True, text=True, check=False)
    assert parsed.stdout.split() == ["r0"], parsed.stderr
    assert [os.access(handler, os.X_OK) for handler in re.findall(r'"(/\S+)"', settings)] == [True, True]


def test_section_on_nfs_has_the_same_settings() -> None:
    assert textwrap.indent(SETTINGS, " " * 6) in (Path(__file__).parents[2] / "docs/file-systems.md").read_text()


def test_live_test_loads_the_configuration_of_the_manual() -> None:
    assert set(CONFIGURATION.splitlines()) <= set(drbd_cluster.CONFIGURATION.splitlines())
