"""Reads the prefixes `~SEQ(...)` and `~LST(...)`, which repeat the rest of a line of keepalived.conf with changing variables."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator

REPETITION_PATTERN = re.compile(r"\s*~(?P<kind>SEQx?|LST)\s*\((?P<arguments>[^)]*)\)(?P<rest>.*)", re.DOTALL)
_GROUP_PATTERN = re.compile(r"\{([^{}]*)\}")
_NAME_PATTERN = re.compile(r"[A-Za-z_]\w*", re.ASCII)


def variables_of_rounds(kind: str, arguments: str) -> Iterable[dict[str, str]]:
    """Return the variables to set for each repetition of the line. Raise ValueError if the arguments are invalid."""
    if kind == "LST":
        return _list_rounds(arguments)
    name, *numbers = _split(arguments)
    _check_names([name])
    return ({name: f"{number:x}" if kind == "SEQx" else str(number)} for number in _sequence([*map(_parse_number, numbers)]))


def _sequence(numbers: list[int]) -> range:
    """Return the values for `[START, [STEP,]] END`. A missing start is 1 or -1, and a missing step leads towards the end."""
    if not 1 <= len(numbers) <= 3:
        raise ValueError("it needs one to three numbers")
    end = numbers[-1]
    start = numbers[0] if len(numbers) > 1 else -1 if end < 0 else 1
    step = numbers[1] if len(numbers) == 3 else -1 if end < start else 1
    if not step:
        raise ValueError("its step is 0")
    return range(start, end + (1 if step > 0 else -1), step)


def _parse_number(text: str) -> int:
    """Read a number as strtol(3) does with base 0, so that a leading 0 means octal."""
    if not re.fullmatch(r"[+-]?(0[0-7]*|[1-9]\d*|0[xX][\da-fA-F]+)", text, re.ASCII) or len(text) > 20:
        raise ValueError(f"{text!r} is not a number")
    return int(text, 8 if re.fullmatch(r"[+-]?0\d+", text) else 0)


def _list_rounds(arguments: str) -> Iterator[dict[str, str]]:
    groups = _GROUP_PATTERN.findall(arguments) if arguments.lstrip().startswith("{") else arguments.split(",")
    names, *rows = map(_split, groups or [""])
    _check_names(names)
    return (dict(zip(names, (*row, *[""] * len(names)), strict=False)) for row in rows)


def _check_names(names: list[str]) -> None:
    if not all(map(_NAME_PATTERN.fullmatch, names)):
        raise ValueError("it must begin with the name of a variable")


def _split(text: str) -> list[str]:
    return [word.strip() for word in text.split(",")]
