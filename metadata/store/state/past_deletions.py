"""Remembers roughly, in bounded memory, which keys were deleted in compacted revisions.

A watch whose next revision was compacted would normally fail. With this record, it can continue if
none of its keys can have been deleted or changed in the gap.
"""

from typing import Final

PREFIXES_MAX: Final = 1024
PREFIX_BYTES_MAX: Final = 64


class PastDeletions:
    """The revision of the last deletion under each key prefix.

    Prefixes are shortened when there are too many. So this may report a deletion that only affected
    a nearby key, but never misses one. It is not part of the replicated state.
    """

    def __init__(self, unknown_until: int = 0) -> None:
        self._unknown_until = unknown_until
        self._length = PREFIX_BYTES_MAX
        self._last: dict[bytes, int] = {}

    def add(self, key: bytes, revision: int) -> None:
        prefix = key[: self._length]
        self._last[prefix] = max(revision, self._last.get(prefix, 0))
        while len(self._last) > PREFIXES_MAX:
            self._length = max(map(len, self._last)) - 1
            oldest_first = sorted(self._last, key=self._last.__getitem__)
            self._last = {each[: self._length]: self._last[each] for each in oldest_first}

    def may_have(self, key: bytes, end: bytes | None, first: int) -> bool:
        """Return whether a key of the range may have been deleted in revision `first` or later."""
        low = key[: self._length]
        if first <= self._unknown_until:
            return True
        if end is None:
            return self._last.get(low, 0) >= first
        return any(
            revision >= first and low <= prefix and (not end or prefix < end)
            for prefix, revision in self._last.items()
        )
