"""Receives the requests of local tools, checks the caller's permissions, and dispatches each request to its verb.

If ACLs are enabled (cib/access_control_lists.py), callers other than root and hacluster see only the parts of the CIB that they
may read. Their changes are checked and rewritten by cib/restricted_change.py, and are committed only if the configuration has
not changed meanwhile. They may not use cluster-wide verbs, such as fencing, stopping a node or subscribing to events.

When a node joins, the members must agree on a CIB again, which can take over a second on a busy host. As in Pacemaker, a
request that arrives during that time is delayed instead of refused.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import asdict
from typing import Any, cast

import msgspec

from standfast.api import permissions
from standfast.api.request_fields import first_invalid_field_error
from standfast.base.cluster_events import VerdictChanged
from standfast.base.effects import ControllerTimer, SetTimer
from standfast.base.exit_codes import EXIT_DISCONNECTED, EXIT_INSUFFICIENT_PRIVILEGES, EXIT_OLD_VERSION, EXIT_USAGE
from standfast.base.ids import US_PER_S, NodeId
from standfast.base.report import Refused, error
from standfast.base.status_reply import LapseJson, RouteJson, Situation, StatusReply
from standfast.cib import merge_conflicts
from standfast.cib.access_control_lists import Caller, cib_visible_to_caller, is_restricted_by_acls
from standfast.cib.change_format import Change, Operation, check_change_limits
from standfast.cib.cib_document import Cib
from standfast.cib.replicated_cib import ReplicatedCib
from standfast.cib.restricted_change import permitted_operations
from standfast.clouds.routed_addresses import route_statuses
from standfast.controller import cib_queries, status_records
from standfast.controller.coordinator.coordinator_role import CoordinatorRole
from standfast.controller.manager_messages import ForgetResourceHistory, RelayRemoteNodeCommand
from standfast.controller.node.local_node import LocalNode
from standfast.controller.node_effects import (
    AnswerFromHost,
    AskPlan,
    ClientId,
    ClientRequested,
    FailureProofUpdated,
    FiguresQuery,
    HistoryQuery,
    LogQuery,
    TrafficQuery,
)
from standfast.controller.observers.observer_effects import ChangeRequested, CommandAccepted
from standfast.controller.outgoing_messages import OutgoingMessages
from standfast.controller.requests.agent_changes import AgentChanges
from standfast.controller.requests.change_preview import ChangePreview
from standfast.controller.requests.pending_answers import Requester, RequestMustWait, rejected_change_report
from standfast.controller.status_records import NodeKey
from standfast.diagnosis.reachability import unreachable_services
from standfast.diagnosis.served_services import configured_services, current_lapses
from standfast.engine.engine_contract import CongestionChanged
from standfast.engine.layer_outage import NO_CLUSTER_LAYER_FLAG

DEFERRAL_US_MAX = 10 * US_PER_S
"""How long a request may be deferred. This is shorter than the tools' own timeout."""

DEFERRED_REQUESTS_MAX = 64
RECORDED_COMMAND_TEXT_BY_VERB = {
    "fence": "fence the node",
    "fence.confirm": "confirm that the node is down",
    "node.forget": "remove the node",
    "node.shutdown": "stop the cluster on this node",
    "resource.cleanup": "forget failures and history",
}
_VERBS_THAT_READ_NO_CIB = ("cib.apply", "network.look", "node.figures")
_VERBS_THAT_NAME_THE_CALLING_AGENT = ("cib.apply", "cib.query", "tool.call")


class ToolRequestDispatcher:
    """Dispatches each API request to the handler for its verb.

    After a membership change, requests that need the CIB wait until the members have synchronized it. An agent's request may
    also wait for the cluster (agent_changes.py). Invariant: at most DEFERRED_REQUESTS_MAX requests wait, and they are retried in
    order of arrival.
    """

    def __init__(
        self, node: LocalNode, role: CoordinatorRole, replica: ReplicatedCib, out: OutgoingMessages, verbs: HandlersByVerb
    ) -> None:
        self.node = node
        self.role = role
        self.replica = replica
        self.out = out
        self.congestion: CongestionChanged | None = None
        self.proof: dict[str, Any] | None = None
        self.agent_changes = AgentChanges(node.managers, replica, out, role.pending, is_restart=node.identity.is_node_started)
        self._verbs = verbs
        self._deferred: list[tuple[int, ClientRequested]] = []

    def on_request(self, event: ClientRequested) -> None:
        """Dispatch one API request. Defer it if it must wait, and reply with an error if it is refused."""
        count = len(self._deferred)
        self._serve(event, self.out.now.us + DEFERRAL_US_MAX)
        if len(self._deferred) > count:
            self._set_deferred_request_timer()

    def _serve(self, event: ClientRequested, until_us: int) -> None:
        may_wait = self.out.now.us < until_us and len(self._deferred) < DEFERRED_REQUESTS_MAX
        asker = Requester(event.connection, event.request.get("id"))
        try:
            request = ApiRequest(self, asker, event, may_wait=may_wait)
            self._verbs[event.request["verb"]](request)
            # An engine that has got a signal asks for the stop. Nobody has typed that.
            is_typed = not event.request.get("by_engine")
            if is_typed and (text := RECORDED_COMMAND_TEXT_BY_VERB.get(event.request["verb"])):
                target = str(event.request.get("node") or event.request.get("resource") or "")
                self.out.add(CommandAccepted(request.user, request.text_argument("client"), text, target))
        except Refused as refusal:
            if may_wait and isinstance(refusal, RequestMustWait):
                self._deferred.append((until_us, event))
            else:
                self.out.answer([asker.failure_reply(refusal)])

    def retry_deferred_requests(self) -> None:
        """Retry the deferred requests once the CIB is in sync, and refuse those that have waited too long."""
        self.agent_changes.review(is_congested=self.congestion is not None)
        waiting, self._deferred = self._deferred, []
        for until_us, event in waiting:
            if self.replica.is_synced or until_us <= self.out.now.us:
                self._serve(event, until_us)
            else:
                self._deferred.append((until_us, event))
        if len(self._deferred) < len(waiting):
            self._set_deferred_request_timer()

    def on_failure_prediction(self, event: FailureProofUpdated) -> None:
        self.proof = event.proof
        self.out.publish(VerdictChanged(event.proof["text"], len(event.proof["harms"]), event.is_news))

    def on_disconnect(self, connection: ClientId) -> None:
        self.out.answers.on_disconnect(connection)
        self._deferred = [(until_us, event) for until_us, event in self._deferred if event.connection != connection]

    def _set_deferred_request_timer(self) -> None:
        if self._deferred:
            self.out.add(SetTimer(max(self._deferred[0][0], self.out.now.us), ControllerTimer.DEFERRED_REQUESTS))


class ApiRequest:
    """One API request, with the helpers that verb handlers use. The methods raise Refused if the request is invalid.

    `cib` contains only the parts of the CIB that the caller may read.
    """

    def __init__(self, tools: ToolRequestDispatcher, requester: Requester, event: ClientRequested, *, may_wait: bool) -> None:
        refusal = permissions.permission_error_for_verb(
            str(event.request.get("verb")), event.uid, event.gid, tools.node.identity.admin_gid
        )
        if refusal is not None:
            raise Refused(refusal, exit_code=EXIT_INSUFFICIENT_PRIVILEGES)
        # Validate the fields here too, because requests from remote nodes bypass the validation at the local socket.
        fault = first_invalid_field_error(event.request)
        if fault is not None:
            raise Refused(fault, exit_code=EXIT_USAGE)
        self.asker = requester
        self.fields = event.request
        self.node = tools.node
        self.managers = tools.node.managers
        self.fencing = tools.role.fencing
        self.out = tools.out
        self._tools = tools
        self._may_wait = may_wait
        self._caller = Caller(event.user, event.groups)
        if event.uid == 0 and self.fields.get("user") and self.flag_argument("as_user"):
            self._caller = Caller(self.text_argument("user"))  # Root may act as another user, to test that user's ACLs.
        self.is_restricted = is_restricted_by_acls(tools.replica.cib.root, self._caller)
        self.user = (self.text_argument("user") if event.uid == 0 else "") or event.user or "root"
        """The user whom the history names. Only root may name another one, as the web page does."""
        if self.is_restricted and self.fields.get("verb") in _VERBS_THAT_READ_NO_CIB:
            # Reading the real CIB would be refused for a user who has no read permission, but may create objects.
            self.cib = Cib.empty()
        else:
            self.cib = cib_visible_to_caller(tools.replica.cib, self._caller)

    def text_argument(self, name: str) -> str:
        value = self.fields.get(name) or ""
        if not isinstance(value, str):
            raise usage_error(name, "a string is required")
        return value

    def flag_argument(self, name: str) -> bool:
        return self.fields.get(name) is True

    def require_admin(self, action: str) -> None:
        if self.is_restricted:
            why = f"with enable-acl only root and hacluster may {action}"
            raise Refused(
                error("cib.denied", "Permission denied", why, "ask an administrator"), exit_code=EXIT_INSUFFICIENT_PRIVILEGES
            )

    def require_synced_cib(self) -> None:
        if self.managers.view is None or not self._tools.replica.is_synced:
            what = "this node is not in the cluster at the moment"
            why = "its engine is not running, or it is still joining"
            remedy = "crm status shows when it has joined; corosync-cfgtool -s shows who is reachable"
            kind = Refused if self.managers.view is None else RequestMustWait
            raise kind(error("controller.no-view", what, why, remedy), exit_code=EXIT_DISCONNECTED)

    @property
    def _calling_agent(self) -> str:
        """Return the resource whose agent has sent this request, or "" if a person or another program has."""
        is_named = self.fields["verb"] in _VERBS_THAT_NAME_THE_CALLING_AGENT and not self.is_restricted
        return self.text_argument("resource") if is_named else ""

    def require_confirmed_configuration(self) -> None:
        """Defer this request if it comes from an agent whose last change of the configuration is still unconfirmed."""
        self._tools.agent_changes.admit_query(self._calling_agent)

    def answer(self, **fields: Any) -> None:
        self.out.answer([self.asker.success_reply(**fields)])

    def answer_from_host(self, query: HistoryQuery | TrafficQuery | LogQuery | FiguresQuery) -> None:
        self.out.add(AnswerFromHost(self.asker.connection, self.asker.id, query))

    def change(
        self,
        operations: tuple[Operation, ...],
        user: str,
        client: str,
        answer: dict[str, Any],
        *,
        forgotten: ResourceHistoryKeys = (),
        base: str = "",
        needs_plan: bool = True,
    ) -> None:
        """Submit a CIB change. Reply with `answer` and the new version once enough nodes have saved the change.

        `forgotten` lists the (node, resource) pairs whose operation history the change deletes. If `base` is set, the change
        is applied only if the configuration still has that version. Without `needs_plan`, it aborts no transition.
        """
        requested = operations
        if self.is_restricted:
            user = self._caller.user
            base = self._config_version_for_acl_check(base)
            wanted = Change(operations, self.out.cib_change_origin(user, client))
            check_change_limits(wanted)
            operations = permitted_operations(self._tools.replica.cib, wanted, self._caller)
        self.require_synced_cib()
        if (congestion := self._tools.congestion) is not None:
            if congestion.why:
                raise Refused(rejected_change_report(congestion), exit_code=EXIT_DISCONNECTED)
            raise Refused(error("api.congested", "too many requests are in flight", "", "try again in a moment"))

        own = tuple((node, resource) for node, resource in forgotten if not isinstance(node, str))
        change = Change(operations, self.out.cib_change_origin(user, client))
        agent = self._calling_agent
        is_watched = bool(agent) and self._tools.agent_changes.admit_change(agent, change, may_wait=self._may_wait)
        number = self.out.send(
            change,
            order=ForgetResourceHistory(own) if own else None,
            base=base,
            expected=not needs_plan,
        )
        for remote, resource in forgotten:
            if isinstance(remote, str):
                self.out.propose(order=RelayRemoteNodeCommand(remote, ForgetResourceHistory(((NodeId(0), resource),))))
        if self.fields["verb"] not in RECORDED_COMMAND_TEXT_BY_VERB:
            self.out.add(ChangeRequested(number, self.user, client, requested))
        self.out.answers.register_change_waiter(number, self.asker, answer, agent if is_watched else "")

    def _config_version_for_acl_check(self, base_version: str) -> str:
        """Return the current configuration version, against which a change's ACLs are checked.

        The change may be applied only to that version, because the check holds for no other. Raise Refused if the caller
        requires a different version in `base_version`.
        """
        current = str(self._tools.replica.cib.version).rpartition(".")[0]
        if base_version not in ("", current):
            raise Refused(
                error("cib.changed", "the configuration was changed meanwhile", "", "try again"), exit_code=EXIT_OLD_VERSION
            )
        return current

    def preview(self, operations: tuple[Operation, ...]) -> None:
        """Plan a change on the whole CIB without making it, and answer with what the caller may see of that plan."""
        change = Change(operations, self.out.cib_change_origin(self._caller.user, "preview"))
        preview = ChangePreview(self._tools.replica.cib, change, self._caller)
        self.plan(preview.answer, preview.after.to_compact_xml())

    def plan(self, render: Callable[[Any], Mapping[str, Any]], xml: bytes | None = None, *, only_situation: bool = False) -> None:
        """Ask the scheduler for a plan, and answer the request with `render(plan)` when the plan arrives.

        The plan is for the CIB in `xml`, or by default for the live CIB. With `only_situation`, `render` receives the cluster
        status as JSON instead of a Plan.
        """
        if xml is None and self.is_restricted:
            xml = self.cib.to_compact_xml()
        number = self.out.answers.register_plan_waiter(self.asker, render)
        if xml is None:
            self._tools.role.scheduler.request_plan(number, keep=False, only_situation=only_situation)
        else:
            self.out.add(AskPlan(number, self.out.now.wall_s, xml, only_situation=only_situation))

    def status(self, situation: bytes) -> StatusReply:
        """Build the reply to the `status` verb. `situation` is JSON from the scheduler, and is sent without decoding."""
        managers = self.managers
        root = self.cib.root
        quorum = managers.quorum
        if managers.coordinator is not None:
            state = "active"
        elif managers.view is not None:
            state = "joining"
        else:
            state = "disconnected"
        return {
            **merge_conflicts.cluster_status_fields_from_cib(root, self.out.now.wall_s, cast(Situation, msgspec.Raw(situation))),
            "stack": "corosync",
            "dc": managers.name(managers.coordinator) if managers.coordinator is not None else "",
            "dc_id": str(managers.coordinator or ""),
            "dc_version": cib_queries.cluster_option(root, "dc-version", status_records.DC_VERSION),
            "quorate": quorum is not None and quorum.quorate,
            "quorum_reason": quorum.reason if quorum is not None else "this node is not a member",
            "clocks_ahead_s": {
                managers.name(node): managers.clocks.wall_clock_offset_s(self.out.now, node) for node in managers.present_node_ids
            },
            "local_node": managers.name(managers.local),
            "local_state": state,
            "fencing": [asdict(record) for record in self.fencing.history.records()],
            "without_journal": {managers.name(node): reason for node, reason in managers.without_journal.items()},
            "without_engine": quorum is not None and NO_CLUSTER_LAYER_FLAG in quorum.flags,
            "without_manager": [managers.name(node) for node in self._tools.replica.members_without_manager],
            "fenced": managers.fenced_node_names,
            "in_grace_period": list(self._tools.role.fencing.nodes_in_grace_period),
            "held": [] if self.is_restricted else [asdict(action) for action in self._tools.role.holds.shown],
            "routes": [] if self.is_restricted else self._routes(),
            "unserved": [] if self.is_restricted else self._lapses(),
            "proof": None if self.is_restricted else self._tools.proof,
        }

    def _lapses(self) -> list[LapseJson]:
        services = configured_services(self.cib.root).values()
        return [*current_lapses(self.cib.root, services), *unreachable_services(self.cib.root, services)]

    def _routes(self) -> list[RouteJson]:
        settings = self.managers.settings
        if not settings.has_routed_address:
            return []
        root = self.cib.root
        routes = []
        for route in route_statuses(root):
            unmanaged = settings.unmanaged_resources(cib_queries.node_id(root, route.holder) or "")
            routes.append(route.as_json(is_managed=route.address.resource not in unmanaged))
        return routes


HandlersByVerb = Mapping[str, Callable[[ApiRequest], None]]
ResourceHistoryKeys = tuple[tuple[NodeKey, str], ...]


def usage_error(name: str, why: str) -> Refused:
    return Refused(error("api.usage", f"{name}: {why}"), exit_code=EXIT_USAGE)
