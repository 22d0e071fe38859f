"""Lets a read begin at a partition's new log start, if records were deleted just as it began."""

from __future__ import annotations

from typing import TYPE_CHECKING

from cli.records.ranges import listed_offsets, partition_of
from cli.terminal.output import note
from metadata.input.partition_names import some_of
from partitions.client.offsets import EARLIEST
from partitions.tools.admin.topic_partitions import TopicAndPartition
from partitions.tools.target import Target

if TYPE_CHECKING:
    from confluent_kafka import Consumer, Message


class LogStartFollower:
    """Reassigns the partitions whose first offsets were deleted between their lookup and the fetch.

    OFFSET_BEGINNING would not do: librdkafka takes it from its last fetch, which is the one that
    asked for the high watermarks, and retention may have deleted records since.

    Only a log start that has moved by the time of the assignment is followed. A later deletion has
    overtaken a slow reader, which the exit code must tell. The time at which an error is polled
    cannot separate the two, because errors queue up behind the records of other partitions.
    """

    def __init__(self, client: Consumer, starts: dict[TopicAndPartition, int], target: Target):
        """Call this right after assigning `starts`: a later lookup would wait behind fetches."""
        self._client = client
        self._target = target
        log_starts = listed_offsets(client, list(starts), EARLIEST, target) if starts else {}
        self._movable = {
            partition: start
            for partition, start in starts.items()
            if partition not in log_starts or log_starts[partition] > start
        }
        """The assigned offsets that may have been deleted, until their partitions' first record."""

    def follow(self, events: list[Message], ends: dict[TopicAndPartition, int]) -> list[Message]:
        """Move partitions to their new log start, and return `events` without the cured errors.

        A partition that has nothing left to read is removed from `ends`, which bounds its retries.
        """
        if not self._movable:
            return events
        for event in events:
            error = event.error()
            if error is None or error.code() == error._PARTITION_EOF:
                self._movable.pop(partition_of(event), None)
        out_of_range = self._movable.keys() & map(partition_of, filter(_is_out_of_range, events))
        if not out_of_range:
            return events
        log_starts = listed_offsets(self._client, list(out_of_range), EARLIEST, self._target)
        moved = {
            partition: log_starts[partition]
            for partition in out_of_range
            if log_starts.get(partition, -1) > self._movable[partition]
        }
        if moved:
            self._move(moved, ends)
        return [event for event in events if partition_of(event) not in moved]

    def _move(
        self, starts: dict[TopicAndPartition, int], ends: dict[TopicAndPartition, int]
    ) -> None:
        from confluent_kafka import TopicPartition

        names = some_of(f"{topic}-{partition}" for topic, partition in starts)
        note(f"quorate: records were deleted before they could be read, at the start of {names}")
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


def _is_out_of_range(event: Message) -> bool:
    error = event.error()
    return error is not None and error.code() == error._AUTO_OFFSET_RESET
