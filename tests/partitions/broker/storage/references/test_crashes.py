"""The process ends after every call to the disk, and at every sync: no acknowledged batch is lost,
no other appears, and no crash is taken for corruption."""

from itertools import count
from random import Random
from unittest.mock import ANY

import pytest

from partitions.broker.storage.syncing import PinnedSegment
from raftlog.errors import CorruptLog, DiskFailed
from raftlog.wal import Wal, references
from tests.kits.soak import first
from tests.partitions.broker.storage.references.crashes import (
    WAYS,
    cut_everywhere,
    new_follower,
    recover,
    story,
)


def test_a_crash_after_some_calls() -> None:
    cut_everywhere(1, WAYS, stride=13)


@pytest.mark.soak
@pytest.mark.parametrize("seed", range(1, 5))
def test_a_crash_after_every_call(seed: int) -> None:
    cut_everywhere(seed, WAYS)


@pytest.mark.parametrize("seed", first(1, [1, 4]))
def test_a_failure_of_every_sync(seed: int) -> None:
    """The page cache then shows bytes that no later sync writes."""
    for number in count(1):
        follower = new_follower(seed)
        follower.disk.fail_sync(number)
        try:
            story(follower, seed)
        except DiskFailed, OSError:
            recover(follower, "kill", Random(number))
            recover(follower, "checkpoints", Random(number))
        else:
            assert number > 30
            return


def leaves_the_segment_unsynced(patch) -> None:
    patch.setattr(PinnedSegment, "sync", lambda self: None)


def leaves_the_name_unsynced(patch) -> None:
    patch.setattr(PinnedSegment, "has_durable_name", True)


def cuts_before_the_truncation_is_durable(patch) -> None:
    patch.setattr(Wal, "trusted_index", lambda self, group: self._open[group].trusted)


def refers_without_a_checkpoint(patch) -> None:
    patch.setattr(Wal, "has_checkpoint", lambda self, group: True)


def ignores_the_checksum(patch) -> None:
    patch.setattr(references, "crc32c", lambda data: ANY)


def takes_a_torn_write_for_corruption(patch) -> None:
    patch.setattr(references, "FLAG_TORN", 0)


MUTANTS = (
    leaves_the_segment_unsynced,
    leaves_the_name_unsynced,
    cuts_before_the_truncation_is_durable,
    refers_without_a_checkpoint,
    ignores_the_checksum,
    takes_a_torn_write_for_corruption,
)


@pytest.mark.parametrize("mutant", first(1, MUTANTS, pytest.mark.guard))
def test_a_mutant_is_caught(mutant, monkeypatch: pytest.MonkeyPatch) -> None:
    mutant(monkeypatch)
    with pytest.raises((AssertionError, CorruptLog)) as caught:
        for seed in range(1, 5):
            cut_everywhere(seed, ("power",))
    assert "restart" in [frame.name for frame in caught.traceback]
