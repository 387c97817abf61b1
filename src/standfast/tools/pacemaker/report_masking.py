"""Masks the secrets in the files of a report, whether they hold XML, crm syntax, corosync.conf or log lines."""

from __future__ import annotations

import html
import re
from collections.abc import Iterable, Iterator

from standfast.base.secret_values import (
    ALERT_RECIPIENT_SETTING_NAME,
    SECRET_MASK,
    is_secret_name,
    masked_text,
    masked_value,
    secret_values_in,
)
from standfast.host.secret_files import FOLDER, intact_secrets

_START_TAG_PATTERN = re.compile(r"""(<[\w-]+(?:\s+[\w:.-]+="[^"]*")+\s*/?>)""")
_XML_ATTRIBUTE_PATTERN = re.compile(r'([\w:.-]+)="([^"]*)"')
_NAME_VALUE_PATTERN = re.compile(r"""(?<![\w.-])([\w.-]{1,80})(=|:[ \t]+)(?=("(?:\\.|[^"\\\n])*"|'[^'\n]*'|\S+))""")
_FREE_TEXT_ATTRIBUTES = ("description", "exit-reason", "path")
"""The XML attributes that hold free text, which is searched for secrets.

The other attributes hold ids and keywords, which must stay intact so that crm_simulate can read the report's files.
"""


def stored_secrets() -> list[str]:
    """Return the values of this node's resource secrets. Only root can read them."""
    return [value.encode(errors="surrogateescape").decode(errors="replace") for value in intact_secrets(FOLDER).values()]


class ReportSecretMasker:
    """Masks the secrets in the texts of a cluster report.

    It masks values that look like secrets (base/secret_values.py), settings whose names match the user's pattern
    `extra_names`, and every secret value that it has seen so far.
    """

    def __init__(self, extra_names: re.Pattern[str], known: Iterable[str]) -> None:
        self._extra_names = extra_names
        self._known = set(known)

    def remember_secrets(self, xml: str) -> None:
        """Remember the secrets of a CIB, so that they are also masked where a log quotes them without a name."""
        settings = (setting for tag in _START_TAG_PATTERN.findall(xml) for setting in _settings_in_start_tag(tag))
        self._known.update(secret_values_in(settings))

    def mask(self, text: str) -> str:
        parts = _START_TAG_PATTERN.split(text)
        return "".join(self._mask_tag(part) if place % 2 else self._mask_text(part) for place, part in enumerate(parts))

    def _mask_tag(self, tag: str) -> str:
        own_name = next((name for name, _ in _settings_in_start_tag(tag)), "")

        def mask_attribute(found: re.Match[str]) -> str:
            name = own_name if found[1] == "value" else found[1]
            value = html.unescape(found[2])
            if self._extra_names.search(name):
                masked = SECRET_MASK
            elif found[1] == "value":
                masked = masked_value(name, value)
            else:
                masked = masked_text(masked_value(name, value), self._known if name in _FREE_TEXT_ATTRIBUTES else ())
            return found[0] if masked == value else f'{found[1]}="{html.escape(masked)}"'

        return _XML_ATTRIBUTE_PATTERN.sub(mask_attribute, tag)

    def _mask_text(self, text: str) -> str:
        if not text.strip():
            return text
        text = masked_text(text, self._known)
        parts = []
        position = 0
        for found in _NAME_VALUE_PATTERN.finditer(text):
            if found.start() >= position and self._is_secret_setting(found[1], found[2], found[3]):
                parts += [text[position : found.end()], SECRET_MASK]
                position = found.end(3)
        return "".join(parts) + text[position:]

    def _is_secret_setting(self, name: str, separator: str, value: str) -> bool:
        if self._extra_names.search(name) or name == "key":
            return True
        # In corosync.conf, a numeric `token` setting is a timeout and not a secret.
        is_token_timeout = name.startswith("token") and value.isdecimal()
        return separator != "=" and is_secret_name(name) and not is_token_timeout


def _settings_in_start_tag(tag: str) -> Iterator[tuple[str, str]]:
    """Yield the name and value of the setting that an XML start tag holds, if it holds one."""
    attributes = dict(_XML_ATTRIBUTE_PATTERN.findall(tag))
    if "value" in attributes:
        name = ALERT_RECIPIENT_SETTING_NAME if tag.startswith("<recipient") else attributes.get("name", "")
        yield html.unescape(name), html.unescape(attributes["value"])
