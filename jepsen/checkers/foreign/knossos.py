"""Knossos's models, in which a read of None is unknown and fits every state."""

from collections.abc import Iterable
from typing import Any, Final

from jepsen.checkers.models import IMPOSSIBLE, UNKNOWN, Model, State
from jepsen.histories.operation import INFO, OK, Op


def without_empty_reads(history: Iterable[Op], *, keyed: bool) -> list[Op]:
    """Return a register's history with each successful read of None given an unknown outcome."""
    return [
        op._replace(type=INFO)
        if (op.type, op.f) == (OK, "read")
        and (op.value and op.value[1] if keyed else op.value) is None
        else op
        for op in history
    ]


def _mutex(held: State, f: str, argument: Any, result: Any) -> State:
    if f not in ("acquire", "release"):
        raise ValueError(f"a mutex has no {f} operation")
    return not held if held == (f == "release") else IMPOSSIBLE


def multi_register(initial: State = None) -> Model:
    """Return a model of registers that all start at `initial`, and are used in transactions.

    A transaction is a list of `["read", key, value]` and `["write", key, value]`.
    """

    def step(state: Any, f: str, argument: Any, result: Any) -> State:
        values = dict(state)
        for name, key, value in argument if result in (UNKNOWN, None) else result:
            if name in ("write", "w"):
                values[key] = value
            elif name not in ("read", "r"):
                raise ValueError(f"a register has no {name} operation")
            elif result is not UNKNOWN and value not in (None, values.get(key, initial)):
                return IMPOSSIBLE
        return tuple(sorted(values.items(), key=repr))

    return Model(step, initial=(), finite=True)


MUTEX: Final = Model(_mutex, initial=False, finite=True)
"""A lock with `acquire` and `release`, and without fencing tokens."""
