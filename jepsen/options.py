"""Options of a system's adapter: `quorate jepsen run --system-option NAME=VALUE`."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from math import isfinite
from typing import Any, Final, Generic, TypeVar, cast

from jepsen.clients.client import Unsuitable

V = TypeVar("V", str, int, float, bool)
T = TypeVar("T")
HIDDEN: Final = "(secret)"
_BOOLEANS: Final = {"true": True, "yes": True, "false": False, "no": False}
_KINDS: Final = {int: "a whole number", float: "a number", bool: "true or false"}


class Option(Generic[V]):
    """A class attribute of an adapter that the command line can set:

        replicas = Option(3, "copies of each key")

    `self.replicas` is then the value, of the default's type, already in `__init__`. On the command
    line, `-` stands for `_`. A `secret` value is not recorded with the run. `name` is the name on
    the command line, if that of the attribute is taken.
    """

    def __init__(
        self,
        default: V,
        help: str = "",
        *,
        choices: Collection[V] = (),
        secret: bool = False,
        name: str = "",
    ) -> None:
        if type(default) not in (str, *_KINDS):
            raise Unsuitable(f"an option's default is a text, a number or a boolean: {default!r}")
        self.default: V = default
        self.help = help
        self.choices: Collection[V] = choices
        self.secret = secret
        self.name = name

    def __get__(self, instance: object, owner: type | None = None) -> V:
        return self.default

    def parse(self, text: str) -> V:
        """Raises ValueError with what was expected."""
        kind: Any = type(self.default)
        read: Any = (lambda word: _BOOLEANS[word.lower()]) if kind is bool else kind
        try:
            value: V = read(text)
            if kind is float and not isfinite(float(value)):
                raise ValueError(text)
        except (KeyError, ValueError):
            raise ValueError(_KINDS[kind]) from None
        if self.choices and value not in self.choices:
            raise ValueError(f"one of {', '.join(map(str, self.choices))}")
        return value


def declared(adapter: type) -> dict[str, Option[Any]]:
    """The options by their names on the command line."""
    return {name: option for name, (_, option) in _attributes(adapter).items()}


def _attributes(adapter: type) -> dict[str, tuple[str, Option[Any]]]:
    """The same with the names of their attributes."""
    found = {name: it for base in reversed(adapter.__mro__) for name, it in vars(base).items()}
    options = ((name, it) for name, it in found.items() if isinstance(it, Option))
    return {it.name or name.replace("_", "-"): (name, it) for name, it in options}


def described(adapter: type) -> str:
    """The options with their defaults, for a message."""
    parts = [
        f"{name}={HIDDEN if it.secret else it.default}" + (f" ({it.help})" if it.help else "")
        for name, it in declared(adapter).items()
    ]
    return f"Its options and their defaults: {'; '.join(parts)}." if parts else "It has no options."


def _values(adapter: type, given: Mapping[str, str]) -> dict[str, Any]:
    options = declared(adapter)
    values = {name: option.default for name, option in options.items()}
    for name, text in given.items():
        if name not in options:
            raise Unsuitable(f"The system has no option {name!r}. {described(adapter)}")
        try:
            values[name] = options[name].parse(text)
        except ValueError as error:
            shown = HIDDEN if options[name].secret else repr(text)
            raise Unsuitable(f"The option {name} is {error}, not {shown}.") from None
    return values


def configured(adapter: type[T], given: Mapping[str, str]) -> type[T]:
    """A subclass whose options have the given values. Raises Unsuitable."""
    if not given:
        return adapter
    attributes = _attributes(adapter)
    values = {attributes[name][0]: value for name, value in _values(adapter, given).items()}
    return cast(type[T], type(adapter.__name__, (adapter,), values))


def recorded(adapter: type, given: Mapping[str, str]) -> dict[str, Any]:
    """The values of all options, without secrets. Raises Unsuitable."""
    options = declared(adapter)
    return {
        name: HIDDEN if options[name].secret else value
        for name, value in _values(adapter, given).items()
        if name in given or not options[name].secret
    }
