"""Grammar helpers for messages to users: they join phrases, shorten texts and put verbs into the plural.

The results are only for display. No program logic may depend on them.
"""

from __future__ import annotations

from collections.abc import Sequence

LISTED_NAMES_MAX = 3
_PLURAL_VERBS = {"is": "are", "has": "have"}
_REGULAR_VERBS = ("takes", "starts", "stops", "moves", "stays", "runs", "loses")


def english_list(words: Sequence[str], conjunction: str = "and") -> str:
    """Join words as an English list: `a`, `a and b`, `a, b and c`."""
    if len(words) < 2:
        return "".join(words)
    return f"{', '.join(words[:-1])} {conjunction} {words[-1]}"


def names_or_count(names: Sequence[str], noun: str = "services", listed_max: int = LISTED_NAMES_MAX) -> str:
    """List a few names, or count many: `a and b`, `7 services`."""
    return english_list(names) if len(names) <= listed_max else f"{len(names)} {noun}"


def said_of(names: Sequence[str], predicate: str, noun: str = "services") -> str:
    """Return a clause whose verb agrees with its subject: `a is down`, `7 services are down`."""
    return f"{names_or_count(names, noun)} {predicate if len(names) == 1 else plural_predicate(predicate)}"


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
    return f"{verb[:-1] if verb in _REGULAR_VERBS else _PLURAL_VERBS.get(verb, verb)}{space}{rest}"


def first_sentence(text: str) -> str:
    """Return the first sentence of a text that another program wrote, such as an agent's exit reason."""
    return text.partition(". ")[0]
