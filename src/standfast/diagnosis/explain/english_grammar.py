"""Grammar helpers for messages to users: they join phrases, shorten texts and put verbs into the plural.

The results are only for display. No program logic may depend on them.
"""

from __future__ import annotations

from collections.abc import Sequence

_PLURAL_VERBS = {
    "is": "are",
    "has": "have",
    "takes": "take",
    "starts": "start",
    "stops": "stop",
    "moves": "move",
    "stays": "stay",
}


def english_list(words: Sequence[str], conjunction: str = "and") -> str:
    """Join words as an English list: `a`, `a and b`, `a, b and c`."""
    if len(words) < 2:
        return "".join(words)
    return f"{', '.join(words[:-1])} {conjunction} {words[-1]}"


def join_causes_and_effect(causes: Sequence[str], effect: str) -> str:
    """Join causes and their effect: `a, so c` for one cause, or `a; b; as a result, c` for several."""
    said = "; ".join(filter(None, causes))
    return f"{said}{'; as a result,' if '; ' in said else ', so'} {effect}" if said else effect


def join_without_repeating_subject(cause: str, effect: str) -> str:
    """Join a cause and its effect without repeating the subject: `db is banned from every node, so it is not running`."""
    subject, _, predicate = effect.partition(" ")
    is_same = cause.startswith(f"{subject} ") and "; " not in cause and predicate.startswith(("is ", "has "))
    return join_causes_and_effect([cause], f"it {predicate}" if is_same else effect)


def plural_predicate(predicate: str) -> str:
    """Put the verb of a predicate into the plural: "is offline" becomes "are offline"."""
    verb, space, rest = predicate.partition(" ")
    return f"{_PLURAL_VERBS.get(verb, verb)}{space}{rest}"


def first_sentence(text: str) -> str:
    """Return the first sentence of a text that another program wrote, such as an agent's exit reason."""
    return text.partition(". ")[0]
