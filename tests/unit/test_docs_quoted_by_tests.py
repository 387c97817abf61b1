"""The manual still has every line that the tests of the packages quote from it.

Those tests take hours, so they would report a reworded page only before the next release.
"""

from __future__ import annotations

import ast
import importlib
import inspect
from collections.abc import Iterator
from functools import partial
from types import ModuleType

from tests.packages.systemd_hosts import documented
from tests.unit.documented_commands import ROOT

MODULES = sorted(path.stem for path in ROOT.glob("tests/packages/*.py") if not path.stem.startswith("_"))


def is_quoting(function: object) -> bool:
    """Return True for `documented`, and for a shorthand that only fills in the page."""
    if isinstance(function, partial):
        return function.func is documented
    is_shorthand = inspect.isfunction(function) and function.__code__.co_names[:1] == ("documented",)
    return function is documented or (is_shorthand and function.__code__.co_argcount == 1)


def quotes_in(module: ModuleType) -> Iterator[partial[str]]:
    """Yield the module's quotes, except those that depend on a local variable."""
    known = vars(module)
    calls = (node for node in ast.walk(ast.parse(inspect.getsource(module))) if isinstance(node, ast.Call))
    for call in calls:
        names = {node.id for node in ast.walk(call) if isinstance(node, ast.Name)}
        if is_quoting(known.get(ast.unparse(call.func))) and names <= known.keys():
            yield partial(eval, ast.unparse(call), known)


def test_manual_has_every_quoted_line() -> None:
    quotes = [quote for name in MODULES for quote in quotes_in(importlib.import_module(f"tests.packages.{name}"))]
    missing = set()
    for quote in quotes:
        try:
            quote()
        except AssertionError as fault:
            missing.add(str(fault))
    assert len(quotes) > 100
    assert sorted(missing) == []
