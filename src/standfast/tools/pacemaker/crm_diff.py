"""`crm_diff` prints the difference between two XML documents as a patch in Pacemaker's format 2, or applies such a patch.

The positions in a patch count XML comments, but cib/cib_diff.py handles only elements. To apply a patch that involves
comments, each comment is temporarily replaced by a placeholder element.
"""

from __future__ import annotations

import copy
import errno
import sys
from collections.abc import Sequence

from lxml import etree
from lxml.etree import _Element as Element

from standfast.base.exit_codes import EXIT_DATA_ERROR, EXIT_ERROR, EXIT_USAGE, refusal
from standfast.base.report import Refused
from standfast.cib.cib_diff import make_patchset_between_elements, patch_element
from standfast.cib.cib_document import VERSION_COUNTERS, pacemaker_digest
from standfast.cli.option_parser import ParsedOptions, option
from standfast.cli.tool_runner import (
    OUTPUT_OPTIONS,
    VERSION,
    check_output_options,
    entry_point_with_static_help_text,
    write_output,
)
from standfast.tools.xml_input import parse_or_none, read_xml_file, stdin_bytes

EXIT_DIFFERENT = 1
_COMMENT_PLACEHOLDER_TAG = "_comment"
_COMMENT_PATH_SUFFIX = "/comment"
"""The end of a path in a patch that selects an XML comment. The `position` attribute of the change says which comment."""
HELP = """\
usage: crm_diff ORIGINAL (NEW | PATCH) [OPTIONS]

  -o, --original=FILE  -O, --original-string=XML   the original
  -n, --new=FILE       -N, --new-string=XML        the new version: print the difference
  -p, --patch=FILE                                 a difference: apply it and print the result
  -s, --stdin          both from standard input    -c, --cib         versions and digest of a CIB count
  -u, --no-version     leave versions out          --output-as=text|xml
  -V, --verbose        -$, --version               -?, --help

Exit codes: 0 no difference (or patched), 1 a difference was printed, 65 no XML.
"""
_OPTIONS = (
    option("original", "o", "original", takes="value"),
    option("original-string", "O", "original-string", takes="value"),
    option("new", "n", "new", takes="value"),
    option("new-string", "N", "new-string", takes="value"),
    option("patch", "p", "patch", takes="value"),
    option("cib", "c", "cib"),
    option("stdin", "s", "stdin"),
    option("no-version", "u", "no-version"),
    *OUTPUT_OPTIONS,
)


@entry_point_with_static_help_text("crm_diff", HELP, _OPTIONS, version=f"{VERSION}\n")
def main(options: ParsedOptions, argv: Sequence[str]) -> int:
    check_output_options("crm_diff", options)

    is_xml = options.value("form", "text") == "xml"
    problems: list[str] = []
    changed: Element | None = None
    try:
        code, changed = _diff_or_patch(options, is_xml)
    except Refused as refused:
        code, problems = refused.exit_code, [report.as_one_line() for report in refused.reports]

    text = "" if changed is None else etree.tostring(changed, encoding="unicode", pretty_print=True)
    if is_xml:
        from standfast.compat.result_xml import begin_pacemaker_result, end_pacemaker_result

        tree = begin_pacemaker_result(" ".join(["crm_diff", *argv]))
        if text:  # Use Pacemaker 3's element names, because Pacemaker 2.1.5's crm_diff has no XML output.
            tree.add_cdata_element("updated" if "patch" in options else "patchset", text)
        write_output(options, end_pacemaker_result(tree, code, [f"crm_diff: {problem}" for problem in problems]))
    else:
        write_output(options, text.replace("'", "&apos;"))  # Pacemaker escapes apostrophes
        sys.stderr.write("".join(f"{problem}\n" for problem in problems))

    return code


def _diff_or_patch(options: ParsedOptions, is_xml: bool) -> tuple[int, Element | None]:
    """Compute the diff or apply the patch. Return the exit code and the XML to print, or raise Refused for bad input."""
    if "patch" in options and "no-version" in options:
        sys.stderr.write("warning: -u/--no-version ignored with -p/--patch\n")
    elif "cib" in options and "no-version" in options:
        start = "" if is_xml else "error: "
        raise _diff_error(f"{start}-u/--no-version incompatible with -c/--cib", EXIT_USAGE)

    is_patch = "patch" in options
    first = _read_input_xml(options, ("original", "original-string"), "first", comments=is_patch)
    second = _read_input_xml(options, ("new", "new-string", "patch"), "second", comments=is_patch)
    for element, name, plain in ((first, "first", "original"), (second, "second", "patch" if is_patch else "new")):
        if element is None:
            what = f"Failed to parse {plain} XML" if is_xml else f"Could not parse the {name} XML fragment"
            raise _diff_error(what, EXIT_DATA_ERROR)

    assert first is not None
    assert second is not None
    if is_patch:
        return 0, _apply_patch(first, second, is_cib="cib" in options)

    patchset = _create_patch(first, second, is_cib="cib" in options, no_version="no-version" in options)
    return (0 if patchset is None else EXIT_DIFFERENT), patchset


def _diff_error(message: str, exit_code: int) -> Refused:
    return refusal("diff.input", message, exit_code=exit_code)


def _read_input_xml(options: ParsedOptions, option_keys: tuple[str, ...], ordinal: str, *, comments: bool) -> Element | None:
    chosen = options.last(option_keys)
    if chosen.endswith("string"):
        return parse_or_none(options.value(chosen).encode(), comments=comments)
    if "stdin" in options or options.value(chosen) == "-":
        sys.stderr.write(f"Input {ordinal} XML fragment:" if "stdin" in options else "")
        return parse_or_none(stdin_bytes(), comments=comments)
    try:
        return parse_or_none(read_xml_file(options.value(chosen)), comments=comments) if chosen else None
    except OSError as fault:
        if fault.errno == errno.EFBIG:
            raise _diff_error(f"{options.value(chosen)} cannot be read: {fault.strerror}", EXIT_DATA_ERROR) from None
        return None


def _create_patch(original: Element, changed: Element, *, is_cib: bool, no_version: bool) -> Element | None:
    if no_version:
        for counter in VERSION_COUNTERS:
            value = original.get(counter)
            if value is not None:
                changed.set(counter, value)
    if is_cib and etree.tostring(original, method="c14n") == etree.tostring(changed, method="c14n"):
        return None  # Only the order of attributes differs, which means nothing in a CIB.
    patchset = make_patchset_between_elements(original, changed, with_digest=is_cib)
    if patchset is not None and no_version:
        for version in patchset.findall("version"):
            patchset.remove(version)
    return patchset


def _apply_patch(original: Element, patch: Element, *, is_cib: bool) -> Element:
    digest = ""
    # The patch contains or deletes XML comments.
    if next(patch.iter(etree.Comment), None) is not None or any(map(_deletes_comment, patch)):
        digest = patch.attrib.pop("digest", "") if is_cib else ""
        _comments_to_placeholders(original, "old")
        _comments_to_placeholders(patch, "new")
        _resolve_comment_deletions(original, patch)
    else:
        etree.strip_tags(original, etree.Comment)
    try:
        patch_element(original, patch, check=is_cib)
    except Refused as refused:
        code = EXIT_ERROR if refused.exit_code == EXIT_DATA_ERROR else refused.exit_code
        raise _diff_error(f"Could not apply patch: {refused.reports[0].as_one_line()}", code) from None
    for stand_in in list(original.iter(_COMMENT_PLACEHOLDER_TAG)):
        _replace_element(stand_in, etree.Comment(stand_in.get("text")))
    if digest and digest != pacemaker_digest(original):
        raise _diff_error("Could not apply patch: the result is not what the patch was made for", EXIT_ERROR)
    return original


def _comments_to_placeholders(root: Element, id_prefix: str) -> None:
    """Replace each XML comment below `root` with a placeholder element, because the patch code handles only elements.

    The placeholders' ids start with `id_prefix`, so that the ids of two documents do not clash.
    """
    for number, comment in enumerate(list(root.iter(etree.Comment))):
        _replace_element(
            comment, etree.Element(_COMMENT_PLACEHOLDER_TAG, {"id": f"{id_prefix}-{number}", "text": comment.text or ""})
        )


def _replace_element(old: Element, new: Element) -> None:
    parent = old.getparent()
    if parent is not None:
        parent.replace(old, new)


def _resolve_comment_deletions(root: Element, patch: Element) -> None:
    """Rewrite each deletion of an XML comment in `patch`, so that it selects its target by id instead of by position.

    The comments in `root` must already have been replaced by placeholder elements, which have ids. A position in the patch
    refers to the document as it is after the patch's earlier deletions. As in Pacemaker, a missing comment is ignored.
    """
    trial = copy.deepcopy(root)
    for change in patch.findall("change[@operation='delete']"):
        path = change.get("path", "")
        if _deletes_comment(change):
            place = path.removesuffix(_COMMENT_PATH_SUFFIX)
            found = next(
                iter(
                    _elements_at_xpath(
                        trial, f"{place}/*[{int(change.get('position', '0')) + 1}][self::{_COMMENT_PLACEHOLDER_TAG}]"
                    )
                ),
                None,
            )
            change.set("path", f"{place}/{_COMMENT_PLACEHOLDER_TAG}[@id='{'' if found is None else found.get('id')}']")
        else:
            found = next(iter(_elements_at_xpath(trial, path)), None)
        parent = None if found is None else found.getparent()
        if found is not None and parent is not None:
            parent.remove(found)


def _deletes_comment(change: Element) -> bool:
    return change.get("path", "").endswith(_COMMENT_PATH_SUFFIX) and change.get("position", "").isdecimal()


def _elements_at_xpath(root: Element, path: str) -> list[Element]:
    try:
        found = root.xpath(path)
    except etree.XPathError:
        return []  # An invalid XPath matches nothing here. The error is reported later, when the patch is applied.
    return [item for item in found if isinstance(item, type(root))] if isinstance(found, list) else []
