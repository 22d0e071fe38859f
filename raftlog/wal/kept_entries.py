"""Saves the entries of offline groups to separate files, so that WAL segments can be recycled.

An offline group gets no checkpoint, so the WAL may have the only durable copy of its last entries.
They move to `offline/<group>-<digest>-<round>` in the WAL's directory, one file for each segment.
`round` is the segment's first group commit, and the name before it is called the *stem*. The digest
of the group's creation bytes and term keeps the files of an earlier replica of the group apart.
Earlier releases ignore the folder.

A file has 8 bytes of magic and version, and then records: a CRC-32C of the rest, a row as in a
group commit, and its payload. An entry of another term replaces all earlier ones from its index on.

A payload that is saved here is never replaced by a reference, because the file that the reference
points to may have been truncated since.
"""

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
"""By offline group: the name prefix of the files that receive its entries, and the indexes to copy
out of a segment."""


class _File(NamedTuple):
    """A file that will hold the entries of one offline Raft group from one WAL segment, and the
    names of the older files that it replaces."""

    name: str
    records: list[_Record]
    replaced: list[str]


class WalTail(NamedTuple):
    """The last entries of a Raft group whose replica is offline: those that the write-ahead log
    holds beyond the point up to which the group's own log files were synced (its checkpoint)."""

    entries: list[Entry]
    """The entries beyond the synced part of the group's own files, with consecutive indexes. An
    entry whose payload could not be found is empty here, and is listed in `lost`."""
    lost: dict[int, str]
    """By index, an error message for each payload that the WAL only pointed to, and that is missing
    in the other file."""
    last_index: int | None
    """The group's log ended at this index. It is None if an earlier release did not record the
    end."""

    def continues(self, trusted: int) -> bool:
        """Return whether `entries` cover the offline Raft group's log from index `trusted + 1` to
        its end."""
        if not self.entries:
            return self.last_index is not None and self.last_index <= trusted
        return (self.entries[0].index, self.entries[-1].index) == (trusted + 1, self.last_index)


class KeptEntries:
    """Manages the folder to which the WAL entries of offline Raft groups are copied, so that their
    WAL segments can be recycled. Its methods, and the jobs that they return, block on the disk."""

    def __init__(self, fs: FileSystem, directory: str) -> None:
        self._fs = fs
        self._directory = directory
        self._folder = f"{directory}/{FOLDER}"
        self._listed: dict[str, list[str]] | None = None
        """The names of the files with saved entries, by prefix; cached because thousands of groups
        may look them up."""
        self._unsaved: list[tuple[WalSegment, dict[int, list[ScannedRow]]]] | None = None
        """The records of offline groups that are not yet copied out of the WAL, by segment and
        group. `preview` fills it."""
        self.is_saved = False
        """True if the entries of all offline groups have been copied to separate files. `tail` sets
        it, and it is cleared when another group goes offline."""

    def forget_listing(self) -> None:
        """Drop the cached list of the files with saved entries. Call this when another Raft group
        goes offline, and after startup."""
        self._listed, self._unsaved, self.is_saved = None, None, False

    def job(self, segment: WalSegment, states: Iterable[WalGroupState]) -> Callable[[], None]:
        """Return a job that durably copies the entries of the groups in `states` out of a complete
        segment. The job raises OSError."""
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
        # The new files must be durable before those that they replace are removed, so that a crash
        # leaves every entry in at least one file.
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
        """Replace a record that only points to a payload in another file by the full entry, if the
        payload can be read now."""
        row, encoded = record
        if row.kind == RecordKind.REFERENCE:
            with suppress(OSError):
                payload = read_payload(self._fs, decode_reference(encoded))
                if payload is not None:
                    return as_entry(row, payload)
        return record

    def _is_torn(self, row: ScannedRow, encoded: bytes) -> bool:
        """Return whether the record points to a payload in another file that a crash kept from
        reaching the disk.

        An unreadable file does not count, because no crash makes a file unreadable.
        """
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
        """Return the entries of an offline Raft group that were saved out of the WAL. The jobs that
        save them must have run.

        Afterwards the saved files hold all payloads that could be read, so the group's own log
        files may be truncated at their checkpoint.
        """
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
        """Return an offline Raft group's entries after its checkpoint, without writing anything.

        They come from the saved files and from the WAL's `segments`. `unkept(segment)` lists the
        groups whose entries are not yet saved out of that segment.
        """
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
        """Remove the saved entries of `groups`, or with `others` those of all other groups.

        Errors are ignored: a leftover file does no harm, and the next start tries again.
        """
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
    """Add a record to a run of consecutive entries, resolving conflicts as a Raft follower does.

    the record's index       effect
    follows the run          the record is appended
    in the run, other term   the record replaces that entry and all later ones
    in the run, same term    the record only replaces a reference
    anywhere else            the record begins a new run
    """
    row = record[0]
    at = row.index - run[0][0].index if run else 0
    if not 0 <= at < len(run) or run[at][0].term != row.term:
        run[at if 0 <= at <= len(run) else 0 :] = [record]
    elif run[at][0].kind == RecordKind.REFERENCE:
        run[at] = record


def _stem(group: int, creation: bytes, hard_state: HardState) -> str:
    return f"{group}-{crc32c(creation + hard_state.term.to_bytes(8, 'little')):08x}-"


def _decode(data: bytes) -> Iterator[_Record]:
    """Yield the records of a file of saved entries, and stop at the first damaged one."""
    at = len(_MAGIC) if data.startswith(_MAGIC) else len(data)
    while at + _CRC_BYTES + ROW_BYTES <= len(data):
        head = at + _CRC_BYTES
        row = ScannedRow._make((*ROW.unpack_from(data, head), head + ROW_BYTES))
        end = row.position + row.length
        if crc32c(memoryview(data)[head:end]) != int.from_bytes(data[at:head], "little"):
            return
        yield row, data[row.position : end]
        at = end
