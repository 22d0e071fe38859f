"""Lets simulated producers set timestamps in the unusual ways that real producers do."""

from enum import Enum, auto

from partitions.protocol.records import set_create_time
from partitions.protocol.records.header import NO_TIMESTAMP

OLD_MS = 3 * 86_400_000


class Timestamps(Enum):
    """The way in which a simulated producer sets the timestamps of its records."""

    NOW = auto()
    OLD = auto()
    """Records have timestamps from three days ago, as in a replay or a mirror."""
    NONE = auto()
    """Records have the timestamp -1."""
    UNSET_MAXIMUM = auto()
    """Records have the current time, but the batch header's maximum timestamp is -1, as with Sarama
    before 1.45.1."""

    def of_records(self, now_ms: int) -> int:
        """The timestamp of records that are sent now."""
        if self is Timestamps.NONE:
            return NO_TIMESTAMP
        return now_ms - OLD_MS if self is Timestamps.OLD else now_ms

    def finish(self, batch: bytearray) -> bytes:
        """Return the bytes that a simulated producer sends for `batch`. In the mode UNSET_MAXIMUM,
        the maximum timestamp in the batch's header is first set to -1."""
        if self is Timestamps.UNSET_MAXIMUM:
            set_create_time(batch, NO_TIMESTAMP)
        return bytes(batch)
