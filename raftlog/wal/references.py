"""Lets a WAL record point to a payload in its Raft group's own log file, so that large entries are
written only once.

Such a REFERENCE record has the payload's path, position, length and checksum. Its group commit is
durable when the WAL, that file and the file's name are all synced (`ReferencedFiles`), and is not
recorded as durable before then.

Recovery replaces the end of the WAL by a synced copy. It reads the payloads that no checkpoint
covers, and writes them into that copy as ordinary entries (`Payloads`). So nothing depends on the
page cache, and a group's log is truncated and replayed as if there had been no references.

A reference whose payload is not found stays in the copy, and every recovery looks again, because
the file may only be inaccessible. There are two cases:

- The reference's group commit is not proven durable. It gets FLAG_TORN to preserve that fact,
  because the copy will be durable. If the file is accessible, the group's log ends before this
  entry, which was never acknowledged. The other records of the group commit stay, because a durable
  one looks the same after retention has deleted the file.
- Otherwise this one replica goes offline, and its files stay as they are.

Neither applies if the group's snapshot covers the entry, which only the replay knows.
"""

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
"""A function that runs blocking jobs, in parallel if it can. It returns when all have succeeded, or
raises the error of one."""

_SHORTAGES: Final = (errno.EMFILE, errno.ENFILE, errno.ENOMEM)
"""If reading a Raft group's file fails with one of these errors, the whole WAL recovery is aborted,
because a lack of descriptors or memory is not that group's fault and hits every group."""


def in_order(jobs: Sequence[Job]) -> None:
    """Run the jobs one after another on the calling thread. This is the default `RunAll`."""
    for job in jobs:
        job()


class ReferencedFiles:
    """Holds the files that REFERENCE records point to, and syncs them together with the WAL.

    A file is released when the group commit that refers to it is durable.
    """

    def __init__(self) -> None:
        self.staged_bytes = 0
        """The payload bytes in other files to which the staged, still unwritten records point."""
        self.written_bytes = 0
        self.groups: set[int] = set()
        """The groups whose own files are referred to, and have no sync scheduled yet."""
        self.damaged: list[tuple[int, str]] = []
        """Storage threads append (Raft group, reason) here when they cannot sync a group's log file
        to which WAL records point."""
        self._staged: list[tuple[int, PinnedFile]] = []
        self._written: deque[tuple[int, int, PinnedFile]] = deque()
        """Each log file that still needs a sync, because written WAL records point to payloads in
        it, is listed here as (group commit number, Raft group, file), oldest first."""

    def stage(self, group: int, file: PinnedFile, size: int) -> None:
        """Hold `file` for the next sync, because newly queued WAL records of `group` point to
        `size` bytes in it."""
        self._staged.append((group, file))
        self.groups.add(group)
        self.staged_bytes += size

    def written(self, number: int) -> None:
        """Note that the queued REFERENCE records are now in the WAL, in group commits up to
        `number`. The files that they point to await a sync from now on."""
        for group, file in self._staged:
            self._written.append((number, group, file))
        self._staged.clear()
        self.written_bytes += self.staged_bytes
        self.staged_bytes = 0

    def jobs(self) -> list[Job]:
        """Return one sync job for each file whose references are written but not yet durable.

        Files that earlier jobs cover are included, because those jobs may still be running. Of
        several files with the same path only the newest is synced: the entries in the replaced ones
        were truncated.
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
        """Release the Raft groups' log files that were kept open because records in the WAL's group
        commits up to `number` point into them. Call this once those group commits are durable."""
        while self._written and self._written[0][0] <= number:
            self._written.popleft()[2].release()


class Payloads:
    """Replaces WAL records that only point to a payload in another file by ordinary entries, while
    recovery makes its synced copy of the WAL's end."""

    def __init__(self, fs: FileSystem, groups: ScannedGroups, proven: int) -> None:
        """Find the WAL records that only point to a payload in another file, and whose payloads
        recovery must read. Group commits up to `proven` are known to be durable."""
        self._fs = fs
        self._groups = groups
        self._proven = proven
        self._needed = groups.needed_references()

    def needed_in(self, segment: WalSegment) -> bool:
        """Return whether `segment` has records that point to a payload in another file, and that
        recovery needs because no checkpoint covers them."""
        return any(segment.first_round <= number <= segment.last_round for number in self._needed)

    def restore(self, segment: WalSegment, found: GroupCommit) -> tuple[bytes, list[bytes]] | None:
        """Return a group commit's record headers and payloads, with each REFERENCE record (a
        pointer into another file) replaced by the full entry if that can be read.

        Return None if the group commit has no REFERENCE record whose payload recovery needs.
        """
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
        # `missing` tells the replay what to do. A torn reference whose folder is accessible (None)
        # ends the group's log. Any other takes the replica offline.
        missing = self._groups.missing.setdefault(row.group, {})
        missing[row.index] = None if flags and is_within_reach else encoded
        return row._replace(flags=flags), encoded


def as_entry(row: ScannedRow, payload: bytes) -> tuple[ScannedRow, bytes]:
    """Return the ENTRY record that replaces `row`, a record that only pointed to `payload` in
    another file."""
    return row._replace(kind=RecordKind.ENTRY, flags=0, length=len(payload)), payload


def read_payload(fs: FileSystem, reference: PayloadReference) -> bytes | None:
    """Read the payload that `reference` points to, or return None if it is missing or has changed.

    Raises OSError if the file exists but cannot be read.
    """
    try:
        file = fs.open(reference.path)
    except FileNotFoundError:
        return None
    with closing(file):
        payload = file.pread(reference.length, reference.position)
    is_whole = len(payload) == reference.length and crc32c(payload) == reference.crc
    return payload if is_whole else None
