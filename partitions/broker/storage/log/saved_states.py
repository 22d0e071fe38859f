"""Rebuilds the state of a running log's idempotent producers and open transactions as of an earlier
offset.

A truncation needs that state at the log's new end, and the file `log.snapshot` at the start of the
first segment. It follows from the nearest saved state and the batches after it, which may fill many
segments. So those are read on the background thread, in steps, through separate file descriptors.

The result goes to `log.snapshot` and to followers, and outlives its batches. So the CRC of each
batch is checked, which covers the producer's id, epoch and sequence, and damage raises CorruptLog
as in any other read.
"""

from collections.abc import Callable, Sequence
from contextlib import closing, suppress
from functools import partial
from typing import NamedTuple

from partitions.broker.storage.errors import ADVICE
from partitions.broker.storage.files import FileCache
from partitions.broker.storage.segment import FilePosition, Segment
from partitions.broker.storage.snapshot_manifest import (
    MANIFEST_NAME,
    RECENT_NAME,
    decode_manifest,
    decode_recent,
    decode_states,
    encode_producers,
)
from partitions.broker.storage.states.log_states import LogStates, StatesSnapshot
from partitions.protocol.log_config import LogConfig
from partitions.protocol.records import crc_matches, parse_header
from partitions.protocol.records.header import HEADER_BYTES, plausible
from raftlog.errors import CorruptLog, ReadDone, ReadFailed, WouldBlock
from raftlog.seams import File, Reactor
from raftlog.thresholds import threshold
from raftlog.types import Entry, LogPosition

READ_BYTES = threshold(32 * 1024, tiny=(512,))
"""A rebuild of the producers' state reads this many bytes at a time, or one larger batch. Between
two reads its thread holds the GIL, which takes a millisecond with tiny batches."""
READS_PER_STEP = threshold(64, tiny=(1,))


class Source(NamedTuple):
    """A segment's path (without suffix) and offsets, copied so that another thread can use them."""

    path: str
    base: int
    end_offset: int
    controls: Sequence[Entry] = ()
    """If the segment has been dropped from the log, these are its CONTROL entries. Some may expire
    producers. The log will not apply them again, so a rebuild of the producers' state has to."""


def sources_of(segments: Sequence[Segment], *, dropped: bool = False) -> list[Source]:
    """Copy the present paths and offsets of the segments, for a scan on another thread."""
    return [
        Source(each.path, each.base, each.end_offset, each.controls() if dropped else ())
        for each in segments
    ]


class FoundStates(NamedTuple):
    """The producers and open transactions that a `StatesScan` has rebuilt."""

    states: StatesSnapshot
    encoded: bytes
    """`states.producers` as CBOR, encoded on the scan's thread to spare the event loop when it
    sends a snapshot."""


class StatesScan:
    """Rebuilds a log's producers and open transactions as of `offset`. The batches below that
    offset must not change during the scan."""

    def __init__(
        self,
        files: FileCache,
        path: str,
        config: LogConfig,
        sources: Sequence[Source],
        leaving: Sequence[Source],
        offset: int,
    ) -> None:
        """Prepare to rebuild the producers' state as of `offset`, from the segments `sources`.

        `leaving` are the segments before those, which a pending sync job will delete. They are only
        read if that job has not saved their state in `log.snapshot` yet.
        """
        self.offset = offset
        self.result: FoundStates | None = None
        self._fs = files.fs
        self._path = path
        self._sources = [each for each in sources if each.base <= offset]
        self._leaving = leaving
        self._controls = [entry for each in (*leaving, *sources) for entry in each.controls]
        self._states = LogStates(config)
        self._found: tuple[StatesSnapshot | None, tuple[LogPosition, StatesSnapshot] | None] | None
        self._found = None
        """The two saved states from which the scan can start: the nearest in a `.producers` file or
        `log.snapshot`, and the one in `log.producers`. None until they were read."""
        self._next: FilePosition | None = None
        """The next batch to read; None until the scan has chosen the state from which it starts."""
        self._begin = 0
        """The scan skips the batches below this offset, because the saved state of the producers
        from which it starts includes them."""
        self._error: CorruptLog | None = None

    def run(self) -> FoundStates:
        """Rebuild the producers' state in one blocking call, on any thread, and return it."""
        self._start(self._nearest(), None)
        while self.result is None:
            self._step()
        return self.result

    def get(
        self, reactor: Reactor, locate: Callable[[LogPosition], FilePosition | None]
    ) -> FoundStates:
        """Return the rebuilt state of the producers. If it is not complete, raise WouldBlock;
        waiting on that exception does more of the work on the background thread. `locate` returns
        where a Raft entry ends in its segment, or None if the log does not have that entry."""
        if self._error is not None:
            raise self._error
        if self.result is not None:
            return self.result
        if self._found is None:
            raise WouldBlock(partial(self._offload, reactor, self._find))
        if self._next is None:
            saved, recent = self._found
            file_position = None
            if (
                recent is not None
                and (saved.offset if saved else 0) < recent[0].offset <= self.offset
            ):
                # `log.producers` survives truncations, so it is only valid if the log still has the
                # entry at which it was saved.
                file_position = locate(recent[0])
                saved = saved if file_position is None else recent[1]
            self._start(saved, file_position)
        raise WouldBlock(partial(self._offload, reactor, self._step))

    def _offload(self, reactor: Reactor, job: Callable[[], None], done: ReadDone, _: bool) -> None:
        reactor.offload(job, partial(self._ended, done), background=True)

    def _ended(self, done: ReadDone, error: BaseException | None) -> None:
        if isinstance(error, CorruptLog):
            self._error, error = error, None  # it counts if the log still wants this scan
        elif error is not None and not isinstance(error, OSError):
            raise error
        done(None if error is None else ReadFailed(str(error)))

    # --- the table to begin with

    def _find(self) -> None:
        self._found = self._nearest(), self._optional(f"{self._path}/{RECENT_NAME}", decode_recent)

    def _nearest(self) -> StatesSnapshot | None:
        """Return the newest saved state of the producers at or before the scan's offset: from a
        segment's `.producers` file, or else from `log.snapshot`. Return None if there is none.

        A missing or unreadable `.producers` file is skipped, because an earlier one and the batches
        since have the same data. A damaged `log.snapshot` raises CorruptLog.
        """
        for source in reversed(self._sources):
            saved = self._optional(f"{source.path}.producers", decode_states)
            if saved is not None and saved.offset == source.base:
                return saved
        manifest = self._decoded(f"{self._path}/{MANIFEST_NAME}", decode_manifest)
        return manifest.states if manifest and manifest.states.offset <= self.offset else None

    def _optional[T](self, path: str, decode: Callable[[bytes, str], T]) -> T | None:
        with suppress(CorruptLog):
            return self._decoded(path, decode)
        return None

    def _decoded[T](self, path: str, decode: Callable[[bytes, str], T]) -> T | None:
        if not self._fs.exists(path):
            return None
        with closing(self._fs.open(path)) as file:
            return decode(file.pread(file.size(), 0), path)

    def _start(self, saved: StatesSnapshot | None, file_position: FilePosition | None) -> None:
        if saved is not None:
            self._states.restore(saved)
            self._begin = saved.offset
        # Once the manifest of a sync job is written, its table covers the leaving segments. They
        # are then left out here, so the scan never opens a file that the job has deleted.
        sources = [*self._leaving, *self._sources]
        self._sources = [each for each in sources if each.end_offset > self._begin]
        if not self._sources:
            file_position = FilePosition(0, self.offset)
        elif file_position is None or file_position.offset <= self._sources[0].base:
            file_position = FilePosition(0, self._sources[0].base)
        self._next = file_position

    # --- the batches

    def _step(self) -> None:
        assert self._next is not None
        if max(self._next.offset, self._begin) >= self.offset:
            self._finish()
            return
        source = self._sources[0]
        path, end = f"{source.path}.log", min(source.end_offset, self.offset)
        limit = self._next.position + READS_PER_STEP * READ_BYTES
        with closing(self._fs.open(path)) as file:
            while self._next.offset < end and self._next.position < limit:
                self._read(file, path, self._next, end)
        if self._next.offset >= source.end_offset:
            del self._sources[0]
            self._next = FilePosition(0, source.end_offset)

    def _finish(self) -> None:
        """Complete the rebuild of the producers' state, and set `result`. Segments that have left
        the log may have had committed entries that expire producers, so those are applied first."""
        for entry in self._controls:
            self._states.other_appended(entry)
        if self._controls:
            self._states.committed(self._controls[-1].index, self._controls[-1].base)
        states = self._states.snapshot(self.offset)
        self.result = FoundStates(states, encode_producers(states.producers))

    def _read(self, file: File, path: str, file_position: FilePosition, end: int) -> None:
        """Read READ_BYTES of a segment at `file_position`, and update the producers' state with the
        batches below offset `end` whose headers are in those bytes."""
        data, at, offset = file.pread(READ_BYTES, file_position.position), 0, file_position.offset
        if len(data) < HEADER_BYTES:
            raise _corrupt(path, file_position.position, offset)
        while at + HEADER_BYTES <= len(data) and offset < end:
            header, position = parse_header(data, at), file_position.position + at
            if not plausible(header) or header.base_offset != offset:
                raise _corrupt(path, position, offset)
            batch = data[at : at + header.size]
            if len(batch) < header.size and position + header.size <= file.size():
                batch = file.pread(header.size, position)
            if len(batch) < header.size or not crc_matches(batch, header):
                raise _corrupt(path, position, offset)
            if offset >= self._begin:
                self._states.batch_appended(header, batch)
            at, offset = at + header.size, header.next_offset
            self._next = FilePosition(file_position.position + at, offset)


def _corrupt(path: str, position: int, offset: int) -> CorruptLog:
    return CorruptLog(
        f"{path} at byte {position}: this is not the batch of offset {offset}. {ADVICE}"
    )
