"""Settings of a partition's log; the names are Kafka's topic settings."""

from dataclasses import dataclass

SEGMENT_BYTES_MAX = 2**31 - 1
"""A segment has at most this size, as in Kafka, because the index stores positions in 32 bits."""
SPAN_MAX = 2**31 - 1
"""A segment spans at most this many offsets and Raft indices. Kafka rolls at the same limit."""


def segment_name(base: int) -> str:
    """Return a segment's file name without suffix: as in Kafka, the base offset in 20 digits."""
    return f"{base:020d}"


@dataclass(frozen=True, slots=True)
class LogConfig:
    """Limits of one log. -1 stands for "no limit" in the retention settings."""

    segment_bytes: int = 1 << 30
    """A batch that would take the active segment beyond this size begins a new segment."""
    segment_ms: int = 7 * 24 * 3600 * 1000
    """A segment is rolled when its batches' timestamps span more than this time."""
    retention_ms: int = 7 * 24 * 3600 * 1000
    retention_bytes: int = -1
    by_arrival: bool = False
    """Whether `retention_ms` counts from a batch's arrival if that is later than its timestamp."""
    timestamp_after_max_ms: int | None = None
    """A timestamp further in the future than this is from a broker's wrong clock. None if producers
    choose the timestamps, which they may have done under a higher limit."""
    index_interval_bytes: int = 4096
    """The sparse index gets a new entry after about this many bytes of batches."""
    max_message_bytes: int = 1_048_588
    """Produce requests are checked against this limit; the log itself stores any entry."""
    producers_max: int = 10_000
    """The log remembers at most this many idempotent producers, and drops the least recently
    active."""
    producer_expiration_ms: int = 24 * 3600 * 1000
    """A producer is forgotten after this time without a batch, by the leader's clock."""
    producers_save_bytes: int = 4 * 1024 * 1024
    """A log saves the state of its idempotent producers in the file `log.producers` at most once
    per this many bytes of appended batches."""

    def __post_init__(self) -> None:
        if not 1 <= self.segment_bytes <= SEGMENT_BYTES_MAX:
            raise ValueError(f"segment_bytes must be 1..{SEGMENT_BYTES_MAX}")
        if self.index_interval_bytes < 1 or self.producers_max < 1:
            raise ValueError("index_interval_bytes and producers_max must be positive")
