"""Makes a share partition, and fetches from it."""

from typing import Any

from partitions.broker.coordinators.groups.share.share_partition import (
    DurableState,
    ShareLimits,
    SharePartition,
    ShareRead,
)


def new(start: int = 0, **limits: Any) -> SharePartition:
    return SharePartition(DurableState(start), ShareLimits(**limits))


def fetch(
    partition: SharePartition, member: str = "a", records: int = 500, size: int = 10
) -> list[tuple[int, int, int]]:
    """Read three batches of `size` records, and acquire some for the member."""
    offset = partition.next_offset()
    if offset is None:
        return []
    base = offset - offset % size
    batches = [(base + n * size, base + n * size + size - 1) for n in range(3)]
    read = ShareRead(offset, base + 3 * size, batches)
    return list(partition.acquire(member, 0, read, records))
