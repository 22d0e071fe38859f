"""Lets a read begin at a partition's new log start, if records were deleted just as it began."""

from __future__ import annotations

from typing import TYPE_CHECKING

from cli.records.ranges import listed_offsets, named, partition_of
from cli.terminal.output import note
from partitions.client.offsets import EARLIEST
from partitions.tools.admin.topic_partitions import TopicAndPartition
from partitions.tools.target import Target

if TYPE_CHECKING:
    from confluent_kafka import Consumer, Message


class LogStartFollower:
    """Reassigns the partitions whose first offsets were deleted between their lookup and the fetch.

    OFFSET_BEGINNING would not do: librdkafka takes it from its last fetch, which is the one that
    asked for the high watermarks, and retention may have deleted records since.

    Only a log start that has moved by the time of the first events is followed. A later deletion
    has overtaken a slow reader, which the exit code must tell. The time at which an error is polled
    cannot separate the two, because errors queue up behind the records of other partitions.
    """

    def __init__(self, client: Consumer, starts: dict[TopicAndPartition, int], target: Target):
        self._client = client
        self._target = target
        self._movable = dict(starts)
        """The assigned offsets of the partitions that may still move."""
        self._has_begun = False

    def follow(self, events: list[Message], ends: dict[TopicAndPartition, int]) -> list[Message]:
        """Move partitions to their new log start, and return `events` without the cured errors.

        A partition that has nothing left to read is removed from `ends`, which bounds its retries.
        """
        if not events or not self._movable:
            return events
        out_of_range = set()
        for event in events:
            error = event.error()
            if error is None or error.code() == error._PARTITION_EOF:
                self._movable.pop(partition_of(event), None)
            elif error.code() == error._AUTO_OFFSET_RESET:
                out_of_range.add(partition_of(event))
        asked = [each for each in self._movable if each in out_of_range or not self._has_begun]
        self._has_begun = True
        if not asked:
            return events
        log_starts = listed_offsets(self._client, asked, EARLIEST, self._target)
        moved = {}
        for partition in log_starts.keys() & self._movable.keys():
            if log_starts[partition] <= self._movable[partition]:
                del self._movable[partition]
            elif partition in out_of_range:
                moved[partition] = log_starts[partition]
        if moved:
            self._move(moved, ends)
        return [event for event in events if partition_of(event) not in moved]

    def _move(
        self, starts: dict[TopicAndPartition, int], ends: dict[TopicAndPartition, int]
    ) -> None:
        from confluent_kafka import TopicPartition

        note(
            "quorate: records were deleted before they could be read, at the start of "
            + named(starts, with_topics=True)
        )
        self._movable.update(starts)
        remaining = []
        for partition, start in starts.items():
            if start < ends[partition]:
                remaining.append(TopicPartition(*partition, start))
            else:
                del ends[partition], self._movable[partition]
        if remaining:
            self._client.incremental_unassign(remaining)
            self._client.incremental_assign(remaining)
