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
SAFETY_CORE = {
    "membership": ("engine/embedded/membership.py", "engine/embedded/embedded_engine.py"),
    "lease": (
        "engine/embedded/membership_lease.py",
        "engine/embedded/lost_nodes.py",
        "controller/coordinator/action_holds.py",
        "controller/coordinator/lost_host_start_delay.py",
        "controller/coordinator/openstack_start_gate.py",
    ),
    "quorum": ("engine/quorum/votequorum.py", "engine/quorum/third_vote.py"),
    "journal": ("cib/journal.py", "runtime/journal_file.py"),
    "keeper": ("processes/keeper.py", "agents/ip/failover_ip.py", "agents/ip/admission.py", "agents/ip/address_lease.py"),
    "fencing": (
        "fencing/fencing_requests.py",
        "fencing/fencing_devices.py",
        "fencing/watchdog_fencing.py",
        "fencing/fencing_delay.py",
        "fencing/fencing_topology.py",
        "scheduler/fencing.py",
        "scheduler/unpack/unpack_fence_devices.py",
    ),
    "access rules": ("cib/access_control_lists.py", "api/permissions.py"),
}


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


def all_mutants() -> list[Mutant]:
    """Return every mutant of the safety core."""
    mutants = []
    for files in SAFETY_CORE.values():
        for file in files:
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
