"""Tests that Standfast's dataclass decorator behaves like the standard library's."""

from __future__ import annotations

import copy
import dataclasses
import inspect
import pickle
import typing
from collections.abc import Callable
from types import SimpleNamespace
from typing import Any

import msgspec
import pytest

from standfast.base import dataclass as room

ours: Any = room.dataclass
theirs: Any = dataclasses.dataclass


def family(dataclass: Callable[..., Any]) -> SimpleNamespace:
    """Use the given decorator to define one class for each kind of dataclass that Standfast uses."""

    @dataclass(frozen=True, slots=True)
    class Place:
        """Frozen: where something is."""

        node: str
        line: int = dataclasses.field(default=0, compare=False)
        marks: tuple[str, ...] = ()

    @dataclass(frozen=True, slots=True)
    class Far(Place):
        """A frozen subclass with an extra field."""

        miles: int = 7

    @dataclass(frozen=True, slots=True, order=True)
    class Version:
        """A frozen, ordered class."""

        epoch: int
        number: int

    @dataclass(slots=True)
    class State:
        """A mutable class."""

        names: list[Any] = dataclasses.field(default_factory=list)
        secret: str = dataclasses.field(default="s", repr=False)
        length: int = dataclasses.field(init=False)

        def __post_init__(self) -> None:
            self.length = len(self.names)

    @dataclass(slots=True, eq=False)
    class Self:
        """A class that compares by identity."""

        number: int

        def __repr__(self) -> str:
            return "I"

    @dataclass(frozen=True, slots=True)
    class Nothing:
        """A class without fields."""

    return SimpleNamespace(**{cls.__name__: cls for cls in (Place, Far, Version, State, Self, Nothing)})


OURS, THEIRS = family(ours), family(theirs)


def refused(act: Callable[[], object]) -> str:
    try:
        act()
    except (AttributeError, TypeError) as refusal:
        return type(refusal).__name__
    return "allowed"


def asked(kin: SimpleNamespace) -> list[object]:
    """Exercise the classes in `kin`, and return results that can be compared between the two decorators."""
    here, there, far = kin.Place("a", 3), kin.Place("b", marks=("x",)), kin.Far("a", 3, miles=9)
    old, new = kin.Version(1, 9), kin.Version(2, 0)
    state, full = kin.State(), kin.State(["n", "m"])
    state.names.append("k")
    return [
        [repr(one).rsplit(".", 1)[-1] for one in (here, there, far, old, state, full, kin.Self(1), kin.Nothing())],
        [here == kin.Place("a", 4), here == there, here == far, here == "a", kin.Nothing() == kin.Nothing()],
        [hash(here) == hash(kin.Place("a", 5)), len({old, new, kin.Version(1, 9)})],
        [old < new, old <= old, old > new, new >= old, sorted([new, old]) == [old, new], refused(lambda: old < 3)],
        [state == kin.State(["k"]), full.length, kin.State().names, refused(lambda: hash(state))],
        [kin.Self(1) == kin.Self(1), len({kin.Self(1), kin.Self(1)})],
        [refused(lambda: setattr(here, "node", "c")), refused(lambda: delattr(here, "node")), refused(kin.Place)],
        [refused(lambda: setattr(state, "unknown", 1)), refused(lambda: kin.Place("a", 1, (), 4))],
        [copy.deepcopy(here) == here, copy.copy(far) == far, copy.deepcopy(state).names, hasattr(here, "__dict__")],
        [dataclasses.asdict(far), dataclasses.replace(far, line=5) == far, [field.name for field in dataclasses.fields(far)]],
        [msgspec.json.encode(far), kin.Far.__match_args__, str(inspect.signature(kin.Far.__init__)).count(",")],
        [typing.get_type_hints(kin.Far.__init__), kin.Place.__doc__],
    ]


@pytest.mark.parametrize("turn", range(12))
def test_dataclass_behaves_like_the_standard_library_one(turn: int) -> None:
    assert asked(OURS)[turn] == asked(THEIRS)[turn]


def test_a_frozen_object_survives_a_pickle() -> None:
    assert pickle.loads(pickle.dumps(Kept("a", (1, 2)))) == Kept("a", (1, 2))


def test_repr_of_a_self_referencing_dataclass_terminates() -> None:
    state = OURS.State()
    state.names.append(state)
    assert "..." in repr(state)


def test_dataclass_without_slots_is_rejected() -> None:
    with pytest.raises(TypeError, match="slots"):
        ours(slots=False)


@room.dataclass(frozen=True, slots=True)
class Kept:
    """Defined at module level, because pickle finds a class by its name."""

    node: str
    numbers: tuple[int, ...]


@pytest.mark.parametrize("frozen", [False, True])
@pytest.mark.parametrize("dataclass", [ours, theirs], ids=["standfast", "standard"])
def test_field_with_init_false_gets_its_default_and_is_not_a_constructor_parameter(
    dataclass: Callable[..., Any], frozen: bool
) -> None:
    @dataclass(slots=True, frozen=frozen)
    class Tally:
        count: int = dataclasses.field(default=3, init=False)
        names: list[str] = dataclasses.field(default_factory=list, init=False)
        title: str = ""

    made: Any = Tally
    assert list(inspect.signature(made).parameters) == ["title"]
    assert dataclasses.astuple(made("votes")) == (3, [], "votes")
    assert made().names is not made().names
