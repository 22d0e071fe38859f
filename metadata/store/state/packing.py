"""A version of a key as one bytes object: its name, its value, and its numbers.

The name is the key, escaped and terminated, so packed versions sort by key, and an index needs no
second copy of it. Python's garbage collector does not track bytes.
"""

from __future__ import annotations

from struct import Struct
from typing import Any, Final

from metadata.store.state.rows import Row

ROW_BYTES: Final = 256
"""What a version counts towards the quota beside its key and value. It needs about half of that;
the rest is for gaps in the heap."""
VIEW_BYTES: Final = 4096
"""Larger values are not copied for a response."""
_TAIL: Final = Struct("<5QqI")
"""Number, number of the version before, created, modified, version, lease; bytes of the name."""
_END: Final = -_TAIL.size
_OVERHEAD: Final = ROW_BYTES - _TAIL.size - 2

Numbers = tuple[int, int, int, int, int, int, int]


def name_of(key: bytes) -> bytes:
    """The start of the key's packed versions. It is the start of no others."""
    return key.replace(b"\0", b"\0\1") + b"\0\0"


def pack(name: bytes, value: bytes, *numbers: int) -> bytes:
    """`numbers` are those of `numbers_of`, without the last."""
    return b"".join((name, value, _TAIL.pack(*numbers, len(name))))


def numbers_of(packed: bytes) -> Numbers:
    """Its own number, that of its predecessor or 0, the last four fields of its row, and the size
    of its name."""
    return _TAIL.unpack_from(packed, _END)


def name_in(packed: bytes) -> bytes:
    """The name of a packed version."""
    return packed[: _TAIL.unpack_from(packed, _END)[6]]


def key_of(packed: bytes) -> bytes:
    """The key of a packed version."""
    return packed[: _TAIL.unpack_from(packed, _END)[6] - 2].replace(b"\0\1", b"\0")


def row_of(packed: bytes) -> Row:
    """Unpack a version."""
    _, _, created, modified, version, lease, at = _TAIL.unpack_from(packed, _END)
    key = packed[: at - 2].replace(b"\0\1", b"\0")
    return (key, packed[at:_END], created, modified, version, lease)


def bare_row_of(packed: bytes) -> Row:
    """Unpack a version without its value."""
    _, _, created, modified, version, lease, at = _TAIL.unpack_from(packed, _END)
    return (packed[: at - 2].replace(b"\0\1", b"\0"), b"", created, modified, version, lease)


def view_of(packed: bytes) -> Any:
    """Like `row_of`, but a large value is a memoryview."""
    if len(packed) <= VIEW_BYTES:
        return row_of(packed)
    key, _, *numbers = bare_row_of(packed)
    return (key, memoryview(packed)[numbers_of(packed)[6] : _END], *numbers)


def cost_of(packed: bytes) -> int:
    """What a version counts towards the quota."""
    return len(packed) + _OVERHEAD
