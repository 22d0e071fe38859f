"""Options of a system's adapter: `quorate jepsen run --system-option NAME=VALUE`."""

from collections.abc import Collection, Mapping
from math import isfinite
from typing import Any, Final, cast

from jepsen.clients.client import Unsuitable

HIDDEN: Final = "(secret)"
_BOOLEANS: Final = {"true": True, "yes": True, "false": False, "no": False}
_KINDS: Final = {int: "a whole number", float: "a number", bool: "true or false"}


class Option[V: (str, int, float, bool)]:
    """Declares an option of an adapter, as a class attribute that the command line can set.

        replicas = Option(3, "copies of each key")

    `self.replicas` then has the option's value, already in `__init__`. The value has the type of
    the default. On the command line, `-` stands for `_`. A `secret` value is not recorded with the
    run. `name` gives the option another name on the command line, for cases where the attribute
    cannot have that name.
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

    @property
    def is_any_text(self) -> bool:
        """Whether the value may be any text, and so a command, a path or an address."""
        return type(self.default) is str and not self.choices

    def parse(self, text: str) -> V:
        """Convert this option's text from the command line to the type of its default. If the text
        is invalid, raise ValueError with a message that says what was expected."""
        kind: Any = type(self.default)
        read: Any = (lambda word: _BOOLEANS[word.lower()]) if kind is bool else kind
        try:
            value: V = read(text)
            if kind is float and not isfinite(float(value)):
                raise ValueError(text)
        except KeyError, ValueError:
            raise ValueError(_KINDS[kind]) from None
        if self.choices and value not in self.choices:
            raise ValueError(f"one of {', '.join(map(str, self.choices))}")
        return value


def declared(adapter: type) -> dict[str, Option[Any]]:
    """Return the options that an adapter declares, keyed by their names on the command line."""
    return {name: option for name, (_, option) in _attributes(adapter).items()}


def _attributes(adapter: type) -> dict[str, tuple[str, Option[Any]]]:
    """Map each option's name on the command line to its attribute name and its declaration."""
    found = {name: it for base in reversed(adapter.__mro__) for name, it in vars(base).items()}
    options = ((name, it) for name, it in found.items() if isinstance(it, Option))
    return {it.name or name.replace("_", "-"): (name, it) for name, it in options}


def described(adapter: type) -> str:
    """Return a sentence that lists the adapter's options and their defaults, for error messages."""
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


def configured[T](adapter: type[T], given: Mapping[str, str]) -> type[T]:
    """Return a subclass of the adapter whose options have the given values.

    Raise Unsuitable if an option is unknown or its value is invalid.
    """
    if not given:
        return adapter
    attributes = _attributes(adapter)
    values = {attributes[name][0]: value for name, value in _values(adapter, given).items()}
    return cast(type[T], type(adapter.__name__, (adapter,), values))


def secret_values(adapter: type, given: Mapping[str, str]) -> list[str]:
    """Return the values of the adapter's secret options, as given or by default."""
    options = declared(adapter).items()
    return [given.get(name, str(option.default)) for name, option in options if option.secret]


def recorded(adapter: type, given: Mapping[str, str]) -> dict[str, Any]:
    """Return the values of an adapter's options as they are saved in a test's `results.json`. A
    secret option, such as a password, is masked if the user gave it, and otherwise left out.

    Raise Unsuitable if an option is unknown or its value is invalid.
    """
    options = declared(adapter)
    return {
        name: HIDDEN if options[name].secret else value
        for name, value in _values(adapter, given).items()
        if name in given or not options[name].secret
    }
