"""Reads the values of keepalived's keywords: numbers, switches, users and commands."""

from __future__ import annotations

import math
import re

from standfast.agents.user_commands import parse_user
from standfast.base.report import Refused, Report, error, warning
from standfast.crm_language.keepalived.commands import to_shell_command
from standfast.crm_language.keepalived.syntax import Statement


def integer(statement: Statement | None, low: int, high: int, default: int, reports: list[Report]) -> int:
    """Return the statement's value. If there is no statement, or its value is invalid, return the default as keepalived does."""
    if statement is None:
        return default
    if re.fullmatch(r"[+-]?\d{1,9}", statement.value, re.ASCII) and low <= int(statement.value) <= high:
        return int(statement.value)
    reports.append(_invalid(statement, f"it is not a whole number from {low} to {high}"))
    return default


def leading_integer(statement: Statement | None, limit: int, reports: list[Report]) -> int:
    """Return the number with which the statement's value begins, or 0. keepalived uses that even if it calls the value invalid.

    A number beyond `limit`, in either direction, counts as that limit.
    """
    if statement is None:
        return 0
    found = re.match(r"[+-]?\d{1,9}", statement.value, re.ASCII)
    number = max(-limit, min(int(found[0]), limit)) if found else 0
    if not found or found[0] != statement.value or number != int(found[0]):
        reports.append(warning("keepalived.value", f"`{statement.text}` counts as {number}", where=statement.where))
    return number


def milliseconds(statement: Statement | None, reports: list[Report], *, high_s: float = math.inf) -> int | None:
    """Return the statement's seconds, which may have decimal places, in milliseconds. Return None if they are not valid."""
    if statement is None:
        return None
    if not re.fullmatch(r"\+?(\d{1,9}(\.\d*)?|\.\d+)", statement.value, re.ASCII):
        reports.append(_invalid(statement, "it is not a number of seconds"))
    elif float(statement.value) > high_s:
        reports.append(_invalid(statement, f"keepalived allows at most {high_s:g} s"))
    else:
        return round(float(statement.value) * 1000)
    return None


def switch(statement: Statement | None, *, default: bool = False) -> bool:
    return default if statement is None else statement.value not in ("off", "false", "no")


def user(words: tuple[str, ...], where: str, reports: list[Report]) -> str | None:
    """Return USER or USER:GROUP for keepalived's `USER [:][GROUP]`, or None if no user can have that name."""
    if any(word.startswith(":") for word in words[1:2]):
        what = f"the scripts of {words[0]} get no supplementary groups here"
        reports.append(warning("keepalived.different", what, "the colon asks for them", "name the group that they need", where))
    try:
        return parse_user(":".join(filter(None, (word.removeprefix(":") for word in words[:2]))))
    except Refused:
        return None


def shell_command(statement: Statement) -> str:
    """Return the shell command for a `script` or `notify` line. Raise Refused if crm text cannot hold it."""
    command = to_shell_command(statement.value)
    if not command.replace("\t", " ").isprintable():
        what = f"the command of {statement.keyword} contains a control character"
        raise Refused(error("keepalived.syntax", what, "", "put the command into a script file", statement.where))
    return command


def _invalid(statement: Statement, why: str) -> Report:
    return warning("keepalived.value", f"`{statement.text}` is ignored", why, "", statement.where)
