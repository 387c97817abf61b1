"""Lets tools work on a CIB file instead of the running cluster, as Pacemaker's tools do with CIB_file.

Requests that need a running cluster are refused. Changes follow the same rules as in the cluster, and are
validated against the schema.

The file may have any encoding and may be compressed: scheduler inputs (`pe-input-12.bz2`) use bzip2, and backups often use
gzip or xz. The file is rewritten in place, because pcs and other callers keep it open and read the result from it.
"""

from __future__ import annotations

import contextlib
import os
import sys
import time
from collections.abc import Iterator
from functools import cache
from typing import IO, TYPE_CHECKING, Any

from standfast.base.api_message import ApiMessage
from standfast.base.exit_codes import (
    EXIT_CANNOT_CREATE,
    EXIT_CONFIG,
    EXIT_DATA_ERROR,
    EXIT_DISCONNECTED,
    EXIT_NO_INPUT,
    EXIT_NO_SUCH_OBJECT,
    EXIT_OLD_VERSION,
)
from standfast.base.input_limits import CIB_BYTES_MAX, read_all_within_limit
from standfast.base.releases import NEWEST_PROTOCOL_LEVEL
from standfast.base.report import Refused, Report, error
from standfast.client.local_files import CIB_SHADOW_VARIABLE

if TYPE_CHECKING:
    from lxml.etree import _Element as Element

    from standfast.base.status_reply import StatusReply
    from standfast.cib.access_control_lists import Caller
    from standfast.cib.change_format import Change, Operation
    from standfast.cib.cib_document import Cib


STANDARD_INPUT_PATH = "-"
QUORUM_AND_DC_ATTRIBUTES = ("have-quorum", "dc-uuid")


_COMPRESSION_MAGIC = {b"BZh": "bz2", b"\x1f\x8b": "gzip", b"\xfd7zXZ\x00": "lzma"}
"""Maps the magic bytes of a compressed file to the module that decompresses it."""


@cache  # stdin can be read only once, but a command may need the CIB several times.
def _read_standard_input() -> bytes:
    return read_xml_stream(sys.stdin.buffer)


def read_cib(path: str) -> bytes:
    """Return the XML in a CIB file. The path `-` means standard input.

    Raise Refused with exit code 105 if the file is missing, or 66 if it is unreadable.
    """
    try:
        return _read_standard_input() if path == STANDARD_INPUT_PATH else read_xml_file(path)
    except OSError as fault:
        what, code, remedy = f"the CIB {path} cannot be read", EXIT_NO_INPUT, ""
        if isinstance(fault, FileNotFoundError):
            code = EXIT_NO_SUCH_OBJECT
            remedy = "make the draft with crm_shadow --create, or unset CIB_shadow" if os.environ.get(CIB_SHADOW_VARIABLE) else ""
        raise Refused(error("cib.file", what, fault.strerror or "", remedy), exit_code=code) from None


def _overwrite(stream: IO[bytes], data: bytes) -> None:
    stream.seek(0)
    stream.write(data)
    stream.truncate()
    stream.flush()


def acl_caller_for_user(user: str) -> Caller:
    import grp
    import pwd

    from standfast.cib.access_control_lists import Caller

    groups = {entry.gr_name for entry in grp.getgrall() if user in entry.gr_mem}
    with contextlib.suppress(KeyError):
        groups.add(grp.getgrgid(pwd.getpwnam(user).pw_gid).gr_name)
    return Caller(user, tuple(sorted(groups)))


class CibFile:
    """A stand-in for a connection to the cluster manager, which answers requests from a CIB file instead.

    Every request reads the file again.
    """

    def __init__(self, path: str) -> None:
        self.path = path

    def __enter__(self) -> CibFile:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Do nothing, because the file is not kept open between calls."""

    def call(self, verb: str, **arguments: Any) -> ApiMessage:
        """Answer the API request `verb` from the file: cib.query, cib.apply, status, plan or wait.

        Raise Refused (exit code 102) for any other request, because it needs a running cluster.
        """
        match verb:
            case "cib.query":
                return self._query(arguments)
            case "cib.apply":
                return self._apply_change_request(arguments)
            case "status":
                root = self._cib_visible_to(str(arguments.get("user", ""))).root if arguments.get("user") else self.root()
                return dict(status_reply_for_cib(root))
            case "plan":
                return self._compute_scheduler_plan()
            case "wait":
                return {"stable": True}
        what = f"{self.path} is a file, and {verb} needs the running cluster"
        raise Refused(error("cib.file", what, "", "unset CIB_file CIB_shadow"), exit_code=EXIT_DISCONNECTED)

    def stream(self, verb: str, **arguments: Any) -> Iterator[ApiMessage]:
        """Yield the single reply to the request, because a file produces no events."""
        yield self.call(verb, **arguments)

    def root(self) -> Element:
        """Parse the file and return its root element.

        Raise Refused with exit code 105 if the file is missing, 66 if it is unreadable, or 78 if it is not a CIB.
        """
        from lxml import etree

        try:
            root = etree.fromstring(
                self._read_xml_bytes(), etree.XMLParser(resolve_entities=False, no_network=True, huge_tree=True)
            )
        except etree.XMLSyntaxError as bad:
            raise Refused(error("cib.file", f"the CIB {self.path} is not XML", str(bad)), exit_code=EXIT_CONFIG) from None
        if root.tag != "cib":
            raise Refused(error("cib.file", f"{self.path} is not a CIB", f"it begins with <{root.tag!s}>"), exit_code=EXIT_CONFIG)
        return root

    def _read_xml_bytes(self) -> bytes:
        return read_cib(self.path)

    def _read_and_parse_cib(self) -> Cib:
        from standfast.cib.cib_document import Cib

        try:
            return Cib.parse(self._read_xml_bytes(), self.path)
        except Refused as refused:
            code = EXIT_CONFIG if refused.exit_code == EXIT_DATA_ERROR else refused.exit_code
            raise Refused(*refused.reports, exit_code=code) from None

    def _query(self, arguments: ApiMessage) -> ApiMessage:
        from standfast.cib.apply_change import query

        user = str(arguments.get("user", ""))
        cib = self._cib_visible_to(user)
        xml = query(cib, str(arguments.get("scope", "")), str(arguments.get("xpath", "")))
        return {"xml": xml, "version": str(cib.version), "is_partial": self._is_user_restricted_by_acls(user)}

    def _is_user_restricted_by_acls(self, user: str) -> bool:
        if not user:
            return False
        from standfast.cib.access_control_lists import is_restricted_by_acls

        return is_restricted_by_acls(self.root(), acl_caller_for_user(user))

    def _cib_visible_to(self, user: str) -> Cib:
        """Return the part of the CIB that ACLs let `user` read, or all of it if `user` is "".

        Raise Refused (exit code 4) if the user may read nothing.
        """
        cib = self._read_and_parse_cib()
        if not user:
            return cib
        from standfast.cib.access_control_lists import cib_visible_to_caller

        return cib_visible_to_caller(cib, acl_caller_for_user(user))

    def _apply_change_request(self, arguments: ApiMessage) -> ApiMessage:
        from standfast.cib.apply_change import apply
        from standfast.cib.change_format import Change, Origin, check_change_limits, operation_from_json

        cib = self._read_and_parse_cib()
        base = str(arguments.get("base_version", "")).rpartition(".")[0]
        if base and base != str(cib.version).rpartition(".")[0]:
            raise Refused(error("cib.changed", f"{self.path} was changed meanwhile", "", "try again"), exit_code=EXIT_OLD_VERSION)
        force = arguments.get("force") is True
        operations = tuple(
            part
            for given in arguments["operations"]
            for part in _extend_operation_to_status_section(operation_from_json(given, force=force))
        )
        user = str(arguments.get("user", ""))
        change = Change(operations, Origin(user, str(arguments.get("client", "")), "", int(time.time()), NEWEST_PROTOCOL_LEVEL))
        check_change_limits(change)
        if arguments.get("as_user") is True:
            change = _change_allowed_by_acls(user, cib, change)
        attributes_before = dict(cib.root.items())
        outcome = apply(cib, change)
        _restore_last_change_attributes(cib, attributes_before)
        for operation in change.operations:
            _copy_quorum_and_dc_attributes(cib, operation)
        self._write(cib.xml())
        return {"version": str(outcome.after)}

    def _write(self, data: bytes) -> None:
        if self.path == STANDARD_INPUT_PATH:
            raise Refused(
                error("cib.file", "standard input cannot be changed", "", "CIB_file=FILE"), exit_code=EXIT_CANNOT_CREATE
            )
        try:
            with open(self.path, "r+b") as stream:
                before = stream.read()
                try:
                    os.posix_fallocate(stream.fileno(), 0, len(data))  # Detect a full disk before overwriting anything.
                    _overwrite(stream, data)
                    os.fsync(stream.fileno())
                except OSError:
                    _overwrite(stream, before)
                    raise
        except OSError as fault:
            what = f"the CIB {self.path} cannot be written"
            raise Refused(error("cib.file", what, fault.strerror or ""), exit_code=EXIT_CANNOT_CREATE) from None

    def _compute_scheduler_plan(self) -> ApiMessage:
        from standfast.api.status_json import plan_to_json
        from standfast.scheduler.plan import schedule

        return plan_to_json(schedule(_upgrade_schema_if_outdated(self.root()), int(time.time()), time.localtime().tm_gmtoff))


def _restore_last_change_attributes(cib: Cib, before: dict[str, str]) -> None:
    """Restore the author and time of the last change, which Pacemaker's tools do not update in a file.

    pcs edits a copy and sends the difference later. A difference in `<cib>` would carry the copy's old version, and be refused.
    """
    from standfast.cib.cib_document import LAST_CHANGE_ATTRIBUTES

    after = dict(cib.root.items())
    cib.root.attrib.clear()
    for name in before | after:
        if (value := (before if name in LAST_CHANGE_ATTRIBUTES else after).get(name)) is not None:
            cib.root.set(name, value)
    cib.invalidate_caches(configuration=False)


def _change_allowed_by_acls(user: str, cib: Cib, change: Change) -> Change:
    """Return the change that the ACLs let `user` make. Raise Refused (exit code 4) if they forbid it."""
    from standfast.cib.access_control_lists import is_restricted_by_acls
    from standfast.cib.change_format import Change
    from standfast.cib.restricted_change import permitted_operations

    caller = acl_caller_for_user(user)
    if not is_restricted_by_acls(cib.root, caller):
        return change
    return Change(permitted_operations(cib, change, caller), change.origin)


def _extend_operation_to_status_section(operation: Operation) -> tuple[Operation, ...]:
    """Return `operation`, plus an operation on the status section if `operation` replaces or erases the whole CIB.

    In a running cluster, such an operation leaves the status section alone, because the nodes maintain it. In a file, the
    status must be replaced or erased too.
    """
    from standfast.cib.change_format import Operation as Request
    from standfast.cib.change_format import OpKind

    if operation.kind is OpKind.ERASE:
        return operation, Request(OpKind.REPLACE, scope="status", xml="<status/>")
    if not _replaces_whole_cib(operation) or "<status" not in operation.xml:
        return (operation,)
    return operation, Request(OpKind.REPLACE, scope="status", xml=operation.xml)


def _replaces_whole_cib(operation: Operation) -> bool:
    """Return True if the operation replaces the whole CIB."""
    from standfast.cib.apply_change import WHOLE_DOCUMENT_SCOPES
    from standfast.cib.change_format import OpKind

    is_whole = operation.kind is OpKind.REPLACE and not operation.xpath and operation.scope in WHOLE_DOCUMENT_SCOPES
    return is_whole and "<cib" in operation.xml[:2000]


def _copy_quorum_and_dc_attributes(cib: Cib, operation: Operation) -> None:
    """Copy have-quorum and dc-uuid from the XML in `operation` to `cib`, if the operation replaces the whole CIB.

    crm_mon and crm_simulate show these two attributes.
    """
    if not _replaces_whole_cib(operation):
        return
    from standfast.cib.cib_document import parse_xml

    given = parse_xml(operation.xml.encode(), "input")
    for name in QUORUM_AND_DC_ATTRIBUTES:
        if name in given.attrib:
            cib.root.set(name, given.attrib[name])
    cib.invalidate_caches(configuration=False)


def _upgrade_schema_if_outdated(root: Element) -> Element:
    """Return the CIB in a schema that the scheduler reads. An old schema is upgraded in memory, without changing the file."""
    if not (root.get("validate-with") or "").startswith(("pacemaker-1.", "pacemaker-2.")):
        return root
    from standfast.cib.schema_upgrade import upgraded_cib_copy

    new = upgraded_cib_copy(root)
    if isinstance(new, Report):
        raise Refused(new)
    return new


def status_reply_for_cib(root: Element) -> StatusReply:
    """Return the `status` reply that a cluster with this CIB would give."""
    from standfast.api.status_json import cluster_state_to_json
    from standfast.cib.merge_conflicts import cluster_status_fields_from_cib
    from standfast.scheduler.plan import cluster_status_from_cib

    now_s = int(time.time())
    found = cluster_status_from_cib(_upgrade_schema_if_outdated(root), now_s)
    return cluster_status_fields_from_cib(root, now_s, cluster_state_to_json(found))


def read_xml_file(path: str) -> bytes:
    """Return the XML in a file as UTF-8, after decompressing it if necessary.

    Raise OSError if the file is unreadable or too large, or if its compressed data is damaged. Raise Refused if it is no text.
    """
    with open(path, "rb") as stream:
        return read_xml_stream(stream, path)


def read_xml_stream(stream: IO[bytes], source: str = "standard input") -> bytes:
    """Return the XML in an open stream as UTF-8, after decompressing it if necessary. See `read_xml_file`."""
    from standfast.base.text_input import decode_xml_file

    return decode_xml_file(_decompress(read_all_within_limit(stream, CIB_BYTES_MAX)), source)


def _decompress(data: bytes) -> bytes:
    module = next((name for start, name in _COMPRESSION_MAGIC.items() if data.startswith(start)), None)
    if module is None:
        return data
    from importlib import import_module
    from io import BytesIO
    from lzma import LZMAError

    try:
        return read_all_within_limit(import_module(module).open(BytesIO(data)), CIB_BYTES_MAX)
    except (EOFError, LZMAError, ValueError) as bad:
        raise OSError(0, f"the packed file is damaged ({bad})") from bad
