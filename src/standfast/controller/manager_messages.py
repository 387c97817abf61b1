"""The messages that the nodes' manager daemons exchange: CIB changes, commands to nodes, results and events.

All nodes process these messages in the same order (total order).

One message can carry a CIB change together with a command or an event, so that both take effect atomically. For example, the
command to run an operation travels with the CIB change that records the operation as pending. An operation's result travels
with its history entry.
"""

from __future__ import annotations

import msgspec

from standfast.base import exit_reasons
from standfast.base.byte_reader import Malformed
from standfast.base.decoding import DECODE_ERRORS
from standfast.base.exit_reasons import ExitReason
from standfast.base.holds import HeldAction
from standfast.base.ids import NodeId
from standfast.base.operations import OperationRequest
from standfast.fencing.fencing_effects import FencingJob, FencingJobResult, FencingRecord

MESSAGE_BYTES_MAX = 1 << 20


class ExecuteOperation(msgspec.Struct, frozen=True, tag="execute"):
    """A command from the coordinator: node `target` must run `request` and reply with OperationEnded."""

    target: NodeId
    request: OperationRequest


class CancelRecurringOperation(msgspec.Struct, frozen=True, tag="cancel"):
    """A command to cancel a recurring operation on node `target`, which replies with OperationEnded."""

    target: NodeId
    resource: str
    action: str
    interval_ms: int
    transition_key: str


class ForgetResourceHistory(msgspec.Struct, frozen=True, tag="forget"):
    """A command to cancel the recurring operations and drop the local history of each (node, resource) pair in `histories`."""

    histories: tuple[tuple[NodeId, str], ...]


class StopNode(msgspec.Struct, frozen=True, tag="depart"):
    """A command for node `target` to leave the cluster, sent once no managed resource runs on it."""

    target: NodeId


class RunFencing(msgspec.Struct, frozen=True, tag="fence"):
    """A command from the coordinator: node `target` must run the fencing `job` and reply with FencingEnded."""

    target: NodeId
    job: FencingJob


class CancelFencing(msgspec.Struct, frozen=True, tag="unfence"):
    """A command for node `target` to cancel a fencing job, if the job has not acted on the host to be fenced yet.

    The node replies with FencingEnded even for a cancelled job.
    """

    target: NodeId
    job: str
    reason: str


class RelayRemoteNodeCommand(msgspec.Struct, frozen=True, tag="remote"):
    """A command for the Pacemaker Remote node `node`, relayed by the cluster node that is connected to it.

    A command that executes or cancels an operation names that cluster node as its `target`. A command to forget a resource's
    history is relayed by whichever node has the connection.
    """

    node: str
    order: ExecuteOperation | CancelRecurringOperation | ForgetResourceHistory


NodeCommand = (
    ExecuteOperation
    | CancelRecurringOperation
    | ForgetResourceHistory
    | StopNode
    | RunFencing
    | CancelFencing
    | RelayRemoteNodeCommand
)


class OperationEnded(msgspec.Struct, frozen=True, tag="landed"):
    """The result of a resource operation on `node`. The coordinator matches it to an action by its transition key.

    `reason_codes` are the values of the codes of `reason`. They are plain strings, so that later releases can add codes.
    None means that the codes must be read from the sentence.
    """

    node: NodeId
    resource: str
    action: str
    interval_ms: int
    transition_key: str
    rc: int
    status: int
    reason: str
    reason_codes: tuple[str, ...] | None = None

    @property
    def exit_reason(self) -> ExitReason:
        return exit_reasons.from_message(self.reason, self.reason_codes)


class RemoteOperationEnded(msgspec.Struct, frozen=True, tag="remote-landed"):
    """The result of an operation on the remote node `node`. `ended.node` is the cluster node that is connected to it."""

    node: str
    ended: OperationEnded


class PendingOperation(msgspec.Struct, frozen=True, array_like=True):
    """An operation that was commanded and has no result yet. `key` is its transition key, and `node` is a node's name."""

    key: str
    resource: str
    action: str
    node: str
    timeout_ms: int

    @property
    def description(self) -> str:
        return f"{self.resource} {self.action} on {self.node}".lstrip()


class ManagerPresent(msgspec.Struct, frozen=True, tag="present"):
    """A manager's announcement that it is ready to work as node `name`, because it has the same CIB as the other members.

    Each manager sends this message after every membership change.
    """

    name: str
    level: int = 1
    """The highest protocol level that the sender supports (base/releases.py). The first release omits this field."""
    release: str = ""
    at_a_time: int = 0
    """How many operations the sender runs in parallel."""
    start: str = ""
    """The unique id of this run of the sender's manager process."""
    fenced: tuple[str, ...] = ()
    """The ids of the manager processes whose nodes were fenced, as far as the sender knows.

    A manager that finds its own id here has survived its fencing, and stops.
    """
    jobs: tuple[FencingJob, ...] = ()
    """The fencing jobs assigned to the sender whose results are not recorded yet."""
    came_with: int = 1
    """The size of the network partition that the sender was in before the latest merge, counting the sender.

    The size is 0 if the sender has just started, or if the others may have taken over from it (`Standing.rank`).
    """
    was_cut_off: bool = False
    """True if no client could reach the sender before the merge."""
    operations: tuple[PendingOperation, ...] = ()
    """The operations in progress on the sender and its remote nodes."""


class NewCoordinator(msgspec.Struct, frozen=True, tag="duty"):
    """The sender's claim to be the coordinator (Pacemaker's DC) until the membership next changes.

    `present` lists the nodes whose managers had joined when the claim was sent.

    The CIB change in the same message marks all other members as absent. So the claim is outdated if another
    manager has joined since.
    """

    present: tuple[NodeId, ...] | None = None


class MergeFinished(msgspec.Struct, frozen=True, tag="merge-finished"):
    """The coordinator's notice that the cluster has become idle after a merge, so no duplicate resources are left to stop.

    `present` lists the nodes whose managers had joined when the notice was sent. The notice is outdated if another manager has
    joined since.
    """

    present: tuple[NodeId, ...]


class TransitionProgress(msgspec.Struct, frozen=True, tag="step"):
    """A notice that a transition has started or ended. Each node forwards it to its event subscribers."""

    transition: int
    state: str
    actions: int
    reason: str


class ActionsHeld(msgspec.Struct, frozen=True, tag="held"):
    """The coordinator's list of the actions that it holds back, for the status. It replaces the previous list."""

    actions: tuple[HeldAction, ...]


class AwaitSettled(msgspec.Struct, frozen=True, tag="await"):
    """A request to be notified when the cluster is idle. The coordinator replies with ClusterSettled and the same `token`."""

    token: int


class ClusterSettled(msgspec.Struct, frozen=True, tag="rested"):
    """The coordinator's reply to AwaitSettled: all earlier changes are processed, and no action is in progress."""

    asker: NodeId
    token: int


class FencingEnded(msgspec.Struct, frozen=True, tag="fence-ran"):
    """The result of a fencing job that the sender ran."""

    ran: FencingJobResult


class FencingRequested(msgspec.Struct, frozen=True, tag="fence-asked"):
    """An administrator's request to fence `target`. The reply, FencingRecorded, carries the same `token`.

    `action` is "reboot", "off" or "on". The action "confirm" declares that the target is already down.
    """

    token: int
    target: str
    action: str
    client: str
    delay_ms: int = 0
    timeout_ms: int = 0


class FencingRecorded(msgspec.Struct, frozen=True, tag="fence-noted"):
    """An entry for the fencing history, sent when a fencing operation begins or ends.

    `replies` identifies the clients that wait for this entry, each by its node and the `token` of its FencingRequested.
    """

    record: FencingRecord
    replies: tuple[tuple[NodeId, int], ...]


class FencingHistoryShared(msgspec.Struct, frozen=True, tag="fence-known"):
    """A copy of the sender's fencing history, for nodes that have just joined."""

    records: tuple[FencingRecord, ...]


class ClearFencingHistory(msgspec.Struct, frozen=True, tag="fence-forgotten"):
    """A request to clear the fencing history of `target`, or of all nodes if `target` is empty."""

    target: str


FencingEvent = FencingEnded | FencingRequested | FencingRecorded | FencingHistoryShared | ClearFencingHistory
ManagerEvent = (
    OperationEnded
    | RemoteOperationEnded
    | ManagerPresent
    | NewCoordinator
    | MergeFinished
    | TransitionProgress
    | ActionsHeld
    | AwaitSettled
    | ClusterSettled
    | FencingEvent
)

MINIMUM_LEVEL: dict[type, int] = {}
"""Maps a message type to the protocol level that a manager must support to decode it (base/releases.py).

Types that every supported release can decode are not listed.
"""


class Attachment(msgspec.Struct, frozen=True, omit_defaults=True):
    """What a manager message carries besides its CIB change: an optional command and an optional event.

    `action` is the id of an action in the sender's transition graph, or 0. That action is complete once the message is delivered.
    """

    order: NodeCommand | None = None
    event: ManagerEvent | None = None
    action: int = 0

    @property
    def is_valid_only_in_sent_view(self) -> bool:
        """Return True if this command or event must be dropped when the membership changes before it is delivered.

        That applies to commands, because the coordinator replans after a membership change. It also applies to results from
        remote nodes, because another cluster node may have taken over the connection.
        """
        return self.order is not None or isinstance(self.event, RemoteOperationEnded)

    @property
    def is_valid_only_for_current_configuration(self) -> bool:
        """Return True if this command must be dropped when the configuration changes before it is delivered.

        That applies to the command to leave, which no later plan can undo. The change may have made a resource managed again
        that still runs on the node, and only fencing could stop that resource afterwards.
        """
        return isinstance(self.order, StopNode)


class ManagerMessage(msgspec.Struct, frozen=True):
    """One totally ordered message between managers.

    - `sender` and `number` identify the message.
    - `view` is the sequence number of the view in which it was sent. In a later view, all nodes drop certain
      messages as stale (Attachment.is_valid_only_in_sent_view).
    - `change` is an encoded CIB Change, or empty.
    - `expected` is True if the running plan anticipates the change, so that no new plan is needed.
    - `action` is the id of the coordinator's action that completes when the message is delivered, or 0.
    - `base`, if set, is the `admin_epoch.epoch` that the change was made for. All nodes refuse the change if the
      configuration has another version.
    - `holds` is (lineage, admin_epoch, epoch, num_updates) of the CIB in the sender's journal.
    - `asks` requests that every node write the agreed CIB to its journal (pending_answers.py).
    - `more` holds further attachments that were batched with the first.
    """

    sender: NodeId
    number: int
    view: int
    change: bytes = b""
    order: NodeCommand | None = None
    event: ManagerEvent | None = msgspec.field(default=None, name="news")
    expected: bool = False
    action: int = 0
    base: str = ""
    holds: tuple[int, int, int, int] | None = None
    asks: bool = False
    more: tuple[Attachment, ...] = ()

    @property
    def all_attachments(self) -> tuple[Attachment, ...]:
        """Return all attachments of the message, in order."""
        return (Attachment(self.order, self.event, self.action), *self.more)


_ENCODE = msgspec.msgpack.Encoder().encode
_DECODER = msgspec.msgpack.Decoder(ManagerMessage)


def encode(message: ManagerMessage) -> bytes:
    return _ENCODE(message)


def decode(data: bytes) -> ManagerMessage:
    """Decode a manager message from MessagePack. Raise Malformed if `data` is invalid."""
    try:
        return _DECODER.decode(data)
    except DECODE_ERRORS as bad:
        raise Malformed("message", str(bad)) from bad
