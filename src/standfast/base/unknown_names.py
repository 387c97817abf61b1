"""Refusals for names that do not exist, with the name that was probably meant. The words are the same everywhere; each caller
keeps its own code, by which programs know it.
"""

from __future__ import annotations

from collections.abc import Iterable

from standfast.base.exit_codes import EXIT_NO_SUCH
from standfast.base.report import Refused, error


def nearest_word(word: str, known: Iterable[str], *, likeness: float = 0.6) -> str:
    """The most similar of the known words; "" when none is at least so much like it (0 to 1)."""
    from difflib import get_close_matches  # only who has mistyped waits for its import

    return next(iter(get_close_matches(word, list(known), n=1, cutoff=likeness)), "")


def did_you_mean(word: str, known: Iterable[str], otherwise: str = "") -> str:
    """A remedy that names the nearest word, or `otherwise` when nothing is near."""
    near = nearest_word(word, known)
    return f"did you mean {near}?" if near else otherwise


RESOURCE, NODE = "Resource '{}' not found", 'Node "{}" is not a cluster node'


def no_such_resource(code: str, name: str, known: Iterable[str], otherwise: str = "crm resource status") -> Refused:
    """The refusal; `otherwise` is what to type where no known name is near."""
    return Refused(error(code, RESOURCE.format(name), "", did_you_mean(name, known, otherwise)), exit_code=EXIT_NO_SUCH)


def no_such_node(code: str, name: str, known: Iterable[str], otherwise: str = "crm node show") -> Refused:
    """The same for a node."""
    return Refused(error(code, NODE.format(name), "", did_you_mean(name, known, otherwise)), exit_code=EXIT_NO_SUCH)
