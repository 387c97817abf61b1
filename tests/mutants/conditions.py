"""The conditions of the safety core, and the mutants that are made from them.

A condition is the test of an `if`, a conditional expression or a comprehension, or one operand of its `and` or `or`. A mutant
forces one condition to be always true or always false, as if somebody had forgotten it.
"""

from __future__ import annotations

import ast
import hashlib
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

SOURCE = Path(__file__).parents[2] / "src" / "standfast"
SAFETY_CORE = ("agents/ip", "api", "cib", "controller", "engine", "executor", "fencing", "processes", "sbd", "sharing")
"""The packages whose decisions can double a service, lose a change, fence a host or grant access. New files count at once."""

OUTPOSTS = (
    *("runtime/journal*.py", "scheduler/**/*fenc*.py", "scheduler/*address*.py"),
    *("scheduler/duplicates_after_split_brain.py", "scheduler/resource_ties.py", "scheduler/stakes.py"),
)
"""Safety rules in other packages. The rest of the scheduler is compared with Pacemaker's instead."""


@dataclass(frozen=True)
class Condition:
    """One condition of a source file. `name` contains no line number, so edits elsewhere in the file do not change it."""

    file: str
    name: str
    node: ast.expr


@dataclass(frozen=True)
class Mutant:
    """A condition that always has the value `forced`."""

    condition: Condition
    forced: bool

    @property
    def name(self) -> str:
        return f"{self.condition.name} -> {self.forced}"


def conditions_of(file: str, tree: ast.Module) -> list[Condition]:
    """Return the conditions in the functions of a module. Assertions and `check()` decide nothing, so they are left out."""
    found = []
    occurrences: Counter[str] = Counter()
    for function, node in _conditions_below(tree, ""):
        name = f"{file} {function}: {ast.unparse(node)}"
        occurrences[name] += 1
        if occurrences[name] > 1:
            name += f" ({occurrences[name]})"
        found.append(Condition(file, name, node))
    return found


def core_files() -> list[str]:
    """Return the files of the safety core. Raise LookupError if a part of it has moved."""
    files = []
    for pattern in (*(f"{package}/**/*.py" for package in SAFETY_CORE), *OUTPOSTS):
        if not (paths := sorted(SOURCE.glob(pattern))):
            raise LookupError(f"no file of the safety core matches {pattern}")
        files += [str(path.relative_to(SOURCE)) for path in paths]
    return files


def all_mutants() -> list[Mutant]:
    """Return every mutant of the safety core."""
    mutants = []
    for file in core_files():
        for condition in conditions_of(file, ast.parse((SOURCE / file).read_text())):
            mutants += [Mutant(condition, forced=True), Mutant(condition, forced=False)]
    return mutants


def sample(mutants: list[Mutant], count: int, seed: int) -> list[Mutant]:
    """Return `count` mutants. Each is ranked by a hash of its name, so the sample of a seed changes little when the code does."""
    return sorted(mutants, key=lambda mutant: hashlib.sha256(f"{seed} {mutant.name}".encode()).digest())[:count]


def _conditions_below(parent: ast.AST, function: str) -> Iterator[tuple[str, ast.expr]]:
    for node in ast.iter_child_nodes(parent):
        if isinstance(node, ast.Assert):
            continue
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
            if node.name != "check":
                yield from _conditions_below(node, node.name)
            continue
        if function:
            for test in _tests_of(node):
                for operand in _operands(test):
                    yield function, operand
        yield from _conditions_below(node, function)


def _tests_of(node: ast.AST) -> list[ast.expr]:
    if isinstance(node, ast.If | ast.IfExp):
        return [node.test]
    if isinstance(node, ast.comprehension):
        return node.ifs
    if isinstance(node, ast.match_case) and node.guard is not None:
        return [node.guard]
    return []


def _operands(test: ast.expr) -> Iterator[ast.expr]:
    if isinstance(test, ast.BoolOp):
        for value in test.values:
            yield from _operands(value)
    else:
        yield test
