"""Remembers the plans that a user has been shown, so that a click agrees to one plan, and only once."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Hashable
from itertools import count
from typing import Generic, NamedTuple, TypeVar

from standfast.base.dataclass import dataclass
from standfast.base.report import Refused
from standfast.crm_language.configuration import Configuration
from standfast.shell.editing.change_preview import ShellChange
from standfast.web.http_server import Response
from standfast.web.page_frame import Action, Html

SHOWN_PLANS_MAX = 64
UNDOABLE_COMMITS_MAX = 8
"""Each holds two copies of the configuration."""

T = TypeVar("T")


class Proposal(NamedTuple):
    """A change as the page presents it.

    `action` is set if the change is one `crm` command. `form` renders what the user has typed again, with the reason why it
    was refused, if there is one.
    """

    title: str
    change: ShellChange
    action: Action | None = None
    form: Callable[[Refused | None], Awaitable[Html]] | None = None
    is_undo: bool = False


@dataclass(slots=True)
class ShownPlan:
    """A proposal with the plan that the user has seen. `result` is set by the first click that confirms it."""

    proposal: Proposal
    plan: Hashable
    result: asyncio.Task[Response] | None = None


class UndoableCommit(NamedTuple):
    """A change that the user has made, with the configuration on both sides of it."""

    title: str
    before: Configuration
    after: Configuration


class RecentItems(Generic[T]):
    """Numbers its items, and forgets the oldest beyond a limit. A number is never used twice."""

    def __init__(self, items_max: int) -> None:
        self._items_max = items_max
        self._numbers = count(1)
        self.by_number: dict[str, T] = {}

    def add(self, item: T) -> str:
        number = str(next(self._numbers))
        self.by_number[number] = item
        if len(self.by_number) > self._items_max:
            del self.by_number[next(iter(self.by_number))]
        return number


class Proposals:
    """One user's recent previews and commits."""

    def __init__(self) -> None:
        self.shown = RecentItems[ShownPlan](SHOWN_PLANS_MAX)
        self.undoable = RecentItems[UndoableCommit](UNDOABLE_COMMITS_MAX)
