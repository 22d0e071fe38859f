"""Deals with the values of a history that its checker cannot read: they are malformed, or the
history was recorded with a different workload."""

from collections.abc import Iterable, Mapping
from typing import Any, Final

from jepsen.checkers.answers import shown
from jepsen.histories.operation import INFO, INVOKE, NEMESIS, OK, Op, named
from jepsen.workloads.results import ResultShape

ERRORS: Final = (
    TypeError,
    LookupError,
    AttributeError,
    ArithmeticError,
    RecursionError,
    ValueError,
)
"""A checker may raise these exceptions when a value in a history does not have the expected
shape."""
UNREADABLE: Final = "the checker cannot read the history"


def explanation(
    history: Iterable[Op], results: Mapping[str, ResultShape], error: Exception
) -> str | None:
    """Explain why a checker raised `error` on a history, in a sentence about the first malformed
    value.

    Return None in two cases: most operations belong to a different workload, or no value is
    malformed and `error` is a ValueError, whose own message says what is wrong.
    """
    fitting, odd = 0, None
    for op in history:
        result = results.get(str(op.f))
        if op.type == INVOKE and op.process != NEMESIS:
            fits = result is not None and isinstance(op.value, type(result.request))
            fitting += 1 if fits else -1
            if result is not None and not fits:
                odd = odd or f"{named(op)} asks for {shown(op.value)}, not like {result.request!r}"
        elif op.type == OK and result is not None and odd is None and not _has_shape(result, op):
            odd = _returned(op, result)
    if fitting < 0 or not results or (odd is None and isinstance(error, ValueError)):
        return None
    said = odd or f"a value has an unexpected shape ({type(error).__name__}: {error})"
    return _reason(said)


def without_odd_results(
    history: Iterable[Op], results: Mapping[str, ResultShape]
) -> tuple[list[Op], str | None] | None:
    """Give each operation whose result has the wrong shape an unknown outcome, and no result.

    Return that history, with a sentence about the first success among them. Return None if there is
    no such operation, or if the history has a convention of its own, such as lists as elements.
    """
    changed: dict[int, Op] = {}
    asked: dict[int | str, Any] = {}
    reason = None
    for position, op in enumerate(history):
        result = results.get(str(op.f))
        if result is None or op.process == NEMESIS:
            continue
        if op.type == INVOKE:
            asked[op.process] = op.value
            if result.request == result.example and not _has_shape(result, op):
                return None
        elif op.type in (OK, INFO) and not _has_shape(result, op):
            request = asked.get(op.process)
            if op.type == OK:
                reason = reason or _reason(_returned(op, result))
            if op.type == OK or op.value not in (None, request):
                changed[position] = op._replace(type=INFO, value=request)
    if not changed:
        return None
    return [changed.get(position, op) for position, op in enumerate(history)], reason


def _returned(op: Op, result: ResultShape) -> str:
    return f"{named(op)} returned {shown(op.value)}, not a value like {result.example!r}"


def _reason(said: str) -> str:
    return f"{UNREADABLE}: {said}".replace("; ", ", ")


def _has_shape(result: ResultShape, op: Op) -> bool:
    is_left_out = op.value is None and result.request == result.example
    try:
        return is_left_out or result.has_shape(op.value) or result.has_shape(_numbered(op.value))
    except RecursionError:
        return False


def _numbered(value: Any) -> Any:
    """Return `value` with dictionary keys such as "3" replaced by the integer 0. JSON turns integer
    keys into strings, which would make a valid value fail the check of its types."""
    if isinstance(value, list):
        return [_numbered(each) for each in value]
    if isinstance(value, dict):
        return {0 if str(key).isdecimal() else key: each for key, each in value.items()}
    return value
