"""What a workload declares about its operations, and about a run that has tested something."""

from __future__ import annotations

from collections.abc import Callable, Collection, Hashable, Iterable, Mapping
from dataclasses import dataclass, field
from typing import Any, Final

from jepsen.histories.operation import Op

WHOLE: Final = "the system"
"""The key of writes that affect the whole system."""


@dataclass(frozen=True, kw_only=True)
class Expects:
    """The attribute `expects` of a workload. Names are those of operations, or of the parts of a
    `txn`."""

    writes: Collection[str] = ()
    """One of these must succeed, also after the last heal."""
    reads: Collection[str] = ()
    """One of these must succeed."""
    conditional: Collection[str] = ()
    """A healthy system may refuse these writes and reads, but each must succeed once."""
    setup: Collection[str] = ()
    """These show that the system takes writes, but give the checker nothing to check."""
    needs: Mapping[str, Callable[[Op], object]] = field(default_factory=dict)
    """Each test must hold for some successful operation, also after the last heal. Otherwise the
    verdict says its text."""
    attempts: Mapping[str, Callable[[Op], object]] = field(default_factory=dict)
    """By the text of a need, a test for the invocations that could meet it. A system is not stuck
    if there was none after the last heal."""
    keys: Collection[Hashable] = ()
    """Each of these must take writes, also after the last heal."""
    keys_of: Callable[[str, Any], Iterable[Hashable]] | None = None
    """The keys that a write changes, given its name and value."""
    has_parts: bool = False
    """Every operation is a transaction, whatever its name is."""

    def __post_init__(self) -> None:
        for name in ("writes", "reads", "conditional", "setup"):
            if isinstance(getattr(self, name), str):
                raise TypeError(f"`{name}` is a list of names, not one name")
        for name in ("needs", "attempts"):
            tests = getattr(self, name)
            if not isinstance(tests, Mapping) or not all(map(callable, tests.values())):
                raise TypeError(
                    f"`{name}` is a dict from a text to a function that tests an operation"
                )
        if self.keys and self.keys_of is None:
            raise TypeError("`keys` needs `keys_of`, which finds them in an operation")

    def names(self, f: str, value: Any) -> list[str]:
        """The name of an operation, or those of the parts of a transaction."""
        if not self.has_parts and (f != "txn" or f in self.writes or f in self.reads):
            return [f]
        try:
            return [str(part[0]) for part in value]
        except (TypeError, LookupError):  # a failure may have no value, a user's workload any
            return [f]

    def written(self, f: str, value: Any) -> list[Hashable]:
        """The keys that an operation writes."""
        if f in self.setup:
            return [WHOLE]
        for name in self.names(f, value):
            if name in self.writes:
                return [WHOLE] if self.keys_of is None else list(self.keys_of(f, value))
        return []


def first_item(f: str, value: Any) -> list[Hashable]:
    """The key of a value like `[key, ...]`."""
    is_keyed = value and isinstance(value, list | tuple) and isinstance(value[0], Hashable)
    return [value[0] if is_keyed else WHOLE]


def keys_of_parts(f: str, value: Any) -> list[Hashable]:
    """The keys of the sends and appends in a list of parts."""
    return [part[1] for part in value if part[0] in ("send", "append")]


def _usual_keys(f: str, value: Any) -> list[Hashable]:
    if f in ("write", "cas", "commit"):
        return first_item(f, value)
    try:
        return (keys_of_parts(f, value) if f in ("send", "txn") else []) or [WHOLE]
    except (TypeError, LookupError):
        return [WHOLE]


UNDECLARED: Final = Expects(
    writes={
        *("write", "cas", "add", "send", "append", "w", "transfer", "commit", "acquire"),
        *("change", "create", "delete", "grow", "set", "register", "enqueue", "generate"),
    },
    reads={"read", "r", "poll", "fetch", "look", "watch", "use", "dequeue", "drain"},
    conditional={"cas", "transfer", "acquire", "use"},
    setup={"open", "join"},
    keys_of=_usual_keys,
)
"""Jepsen's usual names, for other programs' histories and for workloads that declare nothing."""


def expects_of(workload: object) -> Expects:
    """What a workload declares."""
    declared = getattr(workload, "expects", None)
    return declared if isinstance(declared, Expects) else UNDECLARED
