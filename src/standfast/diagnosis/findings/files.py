"""Finds the conflicts and the held changes among the files that follow the service."""

from __future__ import annotations

from collections.abc import Iterator

from standfast.base.declared_files import FILES_ATTRIBUTE, Problem, decode_problems
from standfast.diagnosis.findings.facts import Facts
from standfast.diagnosis.findings.finding import Finding


def published_problems(facts: Facts) -> dict[str, dict[str, tuple[Problem, ...]]]:
    """Return the problems of each declared path, by online node."""
    values = ((node.name, dict(node.attributes).get(FILES_ATTRIBUTE)) for node in facts.situation.nodes if node.online)
    return {node: decode_problems(value) for node, value in values if value}


def differing_files(facts: Facts) -> Iterator[Finding]:
    found = [(path, node, each) for node, paths in published_problems(facts).items() for path in paths for each in paths[path]]
    if found:
        from standfast.diagnosis.file_problems import describe_problem

        yield from dict.fromkeys(describe_problem(*each) for each in found)
