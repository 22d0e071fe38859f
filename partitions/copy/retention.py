"""Predicts whether retention deletes copied records as soon as their topic opens.

Brokers delete whole segments, oldest first. So most topics have records that are older than their
retention, and only the first segment decides whether anything is deleted.
"""

from __future__ import annotations

from collections.abc import Mapping

from metadata.input.text import hint
from partitions.records import HEADER_BYTES, split_batches


def retention_ms(settings: Mapping[str, str]) -> int:
    """Return the age at which a topic with these settings deletes records, or -1 for never."""
    deletes = "delete" in settings.get("cleanup.policy", "delete")
    return int(settings.get("retention.ms", -1)) if deletes else -1


def lifted_text(topic: str, key: str, value: str, effect: str) -> str:
    """Return the message for a lifted retention, with the command that sets it back."""
    back = hint("quorate topic alter", topic, options=f"--config {key}={value}")
    return f"topic {topic}: {key} is -1, because {value} {effect}: {back}"


class FirstSegment:
    """Fills a copy's first log segment as a broker does, to see if it is older than `since_ms`."""

    def __init__(self, settings: Mapping[str, str], since_ms: float, start: int) -> None:
        self.bytes_max = float(settings.get("segment.bytes", "inf"))
        self.since_ms = since_ms
        self.size = HEADER_BYTES if start else 0  # An empty batch covers the earlier offsets.
        self.end = start
        self.has_gaps = False
        self.first_ms = -1
        self._ms_max = float(settings.get("segment.ms", "inf"))
        self._latest_ms = -1
        self._is_full = False

    @property
    def expires(self) -> bool:
        """Return whether retention deletes the segment, if no further batch enters it."""
        return 0 <= self._latest_ms < self.since_ms

    @property
    def is_decided(self) -> bool:
        """Return whether further batches would change nothing."""
        return self._is_full or self._latest_ms >= self.since_ms

    def rolls(self, size: int, time_ms: int) -> bool:
        """Return whether a batch of this size and time would begin the next segment."""
        is_beyond = self.size + size > self.bytes_max or time_ms - self.first_ms > self._ms_max
        return self.first_ms >= 0 and is_beyond

    def add(self, size: int, time_ms: int, end: int) -> None:
        """Add a batch that ends before the offset `end`, unless the outcome is decided."""
        self._is_full = self._is_full or self.rolls(size, time_ms)
        if not self.is_decided:
            self.first_ms = time_ms if self.first_ms < 0 else self.first_ms
            self.size, self.end = self.size + size, end
            self._latest_ms = max(self._latest_ms, time_ms)

    def add_batches(self, batches: bytes, end: int) -> None:
        """Add the batches up to `end`, and the empty ones with which a broker fills their gaps."""
        for header, _ in split_batches(batches):
            self._fill_gap(header.base_offset)
            self.add(header.size, header.max_timestamp, header.next_offset)
        self._fill_gap(end)

    def _fill_gap(self, end: int) -> None:
        if self.end < end and not self.is_decided:
            self.has_gaps = True
            self.add(HEADER_BYTES, -1, end)
