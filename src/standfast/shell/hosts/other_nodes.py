"""Runs commands and copies files on other nodes over ssh, and replaces corosync.conf on all members atomically.

ssh uses the keys and host names of the user who runs `crm`, unless ssh_logins.py names another. It never asks for a
password, and a slow node does not delay the others. If ssh fails, a few fixed errands take the cluster's own channel instead.
"""

from __future__ import annotations

import difflib
import hashlib
import os
import shlex
import socket
import stat
import subprocess
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import TYPE_CHECKING, NamedTuple

from standfast.base.exit_codes import EXIT_IO, EXIT_TIMEOUT
from standfast.base.report import Refused, Report, Severity, error
from standfast.base.unknown_names import no_such_node
from standfast.client.daemon_connection import Connection
from standfast.shell.command_context import CommandContext
from standfast.shell.hosts.ssh_logins import SSH_OPTIONS, SshLogin, find_login
from standfast.shell.preferences import Preferences
from standfast.shell.running_cluster import RunningCluster

if TYPE_CHECKING:
    from standfast.files.messages import Errand

NODE_COMMAND_TIMEOUT_S = 600
PARALLEL_NODES_MAX = 16
SSH_UNREACHABLE_CODE = 255
"""The exit code of ssh if it could not run the command (ssh(1), EXIT STATUS)."""

_CONFIG_CHANGE_CODES_TO_PRINT = ("config.reloaded", "config.restart-needed", "config.not-written")


class NodeResult(NamedTuple):
    """The exit code and output of a command that ran on one node."""

    node: str
    code: int
    out: bytes
    err: str


def selected_nodes_and_local_name(
    cluster: RunningCluster, names: Sequence[str], *, without_local: bool = False
) -> tuple[tuple[str, ...], str]:
    """Return the named nodes (all nodes if none are named) and this host's node name. Raise Refused for an unknown node."""
    status = cluster.status()
    local = str(status["local_node"])
    known = [str(node["name"]) for node in status["situation"]["nodes"] if node["kind"] == "member"]
    for name in names:
        if name not in known:
            raise no_such_node("shell.no-node", name, known)
    found = tuple(names) or tuple(known)
    return tuple(name for name in found if not (without_local and name == local)), local


def run_command_on_nodes(nodes: Sequence[str], local_node: str, command: str, typed: bytes = b"") -> list[NodeResult]:
    """Run a shell command on all `nodes` in parallel, over ssh except on this host. `typed` is the command's standard input."""
    return _run_on_nodes_in_parallel(
        nodes,
        lambda node: _run_process_for_node(
            node, ("sh", "-c", command) if node == local_node else _login(node).argv(command), typed
        ),
    )


def run_or_send_errand(
    cluster: RunningCluster, nodes: Sequence[str], local_node: str, command: str, errand: Callable[[], Errand]
) -> list[NodeResult]:
    """Run `command` on the nodes. Those that ssh cannot reach get the equivalent errand through the cluster."""
    return _with_errand_where_ssh_failed(cluster, run_command_on_nodes(nodes, local_node, command), errand)


def _with_errand_where_ssh_failed(
    cluster: RunningCluster, results: Sequence[NodeResult], errand: Callable[[], Errand]
) -> list[NodeResult]:
    unreached = [done.node for done in results if done.code == SSH_UNREACHABLE_CODE]
    if not unreached:
        return list(results)
    from standfast.shell.hosts.without_ssh import send_errand  # TLS is slow to import.

    answers = send_errand(cluster, unreached, errand)

    def with_answer(done: NodeResult) -> NodeResult:
        answer = answers.get(done.node)
        if answer is None:
            return done
        if answer.exit_code is None:
            return done._replace(err=f"{done.err}; nor through the cluster: {answer.error}")
        return NodeResult(done.node, answer.exit_code, answer.output, answer.error)

    return [with_answer(done) for done in results]


def read_file_on_nodes(cluster: RunningCluster, nodes: Sequence[str], local_node: str, path: str) -> list[NodeResult]:
    from standfast.files.messages import ReadFile

    return run_or_send_errand(cluster, nodes, local_node, f"cat {shlex.quote(path)}", lambda: ReadFile(path))


def copy_file_to_nodes(nodes: Sequence[str], path: str) -> list[NodeResult]:
    """Copy a local file to the same path on each of the nodes."""
    return _run_on_nodes_in_parallel(nodes, lambda node: _copy_file_to_node(node, path))


def _copy_file_to_node(node: str, path: str) -> NodeResult:
    login = _login(node)
    if login == SshLogin(node):
        done = _run_process_for_node(node, ("scp", "-p", "-q", *SSH_OPTIONS, "--", path, f"{node}:{path}"))
        # Before OpenSSH 9, scp has the same exit code for a lost connection as for a file that it cannot write.
        return done._replace(code=SSH_UNREACHABLE_CODE) if done.code and "lost connection" in done.err else done
    # scp would read and write the file as the two users, who may do neither.
    try:
        with open(path, "rb") as file:
            mode, content = stat.S_IMODE(os.fstat(file.fileno()).st_mode), file.read()
    except OSError as fault:
        return NodeResult(node, EXIT_IO, b"", f"{path}: {fault.strerror}")
    command = f"umask 077 && cat > {shlex.quote(path)} && chmod {mode:o} {shlex.quote(path)}"
    return _run_process_for_node(node, login.argv(command), content)


def _login(node: str) -> SshLogin:
    preferences = Preferences()
    may_switch_user = os.geteuid() == 0 and not preferences.is_enabled("no-generating-ssh-key")
    sudo_user = os.environ.get("SUDO_USER", "")
    return find_login(node, preferences.get("hosts"), socket.gethostname(), may_switch_user=may_switch_user, sudo_user=sudo_user)


def _run_on_nodes_in_parallel(nodes: Sequence[str], run_on_node: Callable[[str], NodeResult]) -> list[NodeResult]:
    with ThreadPoolExecutor(PARALLEL_NODES_MAX) as pool:
        return list(pool.map(run_on_node, nodes))


def _run_process_for_node(node: str, argv: Sequence[str], stdin: bytes = b"") -> NodeResult:
    try:
        done = subprocess.run(argv, check=False, capture_output=True, input=stdin, timeout=NODE_COMMAND_TIMEOUT_S)
    except FileNotFoundError:
        return NodeResult(node, SSH_UNREACHABLE_CODE, b"", f"{argv[0]} is not installed here (apt-get install openssh-client)")
    except subprocess.TimeoutExpired:
        return NodeResult(node, EXIT_TIMEOUT, b"", f"it took longer than {NODE_COMMAND_TIMEOUT_S} s")
    return NodeResult(node, done.returncode, done.stdout, done.stderr.decode(errors="replace").strip())


def copy_file(session: CommandContext, path: str, node_names: Sequence[str]) -> bool:
    if not os.path.isfile(path):
        raise Refused(error("shell.file", f"there is no file {path} here"))
    nodes, _ = selected_nodes_and_local_name(session.cluster, node_names, without_local=True)
    path = os.path.abspath(path)

    def errand() -> Errand:
        from standfast.shell.hosts.without_ssh import errand_to_copy

        return errand_to_copy(path)

    return print_node_results(session, _with_errand_where_ssh_failed(session.cluster, copy_file_to_nodes(nodes, path), errand))


def print_file_differences(session: CommandContext, path: str, words: Sequence[str]) -> bool:
    """Print how a file on the other nodes differs from this host's copy. With --checksum, print each copy's SHA-256."""
    names = [word for word in words if word != "--checksum"]
    nodes, local = selected_nodes_and_local_name(session.cluster, names)
    found = read_file_on_nodes(session.cluster, (*nodes, *([local] if local and local not in nodes else [])), local, path)
    files = {done.node: done.out for done in sorted(found, key=lambda done: done.node != local) if not done.code}
    compare_file_copies(session, path, files, wants_checksum=len(names) < len(words))
    return print_node_results(session, [done for done in found if done.code])


def compare_file_copies(session: CommandContext, path: str, files: Mapping[str, bytes], *, wants_checksum: bool) -> None:
    """Print a diff of each node's copy of a file against the first node's copy, or the SHA-256 of each copy."""
    if wants_checksum:
        for node, data in files.items():
            session.output.write(f"{node:<20} {hashlib.sha256(data).hexdigest()}")
        return
    texts = {node: data.decode(errors="replace").splitlines(keepends=True) for node, data in files.items()}
    first = next(iter(texts), "")
    is_same = True
    for node, text in texts.items():
        lines = list(difflib.unified_diff(texts[first], text, f"{first}:{path}", f"{node}:{path}"))
        is_same = is_same and not lines
        session.output.write("".join(line if line.endswith("\n") else line + "\n" for line in lines))
    if is_same and len(texts) > 1:
        session.output.info(f"{path} is the same on {', '.join(texts)}")


def print_node_results(session: CommandContext, results: Sequence[NodeResult]) -> bool:
    """Print each node's command output or error under the node's name. Return False if the command failed on any node."""
    for done in results:
        if done.code == SSH_UNREACHABLE_CODE:
            session.output.say(error("shell.node-failed", f"{done.node} cannot be reached by ssh", done.err))
        elif done.code:
            session.output.say(error("shell.node-failed", f"{done.node}: {done.err or 'failed'}", f"exit code {done.code}"))
        else:
            session.output.write(f"OK: [{done.node}]\n{done.out.decode(errors='replace')}")
    return not any(done.code for done in results)


def replace_corosync_conf_on_members(session: CommandContext, text: str, confirm_s: int = 0) -> None:
    """Replace corosync.conf with `text` on all members. If any member rejects it, raise Refused and change nothing.

    With `confirm_s`, the change is rolled back unless it is confirmed within that many seconds.
    """
    with Connection("engine") as engine:
        answer = engine.call("engine.change", text=text, confirm_s=confirm_s)
    for fields in answer.get("reports", ()):
        if fields["code"] in _CONFIG_CHANGE_CODES_TO_PRINT:
            severity = Severity(fields["severity"])
            session.output.say(Report(fields["code"], severity, fields["what"], fields["why"], fields["remedy"]))
    if confirm_s:
        session.output.write(f"Type `crm corosync confirm` within {confirm_s} s, or the previous file is restored.")


def diff_corosync_conf_on_members(session: CommandContext, path: str, text: str, words: Sequence[str]) -> bool:
    """Print how the other members' corosync.conf differs from this host's `text`. With --checksum, print each SHA-256."""
    names = [word for word in words if word != "--checksum"]
    chosen, local = selected_nodes_and_local_name(session.cluster, names, without_local=True)
    ids = {str(node["id"]): str(node["name"]) for node in session.cluster.status()["situation"]["nodes"]}
    with Connection("engine") as engine:
        answers = {ids.get(str(each["node"]), ""): each for each in engine.call("engine.files")["files"]}
    found, is_whole = {local: text.encode()}, True
    for name in chosen:
        answer = answers.get(name, {"text": "", "fault": "it is offline, and gets the current file when it is back"})
        if answer["fault"]:
            session.output.say(error("config.not-compared", f"{name} is not compared", answer["fault"]))
            is_whole = False
        else:
            found[name] = answer["text"].encode()
    compare_file_copies(session, path, found, wants_checksum=len(names) < len(words))
    return is_whole


def is_engine_running() -> bool:
    """Return True if this host's engine accepts connections."""
    try:
        Connection("engine").close()
    except Refused:
        return False
    return True
