"""Defines a consumer group's lag once, for the commands, the console and the metrics.

The lag in a partition is its high watermark minus the group's committed offset. A consumer that is
stuck at the first record never commits, so where there is no commit, all records count. That holds
in every partition of the group's topics: those in which it has committed, and those that its
members read. A group whose consumers assign partitions themselves may want only some of them, so it
has a lag only where it has committed.
"""

from collections.abc import Callable, Collection, Iterable, Iterator


def uncommitted(
    committed: Collection[tuple[str, int]],
    read: Iterable[str],
    partition_count: Callable[[str], int],
    *,
    is_simple: bool,
) -> Iterator[tuple[str, int]]:
    """Yield the partitions that count for a consumer group's lag although it has not committed
    there.

    `read` are the topics that the group's members read. A simple group (Kafka's term for one that
    has never had members) yields nothing.
    """
    if is_simple:
        return
    for topic in sorted({*read, *[topic for topic, _ in committed]}):
        for number in range(partition_count(topic)):
            if (topic, number) not in committed:
                yield topic, number


def lag(committed: int | None, start: int | None, end: int | None) -> int | None:
    """Return a consumer group's lag in one partition, or None if a needed offset is unknown.

    Without a committed offset, the lag counts from the log's `start`. It is never negative,
    although `end` may be below the committed offset after a topic was created again.
    """
    position = start if committed is None else committed
    return None if position is None or end is None else max(0, end - position)
