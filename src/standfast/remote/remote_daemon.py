"""The daemon of a remote host (`standfast remote`), which runs agents for a cluster like pacemaker-remoted. No I/O.

Several clients may be connected: a cluster node, the node that takes over from it, or another cluster. All are equal, and each
receives all results except those requested for one client only. Local commands reach the cluster through the client that last
registered as an IPC provider. The cluster makes all decisions.

Registered resources outlive their clients. Services keep running when a connection is lost, and the next client
finds the resources and their recurring monitors. As in Pacemaker, a registration option cancels those monitors when
the last client leaves.
"""

from __future__ import annotations

from collections.abc import Callable
from copy import deepcopy
from dataclasses import field
from typing import ClassVar

from lxml import etree
from lxml.etree import _Element as Element

from standfast.base.byte_reader import Malformed
from standfast.base.dataclass import dataclass
from standfast.base.effects import SetTimer, TimerFired
from standfast.base.operations import (
    Agent,
    AgentExited,
    CancelNativeOperation,
    KillAgent,
    OpStatus,
    RunAgent,
    RunId,
    RunNativeOperation,
)
from standfast.base.remote_watchdog import WATCHER_OPERATION, WATCHER_VERB
from standfast.base.report import LogReport, Report, notice, warning
from standfast.base.status_reply import StatusReply
from standfast.executor import executor_effects as ex
from standfast.executor.agent_environment import Settings
from standfast.executor.executor import Executor
from standfast.executor.executor_effects import InheritedOperation, UnitEnded
from standfast.executor.lrm_rsc_op import READ_ONLY_ACTIONS
from standfast.remote import client_requests as requests
from standfast.remote import command_requests
from standfast.remote.client_requests import (
    AgentProcessEffect,
    ClientConnected,
    ClientConnectionClosed,
    ClientDataReceived,
    ClientOperation,
    DaemonEffect,
    DaemonInput,
    DaemonRequest,
    DisconnectClient,
    ExitDaemon,
    LocalCallerDisconnected,
    LocalRequestReceived,
    ReplyToLocalCaller,
    StopAcceptingConnections,
    Terminate,
    ToClient,
)
from standfast.remote.command_requests import CommandForwarder, SendToClusterNode
from standfast.remote.remote_session import (
    CLIENT_NAME,
    LRMD_PROTOCOL_VERSION,
    NOTIFY_ONLY_REQUESTER_OPTION,
    MessageReader,
    build_xml_element,
    encode_as_tls_records,
)
from standfast.remote.watcher_relay import WatcherRelay

CLIENTS_MAX = 64
RESOURCES_MAX = 8192


@dataclass(slots=True, eq=False)
class _Client:
    """A connected client that has authenticated with the shared key, normally a cluster node."""

    where: str
    reader: MessageReader = field(default_factory=MessageReader)
    name: str = ""
    """The client's name. It is "" until the client registers, and until then the client gets no notifications."""


@dataclass(frozen=True, slots=True)
class _RegisteredResource:
    """A resource that a client has registered."""

    agent: Agent
    drops_repeated: bool


class RemoteDaemon:
    """The state machine of the daemon that runs resource agents on a remote host, on behalf of cluster nodes (its clients).

    Invariants: commands are forwarded only through connected clients. A client gets no notifications until it has registered.
    No table exceeds its size limit.
    """

    def __init__(
        self, settings: Settings, token: str, status_of: Callable[[Element], StatusReply], start_state: str = ""
    ) -> None:
        """Create the daemon's state.

        `token` is a globally unique string from which session ids are made. `status_of` computes the cluster's status from a
        CIB. `start_state` is the value of PCMK_node_start_state.
        """
        self._operations = ClientOperationRunner(settings)
        self._sessions = CommandForwarder(token)
        self._watcher = WatcherRelay()
        self._status_of = status_of
        self._start_state = start_state
        self._clients: dict[int, _Client] = {}
        self._ipc_providers: list[int] = []
        """The clients through which command-line tools on this host can reach the cluster (IPC providers), newest last."""
        self._known: dict[str, _RegisteredResource] = {}
        self._call_id = 0
        self._began_us: int | None = None
        self._armed_us: int | None = None
        self._is_stopping = False
        self._now_us = self._wall_s = 0
        self._out: list[DaemonEffect] = []

    def step(self, now_us: int, wall_s: int, event: DaemonInput) -> tuple[DaemonEffect, ...]:
        """Handle one event, and return the effects. `now_us` is monotonic time, and `wall_s` is wall-clock time."""
        self._now_us, self._wall_s, self._out = now_us, wall_s, []
        self._began_us = now_us if self._began_us is None else self._began_us
        match event:
            case ClientConnected(client, where):
                self._on_connect(client, where)
            case ClientDataReceived(client, data):
                self._on_data(client, data)
            case ClientConnectionClosed(client, reason):
                self._on_disconnect(client, reason)
            case LocalRequestReceived(caller, request) if request["verb"] == WATCHER_VERB:
                self._apply_forwarder_effects(self._watcher.on_question(caller, request))
                self._exit_if_shutdown_complete()
            case LocalRequestReceived(caller, request, user):
                talk = command_requests.serve_api_request(request, self._status_of)
                way = self._ipc_providers[-1] if self._ipc_providers else None
                self._apply_forwarder_effects(self._sessions.begin_forwarding_request(now_us, way, caller, request, user, talk))
            case LocalCallerDisconnected(caller):
                self._apply_forwarder_effects(self._sessions.on_command_disconnected(caller))
                self._watcher.on_caller_disconnected(caller)
                self._exit_if_shutdown_complete()
            case AgentExited() | InheritedOperation() | UnitEnded():
                self._apply_operation_effects(self._operations.step(now_us, wall_s, event))
            case TimerFired():
                self._armed_us = None
                self._apply_operation_effects(self._operations.step(now_us, wall_s, event))
                self._apply_forwarder_effects(self._sessions.timer_fired(now_us))
            case Terminate():
                self._begin_shutdown()

        self._arm_timer()
        effects, self._out = tuple(self._out), []
        return effects

    # ---- clients ----------------------------------------------------------------------------------------------------

    def _on_connect(self, client: int, address: str) -> None:
        if len(self._clients) >= CLIENTS_MAX or self._is_stopping:
            self._out.append(DisconnectClient(client))
            return
        self._notify_all(requests.build_notification("lrmd_rsc_new_client"))
        self._clients[client] = _Client(address)

    def _on_data(self, client: int, data: bytes) -> None:
        known = self._clients.get(client)
        if known is None:
            return
        try:
            for message in known.reader.feed(data):
                asked = requests.parse_request(message)
                if asked is not None:
                    self._answer_request(client, asked)
        except Malformed as bad:
            self._log_report(warning("remote.malformed", f"{known.where} speaks another protocol", str(bad)))
            self._out.append(DisconnectClient(client))
            self._on_disconnect(client, "it speaks another protocol")

    def _on_disconnect(self, client: int, reason: str) -> None:
        gone = self._clients.pop(client, None)
        if gone is None:
            return
        if client in self._ipc_providers:
            self._ipc_providers.remove(client)
        if gone.name:
            self._log_report(notice("remote.disconnected", f"{gone.name} on {gone.where} has disconnected", reason))
        self._apply_forwarder_effects(self._sessions.on_cluster_node_disconnected(client))
        self._update_watchers_member()
        if not self._clients:
            for resource in [name for name, known in self._known.items() if known.drops_repeated]:
                self._apply_operation_effects(self._operations.cancel_recurring_operations(self._now_us, self._wall_s, resource))
        self._exit_if_shutdown_complete()

    def _update_watchers_member(self) -> None:
        """Direct the SBD watcher's questions to the cluster node that connected last, unless that node runs Pacemaker."""
        newest = [client for client in self._ipc_providers[-1:] if self._clients[client].name == CLIENT_NAME]
        self._apply_forwarder_effects(self._watcher.on_member_changed(newest[0] if newest else None))

    # ---- client requests --------------------------------------------------------------------------------------------

    def _answer_request(self, client: int, request: DaemonRequest) -> None:
        self._call_id += 1
        if request.message.tag == "lrmd_ipc_proxy":
            self._answer_ipc_proxy_request(client, request)
            return
        if request.operation == WATCHER_OPERATION:
            self._apply_forwarder_effects(self._watcher.on_answer(client, request.message))
            return
        if request.operation == "lrmd_check":
            return  # Pacemaker expects no reply to `lrmd_check`, which only tells sbd the stonith-watchdog-timeout.
        begin = len(self._out)
        answer = self._ANSWERS.get(request.operation, RemoteDaemon._reply_unsupported)
        self._send(client, answer(self, client, request), request.number, "reply")
        # Send the reply first, ahead of any notifications and other effects that the request's handler has queued.
        self._out.insert(begin, self._out.pop())

    def _reply_unsupported(self, _client: int, _request: DaemonRequest) -> Element:
        return requests.build_reply(requests.UNSUPPORTED, self._call_id)

    def _register_client(self, client: int, request: DaemonRequest) -> Element:
        known = self._clients[client]
        known.name = request.message.get("lrmd_clientname") or "a client without a name"
        is_way = request.message.get("lrmd_is_ipc_provider") == "true"
        if is_way:
            self._ipc_providers = [*(way for way in self._ipc_providers if way != client), client]
            self._update_watchers_member()
        self._log_report(notice("remote.connected", f"{known.name} on {known.where} has connected" + " for its cluster" * is_way))
        assert self._began_us is not None
        more = {"lrmd_clientid": str(client), "lrmd_protocol_version": LRMD_PROTOCOL_VERSION, "lrmd_op": "register"}
        more["uptime"] = str((self._now_us - self._began_us) // 1_000_000)
        more[WATCHER_OPERATION] = "true"
        if self._start_state:
            more["node_start_state"] = self._start_state
        return requests.build_reply(0, self._call_id, **more)

    def _on_ping_request(self, _client: int, request: DaemonRequest) -> Element:
        self._notify_clients_of_request(request, 0)
        return requests.build_reply(0, self._call_id)

    def _register_resource(self, _client: int, request: DaemonRequest) -> Element:
        resource, agent = request.about.get("lrmd_rsc_id", ""), requests.agent_of(request)
        if agent is None or not resource:
            return requests.build_reply(requests.INVALID, self._call_id)
        known = self._known.get(resource)
        if known is None and len(self._known) >= RESOURCES_MAX:
            return requests.build_reply(requests.INVALID, self._call_id)
        if known is None or known.agent != agent:
            self._known[resource] = _RegisteredResource(agent, bool(request.options & requests.DROP_RECURRING_ON_DISCONNECT_FLAG))
        self._notify_clients_of_request(request, 0)
        return requests.build_reply(0, self._call_id)

    def _describe_resource(self, _client: int, request: DaemonRequest) -> Element:
        resource = request.about.get("lrmd_rsc_id", "")
        known = self._known.get(resource)
        if known is None:
            return requests.build_reply(requests.NO_SUCH, self._call_id)
        about = {"lrmd_rsc_id": resource, "lrmd_class": known.agent.standard.value, "lrmd_type": known.agent.type}
        if known.agent.provider:
            about["lrmd_provider"] = known.agent.provider
        return requests.build_reply(0, self._call_id, **about)

    def _unregister_resource(self, _client: int, request: DaemonRequest) -> Element:
        resource = request.about.get("lrmd_rsc_id", "")
        rc = requests.IN_PROGRESS if self._operations.has_pending_one_time_operation(resource) else 0
        if self._known.pop(resource, None) is not None:
            self._apply_operation_effects(self._operations.cancel_recurring_operations(self._now_us, self._wall_s, resource))
        self._notify_clients_of_request(request, rc)
        return requests.build_reply(rc, self._call_id)

    def _on_exec_request(self, client: int, request: DaemonRequest) -> Element:
        known = self._known.get(request.about.get("lrmd_rsc_id", ""))
        if known is None:
            return requests.build_reply(requests.NO_SUCH, self._call_id)
        if self._operations.is_full:
            return requests.build_reply(requests.INVALID, self._call_id)
        order = requests.parse_operation(request, client, self._call_id, known.agent)
        self._apply_operation_effects(self._operations.submit_operation(self._now_us, self._wall_s, order))
        return requests.build_reply(self._call_id, self._call_id)

    def _cancel_recurring_operation(self, _client: int, asked: DaemonRequest) -> Element:
        resource, action = asked.about.get("lrmd_rsc_id", ""), asked.about.get("lrmd_rsc_action", "")
        if resource not in self._known:
            return requests.build_reply(requests.NO_SUCH, self._call_id)
        key = (resource, action, asked.duration_ms("lrmd_rsc_interval"))
        effects = self._operations.cancel(self._now_us, self._wall_s, key)
        if effects is None:
            return requests.build_reply(requests.UNSUPPORTED, self._call_id)
        self._apply_operation_effects(effects)
        return requests.build_reply(0, self._call_id)

    def _list_recurring_operations(self, _client: int, asked: DaemonRequest) -> Element:
        wanted = asked.about.get("lrmd_rsc_id", "")
        if wanted and wanted not in self._known:
            return requests.build_reply(requests.NO_SUCH, self._call_id)
        answer = requests.build_reply(0, self._call_id)
        repeated = self._operations.recurring_operations()
        for resource in (wanted,) if wanted else self._known:
            found = etree.SubElement(answer, "lrmd_rsc", lrmd_rsc_id=resource)
            for request in (order.request for order in repeated if order.request.resource == resource):
                about = {"lrmd_rsc_interval": str(request.interval_ms), "lrmd_timeout": str(request.timeout_ms)}
                found.append(build_xml_element("lrmd_rsc_op", lrmd_rsc_action=request.action, **about))
        return answer

    def _notify_clients_of_request(self, request: DaemonRequest, rc: int) -> None:
        """Notify all clients that this request was processed."""
        about = {"lrmd_rc": str(rc), "lrmd_callid": str(self._call_id), "lrmd_rsc_id": request.about.get("lrmd_rsc_id", "")}
        self._notify_all(requests.build_notification(request.operation, **about))

    _ANSWERS: ClassVar[dict[str, Callable[[RemoteDaemon, int, DaemonRequest], Element]]] = {
        "register": _register_client,
        "lrmd_rsc_poke": _on_ping_request,
        "lrmd_rsc_register": _register_resource,
        "lrmd_rsc_unregister": _unregister_resource,
        "lrmd_rsc_info": _describe_resource,
        "lrmd_rsc_exec": _on_exec_request,
        "lrmd_rsc_cancel": _cancel_recurring_operation,
        "lrmd_get_recurring": _list_recurring_operations,
    }
    """Maps each request type to its handler.

    As in Pacemaker, metadata requests have no handler, because cluster nodes get metadata from their own copies of the agents.
    """

    # ---- local commands and shutdown ----------------------------------------------------------------------------------

    def _answer_ipc_proxy_request(self, client: int, request: DaemonRequest) -> None:
        self._send(client, requests.build_reply(0, self._call_id), request.number, "reply")
        what = request.message.get("lrmd_ipc_op")
        if what == "shutdown_nack" and self._is_stopping:
            self._log_report(notice("remote.not-moved", "the cluster does not manage this node: its services keep running"))
            self._out.append(ExitDaemon())
        elif what == "shutdown_ack":
            self._log_report(notice("remote.moving", "the cluster moves the services of this node; it then disconnects"))
        else:
            self._apply_forwarder_effects(self._sessions.on_message(self._now_us, client, request.message))

    def _begin_shutdown(self) -> None:
        """Begin shutdown by asking the cluster to move this node's services. The cluster disconnects when it is done."""
        if self._is_stopping:
            return
        self._is_stopping = True
        self._out.append(StopAcceptingConnections())
        if self._ipc_providers:
            request = build_xml_element("lrmd_ipc_proxy", lrmd_ipc_op="shutdown_req", lrmd_ipc_session="0")
            self._send(self._ipc_providers[-1], request, 0, "notify")
        self._exit_if_shutdown_complete()

    def _exit_if_shutdown_complete(self) -> None:
        if self._is_stopping and not (self._ipc_providers or self._watcher.owes_release):
            self._out.append(ExitDaemon())

    # ---- what is sent -------------------------------------------------------------------------------------------------

    def _apply_operation_effects(self, effects: _Effects) -> None:
        for effect in effects:
            if not isinstance(effect, ClientOperationEnded):
                self._out.append(effect)
                continue
            order = effect.order
            is_deleted = order.request.resource not in self._known
            message = requests.build_result_notification(order, effect.result, effect.output, is_deleted=is_deleted)
            if not order.options & NOTIFY_ONLY_REQUESTER_OPTION:
                self._notify_all(message)
            elif order.client in self._clients:
                self._send(order.client, message, 0, "notify")

    def _apply_forwarder_effects(self, effects: list[SendToClusterNode | ReplyToLocalCaller]) -> None:
        for effect in effects:
            if isinstance(effect, ReplyToLocalCaller):
                self._out.append(effect)
            elif effect.client in self._clients:
                self._send(effect.client, effect.message, 0, "notify")

    def _notify_all(self, message: Element) -> None:
        for client, known in self._clients.items():
            if known.name:
                self._send(client, deepcopy(message), 0, "notify")

    def _send(self, client: int, message: Element, message_id: int, message_type: str) -> None:
        message.set("lrmd_remote_msg_id", str(message_id))
        message.set("lrmd_remote_msg_type", message_type)
        self._out.append(ToClient(client, encode_as_tls_records(message_id, message)))

    def _log_report(self, report: Report) -> None:
        self._out.append(LogReport(report))

    def _arm_timer(self) -> None:
        moments = [moment for moment in (self._operations.timer_us, self._sessions.next_deadline_us) if moment is not None]
        if moments and min(moments) != self._armed_us:
            self._armed_us = min(moments)
            self._out.append(SetTimer(self._armed_us))

    def check(self) -> None:
        self._operations.check()
        self._sessions.check()
        assert all(way in self._clients for way in self._ipc_providers), "a way to the cluster that is not connected"
        assert len(self._clients) <= CLIENTS_MAX, "too many clients"
        assert len(self._known) <= RESOURCES_MAX, "too many resources"


PARALLEL_OPERATIONS_MAX = 64
"""A safety limit on concurrent operations. The cluster normally limits them to far fewer."""
CLIENT_OPERATIONS_MAX = 10_000

RecurringOperationKey = tuple[str, str, int]
"""Identifies a recurring operation: (resource, action, interval)."""


@dataclass(frozen=True, slots=True)
class ClientOperationEnded:
    """The result of one run of an operation that a client requested, with the agent's `output`.

    A recurring operation runs again afterwards, unless it was cancelled.
    """

    order: ClientOperation
    result: ex.Result
    output: str


_Effects = list[AgentProcessEffect | LogReport | ClientOperationEnded]


class ClientOperationRunner:
    """Runs the operations that clients request through the executor, and matches each result to its request.

    Invariants: each recurring operation belongs to exactly one request. There are at most CLIENT_OPERATIONS_MAX requests.
    """

    def __init__(self, settings: Settings) -> None:
        self.timer_us: int | None = None
        self._executor = Executor(settings, PARALLEL_OPERATIONS_MAX, own_action_limit=PARALLEL_OPERATIONS_MAX)
        self._orders: dict[int, ClientOperation] = {}
        self._repeated: dict[RecurringOperationKey, int] = {}
        self._resources: dict[RunId, str] = {}
        """Maps each running agent process to its resource."""

    def submit_operation(self, now_us: int, wall_s: int, operation: ClientOperation) -> _Effects:
        """Run an operation. If it changes the resource's state, first cancel the resource's recurring operations."""
        request = operation.request
        out: _Effects = []
        if request.interval_ms:
            key = (request.resource, request.action, request.interval_ms)
            # If this recurring operation is already running, forget its old request, so that results go to the new one.
            if (former := self._repeated.get(key)) is not None:
                del self._orders[former]
            self._repeated[key] = operation.call_id
        elif request.action not in READ_ONLY_ACTIONS:
            out += self.cancel_recurring_operations(now_us, wall_s, request.resource)
        self._orders[operation.call_id] = operation
        return out + self.step(now_us, wall_s, request)

    def cancel(self, now_us: int, wall_s: int, key: RecurringOperationKey) -> _Effects | None:
        """Cancel a recurring operation. Return None if it does not exist."""
        call_id = self._repeated.get(key)
        return None if call_id is None else self.step(now_us, wall_s, ex.CancelRecurring(*key, str(call_id)))

    def cancel_recurring_operations(self, now_us: int, wall_s: int, resource: str) -> _Effects:
        """Cancel all recurring operations of a resource."""
        out: _Effects = []
        for key in [key for key in self._repeated if key[0] == resource]:
            out += self.cancel(now_us, wall_s, key) or ()
        return out

    def recurring_operations(self) -> tuple[ClientOperation, ...]:
        return tuple(self._orders[call_id] for call_id in self._repeated.values())

    def has_pending_one_time_operation(self, resource: str) -> bool:
        """Return True if a non-recurring operation of this resource is running or queued."""
        return any(order.request.resource == resource and not order.request.interval_ms for order in self._orders.values())

    @property
    def is_full(self) -> bool:
        return len(self._orders) >= CLIENT_OPERATIONS_MAX

    def step(self, now_us: int, wall_s: int, event: ex.ExecutorInput) -> _Effects:
        ended, printed = "", ""
        if isinstance(event, AgentExited):
            ended = self._resources.pop(event.run, "")
            printed = (event.stderr or event.stdout).decode(errors="replace")
        elif isinstance(event, TimerFired):
            self.timer_us = None

        out: _Effects = []
        for effect in self._executor.step(now_us, wall_s, event):
            match effect:
                case ex.Result() as result:
                    if (order := self._match_result_to_request(result)) is not None:
                        is_its_own = result.request.resource == ended and result.status is not OpStatus.CANCELLED
                        out.append(ClientOperationEnded(order, result, printed if is_its_own else ""))
                case SetTimer(at_us):
                    self.timer_us = at_us
                case RunAgent():
                    self._resources[effect.run] = effect.resource
                    out.append(effect)
                case LogReport() | ex.RunSystemdJob() | ex.WatchInheritedProcess() | KillAgent():
                    out.append(effect)
                case RunNativeOperation() | CancelNativeOperation():
                    raise AssertionError("this daemon has no built-in agents")

        return out

    def _match_result_to_request(self, result: ex.Result) -> ClientOperation | None:
        """Return the client request that a result belongs to, or None if a newer request has replaced that request.

        Forget the request if no further results will follow.
        """
        call_id = int(result.request.transition_key)
        order = self._orders.get(call_id)
        if order is not None and (not order.request.interval_ms or result.status is OpStatus.CANCELLED):
            del self._orders[call_id]
            key = (order.request.resource, order.request.action, order.request.interval_ms)
            if self._repeated.get(key) == call_id:
                del self._repeated[key]
        return order

    def check(self) -> None:
        self._executor.check()
        repeated = {call_id for call_id, order in self._orders.items() if order.request.interval_ms}
        assert set(self._repeated.values()) == repeated, "a repeated operation without its order"
        assert len(self._repeated) == len(repeated), "an operation is repeated for two orders"
        assert len(self._orders) <= CLIENT_OPERATIONS_MAX, "too many orders"
