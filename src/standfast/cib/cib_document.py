"""The CIB document: safe parsing, canonical text, version, digest, and edits that can be rolled back.

A `Cib` holds one lxml tree that is modified in place. Use `copy()` to keep a snapshot. schema_validation.py checks the
structure, and apply_change.py defines what each change does.

For safety, the parser refuses DTDs, entities, network access, namespaces, encodings other than UTF-8, and input over
XML_BYTES_MAX bytes or XML_NESTING_DEPTH_MAX levels. It drops comments, processing instructions and white space between
elements, which have no meaning in a CIB. It refuses any other text between elements.
"""

from __future__ import annotations

import copy
import hashlib
import re
from collections.abc import Callable
from typing import cast

from lxml import etree
from lxml.etree import _Element as Element

from standfast.base.byte_reader import Malformed
from standfast.base.dataclass import dataclass
from standfast.base.input_limits import CIB_BYTES_MAX
from standfast.base.releases import FEATURE_SET
from standfast.base.report import Refused
from standfast.cib.element_lookup import tag_name
from standfast.cib.refusal import CibExitCode, refused
from standfast.cib.schema_validation import validate_schema

XML_BYTES_MAX = CIB_BYTES_MAX
XML_NESTING_DEPTH_MAX = 64
VERSION_COUNTER_MAX = 2**31 - 1
"""The maximum of admin_epoch, epoch and num_updates. Pacemaker stores them in a C int."""

DEFAULT_SCHEMA_NAME = "pacemaker-3.9"
VERSION_COUNTERS = ("admin_epoch", "epoch", "num_updates")
REQUIRED_SECTIONS = ("crm_config", "nodes", "resources", "constraints")
LAST_CHANGE_ATTRIBUTES = ("cib-last-written", "update-origin", "update-client", "update-user")
"""Root attributes that record who last changed the configuration. `Cib.digest` includes them, but Pacemaker's digest does not."""

_PACEMAKER_ESCAPES = ((b"'", b"&apos;"), (b"&#10;", b"\\n"), (b"&#13;", b"\\r"), (b"&#9;", b"    "), (b"\x7f", b"\\177"))
"""The characters in attribute values that Pacemaker 2.1.5 escapes differently from libxml2, as (libxml2's, Pacemaker's).

The digest of a CIB depends on them. They were determined with `cibadmin --md5-sum-versioned`.
"""


_DIGEST_EXCLUDED_ATTRIBUTES = re.compile(
    rb' (?:crm-debug-origin|cib-last-written|update-origin|update-client|update-user)="[^"]*"'
)
"""Matches the attributes that Pacemaker leaves out when it computes the digest of a CIB, on any element.

A regular expression is enough, because serialized attribute values never contain a raw double quote.
"""


@dataclass(frozen=True, slots=True, order=True)
class Version:
    """A CIB version, `admin_epoch.epoch.num_updates`, compared in that order.

    Each counter is between 0 and VERSION_COUNTER_MAX.
    """

    admin_epoch: int = 0
    epoch: int = 0
    num_updates: int = 0

    def __str__(self) -> str:
        return f"{self.admin_epoch}.{self.epoch}.{self.num_updates}"

    def next_after_config_change(self) -> Version:
        """Return the version that follows a configuration change. If epoch overflows, it carries into admin_epoch."""
        if self.epoch < VERSION_COUNTER_MAX:
            return Version(self.admin_epoch, self.epoch + 1, 0)
        assert self.admin_epoch < VERSION_COUNTER_MAX, "no version is left"
        return Version(self.admin_epoch + 1, 0, 0)

    def next_after_status_change(self) -> Version:
        """Return the version that follows a change outside the configuration, such as a status update."""
        if self.num_updates < VERSION_COUNTER_MAX:
            return Version(self.admin_epoch, self.epoch, self.num_updates + 1)
        return self.next_after_config_change()


class Cib:
    """One CIB document.

    Invariants: the root is `cib` and has three numeric version counters. It holds exactly one `status`, and
    one `configuration` with the four required sections. The cached `to_compact_xml()` and `version` match the
    tree (see `invalidate_caches`).

    `changes` counts all changes, and `configurations` counts configuration changes.
    """

    __slots__ = ("_compact", "_version", "changes", "configurations", "root")

    def __init__(self, root: Element) -> None:
        """Wrap the `cib` element `root`, without copying or validating it. Use `parse` or `empty` to get a validated document."""
        self.root = root
        self.changes = self.configurations = 0
        self._compact: bytes | None = None
        self._version: Version | None = None

    @classmethod
    def parse(cls, data: bytes, where: str = "cib") -> Cib:
        """Parse and validate a CIB from a file, a peer or a user. Raise Refused with `where:LINE` for each error.

        Missing version counters, required sections and `status` are added, because old files lack them.
        """
        root = parse_xml(data, where)
        if root.tag != "cib":
            raise refused(
                "not-a-cib", CibExitCode.CONFIG, f"the outermost element is <{tag_name(root)}>, not <cib>", where=f"{where}:1"
            )
        _add_missing_counters_and_sections(root, where)
        validate_schema(root, where)
        return cls(root)

    @classmethod
    def parse_trusted(cls, data: bytes) -> Cib:
        """Parse a CIB written by a Standfast node. Raise Malformed if its basic structure is wrong.

        The schema is not checked, because a newer release may use elements that this one does not know.
        """
        try:
            root = parse_xml(data, "cib")
        except Refused as bad:
            raise Malformed("cib", str(bad)) from None
        configuration = root.find("configuration")
        if root.tag != "cib" or len(root) != 2 or configuration is None or root.find("status") is None:
            raise Malformed("cib", "not a <cib> of one <configuration> and one <status>")
        if not all(is_valid_version_counter(root.get(name, "")) for name in VERSION_COUNTERS):
            raise Malformed("cib", "without its version")
        if any(configuration.find(section) is None for section in REQUIRED_SECTIONS):
            raise Malformed("cib", "without a section that every CIB has")
        return cls(root)

    @classmethod
    def empty(cls, version: Version | None = None) -> Cib:
        """Return the CIB of an unconfigured cluster. The default version is 0.0.0."""
        version = version or Version()
        root = etree.Element("cib", {"crm_feature_set": FEATURE_SET, "validate-with": DEFAULT_SCHEMA_NAME})
        for name in VERSION_COUNTERS:
            root.set(name, str(getattr(version, name)))
        configuration = etree.SubElement(root, "configuration")
        for section in REQUIRED_SECTIONS:
            etree.SubElement(configuration, section)
        etree.SubElement(root, "status")
        return cls(root)

    @property
    def version(self) -> Version:
        """Return the version in the root attributes. While a change is being applied, this is still the previous version."""
        if self._version is None:
            self._version = version_of(self.root)
        return self._version

    @property
    def configuration(self) -> Element:
        return _required_child_element(self.root, "configuration")

    @property
    def status(self) -> Element:
        return _required_child_element(self.root, "status")

    def to_compact_xml(self) -> bytes:
        """Return the canonical XML: UTF-8, attributes in document order, no declaration, and no white space between elements."""
        if self._compact is None:
            self._compact = compact_xml(self.root)
        return self._compact

    def xml(self) -> bytes:
        """Return the XML indented by two spaces, as Pacemaker writes cib.xml."""
        return etree.tostring(self.root, encoding="utf-8", xml_declaration=False, pretty_print=True)

    def digest(self) -> str:
        """Return the SHA-256 of the canonical XML in hex. It covers the whole document, including attribute order."""
        return hashlib.sha256(self.to_compact_xml()).hexdigest()

    def pacemaker_digest(self) -> str:
        """Return the digest that Pacemaker puts in a v2 patchset (`cibadmin --md5-sum-versioned`)."""
        return pacemaker_digest(self.root)

    def xml_without_status(self) -> bytes:
        """Return the canonical XML with an empty status section."""
        return self.xml_with_status(etree.Element("status"))

    def xml_with_status(self, status: Element) -> bytes:
        """Return the canonical XML with `status` in place of the status section."""
        shallow = etree.Element("cib", dict(self.root.items()))
        shallow.extend((copy.deepcopy(self.configuration), status))
        return compact_xml(shallow)

    def lasting_status(self, local_node_id: int) -> Element:
        """Return a status section with what a restarted manager can neither probe nor ask for.

        That is the history of each other node in maintenance, which keeps its resources running even if it has left. Nothing
        says whether such a node is up, so it counts as unseen.
        """
        status = etree.Element("status")
        for state in self.status.iterfind("node_state[@node_in_maintenance='1']"):
            if state.get("id") != str(local_node_id) and state.get("remote_node") != "true":
                kept = {name: state.get(name, "") for name in ("id", "uname", "node_in_maintenance")}
                etree.SubElement(status, "node_state", kept).extend(map(copy.deepcopy, state.iterfind("lrm")))
        return status

    def copy(self) -> Cib:
        twin = Cib(copy.deepcopy(self.root))
        twin._compact = self._compact
        return twin

    def invalidate_caches(self, *, configuration: bool) -> None:
        """Discard the cached XML text and version after the tree has changed, and count the change.

        `configuration` is True if the change affected the configuration section.
        """
        self._compact = self._version = None
        self.changes += 1
        self.configurations += configuration

    def check(self) -> None:
        assert self.root.tag == "cib"
        for name in VERSION_COUNTERS:
            assert 0 <= int(self.root.get(name) or -1) <= VERSION_COUNTER_MAX, name
        assert [child.tag for child in self.root].count("configuration") == 1
        assert [child.tag for child in self.root].count("status") == 1
        for section in REQUIRED_SECTIONS:
            assert self.configuration.find(section) is not None, section
        assert self._compact is None or self._compact == compact_xml(self.root), "changed behind our back"
        assert self._version is None or self._version == version_of(self.root), "changed behind our back"


def version_of(root: Element) -> Version:
    """Return the version of a `cib` element whose counters have already been validated."""
    get = root.get
    return Version(int(get("admin_epoch") or 0), int(get("epoch") or 0), int(get("num_updates") or 0))


def compact_xml(element: Element) -> bytes:
    """Serialize an element as UTF-8 without white space between elements."""
    return etree.tostring(element, encoding="utf-8", xml_declaration=False, with_tail=False)


def pacemaker_digest(root: Element) -> str:
    """Return Pacemaker 2.1's v2 digest of the document (pcmk__digest_xml with filter, in lib/common/digest.c).

    It is the MD5 of the compact XML, with Pacemaker's own escaping and without the attributes in `_DIGEST_EXCLUDED_ATTRIBUTES`.
    """
    text = _DIGEST_EXCLUDED_ATTRIBUTES.sub(b"", compact_xml(root))
    for ours, theirs in _PACEMAKER_ESCAPES:
        text = text.replace(ours, theirs)
    return hashlib.md5(text, usedforsecurity=False).hexdigest()


# Force UTF-8, because a document that declares UTF-7 or EBCDIC could hide a DTD from the check in `parse_xml`.
_PARSER = etree.XMLParser(
    encoding="utf-8", resolve_entities=False, load_dtd=False, no_network=True, huge_tree=False,
    remove_comments=True, remove_pis=True, remove_blank_text=True,
)  # fmt: skip
_NAMESPACED_ELEMENTS_XPATH = etree.XPath("//*[namespace-uri() or contains(name(), ':') or @*[namespace-uri()]]", regexp=False)
_ELEMENTS_WITH_TEXT_XPATH = etree.XPath("//*[text()]", regexp=False)
_TOO_DEEP_ELEMENTS_XPATH = etree.XPath("/*" * (XML_NESTING_DEPTH_MAX + 1), regexp=False)


def parse_xml(data: bytes, where: str) -> Element:
    """Safely parse XML into a tree of only elements and attributes. Raise Refused with `where:LINE` on error."""
    if len(data) > XML_BYTES_MAX:
        raise refused("too-large", CibExitCode.DATA, f"{len(data)} bytes of XML, {XML_BYTES_MAX} are allowed", where=where)
    if b"\0" in data:
        raise refused("not-utf-8", CibExitCode.DATA, "not UTF-8: zero bytes inside", "", "save it as UTF-8", where)
    if b"<!DOCTYPE" in data or b"<!ENTITY" in data:
        raise refused("has-dtd", CibExitCode.DATA, "a document type is not accepted", "", "remove the <!DOCTYPE ...> part", where)

    try:
        root = etree.fromstring(data, _PARSER)
    except etree.XMLSyntaxError as bad:
        line, column = bad.position
        reason = (bad.msg or "not XML").splitlines()[0]
        raise refused("not-xml", CibExitCode.DATA, reason, "", "correct the XML", f"{where}:{line}:{column}") from None
    except ValueError as bad:
        raise refused("not-xml", CibExitCode.DATA, str(bad), where=where) from None

    # Search for namespaces only if the text may contain one, because that search is as slow as parsing.
    if b"xmlns" in data or b"xml:" in data:
        for element in _elements_matching_xpath(root, _NAMESPACED_ELEMENTS_XPATH)[:1]:
            name = etree.QName(element).localname
            raise refused(
                "has-namespace",
                CibExitCode.DATA,
                f"<{name}>: namespaces are not accepted",
                where=_source_location_of(element, where),
            )
    _strip_whitespace_and_reject_text(root, where)
    return root


def _strip_whitespace_and_reject_text(root: Element, where: str) -> None:
    """Remove white space between elements. Raise Refused for any other text, or if the nesting is too deep.

    This uses XPath, which runs in C. A Python loop over a large CIB takes ten times as long as parsing it.
    """
    for element in _elements_matching_xpath(root, _ELEMENTS_WITH_TEXT_XPATH):
        for text in (element.text, *(child.tail for child in element)):
            if text is not None and text.strip():
                what = f"text in <{tag_name(element)}>: {text.strip()[:40]!r}"
                raise refused("has-text", CibExitCode.DATA, what, where=_source_location_of(element, where))
        element.text = None
        for child in element:
            child.tail = None
    check_nesting(root, where)


def check_nesting(root: Element, where: str) -> None:
    """Raise Refused if the document has more than XML_NESTING_DEPTH_MAX levels."""
    for element in _elements_matching_xpath(root, _TOO_DEEP_ELEMENTS_XPATH)[:1]:
        raise refused(
            "too-deep", CibExitCode.DATA, f"more than {XML_NESTING_DEPTH_MAX} levels", where=_source_location_of(element, where)
        )


def _elements_matching_xpath(root: Element, expression: etree.XPath) -> list[Element]:
    found = expression(root)
    assert isinstance(found, list)
    return cast("list[Element]", found)


def _source_location_of(element: Element, where: str) -> str:
    return f"{where}:{element.sourceline}" if element.sourceline else where


def _add_missing_counters_and_sections(root: Element, where: str) -> None:
    """Add the version counters and sections that old CIB files lack. Raise Refused if a counter is not a number."""
    for name in VERSION_COUNTERS:
        text = root.get(name, "0")
        if not is_valid_version_counter(text):
            raise refused("bad-version", CibExitCode.CONFIG, f"{name}={text[:40]!r} is not a number", where=f"{where}:1")
        root.set(name, text)
    configuration = root.find("configuration")
    if configuration is None:
        configuration = etree.Element("configuration")
        root.insert(0, configuration)
    for section in REQUIRED_SECTIONS:
        if configuration.find(section) is None:
            etree.SubElement(configuration, section)
    if root.find("status") is None:
        etree.SubElement(root, "status")


def is_valid_version_counter(text: str) -> bool:
    """Return True if `text` is a decimal number from 0 to VERSION_COUNTER_MAX, without sign or spaces."""
    return text.isascii() and text.isdigit() and len(text) <= 10 and int(text) <= VERSION_COUNTER_MAX


def _required_child_element(parent: Element, tag: str) -> Element:
    child = parent.find(tag)
    assert child is not None, f"a CIB without <{tag}>"
    return child


SECTION_NAME_FOR_ROOT_ATTRIBUTES = "cib"
"""The name by which `CibTransaction.changed_sections` reports a changed attribute of the root `cib` element.

A change to `validate-with` or `crm_feature_set` is reported as `configuration` instead, because these attributes determine how
the configuration is read.
"""

SCHEMA_ATTRIBUTES = ("validate-with", "crm_feature_set")

CHILD_SEARCHES_BEFORE_INDEXING = 4
"""How often `CibTransaction.children` scans one element's children for an id before it builds an index of them instead."""


class CibTransaction:
    """A transaction on the tree under `root` that can be rolled back. Every write to a CIB goes through one.

    A write that changes nothing is not recorded, so detecting a no-op needs no comparison of documents.

    Invariant: `rollback()` restores the tree exactly, including attribute order.
    """

    __slots__ = ("_children", "_root", "_sections", "_undo", "level", "written")

    def __init__(self, root: Element, level: int = 0) -> None:
        self.level = level
        """The protocol level of the change, by which every node applies it."""
        self._root = root
        self._undo: list[Callable[[], None]] = []
        self._sections: dict[str, None] = {}
        self._children: dict[tuple[Element, str], int | dict[str | None, list[Element]]] = {}
        self.written: list[tuple[Element, str]] = []
        """Every write of this transaction, as (element, attribute name).

        The name is "" if the element's children or the order of its attributes changed.
        """

    @property
    def changed_sections(self) -> tuple[str, ...]:
        """Return the sorted names of the CIB sections that this transaction changed.

        The names are `status`, and configuration sections such as `resources`. `configuration` stands for the configuration as
        a whole, and `cib` for the attributes of the root element.
        """
        return tuple(sorted(self._sections))

    def children(self, parent: Element, tag: str, element_id: str) -> list[Element]:
        """Return the children of `parent` that have this `tag` and `element_id`.

        Repeated lookups use an index, because one change may record many operation results among a thousand resources.
        """
        place = (parent, tag)
        known = self._children.get(place, 0)
        if isinstance(known, int):
            if known < CHILD_SEARCHES_BEFORE_INDEXING:
                self._children[place] = known + 1
                return [child for child in parent.iterchildren(tag) if child.get("id") == element_id]
            known = self._children[place] = {}
            for child in parent.iterchildren(tag):
                known.setdefault(child.get("id"), []).append(child)
        return known.get(element_id, [])

    def set(self, element: Element, name: str, value: str) -> None:
        old = element.get(name)
        if old == value:
            return
        self._record_write(element, attribute=name)
        if old is None:
            self._undo.append(lambda: element.attrib.__delitem__(name))
        else:
            self._undo.append(lambda: element.set(name, old))
        element.set(name, value)

    def unset(self, element: Element, name: str) -> None:
        if element.get(name) is None:
            return
        self._record_write(element, attribute=name)
        before = element.items()
        self._undo.append(lambda: _restore_attributes(element, before))
        del element.attrib[name]

    def replace_all_attributes(self, element: Element, attributes: list[tuple[str, str]]) -> None:
        """Replace all attributes of the element with `attributes`, in that order."""
        before = element.items()
        if before == attributes:
            return
        old = dict(before)
        new = dict(attributes)
        for name in old | new:
            if old.get(name) != new.get(name):
                self._record_write(element, attribute=name)
        if old == new:
            self._record_write(element)
        self._undo.append(lambda: _restore_attributes(element, before))
        _restore_attributes(element, attributes)

    def insert(self, parent: Element, index: int, child: Element) -> None:
        """Insert the detached element `child` at position `index`, or append it if `index` is past the end."""
        if index >= len(parent):
            self.append(parent, child)
            return
        self._record_new_child(parent, child)
        parent.insert(index, child)

    def append(self, parent: Element, child: Element) -> None:
        """Append the detached element `child`, in constant time. lxml would walk all children to count them or to insert."""
        place = (parent, tag_name(child))
        known = self._children.get(place)
        self._record_new_child(parent, child)
        parent.append(child)
        # `_record_write` has discarded the index of the parent's children by id.
        # Appending keeps that index valid, so restore it and add the new child instead of rebuilding it.
        if known is not None:
            self._children[place] = known
            if not isinstance(known, int):
                known.setdefault(child.get("id"), []).append(child)

    def _record_new_child(self, parent: Element, child: Element) -> None:
        assert child.getparent() is None
        self._record_write(parent, child)
        self._undo.append(lambda: parent.remove(child))

    def remove(self, child: Element) -> None:
        """Remove `child` from its parent. It must not be the root."""
        parent = child.getparent()
        assert parent is not None
        index = parent.index(child)
        self._record_write(parent, child)
        self._undo.append(lambda: parent.insert(index, child))
        parent.remove(child)

    def replace(self, old: Element, new: Element) -> None:
        """Replace `old` with the detached element `new`."""
        parent = old.getparent()
        assert parent is not None
        index = parent.index(old)
        self.remove(old)
        self.insert(parent, index, new)

    def rollback(self) -> None:
        while self._undo:
            self._undo.pop()()
        self._sections.clear()
        self._children.clear()
        self.written.clear()

    def _record_write(self, element: Element, child: Element | None = None, attribute: str = "") -> None:
        """Record a write to `element`, or to its list of children if `child` is passed, and mark its section as changed."""
        self.written.append((element, attribute))
        if child is not None:
            self._children.pop((element, tag_name(child)), None)
        elif attribute == "id":
            self._children.clear()
        path = [element] if child is None else [child, element]
        while path[-1] is not self._root:
            parent = path[-1].getparent()
            assert parent is not None, "an element outside of the document"
            path.append(parent)
        names = [tag_name(step) for step in reversed(path)]  # The tags from the root down, such as cib, configuration, resources.
        if element is self._root and attribute in SCHEMA_ATTRIBUTES:
            self._sections["configuration"] = None
        elif len(names) > 2 and names[1] == "configuration":
            self._sections[names[2]] = None
        else:
            self._sections[names[1] if len(names) > 1 else SECTION_NAME_FOR_ROOT_ATTRIBUTES] = None


def _restore_attributes(element: Element, attributes: list[tuple[str, str]]) -> None:
    element.attrib.clear()
    for name, value in attributes:
        element.set(name, value)
