"""Renders a CIB with a user's permissions (`cibadmin --show-access`), and renders patchsets, as Pacemaker's tools do."""

from __future__ import annotations

import sys

from lxml import etree
from lxml.etree import _Element as Element

from standfast.base.exit_codes import EXIT_USAGE
from standfast.base.report import Refused, error
from standfast.cib.access_control_lists import Caller, access_levels_of_caller, is_restricted_by_acls
from standfast.cib.cib_document import VERSION_COUNTERS

ANSI_COLOR_BY_ACCESS = {"write": "\x1b[32m", "read": "\x1b[34m", "deny": "\x1b[31m"}
ANSI_RESET = "\x1b[0m"
ACCESS_LABELS = {"write": "[ WRITABLE ]", "read": "[ READABLE ]", "deny": "[ ~DENIED~ ]"}
XML_NAMESPACE_NAME_BY_ACCESS = {"write": "writable", "read": "readable", "deny": "denied"}
ACCESS_XML_NAMESPACE_PREFIX = "http://clusterlabs.org/ns/pacemaker/access/"
ACCESS_DISPLAY_FORMATS = ("color", "text", "namespace")


def render_cib_with_permissions(xml: str, caller: Caller, output_format: str) -> str:
    """Render the CIB with the caller's permissions. Raise Refused for an unrestricted user or an unknown `output_format`."""
    if output_format in {"auto", ""}:
        output_format = "color" if sys.stdout.isatty() else "text"
    if output_format not in ACCESS_DISPLAY_FORMATS:
        raise Refused(
            error("access.form", f"there is no form {output_format!r}", "", ", ".join(ACCESS_DISPLAY_FORMATS)),
            exit_code=EXIT_USAGE,
        )
    root = etree.fromstring(xml.encode(), etree.XMLParser(resolve_entities=False, no_network=True, remove_blank_text=True))
    if not is_restricted_by_acls(root, caller):
        what = f"no access rule restricts {caller.user or 'this user'}"
        raise Refused(error("access.free", what, "", "-U NAME names another user; enable-acl must be true"), exit_code=EXIT_USAGE)
    access = access_levels_of_caller(root, caller)
    etree.indent(root)
    head = f"<!-- ACLs as evaluated for user {caller.user} -->\n"
    if output_format == "namespace":
        return head + _render_cib_with_acl_namespaces(root, access)
    return head + "".join(_access_annotated_lines(root, access, output_format, 0, ""))


def _access_annotated_lines(
    element: Element, access: dict[Element, str], output_format: str, depth: int, parent_access: str
) -> list[str]:
    own, indent = access[element], "  " * depth
    tag = etree.tostring(etree.Element(str(element.tag), dict(element.items())), encoding="unicode")
    before, after = (ANSI_COLOR_BY_ACCESS[own], ANSI_RESET) if output_format == "color" else ("", "")
    lines = []
    if output_format == "text" and own != parent_access:
        lines += ["" if depth == 0 else f"{indent}\n", f"{indent}vvv---{ACCESS_LABELS[own]}---vvv\n"]
    if not len(element):
        return [*lines, f"{indent}{before}{tag}{after}\n"]
    lines.append(f"{indent}{before}{tag[:-2]}>\n")
    for child in element:
        lines += _access_annotated_lines(child, access, output_format, depth + 1, own)
    return [*lines, f"{indent}{before}</{element.tag!s}>{after}\n"]


def _render_cib_with_acl_namespaces(root: Element, access: dict[Element, str]) -> str:
    """Render the CIB, marking each element whose access differs from its parent's with an XML namespace."""
    text = "".join(_access_annotated_lines(root, access, "plain", 0, ""))
    spaces = " ".join(
        f'xmlns:pcmk-access-{name}="{ACCESS_XML_NAMESPACE_PREFIX}{name}"' for name in ("writable", "readable", "denied")
    )
    lines = text.splitlines(keepends=True)
    for at, (place, is_end) in enumerate(_elements_by_output_line(root)):
        parent = place.getparent()
        if parent is None or access[parent] != access[place]:
            name, prefixed = str(place.tag), f"pcmk-access-{XML_NAMESPACE_NAME_BY_ACCESS[access[place]]}:{place.tag!s}"
            lines[at] = lines[at].replace(f"</{name}" if is_end else f"<{name}", f"</{prefixed}" if is_end else f"<{prefixed}", 1)
    lines[0] = lines[0].replace(">\n", f" {spaces}>\n")
    return "".join(lines)


def _elements_by_output_line(element: Element) -> list[tuple[Element, bool]]:
    """Return (element, is_closing_tag) for each line of the indented XML."""
    if not len(element):
        return [(element, False)]
    return [(element, False), *(item for child in element for item in _elements_by_output_line(child)), (element, True)]


def patch_text(patchset: Element) -> str:
    """Render a patchset: first the versions, then each change (`++` added, `+` changed, `--` removed)."""
    lines = _patchset_version_lines(patchset)
    for change in patchset.iterfind("change"):
        path = change.get("path", "")
        match change.get("operation"):
            case "create":
                lines += _lines_for_created_element(path, change)
            case "move":
                lines.append(f"+~ {path} moved to offset {change.get('position')}")
            case "modify":
                lines += _lines_for_modified_element(path, change)
            case "delete":
                position = change.get("position")
                lines.append(f"-- {path}" + (f" ({position})" if position else ""))
    return "".join(f"{line}\n" for line in lines)


def _patchset_version_lines(patchset: Element) -> list[str]:
    source, target = patchset.find("version/source"), patchset.find("version/target")
    if source is None or target is None:
        return []
    before, after = (".".join(element.get(name, "0") for name in VERSION_COUNTERS) for element in (source, target))
    return [f"Diff: --- {before} 2", f"Diff: +++ {after} {patchset.get('digest') or '(no digest)'}"]


def _lines_for_created_element(path: str, change: Element) -> list[str]:
    texts = (etree.tostring(child, encoding="unicode", pretty_print=True, with_tail=False) for child in change)
    lines = [line for text in texts for line in text.splitlines()]
    start = f"++ {path}:  "
    return [(start if at == 0 else "++" + " " * (len(start) - 2)) + line for at, line in enumerate(lines)]


def _lines_for_modified_element(path: str, change: Element) -> list[str]:
    attributes = change.findall("change-list/change-attr")
    changed = [f"@{item.get('name')}={item.get('value')}" for item in attributes if item.get("operation") == "set"]
    removed = [f"@{item.get('name')}" for item in attributes if item.get("operation") == "unset"]
    lines = [f"+  {path}:  {', '.join(changed)}"] if changed else []
    return [*lines, f"-- {path}:  {', '.join(removed)}"] if removed else lines
