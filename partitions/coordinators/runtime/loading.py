"""Loads a partition of an internal topic into a new coordinator's memory, in time slices.

A new leader reads from the log's start to the end that the log had when the leadership was
confirmed; only its own coordinator writes after that. Everything below this end is committed,
except perhaps the markers with which the replica aborts transactions after a rewind. The loader
waits for their commit.

Most records of such a log are overridden by later ones. So the loader first keeps the last value of
each key as bytes, and then decodes only these values. A value that cannot be decoded is an error
only if it is the last one of its key.
"""

from __future__ import annotations

from collections.abc import Callable, ItemsView, Iterator
from itertools import groupby
from typing import TypeVar

from partitions.coordinators.runtime.open_changes import OpenChanges
from partitions.coordinators.runtime.state import BadRecord, RecordCodec, StateChange
from partitions.errors import KafkaError
from partitions.records import (
    BatchHeader,
    ControlType,
    iter_records,
    last_values,
    parse_end_txn_marker,
    split_batches,
)
from partitions.replicas.interface import Replica
from raftlog.errors import ReadFailed, WouldBlock
from raftlog.time_slices import slices

SLICE_BYTES = 64 * 1024
"""The loader reads this many bytes per time slice: about a thousand records, in a millisecond or
two."""
SLICE_KEYS = 500
"""The loader decodes this many values per time slice, which takes a millisecond or two."""

T = TypeVar("T")
Batches = list[tuple[BatchHeader, memoryview]]


class LatestValues:
    """This collects the last value of every key in a log, without decoding the values. It keeps the
    records of open transactions apart."""

    def __init__(self, schema: RecordCodec) -> None:
        self._schema = schema
        self._values: dict[bytes, bytes | None] = {}
        self._open = OpenChanges(self._put, lambda change: 0)

    def _put(self, change: StateChange) -> None:
        self._values[change.key] = change.value

    def put(self, batches: Batches, start: int) -> None:
        """Add the records of the log's next batches, from offset `start` on. Raise KafkaError or
        BadRecord if they are malformed."""
        for special, some in groupby(batches, key=_is_special):
            if special:
                for header, batch in some:
                    self._put_special(header, batch, start)
                continue
            fresh = self._read(list(some), start)
            if self._open:
                for key, value in fresh.items():
                    self._open.apply(StateChange(key, value))
            else:
                self._values.update(fresh)

    def _put_special(self, header: BatchHeader, batch: memoryview, start: int) -> None:
        if not header.control:
            for key, value in self._read([(header, batch)], start).items():
                self._open.add(header.producer_id, StateChange(key, value))
        elif (marker := parse_end_txn_marker(batch)) is not None:
            self._open.end(header.producer_id, marker.type is ControlType.COMMIT)

    def _read(self, batches: Batches, start: int) -> dict[bytes, bytes | None]:
        """Return the last value of every key in these batches, ignoring records before offset
        `start`."""
        fresh: dict[bytes | None, bytes | None] = {}
        for header, batch in batches:
            last_values(batch, header, fresh)
        known, is_as_written = self._values, self._schema.is_as_written
        strange = [k for k in fresh if k not in known and not (k and is_as_written(k))]
        if strange or batches[0][0].base_offset < start:
            return self._read_singly(batches, start)
        return fresh  # type: ignore[return-value]

    def _read_singly(self, batches: Batches, start: int) -> dict[bytes, bytes | None]:
        """Return the last value of every key, decoding the keys one by one.

        This slow path skips records before `start`, and normalizes keys that are not in the form
        written here, since different bytes may encode the same key.
        """
        found = {}
        for _, batch in batches:
            for record in iter_records(batch):
                change = self._schema.decode(record.key, None)
                if change is not None and record.offset >= start:
                    found[self._schema.encode_key(change.key)] = record.value
        return found

    def items(self) -> ItemsView[bytes, bytes | None]:
        """Return each encoded key with its last encoded value, which is None if the key was
        deleted."""
        return self._values.items()

    def open_items(self) -> Iterator[tuple[int, StateChange]]:
        """Return the encoded changes of transactions that are still open, each with its producer
        id."""
        return self._open.items()


class Loader:
    """This loads one partition of an internal topic, and then calls `done` or `failed`, unless it
    is cancelled."""

    def __init__(
        self,
        replica: Replica,
        later: Callable[[Callable[[], None]], None],
        schema: RecordCodec,
        state: OpenChanges,
        then: Iterator[None],
        done: Callable[[], None],
        failed: Callable[[str], None],
        seen: Callable[[Batches], None] = lambda batches: None,
    ) -> None:
        """`later` schedules a time slice (`raftlog.time_slices`). `then` is further work in slices,
        which runs after all records are loaded. `failed` gets the reason if the log cannot be read.
        `seen` gets all batches as they are read."""
        self._replica = replica
        self._later = later
        self._schema = schema
        self._state = state
        self._then = then
        self._done = done
        self._failed = failed
        self._offset = replica.log_start_offset
        self._end = replica.end_offset
        self._seen = seen
        self._cancelled = False
        self._latest = LatestValues(schema)
        self._slices = self._work()

    def start(self) -> None:
        """Schedule the first slice."""
        self._later(self._step)

    def cancel(self) -> None:
        """Stop loading. Neither `done` nor `failed` is called afterwards."""
        self._cancelled = True
        self._latest = LatestValues(self._schema)

    def _step(self, error: ReadFailed | None = None) -> None:
        """Do one slice of the load, and schedule the next. A read from the disk that fails is
        retried, while clients get COORDINATOR_LOAD_IN_PROGRESS."""
        if self._cancelled:
            return
        if self._replica.high_watermark < self._end:
            self._replica.watch(self.start)
            return
        try:
            ended = self._read() if self._offset < self._end else next(self._slices, True)
        except WouldBlock as blocked:
            blocked.wait(self._step, urgent=True)
            return
        except (KafkaError, BadRecord) as damage:
            self._failed(str(damage))
            return
        if ended:
            self._done()
        else:
            self._later(self._step)

    def _work(self) -> Iterator[bool]:
        """Decode and apply the collected values after the whole log is read, yielding False after
        every slice."""
        latest, self._latest = self._latest, LatestValues(self._schema)
        for some in slices(latest.items(), SLICE_KEYS):
            for key, value in some:
                if value is not None and (change := self._schema.decode(key, value)) is not None:
                    self._state.apply(change)
            yield False
        for changes in slices(latest.open_items(), SLICE_KEYS):
            for producer_id, (key, value) in changes:
                if (change := self._schema.decode(key, value)) is not None:
                    self._state.add(producer_id, change)
            yield False
        for _ in self._then:
            yield False

    def _read(self) -> bool:
        with self._replica.nowait():
            data = self._replica.read(self._offset, SLICE_BYTES, at_least_one=True)
        batches = split_batches(data)
        if not batches:
            raise BadRecord(f"there is nothing to read at offset {self._offset}")
        self._latest.put(batches, self._offset)
        self._seen(batches)
        self._offset = batches[-1][0].next_offset
        return False


def _is_special(batch: tuple[BatchHeader, memoryview]) -> bool:
    """Return whether the batch is transactional or a control batch."""
    return batch[0].transactional or batch[0].control
