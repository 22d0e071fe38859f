"""A SegmentLog's reads under `nowait`."""

from random import Random

import pytest

from raftlog.disk.segment_log import SegmentLog
from raftlog.disk.segments import segment_path
from raftlog.errors import CorruptLog, WouldBlock
from raftlog.testing.disk import VirtualDisk
from raftlog.testing.reactor import VirtualReactor
from raftlog.types import ZERO_POSITION, Configuration, SnapshotMeta
from tests.raftlog.core.values import chain

STATE = bytes(range(256)) * 40


class Rig:
    """A log whose pages never come back into the page cache."""

    def __init__(self) -> None:
        self.disk, self.reactor = VirtualDisk(Random(1)), VirtualReactor(1)
        self.process = self.reactor.process("log")
        meta = SnapshotMeta(ZERO_POSITION, Configuration(()))
        self.log = SegmentLog.create(self.disk, "log", meta, STATE)
        self.log.use_background(self.process)
        self.log.append(chain([1] * 9))
        self.chill()
        self.disk.on_cold_read = self._read_cold

    def chill(self) -> None:
        self.log._tail.clear()
        self.disk.keeps_pages = False
        self.disk.evict()

    def _read_cold(self, path: str) -> None:
        assert self.process.in_job, path

    def begin(self, read) -> list:
        with pytest.raises(WouldBlock) as raised, self.log.nowait():
            read()
        ended = []
        raised.value.wait(ended.append)
        return ended

    def finish(self, read, ended: list):
        assert self.reactor.run_until(lambda: ended == [None])
        with self.log.nowait():
            return read()


def test_entries_and_the_snapshot_are_read_in_the_background() -> None:
    rig = Rig()
    for read, wanted in (
        (lambda: rig.log.read(2, 6, 1000), chain([1] * 9)[1:5]),
        (lambda: rig.log.read_snapshot(0, 5000)[1:], (STATE[:5000], False)),
        (lambda: rig.log.read_snapshot(6000, 5000)[1:], (STATE[6000:], True)),
    ):
        assert rig.finish(read, rig.begin(read)) == wanted


def test_a_read_from_before_a_truncation_is_not_used() -> None:
    rig, entries = Rig(), chain([1, 1, 1, 2, 2, 2, 2, 2, 2], "new")

    def read():
        return rig.log.read(4, 7, 1000)

    ended = rig.begin(read)
    rig.reactor.run_until(lambda: bool(ended))
    rig.log.truncate(4)
    rig.log.append(entries[3:])
    rig.chill()
    assert rig.finish(read, rig.begin(read)) == entries[3:6]


def test_damage_is_found_by_the_next_attempt() -> None:
    rig = Rig()
    rig.disk.flip_bit(segment_path("log", 1), rig.disk.size(segment_path("log", 1)) - 1)

    def read():
        return rig.log.read(1, 10, 1000)

    with pytest.raises(CorruptLog, match="entry 9"):
        rig.finish(read, rig.begin(read))
