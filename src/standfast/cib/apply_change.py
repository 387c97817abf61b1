"""Apply a change to the CIB atomically, with the same result on every node.

The rules are Pacemaker's (checked against cibadmin 2.1.5), with three exceptions where Pacemaker's are dangerous:

* ERASE, and REPLACE of the whole document, keep `status`. An old file must not make a cluster forget which resources are
  running. To replace the status on purpose, use the scope `status`.
* Every change of the configuration raises `epoch`, including a MODIFY that adds an object (2.1.5 raises only num_updates).
* CREATE and REPLACE create a missing section (such as `tags`), as MODIFY does. An unknown scope is refused.

A change of the configuration increments epoch and resets num_updates. Any other change increments num_updates. If nothing
changes, the version stays the same. Counting starts from the version that the operations wrote into the root, which must not
be lower than the previous version.
"""

from __future__ import annotations

import copy
from collections.abc import Iterable
from datetime import UTC, datetime

from lxml import etree
from lxml.etree import _Element as Element

from standfast.base.cib_values import INFINITY
from standfast.base.dataclass import dataclass
from standfast.base.releases import CHANGE_RULES_LEVEL
from standfast.base.report import Refused
from standfast.cib import element_lookup
from standfast.cib.change_format import Change, Operation, OpKind, Origin
from standfast.cib.cib_diff import apply_patchset
from standfast.cib.cib_document import (
    LAST_CHANGE_ATTRIBUTES,
    REQUIRED_SECTIONS,
    SECTION_NAME_FOR_ROOT_ATTRIBUTES,
    VERSION_COUNTER_MAX,
    VERSION_COUNTERS,
    Cib,
    CibTransaction,
    Version,
    is_valid_version_counter,
    parse_xml,
    version_of,
)
from standfast.cib.configuration_limits import check_configuration_limits, check_document_limits
from standfast.cib.element_lookup import tag_name
from standfast.cib.refusal import CibExitCode, refused
from standfast.cib.schema_validation import CONFIGURATION_SECTION_TAGS, validate_schema

WHOLE_DOCUMENT_SCOPES = ("", "cib", "all")
CLUSTER_MAINTAINED_ATTRIBUTES = ("have-quorum", "dc-uuid")
"""Root attributes that the cluster maintains. Replacing the whole document does not change them."""
_USER_SETTABLE_VERSION_MAX = Version(VERSION_COUNTER_MAX, VERSION_COUNTER_MAX // 2, VERSION_COUNTER_MAX)
"""The highest CIB version that a user may set.

The upper half of the epochs is reserved, so that the cluster can always increment the version after a user has set it.
"""


@dataclass(frozen=True, slots=True)
class ChangeOutcome:
    """The result of a change: the versions before and after it, the changed sections, and the XML returned by each QUERY."""

    before: Version
    after: Version
    sections: tuple[str, ...] = ()
    answers: tuple[str, ...] = ()

    @property
    def changed(self) -> bool:
        return bool(self.sections)

    @property
    def has_status_changes(self) -> bool:
        return "status" in self.sections

    @property
    def has_configuration_changes(self) -> bool:
        """Return True if the change altered the configuration, admin_epoch or epoch.

        Such a change must be on disk before it is acknowledged.
        """
        before = self.before
        after = self.after
        return _includes_configuration_section(self.sections) or (before.admin_epoch, before.epoch) != (
            after.admin_epoch,
            after.epoch,
        )


def _includes_configuration_section(sections: Iterable[str]) -> bool:
    return any(section not in {SECTION_NAME_FOR_ROOT_ATTRIBUTES, "status"} for section in sections)


def apply(
    cib: Cib, change: Change, written: list[tuple[Element, str]] | None = None, *, is_accepted: bool = False
) -> ChangeOutcome:
    """Apply the operations of a change to the CIB in order. If one fails, roll all of them back and raise Refused.

    If the caller passes a list as `written`, an (element, attribute name) pair is appended to it for each write.

    `is_accepted` means that the cluster has already validated this change and applied it to the same CIB. Schema
    validation is then skipped.
    """
    edit = CibTransaction(cib.root, change.origin.level)
    before = cib.version
    answers: list[str] = []
    try:
        for operation in change.operations:
            match operation.kind:
                case OpKind.QUERY:
                    answers.append(query(cib, operation.scope, operation.xpath))
                case OpKind.CREATE:
                    _apply_create_operation(cib, edit, operation)
                case OpKind.MODIFY:
                    _apply_modify_operation(cib, edit, operation)
                case OpKind.REPLACE:
                    _apply_replace_operation(cib, edit, operation)
                case OpKind.DELETE:
                    _apply_delete_operation(cib, edit, operation)
                case OpKind.PATCH:
                    apply_patchset(cib.root, edit, _parse_operation_xml(operation))
                case OpKind.BUMP:
                    edit.set(cib.root, "epoch", str(version_of(cib.root).epoch + 1))
                case OpKind.ERASE:
                    _replace_if_different(edit, cib.configuration, Cib.empty().configuration)
                    edit.set(cib.root, "admin_epoch", str(version_of(cib.root).admin_epoch + 1))
        sections = edit.changed_sections
        after = _validate_and_bump_version(cib.root, edit, before, change, is_accepted=is_accepted)
    except Refused:
        edit.rollback()
        raise
    finally:
        cib.invalidate_caches(configuration=_includes_configuration_section(edit.changed_sections))

    if written is not None:
        written += edit.written
    return ChangeOutcome(before, after, sections, tuple(answers))


def query(cib: Cib, scope: str = "", expression: str = "") -> str:
    """Return the XML of a section, or of the elements that match an XPath. Raise Refused (exit code 105) if nothing matches.

    Several matches are wrapped in `<xpath-query>`.
    """
    if not expression:
        section = _find_cib_section(cib, scope)
        if section is None:
            raise _not_found_error(f"the CIB has no {scope}")
        return etree.tostring(section, encoding="unicode", pretty_print=True)
    found = element_lookup.find_by_xpath(cib.root, expression, with_owners=True)
    if not found:
        raise _not_found_error(f"nothing matches {expression}")
    if len(found) == 1:
        return etree.tostring(found[0], encoding="unicode", pretty_print=True)
    wrapper = etree.Element("xpath-query")
    wrapper.extend(copy.deepcopy(element) for element in found)
    return etree.tostring(wrapper, encoding="unicode", pretty_print=True)


# ---- operations -----------------------------------------------------------------------------------------------------


def _apply_create_operation(cib: Cib, edit: CibTransaction, operation: Operation) -> None:
    given = _parse_operation_xml(operation)
    if operation.xpath:
        for place in _find_targets_or_refuse(cib, edit, operation):
            _append_child_or_refuse_duplicate(edit, place, given)
        return
    if given.tag == "cib" or operation.scope in WHOLE_DOCUMENT_SCOPES:
        _apply_modify_operation(cib, edit, operation)  # as in Pacemaker, CREATE on the whole document is a MODIFY
        return
    section = _ensure_section(cib, edit, operation.scope)
    for child in _objects_in_input(given, section):
        _append_child_or_refuse_duplicate(edit, section, child)


def _apply_modify_operation(cib: Cib, edit: CibTransaction, operation: Operation) -> None:
    given = _extract_section_from_input(_parse_operation_xml(operation), operation.scope)
    if operation.xpath:
        for place in _find_targets_or_refuse(cib, edit, operation):
            if place.tag != given.tag:
                raise _not_found_error(f"the XPath leads to <{tag_name(place)}>, the input is <{tag_name(given)}>")
            _merge_element(edit, place, given)
        return
    section = _ensure_section(cib, edit, operation.scope)
    target = _find_by_same_tag_and_id(section, given)
    if target is not None:
        _merge_element(edit, target, given)
    elif operation.allow_create:
        edit.append(section, copy.deepcopy(given))
    else:
        raise _not_found_error(f"no {_describe_element(given)} in {operation.scope or 'the CIB'}")


def _apply_replace_operation(cib: Cib, edit: CibTransaction, operation: Operation) -> None:
    given = _extract_section_from_input(_parse_operation_xml(operation), operation.scope)
    if operation.xpath:
        for place in _find_targets_or_refuse(cib, edit, operation):
            if place is cib.root:
                raise refused(
                    "bad-change", CibExitCode.DATA, "the XPath leads to the whole document", "", "replace the scope cib"
                )
            _replace_if_different(edit, place, given)
        return
    if given.tag == "cib":
        _replace_document(cib, edit, given)
        return
    section = _ensure_section(cib, edit, operation.scope)
    if section.tag == given.tag and section is not cib.root:
        _replace_if_different(edit, section, given)
        return
    target = _find_by_same_tag_and_id(section, given)
    if target is None:
        raise _not_found_error(f"no {_describe_element(given)} in {operation.scope or 'the CIB'}")
    _replace_if_different(edit, target, given)


def _apply_delete_operation(cib: Cib, edit: CibTransaction, operation: Operation) -> None:
    if operation.xpath:
        # Delete in reverse document order, so that nested matches are removed before their ancestors.
        for place in reversed(_find_targets(cib, edit, operation)):
            if place is cib.root:
                raise refused("bad-change", CibExitCode.DATA, "the whole document cannot be deleted", "", "erase it")
            edit.remove(place)
        return
    given = _extract_section_from_input(_parse_operation_xml(operation), operation.scope)
    section = _find_cib_section(cib, operation.scope)
    if section is None:
        return
    for wanted in _objects_in_input(given, section):
        target = next((e for e in section.iter(tag_name(wanted)) if all(e.get(k) == v for k, v in wanted.items())), None)
        if target is cib.root:
            raise refused("bad-change", CibExitCode.DATA, "the whole document cannot be deleted", "", "erase it")
        if target is not None:
            edit.remove(target)


# ---- finding --------------------------------------------------------------------------------------------------------


def _parse_operation_xml(operation: Operation) -> Element:
    if not operation.xml:
        raise refused("no-input", CibExitCode.USAGE, f"{operation.kind.value} needs XML")
    try:
        data = operation.xml.encode()
    except UnicodeEncodeError:
        raise refused("not-utf-8", CibExitCode.DATA, "the input contains text that cannot be encoded as UTF-8") from None
    return parse_xml(data, "input")


def _objects_in_input(input_xml: Element, section: Element) -> list[Element]:
    """Return the objects in a request's XML: the children if `input_xml` is a whole section, otherwise `input_xml` itself."""
    if input_xml.tag == section.tag:
        return list(input_xml)
    return [input_xml]


def _extract_section_from_input(input_xml: Element, scope: str) -> Element:
    """Extract the CIB section named `scope` from a request's XML, if that XML is a whole CIB. Return other XML unchanged."""
    if input_xml.tag != "cib" or scope in WHOLE_DOCUMENT_SCOPES:
        return input_xml
    is_top_level = scope in {"configuration", "status"}
    candidates = input_xml.iterchildren() if is_top_level else input_xml.iterfind("configuration/*")
    # Compare tags instead of calling find(), which would interpret the user's scope as a path.
    part = next((element for element in candidates if element.tag == scope), None)
    if part is None:
        raise _not_found_error(f"the input has no {scope}")
    return part


def _find_cib_section(cib: Cib, scope: str) -> Element | None:
    """Return the element for `scope`, or None if the document lacks it. Raise Refused (exit code 64) for an unknown scope."""
    if scope in WHOLE_DOCUMENT_SCOPES:
        return cib.root
    if scope in {"configuration", "status"}:
        return cib.root.find(scope)  # The section may be missing, because ACLs can hide it from the user.
    if scope not in CONFIGURATION_SECTION_TAGS:
        raise refused(
            "unknown-scope",
            CibExitCode.USAGE,
            f"no scope {scope[:40]!r}",
            "",
            f"cib configuration status {' '.join(CONFIGURATION_SECTION_TAGS)}",
        )
    return cib.root.find(f"configuration/{scope}")


def _ensure_section(cib: Cib, edit: CibTransaction, scope: str) -> Element:
    """Return the element for `scope`, and create the section if it is missing."""
    section = _find_cib_section(cib, scope)
    if section is None:
        section = etree.Element(scope)
        edit.append(cib.configuration, section)
    return section


def _find_targets(cib: Cib, edit: CibTransaction, operation: Operation) -> list[Element]:
    steps = element_lookup.simple_path_steps(operation.xpath)
    limit = None if operation.multiple else 1
    if steps is None:
        return element_lookup.find_by_xpath(cib.root, operation.xpath)[:limit]
    return _find_elements_by_path_steps(cib.root, edit, steps)[:limit]


def _find_elements_by_path_steps(root: Element, edit: CibTransaction, steps: list[tuple[str, str]]) -> list[Element]:
    """Return the elements that a simple XPath selects, given as (tag, id) steps from the root.

    This avoids the slower XPath engine. Every result of a resource operation is written with such a path, and thousands of
    results may arrive at once.
    """
    name, own = steps[0]
    if root.tag != name or own not in ("", root.get("id")):
        return []
    found = [root]
    for name, own in steps[1:]:
        children: list[Element] = []
        for place in found:
            if own:
                children += edit.children(place, name, own)
            else:
                children += place.iterchildren(name)
        found = children
    return found


def _find_targets_or_refuse(cib: Cib, edit: CibTransaction, operation: Operation) -> list[Element]:
    found = _find_targets(cib, edit, operation)
    if not found:
        raise _not_found_error(f"nothing matches {operation.xpath}")
    return found


def _find_by_same_tag_and_id(section: Element, input_xml: Element) -> Element | None:
    """Return the first element in `section` (or `section` itself) with the same tag and id as `input_xml`, or None."""
    tag, own = tag_name(input_xml), input_xml.get("id")
    # A node_state is always a child of the status section. A deep search would read the operation histories of other nodes.
    is_node_state = (section.tag, tag) == ("status", "node_state")
    candidates = section.iterchildren(tag) if is_node_state else section.iter(tag)
    return next((element for element in candidates if element.get("id") == own), None)


def _describe_element(element: Element) -> str:
    own = element.get("id")
    return f"<{tag_name(element)}>" if own is None else f"<{tag_name(element)} id={own!r}>"


def _not_found_error(message: str) -> Refused:
    return refused("no-such-object", CibExitCode.NO_SUCH, message)


# ---- writing --------------------------------------------------------------------------------------------------------


def _append_child_or_refuse_duplicate(edit: CibTransaction, parent: Element, child: Element) -> None:
    """Append a copy of `child` to `parent`. Raise Refused if `parent` already has a child with that tag and id."""
    tag, own = tag_name(child), child.get("id")
    twins = parent.iterchildren(tag) if own is None else iter(edit.children(parent, tag, own))
    if next(twins, None) is not None:
        raise refused("exists", CibExitCode.EXISTS, f"{_describe_element(child)} exists already", "", "modify or replace it")
    edit.append(parent, copy.deepcopy(child))


def _merge_element(edit: CibTransaction, target: Element, input_xml: Element) -> None:
    """Copy the attributes of `input_xml` to `target`. Recursively merge children with the same tag and id; append the rest."""
    for name, value in input_xml.items():
        edit.set(target, name, _evaluate_increment(name, target.get(name), value))
    for child in input_xml:
        match = _find_child_with_same_tag_and_id(edit, target, child)
        if match is None:
            edit.append(target, copy.deepcopy(child))
        else:
            _merge_element(edit, match, child)


def _find_child_with_same_tag_and_id(edit: CibTransaction, parent: Element, input_element: Element) -> Element | None:
    """Return the child with the tag and id, or id-ref, of `input_element`. Without either, return the first with its tag."""
    own, reference = input_element.get("id"), input_element.get("id-ref")
    if own is None:
        children = parent.iterchildren(tag_name(input_element))
        if reference is not None and edit.level >= CHANGE_RULES_LEVEL:
            return next((child for child in children if child.get("id-ref") == reference), None)
        return next(children, None)
    return next(iter(edit.children(parent, tag_name(input_element), own)), None)


def _evaluate_increment(name: str, old: str | None, value: str) -> str:
    """Return the new value of an attribute, evaluating increments such as `epoch="epoch++"` and `value="value+=4"`.

    Scores are capped at INFINITY. A value that is not an increment is returned unchanged.
    """
    if old is None or not value.startswith(f"{name}+"):
        return value
    sign = value[len(name) : len(name) + 2]
    rest = value[len(name) + 2 :]
    if sign == "++":
        amount = 1
    elif sign == "+=":
        amount = _parse_score(rest)
    else:
        return value
    total = _parse_score(old) + amount
    if total >= INFINITY and name not in VERSION_COUNTERS:
        return "INFINITY"
    return str(total)


def _parse_score(text: str) -> int:
    """Parse a score. INFINITY is one million, and an invalid score is 0."""
    sign = -1 if text.startswith("-") else 1
    digits = text.lstrip("+-")
    if digits == "INFINITY":
        return sign * INFINITY
    return sign * int(digits) if is_valid_version_counter(digits) else 0


def _replace_if_different(edit: CibTransaction, old: Element, new: Element) -> None:
    """Replace `old` with a copy of `new`, unless their XML is identical."""
    twin = copy.deepcopy(new)
    if etree.tostring(twin) != etree.tostring(old):
        edit.replace(old, twin)


def _replace_document(cib: Cib, edit: CibTransaction, input_xml: Element) -> None:
    """Replace the root attributes and the configuration. Keep the status and the attributes that the cluster maintains."""
    kept = {*LAST_CHANGE_ATTRIBUTES, *CLUSTER_MAINTAINED_ATTRIBUTES}
    for name in dict(cib.root.items()):
        if name in kept or input_xml.get(name) is not None:
            continue
        if name in VERSION_COUNTERS:
            edit.set(cib.root, name, "0")
        else:
            edit.unset(cib.root, name)
    for name, value in input_xml.items():
        if name not in kept:
            edit.set(cib.root, name, value)
    configuration = input_xml.find("configuration")
    if configuration is None:
        raise refused("incomplete", CibExitCode.CONFIG, "the input has no <configuration>", where="input:1")
    for section in REQUIRED_SECTIONS:
        if configuration.find(section) is None:
            etree.SubElement(configuration, section)
    _replace_if_different(edit, cib.configuration, configuration)


# ---- validation and versioning --------------------------------------------------------------------------------------


def _validate_and_bump_version(
    root: Element, edit: CibTransaction, before: Version, change: Change, *, is_accepted: bool
) -> Version:
    """Validate the changed document, record who changed it, and return its new version."""
    if not edit.changed_sections:
        return before
    _check_sections_and_counters(root, edit.changed_sections)
    given = version_of(root)
    # A patchset (a diff from crm_diff) already contains the new CIB version and the author.
    # For a patchset the version is not incremented again, or the CIB would differ from the diff's target.
    is_patch = all(operation.kind is OpKind.PATCH for operation in change.operations)
    if is_patch and (given.admin_epoch, given.epoch) == (before.admin_epoch, before.epoch):
        # A patchset from `crm_diff --no-version` may carry an old num_updates, which must not lower the CIB version.
        given = max(given, before)
    if given < before:
        if not any(operation.force for operation in change.operations):
            raise refused(
                "old", CibExitCode.OLD, "the update is older than the configuration", f"{given} is lower than {before}",
                "start from the current document (cibadmin --query), or force it",
            )  # fmt: skip
        given = before
    if given != before and given > _USER_SETTABLE_VERSION_MAX:
        raise refused("bad-version", CibExitCode.CONFIG, f"the version {given} leaves no room for later changes")

    if change.origin.level >= CHANGE_RULES_LEVEL and not is_accepted:
        check_document_limits(root, change, changes_configuration=_includes_configuration_section(edit.changed_sections))
    after = given
    if _includes_configuration_section(edit.changed_sections):
        if not is_accepted:
            validate_schema(root, "input")
            if {"resources", "configuration"}.intersection(edit.changed_sections):
                check_configuration_limits(root, change)
        if not is_patch or given == before:
            _record_author(root, edit, change.origin)
            after = given.next_after_config_change()
    elif not is_patch or given == before:
        after = given.next_after_status_change()

    write_version(root, edit, after)
    return after


def write_version(root: Element, edit: CibTransaction, version: Version) -> None:
    for name in VERSION_COUNTERS:
        edit.set(root, name, str(getattr(version, name)))


def _check_sections_and_counters(root: Element, sections: tuple[str, ...]) -> None:
    """Raise Refused if a mandatory section is missing or a version counter is not a number."""
    for name in VERSION_COUNTERS:
        if not is_valid_version_counter(root.get(name, "")):
            raise refused("bad-version", CibExitCode.CONFIG, f"{name}={root.get(name, '')[:40]!r} is not a number")
    configuration = root.find("configuration")
    if configuration is None or root.find("status") is None or len(root) != 2:
        raise refused("incomplete", CibExitCode.CONFIG, "a CIB is made of one <configuration> and one <status>")
    if not _includes_configuration_section(sections):
        return
    missing = [section for section in REQUIRED_SECTIONS if configuration.find(section) is None]
    if missing:
        raise refused("incomplete", CibExitCode.CONFIG, f"<{missing[0]}> cannot be removed", "", "delete what is in it")


def _record_author(root: Element, edit: CibTransaction, origin: Origin) -> None:
    """Record in the root element who changed the configuration, and when.

    If the node, client or user is unknown, its attribute is removed. Otherwise it would still name the previous author.
    """
    # Use ctime format (`Sun Aug 23 10:00:00 2026`) in UTC, so that all nodes write the same text.
    values = (datetime.fromtimestamp(origin.now_s, UTC).ctime(), origin.node, origin.client, origin.user)
    # The schemas pacemaker-1.0 and 1.1 have no attributes for the author of a change, so Pacemaker omits them.
    knows_client = root.get("validate-with") not in ("pacemaker-1.0", "pacemaker-1.1")
    for name, value in zip(LAST_CHANGE_ATTRIBUTES, values, strict=True):
        if value and (knows_client or name == "cib-last-written"):
            edit.set(root, name, value)
        else:
            edit.unset(root, name)
