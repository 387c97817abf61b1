"""Tests the architecture rules: decision logic does no I/O, and only the runtime catches every exception.

import-linter checks the import directions (see pyproject.toml). These tests cover what an import contract cannot express.
"""

from __future__ import annotations

import ast
import re
from collections.abc import Iterator
from functools import cache
from graphlib import TopologicalSorter
from itertools import pairwise
from pathlib import Path

import grimp
import pytest

from standfast.base import exit_codes

pytestmark = pytest.mark.usefixtures("syntax_trees")

SOURCE = Path(__file__).parents[2] / "src" / "standfast"
IO_ROOMS = ("runtime", "client", "host", "cli", "tools", "shell", "lab")
IO_FILES = (
    "version.py",
    "startup/engine.py",
    "startup/keeper.py",
    "startup/main.py",
    "startup/manager.py",
    "startup/manager_helpers.py",
    "startup/node_files.py",
    "startup/remote.py",
    "web/change_routes.py",
    "web/cluster_follower.py",
    "web/http_server.py",
    "web/live_view.py",
    "web/proposals.py",
    "web/crm_commands.py",
    "web/page_routes.py",
    "web/resource_logs.py",
    "web/user_access.py",
)
FORBIDDEN_MODULES = {
    "time", "random", "secrets", "uuid", "socket", "asyncio", "threading", "subprocess", "os", "select", "signal",
    "multiprocessing", "concurrent", "tempfile", "shutil", "ssl", "http", "urllib", "pathlib", "locale", "pickle",
}  # fmt: skip
FORBIDDEN_CALLS = {"open", "input", "print", "eval", "exec", "__import__"}
FORBIDDEN_ATTRIBUTES = {("datetime", "now"), ("datetime", "today"), ("datetime", "utcnow"), ("date", "today")}
ALLOWED = {
    # The simulator's only source of randomness, which is seeded.
    "sim/seeded_random.py",
}
ALLOWED_LINES = {
    "base/dataclass.py": "exec()",  # generates methods, like the standard library's dataclass
    "openstack/port_reconciler.py": "from random",  # uses a seeded generator
    "executor/exit_status.py": "import signal",  # only looks up signal names
    "web/page_frame.py": "from urllib.parse",  # only quotes URLs
    "agents/check/health_checks.py": "from urllib.parse",  # only parses URLs
    "base/secret_values.py": "from urllib.parse",  # only quotes a secret as a URL would
}


def files() -> list[Path]:
    return sorted(SOURCE.rglob("*.py"))


def name(path: Path) -> str:
    return str(path.relative_to(SOURCE))


def is_pure(path: Path) -> bool:
    relative = name(path)
    return relative.split("/")[0] not in IO_ROOMS and relative not in IO_FILES and relative not in ALLOWED


@cache
def tree(path: Path) -> ast.Module:
    return ast.parse(path.read_text(), str(path))


@cache
def nodes(path: Path) -> tuple[ast.AST, ...]:
    """Return all nodes of a file's syntax tree. The result is cached, so that all rules share one walk."""
    return tuple(ast.walk(tree(path)))


LOOKED_AT = (ast.Import, ast.ImportFrom, ast.Call, ast.Attribute, ast.For, ast.comprehension)


def offences(path: Path) -> Iterator[str]:
    for node in nodes(path):
        if not isinstance(node, LOOKED_AT):
            continue  # matching a million nodes against every case would take seconds
        where = f"{name(path)}:{getattr(node, 'lineno', 0)}"
        match node:
            case ast.Import(names):
                yield from (f"{where}: import {a.name}" for a in names if a.name.split(".")[0] in FORBIDDEN_MODULES)
            case ast.ImportFrom(module) if module and module.split(".")[0] in FORBIDDEN_MODULES:
                yield f"{where}: from {module}"
            case ast.Call(ast.Name(called)) if called in FORBIDDEN_CALLS:
                yield f"{where}: {called}()"
            case ast.Attribute(ast.Name(owner), attribute) if (owner, attribute) in FORBIDDEN_ATTRIBUTES:
                yield f"{where}: {owner}.{attribute}"
            case ast.For(iter=ast.Set()) | ast.comprehension(iter=ast.Set()):
                yield f"{where}: iterates over a set"
            case ast.For(iter=ast.Call(ast.Name("set"))) | ast.comprehension(iter=ast.Call(ast.Name("set"))):
                yield f"{where}: iterates over a set"


@pytest.mark.slow
def test_pure_packages_use_no_clock_randomness_file_or_socket() -> None:
    found = [line for path in files() if is_pure(path) for line in offences(path)]
    allowed = [line for line in found if ALLOWED_LINES.get(line.split(":")[0], "?") in line]
    assert [line for line in found if line not in allowed] == []


def test_purity_check_detects_each_kind_of_impure_code(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("tests.unit.test_architecture.SOURCE", tmp_path)
    bad = tmp_path / "bad.py"
    bad.write_text("import time\nfrom os import path\nx = open('f')\nfor i in {1, 2}: pass\ny = datetime.now()\n")
    assert len(list(offences(bad))) == 5


REASON_NAMES = {"reason", "exit_reason", "told_reason", "why", "what", "remedy", "cause", "sentence"}
TEXT_SEARCHES = {"startswith", "endswith", "removeprefix", "removesuffix", "split", "rsplit", "partition", "rpartition", "find"}
REASON_PARSERS = {
    # These modules own both the wording and the parsing of a released format.
    "base/agent_output.py",
    "base/exit_reasons.py",
    "fencing/failure_reasons.py",
    # This module shortens and inflects phrases for display.
    "diagnosis/explain/english_grammar.py",
}


def is_reason(node: ast.AST) -> bool:
    """Return True if the expression's name suggests that it holds a human-readable message."""
    match node:
        case ast.Name(id=word) | ast.Attribute(attr=word) | ast.Subscript(slice=ast.Constant(str(word))):
            return word in REASON_NAMES
        case ast.Call(ast.Attribute(attr="get"), [ast.Constant(str(word)), *_]):
            return word in REASON_NAMES
        case ast.Call(ast.Name("str"), [inner]) | ast.BoolOp(ast.Or(), [inner, *_]):
            return is_reason(inner)
    return False


def is_fixed_text(node: ast.AST) -> bool:
    match node:
        case ast.Constant(str()) | ast.JoinedStr():
            return True
        case ast.Name(id=word) | ast.Attribute(attr=word):
            return word.isupper()
    return False


def searches_a_reason(node: ast.AST) -> bool:
    if not isinstance(node, (ast.Compare, ast.Call)):
        return False
    match node:
        case ast.Compare(phrase, [ast.In() | ast.NotIn()], [text]):
            return is_fixed_text(phrase) and is_reason(text)
        case ast.Call(ast.Attribute(text, method)):
            return method in TEXT_SEARCHES and is_reason(text)
    return False


@pytest.mark.slow
def test_no_code_branches_on_the_wording_of_an_error_message() -> None:
    """Rewording a message must not change behaviour. Use a code with fields, such as `exit_reasons.ReasonCode`."""
    checked = [path for path in files() if name(path) not in REASON_PARSERS]
    assert [f"{name(path)}:{getattr(n, 'lineno', 0)}" for path in checked for n in nodes(path) if searches_a_reason(n)] == []


READERS_OF_RELEASED_EXIT_REASONS = {
    # The scheduler has its own copy of the CIB's history. All other readers of the CIB call `of_history_entry`.
    "scheduler/unpack/history_entries.py",
    # These modules read the status of the local API.
    "api/monitoring_view.py",
    "base/cluster_status.py",
    # This module reads the stored event history.
    "history/history_entries.py",
}


def test_exit_reasons_are_parsed_only_where_a_released_format_is_read() -> None:
    """All other code gets the codes as a field."""
    parsing = re.compile(r"exit_reasons\.parse\b|exit_reasons import [^\n]*\bparse\b")
    assert {name(path) for path in files() if parsing.search(path.read_text())} == READERS_OF_RELEASED_EXIT_REASONS


@pytest.mark.parametrize(
    "code",
    ["IN_USE in done.reason", "reason.endswith(COPY)", "'time' in (op.exit_reason or '')", "'a' in str(facts.get('reason'))"],
)
def test_architecture_check_detects_code_that_searches_an_error_message(code: str) -> None:
    assert searches_a_reason(ast.parse(code, mode="eval").body)


@pytest.mark.slow
def test_only_the_runtime_package_catches_all_exceptions() -> None:
    broad = [
        f"{name(path)}:{node.lineno}"
        for path in files()
        if not name(path).startswith("runtime/")
        for node in nodes(path)
        if isinstance(node, ast.ExceptHandler)
        and (node.type is None or (isinstance(node.type, ast.Name) and node.type.id in ("Exception", "BaseException")))
        and not any(isinstance(inner, ast.Raise) and inner.exc is None for inner in ast.walk(node))
    ]
    assert broad == []


@pytest.mark.slow
def test_no_module_uses_the_global_statement() -> None:
    assert [f"{name(p)}:{n.lineno}" for p in files() for n in nodes(p) if isinstance(n, ast.Global)] == []


def test_each_shared_exit_code_is_defined_only_once() -> None:
    shared = {name for name in vars(exit_codes) if name.startswith("EXIT_")}
    again = [
        f"{name(path)}: {target.id}"
        for path in files()
        if name(path)
        not in ("base/exit_codes.py", "tools/corosync/corosync_qdevice_tool.py")  # Corosync's tools use different exit codes
        for node in tree(path).body
        if isinstance(node, ast.Assign)
        for target in ast.walk(node.targets[0])
        if isinstance(target, ast.Name) and target.id in shared
    ]
    assert again == []


def test_no_documented_constant_is_duplicated_across_files() -> None:
    """If a constant has the same name, value and docstring in two files, somebody will eventually change only one copy."""
    found: dict[tuple[str, str, str], list[str]] = {}
    for path in files():
        for statement, following in pairwise(tree(path).body):
            if (
                isinstance(statement, ast.Assign)
                and isinstance(following, ast.Expr)
                and isinstance(following.value, ast.Constant)
            ):
                words = " ".join(str(following.value.value).split()[:6])
                key = ast.unparse(statement.targets[0]), ast.unparse(statement.value), words
                found.setdefault(key, []).append(name(path))
    assert len(found) > 100
    assert {key[0]: places for key, places in found.items() if len(places) > 1} == {}


@pytest.mark.slow
def test_modules_have_no_import_cycles() -> None:
    graph = grimp.build_graph("standfast", cache_dir=None)  # includes imports that only type checking needs
    TopologicalSorter({module: graph.find_modules_directly_imported_by(module) for module in graph.modules}).prepare()


@pytest.mark.slow
def test_every_package_docstring_says_what_it_owns_and_does_not_own() -> None:
    silent = []
    for folder in sorted(p for p in SOURCE.rglob("*") if p.is_dir() and p.name != "__pycache__" and any(p.glob("*.py"))):
        room = folder / "__init__.py"
        text = (ast.get_docstring(tree(room)) or "") if room.exists() else ""
        is_room = folder.parent == SOURCE
        if not text or (is_room and not ("Owns" in text and ("not own" in text or "never" in text))):
            silent.append(name(folder))
    assert silent == []


def test_only_one_module_replaces_a_file_by_renaming_another() -> None:
    """The others listed here install many declared files at once, and move the files of a removed node out of the way."""
    renaming = re.compile(r"\bos\.(?:rename|replace)\(|_path\.(?:rename|replace)\(")
    assert {name(path) for path in files() if renaming.search(path.read_text())} == {
        "host/atomic_file.py",
        "host/file_tree.py",
        "shell/hosts/cluster_members.py",
    }
