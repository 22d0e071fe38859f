"""Counters of produced and consumed data of one partition on this broker."""

from __future__ import annotations


class ReplicaTraffic:
    """Plain counters: a few additions per batch appended and per read, none per record."""

    __slots__ = ("batches_in", "bytes_in", "bytes_out", "messages_in", "reads")

    def __init__(self) -> None:
        self.batches_in = self.messages_in = self.bytes_in = 0
        """Appended here, committed or not; duplicates do not count."""
        self.reads = self.bytes_out = 0
        """Consumer reads that returned records, and their bytes."""

    def came(self, messages: int, size: int) -> None:
        """A batch of `messages` records and `size` bytes was appended."""
        self.batches_in += 1
        self.messages_in += messages
        self.bytes_in += size

    def went(self, size: int) -> None:
        """`size` bytes of batches were read."""
        self.reads += size > 0
        self.bytes_out += size

    def take_back(self, size: int) -> None:
        """A read of `size` bytes is going to be repeated."""
        self.reads -= size > 0
        self.bytes_out -= size

    def add(self, other: ReplicaTraffic) -> None:
        """Add the counters of `other`."""
        self.batches_in += other.batches_in
        self.messages_in += other.messages_in
        self.bytes_in += other.bytes_in
        self.reads += other.reads
        self.bytes_out += other.bytes_out
