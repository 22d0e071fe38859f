"""Defines the command-line arguments that override the options which a simulation draws from its
random seed.

Every field of `SimOptions` has an argument of its name; `--quality` and `--timing` take a list of
fields. `arguments` and `override` are inverse to each other.
"""

import argparse
from collections.abc import Iterator
from dataclasses import asdict, fields, replace
from typing import Any

from raftlog.testing.network import LinkQuality
from raftlog.testing.simulation.options import ALL_FAULTS, SECOND_US, SimOptions

_ELSEWHERE = ("seed", "fault_phase_us")
"""The fields of `SimOptions` that `--seed` and `--seconds` set, and that get no generated
argument."""
NAMES = tuple(item.name for item in fields(SimOptions) if item.name not in _ELSEWHERE)
NONE = "none"
"""`--faults none` runs without faults."""
PLAIN = "plain"
"""If this word comes first in `--quality` (of network links) or `--timing`, the fields that are not
listed get their defaults, instead of the random values chosen by the seed."""


def count(text: str) -> int:
    """Parse a command-line count, which must be at least 1: simulating nothing would pass and prove
    nothing."""
    number = int(text)
    if number < 1:
        raise argparse.ArgumentTypeError(f"{text}: at least 1 is required")
    return number


def arguments(options: SimOptions) -> list[str]:
    """The arguments of `python -m raftlog.testing` for exactly these options."""
    seconds = f"{options.fault_phase_us / SECOND_US:.6f}".rstrip("0").rstrip(".")
    given = ["--seed", str(options.seed), "--seconds", seconds]
    drawn = SimOptions.draw(options.seed, seconds=float(seconds))
    for name in NAMES:
        text = _text(getattr(drawn, name), getattr(options, name))
        if text:
            given += [_argument(name), text]
    return given


def add_to(parser: argparse.ArgumentParser) -> None:
    """Add an argument for every option to `parser`."""
    group = parser.add_argument_group("options that override what --seed draws")
    for name in NAMES:
        told = f"any of {', '.join(ALL_FAULTS)}; or {NONE}" if name == "faults" else None
        example = _example(getattr(SimOptions(seed=0), name))
        group.add_argument(_argument(name), metavar=example, help=told)


def override(options: SimOptions, given: argparse.Namespace) -> SimOptions:
    """Return the simulation's `options`, overridden by the command-line arguments `given`. Raise
    ValueError for an invalid argument."""
    changed: dict[str, Any] = {}
    for name in NAMES:
        text = getattr(given, name)
        if text is not None:
            try:
                changed[name] = _value(getattr(options, name), text)
            except ValueError as error:
                raise ValueError(f"{_argument(name)} {text}: {error}") from None
    return _checked(replace(options, **changed))


def _checked(options: SimOptions) -> SimOptions:
    """Return `options`, or raise ValueError if they cannot be simulated, for example because they
    name an unknown fault."""
    known = ALL_FAULTS
    unknown = [fault for fault in options.faults if fault not in known]
    if unknown:
        raise ValueError(
            f"there is no fault {unknown[0]!r}; the known faults are {', '.join(known)}"
        )
    if options.nodes < 1 or options.clients < 1 or options.writes_per_s < 1:
        raise ValueError("nodes, clients and writes-per-s must be at least 1")
    options.timing.validated()
    return options


def overridden(given: argparse.Namespace) -> bool:
    """Return whether the command line overrides any of the options that a simulation otherwise
    draws from its random seed."""
    return any(getattr(given, name) is not None for name in NAMES)


def _argument(name: str) -> str:
    return "--" + name.replace("_", "-")


def _example(value: Any) -> str:
    if isinstance(value, str | int | float):
        return type(value).__name__.upper()
    return "NAME,..." if type(value) is tuple else "FIELD=NUMBER,..."


def _text(drawn: Any, value: Any) -> str:
    """Format an option's `value` for the command line. Return "" if it equals `drawn`, the value
    that the seed chooses anyway."""
    if drawn == value:
        return ""
    if type(value) is tuple:
        return ",".join(value) or NONE
    if isinstance(value, bool):
        return str(int(value))
    if isinstance(value, int | float | str):
        return str(value)
    plain = _fields(type(value)())
    changed = ",".join(_differences(_fields(drawn), _fields(value)))
    unusual = ",".join([PLAIN, *_differences(plain, _fields(value))])
    return min([changed, unusual], key=len)


def _differences(drawn: dict[str, Any], value: dict[str, Any]) -> Iterator[str]:
    for name, number in value.items():
        if number != drawn[name]:
            yield f"{name}={_text(None, number)}"


def _fields(value: Any) -> dict[str, Any]:
    fields: dict[str, Any] = asdict(value) if isinstance(value, LinkQuality) else value._asdict()
    return fields


def _value(old: Any, text: str) -> Any:
    """Parse `text` as a value of the type of `old`."""
    if isinstance(old, bool):
        return bool(int(text))
    if isinstance(old, int | float):
        return type(old)(text)
    if type(old) is tuple:
        return () if text == NONE else tuple(text.split(","))
    known, items = _fields(old), text.split(",")
    if items[0] == PLAIN:
        known = _fields(type(old)())
        del items[0]
    for item in items:
        name, _, number = item.partition("=")
        if name not in known:
            raise ValueError(f"{name!r} is not one of {', '.join(known)}")
        known[name] = _value(known[name], number)
    return type(old)(**known)
