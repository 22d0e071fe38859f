"""Recovers the write-ahead log for `Wal.open`: verifies its files, makes a synced copy of the end
that may be only in the page cache, and removes old segments."""

from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from itertools import takewhile
from random import Random

from raftlog.errors import KEEP_OLD_DATA, CorruptLog, DiskFailed
from raftlog.seams import FileSystem
from raftlog.volumes import usable_bytes
from raftlog.wal.format import WalSegmentHeader, new_epoch
from raftlog.wal.recovered_groups import ScannedGroups
from raftlog.wal.recovery import SUFFIX, WalListing, WalScan, file_name, list_files, scan
from raftlog.wal.references import Payloads
from raftlog.wal.replay import Recovered, RecoveredGroup, recovered_groups
from raftlog.wal.spare_files import Spares
from raftlog.wal.state import WalSegment
from raftlog.wal.tail_copy import copy_tail
from raftlog.wal.witness import MARKER_SUFFIX, NAME, Witness, last_synced

Check = Callable[[Mapping[int, RecoveredGroup], int], None]
"""A callback that can refuse a recovered WAL, by raising, before anything is written. It receives
the recovered groups and the number of the last group commit."""


@dataclass(slots=True)
class OpenedLog:
    """A write-ahead log after recovery, all of whose content is durable. `Wal` is built from it."""

    segments: list[WalSegment]
    witness: Witness
    scanned_groups: ScannedGroups
    next_sequence: int
    last_round: int
    low: int
    recovered: Recovered


def recover(
    fs: FileSystem, directory: str, spares: Spares, random: Random, check: Check | None = None
) -> OpenedLog:
    """Recover the log in `directory`, as described in `Wal.open`."""
    # Up to `_repair` the files are only read, so a log that is refused stays as it was found.
    with ExitStack() as on_refusal:
        with _as_disk_failure(directory):
            synced = last_synced(fs, directory)
            listing = list_files(fs, directory) if fs.exists(directory) else WalListing()
            for item in listing.found:
                on_refusal.callback(item.segment.file.close)
            result = scan(listing, directory)
            _refuse_lost(fs, directory, synced, result)
        if check is not None:
            check(recovered_groups(result.scanned_groups), result.last_round)
        on_refusal.pop_all()
    with _as_disk_failure(directory):
        return _repair(fs, directory, listing, result, spares, random)


@contextmanager
def _as_disk_failure(directory: str) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        raise DiskFailed(f"write-ahead log {directory}: {error}") from error


def _repair(
    fs: FileSystem,
    directory: str,
    listing: WalListing,
    result: WalScan,
    spares: Spares,
    random: Random,
) -> OpenedLog:
    _make_directory(fs, directory)
    witness = Witness(fs, directory)
    segments = result.segments
    payloads = Payloads(fs, result.scanned_groups, max(result.durable, witness.round))
    # Without a clean shutdown, the end of the log may exist only in the page cache. So may payloads
    # that references point to. Both go into a synced copy, and the files that the copy replaces are
    # removed only after that.
    if not result.clean or any(map(payloads.needed_in, segments)):
        spares.confirm(listing.spares)
        _make_space(fs, directory, listing, result)
        segments = _replace_tail(fs, directory, listing, result, payloads, random)
    _remove_dead(fs, directory, listing, {segment.name for segment in segments})
    for name, size in listing.spares:
        spares.adopt(name, size)
    # Only now is the whole log durable, so only now may the witness claim that.
    if result.last_round:
        witness.record(result.last_round)
        witness.mark_used()
    if not result.clean:
        witness.sync()
    spares.next_number = listing.next_number
    last = result.last
    return OpenedLog(
        segments=segments,
        witness=witness,
        scanned_groups=result.scanned_groups,
        next_sequence=listing.next_sequence,
        last_round=result.last_round,
        low=last.low if last else 1,
        recovered=Recovered(
            recovered_groups(result.scanned_groups),
            result.scanned_groups,
            list(segments),
            clean=result.clean,
            cut=result.cut,
            last_round=result.last_round,
        ),
    )


def _remove_dead(fs: FileSystem, directory: str, listing: WalListing, live: set[str]) -> None:
    """Remove the WAL files that are neither segments in `live` nor preallocated for future use.

    Segments go strictly from the oldest on, and each removal is durable before the next, so that a
    crash never leaves a gap. File names do not show that order, because files are reused.
    """
    for item in listing.found:
        if item.segment.name not in live:
            item.segment.file.close()
            fs.unlink(f"{directory}/{item.segment.name}")
            fs.sync_directory(directory)
    kept = live | {name for name, _ in listing.spares}
    for name in fs.listdir(directory):
        if name.endswith(SUFFIX) and name not in kept:
            fs.unlink(f"{directory}/{name}")
    fs.sync_directory(directory)


def _refuse_lost(fs: FileSystem, directory: str, synced: int, result: WalScan) -> None:
    """Raise CorruptLog when the log ends before a group commit that was known to be durable."""
    if result.last_round >= synced:
        if fs.exists(directory + MARKER_SUFFIX) and not result.last_round:
            raise CorruptLog(
                f"{directory}/: the write-ahead log of this directory is missing or empty. It held "
                "votes and entries that other replicas rely on, so this replica must not start as "
                "if it were new. Is its disk mounted? Restore the files, or format the data "
                f"directory again under a new id. {KEEP_OLD_DATA}"
            )
        return
    where = f" ({result.cut})" if result.cut else ""
    raise CorruptLog(
        f"{directory}: the log ends with group commit {result.last_round}{where}, but those up "
        f"to {synced} had been durable, according to {directory}/{NAME}: a file was "
        "removed, cut short or overwritten. The lost data may have been acknowledged, so this "
        "replica must not vote: restore the files, or format the data directory again under a "
        f"new id. {KEEP_OLD_DATA}"
    )


def _make_directory(fs: FileSystem, directory: str) -> None:
    fs.mkdir(directory)
    names = directory.split("/")
    for depth in range(len(names)):
        fs.sync_directory("/".join(names[:depth]))


def _make_space(fs: FileSystem, directory: str, listing: WalListing, result: WalScan) -> None:
    """Free disk space for the synced copy of the WAL's end that recovery is about to write.

    Unfinished copies are always removed, and preallocated files too if the copy might not fit
    otherwise. The segments that the copy replaces are removed afterwards, which leaves space to
    preallocate again.
    """
    for name in listing.unfinished:
        fs.unlink(f"{directory}/{name}")
    if (
        listing.spares
        and usable_bytes(fs, directory) < (len(result.segments) + 1) * listing.spares[0][1]
    ):
        while listing.spares:
            fs.unlink(f"{directory}/{listing.spares.pop()[0]}")


def _replace_tail(
    fs: FileSystem,
    directory: str,
    listing: WalListing,
    result: WalScan,
    payloads: Payloads,
    random: Random,
) -> list[WalSegment]:
    """Replace the end of the WAL by a synced copy, and return the segments that then make up the
    log.

    The copy begins at the first segment that has a group commit which is not proven durable, or a
    record which only points to a payload in another file and which no checkpoint covers.
    """

    def stays(segment: WalSegment) -> bool:
        return segment.last_round <= result.durable and not payloads.needed_in(segment)

    kept = list(takewhile(stays, result.segments))
    tail = result.segments[len(kept) :]
    header = WalSegmentHeader(
        sequence=listing.next_sequence,
        epoch=new_epoch(random, listing.next_sequence),
        previous=kept[-1].epoch if kept else 0,
        first_round=tail[0].first_round,
        durable=0,
        low=1,
        # Includes segments superseded by an earlier copy that is now superseded itself.
        supersedes=kept[-1].sequence + 1 if kept else 1,
    )
    name = file_name(listing.next_number)
    listing.next_sequence += 1
    listing.next_number += 1
    return [*kept, copy_tail(fs, directory, name, tail, header, payloads)]
