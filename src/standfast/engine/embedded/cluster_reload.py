"""Atomic reload of corosync.conf on all members, and catch-up for nodes that missed a change. This module does no I/O.

    requester    broadcasts a digest of every value in its file, and optionally a text that replaces the file everywhere
    each member  validates its own file or the new text, and answers yes or describes the error or difference
    all members  apply the change when the last yes is delivered; a no, a cancellation or a view change aborts it

The messages are totally ordered, so the same message decides the outcome on all members. Members that move to the next view
together have either all delivered the last yes, or none has. A node that fails meanwhile reads its file when it restarts.

Only one node is added, removed or replaced at a time, so majorities of the old and the new nodelist always overlap. Two
partitions can therefore never both have quorum, even if the network splits while members apply the change or a node misses it.
Such a node receives the file when it returns. If less than a majority can be quorate (for example with `two_node`), or if
nodes have different votes, every configured node must take part.
"""

from __future__ import annotations

from collections.abc import Callable, Container, Iterable, Mapping, Sequence
from dataclasses import replace as replace_fields
from hashlib import sha256
from typing import Any
from zlib import crc32

from msgspec.structs import replace

from standfast.base.bounded_queue import QueueFull
from standfast.base.byte_reader import Malformed, Reader, Writer
from standfast.base.dataclass import dataclass
from standfast.base.ids import US_PER_MS, US_PER_S, NodeId
from standfast.base.quoting import quoted
from standfast.base.report import Refused, Report, error, notice, warning
from standfast.engine.embedded.engine_settings import EngineConfig
from standfast.engine.embedded.engine_status import peer_display_names
from standfast.engine.engine_contract import ViewId
from standfast.engine.engine_effects import (
    ConfFileValidated,
    NodeConfig,
    PeerFileReceived,
    ReadAndValidateConfFile,
    ReadConfFileForPeer,
    ReloadedSettings,
    ReloadEnded,
    StepOutput,
)
from standfast.engine.packet_format import (
    NO_VIEW,
    FileChange,
    FileReply,
    FileRequest,
    FileTransfer,
    FileVersion,
    FileVersionNotice,
    Incarnation,
    Record,
    write_record,
)
from standfast.engine.quorum.votequorum import VoteQuorum
from standfast.engine.quorum_settings import QuorumSettings

RELOAD_TIMEOUT_US = 5 * US_PER_S
"""How long the requester of a reload waits for all answers. Members may have to resolve host names first."""

RELOAD_CANCEL_RETRY_US = US_PER_S
SETTING_DIGESTS_MAX = 8192
SETTING_NAME_BYTES_MAX = 255
REFUSAL_REASON_BYTES_MAX = 1000
CHANGED_FILE_BYTES_MAX = 512 * 1024
"""The largest corosync.conf that a change can carry. It shares one message with the digests of the settings."""
FIRST_RELOAD_MESSAGE_TYPE = 32
"""The first of the message type numbers that are used for reloading corosync.conf. Operator commands use lower numbers.

An engine without reload support ignores these messages, so the reload times out.
"""

_ASK, _ANSWER, _DROP, _CHANGE = range(FIRST_RELOAD_MESSAGE_TYPE, FIRST_RELOAD_MESSAGE_TYPE + 4)
"""The message types of a corosync.conf reload.

`_ASK` requests a reload, `_ANSWER` accepts or refuses it, and `_DROP` cancels it. `_CHANGE` is a request that can also carry a
new file, and change the nodelist and the quorum rules.
"""

_RELOAD_FAILED_REMEDY = "no node has applied anything; fix it, then try again"


@dataclass(slots=True)
class _PendingReload:
    """The state of the corosync.conf reload in progress.

    - `text` is the new file for all members. If it is empty, each member reloads its own file.
    - `is_relisting` is True if the reload also applies the nodelist and the quorum rules.
    - `waiting` holds the members that have not yet agreed.
    - `draft` holds the new settings once this node has read and accepted them.
    """

    number: int
    asker: NodeId
    digests: tuple[tuple[str, int], ...]
    text: str
    is_relisting: bool
    confirm_s: int
    waiting: dict[NodeId, bool]
    draft: ReloadedSettings | None = None


class ConfigReloadProtocol:
    """Runs the protocol by which all members agree to reload corosync.conf.

    Invariants: at most one reload is in progress, and all members of a view see the same one. The deadline `next_us` is set
    only while a reload that this node requested is pending.
    """

    def __init__(self, local: NodeId, boot: int, names: dict[NodeId, str], broadcast: Callable[[int, bytes], None]) -> None:
        """Create the reload protocol for the node `local`.

        `names` holds the nodes' display names. The callback `broadcast` broadcasts a message in total order,
        and may raise QueueFull.
        """
        self._local = local
        self._boot = boot
        self.names = names
        self._broadcast = broadcast
        self._count = 0
        self._own_request: int | None = None
        self._pending: _PendingReload | None = None
        self.next_us: int | None = None

    # ---- the requesting node --------------------------------------------------------------------------------------

    def request(
        self, now_us: int, draft: ReloadedSettings, text: str = "", *, is_relisting: bool = False, confirm_s: int = 0
    ) -> None:
        """Ask all members to reload corosync.conf. Raise Refused if a reload is already in progress.

        If `text` is given, it replaces the file on all members. Otherwise each member reloads its own file.
        """
        if self._own_request is not None or self._pending is not None:
            raise Refused(error("reload.under-way", "another reload is in progress", "", "wait a few seconds, then try again"))
        if len(text.encode()) > CHANGED_FILE_BYTES_MAX:
            why = f"the limit is {CHANGED_FILE_BYTES_MAX // 1024} KiB"
            remedy = "copy it to every node, then run: corosync-cfgtool -R"
            raise Refused(error("reload.too-large", "corosync.conf is too large to be sent to the other nodes", why, remedy))
        number = (self._boot + self._count) & 0xFFFF_FFFF_FFFF_FFFF
        try:
            self._broadcast(
                now_us, _encode_reload_request(number, draft.digests, text if text or is_relisting else None, confirm_s)
            )
        except QueueFull as full:
            raise Refused(error("engine.congested", "too many messages are queued", str(full), "try again")) from None
        self._count += 1
        self._own_request = number
        self.next_us = now_us + RELOAD_TIMEOUT_US

    def run_timers(self, now_us: int, output: StepOutput) -> None:
        """Cancel the reload that this node requested, if the members have not all answered by the deadline.

        The last answer may still be in flight. The cancellation is therefore broadcast in total order, so that all members
        agree on which came first.
        """
        if self.next_us is None or now_us < self.next_us:
            return
        mine = self._pending
        if mine is None or mine.number != self._own_request:
            why = "the reload could not be sent to the cluster in time"
            self._end_reload(
                output, self._own_request or 0, error("reload.no-answer", "not reloaded", why, _RELOAD_FAILED_REMEDY)
            )
            return
        missing = ", ".join(self._node_name(node) for node in mine.waiting)
        self.next_us = now_us + RELOAD_CANCEL_RETRY_US
        try:
            self._broadcast(
                now_us,
                _encode_answer_or_cancellation(
                    _DROP, mine.number, f"no answer from {missing} within {RELOAD_TIMEOUT_US // US_PER_S} s"
                ),
            )
        except QueueFull:
            return  # The send queue is full, so the timer sends the cancellation of the reload again in a second.

    # ---- every member ---------------------------------------------------------------------------------------------

    def on_message(
        self,
        now_us: int,
        output: StepOutput,
        sender: NodeId,
        payload: bytes,
        members: Sequence[NodeId],
        why_not_applicable: Callable[[ReloadedSettings], str] = lambda _: "",
    ) -> ReloadedSettings | None:
        """Handle one message of the reload protocol. Return the new settings once all members have agreed, and otherwise None.

        Raise Malformed if the message is invalid.

        The callback `why_not_applicable` returns the reason why a new nodelist cannot be applied now, or "". The callback must
        give the same result on all members.
        """
        kind, number, digests, text, confirm_s = _decode_reload_message(payload)
        if kind in (_ASK, _CHANGE):
            everybody = dict.fromkeys(members, True)
            self._on_request(now_us, output, _PendingReload(number, sender, digests, text, kind == _CHANGE, confirm_s, everybody))
            return None

        opened = self._pending
        if opened is None or opened.number != number:
            return None
        if kind == _DROP:
            if sender == opened.asker:
                self._end_reload(output, number, error("reload.no-answer", "not reloaded", text, _RELOAD_FAILED_REMEDY))
            return None
        if text:
            self._end_reload(
                output,
                number,
                error("reload.refused", f"not reloaded: {self._node_name(sender)} refuses", text, _RELOAD_FAILED_REMEDY),
            )
            return None

        opened.waiting.pop(sender, None)
        if opened.waiting or opened.draft is None:
            return None

        why = why_not_applicable(opened.draft)
        if why and opened.text:
            self._end_reload(output, number, error("reload.refused", "not changed", why, _RELOAD_FAILED_REMEDY))
            return None

        is_relisted = opened.is_relisting and not why
        self._end_reload(output, number, None, is_relisted=is_relisted, obstacle=why, confirm_s=opened.confirm_s)
        draft = opened.draft
        if not is_relisted:
            draft = replace(draft, nodes=(), quorum=None)
        if opened.confirm_s:
            return replace(draft, confirm_s=opened.confirm_s)
        return draft

    def _on_request(self, now_us: int, output: StepOutput, reload: _PendingReload) -> None:
        if self._pending is not None:
            if reload.number == self._own_request:
                self._own_request = None
                self.next_us = None
                output.add_effect(
                    ReloadEnded(reload.number, is_applied=False, is_asker=True, reports=(_RELOAD_IN_PROGRESS_ERROR,))
                )
            return
        self._pending = reload
        if reload.asker == self._local and reload.number != self._own_request:
            self._broadcast_reload_answer(now_us, reload, "cancelled by the requester")
        else:
            output.add_effect(ReadAndValidateConfFile(reload.number, reload.text))

    def on_file_read(self, now_us: int, event: ConfFileValidated, refusal: str) -> None:
        """Tell all members whether this node accepts the corosync.conf that it has just read for a reload.

        `refusal` is the reason why the engine cannot apply the new settings, or "" if it can.
        """
        opened = self._pending
        if opened is None or opened.number != event.number or opened.draft is not None:
            return
        if event.draft is None:
            self._broadcast_reload_answer(now_us, opened, event.refusal or "its corosync.conf cannot be read")
            return
        found = refusal or _describe_differing_settings(opened.digests, event.draft.digests, self._node_name(opened.asker))
        if not found:
            opened.draft = event.draft
        self._broadcast_reload_answer(now_us, opened, found)

    def _broadcast_reload_answer(self, now_us: int, reload: _PendingReload, refusal: str) -> None:
        try:
            self._broadcast(now_us, _encode_answer_or_cancellation(_ANSWER, reload.number, refusal))
        except QueueFull:
            # The answer could not be sent because the send queue is full, so the requester's reload will time out.
            reload.draft = None

    def on_view_installed(self, output: StepOutput) -> None:
        """Abort any reload in progress because the view has changed. All members from the old view do the same."""
        if self._pending is not None:
            why = "the membership changed before all had answered"
            self._end_reload(
                output, self._pending.number, error("reload.view-changed", "not reloaded", why, _RELOAD_FAILED_REMEDY)
            )

    def _end_reload(
        self,
        output: StepOutput,
        reload_id: int,
        fault: Report | None,
        *,
        is_relisted: bool = False,
        obstacle: str = "",
        confirm_s: int = 0,
    ) -> None:
        self._pending = None
        is_asker = reload_id == self._own_request
        if is_asker:
            self._own_request = None
            self.next_us = None
        reports = () if fault is None else (fault,)
        output.add_effect(ReloadEnded(reload_id, fault is None, is_asker, reports, is_relisted, obstacle, confirm_s))

    def _node_name(self, node: NodeId) -> str:
        return self.names.get(node) or f"node {node}"

    def check(self) -> None:
        assert (self._own_request is None) == (self.next_us is None)
        assert self._pending is None or self._pending.waiting


_RELOAD_IN_PROGRESS_ERROR = error(
    "reload.under-way", "another node's reload came first", "", "wait a few seconds, then try again"
)


def _describe_differing_settings(
    requester_digests: tuple[tuple[str, int], ...], local_digests: tuple[tuple[str, int], ...], requester_name: str
) -> str:
    """Return a sentence that lists the settings in which two corosync.conf files differ, or "" if they agree.

    Values are compared by meaning, not by spelling. A setting that only one node reports is ignored, because the other node's
    release does not know it yet. Nodelist entries are the exception, and are always compared.
    """
    theirs = dict(requester_digests)
    ours = dict(local_digests)
    known = theirs.keys() & ours.keys() | {name for name in {**theirs, **ours} if name.startswith("nodelist.")}
    names = sorted(name for name in known if theirs.get(name) != ours.get(name))
    if not names:
        return ""
    more = ""
    if len(names) > 8:
        more = f" and {len(names) - 8} more"
    return f"its corosync.conf differs from that of {requester_name} in {', '.join(names[:8])}{more}"


def _encode_reload_request(reload_id: int, digests: tuple[tuple[str, int], ...], text: str | None, confirm_s: int) -> bytes:
    """Encode the message that asks all members to reload corosync.conf.

    If `text` is None, the message has the type `_ASK`. Otherwise it has the type `_CHANGE`, and carries the new file.
    """
    writer = Writer().u8(_ASK if text is None else _CHANGE).u64(reload_id).u16(len(digests))
    for name, mark in digests:
        writer.text(name).u64(mark)
    if text is not None:
        writer.text(text).u16(confirm_s)
    return writer.done()


def _encode_answer_or_cancellation(kind: int, reload_id: int, text: str) -> bytes:
    return Writer().u8(kind).u64(reload_id).blob(text.encode()[:REFUSAL_REASON_BYTES_MAX].decode(errors="ignore").encode()).done()


def is_reload_answer(payload: bytes) -> bool:
    """Return True if the ordered command `payload` only accepts or refuses a reload that some member has requested."""
    return payload[:1] == bytes([_ANSWER])


def is_witness(config: EngineConfig, node: NodeId) -> bool:
    return any(each.is_witness for each in config.nodes if each.id == node)


def _decode_reload_message(payload: bytes) -> tuple[int, int, tuple[tuple[str, int], ...], str, int]:
    """Decode a reload message into (kind, number, digests, text, confirm_s). Raise Malformed if it is invalid."""
    reader = Reader(payload)
    kind = reader.u8("reload", _CHANGE)
    number = reader.u64("reload.number")
    if kind < _ASK:
        raise Malformed("reload", f"{kind} is unknown")
    digests: tuple[tuple[str, int], ...] = ()
    text = ""
    confirm_s = 0
    if kind in (_ASK, _CHANGE):
        count = reader.u16("reload.marks", SETTING_DIGESTS_MAX)
        digests = tuple((reader.text("reload.name", SETTING_NAME_BYTES_MAX), reader.u64("reload.mark")) for _ in range(count))
        if kind == _CHANGE:
            text = reader.text("reload.file", CHANGED_FILE_BYTES_MAX)
            confirm_s = reader.u16("reload.confirm")
    else:
        text = "".join(each if each.isprintable() else "?" for each in reader.text("reload.text", REFUSAL_REASON_BYTES_MAX))
    reader.end()
    return kind, number, digests, text, confirm_s


def changes_nodelist_or_quorum(config: EngineConfig, new_settings: ReloadedSettings) -> bool:
    """Return True if `new_settings` changes the nodelist or the quorum rules. A change of expected_votes alone does not count."""
    if new_settings.quorum is None:
        return False
    rules = replace_fields(config.quorum, expected_votes=new_settings.quorum.expected_votes)
    return _nodes_by_id(config.nodes) != _nodes_by_id(new_settings.nodes) or new_settings.quorum != rules


def why_nodelist_cannot_apply(
    config: EngineConfig,
    new_settings: ReloadedSettings,
    members: Container[NodeId],
    next_members: Container[NodeId] = (),
    *,
    is_reduced: bool = False,
) -> str:
    """Return the reason why the running cluster cannot apply the nodelist and quorum rules of `new_settings`, or "" if it can.

    Every member computes the same result.

    - `members` are the members of the current view.
    - `next_members` are the members of the next view, while that view is being installed.
    - `is_reduced` is True if an operator has lowered the expected votes, and so declared the absent nodes permanently lost.
    """
    if not changes_nodelist_or_quorum(config, new_settings):
        return ""
    old = _nodes_by_id(config.nodes)
    new = _nodes_by_id(new_settings.nodes)
    removed = [node for node in old if node not in new]
    staying = [node for node in new if node in old]
    changed = [node for node in staying if old[node] != new[node]]
    replaced = [node for node in changed if node not in members]
    if len(new) - len(staying) + len(removed) + len(replaced) > 1:
        quoted_names = " ".join(quoted(old[node].name or str(node)) for node in removed)
        way = f"first run crm cluster remove {quoted_names}" if removed else "change one at a time"
        return f"more than one node is added, removed or replaced: {way}"
    links = {_which_links_have_an_address(node) for node in (*old.values(), *new.values()) if not node.is_witness}
    if any(old[node].is_witness != new[node].is_witness for node in changed):
        return "a node would become a witness, or cease to be one: remove it, and let it join again"
    if len(links) > 1:
        return "the number of links changes"

    running = [old[node] for node in (*removed, *replaced) if node in members or node in next_members]
    if running:
        return f"{_node_display_name(running[0])} is running: stop it first"

    absent = [old[node] for node in staying if node not in members and node not in replaced]
    if absent and not is_reduced:
        here = [node for node in old if node in members]
        # Half is too few, because the other half could remove another node, and both would then have a majority.
        if 2 * len(here) <= len(old) and len(old) > 2:
            votes = sum(old[node].votes for node in here)
            return (
                f"no majority of the {len(old)} nodes is here: start another one, "
                f"or if all the others are lost, corosync-quorumtool -e {votes}"
            )
        if len(old) == 2 or not (
            _is_plain_majority_quorum(config.quorum, old) and _is_plain_majority_quorum(new_settings.quorum, new)
        ):
            return (
                f"{' and '.join(map(_node_display_name, absent))} might keep using the old list: "
                "start it, or remove it from the cluster"
            )

    renamed = [old[node] for node in changed if node not in replaced and old[node].name != new[node].name]
    if renamed:
        return f"{_node_display_name(renamed[0])} would be renamed while it is running"

    return ""


def _is_plain_majority_quorum(rules: QuorumSettings | None, nodes: Mapping[NodeId, NodeConfig]) -> bool:
    """Return True if quorum is a plain majority of the nodes, with one vote each and no special rules."""
    is_plain = rules is not None and rules == QuorumSettings(wait_for_all=rules.wait_for_all)
    return is_plain and all(node.votes == 1 for node in nodes.values())


def _nodes_by_id(nodes: tuple[NodeConfig, ...]) -> dict[NodeId, NodeConfig]:
    return {node.id: node for node in sorted(nodes, key=lambda node: node.id)}


def _which_links_have_an_address(node: NodeConfig) -> tuple[bool, ...]:
    return tuple(address is not None for address in node.addresses)


def _node_display_name(node: NodeConfig) -> str:
    return node.name or f"node {node.id}"


COROSYNC_CONF_VERSION_FILE = "file-version"
COROSYNC_CONF_REQUEST_RETRY_US = 500 * US_PER_MS
NO_FILE_CHANGE = FileChange(NO_VIEW, 0)
INITIAL_FILE_VERSION = FileVersion(NO_FILE_CHANGE, NO_FILE_CHANGE)


class CorosyncConfSynchronizer:
    """Decides which corosync.conf wins if a node was offline while the other nodes changed the file.

    1. Every node sends its file's version with its heartbeats (FileVersionNotice), until the peer is known to have the same.
    2. A node that sees a higher version asks that peer for the file (FileVersionNotice with `wants_file`).
    3. The peer sends the file (FileTransfer).
    4. The outdated node restarts with the received file, unless the file comes from a witness, which could have forged it.

    A version is the position of the last change in the total order: a view id and the change's number in that view. Views are
    numbered like Paxos ballots, so all nodes prefer the later of two concurrent changes. A change made without quorum loses
    against any change made with quorum, and against the file of a currently quorate node. Nodes with different versions ignore
    each other's other records, so all members of a view have the same nodelist.

    Invariant: the `agreed` part of the local version never decreases.

    Storing the version commits a change. It is stored with the digest of the new file, after that file has been staged and
    before it is installed. After a crash, the digest shows whether the installation must be completed or undone.
    """

    def __init__(self, config: EngineConfig, quorum: VoteQuorum, output: StepOutput, stored_file: bytes | None) -> None:
        """Restore the version of the local corosync.conf.

        `stored_file` is the content of the version file (COROSYNC_CONF_VERSION_FILE).
        """
        self.config = config
        self.local_version = _parse_conf_version_file(stored_file)
        self._committed_text = config.text
        """The text of corosync.conf as of the last final change. `local_version` is the version of this text.

        The active file differs from this text while a change still awaits the operator's confirmation and may be rolled back.
        """
        self._quorum = quorum
        self._output = output
        self._view = NO_VIEW
        self._members: Sequence[NodeId] = ()
        self._matching_peers: dict[NodeId, bool] = {}
        self._ask_us = 0
        self._has_missed = False
        self._has_refused_file_of_witness = False

    # ---- changes --------------------------------------------------------------------------------------------------

    def on_view_installed(self, view: ViewId, members: Sequence[NodeId]) -> None:
        self._view = view
        self._members = members

    def advance_version(self) -> None:
        """Advance and store the file version after all members of the view have applied a new corosync.conf."""
        if self._is_quorate:
            version = FileVersion(self._next_file_change_id(self.local_version.agreed), NO_FILE_CHANGE)
        else:
            version = FileVersion(self.local_version.agreed, self._next_file_change_id(self.local_version.apart))
        self._adopt_version(version, self._members)

    def _next_file_change_id(self, last: FileChange) -> FileChange:
        """Return the id of the change that follows `last`. Numbering restarts at 1 in each view."""
        if last.view == self._view:
            return FileChange(self._view, last.number + 1)
        return FileChange(self._view, 1)

    @property
    def checksum(self) -> int:
        """Return the CRC-32 of the active corosync.conf. The operator's confirmation of a change names the file by this value."""
        return crc32(self.config.text.encode())

    def on_change_confirmed(self, now_us: int, sender: NodeId, checksum: int) -> None:
        """Fetch corosync.conf from `sender` if the operator has confirmed a change of the file that this node has missed.

        `checksum` is the checksum of the confirmed file. A node has missed the change if it joined only afterwards.
        """
        if checksum not in (0, self.checksum):
            self._has_missed = True
            self._request_file(now_us, sender)

    def _adopt_version(self, version: FileVersion, matching_peers: Iterable[NodeId]) -> None:
        self.local_version = version
        self._committed_text = self.config.text
        self._matching_peers = dict.fromkeys(matching_peers, True)
        self._output.persist_before_other_effects(COROSYNC_CONF_VERSION_FILE, encode_conf_version_file(version, self.config.text))

    # ---- peers ----------------------------------------------------------------------------------------------------

    def on_session_established(self, node: NodeId) -> None:
        """Forget which version of corosync.conf `node` has, because a new session means that its engine may have restarted."""
        self._matching_peers.pop(node, None)
        self._has_refused_file_of_witness = False

    def ask_peer_for_conf_version(self, node: NodeId) -> None:
        """Ask `node` which version of corosync.conf it has, unless that version is known to match the local one.

        The question is sent along with a heartbeat.
        """
        if node not in self._matching_peers:
            self._send_version(node, asks=True)

    def check_peer_version(self, now_us: int, sender: NodeId, records: Iterable[Record]) -> bool:
        """Return True if `sender` has the same corosync.conf as this node. If not, the caller must drop the sender's packet.

        Before deciding, handle those `records` of the packet that announce a version of the file or transfer the file.
        """
        for record in records:
            if isinstance(record, FileVersionNotice):
                self._on_version_notice(now_us, sender, record)
            elif isinstance(record, FileTransfer):
                self._on_file_transfer(sender, record)
        return sender in self._matching_peers

    def record_handlers(self) -> dict[type, Callable[[int, Incarnation, Any], None]]:
        """Return the handler for each type of record that concerns corosync.conf.

        FileVersionNotice and FileTransfer are ignored here, because `check_peer_version` has already handled them.
        """
        ask = self._output.add_effect
        return {
            FileVersionNotice: lambda *_: None,
            FileTransfer: lambda *_: None,
            FileRequest: lambda _, life, record: ask(ReadConfFileForPeer(record.number, life.node)),
            FileReply: lambda _, life, record: ask(PeerFileReceived(record.number, life.node, record.text, record.fault)),
        }

    @property
    def _is_quorate(self) -> bool:
        return self._quorum.votes_to_announce().is_quorate

    def _is_peer_file_newer(self, peer: FileVersionNotice | FileTransfer) -> bool:
        """Return True if the peer's corosync.conf takes precedence over this node's.

        Both nodes apply the same rule, so they choose the same file.
        """
        theirs = peer.version
        mine = self.local_version
        if theirs.agreed == mine.agreed and theirs != mine and peer.is_quorate != self._is_quorate:
            return peer.is_quorate
        return theirs > mine

    def _on_version_notice(self, now_us: int, sender: NodeId, notice: FileVersionNotice) -> None:
        if notice.version == self.local_version:
            self._matching_peers[sender] = True
        elif not self._was_changed_in_current_view(
            notice.version if self._is_peer_file_newer(notice) else self.local_version, sender
        ):
            self._matching_peers.pop(sender, None)
            if self._is_peer_file_newer(notice):
                self._request_file(now_us, sender)
        if notice.wants_file and notice.version != self.local_version:
            self._output.send_encoded(sender, write_record(FileTransfer(self.local_version, self._is_quorate, self.config.text)))
        elif notice.asks:
            self._send_version(sender)

    def _was_changed_in_current_view(self, newer: FileVersion, sender: NodeId) -> bool:
        """Return True if the corosync.conf change `newer` was made in the current view, and `sender` is a member of that view.

        This node is then about to apply the same change from the ordered messages, so it need not fetch the file.
        """
        is_of_view = self._view in (newer.agreed.view, newer.apart.view)
        return is_of_view and sender in self._members and not self._has_missed

    def _request_file(self, now_us: int, sender: NodeId) -> None:
        if now_us >= self._ask_us:
            self._ask_us = now_us + COROSYNC_CONF_REQUEST_RETRY_US
            self._send_version(sender, wants_file=True)

    def _send_version(self, node: NodeId, *, asks: bool = False, wants_file: bool = False) -> None:
        self._output.send_encoded(node, write_record(FileVersionNotice(self.local_version, self._is_quorate, asks, wants_file)))

    def _on_file_transfer(self, sender: NodeId, transfer: FileTransfer) -> None:
        if not self._is_peer_file_newer(transfer) or self._was_changed_in_current_view(transfer.version, sender):
            return
        # If the peer's corosync.conf equals the local one, adopt only its version number, which needs no restart.
        # Do not adopt the number while the local text still awaits the operator's confirmation.
        # A rollback would then leave the old text with the new version number.
        if transfer.text == self.config.text == self._committed_text:
            self._adopt_version(transfer.version, (sender,))
            return
        (name,) = peer_display_names(self.config, (sender,))
        if is_witness(self.config, sender):
            self._refuse_file_of_witness(name)
            return
        what = f"corosync.conf was changed while this host was offline: now using the file from {name}"
        self._output.request_engine_exit(
            notice("config.caught-up", what, "the previous file is kept as corosync.conf.replaced"), transfer
        )

    def _refuse_file_of_witness(self, name: str) -> None:
        if self._has_refused_file_of_witness:
            return
        self._has_refused_file_of_witness = True
        what = f"the witness {name} has a newer corosync.conf, and does not vote for this node"
        remedy = "start another node; or review the witness's file, copy it here, and run: systemctl restart standfast-engine"
        self._output.log(warning("config.witness-file", what, "a node takes that file only from another node", remedy))

    def check(self) -> None:
        assert self.local_version >= INITIAL_FILE_VERSION


def encode_conf_version_file(version: FileVersion, text: str) -> bytes:
    """Return the content of the file that records which version of corosync.conf this node has.

    The first line holds `version`. The second holds the SHA-256 of `text`, which is the content of corosync.conf.
    """
    changes = (version.agreed, version.apart)
    numbers = " ".join(f"{each.view.seq} {each.view.coordinator} {each.number}" for each in changes)
    return f"{numbers}\n{sha256(text.encode()).hexdigest()}\n".encode()


def is_version_file_for_conf(stored_file: bytes, content: bytes) -> bool:
    """Return True if the version file `stored_file` was written for the corosync.conf whose text is `content`.

    The check compares digests. Earlier releases stored no digest, and the result is then False.
    """
    return stored_file.splitlines()[1:] == [sha256(content).hexdigest().encode()]


def _parse_conf_version_file(stored_file: bytes | None) -> FileVersion:
    """Return the version of corosync.conf that the version file `stored_file` records.

    If that file is missing or damaged, return the lowest version, so that corosync.conf is fetched from a peer again.
    """
    words = (stored_file or b"").partition(b"\n")[0].decode("ascii", "replace").split()
    if len(words) != 6 or not all(word.isdigit() and len(word) < 20 for word in words):
        return INITIAL_FILE_VERSION
    agreed, apart = (FileChange(ViewId(int(seq), NodeId(int(node))), int(n)) for seq, node, n in (words[:3], words[3:]))
    return FileVersion(agreed, apart)
