"""Packs one version of a key into a single bytes object: its name, its value and its numbers.

The name is the key, escaped and terminated. So packed versions sort by key, and an index needs no
second copy of the key. Python's garbage collector does not track bytes, so it never scans them.
"""

from struct import Struct
from typing import Any, Final

from metadata.store.state.rows import Row

ROW_BYTES: Final = 256
"""Each version counts this many bytes towards the quota, in addition to its key and value. It needs
about half of that, and the rest allows for fragmentation of the heap."""
VIEW_BYTES: Final = 4096
"""A value that is larger than this is not copied for a response."""
_TAIL: Final = Struct("<5QqI")
"""The end of a packed version: its sequence number, that of the key's previous version, the
revisions of creation and modification, the key's count of writes, the lease id, and the length of
the escaped key."""
_END: Final = -_TAIL.size
_OVERHEAD: Final = ROW_BYTES - _TAIL.size - 2

Numbers = tuple[int, int, int, int, int, int, int]


def name_of(key: bytes) -> bytes:
    """Escape and terminate a key. The key's packed versions begin with the result, and those of no
    other key do."""
    return key.replace(b"\0", b"\0\1") + b"\0\0"


def pack(name: bytes, value: bytes, *numbers: int) -> bytes:
    """Pack one version of a key into a single bytes object. `name` is the escaped key.

    `numbers` are the version's sequence number in the store, that of the key's previous version,
    the revisions of creation and modification, the key's count of writes, and the lease id.
    """
    return b"".join((name, value, _TAIL.pack(*numbers, len(name))))


def numbers_of(packed: bytes) -> Numbers:
    """Return the integers in a packed version of a key: its sequence number in the store, that of
    the key's previous version (or 0), the revisions of creation and modification, the key's count
    of writes, the lease id, and the length of the escaped key."""
    return _TAIL.unpack_from(packed, _END)


def name_in(packed: bytes) -> bytes:
    """Return the key from a packed version (one version of a key, encoded as bytes), still in the
    escaped form by which the index sorts it."""
    return packed[: _TAIL.unpack_from(packed, _END)[6]]


def key_of(packed: bytes) -> bytes:
    """Return the key of a packed version, unescaped."""
    return packed[: _TAIL.unpack_from(packed, _END)[6] - 2].replace(b"\0\1", b"\0")


def row_of(packed: bytes) -> Row:
    """Unpack a version of a key into a `Row`."""
    _, _, created, modified, version, lease, at = _TAIL.unpack_from(packed, _END)
    key = packed[: at - 2].replace(b"\0\1", b"\0")
    return (key, packed[at:_END], created, modified, version, lease)


def bare_row_of(packed: bytes) -> Row:
    """Unpack a version of a key into a `Row` with an empty value."""
    _, _, created, modified, version, lease, at = _TAIL.unpack_from(packed, _END)
    return (packed[: at - 2].replace(b"\0\1", b"\0"), b"", created, modified, version, lease)


def view_of(packed: bytes) -> Any:
    """Unpack a version into a row, in which a large value is a memoryview instead of a copy."""
    if len(packed) <= VIEW_BYTES:
        return row_of(packed)
    key, _, *numbers = bare_row_of(packed)
    return (key, memoryview(packed)[numbers_of(packed)[6] : _END], *numbers)


def cost_of(packed: bytes) -> int:
    """Return how many bytes a packed version counts towards the store's quota."""
    return len(packed) + _OVERHEAD
