"""The `witness` file, which records the last group commit known to be durable.

A group commit's header states that the group commits before it were durable. So if the end of the
log is lost (the newest file removed, cut or zeroed), the rest of the log does not show it, but this
file does: after each sync job, the last group commit that the job made durable is written here.
That write is not synced. It survives the end of the process, and also a power loss if the kernel
had written it back. The file is synced where that is rare: with the first group commit of each
segment, at a clean shutdown, and after recovery from an unclean stop.

The recorded group commit may be too old, but is never too new. Records alternate between two pages,
so that a torn write leaves the previous record readable. A missing or unfinished file claims
nothing.

If the whole directory is removed, this file is lost too. So a marker file next to the directory
records that there was a log. It is made when the first group commit is durable, before any promise
is sent, and is never removed.
"""

from collections.abc import Sequence
from contextlib import closing
from struct import Struct
from typing import Final

from crc32c import crc32c

from raftlog.errors import KEEP_OLD_DATA, CorruptLog
from raftlog.seams import FileSystem
from raftlog.wal.state import WalSegment

NAME: Final = "witness"
MARKER_SUFFIX: Final = ".used"
MARKER_TEXT: Final = b"There is a write-ahead log in the directory beside this file.\n"
SLOT_BYTES: Final = 4096
"""The witness file stores the last durable group commit number in two alternating slots of this
size. Each slot is a whole page, so that a torn write never damages both."""
SLOTS: Final = 2
MAGIC: Final = b"QRWITNES"
VERSION: Final = 1

_CLAIM: Final = Struct("<8sI4xQ")
_CRC: Final = Struct("<I")


class Witness:
    """The open `witness` file of a WAL, which stores the number of the last durable group commit,
    so that recovery notices if the log's end is lost.

    The file is created if it is missing; the caller then syncs the directory. Raises OSError and
    CorruptLog.
    """

    def __init__(self, fs: FileSystem, directory: str) -> None:
        self.path = f"{directory}/{NAME}"
        self._fs = fs
        self._marker = directory + MARKER_SUFFIX
        self.used = fs.exists(self._marker)
        """True if the WAL has ever held a durable group commit, as a marker file next to its
        directory shows."""
        self._file = fs.open(self.path, create=True)
        content = self._file.pread(SLOTS * SLOT_BYTES, 0)
        claims = _claims(self.path, content)
        self.round = max(claims)
        """Group commits up to this number are recorded as durable. It is 0 if none is."""
        self._slot = claims.index(self.round)
        if content and not self.round:
            # Its first sync may have failed, and no later write to those blocks would be durable.
            self._file.truncate(0)
            content = b""
        if len(content) < SLOTS * SLOT_BYTES:
            # Allocated now, so that later records need no disk space.
            self._file.pwrite([bytes(SLOTS * SLOT_BYTES - len(content))], len(content))
            self._file.sync()

    def record(self, number: int) -> None:
        """Record that group commit `number` is durable, unless a later one is recorded already."""
        if number <= self.round:
            return
        self.round = number
        self._slot = (self._slot + 1) % SLOTS
        self._file.pwrite([_encode(number)], self._slot * SLOT_BYTES)

    def mark_used(self) -> None:
        """Durably create a marker file next to the WAL's directory, so that recovery notices if the
        whole directory is lost later."""
        if self.used:
            return
        marker = self._fs.open(self._marker, create=True)
        marker.pwrite([MARKER_TEXT], 0)
        marker.sync()
        marker.close()
        self._fs.sync_directory("/".join(self._marker.split("/")[:-1]))
        self.used = True

    def record_sync(self, number: int, segments: Sequence[WalSegment]) -> None:
        """Record in the `witness` file, which lets recovery notice a lost end of the WAL, that
        group commits up to `number` are durable. Call this after syncing `segments`.

        The witness file itself is synced only for the first sync of each segment. This runs on a
        storage thread. Concurrent calls may come in any order: each number is true, and the next
        call corrects one that is too low.
        """
        if number and not self.used:
            self.mark_used()
        self.record(number)
        fresh = [segment for segment in segments if not segment.claimed]
        if fresh:
            self.sync()
            for segment in fresh:
                segment.claimed = True

    def sync(self) -> None:
        """Sync the `witness` file, so that the number of the WAL's last durable group commit, which
        it stores, survives a power loss."""
        self._file.sync()

    def close(self) -> None:
        """Close the file without a sync."""
        self._file.close()


def last_synced(fs: FileSystem, directory: str) -> int:
    """Return the number of the WAL's last durable group commit according to the `witness` file,
    which stores it outside the segments, or 0 without that file. Write nothing."""
    path = f"{directory}/{NAME}"
    if not fs.exists(path):
        return 0
    with closing(fs.open(path)) as file:
        return max(_claims(path, file.pread(SLOTS * SLOT_BYTES, 0)))


def _claims(path: str, content: bytes) -> list[int]:
    claims = [_decode(path, content[slot * SLOT_BYTES :]) for slot in range(SLOTS)]
    if any(content) and not any(claims):
        raise CorruptLog(
            f"{path}: both records are damaged. This replica must not vote: "
            f"restore the file, or format the data directory again under a new id. {KEEP_OLD_DATA}"
        )
    return claims


def _encode(number: int) -> bytes:
    """Encode the number of the last durable group commit, padded to a whole disk page so that the
    kernel need not read the page before the write."""
    fixed = _CLAIM.pack(MAGIC, VERSION, number)
    return (fixed + _CRC.pack(crc32c(fixed))).ljust(SLOT_BYTES, b"\0")


def _decode(path: str, slot: bytes) -> int:
    """Return the group commit number stored in `slot`, one of the two pages of the file at `path`,
    or 0 if that page is empty, torn or damaged."""
    if len(slot) < _CLAIM.size + _CRC.size:
        return 0
    magic, version, number = _CLAIM.unpack_from(slot)
    fixed = slot[: _CLAIM.size]
    if magic != MAGIC or _CRC.unpack_from(slot, _CLAIM.size)[0] != crc32c(fixed):
        return 0
    if version != VERSION:
        raise CorruptLog(
            f"{path}: the file's format version is {version}, this release reads {VERSION}; "
            "start the release that wrote it"
        )
    return int(number)
