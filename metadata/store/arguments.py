"""Validates the arguments of the store's API, at the time of the call.

A wrong type raises TypeError. A wrong value raises InvalidRequest in a request, and InvalidOption
when a store is opened. `operations.checked` has the rules for the fields of operations.
"""

import os
from collections.abc import Iterable
from math import isnan
from numbers import Real
from operator import index
from typing import Any, Final

from metadata.store.errors import InvalidRequest
from raftlog.cbor_schema import shown
from raftlog.errors import Misconfigured

NUMBER_MAX: Final = 2**63 - 1
SECONDS_MAX: Final = 1e9
"""No timeout may be longer than this, about thirty years. Timers cannot count much further."""


class InvalidOption(Misconfigured, ValueError):
    """An option has a value with which no store can run."""


def wrong_type(name: str, wanted: str, given: object) -> TypeError:
    """Build the TypeError for an argument. It does not show the value, which may be a secret."""
    return TypeError(f"{name} is {wanted}, not {type(given).__name__}")


def whole(name: str, given: Any, low: int = 0) -> int:
    """Validate that an argument is an integer from `low` to 2**63 - 1, and return it."""
    if isinstance(given, bool) or not hasattr(given, "__index__"):
        raise wrong_type(name, "a whole number", given)
    if not low <= (number := index(given)) <= NUMBER_MAX:
        raise InvalidRequest(f"{name} must be a whole number from {low} to {NUMBER_MAX}")
    return number


def lease_id(given: Any) -> int:
    """Return the id of a lease that is given as a `Lease`, as an integer, or as decimal text."""
    is_read_from_a_key = isinstance(given, str | bytes)
    if isinstance(given, bool | float) or not (is_read_from_a_key or hasattr(given, "__int__")):
        raise wrong_type("a lease", "a Lease or its id", given)
    try:
        return whole("the id of a lease", int(given), -NUMBER_MAX - 1)
    except ValueError:
        raise InvalidRequest(f"{shown(given)} is not the id of a lease") from None


def number(name: str, given: Any) -> float:
    """Validate that an argument is a number other than NaN, and clamp it to the 64-bit range."""
    if isinstance(given, bool) or not isinstance(given, Real):
        raise wrong_type(name, "a number", given)
    bounded: Any = given
    if isnan(bounded := min(max(bounded, -NUMBER_MAX), NUMBER_MAX)):
        raise InvalidOption(f"{name} must be a number, not NaN")
    return bounded  # type: ignore[no-any-return]


def wait_s(name: str, given: Any) -> float | None:
    """Return how many seconds a call may wait, or None for no limit. A negative time counts as
    0."""
    if given is None or (seconds := number(name, given)) > SECONDS_MAX:
        return None
    return max(0.0, float(seconds))


def checked_timeout(given: Any) -> float:
    """Validate the option `timeout`, which is a positive number of seconds, and return it."""
    if not 0 < (seconds := number("timeout", given)) <= SECONDS_MAX:
        raise InvalidOption(
            f"timeout must be a number of seconds above 0, at most {SECONDS_MAX:.0f}"
        )
    return float(seconds)


def flag(name: str, given: Any) -> bool:
    """Validate that an argument is True or False. Other values are refused, because the text
    "false" would count as true."""
    if not isinstance(given, int) or given not in (0, 1):
        raise wrong_type(name, "True or False", given)
    return bool(given)


def text(name: str, given: Any) -> str:
    """Return the argument if it is a string, and raise TypeError otherwise."""
    if not isinstance(given, str):
        raise wrong_type(name, "text", given)
    return given


def text_option(name: str, given: Any) -> str:
    """Validate that an option is a string that UTF-8 can encode. None means that the option is not
    set, and becomes ""."""
    try:
        return "" if given is None else text(name, given).encode().decode()
    except UnicodeEncodeError:
        raise InvalidOption(f"{name} is not text in UTF-8") from None


def path(name: str, given: Any) -> str:
    """Validate that an argument is the path of a file or directory, and return it as a string."""
    if not isinstance(given, str | os.PathLike):
        raise wrong_type(name, "a path", given)
    found = text(name, os.fspath(given))
    if not found or "\0" in found:
        raise InvalidOption(f"{name} must be a path, not {found!r}")
    return found


def listed(name: str, given: Any, kinds: type | tuple[type, ...], what: str) -> tuple[Any, ...]:
    """Validate that an argument is a list of items of the types `kinds`, and return it as a tuple.
    `what` names the items in error messages."""
    if isinstance(given, (str, bytes, kinds)):
        raise TypeError(f"{name} must be a list of {what}, not a single {type(given).__name__}")
    if not isinstance(given, Iterable):
        raise wrong_type(name, f"a list of {what}", given)
    items = tuple(given)
    for item in items:
        if not isinstance(item, kinds):
            raise TypeError(f"{name} must be a list of {what}, but has a {type(item).__name__}")
    return items
