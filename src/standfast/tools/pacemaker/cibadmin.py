"""`cibadmin` reads and changes the CIB as XML, selected by scope, id or XPath.

This tool only sends requests and prints replies. The cluster manager validates the XML.
"""

from __future__ import annotations

import re
import sys
from typing import TYPE_CHECKING, Any

from standfast.base.exit_codes import (
    EXIT_CONFIG,
    EXIT_DATA_ERROR,
    EXIT_EXISTS,
    EXIT_NO_SUCH_OBJECT,
    EXIT_UNSAFE,
    EXIT_USAGE,
    refusal,
)
from standfast.base.report import Refused, error
from standfast.cli.manager_client import ManagerClient
from standfast.cli.option_parser import CommandLineDefinition, Option, ParsedOptions, option
from standfast.cli.tool_runner import ToolOutputCollector, tool_entry_point
from standfast.compat.xml_text import elements, format_tag, xpath_literal

if TYPE_CHECKING:
    from lxml.etree import _Element as Element


DEFAULT_TIMEOUT_S = 60.0
SECTION_SCOPES = (
    "configuration", "nodes", "resources", "constraints", "crm_config", "rsc_defaults", "op_defaults",
    "acls", "fencing-topology", "tags", "alerts", "status",
)  # fmt: skip
KNOWN_SCOPES = {"", "cib", "all", *SECTION_SCOPES}
_MESSAGE_BY_EXIT_CODE = {
    4: "Permission denied",
    78: "Update does not conform to the configured schema",
    105: "No such device or address",
    108: "File exists",
    103: "Update was older than existing configuration",
    106: "Operation requires quorum",
    124: "Timer expired",
}
"""Pacemaker's error message for each exit code. Scripts and users search for these exact words."""

COMMAND = CommandLineDefinition(
    "cibadmin",
    "Read and change the cluster's configuration (the CIB) as XML.",
    {
        "Commands": (
            option("query", "Q", "query", text="print it, or the part that --scope or --xpath chooses"),
            option("create", "C", "create", text="add an object; fails if it exists"),
            option("modify", "M", "modify", text="merge into the object of the same name and id"),
            option("replace", "R", "replace", text="replace the object, or the whole CIB, with the XML"),
            option("delete", "D", "delete", text="remove the first object that matches"),
            option("delete-all", "d", "delete-all", text="with --xpath: remove all that match (needs --force)"),
            option("patch", "P", "patch", text="apply a patch from crm_diff"),
            option("bump", "B", "bump", text="increment the version, so that older copies lose"),
            option("erase", "E", "erase", text="remove the whole configuration (needs --force)"),
            option("upgrade", "u", "upgrade", text="upgrade it to the current schema (needs --force)"),
            option("empty", "a", "empty", takes="maybe", value="SCHEMA", text="print an empty CIB"),
            option("md5", "5", "md5-sum", text="the digest that Pacemaker keeps beside its file on disk"),
            option("md5-versioned", "6", "md5-sum-versioned", text="the digest of a difference's result"),
        ),
        "Input": (
            option("text", "X", "xml-text", value="XML", text="this XML"),
            option("file", "x", "xml-file", value="FILE", text="read the XML from a file, compressed or plain"),
            option("pipe", "p", "xml-pipe", text="read the XML from standard input"),
        ),
        "Further options": (
            option("scope", "o", "scope", "obj_type", value="SECTION", text=f"one of: {', '.join(SECTION_SCOPES)}"),
            option("xpath", "A", "xpath", value="XPATH", text="the elements that an XPath selects, instead of --scope",
                   if_empty=EXIT_NO_SUCH_OBJECT),
            option("allow-create", "c", "allow-create", text="with --modify: add what is missing"),
            option("alone", "n", "no-children", text="with --query: omit child elements"),
            option("path", "e", "node-path", text="with --xpath: print the paths of the matches"),
            Option("score", ("score",), text="value++ and value+=N increment the current value", yields=True),
            option("force", "f", "force", text="proceed even if it is dangerous, or the input is older"),
            option("user", "U", "user", value="USER", text="with the rights of this user (root only)"),
            option("access", "S", "show-access", takes="maybe", value="FORM",
                   text="with -Q and -U: show what the user may read and write, as color, text or namespace"),
            option("timeout", "t", "timeout", value="TIME", text="how long to wait for an answer (default 60 s)"),
            option("local", "l", "local"),
            option("sync", "s", "sync-call"),
            option("node", "N", "node", "host", takes="value"),
        ),
    },
    notes="""\
Examples:
  cibadmin -Q -o resources                                 print the resources
  cibadmin -Q --xpath "//nvpair[@name='target-role']"      print all settings of that name
  cibadmin -D -X '<rsc_location id="old"/>'                remove a constraint""",
)  # fmt: skip
_COMMANDS = tuple(item.key for item in COMMAND.groups["Commands"])
_NUM_UPDATES_PATTERN = re.compile(r"""(<cib\b[^<>]*?)\snum_updates=(?:"\d*"|'\d*')""")
"""Matches the `num_updates` attribute of `<cib>`, a counter that every status change increments.

The counter in a user's XML is almost always stale, so it is removed before that XML is merged into the CIB.
"""
_JUDGED_ELEMENT_PATTERN = re.compile(r"<(primitive|recipient)\b")
"""Matches what the data gate judges. Other changes, such as those of DRBD's handler, must not wait for its imports."""
_DANGEROUS_COMMAND_MESSAGE = (
    "The supplied command is considered dangerous. To prevent accidental destruction of the cluster, the --force flag is "
    "required in order to proceed."
)


@tool_entry_point(COMMAND)
def main(options: ParsedOptions, output: ToolOutputCollector) -> int:
    if options.rest:
        what = f"non-option ARGV-elements: {' '.join(options.rest)}"
        remedy = next((f"a section is chosen by -o {word}" for word in options.rest if word in SECTION_SCOPES), "")
        raise refusal("cibadmin.usage", what, "", remedy, exit_code=EXIT_USAGE)
    command = options.last(_COMMANDS)
    if not command:
        raise refusal("cibadmin.usage", "a command is needed", "", "for example cibadmin -Q", exit_code=EXIT_USAGE)
    if command == "empty":
        from standfast.client.shadow_cibs import empty_cib_xml

        # `empty_cib_xml` returns a CIB with epoch 0, but `cibadmin --empty` must print epoch 1.
        _print_xml(output, empty_cib_xml(options.value("empty")).replace(' epoch="0"', ' epoch="1"', 1))
        return 0
    if command in {"md5", "md5-versioned"}:
        return _print_cib_digest(options, output, is_versioned=command == "md5-versioned")
    if command != "query" and options.value("scope") not in KNOWN_SCOPES:
        what, remedy = f"the scope {options.value('scope')!r} is not known", "one of: " + " ".join(SECTION_SCOPES)
        raise refusal("cibadmin.scope", what, "", remedy, exit_code=EXIT_USAGE)
    if command in {"erase", "upgrade", "delete-all"} and "force" not in options:
        raise refusal("cibadmin.force", _DANGEROUS_COMMAND_MESSAGE, exit_code=EXIT_UNSAFE)
    from standfast.tools.time_text import parse_time_option_s

    manager = ManagerClient("cibadmin", timeout_s=parse_time_option_s(options.value("timeout"), DEFAULT_TIMEOUT_S))
    manager.user = options.value("user") or manager.user
    try:
        if command == "query":
            return _query_cib(manager, options, output)
        if command == "upgrade":
            return _upgrade_cib_schema(manager, output)
        operation = _cib_operation(command, options)
        if command == "modify" and "xpath" in options:
            operation["xpath"] = _xpath_of_modified_element(manager, operation["xpath"], operation["xml"])
        _apply(manager, operation, force="force" in options)
    except Refused as refused:
        unreadable = {"cibadmin.input"} if "text" in options else {"cibadmin.input", "cib.not-xml"}
        if unreadable & {report.code for report in refused.reports}:
            raise Refused(*refused.reports, exit_code=EXIT_CONFIG) from None
        output.print_error(f"Call failed: {_MESSAGE_BY_EXIT_CODE.get(refused.exit_code, 'the request was refused')}")
        if refused.exit_code == EXIT_EXISTS and command == "create":
            output.print_error(_already_exists_failure_xml(operation.get("xml", "")))
        raise
    return 0


# ---- Reading ----


def _print_xml(output: ToolOutputCollector, xml: str) -> None:
    if output.tree is None:
        output.say(xml if xml.endswith("\n") else xml + "\n")
    else:
        output.tree.add_cdata_element("output", xml)


def _query_cib(manager: ManagerClient, options: ParsedOptions, output: ToolOutputCollector) -> int:
    if "access" in options:
        from standfast.client.cib_file import acl_caller_for_user
        from standfast.compat.cib_text import render_cib_with_permissions

        caller, manager.user = acl_caller_for_user(manager.user), ""
        _print_xml(output, render_cib_with_permissions(manager.whole_cib(), caller, options.value("access")))
        return 0
    scope = options.value("scope")
    if scope not in KNOWN_SCOPES:
        # Like Pacemaker's cibadmin, warn about an unknown scope and then print the whole CIB.
        output.print_error(f"cibadmin: the scope {scope!r} is not known: this is the whole CIB")
        scope = ""
    xml: str = manager.call("cib.query", scope=scope, xpath=options.value("xpath"))["xml"]
    if "path" in options:
        if "xpath" not in options:
            return 0  # Like Pacemaker, print nothing if element paths are requested without an XPath.
        for path in _matching_element_paths(manager.call("cib.query")["xml"], options.value("xpath")):
            output.item(path, "xpath-query-path", path=path)
    elif "alone" in options:
        # --no-children: print only the outermost element with its attributes, such as the version in `<cib>`.
        name, attributes = next(elements(xml))
        _print_xml(output, format_tag(name, dict(attributes)))
    else:
        _print_xml(output, xml)
    return 0


def _print_cib_digest(options: ParsedOptions, output: ToolOutputCollector, *, is_versioned: bool) -> int:
    """Print the MD5 digest of the input XML, as Pacemaker computes it (lib/common/digest.c).

    `is_versioned` selects the digest that Pacemaker uses in patches (v2), instead of the one for files on disk (v1).
    """
    from hashlib import md5

    from standfast.cib.cib_document import compact_xml, pacemaker_digest

    root = _parse_xml(_read_input_xml(options))
    digest = pacemaker_digest(root) if is_versioned else md5(b" " + compact_xml(root) + b"\n", usedforsecurity=False).hexdigest()
    if output.tree is None:
        sys.stderr.write("Digest: " if not is_versioned else f"Versioned ({root.get('crm_feature_set', '')}) digest: ")
        sys.stderr.flush()
    output.item(digest, "md5-sum", digest=digest)
    return 0


# ---- Changing ----


def _apply(manager: ManagerClient, operation: dict[str, Any], *, force: bool) -> None:
    """Send a change. A file is not judged, because pcs builds a change there step by step, and then sends it here."""
    if manager.file or not _JUDGED_ELEMENT_PATTERN.search(operation.get("xml", "")):
        manager.apply(operation, force=force)
        return
    from standfast.shell.editing.data_gate import GatedCib

    GatedCib(manager).call("cib.apply", user="root", operations=[operation], client=manager.client, force=force)


def _upgrade_cib_schema(manager: ManagerClient, output: ToolOutputCollector) -> int:
    """Upgrade the CIB to the current schema, unless it is already up to date."""
    from lxml import etree

    from standfast.base.report import Report
    from standfast.cib.schema_upgrade import upgrade_to_current_schema

    root = _parse_xml(manager.call("cib.query")["xml"])
    new = upgrade_to_current_schema(root)
    if isinstance(new, Report):
        raise Refused(new, exit_code=EXIT_CONFIG)
    if new is root:
        # Like Pacemaker, print this message only for a live cluster, because pcs expects none for a CIB file.
        output.say("" if manager.file else "Upgrade unnecessary: Schema is already the latest available\n")
    else:
        manager.apply({"kind": "replace", "xml": etree.tostring(new, encoding="unicode")})
    return 0


def _cib_operation(command: str, options: ParsedOptions) -> dict[str, Any]:
    operation: dict[str, Any] = {"kind": "delete" if command == "delete-all" else command}
    if "scope" in options:
        operation["scope"] = options.value("scope")
    if "xpath" in options:
        operation["xpath"] = options.value("xpath")
    operation["multiple"] = command == "delete-all"
    operation["allow_create"] = "allow-create" in options
    needs = command in {"create", "modify", "replace", "patch"} or (command == "delete" and "xpath" not in options)
    if needs or {"text", "file", "pipe"} & {key for key, _ in options.given}:
        operation["xml"] = _read_input_xml(options)
    if command in {"create", "modify"}:
        operation["xml"] = _NUM_UPDATES_PATTERN.sub(r"\1", operation["xml"], count=1)
        if "text" in options:
            operation["xml"] = _append_missing_closing_tags(operation["xml"])
    return operation


def _xpath_of_modified_element(manager: ManagerClient, xpath: str, xml: str) -> str:
    """Return the XPath of the element that `cibadmin --modify --xpath` should change: the one with the tag and id of `xml`.

    The user's `xpath` may select that element itself, and is then returned unchanged. Otherwise it is extended to search among
    the descendants of its matches, as in Pacemaker.
    """
    given, places = _parse_xml(xml), manager.find_elements(xpath)
    own = given.get("id")
    if not places or (places[0][0] == given.tag and (places[0][1].get("id") == own or (own is None and len(places) == 1))):
        return xpath
    return f"{xpath}//{given.tag!s}[{f'@id={xpath_literal(own)}' if own else 'not(@id)'}]"


def _already_exists_failure_xml(xml: str) -> str:
    """Return Pacemaker's `<failed>` XML, which reports that the object to create already exists."""
    from lxml import etree

    given = _parse_xml(xml)
    failed = etree.Element("failed")
    about = {"id": given.get("id", ""), "object-type": str(given.tag), "operation": "cib_create", "reason": "File exists"}
    etree.SubElement(failed, "failed_update", about).append(given)
    return etree.tostring(failed, encoding="unicode", pretty_print=True).rstrip("\n")


def _parse_xml(xml: str) -> Element:
    from standfast.cib.cib_document import parse_xml

    return parse_xml(xml.encode(), "input")


def _read_input_xml(options: ParsedOptions) -> str:
    """Return the input XML from --xml-text, --xml-file or --xml-pipe. Raise Refused if it is missing or unreadable."""
    source = options.last(("text", "file", "pipe"))
    if source == "text":
        return _require_nonempty_xml(options.value("text"))
    from standfast.tools.xml_input import read_xml_file, stdin_bytes

    try:
        if source == "pipe":
            data = stdin_bytes()
        elif source == "file":
            data = read_xml_file(options.value("file"))
        else:
            what, remedy = "this command needs XML", "-X XML, -x FILE or -p (standard input)"
            raise refusal("cibadmin.usage", what, "", remedy, exit_code=EXIT_USAGE)
        return _require_nonempty_xml(data.decode())
    except OSError as fault:
        report = error("cibadmin.input", f"Couldn't parse input from {options.value('file')}", fault.strerror or "")
        raise Refused(report, exit_code=EXIT_CONFIG) from None
    except UnicodeDecodeError:
        raise refusal("cibadmin.input", "the input is not UTF-8", exit_code=EXIT_CONFIG) from None


def _append_missing_closing_tags(xml: str) -> str:
    """Return the XML with any missing closing tags appended, because Pacemaker's parser tolerates their absence."""
    from xml.parsers import expat

    names: list[str] = []
    parser = expat.ParserCreate()
    parser.StartElementHandler = lambda name, _: names.append(name)
    parser.EndElementHandler = lambda _: names.pop()
    try:
        parser.Parse(xml, True)  # noqa: FBT003  # True marks the end of the input.
    except expat.ExpatError as fault:
        if fault.code == expat.errors.codes[expat.errors.XML_ERROR_NO_ELEMENTS]:
            return xml + "".join(f"</{name}>" for name in reversed(names))
    return xml


def _require_nonempty_xml(xml: str) -> str:
    if not xml.strip():
        raise refusal("cib.not-xml", "the input is empty", "", "it has to be XML", exit_code=EXIT_DATA_ERROR)
    return xml


# ---- Element paths ----


def _matching_element_paths(xml: str, xpath: str) -> list[str]:
    """Return the absolute path of each element that `xpath` matches. Raise Refused (exit code 105) if nothing matches."""
    from lxml import etree

    root = etree.fromstring(xml.encode(), etree.XMLParser(resolve_entities=False, no_network=True))
    found = root.xpath(xpath)
    matches = [item for item in found if isinstance(item, etree._Element)] if isinstance(found, list) else []  # noqa: SLF001
    if not matches:
        raise refusal("cib.no-such-object", f"nothing matches {xpath}", exit_code=105)
    steps = ([*reversed(list(match.iterancestors())), match] for match in matches)
    return [
        "".join(f"/{step.tag!s}" + (f"[@id='{step.get('id')}']" if step.get("id") else "") for step in path) for path in steps
    ]
