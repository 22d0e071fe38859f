"""How objects behave with a single client, for the linearizability checker.

A model is a function from one state to the next. States are hashable and immutable.
"""

from collections.abc import Callable, Hashable
from dataclasses import dataclass
from typing import Any, Final

IMPOSSIBLE: Final = object()
"""A model's transition function returns this instead of a next state if an operation cannot have
the given result."""
UNKNOWN: Final = object()
"""A model's transition function gets this as the result of an operation whose outcome is
unknown."""

State = Hashable
Step = Callable[[State, str, Any, Any], State]
"""A model's transition function: from a state and an operation's name, argument and result to the
next state."""


@dataclass(frozen=True)
class Model:
    """The sequential specification of an object, with hints that speed up the search.

    For another initial state, use `dataclasses.replace`.
    """

    step: Step
    initial: State = None
    reads: frozenset[str] = frozenset()
    """Operations that never change the state."""
    overwrites: frozenset[str] = frozenset()
    """Operations that are always possible, and make the previous state irrelevant."""
    finite: bool = False
    """If this is true, repeating operations cannot produce an unlimited number of states."""


def _register(state: State, f: str, argument: Any, result: Any) -> State:
    match f:
        case "read":
            return state if result == state else IMPOSSIBLE
        case "write":
            return argument  # type: ignore[no-any-return]
        case "cas":
            old, new = argument
            return new if old == state else IMPOSSIBLE
    raise ValueError(f"a register has no {f} operation")


def _mutex(state: State, f: str, argument: Any, result: Any) -> State:
    """Apply an `acquire` or `release` to a lock with fencing tokens. Return the next state,
    (highest token, is held), or IMPOSSIBLE.

    An `acquire` with an unknown outcome is taken as never having happened. Had it happened, it
    would block all later operations, because nobody knows the token to release the lock.
    """
    assert isinstance(state, tuple)
    highest, held = state
    match f:
        case "acquire":
            fits = result is not UNKNOWN and not held and result > highest
            return (result, True) if fits else IMPOSSIBLE
        case "release":
            return (highest, False) if held and argument == highest else IMPOSSIBLE
    raise ValueError(f"a mutex has no {f} operation")


def _queue(state: State, f: str, argument: Any, result: Any) -> State:
    assert isinstance(state, tuple)
    match f:
        case "enqueue":
            return (*state, argument)
        case "dequeue":
            first = state[0] if state else None
            return state[1:] if result in (first, UNKNOWN) else IMPOSSIBLE
    raise ValueError(f"a queue has no {f} operation")


REGISTER: Final = Model(
    _register, reads=frozenset({"read"}), overwrites=frozenset({"write"}), finite=True
)
"""A register has `read`, `write`, and `cas` of `[old, new]`, which fails unless it holds `old`."""
MUTEX: Final = Model(_mutex, initial=(0, False), finite=True)
"""In this lock, `acquire` returns a token higher than all earlier ones, and `release` needs it.

There is no such model for locks that expire: see `locks`.
"""
QUEUE: Final = Model(_queue, initial=())
"""A FIFO queue with `enqueue`, and `dequeue`, which returns None if the queue is empty."""
