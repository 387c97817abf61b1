"""The first process of the image. It becomes the node, while a child writes the node's files and applies the declaration."""

from __future__ import annotations

import contextlib
import os
import shutil
import signal
import stat
import sys
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import TYPE_CHECKING

from standfast.base.exit_codes import EXIT_CONFIG, EXIT_ERROR, EXIT_USAGE
from standfast.base.report import Refused, error
from standfast.client.daemon_connection import Connection, engine_sees_another_member
from standfast.client.local_files import CONFIG_FILE, RUN_DIR

if TYPE_CHECKING:
    from standfast.shell.shell_output import Output
    from standfast.tools.container.declaration import Declaration

DEFAULT_KEY_FILE = "/run/secrets/authkey"
DEFAULT_CRM_FILE = "/etc/standfast/cluster.crm"
PACEMAKER_STATE_DIR = "/var/lib/pacemaker"
"""The folder of the secrets and of the CIB's copy. The image links it into the volume, which may be empty."""
HEALTH_TIMEOUT_S = 5.0
_STOP_SIGNALS = (signal.SIGTERM, signal.SIGINT)

HELP = f"""\
usage: standfast container [--health]

Runs a node of the cluster that these variables declare. Give every host the same ones.

  STANDFAST_NODES      all nodes, as [NAME=]ADDRESS[+ADDRESS] with commas between them
  STANDFAST_WITNESS    a further host, which votes and runs nothing
  STANDFAST_VIP        the failover IP, as ADDRESS/PREFIX
  STANDFAST_CHECK      a URL, HOST:PORT or a command; the address follows a host where it passes
  STANDFAST_OPTION     any other --option of `crm cluster init --help`, such as STANDFAST_NAME or STANDFAST_STRICT=true
  STANDFAST_CRM_FILE   a crm text with everything else (default {DEFAULT_CRM_FILE}, if it exists)
  STANDFAST_KEY_FILE   the cluster's key (default {DEFAULT_KEY_FILE})
  STANDFAST_ALLOW_DELETIONS
                       true lets the declaration delete resources and constraints
  STANDFAST_FORCE      true lets the declaration delete every running resource

Or, in place of all these:

  STANDFAST_TOKEN      a token of `crm cluster invite --witness`, with which an empty volume joins an existing cluster

A secret parameter, such as ha-vip's api_token for a provider, is read from /run/secrets/RESOURCE.PARAMETER.

  --health             exit with 0 if the running node has joined the cluster, otherwise with 1
"""


def main(argv: Sequence[str]) -> int:
    if not argv:
        return _run_node()
    if list(argv) == ["--health"]:
        return _check_health()
    sys.stdout.write(HELP)
    return 0 if argv[0] in ("-h", "--help") else EXIT_USAGE


def _check_health() -> int:
    """Print this node's state, and return the exit code for the container's health check.

    Faults on other nodes are ignored. The runtime may restart an unhealthy container, which would not fix them.
    """
    try:
        with Connection("manager", timeout_s=HEALTH_TIMEOUT_S) as manager:
            state = manager.call("status")["local_state"]
    except Refused as refused:
        state = _witness_state() if refused.reports[0].code == "client.witness" else refused.reports[0].what
    print(state)
    return 0 if state == "active" else EXIT_ERROR


def _witness_state() -> str:
    return "active" if engine_sees_another_member() else "this witness hears no node"


def _run_node() -> int:
    # Hold back a stop signal until `standfast node` can act on it. The first process of a container would lose it otherwise.
    signal.pthread_sigmask(signal.SIG_BLOCK, _STOP_SIGNALS)
    os.dup2(sys.stdout.fileno(), sys.stderr.fileno())
    reader, writer = os.pipe()
    child = os.fork()
    os.close(writer if child else reader)
    return _become_node(child, reader) if child else _declare_node(writer)


def _become_node(child: int, pipe: int) -> int:
    """Run `standfast node` once the child says that the files are written. Until then, load what every node needs."""
    import standfast.startup.engine
    import standfast.startup.main  # noqa: F401
    from standfast.tools.standfast import main as run_command

    are_files_written = bool(os.read(pipe, 1))
    os.close(pipe)
    if not are_files_written:
        return max(os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]), EXIT_ERROR)
    return run_command(["node"])


def _declare_node(pipe: int) -> int:
    """Write the node's files, say so on `pipe`, and apply the declaration. The shell's modules end with this process."""
    from standfast.shell.command_context import CommandContext
    from standfast.shell.hosts.node_services import is_this_host_a_witness
    from standfast.shell.shell_output import Output
    from standfast.tools.container.variables import TOKEN_VARIABLE, unknown_variable_errors, value_of

    output = Output(is_interactive=False)
    output.print_reports(unknown_variable_errors(os.environ))
    try:
        if token := value_of(os.environ, TOKEN_VARIABLE):
            declaration = None
            _join_by_invitation(output, token)
        else:
            declaration = _read_declaration()
            _write_node_files(declaration.corosync_conf(), _read_key(), is_in_doubt=bool(declaration.doubts))
    except Refused as refused:
        output.print_reports(refused.reports)
        return EXIT_CONFIG

    os.write(pipe, b".")
    if declaration is None or is_this_host_a_witness():
        return 0
    from standfast.runtime.supervisor import die_with_parent, set_process_name

    die_with_parent(signal.SIGTERM)
    set_process_name("declaration")
    signal.signal(signal.SIGINT, signal.SIG_DFL)
    signal.pthread_sigmask(signal.SIG_UNBLOCK, _STOP_SIGNALS)
    from standfast.tools.container.reconcile import reconcile_until_established

    return 0 if reconcile_until_established(CommandContext(output), declaration) else EXIT_ERROR


def _read_declaration() -> Declaration:
    from standfast.base.text_input import decode_text_file
    from standfast.shell.command_files import read_file
    from standfast.tools.container.declaration import empty_crm_file_error, parse_declaration
    from standfast.tools.container.variables import CRM_FILE_VARIABLE, value_of

    file = value_of(os.environ, CRM_FILE_VARIABLE) or (DEFAULT_CRM_FILE if os.path.exists(DEFAULT_CRM_FILE) else "")
    text = decode_text_file(read_file(file), file) if file else ""
    if file and not text:
        raise empty_crm_file_error(file)
    return parse_declaration(os.environ, text, file, _read_secret)


def _read_secret(file: str) -> str:
    """Return the content of a mounted file without its final newline, or "" if it is not mounted."""
    from standfast.shell.command_files import read_file

    return os.fsdecode(read_file(file)).removesuffix("\n").removesuffix("\r") if os.path.isfile(file) else ""


def _read_key() -> bytes:
    """Return the mounted key. Its mode and owner do not count, because the runtime chooses them and the node uses a copy."""
    from standfast.config.authkey_check import KEY_BYTES_DEFAULT, KEY_BYTES_MAX, check_authkey
    from standfast.tools.container.variables import KEY_FILE_VARIABLE, value_of

    file = value_of(os.environ, KEY_FILE_VARIABLE) or DEFAULT_KEY_FILE
    remedy = (
        f"make one with (umask 077; head -c {KEY_BYTES_DEFAULT} /dev/urandom > key), copy it to every host,"
        f' and mount it with -v "$PWD/key:{file}:ro"'
    )
    try:
        with open(file, "rb") as source:
            return check_authkey(source.read(KEY_BYTES_MAX + 1), stat.S_IFREG | 0o400, 0, 0, file)
    except OSError as fault:
        is_folder = isinstance(fault, IsADirectoryError)
        why = "it is a folder, which Docker creates on the host if the file is missing there" if is_folder else fault.strerror
        raise Refused(error("authkey.missing", f"there is no key in {file}", why or "", remedy)) from None
    except Refused as refused:
        raise Refused(*(report._replace(remedy=remedy) for report in refused.reports)) from None


@contextlib.contextmanager
def _preparing_first_start() -> Iterator[None]:
    """Empty RUN_DIR before the `with` block writes the node's files. Raise Refused if a node runs here, or a write fails."""
    from standfast.host.node_lock import is_node_running
    from standfast.shell.hosts.node_services import has_systemd
    from standfast.shell.shell_output import unwritable_file_error

    if has_systemd() or is_node_running(Path(RUN_DIR)):
        why = "it would overwrite the key and corosync.conf of the node that runs here, or that systemd starts"
        raise Refused(error("container.not-first", "standfast container is only for the start of a container", why))
    # A restarted container finds its old /run, even after a reboot. The daemons would take that for a restart of their own.
    shutil.rmtree(RUN_DIR, ignore_errors=True)
    try:
        Path(PACEMAKER_STATE_DIR).resolve().mkdir(parents=True, exist_ok=True)
        yield
    except OSError as fault:
        raise unwritable_file_error(fault.filename, fault, "run it as root, with a writable volume and /run") from fault


def _join_by_invitation(output: Output, token: str) -> None:
    from standfast.tools.container.invitation import join_unless_member

    with _preparing_first_start():
        join_unless_member(output, token)


def _write_node_files(declared_conf: str, key: bytes, *, is_in_doubt: bool) -> None:
    """Write the key and corosync.conf. A member may start with variables that are in doubt, but they make no new node."""
    from standfast.config.cluster_config import DEFAULT_AUTHKEY_PATH
    from standfast.host.atomic_file import write_file

    files = [(DEFAULT_AUTHKEY_PATH, key, 0o400)]
    if not _can_join_with_stored_conf(declared_conf):
        if is_in_doubt:
            raise Refused(error("container.variable", "the node was not started", "the errors above", "correct the variables"))
        files.append((CONFIG_FILE, declared_conf.encode(), 0o644))
    with _preparing_first_start():
        for name, data, mode in files:
            path = Path(name).resolve()
            path.parent.mkdir(parents=True, exist_ok=True)
            write_file(path, data, mode)


def _can_join_with_stored_conf(declared_conf: str) -> bool:
    """Return True if the volume's corosync.conf has the declared cluster name and the declared entry for this host.

    That file is the one that the other nodes have too. They could not agree on quorum with a node that lists other nodes, so
    any other difference is applied by the running cluster.
    """
    from dataclasses import replace

    from standfast.config.nodelist import all_node_addresses, local_node
    from standfast.config.parse_corosync_conf import parse_config
    from standfast.host.host_interfaces import is_local_address, local_source_address, resolve_host_name

    try:
        stored, declared = (
            parse_config(data, CONFIG_FILE, resolve_host_name, local_source_address, awaits_names=True)
            for data in (Path(CONFIG_FILE).read_bytes(), declared_conf.encode())
        )
    except (OSError, Refused):
        return False
    if stored.totem.cluster_name != declared.totem.cluster_name:
        return False
    with contextlib.suppress(Refused):  # If this host's address has not come up yet, the node waits for it.
        own = local_node(declared, filter(is_local_address, all_node_addresses(declared)), os.uname().nodename)
        return any(replace(node, position=own.position) == own for node in stored.nodelist)
    return True
