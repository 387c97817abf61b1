"""A `dataclass` decorator that defines classes faster than the standard one.

Every command defines dozens of dataclasses at startup. Up to Python 3.12, the standard library compiles each method of each
class separately, six for a frozen class. That took a quarter of the run time of `crm_simulate`. This decorator compiles only the
constructor. A frozen class sets its slots through their descriptors, which is three times as fast as `object.__setattr__`.

The result is a standard dataclass for `fields`, `replace`, `asdict`, `match`, msgspec and the type checker. Classes without
slots, `kw_only`, `InitVar` and `unsafe_hash` are not supported.
"""

from __future__ import annotations

import dataclasses
import operator
import sys
from collections.abc import Callable
from reprlib import recursive_repr
from typing import TYPE_CHECKING, Any

__all__ = ["dataclass"]

if TYPE_CHECKING:
    from dataclasses import dataclass
else:

    def dataclass(*, slots: bool, frozen: bool = False, eq: bool = True, order: bool = False) -> Callable[[type], type]:
        """Return a class decorator that behaves like `dataclasses.dataclass` with these options."""
        if not slots:
            raise TypeError("a dataclass without slots: ask the standard library for it")
        return lambda cls: _build_class(cls, frozen=frozen, eq=eq, order=order)


Method = Callable[..., Any]
_NO_ARGUMENT = object()
_ORDERINGS = {"__lt__": operator.lt, "__le__": operator.le, "__gt__": operator.gt, "__ge__": operator.ge}


def _build_class(cls: type, *, frozen: bool, eq: bool, order: bool) -> type:
    own = vars(cls)
    # For a class without a docstring, `dataclasses.dataclass` would build one with `inspect.signature`, which is slow.
    cls.__doc__ = cls.__doc__ or cls.__name__
    cls = dataclasses.dataclass(init=False, repr=False, eq=False, slots=True)(cls)
    if "__weakref__" in vars(cls):
        del cls.__weakref__  # type: ignore[attr-defined]  # Before Python 3.11.4, it keeps the replaced class alive (gh-102069).
    methods: dict[str, object] = {"__repr__": _repr}
    if "__init__" not in own:
        methods["__init__"] = _compile_init(cls, is_frozen=frozen)
    compared = _values_getter([field.name for field in dataclasses.fields(cls) if field.compare])
    if eq:
        methods["__eq__"] = _comparison(operator.eq, compared)
        methods["__hash__"] = (lambda self: hash(compared(self))) if frozen else None
    if order:
        methods |= {name: _comparison(compare, compared) for name, compare in _ORDERINGS.items()}
    if frozen:
        methods |= _FROZEN
    for name, method in methods.items():
        if name not in own:  # Keep methods that the class defines itself.
            setattr(cls, name, method)
    return cls


def _compile_init(cls: type, *, is_frozen: bool) -> Method:
    """Compile `__init__` with the globals of the class's module, so that its annotations can be resolved."""
    fields = dataclasses.fields(cls)
    names: dict[str, Any] = {"_nobody": _NO_ARGUMENT}
    arguments, lines = ["self"], []
    for field in fields:
        name = argument = value = field.name
        if field.default is not dataclasses.MISSING:
            names[f"_default_{name}"] = field.default
            argument = f"{name}=_default_{name}"
            if not field.init:
                value = f"_default_{name}"
        elif field.default_factory is not dataclasses.MISSING:
            names[f"_new_{name}"] = field.default_factory
            argument = f"{name}=_nobody"
            value = f"_new_{name}()"
            if field.init:
                value += f" if {name} is _nobody else {name}"
        elif not field.init:  # A field with init=False and no default is left for __post_init__ to set.
            continue
        if field.init:
            arguments.append(argument)
        if is_frozen:
            names[f"_set_{name}"] = getattr(cls, name).__set__
        lines.append(f"_set_{name}(self, {value})" if is_frozen else f"self.{name} = {value}")

    if hasattr(cls, "__post_init__"):
        lines.append("self.__post_init__()")
    init = _compile_method(cls, "__init__", arguments, lines or ["pass"], names)
    init.__annotations__ = {**{field.name: field.type for field in fields if field.init}, "return": None}
    return init


def _compile_method(cls: type, name: str, arguments: list[str], lines: list[str], names: dict[str, Any]) -> Method:
    body = "\n  ".join(lines)
    text = f"def make({', '.join(names)}):\n def {name}({', '.join(arguments)}):\n  {body}\n return {name}"
    scope: dict[str, Any] = {}
    # The exec is safe, because its source is built only from the class's own fields, as in the standard library.
    exec(text, vars(sys.modules[cls.__module__]), scope)  # noqa: S102
    method: Method = scope["make"](**names)
    method.__qualname__ = f"{cls.__qualname__}.{name}"
    return method


def _values_getter(names: list[str]) -> Callable[[object], tuple[object, ...]]:
    """Return a function that gives the values of these attributes of an object, always as a tuple."""
    if len(names) > 1:
        return operator.attrgetter(*names)
    if names:
        get_only_value = operator.attrgetter(*names)
        return lambda record: (get_only_value(record),)
    return lambda _: ()


def _comparison(compare: Callable[[Any, Any], bool], values_of: Callable[[object], tuple[object, ...]]) -> Method:
    """Return a method such as `__eq__`, which compares objects of the same class field by field."""

    def method(self: object, other: object) -> Any:
        if other.__class__ is not self.__class__:
            return NotImplemented
        return compare(values_of(self), values_of(other))

    return method


@recursive_repr()
def _repr(self: Any) -> str:
    shown = (f"{field.name}={getattr(self, field.name)!r}" for field in dataclasses.fields(self) if field.repr)
    return f"{type(self).__qualname__}({', '.join(shown)})"


def _refuse_frozen_assignment(self: object, name: str, *_: object) -> None:
    raise dataclasses.FrozenInstanceError(f"{type(self).__qualname__}.{name} cannot be changed")


def _get_pickle_state(self: Any) -> list[Any]:
    return [getattr(self, field.name) for field in dataclasses.fields(self)]


def _set_pickle_state(self: Any, state: list[Any]) -> None:
    for field, value in zip(dataclasses.fields(self), state, strict=True):
        object.__setattr__(self, field.name, value)


_FROZEN: dict[str, Any] = {
    "__setattr__": _refuse_frozen_assignment,
    "__delattr__": _refuse_frozen_assignment,
    "__getstate__": _get_pickle_state,
    "__setstate__": _set_pickle_state,
}
"""The methods that make a class immutable. `copy` would fail on `__setattr__`, so it gets `__getstate__` and `__setstate__`."""
