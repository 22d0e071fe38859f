"""Tells the user that an open transaction has cut a read short.

A reader of committed records stops at the last stable offset, the first record of the oldest open
transaction. That hides all later records, also acknowledged ones of other producers. So a read that
ends below the high watermark with which it began gets a warning.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Mapping
from typing import Final, TypeVar

from partitions.tools.admin.topic_partitions import TopicAndPartition

PATIENCE_S: Final = 1.0
"""A read waits this long for open transactions to end, so that short ones cause no warning."""
_PAUSE_S: Final = 0.1
_NAMED_MAX: Final = 10

Partition = TypeVar("Partition")


def await_stable_offsets(
    ends: dict[Partition, int],
    high_watermarks: Mapping[Partition, int],
    ask_again: Callable[[list[Partition]], Mapping[Partition, int]],
) -> list[Partition]:
    """Wait a moment for the last stable offsets in `ends` to reach the high watermarks.

    Update `ends` with the results of `ask_again`, and return the partitions that are still behind.
    The first request is sent at once: a high watermark that was asked for a little later than the
    last stable offset may be ahead without any transaction.
    """

    def behind() -> list[Partition]:
        return [partition for partition, end in ends.items() if end < high_watermarks[partition]]

    deadline = time.monotonic() + PATIENCE_S
    while behind():
        ends.update(ask_again(behind()))
        if not behind() or time.monotonic() > deadline:
            break
        time.sleep(_PAUSE_S)
    return behind()


def cut_short_warning(ends: Mapping[TopicAndPartition, int]) -> str:
    """Return the warning for partitions that were only read up to these last stable offsets."""
    names = [
        f"{topic} partition {partition} from offset {end}"
        for (topic, partition), end in sorted(ends.items())[:_NAMED_MAX]
    ]
    if len(ends) > _NAMED_MAX:
        names.append(f"and {len(ends) - _NAMED_MAX} more")
    return (
        "the result may be incomplete, because an open transaction hides all records of "
        f"{', '.join(names)}; `quorate txn list --state Ongoing` shows open transactions, and "
        "`quorate txn list --hanging` those that no coordinator will end"
    )
