"""`crm` logs in to other nodes as the users that crmsh has recorded, and then uses sudo."""

from __future__ import annotations

import os

import pytest

from standfast.shell.hosts import other_nodes
from standfast.shell.hosts.ssh_logins import SshLogin, find_login


@pytest.mark.parametrize(
    ("node", "setting", "login"),
    [
        ("n2", "", SshLogin("n2")),
        ("bob@n2", "", SshLogin("n2", "bob")),
        ("n2", "alice@n1, bob@n2.example.test", SshLogin("n2", "bob", "alice")),
        ("n3", "alice@n1, bob@n2", SshLogin("n3", "alice", "alice")),
        ("n2", "root@n1, root@n2", SshLogin("n2", "root")),
        ("10.0.0.2", "bob@10.0.0.3", SshLogin("10.0.0.2")),
    ],
)
def test_login_comes_from_the_typed_host_or_from_crm_conf(node: str, setting: str, login: SshLogin) -> None:
    assert find_login(node, setting, "n1.example.test", may_switch_user=True) == login


@pytest.mark.parametrize(("node", "local_user"), [("bob@n2", "alice"), ("root@n2", ""), ("n2", "")])
def test_keys_of_the_user_who_called_sudo_serve_only_for_a_typed_user(node: str, local_user: str) -> None:
    assert find_login(node, "", "n1", may_switch_user=True, sudo_user="alice").local_user == local_user


def test_only_a_user_other_than_root_needs_sudo() -> None:
    assert SshLogin("n2", "root").argv("a && b")[-2:] == ("root@n2", "a && b")
    argv = SshLogin("n2", "bob", "alice").argv("a && b")
    assert (argv[:5], argv[-2:]) == (("runuser", "-u", "alice", "--", "ssh"), ("bob@n2", "sudo -n sh -c 'a && b'"))


def test_file_that_is_copied_through_sudo_keeps_its_content_and_mode(tmp_path, monkeypatch) -> None:
    file = tmp_path / "a key"
    file.write_bytes(b"\0secret")
    file.chmod(0o440)
    for name, script in (("ssh", f'mv "{file}" "{file}.sent"; shift 6; exec sh -c "$1"'), ("sudo", 'shift; exec "$@"')):
        (tmp_path / name).write_text(f"#!/bin/sh\n{script}\n")
        (tmp_path / name).chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    assert [done.code for done in other_nodes.copy_file_to_nodes(["bob@n2"], str(file))] == [0]
    assert (file.read_bytes(), file.stat().st_mode & 0o777) == (b"\0secret", 0o440)


def test_neither_ssh_nor_sudo_may_ask_for_a_password() -> None:
    *words, remote_command = SshLogin("n2", "bob").argv("true")
    assert "-o BatchMode=yes" in " ".join(words)
    assert remote_command.startswith("sudo -n ")


def test_without_ssh_the_other_nodes_are_unreachable_and_this_one_still_runs_the_command(tmp_path, monkeypatch) -> None:
    """The package only recommends ssh, and commands such as `crm cluster init sbd` can be typed on each host instead."""
    (tmp_path / "sh").symlink_to("/bin/sh")
    monkeypatch.setenv("PATH", str(tmp_path))
    here, there = other_nodes.run_command_on_nodes(["n1", "n2"], "n1", "echo done")
    assert (here.code, here.out) == (0, b"done\n")
    assert (there.code, there.err) == (255, "ssh is not installed here (apt-get install openssh-client)")
