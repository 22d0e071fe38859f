"""The times from which the age of a file of batches counts."""

from typing import Final, NamedTuple

from partitions.protocol.records.scan import TIMESTAMP_MAX

NO_TIME: Final = -1


class FileTimes(NamedTuple):
    """The times of a segment, a compacted file or a remote segment. Each may be `NO_TIME`."""

    timestamp_ms: int
    """The largest timestamp of its records."""
    arrival_ms: int
    """Its records had arrived by this time, or by their own timestamps; see `arrivals`."""
    written_ms: int = NO_TIME
    """The last write to a file whose records have no timestamps (KIP-33). A move or a compaction
    renews it."""
    is_checked: bool = True
    """False while records may be later than `timestamp_ms` (`time_check`). The file does not age
    meanwhile."""

    @property
    def latest_ms(self) -> int:
        """The time from which `min.compaction.lag.ms` counts."""
        return max(self.timestamp_ms, self.written_ms) if self.is_checked else TIMESTAMP_MAX
