"""Names and parameters of earlier releases. They still work, and warn with what replaces them."""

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
"""Names that a package has had, with the modules that have them now."""


def warn(old: str, new: str, depth: int = 1) -> None:
    """`depth` is the number of functions between the program and this one."""
    warnings.warn(f"{old} is deprecated: use {new}", DeprecationWarning, stacklevel=depth + 2)


def with_former(
    package: str, homes: Mapping[str, str], find: Callable[[str], object] | None = None
) -> Callable[[str], object]:
    """Make a package's `__getattr__`, which asks `find` for names that are not in `homes`."""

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
    """False for a state machine with `apply(command)`."""
    try:
        inspect.signature(apply).bind(b"", None)
    except TypeError:
        warn(f"{type(machine).__name__}.apply(command)", "apply(command, position)", 2)
        return False
    except ValueError:  # written in C
        pass
    return True


def ignore_clock(what: str, now_us: object) -> None:
    """For the parameter `now_us`: lease reads use the engine's clock."""
    if now_us:
        warn(f"now_us of {what}", "the same call without it", 2)


def scanned_groups(given: Any, books: Any) -> Any:
    """`scanned_groups` of a Recovered, under either name."""
    if books is not None:
        warn("books of Recovered", "scanned_groups", 2)
    return books if given is None else given


def skew_before_latency(wall_skew_ms: Any, latency: Any) -> tuple[int, Any]:
    """The last two of seven positional arguments of a VirtualProcess."""
    warn("wall_skew_ms of VirtualProcess before latency", "wall_skew_ms=...", 2)
    return wall_skew_ms, latency
