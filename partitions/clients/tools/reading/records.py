"""Reads and decodes records on blocking sockets.

Each request runs in a thread, and all else in the caller's. While the caller works on a response,
at most one more is fetched from each broker. Batches are decompressed only as they are needed.
"""

import time
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import replace
from functools import partial
from queue import Empty, SimpleQueue
from typing import TYPE_CHECKING, Final

from metadata.input.partition_names import some_of
from partitions.clients.copy.findings import CopyFinding, CopyOutcome, FindingKind, finding
from partitions.clients.kafka import Client, ClientError, TopicPartition
from partitions.clients.kafka.quota_pauses import QuotaPauses
from partitions.clients.kafka.ranges import ANY_TIME, ENDLESS, TimeRange
from partitions.clients.kafka.reader import (
    FetchedOffsets,
    LostOffsets,
    RangeReader,
    RequestOutcome,
    UnreadablePartition,
)
from partitions.clients.tools.admin.connecting import (
    complete,
    connected,
    failure,
    greet,
    long_running,
    told,
)
from partitions.clients.tools.errors import Failed, TimedOut
from partitions.clients.tools.notices import SILENT_S, note
from partitions.clients.tools.outcomes import failure_of
from partitions.clients.tools.reading.settings import BATCH_BYTES_SETTING, ReadSettings
from partitions.clients.tools.target import Target
from partitions.clients.tools.threads import started
from partitions.protocol.errors import ErrorCode, KafkaError
from partitions.protocol.records.unpacking import NeededFields, PartitionRecords, unpacked

if TYPE_CHECKING:
    from concurrent.futures import Future

STEP_S: Final = 0.1
_OLD_FORMATS: Final = "`quorate consume --group NAME` reads what is older than Kafka 0.11"
_ADVICE: Final = {
    ErrorCode.UNSUPPORTED_FOR_MESSAGE_FORMAT: _OLD_FORMATS,
    ErrorCode.UNSUPPORTED_VERSION: _OLD_FORMATS,
    ErrorCode.MESSAGE_TOO_LARGE: f"raise the client setting {BATCH_BYTES_SETTING}",
}


@contextmanager
def reading(target: Target, settings: ReadSettings) -> Iterator[RecordReader]:
    """Connect to the cluster for the body of a `with` statement. Raises Failed."""
    target = replace(long_running(target), response_bytes_max=settings.batch_bytes_max)
    with connected(target) as client:
        try:
            complete(greet(client))
        except ClientError as error:
            raise _failure(error) from error
        yield RecordReader(client, settings)


class RecordReader:
    """Reads ranges of offsets from one cluster."""

    def __init__(self, client: Client, settings: ReadSettings) -> None:
        self.client = client
        self.settings = settings
        self.on_step: Callable[[], object] = lambda: None
        """This is called several times a second while a read waits, and may raise to stop it."""
        self.on_cluster_lost: Callable[[], object] = lambda: None
        self._pauses = QuotaPauses()
        self._has_told_of_quota = False

    def read(
        self,
        ranges: Mapping[TopicPartition, range],
        needed: NeededFields,
        times: TimeRange = ANY_TIME,
        idle_s: float | None = None,
    ) -> Iterator[PartitionRecords | LostOffsets]:
        """Yield the records in `ranges` and `times`, and the offsets that the logs lack.

        A read stops if no position has moved for `idle_s`. One with an end fails then, or after the
        client's timeout. Neither counts the caller's own time or a quota's pauses, or ends while
        records are arriving.
        """
        if times.is_bounded:
            needed = needed._replace(timestamps=True)
        try:
            for found in self._fetch(ranges, idle_s):
                if isinstance(found, LostOffsets):
                    yield found
                else:
                    yield from self._unpack(found, needed, times.timestamps)
        except UnreadablePartition as unreadable:
            raise _failure(unreadable.error, _reading(unreadable.partition)) from unreadable

    def _fetch(
        self, ranges: Mapping[TopicPartition, range], idle_s: float | None
    ) -> Iterator[FetchedOffsets | LostOffsets]:
        reader = RangeReader(self.client, ranges, self.settings.fetch, self._pauses)
        ends = any(offsets.stop < ENDLESS for offsets in ranges.values())
        outcomes: SimpleQueue[Future[RequestOutcome]] = SimpleQueue()

        def send() -> None:
            for request in reader.requests():
                started(partial(complete, request)).add_done_callback(outcomes.put)

        heard_s, has_told = self._unpaused_s(), False
        send()
        while not reader.is_done:
            try:
                found = reader.take(outcomes.get(timeout=STEP_S).result())
            except Empty:
                found = []
            send()
            yield from found
            self.on_step()
            if found:
                self._pauses.renew()
                heard_s, has_told = self._unpaused_s(), False
            if found or not outcomes.empty() or self.client.is_receiving_records:
                continue
            self._tell_of_quota()
            silent_s = self._unpaused_s() - heard_s
            is_lost = any(error.causes for error in reader.errors.values())
            if is_lost:
                self.on_cluster_lost()
            if idle_s is not None and silent_s > idle_s and reader.has_outcome:
                if ends:
                    raise failure_of([stalled(idle_s, _behind(reader))])
                return
            if ends and silent_s > self.client.timeout_s:
                silence = stalled(self.client.timeout_s, _behind(reader))
                raise TimedOut(str(silence), "see `quorate cluster status`")
            is_stuck = ends or (bool(reader.errors) and silent_s > self.client.timeout_s)
            if is_stuck and silent_s > SILENT_S and not (has_told or is_lost):
                has_told = True
                note(f"quorate: waiting for the records of {_behind(reader)}")

    def _unpaused_s(self) -> float:
        """Return the time on a clock that stands still during the pauses of a quota."""
        return time.monotonic() - self._pauses.passed_s(self.client.network.now_s())

    def _tell_of_quota(self) -> None:
        left_s = self._pauses.left_s(self.client.network.now_s())
        if left_s > SILENT_S and not self._has_told_of_quota:
            self._has_told_of_quota = True
            note(f"quorate: a quota slows this read down; it goes on in {left_s:.0f} s")

    def _unpack(
        self, found: FetchedOffsets, needed: NeededFields, times: range
    ) -> Iterator[PartitionRecords]:
        _, bytes_max, checks_crcs = self.settings
        steps = unpacked(*found.partition, found.batches, needed, bytes_max, checks_crcs)
        try:
            for records in steps:
                yield records.within(found.offsets, times)
                self.on_step()
        except KafkaError as error:
            unreadable = ClientError.of(error.code, error.message)
            raise UnreadablePartition(found.partition, unreadable) from None


def note_later_start(partitions: Iterable[TopicPartition]) -> None:
    """Tell the user that the first records of a read were deleted just as it began."""
    names = some_of(f"{topic}-{number}" for topic, number in partitions)
    note(f"quorate: records were deleted before they could be read, at the start of {names}")


def _reading(partition: TopicPartition) -> str:
    return f"reading {partition.topic} partition {partition.partition}"


def stalled(seconds: float, where: str) -> CopyFinding:
    """Return the finding of a read that has given up before the end of the partitions `where`."""
    return finding(
        CopyOutcome.READ_STALLED, FindingKind.READ_STALLED, seconds=f"{seconds:g}", where=where
    )


def _behind(reader: RangeReader) -> str:
    """Name the partitions that a read waits for, with the cause if one is known."""
    partitions = sorted(reader.errors or reader.unread)
    names = some_of(f"{topic} partition {number}" for topic, number in partitions)
    return f"{names}: {told(reader.errors[partitions[0]])}" if reader.errors else names


def _failure(error: ClientError, doing: str = "") -> Failed:
    failed = failure(error, doing)
    return Failed(failed.reason, _ADVICE[error.code]) if error.code in _ADVICE else failed
