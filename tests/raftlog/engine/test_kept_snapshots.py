"""Snapshots of a state in memory: when the log is cut for one, and how one is read and received."""

import errno
from collections.abc import Iterator
from random import Random
from typing import Any, cast

import pytest

from raftlog.core import Timing
from raftlog.disk.segment_log import SegmentLog
from raftlog.engine import MachineReplica, snapshots
from raftlog.engine.snapshots import BufferedSnapshot
from raftlog.errors import CannotSave, CorruptLog
from raftlog.testing.disk import VirtualDisk
from raftlog.testing.reactor import VirtualReactor
from raftlog.types import (
    NO_HARD_STATE,
    ZERO_POSITION,
    Configuration,
    Entry,
    EntryKind,
    LogPosition,
    SnapshotMeta,
)

EVERY = 10
CHUNK = 1000
INITIAL = SnapshotMeta(ZERO_POSITION, Configuration(()))


class Text:
    """A state machine that keeps all it was told, and says it a few letters at a time."""

    def __init__(self) -> None:
        self.text = b""

    def apply(self, command: bytes, position: LogPosition) -> None:
        self.text += command

    def snapshot(self) -> Iterator[bytes]:
        text = self.text
        for at in range(0, len(text), 4):
            yield text[at : at + 4]

    def restore(self, snapshot: bytes) -> None:
        if snapshot.startswith(b"?"):
            raise ValueError("not a text")
        self.text = snapshot


class FakeNode:
    """What a replica asks of its group's node."""

    def __init__(self) -> None:
        self.slowest_live_match = 0
        self.taken: list[int] = []

    def configuration_at(self, index: int) -> Configuration:
        return Configuration(())

    def snapshot_taken(self, meta: SnapshotMeta) -> None:
        self.taken.append(meta.position.index)


class FakeEngine:
    """Runs no group; the replica is told here what one would tell it."""

    def __init__(self) -> None:
        self.virtual = VirtualReactor(1)
        self.reactor = self.virtual.process("engine")
        self.node = FakeNode()
        self.timing = Timing()
        self.running = True

    def add_group(self, *args: object) -> FakeEngine:
        return self

    def runs(self, group: object) -> bool:
        return self.running


class Kept:
    """A replica on a virtual disk: the test says what is committed, and who has it."""

    def __init__(self, data: bytes = b"") -> None:
        self.disk = VirtualDisk(Random(1))
        self.log = SegmentLog.create(self.disk, "group", INITIAL)
        if data:
            self.log.install(SnapshotMeta(LogPosition(5, 1, 5), Configuration(())), data)
        self.text = Text()
        self.replica = MachineReplica(self.text, snapshot_entries=EVERY)
        self.engine = FakeEngine()
        self.node = self.engine.node
        self.replica.adopt(self.log)
        self.replica.start(cast("Any", self.engine), 1, NO_HARD_STATE)

    def begin(self, count: int) -> None:
        """Commit so many more entries; a snapshot that is due is only begun."""
        first = self.log.last().index + 1
        self.log.append(
            [Entry(n, 1, EntryKind.DATA, n - 1, 1, b"%d," % n) for n in range(first, first + count)]
        )
        self.replica.committed(self.log.last().index, self.log.last().offset)

    def step(self) -> bool:
        """What is next of a snapshot; False when there is nothing."""
        return self.engine.virtual.step()

    def commit(self, count: int) -> None:
        """Commit so many more entries, and let a snapshot that is due be written."""
        self.begin(count)
        while self.step():
            pass

    def receive(self, index: int, data: bytes) -> SnapshotMeta:
        """Install a snapshot of the leader's."""
        meta = SnapshotMeta(LogPosition(index, 2, index), Configuration(()))
        sink = self.replica.receive_snapshot(meta)
        sink.write(0, data)
        sink.install()
        return meta


def test_the_log_stays_while_a_follower_that_is_heard_is_behind() -> None:
    kept = Kept()
    kept.node.slowest_live_match = EVERY - 1
    kept.commit(EVERY)
    assert kept.node.taken == []
    assert [entry.index for entry in kept.log.read(EVERY, EVERY + 1, CHUNK)] == [EVERY]
    kept.node.slowest_live_match = EVERY
    kept.commit(1)
    assert kept.node.taken == [EVERY]
    assert kept.log.snapshot_bytes() == b"1,2,3,4,5,6,7,8,9,10,", "the state as of then"


def test_it_goes_at_once_when_nobody_needs_it_and_with_the_next_one_at_the_latest() -> None:
    alone = Kept()
    alone.node.slowest_live_match = EVERY
    alone.commit(EVERY)
    assert alone.node.taken == [EVERY]
    slow = Kept()
    for _ in range(3):
        slow.commit(EVERY)
    assert slow.node.taken == [EVERY, 2 * EVERY]


@pytest.mark.parametrize("at", [0, 3])
def test_a_state_that_cannot_be_saved_is_saved_when_it_can(at: int) -> None:
    kept = Kept()
    kept.node.slowest_live_match = 3 * EVERY
    save = kept.replica._snapshots._save

    def fail() -> Iterator[bytes]:
        yield from [b"part"] * at
        raise CannotSave("it holds a function")

    kept.replica._snapshots._save = fail
    kept.commit(EVERY)
    assert kept.replica.snapshot_failed == "it holds a function"
    assert kept.node.taken == []
    kept.replica._snapshots._save = save
    kept.commit(1)
    assert kept.node.taken == [], "not before the next one is due"
    kept.commit(EVERY)
    assert kept.node.taken == [2 * EVERY + 1]
    assert kept.replica.snapshot_failed == ""


def test_a_snapshot_is_read_once_in_parts(monkeypatch: pytest.MonkeyPatch) -> None:
    data = bytes(range(256)) * 400
    kept = Kept(data)
    reads: list[int] = []
    file_type = type(kept.disk.open("group/snapshot"))
    pread = file_type.pread

    def counted(file: Any, length: int, offset: int) -> bytes:
        part = pread(file, length, offset)
        reads.append(len(part))
        return part

    monkeypatch.setattr(file_type, "pread", counted)
    received, done = bytearray(), False
    while not done:
        meta, part, done = kept.replica.read_snapshot(len(received), CHUNK)
        assert len(part) <= CHUNK
        received += part
    assert (bytes(received), meta) == (data, kept.log.snapshot())
    headers = 100 * (len(data) // CHUNK + 4)
    assert sum(reads) < len(data) + headers, "not the whole for every part"
    assert kept.replica.read_snapshot(len(data) + 1, CHUNK) == (meta, b"", True)


def test_bytes_that_changed_on_the_disk_are_not_sent() -> None:
    kept = Kept(b"abc" * CHUNK)
    file = kept.disk.open("group/snapshot")
    file.pwrite([b"X"], file.size() - 2 * CHUNK - 1)
    kept.replica.read_snapshot(0, CHUNK)
    file.pwrite([b"a"], file.size() - 2 * CHUNK - 1)  # only what was sent is damaged
    kept.replica.read_snapshot(CHUNK, CHUNK)
    with pytest.raises(CorruptLog, match="checksum is wrong"):
        kept.replica.read_snapshot(2 * CHUNK, CHUNK)
    file.truncate(file.size() - 1)
    with pytest.raises(CorruptLog):
        kept.replica.read_snapshot(CHUNK, CHUNK)


def test_a_snapshot_that_the_machine_cannot_read_leaves_the_log_as_it_is() -> None:
    kept = Kept(b"before")
    sink = kept.replica.receive_snapshot(SnapshotMeta(LogPosition(9, 2, 9), Configuration(())))
    sink.write(0, b"?")
    with pytest.raises(ValueError, match="not a text"):
        sink.install()
    assert kept.log.snapshot_bytes() == b"before"


def test_one_that_is_received_replaces_what_was_taken_before() -> None:
    kept = Kept()
    kept.commit(EVERY)
    meta = SnapshotMeta(LogPosition(50, 2, 50), Configuration(()))
    sink = kept.replica.receive_snapshot(meta)
    sink.write(0, b"theirs")
    sink.write(5, b"s, all")
    sink.install()
    assert (kept.text.text, kept.replica.applied) == (b"theirs, all", 50)
    kept.node.slowest_live_match = 100
    kept.commit(1)
    assert kept.log.snapshot() == meta, "the one at 10 is forgotten"


def test_a_gap_and_too_much_are_refused(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(snapshots, "SNAPSHOT_BYTES_MAX", 4)
    sink = BufferedSnapshot(INITIAL, lambda meta, data: None)
    sink.write(0, b"123")
    with pytest.raises(ValueError, match="does not follow 3"):
        sink.write(4, b"")
    with pytest.raises(ValueError, match="larger than the limit of 4 bytes"):
        sink.write(3, b"45")


FIRST_TEN = b"1,2,3,4,5,6,7,8,9,10,"


def test_it_is_of_the_moment_it_was_begun_whatever_is_applied_meanwhile() -> None:
    kept = Kept()
    kept.node.slowest_live_match = EVERY
    kept.begin(EVERY)
    assert kept.step()
    kept.begin(3)
    assert kept.node.taken == []
    kept.commit(1)
    assert kept.log.snapshot().position.index == EVERY
    assert kept.log.snapshot_bytes() == FIRST_TEN
    assert kept.log.last().index == EVERY + 4


def test_what_is_under_way_never_replaces_a_newer_one_that_was_installed() -> None:
    steps = 0
    while True:
        kept = Kept()
        kept.node.slowest_live_match = 100
        kept.begin(EVERY)
        for _ in range(steps):
            kept.step()
        if kept.node.taken:
            break
        meta = kept.receive(50, b"theirs")
        kept.commit(1)
        assert (kept.log.snapshot(), kept.log.snapshot_bytes()) == (meta, b"theirs")
        kept.commit(EVERY)
        assert kept.log.snapshot().position.index == 50 + EVERY + 1, "the next one is taken"
        steps += 1
    assert steps > len(FIRST_TEN) // 4, "while it is collected, and while it is written"


def test_a_group_that_has_ended_takes_no_snapshot() -> None:
    for steps in range(7):
        kept = Kept()
        kept.node.slowest_live_match = EVERY
        kept.begin(EVERY)
        for _ in range(steps):
            kept.step()
        kept.engine.running = False
        while kept.step():
            pass
        assert kept.node.taken == []
        log = SegmentLog.open(kept.disk, "group", None, 0)
        assert log.snapshot() == INITIAL
        assert kept.disk.listdir("group") == ["snapshot"], "what was written is cleared away"


def test_without_space_the_log_stays_and_the_next_one_is_tried() -> None:
    kept = Kept()
    kept.node.slowest_live_match = 100
    kept.begin(EVERY)
    kept.disk.capacity_bytes = kept.disk.root.used_bytes() + 30
    kept.commit(0)
    assert "no space" in kept.replica.snapshot_failed
    assert "snapshot.taken" not in kept.disk.listdir("group")
    kept.disk.capacity_bytes = None
    kept.commit(EVERY - 1)
    assert kept.node.taken == []
    kept.commit(1)
    assert (kept.node.taken, kept.replica.snapshot_failed) == ([2 * EVERY], "")


def test_a_sync_that_fails_is_final_even_for_lack_of_space() -> None:
    kept = Kept()
    kept.begin(EVERY)
    kept.disk.fail_sync(1, errno.ENOSPC)
    with pytest.raises(OSError, match="No space"):
        kept.commit(0)
    assert kept.node.taken == []


def test_a_snapshot_is_written_in_batches_while_it_is_collected(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(snapshots, "BATCH_BYTES", 8)
    kept = Kept(b"x" * 400)
    kept.node.slowest_live_match = 100
    kept.begin(EVERY)
    while kept.step():
        if (pending := kept.replica._snapshots._pending) is not None:
            assert pending.collected_bytes - pending.writer.data_bytes <= 16
    assert kept.log.snapshot_bytes() == kept.text.text


@pytest.mark.parametrize(("sent", "entries"), [(False, 50), (True, 200)])
def test_after_a_large_snapshot_the_log_grows_by_a_part_of_it(
    monkeypatch: pytest.MonkeyPatch, sent: bool, entries: int
) -> None:
    monkeypatch.setattr(snapshots, "LARGE_BYTES", 100)
    monkeypatch.setattr(snapshots, "ENTRY_BYTES", 7)  # with its payload, about 10
    kept = Kept(b"x" * 1000)
    kept.node.slowest_live_match = 1000
    if sent:
        kept.replica.read_snapshot(0, 1)
    kept.commit(entries - 20)
    assert kept.node.taken == []
    kept.commit(30)
    assert len(kept.node.taken) == 1


def test_a_small_snapshot_that_is_being_sent_is_not_replaced_whenever_one_is_due() -> None:
    """Each new snapshot restarts the transfer, so a slow follower would never get one."""
    kept = Kept(b"x" * 25 * snapshots.ENTRY_BYTES)
    kept.node.slowest_live_match = 1000
    kept.replica.read_snapshot(0, 1)
    kept.commit(4 * EVERY)
    assert kept.node.taken == []
    kept.commit(EVERY)
    assert len(kept.node.taken) == 1
