"""Loads a partition of an internal topic into a new coordinator's memory, in short steps so that
the event loop is not blocked.

A new leader reads from the log's start to the end that the log had when the leadership was
confirmed; only its own coordinator writes after that. Everything below this end is committed, with
one exception: after a forced recovery or a restore has truncated the log, the replica appends abort
markers for the open transactions. The loader waits until those are committed.

Most records of such a log are overridden by later ones. So the loader first keeps the last value of
each key as bytes, and then decodes only these values. A value that cannot be decoded is an error
only if it is the last one of its key.
"""

from collections.abc import Callable, ItemsView, Iterator
from functools import partial
from itertools import groupby
from operator import call

from partitions.broker.coordinators.runtime.open_changes import OpenChanges
from partitions.broker.coordinators.runtime.state import BadRecord, RecordCodec, StateChange
from partitions.broker.replicas.interface import Replica
from partitions.protocol.errors import KafkaError
from partitions.protocol.records import (
    BatchHeader,
    ControlType,
    iter_records,
    last_values,
    parse_end_txn_marker,
    split_batches,
)
from partitions.protocol.records.header import CONTROL, TRANSACTIONAL
from raftlog.errors import ReadFailed, WouldBlock
from raftlog.time_slices import slices

SLICE_BYTES = 64 * 1024
"""The loader reads this many bytes of the log before it lets other work run on the event loop. That
is about a thousand records, and takes a millisecond or two."""
SLICE_KEYS = 500
"""The loader decodes this many record values before it lets other work run on the event loop. That
takes a millisecond or two."""

Batches = list[tuple[BatchHeader, memoryview]]


class LatestValues:
    """The last value of every key in a log, undecoded. Open transactions are kept apart."""

    def __init__(self, schema: RecordCodec) -> None:
        self._schema = schema
        self._values: dict[bytes, bytes | None] = {}
        self._open = OpenChanges(self._put, lambda change: 0)

    def _put(self, change: StateChange) -> None:
        self._values[change.key] = change.value

    def put(self, batches: Batches, start: int) -> list[bytes]:
        """Add the records of the log's next batches, from offset `start` on.

        Return the keys of those outside transactions. Raise KafkaError or BadRecord if they are
        malformed.
        """
        keys: list[bytes] = []
        for special, some in groupby(batches, key=_is_special):
            if special:
                for header, batch in some:
                    self._put_special(header, batch, start)
                continue
            fresh = self._read(list(some), start)
            keys.extend(fresh)
            if self._open:
                for key, value in fresh.items():
                    self._open.apply(StateChange(key, value))
            else:
                self._values.update(fresh)
        return keys

    def _put_special(self, header: BatchHeader, batch: memoryview, start: int) -> None:
        if not header.control:
            for key, value in self._read([(header, batch)], start).items():
                self._open.add(header.producer_id, StateChange(key, value))
        elif self._open.has_transaction(header.producer_id):
            marker = parse_end_txn_marker(batch)
            if marker is not None:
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
        """Return the last value of every key in these batches, decoding the keys one by one.

        This is the slow path of `_read`. It skips records before offset `start`, and re-encodes
        each key in its canonical form, since different bytes may encode the same key.
        """
        found: dict[bytes, bytes | None] = {}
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
        """Return the records, still encoded, that were written by transactions without a commit or
        abort marker so far. Each comes with its producer id."""
        return self._open.items()


class Loader:
    """Reads a partition into a new coordinator, then calls `done` or `failed` unless cancelled."""

    def __init__(
        self,
        replica: Replica,
        later: Callable[[Callable[[], None]], None],
        schema: RecordCodec,
        state: OpenChanges,
        then: Iterator[None],
        done: Callable[[], None],
        failed: Callable[[str], None],
        seen: Callable[[Batches, list[bytes]], None] = lambda batches, keys: None,
        run: Callable[..., None] = call,
    ) -> None:
        """Prepare to load the log of `replica` into `state`, in short steps.

        - `later` schedules the next step on the event loop (`raftlog.time_slices`).
        - `then` is a generator with the coordinator's own startup work, which is run step by step
          after all records are loaded.
        - `failed` is called with the reason if the log cannot be read.
        - `seen` is called with all batches as they are read, from the first one again if a
          compaction overtakes the loader. It also gets their keys outside transactions.
        - `run` calls a function with its arguments, at the end of a wait (`CoordinatorGuard.run`).
        """
        self._replica = replica
        self._run = run
        self._later = later
        self._schema = schema
        self._state = state
        self._then = then
        self._done = done
        self._failed = failed
        self._offset = replica.log_start_offset
        self._end = replica.end_offset
        self._compacted_end = replica.compacted_end_offset
        self._seen = seen
        self._cancelled = False
        self._latest = LatestValues(schema)
        self._slices = self._work()

    def start(self) -> None:
        """Start loading the coordinator's log, by scheduling the first read on the event loop."""
        self._later(self._step)

    def cancel(self) -> None:
        """Stop loading the coordinator's log. Neither of the callbacks that were passed to the
        constructor, `done` and `failed`, is called afterwards."""
        self._cancelled = True
        self._latest = LatestValues(self._schema)

    def _step(self, error: ReadFailed | None = None) -> None:
        """Read or decode the next small part of the log, and schedule the following step. If a
        read from the disk fails, it is retried, and clients keep getting
        COORDINATOR_LOAD_IN_PROGRESS."""
        if self._cancelled:
            return
        if self._replica.high_watermark < self._end:
            self._replica.watch(partial(self._run, self.start))
            return
        try:
            ended = self._read() if self._offset < self._end else next(self._slices, True)
        except WouldBlock as blocked:
            blocked.wait(partial(self._run, self._step), urgent=True)
            return
        except (KafkaError, BadRecord) as damage:
            self._failed(str(damage))
            return
        if ended:
            self._done()
        else:
            self._later(self._step)

    def _work(self) -> Iterator[bool]:
        """Decode the last value of each key and apply it to the coordinator's state, after the
        whole log has been read. The generator yields False (not finished) at intervals, so that
        other work can run on the event loop."""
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

    def _restart_if_overtaken(self) -> None:
        """Begin again if a compaction has replaced the files that were being read.

        It may have removed the marker of a transaction whose records are read already. They would
        stay pending, and take effect with the producer's next commit even if they were aborted.
        The log does not grow while it is loaded, so this cannot go on for ever.
        """
        compacted_end = self._replica.compacted_end_offset
        if compacted_end != self._compacted_end and self._offset < compacted_end:
            self._offset = self._replica.log_start_offset
            self._latest = LatestValues(self._schema)
        self._compacted_end = compacted_end

    def _read(self) -> bool:
        self._restart_if_overtaken()
        with self._replica.nowait():
            data = self._replica.read(self._offset, SLICE_BYTES, at_least_one=True)
        batches = split_batches(data)
        if not batches:
            raise BadRecord(f"there is nothing to read at offset {self._offset}")
        keys = self._latest.put(batches, self._offset)
        self._seen(batches, keys)
        self._offset = batches[-1][0].next_offset
        return False


def _is_special(batch: tuple[BatchHeader, memoryview]) -> bool:
    """Return whether the batch is transactional or a control batch."""
    return bool(batch[0].attributes & (TRANSACTIONAL | CONTROL))
