"""Finds out from the log when consumer and streams groups lost their last members.

Unlike a classic group's record, theirs have no field for that time. But the group epoch's record is
written whenever a member leaves, and not again while the group is empty. So the time is that
record's timestamp, which compaction keeps.
"""

from typing import Final

from partitions.broker.coordinators.groups.assigned.records import KeyKind
from partitions.broker.coordinators.groups.records import Key, encode_key
from partitions.broker.coordinators.runtime.loading import Batches
from partitions.protocol.records import last_values

_KEY_PREFIXES: Final = (KeyKind.GROUP.to_bytes(2), KeyKind.STREAMS_GROUP.to_bytes(2))


class EpochTimes:
    """When each group's epoch was last written, collected while a coordinator loads its log."""

    def __init__(self) -> None:
        self._written_ms: dict[bytes, int] = {}

    def read(self, batches: Batches, keys: list[bytes]) -> None:
        """Read the log's next batches, whose records have these keys.

        The loader has decoded them once already, and most have only offsets. So they are decoded
        from the end, and only until the last record of each group epoch is found.
        """
        wanted = {key for key in keys if key.startswith(_KEY_PREFIXES)}
        for header, batch in reversed(batches):
            if not wanted:
                return
            if header.transactional:
                continue  # it has only offsets, or a marker
            values: dict[bytes | None, bytes | None] = {}
            last_values(batch, header, values)
            for key in values:
                if key and key in wanted:
                    wanted.remove(key)
                    self._written_ms[key] = header.max_timestamp

    def of(self, key: Key, default: int) -> int:
        """Return the wall-clock time of the last record with this key, if that is known."""
        written_ms = self._written_ms.get(encode_key(key), -1)
        return default if written_ms < 0 else written_ms
