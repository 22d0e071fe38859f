"""What survives: mistakes of the disk code, and of those who use it."""

import errno
from collections.abc import Sequence

from pytest import MonkeyPatch

from raftlog.disk.segment_log import SegmentLog
from raftlog.testing.disk import VirtualFile
from raftlog.types import Buffer
from tests.raftlog.sim.mutants.table import BAD_DISKS, FULL_DISKS, mutant


@mutant({"what was durable is recovered", "CorruptLog"})
def believes_a_disk_that_does_not_sync(patch: MonkeyPatch) -> None:
    """Syncs return at once and make nothing durable."""
    patch.setattr(VirtualFile, "sync", lambda self: None)


@mutant(
    {"what was durable is recovered", "CorruptLog", "only damage takes a group offline"},
    circumstances=BAD_DISKS,
)
def tries_a_failed_sync_again(patch: MonkeyPatch) -> None:
    """The second fsync returns without an error, but the data is lost."""
    right = VirtualFile.sync

    def sync(self: VirtualFile) -> None:
        try:
            right(self)
        except OSError:
            right(self)

    patch.setattr(VirtualFile, "sync", sync)


@mutant({"CorruptLog", "only damage takes a group offline"})
def records_checkpoints_before_the_files_are_synced(patch: MonkeyPatch) -> None:
    """The write-ahead log lets go of entries that are in the page cache only."""
    patch.setattr(SegmentLog, "sync_job", lambda self: lambda: None)


@mutant(
    {"what was durable is recovered", "CorruptLog", "only damage takes a group offline"},
    circumstances=FULL_DISKS,
)
def goes_on_on_a_full_disk(patch: MonkeyPatch) -> None:
    """A write for which there was no space, or half of it, is taken for done."""
    right = VirtualFile.pwrite

    def pwrite(self: VirtualFile, buffers: Sequence[Buffer], offset: int) -> None:
        try:
            right(self, buffers, offset)
        except OSError as error:
            if error.errno != errno.ENOSPC:
                raise

    patch.setattr(VirtualFile, "pwrite", pwrite)
