"""The client through which the Pacemaker-compatible tools talk to the cluster manager daemon.

It also has helpers for building small CIB edits and for reporting connection errors.
"""

from __future__ import annotations

import os
import sys

from standfast.base.exit_codes import EXIT_DISCONNECTED, EXIT_NO_SUCH_OBJECT, lazy_import_refused_exception, refusal
from standfast.cli.tool_runner import AGENT_RESOURCE_ID_ENV_VAR, print_error_reports
from standfast.client.daemon_connection import Connection, remarks
from standfast.client.daemon_connection import refusal as daemons_refusal
from standfast.client.local_files import CIB_USER_VARIABLE, request_fields_for_cib_user, selected_cib_file
from standfast.compat.xml_text import elements, format_tag, xpath_literal

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

    from standfast.base.report import Refused
    from standfast.base.status_reply import StatusReply

    Attributes = dict[str, str]
    Operation = dict[str, Any]


class ManagerClient:
    """A client that sends requests to the cluster manager, opening a new connection for each.

    If the environment names a CIB file (local_files.py), the client works on that file instead.
    """

    def __init__(self, client: str, timeout_s: float = 60.0, file: str | None = None) -> None:
        """Create a client for the cluster manager.

        `client` is the tool's name, which is recorded as the author of changes. `timeout_s` limits each call.
        `file` names a CIB file to work on instead of the running cluster, or is "" for the running cluster. If `file` is None,
        environment variables such as CIB_file decide.
        """
        self.client = client
        self.user = os.environ.get(CIB_USER_VARIABLE, "")
        """The user whose permissions apply, or "" for the user who runs the tool. Only root may choose another user."""
        self.file = selected_cib_file() if file is None else file
        self._timeout_s = timeout_s

    def call(self, verb: str, **arguments: Any) -> dict[str, Any]:
        """Send one request and return the reply. Raise Refused if it fails, with exit code 102 if the manager is not running."""
        reply = self._send_raw_request(verb, arguments)
        if not reply.get("ok", True):
            raise daemons_refusal(reply)
        print_error_reports(self.client, remarks(reply))
        return reply

    def status(self) -> StatusReply:
        return self.call("status")  # type: ignore[return-value]  # `cast` would load `typing`, which slows every tool.

    def _send_raw_request(self, verb: str, arguments: dict[str, Any]) -> dict[str, Any]:
        """Send a request to the cluster manager, and return the reply even if it reports an error.

        If the client works on a CIB file instead, an error raises Refused.
        """
        arguments |= request_fields_for_cib_user(verb)
        if self.file:
            from standfast.client.cib_file import CibFile

            return CibFile(self.file).call(verb, **arguments)
        if verb in ("cib.apply", "cib.query") and (resource := os.environ.get(AGENT_RESOURCE_ID_ENV_VAR)):
            arguments["resource"] = resource
        with Connection("manager", timeout_s=self._timeout_s) as connection:
            return connection.reply_to(verb, **arguments)

    def find_elements(self, xpath: str) -> list[tuple[str, Attributes]]:
        """Return the tag and attributes of each element that an XPath selects, without children. The list may be empty."""
        return _top_level_elements(self.query_xml_by_xpath(xpath))

    def query_xml_by_xpath(self, xpath: str) -> str:
        """Return the XML of the elements that an XPath selects, or "" if nothing matches."""
        try:
            reply = self._send_raw_request("cib.query", {"xpath": xpath})
        except lazy_import_refused_exception() as refused:
            if refused.exit_code == EXIT_NO_SUCH_OBJECT:
                return ""
            raise
        if not reply.get("ok", True):
            # An XPath often matches nothing, so handle that reply without the cost of an exception.
            if reply.get("exit_code") == EXIT_NO_SUCH_OBJECT:
                return ""
            raise daemons_refusal(reply)
        return str(reply["xml"])

    def apply(self, *operations: Operation, force: bool = False) -> None:
        """Apply the operations to the CIB atomically."""
        self.call("cib.apply", user="root", operations=list(operations), client=self.client, force=force)

    def whole_cib(self) -> str:
        return str(self.call("cib.query")["xml"])

    def local_node(self) -> tuple[str, str]:
        """Return the name and id of the local node."""
        reply = self.call("node.local")
        return str(reply["name"]), str(reply["node"])

    def defines_remote_node(self, name: str) -> bool:
        """Return True if a resource defines a remote or guest node of this name. It is listed only once it has connected."""
        primitives, literal = "/cib/configuration/resources//primitive", xpath_literal(name)
        connection = f"{primitives}[@id={literal}][@provider='pacemaker'][@type='remote']"
        guest = f"{primitives}/meta_attributes/nvpair[@name='remote-node'][@value={literal}]"
        return bool(self.query_xml_by_xpath(f"{connection} | {guest}"))

    def node_id(self, name: str) -> str:
        """Return the id of the named node. Raise Refused (exit code 105) if there is no such node."""
        return self.resolve_node(name)[1]

    def resolve_node(self, name_or_id: str) -> tuple[str, str]:
        """Look up a node by its id or case-insensitive name, and return its configured (name, id).

        Raise Refused (exit code 105) if there is no such node.
        """
        for _, attributes in self.find_elements("/cib/configuration/nodes/node"):
            name = attributes.get("uname", "")
            if name_or_id == attributes.get("id") or name_or_id.lower() == name.lower():
                return name or attributes["id"], attributes["id"]
        what, why = f"Could not map name={name_or_id} to a UUID", "there is no such node"
        raise refusal("tool.no-such-node", what, why, "crm_node -l", exit_code=EXIT_NO_SUCH_OBJECT)


def _top_level_elements(xml: str) -> list[tuple[str, Attributes]]:
    """Return the top-level elements of a query reply: its root, or the children of an `<xpath-query>` wrapper."""
    lines = xml.strip().splitlines()
    found = list(elements(xml))
    if not found:
        return []
    if found[0][0] != "xpath-query":
        return found[:1]
    depth = min((len(line) - len(line.lstrip()) for line in lines[1:-1]), default=0)
    tops = [line for line in lines[1:-1] if len(line) - len(line.lstrip()) == depth and not line.lstrip().startswith("</")]
    return [item for line in tops for item in list(elements(line))[:1]]


def make_modify_operation(scope: str, xml: str) -> Operation:
    """Return a CIB operation that merges `xml` into a section, creating any missing elements."""
    return {"kind": "modify", "scope": scope, "xml": xml, "allow_create": True}


def make_delete_operation(xpath: str, *, multiple: bool = True) -> Operation:
    """Return a CIB operation that deletes the elements that an XPath selects."""
    return {"kind": "delete", "xpath": xpath, "multiple": multiple}


def nested_xml(*levels: tuple[str, Attributes]) -> str:
    """Return XML text in which each (tag, attributes) pair is nested inside the previous one."""
    start = "".join(format_tag(name, dict(attributes), is_open=True) for name, attributes in levels[:-1])
    name, attributes = levels[-1]
    return start + format_tag(name, dict(attributes)) + "".join(f"</{name}>" for name, _ in reversed(levels[:-1]))


def report_if_disconnected(tool_name: str, refused: Refused) -> bool:
    """If the error means that the cluster is not running, print Pacemaker's connection errors and return True."""
    if refused.exit_code != EXIT_DISCONNECTED:
        return False
    sys.stderr.write("error: Could not connect to launcher: Connection refused\n")
    sys.stderr.write(f"{tool_name}: Connection to cluster failed: Connection refused\n")
    return True
