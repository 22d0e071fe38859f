"""How a workload declares its operations, and what a meaningful run must achieve."""

from collections.abc import Callable, Collection, Hashable, Iterable, Mapping
from dataclasses import dataclass, field
from typing import Any, Final

from jepsen.histories.operation import Op

WHOLE: Final = "the system"
"""The pseudo-key of writes that concern the whole system instead of one key."""


@dataclass(frozen=True, kw_only=True)
class Expects:
    """A workload declares in its attribute `expects` which operations must succeed in a test run.

    The fields list names of operations, or of the micro-operations of a `txn`.
    """

    writes: Collection[str] = ()
    """At least one of these write operations must succeed, also after the last heal."""
    reads: Collection[str] = ()
    """At least one of these read operations must succeed."""
    conditional: Collection[str] = ()
    """Operations that a healthy system may refuse, such as a compare-and-set. Each must still
    succeed at least once in a test."""
    setup: Collection[str] = ()
    """Preparatory operations, such as joining a group. Their success shows that the system accepts
    writes, but does not count as a write that the checker can check."""
    needs: Mapping[str, Callable[[Op], object]] = field(default_factory=dict)
    """Further requirements for a meaningful test. Each value is a predicate that some successful
    operation must satisfy, also after the last heal. Its key is the message that the verdict
    reports if none does."""
    attempts: Mapping[str, Callable[[Op], object]] = field(default_factory=dict)
    """For a requirement in `needs`, under the same key, this may give a predicate that recognizes
    the invocations which could satisfy it. If clients made no such attempt after the last heal, the
    unmet requirement does not mean that the system is stuck."""
    keys: Collection[Hashable] = ()
    """Each of these keys must accept writes, also after the last heal."""
    keys_of: Callable[[str, Any], Iterable[Hashable]] | None = None
    """Returns the keys that a write changes, given the operation's name and value."""
    has_parts: bool = False
    """If this is true, every operation's value is a list of micro-operations, as in a Jepsen `txn`,
    whatever the operation is named."""

    def __post_init__(self) -> None:
        for name in ("writes", "reads", "conditional", "setup"):
            if isinstance(getattr(self, name), str):
                raise TypeError(f"`{name}` must be a list of names, not one name")
        for name in ("needs", "attempts"):
            tests = getattr(self, name)
            if not isinstance(tests, Mapping) or not all(map(callable, tests.values())):
                raise TypeError(
                    f"wrong type: `{name}` is a dict from a text to a function "
                    "that tests an operation"
                )
        if self.keys and self.keys_of is None:
            raise TypeError(
                "`keys` needs `keys_of`, the function that returns the keys of an operation"
            )

    def names(self, f: str, value: Any) -> list[str]:
        """Return an operation's name `f` as a list, or the names of its micro-operations if it is a
        transaction."""
        if not self.has_parts and (f != "txn" or f in self.writes or f in self.reads):
            return [f]
        try:
            return [str(part[0]) for part in value]
        except TypeError, LookupError:  # a failure may have no value, a user's workload any
            return [f]

    def written(self, f: str, value: Any) -> list[Hashable]:
        """Return the keys that an operation writes: none for a read, and `WHOLE` (a pseudo-key for
        the whole system) for a write without keys."""
        if f in self.setup:
            return [WHOLE]
        for name in self.names(f, value):
            if name in self.writes:
                return [WHOLE] if self.keys_of is None else list(self.keys_of(f, value))
        return []


def first_item(f: str, value: Any) -> list[Hashable]:
    """Return a list with the key that an operation writes, if its value has the form `[key, ...]`.
    Otherwise return `[WHOLE]`, the pseudo-key for the whole system."""
    is_keyed = value and isinstance(value, list | tuple) and isinstance(value[0], Hashable)
    return [value[0] if is_keyed else WHOLE]


def keys_of_parts(f: str, value: Any) -> list[Hashable]:
    """Return the keys of the sends and appends among a transaction's micro-operations."""
    return [part[1] for part in value if part[0] in ("send", "append")]


def _usual_keys(f: str, value: Any) -> list[Hashable]:
    if f in ("write", "cas", "commit"):
        return first_item(f, value)
    try:
        return (keys_of_parts(f, value) if f in ("send", "txn") else []) or [WHOLE]
    except TypeError, LookupError:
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
"""Jepsen's usual names of writes and reads, for histories of other programs and for workloads that
declare no `expects`."""


def expects_of(workload: object) -> Expects:
    """Return the workload's attribute `expects`, or UNDECLARED if it has none."""
    declared = getattr(workload, "expects", None)
    return declared if isinstance(declared, Expects) else UNDECLARED
