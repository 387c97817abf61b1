"""The fields of each request of the local APIs, and the check that a request passes before any handler sees it.

Handlers put these values into XML, XPaths, messages to other nodes and the history. They can rely on the type, the size and
the characters of each field. A field may be missing. Unknown fields are ignored, because a later release may send them.
docs/development/local-api.md describes each verb.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from typing import NamedTuple

import msgspec

from standfast.base.quoting import is_valid_xml_text
from standfast.base.report import Report, error

REQUEST_NESTING_DEPTH_MAX = 16
"""The deepest nesting of lists and objects in a request. No verb needs more than four levels."""
FIELD_CHARS_MAX = 1024
"""The longest name or XPath in a request."""
HISTORY_ENTRY_BYTES_MAX = 64 * 1024
"""The size limit of an entry that a client adds to the event history, as JSON. Each entry is also sent to the other nodes."""
CONSECUTIVE_DIGITS_MAX = 4000
"""The longest run of digits allowed in a request's text, such as its XML.

Python raises an error if it has to convert a number of more than 4,300 digits.
"""
_TOO_MANY_DIGITS_PATTERN = re.compile(rf"(?<!\d)\d{{{CONSECUTIVE_DIGITS_MAX + 1}}}")
ATTRIBUTES_PER_ELEMENT_MAX = 256
"""The most attributes that one element in a request's XML may have. No element of the CIB's schema has nearly as many.

The time to merge an element into the CIB grows with the square of this number, and the manager of every node spends that time.
"""
_XML_ATTRIBUTE_REGEX = r"""\s++[^\s<>=]++\s*+=\s*+(?:"[^"<]*+"|'[^'<]*+')"""
_TOO_MANY_ATTRIBUTES_PATTERN = re.compile(rf"<[^\s<>]++(?:{_XML_ATTRIBUTE_REGEX}){{{ATTRIBUTES_PER_ELEMENT_MAX + 1}}}", re.ASCII)


class FieldKind(NamedTuple):
    """The type of a request field: a function that validates a value, and a description of valid values for error messages."""

    accepts: Callable[[object], bool]
    required: str


def _is_valid_name(value: object) -> bool:
    return value is None or (isinstance(value, str) and len(value) <= FIELD_CHARS_MAX and is_valid_xml_text(value))


def _is_valid_document_text(value: object) -> bool:
    if not isinstance(value, str):
        return value is None
    return not _TOO_MANY_DIGITS_PATTERN.search(value) and not _TOO_MANY_ATTRIBUTES_PATTERN.search(value)


def _is_whole_number(value: object, highest: int) -> bool:
    return isinstance(value, int) and 0 <= value <= highest


def _is_string_list(value: object) -> bool:
    return isinstance(value, list) and all(
        isinstance(word, str) and is_valid_xml_text(word) and _is_valid_document_text(word) for word in value
    )


def _is_valid_cib_operation_list(value: object) -> bool:
    if not isinstance(value, list):
        return False
    return all(isinstance(item, dict) and _is_valid_cib_operation(item) for item in value)


def _is_valid_cib_operation(item: Mapping[str, object]) -> bool:
    return _is_valid_name(item.get("scope")) and _is_valid_name(item.get("xpath")) and _is_valid_document_text(item.get("xml"))


def _is_valid_history_entry(value: object) -> bool:
    return isinstance(value, dict) and len(msgspec.json.encode(value)) <= HISTORY_ENTRY_BYTES_MAX


_NAME_LIMITS_TEXT = f"at most {FIELD_CHARS_MAX} characters, without control characters"
_DOCUMENT_LIMITS_TEXT = (
    f"at most {CONSECUTIVE_DIGITS_MAX} digits in a row and at most {ATTRIBUTES_PER_ELEMENT_MAX} attributes in an XML element"
)
NAME = FieldKind(_is_valid_name, f"a string of {_NAME_LIMITS_TEXT}")
DOCUMENT_FIELD = FieldKind(_is_valid_document_text, f"a string with {_DOCUMENT_LIMITS_TEXT}")
"""A field that holds a whole document, such as XML. The document's parser enforces the other limits."""
FLAG_FIELD = FieldKind(lambda _value: True, "true or false")
"""The type of a boolean request field. No value is rejected, because anything other than true is read as false."""
COUNT_FIELD = FieldKind(lambda value: _is_whole_number(value, 2**32 - 1), f"a whole number from 0 to {2**32 - 1}")
LARGE_COUNT_FIELD = FieldKind(lambda value: _is_whole_number(value, 2**62), f"a whole number from 0 to {2**62}")
SECONDS_FIELD = FieldKind(lambda value: isinstance(value, int | float), "a number")
STRING_LIST_FIELD = FieldKind(_is_string_list, f"a list of strings without control characters and with {_DOCUMENT_LIMITS_TEXT}")
VALUE_FIELD = FieldKind(lambda value: value is None or _is_string_list([value]), "a string without control characters")
CIB_OPERATIONS_FIELD = FieldKind(
    _is_valid_cib_operation_list,
    f"a list of objects whose scope and xpath have {_NAME_LIMITS_TEXT}, and whose xml has {_DOCUMENT_LIMITS_TEXT}",
)
HISTORY_ENTRY_FIELD = FieldKind(_is_valid_history_entry, f"an object of at most {HISTORY_ENTRY_BYTES_MAX} bytes")

COMMON_FIELDS = {"verb": NAME, "user": NAME, "as_user": FLAG_FIELD, "client": NAME}

FIELDS: dict[str, dict[str, FieldKind]] = {
    "alert.test": {"alert": NAME},
    "attribute.update": {"node": NAME, "name": NAME, "value": VALUE_FIELD, "delay_ms": COUNT_FIELD, "private": FLAG_FIELD},
    "cib.apply": {"operations": CIB_OPERATIONS_FIELD, "force": FLAG_FIELD, "base_version": NAME, "resource": NAME},
    "cib.preview": {"operations": CIB_OPERATIONS_FIELD},
    "cib.query": {"scope": NAME, "xpath": NAME, "resource": NAME},
    "events": {},
    "fence": {"node": NAME, "action": NAME, "delay_s": COUNT_FIELD, "timeout_s": COUNT_FIELD},
    "fence.confirm": {"node": NAME},
    "fence.devices": {"node": NAME},
    "fence.history": {"node": NAME, "forget": FLAG_FIELD},
    "history": {"since_us": LARGE_COUNT_FIELD, "until_us": LARGE_COUNT_FIELD, "limit": LARGE_COUNT_FIELD},
    "history.add": {"kind": NAME, "facts": HISTORY_ENTRY_FIELD},
    "network.look": {"hosts": STRING_LIST_FIELD, "port": COUNT_FIELD, "wait": FLAG_FIELD},
    "node.figures": {},
    "node.forget": {"node": NAME},
    "node.local": {},
    "node.networks": {"node": NAME},
    "node.ping": {"node": NAME},
    "node.shutdown": {"by_engine": FLAG_FIELD},
    "plan": {"xml": DOCUMENT_FIELD},
    "releases": {},
    "resource.cleanup": {
        "resource": NAME,
        "node": NAME,
        "operation": NAME,
        "interval_ms": NAME,
        "refresh": FLAG_FIELD,
        "whole": FLAG_FIELD,
    },
    "resource.log": {"resource": NAME, "node": NAME, "output": FLAG_FIELD},
    "secrets": {},
    "status": {},
    "tool.call": {"words": STRING_LIST_FIELD, "node": NAME, "resource": NAME, "cib": DOCUMENT_FIELD},
    "wait": {"timeout_s": SECONDS_FIELD},
    "engine.adjust": {"adjust": NAME, "node": COUNT_FIELD, "value": COUNT_FIELD},
    "engine.change": {"text": DOCUMENT_FIELD, "confirm_s": COUNT_FIELD},
    "engine.files": {},
    "engine.invite": {"count": COUNT_FIELD, "ttl_s": COUNT_FIELD},
    "engine.rekey": {"step": NAME},
    "engine.reload": {},
    "engine.reopen_logs": {},
    "engine.status": {},
}


def first_invalid_field_error(request: Mapping[str, object]) -> Report | None:
    """Return an error that names the first invalid field of the request, or None if all fields are valid."""
    if is_nested_too_deeply(request):
        return error("api.usage", f"the request is nested more than {REQUEST_NESTING_DEPTH_MAX} levels deep")
    for name, kind in (COMMON_FIELDS | FIELDS.get(str(request.get("verb")), {})).items():
        if name in request and not kind.accepts(request[name]):
            return error("api.usage", f"{name}: {kind.required} is required")
    return None


def is_nested_too_deeply(value: object) -> bool:
    """Return True if the JSON value has more than REQUEST_NESTING_DEPTH_MAX levels of lists and objects."""
    level = [value]
    for _ in range(REQUEST_NESTING_DEPTH_MAX):
        inner: list[object] = []
        for item in level:
            children = item.values() if isinstance(item, dict) else item if isinstance(item, list) else ()
            inner += (child for child in children if isinstance(child, dict | list))
        if not inner:
            return False
        level = inner
    return True
