"""Does the network and file I/O on a cluster member while a new host joins the cluster with a join token.

The `JoinServer` in the package joining/ decides who may join, and this module carries out its decisions. All members together
decide whether the nodelist changes. This module also manages the files of the cluster key, which a joining host receives.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import socket
import time
from collections.abc import Callable, Iterable
from ipaddress import ip_interface
from pathlib import Path

from standfast.base import failover_addresses as failover
from standfast.base.api_message import ApiMessage
from standfast.base.report import LogReport, Refused, Report, error, notice
from standfast.client.daemon_connection import Connection
from standfast.client.local_files import RUN_DIR
from standfast.config.authkey_check import KEY_BYTES_DEFAULT
from standfast.config.cluster_config import decode_corosync_conf
from standfast.config.corosync_conf_edit import with_node_added, with_replaced_node
from standfast.engine.embedded.links.encryption import AuthKey, KeyRing
from standfast.host.atomic_file import install_file, write_file
from standfast.host.secret_files import load_cluster_key
from standfast.joining.join_exchange import (
    AdmissionFinished,
    AdmitHost,
    JoinDatagramReceived,
    JoinInput,
    JoinServer,
    SaveJoinTokens,
    SendJoinDatagram,
)
from standfast.joining.join_messages import JoinPackage
from standfast.joining.join_token import DEFAULT_TOKEN_TTL_S, NEW_TOKEN_REMEDY, Address, Invitations
from standfast.runtime.api_server import Caller, failure, success
from standfast.runtime.engine.corosync_conf_reload import BackgroundTasks, CorosyncConfFile, ReloadOutcome
from standfast.runtime.engine.list_failover_addresses import failover_addresses_in_xml
from standfast.runtime.engine.state_files import StateFiles
from standfast.runtime.journal_file import read_file

FILE = "invitations"
INVITATIONS_FILE_BYTES_MAX = 1 << 20
MANAGER_ANSWER_TIMEOUT_S = 8.0
ADMITTED_HOST_START_TIMEOUT_S = 30.0
"""How long the next admission waits until the last admitted host is a member. The nodelist cannot change while it is absent."""


class JoinServerIo:
    """Does the network and file I/O for a `JoinServer`, the state machine that admits new hosts to the cluster.

    Invariant: a secret leaves this host only in a datagram that the `JoinServer` has asked to send.
    """

    def __init__(
        self,
        files: StateFiles,
        source: CorosyncConfFile,
        keys: AuthkeyFiles | None,
        addresses: Callable[[], tuple[Address, ...]],
        on_report: Callable[[Report], None],
        run_dir: Path = Path(RUN_DIR),
    ) -> None:
        """Prepare to admit new hosts to the cluster.

        `files` stores the join invitations, and `addresses` returns this node's listening addresses. `keys` is None if the
        cluster key is stored in corosync.conf. The manager's socket is in `run_dir`.
        """
        self._files = files
        self._run_dir = run_dir
        self._source = source
        self._keys = keys
        self._addresses = addresses
        self._log = on_report
        self._server = JoinServer(self._read_invitations(), os.urandom)
        self._socket: socket.socket | None = None
        self._tasks = BackgroundTasks()
        self._last_admitted = ""
        self._last_admitted_due_s = 0.0
        self.change: Callable[[str, Callable[[ReloadOutcome], None]], None]
        """A callback that asks all members to replace corosync.conf with a new text. `EngineProcessRunner` sets it."""
        self.running: Callable[[], tuple[str, ...]] = tuple
        """A callback that returns the names of the nodes that are currently cluster members."""
        self.level: Callable[[], int] = int
        """A callback that returns the cluster's protocol level. The members would refuse a host that does not support it."""

    def _read_invitations(self) -> Invitations:
        """Load the stored invitations, which describe the join tokens that this node has issued.

        If the file is unreadable, log that and return no invitations. Tokens are short-lived, so losing them is better than a
        node that cannot start.
        """
        try:
            return Invitations(read_file(self._files.folder / FILE, INVITATIONS_FILE_BYTES_MAX))
        except Refused as refused:
            for report in refused.reports:
                self._log(report)
            return Invitations(None)

    def issue_join_token(self, caller: Caller, request: ApiMessage) -> ApiMessage:
        """Handle a request for a join token that admits `count` hosts and is valid for `ttl_s` seconds."""
        if caller.uid != 0:
            return failure(request, error("engine.not-root", "only root may let others join", "", "use sudo"), exit_code=4)
        ttl_s, count = request.get("ttl_s", DEFAULT_TOKEN_TTL_S), request.get("count", 1)
        if not isinstance(ttl_s, int) or not isinstance(count, int):
            return failure(request, error("join.limits", "a token's lifetime and count must be numbers"))
        is_witness = request.get("witness") is True
        addresses = self._addresses()[:1] if is_witness else self._addresses()  # A witness uses only the first link.
        token, stored = self._server.invite(_now_s(), addresses, ttl_s, count, is_witness=is_witness)
        self._files.store(FILE, stored)
        return success(request, token=token.text(), ttl_s=ttl_s, count=count, witness=is_witness)

    def on_datagram(self, sock: socket.socket, source: Address, data: bytes) -> None:
        """Handle a datagram from a host that wants to join."""
        self._socket = sock
        self._step_join_server(JoinDatagramReceived(source, data))

    def _step_join_server(self, event: JoinInput) -> None:
        for effect in self._server.step(time.monotonic_ns() // 1000, _now_s(), event):
            match effect:
                case SendJoinDatagram(address, data):
                    if self._socket is not None:
                        with contextlib.suppress(OSError):  # Treat an error as packet loss. The joining host retries.
                            self._socket.sendto(data, address)
                case SaveJoinTokens(data):
                    self._files.store(FILE, data)
                case LogReport(report):
                    self._log(report)
                case AdmitHost():
                    self._tasks.start_task(self._admit_joining_host(effect))

    async def _admit_joining_host(self, admission: AdmitHost) -> None:
        """Add the joining host to the nodelist, and then send that host corosync.conf and the cluster key.

        The nodelist stays unchanged if an earlier attempt has already added the host.
        """
        name = admission.request.name
        if admission.request.is_replacing and not admission.node and name in self.running():
            why, remedy = "a host can only replace one that is gone", "stop it there first: crm cluster stop"
            self._step_join_server(
                AdmissionFinished(admission.number, None, (error("join.running", f"{name} is running", why, remedy),))
            )
            return
        while self._is_other_host_starting(name):  # noqa: ASYNC110  # `running` can only be polled.
            await asyncio.sleep(0.1)
        try:
            text, package = await asyncio.to_thread(
                self._prepare_admission, admission
            )  # Use a thread, because resolving the host names in corosync.conf can take seconds.
        except Refused as refused:
            self._step_join_server(AdmissionFinished(admission.number, None, refused.reports))
        except (OSError, ValueError) as fault:
            report = error("join.unreadable-file", f"{self._source.path} cannot be read", str(fault))
            self._step_join_server(AdmissionFinished(admission.number, None, (report,)))
        else:
            if text:
                self.change(text, lambda outcome: self._on_nodelist_changed(admission, outcome))
            else:
                self._step_join_server(package)

    def _is_other_host_starting(self, joining_name: str) -> bool:
        is_awaited = self._last_admitted not in (joining_name, *self.running())
        return is_awaited and time.monotonic() < self._last_admitted_due_s

    def _prepare_admission(self, admission: AdmitHost) -> tuple[str, AdmissionFinished]:
        """Return the text of corosync.conf with the joining host added, and the files to send to that host.

        The text is "" if the host is already listed. The files are read now, so that a read error occurs before the nodelist
        changes. Raise Refused, OSError or ValueError on failure.
        """
        request = admission.request
        if request.level < (level := self.level()):
            what, why = "this host's release is too old for the cluster", f"the cluster speaks level {level}"
            raise Refused(error("join.old-release", what, why, "install the release of the other nodes here"))
        config = self._source.load("")
        if admission.node and any(node.name == admission.node for node in config.nodelist):
            return "", self._files_for_joining_host(admission, admission.node)
        if admission.node:
            why = f"{admission.node} has been removed from the cluster since"
            raise Refused(error("join.removed", "the token has been used by this host", why, NEW_TOKEN_REMEDY))
        self._check_failover_addresses(admission)
        text = decode_corosync_conf(self._source.path.read_bytes())
        edit = with_replaced_node if request.is_replacing else with_node_added
        after = edit(
            text,
            config,
            request.name,
            admission.address,
            request.addresses,
            is_witness=admission.is_witness,
            source_by_address=request.source_by_address,
        )
        return "" if after == text else after, self._files_for_joining_host(admission, request.name)

    def _check_failover_addresses(self, admission: AdmitHost) -> None:
        """Raise Refused if a failover IP does not fit the joining host's own addresses, or if the manager hangs."""
        try:
            with Connection("manager", str(self._run_dir), MANAGER_ANSWER_TIMEOUT_S) as manager:
                xml = manager.call("cib.query", scope="resources")["xml"]
        except Refused as refused:
            if refused.reports[0].code == "client.not-running":
                return  # An engine may run without a manager. The keeper never takes a host's own address in any case.
            what = "the member cannot check the new host's addresses, because its manager does not answer"
            raise Refused(error("join.no-manager", what, refused.reports[0].what, "crm status there; then join again")) from None
        configured, request = failover_addresses_in_xml(xml), admission.request
        own = (admission.address, *request.addresses, *request.all_addresses)
        failover.refuse_host_with_failover_address(configured, request.name, own)
        if admission.is_witness:
            return  # A witness never holds a failover IP.
        networks = tuple(map(ip_interface, request.addresses))
        failover.refuse_host_that_reserves_failover_address(configured, request.name, networks)
        if request.questions_prefixes and (doubt := failover.worst_prefix_warning(configured, networks)):
            raise Refused(doubt)

    def _on_nodelist_changed(self, admission: AdmitHost, outcome: ReloadOutcome) -> None:
        if not outcome.is_applied:
            self._step_join_server(AdmissionFinished(admission.number, None, outcome.reports))
            return
        self._last_admitted = admission.request.name
        self._last_admitted_due_s = time.monotonic() + ADMITTED_HOST_START_TIMEOUT_S
        try:
            self._step_join_server(self._files_for_joining_host(admission, admission.request.name))
        except (Refused, OSError) as fault:
            report = error("join.failed", "the cluster has the new node, but its files cannot be read", str(fault), "join again")
            self._step_join_server(AdmissionFinished(admission.number, None, (report,)))

    def _files_for_joining_host(self, admission: AdmitHost, node: str) -> AdmissionFinished:
        key = b""
        if self._keys is not None:
            if self._keys.next.exists():
                remedy = "finish that first: crm cluster rotate-key"
                raise Refused(error("join.key-changes", "the cluster's key is being changed", "", remedy))
            key = self._keys.load_key_ring().send.secret_bytes()
        return AdmissionFinished(admission.number, JoinPackage(node, decode_corosync_conf(self._source.path.read_bytes()), key))


def archive_files_of_removed_node(files: Iterable[Path]) -> Report:
    """Rename a removed node's files to *.removed, so that it does not rejoin by itself but can join a cluster again later."""
    moved = []
    for path in files:
        with contextlib.suppress(OSError):
            moved.append(str(path.rename(path.with_name(path.name + ".removed"))))
    remedy = "crm cluster join adds this host to a cluster again"
    return notice("engine.put-aside", f"this node was removed; files kept: {', '.join(moved)}", "", remedy)


def _now_s() -> int:
    return int(time.time())


class AuthkeyFiles:
    """The cluster key on disk: `authkey` (totem.keyfile) and, during a key rotation, `authkey.next` beside it.

    A crash at any point leaves a state that the next start accepts: only the old key, both keys, or only the new key.
    """

    def __init__(self, path: Path) -> None:
        self.path = path
        self.next = path.with_name(path.name + ".next")

    def load_key_ring(self) -> KeyRing:
        """Load the key ring from the files. Raise Refused if a key file cannot be trusted."""
        key = AuthKey(load_cluster_key(self.path))
        return KeyRing(key, AuthKey(load_cluster_key(self.next)), is_moving=True) if self.next.exists() else KeyRing(key)

    def begin_rotation(self) -> bool:
        """Create the next key, unless it was already copied from another node. Return True if it was created. Raises Refused."""
        if self.next.exists():
            return False
        try:
            write_file(self.next, os.urandom(KEY_BYTES_DEFAULT), 0o400)
        except OSError as fault:
            raise Refused(_report_for_failed_write(self.next, fault)) from None
        return True

    def finish_rotation(self) -> None:
        """Replace the current key with the next key. Raises Refused."""
        load_cluster_key(self.next)
        try:
            install_file(self.next, self.path)
        except OSError as fault:
            raise Refused(_report_for_failed_write(self.path, fault)) from None


def _report_for_failed_write(path: Path, fault: OSError) -> Report:
    return error("authkey.not-written", f"cannot write {path}", fault.strerror or str(fault), "free space or repair the disk")
