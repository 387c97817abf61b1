"""Reads and writes a configuration as crm text, XML or JSON, for `load`, `edit`, `filter`, `show` and `upgrade`."""

from __future__ import annotations

import os
import shlex
import subprocess
from collections.abc import Sequence
from typing import Any

from lxml import etree

from standfast.base.report import Refused, Report, error
from standfast.base.text_input import decode_text_file, decode_xml_file
from standfast.cib.cib_document import XML_BYTES_MAX
from standfast.cib.schema_upgrade import upgrade_to_current_schema, upgraded_cib_copy
from standfast.crm_language import configuration_text
from standfast.crm_language.configuration import ConfigObject, Configuration
from standfast.crm_language.declaration_record import BOOKKEEPING_SET_IDS
from standfast.crm_language.format_objects import value_masked_by_patterns
from standfast.crm_language.statement_parser import Definition, parse_text
from standfast.shell.agent_lookup import providers
from standfast.shell.command_context import CommandContext
from standfast.shell.command_files import file_name_for_messages, read_file
from standfast.shell.preferences import Preferences
from standfast.shell.shell_output import Output, coloured_configuration

FILTER_COMMAND_TIMEOUT_S = 60
APPLY_USAGE = "apply [--check] [--yes|--force] [--source NAME [--exclusive] [--vip ADDRESS/PREFIX]] FILE|-"


_KEYWORD_BY_SET_TAG = {"instance_attributes": "params", "meta_attributes": "meta", "utilization": "utilization"}


def empty_file_error(file_name: str, verb: str) -> Refused:
    what = f"{file_name} defines no object, and {verb} would delete every other one"
    return Refused(error("crm.empty", what, "an export that failed leaves such a file", "crm configure erase deletes all"))


def read_definitions_from_file(file_name: str, *, is_xml: bool | None = None) -> tuple[Definition, ...]:
    """Parse a file of crm text or XML into definitions. If `is_xml` is None, detect the format. Raise Refused on errors."""
    data, source = read_file(file_name), file_name_for_messages(file_name)
    text = decode_text_file(data, source)
    if is_xml is None:
        is_xml = text.lstrip().startswith("<")
    return parse_xml_definitions(data, source) if is_xml else parse_text(text, source, providers)


def parse_xml_definitions(data: bytes, source: str) -> tuple[Definition, ...]:
    """Parse a `<cib>` or `<configuration>` document into one definition for each top-level object."""
    if len(data) > XML_BYTES_MAX:
        what = f"{source} has {len(data)} bytes of XML, {XML_BYTES_MAX} are allowed"
        raise Refused(error("crm.too-large", what, "", "load it in several parts"))

    parser = etree.XMLParser(remove_blank_text=True, resolve_entities=False, no_network=True, huge_tree=True)
    try:
        root = etree.fromstring(decode_xml_file(data, source), parser)
    except etree.XMLSyntaxError as fault:
        where = f"{source}:{fault.lineno or 1}:{fault.offset or 1}"
        why = str(fault.msg) if data.strip() else "the file is empty"
        raise Refused(error("crm.syntax", "the XML cannot be read", why, "", where)) from fault

    if root.tag not in ("cib", "configuration"):
        raise Refused(error("crm.syntax", f"<cib> or <configuration> expected, found <{root.tag!s}>", "", "", f"{source}:1:1"))
    if root.tag == "cib":
        new = upgraded_cib_copy(root)  # the file may use an older schema
        if isinstance(new, Report):
            raise Refused(new)
        root = new

    configuration = Configuration(root)
    objects = configuration.objects()
    inside = {child for item in objects for child in item.element.iterdescendants("primitive", "group")}
    return tuple(
        Definition(item.keyword, item.ident, item.element, f"{source}:{item.element.sourceline or 1}:1")
        for item in objects
        if item.element not in inside and item.keyword != "xml"
    )


def run_editor(path: str) -> None:
    """Open a file in the user's editor ($VISUAL or $EDITOR). Raise Refused if the editor fails."""
    editor = os.environ.get("VISUAL") or os.environ.get("EDITOR") or Preferences().get("editor")
    try:
        code = subprocess.call([*shlex.split(editor), path])
    except (OSError, ValueError) as fault:
        raise Refused(error("shell.editor", f"the editor {editor!r} cannot be started", str(fault), "set EDITOR")) from fault
    if code != 0:
        raise Refused(error("shell.editor", f"the editor {editor!r} ended with {code}", "", "nothing was changed"))


def pipe_through_command(text: str, program: str) -> str:
    """Pipe `text` through a shell command and return the output. Raise Refused if the command fails or times out."""
    try:
        done = subprocess.run(
            ("/bin/sh", "-c", program), input=text.encode(), capture_output=True, check=False, timeout=FILTER_COMMAND_TIMEOUT_S
        )
    except subprocess.TimeoutExpired as slow:
        raise Refused(
            error("shell.filter", f"{program} took longer than {FILTER_COMMAND_TIMEOUT_S} s", "", "nothing was changed")
        ) from slow
    if done.returncode != 0:
        why = done.stderr.decode(errors="replace").strip() or f"it ended with {done.returncode}"
        raise Refused(error("shell.filter", f"{program} failed", why, "nothing was changed"))
    return decode_text_file(done.stdout, "filter")


def print_configuration(
    output: Output,
    configuration: Configuration,
    objects: Sequence[ConfigObject],
    masked_patterns: Sequence[str],
    *,
    is_whole: bool,
) -> None:
    """Print the configuration `objects` as crm text, masking the values of parameters whose names match `masked_patterns`.

    When a network split heals, conflicting changes that lost the merge are recorded in a special property set. If the whole
    configuration is shown (`is_whole`), those records are printed as warnings instead of as a property set.
    The records that `apply` keeps are left out.
    """
    if is_whole:
        objects = [item for item in objects if item.ident not in BOOKKEEPING_SET_IDS]
    if is_whole and configuration.find(configuration_text.MERGE_CONFLICTS_SET_ID) is not None:
        from standfast.cib.merge_conflicts import read_conflict_records

        objects = [item for item in objects if item.ident != configuration_text.MERGE_CONFLICTS_SET_ID]
        for gave_way in read_conflict_records(configuration.root):
            output.warn(gave_way.one_line_description(), gave_way.remedy())
    text = configuration_text.show(configuration, objects, masked_patterns, providers)
    output.write(coloured_configuration(text) if output.colours_answers else text)


def object_json(item: ConfigObject, text: str, masked_patterns: Sequence[str] = ()) -> dict[str, Any]:
    """Return a configuration object as JSON: its type, id, attributes, name/value sets, operations, members and crm text."""
    element = item.element
    value: dict[str, Any] = {"type": item.keyword, "id": item.ident}
    if attributes := {str(name): str(found) for name, found in element.attrib.items() if name != "id"}:
        value["attributes"] = attributes
    if element.tag == "cluster_property_set" or item.keyword in ("rsc_defaults", "op_defaults"):
        value["values"] = _masked_nvpairs(element, masked_patterns)
    for tag, name in _KEYWORD_BY_SET_TAG.items():
        found = [_masked_nvpairs(child, masked_patterns) for child in element.iterchildren(tag)]
        if found:
            value["attributes_set" if item.keyword == "node" and name == "params" else name] = {
                key: pair for pairs in found for key, pair in pairs.items()
            }

    lists = {
        "operations": [{str(n): str(v) for n, v in op.attrib.items() if n != "id"} for op in element.iterfind("operations/op")],
        "members": [child.get("id") for child in element.iterchildren("primitive", "group")],
        "rules": [rule.get("id") for rule in element.iterchildren("rule")],
    }
    return value | {name: items for name, items in lists.items() if items} | {"text": text}


def _masked_nvpairs(element: etree._Element, masked_patterns: Sequence[str]) -> dict[str, str]:
    found = {}
    for pair in element.iterchildren("nvpair"):
        name = pair.get("name") or pair.get("id-ref") or ""
        found[name] = value_masked_by_patterns(name, pair.get("value") or "", tuple(masked_patterns))
    return found


def upgrade_cib_schema(session: CommandContext) -> None:
    """Upgrade the live configuration to the current schema, unless it is up to date. Raise Refused if that fails."""
    root = session.cluster.cib()
    new = upgrade_to_current_schema(root)
    if isinstance(new, Report):
        raise Refused(new)
    if new is root:
        session.output.info(f"{root.get('validate-with')} is up to date: nothing was changed")
        return
    session.cluster.apply([{"kind": "replace", "xml": etree.tostring(new, encoding="unicode")}])
    session.output.info(f"upgraded from {root.get('validate-with')} to {new.get('validate-with')}")
