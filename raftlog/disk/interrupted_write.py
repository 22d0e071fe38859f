"""Reads past a write of the write-ahead log that an exception interrupted, up to release 0.11.0.

After an exception such as KeyboardInterrupt, these releases wrote the same records once more, as a
group commit with the next number. That left one of two endings, which recovery refuses:

    5, 7, the shutdown marker       the first attempt, 6, was not written, or 7 has overwritten it
    5, 6, 7, the shutdown marker    7 begins with the records of 6

In both, the second attempt has all records of the first. So an empty group commit in place of the
first attempt makes the log valid, and removes nothing. The ordinary recovery then verifies all of
it, and refuses any other damage.

That is only done in memory, to save the data. The replica must never run again: its process went on
from half-changed state, so its files do not prove what it has told its peers.
"""

from collections.abc import Iterator
from contextlib import ExitStack, closing
from typing import NamedTuple

from raftlog.disk.overlay import OverlayFileSystem
from raftlog.seams import FileSystem
from raftlog.wal.format import (
    SEGMENT_HEADER_BYTES,
    GroupCommitHeader,
    RecordKind,
    encode_group_commit_header,
)
from raftlog.wal.recovery import Found, list_files
from raftlog.wal.scan import GroupCommit, read_group_commit
from raftlog.wal.state import WalSegment


class _FirstAttempt(NamedTuple):
    """The interrupted group commit. It takes the bytes from `start` to `end`, which may be none."""

    segment: WalSegment
    start: int
    end: int
    number: int
    low: int


def without_interrupted_write(fs: FileSystem, directory: str) -> FileSystem | None:
    """Return a view of `fs` in which the log in `directory` has no interrupted write.

    Return None if the log has no such write. Nothing is written to `fs`, also not through the view.
    Raises CorruptLog and OSError.
    """
    if not fs.exists(directory):
        return None
    with ExitStack() as open_files:
        segments = list_files(fs, directory).found
        for item in segments:
            open_files.callback(item.segment.file.close)
        attempts = list(_first_attempts(segments))
    if not attempts:
        return None
    overlay = OverlayFileSystem(fs)
    _make_empty(overlay, directory, attempts[-1])
    return overlay


def _first_attempts(segments: list[Found]) -> Iterator[_FirstAttempt]:
    """Yield each group commit whose records were written again by the next one."""
    previous: tuple[WalSegment, GroupCommit] | None = None
    for segment, segment_header, size in segments:
        position = SEGMENT_HEADER_BYTES
        expected = segment_header.first_round
        while current := read_group_commit(segment, position, size):
            header = current.header
            # A number only counts as skipped if no byte lies in between. A group commit that is
            # missing at the end of a segment, or before the shutdown marker, may have been lost.
            if header.round == expected + 1 and not header.clean:
                yield _FirstAttempt(segment, position, position, expected, header.low)
            elif previous is not None and _repeats(previous[1], current):
                its_segment, first = previous
                yield _FirstAttempt(
                    its_segment, first.position, first.end, first.header.round, first.header.low
                )
            previous = segment, current
            position = current.end
            expected = header.round + 1


def _repeats(first: GroupCommit, second: GroupCommit) -> bool:
    """Return whether `first` has entries, and `second` follows it and begins with its records."""
    if second.header.round != first.header.round + 1:
        return False
    records = _records_of_groups(first)
    has_entries = any(record[0] == RecordKind.ENTRY for record in records)
    return has_entries and _records_of_groups(second)[: len(records)] == records


def _records_of_groups(group_commit: GroupCommit) -> list[tuple[int, ...]]:
    """Return the records' headers, without their positions in the file.

    Control records are left out, because each attempt may put new ones in front. Payloads need no
    comparison: in Raft, the index and the term identify an entry.
    """
    return [row[:-1] for row in group_commit.rows() if row.kind != RecordKind.CONTROL]


def _make_empty(overlay: OverlayFileSystem, directory: str, attempt: _FirstAttempt) -> None:
    """Replace the attempt by an empty group commit, and move the rest of the file next to that."""
    segment = attempt.segment
    header = GroupCommitHeader(
        flags=0,
        round=attempt.number,
        durable=0,
        low=attempt.low,
        records=0,
        body_bytes=0,
        body_crc=segment.salt,
    )
    with closing(overlay.open(f"{directory}/{segment.name}")) as file:
        size = file.size()
        rest = file.pread(size - attempt.end, attempt.end)
        file.truncate(attempt.start)
        file.pwrite([encode_group_commit_header(segment.epoch, header), rest], attempt.start)
        file.truncate(max(size, file.size()))  # Recovery refuses a file that has become shorter.
