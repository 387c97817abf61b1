"""Debian's unmodified crmsh and pcs can run everyday administration commands on a live cluster.

The test uses the installed shells, or those that `dpkg --extract` has put into the directory STANDFAST_CLIENTS. Their packages
depend on Pacemaker, which must not be installed beside Standfast.
"""

from __future__ import annotations

import os
import shlex
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from standfast.lab.lab_network import is_possible
from tests.live.rigs.other_shells import PLACES
from tests.live.rigs.player import Player

ROOT = Path(os.environ.get("STANDFAST_CLIENTS", "/"))
SEEN_S = 20.0
pytestmark = [
    pytest.mark.live,
    pytest.mark.thorough,
    pytest.mark.timeout(400),  # Each command starts a shell, which starts ten tools.
    pytest.mark.skipif(not is_possible(), reason="network namespaces need root"),
]


CRMSH = (
    (
        "configure primitive web ocf:pacemaker:Dummy op monitor interval=30s",
        "configure show web",
        "primitive web ocf:pacemaker:Dummy",
    ),
    ("resource stop web", "resource status web", "NOT running"),
    ("resource start web", "configure show web", "target-role=Started"),
    ("resource move web test-node-1 force", "configure show", "location cli-prefer-web web"),
    ("resource clear web", "resource constraints web", ""),
    ("configure group team web", "configure show team", "group team web"),
    ("configure property no-quorum-policy=ignore", "configure show", "no-quorum-policy=ignore"),
    ("node standby test-node-2", "status", "test-node-2: standby"),
    ("node online test-node-2", "status", "Online: [ test-node-1 test-node-2 ]"),
    ("resource param web set fake 7", "resource param web show fake", "7"),
    ("resource restart web", "resource locate web", "is running on"),
    ("resource cleanup web", "configure verify", ""),
    ("ra info ocf:heartbeat:IPaddr2", "ra list ocf pacemaker", "Dummy"),
    ("cib new draft", "cib list", "draft"),
    ("resource stop web", "resource status web", "NOT running"),
    ("--force configure delete web", "status", "ha-vip"),
)
PCS = (
    ("resource create db ocf:pacemaker:Dummy fake=7", "resource config db", "fake=7"),
    ("resource update db fake=8", "resource config db", "fake=8"),
    ("resource disable db", "resource status db", "Stopped (disabled)"),
    ("resource enable db", "status", "db"),
    ("resource move db", "resource status db", "Started test-node-"),
    ("resource group add pair db", "resource status", "pair"),
    ("resource ban db test-node-2", "constraint", "test-node-2"),
    ("resource clear db", "constraint", "Location"),
    ("constraint location db prefers test-node-1=50 --force", "constraint", "50"),
    ("property set no-quorum-policy=ignore", "property config", "no-quorum-policy"),
    ("node standby test-node-2", "status", "test-node-2: standby"),
    ("node unstandby test-node-2", "status", "test-node-2"),
    ("resource cleanup db", "resource failcount show db", ""),
    ("resource delete db --force", "status", "ha-vip"),
)
SHELLS = {"crm": CRMSH, "pcs": PCS}


@pytest.fixture(scope="module")
def player(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Player]:
    """Start two hosts that have Standfast's commands at the paths that crmsh and pcs use."""
    made = Player(tmp_path_factory.mktemp("shells") / "play")
    assert made.type("on", "1", PLACES)[0] == 0
    yield made
    made.type("end")
    made.process.wait(20)


@pytest.mark.parametrize("shell", SHELLS)
def test_unmodified_crmsh_and_pcs_can_administer_the_cluster(player: Player, shell: str) -> None:
    program = ROOT / "usr/sbin" / shell
    if not program.exists() or subprocess.run(["grep", "-q", "standfast", program], check=False).returncode == 0:
        pytest.skip(f"Debian's {shell} is not at {program}: see STANDFAST_CLIENTS")
    # PYTHONPATH would also reach the tools that the shell calls, whose Python may be another.
    start = f"import runpy, sys; sys.path.insert(0, '{ROOT}/usr/lib/python3/dist-packages'); sys.argv.pop(0)"
    prefix = shlex.join(["/usr/bin/python3", "-c", f"{start}; runpy.run_path(sys.argv[0], run_name='__main__')", str(program)])
    wrong = []
    for typed, asked, expected in SHELLS[shell]:
        code, said = player.type("on", "1", f"{prefix} {typed} </dev/null")
        told, end_s = "", time.monotonic() + SEEN_S
        while not told or (expected not in told and time.monotonic() < end_s):  # The change takes effect later.
            told = player.type("on", "1", f"{prefix} {asked} </dev/null")[1] or " "
        if code or expected not in told:
            wrong.append(f"{shell} {typed}: {code}\n{said}\n{shlex.quote(asked)} says, without {expected!r}:\n{told}")
    assert not wrong, "\n\n".join(wrong)
