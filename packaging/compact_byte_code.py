"""Compiles Standfast for a package, without what only a reader of the source needs.

    compact_byte_code.py ROOT FOLDER

Docstrings and the annotations of functions would stay in the memory of every daemon. `python -OO` is no alternative, because
it drops the assertions too. Line numbers are kept, and the source is installed unchanged. FOLDER is the package `standfast`, and
ROOT is the part of its path that a host does not have.
"""

from __future__ import annotations

import ast
import sys
from importlib.machinery import SourceFileLoader
from importlib.util import cache_from_source
from pathlib import Path
from types import CodeType
from typing import Any

UNCHANGED_PACKAGES = ("client", "lab", "tools")
"""Scripts use `client` and `lab`, so `help()` must work for them. Some tools print their docstring as their help."""


def compact_code(source: bytes, path: str) -> CodeType:
    """Compile a module without docstrings and without the annotations of functions. Those of fields define records, and stay."""
    tree = ast.parse(source, path)
    for node in ast.walk(tree):
        if isinstance(node, ast.Module | ast.ClassDef | ast.FunctionDef | ast.AsyncFunctionDef) and ast.get_docstring(node):
            if len(node.body) == 1:
                node.body.append(ast.copy_location(ast.Pass(), node.body[0]))
            del node.body[0]
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
            node.returns = None
        elif isinstance(node, ast.arg):
            node.annotation = None
    return compile(tree, path, "exec", dont_inherit=True, optimize=0)


class _CompactingLoader(SourceFileLoader):
    """A loader whose `get_code` writes compact byte code where Python looks for it."""

    root = Path("/")

    def source_to_code(self, data: Any, path: Any, *_: object, **__: object) -> CodeType:  # type: ignore[override]
        return compact_code(data, f"/{Path(path).relative_to(self.root)}")


def compile_package(root: Path, folder: Path) -> None:
    sys.dont_write_bytecode = False
    for path in sorted(folder.rglob("*.py")):
        if path.relative_to(folder).parts[0] in UNCHANGED_PACKAGES:
            continue
        byte_code = Path(cache_from_source(str(path)))
        byte_code.unlink(missing_ok=True)
        loader = _CompactingLoader(path.stem, str(path))
        loader.root = root
        loader.get_code(path.stem)
        assert byte_code.exists(), f"{byte_code} was not written"


if __name__ == "__main__":
    compile_package(Path(sys.argv[1]), Path(sys.argv[2]))
