"""The tests of compacted logs notice faults that are put in."""

from collections.abc import Callable
from typing import Any

import pytest

from partitions.broker.storage import reading
from partitions.broker.storage.compaction import adoption, receiving
from partitions.broker.storage.compaction.part import CompactedPart
from partitions.broker.storage.log import partition_log
from partitions.broker.storage.syncing import SyncState
from raftlog.errors import CorruptLog
from tests.partitions.broker.storage.compaction.log_checks import (
    a_compaction_keeps_the_latest_value_of_each_key,
    a_crash_at_any_call_leaves_the_old_files_or_the_new,
    only_sealed_committed_old_segments_are_compacted,
    the_result_of_a_compaction_is_dropped_if_the_log_has_changed,
)
from tests.partitions.broker.storage.compaction.snapshot_checks import (
    a_changed_stream_is_the_peers_fault,
    a_crash_while_receiving_leaves_the_old_log_or_the_new,
    a_snapshot_does_not_change_while_it_is_sent,
)

Patch = pytest.MonkeyPatch


def remove_before_the_manifest_is_durable(patch: Patch) -> None:
    right = SyncState._sync_names

    def early(self: SyncState, work: Any) -> None:
        self._unlink(work.removed)
        right(self, work)

    patch.setattr(SyncState, "_sync_names", early)


def adopt_for_a_log_that_has_changed(patch: Patch) -> None:
    def count(part: CompactedPart, segments: Any, job: Any, files: Any) -> int:
        return sum(segment.end_offset <= files[-1].end for segment in segments)

    patch.setattr(partition_log, "matches", count)


def end_at_a_gap(patch: Patch) -> None:
    """A fetch whose file has no more batches finds nothing in the next one."""
    right = reading.read_file

    def short(*arguments: Any) -> Any:
        return right(*arguments) or b""

    patch.setattr(reading, "read_file", short)


def compact_what_is_not_committed(patch: Patch) -> None:
    right = adoption.DirtySegments.compactable

    def eager(self, part, segments, index, end, newest_ms):
        return right(self, part, segments, 1 << 62, end, newest_ms)

    patch.setattr(adoption.DirtySegments, "compactable", eager)


def remove_files_that_are_sent(patch: Patch) -> None:
    patch.setattr(CompactedPart, "garbage", lambda self: list(self._garbage))


def install_unsynced_files(patch: Patch) -> None:
    right = SyncState._install
    patch.setattr(SyncState, "_install", lambda self, _, manifest: right(self, int, manifest))


def install_unchecked_batches(patch: Patch) -> None:
    right = receiving._Batches._end_batch

    def lax(self: receiving._Batches, header: Any) -> None:
        right(self, header._replace(crc=self._crc))

    patch.setattr(receiving._Batches, "_end_batch", lax)


@pytest.mark.parametrize(
    ("broken", "test"),
    [
        (
            remove_before_the_manifest_is_durable,
            a_crash_at_any_call_leaves_the_old_files_or_the_new,
        ),
        (
            adopt_for_a_log_that_has_changed,
            the_result_of_a_compaction_is_dropped_if_the_log_has_changed,
        ),
        (end_at_a_gap, a_compaction_keeps_the_latest_value_of_each_key),
        (
            compact_what_is_not_committed,
            only_sealed_committed_old_segments_are_compacted,
        ),
        (remove_files_that_are_sent, a_snapshot_does_not_change_while_it_is_sent),
        (
            install_unsynced_files,
            a_crash_while_receiving_leaves_the_old_log_or_the_new,
        ),
        (install_unchecked_batches, a_changed_stream_is_the_peers_fault),
    ],
)
def test_mutant_is_noticed(
    broken: Callable[[Patch], None], test: Callable[[], None], monkeypatch: Patch
) -> None:
    broken(monkeypatch)
    with pytest.raises((AssertionError, CorruptLog)):
        test()
