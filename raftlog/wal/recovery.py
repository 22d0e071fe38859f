"""Recovery of a write-ahead log: find its parts, verify every round, cut a torn tail.

Rounds are numbered without gaps over all parts. The scan ends at the first position where the
expected round is not valid. That is either a torn write or corruption. It is corruption
(CorruptLog) if a later header of the same log states that this round had been synced, because then
the bytes were durable and have changed since. Otherwise it is taken for a write that a power loss
interrupted, and the log ends there. Two more records help if no later header is left: a part's
header states the file's size, and the `witness` file (`synced_rounds`) the last round known to be
durable. Damage that none of them covers cannot be told from a torn write.

After an unclean stop the rounds not proven durable are copied to a new file, which is synced
before it replaces the old one: the page cache may show what a failed sync never wrote.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import NamedTuple

from raftlog.errors import CorruptLog
from raftlog.seams import FileSystem
from raftlog.wal.closed_file import OPEN_PARTS, close_part
from raftlog.wal.format import (
    PART_HEADER_BYTES,
    ROUND_HEADER_BYTES,
    PartHeader,
    RoundHeader,
    decode_part_header,
)
from raftlog.wal.recovered_groups import ScannedGroups
from raftlog.wal.scan import proves_durable, read_round
from raftlog.wal.state import Part

SUFFIX = ".wal"


def file_name(number: int) -> str:
    """The name of a file, numbered in order of creation. Headers tell the order of parts."""
    return f"{number:016d}{SUFFIX}"


class Found(NamedTuple):
    """A file with the header of a part."""

    part: Part
    header: PartHeader
    size: int


@dataclass(slots=True)
class Listing:
    """The files of the directory, sorted by the kind of their headers."""

    found: list[Found] = field(default_factory=list)
    """Parts in order, without superseded ones."""
    spares: list[tuple[str, int]] = field(default_factory=list)
    """Name, and size according to the header."""
    void: list[str] = field(default_factory=list)
    """Files that never became a part, or were replaced by one."""
    next_number: int = 1
    next_sequence: int = 1
    unfinished: list[str] = field(default_factory=list)
    """The void files without a header. The others are needed until their copy is durable."""


@dataclass(slots=True)
class Scan:
    """The result of scanning all rounds."""

    parts: list[Part] = field(default_factory=list)
    """Parts with at least one valid round."""
    useless: list[Part] = field(default_factory=list)
    """Parts after the end of the log, or before the first round that is still needed."""
    scanned_groups: ScannedGroups = field(default_factory=ScannedGroups)
    last: RoundHeader | None = None
    durable: int = 0
    """Last round that was durable according to a valid later one."""
    cut: str = ""
    """Where the scan ended, as text for the log."""

    @property
    def clean(self) -> bool:
        """True if the last round marks a clean shutdown, or there is no round."""
        return self.last is None or (self.last.clean and self.last.records == 0)

    @property
    def last_round(self) -> int:
        """Number of the last valid round, not counting the mark of a clean shutdown; 0 if none."""
        return self.last.round - self.clean if self.last else 0

    def drop_mark(self) -> None:
        """Drop the mark of a clean shutdown, whose own sync may have failed or never started.

        Its claim is still true: every round before it was durable when it was written. The next
        round reuses its number.
        """
        if self.last is None or not self.clean:
            return
        part = self.parts[-1]
        part.last_round -= 1
        part.end -= ROUND_HEADER_BYTES
        if part.last_round < part.first_round:
            self.useless.append(self.parts.pop())


def list_files(fs: FileSystem, directory: str) -> Listing:
    """Read all headers. Raises CorruptLog for a file with a damaged or foreign header."""
    listing = Listing()
    headers: list[tuple[PartHeader, str]] = []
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
        part = Part(name, file, header.sequence, header.epoch, header.first_round)
        size = part.capacity = file.size()
        _check_size(f"{directory}/{name}", size, header.size)
        listing.found.append(Found(part, header, size))
        if len(listing.found) > OPEN_PARTS:
            close_part(fs, directory, listing.found[-1 - OPEN_PARTS].part)
    return listing


def _check_size(path: str, size: int, promised: int) -> None:
    """Raise CorruptLog for a file that is shorter than its durable size, which no crash causes."""
    if size < promised:
        raise CorruptLog(
            f"{path} is {size} bytes long, but {promised} bytes of it had been durable: it was cut "
            "short. The lost data may have been acknowledged, so this replica must not vote: "
            "restore the file, or format the data directory again under a new id"
        )


def _read_header(fs: FileSystem, path: str) -> PartHeader | None:
    file = fs.open(path)
    try:
        return decode_part_header(file.pread(PART_HEADER_BYTES, 0))
    except ValueError as error:
        raise CorruptLog(
            f"{path}: {error}. This replica must not vote with it: restore the file, or format "
            "the data directory again under a new id"
        ) from None
    finally:
        file.close()


def _in_force(
    headers: list[tuple[PartHeader, str]], void: list[str]
) -> list[tuple[PartHeader, str]]:
    kept: list[tuple[PartHeader, str]] = []
    floor = 0
    for header, name in reversed(headers):
        if floor and header.sequence >= floor:
            void.append(name)
            # Parts replaced by a void copy stay replaced: that recovery was interrupted, and the
            # next one copied them again.
            floor = min(floor, header.supersedes)
            continue
        kept.append((header, name))
        floor = header.supersedes if header.supersedes < header.sequence else 0
    kept.reverse()
    return kept


def scan(listing: Listing, directory: str) -> Scan:
    """Scan all rounds. Parts before the first round that is still needed are left out."""
    found = listing.found
    while True:
        result = _walk(found, directory)
        low = result.last.low if result.last else max(1, *(i.header.low for i in found), 1)
        recycled = [part for part in result.parts[:-1] if part.last_round < low]
        if recycled:  # They were recycled, and the crash undid their removal.
            found = [item for item in found if item.part not in recycled]
            continue
        retired = [item.part for item in listing.found if item not in found]
        result.useless = retired + result.useless
        if _begins_too_late(found, result, low):
            _refuse_missing(directory, found, result, low)
            return Scan(useless=[item.part for item in listing.found])
        result.drop_mark()
        result.scanned_groups.finish(result.parts)
        return result


def _begins_too_late(found: list[Found], result: Scan, low: int) -> bool:
    if result.parts:
        return result.parts[0].first_round > low
    return bool(found) and found[0].header.first_round > low


def _refuse_missing(directory: str, found: list[Found], result: Scan, low: int) -> None:
    """Raise CorruptLog if the missing beginning of the log had been durable."""
    durable = max(result.durable, *(item.header.durable for item in found))
    if durable >= low:
        raise CorruptLog(
            f"{directory}: rounds {low}..{found[0].header.first_round - 1} are missing, and rounds "
            f"up to {durable} had been durable. This replica must not vote: restore the missing "
            "file, or format the data directory anew"
        )


def _walk(found: list[Found], directory: str) -> Scan:
    result = Scan()
    expected = found[0].header.first_round if found else 1
    for position, item in enumerate(found):
        item.part.entries.clear()
        stop = _continued_at(item, found[position + 1 :])
        end = PART_HEADER_BYTES
        if item.header.first_round == expected:
            end = _walk_part(item, stop, result)
            expected = item.part.last_round + 1
        if expected != stop:
            _refuse_proof(found[position:], end, expected, directory)
            result.cut = f"{directory}/{item.part.name} at byte {end}, before round {expected}"
            break
    result.parts = [item.part for item in found if item.part.last_round >= item.part.first_round]
    result.useless = [item.part for item in found if item.part not in result.parts]
    return result


def _continued_at(item: Found, later: list[Found]) -> int:
    """The first round of the next part, if that continues this one; else 0."""
    if later and later[0].header.previous == item.header.epoch:
        return later[0].header.first_round
    return 0


def _walk_part(item: Found, stop: int, result: Scan) -> int:
    part = item.part
    part.last_round = part.first_round - 1
    position = PART_HEADER_BYTES
    while part.last_round + 1 != stop:
        found = read_round(part, position, item.size)
        if found is None or found.header.round != part.last_round + 1:
            break
        result.scanned_groups.apply(part, found)
        result.last = found.header
        result.durable = max(result.durable, found.header.durable)
        part.last_round = found.header.round
        position = found.end
    part.end = position
    return position


def _refuse_proof(rest: list[Found], position: int, number: int, directory: str) -> None:
    """Raise CorruptLog if any header after the end of the scan states that `number` was durable."""
    broken = rest[0].part
    for item in rest:
        if item is not rest[0]:
            position = PART_HEADER_BYTES
            if item.header.durable >= number:
                _refuse(directory, broken, rest[0].part.end, number, f"{item.part.name}'s header")
        where = proves_durable(item.part, position, item.size, number)
        if where is not None:
            proof = f"{item.part.name} at byte {where}"
            _refuse(directory, broken, rest[0].part.end, number, proof)


def _refuse(directory: str, broken: Part, position: int, number: int, proof: str) -> None:
    raise CorruptLog(
        f"{directory}/{broken.name}: round {number} at byte {position} is damaged, but had been "
        f"durable, according to {proof}. This replica must not vote or acknowledge: restore "
        "the file, or format the data directory again under a new id"
    )
