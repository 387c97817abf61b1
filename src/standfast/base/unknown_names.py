"""Errors for unknown resource and node names, with a "did you mean" suggestion.

The wording is shared, but each caller passes its own report code.
"""

from __future__ import annotations

from collections.abc import Iterable

from standfast.base.exit_codes import EXIT_NO_SUCH_OBJECT
from standfast.base.report import Refused, error


def nearest_word(word: str, known_names: Iterable[str], *, likeness: float = 0.6) -> str:
    """Return the known word that is most similar to `word`, or "" if none reaches the similarity `likeness` (0 to 1)."""
    from difflib import get_close_matches  # Imported here because it is slow to load and only needed after a typo.

    return next(iter(get_close_matches(word, list(known_names), n=1, cutoff=likeness)), "")


def did_you_mean(word: str, known_names: Iterable[str], fallback: str = "") -> str:
    """Return "did you mean X?" for the most similar known word, or `fallback` if none is similar."""
    near = nearest_word(word, known_names)
    return f"did you mean {near}?" if near else fallback


RESOURCE, NODE = "Resource '{}' not found", 'Node "{}" is not a cluster node'


def no_such_resource(code: str, name: str, known_names: Iterable[str], fallback: str = "crm resource status") -> Refused:
    """Return the error for an unknown resource. Its remedy is a similar name if one exists, or else the command `fallback`."""
    return Refused(
        error(code, RESOURCE.format(name), "", did_you_mean(name, known_names, fallback)), exit_code=EXIT_NO_SUCH_OBJECT
    )


def no_such_node(code: str, name: str, known_names: Iterable[str], fallback: str = "crm node show") -> Refused:
    """Return the error for an unknown node. Its remedy is a similar name if one exists, or else the command `fallback`."""
    return Refused(error(code, NODE.format(name), "", did_you_mean(name, known_names, fallback)), exit_code=EXIT_NO_SUCH_OBJECT)
