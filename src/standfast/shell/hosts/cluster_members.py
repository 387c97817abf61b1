"""Adds hosts to the cluster: `crm cluster join`, `add` and `invite`, and the setup of a new host.

Existing data is never overwritten. An interrupted command can be completed by running it again.
If the cluster manager has never run on this host, the second run repeats all steps, because there is no data to lose. If the
manager has run, only the remaining steps are done.
A marker file, UNFINISHED_SETUP_FILE, shows that a host is only half configured and not in production.

The messages that hosts exchange during a join are implemented in joining/join_exchange.py.
"""

from __future__ import annotations

import contextlib
import getpass
import ipaddress
import os
import re
import select
import shutil
import socket
import sys
import time
from collections.abc import Sequence
from functools import partial
from pathlib import Path
from typing import TextIO

from msgspec.structs import replace

from standfast.base.failover_addresses import LONGER_PREFIX_CODE, SHORTER_PREFIX_CODE
from standfast.base.quoting import quoted
from standfast.base.releases import NEWEST_PROTOCOL_LEVEL
from standfast.base.report import Refused, Report, Severity, error
from standfast.client.daemon_connection import Connection, engine_sees_another_member, engine_status
from standfast.client.local_files import CONFIG_FILE, STATE_DIR, is_disk_full
from standfast.config.cluster_config import DEFAULT_AUTHKEY_PATH, DEFAULT_FIRST_LINK_PORT
from standfast.config.corosync_conf_edit import why_no_witness_can_join
from standfast.crm_language.split_brain import OBEY_VOTE_COMMAND, split_brain_warning
from standfast.host import secret_files
from standfast.host.atomic_file import write_file
from standfast.host.sbd_host import is_watcher_running
from standfast.host.secret_ledger import SecretLedger
from standfast.host.source_address import source_address_for
from standfast.joining.join_exchange import JoinClient
from standfast.joining.join_messages import JoinPackage, JoinRequest
from standfast.joining.join_token import DEFAULT_TOKEN_TTL_S, JoinToken, parse_token
from standfast.shell.command_context import CommandContext
from standfast.shell.hosts import node_services
from standfast.shell.hosts.cluster_ports import close_cluster_ports, open_cluster_ports, open_probe_ports
from standfast.shell.hosts.node_services import NODE_SYSTEMD_UNITS, control_systemd_unit, run_systemctl
from standfast.shell.hosts.other_nodes import is_engine_running, run_command_on_nodes
from standfast.shell.hosts.own_networks import addresses_of_interface, one_address_per_network, own_addresses
from standfast.shell.hosts.pacemaker_files import restore_remote_key
from standfast.shell.hosts.ssh_logins import without_user
from standfast.shell.levels.corosync import is_two_node, read_cluster_config, require_host_in_a_cluster
from standfast.shell.shell_output import Output, unreadable_file_error, unwritable_file_error

UNFINISHED_SETUP_FILE = "setup-unfinished"
"""The name of a file that exists in STATE_DIR from the first start of the daemons until the setup command completes."""
JOURNAL_FILE = "journal"
"""The name of the cluster manager's journal file in STATE_DIR. It exists once the manager has run on this host.

runtime/manager/manager_process.py writes the file.
"""
LOG_FILE = "/var/log/corosync/corosync.log"
MEMBERSHIP_WAIT_TIMEOUT_S = 60.0
WITNESS_CONTAINER_COMMAND = (
    "docker run -d --name standfast --pull never --restart unless-stopped --network host -v standfast:/var/lib/standfast"
    " --cap-add NET_RAW -e STANDFAST_TOKEN={token} localhost/standfast"
)
_LOOPBACK_PREFIX = "127."


def refuse_if_already_in_a_cluster() -> None:
    """Raise Refused if this host already belongs to a cluster. The error lists the files that show it."""
    remedy = "crm cluster status shows it; to reset this host: crm cluster remove NODE, or stop it and move these files aside"
    found = [*_describe_running_cluster(), *_existing_cluster_files()]
    if found:
        raise Refused(error("cluster.exists", "this host already belongs to a cluster", "; ".join(found), remedy))


def refuse_if_host_cannot_be_a_node() -> None:
    """Raise Refused if this host could not store the cluster's files or start its daemons."""
    for path in (CONFIG_FILE, DEFAULT_AUTHKEY_PATH, LOG_FILE, os.path.join(STATE_DIR, JOURNAL_FILE)):
        folder = next(parent for parent in Path(path).absolute().parents if parent.exists())
        if not os.access(folder, os.W_OK):
            remedy = "this requires root: use sudo" if os.geteuid() else "is the file system read-only?"
            raise Refused(error("shell.file", f"{folder} cannot be written", "", remedy))
        if is_disk_full(str(folder)):
            raise Refused(error("shell.file", f"{folder} cannot be written", "its disk is full", f"df {quoted(str(folder))}"))
    for unit in NODE_SYSTEMD_UNITS if node_services.has_systemd() else ():
        if run_systemctl("is-enabled", unit, is_quiet=True)[1] == "masked":
            raise Refused(error("shell.no-unit", f"the unit {unit} is masked", "", f"systemctl unmask {quoted(unit)}"))
        if run_systemctl("cat", unit, is_quiet=True)[0]:
            why = "pip installs no systemd units"
            raise Refused(error("shell.no-unit", f"the unit {unit} is not installed", why, "standfast install-units"))


def has_manager_ever_run() -> bool:
    """Return True if a manager has run on this host since the cluster's files were written. Raise Refused without root."""
    try:
        os.stat(os.path.join(STATE_DIR, JOURNAL_FILE))
    except PermissionError as fault:
        raise unreadable_file_error(STATE_DIR, fault, "this requires root: use sudo") from None
    except OSError:
        return False
    return True


def is_setup_unfinished() -> bool:
    """Return True if the cluster has run on this host, but `crm cluster init` or `join` did not complete."""
    return has_manager_ever_run() and Path(STATE_DIR, UNFINISHED_SETUP_FILE).exists()


def mark_setup_finished() -> None:
    """Mark the setup of this host as complete, so that running `crm cluster init` or `join` again is refused."""
    with contextlib.suppress(OSError):
        Path(STATE_DIR, UNFINISHED_SETUP_FILE).unlink()


def _describe_running_cluster() -> list[str]:
    with contextlib.suppress(Refused), Connection("engine") as engine:
        peers = engine.call("engine.status")["status"]["peers"]
        return [f"a cluster runs here, with {', '.join(peer['name'] or str(peer['node']) for peer in peers)}"]
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as endpoint:
        try:
            endpoint.bind(("", DEFAULT_FIRST_LINK_PORT))
        except OSError as fault:
            return [f"port {DEFAULT_FIRST_LINK_PORT}/udp is in use ({fault.strerror}), perhaps by Corosync"]
    return []


def _existing_cluster_files() -> list[str]:
    """Return a phrase for each file (authkey, corosync.conf) that shows that this host already belongs to a cluster.

    Debian's default corosync.conf, which lists only 127.0.0.1, does not count.
    """
    found = [f"there is a key, {DEFAULT_AUTHKEY_PATH}"] if os.path.exists(DEFAULT_AUTHKEY_PATH) else []
    try:
        config = read_cluster_config()
    except FileNotFoundError:
        return found
    except (OSError, Refused):
        return [*found, f"there is a file {CONFIG_FILE}, which is unreadable or invalid"]
    addresses = [address for node in config.nodelist for _, address in node.addresses]
    if all(address.startswith(_LOOPBACK_PREFIX) for address in addresses):
        return found
    name = config.totem.cluster_name or "a cluster without a name"
    return [*found, f"{CONFIG_FILE} describes {name} with {', '.join(addresses)}"]


def write_config_and_start(session: CommandContext, corosync_conf: str, authkey: bytes) -> None:
    """Write corosync.conf and the authkey, start the daemons, and wait until this host is a member. Raise Refused on failure.

    This can safely be repeated after an interruption. corosync.conf is written before the authkey, so a later run can always
    tell which cluster the key belongs to.
    """
    stop_leftover_daemons()
    if has_manager_ever_run():
        _set_secrets_aside(session)
    _back_up_old_state(session)
    try:
        public = 0o644 if authkey else 0o600  # Without an authkey file, corosync.conf contains the key, so only root may read it.
        for path, data, mode in ((CONFIG_FILE, corosync_conf.encode(), public), (DEFAULT_AUTHKEY_PATH, authkey, 0o400)):
            if data:
                os.makedirs(os.path.dirname(path), exist_ok=True)
                write_file(path, data, mode, follows_link=True)
        restore_remote_key()
        os.makedirs(os.path.dirname(LOG_FILE), exist_ok=True)
        os.makedirs(STATE_DIR, mode=0o750, exist_ok=True)
        Path(STATE_DIR, UNFINISHED_SETUP_FILE).touch()
    except OSError as fault:
        raise unwritable_file_error(fault.filename, fault, "this requires root: use sudo") from fault
    open_cluster_ports(session.output)
    start_daemons_and_wait(session)


def reset_host(session: CommandContext) -> None:
    """Undo `write_config_and_start`: stop the resources and the daemons, and set the cluster's files aside.

    corosync.conf goes last, so that an interrupted reset can be repeated.
    """
    stop_leftover_daemons()
    if is_engine_running():
        remedy = "stop it where it was started, then run this again"
        raise Refused(error("cluster.running", "the cluster still runs on this host", "", remedy))
    for unit in NODE_SYSTEMD_UNITS if node_services.has_systemd() else ():
        run_systemctl("disable", unit)
    close_cluster_ports(session.output)
    _set_secrets_aside(session)
    _back_up_old_state(session)
    for path in (f"{DEFAULT_AUTHKEY_PATH}.next", DEFAULT_AUTHKEY_PATH, CONFIG_FILE):
        try:
            os.replace(path, f"{path}.removed")
        except FileNotFoundError:
            continue
        except OSError as fault:
            raise unwritable_file_error(path, fault, "this requires root: use sudo") from fault


def stop_leftover_daemons() -> None:
    """Stop any daemons left over from an interrupted setup, or from a cluster that removed this host.

    This also cancels any systemd jobs that are still waiting to start them.
    """
    if node_services.has_systemd():
        for unit in reversed(NODE_SYSTEMD_UNITS):
            run_systemctl("stop", unit)
    elif node_services.is_background_node_running():
        node_services.stop_background_node()


def start_daemons_and_wait(session: CommandContext) -> None:
    """Start any daemons that are not running, and wait until this host is a member. Raise Refused on failure."""
    _start_daemons()
    _wait_until_member(session)


def _set_secrets_aside(session: CommandContext) -> None:
    try:
        report = SecretLedger(Path(STATE_DIR), secret_files.FOLDER).set_all_aside()
    except OSError as fault:
        raise unwritable_file_error(fault.filename, fault, "this requires root: use sudo") from fault
    if report is not None:
        session.output.info(report.what)


def _back_up_old_state(session: CommandContext) -> None:
    """Move the state of a previous cluster to a backup directory, so that its CIB cannot override the new cluster's."""
    state = Path(STATE_DIR)
    if not state.is_dir() or not any(state.iterdir()):
        return
    kept = state.with_name(f"{state.name}.before-{time.strftime('%Y%m%d-%H%M%S')}")
    try:
        kept.mkdir(mode=0o700)
        for each in state.iterdir():
            shutil.move(str(each), kept / each.name)
    except OSError as fault:
        raise Refused(error("shell.file", f"{state} cannot be moved aside", fault.strerror or str(fault))) from fault
    session.output.info(f"the files of a previous cluster in {state} were moved to {kept}")


def _start_daemons() -> None:
    """Enable and start the daemons through systemd. Without systemd, start them in the background."""
    if not node_services.has_systemd():
        node_services.start_background_node()
        return
    units = node_services.systemd_units()
    for unit in set(NODE_SYSTEMD_UNITS).difference(units):  # A witness must not start its manager at boot.
        run_systemctl("disable", unit)
    for unit in units:
        for verb in ("enable", "start"):
            control_systemd_unit(verb, unit)


def _wait_until_member(session: CommandContext) -> None:
    until_s = time.monotonic() + MEMBERSHIP_WAIT_TIMEOUT_S
    while time.monotonic() < until_s:
        with contextlib.suppress(Refused):
            if is_local_node_active(session):
                return
        time.sleep(0.1)
    what = f"the files are written, but this host did not join the cluster within {MEMBERSHIP_WAIT_TIMEOUT_S:g} s"
    raise Refused(
        error("cluster.not-started", what, node_services.background_node_exit_reason(), "crm corosync log; crm cluster status")
    )


def is_local_node_active(session: CommandContext) -> bool:
    """Return True if this host has joined the cluster. Raise Refused if its manager does not answer."""
    if node_services.is_this_host_a_witness():
        return engine_sees_another_member()
    return session.cluster.status()["local_state"] == "active"


def host_name() -> str:
    return os.uname().nodename


# ---- Joining a cluster ----


HOST_ID_FILE = "/etc/corosync/host-id"
"""The file with this host's random id.

If the reply to a join request is lost and the host asks again, the cluster recognises the host by this id.
"""

JOIN_TOKEN_BYTES_MAX = 4096
DATAGRAM_BYTES_MAX = 65_535


def join_cluster(
    session: CommandContext,
    token_file: str,
    member: str = "",
    *,
    is_replacing: bool,
    is_agreed: bool = False,
    interfaces: Sequence[str] = (),
) -> bool:
    """Join a cluster using an invitation token.

    The token is fetched from `member` over ssh if that is given. Otherwise it is read from `token_file`, standard input
    or a prompt. If `is_agreed` is set, a failover IP with an unusual prefix causes only a warning.
    `interfaces` are those on which the user expects the cluster's traffic.
    """
    known = _node_addresses_if_join_interrupted()
    if not known:
        refuse_if_already_in_a_cluster()
    token = parse_token(_fetch_join_token_over_ssh(member) if member else _read_token_text(token_file))
    if known and not any(host in known for host, _ in token.addresses):
        refuse_if_already_in_a_cluster()
    if is_setup_unfinished():
        start_daemons_and_wait(session)
        return _finish_join(session)
    if known:
        stop_leftover_daemons()  # Free the cluster's UDP port, which a daemon from an earlier join attempt may still hold.
    refuse_if_host_cannot_be_a_node()
    _refuse_interfaces_without_a_link(interfaces, [address for address, _ in token.addresses])
    package = request_admission(session.output, token, is_replacing=is_replacing, is_agreed=is_agreed)
    if package is None:
        return False
    session.output.write(f"The cluster has accepted {package.node}.")
    _set_secrets_aside(session)
    try:
        write_config_and_start(session, package.corosync_conf, package.authkey)
    except Refused as refused:
        remedy = f"repair the cause and run this again, or on a member: crm cluster remove {quoted(package.node)}"
        raise Refused(*refused.reports, error("join.unfinished", f"{package.node} is listed, but offline", "", remedy)) from None
    return _finish_join(session)


def _refuse_interfaces_without_a_link(interfaces: Sequence[str], member_addresses: Sequence[str]) -> None:
    """Raise Refused if the cluster's traffic would use none of `interfaces`. The member's networks decide which it uses."""
    own = [address for interface in interfaces for address in addresses_of_interface(interface)]
    is_used = any(
        ipaddress.ip_address(member) in address.network or source_address_for(member) == str(address.ip)
        for member in member_addresses
        for address in own
    )
    if own and not is_used:
        what = f"the cluster has no link on {' or '.join(interfaces)}"
        why = f"its member has {', '.join(member_addresses)}, which this host reaches through another interface"
        raise Refused(error("join.interface", what, why, "leave -i out, or name that interface"))


def request_admission(output: Output, token: JoinToken, *, is_agreed: bool, is_replacing: bool = False) -> JoinPackage | None:
    """Ask the cluster to add this host, and return its files. Return None if the user declines after a warning."""
    networks = tuple(map(str, one_address_per_network()))
    sources = tuple((member, own) for member, _ in token.addresses if (own := source_address_for(member)))
    request = JoinRequest(
        _read_or_create_host_id(), host_name(), networks, is_replacing, 0, own_addresses(), NEWEST_PROTOCOL_LEVEL
    )
    request = replace(request, source_by_address=sources)
    try:
        return _request_join(token, replace(request, questions_prefixes=True))
    except Refused as refused:
        doubt = refused.reports[0]
        if doubt.code not in (SHORTER_PREFIX_CODE, LONGER_PREFIX_CODE):
            raise
    return _request_join(token, request) if _confirm_unusual_prefix(output, doubt, is_agreed=is_agreed) else None


def _confirm_unusual_prefix(output: Output, doubt: Report, *, is_agreed: bool) -> bool:
    """Warn of a failover IP's prefix, and return True if the join may go on.

    Without a terminal, raise Refused if the prefix would harm this host's routes. A harmless prefix does not stop a script.
    """
    output.say(doubt._replace(severity=Severity.WARNING))
    if is_agreed:
        return True
    if output.out.isatty():
        # The token has come from standard input, so the answer must come from the terminal itself.
        with contextlib.suppress(OSError), open("/dev/tty", encoding="utf-8") as terminal:
            return Output(is_interactive=True, read=partial(_read_answer, output, terminal)).ask("Join anyway")
    if doubt.code == SHORTER_PREFIX_CODE:
        raise Refused(error("join.not-agreed", "this host has not joined", "", "to join anyway: crm cluster join --yes"))
    return True


def _read_answer(output: Output, terminal: TextIO, prompt: str) -> str:
    print(prompt, end="", file=output.out, flush=True)
    return terminal.readline()


def _finish_join(session: CommandContext) -> bool:
    mark_setup_finished()
    if node_services.is_this_host_a_witness():
        session.output.write(f"{host_name()} has joined as a witness: it votes, and runs nothing.")
        return True
    open_probe_ports(session.output, session.cluster.configuration().root)
    nodes = [str(node["name"]) for node in session.cluster.status()["situation"]["nodes"] if node["online"]]
    session.output.write(f"{host_name()} has joined. Online: {', '.join(sorted(nodes))}.")
    _warn_of_split_brain(session)
    if not is_watcher_running():
        _warn_of_missing_sbd(session, host_name())
    return True


def _warn_of_missing_sbd(session: CommandContext, name: str) -> None:
    from standfast.shell.hosts.sbd_setup import missing_sbd_warning

    if missing := missing_sbd_warning(session.cluster.configuration().root, name):
        session.output.say(missing)


def _warn_of_split_brain(session: CommandContext) -> None:
    """Warn about the risk of split brain if this join has created an unprotected two-node cluster."""
    if is_two_node() and (risk := split_brain_warning(session.cluster.configuration().root, is_two_node=True)):
        session.output.say(risk)


def _node_addresses_if_join_interrupted() -> list[str]:
    """Return the addresses of the cluster's nodes if `crm cluster join` was interrupted after the cluster accepted this host.

    In any other case, return an empty list.
    """
    has_run = has_manager_ever_run() or Path(STATE_DIR, "engine").exists()  # A witness runs only the engine.
    if has_run and not Path(STATE_DIR, UNFINISHED_SETUP_FILE).exists():
        return []
    with contextlib.suppress(OSError, Refused):
        nodes = read_cluster_config().nodelist
        if host_name() in [node.name for node in nodes]:
            return [address for node in nodes for _, address in node.addresses]
    return []


def _read_token_text(file: str) -> str:
    if file and file != "-":
        try:
            with open(file, encoding="utf-8", errors="replace") as source:
                return source.read(JOIN_TOKEN_BYTES_MAX)
        except OSError as fault:
            raise unreadable_file_error(file, fault) from fault
    if sys.stdin.isatty():
        with contextlib.suppress(EOFError):
            return getpass.getpass("Token (crm cluster invite on a member prints one): ")
        return ""
    return sys.stdin.read(JOIN_TOKEN_BYTES_MAX)


def _fetch_join_token_over_ssh(member: str) -> str:
    (done,) = run_command_on_nodes((member,), "", "crm -o json cluster invite")
    # Search for the token, because root's shell startup files on the other host may print text around it.
    token = re.search(rb'"token": ?"([^"]*)"', done.out)
    if done.code or token is None:
        remedy = f"run crm cluster invite on {without_user(member)}, then run the command it prints here"
        raise Refused(error("join.ssh", f"{member} returned no token over ssh", done.err, remedy))
    return token[1].decode(errors="replace")


def _read_or_create_host_id() -> bytes:
    """Return this host's random id, creating it on first use. /etc/machine-id is unsuitable, because containers may share it."""
    try:
        with open(HOST_ID_FILE, encoding="ascii") as file:
            return bytes.fromhex(file.read(64).strip())
    except (FileNotFoundError, ValueError):
        pass
    made = os.urandom(16)
    try:
        os.makedirs(os.path.dirname(HOST_ID_FILE), exist_ok=True)
        with open(
            os.open(HOST_ID_FILE, os.O_WRONLY | os.O_CREAT | os.O_TRUNC | os.O_NOFOLLOW, 0o600), "w", encoding="ascii"
        ) as file:
            file.write(made.hex() + "\n")
    except OSError as fault:
        raise unwritable_file_error(HOST_ID_FILE, fault, "this requires root: use sudo") from fault
    return made


def _request_join(token: JoinToken, request: JoinRequest) -> JoinPackage:
    """Ask a cluster member to admit this host, and return the configuration and key that it sends. Raise Refused on failure.

    The messages use the cluster's own UDP port, which firewalls must allow anyway.
    """
    family = socket.AF_INET6 if ":" in token.addresses[0][0] else socket.AF_INET
    port = token.addresses[0][1]
    with socket.socket(family, socket.SOCK_DGRAM) as endpoint:
        try:
            endpoint.bind(("", port))
        except OSError as fault:
            what = f"port {port}/udp of this host is in use"
            raise Refused(error("join.port", what, fault.strerror or str(fault), f"ss -ulpn sport = :{port}")) from fault
        client = JoinClient(_now_us(), token, request, os.urandom)
        source, data = None, b""
        while client.package is None:
            for target, datagram in client.step(_now_us(), source, data):
                with contextlib.suppress(OSError):  # A routing or ICMP error counts as a lost packet, which is sent again later.
                    endpoint.sendto(datagram, target)
            source, data = None, b""
            if client.package is not None:
                break
            pause_s = max(0.0, (client.next_us - _now_us()) / 1e6)
            if select.select([endpoint], [], [], pause_s)[0]:
                with contextlib.suppress(OSError):
                    data, (host, source_port, *_) = endpoint.recvfrom(DATAGRAM_BYTES_MAX)
                    source = host, source_port
        return client.package


def _now_us() -> int:
    return time.monotonic_ns() // 1000


def add_hosts(session: CommandContext, hosts: Sequence[str], *, is_agreed: bool = False) -> bool:
    """Add each of `hosts` to the cluster by running `crm cluster join` on it over ssh. Return True if all have joined.

    Each host gets its own join token. The token is sent on standard input, so that `ps` cannot show it.
    """
    require_host_in_a_cluster()
    from standfast.shell.hosts.sbd_setup import contains_missing_sbd_warning

    local = host_name()
    are_in = True
    _tell_of_policy_for_third_node(session)
    for host in dict.fromkeys(hosts):
        if without_user(host) in (local, local.partition(".")[0]):
            continue
        with Connection("engine") as engine:
            token = str(engine.call("engine.invite", count=1, ttl_s=DEFAULT_TOKEN_TTL_S)["token"])
        (done,) = run_command_on_nodes((host,), "", "crm cluster join" + " --yes" * is_agreed, typed=f"{token}\n".encode())
        if done.code:
            remedy = f"crm cluster invite here, then run the command it prints on {without_user(host)}"
            session.output.say(error("cluster.not-added", f"{host} has not joined", done.err or f"exit code {done.code}", remedy))
            are_in = False
        else:
            session.output.write(f"{host} has joined.")
            _warn_of_split_brain(session)  # The joining host printed this warning too, but its output is not shown to the user.
            if contains_missing_sbd_warning(done.err):
                _warn_of_missing_sbd(session, host)
    return are_in


def issue_join_token(
    session: CommandContext, count: int = 1, ttl_s: int = DEFAULT_TOKEN_TTL_S, *, is_witness: bool = False
) -> bool:
    """Print the command with which `count` hosts can join. With `is_witness`, the one host joins as a witness."""
    require_host_in_a_cluster()
    if node_services.is_this_host_a_witness():
        why = "it does not know the failover IPs, which a new host must not have"
        raise Refused(error("join.witness", "a witness cannot invite hosts", why, "run this on a node"))
    if is_witness:
        _check_cluster_for_witness(session, count)
    else:
        _tell_of_policy_for_third_node(session)
    with Connection("engine") as engine:
        answer = engine.call("engine.invite", count=count, ttl_s=ttl_s, witness=is_witness)
    if session.options.wants_json:
        session.write_json({"token": answer["token"], "count": count, "ttl_s": ttl_s})
        return True
    hosts = "the next host" if count == 1 else f"up to {count} hosts"
    token, within = answer["token"], f"within {_format_duration(ttl_s)}"
    if is_witness:
        command = WITNESS_CONTAINER_COMMAND.format(token=quoted(token))
        session.output.write(f"\nFor a witness in a container, {within}:\n\n    {command}")
        hosts = "a witness that has Standfast installed"
    session.output.write(f"\nOn {hosts}, {within}:\n\n    crm cluster join <<< {quoted(token)}\n")
    return True


def _check_cluster_for_witness(session: CommandContext, count: int) -> None:
    """Raise Refused if the cluster cannot take a witness now. Say so if it will change no-quorum-policy."""
    if count != 1:
        raise Refused(error("join.limits", "a cluster has one witness", "", "leave --count out"))
    if obstacle := why_no_witness_can_join(read_cluster_config()):
        raise Refused(obstacle)
    status = session.cluster.status()
    for peer in engine_status()["peers"]:
        name = peer["name"] or peer["node"]
        if not peer["member"]:
            raise Refused(
                error("join.node-offline", f"{name} is offline", "every node must learn of a witness", "start it first")
            )
    if (policy := dict(status["situation"]["options"]).get("no-quorum-policy")) not in ("ignore", "freeze"):
        return
    why = f"with {policy}, a node that loses the vote keeps its services"
    if len(read_cluster_config().nodelist) == 2:
        session.output.info(f"no-quorum-policy becomes stop once the witness has joined, because {why}")
    else:
        session.output.warn(f"no-quorum-policy overrules the witness: {why}", OBEY_VOTE_COMMAND)


def _tell_of_policy_for_third_node(session: CommandContext) -> None:
    """Say so if the next node will change no-quorum-policy (controller/coordinator/new_third_vote.py)."""
    with contextlib.suppress(OSError, Refused):  # The engine can invite a host while the manager is down.
        config = read_cluster_config()
        if len(config.nodelist) != 2 or config.quorum.device is not None:
            return
        options = dict(session.cluster.status()["situation"]["options"])
        if (policy := options.get("no-quorum-policy")) in ("ignore", "freeze") and options.get("fencing-enabled") == "false":
            why = f"with {policy}, a node that loses the vote keeps its services"
            session.output.info(f"no-quorum-policy becomes stop once a third node has joined, because {why}")


def _format_duration(seconds: int) -> str:
    for size, name in ((86_400, "days"), (3600, "hours"), (60, "minutes")):
        if seconds >= 2 * size or (seconds == size):
            return f"{seconds // size} {name if seconds // size > 1 else name[:-1]}"
    return f"{seconds} s"
