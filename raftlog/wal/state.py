"""The state that the write-ahead log keeps for each segment and each group."""

from __future__ import annotations

from collections.abc import Sequence
from enum import IntEnum
from typing import Final, NamedTuple

from raftlog.seams import File, FileSystem
from raftlog.storage import Checkpoint
from raftlog.types import HardState
from raftlog.wal.format import SEGMENT_HEADER_BYTES, salt_of

NOT_RECORDED: Final = 2**64
"""A number above all group commits, for a fact that was never recorded."""
PAGE_BYTES: Final = 4096
_ZEROS: Final = memoryview(bytes(PAGE_BYTES))


class GroupFact(IntEnum):
    """Facts of a group that outlive a recycled segment; an index into `WalGroupState.held`."""

    CREATION = 0
    HARD_STATE = 1
    CHECKPOINT = 2
    """The checkpoint, with the trusted index."""
    OFFLINE = 3
    """The group is offline. Once that is durable, its entries no longer keep a segment alive."""


class WalSegment:
    """One file of the log, with group commits first_round..last_round before byte `end`."""

    __slots__ = (
        "capacity",
        "directory_synced",
        "end",
        "entries",
        "epoch",
        "file",
        "first_round",
        "kept",
        "last_round",
        "name",
        "referenced_bytes",
        "salt",
        "sequence",
        "claimed",
    )

    def __init__(self, name: str, file: File, sequence: int, epoch: int, first_round: int) -> None:
        self.name = name
        self.file = file
        self.sequence = sequence
        self.epoch = epoch
        self.salt = salt_of(epoch)
        self.first_round = first_round
        self.last_round = first_round - 1
        self.end = SEGMENT_HEADER_BYTES
        self.referenced_bytes = 0
        """Payload that its records refer to. It counts when the segment is filled, because a start
        replays it."""
        self.capacity = 0
        """Bytes that are allocated on disk. A segment made from a spare starts with the spare's
        size, which is durable and stated in the header; any other starts with 0 and grows."""
        self.directory_synced = True
        self.claimed = False
        """True if `witness` durably records a group commit of this segment, or an earlier run wrote
        it."""
        self.entries: dict[int, int] = {}
        """Group -> its last index in this segment that is not truncated."""
        self.kept: set[int] = set()
        """Offline groups whose entries of this segment are in `kept_entries`; threads add to it."""

    @property
    def weight(self) -> int:
        """What a complete segment counts towards the log's bound."""
        return max(self.capacity, self.end + self.referenced_bytes)

    def padding(self, start: int, end: int) -> list[memoryview]:
        """Zeros up to the end of the page, if a write reaches one that the file has and no group
        commit is in. Given only a part of it, the kernel would first read the rest from the
        disk."""
        rest = -end % PAGE_BYTES
        if rest and end + rest - PAGE_BYTES >= start and end + rest <= self.capacity:
            return [_ZEROS[:rest]]
        return []


class WalGroupState:
    """The staged state of a group. `held` and `safe_trusted` tell which of it is durable."""

    __slots__ = (
        "checkpoint",
        "creation",
        "cut_stamp",
        "group",
        "hard_state",
        "has_end",
        "held",
        "is_marked_with_end",
        "last",
        "offline",
        "referenced",
        "safe_trusted",
        "trusted",
    )

    def __init__(self, group: int, creation: bytes) -> None:
        self.group = group
        self.creation = creation
        self.hard_state: HardState | None = None
        self.offline = ""
        """Why the replica is out of service; "" while it is not."""
        self.has_end = True
        """False if an earlier release took it offline, and has recycled what told its `last`."""
        self.is_marked_with_end = False
        self.cut_stamp = 0
        """`Wal.stamp()` at the last truncation or reset."""
        self.checkpoint: Checkpoint | None = None
        self.trusted = 0
        """Index up to which the GroupLog's own files are durable and part of the current log."""
        self.referenced = 0
        """No entry after this index was staged as a reference by this process."""
        self.last = 0
        self.held = [NOT_RECORDED] * len(GroupFact)
        """The group commit of the newest durable record, for each GroupFact."""
        self.safe_trusted = 0
        """The value of `trusted` that is durable in the log."""

    def truncate(self, last: int) -> None:
        """A truncation is staged that keeps the entries up to `last`."""
        self.last = min(self.last, last)
        self.trusted = min(self.trusted, last)
        self.safe_trusted = min(self.safe_trusted, last)
        self.referenced = min(self.referenced, last)

    def held_in(self, segment: WalSegment) -> bool:
        """True if a fact has no durable record after `segment`."""
        return min(self.held) <= segment.last_round


class PendingChange:
    """A change to a group that takes effect once its group commit is durable."""

    __slots__ = ("fact", "round", "state", "value")

    def __init__(self, state: WalGroupState, fact: GroupFact | None, value: int) -> None:
        self.state = state
        self.fact = fact
        """None for a truncation (`value` = first index removed; -1: the group was dropped)."""
        self.value = value
        self.round = 0


DROPPED: Final = -1


def make_durable(fs: FileSystem, directory: str, segments: Sequence[WalSegment]) -> None:
    """Sync `segments`, and the directory if it does not durably hold their names yet. OSError."""
    for segment in segments:
        segment.file.sync()
        if not segment.directory_synced:
            fs.sync_directory(directory)
            segment.directory_synced = True


class RetirablePart(NamedTuple):
    """A complete, durable segment that is not being written to."""

    sequence: int
    """The argument for `carry_forward` and `recycle`."""
    bytes: int
    dirty: tuple[int, ...]
    """Groups with entries here beyond their durable checkpoint: sync and checkpoint them."""
    held: tuple[int, ...]
    """Groups whose creation, hard state or checkpoint only this segment (or an older) holds."""


class WalStatistics(NamedTuple):
    """Counters since `open`, and current sizes."""

    rounds: int
    bytes: int
    syncs: int
    last_round: int
    durable_round: int
    unsynced_bytes: int
    """With the payload that references refer to."""
    staged_bytes: int
    parts: int
    """The number of live segments."""
    part_bytes_used: int
    """Bytes written to all live segments."""
    spares: int
    rolls: int
    rolls_without_spare: int
    room_bytes: int
    """Bytes that can be written without allocating disk space."""
    spare_failed: str
    """Why the last spare could not be allocated (disk full), or ""."""
    referenced_bytes: int = 0
    """Payload that was written only to the groups' files."""
    files: int = 0
    """Segments, those that wait for their release, and spares."""
    file_bytes: int = 0
    """The size of these files."""
