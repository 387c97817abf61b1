"""A fake manager for shell tests: a real CIB behind the local API, and resources that start, stop and move instantly.

A resource's location follows from target-role, standby, bans and moves, so that the shell sees the effect of its commands.
`FakeManager.connect` connects within the process. `serve` puts the same manager behind a Unix socket.
"""

from __future__ import annotations

import contextlib
import io
import json
import socket
import threading
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from lxml import etree

from standfast.api.status_json import cluster_state_to_json
from standfast.base.api_message import ApiMessage
from standfast.base.cluster_status import NodeStatus, ObservedClusterState, ResourceStatus
from standfast.base.report import Refused, Report, Severity, error
from standfast.cib.apply_change import apply, query
from standfast.cib.change_format import Change, Operation, OpKind, Origin, operation_from_json
from standfast.cib.cib_document import Cib
from standfast.controller.requests.change_preview import ChangePreview
from standfast.diagnosis.readiness_report import StoredData
from standfast.executor.agent_metadata import AgentMetadata, Parameter
from standfast.scheduler.plan import schedule
from standfast.shell import agent_lookup
from standfast.shell.command_context import GlobalOptions
from standfast.shell.editing import new_databases
from standfast.shell.running_cluster import RunningCluster
from standfast.shell.shell_output import Output
from standfast.shell.shell_session import Session
from tests.unit.shell.circumstances import Plain, Restricted

INSTALLED = {
    ("ocf", "heartbeat", "Dummy"): AgentMetadata("Dummy", parameters=(Parameter("fake"), Parameter("state"))),
    ("ocf", "pacemaker", "Dummy"): AgentMetadata("Dummy", parameters=(Parameter("fake"),)),
}


def _installed(standard: str, provider: str, agent_type: str) -> AgentMetadata:
    found = INSTALLED.get((standard, provider, agent_type))
    if found is None:
        raise Refused(error("agents.missing", f"{standard}:{provider}:{agent_type} is not installed here"))
    return found


def _providers(agent_type: str) -> tuple[str, ...]:
    return tuple(sorted(provider for _, provider, name in INSTALLED if name == agent_type))


# The tests must not depend on which agents are installed on this machine.
agent_lookup.installed_metadata = _installed
agent_lookup.installed_providers = _providers

# The fake nodes have empty database servers, and no secret may be written on this machine.
new_databases._stored_data_by_node = lambda _session, _query, nodes: dict.fromkeys(nodes, StoredData())
new_databases.create_secrets = lambda _session, _database: None

NOW_S = 1_795_000_000

EMPTY = b"""<cib crm_feature_set="3.16.1" validate-with="pacemaker-3.9" admin_epoch="0" epoch="4" num_updates="0"
 cib-last-written="Sun Aug 23 10:00:00 2026"><configuration><crm_config/><nodes>
<node id="2886729738" uname="test-node-1"/><node id="2886729748" uname="test-node-2"/></nodes><resources/><constraints/>
</configuration><status>
<node_state id="2886729738" uname="test-node-1" in_ccm="true" crmd="online" join="member" expected="member"/>
<node_state id="2886729748" uname="test-node-2" in_ccm="true" crmd="online" join="member" expected="member"/></status></cib>"""

SESSION = """primitive ha-vip IPaddr2 \\
  params ip=172.16.0.100 cidr_netmask=32 arp_count=10 arp_count_refresh=5 \\
  op monitor interval=10s \\
  meta target-role=Started
property cib-bootstrap-options: \\
  have-watchdog=false dc-version=1.1.18-2b07d5c5a9 cluster-infrastructure=corosync \\
  cluster-name=test-cluster stonith-action=reboot no-quorum-policy=ignore \\
  stonith-enabled=false last-lrm-refresh=1596896556 maintenance-mode=false
rsc_defaults rsc-options: \\
  resource-stickiness=1000
"""


class FakeManager:
    """Answers requests as api_protocol.py specifies.

    The operations in `before_apply` are applied once before the next change, to simulate a concurrent edit by another user.
    """

    circumstance = Plain()

    def __init__(self, xml: bytes = EMPTY) -> None:
        self.cib = Cib.parse(xml, "test")
        self.places: dict[str, str] = {}
        self.requests: list[ApiMessage] = []
        self.before_apply: list[Operation] = []
        self.refusals: dict[str, Refused] = {}
        self.secrets: ApiMessage = {"is_shared": False, "held": {}, "conflicts": []}
        self.sticks: set[str] = set()
        self.remarks: list[ApiMessage] = []  # reports to include in the answer to a change

    # ---- the verbs ---------------------------------------------------------------------------------------------------

    def answer(self, request: ApiMessage) -> list[ApiMessage]:
        self.requests.append(request)
        number = request.get("id")
        try:
            refusal = self.refusals.get(request["verb"])
            if refusal is not None:
                raise refusal
            replies = getattr(self, "verb_" + request["verb"].replace(".", "_"))(request)
        except Refused as refused:
            reports = [{**report._asdict(), "severity": report.severity.value} for report in refused.reports]
            return [{"id": number, "ok": False, "exit_code": refused.exit_code, "reports": reports}]
        return [{"id": number, "ok": True, **reply} for reply in (replies if isinstance(replies, list) else [replies])]

    def verb_cib_query(self, request: ApiMessage) -> ApiMessage:
        xml = query(self.circumstance.visible(self.cib), request.get("scope", ""), request.get("xpath", ""))
        return {"xml": xml, "version": str(self.cib.version), "is_partial": self.circumstance.is_partial}

    def verb_cib_apply(self, request: ApiMessage) -> ApiMessage:
        if self.before_apply:
            others, self.before_apply = tuple(self.before_apply), []
            apply(self.cib, Change(others, Origin("somebody", "else", "test-node-2", NOW_S)))
        base = request.get("base_version", "")
        if base and base.rpartition(".")[0] != str(self.cib.version).rpartition(".")[0]:
            raise Refused(error("cib.changed-meanwhile", "someone else has changed the configuration"), exit_code=103)
        operations = tuple(
            Operation(
                OpKind(item["kind"]),
                item.get("scope", ""),
                item.get("xpath", ""),
                item.get("xml", ""),
                allow_create=item.get("allow_create", False),
            )
            for item in request["operations"]
        )
        origin = Origin(request.get("user", ""), request.get("client", ""), "test-node-1", NOW_S)
        self.cib = self.circumstance.changed(self.cib, Change(operations, origin))
        return {"version": str(self.cib.version), **({"reports": self.remarks} if self.remarks else {})}

    def verb_cib_preview(self, request: ApiMessage) -> ApiMessage:
        """Only a user who cannot read the whole CIB asks for this."""
        change = Change(tuple(map(operation_from_json, request["operations"])), Origin("", "", "", NOW_S))
        preview = ChangePreview(self.circumstance.whole(self.cib), change, Restricted.CALLER)
        return preview.answer(schedule(preview.after.root, NOW_S))

    def verb_status(self, request: ApiMessage) -> ApiMessage:
        return {
            "stack": "corosync",
            "dc": "test-node-1",
            "dc_version": "2.1.5",
            "quorate": True,
            "quorum_reason": "",
            "now_s": NOW_S,
            "last_change": "Sun Aug 23 10:00:00 2026",
            "last_change_user": "root",
            "last_change_client": "crm",
            "last_change_node": "test-node-1",
            "version": str(self.cib.version),
            "local_node": "test-node-1",
            "local_state": "active",
            "situation": cluster_state_to_json(self.situation()),
        }

    def verb_secrets(self, request: ApiMessage) -> ApiMessage:
        return self.secrets

    def verb_wait(self, request: ApiMessage) -> ApiMessage:
        return {"stable": True}

    def verb_events(self, request: ApiMessage) -> list[ApiMessage]:
        return [
            {"event": {"kind": "hello"}, "end": False},
            {"event": {"kind": "action", "resource": "ha-vip", "node": "test-node-1", "operation": "stop", "state": "started"}},
            {
                "event": {
                    "kind": "action",
                    "resource": "ha-vip",
                    "node": "test-node-1",
                    "operation": "stop",
                    "state": "done",
                    "rc": 0,
                }
            },
            {"event": {"kind": "cib", "version": "0.5.0"}, "end": True},
        ]

    def verb_plan(self, request: ApiMessage) -> ApiMessage:
        scores = [{"function": "pcmk__primitive_assign", "resource": "ha-vip", "node": "test-node-1", "points": 1_000_000}]
        return {"summary": [], "scores": scores, "notices": []}

    def verb_resource_cleanup(self, request: ApiMessage) -> ApiMessage:
        names = [request["resource"]] if request.get("resource") else list(self.primitives())
        return {"cleaned": [[name, "test-node-1"] for name in names]}

    def verb_node_networks(self, request: ApiMessage) -> ApiMessage:
        return {"node": request["node"]}

    def verb_node_forget(self, request: ApiMessage) -> ApiMessage:
        return {}

    # ---- the state of the resources ----------------------------------------------------------------------------------

    def primitives(self) -> dict[str, etree._Element]:
        found = self.cib.root.iterfind("configuration/resources//primitive")
        return {element.get("id") or "": element for element in found}

    def standby(self, node: str) -> bool:
        path = f"configuration/nodes/node[@uname='{node}']/instance_attributes/nvpair[@name='standby']"
        pairs = [*self.cib.root.findall(path)]
        path = f"status/node_state[@uname='{node}']/transient_attributes/instance_attributes/nvpair[@name='standby']"
        return any(pair.get("value") == "on" for pair in [*pairs, *self.cib.root.findall(path)])

    def is_managed(self, element: etree._Element | None) -> bool:
        """Return True if the resource is managed. For an orphan (None), only the cluster's maintenance-mode counts."""
        options = self.cib.root.iterfind("configuration/crm_config/cluster_property_set/nvpair[@name='maintenance-mode']")
        own = () if element is None else element.iterfind("meta_attributes/nvpair[@name='is-managed']")
        return not any(pair.get("value") == "true" for pair in options) and not any(pair.get("value") == "false" for pair in own)

    def place(self, name: str, element: etree._Element) -> str:
        if self.places.get(name) and not self.is_managed(element):
            return self.places[name]
        nodes = [node.get("uname") or "" for node in self.cib.root.iterfind("configuration/nodes/node")]
        roles = [pair.get("value") for pair in element.iterfind("meta_attributes/nvpair[@name='target-role']")]
        parent = element.getparent()
        if parent is not None and parent.tag in ("group", "clone"):
            roles += [pair.get("value") for pair in parent.iterfind("meta_attributes/nvpair[@name='target-role']")]
        if "Stopped" in roles and name not in self.sticks:
            return ""
        free = [node for node in nodes if not self.standby(node)]
        for constraint in self.cib.root.iterfind("configuration/constraints/rsc_location"):
            if constraint.get("rsc") == name and constraint.get("score") == "-INFINITY":
                free = [node for node in free if node != constraint.get("node")]
            elif constraint.get("rsc") == name and constraint.get("node") in free and name not in self.sticks:
                return constraint.get("node") or ""
        now = self.places.get(name, "")
        return now if now in free else free[0] if free else ""

    def situation(self) -> ObservedClusterState:
        resources = []
        for name, element in self.primitives().items():
            node = self.place(name, element)
            self.places[name] = node
            agent = ":".join(part for part in (element.get("class"), element.get("provider"), element.get("type")) if part)
            role = "Started" if node else "Stopped"
            wanted = element.find("meta_attributes/nvpair[@name='target-role']")
            target = "" if wanted is None else wanted.get("value") or ""
            places = (node,) if node else ()
            managed = self.is_managed(element)
            status = ResourceStatus(name, "primitive", agent, role, target, nodes=places, active=bool(node), managed=managed)
            resources.append(status)
        for name in [name for name in self.places if name not in self.primitives()]:
            if self.is_managed(None):
                del self.places[name]  # The orphan is stopped.
            elif self.places[name]:
                nodes = (self.places[name],)
                resources.append(ResourceStatus(name, "primitive", nodes=nodes, active=True, orphaned=True, managed=False))
        known = tuple(
            NodeStatus(node.get("uname") or "", node.get("id") or "", online=True, standby=self.standby(node.get("uname") or ""))
            for node in self.cib.root.iterfind("configuration/nodes/node")
        )
        pairs = self.cib.root.iterfind("configuration/crm_config/cluster_property_set/nvpair")
        options = tuple((pair.get("name") or "", pair.get("value") or "") for pair in pairs)
        return ObservedClusterState(known, tuple(resources), (), (), (), options, len(resources), 0, 0)

    # ---- access for the tests ----------------------------------------------------------------------------------------

    def connect(self, timeout_s: float) -> FakeLink:
        return FakeLink(self)

    def tree(self) -> etree._Element:
        return self.cib.root

    def find(self, path: str) -> etree._Element | None:
        return self.cib.root.find(f"configuration/{path}")


class FakeLink:
    """A connection to the fake manager within the process. Requests and replies still pass through JSON."""

    def __init__(self, manager: FakeManager) -> None:
        self.manager = manager

    def call(self, verb: str, **arguments: Any) -> ApiMessage:
        return next(self.stream(verb, **arguments))

    def stream(self, verb: str, **arguments: Any) -> Iterator[ApiMessage]:
        for reply in self.manager.answer(json.loads(json.dumps({"id": 1, "verb": verb, **arguments}))):
            if not reply["ok"]:
                reports = [Report(**{**fields, "severity": Severity(fields["severity"])}) for fields in reply["reports"]]
                raise Refused(*reports, exit_code=reply["exit_code"])
            yield json.loads(json.dumps(reply))

    def close(self) -> None:
        pass


class Shell:
    """A shell session whose output is captured."""

    def __init__(self, manager: FakeManager | None = None, answers: tuple[str, ...] = (), **options: Any) -> None:
        self.manager = manager or FakeManager()
        self.out, self.err = io.StringIO(), io.StringIO()
        self.questions: list[str] = []
        self.answers = list(answers)
        self.output = Output(self.out, self.err, is_interactive=bool(answers), environment={}, read=self.reply)
        self.session = Session(self.output, RunningCluster(self.manager.connect), GlobalOptions(**options), now_s=lambda: NOW_S)

    def reply(self, question: str) -> str:
        self.questions.append(question)
        return self.answers.pop(0)

    def _printed(self) -> tuple[str, str]:
        return self.manager.circumstance.without_additions(self.out.getvalue()), self.err.getvalue()

    def run(self, *words: str) -> tuple[bool, str, str]:
        """Run one command line. Return whether it succeeded, and its stdout and stderr."""
        self.out.seek(0), self.out.truncate(), self.err.seek(0), self.err.truncate()
        good = self.session.run_command_line(words)
        return good, *self._printed()

    def type(self, *lines: str) -> tuple[bool, str, str]:
        """Type lines at the prompt. Return whether all succeeded, and their stdout and stderr."""
        from standfast.shell.prompt import run_line

        self.out.seek(0), self.out.truncate(), self.err.seek(0), self.err.truncate()
        results = [run_line(self.session, line) for line in lines]
        good = all(results)
        return good, *self._printed()

    def file(self, text: str, *levels: str, is_strict: bool = False) -> tuple[bool, str, str]:
        """Run `text` as a file of commands. Return whether it succeeded, and its stdout and stderr."""
        from standfast.shell.command_files import run_commands_in_text, run_commands_until_failure

        was, self.output.is_interactive = self.output.is_interactive, False
        self.out.seek(0), self.out.truncate(), self.err.seek(0), self.err.truncate()
        try:
            self.session.enter_named_levels(levels)
            good = (run_commands_until_failure if is_strict else run_commands_in_text)(self.session, text, "FILE")
        except Refused as refused:
            self.output.print_reports(refused.reports)
            good = False
        self.output.is_interactive = was
        return good, *self._printed()


@contextlib.contextmanager
def serve(manager: FakeManager, run_dir: Path) -> Iterator[None]:
    """Serve the manager on RUN_DIR/manager.sock, with one thread per connection."""
    listener = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
    listener.bind(str(run_dir / "manager.sock"))
    listener.listen()
    lock = threading.Lock()

    def talk(connection: socket.socket) -> None:
        with connection, connection.makefile("rwb") as stream:
            for line in stream:
                with lock:
                    replies = manager.answer(json.loads(line))
                for reply in replies:
                    stream.write(json.dumps(reply).encode() + b"\n")
                stream.flush()

    def accept() -> None:
        with contextlib.suppress(OSError):
            while True:
                connection, _ = listener.accept()
                threading.Thread(target=talk, args=(connection,), daemon=True).start()

    thread = threading.Thread(target=accept, daemon=True)
    thread.start()
    try:
        yield
    finally:
        listener.shutdown(socket.SHUT_RDWR)
        listener.close()
        thread.join(2)
