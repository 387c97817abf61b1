"""A fake cluster for the web page: a CIB behind the local API's sockets, to which the scheduler's plans are applied.

`PageRig` serves the page for that cluster on loopback, as standfast-web does, in a separate thread.
"""

from __future__ import annotations

import asyncio
import http.client
import json
import threading
import time
from collections.abc import Callable, Coroutine, Iterator
from pathlib import Path
from typing import Any, TypeVar
from urllib.parse import urlencode

import lxml.html
from lxml import etree

from standfast.base.api_message import ApiMessage
from standfast.base.report import Refused, Report, error
from standfast.cib.access_control_lists import Caller as AclCaller
from standfast.cib.change_format import Change, Origin, operation_from_json
from standfast.cib.cib_document import Cib
from standfast.client import web_page
from standfast.client.cib_file import CibFile
from standfast.controller.requests.change_preview import ChangePreview
from standfast.runtime.api_server import Caller, JsonLineServer, failure, success
from standfast.scheduler.plan import schedule
from standfast.scheduler.simulate import simulate_graph_execution
from standfast.shell.editing.change_preview import InMemoryCib

T = TypeVar("T")
NODES = ("node-1", "node-2")
CIB = """<cib have-quorum="1" dc-uuid="1" crm_feature_set="3.16.1" validate-with="pacemaker-3.9" epoch="1" num_updates="0"
 admin_epoch="0"><configuration><crm_config><cluster_property_set id="o">
<nvpair id="o1" name="stonith-enabled" value="false"/><nvpair id="o2" name="cluster-name" value="shop"/></cluster_property_set>
</crm_config><nodes><node id="1" uname="node-1"/><node id="2" uname="node-2"/></nodes><resources>
<primitive id="ha-vip" class="ocf" provider="heartbeat" type="IPaddr2"><instance_attributes id="ip">
<nvpair id="ip1" name="ip" value="172.16.0.100"/></instance_attributes></primitive>
<group id="shop"><primitive id="db" class="ocf" provider="heartbeat" type="Dummy"/>
<primitive id="web" class="ocf" provider="heartbeat" type="Dummy"/></group></resources><constraints/>
<rsc_defaults><meta_attributes id="d"><nvpair id="d1" name="resource-stickiness" value="1000"/></meta_attributes></rsc_defaults>
</configuration><status>
<node_state id="1" uname="node-1" in_ccm="true" crmd="online" join="member" expected="member"/>
<node_state id="2" uname="node-2" in_ccm="true" crmd="online" join="member" expected="member"/></status></cib>"""
VAULT = """<primitive id="vault" class="ocf" provider="heartbeat" type="Dummy"><meta_attributes id="vault-meta">
<nvpair id="vault-role" name="target-role" value="Stopped"/></meta_attributes></primitive>"""
HIDE_VAULT = """<acls><acl_role id="operator"><acl_permission id="all" kind="write" xpath="/cib"/>
<acl_permission id="not-vault" kind="deny" reference="vault"/></acl_role>
<acl_target id="oper"><role id="operator"/></acl_target></acls>"""


class StoredCluster:
    """Answers requests in place of the manager and the engine. `denied` holds the verbs that the ACLs deny the user."""

    def __init__(self, cib: str = CIB) -> None:
        self.draft = InMemoryCib(cib.encode())
        self.entries: list[ApiMessage] = []
        self.on_their_way: list[str] = []
        self.logs: dict[str, list[str]] = {node: [] for node in NODES}
        self.outputs: list[ApiMessage] = []
        self.denied: set[str] = set()
        self.user = ""  # Access rules apply to this user.
        self.requests: list[ApiMessage] = []
        self.followers: list[tuple[int, ApiMessage]] = []
        self.status_fields: ApiMessage = {"local_node": "node-1", "local_state": "active"}
        self.manager: JsonLineServer | None = None
        self.engine: JsonLineServer | None = None
        self.silent: set[int] = set()
        self.is_hung = False
        self.settle()

    async def start(self, run_dir: Path) -> None:
        self.manager = JsonLineServer(run_dir / "manager.sock", 0o600, self.asked)
        self.engine = JsonLineServer(run_dir / "engine.sock", 0o600, self.engine_asked)
        await self.manager.start()
        await self.engine.start()

    async def stop(self) -> None:
        for server in (self.manager, self.engine):
            assert server is not None
            await server.stop()
        await asyncio.sleep(0)

    def asked(self, caller: Caller, request: ApiMessage) -> None:
        assert self.manager is not None
        self.requests.append(request)
        if self.is_hung:
            return
        try:
            answer = self.answer(caller, request)
        except Refused as refused:
            answer = failure(request, *refused.reports, exit_code=refused.exit_code)
        self.manager.send(caller.connection, answer)

    def answer(self, caller: Caller, request: ApiMessage) -> ApiMessage:
        arguments = {name: value for name, value in request.items() if name not in ("id", "verb")}
        verb = request["verb"]
        if verb in self.denied:
            raise Refused(Report("cib.denied", "error", "Permission denied"), exit_code=4)  # type: ignore[arg-type]
        match verb:
            case "node.local":
                return success(request, name="node-1", node="1")
            case "history":
                found = [entry for entry in self.entries if entry["at_us"] >= request["since_us"]]
                return success(request, entries=found, on_their_way=self.on_their_way)
            case "resource.log":
                if request["node"] not in self.logs:
                    raise Refused(error("manager.log-unreadable", f"the log of {request['node']} cannot be read"))
                return success(request, node=request["node"], lines=self.logs[request["node"]], outputs=self.outputs)
            case "events":
                self.followers.append((caller.connection, request))
                return success(request, event={"kind": "hello"}, end=False)
            case "status":
                return success(request, **{**CibFile.call(self.draft, "status", user=self.user), **self.status_fields})
            case "cib.preview":
                change = Change(tuple(map(operation_from_json, request["operations"])), Origin(self.user, "", "", 0))
                preview = ChangePreview(Cib(self.draft.root()), change, AclCaller(self.user))
                return success(request, **preview.answer(schedule(preview.after.root, int(time.time()))))
        if self.user and verb.startswith("cib."):
            reply = CibFile.call(self.draft, verb, **arguments | {"user": self.user, "as_user": True})
        else:
            reply = self.draft.call(verb, **arguments)
        if verb in ("cib.apply", "resource.cleanup"):
            self.settle()
        return success(request, **reply)

    def engine_asked(self, caller: Caller, request: ApiMessage) -> None:
        assert self.engine is not None
        peers = [
            {"node": node, "name": "", "links": [[f"10.0.0.{node}", node not in self.silent]], "rtt_us": 310, "member": True}
            for node in (1, 2)
        ]
        self.engine.send(caller.connection, success(request, status={"cluster_name": "shop", "peers": peers}))

    def settle(self) -> None:
        """Apply the scheduler's plan to the CIB, and notify the event subscribers."""
        root = self.draft.root()
        for _ in range(3):
            root = simulate_graph_execution(root, schedule(root, int(time.time())).graph, int(time.time())).cib
        root.set("num_updates", str(int(self.draft.root().get("num_updates", "0")) + 1))
        self.draft.replace(etree.tostring(root))
        self.tell("cib")

    def change(self, xpath: str, xml: str) -> None:
        """Add `xml` to the configuration at `xpath`, as another user would."""
        self.draft.call("cib.apply", operations=[{"kind": "create", "xpath": xpath, "xml": xml}])
        self.settle()

    def add_secret(self) -> None:
        pair = '<nvpair id="hush" name="fake" value="lrm://"/>'
        self.change("//primitive[@id='db']", f'<instance_attributes id="db-secret">{pair}</instance_attributes>')

    def restrict_user(self) -> None:
        """Let the user change everything except the stopped resource `vault`, which access rules hide."""
        self.change("//resources", VAULT)
        self.change("//configuration", HIDE_VAULT)
        self.change("//cluster_property_set", '<nvpair id="acl" name="enable-acl" value="true"/>')
        self.user = "oper"

    def lose(self, node: str) -> None:
        """Mark a node as down, and let the others take over."""
        root = self.draft.root()
        state = root.find(f"status/node_state[@uname='{node}']")
        assert state is not None
        state.attrib.update({"in_ccm": "false", "crmd": "offline", "join": "down", "expected": "down"})
        for history in state.findall("lrm"):
            state.remove(history)
        self.draft.replace(etree.tostring(root))
        self.settle()

    def tell(self, kind: str) -> None:
        for connection, request in self.followers:
            assert self.manager is not None
            self.manager.send(connection, success(request, event={"kind": kind}, end=False))


async def _end_all() -> None:
    """Cancel the remaining tasks and shut down the loop's helpers, as asyncio.run does at the end."""
    others = asyncio.all_tasks() - {asyncio.current_task()}
    for task in others:
        task.cancel()
    await asyncio.gather(*others, return_exceptions=True)
    await asyncio.get_running_loop().shutdown_asyncgens()
    await asyncio.get_running_loop().shutdown_default_executor()


class PageRig:
    """Serves the page of a StoredCluster on a loopback port, and acts as a minimal browser."""

    def __init__(self, run_dir: Path, cluster: StoredCluster, certificate: str = "") -> None:
        from standfast.tools.page_server import serve_web_interface

        self.cluster = cluster
        self.loop = asyncio.new_event_loop()
        self.ended = asyncio.Event()
        self._thread = threading.Thread(target=self.loop.run_forever, daemon=True)
        self._thread.start()
        self.do(cluster.start(run_dir))
        started: list[str] = []
        self._serving = asyncio.run_coroutine_threadsafe(
            serve_web_interface("localhost", 0, certificate, self.ended, started.append), self.loop
        )
        while not started:
            assert not self._serving.done(), self._serving.exception()
            time.sleep(0.01)
        self.address = started[0]
        self.port = int(self.address.rpartition(":")[2].strip("/"))
        self.cookie = ""

    def do(self, work: Coroutine[Any, Any, T]) -> T:
        return asyncio.run_coroutine_threadsafe(work, self.loop).result(10)

    def call(self, act: Callable[..., None], *arguments: object) -> None:
        """Call `act` in the servers' thread, and wait for it."""

        async def work() -> None:
            act(*arguments)

        self.do(work())

    def close(self) -> None:
        self.loop.call_soon_threadsafe(self.ended.set)
        self._serving.result(10)
        self.do(self.cluster.stop())
        self.do(_end_all())
        self.loop.call_soon_threadsafe(self.loop.stop)
        self._thread.join(10)
        self.loop.close()

    def log_in(self) -> None:
        status, headers, _ = self.ask("POST", "/login", ticket=web_page.log_in()["ticket"])
        assert status == 303
        self.cookie = headers["Set-Cookie"].partition(";")[0]

    def ask(self, method: str, path: str, /, origin: str = "", **form: str) -> tuple[int, dict[str, str], str]:
        """Send one HTTP request, and return the response's status, headers and text."""
        connection = http.client.HTTPConnection("localhost", self.port, timeout=20)
        headers = {"Cookie": self.cookie, "Content-Type": "application/x-www-form-urlencoded"}
        connection.request(method, path, urlencode(form) if form else None, headers | ({"Origin": origin} if origin else {}))
        answer = connection.getresponse()
        text = answer.read().decode()
        connection.close()
        return answer.status, dict(answer.getheaders()), text

    def submit(self, html: str, **values: str) -> tuple[int, str]:
        """Submit the last form of a page as a browser does, with some of its fields changed. A preview's form commits."""
        form = lxml.html.fromstring(html).forms[-1]
        status, _, answer = self.ask("POST", form.action, **dict(form.form_values()) | values)
        return status, answer

    def act(self, **action: str) -> tuple[int, str]:
        """Preview an action, and confirm it unless it is refused."""
        status, _, html = self.ask("GET", f"/preview?{urlencode(action)}")
        return self.submit(html) if status == 200 else (status, html)

    def undo(self, done_html: str) -> tuple[int, str]:
        """Follow the Undo link of a commit's result, and confirm its preview unless it is refused."""
        (link,) = lxml.html.fromstring(done_html).xpath("//a[starts-with(@href, '/undo/')]/@href")
        status, _, html = self.ask("GET", link)
        return self.submit(html) if status == 200 else (status, html)

    def news(self, seen: str = "") -> dict[str, Any]:
        return json.loads(self.ask("GET", f"/news?seen={seen}")[2])


def entry(kind: str, at_us: int, node: str = "node-2", **facts: Any) -> ApiMessage:
    """Return a history entry as the manager reports it."""
    return {"node": node, "number": at_us, "at_us": at_us, "kind": kind, "facts": facts}


def events(page: PageRig, path: str = "/?") -> Iterator[dict[str, str]]:
    """Follow a view as page.js does, and yield the sections that each update changes, by id."""
    seen, shown = "", {}
    while True:
        if (version := page.news(seen)["version"]) != seen:
            seen, document = version, lxml.html.fromstring(page.ask("GET", f"{path}&update")[2])
            parts = document.xpath("//section[@id] | //*[@id='services']")
            fresh = {each.get("id"): lxml.html.tostring(each, encoding="unicode") for each in parts}
            yield {name: html for name, html in fresh.items() if shown.get(name) != html}
            shown = fresh
