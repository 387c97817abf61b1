"""Commands reach other hosts through a real sshd that forbids root to log in, as on a cloud's image."""

from __future__ import annotations

import os
import shutil
from collections.abc import Iterator

import pytest

from standfast.lab import lab_network
from standfast.lab.cluster_stacks import online
from standfast.lab.lab_network import Host, Lab, wait_until

pytestmark = [
    pytest.mark.live,
    pytest.mark.slow,
    pytest.mark.timeout(400),
    pytest.mark.skipif(os.geteuid() != 0, reason="sshd and sudo need root"),
    pytest.mark.skipif(not (shutil.which("sshd") and shutil.which("sudo")), reason="sshd or sudo is not installed"),
]

NAMES = ["node-1", "node-2"]
SERVER_CONFIG = b"HostKey /etc/ssh/lab_key\nPermitRootLogin no\nPasswordAuthentication no\nUsePAM no\n"
CLIENT_CONFIG = b"StrictHostKeyChecking no\nUserKnownHostsFile /dev/null\nLogLevel ERROR\nIdentityFile /srv/%u/key\n"
JOIN_S = 60


@pytest.fixture
def lab() -> Iterator[Lab]:
    """Yield two hosts, on which the user alice may log in and use sudo. Only alice has her key."""
    if not lab_network.is_possible():
        pytest.skip("hosts are built out of namespaces: that needs root, unshare and setpriv (package util-linux)")
    with Lab(NAMES) as made:
        made.hosts[NAMES[0]].type(f"ssh-keygen -q -t ed25519 -N '' -f {made.folder}/key")
        for host in made.hosts.values():
            start_sshd(made, host)
        yield made


def start_sshd(lab: Lab, host: Host) -> None:
    host.type("useradd -m -d /srv/alice -p '*' alice && { id sshd || useradd -r sshd; } && mkdir -p /run/sshd")
    host.type(f"install -o alice -m 600 {lab.folder}/key /srv/alice/key")
    host.type(f"install -D -m 644 {lab.folder}/key.pub /srv/alice/.ssh/authorized_keys")
    host.type("ssh-keygen -q -t ed25519 -N '' -f /etc/ssh/lab_key")
    host.write("/etc/ssh/sshd_config", SERVER_CONFIG)
    host.write("/etc/ssh/ssh_config", CLIENT_CONFIG)
    host.write("/etc/sudoers", f'Defaults secure_path="{host.path}"\nalice ALL=(ALL) NOPASSWD: ALL\n'.encode(), 0o440)
    host.start([str(shutil.which("sshd")), "-D", "-e"], lab.folder / f"sshd-{host.name}.log")
    wait_until("sshd listens", lambda: host.type("ss -Hltn sport = :22"), 20)


def test_users_in_crm_conf_log_in_and_work_with_sudo(lab: Lab) -> None:
    one, two = lab.hosts.values()
    one.type("crm cluster init -yq")
    assert "Permission denied" in one.type("crm cluster add node-2", check=False)

    for host in (one, two):
        host.write("/etc/crm/crm.conf", b"[core]\nhosts = alice@node-1, alice@node-2\n")
    assert "node-2 has joined." in one.type("crm cluster add node-2")
    wait_until("both are online", lambda: online(two) == NAMES, JOIN_S)
    assert "root by alice" in one.type("""crm cluster run 'echo "$(id -un) by $SUDO_USER"' node-2""")

    content = bytes(range(256))
    one.write("/etc/only root", content, 0o640)
    one.type("crm cluster copy '/etc/only root'")
    assert (two.read_bytes("/etc/only root"), two.type("stat -c '%U %a' '/etc/only root'")) == (content, "root 640\n")

    two.write("/etc/sudoers", b"alice ALL=(ALL) ALL\n", 0o440)
    assert "a password is required" in one.type("crm cluster run true node-2", check=False)


@pytest.mark.parametrize(
    "commands", [("init -yq", "join -y -c alice@node-1"), ("init -yq -N alice@node-1 -N alice@node-2",)], ids=["join", "init"]
)
def test_alice_creates_a_cluster_with_sudo_and_her_own_key(lab: Lab, commands: tuple[str, ...]) -> None:
    one = lab.hosts[NAMES[0]]
    for host, command in zip(lab.hosts.values(), commands, strict=False):
        host.type(f"runuser -u alice -- sudo crm cluster {command}")
    wait_until("both are online", lambda: online(one) == NAMES, JOIN_S)


def test_restart_of_all_nodes_works_on_a_running_a_broken_and_a_stopped_cluster(lab: Lab) -> None:
    one, two = lab.hosts.values()
    one.type("runuser -u alice -- sudo crm cluster init -yq -N alice@node-1 -N alice@node-2")
    one.write("/etc/crm/crm.conf", b"[core]\nhosts = alice@node-1, alice@node-2\n")
    one.type("crm --wait configure primitive web ocf:pacemaker:Dummy")
    assert "Waiting until node-2 could take over" in one.type("crm cluster restart --all")

    one.type("crm --wait configure primitive broken ocf:pacemaker:Dummy params state=/nowhere/state", check=False)
    two.type("crm --force cluster stop")
    assert "broken" in one.type("crm doctor", check=False)
    one.type("crm cluster restart --all")
    assert online(one) == NAMES

    one.type("crm --force cluster stop --all")
    one.type("crm cluster restart --all")
    wait_until("both are online", lambda: online(two) == NAMES, JOIN_S)
