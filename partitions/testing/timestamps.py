"""What real producers do with timestamps, as an option of simulated ones."""

from __future__ import annotations

from enum import Enum, auto

from partitions.records import set_create_time
from partitions.records.header import NO_TIMESTAMP

OLD_MS = 3 * 86_400_000


class Timestamps(Enum):
    """A producer's habit."""

    NOW = auto()
    OLD = auto()
    """Records of three days ago, as in a replay or a mirror."""
    NONE = auto()
    """Records have the timestamp -1."""
    UNSET_MAXIMUM = auto()
    """The records have the present time, but the header says -1: Sarama before 1.45.1."""

    def of_records(self, now_ms: int) -> int:
        """The timestamp of records that are sent now."""
        if self is Timestamps.NONE:
            return NO_TIMESTAMP
        return now_ms - OLD_MS if self is Timestamps.OLD else now_ms

    def finish(self, batch: bytearray) -> bytes:
        """The batch as it is sent."""
        if self is Timestamps.UNSET_MAXIMUM:
            set_create_time(batch, NO_TIMESTAMP)
        return bytes(batch)
