"""Finds the segments of a write-ahead log, verifies every group commit, and finds the log's end.

Group commits are numbered without gaps over all segments. The scan stops at the first position
where the expected group commit is not valid. What that means depends on the other evidence:

    evidence                                                  verdict
    a later header says that this group commit was synced     CorruptLog
    the `witness` file says that it was synced                CorruptLog
    the file is shorter than its segment header says          CorruptLog
    none of these                                             torn write: the log ends here

In the first three cases the bytes were durable, may have been acknowledged, and have changed since.
Damage for which no such evidence is left cannot be told from a write that a power loss interrupted.

After an unclean stop, `opening` copies the group commits that are not proven durable to a new file,
which is synced before it replaces the old ones: the page cache may show what a failed sync never
wrote.
"""

from dataclasses import dataclass, field
from typing import NamedTuple

from raftlog.errors import KEEP_OLD_DATA, CorruptLog
from raftlog.seams import FileSystem
from raftlog.wal.closed_file import OPEN_SEGMENTS, close_segment
from raftlog.wal.format import (
    GROUP_COMMIT_HEADER_BYTES,
    SEGMENT_HEADER_BYTES,
    GroupCommitHeader,
    WalSegmentHeader,
    decode_segment_header,
)
from raftlog.wal.recovered_groups import ScannedGroups
from raftlog.wal.scan import proves_durable, read_group_commit
from raftlog.wal.state import WalSegment

SUFFIX = ".wal"


def file_name(number: int) -> str:
    """Return the name of the WAL file that is created as the `number`-th.

    Files are reused, so only their headers give the order of the segments.
    """
    return f"{number:016d}{SUFFIX}"


class Found(NamedTuple):
    """A WAL file that has a valid segment header, with its size in bytes."""

    segment: WalSegment
    header: WalSegmentHeader
    size: int


@dataclass(slots=True)
class WalListing:
    """The files in the WAL's directory, classified by their headers."""

    found: list[Found] = field(default_factory=list)
    """The segments in log order, except those that an earlier recovery has replaced by a synced
    copy."""
    spares: list[tuple[str, int]] = field(default_factory=list)
    """Each spare (a preallocated, unused file) is listed with the size that its header states."""
    void: list[str] = field(default_factory=list)
    """Files that are not part of the log: they never became a segment, or an earlier recovery has
    replaced them by a copy."""
    next_number: int = 1
    next_sequence: int = 1
    unfinished: list[str] = field(default_factory=list)
    """Files without a header, which can be removed at once. The other unused files (`void`) are
    segments that a recovery has copied to a new file, and are needed until that file is durable."""


@dataclass(slots=True)
class WalScan:
    """The result of verifying all group commits of a write-ahead log."""

    segments: list[WalSegment] = field(default_factory=list)
    """Those with at least one valid group commit, in log order."""
    useless: list[WalSegment] = field(default_factory=list)
    """Recovery can discard these WAL segments: they lie after the end of the log, or before the
    first group commit that is still needed."""
    scanned_groups: ScannedGroups = field(default_factory=ScannedGroups)
    last: GroupCommitHeader | None = None
    durable: int = 0
    """Group commits up to this number were durable, according to the header of a valid later
    one."""
    cut: str = ""
    """The file and byte at which the scan stopped, for log lines and error messages."""

    @property
    def clean(self) -> bool:
        """True if the last group commit marks a clean shutdown, or there is no group commit."""
        return self.last is None or (self.last.clean and self.last.records == 0)

    @property
    def last_round(self) -> int:
        """The number of the last valid group commit, or 0. A clean shutdown's marker does not
        count."""
        return self.last.round - self.clean if self.last else 0

    def drop_shutdown_marker(self) -> None:
        """Remove the empty group commit that a clean shutdown writes last from the recovered WAL,
        because its own sync may have failed or never started.

        It still proves that every group commit before it was durable. The next group commit reuses
        its number.
        """
        if self.last is None or not self.clean:
            return
        segment = self.segments[-1]
        segment.last_round -= 1
        segment.end -= GROUP_COMMIT_HEADER_BYTES
        if segment.last_round < segment.first_round:
            self.useless.append(self.segments.pop())


def list_files(fs: FileSystem, directory: str) -> WalListing:
    """Read all headers. Raises CorruptLog for a file with a damaged or foreign header."""
    listing = WalListing()
    headers: list[tuple[WalSegmentHeader, str]] = []
    for name in fs.listdir(directory):
        stem = name.removesuffix(SUFFIX)
        if stem == name or not stem.isdigit():
            continue
        listing.next_number = max(listing.next_number, int(stem) + 1)
        header = _read_header(fs, f"{directory}/{name}")
        if header is None:
            listing.void.append(name)
            listing.unfinished.append(name)
        elif header.sequence == 0:
            listing.spares.append((name, header.size))
        else:
            headers.append((header, name))
    headers.sort()
    if headers:
        listing.next_sequence = headers[-1][0].sequence + 1
    for header, name in _in_force(headers, listing.void):
        file = fs.open(f"{directory}/{name}")
        segment = WalSegment(name, file, header.sequence, header.epoch, header.first_round)
        size = segment.capacity = file.size()
        _check_size(f"{directory}/{name}", size, header.size)
        listing.found.append(Found(segment, header, size))
        if len(listing.found) > OPEN_SEGMENTS:
            close_segment(fs, directory, listing.found[-1 - OPEN_SEGMENTS].segment)
    return listing


def _check_size(path: str, size: int, promised: int) -> None:
    """Raise CorruptLog for a file that is shorter than its durable size, which no crash causes."""
    if size < promised:
        raise CorruptLog(
            f"{path} is {size} bytes long, but {promised} bytes of it had been durable: it was cut "
            "short. The lost data may have been acknowledged, so this replica must not vote: "
            f"restore the file, or format the data directory again under a new id. {KEEP_OLD_DATA}"
        )


def _read_header(fs: FileSystem, path: str) -> WalSegmentHeader | None:
    file = fs.open(path)
    try:
        return decode_segment_header(file.pread(SEGMENT_HEADER_BYTES, 0))
    except ValueError as error:
        raise CorruptLog(
            f"{path}: {error}. This replica must not vote with it: restore the file, or format "
            f"the data directory again under a new id. {KEEP_OLD_DATA}"
        ) from None
    finally:
        file.close()


def _in_force(
    headers: list[tuple[WalSegmentHeader, str]], void: list[str]
) -> list[tuple[WalSegmentHeader, str]]:
    """Return the WAL segments that are still part of the log, in order. Add to `void` the names of
    those that an earlier recovery has replaced by a copy.

    Going from the newest segment back, `floor` is the lowest sequence that a copy replaces. For
    example, if segment 7 supersedes 5, then 5 and 6 are void, and 4 and 7 remain.
    """
    kept: list[tuple[WalSegmentHeader, str]] = []
    floor = 0
    for header, name in reversed(headers):
        if floor and header.sequence >= floor:
            void.append(name)
            # Segments replaced by a void copy stay replaced: that recovery was interrupted, and the
            # next one copied them again.
            floor = min(floor, header.supersedes)
            continue
        kept.append((header, name))
        floor = header.supersedes if header.supersedes < header.sequence else 0
    kept.reverse()
    return kept


def scan(listing: WalListing, directory: str) -> WalScan:
    """Verify all group commits of the WAL, and rebuild the Raft groups' state. Raises CorruptLog.

    A crash can bring back old segments that were already recycled. Only the last valid header tells
    where the log really begins, so the scan is repeated without such segments if it has included
    any.
    """
    found = listing.found
    while True:
        result = _walk(found, directory)
        low = result.last.low if result.last else max(1, *(i.header.low for i in found), 1)
        recycled = [segment for segment in result.segments[:-1] if segment.last_round < low]
        if recycled:  # They were recycled, and the crash undid their removal.
            found = [item for item in found if item.segment not in recycled]
            continue
        retired = [item.segment for item in listing.found if item not in found]
        result.useless = retired + result.useless
        if _begins_too_late(found, result, low):
            _refuse_missing(directory, found, result, low)
            # The missing beginning was never durable, so nothing after it was acknowledged, and the
            # log counts as empty.
            return WalScan(useless=[item.segment for item in listing.found])
        result.drop_shutdown_marker()
        result.scanned_groups.finish(result.segments)
        return result


def _begins_too_late(found: list[Found], result: WalScan, low: int) -> bool:
    if result.segments:
        return result.segments[0].first_round > low
    return bool(found) and found[0].header.first_round > low


def _refuse_missing(directory: str, found: list[Found], result: WalScan, low: int) -> None:
    """Raise CorruptLog if the group commits that are missing at the start of the WAL, from number
    `low` on, had been durable."""
    durable = max(result.durable, *(item.header.durable for item in found))
    if durable >= low:
        raise CorruptLog(
            f"{directory}: group commits {low}..{found[0].header.first_round - 1} are missing, "
            f"and those up to {durable} had been durable. This replica must not vote: restore the "
            f"missing file, or format the data directory again under a new id. {KEEP_OLD_DATA}"
        )


def _walk(found: list[Found], directory: str) -> WalScan:
    result = WalScan()
    expected = found[0].header.first_round if found else 1
    for position, item in enumerate(found):
        item.segment.entries.clear()
        stop = _continued_at(item, found[position + 1 :])
        end = SEGMENT_HEADER_BYTES
        if item.header.first_round == expected:
            end = _walk_segment(item, stop, result)
            expected = item.segment.last_round + 1
        if expected != stop:
            _refuse_proof(found[position:], end, expected, directory)
            result.cut = (
                f"{directory}/{item.segment.name} at byte {end}, before group commit {expected}"
            )
            break
    result.segments = [
        item.segment for item in found if item.segment.last_round >= item.segment.first_round
    ]
    result.useless = [item.segment for item in found if item.segment not in result.segments]
    return result


def _continued_at(item: Found, later: list[Found]) -> int:
    """Return the number of the first group commit in the WAL segment that directly follows `item`,
    or 0 if `later` does not begin with that segment."""
    if later and later[0].header.previous == item.header.epoch:
        return later[0].header.first_round
    return 0


def _walk_segment(item: Found, stop: int, result: WalScan) -> int:
    segment = item.segment
    segment.last_round = segment.first_round - 1
    position = SEGMENT_HEADER_BYTES
    while segment.last_round + 1 != stop:
        found = read_group_commit(segment, position, item.size)
        if found is None or found.header.round != segment.last_round + 1:
            break
        result.scanned_groups.apply(segment, found)
        result.last = found.header
        result.durable = max(result.durable, found.header.durable)
        segment.last_round = found.header.round
        position = found.end
    segment.end = position
    return position


def _refuse_proof(rest: list[Found], position: int, number: int, directory: str) -> None:
    """Raise CorruptLog if a header later in the WAL proves that group commit `number`, which the
    scan could not read, had been durable."""
    broken = rest[0].segment
    for item in rest:
        if item is not rest[0]:
            position = SEGMENT_HEADER_BYTES
            if item.header.durable >= number:
                _refuse(
                    directory, broken, rest[0].segment.end, number, f"{item.segment.name}'s header"
                )
        where = proves_durable(item.segment, position, item.size, number)
        if where is not None:
            proof = f"{item.segment.name} at byte {where}"
            _refuse(directory, broken, rest[0].segment.end, number, proof)


def _refuse(directory: str, broken: WalSegment, position: int, number: int, proof: str) -> None:
    raise CorruptLog(
        f"{directory}/{broken.name}: group commit {number} at byte {position} is damaged, "
        f"but had been durable, according to {proof}. This replica must not vote or acknowledge: "
        f"restore the file, or format the data directory again under a new id. {KEEP_OLD_DATA}"
    )
