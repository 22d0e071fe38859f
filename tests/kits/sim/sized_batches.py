"""Batches of an exact size."""

from partitions.protocol.records import Record, build_batch

KIB, MIB = 1024, 1024 * 1024


def sized(size, key, time_ms, random):
    """A batch of exactly `size` bytes. The key's length makes up for longer lengths."""
    value = random.randbytes(size - 90)
    for length in range(4, 30):
        record = Record(key=key.ljust(length), value=value, timestamp=time_ms)
        if len(data := build_batch([record], base_timestamp=time_ms)) == size:
            return bytes(data), record
    return sized(size + 1, key, time_ms, random)  # No batch of one record has this size.
