"""Bugs that the seeds must find. Each is one edit of the source, made only in this process."""

from __future__ import annotations

import contextlib
import importlib
import inspect
from collections.abc import Iterator
from types import FunctionType
from unittest import mock

_GUARD, _MACHINE = "standfast.agents.database.guard", "standfast.agents.database.machine"
BUGS = {
    "acknowledges alone before the record": (
        _GUARD,
        (
            "if record.current == {self.node} and requests.is_granted and is_recorded:\n"
            "            return Command(Verb.ACKNOWLEDGE_ALONE) if record.is_confirmed else None"
        ),
        "if seen.awaited:\n            return Command(Verb.ACKNOWLEDGE_ALONE)",
    ),
    "acknowledges alone under an unconfirmed record": (_GUARD, "ALONE) if record.is_confirmed else None", "ALONE)"),
    "lists a replica without awaiting it": (
        _GUARD,
        "        if self.traits.is_synchronous:\n            if attempt.awaited_since_us",
        "        if False:\n            if attempt.awaited_since_us",
    ),
    "lists a replica that has not caught up": (
        _GUARD,
        "if not (seen.confirming and report.received.contains(attempt.to_receive)):",
        "if False:",
    ),
    "keeps the replica of a restored primary": (
        _GUARD,
        "if is_recorded and not is_dropping and self._holds(",
        "if seen.awaited or self._holds(",
    ),
    "promotes without applying the relay log": (_MACHINE, "if not seen.is_durable:", "if False:"),
    "promotes a replica that has lost its relay log": (
        _MACHINE,
        "if self.traits.keeps_received or not self._is_replaced:",
        "if True:",
    ),
    "promotes a copy that lacks the floor": (
        _MACHINE,
        "and not copy.contains(record.floor):\n            return True",
        "and False:\n            return True",
    ),
    "does not await the former primary": (_MACHINE, 'min(record.current - {self.node}, default=""), paused', '"", paused'),
    "lets a replaced primary carry on": (
        _MACHINE,
        "if not (is_restored or (self._is_fit and (is_handed_over or not self._is_replaced))):",
        "if False:",
    ),
}


@contextlib.contextmanager
def planted(name: str) -> Iterator[None]:
    module_name, old, new = BUGS[name]
    module = importlib.import_module(module_name)
    source = inspect.getsource(module)
    assert source.count(old) == 1, f"the place for {name!r} has changed"
    edited = dict(vars(module))
    exec(compile(source.replace(old, new), module_name, "exec"), edited)
    owner = "Guard" if module_name == _GUARD else "DatabaseMachine"
    members = {key: value for key, value in vars(edited[owner]).items() if isinstance(value, FunctionType | property)}
    with mock.patch.multiple(getattr(module, owner), **members):
        yield
