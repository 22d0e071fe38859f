"""Snapshots of replicated objects, which are copied at once and encoded in pieces.

Methods continue to run while a snapshot is written. `marshal` is only used for fast copies in
memory; its output never leaves the process.
"""

import marshal
from collections import deque
from collections.abc import Callable, Iterator, Mapping
from functools import partial
from itertools import islice
from typing import Any, Final

from crc32c import crc32c

from metadata.syncobj import values

PIECE: Final = 500
"""For a snapshot, a large dict, list, set or deque is split into chunks of at most this many
elements, which are encoded separately."""
_WITHOUT_REFERENCES: Final = 2
"""A version of marshal's format whose output depends only on values."""


def captured(state: Mapping[str, Any]) -> Iterator[bytes]:
    """Copy a replicated object's attributes now, for a snapshot, and return an iterator that
    encodes the copy chunk by chunk. `restored` decodes the chunks.

    Most values that cannot be replicated raise TypeError or ValueError, now or during the
    iteration; `check` finds all of them.
    """
    pieces = [
        (attribute, first, _copied(piece))
        for attribute, value in state.items()
        for first, piece in _pieces(value)
    ]
    return (values.encode([attribute, first, copy()]) for attribute, first, copy in pieces)


def _pieces(value: Any) -> Iterator[tuple[bool, Any]]:
    """Split a large container into containers of the same type with at most PIECE elements each,
    and yield (is the first, container) pairs. Any other value is yielded whole."""
    kind = type(value)
    if kind not in _MERGED or len(value) <= PIECE:
        yield True, value
        return
    elements, first = iter(value.items() if kind is dict else value), True
    while some := list(islice(elements, PIECE)):
        yield first, deque(some, value.maxlen) if kind is deque else kind(some)
        first = False


def _copied(piece: Any) -> Callable[[], Any]:
    try:
        return partial(marshal.loads, marshal.dumps(piece, _WITHOUT_REFERENCES))
    except ValueError:  # marshal does not support deques
        return partial(values.decode_own, values.encode(piece))


_MERGED: Final[dict[type[Any], Callable[[Any, Any], object]]] = {
    dict: dict.update,
    list: list.extend,
    set: set.update,
    deque: deque.extend,
}


def restored(state: dict[str, Any], piece: bytes) -> None:
    """Decode one chunk of a snapshot from `captured`, and merge it into `state`, the dict of an
    object's attributes. Begin with an empty dict, and pass the chunks in order. Raises ValueError
    if the chunk is malformed."""
    attribute, first, value = values.decode_own(piece)
    if first:
        state[attribute] = value
    else:
        _MERGED[type(value)](state[attribute], value)


def digest(state: dict[str, Any]) -> tuple[int, int]:
    """Return a checksum of the state, which all members compute alike, and its size in bytes."""
    try:
        data = marshal.dumps(state, _WITHOUT_REFERENCES)
    except ValueError:
        data = values.encode(state)
    return crc32c(data), len(data)


def check(name: str, state: Mapping[str, Any], seen: set[int]) -> None:
    """Raise TypeError, naming the attribute, if an object's state cannot be replicated.

    `seen` collects the ids of all containers so far. A container must not be referenced twice,
    because a snapshot would turn it into two.
    """
    for attribute, value in state.items():
        try:
            values.check(value)
        except (TypeError, ValueError) as error:
            raise TypeError(f"{name}.{attribute}: {error}") from error
        if _is_shared(value, seen):
            raise TypeError(f"{name}.{attribute}: the same container is also referenced elsewhere")


def _is_shared(value: Any, seen: set[int]) -> bool:
    kind = type(value)
    if kind in values.SCALARS:
        return False
    if kind in _MERGED:
        if id(value) in seen:
            return True
        seen.add(id(value))
    parts = value.values() if kind is dict else value
    if values.SCALARS.issuperset(map(type, parts)):
        return False
    return any(_is_shared(part, seen) for part in parts)
