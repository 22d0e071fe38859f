"""References: entries whose payload is only in a file of their group, so that it is written once.

A REFERENCE record has the payload's path, position, length and checksum. Its group commit is
durable when the log, that file and the file's name are synced (`ReferencedFiles`), and no claim
says so earlier.

Recovery reads the payloads that no checkpoint covers, and writes them into its copy of the log's
end as ordinary entries (`Payloads`). So nothing rests on the page cache, and a GroupLog is cut and
replayed as if there had been no references. A reference whose payload is not found stays in the
copy, and every recovery looks again: the file may only be out of reach.

- If its group commit is not proven durable, it gets FLAG_TORN, because the copy will be. If the
  file is within reach, the group's log ends before this entry, which was never acknowledged. Other
  records stay, because the same is seen after a trim has removed the file of a group commit that
  was durable.
- Otherwise this one replica goes offline, and its files stay as they are.

Neither counts if the GroupLog's snapshot covers the entry, which only the replay knows.
"""

from __future__ import annotations

import errno
from collections import deque
from collections.abc import Callable, Sequence
from contextlib import closing
from functools import partial
from typing import Final

from crc32c import crc32c

from raftlog.errors import CorruptLog
from raftlog.seams import FileSystem
from raftlog.storage import PinnedFile
from raftlog.wal.format import (
    FLAG_TORN,
    ROW,
    PayloadReference,
    RecordKind,
    decode_reference,
)
from raftlog.wal.recovered_groups import ScannedGroups
from raftlog.wal.scan import GroupCommit, ScannedRow
from raftlog.wal.state import WalSegment

Job = Callable[[], None]
RunAll = Callable[[Sequence[Job]], None]
"""Runs blocking jobs, at once if it can. Returns when all have succeeded, or raises an error."""

_SHORTAGES: Final = (errno.EMFILE, errno.ENFILE, errno.ENOMEM)
"""These end the recovery, because they concern all groups."""


def in_order(jobs: Sequence[Job]) -> None:
    """A `RunAll` without threads."""
    for job in jobs:
        job()


class ReferencedFiles:
    """The files that records refer to, until these records are durable."""

    def __init__(self) -> None:
        self.staged_bytes = 0
        """Payload that staged records refer to."""
        self.written_bytes = 0
        self.groups: set[int] = set()
        """Groups with references that no sync job has yet."""
        self.damaged: list[tuple[int, str]] = []
        """(group, reason) of files that could not be made durable; appended to by threads."""
        self._staged: list[tuple[int, PinnedFile]] = []
        self._written: deque[tuple[int, int, PinnedFile]] = deque()
        """(group commit, group, file), oldest first."""

    def stage(self, group: int, file: PinnedFile, size: int) -> None:
        """Staged records refer to `size` bytes of `file`."""
        self._staged.append((group, file))
        self.groups.add(group)
        self.staged_bytes += size

    def written(self, number: int) -> None:
        """The staged records are in group commit `number`, or in those just before it."""
        for group, file in self._staged:
            self._written.append((number, group, file))
        self._staged.clear()
        self.written_bytes += self.staged_bytes
        self.staged_bytes = 0

    def jobs(self) -> list[Job]:
        """One sync for each file, also for those of earlier jobs, which may not have ended.

        A file that was replaced by another one of its name has only truncated entries.
        """
        if not self._written:
            return []
        self.groups.clear()
        newest = {file.path: (group, file) for _, group, file in self._written}
        return [partial(self._sync, *each) for each in newest.values()]

    def _sync(self, group: int, file: PinnedFile) -> None:
        try:
            file.sync()
        except CorruptLog as error:
            self.damaged.append((group, str(error)))

    def durable(self, number: int) -> None:
        """Release the files of the group commits up to `number`."""
        while self._written and self._written[0][0] <= number:
            self._written.popleft()[2].release()


class Payloads:
    """Replaces the references that a replay needs by entries, one group commit at a time."""

    def __init__(self, fs: FileSystem, groups: ScannedGroups, proven: int) -> None:
        """`proven`: the last group commit that is known to have been durable."""
        self._fs = fs
        self._groups = groups
        self._proven = proven
        self._needed = groups.needed_references()

    def needed_in(self, segment: WalSegment) -> bool:
        """Whether `segment` has such references."""
        return any(segment.first_round <= number <= segment.last_round for number in self._needed)

    def restore(self, segment: WalSegment, found: GroupCommit) -> tuple[bytes, list[bytes]] | None:
        """The new table and payloads of a group commit; None if it stays as it is."""
        needed = self._needed.get(found.header.round)
        if needed is None:
            return None
        rows, payloads = [], []
        for row in found.rows():
            record = row, segment.file.pread(row.length, row.position)
            if row.kind == RecordKind.REFERENCE and row.position in needed:
                record = self._entry(found.header.round, *record)
            rows.append(ROW.pack(*record[0][:-1]))
            payloads.append(record[1])
        return b"".join(rows), payloads

    def _entry(self, number: int, row: ScannedRow, encoded: bytes) -> tuple[ScannedRow, bytes]:
        reference = decode_reference(encoded)
        try:
            payload = read_payload(self._fs, reference)
            if payload is not None:
                return as_entry(row, payload)
            is_within_reach = self._fs.exists(reference.path.rpartition("/")[0])
        except OSError as error:
            if error.errno in _SHORTAGES:
                raise
            is_within_reach = False
        flags = FLAG_TORN if number > self._proven else row.flags & FLAG_TORN
        missing = self._groups.missing.setdefault(row.group, {})
        missing[row.index] = None if flags and is_within_reach else encoded
        return row._replace(flags=flags), encoded


def as_entry(row: ScannedRow, payload: bytes) -> tuple[ScannedRow, bytes]:
    """The record that takes the place of a reference."""
    return row._replace(kind=RecordKind.ENTRY, flags=0, length=len(payload)), payload


def read_payload(fs: FileSystem, reference: PayloadReference) -> bytes | None:
    """The bytes that a reference means; None if they are missing or differ. Raises OSError."""
    try:
        file = fs.open(reference.path)
    except FileNotFoundError:
        return None
    with closing(file):
        payload = file.pread(reference.length, reference.position)
    is_whole = len(payload) == reference.length and crc32c(payload) == reference.crc
    return payload if is_whole else None
