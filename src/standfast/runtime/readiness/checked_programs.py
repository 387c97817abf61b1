"""Finds the servers that a health check is about, from the names and ports in its command and in the script that it runs."""

from __future__ import annotations

import re
from collections.abc import Mapping

from standfast.diagnosis.readiness_report import Listener
from standfast.runtime.readiness.listening_sockets import ListeningSockets, read_beginning

CHECKED_PROGRAMS_MAX = 8
"""The most programs that are reported for one check. Every node stores the reports of all nodes."""
_PATH = re.compile(r"(?<![\w:/])/[\w./-]+")
_COMMENT = re.compile(r"(?m)(^|\s)#.*$")
_NAME = re.compile(r"[A-Za-z][\w@-]*")
_PORT = re.compile(r":(\d{2,5})\b")
_PORT_BY_URL = {re.compile(r"http://[\w.-]+(?![\w.:-])"): "80", re.compile(r"https://[\w.-]+(?![\w.:-])"): "443"}
_TOOLS = re.compile(r"(ba|da|z)?sh|python\d*|perl|ruby|php|node|java|nc|ncat|socat|ssh|systemd|docker")
"""A check runs these programs. A server that has the same name is probably another one."""


def checked_listeners(
    check: str, sockets: ListeningSockets, earlier: Mapping[str, tuple[Listener, ...]]
) -> dict[str, tuple[Listener, ...]]:
    """Return the sockets of each program that `check` names. One that has none now keeps those from the `earlier` result."""
    scripts = (data.decode(errors="replace") for data in map(read_beginning, _PATH.findall(check)) if data.startswith(b"#!"))
    text = _COMMENT.sub("", "\n".join((check, *scripts)))
    ports = {*_PORT.findall(text), *(port for url, port in _PORT_BY_URL.items() if url.search(text))}
    found = {name: sockets.of_program(name) for name in sorted(set(_NAME.findall(text))) if not _TOOLS.fullmatch(name)}
    found |= {port: sockets.at_port(int(port)) for port in sorted(ports)}
    known = [(word, listeners) for word, now in found.items() if (listeners := now or earlier.get(word))]
    return dict(known[:CHECKED_PROGRAMS_MAX])
