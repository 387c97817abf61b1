"""Extract the daemons' reports and their codes from the source code.

The result is used for the documentation site (site/build.py) and for standfast-messages(7) (packaging/manual_pages.py).
"""

from __future__ import annotations

import ast
import re
from collections.abc import Iterator
from functools import cache
from pathlib import Path

from standfast.base import unknown_names
from standfast.base.dataclass import dataclass
from standfast.engine.embedded.links.rejected_datagrams import _TEXTS
from standfast.history.log_lines import LINES

SOURCE = Path(__file__).resolve().parents[1] / "src" / "standfast"
CODE = re.compile(r"[a-z]+\.[a-z0-9-]+")
ROOMS = (
    "agent",
    "alert",
    "api",
    "authkey",
    "check",
    "cib",
    "controller",
    "corosync",
    "engine",
    "etcd",
    "executor",
    "fencing",
    "history",
    "ip",
    "keeper",
    "links",
    "manager",
    "net",
    "openstack",
    "proof",
    "quorum",
    "readiness",
    "reload",
    "remote",
    "resource",
    "route",
    "runtime",
    "sbd",
    "secret",
    "service",
    "supervisor",
    "tickle",
)
"""Code prefixes of the reports that a daemon logs or returns. Reports of crm and the tools go straight to the user."""

UNKNOWN = {"no_such_resource": unknown_names.RESOURCE, "no_such_node": unknown_names.NODE}
"""Helper functions that build a report themselves, each with the text of its report."""

Names = dict[str, str]

INTRODUCTION = """\
Each report has a code that stays the same when its wording changes. Each line of the log ends with its code in brackets, and
the journal has it in the field STANDFAST_CODE. "…" stands for a name or a value. Errors in corosync.conf and errors from crm
are not listed, because they already say where the problem is and how to fix it."""


@dataclass(frozen=True, slots=True)
class Line:
    """One use of a report code: its severity, message and remedy. "…" stands for the parts that vary."""

    severity: str
    what: str
    remedy: str


@cache
def codes() -> dict[str, list[Line]]:
    """Return every report code in the source with its uses, in file order."""
    found: dict[str, list[Line]] = {}
    for path in sorted(SOURCE.rglob("*.py")):
        _collect(ast.parse(path.read_text()), {}, found)
    for kind, (severity, what, _, remedy) in _TEXTS.items():
        found.setdefault(f"links.{kind}", []).append(Line(str(severity), _plain(what), _plain(remedy)))
    for code, (severity, what) in LINES.items():
        found.setdefault(code, []).append(Line(str(severity), what, ""))
    return found


def _collect(node: ast.AST, names: Names, found: dict[str, list[Line]]) -> None:
    """Add the reports under a syntax tree node to `found`. `names` holds the strings assigned to local variables so far."""
    if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
        names = {}
    if isinstance(node, ast.Assign) and len(node.targets) == 1:
        targets, values = [node.targets[0]], [node.value]
        if isinstance(node.targets[0], ast.Tuple) and isinstance(node.value, ast.Tuple):
            targets, values = node.targets[0].elts, node.value.elts
        for target, value in zip(targets, values, strict=True):
            if isinstance(target, ast.Name):
                names[target.id] = _text(value, names)
    if isinstance(node, ast.Call) and (entry := _report(node, names)) is not None:
        code, line = entry
        found.setdefault(code, []).append(line)
    for child in ast.iter_child_nodes(node):
        _collect(child, names, found)


def _report(call: ast.Call, names: Names) -> tuple[str, Line] | None:
    name = call.func.id if isinstance(call.func, ast.Name) else ""
    if name in UNKNOWN and call.args and CODE.fullmatch(code := _text(call.args[0], {})):
        return code, Line("error", _plain(UNKNOWN[name]), "did you mean …?")
    if name not in ("error", "warning", "notice", "Report") or not call.args:
        return None
    code = _text(call.args[0], {})
    if not CODE.fullmatch(code):
        return None
    rest = list(call.args[1:])
    severity = name
    if name == "Report":
        severity = ast.unparse(rest.pop(0)).rpartition(".")[2].lower()
    named = {word.arg: word.value for word in call.keywords}
    remedy = rest[2] if len(rest) > 2 else named.get("remedy")
    return code, Line(severity, _text(rest[0], names) if rest else "", _text(remedy, names) if remedy is not None else "")


def _text(node: ast.expr, names: Names) -> str:
    """Return the text of a string expression, with "…" for the parts that are known only at run time."""
    match node:
        case ast.Constant(value):
            return str(value)
        case ast.JoinedStr(parts):
            return "".join(str(part.value) if isinstance(part, ast.Constant) else "…" for part in parts)
        case ast.Name(name):
            return names.get(name, "…")
        case ast.BinOp(left, ast.Add(), right):
            return _text(left, names) + _text(right, names)
        case ast.IfExp(_, one, other):
            return " / ".join(text for text in (_text(one, names), _text(other, names)) if text.strip("… "))
        case _:
            return "…"


def _plain(template: str) -> str:
    return re.sub(r"\{\w*\}", "…", template)


def messages() -> Iterator[tuple[str, Line]]:
    """Yield the daemons' report codes in sorted order, each with all its uses merged into one line."""
    for code, lines in sorted(codes().items()):
        if code.partition(".")[0] in ROOMS:
            yield (
                code,
                Line(
                    " or ".join(dict.fromkeys(line.severity for line in lines)),
                    " / ".join(sorted({line.what for line in lines if line.what.strip("…. ")})),
                    " / ".join(sorted({line.remedy for line in lines if line.remedy.strip("…. ")})),
                ),
            )


def site_page() -> str:
    """Return the Markdown page that lists the daemons' reports."""
    rows = (f"| `{code}` | {line.severity} | {_cell(line.what)} | {_cell(line.remedy)} |" for code, line in messages())
    return "\n".join(
        [
            "# Reports by code",
            "",
            INTRODUCTION,
            "",
            "| code | level | the line says | and advises |",
            "|---|---|---|---|",
            *rows,
            "",
        ]
    )


def _cell(text: str) -> str:
    return text.replace("|", "\\|").replace("<", "&lt;").strip()
