"""Types the commands of the README and of the migration guides as they are printed, and checks what the text says about them.

tests/unit/test_docs_typed_commands.py fails if a page has a command that no test types. test_live_tutorial.py types the
tutorial's transcript, and tests/packages types the commands that need systemd or apt.
"""

from __future__ import annotations

import os
import pty
import re
import select
import shlex
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from standfast.lab.cluster_stacks import Pacemaker, online
from standfast.lab.lab_network import VIP, Host, Lab, is_possible, path_of_commands, wait_until
from tests.live.rigs import keepalived_pairs
from tests.live.rigs.ssh_hosts import reachable_by_ssh

pytestmark = [
    pytest.mark.live,
    pytest.mark.thorough,
    pytest.mark.timeout(600),
    pytest.mark.skipif(not is_possible(), reason="network namespaces need root"),
]

ROOT = Path(__file__).parents[3]
NAMES = ["test-node-1", "test-node-2"]
SETTLE_S_MAX = 60.0
STABLE_NODE_S_MAX = 180.0
"""A drill refuses to start until a node that has just joined has been stable for a minute."""


def exit_code_and_output(host: Host, line: str) -> tuple[int, str]:
    output, _, code = host.type(f"{line}; printf '\\n%d' $?").rpartition("\n")
    return int(code), output


def type_in_terminal(host: Host, line: str) -> str:
    """Run the line in bash on a terminal, and answer yes if it asks."""
    return host.type(f"SHELL=/bin/bash script -qec {shlex.quote(line)} /dev/null", stdin="y\n")


def join_token_in(init_output: str) -> str:
    return re.search(r"crm cluster join <<< (\S+)", init_output)[1]


def join(first: Host, second: Host, init_output: str) -> None:
    type_in_terminal(second, f"crm cluster join <<< {join_token_in(init_output)}")
    wait_until("both hosts are online", lambda: len(online(first)) == len(online(second)) == 2, SETTLE_S_MAX, 0.2)


def wait_for_holder(lab: Lab, host: Host, address: str = VIP) -> None:
    wait_until(f"only {host.name} has {address}", lambda: lab.holders(address) == [host.name], SETTLE_S_MAX, 0.2)


@pytest.fixture
def pair() -> Iterator[Lab]:
    """Two hosts on which the README's commands have created a cluster. The first one holds the address."""
    with Lab(NAMES) as lab:
        first, second = lab.hosts.values()
        join(first, second, type_in_terminal(first, "crm cluster init --vip 172.16.0.100/24"))
        wait_for_holder(lab, first)
        yield lab


def test_readme_commands_work_on_a_new_cluster(pair: Lab) -> None:
    first, second = pair.hosts.values()
    assert "Started test-node-1" in second.type("crm status")
    assert "split brain" in first.type("crm verify", check=False)
    assert "crm cluster join" in first.type("crm cluster invite")
    assert "crm cluster join" in first.type("crm cluster invite --witness")

    wait_until("there is a verdict", lambda: "Unproven" in first.type("crm status"), STABLE_NODE_S_MAX, 2)
    wait_until("a drill may start", lambda: exit_code_and_output(first, "crm drill --plan")[0] == 0, STABLE_NODE_S_MAX, 2)
    assert "The drill passed" in type_in_terminal(first, "crm drill")
    wait_until("the verdict reassures", lambda: "Any one node can fail" in first.type("crm status"), STABLE_NODE_S_MAX, 2)

    first.type("crm resource move ha-vip test-node-2")
    wait_for_holder(pair, second)
    assert "cli-prefer-ha-vip" in first.type("crm configure show")
    first.type("crm resource clear ha-vip")
    assert "cli-prefer-ha-vip" not in first.type("crm configure show")

    first.type("crm configure", stdin="primitive broken ocf:heartbeat:Dummy state=/missing/state\ncommit\n")
    wait_until("the start has failed", lambda: "CRITICAL: broken" in first.type("crm doctor", check=False), SETTLE_S_MAX, 1)
    assert "crm resource cleanup broken" in first.type("crm doctor", check=False)


def test_commands_documented_as_differing_from_pacemaker_behave_as_documented(pair: Lab) -> None:
    first, second = pair.hosts.values()
    first.type("crm_resource --move -r ha-vip -N test-node-2")
    wait_for_holder(pair, second)
    first.type("crm_resource --migrate -r ha-vip -N test-node-1")
    wait_for_holder(pair, first)
    assert first.type("crm configure show").count("location cli-") == 1
    first.type("crm_failcount -v 0 -r ha-vip")
    first.type("attrd_updater --delay 1 -n load -U 7")
    assert 'value="7"' in first.type("attrd_updater -n load -Q")

    first.type("crm configure property fencing-enabled=true; crm configure property stonith-enabled=false")
    assert first.type("crm_attribute -n fencing-enabled -G -q") == "false\n"

    first.write("/tmp/lines", b"resource start missing\nconfigure property batch-limit=7\n")
    assert exit_code_and_output(first, "crm --strict -f /tmp/lines")[0] == 1
    assert "batch-limit" not in first.type("crm configure show")
    assert exit_code_and_output(first, "crm -f /tmp/lines")[0] == 1
    assert "batch-limit=7" in first.type("crm configure show")

    first.type('cd /tmp; cibadmin -Q >old.xml; sed \'s/value="7"/value="8"/\' old.xml >new.xml')
    first.type("cd /tmp; crm_diff --cib -o old.xml -n new.xml >patch.xml", check=False)
    assert 'name="batch-limit" value="8"' in first.type("cd /tmp; crm_diff --patch patch.xml -o old.xml")

    first.type("crm cib new one; crm cib new two")
    first.type("crm -c one configure primitive one Dummy; crm -c two configure primitive two Dummy")
    first.type("crm_shadow --commit one --force")
    first.type("crm cib commit two")
    assert {"one", "two"} <= set(first.type("crm_resource --list-raw").split()), "the second draft keeps the first one's change"

    assert exit_code_and_output(first, 'cibadmin -C -o nodes -X \'<node id="1" uname="test-node-1"/>\'')[0] != 0
    first.type("cibadmin --upgrade --force")
    assert 'validate-with="pacemaker-3.9"' in first.type("cibadmin -Q")
    assert "capacity" in first.type("crm_simulate -U -L")
    assert "Pacemaker" in first.type("standfast migrate --back --check", check=False)
    with reachable_by_ssh(pair):
        first.path = f"{pair.folder}:{path_of_commands()}"
        assert "test-node-2" in first.type("crm cluster run hostname")
    assert exit_code_and_output(first, "corosync-cfgtool -H")[0] != 0
    assert online(first) == NAMES


def test_crm_configure_edit_applies_the_changes_made_in_the_editor(pair: Lab) -> None:
    first, _ = pair.hosts.values()
    first.write("/tmp/editor", b"#!/bin/sh\necho 'primitive edited Dummy' >>\"$1\"\n", 0o755)
    first.type("export EDITOR=/tmp/editor; crm configure edit")
    assert "primitive edited" in first.type("crm configure show")


def test_migration_check_accepts_a_running_pacemaker_cluster() -> None:
    if missing := Pacemaker.missing():
        pytest.skip(missing)
    with Lab(NAMES) as lab:
        stack = Pacemaker(lab)
        stack.prepare()
        stack.boot()
        stack.configure()
        host = lab.hosts[NAMES[0]]
        wait_until("Pacemaker serves the address", lab.holders, 2 * SETTLE_S_MAX, 0.5)
        host.type("crm_resource --wait")
        (lab.folder / ".venv").symlink_to(sys.prefix)
        host.path = f"{host.path}:{Path(sys.executable).parent}"
        for line in ("standfast migrate --check", f"cd {lab.folder}; .venv/bin/standfast migrate --check"):
            code, output = exit_code_and_output(host, line)
            assert (code, "This node can move to Standfast" in output) == (2, True), output


@pytest.mark.skipif(bool(keepalived_pairs.missing()), reason=keepalived_pairs.missing())
def test_keepalived_guide_commands_make_ips_move_when_a_health_check_fails() -> None:
    with keepalived_pairs.Pair() as pair:
        first, second = pair.hosts
        join(first, second, type_in_terminal(first, 'crm cluster init --vip 172.16.0.100/24 --check "killall -0 haproxy"'))
        first.type("crm script run followed-ip id=web ip=172.16.0.101 check=http://127.0.0.1:8080/")
        assert "fall" in first.type("crm ra info ocf:standfast:check")
        wait_for_holder(pair.lab, first)

        keepalived_pairs.kill_haproxy(first)
        wait_for_holder(pair.lab, second)
        wait_for_holder(pair.lab, second, "172.16.0.101")
        assert "check" in second.type("crm resource why ha-vip")
        wait_until("the history names the check", lambda: "killall -0 haproxy" in second.type("crm history"), SETTLE_S_MAX, 1)


def test_health_check_is_changed_and_removed_without_moving_the_address(pair: Lab) -> None:
    first, _ = pair.hosts.values()
    first.type("crm script run followed-ip id=web ip=172.16.0.100 check=false; crm wait")
    watch, since_s = pair.watch(), time.monotonic()

    first.type("crm resource param web-check set check http://127.0.0.1:8080/health")
    assert "elsewhere" in first.type("crm script show followed-ip")
    first.type("crm configure set web-check.monitor.interval 5s")
    assert "interval=5s" in first.type("crm configure show web-check")
    wait_until("the new check has run", lambda: "8080" in first.type("crm doctor", check=False), SETTLE_S_MAX, 1)

    first.type("crm configure delete web-where-web-check")
    first.type("crm configure delete --force web-check")
    assert "web" not in first.type("crm wait; crm configure show; crm_mon -1A")
    assert (pair.holders(), watch.additions(since_s)) == ([first.name], 0)


def test_ping_of_getting_started_measures_the_outage_of_a_client(pair: Lab) -> None:
    first, second = pair.hosts.values()
    until_ctrl_c = ["timeout", "--signal=INT", "6", *shlex.split("ping -i 0.1 172.16.0.100")]
    with subprocess.Popen(pair.client.command(until_ctrl_c), stdout=subprocess.PIPE) as ping:
        assert any(b"icmp_seq=5 " in line for line in ping.stdout)
        pair.cut(first.name)
        summary = ping.stdout.read().decode()
    sent, received = map(int, re.search(r"(\d+) packets transmitted, (\d+) received", summary).groups())
    print(f"{sent - received} packets were lost")
    assert second.holds()
    assert 0 < sent - received < received


def test_readme_commands_for_the_practice_cluster_succeed(tmp_path: Path) -> None:
    shell, terminal = pty.fork()
    if shell == 0:
        os.chdir(ROOT)
        os.execvpe(
            "bash", ["bash", "--norc", "-i"], os.environ | {"STANDFAST_PLAY_DIR": str(tmp_path / "play"), "PS1": "outside> "}
        )

    def type_until(line: str, expected: str) -> None:
        os.write(terminal, f"{line}\n".encode())
        printed = b""
        while expected.encode() not in printed:
            assert select.select([terminal], [], [], STABLE_NODE_S_MAX)[0], printed.decode()
            printed += os.read(terminal, 65536)

    try:
        type_until("./run play", "play> ")
        type_until("on 2", "test-node-2# ")
        type_until("exit", "play> ")
        type_until("cut 1", "play> ")
        type_until("on 1 ip -brief link show eth0", "NO-CARRIER")
        type_until("heal", "play> ")
        type_until("on 1 ip -brief link show eth0", "LOWER_UP")
        type_until("quit", "outside> ")
    finally:
        os.close(terminal)
        os.waitpid(shell, 0)
