"""Counts the data that is produced to and consumed from one partition on this broker."""


class ReplicaTraffic:
    """The traffic counters of one replica. They cost a few additions for each batch and each read,
    and none for each record."""

    __slots__ = ("batches_in", "bytes_in", "bytes_out", "messages_in", "reads")

    def __init__(self) -> None:
        self.batches_in = self.messages_in = self.bytes_in = 0
        """What producers have appended here, committed or not, without duplicates."""
        self.reads = self.bytes_out = 0
        """Consumers' reads that returned records, and their bytes."""

    def came(self, messages: int, size: int) -> None:
        """Count an appended batch of `messages` records and `size` bytes."""
        self.batches_in += 1
        self.messages_in += messages
        self.bytes_in += size

    def went(self, size: int) -> None:
        """Count a read that has returned `size` bytes of batches."""
        self.reads += size > 0
        self.bytes_out += size

    def take_back(self, size: int) -> None:
        """Undo the count of a read of `size` bytes, because the read is going to be repeated."""
        self.reads -= size > 0
        self.bytes_out -= size

    def add(self, other: ReplicaTraffic) -> None:
        """Add the counters of `other`."""
        self.batches_in += other.batches_in
        self.messages_in += other.messages_in
        self.bytes_in += other.bytes_in
        self.reads += other.reads
        self.bytes_out += other.bytes_out
