"""Fetches ranges of offsets, as Arrow columns of undecoded records."""

from collections.abc import Callable, Iterator
from itertools import chain, compress
from typing import Any, Final, NamedTuple

import numpy as np
import pyarrow as pa
from numpy.typing import NDArray

from partitions.clients.kafka import TopicPartition
from partitions.clients.kafka.reader import LostOffsets
from partitions.clients.tools.errors import Failed
from partitions.clients.tools.reading.records import reading
from partitions.clients.tools.reading.settings import read_settings
from partitions.clients.tools.target import Target
from partitions.protocol.records.unpacking import ALL_FIELDS, NeededFields, PartitionRecords

BATCH_RECORDS: Final = 16_384
BATCH_BYTES: Final = 8 << 20


class RecordColumns(NamedTuple):
    """A batch of undecoded records, stored by column. Each partition's records are in offset
    order."""

    partitions: NDArray[np.int32]
    offsets: NDArray[np.int64]
    timestamps: NDArray[np.int64]
    keys: pa.BinaryArray
    values: pa.BinaryArray
    headers: list[Any]

    def where(self, wanted: NDArray[np.bool_]) -> RecordColumns:
        if wanted.all():
            return self
        return RecordColumns(
            self.partitions[wanted],
            self.offsets[wanted],
            self.timestamps[wanted],
            self.keys.filter(wanted),
            self.values.filter(wanted),
            list(compress(self.headers, wanted)),
        )


class DeletedRange(NamedTuple):
    """Reports that a partition's records from `offset` on were deleted before they could be read
    into a table."""

    partition: int
    offset: int
    cause: str


def fetch(
    target: Target,
    topic: str,
    ranges: dict[int, range],
    on_poll: Callable[[int], None],
    needed: NeededFields = ALL_FIELDS,
) -> Iterator[RecordColumns | LostOffsets]:
    """Yield batches of the committed records in each partition's range, and the deleted offsets.

    `on_poll` is called often with the number of new records, and may raise to stop the fetch.
    """
    if not any(ranges.values()):
        return
    wanted = {TopicPartition(topic, number): offsets for number, offsets in ranges.items()}
    settings = read_settings(target.without("isolation.level"), ends=True)
    with reading(target, settings) as reader:
        reader.on_step = lambda: on_poll(0)
        steps: list[PartitionRecords] = []
        count = size = 0
        for found in reader.read(wanted, needed):
            if isinstance(found, PartitionRecords):
                on_poll(len(found))
                steps.append(found)
                count, size = count + len(found), size + found.size
                if count < BATCH_RECORDS and size < BATCH_BYTES:
                    continue
            if steps:
                columns, steps, count, size = _columns(steps), [], 0, 0
                yield columns
            if isinstance(found, LostOffsets):
                if not found.is_deleted:
                    where = f"{topic} partition {found.partition.partition}"
                    raise Failed(f"{where} now ends before offset {found.position}")
                yield found
        if steps:
            yield _columns(steps)


def _columns(steps: list[PartitionRecords]) -> RecordColumns:
    partitions = np.array([each.partition for each in steps], np.int32)
    return RecordColumns(
        partitions.repeat([len(each) for each in steps]),
        np.fromiter(chain.from_iterable(each.offsets for each in steps), np.int64),
        np.fromiter(chain.from_iterable(each.timestamps for each in steps), np.int64),
        pa.array(list(chain.from_iterable(each.keys for each in steps)), pa.binary()),
        pa.array(list(chain.from_iterable(each.values for each in steps)), pa.binary()),
        list(chain.from_iterable(each.headers for each in steps)),
    )
