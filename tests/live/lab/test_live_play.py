"""Test `standfast play` as a user runs it: start it in one terminal, use it from another, and end it without leftovers."""

from __future__ import annotations

import importlib.util
import os
import pty
import select
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

import standfast
from standfast.lab.lab_network import Lab, is_possible
from standfast.lab.namespaces import AS_ROOT_OF_USER_NAMESPACE
from tests.live.rigs.failure_evidence import player_texts
from tests.live.rigs.player import Player

pytestmark = [pytest.mark.live, pytest.mark.skipif(not is_possible(), reason="network namespaces need root")]

BACK_S = 40.0


@pytest.fixture
def player(tmp_path: Path) -> Iterator[Player]:
    made = Player(tmp_path / "play")
    yield made
    made.end()


def test_lab_hosts_resolve_each_others_names_and_have_separate_file_systems() -> None:
    """Databases need both: replicas find each other by name, and hosts must not share lock files or data."""
    with Lab(["test-node-1", "test-node-2"], others=("store",)) as lab:
        one, two = lab.hosts.values()
        one.type("mkdir /srv/data; touch /tmp/.own-lock /srv/data/own-lock")
        assert two.type("ls -A /srv /tmp").count("own-lock") == 0
        assert two.type("su nobody -s /bin/sh -c 'touch /tmp/own && ls /tmp/own'") == "/tmp/own\n"
        for name, address in {"test-node-1": "172.16.0.10", "store": "172.16.0.150", "client": "172.16.0.200"}.items():
            assert two.type(f"getent hosts {name}").split() == [address, name]


def test_lab_precompiles_python_modules_so_that_its_hosts_need_not() -> None:
    """Otherwise, in a checkout under /tmp, each host compiles 300 files while the demo is timing `init` or `join`."""
    compiled = Path(importlib.util.cache_from_source(str(Path(standfast.__file__).parent / "startup/remote.py")))
    compiled.unlink(missing_ok=True)
    with Lab(["test-node-1"]) as lab:
        assert lab.hosts["test-node-1"].type(f"ls {compiled}") == f"{compiled}\n"


@pytest.mark.thorough
def test_practice_cluster_accepts_commands_and_faults_from_another_terminal(player: Player) -> None:
    assert "Started test-node-1" in player.type("on", "1", "crm_resource --wait --timeout 30 && crm status")[1]
    assert player.type("on", "test-node-2", "hostname")[1] == "test-node-2\n"
    assert player.type("on", "1", "exit 7")[0] == 7
    evidence = dict(player_texts(player))
    assert "TOTEM" in evidence["test-node-2.log"]
    assert "ha-vip" in evidence["test-node-1.history"]
    assert player.type("cut", "1")[0] == 0
    player.wait("the other host serves", lambda: "Started test-node-2" in player.type("on", "2", "crm_mon -1")[1], BACK_S)
    player.type("heal")
    player.wait("both are back", lambda: "[ test-node-1 test-node-2 ]" in player.type("on", "1", "crm_mon -1")[1], BACK_S)
    settled = player.type("on", "1", "crm_resource --wait --timeout 30 && crm_mon -1")[1]
    assert "Started test-node-2" in settled, "it stays where it served"
    player.type("kill", "2")
    player.wait("the killed manager is gone", lambda: "sf-manager" not in player.type("on", "2", "ps -eo comm")[1], 10)
    player.type("heal")
    player.wait("both are back", lambda: "[ test-node-1 test-node-2 ]" in player.type("on", "1", "crm_mon -1")[1], BACK_S)
    assert player.type("on", "2", "crm cluster stop")[0] == 0
    player.wait("the other host serves", lambda: " 172.16.0.100/24 " in player.type("on", "1", "ip -o addr")[1], BACK_S)
    assert player.type("on", "2", "crm cluster start")[0] == 0
    player.wait("both are back", lambda: "[ test-node-1 test-node-2 ]" in player.type("on", "1", "crm_mon -1")[1], BACK_S)
    code, text = player.type("cut", "7")
    assert (code, "1 (test-node-1), 2 (test-node-2)" in text) == (64, True)
    assert player.type("end")[0] == 0
    assert not player.folder.exists()
    code, text = player.type("on", "1")
    assert (code, "standfast play" in text) == (102, True)


WITHOUT_ROOT = ("unshare", "--user", "--map-user=1000", "--map-group=1000")
"""A command prefix that switches to an unprivileged user who can still read this checkout, wherever it is."""


BESIDE_A_MOUNT = """
import sys
from standfast.lab.lab_network import Lab
with Lab(["test-node-1"]) as lab:
    line = f"cd {sys.argv[1]}; echo own >>file; echo own >>folder/file; cat file folder/file"
    print(lab.hosts["test-node-1"].type(line), end="")
"""


def test_user_gets_hosts_although_something_is_mounted_below_tmp() -> None:
    """A container, or another test, may have mounted something there."""
    if subprocess.run([*WITHOUT_ROOT, "true"], check=False).returncode:
        pytest.skip("this machine allows no user namespaces")
    with tempfile.TemporaryDirectory(dir="/tmp") as folder:
        files = Path(folder, "file"), Path(folder, "folder/file")
        for name in ("mounted", "folder"):
            Path(folder, name).mkdir()
        for file in files:
            file.write_text("real\n")
        mounting = ("unshare", "--mount", "sh", "-c", 'mount -t tmpfs tmpfs "$0/mounted" && exec "$@"', folder)
        command = [*mounting, *AS_ROOT_OF_USER_NAMESPACE, sys.executable, "-c", BESIDE_A_MOUNT, folder]
        done = subprocess.run(command, check=False, capture_output=True, text=True)
        assert done.stdout == "real\nown\n" * 2, done.stderr
        assert [file.read_text() for file in files] == ["real\n"] * 2


@pytest.mark.slow
@pytest.mark.parametrize("become", [(), pytest.param(WITHOUT_ROOT, marks=pytest.mark.thorough)], ids=["root", "user"])
def test_practice_prompt_regains_the_terminal_after_running_a_shell(tmp_path: Path, become: tuple[str, ...]) -> None:
    """Start the prompt from a shell with job control, as users do, and open a host's shell twice in a row."""
    if become and subprocess.run([*become, "true"], check=False).returncode:
        pytest.skip("this machine allows no user namespaces")
    shell, terminal = pty.fork()
    if shell == 0:
        os.environ["STANDFAST_PLAY_DIR"] = str(tmp_path / "play")
        os.environ["PS1"] = "outside> "
        command = [*become, "bash", "--norc", "-i"]
        os.execvp(command[0], command)
    said = b""

    def typed(line: str, answer: bytes, within_s: float = 10.0) -> None:
        nonlocal said
        os.write(terminal, line.encode() + b"\n")
        end_s, said = time.monotonic() + within_s, b""
        while answer not in said:
            assert select.select([terminal], [], [], max(0.0, end_s - time.monotonic()))[0], repr(said[-180:])
            said += os.read(terminal, 65536)

    try:
        typed(f"'{sys.executable}' -m standfast.tools.play", b"play> ", 60.0)
        for _ in range(2):
            typed("on 1", b"test-node-1# ")
            typed("exit", b"play> ")
        typed("on 2 tr a-z A-Z <<< token | rev", b"NEKOT")
        typed("on 2 'tr a-z A-Z <<< token; hostname'", b"TOKEN\r\ntest-node-2")
        typed("quit", b"outside> ", 20.0)
    finally:
        os.close(terminal)  # This sends SIGHUP to the shell and its children.
        os.waitpid(shell, 0)


@pytest.mark.slow
def test_ending_the_practice_cluster_kills_commands_running_on_its_client_host(tmp_path: Path) -> None:
    player = Player(tmp_path / "play")
    sleep = f"sleep 60.{os.getpid()}"  # The client sees all processes of this machine, including those of other tests.
    command = [sys.executable, "-m", "standfast.tools.play", "on", "client", f"{sleep}; true"]
    with subprocess.Popen(command, env=player.environment) as typed:
        try:
            player.wait("it runs", lambda: sleep in player.type("on", "client", "ps -eo args")[1].splitlines(), 10)
            assert player.type("end")[0] == 0
            assert typed.wait(10) != 0, "it did not end by itself"
        finally:
            typed.kill()
            player.end()
