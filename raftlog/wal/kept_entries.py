"""The entries of offline groups, which leave the write-ahead log before their segment is recycled.

An offline group gets no checkpoint, so the log may have the only durable copy of its last entries.
They move to `offline/<group>-<digest>-<round>` in the log's directory, a file for each segment. The
digest of the group's creation and vote tells the files of an earlier replica of the group apart.
Earlier releases ignore the folder.

A file has 8 bytes of magic and version, and then records: a CRC-32C of the rest, a row as in a
group commit, and its payload. An entry of another term replaces all earlier ones from its index on.

A payload that is saved here is never given up for a reference: its file may have been cut since.
"""

from __future__ import annotations

from collections.abc import Callable, Container, Iterable, Iterator, Sequence
from contextlib import closing, suppress
from functools import partial
from string import digits
from typing import Final, NamedTuple

from crc32c import crc32c

from raftlog.seams import FileSystem
from raftlog.types import NO_HARD_STATE, Entry, EntryKind, HardState
from raftlog.wal.format import (
    FLAG_TORN,
    ROW,
    ROW_BYTES,
    SEGMENT_HEADER_BYTES,
    RecordKind,
    decode_reference,
)
from raftlog.wal.references import as_entry, read_payload
from raftlog.wal.replay import RecoveredGroup, describe_loss
from raftlog.wal.scan import ScannedRow, read_group_commit
from raftlog.wal.state import WalGroupState, WalSegment

FOLDER: Final = "offline"
_MAGIC: Final = b"QKept\x00\x00\x01"
_CRC_BYTES: Final = 4
_UNFINISHED: Final = "unfinished"

_Record = tuple[ScannedRow, bytes]
_Wanted = dict[int, tuple[str, range]]
"""By group, the stem of its files' names and the indexes of its entries."""


class _File(NamedTuple):
    """The entries of one group in one segment, and the files that they make needless."""

    name: str
    records: list[_Record]
    replaced: list[str]


class WalTail(NamedTuple):
    """What the write-ahead log has of an offline group, after its checkpoint."""

    entries: list[Entry]
    """Without gaps between them."""
    lost: dict[int, str]
    """Why these entries have no payload, by index: the file that they refer to lacks it."""
    last_index: int | None
    """Where the group's log ended; None if an earlier release has not recorded that."""

    def continues(self, trusted: int) -> bool:
        """Are these all the entries after index `trusted`?"""
        if not self.entries:
            return self.last_index is not None and self.last_index <= trusted
        return (self.entries[0].index, self.entries[-1].index) == (trusted + 1, self.last_index)


class KeptEntries:
    """The folder of one write-ahead log. Its methods and jobs block."""

    def __init__(self, fs: FileSystem, directory: str) -> None:
        self._fs = fs
        self._directory = directory
        self._folder = f"{directory}/{FOLDER}"
        self._listed: dict[str, list[str]] | None = None
        """The names by their stem are listed once, because thousands of groups may ask."""
        self._unsaved: list[tuple[WalSegment, dict[int, list[ScannedRow]]]] | None = None
        """The rows that `preview` has found in the segments, by group."""
        self.is_saved = False
        """Was a `tail` read since the last group went offline? Then all jobs have run."""

    def forget_listing(self) -> None:
        """Another group has gone offline, or the start is over."""
        self._listed, self._unsaved, self.is_saved = None, None, False

    def job(self, segment: WalSegment, states: Iterable[WalGroupState]) -> Callable[[], None]:
        """A job that durably copies these groups' entries from a complete segment. OSError."""
        return partial(self._copy, segment, _wanted(segment, states))

    def _rows(self, segment: WalSegment, wanted: _Wanted) -> dict[int, list[ScannedRow]]:
        rows: dict[int, list[ScannedRow]] = {group: [] for group in wanted}
        with closing(self._fs.open(f"{self._directory}/{segment.name}")) as file:
            own = WalSegment(
                segment.name, file, segment.sequence, segment.epoch, segment.first_round
            )
            position = SEGMENT_HEADER_BYTES
            while position < segment.end and (
                found := read_group_commit(own, position, segment.end)
            ):
                position = found.end
                for row in found.rows():
                    is_entry = row.kind in (RecordKind.ENTRY, RecordKind.REFERENCE)
                    if is_entry and row.group in wanted and row.index in wanted[row.group][1]:
                        rows[row.group].append(row)
        return rows

    def _file_of(
        self, segment: WalSegment, rows: list[ScannedRow], stem: str, names: Iterable[str]
    ) -> _File:
        with closing(self._fs.open(f"{self._directory}/{segment.name}")) as file:
            records = [(row, file.pread(row.length, row.position)) for row in rows]
        # A recovery joins segments, so an earlier process may have made several files of this one.
        first, last = f"{stem}{segment.first_round:020d}", f"{stem}{segment.last_round:020d}"
        earlier = [name for name in names if first <= name <= last]
        replaced = [name for name in earlier if name != first]
        return _File(first, self._with_payloads(records, earlier), replaced)

    def _copy(self, segment: WalSegment, wanted: _Wanted) -> None:
        rows, self._listed = self._rows(segment, wanted), None
        self._fs.mkdir(self._folder)
        self._fs.sync_directory(self._directory)
        listed, replaced = self._by_stem(), []
        for group, (stem, _) in wanted.items():
            file = self._file_of(segment, rows.pop(group), stem, listed.get(stem, ()))
            self._write(file.name, file.records)
            replaced += file.replaced
        self._fs.sync_directory(self._folder)
        for name in replaced:
            self._fs.unlink(f"{self._folder}/{name}")
        if replaced:
            self._fs.sync_directory(self._folder)
        segment.kept.update(wanted)

    def _with_payloads(self, records: list[_Record], earlier: list[str]) -> list[_Record]:
        saved = {
            (row.index, row.term): (row, payload)
            for name in earlier
            for row, payload in self._read(name)
            if row.kind == RecordKind.ENTRY
        }
        return [
            saved.get((each[0].index, each[0].term)) or self._resolved(each) for each in records
        ]

    def _resolved(self, record: _Record) -> _Record:
        """An entry in place of a reference, if its payload can be read now."""
        row, encoded = record
        if row.kind == RecordKind.REFERENCE:
            with suppress(OSError):
                payload = read_payload(self._fs, decode_reference(encoded))
                if payload is not None:
                    return as_entry(row, payload)
        return record

    def _is_torn(self, row: ScannedRow, encoded: bytes) -> bool:
        """No crash makes a file unreadable, so that is not taken for a torn write."""
        if row.kind == RecordKind.REFERENCE and row.flags & FLAG_TORN:
            with suppress(OSError):
                return read_payload(self._fs, decode_reference(encoded)) is None
        return False

    def _write(self, name: str, records: Iterable[_Record]) -> None:
        buffers = [_MAGIC]
        for row, payload in records:
            head = ROW.pack(*row[:-1])
            buffers += [crc32c(payload, crc32c(head)).to_bytes(_CRC_BYTES, "little"), head, payload]
        with closing(self._fs.open(f"{self._folder}/{_UNFINISHED}", create=True)) as file:
            file.truncate(0)
            file.pwrite([b"".join(buffers)], 0)
            file.sync()
        self._fs.rename(f"{self._folder}/{_UNFINISHED}", f"{self._folder}/{name}")

    def tail(self, group: int, known: RecoveredGroup) -> WalTail:
        """The entries of an offline group whose jobs have run. From then on they are durable
        without its own files, which may be cut at their checkpoint."""
        stem = _stem(group, known.creation, known.hard_state)
        if not self.is_saved and self._listing():
            self._fs.sync_directory(self._folder)  # a killed process may have renamed a file
        self._unsaved, self.is_saved = [], True
        return self._joined(known, map(self._load, self._listing().get(stem, ())))

    def preview(
        self,
        group: int,
        known: RecoveredGroup,
        segments: Iterable[WalSegment],
        unkept: Callable[[WalSegment], list[WalGroupState]],
    ) -> WalTail:
        """What `tail` will return after the jobs for the `unkept` groups. It only reads."""
        if self._unsaved is None:
            self._unsaved = [
                (segment, self._rows(segment, _wanted(segment, states)))
                for segment in segments
                if (states := unkept(segment))
            ]
        stem = _stem(group, known.creation, known.hard_state)
        names = self._listing().get(stem, [])
        files = {name: [self._resolved(each) for each in self._read(name)] for name in names}
        for segment, rows in self._unsaved:
            if group in rows:
                file = self._file_of(segment, rows[group], stem, names)
                files |= {name: [] for name in file.replaced} | {file.name: file.records}
        return self._joined(known, [files[name] for name in sorted(files)])

    def _listing(self) -> dict[str, list[str]]:
        if self._listed is None:
            self._listed = self._by_stem()
        return self._listed

    def _joined(self, known: RecoveredGroup, files: Iterable[Sequence[_Record]]) -> WalTail:
        run: list[_Record] = []
        for records in files:
            for record in records:
                _extend(run, record)
        tail = WalTail([], {}, known.last_index if known.has_end else None)
        for row, payload in run:
            if row.index <= known.trusted or (known.has_end and row.index > known.last_index):
                continue
            if known.has_end and self._is_torn(row, payload):
                return tail._replace(last_index=row.index - 1)  # it was never acknowledged
            if row.kind == RecordKind.REFERENCE:
                tail.lost[row.index] = describe_loss(row.index, payload)
            kind, data = EntryKind(row.entry_kind), b"" if row.index in tail.lost else payload
            tail.entries.append(Entry(row.index, row.term, kind, row.base, row.extra, data))
        return tail

    def _read(self, name: str) -> list[_Record]:
        with closing(self._fs.open(f"{self._folder}/{name}")) as file:
            return list(_decode(file.pread(file.size(), 0)))

    def _load(self, name: str) -> Sequence[_Record]:
        stored = self._read(name)
        records = [self._resolved(each) for each in stored]
        if records != stored:
            self._write(name, records)
            self._fs.sync_directory(self._folder)
        return records

    def remove(self, groups: Container[int], *, others: bool = False) -> None:
        """Remove the files of these groups, or with `others` those of all other groups. What
        cannot be removed does no harm, and the next start tries again."""
        with suppress(OSError):
            for name in self._names():
                group = name.partition("-")[0]
                if group.isdecimal() and (int(group) in groups) != others:
                    self._fs.unlink(f"{self._folder}/{name}")

    def _names(self) -> list[str]:
        return self._fs.listdir(self._folder) if self._fs.exists(self._folder) else []

    def _by_stem(self) -> dict[str, list[str]]:
        listed: dict[str, list[str]] = {}
        for name in self._names():
            listed.setdefault(name.rstrip(digits), []).append(name)
        return listed


def _wanted(segment: WalSegment, states: Iterable[WalGroupState]) -> _Wanted:
    return {
        state.group: (
            _stem(state.group, state.creation, state.hard_state or NO_HARD_STATE),
            range(state.safe_trusted + 1, segment.entries[state.group] + 1),
        )
        for state in states
    }


def _extend(run: list[_Record], record: _Record) -> None:
    """Add a record to entries without gaps, as a follower would."""
    row = record[0]
    at = row.index - run[0][0].index if run else 0
    if not 0 <= at < len(run) or run[at][0].term != row.term:
        run[at if 0 <= at <= len(run) else 0 :] = [record]
    elif run[at][0].kind == RecordKind.REFERENCE:
        run[at] = record


def _stem(group: int, creation: bytes, hard_state: HardState) -> str:
    return f"{group}-{crc32c(creation + hard_state.term.to_bytes(8, 'little')):08x}-"


def _decode(data: bytes) -> Iterator[_Record]:
    """The records before the first damaged one."""
    at = len(_MAGIC) if data.startswith(_MAGIC) else len(data)
    while at + _CRC_BYTES + ROW_BYTES <= len(data):
        head = at + _CRC_BYTES
        row = ScannedRow._make((*ROW.unpack_from(data, head), head + ROW_BYTES))
        end = row.position + row.length
        if crc32c(memoryview(data)[head:end]) != int.from_bytes(data[at:head], "little"):
            return
        yield row, data[row.position : end]
        at = end
