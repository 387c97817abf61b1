"""Finds the conflicts and the held changes among the files that follow the service."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING

from standfast.base.cluster_status import FILES_ATTRIBUTE
from standfast.diagnosis.findings.facts import Facts
from standfast.diagnosis.findings.finding import Finding

if TYPE_CHECKING:
    from standfast.base.declared_files import Problem


def published_problems(facts: Facts) -> dict[str, dict[str, tuple[Problem, ...]]]:
    """Return the problems of each declared path, by online node."""
    values = {node.name: dict(node.attributes).get(FILES_ATTRIBUTE) for node in facts.situation.nodes if node.online}
    if not any(values.values()):
        return {}
    from standfast.base.declared_files import decode_problems  # Most clusters declare no files.

    return {node: decode_problems(value) for node, value in values.items() if value}


def differing_files(facts: Facts) -> Iterator[Finding]:
    found = [(path, node, each) for node, paths in published_problems(facts).items() for path in paths for each in paths[path]]
    if found:
        from standfast.diagnosis.file_problems import describe_problem

        yield from dict.fromkeys(describe_problem(*each) for each in found)
