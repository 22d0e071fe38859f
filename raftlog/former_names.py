"""Keeps the names and parameters of earlier releases working, with a warning that names their
replacement."""

from __future__ import annotations

import inspect
import warnings
from collections.abc import Callable, Mapping
from importlib import import_module
from typing import Any

OF_ENGINE = {"open_machines": "raftlog.engine.former_names"}
OF_DISK = dict.fromkeys(
    ("Recovered", "RecoveredGroup", "RetirablePart", "Wal", "WalStatistics"), "raftlog.wal"
)
"""`OF_ENGINE` and `OF_DISK` map each name that `raftlog`, `raftlog.engine` or `raftlog.disk` used
to export to the module that has it now."""


def warn(old: str, new: str, depth: int = 1) -> None:
    """Issue a DeprecationWarning that `old` is replaced by `new`, attributed to the user's code.
    `depth` is the number of raftlog's own functions on the stack between that code and this
    call."""
    warnings.warn(f"{old} is deprecated: use {new}", DeprecationWarning, stacklevel=depth + 2)


def with_former(
    package: str, homes: Mapping[str, str], find: Callable[[str], object] | None = None
) -> Callable[[str], object]:
    """Make a package's `__getattr__` that resolves the deprecated names in `homes` with a warning,
    and passes other names to `find`."""

    def get(name: str) -> object:
        if name in homes:
            if not homes[name].endswith(".former_names"):  # These warn when they are called.
                warn(f"{package}.{name}", f"{homes[name]}.{name}")
            return getattr(import_module(homes[name]), name)
        if find is None:
            raise AttributeError(f"module {package!r} has no attribute {name!r}")
        return find(name)

    return get


def takes_position(machine: object, apply: Callable[..., object]) -> bool:
    """Return whether a state machine's `apply` accepts a log position. Warn if it has the
    deprecated form `apply(command)`."""
    try:
        inspect.signature(apply).bind(b"", None)
    except TypeError:
        warn(f"{type(machine).__name__}.apply(command)", "apply(command, position)", 2)
        return False
    except ValueError:  # written in C
        pass
    return True


def ignore_clock(what: str, now_us: object) -> None:
    """Warn if a caller still passes the deprecated `now_us` to the method `what`. Lease reads now
    use the engine's clock."""
    if now_us:
        warn(f"now_us of {what}", "the same call without it", 2)


def scanned_groups(given: Any, books: Any) -> Any:
    """Return the value for the constructor argument `scanned_groups` of `wal.Recovered`: `given`,
    or else `books`, which is that argument's deprecated name and causes a warning."""
    if books is not None:
        warn("books of Recovered", "scanned_groups", 2)
    return books if given is None else given


def skew_before_latency(wall_skew_ms: Any, latency: Any) -> tuple[int, Any]:
    """Warn that a simulated process (`VirtualProcess`) was given its clock skew and its latency as
    positional arguments in the deprecated order, and return the two values."""
    warn("wall_skew_ms of VirtualProcess before latency", "wall_skew_ms=...", 2)
    return wall_skew_ms, latency
