"""Predicts whether retention deletes copied records as soon as their topic opens.

Brokers delete whole segments, oldest first. So most topics have records that are older than their
retention, and only the first segment decides whether anything is deleted. Nothing expires at once
in a topic that counts from the records' arrival.
"""

from collections.abc import Mapping
from typing import Final

from metadata.cluster.settings import BrokerLayers, TopicConfig, topic_config, topic_definition
from metadata.cluster.settings.topics import BY_ARRIVAL, BY_TIMESTAMP, RETENTION_BASIS
from metadata.input.text import hint
from partitions.clients.copy.cluster.settings import accepted
from partitions.clients.copy.findings import config_options
from partitions.protocol import retention, rolling
from partitions.protocol.records import HEADER_BYTES, split_batches

KEEP_EVERYTHING: Final = {"cleanup.policy": "delete", "retention.ms": "-1", "retention.bytes": "-1"}
"""The settings with which a topic neither compacts nor deletes."""
KEEP_OPTIONS: Final = config_options(KEEP_EVERYTHING)


def config_of(settings: Mapping[str, str]) -> TopicConfig:
    """Parse a topic's effective settings as a broker does, without those that it would refuse."""
    valid = accepted(settings, topic_definition, settings, lambda text: None)
    # Kafka and earlier releases have no `retention.basis`.
    unstated = {"retention.ms": "-1", RETENTION_BASIS: BY_TIMESTAMP}
    return topic_config(unstated | valid, BrokerLayers())


def counts_from_arrival(settings: Mapping[str, str]) -> bool:
    """Return whether a topic with these effective settings keeps old records that arrive now."""
    return settings.get(RETENTION_BASIS) == BY_ARRIVAL


def retention_ms(settings: Mapping[str, str]) -> int:
    """Return the age at which a topic with these settings deletes records, or -1 for never."""
    return rolling.log_config(config_of(settings)).retention_ms


def retention_bytes(settings: Mapping[str, str]) -> int:
    """Return the size beyond which a topic with these settings deletes records, or -1 for none."""
    return rolling.log_config(config_of(settings)).retention_bytes


def lifted_text(topic: str, key: str, value: str, effect: str) -> str:
    """Return the message for a lifted retention, with the command that sets it back."""
    back = hint("quorate topic alter", topic, options=f"--config {key}={value}")
    purpose = "to set it back, which deletes those records"
    return f"topic {topic}: {key} is -1, because {value} {effect}; {purpose}: {back}"


class FirstSegment:
    """Applies the brokers' rules to the batches of a copy, to find its first log segment."""

    def __init__(self, config: TopicConfig, now_ms: int, start: int) -> None:
        self.limits = rolling.log_config(config)
        # An empty batch covers the offsets before `start`.
        self.size = self.log_size = HEADER_BYTES if start else 0
        self.end = start
        self.has_gaps = self.has_old_gaps = self.has_records = self.is_full = False
        self._now_ms = now_ms
        self._first_ms = self._latest_ms = -1
        # That batch has no timestamp, so the segment ages from its arrival. Only uploads come soon.
        is_aging = not start or config.remote_storage_enable
        self._idle_roll_ms = rolling.idle_roll_ms(config) if is_aging else -1

    def _is_expired(self, time_ms: int) -> bool:
        is_old = time_ms >= 0 and retention.is_expired(self.limits, time_ms, self._now_ms)
        return is_old and not self.limits.by_arrival

    @property
    def expires(self) -> bool:
        """Whether `retention.ms` deletes the segment, if no further batch enters it."""
        return self._is_expired(self._latest_ms)

    @property
    def begins_expired(self) -> bool:
        """Whether `retention.ms` would delete the first batch, if the segment ended after it."""
        return self._is_expired(self._first_ms)

    @property
    def is_decided(self) -> bool:
        """Whether further batches would not change `expires`."""
        return self.is_full or (self._latest_ms >= 0 and not self.expires)

    @property
    def rolls_when_idle(self) -> bool:
        """Whether a broker may roll the segment between any two writes, by the wall clock."""
        return self._first_ms >= 0 and 0 <= self._idle_roll_ms < self._now_ms - self._first_ms

    def rolls(self, size: int, time_ms: int) -> bool:
        """Return whether a batch of this size and time would begin the next segment."""
        is_full = rolling.is_full(self.limits, self.size + size, self._first_ms, time_ms)
        return self.has_records and is_full

    def add(self, size: int, time_ms: int, end: int) -> None:
        """Append a batch that ends before the offset `end` to the log."""
        self.is_full = self.is_full or self.rolls(size, time_ms)
        self.log_size, self.end = self.log_size + size, end
        if not self.is_full:
            self.size += size
            self.has_records |= size > HEADER_BYTES
            self._first_ms = time_ms if self._first_ms < 0 else self._first_ms
            self._latest_ms = max(self._latest_ms, time_ms)

    def add_batches(self, batches: bytes, end: int) -> None:
        """Add the batches up to `end`, and the empty ones with which a broker fills their gaps."""
        for header, _ in split_batches(batches):
            self._fill_gap(header.base_offset)
            self.add(header.size, header.max_timestamp, header.next_offset)
        self._fill_gap(end)

    def _fill_gap(self, end: int) -> None:
        if self.end < end:
            self.has_gaps = True
            self.has_old_gaps |= not self.is_decided
            self.add(HEADER_BYTES, -1, end)
