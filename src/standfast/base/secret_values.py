"""Finds and masks passwords and other secrets, so that they appear in no listing, log or report.

`secret_spans` alone decides what is secret. All other functions here mask what it finds.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from functools import lru_cache

SECRET_MASK = "******"
SECRET_FILE_PLACEHOLDER = "lrm://"
"""The value that the CIB holds instead of a secret that is stored in a file (host/secret_files.py). It is not masked."""
SECRET_FILES_DIR = "/var/lib/pacemaker/lrm/secrets"
ALERT_RECIPIENT_SETTING_NAME = "recipient"
"""The `name` to pass to `secret_spans` when the value is the recipient of an alert.

The path of a URL then counts as secret too, because the webhook URLs of chat services contain a token there.
"""
PRIVATE_NAMES_VARIABLE = "STANDFAST_PRIVATE_VARIABLES"
"""The variable that names the other variables of an agent which come from a file that not every user may read.

It travels in the environment, because the shell version of the check agent needs it too.
"""
SECRET_MASKED_IN_TEXT_CHARS_MIN = 4
"""Shorter secrets are not searched for in free text, because they would match ordinary words and numbers."""
_UNESCAPABLE_RUN_PATTERN = r"[A-Za-z0-9]{16,}"
"""Matches a part of a secret that no kind of escaping changes, and that is too long to be an ordinary word."""

Span = tuple[int, int]

_SECRET_NAME_PATTERN = (
    # A name that starts with "conflict-" belongs to a record of a CIB merge conflict.
    # Such a record quotes the discarded value, which may be secret.
    r"(?i)passw|passphrase|secret|token|credential|^conflict-"
    r"|(?:^|[_.-])(?:pass|pwd|pw|community)$|_pwd|(?:api|auth|access|account|private|app)[_-]?key$"
)
_NON_SECRET_SUFFIX_PATTERN = r"(?i)[_-](?:file|path|dir|script|timeout)$"
_TOTEM_TOKEN_KEY_PATTERN = r"(?:^|\.)totem\.\w*token\w*$"
"""Matches corosync.conf keys such as `totem.token`.

These keys hold protocol timeouts. They are not secret, although their names contain "token".
"""
_PER_RESOURCE_ATTRIBUTE_PREFIXES = ("master-", "fail-count-", "last-failure-")
"""Prefixes of the node attributes that hold a number about a resource. The resource's name follows the prefix."""
_SECRET_URL_QUERY_NAMES = ("key", "sig", "signature", "auth", "code")
_SHELL_WORD_PATTERN = r"""("(?:\\.|[^"\\\n])*"\S*|'[^'\n]*'\S*|\S+)"""
_ASSIGNMENT_PATTERN = r"(?<![\w.-])(?:(?P<name>[\w.-]{1,80})=|(?P<option>--[\w-]{1,80})[ \t]+(?!-))"
_EMBEDDED_PASSWORD_PATTERNS = (
    r"://[^/\s:@]{0,200}:(?!\d+/)(\S{1,500})@",
    r"(?i)\b(?:authorization: *(?:bearer |basic |token )?|x-[\w-]{0,40}(?:token|key): *)([^\s\"']+)",
    r"(?<!\S)(?:-u|--user)[ =]?[\"']?[^\s:]{1,200}:(\S+)",
    r"(?:mysql|mariadb|(?<!\S)-u|--user)[^\n|;&]{0,300}?\s-p" + _SHELL_WORD_PATTERN,
    r"(?:redis-cli[^\n|;&]{0,300}?\s-a|ipmitool[^\n|;&]{0,300}?\s-P|(?:sshpass|fence_\w+)[^\n|;&]{0,300}?\s-p)\s*"
    + _SHELL_WORD_PATTERN,
)
"""Patterns for a password in a URL, in an HTTP header, and in the options of common clients. Group 1 is the secret."""
_RECIPIENT_URL_PATTERN = r"(?s)\s*\w+://(?:(\S*)@)?[^/?@\s]*[/?]?(.*)"


def secret_spans(name: str, value: str) -> list[Span]:
    """Return the positions of the secrets in the value of the setting `name`, in order. Use the name "" for free text."""
    if value in ("", SECRET_FILE_PLACEHOLDER):
        return []
    if is_secret_name(name):
        return [(0, len(value))]
    if not any(char in value for char in "=: "):
        return []
    spans = list(_secret_assignment_spans(value))
    spans += [found.span(1) for pattern in _EMBEDDED_PASSWORD_PATTERNS for found in re.finditer(pattern, value)]
    if name.endswith(ALERT_RECIPIENT_SETTING_NAME) and (url := re.fullmatch(_RECIPIENT_URL_PATTERN, value)):
        spans += [url.span(group) for group in (1, 2) if url[group]]
    return _merge_spans(spans)


def is_secret_name(name: str) -> bool:
    """Return True if the whole value of a setting with this name is secret."""
    if re.search(_SECRET_NAME_PATTERN, name) is None:
        return False
    return not any(re.search(pattern, name) for pattern in (_NON_SECRET_SUFFIX_PATTERN, _TOTEM_TOKEN_KEY_PATTERN))


def _secret_assignment_spans(text: str) -> Iterator[Span]:
    """Yield the position of each VALUE in `NAME=VALUE` or `--NAME VALUE` if NAME indicates a secret."""
    for found in re.finditer(_ASSIGNMENT_PATTERN, text):
        name = found["name"] or found["option"]
        is_query = text[found.start() - 1 : found.start()] in ("?", "&")
        if is_secret_name(name) or (is_query and name.lower() in _SECRET_URL_QUERY_NAMES):
            value = re.compile(r"[^\s&]+" if is_query else _SHELL_WORD_PATTERN).match(text, found.end())
            if value is not None and value[0].strip("\"'") != SECRET_FILE_PLACEHOLDER:
                yield value.span()


def _merge_spans(spans: Iterable[Span]) -> list[Span]:
    merged: list[Span] = []
    for start, end in sorted(spans):
        if merged and start <= merged[-1][1]:
            merged[-1] = (merged[-1][0], max(end, merged[-1][1]))
        else:
            merged.append((start, end))
    return merged


def masked_value(name: str, value: str) -> str:
    """Return the value of the setting `name` with each secret replaced by SECRET_MASK."""
    return _mask_spans(value, secret_spans(name, value))


def masked_node_attribute(name: str, value: str) -> str:
    """Return a node attribute's value with its secrets masked.

    Attribute names often contain a resource's name, as in `secrets-db-status`, which can make a harmless attribute look secret.
    Therefore only the end of the name is judged. Promotion scores and failure records are never masked.
    """
    is_score = value.lstrip("+-").isdecimal() or value.endswith("INFINITY")
    if is_score and name.startswith(_PER_RESOURCE_ATTRIBUTE_PREFIXES):
        return value
    word_count = 2 if name.lower().endswith("-key") else 1  # "key" alone names no secret, but "api-key" does.
    ending = "-".join(name.split("-")[-word_count:])
    return masked_value(ending, value)


def may_contain_secrets(xml: str) -> bool:
    """Return True if the text of a CIB or of a transition graph may hold a secret, so that its file must be private."""
    if "<recipient" in xml or secret_spans("", xml):
        return True
    return any(map(is_secret_name, set(re.findall(r'<nvpair\b[^>]*?\sname="([^"]*)"', xml))))


def secret_values_in(settings: Iterable[tuple[str, str]]) -> list[str]:
    """Return the secrets in these (name, value) pairs, so that `masked_text` can recognize them without their names."""
    found = [value[start:end] for name, value in settings for start, end in secret_spans(name, value)]
    return [*found, *(secret[1:-1] for secret in found if secret[0] == secret[-1] and secret[0] in "\"'")]


def masked_text(text: str, known_secrets: Iterable[str] = ()) -> str:
    """Return free text with its recognizable secrets, and all spellings of `known_secrets`, replaced by SECRET_MASK."""
    spans = secret_spans("", text)
    for spelling in (each for secret in known_secrets for each in _spellings(secret)):
        if spelling in text:
            spans += [found.span() for found in re.finditer(re.escape(spelling), text)]
    return _mask_spans(text, _merge_spans(spans))


@lru_cache(maxsize=1024)
def _spellings(secret: str) -> frozenset[str]:
    """Return the forms in which a program may print a secret: trimmed, line by line, and escaped once or twice.

    Twice is common, because an exception that quotes a value is often quoted in turn.
    """
    if len(secret) < SECRET_MASKED_IN_TEXT_CHARS_MIN:
        return frozenset()
    visible = "".join(filter(str.isprintable, secret))
    lines = (line.strip() for line in secret.splitlines() if re.search(_UNESCAPABLE_RUN_PATTERN, line))
    found = {secret, secret.strip(), visible.strip(), *lines}
    for _ in range(2):
        found |= {escaped for each in found for escaped in _escaped_forms(each)}
    found.update(re.findall(_UNESCAPABLE_RUN_PATTERN, visible), re.findall(_UNESCAPABLE_RUN_PATTERN, secret))
    return frozenset(each for each in found if len(each) >= SECRET_MASKED_IN_TEXT_CHARS_MIN)


def _escaped_forms(text: str) -> Iterator[str]:
    """Yield `text` as it stands inside a literal of Python, JSON or a shell, inside a URL, and inside XML."""
    if text.isascii() and text.isalnum():
        return
    # Every command imports this module, and few of them know a secret.
    import html
    import json
    from urllib.parse import quote, quote_plus

    data = text.encode(errors="surrogateescape")
    yield from (repr(text)[1:-1], repr(f'"{text}')[2:-1], ascii(text)[1:-1], repr(data)[2:-1])
    yield from (json.dumps(text)[1:-1], json.dumps(text, ensure_ascii=False)[1:-1])
    yield from (text.replace("'", "'\\''"), text.replace("'", "'\"'\"'"))
    yield from (quote(data), quote(data, safe=""), quote_plus(data))
    yield from (html.escape(text), html.escape(text, quote=False))


def _mask_spans(text: str, spans: Iterable[Span]) -> str:
    parts = []
    position = 0
    for start, end in spans:
        parts += [text[position:start], SECRET_MASK]
        position = end
    return "".join(parts) + text[position:]
