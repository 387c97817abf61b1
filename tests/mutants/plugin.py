"""The pytest plugin that rewrites the safety core while it is imported. No file of the checkout is changed.

With MUTANT set, one condition is forced. With MUTANT_TRACE set, every condition reports the values that it takes in each test:
a mutant can only fail a test in which its condition takes the opposite value.
"""

from __future__ import annotations

import ast
import json
import os
import sys
import time
from collections.abc import Iterator
from importlib.machinery import PathFinder, SourceFileLoader
from pathlib import Path

import pytest

from tests.mutants.conditions import SOURCE, conditions_of, core_files

FILES = {str(SOURCE / file): file for file in core_files()}
FORCED_NAME, _, FORCED_VALUE = os.environ.get("MUTANT", "").rpartition(" -> ")
TRACE = os.environ.get("MUTANT_TRACE")
observed: set[tuple[str, bool]] = set()


def evaluate(name: str, value: object) -> bool:
    """Return the forced value if the condition `name` is the mutated one. Otherwise record and return the truth of `value`."""
    if name == FORCED_NAME:
        return FORCED_VALUE == "True"
    observed.add((name, bool(value)))
    return bool(value)


class WrapConditions(ast.NodeTransformer):
    def __init__(self, names: dict[ast.expr, str]) -> None:
        self._names = names

    def visit(self, node: ast.AST) -> ast.AST:
        self.generic_visit(node)
        if node not in self._names:
            return node
        call = ast.Call(ast.Name("__evaluate__", ast.Load()), [ast.Constant(self._names[node]), node], [])
        return ast.copy_location(call, node)


class MutatingLoader(SourceFileLoader):
    def exec_module(self, module) -> None:
        tree = ast.parse(Path(self.path).read_text())
        conditions = conditions_of(FILES[self.path], tree)
        names = {condition.node: condition.name for condition in conditions if TRACE or condition.name == FORCED_NAME}
        tree = ast.fix_missing_locations(WrapConditions(names).visit(tree))
        module.__evaluate__ = evaluate
        exec(compile(tree, self.path, "exec", dont_inherit=True), vars(module))


class MutatingFinder:
    @staticmethod
    def find_spec(name, path=None, target=None):
        if not name.startswith("standfast."):
            return None
        spec = PathFinder.find_spec(name, path)
        if spec is None or spec.origin not in FILES:
            return None
        if TRACE or FORCED_NAME.startswith(f"{FILES[spec.origin]} "):
            spec.loader = MutatingLoader(name, spec.origin)
        return spec


sys.meta_path.insert(0, MutatingFinder)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_protocol(item: pytest.Item) -> Iterator[None]:
    observed.clear()
    start_s = time.monotonic()
    result = yield
    if TRACE and observed:
        affected = [f"{name} -> {not value}" for name, value in observed]
        with open(f"{TRACE}/{os.getpid()}.jsonl", "a") as trace:
            print(json.dumps([item.nodeid, time.monotonic() - start_s, affected]), file=trace)
    return result
